//! Hash table that grows leaf by leaf, by extendible hashing. Items are found by a 64-bit hash and stored in small arrays (leaves), each
//! for a range of hashes. A full leaf splits on its next bit; nearly empty neighbours are joined.
//! Guarantees that no operation moves more items than a leaf holds, so that none stalls, however large the table is. Hashes may be skewed
//! in any of their bits: only hashes that are equal in their first 63 bits have to share a leaf. The memory of removed items and of their
//! leaves is freed.
//!
//! ```text
//!   node: directory over 7 bits ──▶ leaf: at most 448 items
//!                                 └▶ node: directory over the next 7 bits ──▶ …
//! ```
//!
//! Extendible hashing usually has one directory over all bits. But that doubles as a whole, which takes long, and the keys of one hash
//! tag, which share 14 bits, would make it very large. A directory over 7 bits has at most 128 bytes, and two levels cover the 14 bits of
//! a slot.

mod due;
mod join;
mod leaf;
mod node;
mod random;
mod scan;
mod summary;
#[cfg(test)]
mod tests;

use node::{Kind, Node};
use summary::{Expiries, Summary};
use tenure_types::WallTime;

use crate::Random;

/// Item of a [`SplitTable`].
pub(crate) trait Item {
    /// Hash of the item. Must not change while the item is in a table.
    fn hash(&self, seed: u64) -> u64;

    /// Bytes that the item takes outside of its leaf.
    fn heap_bytes(&self) -> usize;

    /// Expiry of the item.
    fn expires_at(&self) -> Option<WallTime> {
        None
    }

    /// Lower bound of the expiries of the item's parts, such as the fields of a hash. `None` if no part expires.
    fn part_expires_at(&self) -> Option<WallTime> {
        None
    }
}

/// Hash table of items.
#[derive(Debug, Clone)]
pub(crate) struct SplitTable<T> {
    root: Node<T>,
    summary: Summary,
    costs: Costs,
    items_bytes: usize,
}

/// Seed and size of the whole table, which nodes need while they change.
#[derive(Debug, Clone, Copy)]
struct Costs {
    seed: u64,
    /// Bytes of all nodes and leaves.
    table_bytes: usize,
}

impl<T: Item> SplitTable<T> {
    /// Creates an empty table. Items are hashed with this seed.
    pub(crate) fn new(seed: u64) -> Self {
        let root = Node::new();
        let table_bytes = root.heap_bytes();
        Self {
            root,
            summary: Summary::default(),
            costs: Costs { seed, table_bytes },
            items_bytes: 0,
        }
    }

    /// Seed of the hashes.
    pub(crate) fn seed(&self) -> u64 {
        self.costs.seed
    }

    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.summary.len
    }

    /// Number of items with an expiry.
    pub(crate) fn volatile(&self) -> usize {
        self.summary.volatile
    }

    /// Number of items with parts that expire.
    pub(crate) fn partly_volatile(&self) -> usize {
        self.summary.partly_volatile
    }

    /// Lower bound of the expiries of all items and their parts. `None` if there are none.
    pub(crate) fn earliest(&self) -> Option<WallTime> {
        self.summary.earliest()
    }

    /// Bytes of the items and of the table.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.items_bytes + self.costs.table_bytes
    }

    /// Returns the item with this hash for which `is` returns true.
    pub(crate) fn find(&self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&T> {
        let (mut node, mut level) = (&self.root, 0);
        loop {
            match &node.child(hash, level).kind {
                Kind::Leaf(leaf) => return leaf.find(hash, is),
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }

    /// Returns the same item as [`find`](Self::find), for changes that affect neither its size nor its expiry. For others see
    /// [`change`](Self::change).
    pub(crate) fn find_mut(&mut self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let (mut node, mut level) = (&mut self.root, 0);
        loop {
            match &mut node.child_mut(hash, level).kind {
                Kind::Leaf(leaf) => return leaf.find_mut(hash, is),
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }

    /// Changes the item with this hash for which `is` returns true. Returns `None` if there is no such item.
    pub(crate) fn change<R>(
        &mut self,
        hash: u64,
        is: impl FnMut(&T) -> bool,
        change: impl FnOnce(&mut T) -> R,
    ) -> Option<R> {
        let item = self.find_mut(hash, is)?;
        let (bytes_before, before) = (item.heap_bytes(), Expiries::of(item));
        let outcome = change(item);
        let (bytes_after, after) = (item.heap_bytes(), Expiries::of(item));
        self.items_bytes = self.items_bytes - bytes_before + bytes_after;
        if before != after {
            self.reschedule(hash, before, after);
        }
        Some(outcome)
    }

    /// Adds an item that is not in the table yet.
    pub(crate) fn insert(&mut self, hash: u64, item: T) {
        let at = Expiries::of(&item);
        self.items_bytes += item.heap_bytes();
        self.summary.add(at);
        let (mut node, mut level, mut differing) = (&mut self.root, 0, None);
        loop {
            if node.is_full(hash, level) {
                node.split(hash, level, &mut differing, &mut self.costs);
                continue;
            }
            let branch = node.child_mut(hash, level);
            branch.summary.add(at);
            match &mut branch.kind {
                Kind::Leaf(leaf) => return node::insert_into(leaf, hash, item, &mut self.costs),
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }

    /// Removes the item with this hash for which `is` returns true.
    pub(crate) fn remove(&mut self, hash: u64, mut is: impl FnMut(&T) -> bool) -> Option<T> {
        let item = self.root.remove(hash, 0, &mut is, &mut self.costs)?;
        self.items_bytes -= item.heap_bytes();
        self.summary.subtract(Expiries::of(&item));
        Some(item)
    }

    /// Iterates over all items. The order stays the same while the table doesn't change.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let mut ahead: Vec<_> = self.root.children().iter().collect();
        let mut leaf = None;
        std::iter::from_fn(move || {
            loop {
                if let Some(item) = leaf.as_mut().and_then(Iterator::next) {
                    return Some(item);
                }
                match &ahead.pop()?.kind {
                    Kind::Leaf(items) => leaf = Some(items.items().iter()),
                    Kind::Node(node) => ahead.extend(node.children()),
                }
            }
        })
    }

    /// Returns a random item. All items are equally likely.
    pub(crate) fn random(&self, random: &mut Random) -> Option<&T> {
        let mut found = None;
        self.random_some(1, random, |item| found = Some(item));
        found
    }

    /// Passes `count` random items to `see`. They come from one leaf and may repeat.
    pub(crate) fn random_some<'a>(&'a self, count: usize, random: &mut Random, see: impl FnMut(&'a T)) {
        self.root.random(|summary| summary.len, |_| true, count, random, see);
    }

    /// Passes `count` random items with an expiry to `see`. They come from one leaf and may repeat.
    pub(crate) fn random_volatile<'a>(&'a self, count: usize, random: &mut Random, see: impl FnMut(&'a T)) {
        let is_volatile = |item: &T| item.expires_at().is_some();
        self.root
            .random(|summary| summary.volatile, is_volatile, count, random, see);
    }

    fn reschedule(&mut self, hash: u64, before: Expiries, after: Expiries) {
        self.summary.replace(before, after);
        let (mut node, mut level) = (&mut self.root, 0);
        loop {
            let branch = node.child_mut(hash, level);
            branch.summary.replace(before, after);
            match &mut branch.kind {
                Kind::Leaf(_) => return,
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }
}
