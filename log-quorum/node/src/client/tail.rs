//! Reader of a stream from any log node.
//! One batch is requested at the start, and another one each time the reader has taken a batch and wants more. So at
//! most one batch waits, in the reader's own memory and not in the shared connection. A batch that does not continue
//! the previous one is never returned. Reading ends after the first error, and when the reader is dropped. A reader
//! that is far behind uses separate connections until it has caught up, so that it does not delay others. After an
//! error the caller can start a new reader from its position, possibly at another node.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use tenure_log::{TailBatch, TailError, Tailing, Unknown};
use tenure_types::{Lsn, StreamId};
use tenure_wire::log_v1 as wire;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::confirm::unknown_of;
use super::group::Group;
use super::hedge::hedged;
use super::nodes::Connections;
use crate::convert;

/// Number of successive batches that did not reach the tail, after which a reader counts as far behind. A reader of a
/// busy stream is sometimes one batch behind.
const BEHIND_BATCHES: u32 = 4;

/// Minimum time between a batch that has reached the tail and the request for the next one. Each batch costs the reader and the log node
/// about as much as a commit, however few records it has. A record after a pause is not delayed.
const BATCH_INTERVAL: Duration = Duration::from_millis(4);

/// Reader that is not connected yet.
pub(super) struct Tail {
    pub(super) group: Arc<Group>,
    pub(super) stream: StreamId,
    pub(super) from: Lsn,
    /// Index of the node to try first.
    pub(super) first_node: usize,
    /// Timeout for connecting, over all nodes.
    pub(super) within: Duration,
}

/// Progress of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pace {
    /// At the tail, as far as known. Ends after [`BEHIND_BATCHES`].
    Following,
    /// Far behind. Ends at the tail.
    CatchingUp,
}

/// End of a stream of batches.
enum Ended {
    /// The reader was dropped.
    Dropped,
    /// The error must be returned to the reader.
    Failed(TailError),
    /// The reader must continue from here over another connection.
    PaceChanged { next: Lsn, pace: Pace },
}

/// Stream of batches from one node.
struct Connected {
    /// Index of the node.
    index: usize,
    pace: Pace,
    outbound: mpsc::Sender<wire::TailRequest>,
    inbound: Pin<Box<Streaming<wire::TailResponse>>>,
}

/// Caller's side of a reader.
struct Reader {
    requests: mpsc::Sender<()>,
    outcomes: mpsc::Receiver<Result<TailBatch, TailError>>,
    /// Whether a batch was requested and has not arrived.
    requested: bool,
}

impl Tail {
    /// Returns the caller's side of the reader, and the task to run for it.
    pub(super) fn begin(self) -> (Tailing, impl Future<Output = ()> + Send) {
        let (requests, requested) = mpsc::channel(1);
        let (to, outcomes) = mpsc::channel(1);
        let reader = Reader {
            requests,
            outcomes,
            // Opening the stream requests the first batch.
            requested: true,
        };
        let tailing = futures::stream::unfold(Some(reader), |reader| async {
            let mut reader = reader?;
            let outcome = reader.next().await;
            let left = outcome.is_ok().then_some(reader);
            Some((outcome, left))
        });
        (tailing.boxed(), self.run(requested, to))
    }

    async fn run(mut self, mut requested: mpsc::Receiver<()>, to: mpsc::Sender<Result<TailBatch, TailError>>) {
        let mut pace = Pace::Following;
        let error = loop {
            let connected = tokio::select! {
                biased;
                connected = self.connect(pace) => connected,
                () = to.closed() => return,
            };
            let connected = match connected {
                Ok(connected) => connected,
                Err(unknown) => break TailError::Interrupted(unknown),
            };
            // This node also has the following records. Another one may lag behind.
            self.first_node = connected.index;
            match connected.read(self.from, &mut requested, &to).await {
                Ended::Dropped => return,
                Ended::Failed(error) => break error,
                Ended::PaceChanged { next, pace: new } => (self.from, pace) = (next, new),
            }
        };
        // Fails if the caller has dropped the reader.
        let _ = to.send(Err(error)).await;
    }

    /// Connects to the first node that responds.
    async fn connect(&self, pace: Pace) -> Result<Connected, Unknown> {
        let nodes = self.connections(pace).nodes();
        let connect = |index| async move { (index, self.connect_to(index, pace).await) };
        let requests = nodes.in_rotation(self.first_node).into_iter().map(connect).collect();
        let mut outcomes = pin!(hedged(requests).take_until(sleep(self.within)));
        let mut unknown = Unknown::TimedOut { after: self.within };
        while let Some((index, outcome)) = outcomes.next().await {
            match outcome {
                Ok(connected) => return Ok(connected),
                Err(status) => {
                    let (node, code) = (nodes.id(index), status.code());
                    tracing::debug!(stream = %self.stream, ?node, ?code, message = status.message(), "could not read from a log node");
                    unknown = unknown_of(&status, self.within);
                }
            }
        }
        nodes.suspect_change(None);
        Err(unknown)
    }

    fn connections(&self, pace: Pace) -> &Connections {
        match pace {
            Pace::Following => &self.group.tailing,
            Pace::CatchingUp => &self.group.catching_up,
        }
    }

    async fn connect_to(&self, index: usize, pace: Pace) -> Result<Connected, Status> {
        let client = self.connections(pace).client(index);
        let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
        let (outbound, requests) = mpsc::channel(1);
        let open = wire::TailOpen {
            stream: self.stream.to_bits(),
            from: self.from.get(),
        };
        outbound
            .try_send(wire::TailRequest { open: Some(open) })
            .map_err(|_| Status::internal("a new stream accepts no message"))?;
        let response = client.tail(ReceiverStream::new(requests)).await?;
        Ok(Connected {
            index,
            pace,
            outbound,
            inbound: Box::pin(response.into_inner()),
        })
    }
}

impl Connected {
    /// Returns batches to the reader until an error, a change of pace, or the end of the reader.
    async fn read(
        mut self,
        mut next: Lsn,
        requested: &mut mpsc::Receiver<()>,
        to: &mpsc::Sender<Result<TailBatch, TailError>>,
    ) -> Ended {
        let mut behind = 0;
        loop {
            let batch = tokio::select! {
                biased;
                outcome = self.outcome(next) => match outcome {
                    Ok(batch) => batch,
                    Err(error) => return Ended::Failed(error),
                },
                () = to.closed() => return Ended::Dropped,
            };
            let (last, received_at) = (batch.numbered().last(), Instant::now());
            next = last.and_then(|(lsn, _)| lsn.next()).unwrap_or(next);
            behind = if next > batch.tail { 0 } else { behind + 1 };
            if to.send(Ok(batch)).await.is_err() {
                return Ended::Dropped;
            }
            tokio::select! {
                biased;
                wants = requested.recv() => if wants.is_none() { return Ended::Dropped },
                // No batch was requested, so this is the end of the stream or an invalid message.
                heard = self.inbound.next() => return Ended::Failed(interrupted(heard.and_then(Result::err).as_ref())),
            }
            let pace = self.pace.after(behind);
            if pace != self.pace {
                return Ended::PaceChanged { next, pace };
            }
            if behind == 0 {
                sleep_until(received_at + BATCH_INTERVAL).await;
            }
            if self.outbound.send(wire::TailRequest { open: None }).await.is_err() {
                return Ended::Failed(interrupted(None));
            }
        }
    }

    async fn outcome(&mut self, next: Lsn) -> Result<TailBatch, TailError> {
        match self.inbound.next().await {
            Some(Ok(response)) => match convert::tail_outcome_from_wire(next, &response) {
                Ok(outcome) => outcome,
                Err(bad) => {
                    tracing::error!(%next, error = %bad, "the batch of a log node could not be decoded");
                    Err(interrupted(None))
                }
            },
            Some(Err(status)) => Err(interrupted(Some(&status))),
            None => Err(interrupted(None)),
        }
    }
}

impl Pace {
    /// Returns the new pace after this number of successive batches that did not reach the tail.
    fn after(self, behind: u32) -> Self {
        match self {
            Self::Following if behind >= BEHIND_BATCHES => Self::CatchingUp,
            Self::CatchingUp if behind == 0 => Self::Following,
            Self::Following | Self::CatchingUp => self,
        }
    }
}

/// Returns the error for a broken connection, whatever its gRPC status.
fn interrupted(status: Option<&Status>) -> TailError {
    if let Some(status) = status {
        tracing::debug!(code = ?status.code(), message = status.message(), "a reader was disconnected");
    }
    TailError::Interrupted(Unknown::Disconnected)
}

impl Reader {
    async fn next(&mut self) -> Result<TailBatch, TailError> {
        // There is capacity, because the previous request was taken. If the task has ended, the error is received
        // below.
        if !self.requested && self.requests.try_send(()).is_ok() {
            self.requested = true;
        }
        let outcome = self.outcomes.recv().await;
        self.requested = false;
        // The task ended without an outcome: the runtime was shut down.
        outcome.unwrap_or(Err(TailError::Interrupted(Unknown::Disconnected)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn batch() -> TailBatch {
        TailBatch {
            first: Lsn::FIRST,
            records: Vec::new(),
            tail: Lsn::FIRST,
        }
    }

    #[test]
    fn a_batch_is_requested_only_when_the_reader_wants_one() {
        let (requests, mut requested) = mpsc::channel(1);
        let (to, outcomes) = mpsc::channel(1);
        let mut reader = Reader {
            requests,
            outcomes,
            requested: true,
        };
        assert!(reader.next().now_or_never().is_none());
        assert!(requested.try_recv().is_err(), "opening has requested the first batch");
        to.try_send(Ok(batch())).unwrap();
        assert_eq!(reader.next().now_or_never(), Some(Ok(batch())));
        assert!(requested.try_recv().is_err(), "the second batch is not wanted yet");
        assert!(reader.next().now_or_never().is_none());
        assert!(reader.next().now_or_never().is_none());
        assert!(requested.try_recv().is_ok());
        assert!(requested.try_recv().is_err(), "requested once");
    }

    #[test]
    fn a_reader_that_is_far_behind_uses_other_connections_until_it_has_caught_up() {
        let mut pace = Pace::Following;
        let paces = [0, 1, 2, 3, 0, 1, 2, 3, 4, 5, 99, 0, 1].map(|behind| {
            pace = pace.after(behind);
            pace
        });
        let far = paces.iter().position(|pace| *pace == Pace::CatchingUp);
        assert_eq!(
            (far, paces[10], paces[11]),
            (Some(8), Pace::CatchingUp, Pace::Following)
        );
    }

    #[test]
    fn a_reader_without_a_task_is_interrupted() {
        let (requests, _) = mpsc::channel(1);
        let (_, outcomes) = mpsc::channel(1);
        let mut reader = Reader {
            requests,
            outcomes,
            requested: false,
        };
        let interrupted = Err(TailError::Interrupted(Unknown::Disconnected));
        assert_eq!(reader.next().now_or_never(), Some(interrupted));
    }
}
