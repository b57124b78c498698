//! Measures how long each data node has been silent, and adds events when a node is lost and when it returns.
//! The silence is measured by this process's own clock. It starts at zero after a start, after a failed pass and after
//! this process was suspended: reports may have been missed until then. The state at the start causes no event.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_control_model::{Change, Event, Node, Table, Write};
use tenure_types::{BootTime, NodeId, WallTime};

use crate::text::data_node;
use crate::view::View;

/// Maximum gap between two passes. A larger one means that this process was suspended.
const PASS_GAP_MAX: Duration = Duration::from_secs(2);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Presence {
    /// Time of the last pass. `None` if it failed, or before the first.
    last_pass: Option<BootTime>,
    /// Start of the passes without a gap.
    watching_since: Option<BootTime>,
    /// Last contact according to each node's row, and the time at which this process first read that value.
    seen: BTreeMap<NodeId, (WallTime, BootTime)>,
    /// Whether each node was alive in the last pass.
    alive: BTreeMap<NodeId, bool>,
}

impl Presence {
    /// Returns for how long each node has been silent.
    pub(super) fn silences(&mut self, nodes: &Table<Node>, now: BootTime) -> BTreeMap<NodeId, Duration> {
        let was_suspended = self.last_pass.is_none_or(|last| now.elapsed_since(last) > PASS_GAP_MAX);
        if was_suspended {
            self.seen.clear();
            self.watching_since = Some(now);
        }
        self.last_pass = Some(now);
        let mut silences = BTreeMap::new();
        for node in nodes {
            let known = self.seen.entry(node.id).or_insert((node.seen_at, now));
            if known.0 != node.seen_at {
                *known = (node.seen_at, now);
            }
            silences.insert(node.id, now.elapsed_since(known.1));
        }
        silences
    }

    /// Returns for how long this process has been watching without a gap.
    pub(super) fn watching_for(&self, now: BootTime) -> Duration {
        self.watching_since
            .map_or(Duration::ZERO, |since| now.elapsed_since(since))
    }

    /// Restarts the measurement after a failed pass.
    pub(super) fn reset(&mut self) {
        self.last_pass = None;
    }

    /// Forgets which nodes were alive, while another control plane adds the events.
    pub(super) fn forget_states(&mut self) {
        self.alive.clear();
    }

    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let mut changes = Vec::new();
        for node in &view.nodes {
            let is_alive = view.is_alive(node.id);
            if !is_alive && !view.is_dead(node.id) && !self.alive.contains_key(&node.id) {
                // The node has had no time to connect to this process.
                continue;
            }
            let (kind, message) = match (self.alive.insert(node.id, is_alive), is_alive) {
                (Some(true), false) => ("node-lost", "is not responding"),
                (Some(false), true) => ("node-back", "is responding again"),
                _ => continue,
            };
            let event = Event {
                node: Some(node.id),
                ..view.event(kind, None, format!("{} {message}", data_node(node.id)))
            };
            changes.push(Change::from(Write::AddEvent(event)));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{before, events_in, observed, world};

    #[test]
    fn the_silence_of_a_node_counts_only_while_this_process_watches() {
        let at = |millis: u64| BootTime::from_nanos(1_000_000_000_000 + millis * 1_000_000);
        let mut nodes = world().nodes;
        nodes.truncate(1);
        let mut presence = Presence::default();
        let silent = |presence: &mut Presence, nodes: &Table<Node>, millis| {
            let silences = presence.silences(nodes, at(millis));
            silences[&nodes[0].id].as_millis()
        };
        nodes[0].seen_at = before(600_000);
        assert_eq!(
            silent(&mut presence, &nodes, 0),
            0,
            "silence before the start does not count"
        );
        assert_eq!(silent(&mut presence, &nodes, 1500), 1500);
        nodes[0].seen_at = before(500_000);
        assert_eq!(silent(&mut presence, &nodes, 1600), 0, "it has reported");
        assert_eq!(silent(&mut presence, &nodes, 3000), 1400);
        assert_eq!(silent(&mut presence, &nodes, 60_000), 0, "this process was suspended");
        assert_eq!(silent(&mut presence, &nodes, 61_000), 1000);
        presence.reset();
        assert_eq!(silent(&mut presence, &nodes, 61_100), 0, "a pass failed");
    }

    #[test]
    fn a_gap_between_passes_restarts_the_measurement() {
        let at = |millis: u64| BootTime::from_nanos(1_000_000_000_000 + millis * 1_000_000);
        let mut presence = Presence::default();
        let mut watching_for = |millis, fails| {
            if fails {
                presence.reset();
            }
            presence.silences(&Table::default(), at(millis));
            presence.watching_for(at(millis)).as_millis()
        };
        assert_eq!(watching_for(0, false), 0, "it has just started");
        assert_eq!(watching_for(2000, false), 2000);
        assert_eq!(watching_for(4000, false), 4000);
        assert_eq!(watching_for(64_000, false), 0, "it was suspended");
        assert_eq!(watching_for(65_000, false), 1000);
        assert_eq!(watching_for(65_100, true), 0, "a pass failed");
    }

    #[test]
    fn events_are_added_when_a_node_is_lost_and_when_it_returns() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut presence = Presence::default();
        world.nodes[2].seen_at = before(60_000);
        let mut messages = |world: &_| {
            let changes = presence.plan(&View::of(world, &observed, &options));
            events_in(changes).map(|event| event.message).collect::<Vec<_>>()
        };
        assert!(messages(&world).is_empty(), "it was silent at the start");
        world.nodes[0].seen_at = before(3001);
        assert_eq!(messages(&world), ["data-1 is not responding"]);
        assert!(messages(&world).is_empty());
        world.nodes[0].seen_at = before(0);
        assert_eq!(messages(&world), ["data-1 is responding again"]);
    }
}
