//! Usage: `/v1/usage`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Usage of a cluster, or of all clusters of a tenant, in one period.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// Beginning of the period: a whole hour.
    pub from: String,
    /// End of the period, which is not included.
    pub to: String,
    /// Name of the tenant.
    pub tenant: String,
    /// Id of the tenant. A later tenant of the same name has another one.
    pub tenant_id: String,
    /// Name of the cluster. Absent in the sum of a tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Id of the cluster. A later cluster of the same name has another one. Absent in the sum of a tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Memory limit of each primary and each replica, in bytes, multiplied by the hours for which the cluster was active.
    pub memory_byte_hours: u64,
    /// Processor time on data nodes, of primaries and replicas.
    pub processor_seconds: f64,
    /// Number of requests of clients that were logged in, including those that got an error.
    pub requests: u64,
    /// Bytes from these clients, without TLS.
    pub input_bytes: u64,
    /// Bytes to these clients, without TLS.
    pub output_bytes: u64,
    /// Bytes that requests have written to the log, counted once for all copies.
    pub log_bytes: u64,
    /// Size of the snapshots and the archive in the object store, in bytes, multiplied by hours.
    pub stored_byte_hours: u64,
}

/// Options of a list of usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UsageOptions<'a> {
    /// Beginning, in RFC 3339.
    pub from: &'a str,
    /// End, in RFC 3339. Default: the end of the current hour.
    pub to: Option<&'a str>,
    /// Length of a period: `hour` or `day`. Default: the whole time.
    pub per: Option<&'a str>,
    /// Owner of a row: `cluster` or `tenant`. Default `cluster`.
    pub by: Option<&'a str>,
    /// Name of the only tenant.
    pub tenant: Option<&'a str>,
    /// Name of the only cluster.
    pub cluster: Option<&'a str>,
}
