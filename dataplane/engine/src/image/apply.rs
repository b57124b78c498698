//! Application of effects.
//! An effect does the same on every replica. It cannot fail, but for a payload that cannot be read. A correct primary never changes a value
//! as one of another type; should a record do so, the value is replaced if the change adds something, and stays if it only removes.

use tenure_types::WallTime;

use super::Image;
use super::undo::Note;
use crate::effect::in_memory;
use crate::keyspace::{Entry, KeyPosition, Keyspace, Usage};
use crate::stored_scripts::{ScriptsChange, StoredScripts};
use crate::types::string::StringChange;
use crate::types::{ApplyChange, Head};
use crate::{
    Applied, BitOperation, Cursor, DatabaseNumber, Effect, EffectError, List, ListChange, ListEnd, OwnedArgs, Set,
    SetChange, dump,
};

/// Size of a database up to which FLUSHDB removes its keys one by one, in bytes of memory. Larger ones are removed in constant time, but then
/// the keys of all others lose their places in the queues for eviction.
const SMALL_BYTES_MAX: usize = 128 << 10;

impl Image {
    pub(super) fn apply(&mut self, effect: &Effect<'_>) -> Result<Applied, EffectError> {
        Ok(match effect {
            Effect::Set { key, value, expires_at } => self.set_string(key, value, *expires_at),
            Effect::Change { key, change } => change.apply(self, key),
            Effect::Replace { key, change } => {
                self.remove(key);
                change.apply(self, key)
            }
            Effect::Remove { key } => self.remove(key),
            Effect::ExpireAt { key, at } => self.set_expiry(key, Some(*at)),
            Effect::Persist { key } => self.set_expiry(key, None),
            Effect::Rename { from, to } => self.rename(from, to, self.selected()),
            Effect::Move { key, database } => self.rename(key, key, *database),
            Effect::Copy { from, to } => self.copy(from, to, self.selected()),
            Effect::CopyTo { from, to, database } => self.copy(from, to, *database),
            Effect::Restore {
                key,
                payload,
                expires_at,
            } => {
                let entry = dump::decode(payload, self.new_head(key, *expires_at), self.keyspace.seed(), None)?;
                self.replace(entry)
            }
            Effect::MoveElement { from, to, taken, put } => self.move_elements((from, *taken), (to, *put), 1, false),
            Effect::MoveElements {
                from,
                to,
                taken,
                put,
                count,
                is_reversed,
            } => self.move_elements((from, *taken), (to, *put), in_memory(*count), *is_reversed),
            Effect::MoveMember { from, to, member } => self.move_member(from, to, member),
            Effect::StoreBits { to, operation, sources } => self.store_bits(to, *operation, sources),
            Effect::StoreSets { .. } | Effect::StoreSortedSets { .. } | Effect::StoreSortedSetRange { .. } => {
                let computed = self.compute(effect, || usize::MAX).ok().flatten();
                computed.map(|computed| self.store(computed)).unwrap_or_default()
            }
            Effect::Clear => self.clear(),
            Effect::ClearDatabase => self.clear_database(),
            Effect::SwapDatabases { one, other } => self.swap_databases(*one, *other),
            Effect::SetLibrary { name, code } => self.set_library(name, Some(code)),
            Effect::RemoveLibrary { name } => self.set_library(name, None),
            Effect::StoreScript { name, code, bytes_max } => {
                let bytes_max = usize::try_from(*bytes_max).unwrap_or(usize::MAX);
                self.change_scripts(|scripts| scripts.store(name, code, bytes_max))
            }
            Effect::ClearScripts => self.change_scripts(StoredScripts::clear),
            Effect::Notify { classes } => {
                self.written.keys.push(KeyPosition::METADATA);
                self.event_classes = *classes;
                Applied::default()
            }
            Effect::Select { database } => {
                self.select(*database);
                Applied::default()
            }
            Effect::Seal { plan } => {
                self.seal = Some(*plan);
                Applied::default()
            }
            Effect::Tick => Applied::default(),
        })
    }

    fn set_string(&mut self, key: &[u8], value: &[u8], expires_at: Option<WallTime>) -> Applied {
        let position = self.note_written(key);
        self.save(position, key);
        // As a replica reads it: the encoding has no such time.
        let expires_at = expires_at.filter(|at| *at > WallTime::from_unix_millis(0));
        // A key that the same command has read counts as used once.
        let (tracking, now, random) = (self.tracking(), self.now, &mut self.random);
        let usage = (self.counts_uses && self.used != Some(position)).then_some(Usage { tracking, now, random });
        let replaced = self
            .keyspace
            .change_with(position, key, usage, |entry| entry.set_string(value, expires_at));
        if replaced.is_some() {
            return Applied::default();
        }
        let entry = Entry::string(key, value, expires_at, self.first_access());
        self.keyspace.insert(position, entry);
        Applied::added(1)
    }

    /// Changes part of a string.
    pub(crate) fn change_string(&mut self, key: &[u8], change: &StringChange<'_>) -> Applied {
        let position = self.note_written(key);
        let with_undo = self.save_part(position, key);
        if with_undo && self.stored::<&[u8]>(key).is_none() {
            self.save(position, key);
        }
        let apply = |entry: &mut Entry| {
            if entry.as_string().is_none() {
                entry.set_string(b"", None);
            }
            change.apply(entry, with_undo)
        };
        match self.keyspace.change(position, key, apply) {
            Some(undo) => {
                if let Some(undo) = undo {
                    self.note_string(key, undo);
                }
                Applied::default()
            }
            None if !change.fits(0) => Applied::default(),
            None => {
                let mut entry = Entry::string(key, b"", None, self.first_access());
                change.apply(&mut entry, false);
                self.keyspace.insert(position, entry);
                Applied::added(1)
            }
        }
    }

    /// Changes part of a value of any other type.
    pub(crate) fn change_value<V: ApplyChange>(&mut self, key: &[u8], change: &V::Change<'_>) -> Applied {
        let (position, seed) = (self.note_written(key), self.keyspace.seed());
        let mut undo = self.save_part(position, key).then(V::Undo::default);
        let changed = self.keyspace.change(position, key, |entry| {
            let value = entry.get_mut::<V>()?;
            let applied = value.apply(change, seed, undo.as_mut());
            Some((applied, value.is_empty()))
        });
        if let Some(Some((applied, is_empty))) = changed {
            if let Some(undo) = undo {
                self.note_change::<V>(key, undo);
            }
            if is_empty && let Some(emptied) = self.keyspace.remove(position, key) {
                self.note_emptied(position, emptied);
            }
            return applied;
        }
        let mut value = V::default();
        let applied = value.apply(change, seed, None);
        if !value.is_empty() {
            if changed.is_some() {
                self.save(position, key);
                self.keyspace.remove(position, key);
            }
            let entry = Entry::new(key, value, None, self.first_access());
            self.keyspace.insert(position, entry);
        }
        applied
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Applied {
        let position = self.note_written(key);
        self.save(position, key);
        match self.keyspace.remove(position, key) {
            Some(entry) => {
                self.discard(entry);
                Applied::removed(1)
            }
            None => Applied::default(),
        }
    }

    fn set_expiry(&mut self, key: &[u8], at: Option<WallTime>) -> Applied {
        let position = self.note_written(key);
        self.save_expiry(position, key);
        self.keyspace.change(position, key, |entry| entry.set_expires_at(at));
        Applied::default()
    }

    /// Moves an entry to a key of a database.
    fn rename(&mut self, from: &[u8], to: &[u8], database: DatabaseNumber) -> Applied {
        let from_position = self.note_written(from);
        let to_position = self.within(database, |image| image.note_written(to));
        self.save_renamed((from_position, from), (to_position, to));
        if let Some(entry) = self.keyspace.remove(from_position, from) {
            if let Some(replaced) = self.keyspace.remove(to_position, to) {
                self.discard(replaced);
            }
            self.keyspace.insert(to_position, entry.with_key(to));
        }
        Applied::default()
    }

    /// Copies an entry to a key of a database.
    fn copy(&mut self, from: &[u8], to: &[u8], database: DatabaseNumber) -> Applied {
        let copy = self.keyspace.get(self.keyspace.position(from), from).cloned();
        self.within(database, |image| match copy {
            Some(entry) => {
                image.replace(entry.with_key(to));
            }
            None => {
                image.note_written(to);
            }
        });
        Applied::default()
    }

    /// Adds an entry, and removes what its key held.
    pub(super) fn replace(&mut self, entry: Entry) -> Applied {
        let position = self.note_written(entry.key());
        self.save(position, entry.key());
        let replaced = self.keyspace.remove(position, entry.key());
        let removed = usize::from(replaced.is_some());
        if let Some(replaced) = replaced {
            self.discard(replaced);
        }
        self.keyspace.insert(position, entry);
        Applied { added: 1, removed }
    }

    fn move_elements(
        &mut self,
        (from, taken): (&[u8], ListEnd),
        (to, put): (&[u8], ListEnd),
        count: usize,
        is_reversed: bool,
    ) -> Applied {
        let Some(list) = self.stored::<&List>(from) else {
            return Applied::default();
        };
        let is_whole = from == to && count >= list.len();
        if is_whole && !is_reversed {
            return Applied::default();
        }
        let copy: OwnedArgs = list.range(taken.places(count, list.len())).collect();
        let mut elements: Vec<_> = copy.as_args().iter().collect();
        // Pushing to the left reverses them too.
        if is_reversed != (put == ListEnd::Left) {
            elements.reverse();
        }
        let pop = |end| ListChange::Pop {
            end,
            count: copy.as_args().len() as u64,
        };
        if !is_whole {
            self.change_value::<List>(from, &pop(taken));
        }
        let applied = self.change_value::<List>(to, &ListChange::Push { end: put, elements });
        // Only now, because the key would lose its expiry if the list became empty.
        if is_whole {
            self.change_value::<List>(
                from,
                &pop(if put == ListEnd::Left {
                    ListEnd::Right
                } else {
                    ListEnd::Left
                }),
            );
        }
        applied
    }

    fn move_member(&mut self, from: &[u8], to: &[u8], member: &[u8]) -> Applied {
        let members = vec![member];
        let removed = self.change_value::<Set>(from, &SetChange::Remove { members }).removed;
        if removed == 0 {
            return Applied::default();
        }
        let members = vec![member];
        let added = self.change_value::<Set>(to, &SetChange::Add { members }).added;
        Applied { added, removed }
    }

    fn store_bits(&mut self, to: &[u8], operation: BitOperation, sources: &[&[u8]]) -> Applied {
        let sources: Vec<_> = sources.iter().map(|key| self.stored(key).unwrap_or_default()).collect();
        match operation.of(&sources) {
            bitmap if bitmap.is_empty() => self.remove(to),
            bitmap => self.replace(Entry::string_of(to, bitmap.into(), None, self.first_access())),
        }
    }

    pub(super) fn clear(&mut self) -> Applied {
        self.note_replaced(DatabaseNumber::all());
        let removed = self.keyspace.take();
        let count = removed.len();
        self.save_cleared(removed, Note::Keyspace);
        Applied::removed(count)
    }

    pub(super) fn clear_database(&mut self) -> Applied {
        self.note_flushed();
        let database = self.keyspace.selected();
        let count = database.len();
        if database.memory_bytes() <= SMALL_BYTES_MAX {
            let mut keys: Vec<Box<[u8]>> = Vec::with_capacity(count);
            database.scan(Cursor::START, usize::MAX, |entry| keys.push(entry.key().into()));
            for key in keys {
                self.remove(&key);
            }
            self.sample_flush(self.selected());
        } else {
            self.note_replaced([self.selected()]);
            let mut removed = Keyspace::new(self.keyspace.seed());
            self.keyspace.exchange(&mut removed);
            self.save_cleared(removed, Note::Database);
        }
        Applied::removed(count)
    }

    fn swap_databases(&mut self, one: DatabaseNumber, other: DatabaseNumber) -> Applied {
        self.note_replaced([one, other]);
        let queues = self.keyspace.swap(one, other);
        self.discard_keys(queues);
        self.note_swapped(one, other);
        Applied::default()
    }

    /// Replaces the code of a library, or removes the library.
    fn set_library(&mut self, name: &[u8], code: Option<&[u8]>) -> Applied {
        self.written.keys.push(KeyPosition::METADATA);
        let replaced = self.libraries.set(name, code.map(Box::from));
        let applied = Applied {
            added: code.is_some().into(),
            removed: replaced.is_some().into(),
        };
        self.note_library(name, replaced);
        applied
    }

    fn change_scripts(&mut self, change: impl FnOnce(&mut StoredScripts) -> ScriptsChange) -> Applied {
        self.written.keys.push(KeyPosition::METADATA);
        let change = change(&mut self.scripts);
        let removed = change.removed();
        self.note_scripts(change);
        Applied { added: 0, removed }
    }

    /// Key, expiry and access data of an entry that is created now.
    pub(crate) fn new_head<'k>(&self, key: &'k [u8], expires_at: Option<WallTime>) -> Head<'k> {
        let access = self.first_access();
        Head {
            key,
            expires_at,
            access,
        }
    }

    /// Notes that a key is about to change. Returns its position.
    fn note_written(&mut self, key: &[u8]) -> KeyPosition {
        let position = self.keyspace.position(key);
        if let Some(export) = &mut self.export {
            export.before_change(&self.keyspace, position, key);
        }
        if let Some(changed) = &mut self.changed {
            changed.push(key);
        }
        self.written.keys.push(position);
        position
    }
}
