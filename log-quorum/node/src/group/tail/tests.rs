//! Tests of readers with a journal that caches only a few records.

use std::pin::pin;
use std::sync::Mutex;

use futures::FutureExt;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use tenure_log_protocol::{Append, Call, Create, Draft, EngineVersion, Fence};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::fault::hooked::{self, Hooked};
use tenure_log_storage::{Wal, WalOptions, WalWriter, Wrote};
use tenure_types::{BootTime, Epoch, GroupId, Incarnation, LeaseLength, NodeId, Owner, TenantId, WallTime};

use super::*;
use crate::convert;
use crate::disk_budget::DiskBudget;
use crate::group::state::GroupState;
use crate::raft::format::Formats;
use crate::raft::log_store::{ColdReads, Flushed};
use crate::raft::stored::{self, BatchWriter};
use crate::raft::types::{Entry, LeaderId, LogId};

const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
const RECORD_BYTES: usize = 1000;

/// Function that is called on every read from the disk.
type OnRead = Arc<Mutex<Option<Box<dyn FnMut() + Send>>>>;

/// Group on one node, without Raft.
struct Node {
    on_read: OnRead,
    journal: LogStore,
    writer: WalWriter,
    state: SharedState,
    old_reads: Arc<OldReads>,
    /// Further call in each entry, which is not applied.
    padding: Option<Call>,
    entries: u64,
    chain: Chain,
}

impl Node {
    /// Creates a stream with this number of records. The newest ones are in memory.
    fn with_records(records: u64) -> Self {
        let on_read = OnRead::default();
        let called = Arc::clone(&on_read);
        let disk = Hooked::new(SimDisk::new(), move |call| {
            let mut on_read = called.lock().unwrap();
            if let (hooked::Call::Read, Some(on_read)) = (call, &mut *on_read) {
                on_read();
            }
        });
        let options = WalOptions {
            segment_bytes: 64 << 10,
            cache_bytes: 3 * RECORD_BYTES,
            ..WalOptions::default()
        };
        let (wal, writer) = Wal::open(Arc::new(disk), 1, options).unwrap();
        let lease_max = LeaseLength::from_millis(1000).unwrap();
        let mut node = Self {
            on_read,
            journal: LogStore::new(wal, Flushed::default(), GroupId::new(0), ColdReads::Inline),
            writer,
            state: SharedState::new(GroupState::new(lease_max, 0, DiskBudget::for_snapshots())),
            old_reads: Arc::new(OldReads::new(1)),
            padding: None,
            entries: 0,
            chain: Chain::start_of(STREAM),
        };
        node.commit(&Call::Create(Create::new(STREAM, TenantId::new(1))));
        node.commit(&Call::Fence(Fence::by_control_plane(
            STREAM,
            Epoch::NONE,
            Owner::new(NodeId::new(9), Incarnation::new(9).unwrap()),
            lease_max,
        )));
        (1..=records).for_each(|lsn| node.append(lsn));
        node
    }

    fn append(&mut self, lsn: u64) {
        let append = self.appending(lsn);
        self.chain = append.records[0].chain;
        self.commit(&Call::Append(append));
    }

    fn appending(&self, lsn: u64) -> Append {
        let draft = Draft {
            epoch: Epoch::new(1),
            incarnation: Incarnation::new(9).unwrap(),
            written_at: WallTime::from_unix_millis(1),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from(format!("{lsn:.>RECORD_BYTES$}")),
        };
        let record = draft.close(Lsn::new(lsn).unwrap(), self.chain);
        Append {
            stream: STREAM,
            epoch: Epoch::new(1),
            incarnation: Incarnation::new(9).unwrap(),
            under_lease: true,
            prev_lsn: Lsn::new(lsn - 1),
            records: vec![record],
        }
    }

    fn commit(&mut self, call: &Call) {
        let mut batch = BatchWriter::new();
        for call in [call].into_iter().chain(&self.padding) {
            batch.push(&convert::call_to_wire(call));
        }
        let batch = batch.finish();
        let frame = stored::frames(&batch, &Formats::default()).unwrap()[0].offset;
        let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, self.entries);
        let entry = Entry::new(log_id, EntryPayload::Normal(batch));
        let appended = self.journal.append([entry], IOFlushed::noop()).now_or_never();
        appended.unwrap().unwrap();
        while self.writer.write_queued().unwrap() != Wrote::Nothing {}
        self.state
            .lock()
            .apply(call, self.entries, frame, BootTime::from_nanos(0));
        self.entries += 1;
    }

    fn reader(&self, from: u64) -> Reader {
        let (journal, state) = (self.journal.clone(), self.state.clone());
        Reader::new(
            journal,
            state,
            Arc::clone(&self.old_reads),
            STREAM,
            Lsn::new(from).unwrap(),
        )
    }
}

/// Returns the first position and the number of records of the next batch, if there is one without waiting.
fn given(reader: &mut Reader) -> Option<(u64, usize)> {
    let batch = reader.next_batch().now_or_never()?.unwrap();
    Some((batch.first.get(), batch.records.len()))
}

#[test]
fn reading_old_records_does_not_hold_the_lock_of_the_state() {
    let node = Node::with_records(50);
    let reads = Arc::new(Mutex::new(0));
    let (counted, state) = (Arc::clone(&reads), node.state.clone());
    *node.on_read.lock().unwrap() = Some(Box::new(move || {
        assert!(!state.is_locked());
        *counted.lock().unwrap() += 1;
    }));
    assert_eq!(given(&mut node.reader(1)), Some((1, 50)));
    assert!(*reads.lock().unwrap() > 0);
}

#[test]
fn reading_from_memory_does_not_wait_for_readers_of_old_records() {
    let node = Node::with_records(50);
    let (mut behind, mut next, mut there) = (node.reader(1), node.reader(1), node.reader(50));
    let permit = node.old_reads.permits.try_acquire().unwrap();
    assert_eq!(given(&mut behind), None);
    assert_eq!(given(&mut there), Some((50, 1)));
    drop(permit);
    assert_eq!(given(&mut behind), Some((1, 50)));
    assert_eq!(given(&mut next), Some((1, 50)));
}

#[test]
fn a_batch_ends_at_the_first_record_that_is_not_in_memory_or_does_not_fit() {
    let node = Node::with_records(1000);
    let mut reader = node.reader(1);
    let mut next = 1;
    while next <= 1000 {
        let (first, records) = given(&mut reader).unwrap();
        assert_eq!(first, next);
        assert!(records <= TAIL_BATCH_RECORDS_MAX);
        next += records as u64;
    }
    assert_eq!(given(&mut reader), None, "it waits for more");
}

#[test]
fn a_readers_first_batch_is_small_and_each_may_be_twice_the_previous_one() {
    let node = Node::with_records(800);
    let mut reader = node.reader(1);
    let payload_bytes = [(); 4].map(|()| given(&mut reader).unwrap().1 * RECORD_BYTES);
    let is_full = |(bytes, max)| bytes <= max && bytes + RECORD_BYTES > max;
    assert!(is_full((payload_bytes[0], FIRST_BATCH_PAYLOAD_BYTES)));
    assert!(is_full((payload_bytes[1], 2 * FIRST_BATCH_PAYLOAD_BYTES)));
    assert_eq!(
        payload_bytes[2..],
        [TAIL_BATCH_RECORDS_MAX * RECORD_BYTES; 2],
        "limited by the number of records"
    );
    assert_eq!(given(&mut node.reader(1)).unwrap().1 * RECORD_BYTES, payload_bytes[0]);
}

#[test]
fn a_neighbour_waits_for_only_one_reader_of_old_records_of_a_tenant() {
    let node = Node::with_records(50);
    let permit = node.old_reads.permits.try_acquire().unwrap();
    let (mut first, mut second) = (node.reader(1), node.reader(1));
    let (mut first, mut second) = (pin!(first.next_batch()), pin!(second.next_batch()));
    let mut neighbour = pin!(node.old_reads.acquire(Some(TenantId::new(2))));
    assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
    assert!(neighbour.as_mut().now_or_never().is_none());
    drop(permit);
    assert!(first.now_or_never().is_some());
    assert!(second.as_mut().now_or_never().is_none());
    assert!(neighbour.now_or_never().is_some());
    assert!(second.now_or_never().is_some());
}

#[test]
fn a_batch_of_small_records_in_large_entries_is_read_in_several_turns() {
    let mut node = Node::with_records(0);
    let mut padding = node.appending(1);
    padding.records[0].payload = vec![0; TURN_BYTES / 40].into();
    node.padding = Some(Call::Append(padding));
    (1..=50).for_each(|lsn| node.append(lsn));
    let permit = node.old_reads.permits.try_acquire().unwrap();
    let mut reader = node.reader(1);
    let mut batch = pin!(reader.next_batch());
    let mut neighbour = pin!(node.old_reads.acquire(Some(TenantId::new(2))));
    assert!(batch.as_mut().now_or_never().is_none() && neighbour.as_mut().now_or_never().is_none());
    drop(permit);
    assert!(batch.as_mut().now_or_never().is_none());
    assert!(neighbour.now_or_never().is_some());
    assert_eq!(batch.now_or_never().unwrap().unwrap().records.len(), 50);
}
