//! Helpers for the tests: a table with one stream, and writers that close records and group them into appends.

use bytes::Bytes;
use tenure_log_protocol::*;
use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime};

pub(crate) const STREAM: StreamId = StreamId::new(GroupId::new(0), 17);

pub(crate) fn lease(millis: u32) -> LeaseLength {
    LeaseLength::from_millis(millis).unwrap()
}

pub(crate) fn lease_max() -> LeaseLength {
    lease(10_000)
}

pub(crate) fn new_incarnation(number: u64) -> Incarnation {
    Incarnation::new(number).unwrap()
}

pub(crate) fn owner(number: u64) -> Owner {
    Owner::new(NodeId::new(number), new_incarnation(number))
}

pub(crate) fn at(number: u64) -> Lsn {
    Lsn::new(number).unwrap()
}

pub(crate) fn create(stream: StreamId) -> Create {
    Create::new(stream, TenantId::new(1))
}

/// Creates a table with the empty stream [`STREAM`].
pub(crate) fn table() -> StreamTable {
    let mut table = StreamTable::new(lease_max());
    table.create(&create(STREAM)).unwrap();
    table
}

/// Creates a fence of the current epoch for `owner`, by the control plane.
pub(crate) fn fence_for(table: &StreamTable, owner: Owner) -> Fence {
    let expect_epoch = table.stream(STREAM).unwrap().epoch();
    Fence::by_control_plane(STREAM, expect_epoch, owner, lease(1000))
}

/// Owner with the records that it closed in its epoch.
#[derive(Debug, Clone)]
pub(crate) struct Writer {
    pub(crate) owner: Owner,
    pub(crate) epoch: Epoch,
    /// Position before its first own record, with the chain there.
    pub(crate) base: StreamBase,
    pub(crate) closed: Vec<Record>,
}

/// Position in the stream with its chain, after which records are appended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StreamBase {
    pub(crate) tail: Option<Lsn>,
    pub(crate) chain: Chain,
}

impl Writer {
    /// Fences the current epoch for writer `number` and starts at the tail.
    pub(crate) fn fencing(table: &mut StreamTable, number: u64) -> Self {
        let granted = table.fence(&fence_for(table, owner(number))).unwrap();
        Self::granted(owner(number), &granted)
    }

    pub(crate) fn granted(owner: Owner, granted: &Granted) -> Self {
        let base = StreamBase {
            tail: granted.tail,
            chain: granted.chain,
        };
        Self {
            owner,
            epoch: granted.epoch,
            base,
            closed: Vec::new(),
        }
    }

    /// Position of the last closed record.
    pub(crate) fn tail(&self) -> Option<Lsn> {
        Lsn::new(Lsn::count(self.base.tail) + self.closed.len() as u64)
    }

    fn chain(&self) -> Chain {
        self.closed.last().map_or(self.base.chain, |record| record.chain)
    }

    /// Closes a record and returns its position.
    pub(crate) fn write(&mut self, payload: &str) -> Lsn {
        let lsn = Lsn::after(self.tail()).unwrap();
        let draft = Draft {
            epoch: self.epoch,
            incarnation: self.owner.incarnation,
            written_at: WallTime::from_unix_millis(1_700_000_000_000),
            engine_version: EngineVersion::new(1),
            payload: Bytes::copy_from_slice(payload.as_bytes()),
        };
        let record = draft.close(lsn, self.chain());
        self.closed.push(record);
        lsn
    }

    /// Creates an append with its records from `first` to `last`.
    pub(crate) fn append(&self, first: u64, last: u64) -> Append {
        let base = Lsn::count(self.base.tail);
        let index = |lsn: u64| usize::try_from(lsn - base).unwrap();
        Append {
            stream: STREAM,
            epoch: self.epoch,
            incarnation: self.owner.incarnation,
            under_lease: true,
            prev_lsn: Lsn::new(first - 1),
            records: self.closed[index(first) - 1..index(last)].to_vec(),
        }
    }

    /// Closes and appends `records` records, with one call each.
    pub(crate) fn write_through(&mut self, table: &mut StreamTable, records: u64) {
        for _ in 0..records {
            let lsn = self.write("x").get();
            assert_eq!(
                table.append(&self.append(lsn, lsn)),
                Ok(AppendVerdict::Ok { lsn: at(lsn) })
            );
        }
    }

    pub(crate) fn release(&self) -> Release {
        Release {
            stream: STREAM,
            epoch: self.epoch,
            incarnation: self.owner.incarnation,
        }
    }

    pub(crate) fn renew(&self) -> Renew {
        Renew {
            stream: STREAM,
            epoch: self.epoch,
            incarnation: self.owner.incarnation,
            under_lease: true,
        }
    }

    /// Creates the answer to a sender whose epoch has ended.
    pub(crate) fn fenced(epoch: u64, fence_lsn: u64) -> Fenced {
        Fenced {
            epoch: Epoch::new(epoch),
            fence_lsn: Lsn::new(fence_lsn),
        }
    }
}
