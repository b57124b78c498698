//! Files of a real folder.
//! Guarantees that no other process opens the folder while this value exists. Leaves to the caller: the path of the folder.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use rustix::fs::{Advice, fadvise, fstatvfs};

use crate::{Disk, DiskFile};

const LOCK_FILE: &str = "lock";
/// Size of one read-ahead request. Linux accepts this size on every disk; it may ignore part of a larger request.
const READ_AHEAD_BYTES: u64 = 128 << 10;

/// Folder of the file system. Locked against other processes until this value and all its open files are dropped.
pub struct StdDisk {
    path: PathBuf,
    folder: File,
    lock: Arc<File>,
}

/// Error of opening a folder.
#[derive(Debug, thiserror::Error)]
pub enum OpenFolderError {
    /// The folder is locked by another process.
    #[error("the folder {} is in use by another process", path.display())]
    InUse {
        /// Path of the folder.
        path: PathBuf,
    },
    /// The file system returned an error.
    #[error("could not {doing} {}", path.display())]
    Io {
        /// Operation that failed.
        doing: &'static str,
        /// Path of the file or folder.
        path: PathBuf,
        /// Error of the file system.
        source: io::Error,
    },
}

impl StdDisk {
    /// Opens and locks an existing folder. Never creates it: a missing folder may mean that a disk is not mounted.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, OpenFolderError> {
        let path = path.into();
        let refused = |doing, path: &Path| {
            let path = path.to_owned();
            move |source| OpenFolderError::Io { doing, path, source }
        };
        let folder = File::open(&path).map_err(refused("open the folder", &path))?;
        let lock_path = path.join(LOCK_FILE);
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .map_err(refused("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => {
                let lock = Arc::new(lock);
                Ok(Self { path, folder, lock })
            }
            Err(TryLockError::WouldBlock) => Err(OpenFolderError::InUse { path }),
            Err(TryLockError::Error(source)) => Err(refused("lock", &lock_path)(source)),
        }
    }

    fn file(&self, file: File) -> Arc<dyn DiskFile> {
        let _lock = Arc::clone(&self.lock);
        let file = Arc::new(file);
        Arc::new(StdFile { file, _lock })
    }
}

impl Disk for StdDisk {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path.join(name))?;
        Ok(self.file(file))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(self.path.join(name))?;
        Ok(self.file(file))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // Our file names are valid UTF-8.
            if let Ok(name) = entry?.file_name().into_string()
                && name != LOCK_FILE
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_folder(&self) -> io::Result<()> {
        self.folder.sync_all()
    }

    fn available_bytes(&self) -> Option<u64> {
        // File systems report 0 for totals that they don't have.
        let found = fstatvfs(&self.folder).ok().filter(|found| found.f_blocks > 0)?;
        let has_inodes = found.f_files == 0 || found.f_favail > 0;
        Some(if has_inodes {
            found.f_bavail.saturating_mul(found.f_frsize)
        } else {
            0
        })
    }
}

struct StdFile {
    file: Arc<File>,
    /// Keeps the folder locked for a writer that outlives its [`StdDisk`].
    _lock: Arc<File>,
}

impl DiskFile for StdFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        let file = Arc::clone(&self.file);
        let ask = move || {
            let mut asked = 0;
            while let Some(piece) = NonZeroU64::new(READ_AHEAD_BYTES.min(bytes - asked)) {
                if fadvise(&file, offset + asked, Some(piece), Advice::WillNeed).is_err() {
                    return;
                }
                asked += piece.get();
            }
        };
        // The call returns only after the kernel has allocated memory for the whole range, which takes as much CPU time
        // as checking and applying the data. If the thread can't start, the disk only starts reading later.
        let _ = thread::Builder::new().name("read-ahead".to_owned()).spawn(ask);
    }

    fn forget(&self) {
        // No length means the whole file. Unsynced data stays in the page cache.
        let _ = fadvise(&*self.file, 0, None, Advice::DontNeed);
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}
