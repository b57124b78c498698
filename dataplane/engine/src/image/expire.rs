//! Deletion of expired keys that no command looks up, and of expired fields of hashes.
//! Guarantees that only a primary deletes, that each deletion is an effect, and that a call does a bounded amount of work.
//!
//! A lookup deletes no fields. It couldn't delete all of millions, and if it deleted some, a hash could vanish between two reads of a
//! transaction. Commands hide them instead, by a [`Clock`].

use std::cell::Cell;

use tenure_types::WallTime;

use super::{Image, Mode};
use crate::event::Event;
use crate::keyspace::KeyPosition;
use crate::{Cause, Effect, Entry, HashChange, HashField};

/// Maximum number of leaves of the key table that a call reads. Each takes some ten microseconds.
const LEAVES_MAX: usize = 16;

/// Amount of work from which on no further field is added to an effect. The unit is the deletion of one small key or field.
const FIELDS_WORK_MAX: usize = 256;

/// Work of reading one leaf of a hash.
const LEAF_WORK: usize = 4;

/// Bytes of a name and of a value that count as one further unit of work. The name is logged, the value is freed.
const NAME_BYTES_PER_WORK: usize = 64;
const VALUE_BYTES_PER_WORK: usize = 16 << 10;

/// Time of a command. Records whether the command has hidden an expired field or key, for [`Image::log_time`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock<'a> {
    pub(crate) now: WallTime,
    has_hidden: &'a Cell<bool>,
}

impl<'a> Clock<'a> {
    pub(super) fn new(now: WallTime, has_hidden: &'a Cell<bool>) -> Self {
        Self { now, has_hidden }
    }

    /// Whether a field is expired, so that the command must treat it as missing.
    pub(crate) fn hides(self, field: &HashField<'_>) -> bool {
        self.note(field.is_expired(self.now))
    }

    /// Whether a key is expired, so that the command must treat it as missing.
    pub(crate) fn hides_key(self, entry: &Entry) -> bool {
        self.note(entry.is_expired(self.now))
    }

    fn note(self, is_expired: bool) -> bool {
        if is_expired {
            self.has_hidden.set(true);
        }
        is_expired
    }
}

impl Image {
    /// Lower bound of the expiries of all keys and fields. `None` if there are none. Takes constant time.
    pub fn next_expiry(&self) -> Option<WallTime> {
        self.keyspace.earliest_expiry()
    }

    /// Makes sure that there are effects if the last command has hidden an expired field or key. Returns whether its reply must wait for them.
    /// Their record has the current time, from which a new owner continues. So the field doesn't come back if that owner's clock is behind.
    /// Does nothing if the log is full.
    #[inline]
    pub fn log_time(&mut self) -> bool {
        let is_needed = self.has_hidden.get() && matches!(self.mode, Mode::Primary | Mode::Overdrawn);
        if is_needed && self.effects.is_empty() {
            self.tick();
        }
        is_needed
    }

    /// Deletes expired keys and fields until about this much work is done. Returns the work: 1 for each key or small field, and some for
    /// the search in large hashes. More may be expired if [`Image::next_expiry`] is still in the past.
    pub fn expire_some(&mut self, work_max: usize) -> usize {
        if self.mode != Mode::Primary {
            return 0;
        }
        let mut work = 0;
        for _ in 0..LEAVES_MAX {
            if work >= work_max {
                break;
            }
            let (from, now, count_max) = (self.expire_from, self.now, work_max - work);
            let (mut keys, mut hashes, mut due_hashes) = (Vec::new(), Vec::new(), 0);
            let next = self.keyspace.visit_due(from, now, &mut |entry: &Entry| {
                if entry.is_expired(now) {
                    let has_room = keys.len() < count_max;
                    keys.extend(has_room.then(|| entry.key().to_vec()));
                    return has_room;
                }
                // A random sample in random order, so that a hash in which fields expire all the time doesn't hold up the others.
                due_hashes += 1;
                let index = self.random.below(due_hashes);
                if index < count_max {
                    hashes.insert(index, entry.key().to_vec());
                    hashes.truncate(count_max);
                }
                false
            });
            self.expire_from = next.unwrap_or(KeyPosition::FIRST);
            if next.is_none() && from == KeyPosition::FIRST {
                break;
            }
            self.stats.expired += keys.len() as u64;
            let database = self.expire_from.database();
            self.within(database, |image| {
                for key in hashes {
                    work += if work < work_max { image.expire_fields(&key) } else { 0 };
                }
                for key in keys {
                    image.write_removal(Cause::Expiry, Event::EXPIRED, Effect::Remove { key: &key });
                    work += 1;
                }
            });
            // After the end of a database it is the turn of the next one, however many keys have expired meanwhile.
            if next == Some(KeyPosition::FIRST.in_database(database)) {
                self.expire_from = KeyPosition::FIRST.in_database(database.next());
            }
        }
        work
    }

    /// Deletes some expired fields of a hash. Returns the work.
    fn expire_fields(&mut self, key: &[u8]) -> usize {
        let (mut names, mut work) = (Vec::new(), 0);
        let take = |field: HashField<'_>| {
            let has_room = work < FIELDS_WORK_MAX;
            if has_room {
                names.push(field.name.to_vec());
                work += 1 + field.name.len() / NAME_BYTES_PER_WORK + field.value.len() / VALUE_BYTES_PER_WORK;
            }
            has_room
        };
        let leaves = self.keyspace.visit_due_fields(key, &mut self.random, take);
        self.remove_expired_fields(key, names.iter().map(Vec::as_slice).collect());
        work + leaves * LEAF_WORK
    }

    /// Counts fields as expired that were never stored.
    pub(crate) fn count_expired_fields(&mut self, count: usize) {
        self.stats.expired_fields += count as u64;
    }

    /// Deletes fields of a hash, and counts them as expired.
    pub(crate) fn remove_expired_fields(&mut self, key: &[u8], fields: Vec<&[u8]>) {
        if !fields.is_empty() {
            let effect = Effect::change(key, HashChange::Remove { fields });
            self.stats.expired_fields +=
                self.write_removal(Cause::Expiry, Event::FIELDS_EXPIRED, effect).removed as u64;
        }
    }
}
