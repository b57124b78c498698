//! Databases of a shard: 16 sets of keys, as in Redis. SELECT chooses between them.

use std::ops::RangeInclusive;

use super::entry::Entry;
use super::position::{hash_of, hashes_of};
use crate::collections::cursor::Cursor;
use crate::collections::split_table::SplitTable;
use crate::{CommandError, Random, Slot, number};

/// Levels of a table that distinguish slots, 7 bits each.
const SLOT_LEVELS: u32 = 2;

/// Number of a database, from 0 to 15.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct DatabaseNumber(u8);

impl DatabaseNumber {
    /// Number of databases.
    pub const COUNT: u8 = 16;

    /// The database of new connections.
    pub const FIRST: Self = Self(0);

    /// Returns `None` if there is no database with this number.
    pub fn new(number: u64) -> Option<Self> {
        let number = u8::try_from(number).ok()?;
        (number < Self::COUNT).then_some(Self(number))
    }

    /// Parses an argument. The errors are those of Redis.
    pub fn parse(text: &[u8]) -> Result<Self, CommandError> {
        let (min, max) = (i64::from(i32::MIN), i64::from(i32::MAX));
        let number = number::integer(text)?;
        if !(min..=max).contains(&number) {
            return Err(CommandError::OutsideRange { min, max });
        }
        let number = u64::try_from(number).ok().and_then(Self::new);
        number.ok_or(CommandError::NoSuchDatabase)
    }

    /// Returns all numbers in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// Returns the next number, or the first one after the last.
    pub(crate) const fn next(self) -> Self {
        Self((self.0 + 1) % Self::COUNT)
    }

    /// Returns the number.
    pub const fn get(self) -> u8 {
        self.0
    }

    pub(crate) fn index(self) -> usize {
        self.0.into()
    }

    /// Returns the number that the lowest 4 bits contain.
    pub(crate) const fn of_low_bits(bits: u64) -> Self {
        Self(bits.to_le_bytes()[0] % Self::COUNT)
    }
}

/// Keys of one database, for counting and scanning. A command whose reply depends on them must call [`crate::Image::look_at_all`] too.
#[derive(Debug, Clone, Copy)]
pub struct Database<'a> {
    pub(super) number: DatabaseNumber,
    /// `None`: it has no keys.
    pub(super) table: Option<&'a SplitTable<Entry>>,
}

impl<'a> Database<'a> {
    /// Number of the database.
    pub fn number(self) -> DatabaseNumber {
        self.number
    }

    /// Number of keys, including expired keys that are not deleted yet.
    pub fn len(self) -> usize {
        self.table.map_or(0, SplitTable::len)
    }

    /// Whether there are no keys.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Number of keys with an expiry.
    pub fn volatile(self) -> usize {
        self.table.map_or(0, SplitTable::volatile)
    }

    /// Number of hashes with fields that expire.
    pub fn with_volatile_fields(self) -> usize {
        self.table.map_or(0, SplitTable::partly_volatile)
    }

    /// Bytes of memory that the keys and their table take.
    pub(crate) fn memory_bytes(self) -> usize {
        self.table.map_or(0, SplitTable::memory_bytes)
    }

    /// Returns a key's entry.
    pub fn get(self, key: &[u8]) -> Option<&'a Entry> {
        let table = self.table?;
        table.find(hash_of(key, table.seed()), |entry| entry.key() == key)
    }

    /// Passes about `count` entries to `see`, in the order of their positions. Returns the cursor of the next call, or `None` at the end. A
    /// key that exists throughout a scan is returned exactly once.
    pub fn scan(self, from: Cursor, count: usize, see: impl FnMut(&'a Entry)) -> Option<Cursor> {
        self.table?.scan(from.first_hash(), u64::MAX, count, see)
    }

    /// Passes about `count` entries of a slot to `see`, in the order of their positions.
    pub fn scan_slot(self, slot: Slot, count: usize, see: impl FnMut(&Entry)) {
        self.scan_slots(slot..=slot, Cursor::START, count, see);
    }

    /// Scans the keys of a range of slots, as [`Database::scan`] scans all keys.
    pub fn scan_slots(
        self,
        slots: RangeInclusive<Slot>,
        from: Cursor,
        count: usize,
        see: impl FnMut(&Entry),
    ) -> Option<Cursor> {
        let (first, last) = (*hashes_of(*slots.start()).start(), *hashes_of(*slots.end()).end());
        let from = from.first_hash().max(first);
        self.table.filter(|_| from <= last)?.scan(from, last, count, see)
    }

    /// Number of keys in a slot.
    pub fn count_in_slot(self, slot: Slot) -> usize {
        let count = |table: &SplitTable<Entry>| table.count_alike(*hashes_of(slot).start(), SLOT_LEVELS);
        self.table.map_or(0, count)
    }

    /// Returns a random key. All keys are equally likely.
    pub fn random(self, random: &mut Random) -> Option<&'a Entry> {
        self.table?.random(random)
    }

    /// Passes `count` random keys with an expiry to `see`. They may repeat.
    pub(crate) fn random_volatile(self, count: usize, random: &mut Random, see: impl FnMut(&'a Entry)) {
        if let Some(table) = self.table {
            table.random_volatile(count, random, see);
        }
    }
}
