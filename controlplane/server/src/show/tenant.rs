//! Response bodies for tenants.

use tenure_admin as api;
use tenure_control_model::Tenant;

use super::time;

/// Returns a tenant.
pub(crate) fn tenant(tenant: &Tenant) -> api::Tenant {
    api::Tenant {
        id: tenant.id.to_string(),
        name: tenant.name.to_string(),
        spec: tenant.spec,
        created_at: time(tenant.created_at),
    }
}
