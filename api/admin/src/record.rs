//! Events and the audit log: `/v1/events` and `/v1/audit-log`

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An event on the platform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Id, such as `evt_0192…`.
    pub id: String,
    /// Time of the event.
    pub at: String,
    /// Kind of event in kebab-case: `cluster-created`, `cluster-active`, `cluster-deleting`, `cluster-deleted`, `primary-changed`,
    /// `failover`, `node-lost`, `node-back`, `replica-moved`, `placement-braked`, `database-behind`, `plugin-pushed`, `plugin-deleted`,
    /// `plugin-attaching`, `plugin-attached`, `plugin-detaching`, `plugin-detached`, `plugin-quarantined`, `plugin-released`,
    /// `node-outdated`, `log-node-lost`, `log-node-back`, `log-group-stopped`, `log-group-back`, `certificate-expiring`,
    /// `tenant-updated`, `ports-freed`, `snapshots-stale`, `snapshots-fresh`,
    /// `restore-window-shortened`, `restore-window-kept`, `operation-cancelled`, `user-changed`, `user-deleted`,
    /// `client-certificates-changed`.
    pub kind: String,
    /// Description, as a sentence.
    pub message: String,
    /// Id of the tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Id of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Id of the shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    /// Name of the node, such as `data-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// A request that was meant to change something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Id, such as `aud_0192…`.
    pub id: String,
    /// Time when the request arrived.
    pub started_at: String,
    /// Time when the response was sent. Absent if the request is in progress, or if the server stopped before it answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<String>,
    /// Id of the API key of the request. Absent for a command that a client has sent to its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Name of that key. Absent if it was deleted with its tenant, and for a key of the platform if a key of a tenant asks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_name: Option<String>,
    /// Id of the tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// HTTP method, such as `POST`, or a command, such as `ACL SETUSER`.
    pub method: String,
    /// Path. Of the query it has only `?dry_run=true`.
    pub path: String,
    /// Address of the caller. For a command also its user, as in `10.0.0.7 as vault`.
    pub source: String,
    /// HTTP status of the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Error code of the response. Absent if the request succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
