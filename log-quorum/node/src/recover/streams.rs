//! Streams of one group on a survivor.
//! They include every entry of the journal, committed or not, because the survivor commits all of them once it is the
//! only voter.

use std::collections::BTreeMap;
use std::io;

use tenure_log_protocol::{Call, Stream, StreamTable};
use tenure_types::{LeaseLength, Lsn, Owner, StreamId, TenantId, WallTime};

use crate::convert;
use crate::group::records;
use crate::raft::format::Formats;
use crate::raft::group_snapshot::{Contents, GroupSnapshot, SnapshotError};
use crate::raft::stored::{self, BatchWriter};
use crate::raft::types::Batch;

/// Streams of one group, with the time of their newest records.
pub(super) struct Streams {
    table: StreamTable,
    /// Time of the newest record of each stream.
    written_at: BTreeMap<StreamId, WallTime>,
}

/// End of one shard's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SurvivedStream {
    /// Stream of the shard.
    pub stream: StreamId,
    /// Tenant that owns the stream.
    pub tenant: TenantId,
    /// Position of the last record.
    pub tail: Option<Lsn>,
    /// Time of the last record, by the clock of the shard's owner.
    pub written_at: Option<WallTime>,
}

impl Streams {
    /// Creates an empty table, for a quorum with this longest lease.
    pub(super) fn new(lease_max: LeaseLength) -> Self {
        Self {
            table: StreamTable::new(lease_max),
            written_at: BTreeMap::new(),
        }
    }

    /// Reads the streams of a group snapshot, and the blocks with their newest records.
    pub(super) fn of(snapshot: &GroupSnapshot, contents: Contents) -> Result<Self, SnapshotError> {
        // The map retains the last run of each stream.
        let newest: BTreeMap<_, _> = contents.runs.into_iter().collect();
        let mut by_block: BTreeMap<u32, Vec<_>> = BTreeMap::new();
        for (stream, run) in newest {
            by_block.entry(run.block).or_default().push((stream, run));
        }
        let mut written_at = BTreeMap::new();
        for (block, runs) in by_block {
            let block = snapshot.records(block)?;
            for (stream, run) in runs {
                let last = records::in_block(&block, stream, &run).pop();
                written_at.extend(last.map(|record| (stream, record.written_at)));
            }
        }
        let table = contents.table;
        Ok(Self { table, written_at })
    }

    /// Applies the calls of the next entry. `formats` are those of the group.
    pub(super) fn apply(&mut self, batch: &Batch, formats: &Formats) -> io::Result<()> {
        for frame in stored::frames(batch, formats)? {
            let call = convert::call_from_wire(&frame.call).map_err(io::Error::other)?;
            let before = self.tail(call.stream());
            self.table.apply(&call);
            if let Call::Append(append) = &call
                && self.tail(append.stream) > before
            {
                let last = append.records.last();
                self.written_at
                    .extend(last.map(|record| (append.stream, record.written_at)));
            }
        }
        Ok(())
    }

    /// Returns all streams but the internal ones, by id.
    pub(super) fn survived(&self) -> impl Iterator<Item = SurvivedStream> {
        let streams = self.table.streams().filter(|stream| !stream.id().is_internal());
        streams.map(move |stream| SurvivedStream {
            stream: stream.id(),
            tenant: stream.tenant(),
            tail: stream.tail(),
            written_at: self.written_at.get(&stream.id()).copied(),
        })
    }

    /// Returns the fences that end every epoch.
    pub(super) fn fences_after_loss(&self, no_owner: Owner) -> Batch {
        let mut batch = BatchWriter::new();
        for fence in self.table.fences_after_loss(no_owner) {
            batch.push(&convert::call_to_wire(&Call::Fence(fence)));
        }
        batch.finish()
    }

    fn tail(&self, stream: StreamId) -> Option<Lsn> {
        self.table.stream(stream).and_then(Stream::tail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use tenure_log_protocol::{Append, Chain, Create, Draft, EngineVersion, Fence};
    use tenure_types::{Epoch, GroupId, Incarnation, NodeId};

    const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
    const LEASE: LeaseLength = LeaseLength::from_millis(1000).unwrap();
    const OWNER: Owner = Owner::new(NodeId::new(1), Incarnation::new(7).unwrap());

    fn batch(calls: &[Call]) -> Batch {
        let mut batch = BatchWriter::new();
        calls.iter().for_each(|call| batch.push(&convert::call_to_wire(call)));
        batch.finish()
    }

    fn create(number: u32) -> Call {
        Call::Create(Create::new(StreamId::new(GroupId::new(0), number), TenantId::new(5)))
    }

    fn fence() -> Call {
        Call::Fence(Fence::by_control_plane(STREAM, Epoch::NONE, OWNER, LEASE))
    }

    /// Append of the first records of the stream, written a second apart.
    fn append(records: u64) -> Call {
        let mut chain = Chain::start_of(STREAM);
        let mut closed = Vec::new();
        for (lsn, second) in Lsn::all_after(None).zip(1..=records) {
            let draft = Draft {
                epoch: Epoch::new(1),
                incarnation: OWNER.incarnation,
                written_at: WallTime::from_unix_millis(second * 1000),
                engine_version: EngineVersion::new(1),
                payload: Bytes::from_static(b"v"),
            };
            let record = draft.close(lsn, chain);
            chain = record.chain;
            closed.push(record);
        }
        Call::Append(Append {
            stream: STREAM,
            epoch: Epoch::new(1),
            incarnation: OWNER.incarnation,
            under_lease: true,
            prev_lsn: None,
            records: closed,
        })
    }

    #[test]
    fn each_stream_ends_with_its_last_record_and_recovery_fences_every_owner() {
        let mut streams = Streams::new(LEASE);
        // The last append is a late duplicate.
        let calls = [create(1), create(2), fence(), append(2), append(3), append(1)];
        streams.apply(&batch(&calls), &Formats::default()).unwrap();
        let survived: Vec<_> = streams.survived().collect();
        let ends = survived
            .iter()
            .map(|of| (of.stream.number(), Lsn::count(of.tail), of.written_at));
        let third = WallTime::from_unix_millis(3000);
        assert!(ends.eq([(1, 3, Some(third)), (2, 0, None)]), "{survived:?}");

        let no_owner = Owner {
            incarnation: Incarnation::new(9).unwrap(),
            ..OWNER
        };
        streams
            .apply(&streams.fences_after_loss(no_owner), &Formats::default())
            .unwrap();
        for stream in streams.table.streams() {
            let current = stream.ownership().unwrap();
            assert_eq!((current.epoch.losses(), current.owner), (1, no_owner));
        }
    }
}
