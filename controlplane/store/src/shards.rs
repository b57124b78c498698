//! Shards of clusters.

use serde::{Deserialize, Serialize};
use tenure_control_model::{Beginning, ClusterId, Expect, Moment, Origin, Revision, Shard, ShardId, SlotRange};
use tenure_types::{Epoch, Lsn, Owner, StreamId, WallTime};

use crate::StoreError;
use crate::column::{List, word_columns};
use crate::sql::{Row, SqlError, Transaction, Value, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    id,
    cluster,
    name,
    slots,
    stream,
    preferred,
    give_up,
    epoch,
    owner_node,
    owner_incarnation,
    beginning,
    origin_moments,
    origin_file,
    lineage,
    portion_bytes_max,
    revision
FROM shards
ORDER BY cluster, name";

const INSERT: &str = "
INSERT INTO shards (
    id,
    cluster,
    name,
    slots,
    stream,
    preferred,
    give_up,
    epoch,
    owner_node,
    owner_incarnation,
    beginning,
    origin_moments,
    origin_file,
    lineage,
    portion_bytes_max,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, 1)";

const UPDATE: &str = "
UPDATE shards
SET
    cluster = $2,
    name = $3,
    slots = $4,
    stream = $5,
    preferred = $6,
    give_up = $7,
    epoch = $8,
    owner_node = $9,
    owner_incarnation = $10,
    beginning = $11,
    origin_moments = $12,
    origin_file = $13,
    lineage = $14,
    portion_bytes_max = $15,
    revision = revision + 1
WHERE id = $1 AND revision = $16";

const DELETE: &str = "
DELETE FROM shards
WHERE id = $1 AND revision = $2";

const DELETE_OF_CLUSTER: &str = "
DELETE FROM shards
WHERE cluster = $1";

pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Shard>, StoreError> {
    read(&sql.rows(ALL, values![]).await?, shard)
}

pub(crate) async fn put(sql: &mut dyn Transaction, shard: &Shard, expect: Expect) -> Result<(), StoreError> {
    let written = insert_or_update(sql, INSERT, UPDATE, columns(shard), expect).await;
    put_one(written, || format!("shard {} of {}", shard.name, shard.cluster))?;
    crate::usage::note_stream(sql, shard.stream).await
}

pub(crate) async fn delete(sql: &mut dyn Transaction, id: ShardId, revision: Revision) -> Result<(), StoreError> {
    deleted(sql.change(DELETE, values![id, revision]).await, || {
        format!("shard {id}")
    })
}

pub(crate) async fn delete_of_cluster(sql: &mut dyn Transaction, cluster: ClusterId) -> Result<(), StoreError> {
    sql.change(DELETE_OF_CLUSTER, values![cluster]).await?;
    Ok(())
}

word_columns! {
    BeginningWord {
        Empty => "empty",
        Restoring => "restoring",
        Restored => "restored",
    }
}

/// [`Beginning`] without its data.
enum BeginningWord {
    Empty,
    Restoring,
    Restored,
}

impl BeginningWord {
    fn of(beginning: &Beginning) -> Self {
        match beginning {
            Beginning::Empty => Self::Empty,
            Beginning::Restoring(_) => Self::Restoring,
            Beginning::Restored => Self::Restored,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredMoment {
    stream: u64,
    at: WallTime,
    /// 0 if there is none.
    upto: u64,
    slots: Vec<SlotRange>,
}

fn columns(shard: &Shard) -> Vec<Value> {
    let stored = |moment: &Moment| StoredMoment {
        stream: moment.stream.to_bits(),
        at: moment.at,
        upto: Lsn::count(moment.upto),
        slots: moment.slots.clone(),
    };
    let (moments, file) = match &shard.beginning {
        Beginning::Restoring(Origin::Moments(moments)) => (Some(List(moments.iter().map(stored).collect())), None),
        Beginning::Restoring(Origin::RdbFile(file)) => (None, Some(file.as_str())),
        Beginning::Empty | Beginning::Restored => (None, None),
    };
    values![
        shard.id,
        shard.cluster,
        shard.name.as_str(),
        List(shard.slots.clone()),
        shard.stream,
        shard.preferred,
        shard.give_up,
        shard.owned.map(|(epoch, _)| epoch),
        shard.owned.map(|(_, owner)| owner.node),
        shard.owned.map(|(_, owner)| owner.incarnation),
        BeginningWord::of(&shard.beginning),
        moments,
        file,
        shard.lineage,
        (!shard.portion_bytes_max.is_empty()).then(|| List(shard.portion_bytes_max.clone())),
    ]
}

fn shard(row: &Row) -> Result<Shard, SqlError> {
    let List(slots) = row.get("slots")?;
    let portion_bytes_max: Option<List<u64>> = row.get("portion_bytes_max")?;
    Ok(Shard {
        id: row.get("id")?,
        cluster: row.get("cluster")?,
        name: row.get("name")?,
        slots,
        stream: row.get("stream")?,
        preferred: row.get("preferred")?,
        give_up: row.get("give_up")?,
        owned: owned(row)?,
        beginning: beginning(row)?,
        lineage: row.get("lineage")?,
        portion_bytes_max: portion_bytes_max.map_or_else(Vec::new, |List(all)| all),
        revision: row.get("revision")?,
    })
}

/// Reads the owner. The schema guarantees that its three columns are NULL together.
fn owned(row: &Row) -> Result<Option<(Epoch, Owner)>, SqlError> {
    let Some(epoch) = row.get("epoch")? else {
        return Ok(None);
    };
    let owner = Owner::new(row.get("owner_node")?, row.get("owner_incarnation")?);
    Ok(Some((epoch, owner)))
}

/// Reads the initial data. The schema guarantees that a shard that is being restored has either moments or a file.
fn beginning(row: &Row) -> Result<Beginning, SqlError> {
    let moment = |stored: StoredMoment| Moment {
        stream: StreamId::from_bits(stored.stream),
        at: stored.at,
        upto: Lsn::new(stored.upto),
        slots: stored.slots,
    };
    Ok(match row.get("beginning")? {
        BeginningWord::Empty => Beginning::Empty,
        BeginningWord::Restored => Beginning::Restored,
        BeginningWord::Restoring => Beginning::Restoring(match row.get("origin_moments")? {
            Some(List(moments)) => Origin::Moments(moments.into_iter().map(moment).collect()),
            None => Origin::RdbFile(row.get("origin_file")?),
        }),
    })
}
