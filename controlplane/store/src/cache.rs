//! Copy of the world in memory.
//! Guarantees that a reader sees every change that was committed before it asked. The database counts its changes; a reader compares this
//! version with that of the copy, which is one statement. Changes of this process are applied to the copy. After any other change, or
//! after a commit with an unknown outcome, the versions differ, and the world is read again.

use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::lock;
use tenure_control_model::{Change, World};

/// Copy of the world, with the version of the database that it shows.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    copy: Mutex<Option<(u64, World)>>,
    updating: lock::Mutex<()>,
}

/// Exclusive right to update the copy. A writer holds it during its commit, so that a reader who sees the new version waits for the copy
/// and does not read the whole world.
pub(crate) struct Updating<'a> {
    cache: &'a Cache,
    _guard: lock::MutexGuard<'a, ()>,
}

impl Cache {
    /// Returns the copy if it has this version.
    pub(crate) fn get(&self, version: u64) -> Option<World> {
        let copy = self.copy();
        let current = copy.as_ref().filter(|(known, _)| *known == version);
        current.map(|(_, world)| world.clone())
    }

    /// Waits for the right to update the copy.
    pub(crate) async fn update(&self) -> Updating<'_> {
        let _guard = self.updating.lock().await;
        Updating { cache: self, _guard }
    }

    fn copy(&self) -> MutexGuard<'_, Option<(u64, World)>> {
        self.copy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Updating<'_> {
    /// Replaces the copy.
    pub(crate) fn set(&self, version: u64, world: World) {
        *self.cache.copy() = Some((version, world));
    }

    /// Applies the change that has led from one version to another, unless the copy has missed another one.
    pub(crate) fn apply(&self, before: u64, change: &Change, after: u64) {
        // Taken out, so that tables without readers are changed in place, and a panic leaves no half of a change.
        let copy = self.cache.copy().take();
        if let Some((_, mut world)) = copy.filter(|(known, _)| *known == before) {
            world.apply(change);
            self.set(after, world);
        }
    }
}
