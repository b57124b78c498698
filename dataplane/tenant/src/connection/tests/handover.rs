//! Connections of a shard that gets another owner.

use std::sync::Arc;

use tenure_ownership::Standing;
use tenure_types::{ClusterMode, Epoch, NodeId};

use crate::layout::{ClusterLayout, ReplicaLayout};
use crate::testing::{LEASE, Peer, Served, cluster, request, serve, serve_again, serve_peer, until};

const OTHER: NodeId = NodeId::new(9);

/// Redirection of a request with the key `a`. Its slot is the one that redis 7.0.15 reports.
const MOVED: &str = "-MOVED 15495 127.0.0.1:7009\r\n";

/// Returns a cluster with one shard on two nodes. This node is the primary.
pub(super) fn on_two_nodes() -> ClusterLayout {
    let mut cluster = cluster();
    cluster.shards[0].replicas.push(ReplicaLayout {
        node: OTHER,
        address: "127.0.0.1:7009".parse().unwrap(),
        shares_port: false,
    });
    cluster
}

/// Orders the owner to hand its first epoch over to the other node.
pub(super) fn order_handover(served: &Served) {
    let mut layout = on_two_nodes();
    layout.shards[0].primary = OTHER;
    layout.shards[0].give_up = Some(Epoch::new(1));
    served.replica.topology().set_layout(Arc::new(layout));
}

pub(super) async fn until_read<S>(served: &Served, peer: &mut Peer<S>, words: &str)
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let read = served.replica.counters.input_bytes.get();
    peer.request(words).await;
    let bytes = u64::try_from(request(words).len()).unwrap();
    until(|| served.replica.counters.input_bytes.get() == read + bytes).await;
}

#[tokio::test(flavor = "local")]
async fn requests_during_a_handover_wait_and_are_redirected_to_the_next_owner() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    peer.ask("SET a b", "+OK\r\n").await;
    order_handover(&served);
    until(|| served.replica.standing() == Standing::Replica).await;
    let processed = served.replica.counters.commands_processed.get();
    until_read(&served, &mut peer, "SET a c").await;
    // Requests that need no owner are answered meanwhile.
    let mut other = served.connect().await;
    other.ask("PING", "+PONG\r\n").await;
    other.ask("READONLY", "+OK\r\n").await;
    other.ask("GET a", "$1\r\nb\r\n").await;
    assert_eq!(served.replica.counters.commands_processed.get(), processed + 3);
    served.fence_for(OTHER, Epoch::new(1)).await;
    peer.expect(MOVED).await;
    peer.ask("GET a", MOVED).await;
    assert_eq!(served.replica.frontend.clients.len(), 2, "no client had to reconnect");
}

/// The shard has no owner until the lease of the node's previous incarnation has ended. Another node may be faster then.
#[tokio::test(flavor = "local")]
async fn requests_to_a_restarted_primary_wait_for_the_next_owner() {
    let served = serve_again(on_two_nodes()).await;
    let mut peer = served.connect().await;
    until_read(&served, &mut peer, "SET a b").await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    peer.expect(MOVED).await;
}

/// The control plane may fence for this replica. The owner's restarted node can learn that first, and redirect the client back.
#[tokio::test(flavor = "local")]
async fn a_replica_redirects_no_request_to_a_silent_owner() {
    let mut cluster = on_two_nodes();
    (cluster.shards[0].primary, cluster.spec.mode) = (OTHER, Some(ClusterMode::Cluster));
    let (served, mut peer) = serve_peer(cluster).await;
    served.clock.advance(LEASE * 2);
    served.fence_for(OTHER, Epoch::NONE).await;
    peer.ask("SET a b", MOVED).await;
    served.clock.advance(LEASE);
    until(|| served.replica.awaits_owner()).await;
    until_read(&served, &mut peer, "SET a b").await;
    served.clock.advance(LEASE / 2);
    until(|| served.replica.phase().owns()).await;
    served.renew().await;
    peer.expect("+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_request_waits_for_an_owner_no_longer_than_two_leases() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    peer.ask("SET a b", "+OK\r\n").await;
    order_handover(&served);
    until(|| served.replica.standing() == Standing::Replica).await;
    until_read(&served, &mut peer, "GET a").await;
    let processed = served.replica.counters.commands_processed.get();
    let waited = served.replica.tallies.reads.borrow().sum();
    // Otherwise it would take the shard back.
    served.log.cut();
    served.clock.advance(LEASE * 2);
    pass_two_leases().await;
    peer.expect("-CLUSTERDOWN Hash slot not served\r\n").await;
    assert_eq!(served.replica.counters.commands_processed.get(), processed + 1);
    let waited = served.replica.tallies.reads.borrow().sum() - waited;
    assert!(waited >= LEASE * 2, "the recorded time includes the wait: {waited:?}");
}

#[tokio::test(flavor = "local")]
async fn a_transaction_queued_before_a_handover_is_redirected_and_runs_nowhere() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    peer.ask("WATCH a", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET a b", "+QUEUED\r\n").await;
    order_handover(&served);
    until(|| served.replica.standing() == Standing::Replica).await;
    until_read(&served, &mut peer, "EXEC").await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    peer.expect(MOVED).await;
    peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_committed_write_is_acknowledged_after_the_shard_got_another_owner() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    served.hold();
    until_read(&served, &mut peer, "SET a b").await;
    until(|| served.sent_records() == 1).await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    // The append gets no verdict. The renewal reports that the epoch has ended, and up to which record it reached.
    served.renew().await;
    peer.expect("+OK\r\n").await;
    peer.ask("GET a", MOVED).await;
}

/// Lets two leases pass. Requests wait no longer for an owner after the beginning of an epoch.
async fn pass_two_leases() {
    tokio::time::pause();
    tokio::time::advance(LEASE * 2).await;
    tokio::time::resume();
}

#[tokio::test(flavor = "local")]
async fn only_connections_with_lost_replies_are_closed() {
    let served = serve(on_two_nodes()).await;
    let (mut idle, mut writer) = (served.connect().await, served.connect().await);
    idle.ask("SET x 1", "+OK\r\n").await;
    served.clock.advance(LEASE * 2);
    served.renew().await;
    served.lose_appends();
    until_read(&served, &mut writer, "SET a b").await;
    until(|| served.newest_client().held_since.get().is_some()).await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    served.renew().await;
    writer.expect_end().await;
    until(|| served.replica.standing() == Standing::Replica).await;
    idle.ask("GET a", MOVED).await;
    idle.ask("READONLY", "+OK\r\n").await;
    idle.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_lost_write_closes_the_connection_even_if_its_reply_was_turned_off() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    served.lose_appends();
    until_read(&served, &mut peer, "CLIENT REPLY OFF").await;
    until_read(&served, &mut peer, "SET a b").await;
    until(|| served.sent_records() == 1).await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    served.renew().await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_request_that_waits_for_an_owner_is_dropped_when_its_client_disconnects() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    peer.ask("SET a b", "+OK\r\n").await;
    order_handover(&served);
    until(|| served.replica.standing() == Standing::Replica).await;
    let processed = served.replica.counters.commands_processed.get();
    until_read(&served, &mut peer, "SET a c").await;
    drop(peer);
    until(|| served.replica.frontend.clients.len() == 0).await;
    assert_eq!(served.replica.counters.commands_processed.get(), processed);
}

/// Connects a client that came by the stable address of the cluster.
async fn connect_forwarded(served: &Served) -> Peer<tokio::net::TcpStream> {
    let mut peer = served.connect().await;
    peer.ask("PING", "+PONG\r\n").await;
    served.newest_client().forward_for_tests();
    peer
}

#[tokio::test(flavor = "local")]
async fn forwarded_clients_are_disconnected_when_the_shard_gets_another_owner() {
    let served = serve(on_two_nodes()).await;
    let (mut idle, mut writer) = (connect_forwarded(&served).await, connect_forwarded(&served).await);
    let (mut blocked, mut direct) = (connect_forwarded(&served).await, served.connect().await);
    until_read(&served, &mut blocked, "BLPOP none 0").await;
    served.hold();
    until_read(&served, &mut writer, "SET a b").await;
    until(|| served.sent_records() == 1).await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    served.renew().await;
    // The write is in the log, so its reply still leaves.
    writer.expect("+OK\r\n").await;
    writer.expect_end().await;
    idle.expect_end().await;
    blocked.expect_end().await;
    direct.ask("GET a", MOVED).await;
}

#[tokio::test(flavor = "local")]
async fn requests_of_forwarded_clients_to_a_replica_close_the_connection_without_a_reply() {
    let (served, mut direct) = serve_peer(on_two_nodes()).await;
    direct.ask("PING", "+PONG\r\n").await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    served.renew().await;
    direct.ask("GET a", MOVED).await;
    for request in ["SET a b", "GET a", "DBSIZE", "EVAL return 0", "MULTI"] {
        let mut peer = connect_forwarded(&served).await;
        if request == "MULTI" {
            peer.ask(request, "+OK\r\n").await;
            peer.request("SET a b").await;
        } else {
            peer.request(request).await;
        }
        peer.expect_end().await;
    }
}

/// Another node may already be the primary, and the node that forwards the client learns of it first.
#[tokio::test(flavor = "local")]
async fn a_primary_without_a_lease_disconnects_forwarded_clients_and_tells_others() {
    let served = serve(on_two_nodes()).await;
    let (mut peer, mut direct) = (connect_forwarded(&served).await, served.connect().await);
    served.clock.advance(LEASE);
    peer.request("SET a b").await;
    peer.expect_end().await;
    direct.request("SET a b").await;
    direct.expect("-CLUSTERDOWN ").await;
}

#[tokio::test(flavor = "local")]
async fn in_cluster_mode_forwarded_clients_are_redirected() {
    let mut layout = on_two_nodes();
    layout.spec.mode = Some(tenure_types::ClusterMode::Cluster);
    let served = serve(layout).await;
    let mut peer = connect_forwarded(&served).await;
    served.fence_for(OTHER, Epoch::new(1)).await;
    served.renew().await;
    until(|| served.replica.standing() == Standing::Replica).await;
    peer.ask("GET b", "-MOVED 3300 127.0.0.1:7009\r\n").await;
}
