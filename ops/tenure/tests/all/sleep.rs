//! Clusters that sleep, with real processes and TLS. Processes end by `kill -9` or are frozen. No lost network is shown here.

use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands, cmd};
use tenure_admin::{ClusterChange, ConditionStatus, ConditionType, List, Replica, ReplicaRole, Usage};
use tenure_devcluster::Fleet;
use tenure_types::NodeId;

use crate::support::control_plane::cluster::{Cluster, check_keys, write_keys};
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape, node_of};
use crate::support::wait::{until, until_true};

const SLEEPY: [&str; 2] = ["--sleep-after", "1s"];

fn shape() -> Shape {
    Shape {
        snapshot_after_bytes: Some(64 << 20),
        ports_per_node: 10,
        ..Shape::default()
    }
}

/// Waits until the control plane shows a cluster asleep.
async fn asleep(plane: &Plane, name: &str) -> ClusterChange {
    until("the cluster is asleep", async || {
        Some(plane.show(name)).filter(|shown| shown.cluster.asleep)
    })
    .await
}

/// Waits until the log shows that the owner has released its epoch. Returns that owner.
async fn released(plane: &Plane, stream: &str) -> NodeId {
    until("the epoch is released", async || {
        let ownership = plane.stream(stream).await?.description.ownership?;
        ownership.released.then_some(ownership.owner.node)
    })
    .await
}

/// Reads a key with a single attempt, and prints how long that took.
async fn first_get(client: &mut MultiplexedConnection, when: &str) {
    let began = Instant::now();
    assert_eq!(client.get::<_, String>("key:7").await.unwrap().len(), 1000);
    println!("{when}: the first GET took {:.0?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_wakes_for_its_first_get_also_without_the_control_plane_and_its_last_primary() {
    let plane = Plane::start("sleep", shape()).await;
    let flags = [&SLEEPY[..], &["--mode", "standalone", "--replicas", "2"]].concat();
    let cluster = plane.shell.create("shop", &flags);
    let mut pooled = cluster.at_url().await;
    for batch in 0..10 {
        let pairs = Vec::from_iter((0..1000).map(|key| (format!("key:{}", batch * 1000 + key), "v".repeat(1000))));
        let () = pooled.mset(&pairs).await.unwrap();
    }
    let shown = asleep(&plane, "shop").await;
    let (shard, conditions) = (&shown.shards[0], &shown.cluster.conditions);
    assert!(shard.replicas.iter().all(|replica| replica.role == ReplicaRole::Asleep));
    let needed = [ConditionType::Available, ConditionType::ReplicasReady];
    let mut needed = conditions.iter().filter(|condition| needed.contains(&condition.kind));
    assert!(
        needed.all(|condition| condition.status == ConditionStatus::True),
        "{conditions:?}"
    );
    until_true("a snapshot has the keys", async || {
        let list: List<tenure_admin::Snapshot> = plane.shell.json(&["snapshot", "list", "shop"]);
        // A sleeping shard gets no further snapshot for less than an eighth of its last one.
        list.items.iter().any(|snapshot| snapshot.keys >= 9_000)
    })
    .await;
    for client in [&mut pooled, &mut cluster.at_url().await] {
        let () = cmd("PING").query_async(client).await.unwrap();
        let info: String = cmd("INFO").query_async(client).await.unwrap();
        assert!(info.contains("asleep:1") && info.contains("role:master"), "{info}");
    }
    first_get(&mut pooled, "with the control plane").await;
    assert!(!plane.has_moved_replicas());

    plane.kill_control().await;
    let is_asleep = async |client: &mut MultiplexedConnection| {
        released(&plane, &shard.stream).await;
        let info: String = cmd("INFO").query_async(client).await.unwrap();
        info.contains("used_memory:") && !info.contains("db0:")
    };
    until_true("it is asleep again", async || is_asleep(&mut pooled).await).await;
    first_get(&mut pooled, "without it").await;

    let last = released(&plane, &shard.stream).await;
    plane.data.kill(last).await.unwrap();
    first_get(&mut cluster.at_url().await, "after kill -9 of the last primary").await;
    let last = released(&plane, &shard.stream).await;
    let mut pool = Vec::new();
    // The kernel chooses the node that forwards each of them, and those of the frozen one hang.
    for _ in 0..24 {
        pool.push(cluster.at_url().await);
    }
    plane.data.pause(last).unwrap();
    let pings = pool
        .iter_mut()
        .map(|client| Box::pin(async { cmd("PING").query_async::<()>(client).await }));
    let closed = futures::future::select_all(pings).await.0.unwrap_err();
    assert!(closed.is_connection_dropped() && !closed.is_timeout(), "{closed}");
    // The frozen node still listens on the same address, so every second attempt hangs.
    let attempts = (0..24).map(|_| Box::pin(cluster.at_url()));
    let mut client = futures::future::select_all(attempts).await.0;
    first_get(&mut client, "with the next one frozen").await;
    plane.data.resume(last).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn sleeping_waking_writes_and_kills_race_and_lose_nothing() {
    let mut plane = Plane::start("sleep-race", shape().with_log_nodes(3)).await;
    let cluster = plane
        .shell
        .create("shop", &[&SLEEPY[..], &["--replicas", "1"]].concat());
    let shard = plane.shard("shop");
    let load = Load::start(&cluster).await;
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut random = tenure_engine::Random::new(seed);
    for round in 0..12 {
        load.set_idle(true);
        // The next writes arrive around the release, or when it has happened.
        if round % 2 == 0 {
            tokio::time::sleep(Duration::from_millis(1000 + random.next() % 300)).await;
        } else {
            released(&plane, &shard.stream).await;
        }
        let owner = plane
            .stream(&shard.stream)
            .await
            .unwrap()
            .description
            .ownership
            .unwrap()
            .owner
            .node;
        let mut nodes = shard.replicas.iter().map(|replica| node_of(&replica.node));
        let other = nodes.find(|node| *node != owner).unwrap();
        let (fleet, node): (&mut Fleet, _) = match round / 2 {
            0..=2 => (&mut plane.data, owner),
            3 => (&mut plane.data, other),
            4 => (&mut plane.log, NodeId::new(1 + random.next() % 3)),
            _ => (&mut plane.control, NodeId::new(1)),
        };
        load.set_idle(false);
        // While it loads, takes the epoch, or wakes the other replica.
        tokio::time::sleep(Duration::from_millis((random.next() % 13).pow(2))).await;
        fleet.kill(node).await.unwrap();
        load.wait_for_writes(50).await;
        fleet.restart(node).await.unwrap();
    }
    println!("{} epochs", plane.shard("shop").epoch);
    load.check("sleep-race").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_sleeps_can_be_moved_forked_changed_and_resharded() {
    let mut plane = Plane::start("sleep-changes", shape()).await;
    let cluster = plane
        .shell
        .create("shop", &[&SLEEPY[..], &["--memory", "32mb"]].concat());
    let mut client = cluster.client().await;
    write_keys(&client, 0..10).await;
    let () = client.set("large", vec![0_u8; 2 << 20]).await.unwrap();
    let before = asleep(&plane, "shop").await.shards.remove(0);
    let owner = before.owner.as_deref().unwrap();
    plane.shell.succeeds(&["node", "drain", owner, "--wait"]);
    plane.shell.succeeds(&["node", "undrain", owner]);
    check_keys(&plane.shell.fork("shop", "twin").client().await, 0..10).await;
    let after = asleep(&plane, "shop").await.shards.remove(0);
    assert!(
        after.epoch == before.epoch && after.replicas.iter().all(|replica| replica.node != owner),
        "{after:?}"
    );

    let update = |flags: &[&str]| {
        plane
            .shell
            .run(&[&["cluster", "update", "shop", "--wait"], flags].concat())
    };
    let refused = update(&["--memory", "1mb"]);
    assert!(
        refused.err.contains("the memory limit stays: shard 0001 uses"),
        "{}",
        refused.err
    );
    let spec = asleep(&plane, "shop").await.cluster.spec;
    assert_eq!((spec.memory_bytes, spec.sleep_after_seconds), (32 << 20, Some(1)));
    for flags in [["--memory", "16mb"], ["--shards", "2"], ["--sleep-after", "never"]] {
        asleep(&plane, "shop").await;
        let done = update(&flags);
        assert_eq!(done.code, Some(0), "{}", done.err);
    }
    let awake = until("it wakes by itself", async || {
        let shown = plane.show("shop");
        let replicas = shown.shards.iter().flat_map(|shard| &shard.replicas);
        (replicas.filter(|replica| replica.role == ReplicaRole::Primary).count() == 2).then_some(shown)
    });
    check_keys(&Cluster::new(&awake.await, cluster.password).client().await, 0..10).await;

    // The fork has inherited the setting. Nodes count its memory, and report the rest when they stop.
    asleep(&plane, "twin").await;
    plane.data.stop_all(Duration::from_secs(30)).await.unwrap();
    plane.start_data().await;
    let usage: List<Usage> = plane.shell.json(&["usage", "--from", "1h ago", "--cluster", "twin"]);
    assert!(usage.items.iter().any(|usage| usage.memory_byte_hours > 0), "{usage:?}");
    plane.tenure("cluster delete twin --yes --wait");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_whose_memory_was_given_away_moves_to_wake() {
    let mut plane = Plane::without_data_nodes("sleep-overcommit", Shape::default()).await;
    let limits = toml::toml!(sleep_overcommit = 8);
    plane.configure_control("limits", limits).await;
    let [first, second] = [1, 2].map(NodeId::new);
    for node in [first, second] {
        plane.edit_config(node, |config| {
            let control = config["control"].as_table_mut().unwrap();
            control.insert("memory_bytes".to_owned(), (300 << 20).into());
        });
    }
    plane.data.restart(first).await.unwrap();
    let alone = ["--mode", "standalone", "--replicas", "0"];
    let sleeper = plane.shell.create("sleeper", &[&SLEEPY[..], &alone].concat());
    let () = sleeper.at_url().await.set("k", "v").await.unwrap();
    // The control plane may still show an earlier sleep, and learn of the write only now.
    released(&plane, &plane.shard("sleeper").stream).await;
    let create = [&["cluster", "create", "neighbour", "--wait"][..], &alone].concat();
    until_true("its memory is given away", async || {
        plane.shell.run(&create).code == Some(0)
    })
    .await;

    // The connection ends when the cluster has moved, and libraries then repeat the command.
    let reading = until("the key is read", async || {
        sleeper.at_url().await.get::<_, String>("k").await.ok()
    });
    let making_room = async {
        until_true("the cluster shows why it can't wake", async || {
            plane.show("sleeper").cluster.conditions[0].reason == "CannotWake"
        })
        .await;
        assert_eq!(plane.shard("sleeper").replicas[0].keys, 0);
        plane.data.restart(second).await.unwrap();
    };
    assert_eq!(tokio::join!(reading, making_room).0, "v");
    let has_left = |replica: &Replica| node_of(&replica.node) == second;
    plane
        .until_all_replicas("sleeper", "it has left the full node", has_left)
        .await;
}
