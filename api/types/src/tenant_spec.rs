//! Settings that the operator chooses for a tenant, as one document: the REST API shows it, the control plane stores it, and nodes get it
//! with each cluster. The document is JSON. A new setting needs a default, so that documents without it stay valid.

use serde::{Deserialize, Serialize};

/// Settings of a tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct TenantSpec {
    /// Whether the tenant's clusters compile and run Lua scripts and functions.
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub scripts: bool,
}

impl Default for TenantSpec {
    fn default() -> Self {
        Self { scripts: true }
    }
}
