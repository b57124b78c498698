//! `Idempotency-Key`: a repeated request is carried out once.
//! The response is stored in the same transaction as the change. Only changes are stored, so a refused request can be
//! sent again, corrected or not.

use axum::http::{HeaderMap, HeaderName, Method, StatusCode, Uri};
use sha2::{Digest, Sha256};
use tenure_control_model::{ApiKeyId, Remembered, Write};
use tenure_types::WallTime;

use super::answer::Answer;
use super::problem::{ApiError, Code};
use super::{Rest, location};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const LENGTH_MAX: usize = 255;

/// Time for which a response is stored: 24 hours.
const RETENTION_MILLIS: u64 = 24 * 3600 * 1000;

/// Request with an `Idempotency-Key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct IdempotentRequest {
    by: ApiKeyId,
    key: String,
    request_sha256: [u8; 32],
}

impl IdempotentRequest {
    /// Returns the request's key, if it has one.
    pub(super) fn of(
        by: ApiKeyId,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<Option<Self>, ApiError> {
        // Other methods can be repeated safely.
        if ![Method::POST, Method::PUT, Method::PATCH].contains(method) {
            return Ok(None);
        }
        let Some(key) = key_of(headers)? else {
            return Ok(None);
        };
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        let head = format!("{method} {target}\n");
        let request_sha256 = Sha256::new().chain_update(head).chain_update(body).finalize().into();
        Ok(Some(Self {
            by,
            key,
            request_sha256,
        }))
    }

    /// Returns the response to an earlier request with the same key.
    pub(super) async fn stored_response(&self, rest: &Rest, path: &str) -> Result<Option<Answer>, ApiError> {
        let store = &rest.shared.store;
        let Some(stored_response) = store.remembered(self.by, &self.key).await? else {
            return Ok(None);
        };
        let now = rest.shared.now();
        if stored_response.expires_at <= now {
            // The reconcilers delete expired rows only at intervals. This one would conflict with the new response.
            store.forget(now, WallTime::from_unix_millis(0)).await?;
            return Ok(None);
        }
        if stored_response.request_sha256 != self.request_sha256 {
            let detail = "this Idempotency-Key was already used for another request: use a new key for each request";
            return Err(ApiError::new(Code::IdempotencyKeyReused, detail));
        }
        let status = StatusCode::from_u16(stored_response.status).map_err(|_| ApiError::internal())?;
        let location = location::of(path, &stored_response.body);
        Ok(Some(Answer::replay(status, stored_response.body).at(location)))
    }

    /// Returns the write that stores a response.
    pub(super) fn remember(&self, rest: &Rest, answer: &Answer) -> Write {
        let until_millis = rest.shared.now().as_unix_millis().saturating_add(RETENTION_MILLIS);
        Write::Remember(Remembered {
            by: self.by,
            key: self.key.clone(),
            request_sha256: self.request_sha256,
            status: answer.status.as_u16(),
            body: answer.remembered.clone().unwrap_or_else(|| answer.body.clone()),
            expires_at: WallTime::from_unix_millis(until_millis),
        })
    }
}

fn key_of(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    let is_key = |bytes: &[u8]| (1..=LENGTH_MAX).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_graphic);
    let key = value.to_str().ok().filter(|key| is_key(key.as_bytes()));
    let key = key.filter(|_| values.next().is_none());
    key.map(|key| Some(key.to_owned()))
        .ok_or_else(|| ApiError::invalid_field("Idempotency-Key", "once, 1 to 255 visible ASCII characters"))
}
