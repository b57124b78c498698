//! Inner node: a directory over the next 7 bits of the hash. A child whose items agree in fewer bits has several entries in the directory.
//! The directory doubles when a child needs more bits than it has, up to 128 bytes.
//! Guarantees that a node has at most 128 children, each a leaf, or a node with a single directory entry.

use super::leaf::Leaf;
use super::{Costs, Expiries, Item, Summary};
use crate::collections::memory::class_bytes;

/// Bits of the hash that a node distinguishes.
pub(super) const NODE_BITS: u32 = 7;
/// Last level. Its nodes distinguish bits 57 to 63; bit 64 is not used.
const LEVEL_MAX: u32 = 8;
/// Maximum number of items in a leaf. 7 KiB of keys, which is a size class.
pub(super) const LEAF_ITEMS_MAX: usize = 448;

#[derive(Debug, Clone)]
pub(super) struct Node<T> {
    /// Bits that the directory distinguishes: it has 2^`depth` entries.
    depth: u32,
    /// Index of the child for each value of these bits.
    directory: Vec<u8>,
    children: Vec<Branch<T>>,
}

#[derive(Debug, Clone)]
pub(super) struct Branch<T> {
    /// Number of the node's 7 bits in which all items of this child agree.
    pub(super) depth: u32,
    pub(super) summary: Summary,
    pub(super) kind: Kind<T>,
}

#[derive(Debug, Clone)]
pub(super) enum Kind<T> {
    Leaf(Leaf<T>),
    Node(Box<Node<T>>),
}

impl<T> Node<T> {
    pub(super) fn new() -> Self {
        Self::over(Summary::default(), Kind::Leaf(Leaf::default()))
    }

    fn over(summary: Summary, kind: Kind<T>) -> Self {
        let depth = 0;
        Self {
            depth,
            directory: vec![0],
            children: vec![Branch { depth, summary, kind }],
        }
    }

    pub(super) fn depth(&self) -> u32 {
        self.depth
    }

    pub(super) fn children(&self) -> &[Branch<T>] {
        &self.children
    }

    /// Returns the position of a hash in the directory.
    pub(super) fn place(&self, hash: u64, level: u32) -> usize {
        let bits = hash << (level * NODE_BITS) >> (64 - NODE_BITS);
        (bits.to_le_bytes()[0] >> (NODE_BITS - self.depth)).into()
    }

    /// Returns the index of the child at a position of the directory.
    pub(super) fn index(&self, place: usize) -> usize {
        self.directory[place].into()
    }

    pub(super) fn child(&self, hash: u64, level: u32) -> &Branch<T> {
        &self.children[self.index(self.place(hash, level))]
    }

    pub(super) fn child_mut(&mut self, hash: u64, level: u32) -> &mut Branch<T> {
        let index = self.index(self.place(hash, level));
        &mut self.children[index]
    }

    /// Bytes of the directory and of the list of children, without the children's own allocations.
    pub(super) fn heap_bytes(&self) -> usize {
        class_bytes(self.directory.capacity()) + class_bytes(self.children.capacity() * size_of::<Branch<T>>())
    }

    pub(super) fn branch_mut(&mut self, index: usize) -> &mut Branch<T> {
        &mut self.children[index]
    }

    /// Removes a child that has no directory entries any more. The last child moves to its index.
    pub(super) fn forget_child(&mut self, index: usize) -> Branch<T> {
        let last = self.children.len() - 1;
        for child in &mut self.directory {
            if usize::from(*child) == last {
                *child = narrow(index);
            }
        }
        self.children.swap_remove(index)
    }

    /// Gives the directory entries of one child to another.
    pub(super) fn give_places(&mut self, from: usize, to: usize) {
        for child in &mut self.directory {
            if usize::from(*child) == from {
                *child = narrow(to);
            }
        }
    }

    /// Makes the directory as short as its children allow.
    pub(super) fn halve(&mut self) {
        let needed = self.children.iter().map(|branch| branch.depth).max().unwrap_or(0);
        if needed < self.depth {
            let step = 1 << (self.depth - needed);
            self.directory = self.directory.iter().copied().step_by(step).collect();
            self.depth = needed;
        }
        if self.children.len() * 2 <= self.children.capacity() {
            self.children.shrink_to_fit();
        }
    }

    /// Takes out the leaf if it is the only child.
    pub(super) fn take_only_leaf(&mut self) -> Option<Leaf<T>> {
        match self.children.as_mut_slice() {
            [
                Branch {
                    kind: Kind::Leaf(leaf), ..
                },
            ] => Some(std::mem::take(leaf)),
            _ => None,
        }
    }
}

impl<T: Item> Node<T> {
    /// Whether the leaf of this hash must split before another item is added.
    pub(super) fn is_full(&self, hash: u64, level: u32) -> bool {
        let branch = self.child(hash, level);
        let can_split = level < LEVEL_MAX || branch.depth < NODE_BITS;
        can_split && matches!(&branch.kind, Kind::Leaf(leaf) if leaf.items().len() >= LEAF_ITEMS_MAX)
    }

    /// Splits the leaf of this hash on its next bit. `differing` caches the bits in which its items differ: items of one hash tag agree in
    /// many bits, and needn't be hashed again for each of them.
    pub(super) fn split(&mut self, hash: u64, level: u32, differing: &mut Option<u64>, costs: &mut Costs) {
        let before = self.heap_bytes();
        let place = self.place(hash, level);
        let index = self.index(place);
        let depth = self.children[index].depth;
        if depth == NODE_BITS {
            self.lower(index, costs);
            return;
        }
        let Kind::Leaf(leaf) = &mut self.children[index].kind else {
            return;
        };
        let leaf = std::mem::take(leaf);
        let bit = 1 << (63 - level * NODE_BITS - depth);
        let halves = divide(leaf, bit, differing, costs);
        if depth == self.depth {
            self.directory = self.directory.iter().flat_map(|child| [*child; 2]).collect();
            self.depth += 1;
        }
        let [low, high] = halves.map(|leaf| Branch {
            depth: depth + 1,
            summary: summary_of(&leaf),
            kind: Kind::Leaf(leaf),
        });
        self.children[index] = low;
        self.children.push(high);
        let (new, upper) = (narrow(self.children.len() - 1), 1 << (self.depth - depth - 1));
        for (place, child) in self.directory.iter_mut().enumerate() {
            if usize::from(*child) == index && place & upper != 0 {
                *child = new;
            }
        }
        costs.table_bytes = costs.table_bytes - before + self.heap_bytes();
    }

    /// Inserts a node between this one and a leaf, because this node has no more bits to split the leaf on.
    fn lower(&mut self, index: usize, costs: &mut Costs) {
        let branch = &mut self.children[index];
        let kind = std::mem::replace(&mut branch.kind, Kind::Leaf(Leaf::default()));
        let node = Box::new(Self::over(branch.summary, kind));
        costs.table_bytes += node.heap_bytes() + class_bytes(size_of::<Self>());
        branch.kind = Kind::Node(node);
    }
}

/// Adds an item to a leaf.
pub(super) fn insert_into<T: Item>(leaf: &mut Leaf<T>, hash: u64, item: T, costs: &mut Costs) {
    let before = leaf.heap_bytes();
    leaf.insert(hash, item);
    costs.table_bytes = costs.table_bytes - before + leaf.heap_bytes();
}

/// Splits the items of a leaf by one bit of their hashes.
fn divide<T: Item>(leaf: Leaf<T>, bit: u64, differing: &mut Option<u64>, costs: &mut Costs) -> [Leaf<T>; 2] {
    let seed = costs.seed;
    if differing.is_some_and(|bits| bits & bit == 0) {
        return all_on_one_side(leaf, bit, seed);
    }
    let hashes: Vec<u64> = leaf.items().iter().map(|item| item.hash(seed)).collect();
    let first = hashes.first().copied().unwrap_or(0);
    let bits = hashes.iter().fold(0, |bits, hash| bits | (hash ^ first));
    *differing = Some(bits);
    if bits & bit == 0 {
        return all_on_one_side(leaf, bit, seed);
    }
    costs.table_bytes -= leaf.heap_bytes();
    let halves = leaf.divide(hashes.iter().map(|hash| hash & bit != 0));
    costs.table_bytes += halves.iter().map(Leaf::heap_bytes).sum::<usize>();
    halves
}

/// Returns the leaf unchanged as one of the halves, because all of its items agree in the bit.
fn all_on_one_side<T: Item>(leaf: Leaf<T>, bit: u64, seed: u64) -> [Leaf<T>; 2] {
    let high = leaf.items().first().is_some_and(|item| item.hash(seed) & bit != 0);
    if high {
        [Leaf::default(), leaf]
    } else {
        [leaf, Leaf::default()]
    }
}

fn summary_of<T: Item>(leaf: &Leaf<T>) -> Summary {
    let mut summary = Summary::default();
    leaf.items().iter().for_each(|item| summary.add(Expiries::of(item)));
    summary
}

/// Converts the index of a child, which is below 128.
fn narrow(index: usize) -> u8 {
    index.to_le_bytes()[0]
}
