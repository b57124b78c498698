//! Replaces replicas on lost nodes: soon if their shard has no other live replica, otherwise after a time in which a
//! restart would have been faster.
//! Guarantees that an owner in contact with the log stays in place, even if the control plane cannot reach it. A shard
//! never moves to a node with an older engine than that of its newest owner, which might be unable to read the data.
//! Each pass moves at most one replica. While so many nodes look lost that this process may be cut off itself, it
//! pauses between two moves, and shards without a live replica go first.

use std::time::Duration;

use tenure_control_model::{Change, ClusterState, Placed, Replica, ReplicaState, Shard, ShardId, Write};
use tenure_types::{BootTime, NodeId};
use tracing::debug;

use super::fence_after;
use crate::moves::{self, Planner, Target};
use crate::text::data_node;
use crate::view::View;

/// Pause between two moves while many nodes look lost.
const BRAKED_PAUSE: Duration = Duration::from_secs(10);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Replace {
    is_braked: bool,
    /// Time of the last move, with the shard and the node that it was to leave.
    moved: Option<(BootTime, ShardId, NodeId)>,
}

impl Replace {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let was_braked = std::mem::replace(&mut self.is_braked, is_braked(view));
        let mut changes = Vec::new();
        if self.is_braked && !was_braked {
            let message = "many data nodes are not responding: their replicas are replaced slowly, one at a time";
            changes.push(Change::from(Write::AddEvent(view.event(
                "placement-braked",
                None,
                message.to_owned(),
            ))));
        }
        // A move that has lost against the change of some tenant was not written, and starts no pause.
        let is_pausing = self.moved.is_some_and(|(at, shard, from)| {
            view.boot.elapsed_since(at) < BRAKED_PAUSE && view.members_of(shard).all(|replica| replica.node != from)
        });
        let has_dead = view.nodes.iter().any(|node| view.is_dead(node.id));
        if !has_dead || self.is_braked && is_pausing {
            return changes;
        }
        let lost = view.shards_in_focus().filter_map(|shard| {
            let cluster = view.cluster(shard.cluster)?;
            let is_present = cluster.state != ClusterState::Deleting && !shard.has_ended();
            Some((shard, lost(view, shard).filter(|_| is_present)?))
        });
        let mut lost: Vec<_> = lost.collect();
        lost.sort_by_cached_key(|(shard, _)| has_live_replica(view, shard));
        let next = lost
            .into_iter()
            .find_map(|(shard, replica)| Some((moved(view, shard, replica)?, replica)));
        if let Some((next, replica)) = next {
            self.moved = Some((view.boot, replica.shard, replica.node));
            changes.push(next);
        }
        changes
    }
}

/// Whether so many nodes look lost that this process may be cut off from the network. A single lost node never counts,
/// and neither do lost nodes without replicas.
pub(super) fn is_braked(view: &View) -> bool {
    let hosts = |node| {
        view.replicas_on(node)
            .any(|replica| replica.state == ReplicaState::Wanted)
    };
    let counts = view.nodes.iter().map(|node| node.id);
    let counts: Vec<NodeId> = counts.filter(|node| view.is_alive(*node) || hosts(*node)).collect();
    let dead = counts.iter().filter(|node| view.is_dead(**node)).count();
    dead > 1 && dead * 100 >= counts.len() * usize::from(view.options.brake_percent)
}

fn has_live_replica(view: &View, shard: &Shard) -> bool {
    view.members_of(shard.id).any(|replica| view.is_alive(replica.node))
}

/// Returns a replica of the shard that has been lost for long enough to be replaced.
fn lost<'a>(view: &'a View, shard: &Shard) -> Option<&'a Replica> {
    let is_silent = is_silent(view, shard)?;
    let after = match (has_live_replica(view, shard), is_silent) {
        (false, true) => view.options.rescue_after,
        (true, _) => view.options.replace_after,
        (false, false) => return None,
    };
    let owner = view
        .stream(shard)
        .and_then(|seen| seen.owned)
        .map(|(_, owner)| owner.node);
    // An owner that only this process cannot reach may still serve clients. They would not be sent to it any more if its replica left.
    let serves = |replica: &Replica| Some(replica.node) == owner && !is_silent;
    // A move ends by itself if one of its nodes is lost.
    let resting = view
        .settled_members_of(shard.id)
        .filter(|replica| view.successor_of(replica).is_none());
    let mut lost = resting.filter(|replica| view.is_dead(replica.node));
    lost.find(|replica| !serves(replica) && view.silence_of(replica.node) > after)
}

/// Whether the log has not heard from the owner for so long that it may be fenced. `None` if the log does not answer.
fn is_silent(view: &View, shard: &Shard) -> Option<bool> {
    let seen = view.stream(shard)?;
    Some(seen.lease.is_none_or(|lease| seen.silent >= fence_after(lease)))
}

/// Returns the change that replaces a replica at once: unlike in a move, nothing is gained by keeping the old one.
fn moved(view: &View, shard: &Shard, replica: &Replica) -> Option<Change> {
    let placed = match Planner::new(view).place(shard, replica.node, Target::Anywhere) {
        Ok(planned) => planned.to,
        Err(no_capacity) => {
            debug!(shard = view.path_of(shard), %no_capacity, "a lost replica cannot be placed on another node");
            return None;
        }
    };
    let (from, to) = (data_node(replica.node), placed.node);
    let message = format!("moves from {from}, which is lost, to {}", data_node(to));
    let why = format!("it replaced the lost {from}; {}", placed.why);
    let added = Placed { why, ..placed }.added(shard.id, view.now);
    let mut writes = vec![Write::ExpectGeneration(view.generation), added];
    writes.extend(moves::finish(view, shard, replica, to));
    writes.push(moves::event(view, "replica-moved", shard, to, &message));
    Some(Change { writes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::Observed;
    use crate::options::Options;
    use crate::testing::{before, observed, owner, replica_of, stream, world};
    use tenure_control_model::Expect;
    use tenure_control_model::{Node, World};
    use tenure_types::Epoch;

    /// Returns the moves of a pass as `(shard, from, to, new preferred node)`.
    fn moves(world: &World, observed: &Observed) -> Vec<(u128, u64, u64, Option<u64>)> {
        let options = Options::default();
        let plans = Replace::default().plan(&View::of(world, observed, &options));
        let is_move = |change: &&Change| !matches!(change.writes[0], Write::AddEvent(_));
        let read = |change: &Change| {
            let [
                Write::ExpectGeneration(7),
                Write::PutReplica(new, Expect::Absent),
                Write::PutReplica(old, _),
                rest @ ..,
            ] = &change.writes[..]
            else {
                panic!("{change:?}");
            };
            assert_eq!((old.state, new.state), (ReplicaState::Retired, ReplicaState::Wanted));
            let preferred = rest.iter().find_map(|write| {
                let Write::PutShard(shard, _) = write else {
                    return None;
                };
                Some(shard.preferred.get())
            });
            (old.shard.get(), old.node.get(), new.node.get(), preferred)
        };
        plans.iter().filter(is_move).map(read).collect()
    }

    /// Returns the state in which node 2 has been silent for this time. It follows shard 1, and lost shard 2 to node 1.
    fn follower_lost(millis: u64) -> (World, Observed) {
        let (mut world, mut observed) = (world(), observed());
        world.nodes[1].seen_at = before(millis);
        observed.streams.get_mut(&stream(2)).unwrap().owned = Some((Epoch::new(4), owner(1, 2)));
        (world, observed)
    }

    /// Returns a world with one shard, whose only replica is on a silent node.
    fn only_replica_lost() -> World {
        let mut world = world();
        world.replicas = vec![replica_of(1, 1)].into();
        world.shards.truncate(1);
        world.nodes[0].seen_at = before(10_001);
        world
    }

    #[test]
    fn a_lost_replica_is_replaced_once_a_restart_would_have_been_faster() {
        let (world, observed) = follower_lost(300_000);
        assert_eq!(moves(&world, &observed), []);
        let (world, observed) = follower_lost(300_001);
        assert_eq!(moves(&world, &observed), [(1, 2, 3, Some(1))]);
        let (mut world, mut observed) = follower_lost(300_001);
        world.replicas.retain(|replica| replica.shard.get() == 2);
        assert_eq!(
            moves(&world, &observed),
            [(2, 2, 3, Some(1))],
            "the owner becomes the preferred node"
        );
        observed.streams.clear();
        assert_eq!(moves(&world, &observed), [], "the owner is unknown");
    }

    #[test]
    fn an_owner_in_contact_with_the_log_stays_in_place() {
        let (mut world, mut observed) = (world(), observed());
        world.nodes[0].seen_at = before(900_000);
        world.replicas.retain(|replica| replica.shard.get() == 1);
        assert_eq!(moves(&world, &observed), []);
        observed.streams.get_mut(&stream(1)).unwrap().silent = Duration::from_millis(1400);
        assert_eq!(moves(&world, &observed), [(1, 1, 3, Some(2))]);
    }

    #[test]
    fn a_shard_without_a_live_replica_is_rescued_soon_unless_its_owner_is_in_contact_with_the_log() {
        let (world, mut observed) = (only_replica_lost(), observed());
        assert_eq!(moves(&world, &observed), [], "the log is in contact with the owner");
        observed.streams.get_mut(&stream(1)).unwrap().silent = Duration::from_millis(1400);
        let rescued = moves(&world, &observed);
        assert_eq!(rescued.len(), 1);
        assert_eq!(
            rescued[0].3,
            Some(rescued[0].2),
            "the new replica becomes the preferred node"
        );
        let stream = observed.streams.get_mut(&stream(1)).unwrap();
        (stream.owned, stream.lease, stream.silent) = (None, None, Duration::ZERO);
        assert_eq!(moves(&world, &observed).len(), 1, "it died before it owned anything");
        observed.streams.clear();
        assert_eq!(moves(&world, &observed), [], "the owner is unknown");
    }

    #[test]
    fn a_shard_of_an_upgraded_owner_moves_only_to_upgraded_nodes() {
        let (mut world, mut observed) = (only_replica_lost(), observed());
        world.nodes[0].engine_version = 2;
        observed.streams.get_mut(&stream(1)).unwrap().silent = Duration::from_millis(1400);
        assert_eq!(moves(&world, &observed), []);
        world.nodes[2].engine_version = 2;
        assert_eq!(moves(&world, &observed), [(1, 1, 3, Some(3))]);
    }

    #[test]
    fn under_the_brake_shards_without_a_live_replica_go_first() {
        let (mut world, mut observed) = (world(), observed());
        let third = world.nodes[2].clone();
        world.nodes.push(Node {
            id: NodeId::new(4),
            zone: "zone-4".to_owned(),
            host: "127.0.0.2".parse().unwrap(),
            ..third
        });
        world.replicas = vec![replica_of(1, 1), replica_of(1, 3), replica_of(2, 2)].into();
        for node in [0, 1] {
            world.nodes[node].seen_at = before(300_001);
        }
        observed.streams.get_mut(&stream(1)).unwrap().owned = Some((Epoch::new(4), owner(3, 1)));
        assert!(is_braked(&View::of(&world, &observed, &Options::default())));
        assert_eq!(moves(&world, &observed), [(1, 1, 4, Some(3))]);
        observed.streams.get_mut(&stream(2)).unwrap().silent = Duration::from_secs(300);
        assert_eq!(moves(&world, &observed)[0].0, 2, "it has no live replica");
    }

    #[test]
    fn a_node_is_lost_only_after_this_process_has_waited_for_it() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        for node in world.nodes.iter_mut() {
            node.seen_at = before(60_000);
        }
        let mut view = View::of(&world, &observed, &options);
        for (silence, braked) in [
            (Duration::ZERO, false),
            (options.node_lease, false),
            (options.node_lease * 2, true),
        ] {
            view.silences = world.nodes.iter().map(|node| (node.id, silence)).collect();
            assert_eq!(is_braked(&view), braked, "after {silence:?}");
            assert_eq!(Replace::default().plan(&view).len(), usize::from(braked), "the event");
        }
    }

    #[test]
    fn under_the_brake_there_is_a_pause_between_two_moves() {
        let options = Options::default();
        let (mut world, mut observed) = (world(), observed());
        for node in [0, 1] {
            world.nodes[node].seen_at = before(400_000);
        }
        assert_eq!(moves(&world, &observed), [], "the log is in contact with the owners");
        for seen in observed.streams.values_mut() {
            seen.silent = Duration::from_secs(400);
        }
        let mut replace = Replace::default();
        let mut plan = |world: &World, millis: u64| {
            let mut view = View::of(world, &observed, &options);
            view.boot = BootTime::from_nanos(millis * 1_000_000);
            replace.plan(&view)
        };
        assert_eq!(plan(&world, 0).len(), 2, "an event, and one move");
        let again = plan(&world, 1);
        assert_eq!(again.len(), 1, "the move was not written");
        world.apply(&again[0]);
        assert_eq!(plan(&world, 10_000).len(), 0);
        assert_eq!(plan(&world, 10_001).len(), 1);
    }
}
