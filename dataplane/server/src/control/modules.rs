//! Files of the plugin modules of this node. Never parses a module: its tenant compiles it.
//! Guarantees that a module that is read has the requested SHA-256, wherever it came from. A file is either complete, or reported as
//! damaged, removed and fetched again. Modules that no cluster needs any more are removed.
//! Functions that block on disk I/O say so.
//!
//! ```text
//! <folder>/<sha256>.wasm     module as it was pushed
//! <folder>/<sha256>.new      left by a crash; removed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sha2::{Digest, Sha256};
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tracing::{error, warn};

use super::desired_file::{DesiredFileError, io_error, write};
use crate::plugins::ModuleReader;

/// SHA-256 of a module, which identifies it.
pub(super) type ModuleId = [u8; 32];

/// Modules that clusters have attached.
pub(super) type Needed = BTreeSet<ModuleId>;

/// Plugin modules of a node.
#[derive(Debug, Clone)]
pub struct Modules(Arc<Store>);

#[derive(Debug)]
struct Store {
    folder: PathBuf,
    /// State of each needed module that was looked up on disk.
    files: Mutex<BTreeMap<ModuleId, Result<(), ModuleError>>>,
}

/// Reason why a plugin has no module.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ModuleError {
    /// The module must be fetched.
    #[error("its module is not on this node yet")]
    Missing,
    /// The file can't be read, so the module must be fetched again.
    #[error("its module cannot be read: {reason}")]
    Unreadable { reason: String },
}

impl Modules {
    /// Opens the folder with the modules, and creates it if it doesn't exist.
    pub fn open(folder: &Path) -> Result<Self, DesiredFileError> {
        let made = fs::DirBuilder::new().mode(0o700).recursive(true).create(folder);
        made.map_err(io_error("create the folder", folder))?;
        Ok(Self(Arc::new(Store {
            folder: folder.to_owned(),
            files: Mutex::default(),
        })))
    }

    /// Checks the file of a module at the first call, and later returns the result of the last read.
    pub(super) async fn find(&self, id: ModuleId) -> Result<(), ModuleError> {
        if let Some(known) = self.0.files().get(&id) {
            return known.clone();
        }
        let store = Arc::clone(&self.0);
        let found = tokio::task::spawn_blocking(move || store.read(id).map(drop)).await;
        let found = found.unwrap_or(Err(ModuleError::Missing));
        self.0.files().entry(id).or_insert(found).clone()
    }

    /// Returns a reader of the files. After it has failed, [`Modules::find`] returns the reason.
    pub(super) fn reader(&self) -> ModuleReader {
        let store = Arc::clone(&self.0);
        Arc::new(move |id| {
            store
                .read(id)
                .map_err(|error| store.files().insert(id, Err(error)))
                .ok()
        })
    }

    /// Looks missing modules up on disk again.
    pub(super) fn recheck(&self, missing: &BTreeSet<ModuleId>) {
        self.0.files().retain(|id, _| !missing.contains(id));
    }

    /// Stores a module after it was fetched. The caller must have checked its SHA-256.
    pub(super) async fn store(&self, id: ModuleId, bytes: Vec<u8>) -> Result<(), DesiredFileError> {
        let store = Arc::clone(&self.0);
        let storing = move || {
            store.write(id, &bytes)?;
            store.files().insert(id, Ok(()));
            Ok(())
        };
        let stored = tokio::task::spawn_blocking(storing).await;
        stored.unwrap_or_else(|panicked| Err(io_error("write into", &self.0.folder)(io::Error::other(panicked))))
    }

    /// Removes all modules that aren't needed, also from disk.
    pub(super) async fn remove_unused(&self, needed: Needed) {
        let store = Arc::clone(&self.0);
        let removed = tokio::task::spawn_blocking(move || store.remove_unused(&needed)).await;
        if let Err(panicked) = removed {
            error!(error = %panicked, "removing unused modules of plugins panicked");
        }
    }
}

impl Store {
    fn files(&self) -> MutexGuard<'_, BTreeMap<ModuleId, Result<(), ModuleError>>> {
        // A panic can't leave the state behind this lock half changed.
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads a module and checks it. Blocks on disk I/O.
    fn read(&self, id: ModuleId) -> Result<Vec<u8>, ModuleError> {
        let path = self.path(id, "wasm");
        let read = read(&path).map_err(|error| ModuleError::Unreadable {
            reason: format!("{}: {error}", path.display()),
        })?;
        let bytes = read.ok_or(ModuleError::Missing)?;
        if id_of(&bytes) == id {
            return Ok(bytes);
        }
        error!(path = %path.display(), "the module of a plugin is damaged, fetching it again");
        if let Err(error) = fs::remove_file(&path) {
            warn!(path = %path.display(), %error, "could not remove a damaged module");
        }
        Err(ModuleError::Missing)
    }

    /// Writes a module. Blocks on disk I/O.
    fn write(&self, id: ModuleId, bytes: &[u8]) -> Result<(), DesiredFileError> {
        let (new, path) = (self.path(id, "new"), self.path(id, "wasm"));
        // 1. Write and sync a new file. 2. Rename it. 3. Sync the folder.
        // A crash before 3 leaves either a complete file or none, and then the module is fetched again.
        write(&new, bytes).map_err(io_error("write", &new))?;
        fs::rename(&new, &path).map_err(io_error("replace", &path))?;
        let synced = File::open(&self.folder).and_then(|folder| folder.sync_all());
        synced.map_err(io_error("sync the folder", &self.folder))
    }

    /// Removes the files that aren't needed. Blocks on disk I/O.
    fn remove_unused(&self, needed: &Needed) {
        self.files().retain(|id, _| needed.contains(id));
        let files: BTreeSet<PathBuf> = needed.iter().map(|id| self.path(*id, "wasm")).collect();
        let Ok(entries) = fs::read_dir(&self.folder) else {
            return;
        };
        for path in entries.flatten().map(|entry| entry.path()) {
            let is_ours = path.extension().is_some_and(|kind| kind == "wasm" || kind == "new");
            if is_ours
                && !files.contains(&path)
                && let Err(error) = fs::remove_file(&path)
            {
                warn!(path = %path.display(), %error, "could not remove the module of a plugin");
            }
        }
    }

    fn path(&self, id: ModuleId, kind: &str) -> PathBuf {
        let hex: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
        self.folder.join(format!("{hex}.{kind}"))
    }
}

/// Returns the id of a module.
pub(super) fn id_of(bytes: &[u8]) -> ModuleId {
    Sha256::digest(bytes).into()
}

/// Returns `None` if the file doesn't exist.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = Vec::new();
    file.take(MODULE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}
