//! Positions of keys.

use std::hash::{BuildHasherDefault, Hasher};
use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{Cursor, DatabaseNumber, Slot, key_slot};

/// Position of a key: its slot in the upper 14 bits, a hash of the key, and its database in the lowest 4 bits. Two keys may have the same
/// position.
///
/// Hazards are recorded by position, and SCAN returns keys in the order of their positions, so a position doesn't change as tables grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyPosition(u64);

/// Bits below the slot.
const BITS_BELOW_SLOT: u32 = 50;
const DATABASE_BITS: u64 = 0xf;

const _: () = assert!(DatabaseNumber::COUNT as u64 == DATABASE_BITS + 1);

/// Hash of a key in the table of its database: the position without the database. The seed must be known only to the cluster.
pub(super) fn hash_of(key: &[u8], seed: u64) -> u64 {
    let slot = u64::from(key_slot(key).get());
    slot << BITS_BELOW_SLOT | xxh3_64_with_seed(key, seed) >> (64 - BITS_BELOW_SLOT) & !DATABASE_BITS
}

/// Hashes that the keys of a slot can have.
pub(super) fn hashes_of(slot: Slot) -> RangeInclusive<u64> {
    let first = u64::from(slot.get()) << BITS_BELOW_SLOT;
    first..=first | u64::MAX >> (64 - BITS_BELOW_SLOT)
}

impl KeyPosition {
    /// First position.
    pub const FIRST: Self = Self(0);

    /// Position of the [metadata](crate::Metadata). A key may have it too, as two keys may have the same position.
    pub(crate) const METADATA: Self = Self(u64::MAX);

    /// Returns the position of a hash in a database.
    pub(super) fn of(hash: u64, database: DatabaseNumber) -> Self {
        Self(hash & !DATABASE_BITS | u64::from(database.get()))
    }

    /// Hash in the table of the database.
    pub(super) const fn hash(self) -> u64 {
        self.0 & !DATABASE_BITS
    }

    /// Cursor at which a scan of its database returns the key.
    pub(crate) const fn cursor(self) -> Cursor {
        Cursor::of(self.hash())
    }

    /// Database of the key.
    pub fn database(self) -> DatabaseNumber {
        DatabaseNumber::of_low_bits(self.0)
    }

    /// Returns the position of the same key in another database.
    #[must_use]
    pub(crate) fn in_database(self, database: DatabaseNumber) -> Self {
        Self::of(self.hash(), database)
    }

    /// Number of the position, for hazards.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Creates the position with this number.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }
}

/// Keys that a command has looked up, or changed.
#[derive(Debug, Clone, Default)]
pub struct Lookups {
    /// Positions of the keys in the order of access. A position may repeat.
    pub keys: Vec<KeyPosition>,
    /// Whether the command depends on all keys, or has changed all keys.
    pub all: bool,
}

/// Table by position.
pub type KeyPositionMap<V> = hashbrown::HashMap<KeyPosition, V, BuildHasherDefault<KeyPositionHasher>>;

/// Hasher that only rotates its input, because positions are already hashes. The map uses the lowest and the highest bits most, and those of
/// a position are the database and the slot.
#[derive(Debug, Default)]
pub struct KeyPositionHasher(u64);

impl Hasher for KeyPositionHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = number.rotate_right(11);
    }
}
