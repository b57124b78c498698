//! Response bodies for events and the audit log.

use tenure_admin as api;
use tenure_control_model::{ApiKeyId, AuditRow, Event};

use crate::text::{data_node, time};

/// Key in the audit log of requests that a client has sent to its cluster, such as ACL SETUSER. No API key has this id.
pub(crate) const NO_KEY: ApiKeyId = ApiKeyId::new(0);

/// Returns an event.
pub(crate) fn event(event: &Event) -> api::Event {
    api::Event {
        id: event.id.to_string(),
        at: time(event.at),
        kind: event.kind.clone(),
        message: event.message.clone(),
        tenant: event.tenant.map(|id| id.to_string()),
        cluster: event.cluster.map(|id| id.to_string()),
        shard: event.shard.map(|id| id.to_string()),
        node: event.node.map(data_node),
    }
}

/// Returns a row of the audit log.
pub(crate) fn audit_entry(row: &AuditRow, key_name: Option<String>) -> api::AuditEntry {
    api::AuditEntry {
        id: row.id.to_string(),
        started_at: time(row.started_at),
        completed_at: row.completed_at.map(time),
        key: Some(row.key).filter(|key| *key != NO_KEY).map(|key| key.to_string()),
        key_name,
        tenant: row.tenant.map(|id| id.to_string()),
        method: row.method.clone(),
        path: row.path.clone(),
        source: row.source.clone(),
        status: row.status,
        problem: row.problem.clone(),
    }
}
