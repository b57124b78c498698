//! Data that a new shard (the child) inherits from earlier ones (its parents): in a resharding, or in a fork with other slots.
//! Guarantees that the child gets exactly the keys of its slots, and that the result doesn't depend on the order in which the records of
//! different parents are replayed. Replaying some slots gives the same data as replaying all and dropping the others, or fails.
//! Leaves to the caller: that no two parents have the same slot, and that all images have the same seed.

use tenure_types::{Epoch, WallTime};

use super::Image;
use crate::slices::{self, OpenTurn};
use crate::{Cause, DatabaseNumber, Effect, EffectError, Effects, Metadata, MetadataChange, Slots};

/// Parent whose keys are in the image of its child.
#[derive(Debug)]
pub struct Parent {
    /// Slots that the child inherits from it.
    slots: Slots,
    metadata: Metadata,
    /// Slices of a turn whose last slice has not arrived.
    open: Option<OpenTurn>,
}

/// Reason why a child can't replay a record of a parent. Its image must be discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InheritError {
    /// The record dates from when the cluster was standalone. A later snapshot of the parent is needed.
    #[error("the record combines keys of several slots")]
    CrossesSlots,
    /// The record is damaged.
    #[error(transparent)]
    Unreadable(#[from] EffectError),
}

/// Part of the data that an effect reads or changes.
enum Reach<'e> {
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
    /// The metadata.
    Metadata(MetadataChange<'e>),
}

impl Parent {
    /// Returns the plan ID in the parent's seal, once the seal is loaded or replayed.
    pub fn seal(&self) -> Option<u64> {
        self.metadata.seal
    }
}

impl Image {
    /// Takes over a parent's keys in these slots. Linear in the number of keys, unless this image is empty and inherits all of them. The
    /// parent's metadata then counts towards the memory of this image.
    pub fn inherit(&mut self, parent: Self, slots: Slots) -> Parent {
        let Self {
            keyspace: mut keys,
            metadata,
            open,
            now,
            ..
        } = parent;
        self.pass_time(now);
        keys.cause = Cause::Load;
        self.because(Cause::Load, |Self { keyspace, .. }| {
            if keyspace.is_empty() {
                let others = slots.others();
                DatabaseNumber::all().for_each(|database| keys.drain(database, &others, |_, _, _| {}));
                return drop(keyspace.replace(keys));
            }
            for database in DatabaseNumber::all() {
                keys.drain(database, &slots, |position, key, entry| {
                    keyspace.edit_at(position, key).insert(entry)
                });
            }
        });
        self.parents_bytes += metadata.memory_bytes();
        Parent { slots, metadata, open }
    }

    /// Replays a record of a parent, as [`Image::replay_record`] does, but only for the inherited slots.
    pub fn replay_inherited(
        &mut self,
        parent: &mut Parent,
        epoch: Epoch,
        written_at: WallTime,
        payload: &[u8],
    ) -> Result<(), InheritError> {
        let Some(effects) = slices::read(&mut parent.open, epoch, payload)? else {
            return Ok(());
        };
        self.pass_time(written_at);
        self.forget_lookups();
        self.within(DatabaseNumber::FIRST, |image| {
            Effects::of(&effects).try_for_each(|effect| image.apply_inherited(parent, &effect?))
        })
    }

    /// Adds the metadata of a parent, after its last record. In a conflict, the parent that was joined first wins.
    pub fn join(&mut self, Parent { metadata, .. }: Parent) {
        self.parents_bytes = self.parents_bytes.saturating_sub(metadata.memory_bytes());
        self.metadata.join(&metadata);
    }

    fn apply_inherited(&mut self, parent: &mut Parent, effect: &Effect<'_>) -> Result<(), InheritError> {
        match reach(effect, &parent.slots) {
            Reach::Own => drop(self.apply(effect)?),
            Reach::Metadata(change) => {
                let others_bytes = self.parents_bytes.saturating_sub(parent.metadata.memory_bytes());
                parent.metadata.apply(&change);
                self.parents_bytes = others_bytes + parent.metadata.memory_bytes();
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
            self.because(Cause::Load, |image| {
                image.keyspace.drain(image.selected(), slots, |_, _, _| {})
            });
        } else {
            self.clear_database();
        }
    }
}

fn reach<'e>(effect: &Effect<'e>, slots: &Slots) -> Reach<'e> {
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
        Effect::Metadata(change) => Reach::Metadata(change.clone()),
    }
}
