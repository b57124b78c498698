//! Errors of a call, of two kinds that a caller must distinguish: refused, and unknown outcome.

use std::time::Duration;

use tenure_log_protocol::{NotHeld, Unsettled};
use tenure_types::NodeId;

/// Error of a call. `R` is the reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum CallError<R> {
    /// The log refused the call. This attempt changed nothing.
    #[error(transparent)]
    Refused(R),
    /// The outcome is unknown: the call may have taken effect, or may still do so.
    #[error("the outcome is unknown")]
    Unknown(#[from] Unknown),
}

impl CallError<Unsettled> {
    /// Whether a resend from the first record without a verdict may succeed.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Refused(unsettled) => unsettled.is_retryable(),
            Self::Unknown(unknown) => unknown.is_retryable(),
        }
    }
}

impl CallError<NotHeld> {
    /// Whether the same call may succeed later.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Refused(not_held) => not_held.is_retryable(),
            Self::Unknown(unknown) => unknown.is_retryable(),
        }
    }
}

/// Reason for an unknown outcome. The call may have taken effect, may take effect later, or never.
///
/// This is not a verdict: an owner keeps its records and the replies that wait for them, and resends from its first
/// record without a verdict. Every call can be repeated unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum Unknown {
    /// The group is overloaded.
    #[error("the log group is overloaded")]
    Busy,
    /// The group has no leader, or the contacted node isn't the leader.
    #[error("the leader of the log group cannot be reached{}", hinted(*.hint))]
    NoLeader {
        /// Node that may be the leader.
        hint: Option<NodeId>,
    },
    /// The call timed out.
    #[error("no answer within {after:?}")]
    TimedOut {
        /// Timeout of the call.
        after: Duration,
    },
    /// The connection was closed before the answer arrived.
    #[error("the connection was closed before the answer arrived")]
    Disconnected,
    /// The leader discarded the call, for example because it lost its leadership.
    #[error("the leader discarded the call")]
    Discarded,
    /// The caller has no right to the call. This attempt changed nothing, but an earlier one may have, and a later one may.
    #[error("this node has no right to the call")]
    Denied,
}

impl Unknown {
    /// Whether to repeat the call.
    pub fn is_retryable(self) -> bool {
        match self {
            Self::Busy
            | Self::NoLeader { .. }
            | Self::TimedOut { .. }
            | Self::Disconnected
            | Self::Discarded
            | Self::Denied => true,
        }
    }
}

fn hinted(leader: Option<NodeId>) -> String {
    leader.map_or_else(String::new, |leader| format!("; it may be {leader}"))
}
