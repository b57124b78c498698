//! Plugin modules of this node: their files, and their compiled form.
//! Guarantees that a compiled module has the requested SHA-256, wherever it came from. A file is either complete, or reported as damaged,
//! removed and fetched again. Modules that no cluster needs any more are removed. Modules are compiled on request, one at a time and only
//! once, on a thread that serves no clients. A compiled module counts as memory of each tenant that has it, for as long as it may run.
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
use tenure_plugin_abi::{Compiler, Fault, Instance, MODULE_BYTES_MAX, Manifest, Module, Unfit};
use tenure_tenant::process::{Account, Share};
use tenure_types::TenantId;
use tracing::{error, warn};

use super::desired_file::{DesiredFileError, io_error, write};
use crate::layout::PluginLayout;

/// SHA-256 of a module, which identifies it.
pub(super) type ModuleId = [u8; 32];

/// Modules that clusters have attached, each with the tenant of the cluster.
pub(super) type Needed = BTreeSet<(TenantId, ModuleId)>;

/// Plugin modules of a node.
#[derive(Debug, Clone)]
pub struct Modules(Arc<Store>);

#[derive(Debug)]
struct Store {
    folder: PathBuf,
    compiler: Arc<dyn Compiler>,
    needed: Mutex<Needed>,
    /// Result for each needed module that was looked up on disk.
    outcomes: Mutex<BTreeMap<(TenantId, ModuleId), Outcome>>,
    /// Held while a module is compiled. Waiting for it blocks no thread.
    compiling: Arc<tokio::sync::Mutex<()>>,
}

/// Result of looking a module up on disk and compiling it.
type Outcome = Result<Arc<Charged>, ModuleError>;

/// Compiled module of one tenant, with the memory that it is charged for. Tenants with the same module share its code.
#[derive(Debug)]
struct Charged {
    module: Arc<dyn Module>,
    _memory: Mutex<Share>,
}

/// Reason why a plugin has no module.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ModuleError {
    /// The module has not been looked up on disk yet.
    #[error("its module is not compiled yet")]
    NotCompiled,
    /// The module must be fetched.
    #[error("its module is not on this node yet")]
    Missing,
    /// The file can't be read, so the module must be fetched again.
    #[error("its module cannot be read: {reason}")]
    Unreadable { reason: String },
    #[error("its module cannot be used: {0}")]
    Unfit(#[from] Unfit),
    /// The module was pushed with another name or version than it declares.
    #[error("its module belongs to {name} {version}")]
    NameMismatch { name: String, version: String },
    /// The tenant would exceed its share of the node's memory.
    #[error(
        "its compiled module takes {bytes} bytes, and the tenant has less memory left on this node: detach other plugins"
    )]
    NoMemory { bytes: usize },
    #[error("the thread that compiles its module panicked")]
    CompilerPanicked,
}

impl Modules {
    /// Opens the folder with the modules, and creates it if it doesn't exist.
    pub fn open(folder: &Path, compiler: Arc<dyn Compiler>) -> Result<Self, DesiredFileError> {
        let made = fs::DirBuilder::new().mode(0o700).recursive(true).create(folder);
        made.map_err(io_error("create the folder", folder))?;
        Ok(Self(Arc::new(Store {
            folder: folder.to_owned(),
            compiler,
            needed: Mutex::default(),
            outcomes: Mutex::default(),
            compiling: Arc::default(),
        })))
    }

    /// Returns the module of a plugin if it is compiled. One that lacked memory has to be compiled again when `memory` has enough.
    pub(super) fn get(
        &self,
        tenant: TenantId,
        plugin: &PluginLayout,
        memory: impl FnOnce() -> Account,
    ) -> Result<Arc<dyn Module>, ModuleError> {
        let (key, mut outcomes) = ((tenant, plugin.sha256), self.0.outcomes());
        if let Some(Err(ModuleError::NoMemory { bytes })) = outcomes.get(&key)
            && memory().take(0).is_some_and(|share| share.available() >= *bytes)
        {
            outcomes.remove(&key);
        }
        let module = outcomes.get(&key).cloned().unwrap_or(Err(ModuleError::NotCompiled))?;
        let manifest = module.manifest();
        if (&manifest.name, &manifest.version) != (&plugin.name, &plugin.version) {
            return Err(ModuleError::NameMismatch {
                name: manifest.name.clone(),
                version: manifest.version.clone(),
            });
        }
        Ok(module)
    }

    /// Compiles a module from disk, unless that was done before, and charges it to `memory`. [`Modules::get`] returns the result.
    pub(super) async fn compile(&self, tenant: TenantId, id: ModuleId, memory: Account) {
        let key = (tenant, id);
        let compiling = Arc::clone(&self.0.compiling).lock_owned().await;
        // An earlier caller may have been cancelled while it waited.
        if self.0.outcomes().contains_key(&key) {
            return;
        }
        let store = Arc::clone(&self.0);
        let loading = move || {
            let outcome = store.load(id, &memory);
            // The module may no longer be needed.
            if store.needed().contains(&key) {
                store.outcomes().insert(key, outcome);
            }
            drop(compiling);
        };
        if let Err(panicked) = tokio::task::spawn_blocking(loading).await {
            error!(error = %panicked, "compiling the module of a plugin panicked");
            self.0.outcomes().insert(key, Err(ModuleError::CompilerPanicked));
        }
    }

    /// Looks missing modules up on disk again.
    pub(super) fn recheck(&self, missing: &BTreeSet<ModuleId>) {
        self.0.outcomes().retain(|(_, id), _| !missing.contains(id));
    }

    /// Stores a module after it was fetched. The caller must have checked its SHA-256.
    pub(super) async fn store(&self, id: ModuleId, bytes: Vec<u8>) -> Result<(), DesiredFileError> {
        let store = Arc::clone(&self.0);
        let storing = move || {
            store.write(id, &bytes)?;
            store
                .outcomes()
                .retain(|(_, other), outcome| *other != id || outcome.is_ok());
            Ok(())
        };
        let stored = tokio::task::spawn_blocking(storing).await;
        stored.unwrap_or_else(|panicked| Err(io_error("write into", &self.0.folder)(io::Error::other(panicked))))
    }

    /// Sets the modules that are needed from now on.
    pub(super) fn set_needed(&self, needed: Needed) {
        *self.0.needed() = needed;
    }

    /// Removes all modules that aren't needed, also from disk.
    pub(super) async fn remove_unused(&self) {
        let store = Arc::clone(&self.0);
        let removed = tokio::task::spawn_blocking(move || store.remove_unused()).await;
        if let Err(panicked) = removed {
            error!(error = %panicked, "removing unused modules of plugins panicked");
        }
    }
}

impl Store {
    fn outcomes(&self) -> MutexGuard<'_, BTreeMap<(TenantId, ModuleId), Outcome>> {
        // A panic can't leave the state behind this lock half changed.
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn needed(&self) -> MutexGuard<'_, Needed> {
        self.needed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads and compiles a module, unless another tenant has it. Blocks on disk I/O and on the compiler.
    fn load(&self, id: ModuleId, memory: &Account) -> Outcome {
        let shared = self.outcomes().iter().find_map(|((_, other), outcome)| {
            let charged = outcome.as_ref().ok().filter(|_| *other == id)?;
            Some(Arc::clone(&charged.module))
        });
        let module = match shared {
            Some(module) => module,
            None => self.compiler.compile(&self.read(id)?)?,
        };
        let bytes = module.memory_bytes();
        let _memory = Mutex::new(memory.take(bytes).ok_or(ModuleError::NoMemory { bytes })?);
        Ok(Arc::new(Charged { module, _memory }))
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
    fn remove_unused(&self) {
        let needed = self.needed().clone();
        self.outcomes().retain(|key, _| needed.contains(key));
        let files: BTreeSet<PathBuf> = needed.iter().map(|(_, id)| self.path(*id, "wasm")).collect();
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

impl Module for Charged {
    fn manifest(&self) -> &Manifest {
        self.module.manifest()
    }

    fn memory_bytes(&self) -> usize {
        self.module.memory_bytes()
    }

    fn instantiate(&self, tenant: TenantId) -> Result<Box<dyn Instance>, Fault> {
        self.module.instantiate(tenant)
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
