//! Ghosts: keys that were evicted recently. They reveal that an evicted key is needed again.
//! Guarantees that adding one takes the same time however many there are, and that there are few more than twice as many ghosts as keys.

use tenure_types::WallTime;

use super::halves::Halves;
use crate::collections::split_table::{Item, SplitTable};

/// Maximum number of ghosts that one search removes.
const FORGOTTEN_AT_ONCE: usize = 64;
/// Number of ghosts that are allowed however few keys there are.
const FEW: usize = 1_024;

/// Evicted keys. Each stays until about as many bytes were evicted after it as the cache holds.
#[derive(Debug, Clone)]
pub(super) struct Ghosts {
    table: SplitTable<Ghost>,
    /// Clock of the ghosts: bytes evicted so far.
    evicted_bytes: u64,
    /// Time on this clock at which the next search for expired ghosts begins.
    forget_at: u64,
    /// Position at which the search continues.
    forget_from: u64,
}

#[derive(Debug, Clone, Copy)]
struct Ghost {
    key: Halves,
    /// Time on the clock of the ghosts at which it expires.
    until: Halves,
}

impl Item for Ghost {
    fn hash(&self, _seed: u64) -> u64 {
        self.key.get()
    }

    fn heap_bytes(&self) -> usize {
        0
    }

    fn expires_at(&self) -> Option<WallTime> {
        Some(WallTime::from_unix_millis(self.until.get()))
    }
}

impl Default for Ghosts {
    fn default() -> Self {
        Self {
            table: SplitTable::new(0),
            evicted_bytes: 0,
            forget_at: 0,
            forget_from: 0,
        }
    }
}

impl Ghosts {
    pub(super) fn memory_bytes(&self) -> usize {
        self.table.memory_bytes()
    }

    /// Adds a key of this size. It stays until as many bytes were evicted after it as the cache holds now. `keys` is the number of keys in
    /// the cache.
    pub(super) fn remember(&mut self, key: u64, bytes: u32, cache_bytes: u64, keys: usize) {
        self.evicted_bytes += u64::from(bytes);
        self.take(key);
        if self.table.len() > keys.saturating_mul(2).max(FEW) {
            // Most keys were deleted, or the evicted ones are far smaller than the others: remove any ghosts.
            self.forget(u64::MAX);
        }
        let ghost = Ghost {
            key: Halves::new(key),
            until: Halves::new(self.evicted_bytes + cache_bytes),
        };
        self.table.insert(key, ghost);
        if self.evicted_bytes >= self.forget_at && self.forget(self.evicted_bytes) {
            // All ghosts were checked. The next search begins when about an eighth of them has expired.
            self.forget_at = self.evicted_bytes + cache_bytes / 8;
        }
    }

    /// Removes a ghost. Returns whether the key was evicted recently.
    pub(super) fn take(&mut self, key: u64) -> bool {
        let ghost = self.table.remove(key, |ghost| ghost.key.get() == key);
        ghost.is_some_and(|ghost| ghost.until.get() > self.evicted_bytes)
    }

    /// Removes some ghosts that have expired at `now`. Returns whether all were checked. A search costs as much as some hundred ghosts, so
    /// each should find many.
    fn forget(&mut self, now: u64) -> bool {
        let now = WallTime::from_unix_millis(now);
        let mut over = Vec::new();
        let next = self.table.visit_due(self.forget_from, now, &mut |ghost| {
            let has_room = over.len() < FORGOTTEN_AT_ONCE;
            over.extend(has_room.then(|| ghost.key.get()));
            has_room
        });
        for key in over {
            self.table.remove(key, |ghost| ghost.key.get() == key);
        }
        self.forget_from = next.unwrap_or(0);
        next.is_none()
    }
}
