//! Client for the REST API without network code: builds requests and interprets responses.
//! Guarantees that every response becomes a value, a [`Problem`], or an error with the status and the first bytes of the body. Names and
//! values are percent-encoded, so they cannot change the path.
//! The caller provides the connection, the token and the retries.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use thiserror::Error;

use crate::{Problem, WASM};

pub mod calls;
mod target;

pub use self::target::percent_encoded;
#[cfg(test)]
mod tests;

/// Header that identifies a request across retries. The server carries the request out once and returns the same response to every retry.
pub const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
/// Maximum number of bytes of an unexpected response that an error shows.
const SHOWN_BYTES_MAX: usize = 120;

/// Request to the REST API, together with the type of its response. Created by the functions in [`calls`].
pub struct Call<T> {
    /// HTTP method.
    pub method: Method,
    /// Path and query, percent-encoded, starting with `/v1`.
    pub target: String,
    /// Body: JSON, or the module of a plugin. `None` if the request has no body.
    pub body: Option<Vec<u8>>,
    /// Header names and values, except `Authorization`, which the caller adds.
    pub headers: Vec<(&'static str, String)>,
    answer: PhantomData<fn() -> T>,
}

/// HTTP methods of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Reads a resource. Safe to retry.
    Get,
    /// Creates a resource or starts an operation. Safe to retry with the same `Idempotency-Key`.
    Post,
    /// Sets a resource to the value in the body. Safe to retry with the same `Idempotency-Key`.
    Put,
    /// Changes the fields of a resource that the body has. Safe to retry with the same `Idempotency-Key`.
    Patch,
    /// Deletes a resource.
    Delete,
}

/// Error response to a request.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The server refused the request or failed.
    #[error("{}", .0.detail)]
    Problem(Box<Problem>),
    /// The response does not come from a control plane, or comes from an incompatible version.
    #[error("unexpected response with status {status}, not from a control plane: {shown}")]
    Foreign {
        /// Status of the response.
        status: u16,
        /// First bytes of the body, without control characters.
        shown: String,
    },
}

/// Response whose body is ignored. Can be deserialized from any JSON and from an empty body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nothing;

impl Method {
    /// Returns the name of the method in HTTP.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

impl<T> Call<T> {
    fn new(method: Method, target: String) -> Self {
        Self {
            method,
            target,
            body: None,
            headers: vec![("Accept", "application/json".to_owned())],
            answer: PhantomData,
        }
    }

    fn with_body(mut self, body: &impl Serialize) -> Self {
        // Request bodies consist of text and numbers, so serialization cannot fail. If it did, the server would reject the empty body.
        self.body = Some(serde_json::to_vec(body).unwrap_or_default());
        self.headers.push(("Content-Type", "application/json".to_owned()));
        self
    }

    fn with_module(mut self, module: Vec<u8>) -> Self {
        self.body = Some(module);
        self.headers.push(("Content-Type", WASM.to_owned()));
        self
    }

    /// Adds an `Idempotency-Key`, with which the server carries out the request only once however often it is sent. The key consists of 1
    /// to 255 visible ASCII characters and must be unique to this request.
    #[must_use]
    pub fn with_idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.headers.retain(|(name, _)| *name != IDEMPOTENCY_KEY);
        self.headers.push((IDEMPOTENCY_KEY, key.into()));
        self
    }

    /// Makes the request conditional: it fails with status 412 if the resource has changed since this [`crate::Cluster::etag`] was read.
    #[must_use]
    pub fn if_match(mut self, etag: impl Into<String>) -> Self {
        self.headers.push(("If-Match", etag.into()));
        self
    }

    /// Returns the `Idempotency-Key` of the request, if it has one.
    #[must_use]
    pub fn idempotency_key(&self) -> Option<&str> {
        let named = self.headers.iter().find(|(name, _)| *name == IDEMPOTENCY_KEY);
        named.map(|(_, key)| key.as_str())
    }

    /// Returns whether the request can safely be sent again.
    #[must_use]
    pub fn may_be_repeated(&self) -> bool {
        self.method == Method::Get || self.idempotency_key().is_some()
    }
}

impl<T: DeserializeOwned> Call<T> {
    /// Interprets a response.
    ///
    /// [`ClientError::Problem`] if the server refused the request or failed, [`ClientError::Foreign`] if the response does not come from a
    /// control plane.
    pub fn decode(&self, status: u16, body: &[u8]) -> Result<T, ClientError> {
        let foreign = || ClientError::Foreign {
            status,
            shown: first_bytes(body),
        };
        match status {
            200..=299 => {
                let body = if body.is_empty() { b"null" } else { body };
                serde_json::from_slice(body).map_err(|_| foreign())
            }
            400..=599 => {
                let problem: Problem = serde_json::from_slice(body).map_err(|_| foreign())?;
                Err(ClientError::Problem(Box::new(problem)))
            }
            _ => Err(foreign()),
        }
    }
}

impl<T> Clone for Call<T> {
    fn clone(&self) -> Self {
        Self {
            method: self.method,
            target: self.target.clone(),
            body: self.body.clone(),
            headers: self.headers.clone(),
            answer: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Call<T> {
    /// Omits the body, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method.as_str(), self.target)
    }
}

impl<'de> Deserialize<'de> for Nothing {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self)
    }
}

/// Returns the beginning of a response body, printable in a terminal.
fn first_bytes(body: &[u8]) -> String {
    if body.is_empty() {
        return "(empty)".to_owned();
    }
    let text = String::from_utf8_lossy(&body[..body.len().min(SHOWN_BYTES_MAX)]);
    let printable = text
        .chars()
        .map(|letter| if letter.is_control() { ' ' } else { letter });
    let cut = if body.len() > SHOWN_BYTES_MAX { "…" } else { "" };
    printable.collect::<String>() + cut
}
