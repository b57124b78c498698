//! Readers of a [`MemoryLog`](crate::MemoryLog).
//! A reader at the end of its stream sleeps until there are new records. Each reader has at most one waker, which is
//! removed when the reader is dropped.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures::Stream;
use tenure_types::{Lsn, StreamId};

use super::lock;
use super::state::State;
use crate::{TailBatch, TailError, Unknown};

/// Reader of one stream.
pub(super) struct Tailer {
    shared: Arc<Mutex<State>>,
    reader: ReaderId,
    stream: StreamId,
    progress: Progress,
}

/// Progress of a reader.
#[derive(Debug, Clone, Copy)]
enum Progress {
    /// Position of the next record.
    At(Lsn),
    /// The reader has returned an error, so there are no more batches.
    Ended,
}

impl Tailer {
    pub(super) fn new(shared: Arc<Mutex<State>>, stream: StreamId, from: Lsn) -> Self {
        let reader = lock(&shared).readers.add();
        Self {
            shared,
            reader,
            stream,
            progress: Progress::At(from),
        }
    }

    fn read(&mut self, next: Lsn, waker: &Waker) -> Poll<Result<TailBatch, TailError>> {
        let mut state = lock(&self.shared);
        if state.readers.is_interrupted(self.reader) {
            return Poll::Ready(Err(TailError::Interrupted(Unknown::Disconnected)));
        }
        match state.read(self.stream, next) {
            Ok(Some(batch)) => Poll::Ready(Ok(batch)),
            Ok(None) => {
                state.readers.sleep(self.stream, self.reader, waker.clone());
                Poll::Pending
            }
            Err(error) => Poll::Ready(Err(error)),
        }
    }
}

impl Stream for Tailer {
    type Item = Result<TailBatch, TailError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let Progress::At(next) = this.progress else {
            return Poll::Ready(None);
        };
        let read = this.read(next, context.waker());
        if let Poll::Ready(item) = &read {
            // At the highest possible position there is no next record.
            let after = item
                .as_ref()
                .ok()
                .and_then(|batch| batch.numbered().last())
                .and_then(|(last, _)| last.next());
            this.progress = after.map_or(Progress::Ended, Progress::At);
        }
        read.map(Some)
    }
}

impl Drop for Tailer {
    fn drop(&mut self) {
        lock(&self.shared).readers.remove(self.stream, self.reader);
    }
}

/// Number of a reader, in order of creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct ReaderId(u64);

/// Sleeping readers, and wakers that are due.
#[derive(Default)]
pub(super) struct Readers {
    newest: ReaderId,
    /// Last reader that was interrupted. All earlier ones were interrupted too.
    interrupted: ReaderId,
    asleep: BTreeMap<(StreamId, ReaderId), Waker>,
    woken: Vec<Waker>,
}

impl Readers {
    fn add(&mut self) -> ReaderId {
        self.newest.0 += 1;
        self.newest
    }

    fn sleep(&mut self, stream: StreamId, reader: ReaderId, waker: Waker) {
        self.asleep.insert((stream, reader), waker);
    }

    fn remove(&mut self, stream: StreamId, reader: ReaderId) {
        self.asleep.remove(&(stream, reader));
    }

    fn is_interrupted(&self, reader: ReaderId) -> bool {
        reader <= self.interrupted
    }

    /// Interrupts all current readers.
    pub(super) fn interrupt(&mut self) {
        self.interrupted = self.newest;
        self.woken.extend(std::mem::take(&mut self.asleep).into_values());
    }

    /// Wakes the readers of `stream`.
    pub(super) fn wake(&mut self, stream: StreamId) {
        let of_stream = |(sleeps_on, _): &(StreamId, ReaderId), _: &mut Waker| *sleeps_on == stream;
        self.woken
            .extend(self.asleep.extract_if(.., of_stream).map(|(_, waker)| waker));
    }

    /// Returns the wakers that are due, to be called without the lock.
    pub(super) fn take_woken(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.woken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::GroupId;

    const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
    const OTHER: StreamId = StreamId::new(GroupId::new(0), 2);

    fn asleep(readers: &mut Readers, stream: StreamId) -> ReaderId {
        let reader = readers.add();
        readers.sleep(stream, reader, Waker::noop().clone());
        reader
    }

    #[test]
    fn a_change_wakes_only_the_readers_of_its_stream() {
        let mut readers = Readers::default();
        asleep(&mut readers, STREAM);
        asleep(&mut readers, STREAM);
        asleep(&mut readers, OTHER);
        readers.wake(STREAM);
        assert_eq!(readers.take_woken().len(), 2);
        readers.wake(STREAM);
        assert_eq!(readers.take_woken().len(), 0, "each reader is woken once");
        assert_eq!(readers.asleep.len(), 1);
    }

    #[test]
    fn a_reader_has_at_most_one_waker_and_none_after_its_drop() {
        let mut readers = Readers::default();
        let reader = asleep(&mut readers, STREAM);
        readers.sleep(STREAM, reader, Waker::noop().clone());
        assert_eq!(readers.asleep.len(), 1);
        readers.remove(STREAM, reader);
        assert_eq!(readers.asleep.len(), 0);
    }

    #[test]
    fn an_interruption_affects_only_current_readers() {
        let mut readers = Readers::default();
        let reader = asleep(&mut readers, STREAM);
        readers.interrupt();
        assert_eq!(readers.take_woken().len(), 1);
        assert!(readers.is_interrupted(reader));
        let later = readers.add();
        assert!(!readers.is_interrupted(later));
    }
}
