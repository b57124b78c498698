//! Tenants.

use serde::{Deserialize, Serialize};
use tenure_control_model::{Crash, Expect, Revision, Tenant, TenantKey};
use tenure_types::{NodeId, TenantCode, WallTime};

use crate::StoreError;
use crate::column::List;
use crate::sql::{Row, SqlError, Transaction, Value, deleted, insert_or_update, put as put_one, read, values};

const ALL: &str = "
SELECT
    id,
    number,
    name,
    spec,
    crashes,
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
    crashes,
    created_at,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, 1)";

const UPDATE: &str = "
UPDATE tenants
SET
    number = $2,
    name = $3,
    spec = $4,
    crashes = $5,
    created_at = $6,
    revision = revision + 1
WHERE id = $1 AND revision = $7";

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
        List(tenant.crashes.iter().map(StoredCrash::of).collect()),
        tenant.created_at
    ]
}

fn tenant(row: &Row) -> Result<Tenant, SqlError> {
    let crashes: List<StoredCrash> = row.get("crashes")?;
    Ok(Tenant {
        id: row.get("id")?,
        number: row.get("number")?,
        name: row.get("name")?,
        spec: row.get("spec")?,
        crashes: crashes.0.iter().filter_map(StoredCrash::crash).collect(),
        created_at: row.get("created_at")?,
        revision: row.get("revision")?,
    })
}

#[derive(Serialize, Deserialize)]
struct StoredCrash {
    node: u64,
    code: String,
    /// In milliseconds since the Unix epoch.
    at: u64,
}

impl StoredCrash {
    fn of(crash: &Crash) -> Self {
        Self {
            node: crash.node.get(),
            code: crash.code.name().to_owned(),
            at: crash.at.as_unix_millis(),
        }
    }

    fn crash(&self) -> Option<Crash> {
        Some(Crash {
            node: NodeId::new(self.node),
            code: TenantCode::named(&self.code)?,
            at: WallTime::from_unix_millis(self.at),
        })
    }
}
