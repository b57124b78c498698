//! Writes to a shard whose memory limit can grow. The test takes the part of the control plane.

use std::time::Duration;

use tokio::net::TcpStream;

use super::handover::until_read;
use crate::layout::ClusterLayout;
use crate::testing::{Peer, Served, cluster_with, eval, serve_peer};
use crate::worker::sweep_replica;

fn growing(mib: u64) -> ClusterLayout {
    cluster_with(|spec| (spec.memory_bytes, spec.memory_bytes_max) = (mib << 20, Some(64 << 20)))
}

/// Writes until the shard uses this many eighths of a MiB.
async fn fill(served: &Served, peer: &mut Peer<TcpStream>, eighths: u64) {
    while served.replica.report().memory_bytes < eighths << 17 {
        let request = format!("SET key-{} {}", served.replica.report().keys, "v".repeat(20_000));
        peer.ask(&request, "+OK\r\n").await;
    }
}

/// Sends a write of an eighth of a MiB, and checks that it waits while reads are answered.
async fn write_that_waits(served: &Served, peer: &mut Peer<TcpStream>) {
    until_read(served, peer, &format!("SET late {}", "v".repeat(1 << 17))).await;
    served.connect().await.ask("EXISTS late", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_write_to_a_shard_that_is_nearly_full_waits_for_the_higher_limit() {
    let (served, mut peer) = serve_peer(growing(1)).await;
    fill(&served, &mut peer, 5).await;
    assert_eq!(served.replica.report().requested_bytes, 0);
    fill(&served, &mut peer, 6).await;
    assert!(served.replica.report().requested_bytes >= 6 << 17);
    write_that_waits(&served, &mut peer).await;
    served.replica.topology().set_layout(growing(2).into());
    served.replica.apply_limits();
    peer.expect("+OK\r\n").await;
    assert_eq!(served.replica.report().requested_bytes, 0);
}

#[tokio::test(flavor = "local")]
async fn a_shard_that_gets_no_higher_limit_delays_writes_once_and_then_fills_up() {
    let (served, mut peer) = serve_peer(growing(1)).await;
    fill(&served, &mut peer, 6).await;
    write_that_waits(&served, &mut peer).await;
    for _ in 0..3 {
        served.clock.advance(Duration::from_secs(1));
        served.renew().await;
    }
    sweep_replica(&served.replica, Duration::from_secs(10));
    peer.expect("+OK\r\n").await;
    fill(&served, &mut peer, 8).await;
    peer.ask("SET a b", "-OOM").await;
}

#[tokio::test(flavor = "local")]
async fn a_script_that_is_refused_in_an_empty_shard_requests_memory() {
    let (served, mut peer) = serve_peer(growing(1)).await;
    let script = "for i = 1, 100 do redis.call('set', i, string.rep('v', 50000)) end";
    peer.send(eval(script)).await;
    peer.expect("-OOM").await;
    let report = served.replica.report();
    assert!(report.keys == 0 && report.requested_bytes > 1 << 20, "{report:?}");
}

#[tokio::test(flavor = "local")]
async fn no_write_waits_at_the_maximum_or_in_a_cache() {
    let (mut at_maximum, mut cache) = (growing(1), growing(1));
    at_maximum.spec.memory_bytes_max = Some(1 << 20);
    cache.spec.eviction_policy = tenure_types::EvictionPolicy::AllKeysLru;
    for cluster in [at_maximum, cache] {
        let (served, mut peer) = serve_peer(cluster).await;
        fill(&served, &mut peer, 7).await;
        peer.ask("SET a b", "+OK\r\n").await;
    }
}
