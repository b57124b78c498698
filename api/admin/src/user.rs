//! Users of a cluster: `/v1/tenants/{tenant}/clusters/{cluster}/users`

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::PasswordAction;

/// A user of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct User {
    /// Name, as in `AUTH name password`.
    pub name: String,
    /// Whether it can log in.
    pub enabled: bool,
    /// Permissions, as rules of `ACL SETUSER`.
    pub rules: String,
    /// Number of its passwords.
    pub passwords: u32,
    /// Whether it has the rule `nopass`. If the user is `default`, clients need not log in at all.
    pub accepts_any_password: bool,
    /// Time of creation. Absent for `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<String>,
    /// Time from which it cannot log in, and at which its connections are closed. Absent: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Whether that time has come.
    pub expired: bool,
}

/// Request body of `POST /v1/tenants/{tenant}/clusters/{cluster}/users`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateUser {
    /// Name: 1 to 256 bytes without spaces and control characters.
    #[schema(
        min_length = 1,
        max_length = 256,
        format = "user-name",
        pattern = r"^[^\x00-\x20\x7f]+$"
    )]
    pub name: String,
    /// Rules of `ACL SETUSER`, separated by spaces, such as `~cache:* +@read`. Default: no permissions.
    #[schema(format = "acl-rules")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<String>,
    /// Password: 16 to 128 printable ASCII characters without spaces. Without one, only a client certificate logs in as the user.
    #[schema(format = "password", pattern = "^[!-~]{16,128}$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// Time at which it expires, in RFC 3339, or `never`, which is the default.
    #[schema(format = "expiry", pattern = "^(never|[0-9]{4}-[0-9]{2}-[0-9]{2}.+)$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Request body of `PATCH /v1/tenants/{tenant}/clusters/{cluster}/users/{user}`. What is absent stays as it is.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateUser {
    /// Rules that replace all of its permissions.
    #[schema(format = "acl-rules")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<String>,
    /// Rules that are applied to those that it has, as by `ACL SETUSER`.
    #[schema(format = "acl-rules")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub add_rules: Option<String>,
    /// Whether it can log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// New password: 16 to 128 printable ASCII characters without spaces.
    #[schema(format = "password", pattern = "^[!-~]{16,128}$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// Change of its passwords. Default: `replace` if there is a `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_action: Option<PasswordAction>,
    /// Time at which it expires, in RFC 3339, or `never`.
    #[schema(format = "expiry", pattern = "^(never|[0-9]{4}-[0-9]{2}-[0-9]{2}.+)$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

impl fmt::Debug for CreateUser {
    /// Omits the password, and the rules, which may contain some.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreateUser")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for UpdateUser {
    /// Omits the password, and the rules, which may contain some.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UpdateUser").finish_non_exhaustive()
    }
}
