//! Create: creates a stream.
//! Idempotent. A delayed Create doesn't restore a deleted stream.
//! Leaves to the control plane: never using an id for two streams.

use tenure_types::{StreamId, TenantId};

use crate::limits::STREAMS_MAX;

/// Creates a stream without owner and records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Create {
    /// Stream id.
    pub stream: StreamId,
    /// Tenant that is charged for the records.
    pub tenant: TenantId,
    /// Whether the tenant can restore to any point in time, so that records are archived before they are dropped.
    pub restore_window: bool,
}

impl Create {
    /// Stream without a restore window.
    pub const fn new(stream: StreamId, tenant: TenantId) -> Self {
        Self {
            stream,
            tenant,
            restore_window: false,
        }
    }
}

/// Reason why a stream was not created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum CreateRefused {
    /// A stream with this id exists and has other properties.
    #[error("the stream already exists, for {tenant}, with restore window: {restore_window}")]
    AlreadyExists {
        /// Tenant of the existing stream.
        tenant: TenantId,
        /// Whether the existing stream has a restore window.
        restore_window: bool,
    },
    /// A stream with this id was deleted.
    #[error("the stream was deleted: use a new id")]
    Deleted,
    /// The group has reached the maximum number of streams.
    #[error("the log group is full: it has {STREAMS_MAX} streams")]
    GroupFull,
}
