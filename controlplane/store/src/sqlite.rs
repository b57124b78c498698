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
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use sqlx::error::ErrorKind;
use sqlx::migrate::{MigrateError, Migration, MigrationType, Migrator};
use sqlx::query::Query;
use sqlx::sqlite::{
    Sqlite, SqliteArguments, SqliteConnectOptions, SqliteJournalMode, SqlitePool, SqlitePoolOptions, SqliteRow,
    SqliteSynchronous,
};
use sqlx::{AssertSqlSafe, Row as _, SqlSafeStr};

use crate::cache::Cache;
use crate::sql::{Engine, Fields, Kind, Row, SqlError, Transaction, Value};
use crate::store::{SqlStore, WORLD_TABLES};
use crate::{StoreError, counters};

/// Store of the control plane in an SQLite file.
pub type SqliteStore = SqlStore<SqliteEngine>;

/// Connections to an SQLite file.
#[derive(Debug)]
pub struct SqliteEngine {
    writer: SqlitePool,
    readers: SqlitePool,
}

/// Maximum number of concurrent read transactions. Further ones wait.
const READERS_MAX: u32 = 4;

/// Maximum time that a transaction waits for a connection, and for locks of other processes.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Migrations from an empty database to the current schema, in order. After the first release, their text never changes. Until then it may
/// change, and databases of earlier builds are refused. Numbers below 10 belong to such builds.
const MIGRATIONS: [(i64, &str, &str); 8] = [
    (10, "init", include_str!("../migrations/sqlite/0010_init.sql")),
    (
        11,
        "tenant spec",
        include_str!("../migrations/sqlite/0011_tenant_spec.sql"),
    ),
    (
        12,
        "tenant crashes",
        include_str!("../migrations/sqlite/0012_tenant_crashes.sql"),
    ),
    (
        13,
        "truncated streams",
        include_str!("../migrations/sqlite/0013_truncated_streams.sql"),
    ),
    (
        14,
        "gateway host",
        include_str!("../migrations/sqlite/0014_gateway_host.sql"),
    ),
    (15, "workflows", include_str!("../migrations/sqlite/0015_workflows.sql")),
    (16, "changes", include_str!("../migrations/sqlite/0016_changes.sql")),
    (17, "moves", include_str!("../migrations/sqlite/0017_moves.sql")),
];

/// Error when opening a database.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file cannot be created, or its permissions cannot be restricted to its owner.
    #[error("the database {} cannot be created or protected", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of the file system.
        #[source]
        source: io::Error,
    },
    /// The database was written by a newer program version.
    #[error(
        "the database {} has schema version {found}, but this program supports only up to {known}: start a newer version",
        path.display()
    )]
    Newer {
        /// Path of the file.
        path: PathBuf,
        /// Schema version of the database.
        found: i64,
        /// Newest schema version that this program supports.
        known: i64,
    },
    /// The database was written by an unreleased build, whose migration with this number was different.
    #[error(
        "the database {} was created by an unreleased build with a different schema version {found}: create a new database",
        path.display()
    )]
    Unreleased {
        /// Path of the file.
        path: PathBuf,
        /// Number of the migration that has changed since.
        found: i64,
    },
    /// The file is not a database, is damaged or locked by another process, or the disk fails.
    #[error("the database {} cannot be opened", path.display())]
    Unusable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the database.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl SqliteStore {
    /// Opens the database in this file, or creates it. Upgrades an older schema. Restricts the permissions of the file to its owner,
    /// because it contains keys.
    pub async fn open(path: &Path) -> Result<Self, OpenError> {
        protect(path).map_err(|source| OpenError::File {
            path: path.to_owned(),
            source,
        })?;
        let unusable = |source| OpenError::Unusable {
            path: path.to_owned(),
            source,
        };
        let options = options(path);
        let writer = pool(1, options.clone());
        let writer = writer.await.map_err(|error| unusable(error.into()))?;
        migrate(&writer).await.map_err(|error| {
            let known = MIGRATIONS.map(|(version, ..)| version).into_iter().max().unwrap_or(0);
            let path = path.to_owned();
            if let MigrateError::VersionMissing(found) = error
                && found > known
            {
                OpenError::Newer { path, found, known }
            } else if let MigrateError::VersionMissing(found) | MigrateError::VersionMismatch(found) = error {
                OpenError::Unreleased { path, found }
            } else {
                unusable(error.into())
            }
        })?;
        let readers = pool(READERS_MAX, options.pragma("query_only", "ON"));
        let readers = readers.await.map_err(|error| unusable(error.into()))?;
        let engine = SqliteEngine { writer, readers };
        let cache = Cache::default();
        Ok(Self { engine, cache })
    }

    /// Raises the generation above `generation`. Needed when an older copy of the database replaces a newer one: nodes that know
    /// generations of the newer database would otherwise refuse the desired states of this one.
    pub async fn outgrow(&self, generation: u64) -> Result<(), StoreError> {
        let mut transaction = self.engine.writing().await?;
        counters::outgrow(transaction.as_mut(), generation).await?;
        Ok(transaction.commit().await?)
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
        let begun = self.readers.begin_with("BEGIN").await.map_err(sql_error)?;
        Ok(Box::new(SqliteTransaction(begun)))
    }

    async fn writing(&self) -> Result<Box<dyn Transaction>, SqlError> {
        let begun = self.writer.begin_with("BEGIN IMMEDIATE").await.map_err(sql_error)?;
        Ok(Box::new(SqliteTransaction(begun)))
    }
}

struct SqliteTransaction(sqlx::Transaction<'static, Sqlite>);

#[async_trait]
impl Transaction for SqliteTransaction {
    async fn change(&mut self, sql: &'static str, values: Vec<Value>) -> Result<u64, SqlError> {
        let done = query(sql, values).execute(&mut *self.0).await.map_err(sql_error)?;
        Ok(done.rows_affected())
    }

    async fn rows(&mut self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Row>, SqlError> {
        let rows = query(sql, values).fetch_all(&mut *self.0).await.map_err(sql_error)?;
        Ok(rows.into_iter().map(Row::new).collect())
    }

    async fn commit(self: Box<Self>) -> Result<(), SqlError> {
        self.0.commit().await.map_err(sql_error)
    }
}

impl Fields for SqliteRow {
    fn field(&self, column: &str, kind: Kind) -> Result<Value, SqlError> {
        let value = match kind {
            Kind::Text => self.try_get(column).map(Value::Text),
            Kind::Number => self.try_get(column).map(Value::Number),
            Kind::Flag => self.try_get(column).map(Value::Flag),
            Kind::Bytes => self.try_get(column).map(Value::Bytes),
        };
        value.map_err(sql_error)
    }
}

fn query(sql: &'static str, values: Vec<Value>) -> Query<'static, Sqlite, SqliteArguments> {
    values.into_iter().fold(sqlx::query(sql), |query, value| match value {
        Value::Text(text) => query.bind(text),
        Value::Number(number) => query.bind(number),
        Value::Flag(flag) => query.bind(flag),
        Value::Bytes(bytes) => query.bind(bytes),
    })
}

fn sql_error(error: sqlx::Error) -> SqlError {
    let kind = error.as_database_error().map(sqlx::error::DatabaseError::kind);
    let error = Box::new(error);
    match kind {
        Some(ErrorKind::UniqueViolation) => SqlError::NotUnique(error),
        Some(ErrorKind::ForeignKeyViolation) => SqlError::ForeignKey(error),
        _ => SqlError::Failed(error),
    }
}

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

async fn migrate(writer: &SqlitePool) -> Result<(), MigrateError> {
    let migration = |(version, description, text): (i64, &'static str, &'static str)| {
        Migration::new(
            version,
            description.into(),
            MigrationType::Simple,
            text.into_sql_str(),
            false,
        )
    };
    let migrations = MIGRATIONS.map(migration);
    Migrator::with_migrations(migrations.into()).run(writer).await?;
    // Not part of a migration, because one that replaces a table would drop its triggers.
    let trigger = |table, event| {
        format!(
            "CREATE TRIGGER IF NOT EXISTS version_after_{event}_{table} AFTER {event} ON {table}
             BEGIN UPDATE counters SET value = value + 1 WHERE name = 'version'; END;"
        )
    };
    let triggers = WORLD_TABLES.map(|table| ["INSERT", "UPDATE", "DELETE"].map(|event| trigger(table, event)));
    // One transaction, so one sync.
    let triggers = format!("BEGIN; {} COMMIT;", triggers.concat().concat());
    sqlx::raw_sql(AssertSqlSafe(triggers)).execute(writer).await?;
    Ok(())
}

/// Creates the file if it does not exist, and restricts its permissions to the owner. SQLite uses the same permissions for the files beside
/// it.
fn protect(path: &Path) -> io::Result<()> {
    let mut create = OpenOptions::new();
    create.create(true).truncate(false).write(true).mode(0o600);
    let file = create.open(path)?;
    file.set_permissions(Permissions::from_mode(0o600))
}
