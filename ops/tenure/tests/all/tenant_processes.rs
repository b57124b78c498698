//! The processes of tenants on a data node: what they are given, and what their crashes and freezes cost. The faults are real signals.

use std::fs;

use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, kill_process_group, prlimit};
use tenure_devcluster::Process;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape, TENANT};
use crate::support::platform::{children, is_alive};
use crate::support::wait::{TIMEOUT, until, until_true};

fn tenants(node: &Process) -> Vec<u32> {
    children(node.id(), "tenure-tenant")
}

fn pid(id: u32) -> Pid {
    Pid::from_raw(id.cast_signed()).unwrap()
}

/// Returns a connection to the primary of a cluster, which is never opened again.
async fn at_primary(plane: &Plane, cluster: &Cluster) -> MultiplexedConnection {
    let address = plane.primary("shop").await.1.address;
    cluster.connection_to(address.parse().unwrap()).await.unwrap()
}

async fn until_it_has(cluster: &Cluster, key: &str, value: u64) {
    let read = async || cluster.client().await.get::<_, u64>(key).await.ok();
    assert_eq!(until("the cluster serves", read).await, value);
}

#[tokio::test]
async fn a_crash_ends_only_the_process_of_its_tenant_which_starts_again_and_ends_with_its_node() {
    let shape = Shape::default().with_data_nodes(1).with_long_leases();
    // A copy that is not closed by `exec`, as shells leave them.
    let _inherited = rustix::io::dup(fs::File::open("/dev/null").unwrap()).unwrap();
    let plane = Plane::start("crashes", shape).await;
    let (cluster, node) = (
        plane.create("shop", 0),
        plane.data.process(plane.data.nodes()[0]).unwrap(),
    );
    plane.create("second", 0);
    let [first] = tenants(node).try_into().unwrap();
    plane.tenure("tenant create other");
    let other = plane.shell.create("shop", &["--replicas", "0", "--tenant", "other"]);
    let others = Vec::from_iter(tenants(node).into_iter().filter(|id| *id != first));
    let [second] = others.try_into().unwrap();
    let (mut victim, mut neighbour) = (at_primary(&plane, &cluster).await, other.client().await);
    let () = victim.set("k", 7).await.unwrap();

    let environment = fs::read_to_string(format!("/proc/{first}/environ")).unwrap();
    let names = environment
        .split_terminator('\0')
        .filter_map(|pair| pair.split('=').next());
    assert_eq!(
        names
            .filter(|name| !["TENURE_LOG", "RUST_BACKTRACE"].contains(name))
            .collect::<Vec<_>>(),
        ["_RJEM_MALLOC_CONF"]
    );
    for file in fs::read_dir(format!("/proc/{first}/fd")).unwrap().flatten() {
        let (target, is_standard) = (
            fs::read_link(file.path()),
            ["1", "2"].iter().any(|number| file.file_name() == *number),
        );
        assert!(
            is_standard || !target.as_ref().is_ok_and(|path| path.is_absolute()),
            "{target:?}"
        );
    }

    let (current, maximum) = (Some(0), Some(0));
    prlimit(Some(pid(first)), Resource::Core, Rlimit { current, maximum }).unwrap();
    kill_process(pid(first), Signal::ABORT).unwrap();
    let mut count = 0;
    until_true("the tenant has another process", async || {
        count += 1;
        assert_eq!(neighbour.incr::<_, _, u64>("n", 1).await.unwrap(), count);
        !is_alive(first) && tenants(node).len() == 2
    })
    .await;
    assert!(victim.get::<_, u64>("k").await.is_err());
    until_it_has(&cluster, "k", 7).await;
    assert!(tenants(node).contains(&second));
    let output = fs::read_to_string(node.output()).unwrap();
    assert!(output.contains("it has crashed: signal: 6 (SIGABRT)"), "{output}");

    let all = tenants(node);
    kill_process(pid(second), Signal::STOP).unwrap();
    node.kill(TIMEOUT).await.unwrap();
    until_true("they have ended, even a frozen one", async || {
        !all.iter().any(|id| is_alive(*id))
    })
    .await;
}

#[tokio::test]
async fn a_replica_takes_over_from_a_frozen_tenant_and_from_one_whose_node_is_frozen() {
    let plane = Plane::start("frozen_tenant", Shape::default()).await;
    let cluster = plane.create("shop", 2);
    for (value, is_node_frozen) in [(1, false), (2, true)] {
        let ((owner, _), mut old) = (plane.primary("shop").await, at_primary(&plane, &cluster).await);
        let node = plane.data.process(owner).unwrap();
        let [tenant] = tenants(node).try_into().unwrap();
        let frozen = pid(if is_node_frozen { node.id() } else { tenant });
        kill_process(frozen, Signal::STOP).unwrap();
        let (_, next) = plane.primary_after("shop", owner).await;
        let mut new = cluster.connection_to(next.address.parse().unwrap()).await.unwrap();
        until_true("the next primary writes", async || {
            new.set::<_, _, ()>("k", value).await.is_ok()
        })
        .await;
        if !is_node_frozen {
            kill_process(frozen, Signal::CONT).unwrap();
        }
        let read = old.get::<_, Option<u64>>("k").await;
        assert!(read.is_err(), "{read:?} is from a primary without a lease");
        if is_node_frozen {
            until_true("its clients are closed, and don't wait for the node", async || {
                let read = old.get::<_, Option<u64>>("k").await;
                read.unwrap_err().is_connection_dropped()
            })
            .await;
        }
        kill_process(frozen, Signal::CONT).unwrap();
        assert_eq!(tenants(node), [tenant], "a short freeze ends no process");
    }
}

/// Ctrl-C in a terminal signals the whole group, and systemd the whole unit.
#[tokio::test]
async fn a_signal_to_all_processes_of_a_node_stops_it_cleanly() {
    let plane = Plane::start("group_signal", Shape::default().with_data_nodes(1).with_long_leases()).await;
    let (cluster, node) = (
        plane.create("shop", 0),
        plane.data.process(plane.data.nodes()[0]).unwrap(),
    );
    let () = cluster.client().await.set("k", 1).await.unwrap();
    kill_process_group(pid(node.id()), Signal::TERM).unwrap();
    assert!(node.wait_ended(TIMEOUT).await.unwrap().success());
    let output = fs::read_to_string(node.output()).unwrap();
    assert!(output.contains("released") && !output.contains("crashed"), "{output}");
}

#[tokio::test]
async fn a_tenant_that_sleeps_has_no_process_until_a_client_comes() {
    let plane = Plane::start(
        "sleeping_tenant",
        Shape::default().with_data_nodes(1).with_long_leases(),
    )
    .await;
    let cluster = plane.shell.create("shop", &["--replicas", "0", "--sleep-after", "1s"]);
    let node = plane.data.process(plane.data.nodes()[0]).unwrap();
    let () = cluster.client().await.set("k", 1).await.unwrap();
    until_true("the process has ended", async || tenants(node).is_empty()).await;
    assert_eq!(cluster.client().await.get::<_, u64>("k").await.unwrap(), 1);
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
