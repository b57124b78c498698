//! Batches of a stream, from whichever log node sends them first. A node that is cut off from the others answers, but has nothing new. So
//! when records are late that the leader has reported, the next node is asked, too. Guarantees that the late node is not given up, because
//! it may only be slow, and that a slow link gets few duplicates.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt;
use futures::future::select_all;
use tenure_log::{Log, TailBatch, TailError, Tailing, Unknown};
use tenure_types::{Lsn, StreamId};
use tokio::time::timeout;

/// Time after which a batch is late. Doubles each time, until reading has reached the tail.
const LATE_AFTER_MIN: Duration = Duration::from_secs(1);
const LATE_AFTER_MAX: Duration = Duration::from_secs(60);

/// Maximum number of requests for the same batch. The oldest is dropped after two minutes at the earliest.
const READERS_MAX: usize = 7;

/// Readers of one stream, all at the same position.
pub struct Batches {
    stream: StreamId,
    readers: VecDeque<Tailing>,
    /// Whether another node has to be asked.
    is_late: bool,
    late_after: Duration,
}

impl Batches {
    /// Creates the readers of a stream. None is open yet.
    pub fn of(stream: StreamId) -> Self {
        Self {
            stream,
            readers: VecDeque::new(),
            is_late: false,
            late_after: LATE_AFTER_MIN,
        }
    }

    /// Returns the time after which the caller should call [`note_late`](Self::note_late), if the leader has reported further records.
    pub(crate) fn late_after(&self) -> Duration {
        self.late_after
    }

    pub(crate) fn note_late(&mut self) {
        (self.is_late, self.late_after) = (true, (self.late_after * 2).min(LATE_AFTER_MAX));
    }

    /// Returns the next batch. `from` must follow the last one. Can be cancelled, and called again after an error.
    pub(crate) async fn next(&mut self, log: &dyn Log, from: Lsn) -> Result<TailBatch, TailError> {
        if std::mem::take(&mut self.is_late) || self.readers.is_empty() {
            self.readers.push_front(log.tail(self.stream, from));
            self.readers.truncate(READERS_MAX);
        }
        let (read, first, _) = select_all(self.readers.iter_mut().map(StreamExt::next)).await;
        let reader = self.readers.remove(first);
        let batch = read.unwrap_or(Err(TailError::Interrupted(Unknown::Disconnected)))?;
        self.readers.clear();
        self.readers.extend(reader);
        if batch.numbered().last().is_some_and(|(lsn, _)| lsn >= batch.tail) {
            self.late_after = LATE_AFTER_MIN;
        }
        Ok(batch)
    }

    /// Returns the batch with a record that the leader has reported. `from` must follow the last batch.
    pub async fn reported(&mut self, log: &dyn Log, from: Lsn) -> Result<TailBatch, TailError> {
        loop {
            match timeout(self.late_after, self.next(log, from)).await {
                Ok(read) => return read,
                Err(_) => self.note_late(),
            }
            if self.late_after == LATE_AFTER_MAX {
                return Err(TailError::Interrupted(Unknown::TimedOut { after: LATE_AFTER_MAX }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tenure_log::{ManualClock, MemoryLog, MemoryOptions};
    use tenure_types::GroupId;

    use super::*;
    use crate::testing::FaultyLog;

    #[tokio::test(start_paused = true)]
    async fn the_answer_of_a_late_log_node_still_counts() {
        let log = MemoryLog::new(Arc::new(ManualClock::new()), MemoryOptions::default());
        let log = FaultyLog::distant(log, 5 * LATE_AFTER_MIN);
        let mut batches = Batches::of(StreamId::new(GroupId::new(0), 1));
        let read = batches.reported(&log, Lsn::FIRST);
        assert_eq!(
            timeout(LATE_AFTER_MIN * 11 / 2, read).await,
            Ok(Err(TailError::NoStream))
        );
    }
}
