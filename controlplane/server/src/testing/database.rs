//! Database with the fixtures, deleted at the end of the test.

use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, Expect, World, Write};
use tenure_control_store::Store;
use tenure_control_store::contract::UnderTest;
use tenure_control_store::testing::TestStore;
use tenure_log::{ManualClock, MemoryLog, MemoryOptions};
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
        let shared = Shared {
            backups: watch::channel(crate::BackupState::default()).1,
            process: 1,
            own: Arc::new(crate::testing::FakeProcess),
            store: faulty.clone(),
            log: Arc::new(MemoryLog::new(clock.clone(), MemoryOptions::default())),
            clock: clock.clone(),
            observed: watch::channel(Arc::new(Observed::default())).1,
            plugin_check: Arc::new(FakePluginCheck),
            built_in_plugins: crate::testing::built_in_plugins,
            vocabulary: crate::testing::VOCABULARY,
            waits: |name| name == b"BLPOP",
            history: Arc::default(),
            wake: Arc::new(Notify::new()),
            supplied: watch::channel(None).1,
            options: Arc::new(Options::default()),
            metrics: crate::Metrics::register(&prometheus::Registry::new()).unwrap(),
            allocations: Arc::default(),
            awaits_bulletin: Arc::default(),
            stalls: Arc::default(),
        };
        Self {
            store,
            faulty,
            clock,
            shared,
            _database: database,
        }
    }
}

/// Returns the change that creates all rows of `world`, without the reports of nodes.
pub(crate) fn rows(world: &World) -> Change {
    let mut writes = vec![Write::PutGateway(world.gateway.clone())];
    writes.extend(
        world
            .tenants
            .iter()
            .cloned()
            .map(|row| Write::PutTenant(row, Expect::Absent)),
    );
    writes.extend(
        world
            .nodes
            .iter()
            .cloned()
            .map(|row| Write::PutNode(row, Expect::Absent)),
    );
    writes.extend(
        world
            .clusters
            .iter()
            .cloned()
            .map(|row| Write::PutCluster(row, Expect::Absent)),
    );
    writes.extend(
        world
            .shards
            .iter()
            .cloned()
            .map(|row| Write::PutShard(row, Expect::Absent)),
    );
    writes.extend(
        world
            .replicas
            .iter()
            .cloned()
            .map(|row| Write::PutReplica(row, Expect::Absent)),
    );
    writes.extend(
        world
            .authorities
            .iter()
            .cloned()
            .map(|row| Write::PutAuthority(row, Expect::Absent)),
    );
    writes.extend(world.removals.iter().cloned().map(Write::AddRemoval));
    Change { writes }
}
