//! openraft's state machine of one group: applies committed entries to the group's streams.
//! Entries are applied in order, each once. An entry that this version cannot read stops the group and is never
//! skipped. After a restart the group has the state of its newest snapshot and the committed entries after it, or it
//! does not start. `group/ingress` answers the callers.

use std::io;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::storage::{
    EntryResponder, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine, Snapshot,
};
use tenure_types::{Clock, GroupId};
use tokio::sync::Mutex;

use super::applier::Applier;
use super::group_snapshot::{
    BuiltSnapshot, CapturedState, GroupSnapshot, Meta, Received, SnapshotError, SnapshotFiles,
};
use super::log_store::LogStore;
use super::types::{Applied, LeaderId, LogId, Membership, StoredMembership, TypeConfig};
use crate::group::state::SharedState;

/// State machine of one group.
pub(crate) struct StateMachine {
    state: SharedState,
    applier: Applier,
    snapshots: Snapshots,
}

/// Makes and replaces the snapshot of a group.
#[derive(Clone)]
struct Snapshots {
    state: SharedState,
    clock: Arc<dyn Clock>,
    journal: LogStore,
    files: SnapshotFiles,
    /// Held while a snapshot becomes the current one. One made on this node and a received one may be ready at the same
    /// time.
    replacing: Arc<Mutex<()>>,
}

/// Snapshot in the form that openraft passes around.
pub(crate) enum SnapshotData {
    /// Current snapshot of a node.
    Current(Arc<GroupSnapshot>),
    /// Snapshot received from another node, complete on this disk.
    Received(Box<Received>),
    /// No snapshot could be made.
    Nothing,
}

impl StateMachine {
    /// Creates the state machine. Snapshots are made from `journal` and stored in `files`.
    pub(crate) fn new(state: SharedState, clock: Arc<dyn Clock>, journal: LogStore, files: SnapshotFiles) -> Self {
        let applier = Applier::new(state.clone(), Arc::clone(&clock)).in_formats(journal.formats());
        let snapshots = Snapshots {
            state: state.clone(),
            clock,
            journal,
            files,
            replacing: Arc::default(),
        };
        Self {
            state,
            applier,
            snapshots,
        }
    }

    /// Applies all entries that are known to be committed, from where [`Replay`](super::replay::Replay) stopped.
    /// openraft would do this, too, but reads 64 whole entries at once for it, up to half a GiB. It continues after the
    /// last entry applied here.
    pub(crate) async fn restore(&mut self) -> io::Result<()> {
        let mut journal = self.snapshots.journal.clone();
        let (covered, applied) = {
            let state = self.state.lock();
            let covered = state.snapshot.as_ref().and_then(|snapshot| snapshot.last());
            (covered, state.applied)
        };
        if let Some(purged) = journal.get_log_state().await?.last_purged_log_id
            && covered.is_none_or(|covered| covered < purged)
        {
            let (group, file) = (self.snapshots.files.identity.group, self.snapshots.files.name());
            let purged = purged.index;
            return Err(SnapshotError::Lost { group, purged, file }.into());
        }
        if let Some(covered) = covered {
            journal.continue_after(covered).await?;
        }
        if let Some(applied) = applied.filter(|applied| Some(*applied) > covered) {
            self.check_journal_has(applied).await?;
        }
        let committed = journal.read_committed().await?;
        let Some(committed) = committed.filter(|committed| Some(*committed) > applied) else {
            return Ok(());
        };
        self.check_journal_has(committed).await?;
        let begin = applied.map_or(0, |applied| applied.index + 1);
        let entries = journal.entries_stream(begin..=committed.index).await;
        self.apply(Box::pin(entries.map_ok(|entry| (entry, None)))).await
    }

    /// Checks that the journal contains this committed entry, which was applied during recovery or will be applied
    /// next. The entry stands for all entries before it.
    async fn check_journal_has(&self, committed: LogId) -> io::Result<()> {
        let found = self.snapshots.journal.entries(committed.index..committed.index + 1, 0);
        if found.await?.first().is_some_and(|entry| entry.log_id == committed) {
            return Ok(());
        }
        let (group, entry) = (self.snapshots.files.identity.group, committed.index);
        Err(io::Error::other(CommittedEntryLost { group, entry }))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let state = self.state.lock();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let answers = self.applier.apply(&entry)?;
            if let Some(responder) = responder {
                responder.send(Applied(answers));
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        Builder(self.snapshots.clone())
    }

    /// Installs a snapshot whose records are already synced on this disk. Otherwise the node could vote on the basis of
    /// data that it does not have.
    async fn install_snapshot(&mut self, _meta: &Meta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let (files, cold_reads) = (self.snapshots.files.clone(), self.snapshots.journal.cold_reads());
        let received = match snapshot {
            SnapshotData::Received(received) => *received,
            // Snapshot from the folder of another node.
            SnapshotData::Current(current) => {
                let files = files.clone();
                cold_reads.run(move || files.copy(&current)).await??
            }
            SnapshotData::Nothing => return Err(io::ErrorKind::NotFound.into()),
        };
        let (contents, made) = received.into_parts();
        self.applier.check_quorum(&contents)?;
        let _guard = self.snapshots.replacing.lock().await;
        let snapshot = cold_reads.run(move || files.place(made)).await??;
        self.applier.install(contents, snapshot);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<LeaderId, Membership, SnapshotData>>, io::Error> {
        let snapshot = self.state.lock().snapshot.clone();
        Ok(snapshot.map(to_openraft))
    }
}

fn to_openraft(snapshot: Arc<GroupSnapshot>) -> Snapshot<LeaderId, Membership, SnapshotData> {
    Snapshot {
        meta: snapshot.meta().clone(),
        snapshot: SnapshotData::Current(snapshot),
    }
}

/// The journal has lost or replaced an entry that it had recorded as committed. This can only be damage or a bug.
#[derive(Debug, thiserror::Error)]
#[error("the journal of {group} has lost or replaced entry {entry}, which it had recorded as committed")]
struct CommittedEntryLost {
    group: GroupId,
    entry: u64,
}

/// Makes one snapshot. Notifies the requester when it is dropped.
pub(crate) struct Builder(Snapshots);

impl Drop for Builder {
    fn drop(&mut self) {
        self.0.state.lock().attempted.notify_one();
    }
}

impl Snapshots {
    /// Makes a snapshot. Returns `None` if a newer one was received meanwhile.
    async fn make(&self) -> Result<Option<Arc<GroupSnapshot>>, SnapshotError> {
        // 1. Write and sync the file next to the current one. 2. Make it the current one, durably. 3. Point the index
        //    at it.
        // Entries are purged only after that, by the requester. A crash before 2 leaves a file that the next attempt
        // overwrites. A crash before the purge leaves a journal that is longer than necessary.
        let cold_reads = self.journal.cold_reads();
        let captured = self.state.lock().capture();
        let before = captured.before.as_ref().and_then(|before| before.last());
        let mut made = match self.build(captured).await {
            Ok(made) => made,
            // A newer snapshot was received, and the entries to copy were purged.
            Err(_) if self.is_overtaken(before) => return Ok(None),
            Err(error) => return Err(error),
        };
        let _guard = self.replacing.lock().await;
        if made.last() <= self.state.lock().snapshot.as_ref().and_then(|current| current.last()) {
            return Ok(None);
        }
        let (files, runs) = (self.files.clone(), std::mem::take(&mut made.runs));
        let placed = cold_reads.run(move || files.place(made)).await;
        let snapshot = Arc::new(placed.map_err(SnapshotError::Journal)??);
        self.state.lock().replace_snapshot(Arc::clone(&snapshot), runs);
        Ok(Some(snapshot))
    }

    async fn build(&self, captured: CapturedState) -> Result<BuiltSnapshot, SnapshotError> {
        let (files, journal, made_at) = (self.files.clone(), self.journal.clone(), self.clock.wall());
        let built = self
            .journal
            .cold_reads()
            .run(move || files.build(captured, &journal, made_at));
        built.await.map_err(SnapshotError::Journal)?
    }

    /// Whether a newer snapshot was received since the one up to `before` was the current one.
    fn is_overtaken(&self, before: Option<LogId>) -> bool {
        let newest = self.state.lock().snapshot.as_ref().and_then(|current| current.last());
        newest > before
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    /// Makes a snapshot. An error stops the group, and with it the node. This is intended for damage: a leader that can
    /// never shorten its journal would refuse writes forever once it reaches its cap, although other nodes have space.
    /// If only disk space is missing, the group keeps its entries, and openraft gets an empty snapshot, which has no
    /// effect.
    async fn build_snapshot(&mut self) -> Result<Snapshot<LeaderId, Membership, SnapshotData>, io::Error> {
        match self.0.make().await {
            Ok(Some(snapshot)) => return Ok(to_openraft(snapshot)),
            Ok(None) => {}
            Err(error) if !error.is_no_space() => return Err(error.into()),
            Err(error) => {
                let error: &dyn std::error::Error = &error;
                tracing::warn!(group = %self.0.files.identity.group, error, "not enough disk space for a group snapshot");
            }
        }
        Ok(Snapshot {
            meta: Meta::default(),
            snapshot: SnapshotData::Nothing,
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;
    use openraft::storage::IOFlushed;
    use tenure_log::ManualClock;
    use tenure_log_storage::fault::SimDisk;
    use tenure_log_storage::{Disk, Wal, WalOptions};
    use tenure_types::LeaseLength;

    use super::super::log_store::{ColdReads, Flushed};
    use super::super::types::Entry;
    use super::*;
    use crate::disk_budget::DiskBudget;
    use crate::group::state::GroupState;

    #[tokio::test]
    async fn after_a_restart_all_committed_entries_are_applied_before_openraft_starts() {
        let options = WalOptions {
            segment_bytes: 1 << 20,
            ..WalOptions::default()
        };
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let (wal, _writer) = Wal::open(Arc::clone(&disk), 1, options).unwrap();
        let mut journal = LogStore::new(wal, Flushed::default(), GroupId::new(0), ColdReads::Inline);
        let at = |index| LogId::new(LeaderId { term: 1, node_id: 1 }, index);
        let entries = (0..100).map(|index| Entry::new(at(index), EntryPayload::Blank));
        journal.append(entries, IOFlushed::noop()).await.unwrap();
        journal.save_committed(Some(at(90))).await.unwrap();
        let lease_max = LeaseLength::from_millis(1000).unwrap();
        let state = SharedState::new(GroupState::new(lease_max, 0, DiskBudget::for_snapshots()));
        let files = SnapshotFiles::for_tests(disk, GroupId::new(0));
        let mut state_machine = StateMachine::new(state, Arc::new(ManualClock::new()), journal, files);
        state_machine.restore().await.unwrap();
        assert_eq!(state_machine.applied_state().await.unwrap().0, Some(at(90)));
    }
}
