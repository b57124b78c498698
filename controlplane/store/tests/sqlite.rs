//! Tests of what only SQLite has: permissions, migrations and crash safety of the file.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sqlx::migrate::{Migration, MigrationType, Migrator};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{ConnectOptions, Connection, SqlSafeStr};
use tenure_control_model::{Change, Expect, Operation, OperationId, Write};
use tenure_control_store::testing::{new_tenant, tenant};
use tenure_control_store::{Counter, OpenError, SqliteStore, Store};
use tenure_types::TenantSpec;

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

#[tokio::test(flavor = "multi_thread")]
async fn only_the_owner_can_read_a_database() {
    let under_test = SqliteFile::new().await;
    under_test.store.allocate(Counter::Stream, 1).await.unwrap();
    let mode = |name: &str| {
        let file = under_test.folder.path().join(name).metadata();
        file.unwrap().permissions().mode() & 0o777
    };
    for name in ["control.db", "control.db-wal", "control.db-shm"] {
        assert_eq!(mode(name), 0o600, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn opening_a_database_restricts_its_permissions() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("control.db");
    std::fs::write(&path, b"").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    SqliteStore::open(&path).await.unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_cannot_be_opened_is_refused_with_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let nowhere = folder.path().join("none").join("control.db");
    let error = SqliteStore::open(&nowhere).await.unwrap_err();
    assert!(matches!(error, OpenError::Unusable { .. }), "{error:?}");
    assert!(
        error.to_string().contains("none/control.db cannot be opened"),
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
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_a_newer_program_is_not_modified() {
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
    let sentence = "control.db has schema version 999, but this program supports only up to ";
    let text = error.to_string();
    assert!(
        text.contains(sentence) && text.ends_with(": start a newer version"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_an_unreleased_build_is_refused_and_not_modified() {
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
}

/// Opens a database of schema version 10 with these rows.
async fn upgraded(folder: &Path, rows: &'static str) -> SqliteStore {
    let path = folder.join("control.db");
    let options = SqliteConnectOptions::new().filename(&path).create_if_missing(true);
    let mut connection = options.connect().await.unwrap();
    let init = include_str!("../migrations/sqlite/0010_init.sql").into_sql_str();
    let init = Migration::new(10, "init".into(), MigrationType::Simple, init, false);
    Migrator::with_migrations(vec![init])
        .run(&mut connection)
        .await
        .unwrap();
    sqlx::query(rows).execute(&mut connection).await.unwrap();
    SqliteStore::open(&path).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_of_an_older_database_get_the_default_settings_and_keep_all_their_backups() {
    let folder = tempfile::tempdir().unwrap();
    let rows = "INSERT INTO tenants VALUES ('ten_00000000000000000000000000000001', 1, 'demo', 0, 1)";
    let store = upgraded(folder.path(), rows).await;
    let expected = TenantSpec {
        stored_bytes_max: tenure_types::Quota::StoredBytes.unlimited(),
        ..TenantSpec::default()
    };
    assert_eq!(store.world().await.unwrap().tenants[0].spec, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn operations_of_an_older_database_keep_their_parameters_and_locks() {
    let folder = tempfile::tempdir().unwrap();
    let rows = r#"
INSERT INTO tenants VALUES ('ten_00000000000000000000000000000001', 1, 'demo', 0, 1);
WITH old (number, kind, shard, node, plugin, version, generation, begun_from) AS (VALUES
    (1, 'failover', 'shd_x', 2, NULL, NULL, NULL, NULL),
    (2, 'attach-plugin', NULL, NULL, 'gdsf', '1.0.0', 7, NULL),
    (3, 'create-snapshots', NULL, NULL, NULL, NULL, NULL, 9),
    (4, 'verify-log', NULL, NULL, NULL, NULL, NULL, NULL)
)
INSERT INTO operations
SELECT
    printf('op_%032x', number), iif(number < 4, printf('ten_%032x', 1), NULL), iif(number < 4, printf('clu_%032x', number), NULL),
    kind, shard, node, plugin, version, generation, begun_from, 'running', '{"format":1,"items":[]}', NULL, NULL, 0, NULL, 1
FROM old"#;
    let store = upgraded(folder.path(), rows).await;
    let world = store.world().await.unwrap();
    let show = |row: &Operation| format!("{} | {} | {}", row.parameters, row.target, row.locks[0].0);
    let shown = world
        .operations
        .iter()
        .map(|row| show(row).replace(&"0".repeat(31), ""));
    let expected = [
        r#"{"shard":"shd_x","to":2} | demo/clu_1/shd_x to data-2 | cluster/clu_1"#,
        r#"{"name":"gdsf","version":"1.0.0","generation":7} | demo/clu_2: gdsf@1.0.0 | cluster/clu_2"#,
        r#"{"begun_from":9} | demo/clu_3 | snapshots/clu_3"#,
        "{} | all log groups | verify-log",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
    let mut second = world.operations[0].clone();
    second.id = OperationId::new(5);
    let refused = store.apply(Write::PutOperation(second, Expect::Absent).into()).await;
    assert!(refused.unwrap_err().to_string().starts_with("lock cluster/"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_all_changes_and_replaces_an_earlier_one() {
    let under_test = SqliteFile::new().await;
    let (store, copy) = (&under_test.store, under_test.folder.path().join("copy"));
    for number in 1..=2 {
        store.apply(new_tenant(number)).await.unwrap();
        store.copy_to(&copy).await.unwrap();
    }
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(
        SqliteStore::open(&copy).await.unwrap().world().await.unwrap(),
        store.world().await.unwrap()
    );
    assert_eq!(store.changes_to_back_up(), 2);
}

/// The lock may belong to a backup or to a shell.
#[tokio::test(flavor = "multi_thread")]
async fn a_lock_of_another_process_blocks_writes_but_not_reads() {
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
}

/// Copies the files as a process would leave them if it were killed now.
fn crash_copy(of: &Path, to: &Path) {
    for suffix in ["", "-wal", "-shm"] {
        let with_suffix = |path: &Path| PathBuf::from(format!("{}{suffix}", path.display()));
        std::fs::copy(with_suffix(of), with_suffix(to)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answered_changes_survive_a_kill() {
    let under_test = SqliteFile::new().await;
    for number in 1..20 {
        assert_eq!(under_test.store.allocate(Counter::Tenant, 1).await.unwrap(), number);
        let copy = under_test.folder.path().join(format!("copy-{number}.db"));
        crash_copy(&under_test.path(), &copy);
        let after = SqliteStore::open(&copy).await.unwrap();
        assert_eq!(after.allocate(Counter::Tenant, 1).await.unwrap(), number + 1);
        after.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_during_a_change_leaves_all_of_it_or_nothing() {
    let under_test = SqliteFile::new().await;
    let store = &under_test.store;
    let (mut none, mut some) = (0, 0);
    for number in 1..60_u32 {
        let row = |half: u32| tenant((number * 2 + half).into());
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
        let world = after.world().await.unwrap();
        let found = |half| world.tenant(row(half).id).is_some();
        let halves = (found(0), found(1));
        assert_eq!(halves.0, halves.1, "half of change {number}");
        if halves.0 {
            some += 1
        } else {
            none += 1
        }
        after.close().await;
    }
    eprintln!("{none} changes were missing after the kill, {some} were complete");
}
