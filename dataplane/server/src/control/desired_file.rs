//! Desired state of a node, stored on its disk.
//! Guarantees that the file is either complete or missing. A damaged file, or one with an unknown version, is reported and never used.
//! Readable by its owner only, because it contains private keys. Blocks on disk I/O.
//!
//! ```text
//! <folder>/desired       magic (8), format version (4), length (8), crc32c of version, length and content (4), content
//! <folder>/desired.new   left by a crash; replaced by the next write
//! ```
//! Numbers are little-endian. The content is the version of the program, a newline, a `Desired` message of `api/wire`, and
//! `StoredChanges` since then. Bytes after the content are a change that a crash has interrupted.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message;
use tenure_wire::control_v1::{Desired, DesiredChange, StoredChanges};
use tracing::error;

use super::changes::{patch, sorted};

const MAGIC: [u8; 8] = *b"tnr-want";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 24;

/// Version of this program.
const PROGRAM: &str = env!("CARGO_PKG_VERSION");

/// Maximum size of the file.
const BYTES_MAX: u64 = 1 << 30;

/// Size of the changes that are appended to a state of any size before the file is written anew. To a larger one, as much as it has.
const CHANGES_BYTES_MIN: usize = 64 << 10;

/// Error when the desired state is stored or read.
#[derive(Debug, thiserror::Error)]
pub enum DesiredFileError {
    /// An operation on a file or folder failed.
    #[error("could not {what} {}", path.display())]
    Io {
        /// Operation that failed.
        what: &'static str,
        /// Path of the file or folder.
        path: PathBuf,
        /// Cause.
        source: io::Error,
    },
    /// The file is damaged.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Kind of damage.
        reason: &'static str,
    },
    /// A newer program has written the file.
    #[error("{} has format version {version}, but this program supports {VERSION}", path.display())]
    Newer {
        /// Path of the file.
        path: PathBuf,
        /// Format version of the file.
        version: u32,
    },
}

/// Desired state of a node, stored in a folder.
pub struct DesiredFile {
    folder: PathBuf,
    /// State that the file had when it was opened, until it is taken.
    stored: Option<Arc<Desired>>,
    generation: u64,
    is_of_other_version: bool,
    /// `None` unless this process has written the whole file.
    written: Option<Written>,
}

/// Content of the file.
#[derive(Debug, Clone, Copy)]
struct Written {
    bytes: usize,
    crc: u32,
    /// Size from which no change is appended.
    bytes_max: usize,
}

impl fmt::Debug for DesiredFile {
    /// Omits the state, because it contains private keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DesiredFile")
            .field("folder", &self.folder)
            .field("generation", &self.generation())
            .finish_non_exhaustive()
    }
}

impl DesiredFile {
    /// Opens the folder, and creates it if it doesn't exist. A damaged or newer file is logged and ignored: the control plane
    /// sends the state again.
    pub fn open(folder: &Path) -> Result<Self, DesiredFileError> {
        let made = fs::DirBuilder::new().mode(0o700).recursive(true).create(folder);
        made.map_err(io_error("create the folder", folder))?;
        let stored = match read(&folder.join("desired")) {
            Ok(stored) => stored,
            Err(error @ DesiredFileError::Io { .. }) => return Err(error),
            Err(error @ (DesiredFileError::Damaged { .. } | DesiredFileError::Newer { .. })) => {
                error!(error = %error, "can't read the stored desired state, waiting for the control plane");
                None
            }
        };
        let is_of_other_version = stored
            .as_ref()
            .is_some_and(|(program, _)| program != PROGRAM.as_bytes());
        Ok(Self {
            folder: folder.to_owned(),
            generation: stored.as_ref().map_or(0, |(_, desired)| desired.generation),
            stored: stored.map(|(_, desired)| Arc::new(desired)),
            is_of_other_version,
            written: None,
        })
    }

    /// Returns the generation of the stored state, or 0 without one.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Takes the state that the file had when it was opened.
    pub(super) fn take(&mut self) -> Option<Arc<Desired>> {
        self.stored.take()
    }

    /// Returns whether another version of the program has stored the state. It may have dropped fields that it did not know.
    pub(super) fn is_of_other_version(&self) -> bool {
        self.is_of_other_version
    }

    /// Replaces the stored state. After an error this value keeps the previous generation, but either state may be on disk.
    pub fn replace(&mut self, desired: &Desired) -> Result<(), DesiredFileError> {
        self.written = None;
        let (new, path) = (self.folder.join("desired.new"), self.folder.join("desired"));
        // 1. Write and sync a new file. 2. Rename it over the old one. 3. Sync the folder.
        // A crash before 3 leaves either file under this name, and both are complete.
        let file = encode(PROGRAM, desired);
        write(&new, &file).map_err(io_error("write", &new))?;
        fs::rename(&new, &path).map_err(io_error("replace", &path))?;
        let synced = File::open(&self.folder).and_then(|folder| folder.sync_all());
        synced.map_err(io_error("sync the folder", &self.folder))?;
        let content = &file[HEADER_BYTES..];
        self.written = Some(Written {
            bytes: content.len(),
            crc: crc32c::crc32c(content),
            bytes_max: content.len() + content.len().max(CHANGES_BYTES_MIN),
        });
        (self.generation, self.is_of_other_version) = (desired.generation, false);
        Ok(())
    }

    /// Stores a change of the stored state, which is `before`. Errors are as in [`Self::replace`].
    pub(super) fn append(&mut self, before: &Desired, change: &DesiredChange) -> Result<(), DesiredFileError> {
        let changes = vec![change.clone()];
        let added = StoredChanges { changes }.encode_to_vec();
        let Some(old) = self
            .written
            .take()
            .filter(|old| old.bytes + added.len() <= old.bytes_max)
        else {
            let mut after = before.clone();
            patch(&mut after, change.clone());
            return self.replace(&after);
        };
        let (bytes, crc) = (old.bytes + added.len(), crc32c::crc32c_append(old.crc, &added));
        let path = self.folder.join("desired");
        // 1. Write and sync the change. 2. Write and sync the header, which lies within one sector. A crash in between leaves the old state.
        let appended = OpenOptions::new().write(true).open(&path).and_then(|file| {
            file.write_all_at(&added, (HEADER_BYTES + old.bytes) as u64)?;
            file.sync_data()?;
            file.write_all_at(&header(VERSION, bytes, crc), 0)?;
            file.sync_data()
        });
        appended.map_err(io_error("append to", &path))?;
        self.written = Some(Written { bytes, crc, ..old });
        self.generation = change.desired.as_ref().map_or(0, |desired| desired.generation);
        Ok(())
    }
}

pub(super) fn encode(program: &str, desired: &Desired) -> Vec<u8> {
    let content = [program.as_bytes(), b"\n", &desired.encode_to_vec()].concat();
    [header(VERSION, content.len(), crc32c::crc32c(&content)), content].concat()
}

/// Returns the header for content of this size and checksum.
fn header(version: u32, bytes: usize, crc: u32) -> Vec<u8> {
    let fields = [&version.to_le_bytes()[..], &(bytes as u64).to_le_bytes()].concat();
    let crc = crc32c::crc32c_combine(crc32c::crc32c(&fields), crc, bytes);
    [&MAGIC[..], &fields, &crc.to_le_bytes()].concat()
}

/// Writes and syncs a new file that only its owner can read.
pub(super) fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    // A file left by a crash may have other permissions.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Returns the version of the program that has written the file, and the state. `None` if the file doesn't exist.
fn read(path: &Path) -> Result<Option<(Vec<u8>, Desired)>, DesiredFileError> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(io_error("open", path))?,
    };
    let mut bytes = Vec::new();
    let read = file.take(BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(io_error("read", path))?;
    decode(&bytes, path).map(Some)
}

fn decode(bytes: &[u8], path: &Path) -> Result<(Vec<u8>, Desired), DesiredFileError> {
    let damaged = |reason| DesiredFileError::Damaged {
        path: path.to_owned(),
        reason,
    };
    let (found, content) = bytes.split_at_checked(HEADER_BYTES).ok_or(damaged("it is too short"))?;
    let (magic, fields) = found.split_at(MAGIC.len());
    let (version, fields) = fields.split_first_chunk().ok_or(damaged("it is too short"))?;
    let length = fields.first_chunk().ok_or(damaged("it is too short"))?;
    if magic != MAGIC {
        return Err(damaged("the magic number is wrong"));
    }
    let version = u32::from_le_bytes(*version);
    // A newer format may have other checks, so report its version first.
    if version > VERSION {
        return Err(DesiredFileError::Newer {
            path: path.to_owned(),
            version,
        });
    }
    let length = usize::try_from(u64::from_le_bytes(*length)).unwrap_or(usize::MAX);
    let content = content.get(..length).ok_or(damaged("the length doesn't match"))?;
    if found != header(version, length, crc32c::crc32c(content)) {
        return Err(damaged("the checksum doesn't match"));
    }
    if version != VERSION {
        return Err(damaged("the format version doesn't exist"));
    }
    let mut parts = content.splitn(2, |byte| *byte == b'\n');
    let (program, message) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let undecodable = |_| damaged("the content can't be decoded");
    let mut desired = sorted(Desired::decode(message).map_err(undecodable)?);
    for change in StoredChanges::decode(message).map_err(undecodable)?.changes {
        patch(&mut desired, change);
    }
    Ok((program.to_owned(), desired))
}

pub(super) fn io_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DesiredFileError {
    let path = path.to_owned();
    move |source| DesiredFileError::Io { what, path, source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::desired::valid_cluster;
    use super::*;

    fn desired(generation: u64) -> Arc<Desired> {
        Arc::new(Desired {
            generation,
            clusters: vec![valid_cluster()],
            gateway: None,
            is_fixed: false,
            awaited: Vec::new(),
        })
    }

    fn reopen(folder: &Path) -> Option<Desired> {
        DesiredFile::open(folder)
            .unwrap()
            .stored
            .map(|stored| Desired::clone(&stored))
    }

    #[test]
    fn the_stored_state_survives_a_restart_and_only_its_owner_can_read_it() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("data").join("node");
        let mut store = DesiredFile::open(&folder).unwrap();
        assert_eq!((store.generation(), store.take()), (0, None));
        for generation in [3, 7] {
            store.replace(&desired(generation)).unwrap();
            assert_eq!(store.generation(), generation);
            assert_eq!(reopen(&folder), Some(Desired::clone(&desired(generation))));
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&folder.join("desired")), mode(&folder)), (0o600, 0o700));
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    }

    #[test]
    fn the_encoding_of_format_version_1_never_changes() {
        let desired = Desired {
            generation: 5,
            clusters: Vec::new(),
            gateway: None,
            is_fixed: false,
            awaited: Vec::new(),
        };
        let bytes = encode("0.1.0", &desired);
        assert_eq!(
            bytes,
            b"tnr-want\x01\0\0\0\x08\0\0\0\0\0\0\0\x78\x8c\x7f\x880.1.0\n\x08\x05",
            "{}",
            bytes.escape_ascii()
        );
    }

    #[test]
    fn a_damaged_file_is_reported_and_not_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("desired");
        let whole = encode(PROGRAM, &desired(3));
        let refused = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            let error = read(&path).unwrap_err();
            assert!(error.to_string().starts_with(&path.display().to_string()), "{error}");
            let mut store = DesiredFile::open(folder.path()).unwrap();
            assert_eq!((store.generation(), store.take()), (0, None));
            error
        };
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1 << (at % 8);
            refused(&bytes);
        }
        for length in 0..whole.len() {
            let error = refused(&whole[..length]);
            assert!(matches!(error, DesiredFileError::Damaged { .. }), "{error}");
        }
        // The damaged file doesn't prevent storing a new state.
        let mut store = DesiredFile::open(folder.path()).unwrap();
        store.replace(&desired(1)).unwrap();
        assert_eq!(reopen(folder.path()), Some(Desired::clone(&desired(1))));
    }

    #[test]
    fn a_file_of_a_newer_format_version_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("desired");
        let mut bytes = encode(PROGRAM, &desired(3));
        bytes[8] = 2;
        fs::write(&path, bytes).unwrap();
        let error = read(&path).unwrap_err().to_string();
        assert!(
            error.ends_with("has format version 2, but this program supports 1"),
            "{error}"
        );
        assert_eq!(reopen(folder.path()), None);
    }

    #[test]
    fn an_interrupted_write_leaves_the_previous_state() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = DesiredFile::open(folder.path()).unwrap();
        store.replace(&desired(3)).unwrap();
        let next = encode(PROGRAM, &desired(4));
        for length in [0, 1, HEADER_BYTES, next.len() - 1, next.len()] {
            // The crash happened before the new file was renamed.
            fs::write(folder.path().join("desired.new"), &next[..length]).unwrap();
            assert_eq!(reopen(folder.path()), Some(Desired::clone(&desired(3))));
        }
        let mut store = DesiredFile::open(folder.path()).unwrap();
        store.replace(&desired(5)).unwrap();
        assert_eq!(reopen(folder.path()), Some(Desired::clone(&desired(5))));
    }

    #[test]
    fn changes_are_appended_until_they_outweigh_the_state_and_an_interrupted_one_does_not_count() {
        let folder = tempfile::tempdir().unwrap();
        let (path, mut store) = (folder.path().join("desired"), DesiredFile::open(folder.path()).unwrap());
        let mut state = Desired::clone(&desired(1));
        store.replace(&state).unwrap();
        let mut shrinks = 0;
        for generation in 2..30 {
            let mut new = Desired::clone(&desired(generation));
            (new.clusters[0].name, new.clusters[0].users) = (format!("c{}", generation % 3), "u".repeat(5000));
            let change = DesiredChange {
                desired: Some(new),
                ..DesiredChange::default()
            };
            let old = fs::read(&path).unwrap();
            store.append(&state, &change).unwrap();
            let new = fs::read(&path).unwrap();
            if new.len() > old.len() {
                // The crash happened before the header was written.
                fs::write(&path, [&old[..], &new[old.len()..]].concat()).unwrap();
                assert_eq!(reopen(folder.path()).as_ref(), Some(&state));
                fs::write(&path, new).unwrap();
            } else {
                shrinks += 1;
            }
            patch(&mut state, change);
            assert_eq!(
                (reopen(folder.path()).as_ref(), store.generation()),
                (Some(&state), generation)
            );
        }
        assert_eq!((shrinks, state.clusters.len()), (2, 4));
    }

    #[test]
    fn a_state_that_could_not_be_written_is_not_used() {
        let folder = tempfile::tempdir().unwrap();
        let mut store = DesiredFile::open(folder.path()).unwrap();
        store.replace(&desired(3)).unwrap();
        // A folder cannot be replaced by a file.
        fs::create_dir(folder.path().join("desired.new")).unwrap();
        let error = store.replace(&desired(4)).unwrap_err();
        assert!(error.to_string().contains("desired.new"), "{error}");
        assert_eq!(store.generation(), 3);
        assert_eq!(reopen(folder.path()), Some(Desired::clone(&desired(3))));
    }
}
