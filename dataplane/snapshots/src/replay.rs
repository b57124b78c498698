//! Replay of records on a worker thread, concurrently with reading them.
//! Guarantees that only a few batches are queued, and that a shard that exceeds the memory limit ends the replay and not the process. The
//! data always corresponds to the end of a turn: a turn with several records is applied when its last record arrives.

use tenure_engine::slices::PAYLOAD_VERSION;
use tenure_engine::{EffectError, Image};
use tenure_log::{EngineVersion, Record};
use tenure_types::WallTime;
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
    done: JoinHandle<Result<Data, ReplayError>>,
}

impl Replaying {
    pub(crate) fn begin(mut data: Data, memory_bytes_max: u64) -> Self {
        let (to, mut batches) = mpsc::channel::<Vec<Record>>(QUEUED_MAX);
        let done = spawn_blocking(move || {
            data.check_size(memory_bytes_max)?;
            while let Some(batch) = batches.blocking_recv() {
                for record in &batch {
                    data.replay(record)?;
                }
                data.check_size(memory_bytes_max)?;
            }
            Ok(data)
        });
        Self { to, done }
    }

    /// Adds the next records, in order.
    pub(crate) async fn add(&mut self, records: Vec<Record>) -> Result<(), ReplayError> {
        if self.to.send(records).await.is_ok() {
            return Ok(());
        }
        // The thread has ended early, so it has returned an error.
        (&mut self.done).await?.map(drop)
    }

    /// Returns the data with all complete turns, and whether the records ended within a turn. Nothing of an incomplete turn is in the data.
    pub(crate) async fn finish(self) -> Result<(Data, bool), ReplayError> {
        drop(self.to);
        let mut data = self.done.await??;
        let is_within_turn = data.image.drop_open_turn();
        Ok((data, is_within_turn))
    }
}

impl Data {
    fn replay(&mut self, record: &Record) -> Result<(), ReplayError> {
        let found = record.engine_version;
        if found > ENGINE_VERSION {
            return Err(ReplayError::Newer { found });
        }
        let is_complete = self
            .image
            .replay_record(record.epoch, record.written_at, &record.payload)?;
        if !is_complete {
            return Ok(());
        }
        self.written_at = self.written_at.max(record.written_at);
        self.engine_version = self.engine_version.max(found);
        Ok(())
    }

    fn check_size(&self, memory_bytes_max: u64) -> Result<(), ReplayError> {
        let memory_bytes = self.image.memory_bytes() + self.image.open_turn_bytes();
        if memory_bytes as u64 > memory_bytes_max {
            return Err(ReplayError::TooLarge { memory_bytes_max });
        }
        Ok(())
    }
}
