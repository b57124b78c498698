//! Writing of effects on a primary, and the ceiling of its memory.
//! Guarantees that no effect takes the data above the ceiling, whichever command makes it, and that a refused effect leaves no change, no
//! event and nothing in the log. Effects that only remove data or change the expiry of a key are never refused. Replay doesn't come here.
//!
//! ```text
//!   memory:  0 ─────────────── limit ────── ceiling
//!                                └─ margin ─┘
//!   above the limit:    the server evicts keys, or refuses commands with the flag `denyoom`, as Redis does
//!   above the ceiling:  nothing
//! ```
//!
//! A generous bound proves that nearly all effects fit. Any other is applied, measured and undone first, unless it is plain that it adds too
//! much.

use super::Image;
use super::compute::Computed;
use crate::collections::memory::class_bytes;
use crate::event::Event;
use crate::eviction::Method;
use crate::types::Change;
use crate::{Applied, Cause, CommandError, DatabaseNumber, Effect, Entry, MetadataChange};

/// Maximum margin if the policy evicts nothing, in bytes. An ordinary transaction that begins below the limit fits into it.
const MARGIN_BYTES: usize = 16 << 20;

/// Margin if the policy evicts, in bytes, unless the limit or a request is large. Such a shard is always full, so the margin has to hold
/// all that one request, transaction or script adds: two of the largest requests, or a million small keys.
const EVICTING_MARGIN_BYTES: usize = 128 << 20;

/// Memory above the ceiling that a new value may take until the one that it replaces is freed, in bytes.
const TRANSIENT_BYTES: usize = 16 << 20;

/// Upper bound of the memory that a key, field, member or entry takes besides its content, in bytes.
const ELEMENT_BYTES: usize = 320;

/// Memory that a key, field or member takes in a table that has just grown, besides its content, in bytes.
const IN_TABLE_BYTES: usize = 96;

/// Upper bound of the memory that the structure of a value takes to grow by one step, or to become that of a large value, in bytes.
const STRUCTURE_BYTES: usize = 64 << 10;

/// The same for the table of the keys and the queues for eviction.
const KEYSPACE_BYTES: usize = 256 << 10;

/// Keyspace events that are published for an effect.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Events {
    /// The events of the effect's usual command.
    Usual,
    /// Another event for the effect's key.
    Instead(Event),
    None,
}

impl Image {
    /// Applies an effect, adds it to the effects of the turn, and publishes its events.
    ///
    /// Fails with [`CommandError::OutOfMemory`] if it would take the memory above [`Image::ceiling_bytes`]. A command that fails must change
    /// nothing, so only its first effect may add data. See [`Image::write_all`].
    pub fn write(&mut self, effect: Effect<'_>) -> Result<Applied, CommandError> {
        self.write_with(Events::Usual, &effect)
    }

    /// Does the same for a change of the metadata.
    pub fn write_metadata(&mut self, change: MetadataChange<'_>) -> Result<Applied, CommandError> {
        self.write(Effect::Metadata(change))
    }

    /// Does the same, with another event for the effect's key.
    pub(crate) fn write_as(&mut self, event: Event, effect: Effect<'_>) -> Result<Applied, CommandError> {
        self.write_with(Events::Instead(event), &effect)
    }

    /// Does the same, but publishes no events.
    pub fn write_quietly(&mut self, effect: &Effect<'_>) -> Result<Applied, CommandError> {
        self.write_with(Events::None, effect)
    }

    /// Writes all of these effects, or none.
    pub fn write_all<'e>(&mut self, effects: impl Iterator<Item = Effect<'e>>) -> Result<(), CommandError> {
        self.write_all_with(effects.map(|effect| (Events::Usual, effect)))
    }

    /// Does the same, with the events of each effect.
    pub(crate) fn write_all_with<'e>(
        &mut self,
        effects: impl Iterator<Item = (Events, Effect<'e>)>,
    ) -> Result<(), CommandError> {
        let effects: Vec<_> = effects.collect();
        self.write_batch(effects.iter().map(|(events, effect)| (*events, effect)))?;
        Ok(())
    }

    /// Writes a tick: an effect without changes, whose record carries the time. Writes nothing after a seal.
    pub fn tick(&mut self) {
        if self.metadata.seal.is_none() {
            self.encode(&Effect::Tick);
        }
    }

    /// Writes the seal of a resharding. All earlier effects must have been taken, and no command may run afterwards.
    pub fn write_seal(&mut self, plan: u64) {
        let seal = MetadataChange::Seal { plan };
        self.metadata.apply(&seal);
        self.encode(&Effect::Metadata(seal));
    }

    /// Writes the removal of an expired or evicted key, or of expired fields.
    pub(super) fn write_removal(&mut self, cause: Cause, event: Event, effect: Effect<'_>) -> Applied {
        // Removals are never refused.
        self.because(cause, |image| image.write_as(event, effect).unwrap_or_default())
    }

    /// Bytes of memory above which no effect takes the data: the limit and a margin, which is at most the limit again. `None`: no limit.
    pub fn ceiling_bytes(&self) -> Option<usize> {
        let limit = self.options.memory_bytes_max?;
        let margin = match self.eviction_method() {
            Method::Never => MARGIN_BYTES,
            Method::Samples(_) | Method::Queues(_) => {
                let requests = self.options.request_bytes_max.saturating_mul(5) / 2;
                EVICTING_MARGIN_BYTES.max(limit / 4).max(requests)
            }
        };
        Some(limit.saturating_add(margin.min(limit)))
    }

    /// Bytes of memory that a shard with this limit can reach under every policy. One that evicts nothing stays there.
    pub fn full_bytes(limit: u64) -> u64 {
        limit.saturating_add(limit.min(MARGIN_BYTES as u64))
    }

    /// Bytes by which the data may still grow: up to the ceiling, and in a resharding up to the limits of its portions.
    pub fn room_bytes(&self) -> usize {
        let ceiling = self.ceiling_bytes().unwrap_or(usize::MAX);
        let own = ceiling.saturating_sub(self.memory_bytes());
        self.portion_room_bytes().map_or(own, |room| room.min(own))
    }

    #[inline]
    fn write_with(&mut self, events: Events, effect: &Effect<'_>) -> Result<Applied, CommandError> {
        match self.compute(effect, || self.room_bytes().saturating_add(TRANSIENT_BYTES))? {
            Some(computed) => self.write_computed(events, effect, computed),
            None => self.write_batch([(events, effect)].into_iter()),
        }
    }

    /// Writes an effect whose value exists already, so that its size is known.
    pub(super) fn write_computed(
        &mut self,
        events: Events,
        effect: &Effect<'_>,
        computed: Computed<'_>,
    ) -> Result<Applied, CommandError> {
        let replaced = self.keyspace.selected().get(computed.key);
        let room = self
            .room_bytes()
            .saturating_add(replaced.map_or(0, Entry::memory_bytes));
        if computed.len > 0 && computed.entry.memory_bytes() > room {
            self.discard(computed.entry);
            return Err(CommandError::OutOfMemory);
        }
        self.encode(effect);
        Ok(self.notifying(effect, events, |image| image.store(computed)))
    }

    /// Writes all effects or none. Returns what the last one has added and removed.
    #[inline]
    fn write_batch<'a, 'e: 'a>(
        &mut self,
        batch: impl Iterator<Item = (Events, &'a Effect<'e>)> + Clone,
    ) -> Result<Applied, CommandError> {
        let effects = batch.clone().map(|(_, effect)| effect);
        let (start, database) = (self.effects.len(), self.effects_database);
        effects.clone().for_each(|effect| self.encode(effect));
        let growths = effects.clone().filter_map(|effect| self.growth(effect));
        let growth = growths.reduce(Growth::and);
        // The names and values in the effects, as the allocator rounds them up.
        let content_bytes = KEYSPACE_BYTES + 2 * (self.effects.len() - start);
        let bytes_max = content_bytes.saturating_add(growth.map_or(0, |growth| growth.bytes_max));
        if let Some(growth) = growth
            && bytes_max > self.room_bytes()
            && !self.fits(effects, growth)
        {
            self.drop_effects(start, database);
            return Err(CommandError::OutOfMemory);
        }
        let expected = cfg!(debug_assertions).then(|| self.memory_bytes().saturating_add(bytes_max));
        let mut applied = Applied::default();
        for (events, effect) in batch {
            // Only a payload can be invalid, and `restore` checks it before.
            applied = self.notifying(effect, events, |image| image.apply(effect).unwrap_or_default());
        }
        debug_assert!(Some(self.memory_bytes()) <= expected, "an upper bound was too low");
        Ok(applied)
    }

    /// Applies effects, measures the memory, and undoes them. Returns whether they stayed below the ceiling or added nothing.
    #[cold]
    fn fits<'a, 'e: 'a>(&mut self, effects: impl Iterator<Item = &'a Effect<'e>> + Clone, growth: Growth) -> bool {
        let (before, room) = (self.memory_bytes(), self.room_bytes());
        // Tables stay larger after an undo. So new elements that have no room aren't tried, and what others leave must not add up.
        let new_bytes: usize = effects.clone().map(|effect| self.new_in_tables_bytes(effect)).sum();
        let has_leaked = room == 0 && self.leaked_bytes > KEYSPACE_BYTES;
        if new_bytes > room || has_leaked || growth.allocated_bytes > room.saturating_add(TRANSIENT_BYTES) {
            return false;
        }
        self.begin_undoable(usize::MAX);
        for effect in effects {
            let _ = self.apply(effect);
        }
        let fits = self.memory_bytes().saturating_sub(before) <= room;
        self.roll_back();
        self.leaked_bytes = match room {
            0 => self.leaked_bytes + self.memory_bytes().saturating_sub(before),
            1.. => 0,
        };
        fits
    }

    /// Estimates the memory of the key, or of the fields or members of a large value, that an effect adds.
    fn new_in_tables_bytes(&self, effect: &Effect<'_>) -> usize {
        let lens = if let Effect::Change { key, change } = effect
            && let Some(value) = self.peek_stored(key)
        {
            change.new_in_tables(value)
        } else if let Effect::Set { key, value, .. } = effect
            && self.peek_stored(key).is_none()
        {
            vec![key.len() + value.len()]
        } else {
            Vec::new()
        };
        lens.iter().map(|len| len + IN_TABLE_BYTES).sum()
    }

    /// Returns the memory that an effect can take besides the bytes that it contains. `None`: it is never refused.
    #[inline]
    fn growth(&self, effect: &Effect<'_>) -> Option<Growth> {
        let entry = |key| self.keyspace.selected().get(key);
        let entry_bytes = |key| entry(key).map_or(0, Entry::memory_bytes);
        let capacity = |key| entry(key).map_or(0, Entry::string_capacity);
        let string_len = |key| self.stored::<&[u8]>(key).map_or(0, <[u8]>::len);
        Some(match effect {
            Effect::Set { .. } => Growth::of(ELEMENT_BYTES),
            Effect::Metadata(change) => change.adds().then_some(Growth::of(ELEMENT_BYTES))?,
            Effect::Change {
                key,
                change: Change::String(change),
            } => {
                let len = string_len(key);
                match change.end(len) {
                    end if end > len && change.fits(len) => {
                        Growth::allocating(class_bytes(end).saturating_sub(capacity(key).max(len)))
                    }
                    _ => Growth::of(STRUCTURE_BYTES),
                }
            }
            Effect::Change { change, .. } | Effect::Replace { change, .. } => {
                let elements = change.elements_added()?;
                Growth::of(elements.saturating_mul(ELEMENT_BYTES).saturating_add(STRUCTURE_BYTES))
            }
            Effect::Rename { .. } | Effect::Move { .. } | Effect::MoveElement { .. } | Effect::MoveMember { .. } => {
                Growth::of(STRUCTURE_BYTES)
            }
            Effect::MoveElements { from, .. } => Growth::of(entry_bytes(from) + STRUCTURE_BYTES),
            Effect::Copy { from, .. } | Effect::CopyTo { from, .. } => Growth::allocating(entry_bytes(from)),
            Effect::StoreBits { sources, .. } => {
                let len = sources.iter().map(|key| string_len(key)).max();
                Growth::allocating(class_bytes(len.unwrap_or(0)))
            }
            // Commands write these by `write_computed`.
            Effect::Restore { .. }
            | Effect::StoreSets { .. }
            | Effect::StoreSortedSets { .. }
            | Effect::StoreSortedSetRange { .. } => Growth::of(usize::MAX),
            // An expiry takes 8 bytes, once for each key. It is how a full shard is emptied.
            Effect::ExpireAt { .. }
            | Effect::Persist { .. }
            | Effect::Remove { .. }
            | Effect::Clear
            | Effect::ClearDatabase
            | Effect::SwapDatabases { .. }
            | Effect::Select { .. }
            | Effect::Tick => return None,
        })
    }

    /// Adds an effect to those of the turn.
    fn encode(&mut self, effect: &Effect<'_>) {
        let database = self.selected();
        if self.effects_database != database {
            self.effects_database = database;
            Effect::Select { database }.encode(&mut self.effects);
        }
        effect.encode(&mut self.effects);
    }

    /// Drops the effects after the first `len` bytes, which end in this database.
    pub(super) fn drop_effects(&mut self, len: usize, database: DatabaseNumber) {
        self.effects.truncate(len);
        self.effects_database = database;
        // An idle shard would keep the capacity for a refused request.
        self.effects.shrink_to(2 * len);
    }
}

/// Memory that effects can take.
#[derive(Debug, Clone, Copy)]
struct Growth {
    /// Upper bound, in bytes.
    bytes_max: usize,
    /// Bytes that they allocate in any case, far more than they contain. Even to try them takes as much.
    allocated_bytes: usize,
}

impl Growth {
    const fn of(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            allocated_bytes: 0,
        }
    }

    const fn allocating(allocated_bytes: usize) -> Self {
        Self {
            bytes_max: allocated_bytes.saturating_add(STRUCTURE_BYTES),
            allocated_bytes,
        }
    }

    const fn and(self, other: Self) -> Self {
        Self {
            bytes_max: self.bytes_max.saturating_add(other.bytes_max),
            allocated_bytes: self.allocated_bytes.saturating_add(other.allocated_bytes),
        }
    }
}
