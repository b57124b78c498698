//! Tests of replay: one process writes a journal, and the next one reads it.

use std::ops::Range;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use tenure_log::ManualClock;
use tenure_log_protocol::{Call, Create};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{Wal, WalOptions, WalWriter, Wrote};
use tenure_types::{Clock, LeaseLength, StreamId, TenantId};

use super::*;
use crate::convert;
use crate::disk_budget::DiskBudget;
use crate::group::state::{GroupState, SharedState};
use crate::raft::format::Formats;
use crate::raft::log_store::{ColdReads, Flushed, LogStore};
use crate::raft::state_machine::StateMachine;
use crate::raft::stored::BatchWriter;
use crate::raft::types::{Batch, LeaderId, LogId};

const GROUP: GroupId = GroupId::new(0);
const OPTIONS: WalOptions = WalOptions {
    segment_bytes: 64 << 10,
    spare_bytes: 0,
    cache_bytes: 0,
    batch_bytes_max: 16 << 10,
    salt: 7,
};

/// Log id of an entry of the leader of `term`.
fn at(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: 1 }, index)
}

/// Stream created by this entry.
fn stream_of(id: LogId) -> StreamId {
    let number = id.leader_id.term * 1000 + id.index;
    StreamId::new(GROUP, u32::try_from(number).unwrap())
}

fn no_streams() -> SharedState {
    let lease_max = LeaseLength::from_millis(1000).unwrap();
    SharedState::new(GroupState::new(lease_max, 0, DiskBudget::for_snapshots()))
}

/// Journal written by the first process.
struct Journal {
    disk: SimDisk,
    wal: Wal,
    store: LogStore,
    writer: WalWriter,
}

impl Journal {
    fn new() -> Self {
        let disk = SimDisk::new();
        let (wal, writer) = Wal::open(Arc::new(disk.clone()), 1, OPTIONS).unwrap();
        let store = LogStore::new(wal.clone(), Flushed::default(), GROUP, ColdReads::Inline);
        Self {
            disk,
            wal,
            store,
            writer,
        }
    }

    async fn append(&mut self, term: u64, indices: Range<u64>) {
        let entry = |index| {
            let create = Create::new(stream_of(at(term, index)), TenantId::new(1));
            let mut batch = BatchWriter::new();
            batch.push(&convert::call_to_wire(&Call::Create(create)));
            Entry::new(at(term, index), EntryPayload::Normal(batch.finish()))
        };
        let entries: Vec<_> = indices.map(entry).collect();
        self.store.append(entries, IOFlushed::noop()).await.unwrap();
    }

    async fn commit(&mut self, upto: LogId) {
        self.store.save_committed(Some(upto)).await.unwrap();
    }

    async fn truncate_after(&mut self, last: LogId) {
        self.store.truncate_after(Some(last)).await.unwrap();
    }

    /// Starts the next process, which has recovered the journal but not restored the group.
    fn read_by_next(mut self) -> Next {
        self.wal.close();
        while self.writer.write_queued().unwrap() != Wrote::Nothing {}
        self.disk.freeze();
        let disk = Arc::new(self.disk.reopen());
        let (files, state) = (SnapshotFiles::for_tests(disk.clone(), GROUP), no_streams());
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
        let mut replay = Replay::default();
        let applier = Applier::new(state.clone(), Arc::clone(&clock));
        replay.begin(&files, applier).unwrap();
        let (wal, writer) = Wal::open_with_listener(disk, 1, OPTIONS, &mut replay).unwrap();
        let store = LogStore::new(wal, Flushed::default(), GROUP, ColdReads::Inline);
        Next {
            machine: StateMachine::new(state.clone(), clock, store, files),
            state,
            _writer: writer,
        }
    }
}

struct Next {
    state: SharedState,
    machine: StateMachine,
    _writer: WalWriter,
}

impl Next {
    /// Whether exactly these entries were applied.
    fn has_applied(&self, entries: &[LogId]) -> bool {
        let state = self.state.lock();
        let applied = entries.iter().all(|id| state.table.stream(stream_of(*id)).is_some());
        applied && state.table.streams().count() == entries.len() && state.applied == entries.last().copied()
    }
}

#[tokio::test]
async fn only_entries_covered_by_a_later_mark_are_applied_during_recovery() {
    let mut journal = Journal::new();
    journal.append(1, 0..3).await;
    journal.commit(at(1, 1)).await;
    journal.append(1, 3..6).await;
    journal.commit(at(1, 3)).await;
    journal.append(1, 6..7).await;
    let mut next = journal.read_by_next();
    let committed = [at(1, 0), at(1, 1), at(1, 2), at(1, 3)];
    assert!(next.has_applied(&committed));
    next.machine.restore().await.unwrap();
    assert!(next.has_applied(&committed), "nothing is applied twice");
}

#[tokio::test]
async fn an_entry_replaced_before_its_commit_is_never_applied() {
    let mut journal = Journal::new();
    journal.append(1, 0..4).await;
    journal.commit(at(1, 1)).await;
    journal.truncate_after(at(1, 1)).await;
    journal.append(2, 2..5).await;
    journal.commit(at(2, 3)).await;
    let mut next = journal.read_by_next();
    let committed = [at(1, 0), at(1, 1), at(2, 2), at(2, 3)];
    assert!(next.has_applied(&committed));
    next.machine.restore().await.unwrap();
    assert!(next.has_applied(&committed));
}

#[tokio::test]
async fn a_mark_applies_nothing_unless_exactly_its_entry_is_there() {
    let mut journal = Journal::new();
    journal.append(1, 0..3).await;
    journal.commit(at(2, 2)).await;
    assert!(journal.read_by_next().has_applied(&[]));
}

#[tokio::test]
async fn a_journal_without_exactly_the_entry_of_its_mark_is_refused() {
    for named in [at(2, 2), at(1, 7)] {
        let mut journal = Journal::new();
        journal.append(1, 0..3).await;
        journal.commit(named).await;
        let refused = journal.read_by_next().machine.restore().await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(&format!("entry {}", named.index)), "{refused}");
    }
}

#[tokio::test]
async fn a_journal_that_lost_or_replaced_a_committed_entry_is_refused() {
    for replaced in [false, true] {
        let mut journal = Journal::new();
        journal.append(1, 0..4).await;
        journal.commit(at(1, 3)).await;
        journal.truncate_after(at(1, 1)).await;
        if replaced {
            journal.append(2, 2..6).await;
            journal.commit(at(2, 5)).await;
        }
        let refused = journal.read_by_next().machine.restore().await;
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("entry 3"), "{refused}");
    }
}

#[test]
fn the_group_with_the_most_entries_waiting_for_a_mark_is_left_out_when_the_shared_limit_is_exceeded() {
    let mut replay = Replay::default();
    let [more, less] = [0, 1].map(GroupId::new);
    for group in [more, less] {
        let applier = Applier::new(no_streams(), Arc::new(ManualClock::new()));
        let files = SnapshotFiles::for_tests(Arc::new(SimDisk::new()), group);
        replay.begin(&files, applier).unwrap();
    }
    // Each group alone would stay below the limit.
    let payload = EntryPayload::Normal(Batch(Bytes::from(vec![0; WAITING_BYTES_MAX / 8])));
    let body = stored::encode_entry(&Entry::new(at(1, 0), payload), &Formats::default());
    (0..5).for_each(|index| replay.entry(more, index, &body));
    (0..4).for_each(|index| replay.entry(less, index, &body));
    let waiting = [more, less].map(|group| replay.0[&group].waiting.len());
    assert_eq!(waiting, [0, 4]);
}
