//! Search for items that are due: expired, or with parts that may be expired.
//! Guarantees that a call reads at most one leaf, and only one that may contain such an item.

use tenure_types::WallTime;

use super::leaf::Leaf;
use super::node::{Kind, NODE_BITS, Node};
use super::scan::last_alike;
use super::summary::NEVER;
use super::{Expiries, Item, SplitTable};

impl<T: Item> SplitTable<T> {
    /// Returns the item with this hash for which `is` returns true, if it is due.
    pub(crate) fn find_due(&self, hash: u64, now: WallTime, is: impl FnMut(&T) -> bool) -> Option<&T> {
        if !self.summary.is_due(now) {
            return None;
        }
        let (mut node, mut level) = (&self.root, 0);
        loop {
            let branch = node.child(hash, level);
            if !branch.summary.is_due(now) {
                return None;
            }
            match &branch.kind {
                Kind::Leaf(leaf) => {
                    let item = leaf.find(hash, is)?;
                    return Some(item).filter(|item| Expiries::of(*item).first() <= now);
                }
                Kind::Node(inner) => node = inner,
            }
            level += 1;
        }
    }

    /// Passes the due items of one leaf to `take`: of the first leaf at or after the hash `from` that may contain any. Returns the hash at
    /// which to continue, or `None` if there is no such leaf. `take` returns whether the caller will remove the item. It must do so,
    /// because [`SplitTable::earliest`] doesn't include the item any more.
    pub(crate) fn visit_due(&mut self, from: u64, now: WallTime, take: &mut dyn FnMut(&T) -> bool) -> Option<u64> {
        let last = self.root.visit_due(from, 0, now, take);
        self.summary.tighten(self.root.earliest());
        Some(last?.wrapping_add(1))
    }
}

impl<T: Item> Node<T> {
    fn visit_due(&mut self, from: u64, level: u32, now: WallTime, take: &mut dyn FnMut(&T) -> bool) -> Option<u64> {
        let (mut at, last_of_node) = (from, last_alike(from, level * NODE_BITS));
        loop {
            let branch = self.child_mut(at, level);
            let last = last_alike(at, level * NODE_BITS + branch.depth);
            if branch.summary.is_due(now) {
                let (visited, earliest) = match &mut branch.kind {
                    Kind::Leaf(leaf) => (Some(last), take_due(leaf, now, take)),
                    Kind::Node(node) => (node.visit_due(at, level + 1, now, take), node.earliest()),
                };
                branch.summary.tighten(earliest);
                if visited.is_some() {
                    return visited;
                }
            }
            if last == last_of_node {
                return None;
            }
            at = last + 1;
        }
    }

    fn earliest(&self) -> WallTime {
        let bounds = self.children().iter().filter_map(|branch| branch.summary.earliest());
        bounds.min().unwrap_or(NEVER)
    }
}

/// Passes the due items of a leaf to `take`. Returns the earliest expiry of the items that are not taken.
fn take_due<T: Item>(leaf: &Leaf<T>, now: WallTime, take: &mut dyn FnMut(&T) -> bool) -> WallTime {
    let staying = |item| Some(Expiries::of(item).first()).filter(|at| *at > now || !take(item));
    leaf.items().iter().filter_map(staying).min().unwrap_or(NEVER)
}
