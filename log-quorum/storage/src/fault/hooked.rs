//! Simulated disk that calls a hook before each operation.

use std::io;
use std::sync::Arc;

use super::SimDisk;
use crate::{Disk, DiskFile};

/// Operation that the disk is about to execute.
pub enum Call<'a> {
    /// Creates a file of this name.
    Create(&'a str),
    /// Reads from a file.
    Read,
    /// Writes this many bytes.
    Write(usize),
    /// Syncs a file, with or without its length.
    Sync,
}

type Hook = Arc<dyn Fn(Call<'_>) + Send + Sync>;

/// Simulated disk with a hook. No lock is held during the hook, so it may use the disk and it may block.
pub struct Hooked {
    disk: SimDisk,
    hook: Hook,
}

impl Hooked {
    /// Wraps `disk`.
    pub fn new(disk: SimDisk, hook: impl Fn(Call<'_>) + Send + Sync + 'static) -> Self {
        let hook = Arc::new(hook);
        Self { disk, hook }
    }

    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let hook = Arc::clone(&self.hook);
        Arc::new(HookedFile { file, hook })
    }
}

impl Disk for Hooked {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.disk.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        (self.hook)(Call::Create(name));
        Ok(self.file(self.disk.create(name)?))
    }

    fn available_bytes(&self) -> Option<u64> {
        self.disk.available_bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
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

struct HookedFile {
    file: Arc<dyn DiskFile>,
    hook: Hook,
}

impl DiskFile for HookedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        (self.hook)(Call::Read);
        self.file.read_at(offset, buffer)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.file.read_ahead(offset, bytes);
    }

    fn forget(&self) {
        self.file.forget();
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        (self.hook)(Call::Write(bytes.len()));
        self.file.write_at(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        (self.hook)(Call::Sync);
        self.file.sync()
    }

    fn sync_all(&self) -> io::Result<()> {
        (self.hook)(Call::Sync);
        self.file.sync_all()
    }
}
