//! Value of a stream: its entries, its counters and its consumer groups.
//! Unlike other values, a stream exists without entries: it remembers its last ID and its groups.

mod entries;
mod group;

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed as hash;

pub(super) use self::entries::{
    Cut, Entries, Fields, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, StreamEntry, encode_strings, strings,
};
pub(super) use self::group::{Activity, Consumer, Group, NAME_BYTES_MAX, Pending, Progress};
use super::id::Id;
use crate::collections::memory::{class_bytes, tree_bytes};
use crate::effect::encoded_struct;
use crate::types::Value;

/// Maximum of all counters, because replies have signed integers.
pub(super) const COUNTER_MAX: u64 = i64::MAX.unsigned_abs();

/// Stream with its consumer groups.
#[derive(Debug, Clone, Default)]
pub struct Stream {
    pub(super) entries: Box<Entries>,
    head: Box<Head>,
    /// Memory of all groups with their names, in bytes.
    groups_bytes: usize,
}

#[derive(Debug, Clone, Default)]
struct Head {
    counters: Counters,
    groups: BTreeMap<Box<[u8]>, Box<Group>>,
}

encoded_struct! {
    /// History of a stream, which outlasts its entries.
    pub struct Counters {
        /// Largest ID that was added. New entries get larger ones.
        last_id: Id,
        /// Largest ID that XDEL has removed; 0-0 if there is none.
        max_deleted_id: Id,
        /// Number of entries that were ever added.
        entries_added: u64,
    }
}

impl Value for Stream {
    const NAME: &'static str = "stream";

    fn is_empty(&self) -> bool {
        false
    }

    fn is_small(&self) -> bool {
        false
    }

    fn encoding(&self) -> &'static str {
        "stream"
    }

    fn memory_bytes(&self) -> usize {
        let own = class_bytes(size_of::<Entries>()) + class_bytes(size_of::<Head>());
        let groups = tree_bytes::<(Box<[u8]>, Box<Group>)>(self.head.groups.len());
        own + self.entries.memory_bytes() + groups + self.groups_bytes
    }

    fn digest(&self) -> u64 {
        let Counters {
            last_id,
            max_deleted_id,
            entries_added,
        } = self.counters();
        let ids = [last_id.to_bytes(), max_deleted_id.to_bytes()];
        let own = hash(ids.as_flattened(), self.entries.digest() ^ entries_added);
        let add = |before, (name, group): (&[u8], &Group)| group.digest(hash(name, before));
        self.groups().fold(own, add)
    }
}

impl Stream {
    /// Returns the IDs of all entries, each with its fields and their values.
    pub fn iter(&self) -> impl Iterator<Item = (Id, impl Iterator<Item = (&[u8], &[u8])>)> {
        let entries = self.entries.range(Id::ALL);
        entries.map(|entry| (entry.id, entry.fields.iter()))
    }

    pub(super) fn counters(&self) -> Counters {
        self.head.counters
    }

    pub(super) fn counters_mut(&mut self) -> &mut Counters {
        &mut self.head.counters
    }

    /// ID of the first entry; 0-0 if there is none.
    pub(super) fn first_id(&self) -> Id {
        self.entries.first().map_or(Id::MIN, |entry| entry.id)
    }

    /// Returns the entries with a larger ID.
    pub(super) fn after(&self, id: Id) -> impl Iterator<Item = StreamEntry<'_>> + Clone {
        // Readers that have seen everything don't search the last node.
        let start = id.next().filter(|_| id < self.counters().last_id);
        start.into_iter().flat_map(|start| self.entries.range(start..=Id::MAX))
    }

    /// Returns the groups in the order of their names.
    pub(super) fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.head.groups.iter().map(|(name, group)| (&**name, &**group))
    }

    pub(super) fn group(&self, name: &[u8]) -> Option<&Group> {
        self.head.groups.get(name).map(Box::as_ref)
    }

    /// Counts the groups in which an entry is pending.
    pub(super) fn pending_in(&self, id: Id) -> usize {
        self.groups()
            .filter(|(_, group)| group.pending().contains_key(&id))
            .count()
    }

    /// Adds, replaces or removes a group. Returns the old one.
    pub(super) fn set_group(&mut self, name: &[u8], group: Option<Box<Group>>) -> Option<Box<Group>> {
        let bytes = |group: &Option<Box<Group>>| {
            let with_name = |group: &Group| class_bytes(name.len()) + group.memory_bytes();
            group.as_deref().map_or(0, with_name)
        };
        self.groups_bytes += bytes(&group);
        let old = match group {
            Some(group) => self.head.groups.insert(name.into(), group),
            None => self.head.groups.remove(name),
        };
        self.groups_bytes -= bytes(&old);
        old
    }

    /// Changes a group. Returns `None` if it doesn't exist.
    pub(super) fn change_group<R>(&mut self, name: &[u8], change: impl FnOnce(&mut Group) -> R) -> Option<R> {
        let group = self.head.groups.get_mut(name)?;
        self.groups_bytes -= group.memory_bytes();
        let outcome = change(group);
        self.groups_bytes += group.memory_bytes();
        Some(outcome)
    }

    /// Returns the progress of a group after it has read the next entry, which has this ID.
    pub(super) fn advance(&self, progress: Progress, id: Id) -> Progress {
        let is_trimmed = progress.last_id < self.first_id();
        let entries_read = match self.exact_entries_read(progress).filter(|_| !is_trimmed) {
            Some(read) => Some(COUNTER_MAX.min(read + 1)),
            None => self.entries_added_up_to(id),
        };
        Progress {
            last_id: id,
            entries_read,
        }
    }

    /// Number of entries that a group has not read yet. `None` if deletions make it unknown. ENTRIESREAD can make it negative.
    pub(super) fn lag(&self, progress: Progress) -> Option<i64> {
        let (added, len) = (self.counters().entries_added, self.entries.len());
        // Entries that were trimmed before the group has read them don't count. Valkey 9.1 counts them.
        if len == 0 || progress.last_id.max(self.counters().max_deleted_id) < self.first_id() {
            return i64::try_from(len).ok();
        }
        let exact = self.exact_entries_read(progress);
        let read = exact.or_else(|| self.entries_added_up_to(progress.last_id))?;
        added.checked_signed_diff(read)
    }

    /// Returns the counter of a group, unless XDEL may have removed entries that it has not read.
    fn exact_entries_read(&self, progress: Progress) -> Option<u64> {
        let max_deleted_id = self.counters().max_deleted_id;
        let is_deleted = self.entries.len() > 0 && max_deleted_id > Id::MIN && progress.last_id <= max_deleted_id;
        progress.entries_read.filter(|_| !is_deleted)
    }

    /// Number of entries that were ever added with IDs up to this one. Known only at the ends of the stream.
    pub(super) fn entries_added_up_to(&self, id: Id) -> Option<u64> {
        let (counters, len) = (self.counters(), self.entries.len() as u64);
        if counters.entries_added == 0 || id == counters.last_id || (len == 0 && id < counters.last_id) {
            return Some(counters.entries_added);
        }
        let first_id = self.first_id();
        let has_gaps = counters.max_deleted_id > Id::MIN && counters.max_deleted_id >= first_id;
        let is_before_gap = Id::MIN < id && id < counters.max_deleted_id;
        let removed = counters.entries_added.saturating_sub(len);
        (id <= first_id && !has_gaps && !is_before_gap).then_some(removed + u64::from(id == first_id))
    }
}
