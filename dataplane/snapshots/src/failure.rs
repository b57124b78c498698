//! Reasons for failed work on a stream, and whether a retry may succeed.
//! Guarantees that a failure is final only if every retry of the same order would end with it.

use crate::objects::ObjectError;
use crate::origin::OriginError;
use crate::replay::ReplayError;
use crate::round::RoundError;

/// Reason why an order cannot be carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Reason with all causes, as a sentence for operators.
    pub(crate) reason: String,
    /// Whether a retry fails in the same way until the order or the snapshotter's configuration changes.
    pub(crate) is_final: bool,
}

impl From<OriginError> for Failure {
    fn from(error: OriginError) -> Self {
        let is_final = match &error {
            OriginError::TooEarly { .. }
            | OriginError::TooLate { .. }
            | OriginError::Lost { .. }
            | OriginError::Foreign { .. }
            | OriginError::NoImport { .. }
            | OriginError::NoFile { .. }
            | OriginError::Rdb { .. }
            | OriginError::ShardFull { .. }
            | OriginError::Larger { .. }
            | OriginError::SnapshotterFull { .. } => true,
            OriginError::Source(error) => is_final(error),
            // The file may still be uploaded, and the snapshotter may be upgraded.
            OriginError::Store(_)
            | OriginError::Behind { .. }
            | OriginError::Growing { .. }
            | OriginError::NotSealed { .. }
            | OriginError::Unknown
            | OriginError::Put(_)
            | OriginError::Parser(_) => false,
        };
        let reason = crate::error_chain(&error);
        Self { reason, is_final }
    }
}

impl From<RoundError> for Failure {
    fn from(error: RoundError) -> Self {
        let is_final = is_final(&error);
        let reason = crate::error_chain(&error);
        Self { reason, is_final }
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Self {
        RoundError::from(error).into()
    }
}

fn is_final(error: &RoundError) -> bool {
    match error {
        RoundError::Replay(ReplayError::TooLarge { .. } | ReplayError::Unreadable(_)) => true,
        RoundError::Replay(ReplayError::Newer { .. } | ReplayError::Parser(_))
        | RoundError::Log { .. }
        | RoundError::NoStream { .. }
        | RoundError::NoSnapshot { .. }
        | RoundError::NoInitialData { .. }
        | RoundError::OtherHistory { .. }
        | RoundError::History(_)
        | RoundError::Load(_)
        | RoundError::Put(_)
        | RoundError::Store(_)
        | RoundError::OtherStore
        | RoundError::ReadBackDiffers { .. }
        | RoundError::Trim(_)
        | RoundError::Parser(_)
        | RoundError::Ended(_) => false,
    }
}
