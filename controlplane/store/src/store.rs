//! Implementation of [`Store`] for any SQL database: combines the statements of the tables into transactions.

use async_trait::async_trait;
use tenure_control_model::{
    ApiKey, ApiKeyId, AuditRow, Change, Cluster, ClusterId, Event, FailoverAttempt, ListedSnapshot, Name, Node,
    NodeReport, Operation, OperationId, Plugin, PluginId, PluginVersion, Remembered, Replica, Shard, Tenant, TenantKey,
    World, Write,
};
use tenure_types::{NodeId, WallTime};

use crate::sql::{Engine, Transaction};
use crate::{
    Counter, Page, Store, StoreError, api_keys, attachments, audit_log, clusters, counters, events, failovers, gateway,
    nodes, object_store, operations, plugins, remembered, removals, replicas, reports, saved, shards, snapshotters,
    tenants,
};

/// Store of the control plane in an SQL database.
#[derive(Debug)]
pub struct SqlStore<E> {
    pub(crate) engine: E,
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
        let mut transaction = self.engine.writing().await?;
        let sql = transaction.as_mut();
        for write in &change.writes {
            apply(sql, write).await?;
        }
        let generation = if change.changes_what_nodes_host() {
            counters::next_generation(sql).await?
        } else {
            counters::generation(sql).await?
        };
        transaction.commit().await?;
        Ok(generation)
    }

    async fn allocate(&self, counter: Counter, count: u32) -> Result<u64, StoreError> {
        let mut transaction = self.engine.writing().await?;
        let first = counters::allocate(transaction.as_mut(), counter, count).await?;
        transaction.commit().await?;
        Ok(first)
    }

    async fn renew_nodes(&self, nodes: &[NodeId], at: WallTime) -> Result<(), StoreError> {
        let mut transaction = self.engine.writing().await?;
        nodes::renew(transaction.as_mut(), nodes, at).await?;
        Ok(transaction.commit().await?)
    }

    async fn world(&self) -> Result<World, StoreError> {
        reading!(self, sql => Ok(World {
            platform: object_store::platform(sql).await?,
            generation: counters::generation(sql).await?,
            gateway: gateway::get(sql).await?,
            tenants: tenants::all(sql).await?,
            clusters: clusters::all(sql).await?,
            shards: shards::all(sql).await?,
            replicas: replicas::all(sql).await?,
            attachments: attachments::all(sql).await?,
            nodes: nodes::all(sql).await?,
            reports: reports::all(sql).await?,
            operations: operations::unfinished(sql).await?,
            snapshotters: snapshotters::all(sql).await?,
            object_store: object_store::get(sql).await?,
            saved: saved::all(sql).await?,
            removals: removals::all(sql).await?,
        }))
    }

    async fn tenant(&self, name: &Name) -> Result<Option<Tenant>, StoreError> {
        reading!(self, sql => tenants::by_name(sql, name).await)
    }

    async fn tenants(&self, page: &Page) -> Result<Vec<Tenant>, StoreError> {
        reading!(self, sql => tenants::page(sql, page).await)
    }

    async fn cluster(&self, tenant: TenantKey, name: &Name) -> Result<Option<Cluster>, StoreError> {
        reading!(self, sql => clusters::by_name(sql, tenant, name).await)
    }

    async fn clusters(&self, tenant: TenantKey, page: &Page) -> Result<Vec<Cluster>, StoreError> {
        reading!(self, sql => clusters::page(sql, tenant, page).await)
    }

    async fn shards(&self, cluster: ClusterId) -> Result<Vec<(Shard, Vec<Replica>)>, StoreError> {
        reading!(self, sql => {
            let shards = shards::of_cluster(sql, cluster).await?;
            let replicas = replicas::of_cluster(sql, cluster).await?;
            Ok(with_replicas(shards, &replicas))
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

    async fn nodes(&self) -> Result<Vec<(Node, Option<NodeReport>)>, StoreError> {
        reading!(self, sql => {
            let nodes = nodes::all(sql).await?;
            let reports = reports::all(sql).await?;
            Ok(with_reports(nodes, reports))
        })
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

    async fn forget(&self, now: WallTime, before: WallTime) -> Result<(), StoreError> {
        let mut transaction = self.engine.writing().await?;
        let sql = transaction.as_mut();
        remembered::forget(sql, now).await?;
        operations::forget(sql, before).await?;
        events::forget(sql, before).await?;
        failovers::forget(sql, before).await?;
        audit_log::forget(sql, before).await?;
        snapshotters::forget(sql, before).await?;
        api_keys::forget(sql, before).await?;
        Ok(transaction.commit().await?)
    }
}

async fn apply(sql: &mut dyn Transaction, write: &Write) -> Result<(), StoreError> {
    match write {
        Write::ExpectGeneration(expected) => counters::expect_generation(sql, *expected).await,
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
        Write::PutReplica(replica, expect) => replicas::put(sql, replica, *expect).await,
        Write::DeleteReplica(shard, node, revision) => replicas::delete(sql, *shard, *node, *revision).await,
        Write::AddPlugin(plugin, module) => plugins::add(sql, plugin, module).await,
        Write::DeletePlugin(id) => plugins::delete(sql, *id).await,
        Write::PutAttachment(attachment, expect) => attachments::put(sql, attachment, *expect).await,
        Write::DeleteAttachment(cluster, name, revision) => attachments::delete(sql, *cluster, name, *revision).await,
        Write::PutGateway(gateway) => gateway::put(sql, gateway).await,
        Write::PutNode(node, expect) => nodes::put(sql, node, *expect).await,
        Write::PutReport(report) => reports::put(sql, report).await,
        Write::PutOperation(operation, expect) => operations::put(sql, operation, *expect).await,
        Write::PutSnapshotter(snapshotter) => snapshotters::put(sql, snapshotter).await,
        Write::PutObjectStore(name) => object_store::put(sql, name).await,
        Write::PutSaved(saved, snapshots) => saved::put(sql, saved, snapshots).await,
        Write::PutSavedFailure(stream, failure) => saved::put_failure(sql, *stream, failure.as_ref()).await,
        Write::AddRemoval(removal) => removals::add(sql, removal).await,
        Write::DeleteRemoval(stream) => removals::delete(sql, *stream).await,
        Write::PutApiKey(key, expect) => api_keys::put(sql, key, *expect).await,
        Write::RevokeApiKey(id, at) => api_keys::revoke(sql, *id, *at).await,
        Write::PutFailover(attempt) => failovers::put(sql, attempt).await,
        Write::AddEvent(event) => events::add(sql, event).await,
        Write::PutAudit(row) => audit_log::put(sql, row).await,
        Write::Remember(response) => remembered::add(sql, response).await,
    }
}

/// Combines shards with their replicas. `replicas` must be sorted by shard.
fn with_replicas(shards: Vec<Shard>, replicas: &[Replica]) -> Vec<(Shard, Vec<Replica>)> {
    let join = |shard: Shard| {
        let first = replicas.partition_point(|replica| replica.shard < shard.id);
        let own = replicas.iter().skip(first);
        let own = own.take_while(|replica| replica.shard == shard.id).cloned();
        let own = own.collect();
        (shard, own)
    };
    shards.into_iter().map(join).collect()
}

/// Combines nodes with their reports. Both must be sorted by node.
fn with_reports(nodes: Vec<Node>, reports: Vec<NodeReport>) -> Vec<(Node, Option<NodeReport>)> {
    let mut reports = reports.into_iter().peekable();
    let join = |node: Node| {
        // Every report belongs to a node: it has a foreign key.
        let report = reports.next_if(|report| report.node == node.id);
        (node, report)
    };
    nodes.into_iter().map(join).collect()
}
