//! Data nodes and their leases.

use serde::{Deserialize, Serialize};
use tenure_control_model::{Expect, Node, NodePolicy, PortRange, Revision};
use tenure_types::{NodeId, WallTime};

use crate::StoreError;
use crate::column::{List, word_columns};
use crate::sql::{Row, SqlError, Transaction, Value, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    id,
    zone,
    host,
    ports,
    memory_bytes,
    policy,
    process,
    version,
    engine_version,
    metrics,
    registered_at,
    seen_at,
    revision
FROM nodes";

const INSERT: &str = "
INSERT INTO nodes (
    id,
    zone,
    host,
    ports,
    memory_bytes,
    policy,
    process,
    version,
    engine_version,
    metrics,
    registered_at,
    seen_at,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, 1)";

/// Updates a node but never moves its lease back: the lease may have been renewed since the row was read, because renewals do not change
/// the revision.
const UPDATE: &str = "
UPDATE nodes
SET
    zone = $2,
    host = $3,
    ports = $4,
    memory_bytes = $5,
    policy = $6,
    process = $7,
    version = $8,
    engine_version = $9,
    metrics = $10,
    registered_at = $11,
    seen_at = CASE WHEN seen_at > $12 THEN seen_at ELSE $12 END,
    revision = revision + 1
WHERE id = $1 AND revision = $13";

const RENEW: &str = "
UPDATE nodes
SET seen_at = $2
WHERE id = $1";

const PUT_POLICY: &str = "
UPDATE nodes
SET
    policy = $2,
    revision = revision + 1
WHERE id = $1 AND revision = $3";

const DELETE: &str = "
DELETE FROM nodes
WHERE id = $1 AND revision = $2";

/// Returns all nodes, ordered by number.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Node>, StoreError> {
    let mut nodes = read(&sql.rows(ALL, values![]).await?, node)?;
    nodes.sort_by_key(|node| node.id);
    Ok(nodes)
}

pub(crate) async fn put(sql: &mut dyn Transaction, node: &Node, expect: Expect) -> Result<(), StoreError> {
    let written = insert_or_update(sql, INSERT, UPDATE, columns(node), expect).await;
    put_one(written, || node.id.to_string())
}

pub(crate) async fn put_policy(
    sql: &mut dyn Transaction,
    node: NodeId,
    policy: NodePolicy,
    revision: Revision,
) -> Result<(), StoreError> {
    let written = sql.change(PUT_POLICY, values![node, policy, revision]).await;
    put_one(written, || node.to_string())
}

pub(crate) async fn delete(sql: &mut dyn Transaction, node: NodeId, revision: Revision) -> Result<(), StoreError> {
    deleted(sql.change(DELETE, values![node, revision]).await, || node.to_string())
}

/// Renews the lease of a node. Ignores a node that does not exist.
pub(crate) async fn renew(sql: &mut dyn Transaction, node: NodeId, at: WallTime) -> Result<(), StoreError> {
    sql.change(RENEW, values![node, at]).await?;
    Ok(())
}

word_columns! {
    NodePolicy {
        Active => "active",
        Cordoned => "cordoned",
        Drained => "drained",
    }
}

#[derive(Serialize, Deserialize)]
struct StoredPorts {
    first: u16,
    last: u16,
}

fn columns(node: &Node) -> Vec<Value> {
    let ports = |range: &PortRange| StoredPorts {
        first: range.first,
        last: range.last,
    };
    values![
        node.id,
        node.zone.as_str(),
        node.host.clone(),
        List(node.ports.iter().map(ports).collect()),
        node.memory_bytes,
        node.policy,
        node.process,
        node.version.as_str(),
        node.engine_version,
        node.metrics,
        node.registered_at,
        node.seen_at,
    ]
}

fn node(row: &Row) -> Result<Node, SqlError> {
    let List(ports) = row.get("ports")?;
    let range = |ports: StoredPorts| PortRange {
        first: ports.first,
        last: ports.last,
    };
    Ok(Node {
        id: row.get("id")?,
        zone: row.get("zone")?,
        host: row.get("host")?,
        ports: ports.into_iter().map(range).collect(),
        memory_bytes: row.get("memory_bytes")?,
        policy: row.get("policy")?,
        process: row.get("process")?,
        version: row.get("version")?,
        engine_version: row.get("engine_version")?,
        metrics: row.get("metrics")?,
        registered_at: row.get("registered_at")?,
        seen_at: row.get("seen_at")?,
        revision: row.get("revision")?,
    })
}
