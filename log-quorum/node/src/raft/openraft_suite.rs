//! openraft's test suite for storage, on the real journal with real files, syncs and the writer thread.

use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tenure_log::ManualClock;
use tenure_log_storage::{Disk, Scheduling, StdDisk, Wal, WalOptions, WalThread};
use tenure_types::{GroupId, LeaseLength};

use super::group_snapshot::SnapshotFiles;
use super::log_store::{ColdReads, Flushed, LogStore};
use super::state_machine::StateMachine;
use super::types::TypeConfig;
use crate::disk_budget::DiskBudget;
use crate::group::state::{GroupState, SharedState};

struct Journals {
    /// Zero makes every read go to the disk.
    cache_bytes: usize,
}

/// Write-ahead log, its writer thread and its folder. Dropped in this order: closed, joined, removed.
struct Journal {
    wal: Wal,
    thread: Option<WalThread>,
    _folder: TempDir,
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.wal.close();
        if let Some(thread) = self.thread.take() {
            thread.join();
        }
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Journal> for Journals {
    async fn build(&self) -> Result<(Journal, LogStore, StateMachine), StorageError<TypeConfig>> {
        let folder = TempDir::new().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(StdDisk::open(folder.path()).unwrap());
        let options = WalOptions {
            segment_bytes: 64 << 10,
            cache_bytes: self.cache_bytes,
            ..WalOptions::default()
        };
        let (wal, writer) = Wal::open(Arc::clone(&disk), 2, options).unwrap();
        let thread = writer.spawn(
            Box::new(|error| panic!("the journal failed: {error}")),
            Scheduling::Ordinary,
        );
        let store = LogStore::new(wal.clone(), Flushed::default(), GroupId::new(1), ColdReads::OffThread);
        let lease_max = LeaseLength::from_millis(10_000).unwrap();
        let state = SharedState::new(GroupState::new(lease_max, 1 << 20, DiskBudget::for_snapshots()));
        let snapshots = SnapshotFiles::for_tests(disk, GroupId::new(1));
        let state_machine = StateMachine::new(state, Arc::new(ManualClock::new()), store.clone(), snapshots);
        let journal = Journal {
            wal,
            thread: Some(thread),
            _folder: folder,
        };
        Ok((journal, store, state_machine))
    }
}

#[tokio::test]
async fn storage_passes_the_suite_of_openraft() {
    Suite::test_all(Journals { cache_bytes: 1 << 20 }).await.unwrap();
}

#[tokio::test]
async fn storage_passes_the_suite_of_openraft_without_a_cache() {
    Suite::test_all(Journals { cache_bytes: 0 }).await.unwrap();
}
