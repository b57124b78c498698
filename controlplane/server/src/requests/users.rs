//! Requests about the users of a cluster, and about its login by client certificates.
//! Guarantees that a change is answered only when every node has applied it, or serves no client before it has, and that the users of one
//! tenant take a bounded part of the nodes' desired state.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use tenure_admin::{self as api, CreateUser, PasswordAction, UpdateUser, reason};
use tenure_control_model::{Change, Cluster, ClusterState, Role, Write};
use tenure_types::{Allowed, ClientCertificates, NodeId, Selector, User, WallTime};
use tokio::time::{Instant, timeout};

use crate::bulletin::{outlast_leases, silent_hosts};
use crate::desired;
use crate::operations::change_password;
use crate::service::concurrency::WAITING_PER_CALLER_MAX;
use crate::service::formats::USER_BYTES_MAX;
use crate::service::rate::Caller;
use crate::service::{
    Answer, ApiError, Body, Call, Code, Decision, PAGED, Paging, Reply, Request, Scope, Shape, truncated,
};
use crate::settings::hash;
use crate::show;
use crate::text::{data_node, time_of};
use crate::view::View;

/// Maximum number of rules of a user. Like [`USER_BYTES_MAX`], it bounds the time to check a key, and is below the limit of one change, so
/// that ACL SETUSER and the API accept what they have shown.
const USER_RULES_MAX: usize = 2000;

/// Maximum size of the users and authorities of all clusters of a tenant as JSON, in bytes: about 1500 users.
const TENANT_BYTES_MAX: usize = 512 << 10;

/// Timeout for the nodes to apply a change. Longer than it takes to notice that one is cut off, and to outlast its lease.
const APPLY_TIMEOUT: Duration = Duration::from_secs(12);

/// Minimum interval between looks at the reports of the nodes. Grows with the time waited.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Defaults of a request that changes users.
pub(crate) const CHANGE: Request = Request {
    confirm: Some(|call| Box::pin(wait_for_nodes(call))),
    ..Request::change(Role::Admin, Scope::Tenant)
};

pub(crate) const LIST: Request = Request {
    name: "list_users",
    doc: "Lists the users of a cluster, ordered by name.",
    options: PAGED,
    replies: &[Reply::page::<api::User>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, User::is_name)?;
    let users = call.cluster(&call.view)?.users.iter();
    let following = users.filter(|user| user.name.as_str() > paging.after());
    paging.answer(
        following,
        |user| user.name.clone(),
        |user| show::user(user, call.view.now),
    )
}

pub(crate) const GET: Request = Request {
    name: "get_user",
    doc: "Gets a user of a cluster.",
    replies: &[Reply::current::<api::User>()],
    run: |call| Box::pin(async { Answer::ok(&show::user(named(call, call.cluster(&call.view)?)?, call.view.now)) }),
    ..Request::read(Role::Viewer, Scope::Tenant)
};

pub(crate) const CREATE: Request = Request {
    name: "create_user",
    doc: "Creates a user of a cluster.\n\nThe response comes when it can log in on every node.",
    body: Body::Json(Shape::of::<CreateUser>()),
    replies: &[Reply::of::<api::User>(201, "Created.")],
    run: |call| Box::pin(call.decide(|view| create(call, view))),
    ..CHANGE
};

fn create(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: CreateUser = call.read()?;
    let before = call.cluster(view)?;
    if before.user(&requested.name).is_some() {
        let detail = format!(
            "there is a user {:?} already: change it, or choose another name",
            requested.name
        );
        return Err(ApiError::new(Code::AlreadyExists, detail));
    }
    let user = User {
        is_enabled: true,
        passwords: Allowed::Only(Vec::from_iter(requested.password.as_deref().map(hash))),
        expires_at: expiry(requested.expires_at.as_deref(), view.now)?.flatten(),
        ..User::blank(requested.name, Some(view.now))
    };
    let user = with_rules(call, user, "/rules", requested.rules.as_deref())?;
    if requested
        .password
        .is_some_and(|password| !user.passwords.items().contains(&hash(&password)))
    {
        return Err(ApiError::invalid_field(
            "/rules",
            "rules that keep the password: a new user needs no reset or resetpass",
        ));
    }
    store(view, before, user, 201)
}

pub(crate) const UPDATE: Request = Request {
    name: "update_user",
    doc: "Changes a user of a cluster.\n\n\
          The response comes when the change holds on every node. New permissions apply to open \
          connections. These stay open if the user is disabled or loses a password.",
    body: Body::Json(Shape::of::<UpdateUser>()),
    replies: &[Reply::of::<api::User>(200, "State after the change.")],
    run: |call| Box::pin(call.decide(|view| update(call, view))),
    ..CHANGE
};

fn update(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: UpdateUser = call.read()?;
    let before = call.cluster(view)?;
    let mut user = named(call, before)?.clone();
    if requested.rules.is_some() {
        (user.root, user.selectors) = (Selector::BLANK, Vec::new());
    }
    user = with_rules(call, user, "/rules", requested.rules.as_deref())?;
    user = with_rules(call, user, "/add_rules", requested.add_rules.as_deref())?;
    user.is_enabled = requested.enabled.unwrap_or(user.is_enabled);
    user.expires_at = expiry(requested.expires_at.as_deref(), view.now)?.unwrap_or(user.expires_at);
    let password = requested.password.as_deref();
    if let Some(action) = requested.password_action.or(password.map(|_| PasswordAction::Replace)) {
        change_password::change(&mut user, action, password)?;
    }
    store(view, before, user, 200)
}

pub(crate) const DELETE: Request = Request {
    name: "delete_user",
    doc: "Deletes a user of a cluster.\n\nThe response comes when no node serves the user any more.",
    replies: &[Reply(204, "Deleted.", None)],
    run: |call| {
        Box::pin(call.decide(|view| {
            let before = call.cluster(view)?;
            let mut after = before.clone();
            delete(&mut after, &named(call, before)?.name)?;
            decide(view, before, after, Answer::no_content())
        }))
    },
    ..CHANGE
};

pub(crate) const PUT_CERTIFICATES: Request = Request {
    name: "put_client_certificates",
    doc: "Lets clients of a cluster log in by certificates.\n\n\
          If certificates become required, connections without one are closed. Those with one stay open, even if its authority is removed.",
    body: Body::Json(Shape::of::<ClientCertificates>()),
    replies: &[Reply::of::<ClientCertificates>(200, "State after the change.")],
    run: |call| Box::pin(call.decide(|view| put_certificates(call, view))),
    ..CHANGE
};

fn put_certificates(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: ClientCertificates = call.read()?;
    let before = call.cluster(view)?;
    if !before.spec.tls {
        return Err(ApiError::invalid_field(
            "/authorities_pem",
            "only for a cluster with TLS",
        ));
    }
    let answer = Answer::ok(&requested)?.if_large_remembered_as(|| ClientCertificates {
        authorities_pem: String::new(),
        ..requested.clone()
    })?;
    let mut after = before.clone();
    after.client_certificates = Some(requested);
    decide(view, before, after, answer)
}

pub(crate) const DELETE_CERTIFICATES: Request = Request {
    name: "delete_client_certificates",
    doc: "Ends the login by client certificates for a cluster.\n\nOpen connections stay.",
    replies: &[Reply(204, "Clients log in by passwords only.", None)],
    run: |call| {
        Box::pin(call.decide(|view| {
            let before = call.cluster(view)?;
            let after = Cluster {
                client_certificates: None,
                ..before.clone()
            };
            decide(view, before, after, Answer::no_content())
        }))
    },
    ..CHANGE
};

/// Adds a user to a cluster, or replaces the one with its name.
pub(crate) fn put(cluster: &mut Cluster, user: User) {
    match cluster.users.binary_search_by(|other| other.name.cmp(&user.name)) {
        Ok(at) => cluster.users[at] = user,
        Err(at) => cluster.users.insert(at, user),
    }
}

/// Deletes the user with this name, if there is one.
pub(crate) fn delete(cluster: &mut Cluster, name: &str) -> Result<(), ApiError> {
    if name == User::DEFAULT {
        return Err(ApiError::new(Code::Invalid, "The 'default' user cannot be removed").because(reason::DEFAULT_USER));
    }
    cluster.users.retain(|user| user.name != name);
    Ok(())
}

/// Returns the decision to give a cluster other users or authorities, with an event that says which.
pub(crate) fn decide(view: &View, before: &Cluster, after: Cluster, answer: Answer) -> Result<Decision, ApiError> {
    if before.state != ClusterState::Active {
        return Err(ApiError::not_active(before, "its users cannot be changed"));
    }
    if after == *before {
        return Ok(Decision::new(Change::default(), answer));
    }
    let changed = after.users.iter().find(|user| before.user(&user.name) != Some(user));
    let too_large = |detail| Err(ApiError::new(Code::TooManyUsers, detail));
    if let Some(user) = changed {
        let (rules, bytes) = rules_and_bytes(user);
        // A user of an earlier version may have more rules, and must remain revocable.
        let rules_before = before.user(&user.name).map_or(0, |user| rules_and_bytes(user).0);
        if rules > USER_RULES_MAX.max(rules_before) || bytes > USER_BYTES_MAX {
            return too_large(format!(
                "the user would have {rules} rules with {bytes} bytes, and may have {USER_RULES_MAX} with {USER_BYTES_MAX}: give it fewer \
                 rules or passwords"
            ));
        }
    }
    let size = |cluster: &Cluster| json_bytes(&(&cluster.users, &cluster.client_certificates));
    let bytes = view.clusters_of(before.tenant).map(size).sum::<usize>() - size(before) + size(&after);
    if bytes > TENANT_BYTES_MAX && size(&after) > size(before) {
        return too_large(format!(
            "the users of all clusters of the tenant would take {bytes} bytes, and may take {TENANT_BYTES_MAX}: delete some, such as expired ones"
        ));
    }
    let deleted = Vec::from_iter(
        before
            .users
            .iter()
            .map(|user| user.name.as_str())
            .filter(|name| after.user(name).is_none()),
    );
    let (kind, what) = match (changed, &after.client_certificates) {
        (Some(user), _) => {
            let (flags, passwords, rules) = (user.flags().join(" "), user.passwords.items().len(), user.permissions());
            (
                "user-changed",
                format!(
                    "has the user {}: {flags} {}; passwords: {passwords}",
                    user.name,
                    truncated(&rules)
                ),
            )
        }
        _ if !deleted.is_empty() => (
            "user-deleted",
            format!("no longer has the user {}", truncated(&deleted.join(", "))),
        ),
        (None, Some(setting)) if setting.required => {
            ("client-certificates-changed", "requires client certificates".to_owned())
        }
        (None, Some(_)) => ("client-certificates-changed", "accepts client certificates".to_owned()),
        (None, None) => (
            "client-certificates-changed",
            "no longer accepts client certificates".to_owned(),
        ),
    };
    let event = view.event(
        kind,
        Some(before),
        format!("cluster {} {what}", view.cluster_path(before)),
    );
    Ok(Decision::new(
        Change::from(Write::cluster(after)).with(Write::AddEvent(event)),
        answer,
    ))
}

/// Waits until each replica of the request's cluster has the users that the database has now or later, or its node has no lease on older ones.
async fn wait_for_nodes(call: Call) -> Result<(), ApiError> {
    let Ok(id) = call.cluster(&call.view).map(|cluster| cluster.id) else {
        return Ok(());
    };
    let (service, caller, began) = (Arc::clone(&call.service), Caller::of(&call.key), Instant::now());
    // Its view would keep an old state in memory.
    drop(call);
    let not_applied = |nodes: &str| {
        let detail = format!(
            "it is stored, but {nodes} has not confirmed it yet: see the condition UsersApplied of the cluster"
        );
        ApiError::new(Code::NotApplied, detail)
    };
    let permit = timeout(
        APPLY_TIMEOUT,
        service.waiting_callers.wait(caller, WAITING_PER_CALLER_MAX),
    )
    .await;
    let _permit = permit.map_err(|_| not_applied("a data node"))?;
    let (mut digests, mut revision, mut generation) = (Vec::new(), None, None);
    let (mut silent, mut outlasting) = (BTreeSet::new(), pin!(Fuse::terminated()));
    loop {
        let view = service.view().await?;
        let Some(cluster) = view.cluster(id) else { return Ok(()) };
        if revision.replace(cluster.revision) != Some(cluster.revision) {
            digests.push(cluster.access_digest());
        }
        let earlier = std::mem::replace(&mut silent, silent_hosts(&view, id));
        if !silent.is_subset(&earlier) {
            let log = Arc::clone(&service.shared.log);
            outlasting.set(outlast_leases(log, desired::users(&view, cluster)).fuse());
        }
        let (behind, generation) = (
            view.with_other_users(cluster, &digests),
            *generation.get_or_insert(view.generation),
        );
        let is_awaited = |node: &NodeId| match view.report_of(*node) {
            // An older report may have the same digest by chance: a change and its reverse.
            Some(report) => behind.contains(node) || report.generation < generation,
            None => view.is_alive(*node),
        };
        let awaited = view.awaited_replicas(id).map(|replica| replica.node).find(is_awaited);
        let Some(node) = awaited.or(silent.first().copied().filter(|_| !outlasting.is_terminated())) else {
            return Ok(());
        };
        if began.elapsed() > APPLY_TIMEOUT {
            return Err(not_applied(&data_node(node)));
        }
        drop(view);
        // Pending once it has ended.
        let _ = timeout(POLL_INTERVAL_MIN + began.elapsed() / 8, &mut outlasting).await;
    }
}

fn named<'c>(call: &Call, cluster: &'c Cluster) -> Result<&'c User, ApiError> {
    let name = call.name("user")?;
    cluster.user(name).ok_or_else(|| ApiError::not_found("user", name))
}

fn store(view: &View, before: &Cluster, user: User, status: u16) -> Result<Decision, ApiError> {
    let (mut shown, mut after) = (show::user(&user, view.now), before.clone());
    let answer = Answer::json(status, &shown)?.if_large_remembered_as(|| {
        shown.rules.clear();
        shown
    })?;
    put(&mut after, user);
    decide(view, before, after, answer)
}

fn with_rules(call: &Call, user: User, field: &str, rules: Option<&str>) -> Result<User, ApiError> {
    let rules = rules.unwrap_or_default().split_ascii_whitespace().map(str::as_bytes);
    let user = user.with_rules(rules, call.service.shared.vocabulary);
    user.map_err(|error| ApiError::invalid_field(field, error.to_string()))
}

/// Returns the expiry that a valid field requests, if it is there: a time, or none.
fn expiry(field: Option<&str>, now: WallTime) -> Result<Option<Option<WallTime>>, ApiError> {
    match field.map(time_of) {
        Some(Some(at)) if at <= now => Err(ApiError::invalid_field("/expires_at", "a time in the future, or never")),
        requested => Ok(requested),
    }
}

/// Returns the number of a user's passwords and rules as ACL LIST shows them, and their size in a request.
fn rules_and_bytes(user: &User) -> (usize, usize) {
    const PASSWORD_BYTES: usize = " #".len() + 64;
    let (permissions, passwords) = (user.permissions(), user.passwords.items().len());
    (
        permissions.split(' ').count() + passwords,
        json_bytes(&permissions) + passwords * PASSWORD_BYTES,
    )
}

fn json_bytes(value: &impl serde::Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}
