//! Replicas that a cluster gains or loses with another number of them, and those that have to move with more memory.
//! Guarantees that a primary that serves stays, and that no replica that follows is removed while one that doesn't stays.

use std::collections::{BTreeMap, BTreeSet};

use tenure_admin::reason;
use tenure_control_model::{
    Cluster, Members, PlacementRequest, Replica, ReplicaState, Shard, Standing, Write, complete, size,
};

use crate::moves::{Move, Planner, Target};
use crate::service::{ApiError, Code};
use crate::text::data_node;
use crate::view::View;
use crate::waits::follows;

/// Returns the writes that add the replicas which the shards lack.
pub(super) fn additions(view: &View, cluster: &Cluster) -> Result<Vec<Write>, ApiError> {
    let shards = || view.shards_of(cluster.id);
    let members = Vec::from_iter(shards().map(|shard| {
        let existing = Vec::from_iter(view.future_members_of(shard.id).map(|replica| replica.node));
        let all = view.replicas_of(shard.id).map(|replica| replica.node);
        let excluded = all.filter(|node| !existing.contains(node)).collect();
        Members { existing, excluded }
    }));
    let request = PlacementRequest {
        engine_min: shards().map(|shard| view.engine_needed(shard)).max().unwrap_or(0),
        ..PlacementRequest::of(cluster)
    };
    let mut inventory = view.inventory();
    let placed = complete(&inventory, &request, &members);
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
        ApiError::not_placed(&no_capacity, detail)
    })?;
    placed
        .iter()
        .flatten()
        .for_each(|placed| inventory.reserve(&request, placed));
    let add = |shard: &Shard, placed| inventory.with_old_address(shard.id, placed).added(shard.id, view.now);
    let added = shards()
        .zip(placed)
        .flat_map(|(shard, placed)| placed.into_iter().map(|placed| add(shard, placed)));
    Ok(added.collect())
}

/// Returns the writes that give each replica a port of its own, which cluster mode needs. Only a single shard can lack them.
pub(super) fn own_ports(view: &View, cluster: &Cluster) -> Result<Vec<Write>, ApiError> {
    let own_port = |replica: &Replica| {
        let port = view.inventory().free_port(replica.node, &PlacementRequest::of(cluster));
        let port = port.ok_or_else(|| {
            let node = data_node(replica.node);
            let detail = format!(
                "in cluster mode each replica needs a port of its own, but {node} has none free: ask the operator to give it more, or for \
                 `tenure port free`"
            );
            ApiError::new(Code::NoCapacity, detail).because(reason::NO_PORT)
        })?;
        Ok(Write::replica(Replica {
            port,
            shares_port: false,
            ..replica.clone()
        }))
    };
    let sharing = view
        .members_of_cluster(cluster.id)
        .filter(|replica| replica.shares_port);
    sharing.map(own_port).collect()
}

/// Returns the replicas that have to leave their nodes, each with the bytes that its node lacks. Those that are going anyway come
/// first, and primaries last.
pub(super) fn too_large<'v>(view: &'v View, cluster: &Cluster) -> Vec<(&'v Shard, &'v Replica, u64)> {
    let inventory = view.inventory();
    let lacking = inventory
        .memory()
        .map(|node| (node.node, node.promised_bytes.saturating_sub(node.bytes)));
    let mut lacking = BTreeMap::from_iter(lacking);
    let shards = view.shards_of(cluster.id);
    let mut all =
        Vec::from_iter(shards.flat_map(|shard| view.replicas_of(shard.id).map(move |replica| (shard, replica))));
    all.sort_by_key(|(shard, replica)| {
        let is_primary = view.owned(shard).is_some_and(|(_, owner)| owner.node == replica.node);
        (!is_going(view, replica), is_primary)
    });
    let lacks = |(shard, replica): (&'v Shard, &'v Replica)| {
        let bytes = lacking.entry(replica.node).or_default();
        // A sleeping replica counts for less memory, but must still fit when it wakes.
        let node_bytes = view.node(replica.node).map_or(0, |node| node.memory_bytes);
        *bytes = view.reserved_bytes(shard).saturating_sub(node_bytes).max(*bytes);
        let before = std::mem::replace(bytes, bytes.saturating_sub(view.promised_bytes(shard)));
        (before > 0).then_some((shard, replica, before))
    };
    all.into_iter().filter_map(lacks).collect()
}

/// Checks that the nodes have room for a cluster that a change keeps from sleeping, for good or for a while. A node holds the memory of such a
/// replica without asking, so it must not be overcommitted.
pub(super) fn check_room_to_stay_awake(view: &View, changed: &View, cluster: &Cluster) -> Result<(), ApiError> {
    let mut shards = view.shards_of(cluster.id);
    if view.options.sleep_overcommit.get() == 1
        || !shards.any(|shard| view.can_sleep(shard) && !changed.can_sleep(shard))
    {
        return Ok(());
    }
    let has_room = |shard, replica: &Replica| {
        let seen = view.seen(shard, replica.node);
        seen.is_some_and(|seen| matches!(seen.standing, Standing::Primary | Standing::Replica))
    };
    let mut lacking = too_large(changed, cluster).into_iter();
    let Some((shard, replica, bytes)) = lacking.find(|(shard, replica, _)| !has_room(shard, replica)) else {
        return Ok(());
    };
    let (node, bytes, name) = (data_node(replica.node), size(bytes), &shard.name);
    let detail = format!(
        "the change keeps the cluster awake, and {node} lacks {bytes} for shard {name}: wake it first with any command, which moves it to a node with room"
    );
    Err(ApiError::new(Code::NoCapacity, detail))
}

fn is_going(view: &View, replica: &Replica) -> bool {
    replica.state == ReplicaState::Leaving || view.successor_of(replica).is_some()
}

/// Plans the moves of the replicas that are too large for their nodes. One that is still arriving has to wait.
pub(super) fn moves<'v>(view: &'v View, cluster: &Cluster) -> Result<Vec<Move<'v>>, ApiError> {
    let mut planner = Planner::new(view);
    let plan = |(shard, replica, lacking): (&'v Shard, &Replica, u64)| {
        let planned = planner.place(shard, replica.node, Target::KeepingZones);
        planned.map_err(|no_capacity| {
            let (memory, node, lacking) = (size(cluster.spec.memory_bytes), data_node(replica.node), size(lacking));
            let name = &shard.name;
            let detail =
                format!("{node} lacks {lacking} for shards of {memory}, and shard {name} cannot move: {no_capacity}");
            ApiError::not_placed(&no_capacity, detail)
        })
    };
    let all = too_large(view, cluster).into_iter();
    all.filter(|(_, replica, _)| replica.replaces.is_none() && !is_going(view, replica))
        .map(plan)
        .collect()
}

/// Returns the writes that remove the replicas which the shards have too many.
pub(super) fn removals(view: &View, cluster: &Cluster) -> Vec<Write> {
    let mut writes = Vec::new();
    for shard in view.shards_of(cluster.id) {
        let members = best_first(view, shard);
        let Some(([best, ..], surplus)) = members.split_at_checked(usize::from(cluster.spec.replicas) + 1) else {
            continue;
        };
        // A replica that is moving is removed from both of its nodes.
        let both = |old| [Some(old), view.successor_of(old)];
        let surplus = Vec::from_iter(surplus.iter().copied().flat_map(both).flatten());
        writes.extend(surplus.iter().map(|replica| view.dismissal(replica, view.now)));
        let mut next = shard.clone();
        if surplus.iter().any(|replica| replica.node == shard.preferred) {
            (next.preferred, next.give_up) = (best.node, None);
        }
        // Write the row even if it is unchanged, so that this conflicts with a concurrent handover order.
        writes.extend((!surplus.is_empty()).then(|| Write::shard(next)));
    }
    if !writes.is_empty() {
        // A move of one of them may begin concurrently.
        writes.insert(0, Write::ExpectGeneration(view.generation));
    }
    writes
}

/// Returns the members of a shard in the order in which they are kept: the primary or the last one before sleep, then those that follow, each in another zone if
/// possible. The oldest win, so that a change back removes the replicas that were added.
fn best_first<'v>(view: &'v View, shard: &Shard) -> Vec<&'v Replica> {
    let owner = view.owned(shard).map(|(_, owner)| owner.node);
    let rank = |replica: &Replica| {
        let new = view.successor_of(replica).map_or(replica.node, |new| new.node);
        let is_primary =
            (owner == Some(replica.node) || owner == Some(new)) && (view.may_be_heard(shard) || view.is_asleep(shard));
        (
            !is_primary,
            !follows(view, shard, replica.node),
            !view.is_alive(replica.node),
        )
    };
    let mut members = Vec::from_iter(view.settled_members_of(shard.id));
    members.sort_by_key(|replica| (rank(replica), replica.since));
    let mut zones = BTreeSet::new();
    let shares_zone = |replica: &'v Replica| (!zones.insert(view.zone_of(replica.node)), replica);
    let mut members = Vec::from_iter(members.into_iter().map(shares_zone));
    members.sort_by_key(|(shares_zone, replica)| (rank(replica), *shares_zone));
    members.into_iter().map(|(_, replica)| replica).collect()
}

#[cfg(test)]
mod tests {
    use tenure_control_model::{Change, World};

    use super::*;
    use crate::Options;
    use crate::testing::{SHOP, asleep};

    #[test]
    fn a_sleeping_cluster_is_kept_awake_only_if_its_nodes_have_room() {
        let (mut world, observed) = asleep();
        let options = Options {
            sleep_overcommit: 4.try_into().unwrap(),
            ..Options::default()
        };
        let is_allowed = |world: &World| {
            let (view, mut awake) = (View::of(world, &observed, &options), world.clusters[SHOP].clone());
            awake.spec.sleep_after_seconds = None;
            let changed = view.after(&Change::from(Write::cluster(awake)));
            check_room_to_stay_awake(&view, &changed, &world.clusters[SHOP]).is_ok()
        };
        assert!(is_allowed(&world));
        world.nodes[0].memory_bytes = 6 << 20;
        assert!(!is_allowed(&world));
        for replica in [0, 1] {
            world.reports[0].replicas[replica].standing = Standing::Replica;
        }
        assert!(is_allowed(&world), "its node has given it the memory already");
    }
}
