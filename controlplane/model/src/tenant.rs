//! Tenants, which own clusters and API keys.

use tenure_types::{TenantId, TenantSpec, WallTime};

use crate::{Name, Revision, TenantKey};

/// Tenant of the platform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenant {
    /// Id of the tenant.
    pub id: TenantKey,
    /// Number of the tenant in the log and on the nodes. Never reused.
    pub number: TenantId,
    /// Unique name. Never changes.
    pub name: Name,
    /// Settings that the operator has chosen.
    pub spec: TenantSpec,
    /// Time of creation.
    pub created_at: WallTime,
    /// Revision of the row.
    pub revision: Revision,
}
