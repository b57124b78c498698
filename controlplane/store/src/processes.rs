//! Newest reports of processes.

use tenure_control_model::Process;
use tenure_types::WallTime;

use crate::StoreError;
use crate::sql::{Row, SqlError, Transaction, put as put_one, read, values};

const ALL: &str = "
SELECT name, report, seen_at
FROM processes
ORDER BY name";

const PUT: &str = "
INSERT INTO processes (name, report, seen_at)
VALUES ($1, $2, $3)
ON CONFLICT (name) DO UPDATE
SET
    report = excluded.report,
    seen_at = excluded.seen_at";

const FORGET: &str = "
DELETE FROM processes
WHERE seen_at < $1";

/// Returns all processes, ordered by name.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<Process>, StoreError> {
    read(&sql.rows(ALL, values![]).await?, process)
}

pub(crate) async fn put(sql: &mut dyn Transaction, row: &Process) -> Result<(), StoreError> {
    let values = values![row.name.as_str(), row.report.clone(), row.seen_at];
    put_one(sql.change(PUT, values).await, || format!("process {}", row.name))
}

pub(crate) async fn forget(sql: &mut dyn Transaction, before: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET, values![before]).await?;
    Ok(())
}

fn process(row: &Row) -> Result<Process, SqlError> {
    Ok(Process {
        name: row.get("name")?,
        report: row.get("report")?,
        seen_at: row.get("seen_at")?,
    })
}
