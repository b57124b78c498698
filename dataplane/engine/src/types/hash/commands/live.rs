//! View of a hash without its expired fields. Commands read hashes only through it.

use crate::image::Clock;
use crate::{CommandError, Hash, HashField, Image};

static EMPTY: Hash = Hash::EMPTY;

/// Fields of a hash that are not expired.
#[derive(Debug, Clone, Copy)]
pub(super) struct Live<'a> {
    /// All fields. Empty if the key doesn't exist.
    pub(super) stored: &'a Hash,
    pub(super) clock: Clock<'a>,
}

impl<'a> Live<'a> {
    /// Looks up a key.
    pub(super) fn of(image: &'a mut Image, key: &[u8]) -> Result<Self, CommandError> {
        let (entry, clock) = image.entry_with_clock(key)?;
        let stored = entry.map_or(Ok(&EMPTY), |entry| entry.value().try_into());
        let stored = stored.map_err(|_| CommandError::WrongType)?;
        Ok(Self { stored, clock })
    }

    /// Returns the given fields that are stored but expired. A command deletes them before it sets them, so that they count as new and
    /// have no expiry to keep.
    pub(super) fn expired<'f>(self, names: impl Iterator<Item = &'f [u8]>) -> Vec<&'f [u8]> {
        if !self.stored.is_due(self.clock.now) {
            return Vec::new();
        }
        let is_expired = |name: &&[u8]| self.stored.get(name).is_some_and(|field| !self.has(&field));
        names.filter(is_expired).collect()
    }

    pub(super) fn get(self, name: &[u8]) -> Option<HashField<'a>> {
        self.stored.get(name).filter(|field| self.has(field))
    }

    pub(super) fn value(self, name: &[u8]) -> Option<&'a [u8]> {
        self.get(name).map(|field| field.value)
    }

    pub(super) fn fields(self) -> impl Iterator<Item = HashField<'a>> {
        self.stored.fields().filter(move |field| self.has(field))
    }

    /// Counts the fields. Reads all of them if some may be expired.
    pub(super) fn count(self) -> usize {
        match self.stored.is_due(self.clock.now) {
            true => self.fields().count(),
            false => self.stored.len(),
        }
    }

    /// Whether a stored field is visible.
    pub(super) fn has(self, field: &HashField<'_>) -> bool {
        !self.clock.hides(field)
    }
}
