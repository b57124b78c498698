//! Recent metrics of clusters: `/v1/tenants/{tenant}/clusters/{cluster}/metrics`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Recent metrics of a cluster. Each control plane keeps them in memory, so they begin with its start.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricsHistory {
    /// Beginning of the first step, in seconds since the Unix epoch.
    pub from_seconds: u64,
    /// Length of a step.
    pub step_seconds: u64,
    /// Metrics of each step, oldest first. `null` if they are unknown.
    pub points: Vec<Option<MetricsPoint>>,
}

/// Current metrics of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterMetrics {
    /// Name of the cluster.
    pub cluster: String,
    /// Metrics of the last two seconds. Absent if they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<MetricsPoint>,
}

/// Metrics of all shards of a cluster in one step.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, ToSchema)]
pub struct MetricsPoint {
    /// Rate of requests to primaries and replicas.
    pub requests_per_second: f32,
    /// Rate of error replies.
    pub errors_per_second: f32,
    /// Rate of reads that found their key.
    pub hits_per_second: f32,
    /// Rate of reads that did not find their key.
    pub misses_per_second: f32,
    /// Latency of reads. Absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<Latency>,
    /// Latency of writes, which includes their commit. Absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<Latency>,
    /// Memory used by the keys, in bytes, without their copies on replicas.
    pub memory_bytes: u64,
    /// Number of keys.
    pub keys: u64,
    /// Number of client connections.
    pub clients: u64,
}

/// Time from reading a request until its reply could be sent: that of the slowest replica, in the slowest two seconds of the step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Latency {
    /// Median, in microseconds.
    pub p50_micros: u32,
    /// 99th percentile, in microseconds.
    pub p99_micros: u32,
}
