//! Database with the fixtures, deleted at the end of the test.

use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, Expect, Table, World, Write};
use tenure_control_store::Store;
use tenure_control_store::contract::UnderTest;
use tenure_control_store::testing::TestStore;
use tenure_log::{Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_types::Clock;
use tokio::sync::{Notify, watch};

use super::store::FaultyStore;
use super::{FakePluginCheck, NOW};
use crate::observed::Observed;
use crate::options::Options;
use crate::shared::Shared;

/// Database, and the dependencies of a control plane that works on it.
pub(crate) struct TestDatabase {
    pub(crate) store: Arc<dyn Store>,
    /// Store that `shared` uses, which can fail.
    pub(crate) faulty: Arc<FaultyStore>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) shared: Shared,
    _database: TestStore,
}

impl TestDatabase {
    pub(crate) async fn new(world: &World) -> Self {
        let database = TestStore::new().await;
        let store = database.store();
        store.apply(rows(world)).await.unwrap();
        let faulty = Arc::new(FaultyStore::new(store.clone()));
        let clock = Arc::new(ManualClock::new());
        let behind = NOW.as_unix_millis() - clock.wall().as_unix_millis();
        clock.step_wall(Duration::from_millis(behind));
        let log = Arc::new(MemoryLog::new(clock.clone(), MemoryOptions::default()));
        let shared = shared(faulty.clone(), log, clock.clone());
        Self {
            store,
            faulty,
            clock,
            shared,
            _database: database,
        }
    }
}

/// Returns the dependencies of a control plane with default options, which observes nothing.
pub(crate) fn shared(store: Arc<dyn Store>, log: Arc<dyn Log>, clock: Arc<dyn Clock>) -> Shared {
    Shared {
        backups: watch::channel(crate::BackupState::default()).1,
        process: 1,
        own: Arc::new(crate::testing::FakeProcess),
        store,
        log,
        clock,
        observed: watch::channel(Arc::new(Observed::default())).1,
        plugin_check: Arc::new(FakePluginCheck),
        built_in_plugins: crate::testing::built_in_plugins,
        vocabulary: crate::testing::VOCABULARY,
        waits: |name| name == b"BLPOP",
        history: Arc::default(),
        wake: Arc::new(Notify::new()),
        supplied: watch::Sender::default().subscribe(),
        options: Arc::new(Options::default()),
        metrics: crate::Metrics::register(&prometheus::Registry::new()).unwrap(),
        allocations: Arc::default(),
        awaits_bulletin: Arc::default(),
        stalls: Arc::default(),
    }
}

/// Returns the change that creates all rows of `world`, without the reports of nodes.
pub(crate) fn rows(world: &World) -> Change {
    fn inserts<R: Clone>(table: &Table<R>, put: fn(R, Expect) -> Write) -> impl Iterator<Item = Write> {
        table.iter().map(move |row| put(row.clone(), Expect::Absent))
    }
    let mut writes = vec![Write::PutGateway(world.gateway.clone())];
    writes.extend(inserts(&world.tenants, Write::PutTenant));
    writes.extend(inserts(&world.nodes, Write::PutNode));
    writes.extend(inserts(&world.clusters, Write::PutCluster));
    writes.extend(inserts(&world.shards, Write::PutShard));
    writes.extend(inserts(&world.replicas, Write::PutReplica));
    writes.extend(inserts(&world.authorities, Write::PutAuthority));
    writes.extend(world.removals.iter().cloned().map(Write::AddRemoval));
    Change { writes }
}
