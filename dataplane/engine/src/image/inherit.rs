//! Data that a new shard (the child) inherits from earlier ones (its parents): in a resharding, or in a fork with other slots.
//! Guarantees that the child gets exactly the keys of its slots, and that the result doesn't depend on the order in which the records of
//! different parents are replayed. Replaying some slots gives the same data as replaying all and dropping the others, or fails.
//! Leaves to the caller: that no two parents have the same slot, and that all images have the same seed.

use tenure_types::{Epoch, WallTime};

use super::Image;
use crate::{DatabaseNumber, Effect, EffectError, Effects, EventClasses, Slots, StoredScripts, slices};

/// Parent whose keys are in the image of its child.
#[derive(Debug)]
pub struct Parent {
    /// Slots that the child inherits from it.
    slots: Slots,
    /// Everything besides keys: libraries, scripts, settings, the seal, and the slices of an incomplete turn.
    rest: Image,
}

/// Reason why a child can't replay a record of a parent. Its image must be discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InheritError {
    /// The record is from a time when the cluster was standalone. A snapshot after it has its result.
    #[error("the record combines keys of several slots")]
    CrossesSlots,
    /// The record is damaged.
    #[error(transparent)]
    Unreadable(#[from] EffectError),
}

/// Part of the data that an effect reads or changes.
enum Reach {
    /// Keys of the child's slots, or nothing.
    Own,
    /// Keys of other slots.
    Foreign,
    /// Keys of both kinds.
    Both,
    /// All keys of all databases.
    Databases,
    /// All keys of the selected database.
    Database,
    /// Data besides keys.
    Rest,
}

impl Parent {
    /// Returns the plan of the parent's seal, once that was loaded or replayed.
    pub fn seal(&self) -> Option<u64> {
        self.rest.seal
    }
}

impl Image {
    /// Takes over the keys of a parent that are in these slots. Takes time for each key, unless this image has none yet and the parent has
    /// no others. The libraries and scripts of the parent count as memory of this image from now on.
    pub fn inherit(&mut self, mut parent: Self, slots: Slots) -> Parent {
        self.pass_time(parent.now);
        let mut keys = parent.keyspace.take();
        if self.keyspace.is_empty() {
            let others = slots.others();
            DatabaseNumber::all().for_each(|database| keys.drain(database, &others, |_, _| {}));
            keys.select(self.selected());
            self.keyspace = keys;
        } else {
            for database in DatabaseNumber::all() {
                keys.drain(database, &slots, |position, entry| {
                    self.keyspace.insert(position, entry)
                });
            }
        }
        self.parents_bytes += parent.code_bytes();
        Parent { slots, rest: parent }
    }

    /// Replays a record of a parent, as [`Image::replay_record`] does, but only for the inherited slots.
    pub fn replay_inherited(
        &mut self,
        parent: &mut Parent,
        epoch: Epoch,
        written_at: WallTime,
        payload: &[u8],
    ) -> Result<(), InheritError> {
        let Some(effects) = slices::read(&mut parent.rest.open, epoch, payload)? else {
            return Ok(());
        };
        self.pass_time(written_at);
        self.forget_lookups();
        parent.rest.forget_lookups();
        self.within(DatabaseNumber::FIRST, |image| {
            Effects::of(&effects).try_for_each(|effect| image.apply_inherited(parent, &effect?))
        })
    }

    /// Adds the libraries, scripts and settings of a parent, after its last record. In a conflict, the parent that was joined first wins.
    pub fn join(&mut self, Parent { rest, .. }: Parent) {
        self.parents_bytes = self.parents_bytes.saturating_sub(rest.code_bytes());
        for (_, code) in rest.libraries.iter() {
            // Refused if there is one with this name, or no space.
            let _ = self.libraries.load(code);
        }
        for (name, code) in rest.scripts.iter() {
            self.scripts.store(name, code, StoredScripts::BYTES_MAX);
        }
        if self.event_classes == EventClasses::default() {
            self.event_classes = rest.event_classes;
        }
    }

    fn apply_inherited(&mut self, parent: &mut Parent, effect: &Effect<'_>) -> Result<(), InheritError> {
        match reach(effect, &parent.slots) {
            Reach::Own => drop(self.apply(effect)?),
            Reach::Rest => {
                let others_bytes = self.parents_bytes.saturating_sub(parent.rest.code_bytes());
                parent.rest.apply(effect)?;
                self.parents_bytes = others_bytes + parent.rest.code_bytes();
            }
            Reach::Foreign => {}
            Reach::Both => return Err(InheritError::CrossesSlots),
            Reach::Database => self.clear_slots(&parent.slots),
            Reach::Databases => {
                let others = parent.slots.others();
                if DatabaseNumber::all().any(|database| self.keyspace.has_any(database, &others)) {
                    DatabaseNumber::all()
                        .for_each(|database| self.within(database, |image| image.clear_slots(&parent.slots)));
                } else {
                    self.clear();
                }
            }
        }
        Ok(())
    }

    /// Removes the keys of these slots from the selected database. Those of other parents stay.
    fn clear_slots(&mut self, slots: &Slots) {
        if self.keyspace.has_any(self.selected(), &slots.others()) {
            self.keyspace.drain(self.selected(), slots, |_, _| {});
        } else {
            self.clear_database();
        }
    }
}

fn reach<'e>(effect: &Effect<'e>, slots: &Slots) -> Reach {
    let of_keys = |first: &[u8], others: &mut dyn Iterator<Item = &'e [u8]>| {
        let is_own = slots.has_key(first);
        match (
            others.map(|key| slots.has_key(key)).all(|other| other == is_own),
            is_own,
        ) {
            (true, true) => Reach::Own,
            (true, false) => Reach::Foreign,
            (false, _) => Reach::Both,
        }
    };
    match effect {
        Effect::Set { key, .. }
        | Effect::Change { key, .. }
        | Effect::Replace { key, .. }
        | Effect::Remove { key }
        | Effect::ExpireAt { key, .. }
        | Effect::Persist { key }
        | Effect::Restore { key, .. }
        | Effect::Move { key, .. } => of_keys(key, &mut [].into_iter()),
        Effect::Rename { from, to }
        | Effect::Copy { from, to }
        | Effect::CopyTo { from, to, .. }
        | Effect::MoveElement { from, to, .. }
        | Effect::MoveElements { from, to, .. }
        | Effect::MoveMember { from, to, .. }
        | Effect::StoreSortedSetRange { from, to, .. } => of_keys(to, &mut [*from].into_iter()),
        Effect::StoreSets { to, sources, .. } | Effect::StoreBits { to, sources, .. } => {
            of_keys(to, &mut sources.iter().copied())
        }
        Effect::StoreSortedSets { to, sources, .. } => of_keys(to, &mut sources.iter().map(|(_, key)| *key)),
        // In a merge it would swap the keys of the other parents, too.
        Effect::SwapDatabases { .. } => Reach::Both,
        Effect::Clear => Reach::Databases,
        Effect::ClearDatabase => Reach::Database,
        Effect::Select { .. } | Effect::Tick => Reach::Own,
        Effect::SetLibrary { .. }
        | Effect::RemoveLibrary { .. }
        | Effect::StoreScript { .. }
        | Effect::ClearScripts
        | Effect::Notify { .. }
        | Effect::Seal { .. } => Reach::Rest,
    }
}
