//! Tests of the queue without a Raft group: the tests send calls and complete proposals themselves.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;

use futures::FutureExt;
use proptest::prelude::*;
use tenure_log::ManualClock;
use tenure_log_protocol::{Call, Create};
use tenure_types::GroupId;

use super::super::answers::Answers;
use super::super::voters::tests::with_groups_of_one;
use super::*;

const NOISY: TenantId = TenantId::new(1);
const QUIET: TenantId = TenantId::new(2);

/// Only stream of the tenant.
fn stream_of(tenant: TenantId) -> StreamId {
    StreamId::new(GroupId::new(0), u32::try_from(tenant.get()).unwrap())
}

/// Queue with test callers.
struct Callers {
    ingress: Ingress,
    clock: Arc<ManualClock>,
    active_tenants: ActiveTenants,
    answers: Answers,
    sent: u64,
}

impl Callers {
    /// With at most one regular proposal in flight.
    fn new() -> Self {
        Self::with_in_flight(1)
    }

    fn with_in_flight(in_flight_max: usize) -> Self {
        let (clock, active_tenants) = (Arc::new(ManualClock::new()), ActiveTenants::default());
        Self {
            ingress: Ingress::new(
                in_flight_max,
                Arc::clone(&clock) as Arc<dyn Clock>,
                active_tenants.clone(),
                Window::default(),
            ),
            clock,
            active_tenants,
            answers: Answers::default(),
            sent: 0,
        }
    }

    fn append(&mut self, tenant: TenantId, bytes: usize) -> u64 {
        self.append_to(stream_of(tenant), tenant, bytes)
    }

    fn append_to(&mut self, stream: StreamId, tenant: TenantId, bytes: usize) -> u64 {
        self.sent += 1;
        // In production this happens when one of its calls is applied, but here always before the next proposal.
        self.active_tenants.note(tenant, self.clock.boot());
        let call = wire::call::Call::Delete(wire::Delete {
            stream: stream.to_bits(),
        });
        self.ingress.submit(Submitted {
            arrived: Arrived {
                call: wire::Call { call: Some(call) },
                at: self.clock.boot(),
                responder: self.answers.responder(self.sent, bytes),
            },
            stream,
            tenant: Some(tenant),
            is_append: true,
        });
        self.sent
    }

    /// Returns all entries that can be proposed before one completes.
    fn propose(&self) -> Vec<Proposal> {
        std::iter::from_fn(|| self.ingress.next_proposal()).collect()
    }

    /// Returns the numbers of the answered calls.
    fn answered(&self) -> Vec<u64> {
        let Some(answered) = self.answers.take().now_or_never() else {
            return Vec::new();
        };
        answered
            .unwrap()
            .unwrap()
            .iter()
            .map(|answered| answered.number)
            .collect()
    }
}

#[test]
fn a_tenant_that_fills_the_queue_gets_busy_and_its_neighbours_do_not() {
    let mut callers = Callers::new();
    for _ in 0..WAITING_BYTES_MAX >> 20 {
        callers.append(NOISY, 1 << 20);
    }
    assert_eq!(callers.answered(), [] as [u64; 0], "all of it fits");
    let neighbours = callers.append(QUIET, 1 << 20);
    assert_eq!(callers.answered(), [neighbours - 1]);
    let too_much = callers.append(NOISY, 1 << 20);
    assert_eq!(callers.answered(), [too_much]);
}

/// Continuously writing owner of a stream, with one append in flight.
struct Writer {
    tenant: TenantId,
    bytes: usize,
    /// Pause before it retries, as on data nodes.
    pause: Duration,
    verdicts: usize,
}

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

impl Writer {
    fn new(tenant: u64, bytes: usize) -> Self {
        Self {
            tenant: TenantId::new(tenant),
            bytes,
            pause: PAUSE_MIN,
            verdicts: 0,
        }
    }
}

/// Observations until each writer has had two appends committed.
#[derive(Debug, Default)]
struct Seen {
    refusals: usize,
    /// Longest wait for an answer of any kind.
    longest_wait: Duration,
    committed_bytes: usize,
}

/// Runs the writers against a log that completes one proposal per interval.
fn run_writers(mut writers: Vec<Writer>, every: Duration) -> Seen {
    let mut callers = Callers::with_in_flight(4);
    let (mut seen, mut in_flight, mut under_way) = (Seen::default(), VecDeque::new(), BTreeMap::new());
    let mut sends: BTreeSet<(BootTime, usize)> = (0..writers.len()).map(|at| (callers.clock.boot(), at)).collect();
    for _ in 0..100_000 {
        let now = callers.clock.boot();
        let mut proposes = true;
        while proposes {
            while let Some((due, at)) = sends.pop_first() {
                if due > now {
                    sends.insert((due, at));
                    break;
                }
                let stream = StreamId::new(GroupId::new(0), u32::try_from(at).unwrap());
                under_way.insert(
                    callers.append_to(stream, writers[at].tenant, writers[at].bytes),
                    (at, now),
                );
            }
            let proposed = callers.propose();
            proposes = !proposed.is_empty();
            in_flight.extend(proposed);
            for call in callers.answered() {
                let (at, sent) = under_way.remove(&call).unwrap();
                seen.longest_wait = seen.longest_wait.max(now.elapsed_since(sent));
                seen.refusals += 1;
                sends.insert((now.saturating_add(writers[at].pause), at));
                writers[at].pause = (2 * writers[at].pause).min(PAUSE_MAX);
            }
        }
        callers.clock.advance(every);
        in_flight.pop_front();
        let now = callers.clock.boot();
        for call in callers.answered() {
            let (at, sent) = under_way.remove(&call).unwrap();
            seen.longest_wait = seen.longest_wait.max(now.elapsed_since(sent));
            seen.committed_bytes += writers[at].bytes;
            writers[at].verdicts += 1;
            writers[at].pause = PAUSE_MIN;
            sends.insert((now, at));
        }
        if writers.iter().all(|writer| writer.verdicts >= 2) {
            return seen;
        }
    }
    let verdicts: Vec<_> = writers.iter().map(|writer| writer.verdicts).collect();
    panic!("{verdicts:?}, {seen:?}");
}

/// Size of one slice of a large write, with its envelope.
const SLICE_BYTES: usize = (1 << 20) + 50;

/// Writers of 24 tenants with ten streams each. Together they exceed the capacity of the queue.
fn many_writers() -> Vec<Writer> {
    const KIB: [usize; 9] = [8, 8, 8, 8, 8, 512, 640, 768, 896];
    let bytes = || KIB.map(|kib| kib << 10).into_iter().chain([SLICE_BYTES]);
    (1..=24)
        .flat_map(|tenant| bytes().map(move |bytes| Writer::new(tenant, bytes)))
        .collect()
}

#[test]
fn every_stream_makes_progress_while_the_queue_is_full_whatever_the_size_of_its_appends() {
    let seen = run_writers(many_writers(), Duration::from_micros(100));
    assert!(seen.refusals > 0, "the queue was never full");
    assert!(seen.longest_wait < WAIT_MAX, "the disks were fast: {seen:?}");
}

#[test]
fn with_slow_disks_no_call_outlasts_its_caller_and_each_tenant_gets_its_share() {
    const CALLER_WAITS: Duration = Duration::from_secs(5);
    let one_large = || {
        let others = (2..=60).map(|tenant| Writer::new(tenant, 16 << 10));
        others.chain([Writer::new(1, SLICE_BYTES)]).collect::<Vec<_>>()
    };
    let all_large = || {
        (1..=60)
            .map(|tenant| Writer::new(tenant, SLICE_BYTES))
            .collect::<Vec<_>>()
    };
    let many_little = || {
        let little = (3..=200).map(|tenant| Writer::new(tenant, 8 << 10));
        let others = [Writer::new(1, 16 << 10), Writer::new(2, 64 << 10)];
        little.chain(others).collect::<Vec<_>>()
    };
    let large_beside_its_own = || {
        let others = (1..=60).map(|tenant| Writer::new(tenant, 16 << 10));
        let little = (0..5).map(|_| Writer::new(61, 16 << 10));
        let large = [Writer::new(61, SLICE_BYTES)];
        others.chain(little).chain(large).collect::<Vec<_>>()
    };
    // Small writers have priority and so get more than their share. Six streams of one tenant have one share.
    let crowds: [(&dyn Fn() -> Vec<Writer>, f64); 5] = [
        (&many_writers, 1.5),
        (&one_large, 1.5),
        (&all_large, 1.5),
        (&large_beside_its_own, 8.0),
        (&many_little, 6.0),
    ];
    for millis in [5, 30, 100] {
        for (crowd, (writers, shares_max)) in crowds.iter().enumerate() {
            let writers = writers();
            // Until the largest writer has committed two appends, each other writer may commit as many bytes.
            let largest = writers.iter().map(|writer| writer.bytes).max().unwrap();
            let share_bytes = 2 * writers.len() * largest;
            let seen = run_writers(writers, Duration::from_millis(millis));
            let of_shares = seen.committed_bytes as f64 / share_bytes as f64;
            println!("crowd {crowd}, {millis} ms: {of_shares:.2} shares, {seen:?}");
            assert!(seen.longest_wait < CALLER_WAITS);
            assert!(of_shares < *shares_max);
        }
    }
}

#[test]
fn a_small_writer_does_not_wait_for_the_proposals_of_others() {
    let mut callers = Callers::new();
    // Even if all calls of the others are already in flight.
    for more in [0, 9] {
        for _ in 0..=more {
            callers.append(NOISY, ENTRY_BYTES_MAX);
        }
        let noisy = callers.ingress.next_proposal().expect("nothing is in flight");
        assert!(callers.ingress.next_proposal().is_none(), "one is in flight");
        callers.append(QUIET, 100);
        let quiet = callers.ingress.next_proposal().expect("it has priority");
        assert_eq!((quiet.callers.len(), quiet.callers[0].0), (1, stream_of(QUIET)));
        drop((noisy, quiet));
        let left = std::iter::from_fn(|| callers.ingress.next_proposal());
        assert_eq!(left.count(), more, "each completed before the next");
    }
    assert_eq!(callers.ingress.lock().in_flight, Proposals::default());
}

#[test]
fn continuous_priority_calls_do_not_block_bulk_calls() {
    let mut callers = Callers::new();
    callers.append(NOISY, ENTRY_BYTES_MAX);
    callers.append(NOISY, ENTRY_BYTES_MAX);
    let first = callers.ingress.next_proposal().expect("nothing is in flight");
    let mut in_flight = VecDeque::from([first]);
    let left = (0..10).any(|_| {
        callers.append(QUIET, 100);
        let proposal = callers.ingress.next_proposal().expect("it has priority");
        let has_second = proposal.callers.iter().any(|(stream, _)| *stream == stream_of(NOISY));
        // The oldest proposal completes.
        in_flight.push_back(proposal);
        in_flight.pop_front();
        has_second
    });
    assert!(left, "its second call was never proposed");
}

#[test]
fn while_several_tenants_write_priority_calls_get_their_own_entry_and_bulk_entries_are_small() {
    let mut callers = Callers::new();
    let fill = |callers: &mut Callers| (0..40).for_each(|_| _ = callers.append(NOISY, 10_000));
    fill(&mut callers);
    let alone = callers.ingress.next_proposal().unwrap();
    assert_eq!(alone.callers.len(), ENTRY_BYTES_MAX / 10_000);
    drop(alone);
    callers.append(QUIET, 100);
    let quiet = callers.ingress.next_proposal().unwrap();
    assert!(quiet.callers.iter().all(|(stream, _)| *stream == stream_of(QUIET)));
    let noisy = callers.ingress.next_proposal().unwrap();
    assert_eq!(noisy.callers.len(), window::entry_bytes(window::BYTES_MIN) / 10_000);
}

#[test]
fn a_bulk_writer_has_few_bytes_in_flight_while_others_write_and_the_maximum_while_alone() {
    const CALL_BYTES: usize = 10_000;
    let mut callers = Callers::with_in_flight(4);
    (0..300).for_each(|_| _ = callers.append(NOISY, CALL_BYTES));
    let calls = |proposals: &[Proposal]| proposals.iter().map(|one| one.callers.len()).collect::<Vec<_>>();
    let mut alone = callers.propose();
    assert_eq!(calls(&alone), [ENTRY_BYTES_MAX / CALL_BYTES; 4]);

    callers.append(QUIET, 100);
    let quiet = callers.propose();
    assert_eq!(calls(&quiet), [1]);
    alone.pop();
    let more = callers.propose();
    assert!(more.is_empty(), "three of its entries are still in flight");
    drop(alone);
    let shared = callers.propose();
    assert_eq!(calls(&shared), [window::BYTES_MIN / CALL_BYTES]);

    drop((quiet, shared));
    callers.clock.advance(Duration::from_secs(1));
    assert_eq!(
        calls(&callers.propose()),
        [ENTRY_BYTES_MAX / CALL_BYTES; 4],
        "it is alone again"
    );
}

#[test]
fn slow_commits_allow_more_bulk_bytes_in_flight_without_more_proposals() {
    let mut callers = Callers::with_in_flight(4);
    let (begun, ended) = (BootTime::from_nanos(0), BootTime::from_nanos(3_000_000));
    callers.ingress.lock().window.sync.note(begun, ended);
    callers.append(QUIET, 100);
    (0..300).for_each(|_| _ = callers.append(NOISY, 10_000));
    drop(callers.ingress.next_proposal().expect("the small call has priority"));
    let noisy = callers.propose();
    assert_eq!(noisy.len(), 2);
    let in_flight_bytes = callers.ingress.lock().in_flight.bulk_bytes;
    assert!(in_flight_bytes > 2 * window::BYTES_MIN && in_flight_bytes <= callers.ingress.window_bytes());
}

#[test]
fn a_call_larger_than_the_window_is_proposed_when_nothing_is_in_flight() {
    let mut callers = Callers::with_in_flight(4);
    callers.append(QUIET, 100);
    drop(callers.propose());
    callers.append(NOISY, 10_000);
    let before = callers.propose();
    assert_eq!(before.len(), 1);
    callers.append(NOISY, 2 * window::BYTES_MIN);
    callers.append(NOISY, 10_000);
    let beside = callers.propose();
    assert!(beside.is_empty(), "others would wait for both");
    drop(before);
    let large = callers.propose();
    assert_eq!((large.len(), large[0].callers.len()), (1, 1));
    drop(large);
    assert_eq!(callers.propose().len(), 1);
}

#[test]
fn priority_calls_may_use_the_proposals_that_bulk_calls_cannot() {
    let mut callers = Callers::with_in_flight(4);
    callers.append(QUIET, 100);
    (0..20).for_each(|_| _ = callers.append(NOISY, 10_000));
    drop(callers.ingress.next_proposal().expect("the small call has priority"));
    let mut noisy = callers.propose();
    assert_eq!(noisy.len(), 1);
    let mut quiet = Vec::new();
    for _ in 0..3 + PRIORITY_IN_FLIGHT_MAX {
        callers.append(QUIET, 100);
        quiet.extend(callers.propose());
    }
    assert_eq!(quiet.len(), 3 + PRIORITY_IN_FLIGHT_MAX, "each was proposed at once");
    noisy.pop();
    let next = callers.propose();
    assert_eq!(next.len(), 1);
    assert_eq!(
        next[0].callers[0].0,
        stream_of(NOISY),
        "the bulk writer can propose again"
    );
}

/// Queue of a bulk writer and a small one, after the first bulk proposal took this long.
fn callers_in_a_pause(took: Duration) -> Callers {
    let mut callers = Callers::with_in_flight(4);
    callers.append(QUIET, 100);
    drop(callers.propose());
    (0..40).for_each(|_| _ = callers.append(NOISY, 10_000));
    let noisy = callers.propose();
    assert_eq!(noisy.len(), 1);
    callers.clock.advance(took);
    drop(noisy);
    callers
}

#[test]
fn after_a_bulk_proposal_bulk_calls_pause_for_half_of_its_duration() {
    let mut callers = callers_in_a_pause(Duration::from_millis(6));
    assert_eq!(callers.propose().len(), 0);
    callers.append(QUIET, 100);
    assert_eq!(callers.propose().len(), 1, "small calls do not pause");
    callers.clock.advance(Duration::from_micros(2999));
    assert_eq!(callers.propose().len(), 0);
    callers.clock.advance(Duration::from_micros(1));
    assert_eq!(callers.propose().len(), 1);
}

#[test]
fn bulk_calls_wait_for_priority_proposals_for_at_most_the_duration_of_the_last_bulk_proposal() {
    for (comes_back, waits_micros) in [(true, 4000), (false, 6000)] {
        let mut callers = callers_in_a_pause(Duration::from_millis(6));
        callers.append(QUIET, 100);
        let quiet = callers.propose();
        callers.clock.advance(Duration::from_micros(waits_micros - 1));
        assert_eq!(callers.propose().len(), 0);
        if comes_back {
            drop(quiet);
        } else {
            callers.clock.advance(Duration::from_micros(1));
        }
        assert_eq!(callers.propose().len(), 1);
    }
}

#[test]
fn a_writer_that_does_not_fill_half_an_entry_does_not_pause() {
    let mut callers = Callers::with_in_flight(4);
    callers.append(QUIET, 100);
    drop(callers.propose());
    for _ in 0..3 {
        (0..5).for_each(|_| _ = callers.append(NOISY, 10_000));
        let noisy = callers.propose();
        assert_eq!(noisy.len(), 1);
        callers.clock.advance(Duration::from_millis(3));
    }
}

#[test]
fn the_pause_after_a_stalled_proposal_is_limited() {
    let mut callers = callers_in_a_pause(Duration::from_millis(900));
    callers.append(QUIET, 100);
    let quiet = callers.propose();
    assert_eq!(quiet.len(), 1, "only the priority call");
    callers.clock.advance(BULK_PAUSE_MAX);
    assert_eq!(callers.propose().len(), 1, "although that proposal is still in flight");
}

#[test]
fn a_stalled_log_discards_calls_whose_callers_have_given_up() {
    let mut callers = Callers::new();
    callers.append(QUIET, 100);
    let hangs = callers.propose();
    callers.clock.advance(STALLED_AFTER - Duration::from_millis(1));
    let waits = callers.append(QUIET, 100);
    assert_eq!(callers.answered(), [] as [u64; 0]);
    callers.clock.advance(Duration::from_millis(1));
    let comes_late = callers.append(QUIET, 100);
    assert_eq!(callers.answered(), [waits, comes_late]);
    drop(hangs);
    callers.append(QUIET, 100);
    assert_eq!(callers.propose().len(), 1, "the log makes progress again");
    callers.clock.advance(STALLED_AFTER);
    let idle = callers.append(QUIET, 100);
    assert!(!callers.answered().contains(&idle), "nothing was in flight");
}

#[test]
fn a_log_with_hanging_proposals_is_stalled_even_if_it_refuses_newer_ones_at_once() {
    for is_committed in [false, true] {
        let mut callers = Callers::new();
        callers.append(NOISY, ENTRY_BYTES_MAX);
        let hangs = callers.propose();
        callers.clock.advance(STALLED_AFTER / 2);
        callers.append(QUIET, 100);
        let mut quiet = callers.ingress.next_proposal().expect("it has priority");
        quiet.in_flight.is_committed = is_committed;
        drop(quiet);
        assert_eq!(callers.answered().len(), 1);
        callers.clock.advance(STALLED_AFTER / 2);
        callers.append(QUIET, 100);
        assert_eq!(callers.answered().is_empty(), is_committed);
        drop(hangs);
    }
}

#[tokio::test(start_paused = true)]
async fn proposing_continues_when_a_proposal_completes() {
    let mut callers = Callers::new();
    (0..2).for_each(|_| _ = callers.append(NOISY, ENTRY_BYTES_MAX));
    let first = callers.propose();
    assert_eq!(first.len(), 1);
    let checked_at = callers.clock.boot();
    // Consumes the notification of earlier calls.
    callers.ingress.changed(checked_at).await;
    let mut changed = pin!(callers.ingress.changed(checked_at));
    assert!(changed.as_mut().now_or_never().is_none());
    drop(first);
    assert!(tokio::time::timeout(SWEEP_INTERVAL / 2, changed).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_expired_call_is_rejected_without_any_other_event() {
    let mut callers = Callers::new();
    (0..2).for_each(|_| _ = callers.append(NOISY, ENTRY_BYTES_MAX));
    let hangs = callers.propose();
    let checked_at = callers.clock.boot();
    // Consumes the notification of earlier calls.
    callers.ingress.changed(checked_at).await;
    callers.clock.advance(WAIT_MAX);
    let checks_again = tokio::time::timeout(2 * SWEEP_INTERVAL, callers.ingress.changed(checked_at));
    assert!(checks_again.await.is_ok());
    assert!(callers.propose().is_empty());
    assert_eq!(callers.answered(), [2]);
    drop(hangs);
}

#[tokio::test(start_paused = true)]
async fn a_pause_ends_without_any_other_event() {
    // Even if it ends between the check and the wait.
    for meanwhile in [Duration::ZERO, BULK_PAUSE_MAX] {
        let callers = callers_in_a_pause(Duration::from_millis(6));
        let checked_at = callers.clock.boot();
        callers.clock.advance(meanwhile);
        let checked_again = async {
            // Consumes the notification of earlier calls.
            callers.ingress.changed(checked_at).await;
            callers.ingress.changed(checked_at).await;
        };
        let waited = tokio::time::timeout(Duration::from_millis(10), checked_again);
        assert!(waited.await.is_ok(), "{meanwhile:?}");
    }
}

proptest! {
    #[test]
    fn every_waiting_call_is_proposed_as_long_as_proposals_complete(
        in_flight_max in 1..5_usize,
        calls in prop::collection::vec(
            (1..4_u64, 1..300_000_usize, 0..900_u64, any::<bool>(), 0..10_000_000_u64),
            1..100,
        ),
    ) {
        let mut callers = Callers::with_in_flight(in_flight_max);
        let mut in_flight = VecDeque::new();
        for (tenant, bytes, millis, comes_back, sync_nanos) in calls {
            // The window grows and shrinks regardless of what is in flight.
            let window = Window::default();
            window.sync.note(BootTime::from_nanos(0), BootTime::from_nanos(sync_nanos));
            callers.ingress.lock().window = window;
            callers.append(TenantId::new(tenant), bytes);
            callers.clock.advance(Duration::from_millis(millis));
            in_flight.extend(callers.propose());
            if comes_back {
                in_flight.pop_front();
            }
        }
        // From here on no calls arrive, and only the maximum pause passes each time.
        let next = |callers: &Callers| {
            callers.clock.advance(BULK_PAUSE_MAX);
            callers.propose()
        };
        in_flight.extend(next(&callers));
        while in_flight.pop_front().is_some() {
            in_flight.extend(next(&callers));
        }
        let state = callers.ingress.lock();
        prop_assert_eq!(state.queue.bytes(), 0);
        prop_assert_eq!(&state.in_flight, &Proposals::default());
    }
}

#[tokio::test]
async fn tenants_that_write_to_different_groups_share_the_log() {
    let clock = Arc::new(ManualClock::new());
    with_groups_of_one(2, Arc::clone(&clock) as Arc<dyn Clock>, async |groups| {
        let now = clock.boot();
        for (group, tenant) in groups.iter().zip([NOISY, QUIET]) {
            let stream = StreamId::new(group.id(), 1);
            let restore_window = false;
            let create = Call::Create(Create {
                stream,
                tenant,
                restore_window,
            });
            assert!(!groups[0].ingress.lock().active_tenants.are_several(now));
            // The first call creates the stream. Its tenant is known only from the second on.
            (0..2).for_each(|_| _ = group.state.lock().apply(&create, 0, 0, now));
        }
        for group in groups {
            assert!(group.ingress.lock().active_tenants.are_several(now), "{}", group.id());
        }
    })
    .await;
}

#[test]
fn without_bulk_writers_calls_wait_for_a_proposal_to_complete_and_share_the_next() {
    let mut callers = Callers::new();
    callers.append(QUIET, 100);
    let first = callers.ingress.next_proposal().unwrap();
    callers.append(QUIET, 100);
    callers.append(NOISY, 100);
    assert!(callers.ingress.next_proposal().is_none());
    drop(first);
    assert_eq!(callers.ingress.next_proposal().unwrap().callers.len(), 2);
}

#[test]
fn calls_are_timed_until_their_proposal_and_until_their_outcome() {
    let mut callers = Callers::new();
    callers.append(QUIET, 100);
    callers.clock.advance(Duration::from_millis(3));
    let proposal = callers.ingress.next_proposal().unwrap();
    callers.clock.advance(Duration::from_millis(4));
    drop(proposal);
    let counted = callers.ingress.call_stats().tenants[&QUIET];
    assert_eq!(counted.calls, 1);
    assert_eq!(
        (counted.proposed_after.as_millis(), counted.settled_after.as_millis()),
        (3, 7)
    );
}
