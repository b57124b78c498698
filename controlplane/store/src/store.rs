//! Implementation of [`Store`] for any SQL database: combines the statements of the tables into transactions.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use tenure_control_model::{
    ApiKey, ApiKeyId, AuditRow, Change, ClusterId, Event, FailoverAttempt, Hour, ListedSnapshot, Operation,
    OperationId, Plugin, PluginId, PluginLogLine, PluginVersion, Remembered, ReplicaSeen, SignIn, Table, TenantKey,
    UsageSum, World, Write,
};
use tenure_types::{NodeId, WallTime};

use crate::cache::{Cache, Updating};
use crate::counters::Versions;
use crate::history::Growth;
use crate::sql::{Engine, Transaction};
use crate::{
    Counter, Page, Store, StoreError, UsageQuery, api_keys, attachments, audit_log, clusters, control_planes, counters,
    events, failovers, gateway, identities, nodes, object_store, operations, plugin_logs, plugins, processes, recovery,
    remembered, removals, replicas, reports, resting_ports, saved, shards, sign_ins, snapshotters, tenants, usage,
};

/// Store of the control plane in an SQL database.
#[derive(Debug)]
pub struct SqlStore<E> {
    pub(crate) engine: E,
    cache: Cache,
    growth: Growth,
    reloads: AtomicU64,
    changes_to_back_up: AtomicU64,
}

impl<E> SqlStore<E> {
    pub(crate) fn new(engine: E) -> Self {
        Self {
            engine,
            cache: Cache::default(),
            growth: Growth::default(),
            reloads: AtomicU64::new(0),
            changes_to_back_up: AtomicU64::new(0),
        }
    }

    /// Returns the number of changes by this process that [need a backup](Change::needs_backup).
    pub fn changes_to_back_up(&self) -> u64 {
        self.changes_to_back_up.load(Relaxed)
    }

    /// Writes a change in a transaction that has written nothing yet, and commits it.
    async fn commit(&self, mut transaction: Box<dyn Transaction>, change: Change) -> Result<u64, StoreError> {
        let sql = transaction.as_mut();
        let before = counters::versions(sql).await?;
        let has_report = change.writes.iter().any(|write| matches!(write, Write::PutReport(_)));
        let world = match has_report || change.concerns_ports() {
            true => Some(self.world_in(sql, self.cache.update().await).await?),
            false => None,
        };
        let reports = world.iter().flat_map(|world| &world.reports);
        let mut reported = Reported::from_iter(reports.map(|report| (report.node, report.replicas.clone())));
        for write in &change.writes {
            apply(sql, write, &mut reported).await?;
        }
        if let Some(world) = world.filter(|_| change.concerns_ports()) {
            resting_ports::follow(sql, &world, &change).await?;
        }
        let generation = if change.changes_what_nodes_host() {
            counters::next_generation(sql).await?
        } else {
            counters::generation(sql).await?
        };
        let after = counters::versions(sql).await?;
        if after == before {
            transaction.commit().await?;
        } else {
            let updating = self.cache.update().await;
            transaction.commit().await?;
            updating.apply(&before, &change, after);
        }
        self.changes_to_back_up.fetch_add(change.needs_backup().into(), Relaxed);
        Ok(generation)
    }

    /// Returns the world as a transaction sees it that has written nothing.
    async fn world_in(&self, sql: &mut dyn Transaction, updating: Updating<'_>) -> Result<World, StoreError> {
        let (versions, (known, mut world)) = (counters::versions(sql).await?, updating.last());
        if versions != known {
            read_changed(sql, &mut world, &known, &versions).await?;
            updating.set(versions, world.clone());
            self.reloads.fetch_add(1, Relaxed);
        }
        Ok(world)
    }
}

/// Runs code in a read transaction. The transaction is dropped at the end, since there is nothing to commit.
macro_rules! reading {
    ($store:expr, $sql:ident => $read:expr) => {{
        let mut transaction = $store.engine.reading().await?;
        let $sql: &mut dyn Transaction = transaction.as_mut();
        $read
    }};
}

#[async_trait]
impl<E: Engine> Store for SqlStore<E> {
    async fn apply(&self, change: Change) -> Result<u64, StoreError> {
        // First, because an error afterwards would hide that the change was made.
        for (history, now) in self.growth.count(&change) {
            let mut transaction = self.engine.writing().await?;
            history.trim(transaction.as_mut(), now).await?;
            transaction.commit().await?;
        }
        self.commit(self.engine.writing().await?, change).await
    }

    async fn decide(&self, plan: &mut (dyn FnMut(World) -> Change + Send)) -> Result<u64, StoreError> {
        let mut transaction = self.engine.writing().await?;
        let change = plan(self.world_in(transaction.as_mut(), self.cache.update().await).await?);
        self.commit(transaction, change).await
    }

    async fn allocate(&self, counter: Counter, count: u32) -> Result<u64, StoreError> {
        let mut transaction = self.engine.writing().await?;
        let first = counters::allocate(transaction.as_mut(), counter, count).await?;
        transaction.commit().await?;
        Ok(first)
    }

    async fn world(&self) -> Result<World, StoreError> {
        let versions = reading!(self, sql => counters::versions(sql).await)?;
        if let Some(world) = self.cache.get(&versions) {
            return Ok(world);
        }
        // The connection is returned first: whoever is updating may need it.
        let updating = self.cache.update().await;
        reading!(self, sql => self.world_in(sql, updating).await)
    }

    fn reloads(&self) -> u64 {
        self.reloads.load(Relaxed)
    }

    async fn read_world(&self) -> Result<World, StoreError> {
        reading!(self, sql => {
            let (versions, mut world) = (counters::versions(sql).await?, World::default());
            read_changed(sql, &mut world, &Versions::new(), &versions).await?;
            Ok(world)
        })
    }

    async fn snapshots(&self, cluster: ClusterId, page: &Page) -> Result<Vec<ListedSnapshot>, StoreError> {
        reading!(self, sql => saved::page(sql, cluster, page).await)
    }

    async fn plugin(
        &self,
        tenant: TenantKey,
        name: &str,
        version: PluginVersion,
    ) -> Result<Option<Plugin>, StoreError> {
        reading!(self, sql => plugins::by_version(sql, tenant, name, version).await)
    }

    async fn plugin_of_module(&self, tenant: TenantKey, sha256: [u8; 32]) -> Result<Option<Plugin>, StoreError> {
        reading!(self, sql => plugins::by_sha256(sql, tenant, sha256).await)
    }

    async fn plugins(&self, tenant: TenantKey, name: Option<&str>, page: &Page) -> Result<Vec<Plugin>, StoreError> {
        reading!(self, sql => plugins::page(sql, tenant, name, page).await)
    }

    async fn module(&self, plugin: PluginId) -> Result<Option<Vec<u8>>, StoreError> {
        reading!(self, sql => plugins::module(sql, plugin).await)
    }

    async fn plugin_log(&self, cluster: ClusterId, page: &Page) -> Result<Vec<PluginLogLine>, StoreError> {
        reading!(self, sql => plugin_logs::page(sql, cluster, page).await)
    }

    async fn operation(&self, id: OperationId) -> Result<Option<Operation>, StoreError> {
        reading!(self, sql => operations::by_id(sql, id).await)
    }

    async fn operations(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<Operation>, StoreError> {
        reading!(self, sql => operations::page(sql, tenant, page).await)
    }

    async fn events(
        &self,
        tenant: Option<TenantKey>,
        cluster: Option<ClusterId>,
        page: &Page,
    ) -> Result<Vec<Event>, StoreError> {
        reading!(self, sql => events::page(sql, tenant, cluster, page).await)
    }

    async fn sign_in(&self, secret_sha256: [u8; 32]) -> Result<Option<SignIn>, StoreError> {
        reading!(self, sql => sign_ins::by_secret(sql, secret_sha256).await)
    }

    async fn api_key(&self, id: ApiKeyId) -> Result<Option<ApiKey>, StoreError> {
        reading!(self, sql => api_keys::by_id(sql, id).await)
    }

    async fn api_keys(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<ApiKey>, StoreError> {
        reading!(self, sql => api_keys::page(sql, tenant, page).await)
    }

    async fn platform_api_keys(&self, page: &Page) -> Result<Vec<ApiKey>, StoreError> {
        reading!(self, sql => api_keys::page_of_platform(sql, page).await)
    }

    async fn live_api_keys(&self, tenant: TenantKey, now: WallTime) -> Result<u64, StoreError> {
        reading!(self, sql => api_keys::live_of_tenant(sql, tenant, now).await)
    }

    async fn platform_owner_lives(&self, now: WallTime) -> Result<bool, StoreError> {
        reading!(self, sql => api_keys::platform_owner_lives(sql, now).await)
    }

    async fn remembered(&self, by: ApiKeyId, key: &str) -> Result<Option<Remembered>, StoreError> {
        reading!(self, sql => remembered::by_key(sql, by, key).await)
    }

    async fn failovers(&self, page: &Page) -> Result<Vec<FailoverAttempt>, StoreError> {
        reading!(self, sql => failovers::page(sql, page).await)
    }

    async fn audit_log(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<AuditRow>, StoreError> {
        reading!(self, sql => audit_log::page(sql, tenant, page).await)
    }

    async fn usage(&self, query: &UsageQuery) -> Result<Vec<UsageSum>, StoreError> {
        reading!(self, sql => usage::sums(sql, query).await)
    }

    async fn forget_usage(&self, before: Hour) -> Result<(), StoreError> {
        let mut transaction = self.engine.writing().await?;
        usage::forget(transaction.as_mut(), before).await?;
        Ok(transaction.commit().await?)
    }

    async fn forget(&self, now: WallTime, before: WallTime) -> Result<(), StoreError> {
        let mut transaction = self.engine.writing().await?;
        let sql = transaction.as_mut();
        remembered::forget(sql, now).await?;
        sign_ins::forget(sql, now).await?;
        operations::forget(sql, before).await?;
        events::forget(sql, before).await?;
        failovers::forget(sql, before).await?;
        audit_log::forget(sql, before).await?;
        snapshotters::forget(sql, before).await?;
        control_planes::forget(sql, before).await?;
        processes::forget(sql, before).await?;
        identities::forget(sql, before).await?;
        api_keys::forget(sql, before).await?;
        Ok(transaction.commit().await?)
    }
}

/// Replicas in the stored report of each node.
type Reported = BTreeMap<NodeId, Table<ReplicaSeen>>;

async fn apply(sql: &mut dyn Transaction, write: &Write, reported: &mut Reported) -> Result<(), StoreError> {
    match write {
        Write::ExpectGeneration(expected) => counters::expect_generation(sql, *expected).await,
        Write::ExpectLeader(process) => control_planes::expect_leader(sql, *process).await,
        Write::PutControlPlane(row, expect) => control_planes::put(sql, row, *expect).await,
        Write::DeleteControlPlane(name, revision) => control_planes::delete(sql, name, *revision).await,
        Write::PutLoggedGeneration(generation) => counters::put_logged_generation(sql, *generation).await,
        Write::BeginTimeline(timeline) => counters::begin_timeline(sql, *timeline).await,
        Write::PutRecovery(row) => recovery::put(sql, *row).await,
        Write::PutRecalled(row) => recovery::put_recalled(sql, row).await,
        Write::PutTenant(tenant, expect) => tenants::put(sql, tenant, *expect).await,
        Write::DeleteTenant(id, revision) => {
            if operations::has_unfinished(sql, *id).await? {
                let row = format!("tenant {id}");
                return Err(StoreError::InUse { row });
            }
            tenants::delete(sql, *id, *revision).await
        }
        Write::PutCluster(cluster, expect) => clusters::put(sql, cluster, *expect).await,
        Write::PutSlotsCrossed(id, at) => clusters::put_slots_crossed(sql, *id, *at).await,
        Write::DeleteCluster(id, revision) => clusters::delete(sql, *id, *revision).await,
        Write::PutShard(shard, expect) => shards::put(sql, shard, *expect).await,
        Write::DeleteShard(id, revision) => shards::delete(sql, *id, *revision).await,
        Write::PutReplica(replica, expect) => replicas::put(sql, replica, *expect).await,
        Write::DeleteReplica(shard, node, revision) => replicas::delete(sql, *shard, *node, *revision).await,
        // Stored with the other effects of the change on ports.
        Write::RestPort(_) | Write::FreePorts(_) | Write::AgePorts(_) => Ok(()),
        Write::AddPlugin(plugin, module) => plugins::add(sql, plugin, module).await,
        Write::DeletePlugin(id) => plugins::delete(sql, *id).await,
        Write::PutAttachment(attachment, expect) => attachments::put(sql, attachment, *expect).await,
        Write::DeleteAttachment(cluster, name, revision) => attachments::delete(sql, *cluster, name, *revision).await,
        Write::PutGateway(gateway) => gateway::put(sql, gateway).await,
        Write::PutNode(node, expect) => nodes::put(sql, node, *expect).await,
        Write::PutNodePolicy(node, policy, revision) => nodes::put_policy(sql, *node, *policy, *revision).await,
        Write::DeleteNode(node, revision) => {
            reported.remove(node);
            reports::delete(sql, *node).await?;
            nodes::delete(sql, *node, *revision).await
        }
        Write::RenewNode(node, at) => nodes::renew(sql, *node, *at).await,
        Write::PutReport(report) => {
            let stored = reported.insert(report.node, report.replicas.clone());
            reports::put(sql, report, &stored.unwrap_or_default()).await
        }
        Write::PutOperation(operation, expect) => operations::put(sql, operation, *expect).await,
        Write::PutSnapshotter(snapshotter) => snapshotters::put(sql, snapshotter).await,
        Write::PutObjectStore(name) => object_store::put(sql, name).await,
        Write::PutSaved(saved, snapshots) => saved::put(sql, saved, snapshots).await,
        Write::PutSavedFailure(stream, failure) => saved::put_failure(sql, *stream, failure.as_ref()).await,
        Write::AddRemoval(removal) => removals::add(sql, removal).await,
        Write::DeleteRemoval(stream) => removals::delete(sql, *stream).await,
        Write::PutAuthority(row, expect) => identities::put_authority(sql, row, *expect).await,
        Write::PutIdentity(row, expect) => identities::put_identity(sql, row, *expect).await,
        Write::PutJoinToken(row, expect) => identities::put_token(sql, row, *expect).await,
        Write::PutProcess(row) => processes::put(sql, row).await,
        Write::PutApiKey(key, expect) => api_keys::put(sql, key, *expect).await,
        Write::RevokeApiKey(id, at) => api_keys::revoke(sql, *id, *at).await,
        Write::AddSignIn(row) => sign_ins::add(sql, row).await,
        Write::DeleteSignIn(sha256) => sign_ins::delete(sql, *sha256).await,
        Write::PutFailover(attempt) => failovers::put(sql, attempt).await,
        Write::AddEvent(event) => events::add(sql, event).await,
        Write::AddPluginLog(cluster, lines) => plugin_logs::add(sql, *cluster, lines).await,
        Write::PutAudit(row) => audit_log::put(sql, row).await,
        Write::Remember(response) => remembered::add(sql, response).await,
        Write::PutUsage(process, row) => usage::put(sql, *process, row).await,
        Write::AddUsage(row) => usage::add(sql, row).await,
        Write::PutSweep(row, expect) => usage::put_sweep(sql, row, *expect).await,
    }
}

/// Declares the tables of the world, each with its field and the function that reads it.
macro_rules! world_tables {
    ($($table:literal: $field:ident = $read:path,)*) => {
        /// Tables of the world. An engine gives them triggers that raise their versions with every change, also one that is made by hand.
        pub(crate) const WORLD_TABLES: &[&str] = &[$($table),*];

        /// Updates a world that has the versions `known`.
        async fn read_changed(sql: &mut dyn Transaction, world: &mut World, known: &Versions, current: &Versions) -> Result<(), StoreError> {
            world.generation = counters::generation(sql).await?;
            world.logged_generation = counters::logged_generation(sql).await?;
            $(if known.get($table).is_none_or(|known| current.get($table) != Some(known)) {
                world.$field = $read(sql).await?.into();
            })*
            Ok(())
        }
    };
}

world_tables! {
    "platform": platform = object_store::platform,
    "gateway": gateway = gateway::get,
    "tenants": tenants = tenants::all,
    "clusters": clusters = clusters::all,
    "shards": shards = shards::all,
    "replicas": replicas = replicas::all,
    "resting_ports": resting_ports = resting_ports::all,
    "plugins": plugins = plugins::all,
    "attachments": attachments = attachments::all,
    "nodes": nodes = nodes::all,
    "node_reports": reports = reports::all,
    "operations": operations = operations::unfinished,
    "snapshotters": snapshotters = snapshotters::all,
    "object_store": object_store = object_store::get,
    "saved_streams": saved = saved::all,
    "removals": removals = removals::all,
    "control_planes": control_planes = control_planes::all,
    "recovery": recovery = recovery::get,
    "recalled": recalled = recovery::recalled,
    "authorities": authorities = identities::authorities,
    "identities": identities = identities::all,
    "join_tokens": join_tokens = identities::tokens,
    "processes": processes = processes::all,
    "usage_sweep": sweep = usage::sweep,
}
