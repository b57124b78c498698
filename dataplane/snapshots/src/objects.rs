//! Access to the object store, with timeouts and retries.
//! Guarantees that every operation ends: a request that fails or hangs is retried a few times and then becomes an error. A missing object
//! and a store that does not answer are different errors. Large objects are transferred in pieces, so memory is bounded.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path as FilePath, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use tenure_types::StreamId;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::manifest::Manifest;
use crate::metrics::Counts;
use crate::names::SnapshotName;

/// Size of the pieces in which large objects are read and written. S3 accepts up to 10,000 parts per object, and all but the last must have
/// at least 5 MiB.
pub(crate) const PIECE_BYTES: usize = 8 << 20;

/// Maximum number of pieces in flight for one object.
const PIECES_IN_FLIGHT: usize = 3;

/// Number of uploaded pieces for which the final request gets one additional timeout. The store may have to sync the whole object then.
const PIECES_AT_A_TIME: u32 = 25;

/// Maximum number of removals in flight.
const REMOVALS_IN_FLIGHT: usize = 8;

/// Timeouts and retries for requests to the object store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryPolicy {
    /// Timeout of one request. Sufficient for a piece at 0.5 MB/s.
    pub(crate) request: Duration,
    /// Maximum number of attempts.
    pub(crate) attempts: u32,
    /// Pause after the first failed attempt. Doubles after each further one.
    pub(crate) pause: Duration,
    /// Time for which a parser may neither take bytes nor answer. `None` in tests whose paused clock would pass it at once.
    pub(crate) parser: Option<Duration>,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            request: Duration::from_secs(20),
            attempts: 4,
            pause: Duration::from_millis(200),
            parser: Some(Duration::from_secs(60)),
        }
    }
}

/// Error of the object store.
#[derive(Debug, thiserror::Error)]
pub enum ObjectError {
    /// The object does not exist.
    #[error("{object} is not in the object store")]
    Missing {
        /// Name of the object.
        object: String,
    },
    /// Another object with this name exists.
    #[error("{object} exists already in the object store")]
    Exists {
        /// Name of the object.
        object: String,
    },
    /// The store did not answer in time.
    #[error("the object store did not answer a request for {object} within {after:?}")]
    TimedOut {
        /// Name of the object.
        object: String,
        /// Timeout of the last attempt.
        after: Duration,
    },
    /// The store returned an error.
    #[error("the object store failed a request for {object}")]
    Failed {
        /// Name of the object.
        object: String,
        /// Error of the store.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// One of the other errors, in the process that has the store.
    #[error("{reason}")]
    Forwarded {
        /// Text of the error, with its causes.
        reason: String,
    },
}

impl ObjectError {
    fn of(object: &Path, error: object_store::Error) -> Self {
        let object = object.to_string();
        if matches!(error, object_store::Error::NotFound { .. }) {
            return Self::Missing { object };
        }
        if matches!(
            error,
            object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }
        ) {
            return Self::Exists { object };
        }
        let source = summary(&error).into();
        Self::Failed { object, source }
    }

    /// Returns whether the error is an answer about the object, and not a failure of the store.
    pub(crate) fn is_answer(&self) -> bool {
        match self {
            Self::Missing { .. } | Self::Exists { .. } => true,
            Self::TimedOut { .. } | Self::Failed { .. } | Self::Forwarded { .. } => false,
        }
    }
}

/// Object in a listing.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) path: Path,
    /// Time of the last change, by the store's clock.
    pub(crate) changed_at_millis: u64,
}

/// Manifests that were read, with the listed metadata of their objects.
pub(crate) type CachedManifests = BTreeMap<StreamId, BTreeMap<SnapshotName, (ObjectMeta, Manifest)>>;

impl From<ObjectMeta> for Listed {
    fn from(object: ObjectMeta) -> Self {
        Self {
            changed_at_millis: u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0),
            path: object.location,
        }
    }
}

/// Handle to an object store. Clones refer to the same store.
#[derive(Debug, Clone)]
pub(crate) struct Objects {
    store: Arc<dyn ObjectStore>,
    /// Folder of the store, if it is one. Its existence is checked, since the missing folder of an unmounted volume would look like an
    /// empty store.
    folder: Option<PathBuf>,
    pub(crate) retry_policy: RetryPolicy,
    pub(crate) counts: Arc<Counts>,
    /// Cache of manifests, maintained by `store`. All handles to the store share it.
    pub(crate) manifests: Arc<Mutex<CachedManifests>>,
}

impl Objects {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, retry_policy: RetryPolicy) -> Self {
        Self {
            store,
            folder: None,
            retry_policy,
            counts: Arc::default(),
            manifests: Arc::default(),
        }
    }

    /// Makes all requests fail if this folder does not exist.
    pub(crate) fn in_folder(mut self, folder: PathBuf) -> Self {
        self.folder = Some(folder);
        self
    }

    pub(crate) fn counts(&self) -> &Arc<Counts> {
        &self.counts
    }

    /// Lists all objects below a folder. An empty folder is not an error. The timeout applies to each page of the listing, of which there
    /// may be hundreds.
    pub(crate) async fn list(&self, folder: &Path) -> Result<Vec<ObjectMeta>, ObjectError> {
        self.retry(folder, || self.list_once(folder)).await
    }

    async fn list_once(&self, folder: &Path) -> Result<Vec<ObjectMeta>, ObjectError> {
        let (mut listing, mut objects) = (self.store.list(Some(folder)), Vec::new());
        while let Some(object) = self.with_default_timeout(folder, listing.try_next()).await? {
            objects.push(object);
        }
        if objects.is_empty() {
            self.with_default_timeout(folder, self.check_folder()).await?;
        }
        Ok(objects)
    }

    /// Fails if the folder of the store does not exist.
    pub(crate) async fn check(&self, path: &Path) -> Result<(), ObjectError> {
        self.send(path, || self.check_folder()).await
    }

    async fn check_folder(&self) -> object_store::Result<()> {
        let Some(folder) = self.folder.clone() else {
            return Ok(());
        };
        let found = spawn_blocking(move || std::fs::metadata(folder)).await?;
        found.map(drop).map_err(folder_failed)
    }

    /// Returns the size, the time and the tag of an object.
    pub(crate) async fn head(&self, path: &Path) -> Result<ObjectMeta, ObjectError> {
        self.send(path, || self.store.head(path)).await
    }

    /// Returns whether the path leads to a regular file without symbolic links, or to nothing. Users may have put symbolic links or named
    /// pipes into the folder.
    pub(crate) async fn is_regular_file(&self, path: &Path) -> Result<bool, ObjectError> {
        let Some(root) = self.folder.clone() else {
            return Ok(true);
        };
        let check = || async {
            let (root, parts) = (root.clone(), path.as_ref().to_owned());
            let checked = spawn_blocking(move || is_regular_file(root, &parts)).await?;
            checked.map_err(folder_failed)
        };
        self.send(path, check).await
    }

    /// Reads a small object. Returns no bytes if it is larger than `bytes_max`, since this program did not write it then.
    pub(crate) async fn get(&self, path: &Path, bytes_max: u64) -> Result<Bytes, ObjectError> {
        let read = || async {
            let found = self.store.get(path).await?;
            if found.meta.size > bytes_max {
                return Ok(Bytes::new());
            }
            found.bytes().await
        };
        let bytes = self.send(path, read).await?;
        self.counts.store_read_bytes.inc_by(bytes.len() as u64);
        Ok(bytes)
    }

    /// Writes a small object and replaces an existing one.
    pub(crate) async fn put(&self, path: &Path, bytes: Bytes) -> Result<(), ObjectError> {
        self.put_as(path, bytes, PutMode::Overwrite).await
    }

    /// Writes a small object that must not exist yet. Succeeds if the existing object has the same contents, since an earlier attempt may
    /// have written it.
    pub(crate) async fn create(&self, path: &Path, bytes: Bytes) -> Result<(), ObjectError> {
        match self.put_as(path, bytes.clone(), PutMode::Create).await {
            Err(ObjectError::Exists { object }) => {
                let existing = self.get(path, bytes.len() as u64 + 1).await?;
                if existing == bytes {
                    Ok(())
                } else {
                    Err(ObjectError::Exists { object })
                }
            }
            done => done,
        }
    }

    async fn put_as(&self, path: &Path, bytes: Bytes, mode: PutMode) -> Result<(), ObjectError> {
        self.counts.store_written_bytes.inc_by(bytes.len() as u64);
        let put = || {
            let payload = PutPayload::from_bytes(bytes.clone());
            self.store.put_opts(path, payload, mode.clone().into())
        };
        self.send(path, put).await.map(drop)
    }

    /// Removes objects. Ignores those that do not exist.
    pub(crate) async fn remove(&self, paths: Vec<Path>) -> Result<(), ObjectError> {
        let removals =
            stream::iter(paths).map(async |path| match self.send(&path, || self.store.delete(&path)).await {
                Ok(()) | Err(ObjectError::Missing { .. }) => Ok(()),
                Err(error) => Err(error),
            });
        removals.buffer_unordered(REMOVALS_IN_FLIGHT).try_collect().await
    }

    /// Removes the remaining contents of a folder after its objects were removed: folders, and unfinished uploads of killed processes,
    /// which no listing contains. Buckets have neither.
    pub(crate) async fn remove_folder(&self, path: &Path) -> Result<(), ObjectError> {
        let Some(folder) = self.folder.as_ref().map(|root| root.join(path.as_ref())) else {
            return Ok(());
        };
        let remove = || async {
            let folder = folder.clone();
            match spawn_blocking(move || std::fs::remove_dir_all(folder)).await? {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(folder_failed(error)),
                Ok(()) | Err(_) => Ok(()),
            }
        };
        self.send(path, remove).await
    }

    /// Removes unfinished uploads of killed processes that were not written to for this time.
    pub(crate) async fn remove_leftovers(&self, path: &Path, age: Duration) -> Result<(), ObjectError> {
        let Some(folder) = self.folder.as_ref().map(|root| root.join(path.as_ref())) else {
            return Ok(());
        };
        let remove = || async {
            let folder = folder.clone();
            let removed = spawn_blocking(move || remove_leftovers(&folder, age)).await?;
            removed.map_err(folder_failed)
        };
        self.send(path, remove).await
    }

    /// Writes a large object from a stream of pieces. `is_complete` is awaited after the last piece. The object appears only if it returns
    /// true, and is never visible in part. Returns whether the object was written.
    pub(crate) async fn write(
        &self,
        path: &Path,
        pieces: mpsc::Receiver<Bytes>,
        is_complete: impl Future<Output = bool>,
    ) -> Result<bool, ObjectError> {
        let mut upload = self.send(path, || self.store.put_multipart(path)).await?;
        let pieces = stream::unfold(pieces, |mut pieces| async {
            let piece = pieces.recv().await?;
            Some((piece, pieces))
        });
        let mut sent = 0;
        let put = pieces.map(|piece: Bytes| {
            sent += 1;
            self.counts.store_written_bytes.inc_by(piece.len() as u64);
            self.with_default_timeout(path, upload.put_part(piece.into()))
        });
        // A piece cannot be sent again here. The S3 client retries its requests, and the caller retries the whole operation.
        let put = put.buffer_unordered(PIECES_IN_FLIGHT).try_collect::<()>().await;
        let is_complete = put.is_ok() && is_complete.await;
        let done = match put {
            Ok(()) if is_complete => {
                let after = self.retry_policy.request * (1 + sent / PIECES_AT_A_TIME);
                self.with_timeout(path, after, upload.complete()).await.map(drop)
            }
            put => put,
        };
        if done.is_err() || !is_complete {
            // An unfinished upload uses space: S3 keeps the parts until the upload is aborted.
            if let Err(error) = self.with_default_timeout(path, upload.abort()).await {
                debug!(%path, %error, "an unfinished upload could not be removed");
            }
        }
        done.map(|()| is_complete)
    }

    /// Reads a range of a large object and sends it in pieces. Stops early if the receiver is closed.
    pub(crate) async fn read(
        &self,
        path: &Path,
        bytes: Range<u64>,
        to: mpsc::Sender<Bytes>,
    ) -> Result<(), ObjectError> {
        let end = bytes.end;
        let ranges = bytes
            .step_by(PIECE_BYTES)
            .map(|start| start..end.min(start + PIECE_BYTES as u64));
        let mut pieces = stream::iter(ranges)
            .map(|range| self.send(path, move || self.store.get_range(path, range.clone())))
            .buffered(PIECES_IN_FLIGHT);
        while let Some(piece) = pieces.try_next().await? {
            self.counts.store_read_bytes.inc_by(piece.len() as u64);
            if to.send(piece).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Sends a request, with retries, until it is answered or the maximum number of attempts is reached.
    async fn send<T, F>(&self, path: &Path, request: impl Fn() -> F) -> Result<T, ObjectError>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        self.retry(path, || self.with_default_timeout(path, request())).await
    }

    /// Retries an operation that consists of several requests with their own timeouts.
    async fn retry<T, F>(&self, path: &Path, attempt: impl Fn() -> F) -> Result<T, ObjectError>
    where
        F: Future<Output = Result<T, ObjectError>>,
    {
        let mut pause = self.retry_policy.pause;
        for _ in 1..self.retry_policy.attempts {
            match attempt().await {
                Err(error) if !error.is_answer() => debug!(%path, %error, "a request to the object store is retried"),
                answer => return answer,
            }
            sleep(pause).await;
            pause *= 2;
        }
        attempt().await
    }

    async fn with_default_timeout<T>(
        &self,
        path: &Path,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, ObjectError> {
        self.with_timeout(path, self.retry_policy.request, request).await
    }

    async fn with_timeout<T>(
        &self,
        path: &Path,
        after: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, ObjectError> {
        let answer = match timeout(after, request).await {
            Ok(answer) => answer.map_err(|error| ObjectError::of(path, error)),
            Err(_) => Err(ObjectError::TimedOut {
                object: path.to_string(),
                after,
            }),
        };
        if answer.as_ref().is_err_and(|error| !error.is_answer()) {
            self.counts.store_failures.inc();
        }
        answer
    }
}

/// Returns the error of a client in one short line. Its causes repeat each other, and a response of S3 may name the access key.
fn summary(error: &dyn std::error::Error) -> String {
    let root = std::iter::successors(Some(error), |error| error.source())
        .last()
        .unwrap_or(error)
        .to_string();
    let element = |name: &str| Some(root.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    match (element("Code"), error.to_string()) {
        (Some(code), _) => format!("{code}: {}", element("Message").unwrap_or("no details")),
        (None, whole) if whole.contains(&root) => whole,
        (None, whole) => format!("{whole}: {root}"),
    }
}

fn folder_failed(error: io::Error) -> object_store::Error {
    object_store::Error::Generic {
        store: "folder",
        source: error.into(),
    }
}

fn is_regular_file(mut at: PathBuf, parts: &str) -> io::Result<bool> {
    let mut parts = parts.split('/').peekable();
    while let Some(part) = parts.next() {
        at.push(part);
        let found = match std::fs::symlink_metadata(&at) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            found => found?,
        };
        let is_last = parts.peek().is_none();
        if !(if is_last { found.is_file() } else { found.is_dir() }) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes unfinished uploads. The local store writes an object to a file beside its final path, with `#` and a number appended to its
/// name.
fn remove_leftovers(folder: &FilePath, age: Duration) -> io::Result<()> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let is_upload = name
            .to_string_lossy()
            .rsplit_once('#')
            .is_some_and(|(_, number)| !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit()));
        // Ignores files that disappear meanwhile, and times in the future.
        let idle = entry
            .metadata()
            .and_then(|found| found.modified())
            .ok()
            .and_then(|at| at.elapsed().ok());
        if is_upload && idle.is_some_and(|idle| idle > age) {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn links_and_pipes_are_not_regular_files() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        std::fs::create_dir_all(path("imports/demo")).unwrap();
        std::fs::write(path("imports/demo/a.rdb"), "").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", path("imports/demo/link.rdb")).unwrap();
        std::os::unix::fs::symlink("demo", path("imports/other")).unwrap();
        let made = std::process::Command::new("mkfifo")
            .arg(path("imports/demo/pipe.rdb"))
            .status();
        assert!(made.unwrap().success());
        let store = Arc::new(object_store::memory::InMemory::new());
        let objects = Objects::new(store, RetryPolicy::default()).in_folder(folder.path().to_owned());
        for (name, expected) in [
            ("imports/demo/a.rdb", true),
            ("imports/demo/none.rdb", true),
            ("imports/demo/link.rdb", false),
            ("imports/other/a.rdb", false),
            ("imports/demo/pipe.rdb", false),
            ("imports/demo", false),
        ] {
            assert_eq!(
                objects.is_regular_file(&Path::from(name)).await.unwrap(),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn of_a_response_of_s3_only_code_and_message_are_shown() {
        let body = "403: <Error><Code>Denied</Code><Message>No.</Message><AWSAccessKeyId>AKIA</AWSAccessKeyId></Error>";
        assert_eq!(summary(&folder_failed(io::Error::other(body))), "Denied: No.");
        assert_eq!(
            summary(&folder_failed(io::Error::other("full"))),
            "Generic folder error: full"
        );
    }

    #[test]
    fn only_old_uploads_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["1.rdb", "1.rdb#1", "1.rdb#x", "2.json#22"];
        for name in names {
            std::fs::write(folder.path().join(name), "").unwrap();
        }
        let left = || {
            let existing = names.iter().filter(|name| folder.path().join(name).exists());
            existing.copied().collect::<Vec<_>>()
        };
        remove_leftovers(folder.path(), Duration::from_secs(60)).unwrap();
        assert_eq!(left(), names);
        std::thread::sleep(Duration::from_millis(5));
        remove_leftovers(folder.path(), Duration::ZERO).unwrap();
        assert_eq!(left(), ["1.rdb", "1.rdb#x"]);
        remove_leftovers(&folder.path().join("none"), Duration::ZERO).unwrap();
    }
}
