//! Idempotency keys: a repeated request is carried out once.
//! The response is stored in the same transaction as the change. Only changes are stored, so a refused request can be
//! sent again, corrected or not.

use tenure_control_model::{Remembered, Write};
use tenure_types::WallTime;

use super::{Answer, ApiError, Call, Code};

/// Time for which a response is stored: 24 hours.
const RETENTION_MILLIS: u64 = 24 * 3600 * 1000;

/// Idempotency key of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IdempotencyKey {
    /// Text that the caller has chosen.
    pub(crate) key: String,
    /// SHA-256 of the whole request.
    pub(crate) request_sha256: [u8; 32],
}

impl Call {
    /// Runs the handler, unless a response is stored for the idempotency key.
    pub(super) async fn run_once(&self) -> Result<Answer, ApiError> {
        if let Some(stored) = self.stored_response().await? {
            return Ok(stored);
        }
        match (self.request.run)(self).await {
            // The same request may have arrived twice at the same time. The one that lost the race gets the response of the winner.
            Err(error) if error.code.status() == Code::Conflict.status() => self.stored_response().await?.ok_or(error),
            outcome => outcome,
        }
    }

    async fn stored_response(&self) -> Result<Option<Answer>, ApiError> {
        let Some(idempotency) = &self.input.idempotency else {
            return Ok(None);
        };
        let Some(stored) = self.store().remembered(self.key.id, &idempotency.key).await? else {
            return Ok(None);
        };
        if stored.expires_at <= self.view.now {
            // The reconcilers delete expired rows only at intervals. This one would conflict with the new response.
            self.store()
                .forget(self.view.now, WallTime::from_unix_millis(0))
                .await?;
            return Ok(None);
        }
        if stored.request_sha256 != idempotency.request_sha256 {
            let detail = "this Idempotency-Key was already used for another request: use a new key for each request";
            return Err(ApiError::new(Code::IdempotencyKeyReused, detail));
        }
        Ok(Some(Answer {
            status: stored.status,
            body: stored.body,
            is_replay: true,
            ..Answer::default()
        }))
    }
}

impl IdempotencyKey {
    /// Returns the write that stores a response.
    pub(super) fn remember(&self, call: &Call, answer: &Answer) -> Write {
        let until_millis = call.view.now.as_unix_millis().saturating_add(RETENTION_MILLIS);
        Write::Remember(Remembered {
            by: call.key.id,
            key: self.key.clone(),
            request_sha256: self.request_sha256,
            status: answer.status,
            body: answer.remembered.as_ref().unwrap_or(&answer.body).clone(),
            expires_at: WallTime::from_unix_millis(until_millis),
        })
    }
}
