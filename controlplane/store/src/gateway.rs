//! Settings of the ports for clients that all data nodes were told, and the port that was given to a cluster last.

use tenure_control_model::Gateway;

use crate::StoreError;
use crate::column::List;
use crate::sql::{Row, SqlError, Transaction, put as put_one, read_one, values};

const GET: &str = "
SELECT
    host,
    shared_port,
    nodes,
    last_port
FROM gateway";

const PUT: &str = "
INSERT INTO gateway (
    number,
    host,
    shared_port,
    nodes,
    last_port
)
VALUES (1, $1, $2, $3, $4)
ON CONFLICT (number) DO UPDATE
SET
    host = excluded.host,
    shared_port = excluded.shared_port,
    nodes = excluded.nodes,
    last_port = excluded.last_port";

/// Returns the settings, or those of a new platform before the first ones.
pub(crate) async fn get(sql: &mut dyn Transaction) -> Result<Gateway, StoreError> {
    Ok(read_one(&sql.rows(GET, values![]).await?, gateway)?.unwrap_or_default())
}

pub(crate) async fn put(sql: &mut dyn Transaction, gateway: &Gateway) -> Result<(), StoreError> {
    let values = values![
        gateway.host.as_deref(),
        gateway.shared_port,
        List(gateway.nodes.clone()),
        gateway.last_port,
    ];
    put_one(sql.change(PUT, values).await, || {
        "the settings of the ports for clients".to_owned()
    })
}

fn gateway(row: &Row) -> Result<Gateway, SqlError> {
    let List(nodes) = row.get("nodes")?;
    Ok(Gateway {
        host: row.get("host")?,
        shared_port: row.get("shared_port")?,
        nodes,
        last_port: row.get("last_port")?,
    })
}
