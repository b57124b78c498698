//! Scripts that take longer than a turn.

use tenure_types::{Epoch, NodeId};
use tokio::net::TcpStream;

use crate::testing::{Peer, Served, cluster, request, serve, serve_peer, until};

/// Script that changes a key and never ends.
const ENDLESS: &str = "redis.call('set', 'a', 'new') while true do redis.call('get', 'a') end";

/// Returns the request to run a script without keys.
fn eval(script: &str) -> Vec<u8> {
    format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len()).into_bytes()
}

async fn until_paused(served: &Served) {
    until(|| served.replica.begin_turn().paused_script().is_some()).await;
}

/// Connects a client that runs an endless script after it has set the key `a`.
async fn busy() -> (Served, Peer<TcpStream>) {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send([request("SET a old"), eval(ENDLESS)].concat()).await;
    until_paused(&served).await;
    (served, peer)
}

#[tokio::test(flavor = "local")]
async fn others_wait_for_a_long_script_and_see_all_of_its_changes() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let pause = "local from = os.clock() while os.clock() - from < 0.03 do end";
    let script = format!("redis.call('set', 'a', 1) {pause} redis.call('set', 'b', 2) return 'done'");
    peer.send([eval(&script), request("GET b")].concat()).await;
    until_paused(&served).await;
    let mut other = served.connect().await;
    other.ask("MGET a b", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n").await;
    peer.expect("$4\r\ndone\r\n$1\r\n2\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn writes_from_before_a_long_script_are_committed_and_answered_while_it_runs() {
    let (served, mut peer) = busy().await;
    peer.expect("+OK\r\n").await;
    assert!(served.replica.begin_turn().paused_script().is_some());
}

#[tokio::test(flavor = "local")]
async fn a_killed_script_leaves_nothing() {
    let (served, mut peer) = busy().await;
    let mut other = served.connect().await;
    other
        .ask(
            "FUNCTION KILL",
            "-BUSY The shard is running a script. Wait for it, or stop it with SCRIPT KILL\r\n",
        )
        .await;
    other.ask("SCRIPT KILL", "+OK\r\n").await;
    peer.expect("+OK\r\n-ERR Script killed by user with SCRIPT KILL. Nothing was changed.\r\n")
        .await;
    other.ask("GET a", "$3\r\nold\r\n").await;
    other
        .ask("SCRIPT KILL", "-NOTBUSY No scripts in execution right now.\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_script_ends_with_its_connection_and_leaves_nothing() {
    let (served, _peer) = busy().await;
    served.newest_client().end(crate::client::End::Killed);
    served.connect().await.ask("GET a", "$3\r\nold\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_script_ends_with_the_epoch_and_leaves_nothing() {
    let (served, mut peer) = busy().await;
    served.fence_for(NodeId::new(9), Epoch::new(1)).await;
    served.renew().await;
    peer.expect(
        "+OK\r\n-UNBLOCKED The script was stopped because the shard changes its owner. Nothing was changed.\r\n",
    )
    .await;
    let mut other = served.connect().await;
    other.ask("READONLY", "+OK\r\n").await;
    other.ask("GET a", "$3\r\nold\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn requests_are_refused_when_a_script_runs_for_long() {
    let (served, _peer) = busy().await;
    let mut other = served.connect().await;
    other.request("GET a").await;
    served.advance_clock_on_read(std::time::Duration::from_millis(100));
    let busy = "-BUSY The shard is running a script. Wait for it, or stop it with SCRIPT KILL\r\n";
    other.expect(busy).await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_with_a_script_that_exceeds_a_limit_changes_nothing() {
    let served = serve(cluster()).await;
    let mut peer = served.connect().await;
    peer.ask("SET a old", "+OK\r\n").await;
    let greedy = "redis.call('set', 'b', 1) local all = {} while true do all[#all + 1] = ('x'):rep(2^20) .. #all end";
    peer.send([request("MULTI"), request("SET a new"), eval(greedy), request("EXEC")].concat())
        .await;
    peer.skip_until("EXECABORT").await;
    peer.skip_until("bytes of memory\r\n").await;
    peer.ask("MGET a b", "*2\r\n$3\r\nold\r\n$-1\r\n").await;
    // The errors of a script itself undo nothing, as in Redis.
    peer.send(eval("redis.call('set', 'a', 'new') error('no')")).await;
    peer.skip_until("no script").await;
    peer.skip_until("\r\n").await;
    peer.ask("GET a", "$3\r\nnew\r\n").await;
}
