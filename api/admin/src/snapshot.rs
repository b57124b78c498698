//! Snapshots, and the initial data of clusters: `/v1/tenants/{tenant}/clusters/{cluster}/snapshots`

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A snapshot of one shard: a standard RDB file in the object store. Listed only after the file was read back and loaded successfully.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Snapshot {
    /// Name of the shard, such as `0001`.
    pub shard: String,
    /// Position of the last log record in the snapshot. 0 if it contains only the data that the cluster was created with.
    pub lsn: u64,
    /// Time when the snapshot was started. It contains all writes that were acknowledged before.
    pub begun_at: String,
    /// Time of the newest write in the snapshot. Absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_at: Option<String>,
    /// Number of keys.
    pub keys: u64,
    /// Size of the RDB file, in bytes.
    pub bytes: u64,
    /// Name of the RDB file in the object store.
    pub file: String,
}

/// Range of time from which a cluster can be restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Restorable {
    /// Earliest moment.
    pub from: String,
    /// Latest moment that is archived. More recent moments can be restored from the log.
    pub to: String,
}

/// Initial data of a new cluster: either another cluster at some moment (`cluster`) or an RDB file (`rdb_file`).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// Name or id of a cluster of the same tenant, which may have been deleted. A name stands for the newest cluster that has or had it.
    /// The new cluster gets the same number of shards.
    #[schema(format = "cluster", pattern = "^([a-z]([a-z0-9-]{0,61}[a-z0-9])?|clu_[0-9a-f]{32})$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Moment to restore, in RFC 3339 format. Default: now. Only with `cluster`.
    ///
    /// The new cluster contains every write that was acknowledged before this moment and none that was sent after it. Writes that were in
    /// flight at that moment may or may not be included.
    #[schema(format = DateTime)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Position to restore each shard to, as an alternative to `at`: LSN of the last record by name of the shard; 0 for an empty shard.
    /// Only with `cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lsns: Option<BTreeMap<String, u64>>,
    /// Whether the new cluster runs the plugins that the other one has now. Default true. Only with `cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugins: Option<bool>,
    /// Name of an RDB file of Redis or Valkey that was put into the object store, below `imports/<tenant>/`.
    #[schema(
        max_length = 255,
        format = "import-file",
        pattern = "^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$"
    )]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rdb_file: Option<String>,
}
