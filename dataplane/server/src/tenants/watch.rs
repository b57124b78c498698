//! Watch on the processes of the tenants, as the kernel sees them: for all that no limit within a process counts.
//! Guarantees that the bounds of each process follow its reservation, and that one beyond them is ended. If the node or its machine lacks
//! memory, the tenant that is furthest beyond its reservation is ended. One that stays within a reservation for which the node has room is never chosen.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::warn;

use super::inbox::{Inbox, lock};
use super::{Failure, Link, Tenants};
use crate::process::{Bounds, Memory, Usage};

/// Interval between looks at the machine: while it is short of memory, and otherwise.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const LOOK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Speed at which a process can take memory.
const BYTES_PER_SECOND: f64 = 4e9;

/// Interval between measurements of all processes, while the machine's memory doesn't shrink.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Time in which a tenant frees the memory of a reservation that has ended.
const FREEING_TIMEOUT: Duration = Duration::from_secs(30);

impl Tenants {
    /// Keeps the processes within their bounds. Never returns.
    pub(crate) async fn watch(&self) {
        let (Memory { spare_bytes, .. }, mut due, mut highest_bytes) = (self.process.memory, Instant::now(), 0);
        loop {
            let (available_bytes, links) = (self.process.launcher.available_bytes(), self.links());
            links.iter().for_each(|link| link.inbox.bound(None));
            // Threads take memory of the kernel, so this notices them, too.
            highest_bytes = available_bytes.max(highest_bytes);
            if due <= Instant::now() || highest_bytes - available_bytes > spare_bytes / 4 {
                self.enforce(&links, available_bytes);
                (due, highest_bytes) = (Instant::now() + MEASURE_INTERVAL, available_bytes);
            }
            drop(links);
            let until_short = available_bytes.saturating_sub(spare_bytes) as f64 / BYTES_PER_SECOND;
            sleep(Duration::from_secs_f64(until_short).clamp(LOOK_INTERVAL_MIN, LOOK_INTERVAL_MAX)).await;
        }
    }

    fn enforce(&self, links: &[Arc<Link>], available_bytes: u64) {
        let Memory {
            tenants_bytes_max,
            spare_bytes,
            ..
        } = self.process.memory;
        let uncovered = self.services.room.uncovered();
        for inbox in links.iter().map(|link| &link.inbox) {
            inbox.uncovered_bytes.store(inbox.sum_of(&uncovered), Relaxed);
        }
        let held = Vec::from_iter(links.iter().filter_map(|link| Some((link.inbox.check()?, link))));
        let all_bytes: u64 = held.iter().map(|((bytes, _), _)| bytes).sum();
        let unused_bytes = tenants_bytes_max.saturating_sub(all_bytes);
        (self.services.compilers).set_unused_bytes(unused_bytes.min(available_bytes));
        // One that is ending still holds its memory.
        let is_freeing = links.iter().any(|link| link.inbox.end().is_some());
        let excess_bytes_min = if all_bytes > tenants_bytes_max {
            1
        } else if available_bytes < spare_bytes && !is_freeing {
            // Other programs may be the cause, and a small tenant then is of no help.
            spare_bytes
        } else {
            return;
        };
        // One that frees its memory is spared only at the cost of one that is far beyond. Every full cache is a little beyond.
        let excess = held.iter().map(|((bytes, bounds), link)| {
            let bytes = bytes.saturating_add(link.inbox.uncovered_bytes.load(Relaxed));
            let lasting_bytes =
                Some(bytes.saturating_sub(bounds.reserved_bytes)).filter(|bytes| *bytes >= spare_bytes.max(1));
            let excess_bytes = bytes.saturating_sub(link.inbox.reserved_bytes());
            ((lasting_bytes, excess_bytes), link)
        });
        if let Some(((_, excess_bytes), link)) = excess.max_by_key(|(rank, _)| *rank)
            && excess_bytes >= excess_bytes_min
        {
            link.inbox.fail(Failure::Memory { excess_bytes });
        }
    }
}

impl Inbox {
    /// Measures the process, and has it ended if it is beyond its bounds. Returns its memory and its bounds, unless it is ending.
    fn check(&self) -> Option<(u64, Bounds)> {
        let Usage { memory_bytes, threads } = self.usage();
        self.bound(Some(memory_bytes));
        let bounds @ Bounds { memory_bytes_max, .. } = self.bounds()?;
        if memory_bytes > memory_bytes_max {
            self.fail(Failure::OutOfMemory { memory_bytes_max });
        } else if threads > bounds.threads_max {
            self.fail(Failure::Threads(threads));
        }
        self.end().is_none().then_some((memory_bytes, bounds))
    }

    pub(super) fn bounds(&self) -> Option<Bounds> {
        lock(&self.bounds).map(|(bounds, ..)| bounds)
    }

    /// Lets the bounds of the process follow its reservation. `held_bytes`: its memory, if that was just measured.
    pub(super) fn bound(&self, held_bytes: Option<u64>) {
        let (Some(child), reserved_bytes) = (self.child.get(), self.reserved_bytes()) else {
            return;
        };
        let wanted = Bounds {
            reserved_bytes,
            // The ceiling of a shard is at most twice its limit.
            memory_bytes_max: (reserved_bytes.saturating_mul(2)).saturating_add(self.process.memory.allowance_bytes),
            threads_max: tenure_tenant::threads_max(self.process.settings.workers),
        };
        let (mut applied, now) = (lock(&self.bounds), Instant::now());
        let (next, at) = applied.map_or((wanted, now), |(before, at, _)| {
            towards((before, at), wanted, held_bytes.unwrap_or(u64::MAX), now)
        });
        // A reservation that has ended or is uncovered may be another tenant's, so it doesn't count when the kernel has to choose between them.
        let reserved_bytes = reserved_bytes.saturating_sub(self.uncovered_bytes.load(Relaxed));
        let given = Bounds { reserved_bytes, ..next };
        // The watch holds them also if the kernel doesn't.
        if (applied.replace((next, at, given))).is_none_or(|(.., before)| before != given)
            && let Err(error) = child.bound(given)
        {
            warn!(tenant = self.tenant_name, %error, "could not set the limits of a tenant's process");
        }
    }
}

/// Returns the next bounds, with the time at which the process last had their whole reservation. They rise at once. They fall only when the
/// process has freed the memory, and the reservation also when it has had the time for that.
fn towards((before, at): (Bounds, Instant), mut wanted: Bounds, held_bytes: u64, now: Instant) -> (Bounds, Instant) {
    if wanted.reserved_bytes < before.reserved_bytes.min(held_bytes) && now - at < FREEING_TIMEOUT {
        return (before, at);
    }
    if held_bytes > wanted.memory_bytes_max / 2 {
        wanted.memory_bytes_max = wanted.memory_bytes_max.max(before.memory_bytes_max);
    }
    (wanted, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_that_stays_loses_its_reservation_after_a_while_but_not_its_limit() {
        let bounds = |reserved_bytes, memory_bytes_max| Bounds {
            reserved_bytes,
            memory_bytes_max,
            threads_max: 1,
        };
        let at = Instant::now();
        for (held_bytes, seconds, expected) in [
            (900, 29, bounds(1000, 2100)),
            (900, 30, bounds(100, 2100)),
            (151, 30, bounds(100, 2100)),
            (150, 30, bounds(100, 300)),
            (100, 0, bounds(100, 300)),
        ] {
            let now = at + Duration::from_secs(seconds);
            let (next, _) = towards((bounds(1000, 2100), at), bounds(100, 300), held_bytes, now);
            assert_eq!(next, expected, "{held_bytes} bytes after {seconds} s");
        }
    }
}
