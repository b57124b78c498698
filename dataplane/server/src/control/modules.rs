//! Files of the plugin modules of this node. Never parses a module: its tenant compiles it.
//! Guarantees that a module that is read has the requested SHA-256, wherever it came from. A file is either complete, or reported as
//! damaged, removed and fetched again. Modules that no cluster needs any more are removed. Modules never fill the disk: if it is
//! short, the tenant with the most modules loses some for a tenant with fewer.
//! Functions that block on disk I/O say so.
//!
//! ```text
//! <folder>/<sha256>.wasm     module as it was pushed
//! <folder>/<sha256>.new      being written, or left by a crash
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sha2::{Digest, Sha256};
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_types::TenantId;
use tracing::{error, warn};

use super::desired_file::{DesiredFileError, io_error, write};
use crate::plugins::ModuleReader;

/// Maximum size of the previous versions that are kept for a tenant. As much as it can push, but it may have deleted these.
const PREVIOUS_BYTES_MAX: u64 = 64 << 20;

/// Disk space that modules leave free. The desired state of 10,000 clusters needs about 60 MiB while it is replaced.
const FREE_BYTES_MIN: u64 = 128 << 20;

/// SHA-256 of a module, which identifies it.
pub(super) type ModuleId = [u8; 32];

/// Modules that clusters have attached, each with its tenant. Several tenants can have the same one.
pub(super) type Needed = BTreeSet<(TenantId, ModuleId)>;

/// Plugin modules of a node.
#[derive(Debug, Clone)]
pub struct Modules(Arc<Store>);

#[derive(Debug)]
struct Store {
    folder: PathBuf,
    /// Disk space that modules leave free.
    free_bytes_min: u64,
    /// State of each needed module that was looked up on disk.
    files: Mutex<BTreeMap<ModuleId, Result<(), ModuleError>>>,
    /// Modules that were kept at the last removal, whether or not they are here.
    kept: Mutex<Needed>,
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
            free_bytes_min: FREE_BYTES_MIN,
            files: Mutex::default(),
            kept: Mutex::default(),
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

    /// Stores a module after it was fetched. The caller must have checked its SHA-256. Returns the modules that it has displaced.
    pub(super) async fn store(&self, id: ModuleId, bytes: Vec<u8>) -> Result<Vec<ModuleId>, DesiredFileError> {
        let store = Arc::clone(&self.0);
        let storing = move || {
            let displaced = store.write(id, &bytes)?;
            store.files().insert(id, Ok(()));
            Ok(displaced)
        };
        let stored = tokio::task::spawn_blocking(storing).await;
        stored.unwrap_or_else(|panicked| Err(io_error("write into", &self.0.folder)(io::Error::other(panicked))))
    }

    /// Removes all modules that aren't needed, also from disk. Keeps `running` ones up to a limit for each tenant, and returns the rest.
    pub(super) async fn remove_unused(&self, mut needed: Needed, running: Needed) -> BTreeSet<ModuleId> {
        let store = Arc::clone(&self.0);
        let removing = move || {
            let previous = &running - &needed;
            let mut totals = BTreeMap::<TenantId, u64>::new();
            for &(tenant, id) in &previous {
                let total = totals.entry(tenant).or_default();
                *total += store.size(id);
                if *total <= PREVIOUS_BYTES_MAX {
                    needed.insert((tenant, id));
                }
            }
            let ids = ids_of(&needed);
            store.remove_unused(&ids);
            *store.kept() = needed;
            &ids_of(&previous) - &ids
        };
        tokio::task::spawn_blocking(removing).await.unwrap_or_else(|panicked| {
            error!(error = %panicked, "removing unused modules of plugins panicked");
            BTreeSet::new()
        })
    }
}

impl Store {
    fn files(&self) -> MutexGuard<'_, BTreeMap<ModuleId, Result<(), ModuleError>>> {
        // A panic can't leave the state behind this lock half changed.
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn kept(&self) -> MutexGuard<'_, Needed> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the size of a module, or 0 if it is not here. Blocks on disk I/O.
    fn size(&self, id: ModuleId) -> u64 {
        fs::metadata(self.path(id, "wasm")).map_or(0, |file| file.len())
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

    /// Writes a module, and returns those that it has displaced. Blocks on disk I/O.
    fn write(&self, id: ModuleId, bytes: &[u8]) -> Result<Vec<ModuleId>, DesiredFileError> {
        let (new, path) = (self.path(id, "new"), self.path(id, "wasm"));
        // Some file systems have no size.
        let disk = rustix::fs::statvfs(&self.folder).ok().filter(|disk| disk.f_blocks > 0);
        let free_bytes = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let lacking_bytes = (self.free_bytes_min.saturating_add(bytes.len() as u64)).saturating_sub(free_bytes);
        let kept = self.kept().clone();
        let size = |other| {
            if other == id {
                bytes.len() as u64
            } else {
                self.size(other)
            }
        };
        let Some(displaced) = displaced(&kept, size, id, lacking_bytes) else {
            let reason = format!(
                "the last {} bytes of the disk are for the desired state",
                self.free_bytes_min
            );
            return Err(io_error("write", &new)(io::Error::new(
                io::ErrorKind::StorageFull,
                reason,
            )));
        };
        for (other, path) in displaced.iter().map(|&other| (other, self.path(other, "wasm"))) {
            warn!(path = %path.display(), "the disk is full, removing a module of the tenant that has most");
            self.files().insert(other, Err(ModuleError::Missing));
            fs::remove_file(&path).map_err(io_error("remove", &path))?;
        }
        // 1. Write and sync a new file. 2. Rename it. 3. Sync the folder.
        // A crash before 3 leaves either a complete file or none, and then the module is fetched again.
        write(&new, bytes).map_err(io_error("write", &new))?;
        fs::rename(&new, &path).map_err(io_error("replace", &path))?;
        let synced = File::open(&self.folder).and_then(|folder| folder.sync_all());
        synced.map_err(io_error("sync the folder", &self.folder))?;
        Ok(displaced)
    }

    /// Removes the files that aren't needed. Blocks on disk I/O.
    fn remove_unused(&self, needed: &BTreeSet<ModuleId>) {
        self.files().retain(|id, _| needed.contains(id));
        // A needed module may be written just now.
        let paths = needed.iter().map(|id| ["wasm", "new"].map(|kind| self.path(*id, kind)));
        let files = BTreeSet::from_iter(paths.flatten());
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

/// Returns the modules that have to go to free `lacking_bytes` for a new one, or `None` if it must not displace that much. A module goes only
/// while each of its tenants has more than a tenant of the new one will have. So two tenants never take turns in displacing each other.
fn displaced(
    kept: &Needed,
    size: impl Fn(ModuleId) -> u64,
    new: ModuleId,
    mut lacking_bytes: u64,
) -> Option<Vec<ModuleId>> {
    if lacking_bytes == 0 {
        return Some(Vec::new());
    }
    let (mut modules, mut totals) = (BTreeMap::<_, (u64, Vec<TenantId>)>::new(), BTreeMap::<_, u64>::new());
    for &(tenant, id) in kept {
        let (bytes, tenants) = modules.entry(id).or_insert_with(|| (size(id), Vec::new()));
        tenants.push(tenant);
        *totals.entry(tenant).or_default() += *bytes;
    }
    let least = |totals: &BTreeMap<_, u64>, tenants: &[TenantId]| {
        tenants.iter().filter_map(|one| totals.get(one).copied()).min()
    };
    let (own_bytes, mut displaced) = (least(&totals, &modules.remove(&new)?.1), Vec::new());
    while lacking_bytes > 0 {
        let here = modules.iter().filter(|(_, (bytes, _))| *bytes > 0);
        let ranks = here.map(|(id, (bytes, tenants))| (least(&totals, tenants), *bytes, *id));
        let (_, bytes, id) = ranks.max().filter(|(total_bytes, ..)| *total_bytes > own_bytes)?;
        for tenant in modules.remove(&id)?.1 {
            *totals.entry(tenant).or_default() -= bytes;
        }
        lacking_bytes = lacking_bytes.saturating_sub(bytes);
        displaced.push(id);
    }
    Some(displaced)
}

/// Returns the modules of all tenants.
pub(super) fn ids_of(needed: &Needed) -> BTreeSet<ModuleId> {
    needed.iter().map(|(_, id)| *id).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn previous_versions_stay_only_up_to_a_limit_for_each_tenant() {
        let folder = tempfile::tempdir().unwrap();
        let modules = Modules::open(folder.path()).unwrap();
        let path = |number: u8| modules.0.path([number; 32], "wasm");
        // The first is still attached, so it doesn't count. The last is of another tenant.
        let running = [(1, 1), (1, 2), (1, 3), (1, 4), (2, 5)].map(|(tenant, number)| {
            let file = File::create(path(number)).unwrap();
            file.set_len(PREVIOUS_BYTES_MAX / 2).unwrap();
            (TenantId::new(tenant), [number; 32])
        });
        let removed = modules.remove_unused([running[0]].into(), running.into()).await;
        assert_eq!(removed, BTreeSet::from([[4; 32]]));
        assert_eq!(
            [1, 2, 3, 4, 5].map(|number| path(number).exists()),
            [true, true, true, false, true]
        );
    }

    #[test]
    fn a_removal_spares_a_module_that_is_being_written() {
        let folder = tempfile::tempdir().unwrap();
        let store = Modules::open(folder.path()).unwrap().0;
        let paths = [1, 2].map(|number| store.path([number; 32], "new"));
        paths.iter().for_each(|path| fs::write(path, "half").unwrap());
        store.remove_unused(&[[1; 32]].into());
        assert_eq!(paths.map(|path| path.exists()), [true, false]);
    }

    #[test]
    fn on_a_full_disk_only_tenants_with_more_make_room() {
        // A module's number is its size. Tenant 1 has 9 + 8 + 7, of which it shares 9 with tenant 2.
        let here = [(1, 9), (1, 8), (1, 7), (2, 9), (3, 5)];
        type Case<'a> = ((u64, u8), u64, Option<&'a [u8]>);
        let cases: [Case<'_>; 6] = [
            ((1, 4), 0, Some(&[])),
            ((1, 4), 1, None),
            ((3, 4), 4, Some(&[8])),
            ((3, 10), 10, Some(&[8, 7])),
            ((3, 11), 11, None),
            ((4, 20), 20, None),
        ];
        for (new, lacking_bytes, expected) in cases {
            let module = |(tenant, number)| (TenantId::new(tenant), [number; 32]);
            let kept = here.into_iter().chain([new]).map(module).collect();
            let displaced = displaced(&kept, |id| id[0].into(), [new.1; 32], lacking_bytes);
            let numbers = displaced.map(|ids| Vec::from_iter(ids.iter().map(|id| id[0])));
            assert_eq!(numbers.as_deref(), expected, "{new:?}");
        }
    }

    #[test]
    fn a_module_does_not_take_the_space_of_the_desired_state() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store {
            folder: folder.path().to_owned(),
            free_bytes_min: u64::MAX,
            files: Mutex::default(),
            kept: Mutex::default(),
        };
        assert!(store.write(id_of(b"module"), b"module").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
