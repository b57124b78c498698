//! Connections of a cluster that falls asleep and wakes. The time of the runtime is skipped, and that of leases stands still.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::{Epoch, NodeId};
use tokio::net::TcpStream;

use super::handover::{on_two_nodes, until_read};
use super::replica_reads::{demote, reader};
use crate::layout::ClusterLayout;
use crate::testing::{Peer, Served, cluster, eval, serve_peer, until};

const AFTER: Duration = Duration::from_secs(4);

async fn sleepy(mut cluster: ClusterLayout) -> (Served, Peer<TcpStream>) {
    cluster.spec.sleep_after_seconds = Some(AFTER.as_secs());
    let (served, mut peer) = serve_peer(cluster).await;
    peer.ask("SET a b", "+OK\r\n").await;
    (served, peer)
}

/// Skips time, and returns the state afterwards.
async fn after(served: &Served, time: Duration) -> Standing {
    tokio::time::pause();
    tokio::time::sleep(time).await;
    tokio::time::resume();
    served.replica.standing()
}

#[tokio::test(flavor = "local")]
async fn an_idle_cluster_keeps_only_its_connections_and_its_first_data_command_waits() {
    let (served, mut peer) = sleepy(cluster()).await;
    let replica = &served.replica;
    for _ in 0..4 {
        peer.ask("GET a", "$1\r\nb\r\n").await;
        assert_eq!(after(&served, AFTER * 3 / 4).await, Standing::Primary);
    }
    peer.ask("PING", "+PONG\r\n").await;
    assert_eq!(after(&served, AFTER / 2).await, Standing::Asleep);
    assert_eq!((replica.report().keys, replica.phase().polls()), (0, false));

    let billed = replica.services.meter.memory_byte_hours.get();
    let awake_for = Duration::from_secs(billed * 3600 / replica.cluster().spec.memory_bytes);
    assert!((AFTER * 3..AFTER * 5).contains(&awake_for), "{awake_for:?}");
    let mut pooled = served.connect().await;
    for (request, end) in [
        ("HELLO 2", "master"),
        ("CLIENT SETNAME pool", "+OK"),
        ("SELECT 0", "+OK"),
        ("INFO", "loading:0\r\nasync_loading:0\r\nasleep:1"),
        ("CONFIG GET *", "maxmemory"),
        ("PUBLISH news old", ":0"),
        ("PING", "+PONG\r\n"),
    ] {
        pooled.request(request).await;
        pooled.skip_until(end).await;
    }
    let mut longer = cluster();
    longer.spec.sleep_after_seconds = Some(3600);
    replica.topology().set_layout(longer.into());
    assert_eq!(after(&served, AFTER * 100).await, Standing::Asleep);
    assert_eq!(replica.services.meter.memory_byte_hours.get(), billed);
    assert_eq!(replica.report().epoch, Epoch::new(1));

    pooled.ask("APPEND a c", ":2\r\n").await;
    peer.ask("GET a", "$2\r\nbc\r\n").await;
    assert_eq!(replica.statistics.error_replies(), 0);
}

#[tokio::test(flavor = "local")]
async fn whatever_is_stored_beside_the_keys_is_there_for_the_first_request() {
    let (served, mut peer) = sleepy(cluster()).await;
    peer.ask("SCRIPT FLUSH", "+OK\r\n").await;
    peer.ask("CONFIG SET notify-keyspace-events E", "+OK\r\n").await;
    peer.send(eval("return 1")).await;
    peer.expect(":1\r\n").await;
    for (request, reply) in [
        (
            "CONFIG GET notify-keyspace-events",
            "*2\r\n$22\r\nnotify-keyspace-events\r\n$1\r\nE\r\n",
        ),
        ("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", ":1\r\n"),
        ("DBSIZE", ":1\r\n"),
    ] {
        assert_eq!(after(&served, AFTER * 2).await, Standing::Asleep);
        // An exporter counts the scripts meanwhile.
        let mut exporter = served.connect().await;
        exporter.request("INFO memory").await;
        exporter.skip_until("number_of_cached_scripts:1").await;
        peer.ask(request, reply).await;
    }
    assert_eq!(after(&served, AFTER * 2).await, Standing::Asleep);
    drop(peer);
    until(|| served.replica.scripts.memory_bytes() == 0).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_waits_or_is_in_a_transaction_keeps_the_cluster_awake() {
    let (served, _peer) = sleepy(cluster()).await;
    for request in ["BLPOP jobs 0", "SUBSCRIBE news", "WATCH a", "MULTI"] {
        let mut waiting = served.connect().await;
        waiting.ask("GET a", "$1\r\nb\r\n").await;
        let epoch = served.replica.report().epoch;
        until_read(&served, &mut waiting, request).await;
        assert_eq!(after(&served, AFTER * 3).await, Standing::Primary, "{request}");
        assert_eq!(served.replica.report().epoch, epoch, "{request}");
        drop(waiting);
        until(|| served.replica.frontend.clients.len() == 1).await;
        assert_eq!(after(&served, AFTER * 2).await, Standing::Asleep, "{request}");
    }
}

#[tokio::test(flavor = "local")]
async fn the_use_of_another_replica_keeps_a_primary_awake_and_wakes_it() {
    let (served, _peer) = sleepy(cluster()).await;
    for _ in 0..4 {
        served.replica.note_remote_activity();
        assert_eq!(after(&served, AFTER).await, Standing::Primary);
    }
    assert_eq!(served.replica.report().epoch, Epoch::new(1));
    assert_eq!(after(&served, AFTER).await, Standing::Asleep);
    served.replica.note_remote_activity();
    until(|| served.replica.standing() == Standing::Primary).await;
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_has_slept_through_a_new_epoch_redirects_its_client() {
    let (served, mut peer) = sleepy(on_two_nodes()).await;
    assert_eq!(after(&served, AFTER * 3).await, Standing::Asleep);
    served.fence_for(NodeId::new(9), Epoch::new(1)).await;
    peer.ask("GET a", "-MOVED 15495 127.0.0.1:7009\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn without_room_nothing_is_loaded_and_a_request_waits_and_then_gets_a_clear_error() {
    let (served, mut peer) = sleepy(cluster()).await;
    assert_eq!(after(&served, AFTER * 2).await, Standing::Asleep);
    served.has_room.store(false, Ordering::Relaxed);
    until_read(&served, &mut peer, "GET a").await;
    until(|| served.replica.phase().lacks_room()).await;
    served.clock.advance(Duration::from_secs(5));
    after(&served, Duration::from_secs(5)).await;
    peer.skip_until("-CLUSTERDOWN The cluster is asleep, and its node has no free memory")
        .await;
    peer.skip_until("\r\n").await;
    assert_eq!(after(&served, AFTER).await, Standing::Asleep, "it gives up");

    until_read(&served, &mut peer, "GET a").await;
    assert_eq!(after(&served, Duration::from_secs(3)).await, Standing::Loading);
    assert_eq!(served.replica.report().keys, 0);
    served.has_room.store(true, Ordering::Relaxed);
    peer.expect("$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_hears_of_use_before_it_sees_the_release_leaves_the_shard_to_the_last_primary() {
    let mut cluster = on_two_nodes();
    (cluster.shards[0].primary, cluster.spec.sleep_after_seconds) = (NodeId::new(9), Some(60));
    let served = crate::testing::serve(cluster).await;
    served.fence_for(NodeId::new(9), Epoch::NONE).await;
    served.release_epoch().await;
    served.clock.advance(crate::testing::LEASE);
    served.replica.note_remote_activity();
    assert_eq!(after(&served, Duration::from_millis(300)).await, Standing::Replica);
    assert_eq!(
        after(&served, Duration::from_secs(1)).await,
        Standing::Primary,
        "that one is lost"
    );
}

/// Returns a replica that can't finish loading, and the reader that has woken it with `GET a`. The other node was the last primary.
async fn woken_by_reader() -> (Served, Peer<TcpStream>) {
    let (served, _) = sleepy(on_two_nodes()).await;
    demote(&served, 1).await;
    assert_eq!(after(&served, AFTER).await, Standing::Replica);
    served.release_epoch().await;
    until(|| served.replica.phase().is_asleep()).await;
    served.log.refuse_readers(true);
    let mut peer = reader(&served).await;
    peer.request("GET a").await;
    until(|| served.replica.standing() == Standing::Loading).await;
    (served, peer)
}

#[tokio::test(flavor = "local")]
async fn a_replica_that_a_reader_has_woken_gives_the_last_primary_time_to_load() {
    let (served, mut peer) = woken_by_reader().await;
    served.clock.advance(Duration::from_secs(3));
    served.log.refuse_readers(false);
    peer.expect("$1\r\nb\r\n").await;
    // Keeps the cluster awake.
    peer.ask("WATCH a", "+OK\r\n").await;
    for standing in [Standing::Replica, Standing::Primary] {
        served.clock.advance(Duration::from_secs(3));
        assert_eq!(after(&served, Duration::from_millis(300)).await, standing);
    }
}

#[tokio::test(flavor = "local")]
async fn a_reader_waits_for_its_replica_if_the_primary_wakes_faster() {
    let (served, mut peer) = woken_by_reader().await;
    served.fence_for(NodeId::new(9), Epoch::new(2)).await;
    assert_eq!(after(&served, Duration::from_millis(300)).await, Standing::Loading);
    served.log.refuse_readers(false);
    peer.expect("$1\r\nb\r\n").await;
}
