//! Settings of CLIENT TRACKING for one connection. Leaves to [`crate::tracking`] which keys it has read, and their invalidation.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;

use super::ClientInfo;

/// Approximate memory of a prefix besides its bytes, in the sets of its client and of the replica.
pub(crate) const PREFIX_BYTES: usize = 192;

/// Settings of a connection that tracks keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tracker {
    pub(crate) mode: TrackingMode,
    /// ID of the connection that gets the invalidations instead, set by REDIRECT.
    pub(crate) redirect: Option<u64>,
    /// Whether an invalidation has found that connection closed.
    pub(crate) is_redirect_broken: bool,
    /// Whether its own writes cause no invalidation for it, set by NOLOOP.
    pub(crate) ignores_own_writes: bool,
    /// Whether CLIENT CACHING applies to the current command, transaction or script.
    pub(crate) has_caching: bool,
    /// Prefixes in [`TrackingMode::Broadcast`].
    prefixes: BTreeSet<Rc<[u8]>>,
    /// Approximate memory of the prefixes, in bytes.
    prefixes_bytes: usize,
}

/// Choice of the keys for which a client gets invalidations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum TrackingMode {
    /// All keys that it reads.
    #[default]
    Reads,
    /// Keys that it reads after CLIENT CACHING YES.
    OptIn,
    /// Keys that it reads, except after CLIENT CACHING NO.
    OptOut,
    /// All keys with one of its prefixes, whether it has read them or not.
    Broadcast,
}

impl Tracker {
    /// Returns the ID of the connection that gets the invalidations: 0 without a redirection, and -1 without tracking.
    pub(crate) fn redirection(tracker: Option<&Self>) -> i64 {
        tracker.map_or(-1, |tracker| tracker.redirect.unwrap_or(0).cast_signed())
    }

    /// Whether the keys that the current command reads are remembered.
    pub(crate) fn remembers_reads(&self) -> bool {
        match self.mode {
            TrackingMode::Reads => true,
            TrackingMode::OptIn => self.has_caching,
            TrackingMode::OptOut => !self.has_caching,
            TrackingMode::Broadcast => false,
        }
    }

    /// Returns the prefixes in ascending order.
    pub(crate) fn prefixes(&self) -> &BTreeSet<Rc<[u8]>> {
        &self.prefixes
    }

    pub(crate) fn add_prefix(&mut self, prefix: &Rc<[u8]>) {
        if self.prefixes.insert(Rc::clone(prefix)) {
            self.prefixes_bytes += PREFIX_BYTES + prefix.len();
        }
    }

    /// Takes over what stays when a client changes its settings: the prefixes, and CLIENT CACHING.
    pub(crate) fn continue_from(&mut self, earlier: Self) {
        let added = std::mem::replace(&mut self.prefixes, earlier.prefixes);
        (self.prefixes_bytes, self.has_caching) = (earlier.prefixes_bytes, earlier.has_caching);
        added.iter().for_each(|prefix| self.add_prefix(prefix));
    }

    /// Returns one of its prefixes that begins with this one, or with which this one begins.
    pub(crate) fn overlapping(&self, prefix: &[u8]) -> Option<&[u8]> {
        // Only the empty prefix can overlap others of the set, so the neighbours suffice.
        let range = |from, to| self.prefixes.range::<[u8], _>((from, to));
        let before = range(Bound::Unbounded, Bound::Excluded(prefix)).next_back();
        let after = range(Bound::Included(prefix), Bound::Unbounded).next();
        let mut candidates = [self.prefixes.first(), before, after].into_iter().flatten();
        let found = candidates.find(|other| other.starts_with(prefix) || prefix.starts_with(other));
        found.map(|other| &**other)
    }

    /// Approximate memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.prefixes_bytes
    }
}

impl ClientInfo {
    /// Ends the effect of CLIENT CACHING after a request outside of a transaction. As in Redis, no subcommand of CLIENT ends it.
    #[inline]
    pub(crate) fn end_caching(&mut self) {
        if let Some(tracker) = &mut self.tracker {
            tracker.has_caching &= self.command.as_str().starts_with("client|");
        }
    }
}
