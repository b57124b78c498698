//! Entries of a stream, packed into nodes of up to 100 entries and usually up to 4 KiB, as in Redis.
//! Entries usually have the same fields, so a node stores the names of its first entry once. A removed entry leaves no gap.
//!
//! ```text
//!   node    = names, entries                                                 numbers and bytes are encoded as in effects
//!   entry   = milliseconds since the node's base ID, sequence number, names (empty: those of the node), values
//!   names, values = bytes that contain a string for each field
//! ```

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use super::hash;
use crate::collections::length;
use crate::collections::memory::{class_bytes, reserve, shrink, tree_bytes};
use crate::effect::{Decoder, Encoded};
use crate::types::stream::id::Id;

/// Size from which new entries go to a new node, in bytes. CONFIG shows it as `stream-node-max-bytes`.
pub(crate) const NODE_BYTES_MAX: usize = 4096;
/// Maximum number of entries in a node, which every lookup searches. CONFIG shows it as `stream-node-max-entries`.
pub(crate) const NODE_ENTRIES_MAX: usize = 100;

/// Entries in the order of their IDs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entries {
    /// Nodes by their base ID, which is above all IDs of earlier nodes and not above any of its own. None is empty.
    nodes: BTreeMap<Id, Node>,
    len: usize,
    /// Memory of the contents of all nodes, in bytes.
    nodes_bytes: usize,
}

/// Entry of a stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamEntry<'a> {
    pub(crate) id: Id,
    pub(crate) fields: Fields<'a>,
}

/// Fields of an entry. Both parts are results of [`encode_strings`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fields<'a> {
    pub(crate) names: &'a [u8],
    pub(crate) values: &'a [u8],
}

/// Consecutive entries in one allocation.
#[derive(Debug)]
pub(crate) struct Node {
    bytes: Vec<u8>,
    len: usize,
}

/// Entries that were removed from one node. [`Entries::restore`] puts them back.
#[derive(Debug)]
pub(crate) struct Cut {
    base: Id,
    /// Offset in the node. `None`: the whole node was removed.
    at: Option<usize>,
    removed: Node,
}

impl Entries {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.nodes_bytes + tree_bytes::<(Id, Node)>(self.nodes.len())
    }

    /// Returns the nodes with their base IDs.
    pub(crate) fn nodes(&self) -> impl ExactSizeIterator<Item = (Id, &Node)> {
        self.nodes.iter().map(|(base, node)| (*base, node))
    }

    pub(crate) fn first(&self) -> Option<StreamEntry<'_>> {
        self.nodes().next().and_then(|(base, node)| node.entries(base).next())
    }

    pub(crate) fn last(&self) -> Option<StreamEntry<'_>> {
        let (base, node) = self.nodes.last_key_value()?;
        node.entries(*base).last()
    }

    pub(crate) fn get(&self, id: Id) -> Option<StreamEntry<'_>> {
        self.range(id..=id).next()
    }

    /// Returns the entries in a range, the oldest first.
    pub(crate) fn range(&self, ids: RangeInclusive<Id>) -> impl Iterator<Item = StreamEntry<'_>> + Clone {
        let (start, end) = ids.into_inner();
        let nodes = self.nodes.range(self.node_of(start).map_or(start, |(base, _)| base)..);
        nodes
            .flat_map(|(base, node)| node.entries(*base))
            .skip_while(move |entry| entry.id < start)
            .take_while(move |entry| entry.id <= end)
    }

    /// Returns the entries in a range, the newest first.
    pub(crate) fn range_reversed(&self, ids: RangeInclusive<Id>) -> impl Iterator<Item = StreamEntry<'_>> + Clone {
        let (start, end) = ids.into_inner();
        let nodes = self.nodes.range(..=end).rev();
        nodes
            .flat_map(|(base, node)| node.entries(*base).collect::<Vec<_>>().into_iter().rev())
            .skip_while(move |entry| entry.id > end)
            .take_while(move |entry| entry.id >= start)
    }

    /// Number of entries with a smaller ID, or `limit` if there are more.
    pub(crate) fn count_before(&self, id: Id, limit: usize) -> usize {
        let Some((base, last)) = self.node_of(id) else { return 0 };
        let in_last = last.entries(base).take_while(|entry| entry.id < id).count();
        let mut lens = self.nodes.range(..base).map(|(_, node)| node.len).chain([in_last]);
        let sum = lens.try_fold(0, |sum, len| Some(sum + len).filter(|sum| *sum < limit));
        sum.unwrap_or(limit)
    }

    /// Rounds a number of oldest entries down to whole nodes.
    pub(crate) fn in_whole_nodes(&self, count: usize) -> usize {
        let sums = self.nodes.values().scan(0, |sum, node| {
            *sum += node.len;
            Some(*sum)
        });
        sums.take_while(|sum| *sum <= count).last().unwrap_or(0)
    }

    /// Hash of the content. Doesn't depend on the nodes, and reads the names that entries share once.
    pub(crate) fn digest(&self) -> u64 {
        self.nodes().fold(6, |before, (base, node)| {
            let shared = hash(node.names(), 0);
            node.stored(base)
                .fold(before, |before, (_, StreamEntry { id, fields })| {
                    let is_shared = fields.names.is_empty();
                    let names = if is_shared { shared } else { hash(fields.names, 0) };
                    hash(fields.values, hash(&id.to_bytes(), before) ^ names)
                })
        })
    }

    /// Appends an entry. Its ID must be above all others.
    pub(crate) fn push(&mut self, id: Id, fields: Fields<'_>) {
        let entry_bytes = fields.names.len() + fields.values.len();
        let has_room = |node: &Node| node.len < NODE_ENTRIES_MAX && node.bytes.len() + entry_bytes < NODE_BYTES_MAX;
        let base = match self.nodes.last_key_value() {
            Some((base, node)) if has_room(node) => *base,
            Some(_) | None => {
                self.insert_node(id, Node::new(fields.names));
                id
            }
        };
        self.change_node(base, |node| {
            let names = if fields.names == node.names() {
                &[]
            } else {
                fields.names
            };
            node.push(base, id, Fields { names, ..fields });
        });
    }

    /// Adds a node whose IDs lie between those of its neighbours.
    pub(crate) fn insert_node(&mut self, base: Id, node: Node) {
        self.len += node.len;
        self.nodes_bytes += node.memory_bytes();
        self.nodes.insert(base, node);
    }

    /// Removes an entry. Returns `None` if it doesn't exist.
    pub(crate) fn remove(&mut self, id: Id) -> Option<Cut> {
        let (base, node) = self.node_of(id)?;
        let (bytes, _) = node.stored(base).find(|(_, entry)| entry.id == id)?;
        self.cut(base, bytes, 1)
    }

    /// Removes the oldest entries of the first node, at most `count`. Returns `None` if it removes none.
    pub(crate) fn remove_oldest(&mut self, count: usize) -> Option<Cut> {
        let (base, node) = self.nodes().next()?;
        if count >= node.len {
            return self.remove_node(base);
        }
        let ranges = node.stored(base).take(count).map(|(bytes, _)| bytes);
        let bytes = ranges.reduce(|first, next| first.start..next.end)?;
        self.cut(base, bytes, count)
    }

    /// Undoes a removal. All later changes must have been undone before.
    pub(crate) fn restore(&mut self, Cut { base, at, removed }: Cut) {
        let Some(at) = at else {
            return self.insert_node(base, removed);
        };
        self.change_node(base, |node| {
            node.reserve(removed.bytes.len());
            node.bytes.splice(at..at, removed.bytes);
            node.len += removed.len;
        });
    }

    /// Removes these bytes of a node, which hold `len` entries.
    fn cut(&mut self, base: Id, bytes: Range<usize>, len: usize) -> Option<Cut> {
        if self.nodes.get(&base)?.len == len {
            return self.remove_node(base);
        }
        let at = Some(bytes.start);
        self.change_node(base, |node| {
            let bytes = node.bytes.drain(bytes).collect();
            node.len -= len;
            shrink(&mut node.bytes);
            let removed = Node { bytes, len };
            Cut { base, at, removed }
        })
    }

    fn remove_node(&mut self, base: Id) -> Option<Cut> {
        let removed = self.nodes.remove(&base)?;
        self.len -= removed.len;
        self.nodes_bytes -= removed.memory_bytes();
        let at = None;
        Some(Cut { base, at, removed })
    }

    fn change_node<R>(&mut self, base: Id, change: impl FnOnce(&mut Node) -> R) -> Option<R> {
        let node = self.nodes.get_mut(&base)?;
        self.len -= node.len;
        self.nodes_bytes -= node.memory_bytes();
        let outcome = change(node);
        self.len += node.len;
        self.nodes_bytes += node.memory_bytes();
        Some(outcome)
    }

    /// Returns the only node that can contain an ID.
    fn node_of(&self, id: Id) -> Option<(Id, &Node)> {
        self.nodes.range(..=id).next_back().map(|(base, node)| (*base, node))
    }
}

impl Node {
    /// Creates a node whose entries can share these names.
    pub(crate) fn new(names: &[u8]) -> Self {
        let bytes = Vec::new();
        let mut node = Self { bytes, len: 0 };
        node.reserve(length::BYTES_MAX + names.len());
        names.encode(&mut node.bytes);
        node
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        class_bytes(self.bytes.capacity())
    }

    /// Names that entries can share.
    pub(crate) fn names(&self) -> &[u8] {
        strings(&self.bytes).next().unwrap_or_default()
    }

    /// Appends an entry. Empty names stand for those of the node.
    pub(crate) fn push(&mut self, base: Id, id: Id, fields: Fields<'_>) {
        self.reserve(4 * length::BYTES_MAX + fields.names.len() + fields.values.len());
        (id.millis.wrapping_sub(base.millis), id.sequence).encode(&mut self.bytes);
        (fields.names, fields.values).encode(&mut self.bytes);
        self.len += 1;
    }

    /// Returns the entries as they were pushed, each with its bytes in the node.
    pub(crate) fn stored(&self, base: Id) -> impl Iterator<Item = (Range<usize>, StreamEntry<'_>)> + Clone {
        let mut input = Decoder::new(&self.bytes);
        let _names = <&[u8]>::decode(&mut input);
        (0..self.len).map_while(move |_| {
            let start = input.position();
            let (millis, sequence) = <(u64, u64)>::decode(&mut input).ok()?;
            let (names, values) = Encoded::decode(&mut input).ok()?;
            let id = Id::new(base.millis.wrapping_add(millis), sequence);
            let fields = Fields { names, values };
            Some((start..input.position(), StreamEntry { id, fields }))
        })
    }

    fn entries(&self, base: Id) -> impl Iterator<Item = StreamEntry<'_>> + Clone {
        let shared = self.names();
        self.stored(base).map(move |(_, mut entry)| {
            if entry.fields.names.is_empty() {
                entry.fields.names = shared;
            }
            entry
        })
    }

    fn reserve(&mut self, more: usize) {
        let needed = self.bytes.len() + more;
        reserve(&mut self.bytes, needed);
    }
}

/// Keeps the capacity, because it is counted.
impl Clone for Node {
    fn clone(&self) -> Self {
        let mut bytes = Vec::with_capacity(self.bytes.capacity());
        bytes.extend_from_slice(&self.bytes);
        Self { bytes, len: self.len }
    }
}

impl Cut {
    /// Number of removed entries.
    pub(crate) fn len(&self) -> usize {
        self.removed.len
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.removed.memory_bytes()
    }
}

impl<'a> Fields<'a> {
    /// Returns the names with their values.
    pub(crate) fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        strings(self.names).zip(strings(self.values))
    }
}

/// Joins strings, each preceded by its length.
pub(crate) fn encode_strings<'a>(strings: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    let bytes_max = strings.clone().map(|string| length::BYTES_MAX + string.len()).sum();
    let mut encoded = Vec::with_capacity(bytes_max);
    strings.for_each(|string| string.encode(&mut encoded));
    encoded
}

/// Splits the result of [`encode_strings`].
pub(crate) fn strings(encoded: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut input = Decoder::new(encoded);
    std::iter::from_fn(move || Encoded::decode(&mut input).ok())
}
