//! Loading of snapshots: gives their files to a parser.
//! Guarantees that a parser learns whether a file was intact before it uses the data, and that a slow one holds up no other. Parses nothing.

use std::io;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use object_store::path::Path;
use tenure_engine::ImageOptions;
use tenure_engine::rdb::Subset;
use tenure_types::StreamId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tracing::{debug, warn};

use super::Store;
use crate::manifest::{Manifest, ManifestError};
use crate::names::SnapshotName;
use crate::objects::{ObjectError, PIECE_BYTES};
use crate::parser::{Answer, Loaded, ParserError, Peer, Request, load_newest};

/// Maximum number of pieces of one file in memory: those in flight, one that is queued, and the one that is being read.
const PIECES_OF_ONE_MAX: u32 = 5;

/// Time for one piece after which a parser loses its permits and the pieces that were read ahead. It keeps only that piece.
const PIECE_TIME_MAX: Duration = Duration::from_secs(2);

/// Pause after a parser has called a snapshot unreadable.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(1);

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
    /// The parser failed.
    #[error(transparent)]
    Parser(#[from] ParserError),
    /// The parser has lost its connection to the store.
    #[error("the node has stopped sending the snapshot")]
    Closed(#[from] io::Error),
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
    /// The parser cannot read the RDB file, or finds other data than was written.
    #[error("{reason}")]
    Content {
        /// Text of the parser.
        reason: String,
    },
}

/// Number and checksum of the bytes of a file.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Checksum {
    pub(crate) bytes: u64,
    pub(crate) crc32c: u32,
}

impl Checksum {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, bytes);
    }
}

/// Receiver of the snapshot that is being read, and of the number of bytes that were read from its file. Is called on another thread.
pub type OnProgress = Arc<dyn Fn(&Manifest, u64) + Send + Sync>;

impl Store {
    /// Gives the newest intact snapshot to [`load_newest`] at the other end of the socket. Damaged ones are logged and skipped. Does not
    /// trust the other side, and ends if that closes the socket or does nothing for a minute. Needs a runtime with I/O.
    pub fn serve_newest(&self, stream: StreamId, socket: UnixStream) -> BoxFuture<'static, ()> {
        let store = self.clone();
        let serving = async move {
            let mut peer = Peer::new(socket, store.objects.retry_policy.parser)?;
            let last = match store.give_first_intact(&mut peer, stream).await {
                Err(LoadError::AllDamaged { snapshots, .. }) => Request::NoSnapshot {
                    stream: stream.to_bits(),
                    damaged: snapshots,
                },
                Err(LoadError::Store(error)) => Request::StoreFailed(crate::error_chain(&error)),
                given => return given,
            };
            Ok(peer.send(&last, &[]).await?)
        };
        // Boxed, so that it is compiled in this package, which is optimized.
        Box::pin(async move {
            if let Err(error) = serving.await {
                debug!(%stream, error = crate::error_chain(&error), "a snapshot was not loaded");
            }
        })
    }

    /// Runs [`serve_newest`](Self::serve_newest), and [`load_newest`] on a thread of this process.
    pub fn load_newest<'a>(
        &'a self,
        stream: StreamId,
        subset: &'a Subset,
        options: ImageOptions,
        on_progress: OnProgress,
    ) -> BoxFuture<'a, Result<Option<Loaded>, LoadError>> {
        Box::pin(async move {
            let ((ours, theirs), (to, loaded), subset) = (UnixStream::pair()?, oneshot::channel(), subset.clone());
            let load = move || drop(to.send(load_newest(&theirs, &subset, options, &*on_progress)));
            std::thread::Builder::new().spawn(load)?;
            self.serve_newest(stream, ours).await;
            loaded.await.map_err(io::Error::other)?
        })
    }

    /// Gives a parser one snapshot after the other, until it has loaded one. Without any, all zero snapshots are damaged.
    async fn give_first_intact(&self, peer: &mut Peer, stream: StreamId) -> Result<(), LoadError> {
        let mut damaged_names = Vec::new();
        loop {
            // Listed again after each attempt: older snapshots are removed when there are newer ones, even while they are read.
            let names = self.newest_first(stream).await?;
            let Some(name) = names.into_iter().find(|name| !damaged_names.contains(name)) else {
                let snapshots = damaged_names.len();
                return Err(LoadError::AllDamaged { stream, snapshots });
            };
            match self.give_named(peer, stream, name).await {
                Err(error @ LoadError::Damaged { .. }) => {
                    warn!(%stream, error = crate::error_chain(&error), "skipping a damaged snapshot, trying the previous one");
                    damaged_names.push(name);
                }
                given => return given,
            }
        }
    }

    async fn give_named(&self, peer: &mut Peer, stream: StreamId, name: SnapshotName) -> Result<(), LoadError> {
        let found = self
            .manifest(stream, name)
            .await?
            .unwrap_or(Err(ManifestError::Removed));
        let manifest = found.map_err(|error| self.damaged(name.manifest(stream).as_ref(), error.into()))?;
        self.give(peer, &manifest).await
    }

    /// Lets a parser load and verify a snapshot.
    pub(crate) async fn give(&self, peer: &mut Peer, manifest: &Manifest) -> Result<(), LoadError> {
        let (file, stored) = (Path::from(manifest.file.as_str()), manifest.bytes);
        let damaged = |damage| self.damaged(&manifest.file, damage);
        let failed = |error| match matches!(error, ObjectError::Missing { .. }) {
            true => damaged(Damage::Missing),
            false => error.into(),
        };
        let found = self.objects.head(&file).await.map_err(failed)?.size;
        if found != stored {
            return Err(damaged(Damage::Bytes { stored, found }));
        }
        let check = |read: Result<Checksum, ObjectError>| match (read.map_err(failed)?, manifest.crc32c) {
            (Checksum { bytes: found, .. }, _) if found != stored => Err(damaged(Damage::Bytes { stored, found })),
            (Checksum { crc32c: found, .. }, stored) if found != stored => {
                Err(damaged(Damage::Checksum { stored, found }))
            }
            _ => Ok(()),
        };
        let text = manifest
            .encode()
            .map_err(|error| damaged(Damage::Manifest(error.into())))?;
        peer.send(&Request::Load, text.as_bytes()).await?;
        let answer = self.give_file(peer, &file, stored, check).await?;
        if let Answer::Unreadable(reason) = answer {
            // Only the parser says so, and a hostile one could fill the log with it.
            tokio::time::sleep(UNREADABLE_PAUSE).await;
            let reason = reason.to_string();
            return Err(damaged(Damage::Content { reason }));
        }
        match matches!(answer, Answer::TooLarge) {
            true => Err(LoadError::TooLarge),
            false => Ok(answer.done()?),
        }
    }

    /// Sends the pieces of a file for as long as the parser asks for them, and returns its last answer. `check` decides whether the file was
    /// intact, if the parser reads it to its end.
    pub(crate) async fn give_file<E: From<ParserError>>(
        &self,
        peer: &mut Peer,
        file: &Path,
        bytes: u64,
        check: impl FnOnce(Result<Checksum, ObjectError>) -> Result<(), E>,
    ) -> Result<Answer, E> {
        let (mut answer, _) = peer.receive(0).await?;
        let (mut sum, mut read, mut must_read) = (Checksum::default(), Ok(()), true);
        while std::mem::take(&mut must_read) && matches!(answer, Answer::More) && sum.bytes < bytes {
            let rest = sum.bytes..bytes;
            let count = u32::try_from((bytes - sum.bytes).div_ceil(PIECE_BYTES as u64)).unwrap_or(u32::MAX);
            // An error would mean that the semaphore is closed, which never happens.
            let permits = self.load_permits.acquire_many(count.min(PIECES_OF_ONE_MAX)).await;
            let (to, mut pieces) = mpsc::channel::<bytes::Bytes>(1);
            let giving = async {
                while let Some(piece) = pieces.recv().await {
                    sum.add(&piece);
                    let mut taken = pin!(peer.ask(&Request::Piece, &piece));
                    let in_time = timeout(PIECE_TIME_MAX, &mut taken).await;
                    if matches!(in_time, Ok(Ok(Answer::More))) {
                        continue;
                    }
                    // Ends the reading, too.
                    drop((permits, pieces));
                    must_read = in_time.is_err();
                    return if let Ok(answer) = in_time { answer } else { taken.await };
                }
                Ok(Answer::More)
            };
            let given;
            (read, given) = tokio::join!(self.objects.read(file, rest, to), giving);
            answer = given?;
        }
        if matches!(answer, Answer::More) {
            let checked = check(read.map(|()| sum));
            let is_intact = checked.is_ok();
            answer = peer.ask(&Request::End { is_intact }, &[]).await?;
            checked?;
        }
        Ok(answer)
    }

    fn damaged(&self, file: &str, source: Damage) -> LoadError {
        self.counts().damaged.inc();
        let file = file.to_owned();
        LoadError::Damaged { file, source }
    }
}
