//! Plugins of the desired state: adds their modules to the layout, and compiles or fetches missing ones.
//! Guarantees that an unavailable plugin delays nothing else. Until the plugin is available, its cluster runs the previous version, or its
//! commands return an error, and the reason is reported. Compiling isn't reported as a problem.

use std::collections::{BTreeMap, BTreeSet};

use tenure_tenant::messages::Refused;
use tenure_types::TenantId;
use tenure_wire::control_v1::Desired;
use tracing::{info, warn};

use super::Control;
use super::modules::{ModuleError, ModuleId, Needed};
use crate::layout::{ClusterName, Layout};
use crate::node::DataNode;

/// Modules that plugins of the layout need and that can't run yet.
#[derive(Debug, Default)]
pub(super) struct PendingModules {
    /// For each tenant, the first of its modules that has not been looked up on disk and compiled yet. So tenants take turns.
    pub(super) uncompiled: BTreeMap<TenantId, ModuleId>,
    /// Modules that must be fetched from the control plane, because they are not on disk or unreadable.
    pub(super) missing: BTreeSet<ModuleId>,
    /// Whether a module was refused for lack of memory, which may be free later.
    pub(super) lacks_memory: bool,
}

impl PendingModules {
    pub(super) fn is_empty(&self) -> bool {
        self.uncompiled.is_empty() && self.missing.is_empty()
    }
}

/// Returns the modules of all plugins in a desired state.
pub(super) fn needed(desired: &Desired) -> Needed {
    let of_clusters = desired.clusters.iter().flat_map(|cluster| {
        let ids = cluster
            .plugins
            .iter()
            .filter_map(|plugin| plugin.sha256[..].try_into().ok());
        ids.map(|id| (TenantId::new(cluster.tenant), id))
    });
    of_clusters.collect()
}

impl Control {
    /// Adds the compiled modules to the layout, and the plugins that can't run to `refused`, with the reasons. Returns the modules that
    /// must be compiled or fetched. `needed`: the modules of all clusters, also of those that the layout lacks.
    pub(super) async fn add_modules(
        &self,
        node: &DataNode,
        layout: &mut Layout,
        needed: Needed,
        refused: &mut Vec<Refused>,
    ) -> PendingModules {
        let mut pending = PendingModules::default();
        for cluster in &mut layout.clusters {
            let of = ClusterName::of(cluster);
            for plugin in &mut cluster.plugins {
                let reason = match &self.modules {
                    None => "this node runs no plugins".to_owned(),
                    Some(modules) => match modules.get(of.tenant, plugin, || node.memory_of(of.tenant)) {
                        Ok(module) => {
                            plugin.module = Some(module);
                            continue;
                        }
                        // The module will be compiled soon, so nothing is refused.
                        Err(ModuleError::NotCompiled) => {
                            pending.uncompiled.entry(of.tenant).or_insert(plugin.sha256);
                            continue;
                        }
                        Err(error) => self.reason_for(plugin.sha256, &error, &mut pending),
                    },
                };
                refused.push(Refused {
                    cluster: of.clone(),
                    stream: None,
                    plugin: Some(plugin.name.clone()),
                    reason,
                });
            }
        }
        self.fetch_errors()
            .retain(|id, _| needed.iter().any(|(_, other)| other == id));
        if let Some(modules) = &self.modules {
            modules.set_needed(needed);
            // Previous versions may still run until all new modules are available.
            if pending.is_empty() {
                modules.remove_unused().await;
            }
        }
        pending
    }

    fn reason_for(&self, id: ModuleId, error: &ModuleError, pending: &mut PendingModules) -> String {
        pending.lacks_memory |= matches!(error, ModuleError::NoMemory { .. });
        if !matches!(error, ModuleError::Missing | ModuleError::Unreadable { .. }) {
            return error.to_string();
        }
        pending.missing.insert(id);
        match self.fetch_errors().get(&id) {
            Some(reason) => format!("{error}: {reason}"),
            None => error.to_string(),
        }
    }

    /// Compiles these modules from disk, one after the other.
    pub(super) async fn compile(&self, node: &DataNode, uncompiled: &BTreeMap<TenantId, ModuleId>) {
        if let Some(modules) = &self.modules {
            for (tenant, id) in uncompiled {
                modules.compile(*tenant, *id, node.memory_of(*tenant)).await;
            }
        }
    }

    /// Looks missing modules up on disk again.
    pub(super) fn recheck(&self, missing: &BTreeSet<ModuleId>) {
        if let Some(modules) = &self.modules {
            modules.recheck(missing);
        }
    }

    /// Fetches missing modules, one after the other. Returns whether any was fetched.
    pub(super) async fn fetch(&self, missing: &BTreeSet<ModuleId>) -> bool {
        let source = self.source.borrow().clone();
        let (Some(modules), Some(source)) = (&self.modules, source) else {
            return false;
        };
        let mut has_fetched = false;
        for id in missing {
            let failure = match source.fetch(*id).await {
                Ok(bytes) => match modules.store(*id, bytes).await {
                    Ok(()) => None,
                    Err(error) => Some(tenure_tenant::error_chain(&error)),
                },
                Err(error) => Some(error.to_string()),
            };
            match failure {
                None => {
                    info!("fetched the module of a plugin");
                    has_fetched = true;
                }
                Some(reason) => {
                    warn!(reason, "could not fetch the module of a plugin");
                    let mut fetch_errors = self.fetch_errors();
                    fetch_errors.insert(*id, reason);
                }
            }
        }
        has_fetched
    }

    fn fetch_errors(&self) -> std::sync::MutexGuard<'_, BTreeMap<ModuleId, String>> {
        // A panic can't leave the state behind this lock half changed.
        self.fetch_errors
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
