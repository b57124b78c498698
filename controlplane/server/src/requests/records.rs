//! Reads of events and of the audit log.

use std::collections::{BTreeMap, BTreeSet};

use tenure_admin as api;
use tenure_control_model::{AuditId, EventId, Role};

use crate::service::{Answer, ApiError, Argument, Call, Form, PAGE_SIZE, PAGE_TOKEN, Paging, Reply, Request, Scope};
use crate::show;

/// Option for `Call::tenant_asked_for`.
pub(super) const TENANT: Argument = Argument("tenant", Form::Text, "Limits the list to this tenant.");
const CLUSTER: Argument = Argument("cluster", Form::Text, "Limits the list to this cluster of the tenant.");

pub(crate) const LIST_EVENTS: Request = Request {
    name: "list_events",
    doc: "Lists events, newest first.\n\nA key of a tenant sees only the events of that tenant.",
    options: &[TENANT, CLUSTER, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::Event>()],
    run: |call| Box::pin(list_events(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn list_events(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<EventId>().is_ok())?;
    let tenant = call.tenant_asked_for()?;
    let named = |name| {
        let tenant = tenant.ok_or_else(|| ApiError::invalid_field("cluster", "needs its tenant, too: tenant=…"))?;
        let cluster = call.view.cluster_named(tenant, name).map(|cluster| cluster.id);
        cluster.ok_or_else(|| ApiError::not_found("cluster", name))
    };
    let cluster = call.get(CLUSTER.0).map(named).transpose()?;
    let events = call.store().events(tenant, cluster, &paging.page()).await?;
    paging.answer(&events, |event| event.id.to_string(), show::event)
}

pub(crate) const LIST_AUDIT_LOG: Request = Request {
    name: "list_audit_log",
    doc: "Lists the audit log: requests for changes, newest first.\n\nA key of a tenant sees only requests about that tenant.",
    options: &[TENANT, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::AuditEntry>()],
    run: |call| Box::pin(list_audit_log(call)),
    ..Request::read(Role::Admin, Scope::Caller)
};

async fn list_audit_log(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<AuditId>().is_ok())?;
    let rows = call.store().audit_log(call.tenant_asked_for()?, &paging.page()).await?;
    let mut names = BTreeMap::new();
    for id in BTreeSet::from_iter(rows.iter().map(|row| row.key)) {
        let key = call.store().api_key(id).await?;
        let visible = key.filter(|key| call.key.tenant.is_none() || call.key.tenant == key.tenant);
        names.extend(visible.map(|key| (id, key.name)));
    }
    paging.answer(
        &rows,
        |row| row.id.to_string(),
        |row| show::audit_entry(row, names.get(&row.key).cloned()),
    )
}
