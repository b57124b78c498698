//! Cursors of SCAN, HSCAN, SSCAN and ZSCAN.
//! Guarantees that a cursor stays below 2^53, as those of real servers do: many clients keep it in a signed or a floating-point
//! number, and lose the scan beyond that.

/// Position of a scan: the first 53 bits of a hash. Items with the same 53 bits are returned by one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor(u64);

impl Cursor {
    const BITS: u32 = 53;
    const UNUSED: u32 = 64 - Self::BITS;

    /// Start of a scan. Its number, 0, also tells clients that a scan has ended.
    pub const START: Self = Self(0);

    /// Cursor with this number. Numbers from 2^53 on, which no scan returns, mean the last cursor.
    pub fn new(number: u64) -> Self {
        Self(number.min(u64::MAX >> Self::UNUSED))
    }

    /// Number that clients see.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Cursor at which the scan returns this hash first.
    pub(crate) const fn of(hash: u64) -> Self {
        Self(hash >> Self::UNUSED)
    }

    /// Smallest hash that the scan returns from here on.
    pub(crate) const fn first_hash(self) -> u64 {
        self.0 << Self::UNUSED
    }

    /// Largest hash of this cursor.
    pub(crate) const fn last_hash(self) -> u64 {
        self.first_hash() | u64::MAX >> Self::BITS
    }
}
