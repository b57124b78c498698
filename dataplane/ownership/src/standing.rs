//! State of a replica as clients and operators see it.

use std::time::Duration;

/// Staleness from which a replica answers nothing about data. Long enough for several elections in the log.
pub const STALENESS_MAX: Duration = Duration::from_secs(10);

/// State of a replica, which determines the commands that it executes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Standing {
    /// The replica loads its data, or waits until the leases of earlier owners have expired. It refuses all commands on data.
    Loading,
    /// The replica holds the lease. It executes all commands.
    Primary,
    /// The replica follows the primary. It executes reads, on committed data.
    Replica,
    /// The lease has expired and the log doesn't answer. All commands on data are refused until the log answers again.
    Lapsed,
    /// A newer engine version has written to the stream. All commands on data are refused until the node is upgraded.
    Outdated,
    /// The replica has stopped, or the snapshot that it needs is missing. All commands on data are refused with the reason.
    Broken,
    /// The slots of the shard have passed to new shards. The replica has no data, and redirects its clients.
    Sealed,
    /// The cluster is idle, and the replica has no data. Commands on data wait until it has reloaded.
    Asleep,
}

/// State of an owner's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Validity {
    /// The owner is loading, in its wait-out, or about to release the epoch.
    Pending,
    /// The log has confirmed nothing since the fence or the last jump of the clock.
    Unconfirmed,
    /// The owner may answer.
    Valid,
    /// The log has confirmed nothing for the length of the lease.
    Expired,
}

impl Validity {
    /// Returns the state of the owner.
    #[inline]
    pub fn standing(self) -> Standing {
        match self {
            Self::Pending => Standing::Loading,
            Self::Valid => Standing::Primary,
            Self::Unconfirmed | Self::Expired => Standing::Lapsed,
        }
    }
}
