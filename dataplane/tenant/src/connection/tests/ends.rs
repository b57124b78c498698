//! End of connections: by the client, by the server, and by a command.

use tokio::io::AsyncWriteExt;

use crate::client::End;
use crate::testing::{Peer, cluster, request, serve, serve_peer, until};

/// Redis 7.0.15 does the same.
#[tokio::test(flavor = "local")]
async fn requests_sent_before_the_client_closed_its_side_are_answered() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut sent = request("SET a b").repeat(2000);
    sent.extend(b"*1\r\n$4\r\nPI");
    peer.send(sent).await;
    peer.0.shutdown().await.unwrap();
    peer.expect("+OK\r\n".repeat(2000)).await;
    peer.expect_end().await;
    until(|| served.replica.frontend.clients.len() == 0).await;
}

#[tokio::test(flavor = "local")]
async fn held_replies_are_sent_to_a_client_that_closed_its_side() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("SET a b").await;
    peer.0.shutdown().await.unwrap();
    until(|| served.replica.pending_wake_ups() == 1).await;
    assert_eq!(served.replica.frontend.clients.len(), 1);
    served.release();
    peer.expect("+OK\r\n").await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_blocked_request_is_dropped_if_its_client_has_already_disconnected() {
    let served = serve(cluster()).await;
    let (theirs, connection) = served.connect_in_memory();
    let mut peer = Peer(theirs);
    peer.request("BLPOP a 0").await;
    peer.0.shutdown().await.unwrap();
    // One poll reads both the request and the end of the input.
    connection.await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_write_remains_after_its_client_disconnected() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("SET a b").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    drop(peer);
    served.release();
    until(|| served.replica.frontend.clients.len() == 0).await;
    let mut other = served.connect().await;
    other.ask("GET a", "$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn requests_after_quit_are_ignored() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send([request("QUIT"), request("SET a b")].concat()).await;
    peer.expect("+OK\r\n").await;
    peer.expect_end().await;
    let mut other = served.connect().await;
    other.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_kills_itself_receives_the_reply() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.send(
        [
            request("SET a b"),
            request("CLIENT KILL ID 1 SKIPME no"),
            request("SET a c"),
        ]
        .concat(),
    )
    .await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    assert_eq!(served.replica.frontend.clients.len(), 1);
    served.release();
    peer.expect("+OK\r\n:1\r\n").await;
    peer.expect_end().await;
    let mut other = served.connect().await;
    other.ask("GET a", "$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_killed_itself_is_closed_when_its_replies_are_overdue() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.send([request("SET a b"), request("CLIENT KILL ID 1 SKIPME no")].concat())
        .await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.newest_client().end(End::RepliesOverdue);
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_client_killed_by_another_is_closed_at_once() {
    let (served, mut victim) = serve_peer(cluster()).await;
    victim.ask("GET a", "$-1\r\n").await;
    let id = served.newest_client().id;
    let mut killer = served.connect().await;
    killer.ask(&format!("CLIENT KILL ID {id}"), ":1\r\n").await;
    victim.expect_end().await;
    killer.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_stopping_node_sends_pending_replies_and_accepts_no_requests() {
    let served = serve(cluster()).await;
    let (mut idle, mut waiting, mut writer) = (served.connect().await, served.connect().await, served.connect().await);
    idle.ask("GET a", "$-1\r\n").await;
    waiting.request("BLPOP a 0").await;
    served.hold();
    writer.request("SET a b").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.stop();
    idle.expect_end().await;
    waiting.expect_end().await;
    until(|| served.replica.frontend.clients.len() == 1).await;
    writer.request("SET a c").await;
    served.release();
    writer.expect("+OK\r\n").await;
    writer.expect_end().await;
    served.stopped().await;
}

#[tokio::test(flavor = "local")]
async fn connections_that_delay_a_stop_can_be_closed() {
    let (served, mut writer) = serve_peer(cluster()).await;
    served.hold();
    writer.request("SET a b").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.stop();
    until(|| served.newest_client().must_end() == Some(End::SentAway)).await;
    served.replica.frontend.clients.end_all(End::ShardBroke);
    writer.expect_end().await;
    served.stopped().await;
}
