//! Slots of keys: CRC-16/XMODEM of the key or of its hash tag, as Redis Cluster and its clients compute it.

use std::ops::RangeInclusive;

use crc::{CRC_16_XMODEM, Crc, Table};

const CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// Number of slots.
pub const SLOTS: u16 = 16_384;

/// Number of a slot, below [`SLOTS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// All slots.
    pub const ALL: RangeInclusive<Self> = Self(0)..=Self(SLOTS - 1);

    /// Creates a slot. Returns `None` if there is no slot with this number.
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOTS { Some(Self(number)) } else { None }
    }

    /// Number of the slot.
    pub const fn get(self) -> u16 {
        self.0
    }
}

/// Set of slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slots(Vec<RangeInclusive<Slot>>);

impl Slots {
    /// Returns the set of all slots.
    pub fn all() -> Self {
        Self(vec![Slot::ALL])
    }

    /// Creates a set from ranges of numbers that don't overlap. Ignores ranges that are empty or contain other numbers than slots.
    pub fn of(ranges: impl IntoIterator<Item = RangeInclusive<u16>>) -> Self {
        let ranges = ranges.into_iter().filter(|range| !range.is_empty());
        let ranges = ranges.filter_map(|range| Some(Slot::new(*range.start())?..=Slot::new(*range.end())?));
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by_key(|range| *range.start());
        Self(ranges)
    }

    /// Whether the set contains no slot.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set contains the slot of a key.
    pub fn has_key(&self, key: &[u8]) -> bool {
        let slot = key_slot(key);
        self.0.iter().any(|range| range.contains(&slot))
    }

    /// Returns the slots that are in both sets.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        let pairs = self.0.iter().flat_map(|one| other.0.iter().map(move |two| (one, two)));
        Self::of(pairs.map(|(one, two)| one.start().max(two.start()).0..=one.end().min(two.end()).0))
    }

    /// Returns all slots that are not in the set.
    #[must_use]
    pub fn others(&self) -> Self {
        let starts = [0].into_iter().chain(self.0.iter().map(|range| range.end().0 + 1));
        let ends = self.0.iter().map(|range| range.start().0).chain([SLOTS]);
        let gaps = starts.zip(ends);
        Self::of(gaps.filter_map(|(start, end)| Some(start..=end.checked_sub(1)?)))
    }

    /// Returns the ranges of the set, in ascending order.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = RangeInclusive<Slot>> {
        self.0.iter().cloned()
    }
}

/// Returns the slot of a key. If the key has a hash tag, which is a non-empty text between the first `{` and the next `}`, only the tag
/// counts.
pub fn key_slot(key: &[u8]) -> Slot {
    Slot(CRC.checksum(hash_tag(key).unwrap_or(key)) % SLOTS)
}

/// Returns the slot of all keys that begin with a prefix, or `None` unless the prefix contains their hash tag.
pub fn prefix_slot(prefix: &[u8]) -> Option<Slot> {
    hash_tag(prefix).map(|_| key_slot(prefix))
}

fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let (_, behind) = split_at_byte(key, b'{')?;
    let (tag, _) = split_at_byte(behind, b'}')?;
    (!tag.is_empty()).then_some(tag)
}

fn split_at_byte(bytes: &[u8], at: u8) -> Option<(&[u8], &[u8])> {
    let position = bytes.iter().position(|byte| *byte == at)?;
    Some((&bytes[..position], &bytes[position + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `redis-cli cluster keyslot` of redis 7.0.15 gives the same results.
    #[test]
    fn slots_are_those_of_redis_cluster() {
        let cases: [(&[u8], u16); 7] = [
            (b"foo", 12_182),
            (b"123456789", 12_739),
            (b"{user1000}.following", 3_443),
            (b"{user1000}.followers", 3_443),
            (b"foo{}{bar}", 8_363),
            (b"foo{{bar}}zap", 4_015),
            (b"", 0),
        ];
        for (key, slot) in cases {
            assert_eq!(key_slot(key).get(), slot, "{}", String::from_utf8_lossy(key));
        }
    }
}
