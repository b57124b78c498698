//! Deliberately broken guarantees, to verify that the simulation detects them. Most of them concern disks, some concern
//! clocks and operators.

use std::io;
use std::sync::Arc;

use clap::ValueEnum;
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{CUT_FILE, Disk, DiskFile};

/// Guarantee that is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Sabotage {
    /// Breaks nothing.
    #[default]
    #[value(skip)]
    None,
    /// Ignores syncs of files.
    NoSync,
    /// Ignores syncs of group snapshots, so that entries are dropped before their replacement is durable.
    NoSnapshotSync,
    /// Hides sync errors.
    UnheardFailures,
    /// Makes clocks run at very different rates, so that an old owner may still answer while the next one does.
    WildClocks,
    /// Lets a voter with a lost disk vote again: its new disk is empty, but has its old identity.
    RebuildInPlace,
    /// Lets a voter forget at a restart that the end of its journal was cut off, so that it votes immediately.
    ForgottenCut,
}

/// Disk with or without sabotage.
pub struct SabotagedDisk {
    disk: SimDisk,
    sabotage: Sabotage,
}

impl SabotagedDisk {
    /// Wraps `disk`.
    pub fn new(disk: SimDisk, sabotage: Sabotage) -> Self {
        Self { disk, sabotage }
    }

    fn file(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        match self.sabotage {
            Sabotage::NoSync => with_syncs(file, Syncs::NewFilesOnly),
            Sabotage::NoSnapshotSync if name.starts_with("group-") => with_syncs(file, Syncs::Never),
            Sabotage::UnheardFailures => with_syncs(file, Syncs::HiddenErrors),
            Sabotage::None
            | Sabotage::NoSnapshotSync
            | Sabotage::WildClocks
            | Sabotage::RebuildInPlace
            | Sabotage::ForgottenCut => file,
        }
    }
}

impl Disk for SabotagedDisk {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(name, self.disk.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(name, self.disk.create(name)?))
    }

    fn available_bytes(&self) -> Option<u64> {
        self.disk.available_bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.disk.list()?;
        names.retain(|name| self.sabotage != Sabotage::ForgottenCut || name != CUT_FILE);
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_folder(&self) -> io::Result<()> {
        self.disk.sync_folder()
    }
}

struct FileWithSyncs {
    file: Arc<dyn DiskFile>,
    syncs: Syncs,
}

/// Behaviour of syncs.
enum Syncs {
    /// Syncs only new files.
    NewFilesOnly,
    /// Never syncs.
    Never,
    /// Syncs, but reports success after errors.
    HiddenErrors,
}

fn with_syncs(file: Arc<dyn DiskFile>, syncs: Syncs) -> Arc<dyn DiskFile> {
    Arc::new(FileWithSyncs { file, syncs })
}

impl DiskFile for FileWithSyncs {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, buffer)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.file.read_ahead(offset, bytes);
    }

    fn forget(&self) {
        self.file.forget();
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        match self.syncs {
            Syncs::NewFilesOnly | Syncs::Never => Ok(()),
            Syncs::HiddenErrors => self.file.sync().or(Ok(())),
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        match self.syncs {
            Syncs::NewFilesOnly => self.file.sync_all(),
            Syncs::Never => Ok(()),
            Syncs::HiddenErrors => self.file.sync_all().or(Ok(())),
        }
    }
}
