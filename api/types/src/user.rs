//! User of a cluster, as the control plane stores it and sends it to the nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// User that can log in to a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Name in `AUTH name password`. `AUTH password` uses `default`.
    pub name: String,
    /// SHA-256 of the password. `None`: no password is needed, and if the user is `default`, every new connection is logged in as it.
    // Without `deserialize_with`, a document that lacks the field would open the cluster to everybody.
    #[serde(deserialize_with = "Option::deserialize")]
    pub password_sha256: Option<[u8; 32]>,
    /// SHA-256 of the new password during a rotation, in which both are accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_password_sha256: Option<[u8; 32]>,
}

impl User {
    /// Creates a user with one password, or with none.
    pub fn new(name: impl Into<String>, password_sha256: Option<[u8; 32]>) -> Self {
        Self {
            name: name.into(),
            password_sha256,
            next_password_sha256: None,
        }
    }
}

impl fmt::Debug for User {
    /// Omits the hashes of the passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}
