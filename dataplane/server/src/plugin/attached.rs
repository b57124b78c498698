//! Plugin that is attached to a cluster on this node, shared by all workers.
//!
//! Exists as long as the node's newest layout names it. Another version, or the same version attached again, is another
//! plugin without past faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tenure_plugin_abi::{Fault, Instance, Module};
use tenure_types::{BootTime, TenantCode};

use super::guest_log::GuestLog;
use super::health::Health;
use super::tally::{PluginStats, Tally};
use crate::cluster_name::ClusterName;
use crate::crash::Inside;
use crate::layout::{ClusterLayout, PluginLayout};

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
    pub(crate) cluster: ClusterName,
    pub(crate) tenant_name: String,
    pub(crate) layout: PluginLayout,
    pub(super) health: Health,
    pub(super) tally: Tally,
    pub(crate) log: GuestLog,
    /// Whether the tenant may run plugins.
    is_on: AtomicBool,
}

impl Attached {
    fn new(cluster: &ClusterLayout, layout: PluginLayout) -> Self {
        Self {
            cluster: ClusterName::of(cluster),
            tenant_name: cluster.tenant_name.clone(),
            layout,
            health: Health::default(),
            tally: Tally::default(),
            log: GuestLog::default(),
            is_on: cluster.tenant_spec.plugins.into(),
        }
    }

    /// Returns the plugins of a cluster. Unchanged plugins are taken from `before`. While a plugin isn't ready, its previous
    /// version stays. Starts none: a tenant's code runs only on its workers, and the control plane has checked that it starts.
    pub(crate) fn all(cluster: &ClusterLayout, before: &[Arc<Self>]) -> Vec<Arc<Self>> {
        let mut all = Vec::new();
        for layout in &cluster.plugins {
            if let Some(same) = before
                .iter()
                .find(|attached| attached.layout == *layout && attached.tenant_name == cluster.tenant_name)
            {
                all.push(Arc::clone(same));
                continue;
            }
            let new = Self::new(cluster, layout.clone());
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

    /// Whether the tenant may run plugins.
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Returns this instance or a new one, to run the code of the plugin. A crash is blamed on the tenant while the guard exists.
    /// Instances count towards the tenant's limit on this node.
    pub(super) fn enter(&self, existing: Option<Box<dyn Instance>>) -> Result<(Box<dyn Instance>, Inside), Fault> {
        let inside = Inside::enter(self.cluster.tenant, TenantCode::Plugins);
        let module = self.module().filter(|_| self.is_on()).ok_or(Fault::NoRoom)?;
        let instance = existing.map_or_else(|| module.instantiate(self.cluster.tenant), Ok)?;
        Ok((instance, inside))
    }

    /// Returns why the plugin's commands don't run, for an operator. `None` if they run.
    pub(crate) fn quarantined(&self, now: BootTime) -> Option<String> {
        self.health.description(now)
    }

    pub(crate) fn stats(&self) -> PluginStats {
        self.tally.stats()
    }
}
