//! Clusters with their configuration, users and certificates.

use tenure_control_model::{Certificate, Cluster, ClusterId, ClusterState, Expect, Revision};
use tenure_types::WallTime;

use crate::column::{List, word_columns};
use crate::sql::{Row, SqlError, Transaction, Value, deleted, put as put_one, read, values};
use crate::{StoreError, attachments, replicas, shards};

const ALL: &str = "
SELECT
    id,
    tenant,
    name,
    state,
    spec,
    seed,
    users,
    certificate_pem,
    certificate_key_pem,
    certificate_not_after,
    certificate_source,
    created_at,
    tags,
    is_protected,
    window_from,
    lowered,
    held_memory_bytes,
    client_certificates,
    resharding,
    port,
    slots_crossed_at,
    revision
FROM clusters
ORDER BY id";

const INSERT: &str = "
INSERT INTO clusters (
    id,
    tenant,
    name,
    state,
    spec,
    seed,
    users,
    certificate_pem,
    certificate_key_pem,
    certificate_not_after,
    certificate_source,
    created_at,
    tags,
    is_protected,
    window_from,
    lowered,
    held_memory_bytes,
    client_certificates,
    resharding,
    port,
    slots_crossed_at,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21, 1)";

/// Updates everything except the port, which never changes, and `slots_crossed_at`, which may have changed since the row was read.
const UPDATE: &str = "
UPDATE clusters
SET
    tenant = $2,
    name = $3,
    state = $4,
    spec = $5,
    seed = $6,
    users = $7,
    certificate_pem = $8,
    certificate_key_pem = $9,
    certificate_not_after = $10,
    certificate_source = $11,
    created_at = $12,
    tags = $13,
    is_protected = $14,
    window_from = $15,
    lowered = $16,
    held_memory_bytes = $17,
    client_certificates = $18,
    resharding = $19,
    revision = revision + 1
WHERE id = $1 AND revision = $20";

const PUT_SLOTS_CROSSED: &str = "
UPDATE clusters
SET slots_crossed_at = $2
WHERE id = $1";

const DELETE: &str = "
DELETE FROM clusters
WHERE id = $1 AND revision = $2";

pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Cluster>, StoreError> {
    read(&sql.rows(ALL, values![]).await?, cluster)
}

pub(crate) async fn put(sql: &mut dyn Transaction, cluster: &Cluster, expect: Expect) -> Result<(), StoreError> {
    let mut values = columns(cluster);
    let written = match expect {
        Expect::Absent => {
            values.extend(values![cluster.port, cluster.slots_crossed_at]);
            sql.change(INSERT, values).await
        }
        Expect::Revision(revision) => {
            values.extend(values![revision]);
            sql.change(UPDATE, values).await
        }
    };
    put_one(written, || format!("cluster {}", cluster.name))
}

/// Sets the time when keys of different slots were last used together. Ignores a cluster that does not exist.
pub(crate) async fn put_slots_crossed(
    sql: &mut dyn Transaction,
    id: ClusterId,
    at: WallTime,
) -> Result<(), StoreError> {
    sql.change(PUT_SLOTS_CROSSED, values![id, at]).await?;
    Ok(())
}

/// Deletes a cluster with its shards, replicas and attachments.
pub(crate) async fn delete(sql: &mut dyn Transaction, id: ClusterId, revision: Revision) -> Result<(), StoreError> {
    replicas::delete_of_cluster(sql, id).await?;
    shards::delete_of_cluster(sql, id).await?;
    attachments::delete_of_cluster(sql, id).await?;
    let written = sql.change(DELETE, values![id, revision]).await;
    deleted(written, || format!("cluster {id}"))
}

word_columns! {
    ClusterState {
        Creating => "creating",
        Active => "active",
        Deleting => "deleting",
    }
}

/// Returns the columns that an update may change, after the id.
fn columns(cluster: &Cluster) -> Vec<Value> {
    let certificate = cluster.certificate.as_ref();
    values![
        cluster.id,
        cluster.tenant,
        cluster.name.clone(),
        cluster.state,
        cluster.spec,
        cluster.seed,
        List(cluster.users.clone()),
        certificate.map(|certificate| certificate.certificate_pem.as_str()),
        certificate.map(|certificate| certificate.key_pem.as_str()),
        certificate.map(|certificate| certificate.not_after),
        certificate.and_then(|certificate| certificate.source),
        cluster.created_at,
        cluster.tags.clone(),
        cluster.is_protected,
        cluster.window_from,
        cluster.lowered,
        cluster.held_memory_bytes,
        cluster.client_certificates.clone(),
        cluster.resharding,
    ]
}

fn cluster(row: &Row) -> Result<Cluster, SqlError> {
    let List(users) = row.get("users")?;
    Ok(Cluster {
        id: row.get("id")?,
        tenant: row.get("tenant")?,
        name: row.get("name")?,
        state: row.get("state")?,
        spec: row.get("spec")?,
        tags: row.get("tags")?,
        is_protected: row.get("is_protected")?,
        window_from: row.get("window_from")?,
        lowered: row.get("lowered")?,
        held_memory_bytes: row.get("held_memory_bytes")?,
        resharding: row.get("resharding")?,
        seed: row.get("seed")?,
        users,
        client_certificates: row.get("client_certificates")?,
        certificate: certificate(row)?,
        port: row.get("port")?,
        slots_crossed_at: row.get("slots_crossed_at")?,
        created_at: row.get("created_at")?,
        revision: row.get("revision")?,
    })
}

/// Reads the certificate. The schema guarantees that its three columns are NULL together.
fn certificate(row: &Row) -> Result<Option<Certificate>, SqlError> {
    let Some(certificate_pem) = row.get("certificate_pem")? else {
        return Ok(None);
    };
    Ok(Some(Certificate {
        certificate_pem,
        key_pem: row.get("certificate_key_pem")?,
        not_after: row.get("certificate_not_after")?,
        source: row.get("certificate_source")?,
    }))
}
