//! Successful responses of handlers.
//! The body is serialized before the change is written, so that the same text can be stored with the change for its idempotency key.

use std::fmt;

use serde::Serialize;
use tenure_control_model::Revision;

use super::ApiError;
use crate::text::etag;

/// Successful response of a handler.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// Body as JSON, or empty.
    pub(crate) body: String,
    /// Body that is stored for the same idempotency key, if it differs from `body`.
    pub(super) remembered: Option<String>,
    /// Revision of the resource.
    pub(crate) etag: Option<String>,
    /// Whether this repeats an earlier response.
    pub(crate) is_replay: bool,
}

impl Answer {
    /// Returns a response with this body as JSON.
    pub(crate) fn json(status: u16, body: &impl Serialize) -> Result<Self, ApiError> {
        Ok(Self {
            status,
            body: to_json(body)?,
            ..Self::default()
        })
    }

    /// Returns the response to a read.
    pub(crate) fn ok(body: &impl Serialize) -> Result<Self, ApiError> {
        Self::json(200, body)
    }

    /// Returns a response without a body.
    pub(crate) fn no_content() -> Self {
        Self::default().with_status(204)
    }

    pub(super) fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn with_etag(self, revision: Revision) -> Self {
        let etag = Some(etag(revision));
        Self { etag, ..self }
    }

    /// Sets the body that is stored for the idempotency key. It is in the database as plain text.
    pub(crate) fn remembered_as(self, body: &impl Serialize) -> Result<Self, ApiError> {
        let remembered = Some(to_json(body)?);
        Ok(Self { remembered, ..self })
    }

    /// Like [`Self::remembered_as`], for a body of more than 16 KiB. A tenant could otherwise fill the database.
    pub(crate) fn if_large_remembered_as<T: Serialize>(self, smaller: impl FnOnce() -> T) -> Result<Self, ApiError> {
        match self.body.len() > 16 << 10 {
            true => self.remembered_as(&smaller()),
            false => Ok(self),
        }
    }
}

impl fmt::Debug for Answer {
    /// Omits the body, which may contain a token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answer")
            .field("status", &self.status)
            .finish_non_exhaustive()
    }
}

pub(super) fn to_json(body: &impl Serialize) -> Result<String, ApiError> {
    serde_json::to_string(body).map_err(|error| {
        tracing::error!(%error, "a response could not be serialized");
        ApiError::internal()
    })
}
