//! Loading of snapshots.

use std::io::{self, Read};
use std::sync::Arc;

use futures::future::BoxFuture;
use object_store::path::Path;
use tenure_engine::rdb::{self, Limits, RdbError, Subset};
use tenure_engine::{Image, ImageOptions, Mode, Slots};
use tenure_types::StreamId;
use tokio::task::{JoinError, spawn_blocking};
use tracing::warn;

use super::Store;
use crate::manifest::{Manifest, ManifestError};
use crate::names::SnapshotName;
use crate::objects::{ObjectError, PIECE_BYTES};
use crate::pipe::{self, Checksum, PieceReader};

/// Maximum number of pieces of one file in memory: those in flight, one that is queued, and the one that is being read.
const PIECES_OF_ONE_MAX: u32 = 5;

/// Data of a snapshot.
#[derive(Debug)]
pub struct Loaded {
    /// Description of the snapshot, with the position where the log continues.
    pub manifest: Manifest,
    /// Data of the shard.
    pub image: Image,
}

/// Error when loading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The object store failed.
    #[error("the object store cannot be read")]
    Store(#[from] ObjectError),
    /// The snapshot is damaged.
    #[error("the snapshot {file} is damaged")]
    Damaged {
        /// Name of the RDB file or the manifest.
        file: String,
        /// Kind of damage.
        source: Damage,
    },
    /// All snapshots are damaged. The damage of each was logged.
    #[error("none of the {snapshots} snapshots of {stream} can be used")]
    AllDamaged {
        /// Stream of the snapshots.
        stream: StreamId,
        /// Number of snapshots.
        snapshots: usize,
    },
    /// The keys need more memory than the caller allows.
    #[error("the keys of the snapshot need too much memory")]
    TooLarge,
    /// A worker thread panicked, or the process is stopping.
    #[error("the loading thread ended unexpectedly")]
    Ended(#[from] JoinError),
}

/// Kind of damage of a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    /// The manifest is damaged or unreadable.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The RDB file does not exist.
    #[error("its RDB file is missing")]
    Missing,
    /// The RDB file has a different length.
    #[error("its RDB file has {found} bytes, not {stored}")]
    Bytes {
        /// Length according to the manifest.
        stored: u64,
        /// Actual length.
        found: u64,
    },
    /// The RDB file has a different checksum.
    #[error("the checksum of its RDB file is {found:08x}, not {stored:08x}")]
    Checksum {
        /// Checksum according to the manifest.
        stored: u32,
        /// Actual checksum.
        found: u32,
    },
    /// The RDB file cannot be parsed.
    #[error(transparent)]
    Rdb(#[from] RdbError),
    /// The loaded data differs from what was written.
    #[error("it contains {found_keys} keys with digest {found:016x}, not {stored_keys} with {stored:016x}")]
    Data {
        /// Number of keys according to the manifest.
        stored_keys: u64,
        /// Digest according to the manifest.
        stored: u64,
        /// Actual number of keys.
        found_keys: u64,
        /// Actual digest.
        found: u64,
    },
}

/// Receiver of the snapshot that is being read, and of the number of bytes that were read from its file. Is called on another thread.
pub type OnProgress = Arc<dyn Fn(&Manifest, u64) + Send + Sync>;

impl Store {
    /// Loads the newest intact snapshot. Returns `None` if there are no snapshots. Damaged ones are logged and skipped. If the object store
    /// does not answer, an error is returned, since it may have snapshots.
    ///
    /// Loads only the keys of `subset`.
    pub fn load_newest<'a>(
        &'a self,
        stream: StreamId,
        subset: &'a Subset,
        options: ImageOptions,
        on_progress: OnProgress,
    ) -> BoxFuture<'a, Result<Option<Loaded>, LoadError>> {
        // Boxed, so that it is compiled in this package, which is optimized.
        Box::pin(self.load_first_intact(stream, subset, options, on_progress))
    }

    async fn load_first_intact(
        &self,
        stream: StreamId,
        subset: &Subset,
        options: ImageOptions,
        on_progress: OnProgress,
    ) -> Result<Option<Loaded>, LoadError> {
        let mut damaged_names = Vec::new();
        loop {
            // Listed again after each attempt: older snapshots are removed when there are newer ones, even while they are read.
            let names = self.newest_first(stream).await?;
            let Some(name) = names.into_iter().find(|name| !damaged_names.contains(name)) else {
                let snapshots = damaged_names.len();
                let all_damaged = LoadError::AllDamaged { stream, snapshots };
                return if damaged_names.is_empty() {
                    Ok(None)
                } else {
                    Err(all_damaged)
                };
            };
            match self
                .load_named(stream, name, subset, options, Arc::clone(&on_progress))
                .await
            {
                Ok(loaded) => return Ok(Some(loaded)),
                Err(error @ LoadError::Damaged { .. }) => {
                    warn!(%stream, error = crate::error_chain(&error), "skipping a damaged snapshot, trying the previous one");
                    damaged_names.push(name);
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn load_named(
        &self,
        stream: StreamId,
        name: SnapshotName,
        subset: &Subset,
        options: ImageOptions,
        on_progress: OnProgress,
    ) -> Result<Loaded, LoadError> {
        let found = self
            .manifest(stream, name)
            .await?
            .unwrap_or(Err(ManifestError::Removed));
        let manifest = found.map_err(|error| self.damaged(name.manifest(stream).as_ref(), error.into()))?;
        let image = self.load(&manifest, subset.clone(), options, on_progress).await?;
        Ok(Loaded { manifest, image })
    }

    /// Loads and verifies the data of a snapshot. The digest is verified only if all of its keys are in `subset`.
    pub(crate) async fn load(
        &self,
        manifest: &Manifest,
        subset: Subset,
        options: ImageOptions,
        on_progress: OnProgress,
    ) -> Result<Image, LoadError> {
        let (file, stored) = (Path::from(manifest.file.as_str()), manifest.bytes);
        match self.objects.head(&file).await.map(|found| found.size) {
            Ok(found) if found == stored => {}
            Ok(found) => return Err(self.damaged(&manifest.file, Damage::Bytes { stored, found })),
            Err(ObjectError::Missing { .. }) => return Err(self.damaged(&manifest.file, Damage::Missing)),
            Err(error) => return Err(error.into()),
        }
        let pieces = u32::try_from(stored.div_ceil(PIECE_BYTES as u64)).unwrap_or(u32::MAX);
        // An error would mean that the semaphore is closed, which never happens.
        let _permits = self.load_permits.acquire_many(pieces.clamp(1, PIECES_OF_ONE_MAX)).await;
        let (to, from) = pipe::to_thread();
        let expected = manifest.clone();
        let reading = spawn_blocking(move || read(&expected, &subset, options, from, &*on_progress));
        let (given, read) = tokio::join!(self.objects.read(&file, stored, to), reading);
        match given {
            Err(ObjectError::Missing { .. }) => return Err(self.damaged(&manifest.file, Damage::Missing)),
            given => given?,
        }
        read?.map_err(
            |damage| match matches!(damage, Damage::Rdb(RdbError::TooLarge { .. })) {
                true => LoadError::TooLarge,
                false => self.damaged(&manifest.file, damage),
            },
        )
    }

    fn damaged(&self, file: &str, source: Damage) -> LoadError {
        self.counts().damaged.inc();
        let file = file.to_owned();
        LoadError::Damaged { file, source }
    }
}

fn read(
    manifest: &Manifest,
    subset: &Subset,
    options: ImageOptions,
    mut from: PieceReader,
    on_progress: &dyn Fn(&Manifest, u64),
) -> Result<Image, Damage> {
    let mut image = Image::new(options);
    image.begin_turn(manifest.written_at, Mode::Replica);
    let on_progress = |read_bytes| on_progress(manifest, read_bytes);
    on_progress(0);
    let counted = ProgressReader {
        from: &mut from,
        read_bytes: 0,
        on_progress,
    };
    let (is_whole, mut others) = (subset.slots == Slots::all(), 0);
    let wanted = |key: &[u8], _| {
        let is_wanted = is_whole || subset.slots.has_key(key);
        others += u64::from(!is_wanted);
        is_wanted
    };
    let limits = Limits {
        memory_bytes_max: subset.memory_bytes_max,
        ..Limits::NONE
    };
    let found_keys = rdb::read_within(limits, counted, &mut image, wanted)?.keys + others;
    let Checksum { bytes, crc32c } = from.finish();
    if bytes != manifest.bytes {
        let stored = manifest.bytes;
        return Err(Damage::Bytes { stored, found: bytes });
    }
    if crc32c != manifest.crc32c {
        let stored = manifest.crc32c;
        return Err(Damage::Checksum { stored, found: crc32c });
    }
    let found = if others == 0 { image.digest() } else { manifest.digest };
    if (found_keys, found) != (manifest.keys, manifest.digest) {
        return Err(Damage::Data {
            stored_keys: manifest.keys,
            stored: manifest.digest,
            found_keys,
            found,
        });
    }
    Ok(image)
}

/// Reader that reports the number of bytes that were read so far.
struct ProgressReader<'r, T> {
    from: &'r mut PieceReader,
    read_bytes: u64,
    on_progress: T,
}

impl<T: Fn(u64)> Read for ProgressReader<'_, T> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(into)?;
        self.read_bytes += read as u64;
        (self.on_progress)(self.read_bytes);
        Ok(read)
    }
}
