//! Reads at the replica of a standalone cluster, and clients of the reader URL. The tests play the forwarding node.

use std::sync::Arc;
use std::time::Duration;

use tenure_ownership::STALENESS_MAX;
use tenure_ownership::Standing;
use tenure_types::{ClusterMode, Epoch, NodeId};
use tokio::net::TcpStream;

use super::handover::{on_two_nodes, until_read};
use crate::forwarded::{ACCEPTED, Forwarded};
use crate::testing::{LEASE, Peer, Served, encode, eval, header, serve_peer, until};

const READONLY: &str = "-READONLY You can't write against a read only replica.\r\n";
const VALUE: &str = "$1\r\nv\r\n";

/// Returns a primary, and a client that has written `k`.
async fn primary(mode: ClusterMode) -> (Served, Peer<TcpStream>) {
    let mut layout = on_two_nodes();
    layout.spec.mode = Some(mode);
    let (served, mut peer) = serve_peer(layout).await;
    peer.ask("SET k v", "+OK\r\n").await;
    (served, peer)
}

/// Gives the shard to the other node after this epoch.
pub(super) async fn demote(served: &Served, epoch: u64) {
    let other: NodeId = on_two_nodes().shards[0].replicas[1].node;
    served.fence_for(other, Epoch::new(epoch)).await;
    served.renew().await;
    until(|| served.replica.standing() == Standing::Replica && served.replica.cluster().shards[0].primary == other)
        .await;
}

async fn offer_reader(served: &Served) -> Peer<TcpStream> {
    // Another key, so that no heartbeats are expected.
    served.share(crate::forwarded::PeerKey([0; 32]));
    let forwarded = Forwarded {
        purpose: crate::forwarded::Purpose::Reader,
        ..Forwarded::new(served.address, served.address)
    };
    let mut peer = served.connect().await;
    peer.send(header(served.replica.stream(), Some(forwarded))).await;
    peer
}

pub(super) async fn reader(served: &Served) -> Peer<TcpStream> {
    let mut peer = offer_reader(served).await;
    peer.expect([ACCEPTED]).await;
    peer
}

async fn expect_error(peer: &mut Peer<TcpStream>, code: &str) {
    peer.expect(format!("-{code} ")).await;
    peer.skip_until("\r\n").await;
}

/// Expects that no kind of read shows keys.
async fn expect_no_reads(peer: &mut Peer<TcpStream>, code: &str) {
    for words in ["GET k", "DBSIZE", "SCAN 0", "KEYS *", "RANDOMKEY"] {
        peer.request(words).await;
        expect_error(peer, code).await;
    }
    peer.send(eval("return redis.call('DBSIZE')")).await;
    expect_error(peer, code).await;
}

/// Expects the answers of a replica of Redis.
async fn expect_only_reads(peer: &mut Peer<TcpStream>) {
    for words in ["SET k w", "FLUSHALL", "GETDEL k", "BLPOP list 0", "FUNCTION FLUSH"] {
        peer.ask(words, READONLY).await;
    }
    for script in ["return redis.call('DEL', 'k')", "#!lua\nreturn 1"] {
        peer.send(eval(script)).await;
        expect_error(peer, "READONLY").await;
    }
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("DEL k", READONLY).await;
    peer.request("EXEC").await;
    expect_error(peer, "EXECABORT").await;
    peer.send(eval("return redis.call('GET', 'k')")).await;
    peer.expect(VALUE).await;
    for (words, reply) in [
        ("WATCH k", "+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("GET k", "+QUEUED\r\n"),
        ("EXEC", "*1\r\n$1\r\nv\r\n"),
    ] {
        peer.ask(words, reply).await;
    }
}

#[tokio::test(flavor = "local")]
async fn the_replica_of_a_standalone_cluster_answers_reads_without_readonly() {
    let (served, _) = primary(ClusterMode::Standalone).await;
    demote(&served, 1).await;
    let mut peer = served.connect().await;
    expect_only_reads(&mut peer).await;
    peer.ask("CLIENT CAPA redirect", "+OK\r\n").await;
    expect_no_reads(&mut peer, "REDIRECT").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_of_a_former_primary_reads_no_keys_until_it_asks_for_a_replica() {
    for mode in [ClusterMode::Standalone, ClusterMode::Cluster] {
        let (served, _) = primary(mode).await;
        let mut peer = served.connect().await;
        peer.ask("GET k", VALUE).await;
        demote(&served, 1).await;
        peer.ask("RESET", "+RESET\r\n").await;
        expect_no_reads(&mut peer, "MOVED").await;
        served.connect().await.ask("DBSIZE", ":1\r\n").await;
        peer.ask("READONLY", "+OK\r\n").await;
        peer.ask("GET k", VALUE).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_client_of_a_replica_becomes_one_of_the_primary_by_its_first_write() {
    let (served, _) = primary(ClusterMode::Standalone).await;
    demote(&served, 1).await;
    let (mut reading, mut writing) = (served.connect().await, served.connect().await);
    writing.ask("GET k", VALUE).await;
    served.clock.advance(LEASE * 2);
    until(|| {
        served.clock.advance(Duration::from_millis(10));
        served.replica.standing() == Standing::Primary
    })
    .await;
    reading.ask("GET k", VALUE).await;
    writing.ask("SET other v", "+OK\r\n").await;
    demote(&served, 3).await;
    reading.ask("GET k", VALUE).await;
    expect_no_reads(&mut writing, "MOVED").await;
}

#[tokio::test(flavor = "local")]
async fn a_reader_writes_in_no_role() {
    let (served, mut writer) = primary(ClusterMode::Standalone).await;
    let unchanged = "CONFIG SET notify-keyspace-events Ex";
    writer.ask(unchanged, "+OK\r\n").await;
    let (mut peer, before) = (reader(&served).await, served.replica.offset());
    for words in ["READWRITE", "CLIENT CAPA redirect", "SCRIPT FLUSH", unchanged] {
        peer.ask(words, "+OK\r\n").await;
    }
    peer.ask("CONFIG SET notify-keyspace-events KEA", READONLY).await;
    expect_only_reads(&mut peer).await;
    assert_eq!(served.replica.offset(), before);
    demote(&served, 1).await;
    expect_only_reads(&mut peer).await;
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_is_cut_off_stops_answering_and_tells_those_who_wait_or_cache() {
    let (served, _) = primary(ClusterMode::Standalone).await;
    demote(&served, 1).await;
    let [mut peer, mut waiting, mut caching] = [served.connect().await, served.connect().await, served.connect().await];
    let mut at_url = reader(&served).await;
    for words in ["HELLO 3", "CLIENT TRACKING ON", "GET k"] {
        caching.request(words).await;
    }
    caching.skip_until(VALUE).await;
    until_read(&served, &mut waiting, "XREAD BLOCK 0 STREAMS s $").await;
    served.log.cut();
    served.clock.advance(STALENESS_MAX - Duration::from_millis(1));
    peer.ask("GET k", VALUE).await;
    served.clock.advance(Duration::from_millis(1));
    peer.ask("READONLY", "+OK\r\n").await;
    expect_no_reads(&mut peer, "MASTERDOWN").await;
    peer.request("INFO replication").await;
    peer.skip_until("master_link_status:down").await;
    offer_reader(&served).await.expect_end().await;

    tokio::time::pause();
    tokio::time::advance(STALENESS_MAX).await;
    tokio::time::resume();
    expect_error(&mut waiting, "MASTERDOWN").await;
    caching.expect(">2\r\n$10\r\ninvalidate\r\n_\r\n").await;
    at_url.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn the_new_copy_of_a_move_takes_no_readers_before_the_move_has_ended() {
    let mut moving = on_two_nodes();
    moving.spec.replicas = 0;
    let (served, _) = serve_peer(moving.clone()).await;
    demote(&served, 1).await;
    offer_reader(&served).await.expect_end().await;
    // In the next move it is an old copy.
    for layout in [on_two_nodes(), moving] {
        served.replica.topology().set_layout(Arc::new(layout));
        reader(&served).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_moving_replica_that_wait_has_passed_over_serves_no_reads_without_those_writes() {
    for (records, has_them) in [("0", true), ("99", false)] {
        let (served, _) = primary(ClusterMode::Standalone).await;
        let mut moving = Arc::unwrap_or_clone(served.replica.cluster());
        moving.spec.replicas = 0;
        let secret = crate::testing::relay_secret(&moving, served.replica.stream());
        served.replica.topology().set_layout(Arc::new(moving));
        let words = [&b"PUBSUB"[..], b"RELAY", &secret, b"applied", b"0", records.as_bytes()];
        let mut link = served.connect().await;
        link.send(encode(&words)).await;
        link.expect(":-1\r\n").await;
        demote(&served, 1).await;
        assert_eq!(served.replica.accept_reader(), has_them);
        let mut peer = served.connect().await;
        peer.ask("READONLY", "+OK\r\n").await;
        peer.ask("GET k", if has_them { VALUE } else { "-LOADING" }).await;
    }
}
