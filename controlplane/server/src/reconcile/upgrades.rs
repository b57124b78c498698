//! Rolling upgrades of data nodes, replicas first: sends each node the engines of the others, and adds an event when a
//! node cannot follow a newer engine.
//! Guarantees that no node waits for one that is lost for good. A node that only this process cannot reach still counts. Nodes themselves
//! let older engines take over first; `failover` and `handover` choose owners for the control plane.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_control_model::{Change, Event, Node, NodePolicy, ReplicaSeen, Standing, Write};
use tenure_types::NodeId;
use tenure_wire::control_v1::{Engines, NodeEngine};

use super::replace::is_braked;
use crate::text::data_node;
use crate::view::View;

/// Time for which a silent node still counts as ready. After a restart of this process, a Service of Kubernetes needs seconds to lead here.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the engines of all nodes that are not lost, for the nodes.
pub(super) fn engines(view: &View) -> Engines {
    // A node that only this process cannot reach may still follow the log and take a shard. It counts as lost when its
    // replicas are replaced.
    let is_lost = |node: &Node| view.is_dead(node.id) && view.silence_of(node.id) > view.options.replace_after;
    let may_be_cut_off = is_braked(view);
    let engine = |node: &Node| NodeEngine {
        node: node.id.get(),
        engine_version: node.engine_version.into(),
        // Twice the node lease, so that a slow node does not appear and disappear in the topology that clients see.
        is_silent: !may_be_cut_off && view.is_dead(node.id) && view.silence_of(node.id) > view.options.node_lease * 2,
    };
    let nodes = view.nodes.iter().filter(|node| may_be_cut_off || !is_lost(node));
    let is_ready = |node: &Node| {
        let is_starting = (view.process(&data_node(node.id))).is_some_and(|process| !process.report.is_ready);
        let is_gone = view.is_dead(node.id) && view.silence_of(node.id) > RECONNECT_TIMEOUT;
        !is_gone && node.policy != NodePolicy::Drained && !is_starting
    };
    Engines {
        nodes: nodes.map(engine).collect(),
        none_is_ready: !view.nodes.iter().any(is_ready),
    }
}

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Upgrades {
    /// Nodes with a replica that cannot follow a newer engine. One event each, repeated after a restart of this process.
    outdated: BTreeSet<NodeId>,
}

impl Upgrades {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let mut changes = Vec::new();
        for node in view.nodes.iter().map(|node| node.id) {
            // The state of a silent node is unknown.
            let Some(report) = view.report_of(node) else {
                continue;
            };
            let is_outdated = |seen: &&ReplicaSeen| seen.standing == Standing::Outdated;
            let shards = report.replicas.iter().filter(is_outdated).count();
            if shards == 0 {
                self.outdated.remove(&node);
            } else if self.outdated.insert(node) {
                changes.push(event(view, node, shards));
            }
        }
        changes
    }
}

fn event(view: &View, node: NodeId, shards: usize) -> Change {
    let name = data_node(node);
    let message = format!("{name} cannot follow {shards} of its shards, which a newer engine writes: upgrade {name}");
    let event = Event {
        node: Some(node),
        ..view.event("node-outdated", None, message)
    };
    Change::from(Write::AddEvent(event))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{before, events_in, observed, replica_of, seen, world};
    use tenure_control_model::{LeftBehind, World};

    #[test]
    fn nodes_are_sent_the_engines_of_all_nodes_that_are_not_lost() {
        let (observed, options) = (observed(), Options::default());
        let sent = |view: &View| {
            let nodes = engines(view).nodes.into_iter();
            nodes.map(|node| (node.node, node.engine_version)).collect::<Vec<_>>()
        };
        let all = [(1, 1), (2, 2), (3, 1)];
        let silent = |nodes: &[usize], millis| {
            let mut world = world();
            world.nodes[1].engine_version = 2;
            for node in nodes {
                world.nodes[*node].seen_at = before(millis);
            }
            world
        };
        let lost = silent(&[2], 300_001);
        let mut view = View::of(&lost, &observed, &options);
        assert_eq!(sent(&view), [(1, 1), (2, 2)]);
        view.silences.clear();
        assert_eq!(sent(&view), all, "this process has not waited for it");
        let may_follow = silent(&[2], 300_000);
        assert_eq!(sent(&View::of(&may_follow, &observed, &options)), all);
        let most = silent(&[0, 1], 300_001);
        assert_eq!(
            sent(&View::of(&most, &observed, &options)),
            all,
            "this process may be cut off itself"
        );
    }

    /// Silent nodes are not advertised to clients, so a slow node must not count as silent.
    #[test]
    fn a_node_is_silent_only_after_twice_the_node_lease() {
        let (observed, options) = (observed(), Options::default());
        let silent = |nodes: &[usize], millis| {
            let mut world = world();
            for node in nodes {
                world.nodes[*node].seen_at = before(millis);
            }
            let sent = engines(&View::of(&world, &observed, &options)).nodes.into_iter();
            sent.filter(|node| node.is_silent)
                .map(|node| node.node)
                .collect::<Vec<_>>()
        };
        assert_eq!(silent(&[1], 6000), [0; 0]);
        assert_eq!(silent(&[1], 6001), [2]);
        assert_eq!(silent(&[0, 1], 6001), [0; 0], "this process may be cut off itself");
    }

    #[test]
    fn nodes_learn_that_none_is_ready_if_all_are_dead_drained_or_starting() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let none_is_ready = |world: &World| engines(&View::of(world, &observed, &options)).none_is_ready;
        world.nodes[0].seen_at = before(30_001);
        world.nodes[1].policy = NodePolicy::Drained;
        assert!(!none_is_ready(&world));
        let mut process = crate::testing::installed().process("data-3").unwrap().clone();
        process.report.is_ready = false;
        world.apply(&Write::PutProcess(process).into());
        assert!(none_is_ready(&world));
        world.nodes[0].seen_at = before(30_000);
        assert!(!none_is_ready(&world), "it may only have lost its session");
    }

    #[test]
    fn a_primary_leaves_behind_live_replicas_with_an_older_engine() {
        let left_behind = |engines: [u16; 3], standings: &[(usize, Standing)]| {
            let mut world = world();
            world.replicas.push(replica_of(1, 3));
            world.reports[2].replicas.push(seen(3, 1, Standing::Replica));
            for (node, engine) in world.nodes.iter_mut().zip(engines) {
                node.engine_version = engine;
            }
            for (node, standing) in standings {
                world.reports[*node].replicas[0].standing = *standing;
            }
            // Node 1 owns the shard, and is to hand it over to node 2.
            let may_own = |node: NodeId| node != NodeId::new(1);
            let left_behind = world.left_behind(&world.shards[0], NodeId::new(2), may_own);
            left_behind.map(|left_behind| left_behind.node.get())
        };
        assert_eq!(left_behind([1, 1, 1], &[]), None);
        assert_eq!(left_behind([1, 2, 1], &[]), Some(3));
        assert_eq!(left_behind([1, 2, 2], &[]), None, "the owner is upgraded last");
        assert_eq!(left_behind([2, 1, 2], &[]), None);
        for standing in [Standing::Outdated, Standing::Broken] {
            let standings = [(2, standing)];
            assert_eq!(left_behind([2, 2, 1], &standings), None, "it does not follow anyway");
        }
        let refusal = LeftBehind {
            node: NodeId::new(1),
            primary: NodeId::new(2),
        };
        assert_eq!(
            refusal.to_string(),
            "data-2 runs a newer engine than data-1, whose replica could not follow it any more: upgrade data-1 first"
        );
    }

    #[test]
    fn one_event_is_added_for_a_node_that_was_left_behind() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut upgrades = Upgrades::default();
        let mut messages = |world: &World| {
            let changes = upgrades.plan(&View::of(world, &observed, &options));
            events_in(changes).map(|event| event.message).collect::<Vec<_>>()
        };
        assert!(messages(&world).is_empty());
        world.reports[1].replicas[0] = seen(2, 1, Standing::Outdated);
        let message = "data-2 cannot follow 1 of its shards, which a newer engine writes: upgrade data-2";
        assert_eq!(messages(&world), [message]);
        assert!(messages(&world).is_empty());
        world.nodes[1].seen_at = before(60_000);
        assert!(messages(&world).is_empty());
        world.nodes[1].seen_at = before(200);
        assert!(messages(&world).is_empty(), "the event was added");
        world.reports[1].replicas[0] = seen(2, 1, Standing::Replica);
        assert!(messages(&world).is_empty());
        world.reports[1].replicas[0] = seen(2, 1, Standing::Outdated);
        assert_eq!(messages(&world), [message], "it was left behind again");
    }
}
