//! Usage: a row for each stream, hour and process that has counted some; the owners of the streams; and the newest sweep.

use std::num::NonZeroU64;

use tenure_control_model::{Expect, Hour, Name, StreamUsage, Sweep, TenantKey, Usage, UsageSum};
use tenure_types::StreamId;

use crate::sql::{Row, SqlError, Transaction, Value, insert_or_update, put as put_one, read, read_one, values};
use crate::{FORGET_ROWS_MAX, StoreError};

/// Selection of usage, and the sums to make of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsageQuery {
    /// First hour.
    pub from: Hour,
    /// First hour that is left out.
    pub to: Hour,
    /// Length of each period, in hours. The first one begins at `from`.
    pub period_hours: u32,
    /// Whether the clusters of a tenant are added up.
    pub is_by_tenant: bool,
    /// Id of the only tenant.
    pub tenant: Option<TenantKey>,
    /// Name that tenants must have, or have had until they were deleted.
    pub tenant_name: Option<Name>,
    /// Name that clusters must have, or have had until they were deleted.
    pub cluster_name: Option<Name>,
    /// Id of the tenant or cluster in the last sum of the previous page, and the first hour of that sum.
    pub after: Option<(String, Hour)>,
    /// Maximum number of sums.
    pub rows_max: u32,
}

const NOTE_STREAM: &str = "
INSERT INTO usage_streams (stream, tenant, tenant_name, cluster, cluster_name, created_at)
SELECT shards.stream, tenants.id, tenants.name, clusters.id, clusters.name, clusters.created_at
FROM shards
JOIN clusters ON clusters.id = shards.cluster
JOIN tenants ON tenants.id = clusters.tenant
WHERE shards.stream = $1
ON CONFLICT (stream) DO NOTHING";

macro_rules! upsert {
    ($update:literal) => {
        concat!(
            "
INSERT INTO usage (
    stream, hour, process, memory_byte_hours, stored_byte_hours, processor_micros, requests, input_bytes, output_bytes, log_bytes
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)
ON CONFLICT (stream, hour, process) DO UPDATE
",
            $update
        )
    };
}

const PUT: &str = upsert!(
    "SET memory_byte_hours = $4, processor_micros = $6, requests = $7, input_bytes = $8, output_bytes = $9, log_bytes = $10
WHERE usage.processor_micros <= $6 AND usage.requests <= $7 AND usage.input_bytes <= $8 AND usage.output_bytes <= $9
    AND usage.log_bytes <= $10 AND usage.memory_byte_hours <= $4"
);

const ADD: &str =
    upsert!("SET memory_byte_hours = usage.memory_byte_hours + $4, stored_byte_hours = usage.stored_byte_hours + $5");

/// Returns the statements for sums by this column: the owners that have usage, and the sums of one of them. Sums are made for one owner
/// at a time, so that a page costs the same however much comes after it.
macro_rules! sums_by {
    ($owner:literal, $names:literal) => {
        [
            concat!(
                "SELECT DISTINCT ",
                $owner,
                " AS owner, ",
                $names,
                "
FROM usage_streams
WHERE ",
                $owner,
                " >= $1 AND tenant = COALESCE($2, tenant) AND tenant_name = COALESCE($3, tenant_name)
    AND cluster_name = COALESCE($4, cluster_name)
    AND EXISTS (SELECT 1 FROM usage WHERE usage.stream = usage_streams.stream AND hour >= $5 AND hour < $6)
ORDER BY owner
LIMIT $7"
            ),
            concat!(
                "SELECT
    (hour - $3) / $5 AS period,
    CAST(SUM(memory_byte_hours) AS BIGINT) AS memory_byte_hours,
    CAST(SUM(stored_byte_hours) AS BIGINT) AS stored_byte_hours,
    CAST(SUM(processor_micros) AS BIGINT) AS processor_micros,
    CAST(SUM(requests) AS BIGINT) AS requests,
    CAST(SUM(input_bytes) AS BIGINT) AS input_bytes,
    CAST(SUM(output_bytes) AS BIGINT) AS output_bytes,
    CAST(SUM(log_bytes) AS BIGINT) AS log_bytes
FROM usage
WHERE stream IN (SELECT stream FROM usage_streams WHERE ",
                $owner,
                " = $1 AND cluster_name = COALESCE($2, cluster_name))
    AND hour >= $3 AND hour < $4
GROUP BY period
ORDER BY period
LIMIT $6"
            ),
        ]
    };
}

const BY_TENANT: [&str; 2] = sums_by!("tenant", "tenant, tenant_name");
const BY_CLUSTER: [&str; 2] = sums_by!("cluster", "tenant, tenant_name, cluster, cluster_name");

const SWEEP: &str = "
SELECT begins_at, ends_at, next_stream, revision
FROM usage_sweep";

const INSERT_SWEEP: &str = "
INSERT INTO usage_sweep (id, begins_at, ends_at, next_stream, revision)
VALUES (1, $1, $2, $3, 1)";

const UPDATE_SWEEP: &str = "
UPDATE usage_sweep
SET begins_at = $1, ends_at = $2, next_stream = $3, revision = revision + 1
WHERE revision = $4";

const FORGET: &str = "
DELETE FROM usage
WHERE (stream, hour, process) IN (
    SELECT stream, hour, process
    FROM usage
    WHERE hour < $1
    ORDER BY hour
    LIMIT $2
)";

const FORGET_STREAMS: &str = "
DELETE FROM usage_streams
WHERE stream IN (
    SELECT stream
    FROM usage_streams AS known
    WHERE created_at < $1
        AND NOT EXISTS (SELECT 1 FROM usage WHERE usage.stream = known.stream)
        AND NOT EXISTS (SELECT 1 FROM shards WHERE shards.stream = known.stream)
        AND NOT EXISTS (SELECT 1 FROM removals WHERE removals.stream = known.stream)
    LIMIT $2
)";

/// Stores the owner of the stream of a shard that exists.
pub(crate) async fn note_stream(sql: &mut dyn Transaction, stream: StreamId) -> Result<(), StoreError> {
    sql.change(NOTE_STREAM, values![stream]).await?;
    Ok(())
}

pub(crate) async fn put(sql: &mut dyn Transaction, process: NonZeroU64, row: &StreamUsage) -> Result<(), StoreError> {
    sql.change(PUT, columns(process.get(), row)).await?;
    Ok(())
}

pub(crate) async fn add(sql: &mut dyn Transaction, row: &StreamUsage) -> Result<(), StoreError> {
    sql.change(ADD, columns(0, row)).await?;
    Ok(())
}

/// Returns a page of sums, ordered by the id of their tenant or cluster, and then by time.
pub(crate) async fn sums(sql: &mut dyn Transaction, query: &UsageQuery) -> Result<Vec<UsageSum>, StoreError> {
    let UsageQuery { to, period_hours, .. } = *query;
    let [owners, of_owner] = if query.is_by_tenant { BY_TENANT } else { BY_CLUSTER };
    let (last_owner, last_hour) = query.after.clone().unwrap_or((String::new(), query.from));
    let values = values![
        last_owner.as_str(),
        query.tenant,
        query.tenant_name.clone(),
        query.cluster_name.clone(),
        query.from,
        to,
        // The first may have nothing left.
        query.rows_max.saturating_add(1),
    ];
    let mut sums = Vec::new();
    for row in sql.rows(owners, values).await? {
        let left = u64::from(query.rows_max).saturating_sub(sums.len() as u64);
        if left == 0 {
            break;
        }
        let owner: String = row.get("owner")?;
        let from = match owner == last_owner {
            true => query.from.max(last_hour.plus(period_hours)),
            false => query.from,
        };
        let values = values![owner, query.cluster_name.clone(), from, to, period_hours, left];
        let periods = sql.rows(of_owner, values).await?;
        sums.extend(read(&periods, |period| {
            Ok(UsageSum {
                tenant: (row.get("tenant")?, row.get("tenant_name")?),
                cluster: match query.is_by_tenant {
                    true => None,
                    false => Some((row.get("cluster")?, row.get("cluster_name")?)),
                },
                from: from.plus(period_hours.saturating_mul(period.get("period")?)),
                usage: usage(period)?,
            })
        })?);
    }
    Ok(sums)
}

pub(crate) async fn sweep(sql: &mut dyn Transaction) -> Result<Option<Sweep>, StoreError> {
    read_one(&sql.rows(SWEEP, values![]).await?, |row| {
        Ok(Sweep {
            from: row.get("begins_at")?,
            to: row.get("ends_at")?,
            next: row.get("next_stream")?,
            revision: row.get("revision")?,
        })
    })
}

pub(crate) async fn put_sweep(sql: &mut dyn Transaction, sweep: &Sweep, expect: Expect) -> Result<(), StoreError> {
    let values = values![sweep.from, sweep.to, sweep.next];
    let written = insert_or_update(sql, INSERT_SWEEP, UPDATE_SWEEP, values, expect).await;
    put_one(written, || "the sweep over usage".to_owned())
}

pub(crate) async fn forget(sql: &mut dyn Transaction, before: Hour) -> Result<(), StoreError> {
    // Owners are only searched when one may have lost its last usage.
    if sql.change(FORGET, values![before, FORGET_ROWS_MAX]).await? > 0 {
        sql.change(FORGET_STREAMS, values![before.begin(), FORGET_ROWS_MAX])
            .await?;
    }
    Ok(())
}

fn columns(process: u64, StreamUsage { stream, hour, usage }: &StreamUsage) -> Vec<Value> {
    values![
        *stream,
        *hour,
        process,
        usage.memory_byte_hours,
        usage.stored_byte_hours,
        usage.processor_micros,
        usage.requests,
        usage.input_bytes,
        usage.output_bytes,
        usage.log_bytes,
    ]
}

fn usage(row: &Row) -> Result<Usage, SqlError> {
    Ok(Usage {
        memory_byte_hours: row.get("memory_byte_hours")?,
        stored_byte_hours: row.get("stored_byte_hours")?,
        processor_micros: row.get("processor_micros")?,
        requests: row.get("requests")?,
        input_bytes: row.get("input_bytes")?,
        output_bytes: row.get("output_bytes")?,
        log_bytes: row.get("log_bytes")?,
    })
}
