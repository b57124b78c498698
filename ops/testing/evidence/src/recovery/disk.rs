//! Read throughput of a disk: reads the files of a log from start to end without processing them.
//! The files are evicted from the page cache before and after, if the file system supports it. Several files are read
//! at once, so that the disk is always busy.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise};

/// Number of files that are read at once. The system reads ahead in each of them, as it does for a log node. O_DIRECT
/// does not show the speed of a disk: on a virtual disk it reached 0.6 GB/s, compared to 2 GB/s with this method.
const READERS: usize = 8;
/// Size of each read.
const READ_BYTES: usize = 1 << 20;

/// Result of reading all files.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

/// Reads the journal and the group snapshots in the data folder of a log node.
pub(super) fn read_log(folder: &Path) -> Result<Reading> {
    let read = || -> io::Result<Reading> {
        let files = log_files(folder)?;
        evict(&files)?;
        let started = Instant::now();
        let bytes = read_all(&files)?;
        let took = started.elapsed();
        evict(&files)?;
        Ok(Reading { bytes, took })
    };
    read().with_context(|| format!("could not read {}", folder.display()))
}

/// Returns the number of bytes that a process has read from disks. Reads from the page cache don't count.
pub(super) fn bytes_read_by(process: u32) -> Result<u64> {
    let path = format!("/proc/{process}/io");
    let counters = fs::read_to_string(&path).with_context(|| format!("could not read {path}"))?;
    read_bytes(&counters).with_context(|| format!("{path} has no read_bytes"))
}

/// Parses `read_bytes`. The other counter, `rchar`, includes reads from the page cache.
fn read_bytes(counters: &str) -> Option<u64> {
    let count = counters.lines().find_map(|line| line.strip_prefix("read_bytes: "))?;
    count.parse().ok()
}

/// Returns the files that a log node reads when it starts. Their names are documented in `ops/docs/reference/processes.md`.
fn log_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("wal-") || name.ends_with(".snapshot") {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Evicts files from the page cache.
fn evict(files: &[PathBuf]) -> io::Result<()> {
    for path in files {
        let file = File::open(path)?;
        // Pages that are not written to the disk yet cannot be evicted.
        file.sync_data()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Reads all files and returns their total size.
fn read_all(files: &[PathBuf]) -> io::Result<u64> {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        let readers = (0..READERS).map(|_| scope.spawn(|| read_some(files, &next)));
        // Start all readers before joining the first one.
        let readers: Vec<_> = readers.collect();
        let panicked = |_| Err(io::Error::other("a reader panicked"));
        readers
            .into_iter()
            .map(|reader| reader.join().unwrap_or_else(panicked))
            .sum()
    })
}

/// Reads the next unread file until none is left. Returns the number of bytes.
fn read_some(files: &[PathBuf], next: &AtomicUsize) -> io::Result<u64> {
    let mut buffer = vec![0; READ_BYTES];
    let mut bytes = 0;
    while let Some(path) = files.get(next.fetch_add(1, Ordering::Relaxed)) {
        let file = File::open(path)?;
        let mut offset = 0;
        loop {
            let read = file.read_at(&mut buffer, offset)?;
            offset += read as u64;
            if read < READ_BYTES {
                break;
            }
        }
        bytes += offset;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_the_log_are_read_and_completely() {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("wal-0000000000000001.seg", 3 * READ_BYTES),
            ("wal-0000000000000002.seg", 4096),
            ("group-0.snapshot", READ_BYTES + 5),
            ("spare-0000000000000001.seg", 4096),
            ("identity", 9),
        ];
        for (name, bytes) in files {
            fs::write(folder.path().join(name), vec![7_u8; bytes]).unwrap();
        }
        let read = read_log(folder.path()).unwrap();
        assert_eq!(read.bytes, 4 * READ_BYTES as u64 + 4096 + 5);
    }

    #[test]
    fn only_reads_from_the_disk_count() {
        let counters =
            "rchar: 900\nwchar: 7\nsyscr: 3\nsyscw: 1\nread_bytes: 512\nwrite_bytes: 0\ncancelled_write_bytes: 0\n";
        assert_eq!(read_bytes(counters), Some(512));
        assert_eq!(read_bytes("rchar: 900\n"), None);
    }
}
