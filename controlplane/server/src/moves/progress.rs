//! Reconciler that completes moves, and handovers that belong to no failover operation.
//! Guarantees that a replica is not removed while it is the primary or is about to become it.

use tenure_control_model::{Change, NodePolicy, Replica, Shard, Standing, Write};
use tenure_types::{Check, NodeId};

use super::event;
use crate::handover::{hand_over, is_failing_over, is_handing_over, most_advanced, withdrawn};
use crate::observed::since;
use crate::text::data_node;
use crate::view::View;
use crate::waits::{ROLLOUT_TIMEOUT, is_lost, not_following, not_loaded, not_started, without_generation};

pub(crate) fn plan(view: &View) -> Vec<Change> {
    let added = view.replicas_in_focus().filter(|replica| replica.replaces.is_some());
    let moves = added.filter_map(|new| Some(step(view, view.shard(new.shard)?, new)?.1));
    let orders = view.shards_in_focus().filter(|shard| is_order_obsolete(view, shard));
    let orders = orders.map(|shard| vec![Write::shard(withdrawn(view, shard))]);
    let changes = moves.chain(orders).filter(|writes| !writes.is_empty());
    changes.map(|writes| Change { writes }).collect()
}

/// Whether a handover order is obsolete: it was carried out, the shard is asleep, or the target is down.
fn is_order_obsolete(view: &View, shard: &Shard) -> bool {
    shard.give_up.is_some_and(|ordered| {
        let is_over = view.owned(shard).is_some_and(|(epoch, _)| epoch > ordered);
        (is_over || view.is_asleep(shard) || !view.is_alive(shard.preferred)) && !is_failing_over(view, shard)
    })
}

/// Returns the status message of the move from or to a replica. `None` if there is no such move.
pub(crate) fn in_progress(view: &View, replica: &Replica) -> Option<String> {
    let (shard, new) = (
        view.shard(replica.shard)?,
        view.successor_of(replica).unwrap_or(replica),
    );
    Some(format!("{}: {}", view.path_of(shard), step(view, shard, new)?.0))
}

/// Returns the status message of the move to a new replica, and the writes of its next step.
fn step(view: &View, shard: &Shard, new: &Replica) -> Option<(String, Vec<Write>)> {
    let (replaces, cluster) = (new.replaces?, view.cluster(shard.cluster)?);
    let old = view.members_of(shard.id).find(|old| old.node == replaces.node)?;
    let (from, to) = (data_node(old.node), data_node(new.node));
    let wait = |detail| Some((detail, Vec::new()));
    // The last owner of a sealed shard has nothing to hand over.
    let owner = view
        .owned(shard)
        .filter(|_| !shard.has_ended())
        .map(|(_, owner)| owner.node);
    if is_handing_over(view, shard) {
        return wait("the primary hands over".to_owned());
    }
    let is_closed = view.node(new.node).is_none_or(|node| node.policy != NodePolicy::Active);
    if owner != Some(new.node) && (is_closed || is_lost(view, new.node)) {
        let reason = format!("{to} is {}", if is_closed { "drained" } else { "lost" });
        return Some((reason.clone(), abort(view, [new], &reason)));
    }
    let standing = view.seen(shard, old.node).map(|seen| seen.standing);
    let is_useless = matches!(standing, Some(Standing::Broken | Standing::Outdated)) && owner != Some(old.node);
    // One that can't load holds nothing, even if the log still names it. Only the move may let its limit rise.
    let is_useless = is_useless || view.failure(old.node, Check::Memory(shard.stream)).is_some();
    // A node that is gone for good is removed even if the new replica never loads.
    let is_given_up = view
        .node(old.node)
        .is_some_and(|node| node.policy == NodePolicy::Drained)
        && is_lost(view, old.node);
    let is_useless = is_useless || is_given_up && (owner != Some(old.node) || !view.may_be_heard(shard));
    // Don't wait if the shard has no owner or the old replica has failed: nothing is lost, and the new replica might never follow.
    if owner.is_some() && !is_useless {
        let waiting = not_started(view, cluster, new).or_else(|| not_following(view, new));
        // A tenant's plugin must not block a drain for ever.
        let plugin = || not_loaded(view, cluster, new).filter(|_| since(new.since, view.now) < ROLLOUT_TIMEOUT);
        if let Some(waiting) = waiting.or_else(plugin).or_else(|| not_known(view, replaces.generation)) {
            return wait(waiting);
        }
        let owner = view.primary_of(shard);
        if owner == Some(old.node) && view.is_alive(old.node) {
            let is_fit = view.left_behind_by(shard, new.node).is_none();
            let next = most_advanced(view, shard, owner).filter(|_| !is_fit);
            let (detail, order) = hand_over(view, shard, next.unwrap_or(new.node));
            return Some((detail, Vec::from_iter(order)));
        }
        if owner == Some(old.node) {
            return wait(format!("{from} is not responding, but is still the primary"));
        }
        if owner.is_some() && !view.is_served(shard) {
            return wait("no primary serves yet".to_owned());
        }
    }
    let mut writes = finish(view, shard, old, new.node);
    writes.push(Write::replica(Replica {
        replaces: None,
        ..new.clone()
    }));
    writes.push(event(
        view,
        "replica-moved",
        shard,
        new.node,
        &format!("has moved from {from} to {to}"),
    ));
    Some((format!("{to} replaces {from}"), writes))
}

/// Returns a status message while a node lacks this generation. Such a node can't forward clients to the new replica.
fn not_known(view: &View, generation: u64) -> Option<String> {
    let behind = without_generation(view, generation)?;
    Some(format!("{} does not know the new replica yet", data_node(behind)))
}

/// Returns the writes that remove `old`, which the replica on `new` replaces. They include the shard's row, so that they conflict with a
/// concurrent handover order.
pub(crate) fn finish(view: &View, shard: &Shard, old: &Replica, new: NodeId) -> Vec<Write> {
    let mut next = shard.clone();
    if shard.preferred == old.node {
        let others = view.members_of(shard.id).map(|replica| replica.node);
        let alive = Vec::from_iter(others.filter(|node| *node != old.node && view.is_alive(*node)));
        let owner = view.owned(shard).map(|(_, owner)| owner.node);
        let best = owner.filter(|owner| alive.contains(owner)).or(alive.first().copied());
        (next.preferred, next.give_up) = (best.unwrap_or(new), None);
    }
    vec![view.dismissal(old, view.now), Write::shard(next)]
}

/// Returns the writes that abort the moves to these replicas. Skips a move if a handover is in progress, or its target is the owner.
pub(crate) fn abort<'v>(view: &View, added: impl IntoIterator<Item = &'v Replica>, reason: &str) -> Vec<Write> {
    let (mut view, mut all) = (view.clone(), Vec::new());
    for (new, replaces) in added.into_iter().filter_map(|new| Some((new, new.replaces?))) {
        let is_in_time = |shard: &&Shard| {
            !is_handing_over(&view, shard) && view.owned(shard).is_none_or(|(_, owner)| owner.node != new.node)
        };
        if let Some(shard) = view.shard(new.shard).filter(is_in_time) {
            let message = format!("stays on {}: {reason}", data_node(replaces.node));
            let writes = finish(&view, shard, new, replaces.node);
            let change = Change { writes }.with(event(&view, "move-aborted", shard, new.node, &message));
            // The shard may have another move.
            view.world.apply(&change);
            all.extend(change.writes);
        }
    }
    all
}
