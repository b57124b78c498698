//! Tests of making, replacing, losing and copying group snapshots on simulated disks, with the real journal and state
//! machine.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures::{FutureExt, StreamExt};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use tenure_log::{ManualClock, TailError};
use tenure_log_protocol::{Append, Call, Chain, Create, Draft, EngineVersion, Fence, Record, StreamPoint, Trim};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{QuorumId, Wal, WalOptions, WalWriter};
use tenure_types::{BootTime, Clock, Epoch, Incarnation, LeaseLength, NodeId, Owner, TenantId};

use super::*;
use crate::convert;
use crate::group::state::{GroupState, SharedState};
use crate::group::tail::{OldReads, Reader};
use crate::raft::applier::Applier;
use crate::raft::format::Format;
use crate::raft::log_store::{ColdReads, Flushed};
use crate::raft::replay::Replay;
use crate::raft::snapshot_parts::Sending;
use crate::raft::state_machine::{SnapshotData, StateMachine};
use crate::raft::stored::{self, BatchWriter};
use crate::raft::types::Voter;
use crate::raft::types::{Entry, Membership, StoredMembership};

const GROUP: GroupId = GroupId::new(0);

fn stream(number: u32) -> StreamId {
    StreamId::new(GROUP, number)
}

fn files(disk: &SimDisk) -> SnapshotFiles {
    SnapshotFiles::for_tests(Arc::new(disk.clone()), GROUP)
}

/// Group on one node, without Raft.
struct Node {
    disk: SimDisk,
    writer: WalWriter,
    journal: LogStore,
    state: SharedState,
    machine: StateMachine,
}

/// Expected content of the streams.
#[derive(Default)]
struct Written {
    entries: u64,
    records: BTreeMap<StreamId, Vec<Record>>,
}

impl Node {
    /// Opens the disk and restores the group.
    async fn start(disk: SimDisk) -> Result<Self, io::Error> {
        let options = WalOptions {
            segment_bytes: 64 << 10,
            cache_bytes: 0,
            ..WalOptions::default()
        };
        let lease_max = LeaseLength::from_millis(1000).unwrap();
        let state = SharedState::new(GroupState::new(lease_max, 0, DiskBudget::for_snapshots()));
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new());
        let mut replay = Replay::default();
        replay.begin(&files(&disk), Applier::new(state.clone(), Arc::clone(&clock)))?;
        let (wal, writer) = Wal::open_with_listener(Arc::new(disk.clone()), 1, options, &mut replay).unwrap();
        let journal = LogStore::new(wal, Flushed::default(), GROUP, ColdReads::Inline);
        let mut machine = StateMachine::new(state.clone(), clock, journal.clone(), files(&disk));
        machine.restore().await?;
        Ok(Self {
            disk,
            writer,
            journal,
            state,
            machine,
        })
    }

    /// Starts the next process on the same disk.
    async fn restart(self) -> Result<Self, io::Error> {
        let disk = self.disk.clone();
        drop(self);
        disk.freeze();
        Self::start(disk.reopen()).await
    }

    async fn commit(&mut self, written: &mut Written, calls: &[Call]) {
        let mut batch = BatchWriter::new();
        calls.iter().for_each(|call| batch.push(&convert::call_to_wire(call)));
        let entry = Entry::new(at(written.entries), EntryPayload::Normal(batch.finish()));
        written.entries += 1;
        self.journal.append([entry.clone()], IOFlushed::noop()).await.unwrap();
        self.journal.save_committed(Some(entry.log_id)).await.unwrap();
        self.write();
        let entries = futures::stream::iter([Ok((entry, None))]);
        self.machine.apply(entries).await.unwrap();
    }

    fn write(&mut self) {
        while self.writer.write_queued().unwrap() != tenure_log_storage::Wrote::Nothing {}
    }

    /// Makes a snapshot and purges the entries that it covers.
    async fn purge(&mut self) -> Arc<GroupSnapshot> {
        let mut builder = self.machine.get_snapshot_builder().await;
        let built = builder.build_snapshot().await.unwrap();
        let SnapshotData::Current(snapshot) = built.snapshot else {
            unreachable!("a snapshot was made");
        };
        self.journal.purge(snapshot.last().unwrap()).await.unwrap();
        self.write();
        snapshot
    }

    /// Reads all records of a stream after its trim point.
    async fn read(&self, id: StreamId) -> Vec<Record> {
        let (trim, tail) = {
            let state = self.state.lock();
            let stream = state.table.stream(id).unwrap();
            (stream.trim_point(), stream.tail())
        };
        let mut records = Vec::new();
        let from = Lsn::after(trim).unwrap();
        let old_reads = Arc::new(OldReads::new(1));
        let mut reader = Reader::new(self.journal.clone(), self.state.clone(), old_reads, id, from);
        while Lsn::count(trim) + (records.len() as u64) < Lsn::count(tail) {
            records.extend(reader.next_batch().await.unwrap().records);
        }
        records
    }

    async fn assert_holds(&self, written: &Written) {
        for (id, records) in &written.records {
            let trim = self.state.lock().table.stream(*id).unwrap().trim_point();
            let kept = &records[usize::try_from(Lsn::count(trim)).unwrap()..];
            assert_eq!(self.read(*id).await, kept, "{id}");
        }
    }
}

fn at(index: u64) -> LogId {
    LogId::new(LeaderId { term: 1, node_id: 1 }, index)
}

fn owner() -> Owner {
    Owner::new(NodeId::new(9), Incarnation::new(9).unwrap())
}

impl Written {
    fn begin(&mut self, id: StreamId) -> [Call; 2] {
        self.records.insert(id, Vec::new());
        let create = Create::new(id, TenantId::new(1));
        let fence = Fence::by_control_plane(id, Epoch::NONE, owner(), LeaseLength::from_millis(1000).unwrap());
        [Call::Create(create), Call::Fence(fence)]
    }

    /// Append of the next `count` records. Sometimes repeats the previous record, like a resent append.
    fn append(&mut self, id: StreamId, count: usize, bytes: usize) -> Call {
        let records = self.records.get_mut(&id).unwrap();
        let resent = usize::from(count.is_multiple_of(2) && !records.is_empty());
        let begin = records.len() - resent;
        for _ in 0..count {
            let lsn = Lsn::new(records.len() as u64 + 1).unwrap();
            let chain = records.last().map_or(Chain::start_of(id), |record| record.chain);
            let draft = Draft {
                epoch: Epoch::new(1),
                incarnation: owner().incarnation,
                written_at: WallTime::from_unix_millis(lsn.get()),
                engine_version: EngineVersion::new(1),
                payload: Bytes::from(vec![u8::try_from(lsn.get() % 251).unwrap(); bytes]),
            };
            records.push(draft.close(lsn, chain));
        }
        Call::Append(Append {
            stream: id,
            epoch: Epoch::new(1),
            incarnation: owner().incarnation,
            under_lease: true,
            prev_lsn: Lsn::new(begin as u64),
            records: records[begin..].to_vec(),
        })
    }

    fn trim(&self, id: StreamId, upto: usize) -> Call {
        let records = &self.records[&id];
        let point = |lsn: usize| StreamPoint {
            lsn: Lsn::new(lsn as u64).unwrap(),
            chain: records[lsn - 1].chain,
        };
        Call::Trim(Trim {
            stream: id,
            upto: Lsn::new(upto as u64).unwrap(),
            newest: point(records.len()),
            second_newest: point(records.len() - 1),
            archived: None,
        })
    }
}

/// Writes two streams, the first with large records.
async fn written(node: &mut Node) -> Written {
    let mut written = Written::default();
    for number in [1, 2] {
        let calls = written.begin(stream(number));
        node.commit(&mut written, &calls).await;
    }
    write_more(node, &mut written).await;
    written
}

async fn write_more(node: &mut Node, written: &mut Written) {
    for count in 1..9 {
        let calls = [
            written.append(stream(1), count, 30_000),
            written.append(stream(2), count + 1, 10),
        ];
        node.commit(written, &calls).await;
    }
}

#[tokio::test]
async fn untrimmed_records_survive_purged_entries_and_restarts() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let mut written = written(&mut node).await;
    let trim = written.trim(stream(1), 17);
    node.commit(&mut written, &[trim]).await;
    let first = node.purge().await;
    assert!(first.blocks() > 4, "the test needs several blocks");
    assert_eq!(node.journal.first(), None);
    node.assert_holds(&written).await;

    write_more(&mut node, &mut written).await;
    node.assert_holds(&written).await;
    let mut node = node.restart().await.unwrap();
    node.assert_holds(&written).await;

    // Snapshot made from the previous one and newer entries. The previous one stays readable.
    let trim = written.trim(stream(1), 40);
    node.commit(&mut written, &[trim]).await;
    let before = node.state.lock().snapshot.clone().unwrap();
    let second = node.purge().await;
    assert!(second.last() > before.last() && before.records(before.blocks() - 1).is_ok());
    node.assert_holds(&written).await;
    let node = node.restart().await.unwrap();
    node.assert_holds(&written).await;
    assert_eq!(
        node.disk
            .names()
            .iter()
            .filter(|name| name.starts_with("group-"))
            .count(),
        1
    );
}

#[tokio::test]
async fn records_written_or_trimmed_while_a_snapshot_is_made_are_kept_or_stay_trimmed() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let mut written = written(&mut node).await;
    let captured = node.state.lock().capture();
    write_more(&mut node, &mut written).await;
    let trim = written.trim(stream(2), 20);
    node.commit(&mut written, &[trim]).await;
    let files = files(&node.disk);
    let made = files
        .build(captured, &node.journal, WallTime::from_unix_millis(1))
        .unwrap();
    let runs = made.runs.clone();
    let snapshot = Arc::new(files.place(made).unwrap());
    node.state.lock().replace_snapshot(Arc::clone(&snapshot), runs);
    node.journal.purge(snapshot.last().unwrap()).await.unwrap();
    node.write();
    node.assert_holds(&written).await;
    let node = node.restart().await.unwrap();
    node.assert_holds(&written).await;
}

#[tokio::test]
async fn a_purged_journal_with_a_damaged_or_missing_snapshot_is_refused_and_the_file_named() {
    type Harm = fn(&SimDisk);
    let harms: [Harm; 2] = [
        |disk| disk.flip_bit("group-0.snapshot", 5000),
        |disk| disk.remove("group-0.snapshot").unwrap(),
    ];
    for harm in harms {
        let mut node = Node::start(SimDisk::new()).await.unwrap();
        written(&mut node).await;
        node.purge().await;
        harm(&node.disk);
        let refused = node.restart().await.err().unwrap().to_string();
        assert!(refused.contains("group-0.snapshot"), "{refused}");
    }
}

#[tokio::test]
async fn a_damaged_record_is_never_served_and_each_read_of_it_is_counted() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let mut written = written(&mut node).await;
    let tail = |node: &Node| node.state.lock().table.stream(stream(1)).unwrap().tail().unwrap();
    let (snapshot, in_snapshot) = (node.purge().await, tail(&node));
    write_more(&mut node, &mut written).await;
    let in_journal = tail(&node);
    node.disk.flip_bit("group-0.snapshot", snapshot.bytes() - 100);
    let names = node.disk.names();
    let segments = names.iter().filter(|name| name.ends_with(".seg"));
    segments.for_each(|name| node.disk.flip_bit(name, 20_000));
    let damaged_reads = || node.state.lock().measure(WallTime::from_unix_millis(0)).damaged_reads;
    assert_eq!(damaged_reads(), 0);
    for (asked, lsn) in [(1, in_snapshot), (2, in_journal)] {
        let old_reads = Arc::new(OldReads::new(1));
        let mut reader = Reader::new(node.journal.clone(), node.state.clone(), old_reads, stream(1), lsn);
        assert!(matches!(reader.next_batch().await, Err(TailError::Interrupted(_))));
        assert_eq!(damaged_reads(), asked);
    }
}

#[tokio::test]
async fn a_snapshot_of_another_quorum_or_group_is_refused() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    written(&mut node).await;
    let snapshot = node.purge().await;
    let others = [(QuorumId::new(2), GROUP), (QuorumId::new(1), GroupId::new(1))];
    for (quorum, group) in others {
        let mut files = files(&node.disk);
        files.identity = GroupIdentity { quorum, group };
        let refused = files.copy(&snapshot);
        assert!(matches!(refused, Err(SnapshotError::Foreign { .. })));
        // Simulates a file copied from another folder.
        node.disk.rename("group-0.snapshot", &files.name()).unwrap();
        assert!(matches!(files.open(), Err(SnapshotError::Foreign { .. })));
        node.disk.rename(&files.name(), "group-0.snapshot").unwrap();
    }
}

#[tokio::test]
async fn a_snapshot_in_a_newer_format_is_refused_and_a_node_that_reads_it_writes_that_format() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    written(&mut node).await;
    let formats = Formats::up_to(Format::PRETENDED);
    stored::frames(&stored::beginning_of(Format::PRETENDED), &formats).unwrap();
    let mut captured = node.state.lock().capture();
    let members = Membership::new(vec![[1].into()], BTreeMap::from([(1, Voter::default())]));
    captured.meta.last_membership = StoredMembership::new(Some(at(0)), members.unwrap());
    let (files, journal) = (files(&node.disk), node.journal.clone().in_formats(&formats));
    let made = files.build(captured, &journal, WallTime::from_unix_millis(1)).unwrap();
    files.place(made).unwrap();

    let refused = io::Error::from(files.open().err().unwrap());
    assert_eq!(refused.kind(), io::ErrorKind::Unsupported);
    assert!(refused.to_string().contains("format version 2"), "{refused}");
    let newer = SnapshotFiles {
        formats: Formats::up_to(Format::PRETENDED),
        ..files
    };
    assert!(newer.open().is_ok());
    assert_eq!(newer.formats.written(), Format::PRETENDED);
}

#[tokio::test]
async fn a_snapshot_is_received_only_after_the_previous_file_is_removed_or_in_place() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    written(&mut node).await;
    let (files, snapshot) = (files(&node.disk), node.purge().await);
    // The callers have given up, but disk operations are still in progress.
    let receiving = files.receive(1).unwrap();
    assert!(matches!(files.receive(1), Err(SnapshotError::Busy)));
    drop(receiving);
    let received = files.copy(&snapshot).unwrap();
    assert!(matches!(files.receive(1), Err(SnapshotError::Busy)));
    files.place(received.into_parts().1).unwrap();
    drop(files.receive(1).unwrap());
    node.restart().await.unwrap();
}

#[tokio::test]
async fn damage_found_while_making_a_snapshot_is_an_error_but_a_full_disk_is_not() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    written(&mut node).await;
    node.disk.capacity_bytes(Some(0));
    let mut builder = node.machine.get_snapshot_builder().await;
    let built = builder.build_snapshot().await.unwrap();
    assert!(matches!(built.snapshot, SnapshotData::Nothing));
    node.disk.capacity_bytes(None);
    let names = node.disk.names();
    let segments = names.iter().filter(|name| name.ends_with(".seg"));
    segments.for_each(|name| node.disk.flip_bit(name, 20_000));
    assert!(
        builder.build_snapshot().await.is_err(),
        "the journal cannot be shortened"
    );
}

/// Clock that calls a function once, when a snapshot is labelled: after the state was captured, and before records are
/// copied.
struct Interrupted(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Clock for Interrupted {
    fn boot(&self) -> BootTime {
        BootTime::from_nanos(0)
    }

    fn wall(&self) -> WallTime {
        if let Some(meanwhile) = self.0.lock().unwrap().take() {
            meanwhile();
        }
        WallTime::from_unix_millis(2)
    }
}

#[tokio::test]
async fn entries_purged_by_a_newer_snapshot_while_one_is_made_are_not_damage() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let written = written(&mut node).await;
    let (files, state, mut journal) = (files(&node.disk), node.state.clone(), node.journal.clone());
    let newer = files.clone();
    let meanwhile = move || {
        let captured = state.lock().capture();
        let made = newer.build(captured, &journal, WallTime::from_unix_millis(1)).unwrap();
        let runs = made.runs.clone();
        let snapshot = Arc::new(newer.place(made).unwrap());
        state.lock().replace_snapshot(Arc::clone(&snapshot), runs);
        let purged = journal.purge(snapshot.last().unwrap()).now_or_never();
        purged.unwrap().unwrap();
    };
    let clock = Arc::new(Interrupted(Mutex::new(Some(Box::new(meanwhile)))));
    let mut machine = StateMachine::new(node.state.clone(), clock, node.journal.clone(), files);
    let built = machine.get_snapshot_builder().await.build_snapshot().await;
    assert!(matches!(built.unwrap().snapshot, SnapshotData::Nothing));
    node.write();
    node.assert_holds(&written).await;
}

#[tokio::test]
async fn an_incomplete_snapshot_is_not_made() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    written(&mut node).await;
    let mut captured = node.state.lock().capture();
    captured.index.trim(stream(2), Lsn::new(3).unwrap());
    let refused = files(&node.disk).build(captured, &node.journal, WallTime::from_unix_millis(1));
    let Err(SnapshotError::Incomplete { stream: lacking, .. }) = refused else {
        unreachable!("the first records are missing");
    };
    assert_eq!(lacking, stream(2));
}

#[tokio::test]
async fn the_sender_of_a_snapshot_is_notified_when_a_newer_one_replaces_it() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let mut written = written(&mut node).await;
    let sent = node.purge().await;
    let sending = Sending::new(Arc::clone(&sent), ColdReads::Inline);
    assert!(sending.replaced().now_or_never().is_none() && !sent.is_being_sent());
    let mut parts = Box::pin(sending.parts(wire::RaftCaller::default(), wire::RaftVote::default()));
    while parts.next().await.is_some() {}
    drop(parts);
    assert!(sent.is_being_sent(), "the voter has not confirmed the snapshot yet");
    write_more(&mut node, &mut written).await;
    node.purge().await;
    assert!(sending.replaced().now_or_never().is_some());
    drop(sending);
    assert!(!sent.is_being_sent());
}

#[tokio::test]
async fn an_installed_snapshot_replaces_the_nodes_state_and_the_journal_continues_after_it() {
    let mut node = Node::start(SimDisk::new()).await.unwrap();
    let mut written = written(&mut node).await;
    let snapshot = node.purge().await;

    // The node has uncommitted entries of another leader, beyond the end of the snapshot.
    let mut other = Node::start(SimDisk::new()).await.unwrap();
    let stale = |index| Entry::new(LogId::new(LeaderId { term: 0, node_id: 2 }, index), EntryPayload::Blank);
    let entries: Vec<_> = (0..written.entries + 5).map(stale).collect();
    other.journal.append(entries, IOFlushed::noop()).await.unwrap();
    other.write();
    let meta = snapshot.meta().clone();
    let installed = other.machine.install_snapshot(&meta, SnapshotData::Current(snapshot));
    installed.await.unwrap();
    other.assert_holds(&written).await;

    // The node stops before openraft has purged those entries.
    let mut other = other.restart().await.unwrap();
    assert_eq!(
        other.journal.get_log_state().await.unwrap().last_log_id,
        meta.last_log_id
    );
    other.assert_holds(&written).await;
    write_more(&mut other, &mut written).await;
    other.assert_holds(&written).await;
}
