//! Use of a cluster that can sleep: when it counts as idle.
//! Guarantees that a cluster is idle only if none of its replicas has had a data command for `sleep_after`, as far as they can tell.
//! A replica with such commands tells all others at their ports, which also wakes them. A lost message only costs time: it makes a shard
//! sleep too early, or wake later. An owner drops its data only after it has seen that it could load them again.
//! Leaves to `sleep` what an idle replica does.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_ownership::life::Event;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Replica;
use super::initial_data::{NoSnapshot, rehearse};
use crate::error_chain;
use crate::layout::limit;
use crate::relay::tell_use;

/// Interval between two looks at the use: a tenth of `sleep_after` within these limits. The minimum applies while the replica wakes.
pub(super) const TICK_MIN: Duration = Duration::from_millis(100);
const TICK_MAX: Duration = Duration::from_secs(5);

/// Maximum interval between two messages of a cluster that is in use.
const TELL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Pause before a shard that could not wake checks that again. Doubles, because each check may read a whole snapshot.
const RECHECK_AFTER_MIN: Duration = Duration::from_secs(1);
const RECHECK_AFTER_MAX: Duration = Duration::from_secs(30);

/// Use of a cluster, as known to one replica.
#[derive(Debug, Default)]
pub(super) struct Use {
    /// Whether there was a data command since the last look. Cheaper than a clock.
    is_new: Cell<bool>,
    /// Time of the last look that found the replica in use.
    own_at: Cell<Option<Instant>>,
    /// Time of the last message of another replica.
    heard_at: Cell<Option<Instant>>,
    /// Time of the first of those two after the cluster seemed idle.
    began_at: Cell<Option<Instant>>,
}

impl Use {
    pub(super) fn is_new(&self) -> bool {
        self.is_new.get()
    }

    /// Forgets all use, so that a longer `sleep_after` wakes nothing.
    pub(super) fn forget(&self) {
        self.own_at.set(None);
        self.heard_at.set(None);
    }

    /// Whether the last known use is recent enough to take a released epoch.
    fn is_recent(&self, after: Duration) -> bool {
        is_within(self.own_at.get().max(self.heard_at.get()), after / 2)
    }

    /// Sets `at`, one of the two times of use, to now.
    fn mark(&self, at: &Cell<Option<Instant>>, after: Option<Duration>) {
        if !after.is_some_and(|after| self.is_recent(after)) {
            self.began_at.set(Some(Instant::now()));
        }
        at.set(Some(Instant::now()));
    }
}

/// Follows the use of a replica that can sleep, tells the others of it, and counts its memory for the bill. Never returns.
pub(super) async fn track_use(replica: &Replica) -> Infallible {
    let (mut layouts, mut changes) = (replica.topology.layout_changes(), replica.sleep.changes());
    let (mut told_at, mut is_untold) = (None, false);
    loop {
        let (spec, began) = (replica.cluster().spec, Instant::now());
        let phase = replica.phase();
        let after = spec.sleep_after().filter(|_| !phase.is_asleep());
        let is_billed = replica.has_slots() && phase.obstacle().is_none();
        let pause = after.filter(|_| !phase.is_resting()).map_or(TICK_MIN, tick);
        let telling = async {
            // The others would compete for the shard, and for the processor.
            let is_due = is_untold && !replica.loads_first();
            let Some(after) = after.filter(|_| is_due) else { return };
            is_untold = false;
            let interval = if phase.is_resting() {
                TICK_MIN * 5
            } else {
                tell_interval(after)
            };
            if !is_within(told_at.max(replica.used.heard_at.get()), interval) {
                told_at = Some(Instant::now());
                // Boxed, so that the task of every replica stays small.
                Box::pin(tell_use(replica)).await;
            }
        };
        telling.await;
        tokio::select! {
            () = sleep(pause), if after.is_some() => {}
            _ = layouts.changed() => {}
            _ = changes.changed() => {}
        }
        if after.is_none() {
            continue;
        }
        let byte_hours = u128::from(spec.memory_bytes) * began.elapsed().as_millis() / 3_600_000;
        let billed = u64::try_from(byte_hours).ok().filter(|_| is_billed);
        replica.services.meter.memory_byte_hours.add(billed.unwrap_or(0));
        if replica.used.is_new.take() || replica.is_held() {
            replica.used.mark(&replica.used.own_at, after);
            is_untold = true;
        }
    }
}

/// Resolves when the owner has to release its epoch because the cluster is idle. Not before `from`.
pub(super) async fn idle(replica: &Replica, from: Instant) {
    tokio::time::sleep_until(from).await;
    loop {
        until_idle(replica, true).await;
        tokio::select! {
            // Boxed, so that the task of every replica stays small.
            () = Box::pin(could_wake(replica)) => if replica.is_idle() { return },
            () = until_idle(replica, false) => {}
        }
    }
}

async fn until_idle(replica: &Replica, is_idle: bool) {
    let mut layouts = replica.topology.layout_changes();
    while replica.is_idle() != is_idle {
        let after = replica.sleeps_after();
        tokio::select! {
            () = sleep(after.map_or(TICK_MAX, tick)), if after.is_some() => {}
            _ = layouts.changed() => {}
        }
    }
}

/// Resolves when the shard could be loaded. Reports the reason until then.
async fn could_wake(replica: &Replica) {
    let (report, mut pause) = (CannotWake(replica), RECHECK_AFTER_MIN);
    while let Err(reason) = rehearse(replica).await {
        let why = error_chain(&reason);
        if !matches!(reason, NoSnapshot::Overtaken) && report.replace(Some(why.clone())).is_none() {
            warn!(?replica, why, "an idle shard stays awake, because it could not wake");
        }
        sleep(pause).await;
        pause = (pause * 2).min(RECHECK_AFTER_MAX);
    }
}

/// Reported reason why a shard stays awake. Withdrawn when it is dropped.
struct CannotWake<'r>(&'r Replica);

impl CannotWake<'_> {
    fn replace(&self, reason: Option<String>) -> Option<String> {
        self.0.reporting.news.report_now();
        self.0.health.cannot_wake.replace(reason)
    }
}

impl Drop for CannotWake<'_> {
    fn drop(&mut self) {
        self.replace(None);
    }
}

fn tick(after: Duration) -> Duration {
    (after / 10).clamp(TICK_MIN, TICK_MAX)
}

fn tell_interval(after: Duration) -> Duration {
    (after / 10).min(TELL_INTERVAL_MAX)
}

fn is_within(at: Option<Instant>, time: Duration) -> bool {
    at.is_some_and(|at| at.elapsed() < time)
}

impl Replica {
    /// Notes a request that needs the data. Wakes a replica that is asleep.
    #[inline]
    pub(crate) fn note_use(&self) {
        if !self.used.is_new.replace(true) && self.phase().is_asleep() {
            self.advance(Event::ChangeExpected);
            self.sleep.notify();
        }
    }

    /// Notes that another replica of the cluster is in use.
    pub(crate) fn hear_use(&self) {
        self.used.mark(&self.used.heard_at, self.sleeps_after());
        if self.phase().is_asleep() {
            self.sleep.notify();
        }
    }

    /// Returns the time after which the replica sleeps if the cluster is idle. `None` if it stays awake.
    pub(super) fn sleeps_after(&self) -> Option<Duration> {
        let layout = self.topology.layout();
        layout.sleeps_after(self.stream()).filter(|_| !self.is_sealed())
    }

    /// Whether the replica needs its data even if the shard has no owner. Ends well before an owner finds the cluster idle, so that no
    /// replica takes the epoch which that one releases.
    pub(super) fn is_wanted(&self) -> bool {
        self.sleeps_after()
            .is_none_or(|after| self.was_used_within(after / 2, after / 2))
    }

    /// Returns the time for which a cluster that can sleep has been in use without a gap.
    pub(super) fn used_for(&self) -> Option<Duration> {
        let is_recent = self.used.is_recent(self.sleeps_after()?);
        let began_at = self.used.began_at.get().filter(|_| is_recent);
        Some(began_at.map_or(Duration::ZERO, |at| at.elapsed()))
    }

    /// Whether the replica is a primary that nobody needs. Not while the log takes no writes, because waking needs a fence.
    fn is_idle(&self) -> bool {
        // Commands that followed a message may not have been told.
        let is_unused = |after| !self.was_used_within(after, after + tell_interval(after) + tick(after));
        let is_ordered = self
            .topology
            .desired_shard(self.stream(), |shard| shard.give_up.is_some());
        self.sleeps_after().is_some_and(is_unused)
            && self.standing() == Standing::Primary
            && is_ordered == Some(false)
            && !self.is_blocked()
    }

    fn was_used_within(&self, own: Duration, of_others: Duration) -> bool {
        let Use {
            is_new,
            own_at,
            heard_at,
            ..
        } = &self.used;
        is_new.get() || is_within(own_at.get(), own) || is_within(heard_at.get(), of_others) || self.is_held()
    }

    /// Whether something goes on that needs the data although no command arrives.
    fn is_held(&self) -> bool {
        let state = self.state.borrow();
        let is_lowering = state.image.options().memory_bytes_max > Some(limit(self.cluster().spec.memory_bytes));
        let has_work = is_lowering || state.script.is_some() || self.sampling_client.get().is_some();
        has_work || self.exports.status().0 || self.owner_change.has_waiting() || self.frontend.has_open_work()
    }
}
