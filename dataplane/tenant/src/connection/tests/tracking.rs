//! Client-side caching on a primary: the order of invalidations and replies, and the limits. `dataplane/compat` compares the replies with
//! Redis, and `replica/tests/caches.rs` has replicas and changes of the owner.

use std::time::Duration;

use tenure_types::EvictionPolicy;
use tokio::net::TcpStream;

use super::handover::until_read;
use crate::testing::{Peer, Served, cluster, eval, request, serve, serve_peer, until};

const OK: &str = "+OK\r\n";
const NULL: &str = "_\r\n";

/// Invalidation of the whole cache.
const ALL: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Statement that takes until the test advances the clock.
const SLOW: &str = "local from = redis.call('time')[1] while redis.call('time')[1] == from do end";

/// Returns the invalidation of keys, which are separated by spaces.
fn invalidation(keys: &str) -> String {
    format!(">2\r\n$10\r\ninvalidate\r\n{}", String::from_utf8_lossy(&request(keys)))
}

/// Connects a client in RESP3 that turns tracking on with these options.
async fn tracker(served: &Served, options: &str) -> Peer<TcpStream> {
    let mut peer = served.connect().await;
    peer.request("HELLO 3").await;
    peer.request(format!("CLIENT TRACKING ON {options}").trim_end()).await;
    peer.skip_until(OK).await;
    peer
}

async fn expect_nothing(peer: &mut Peer<TcpStream>) {
    peer.ask("PING", "+PONG\r\n").await;
}

/// Returns a command with many keys, each followed by this text.
fn with_keys(command: &str, keys: std::ops::Range<usize>, suffix: &str) -> String {
    keys.fold(command.to_owned(), |line, key| format!("{line} {key:0100}{suffix}"))
}

#[tokio::test(flavor = "local")]
async fn an_invalidation_follows_a_reply_that_waits_for_the_log_and_waits_for_nothing_else() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let (mut early, mut late) = (tracker(&served, "").await, tracker(&served, "").await);
    early.ask("GET k", NULL).await;
    served.hold();
    writer.request("SET k 1").await;
    early.expect(invalidation("k")).await;
    until_read(&served, &mut late, "GET k").await;
    until_read(&served, &mut writer, "SET k 2").await;
    served.release();
    late.expect(format!("$1\r\n1\r\n{}", invalidation("k"))).await;
    expect_nothing(&mut early).await;
}

#[tokio::test(flavor = "local")]
async fn a_redirected_invalidation_waits_as_long_as_the_reply_that_it_invalidates() {
    for cause in ["SET k 2", "CONFIG SET tracking-table-max-keys 1"] {
        let (served, mut writer) = serve_peer(cluster()).await;
        let mut listener = served.connect().await;
        listener.subscribe("subscribe", "__redis__:invalidate").await;
        let listening = served.newest_client();
        let mut reader = tracker(&served, &format!("REDIRECT {}", listening.id)).await;
        served.hold();
        until_read(&served, &mut writer, "SET k 1").await;
        until_read(&served, &mut reader, "MGET k other").await;
        writer.request(cause).await;
        until(|| listening.held_since.get().is_some()).await;
        served.release();
        let message = "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n";
        listener.expect(message).await;
    }
}

#[tokio::test(flavor = "local")]
async fn an_invalidation_follows_the_reply_to_a_request_that_was_blocked() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let mut reader = tracker(&served, "").await;
    until_read(&served, &mut reader, "XREAD BLOCK 0 STREAMS s $").await;
    writer.send(["XADD s 1-1 f v", "DEL s"].map(request).concat()).await;
    reader.expect("%1\r\n").await;
    reader.skip_until("v\r\n").await;
    reader.expect(invalidation("s").repeat(2)).await;
}

#[tokio::test(flavor = "local")]
async fn invalidations_follow_the_reply_to_a_paused_script_and_earlier_ones_do_not_wait_for_it() {
    let served = serve(cluster()).await;
    let (mut other, mut reader) = (tracker(&served, "BCAST").await, tracker(&served, "").await);
    reader.ask("CONFIG SET tracking-table-max-keys 1", OK).await;
    reader
        .send(eval(&format!("redis.call('mget', 'a', 'b') {SLOW} return 1")))
        .await;
    until(|| served.replica.begin_turn().paused_script().is_some()).await;
    served.clock.advance(Duration::from_secs(1));
    reader.expect(format!(":1\r\n{}", invalidation("a"))).await;

    let mut writer = served.connect().await;
    writer
        .send([request("SET k v"), eval("while true do end")].concat())
        .await;
    other.expect(invalidation("k")).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_ignores_its_own_writes_still_gets_evictions_expiries_and_later_writes() {
    let mut cluster = cluster();
    (cluster.spec.memory_bytes, cluster.spec.eviction_policy) = (1 << 20, EvictionPolicy::VolatileRandom);
    let (served, mut other) = serve_peer(cluster).await;
    let mut peer = tracker(&served, "NOLOOP").await;
    peer.ask("EXISTS kept expires evicted", ":0\r\n").await;
    for write in ["SET kept 1", "SET expires 1 PX 10", "SET evicted 1 EX 1000"] {
        peer.ask(write, OK).await;
    }
    other.ask("DEL kept", ":1\r\n").await;
    peer.expect(invalidation("kept")).await;
    served.clock.advance(Duration::from_millis(20));
    peer.request("EXISTS expires").await;
    peer.skip_until(&invalidation("expires")).await;
    let fill = ["SETRANGE large 1100000 x", "SET more 1"];
    peer.send(fill.map(request).concat()).await;
    peer.skip_until(&invalidation("evicted")).await;
}

#[tokio::test(flavor = "local")]
async fn caching_applies_to_the_next_command_transaction_or_blocked_request_only() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let mut peer = tracker(&served, "OPTIN").await;
    let yes = "CLIENT CACHING YES";
    let lines = [
        yes, "GET a", "GET x", yes, "MULTI", "PTTL b", "GET c", "EXEC", "GET y", yes, "NOSUCH", "GET z", yes,
    ];
    peer.send(lines.map(request).concat()).await;
    peer.request("XREAD BLOCK 0 STREAMS s $").await;
    until(|| served.replica.frontend.blocked_clients() == 1).await;
    writer.ask("XADD s 1-1 f v", "$3\r\n1-1\r\n").await;
    peer.skip_until(&invalidation("s")).await;
    writer.ask("MSET x 1 y 1 z 1 a 1 b 1 c 1 s 1", OK).await;
    peer.expect(["a", "b", "c", "s"].map(invalidation).concat()).await;
    expect_nothing(&mut peer).await;
}

/// Redis 7.0 tracks the declared keys instead.
#[tokio::test(flavor = "local")]
async fn a_script_tracks_the_keys_that_its_commands_read() {
    let served = serve(cluster()).await;
    let mut peer = tracker(&served, "").await;
    peer.ask("EVAL_RO redis.call('get','read') 1 declared", NULL).await;
    peer.ask("MSET declared 1 read 1", &format!("{OK}{}", invalidation("read")))
        .await;
    expect_nothing(&mut peer).await;
}

#[tokio::test(flavor = "local")]
async fn a_full_table_invalidates_keys_early_and_counts_as_memory_of_the_tenant() {
    let mut cluster = cluster();
    (cluster.spec.request_bytes_max, cluster.spec.clients_memory_bytes_max) = (1 << 20, Some(4 << 20));
    let served = serve(cluster).await;
    let free_bytes = || served.replica.services.budget.memory_bytes.available();
    let (before, mut peer) = (free_bytes(), tracker(&served, "").await);
    peer.ask(&with_keys("EXISTS", 0..3000, ""), ":0\r\n").await;
    peer.ask(&with_keys("EXISTS", 3000..6000, ""), ":0\r\n").await;
    let measured = served.replica.frontend.tracking.measure();
    assert!((900 << 10..=1 << 20).contains(&measured.memory_bytes), "{measured:?}");
    let evicted = (0..6000 - measured.keys).map(|key| invalidation(&format!("{key:0100}")));
    peer.expect(evicted.collect::<String>()).await;
    expect_nothing(&mut peer).await;
    assert!(free_bytes() < before - (512 << 10));
    drop(peer);
    until(|| free_bytes() == before).await;
}

#[tokio::test(flavor = "local")]
async fn too_many_invalidations_become_one_of_the_whole_cache_and_close_no_client() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let mut peers = vec![tracker(&served, "").await];
    peers[0].ask("GET unchanged", NULL).await;
    for _ in 0..50 {
        peers.push(tracker(&served, "BCAST").await);
    }
    writer.ask(&with_keys("MSET", 0..3000, " v"), OK).await;
    for peer in &mut peers {
        peer.expect(ALL).await;
        expect_nothing(peer).await;
    }
    assert_eq!(served.replica.frontend.tracking.measure().keys, 0);
}

#[tokio::test(flavor = "local")]
async fn a_pipeline_of_small_writes_never_invalidates_whole_caches() {
    let served = serve(cluster()).await;
    let mut peers = Vec::new();
    for _ in 0..250 {
        peers.push(tracker(&served, "BCAST").await);
    }
    // In one read, and so in one turn.
    let (socket, connection) = served.connect_in_memory_of(1 << 20);
    let mut writer = Peer(socket);
    let writes = (0..100).map(|at| request(&with_keys("MSET", 5 * at..5 * at + 5, " v")));
    writer.send(writes.collect::<Vec<_>>().concat()).await;
    tokio::task::spawn_local(connection);
    writer.expect(OK.repeat(100)).await;
    let counted = served.replica.frontend.tracking.measure().counted;
    assert_eq!((counted.invalidated_keys, counted.invalidated_caches), (250 * 500, 0));
}

#[tokio::test(flavor = "local")]
async fn no_invalidation_ends_up_in_an_exported_file() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("SETRANGE large 1000000 x", ":1000001\r\n").await;
    let mut exporter = Peer(served.spawn_in_memory());
    exporter
        .send(
            [
                "HELLO 3",
                "CLIENT TRACKING ON BCAST",
                "REPLCONF capa eof rdb-only 1",
                "SYNC",
            ]
            .map(request)
            .concat(),
        )
        .await;
    exporter.skip_until("REDIS").await;
    writer.ask("SET k v", OK).await;
    assert!(!String::from_utf8_lossy(&exporter.rest().await).contains("invalidate"));
}

#[tokio::test(flavor = "local")]
async fn keys_stay_tracked_after_the_invalidation_of_all_caches() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let mut reader = tracker(&served, "").await;
    reader.ask("GET a", NULL).await;
    served.replica.frontend.invalidate_caches();
    reader.expect(ALL).await;
    writer.ask("SET a 1", OK).await;
    reader.expect(invalidation("a")).await;
}

#[tokio::test(flavor = "local")]
async fn swapping_databases_invalidates_everything() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("SET k v", OK).await;
    let mut peer = tracker(&served, "").await;
    writer.ask("SWAPDB 0 1", OK).await;
    peer.expect(ALL).await;
}

#[tokio::test(flavor = "local")]
async fn tracking_ends_with_reset_and_with_the_connection() {
    let served = serve(cluster()).await;
    let (mut reset, closed) = (tracker(&served, "").await, tracker(&served, "BCAST PREFIX a").await);
    let itself = served.clients()[0].id;
    reset.ask(&format!("CLIENT TRACKING ON REDIRECT {itself}"), OK).await;
    reset.ask("MGET k other", "*2\r\n_\r\n_\r\n").await;
    reset.ask("SET k v", &format!("{OK}{}", invalidation("k"))).await;
    reset.ask("RESET", "+RESET\r\n").await;
    drop(closed);
    until(|| !served.replica.frontend.tracking.is_used()).await;
    let measured = served.replica.frontend.tracking.measure();
    assert_eq!((measured.keys, measured.prefixes), (0, 0));
}

#[tokio::test(flavor = "local")]
async fn prefixes_count_as_memory_of_their_connection() {
    let mut cluster = cluster();
    (cluster.spec.request_bytes_max, cluster.spec.clients_memory_bytes_max) = (1 << 20, Some(4 << 20));
    let served = serve(cluster).await;
    let prefixes = |count| (0..count).fold("BCAST".to_owned(), |line, at| format!("{line} PREFIX {at}:"));
    let mut peer = tracker(&served, &prefixes(10_000)).await;
    until(|| served.replica.frontend.clients.memory_bytes() > 1 << 20).await;
    let refused = "-OOM these prefixes need more memory than is left of 'maxmemory-clients', nothing was executed\r\n";
    peer.ask(
        &format!("CLIENT TRACKING ON {}", prefixes(10_000).replace(':', ";")),
        refused,
    )
    .await;
}
