//! Data nodes and a log that obey their desired states, one second at a time, around the real reconcilers.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use serde_json::{Value, json};
use tenure_control_model::{
    Change, NodePolicy, NodeReport, Phase, Replica, ReplicaSeen, ReplicaState, Shard, ShardId, Stage, Standing,
    StreamSeen, World, Write,
};
use tenure_control_store::{Store, StoreError};
use tenure_types::{Clock, Epoch, NodeId, Portion, StreamId};
use tokio::sync::watch;

use super::platform::{CLUSTERS, PASSWORD, Reply, TestPlatform, owner_of};
use crate::Observed;
use crate::reconcile::Reconcilers;
use crate::testing::log_status;

/// Number of seconds after which a test counts as stuck.
const SECONDS_MAX: usize = 600;

/// Platform with the tenant `demo`, whose nodes have 4 GiB.
pub(super) struct Fleet {
    platform: TestPlatform,
    reconcilers: Reconcilers,
    /// Nodes that do nothing.
    pub(super) dead: BTreeSet<u64>,
    /// Nodes that serve, but don't reach the control plane.
    pub(super) cut_off: BTreeSet<u64>,
    /// Nodes whose new replicas never finish loading.
    pub(super) slow: BTreeSet<u64>,
    /// Whether nodes never finish loading plugins.
    pub(super) lacks_plugins: bool,
    /// Whether primaries ignore the order to hand over.
    pub(super) keeps_epochs: bool,
    /// Number of clients that each node forwards. A drained node loses one a second.
    pub(super) clients: BTreeMap<u64, u64>,
    /// Memory that the keys of shards take, by name.
    pub(super) used: BTreeMap<String, u64>,
    /// Memory of the portions of parents, by name. The default is a byte each.
    pub(super) portions: BTreeMap<String, Vec<u64>>,
    /// Nodes whose tenants are busy: their reports of replicas stay as they were.
    pub(super) busy: BTreeSet<u64>,
    owners: BTreeMap<ShardId, (Epoch, NodeId)>,
    /// Replicas that nodes host, and whether they have loaded their data.
    hosted: BTreeMap<(ShardId, NodeId), bool>,
    /// Number of changes of a primary that were ordered.
    pub(super) handovers: usize,
    seconds: usize,
}

impl Deref for Fleet {
    type Target = TestPlatform;

    fn deref(&self) -> &TestPlatform {
        &self.platform
    }
}

impl Fleet {
    /// Starts with three nodes in the zones a, b and c.
    pub(super) async fn new() -> Self {
        let platform = TestPlatform::with_demo().await;
        let mut fleet = Self {
            reconcilers: reconcilers(&platform.shared),
            platform,
            dead: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            slow: BTreeSet::new(),
            lacks_plugins: false,
            keeps_epochs: false,
            clients: BTreeMap::new(),
            used: BTreeMap::new(),
            portions: BTreeMap::new(),
            busy: BTreeSet::new(),
            owners: BTreeMap::new(),
            hosted: BTreeMap::new(),
            handovers: 0,
            seconds: 0,
        };
        fleet.second().await;
        fleet
    }

    pub(super) async fn create(&mut self, name: &str, shards: u16, replicas: u8, mib: u64) {
        let body = json!({"name": name, "password": PASSWORD, "tls": false, "shards": shards, "replicas": replicas, "memory_bytes": mib << 20});
        let reply = self.post(CLUSTERS, &body).await;
        assert_eq!(self.finish(&reply).await["state"], "SUCCEEDED");
    }

    /// Whether the log has a stream.
    pub(super) async fn has_stream(&self, stream: StreamId) -> bool {
        let answer = self.shared.log.describe(vec![stream]).next().await;
        answer.unwrap().outcome.unwrap().is_some()
    }

    /// Loses all that the control plane has in memory.
    pub(super) fn restart_control(&mut self) {
        self.reconcilers = reconcilers(&self.platform.shared);
    }

    /// Returns the operation that a request has started, once it has ended.
    pub(super) async fn finish(&mut self, reply: &Reply) -> Value {
        while self.operation(reply).await["finished_at"].is_null() {
            self.second().await;
        }
        self.operation(reply).await
    }

    pub(super) async fn operation(&self, reply: &Reply) -> Value {
        // Some responses are the operation itself.
        let id = reply.body.get("operation").unwrap_or(&reply.body)["id"]
            .as_str()
            .expect(&reply.text);
        self.get(&format!("/v1/operations/{id}")).await.body
    }

    pub(super) async fn cancel(&self, reply: &Reply) {
        let id = reply.body["operation"]["id"].as_str().unwrap();
        assert_eq!(
            self.post(&format!("/v1/operations/{id}/cancel"), &json!({})).await.is(),
            (200, "")
        );
    }

    /// Returns the detail of the step at which an operation is after this many seconds.
    pub(super) async fn detail_after(&mut self, seconds: usize, reply: &Reply) -> String {
        for _ in 0..seconds {
            self.second().await;
        }
        let operation = self.operation(reply).await;
        let step = operation["steps"]
            .as_array()
            .unwrap()
            .iter()
            .find(|step| step["state"] == "RUNNING");
        step.map_or("ended", |step| step["detail"].as_str().unwrap()).to_owned()
    }

    /// Returns the nodes of each shard, such as `1*2 23*`. The primary has a star.
    pub(super) async fn layout(&self) -> String {
        let world = self.world().await;
        let of_shard = |shard: &Shard| {
            let owner = self.owners.get(&shard.id).map(|(_, owner)| *owner);
            let star = |node| if owner == Some(node) { "*" } else { "" };
            String::from_iter(
                world
                    .members_of(shard.id)
                    .map(|replica| format!("{}{}", replica.node.get(), star(replica.node))),
            )
        };
        Vec::from_iter(world.shards.iter().map(of_shard)).join(" ")
    }

    /// Lets the nodes act and report, then the control plane. Checks what has to hold at all times.
    pub(super) async fn second(&mut self) {
        self.try_second().await.unwrap();
    }

    pub(super) async fn try_second(&mut self) -> Result<(), StoreError> {
        self.clock.advance(Duration::from_secs(1));
        self.seconds += 1;
        assert!(self.seconds < SECONDS_MAX, "stuck: {:?}", self.world().await.operations);
        let world = self.world().await;
        self.host(&world);
        let mut observed = Observed {
            log: Some(log_status(Some(NodeId::new(1)))),
            ..Observed::default()
        };
        for shard in &world.shards {
            observed
                .streams
                .extend(self.own(&world, shard).map(|seen| (shard.stream, seen)));
        }
        self.observed.send_replace(Arc::new(observed));
        let mut writes = Vec::new();
        for node in &world.nodes {
            if self.is_connected(node.id) {
                let clients = self.clients.entry(node.id.get()).or_default();
                *clients = clients.saturating_sub((node.policy == NodePolicy::Drained).into());
                writes.push(Write::RenewNode(node.id, self.clock.wall()));
                writes.push(Write::PutReport(self.report(&world, node.id)));
            }
        }
        self.store.apply(Change { writes }).await.unwrap();
        let passed = self.reconcilers.pass().await;
        self.check(&self.world().await);
        passed
    }

    fn is_connected(&self, node: NodeId) -> bool {
        !self.dead.contains(&node.get()) && !self.cut_off.contains(&node.get())
    }

    fn host(&mut self, world: &World) {
        let before = std::mem::take(&mut self.hosted);
        self.hosted.extend(
            before
                .iter()
                .filter(|((_, node), _)| self.cut_off.contains(&node.get())),
        );
        for Replica { shard, node, state, .. } in &world.replicas {
            if *state == ReplicaState::Wanted && self.is_connected(*node) {
                let has_loaded = |has_loaded: &bool| *has_loaded || !self.slow.contains(&node.get());
                self.hosted
                    .insert((*shard, *node), before.get(&(*shard, *node)).is_some_and(has_loaded));
            }
        }
    }

    /// Changes the owner of a shard if it is gone or was told to hand over.
    fn own(&mut self, world: &World, shard: &Shard) -> Option<StreamSeen> {
        let follows = |node: &NodeId| self.hosted.get(&(shard.id, *node)) == Some(&true);
        let owned = self.owners.get(&shard.id).copied();
        if shard.is_retired() || shard.lineage.stage == Stage::Next && !is_sealing(world, shard) {
            return None;
        }
        let is_told = owned.is_some_and(|(epoch, owner)| shard.give_up == Some(epoch) && self.is_connected(owner));
        let is_told = is_told && !self.keeps_epochs;
        if is_told || owned.is_none_or(|(_, owner)| !follows(&owner)) {
            let members = world.members_of(shard.id).map(|replica| replica.node);
            if let Some(next) = std::iter::once(shard.preferred).chain(members).find(follows) {
                let epoch = owned.map_or(Epoch::new(1), |(epoch, _)| epoch.next().unwrap());
                self.owners.insert(shard.id, (epoch, next));
                self.handovers += usize::from(is_told);
            }
        }
        let (epoch, owner) = *self.owners.get(&shard.id)?;
        Some(StreamSeen {
            owned: Some((epoch, owner_of(owner))),
            silent: Duration::from_secs(if follows(&owner) { 0 } else { 60 }),
            ..self.stream_seen(shard, owner)
        })
    }

    fn report(&self, world: &World, node: NodeId) -> NodeReport {
        let seen = |shard: &Shard| {
            if self.busy.contains(&node.get()) {
                return world.last_report(node)?.replica(shard.stream).cloned();
            }
            let (epoch, owner) = self.owners.get(&shard.id).copied().unzip();
            let standing = match *self.hosted.get(&(shard.id, node))? {
                false => Standing::Loading,
                true if shard.has_ended() || shard.lineage.stage == Stage::Current && is_sealing(world, shard) => {
                    Standing::Sealed
                }
                true if owner == Some(node) => Standing::Primary,
                true => Standing::Replica,
            };
            let standing_seen = crate::testing::seen(node.get(), 1, standing);
            let memory_bytes = *self.used.get(&shard.name).unwrap_or(&standing_seen.memory_bytes);
            let cluster = world.cluster(shard.cluster)?;
            let (held, lower) = (cluster.held_spec().memory_bytes, cluster.spec.memory_bytes);
            let fits = standing != Standing::Primary || memory_bytes <= lower;
            let sizes = self.portions.get(&shard.name);
            let portion = |index: usize| Portion {
                bytes: sizes.map_or(1, |sizes| sizes[index]),
                bytes_max: shard.portion_bytes_max.get(index).copied(),
            };
            let children = world
                .children_of(shard)
                .filter(|_| shard.lineage.stage == Stage::Current);
            Some(ReplicaSeen {
                limit_bytes: Some(if fits { held.min(lower) } else { held }),
                portions: (0..children.count()).map(portion).collect(),
                stream: shard.stream,
                incarnation: owner_of(node).incarnation,
                epoch: epoch.unwrap_or(Epoch::new(0)),
                memory_bytes,
                ..standing_seen
            })
        };
        NodeReport {
            at: self.clock.wall(),
            generation: world.generation,
            applied_generation: world.generation,
            forwarded_clients: self.clients[&node.get()],
            loads: Vec::new().into(),
            plugins: self
                .plugins_seen(world)
                .into_iter()
                .filter(|_| !self.lacks_plugins)
                .collect(),
            ..crate::testing::report(node.get(), world.shards.iter().filter_map(seen).collect())
        }
    }

    fn check(&self, world: &World) {
        for shard in &world.shards {
            let Some(spec) = world.spec_of(shard) else { continue };
            let path = world.path_of(shard);
            let members = Vec::from_iter(world.members_of(shard.id).map(|replica| replica.node));
            // Otherwise the cluster is being deleted.
            if !members.is_empty() {
                let owner = self.owners.get(&shard.id).map(|(_, owner)| *owner);
                let serving = owner.filter(|owner| self.hosted.get(&(shard.id, *owner)) == Some(&true));
                assert!(
                    serving.is_none_or(|owner| members.contains(&owner)),
                    "{path} lost its primary"
                );
                assert!(members.contains(&shard.preferred), "{path}");
                assert!(
                    world.settled_members_of(shard.id).count() > spec.replicas.into(),
                    "{path}"
                );
                let mut moves = world.members_of(shard.id).filter_map(|new| new.replaces);
                assert!(moves.all(|replaces| members.contains(&replaces.node)), "{path}");
            }
        }
        for node in world.nodes.iter().filter(|node| self.is_connected(node.id)) {
            let is_hosted = |replica: &&Replica| {
                replica.state == ReplicaState::Wanted || self.hosted.contains_key(&(replica.shard, node.id))
            };
            let hosted = world.replicas_on(node.id).filter(is_hosted);
            let reserved = |shard: &Shard| match shard.lineage.stage {
                Stage::Current => world.cluster(shard.cluster).unwrap().spec_of_nodes().reserved_bytes(),
                Stage::Next | Stage::Sealed | Stage::Retired { .. } => world.reserved_bytes(shard),
            };
            let bytes: u64 = hosted
                .filter_map(|replica| world.shard(replica.shard))
                .map(reserved)
                .sum();
            assert!(
                bytes <= node.memory_bytes,
                "{} may use more memory than it has",
                node.id
            );
        }
    }
}

fn is_sealing(world: &World, shard: &Shard) -> bool {
    let resharding = world.cluster(shard.cluster).unwrap().resharding;
    resharding.is_some_and(|resharding| resharding.phase == Phase::Sealing)
}

pub(super) fn reconcilers(shared: &crate::Shared) -> Reconcilers {
    Reconcilers::new(shared.clone(), watch::channel(None).0, watch::channel(None).0)
}
