//! Append: adds records of the owner to the end of a stream.
//! Guarantees that epoch and incarnation are checked before anything else in the call. A record is applied at most
//! once, at the position and behind the history for which it was closed. A call is applied completely or not at all.
//! Leaves to the sender: resending the same bytes, from its first record without a verdict, until it gets one.

use tenure_types::{Epoch, Incarnation, Lsn, StreamId};

use crate::limits::{APPEND_PAYLOAD_BYTES_MAX, APPEND_RECORDS_MAX, RECENT_RECORDS_MAX};
use crate::ownership::SenderStatus;
use crate::{Chain, Fenced, Record, Sender, Stream};

/// Records for the positions after `prev_lsn`.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Append {
    /// Stream id.
    pub stream: StreamId,
    /// Epoch that the sender holds. All records must have the same one.
    pub epoch: Epoch,
    /// Incarnation of the sender. All records must have the same one.
    pub incarnation: Incarnation,
    /// See [`Sender::under_lease`]. Not used for the verdict, and may differ between attempts to send the same records.
    pub under_lease: bool,
    /// Position before the first record here, as the sender knows it. `None` if these are the first records of the stream.
    pub prev_lsn: Option<Lsn>,
    /// Records for `prev_lsn` + 1 and the following positions. A resend may group them differently, but never changes a record.
    pub records: Vec<Record>,
}

impl Append {
    /// Returns the sender.
    pub fn sender(&self) -> Sender {
        Sender {
            epoch: self.epoch,
            incarnation: self.incarnation,
            under_lease: self.under_lease,
        }
    }

    /// Yields each record with its position.
    pub fn numbered(&self) -> impl Iterator<Item = (Lsn, &Record)> {
        Lsn::all_after(self.prev_lsn).zip(&self.records)
    }

    /// Total payload size in bytes.
    pub fn payload_bytes(&self) -> usize {
        self.records.iter().map(|record| record.payload.len()).sum()
    }

    /// Checks everything that doesn't depend on the stream, so that any node can refuse an invalid call early, with the same result.
    pub fn check(&self) -> Result<(), Malformed> {
        let records = self.records.len();
        if records == 0 {
            return Err(Malformed::Empty);
        }
        if records > APPEND_RECORDS_MAX {
            return Err(Malformed::TooManyRecords { records });
        }
        let bytes = self.payload_bytes();
        if bytes > APPEND_PAYLOAD_BYTES_MAX {
            return Err(Malformed::TooManyBytes { bytes });
        }
        // No stream gets that long, but `prev_lsn` comes from the sender and may be close to the maximum.
        if self.numbered().count() < records {
            return Err(Malformed::NoPositionsLeft);
        }
        let foreign =
            |(_, record): &(Lsn, &Record)| (record.epoch, record.incarnation) != (self.epoch, self.incarnation);
        match self.numbered().find(foreign) {
            Some((at, record)) => Err(Malformed::ForeignRecord {
                at,
                epoch: record.epoch,
            }),
            None => Ok(()),
        }
    }
}

/// Final answer to an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum AppendVerdict {
    /// The records that the sender closed in this epoch, up to and including `lsn`, are committed.
    Ok {
        /// Position of the last record of this append.
        lsn: Lsn,
    },
    /// The epoch of the sender has ended. It must not resend. Replies for records up to `fence_lsn` may be sent to clients.
    Fenced(Fenced),
}

/// The append changed nothing, and the outcome of its records is unknown: an earlier or later attempt may have added them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum Unsettled {
    /// Preceding records are missing. The sender must resend from its first record without a verdict.
    #[error("append does not follow the tail: the stream has {} records so far", Lsn::count(*.tail))]
    Gap {
        /// Last position in the stream.
        tail: Option<Lsn>,
    },
    /// The records are older than those against which a resend can be compared. The newest attempt of a correct sender
    /// never goes back that far; it ignores this answer to an earlier attempt.
    #[error("append is too old to be compared: only the newest {RECENT_RECORDS_MAX} of {} records can be resent", Lsn::count(*.tail))]
    Old {
        /// Last position in the stream.
        tail: Option<Lsn>,
    },
    /// The epoch of the sender has not begun on this node. Its fence may still be replicated.
    #[error("the sender's epoch has not begun: the stream is still in epoch {current}")]
    Ahead {
        /// Epoch of the stream on this node.
        current: Epoch,
    },
    /// A record doesn't fit the history of the stream: the sender has another history, or data was damaged. Should
    /// never happen. The sender must stop, and an operator has to investigate.
    #[error("append diverges from the stream: the record at {at} does not fit the history before it")]
    Diverged {
        /// Position of the first record that doesn't fit.
        at: Lsn,
    },
    /// The stream doesn't exist.
    #[error("the stream does not exist")]
    NoStream,
    /// The append is invalid for any stream.
    #[error("malformed append")]
    Malformed(#[from] Malformed),
}

impl Unsettled {
    /// Whether a resend from the first record without a verdict may succeed.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Gap { .. } | Self::Old { .. } | Self::Ahead { .. } => true,
            Self::Diverged { .. } | Self::NoStream | Self::Malformed(_) => false,
        }
    }
}

/// Defect of an append that makes it invalid for any stream. A bug of the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum Malformed {
    /// The append has no records.
    #[error("the append has no records")]
    Empty,
    /// The append has too many records.
    #[error("the append has {records} records, at most {APPEND_RECORDS_MAX} are allowed")]
    TooManyRecords {
        /// Number of records.
        records: usize,
    },
    /// The payloads are too large.
    #[error("the append has {bytes} payload bytes, at most {APPEND_PAYLOAD_BYTES_MAX} are allowed")]
    TooManyBytes {
        /// Total payload size in bytes.
        bytes: usize,
    },
    /// The records would exceed the highest possible position.
    #[error("the records exceed the highest possible position")]
    NoPositionsLeft,
    /// The epoch or the incarnation of a record differs from that of the call.
    #[error("the record at {at}, of epoch {epoch}, differs from the call in its epoch or its incarnation")]
    ForeignRecord {
        /// Position of the first such record.
        at: Lsn,
        /// Epoch of that record.
        epoch: Epoch,
    },
}

impl Stream {
    /// Applies an append that passed [`Append::check`].
    pub(crate) fn append(&mut self, append: &Append) -> Result<AppendVerdict, Unsettled> {
        match self.sender_status(append.epoch, append.incarnation) {
            SenderStatus::Holder => {}
            SenderStatus::Released(fenced) | SenderStatus::Fenced(fenced) => return Ok(AppendVerdict::Fenced(fenced)),
            SenderStatus::Ahead { current } => return Err(Unsettled::Ahead { current }),
        }
        // 1. Check all records. 2. Apply those after the tail. So an append is applied completely or not at all.
        let last = self.check_records(append)?;
        let tail = self.tail();
        for (lsn, record) in append.numbered().filter(|(lsn, _)| Some(*lsn) > tail) {
            self.apply_record(lsn, record);
        }
        Ok(AppendVerdict::Ok { lsn: last })
    }

    /// Checks all records of an append and returns the last position. Records up to the tail must equal those in the
    /// stream, and records after it must continue the chain.
    fn check_records(&self, append: &Append) -> Result<Lsn, Unsettled> {
        let tail = self.tail();
        if append.prev_lsn > tail {
            return Err(Unsettled::Gap { tail });
        }
        let mut chain = self.recent.chain_at(append.prev_lsn).ok_or(Unsettled::Old { tail })?;
        let mut last = None;
        for (lsn, record) in append.numbered() {
            if !record.fits(lsn, chain) || self.conflicts_at(lsn, record.chain) {
                return Err(Unsettled::Diverged { at: lsn });
            }
            chain = record.chain;
            last = Some(lsn);
        }
        last.ok_or(Unsettled::Malformed(Malformed::Empty))
    }

    fn conflicts_at(&self, lsn: Lsn, chain: Chain) -> bool {
        self.recent.chain_at(Some(lsn)).is_some_and(|held| held != chain)
    }

    fn apply_record(&mut self, lsn: Lsn, record: &Record) {
        self.recent.push(lsn, record.chain);
        // Can't overflow in practice: that takes 16 EiB in one stream.
        self.appended_bytes = self.appended_bytes.saturating_add(record.charged_bytes());
    }
}
