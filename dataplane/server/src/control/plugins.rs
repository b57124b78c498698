//! Plugins of the desired state: notes in the layout which modules are on the node, and fetches missing ones.
//! Guarantees that an unavailable plugin delays nothing else. Until the plugin is available, its cluster runs the previous version, or its
//! commands return an error, and the reason is reported. Compiling isn't reported as a problem.

use std::collections::{BTreeMap, BTreeSet};

use tenure_tenant::messages::Refused;
use tenure_types::TenantId;
use tenure_wire::control_v1::Desired;
use tracing::{info, warn};

use super::Control;
use super::fetch::Source;
use super::modules::{ModuleError, ModuleId, Needed, ids_of};
use crate::layout::{ClusterName, Layout};
use crate::node::DataNode;

/// Modules that must be fetched, by tenant.
pub(super) type Missing = BTreeMap<TenantId, BTreeSet<ModuleId>>;

/// Modules that are missing although they were fetched: that has failed, or the disk loses them.
#[derive(Debug, Default)]
pub(super) struct Tried {
    /// Number of the period in which each was tried last.
    modules: BTreeMap<ModuleId, u64>,
    period: u64,
}

impl Tried {
    /// Returns one module of each tenant, so that none waits for all of another's. Each module is tried once in a period.
    pub(super) fn next_round(&mut self, missing: &Missing) -> Vec<ModuleId> {
        (self.modules).retain(|id, _| missing.values().any(|ids| ids.contains(id)));
        let next = |ids: &BTreeSet<ModuleId>| {
            let id = *ids.iter().min_by_key(|id| self.modules.get(*id))?;
            (self.modules.insert(id, self.period) != Some(self.period)).then_some(id)
        };
        missing.values().filter_map(next).collect()
    }

    /// Begins the next period.
    pub(super) const fn allow_again(&mut self) {
        self.period += 1;
    }
}

/// Returns the modules of all plugins in a desired state.
pub(super) fn needed(desired: &Desired) -> Needed {
    let modules = desired.clusters.iter().flat_map(|cluster| {
        let ids = cluster
            .plugins
            .iter()
            .filter_map(|plugin| plugin.sha256[..].try_into().ok());
        ids.map(|id| (TenantId::new(cluster.tenant), id))
    });
    modules.collect()
}

impl Control {
    /// Notes in the layout which modules are on the node, and adds the other plugins to `refused`, with the reasons. Returns the modules
    /// that must be fetched.
    pub(super) async fn find_modules(&self, layout: &mut Layout, refused: &mut Vec<Refused>) -> Missing {
        let mut missing = Missing::new();
        for cluster in &mut layout.clusters {
            let of = ClusterName::of(cluster);
            for plugin in &mut cluster.plugins {
                let reason = match &self.modules {
                    None => "this node runs no plugins".to_owned(),
                    Some(modules) => match modules.find(plugin.sha256).await {
                        Ok(()) => {
                            plugin.is_stored = true;
                            continue;
                        }
                        Err(error) => {
                            missing.entry(of.tenant).or_default().insert(plugin.sha256);
                            self.reason_for(plugin.sha256, &error)
                        }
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
        missing
    }

    /// Removes the modules that aren't `needed`. Previous versions that still run stay within a limit: a wake compiles them again.
    pub(super) async fn remove_modules(&self, node: &DataNode, needed: Needed) {
        let ids = ids_of(&needed);
        self.fetch_errors().retain(|id, _| ids.contains(id));
        if let Some(modules) = &self.modules {
            let plugins = node.attached_plugins();
            let running = BTreeSet::from_iter(
                plugins
                    .iter()
                    .map(|plugin| (plugin.cluster.tenant, plugin.layout.sha256)),
            );
            let removed = modules.remove_unused(needed, running).await;
            for plugin in plugins.iter().filter(|plugin| removed.contains(&plugin.layout.sha256)) {
                plugin.forget_module();
            }
        }
    }

    fn reason_for(&self, id: ModuleId, error: &ModuleError) -> String {
        match self.fetch_errors().get(&id) {
            Some(reason) => format!("{error}: {reason}"),
            None => error.to_string(),
        }
    }

    /// Looks missing modules up on disk again.
    pub(super) fn recheck(&self, missing: &Missing) {
        if let Some(modules) = &self.modules {
            modules.recheck(&missing.values().flatten().copied().collect());
        }
    }

    /// Fetches modules, one after the other.
    pub(super) async fn fetch(&self, node: &DataNode, source: Source, ids: Vec<ModuleId>) {
        let Some(modules) = &self.modules else { return };
        for id in ids {
            let stored = match source.fetch(id).await {
                Ok(bytes) => (modules.store(id, bytes).await).map_err(|error| tenure_tenant::error_chain(&error)),
                Err(error) => Err(error.to_string()),
            };
            match stored {
                Ok(displaced) => {
                    info!("fetched the module of a plugin");
                    let plugins = (!displaced.is_empty()).then(|| node.attached_plugins());
                    for plugin in plugins
                        .iter()
                        .flatten()
                        .filter(|one| displaced.contains(&one.layout.sha256))
                    {
                        plugin.forget_module();
                        (node.plugin_service.changed).send_if_modified(|all| all.insert(plugin.cluster.clone()));
                    }
                }
                Err(reason) => {
                    warn!(reason, "could not fetch the module of a plugin");
                    self.fetch_errors().insert(id, reason);
                }
            }
        }
    }

    fn fetch_errors(&self) -> std::sync::MutexGuard<'_, BTreeMap<ModuleId, String>> {
        // A panic can't leave the state behind this lock half changed.
        self.fetch_errors
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
