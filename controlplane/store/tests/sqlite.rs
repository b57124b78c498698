//! Runs the contract suite against SQLite with a real file, and tests what only SQLite has: permissions, migrations and crash safety of the
//! file.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection};
use tenure_control_model::{Change, Expect, Revision, Tenant, TenantKey, Write};
use tenure_control_store::contract::UnderTest;
use tenure_control_store::{Counter, OpenError, SqliteStore, Store};
use tenure_types::{TenantId, TenantSpec, WallTime};

tenure_control_store::store_contract!(run, SqliteFile::new().await);

/// Store in a temporary folder.
struct SqliteFile {
    folder: tempfile::TempDir,
    store: Arc<SqliteStore>,
}

impl SqliteFile {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = SqliteStore::open(&folder.path().join("control.db")).await.unwrap();
        Self {
            folder,
            store: Arc::new(store),
        }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("control.db")
    }
}

impl UnderTest for SqliteFile {
    fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.store) as Arc<dyn Store>
    }

    async fn restart(&mut self) {
        self.store.close().await;
        self.store = Arc::new(SqliteStore::open(&self.path()).await.unwrap());
    }
}

#[test]
fn only_the_owner_can_read_a_database() {
    run(async {
        let under_test = SqliteFile::new().await;
        under_test.store.allocate(Counter::Stream, 1).await.unwrap();
        let mode = |name: &str| {
            let file = under_test.folder.path().join(name).metadata();
            file.unwrap().permissions().mode() & 0o777
        };
        for name in ["control.db", "control.db-wal", "control.db-shm"] {
            assert_eq!(mode(name), 0o600, "{name}");
        }
    });
}

#[test]
fn an_accepted_older_copy_continues_after_the_newest_known_generation() {
    run(async {
        let under_test = SqliteFile::new().await;
        let store = &under_test.store;
        for (known, generation) in [(9, 10), (9, 10), (4, 10)] {
            store.outgrow(known).await.unwrap();
            assert_eq!(store.world().await.unwrap().generation, generation, "after {known}");
        }
    });
}

#[test]
fn opening_a_database_restricts_its_permissions() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("control.db");
        std::fs::write(&path, b"").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        SqliteStore::open(&path).await.unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    });
}

#[test]
fn a_file_that_cannot_be_opened_is_refused_with_the_reason() {
    run(async {
        let folder = tempfile::tempdir().unwrap();
        let nowhere = folder.path().join("none").join("control.db");
        let error = SqliteStore::open(&nowhere).await.unwrap_err();
        assert!(matches!(error, OpenError::File { .. }), "{error:?}");
        assert!(
            error.to_string().contains("none/control.db cannot be created"),
            "{error}"
        );
        let invalid = folder.path().join("invalid.db");
        std::fs::write(&invalid, "this is no database".repeat(100)).unwrap();
        let error = SqliteStore::open(&invalid).await.unwrap_err();
        assert!(matches!(error, OpenError::Unusable { .. }), "{error:?}");
        assert_eq!(
            std::fs::read_to_string(&invalid).unwrap(),
            "this is no database".repeat(100)
        );
    });
}

#[test]
fn a_database_of_a_newer_program_is_not_modified() {
    run(async {
        let under_test = SqliteFile::new().await;
        under_test.store.close().await;
        let options = SqliteConnectOptions::new().filename(under_test.path());
        let mut connection = options.connect().await.unwrap();
        let migration = "
INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
VALUES (999, 'of tomorrow', TRUE, x'00', 0)";
        sqlx::query(migration).execute(&mut connection).await.unwrap();
        connection.close().await.unwrap();
        let error = SqliteStore::open(&under_test.path()).await.unwrap_err();
        let sentence =
            "control.db has schema version 999, but this program supports only up to 14: start a newer version";
        assert!(error.to_string().ends_with(sentence), "{error}");
    });
}

#[test]
fn a_database_of_an_unreleased_build_is_refused_and_not_modified() {
    run(async {
        let under_test = SqliteFile::new().await;
        under_test.store.close().await;
        let options = SqliteConnectOptions::new().filename(under_test.path());
        let mut connection = options.connect().await.unwrap();
        for (edit, version) in [
            ("UPDATE _sqlx_migrations SET checksum = x'00'", 10),
            ("UPDATE _sqlx_migrations SET version = 9 WHERE version = 10", 9),
        ] {
            sqlx::query(edit).execute(&mut connection).await.unwrap();
            let error = SqliteStore::open(&under_test.path()).await.unwrap_err();
            let expected = format!(
                "was created by an unreleased build with a different schema version {version}: create a new database"
            );
            assert!(error.to_string().ends_with(&expected), "{error}");
        }
    });
}

#[test]
fn tenants_of_an_older_database_get_the_default_settings() {
    run(async {
        let under_test = SqliteFile::new().await;
        under_test.store.close().await;
        let options = SqliteConnectOptions::new().filename(under_test.path());
        let mut connection = options.connect().await.unwrap();
        let downgrade = "
DELETE FROM _sqlx_migrations WHERE version >= 11;
ALTER TABLE gateway RENAME COLUMN host TO shared_host;
ALTER TABLE saved_streams DROP COLUMN is_truncated;
ALTER TABLE tenants DROP COLUMN crashes;
ALTER TABLE tenants DROP COLUMN spec;
INSERT INTO tenants VALUES ('ten_00000000000000000000000000000001', 1, 'demo', 0, 1)";
        sqlx::query(downgrade).execute(&mut connection).await.unwrap();
        let store = SqliteStore::open(&under_test.path()).await.unwrap();
        assert_eq!(store.world().await.unwrap().tenants[0].spec, TenantSpec::default());
    });
}

/// The lock may belong to a backup or to a shell.
#[test]
fn a_lock_of_another_process_blocks_writes_but_not_reads() {
    run(async {
        let under_test = SqliteFile::new().await;
        let store = &under_test.store;
        let options = SqliteConnectOptions::new().filename(under_test.path());
        let mut other = options.connect().await.unwrap();
        let writing = other.begin_with("BEGIN IMMEDIATE").await.unwrap();
        let reads = futures::future::join_all((0..16).map(|_| store.world()));
        let mut write = Box::pin(store.allocate(Counter::Stream, 1));
        let first = futures::future::select(&mut write, Box::pin(reads)).await;
        let futures::future::Either::Right((worlds, _)) = first else {
            panic!("the write did not wait for the lock");
        };
        assert!(worlds.iter().all(Result::is_ok));
        writing.commit().await.unwrap();
        assert_eq!(write.await.unwrap(), 1);
    });
}

/// Copies the files as a process would leave them if it were killed now.
fn crash_copy(of: &Path, to: &Path) {
    for suffix in ["", "-wal", "-shm"] {
        let with_suffix = |path: &Path| PathBuf::from(format!("{}{suffix}", path.display()));
        std::fs::copy(with_suffix(of), with_suffix(to)).unwrap();
    }
}

#[test]
fn answered_changes_survive_a_kill() {
    run(async {
        let under_test = SqliteFile::new().await;
        for number in 1..20 {
            assert_eq!(under_test.store.allocate(Counter::Tenant, 1).await.unwrap(), number);
            let copy = under_test.folder.path().join(format!("copy-{number}.db"));
            crash_copy(&under_test.path(), &copy);
            let after = SqliteStore::open(&copy).await.unwrap();
            assert_eq!(after.allocate(Counter::Tenant, 1).await.unwrap(), number + 1);
            after.close().await;
        }
    });
}

#[test]
fn a_kill_during_a_change_leaves_all_of_it_or_nothing() {
    run(async {
        let under_test = SqliteFile::new().await;
        let store = &under_test.store;
        let (mut none, mut some) = (0, 0);
        for number in 1..60_u32 {
            let row = |half: u32| Tenant {
                spec: TenantSpec::default(),
                crashes: Vec::new(),
                id: TenantKey::new(u128::from(number * 2 + half)),
                number: TenantId::new(u64::from(number * 2 + half)),
                name: format!("tenant-{number}-{half}").parse().unwrap(),
                created_at: WallTime::from_unix_millis(0),
                revision: Revision::FIRST,
            };
            let change = Change::default()
                .with(Write::PutTenant(row(0), Expect::Absent))
                .with(Write::PutTenant(row(1), Expect::Absent));
            let copy = under_test.folder.path().join(format!("copy-{number}.db"));
            let kill = async {
                for _ in 0..number * number / 4 {
                    tokio::task::yield_now().await;
                }
                crash_copy(&under_test.path(), &copy);
            };
            let (applied, ()) = tokio::join!(store.apply(change), kill);
            applied.unwrap();
            let after = SqliteStore::open(&copy).await.unwrap();
            let found = |half| {
                let (after, row) = (&after, row(half));
                async move { after.tenant(&row.name).await.unwrap().is_some() }
            };
            let halves = (found(0).await, found(1).await);
            assert_eq!(halves.0, halves.1, "half of change {number}");
            if halves.0 {
                some += 1
            } else {
                none += 1
            }
            after.close().await;
        }
        eprintln!("{none} changes were missing after the kill, {some} were complete");
    });
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(test);
}
