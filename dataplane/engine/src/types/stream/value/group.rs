//! Consumer groups. An entry is pending from its delivery to a consumer until it is acknowledged.
//! Guarantees that every pending entry belongs to exactly one consumer. Times are milliseconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::hash;
use crate::collections::memory::{class_bytes, shared_bytes, tree_bytes, tree_element_bytes};
use crate::effect::encoded_struct;
use crate::types::stream::id::Id;

/// Maximum length of the name of a group or consumer, in bytes. One XREADGROUP writes both to the log for each of its streams.
pub(crate) const NAME_BYTES_MAX: usize = 1024;

/// Consumer group of a stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct Group {
    pub(crate) progress: Progress,
    pending: BTreeMap<Id, Pending>,
    consumers: BTreeMap<Arc<[u8]>, Consumer>,
    /// Memory of the consumers without their pending entries, in bytes.
    consumers_bytes: usize,
}

encoded_struct! {
    /// Position of a group in its stream.
    pub struct Progress {
        /// ID of the last entry that was delivered.
        last_id: Id,
        /// Number of entries that were ever added up to that one, if it is known.
        entries_read: Option<u64>,
    }
}

/// Entry that was delivered but not acknowledged.
#[derive(Debug, Clone)]
pub(crate) struct Pending {
    pub(crate) consumer: Arc<[u8]>,
    /// Time of the last delivery.
    pub(crate) delivered_at: u64,
    /// Number of deliveries.
    pub(crate) deliveries: u64,
}

/// Member of a group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Consumer {
    pub(crate) activity: Activity,
    /// IDs of its pending entries.
    pub(crate) pending: BTreeSet<Id>,
}

encoded_struct! {
    /// Times of the last requests of a consumer.
    pub struct Activity {
        /// Time at which it last tried to read or claim entries.
        seen_at: u64,
        /// Time at which it last got entries. `None`: never.
        active_at: Option<u64>,
    }
}

impl Group {
    /// Memory of a pending entry, in bytes.
    pub(crate) const PENDING_BYTES: usize = tree_element_bytes::<(Id, Pending)>() + tree_element_bytes::<Id>();

    pub(crate) fn new(progress: Progress) -> Box<Self> {
        Box::new(Self {
            progress,
            ..Self::default()
        })
    }

    /// Memory of a consumer without pending entries, in bytes.
    pub(crate) fn consumer_bytes(name: &[u8]) -> usize {
        tree_element_bytes::<(Arc<[u8]>, Consumer)>() + shared_bytes(name.len()) + tree_bytes::<Id>(1)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        // A tree keeps its root when it becomes empty.
        let roots = tree_bytes::<(Id, Pending)>(1) + tree_bytes::<(Arc<[u8]>, Consumer)>(1);
        class_bytes(size_of::<Self>()) + roots + self.consumers_bytes + self.pending.len() * Self::PENDING_BYTES
    }

    /// Continues a hash with the content.
    pub(crate) fn digest(&self, mut digest: u64) -> u64 {
        let with = |digest, numbers: [u64; 2]| hash(numbers.map(u64::to_le_bytes).as_flattened(), digest);
        digest = hash(&self.progress.last_id.to_bytes(), digest);
        digest = with(digest, [self.progress.entries_read.unwrap_or(u64::MAX), 0]);
        for (name, Consumer { activity, pending }) in &self.consumers {
            let times = [activity.seen_at, activity.active_at.unwrap_or(u64::MAX)];
            digest = with(hash(name, digest), times);
            for (id, pending) in pending.iter().filter_map(|id| self.pending.get_key_value(id)) {
                digest = with(hash(&id.to_bytes(), digest), [pending.delivered_at, pending.deliveries]);
            }
        }
        digest
    }

    pub(crate) fn pending(&self) -> &BTreeMap<Id, Pending> {
        &self.pending
    }

    pub(crate) fn consumers(&self) -> &BTreeMap<Arc<[u8]>, Consumer> {
        &self.consumers
    }

    /// Returns the pending entries of a consumer from an ID on.
    pub(crate) fn pending_of(
        &self,
        consumer: &[u8],
        start: Id,
    ) -> impl Iterator<Item = (&Id, &Pending)> + Clone + use<'_> {
        let consumer = self.consumers.get(consumer).into_iter();
        let ids = consumer.flat_map(move |consumer| consumer.pending.range(start..));
        ids.filter_map(|id| self.pending.get_key_value(id))
    }

    /// Creates a consumer, or sets its times. Returns its name, which pending entries share, and the old times.
    pub(crate) fn set_consumer(&mut self, name: &[u8], activity: Activity) -> (Arc<[u8]>, Option<Activity>) {
        let (name, old) = match self.consumers.get_key_value(name) {
            Some((name, consumer)) => (Arc::clone(name), Some(consumer.activity)),
            None => {
                self.consumers_bytes += Self::consumer_bytes(name);
                (name.into(), None)
            }
        };
        self.consumers.entry(Arc::clone(&name)).or_default().activity = activity;
        (name, old)
    }

    /// Removes a consumer and passes its pending entries to `removed`. Returns its times, or `None` if it doesn't exist.
    pub(crate) fn remove_consumer(
        &mut self,
        name: &[u8],
        mut removed: impl FnMut(Id, Option<Pending>),
    ) -> Option<Activity> {
        let consumer = self.consumers.remove(name)?;
        self.consumers_bytes -= Self::consumer_bytes(name);
        for id in consumer.pending {
            removed(id, self.pending.remove(&id));
        }
        Some(consumer.activity)
    }

    /// Adds, replaces or removes a pending entry. Its consumer must exist. Returns the old one.
    pub(crate) fn set_pending(&mut self, id: Id, pending: Option<Pending>) -> Option<Pending> {
        let old = self.pending.remove(&id);
        if let Some(owner) = old.as_ref().and_then(|old| self.consumers.get_mut(&old.consumer)) {
            owner.pending.remove(&id);
        }
        if let Some(pending) = pending
            && let Some(owner) = self.consumers.get_mut(&pending.consumer)
        {
            owner.pending.insert(id);
            self.pending.insert(id, pending);
        }
        old
    }
}
