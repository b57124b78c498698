//! Recovery in progress, and the desired states that nodes have returned for it.

use tenure_control_model::{Recalled, Recovery};

use crate::StoreError;
use crate::sql::{Transaction, read, read_one, values};

const GET: &str = "
SELECT generation, at, abandons_missing
FROM recovery";

const PUT: &str = "
INSERT INTO recovery (number, generation, at, abandons_missing)
VALUES (1, $1, $2, $3)
ON CONFLICT (number) DO UPDATE
SET
    generation = excluded.generation,
    at = excluded.at,
    abandons_missing = excluded.abandons_missing";

const DELETE: &str = "
DELETE FROM recovery";

const RECALLED: &str = "
SELECT node, desired
FROM recalled";

const PUT_RECALLED: &str = "
INSERT INTO recalled (node, recovery, desired)
SELECT $1, number, $2
FROM recovery
WHERE number = 1
ON CONFLICT (node) DO UPDATE
SET desired = excluded.desired";

pub(crate) async fn get(sql: &mut dyn Transaction) -> Result<Option<Recovery>, StoreError> {
    read_one(&sql.rows(GET, values![]).await?, |row| {
        Ok(Recovery {
            generation: row.get("generation")?,
            at: row.get("at")?,
            abandons_missing: row.get("abandons_missing")?,
        })
    })
}

pub(crate) async fn put(sql: &mut dyn Transaction, recovery: Option<Recovery>) -> Result<(), StoreError> {
    match recovery {
        Some(row) => {
            sql.change(PUT, values![row.generation, row.at, row.abandons_missing])
                .await?
        }
        None => sql.change(DELETE, values![]).await?,
    };
    Ok(())
}

/// Returns the recalled states, ordered by node.
pub(crate) async fn recalled(sql: &mut dyn Transaction) -> Result<Vec<Recalled>, StoreError> {
    let mut recalled = read(&sql.rows(RECALLED, values![]).await?, |row| {
        let (node, desired) = (row.get("node")?, row.get::<Vec<u8>>("desired")?.into());
        Ok(Recalled { node, desired })
    })?;
    recalled.sort_by_key(|row| row.node);
    Ok(recalled)
}

pub(crate) async fn put_recalled(sql: &mut dyn Transaction, row: &Recalled) -> Result<(), StoreError> {
    sql.change(PUT_RECALLED, values![row.node, row.desired.to_vec()])
        .await?;
    Ok(())
}
