//! Counters: the generation of the desired states, the version of the database, and the next numbers of tenants and streams.

use crate::sql::{Transaction, read_one, values};
use crate::{Counter, StoreError};

const GENERATION: &str = "generation";
const VERSION: &str = "version";

const ADD: &str = "
UPDATE counters
SET value = value + $2
WHERE name = $1
RETURNING value";

const RAISE: &str = "
UPDATE counters
SET value = $2
WHERE name = $1 AND value < $2";

const READ: &str = "
SELECT value
FROM counters
WHERE name = $1";

/// Returns the current generation of the desired states.
pub(crate) async fn generation(sql: &mut dyn Transaction) -> Result<u64, StoreError> {
    get(sql, GENERATION).await
}

/// Returns the version of the database, which grows with every change of the world.
pub(crate) async fn version(sql: &mut dyn Transaction) -> Result<u64, StoreError> {
    get(sql, VERSION).await
}

/// Fails unless this is the current generation. Within a change, that is the generation before it, since the next one begins after all rows
/// are written.
pub(crate) async fn expect_generation(sql: &mut dyn Transaction, expected: u64) -> Result<(), StoreError> {
    if generation(sql).await? == expected {
        return Ok(());
    }
    let row = format!("the desired state of generation {expected}");
    Err(StoreError::Conflict { row })
}

/// Begins the next generation and returns it.
pub(crate) async fn next_generation(sql: &mut dyn Transaction) -> Result<u64, StoreError> {
    add(sql, GENERATION, 1).await
}

/// Raises the generation above this one. Does nothing if it is higher already.
pub(crate) async fn outgrow(sql: &mut dyn Transaction, generation: u64) -> Result<(), StoreError> {
    let next = generation.saturating_add(1);
    sql.change(RAISE, values![GENERATION, next]).await?;
    // The only change of the world that has no trigger.
    add(sql, VERSION, 1).await.map(drop)
}

/// Allocates `count` consecutive numbers and returns the first.
pub(crate) async fn allocate(sql: &mut dyn Transaction, counter: Counter, count: u32) -> Result<u64, StoreError> {
    let name = match counter {
        Counter::Tenant => "tenant",
        Counter::Stream => "stream",
    };
    let next = add(sql, name, u64::from(count)).await?;
    Ok(next.saturating_sub(u64::from(count)))
}

/// Adds to a counter and returns its new value. The rows of all counters were created by a migration.
async fn add(sql: &mut dyn Transaction, name: &str, count: u64) -> Result<u64, StoreError> {
    let rows = sql.rows(ADD, values![name, count]).await?;
    Ok(read_one(&rows, |row| row.get("value"))?.unwrap_or_default())
}

async fn get(sql: &mut dyn Transaction, name: &str) -> Result<u64, StoreError> {
    let rows = sql.rows(READ, values![name]).await?;
    Ok(read_one(&rows, |row| row.get("value"))?.unwrap_or_default())
}
