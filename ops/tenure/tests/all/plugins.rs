//! Plugins on a real control plane, with the real command line. Each module is checked in a process of its own.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use tenure_admin::{List, Plugin, PluginState, ReplicaRole};
use tenure_plugin_abi::MODULE_BYTES_MAX;

use crate::support::control_plane::cluster::read_only;
use crate::support::control_plane::{Plane, Shape, address_with_role};
use crate::support::wait::until;

/// Address space that is enough for a check: the program itself, and one instance.
const MEMORY_BYTES: u64 = 1 << 30;
const OUT_OF_PROCESSOR_TIME: i32 = 24;

fn manifest(name: &str, version: &str) -> Value {
    let command = format!("{}.DO", name.to_uppercase());
    json!({"name": name, "version": version, "kind": "command",
           "commands": [{"name": command, "arity": 1, "flags": ["readonly"], "keys": []}]})
}

/// Returns the text of a module with this manifest, and with additional parts.
fn text(manifest: &Value, more: &str) -> String {
    let manifest = manifest.to_string().replace('"', "\\\"");
    format!(
        "(module
           (@custom \"tenure_manifest\" \"{manifest}\")
           {more}
           (func (export \"tenure_command_1_0\") (param i32) (result i32) (i32.const 0)))"
    )
}

const MEMORY: &str = "(memory (export \"memory\") 1)";

/// Temporary folder for files to push.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path: PathBuf = self.0.path().join(name);
        fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_module_is_pushed_shown_listed_and_deleted() {
    let plane = Plane::without_data_nodes("pushed", Shape::default()).await;
    let (shell, files) = (&plane.shell, Files::new());
    let ratelimit = files.write("ratelimit.wasm", tenure_plugin_examples::ratelimit());
    let dry: Plugin = shell.json(&["plugin", "push", &ratelimit, "--dry-run"]);
    assert!(shell.json::<List<Plugin>>(&["plugin", "list"]).items.is_empty());
    let pushed: Plugin = shell.json(&["plugin", "push", &ratelimit]);
    assert_eq!(
        (&pushed.name, &pushed.sha256, &pushed.commands),
        (&dry.name, &dry.sha256, &dry.commands)
    );
    let manifest = pushed.manifest.clone().unwrap();
    assert_eq!(manifest["commands"][0]["name"], pushed.commands[0].as_str());
    let again: Plugin = shell.json(&["plugin", "push", &ratelimit]);
    assert_eq!(again, pushed, "the same bytes are the same plugin");

    let named = format!("{}@{}", pushed.name, pushed.version);
    assert_eq!(shell.json::<Plugin>(&["plugin", "show", &named]), pushed);
    let shown = shell.succeeds(&["plugin", "show", &named]);
    assert!(
        shown.contains(&pushed.commands[0]) && shown.contains(&pushed.sha256),
        "{shown}"
    );
    let tally = files.write("tally.wat", text(&self::manifest("tally", "0.1.0"), MEMORY));
    shell.succeeds(&["plugin", "push", &tally]);
    let listed = shell.succeeds(&["plugin", "list"]);
    assert!(listed.contains("tally") && listed.contains(&pushed.name), "{listed}");
    let of_one: List<Plugin> = shell.json(&["plugin", "list", "--name", "tally"]);
    assert_eq!(of_one.items.len(), 1);

    let other = files.write(
        "other.wat",
        text(
            &self::manifest("tally", "0.1.0"),
            &format!("{MEMORY} (global i32 (i32.const 1))"),
        ),
    );
    let refused = shell.run(&["plugin", "push", &other]);
    refused.assert_error(5, "tally@0.1.0 with other bytes");
    assert_eq!(shell.run(&["plugin", "delete", "tally@0.1.0"]).code, Some(0));
    assert_eq!(shell.run(&["plugin", "delete", "tally@0.1.0"]).code, Some(3));
    let kinds: Vec<_> = plane.events().into_iter().map(|event| event.kind).collect();
    let count = |kind: &str| kinds.iter().filter(|other| *other == kind).count();
    assert_eq!((count("plugin-pushed"), count("plugin-deleted")), (2, 1), "{kinds:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_invalid_module_is_refused_with_the_reason() {
    let plane = Plane::without_data_nodes("unfit", Shape::default()).await;
    let (shell, files) = (&plane.shell, Files::new());
    let good = manifest("a", "1.0.0");
    let (mut unknown, mut memory) = (good.clone(), good.clone());
    unknown["colour"] = json!("red");
    memory["limits"] = json!({"memory_bytes": 1 << 30});
    let begins = format!("{MEMORY} (func $begin (loop $again (br $again))) (start $begin)");
    let imports = format!("(import \"tenure_command_2_0\" \"now\" (func)) {MEMORY}");
    let cases = [
        ("(module)".to_owned(), "no custom section tenure_manifest"),
        (text(&unknown, MEMORY), "unknown field `colour`"),
        (text(&memory, MEMORY), "limits.memory_bytes is 1073741824"),
        (text(&manifest("a", "1.0"), MEMORY), "the version \"1.0\" is invalid"),
        (text(&good, ""), "must export memory"),
        (
            text(&good, "(memory (export \"memory\") 1000)"),
            "bytes of initial memory",
        ),
        (text(&good, &imports), "tenure_command_2_0.now, which is not offered"),
        (text(&good, &begins), "the module does not start"),
    ];
    for (text, reason) in cases {
        let file = files.write("a.wat", text);
        let refused = shell.run(&["plugin", "push", &file]);
        refused.assert_error(5, reason);
        assert!(refused.err.contains("\nhint: fix the module"), "{refused:?}");
    }
    let damaged = files.write("a.wasm", b"\0asm\x01\0\0\0damaged");
    assert_eq!(shell.run(&["plugin", "push", &damaged]).code, Some(5));
    let large = files.write("b.wasm", [b"\0asm\x01\0\0\0", &vec![0; MODULE_BYTES_MAX][..]].concat());
    assert_eq!(
        shell.run(&["plugin", "push", &large]).code,
        Some(2),
        "it is refused before it is sent"
    );
    assert!(shell.json::<List<Plugin>>(&["plugin", "list"]).items.is_empty());

    let file = files.write("a.wat", text(&good, MEMORY));
    shell.succeeds(&["plugin", "push", &file]);
    // An invalid module is not an error of the server.
    let message = plane.control_output();
    assert!(!message.contains("ERROR"), "{message}");
}

/// Pushes the example plugin `faulty`, and attaches it to the cluster `shop`.
fn attach_faulty(plane: &Plane) {
    let files = Files::new();
    let file = files.write("faulty.wasm", tenure_plugin_examples::faulty());
    plane.shell.succeeds(&["plugin", "push", &file]);
    plane.tenure("plugin attach shop faulty --wait");
}

/// Sends a command to the cluster, and returns the reply.
async fn ask<T: redis::FromRedisValue>(
    client: &redis::cluster_async::ClusterConnection,
    words: &[&str],
) -> redis::RedisResult<T> {
    let mut command = redis::cmd(words[0]);
    command.arg(&words[1..]);
    command.query_async(&mut client.clone()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_attached_plugin_runs_and_a_detached_one_is_unknown() {
    let mut plane = Plane::start("attached", Shape::default().with_data_nodes(2)).await;
    let files = Files::new();
    let shop = plane.create("shop", 1);
    let client = shop.client().await;
    let shell = plane.shell.clone();
    let file = files.write("ratelimit.wasm", tenure_plugin_examples::ratelimit());
    shell.succeeds(&["plugin", "push", &file]);
    let shown = shell.succeeds(&["plugin", "attach", "shop", "ratelimit", "--wait"]);
    assert!(shown.contains("ACTIVE"), "{shown}");
    // Begins a generation that no node is sent. Attaching the same version again must not wait for that.
    shell.succeeds(&["cluster", "update", "shop", "--tag", "team=a", "--wait"]);
    shell.succeeds(&["plugin", "attach", "shop", "ratelimit", "--wait"]);
    let take = ["RATELIMIT.TAKE", "visitor", "2", "600000"];
    for (is_there, left) in [(1, 1), (1, 0), (0, 0)] {
        let (taken, rest, _): (i64, i64, i64) = ask(&client, &take).await.unwrap();
        assert_eq!((taken, rest), (is_there, left));
    }
    assert!(
        shell
            .succeeds(&["cluster", "show", "shop"])
            .contains("ratelimit  1.0.0    ACTIVE")
    );
    let refused = shell.run(&["plugin", "delete", "ratelimit@1.0.0"]);
    assert_eq!(refused.code, Some(5), "{refused:?}");

    // Data nodes load the plugin from their own disks after a crash, even without a control plane.
    plane.kill_control().await;
    plane.crash_data().await;
    let client = shop.client().await;
    let (taken, ..): (i64, i64, i64) = ask(&client, &take).await.unwrap();
    assert_eq!(taken, 0, "its data is still there");
    plane.restart_control().await;

    shell.succeeds(&["plugin", "detach", "shop", "ratelimit", "--wait"]);
    let unknown = ask::<redis::Value>(&client, &take).await.unwrap_err().to_string();
    assert!(unknown.contains("unknown command"), "{unknown}");
    shell.succeeds(&["plugin", "delete", "ratelimit@1.0.0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_failed_plugin_command_is_an_error_and_writes_nothing() {
    let plane = Plane::start("broken", Shape::default().with_data_nodes(2)).await;
    let shop = plane.create("shop", 1);
    let (client, other) = (shop.client().await, shop.client().await);
    attach_faulty(&plane);
    ask::<()>(&client, &["SET", "key", "before"]).await.unwrap();

    let (looped, served) = tokio::join!(
        ask::<redis::Value>(&client, &["FAULTY.LOOP"]),
        ask::<String>(&other, &["GET", "key"])
    );
    let looped = looped.unwrap_err().to_string();
    assert!(
        looped.contains("faulty") && looped.contains("longer than its 10 ms"),
        "{looped}"
    );
    assert_eq!(served.unwrap(), "before");
    for (command, message) in [("FAULTY.TRAP", "trapped"), ("FAULTY.REFUSE", "")] {
        let failed = ask::<redis::Value>(&client, &[command, "key"])
            .await
            .unwrap_err()
            .to_string();
        assert!(failed.contains(message), "{failed}");
        assert_eq!(
            ask::<String>(&client, &["GET", "key"]).await.unwrap(),
            "before",
            "{command}"
        );
        let failed = ask::<redis::Value>(&client, &[command, "new"]).await;
        assert!(failed.is_err(), "{failed:?}");
        let there: i64 = ask(&client, &["EXISTS", "new"]).await.unwrap();
        assert_eq!(there, 0, "{command}");
    }

    // The replica has the next write, but nothing of the failed commands.
    ask::<()>(&client, &["SET", "after", "1"]).await.unwrap();
    let shown = until("the replica has all records", async || {
        let shown = plane.show("shop");
        let has_all = |replica: &tenure_admin::Replica| replica.lag_records == 0 && replica.keys == 2;
        let replicas = shown.shards.iter().flat_map(|shard| &shard.replicas);
        replicas.clone().all(has_all).then(|| shown.clone())
    })
    .await;
    let replica = address_with_role(&shown.shards[0], ReplicaRole::Replica);
    let mut follower = read_only(&shop, replica).await;
    let held: String = redis::cmd("GET").arg("key").query_async(&mut follower).await.unwrap();
    assert_eq!(held, "before");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_plugin_that_keeps_failing_is_quarantined_with_an_event() {
    let plane = Plane::start("quarantined", Shape::default().with_data_nodes(1)).await;
    let shop = plane.create("shop", 0);
    let client = shop.client().await;
    attach_faulty(&plane);
    let event = until("an event reports the quarantine", async || {
        let failed = ask::<redis::Value>(&client, &["FAULTY.TRAP", "key"]).await;
        assert!(failed.is_err(), "{failed:?}");
        let mut events = plane.events().into_iter();
        events.find(|event| event.kind == "plugin-quarantined")
    })
    .await;
    assert_eq!(event.node.as_deref(), Some("data-1"));
    let shown = plane.tenure("cluster show shop");
    assert!(shown.contains("DEGRADED") && shown.contains("QUARANTINED"), "{shown}");
    assert_eq!(
        ask::<Option<String>>(&client, &["GET", "key"]).await.unwrap(),
        None,
        "the failed command wrote nothing"
    );
}

/// Runs `tenure plugin-check` with lower limits than the control plane does.
fn check(module: &[u8], memory_bytes: u64, cpu_seconds: u64) -> Output {
    check_with(module, memory_bytes, cpu_seconds, &[])
}

fn check_with(module: &[u8], memory_bytes: u64, cpu_seconds: u64, flags: &[&str]) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_tenure"))
        .arg("plugin-check")
        .arg(format!("--memory-bytes={memory_bytes}"))
        .arg(format!("--cpu-seconds={cpu_seconds}"))
        .args(flags)
        .env("_RJEM_MALLOC_CONF", "max_background_threads:1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    // A process that was stopped does not read everything.
    let _ = child.stdin.take().unwrap().write_all(module);
    child.wait_with_output().unwrap()
}

fn assembled(text: &str) -> Vec<u8> {
    wat::parse_str(text).unwrap()
}

/// Returns a module that compiles slowly: its functions have many locals that depend on each other across branches. The memory
/// for that grows with the square of `locals`.
fn slow_to_compile(functions: usize, locals: usize) -> Vec<u8> {
    let mut more = MEMORY.to_owned();
    for _ in 0..functions {
        more += "(func (param i32) (result i32)";
        more += &" (local i32)".repeat(locals);
        for at in 1..locals * 8 {
            let (one, other, third) = (at % locals, at * 7 % locals, at * 13 % locals);
            let _ = write!(
                more,
                "(block (br_if 0 (local.get {one})) (local.set {other} (i32.add (local.get {other}) (local.get {third}))))"
            );
        }
        more += "(local.get 5))";
    }
    assembled(&text(&manifest("a", "1.0.0"), &more))
}

#[test]
fn a_check_returns_the_manifest_or_the_reason_for_a_refusal() {
    // With initial contents of the memory.
    let more = format!("{MEMORY} (data (i32.const 0) \"begins\")");
    let good = check(&assembled(&text(&manifest("a", "1.0.0"), &more)), MEMORY_BYTES, 10);
    assert_eq!(good.status.code(), Some(0));
    let message: Value = serde_json::from_slice(&good.stdout).unwrap();
    assert_eq!(message["manifest"]["name"], "a");
    let unfit = check(b"no module", MEMORY_BYTES, 10);
    assert_eq!(unfit.status.code(), Some(0), "a refusal is a successful check");
    let message: Value = serde_json::from_slice(&unfit.stdout).unwrap();
    assert!(
        message["unfit"]
            .as_str()
            .unwrap()
            .starts_with("the module is invalid or uses unsupported features"),
        "{message}"
    );
}

#[test]
fn the_check_of_a_module_that_compiles_too_slowly_is_stopped() {
    let module = slow_to_compile(80, 300);
    assert!(module.len() < MODULE_BYTES_MAX);
    let stopped = check(&module, MEMORY_BYTES, 1);
    assert_eq!(
        stopped.status.signal(),
        Some(OUT_OF_PROCESSOR_TIME),
        "{:?}",
        stopped.status
    );
    assert!(stopped.stdout.is_empty());
}

#[test]
fn a_module_that_needs_too_much_memory_to_compile_is_not_accepted() {
    let module = slow_to_compile(1, 1000);
    // The smallest address space in which a small module can be checked on this machine.
    let small = assembled(&text(&manifest("a", "1.0.0"), MEMORY));
    let enough = (1..64).map(|step| step * (16 << 20)).find(|bytes| {
        let checked = check(&small, *bytes, 10);
        checked.status.success() && checked.stdout.starts_with(b"{\"manifest\"")
    });
    let enough = enough.unwrap();
    println!("a small module is checked with {} MiB of address space", enough >> 20);
    let checked = check(&module, enough, 120);
    assert_ne!(
        checked.status.signal(),
        Some(OUT_OF_PROCESSOR_TIME),
        "memory must be the limit, not time"
    );
    let is_accepted = checked.status.success() && checked.stdout.starts_with(b"{\"manifest\"");
    assert!(!is_accepted, "{checked:?}");
}

/// Data nodes compile in their own process, so this memory is that of all tenants.
#[test]
fn a_small_module_that_would_take_much_memory_of_a_node_is_not_accepted() {
    for (blocks, is_accepted) in [(0, true), (500, false)] {
        // The compiler keeps a table of all locals for all blocks.
        let (locals, blocks) = (" i32".repeat(4900), " (block (br_if 0 (local.get 0)))".repeat(blocks));
        let reads = String::from_iter((0..4900).map(|local| format!(" (drop (local.get {local}))")));
        let more = format!("{MEMORY} (func (local{locals}){blocks}{reads})");
        let module = assembled(&text(&manifest("a", "1.0.0"), &more));
        let checked = check_with(&module, MEMORY_BYTES, 120, &["--compiling-bytes=50331648"]);
        let expected = if is_accepted {
            "manifest"
        } else {
            "more than 48 MiB of memory"
        };
        assert!(
            String::from_utf8_lossy(&checked.stdout).contains(expected),
            "{checked:?}"
        );
    }
}

/// Writes more than fits into a shard of 1 MiB. Returns how many large and how many small keys are left.
async fn fill(client: &redis::cluster_async::ClusterConnection) -> (usize, usize) {
    let value = |number: usize| "v".repeat(if number.is_multiple_of(2) { 40_000 } else { 200 });
    for number in 0..200 {
        let key = format!("{{a}}{number}");
        ask::<()>(client, &["SET", &key, &value(number)]).await.unwrap();
    }
    let (mut large, mut small) = (0, 0);
    for number in 0..200_usize {
        let left: usize = ask(client, &["EXISTS", &format!("{{a}}{number}")]).await.unwrap();
        *if number.is_multiple_of(2) {
            &mut large
        } else {
            &mut small
        } += left;
    }
    (large, small)
}

/// Returns the eviction policy that a node of the cluster reports.
async fn policy_of(client: &redis::cluster_async::ClusterConnection) -> String {
    // The client sends the command to every node.
    let answers: BTreeMap<String, String> = ask(client, &["INFO", "memory"]).await.unwrap();
    let lines = answers.values().flat_map(|answer| answer.lines());
    let policy = lines.filter_map(|line| line.strip_prefix("maxmemory_policy:")).next();
    policy.unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_eviction_plugin_can_be_set_at_creation_and_replaced_later() {
    let plane = Plane::start("evicts", Shape::default().with_data_nodes(1)).await;
    let (files, shell) = (Files::new(), plane.shell.clone());
    for (name, module) in tenure_plugin_examples::eviction_policies() {
        let file = files.write(&format!("{name}.wasm"), module);
        shell.succeeds(&["plugin", "push", &file]);
    }
    let policy = ["--replicas", "0", "--memory", "1MiB", "--eviction", "plugin:gdsf"];
    let cache = shell.create("cache", &policy);
    let client = cache.client().await;
    until("the policy runs", async || {
        let plugins = plane.show("cache").cluster.plugins;
        (plugins[0].name == "gdsf" && plugins[0].state == PluginState::Active).then_some(())
    })
    .await;
    let (large, small) = fill(&client).await;
    // LRU would keep some 25 of both. Nearly every sample of 16 keys contains a large one.
    assert!(
        large < 30 && small > 55,
        "GDSF evicts large keys first: {large} of 100 and {small} of 100 are left"
    );

    let fork: serde_json::Value = shell.json(&["cluster", "fork", "cache", "copy", "--dry-run"]);
    assert_eq!(fork["cluster"]["plugins"][0]["name"], "gdsf", "{fork}");

    // From here on a client writes all the time, and no write may fail.
    let (over, is_over) = tokio::sync::oneshot::channel::<()>();
    let load = tokio::spawn(write_until(client.clone(), is_over));
    shell.succeeds(&["plugin", "attach", "cache", "lru", "--wait"]);
    let shown = shell.succeeds(&["cluster", "show", "cache"]);
    let eviction = "\neviction   plugin:lru@1.0.0; allkeys-lru while the plugin does not run\n";
    assert!(!shown.contains("gdsf") && shown.contains(eviction), "{shown}");
    assert_eq!(policy_of(&client).await, "plugin:lru");
    shell.succeeds(&["plugin", "attach", "cache", "gdsf", "--wait"]);
    assert_eq!(policy_of(&client).await, "plugin:gdsf");
    shell.succeeds(&["plugin", "detach", "cache", "gdsf", "--wait"]);
    assert_eq!(policy_of(&client).await, "allkeys-lru");
    drop(over);
    assert!(load.await.unwrap() > 100);
}

/// Writes keys to a full cluster. Returns their number.
async fn write_until(
    client: redis::cluster_async::ClusterConnection,
    mut is_over: tokio::sync::oneshot::Receiver<()>,
) -> usize {
    let mut written = 0;
    while is_over.try_recv() == Err(tokio::sync::oneshot::error::TryRecvError::Empty) {
        let (key, value) = (format!("{{a}}load{written}"), "v".repeat(1_000));
        ask::<()>(&client, &["SET", &key, &value]).await.unwrap();
        written += 1;
    }
    written
}
