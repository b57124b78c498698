//! Role of a replica, with its state.

use tenure_log::{EngineVersion, Unsettled};
use tenure_ownership::{Pipeline, Standing};
use tenure_types::{BootTime, Lsn};

/// Role of a replica.
#[derive(Debug)]
pub(super) enum Role {
    /// The replica reads the log up to its tail at the start, and shows no data yet. Followed by `Replica`.
    Loading,
    /// The log has trimmed records that the replica needs, and no snapshot has them. Followed by `Loading` when there is a newer snapshot.
    Stranded,
    /// The next record or the newest snapshot has a newer engine version. The replica keeps its image but shows no data until the node is
    /// upgraded.
    Outdated,
    /// The replica applies the records of the owner, and answers reads unless it is stale. Followed by `Owner` after a fence, by
    /// `Outdated` before a record of a newer engine version, and by `Loading` when the log has trimmed the next records or permanently
    /// lost some.
    Replica,
    /// The replica owns an epoch. Its lease and its wait-out determine what it executes. Followed by `Loading` after a fence. The image is
    /// kept unless it holds changes that will never be committed.
    Owner(Box<Pipeline>),
    /// The stream has ended with a seal, or the replica is retired. It has no data. Final, unless the log loses the seal.
    Sealed,
    /// The cluster is idle, or may be: the first role in a cluster that can sleep. The replica has no data. Followed by `Loading`.
    Asleep,
    /// The stream doesn't match the image. Final until the process is restarted, or the shard is retired.
    Broken,
}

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
    NoEpoch(#[source] tenure_log::FenceRefused),
    /// The log refused to create the stream.
    #[error("the log refused to create the stream")]
    NoStream(#[source] tenure_log::CreateRefused),
    /// The stream has reached its maximum length.
    #[error("the stream has no positions left")]
    NoPositionsLeft,
}

impl Broken {
    /// Whether the log no longer has the stream.
    pub(super) const fn is_deleted(self) -> bool {
        matches!(
            self,
            Self::NoStream(tenure_log::CreateRefused::Deleted)
                | Self::NoEpoch(tenure_log::FenceRefused::NoStream)
                | Self::Refused(Unsettled::NoStream)
        )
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
    /// The image has the seal of its stream.
    #[error("the stream is sealed")]
    Sealed,
    /// The replica can't continue, unless the log has permanently lost records: then the image may hold some of them, and is replaced.
    #[error(transparent)]
    Broken(#[from] Broken),
}

impl Role {
    pub(super) fn standing(&self, now: BootTime) -> Standing {
        match self {
            Self::Loading => Standing::Loading,
            Self::Stranded | Self::Broken => Standing::Broken,
            Self::Outdated => Standing::Outdated,
            Self::Replica => Standing::Replica,
            Self::Sealed => Standing::Sealed,
            Self::Asleep => Standing::Asleep,
            Self::Owner(pipeline) => pipeline.standing(now),
        }
    }

    pub(super) fn pipeline(&self) -> Option<&Pipeline> {
        match self {
            Self::Owner(pipeline) => Some(pipeline),
            Self::Loading
            | Self::Stranded
            | Self::Outdated
            | Self::Replica
            | Self::Sealed
            | Self::Asleep
            | Self::Broken => None,
        }
    }

    pub(super) fn pipeline_mut(&mut self) -> Option<&mut Pipeline> {
        match self {
            Self::Owner(pipeline) => Some(pipeline),
            Self::Loading
            | Self::Stranded
            | Self::Outdated
            | Self::Replica
            | Self::Sealed
            | Self::Asleep
            | Self::Broken => None,
        }
    }
}
