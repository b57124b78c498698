//! CLIENT PAUSE: which requests wait, and how a pause ends.

use std::time::Duration;

use tenure_types::{Epoch, NodeId};
use tokio::net::TcpStream;

use crate::testing::{Peer, Served, cluster, eval, request, serve_peer, until};

/// Connects a client and sends requests, one of which must wait.
async fn waiting(served: &Served, requests: Vec<u8>) -> Peer<TcpStream> {
    let before = served.replica.frontend.blocked_clients();
    let mut peer = served.connect().await;
    peer.send(requests).await;
    until(|| served.replica.frontend.blocked_clients() == before + 1).await;
    peer
}

fn transaction(line: &str) -> Vec<u8> {
    ["MULTI", line, "EXEC"].map(request).concat()
}

#[tokio::test(flavor = "local")]
async fn during_a_pause_of_writes_no_request_changes_data_and_reads_go_on() {
    let (served, mut admin) = serve_peer(cluster()).await;
    let mut queued = served.connect().await;
    queued.ask("MULTI", "+OK\r\n").await;
    queued.ask("INCR queued", "+QUEUED\r\n").await;
    admin.ask("CLIENT PAUSE 100000 WRITE", "+OK\r\n").await;
    queued.request("EXEC").await;
    until(|| served.replica.frontend.blocked_clients() == 1).await;
    let script = eval("return redis.call('incr', 'script')");
    let mut paused = vec![(queued, "*1\r\n:1\r\n")];
    for (requests, replies) in [
        (request("INCR plain"), ":1\r\n"),
        (request("PUBLISH news x"), ":0\r\n"),
        (script, ":1\r\n"),
        (transaction("EVAL return(7) 0"), "+OK\r\n+QUEUED\r\n*1\r\n:7\r\n"),
    ] {
        paused.push((waiting(&served, requests).await, replies));
    }

    admin.ask("DBSIZE", ":0\r\n").await;
    admin.send(eval("#!lua flags=no-writes\nreturn 1")).await;
    admin.expect(":1\r\n").await;
    admin.ask("SCRIPT LOAD return(1)", "$40\r\n").await;
    admin.skip_until("\r\n").await;
    admin.send(transaction("EXISTS plain")).await;
    admin.expect("+OK\r\n+QUEUED\r\n*1\r\n:0\r\n").await;
    admin.ask("CLIENT UNPAUSE", "+OK\r\n").await;
    for (mut peer, replies) in paused {
        peer.expect(replies).await;
    }
    admin.ask("DBSIZE", ":3\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_blocked_client_gets_no_element_during_a_pause_and_is_first_after_it() {
    let (served, mut admin) = serve_peer(cluster()).await;
    let mut popper = waiting(&served, request("BLPOP list 0")).await;
    let lines = ["MULTI", "RPUSH list a", "CLIENT PAUSE 100000 WRITE", "EXEC"];
    admin.send(lines.map(request).concat()).await;
    admin.skip_until(":1\r\n+OK\r\n").await;
    admin.ask("LLEN list", ":1\r\n").await;
    admin.send(["CLIENT UNPAUSE", "LPOP list"].map(request).concat()).await;
    admin.expect("+OK\r\n$-1\r\n").await;
    popper.expect(request("list a")).await;
}

#[tokio::test(flavor = "local")]
async fn the_reply_to_a_pause_waits_for_the_commit_of_earlier_writes() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("PING", "+PONG\r\n").await;
    served.hold();
    writer.request("SET a 1").await;
    until(|| served.newest_client().held_since.get().is_some()).await;
    let mut admin = served.connect().await;
    admin.request("CLIENT PAUSE 100000 WRITE").await;
    until(|| served.replica.frontend.paused().is_some()).await;
    assert!(served.newest_client().held_since.get().is_some());
    served.release();
    admin.expect("+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_new_connection_can_end_a_pause_of_all_requests() {
    let (served, mut admin) = serve_peer(cluster()).await;
    admin.ask("CLIENT PAUSE 4611686018427387903", "+OK\r\n").await;
    let mut reader = waiting(&served, request("PING")).await;
    let mut other = served.connect().await;
    other.request("HELLO 2").await;
    other.ask("CLIENT UNPAUSE", "*14\r\n").await;
    reader.expect("+PONG\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_pause_ends_by_itself_and_a_shorter_one_does_not_end_it() {
    let (served, mut admin) = serve_peer(cluster()).await;
    admin.ask("CLIENT PAUSE 30 ALL", "+OK\r\n").await;
    admin.ask("SET a 1", "+OK\r\n").await;
    admin.ask("CLIENT PAUSE 1000000 WRITE", "+OK\r\n").await;
    admin.ask("CLIENT PAUSE 0 WRITE", "+OK\r\n").await;
    assert!(served.replica.frontend.paused().is_some());
}

#[tokio::test(flavor = "local")]
async fn the_request_of_a_client_that_leaves_during_a_pause_is_dropped() {
    let (served, mut admin) = serve_peer(cluster()).await;
    admin.ask("CLIENT PAUSE 100000 WRITE", "+OK\r\n").await;
    drop(waiting(&served, request(&format!("SET a {}", "x".repeat(200_000)))).await);
    until(|| served.replica.frontend.clients.len() == 1).await;
    admin.ask("CLIENT UNPAUSE", "+OK\r\n").await;
    admin.ask("DBSIZE", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_time_in_a_pause_is_no_latency_of_the_platform() {
    let (served, mut admin) = serve_peer(cluster()).await;
    admin.ask("CLIENT PAUSE 100000 WRITE", "+OK\r\n").await;
    let mut writer = waiting(&served, request("SET a 1")).await;
    let waited = Duration::from_millis(50);
    served.clock.advance(waited);
    admin.ask("CLIENT UNPAUSE", "+OK\r\n").await;
    writer.expect("+OK\r\n").await;
    assert!(served.replica.tallies.writes.borrow().sum() < waited);
}

#[tokio::test(flavor = "local")]
async fn a_pause_ends_when_the_replica_stops_being_the_primary() {
    let (served, mut admin) = serve_peer(cluster()).await;
    admin.ask("CLIENT PAUSE 100000 ALL", "+OK\r\n").await;
    let mut peer = waiting(&served, request("PING")).await;
    served.fence_for(NodeId::new(2), Epoch::new(1)).await;
    served.renew().await;
    peer.expect("+PONG\r\n").await;
}
