//! Application of effects.
//! An effect does the same on every replica. It cannot fail, but for a payload that cannot be read. A correct primary never changes a value
//! as one of another type; should a record do so, the value is replaced if the change adds something, and stays if it only removes.

use tenure_types::WallTime;

use super::Image;
use super::undo::Note;
use crate::effect::in_memory;
use crate::eviction::Access;
use crate::keyspace::{Entry, KeyPosition, Keyspace, Usage};
use crate::types::string::StringChange;
use crate::types::{ApplyChange, Head};
use crate::{
    Applied, BitOperation, Cause, Cursor, DatabaseNumber, Effect, EffectError, List, ListChange, ListEnd,
    MetadataChange, OwnedArgs, Set, SetChange, dump,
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
                self.replace(key, entry)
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
            Effect::Metadata(change) => self.change_metadata(change),
            Effect::Select { database } => {
                self.select(*database);
                Applied::default()
            }
            Effect::Tick => Applied::default(),
        })
    }

    fn set_string(&mut self, key: &[u8], value: &[u8], expires_at: Option<WallTime>) -> Applied {
        // As a replica reads it: the encoding has no such time.
        let expires_at = expires_at.filter(|at| *at > WallTime::from_unix_millis(0));
        let (tracking, now, random) = (self.tracking(), self.now, &mut self.random);
        let mut edit = self.keyspace.edit(key);
        if let Some(undo) = &mut self.undo {
            undo.save(&mut edit);
        }
        // A key that the same command has read counts as used once.
        let usage = (self.counts_uses && self.used != Some(edit.position())).then_some(Usage { tracking, now, random });
        if edit
            .change_with(usage, |entry| entry.set_string(value, expires_at))
            .is_some()
        {
            return Applied::default();
        }
        edit.insert(Entry::string(key, value, expires_at, Access::first(tracking, now)));
        Applied::added(1)
    }

    /// Changes part of a string.
    pub(crate) fn change_string(&mut self, key: &[u8], change: &StringChange<'_>) -> Applied {
        let access = self.first_access();
        let mut edit = self.keyspace.edit(key);
        let mut undo = self.undo.as_mut().and_then(|undo| undo.save_small(&edit));
        if let Some(undo) = undo.take_if(|_| edit.get().and_then(Entry::as_string).is_none()) {
            undo.save(&mut edit);
        }
        let apply = |entry: &mut Entry| {
            if entry.as_string().is_none() {
                entry.set_string(b"", None);
            }
            change.apply(entry, undo.is_some())
        };
        match edit.change(apply) {
            Some(replaced) => {
                if let Some((undo, replaced)) = undo.zip(replaced) {
                    undo.note_string(&edit, replaced);
                }
                Applied::default()
            }
            None if !change.fits(0) => Applied::default(),
            None => {
                let mut entry = Entry::string(key, b"", None, access);
                change.apply(&mut entry, false);
                edit.insert(entry);
                Applied::added(1)
            }
        }
    }

    /// Changes part of a value of any other type.
    pub(crate) fn change_value<V: ApplyChange>(&mut self, key: &[u8], change: &V::Change<'_>) -> Applied {
        let (access, seed) = (self.first_access(), self.keyspace.seed());
        let mut edit = self.keyspace.edit(key);
        let undo = self.undo.as_mut().and_then(|undo| undo.save_small(&edit));
        let mut replaced = undo.is_some().then(V::Undo::default);
        let changed = edit.change(|entry| {
            let value = entry.get_mut::<V>()?;
            let applied = value.apply(change, seed, replaced.as_mut());
            Some((applied, value.is_empty()))
        });
        if let Some(Some((applied, is_empty))) = changed {
            let emptied = if is_empty { edit.remove() } else { None };
            if let Some((undo, replaced)) = undo.zip(replaced) {
                undo.note_change::<V>(&edit, replaced, emptied);
            }
            return applied;
        }
        let mut value = V::default();
        let applied = value.apply(change, seed, None);
        if !value.is_empty() {
            if changed.is_some() {
                undo.into_iter().for_each(|undo| undo.save(&mut edit));
                edit.remove();
            }
            edit.insert(Entry::new(key, value, None, access));
        }
        applied
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Applied {
        self.put(self.keyspace.position(key), key, None)
    }

    /// Adds an entry, and removes what its key held.
    pub(super) fn replace(&mut self, key: &[u8], entry: Entry) -> Applied {
        self.put(self.keyspace.position(key), key, Some(entry))
    }

    /// Removes what a key holds, and adds an entry if there is one.
    fn put(&mut self, position: KeyPosition, key: &[u8], entry: Option<Entry>) -> Applied {
        let mut edit = self.keyspace.edit_at(position, key);
        if let Some(undo) = &mut self.undo {
            undo.save(&mut edit);
        }
        let old = edit.remove();
        let (added, removed) = (entry.is_some().into(), old.is_some().into());
        if let Some(entry) = entry {
            edit.insert(entry);
        }
        drop(edit);
        if let Some(old) = old {
            self.discard(old);
        }
        Applied { added, removed }
    }

    fn set_expiry(&mut self, key: &[u8], at: Option<WallTime>) -> Applied {
        let mut edit = self.keyspace.edit(key);
        if let Some(undo) = &mut self.undo {
            undo.save_expiry(&edit);
        }
        edit.change(|entry| entry.set_expires_at(at));
        Applied::default()
    }

    /// Moves an entry to a key of a database.
    fn rename(&mut self, from: &[u8], to: &[u8], database: DatabaseNumber) -> Applied {
        let (source, target) = (
            self.keyspace.position(from),
            self.keyspace.position(to).in_database(database),
        );
        if (source, from) == (target, to) {
            return Applied::default();
        }
        let mut edit = self.keyspace.edit_at(source, from);
        let is_large = self.undo.as_mut().is_some_and(|undo| undo.save_small(&edit).is_some());
        let entry = edit.remove();
        drop(edit);
        if let Some(entry) = entry {
            self.put(target, to, Some(entry.with_key(to)));
            if let Some(undo) = self.undo.as_mut().filter(|_| is_large) {
                undo.note_renamed((source, from), (target, to));
            }
        }
        Applied::default()
    }

    /// Copies an entry to a key of a database.
    fn copy(&mut self, from: &[u8], to: &[u8], database: DatabaseNumber) -> Applied {
        if let Some(entry) = self.keyspace.selected().get(from).cloned() {
            self.within(database, |image| image.replace(to, entry.with_key(to)));
        }
        Applied::default()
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
            bitmap => self.replace(to, Entry::string_of(to, bitmap.into(), None, self.first_access())),
        }
    }

    pub(super) fn clear(&mut self) -> Applied {
        let removed = self.because(Cause::Flush, |image| image.keyspace.take());
        let count = removed.len();
        self.save_cleared(removed, Note::Keyspace);
        Applied::removed(count)
    }

    pub(super) fn clear_database(&mut self) -> Applied {
        let count = self.keyspace.selected().len();
        self.because(Cause::Flush, |image| {
            let database = image.keyspace.selected();
            if database.memory_bytes() > SMALL_BYTES_MAX {
                let removed = image.keyspace.replace_selected(Keyspace::new(image.keyspace.seed()));
                return image.save_cleared(removed, Note::Database);
            }
            let mut keys: Vec<Box<[u8]>> = Vec::with_capacity(count);
            database.scan(Cursor::START, usize::MAX, |entry| keys.push(entry.key().into()));
            for key in keys {
                image.remove(&key);
            }
        });
        Applied::removed(count)
    }

    fn swap_databases(&mut self, one: DatabaseNumber, other: DatabaseNumber) -> Applied {
        let queues = self.keyspace.swap(one, other);
        self.discard_keys(queues);
        if let Some(undo) = &mut self.undo {
            undo.note_swapped(one, other);
        }
        Applied::default()
    }

    fn change_metadata(&mut self, change: &MetadataChange<'_>) -> Applied {
        self.keyspace.written.keys.push(KeyPosition::METADATA);
        let old = self.metadata.apply(change);
        let removed = old.count();
        if let Some(undo) = &mut self.undo {
            undo.note_metadata(old);
        }
        Applied::removed(removed)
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
}
