//! Idle detection for clusters that can sleep. Leaves to `sleep` what an idle replica does.
//! Guarantees that a cluster is idle only if no replica is known to have had a data command for `sleep_after`. An active replica announces
//! its activity to all others, which also wakes them. A lost announcement only costs latency: a shard sleeps too early, or wakes late. An
//! owner drops its data only after it has checked that it can reload them.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_ownership::life::Event;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::Replica;
use super::initial_data::{NoSnapshot, check_reload};
use crate::error_chain;
use crate::relay::announce_activity;

/// Limits of the interval between activity checks, which is a tenth of `sleep_after`. A waking replica uses the minimum.
pub(super) const TICK_MIN: Duration = Duration::from_millis(100);
const TICK_MAX: Duration = Duration::from_secs(5);

/// Maximum interval between two announcements of an active cluster.
const ANNOUNCE_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Backoff after a failed check that the shard can be reloaded. Doubles, because each check may read a whole snapshot.
const RECHECK_AFTER_MIN: Duration = Duration::from_secs(1);
const RECHECK_AFTER_MAX: Duration = Duration::from_secs(30);

/// Activity of a cluster, as known to one replica.
#[derive(Debug, Default)]
pub(super) struct Use {
    /// Whether a data command has arrived since the last check. Cheaper than reading the clock for each command.
    is_new: Cell<bool>,
    /// Time of the last check that found local activity.
    own_at: Cell<Option<Instant>>,
    /// Time of the last announcement from another replica.
    heard_at: Cell<Option<Instant>>,
    /// Start of the current period of activity, local or remote.
    began_at: Cell<Option<Instant>>,
}

impl Use {
    pub(super) fn is_new(&self) -> bool {
        self.is_new.get()
    }

    /// Forgets the last use, which a longer `sleep_after` would count as recent.
    pub(super) fn forget(&self) {
        self.own_at.set(None);
        self.heard_at.set(None);
    }

    /// Whether the last activity is recent enough for the replica to take a released epoch.
    fn is_recent(&self, after: Duration) -> bool {
        is_within(self.own_at.get().max(self.heard_at.get()), after / 2)
    }

    /// Sets the time of the last local or remote use to now.
    fn mark(&self, at: &Cell<Option<Instant>>, after: Option<Duration>) {
        if !after.is_some_and(|after| self.is_recent(after)) {
            self.began_at.set(Some(Instant::now()));
        }
        at.set(Some(Instant::now()));
    }
}

/// Tracks and announces the activity of a replica that can sleep, and meters its memory while it is awake. Never returns.
pub(super) async fn track_activity(replica: &Replica) -> Infallible {
    let (mut layouts, mut changes) = (replica.topology.layout_changes(), replica.sleep.changes());
    let (mut announced_at, mut must_announce) = (None, false);
    loop {
        let (spec, began) = (replica.cluster().spec, Instant::now());
        let phase = replica.phase();
        let after = spec.sleep_after().filter(|_| !phase.is_asleep());
        let is_billed = replica.has_slots() && phase.obstacle().is_none();
        let pause = after.filter(|_| !phase.is_resting()).map_or(TICK_MIN, tick);
        let announcing = async {
            // Don't wake the others while this replica loads: they would compete for the shard and for the CPU.
            let is_due = must_announce && !replica.loads_with_priority();
            let Some(after) = after.filter(|_| is_due) else { return };
            must_announce = false;
            let interval = if phase.is_resting() {
                TICK_MIN * 5
            } else {
                announce_interval(after)
            };
            if !is_within(announced_at.max(replica.used.heard_at.get()), interval) {
                announced_at = Some(Instant::now());
                // Boxed, so that the task of every replica stays small.
                Box::pin(announce_activity(replica)).await;
            }
        };
        announcing.await;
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
        if replica.used.is_new.take() || replica.has_work_in_progress() {
            replica.used.mark(&replica.used.own_at, after);
            must_announce = true;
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
            () = Box::pin(until_reloadable(replica)) => if replica.is_idle() { return },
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

/// Resolves once a check shows that the shard can be reloaded. Reports the reason of failed checks meanwhile.
async fn until_reloadable(replica: &Replica) {
    let (report, mut pause) = (CannotWake(replica), RECHECK_AFTER_MIN);
    while let Err(reason) = check_reload(replica).await {
        let why = error_chain(&reason);
        if !matches!(reason, NoSnapshot::Overtaken) && report.replace(Some(why.clone())).is_none() {
            warn!(?replica, why, "an idle shard stays awake, because it could not wake");
        }
        sleep(pause).await;
        pause = (pause * 2).min(RECHECK_AFTER_MAX);
    }
}

/// Guard that reports why a shard stays awake. Clears the report when dropped.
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

fn announce_interval(after: Duration) -> Duration {
    (after / 10).min(ANNOUNCE_INTERVAL_MAX)
}

fn is_within(at: Option<Instant>, time: Duration) -> bool {
    at.is_some_and(|at| at.elapsed() < time)
}

impl Replica {
    /// Records a request that needs the data. Wakes a sleeping replica.
    #[inline]
    pub(crate) fn note_use(&self) {
        if !self.used.is_new.replace(true) && self.phase().is_asleep() {
            self.advance(Event::ChangeExpected);
            self.sleep.notify();
        }
    }

    /// Records an announcement of activity from another replica.
    pub(crate) fn note_remote_activity(&self) {
        self.used.mark(&self.used.heard_at, self.sleeps_after());
        if self.phase().is_asleep() {
            self.sleep.notify();
        }
    }

    /// Returns the idle timeout, or `None` if the replica never sleeps.
    pub(super) fn sleeps_after(&self) -> Option<Duration> {
        let layout = self.topology.layout();
        layout.sleeps_after(self.stream()).filter(|_| !self.is_sealed())
    }

    /// Whether the replica needs its data even if the shard has no owner. Turns false after half of the idle timeout, so that no replica
    /// takes the epoch which an idle owner releases.
    pub(super) fn is_wanted(&self) -> bool {
        self.sleeps_after()
            .is_none_or(|after| self.was_used_within(after / 2, after / 2))
    }

    /// Returns the length of the current period of activity, or zero if there is none. `None` if the cluster never sleeps.
    pub(super) fn used_for(&self) -> Option<Duration> {
        let is_recent = self.used.is_recent(self.sleeps_after()?);
        let began_at = self.used.began_at.get().filter(|_| is_recent);
        Some(began_at.map_or(Duration::ZERO, |at| at.elapsed()))
    }

    /// Whether the replica is an idle primary. Never while the log refuses writes, because waking needs a fence.
    fn is_idle(&self) -> bool {
        // Announcements are rate-limited, so another replica may have had commands after its last one.
        let is_unused = |after| !self.was_used_within(after, after + announce_interval(after) + tick(after));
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
        is_new.get()
            || is_within(own_at.get(), own)
            || is_within(heard_at.get(), of_others)
            || self.has_work_in_progress()
    }

    /// Whether the cluster can sleep, but the shard needs more than its reservation. Asleep it would report no memory.
    pub(super) fn is_too_large_to_sleep(&self) -> bool {
        let state = self.state.borrow();
        let has_excess = self.cluster().spec.excess_bytes(state.image.memory_bytes() as u64) > 0;
        has_excess && state.loading.is_none() && self.sleeps_after().is_some()
    }

    /// Whether work in progress keeps the replica awake without new commands.
    pub(super) fn has_work_in_progress(&self) -> bool {
        let state = self.state.borrow();
        let is_too_large = self.is_lowering(&state) || self.is_too_large_to_sleep();
        let has_work = is_too_large || state.script.is_some() || self.sampling_client.get().is_some();
        has_work || self.exports.status().0 || self.owner_change.has_waiting() || self.frontend.has_open_work()
    }
}
