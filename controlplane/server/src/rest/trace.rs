//! Outermost middleware: request ids, access log, and bodies of errors.
//! Every response has `X-Request-Id`. Every error is `application/problem+json` and contains the same id, also if the handler panics.
//! Requests that no rate limit has admitted take turns, so that any number of them cost the others as much as one.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use tenure_admin::PROBLEM_JSON;
use tokio::time::timeout;
use tracing::{error, info};

use super::Rest;
use super::problem::{ApiError, Code};

/// Header with the id of a request, a UUID.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Maximum length of a path in the logs, in bytes. All paths of the API are shorter.
const PATH_BYTES_MAX: usize = 256;

/// Time after which a response is sent without a turn. Bounds the queue, because a connection that has lost its seat may still be in it.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);

/// Mark on the response to a request that had a valid key, and was within its rate limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Admitted;

/// Middleware around all endpoints.
pub(super) async fn trace(State(rest): State<Rest>, request: Request, next: Next) -> Response {
    let id = uuid::Uuid::from_u128(rest.shared.new_id()).to_string();
    let (method, path) = (request.method().clone(), truncated(request.uri().path()).to_owned());
    let route = request.extensions().get::<MatchedPath>().cloned();
    let started = rest.shared.clock.boot();
    // A panic cannot leave a lock in a wrong state: handlers share data only through SQL.
    let answered = AssertUnwindSafe(next.run(request)).catch_unwind().await;
    let response = answered.unwrap_or_else(|_| {
        error!(request = %id, "a handler panicked");
        ApiError::internal().into_response()
    });
    if response.extensions().get::<Admitted>().is_none() {
        let _turn = timeout(TURN_TIMEOUT, rest.strangers.acquire()).await;
        tokio::task::yield_now().await;
    }
    let (response, code) = finish(response, &id, &method);
    let duration = rest.shared.clock.boot().elapsed_since(started);
    let route = route.as_ref().map(MatchedPath::as_str);
    rest.shared
        .metrics
        .record_request(route, &method, response.status(), duration);
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (status, code) = (response.status().as_u16(), code.map_or("", Code::text));
    info!(request = %id, %method, path, status, code, millis, "request answered");
    response
}

/// Truncates a path to the maximum length in the logs.
pub(super) fn truncated(path: &str) -> &str {
    let ends = 0..=PATH_BYTES_MAX.min(path.len());
    // Characters may have several bytes.
    let end = ends.rev().find(|end| path.is_char_boundary(*end));
    end.and_then(|end| path.get(..end)).unwrap_or_default()
}

/// Returns the kind of the error in a response, including errors made by a library.
pub(super) fn code_of(response: &Response) -> Option<Code> {
    let status = response.status();
    let own = || response.extensions().get::<ApiError>().map(|error| error.code);
    is_problem(status).then(|| own().unwrap_or_else(|| library_error(status).code))
}

const fn is_problem(status: StatusCode) -> bool {
    status.as_u16() >= 400
}

fn finish(mut response: Response, id: &str, method: &Method) -> (Response, Option<Code>) {
    let code = code_of(&response);
    if let Some(code) = code {
        let own = response.extensions_mut().remove::<ApiError>();
        let error = own.unwrap_or_else(|| library_error(response.status()));
        *response.status_mut() = code.status();
        let headers = response.headers_mut();
        headers.remove(header::CONTENT_LENGTH);
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        error.write_headers(headers);
        let body = serde_json::to_vec(&error.into_problem(id.to_owned())).unwrap_or_default();
        let is_head = method == Method::HEAD;
        *response.body_mut() = if is_head { Body::empty() } else { Body::from(body) };
    }
    set_headers(response.headers_mut(), id);
    (response, code)
}

fn set_headers(headers: &mut HeaderMap, id: &str) {
    if let Ok(id) = HeaderValue::from_str(id) {
        headers.insert(REQUEST_ID, id);
    }
    // Responses may contain confidential data.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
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
