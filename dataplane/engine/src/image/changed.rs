//! Names of changed keys, for clients that cache values.
//! Guarantees that every key that an effect changes is named, whether it is written or replayed, and that a write costs nothing more while
//! no names are recorded. Changes that were undone stay named.

use super::Image;
use crate::OwnedArgs;

/// Keys that were changed since [`Image::record_changed_keys`], in any database.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    names: OwnedArgs,
    /// For each name: whether the change is an expiry or an eviction.
    is_automatic: Vec<bool>,
    is_flushed: bool,
}

/// Change of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedKey<'k> {
    /// Name of the key.
    pub name: &'k [u8],
    /// Whether the change is an expiry or an eviction, which no client has requested.
    pub is_automatic: bool,
}

impl ChangedKeys {
    /// Whether a database was flushed or swapped. Its keys may not be named then.
    pub fn is_flushed(&self) -> bool {
        self.is_flushed
    }

    /// Returns the changes in their order. A key may repeat.
    pub fn iter(&self) -> impl Iterator<Item = ChangedKey<'_>> {
        let changes = self.names.as_args().iter().zip(self.is_automatic.iter().copied());
        changes.map(|(name, is_automatic)| ChangedKey { name, is_automatic })
    }

    pub(super) fn push(&mut self, name: &[u8]) {
        self.names.push(name);
        self.is_automatic.push(false);
    }

    /// Marks the last change as an expiry or an eviction.
    pub(super) fn mark_automatic(&mut self) {
        if let Some(last) = self.is_automatic.last_mut() {
            *last = true;
        }
    }
}

impl Image {
    /// Records the names of changed keys until [`Image::take_changed_keys`].
    pub fn record_changed_keys(&mut self) {
        self.changed = Some(ChangedKeys::default());
    }

    /// Stops recording names, and returns them. `None` if none were being recorded.
    #[inline]
    pub fn take_changed_keys(&mut self) -> Option<ChangedKeys> {
        self.changed.take()
    }

    /// Notes that a database is flushed or swapped, even if it is empty.
    pub(crate) fn note_flushed(&mut self) {
        if let Some(changed) = &mut self.changed {
            changed.is_flushed = true;
        }
    }
}
