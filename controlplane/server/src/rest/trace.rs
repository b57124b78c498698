//! Outermost middleware: request ids, access log, and bodies of errors.
//! Every response has `X-Request-Id`. Every error is `application/problem+json` and contains the same id, also if the handler panics.
//! Requests that no rate limit has admitted take turns, so that any number of them cost the others as much as one.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tenure_admin::PROBLEM_JSON;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{debug, error, info};

use super::Rest;
use super::serve::refuse_plain;
use crate::service::{ApiError, Code, truncated};
use crate::view::new_id;

/// Header with the id of a request, a UUID.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Time after which a response is sent without a turn. Bounds the queue, because a connection that has lost its seat may still be in it.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);

/// Routes that probes, controllers and browsers read all the time. Their successes are logged at the level debug.
const POLLED: [&str; 5] = [
    "/console/{*path}",
    "/healthz",
    "/readyz",
    "/v1/whoami",
    "/v1/tenants/{tenant}/clusters/{cluster}",
];

/// Mark on the response to a request that had a valid key, and was within its rate limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Admitted {
    /// Whether the console has sent it. Its pages read all the time.
    pub(super) is_console: bool,
}

/// Middleware around all endpoints.
pub(super) async fn trace(State(rest): State<Rest>, request: Request, next: Next) -> Response {
    let shared = &rest.service.shared;
    let id = uuid::Uuid::from_u128(new_id()).to_string();
    let (method, path) = (request.method().clone(), truncated(request.uri().path()).to_owned());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let started = shared.clock.boot();
    // A panic cannot leave a lock in a wrong state: handlers share data only through the store.
    let answered = match refuse_plain(&request) {
        Some(refusal) => Some(refusal.into_response()),
        None => {
            // Ends the handler if the caller disconnects.
            let mut handler = JoinSet::new();
            handler.spawn_on(next.run(request), &rest.handlers);
            handler.join_next().await.and_then(Result::ok)
        }
    };
    let response = answered.unwrap_or_else(|| {
        error!(request = %id, "a handler panicked");
        ApiError::internal().into_response()
    });
    let admitted = response.extensions().get::<Admitted>().copied();
    if admitted.is_none() {
        let _turn = timeout(TURN_TIMEOUT, rest.strangers.acquire()).await;
        tokio::task::yield_now().await;
    }
    let (response, code) = finish(response, &id, &method);
    let duration = shared.clock.boot().elapsed_since(started);
    let route = route.as_ref().map(MatchedPath::as_str);
    shared
        .metrics
        .record_request(route, &method, response.status(), duration);
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (status, code) = (response.status().as_u16(), code.map_or("", Code::text));
    let is_polled = route.is_some_and(|route| POLLED.contains(&route)) || admitted.is_some_and(|by| by.is_console);
    if method == Method::GET && status < 400 && is_polled {
        debug!(request = %id, %method, path, status, millis, "request answered");
    } else {
        info!(request = %id, %method, path, status, code, millis, "request answered");
    }
    response
}

impl IntoResponse for ApiError {
    /// Returns a response without a body, which [`trace`] adds, because it has the request's id.
    fn into_response(self) -> Response {
        let mut response = StatusCode::INTERNAL_SERVER_ERROR.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Completes a response. Returns the kind of its error, also of one that a library has made.
fn finish(mut response: Response, id: &str, method: &Method) -> (Response, Option<Code>) {
    set_headers(response.headers_mut(), id);
    if response.status().as_u16() < 400 {
        return (response, None);
    }
    let own = response.extensions_mut().remove::<ApiError>();
    let error = own.unwrap_or_else(|| library_error(response.status()));
    let code = error.code;
    *response.status_mut() = StatusCode::from_u16(code.status()).unwrap_or(response.status());
    let headers = response.headers_mut();
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
    if let Some(seconds) = error.retry_after {
        headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    if code == Code::Unauthenticated {
        headers.insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Bearer realm=\"tenure\""),
        );
    }
    let body = serde_json::to_vec(&error.into_problem(id.to_owned())).unwrap_or_default();
    *response.body_mut() = if method == Method::HEAD {
        Body::empty()
    } else {
        Body::from(body)
    };
    (response, Some(code))
}

fn set_headers(headers: &mut HeaderMap, id: &str) {
    if let Ok(id) = HeaderValue::from_str(id) {
        headers.insert(REQUEST_ID, id);
    }
    // Responses may contain confidential data.
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

/// Converts an error that was made by a library before a handler was called.
fn library_error(status: StatusCode) -> ApiError {
    let code = match status {
        StatusCode::METHOD_NOT_ALLOWED => Code::MethodNotAllowed,
        StatusCode::NOT_FOUND => Code::NotFound,
        StatusCode::PAYLOAD_TOO_LARGE => Code::TooLarge,
        StatusCode::UNSUPPORTED_MEDIA_TYPE => Code::UnsupportedMediaType,
        other if other.is_client_error() => Code::Malformed,
        _ => return ApiError::internal(),
    };
    ApiError::new(code, code.title())
}
