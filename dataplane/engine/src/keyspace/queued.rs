//! Queues over the keys of a keyspace, for policies that judge keys in order.
//! Guarantees that each key that can be evicted has one record, whatever happens to its entry, and that keys that exist when the policy
//! begins enter the queues in small steps.
//!
//! ```text
//!   hashes, in all databases:  0 ───────────── adopted ─────────────▶ 2^64
//!                                keys have records   │   keys have none yet, and access data of an earlier policy
//! ```

use std::cmp::Reverse;
use std::time::Duration;

use tenure_types::WallTime;

use super::position::hash_of;
use super::{DatabaseNumber, Entry, KeyPosition, SplitTable};
use crate::eviction::{Access, Guest, Moved, QueuePolicy, Queues, Tracking};
use crate::{Cursor, Random};

/// Number of keys that enter the queues in one step: about a leaf of the table, which takes some ten microseconds.
const ADOPTED_AT_ONCE: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct Queued {
    queues: Queues,
    policy: QueuePolicy,
    only_volatile: bool,
    /// First hash whose keys have no records yet. `None`: all keys have one.
    adopted: Option<Cursor>,
    now: WallTime,
}

impl Queued {
    pub(super) fn new(policy: QueuePolicy, only_volatile: bool, is_empty: bool, now: WallTime) -> Self {
        Self {
            queues: Queues::new(policy),
            policy,
            only_volatile,
            adopted: (!is_empty).then_some(Cursor::START),
            now,
        }
    }

    /// Returns new queues of the same policy. `is_empty`: whether there are no keys.
    pub(super) fn anew(&self, is_empty: bool) -> Self {
        Self::new(self.policy, self.only_volatile, is_empty, self.now)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.queues.memory_bytes()
    }

    /// Whether only keys with an expiry can be evicted.
    pub(super) fn only_volatile(&self) -> bool {
        self.only_volatile
    }

    /// Removes a record that belongs to no key.
    pub(super) fn drop_record(&mut self, record: u32) -> Option<Moved> {
        self.queues.remove(record)
    }

    pub(super) fn now(&self) -> WallTime {
        self.now
    }

    /// Chooses the key to evict, by the guest if there is one. Chooses none while keys are still entering the queues: evictions would
    /// empty them, and then take every key that enters, however often it is used.
    pub(super) fn choose(&mut self, guest: Option<&mut Guest>, random: &mut Random) -> Option<(u64, u32)> {
        match guest {
            _ if self.adopted.is_some() => None,
            Some(guest) => guest.choose(&mut self.queues, self.now, random),
            None => self.queues.choose(random, self.now),
        }
    }

    pub(super) fn used(&mut self, position: KeyPosition, entry: &mut Entry) {
        if self.has_record(position) {
            self.queues.used(entry.access().record(), self.now);
        } else {
            entry.set_access(Access::first(Tracking::Recency, self.now));
        }
    }

    pub(super) fn idle(&self, position: KeyPosition, entry: &Entry, now: WallTime) -> Duration {
        if !self.has_record(position) {
            return entry.access().idle(now);
        }
        let record = self.queues.get(entry.access().record());
        record.map_or(Duration::ZERO, |record| {
            Duration::from_secs(record.idle_seconds(now).into())
        })
    }

    /// Adds a record for a new entry, if it can be evicted.
    pub(super) fn insert(&mut self, position: KeyPosition, entry: &mut Entry) {
        entry.set_access(match self.has_record(position) {
            true => self.add(position, entry, false),
            false => Access::first(Tracking::Recency, self.now),
        });
    }

    /// Updates the record of an entry whose size or expiry may have changed.
    pub(super) fn changed(&mut self, position: KeyPosition, entry: &mut Entry) -> Option<Moved> {
        if !self.has_record(position) {
            return None;
        }
        let (was_queued, is_queued) = (entry.access() != Access::NONE, self.can_evict(entry));
        match (was_queued, is_queued) {
            (true, true) => self
                .queues
                .change(entry.access().record(), entry.memory_bytes(), entry.expires_at()),
            (false, true) => entry.set_access(self.add(position, entry, false)),
            (true, false) => {
                let moved = self.queues.remove(entry.access().record());
                entry.set_access(Access::NONE);
                return moved;
            }
            (false, false) => {}
        }
        None
    }

    pub(super) fn remove(&mut self, position: KeyPosition, entry: &Entry) -> Option<Moved> {
        let has_record = self.has_record(position) && entry.access() != Access::NONE;
        has_record.then(|| self.queues.remove(entry.access().record()))?
    }

    /// Adds records for some of the keys that are older than the policy.
    pub(super) fn pass_time(&mut self, tables: &mut [SplitTable<Entry>], now: WallTime) {
        self.now = now;
        let Some(from) = self.adopted else { return };
        let mut keys: Vec<(KeyPosition, Box<[u8]>)> = Vec::new();
        // All databases advance together, so that none of them is evicted first. The largest table determines how far, and few keys of the
        // others are in that range.
        let mut largest_first: Vec<_> = tables.iter().zip(DatabaseNumber::all()).collect();
        largest_first.sort_by_key(|(table, _)| Reverse(table.len()));
        let (mut end, mut last) = (None, u64::MAX);
        for (table, database) in largest_first {
            let earlier = table.scan(from.first_hash(), last, ADOPTED_AT_ONCE, |entry| {
                let hash = hash_of(entry.key(), table.seed());
                keys.push((KeyPosition::of(hash, database), entry.key().into()));
            });
            if let Some(earlier) = earlier {
                (end, last) = (Some(earlier), earlier.first_hash().saturating_sub(1));
            }
        }
        self.adopted = end;
        for (position, key) in keys {
            if self.has_record(position)
                && let Some(table) = tables.get_mut(position.database().index())
                && let Some(entry) = table.find_mut(position.hash(), |entry| *entry.key() == *key)
            {
                entry.set_access(self.add(position, entry, true));
            }
        }
    }

    fn has_record(&self, position: KeyPosition) -> bool {
        self.adopted.is_none_or(|from| position.hash() < from.first_hash())
    }

    fn can_evict(&self, entry: &Entry) -> bool {
        !self.only_volatile || entry.expires_at().is_some()
    }

    /// Adds a record for an entry. `is_old`: the key is older than the policy, and is not treated as new.
    fn add(&mut self, position: KeyPosition, entry: &Entry, is_old: bool) -> Access {
        if !self.can_evict(entry) {
            return Access::NONE;
        }
        let (key, bytes, expires_at) = (position.get(), entry.memory_bytes(), entry.expires_at());
        let record = match is_old {
            true => self.queues.insert_known(key, bytes, expires_at, self.now, true),
            false => self.queues.insert(key, bytes, expires_at, self.now),
        };
        record.map_or(Access::NONE, Access::in_queue)
    }

    /// Checks that exactly the keys that can be evicted have a record, each its own. Returns the memory of the queues.
    #[cfg(test)]
    pub(super) fn recount(&self, tables: &[SplitTable<Entry>]) -> usize {
        let mut records = 0;
        for (table, database) in tables.iter().zip(DatabaseNumber::all()) {
            for entry in table.iter() {
                let position = KeyPosition::of(hash_of(entry.key(), table.seed()), database);
                if self.has_record(position) && self.can_evict(entry) {
                    assert_eq!(self.queues.key_of(entry.access().record()), Some(position.get()));
                    records += 1;
                } else if self.has_record(position) {
                    assert_eq!(entry.access(), Access::NONE);
                }
            }
        }
        assert_eq!(self.queues.len(), records);
        self.memory_bytes()
    }
}
