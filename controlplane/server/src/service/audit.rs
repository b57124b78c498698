//! Audit log: who requested a change, and its outcome.
//! A change begins only after its row was written. A request that is refused before it changes anything takes a single
//! write. A row without an end has an unknown outcome: the process crashed, or the database did not accept the end.

use tenure_control_model::{ApiKey, AuditId, AuditRow, TenantKey, Write};
use tenure_control_store::StoreError;
use tenure_types::WallTime;
use tracing::warn;

use super::{Answer, ApiError, Origin};
use crate::shared::Shared;
use crate::view::new_id;

/// Maximum length of a path in the logs, in bytes. All paths of the API are shorter.
const PATH_BYTES_MAX: usize = 256;

/// Request with a row in the audit log.
#[derive(Debug)]
pub(super) struct Audit(AuditRow);

impl Audit {
    /// Returns the row of a request, which is not written yet.
    pub(super) fn of(key: &ApiKey, about: Option<TenantKey>, origin: Origin, now: WallTime) -> Self {
        Self(AuditRow {
            id: AuditId::new(new_id()),
            started_at: now,
            completed_at: None,
            key: key.id,
            tenant: about,
            method: origin.method,
            path: truncated(&origin.path).to_owned(),
            source: origin.source,
            status: None,
            problem: None,
        })
    }

    /// Returns the write that records who has opened a link to the console. It need not be the one who has created it.
    pub(super) fn of_sign_in(key: &ApiKey, from: Option<std::net::IpAddr>, now: WallTime) -> Write {
        let origin = Origin {
            source: from.map_or_else(|| "unknown".to_owned(), |from| from.to_string()),
            tenant: None,
            operation: None,
            method: "POST".to_owned(),
            path: "/console/session".to_owned(),
        };
        Write::PutAudit(AuditRow {
            completed_at: Some(now),
            status: Some(200),
            ..Self::of(key, key.tenant, origin, now).0
        })
    }

    /// Writes the row before the request changes anything. If that fails, nothing may be changed.
    pub(super) async fn begin(&self, shared: &Shared) -> Result<(), StoreError> {
        shared
            .store
            .apply(Write::PutAudit(self.0.clone()).into())
            .await
            .map(drop)
    }

    /// Writes the row of a request that was refused before it changed anything. Returns the error for the caller.
    pub(super) async fn refuse(self, shared: &Shared, error: ApiError) -> ApiError {
        let written = self.end(shared, Err(&error)).await;
        written.map_or_else(ApiError::from, |()| error)
    }

    /// Writes the outcome. If that fails, the response stays the same.
    pub(super) async fn complete(self, shared: &Shared, outcome: &Result<Answer, ApiError>) {
        let id = self.0.id;
        if let Err(error) = self.end(shared, outcome.as_ref()).await {
            warn!(audit = %id, %error, "the outcome of a request could not be written to the audit log");
        }
    }

    async fn end(self, shared: &Shared, outcome: Result<&Answer, &ApiError>) -> Result<(), StoreError> {
        let row = AuditRow {
            completed_at: Some(shared.now()),
            status: Some(outcome.map_or_else(|error| error.code.status(), |answer| answer.status)),
            problem: outcome.err().map(|error| error.code.text().to_owned()),
            ..self.0
        };
        shared.store.apply(Write::PutAudit(row).into()).await.map(drop)
    }
}

/// Truncates a path to the maximum length in the logs.
pub(crate) fn truncated(path: &str) -> &str {
    path.get(..path.floor_char_boundary(PATH_BYTES_MAX)).unwrap_or_default()
}
