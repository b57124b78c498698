//! Requests about API keys. Those for keys of the platform name no tenant, and share the handlers.
//! A token appears only in the response to the request that created its key.

use tenure_admin::{self as api, CreateApiKey, NewApiKey, WhoAmI};
use tenure_control_model::{ApiKey, ApiKeyId, Expect, Role, TenantKey, Write};
use tenure_types::WallTime;

use crate::service::sign_in::new_link;
use crate::service::{
    Answer, ApiError, Body, Call, Code, Decision, PAGED, Paging, Reply, Request, Scope, Shape, Token,
};
use crate::show;
use crate::text::time;
use crate::view::{View, new_id};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// Maximum number of valid keys per tenant.
const LIVE_KEYS_MAX: u64 = 100;

pub(crate) const CREATE: Request = Request {
    name: "create_api_key",
    doc: "Creates an API key of a tenant.\n\nThe response is the only one that contains the token.",
    body: Body::Json(Shape::of::<CreateApiKey>()),
    replies: &[Reply::of::<NewApiKey>(201, "Created.")],
    run: |call| Box::pin(create(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

pub(crate) const CREATE_OF_PLATFORM: Request = Request {
    name: "create_platform_api_key",
    doc: "Creates an API key of the platform.\n\nThe response is the only one that contains the token.",
    scope: Scope::Platform,
    ..CREATE
};

async fn create(call: &Call) -> Result<Answer, ApiError> {
    let asked: CreateApiKey = call.read()?;
    let (role, now) = (show::role(asked.role), call.view.now);
    permit_key_of(&call.key, role)?;
    // Concurrent requests may exceed the limit by a few, which is harmless.
    if let Some(tenant) = owner(call)
        && call.store().live_api_keys(tenant, now).await? >= LIVE_KEYS_MAX
    {
        let detail =
            format!("the tenant has {LIVE_KEYS_MAX} keys that are neither revoked nor expired: revoke one first");
        return Err(ApiError::new(Code::TooManyKeys, detail));
    }
    let token = Token::mint(ApiKeyId::new(new_id()), rand::random());
    let after = |days| WallTime::from_unix_millis(now.as_unix_millis().saturating_add(u64::from(days) * DAY_MILLIS));
    let key = ApiKey {
        id: token.id(),
        tenant: owner(call),
        name: asked.name,
        role,
        secret_sha256: token.secret_sha256(),
        created_at: now,
        expires_at: asked.expires_in_days.map(after),
        revoked_at: None,
    };
    permit_expiry_of(&call.key, &key)?;
    let plan = |view: &View| {
        let body = |token| NewApiKey {
            key: show::api_key(view, &key),
            token,
        };
        let answer = Answer::json(201, &body(Some(token.to_string())))?.remembered_as(&body(None))?;
        Ok(Decision::new(Write::PutApiKey(key.clone(), Expect::Absent), answer))
    };
    call.decide(plan).await
}

pub(crate) const LIST: Request = Request {
    name: "list_api_keys",
    doc: "Lists API keys of a tenant, oldest first, including revoked ones.",
    options: PAGED,
    replies: &[Reply::page::<api::ApiKey>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Admin, Scope::Tenant)
};

pub(crate) const LIST_OF_PLATFORM: Request = Request {
    name: "list_platform_api_keys",
    doc: "Lists API keys of the platform, oldest first, including revoked ones.",
    scope: Scope::Platform,
    ..LIST
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<ApiKeyId>().is_ok())?;
    let keys = match owner(call) {
        Some(tenant) => call.store().api_keys(Some(tenant), &paging.page()).await?,
        None => call.store().platform_api_keys(&paging.page()).await?,
    };
    paging.answer(&keys, |key| key.id.to_string(), |key| show::api_key(&call.view, key))
}

pub(crate) const REVOKE: Request = Request {
    name: "revoke_api_key",
    doc: "Revokes an API key of a tenant.\n\nThe key stays in the list, but is no longer accepted.",
    replies: &[Reply(204, "Revoked.", None)],
    run: |call| Box::pin(revoke(call)),
    ..Request::change(Role::Admin, Scope::Tenant)
};

pub(crate) const REVOKE_OF_PLATFORM: Request = Request {
    name: "revoke_platform_api_key",
    doc: "Revokes an API key of the platform.\n\nThe key stays in the list, but is no longer accepted.",
    scope: Scope::Platform,
    ..REVOKE
};

async fn revoke(call: &Call) -> Result<Answer, ApiError> {
    let text = call.name("id")?;
    let missing = || ApiError::not_found("API key", text);
    let key = call.store().api_key(text.parse().map_err(|_| missing())?).await?;
    let key = key.filter(|key| key.tenant == owner(call)).ok_or_else(missing)?;
    permit_key_of(&call.key, key.role)?;
    if key.id == call.key.id {
        return Err(ApiError::new(
            Code::OwnKey,
            "an API key cannot revoke itself: use another one",
        ));
    }
    let plan = |view: &View| {
        Ok(Decision::new(
            Write::RevokeApiKey(key.id, view.now),
            Answer::no_content(),
        ))
    };
    match call.decide(plan).await {
        // The database also prevents two owners from revoking each other concurrently.
        Err(error) if error.code == Code::InUse => {
            let detail = "this is the platform's last key with the role owner that never expires: create another one \
                          without expires_in_days, then revoke this one with it";
            Err(ApiError::new(Code::LastOwner, detail))
        }
        outcome => outcome,
    }
}

pub(crate) const WHOAMI: Request = Request {
    name: "whoami",
    doc: "Gets the API key of the request.",
    replies: &[Reply::of::<WhoAmI>(200, "The caller's key.")],
    run: |call| Box::pin(whoami(call)),
    ..Request::read(Role::Metrics, Scope::Caller)
};

async fn whoami(call: &Call) -> Result<Answer, ApiError> {
    let key = show::api_key(&call.view, &call.key);
    Answer::ok(&WhoAmI { key })
}

pub(crate) const CREATE_SIGN_IN_LINK: Request = Request {
    name: "create_sign_in_link",
    doc: "Creates a link that signs in to the console once, with the permissions of the caller's key.\n\n\
          The link works for 30 minutes, and its session for 12 hours.",
    replies: &[Reply::of::<api::SignInLink>(201, "Created.")],
    // Otherwise the session of a viewer could renew itself for ever.
    needs_token: true,
    run: |call| Box::pin(call.decide(|view| plan_sign_in_link(call, view))),
    ..Request::change(Role::Viewer, Scope::Caller)
};

fn plan_sign_in_link(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let (secret, row) = new_link(call.key.id, view.now);
    let expires_at = time(row.expires_at);
    let body = |path| api::SignInLink {
        path,
        expires_at: expires_at.clone(),
    };
    // Browsers don't send the fragment, so it is in no log, and no preview of a chat uses it up.
    let answer = Answer::json(201, &body(Some(format!("/console/#sign-in={secret}"))))?;
    Ok(Decision::new(Write::AddSignIn(row), answer.remembered_as(&body(None))?))
}

/// Returns the tenant whose keys the request is about. `None` for keys of the platform.
fn owner(call: &Call) -> Option<TenantKey> {
    call.tenant.as_ref().map(|tenant| tenant.id)
}

/// Checks whether the holder of a key may create or revoke a key with this role.
fn permit_key_of(caller: &ApiKey, role: Role) -> Result<(), ApiError> {
    if caller.role <= role {
        return Ok(());
    }
    let (asked, has) = (role.name(), caller.role.name());
    let detail = format!("an API key with the role {has} cannot create or revoke one with the higher role {asked}");
    Err(ApiError::new(Code::Forbidden, detail))
}

/// A temporary key must not create a permanent one.
fn permit_expiry_of(caller: &ApiKey, key: &ApiKey) -> Result<(), ApiError> {
    let outlives = |end| key.expires_at.is_none_or(|of_key| of_key > end);
    if !caller.expires_at.is_some_and(outlives) {
        return Ok(());
    }
    let detail = "an API key that expires cannot create one that expires later: choose an earlier expiry";
    Err(ApiError::new(Code::Forbidden, detail))
}
