//! Plugins that are attached to the clusters of this node, with their state and their logs. Tenants run them.
//!
//! One exists as long as the node's newest layout names it, also while its cluster is dormant. Another version, or the same version attached
//! again, is another plugin without past faults.

mod guest_log;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_plugin_abi::Module;
use tenure_tenant::messages::{AttachedPlugin, PluginId, PluginState, PluginStats};
use tenure_types::BootTime;

use self::guest_log::GuestLog;
use crate::layout::{ClusterLayout, ClusterName, PluginLayout};

/// Plugin that runs on a node, for one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginReport {
    /// Cluster that it is attached to.
    pub cluster: ClusterName,
    /// Name of the cluster's tenant.
    pub tenant_name: String,
    /// Name of the plugin.
    pub name: String,
    /// Version of the plugin.
    pub version: String,
    /// SHA-256 of the module.
    pub sha256: [u8; 32],
    /// Reason why the plugin is in quarantine, for an operator. `None` if its commands run.
    pub quarantined: Option<String>,
    /// Statistics of the plugin.
    pub stats: PluginStats,
}

/// Plugin that is attached to a cluster on this node.
#[derive(Debug)]
pub(crate) struct Attached {
    pub(crate) id: PluginId,
    pub(crate) cluster: ClusterName,
    tenant_name: String,
    pub(crate) layout: PluginLayout,
    pub(crate) log: GuestLog,
    /// Whether the tenant may run plugins.
    is_on: AtomicBool,
    /// Newest state from its tenant.
    state: Mutex<PluginState>,
}

impl Attached {
    fn new(cluster: &ClusterLayout, layout: PluginLayout, ids: &AtomicU64) -> Self {
        Self {
            id: PluginId(ids.fetch_add(1, Ordering::Relaxed)),
            cluster: ClusterName::of(cluster),
            tenant_name: cluster.tenant_name.clone(),
            layout,
            log: GuestLog::default(),
            is_on: cluster.tenant_spec.plugins.into(),
            state: Mutex::default(),
        }
    }

    /// Returns the plugins of a cluster. Unchanged plugins are taken from `before`. While a plugin isn't ready, its previous
    /// version stays. Starts none: a tenant's code runs only on its workers, and the control plane has checked that it starts.
    /// `ids`: the next id.
    pub(crate) fn all(cluster: &ClusterLayout, before: &[Arc<Self>], ids: &AtomicU64) -> Vec<Arc<Self>> {
        let mut all = Vec::new();
        for layout in &cluster.plugins {
            if let Some(same) = before
                .iter()
                .find(|attached| attached.layout == *layout && attached.tenant_name == cluster.tenant_name)
            {
                all.push(Arc::clone(same));
                continue;
            }
            let new = Self::new(cluster, layout.clone(), ids);
            let has_name = |attached: &&Arc<Self>| attached.layout.name == layout.name;
            match before.iter().find(has_name) {
                Some(before) if new.module().is_none() => all.push(Arc::clone(before)),
                Some(_) | None => all.push(Arc::new(new)),
            }
        }
        // An eviction policy stays until its replacement is ready. Otherwise the cluster would have none.
        let waits = all.iter().any(|attached| attached.module().is_none());
        if waits && !all.iter().any(|attached| attached.evicts()) {
            all.extend(before.iter().find(|attached| attached.evicts()).cloned());
        }
        for attached in &all {
            attached.is_on.store(cluster.tenant_spec.plugins, Ordering::Relaxed);
        }
        all
    }

    fn evicts(&self) -> bool {
        self.module().is_some_and(|module| module.manifest().policy.is_some())
    }

    /// Returns the compiled module. `None` if the plugin isn't ready on this node.
    pub(crate) fn module(&self) -> Option<&Arc<dyn Module>> {
        self.layout.module.as_ref()
    }

    /// Returns the plugin as its tenant gets it.
    pub(crate) fn for_tenant(&self) -> AttachedPlugin {
        AttachedPlugin {
            id: self.id,
            layout: self.layout.clone(),
            is_on: self.is_on.load(Ordering::Relaxed),
            state: self.state().clone(),
        }
    }

    pub(crate) fn set_state(&self, state: PluginState) {
        *self.state() = state;
    }

    pub(crate) fn report(&self, now: BootTime) -> PluginReport {
        let state = self.state();
        PluginReport {
            cluster: self.cluster.clone(),
            tenant_name: self.tenant_name.clone(),
            name: self.layout.name.clone(),
            version: self.layout.version.clone(),
            sha256: self.layout.sha256,
            quarantined: state.faults.description(now),
            stats: state.stats.clone(),
        }
    }

    fn state(&self) -> MutexGuard<'_, PluginState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
