//! Crashes of a data node while the code of a tenant runs, and who is blamed. The faults are real signals, sent to one thread.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use tenure_admin::Tenant;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape, TENANT};
use crate::support::wait::{TIMEOUT, until, until_true};

/// Processor time after which a worker is surely inside the script, in ticks of 10 ms.
const BUSY_TICKS: u64 = 20;

/// Thread that gets a signal.
#[derive(Clone, Copy)]
enum Thread {
    Main,
    OfScript,
}

/// Returns the processor time of each worker of a process, in ticks.
fn workers(pid: u32) -> BTreeMap<u32, u64> {
    let worker = |entry: fs::DirEntry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let (id, fields) = stat.split_once(" (worker) ")?;
        Some((id.parse().ok()?, fields.split(' ').nth(11)?.parse().ok()?))
    };
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads.flatten().filter_map(worker).collect()
}

/// Sends a signal to exactly one thread. After kill(2) any thread may take it, and rustix has no safe tgkill(2).
fn signal_thread(process: u32, thread: u32, signal: Signal) {
    const TGKILL: &str = "import ctypes, sys; sys.exit(ctypes.CDLL(None).tgkill(*map(int, sys.argv[1:])))";
    let numbers = [process, thread, signal.as_raw().cast_unsigned()].map(|number| number.to_string());
    let status = Command::new("python3").args(["-c", TGKILL]).args(numbers).status();
    assert!(status.expect("python3 should be installed").success());
}

/// Returns whether a script runs, or `None` if the node doesn't serve yet.
async fn runs_scripts(cluster: &Cluster) -> Option<bool> {
    let reply = redis::cmd("EVAL")
        .arg("return 1")
        .arg(0)
        .exec_async(&mut cluster.client().await)
        .await;
    reply.map_or_else(
        |error| (error.code() == Some("NOPERM")).then_some(false),
        |()| Some(true),
    )
}

/// Ends the only data node by a signal while a script runs without a pause, and starts it again.
async fn crash(plane: &mut Plane, cluster: &Cluster, address: &str, (signal, thread): (Signal, Thread)) {
    until_true("scripts run", async || runs_scripts(cluster).await == Some(true)).await;
    let node = plane.data.nodes()[0];
    let process = plane.data.process(node).unwrap();
    let pid = |id: u32| Pid::from_raw(id.cast_signed()).unwrap();
    let nothing = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    prlimit(Some(pid(process.id())), Resource::Core, nothing).unwrap();

    let mut client = cluster.connection_to(address.parse().unwrap()).await.unwrap();
    let before = workers(process.id());
    let mut endless = redis::pipe();
    endless.atomic().cmd("EVAL").arg("while true do end").arg(0);
    let script = tokio::spawn(async move { endless.exec_async(&mut client).await });
    let worker = until("the script runs", async || {
        let mut now = workers(process.id()).into_iter();
        now.find(|(id, ticks)| *ticks > before.get(id).unwrap_or(&0) + BUSY_TICKS)
    });
    let id = match (thread, worker.await) {
        (Thread::Main, _) => process.id(),
        (Thread::OfScript, (id, _)) => id,
    };
    signal_thread(process.id(), id, signal);
    assert_eq!(
        process.wait_ended(TIMEOUT).await.unwrap().signal(),
        Some(signal.as_raw())
    );
    script.abort();
    plane.data.restart(node).await.unwrap();
}

#[tokio::test]
async fn only_faults_inside_its_scripts_are_blamed_on_a_tenant_and_the_second_turns_them_off() {
    let shape = Shape::default().with_data_nodes(1).with_long_leases();
    let mut plane = Plane::start("crashes", shape).await;
    let cluster = plane.create("shop", 0);
    plane.tenure("tenant create other");
    let other = plane.shell.create("shop", &["--replicas", "0", "--tenant", "other"]);
    let address = plane.primary("shop").await.1.address;
    let count = |plane: &Plane, kind: &str| plane.events().iter().filter(|event| event.kind == kind).count();

    crash(&mut plane, &cluster, &address, (Signal::KILL, Thread::OfScript)).await;
    crash(&mut plane, &cluster, &address, (Signal::SEGV, Thread::Main)).await;
    crash(&mut plane, &cluster, &address, (Signal::SEGV, Thread::OfScript)).await;
    until_true("scripts run", async || runs_scripts(&cluster).await == Some(true)).await;
    assert_eq!(
        (count(&plane, "node-crashed"), count(&plane, "tenant-code-blocked")),
        (1, 0)
    );

    // The node protects itself until the control plane knows.
    plane.kill_control().await;
    crash(&mut plane, &cluster, &address, (Signal::ABORT, Thread::OfScript)).await;
    assert!(!until("the node serves", async || runs_scripts(&cluster).await).await);
    assert!(until("the node serves", async || runs_scripts(&other).await).await);

    plane.restart_control().await;
    until_true("scripts are blocked", async || {
        count(&plane, "tenant-code-blocked") == 1
    })
    .await;
    let tenant: Tenant = plane.shell.json(&["tenant", "show", TENANT]);
    assert!(!tenant.spec.scripts && tenant.spec.plugins);
    assert_eq!(count(&plane, "node-crashed"), 2);

    plane.shell.succeeds(&["tenant", "update", TENANT, "--scripts", "on"]);
    until_true("scripts run", async || runs_scripts(&cluster).await == Some(true)).await;
}

#[tokio::test]
async fn a_plugin_that_reads_outside_of_its_memory_is_no_crash() {
    const MODULE: &str = r#"(module
        (@custom "tenure_manifest" "{\"name\":\"far\",\"version\":\"1.0.0\",\"kind\":\"command\","
            "\"commands\":[{\"name\":\"FAR.READ\",\"arity\":1,\"flags\":[\"readonly\"],\"keys\":[]}]}")
        (memory (export "memory") 1)
        (func (export "tenure_command_1_0") (param i32) (result i32) (i32.load (i32.const 100000))))"#;
    let shape = Shape::default().with_data_nodes(1);
    let plane = Plane::start("trap", shape).await;
    let cluster = plane.create("shop", 0);
    let file = tempfile::NamedTempFile::with_suffix(".wat").unwrap();
    fs::write(&file, MODULE).unwrap();
    plane.shell.succeeds(&["plugin", "push", file.path().to_str().unwrap()]);
    plane.tenure("plugin attach shop far@1.0.0");
    let address = plane.primary("shop").await.1.address;
    let client = cluster.connection_to(address.parse().unwrap()).await.unwrap();
    let fails_with = async |text: &str| {
        let error = redis::cmd("FAR.READ")
            .exec_async(&mut client.clone())
            .await
            .unwrap_err();
        assert!(error.code().is_some(), "{error}");
        error.to_string().contains(text)
    };
    until_true("the plugin has a trap", async || fails_with("out of bounds").await).await;
    plane.shell.succeeds(&["tenant", "update", TENANT, "--plugins", "off"]);
    until_true("plugins are off", async || fails_with("turned off").await).await;
}
