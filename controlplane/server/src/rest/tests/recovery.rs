//! Recovery from an older copy of the database, with the desired states that a newer one has given to the nodes.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tenure_control_model::{Change, Expect, Plugin, Recalled, Recovery, Shard, StreamSeen, World, Write};
use tenure_control_store::{Counter, Store};
use tenure_types::{Clock, NodeId, Timeline};
use tenure_wire::control_v1 as wire;
use tokio::sync::watch;

use super::fleet::{Fleet, reconcilers};
use super::platform::{CLUSTERS, PASSWORD, SHOP};
use super::plugins::{attach, push};
use crate::desired::desired;
use crate::reconcile::Reconcilers;
use crate::testing::{ALL_ROWS, TestDatabase};
use crate::timeline::begin_recovery;
use crate::{Observed, is_superseded};

/// Control plane that is recovered from `backup`, while nodes and log have the state of a fleet.
struct Recovered {
    database: TestDatabase,
    reconcilers: Reconcilers,
    observed: watch::Sender<Arc<Observed>>,
    streams: Vec<StreamSeen>,
    lost: World,
}

impl Recovered {
    async fn new(backup: &World, fleet: &Fleet) -> Self {
        let (mut database, lost) = (TestDatabase::new(backup).await, fleet.world().await);
        let (observed, receiver) = watch::channel(Arc::default());
        database.shared.observed = receiver;
        begin_recovery(&*database.store, &*database.shared.log, database.clock.wall())
            .await
            .unwrap();
        let recovery = database.store.world().await.unwrap().recovery;
        let recovery = recovery.map(|recovery| Recovery {
            generation: backup.generation,
            ..recovery
        });
        database.store.apply(Write::PutRecovery(recovery).into()).await.unwrap();
        let seen = |shard: &Shard| StreamSeen {
            owned: lost.shard_of(shard.stream).and_then(|shard| shard.owned),
            ..fleet.stream_seen(shard, shard.preferred)
        };
        let streams = backup.shards.iter().chain(&lost.shards).map(seen).collect();
        Self {
            reconcilers: reconcilers(&database.shared),
            database,
            observed,
            streams,
            lost,
        }
    }

    async fn apply(&self, change: impl Into<Change>) {
        self.database.store.apply(change.into()).await.unwrap();
    }

    /// Returns the state of a node as this world had it.
    async fn answer(&self, node: u64, world: &World) {
        let (node, desired) = (
            NodeId::new(node),
            desired(world, NodeId::new(node)).encode_to_vec().into(),
        );
        self.apply(Write::PutRecalled(Recalled { node, desired })).await;
    }

    async fn answer_all(&self) {
        for node in &self.lost.nodes {
            self.answer(node.id.get(), &self.lost).await;
        }
    }

    /// Runs passes for 20 seconds at most. Returns the world if the recovery has ended.
    async fn run(&mut self) -> Option<World> {
        for _ in 0..20 {
            self.database.clock.advance(Duration::from_secs(1));
            let at = self.database.clock.wall();
            let streams = self
                .streams
                .iter()
                .map(|seen| (seen.stream, StreamSeen { at, ..*seen }))
                .collect();
            self.observed.send_replace(Arc::new(Observed {
                streams,
                ..Observed::default()
            }));
            self.reconcilers.pass().await.unwrap();
            let world = self.database.store.world().await.unwrap();
            if world.recovery.is_none() {
                return Some(world);
            }
        }
        None
    }

    /// Checks that the recovery ends, and that no node gets another state than it has.
    async fn ends_without_changes(&mut self) -> World {
        let Some(world) = self.run().await else {
            panic!("{:?}", self.events("recovery-waiting").await)
        };
        assert!(world.generation > self.lost.generation && world.recalled.is_empty());
        for node in &self.lost.nodes {
            assert_eq!(hosted(&world, node.id), hosted(&self.lost, node.id));
        }
        world
    }

    async fn events(&self, kind: &str) -> Vec<String> {
        let events = self.database.store.events(None, None, &ALL_ROWS).await.unwrap();
        events
            .into_iter()
            .rev()
            .filter(|event| event.kind == kind)
            .map(|event| event.message)
            .collect()
    }
}

/// Returns the parts of a desired state in an order that does not depend on ids.
fn hosted(world: &World, node: NodeId) -> (Vec<wire::Cluster>, Vec<wire::Route>, bool) {
    let wire::Desired {
        mut clusters, gateway, ..
    } = desired(world, node);
    let mut gateway = gateway.unwrap();
    clusters.sort_by_key(|cluster| cluster.shards[0].stream);
    gateway.routes.sort_by_key(|route| route.stream);
    (clusters, gateway.routes, gateway.is_closed)
}

async fn with_shop(replicas: u8) -> (Fleet, World) {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, replicas, 256).await;
    let backup = fleet.world().await;
    (fleet, backup)
}

#[tokio::test]
async fn what_is_newer_than_the_backup_is_adopted_and_named() {
    let (mut fleet, _) = with_shop(1).await;
    fleet.create("old", 1, 1, 256).await;
    fleet.create("same", 1, 1, 256).await;
    let backup = fleet.world().await;
    fleet.tenant("acme").await;
    fleet.add_node(4, "d").await;
    for reply in [
        fleet.patch(SHOP, &json!({"memory_bytes": 1 << 30})).await,
        fleet.delete(&format!("{CLUSTERS}/old")).await,
        fleet
            .post(
                "/v1/tenants/acme/clusters",
                &json!({"name": "new", "password": PASSWORD, "shards": 2}),
            )
            .await,
    ] {
        fleet.finish(&reply).await;
    }
    fleet.create("old", 1, 0, 128).await;

    let mut recovered = Recovered::new(&backup, &fleet).await;
    recovered.answer_all().await;
    let world = recovered.ends_without_changes().await;
    let mut events = Vec::from_iter(
        recovered
            .events("recovery-adopted")
            .await
            .into_iter()
            .map(|event| event.split([';', ',', '.']).next().unwrap().to_owned()),
    );
    events.sort();
    let expected = [
        "acme/new was created after the backup",
        "demo/old was created after the backup",
        "demo/old was deleted after the backup",
        "demo/shop has newer settings or users than in the backup",
        "tenant acme was created after the backup",
    ];
    assert_eq!(events, expected);
    assert_eq!(world.removals.len(), 1, "the files of the deleted cluster are kept");
    for counter in [Counter::Tenant, Counter::Stream] {
        assert!(recovered.database.store.allocate(counter, 1).await.unwrap() > 1000);
    }
}

#[tokio::test]
async fn a_recovery_waits_for_every_node_until_that_is_abandoned() {
    let (mut fleet, backup) = with_shop(2).await;
    fleet.create("lonely", 1, 0, 256).await;
    let lost = fleet.world().await;
    let only = lost.shards[1].preferred.get();
    for is_abandoned in [false, true] {
        let mut recovered = Recovered::new(&backup, &fleet).await;
        assert_eq!(recovered.run().await, None);
        // A node that was away when the cluster was created knows no more than the backup.
        let mut others = (1..=3).filter(|node| *node != only);
        recovered.answer(others.next().unwrap(), &backup).await;
        assert_eq!(recovered.run().await, None);
        recovered.answer(others.next().unwrap(), &lost).await;
        assert_eq!(recovered.run().await, None);
        let waiting = recovered.events("recovery-waiting").await;
        assert!(waiting[0].starts_with("no data node has connected"), "{waiting:?}");
        let last = format!("data-{only} has not answered. No other node has the cluster with port");
        assert!(waiting.len() == 4 && waiting[3].starts_with(&last), "{waiting:?}");
        if is_abandoned {
            let recovery = recovered.database.store.world().await.unwrap().recovery;
            let recovery = recovery.map(|recovery| Recovery {
                abandons_missing: true,
                ..recovery
            });
            recovered.apply(Write::PutRecovery(recovery)).await;
            let world = recovered.run().await.unwrap();
            let resting = Vec::from_iter(world.resting_ports_of(world.tenants[0].id).map(|row| row.port));
            let of_replica = lost.members_of_cluster(lost.clusters[1].id).next().unwrap().port;
            assert_eq!(world.clusters.len(), 1);
            assert_eq!(resting, [lost.clusters[1].port.unwrap(), of_replica]);
            assert_eq!(recovered.events("recovery-abandoned").await.len(), 1);
        } else {
            recovered.answer(only, &lost).await;
            recovered.ends_without_changes().await;
        }
    }
}

#[tokio::test]
async fn a_recovery_waits_for_the_module_of_a_newer_plugin() {
    let (mut fleet, backup) = with_shop(1).await;
    push(&fleet, "ratelimit", "1.0.0").await;
    let attaching = attach(&fleet, "ratelimit", "1.0.0").await;
    fleet.finish(&attaching).await;
    let mut recovered = Recovered::new(&backup, &fleet).await;
    recovered.answer_all().await;
    assert_eq!(recovered.run().await, None);
    assert!(recovered.events("recovery-waiting").await[0].contains("ratelimit@1.0.0"));
    let plugin: Plugin = fleet
        .store
        .plugin_of_module(backup.tenants[0].id, recovered.lost.attachments[0].sha256)
        .await
        .unwrap()
        .unwrap();
    recovered.apply(Write::AddPlugin(plugin, vec![0])).await;
    recovered.ends_without_changes().await;
}

#[tokio::test]
async fn the_module_of_one_tenant_holds_up_a_recovery_only_for_a_while() {
    let (mut fleet, backup) = with_shop(1).await;
    push(&fleet, "ratelimit", "1.0.0").await;
    let attaching = attach(&fleet, "ratelimit", "1.0.0").await;
    fleet.finish(&attaching).await;
    let mut recovered = Recovered::new(&backup, &fleet).await;
    recovered.answer_all().await;
    for _ in 0..5 {
        assert_eq!(recovered.run().await, None);
    }
    recovered.run().await;
    assert!(recovered.run().await.unwrap().attachments.is_empty());
    assert!(recovered.events("recovery-abandoned").await[0].contains("ratelimit@1.0.0"));
}

#[tokio::test]
async fn a_cluster_whose_deletion_was_not_complete_keeps_its_data() {
    let (fleet, backup) = with_shop(1).await;
    fleet.delete(SHOP).await;
    let mut recovered = Recovered::new(&backup, &fleet).await;
    recovered.answer_all().await;
    assert_eq!(recovered.run().await.unwrap().clusters[0].id, backup.clusters[0].id);
    assert_eq!(recovered.events("recovery-kept").await.len(), 1);
}

#[tokio::test]
async fn a_cluster_that_the_log_lacks_is_kept_while_nodes_have_it_or_it_is_being_created() {
    let (mut fleet, _) = with_shop(1).await;
    fleet.report_snapshotter().await;
    fleet.restore_as("copy", json!({"cluster": "shop"})).await;
    let backup = fleet.world().await;
    fleet.create("newer", 1, 1, 256).await;
    let mut recovered = Recovered::new(&backup, &fleet).await;
    recovered.streams.iter_mut().for_each(|seen| seen.owned = None);
    recovered.answer_all().await;
    let world = recovered.ends_without_changes().await;
    assert_eq!((world.clusters.len(), world.removals.len()), (3, 0));
}

#[tokio::test]
async fn during_a_recovery_nothing_changes_but_keys_and_plugins() {
    let (mut fleet, _) = with_shop(1).await;
    let deleting = fleet.delete(SHOP).await;
    begin_recovery(&*fleet.store, &*fleet.log, fleet.clock.wall())
        .await
        .unwrap();
    fleet.detail_after(20, &deleting).await;
    assert_eq!(fleet.operation(&deleting).await["state"], "PENDING");
    let refused = (503, "database-behind");
    assert_eq!(fleet.post_cluster("new").await.is(), refused);
    assert_eq!(fleet.post("/v1/tenants", &json!({"name": "acme"})).await.is(), refused);
    assert_eq!(push(&fleet, "ratelimit", "1.0.0").await.is(), (201, ""));
}

#[tokio::test]
async fn no_generation_begins_after_a_start_until_a_node_has_connected() {
    let (mut fleet, backup) = with_shop(1).await;
    fleet.dead.extend([1, 2, 3]);
    fleet.clock.advance(Duration::from_secs(60));
    fleet.restart_control();
    let restarted = crate::rest::router(fleet.shared.clone());
    for _ in 0..20 {
        fleet.second().await;
    }
    let delete = async |fleet: &Fleet| {
        let request = axum::http::Request::delete(SHOP).header("authorization", format!("Bearer {}", fleet.owner));
        tower::ServiceExt::oneshot(restarted.clone(), request.body(axum::body::Body::empty()).unwrap())
            .await
            .unwrap()
            .status()
    };
    assert_eq!(delete(&fleet).await, 503);
    assert_eq!(fleet.world().await.generation, backup.generation);
    fleet.dead.remove(&3);
    fleet.second().await;
    assert_eq!(delete(&fleet).await, 202);
}

#[tokio::test]
async fn a_control_plane_from_before_a_recovery_deletes_no_stream() {
    let (mut fleet, backup) = with_shop(1).await;
    let stream = backup.shards[0].stream;
    for timeline in [1, 2] {
        assert_eq!(
            is_superseded(&*fleet.log, Timeline::new(timeline - 1)).await,
            Some(false)
        );
        let copy = TestDatabase::new(&backup).await;
        assert_eq!(
            begin_recovery(&*copy.store, &*fleet.log, fleet.clock.wall())
                .await
                .unwrap(),
            Timeline::new(timeline)
        );
        assert_eq!(
            is_superseded(&*fleet.log, Timeline::new(timeline - 1)).await,
            Some(true)
        );
    }
    let deleting = fleet.delete(SHOP).await;
    assert_eq!(fleet.detail_after(20, &deleting).await, "the log does not answer");
    assert!(fleet.has_stream(stream).await);
}

/// Takes the backup in the middle of operations, and lets one node answer with a state from in between.
#[tokio::test]
async fn any_backup_leads_to_the_states_that_the_nodes_have() {
    let seed = std::env::var("TENURE_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("TENURE_SEED={seed}");
    let (mut random, mut fleet, mut worlds) = (StdRng::seed_from_u64(seed), Fleet::new().await, Vec::new());
    fleet.add_node(4, "d").await;
    for _ in 0..60 {
        let name = ["a", "b", "c"][random.random_range(0..3)];
        let (cluster, node) = (
            format!("{CLUSTERS}/{name}"),
            format!("/v1/admin/nodes/data-{}/drain", random.random_range(1..=4)),
        );
        let (replicas, memory) = (random.random_range(1..=2), random.random_range(1..=8) << 25);
        match random.random_range(0..9) {
            0 | 1 => fleet.post(CLUSTERS, &json!({"name": name, "password": PASSWORD, "shards": 2, "replicas": replicas, "memory_bytes": memory})).await,
            2 => fleet.patch(&cluster, &json!({"replicas": replicas, "memory_bytes": memory})).await,
            3 => fleet.delete(&cluster).await,
            4 => fleet.post(&node, &json!({})).await,
            5 | 6 => fleet.delete(&node).await,
            7 => fleet.post(&format!("{cluster}/shards/0001/failover"), &json!({})).await,
            _ => fleet.post(&format!("{cluster}/password"), &json!({"action": "replace", "password": format!("{PASSWORD}{memory}")})).await,
        };
        fleet.second().await;
        worlds.push(fleet.world().await);
    }
    while !fleet.world().await.operations.is_empty() {
        let world = fleet.world().await;
        // With too many drained nodes, a move waits for the operator.
        if world
            .operations
            .iter()
            .flat_map(|operation| &operation.steps)
            .any(|step| step.detail.contains("no node qualifies"))
        {
            for node in 1..=4 {
                fleet.delete(&format!("/v1/admin/nodes/data-{node}/drain")).await;
            }
        }
        fleet.second().await;
    }
    for _ in 0..6 {
        let at = random.random_range(0..worlds.len());
        let mut recovered = Recovered::new(&worlds[at], &fleet).await;
        let writes = worlds[at]
            .operations
            .iter()
            .map(|operation| Write::PutOperation(operation.clone(), Expect::Absent));
        let writes = writes.collect();
        recovered.apply(Change { writes }).await;
        recovered.answer_all().await;
        recovered
            .answer(
                random.random_range(1..=4),
                &worlds[random.random_range(at..worlds.len())],
            )
            .await;
        let Some(world) = recovered.run().await else {
            panic!("{at}: {:?}", recovered.events("recovery-waiting").await)
        };
        for node in &world.nodes {
            // A node that was away can't tell whether it was drained since.
            let (found, expected) = (hosted(&world, node.id), hosted(&recovered.lost, node.id));
            assert_eq!((found.0, found.1), (expected.0, expected.1), "backup {at}");
        }
    }
}

#[tokio::test]
async fn a_resharding_is_adopted_from_any_backup_in_any_later_state() {
    let mut fleet = Fleet::with_two_shards().await;
    let mut backups = vec![fleet.world().await];
    for shards in [3, 1] {
        fleet.begin_resharding(shards).await;
        let mut phase = None;
        while fleet.phase().await.is_some() {
            fleet.step(true).await;
            let now = fleet.phase().await;
            if std::mem::replace(&mut phase, now) == now {
                continue;
            }
            for backup in &backups {
                let mut recovered = Recovered::new(backup, &fleet).await;
                recovered.answer_all().await;
                let world = recovered.run().await.unwrap();
                let [adopted, lost] = [&world, &recovered.lost].map(|world| hosted(world, NodeId::new(1)).0);
                assert_eq!(adopted, lost, "{now:?}");
                assert_eq!(world.clusters[0].id, backup.clusters[0].id);
                assert!(now.is_none() || world.operations.iter().any(|operation| operation.kind == "reshard"));
            }
            backups.push(fleet.world().await);
        }
    }
}

#[tokio::test]
async fn users_that_a_node_has_from_the_log_are_adopted_whatever_the_age_of_the_other_states() {
    for are_others_newer in [false, true] {
        let (fleet, backup) = with_shop(2).await;
        if are_others_newer {
            fleet.patch(SHOP, &json!({"memory_bytes": 1 << 30})).await;
        }
        let (mut recovered, node) = (Recovered::new(&backup, &fleet).await, NodeId::new(1));
        recovered.answer_all().await;
        let (mut state, users) = (
            desired(&backup, node),
            [tenure_types::User::new("default", Some([7; 32]))],
        );
        state.clusters[0].users = json!(users).to_string();
        state.clusters[0].users_generation = recovered.lost.generation + 1;
        let answer = Write::PutRecalled(Recalled {
            node,
            desired: state.encode_to_vec().into(),
        });
        recovered.apply(answer).await;
        assert_eq!(recovered.run().await.unwrap().clusters[0].users, users);
    }
}
