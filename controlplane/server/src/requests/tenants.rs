//! Requests about tenants.

use std::io;
use std::time::Duration;

use tenure_admin::{self as api, CreateTenant, UpdateTenant, reason};
use tenure_control_model::{Change, Event, Expect, Name, Revision, Role, Tenant, TenantKey, Write, quota_use};
use tenure_control_store::Counter;
use tenure_types::{Quota, TenantId};
use tokio::time::timeout;

use crate::service::{
    Answer, ApiError, Body, Call, Code, Decision, IF_MATCH, PAGED, Paging, Reply, Request, Scope, Shape, formats,
};
use crate::show;
use crate::view::{View, new_id};

/// Timeout for listing the files that a tenant can import.
const IMPORTS_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const GET: Request = Request {
    name: "get_tenant",
    doc: "Gets a tenant.",
    replies: &[Reply::current::<api::Tenant>()],
    run: |call| Box::pin(async { answer(&call.view, call.tenant(&call.view)?) }),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

pub(crate) const LIST: Request = Request {
    name: "list_tenants",
    doc: "Lists tenants, ordered by name.",
    options: PAGED,
    replies: &[Reply::page::<api::Tenant>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Platform)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<Name>().is_ok())?;
    let tenants = call.view.tenants_from(paging.after());
    paging.answer(
        tenants,
        |tenant| tenant.name.to_string(),
        |tenant| show::tenant(&call.view, tenant),
    )
}

pub(crate) const CREATE: Request = Request {
    name: "create_tenant",
    doc: "Creates a tenant.\n\nIts quotas are those in the configuration of the control plane.",
    body: Body::Json(Shape::of::<CreateTenant>()),
    replies: &[Reply::of::<api::Tenant>(201, "Created.")],
    run: |call| Box::pin(create(call)),
    ..Request::change(Role::Admin, Scope::Platform)
};

async fn create(call: &Call) -> Result<Answer, ApiError> {
    let CreateTenant { name } = call.read()?;
    let check_name = |view: &View| {
        let mut owners = view.resting_ports.iter().filter_map(|row| row.owner.as_ref());
        let detail = if view.tenant_named(&name).is_some() {
            format!("there is a tenant {name:?} already: choose another name")
        } else if view.gateway.shared_port.is_some() && owners.any(|owner| owner.tenant_name == name) {
            format!(
                "clients of the deleted tenant {name:?} may still call its names on the shared port: choose another name, or end its \
                 rest with tenure port free --tenant {name}"
            )
        } else {
            return Ok(());
        };
        Err(ApiError::new(Code::AlreadyExists, detail))
    };
    // Numbers are never reused, so none is allocated for a name that is taken.
    check_name(&call.view)?;
    let tenant = Tenant {
        id: TenantKey::new(new_id()),
        name: formats::name(&name)?,
        number: TenantId::new(call.store().allocate(Counter::Tenant, 1).await?),
        spec: call.service.shared.options.new_tenants,
        created_at: call.view.now,
        revision: Revision::FIRST,
    };
    let plan = |view: &View| {
        check_name(view)?;
        let answer = Answer::json(201, &show::tenant(view, &tenant))?;
        Ok(Decision::new(Write::PutTenant(tenant.clone(), Expect::Absent), answer))
    };
    call.decide(plan).await
}

pub(crate) const UPDATE: Request = Request {
    name: "update_tenant",
    doc: "Changes the settings of a tenant.\n\n\
          Settings that the body does not have stay as they are. Data nodes apply the change a moment after the \
          response, or when they reach the control plane again. A lower quota takes nothing away. `stored_bytes_max` \
          would shorten restore windows for good, so it cannot be lowered below its use.",
    options: &[IF_MATCH],
    body: Body::Json(Shape::of::<UpdateTenant>()),
    replies: &[Reply::of::<api::Tenant>(200, "State after the change.")],
    run: |call| Box::pin(call.decide(|view| update(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn update(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let mut requested: UpdateTenant = call.read()?;
    let before = call.tenant(view)?;
    call.require_match(before.revision)?;
    let (mut after, mut change) = (before.clone(), Change::default());
    let event = |message| {
        Write::AddEvent(Event {
            tenant: Some(before.id),
            ..view.event("tenant-updated", None, message)
        })
    };
    for (code, setting, requested) in [
        ("scripts", &mut after.spec.scripts, requested.scripts),
        ("plugins", &mut after.spec.plugins, requested.plugins),
    ] {
        if let Some(is_on) = requested.filter(|is_on| is_on != setting) {
            *setting = is_on;
            let state = if is_on { "on" } else { "off" };
            change = change.with(event(format!("{code} of tenant {} were turned {state}", before.name)));
        }
    }
    for quota in Quota::ALL {
        let current = quota_use(view, &[], before, quota);
        let Some(max) = *requested.quota_mut(quota) else {
            continue;
        };
        if quota == Quota::StoredBytes && max < current.used.min(current.max) {
            let detail = format!("{current}: a quota of {} would remove backups", quota.text(max));
            return Err(ApiError::new(Code::InUse, detail).because(reason::QUOTA_BELOW_USE));
        }
        // Also if it has this value: `ports_max` then no longer follows `replicas_max`.
        *after.spec.quota_mut(quota) = max;
        if max == current.max {
            continue;
        }
        let text = if max == quota.unlimited() {
            "unlimited".to_owned()
        } else {
            quota.text(max)
        };
        change = change.with(event(format!(
            "quota {} of tenant {} is {text}",
            quota.name(),
            after.name
        )));
    }
    if after != *before {
        after.revision = before.revision.next();
        change = change.with(Write::PutTenant(after.clone(), Expect::Revision(before.revision)));
    }
    Ok(Decision::new(change, answer(view, &after)?))
}

pub(crate) const DELETE: Request = Request {
    name: "delete_tenant",
    doc: "Deletes a tenant without clusters, and without files to import.\n\nIts API keys are no longer accepted.",
    options: &[IF_MATCH],
    replies: &[Reply(204, "Deleted.", None)],
    run: |call| Box::pin(delete(call)),
    ..Request::change(Role::Admin, Scope::Platform)
};

async fn delete(call: &Call) -> Result<Answer, ApiError> {
    deletion(call, &call.view)?;
    // The folder belongs to the name, so the next tenant of that name could import what is left in it.
    let name = call.tenant(&call.view)?.name.as_str();
    let listed = timeout(IMPORTS_TIMEOUT, call.service.shared.own.has_imports(name)).await;
    match listed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(false) => call.decide(|view| deletion(call, view)).await,
        Ok(true) => {
            let detail = format!("the object store has files in imports/{name}/: remove them first");
            Err(ApiError::new(Code::InUse, detail))
        }
        Err(error) => {
            let detail = format!(
                "could not check that imports/{name}/ is empty: {}",
                crate::error_chain(&error)
            );
            Err(ApiError::new(Code::StoreUnavailable, detail))
        }
    }
}

fn deletion(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let tenant = call.tenant(view)?;
    call.require_match(tenant.revision)?;
    let has_operations = view
        .operations
        .iter()
        .any(|operation| operation.tenant == Some(tenant.id));
    if has_operations || view.clusters_of(tenant.id).next().is_some() {
        let name = tenant.name.as_str();
        let detail = format!(
            "the tenant {name:?} has clusters or running operations: delete its clusters and wait until that is done"
        );
        return Err(ApiError::new(Code::InUse, detail));
    }
    Ok(Decision::new(
        Write::DeleteTenant(tenant.id, tenant.revision),
        Answer::no_content(),
    ))
}

fn answer(view: &View, tenant: &Tenant) -> Result<Answer, ApiError> {
    Ok(Answer::ok(&show::tenant(view, tenant))?.with_etag(tenant.revision))
}
