//! Plan of a rebalance: first zones, then reserved memory, then primaries.
//! The load of a node is relative to its memory. A move is planned only if its target, with the move, is a tenth less loaded than its source
//! was. So the plan ends, and no later plan takes a move back. Guarantees that no shard ends up in fewer zones, and that only healthy
//! shards and nodes in service take part.

use std::collections::{BTreeMap, BTreeSet};

use tenure_admin::MoveKind;
use tenure_control_model::{Cluster, ClusterId, ClusterState, Shard};
use tenure_types::NodeId;

use super::{Planned, busy};
use crate::view::View;
use crate::waits::follows;

/// Factor by which the source of a move must be more loaded than its target will be.
const THRESHOLD: f64 = 1.1;

/// Returns at most `max` moves, in the order in which they have to begin.
pub(super) fn moves(view: &View, max: usize) -> Vec<Planned> {
    let mut plan = Plan::of(view);
    let mut moves = Vec::new();
    for next in [Plan::next_for_zones, Plan::next_for_memory, |plan: &Plan<'_>| {
        plan.next_for_primaries(|_| true)
    }] {
        moves.extend(plan.make_all(next, max - moves.len()));
    }
    moves
}

/// Returns at most `max` handovers to these nodes, of primaries that are not on their preferred nodes.
pub(super) fn displaced_primaries(view: &View, to: &BTreeSet<NodeId>, max: usize) -> Vec<Planned> {
    let mut plan = Plan::of(view);
    plan.shards
        .retain(|placement| placement.primary != placement.shard.preferred);
    plan.make_all(|plan| plan.next_for_primaries(|node| to.contains(&node)), max)
}

/// Placement after the moves so far.
struct Plan<'v> {
    view: &'v View,
    /// Shards that may move.
    shards: Vec<Placement<'v>>,
    reserved: Loads,
    primaries: Loads,
}

struct Placement<'v> {
    shard: &'v Shard,
    cluster: &'v Cluster,
    members: Vec<NodeId>,
    primary: NodeId,
    /// Nodes that a replica has moved from or to. No replica moves twice.
    moved: Vec<NodeId>,
    /// Whether its primary has changed already, or it has none because it sleeps.
    is_handed_over: bool,
}

/// One kind of load on the nodes in service.
#[derive(Clone)]
struct Loads {
    /// Load and memory of each node.
    nodes: BTreeMap<NodeId, (u64, u64)>,
    /// Number of shards that count, for clusters with several.
    of_clusters: BTreeMap<(ClusterId, NodeId), i64>,
}

impl<'v> Plan<'v> {
    fn of(view: &'v View) -> Self {
        let open = view.nodes.iter().filter(|node| view.is_open(node.id));
        let empty = Loads {
            nodes: open.map(|node| (node.id, (0, node.memory_bytes))).collect(),
            of_clusters: BTreeMap::new(),
        };
        let (mut shards, mut reserved, mut primaries) = (Vec::new(), empty.clone(), empty);
        for (shard, cluster) in view
            .shards
            .iter()
            .filter(|shard| !shard.has_ended())
            .filter_map(|shard| Some((shard, view.cluster(shard.cluster)?)))
        {
            let members = Vec::from_iter(view.future_members_of(shard.id).map(|replica| replica.node));
            let primary = view.owned(shard).map_or(shard.preferred, |(_, owner)| owner.node);
            for node in &members {
                reserved.add(cluster, *node, view.promised_bytes(shard));
            }
            let is_asleep = view.is_asleep(shard);
            primaries.add(cluster, primary, (!is_asleep).into());
            let is_healthy =
                (view.is_served(shard) || is_asleep) && members.iter().all(|node| follows(view, shard, *node));
            let is_settled = cluster.state == ClusterState::Active && cluster.resharding.is_none();
            if is_settled && is_healthy && busy(view, shard).is_none() {
                shards.push(Placement {
                    shard,
                    cluster,
                    members,
                    primary,
                    moved: Vec::new(),
                    is_handed_over: is_asleep,
                });
            }
        }
        Self {
            view,
            shards,
            reserved,
            primaries,
        }
    }

    /// Returns a move of a replica that shares its zone to a zone without one.
    fn next_for_zones(&self) -> Option<Planned> {
        let targets = self.reserved.lowest_first();
        self.shards.iter().find_map(|placement| {
            let sharing = placement
                .members
                .iter()
                .filter(|node| self.shares_zone(placement, **node, **node));
            let from = *sharing
                .filter(|node| !placement.moved.contains(node))
                .min_by_key(|node| **node == placement.primary)?;
            let is_apart =
                |to: &&NodeId| !self.shares_zone(placement, from, **to) && self.may_move(placement, from, **to);
            Some(placement.planned(MoveKind::Replica, from, *targets.iter().find(is_apart)?))
        })
    }

    fn next_for_memory(&self) -> Option<Planned> {
        let bytes = |placement: &Placement<'_>| self.view.promised_bytes(placement.shard);
        self.next(MoveKind::Replica, &self.reserved, bytes, |placement, from, to| {
            self.may_move(placement, from, to)
                && (!self.shares_zone(placement, from, to) || self.shares_zone(placement, from, from))
        })
    }

    fn next_for_primaries(&self, is_target: impl Fn(NodeId) -> bool) -> Option<Planned> {
        self.next(
            MoveKind::Primary,
            &self.primaries,
            |_| 1,
            |placement, from, to| {
                placement.primary == from
                    && is_target(to)
                    && placement.members.contains(&to)
                    && !placement.is_handed_over
                    && self.view.left_behind_by(placement.shard, to).is_none()
            },
        )
    }

    /// Returns an allowed move from the highest possible load to the lowest. Prefers one that spreads a cluster, then one that disturbs no
    /// primary, then the largest.
    fn next(
        &self,
        kind: MoveKind,
        loads: &Loads,
        weight: impl Fn(&Placement<'_>) -> u64,
        is_allowed: impl Fn(&Placement<'_>, NodeId, NodeId) -> bool,
    ) -> Option<Planned> {
        let nodes = loads.lowest_first();
        let pairs = nodes.iter().rev().flat_map(|from| nodes.iter().map(|to| (*from, *to)));
        let helps = |from, to, weight| loads.share(to, weight) * THRESHOLD <= loads.share(from, 0);
        pairs.filter(|(from, to)| helps(*from, *to, 1)).find_map(|(from, to)| {
            let allowed = self.shards.iter().filter(|placement| is_allowed(placement, from, to));
            let best = allowed
                .filter(|placement| helps(from, to, weight(placement)))
                .max_by_key(|placement| {
                    let count = |node| loads.of_clusters.get(&(placement.cluster.id, node)).unwrap_or(&0);
                    (count(from) - count(to), placement.primary != from, weight(placement))
                });
            Some(best?.planned(kind, from, to))
        })
    }

    fn may_move(&self, placement: &Placement<'_>, from: NodeId, to: NodeId) -> bool {
        let Placement {
            shard, members, moved, ..
        } = placement;
        members.contains(&from)
            && !members.contains(&to)
            && !moved.contains(&from)
            && !moved.contains(&to)
            && self.reserved.share(to, self.view.promised_bytes(placement.shard)) <= 1.0
            && self.view.engine_of(to) >= Some(self.view.engine_needed(shard))
    }

    /// Whether a member other than `member` is in the zone of `node`.
    fn shares_zone(&self, placement: &Placement<'_>, member: NodeId, node: NodeId) -> bool {
        let mut others = placement.members.iter().filter(|other| **other != member);
        others.any(|other| self.view.zone_of(*other) == self.view.zone_of(node))
    }

    /// Makes and returns at most `max` moves.
    fn make_all(&mut self, next: impl Fn(&Self) -> Option<Planned>, max: usize) -> Vec<Planned> {
        let made = std::iter::from_fn(|| next(self).inspect(|planned| self.make(*planned)));
        made.take(max).collect()
    }

    fn make(&mut self, Planned { kind, shard, from, to }: Planned) {
        for placement in self.shards.iter_mut().filter(|placement| placement.shard.id == shard) {
            let cluster = placement.cluster;
            if kind == MoveKind::Replica {
                placement.members.retain(|node| *node != from);
                placement.members.push(to);
                placement.moved.extend([from, to]);
                self.reserved
                    .shift(cluster, from, to, self.view.promised_bytes(placement.shard));
            }
            placement.is_handed_over |= kind == MoveKind::Primary;
            if placement.primary == from && !self.view.is_asleep(placement.shard) {
                placement.primary = to;
                self.primaries.shift(cluster, from, to, 1);
            }
        }
    }
}

impl Placement<'_> {
    fn planned(&self, kind: MoveKind, from: NodeId, to: NodeId) -> Planned {
        let shard = self.shard.id;
        Planned { kind, shard, from, to }
    }
}

impl Loads {
    fn add(&mut self, cluster: &Cluster, node: NodeId, weight: u64) {
        self.nodes
            .entry(node)
            .and_modify(|(load, _)| *load = load.saturating_add(weight));
        if cluster.spec.shards > 1 {
            *self.of_clusters.entry((cluster.id, node)).or_default() += 1;
        }
    }

    fn shift(&mut self, cluster: &Cluster, from: NodeId, to: NodeId, weight: u64) {
        self.add(cluster, to, weight);
        self.nodes
            .entry(from)
            .and_modify(|(load, _)| *load = load.saturating_sub(weight));
        self.of_clusters
            .entry((cluster.id, from))
            .and_modify(|count| *count -= 1);
    }

    /// Returns the load of a node with this much more, for each byte of its memory.
    fn share(&self, node: NodeId, more: u64) -> f64 {
        let (load, memory) = self.nodes.get(&node).copied().unwrap_or_default();
        load.saturating_add(more) as f64 / memory.max(1) as f64
    }

    fn lowest_first(&self) -> Vec<NodeId> {
        let mut nodes = Vec::from_iter(self.nodes.keys().copied());
        nodes.sort_by(|one, other| self.share(*one, 0).total_cmp(&self.share(*other, 0)));
        nodes
    }
}
