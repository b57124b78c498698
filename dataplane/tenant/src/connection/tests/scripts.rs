//! Scripts and functions: their pauses, their limits, and the log.

use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::{Epoch, EvictionPolicy, NodeId, TenantSpec};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::handover::{on_two_nodes, order_handover, until_read};
use crate::layout::ClusterLayout;
use crate::testing::{
    Peer, Served, cluster, cluster_with, eval, request, serve, serve_on_credit, serve_peer, two_shards, until,
};

/// Statement that takes until the test advances the clock.
const SLOW: &str = "local from = redis.call('time')[1] while redis.call('time')[1] == from do end";

/// Script that changes a key and never ends.
const ENDLESS: &str = "redis.call('set', 'a', 'new') while true do redis.call('get', 'a') end";

/// Returns the request to load a library with one function, which has the same name.
fn load(name: &str) -> Vec<u8> {
    let code = format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)");
    format!("*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n${}\r\n{code}\r\n", code.len()).into_bytes()
}

/// Returns a cluster with 1 MiB of memory.
fn small(policy: EvictionPolicy) -> ClusterLayout {
    cluster_with(|spec| (spec.memory_bytes, spec.eviction_policy) = (1 << 20, policy))
}

async fn until_paused(served: &Served) {
    until(|| served.replica.begin_turn().paused_script().is_some()).await;
}

/// Connects a client that runs an endless script after it has set the key `a`.
async fn busy() -> (Served, Peer<TcpStream>) {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send([request("SET a old"), eval(ENDLESS)].concat()).await;
    until_paused(&served).await;
    (served, peer)
}

#[tokio::test(flavor = "local")]
async fn others_wait_for_a_long_script_and_see_all_of_its_changes() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let script = format!("redis.call('set', 'a', 1) {SLOW} redis.call('set', 'b', 2) return 'done'");
    peer.send([eval(&script), request("GET b")].concat()).await;
    until_paused(&served).await;
    let mut other = served.connect().await;
    until_read(&served, &mut other, "MGET a b").await;
    served.clock.advance(Duration::from_secs(1));
    other.expect("*2\r\n$1\r\n1\r\n$1\r\n2\r\n").await;
    peer.expect("$4\r\ndone\r\n$1\r\n2\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn writes_from_before_a_long_script_are_committed_and_answered_while_it_runs() {
    let (served, mut peer) = busy().await;
    peer.expect("+OK\r\n").await;
    assert!(served.replica.begin_turn().paused_script().is_some());
}

#[tokio::test(flavor = "local")]
async fn a_killed_script_leaves_nothing() {
    let (served, mut peer) = busy().await;
    let mut other = served.connect().await;
    other
        .ask(
            "FUNCTION KILL",
            "-BUSY The shard is running a script. Wait for it, or stop it with SCRIPT KILL\r\n",
        )
        .await;
    other.ask("SCRIPT KILL", "+OK\r\n").await;
    peer.expect("+OK\r\n-ERR Script killed by user with SCRIPT KILL. Nothing was changed.\r\n")
        .await;
    other.ask("GET a", "$3\r\nold\r\n").await;
    other
        .ask("SCRIPT KILL", "-NOTBUSY No scripts in execution right now.\r\n")
        .await;
}

fn turn_scripts(served: &Served, scripts: bool) {
    let tenant_spec = TenantSpec {
        scripts,
        ..TenantSpec::default()
    };
    let layout = ClusterLayout {
        tenant_spec,
        ..cluster()
    };
    served.replica.topology().set_layout(layout.into());
}

const SCRIPTS_OFF: &str =
    "-NOPERM Scripts and functions are turned off for this tenant. Ask the operator of the platform\r\n";

#[tokio::test(flavor = "local")]
async fn a_script_ends_when_scripts_are_turned_off_and_leaves_nothing() {
    let (served, mut peer) = busy().await;
    turn_scripts(&served, false);
    peer.expect(format!("+OK\r\n{SCRIPTS_OFF}")).await;
    peer.ask("GET a", "$3\r\nold\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn while_scripts_are_off_no_lua_is_compiled_or_run_and_libraries_can_be_deleted() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let sha = tenure_scripts::Interpreter::name(b"return(1)");
    peer.send([load("f"), load("g"), request("EVAL return(1) 0")].concat())
        .await;
    peer.expect("$1\r\nf\r\n$1\r\ng\r\n:1\r\n").await;
    turn_scripts(&served, false);
    for name in ["EVAL return(", &format!("EVALSHA {sha}"), "FCALL f"] {
        peer.ask(&format!("{name} 0"), SCRIPTS_OFF).await;
        peer.ask(&format!("{} 0", name.replace(' ', "_RO ")), SCRIPTS_OFF).await;
    }
    peer.ask("SCRIPT LOAD return(", SCRIPTS_OFF).await;
    // Only the code of a library knows its functions.
    peer.ask("FUNCTION LIST", SCRIPTS_OFF).await;
    peer.send(load("h")).await;
    peer.expect(SCRIPTS_OFF).await;
    peer.ask("FUNCTION DELETE g", "+OK\r\n").await;
    turn_scripts(&served, true);
    peer.ask("FCALL f 0", ":1\r\n").await;
    peer.ask("FCALL g 0", "-ERR Function not found\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_script_ends_with_its_connection_and_leaves_nothing() {
    let (served, _peer) = busy().await;
    served.newest_client().end(crate::client::End::Killed);
    served.connect().await.ask("GET a", "$3\r\nold\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_script_ends_with_the_epoch_and_leaves_nothing() {
    let (served, mut peer) = busy().await;
    served.fence_for(NodeId::new(9), Epoch::new(1)).await;
    served.renew().await;
    peer.expect(
        "+OK\r\n-UNBLOCKED The script was stopped because the shard changes its owner. Nothing was changed.\r\n",
    )
    .await;
    let mut other = served.connect().await;
    other.ask("READONLY", "+OK\r\n").await;
    other.ask("GET a", "$3\r\nold\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn requests_are_refused_when_a_script_runs_for_long() {
    let (served, _peer) = busy().await;
    let mut other = served.connect().await;
    until_read(&served, &mut other, "GET a").await;
    for _ in 0..5 {
        served.clock.advance(Duration::from_secs(1));
        served.renew().await;
    }
    let busy = "-BUSY The shard is running a script. Wait for it, or stop it with SCRIPT KILL\r\n";
    other.expect(busy).await;
}

fn with_connection_memory(bytes: u64) -> ClusterLayout {
    cluster_with(|spec| spec.clients_memory_bytes_max = Some(bytes))
}

/// A hundredth of the sizes that a shard of 1 GiB allows, with a hundredth of its limits.
#[tokio::test(flavor = "local")]
async fn a_script_can_remove_most_of_the_data() {
    let (_served, mut peer) = serve_peer(with_connection_memory((640 << 20) / 100)).await;
    let fill =
        "for i = 1, 15000 do redis.call('set', 'session:' .. i, i) redis.call('zadd', 'log', i, 'request:' .. i) end";
    let remove = "local keys = redis.call('keys', 'session:*')
        for i = 1, #keys, 5000 do redis.call('del', unpack(keys, i, i + 4999)) end
        return redis.call('zremrangebyscore', 'log', 0, 14999)";
    peer.send([eval(fill), eval(remove), request("DBSIZE")].concat()).await;
    peer.expect("$-1\r\n:14999\r\n:1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_with_a_script_that_exceeds_a_limit_changes_nothing() {
    let (_served, mut peer) = serve_peer(with_connection_memory(16 << 20)).await;
    peer.ask("SET a old", "+OK\r\n").await;
    let greedy = "redis.call('set', 'b', 1) local all = {} while true do all[#all + 1] = ('x'):rep(2^20) .. #all end";
    peer.send([request("MULTI"), request("SET a new"), eval(greedy), request("EXEC")].concat())
        .await;
    peer.skip_until("EXECABORT").await;
    peer.skip_until("bytes of memory\r\n").await;
    peer.ask("MGET a b", "*2\r\n$3\r\nold\r\n$-1\r\n").await;
    // The errors of a script itself undo nothing, as in Redis.
    peer.send(eval("redis.call('set', 'a', 'new') error('no')")).await;
    peer.skip_until("no script").await;
    peer.skip_until("\r\n").await;
    peer.ask("GET a", "$3\r\nnew\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_reply_of_a_script_that_has_paused_waits_for_all_of_its_writes() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let script = format!("redis.call('set', 'a', 1) {SLOW} return 'done'");
    peer.send([request("SET before 1"), eval(&script)].concat()).await;
    peer.expect("+OK\r\n").await;
    until_paused(&served).await;
    served.hold();
    served.clock.advance(Duration::from_secs(1));
    until(|| served.sent_records() == 1).await;
    let mut other = served.connect().await;
    until_read(&served, &mut other, "GET a").await;
    assert_eq!(
        served.replica.counters.output_bytes.get(),
        5,
        "only the first write is answered"
    );
    served.release();
    peer.expect("$4\r\ndone\r\n").await;
    other.expect("$1\r\n1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_request_after_a_long_script_has_the_time_of_day_of_its_end() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let requests = [request("SET a 1 PX 500"), eval("while true do end"), request("GET a")];
    peer.send(requests.concat()).await;
    until_paused(&served).await;
    served.clock.advance(Duration::from_secs(1));
    served.connect().await.ask("SCRIPT KILL", "+OK\r\n").await;
    peer.skip_until("Nothing was changed.\r\n").await;
    peer.expect("$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn clients_that_wait_for_long_scripts_are_served_in_the_order_of_their_arrival() {
    let served = serve(cluster()).await;
    let (mut first, mut second, mut third) = (served.connect().await, served.connect().await, served.connect().await);
    first
        .send([eval("while true do end"), request("INCR n")].concat())
        .await;
    until_paused(&served).await;
    until_read(&served, &mut third, "INCR n").await;
    until_read(&served, &mut second, "INCR n").await;
    // A client that has sent its last request and closed its side is still served.
    second.0.shutdown().await.unwrap();
    served.connect().await.ask("SCRIPT KILL", "+OK\r\n").await;
    third.expect(":1\r\n").await;
    second.expect(":2\r\n").await;
    first.skip_until(":3\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn keys_of_an_abandoned_script_can_be_read_if_the_handover_fails() {
    let (served, mut peer) = serve_peer(on_two_nodes()).await;
    served.hold();
    peer.request("SET b 1").await;
    until(|| served.sent_records() == 1).await;
    let mut scripting = served.connect().await;
    scripting.send(eval(ENDLESS)).await;
    until_paused(&served).await;
    order_handover(&served);
    scripting.skip_until("Nothing was changed.\r\n").await;
    served.replica.topology().set_layout(on_two_nodes().into());
    until(|| served.replica.standing() == Standing::Primary).await;
    served.release();
    scripting.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_script_is_never_left_half_done_for_lack_of_memory() {
    const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";
    let (_served, mut peer) = serve_peer(small(EvictionPolicy::NoEviction)).await;
    peer.ask("RPUSH jobs job", ":1\r\n").await;
    let fill = "for i = 1, 100 do redis.pcall('set', i, ('x'):rep(2^16)) end";
    peer.send(eval(&format!("redis.call('lpop', 'jobs') {fill}"))).await;
    peer.expect(format!("{OOM}\r\n")).await;
    peer.ask("DBSIZE", ":1\r\n").await;

    // As in Redis, only the first write is refused if the memory is full.
    peer.ask("SETRANGE big 1200000 x", ":1200001\r\n").await;
    peer.send(eval("return redis.pcall('set', 'a', 1)")).await;
    peer.expect(format!("{OOM}\r\n")).await;
    peer.send(eval("#!lua\nreturn 1")).await;
    peer.expect(format!("{OOM}\r\n")).await;
    peer.send(eval("#!lua flags=allow-oom\nreturn redis.call('set', 'a', 1)"))
        .await;
    peer.expect("+OK\r\n").await;
    peer.send(eval("return redis.call('rpush', 'done', redis.call('lpop', 'jobs'))"))
        .await;
    peer.expect(":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn keys_are_evicted_for_scripts_in_transactions() {
    let (_served, mut peer) = serve_peer(small(EvictionPolicy::AllKeysLru)).await;
    for key in 0..60 {
        let script = eval(&format!("return redis.call('set', {key}, ('x'):rep(2^16))"));
        peer.send([request("MULTI"), script, request("EXEC")].concat()).await;
        peer.expect("+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_script_that_needs_too_much_memory_for_undo_or_space_in_the_log_changes_nothing() {
    let (_served, mut peer) = serve_peer(with_connection_memory(16 << 20)).await;
    peer.ask("SETRANGE big 4000000 x", ":4000001\r\n").await;
    let round = "redis.call('select', 0) redis.call('copy', 'big', 'copy', 'db', 1) redis.call('select', 1) redis.call('flushdb')";
    peer.send(eval(&format!("redis.call('set', 'a', 1) for _ = 1, 60 do {round} end")))
        .await;
    peer.expect("-ERR the transaction or script changes too much").await;
    peer.skip_until("\r\n").await;
    peer.ask("EXISTS a", ":0\r\n").await;

    let served = serve_on_credit(cluster(), 64 << 10).await;
    served.leave_room(64 << 10).await;
    let mut peer = served.connect().await;
    peer.send(eval("redis.call('set', 'a', ('x'):rep(2^22))")).await;
    peer.expect("-TRYAGAIN The log has no space for a write of this size now, nothing was executed\r\n")
        .await;
    peer.ask("EXISTS a", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_that_stores_more_than_the_log_has_space_for_changes_nothing() {
    const NO_SPACE: &str = "TRYAGAIN The log has no space for a write of this size now, nothing was executed\r\n";
    let served = serve_on_credit(cluster(), 64 << 10).await;
    served.leave_room(64 << 10).await;
    let mut peer = served.connect().await;
    peer.ask("SETRANGE w1 150000 x", ":150001\r\n").await;
    peer.ask("RPUSH l 1", ":1\r\n").await;
    peer.ask("SORT l GET w* GET w* STORE d", &format!("-{NO_SPACE}")).await;
    let large_set = format!("SET l {}", "x".repeat(150_000));
    // The result doesn't fit, or leaves no space for the next command.
    for (sort, next) in [
        ("SORT l GET w* GET w* STORE d", "DEL l"),
        ("SORT l GET w* STORE d", &large_set),
    ] {
        peer.ask("MULTI", "+OK\r\n").await;
        peer.ask(sort, "+QUEUED\r\n").await;
        peer.send(request(next)).await;
        peer.expect("+QUEUED\r\n").await;
        peer.ask(
            "EXEC",
            &format!("-EXECABORT Transaction discarded because of: {NO_SPACE}"),
        )
        .await;
        peer.ask("LLEN l", ":1\r\n").await;
        peer.ask("EXISTS d", ":0\r\n").await;
    }
}

#[tokio::test(flavor = "local")]
async fn replies_about_libraries_wait_for_their_uncommitted_changes() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send(load("one")).await;
    peer.expect("$3\r\none\r\n").await;
    served.hold();
    let answered = served.replica.counters.output_bytes.get();
    until_read(&served, &mut peer, "FUNCTION DELETE one").await;
    let mut others = Vec::new();
    for (words, reply) in [
        ("FUNCTION FLUSH", "+OK\r\n"),
        ("FUNCTION DELETE one", "-ERR Library not found\r\n"),
        ("FCALL one 0", "-ERR Function not found\r\n"),
    ] {
        let mut other = served.connect().await;
        until_read(&served, &mut other, words).await;
        assert_eq!(served.replica.counters.output_bytes.get(), answered, "{words}");
        others.push((other, reply));
    }
    served.release();
    for (mut other, reply) in others {
        other.expect(reply).await;
    }
}

#[tokio::test(flavor = "local")]
async fn with_several_shards_only_a_script_with_flags_must_stay_in_one_slot() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    // The slots of `b` and `c` are on this shard, and that of `a` is not.
    for (code, reply) in [
        ("return redis.call('exists', 'b') + redis.call('exists', 'c')", ":0"),
        (
            "return redis.pcall('get', 'a')",
            "-ERR Script attempted to access a non local key in a cluster node",
        ),
        (
            "#!lua\nredis.call('get', 'b') return redis.pcall('get', 'c')",
            "-ERR Script attempted to access keys that do not hash to the same slot",
        ),
        (
            "#!lua flags=allow-cross-slot-keys\nredis.call('get', 'b') return redis.call('exists', 'c')",
            ":0",
        ),
    ] {
        peer.send(eval(code)).await;
        peer.expect(format!("{reply}\r\n")).await;
    }
}

#[tokio::test(flavor = "local")]
async fn scripts_of_eval_are_forgotten_after_many_others_but_loaded_ones_stay() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    let [loaded, used] = ["return(1)", "return(2)"].map(|code| tenure_scripts::Interpreter::name(code.as_bytes()));
    peer.ask("SCRIPT LOAD return(1)", &format!("$40\r\n{loaded}\r\n")).await;
    peer.ask("EVAL return(2) 0", ":2\r\n").await;
    peer.ask(&format!("SCRIPT SHOW {used}"), "$9\r\nreturn(2)\r\n").await;
    for number in 1000..1500 {
        peer.ask(&format!("EVAL return({number}) 0"), &format!(":{number}\r\n"))
            .await;
    }
    peer.ask(&format!("SCRIPT EXISTS {loaded} {used}"), "*2\r\n:1\r\n:0\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn the_oldest_loaded_scripts_make_room_and_the_others_are_compiled_again() {
    // The shard stores 4 MiB of scripts. The interpreter keeps a quarter of that compiled.
    let mut cluster = cluster();
    (cluster.spec.clients_memory_bytes_max, cluster.spec.request_bytes_max) = (Some(16 << 20), 1 << 20);
    cluster.spec.memory_bytes = 32 << 20;
    let (_served, mut peer) = serve_peer(cluster).await;
    let script = |number| format!("return({number})--{}", "x".repeat(20_000));
    let name = |number| tenure_scripts::Interpreter::name(script(number).as_bytes());
    for number in 0..300 {
        let loaded = format!("$40\r\n{}\r\n", name(number));
        peer.ask(&format!("SCRIPT LOAD {}", script(number)), &loaded).await;
    }
    let exists = format!("SCRIPT EXISTS {} {}", name(80), name(100));
    peer.ask(&exists, "*2\r\n:0\r\n:1\r\n").await;
    peer.ask(&format!("EVALSHA {} 0", name(100)), ":100\r\n").await;
    // This string fits into the 12 MiB of the interpreter only if it has dropped most of the 6 MB of scripts.
    peer.ask("EVAL return#string.rep('x',9e6) 0", ":9000000\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn nobody_is_told_that_a_script_is_loaded_before_the_log_has_it() {
    let (served, mut first) = serve_peer(cluster()).await;
    let (mut second, mut third) = (served.connect().await, served.connect().await);
    let sha = tenure_scripts::Interpreter::name(b"return(1)");
    served.hold();
    for (held, (peer, request)) in [
        (&mut first, "SCRIPT LOAD return(1)"),
        (&mut second, "SCRIPT LOAD return(1)"),
        (&mut third, &format!("SCRIPT EXISTS {sha}")),
    ]
    .into_iter()
    .enumerate()
    {
        peer.request(request).await;
        until(|| served.replica.pending_wake_ups() == held + 1).await;
    }
    served.release();
    second.expect(format!("$40\r\n{sha}\r\n")).await;
}

#[tokio::test(flavor = "local")]
async fn statuses_and_errors_of_scripts_are_bytes() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    for (script, reply) in [
        (r"return {ok = '\255\r\n'}", &b"+\xff  \r\n"[..]),
        (r"return {err = 'E \255\0rest'}", b"-E \xff\r\n"),
        (r"return {{err = '\255'}}", b"*1\r\n-\xff\r\n"),
        (
            r"return {verbatim_string = {format = 'txt', string = '\255'}}",
            b"$1\r\n\xff\r\n",
        ),
        (r"error('\255')", b"-ERR user_script:1: \xff script: "),
    ] {
        peer.send(eval(script)).await;
        peer.expect(reply).await;
    }
}
