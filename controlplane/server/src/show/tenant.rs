//! Response bodies for tenants.

use tenure_admin as api;
use tenure_control_model::Tenant;
use tenure_types::QuotaUse;

use crate::text::time;
use crate::view::View;

/// Returns a tenant.
pub(crate) fn tenant(view: &View, tenant: &Tenant) -> api::Tenant {
    let quota = |QuotaUse { quota, max, used }| {
        let name = quota.name().to_owned();
        api::TenantQuota { name, max, used }
    };
    api::Tenant {
        id: tenant.id.to_string(),
        name: tenant.name.to_string(),
        spec: tenant.spec,
        quotas: view.quotas_of(tenant).map(quota).into(),
        created_at: time(tenant.created_at),
    }
}
