//! Probes: tiny objects that show that a store can be written, and that two processes use the same one. Its name can't show that, because
//! a copy has it, too.

use bytes::Bytes;
use object_store::path::Path;

use super::Store;
use crate::names::{IMPORTS, PROBES};
use crate::objects::ObjectError;

impl Store {
    /// Writes the probe with this number, which should be random, and removes it after `look`.
    pub async fn with_probe<T>(&self, number: u64, look: impl Future<Output = T>) -> Result<T, ObjectError> {
        // Writing to a missing folder would create it.
        self.objects.check(&path(number)).await?;
        self.objects.create(&path(number), Bytes::from_static(b"\n")).await?;
        let seen = look.await;
        self.objects.remove(vec![path(number)]).await.map(|()| seen)
    }

    /// Whether the probe with this number is there.
    pub async fn has_probe(&self, number: u64) -> Result<bool, ObjectError> {
        match self.objects.head(&path(number)).await {
            Err(ObjectError::Missing { .. }) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Whether there are files that a tenant of this name can import.
    pub async fn has_imports(&self, tenant: &str) -> Result<bool, ObjectError> {
        let files = self.objects.list(&Path::from(format!("{IMPORTS}{tenant}"))).await?;
        Ok(!files.is_empty())
    }

    /// Whether the store has none of our objects. Imports and probes don't count.
    pub async fn is_unused(&self) -> Result<bool, ObjectError> {
        let objects = self.objects.list(&Path::from("v1")).await?;
        Ok(objects
            .iter()
            .all(|object| object.location.as_ref().starts_with(PROBES)))
    }
}

fn path(number: u64) -> Path {
    Path::from(format!("{PROBES}/{number:016x}"))
}
