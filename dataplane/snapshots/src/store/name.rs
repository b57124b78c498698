//! Name of an object store, which identifies it.
//! Guarantees that the store itself contains the name, and that it never changes. An empty folder of an unmounted volume, or the bucket of
//! another platform, is therefore never mistaken for the store with the snapshots.
//! The control plane decides which name is the right one.

use bytes::Bytes;
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::Store;
use crate::names::STORE_NAME;
use crate::objects::ObjectError;

/// Maximum size of the object with the name, far above the actual size.
const BYTES_MAX: u64 = 64 << 10;

#[derive(Serialize, Deserialize)]
struct Stored {
    id: String,
}

impl Store {
    /// Returns the name, or `None` if the store has none.
    pub async fn name(&self) -> Result<Option<String>, ObjectError> {
        self.name_or(None).await
    }

    /// Returns the name of the store. A store without a name gets the name `new` first.
    pub(crate) async fn name_or(&self, new: Option<String>) -> Result<Option<String>, ObjectError> {
        let path = Path::from(STORE_NAME);
        // Writing to a missing folder would create it.
        self.objects.check(&path).await?;
        let unreadable = |error: serde_json::Error| ObjectError::Failed {
            object: path.to_string(),
            source: error.into(),
        };
        let stored = match self.objects.get(&path, BYTES_MAX).await {
            Err(ObjectError::Missing { .. }) => {
                let Some(id) = new else { return Ok(None) };
                let named = Bytes::from(serde_json::to_string(&Stored { id }).map_err(unreadable)?);
                match self.objects.create(&path, named).await {
                    // Another process was faster. Its name is used.
                    Ok(()) | Err(ObjectError::Exists { .. }) => {}
                    Err(error) => return Err(error),
                }
                self.objects.get(&path, BYTES_MAX).await?
            }
            stored => stored?,
        };
        let Stored { id } = serde_json::from_slice(&stored).map_err(unreadable)?;
        Ok(Some(id))
    }
}
