//! Undo: takes back the changes of a plugin's command that fails half-way, or of a transaction that must not go on.
//! After [`Image::roll_back`] the keys, values, expiries, metadata, effects, messages and notes of written keys are as they were
//! at [`Image::begin_undoable`].
//! Lookups stay noted, since the error depends on them. Access data for eviction stays as well.
//!
//! Before a change, a small value is copied whole, and a value that is replaced is moved into a note. Of a large value only the changed
//! elements are copied. So to overwrite a large value costs no more than ever. Once a note restores all of a key, later changes of that key
//! need no note.
//!
//! Undoable changes nest, like savepoints in SQL: a script can call a plugin, whose call fails alone or is taken back with the script.

#[cfg(test)]
mod tests;

use std::fmt::Debug;

use tenure_types::WallTime;

use super::{Discarded, Image, LARGE_BYTES, Removed};
use crate::collections::memory::class_bytes;
use crate::keyspace::{Edit, Entry, KeyPosition, KeyPositionMap, Keyspace};
use crate::metadata::OldMetadata;
use crate::types::ApplyChange;
use crate::types::string::Replaced;
use crate::{Cause, CommandError, DatabaseNumber, Metadata, ValueRef};

/// Memory of a note that restores a key, besides the key and its value, in bytes. The table that finds it may be half empty.
const SAVED_KEY_BYTES: usize = size_of::<(DatabaseNumber, Note)>() + 2 * size_of::<(KeyPosition, usize)>();

/// Number of notes from which on freeing them takes long.
const MANY_NOTES: usize = 4096;

/// Notes since [`Image::begin_undoable`].
#[derive(Debug)]
pub(super) struct Undo {
    /// Notes with the databases that they change, the oldest first.
    notes: Vec<(DatabaseNumber, Note)>,
    /// Indexes of the notes that restore a key whole. Of two keys with the same position one is missing, and gets another note.
    saved: KeyPositionMap<usize>,
    /// Whether a note restores all keys.
    all_saved: bool,
    /// Bytes that were copied into notes.
    copied_bytes: usize,
    /// Memory of the notes besides copies, in bytes: removed values that were moved into them, and the notes of whole keys themselves.
    moved_bytes: usize,
    /// Memory of the data at the beginning, in bytes.
    data_bytes: usize,
    /// The same for each portion, if they were known.
    pub(super) portion_bytes: Vec<u64>,
    /// Memory that the notes may take beyond that, in bytes.
    excess_bytes_max: usize,
    /// Length of the effects at the beginning, and the database that they had selected.
    pub(super) effects: (usize, DatabaseNumber),
    /// Number of keys that were noted as written at the beginning, and whether all were.
    written: (usize, bool),
    /// Size of the messages at the beginning, in bytes.
    messages_bytes: usize,
    /// Number of accesses in the sample at the beginning.
    sampled: usize,
    /// Notes of the changes that enclose these.
    outer: Option<Box<Self>>,
}

/// State before one change.
#[derive(Debug)]
pub(super) enum Note {
    /// The entry of a key.
    Entry(Entry),
    /// A key that didn't exist.
    Missing(Box<[u8]>),
    /// A key that was renamed, or moved to another database.
    Renamed {
        from: Box<[u8]>,
        to: Box<[u8]>,
        to_database: DatabaseNumber,
    },
    /// The expiry of a key.
    Expiry { key: Box<[u8]>, at: Option<WallTime> },
    /// Part of a value.
    Part { key: Box<[u8]>, part: Box<dyn Part> },
    /// The keys of all databases.
    Keyspace(Box<Keyspace>),
    /// The keys of one database, without any others.
    Database(Box<Keyspace>),
    /// The database has been swapped with this one.
    Swapped(DatabaseNumber),
    /// Part of the metadata.
    Metadata(OldMetadata),
}

/// Part of a value before a change.
pub(super) trait Part: Debug + Send {
    fn restore(self: Box<Self>, entry: &mut Entry, seed: u64);
}

impl Part for Replaced {
    fn restore(self: Box<Self>, entry: &mut Entry, _: u64) {
        self.undo(entry);
    }
}

#[derive(Debug)]
struct PartOf<V: ApplyChange>(V::Undo);

impl<V: ApplyChange> Part for PartOf<V> {
    fn restore(self: Box<Self>, entry: &mut Entry, seed: u64) {
        if let Some(value) = entry.get_mut::<V>() {
            value.undo(self.0, seed);
        }
    }
}

impl Image {
    /// Makes changes undoable until [`Image::settle`] or [`Image::roll_back`], which end the innermost of several.
    /// `excess_bytes_max`: the memory that the notes may take in addition to that of the present data, see [`Image::check_undo`].
    pub fn begin_undoable(&mut self, excess_bytes_max: usize) {
        self.undo = Some(Box::new(Undo {
            notes: Vec::new(),
            saved: KeyPositionMap::default(),
            all_saved: false,
            copied_bytes: 0,
            moved_bytes: 0,
            data_bytes: self.memory_bytes(),
            portion_bytes: self.portion_bytes(),
            excess_bytes_max,
            effects: (self.effects.len(), self.effects_database),
            written: (self.written().keys.len(), self.written().all),
            messages_bytes: self.messages.bytes(),
            sampled: self.sampled_count(),
            outer: self.undo.take(),
        }));
    }

    /// Bytes of memory that the data takes now, or after an undo if that is more. A paused script may have deleted much.
    pub fn lasting_bytes(&self) -> usize {
        (self.undoable().map(|undo| undo.data_bytes)).fold(self.memory_bytes(), usize::max)
    }

    /// Returns the notes of the changes that can be undone, the innermost first.
    pub(super) fn undoable(&self) -> impl Iterator<Item = &Undo> {
        std::iter::successors(self.undo.as_deref(), |undo| undo.outer.as_deref())
    }

    /// Keeps the changes. They become a part of the undoable changes that enclose them, if there are any.
    pub fn settle(&mut self) {
        let Some(mut undo) = self.undo.take() else { return };
        self.undo = undo.outer.take();
        if let Some(outer) = &mut self.undo {
            outer.adopt(&mut undo, &self.keyspace);
        }
        if undo.notes.len() >= MANY_NOTES || undo.notes.iter().any(|(_, note)| note.is_large()) {
            (self.discard)(Discarded(Removed::Notes(undo)));
        }
    }

    /// Undoes the changes.
    pub fn roll_back(&mut self) {
        let Some(mut undo) = self.undo.take() else { return };
        self.undo = undo.outer.take();
        self.because(Cause::Undo, |image| {
            for (database, note) in undo.notes.drain(..).rev() {
                image.within(database, |image| note.restore(&mut image.keyspace, &mut image.metadata));
            }
        });
        let (effects_bytes, effects_database) = undo.effects;
        self.drop_effects(effects_bytes, effects_database);
        let (written_keys, written_all) = undo.written;
        self.keyspace.written.keys.truncate(written_keys);
        self.keyspace.written.all = written_all;
        self.messages.truncate(undo.messages_bytes);
        self.unsample_changes(undo.sampled);
    }

    /// Bytes that were copied to undo the changes. Small changes can copy much more than they write, so the caller limits this.
    pub fn undo_bytes(&self) -> usize {
        self.undo.as_ref().map_or(0, |undo| undo.copied_bytes)
    }

    /// Memory of the undoable changes, in bytes: their effects and messages, and what their notes take beyond the data at the beginning.
    pub fn undoable_bytes(&self) -> usize {
        let Some(undo) = &self.undo else { return 0 };
        let notes_bytes = (undo.copied_bytes + undo.moved_bytes).saturating_sub(undo.data_bytes);
        notes_bytes + (self.effects.len() - undo.effects.0) + self.messages.bytes()
    }

    /// Fails if the notes take far more memory than the data had at the beginning. Removed values no longer count as data, so commands that
    /// copy and remove a value again and again could fill any amount of memory.
    pub fn check_undo(&self) -> Result<(), CommandError> {
        self.undo.as_ref().map_or(Ok(()), |undo| undo.admit(0))
    }

    /// Refuses to remove elements of a value if too many bytes would have to be copied to undo that. A command calls it before it removes
    /// more than it was sent. `lengths` tells the lengths of these elements.
    pub(crate) fn admit_undo<'a, T, L>(&'a self, key: &[u8], lengths: impl FnOnce(T) -> L) -> Result<(), CommandError>
    where
        T: TryFrom<ValueRef<'a>>,
        L: Iterator<Item = usize>,
    {
        let is_saved = |undo: &Undo| undo.is_saved(self.keyspace.position(key), key);
        let Some(undo) = self.undo.as_deref().filter(|undo| !is_saved(undo)) else {
            return Ok(());
        };
        let lengths = self.stored(key).map(lengths).into_iter().flatten();
        let copied = |length| size_of::<(Box<[u8]>, u64)>() + class_bytes(length);
        undo.admit(lengths.map(copied).sum())
    }

    /// Saves removed keys in a [`Note::Keyspace`] or [`Note::Database`].
    pub(super) fn save_cleared(&mut self, removed: Keyspace, note: fn(Box<Keyspace>) -> Note) {
        let database = self.selected();
        if let Some(undo) = self.undo.as_mut().filter(|undo| !undo.all_saved) {
            undo.moved_bytes += size_of::<Keyspace>() + removed.memory_bytes();
            let note = note(Box::new(removed));
            undo.all_saved = matches!(note, Note::Keyspace(_));
            undo.notes.push((database, note));
        } else {
            self.discard_keys(removed);
        }
    }
}

impl Undo {
    /// Saves a key before it is removed or replaced. A large value is taken out of it.
    pub(super) fn save(&mut self, edit: &mut Edit<'_>) {
        if self.save_small(edit).is_some()
            && let Some(entry) = edit.change(Entry::take_out)
        {
            self.note_entry(edit.position(), entry);
        }
    }

    /// Saves a key before it changes, unless its value is large. Then it returns itself, because the change has to be noted.
    pub(super) fn save_small(&mut self, edit: &Edit<'_>) -> Option<&mut Self> {
        let (position, key) = (edit.position(), edit.key());
        if !self.is_saved(position, key) {
            match edit.get() {
                None => self.note_missing(position, key),
                Some(entry) if entry.is_small() => {
                    self.copied_bytes += entry.memory_bytes();
                    self.note_whole(position, Note::Entry(entry.clone()));
                }
                Some(_) => return Some(self),
            }
        }
        None
    }

    /// Saves the expiry of a key before it changes.
    pub(super) fn save_expiry(&mut self, edit: &Edit<'_>) {
        if self.save_small(edit).is_some() {
            let (key, at) = (self.copy(edit.key()), edit.get().and_then(Entry::expires_at));
            self.notes.push((edit.position().database(), Note::Expiry { key, at }));
        }
    }

    /// Notes a change of a large string.
    pub(super) fn note_string(&mut self, edit: &Edit<'_>, replaced: Replaced) {
        self.note_part(edit, replaced.memory_bytes(), Box::new(replaced));
    }

    /// Notes a change of a large value. `emptied`: its entry, if that was removed because the value has become empty.
    pub(super) fn note_change<V: ApplyChange>(&mut self, edit: &Edit<'_>, replaced: V::Undo, emptied: Option<Entry>) {
        self.note_part(edit, V::undo_bytes(&replaced), Box::new(PartOf::<V>(replaced)));
        if let Some(entry) = emptied {
            self.note_entry(edit.position(), entry);
        }
    }

    fn note_part(&mut self, edit: &Edit<'_>, bytes: usize, part: Box<dyn Part>) {
        self.copied_bytes += bytes;
        let key = self.copy(edit.key());
        self.notes.push((edit.position().database(), Note::Part { key, part }));
    }

    /// Notes that a key with a large value has become another key, which was saved before.
    pub(super) fn note_renamed(&mut self, from: (KeyPosition, &[u8]), to: (KeyPosition, &[u8])) {
        let (database, to_database) = (from.0.database(), to.0.database());
        // From now on `to` has the value that belongs to `from`, so its changes need notes.
        self.saved.remove(&to.0);
        let (from, to) = (self.copy(from.1), self.copy(to.1));
        self.notes.push((database, Note::Renamed { from, to, to_database }));
    }

    /// Notes that two databases were swapped.
    pub(super) fn note_swapped(&mut self, one: DatabaseNumber, other: DatabaseNumber) {
        self.moved_bytes += size_of::<Note>();
        self.notes.push((one, Note::Swapped(other)));
        // The saved keys are in the other database now.
        self.saved = KeyPositionMap::default();
    }

    /// Notes a change of the metadata.
    pub(super) fn note_metadata(&mut self, old: OldMetadata) {
        self.moved_bytes += size_of::<Note>() + old.memory_bytes();
        self.notes.push((DatabaseNumber::FIRST, Note::Metadata(old)));
    }

    /// Takes the notes of later changes. Leaves those that it doesn't need.
    fn adopt(&mut self, inner: &mut Self, keyspace: &Keyspace) {
        if inner.notes.iter().any(|(_, note)| note.whole_key().is_none()) {
            // A partial note is valid only for the state right after its change, so all later changes must be noted.
            (self.saved, self.all_saved) = Default::default();
            self.copied_bytes += inner.copied_bytes;
            self.moved_bytes += inner.moved_bytes;
            return self.notes.append(&mut inner.notes);
        }
        for (database, note) in std::mem::take(&mut inner.notes) {
            let key = note.whole_key().unwrap_or_default();
            let position = keyspace.position(key).in_database(database);
            if self.is_saved(position, key) {
                inner.notes.push((database, note));
            } else if let Note::Entry(entry) = note {
                self.note_entry(position, entry);
            } else {
                self.note_missing(position, key);
            }
        }
    }

    /// Fails if the notes would be too large with this many more bytes.
    fn admit(&self, bytes: usize) -> Result<(), CommandError> {
        let bytes_max = self.data_bytes.saturating_add(self.excess_bytes_max);
        if self.copied_bytes + self.moved_bytes + bytes > bytes_max {
            return Err(CommandError::UndoTooLarge { bytes_max });
        }
        Ok(())
    }

    /// Whether a note restores all of a key.
    fn is_saved(&self, position: KeyPosition, key: &[u8]) -> bool {
        let note = self.saved.get(&position).and_then(|index| self.notes.get(*index));
        self.all_saved || note.is_some_and(|(_, note)| note.whole_key() == Some(key))
    }

    /// Adds a note that restores all of a key.
    fn note_whole(&mut self, position: KeyPosition, note: Note) {
        self.moved_bytes += SAVED_KEY_BYTES;
        self.saved.insert(position, self.notes.len());
        self.notes.push((position.database(), note));
    }

    fn note_entry(&mut self, position: KeyPosition, entry: Entry) {
        self.moved_bytes += entry.memory_bytes();
        self.note_whole(position, Note::Entry(entry));
    }

    fn note_missing(&mut self, position: KeyPosition, key: &[u8]) {
        self.copied_bytes += key.len();
        self.note_whole(position, Note::Missing(key.into()));
    }

    fn copy(&mut self, key: &[u8]) -> Box<[u8]> {
        self.copied_bytes += size_of::<Note>() + class_bytes(key.len());
        key.into()
    }
}

impl Note {
    /// Returns the key, if the note restores all of one key.
    fn whole_key(&self) -> Option<&[u8]> {
        match self {
            Self::Entry(entry) => Some(entry.key()),
            Self::Missing(key) => Some(key),
            Self::Renamed { .. }
            | Self::Expiry { .. }
            | Self::Part { .. }
            | Self::Keyspace(_)
            | Self::Database(_)
            | Self::Swapped(_)
            | Self::Metadata(_) => None,
        }
    }

    /// Whether freeing it takes long.
    fn is_large(&self) -> bool {
        match self {
            Self::Entry(entry) => entry.memory_bytes() >= LARGE_BYTES,
            Self::Keyspace(keys) | Self::Database(keys) => keys.memory_bytes() >= LARGE_BYTES,
            Self::Missing(_)
            | Self::Renamed { .. }
            | Self::Expiry { .. }
            | Self::Part { .. }
            | Self::Swapped(_)
            | Self::Metadata(_) => false,
        }
    }

    /// Restores the state in the selected database.
    fn restore(self, keyspace: &mut Keyspace, metadata: &mut Metadata) {
        match self {
            Self::Entry(entry) => keyspace.edit(&Box::from(entry.key())).put(entry),
            Self::Missing(key) => drop(keyspace.edit(&key).remove()),
            Self::Renamed { from, to, to_database } => {
                let to_position = keyspace.position(&to).in_database(to_database);
                let entry = keyspace.edit_at(to_position, &to).remove();
                if let Some(entry) = entry {
                    keyspace.edit(&from).put(entry.with_key(&from));
                }
            }
            Self::Expiry { key, at } => drop(keyspace.edit(&key).change(|entry| entry.set_expires_at(at))),
            Self::Part { key, part } => {
                let seed = keyspace.seed();
                keyspace.edit(&key).change(|entry| part.restore(entry, seed));
            }
            Self::Keyspace(keys) => drop(keyspace.replace(*keys)),
            Self::Database(keys) => drop(keyspace.replace_selected(*keys)),
            Self::Swapped(other) => drop(keyspace.swap(keyspace.selected().number(), other)),
            Self::Metadata(old) => metadata.undo(old),
        }
    }
}
