//! Processes of the control plane, and the recovery of their database.

use core::net::SocketAddr;
use std::fmt;
use std::sync::Arc;

use tenure_types::{NodeId, Timeline, WallTime};

use crate::{Revision, World};

/// Process of the control plane. Each renews its row once a second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlPlane {
    /// Unique name, which stays the same across restarts.
    pub name: String,
    /// Random number that identifies the current start of the process.
    pub process: u64,
    /// Whether it holds the lease to reconcile. True in at most one row.
    pub leads: bool,
    /// Name or IP address of its machine.
    pub host: String,
    /// Address of the metrics endpoint for Prometheus.
    pub metrics: Option<SocketAddr>,
    /// Time of the last renewal.
    pub seen_at: WallTime,
    /// Revision of the row. Renewals are counted.
    pub revision: Revision,
}

/// Recovery in progress: the database is an older copy, and is being completed with the desired states that data nodes have stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// Generation of the copy. Desired states with a higher one are newer.
    pub generation: u64,
    /// Last time that the copy knows.
    pub at: WallTime,
    /// Whether the operator has chosen to go on without what is missing.
    pub abandons_missing: bool,
}

/// Desired state that a node has returned during a recovery.
#[derive(Clone, PartialEq, Eq)]
pub struct Recalled {
    /// Node that had stored it.
    pub node: NodeId,
    /// Message `Desired` of `api/wire`.
    pub desired: Arc<[u8]>,
}

impl fmt::Debug for Recalled {
    /// Omits the state, because it contains private keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recalled")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl World {
    /// Returns the control plane that holds the lease to reconcile.
    pub fn leader(&self) -> Option<&ControlPlane> {
        self.control_planes.iter().find(|row| row.leads)
    }

    /// Returns the timeline of this database.
    pub const fn timeline(&self) -> Timeline {
        Timeline::of(self.generation)
    }

    /// Whether the database may lack something that nodes host. No desired state and no order to a snapshotter may follow from it.
    pub fn is_behind(&self) -> bool {
        self.recovery.is_some() || self.outrun_by().is_some()
    }
}
