//! Describe: returns the replicated state of a stream.
//! The result is the same on every replica that has applied the same calls. Leaves to `node`: the time since the last request of the
//! owner (see [`Clearance`](crate::Clearance)), and the size of the retained records, which requires the record index.

use tenure_types::{LeaseLength, Lsn, StreamId, TenantId};

use crate::{Chain, Ownership, Stream};

/// State of a stream on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Description {
    /// Stream id.
    pub stream: StreamId,
    /// Tenant of the stream.
    pub tenant: TenantId,
    /// Whether records are archived before they are dropped.
    pub restore_window: bool,
    /// Current epoch: number, owner, lease, start, wait-out, and whether it was released. `None` before the first fence.
    pub ownership: Option<Ownership>,
    /// Longest lease of all epochs so far, including the current one. The next owner waits for it, unless the current
    /// one releases its epoch.
    pub longest_lease: Option<LeaseLength>,
    /// Last position in the stream.
    pub tail: Option<Lsn>,
    /// Last trimmed position.
    pub trim: Option<Lsn>,
    /// Chain at the tail.
    pub chain: Chain,
    /// Total bytes charged for records, including trimmed ones ([`Record::charged_bytes`](crate::Record::charged_bytes)).
    pub appended_bytes: u64,
}

impl Description {
    /// Number of times that the log has permanently lost records. Anything read from the stream before the last loss
    /// may belong to a history that no longer exists.
    pub fn losses(&self) -> u64 {
        self.ownership.map_or(0, |current| current.epoch.losses())
    }
}

impl Stream {
    /// Returns the replicated state of the stream.
    pub fn describe(&self) -> Description {
        Description {
            stream: self.id,
            tenant: self.tenant,
            restore_window: self.restore_window,
            ownership: self.ownerships.current().copied(),
            longest_lease: self.ownerships.longest_lease(),
            tail: self.recent.tail(),
            trim: self.trim,
            chain: self.recent.chain(),
            appended_bytes: self.appended_bytes,
        }
    }
}
