//! Commands of plugins as clients use them, on a primary with a log.

use std::sync::Arc;
use std::time::Duration;

use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{Args, OwnedArgs, Protocol};
use tenure_ownership::Standing;
use tenure_types::Clock;

use super::FoundPlugin;
use crate::layout::ClusterLayout;
use crate::output::{Chunks, Writer};
use crate::testing::plugins::FakePlugin;
use crate::testing::{Served, attach, cluster, request, serve, serve_peer, two_shards, until};

/// Replicas apply the effects of a call, and don't need the plugin for that.
#[tokio::test(flavor = "local")]
async fn the_effects_of_a_call_are_replayed_without_the_plugin() {
    let options = tenure_engine::ImageOptions::unlimited(1, 0);
    let (served, _) = served().await;
    served.hold();
    let mut turn = served.replica.begin_turn();
    for words in [["T2.PUT", "a", "1"], ["T2.TRAP", "a", "2"], ["T2.TRAP", "b", "2"]] {
        let args: OwnedArgs = words.iter().collect();
        let Some(FoundPlugin::Command(command)) = served.replica.plugins().find(words[0].as_bytes()) else {
            panic!("no such command");
        };
        let mut output = Chunks::default();
        let to = &mut Writer::new(&mut output, Protocol::Resp2, 1 << 20);
        let _ = turn.run_plugin(&command, args.as_args(), None, to);
    }
    let effects = turn.image().take_effects();
    let mut follower = tenure_engine::Image::new(options);
    follower
        .replay(tenure_types::WallTime::from_unix_millis(1), &effects)
        .unwrap();
    assert_eq!(follower.string(b"a").unwrap(), Some(b"1".as_slice()));
    assert_eq!(follower.keyspace().len(), 1);
}

fn with(plugins: &[&Arc<FakePlugin>]) -> ClusterLayout {
    ClusterLayout {
        plugins: plugins.iter().map(|plugin| plugin.layout()).collect(),
        ..cluster()
    }
}

async fn serve_with_memory(bytes: u64, plugin: &Arc<FakePlugin>) -> Served {
    let mut cluster = with(&[plugin]);
    cluster.spec.memory_bytes = bytes;
    serve(cluster).await
}

async fn served() -> (Served, Arc<FakePlugin>) {
    let plugin = FakePlugin::new("t2", "1.0.0");
    (serve(with(&[&plugin])).await, plugin)
}

/// Runs a command in a turn of its own. Returns its reply, whether the reply is held, and the size of its effects in bytes.
fn run_alone(served: &Served, words: &str) -> (String, bool, usize) {
    let words: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
    let args: OwnedArgs = words.iter().collect();
    let args: Args<'_> = args.as_args();
    let Some(FoundPlugin::Command(command)) = served.replica.plugins().find(words[0]) else {
        panic!("no such command");
    };
    let mut turn = served.replica.begin_turn();
    let before = turn.image().effects_bytes();
    let mut output = Chunks::default();
    let to = &mut Writer::new(&mut output, Protocol::Resp2, 1 << 20);
    let answer = match turn.run_plugin(&command, args, None, to) {
        Ok(()) => String::from_utf8_lossy(output.first()).into_owned(),
        Err(refusal) => refusal.to_string(),
    };
    let effects = turn.image().effects_bytes() - before;
    (answer, turn.take_hold().is_some(), effects)
}

#[tokio::test(flavor = "local")]
async fn commands_of_a_plugin_are_found_in_any_case_and_run() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("t2.NoOp", "+1.0.0\r\n").await;
    peer.ask("T2.PUT a 1", "+OK\r\n").await;
    peer.ask("T2.READ a", "$1\r\n1\r\n").await;
    peer.ask("GET a", "$1\r\n1\r\n").await;
    peer.ask("T2.READ b", "$-1\r\n").await;
    peer.ask("T2.PUTALL {x}1 {x}2 v", ":2\r\n").await;
    peer.ask("T2.RUN a INCR a", "$4\r\n:2\r\n\r\n").await;
    peer.ask(
        "T2.NOPE",
        "-ERR unknown command 'T2.NOPE', with args beginning with: \r\n",
    )
    .await;
    peer.ask("T2.PUT a", "-ERR wrong number of arguments for 't2.put' command\r\n")
        .await;
    peer.ask("T2.PUTALL a b v", ":2\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_plugin_runs_in_the_database_of_its_client() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("SELECT 3", "+OK\r\n").await;
    peer.ask("T2.PUT a 3", "+OK\r\n").await;
    peer.ask("T2.RUN a MOVE a 4", "$4\r\n:1\r\n\r\n").await;
    peer.ask("T2.READ a", "$-1\r\n").await;
    peer.ask("SELECT 4", "+OK\r\n").await;
    peer.ask("T2.READ a", "$1\r\n3\r\n").await;
    peer.ask("SELECT 0", "+OK\r\n").await;
    peer.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_plugins_command_is_redirected_to_the_shard_of_its_keys() {
    let layout = ClusterLayout {
        plugins: vec![FakePlugin::new("t2", "1.0.0").layout()],
        ..two_shards()
    };
    let (_served, mut peer) = serve_peer(layout).await;
    peer.ask("T2.PUT foo x", "-MOVED 12182 127.0.0.1:7001\r\n").await;
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_plugins_commands_are_listed_and_described_like_native_ones() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("COMMAND INFO t2.read", "*1\r\n*10\r\n$7\r\nt2.read\r\n:2\r\n*2\r\n+readonly\r\n+fast\r\n:1\r\n:1\r\n:1\r\n*2\r\n+@read\r\n+@fast\r\n*0\r\n*1\r\n*6\r\n$5\r\nflags\r\n*2\r\n+RO\r\n+access\r\n").await;
    let mut peer = served.connect().await;
    peer.ask("COMMAND LIST FILTERBY MODULE t2", "*14\r\n").await;
    let mut peer = served.connect().await;
    peer.ask(
        "COMMAND LIST FILTERBY PATTERN t2.r*",
        "*4\r\n$7\r\nt2.read\r\n$9\r\nt2.refuse\r\n$7\r\nt2.roll\r\n$6\r\nt2.run\r\n",
    )
    .await;
    peer.ask("COMMAND GETKEYS t2.putall a b v", "*2\r\n$1\r\na\r\n$1\r\nb\r\n")
        .await;
    peer.ask(
        "COMMAND GETKEYSANDFLAGS t2.read a",
        "*1\r\n*2\r\n$1\r\na\r\n*2\r\n+RO\r\n+access\r\n",
    )
    .await;
    peer.ask(
        "MODULE LIST",
        "*1\r\n*8\r\n$4\r\nname\r\n$2\r\nt2\r\n$3\r\nver\r\n:1000000\r\n$4\r\npath\r\n$0\r\n\r\n$4\r\nargs\r\n*0\r\n",
    )
    .await;
    peer.request("COMMAND DOCS T2.READ").await;
    peer.skip_until("$5\r\ngroup\r\n$6\r\nmodule\r\n").await;
    peer.skip_until("$6\r\nmodule\r\n$2\r\nt2\r\n").await;
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    assert_eq!(served.newest_client().info.borrow().command.as_str(), "t2.noop");
}

#[tokio::test(flavor = "local")]
async fn a_call_that_fails_leaves_no_trace_of_what_it_wrote() {
    let (served, plugin) = served().await;
    let mut peer = served.connect().await;
    peer.ask("SET a before", "+OK\r\n").await;
    let trapped = "PLUGIN plugin t2 1.0.0 failed: trapped: unreachable; nothing was changed";
    for (words, error) in [
        ("T2.TRAP a after", trapped),
        ("T2.TRAP new after", trapped),
        ("T2.REFUSE a after", "LIMIT you had enough"),
        (
            "T2.FLOOD a",
            "ERR plugin t2: a call can write at most 8388608 bytes; nothing was changed",
        ),
    ] {
        peer.ask(words, &format!("-{error}\r\n")).await;
        peer.ask("GET a", "$6\r\nbefore\r\n").await;
        peer.ask("PTTL a", ":-1\r\n").await;
        peer.ask("DBSIZE", ":1\r\n").await;
        assert_eq!(run_alone(&served, words), (error.to_owned(), false, 0));
    }
    assert_eq!(plugin.instances(), 1);
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_failed_call_does_not_touch_watches() {
    let (served, _) = served().await;
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    peer.ask("WATCH a", "+OK\r\n").await;
    other.request("T2.TRAP a x").await;
    other.skip_until("nothing was changed\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.READ a", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*1\r\n$-1\r\n").await;
    peer.ask("WATCH a", "+OK\r\n").await;
    other.ask("T2.PUT a x", "+OK\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.READ a", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn within_a_transaction_only_the_call_that_fails_is_undone() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("MULTI", "+OK\r\n").await;
    for words in ["SET a 1", "T2.TRAP a 2", "T2.REFUSE a 3", "APPEND a !", "T2.READ a"] {
        peer.ask(words, "+QUEUED\r\n").await;
    }
    let failed = "-PLUGIN plugin t2 1.0.0 failed: trapped: unreachable; nothing was changed\r\n";
    let replies = format!("*5\r\n+OK\r\n{failed}-LIMIT you had enough\r\n:2\r\n$2\r\n1!\r\n");
    peer.ask("EXEC", &replies).await;
}

#[tokio::test(flavor = "local")]
async fn within_a_script_a_call_fails_alone_or_is_taken_back_with_the_script() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    let script = "redis.call('T2.PUT','a','1');redis.pcall('T2.TRAP','a','2');return(redis.call('T2.READ','a'))";
    peer.ask(&format!("EVAL {script} 0"), "$1\r\n1\r\n").await;
    let read_only = "-ERR Write commands are not allowed from read-only scripts.\r\n";
    peer.ask("EVAL_RO return(redis.pcall('T2.PUT','a','3')) 0", read_only)
        .await;
    // The interpreter stops a script that needs too much memory.
    let fill = "local\tt={};while(true)do\tt[#t+1]=string.rep('x',2^20)..#t\tend";
    let script = format!("redis.call('SET','b','1');redis.call('T2.PUT','a','4');{fill}");
    peer.ask(&format!("EVAL {script} 0"), "-").await;
    peer.skip_until("\r\n").await;
    peer.ask("MGET a b", "*2\r\n$1\r\n1\r\n$-1\r\n").await;

    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.PUT a 5", "+QUEUED\r\n").await;
    peer.ask("EVAL return(redis.call('T2.READ','a')) 0", "+QUEUED\r\n")
        .await;
    peer.ask("EXEC", "*2\r\n+OK\r\n$1\r\n5\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_with_a_plugin_is_answered_after_the_commit_of_its_last_record() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    let value = "v".repeat(SLICE_BYTES_MAX * 2 / 3);
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask(&format!("T2.PUT {{a}}1 {value}"), "+QUEUED\r\n").await;
    peer.ask(&format!("SET {{a}}2 {value}"), "+QUEUED\r\n").await;
    let sent = served.replica.counters.output_bytes.get();
    served.hold();
    peer.request("EXEC").await;
    until(|| served.sent_records() == 2).await;
    assert_eq!(served.replica.counters.output_bytes.get(), sent);
    served.release();
    peer.expect("*2\r\n+OK\r\n+OK\r\n").await;
    peer.ask("EXISTS {a}1 {a}2", ":2\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn plugins_that_are_turned_off_neither_start_nor_run() {
    let (plugin, policy) = (FakePlugin::new("t2", "1.0.0"), FakePlugin::evictor("largest"));
    let served = serve(cluster()).await;
    let (mut cluster, mut attached) = (with(&[&plugin, &policy]), Vec::new());
    let mut peer = served.connect().await;
    let refused = "-NOPERM Plugins are turned off for this tenant. Ask the operator of the platform\r\n";
    for (is_on, instances) in [(false, 0), (true, 1), (false, 1)] {
        cluster.tenant_spec.plugins = is_on;
        attached = attach(&cluster, &attached);
        served.replica.plugins().replace(&attached);
        peer.ask("T2.NOOP", if is_on { "+1.0.0\r\n" } else { refused }).await;
        let running = served.replica.plugins().eviction_policy().unwrap();
        let (clock, until) = (served.replica.clock(), tenure_types::BootTime::from_nanos(u64::MAX));
        assert_eq!(
            running.evict(&mut tenure_types::EvictionRound::default(), until, clock),
            is_on
        );
        assert_eq!((plugin.instances(), policy.instances()), (instances, instances));
    }
}

#[tokio::test(flavor = "local")]
async fn a_transaction_with_a_detached_plugin_does_not_run() {
    let plugin = FakePlugin::new("t2", "1.0.0");
    let served = serve(cluster()).await;
    served.replica.plugins().replace(&attach(&with(&[&plugin]), &[]));
    let mut peer = served.connect().await;
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    assert_eq!(plugin.instances(), 1);
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET a 1", "+QUEUED\r\n").await;
    peer.ask("T2.PUT a 2", "+QUEUED\r\n").await;
    served.replica.plugins().replace(&[]);
    assert_eq!(plugin.instances(), 0, "a detached plugin has no instance");
    assert_eq!(Arc::strong_count(&plugin), 1);
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of: PLUGIN plugin t2 no longer has this command\r\n",
    )
    .await;
    peer.ask("EXISTS a", ":0\r\n").await;
    peer.ask(
        "T2.NOOP",
        "-ERR unknown command 'T2.NOOP', with args beginning with: \r\n",
    )
    .await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_runs_the_version_that_is_attached_at_exec() {
    let (served, plugin) = served().await;
    let mut peer = served.connect().await;
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.NOOP", "+QUEUED\r\n").await;
    let newer = FakePlugin::new("t2", "2.0.0");
    served.replica.plugins().replace(&attach(&with(&[&newer]), &[]));
    assert_eq!((plugin.instances(), newer.instances()), (0, 0));
    peer.ask("EXEC", "*1\r\n+2.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_plugin_without_calls_has_no_instance() {
    let (served, plugin) = served().await;
    let mut peer = served.connect().await;
    peer.ask("SET a 1", "+OK\r\n").await;
    assert_eq!(plugin.instances(), 0);
    for _ in 0..2 {
        peer.ask("T2.NOOP", "+1.0.0\r\n").await;
        assert_eq!(plugin.instances(), 1);
    }
}

#[tokio::test(flavor = "local")]
async fn an_instance_is_kept_between_calls_only_within_the_memory_of_its_tenant() {
    let (served, plugin) = served().await;
    let mut peer = served.connect().await;
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    assert_eq!(plugin.instances(), 1);
    let rest = served.replica.services.budget.memory_bytes.take_anyway(usize::MAX / 8);
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    assert_eq!(plugin.instances(), 0);
    drop(rest);
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    assert_eq!(plugin.instances(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_plugins_reply_about_an_uncommitted_write_is_held() {
    let (served, _) = served().await;
    let (mut writer, mut reader, mut other) = (served.connect().await, served.connect().await, served.connect().await);
    served.hold();
    writer.request("SET a 1").await;
    let client = served.newest_client();
    until(|| served.replica.begin_turn().backlog(true).is_none() && run_alone(&served, "T2.READ a").1).await;
    reader.request("T2.READ a").await;
    other.ask("T2.READ b", "$-1\r\n").await;
    other.ask("T2.NOOP", "+1.0.0\r\n").await;
    // The error of a failed call is held, too.
    assert!(run_alone(&served, "T2.TRAP a x").1);
    assert!(!run_alone(&served, "T2.TRAP b x").1);
    drop(client);
    served.release();
    writer.expect("+OK\r\n").await;
    reader.expect("$1\r\n1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_call_whose_reply_is_too_long_changes_nothing() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask(&format!("SET a {}", "v".repeat(1 << 20)), "+OK\r\n").await;
    for words in ["T2.READ a", "T2.RUN a GETDEL a"] {
        let (answer, _, effects) = run_alone(&served, words);
        let expected = "ERR the reply is larger than the 1048576 bytes";
        assert!(answer.starts_with(expected), "{words}: {}", answer.len());
        assert_eq!(effects, 0, "{words}");
    }
}

#[tokio::test(flavor = "local")]
async fn a_plugin_can_only_access_declared_keys_with_suitable_commands() {
    let (served, _) = served().await;
    let undeclared = |key: &str| format!("-ERR plugin t2: key \"{key}\" is not among the keys of the command\r\n");
    let no_command = "-ERR plugin t2: there is no such command, or plugins cannot call it\r\n".to_owned();
    let only_reads = "-ERR plugin t2: a read-only command cannot write\r\n".to_owned();
    for (words, answer) in [
        ("T2.RUN a GET b", undeclared("b")),
        ("T2.RUN a RENAME a b", undeclared("b")),
        ("T2.RUN a FLUSHALL", no_command.clone()),
        ("T2.RUN a MULTI", no_command.clone()),
        ("T2.RUN a T2.NOOP", no_command.clone()),
        ("T2.RUN a KEYS *", no_command),
        (
            "T2.RUN a GET",
            "-ERR wrong number of arguments for 'get' command\r\n".to_owned(),
        ),
        (
            "T2.RUN a INCRBY a x",
            "-ERR value is not an integer or out of range\r\n".to_owned(),
        ),
        ("T2.PEEP a SET a x", only_reads),
        ("T2.PEEP a GET a", "_\r\n".to_owned()),
    ] {
        let (reply, _, effects) = run_alone(&served, words);
        assert_eq!(
            (reply, effects),
            (format!("${}\r\n{answer}\r\n", answer.len()), 0),
            "{words}"
        );
    }
}

#[tokio::test(flavor = "local")]
async fn a_plugin_with_too_many_faults_is_quarantined() {
    let (served, plugin) = served().await;
    let mut peer = served.connect().await;
    for _ in 0..11 {
        peer.request("T2.TRAP a x").await;
        peer.skip_until("nothing was changed\r\n").await;
    }
    let quarantined = "-PLUGIN plugin t2 is quarantined on this node for another 60 s: trapped: unreachable\r\n";
    peer.ask("T2.NOOP", quarantined).await;
    served.clock.advance(Duration::from_millis(59_500));
    served.renew().await;
    until(|| served.replica.standing() == Standing::Primary).await;
    let mut peer = served.connect().await;
    peer.request("T2.NOOP").await;
    peer.skip_until("for another 1 s: trapped: unreachable\r\n").await;
    served.clock.advance(Duration::from_millis(501));
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    // Attached again, the plugin has no past faults.
    for _ in 0..11 {
        run_alone(&served, "T2.TRAP a x");
    }
    peer.request("T2.NOOP").await;
    peer.skip_until("for another 120 s: trapped: unreachable\r\n").await;
    served.replica.plugins().replace(&attach(&with(&[&plugin]), &[]));
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_call_that_exceeds_a_limit_counts_as_a_fault_whatever_it_returns() {
    let (served, _) = served().await;
    for _ in 0..11 {
        run_alone(&served, "T2.FLOOD a");
    }
    let mut peer = served.connect().await;
    peer.request("T2.NOOP").await;
    peer.skip_until("is quarantined on this node for another 60 s: ").await;
}

#[tokio::test(flavor = "local")]
async fn a_plugin_without_capacity_runs_again_once_there_is_some() {
    let (served, plugin) = served().await;
    plugin.set_full(true);
    let mut peer = served.connect().await;
    let full =
        "-PLUGIN plugin t2 1.0.0 failed: this node has reached its limit of plugin instances; nothing was changed\r\n";
    for _ in 0..20 {
        peer.ask("T2.NOOP", full).await;
    }
    plugin.set_full(false);
    peer.ask("T2.NOOP", "+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn no_client_gets_a_plugin_quarantined_by_the_size_of_its_data() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("SETRANGE huge 17000000 x", ":17000001\r\n").await;
    let large_request = format!("T2.TRAP a {}", "x".repeat(300_000));
    for words in ["T2.READ huge", "T2.PEEP huge GET huge", &large_request] {
        for _ in 0..11 {
            assert!(run_alone(&served, words).0.ends_with("nothing was changed"));
        }
        peer.ask("T2.NOOP", "+1.0.0\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn after_a_start_requests_wait_for_their_plugin() {
    let ready = with(&[&FakePlugin::new("t2", "1.0.0")]);
    let mut compiling = ready.clone();
    compiling.plugins[0].is_stored = false;
    let (served, mut peer) = serve_peer(compiling).await;
    let (mut lister, mut script, mut modules) =
        (served.connect().await, served.connect().await, served.connect().await);
    let mut queuer = served.connect().await;
    queuer.ask("MULTI", "+OK\r\n").await;
    queuer.request("T2.NOOP").await;
    // The reply to PING shows that the request behind it has been tried.
    for (peer, words) in [
        (&mut peer, "T2.NOOP"),
        (&mut lister, "COMMAND LIST FILTERBY PATTERN t2.noop"),
        (&mut script, "EVAL return(redis.call('T2.NOOP')) 0"),
        (&mut modules, "MODULE LIST"),
    ] {
        peer.send([request("PING"), request(words)].concat()).await;
        peer.expect("+PONG\r\n").await;
    }
    served.replica.plugins().replace(&attach(&ready, &[]));
    peer.expect("+1.0.0\r\n").await;
    lister.expect("*1\r\n$7\r\nt2.noop\r\n").await;
    script.expect("+1.0.0\r\n").await;
    modules.expect("*1\r\n").await;
    queuer.ask("EXEC", "+QUEUED\r\n*1\r\n+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn after_a_start_only_writes_that_must_evict_wait_for_the_policy() {
    let mut ready = with(&[&FakePlugin::evictor("largest")]);
    ready.spec.memory_bytes = 3000;
    let mut compiling = ready.clone();
    compiling.plugins[0].is_stored = false;
    let (served, mut peer) = serve_peer(compiling.clone()).await;
    let attached = attach(&compiling, &[]);
    served.replica.plugins().replace(&attached);
    peer.ask(&format!("SET large {}", "x".repeat(4000)), "+OK\r\n").await;
    peer.send([request("EXISTS large"), request("SET small v")].concat())
        .await;
    peer.expect(":1\r\n").await;
    // Nobody tells the worker.
    attach(&ready, &attached);
    peer.ask("EXISTS large", "+OK\r\n:0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_built_in_policy_is_not_named_while_the_attached_one_is_compiled() {
    let ready = with(&[&FakePlugin::evictor("largest")]);
    let mut compiling = ready.clone();
    compiling.plugins[0].is_stored = false;
    let (served, mut config) = serve_peer(compiling).await;
    let mut info = served.connect().await;
    for (peer, words) in [(&mut config, "CONFIG GET maxmemory-policy"), (&mut info, "INFO memory")] {
        peer.send([request("PING"), request(words)].concat()).await;
        peer.expect("+PONG\r\n").await;
    }
    served.replica.plugins().replace(&attach(&ready, &[]));
    config.expect(request("maxmemory-policy plugin:largest")).await;
    info.skip_until("maxmemory_policy:").await;
    info.expect("plugin:largest").await;
}

#[tokio::test(flavor = "local")]
async fn commands_of_a_plugin_that_is_not_ready_fail() {
    let mut layout = with(&[&FakePlugin::new("t2", "1.0.0")]);
    layout.plugins[0].is_stored = false;
    let (_served, mut peer) = serve_peer(layout).await;
    peer.ask("T2.Whatever x", "-PLUGIN plugin t2 is not ready on this node\r\n")
        .await;
    // The prefix of its commands is not known yet.
    peer.ask("BF.X", "-PLUGIN plugin t2 is not ready on this node\r\n")
        .await;
    peer.ask("X", "-ERR unknown command 'X', with args beginning with: \r\n")
        .await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("T2.PUT a b", "-PLUGIN plugin t2 is not ready on this node\r\n")
        .await;
    peer.request("EXEC").await;
    peer.skip_until("-EXECABORT Transaction discarded because of previous errors.\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_panic_during_a_call_breaks_the_shard() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.request("T2.PANIC a").await;
    peer.expect_end().await;
    assert_eq!(served.replica.standing(), Standing::Broken);
}

#[tokio::test(flavor = "local")]
async fn plugins_obey_the_memory_limit_like_native_commands() {
    let served = serve_with_memory(3000, &FakePlugin::new("t2", "1.0.0")).await;
    let mut peer = served.connect().await;
    let above_ceiling = format!("T2.PUT b {}", "x".repeat(7000));
    peer.ask(
        &above_ceiling,
        "-OOM command not allowed when used memory > 'maxmemory'.\r\n",
    )
    .await;
    let mut large = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$4000\r\n".to_vec();
    large.extend_from_slice(&[b'x'; 4000]);
    large.extend_from_slice(b"\r\n");
    peer.send(large).await;
    peer.expect("+OK\r\n").await;
    let full = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    peer.ask("T2.PUT b x", full).await;
    peer.ask("EVAL return(redis.pcall('T2.PUT','b','x')) 0", full).await;
    // Without the flag `denyoom`, the command may run and do what needs no memory.
    peer.ask("T2.PUTALL b x", full).await;
    peer.ask("T2.RUN a STRLEN a", "$7\r\n:4000\r\n\r\n").await;
    peer.ask("T2.DELALL a", "+OK\r\n").await;
    peer.ask("T2.PUT b x", "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn expired_keys_remain_deleted_when_the_call_fails() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    peer.ask("SET a x PX 100", "+OK\r\n").await;
    served.hold();
    served.clock.advance(Duration::from_millis(101));
    let (answer, held, effects) = run_alone(&served, "T2.TRAP a y");
    assert!(answer.starts_with("PLUGIN"), "{answer}");
    assert!(held && effects > 0, "{held} {effects}");
    served.release();
    peer.ask("EXISTS a", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn calls_are_counted() {
    let plugin = FakePlugin::new("t2", "1.0.0");
    let served = serve(with(&[])).await;
    let attached = attach(&with(&[&plugin]), &[]);
    served.replica.plugins().replace(&attached);
    for words in ["T2.NOOP", "T2.TRAP a x", "T2.REFUSE a x", "T2.NOOP", "T2.ROLL"] {
        run_alone(&served, words);
    }
    let stats = attached[0].tally.stats();
    assert_eq!((stats.calls, stats.refusals), (5, 1));
    assert_eq!(stats.faults[..3], [0, 1, 0], "one trap");
    assert_eq!(stats.memory_bytes, 65_536 + 3);
    served.replica.plugins().replace(&[]);
    assert_eq!(attached[0].tally.stats().memory_bytes, 0);
}

#[tokio::test(flavor = "local")]
async fn many_requests_at_once_are_each_answered() {
    let (served, _) = served().await;
    let mut peer = served.connect().await;
    let mut requests = Vec::new();
    for _ in 0..2000 {
        requests.extend(request("T2.RUN n INCR n"));
    }
    peer.send(requests).await;
    peer.skip_until("$7\r\n:2000\r\n\r\n").await;
}

/// Serves a shard of 64 KiB that refuses writes when it is full, unless this plugin evicts keys.
async fn small(evictor: &Arc<FakePlugin>) -> Served {
    serve_with_memory(64 << 10, evictor).await
}

#[tokio::test(flavor = "local")]
async fn an_attached_policy_evicts_and_a_detached_one_does_not() {
    let evictor = FakePlugin::evictor("largest");
    let served = small(&evictor).await;
    let mut peer = served.connect().await;
    peer.ask(
        "CONFIG GET maxmemory-policy",
        "*2\r\n$16\r\nmaxmemory-policy\r\n$14\r\nplugin:largest\r\n",
    )
    .await;
    for number in 0..100 {
        let bytes = if number == 99 { 20_000 } else { 300 };
        peer.ask(&format!("SET {{a}}{number} {}", "v".repeat(bytes)), "+OK\r\n")
            .await;
    }
    for number in 100..150 {
        peer.ask(&format!("SET {{a}}{number} {}", "v".repeat(300)), "+OK\r\n")
            .await;
    }
    peer.ask("EXISTS {a}99 {a}0 {a}1 {a}2 {a}98", ":4\r\n").await;

    served.replica.plugins().replace(&[]);
    served.replica.apply_limits();
    let full = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    for _ in 0..2 {
        peer.request(&format!("SET last {}", "v".repeat(40_000))).await;
        peer.skip_until("\r\n").await;
    }
    peer.ask("SET more v", full).await;
}

#[tokio::test(flavor = "local")]
async fn while_a_policy_fails_the_least_recently_used_keys_are_evicted() {
    let evictor = FakePlugin::evictor("largest");
    let served = small(&evictor).await;
    let mut peer = served.connect().await;
    evictor.set_broken(true);
    for number in 0..400 {
        served.clock.advance(Duration::from_millis(10));
        peer.ask(&format!("SET {{a}}{number} {}", "v".repeat(300)), "+OK\r\n")
            .await;
    }
    // The 11th fault within a minute causes the quarantine.
    let attached = &served.replica.plugins().eviction_policy().unwrap().attached;
    let stats = attached.tally.stats();
    assert_eq!(stats.faults.iter().sum::<u64>(), 11);
    assert!(attached.quarantine(served.clock.boot()).is_some());
    peer.ask("EXISTS {a}399 {a}398 {a}397 {a}396 {a}0 {a}1 {a}2 {a}3", ":4\r\n")
        .await;
}
