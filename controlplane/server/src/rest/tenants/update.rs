//! `PATCH /v1/tenants/{tenant}`

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use serde_json::Value;
use tenure_admin::UpdateTenant;
use tenure_control_model::{Change, Event, EventId, Expect, Tenant, Write};
use tenure_types::TenantCode;

use crate::rest::Rest;
use crate::rest::answer::Answer;
use crate::rest::body::{Field, is_whole};
use crate::rest::call::Call;
use crate::rest::decide::Decision;
use crate::rest::etag::require_match;
use crate::rest::problem::ApiError;
use crate::show;

const FIELDS: &[Field] = &[
    switch(TenantCode::Scripts),
    switch(TenantCode::Plugins),
    Field {
        name: "replicas_max",
        optional: true,
        rule: "a whole number from 1 to 1000000",
        is_valid: |value| is_whole(value, 1..=1_000_000),
    },
    Field {
        name: "memory_bytes_max",
        optional: true,
        rule: "memory in bytes, a whole number from 1048576 (1 MiB) to 1125899906842624 (1 PiB)",
        is_valid: |value| is_whole(value, 1 << 20..=1 << 50),
    },
];

const fn switch(code: TenantCode) -> Field {
    Field {
        name: code.name(),
        optional: true,
        rule: "true or false",
        is_valid: Value::is_boolean,
    }
}

/// Changes the settings of a tenant.
///
/// Settings that the body does not have stay as they are. Data nodes apply the change a moment after the response, or when they reach the
/// control plane again.
#[utoipa::path(
    patch,
    path = "/v1/tenants/{tenant}",
    tag = "tenants",
    params(
        ("tenant" = String, Path, description = "The tenant's name."),
        ("If-Match" = Option<String>, Header, description = "Etag that the resource must still have."),
    ),
    request_body = UpdateTenant,
    responses((status = 200, description = "State after the change.", body = tenure_admin::Tenant))
)]
pub(in crate::rest) async fn update_tenant(
    State(rest): State<Rest>,
    Extension(call): Extension<Call>,
) -> Result<Answer, ApiError> {
    let requested: UpdateTenant = call.read(FIELDS)?;
    let id = call.tenant()?.id;
    rest.decide(&call, |world| {
        let before = world.tenants.iter().find(|tenant| tenant.id == id);
        let before = before.ok_or_else(ApiError::conflict)?;
        require_match(call.if_match.as_deref(), before.revision)?;
        let (mut after, mut change) = (before.clone(), Change::default());
        for (code, is_on) in [
            (TenantCode::Scripts, requested.scripts),
            (TenantCode::Plugins, requested.plugins),
        ] {
            let Some(is_on) = is_on else { continue };
            after.switch(code, is_on);
            if before.spec.allows(code) != is_on || before.is_blocked(code) {
                let state = if is_on { "on" } else { "off" };
                let message = format!("{} of tenant {} were turned {state}", code.name(), after.name);
                change = change.with(event(&rest, &after, message));
            }
        }
        let quotas = (
            requested.replicas_max.unwrap_or(before.spec.replicas_max),
            requested.memory_bytes_max.unwrap_or(before.spec.memory_bytes_max),
        );
        if quotas != (before.spec.replicas_max, before.spec.memory_bytes_max) {
            (after.spec.replicas_max, after.spec.memory_bytes_max) = quotas;
            let (name, (replicas, bytes)) = (&after.name, quotas);
            let message =
                format!("tenant {name} may have {replicas} primaries and replicas with {bytes} bytes of memory");
            change = change.with(event(&rest, &after, message));
        }
        if after == *before {
            return answer(before).map(Decision::unchanged);
        }
        after.revision = before.revision.next();
        Ok(Decision {
            answer: answer(&after)?,
            change: change.with(Write::PutTenant(after, Expect::Revision(before.revision))),
        })
    })
    .await
}

fn answer(tenant: &Tenant) -> Result<Answer, ApiError> {
    let answer = Answer::json(StatusCode::OK, &show::tenant(tenant))?;
    Ok(answer.with_etag(&show::etag(tenant.revision)))
}

fn event(rest: &Rest, tenant: &Tenant, message: String) -> Write {
    Write::AddEvent(Event {
        id: EventId::new(rest.shared.new_id()),
        at: rest.shared.now(),
        kind: "tenant-updated".to_owned(),
        message,
        tenant: Some(tenant.id),
        cluster: None,
        shard: None,
        node: None,
    })
}
