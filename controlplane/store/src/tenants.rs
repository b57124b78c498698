//! Tenants. The column `crashes` is unused. It stays for control planes of 0.1 that run on the same database during an upgrade.

use tenure_control_model::{Expect, Revision, Tenant, TenantKey};

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, Value, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    id,
    number,
    name,
    spec,
    created_at,
    revision
FROM tenants
ORDER BY id";

const INSERT: &str = "
INSERT INTO tenants (
    id,
    number,
    name,
    spec,
    created_at,
    revision
)
VALUES ($1, $2, $3, $4, $5, 1)";

const UPDATE: &str = "
UPDATE tenants
SET
    number = $2,
    name = $3,
    spec = $4,
    created_at = $5,
    revision = revision + 1
WHERE id = $1 AND revision = $6";

const DELETE: &str = "
DELETE FROM tenants
WHERE id = $1 AND revision = $2";

pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Tenant>, StoreError> {
    read(&sql.rows(ALL, values![]).await?, tenant)
}

pub(crate) async fn put(sql: &mut dyn Transaction, tenant: &Tenant, expect: Expect) -> Result<(), StoreError> {
    let written = insert_or_update(sql, INSERT, UPDATE, columns(tenant), expect).await;
    put_one(written, || format!("tenant {}", tenant.name))
}

/// Deletes a tenant. Refused while it has clusters. The caller checks for unfinished operations.
pub(crate) async fn delete(sql: &mut dyn Transaction, id: TenantKey, revision: Revision) -> Result<(), StoreError> {
    let written = sql.change(DELETE, values![id, revision]).await;
    deleted(written, || format!("tenant {id}"))
}

fn columns(tenant: &Tenant) -> Vec<Value> {
    values![
        tenant.id,
        tenant.number,
        tenant.name.clone(),
        tenant.spec,
        tenant.created_at
    ]
}

fn tenant(row: &Row) -> Result<Tenant, SqlError> {
    Ok(Tenant {
        id: row.get("id")?,
        number: row.get("number")?,
        name: row.get("name")?,
        spec: row.get("spec")?,
        created_at: row.get("created_at")?,
        revision: row.get("revision")?,
    })
}
