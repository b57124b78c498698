//! API keys and their permissions.

use std::fmt;

use tenure_types::WallTime;

use crate::{ApiKeyId, TenantKey};

/// API key. Only the hash of its secret is stored.
#[derive(Clone, PartialEq, Eq)]
pub struct ApiKey {
    /// Public part of the key.
    pub id: ApiKeyId,
    /// Tenant that the key gives access to; `None` for keys of the whole platform.
    pub tenant: Option<TenantKey>,
    /// Name of the key.
    pub name: String,
    /// Permissions of the key.
    pub role: Role,
    /// SHA-256 of the secret.
    pub secret_sha256: [u8; 32],
    /// Time of creation.
    pub created_at: WallTime,
    /// Time when the key expires; `None` if it never does.
    pub expires_at: Option<WallTime>,
    /// Time when the key was revoked.
    pub revoked_at: Option<WallTime>,
}

impl fmt::Debug for ApiKey {
    /// Omits the hash of the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}, {:?})", self.id, self.name, self.role)
    }
}

/// Secret with which a browser acts as an API key, until it expires. Only its hash is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignIn {
    /// SHA-256 of the secret.
    pub secret_sha256: [u8; 32],
    /// Key whose permissions it has. Its revocation ends the sign-in.
    pub key: ApiKeyId,
    /// Whether the secret is in a link, and can only be exchanged for that of a session.
    pub is_link: bool,
    /// Time from which the secret is refused.
    pub expires_at: WallTime,
}

/// Permissions of an API key. Each role includes the permissions of those below it, so a role with more permissions compares as less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Full access, including keys with the role owner.
    Owner,
    /// Full access, except to keys with the role owner.
    Admin,
    /// Read access, and operations on existing clusters such as failovers. Cannot create or delete clusters.
    Operator,
    /// Read access.
    Viewer,
    /// Access to the scrape targets for Prometheus only.
    Metrics,
}

impl Role {
    /// All roles, beginning with the one that has the most permissions.
    pub const ALL: [Self; 5] = [Self::Owner, Self::Admin, Self::Operator, Self::Viewer, Self::Metrics];

    /// Returns the name of the role in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Admin => "admin",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
            Self::Metrics => "metrics",
        }
    }
}
