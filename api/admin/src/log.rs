//! The log: `/v1/admin/log-groups` and `/v1/admin/leases`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Response of `GET /v1/admin/log-groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogGroups {
    /// All groups of the log quorum.
    pub groups: Vec<LogGroup>,
}

/// A Raft group of the log quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogGroup {
    /// Number of the group.
    pub id: u32,
    /// Log node that leads the group, such as `log-2`. Absent if no leader is known.
    #[serde(default)]
    pub leader: Option<String>,
    /// Log nodes that vote in the group.
    pub voters: Vec<String>,
    /// Number of committed log entries.
    pub committed: u64,
    /// Number of shards whose streams are in the group.
    #[serde(default)]
    pub shards: u64,
    /// Voters that do not respond to the other log nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// Ownership of a shard, as recorded in the log. Element of `GET /v1/admin/leases`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lease {
    /// Name of the tenant.
    pub tenant: String,
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the shard.
    pub shard: String,
    /// Name of the shard's stream in the log.
    pub stream: String,
    /// Number of the current epoch; 0 before the first.
    pub epoch: u64,
    /// Node that owns the shard, such as `data-1`. Absent if the shard never had an owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Random number that identifies the owner's current start of the replica, as 16 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Length of the owner's lease, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_millis: Option<u32>,
    /// Milliseconds since the log last received a request from the owner. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_millis: Option<u64>,
    /// Whether the owner has released the shard.
    pub released: bool,
    /// Position of the newest record; 0 if there is none.
    pub tail: u64,
    /// Size of the records that the log retains, in bytes.
    pub retained_bytes: u64,
}
