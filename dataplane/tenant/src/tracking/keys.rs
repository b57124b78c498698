//! Table of the keys that clients have read. Names count without their database, as in Redis, because invalidations name none.
//! Guarantees that its memory is known, and that no operation takes long. Leaves the limits to [`super::Tracking`].

use std::collections::BTreeMap;
use std::ops::Bound;

/// Approximate memory of a key besides its name and its readers, in bytes.
const KEY_BYTES: usize = 96;

/// Memory of a reader of a key, in bytes. Their list may have twice the capacity that it needs.
const READER_BYTES: usize = 2 * size_of::<u64>();

/// IDs of the clients that have read a key, in ascending order. Some may have disconnected.
pub(super) type Readers = Vec<u64>;

/// Keys that clients have read since these last changed.
#[derive(Debug, Default)]
pub(crate) struct ReadKeys {
    readers: BTreeMap<Box<[u8]>, Readers>,
    /// Sum of the numbers of readers.
    items: usize,
    names_bytes: usize,
    /// Name after which the next key is evicted. Goes round the table, so that all keys stay equally long.
    hand: Box<[u8]>,
}

impl ReadKeys {
    /// Adds a reader of a key. `is_tracking` says whether an earlier one still needs invalidations.
    pub(super) fn add(&mut self, key: &[u8], client: u64, is_tracking: impl Fn(u64) -> bool) {
        let Some(readers) = self.readers.get_mut(key) else {
            return self.insert(key.into(), client);
        };
        if readers.binary_search(&client).is_ok() {
            return;
        }
        self.items -= readers.len();
        if readers.len() == readers.capacity() {
            // A key that never changes would collect the IDs of all short connections.
            readers.retain(|id| is_tracking(*id));
            readers.shrink_to(2 * readers.len());
            readers.reserve_exact(readers.len());
        }
        readers.insert(readers.partition_point(|id| *id < client), client);
        self.items += readers.len();
    }

    /// Removes the readers of a key, except for one client, and returns them.
    pub(super) fn remove(&mut self, key: &[u8], except: Option<u64>) -> Readers {
        let Some((name, mut readers)) = self.take(key) else {
            return Readers::new();
        };
        if let Some(at) = except.and_then(|client| readers.binary_search(&client).ok()) {
            self.insert(name, readers.remove(at));
        }
        readers
    }

    /// Removes some key. Returns it with its readers, or `None` if the table is empty.
    pub(super) fn evict(&mut self) -> Option<(Box<[u8]>, Readers)> {
        let mut after = self
            .readers
            .range::<[u8], _>((Bound::Excluded(&*self.hand), Bound::Unbounded));
        let name = after.next().or_else(|| self.readers.first_key_value())?.0.clone();
        // The hand isn't counted, so it must be short.
        self.hand = name.get(..KEY_BYTES).unwrap_or(&name).into();
        self.take(&name)
    }

    pub(super) fn len(&self) -> usize {
        self.readers.len()
    }

    /// Returns the sum of the numbers of readers of all keys.
    pub(super) fn items(&self) -> usize {
        self.items
    }

    /// Approximate memory, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.len() * KEY_BYTES + self.items * READER_BYTES + self.names_bytes
    }

    fn insert(&mut self, name: Box<[u8]>, client: u64) {
        self.items += 1;
        self.names_bytes += name.len();
        self.readers.insert(name, vec![client]);
    }

    fn take(&mut self, key: &[u8]) -> Option<(Box<[u8]>, Readers)> {
        let (name, readers) = self.readers.remove_entry(key)?;
        self.items -= readers.len();
        self.names_bytes -= name.len();
        Some((name, readers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_never_changes_forgets_clients_that_have_left() {
        let mut keys = ReadKeys::default();
        for client in 1..10_000 {
            keys.add(b"k", client, |id| id == 1);
        }
        assert!(keys.items() <= 4, "{}", keys.items());
        assert_eq!(keys.remove(b"k", None).first(), Some(&1));
        assert_eq!(keys.memory_bytes(), 0);
    }

    #[test]
    fn a_key_that_is_read_again_is_not_evicted_again_before_the_others() {
        let mut keys = ReadKeys::default();
        [b"a", b"b", b"c"].iter().for_each(|key| keys.add(*key, 1, |_| true));
        for expected in [b"a", b"b", b"c", b"a"] {
            assert_eq!(keys.evict(), Some((expected[..].into(), vec![1])));
            keys.add(expected, 1, |_| true);
        }
    }
}
