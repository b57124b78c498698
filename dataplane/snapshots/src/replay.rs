//! Replay of records on a worker thread, concurrently with reading them.
//! Guarantees that only a few batches are queued, and that a shard that exceeds the memory limit ends the replay and not the process. The
//! data always corresponds to the end of a turn: a turn with several records is applied when its last record arrives.

use std::sync::Arc;

use tenure_engine::slices::PAYLOAD_VERSION;
use tenure_engine::{EffectError, Image};
use tenure_log::{Chain, EngineVersion, Record};
use tenure_types::{BootTime, Clock, WallTime};
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};

/// Newest supported engine version, which is that of the data nodes.
pub(crate) const ENGINE_VERSION: EngineVersion = EngineVersion::new(PAYLOAD_VERSION);

/// Maximum number of queued batches.
const QUEUED_MAX: usize = 4;

/// Data of a shard at some position of its stream.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) image: Image,
    /// Time when the newest applied record was written.
    pub(crate) written_at: WallTime,
    /// Newest engine version that wrote any applied record.
    pub(crate) engine_version: EngineVersion,
}

/// Error when replaying records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// The records were written by a newer engine, because data nodes were upgraded before the snapshotter.
    #[error(
        "the stream has records of engine version {found}, but this snapshotter supports only up to {ENGINE_VERSION}: upgrade it"
    )]
    Newer {
        /// Engine version of the records.
        found: EngineVersion,
    },
    /// A record contains invalid effects.
    #[error("a record cannot be replayed")]
    Unreadable(#[from] EffectError),
    /// The shard exceeds the memory limit of the snapshotter.
    #[error(
        "the shard needs more than the {memory_bytes_max} bytes that the snapshotter may use: raise its memory_bytes"
    )]
    TooLarge {
        /// Memory limit of the snapshotter.
        memory_bytes_max: u64,
    },
    /// The worker thread panicked, or the process is stopping.
    #[error("the replay thread ended unexpectedly")]
    Ended(#[from] JoinError),
}

/// Replay in progress.
pub(crate) struct Replaying {
    to: mpsc::Sender<Vec<Record>>,
    done: JoinHandle<Result<(Data, Option<Cut>), ReplayError>>,
}

/// Time after which a replay begins no further turn. The first turn is replayed in any case.
pub(crate) struct Deadline {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) at: BootTime,
}

/// End of a replay.
pub(crate) enum End {
    /// All records were applied.
    Complete,
    /// The records ended within a turn, of which nothing is in the data.
    WithinTurn,
    /// The deadline has passed, and records are left.
    Cut(Cut),
}

/// Records that were replayed before the deadline. The last of them ends a turn.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) records: u64,
    pub(crate) charged_bytes: u64,
    /// Chain of the last record.
    pub(crate) chain: Chain,
}

impl Replaying {
    pub(crate) fn begin(mut data: Data, memory_bytes_max: u64, deadline: Option<Deadline>) -> Self {
        let (to, mut batches) = mpsc::channel::<Vec<Record>>(QUEUED_MAX);
        let is_late = move || deadline.as_ref().is_some_and(|late| late.clock.boot() >= late.at);
        let done = spawn_blocking(move || {
            let (mut records, mut charged_bytes, mut cut) = (0, 0, None);
            data.check_size(memory_bytes_max)?;
            while let Some(batch) = batches.blocking_recv() {
                for record in &batch {
                    if cut.is_some() && is_late() {
                        return Ok((data, cut));
                    }
                    let ends_turn = data.replay(record)?;
                    // One short record can copy a large value.
                    data.check_size(memory_bytes_max)?;
                    (records, charged_bytes) = (records + 1, charged_bytes + record.charged_bytes());
                    cut = ends_turn.then_some(Cut {
                        records,
                        charged_bytes,
                        chain: record.chain,
                    });
                }
            }
            Ok((data, None))
        });
        Self { to, done }
    }

    /// Adds the next records, in order. Returns false if the replay has ended early. [`finish`](Self::finish) has the reason.
    pub(crate) async fn add(&mut self, records: Vec<Record>) -> bool {
        self.to.send(records).await.is_ok()
    }

    /// Returns the data with all turns that were replayed completely.
    pub(crate) async fn finish(self) -> Result<(Data, End), ReplayError> {
        drop(self.to);
        let (mut data, cut) = self.done.await??;
        let end = match cut {
            Some(cut) => End::Cut(cut),
            None if data.image.drop_open_turn() => End::WithinTurn,
            None => End::Complete,
        };
        Ok((data, end))
    }
}

impl Data {
    /// Replays a record, and returns whether it ends a turn.
    fn replay(&mut self, record: &Record) -> Result<bool, ReplayError> {
        let found = record.engine_version;
        if found > ENGINE_VERSION {
            return Err(ReplayError::Newer { found });
        }
        let is_complete = self
            .image
            .replay_record(record.epoch, record.written_at, &record.payload)?;
        if !is_complete {
            return Ok(false);
        }
        self.written_at = self.written_at.max(record.written_at);
        self.engine_version = self.engine_version.max(found);
        Ok(true)
    }

    fn check_size(&self, memory_bytes_max: u64) -> Result<(), ReplayError> {
        let memory_bytes = self.image.memory_bytes() + self.image.open_turn_bytes();
        if memory_bytes as u64 > memory_bytes_max {
            return Err(ReplayError::TooLarge { memory_bytes_max });
        }
        Ok(())
    }
}
