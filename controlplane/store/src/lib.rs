//! Storage of the control plane in SQL.
//! Guarantees that a change is applied completely or not at all, and only if the rows that it expects are unchanged. Data that is returned
//! by one call is consistent.
//! `controlplane/model` defines the meaning of the rows.

mod api_keys;
mod attachments;
mod audit_log;
mod cache;
mod clusters;
mod column;
#[cfg(feature = "contract")]
pub mod contract;
mod control_planes;
mod counters;
mod events;
mod failovers;
mod gateway;
mod history;
mod identities;
mod nodes;
mod object_store;
mod open;
mod operations;
mod plugin_logs;
mod plugins;
mod postgres;
mod processes;
mod recovery;
mod remembered;
mod removals;
mod replicas;
mod reports;
mod resting_ports;
mod saved;
mod shards;
mod sign_ins;
mod snapshotters;
mod sql;
mod sqlite;
mod store;
mod tenants;
#[cfg(feature = "contract")]
pub mod testing;
mod usage;

use async_trait::async_trait;
use tenure_control_model::{
    ApiKey, ApiKeyId, AuditRow, Change, ClusterId, Event, FailoverAttempt, Hour, ListedSnapshot, Operation,
    OperationId, PLUGIN_BYTES_OF_TENANT_MAX, PLUGINS_OF_CLUSTER_MAX, Plugin, PluginId, PluginLogLine, PluginVersion,
    Remembered, SignIn, TenantKey, UsageSum, World,
};
use tenure_types::WallTime;

pub use open::OpenError;
pub use postgres::PostgresStore;
pub use sqlite::SqliteStore;
pub use usage::UsageQuery;

/// Maximum number of rows per table that one call of [`Store::forget`] deletes.
const FORGET_ROWS_MAX: u32 = 1000;

/// Storage of the control plane. Every implementation passes the same contract suite.
#[async_trait]
pub trait Store: Send + Sync {
    /// Applies a change, completely or not at all. Returns the generation of the desired states after it.
    async fn apply(&self, change: Change) -> Result<u64, StoreError>;

    /// Applies the change that `plan` returns for the current world. No other writer comes between the two, in any process.
    async fn decide(&self, plan: &mut (dyn FnMut(World) -> Change + Send)) -> Result<u64, StoreError>;

    /// Allocates `count` consecutive numbers, which are never allocated again, and returns the first.
    async fn allocate(&self, counter: Counter, count: u32) -> Result<u64, StoreError>;

    /// Returns the world with all changes that were applied before the call, by any process. Takes constant time, plus that
    /// for reading the tables that another process has changed.
    async fn world(&self) -> Result<World, StoreError>;

    /// Returns how often [`world`](Self::world) has found changes that it had to read, such as those of another process.
    fn reloads(&self) -> u64;

    /// Reads the whole world from the database, without the copy in memory.
    async fn read_world(&self) -> Result<World, StoreError>;

    /// Returns a page of the snapshots of a cluster, newest first.
    async fn snapshots(&self, cluster: ClusterId, page: &Page) -> Result<Vec<ListedSnapshot>, StoreError>;

    /// Returns a version of a tenant's plugin.
    async fn plugin(&self, tenant: TenantKey, name: &str, version: PluginVersion)
    -> Result<Option<Plugin>, StoreError>;

    /// Returns the tenant's plugin with this module.
    async fn plugin_of_module(&self, tenant: TenantKey, sha256: [u8; 32]) -> Result<Option<Plugin>, StoreError>;

    /// Returns a page of a tenant's plugin versions, ordered by id, oldest first. Optionally only of the plugin `name`.
    async fn plugins(&self, tenant: TenantKey, name: Option<&str>, page: &Page) -> Result<Vec<Plugin>, StoreError>;

    /// Returns the module of a plugin version.
    async fn module(&self, plugin: PluginId) -> Result<Option<Vec<u8>>, StoreError>;

    /// Returns a page of the log of a cluster's plugins, newest first.
    async fn plugin_log(&self, cluster: ClusterId, page: &Page) -> Result<Vec<PluginLogLine>, StoreError>;

    /// Returns the operation with this id.
    async fn operation(&self, id: OperationId) -> Result<Option<Operation>, StoreError>;

    /// Returns a page of operations, newest first. Optionally only of one tenant.
    async fn operations(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<Operation>, StoreError>;

    /// Returns a page of events, newest first. Optionally only of one tenant or one cluster.
    async fn events(
        &self,
        tenant: Option<TenantKey>,
        cluster: Option<ClusterId>,
        page: &Page,
    ) -> Result<Vec<Event>, StoreError>;

    /// Returns the API key with this id, even if it is revoked.
    async fn api_key(&self, id: ApiKeyId) -> Result<Option<ApiKey>, StoreError>;

    /// Returns the link or the session of the console whose secret has this hash, even if it has expired.
    async fn sign_in(&self, secret_sha256: [u8; 32]) -> Result<Option<SignIn>, StoreError>;

    /// Returns a page of API keys, ordered by id. Optionally only of one tenant.
    async fn api_keys(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<ApiKey>, StoreError>;

    /// Returns a page of the platform's API keys, ordered by id.
    async fn platform_api_keys(&self, page: &Page) -> Result<Vec<ApiKey>, StoreError>;

    /// Returns the number of a tenant's API keys that are neither revoked nor expired.
    async fn live_api_keys(&self, tenant: TenantKey, now: WallTime) -> Result<u64, StoreError>;

    /// Returns whether the platform has an owner key that is neither revoked nor expired.
    async fn platform_owner_lives(&self, now: WallTime) -> Result<bool, StoreError>;

    /// Returns the stored response to the request with this idempotency key of this caller.
    async fn remembered(&self, by: ApiKeyId, key: &str) -> Result<Option<Remembered>, StoreError>;

    /// Returns a page of failover attempts, newest first.
    async fn failovers(&self, page: &Page) -> Result<Vec<FailoverAttempt>, StoreError>;

    /// Returns a page of the audit log, newest first. Optionally only of one tenant.
    async fn audit_log(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<AuditRow>, StoreError>;

    /// Returns a page of sums of usage, ordered by the id of their cluster or tenant, and then by time. Periods without usage are left out.
    async fn usage(&self, query: &UsageQuery) -> Result<Vec<UsageSum>, StoreError>;

    /// Deletes usage from before this hour, at most 1000 rows per call.
    async fn forget_usage(&self, before: Hour) -> Result<(), StoreError>;

    /// Deletes old data: expired responses, and finished operations, events, failover attempts, audit rows, silent snapshotters and
    /// control planes, and ended join tokens and API keys of tenants from before `before`. Deletes at most 1000 rows of each table per call.
    async fn forget(&self, now: WallTime, before: WallTime) -> Result<(), StoreError>;
}

/// Sequence of numbers that are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Counter {
    /// Numbers of tenants.
    Tenant,
    /// Numbers of streams in log group 0, starting at 1.
    Stream,
}

/// Position and size of a page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// Key of the last row of the previous page, as text. `None` for the first page.
    pub after: Option<String>,
    /// Maximum number of rows.
    pub rows_max: u32,
}

impl Page {
    /// Returns the lower bound, exclusive, for the keys of an ascending list.
    fn after(&self) -> &str {
        self.after.as_deref().unwrap_or("")
    }

    /// Returns the upper bound, exclusive, for the keys of a descending list. The first page uses `~`, which sorts after all characters of
    /// ids and names.
    fn before(&self) -> &str {
        self.after.as_deref().unwrap_or("~")
    }
}

/// Error of the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A row is not in the expected state because another writer has changed it, or a unique value such as a name is taken. Nothing was
    /// changed.
    #[error("{row} was changed concurrently")]
    Conflict {
        /// Name of the row, for display, such as `cluster shop`.
        row: String,
    },
    /// The row still has dependent rows. Nothing was changed.
    #[error("{row} is still in use")]
    InUse {
        /// Name of the row, for display.
        row: String,
    },
    /// A limit is exceeded. Nothing was changed.
    #[error("{row} has reached its limit of {limit}")]
    Full {
        /// Name of the row that has the limit, for display.
        row: String,
        /// Limit that is exceeded.
        limit: Limit,
    },
    /// The database does not answer, or contains invalid data. Changes may or may not have been applied.
    #[error("the database is not available")]
    Unavailable {
        /// Error of the database.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Limit for the number or size of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    /// Plugin versions of a tenant.
    #[error("{max} plugin versions")]
    PluginsOfTenant {
        /// Number that the tenant has.
        used: u64,
        /// Its quota.
        max: u64,
    },
    /// Total size of a tenant's modules.
    #[error("{PLUGIN_BYTES_OF_TENANT_MAX} bytes of plugin modules")]
    PluginBytesOfTenant,
    /// Plugins that are attached to a cluster.
    #[error("{PLUGINS_OF_CLUSTER_MAX} plugins")]
    PluginsOfCluster,
}
