//! Reads of usage. A key of a tenant sees that tenant only, and not an earlier one with the same name.

use std::time::Duration;

use tenure_admin as api;
use tenure_control_model::{Hour, Name, Role, UsageSum};
use tenure_control_store::UsageQuery;
use tenure_types::WallTime;

use crate::service::rate::Caller;
use crate::service::{Answer, ApiError, Argument, Call, Form, PAGE_SIZE, PAGE_TOKEN, Paging, Reply, Request, Scope};
use crate::text::{time, time_of};

/// Timeout of the wait for the sums of other callers.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

const TIME: Form = Form::Pattern("^[0-9]{4}-[0-9]{2}-[0-9]{2}.+$");
const FROM: Argument = Argument(
    "from",
    TIME,
    "Beginning, in RFC 3339. Rounded down to a whole hour. Required.",
);
const TO: Argument = Argument(
    "to",
    TIME,
    "End, which is not included, in RFC 3339. Rounded up to a whole hour. Default: the end of the current hour.",
);
const PER: Argument = Argument(
    "per",
    Form::Pattern("^(hour|day)$"),
    "Gives each hour a row, or each 24 hours since `from`. Default: one row for the whole time.",
);
const BY: Argument = Argument(
    "by",
    Form::Pattern("^(cluster|tenant)$"),
    "Gives each cluster a row, or each tenant. Default `cluster`.",
);
const TENANT: Argument = Argument(
    "tenant",
    Form::Text,
    "Limits the list to tenants of this name, including deleted ones.",
);
const CLUSTER: Argument = Argument(
    "cluster",
    Form::Text,
    "Limits the list to clusters of this name, including deleted ones.",
);

pub(crate) const LIST: Request = Request {
    name: "list_usage",
    doc: "Lists what tenants have used, ordered by the id of the cluster or tenant, and then by time.\n\nIncludes deleted clusters and \
          tenants. Periods without usage are left out. A key of a tenant sees only the usage of that tenant.",
    options: &[FROM, TO, PER, BY, TENANT, CLUSTER, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::Usage>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| position(key).is_some())?;
    let (from, to) = range(call)?;
    if call.key.tenant.is_some() {
        call.tenant_asked_for()?;
    }
    let query = UsageQuery {
        from,
        to,
        period_hours: match call.get(PER.0) {
            None => to.get() - from.get(),
            Some("hour") => 1,
            Some("day") => 24,
            Some(_) => return Err(ApiError::invalid_field(PER.0, "hour or day")),
        },
        is_by_tenant: match call.get(BY.0) {
            None | Some("cluster") => false,
            Some("tenant") => true,
            Some(_) => return Err(ApiError::invalid_field(BY.0, "cluster or tenant")),
        },
        tenant: call.key.tenant,
        tenant_name: name(call, TENANT)?,
        cluster_name: name(call, CLUSTER)?,
        after: position(paging.after()),
        rows_max: paging.page().rows_max,
    };
    let _summing = call
        .service
        .summing
        .acquire(Caller::of(&call.key), TURN_TIMEOUT)
        .await?;
    let sums = call.store().usage(&query).await?;
    if sums.is_empty() && query.after.is_none() {
        require_names(call, &query).await?;
    }
    paging.answer(&sums, |sum| key(sum), |sum| show(sum, &query))
}

/// Returns the first hour, and the first one that is left out.
fn range(call: &Call) -> Result<(Hour, Hour), ApiError> {
    // The end of the last hour must be a time of RFC 3339, too.
    const LATEST: WallTime = WallTime::from_unix_millis(253_402_297_200_000);
    let read = |Argument(name, ..): Argument| {
        let rule = "a time from 1970 on, with its zone, such as 2026-12-01T00:00:00Z";
        let text = call
            .get(name)
            .ok_or_else(|| ApiError::invalid_field(name, format!("is required: {rule}")))?;
        let at = time_of(text).map(|at| at.min(LATEST));
        at.ok_or_else(|| ApiError::invalid_field(name, rule))
    };
    let from = read(FROM)?;
    let Some(to) = call.get(TO.0).map(|_| read(TO)).transpose()? else {
        let to = Hour::of(call.view.now).plus(1);
        let past = ApiError::invalid_field(FROM.0, "a time that is not in the future");
        return (from < to.begin()).then_some((Hour::of(from), to)).ok_or(past);
    };
    let later = ApiError::invalid_field(TO.0, format!("a time after the beginning, {}", time(from)));
    (from < to).then_some((Hour::of(from), Hour::from_on(to))).ok_or(later)
}

fn name(call: &Call, Argument(what, ..): Argument) -> Result<Option<Name>, ApiError> {
    let parse = |text: &str| text.parse().map_err(|_| ApiError::not_found(what, text));
    call.get(what).map(parse).transpose()
}

/// Checks that the requested names exist or have had usage, so that a misspelled one doesn't look like an empty bill.
async fn require_names(call: &Call, query: &UsageQuery) -> Result<(), ApiError> {
    let (view, tenant_name) = (&call.view, query.tenant_name.as_ref());
    let tenants = view.tenants.iter().filter(|tenant| {
        query.tenant.is_none_or(|own| own == tenant.id) && tenant_name.is_none_or(|name| *name == tenant.name)
    });
    let tenants = Vec::from_iter(tenants.map(|tenant| tenant.id));
    let missing = match (&query.cluster_name, tenant_name) {
        (Some(name), _)
            if tenants
                .iter()
                .all(|tenant| view.cluster_named(*tenant, name.as_str()).is_none()) =>
        {
            ApiError::not_found("cluster", name.as_str())
        }
        (None, Some(name)) if tenants.is_empty() => ApiError::not_found("tenant", name.as_str()),
        _ => return Ok(()),
    };
    let ever = UsageQuery {
        from: Hour::new(0),
        to: Hour::new(u32::MAX),
        rows_max: 1,
        ..query.clone()
    };
    call.store().usage(&ever).await?.pop().map(drop).ok_or(missing)
}

/// Returns the position of a sum in the list, as text.
fn key(sum: &UsageSum) -> String {
    match &sum.cluster {
        Some((cluster, _)) => format!("{cluster}/{}", sum.from.get()),
        None => format!("{}/{}", sum.tenant.0, sum.from.get()),
    }
}

fn position(key: &str) -> Option<(String, Hour)> {
    let (owner, hour) = key.split_once('/')?;
    Some((owner.to_owned(), Hour::new(hour.parse().ok()?)))
}

fn show(sum: &UsageSum, query: &UsageQuery) -> api::Usage {
    let (tenant_id, tenant) = &sum.tenant;
    api::Usage {
        from: time(sum.from.begin()),
        to: time(sum.from.plus(query.period_hours).min(query.to).begin()),
        tenant: tenant.to_string(),
        tenant_id: tenant_id.to_string(),
        cluster: sum.cluster.as_ref().map(|(_, name)| name.to_string()),
        cluster_id: sum.cluster.as_ref().map(|(id, _)| id.to_string()),
        memory_byte_hours: sum.usage.memory_byte_hours,
        processor_seconds: sum.usage.processor_micros as f64 / 1e6,
        requests: sum.usage.requests,
        input_bytes: sum.usage.input_bytes,
        output_bytes: sum.usage.output_bytes,
        log_bytes: sum.usage.log_bytes,
        stored_byte_hours: sum.usage.stored_byte_hours,
    }
}
