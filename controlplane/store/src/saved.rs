//! State of the snapshots of every stream, and the snapshots themselves in a separate table.

use std::collections::BTreeSet;

use tenure_control_model::{ClusterId, ListedSnapshot, Moments, SavedPoint, SavedStream, Snapshot, SnapshotFailure};
use tenure_types::{Lsn, StreamId};

use crate::sql::{Row, SqlError, Transaction, put as put_one, read, values};
use crate::{Page, StoreError};

const ALL: &str = "
SELECT
    stream,
    newest_lsn,
    newest_begun_at,
    restorable_from,
    restorable_to,
    failure,
    failure_is_final,
    stored_bytes,
    is_truncated
FROM saved_streams";

const PUT: &str = "
INSERT INTO saved_streams (
    stream,
    newest_lsn,
    newest_begun_at,
    restorable_from,
    restorable_to,
    failure,
    failure_is_final,
    stored_bytes,
    is_truncated
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
ON CONFLICT (stream) DO UPDATE
SET
    newest_lsn = excluded.newest_lsn,
    newest_begun_at = excluded.newest_begun_at,
    restorable_from = excluded.restorable_from,
    restorable_to = excluded.restorable_to,
    failure = excluded.failure,
    failure_is_final = excluded.failure_is_final,
    stored_bytes = excluded.stored_bytes,
    is_truncated = excluded.is_truncated";

const PUT_FAILURE: &str = "
INSERT INTO saved_streams (
    stream,
    failure,
    failure_is_final
)
VALUES ($1, $2, $3)
ON CONFLICT (stream) DO UPDATE
SET
    failure = excluded.failure,
    failure_is_final = excluded.failure_is_final";

const PAGE: &str = "
SELECT
    snapshots.id AS id,
    shards.name AS shard,
    snapshots.lsn AS lsn,
    snapshots.written_at AS written_at,
    snapshots.begun_at AS begun_at,
    snapshots.keys AS keys,
    snapshots.bytes AS bytes,
    snapshots.file AS file
FROM snapshots
JOIN shards ON shards.stream = snapshots.stream
WHERE shards.cluster = $1 AND snapshots.id < $2
ORDER BY snapshots.id DESC
LIMIT $3";

const IDS: &str = "
SELECT id
FROM snapshots
WHERE stream = $1";

const INSERT: &str = "
INSERT INTO snapshots (
    id,
    stream,
    lsn,
    written_at,
    begun_at,
    keys,
    bytes,
    file
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
ON CONFLICT (id) DO UPDATE
SET
    written_at = excluded.written_at,
    keys = excluded.keys,
    bytes = excluded.bytes,
    file = excluded.file";

const DELETE: &str = "
DELETE FROM snapshots
WHERE id = $1";

/// Returns the state of all streams, ordered by stream.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<SavedStream>, StoreError> {
    let mut streams = read(&sql.rows(ALL, values![]).await?, saved)?;
    streams.sort_by_key(|saved| saved.stream);
    Ok(streams)
}

/// Returns a page of the snapshots of a cluster, newest first.
pub(crate) async fn page(
    sql: &mut dyn Transaction,
    cluster: ClusterId,
    page: &Page,
) -> Result<Vec<ListedSnapshot>, StoreError> {
    let values = values![cluster, page.before(), page.rows_max];
    read(&sql.rows(PAGE, values).await?, listed)
}

/// Replaces the state and the snapshots of a stream. Writes only the differences, since a stream may have a thousand snapshots of which one
/// is new.
pub(crate) async fn put(
    sql: &mut dyn Transaction,
    saved: &SavedStream,
    snapshots: &[Snapshot],
) -> Result<(), StoreError> {
    let stream = saved.stream;
    let values = values![
        stream,
        saved.newest.map(|newest| number(newest.lsn)),
        saved.newest.map(|newest| newest.begun_at),
        saved.restorable.map(|moments| moments.from),
        saved.restorable.map(|moments| moments.to),
        reason(saved.failure.as_ref()),
        is_final(saved.failure.as_ref()),
        saved.stored_bytes,
        saved.is_truncated,
    ];
    put_one(sql.change(PUT, values).await, || format!("snapshots of {stream}"))?;
    let known = read(&sql.rows(IDS, values![stream]).await?, |row| row.get("id"))?;
    let mut removed: BTreeSet<String> = known.into_iter().collect();
    for snapshot in snapshots {
        let id = id(stream, snapshot);
        if removed.remove(&id) {
            continue;
        }
        let values = values![
            id,
            stream,
            number(snapshot.lsn),
            snapshot.written_at,
            snapshot.begun_at,
            snapshot.keys,
            snapshot.bytes,
            snapshot.file.as_str(),
        ];
        sql.change(INSERT, values).await?;
    }
    for id in removed {
        sql.change(DELETE, values![id]).await?;
    }
    Ok(())
}

pub(crate) async fn put_failure(
    sql: &mut dyn Transaction,
    stream: StreamId,
    failure: Option<&SnapshotFailure>,
) -> Result<(), StoreError> {
    let written = sql
        .change(PUT_FAILURE, values![stream, reason(failure), is_final(failure)])
        .await;
    put_one(written, || format!("snapshots of {stream}"))
}

/// Returns the id of a snapshot, which sorts by age.
fn id(stream: StreamId, snapshot: &Snapshot) -> String {
    let begun_at = snapshot.begun_at.as_unix_millis();
    format!("{begun_at:020}-{:016x}-{:020}", stream.to_bits(), number(snapshot.lsn))
}

/// Returns the stored form of a position. 0 stands for the data that the stream began with.
fn number(lsn: Option<Lsn>) -> u64 {
    lsn.map_or(0, Lsn::get)
}

fn saved(row: &Row) -> Result<SavedStream, SqlError> {
    Ok(SavedStream {
        stream: row.get("stream")?,
        newest: newest(row)?,
        restorable: restorable(row)?,
        is_truncated: row.get("is_truncated")?,
        failure: failure(row)?,
        stored_bytes: row.get("stored_bytes")?,
    })
}

fn failure(row: &Row) -> Result<Option<SnapshotFailure>, SqlError> {
    let is_final = row.get("failure_is_final")?;
    let reason: Option<String> = row.get("failure")?;
    Ok(reason.map(|reason| SnapshotFailure { reason, is_final }))
}

fn reason(failure: Option<&SnapshotFailure>) -> Option<&str> {
    failure.map(|failure| failure.reason.as_str())
}

fn is_final(failure: Option<&SnapshotFailure>) -> bool {
    failure.is_some_and(|failure| failure.is_final)
}

/// Reads the newest snapshot. The schema guarantees that its two columns are NULL together.
fn newest(row: &Row) -> Result<Option<SavedPoint>, SqlError> {
    let Some(lsn) = row.get("newest_lsn")? else {
        return Ok(None);
    };
    Ok(Some(SavedPoint {
        lsn: Lsn::new(lsn),
        begun_at: row.get("newest_begun_at")?,
    }))
}

/// Reads the restorable range. The schema guarantees that its two columns are NULL together.
fn restorable(row: &Row) -> Result<Option<Moments>, SqlError> {
    let Some(from) = row.get("restorable_from")? else {
        return Ok(None);
    };
    let to = row.get("restorable_to")?;
    Ok(Some(Moments { from, to }))
}

fn listed(row: &Row) -> Result<ListedSnapshot, SqlError> {
    Ok(ListedSnapshot {
        id: row.get("id")?,
        shard: row.get("shard")?,
        snapshot: Snapshot {
            lsn: Lsn::new(row.get("lsn")?),
            written_at: row.get("written_at")?,
            begun_at: row.get("begun_at")?,
            keys: row.get("keys")?,
            bytes: row.get("bytes")?,
            file: row.get("file")?,
        },
    })
}
