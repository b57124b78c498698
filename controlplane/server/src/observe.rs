//! Polls the state of every stream from the log, except while its shard sleeps.
//! Answers older than 5 seconds are discarded, so that no decision depends on them. A log that does not answer is not an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use tenure_control_model::{Shard, StreamSeen, World};
use tenure_log::{DescribeAnswer, Log, LogMember, LogStatus};
use tenure_types::{StreamId, Timeline, WallTime};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::observed::{Observed, Unsaved, since};
use crate::reconcile::fence_after;
use crate::sessions::ReportBuffer;
use crate::shared::{Shared, Worlds};
use crate::view::{Focus, asleep_in};

/// Interval between rounds: a sixth of the shortest lease, so that silent owners are noticed as early as by the nodes.
const INTERVAL: Duration = Duration::from_millis(200);
/// Interval between rounds while no operation runs and no owner can be fenced before the next round.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Time after the moment at which an owner may be fenced at which the log is asked again.
const DUE_MARGIN: Duration = Duration::from_millis(2);
/// Timeout for the first answer of a round. To give up earlier would help no group, and a slow log would never be observed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the first answer waits for those of other groups.
const OTHER_GROUPS_TIMEOUT: Duration = Duration::from_secs(1);
/// Age from which an answer is discarded.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(5);

/// Polls the log, and sends the result of each round to `sender`. Returns only if the timeline of the database was superseded.
pub(crate) async fn observe(
    shared: Shared,
    mut world: Worlds,
    sender: watch::Sender<Arc<Observed>>,
    reports: Arc<ReportBuffer>,
) -> Timeline {
    let mut streams = BTreeMap::new();
    let mut unsaved = BTreeMap::new();
    let (mut log_members, mut newest_log_member) = (Vec::new(), None);
    let mut focus = Focus::default();
    loop {
        let newest = world.borrow_and_update().clone();
        let view = shared.view_of(newest.as_deref().cloned().unwrap_or_default(), Duration::ZERO);
        let view = focus.next_until_quiet(&view);
        let in_focus = BTreeSet::from_iter(view.shards_in_focus().map(|shard| shard.stream));
        let is_quiet = |stream: &StreamId| view.focus.is_some() && !in_focus.contains(stream);
        for (_, seen) in streams.iter_mut().filter(|(stream, _)| is_quiet(stream)) {
            confirm(seen, view.now);
        }
        let asked: Vec<_> = view
            .shards_in_focus()
            .filter(|shard| !shard.is_retired() && !confirm_asleep(&mut streams, &view, shard, view.now))
            .map(|shard| shard.stream)
            .collect();
        let asked_count = asked.len();
        let timeline = newest.as_ref().map(|world| world.timeline());
        let (marker, began) = (timeline.map(|timeline| timeline.next().marker()), Instant::now());
        let asked = asked.into_iter().chain(marker).collect();
        let (answers, status) = tokio::join!(describe(&shared, asked), status(&*shared.log));
        let (marked, answers): (Vec<_>, Vec<_>) = answers
            .into_iter()
            .partition(|(answer, _)| Some(answer.stream) == marker);
        if let Some(timeline) = timeline
            && marked.iter().any(|(answer, _)| matches!(answer.outcome, Ok(Some(_))))
        {
            return timeline;
        }
        let answered = Vec::from_iter(answers.iter().filter_map(|(answer, at)| seen(answer, *at)));
        let due_in = answered.iter().filter_map(due_in).min();
        if answered.iter().any(is_suspect) {
            // The choice of the next owner needs the positions of the replicas.
            reports.flush();
        }
        let is_idle = newest
            .as_ref()
            .is_some_and(|world| is_idle(world, asked_count, &answered));
        let changed = answered
            .iter()
            .any(|seen| has_new_owner(streams.get(&seen.stream), seen));
        streams.extend(answered.into_iter().map(|seen| (seen.stream, seen)));
        let now = shared.now();
        // The streams of deleted clusters stay until all are in focus.
        let exists = |stream: &StreamId| view.focus.is_some() || in_focus.contains(stream);
        streams.retain(|stream, seen: &mut StreamSeen| exists(stream) && !is_outdated(seen.at, now));
        let of_focus = unsaved_streams(&unsaved, &view, view.shards_in_focus(), &streams, now);
        unsaved.retain(|stream, _| is_quiet(stream));
        unsaved.extend(of_focus);
        if let Some(status) = &status {
            log_members = known_members(&log_members, &status.members);
            newest_log_member = status.newest_member;
        }
        sender.send_replace(Arc::new(Observed {
            streams: streams.clone(),
            log: status,
            log_members: log_members.clone(),
            newest_log_member,
            unsaved: unsaved.clone(),
        }));
        if changed || !is_idle {
            shared.wake.notify_one();
        }
        tokio::time::sleep(due_in.map_or(INTERVAL, |due_in| INTERVAL.min(due_in + DUE_MARGIN))).await;
        if is_idle {
            // Ends early when the database is read again: there may be a new operation.
            let _ = timeout_at(began + IDLE_INTERVAL, world.changed()).await;
        }
    }
}

/// Whether the last poll result still holds, because the shard is asleep in that epoch. If so, refreshes its time to `now`.
fn confirm_asleep(streams: &mut BTreeMap<StreamId, StreamSeen>, world: &World, shard: &Shard, now: WallTime) -> bool {
    let Some(seen) = streams.get_mut(&shard.stream).filter(|seen| seen.released) else {
        return false;
    };
    let is_true = asleep_in(world, shard, now).is_some_and(|known| Some(known) <= seen.owned.map(|(epoch, _)| epoch));
    if is_true {
        confirm(seen, now);
    }
    is_true
}

/// Lets an answer count as from `now`.
fn confirm(seen: &mut StreamSeen, now: WallTime) {
    (seen.silent, seen.at) = (seen.silent + since(seen.at, now), now);
}

/// Runs one round.
#[cfg(test)]
pub(crate) async fn observe_once(shared: &Shared, streams: &[StreamId]) -> BTreeMap<StreamId, StreamSeen> {
    let answers = describe(shared, streams.to_vec()).await;
    let answered = answers.iter().filter_map(|(answer, at)| seen(answer, *at));
    answered.map(|seen| (seen.stream, seen)).collect()
}

/// Returns the answers that arrive in time, each with the time of its arrival.
async fn describe(shared: &Shared, streams: Vec<StreamId>) -> Vec<(DescribeAnswer, WallTime)> {
    if streams.is_empty() {
        return Vec::new();
    }
    let (mut answers, mut answered) = (shared.log.describe(streams), Vec::new());
    let mut deadline = Instant::now() + ANSWER_TIMEOUT;
    while let Ok(Some(answer)) = timeout_at(deadline, answers.next()).await {
        if answered.is_empty() {
            deadline = Instant::now() + OTHER_GROUPS_TIMEOUT;
        }
        answered.push((answer, shared.now()));
    }
    answered
}

/// Returns the time until the owner may be fenced if it stays silent. `None` if that time has come.
fn due_in(seen: &StreamSeen) -> Option<Duration> {
    fence_after(seen.lease?).checked_sub(seen.silent)
}

/// Whether the owner has missed several renewals, and a failover is near.
fn is_suspect(seen: &StreamSeen) -> bool {
    let lease = seen.lease.map(tenure_types::LeaseLength::as_duration);
    lease.is_some_and(|lease| (lease / 2..lease * 2).contains(&seen.silent))
}

async fn status(log: &dyn Log) -> Option<LogStatus> {
    timeout(ANSWER_TIMEOUT, log.status()).await.ok()?.ok()
}

/// Returns the reported members. If a restarted log node does not know the announcement of another one yet, the one in
/// `before` is retained.
fn known_members(before: &[LogMember], reported: &[LogMember]) -> Vec<LogMember> {
    let known = |member: &LogMember| {
        let before = before.iter().find(|before| before.node == member.node);
        before.filter(|_| member.announced.is_none()).unwrap_or(member).clone()
    };
    reported.iter().map(known).collect()
}

/// Converts an answer. `None` if the log could not tell. A stream that does not exist yet has no owner.
fn seen(answer: &DescribeAnswer, at: WallTime) -> Option<StreamSeen> {
    let status = answer.outcome.ok()?;
    let ownership = status.and_then(|status| status.description.ownership);
    Some(StreamSeen {
        stream: answer.stream,
        at,
        owned: ownership.map(|current| (current.epoch, current.owner)),
        lease: ownership.map(|current| current.lease),
        released: ownership.is_some_and(|current| current.released),
        tail: status.and_then(|status| status.description.tail),
        silent: status.map_or(Duration::ZERO, |status| status.last_request_age),
        is_trimmed: status.is_some_and(|status| status.description.trim.is_some()),
        retained_bytes: status.map_or(0, |status| status.retained_bytes),
    })
}

/// Returns the streams with records that their newest snapshots lack. The time starts again with each newer snapshot.
/// While the log does not answer for a stream, its entry stays.
fn unsaved_streams<'a>(
    before: &BTreeMap<StreamId, Unsaved>,
    world: &World,
    shards: impl Iterator<Item = &'a Shard>,
    streams: &BTreeMap<StreamId, StreamSeen>,
    now: WallTime,
) -> BTreeMap<StreamId, Unsaved> {
    let unsaved = |stream: StreamId| {
        let newest = world.saved_of(stream).and_then(|saved| saved.newest);
        let known = before.get(&stream).filter(|unsaved| unsaved.newest == newest).copied();
        let Some(seen) = streams.get(&stream) else {
            return known;
        };
        let lacks = seen.tail > newest.and_then(|newest| newest.lsn);
        lacks.then(|| known.unwrap_or(Unsaved { newest, since: now }))
    };
    shards
        .filter_map(|shard| Some((shard.stream, unsaved(shard.stream)?)))
        .collect()
}

/// Whether the owner of a stream changed, which may need a reconciler.
fn has_new_owner(before: Option<&StreamSeen>, after: &StreamSeen) -> bool {
    before.is_none_or(|before| (before.owned, before.released) != (after.owned, after.released))
}

/// Whether no operation runs, and no owner can be fenced within [`IDLE_INTERVAL`].
fn is_idle(world: &World, asked: usize, answered: &[StreamSeen]) -> bool {
    let stays = |seen: &StreamSeen| {
        let limit = seen.lease.filter(|_| !seen.released).map(fence_after);
        limit.is_some_and(|limit| seen.silent + IDLE_INTERVAL <= limit)
    };
    world.operations.is_empty() && answered.len() == asked && answered.iter().all(stays)
}

fn is_outdated(at: WallTime, now: WallTime) -> bool {
    let age = now.as_unix_millis().saturating_sub(at.as_unix_millis());
    u128::from(age) > ANSWER_AGE_MAX.as_millis()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::verify_log::VerifyLog;
    use crate::testing::{NOW, before, observed, operation, saved, stream, world};
    use tenure_log::{Announced, Unknown};
    use tenure_types::{Lsn, NodeId};

    #[test]
    fn the_log_is_not_asked_while_all_replicas_sleep_in_the_epoch_that_it_has_shown_released() {
        let is_spared = |edit: fn(&mut World, &mut StreamSeen)| {
            let (mut world, observed) = crate::testing::asleep();
            let mut streams = observed.streams;
            edit(&mut world, streams.get_mut(&stream(1)).unwrap());
            confirm_asleep(&mut streams, &world, &world.shards[0], NOW)
        };
        assert!(is_spared(|_, _| {}));
        assert!(!is_spared(|_, seen| seen.released = false));
        assert!(
            !is_spared(|world, _| world.reports[1].at = before(4000)),
            "it may be cut off"
        );
        assert!(!is_spared(
            |world, _| world.reports[1].replicas[0].standing = tenure_control_model::Standing::Loading
        ));
        assert!(!is_spared(
            |world, _| world.reports[1].replicas[0].epoch = tenure_types::Epoch::new(4)
        ));
    }

    #[test]
    fn a_missing_stream_has_no_owner_and_a_missing_answer_says_nothing() {
        let ownership = |outcome| {
            let stream = stream(1);
            seen(&DescribeAnswer { stream, outcome }, NOW).map(|seen| (seen.owned, seen.lease))
        };
        assert_eq!(ownership(Ok(None)), Some((None, None)));
        assert_eq!(ownership(Err(Unknown::Busy)), None);
    }

    #[test]
    fn a_lost_log_node_keeps_the_metrics_address_that_a_restarted_one_does_not_know() {
        let member = |node, port: Option<u16>| LogMember {
            node: NodeId::new(node),
            address: format!("log-{node}:7411"),
            announced: port.map(|port| Announced {
                zone: String::new(),
                metrics: Some(([10, 0, 0, 1], port).into()),
            }),
        };
        let before = [member(1, Some(1)), member(2, Some(2)), member(3, Some(3))];
        let reported = [member(1, Some(9)), member(2, None), member(4, None)];
        let known = known_members(&before, &reported);
        assert_eq!(known, [member(1, Some(9)), member(2, Some(2)), member(4, None)]);
    }

    #[test]
    fn rounds_are_rare_only_while_no_owner_can_be_fenced_in_between() {
        let (world, answered) = (world(), Vec::from_iter(observed().streams.into_values()));
        let idle = |change: fn(&mut World, &mut StreamSeen)| {
            let (mut world, mut answered) = (world.clone(), answered.clone());
            change(&mut world, &mut answered[0]);
            is_idle(&world, world.shards.len(), &answered)
        };
        // An owner is fenced after 1.4 s of silence, and the next round is 1 s away.
        assert!(idle(|_, seen| seen.silent = Duration::from_millis(400)));
        assert!(!idle(|_, seen| seen.silent = Duration::from_millis(401)));
        assert!(!idle(|_, seen| seen.released = true));
        assert!(!idle(|_, seen| (seen.owned, seen.lease) = (None, None)));
        assert!(
            !idle(|world, _| world.shards.extend_from_within(..1)),
            "one stream has no answer"
        );
        assert!(!idle(|world, _| world.operations.push(operation(&VerifyLog {}))));
    }

    #[test]
    fn unsaved_records_count_from_their_first_sight_until_the_next_snapshot() {
        let (mut world, mut streams) = (world(), observed().streams);
        // Shard 1 has 10 records, and so have both snapshots.
        world.saved = vec![saved(1, 10), saved(2, 10)].into();
        let none = unsaved_streams(&BTreeMap::new(), &world, world.shards.iter(), &streams, NOW);
        assert!(none.is_empty(), "{none:?}");
        streams.get_mut(&stream(1)).unwrap().tail = Lsn::new(11);
        let since = |unsaved: &BTreeMap<_, Unsaved>| unsaved.get(&stream(1)).map(|unsaved| unsaved.since);
        let first = unsaved_streams(&none, &world, world.shards.iter(), &streams, before(90));
        assert_eq!((first.len(), since(&first)), (1, Some(before(90))));
        streams.get_mut(&stream(1)).unwrap().tail = Lsn::new(20);
        assert_eq!(
            unsaved_streams(&first, &world, world.shards.iter(), &streams, before(50)),
            first
        );
        let silent = BTreeMap::new();
        assert_eq!(
            unsaved_streams(&first, &world, world.shards.iter(), &silent, before(50)),
            first,
            "the log does not answer"
        );
        world.saved[0] = saved(1, 15);
        let second = unsaved_streams(&first, &world, world.shards.iter(), &streams, before(20));
        assert_eq!(since(&second), Some(before(20)));
        world.saved[0] = saved(1, 20);
        assert!(unsaved_streams(&second, &world, world.shards.iter(), &streams, NOW).is_empty());
        world.saved.clear();
        assert_eq!(
            unsaved_streams(&second, &world, world.shards.iter(), &streams, NOW).len(),
            2,
            "there is none at all"
        );
    }
}
