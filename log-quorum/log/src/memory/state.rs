//! State of the only node of a [`MemoryLog`](crate::MemoryLog), which is always the leader and applies each call immediately.
//! Works in the same order as a real leader: record the request time, apply the call, store new records, answer.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_log_protocol::{
    Append, Clearance, Create, CreateRefused, Delete, Fence, FenceRefused, Granted, NotHeld, Record, Release, Released,
    Renew, Sender, Stream, StreamTable, Trim, TrimRefused, Trimmed, Unsettled,
};
use tenure_types::{BootTime, GroupId, Incarnation, Lsn, NodeId, Owner, StreamId};

use super::MemoryOptions;
use super::faults::Faults;
use super::tailer::Readers;
use crate::{
    Appended, CallError, Credit, GroupStatus, LogStatus, RenewAnswer, Renewed, StreamStatus,
    TAIL_BATCH_PAYLOAD_BYTES_MAX, TAIL_BATCH_RECORDS_MAX, TailBatch, TailError,
};

/// Simulated log nodes. The leadership rotates among them.
pub(super) const VOTERS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

/// Owner of all streams after a loss of records. No replica has this incarnation.
const NOBODY: Owner = Owner::new(VOTERS[0], Incarnation::new(u64::MAX).unwrap());

/// Number of a leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Leadership(usize);

pub(super) struct State {
    table: StreamTable,
    leadership: Leadership,
    clearance: Clearance<Leadership>,
    data: BTreeMap<StreamId, StreamData>,
    /// Number of logged calls.
    committed: u64,
    pub(super) credit_bytes: u64,
    pub(super) write_bytes_max: u64,
    pub(super) are_disks_full: bool,
    pub(super) faults: Faults,
    pub(super) readers: Readers,
}

/// State of a node of a [`MemoryLog`](crate::MemoryLog) that has received no calls since some moment.
pub struct Laggard {
    table: StreamTable,
    data: BTreeMap<StreamId, StreamData>,
}

/// Data of a stream besides its replicated state.
#[derive(Clone, Default)]
struct StreamData {
    /// Records that are not trimmed.
    records: BTreeMap<Lsn, Record>,
    /// Highest credit granted so far. Kept when the leader changes, because granted credit is never revoked.
    granted: Credit,
}

impl StreamData {
    fn payload_bytes(&self) -> u64 {
        self.records.values().map(|record| record.payload.len() as u64).sum()
    }
}

impl State {
    pub(super) fn new(options: MemoryOptions, now: BootTime) -> Self {
        let leadership = Leadership(0);
        Self {
            table: StreamTable::new(options.lease_max),
            leadership,
            clearance: Clearance::on_leadership(leadership, options.lease_max, now),
            data: BTreeMap::new(),
            committed: 0,
            credit_bytes: options.credit_bytes,
            write_bytes_max: u64::MAX,
            are_disks_full: false,
            faults: Faults::default(),
            readers: Readers::default(),
        }
    }

    pub(super) fn change_leader(&mut self, now: BootTime) {
        self.leadership = Leadership(self.leadership.0.wrapping_add(1));
        self.clearance = Clearance::on_leadership(self.leadership, self.table.lease_max(), now);
    }

    pub(super) fn laggard(&self) -> Laggard {
        Laggard {
            table: self.table.clone(),
            data: self.data.clone(),
        }
    }

    /// Continues from the state of the laggard. Everything that it didn't receive is lost.
    pub(super) fn continue_from(&mut self, laggard: Laggard, now: BootTime) {
        (self.table, self.data) = (laggard.table, laggard.data);
        let fences: Vec<Fence> = self.table.fences_after_loss(NOBODY).collect();
        for fence in &fences {
            // Can't fail: each fence expects the current epoch.
            let _ = self.table.fence(fence);
        }
        self.change_leader(now);
        self.readers.interrupt();
    }

    pub(super) fn append(&mut self, append: Append, now: BootTime) -> Result<Appended, Unsettled> {
        self.note_request(append.stream, append.sender(), now);
        self.committed += 1;
        let known = self.tail(append.stream);
        let verdict = self.table.append(&append)?;
        let tail = self.tail(append.stream);
        let data = self.data.entry(append.stream).or_default();
        // A resend may contain old and new records. Only those after the old tail were applied, or none if the sender was fenced.
        let new = append
            .numbered()
            .filter(|(lsn, _)| known < Some(*lsn) && Some(*lsn) <= tail);
        data.records.extend(new.map(|(lsn, record)| (lsn, record.clone())));
        self.readers.wake(append.stream);
        Ok(Appended {
            verdict,
            credit: self.credit(append.stream),
        })
    }

    pub(super) fn fence(&mut self, fence: &Fence, now: BootTime) -> Result<Granted, FenceRefused> {
        self.committed += 1;
        let granted = self.table.fence(fence)?;
        if let Some(stream) = self.table.stream(fence.stream) {
            self.clearance.on_fence_applied(stream, now);
        }
        Ok(granted)
    }

    pub(super) fn renew(&mut self, renew: &Renew, now: BootTime) -> RenewAnswer {
        self.note_request(renew.stream, renew.sender(), now);
        let outcome = match self.table.check_renew(renew) {
            Ok(()) => Ok(Renewed {
                clear_in: self.clear_in(renew.stream, now),
                credit: self.credit(renew.stream),
                write_limit_bytes: self.appended_bytes(renew.stream).saturating_add(self.write_bytes_max),
                are_disks_full: self.are_disks_full,
            }),
            Err(not_held) => Err(CallError::Refused(not_held)),
        };
        RenewAnswer { renew: *renew, outcome }
    }

    pub(super) fn release(&mut self, release: &Release, now: BootTime) -> Result<Released, NotHeld> {
        self.committed += 1;
        let released = self.table.release(release)?;
        if let Some(stream) = self.table.stream(release.stream) {
            self.clearance.on_release_applied(stream, now);
        }
        Ok(released)
    }

    pub(super) fn trim(&mut self, trim: &Trim) -> Result<Trimmed, TrimRefused> {
        self.committed += 1;
        let trimmed = self.table.trim(trim)?;
        if let Some(data) = self.data.get_mut(&trim.stream) {
            data.records.retain(|lsn, _| *lsn > trimmed.trim);
        }
        self.readers.wake(trim.stream);
        Ok(trimmed)
    }

    pub(super) fn create(&mut self, create: &Create) -> Result<(), CreateRefused> {
        self.committed += 1;
        self.table.create(create)
    }

    pub(super) fn delete(&mut self, delete: &Delete) {
        self.committed += 1;
        self.table.delete(delete);
        self.clearance.on_delete_applied(delete.stream);
        self.data.remove(&delete.stream);
        self.readers.wake(delete.stream);
    }

    pub(super) fn describe(&self, stream: StreamId, now: BootTime) -> Option<StreamStatus> {
        let description = self.table.describe(stream)?;
        let applied = self.table.stream(stream)?;
        let last_request_age = self.clearance.last_request_age(applied, &self.leadership, now)?;
        let retained_bytes = self.data.get(&stream).map_or(0, StreamData::payload_bytes);
        Some(StreamStatus {
            description,
            last_request_age,
            retained_bytes,
            short_of_room: self.credit_bytes == 0,
        })
    }

    pub(super) fn status(&self) -> LogStatus {
        let leader = VOTERS.iter().cycle().nth(self.leadership.0 % VOTERS.len()).copied();
        let group = GroupStatus {
            group: GroupId::new(0),
            leader,
            voters: VOTERS.to_vec(),
            committed: self.committed,
            silent: Vec::new(),
            full: Vec::new(),
            behind: Vec::new(),
            round_trips: [].into(),
        };
        LogStatus {
            groups: vec![group],
            members: Vec::new(),
            newest_member: None,
        }
    }

    /// Returns the next batch for a reader at `next`, `None` if there are no records yet, or the error that ends it.
    pub(super) fn read(&self, stream: StreamId, next: Lsn) -> Result<Option<TailBatch>, TailError> {
        let trim = self.table.stream(stream).ok_or(TailError::NoStream)?.trim_point();
        if let Some(trim) = trim.filter(|trim| *trim >= next) {
            return Err(TailError::Trimmed { trim });
        }
        let records = self
            .data
            .get(&stream)
            .map(|data| batch_from(data, next))
            .unwrap_or_default();
        Ok(if records.is_empty() {
            None
        } else {
            Some(TailBatch {
                first: next,
                records,
                tail: self.tail(stream).unwrap_or(next),
            })
        })
    }

    /// Records the time of a request. Requests for a stream that doesn't exist start no lease.
    fn note_request(&mut self, stream: StreamId, sender: Sender, now: BootTime) {
        if let Some(stream) = self.table.stream(stream) {
            self.clearance.on_request(stream, sender, now);
        }
    }

    fn tail(&self, stream: StreamId) -> Option<Lsn> {
        self.table.stream(stream).and_then(Stream::tail)
    }

    fn clear_in(&self, stream: StreamId, now: BootTime) -> Option<Duration> {
        self.clearance
            .clear_in(self.table.stream(stream)?, &self.leadership, now)
    }

    fn appended_bytes(&self, stream: StreamId) -> u64 {
        self.table.stream(stream).map_or(0, Stream::appended_bytes)
    }

    fn credit(&mut self, stream: StreamId) -> Credit {
        let appended_bytes = self.appended_bytes(stream);
        let data = self.data.entry(stream).or_default();
        data.granted = data
            .granted
            .or(Credit::up_to(appended_bytes.saturating_add(self.credit_bytes)));
        data.granted
    }
}

/// Returns the records from `next` on that fit into a batch, but at least one.
fn batch_from(data: &StreamData, next: Lsn) -> Vec<Record> {
    let mut records = Vec::new();
    let mut payload_bytes = 0;
    for record in data
        .records
        .range(next..)
        .map(|(_, record)| record)
        .take(TAIL_BATCH_RECORDS_MAX)
    {
        payload_bytes += record.payload.len();
        if payload_bytes > TAIL_BATCH_PAYLOAD_BYTES_MAX && !records.is_empty() {
            break;
        }
        records.push(record.clone());
    }
    records
}
