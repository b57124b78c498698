//! Scans in the order of hashes.
//! Guarantees that an item that exists throughout a scan is returned exactly once, whatever splits and joins meanwhile: the position of a
//! scan is a hash, not a location in the table, and items with the same hash are returned by one call.

use super::node::{Kind, NODE_BITS};
use super::{Item, SplitTable};
use crate::Cursor;

impl<T: Item> SplitTable<T> {
    /// Passes about `count` items with hashes in `from..=last` to `see`, in the order of their hashes. Returns the cursor of the next call,
    /// or `None` at the end. Reads whole leaves.
    pub(crate) fn scan<'a>(&'a self, from: u64, last: u64, count: usize, mut see: impl FnMut(&'a T)) -> Option<Cursor> {
        let (mut from, mut left) = (from, count);
        loop {
            let (leaf, leaf_last) = self.leaf_of(from);
            let last_here = leaf_last.min(last);
            let (items, cut) = self.smallest(leaf, from, last_here, left.max(1));
            items.iter().for_each(|(_, item)| see(item));
            left = left.saturating_sub(items.len());
            let seen_until = cut.unwrap_or(last_here);
            if seen_until == last {
                return None;
            }
            from = seen_until + 1;
            // Leaves of skewed hashes may end between two cursors.
            let next = Cursor::of(from);
            if left == 0 && next.first_hash() == from {
                return Some(next);
            }
        }
    }

    /// Counts the items whose hashes start with the same `levels` times 7 bits as this one. Reads at most one leaf.
    pub(crate) fn count_alike(&self, hash: u64, levels: u32) -> usize {
        let (mut node, mut level) = (&self.root, 0);
        loop {
            let branch = node.child(hash, level);
            if level * NODE_BITS + branch.depth == levels * NODE_BITS {
                return branch.summary.len;
            }
            match &branch.kind {
                Kind::Node(inner) => node = inner,
                Kind::Leaf(leaf) => {
                    let bits = !(u64::MAX >> (levels * NODE_BITS));
                    let alike = |item: &&T| (item.hash(self.costs.seed) ^ hash) & bits == 0;
                    return leaf.items().iter().filter(alike).count();
                }
            }
            level += 1;
        }
    }

    /// Returns the leaf of a hash, and the last hash that belongs to this leaf.
    fn leaf_of(&self, hash: u64) -> (&[T], u64) {
        let (mut node, mut level) = (&self.root, 0);
        loop {
            let branch = node.child(hash, level);
            match &branch.kind {
                Kind::Leaf(leaf) => return (leaf.items(), last_alike(hash, level * NODE_BITS + branch.depth)),
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }

    /// Returns the `count` items with the smallest hashes, and the others before the next cursor. If items remain, also returns the last
    /// hash before that cursor.
    fn smallest<'a>(&self, leaf: &'a [T], from: u64, last: u64, count: usize) -> (Vec<(u64, &'a T)>, Option<u64>) {
        let hashed = leaf.iter().map(|item| (item.hash(self.costs.seed), item));
        let mut items: Vec<_> = hashed.filter(|(hash, _)| (from..=last).contains(hash)).collect();
        items.sort_unstable_by_key(|(hash, _)| *hash);
        let all = items.len();
        let cut = items.get(count - 1).map(|(hash, _)| Cursor::of(*hash).last_hash());
        if let Some(cut) = cut {
            items.truncate(items.partition_point(|(hash, _)| *hash <= cut));
        }
        let cut = cut.filter(|_| items.len() < all);
        (items, cut)
    }
}

/// Returns the largest hash with the same first `bits` bits.
pub(super) fn last_alike(hash: u64, bits: u32) -> u64 {
    hash | u64::MAX >> bits
}
