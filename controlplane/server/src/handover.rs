//! Handover: an owner releases its epoch to a replica that has caught up, so that nobody waits for a lease to expire.
//! The workflow [`Failover`] runs a requested handover. Moves, drains and rebalances take the same steps with [`hand_over`].
//!
//! 1. Wait until the next primary is at most [`LAG_RECORDS_MAX`] records behind.
//! 2. Write the order to the shard's row: the preferred node, and the epoch to release. Nodes get it in their desired state.
//! 3. The owner releases the epoch, and the preferred node takes it.
//! 4. Withdraw the order.
//!
//! If another replica takes the epoch in step 3, the procedure starts again with that one as the owner.
//! A crash in between leaves an order for one epoch, which is carried out at most once.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_control_model::{Change, OperationError, Shard, ShardId, Standing, StreamSeen, World, Write};
use tenure_types::{Epoch, Lsn, NodeId};

use crate::text::data_node;
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

/// Maximum lag of the next primary when the release is ordered, in records. It catches up while the owner drains.
const LAG_RECORDS_MAX: u64 = 1000;
/// Timeout of the whole handover.
const TIMEOUT: Duration = Duration::from_secs(60);

const CATCH_UP: &str = "catch up";
const HAND_OVER: &str = "hand over";
const CONFIRM: &str = "confirm";

/// Workflow of a planned failover.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failover {
    pub(crate) shard: ShardId,
    /// Node of the next primary.
    pub(crate) to: NodeId,
}

impl Workflow for Failover {
    const KIND: &'static str = "failover";
    const STEPS: &'static [&'static str] = &[CATCH_UP, HAND_OVER, CONFIRM];

    fn target(&self, world: &World, cluster: String) -> String {
        let shard = world.shard(self.shard).map_or(cluster, |shard| world.path_of(shard));
        format!("{shard} to {}", data_node(self.to))
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let Some(shard) = run.view.shard(self.shard) else {
            return Progress::failed("shard-gone", "the shard no longer exists");
        };
        let (progress, next) = step(run.view, shard, self.to, run.is_late(TIMEOUT));
        if let Some(next) = next.filter(|next| next != shard) {
            run.write(Write::shard(next));
        }
        progress
    }

    /// Withdraws the order. An owner that has already received it may still release its epoch.
    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        let writes = Vec::from_iter(view.shard(self.shard).map(|shard| Write::shard(withdrawn(view, shard))));
        Ok(Change { writes })
    }
}

/// Whether a [`Failover`] runs for the shard.
pub(crate) fn is_failing_over(view: &View, shard: &Shard) -> bool {
    let mut failovers = view.operations_of(shard.cluster).filter_map(workflow::of::<Failover>);
    failovers.any(|failover| failover.shard == shard.id)
}

/// Whether a handover of the shard is ordered or requested.
pub(crate) fn is_handing_over(view: &View, shard: &Shard) -> bool {
    shard.give_up.is_some() || is_failing_over(view, shard)
}

/// Returns the best live follower. Criteria, in order: the other live replicas can read its engine version, its node is not drained, it has
/// the highest LSN, it has the lowest node number.
pub(crate) fn most_advanced(view: &View, shard: &Shard, owner: Option<NodeId>) -> Option<NodeId> {
    let others = view.members_of(shard.id).map(|replica| replica.node);
    let alive = others.filter(|node| owner != Some(*node) && view.is_alive(*node));
    let following = alive.filter_map(|node| {
        let seen = view.last_seen(shard, node)?;
        let leaves_none_behind = view.left_behind_by(shard, node).is_none();
        let rank = (leaves_none_behind, view.is_open(node), seen.lsn);
        (seen.standing == Standing::Replica).then_some((rank, std::cmp::Reverse(node)))
    });
    following.max().map(|(_, std::cmp::Reverse(node))| node)
}

/// Advances a handover that has no operation. Returns its status message, and the order once it can be given. `moves` withdraws the order.
pub(crate) fn hand_over(view: &View, shard: &Shard, to: NodeId) -> (String, Option<Write>) {
    let (progress, next) = step(view, shard, to, false);
    let (Progress::At(_, detail) | Progress::Done(detail) | Progress::Failed(OperationError { detail, .. })) = progress;
    (detail, next.filter(|next| next.give_up.is_some()).map(Write::shard))
}

/// Returns the progress of the operation, and the new row of the shard if it has to change.
fn step(view: &View, shard: &Shard, to: NodeId, is_late: bool) -> (Progress, Option<Shard>) {
    let finished = |progress| (progress, Some(withdrawn(view, shard)));
    let Some((seen, epoch, owner)) = view.stream(shard).and_then(|seen| {
        let (epoch, owner) = seen.owned?;
        Some((seen, epoch, owner.node))
    }) else {
        return match is_late {
            true => finished(Progress::failed(
                "log-silent",
                "the log does not report the owner of the shard",
            )),
            false => (Progress::At(CATCH_UP, "waiting for the log".to_owned()), None),
        };
    };
    if view.is_asleep(shard) {
        return finished(Progress::Done(
            "the shard has fallen asleep, so it has no primary".to_owned(),
        ));
    }
    if owner == to {
        let name = data_node(to);
        return match view.is_served(shard) {
            true => finished(Progress::Done(format!("{name} serves in epoch {epoch}"))),
            false if is_late => finished(Progress::failed(
                "not-serving",
                format!("{name} owns epoch {epoch} but does not serve the shard"),
            )),
            false => (
                Progress::At(CONFIRM, format!("{name} owns epoch {epoch} and is loading")),
                None,
            ),
        };
    }
    // The next primary may have been upgraded since the request.
    let may_own = |node: NodeId| node != owner && view.is_alive(node);
    if let Some(left_behind) = view.left_behind(shard, to, may_own) {
        return finished(Progress::failed("newer-engine", left_behind.to_string()));
    }
    // Another replica took the epoch before the target did, and must release it too.
    let is_taken = shard.give_up.is_some_and(|ordered| ordered < epoch);
    match shard.give_up {
        _ if is_late && is_taken => {
            let detail = format!("{} took the shard in epoch {epoch} instead", data_node(owner));
            finished(Progress::failed("taken-by-another", detail))
        }
        _ if is_late => finished(Progress::failed("too-slow", waiting_for(view, shard, seen, to))),
        Some(_) if !is_taken => (
            Progress::At(HAND_OVER, format!("{} is releasing epoch {epoch}", data_node(owner))),
            None,
        ),
        _ if lag(view, shard, seen, to).is_some_and(|lag| lag <= LAG_RECORDS_MAX) => ordered(shard, epoch, owner, to),
        _ => (
            Progress::At(CATCH_UP, waiting_for(view, shard, seen, to)),
            is_taken.then(|| Shard {
                give_up: None,
                ..shard.clone()
            }),
        ),
    }
}

fn ordered(shard: &Shard, epoch: Epoch, owner: NodeId, to: NodeId) -> (Progress, Option<Shard>) {
    let next = Shard {
        preferred: to,
        give_up: Some(epoch),
        ..shard.clone()
    };
    (
        Progress::At(HAND_OVER, format!("{} is releasing epoch {epoch}", data_node(owner))),
        Some(next),
    )
}

/// Returns the shard without the order. The current owner becomes the preferred node.
pub(crate) fn withdrawn(view: &View, shard: &Shard) -> Shard {
    let owner = view
        .stream(shard)
        .and_then(|seen| seen.owned)
        .map(|(_, owner)| owner.node);
    let hosts = |node: &NodeId| view.members_of(shard.id).any(|replica| replica.node == *node);
    Shard {
        preferred: owner.filter(hosts).unwrap_or(shard.preferred),
        give_up: None,
        ..shard.clone()
    }
}

/// Returns the lag of the next primary, in records. `None` if it does not follow.
fn lag(view: &View, shard: &Shard, seen: &StreamSeen, to: NodeId) -> Option<u64> {
    // The replica may have been removed since its last report.
    view.members_of(shard.id).find(|replica| replica.node == to)?;
    let replica = view
        .seen(shard, to)
        .filter(|replica| replica.standing == Standing::Replica)?;
    Some(Lsn::count(seen.tail).saturating_sub(Lsn::count(replica.lsn)))
}

fn waiting_for(view: &View, shard: &Shard, seen: &StreamSeen, to: NodeId) -> String {
    match lag(view, shard, seen, to) {
        Some(lag) => format!("{} lacks {lag} records", data_node(to)),
        None => format!("{} does not follow the shard", data_node(to)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::Observed;
    use crate::options::Options;
    use crate::testing::{before, drive, observed, operation, owner, replica_of, report, seen, stream, world};

    /// Hands shard 1 over from node 1 to node 2.
    fn stepped(world: &World, observed: &Observed, millis_ago: u64) -> (Progress, Option<(u64, Option<u64>)>) {
        let options = Options::default();
        let view = View::of(world, observed, &options);
        let (progress, next) = step(
            &view,
            &world.shards[0],
            NodeId::new(2),
            Duration::from_millis(millis_ago) > TIMEOUT,
        );
        (
            progress,
            next.map(|next| (next.preferred.get(), next.give_up.map(|epoch| epoch.get()))),
        )
    }

    fn at(step: &'static str, waiting: &str) -> Progress {
        Progress::At(step, waiting.to_owned())
    }

    #[test]
    fn an_epoch_is_released_only_when_the_next_primary_has_almost_caught_up() {
        let (mut world, mut observed) = (world(), observed());
        observed.streams.get_mut(&stream(1)).unwrap().tail = Lsn::new(1011);
        assert_eq!(
            stepped(&world, &observed, 0),
            (at(CATCH_UP, "data-2 lacks 1001 records"), None)
        );
        observed.streams.get_mut(&stream(1)).unwrap().tail = Lsn::new(1010);
        let ordered = (at(HAND_OVER, "data-1 is releasing epoch 3"), Some((2, Some(3))));
        assert_eq!(stepped(&world, &observed, 0), ordered);
        world.reports[1] = report(2, vec![seen(2, 1, Standing::Loading)]);
        assert_eq!(
            stepped(&world, &observed, 0),
            (at(CATCH_UP, "data-2 does not follow the shard"), None)
        );
    }

    #[test]
    fn a_handover_ends_when_the_next_primary_serves() {
        let (mut world, mut observed) = (world(), observed());
        world.shards[0].give_up = Some(Epoch::new(3));
        world.shards[0].preferred = NodeId::new(2);
        assert_eq!(
            stepped(&world, &observed, 0),
            (at(HAND_OVER, "data-1 is releasing epoch 3"), None)
        );
        observed.streams.get_mut(&stream(1)).unwrap().owned = Some((Epoch::new(4), owner(2, 1)));
        assert_eq!(
            stepped(&world, &observed, 0),
            (at(CONFIRM, "data-2 owns epoch 4 and is loading"), None)
        );
        world.reports[1].replicas[0] = seen(2, 1, Standing::Primary);
        let done = Progress::Done("data-2 serves in epoch 4".to_owned());
        assert_eq!(stepped(&world, &observed, 0), (done, Some((2, None))));
    }

    #[test]
    fn another_replica_that_takes_the_shard_has_to_release_it_in_turn() {
        let (mut world, mut observed) = (world(), observed());
        world.shards[0].give_up = Some(Epoch::new(3));
        world.shards[0].preferred = NodeId::new(2);
        let stream = observed.streams.get_mut(&stream(1)).unwrap();
        stream.owned = Some((Epoch::new(4), owner(3, 1)));
        let ordered = (at(HAND_OVER, "data-3 is releasing epoch 4"), Some((2, Some(4))));
        assert_eq!(stepped(&world, &observed, 0), ordered);
        observed
            .streams
            .values_mut()
            .for_each(|stream| stream.tail = Lsn::new(1011));
        let waiting = (at(CATCH_UP, "data-2 lacks 1001 records"), Some((2, None)));
        assert_eq!(stepped(&world, &observed, 0), waiting, "the old order is withdrawn");
    }

    #[test]
    fn no_shard_is_handed_to_a_newer_engine_than_a_live_replica_runs() {
        let (mut world, observed) = (world(), observed());
        world.replicas.push(replica_of(1, 3));
        world.nodes[1].engine_version = 2;
        for give_up in [None, Some(Epoch::new(3))] {
            world.shards[0].give_up = give_up;
            let (progress, next) = stepped(&world, &observed, 0);
            assert!(matches!(progress, Progress::Failed(error) if error.code == "newer-engine"));
            assert_eq!(next, Some((1, None)), "the order is withdrawn");
        }
        // The owner does not count: it is upgraded last.
        world.nodes[2].engine_version = 2;
        world.shards[0].give_up = None;
        assert_eq!(stepped(&world, &observed, 0).1, Some((2, Some(3))));
    }

    #[test]
    fn time_without_a_control_plane_does_not_count_against_the_timeout() {
        let (mut world, options) = (world(), Options::default());
        world.shards[0].give_up = Some(Epoch::new(3));
        let (shard, to) = (world.shards[0].id, NodeId::new(2));
        world.operations.push(operation(&Failover { shard, to }));
        world.operations[0].created_at = before(600_000);
        let mut view = View::of(&world, &Observed::default(), &options);
        let detail = |view: &View| {
            let Write::PutOperation(operation, _) = &drive(view)[0].writes[0] else {
                panic!()
            };
            operation.steps[0].detail.clone()
        };
        view.watching_for = TIMEOUT;
        assert_eq!(detail(&view), "waiting for the log");
        view.watching_for = TIMEOUT + Duration::from_millis(1);
        assert_eq!(detail(&view), "the log does not report the owner of the shard");
    }

    #[test]
    fn a_failed_handover_withdraws_the_order_and_keeps_the_owner() {
        let (mut world, mut observed) = (world(), observed());
        world.shards[0].give_up = Some(Epoch::new(3));
        let (progress, next) = stepped(&world, &observed, 60_001);
        assert!(matches!(progress, Progress::Failed(error) if error.code == "too-slow"));
        assert_eq!(next, Some((1, None)));
        observed.streams.get_mut(&stream(1)).unwrap().owned = Some((Epoch::new(4), owner(3, 1)));
        let (progress, next) = stepped(&world, &observed, 60_001);
        assert!(matches!(progress, Progress::Failed(error) if error.code == "taken-by-another"));
        assert_eq!(next, Some((1, None)), "node 3 hosts nothing of it");
        observed.streams.clear();
        assert_eq!(
            stepped(&world, &observed, 0),
            (at(CATCH_UP, "waiting for the log"), None)
        );
        let (progress, _) = stepped(&world, &observed, 60_001);
        assert!(matches!(progress, Progress::Failed(error) if error.code == "log-silent"));
    }
}
