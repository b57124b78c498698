//! Archiving of a stream's records during a round.
//! Guarantees that records are archived without gaps, and that they count as archived only after they were read back. Memory is bounded.

use tenure_log::{Description, Record};
use tenure_types::{Lsn, StreamId};
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::archive::{PART_BYTES_MAX, Part, covered_to, stored_bytes};
use crate::history::{Batch, HistoryError};
use crate::names::PartName;
use crate::position::LogPosition;
use crate::round::RoundError;
use crate::store::{Store, StreamContents};

/// End of a stream's archive, with the records that are to be appended.
pub(crate) struct Archiving<'a> {
    store: &'a Store,
    stream: StreamId,
    /// Position up to which the archive was read back.
    archived: LogPosition,
    /// Position after the last queued record.
    position: LogPosition,
    queued: Vec<Record>,
    queued_bytes: usize,
}

impl<'a> Archiving<'a> {
    /// Continues at the end of the archive. `known_end` is the end that this process knows from an earlier round.
    pub(crate) async fn resume(
        store: &'a Store,
        contents: &StreamContents,
        description: &Description,
        known_end: Option<LogPosition>,
    ) -> Result<Self, RoundError> {
        let stream = description.stream;
        let begin = begin(contents, description)?;
        let is_there = |position: &LogPosition| {
            position.tail >= begin.tail && covered_to(&contents.archived, begin.tail) >= position.tail
        };
        let archived = match known_end.filter(is_there) {
            Some(position) => position,
            None => read_through(store, stream, &contents.parts, begin).await?,
        };
        Ok(Self {
            store,
            stream,
            archived,
            position: archived,
            queued: Vec::new(),
            queued_bytes: 0,
        })
    }

    /// Returns the position after the last record that was added.
    pub(crate) fn position(&self) -> LogPosition {
        self.position
    }

    /// Adds those records of a batch that the archive does not contain yet. The batch must not begin after the end of the archive.
    pub(crate) async fn add(&mut self, batch: &Batch) -> Result<(), RoundError> {
        for (lsn, record) in Lsn::all_after(batch.before.tail).zip(&batch.records) {
            if Some(lsn) <= self.position.tail {
                continue;
            }
            if self.queued_bytes + stored_bytes(record) > PART_BYTES_MAX {
                self.flush().await?;
            }
            self.position = self
                .position
                .after(lsn, record)
                .ok_or(HistoryError::Mismatch { at: lsn })?;
            self.queued_bytes += stored_bytes(record);
            self.queued.push(record.clone());
        }
        Ok(())
    }

    /// Writes the queued records and returns the end of the archive.
    pub(crate) async fn finish(mut self) -> Result<LogPosition, RoundError> {
        self.flush().await?;
        Ok(self.archived)
    }

    async fn flush(&mut self) -> Result<(), RoundError> {
        let part = Part {
            stream: self.stream,
            before: self.archived,
            records: std::mem::take(&mut self.queued),
        };
        self.queued_bytes = 0;
        let Some(name) = part.name().filter(|_| !part.records.is_empty()) else {
            return Ok(());
        };
        let stored = spawn_blocking(move || part.encode()).await?;
        // An existing part with this name has the same records or is damaged, so it can be overwritten.
        let path = name.path(self.stream);
        self.store.objects.put(&path, stored.clone()).await?;
        if self.store.objects.get(&path, stored.len() as u64).await? != stored {
            return Err(RoundError::ReadBackDiffers {
                object: path.to_string(),
            });
        }
        self.store.counts().archived_bytes.inc_by(stored.len() as u64);
        self.archived = self.position;
        Ok(())
    }
}

/// Returns the position after which the archive must be complete: that of the oldest snapshot after which the log has all records.
fn begin(contents: &StreamContents, description: &Description) -> Result<LogPosition, RoundError> {
    let (stream, trim) = (description.stream, description.trim);
    let manifests = contents.snapshots.iter().map(|snapshot| &snapshot.manifest);
    let oldest = manifests.into_iter().find(|manifest| manifest.lsn >= trim);
    match (oldest, trim) {
        (Some(oldest), _) => Ok(LogPosition::of(oldest)),
        (None, None) => Ok(LogPosition::start_of(stream)),
        (None, Some(trim)) => Err(RoundError::NoSnapshot { stream, trim }),
    }
}

/// Reads the archive from `begin` on, and returns the end of its intact part.
async fn read_through(
    store: &Store,
    stream: StreamId,
    parts: &[PartName],
    begin: LogPosition,
) -> Result<LogPosition, RoundError> {
    let mut position = begin;
    while let Some(next) = Lsn::after(position.tail) {
        let contains_next = |part: &&PartName| (part.first..=part.last).contains(&next);
        let Some(name) = parts.iter().filter(contains_next).max_by_key(|part| part.last) else {
            break;
        };
        match store.part(stream, *name).await {
            Ok(part) => match position_after(&part, position) {
                Some(end) => position = end,
                None => break,
            },
            Err(error @ HistoryError::Part { .. }) => {
                warn!(%stream, error = crate::error_chain(&error), "the archive is damaged: archiving again from this part on");
                break;
            }
            Err(HistoryError::Store(error)) if error.is_answer() => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(position)
}

/// Returns the position after the last record of a part, or `None` if its records after `position` do not continue the history.
fn position_after(part: &Part, mut position: LogPosition) -> Option<LogPosition> {
    for (lsn, record) in Lsn::all_after(part.before.tail).zip(&part.records) {
        if Some(lsn) > position.tail {
            position = position.after(lsn, record)?;
        }
    }
    Some(position)
}
