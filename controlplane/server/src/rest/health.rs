//! `GET /healthz`, `GET /readyz`: health checks for supervisors and load balancers, without authentication.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::request::Parts;
use serde::Serialize;
use tenure_control_model::ApiKeyId;
use utoipa::ToSchema;

use super::Rest;
use super::gate::source_of;
use crate::service::ApiError;

/// Timeout for the database.
const READY_TIME_MAX: Duration = Duration::from_secs(2);

/// Response of `GET /healthz` and `GET /readyz`.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Health {
    /// Always `ok`.
    pub(super) status: &'static str,
}

/// Checks whether the process is running.
pub(super) async fn healthz() -> Json<Health> {
    Json(Health { status: "ok" })
}

/// Checks whether the database answers.
pub(super) async fn readyz(State(rest): State<Rest>, parts: Parts) -> Result<Json<Health>, ApiError> {
    let read = async {
        let _permit = rest.service.lookup_permit(source_of(&parts)).await?;
        Ok::<_, ApiError>(rest.service.shared.store.api_key(ApiKeyId::new(0)).await?)
    };
    let read_result = tokio::time::timeout(READY_TIME_MAX, read).await;
    read_result.map_err(|_| ApiError::database_unavailable())??;
    Ok(healthz().await)
}
