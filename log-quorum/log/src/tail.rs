//! Continuous reading of a stream.

use futures::stream::BoxStream;
use tenure_log_protocol::Record;
use tenure_types::Lsn;

use crate::Unknown;

/// Maximum number of records in a batch.
pub const TAIL_BATCH_RECORDS_MAX: usize = 256;

/// Maximum payload size of a batch in bytes, unless a single record is larger.
pub const TAIL_BATCH_PAYLOAD_BYTES_MAX: usize = 1 << 20;

/// Stream of batches for a reader. The reader controls the flow by polling; the amount of data read ahead is limited.
/// Ends after the first error.
pub type Tailing = BoxStream<'static, Result<TailBatch, TailError>>;

/// Consecutive committed records that follow the previous batch without a gap. Never empty.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TailBatch {
    /// Position of the first record.
    pub first: Lsn,
    /// Records of the batch.
    pub records: Vec<Record>,
    /// Tail of the stream on the answering node. A reader whose last record this is has caught up with that node.
    pub tail: Lsn,
}

impl TailBatch {
    /// Yields each record with its position.
    pub fn numbered(&self) -> impl Iterator<Item = (Lsn, &Record)> {
        std::iter::successors(Some(self.first), |lsn| lsn.next()).zip(&self.records)
    }
}

/// Error that ended a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum TailError {
    /// The next record was trimmed. The reader has to start from a snapshot.
    #[error("the records up to {trim} are trimmed")]
    Trimmed {
        /// Last trimmed position.
        trim: Lsn,
    },
    /// The stream doesn't exist on the answering node. A lagging node may return this for a new stream.
    #[error("the stream does not exist")]
    NoStream,
    /// The reader was interrupted. It can resume after its last record.
    #[error("reading was interrupted")]
    Interrupted(#[source] Unknown),
}

impl TailError {
    /// Whether reading can resume at the same position.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Interrupted(unknown) => unknown.is_retryable(),
            // A lagging node may not know a new stream yet.
            Self::NoStream => true,
            Self::Trimmed { .. } => false,
        }
    }
}
