//! Moves a replica to another node if its own lacks the memory to wake it.
//! That happens only if the operator lets sleeping clusters overcommit memory.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{Change, Inventory, Node, Replica, ReplicaState, Shard, Standing};
use tenure_types::NodeId;

use crate::moves::{Planner, Target};
use crate::text::data_node;
use crate::view::View;

/// Maximum number of replicas per node that one pass tries to place.
const TRIED_MAX: usize = 8;

/// Plans a move off a node whose awake replicas exceed its memory.
pub(super) fn plan(view: &View) -> Vec<Change> {
    // Clusters that are out of focus are asleep.
    let mut replicas = BTreeMap::<NodeId, Vec<&Replica>>::new();
    for replica in view.replicas_in_focus() {
        replicas.entry(replica.node).or_default().push(replica);
    }
    let live = replicas.iter().filter(|(node, _)| view.is_alive(**node));
    // One at a time, because each move needs the next generation.
    Vec::from_iter(
        live.filter_map(|(node, replicas)| plan_move(view, view.node(*node)?, replicas))
            .take(1),
    )
}

fn plan_move(view: &View, node: &Node, replicas: &[&Replica]) -> Option<Change> {
    let stays = |replica: &&Replica| replica.state == ReplicaState::Wanted && view.successor_of(replica).is_none();
    let staying = || {
        let replicas = replicas.iter().copied().filter(stays);
        replicas.filter_map(|replica| Some((replica, view.shard(replica.shard)?)))
    };
    let needed = staying().map(|(_, shard)| needed_bytes(view, shard));
    if needed.fold(0, u64::saturating_add) <= node.memory_bytes {
        return None;
    }
    let refused = BTreeSet::from_iter(
        view.report_of(node.id)?
            .refusals
            .iter()
            .filter_map(|refusal| refusal.stream),
    );
    let standing = |shard| view.seen(shard, node.id).map(|seen| seen.standing);
    let settled = || {
        staying()
            .filter(|(replica, _)| replica.replaces.is_none())
            .map(|(_, shard)| shard)
    };
    let waiting =
        settled().filter(|shard| refused.contains(&shard.stream) && standing(shard) == Some(Standing::Loading));
    // A wake-up can race with the placement of another replica. The node is then over its limit, although no replica waits.
    let awake = settled().filter(|shard| {
        view.can_sleep(shard) && matches!(standing(shard), Some(Standing::Primary | Standing::Replica))
    });
    let awake = awake.filter(|_| refused.is_empty());
    let inventory = Inventory::counting(view, |node| view.is_alive(node.id), |shard| needed_bytes(view, shard));
    let mut planner = Planner::with(view, inventory);
    let mut candidates = waiting.chain(awake).take(TRIED_MAX);
    let planned = candidates.find_map(|shard| planner.place(shard, node.id, Target::Anywhere).ok())?;
    let writes = planned.begin(view, &format!("{} had no memory to wake it", data_node(node.id)));
    Some(Change { writes: writes.into() })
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
    use tenure_control_model::{World, Write};

    use super::*;
    use crate::Options;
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
        world.reports[0].replicas[1].standing = Standing::Loading;
        world.reports[0]
            .refusals
            .push(refusal(Some(stream(2)), "waiting for memory"));
        assert_eq!(moved(&world), [(world.shards[1].id, 3)]);
        world.nodes[2].memory_bytes = 3 << 20;
        assert_eq!(moved(&world), [], "no node has room");
    }
}
