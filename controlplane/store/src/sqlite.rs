//! Store in an SQLite file, for a control plane with a single process.
//! Guarantees that committed changes survive a crash and a power loss, and that a file of a newer program version is not modified.
//! `sql` and the files of the tables define the contents.
//!
//! One connection writes, in transactions that begin by taking the write lock (BEGIN IMMEDIATE). A transaction that reads first and takes
//! the lock later would fail at once if another one had written in between. The other connections only read. In WAL mode, each read
//! transaction sees a consistent snapshot and does not block the writer.

use std::fs::{OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use sqlx::AssertSqlSafe;
use sqlx::sqlite::{Sqlite, SqliteConnectOptions, SqliteJournalMode, SqlitePool, SqlitePoolOptions, SqliteSynchronous};

use crate::StoreError;
use crate::open::{OpenError, SQLITE_MIGRATIONS, migrator};
use crate::sql::{Engine, Row, SqlError, Transaction, Value, conversions};
use crate::store::{SqlStore, WORLD_TABLES};

/// Store of the control plane in an SQLite file.
pub type SqliteStore = SqlStore<SqliteEngine>;

/// Connections to an SQLite file.
#[derive(Debug)]
pub struct SqliteEngine {
    writer: SqlitePool,
    pub(crate) readers: SqlitePool,
}

/// Maximum number of concurrent read transactions. Further ones wait.
const READERS_MAX: u32 = 4;

/// Maximum time that a transaction waits for a connection, and for locks of other processes.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl SqliteStore {
    /// Opens the database in this file, or creates it. Upgrades an older schema. Restricts the permissions of the file to its owner,
    /// because it contains keys.
    pub async fn open(path: &Path) -> Result<Self, OpenError> {
        let name = &path.display().to_string();
        protect(path).map_err(|error| OpenError::unusable(name, error))?;
        let unusable = |error| OpenError::unusable(name, error);
        let writer = pool(1, options(path)).await.map_err(unusable)?;
        let migrated = migrator(SQLITE_MIGRATIONS).run(&writer).await;
        migrated.map_err(|error| OpenError::not_migrated(name, SQLITE_MIGRATIONS, error))?;
        create_triggers(&writer).await.map_err(unusable)?;
        let readers = pool(READERS_MAX, options(path).pragma("query_only", "ON"));
        let readers = readers.await.map_err(unusable)?;
        Ok(Self::new(SqliteEngine { writer, readers }))
    }

    /// Writes a consistent copy of the database to a file, and replaces its content. Does not block writers.
    pub async fn copy_to(&self, path: &Path) -> Result<(), StoreError> {
        let emptied = protect(path).and_then(|()| std::fs::write(path, []));
        emptied.map_err(|error| SqlError::Failed(error.into()))?;
        // A connection of its own, because those of the readers may not write any file.
        let own = pool(1, (*self.engine.writer.connect_options()).clone());
        let own = own.await.map_err(SqlError::from)?;
        let copied = sqlx::query("VACUUM INTO $1")
            .bind(path.to_string_lossy())
            .execute(&own)
            .await;
        own.close().await;
        Ok(copied.map(drop).map_err(SqlError::from)?)
    }

    /// Waits for running transactions and closes the file.
    pub async fn close(&self) {
        self.engine.readers.close().await;
        self.engine.writer.close().await;
    }
}

#[async_trait]
impl Engine for SqliteEngine {
    async fn reading(&self) -> Result<Box<dyn Transaction>, SqlError> {
        let begun = self.readers.begin_with("BEGIN").await?;
        Ok(Box::new(SqliteTransaction(begun)))
    }

    async fn writing(&self) -> Result<Box<dyn Transaction>, SqlError> {
        let begun = self.writer.begin_with("BEGIN IMMEDIATE").await?;
        Ok(Box::new(SqliteTransaction(begun)))
    }
}

struct SqliteTransaction(sqlx::Transaction<'static, Sqlite>);

#[async_trait]
impl Transaction for SqliteTransaction {
    async fn change(&mut self, sql: &'static str, values: Vec<Value>) -> Result<u64, SqlError> {
        let done = query(sql, values).execute(&mut *self.0).await?;
        Ok(done.rows_affected())
    }

    async fn rows(&mut self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Row>, SqlError> {
        let rows = query(sql, values).fetch_all(&mut *self.0).await?;
        Ok(rows.into_iter().map(Row::new).collect())
    }

    async fn commit(self: Box<Self>) -> Result<(), SqlError> {
        Ok(self.0.commit().await?)
    }
}

conversions!(Sqlite, sqlx::sqlite::SqliteRow);

fn options(path: &Path) -> SqliteConnectOptions {
    SqliteConnectOptions::new()
        .filename(path)
        .journal_mode(SqliteJournalMode::Wal)
        // NORMAL could lose the latest commits in a power loss.
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(WAIT_MAX)
}

async fn pool(connections_max: u32, options: SqliteConnectOptions) -> Result<SqlitePool, sqlx::Error> {
    SqlitePoolOptions::new()
        .max_connections(connections_max)
        .acquire_timeout(WAIT_MAX)
        // Connections to a local file never become stale.
        .idle_timeout(None)
        .max_lifetime(None)
        .test_before_acquire(false)
        .connect_with(options)
        .await
}

/// Not part of a migration, because one that replaces a table would drop its triggers.
async fn create_triggers(writer: &SqlitePool) -> Result<(), sqlx::Error> {
    let trigger = |table, event| {
        format!(
            "DROP TRIGGER IF EXISTS version_after_{event}_{table};
             CREATE TRIGGER version_after_{event}_{table} AFTER {event} ON {table}
             BEGIN UPDATE counters SET value = value + 1 WHERE name = '{table}'; END;"
        )
    };
    let triggers = WORLD_TABLES
        .iter()
        .flat_map(|table| ["INSERT", "UPDATE", "DELETE"].map(|event| trigger(table, event)));
    // One transaction, so one sync.
    let triggers = format!("BEGIN IMMEDIATE; {} COMMIT;", String::from_iter(triggers));
    sqlx::raw_sql(AssertSqlSafe(triggers)).execute(writer).await.map(drop)
}

/// Creates the file if it does not exist, and restricts its permissions to the owner. SQLite uses the same permissions for the files beside
/// it.
fn protect(path: &Path) -> io::Result<()> {
    let mut create = OpenOptions::new();
    create.create(true).truncate(false).write(true).mode(0o600);
    let file = create.open(path)?;
    file.set_permissions(Permissions::from_mode(0o600))
}
