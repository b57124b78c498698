//! Reasons why a replica can't go on with its stream.

use tenure_log::{CreateRefused, EngineVersion, FenceRefused, Unsettled};
use tenure_ownership::life::Why;
use tenure_types::Lsn;

use super::fit::Unfit;

/// Reason why a replica can't continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Broken {
    /// The log permanently refuses the records.
    #[error("the log permanently refuses the records of the shard")]
    Refused(#[source] Unsettled),
    /// A record doesn't follow the one before it.
    #[error("the record at {at} doesn't follow the one before it")]
    Mismatch {
        /// Position of the record.
        at: Lsn,
    },
    /// The effects of a record can't be decoded.
    #[error("the payload of the record at {at} is damaged")]
    Unreadable {
        /// Position of the record.
        at: Lsn,
        /// Decoding error.
        source: tenure_engine::EffectError,
    },
    /// The history of the image differs from the one that the log has reported.
    #[error("the history up to {at:?} differs from that of the log")]
    OtherHistory {
        /// Last position in the image.
        at: Option<Lsn>,
    },
    /// The replica needs a snapshot, and the node was started without a snapshot store.
    #[error("the data of the shard starts with a snapshot, but this node has no snapshot store")]
    NoSnapshots,
    /// The log refused a fence permanently.
    #[error("the log refused to grant an epoch")]
    NoEpoch(#[source] FenceRefused),
    /// The stream was deleted, or belongs to another tenant.
    #[error("the log has no stream for the shard")]
    NoStream(#[source] CreateRefused),
    /// The stream has reached its maximum length.
    #[error("the stream has no positions left")]
    NoPositionsLeft,
}

impl Broken {
    /// Returns the kind of the problem, which is all that clients learn of it.
    pub(super) const fn why(self) -> Why {
        match self {
            Self::NoStream(CreateRefused::Deleted)
            | Self::NoEpoch(FenceRefused::NoStream)
            | Self::Refused(Unsettled::NoStream) => Why::Deleted,
            Self::NoSnapshots | Self::NoStream(_) | Self::NoEpoch(FenceRefused::LeaseTooLong { .. }) => {
                Why::Misconfigured
            }
            Self::Refused(_)
            | Self::Mismatch { .. }
            | Self::Unreadable { .. }
            | Self::OtherHistory { .. }
            | Self::NoEpoch(_)
            | Self::NoPositionsLeft => Why::Damaged,
        }
    }
}

/// Reason why the log can't continue an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Halted {
    /// The next records were trimmed. A new image can start with a snapshot.
    #[error("the records up to {trim} are trimmed")]
    Trimmed {
        /// Last trimmed position.
        trim: Lsn,
    },
    /// The next record has a newer engine version.
    #[error("the record at {at} has engine version {version}, and this node supports {known}: upgrade the node")]
    Newer {
        /// Position of the record.
        at: Lsn,
        /// Engine version of the record.
        version: EngineVersion,
        /// Newest version that this node supports.
        known: EngineVersion,
    },
    /// The data needs more memory than the replica can get.
    #[error(transparent)]
    Unfit(#[from] Unfit),
    /// The image has the seal of its stream.
    #[error("the stream is sealed")]
    Sealed,
    /// The replica can't continue, unless the log has permanently lost records: then the image may hold some of them, and is replaced.
    #[error(transparent)]
    Broken(#[from] Broken),
}
