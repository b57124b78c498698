//! Counters: the generation of the desired states, the versions of the tables, and the next numbers of tenants and streams.

use std::collections::BTreeMap;

use tenure_types::Timeline;

use crate::sql::{Transaction, read, read_one, values};
use crate::{Counter, StoreError};

const GENERATION: &str = "generation";
const LOGGED_GENERATION: &str = "logged_generation";
const TENANT: &str = "tenant";
const STREAM: &str = "stream";

/// Numbers of tenants and of streams that each timeline skips. More than a platform uses between a backup and its recovery.
const NUMBERS_OF_TIMELINE: u64 = 1_000_000;

/// Generation, and the version of each table of the world, by its name.
pub(crate) type Versions = BTreeMap<String, u64>;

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

const VERSIONS: &str = "
SELECT name, value
FROM counters
WHERE name NOT IN ($1, $2)";

/// Returns the current generation of the desired states.
pub(crate) async fn generation(sql: &mut dyn Transaction) -> Result<u64, StoreError> {
    get(sql, GENERATION).await
}

/// Returns the generation with which the log was found to be ahead.
pub(crate) async fn logged_generation(sql: &mut dyn Transaction) -> Result<u64, StoreError> {
    get(sql, LOGGED_GENERATION).await
}

/// Raises that generation.
pub(crate) async fn put_logged_generation(sql: &mut dyn Transaction, generation: u64) -> Result<(), StoreError> {
    sql.change(RAISE, values![LOGGED_GENERATION, generation]).await?;
    Ok(())
}

/// Returns the versions, of which one changes with every change of the world.
pub(crate) async fn versions(sql: &mut dyn Transaction) -> Result<Versions, StoreError> {
    let rows = sql.rows(VERSIONS, values![TENANT, STREAM]).await?;
    Ok(read(&rows, |row| Ok((row.get("name")?, row.get("value")?)))?
        .into_iter()
        .collect())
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

/// Raises all counters above the values that earlier timelines may have reached.
pub(crate) async fn begin_timeline(sql: &mut dyn Transaction, timeline: Timeline) -> Result<(), StoreError> {
    sql.change(RAISE, values![GENERATION, timeline.first_generation()])
        .await?;
    for name in [TENANT, STREAM] {
        add(sql, name, NUMBERS_OF_TIMELINE).await?;
        // The copy may be older than timelines that were begun from it before.
        sql.change(RAISE, values![name, NUMBERS_OF_TIMELINE * u64::from(timeline.get())])
            .await?;
    }
    Ok(())
}

/// Allocates `count` consecutive numbers and returns the first.
pub(crate) async fn allocate(sql: &mut dyn Transaction, counter: Counter, count: u32) -> Result<u64, StoreError> {
    let name = match counter {
        Counter::Tenant => TENANT,
        Counter::Stream => STREAM,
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
