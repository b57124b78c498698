//! Removals: streams of deleted clusters whose files are still in the object store.

use tenure_control_model::Removal;
use tenure_types::StreamId;

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, put as put_one, read, values};

const ALL: &str = "
SELECT
    stream,
    tenant,
    cluster,
    shard,
    keep_until,
    stored_bytes,
    final_snapshot
FROM removals";

const INSERT: &str = "
INSERT INTO removals (
    stream,
    tenant,
    cluster,
    shard,
    keep_until,
    stored_bytes,
    final_snapshot
)
VALUES ($1, $2, $3, $4, $5, $6, $7)";

const DELETE: &str = "
DELETE FROM removals
WHERE stream = $1";

/// Returns all removals, ordered by stream.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Removal>, StoreError> {
    let mut removals = read(&sql.rows(ALL, values![]).await?, removal)?;
    removals.sort_by_key(|removal| removal.stream);
    Ok(removals)
}

pub(crate) async fn add(sql: &mut dyn Transaction, removal: &Removal) -> Result<(), StoreError> {
    let values = values![
        removal.stream,
        removal.tenant,
        removal.cluster.as_str(),
        removal.shard.as_str(),
        removal.keep_until,
        removal.stored_bytes,
        removal.final_snapshot.clone(),
    ];
    put_one(sql.change(INSERT, values).await, || {
        format!("removal of {}", removal.stream)
    })
}

/// Deletes a removal. Succeeds if there is none, since its completion may be reported twice.
pub(crate) async fn delete(sql: &mut dyn Transaction, stream: StreamId) -> Result<(), StoreError> {
    sql.change(DELETE, values![stream]).await?;
    Ok(())
}

fn removal(row: &Row) -> Result<Removal, SqlError> {
    Ok(Removal {
        stream: row.get("stream")?,
        tenant: row.get("tenant")?,
        cluster: row.get("cluster")?,
        shard: row.get("shard")?,
        keep_until: row.get("keep_until")?,
        stored_bytes: row.get("stored_bytes")?,
        final_snapshot: row.get("final_snapshot")?,
    })
}
