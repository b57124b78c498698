//! Tenants: `/v1/tenants`

use serde::{Deserialize, Serialize};
use tenure_types::TenantSpec;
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
    /// Time of creation.
    pub created_at: String,
}

/// Request body of `POST /v1/tenants`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTenant {
    /// Unique name: 1 to 63 lowercase letters, digits and hyphens. Must start with a letter and must not end with a hyphen.
    #[schema(pattern = "^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$")]
    pub name: String,
}

/// Request body of `PATCH /v1/tenants/{tenant}`. An absent setting stays as it is. `scripts` or `plugins` also clears the crashes of data nodes
/// that were blamed on that kind of code.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateTenant {
    /// Whether the tenant's clusters compile and run Lua scripts and functions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scripts: Option<bool>,
    /// Whether the tenant's clusters run their plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugins: Option<bool>,
    /// Maximum number of primaries and replicas of all of the tenant's clusters together.
    #[schema(minimum = 1, maximum = 1_000_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_max: Option<u32>,
    /// Maximum memory that nodes reserve for these primaries and replicas together, in bytes.
    #[schema(minimum = 1_048_576, maximum = 1_125_899_906_842_624_i64)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_bytes_max: Option<u64>,
}
