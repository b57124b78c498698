//! Simulated disk in memory, with faults, for tests and the simulation only.
//! Synced data survives every crash. Unsynced data is kept or lost per sector and per file name, as the random number
//! generator decides. Handles opened before a crash fail afterwards.
//! Leaves to the caller: the random number generator, and the time of a crash.

pub mod hooked;
mod inode;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::RngExt;

use self::inode::Inode;
use crate::{Disk, DiskFile};

/// Simulated disk. Clones are handles of the same process to the same disk.
///
/// A process ends with [`freeze`](Self::freeze), [`crash`](Self::crash) or [`die_after`](Self::die_after). From then on
/// its handles and its open files fail. The next process gets a handle from [`reopen`](Self::reopen).
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
    /// Number of the process that owns this handle.
    process: u64,
}

/// Operation counters of a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of writes to files.
    pub writes: u64,
    /// Number of file syncs.
    pub syncs: u64,
    /// Number of folder syncs.
    pub folder_syncs: u64,
    /// Number of simulated I/O errors.
    pub failures: u64,
}

struct State {
    inodes: BTreeMap<u64, Inode>,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    /// Changes of names since the last folder sync.
    unsynced: Vec<NameChange>,
    next_inode: u64,
    /// Number of the process that may use the disk.
    process: u64,
    /// Remaining changes before the process dies.
    changes_left: Option<u64>,
    failing_syncs: u64,
    /// Remaining successful reads before one fails.
    reads_to_failure: Option<u64>,
    /// Remaining successful changes before one fails.
    changes_to_failure: Option<u64>,
    capacity_bytes: Option<u64>,
    write_delay: Duration,
    counts: Counts,
}

#[derive(Clone)]
enum NameChange {
    Create { name: String, inode: u64 },
    Rename { from: String, to: String, inode: u64 },
    Remove { name: String, inode: u64 },
}

impl NameChange {
    fn inode(&self) -> u64 {
        match self {
            Self::Create { inode, .. } | Self::Rename { inode, .. } | Self::Remove { inode, .. } => *inode,
        }
    }

    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        let mut remove = |name: &String, inode: u64| {
            if names.get(name) == Some(&inode) {
                names.remove(name);
            }
        };
        match self {
            Self::Create { name, inode } => {
                names.insert(name.clone(), *inode);
            }
            Self::Rename { from, to, inode } => {
                remove(from, *inode);
                names.insert(to.clone(), *inode);
            }
            Self::Remove { name, inode } => remove(name, *inode),
        }
    }
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new() -> Self {
        let state = State {
            inodes: BTreeMap::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            unsynced: Vec::new(),
            next_inode: 1,
            process: 0,
            changes_left: None,
            failing_syncs: 0,
            reads_to_failure: None,
            changes_to_failure: None,
            capacity_bytes: None,
            write_delay: Duration::ZERO,
            counts: Counts::default(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            process: 0,
        }
    }

    /// Ends the process: its handles fail from now on. The next process sees all writes, but unsynced ones are still not durable.
    pub fn freeze(&self) {
        self.lock().end_process();
    }

    /// Simulates a power loss: ends the process, and keeps or loses each unsynced sector and name at random.
    pub fn crash(&self, rng: &mut impl RngExt) {
        let mut state = self.lock();
        state.end_process();
        let mut names = state.durable_names.clone();
        for change in std::mem::take(&mut state.unsynced) {
            if rng.random() {
                change.apply(&mut names);
            }
        }
        state.durable_names.clone_from(&names);
        state.names = names;
        state.forget_unlinked();
        for inode in state.inodes.values_mut() {
            inode.crash(rng);
        }
    }

    /// Returns a handle for the next process.
    pub fn reopen(&self) -> Self {
        let process = self.lock().process;
        let state = Arc::clone(&self.state);
        Self { state, process }
    }

    /// Ends the process after this many more changes (writes, syncs, creates, renames, removes). The last one still succeeds.
    pub fn die_after(&self, changes: u64) {
        self.lock().changes_left = Some(changes);
    }

    /// Makes the next `count` file syncs fail. The affected data is marked clean, as real kernels do, so a later sync
    /// doesn't write it either.
    pub fn fail_syncs(&self, count: u64) {
        self.lock().failing_syncs = count;
    }

    /// Makes one read of a file fail, after this many successful ones.
    pub fn fail_read_after(&self, reads: u64) {
        self.lock().reads_to_failure = Some(reads);
    }

    /// Makes one change fail, after this many successful ones. A failed write stores half of its bytes. A failed sync
    /// behaves as in [`fail_syncs`](Self::fail_syncs). A failed create, rename, remove or folder sync has no effect.
    pub fn fail_change_after(&self, changes: u64) {
        self.lock().changes_to_failure = Some(changes);
    }

    /// Drops the clean part of the page cache, so that the process reads from the medium again. After a failed sync
    /// this brings back the old bytes.
    pub fn drop_caches(&self) {
        self.lock().inodes.values_mut().for_each(Inode::drop_cache);
    }

    /// Limits the total size of all files, in bytes. `None` removes the limit.
    pub fn capacity_bytes(&self, bytes: Option<u64>) {
        self.lock().capacity_bytes = bytes;
    }

    /// Delays each write by this duration per KiB, in real time. Not for simulations with a clock of their own.
    pub fn write_slowly(&self, per_kib: Duration) {
        self.lock().write_delay = per_kib;
    }

    /// Flips the lowest bit of a byte, in the page cache and on the medium. Does nothing beyond the end of the file.
    pub fn flip_bit(&self, name: &str, offset: u64) {
        let mut state = self.lock();
        if let Some(number) = state.names.get(name).copied()
            && let Some(inode) = state.inodes.get_mut(&number)
        {
            inode.flip_bit(offset);
        }
    }

    /// Returns the content of a file as the process sees it, or `None` if the file doesn't exist.
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.lock();
        let inode = state.inodes.get(state.names.get(name)?)?;
        Some(inode.seen().to_vec())
    }

    /// Returns the names of all files. Also works after the process has ended.
    pub fn names(&self) -> Vec<String> {
        self.lock().names.keys().cloned().collect()
    }

    /// Returns the operation counters.
    pub fn counts(&self) -> Counts {
        self.lock().counts
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_alive(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        if state.process == self.process && state.changes_left != Some(0) {
            Ok(state)
        } else {
            Err(io::Error::other("the process is dead"))
        }
    }

    /// Variant of [`lock_alive`](Self::lock_alive) that counts a change.
    fn lock_for_change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.lock_alive()?;
        if let Some(left) = &mut state.changes_left {
            *left -= 1;
        }
        Ok(state)
    }

    /// Variant of [`lock_for_change`](Self::lock_for_change) for changes that either succeed completely or have no effect.
    fn lock_for_folder_change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.lock_for_change()?;
        state.try_change()?;
        Ok(state)
    }

    fn file(&self, inode: u64) -> Arc<dyn DiskFile> {
        let disk = self.clone();
        Arc::new(SimFile { disk, inode })
    }
}

impl Disk for SimDisk {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let inode = self.lock_alive()?.inode(name)?;
        Ok(self.file(inode))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.lock_for_folder_change()?;
        if state.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let inode = state.next_inode;
        state.next_inode += 1;
        state.inodes.insert(inode, Inode::default());
        let name = name.to_owned();
        state.change_name(NameChange::Create { name, inode });
        drop(state);
        Ok(self.file(inode))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.lock_alive()?.names.keys().cloned().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock_for_folder_change()?;
        let inode = state.inode(from)?;
        let (from, to) = (from.to_owned(), to.to_owned());
        state.change_name(NameChange::Rename { from, to, inode });
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.lock_for_folder_change()?;
        let inode = state.inode(name)?;
        let name = name.to_owned();
        state.change_name(NameChange::Remove { name, inode });
        Ok(())
    }

    fn available_bytes(&self) -> Option<u64> {
        let state = self.lock();
        Some(state.capacity_bytes?.saturating_sub(state.used_bytes()))
    }

    fn sync_folder(&self) -> io::Result<()> {
        let mut state = self.lock_for_folder_change()?;
        state.counts.folder_syncs += 1;
        state.unsynced.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }
}

impl State {
    fn end_process(&mut self) {
        self.process += 1;
        self.changes_left = None;
        self.failing_syncs = 0;
        self.reads_to_failure = None;
        self.changes_to_failure = None;
        self.forget_unlinked();
    }

    /// Drops files without a name, now or after a crash. Only the ended process could still use them.
    fn forget_unlinked(&mut self) {
        let names = self.names.values().chain(self.durable_names.values()).copied();
        let unsynced = self.unsynced.iter().map(NameChange::inode);
        let linked: BTreeSet<u64> = names.chain(unsynced).collect();
        self.inodes.retain(|inode, _| linked.contains(inode));
    }

    fn try_read(&mut self) -> io::Result<()> {
        let fails = is_last(&mut self.reads_to_failure);
        if fails { Err(self.failure()) } else { Ok(()) }
    }

    fn try_change(&mut self) -> io::Result<()> {
        let fails = is_last(&mut self.changes_to_failure);
        if fails { Err(self.failure()) } else { Ok(()) }
    }

    fn try_sync(&mut self) -> io::Result<()> {
        if self.failing_syncs == 0 {
            return self.try_change();
        }
        self.failing_syncs -= 1;
        Err(self.failure())
    }

    fn failure(&mut self) -> io::Error {
        self.counts.failures += 1;
        io::Error::other("the medium failed")
    }

    fn inode(&self, name: &str) -> io::Result<u64> {
        self.names
            .get(name)
            .copied()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.unsynced.push(change);
    }

    fn used_bytes(&self) -> u64 {
        let lengths = self.names.values().filter_map(|inode| self.inodes.get(inode));
        lengths.map(|inode| inode.seen().len() as u64).sum()
    }
}

/// Decrements a countdown. Returns whether it had reached zero.
fn is_last(left: &mut Option<u64>) -> bool {
    let before = *left;
    *left = before.and_then(|left| left.checked_sub(1));
    before == Some(0)
}

/// Open file of a simulated disk.
struct SimFile {
    disk: SimDisk,
    inode: u64,
}

impl SimFile {
    fn inode<'a>(&self, state: &'a mut State) -> io::Result<&'a mut Inode> {
        state
            .inodes
            .get_mut(&self.inode)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        let mut state = self.disk.lock_alive()?;
        Ok(self.inode(&mut state)?.seen().len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut state = self.disk.lock_alive()?;
        state.try_read()?;
        self.inode(&mut state)?.read_at(offset, buffer)
    }

    /// Does nothing: reads don't wait.
    fn read_ahead(&self, _offset: u64, _bytes: u64) {}

    fn forget(&self) {
        if let Ok(mut state) = self.disk.lock_alive()
            && let Ok(inode) = self.inode(&mut state)
        {
            inode.drop_cache();
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.lock_for_change()?;
        state.counts.writes += 1;
        let written = state.try_change();
        let bytes = if written.is_ok() {
            bytes
        } else {
            &bytes[..bytes.len() / 2]
        };
        let growth = self.inode(&mut state)?.growth(offset, bytes.len());
        let used = state.used_bytes();
        if growth > 0 && state.capacity_bytes.is_some_and(|capacity| used + growth > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inode(&mut state)?.write_at(offset, bytes)?;
        let delay = state.write_delay.mul_f64(bytes.len() as f64 / 1024.0);
        drop(state);
        if !delay.is_zero() {
            std::thread::sleep(delay);
        }
        written
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.lock_for_change()?;
        state.counts.syncs += 1;
        let synced = state.try_sync();
        let inode = self.inode(&mut state)?;
        if synced.is_ok() {
            inode.sync();
        } else {
            inode.fail_sync();
        }
        synced
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync()
    }
}
