//! Error responses according to RFC 9457.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Permanent identifier of the kind of error: `urn:tenure:problem:<code>`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Short description of the kind of error.
    pub title: String,
    /// HTTP status of the response.
    pub status: u16,
    /// Description of this error, and what to do.
    pub detail: String,
    /// Id of the request, which is also in the header `X-Request-Id` and in the server's log.
    pub instance: String,
    /// Error code in kebab-case, for programs.
    pub code: String,
    /// Cause in kebab-case, for programs, where a code has several that need different steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Invalid fields of the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// Number of seconds after which the request can be retried. Also in the header `Retry-After`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<u32>,
    /// Id of the operation that blocks the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}

/// Values of [`Problem::reason`]. Their meaning never changes.
pub mod reason {
    /// `invalid`: the user `default` cannot be removed.
    pub const DEFAULT_USER: &str = "default-user";
    /// `not-found`: the cluster has no such shard.
    pub const NO_SHARD: &str = "no-shard";
    /// `not-found`: there is no such data node.
    pub const NO_DATA_NODE: &str = "no-data-node";
    /// `not-found`: no node of this name has a certificate.
    pub const NO_CERTIFICATE: &str = "no-certificate";
    /// `already-exists`: the cluster with this name is still being deleted.
    pub const BEING_DELETED: &str = "being-deleted";
    /// `in-use`: the lower quota would remove backups.
    pub const QUOTA_BELOW_USE: &str = "quota-below-use";
    /// `last-forwarder`: the host of all URLs is the address of this node.
    pub const HOST_OF_URLS: &str = "host-of-urls";
    /// `no-room-to-move`: the shard has no other replica in service.
    pub const LAST_REPLICA: &str = "last-replica";
    /// `no-capacity`: nodes or URLs lack a free port.
    pub const NO_PORT: &str = "no-port";
    /// `no-capacity`: no snapshotter is active, or it is too small for a shard.
    pub const NO_SNAPSHOTTER: &str = "no-snapshotter";
    /// `not-a-replica`: the shard sleeps, so it has no primary.
    pub const ASLEEP: &str = "asleep";
}

/// An invalid field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// JSON pointer into the body, or the name of a query parameter or header.
    pub field: String,
    /// Rule that the value breaks, with the allowed values.
    pub rule: String,
}
