//! Join tokens, the certificates of nodes, and the certificate authorities.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Kind of process that joins a platform.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// Log node.
    Log,
    /// Data node.
    Data,
    /// Snapshotter.
    Snapshot,
}

/// A join token, without its secret. Nodes get their first certificates with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// Id, such as `jtk_…`.
    pub id: String,
    /// Roles with which nodes may join.
    pub roles: Vec<NodeRole>,
    /// Time of creation.
    pub created_at: String,
    /// Time when the token expires. Absent if it never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Time when the token was revoked. Absent if it was not revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
}

/// Request body of `POST /v1/admin/join-tokens`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateJoinToken {
    /// Roles with which nodes may join. Default: all.
    #[schema(min_items = 1, max_items = 3)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<NodeRole>>,
    /// Time until the token expires, at most ten years. With 0 it works until it is revoked. Default 3600.
    #[schema(minimum = 0, maximum = 315_360_000)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_seconds: Option<u64>,
}

/// A newly created join token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewJoinToken {
    /// The token, without its secret.
    pub join_token: JoinToken,
    /// Secret token, for the `token_file` of nodes. Returned only once: absent when a request is repeated with the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

impl fmt::Debug for NewJoinToken {
    /// Omits the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join_token.fmt(f)
    }
}

/// The certificate of a node. The node renews it by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeCertificate {
    /// Name of the node, such as `data-1`, `log-2` or `snapshot-1`.
    pub node: String,
    /// SHA-256 of the node's public key, in hexadecimal.
    pub key_sha256: String,
    /// Standing of the node in its role. Absent before 0.2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Time when the node joined.
    pub joined_at: String,
    /// Time when the certificate expires unless it is renewed.
    pub expires_at: String,
    /// Time when the key was revoked. Absent if it was not revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
}

/// Standing of a node in its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Admission {
    /// A snapshotter that has not shown the platform's object store. It can neither read nor trim streams.
    Pending,
    /// The node has the rights of its role.
    Member,
    /// A log node that was removed from the quorum. Only log nodes accept its certificate, to tell it that.
    Removed,
}

/// Purpose of a certificate authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// The processes of the platform, among themselves.
    Nodes,
    /// Applications.
    Clients,
    /// Users of the API, and Prometheus.
    Api,
}

/// State of a certificate authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum AuthorityState {
    /// Trusted, but signs nothing yet.
    Next,
    /// Trusted, and signs all new certificates.
    Active,
    /// Trusted until all its certificates are replaced.
    Previous,
}

/// A trusted certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Authority {
    /// Purpose, which says who trusts it.
    pub purpose: Purpose,
    /// Current state.
    pub state: AuthorityState,
    /// SHA-256 of its certificate, in hexadecimal. A join token has that of the authority for nodes.
    pub sha256: String,
    /// Time of creation.
    pub created_at: String,
}

/// The certificate authorities of the platform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Authorities {
    /// All trusted authorities.
    pub items: Vec<Authority>,
    /// Certificates that users of the API and Prometheus have to trust, in PEM format.
    pub ca_pem: String,
    /// Certificates that applications have to trust, in PEM format. Absent before 0.2, where they are those of `ca_pem`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_ca_pem: Option<String>,
}

/// Request body of `POST /v1/admin/authorities/prepare`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PrepareAuthority {
    /// Authority that will be replaced. Default `clients`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<Purpose>,
}

/// Request body of `POST /v1/admin/authorities/rotate`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateAuthority {
    /// Authority to replace.
    pub purpose: Purpose,
    /// Whether each step goes on after 30 s without the nodes that have not answered. They are cut off until they reach the control plane.
    /// Default false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_silent: Option<bool>,
}
