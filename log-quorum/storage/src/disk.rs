//! Storage interface of the log: one flat folder on one disk.
//! Lists the guarantees that the log relies on, so that tests can replace the disk by one that loses and tears writes.
//! Implemented by [`StdDisk`](crate::StdDisk) for real files and by `fault::SimDisk` for tests.

use std::io;
use std::sync::Arc;

/// Approximate number of bytes per sync of a file that is written beside the log. A concurrent sync of the log waits
/// until the disk has written them: a few milliseconds.
pub(crate) const PIECE_BYTES: u64 = 1 << 20;

/// Folder of files, without subfolders. This crate chooses all file names.
pub trait Disk: Send + Sync + 'static {
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Creates an empty file. Fails with `AlreadyExists` if the name is taken.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Names of all files, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Renames a file atomically. Replaces a file that has the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles to it stay valid.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes all earlier creates, renames and removes durable. Until then a crash may undo any subset of them.
    fn sync_folder(&self) -> io::Result<()>;

    /// Free space for new files, in bytes. `None` if it is unknown.
    fn available_bytes(&self) -> Option<u64>;
}

/// Open file. Stays valid when the file is renamed or removed.
pub trait DiskFile: Send + Sync {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buffer` with the bytes from `offset` on. Fails with `UnexpectedEof` beyond the end.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Announces a read of this range, so that the disk can start early. Only a hint.
    fn read_ahead(&self, offset: u64, bytes: u64);

    /// Drops synced data of the file from the page cache, so that the next read comes from the disk. Only a hint.
    fn forget(&self);

    /// Writes all of `bytes` at `offset`. The file grows if necessary.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes the content durable (fdatasync). After a failure the state on the disk is unknown, and a retry doesn't
    /// help: the kernel may have marked the pages clean.
    fn sync(&self) -> io::Result<()>;

    /// Makes content and length durable (fsync). Required for new files.
    fn sync_all(&self) -> io::Result<()>;
}
