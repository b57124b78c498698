//! API keys: `/v1/api-keys`, `/v1/tenants/{tenant}/api-keys` and `/v1/whoami`

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiKey {
    /// Id, such as `key_0192…`.
    pub id: String,
    /// Name of the tenant that the key gives access to. Absent for keys of the whole platform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Name of the key.
    pub name: String,
    /// Permissions of the key.
    pub role: Role,
    /// Time of creation.
    pub created_at: String,
    /// Time when the key expires. Absent if it never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Time when the key was revoked. Absent if it was not revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
}

/// Permissions of an API key. Each role includes the permissions of the roles below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Full access, including creating and revoking keys with the role `owner`.
    Owner,
    /// Full access, except creating and revoking keys with the role `owner`.
    Admin,
    /// Read access, and operations on existing clusters such as failovers and snapshots.
    Operator,
    /// Read access.
    Viewer,
    /// Access to the scrape targets for Prometheus only.
    Metrics,
}

/// Request body of `POST …/api-keys`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateApiKey {
    /// Name of the key: 1 to 63 lowercase letters, digits and hyphens. Must start with a letter and must not end with a hyphen.
    #[schema(format = "name", pattern = "^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$")]
    pub name: String,
    /// Permissions of the key. Cannot be higher than the caller's own role.
    pub role: Role,
    /// Number of days until the key expires, 1 to 3650. Default: the key never expires.
    #[schema(minimum = 1, maximum = 3650)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_days: Option<u32>,
}

/// A newly created API key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewApiKey {
    /// The key, without its secret.
    pub key: ApiKey,
    /// Secret token, to be sent as `Authorization: Bearer <token>`. Returned only once: absent when a request is repeated with the same
    /// `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

impl fmt::Debug for NewApiKey {
    /// Omits the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewApiKey")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Response of `GET /v1/whoami`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhoAmI {
    /// API key of the request.
    pub key: ApiKey,
}

/// A link that signs in to the console once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInLink {
    /// Part of the link after the address of the control plane, such as `/console/#sign-in=…`. Returned only once: absent when a request is
    /// repeated with the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Time until which the link works.
    pub expires_at: String,
}

impl fmt::Debug for SignInLink {
    /// Omits the link.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignInLink").finish_non_exhaustive()
    }
}
