//! Serves the files of the console, and translates its sessions to and from HTTP.
//! Pages get their data from `/v1`, like any other client. They may load nothing from other hosts, run no inline script, and can't be framed.

use std::sync::LazyLock;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Json, Router, extract::State, routing};
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use tenure_console::{FILES, INDEX};

use super::Rest;
use super::gate::{BODY_TIME_MAX, read_body, source_of};
use super::serve::IsPlain;
use crate::service::sign_in::{SESSION_LIFETIME, Session};
use crate::service::{ApiError, Body, Code, Shape, body};
use crate::show::hex;

/// Header with the second secret of a session.
const SESSION_HEADER: &str = "x-tenure-session";

/// Trusted Types leave the templates as the only way to turn text into elements.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types lit-html";

/// One etag for all files, which change together.
static ETAG: LazyLock<String> = LazyLock::new(|| {
    let hash = FILES
        .iter()
        .fold(Sha256::new(), |hash, file| hash.chain_update(file.text));
    format!("\"{}\"", hex(&hash.finalize().into()))
});

pub(super) fn routes() -> Router<Rest> {
    let home = routing::get(async || Redirect::temporary("/console/"));
    Router::new()
        .route("/", home.clone())
        .route("/console", home)
        .route("/console/", routing::get(file))
        .route("/console/session", routing::post(sign_in).delete(sign_out))
        .route("/console/{*path}", routing::get(file))
}

/// Returns the secrets of a request that the console has sent.
pub(super) fn session_of(headers: &HeaderMap) -> Option<Session> {
    let header = headers.get(SESSION_HEADER)?.to_str().ok()?.to_owned();
    let lines = headers
        .get_all(header::COOKIE)
        .iter()
        .filter_map(|line| line.to_str().ok());
    let mut cookies = lines
        .flat_map(|line| line.split(';'))
        .filter_map(|cookie| cookie.trim().split_once('='));
    let name = cookie_name(&header);
    let cookie = cookies.find(|cookie| cookie.0 == name).unwrap_or_default().1.to_owned();
    Some(Session { cookie, header })
}

/// Serves a file. Any path without an extension is a page, which the script finds.
async fn file(uri: Uri, headers: HeaderMap) -> Result<Response, ApiError> {
    let path = uri.path().trim_start_matches("/console/");
    let file = match path.contains('.') {
        true => FILES.iter().find(|file| file.path == path),
        false => Some(&INDEX),
    };
    let file = file.ok_or_else(|| ApiError::new(Code::NotFound, "the console has no such file"))?;
    let fields = [
        (header::CONTENT_TYPE, file.media_type()),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &ETAG),
    ];
    Ok(
        match headers.get(header::IF_NONE_MATCH).is_some_and(|etag| *etag == *ETAG) {
            true => (StatusCode::NOT_MODIFIED, fields).into_response(),
            false => (fields, file.text).into_response(),
        },
    )
}

/// Maximum size of the body with a link, which has 43 characters.
const SIGN_IN_BYTES_MAX: usize = 256;

async fn sign_in(State(rest): State<Rest>, request: Request) -> Result<Response, ApiError> {
    #[derive(Deserialize, utoipa::ToSchema)]
    struct SignIn {
        link: String,
    }
    let (parts, body) = request.into_parts();
    let body = read_body(&parts.headers, Body::Empty, body, BODY_TIME_MAX).await?;
    // Anybody can send this, so its parsing must be cheap.
    if body.len() > SIGN_IN_BYTES_MAX {
        let detail = format!("the body may have at most {SIGN_IN_BYTES_MAX} bytes");
        return Err(ApiError::new(Code::TooLarge, detail));
    }
    let SignIn { link } = body::read(&body, Body::Json(Shape::of::<SignIn>()))?;
    let session = rest.service.sign_in(&link, source_of(&parts)).await?;
    let cookie = set_cookie(&parts, &session, SESSION_LIFETIME.as_secs());
    Ok((cookie, Json(json!({ "header": session.header }))).into_response())
}

async fn sign_out(State(rest): State<Rest>, parts: Parts) -> Result<Response, ApiError> {
    let session = session_of(&parts.headers);
    let session = session.ok_or_else(|| ApiError::new(Code::Unauthenticated, "the request has no session"))?;
    rest.service.sign_out(&session, source_of(&parts)).await?;
    Ok((StatusCode::NO_CONTENT, set_cookie(&parts, &session, 0)).into_response())
}

fn set_cookie(parts: &Parts, session: &Session, seconds: u64) -> [(header::HeaderName, String); 1] {
    let (name, value) = (cookie_name(&session.header), &session.cookie);
    let secure = match parts.extensions.get() {
        Some(IsPlain(true)) => "",
        Some(IsPlain(false)) | None => "; Secure",
    };
    let cookie = format!("{name}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Strict{secure}");
    [(header::SET_COOKIE, cookie)]
}

/// Each session has its own name, because all control planes on a host share their cookies.
fn cookie_name(header: &str) -> String {
    format!("tenure-{:.8}", hex(&Sha256::digest(header).into()))
}
