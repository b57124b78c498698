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
    pub(crate) retry: Retry,
}

/// Condition under which a retry of the same order may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// After a pause.
    Later,
    /// If the job reserves more memory.
    WithMoreMemory,
    /// Only if the configuration of the snapshotter changes.
    Never,
}

impl From<OriginError> for Failure {
    fn from(error: OriginError) -> Self {
        let retry = match &error {
            OriginError::TooEarly { .. }
            | OriginError::TooLate { .. }
            | OriginError::Lost { .. }
            | OriginError::Foreign { .. }
            | OriginError::NoImport { .. }
            | OriginError::NoFile { .. }
            | OriginError::Rdb { .. }
            | OriginError::ShardFull { .. }
            | OriginError::Larger { .. }
            | OriginError::SnapshotterFull { .. } => Retry::Never,
            OriginError::Source(error) => retry(error),
            // The file may still be uploaded, and the snapshotter may be upgraded.
            OriginError::Store(_)
            | OriginError::Behind { .. }
            | OriginError::Growing { .. }
            | OriginError::NotSealed { .. }
            | OriginError::Unknown
            | OriginError::Put(_)
            | OriginError::Parser(_) => Retry::Later,
        };
        let reason = crate::error_chain(&error);
        Self { reason, retry }
    }
}

impl From<RoundError> for Failure {
    fn from(error: RoundError) -> Self {
        let retry = retry(&error);
        let reason = crate::error_chain(&error);
        Self { reason, retry }
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Self {
        RoundError::from(error).into()
    }
}

fn retry(error: &RoundError) -> Retry {
    match error {
        RoundError::Replay(ReplayError::TooLarge { .. }) => Retry::WithMoreMemory,
        RoundError::Replay(ReplayError::Unreadable(_)) => Retry::Never,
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
        | RoundError::PilingUp { .. }
        | RoundError::ReadBackDiffers { .. }
        | RoundError::Trim(_)
        | RoundError::Parser(_)
        | RoundError::Ended(_) => Retry::Later,
    }
}
