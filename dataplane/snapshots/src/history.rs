//! Records of a stream from a position on: read from the log, or from the archive if the log has dropped them.
//! Guarantees that each record is returned once, in order, and only if it continues the history before it. A log that does not answer ends
//! in an error.

use std::time::Duration;

use futures::StreamExt;
use tenure_log::{Log, Record, TailError, Tailing};
use tenure_types::{Lsn, StreamId};
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::archive::{Part, PartError, STORED_BYTES_MAX};
use crate::names::PartName;
use crate::objects::ObjectError;
use crate::position::LogPosition;
use crate::store::Store;

/// Maximum time without an answer for records that the log has. After that, another log node is asked, and gets a second more.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of consecutive interruptions and timeouts.
const INTERRUPTIONS_MAX: u64 = 12;

/// Pause before a retry.
const PAUSE: Duration = Duration::from_millis(250);

/// Error when reading records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    /// Neither the log nor the archive has the record.
    #[error("record {at} is missing: the log has dropped the records up to {trim}, and the archive does not have it")]
    Missing {
        /// Position of the missing record.
        at: Lsn,
        /// Position of the newest record that the log has dropped.
        trim: Lsn,
    },
    /// The record does not continue the history before it.
    #[error("record {at} does not continue the records before it: it belongs to another history")]
    Mismatch {
        /// Position of the record.
        at: Lsn,
    },
    /// The log did not return the record after several attempts.
    #[error("the log does not return record {from}, although it has the record")]
    TimedOut {
        /// Position of the requested record.
        from: Lsn,
    },
    /// The object store failed.
    #[error("the archive cannot be read")]
    Store(#[from] ObjectError),
    /// A part of the archive is damaged.
    #[error("the archive part {part} is damaged")]
    Part {
        /// Name of the part.
        part: String,
        /// Kind of damage.
        source: PartError,
    },
}

/// Consecutive records after a position. Never empty.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) before: LogPosition,
    pub(crate) records: Vec<Record>,
}

/// Reader for the records of a stream.
pub(crate) struct History<'a> {
    store: &'a Store,
    log: &'a dyn Log,
    stream: StreamId,
    parts: &'a [PartName],
    position: LogPosition,
    /// Position of the newest record that the log has dropped, as far as known.
    trim: Option<Lsn>,
    tailing: Option<Tailing>,
}

impl<'a> History<'a> {
    pub(crate) fn from(
        position: LogPosition,
        stream: StreamId,
        store: &'a Store,
        log: &'a dyn Log,
        parts: &'a [PartName],
        trim: Option<Lsn>,
    ) -> Self {
        Self {
            store,
            log,
            stream,
            parts,
            position,
            trim,
            tailing: None,
        }
    }

    /// Returns the position after the last record that was returned.
    pub(crate) fn position(&self) -> LogPosition {
        self.position
    }

    /// Returns the next records up to `end`, or `None` if there are no more. `end` must be a position that the stream has reached.
    pub(crate) async fn next(&mut self, end: Option<Lsn>) -> Result<Option<Batch>, HistoryError> {
        loop {
            let Some(next) = Lsn::after(self.position.tail).filter(|next| Some(*next) <= end) else {
                return Ok(None);
            };
            let (first, records) = match self.trim.filter(|trim| *trim >= next) {
                Some(trim) => self.archived(next, trim).await?,
                None => match self.logged(next).await? {
                    Some(batch) => batch,
                    // The log has reported that the records were dropped.
                    None => continue,
                },
            };
            return self.take(first, records, end).map(Some);
        }
    }

    fn take(&mut self, first: Lsn, records: Vec<Record>, end: Option<Lsn>) -> Result<Batch, HistoryError> {
        let before = self.position;
        let mut taken = Vec::with_capacity(records.len());
        let positions = Lsn::all_after(Lsn::new(first.get() - 1));
        for (lsn, record) in positions.zip(records) {
            if Some(lsn) <= before.tail {
                continue;
            }
            if Some(lsn) > end {
                break;
            }
            self.position = self
                .position
                .after(lsn, &record)
                .ok_or(HistoryError::Mismatch { at: lsn })?;
            taken.push(record);
        }
        Ok(Batch { before, records: taken })
    }

    async fn archived(&mut self, next: Lsn, trim: Lsn) -> Result<(Lsn, Vec<Record>), HistoryError> {
        let contains_next = |part: &&PartName| (part.first..=part.last).contains(&next);
        let part = self.parts.iter().filter(contains_next).max_by_key(|part| part.last);
        let part = part.ok_or(HistoryError::Missing { at: next, trim })?;
        let read = self.store.part(self.stream, *part).await?;
        Ok((part.first, read.records))
    }

    /// Reads records from the log. Returns `None` if the log has dropped them.
    async fn logged(&mut self, next: Lsn) -> Result<Option<(Lsn, Vec<Record>)>, HistoryError> {
        for attempt in 0..INTERRUPTIONS_MAX {
            let tailing = self.tailing.get_or_insert_with(|| self.log.tail(self.stream, next));
            match timeout(READ_TIMEOUT + Duration::from_secs(attempt), tailing.next()).await {
                Ok(Some(Ok(batch))) => return Ok(Some((batch.first, batch.records))),
                Ok(Some(Err(TailError::Trimmed { trim }))) => {
                    (self.trim, self.tailing) = (Some(trim), None);
                    return Ok(None);
                }
                Ok(Some(Err(error @ (TailError::NoStream | TailError::Interrupted(_))))) => {
                    debug!(stream = %self.stream, %next, %error, "reading the log was interrupted");
                }
                Ok(None) | Err(_) => {
                    debug!(stream = %self.stream, %next, "the log does not answer, reading is retried")
                }
            }
            self.tailing = None;
            sleep(PAUSE).await;
        }
        Err(HistoryError::TimedOut { from: next })
    }
}

impl Store {
    /// Reads and verifies one part of the archive.
    pub(crate) async fn part(&self, stream: StreamId, name: PartName) -> Result<Part, HistoryError> {
        let path = name.path(stream);
        let stored = self.objects.get(&path, STORED_BYTES_MAX).await?;
        Part::decode(stream, name, stored).map_err(|source| HistoryError::Part {
            part: path.to_string(),
            source,
        })
    }
}
