//! Moves: the only way to migrate a replica to another node while its shard serves.
//!
//! 1. Add the new replica. Its row names the old one.
//! 2. Wait until it follows, and until the nodes that forward clients know it.
//! 3. If the old replica is the primary, hand the shard over.
//! 4. Remove the old replica, or retire it in cluster mode.
//!
//! Guarantees that a move never reduces the number of followers. Operations only do step 1. `progress` derives the rest from rows and
//! reports, so a crash needs no recovery. A move holds no lock: the tenant can change or delete the cluster meanwhile.

mod progress;

use tenure_admin as api;
use tenure_control_model::{
    Event, Expect, Inventory, NoCapacity, Placed, PlacementRequest, Replaces, Replica, Shard, ShardId, Write,
    replacement,
};
use tenure_types::NodeId;

pub(crate) use self::progress::{abort, finish, in_progress, plan};
use crate::text::data_node;
use crate::view::View;

/// Maximum number of moves that a request plans.
pub(crate) const PLANNED_MAX: usize = 500;

/// Default number of concurrent moves per operation. Each loads a snapshot, which takes CPU time and bandwidth.
pub(crate) const PARALLEL_DEFAULT: u8 = 4;
pub(crate) const PARALLEL_MAX: u8 = 32;

/// Planner of several moves, which accounts for the resources of those already planned.
pub(crate) struct Planner<'v> {
    view: &'v View,
    inventory: Inventory,
    /// Shard, old node and new node of each move so far.
    planned: Vec<(ShardId, NodeId, NodeId)>,
}

/// Nodes to which a replica may move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// Any node; in a zone without another replica of the shard if possible.
    Anywhere,
    /// Any node that doesn't reduce the number of the shard's zones.
    KeepingZones,
    Node(NodeId),
}

/// Planned move.
pub(crate) struct Move<'v> {
    pub(crate) shard: &'v Shard,
    pub(crate) from: NodeId,
    pub(crate) to: Placed,
}

impl<'v> Planner<'v> {
    pub(crate) fn new(view: &'v View) -> Self {
        Self::with(view, view.inventory())
    }

    pub(crate) fn with(view: &'v View, inventory: Inventory) -> Self {
        Self {
            view,
            inventory,
            planned: Vec::new(),
        }
    }

    /// Finds a node for the shard's replica on `from`, and reserves its resources for later calls.
    pub(crate) fn place(&mut self, shard: &'v Shard, from: NodeId, target: Target) -> Result<Move<'v>, NoCapacity> {
        let view = self.view;
        let planned = || self.planned.iter().filter(|(of, ..)| *of == shard.id);
        let after = |node| {
            planned()
                .find(|(_, old, _)| *old == node)
                .map_or(node, |(.., new)| *new)
        };
        let others = view.future_members_of(shard.id).filter(|replica| replica.node != from);
        let others = Vec::from_iter(others.map(|replica| after(replica.node)));
        let mut excluded = Vec::from_iter(view.replicas_of(shard.id).map(|replica| replica.node));
        if let Target::Node(to) = target {
            excluded.extend(view.nodes.iter().map(|node| node.id).filter(|node| *node != to));
        }
        // The target must have enough memory to wake a sleeping shard.
        let small = view
            .nodes
            .iter()
            .filter(|node| node.memory_bytes < view.reserved_bytes(shard));
        excluded.extend(small.map(|node| node.id).filter(|_| view.is_asleep(shard)));
        let shares_zone = others.iter().any(|node| view.zone_of(*node) == view.zone_of(from));
        let request = PlacementRequest {
            engine_min: view.engine_needed(shard),
            // Zones that have no other replica are preferred in any case.
            may_share_zones: target != Target::KeepingZones || shares_zone,
            memory_bytes: view.promised_bytes(shard),
            ..PlacementRequest::of(view.cluster(shard.cluster).ok_or_else(NoCapacity::default)?)
        };
        let to = replacement(&self.inventory, &request, &others, &excluded)?;
        let to = self.inventory.with_old_address(shard.id, to);
        self.inventory.reserve(&request, &to);
        self.planned.push((shard.id, from, to.node));
        Ok(Move { shard, from, to })
    }
}

impl Move<'_> {
    /// Returns the writes that begin the move, valid only for this view's generation. `because`: the reason, such as `data-1 is drained`.
    pub(crate) fn begin(self, view: &View, because: &str) -> [Write; 3] {
        let Self { shard, from, to } = self;
        let message = format!("moves from {} to {}: {because}", data_node(from), data_node(to.node));
        let new = Replica {
            replaces: Some(Replaces {
                node: from,
                generation: view.generation + 1,
            }),
            why: format!("{because}; {}", to.why),
            ..to.replica(shard.id, view.now)
        };
        [
            Write::ExpectGeneration(view.generation),
            event(view, "replica-moving", shard, new.node, &message),
            Write::PutReplica(new, Expect::Absent),
        ]
    }
}

/// Returns an event whose message begins with the path of the shard.
pub(crate) fn event(view: &View, kind: &str, shard: &Shard, node: NodeId, message: &str) -> Write {
    let message = format!("{} {message}", view.path_of(shard));
    Write::AddEvent(Event {
        shard: Some(shard.id),
        node: Some(node),
        ..view.event(kind, view.cluster(shard.cluster), message)
    })
}

/// Returns a planned move for a response.
pub(crate) fn show(view: &View, kind: api::MoveKind, shard: &Shard, from: NodeId, to: NodeId) -> api::Move {
    api::Move {
        kind,
        shard: view.path_of(shard),
        from: data_node(from),
        to: data_node(to),
    }
}
