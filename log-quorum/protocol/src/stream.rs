//! State of one stream.
//! Changes only through applied calls; see the file of each call. Contains no payloads and no times. The storage of the
//! records, and the size of the retained ones, belong to the node.

use tenure_types::{Epoch, Incarnation, Lsn, StreamId, TenantId};

use crate::ownership::{Ownerships, SenderStatus};
use crate::recent::RecentChains;
use crate::{Create, Ownership};

/// State of a stream on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    pub(crate) id: StreamId,
    pub(crate) tenant: TenantId,
    pub(crate) restore_window: bool,
    pub(crate) ownerships: Ownerships,
    pub(crate) recent: RecentChains,
    /// Last trimmed position.
    pub(crate) trim: Option<Lsn>,
    /// Total bytes charged for records ([`Record::charged_bytes`](crate::Record::charged_bytes)). Never decreases, so
    /// that credit can be a limit for it.
    pub(crate) appended_bytes: u64,
}

impl Stream {
    /// Creates a stream without owner and records.
    pub(crate) fn created(create: &Create) -> Self {
        Self {
            id: create.stream,
            tenant: create.tenant,
            restore_window: create.restore_window,
            ownerships: Ownerships::default(),
            recent: RecentChains::of_empty(create.stream),
            trim: None,
            appended_bytes: 0,
        }
    }

    /// Stream id.
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Tenant of the stream.
    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Last position in the stream.
    pub fn tail(&self) -> Option<Lsn> {
        self.recent.tail()
    }

    /// Last trimmed position. The records after it are retained.
    pub fn trim_point(&self) -> Option<Lsn> {
        self.trim
    }

    /// Current epoch.
    pub fn epoch(&self) -> Epoch {
        self.ownerships.epoch()
    }

    /// Current owner and the terms of its epoch, or `None` before the first fence.
    pub fn ownership(&self) -> Option<&Ownership> {
        self.ownerships.current()
    }

    /// Total bytes charged for records ([`Record::charged_bytes`](crate::Record::charged_bytes)).
    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    pub(crate) fn sender_status(&self, epoch: Epoch, incarnation: Incarnation) -> SenderStatus {
        self.ownerships.sender_status(epoch, incarnation, self.tail())
    }
}
