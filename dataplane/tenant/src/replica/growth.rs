//! Requests of a primary for a higher memory limit, and the wait of writes for it, in a cluster whose limit grows by itself.
//! Guarantees that a burst fills no shard before the control plane had time to act, and that a shard which can't grow delays writes at most once
//! a minute. Leaves the decision to the control plane: a node never takes memory that wasn't reserved.

use std::cell::Cell;
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::{BootTime, ClusterSpec};

use super::{Replica, Turn};

/// Time after a request for memory in which writes may wait for it.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Time for which a request for memory is reported, and no other wait begins.
const REQUEST_LIFETIME: Duration = Duration::from_secs(60);

/// Need of a shard for more memory.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// Copy of [`ClusterSpec::growth_threshold_bytes`], which each request reads.
    threshold_bytes: Cell<Option<u64>>,
    /// Whether the last write found a primary below the threshold. One that has been above it for longer has had its chance to grow.
    was_below: Cell<bool>,
    /// Time of the request for memory, and the most that was needed since, in bytes. A new limit ends it.
    requested: Cell<Option<(BootTime, u64)>>,
}

impl Growth {
    pub(super) fn apply_limits(&self, spec: &ClusterSpec) {
        let threshold = spec.growth_threshold_bytes();
        if self.threshold_bytes.replace(threshold) != threshold {
            self.requested.set(None);
        }
    }

    /// Returns the current request for memory.
    pub(super) fn requested(&self, now: BootTime) -> Option<(BootTime, u64)> {
        let requested = self.requested.get();
        requested.filter(|(at, _)| now.elapsed_since(*at) < REQUEST_LIFETIME)
    }
}

impl Replica {
    /// Whether writes have to ask [`Replica::awaits_growth`].
    pub(crate) fn can_grow(&self) -> bool {
        self.growth.threshold_bytes.get().is_some()
    }

    /// Whether a write that brings this many bytes has to wait for a higher limit, because it would take the shard beyond seven eighths.
    /// The last eighth is for writes that add more than their size.
    pub(crate) fn awaits_growth(&self, turn: &mut Turn<'_>, write_bytes: usize) -> bool {
        let (growth, now) = (&self.growth, turn.now());
        let threshold = growth.threshold_bytes.get();
        let Some(threshold) = threshold.filter(|_| turn.standing() == Standing::Primary) else {
            growth.was_below.set(false);
            return false;
        };
        let used = turn.image().memory_bytes() as u64;
        let (needed, is_below) = (used.saturating_add(write_bytes as u64), used < threshold);
        if (growth.was_below.replace(is_below) || is_below) && needed >= threshold {
            self.request_memory(needed, now);
        }
        let is_recent = |(at, _)| now.elapsed_since(at) < WAIT_MAX;
        needed >= threshold / 6 * 7 && growth.requested(now).is_some_and(is_recent)
    }

    /// Notes that a command found no memory. A script can fill a shard that was nearly empty, and leaves no trace when it is rolled back.
    pub(super) fn note_out_of_memory(&self, used_bytes: usize, now: BootTime) {
        if self.can_grow() && self.growth.was_below.get() {
            self.request_memory(self.cluster().spec.memory_bytes.max(used_bytes as u64), now);
        }
    }

    /// Asks for memory if a new shard begins above the threshold: it has had no chance to grow.
    pub(super) fn note_inherited(&self) {
        let used = self.state.borrow().image.memory_bytes() as u64;
        if self.growth.threshold_bytes.get().is_some_and(|bytes| used >= bytes) {
            self.request_memory(used, self.clock().boot());
        }
    }

    fn request_memory(&self, bytes: u64, now: BootTime) {
        let (at, earlier_bytes) = self.growth.requested(now).unwrap_or((now, 0));
        self.growth.requested.set(Some((at, bytes.max(earlier_bytes))));
        if earlier_bytes == 0 {
            self.reporting.news.report_now();
        }
    }
}
