//! Snapshotters and the times of their last calls.

use tenure_control_model::Snapshotter;
use tenure_types::WallTime;

use crate::sql::{Row, SqlError, Transaction, put as put_one, read, values};
use crate::{FORGET_ROWS_MAX, StoreError};

const ALL: &str = "
SELECT
    id,
    process,
    version,
    store,
    host,
    metrics,
    memory_bytes,
    seen_at
FROM snapshotters";

const PUT: &str = "
INSERT INTO snapshotters (
    id,
    process,
    version,
    store,
    host,
    metrics,
    memory_bytes,
    seen_at
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
ON CONFLICT (id) DO UPDATE
SET
    process = excluded.process,
    version = excluded.version,
    store = excluded.store,
    host = excluded.host,
    metrics = excluded.metrics,
    memory_bytes = excluded.memory_bytes,
    seen_at = excluded.seen_at";

const FORGET: &str = "
DELETE FROM snapshotters
WHERE id IN (
    SELECT id
    FROM snapshotters
    WHERE seen_at < $1
    ORDER BY seen_at
    LIMIT $2
)";

/// Returns all snapshotters, ordered by number.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Snapshotter>, StoreError> {
    let mut snapshotters = read(&sql.rows(ALL, values![]).await?, snapshotter)?;
    snapshotters.sort_by_key(|snapshotter| snapshotter.id);
    Ok(snapshotters)
}

pub(crate) async fn put(sql: &mut dyn Transaction, snapshotter: &Snapshotter) -> Result<(), StoreError> {
    let values = values![
        snapshotter.id,
        snapshotter.process,
        snapshotter.version.as_str(),
        snapshotter.store.as_deref(),
        snapshotter.host,
        snapshotter.metrics,
        snapshotter.memory_bytes,
        snapshotter.seen_at,
    ];
    put_one(sql.change(PUT, values).await, || {
        format!("snapshotter {}", snapshotter.id)
    })
}

pub(crate) async fn forget(sql: &mut dyn Transaction, before: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET, values![before, FORGET_ROWS_MAX]).await?;
    Ok(())
}

fn snapshotter(row: &Row) -> Result<Snapshotter, SqlError> {
    Ok(Snapshotter {
        id: row.get("id")?,
        process: row.get("process")?,
        version: row.get("version")?,
        store: row.get("store")?,
        host: row.get("host")?,
        metrics: row.get("metrics")?,
        memory_bytes: row.get("memory_bytes")?,
        seen_at: row.get("seen_at")?,
    })
}
