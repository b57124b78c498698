//! Replicas for tests that serve at once.

use std::rc::Rc;
use std::sync::Arc;

use futures::FutureExt;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_log::{Create, Fence, Log, MemoryLog, MemoryOptions};
use tenure_ownership::ENGINE_VERSION;
use tenure_ownership::life::Event;
use tenure_types::{Clock, Epoch, LeaseLength, NodeId};

use super::renew::renew_now;
use super::{Replica, ReplicaConfig, ReplicaParts, Services};
use crate::budget::{Budget, Limits};
use crate::clocks::Clocks;
use crate::layout::{ClusterLayout, ShardLayout};
use crate::node::Node;
use crate::plugin::{Natives, Plugins};
use crate::snapshots::Reading;
use crate::topology::Topology;

impl ReplicaParts {
    /// Returns the parts of a replica for the first shard of a cluster.
    pub(crate) fn for_tests(node: NodeId, cluster: ClusterLayout, clock: Arc<dyn Clock>, log: Arc<dyn Log>) -> Self {
        let budget = Budget::of(&Limits::for_tests(), Arc::default());
        let shard = &cluster.shards[0];
        Self {
            config: ReplicaConfig {
                node,
                zone: Arc::from("a"),
                shard_name: shard.name.clone(),
                stream: shard.stream,
                begins_with_snapshot: shard.begins_with_snapshot,
                restore_window: cluster.spec.restore_window_seconds > 0,
                engine_version: ENGINE_VERSION,
                slice_bytes_max: SLICE_BYTES_MAX,
                lease: LeaseLength::from_millis(1200).unwrap(),
            },
            plugins: Plugins::new(
                Rc::new(Natives::new()),
                Rc::clone(&budget),
                &crate::testing::attach(&cluster, &[]),
            ),
            services: Services {
                clock: Clocks::new(clock),
                log,
                snapshots: None,
                leases: Arc::default(),
                pulse: Arc::default(),
                node: Node::for_tests(Arc::new(true.into())),
                budget,
                meter: Arc::default(),
            },
            topology: Topology::new(cluster),
            compiler: crate::testing::compiler(),
            seed: 1,
            news: Rc::default(),
            predecessor: None,
        }
    }
}

impl ReplicaConfig {
    /// Makes this the configuration of another shard of the cluster.
    pub(super) fn set_shard(&mut self, shard: &ShardLayout) {
        (self.stream, self.shard_name) = (shard.stream, shard.name.clone());
        self.begins_with_snapshot = shard.begins_with_snapshot;
    }
}

impl Replica {
    /// Creates the primary of a cluster's first shard, with a log of its own. Turns are never committed, so held replies stay held.
    pub(crate) fn for_tests(cluster: ClusterLayout, clock: Arc<dyn Clock>) -> Rc<Self> {
        let shard = cluster.shards[0].clone();
        let stream = shard.stream;
        let create = Create::new(stream, cluster.tenant);
        let log = MemoryLog::new(Arc::clone(&clock), MemoryOptions::default());
        log.create(create).now_or_never().unwrap().unwrap();
        let replica = Self::new(ReplicaParts::for_tests(
            shard.primary,
            cluster,
            Arc::clone(&clock),
            Arc::new(log.clone()),
        ));
        let fence = Fence::by_control_plane(stream, Epoch::NONE, replica.owner(), replica.config.lease);
        let granted = log.fence(fence).now_or_never().unwrap().unwrap();
        replica.follow_for_tests();
        replica.advance(Event::Fencing);
        replica.begin_epoch(&granted, clock.boot());
        replica.loaded();
        replica.renew_for_tests();
        replica
    }

    /// Creates a follower on the second node of a cluster's first shard. Its stream is empty.
    pub(crate) fn follower_for_tests(cluster: ClusterLayout, clock: Arc<dyn Clock>) -> Rc<Self> {
        let log = MemoryLog::new(Arc::clone(&clock), MemoryOptions::default());
        let node = cluster.shards[0].replicas[1].node;
        let replica = Self::new(ReplicaParts::for_tests(node, cluster, clock, Arc::new(log)));
        let primary = replica.cluster().shards[0].primary;
        replica.topology.learn(replica.stream(), Epoch::new(1), primary);
        replica.follow_for_tests();
        replica.note_tail(replica.clock().boot(), None);
        replica
    }

    fn follow_for_tests(&self) {
        for event in [Event::Wanted, Event::Loaded, Event::CaughtUp] {
            self.advance(event);
        }
    }

    /// Makes the replica load, with this progress of a snapshot.
    pub(crate) fn load_for_tests(&self, snapshot: Reading) {
        self.advance(Event::Doubted);
        self.state.borrow_mut().start_loading(0).send_replace(Some(snapshot));
    }

    /// Renews the lease, like the worker.
    pub(crate) fn renew_for_tests(&self) {
        renew_now(self).now_or_never().unwrap();
    }
}
