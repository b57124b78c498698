//! Loss of a control plane, with real processes: snapshots without one, recovery on another machine, and two on PostgreSQL.
//! The tests use `kill -9` and SIGSTOP. Another machine is another folder, with other ports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use redis::cmd;
use tenure_admin::{ClusterChange, Event, List, NewApiKey, Replica, ReplicaRole, Usage};
use tenure_control_store::testing::TestServer;
use tenure_devcluster::{Fleet, Port, Process, Profile};

use crate::certificates::{DAY, reissue};
use crate::support::control_plane::cluster::{check_keys, write_keys};
use crate::support::control_plane::command_line::CommandOutput;
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape, edit_config};
use crate::support::server;
use crate::support::wait::{TIMEOUT, until, until_true};

/// Another machine for a control plane, with nothing but a configuration.
struct Machine {
    folder: PathBuf,
    api: Port,
    nodes: Port,
}

impl Machine {
    /// Takes the configuration of the platform's control plane, and gives the address to all nodes, from their next start on.
    fn beside(plane: &Plane, name: &str, edit: impl FnOnce(&mut toml::Table)) -> Self {
        let (api, nodes) = (Port::claim().unwrap(), Port::claim().unwrap());
        let folder = plane.snapshots().with_file_name(name);
        let mut config = edit_config(&plane.control, plane.control.id(), |_| {});
        config.remove("authority");
        config.extend(
            [
                ("data_dir", "data".to_owned()),
                ("listen_api", api.address().to_string()),
                ("listen_nodes", nodes.address().to_string()),
            ]
            .map(|(key, value)| (key.to_owned(), value.into())),
        );
        edit(&mut config);
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("config.toml"), config.to_string()).unwrap();
        let fleets: [&Fleet; 3] = [&plane.log, &plane.data, plane.snapshot.as_ref().unwrap()];
        for (fleet, node) in fleets
            .iter()
            .flat_map(|fleet| fleet.nodes().into_iter().map(move |node| (fleet, node)))
        {
            edit_config(fleet, node, |config| {
                config["control"]["addresses"]
                    .as_array_mut()
                    .unwrap()
                    .push(nodes.address().to_string().into())
            });
        }
        Self { folder, api, nodes }
    }

    fn recover(&self, key: &Path, flags: &[&str]) -> CommandOutput {
        let mut recover = server::command("recover", &self.folder);
        CommandOutput::of_command(recover.arg("--recovery-key").arg(key).args(flags))
    }

    async fn start(&self) -> Process {
        let process = server::start(&self.nodes.address().to_string(), "control", &self.folder);
        process.wait_ready(TIMEOUT).await.unwrap();
        process
    }

    fn url(&self) -> String {
        format!("https://{}", self.api.address())
    }
}

fn data_dir(plane: &Plane) -> PathBuf {
    plane.control.folder(plane.control.id()).unwrap().join("data")
}

/// Waits until the newest backup has this content.
async fn backed_up(machine: &Machine, key: &Path, content: &str) {
    until_true("a backup has the last change", async || {
        machine.recover(key, &["--dry-run"]).out.contains(content)
    })
    .await;
}

/// Waits for an event, and returns all.
async fn events_until(plane: &Plane, kind: &str) -> Vec<Event> {
    until(kind, async || {
        let events = plane.platform_events();
        events.iter().any(|event| event.kind == kind).then_some(events)
    })
    .await
}

fn shape() -> Shape {
    Shape::default().with_snapshots_after(4 << 20)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "takes more than a minute; `cargo xtask soak` runs it"]
async fn without_a_control_plane_a_cluster_writes_five_times_the_cap_of_the_log_and_recovery_brings_all_back() {
    const CAP_BYTES: u64 = 32 << 20;
    let shape = Shape {
        data_nodes: 1,
        log_cap_bytes: CAP_BYTES,
        profile: Profile::Conservative,
        ..shape()
    };
    let mut plane = Plane::without_data_nodes("outage", shape).await;
    let (other, key) = (
        Machine::beside(&plane, "other", |_| {}),
        plane.snapshots().with_file_name("kept.key"),
    );
    plane.start_nodes().await;
    fs::copy(data_dir(&plane).join("recovery.key"), &key).unwrap();
    let made: NewApiKey = plane.shell.json(&["api-key", "create", "ci", "--role", "admin"]);
    let shop = plane
        .shell
        .create("shop", &["--replicas", "0", "--restore-window", "0s"]);
    write_keys(&shop.client().await, 0..3).await;
    plane.tenure("tenant create empty");
    backed_up(&other, &key, "2 tenants, 1 cluster and 1 data node").await;

    plane.kill_control().await;
    fs::remove_dir_all(data_dir(&plane)).unwrap();
    fs::remove_file(plane.snapshots().with_file_name("nodes-ca.key")).unwrap();
    let (mut client, value) = (
        shop.connection_to(shop.addresses[0]).await.unwrap(),
        "x".repeat(64 << 10),
    );
    let writes = 5 * CAP_BYTES / value.len() as u64;
    for number in 0..writes {
        if number == writes / 2 {
            let snapshotter = plane.snapshot.as_mut().unwrap();
            let id = snapshotter.id();
            snapshotter.kill(id).await.unwrap();
            snapshotter.restart(id).await.unwrap();
        }
        // The log refuses writes while the snapshotter is behind.
        let set = cmd("SET").arg(number % 4).arg(format!("{number}{value}")).take();
        until_true("the log has room", async || {
            set.query_async::<()>(&mut client).await.is_ok()
        })
        .await;
    }

    let refused = CommandOutput::of_command(&mut server::command("control", &other.folder));
    assert!(refused.err.contains("run tenure server recover first"), "{refused:?}");
    let wrong = key.with_extension("wrong");
    fs::write(&wrong, format!("tenure-recovery-{}", "0".repeat(64))).unwrap();
    assert!(other.recover(&wrong, &[]).err.contains("encrypted with another key"));
    assert_eq!(other.recover(&key, &[]).code, Some(0));
    assert!(other.recover(&key, &[]).err.contains("is not empty"));
    let _control = other.start().await;
    plane.shell = plane.shell.with_api(other.url());
    events_until(&plane, "recovered").await;
    plane.tenure("tenant show empty");
    let copy = plane.shell.with_token(&made.token.unwrap()).fork("shop", "copy");
    check_keys(&copy.client().await, 0..3).await;
    let last: String = cmd("GET")
        .arg((writes - 1) % 4)
        .query_async(&mut copy.client().await)
        .await
        .unwrap();
    assert!(last == format!("{}{value}", writes - 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_platform_is_recovered_after_all_its_certificates_have_expired() {
    let mut plane = Plane::start("expired", shape().with_data_nodes(1)).await;
    let (other, key) = (
        Machine::beside(&plane, "other", |_| {}),
        data_dir(&plane).join("recovery.key"),
    );
    let shop = plane.create("shop", 0);
    write_keys(&shop.client().await, 0..1).await;
    backed_up(&other, &key, "1 cluster and 1 data node").await;
    plane.kill_control().await;
    let fleets: [&Fleet; 3] = [&plane.log, &plane.data, plane.snapshot.as_ref().unwrap()];
    for fleet in fleets {
        fleet.kill_all().await.unwrap();
        reissue(
            plane.log.authority(),
            fleet.folder(fleet.nodes()[0]).unwrap(),
            100 * DAY,
            90 * DAY,
        );
    }
    plane.log.launch_all().unwrap();
    plane.data.launch_all().unwrap();
    let recovered = other.recover(&key, &[]);
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    let _control = other.start().await;
    plane.data.wait_all_ready().await.unwrap();
    check_keys(&shop.client().await, 0..1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_older_database_closes_no_cluster_even_if_only_a_node_answers_that_knows_no_more() {
    let mut plane = Plane::start("older", shape().with_data_nodes(2)).await;
    let [ignorant, host] = plane.data.nodes()[..] else {
        panic!()
    };
    let (folder, copy) = (data_dir(&plane), data_dir(&plane).with_file_name("copy"));
    plane.data.kill(ignorant).await.unwrap();
    events_until(&plane, "node-lost").await;
    plane.kill_control().await;
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&folder, &copy])
            .status()
            .unwrap()
            .success()
    );
    plane.restart_control().await;
    until_true("the other node is back", async || plane.is_connected(host)).await;
    let newer = plane.create("newer", 0);
    write_keys(&newer.client().await, 0..1).await;
    // Records follow the note of their generation.
    let has_record = async || {
        let bulletin = plane.stream(&tenure_types::StreamId::BULLETIN.to_string()).await;
        bulletin.is_some_and(|bulletin| bulletin.description.tail.is_some())
    };
    plane.data.kill(host).await.unwrap();
    until_true("the log knows of the cluster", has_record).await;
    plane.kill_control().await;

    fs::remove_dir_all(&folder).unwrap();
    fs::rename(&copy, &folder).unwrap();
    plane.restart_control().await;
    plane.data.restart(ignorant).await.unwrap();
    events_until(&plane, "database-behind").await;
    let refused = plane.shell.run(&["cluster", "create", "other", "--replicas", "0"]);
    assert!(refused.err.contains("the log has noted generation"), "{refused:?}");

    plane.kill_control().await;
    let mut recover = server::command("recover", folder.parent().unwrap());
    assert!(recover.arg("--existing-database").status().unwrap().success());
    plane.restart_control().await;
    plane.data.restart(host).await.unwrap();
    events_until(&plane, "recovered").await;
    plane.create("other", 0);
    check_keys(&newer.client().await, 0..1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stale_backup_and_the_return_of_the_old_machine_lose_nothing() {
    let mut plane = Plane::without_data_nodes("stale", shape()).await;
    let (other, key) = (
        Machine::beside(&plane, "other", |_| {}),
        data_dir(&plane).join("recovery.key"),
    );
    plane.start_nodes().await;
    let shop = plane.create("shop", 1);
    let named = ["--mode", "standalone", "--shared-port", "--replicas", "2"];
    plane.shell.create("named", &named);
    backed_up(&other, &key, "2 clusters and 3 data nodes").await;
    // From now on backups fail.
    let (backups, away) = (plane.snapshots().join("v1/control"), plane.snapshots().join("away"));
    until_true("no backup is being written", async || {
        fs::rename(&backups, &away)
            .and_then(|()| fs::write(&backups, ""))
            .is_ok()
    })
    .await;
    let newer = plane.create("newer", 1);
    plane.shell.create("named-later", &named);
    let sharers = |plane: &Plane| ["named", "named-later"].map(|name| plane.placed(name));
    let before = sharers(&plane);
    plane.tenure("cluster update shop --replicas 2 --wait");
    let loads = [Load::start(&shop).await, Load::start(&newer).await];

    let old = plane.control.id();
    plane.control.pause(old).unwrap();
    fs::remove_file(&backups).unwrap();
    fs::rename(&away, &backups).unwrap();
    let recovered = other.recover(&key, &[]);
    assert!(recovered.out.contains("2 clusters and"), "{recovered:?}");
    let _control = other.start().await;
    plane.shell = plane.shell.with_api(other.url());
    let events = events_until(&plane, "recovered").await;
    for named in [
        "demo/newer was created after the backup",
        "demo/shop has newer settings",
    ] {
        assert!(
            events.iter().any(|event| event.message.starts_with(named)),
            "{events:#?}"
        );
    }

    until_true("the new cluster has its usage again", async || {
        let usage: List<Usage> = plane.shell.json(&["usage", "--cluster", "newer"]);
        usage.items.iter().any(|usage| usage.requests > 0)
    })
    .await;

    plane.control.resume(old).unwrap();
    assert!(
        !plane
            .control
            .process(old)
            .unwrap()
            .wait_ended(TIMEOUT)
            .await
            .unwrap()
            .success()
    );
    plane.control.restart(old).await.unwrap_err();
    assert_eq!(
        plane
            .control_output()
            .matches("the control plane was recovered since")
            .count(),
        2
    );

    assert_eq!((plane.shard("shop").replicas.len(), sharers(&plane)), (3, before));
    plane.tenure("cluster failover newer --shard 0001 --wait");
    plane.tenure("snapshot create newer --wait");
    for load in loads {
        load.wait_for_writes(100).await;
        load.check("stale").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_platform_moves_to_postgresql_where_either_of_two_control_planes_may_die() {
    let Some(postgres) = TestServer::start().await else {
        return;
    };
    let mut plane = Plane::without_data_nodes("postgres", shape()).await;
    let authority = edit_config(&plane.control, plane.control.id(), |_| {})["authority"].clone();
    let machines = ["one", "two"].map(|name| {
        let settings = [
            ("database", postgres.url().into()),
            ("authority", authority.clone()),
            ("name", name.into()),
        ];
        Machine::beside(&plane, name, |config| {
            config.extend(settings.map(|(key, value)| (key.to_owned(), value)))
        })
    });
    plane.start_nodes().await;
    let shop = plane.create("shop", 1);
    let key = data_dir(&plane).join("recovery.key");
    backed_up(&machines[0], &key, "1 cluster").await;
    // A clean stop backs up the last changes.
    plane.tenure("tenant create last");
    plane.control.stop(plane.control.id()).await.unwrap();
    let recovered = machines[0].recover(&key, &[]);
    assert!(recovered.out.contains("2 tenants"), "{recovered:?}");
    let mut processes = [machines[0].start().await, machines[1].start().await];
    plane.shell = plane.shell.with_api(machines.each_ref().map(Machine::url).join(","));
    events_until(&plane, "recovered").await;

    let load = Load::start(&shop).await;
    // The first one leads, and then the second one.
    for (at, machine) in machines.iter().enumerate() {
        let follows = |replica: &Replica| replica.role == ReplicaRole::Replica;
        plane.until_replica("shop", "a replica follows", follows).await;
        let name = format!("new-{at}");
        let begun: ClusterChange = plane.shell.json(&["cluster", "create", &name]);
        processes[at].kill(TIMEOUT).await.unwrap();
        plane.shell.succeeds(&["tenant", "create", &name]);
        let failover: ClusterChange = plane.shell.json(&["cluster", "failover", "shop", "--shard", "0001"]);
        for operation in [begun.operation, failover.operation] {
            plane.shell.succeeds(&["operation", "wait", &operation.unwrap().id]);
        }
        processes[at] = machine.start().await;
    }
    let events = events_until(&plane, "control-plane-lost").await;
    let lost = Vec::from_iter(
        events
            .iter()
            .filter(|event| event.kind == "control-plane-lost")
            .map(|event| &event.message),
    );
    assert!(lost.len() >= 2, "{lost:?}");
    load.wait_for_writes(100).await;
    load.check("postgres").await;
}

/// On a busy machine the replica may be faster now and then, so the primary dies until the control plane was.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_control_plane_drives_the_failover_and_says_why() {
    let mut plane = Plane::start("drives", Shape::default()).await;
    let load = Load::start(&plane.create("shop", 1)).await;
    let mut said = None;
    for _ in 0..10 {
        let (owner, _) = plane.primary("shop").await;
        load.reset_statistics();
        plane.data.kill(owner).await.unwrap();
        println!(
            "the first write was acknowledged after {:?}",
            load.wait_for_first_write().await
        );
        plane.primary_after("shop", owner).await;
        plane.data.restart(owner).await.unwrap();
        said = plane.events().into_iter().find(|event| event.kind == "failover");
        if said.is_some() {
            break;
        }
    }
    assert!(plane.events().iter().filter(|event| event.kind == "failover").count() <= 1);
    let message = said.expect("the control plane has fenced").message;
    let (_, reason) = message.split_once("the log had not heard from data-").expect(&message);
    println!("{reason}");
    load.check("drives").await;
}
