//! Plugin that is attached to a cluster, shared by the workers of its tenant.
//! Guarantees that the node has its last state when it is dropped, so that sleep ends no quarantine and resets no counter.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_plugin_abi::{Fault, Instance, Module};
use tenure_types::{BootTime, TenantCode};

use super::tally::Tally;
use crate::crash::Inside;
use crate::layout::{ClusterLayout, ClusterName, PluginLayout};
use crate::messages::{AttachedPlugin, Faults, LogLine, Notice, PluginId, PluginState};
use crate::node::Node;

/// Plugin that is attached to a cluster.
#[derive(Debug)]
pub(crate) struct Attached {
    id: PluginId,
    pub(super) cluster: ClusterName,
    pub(super) layout: PluginLayout,
    pub(super) tally: Tally,
    faults: Mutex<Faults>,
    /// End of the quarantine, in nanoseconds since boot. Read without a lock by each call.
    quarantined_until: AtomicU64,
    /// Whether the tenant may run plugins.
    is_on: AtomicBool,
    node: Arc<Node>,
}

impl Attached {
    /// Returns the plugins of a cluster. Those in `before` are kept.
    pub(crate) fn all(
        cluster: &ClusterLayout,
        plugins: Vec<AttachedPlugin>,
        before: &[Arc<Self>],
        node: &Arc<Node>,
    ) -> Vec<Arc<Self>> {
        let new = |AttachedPlugin {
                       id,
                       layout,
                       state,
                       is_on,
                   }| Self {
            id,
            cluster: ClusterName::of(cluster),
            layout,
            tally: Tally::after(&state.stats),
            quarantined_until: state.faults.quarantined_until().map_or(0, BootTime::as_nanos).into(),
            faults: state.faults.into(),
            is_on: is_on.into(),
            node: Arc::clone(node),
        };
        let attach = |plugin: AttachedPlugin| {
            let same = before.iter().find(|attached| attached.id == plugin.id).cloned();
            let same = same.inspect(|same| same.is_on.store(plugin.is_on, Ordering::Relaxed));
            same.unwrap_or_else(|| Arc::new(new(plugin)))
        };
        plugins.into_iter().map(attach).collect()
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

    /// Returns the rest of the quarantine, and its cause. `None` if the plugin may run.
    #[inline]
    pub(super) fn quarantine(&self, now: BootTime) -> Option<(Duration, Fault)> {
        if now.as_nanos() >= self.quarantined_until.load(Ordering::Relaxed) {
            return None;
        }
        self.faults().quarantine(now)
    }

    /// Records a fault. Returns the length of the quarantine if one begins.
    pub(super) fn note_fault(&self, now: BootTime, fault: &Fault) -> Option<Duration> {
        let mut faults = self.faults();
        let length = faults.note(now, fault)?;
        let until = now.saturating_add(length);
        self.quarantined_until.store(until.as_nanos(), Ordering::Relaxed);
        Some(length)
    }

    /// Adds a line to the log that the tenant can read.
    pub(super) fn log(&self, line: LogLine) {
        self.node.tell(Notice::PluginLog(self.id, line));
    }

    pub(crate) fn tell_state(&self) {
        // Locked until it is sent, so that the newest state arrives last.
        let locked = self.faults();
        let (stats, faults) = (self.tally.stats(), locked.clone());
        self.node.tell(Notice::Plugin(self.id, PluginState { stats, faults }));
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        // No change can panic half-way.
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.tell_state();
    }
}
