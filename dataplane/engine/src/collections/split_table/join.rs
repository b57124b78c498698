//! Removal of items, and joining of leaves when the table shrinks.
//! Guarantees that a removal moves no more items than a leaf holds. A table without items consists of one empty leaf.

use super::node::{Kind, LEAF_ITEMS_MAX, Node};
use super::{Costs, Expiries, Item};
use crate::collections::memory::class_bytes;

/// Maximum number of items in two neighbours that are joined into one leaf. Far below the size at which a leaf splits, so that one item
/// that is added and removed repeatedly doesn't split and join a leaf each time.
const JOINED_ITEMS_MAX: usize = LEAF_ITEMS_MAX / 4;

impl<T: Item> Node<T> {
    /// Removes the item with this hash for which `is` returns true.
    pub(super) fn remove(
        &mut self,
        hash: u64,
        level: u32,
        is: &mut dyn FnMut(&T) -> bool,
        costs: &mut Costs,
    ) -> Option<T> {
        let branch = self.child_mut(hash, level);
        let item = match &mut branch.kind {
            Kind::Leaf(leaf) => {
                let (before, item) = (leaf.heap_bytes(), leaf.remove(hash, is)?);
                costs.table_bytes = costs.table_bytes - before + leaf.heap_bytes();
                item
            }
            Kind::Node(node) => node.remove(hash, level + 1, is, costs)?,
        };
        branch.summary.subtract(Expiries::of(&item));
        self.join(hash, level, costs);
        Some(item)
    }

    /// Joins the leaf of this hash with its neighbours while they are nearly empty.
    fn join(&mut self, hash: u64, level: u32, costs: &mut Costs) {
        self.lift(hash, level, costs);
        // Number of items that this removal may still move.
        let mut moved_max = LEAF_ITEMS_MAX;
        while let Some((kept, other)) = self.neighbours(hash, level) {
            let before = self.heap_bytes();
            let moved = self.merge(kept, other, moved_max, costs);
            self.halve();
            costs.table_bytes = costs.table_bytes - before + self.heap_bytes();
            match moved {
                Some(moved) => moved_max -= moved,
                None => return,
            }
        }
    }

    /// Replaces a child node that has a single leaf with that leaf.
    fn lift(&mut self, hash: u64, level: u32, costs: &mut Costs) {
        let index = self.index(self.place(hash, level));
        let Kind::Node(node) = &mut self.child_mut(hash, level).kind else {
            return;
        };
        let node_bytes = node.heap_bytes() + class_bytes(size_of::<Self>());
        if let Some(leaf) = node.take_only_leaf() {
            costs.table_bytes -= node_bytes;
            self.branch_mut(index).kind = Kind::Leaf(leaf);
        }
    }

    /// Returns the child of this hash and the one that it was split from, the larger one first, if both are leaves and have few items.
    fn neighbours(&self, hash: u64, level: u32) -> Option<(usize, usize)> {
        let place = self.place(hash, level);
        let branch = self.child(hash, level);
        if branch.depth == 0 {
            return None;
        }
        let other = self.index(place ^ 1 << (self.depth() - branch.depth));
        let neighbour = &self.children()[other];
        let alike = neighbour.depth == branch.depth;
        let leaves = matches!((&branch.kind, &neighbour.kind), (Kind::Leaf(_), Kind::Leaf(_)));
        let few = branch.summary.len + neighbour.summary.len <= JOINED_ITEMS_MAX;
        (alike && leaves && few).then_some(())?;
        let index = self.index(place);
        let index_is_larger = branch.summary.len >= neighbour.summary.len;
        Some(if index_is_larger {
            (index, other)
        } else {
            (other, index)
        })
    }

    /// Moves the items of the leaf `other` into the leaf `kept`. Returns their number, or `None` without moving any if there are more than
    /// `moved_max`.
    fn merge(&mut self, kept: usize, other: usize, moved_max: usize, costs: &mut Costs) -> Option<usize> {
        let count = self.children()[other].summary.len;
        if count > moved_max {
            return None;
        }
        self.give_places(other, kept);
        let emptied = self.forget_child(other);
        // `forget_child` moves the last child to the index `other`. That may be the leaf that was kept.
        let kept_moved = kept == self.children().len();
        let branch = self.branch_mut(if kept_moved { other } else { kept });
        branch.depth -= 1;
        branch.summary = branch.summary.and(emptied.summary);
        if let (Kind::Leaf(leaf), Kind::Leaf(items)) = (&mut branch.kind, emptied.kind) {
            costs.table_bytes -= leaf.heap_bytes() + items.heap_bytes();
            leaf.append(items);
            costs.table_bytes += leaf.heap_bytes();
        }
        Some(count)
    }
}
