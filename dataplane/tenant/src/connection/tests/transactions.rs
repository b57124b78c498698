//! MULTI, EXEC, DISCARD, WATCH and UNWATCH. Expected replies are those of redis 7.0.15.

use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_types::EvictionPolicy;

use crate::layout::ClusterLayout;
use crate::testing::plugins::FakePlugin;
use crate::testing::{LEASE, cluster, cluster_with, encode, request, serve, serve_on_credit, serve_peer, until};

const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";

#[tokio::test(flavor = "local")]
async fn queued_commands_run_at_exec_and_fail_individually() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET a x", "+QUEUED\r\n").await;
    peer.ask("T.HALF", "+QUEUED\r\n").await;
    peer.ask("GET a", "+QUEUED\r\n").await;
    other.ask("GET a", "$-1\r\n").await;
    peer.ask("EXEC", "*3\r\n+OK\r\n-ERR syntax error\r\n$1\r\nx\r\n").await;
    peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("EXEC", "*0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_rejected_command_aborts_the_transaction() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    for (words, reply) in [
        ("GET", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("FOO", "-ERR unknown command 'FOO', with args beginning with: \r\n"),
        (
            "T.NOMULTI",
            "-ERR Command 't.nomulti' not allowed inside a transaction\r\n",
        ),
        ("SAVE", "-ERR Command 'save' not allowed inside a transaction\r\n"),
        (
            "CLIENT REPLY OFF",
            "-ERR Command 'client|reply' not allowed inside a transaction\r\n",
        ),
        (
            "CONFIG REWRITE",
            "-ERR Command 'config|rewrite' not allowed inside a transaction\r\n",
        ),
    ] {
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask("SET a b", "+QUEUED\r\n").await;
        peer.ask(words, reply).await;
        peer.ask("SET a b", "+QUEUED\r\n").await;
        peer.ask("EXEC", ABORTED).await;
        peer.ask("GET a", "$-1\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn misplaced_transaction_commands_do_not_abort_a_transaction() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    peer.ask("DISCARD", "-ERR DISCARD without MULTI\r\n").await;
    peer.ask("UNWATCH", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("MULTI", "-ERR MULTI calls can not be nested\r\n").await;
    peer.ask("WATCH a", "-ERR WATCH inside MULTI is not allowed\r\n").await;
    peer.ask("UNWATCH", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*1\r\n+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask(
        "EXEC x",
        "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n",
    )
    .await;
    peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn discard_and_reset_drop_the_queued_commands() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    for (words, reply) in [("DISCARD", "+OK\r\n"), ("RESET", "+RESET\r\n")] {
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask("SET a b", "+QUEUED\r\n").await;
        peer.ask(words, reply).await;
        peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
        peer.ask("GET a", "$-1\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_transaction_runs_only_if_no_watched_key_has_changed() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    for (ends_watch, changes, reply) in [
        (None, "SET a other", "*-1\r\n"),
        (None, "SET b other", "*1\r\n+OK\r\n"),
        (Some("UNWATCH"), "SET a other", "*1\r\n+OK\r\n"),
    ] {
        peer.ask("WATCH a", "+OK\r\n").await;
        if let Some(words) = ends_watch {
            peer.ask(words, "+OK\r\n").await;
        }
        other.ask(changes, "+OK\r\n").await;
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask("SET a own", "+QUEUED\r\n").await;
        peer.ask("EXEC", reply).await;
    }
    // EXEC ends the watch in either case, and so does DISCARD.
    peer.ask("WATCH a", "+OK\r\n").await;
    other.ask("SET a other", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("DISCARD", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("EXEC", "*0\r\n").await;
    // RESP3 has another null reply. HELLO replies in the requested protocol.
    peer.request("HELLO 3").await;
    peer.expect("%7\r\n").await;
    peer.skip_until("*0\r\n").await;
    peer.ask("WATCH a", "+OK\r\n").await;
    peer.ask("SET a own", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("EXEC", "_\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_queued_select_applies_to_the_commands_after_it() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("MULTI", "+OK\r\n").await;
    for words in ["SET a 0", "SELECT 3", "SET a 3", "SELECT 16", "GET a"] {
        peer.ask(words, "+QUEUED\r\n").await;
    }
    let replies = "*5\r\n+OK\r\n+OK\r\n+OK\r\n-ERR DB index is out of range\r\n$1\r\n3\r\n";
    peer.ask("EXEC", replies).await;
    peer.ask("GET a", "$1\r\n3\r\n").await;
    other.ask("GET a", "$1\r\n0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_that_is_undone_selects_nothing() {
    let (served, mut peer) = serve_peer(cluster_with(|spec| spec.clients_memory_bytes_max = Some(8 << 20))).await;
    peer.ask("SELECT 3", "+OK\r\n").await;
    let value = "v".repeat(5 << 20);
    peer.ask(&format!("SET a {value}"), "+OK\r\n").await;
    peer.ask("SELECT 1", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    for words in ["SET a 1", "SELECT 3", "GET a", "GET a"] {
        peer.ask(words, "+QUEUED\r\n").await;
    }
    peer.request("EXEC").await;
    peer.expect("-EXECABORT").await;
    peer.skip_until("\r\n").await;
    peer.ask("GET a", "$-1\r\n").await;
    assert_eq!(served.newest_client().info.borrow().database.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_key_is_watched_in_the_database_that_was_selected() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    for (changes, reply) in [
        ("SET a 0", "*1\r\n+PONG\r\n"),
        ("COPY a a DB 2 REPLACE", "*-1\r\n"),
        ("SWAPDB 2 3", "*-1\r\n"),
    ] {
        peer.ask("SELECT 2", "+OK\r\n").await;
        peer.ask("WATCH a", "+OK\r\n").await;
        peer.ask("SELECT 0", "+OK\r\n").await;
        other.request(changes).await;
        other.skip_until("\r\n").await;
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask("PING", "+QUEUED\r\n").await;
        peer.ask("EXEC", reply).await;
    }
}

#[tokio::test(flavor = "local")]
async fn the_reply_of_exec_depends_on_the_watched_keys() {
    let served = serve(cluster()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("WATCH a", "+OK\r\n").await;
    let sent = served.replica.counters.output_bytes.get();
    served.hold();
    other.request("SET a other").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    peer.send([request("MULTI"), request("EXEC")].concat()).await;
    peer.expect("+OK\r\n").await;
    until(|| served.replica.pending_wake_ups() == 2).await;
    assert_eq!(served.replica.counters.output_bytes.get(), sent + 5);
    served.release();
    peer.expect("*-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn after_the_lease_no_part_of_a_transaction_runs() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET a b", "+QUEUED\r\n").await;
    served.clock.advance(LEASE);
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of: CLUSTERDOWN The shard cannot reach its log, nothing was \
         executed\r\n",
    )
    .await;
    peer.ask("EXEC", "-ERR EXEC without MULTI\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn no_part_of_a_transaction_runs_if_it_is_too_large_for_the_log() {
    let served = serve_on_credit(cluster(), 64 << 10).await;
    served.leave_room(64 << 10).await;
    let mut peer = served.connect().await;
    // One value fits into a record, two don't.
    let set = format!("SET a {}", "v".repeat(SLICE_BYTES_MAX * 9 / 10));
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask(&set, "+QUEUED\r\n").await;
    peer.ask(&set, "+QUEUED\r\n").await;
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of: TRYAGAIN The log has no space for a write of this size now, \
         nothing was executed\r\n",
    )
    .await;
    peer.ask("GET a", "$-1\r\n").await;
    peer.ask(&set, "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn after_the_lease_no_transaction_reveals_data() {
    const LAPSED: &str = "-EXECABORT Transaction discarded because of: CLUSTERDOWN The shard cannot reach its log, \
                          nothing was executed\r\n";
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("SET a b", "+OK\r\n").await;
    // A session command that counts keys, and a watch, whose result says that a key hasn't changed.
    for (before, queued) in [(None, Some("CLUSTER COUNTKEYSINSLOT 15495")), (Some("WATCH a"), None)] {
        if let Some(words) = before {
            peer.ask(words, "+OK\r\n").await;
        }
        peer.ask("MULTI", "+OK\r\n").await;
        if let Some(words) = queued {
            peer.ask(words, "+QUEUED\r\n").await;
        }
        served.clock.advance(LEASE);
        peer.ask("EXEC", LAPSED).await;
        served.renew().await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_transaction_without_enough_memory_runs_completely_or_not_at_all() {
    let (_served, mut peer) = serve_peer(cluster_with(|spec| spec.memory_bytes = 64 << 10)).await;
    let queue = [format!("SET {{a}}1 {}", "v".repeat(70 << 10)), "SET {a}2 v".to_owned()];
    for reply in [
        "*2\r\n+OK\r\n+OK\r\n",
        "-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.\r\n",
    ] {
        peer.ask("MULTI", "+OK\r\n").await;
        for words in &queue {
            peer.ask(words, "+QUEUED\r\n").await;
        }
        peer.ask("EXEC", reply).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_transaction_does_not_run_if_it_evicts_a_watched_key() {
    let cluster = cluster_with(|spec| {
        spec.memory_bytes = 64 << 10;
        spec.eviction_policy = EvictionPolicy::AllKeysLru;
    });
    let (_served, mut peer) = serve_peer(cluster).await;
    // One turn, so that the owner's maintenance can't evict the key first.
    let requests = ["SETRANGE {a}1 70000 v", "WATCH {a}1", "MULTI", "SET {a}2 v", "EXEC"];
    peer.send(requests.map(request).concat()).await;
    peer.expect(":70001\r\n+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n").await;
    peer.ask("EXISTS {a}1 {a}2", ":0\r\n").await;
}

/// Returns a RESTORE of a compressed string of about 6 MiB.
pub(super) fn restore_large(key: &str) -> Vec<u8> {
    const REPEATS: usize = 24_000;
    // One byte, then 264 copies of it at a time.
    let compressed = [&b"\x00v"[..], &b"\xe0\xff\x00".repeat(REPEATS)].concat();
    let length = |bytes: usize| [&b"\x80"[..], &u32::try_from(bytes).unwrap().to_be_bytes()].concat();
    let lengths = [length(compressed.len()), length(1 + REPEATS * 264)].concat();
    restore(key, &[&b"\x00\xc3"[..], &lengths, &compressed].concat())
}

/// Returns a RESTORE of a value, which begins with its type.
fn restore(key: &str, value: &[u8]) -> Vec<u8> {
    // Version of the format: 6.
    let mut payload = [value, b"\x06\x00"].concat();
    payload.extend_from_slice(&crc64(&payload).to_le_bytes());
    encode(&[b"RESTORE", key.as_bytes(), b"0", &payload])
}

/// Returns the checksum that Redis uses in its files.
fn crc64(bytes: &[u8]) -> u64 {
    let shift = |crc: u64, _| (crc >> 1) ^ (0x95ac_9329_ac4b_c9b5 * (crc & 1));
    bytes
        .iter()
        .fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift))
}

/// Returns a cluster whose transactions may have 6 MiB, and write 8 MiB more than they have.
fn with_small_transactions() -> ClusterLayout {
    cluster_with(|spec| spec.clients_memory_bytes_max = Some(8 << 20))
}

const WRITES_TOO_MUCH: &str =
    "-EXECABORT Transaction discarded because of: The transaction or script writes more than ";

#[tokio::test(flavor = "local")]
async fn a_transaction_that_writes_too_much_is_undone() {
    let served = serve(with_small_transactions()).await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("SET {a}0 before", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET {a}0 after", "+QUEUED\r\n").await;
    for key in ["{a}1", "{a}2", "{a}3", "{a}4"] {
        peer.send(restore_large(key)).await;
        peer.expect("+QUEUED\r\n").await;
    }
    peer.ask("EXEC", WRITES_TOO_MUCH).await;
    peer.skip_until(" bytes\r\n").await;
    // A client that waits for the undone change is answered, too.
    other.ask("GET {a}0", "$6\r\nbefore\r\n").await;
    other.ask("EXISTS {a}1 {a}2 {a}3 {a}4", ":0\r\n").await;
    // A single value is within the limit.
    peer.ask("MULTI", "+OK\r\n").await;
    peer.send(restore_large("{a}1")).await;
    peer.expect("+QUEUED\r\n").await;
    peer.ask("EXEC", "*1\r\n+OK\r\n").await;
    other.ask("STRLEN {a}1", ":6336001\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn copied_values_do_not_count_towards_the_limit_of_a_transaction() {
    let (_served, mut peer) = serve_peer(with_small_transactions()).await;
    peer.ask(&format!("SET {{a}}0 {}", "v".repeat(6 << 20)), "+OK\r\n")
        .await;
    peer.ask("MULTI", "+OK\r\n").await;
    for key in ["{a}1", "{a}2", "{a}3"] {
        peer.ask(&format!("COPY {{a}}0 {key}"), "+QUEUED\r\n").await;
    }
    peer.ask("EXEC", "*3\r\n:1\r\n:1\r\n:1\r\n").await;
}

/// Returns a hash with very many short fields, for RESTORE. Restoring it takes long, although it has few bytes.
fn many_fields() -> Vec<u8> {
    const FIELDS: u32 = 60_000;
    let mut hash = [&b"\x04\x80"[..], &FIELDS.to_be_bytes()].concat();
    for field in 0..FIELDS {
        hash.extend_from_slice(format!("\x05{field:05}\0").as_bytes());
    }
    hash
}

#[tokio::test(flavor = "local")]
async fn a_transaction_that_restores_very_many_short_fields_is_undone() {
    let (_served, mut peer) = serve_peer(with_small_transactions()).await;
    let hash = many_fields();
    peer.ask("MULTI", "+OK\r\n").await;
    for key in 1..=9 {
        peer.send(restore(&format!("{{a}}{key}"), &hash)).await;
        peer.expect("+QUEUED\r\n").await;
    }
    peer.ask("EXEC", WRITES_TOO_MUCH).await;
    peer.skip_until(" bytes\r\n").await;
    peer.ask("EXISTS {a}1 {a}2 {a}3 {a}4 {a}5", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_write_of_a_plugin_is_taken_back_with_its_transaction() {
    let plugins = vec![FakePlugin::new("t2", "1.0.0").layout()];
    let (_served, mut peer) = serve_peer(ClusterLayout {
        plugins,
        ..with_small_transactions()
    })
    .await;
    peer.ask(&format!("SETRANGE {{a}}0 {} v", 12 << 20), ":12582913\r\n")
        .await;
    let hash = many_fields();
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.PUT {a}first 1", "+QUEUED\r\n").await;
    peer.ask("COPY {a}0 {a}copy", "+QUEUED\r\n").await;
    for key in 1..=9 {
        peer.send(restore(&format!("{{a}}{key}"), &hash)).await;
        peer.expect("+QUEUED\r\n").await;
    }
    peer.ask("SET {a}done 1", "+QUEUED\r\n").await;
    peer.ask("EXEC", WRITES_TOO_MUCH).await;
    peer.skip_until(" bytes\r\n").await;
    peer.ask("EXISTS {a}first {a}copy {a}1 {a}done", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_that_reaches_the_ceiling_of_the_memory_changes_nothing() {
    let (_served, mut peer) = serve_peer(cluster_with(|spec| spec.memory_bytes = 64 << 10)).await;
    let large = "v".repeat(70 << 10);
    let refused =
        "-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.\r\n";
    for (second, reply, after) in [
        (format!("SET b {large}"), refused, ":0\r\n"),
        ("SETRANGE b 536870911 x".to_owned(), refused, ":0\r\n"),
        // Above the limit, but below the ceiling.
        ("SET b v".to_owned(), "*2\r\n+OK\r\n+OK\r\n", ":2\r\n"),
    ] {
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask(&format!("SET a {large}"), "+QUEUED\r\n").await;
        peer.ask(&second, "+QUEUED\r\n").await;
        peer.ask("EXEC", reply).await;
        peer.ask("EXISTS a b", after).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_transaction_may_have_three_quarters_of_the_memory_of_connections() {
    let (_served, mut peer) = serve_peer(with_small_transactions()).await;
    let set = format!("SET a {}", "v".repeat((1 << 20) - 200));
    for is_too_large in [false, true] {
        peer.ask("MULTI", "+OK\r\n").await;
        for _ in 0..6 {
            peer.ask(&set, "+QUEUED\r\n").await;
        }
        if is_too_large {
            let refused = "-ERR the queued commands of a transaction can have at most 6291456 bytes\r\n";
            peer.ask(&set, refused).await;
            peer.ask("EXEC", ABORTED).await;
        } else {
            peer.ask("EXEC", &format!("*6\r\n{}", "+OK\r\n".repeat(6))).await;
        }
    }
}

/// Celery stores a result in this way.
#[tokio::test(flavor = "local")]
async fn a_transaction_may_have_two_of_the_largest_requests() {
    let mut cluster = cluster();
    cluster.spec.request_bytes_max = 8 << 20;
    let (_served, mut peer) = serve_peer(cluster).await;
    let result = "v".repeat((8 << 20) - 100);
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask(&format!("SETEX task 60 {result}"), "+QUEUED\r\n").await;
    peer.ask(&format!("PUBLISH task {result}"), "+QUEUED\r\n").await;
    peer.ask("EXEC", "*2\r\n+OK\r\n:0\r\n").await;
}
