//! Leaf: items without gaps, in the order of 16 bits of their hashes. These tags are in an array of their own.
//! Tags are uniformly distributed, so a search begins at the index that the tag suggests, and ends a few steps from there (interpolation-
//! sequential search: Gonnet and Rogers 1977). An item costs 2 bytes more than its size, and a tenth for the allocator's size classes. A
//! hash table would have 13 to 56 % empty buckets, and would hash all items again when it grows. The price: an insertion moves half a leaf.

use crate::collections::memory::class_bytes;

/// Items of a range of hashes.
#[derive(Debug)]
pub(super) struct Leaf<T> {
    /// In ascending order.
    tags: Vec<u16>,
    items: Vec<T>,
}

impl<T> Default for Leaf<T> {
    fn default() -> Self {
        let (tags, items) = (Vec::new(), Vec::new());
        Self { tags, items }
    }
}

/// Keeps the capacity, which the table has counted.
impl<T: Clone> Clone for Leaf<T> {
    fn clone(&self) -> Self {
        let (mut tags, mut items) = (
            Vec::with_capacity(self.tags.capacity()),
            Vec::with_capacity(self.items.capacity()),
        );
        tags.extend_from_slice(&self.tags);
        items.extend_from_slice(&self.items);
        Self { tags, items }
    }
}

impl<T> Leaf<T> {
    pub(super) fn items(&self) -> &[T] {
        &self.items
    }

    /// Bytes of the two arrays.
    pub(super) fn heap_bytes(&self) -> usize {
        class_bytes(self.tags.capacity() * size_of::<u16>()) + class_bytes(self.items.capacity() * size_of::<T>())
    }

    /// Returns the item with this hash for which `is` returns true.
    pub(super) fn find(&self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&T> {
        self.items.get(self.index(hash, is)?)
    }

    pub(super) fn find_mut(&mut self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let index = self.index(hash, is)?;
        self.items.get_mut(index)
    }

    pub(super) fn insert(&mut self, hash: u64, item: T) {
        self.insert_tagged(tag(hash), item);
    }

    /// Removes an item. Frees memory when half of it is unused.
    pub(super) fn remove(&mut self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<T> {
        let index = self.index(hash, is)?;
        self.tags.remove(index);
        let item = self.items.remove(index);
        let len = self.items.len();
        if len * 2 <= self.items.capacity() {
            self.tags.shrink_to(capacity_for::<u16>(len));
            self.items.shrink_to(capacity_for::<T>(len));
        }
        Some(item)
    }

    /// Adds the items of another leaf.
    pub(super) fn append(&mut self, other: Self) {
        self.reserve(self.items.len() + other.items.len());
        let tagged = other.tags.into_iter().zip(other.items);
        tagged.for_each(|(tag, item)| self.insert_tagged(tag, item));
    }

    /// Divides the items. `is_high` tells for each of them, in their order, whether it goes to the second leaf.
    pub(super) fn divide(self, is_high: impl Iterator<Item = bool> + Clone) -> [Self; 2] {
        let (mut halves, high) = (<[Self; 2]>::default(), is_high.clone().filter(|high| *high).count());
        halves[0].reserve(self.items.len() - high);
        halves[1].reserve(high);
        for ((tag, item), is_high) in self.tags.into_iter().zip(self.items).zip(is_high) {
            let half = &mut halves[usize::from(is_high)];
            half.tags.push(tag);
            half.items.push(item);
        }
        halves
    }

    fn insert_tagged(&mut self, tag: u16, item: T) {
        self.reserve(self.items.len() + 1);
        let index = self.first_at_least(tag);
        self.tags.insert(index, tag);
        self.items.insert(index, item);
    }

    fn reserve(&mut self, len: usize) {
        self.tags.reserve_exact(capacity_for::<u16>(len) - self.tags.len());
        self.items.reserve_exact(capacity_for::<T>(len) - self.items.len());
    }

    #[inline]
    fn index(&self, hash: u64, mut is: impl FnMut(&T) -> bool) -> Option<usize> {
        let tag = tag(hash);
        let mut alike = (self.first_at_least(tag)..).take_while(|index| self.tags.get(*index) == Some(&tag));
        alike.find(|index| is(&self.items[*index]))
    }

    /// Returns the number of smaller tags.
    #[inline]
    fn first_at_least(&self, tag: u16) -> usize {
        /// Number of tags that are compared at once, without branches. In most leaves the guess is off by less than half as many.
        const WINDOW: usize = 64;
        let start = ((usize::from(tag) * self.tags.len()) >> u16::BITS).saturating_sub(WINDOW / 2);
        let start = start.min(self.tags.len().saturating_sub(WINDOW));
        let window = self.tags[start..].first_chunk::<WINDOW>();
        match window.filter(|window| (start == 0 || window[0] < tag) && tag <= window[WINDOW - 1]) {
            Some(window) => start + usize::from(window.iter().map(|other| u16::from(*other < tag)).sum::<u16>()),
            None => self.tags.partition_point(|other| *other < tag),
        }
    }
}

/// Returns the tag of a hash. The highest bits are the same within a leaf, and the lowest 4 are 0 for all keys.
fn tag(hash: u64) -> u16 {
    let [low, high, ..] = (hash >> 4).to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// Returns the number of elements that fit into the size class for `len` of them.
fn capacity_for<E>(len: usize) -> usize {
    class_bytes(len * size_of::<E>()) / size_of::<E>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Random;

    #[test]
    fn a_search_is_right_however_far_the_guess_is_off() {
        let mut random = Random::new(1);
        // Tags in a part of their range make the guess wrong, and a narrow one makes them equal.
        for (lowest, range) in [(0, 1 << 16), (0, 1 << 15), (1 << 15, 1 << 15), (30_000, 5), (65_535, 1)] {
            let mut leaf = Leaf::default();
            let hashes: Vec<_> = (0..448).map(|_| ((lowest + random.below(range)) as u64) << 4).collect();
            hashes
                .iter()
                .enumerate()
                .for_each(|(item, hash)| leaf.insert(*hash, item));
            assert!(leaf.tags.is_sorted());
            for (item, hash) in hashes.into_iter().enumerate() {
                assert_eq!(leaf.clone().heap_bytes(), leaf.heap_bytes());
                assert_eq!(leaf.remove(hash, |other| *other == item), Some(item));
                assert_eq!(leaf.find(hash, |other| *other == item), None);
            }
            assert_eq!(leaf.heap_bytes(), 0);
        }
    }
}
