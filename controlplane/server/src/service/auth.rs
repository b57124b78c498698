//! Authentication by API key, and the tenants that a key may see.
//! Secrets are compared in constant time. An unknown key costs as much hashing and comparing as a wrong secret.
//! `request` decides what a key may do.

use std::net::IpAddr;

use subtle::ConstantTimeEq;
use tenure_control_model::{ApiKey, Tenant, World};
use tenure_types::WallTime;

use super::{ApiError, Service, Token};

impl Service {
    /// Returns the API key of a token, if it is valid. The error is the same for all reasons, so that it reveals nothing about keys.
    pub(crate) async fn authenticate(&self, token: Option<Token>, from: Option<IpAddr>) -> Result<ApiKey, ApiError> {
        if let Some(token) = token {
            let _permit = self.lookup_permit(from).await?;
            let key = self.shared.store.api_key(token.id()).await?;
            let is_known = knows_secret(key.as_ref(), &token);
            if let Some(key) = key.filter(|key| is_known && is_live(key, self.shared.now())) {
                return Ok(key);
            }
        }
        let detail =
            "send `Authorization: Bearer <token>` with the token of an API key that is neither revoked nor expired";
        Err(self.refuse(from, detail))
    }
}

/// Returns the tenant with this name, if the key may see it. A hidden tenant gives the same error as a missing one.
pub(super) fn visible_tenant<'w>(world: &'w World, key: &ApiKey, name: &str) -> Result<&'w Tenant, ApiError> {
    let is_visible = |tenant: &&Tenant| key.tenant.is_none_or(|of_caller| of_caller == tenant.id);
    let visible = world.tenant_named(name).filter(is_visible);
    visible.ok_or_else(|| ApiError::not_found("tenant", name))
}

/// Whether a key is neither revoked nor expired.
pub(super) fn is_live(key: &ApiKey, now: WallTime) -> bool {
    key.revoked_at.is_none() && key.expires_at.is_none_or(|end| end > now)
}

/// Checks the secret. An unknown key is hashed and compared, too, with a hash that no known secret has.
fn knows_secret(key: Option<&ApiKey>, token: &Token) -> bool {
    let expected = key.map_or([0; 32], |key| key.secret_sha256);
    expected.ct_eq(&token.secret_sha256()).into()
}
