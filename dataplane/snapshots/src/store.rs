//! Snapshots and archived records of streams in an object store.
//! Guarantees:
//! - A snapshot exists once its manifest does. The manifest is written last, after the RDB file was read back and loaded.
//! - Data is returned only if its length, checksums, number of keys and digest match the manifest.
//! - Only a few pieces of a file are in memory, whatever its size. A `parser` reads and writes their contents.
//!
//! `round` and `retention` decide when a snapshot is created and which ones are removed.

mod bucket;
mod copy;
mod list;
mod load;
mod name;
mod probe;
mod put;

use std::path::{Component, Path as FilePath, PathBuf};
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use prometheus::Registry;
use tokio::sync::Semaphore;

pub use self::bucket::Bucket;
pub use self::copy::{Copied, Copier, CopyError};
pub(crate) use self::list::{Snapshot, StreamContents};
pub(crate) use self::load::Checksum;
pub use self::load::{Damage, LoadError, OnProgress};

pub(crate) use self::put::{Draft, PutError};
use crate::metrics::Counts;
use crate::objects::{Objects, RetryPolicy};

/// Maximum number of pieces of RDB files in memory while snapshots are loaded. A node that starts may have hundreds of snapshots to load.
/// This number is enough to use the full speed of its disk or network.
pub(crate) const PIECES_LOADED_MAX: u32 = 64;

/// Object store with snapshots. Clones refer to the same store.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) objects: Objects,
    /// Permits for pieces in memory, see [`PIECES_LOADED_MAX`].
    pub(crate) load_permits: Arc<Semaphore>,
}

/// Error when opening an object store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The folder does not exist. It is not created, since an empty folder in place of an unmounted volume would look like an empty store.
    #[error("the folder {} of the object store does not exist: mount its volume, or create it for a new store", folder.display())]
    Folder {
        /// Path of the folder.
        folder: PathBuf,
        /// Error of the file system.
        source: std::io::Error,
    },
    /// The configuration is invalid.
    #[error("the object store cannot be used")]
    Unusable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl Store {
    /// Opens a store in an existing folder. Written objects are synced to disk.
    pub fn in_folder(folder: &FilePath) -> Result<Self, OpenError> {
        std::fs::read_dir(folder).map_err(|source| OpenError::Folder {
            folder: folder.to_owned(),
            source,
        })?;
        Self::in_folder_to_come(folder)
    }

    /// Opens a store in a folder that may be mounted later. All requests fail until it exists.
    pub fn in_folder_to_come(folder: &FilePath) -> Result<Self, OpenError> {
        let folder = std::path::absolute(folder).map_err(|error| OpenError::Unusable(error.into()))?;
        let folder = without_dots(&folder);
        let prefix = Path::from_absolute_path(&folder).map_err(|error| OpenError::Unusable(error.into()))?;
        let files = PrefixStore::new(LocalFileSystem::new().with_fsync(true), prefix);
        let store = Self::new(Arc::new(files), RetryPolicy::default());
        Ok(Self {
            objects: store.objects.in_folder(folder),
            ..store
        })
    }

    /// Opens a store in a bucket of S3 or a compatible server.
    pub fn in_bucket(bucket: &Bucket) -> Result<Self, OpenError> {
        let objects = bucket.open().map_err(|error| OpenError::Unusable(error.into()))?;
        Ok(Self::new(objects, RetryPolicy::default()))
    }

    pub(crate) fn new(store: Arc<dyn ObjectStore>, retry_policy: RetryPolicy) -> Self {
        Self {
            objects: Objects::new(store, retry_policy),
            load_permits: Arc::new(Semaphore::new(PIECES_LOADED_MAX as usize)),
        }
    }

    /// Registers the metrics of this store. [`Snapshotter::register_metrics`](crate::Snapshotter::register_metrics) includes them already.
    pub fn register_metrics(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        self.counts().register_store(registry)
    }

    /// Returns this store, with its requests in the metrics of another one, which it replaces.
    #[must_use]
    pub fn counted_with(mut self, other: &Self) -> Self {
        self.objects.counts = Arc::clone(other.counts());
        self
    }

    pub(crate) fn counts(&self) -> &Arc<Counts> {
        self.objects.counts()
    }
}

/// Returns the path without `..`, which names of objects may not contain. Resolves symbolic links of an existing folder, since `..` after a
/// link leads elsewhere.
fn without_dots(absolute: &FilePath) -> PathBuf {
    std::fs::canonicalize(absolute).unwrap_or_else(|_| {
        let mut folder = PathBuf::new();
        for part in absolute.components() {
            if part == Component::ParentDir {
                folder.pop();
            } else {
                folder.push(part);
            }
        }
        folder
    })
}
