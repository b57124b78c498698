//! Control plane with real processes: its clusters serve clients, dead nodes are replaced, and clients do not depend on
//! the control plane.
//! The tests use `kill -9`, SIGSTOP and the real command line. Durations are printed, but no test depends on them.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use tenure_admin::{ClusterChange, ClusterState, NewApiKey, Replica, ReplicaRole};
use tenure_devcluster::Profile;
use tenure_proxies::{Direction, Flow};
use tenure_types::{NodeId, NodeRole};
use tenure_wire::control_v1::{Down, Hello, Up, up};

use crate::support::control_plane::cluster::{BATCH, Cluster, check_keys, is_closed, read_only, slot, write_keys};
use crate::support::control_plane::command_line::CommandLine;
use crate::support::control_plane::load::Load;
use crate::support::control_plane::{Plane, Shape, address_with_role, node_of, proxy};
use crate::support::log_client::transport;
use crate::support::platform::Dev;
use crate::support::wait::{TIMEOUT, until, until_true};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_from_the_command_line_serves_over_tls_and_its_replicas_have_all_keys() {
    const BATCHES: usize = 1000;
    let plane = Plane::start("made", Shape::default()).await;
    let shop = plane.shell.create("shop", &["--shards", "2", "--replicas", "1"]);
    let client = shop.client().await;
    let begun = Instant::now();
    write_keys(&client, 0..BATCHES).await;
    check_keys(&client, 0..BATCHES).await;
    println!(
        "{} keys were written and read in {:?}",
        BATCHES * BATCH,
        begun.elapsed()
    );

    let shown = until("every replica has all keys", async || {
        let shown = plane.show("shop");
        let replicas = || shown.shards.iter().flat_map(|shard| &shard.replicas);
        let has_all = replicas().all(|replica| replica.lag_records == 0);
        let keys: u64 = replicas().map(|replica| replica.keys).sum();
        (has_all && keys == 2 * (BATCHES * BATCH) as u64).then_some(shown)
    })
    .await;
    assert_eq!(shown.cluster.state, ClusterState::Active);
    for shard in &shown.shards {
        let [replica] = shard
            .replicas
            .iter()
            .filter(|replica| replica.role == ReplicaRole::Replica)
            .collect::<Vec<_>>()[..]
        else {
            unreachable!("{shard:?}");
        };
        let (first, last) = shard.slots[0].split_once('-').unwrap();
        let slots = first.parse().unwrap()..=last.parse().unwrap();
        let connection = read_only(&shop, replica.address.parse().unwrap()).await;
        check_keys(&connection, (0..BATCHES).filter(|batch| slots.contains(&slot(*batch)))).await;
    }

    let text = plane.tenure("cluster show shop");
    for replica in shown.shards.iter().flat_map(|shard| &shard.replicas) {
        let line = text
            .lines()
            .find(|line| line.contains(&replica.address) && line.contains(&replica.node));
        let line = line.unwrap_or_else(|| unreachable!("{replica:?} is not in {text}"));
        let role = if replica.role == ReplicaRole::Primary {
            "PRIMARY"
        } else {
            "REPLICA"
        };
        assert!(line.contains(role), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn without_a_control_plane_a_dead_primary_is_replaced() {
    let mut plane = Plane::start("followed", Shape::default()).await;
    let shop = plane.create("shop", 1);
    let (owner, _) = plane.primary("shop").await;
    let epoch = plane.shard("shop").epoch;
    let load = Load::start(&shop).await;

    plane.kill_control().await;
    load.wait_for_writes(100).await;
    load.reset_statistics();
    plane.data.kill(owner).await.unwrap();
    let first = load.wait_for_first_write().await;
    println!("the first write after the death of the primary was acknowledged after {first:?}");
    load.wait_for_writes(100).await;

    plane.restart_control().await;
    let (_, primary) = plane.primary_after("shop", owner).await;
    let shard = plane.shard("shop");
    assert_eq!(shard.owner.as_ref(), Some(&primary.node));
    assert!(shard.epoch > epoch, "{shard:?}");
    until_true("an event names the new primary", async || {
        let mut events = plane.events().into_iter();
        events.any(|event| event.kind == "primary-changed" && event.node.as_ref() == Some(&primary.node))
    })
    .await;
    load.check("followed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_restarts_with_its_stored_desired_state_without_a_control_plane() {
    const BATCHES: usize = 20;
    let mut plane = Plane::start("kept", Shape::default()).await;
    let (alone, shop) = (plane.create("alone", 0), plane.create("shop", 1));
    write_keys(&alone.client().await, 0..BATCHES).await;
    write_keys(&shop.client().await, 0..BATCHES).await;
    let (owner, _) = plane.primary("alone").await;

    plane.kill_control().await;
    plane.data.kill(owner).await.unwrap();
    plane.data.restart(owner).await.unwrap();
    check_keys(&alone.client().await, 0..BATCHES).await;
    // Like a power loss of all data nodes.
    plane.crash_data().await;
    for cluster in [&alone, &shop] {
        check_keys(&cluster.client().await, 0..BATCHES).await;
    }
    write_keys(&shop.client().await, BATCHES..2 * BATCHES).await;

    plane.restart_control().await;
    let (again, _) = plane.primary("alone").await;
    assert_eq!(again, owner);
    check_keys(&shop.client().await, 0..2 * BATCHES).await;
}

fn short_rescue() -> Shape {
    Shape {
        rescue_after_seconds: Some(3),
        ..Shape::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shard_without_replicas_comes_back_with_its_node() {
    let patient = Shape {
        rescue_after_seconds: Some(300),
        ..Shape::default()
    };
    let mut plane = Plane::start("comes_back", patient).await;
    let shop = plane.create("shop", 0);
    write_keys(&shop.client().await, 0..20).await;
    let (owner, _) = plane.primary("shop").await;
    plane.data.kill(owner).await.unwrap();
    plane.data.restart(owner).await.unwrap();
    check_keys(&shop.client().await, 0..20).await;
    let (again, _) = plane.primary("shop").await;
    assert_eq!(again, owner);
    // Either the node or the control plane has fenced the stream, whichever was faster.
    assert!(plane.events().iter().all(|event| event.kind != "replica-moved"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shard_without_replicas_moves_permanently_if_its_node_is_lost() {
    let mut plane = Plane::start("rescued", short_rescue()).await;
    let mut shop = plane.create("shop", 0);
    write_keys(&shop.client().await, 0..20).await;
    let (lost, before) = plane.primary("shop").await;
    let old_address = before.address.parse().unwrap();

    let begun = Instant::now();
    plane.data.kill(lost).await.unwrap();
    let is_next = |replica: &Replica| replica.node != before.node && replica.role == ReplicaRole::Primary;
    let after = plane
        .until_replica("shop", "another node serves the shard", is_next)
        .await;
    println!("it was served again {:?} after its node died", begun.elapsed());
    assert!(
        after.why.contains(&format!("it replaced the lost {}", before.node)),
        "{after:?}"
    );
    shop.addresses = vec![after.address.parse().unwrap()];
    check_keys(&shop.client().await, 0..20).await;
    write_keys(&shop.client().await, 20..30).await;
    let events = plane.events();
    let moved = events.iter().find(|event| event.kind == "replica-moved").unwrap();
    assert_eq!(moved.node.as_ref(), Some(&after.node), "{moved:?}");

    plane.data.restart(lost).await.unwrap();
    plane
        .until_all_replicas("shop", "the old replica is removed", |replica| {
            replica.node != before.node
        })
        .await;
    // The node has started with its last known replicas, and may report before it has retired this one.
    until_retired(&shop, old_address).await;
    assert_eq!(plane.primary("shop").await.1.node, after.node);
    check_keys(&shop.client().await, 0..30).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_planned_failover_loses_nothing_and_takes_one_epoch() {
    let plane = Plane::start("planned", Shape::default()).await;
    let shop = plane.create("shop", 1);
    let load = Load::start(&shop).await;
    for _ in 0..2 {
        let (owner, _) = plane.primary("shop").await;
        let epoch = plane.shard("shop").epoch;
        load.reset_statistics();
        let done: ClusterChange = plane
            .shell
            .json(&["cluster", "failover", "shop", "--shard", "0001", "--wait"]);
        load.wait_for_writes(100).await;
        println!("no write was acknowledged for at most {:?}", load.longest_pause());
        let shard = &done.shards[0];
        assert_eq!(shard.epoch, epoch + 1, "{shard:?}");
        let next = node_of(shard.owner.as_ref().unwrap());
        assert_ne!(next, owner);
        assert_eq!(plane.primary("shop").await.0, next);
    }
    load.check("planned").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_deleted_cluster_is_closed_and_a_new_one_with_its_name_is_empty() {
    let plane = Plane::start("deleted", Shape::default()).await;
    let flags = ["--shards", "2", "--replicas", "1"];
    let shop = plane.shell.create("shop", &flags);
    let streams = || {
        plane
            .show("shop")
            .shards
            .into_iter()
            .map(|shard| shard.stream)
            .collect::<BTreeSet<_>>()
    };
    let old_streams = streams();
    write_keys(&shop.client().await, 0..20).await;
    for stream in &old_streams {
        assert!(plane.stream(stream).await.is_some(), "{stream}");
    }

    plane.tenure("cluster delete shop --yes --wait");
    assert!(shop.is_closed().await);
    assert_eq!(plane.shell.run(&["cluster", "show", "shop"]).code, Some(3));
    for stream in &old_streams {
        assert!(plane.stream(stream).await.is_none(), "{stream} is still in the log");
    }

    let again = plane.shell.create("shop", &flags);
    assert!(streams().is_disjoint(&old_streams), "{old_streams:?}");
    for shard in plane.show("shop").shards {
        let primary = address_with_role(&shard, ReplicaRole::Primary);
        let mut connection = again.connection_to(primary).await.unwrap();
        let keys: u64 = redis::cmd("DBSIZE").query_async(&mut connection).await.unwrap();
        assert_eq!(keys, 0, "{shard:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_whose_certificate_is_for_another_node_is_refused() {
    let mut plane = Plane::without_data_nodes("liar", Shape::default()).await;
    let liar = NodeId::new(3);
    plane.edit_config(liar, |config| config["node"] = 1.into());
    let refused = plane.data.restart(liar).await.unwrap_err().to_string();
    assert!(refused.contains("belongs to data-3"), "{refused}");

    // A program without that check.
    let first = NodeId::new(1);
    plane.data.restart(first).await.unwrap();
    until_true("its key is stored", async || {
        plane.tenure("certificate list").contains("data-1")
    })
    .await;
    for (name, is_handled) in [
        (NodeRole::Data.node(liar), true),
        (NodeRole::Snapshot.node(first), true),
        (NodeRole::Data.node(first), false),
    ] {
        let transport = transport(plane.log.authority().issue(name).unwrap());
        let channel = transport.channel_to_control(
            tenure_log_node::transport::Traffic::Urgent,
            &plane.control.nodes_port().to_string(),
        );
        let mut client = tonic::client::Grpc::new(channel.unwrap());
        client.ready().await.unwrap();
        let message = Some(up::Message::Hello(Hello {
            node: 1,
            ..Hello::default()
        }));
        let request = tonic::Request::new(futures::stream::iter([Up { message }]));
        let (path, codec) = (
            "/tenure.control.v1.Nodes/Session",
            tonic_prost::ProstCodec::<Up, Down>::default(),
        );
        let refused = client
            .streaming(request, path.parse().unwrap(), codec)
            .await
            .unwrap_err();
        assert_eq!(refused.code() == tonic::Code::PermissionDenied, is_handled, "{refused}");
        // Only a caller that is believed learns that its Hello is incomplete.
        assert_ne!(refused.code(), tonic::Code::InvalidArgument, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn clusters_come_back_with_their_data_after_a_crash_of_everything() {
    const BATCHES: usize = 20;
    let mut dev = Dev::start(&["--log-nodes", "1"]).await;
    let api = dev.contract()["api"].clone();
    let shell = dev.shell();
    let shop = shell.create("shop", &["--shards", "2"]);
    write_keys(&shop.client().await, 0..BATCHES).await;
    let shown = |shell: &CommandLine| -> ClusterChange { shell.json(&["cluster", "show", "shop"]) };
    let before = shown(&shell);

    dev.process().kill(TIMEOUT).await.unwrap();
    dev.run(&[]).await;
    assert_eq!(dev.contract()["api"], api);
    check_keys(&shop.client().await, 0..BATCHES).await;
    write_keys(&shop.client().await, BATCHES..2 * BATCHES).await;
    let after = until("every shard is served", async || {
        let now = shown(&shell);
        let serves = |replica: &Replica| replica.role == ReplicaRole::Primary;
        now.shards
            .iter()
            .all(|shard| shard.replicas.iter().any(serves))
            .then_some(now)
    })
    .await;
    assert_eq!(after.cluster.id, before.cluster.id);
    assert_eq!(after.cluster.state, ClusterState::Active);
    assert_eq!(after.cluster.endpoints, before.cluster.endpoints);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_exit_code_depends_on_the_error() {
    let plane = Plane::start("exit_codes", Shape::default()).await;
    let shell = &plane.shell;
    plane.create("shop", 1);
    let fails = |shell: &CommandLine, arguments: &[&str], code: i32, message: &[&str]| {
        let ran = shell.run(arguments);
        assert_eq!(ran.code, Some(code), "{arguments:?}: {ran:?}");
        assert!(
            message.iter().all(|message| ran.err.contains(message)),
            "{message:?} is not in {ran:?}"
        );
        assert!(
            ran.err.contains("error: ") && ran.err.lines().last().unwrap().starts_with("hint: "),
            "{ran:?}"
        );
        ran
    };
    fails(
        shell,
        &["cluster", "show", "nothing"],
        3,
        &["nothing", "hint: the list command shows"],
    );
    fails(shell, &["operation", "wait", "op_1"], 3, &["op_1"]);
    let unknown = shell.with_token("tk_nobody");
    fails(
        &unknown,
        &["cluster", "list"],
        4,
        &["hint: check that the token is complete"],
    );
    let key: NewApiKey = shell.json(&["api-key", "create", "reader", "--role", "viewer"]);
    let reader = shell.with_token(&key.token.unwrap());
    reader.succeeds(&["cluster", "show", "shop"]);
    fails(
        &reader,
        &["cluster", "delete", "shop", "--yes"],
        4,
        &["hint: use another API key"],
    );
    fails(
        shell,
        &["cluster", "create", "shop"],
        5,
        &["shop", "choose another name"],
    );

    // The nodes reported a moment ago, so replicas are placed on them, but they cannot start.
    for node in plane.data.nodes() {
        plane.data.pause(node).unwrap();
    }
    let line = ["cluster", "create", "slow", "--wait", "--timeout", "1s"];
    let ran = fails(shell, &line, 6, &["create-cluster of demo/slow has not ended after 1s"]);
    assert!(ran.out.starts_with("url       rediss://default:"), "{ran:?}");
    let hint = ran.err.lines().last().unwrap();
    let operation = hint
        .strip_prefix("hint: it continues; wait again with: tenure operation wait ")
        .unwrap();
    let wait = ["operation", "wait", operation, "--timeout", "100ms"];
    fails(shell, &wait, 6, &["has not ended after 100ms"]);
    fails(
        shell,
        &["operation", "cancel", operation],
        5,
        &["delete the cluster instead"],
    );
    let failover = ["cluster", "failover", "slow", "--shard", "0001"];
    fails(shell, &failover, 5, &[&format!("tenure operation wait {operation}")]);
    for node in plane.data.nodes() {
        plane.data.resume(node).unwrap();
    }
    shell.succeeds(&["operation", "wait", operation]);
    assert_eq!(plane.show("slow").cluster.state, ClusterState::Active);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_control_plane_that_was_paused_moves_no_replica() {
    /// Longer than a node's lease and the delay of a rescue together.
    const PAUSE: Duration = Duration::from_secs(5);
    let shape = Shape {
        rescue_after_seconds: Some(1),
        // So that no shard fails over because this machine is busy.
        profile: Profile::Conservative,
        ..Shape::default()
    };
    let plane = Plane::start("stood_still", shape).await;
    let (shop, alone) = (plane.create("shop", 1), plane.create("alone", 0));
    let load = [Load::start(&shop).await, Load::start(&alone).await];
    let placed = || ["shop", "alone"].map(|name| plane.placed(name));
    let before = placed();

    let control = plane.control.id();
    plane.control.pause(control).unwrap();
    load.iter().for_each(Load::reset_statistics);
    tokio::time::sleep(PAUSE).await;
    for load in &load {
        load.wait_for_writes(100).await;
        println!("no write was acknowledged for at most {:?}", load.longest_pause());
    }
    plane.control.resume(control).unwrap();
    until_true("every node reports again", async || {
        plane.nodes().iter().all(|node| node.alive)
    })
    .await;
    // Meanwhile, the control plane has reconciled everything several times.
    plane.create("later", 1);
    assert_eq!(placed(), before);
    assert!(!plane.has_moved_replicas());
    for (load, name) in load.into_iter().zip(["stood_still", "stood_still_alone"]) {
        load.check(name).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_that_only_the_control_plane_cannot_reach_keeps_its_shards() {
    let shape = Shape {
        rescue_after_seconds: Some(1),
        profile: Profile::Conservative,
        ..Shape::default()
    };
    let mut plane = Plane::without_data_nodes("unheard", shape).await;
    let proxies = plane.proxies().await;
    plane.start_data().await;
    let alone = plane.create("alone", 0);
    let load = Load::start(&alone).await;
    let (owner, _) = plane.primary("alone").await;
    let before = plane.placed("alone");

    proxies[&owner].refuse();
    proxies[&owner].cut().await;
    until_true("its session has ended", async || !plane.is_connected(owner)).await;
    // Meanwhile, the control plane has reconciled everything several times.
    plane.create("later", 1);
    load.wait_for_writes(100).await;
    assert_eq!(plane.placed("alone"), before);

    proxies[&owner].heal();
    until_true("it reports again", async || plane.is_connected(owner)).await;
    plane.create("last", 1);
    load.wait_for_writes(100).await;
    assert_eq!(plane.placed("alone"), before);
    assert!(!plane.has_moved_replicas());
    load.check("unheard").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn partitions_between_control_plane_log_and_snapshotter_fail_no_write() {
    let shape = Shape::default()
        .with_long_leases()
        .with_snapshots_after(64 << 10)
        .with_data_nodes(2);
    let mut plane = Plane::without_data_nodes("partitions", shape).await;
    let (control, snapshotter) = (&plane.control, plane.snapshot.as_ref().unwrap());
    let log = plane.log.address(NodeId::new(1)).unwrap();
    let links = [
        proxy(control, control.id(), log).await,
        proxy(snapshotter, snapshotter.id(), log).await,
        proxy(snapshotter, snapshotter.id(), control.nodes_port()).await,
    ];
    plane.crash_control().await;
    plane.start_nodes().await;
    let shop = plane.create("shop", 1);
    let load = Load::start(&shop).await;
    for link in &links {
        let is_used = link.until(|seen| seen.passed_bytes(Direction::ToClient) > 0);
        let calls = is_used.await.unwrap().accepted;
        link.set_both(Flow::Hold);
        // The process that is cut off has noticed it, and connects again.
        link.until(|seen| seen.accepted > calls).await.unwrap();
        // Repeated, because this machine may be busy for longer than a lease. The link stays cut.
        until_true("no write fails", async || {
            load.reset_statistics();
            load.wait_for_writes(100).await;
            load.refusals().is_empty()
        })
        .await;
        link.heal();
    }
    plane.tenure("snapshot create shop --wait");
    plane.create("later", 1);
    assert!(!plane.has_moved_replicas());
    load.check("partitions").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shard_without_live_replicas_is_rescued_even_if_most_nodes_are_lost() {
    let shape = Shape {
        rescue_after_seconds: Some(1),
        ..Shape::default()
    };
    let plane = Plane::start("most_dead", shape).await;
    let mut alone = plane.create("alone", 0);
    write_keys(&alone.client().await, 0..20).await;
    let (owner, _) = plane.primary("alone").await;
    let mut nodes = plane.data.nodes().into_iter();
    let other = nodes.find(|node| *node != owner).unwrap();
    tokio::try_join!(plane.data.kill(owner), plane.data.kill(other)).unwrap();
    let (_, next) = plane.primary_after("alone", owner).await;
    alone.addresses = vec![next.address.parse().unwrap()];
    check_keys(&alone.client().await, 0..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn operations_continue_after_a_crash_of_the_control_plane() {
    let mut plane = Plane::start("goes_on", Shape::default()).await;
    let mut shop = plane.create("shop", 1);
    shop.addresses.push(shop.url_address());
    let load = Load::start(&shop).await;
    let begin = |plane: &Plane, line: &[&str]| -> String {
        let change: ClusterChange = plane.shell.json(line);
        change.operation.unwrap().id
    };
    for round in 0..2 {
        let later = begin(&plane, &["cluster", "create", "later"]);
        plane.crash_control().await;
        plane.shell.succeeds(&["operation", "wait", &later]);
        let created = plane.show("later");
        assert_eq!(created.cluster.state, ClusterState::Active, "round {round}");

        let (owner, _) = plane.primary("shop").await;
        let epoch = plane.shard("shop").epoch;
        let failover = begin(&plane, &["cluster", "failover", "shop", "--shard", "0001"]);
        plane.crash_control().await;
        plane.shell.succeeds(&["operation", "wait", &failover]);
        assert_ne!(plane.primary("shop").await.0, owner);
        assert_eq!(plane.shard("shop").epoch, epoch + 1);
        load.wait_for_writes(100).await;

        let name = plane.shard("shop").owner.unwrap();
        let drain: tenure_admin::Moves = plane.shell.json(&["node", "drain", &name]);
        let is_moved = |replica: &Replica| replica.why.contains(&name);
        plane.until_replica("shop", "the move has begun", is_moved).await;
        plane.crash_control().await;
        plane
            .shell
            .succeeds(&["operation", "wait", &drain.operation.unwrap().id]);
        assert_ne!(plane.shard("shop").owner.unwrap(), name);
        plane.shell.succeeds(&["node", "undrain", &name]);

        let update = begin(&plane, &["cluster", "update", "later", "--replicas", "2"]);
        plane.crash_control().await;
        plane.shell.succeeds(&["operation", "wait", &update]);
        assert_eq!(plane.shard("later").replicas.len(), 3);

        let deletion = begin(&plane, &["cluster", "delete", "later", "--yes"]);
        plane.crash_control().await;
        plane.shell.succeeds(&["operation", "wait", &deletion]);
        assert_eq!(plane.shell.run(&["cluster", "show", "later"]).code, Some(3));
        assert!(plane.stream(&created.shards[0].stream).await.is_none());
    }
    load.check("goes_on").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_node_that_missed_the_deletion_of_a_cluster_does_not_serve_it() {
    let mut plane = Plane::start("away", short_rescue()).await;
    let shop = plane.create("shop", 1);
    write_keys(&shop.client().await, 0..20).await;
    let mut replicas = plane.shard("shop").replicas.into_iter();
    let away = replicas.find(|replica| replica.role == ReplicaRole::Replica).unwrap();
    let (node, address) = (node_of(&away.node), away.address.parse().unwrap());
    plane.data.kill(node).await.unwrap();
    plane.tenure("cluster delete shop --yes --wait");

    // Without the control plane, the node does not learn of the deletion.
    plane.kill_control().await;
    plane.data.launch(node).unwrap();
    until_true("it starts with its stored desired state", async || {
        !is_closed(address).await
    })
    .await;
    let message = until("it responds", async || {
        let mut connection = shop.connection_to(address).await.ok()?;
        let request = redis::cmd("READONLY")
            .query_async::<redis::Value>(&mut connection)
            .await;
        println!("READONLY: {request:?}");
        Some(redis::cmd("DBSIZE").query_async::<u64>(&mut connection).await)
    })
    .await;
    assert!(message.is_err(), "{message:?}");

    plane.restart_control().await;
    plane.data.wait_ready(node).await.unwrap();
    until_true("it is closed", async || is_closed(address).await).await;
    until_true("it reports", async || plane.is_connected(node)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_replica_on_a_lost_node_is_replaced_and_clients_learn_of_it() {
    let shape = Shape {
        replace_after_seconds: Some(4),
        ..Shape::default()
    };
    let mut plane = Plane::start("replaced", shape).await;
    let shop = plane.create("shop", 1);
    let load = Load::start(&shop).await;
    write_keys(&shop.client().await, 0..20).await;
    let (owner, primary) = plane.primary("shop").await;
    let epoch = plane.shard("shop").epoch;
    let mut replicas = plane.shard("shop").replicas.into_iter();
    let lost = replicas.find(|replica| node_of(&replica.node) != owner).unwrap();

    plane.data.kill(node_of(&lost.node)).await.unwrap();
    let is_next = |replica: &Replica| replica.node != lost.node && replica.role == ReplicaRole::Replica;
    let next = plane
        .until_replica("shop", "another node follows the shard", is_next)
        .await;
    assert_ne!(node_of(&next.node), owner);
    let connection = read_only(&shop, next.address.parse().unwrap()).await;
    check_keys(&connection, 0..20).await;
    let mut connection = shop.connection_to(primary.address.parse().unwrap()).await.unwrap();
    until_true("clients see the new replica, and no longer the old one", async || {
        let nodes: String = redis::cmd("CLUSTER")
            .arg("NODES")
            .query_async(&mut connection)
            .await
            .unwrap();
        nodes.contains(&next.address) && !nodes.contains(&lost.address)
    })
    .await;

    plane.data.restart(node_of(&lost.node)).await.unwrap();
    plane
        .until_all_replicas("shop", "the old replica is removed", |replica| {
            replica.node != lost.node
        })
        .await;
    let old_address = lost.address.parse().unwrap();
    until_retired(&shop, old_address).await;
    assert_eq!(plane.shard("shop").epoch, epoch);
    load.check("replaced").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_port_in_use_is_reported_and_the_node_continues_when_it_is_free() {
    let plane = Plane::start("taken", Shape::default()).await;
    let node = NodeId::new(2);
    let config = plane.edit_config(node, |_| ());
    let ports = config["control"]["ports"].as_array().unwrap().iter();
    let ports = ports.map(|port| port.as_str().unwrap().parse().unwrap());
    let listeners: Vec<_> = ports
        .map(|port: u16| TcpListener::bind(("127.0.0.1", port)).unwrap())
        .collect();

    // With a replica on every node.
    plane.tenure("cluster create shop --replicas 2");
    let operation = plane.show("shop").cluster.operation.unwrap();
    let (address, problem) = until("the node reports its problem", async || {
        let mut replicas = plane.shard("shop").replicas.into_iter();
        let replica = replicas.find(|replica| node_of(&replica.node) == node)?;
        Some((replica.address, replica.problem?))
    })
    .await;
    assert!(problem.contains("in use") && problem.contains(&address), "{problem}");
    until_true("the operation shows the problem", async || {
        let shown = plane.shell.succeeds(&["operation", "show", &operation, "-o", "json"]);
        shown.contains(&format!("data-2 could not start shard 0001: {problem}"))
    })
    .await;

    drop(listeners);
    plane.shell.succeeds(&["operation", "wait", &operation]);
    let shown = plane.shard("shop").replicas;
    assert!(shown.iter().all(|replica| replica.problem.is_none()), "{shown:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_restarted_control_plane_waits_for_reports_before_it_moves_replicas() {
    const REPLACE_AFTER: Duration = Duration::from_secs(4);
    let shape = Shape {
        replace_after_seconds: Some(REPLACE_AFTER.as_secs()),
        profile: Profile::Conservative,
        ..Shape::default()
    };
    let mut plane = Plane::start("away_long", shape).await;
    for name in ["one", "two", "three"] {
        plane.create(name, 1);
    }
    let placed = |plane: &Plane| ["one", "two", "three"].map(|name| plane.placed(name));
    let before = placed(&plane);
    plane.kill_control().await;
    tokio::time::sleep(REPLACE_AFTER + Duration::from_secs(2)).await;
    plane.restart_control().await;
    until_true("every node reports again", async || {
        plane.nodes().iter().all(|node| node.alive)
    })
    .await;
    plane.create("later", 1);
    assert!(!plane.has_moved_replicas());
    assert_eq!(placed(&plane), before);
}

/// A node that pretends to be a newer version works like this one, but marks its records so that older versions do not read them.
#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn during_an_upgrade_a_shard_prefers_old_nodes_and_an_outdated_one_reports_it() {
    let shape = Shape {
        // So that no replica is behind because this machine is busy.
        profile: Profile::Conservative,
        ..Shape::default()
    };
    let mut plane = Plane::start("upgraded", shape).await;
    let shop = plane.create("shop", 2);
    let load = Load::start(&shop).await;

    // The wrong order: first the primary, which is also the preferred node, and immediately afterwards its successor.
    let (first, _) = plane.primary("shop").await;
    upgrade(&mut plane, first).await;
    let (second, _) = plane.primary_after("shop", first).await;
    upgrade(&mut plane, second).await;
    let (third, _) = plane.primary_after("shop", second).await;
    assert_ne!(third, first, "it is upgraded, but another node is not");
    load.wait_for_writes(100).await;

    // Only newer nodes are left.
    plane.data.kill(third).await.unwrap();
    load.reset_statistics();
    load.wait_for_first_write().await;
    plane.data.launch(third).unwrap();
    let name = plane.data.name(third);
    until_true("the outdated node reports why it has stopped", async || {
        let mut replicas = plane.shard("shop").replicas.into_iter();
        let outdated = replicas.find(|replica| replica.role == ReplicaRole::Outdated);
        outdated.is_some_and(|replica| replica.node == name && replica.problem.is_some())
    })
    .await;
    until_true("an event names it", async || {
        let mut events = plane.platform_events().into_iter();
        events.any(|event| event.kind == "node-outdated" && event.node.as_ref() == Some(&name))
    })
    .await;
    // The outdated node does not prevent a failover to the other newer one.
    let (owner, _) = plane.primary_after("shop", third).await;
    let next = if owner == first { second } else { first };
    let to = plane.data.name(next);
    let failover = format!("cluster failover shop --shard 0001 --to {to} --wait");
    let _: ClusterChange = plane.shell.json(&Vec::from_iter(failover.split(' ')));
    assert_eq!(plane.primary("shop").await.0, next);
    upgrade(&mut plane, third).await;
    let follows = |replica: &Replica| replica.node == name && replica.role == ReplicaRole::Replica;
    plane.until_replica("shop", "it follows", follows).await;
    load.check("upgraded").await;
}

/// Stops a node, and starts it as the next version.
#[cfg(debug_assertions)]
async fn upgrade(plane: &mut Plane, node: NodeId) {
    plane.data.stop(node).await.unwrap();
    let pretend = |config: &mut toml::Table| _ = config.insert("pretended_engine".to_owned(), 1000.into());
    plane.edit_config(node, pretend);
    plane.data.restart(node).await.unwrap();
}

/// Waits until an address redirects even the reads that a replica would answer.
async fn until_retired(cluster: &Cluster, address: std::net::SocketAddr) {
    until("the old address redirects", async || {
        let mut old = cluster.connection_to(address).await.ok()?;
        redis::cmd("READONLY").query_async::<()>(&mut old).await.ok()?;
        let error = redis::cmd("DBSIZE").query_async::<u64>(&mut old).await.err()?;
        (error.code() == Some("MOVED")).then_some(())
    })
    .await;
}
