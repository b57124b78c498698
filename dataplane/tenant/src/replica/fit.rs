//! Memory of a replica that loads. Its data can be far above its limit: after that was lowered, and before the next snapshot.
//! Guarantees that loading never takes the process to its bound, which would end the tenant's other clusters, too. A replica that doesn't
//! fit drops its data and says how much it needs. Leaves to the node how much all replicas together may have beyond their limits.

use std::cell::Cell;
use std::time::Duration;

use tenure_ownership::life::{Event, Obstacle};
use tenure_types::size;
use tokio::time::timeout;

use super::Replica;
use crate::budget::{Budget, Share};
use crate::layout::limit;

/// Pause before the next attempt with the same limit. A newer snapshot may be smaller.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Length of the pause, in times that the last attempt took.
const PAUSE_FACTOR: u32 = 20;

/// Data that needs more memory than its replica can get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("its data needs at least {} of memory, and its limit is {}", size(needed_bytes.next_multiple_of(1 << 20)), size(*limit_bytes))]
pub(super) struct Unfit {
    needed_bytes: u64,
    limit_bytes: u64,
}

/// Memory of a replica beyond its own.
#[derive(Debug)]
pub(super) struct Fit {
    excess_bytes: Share,
    /// Result of the last attempt to load, until one has succeeded.
    pub(super) unfit: Cell<Option<Unfit>>,
}

impl Fit {
    pub(super) fn new(budget: &Budget) -> Self {
        let (excess_bytes, unfit) = (budget.excess_bytes.take_anyway(0), Cell::default());
        Self { excess_bytes, unfit }
    }
}

impl Replica {
    /// Returns the memory that the replica can always load: nearly twice its limit, which the node allows, unless the tenant may have no
    /// excess. Another version of the engine may need a little more than the ceiling.
    pub(super) fn own_bytes(&self) -> usize {
        let image = &self.state.borrow().image;
        let (limit, ceiling) = (
            image.options().memory_bytes_max,
            image.ceiling_bytes().unwrap_or(usize::MAX),
        );
        let allowed =
            (limit.filter(|_| self.fit.excess_bytes.max() > 0)).map_or(0, |limit| (limit / 8).saturating_mul(15));
        allowed.max(ceiling.saturating_add(ceiling / 8))
    }

    /// Updates the share of the image in the tenant's excess. Fails if that is used up.
    pub(super) fn count_excess(&self) -> Result<(), Unfit> {
        let memory_bytes = self.state.borrow().image.memory_bytes();
        let excess_bytes = memory_bytes.saturating_sub(self.own_bytes());
        self.fit.excess_bytes.set(excess_bytes);
        match excess_bytes > 0 && self.fit.excess_bytes.is_over() {
            true => Err(self.unfit(memory_bytes as u64)),
            false => Ok(()),
        }
    }

    /// Borrows for a snapshot what it needs, and an eighth more if that is left. Returns the memory that it may then have, while the share
    /// is kept. Borrows nothing for one that can't fit, because others may.
    pub(super) fn borrow_for(&self, unfit: Unfit) -> Option<(usize, Share)> {
        let (own_bytes, excess) = (self.own_bytes(), &self.fit.excess_bytes);
        let wanted_bytes = limit(unfit.needed_bytes + unfit.needed_bytes / 8).saturating_sub(own_bytes);
        let bytes = wanted_bytes.min(excess.available());
        let memory_bytes_max = own_bytes.saturating_add(bytes);
        (memory_bytes_max >= limit(unfit.needed_bytes)).then(|| (memory_bytes_max, excess.take_anyway(bytes)))
    }

    pub(super) fn unfit(&self, needed_bytes: u64) -> Unfit {
        Unfit {
            // The size may be that of a damaged manifest.
            needed_bytes: needed_bytes.min(u64::MAX / 2),
            limit_bytes: self.cluster().spec.memory_bytes,
        }
    }

    /// Drops the data, and waits until another attempt is worth its time. `took`: the time of the last one.
    pub(super) async fn wait_for_memory(&self, unfit: Unfit, took: Duration) {
        self.discard_image();
        let _ = self.count_excess();
        self.fit.unfit.set(Some(unfit));
        self.note_waiting(Some(Obstacle::TooLarge), &unfit);
        let mut layouts = self.topology.layout_changes();
        let changed =
            async { while self.cluster().spec.memory_bytes == unfit.limit_bytes && layouts.changed().await.is_ok() {} };
        if timeout((took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX), changed)
            .await
            .is_ok()
        {
            self.fit.unfit.set(None);
            self.apply_limits();
            self.reporting.note_trouble(None);
            self.advance(Event::Obstructed(None));
        }
    }
}
