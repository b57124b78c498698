//! Response bodies for API keys, without their secrets.

use tenure_admin as api;
use tenure_control_model::{ApiKey, Role, World};

use crate::text::time;

/// Returns an API key.
pub(crate) fn api_key(world: &World, key: &ApiKey) -> api::ApiKey {
    api::ApiKey {
        id: key.id.to_string(),
        tenant: key.tenant.map(|id| world.tenant_name(id)),
        name: key.name.clone(),
        role: match key.role {
            Role::Owner => api::Role::Owner,
            Role::Admin => api::Role::Admin,
            Role::Operator => api::Role::Operator,
            Role::Viewer => api::Role::Viewer,
            Role::Metrics => api::Role::Metrics,
        },
        created_at: time(key.created_at),
        expires_at: key.expires_at.map(time),
        revoked_at: key.revoked_at.map(time),
    }
}

/// Converts a role of the API to the model.
pub(crate) fn role(role: api::Role) -> Role {
    match role {
        api::Role::Owner => Role::Owner,
        api::Role::Admin => Role::Admin,
        api::Role::Operator => Role::Operator,
        api::Role::Viewer => Role::Viewer,
        api::Role::Metrics => Role::Metrics,
    }
}
