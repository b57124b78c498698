//! State of a replica as clients and operators see it.

/// State of a replica, which determines the commands that it executes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    /// The stream doesn't match the data, or the snapshot that the replica needs is missing. All commands on data are refused until
    /// an operator has solved the problem.
    Broken,
    /// The slots of the shard have passed to new shards. The replica has no data, and redirects its clients.
    Sealed,
    /// The cluster is idle. The replica has no data, and commands on data wait until it has loaded that again.
    Asleep,
}
