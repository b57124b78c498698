//! Checks that every request under `/v1` passes before its handler, in this order.
//!
//! ```text
//!   key ─▶ rate ─▶ tenant of the path ─▶ role ─▶ body ─▶ permit ─▶ audit row ─▶ repeated? ─▶ query ─▶ handler ─▶ audit outcome
//!                                                └──────────── changes only ────────────┘
//! ```
//!
//! Guarantees that handlers receive only authorized requests. A change continues when its caller disconnects, so it is never
//! left incomplete, and its audit row gets an outcome.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::body::{self, Body, Bytes};
use axum::extract::{ConnectInfo, MatchedPath, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tenure_admin::WASM;
use tenure_control_model::{ApiKey, Name, Tenant, TenantKey};
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tokio::sync::SemaphorePermit;
use tracing::error;

use super::access::{self, BodyKind, Rule};
use super::audit::Audit;
use super::call::Call;
use super::concurrency::{CallerPermit, MODULES_PER_CALLER_MAX, RUNNING_PER_TENANT_MAX, acquire};
use super::connection::Connection;
use super::idempotency::IdempotentRequest;
use super::problem::{ApiError, Code};
use super::query::Query;
use super::rate::{Caller, too_many};
use super::trace::{Admitted, code_of};
use super::{Rest, auth, etag};

/// Maximum size of a JSON body.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;

const JSON: &str = "application/json";

/// Timeout for receiving a body.
const BODY_TIME_MAX: Duration = Duration::from_secs(10);

/// Timeout for a permit to make a change.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Middleware around every handler under `/v1`.
pub(super) async fn gate(State(rest): State<Rest>, params: RawPathParams, request: Request, next: Next) -> Response {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let params = params.iter().map(owned).collect();
    let mut response = match Authenticated::begin(rest, params, request).await {
        Ok(authenticated) if authenticated.parts.method.is_safe() => {
            authenticated.read(next).await.unwrap_or_else(ApiError::into_response)
        }
        Ok(authenticated) => {
            let change = tokio::spawn(authenticated.change(next));
            change.await.unwrap_or_else(|error| {
                error!(error = %error, "a change panicked");
                ApiError::internal().into_response()
            })
        }
        Err(error) => return error.into_response(),
    };
    response.extensions_mut().insert(Admitted);
    response
}

/// Authenticated request.
struct Authenticated {
    rest: Rest,
    rule: &'static Rule,
    key: ApiKey,
    /// Tenant in the path, if there is one, or an error if the caller may not see it.
    tenant: Result<Option<Tenant>, ApiError>,
    from: Option<IpAddr>,
    params: Vec<(String, String)>,
    parts: Parts,
    body: Body,
}

impl Authenticated {
    async fn begin(rest: Rest, params: Vec<(String, String)>, request: Request) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        let rule = rule_of(&parts)?;
        let from = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let from = from.map(|ConnectInfo(address)| address.ip());
        let key = auth::authenticate(&rest, &parts.headers, from).await?;
        if let Some(connection) = parts.extensions.get::<Connection>() {
            connection.count_for(Caller::of(&key));
        }
        rest.limits.request(&key)?;
        if !parts.method.is_safe() {
            rest.limits.change(&key)?;
        }
        let tenant = match params.iter().find(|(name, _)| name == "tenant") {
            Some((_, name)) => visible_tenant(&rest, &key, name).await.map(Some),
            None => Ok(None),
        };
        Ok(Self {
            rest,
            rule,
            key,
            tenant,
            from,
            params,
            parts,
            body,
        })
    }

    async fn read(mut self, next: Next) -> Result<Response, ApiError> {
        let tenant = self.authorize()?;
        let call = self.call(tenant, Bytes::new(), None)?;
        let rest = self.rest.clone();
        // Long polls have a limit of their own.
        let _running = running_permit(&rest, self.key.tenant.filter(|_| call.query.get("wait").is_none())).await?;
        Ok(self.call_handler(call, Body::empty(), next).await)
    }

    async fn change(mut self, next: Next) -> Response {
        let subject = self.tenant.as_ref().ok().and_then(Option::as_ref);
        let subject = subject.map(|tenant| tenant.id).or(self.key.tenant);
        let rest = self.rest.clone();
        // The body is read before the permit is taken, so that a slow sender delays nobody. The memory permits of a
        // module are held until the end.
        let caller = Caller::of(&self.key);
        let is_large = self.rule.body == BodyKind::Module && self.rule.permit(&self.key).is_ok();
        let (_caller_permit, _module_permit) = match module_permits(&rest, is_large, caller).await {
            Ok(permits) => permits,
            Err(error) => return error.into_response(),
        };
        let received = self.receive().await;
        let tenant = self.key.tenant;
        let permits = async {
            let running = running_permit(&rest, tenant).await?;
            Ok::<_, ApiError>((running, acquire(&rest.changes, PERMIT_TIMEOUT).await?))
        };
        let _permits = match permits.await {
            Ok(permits) => permits,
            Err(error) => return error.into_response(),
        };
        let (method, path) = (&self.parts.method, self.parts.uri.path());
        let audit = Audit::of(&rest, &self.key, subject, method, path, self.from);
        let (tenant, body) = match received {
            Ok(received) => received,
            Err(error) => {
                let written = audit.refuse(&rest, error.code).await;
                return written
                    .map_or_else(|_| ApiError::database_unavailable(), |()| error)
                    .into_response();
            }
        };
        // 1. Write the row. 2. Make the change. 3. Write the outcome.
        // After a crash between 1 and 3 the row has no outcome. The resource shows whether the change was made.
        if audit.begin(&rest).await.is_err() {
            return ApiError::database_unavailable().into_response();
        }
        let done = self.change_idempotently(tenant, body, next).await;
        let response = done.unwrap_or_else(ApiError::into_response);
        let (status, code) = (response.status().as_u16(), code_of(&response));
        audit.complete(&rest, status, code).await;
        response
    }

    /// Checks the access rule, and returns the tenant and the body.
    async fn receive(&mut self) -> Result<(Option<Tenant>, Bytes), ApiError> {
        let tenant = self.authorize()?;
        let body = std::mem::take(&mut self.body);
        let body = read_body(&self.parts.headers, self.rule.body, body, BODY_TIME_MAX).await?;
        Ok((tenant, body))
    }

    async fn change_idempotently(
        &mut self,
        tenant: Option<Tenant>,
        body: Bytes,
        next: Next,
    ) -> Result<Response, ApiError> {
        let (method, uri) = (&self.parts.method, &self.parts.uri);
        let idempotency = IdempotentRequest::of(self.key.id, method, uri, &self.parts.headers, &body)?;
        let path = uri.path().to_owned();
        if let Some(idempotency) = &idempotency
            && let Some(stored_response) = idempotency.stored_response(&self.rest, &path).await?
        {
            return Ok(stored_response.into_response());
        }
        let call = self.call(tenant, body, idempotency.clone())?;
        let response = self.call_handler(call, Body::empty(), next).await;
        match idempotency {
            // The same request may have arrived twice at the same time. The one that lost the race gets the response of the winner.
            Some(idempotency) if response.status() == StatusCode::CONFLICT => {
                let stored_response = idempotency.stored_response(&self.rest, &path).await?;
                Ok(stored_response.map_or(response, IntoResponse::into_response))
            }
            _ => Ok(response),
        }
    }

    /// Checks the access rule, and returns the tenant.
    fn authorize(&mut self) -> Result<Option<Tenant>, ApiError> {
        // Whether the tenant exists is checked before the role, so that the response is the same for tenants that the caller may not see.
        let tenant = std::mem::replace(&mut self.tenant, Ok(None))?;
        self.rule.permit(&self.key)?;
        Ok(tenant)
    }

    fn call(
        &self,
        tenant: Option<Tenant>,
        body: Bytes,
        idempotency: Option<IdempotentRequest>,
    ) -> Result<Call, ApiError> {
        Ok(Call {
            query: Query::read(&self.parts.uri, self.rule.query)?,
            if_match: etag::if_match_of(&self.parts.headers)?,
            key: self.key.clone(),
            params: self.params.clone(),
            path: self.parts.uri.path().to_owned(),
            tenant,
            body,
            idempotency,
        })
    }

    async fn call_handler(&mut self, call: Call, body: Body, next: Next) -> Response {
        let mut request = Request::new(body);
        *request.method_mut() = self.parts.method.clone();
        *request.uri_mut() = self.parts.uri.clone();
        *request.extensions_mut() = std::mem::take(&mut self.parts.extensions);
        request.extensions_mut().insert(call);
        next.run(request).await
    }
}

/// Waits until the tenant may run another request. Requests share one thread and a few database connections, and some cost far more than
/// others, so their rate alone would not keep a tenant from taking all of that.
async fn running_permit(rest: &Rest, tenant: Option<TenantKey>) -> Result<Option<CallerPermit<'_>>, ApiError> {
    let Some(tenant) = tenant else { return Ok(None) };
    let permit = rest
        .running_callers
        .wait(Caller::Tenant(tenant), RUNNING_PER_TENANT_MAX);
    let permit = tokio::time::timeout(PERMIT_TIMEOUT, permit).await;
    let too_many = |_| too_many(Duration::ZERO, "other requests of this tenant are still running");
    permit.map(Some).map_err(too_many)
}

/// Permits to hold a plugin module in memory.
type ModulePermits<'a> = (Option<CallerPermit<'a>>, Option<SemaphorePermit<'a>>);

/// Acquires the permits for a plugin module, if the request has one. They bound the memory of concurrent and slow
/// requests, per caller and in total.
async fn module_permits(rest: &Rest, is_large: bool, caller: Caller) -> Result<ModulePermits<'_>, ApiError> {
    if !is_large {
        return Ok((None, None));
    }
    let too_many = || too_many(Duration::ZERO, "another module of this caller is being checked");
    let of_caller = rest
        .pushing_callers
        .acquire(caller, MODULES_PER_CALLER_MAX)
        .ok_or_else(too_many)?;
    let permit = acquire(&rest.modules, PERMIT_TIMEOUT).await?;
    Ok((Some(of_caller), Some(permit)))
}

fn rule_of(parts: &Parts) -> Result<&'static Rule, ApiError> {
    let path = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
    access::rule_of(&parts.method, path).ok_or_else(|| {
        error!(method = %parts.method, path, "an endpoint has no access rule");
        ApiError::internal()
    })
}

/// Returns the tenant with this name, if the key may see it. A hidden tenant gives the same error as a missing one.
pub(super) async fn visible_tenant(rest: &Rest, key: &ApiKey, name: &str) -> Result<Tenant, ApiError> {
    let hidden = || ApiError::not_found("tenant", name);
    let parsed: Name = name.parse().map_err(|_| hidden())?;
    let tenant = rest.shared.store.tenant(&parsed).await?;
    tenant
        .filter(|tenant| key.tenant.is_none_or(|of_caller| of_caller == tenant.id))
        .ok_or_else(hidden)
}

/// Reads the body, which has to arrive within `time_max`.
pub(super) async fn read_body(
    headers: &HeaderMap,
    kind: BodyKind,
    body: Body,
    time_max: Duration,
) -> Result<Bytes, ApiError> {
    let (bytes_max, media_type) = match kind {
        BodyKind::Json => (BODY_BYTES_MAX, JSON),
        BodyKind::Module => (MODULE_BYTES_MAX, WASM),
    };
    let too_large = || ApiError::new(Code::TooLarge, format!("the body may have at most {bytes_max} bytes"));
    let length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok());
    let length: Option<usize> = length.and_then(|text| text.parse().ok());
    if length.is_some_and(|bytes| bytes > bytes_max) {
        return Err(too_large());
    }
    let body = tokio::time::timeout(time_max, body::to_bytes(body, bytes_max)).await;
    let body =
        body.map_err(|_| ApiError::new(Code::TooSlow, format!("the body did not arrive within {time_max:?}")))?;
    // Otherwise the caller has disconnected, and nobody receives this error.
    let body = body.map_err(|_| too_large())?;
    if !body.is_empty() && !is_of_type(headers, media_type) {
        let what = if kind == BodyKind::Json {
            "JSON"
        } else {
            "the bytes of a module"
        };
        let detail = format!("send the body as {what}, with `Content-Type: {media_type}`");
        return Err(ApiError::new(Code::UnsupportedMediaType, detail));
    }
    Ok(body)
}

fn is_of_type(headers: &HeaderMap, media_type: &str) -> bool {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let given = value.and_then(|value| value.split(';').next());
    given.is_some_and(|text| text.trim().eq_ignore_ascii_case(media_type))
}
