//! Resting ports. The model derives them from each change, so this file only stores the difference.

use tenure_control_model::{Change, ForeignPort, PortOwner, RestingPort, World};
use tenure_types::Host;

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, read, values};

const ALL: &str = "
SELECT
    host,
    port,
    tenant,
    tenant_name,
    cluster,
    since,
    until
FROM resting_ports";

const INSERT: &str = "
INSERT INTO resting_ports (
    host,
    port,
    tenant,
    tenant_name,
    cluster,
    since,
    until
)
VALUES ($1, $2, $3, $4, $5, $6, $7)";

const DELETE: &str = "
DELETE FROM resting_ports
WHERE host = $1 AND port = $2";

/// Returns all resting ports, ordered by their keys.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<RestingPort>, StoreError> {
    let mut ports = read(&sql.rows(ALL, values![]).await?, resting_port)?;
    ports.sort_by_key(RestingPort::key);
    Ok(ports)
}

/// Stores what a change does to the resting ports of a world. Refuses one that takes the port of another tenant.
pub(crate) async fn follow(sql: &mut dyn Transaction, before: &World, change: &Change) -> Result<(), StoreError> {
    let after = before
        .resting_ports_after(change)
        .map_err(|ForeignPort(port)| StoreError::Conflict {
            row: format!("the tenant of port {port}"),
        })?;
    let differing = before.resting_ports.differences(&after, RestingPort::key).into_iter();
    let (old, new): (Vec<_>, Vec<_>) =
        differing.partition(|row| before.resting_port(row.host.clone(), row.port) == Some(row));
    for row in old {
        sql.change(DELETE, values![host(row), row.port]).await?;
    }
    for row in new {
        let owner = row.owner.clone().map(|owner| (owner.tenant_name, owner.cluster));
        let (tenant_name, cluster) = owner.unwrap_or_default();
        let values = values![
            host(row),
            row.port,
            row.tenant(),
            tenant_name,
            cluster,
            row.since,
            row.until
        ];
        sql.change(INSERT, values).await?;
    }
    Ok(())
}

/// Returns the column `host`. Empty for none, because a key can't be NULL.
fn host(row: &RestingPort) -> String {
    row.host.as_ref().map(Host::to_string).unwrap_or_default()
}

fn resting_port(row: &Row) -> Result<RestingPort, SqlError> {
    let (tenant, tenant_name, cluster): (Option<_>, _, _) =
        (row.get("tenant")?, row.get("tenant_name")?, row.get("cluster")?);
    let has_host = !row.get::<String>("host")?.is_empty();
    Ok(RestingPort {
        host: has_host.then(|| row.get("host")).transpose()?,
        port: row.get("port")?,
        owner: tenant.map(|tenant| PortOwner {
            tenant,
            tenant_name,
            cluster,
        }),
        since: row.get("since")?,
        until: row.get("until")?,
    })
}
