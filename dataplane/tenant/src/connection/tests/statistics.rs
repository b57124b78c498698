//! Statistics of the requests that a connection ran.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::messages::CommandTotals;
use crate::statistics::{CommandStatistics, LogKind};
use crate::testing::{Served, cluster, eval, request, serve_peer, until};

/// Calls, failed calls and rejected requests of every command.
fn counted(served: &Served) -> BTreeMap<String, (u64, u64, u64)> {
    let commands = served.replica.statistics.commands(CommandStatistics::totals);
    let counts = |totals: CommandTotals| (totals.calls, totals.failed, totals.rejected);
    let counted = commands.into_iter().map(|(name, totals)| (name.into(), counts(totals)));
    counted.collect()
}

#[tokio::test(flavor = "local")]
async fn calls_failures_and_rejections_are_counted_by_command() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let requests = [
        "SET a b", "INCR a", "GET", "GET a", "NOPE", "MULTI", "GET a", "INCR a", "EXEC",
    ];
    peer.send(requests.map(request).concat()).await;
    let not_an_integer = "-ERR value is not an integer or out of range\r\n";
    peer.expect("+OK\r\n").await;
    peer.expect(not_an_integer).await;
    peer.expect("-ERR wrong number of arguments for 'get' command\r\n$1\r\nb\r\n")
        .await;
    peer.expect("-ERR unknown command 'NOPE', with args beginning with: \r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n")
        .await;
    peer.expect(format!("*2\r\n$1\r\nb\r\n{not_an_integer}")).await;
    let expected = [
        ("exec", (1, 0, 0)),
        ("get", (2, 0, 1)),
        ("incr", (2, 2, 0)),
        ("multi", (1, 0, 0)),
        ("set", (1, 0, 0)),
    ];
    assert_eq!(
        counted(&served),
        expected.map(|(name, counts)| (name.to_owned(), counts)).into()
    );
    assert_eq!(served.replica.statistics.errors(), [("ERR".to_owned(), 4)].into());
}

#[tokio::test(flavor = "local")]
async fn the_time_of_exec_includes_that_of_its_commands() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("DEL a", "+QUEUED\r\n").await;
    peer.ask("DEL a", "+QUEUED\r\n").await;
    served.advance_clock_on_read(Duration::from_millis(1));
    peer.ask("EXEC", "*2\r\n:0\r\n:0\r\n").await;
    let commands = served.replica.statistics.commands(CommandStatistics::totals);
    assert_eq!(commands["del"].time, Duration::from_millis(2));
    assert!(commands["exec"].time > commands["del"].time);
}

#[tokio::test(flavor = "local")]
async fn the_time_of_a_write_ends_with_its_commit() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("GET a", "$-1\r\n").await;
    served.hold();
    peer.request("SET a b").await;
    until(|| served.newest_client().held_since.get().is_some()).await;
    let tallies = &served.replica.tallies;
    let counts = || (tallies.reads.borrow().count(), tallies.writes.borrow().count());
    assert_eq!(counts(), (1, 0));
    let waited = Duration::from_millis(50);
    served.clock.advance(waited);
    served.release();
    peer.expect("+OK\r\n").await;
    assert_eq!(counts(), (1, 1));
    assert!(tallies.writes.borrow().sum() >= waited);
    let commands = served.replica.statistics.commands(CommandStatistics::totals);
    assert!(commands["set"].time < waited);
}

#[tokio::test(flavor = "local")]
async fn the_slow_log_contains_no_passwords() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("CONFIG SET slowlog-log-slower-than 0", "+OK\r\n").await;
    peer.request("AUTH secret").await;
    peer.skip_until("\r\n").await;
    peer.ask("SET a b", "+OK\r\n").await;
    let log = served.replica.statistics.log(LogKind::Slow).borrow();
    let args = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
    let shown: Vec<_> = log.entries().iter().map(|slow| slow.args.clone()).collect();
    let expected = [
        args(&["SET", "a", "b"]),
        args(&["AUTH", "(redacted)"]),
        args(&["CONFIG", "SET", "(redacted)", "(redacted)"]),
    ];
    assert_eq!(shown, expected);
}

/// Returns the values and first words in a command log, the oldest first.
fn logged(served: &Served, kind: LogKind) -> Vec<(u64, String)> {
    let log = served.replica.statistics.log(kind).borrow();
    let entries = log.entries().iter().rev();
    entries
        .map(|entry| (entry.value, String::from_utf8_lossy(&entry.args[0]).into()))
        .collect()
}

#[tokio::test(flavor = "local")]
async fn the_slow_log_has_the_slow_commands_of_a_script_before_the_script() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("CONFIG SET slowlog-log-slower-than 1000", "+OK\r\n").await;
    served.advance_clock_on_read(Duration::from_millis(1));
    peer.send(eval("redis.call('get', 'a') return redis.call('keys', '*')"))
        .await;
    peer.expect("*0\r\n").await;
    let names: Vec<_> = logged(&served, LogKind::Slow)
        .into_iter()
        .map(|(_, name)| name)
        .collect();
    assert_eq!(names, ["keys", "EVAL"]);
}

#[tokio::test(flavor = "local")]
async fn after_no_touch_only_touch_resets_the_idle_time_of_a_key() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut other = served.connect().await;
    peer.ask("MSET a 1 b 1 c 1", "+OK\r\n").await;
    served.clock.advance(Duration::from_secs(1));
    peer.send(["CLIENT NO-TOUCH ON", "TOUCH b", "GET a"].map(request).concat())
        .await;
    peer.expect("+OK\r\n:1\r\n$1\r\n1\r\n").await;
    peer.ask("SET a 2", "+OK\r\n").await;
    other.ask("GET c", "$1\r\n1\r\n").await;
    for (key, seconds) in [("a", 1), ("b", 0), ("c", 0)] {
        other
            .ask(&format!("OBJECT IDLETIME {key}"), &format!(":{seconds}\r\n"))
            .await;
    }
}

#[tokio::test(flavor = "local")]
async fn large_requests_and_replies_are_logged_with_their_sizes_on_the_wire() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let settings = "CONFIG SET commandlog-request-larger-than 200 commandlog-reply-larger-than 200";
    peer.ask(settings, "+OK\r\n").await;
    let mut popper = served.connect().await;
    popper.request("BLPOP list 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    let value = "v".repeat(200);
    let push = format!("RPUSH list {value} {value}");
    peer.ask(&push, ":2\r\n").await;
    peer.send(["MULTI", "LPOP list", "EXEC"].map(request).concat()).await;
    peer.skip_until("v\r\n").await;

    assert_eq!(
        logged(&served, LogKind::LargeRequest),
        [(request(&push).len() as u64, "RPUSH".into())]
    );
    assert_eq!(
        logged(&served, LogKind::LargeReply),
        [(222, "BLPOP".into()), (208, "LPOP".into())]
    );
}

#[tokio::test(flavor = "local")]
async fn hot_keys_share_the_cost_of_their_commands_while_they_are_tracked() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("GET before", "$-1\r\n").await;
    peer.ask("HOTKEYS START METRICS 2 CPU NET COUNT 2", "+OK\r\n").await;
    served.advance_clock_on_read(Duration::from_millis(1));
    peer.ask("DEL a b", ":0\r\n").await;
    peer.ask("DEL b", ":0\r\n").await;
    peer.ask("DEL a b c d", ":0\r\n").await;
    peer.ask("HOTKEYS STOP", "+OK\r\n").await;
    peer.ask("DEL a", ":0\r\n").await;

    let hot_keys = served.replica.statistics.hot_keys.take().unwrap();
    // Each request with its reply has 17 bytes, and 7 for each key.
    let (a, b) = (31 / 2 + 45 / 4, 31 / 2 + 24 + 45 / 4);
    assert_eq!(hot_keys.by_bytes(), [(&b"b"[..], b), (b"a", a)]);
    let [(b"b", b), (b"a", a)] = hot_keys.by_micros()[..] else {
        panic!("{hot_keys:?}");
    };
    assert!(a >= 750 && b >= a + 1000, "{a} and {b}");
}

#[tokio::test(flavor = "local")]
async fn hot_keys_can_be_limited_to_slots_and_to_a_sample() {
    let mut cluster = cluster();
    cluster.spec.mode = Some(tenure_types::ClusterMode::Cluster);
    let (served, mut peer) = serve_peer(cluster).await;
    // The slot of `a`.
    peer.ask("HOTKEYS START METRICS 1 NET SAMPLE 10 SLOTS 1 15495", "+OK\r\n")
        .await;
    peer.send(["GET a", "GET b"].map(request).concat().repeat(1000)).await;
    peer.expect("$-1\r\n".repeat(2000)).await;

    let hot_keys = served.replica.statistics.hot_keys.take().unwrap();
    assert_eq!(hot_keys.selected.bytes, 25_000);
    assert!((1500..3500).contains(&hot_keys.sampled.bytes), "{hot_keys:?}");
    assert_eq!(hot_keys.by_bytes(), [(&b"a"[..], hot_keys.sampled.bytes)]);
}

#[tokio::test(flavor = "local")]
async fn a_connection_counts_its_bytes_and_commands() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    peer.ask("PING", "+PONG\r\n").await;
    peer.request("CLIENT INFO").await;
    peer.skip_until(" tot-net-in=40 tot-net-out=7 tot-cmds=1\n").await;
}
