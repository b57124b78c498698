//! Store in PostgreSQL, for any number of control planes.
//! Guarantees that writers take turns as in SQLite, that every call ends in bounded time even if the server is lost without notice, and
//! that a frozen process blocks the others for at most two seconds. `sql` and the files of the tables define the contents.
//!
//! A writer begins by locking one row, and then reads what is committed. A reader sees one snapshot. The pool of sqlx is not used: it waits
//! without a deadline for a connection that is returned, and may keep one whose BEGIN was cancelled.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode, Postgres};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::open::{OpenError, POSTGRES_MIGRATIONS, migrator};
use crate::sql::{Engine, Fields, Kind, Row, SqlError, Transaction, Value, conversions};
use crate::store::SqlStore;
use crate::{SqliteStore, StoreError};

/// Store of the control plane in PostgreSQL.
pub type PostgresStore = SqlStore<PostgresEngine>;

/// Maximum number of concurrent read transactions. Further ones wait.
const READERS_MAX: usize = 8;

/// Timeout for beginning a transaction, and for each of its statements.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// All tables, each after those that it refers to. The counters are last, because triggers change them.
const TABLES: &str = "platform gateway tenants clusters nodes node_reports report_pages shards replicas plugins plugin_modules attachments \
    snapshotters object_store saved_streams snapshots removals operations locks api_keys failovers events audit_log remembered control_planes \
    recovery recalled authorities identities join_tokens processes usage_streams usage usage_sweep plugin_logs sign_ins \
    resting_ports counters";

/// Parameters that a URL may have.
const PARAMETERS: &str = "sslmode, sslrootcert, sslcert, sslkey, host, hostaddr, port, dbname, user, password, options";

const BEGIN_READING: &str = "
BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
SET LOCAL idle_in_transaction_session_timeout = '30s';
SET LOCAL statement_timeout = '5s'";

const BEGIN_WRITING: &str = "
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL idle_in_transaction_session_timeout = '2s';
SET LOCAL lock_timeout = '5s';
SELECT FROM counters WHERE name = 'generation' FOR UPDATE";

/// Connections to a PostgreSQL server.
pub struct PostgresEngine {
    writer: Arc<Pool>,
    readers: Arc<Pool>,
}

struct Pool {
    options: PgConnectOptions,
    permits: Arc<Semaphore>,
    /// Connections without a transaction.
    idle: Mutex<Vec<PgConnection>>,
}

struct PostgresTransaction {
    /// `None` while a statement runs, so that the connection is closed if the statement is cancelled or gets no answer.
    connection: Option<PgConnection>,
    pool: Arc<Pool>,
    permit: Option<OwnedSemaphorePermit>,
}

impl PostgresStore {
    /// Opens the database with this URL. Creates the tables, or upgrades an older schema. The URL has the form of libpq, and a password may
    /// also be in `PGPASSWORD` or `~/.pgpass`.
    pub async fn open(url: &str) -> Result<Self, OpenError> {
        let options = parsed(url).map_err(|error| OpenError::unusable("with this URL", error))?;
        let options = options.application_name("tenure").disable_statement_logging();
        let (host, port) = (options.get_host(), options.get_port());
        let name = &format!(
            "{host}:{port}/{}",
            options.get_database().unwrap_or(options.get_username())
        );
        let connection = timeout(WAIT_MAX, options.connect())
            .await
            .map_err(|late| OpenError::unusable(name, late))?;
        // As text, because its message repeats that of its source.
        let mut connection = connection.map_err(|error| OpenError::unusable(name, error.to_string()))?;
        // Takes a lock, so several processes may start at once.
        let migrated = migrator(POSTGRES_MIGRATIONS).run(&mut connection).await;
        migrated.map_err(|error| OpenError::not_migrated(name, POSTGRES_MIGRATIONS, error))?;
        let pool = |connections_max, idle| {
            let (options, permits) = (options.clone(), Arc::new(Semaphore::new(connections_max)));
            Arc::new(Pool { options, permits, idle })
        };
        let (writer, readers) = (pool(1, vec![connection].into()), pool(READERS_MAX, Mutex::default()));
        Ok(Self::new(PostgresEngine { writer, readers }))
    }

    /// Replaces all rows with those of an SQLite database that nobody writes, completely or not at all.
    pub async fn import(&self, source: &SqliteStore) -> Result<(), StoreError> {
        Ok(self.copy_tables(source).await?)
    }

    async fn copy_tables(&self, source: &SqliteStore) -> Result<(), SqlError> {
        let mut target = self.engine.writer.begin(BEGIN_WRITING).await?;
        target
            .execute(format!("TRUNCATE {}", TABLES.replace(' ', ", ")), Vec::new())
            .await?;
        for table in TABLES.split(' ') {
            let columns = sqlx::query_as("SELECT name, type FROM pragma_table_info($1)").bind(table);
            let columns: Vec<(String, String)> = columns.fetch_all(&source.engine.readers).await?;
            let names = Vec::from_iter(columns.iter().map(|(name, _)| name.as_str())).join(", ");
            let numbers = Vec::from_iter((1..=columns.len()).map(|number| format!("${number}"))).join(", ");
            let mut rows = sqlx::query(AssertSqlSafe(format!("SELECT * FROM {table}"))).fetch(&source.engine.readers);
            while let Some(row) = rows.try_next().await? {
                let values = columns
                    .iter()
                    .map(|(name, declared)| row.field(name, kind_of(declared)));
                let insert = format!("INSERT INTO {table} ({names}) VALUES ({numbers})");
                target.execute(insert, values.collect::<Result<_, _>>()?).await?;
            }
        }
        target.end("COMMIT").await
    }
}

#[async_trait]
impl Engine for PostgresEngine {
    async fn reading(&self) -> Result<Box<dyn Transaction>, SqlError> {
        Ok(Box::new(self.readers.begin(BEGIN_READING).await?))
    }

    async fn writing(&self) -> Result<Box<dyn Transaction>, SqlError> {
        Ok(Box::new(self.writer.begin(BEGIN_WRITING).await?))
    }
}

impl Pool {
    async fn begin(self: &Arc<Self>, begin: &'static str) -> Result<PostgresTransaction, SqlError> {
        bounded(async {
            let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
            // The idle connections share their fate: after a restart of the server all fail, and after its loss all hang.
            let idle = self.idle().pop();
            let mut begun = None;
            if let Some(mut connection) = idle {
                match timeout(WAIT_MAX * 3 / 4, connection.execute(begin)).await {
                    Ok(Ok(_)) => begun = Some(connection),
                    Ok(Err(_)) | Err(_) => self.idle().clear(),
                }
            }
            if begun.is_none() {
                begun.insert(self.options.connect().await?).execute(begin).await?;
            }
            Ok(PostgresTransaction {
                connection: begun,
                pool: Arc::clone(self),
                permit,
            })
        })
        .await
    }

    fn idle(&self) -> MutexGuard<'_, Vec<PgConnection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PostgresTransaction {
    fn take(&mut self) -> Result<PgConnection, SqlError> {
        self.connection
            .take()
            .ok_or_else(|| SqlError::Failed("the connection was lost".into()))
    }

    async fn execute(&mut self, sql: String, values: Vec<Value>) -> Result<u64, SqlError> {
        let mut connection = self.take()?;
        let done = bounded(async { Ok(query(AssertSqlSafe(sql), values).execute(&mut connection).await) }).await?;
        self.connection = Some(connection);
        Ok(done?.rows_affected())
    }

    async fn end(&mut self, end: &'static str) -> Result<(), SqlError> {
        let mut connection = self.take()?;
        bounded(connection.execute(end)).await?;
        self.pool.idle().push(connection);
        Ok(())
    }
}

#[async_trait]
impl Transaction for PostgresTransaction {
    async fn change(&mut self, sql: &'static str, values: Vec<Value>) -> Result<u64, SqlError> {
        self.execute(sql.to_owned(), values).await
    }

    async fn rows(&mut self, sql: &'static str, values: Vec<Value>) -> Result<Vec<Row>, SqlError> {
        let mut connection = self.take()?;
        let rows = bounded(query(sql, values).fetch_all(&mut connection)).await?;
        self.connection = Some(connection);
        Ok(rows.into_iter().map(Row::new).collect())
    }

    async fn commit(mut self: Box<Self>) -> Result<(), SqlError> {
        self.end("COMMIT").await
    }
}

impl Drop for PostgresTransaction {
    /// Rolls back in the background, so that the connection can be used again.
    fn drop(&mut self) {
        let (pool, permit) = (Arc::clone(&self.pool), self.permit.take());
        if let (Some(mut connection), Ok(runtime)) = (self.connection.take(), Handle::try_current()) {
            runtime.spawn(async move {
                if bounded(connection.execute("ROLLBACK")).await.is_ok() {
                    pool.idle().push(connection);
                }
                drop(permit);
            });
        }
    }
}

conversions!(Postgres, sqlx::postgres::PgRow);

/// Parses a URL. sqlx would ignore a misspelled parameter, and an authority with `sslmode=require`, which libpq checks.
fn parsed(url: &str) -> Result<PgConnectOptions, String> {
    let parameters = url.split_once('?').into_iter().flat_map(|(_, query)| query.split('&'));
    let names = Vec::from_iter(parameters.map(|parameter| parameter.split('=').next().unwrap_or_default()));
    // The unknown one is not shown: it may be a part of a password.
    if !names
        .iter()
        .all(|name| PARAMETERS.split(", ").any(|known| known == *name))
    {
        return Err(format!("it has an unknown parameter; these are known: {PARAMETERS}"));
    }
    let options: PgConnectOptions = url.parse().map_err(|error: sqlx::Error| error.to_string())?;
    let is_to_verify = matches!(options.get_ssl_mode(), PgSslMode::Require) && names.contains(&"sslrootcert");
    Ok(if is_to_verify {
        options.ssl_mode(PgSslMode::VerifyCa)
    } else {
        options
    })
}

fn kind_of(declared: &str) -> Kind {
    match declared {
        "BIGINT" => Kind::Number,
        "BOOLEAN" => Kind::Flag,
        "BLOB" => Kind::Bytes,
        _ => Kind::Text,
    }
}

async fn bounded<T>(call: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, SqlError> {
    let late = |_| SqlError::Failed(format!("PostgreSQL did not answer within {WAIT_MAX:?}").into());
    Ok(timeout(WAIT_MAX, call).await.map_err(late)??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_mistake_in_a_url_turns_the_check_of_the_server_off() {
        assert!(
            parsed("postgres://db/tenure?sslmod=verify-full")
                .unwrap_err()
                .contains("unknown parameter")
        );
        let options = parsed("postgres://db/tenure?sslmode=require&sslrootcert=ca.pem").unwrap();
        assert!(matches!(options.get_ssl_mode(), PgSslMode::VerifyCa));
    }

    #[tokio::test]
    async fn both_databases_have_the_same_tables_and_columns() {
        let Some(server) = crate::testing::TestServer::start().await else {
            return;
        };
        let folder = tempfile::tempdir().unwrap();
        let sqlite = SqliteStore::open(&folder.path().join("a.sqlite")).await.unwrap();
        let of_sqlite = "SELECT t.name, c.name, c.\"notnull\" FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table'";
        let mut of_sqlite: Vec<(String, String, bool)> = sqlx::query_as(of_sqlite)
            .fetch_all(&sqlite.engine.readers)
            .await
            .unwrap();
        let postgres = PostgresStore::open(&server.url()).await.unwrap();
        let of_postgres =
            "SELECT table_name::TEXT, column_name::TEXT, is_nullable = 'NO' FROM information_schema.columns
                           WHERE table_schema = 'public' AND (data_type <> 'text' OR collation_name = 'C')";
        let mut connection = postgres.engine.writer.options.connect().await.unwrap();
        let mut of_postgres: Vec<(String, String, bool)> =
            sqlx::query_as(of_postgres).fetch_all(&mut connection).await.unwrap();
        for columns in [&mut of_sqlite, &mut of_postgres] {
            columns.retain(|(table, ..)| table != "_sqlx_migrations");
            columns.sort();
        }
        assert_eq!(of_sqlite, of_postgres);
        assert!(
            of_sqlite
                .iter()
                .all(|(table, ..)| TABLES.split(' ').any(|imported| imported == table))
        );
    }
}
