//! Processes of the control plane, and the lease to reconcile.

use tenure_control_model::{ControlPlane, Expect, Revision};
use tenure_types::WallTime;

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    name,
    process,
    leads,
    host,
    metrics,
    seen_at,
    revision
FROM control_planes
ORDER BY name";

const LEADER: &str = "
SELECT name
FROM control_planes
WHERE leads AND process = $1";

const INSERT: &str = "
INSERT INTO control_planes (name, process, leads, host, metrics, seen_at, revision)
VALUES ($1, $2, $3, $4, $5, $6, 1)";

const UPDATE: &str = "
UPDATE control_planes
SET
    process = $2,
    leads = $3,
    host = $4,
    metrics = $5,
    seen_at = $6,
    revision = revision + 1
WHERE name = $1 AND revision = $7";

const DELETE: &str = "
DELETE FROM control_planes
WHERE name = $1 AND revision = $2";

const FORGET: &str = "
DELETE FROM control_planes
WHERE seen_at < $1 AND NOT leads";

/// Returns all control planes, ordered by name.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<ControlPlane>, StoreError> {
    read(&sql.rows(ALL, values![]).await?, control_plane)
}

/// Fails unless this process holds the lease.
pub(crate) async fn expect_leader(sql: &mut dyn Transaction, process: u64) -> Result<(), StoreError> {
    let found = sql.rows(LEADER, values![process]).await;
    put_one(found.map(|rows| rows.len() as u64), || {
        "the lease to reconcile".to_owned()
    })
}

pub(crate) async fn put(sql: &mut dyn Transaction, row: &ControlPlane, expect: Expect) -> Result<(), StoreError> {
    let values = values![
        row.name.as_str(),
        row.process,
        row.leads,
        row.host.as_str(),
        row.metrics,
        row.seen_at
    ];
    let written = insert_or_update(sql, INSERT, UPDATE, values, expect).await;
    put_one(written, || format!("control plane {}", row.name))
}

pub(crate) async fn delete(sql: &mut dyn Transaction, name: &str, revision: Revision) -> Result<(), StoreError> {
    deleted(sql.change(DELETE, values![name, revision]).await, || {
        format!("control plane {name}")
    })
}

pub(crate) async fn forget(sql: &mut dyn Transaction, before: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET, values![before]).await?;
    Ok(())
}

fn control_plane(row: &Row) -> Result<ControlPlane, SqlError> {
    Ok(ControlPlane {
        name: row.get("name")?,
        process: row.get("process")?,
        leads: row.get("leads")?,
        host: row.get("host")?,
        metrics: row.get("metrics")?,
        seen_at: row.get("seen_at")?,
        revision: row.get("revision")?,
    })
}
