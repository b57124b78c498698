//! Summaries, by which a node knows what a part of the table contains without reading it.

use tenure_types::WallTime;

use super::Item;

/// Number of items in a part of the table, and their earliest expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Summary {
    /// Number of items.
    pub(super) len: usize,
    /// Number of items with an expiry.
    pub(super) volatile: usize,
    /// Number of items with parts that expire.
    pub(super) partly_volatile: usize,
    /// Lower bound of the expiries of items and their parts. Not exact, because the item that expires first may have been removed.
    earliest: WallTime,
}

/// Expiries of one item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Expiries {
    whole: Option<WallTime>,
    part: Option<WallTime>,
}

impl Expiries {
    pub(super) fn of(item: &impl Item) -> Self {
        Self {
            whole: item.expires_at(),
            part: item.part_expires_at(),
        }
    }

    /// Returns the earlier one, or [`NEVER`].
    pub(super) fn first(self) -> WallTime {
        self.whole.unwrap_or(NEVER).min(self.part.unwrap_or(NEVER))
    }
}

/// Later than every expiry.
pub(super) const NEVER: WallTime = WallTime::from_unix_millis(u64::MAX);

impl Default for Summary {
    fn default() -> Self {
        Self {
            len: 0,
            volatile: 0,
            partly_volatile: 0,
            earliest: NEVER,
        }
    }
}

impl Summary {
    pub(super) fn add(&mut self, item: Expiries) {
        self.len += 1;
        self.volatile += usize::from(item.whole.is_some());
        self.partly_volatile += usize::from(item.part.is_some());
        self.earliest = self.earliest.min(item.first());
    }

    pub(super) fn subtract(&mut self, item: Expiries) {
        self.len -= 1;
        self.volatile -= usize::from(item.whole.is_some());
        self.partly_volatile -= usize::from(item.part.is_some());
        self.forget_bound();
    }

    pub(super) fn replace(&mut self, before: Expiries, after: Expiries) {
        self.subtract(before);
        self.add(after);
    }

    /// Combines the summaries of two parts.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            len: self.len + other.len,
            volatile: self.volatile + other.volatile,
            partly_volatile: self.partly_volatile + other.partly_volatile,
            earliest: self.earliest.min(other.earliest),
        }
    }

    /// Replaces the lower bound with one that was just computed.
    pub(super) fn tighten(&mut self, earliest: WallTime) {
        self.earliest = earliest;
        self.forget_bound();
    }

    pub(super) fn earliest(&self) -> Option<WallTime> {
        self.has_expiries().then_some(self.earliest)
    }

    /// Whether an item or one of its parts may be expired.
    pub(super) fn is_due(&self, now: WallTime) -> bool {
        self.earliest <= now
    }

    fn has_expiries(&self) -> bool {
        self.volatile > 0 || self.partly_volatile > 0
    }

    fn forget_bound(&mut self) {
        if !self.has_expiries() {
            self.earliest = NEVER;
        }
    }
}
