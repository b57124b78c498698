//! WAIT at a primary whose replicas are played by the tests.

use std::sync::Arc;

use tenure_types::{Epoch, NodeId};
use tokio::net::{TcpListener, TcpStream};

use super::handover::until_read;
use crate::client::End;
use crate::frontend::Change;
use crate::layout::ReplicaLayout;
use crate::testing::{Peer, Served, cluster, eval, request, serve, serve_peer, until};

/// Returns a primary, a client, and the links that its first WAIT has opened. Each replica has confirmed the empty stream.
async fn with_replicas<const N: usize>() -> (Served, Peer<TcpStream>, [Peer<TcpStream>; N]) {
    let (served, mut peer, links) = linked_by(&format!("WAIT {N} 0")).await;
    peer.expect(format!(":{N}\r\n")).await;
    (served, peer, links)
}

/// Does the same with another request, whose reply is left unread.
async fn linked_by<const N: usize>(words: &str) -> (Served, Peer<TcpStream>, [Peer<TcpStream>; N]) {
    let (mut layout, mut ports) = (cluster(), Vec::new());
    layout.spec.replicas = N.try_into().unwrap();
    for node in (2..).take(N) {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        layout.shards[0].replicas.push(ReplicaLayout {
            node: NodeId::new(node),
            address: port.local_addr().unwrap().into(),
            shares_port: false,
        });
        ports.push(port);
    }
    let ((served, mut peer), mut links) = (serve_peer(layout).await, Vec::new());
    peer.request(words).await;
    for port in ports {
        let mut link = Peer(crate::testing::in_time(port.accept()).await.unwrap().0);
        answer(&mut link, 0, 1).await;
        links.push(link);
    }
    (served, peer, links.try_into().ok().unwrap())
}

/// Expects the question whether this number of records is applied.
async fn expect_question(link: &mut Peer<TcpStream>, records: u8) {
    link.skip_until("applied\r\n").await;
    link.expect(format!("$1\r\n0\r\n$1\r\n{records}\r\n")).await;
}

async fn answer(link: &mut Peer<TcpStream>, records: u8, answer: i8) {
    expect_question(link, records).await;
    link.send(format!(":{answer}\r\n")).await;
}

#[tokio::test(flavor = "local")]
async fn wait_counts_the_replicas_that_have_applied_the_writes_of_its_connection() {
    let (served, mut writer, [mut fast, mut slow]) = with_replicas().await;
    let mut other = served.connect().await;
    other.ask("PING", "+PONG\r\n").await;
    writer.ask("SET k v", "+OK\r\n").await;
    writer.ask("WAIT 1 1", ":0\r\n").await;
    other.ask("WAIT 2 0", ":2\r\n").await;
    answer(&mut fast, 1, 1).await;
    writer.ask("WAIT 1 0", ":1\r\n").await;
    writer.ask("WAIT 2 1", ":1\r\n").await;
    // Later writes don't move the goal.
    other.ask("SET k w", "+OK\r\n").await;
    writer.request("WAIT 2 0").await;
    answer(&mut slow, 1, 0).await;
    answer(&mut slow, 1, 1).await;
    writer.expect(":2\r\n").await;
    other.ask("WAIT 0 0", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn wait_covers_writes_that_are_not_committed_yet_and_those_without_a_reply() {
    let (served, mut peer, [mut link]) = with_replicas().await;
    served.hold();
    for words in ["CLIENT REPLY SKIP", "SET k v", "WAIT 1 0"] {
        until_read(&served, &mut peer, words).await;
    }
    assert_eq!(served.replica.frontend.blocked_clients(), 1);
    served.release();
    answer(&mut link, 1, 1).await;
    peer.expect(":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_new_connection_waits_for_the_writes_before_it() {
    let (served, mut peer, [_link]) = with_replicas().await;
    peer.ask("SET k v", "+OK\r\n").await;
    served.connect().await.ask("WAIT 1 1", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn transactions_and_scripts_get_the_number_without_waiting() {
    let (_served, mut peer, [_link]) = with_replicas().await;
    peer.send(eval("return redis.call('WAIT', 2, 0)")).await;
    peer.expect(":1\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    for words in ["WAIT 2 0", "SET k v", "WAIT 2 0"] {
        peer.ask(words, "+QUEUED\r\n").await;
    }
    peer.ask("EXEC", "*3\r\n:1\r\n+OK\r\n:0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_replica_whose_link_breaks_is_neither_counted_nor_listed() {
    let (served, mut peer, [link]) = with_replicas().await;
    let address = link.0.local_addr().unwrap().into();
    drop(link);
    until(|| served.replica.frontend.acks.is_offline(&address)).await;
    peer.ask("WAIT 0 0", ":0\r\n").await;
    peer.ask("ROLE", "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_wait_without_a_timeout_ends_by_client_unblock_and_with_its_client() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("WAIT 0 0", ":0\r\n").await;
    until_read(&served, &mut peer, "WAIT 1 0").await;
    other.ask("CLIENT UNBLOCK 1", ":1\r\n").await;
    peer.expect(":0\r\n").await;
    until_read(&served, &mut peer, "WAIT 1 0").await;
    drop(peer);
    until(|| served.replica.frontend.blocked_clients() == 0).await;
}

#[tokio::test(flavor = "local")]
async fn waits_and_links_end_with_the_epoch() {
    let (served, mut peer, [mut link]) = with_replicas().await;
    until_read(&served, &mut peer, "WAIT 2 0").await;
    served.fence_for(NodeId::new(2), Epoch::new(1)).await;
    served.renew().await;
    peer.expect("-UNBLOCKED").await;
    link.expect_end().await;
}

/// Without the last reply, a library may repeat the whole pipeline.
#[tokio::test(flavor = "local")]
async fn a_planned_change_does_not_cut_a_wait_off_from_its_write() {
    for is_applied in [true, false] {
        let (served, mut peer, [mut link]) = with_replicas().await;
        peer.send([request("INCR n"), request("WAIT 1 600000")].concat()).await;
        peer.expect(":1\r\n").await;
        expect_question(&mut link, 1).await;
        if is_applied {
            served.newest_client().end(End::Leaving);
            link.send(":1\r\n").await;
        } else {
            drop(served.replica.vacate(Change::Stop).await);
        }
        peer.expect(format!(":{}\r\n", u8::from(is_applied))).await;
        peer.expect_end().await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_client_that_must_leave_gets_the_rest_of_its_pipeline_without_further_waits() {
    let (served, mut peer, [mut link]) = with_replicas().await;
    let pipeline = [
        "INCR n",
        "WAIT 1 600000",
        "INCR n",
        "WAIT 1 0",
        "INCR n",
        "WAIT 1 600000",
    ];
    peer.send(pipeline.map(request).concat()).await;
    expect_question(&mut link, 1).await;
    tokio::time::pause();
    served.replica.frontend.send_away(&served.newest_client());
    peer.expect(":1\r\n:0\r\n:2\r\n-UNBLOCKED").await;
    peer.skip_until("\r\n").await;
    assert_eq!(peer.rest().await, b":3\r\n:0\r\n");
}

#[tokio::test(flavor = "local")]
async fn the_new_replica_of_a_move_does_not_count_for_the_old_one_while_that_answers() {
    let (served, mut peer, [mut new, old]) = with_replicas().await;
    let mut layout = Arc::unwrap_or_clone(served.replica.cluster());
    layout.spec.replicas = 1;
    layout.shards[0].replicas.pop();
    served.replica.topology().set_layout(Arc::new(layout));
    peer.ask("SET k v", "+OK\r\n").await;
    peer.ask("WAIT 0 0", ":0\r\n").await;
    answer(&mut new, 1, 1).await;
    peer.ask("WAIT 1 50", ":0\r\n").await;
    drop(old);
    peer.ask("WAIT 1 0", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_old_replica_of_a_move_counts_only_if_the_new_one_has_answered_since_the_write() {
    let (served, mut peer, [mut new, mut old]) = with_replicas().await;
    let mut layout = Arc::unwrap_or_clone(served.replica.cluster());
    layout.spec.replicas = 1;
    served.replica.topology().set_layout(Arc::new(layout));
    peer.ask("SET k v", "+OK\r\n").await;
    peer.request("WAIT 1 0").await;
    answer(&mut old, 1, 1).await;
    answer(&mut new, 1, -1).await;
    peer.expect(":1\r\n").await;
    // The new one may have loaded its data by now.
    peer.ask("SET k w", "+OK\r\n").await;
    peer.ask("WAIT 0 0", ":0\r\n").await;
    answer(&mut old, 2, 1).await;
    peer.ask("WAIT 1 50", ":0\r\n").await;
    drop(new);
    peer.ask("WAIT 1 50", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn info_shows_how_far_a_replica_is_without_any_wait() {
    let (served, mut peer, [mut link]) = linked_by("INFO replication").await;
    peer.skip_until("\r\n\r\n").await;
    peer.ask("SET k v", "+OK\r\n").await;
    let mut expect_info = async |replica: &str| {
        peer.request("INFO replication").await;
        let info = peer.skip_until("\r\n\r\n").await;
        assert!(
            info.contains(replica) && info.contains("master_repl_offset:1\r\n"),
            "{info}"
        );
    };
    expect_question(&mut link, 1).await;
    expect_info(",offset=0,").await;
    link.send(":1\r\n").await;
    let address = link.0.local_addr().unwrap().into();
    until(|| served.replica.frontend.acks.progress(&address).behind_since.is_none()).await;
    expect_info(",offset=1,lag=0").await;
}
