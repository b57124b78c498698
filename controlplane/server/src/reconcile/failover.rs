//! Unplanned failovers: gives a shard with a silent owner to its most advanced replica.
//! No owner is fenced before the log's leader has heard nothing of it for L + L/6, unless it is lost and replaced. An attempt is in SQL before its
//! fence is sent, and its outcome afterwards.
//! Replicas wait L/6 longer and then nominate themselves; the first fence in the log wins.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tenure_control_model::{
    Change, ClusterState, Event, FailoverAttempt, FailoverId, FailoverOutcome, FailoverReason, Shard, ShardId,
    Standing, StreamSeen, Write,
};
use tenure_control_store::{Page, StoreError};
use tenure_log::{CallError, Fence, FenceRefused};
use tenure_types::{Epoch, LeaseLength, Lsn, NodeId, Owner};
use tokio::time::timeout;
use tracing::{info, warn};

use super::apply;
use crate::observed::since;
use crate::shared::Shared;
use crate::text::data_node;
use crate::view::{View, new_id};

/// Timeout of a fence. After that, its outcome is read from the log.
const FENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which an attempt without an effect in the log counts as lost.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that a released epoch may be without a successor. The intended next owner takes it at once.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of attempts that are read after a start.
const ATTEMPTS_READ_MAX: u32 = 500;

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Failover {
    /// Whether unfinished failovers were loaded from the database since the start.
    has_read_attempts: bool,
    /// Attempts whose outcome is unknown or not written yet.
    unsettled: Vec<FailoverAttempt>,
    /// Epochs that fences have begun, until the log's state in the view has them. The log would grant the same fence again.
    begun: BTreeMap<ShardId, Epoch>,
}

impl Failover {
    pub(super) async fn act(&mut self, shared: &Shared, view: &View) -> Result<(), StoreError> {
        self.settle(shared, view).await?;
        // One attempt at a time for each shard. A new owner needs no such protection: it is not silent, so it is not fenced.
        let is_settled = |shard: &&Shard| self.unsettled.iter().all(|attempt| attempt.shard != shard.id);
        let owned = |shard: &ShardId| Some(view.last_stream(view.shard(*shard)?)?.owned?.0);
        self.begun
            .retain(|shard, epoch| owned(shard).is_some_and(|known| known < *epoch));
        let free = view
            .shards_in_focus()
            .filter(is_settled)
            .filter(|shard| !self.begun.contains_key(&shard.id));
        let attempts: Vec<_> = free.filter_map(|shard| attempt(view, shard)).collect();
        if attempts.is_empty() {
            return Ok(());
        }
        // 1. Write the attempts. 2. Fence. 3. Write the outcomes. After a crash in between, the outcomes are read from the log.
        let begun = attempts.iter().map(|(attempt, _)| Write::PutFailover(attempt.clone()));
        let begun = Change {
            writes: begun.collect(),
        };
        if !apply(shared, begun).await? {
            return Ok(());
        }
        let ended = join_all(
            attempts
                .into_iter()
                .map(|(attempt, lease)| fence(shared, view, attempt, lease)),
        )
        .await;
        for attempt in &ended {
            shared.metrics.record_failover(attempt.outcome);
            if let FailoverOutcome::Won(epoch) = attempt.outcome {
                self.begun.insert(attempt.shard, epoch);
            }
        }
        self.unsettled.extend(ended);
        self.write_outcomes(shared, view).await
    }

    /// Finds the outcome of attempts without an answer, including those of earlier processes.
    async fn settle(&mut self, shared: &Shared, view: &View) -> Result<(), StoreError> {
        if !self.has_read_attempts {
            let page = Page {
                after: None,
                rows_max: ATTEMPTS_READ_MAX,
            };
            let stored = shared.store.failovers(&page).await?;
            self.unsettled = stored
                .into_iter()
                .filter(|attempt| attempt.outcome == FailoverOutcome::Unknown)
                .collect();
            self.has_read_attempts = true;
        }
        self.write_outcomes(shared, view).await
    }

    /// Writes the known outcomes. An attempt is retained until its outcome is written, so that a failed write loses none.
    async fn write_outcomes(&mut self, shared: &Shared, view: &View) -> Result<(), StoreError> {
        let known = |attempt| Some((attempt, settled(view, attempt)?));
        let known = Vec::from_iter(self.unsettled.iter().filter_map(known));
        if known.is_empty() {
            return Ok(());
        }
        // In one transaction: a tenant whose process ends can have hundreds, and the failovers of others wait for the next pass.
        let writes = known
            .iter()
            .flat_map(|(_, settled)| outcome(view, settled.clone()).writes);
        apply(
            shared,
            Change {
                writes: writes.collect(),
            },
        )
        .await?;
        for (_, settled) in known
            .iter()
            .filter(|(attempt, settled)| attempt.outcome != settled.outcome)
        {
            shared.metrics.record_failover(settled.outcome);
        }
        self.unsettled.retain(|attempt| settled(view, attempt).is_none());
        Ok(())
    }
}

/// Returns an attempt with its outcome according to the log. `None` if that is not known yet.
fn settled(view: &View, attempt: &FailoverAttempt) -> Option<FailoverAttempt> {
    if attempt.outcome != FailoverOutcome::Unknown {
        return Some(attempt.clone());
    }
    let lost = |epoch| FailoverAttempt {
        outcome: FailoverOutcome::Lost(epoch),
        ended_at: Some(view.now),
        ..attempt.clone()
    };
    let Some(shard) = view.shard(attempt.shard) else {
        return Some(lost(attempt.expect));
    };
    let (epoch, owner) = view.stream(shard)?.owned?;
    if epoch <= attempt.expect {
        // A fence in flight may still take effect.
        let is_old = since(attempt.begun_at, view.now) > SETTLE_TIMEOUT;
        return is_old.then(|| lost(epoch));
    }
    if Some(epoch) == attempt.expect.next() && owner == attempt.to {
        return Some(FailoverAttempt {
            outcome: FailoverOutcome::Won(epoch),
            ended_at: Some(view.now),
            ..attempt.clone()
        });
    }
    Some(lost(epoch))
}

/// Returns the attempt that a shard needs, if any.
fn attempt(view: &View, shard: &Shard) -> Option<(FailoverAttempt, LeaseLength)> {
    let cluster = view.cluster(shard.cluster)?;
    if cluster.state == ClusterState::Deleting {
        return None;
    }
    let seen = view.stream(shard)?;
    let ((expect, owner), lease) = (seen.owned?, seen.lease?);
    if seen.released && view.can_sleep(shard) && shard.give_up != Some(expect) {
        return None;
    }
    let reason =
        reason(seen, lease).or_else(|| is_replaced(view, shard, seen).then_some(FailoverReason::OwnerSilent))?;
    let to = choose(view, shard, seen, owner, lease)?;
    let attempt = FailoverAttempt {
        id: FailoverId::new(new_id()),
        shard: shard.id,
        expect,
        to,
        reason,
        outcome: FailoverOutcome::Unknown,
        begun_at: view.now,
        ended_at: None,
    };
    Some((attempt, lease))
}

fn reason(seen: &StreamSeen, lease: LeaseLength) -> Option<FailoverReason> {
    if seen.released {
        return (seen.silent >= SUCCESSOR_TIMEOUT).then_some(FailoverReason::GivenUp);
    }
    (seen.silent >= fence_after(lease)).then_some(FailoverReason::OwnerSilent)
}

/// Whether the owner's replica was replaced while its node was lost, and the node doesn't know that. It can be back at the log and keep its
/// lease for ever, but no address leads to it.
fn is_replaced(view: &View, shard: &Shard, seen: &StreamSeen) -> bool {
    let is_gone = |node| view.is_dead(node) && view.members_of(shard.id).all(|replica| replica.node != node);
    !seen.released && !shard.has_ended() && seen.owned.is_some_and(|(_, owner)| is_gone(owner.node))
}

/// Returns the silence after which an owner that has not released its epoch may be fenced: L + L/6.
pub(crate) fn fence_after(lease: LeaseLength) -> Duration {
    lease.as_duration() + lease.as_duration() / 6
}

/// Chooses the next owner of a shard. It must have all records; after three leases of silence the most advanced replica is enough. Among
/// equals the order is: another node than the owner's, no replica with an older engine left behind, a node that is not being drained, the
/// preferred node, another zone than the owner's. While a replica with an older engine catches up, those with newer engines have to wait.
fn choose(view: &View, shard: &Shard, seen: &StreamSeen, owner: Owner, lease: LeaseLength) -> Option<Owner> {
    let followers = view.members_of(shard.id).filter_map(|replica| {
        let seen = view.seen(shard, replica.node)?;
        let is_another_incarnation = replica.node != owner.node || seen.incarnation != owner.incarnation;
        (seen.standing == Standing::Replica && is_another_incarnation).then_some((replica.node, seen))
    });
    let followers: Vec<_> = followers.collect();
    let may_own = |node: NodeId| node != owner.node && followers.iter().any(|(follower, _)| *follower == node);
    let is_newer = |node: NodeId| view.left_behind(shard, node, may_own).is_some();
    // An owner that was replaced may go on writing, so that no report has its last record.
    let may_lack_records =
        seen.silent >= lease.as_duration() * 3 || is_replaced(view, shard, seen) && seen.silent < fence_after(lease);
    // The epoch was released for the preferred node, which may still be reading its last records.
    let is_reserved = seen.released && shard.give_up.is_some() && seen.silent < fence_after(lease);
    let candidates = followers
        .iter()
        .filter(|(node, _)| !is_reserved || *node == shard.preferred)
        .filter(|(node, replica)| may_lack_records || (replica.lsn >= seen.tail && !is_newer(*node)));
    let zone = |node: NodeId| view.zone_of(node);
    let best = candidates.max_by_key(|(node, replica)| {
        (
            Lsn::count(replica.lsn),
            *node != owner.node,
            !is_newer(*node),
            view.is_open(*node),
            *node == shard.preferred,
            zone(*node) != zone(owner.node),
            Reverse(*node),
        )
    });
    best.map(|(node, replica)| Owner::new(*node, replica.incarnation))
}

async fn fence(shared: &Shared, view: &View, attempt: FailoverAttempt, lease: LeaseLength) -> FailoverAttempt {
    let Some(shard) = view.shard(attempt.shard) else {
        return attempt;
    };
    info!(shard = view.path_of(shard), expect_epoch = %attempt.expect, to = %attempt.to, reason = ?attempt.reason, "fencing");
    let answer = shared
        .log
        .fence(Fence::by_control_plane(shard.stream, attempt.expect, attempt.to, lease));
    let outcome = match timeout(FENCE_TIMEOUT, answer).await {
        Ok(Ok(granted)) => FailoverOutcome::Won(granted.epoch),
        Ok(Err(CallError::Refused(FenceRefused::Lost { epoch, .. }))) => FailoverOutcome::Lost(epoch),
        Ok(Err(CallError::Refused(refused))) => {
            warn!(shard = view.path_of(shard), %refused, "the log refused a fence");
            FailoverOutcome::Lost(attempt.expect)
        }
        Ok(Err(CallError::Unknown(_))) | Err(_) => FailoverOutcome::Unknown,
    };
    FailoverAttempt {
        outcome,
        ended_at: Some(shared.now()),
        ..attempt
    }
}

/// Returns the change that writes the outcome, with an event for a success.
fn outcome(view: &View, attempt: FailoverAttempt) -> Change {
    let event = |epoch: Epoch| {
        let shard = view.shard(attempt.shard)?;
        // The view is from before the fence, unless the outcome was unknown at first.
        let before = view
            .last_stream(shard)
            .filter(|seen| seen.owned.is_some_and(|(epoch, _)| epoch == attempt.expect));
        let before =
            before.and_then(|seen| Some((data_node(seen.owned?.1.node), seen.silent, seen.lease?.as_duration())));
        let reason = match (attempt.reason, before) {
            (FailoverReason::OwnerSilent, Some((owner, silent, lease))) if silent < lease => {
                format!("{owner} is lost, and its replica was replaced")
            }
            (FailoverReason::OwnerSilent, Some((owner, silent, lease))) => format!(
                "the log had not heard from {owner} for {} ms, and its lease is {} ms",
                silent.as_millis(),
                lease.as_millis()
            ),
            (FailoverReason::OwnerSilent, None) => {
                "the log had not heard from the previous owner for longer than its lease".to_owned()
            }
            (FailoverReason::GivenUp, _) => "the previous owner released it, and no other node took it".to_owned(),
        };
        let to = data_node(attempt.to.node);
        let message = format!("{} failed over to {to} in epoch {epoch}: {reason}", view.path_of(shard));
        Some(Event {
            shard: Some(shard.id),
            node: Some(attempt.to.node),
            ..view.event("failover", view.cluster(shard.cluster), message)
        })
    };
    let event = match attempt.outcome {
        FailoverOutcome::Won(epoch) => event(epoch),
        FailoverOutcome::Lost(_) | FailoverOutcome::Unknown => None,
    };
    let mut writes = vec![Write::PutFailover(attempt)];
    writes.extend(event.map(Write::AddEvent));
    Change { writes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::Observed;
    use crate::options::Options;
    use crate::testing::{L, NOW, before, incarnation, observed, owner, replica_of, seen, stream, world};
    use tenure_control_model::{ReplicaSeen, ShardId, World};

    /// Returns the state in which node 1, the owner of shard 1, is silent for this time. The shard has a third replica on node 3.
    fn silent(millis: u64) -> (World, Observed) {
        let (mut world, mut observed) = (world(), observed());
        world.replicas.push(replica_of(1, 3));
        world.reports[2].replicas.push(seen(3, 1, Standing::Replica));
        observed.streams.get_mut(&stream(1)).unwrap().silent = Duration::from_millis(millis);
        (world, observed)
    }

    fn chosen((world, observed): &(World, Observed)) -> Option<(u64, FailoverReason)> {
        let options = Options::default();
        let (attempt, _) = attempt(&View::of(world, observed, &options), &world.shards[0])?;
        Some((attempt.to.node.get(), attempt.reason))
    }

    fn set(state: &mut (World, Observed), node: u64, lsn: u64) {
        let report = &mut state.0.reports[usize::try_from(node - 1).unwrap()];
        let seen = report
            .replicas
            .iter_mut()
            .find(|seen| seen.stream == stream(1))
            .unwrap();
        seen.lsn = Lsn::new(lsn);
    }

    #[test]
    fn no_owner_is_fenced_before_a_lease_and_a_sixth_of_silence() {
        assert_eq!(chosen(&silent(1399)), None);
        assert_eq!(chosen(&silent(1400)), Some((2, FailoverReason::OwnerSilent)));
    }

    #[test]
    fn an_owner_that_was_replaced_is_fenced_although_it_is_back_at_the_log() {
        for (is_lost, is_member, is_fenced) in [(true, false, true), (true, true, false), (false, false, false)] {
            let mut state = silent(0);
            set(&mut state, 2, 9);
            set(&mut state, 3, 8);
            if is_lost {
                state.0.nodes[0].seen_at = before(60_000);
            }
            state
                .0
                .replicas
                .retain(|replica| is_member || replica.node != NodeId::new(1));
            assert_eq!(chosen(&state), is_fenced.then_some((2, FailoverReason::OwnerSilent)));
        }
    }

    #[test]
    fn outdated_answers_of_the_log_cause_no_failover() {
        let mut state = silent(1400);
        state.1.streams.get_mut(&stream(1)).unwrap().at = before(1500);
        assert!(chosen(&state).is_some());
        state.1.streams.get_mut(&stream(1)).unwrap().at = before(1501);
        assert_eq!(chosen(&state), None);
    }

    #[test]
    fn a_replica_that_lacks_records_takes_over_only_after_three_leases() {
        let mut state = silent(1400);
        set(&mut state, 2, 9);
        assert_eq!(chosen(&state), Some((3, FailoverReason::OwnerSilent)));
        set(&mut state, 3, 8);
        assert_eq!(chosen(&state), None);
        let mut later = silent(3600);
        set(&mut later, 2, 9);
        set(&mut later, 3, 8);
        assert_eq!(
            chosen(&later),
            Some((2, FailoverReason::OwnerSilent)),
            "the most advanced one"
        );
    }

    #[test]
    fn the_preferred_node_goes_first_and_a_silent_node_never() {
        let mut state = silent(1400);
        state.0.shards[0].preferred = NodeId::new(3);
        assert_eq!(chosen(&state), Some((3, FailoverReason::OwnerSilent)));
        state.0.nodes[2].seen_at = before(60_000);
        assert_eq!(chosen(&state), Some((2, FailoverReason::OwnerSilent)));
        state.0.nodes[1].seen_at = before(60_000);
        assert_eq!(chosen(&state), None);
    }

    #[test]
    fn an_older_engine_goes_before_a_newer_one() {
        let mut state = silent(1400);
        state.0.shards[0].preferred = NodeId::new(2);
        state.0.nodes[1].engine_version = 2;
        assert_eq!(chosen(&state), Some((3, FailoverReason::OwnerSilent)));
        set(&mut state, 3, 9);
        assert_eq!(chosen(&state), None, "it will catch up soon");
        state.1.streams.get_mut(&stream(1)).unwrap().silent = L.as_duration() * 3;
        assert_eq!(chosen(&state), Some((2, FailoverReason::OwnerSilent)));
        let mut lost = silent(1400);
        lost.0.nodes[1].engine_version = 2;
        lost.0.nodes[2].seen_at = before(60_000);
        assert_eq!(
            chosen(&lost),
            Some((2, FailoverReason::OwnerSilent)),
            "no other replica is left"
        );
    }

    #[test]
    fn the_node_of_the_owner_goes_last_and_only_in_a_new_incarnation() {
        let mut state = silent(1400);
        let back = |incarnation| ReplicaSeen {
            standing: Standing::Replica,
            incarnation,
            ..seen(1, 1, Standing::Replica)
        };
        state.0.reports[0].replicas[0] = back(incarnation(1, 9));
        assert_eq!(chosen(&state), Some((2, FailoverReason::OwnerSilent)));
        for node in [1, 2] {
            state.0.nodes[node].seen_at = before(60_000);
        }
        assert_eq!(chosen(&state), Some((1, FailoverReason::OwnerSilent)));
        state.0.reports[0].replicas[0] = back(incarnation(1, 1));
        assert_eq!(chosen(&state), None, "it is the silent owner itself");
    }

    #[test]
    fn a_released_epoch_is_left_to_its_intended_successor_at_first() {
        let mut state = silent(999);
        state.1.streams.get_mut(&stream(1)).unwrap().released = true;
        assert_eq!(chosen(&state), None);
        state.1.streams.get_mut(&stream(1)).unwrap().silent = SUCCESSOR_TIMEOUT;
        assert_eq!(chosen(&state), Some((2, FailoverReason::GivenUp)));
    }

    #[test]
    fn an_epoch_released_for_one_node_is_reserved_for_it_for_a_while() {
        let mut state = silent(1399);
        state.1.streams.get_mut(&stream(1)).unwrap().released = true;
        state.0.shards[0].give_up = Some(Epoch::new(3));
        state.0.shards[0].preferred = NodeId::new(2);
        assert_eq!(chosen(&state), Some((2, FailoverReason::GivenUp)));
        set(&mut state, 2, 9);
        assert_eq!(chosen(&state), None, "it is still reading");
        state.1.streams.get_mut(&stream(1)).unwrap().silent = fence_after(L);
        assert_eq!(chosen(&state), Some((3, FailoverReason::GivenUp)));
    }

    #[test]
    fn an_attempt_without_an_answer_is_settled_from_the_log() {
        let (world, mut observed) = silent(0);
        let options = Options::default();
        let attempt = FailoverAttempt {
            id: FailoverId::new(1),
            shard: ShardId::new(1),
            expect: Epoch::new(3),
            to: owner(2, 1),
            reason: FailoverReason::OwnerSilent,
            outcome: FailoverOutcome::Unknown,
            begun_at: NOW,
            ended_at: None,
        };
        let cases = [
            (3, owner(1, 1), None),
            (4, owner(2, 1), Some(FailoverOutcome::Won(Epoch::new(4)))),
            (4, owner(3, 1), Some(FailoverOutcome::Lost(Epoch::new(4)))),
            (5, owner(2, 1), Some(FailoverOutcome::Lost(Epoch::new(5)))),
        ];
        for (epoch, owner, outcome) in cases {
            observed.streams.get_mut(&stream(1)).unwrap().owned = Some((Epoch::new(epoch), owner));
            let settled = settled(&View::of(&world, &observed, &options), &attempt);
            assert_eq!(settled.map(|attempt| attempt.outcome), outcome, "{epoch} {owner}");
        }
        assert_eq!(fence_after(L), Duration::from_millis(1400));
    }

    #[test]
    fn an_epoch_that_was_released_for_sleep_is_left_to_the_nodes() {
        let (mut world, observed) = crate::testing::asleep();
        world.reports[1].replicas[0].standing = Standing::Replica;
        let mut fences = |sleep_after_seconds| {
            world.clusters[0].spec.sleep_after_seconds = sleep_after_seconds;
            attempt(
                &View::of(&world, &observed, &crate::Options::default()),
                &world.shards[0],
            )
            .is_some()
        };
        assert_eq!((fences(Some(600)), fences(None)), (false, true));
    }
}
