//! Databases for tests: SQLite, or a real PostgreSQL.
//! A test that uses [`TestStore`] runs on SQLite. [`rerun_on_postgres`] runs such tests once more, on one server for all of them.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "tests fail by panicking"
)]

use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection, SqliteConnection};
use tempfile::TempDir;
use tenure_control_model::{Change, Expect, Write};

use crate::contract::UnderTest;
pub use crate::contract::sample::tenant;
use crate::{PostgresStore, SqliteStore, Store};

/// Variable with the URL of the server on which [`TestStore`] creates its schemas.
const SERVER_VARIABLE: &str = "TENURE_TEST_POSTGRES";

/// User `nobody`, who runs the server for root, which PostgreSQL refuses.
const NOBODY: u32 = 65_534;

/// Empty database for one test.
pub struct TestStore {
    folder: TempDir,
    /// `None` for SQLite.
    url: Option<String>,
    store: Arc<dyn Store>,
}

impl TestStore {
    /// Creates the database.
    pub async fn new() -> Self {
        let (folder, mut url) = (tempfile::tempdir().unwrap(), std::env::var(SERVER_VARIABLE).ok());
        if let Some(url) = &mut url {
            let name = folder.path().file_name().unwrap().to_str().unwrap();
            let schema = format!("test_{}", name.trim_start_matches('.').to_lowercase());
            on_postgres(url, &format!("CREATE SCHEMA {schema}")).await;
            *url = format!("{url}&options=-csearch_path%3D{schema}");
        }
        let store = open(folder.path(), url.as_deref()).await;
        Self { folder, url, store }
    }

    /// Opens the same database once more, like another process.
    pub async fn open(&self) -> Arc<dyn Store> {
        open(self.folder.path(), self.url.as_deref()).await
    }

    /// Returns the file of the database, if that is SQLite.
    pub fn sqlite_path(&self) -> PathBuf {
        self.folder.path().join("control.db")
    }

    /// Runs SQL behind the back of the store.
    pub async fn by_hand(&self, sql: &'static str) {
        if let Some(url) = &self.url {
            return on_postgres(url, sql).await;
        }
        let url = format!("sqlite://{}", self.sqlite_path().display());
        SqliteConnection::connect(&url)
            .await
            .unwrap()
            .execute(sql)
            .await
            .unwrap();
    }
}

impl UnderTest for TestStore {
    fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.store)
    }

    async fn restart(&mut self) {
        self.store = self.open().await;
    }
}

async fn open(folder: &Path, url: Option<&str>) -> Arc<dyn Store> {
    match url {
        Some(url) => Arc::new(PostgresStore::open(url).await.unwrap()),
        None => Arc::new(SqliteStore::open(&folder.join("control.db")).await.unwrap()),
    }
}

async fn on_postgres(url: &str, sql: &str) {
    let mut connection = PgConnection::connect(url).await.unwrap();
    connection.execute(AssertSqlSafe(sql)).await.unwrap();
}

/// PostgreSQL server with a socket in a temporary folder, and no port. It stops when it is dropped, or when this process ends.
pub struct TestServer {
    folder: TempDir,
    programs: PathBuf,
    shell: Option<Child>,
}

impl TestServer {
    /// Starts a server. Returns `None`, with a message, if PostgreSQL is not installed.
    pub async fn start() -> Option<Self> {
        let debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut folders = debian
            .map(|version| version.path().join("bin"))
            .chain(std::env::split_paths(&path));
        let Some(programs) = folders.find(|folder| folder.join("initdb").exists()) else {
            assert!(
                std::env::var("CI").as_deref() != Ok("true"),
                "PostgreSQL is not installed"
            );
            eprintln!("skipped: PostgreSQL is not installed");
            return None;
        };
        let mut server = Self {
            folder: tempfile::tempdir().unwrap(),
            programs,
            shell: None,
        };
        if server.folder.path().metadata().unwrap().uid() == 0 {
            chown(server.folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let initdb =
            "exec \"$0/initdb\" --no-sync --auth trust --username tenure --encoding UTF8 --locale C.UTF-8 data";
        let created = server.shell(initdb).output().unwrap();
        assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
        server.restart().await;
        Some(server)
    }

    /// Returns the URL of its database.
    pub fn url(&self) -> String {
        format!("postgres:///postgres?user=tenure&host={}", self.folder.path().display())
    }

    /// Ends the server at once, like a crash.
    pub fn stop(&mut self) {
        // Closes the shell's input first.
        self.shell.take().map(|mut shell| shell.wait());
    }

    /// Starts the server with its data, and waits until it answers.
    pub async fn restart(&mut self) {
        self.stop();
        let run = "\"$0/postgres\" -D data -k \"$PWD\" -h '' -c fsync=off >log 2>&1 & read _; kill -QUIT $!; wait";
        self.shell = Some(self.shell(run).stdin(Stdio::piped()).spawn().unwrap());
        for _ in 0..3000 {
            if PgConnection::connect(&self.url()).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!(
            "PostgreSQL did not start: {:?}",
            std::fs::read_to_string(self.folder.path().join("log"))
        );
    }

    fn shell(&self, script: &str) -> Command {
        let (mut shell, owner) = (Command::new("sh"), self.folder.path().metadata().unwrap());
        shell
            .args(["-c", script])
            .arg(&self.programs)
            .current_dir(self.folder.path());
        shell.env_clear().uid(owner.uid()).gid(owner.gid());
        shell
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs the tests of this program that these arguments select, on PostgreSQL. They must not select the caller.
pub async fn rerun_on_postgres(arguments: &[&str]) {
    let Some(server) = TestServer::start().await else {
        return;
    };
    let mut tests = Command::new(std::env::current_exe().unwrap());
    let output = tests
        .args(arguments)
        .env(SERVER_VARIABLE, server.url())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !printed.contains(" 0 passed"), "{printed}");
}

/// Returns the change that adds a tenant.
pub fn new_tenant(number: u32) -> Change {
    Write::PutTenant(tenant(number.into()), Expect::Absent).into()
}
