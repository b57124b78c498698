//! Copy of the world in memory.
//! Guarantees that a reader sees every change that was committed before it asked. The database has a version for each table; a reader
//! compares these versions with those of the copy, which is one statement. Changes of this process are applied to the copy. After any
//! other change, or after a commit with an unknown outcome, some versions differ, and those tables are read again.

use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::lock;
use tenure_control_model::{Change, World};

use crate::counters::Versions;

/// Copy of the world, with the versions of the tables that it shows.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    copy: Mutex<(Versions, World)>,
    updating: lock::Mutex<()>,
}

/// Exclusive right to update the copy. A writer holds it during its commit, so that a reader who sees the new versions waits for the copy
/// and does not read the tables.
pub(crate) struct Updating<'a> {
    cache: &'a Cache,
    _guard: lock::MutexGuard<'a, ()>,
}

impl Cache {
    /// Returns the copy if it has these versions.
    pub(crate) fn get(&self, versions: &Versions) -> Option<World> {
        let (known, world) = &*self.copy();
        (known == versions).then(|| world.clone())
    }

    /// Waits for the right to update the copy.
    pub(crate) async fn update(&self) -> Updating<'_> {
        let _guard = self.updating.lock().await;
        Updating { cache: self, _guard }
    }

    fn copy(&self) -> MutexGuard<'_, (Versions, World)> {
        self.copy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Updating<'_> {
    /// Returns the copy, however old it is.
    pub(crate) fn last(&self) -> (Versions, World) {
        self.cache.copy().clone()
    }

    /// Replaces the copy.
    pub(crate) fn set(&self, versions: Versions, world: World) {
        *self.cache.copy() = (versions, world);
    }

    /// Applies the change that has led from some versions to others, unless the copy has missed another one.
    pub(crate) fn apply(&self, before: &Versions, change: &Change, after: Versions) {
        if self.cache.copy().0 == *before {
            // Taken out, so that tables without readers are changed in place, and a panic leaves no half of a change.
            let (_, mut world) = std::mem::take(&mut *self.cache.copy());
            world.apply(change);
            self.set(after, world);
        }
    }
}
