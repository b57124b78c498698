//! Renewals and their notifications.

use futures::{FutureExt, StreamExt};
use tenure_log::{CallError, Create, Fence, Log, ManualClock, MemoryLog, MemoryOptions, NotHeld};
use tenure_types::{Clock, Epoch, GroupId, Incarnation, LeaseLength, NodeId, Owner, StreamId, TenantId};

use super::*;
use crate::observe::{Watcher, Watchers, observe_all};

const LENGTH: LeaseLength = LeaseLength::from_millis(1200).unwrap();
const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);

/// Epoch with its owner, and the log that granted it.
struct World {
    clock: Arc<ManualClock>,
    clocks: Arc<Clocks>,
    log: MemoryLog,
    leases: Leases,
    thread: Arc<Pulse>,
    wake_owner: Arc<Notify>,
    owned: Arc<OwnedEpoch>,
}

impl World {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new());
        let log = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, MemoryOptions::default());
        let create = Create::new(STREAM, TenantId::new(1));
        log.create(create).now_or_never().unwrap().unwrap();
        let incarnation = Incarnation::new(7).unwrap();
        let granted = log
            .fence(fence(Epoch::NONE, incarnation))
            .now_or_never()
            .unwrap()
            .unwrap();
        let epoch = Renew {
            stream: STREAM,
            epoch: granted.epoch,
            incarnation,
            under_lease: false,
        };
        let (leases, thread, wake_owner) = (Leases::default(), Arc::default(), Arc::default());
        let owned = leases.begin(epoch, LENGTH.as_duration(), &thread, Arc::clone(&wake_owner));
        Self {
            clocks: Clocks::new(Arc::clone(&clock) as _),
            clock,
            log,
            leases,
            thread,
            wake_owner,
            owned,
        }
    }

    fn renew(&self) {
        self.leases
            .renew_for_tests(&self.log, &self.clocks)
            .now_or_never()
            .unwrap();
    }

    fn is_notified(&self) -> bool {
        self.wake_owner.notified().now_or_never().is_some()
    }
}

fn fence(expect_epoch: Epoch, incarnation: Incarnation) -> Fence {
    Fence::by_control_plane(STREAM, expect_epoch, Owner::new(NodeId::new(1), incarnation), LENGTH)
}

#[test]
fn a_lease_counts_from_the_request_of_its_renewal_and_an_idle_owner_is_not_woken() {
    let world = World::new();
    world.renew();
    assert!(world.is_notified(), "the owner waits for the start of its lease");
    assert_eq!(world.owned.lease_start(), Some(world.clock.boot()));
    world.owned.set_awaited(false);
    world.clock.advance(Duration::from_millis(200));
    world.renew();
    assert_eq!(world.owned.lease_start(), Some(world.clock.boot()));
    assert!(!world.is_notified() && world.owned.take_answer().is_some());
}

#[test]
fn an_owner_is_notified_at_once_when_its_epoch_has_ended() {
    let world = World::new();
    world.renew();
    assert!(world.is_notified());
    world.owned.set_awaited(false);
    let next = fence(world.owned.epoch().epoch, Incarnation::new(8).unwrap());
    world.log.fence(next).now_or_never().unwrap().unwrap();
    world.renew();
    assert!(world.is_notified());
    let (_, outcome) = world.owned.take_answer().unwrap();
    assert!(matches!(outcome, Err(CallError::Refused(NotHeld::Fenced(_)))));
}

#[test]
fn an_owner_whose_thread_is_busy_keeps_its_lease_until_the_thread_counts_as_stuck() {
    let world = World::new();
    world.thread.set_awake(true);
    let step = LENGTH.as_duration() / 6;
    let steps = STUCK_AFTER.as_nanos() / step.as_nanos();
    for _ in 0..=steps {
        world.renew();
        assert_eq!(world.owned.lease_start(), Some(world.clock.boot()));
        world.clock.advance(step);
    }
    let last = world.owned.lease_start();
    world.renew();
    assert_eq!(world.owned.lease_start(), last, "a replica may take over");
}

#[test]
fn an_answer_counts_only_for_the_owner_that_has_asked() {
    let world = World::new();
    let (renew, sent) = (*world.owned.epoch(), world.clock.boot());
    let answer = || world.log.renew(vec![renew]).next().now_or_never().unwrap().unwrap();
    world.renew();
    world.clock.advance(Duration::from_millis(200));
    let later = Renew {
        epoch: renew.epoch.next().unwrap(),
        ..renew
    };
    for (epoch, sent) in [(renew, sent), (later, world.clock.boot())] {
        let next = world
            .leases
            .begin(epoch, LENGTH.as_duration(), &world.thread, Arc::default());
        world.leases.renew(&Node::for_tests(Arc::default()), &world.clocks);
        world.leases.on_answer(sent, answer(), &world.clocks);
        assert_eq!(next.lease_start(), None, "{epoch:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_status_arrives_although_the_watched_streams_change_faster_than_the_log_answers() {
    let (World { log, clock, .. }, watchers) = (World::new(), Arc::<Watchers>::default());
    let (watcher, other) = (Watcher::new(&watchers), Watcher::new(&watchers));
    watcher.watch([(STREAM, true)].into());
    let log = Arc::new(crate::testing::FaultyLog::distant(log, Duration::from_millis(600)));
    tokio::spawn(observe_all(log, watchers, move || clock.boot(), LENGTH.as_duration()));
    for _ in 0..20 {
        other.watch(BTreeMap::new());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(watcher.news().now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_keeps_asking_cannot_make_the_node_query_many_streams_often() {
    let (World { log, clock, .. }, watchers) = (World::new(), Arc::<Watchers>::default());
    let (neighbour, hostile) = (Watcher::new(&watchers), Watcher::new(&watchers));
    let streams = (1..=5000).map(|number| (StreamId::from_bits(STREAM.to_bits() + number), true));
    neighbour.watch(streams.collect());
    let (queries, asked) = tokio::sync::watch::channel(0);
    let now = move || {
        queries.send_modify(|queries| *queries += 1);
        clock.boot()
    };
    tokio::spawn(observe_all(Arc::new(log), watchers, now, Duration::from_secs(1)));
    for round in 0..1000 {
        if round < 500 {
            hostile.watch([(STREAM, true)].into());
        }
        hostile.poll_within(STREAM, Duration::ZERO);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!((5..=12).contains(&*asked.borrow()), "{asked:?}");
}
