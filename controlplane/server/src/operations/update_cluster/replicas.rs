//! Replicas that a cluster gains or loses with another number of them.
//! Guarantees that a primary that serves stays, and that no replica that follows is removed while one that doesn't stays.

use std::collections::BTreeSet;

use tenure_control_model::{
    Cluster, Inventory, Members, PlacementRequest, Replica, ReplicaState, Shard, Write, complete,
};

use crate::operations::waits::follows;
use crate::service::{ApiError, Code};
use crate::view::View;

/// Returns the writes that add the replicas which the shards lack.
pub(super) fn additions(view: &View, cluster: &Cluster) -> Result<Vec<Write>, ApiError> {
    let shards = || view.shards_of(cluster.id);
    let nodes = |shard: &Shard, state| {
        let replicas = view.replicas_of(shard.id).filter(|replica| replica.state == state);
        replicas.map(|replica| replica.node).collect()
    };
    let members = Vec::from_iter(shards().map(|shard| Members {
        existing: nodes(shard, ReplicaState::Wanted),
        excluded: nodes(shard, ReplicaState::Leaving),
    }));
    let request = PlacementRequest {
        engine_min: shards().map(|shard| view.engine_needed(shard)).max().unwrap_or(0),
        ..PlacementRequest::of(cluster)
    };
    let placed = complete(&Inventory::of(view, |node| view.is_alive(node.id)), &request, &members);
    let placed = placed.map_err(|no_capacity| {
        let (replicas, nodes) = (usize::from(cluster.spec.replicas), no_capacity.nodes);
        let detail = if replicas >= nodes {
            format!(
                "{replicas} replicas and the primary need {} nodes, but the platform has {nodes}",
                replicas + 1
            )
        } else {
            format!("for its new replicas, {no_capacity}")
        };
        ApiError::new(Code::NoCapacity, detail)
    })?;
    let added = shards()
        .zip(placed)
        .flat_map(|(shard, placed)| placed.into_iter().map(|placed| placed.added(shard.id, view.now)));
    Ok(added.collect())
}

/// Returns the writes that remove the replicas which the shards have too many.
pub(super) fn removals(view: &View, cluster: &Cluster) -> Vec<Write> {
    let mut writes = Vec::new();
    for shard in view.shards_of(cluster.id) {
        let members = best_first(view, shard);
        let Some(([best, ..], surplus)) = members.split_at_checked(usize::from(cluster.spec.replicas) + 1) else {
            continue;
        };
        writes.extend(surplus.iter().map(|replica| replica.removed(view.now)));
        if surplus.iter().any(|replica| replica.node == shard.preferred) {
            writes.push(Write::shard(Shard {
                preferred: best.node,
                ..shard.clone()
            }));
        }
    }
    writes
}

/// Returns the members of a shard in the order in which they are kept: the primary, then those that follow, each in another zone if
/// possible. The oldest win, so that a change back removes the replicas that were added.
fn best_first<'v>(view: &'v View, shard: &Shard) -> Vec<&'v Replica> {
    let owner = view.owned(shard).map(|(_, owner)| owner.node);
    let rank = |replica: &Replica| {
        let is_primary = owner == Some(replica.node) && view.may_be_heard(shard);
        (
            !is_primary,
            !follows(view, shard, replica.node),
            !view.is_alive(replica.node),
        )
    };
    let mut members = Vec::from_iter(view.members_of(shard.id));
    members.sort_by_key(|replica| (rank(replica), replica.since));
    let mut zones = BTreeSet::new();
    let shares_zone = |replica: &'v Replica| (!zones.insert(view.zone_of(replica.node)), replica);
    let mut members = Vec::from_iter(members.into_iter().map(shares_zone));
    members.sort_by_key(|(shares_zone, replica)| (rank(replica), *shares_zone));
    members.into_iter().map(|(_, replica)| replica).collect()
}
