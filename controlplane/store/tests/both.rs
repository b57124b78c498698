//! Runs the contract suite and the rules for several processes on SQLite and on a real PostgreSQL, and tests what only PostgreSQL has.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use sqlx::{Connection, Executor, PgConnection};
use tenure_control_model::{Change, Write};
use tenure_control_store::contract::{UnderTest, world};
use tenure_control_store::testing::{TestServer, TestStore, new_tenant, rerun_on_postgres};
use tenure_control_store::{Counter, OpenError, PostgresStore, SqliteStore, Store, StoreError};

tenure_control_store::store_contract!(run, TestStore::new().await);

#[tokio::test]
async fn all_of_them_pass_on_postgresql() {
    rerun_on_postgres(&["--skip", "postgresql"]).await;
}

/// A table is dropped behind the back of the stores, so reading the whole world would fail.
#[tokio::test]
async fn the_world_has_the_changes_of_other_processes_and_only_changed_tables_are_read() {
    let database = TestStore::new().await;
    let (own, other) = (database.store(), database.open().await);
    own.world().await.unwrap();
    database.by_hand("DROP TABLE removals").await;
    own.read_world().await.unwrap_err();
    other.apply(new_tenant(1)).await.unwrap();
    assert_eq!(own.world().await.unwrap().tenants.len(), 1);
    other.apply(new_tenant(2)).await.unwrap();
    own.apply(new_tenant(3)).await.unwrap();
    assert_eq!(
        own.world().await.unwrap().tenants.len(),
        3,
        "the own change must not hide the other"
    );
}

/// The guide to snapshots tells operators to do this.
#[tokio::test]
async fn the_world_has_changes_that_are_made_by_hand() {
    let database = TestStore::new().await;
    let store = database.store();
    store
        .apply(Write::PutObjectStore("lost".to_owned()).into())
        .await
        .unwrap();
    assert!(store.world().await.unwrap().object_store.is_some());
    database.by_hand("DELETE FROM object_store").await;
    assert_eq!(store.world().await.unwrap().object_store, None);
}

#[tokio::test]
async fn the_world_is_not_read_again_after_changes_of_this_process() {
    let database = TestStore::new().await;
    let store = database.store();
    store.world().await.unwrap();
    let changes = async {
        for number in 1..=50 {
            store.apply(new_tenant(number)).await.unwrap();
        }
    };
    let reads = async { while store.world().await.unwrap().tenants.len() < 50 {} };
    tokio::join!(changes, reads);
    assert_eq!(store.reloads(), 1);
}

#[tokio::test]
async fn of_two_processes_that_expect_one_generation_only_one_succeeds() {
    let database = TestStore::new().await;
    let (own, other) = (database.store(), database.open().await);
    for generation in 1..30 {
        let change = Change::from(Write::ExpectGeneration(generation)).with(Write::PutGateway(Default::default()));
        let (one, two) = tokio::join!(own.apply(change.clone()), other.apply(change));
        assert_ne!(one.is_ok(), two.is_ok(), "{one:?} {two:?}");
    }
}

#[tokio::test]
async fn postgresql_outlasts_a_frozen_writer_and_a_crash_and_hides_its_password() {
    let Some(mut server) = TestServer::start().await else {
        return;
    };
    let (url, store) = (server.url(), PostgresStore::open(&server.url()).await.unwrap());
    store.apply(new_tenant(1)).await.unwrap();

    // A change that is no longer polled has the lock, like that of a frozen process.
    let (frozen, mut shell) = (
        PostgresStore::open(&url).await.unwrap(),
        PgConnection::connect(&url).await.unwrap(),
    );
    let (mut stuck, mut completed) = (Box::pin(frozen.apply(new_tenant(10))), 0);
    let lock = "SELECT FROM counters WHERE name = 'generation' FOR UPDATE NOWAIT";
    while shell.execute(lock).await.is_ok() {
        // On a busy machine, the server may answer so early that one poll completes a change.
        if let std::task::Poll::Ready(applied) = futures::poll!(&mut stuck) {
            applied.unwrap();
            completed += 1;
            stuck = Box::pin(frozen.apply(new_tenant(10 + completed)));
        }
    }
    store.apply(new_tenant(3)).await.unwrap();
    assert!(matches!(stuck.await, Err(StoreError::Unavailable { .. })));

    let tenants = 2 + usize::try_from(completed).unwrap();
    assert_eq!(store.world().await.unwrap().tenants.len(), tenants);
    server.restart().await;
    assert_eq!(
        store.world().await.unwrap().tenants.len(),
        tenants,
        "the first call after a restart succeeds"
    );
    store.allocate(Counter::Stream, 1).await.unwrap();

    server.stop();
    assert!(matches!(store.world().await, Err(StoreError::Unavailable { .. })));
    for url in [
        format!("{url}&password=secret"),
        "postgres://user:secret@host:port/".to_owned(),
    ] {
        let error: OpenError = PostgresStore::open(&url).await.err().unwrap();
        assert!(!format!("{error} {error:?}").contains("secret"), "{error:?}");
    }
}

#[tokio::test]
async fn postgresql_imports_every_table_of_sqlite() {
    let Some(server) = TestServer::start().await else {
        return;
    };
    let mut source = TestStore::new().await;
    world::all_data_survives_a_restart(&mut source).await;
    let (source, target) = (
        SqliteStore::open(&source.sqlite_path()).await.unwrap(),
        PostgresStore::open(&server.url()).await.unwrap(),
    );
    target.import(&source).await.unwrap();
    assert_eq!(target.world().await.unwrap(), source.world().await.unwrap());
    assert_eq!(
        target.allocate(Counter::Stream, 1).await.unwrap(),
        source.allocate(Counter::Stream, 1).await.unwrap()
    );
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(test);
}
