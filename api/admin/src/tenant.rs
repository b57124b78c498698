//! Tenants: `/v1/tenants`

use serde::{Deserialize, Serialize};
use tenure_types::{Quota, TenantSpec};
use utoipa::ToSchema;

/// A tenant, which owns clusters, plugins and API keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tenant {
    /// Id, such as `ten_0192…`.
    pub id: String,
    /// Unique name. Cannot be changed.
    pub name: String,
    /// Settings that the operator has chosen.
    #[serde(default)]
    #[schema(required = true)]
    pub spec: TenantSpec,
    /// All quotas, with their current use.
    #[serde(default)]
    #[schema(required = true)]
    pub quotas: Vec<TenantQuota>,
    /// Time of creation.
    pub created_at: String,
}

/// Quota of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TenantQuota {
    /// Name of its setting, such as `clusters_max`.
    pub name: String,
    /// Value of that setting.
    pub max: u64,
    /// Amount that the tenant uses, in the same unit. Connections and rates are about two seconds old.
    pub used: u64,
}

/// Request body of `POST /v1/tenants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTenant {
    /// Unique name: 1 to 63 lowercase letters, digits and hyphens. Must start with a letter and must not end with a hyphen.
    #[schema(format = "name", pattern = "^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$")]
    pub name: String,
}

/// Request body of `PATCH /v1/tenants/{tenant}`. An absent setting stays as it is. The highest value of a quota means no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateTenant {
    /// Whether the tenant's clusters compile and run Lua scripts and functions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scripts: Option<bool>,
    /// Whether the tenant's clusters run their plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugins: Option<bool>,
    /// Maximum number of clusters.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clusters_max: Option<u64>,
    /// Maximum number of primaries and replicas of all clusters together.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_max: Option<u64>,
    /// Maximum memory that nodes reserve for these primaries and replicas together, in bytes.
    #[schema(minimum = 1024, maximum = 1_125_899_906_842_624_i64)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes_max: Option<u64>,
    /// Maximum number of clients that are logged in to all clusters together.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections_max: Option<u64>,
    /// Maximum rate of requests to all clusters together.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second_max: Option<u64>,
    /// Maximum rate at which requests to all clusters together write to the log, in bytes per second.
    #[schema(minimum = 1024, maximum = 1_125_899_906_842_624_i64)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_bytes_per_second_max: Option<u64>,
    /// Maximum size of the snapshots and archives of all clusters together, including deleted ones, in bytes.
    #[schema(minimum = 1024, maximum = 1_125_899_906_842_624_i64)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes_max: Option<u64>,
    /// Maximum number of plugin versions.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugins_max: Option<u64>,
    /// Maximum number of ports of URLs and replicas, including those that clusters have left. Four times `replicas_max` until it is set.
    #[schema(minimum = 1, maximum = 1_000_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports_max: Option<u64>,
}

impl UpdateTenant {
    /// Returns the field of a quota.
    pub const fn quota_mut(&mut self, quota: Quota) -> &mut Option<u64> {
        match quota {
            Quota::Clusters => &mut self.clusters_max,
            Quota::Replicas => &mut self.replicas_max,
            Quota::Memory => &mut self.memory_bytes_max,
            Quota::Connections => &mut self.connections_max,
            Quota::Requests => &mut self.requests_per_second_max,
            Quota::LogBytes => &mut self.log_bytes_per_second_max,
            Quota::StoredBytes => &mut self.stored_bytes_max,
            Quota::Plugins => &mut self.plugins_max,
            Quota::Ports => &mut self.ports_max,
        }
    }
}
