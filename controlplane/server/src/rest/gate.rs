//! Translates between HTTP and the service: the one handler of all paths under `/v1`.
//! Decides nothing. The body is read only after the service has authorized the request, and within limits of size and time.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::body::{self, Body, Bytes};
use axum::extract::{ConnectInfo, RawPathParams, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use sha2::{Digest, Sha256};
use tenure_admin::WASM;
use tenure_plugin_abi::MODULE_BYTES_MAX;

use super::connection::Connection;
use super::trace::Admitted;
use super::{Rest, console, location, query};
use crate::service::rate::{Account, Caller};
use crate::service::{self, Answer, ApiError, Argument, Code, Form, IdempotencyKey, Input, Origin, Token};

/// Maximum size of a JSON body.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;

pub(super) const JSON: &str = "application/json";

/// Timeout for receiving a body.
pub(super) const BODY_TIME_MAX: Duration = Duration::from_secs(10);

/// The same for a module. Sockets have small buffers, so the largest takes about a hundred round trips.
const MODULE_TIME_MAX: Duration = Duration::from_secs(30);

/// Maximum length of an `Idempotency-Key`.
const KEY_BYTES_MAX: usize = 255;

/// Header that marks a response as a repetition of an earlier one.
const REPLAY: HeaderName = HeaderName::from_static("idempotent-replay");

/// Passes an HTTP request to the service.
pub(super) async fn gate(
    rest: Rest,
    request: &'static service::Request,
    params: RawPathParams,
    http: Request,
) -> Result<Response, ApiError> {
    let (parts, body) = http.into_parts();
    let from = source_of(&parts);
    let session = console::session_of(&parts.headers).filter(|_| !request.needs_token);
    let key = match &session {
        Some(session) => rest.service.authenticate_session(session, from).await?,
        None => rest.service.authenticate(token_of(&parts.headers), from).await?,
    };
    let account = Account::of(&key, request);
    if let Some(connection) = parts.extensions.get::<Connection>() {
        connection.count_for(Caller::of(&key), account.class);
    }
    rest.unsent.admit(account)?;
    let admitted = rest.service.admit(request, key)?;
    let names = Vec::from_iter(params.iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    let path = parts.uri.path().to_owned();
    let origin = Origin {
        source: from.map_or_else(|| "unknown".to_owned(), |from| from.to_string()),
        tenant: names
            .iter()
            .find(|(name, _)| name == "tenant")
            .map(|(_, value)| value.clone()),
        operation: names.iter().find_map(|(_, value)| value.parse().ok()),
        method: parts.method.to_string(),
        path: match parts
            .uri
            .query()
            .unwrap_or_default()
            .split('&')
            .any(|pair| pair == "dry_run=true")
        {
            true => format!("{path}?dry_run=true"),
            false => path.clone(),
        },
    };
    let answer = admitted.run(origin, input(request, names, parts, body)).await;
    let mut response = answer
        .map(|answer| response(answer, &path, |body| rest.unsent.count(account, body)))
        .into_response();
    response.extensions_mut().insert(Admitted {
        is_console: session.is_some(),
    });
    Ok(response)
}

/// Returns the address of the caller.
pub(super) fn source_of(parts: &Parts) -> Option<IpAddr> {
    let from = parts.extensions.get::<ConnectInfo<SocketAddr>>();
    from.map(|ConnectInfo(address)| address.ip())
}

async fn input(
    request: &'static service::Request,
    mut arguments: Vec<(String, String)>,
    parts: Parts,
    body: Body,
) -> Result<Input, ApiError> {
    let time_max = match request.body {
        service::Body::Module => MODULE_TIME_MAX,
        service::Body::Empty | service::Body::Json(_) | service::Body::Optional(_) => BODY_TIME_MAX,
    };
    let body = match request.is_change {
        true => read_body(&parts.headers, request.body, body, time_max).await?,
        false => Vec::new(),
    };
    arguments.extend(query::read(&parts.uri, request.options)?);
    for Argument(name, ..) in request.options.iter().filter(|option| option.1 == Form::Etags) {
        arguments.extend(etags_in(&parts.headers, name)?.map(|etags| ((*name).to_owned(), etags)));
    }
    let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    Ok(Input {
        arguments,
        idempotency: idempotency_of(&parts, &body)?,
        body,
        host: host.map(str::to_owned),
    })
}

/// Converts the answer to a request for this path.
fn response(answer: Answer, path: &str, counted: impl FnOnce(String) -> Bytes) -> Response {
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let is_new = [StatusCode::CREATED, StatusCode::ACCEPTED].contains(&status);
    let headers = [
        (
            header::LOCATION,
            is_new.then(|| location::of(path, &answer.body)).flatten(),
        ),
        (header::ETAG, answer.etag),
        (header::CONTENT_TYPE, (!answer.body.is_empty()).then(|| JSON.to_owned())),
        (REPLAY, answer.is_replay.then(|| "true".to_owned())),
    ];
    let given = headers
        .into_iter()
        .filter_map(|(name, text)| Some((name, HeaderValue::try_from(text?).ok()?)));
    (status, HeaderMap::from_iter(given), Body::from(counted(answer.body))).into_response()
}

fn token_of(headers: &HeaderMap) -> Option<Token> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next().filter(|_| values.next().is_none())?;
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    token.parse().ok().filter(|_| scheme.eq_ignore_ascii_case("bearer"))
}

fn etags_in(headers: &HeaderMap, name: &str) -> Result<Option<String>, ApiError> {
    let values: Result<Vec<&str>, _> = headers.get_all(name).iter().map(HeaderValue::to_str).collect();
    let invalid = |_| ApiError::invalid_field(name, "an etag as returned by the API, such as \"3\"");
    let values = values.map_err(invalid)?;
    Ok((!values.is_empty()).then(|| values.join(",")))
}

fn idempotency_of(parts: &Parts, body: &[u8]) -> Result<Option<IdempotencyKey>, ApiError> {
    let mut values = parts.headers.get_all("idempotency-key").iter();
    // Other methods can be repeated safely.
    let needs_key = [Method::POST, Method::PUT, Method::PATCH].contains(&parts.method);
    let Some(value) = values.next().filter(|_| needs_key) else {
        return Ok(None);
    };
    let is_key =
        |key: &&str| (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic());
    let key = value.to_str().ok().filter(|key| is_key(key) && values.next().is_none());
    let invalid = || ApiError::invalid_field("Idempotency-Key", "once, 1 to 255 visible ASCII characters");
    let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
    let head = format!("{} {target}\n", parts.method);
    Ok(Some(IdempotencyKey {
        key: key.ok_or_else(invalid)?.to_owned(),
        request_sha256: Sha256::new().chain_update(head).chain_update(body).finalize().into(),
    }))
}

/// Reads the body, which has to arrive within `time_max`.
pub(super) async fn read_body(
    headers: &HeaderMap,
    kind: service::Body,
    body: Body,
    time_max: Duration,
) -> Result<Vec<u8>, ApiError> {
    let (bytes_max, media_type, what) = match kind {
        service::Body::Empty | service::Body::Json(_) | service::Body::Optional(_) => (BODY_BYTES_MAX, JSON, "JSON"),
        service::Body::Module => (MODULE_BYTES_MAX, WASM, "the bytes of a module"),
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
        let detail = format!("send the body as {what}, with `Content-Type: {media_type}`");
        return Err(ApiError::new(Code::UnsupportedMediaType, detail));
    }
    Ok(body.into())
}

fn is_of_type(headers: &HeaderMap, media_type: &str) -> bool {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let given = value.and_then(|value| value.split(';').next());
    given.is_some_and(|text| text.trim().eq_ignore_ascii_case(media_type))
}
