//! Store that can fail or lose a race, as a test requires.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use tenure_control_model::{
    ApiKey, ApiKeyId, AuditRow, Change, ClusterId, Event, FailoverAttempt, Hour, ListedSnapshot, Operation,
    OperationId, Plugin, PluginId, PluginLogLine, PluginVersion, Remembered, SignIn, TenantKey, UsageSum, World, Write,
};
use tenure_control_store::{Counter, Page, Store, StoreError, UsageQuery};
use tenure_types::WallTime;

/// Decides the fate of a change before it is applied.
type Interceptor = Box<dyn FnMut(&Change) -> Fate + Send>;

/// Fate of a change.
pub(crate) enum Fate {
    /// The change is applied.
    Apply,
    /// The database does not answer.
    Fail,
    /// A concurrent change is applied first.
    ApplyAfter(Change),
}

/// Store that passes each change to an interceptor.
pub(crate) struct FaultyStore {
    inner: Arc<dyn Store>,
    interceptor: Mutex<Option<Interceptor>>,
}

impl FaultyStore {
    pub(crate) fn new(inner: Arc<dyn Store>) -> Self {
        let interceptor = Mutex::new(None);
        Self { inner, interceptor }
    }

    /// Sets the interceptor for all following changes.
    pub(crate) fn intercept(&self, interceptor: impl FnMut(&Change) -> Fate + Send + 'static) {
        *self.interceptor.lock().unwrap() = Some(Box::new(interceptor));
    }

    /// Lets all following changes fail that meet a condition.
    pub(crate) fn fail_if(&self, mut fails: impl FnMut(&Change) -> bool + Send + 'static) {
        self.intercept(move |change| if fails(change) { Fate::Fail } else { Fate::Apply });
    }

    /// Removes the interceptor.
    pub(crate) fn stop_intercepting(&self) {
        *self.interceptor.lock().unwrap() = None;
    }

    fn fate_of(&self, change: &Change) -> Fate {
        match self.interceptor.lock().unwrap().as_mut() {
            Some(interceptor) => interceptor(change),
            None => Fate::Apply,
        }
    }
}

/// Whether a change writes a row of the audit log.
pub(crate) fn is_audit(change: &Change) -> bool {
    change.writes.iter().any(|write| matches!(write, Write::PutAudit(_)))
}

#[async_trait]
impl Store for FaultyStore {
    async fn apply(&self, change: Change) -> Result<u64, StoreError> {
        match self.fate_of(&change) {
            Fate::Apply => {}
            Fate::Fail => {
                let source = "told to fail".into();
                return Err(StoreError::Unavailable { source });
            }
            Fate::ApplyAfter(other) => {
                self.inner.apply(other).await.unwrap();
            }
        }
        self.inner.apply(change).await
    }

    async fn decide(&self, plan: &mut (dyn FnMut(World) -> Change + Send)) -> Result<u64, StoreError> {
        if self.interceptor.lock().unwrap().is_none() {
            return self.inner.decide(plan).await;
        }
        self.apply(plan(self.inner.world().await?)).await
    }

    async fn allocate(&self, counter: Counter, count: u32) -> Result<u64, StoreError> {
        self.inner.allocate(counter, count).await
    }

    async fn world(&self) -> Result<World, StoreError> {
        self.inner.world().await
    }

    fn reloads(&self) -> u64 {
        self.inner.reloads()
    }

    async fn read_world(&self) -> Result<World, StoreError> {
        self.inner.read_world().await
    }

    async fn snapshots(&self, cluster: ClusterId, page: &Page) -> Result<Vec<ListedSnapshot>, StoreError> {
        self.inner.snapshots(cluster, page).await
    }

    async fn plugin(
        &self,
        tenant: TenantKey,
        name: &str,
        version: PluginVersion,
    ) -> Result<Option<Plugin>, StoreError> {
        self.inner.plugin(tenant, name, version).await
    }

    async fn plugin_of_module(&self, tenant: TenantKey, sha256: [u8; 32]) -> Result<Option<Plugin>, StoreError> {
        self.inner.plugin_of_module(tenant, sha256).await
    }

    async fn plugins(&self, tenant: TenantKey, name: Option<&str>, page: &Page) -> Result<Vec<Plugin>, StoreError> {
        self.inner.plugins(tenant, name, page).await
    }

    async fn module(&self, plugin: PluginId) -> Result<Option<Vec<u8>>, StoreError> {
        self.inner.module(plugin).await
    }

    async fn plugin_log(&self, cluster: ClusterId, page: &Page) -> Result<Vec<PluginLogLine>, StoreError> {
        self.inner.plugin_log(cluster, page).await
    }

    async fn operation(&self, id: OperationId) -> Result<Option<Operation>, StoreError> {
        self.inner.operation(id).await
    }

    async fn operations(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<Operation>, StoreError> {
        self.inner.operations(tenant, page).await
    }

    async fn events(
        &self,
        tenant: Option<TenantKey>,
        cluster: Option<ClusterId>,
        page: &Page,
    ) -> Result<Vec<Event>, StoreError> {
        self.inner.events(tenant, cluster, page).await
    }

    async fn sign_in(&self, secret_sha256: [u8; 32]) -> Result<Option<SignIn>, StoreError> {
        self.inner.sign_in(secret_sha256).await
    }

    async fn api_key(&self, id: ApiKeyId) -> Result<Option<ApiKey>, StoreError> {
        self.inner.api_key(id).await
    }

    async fn api_keys(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<ApiKey>, StoreError> {
        self.inner.api_keys(tenant, page).await
    }

    async fn platform_api_keys(&self, page: &Page) -> Result<Vec<ApiKey>, StoreError> {
        self.inner.platform_api_keys(page).await
    }

    async fn live_api_keys(&self, tenant: TenantKey, now: WallTime) -> Result<u64, StoreError> {
        self.inner.live_api_keys(tenant, now).await
    }

    async fn platform_owner_lives(&self, now: WallTime) -> Result<bool, StoreError> {
        self.inner.platform_owner_lives(now).await
    }

    async fn remembered(&self, by: ApiKeyId, key: &str) -> Result<Option<Remembered>, StoreError> {
        self.inner.remembered(by, key).await
    }

    async fn failovers(&self, page: &Page) -> Result<Vec<FailoverAttempt>, StoreError> {
        self.inner.failovers(page).await
    }

    async fn audit_log(&self, tenant: Option<TenantKey>, page: &Page) -> Result<Vec<AuditRow>, StoreError> {
        self.inner.audit_log(tenant, page).await
    }

    async fn usage(&self, query: &UsageQuery) -> Result<Vec<UsageSum>, StoreError> {
        self.inner.usage(query).await
    }

    async fn forget_usage(&self, before: Hour) -> Result<(), StoreError> {
        self.inner.forget_usage(before).await
    }

    async fn forget(&self, now: WallTime, before: WallTime) -> Result<(), StoreError> {
        self.inner.forget(now, before).await
    }
}
