//! Settings that the operator chooses for a tenant, as one document: the REST API shows it, the control plane stores it, and nodes get it
//! with each cluster. The document is JSON. A new setting needs a default, so that documents without it stay valid.

use serde::{Deserialize, Serialize};

use crate::Quota;

/// Settings of a tenant. A quota of 1,000,000,000, or of 1 PiB if it is in bytes, means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default)]
pub struct TenantSpec {
    /// Whether the tenant's clusters compile and run Lua scripts and functions.
    #[schema(required = true)]
    pub scripts: bool,
    /// Whether the tenant's clusters run their plugins.
    #[schema(required = true)]
    pub plugins: bool,
    /// Maximum number of clusters.
    #[schema(required = true)]
    pub clusters_max: u64,
    /// Maximum number of primaries and replicas of all clusters together.
    #[schema(required = true)]
    pub replicas_max: u64,
    /// Maximum memory that nodes reserve for these primaries and replicas together, in bytes.
    #[schema(required = true)]
    pub memory_bytes_max: u64,
    /// Maximum number of clients that are logged in to all clusters together.
    #[schema(required = true)]
    pub connections_max: u64,
    /// Maximum rate of requests to all clusters together.
    #[schema(required = true)]
    pub requests_per_second_max: u64,
    /// Maximum rate at which requests to all clusters together write to the log, in bytes per second.
    #[schema(required = true)]
    pub log_bytes_per_second_max: u64,
    /// Maximum size of the snapshots and archives of all clusters together, including deleted ones, in bytes.
    #[schema(required = true)]
    #[serde(default = "no_stored_bytes_max")]
    pub stored_bytes_max: u64,
    /// Maximum number of plugin versions.
    #[schema(required = true)]
    pub plugins_max: u64,
    /// Maximum number of ports of URLs and replicas, including those that clusters have left. Absent: four times `replicas_max`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports_max: Option<u64>,
}

impl TenantSpec {
    /// Returns the value of a quota.
    pub fn quota(mut self, quota: Quota) -> u64 {
        *self.quota_mut(quota)
    }

    /// Returns the setting of a quota.
    pub fn quota_mut(&mut self, quota: Quota) -> &mut u64 {
        match quota {
            Quota::Clusters => &mut self.clusters_max,
            Quota::Replicas => &mut self.replicas_max,
            Quota::Memory => &mut self.memory_bytes_max,
            Quota::Connections => &mut self.connections_max,
            Quota::Requests => &mut self.requests_per_second_max,
            Quota::LogBytes => &mut self.log_bytes_per_second_max,
            Quota::StoredBytes => &mut self.stored_bytes_max,
            Quota::Plugins => &mut self.plugins_max,
            // Reshardings need up to three for each replica: serving, new and replaced. The fourth is for URLs.
            Quota::Ports => self
                .ports_max
                .get_or_insert(self.replicas_max.saturating_mul(4).min(quota.unlimited())),
        }
    }
}

impl Default for TenantSpec {
    fn default() -> Self {
        Self {
            scripts: true,
            plugins: true,
            clusters_max: 100,
            replicas_max: 200,
            memory_bytes_max: 64 << 30,
            connections_max: 100_000,
            requests_per_second_max: Quota::Requests.unlimited(),
            log_bytes_per_second_max: Quota::LogBytes.unlimited(),
            stored_bytes_max: 8 << 40,
            plugins_max: 100,
            ports_max: None,
        }
    }
}

/// Returns the quota of a tenant from before it existed. The default could remove its backups.
const fn no_stored_bytes_max() -> u64 {
    Quota::StoredBytes.unlimited()
}
