//! Plugins that are attached to the clusters of this node, with their state and their logs. Tenants compile and run them.
//!
//! One exists as long as the node's newest layout names it, also while its cluster is dormant. Another version, or the same version attached
//! again, is another plugin without past faults. Whatever a tenant says about one is limited in size.

mod guest_log;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tenure_tenant::messages::{AttachedPlugin, Compiled, PluginId, PluginState, PluginStats, Refused};
use tenure_types::BootTime;
use tokio::sync::watch;

use self::guest_log::GuestLog;
use crate::layout::{ClusterLayout, ClusterName, PluginLayout};

/// Reads a module by its SHA-256, and checks it. `None` if it is missing or damaged. May block on disk I/O.
pub type ModuleReader = Arc<dyn Fn([u8; 32]) -> Option<Vec<u8>> + Send + Sync>;

/// State that all plugins of a node share.
#[derive(Default)]
pub(crate) struct PluginService {
    next_id: AtomicU64,
    pub(crate) reader: OnceLock<ModuleReader>,
    /// Clusters with a plugin whose status has changed, or whose module could not be read, since they were last applied.
    pub(crate) changed: watch::Sender<BTreeSet<ClusterName>>,
}

impl std::fmt::Debug for PluginService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PluginService").finish_non_exhaustive()
    }
}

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
    /// Name, version and hash. Its `is_stored` is not kept current.
    pub(crate) layout: PluginLayout,
    pub(crate) log: GuestLog,
    facts: Mutex<Facts>,
    service: Arc<PluginService>,
}

/// Properties of a plugin that change.
#[derive(Debug, Default)]
struct Facts {
    /// Whether the tenant may run plugins.
    is_on: bool,
    is_stored: bool,
    /// Whether it only stays until its replacement runs.
    is_outgoing: bool,
    /// Whether all replicas of its cluster on this node are dormant.
    is_dormant: bool,
    /// Newest result from its tenant. Outlasts sleep, because requests wait while the plugin is compiled again.
    compiled: Option<Compiled>,
    /// Newest state from its tenant.
    state: PluginState,
}

/// Status of a plugin, as the control plane learns it.
#[derive(Debug, PartialEq, Eq)]
enum Status {
    /// Not fetched or not compiled yet.
    Pending,
    /// Compiled, or stored for a dormant cluster.
    Runs,
    Refused(String),
}

impl Facts {
    fn status(&self) -> Status {
        match &self.compiled {
            Some(Compiled::Commands | Compiled::Policy) => Status::Runs,
            Some(Compiled::Refused(reason)) => Status::Refused(reason.clone()),
            _ if self.is_dormant && self.is_stored => Status::Runs,
            Some(Compiled::NoMemory { bytes }) => Status::Refused(format!(
                "its compiled module takes {bytes} bytes, and the tenant has less memory left on this node: detach other plugins"
            )),
            None => Status::Pending,
        }
    }
}

impl Attached {
    fn new(cluster: &ClusterLayout, layout: PluginLayout, service: &Arc<PluginService>) -> Arc<Self> {
        Arc::new(Self {
            id: PluginId(service.next_id.fetch_add(1, Ordering::Relaxed)),
            cluster: ClusterName::of(cluster),
            tenant_name: cluster.tenant_name.clone(),
            layout,
            log: GuestLog::default(),
            facts: Mutex::default(),
            service: Arc::clone(service),
        })
    }

    /// Returns the plugins of a cluster, after those that they replace. Unchanged plugins are taken from `before`. Until a plugin runs,
    /// its previous version stays.
    pub(crate) fn all(cluster: &ClusterLayout, before: &[Arc<Self>], service: &Arc<PluginService>) -> Vec<Arc<Self>> {
        let (mut outgoing, mut wanted) = (Vec::new(), Vec::new());
        for layout in &cluster.plugins {
            let (same, others): (Vec<_>, Vec<_>) = before
                .iter()
                .filter(|one| one.layout.name == layout.name)
                .partition(|one| {
                    (&one.layout.version, one.layout.sha256, &one.tenant_name)
                        == (&layout.version, layout.sha256, &cluster.tenant_name)
                });
            let plugin = same
                .first()
                .map_or_else(|| Self::new(cluster, layout.clone(), service), |same| Arc::clone(same));
            plugin.facts().is_stored = layout.is_stored;
            if !plugin.runs() {
                // One that is being compiled after a sleep may have been reported as running.
                let usable = others.into_iter().filter(|one| one.runs() || one.is_compiling());
                outgoing.extend(usable.max_by_key(|one| one.runs()).cloned());
            }
            wanted.push(plugin);
        }
        // An eviction policy stays until its replacement is ready. Otherwise the cluster would have none.
        let evicts = |plugin: &&Arc<Self>| plugin.facts().compiled == Some(Compiled::Policy);
        if !wanted.iter().all(|plugin| plugin.runs()) && !outgoing.iter().chain(&wanted).any(|one| evicts(&one)) {
            outgoing.extend(before.iter().rfind(evicts).cloned());
        }
        let (outgoing_count, all) = (outgoing.len(), [outgoing, wanted].concat());
        for (index, plugin) in all.iter().enumerate() {
            let mut facts = plugin.facts();
            (facts.is_on, facts.is_outgoing) = (cluster.tenant_spec.plugins, index < outgoing_count);
        }
        all
    }

    fn runs(&self) -> bool {
        self.facts().status() == Status::Runs
    }

    /// Whether the plugin runs, and no other version among `all` has replaced it.
    pub(crate) fn is_in_use(&self, all: &[Arc<Self>]) -> bool {
        let replaces = |other: &Arc<Self>| {
            other.id != self.id
                && other.cluster == self.cluster
                && other.layout.name == self.layout.name
                && other.runs()
        };
        let is_outgoing = self.facts().is_outgoing;
        self.runs() && !(is_outgoing && all.iter().any(replaces))
    }

    /// Whether the node has the module, and waits for the result of its tenant.
    pub(crate) fn is_compiling(&self) -> bool {
        let facts = self.facts();
        facts.is_stored && facts.status() == Status::Pending
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.facts().is_stored
    }

    /// Notes that the file of its module was removed, so that its tenant doesn't ask for it.
    pub(crate) fn forget_module(&self) {
        self.change(|facts| facts.is_stored = false);
    }

    /// Returns the refusal by its tenant, if the layout still has the plugin.
    pub(crate) fn refusal(&self) -> Option<Refused> {
        let facts = self.facts();
        match facts.status() {
            Status::Refused(reason) if facts.is_stored && !facts.is_outgoing => Some(Refused {
                cluster: self.cluster.clone(),
                stream: None,
                plugin: Some(self.layout.name.clone()),
                reason,
            }),
            Status::Pending | Status::Runs | Status::Refused(_) => None,
        }
    }

    /// Returns the plugin as its tenant gets it. So its cluster is not dormant.
    pub(crate) fn for_tenant(&self) -> AttachedPlugin {
        self.set_dormant(false);
        let facts = self.facts();
        AttachedPlugin {
            id: self.id,
            layout: PluginLayout {
                is_stored: facts.is_stored,
                ..self.layout.clone()
            },
            is_on: facts.is_on,
            may_evict: facts.compiled != Some(Compiled::Commands),
            state: facts.state.clone(),
        }
    }

    /// Reads the module for its tenant. Blocks on disk I/O.
    pub(crate) fn read_module(&self) -> Option<Vec<u8>> {
        let module = self.service.reader.get()?(self.layout.sha256);
        if module.is_none() {
            self.note_change();
        }
        module
    }

    pub(crate) fn set_dormant(&self, is_dormant: bool) {
        self.change(|facts| facts.is_dormant = is_dormant);
    }

    pub(crate) fn set_compiled(&self, compiled: Compiled) {
        self.change(|facts| facts.compiled = Some(compiled.bounded()));
    }

    pub(crate) fn set_state(&self, PluginState { stats, faults }: PluginState) {
        let faults = faults.bounded();
        self.facts().state = PluginState { stats, faults };
    }

    fn change(&self, change: impl FnOnce(&mut Facts)) {
        let mut facts = self.facts();
        let before = facts.status();
        change(&mut facts);
        if facts.status() != before {
            self.note_change();
        }
    }

    fn note_change(&self) {
        (self.service.changed).send_if_modified(|clusters| clusters.insert(self.cluster.clone()));
    }

    pub(crate) fn report(&self, now: BootTime) -> PluginReport {
        let state = &self.facts().state;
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

    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
