//! Replicas of shards on nodes.

use tenure_control_model::{ClusterId, Expect, Replaces, Replica, ReplicaState, Revision, ShardId};
use tenure_types::NodeId;

use crate::StoreError;
use crate::column::word_columns;
use crate::sql::{Row, SqlError, Transaction, Value, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    shard,
    node,
    port,
    state,
    why,
    since,
    replaces_node,
    replaces_generation,
    shares_port,
    inherits_port,
    revision
FROM replicas";

const INSERT: &str = "
INSERT INTO replicas (
    shard,
    node,
    port,
    state,
    why,
    since,
    replaces_node,
    replaces_generation,
    shares_port,
    inherits_port,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, 1)";

const UPDATE: &str = "
UPDATE replicas
SET
    port = $3,
    state = $4,
    why = $5,
    since = $6,
    replaces_node = $7,
    replaces_generation = $8,
    shares_port = $9,
    inherits_port = $10,
    revision = revision + 1
WHERE shard = $1 AND node = $2 AND revision = $11";

const DELETE: &str = "
DELETE FROM replicas
WHERE shard = $1 AND node = $2 AND revision = $3";

/// See [`Replica::displaces`].
const DELETE_DISPLACED: &str = "
DELETE FROM replicas
WHERE state = 'retired' AND node = $2 AND (shard = $1 OR port = $3 AND NOT $4)";

const DELETE_OF_CLUSTER: &str = "
DELETE FROM replicas
WHERE shard IN (
    SELECT id
    FROM shards
    WHERE cluster = $1
)";

/// Returns all replicas, ordered by shard and node.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Replica>, StoreError> {
    let mut replicas = read(&sql.rows(ALL, values![]).await?, replica)?;
    replicas.sort_by_key(|replica| (replica.shard, replica.node));
    Ok(replicas)
}

pub(crate) async fn put(sql: &mut dyn Transaction, replica: &Replica, expect: Expect) -> Result<(), StoreError> {
    let Replica { shard, node, port, .. } = *replica;
    if replica.state == ReplicaState::Wanted {
        sql.change(DELETE_DISPLACED, values![shard, node, port, replica.inherits_port])
            .await?;
    }
    let written = insert_or_update(sql, INSERT, UPDATE, columns(replica), expect).await;
    put_one(written, || format!("replica of {shard} on {node} at port {port}"))
}

pub(crate) async fn delete(
    sql: &mut dyn Transaction,
    shard: ShardId,
    node: NodeId,
    revision: Revision,
) -> Result<(), StoreError> {
    let written = sql.change(DELETE, values![shard, node, revision]).await;
    deleted(written, || format!("replica of {shard} on {node}"))
}

pub(crate) async fn delete_of_cluster(sql: &mut dyn Transaction, cluster: ClusterId) -> Result<(), StoreError> {
    sql.change(DELETE_OF_CLUSTER, values![cluster]).await?;
    Ok(())
}

word_columns! {
    ReplicaState {
        Wanted => "wanted",
        Leaving => "leaving",
        Retired => "retired",
    }
}

fn columns(replica: &Replica) -> Vec<Value> {
    values![
        replica.shard,
        replica.node,
        replica.port,
        replica.state,
        replica.why.as_str(),
        replica.since,
        replica.replaces.map(|replaces| replaces.node),
        replica.replaces.map(|replaces| replaces.generation),
        replica.shares_port,
        replica.inherits_port,
    ]
}

fn replica(row: &Row) -> Result<Replica, SqlError> {
    let replaces = Option::zip(row.get("replaces_node")?, row.get("replaces_generation")?);
    Ok(Replica {
        shard: row.get("shard")?,
        node: row.get("node")?,
        port: row.get("port")?,
        shares_port: row.get("shares_port")?,
        inherits_port: row.get("inherits_port")?,
        state: row.get("state")?,
        replaces: replaces.map(|(node, generation)| Replaces { node, generation }),
        why: row.get("why")?,
        since: row.get("since")?,
        revision: row.get("revision")?,
    })
}
