//! Moves a replica to another node if its own lacks the memory to wake it.
//! That happens only if the operator lets sleeping clusters overcommit memory.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{Change, Inventory, Node, Replica, ReplicaState, Shard, Standing};
use tenure_types::{NodeId, StreamId};

use crate::moves::{Planner, Target, abort};
use crate::text::data_node;
use crate::view::View;

/// Maximum number of replicas of a tenant on a node that one pass tries to place.
const TRIED_MAX: usize = 8;

/// Words by which a replica says that it has no room. One that is refused for another reason may hold its room.
const WAITS_FOR_MEMORY: &str = "waiting for memory";

/// Plans a move off a node whose awake replicas exceed its memory. The tenant that has waited longest goes first.
pub(super) fn plan(view: &View) -> Vec<Change> {
    // Clusters that are out of focus are asleep.
    let mut replicas = BTreeMap::<NodeId, Vec<&Replica>>::new();
    for replica in view.replicas_in_focus() {
        replicas.entry(replica.node).or_default().push(replica);
    }
    let live = replicas.iter().filter(|(node, _)| view.is_alive(**node));
    // One at a time, because each move needs the next generation.
    let planned = live.filter_map(|(node, replicas)| plan_move(view, view.node(*node)?, replicas));
    Vec::from_iter(planned.min_by_key(|(turn, _)| *turn).map(|(_, change)| change))
}

/// Returns a move with the turn of its tenant.
fn plan_move(view: &View, node: &Node, replicas: &[&Replica]) -> Option<(u64, Change)> {
    let wanted = || {
        let replicas = replicas
            .iter()
            .copied()
            .filter(|replica| replica.state == ReplicaState::Wanted);
        replicas.filter_map(|replica| Some((replica, view.shard(replica.shard)?)))
    };
    // The old replica of a move counts, too: it can hold its room for as long as its tenant delays the move.
    let needed = wanted().map(|(_, shard)| needed_bytes(view, shard));
    if needed.fold(0, u64::saturating_add) <= node.memory_bytes {
        return None;
    }
    let staying = || wanted().filter(|(replica, _)| view.successor_of(replica).is_none());
    let refused = refusals(view);
    let standing = |shard: &Shard| view.seen(shard, node.id).map(|seen| seen.standing);
    let settled = || {
        staying()
            .filter(|(replica, _)| replica.replaces.is_none())
            .map(|(_, shard)| shard)
    };
    let waits_on = |shard: &Shard, node| {
        let is_loading = || {
            view.seen(shard, node)
                .is_some_and(|seen| seen.standing == Standing::Loading)
        };
        refused.contains(&(node, shard.stream)) && is_loading()
    };
    let waits = |shard: &Shard| waits_on(shard, node.id);
    // Another replica can wake into the room that a move was given. The next pass then chooses again.
    let arriving = wanted().filter(|(_, shard)| view.can_sleep(shard) && waits(shard));
    let reason = format!("{} had no memory for it", data_node(node.id));
    let writes = abort(view, arriving.map(|(replica, _)| replica), &reason);
    if !writes.is_empty() {
        return Some((0, Change { writes }));
    }
    let serves = |shard: &Shard| matches!(standing(shard), Some(Standing::Primary | Standing::Replica));
    // One that has only begun to wake may get a refusal next, and must not displace another. One that can't sleep has its room from the start.
    let has_room = |shard: &Shard| {
        let lacks_room = waits(shard) || matches!(standing(shard), Some(Standing::Asleep | Standing::Waking));
        serves(shard) || !(view.can_sleep(shard) || lacks_room)
    };
    // A wake-up can race with the placement of another replica. The node is then over its limit, although no replica waits.
    let held = staying().filter_map(|(_, shard)| has_room(shard).then_some(view.reserved_bytes(shard)));
    let is_race = held.fold(0, u64::saturating_add) > node.memory_bytes;
    let place = |bytes_of: &dyn Fn(&Shard, NodeId) -> u64| {
        let waiting = settled().filter(|shard| waits(shard));
        let awake = settled().filter(|shard| is_race && view.can_sleep(shard) && serves(shard));
        let mut planner = Planner::with(view, Inventory::counting(view, |node| view.is_alive(node.id), bytes_of));
        in_turns(view, waiting.chain(awake)).find_map(|shard| {
            let turn = view.turn_of(view.cluster(shard.cluster)?.tenant);
            Some((turn, planner.place(shard, node.id, Target::Anywhere).ok()?))
        })
    };
    // Replicas that fit nowhere hold no room, and must not hide it. They count at first, since their tenants may lie.
    let held_bytes = |shard: &Shard, node| match waits_on(shard, node) && view.can_sleep(shard) {
        true => 0,
        false => needed_bytes(view, shard),
    };
    let (turn, planned) = place(&|shard, _| needed_bytes(view, shard)).or_else(|| place(&held_bytes))?;
    let writes = planned.begin(view, &format!("{} had no memory to wake it", data_node(node.id)));
    Some((turn, Change { writes: writes.into() }))
}

/// Returns the replicas that report that they wait for memory.
fn refusals(view: &View) -> BTreeSet<(NodeId, StreamId)> {
    let on = |node: NodeId| {
        let all = view.report_of(node).into_iter().flat_map(|report| &report.refusals);
        all.filter(|one| one.reason.contains(WAITS_FOR_MEMORY))
            .filter_map(move |one| Some((node, one.stream?)))
    };
    view.nodes.iter().flat_map(|node| on(node.id)).collect()
}

/// Returns the first shard of each tenant, then the second, and so on. Those that fit nowhere thus hold up no other tenant.
fn in_turns<'v>(view: &View, shards: impl Iterator<Item = &'v Shard>) -> impl Iterator<Item = &'v Shard> {
    let (mut turns, mut counts) = ([const { Vec::new() }; TRIED_MAX], BTreeMap::new());
    for shard in shards {
        let count = counts
            .entry(view.cluster(shard.cluster).map(|cluster| cluster.tenant))
            .or_insert(0);
        if let Some(turn) = turns.get_mut(*count) {
            turn.push(shard);
        }
        *count += 1;
    }
    turns.into_iter().flatten()
}

/// Returns the memory that each replica of a shard needs now, in bytes.
fn needed_bytes(view: &View, shard: &Shard) -> u64 {
    if view.is_asleep(shard) {
        0
    } else {
        view.reserved_bytes(shard)
    }
}

#[cfg(test)]
mod tests {
    use tenure_control_model::{ClusterId, Replaces, ShardId, TenantKey, World, Write};

    use super::*;
    use crate::Options;
    use crate::reconcile::turns::Turns;
    use crate::testing::{asleep, refusal, stream};

    #[test]
    fn a_replica_that_has_no_room_to_wake_moves_to_a_node_that_has() {
        let (mut world, observed) = asleep();
        world.nodes[0].memory_bytes = 6 << 20;
        let options = Options {
            sleep_overcommit: 4.try_into().unwrap(),
            ..Options::default()
        };
        let moved = |world: &World| {
            let writes = plan(&View::of(world, &observed, &options))
                .into_iter()
                .flat_map(|change| change.writes);
            let added = |write| {
                if let Write::PutReplica(new, _) = write {
                    Some((new.shard, new.node.get()))
                } else {
                    None
                }
            };
            Vec::from_iter(writes.filter_map(added))
        };
        world.reports[0].replicas[0].standing = Standing::Primary;
        assert_eq!(moved(&world), [], "one of them fits");
        world.reports[0].replicas[1].standing = Standing::Waking;
        assert_eq!(moved(&world), [], "the one that is awake stays");
        world.reports[0].replicas[1].standing = Standing::Replica;
        assert_eq!(moved(&world).len(), 1, "both are awake after a race");
        world.reports[0].replicas[1].standing = Standing::Loading;
        world.reports[0]
            .refusals
            .push(refusal(Some(stream(2)), "waiting for memory"));
        assert_eq!(moved(&world), [(world.shards[1].id, 3)]);
        world.nodes[2].memory_bytes = 3 << 20;
        assert_eq!(moved(&world), [], "no node has room");
    }

    #[test]
    fn a_replica_that_never_starts_keeps_no_race_from_being_resolved() {
        let (mut world, observed) = asleep();
        world.nodes[0].memory_bytes = 6 << 20;
        for replica in [0, 1] {
            world.reports[0].replicas[replica].standing = Standing::Replica;
        }
        let (mut shard, mut replica) = (world.shards[0].clone(), world.replicas[0].clone());
        (shard.id, shard.name, shard.stream) = (ShardId::new(3), "0003".to_owned(), stream(3));
        (replica.shard, replica.port) = (shard.id, 7103);
        world.shards.push(shard);
        world.replicas.push(replica);
        assert_eq!(plan(&View::of(&world, &observed, &Options::default())).len(), 1);
    }

    #[test]
    fn a_move_that_never_ends_keeps_no_other_replica_from_waking() {
        let (mut world, observed) = asleep();
        world.nodes[0].memory_bytes = 6 << 20;
        let mut new = world.replicas[0].clone();
        let (node, generation) = (new.node, world.generation);
        (new.node, new.replaces) = (NodeId::new(3), Some(Replaces { node, generation }));
        world.replicas.push(new);
        world.reports[0].replicas[0].standing = Standing::Primary;
        let moves = |world: &World| plan(&View::of(world, &observed, &Options::default())).len();
        world.reports[0].replicas[1].standing = Standing::Replica;
        assert_eq!(moves(&world), 0, "one that serves stays");
        world.reports[0].replicas[1].standing = Standing::Loading;
        let waits = refusal(Some(stream(2)), "waiting for memory");
        world.reports[0].refusals.push(waits);
        assert_eq!(moves(&world), 1);
    }

    #[test]
    fn a_replica_that_fits_nowhere_hides_no_room() {
        let (mut world, observed) = asleep();
        // The second shard has room only on data-3, where the first one waits.
        world.replicas[0].node = NodeId::new(3);
        let mut first = world.reports[0].replicas[0].clone();
        first.standing = Standing::Loading;
        world.reports[2].replicas = vec![first].into();
        world.reports[0].replicas[1].standing = Standing::Loading;
        (world.nodes[0].memory_bytes, world.nodes[2].memory_bytes) = (1 << 20, 6 << 20);
        let waits = |number| refusal(Some(stream(number)), "waiting for memory");
        world.reports[0].refusals.push(waits(2));
        let moves = |world: &World| plan(&View::of(world, &observed, &Options::default())).len();
        assert_eq!(moves(&world), 0, "it may hold the room");
        world.reports[2].refusals.push(waits(1));
        assert_eq!(moves(&world), 1);
    }

    #[test]
    fn a_move_whose_room_was_taken_goes_to_another_node() {
        let (mut world, observed) = asleep();
        world.nodes[0].memory_bytes = 6 << 20;
        let on_first = |replica: &&mut Replica| replica.node.get() == 1 && replica.shard == ShardId::new(2);
        let (node, generation) = (NodeId::new(2), world.generation);
        world.replicas.iter_mut().find(on_first).unwrap().replaces = Some(Replaces { node, generation });
        world.reports[0].replicas[0].standing = Standing::Primary;
        world.reports[0].replicas[1].standing = Standing::Loading;
        let planned = |world: &World| plan(&View::of(world, &observed, &Options::default()));
        assert!(planned(&world).is_empty(), "it may get its room");
        let waits = refusal(Some(stream(2)), "waiting for memory");
        world.reports[0].refusals.push(waits);
        let is_abort = |write: &Write| matches!(write, Write::AddEvent(event) if event.kind == "move-aborted");
        assert!(planned(&world)[0].writes.iter().any(is_abort));
    }

    #[test]
    fn a_tenant_that_has_had_a_move_waits_for_one_that_has_not() {
        let (mut world, observed) = asleep();
        let mut blue = world.clusters[0].clone();
        (blue.id, blue.tenant) = (ClusterId::new(2), TenantKey::new(2));
        world.shards[1].cluster = blue.id;
        world.clusters.push(blue);
        world.nodes[0].memory_bytes = 1 << 20;
        for number in [1, 2] {
            world.reports[0].replicas[number as usize - 1].standing = Standing::Loading;
            let waits = refusal(Some(stream(number)), "waiting for memory");
            world.reports[0].refusals.push(waits);
        }
        let (mut view, mut turns) = (View::of(&world, &observed, &Options::default()), Turns::default());
        for shard in [0, 1, 0] {
            view.turns = turns.last.clone();
            let changes = turns.order(plan(&view), view.boot);
            // A pass without a change, as while replacements pause, forgets nothing.
            turns.order(Vec::new(), view.boot);
            let moves =
                |write: &Write| matches!(write, Write::PutReplica(new, _) if new.shard == world.shards[shard].id);
            assert!(changes[0].writes.iter().any(moves));
        }
    }

    #[test]
    fn the_replicas_of_one_tenant_keep_no_other_from_its_turn() {
        let (mut world, observed) = asleep();
        let (mut cluster, of_red) = (world.clusters[0].clone(), world.shards[0].clone());
        (cluster.id, cluster.tenant) = (ClusterId::new(2), TenantKey::new(2));
        let of_blue = Shard {
            cluster: cluster.id,
            ..of_red.clone()
        };
        world.clusters.push(cluster);
        let view = View::of(&world, &observed, &Options::default());
        let tried = in_turns(&view, std::iter::repeat_n(&of_red, 100).chain([&of_blue]));
        let tried = Vec::from_iter(tried.map(|shard| shard.cluster == of_blue.cluster));
        assert_eq!((tried.len(), tried[1]), (TRIED_MAX + 1, true));
    }
}
