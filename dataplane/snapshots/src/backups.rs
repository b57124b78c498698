//! Encrypted backups of the control plane in the object store. Their content is the caller's.
//! Guarantees that a backup is complete or absent, and that nobody without the key can read, change, shorten or rename it unnoticed. Only a
//! few pieces are in memory.
//!
//! A backup is a series of pieces of 8 MiB, of which the last is shorter. Each has a random nonce, the encrypted content, and the tag of
//! ChaCha20-Poly1305 (RFC 8439). The tag also covers the name of the backup, the number of the piece, and whether it is the last.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::str::FromStr;
use std::sync::Arc;
use std::{fmt, panic};

use bytes::Bytes;
use object_store::path::Path;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use tenure_types::{Timeline, WallTime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, spawn_blocking};

use crate::names::BACKUPS;
use crate::objects::{ObjectError, PIECE_BYTES};
use crate::store::Store;

/// Size of the content of a whole piece.
const CONTENT_BYTES: usize = PIECE_BYTES - NONCE_LEN - MAX_TAG_LEN;

/// Number of the newest backups that are kept, and of the earlier days of which the last one is kept.
const KEPT: usize = 7;

const DAY_MILLIS: u64 = 24 * 3600 * 1000;

const KEY_PREFIX: &str = "tenure-recovery-";

/// Backups in an object store, with their key.
#[derive(Debug)]
pub struct Backups {
    store: Store,
    key: Arc<LessSafeKey>,
}

/// Key of 256 bits. As text: `tenure-recovery-` and 64 hexadecimal digits.
pub struct RecoveryKey([u8; 32]);

/// Name of a backup. Later ones are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// Timeline of the database.
    pub timeline: Timeline,
    /// Time when the backup was begun.
    pub at: WallTime,
}

/// Error when a backup is written or read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The object store fails.
    #[error(transparent)]
    Store(#[from] ObjectError),
    /// The store does not have the name of the platform's. Its volume may not be mounted.
    #[error("the object store is not the one that holds the snapshots of this platform")]
    OtherStore,
    /// The content cannot be read or written.
    #[error("the content of the backup cannot be copied")]
    Content(#[from] io::Error),
    /// A tag does not match.
    #[error("the backup {0} is damaged, or was encrypted with another key")]
    NotAuthentic(BackupName),
}

impl Backups {
    /// Returns the backups in this store.
    pub fn new(store: Store, key: &RecoveryKey) -> Self {
        #[allow(clippy::expect_used, reason = "only the length of a key can be wrong")]
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key.0).expect("a key has 32 bytes");
        Self {
            store,
            key: Arc::new(LessSafeKey::new(key)),
        }
    }

    /// Returns the names of all backups, newest first.
    pub async fn list(&self) -> Result<Vec<BackupName>, ObjectError> {
        let objects = self.store.objects.list(&Path::from(BACKUPS)).await?;
        let name = |path: &Path| path.filename()?.strip_suffix(".backup")?.parse().ok();
        let names = BTreeSet::from_iter(objects.iter().filter_map(|object| name(&object.location)));
        Ok(names.into_iter().rev().collect())
    }

    /// Adds a backup, and removes old ones. Fails unless the store's name satisfies `is_own`. A clock that was set back does not make the
    /// backup look older than others.
    pub async fn add(
        &self,
        mut name: BackupName,
        is_own: impl Fn(&str) -> bool,
        content: impl Read + Send + 'static,
    ) -> Result<BackupName, BackupError> {
        if !self.store.name().await?.is_some_and(|store| is_own(&store)) {
            return Err(BackupError::OtherStore);
        }
        // Backups of later timelines are ignored: they belong to the control plane that has replaced this one.
        let mut names = self.list().await?;
        names.retain(|other| other.timeline <= name.timeline);
        if let Some(newest) = names.first().filter(|newest| **newest >= name) {
            name.at = WallTime::from_unix_millis(newest.at.as_unix_millis() + 1);
        }
        let ((sender, pieces), (completed, is_complete)) = (mpsc::channel(1), oneshot::channel());
        let key = Arc::clone(&self.key);
        let sealing = spawn_blocking(move || seal(&key, name, content, &sender).map(|()| completed.send(())));
        self.store
            .objects
            .write(&name.path(), pieces, async { is_complete.await.is_ok() })
            .await?;
        let _ = joined(sealing.await)?;
        names.insert(0, name);
        self.store
            .objects
            .remove(obsolete(&names).map(BackupName::path).collect())
            .await?;
        self.store
            .objects
            .remove_leftovers(&Path::from(BACKUPS), std::time::Duration::from_secs(3600))
            .await?;
        Ok(name)
    }

    /// Writes the content of a backup to `to`. After an error, that may have a part of it.
    pub async fn read(&self, name: BackupName, mut to: impl Write + Send + 'static) -> Result<(), BackupError> {
        let bytes = self.store.objects.head(&name.path()).await?.size;
        let ((sender, mut pieces), key) = (mpsc::channel::<Bytes>(1), Arc::clone(&self.key));
        let opening = spawn_blocking(move || {
            for number in 0_u64.. {
                let mut piece = Vec::from(pieces.blocking_recv().unwrap_or_default());
                let is_last = piece.len() < PIECE_BYTES;
                let opened = piece.split_first_chunk_mut().and_then(|(nonce, sealed)| {
                    key.open_in_place(
                        Nonce::assume_unique_for_key(*nonce),
                        covered(name, number, is_last),
                        sealed,
                    )
                    .ok()
                });
                to.write_all(opened.ok_or(BackupError::NotAuthentic(name))?)?;
                if is_last {
                    break;
                }
            }
            Ok(to.flush()?)
        });
        self.store.objects.read(&name.path(), 0..bytes, sender).await?;
        joined(opening.await)
    }
}

fn seal(key: &LessSafeKey, name: BackupName, mut content: impl Read, to: &mpsc::Sender<Bytes>) -> io::Result<()> {
    let failed = |_| io::Error::other("a piece cannot be encrypted");
    for number in 0.. {
        let (mut nonce, mut piece) = ([0; NONCE_LEN], Vec::new());
        let is_last = content.by_ref().take(CONTENT_BYTES as u64).read_to_end(&mut piece)? < CONTENT_BYTES;
        SystemRandom::new().fill(&mut nonce).map_err(failed)?;
        let sealed = key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            covered(name, number, is_last),
            &mut piece,
        );
        sealed.map_err(failed)?;
        to.blocking_send([&nonce[..], &piece].concat().into())
            .map_err(io::Error::other)?;
        if is_last {
            break;
        }
    }
    Ok(())
}

fn covered(name: BackupName, number: u64, is_last: bool) -> Aad<String> {
    Aad::from(format!("tenure backup 1 {name} {number} {is_last}"))
}

fn joined<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| panic::resume_unwind(Box::new(error.to_string())))
}

/// Returns the backups that are not kept. `names` are ordered from the newest on.
fn obsolete(names: &[BackupName]) -> impl Iterator<Item = BackupName> {
    let mut days = BTreeSet::new();
    let is_obsolete = move |(at, name): &(usize, BackupName)| {
        let is_last_of_day = days.insert(name.at.as_unix_millis() / DAY_MILLIS) && days.len() <= KEPT + 1;
        *at >= KEPT && !is_last_of_day
    };
    names
        .iter()
        .copied()
        .enumerate()
        .filter(is_obsolete)
        .map(|(_, name)| name)
}

impl BackupName {
    fn path(self) -> Path {
        Path::from(format!("{BACKUPS}/{self}.backup"))
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:013}", self.timeline.get(), self.at.as_unix_millis())
    }
}

impl FromStr for BackupName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.split_once('-').and_then(|(timeline, at)| {
            let (timeline, at) = (
                Timeline::new(timeline.parse().ok()?),
                WallTime::from_unix_millis(at.parse().ok()?),
            );
            Some(Self { timeline, at })
        });
        let name = name.filter(|name| name.to_string() == text && text.len() == 18);
        name.ok_or("the name of a backup looks like 0000-1798549200000")
    }
}

impl RecoveryKey {
    /// Creates a key from random bytes.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the key as text, which is a secret.
    pub fn reveal(&self) -> String {
        self.0
            .iter()
            .fold(KEY_PREFIX.to_owned(), |text, byte| format!("{text}{byte:02x}"))
    }
}

impl FromStr for RecoveryKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text
            .trim()
            .strip_prefix(KEY_PREFIX)
            .filter(|digits| digits.len() == 64)
            .unwrap_or_default();
        let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Option<Vec<u8>> = digits.as_bytes().chunks(2).map(byte).collect();
        let key = bytes.and_then(|bytes| bytes.try_into().ok()).map(Self);
        key.ok_or("a recovery key is tenure-recovery- and 64 hexadecimal digits")
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryKey").finish_non_exhaustive()
    }
}
