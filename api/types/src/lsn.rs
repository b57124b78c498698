//! Positions of records in a stream.
//! Guarantees that all arithmetic on positions happens in this file and never wraps around.
//! A tail, or any other "up to here", is an `Option<Lsn>`: `None` is the position before the first record, and `None < Some(_)`.

use std::fmt;
use std::iter;
use std::num::NonZeroU64;

/// Position of a record in a stream (log sequence number). The first record has position 1, and there are no gaps.
///
/// A position is therefore also a count: the record at 17 is the seventeenth.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct Lsn(NonZeroU64);

impl Lsn {
    /// Position of a stream's first record.
    pub const FIRST: Self = Self(NonZeroU64::MIN);

    /// Creates the position with this number. Returns `None` for 0.
    pub const fn new(number: u64) -> Option<Self> {
        match NonZeroU64::new(number) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Returns the number, for encodings.
    pub const fn get(self) -> u64 {
        self.0.get()
    }

    /// Returns the position after this one, or `None` after 2^64 − 1.
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }

    /// Returns the position of a record that is appended to a stream with this tail.
    pub fn after(tail: Option<Self>) -> Option<Self> {
        tail.map_or(Some(Self::FIRST), Self::next)
    }

    /// Returns the positions of records that are appended to a stream with this tail, in order.
    pub fn all_after(tail: Option<Self>) -> impl Iterator<Item = Self> {
        iter::successors(Self::after(tail), |lsn| lsn.next())
    }

    /// Returns the number of records up to and including this position: 0 for an empty stream.
    pub fn count(position: Option<Self>) -> u64 {
        position.map_or(0, Self::get)
    }

    /// Returns the number of records after `earlier`, up to and including `later`. Returns `None` if `later` is before `earlier`.
    pub fn distance(earlier: Option<Self>, later: Option<Self>) -> Option<u64> {
        Self::count(later).checked_sub(Self::count(earlier))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u64) -> Option<Lsn> {
        Lsn::new(number)
    }

    #[test]
    fn the_first_position_is_one_and_zero_is_refused() {
        assert_eq!(Lsn::new(0), None);
        assert_eq!(Lsn::FIRST.get(), 1);
        assert_eq!(Lsn::after(None), Some(Lsn::FIRST));
    }

    #[test]
    fn positions_follow_each_other_and_never_wrap() {
        for (tail, next) in [
            (None, at(1)),
            (at(1), at(2)),
            (at(u64::MAX - 1), at(u64::MAX)),
            (at(u64::MAX), None),
        ] {
            assert_eq!(Lsn::after(tail), next);
        }
        let three: Vec<u64> = Lsn::all_after(at(4)).take(3).map(Lsn::get).collect();
        assert_eq!(three, [5, 6, 7]);
        assert_eq!(Lsn::all_after(at(u64::MAX)).count(), 0);
    }

    #[test]
    fn a_distance_counts_records_and_is_never_negative() {
        let cases = [
            (None, None, Some(0)),
            (None, at(3), Some(3)),
            (at(3), at(3), Some(0)),
            (at(3), at(5), Some(2)),
            (at(5), at(3), None),
            (at(1), None, None),
            (None, at(u64::MAX), Some(u64::MAX)),
        ];
        for (earlier, later, records) in cases {
            assert_eq!(Lsn::distance(earlier, later), records, "from {earlier:?} to {later:?}");
        }
    }

    #[test]
    fn the_empty_stream_is_before_every_position() {
        assert!(None < at(1));
        assert_eq!(Lsn::count(None), 0);
    }
}
