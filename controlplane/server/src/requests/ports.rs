//! Requests about resting ports. Only an operator of the platform can end a rest early, and each tenant gets an event about it.

use std::collections::BTreeMap;

use tenure_admin::{self as api, FreePorts, FreedPorts};
use tenure_control_model::{Change, Event, RestingPort, Role, Write};
use tenure_types::{Address, Host};

use super::records::TENANT;
use crate::observed::since;
use crate::service::{
    Answer, ApiError, Body, Call, Code, DRY_RUN, Decision, PAGE_SIZE, PAGE_TOKEN, Paging, Reply, Request, Scope, Shape,
};
use crate::text::time;
use crate::view::View;

pub(crate) const LIST: Request = Request {
    name: "list_resting_ports",
    doc: "Lists the ports that clusters have left, ordered by host and port.\n\nOnly their tenants get them again.",
    options: &[TENANT, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::RestingPort>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |text| key_of(text).is_some())?;
    let after = key_of(paging.after());
    let rows = of_tenant(&call.view, call.get(TENANT.0))?.filter(|row| Some(row.key()) > after);
    paging.answer(rows, |row| address(row), |row| show(&call.view, row))
}

pub(crate) const FREE: Request = Request {
    name: "free_resting_ports",
    doc: "Frees resting ports for all tenants.\n\n\
          A client that still uses one of them may then send its requests and its password to the cluster of another tenant.",
    options: &[DRY_RUN],
    body: Body::Json(Shape::of::<FreePorts>()),
    replies: &[Reply::of::<FreedPorts>(
        200,
        "Ports that were freed. With `dry_run`: those that would be.",
    )],
    run: |call| Box::pin(call.decide(|view| free(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn free(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let asked: FreePorts = call.read()?;
    if asked == FreePorts::default() {
        let detail = "name the ports by tenant, port or older_than_seconds. With 0 seconds all are freed";
        return Err(ApiError::new(Code::Invalid, detail));
    }
    let rows = of_tenant(view, asked.tenant.as_deref())?.filter(|row| {
        let rested = since(row.since.unwrap_or(view.now), view.now);
        asked.port.is_none_or(|port| port == row.port) && Some(rested.as_secs()) >= asked.older_than_seconds
    });
    let rows = Vec::from_iter(rows.cloned());
    let ports = rows.iter().map(|row| show(view, row)).collect();
    let mut writes = events(view, &rows);
    writes.extend((!rows.is_empty()).then_some(Write::FreePorts(rows)));
    Ok(Decision::new(Change { writes }, Answer::ok(&FreedPorts { ports })?))
}

fn events(view: &View, freed: &[RestingPort]) -> Vec<Write> {
    let mut counts = BTreeMap::<_, usize>::new();
    for owner in freed.iter().filter_map(|row| row.owner.as_ref()) {
        *counts.entry((owner.tenant, &owner.tenant_name)).or_default() += 1;
    }
    let event = |((tenant, name), count)| {
        let message =
            format!("the operator has freed {count} of the old ports of tenant {name}: other tenants can get them now");
        Write::AddEvent(Event {
            tenant: Some(tenant),
            ..view.event("ports-freed", None, message)
        })
    };
    counts.into_iter().map(event).collect()
}

/// Returns the resting ports of all tenants that have or had this name, or all ports without a name.
fn of_tenant<'v>(view: &'v View, name: Option<&'v str>) -> Result<impl Iterator<Item = &'v RestingPort>, ApiError> {
    let is_asked =
        move |row: &&RestingPort| name.is_none() || row.owner.as_ref().map(|owner| &*owner.tenant_name) == name;
    let mut rows = view.resting_ports.iter().filter(is_asked).peekable();
    match name.filter(|name| rows.peek().is_none() && view.tenant_named(name).is_none()) {
        Some(unknown) => Err(ApiError::not_found("tenant", unknown)),
        None => Ok(rows),
    }
}

fn show(view: &View, row: &RestingPort) -> api::RestingPort {
    let (tenant, cluster) = row
        .owner
        .clone()
        .map(|owner| (owner.tenant_name, owner.cluster))
        .unzip();
    api::RestingPort {
        host: row.host.as_ref().map(Host::to_string),
        port: row.port,
        tenant,
        cluster,
        since: time(row.since.unwrap_or(view.now)),
        until: row.until.map(time),
    }
}

/// Returns the key of a port as text: `HOST:PORT`, or `PORT` for that of a URL.
fn address(row: &RestingPort) -> String {
    let host = row.host.as_ref();
    host.map_or_else(|| row.port.to_string(), |host| host.at(row.port).to_string())
}

fn key_of(text: &str) -> Option<(Option<Host>, u16)> {
    match text.parse() {
        Ok(Address { host, port }) => Some((Some(host), port)),
        Err(_) => Some((None, text.parse().ok()?)),
    }
}
