//! Names of changed keys, for clients that cache values.
//! Guarantees that every key that an effect changes is named, whether it is written or replayed, unless a flush is reported.
//! Changes that were undone stay named.

use super::Image;
use crate::{Cause, Observed, Observer, OwnedArgs};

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
    /// Whether a database was flushed or swapped. Its keys are not named then.
    pub fn is_flushed(&self) -> bool {
        self.is_flushed
    }

    /// Returns the changes in their order. A key may repeat.
    pub fn iter(&self) -> impl Iterator<Item = ChangedKey<'_>> {
        let changes = self.names.as_args().iter().zip(self.is_automatic.iter().copied());
        changes.map(|(name, is_automatic)| ChangedKey { name, is_automatic })
    }
}

impl Observer for ChangedKeys {
    fn before(&mut self, observed: Observed<'_>) {
        match (observed.cause, observed.key) {
            (Cause::Undo, _) => {}
            (Cause::Flush, _) | (_, None) => self.is_flushed = true,
            (cause, Some((_, name))) => {
                self.names.push(name);
                self.is_automatic.push(matches!(cause, Cause::Expiry | Cause::Eviction));
            }
        }
    }
}

impl Image {
    /// Records the names of changed keys until [`Image::take_changed_keys`].
    pub fn record_changed_keys(&mut self) {
        self.observers().insert(Box::<ChangedKeys>::default());
    }

    /// Stops recording names, and returns them. `None` if none were being recorded.
    #[inline]
    pub fn take_changed_keys(&mut self) -> Option<Box<ChangedKeys>> {
        self.observers().remove()
    }

    /// Notes a flush even if it changes nothing: clients drop their caches then, too.
    pub(crate) fn note_flushed(&mut self) {
        if let Some(changed) = self.observers().get_mut::<ChangedKeys>() {
            changed.is_flushed = true;
        }
    }
}
