//! Plugin that is attached to a cluster, shared by the workers of its tenant.
//! Guarantees that the node has its last state when it is dropped, so that sleep ends no quarantine and resets no counter.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tenure_plugin_abi::{Fault, Instance, Module};
use tenure_types::{BootTime, WallTime};
use tokio::time::Instant;

use super::modules::{Code, lock};
use super::tally::Tally;
use crate::layout::{ClusterLayout, ClusterName, PluginLayout};
use crate::messages::{Answer, AttachedPlugin, Compiled, Faults, LogLine, Notice, PluginId, PluginState, reply};
use crate::node::Node;

/// Time in which requests wait for a module that the node doesn't have. Below the timeouts of common client libraries.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Time in which requests wait for a module that the node has. As long as a reply may wait for the log.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(10);

/// Plugin that is attached to a cluster.
#[derive(Debug)]
pub(crate) struct Attached {
    id: PluginId,
    pub(super) cluster: ClusterName,
    pub(super) layout: PluginLayout,
    pub(super) tally: Tally,
    faults: Mutex<Faults>,
    /// State that the node has.
    told_state: Mutex<PluginState>,
    /// End of the quarantine, in nanoseconds since boot. Read without a lock by each call.
    quarantined_until: AtomicU64,
    /// Whether the tenant may run plugins.
    is_on: AtomicBool,
    /// Whether the cluster had it when it started in this tenant. Clients may then rely on it before it is compiled.
    pub(super) is_from_start: bool,
    pub(super) may_evict: bool,
    code: OnceLock<Arc<Code>>,
    progress: Mutex<Progress>,
    printed: Mutex<Printed>,
    node: Arc<Node>,
}

/// Lines of a plugin since its state was last sent.
#[derive(Debug, Default)]
struct Printed {
    sent: usize,
    /// Number of the others, and the time of the last one.
    dropped: Option<(u64, WallTime)>,
}

/// Progress towards the code of a plugin.
#[derive(Debug)]
struct Progress {
    /// Whether the node has the module. Newer than the layout.
    is_stored: bool,
    /// Time of the last change of `is_stored`.
    since: Instant,
    /// Result that the node was told.
    told: Option<Compiled>,
}

impl Attached {
    /// Returns the plugins of a cluster. Those in `before` are kept. `None`: the cluster starts.
    pub(crate) fn all(
        cluster: &ClusterLayout,
        plugins: Vec<AttachedPlugin>,
        before: Option<&[Arc<Self>]>,
        node: &Arc<Node>,
    ) -> Vec<Arc<Self>> {
        let new = |plugin: AttachedPlugin| Self {
            id: plugin.id,
            cluster: ClusterName::of(cluster),
            tally: Tally::after(&plugin.state.stats),
            quarantined_until: plugin
                .state
                .faults
                .quarantined_until()
                .map_or(0, BootTime::as_nanos)
                .into(),
            faults: plugin.state.faults.clone().into(),
            told_state: plugin.state.into(),
            is_on: plugin.is_on.into(),
            is_from_start: before.is_none(),
            may_evict: plugin.may_evict,
            code: OnceLock::new(),
            progress: Mutex::new(Progress {
                is_stored: plugin.layout.is_stored,
                since: Instant::now(),
                told: None,
            }),
            printed: Mutex::default(),
            layout: plugin.layout,
            node: Arc::clone(node),
        };
        let attach = |plugin: AttachedPlugin| {
            let same = before.into_iter().flatten().find(|attached| attached.id == plugin.id);
            let same = same.inspect(|same| same.update(&plugin)).cloned();
            same.unwrap_or_else(|| Arc::new(new(plugin)))
        };
        plugins.into_iter().map(attach).collect()
    }

    fn update(&self, plugin: &AttachedPlugin) {
        self.is_on.store(plugin.is_on, Ordering::Relaxed);
        let mut progress = lock(&self.progress);
        if progress.is_stored != plugin.layout.is_stored {
            (progress.is_stored, progress.since) = (plugin.layout.is_stored, Instant::now());
        }
    }

    /// Returns the compiled module. `None` if the plugin isn't ready on this node.
    pub(crate) fn module(&self) -> Option<&Arc<dyn Module>> {
        let (module, _) = self.code.get()?.as_ref().as_ref().ok()?;
        let manifest = module.manifest();
        (manifest.name == self.layout.name && manifest.version == self.layout.version).then_some(module)
    }

    /// Whether requests wait for the plugin, on a worker that doesn't run it yet.
    pub(super) fn is_awaited(&self) -> bool {
        let progress = lock(&self.progress);
        match progress.told {
            Some(Compiled::Commands | Compiled::Policy) => true,
            Some(Compiled::NoMemory { .. } | Compiled::Refused(_)) => false,
            None if progress.is_stored => progress.since.elapsed() < COMPILE_TIMEOUT,
            None => progress.since.elapsed() < FETCH_TIMEOUT,
        }
    }

    /// Whether an attempt to compile it can succeed, if the tenant has this much memory left.
    pub(super) fn can_compile(&self, free_bytes: usize) -> bool {
        let progress = lock(&self.progress);
        progress.is_stored && !matches!(progress.told, Some(Compiled::NoMemory { bytes }) if bytes > free_bytes)
    }

    pub(super) fn request_module(&self) -> Answer<Option<Vec<u8>>> {
        let (reply, answer) = reply();
        self.node.tell(Notice::ReadModule(self.id, reply));
        answer
    }

    /// Sets the code, which workers take at their next turn, and then tells the node.
    pub(crate) fn set_code(&self, code: Arc<Code>) {
        let code = self.code.get_or_init(|| code);
        self.tell_compiled(match code.as_ref().as_ref().map(|(module, _)| module.manifest()) {
            Err(reason) => Compiled::Refused(reason.clone()),
            Ok(other) if self.module().is_none() => {
                Compiled::Refused(format!("its module belongs to {} {}", other.name, other.version))
            }
            Ok(manifest) if manifest.policy.is_some() => Compiled::Policy,
            Ok(_) => Compiled::Commands,
        });
    }

    pub(super) fn tell_compiled(&self, compiled: Compiled) {
        lock(&self.progress).told = Some(compiled.clone());
        self.node.tell(Notice::Compiled(self.id, compiled));
    }

    /// Whether the tenant may run plugins.
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Returns this instance or a new one, to run the code of the plugin. Instances count towards the tenant's limit on this node.
    pub(super) fn instance(&self, existing: Option<Box<dyn Instance>>) -> Result<Box<dyn Instance>, Fault> {
        let module = self.module().filter(|_| self.is_on()).ok_or(Fault::NoRoom)?;
        existing.map_or_else(|| module.instantiate(), Ok)
    }

    /// Returns the rest of the quarantine, and its cause. `None` if the plugin may run.
    #[inline]
    pub(super) fn quarantine(&self, now: BootTime) -> Option<(Duration, String)> {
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
        let mut printed = lock(&self.printed);
        if line.fits_after(printed.sent) {
            printed.sent += 1;
            self.node.tell(Notice::PluginLog(self.id, line));
        } else {
            printed.dropped = Some((printed.dropped.map_or(0, |(lines, _)| lines) + 1, line.at));
        }
    }

    /// Sends the state if it has changed.
    pub(crate) fn tell_state(&self) {
        if let Some((lines, at)) = std::mem::take(&mut *lock(&self.printed)).dropped {
            self.node.tell(Notice::LinesDropped(self.id, lines, at));
        }
        // Locked until it is sent, so that the newest state arrives last.
        let mut told = lock(&self.told_state);
        let (stats, faults) = (self.tally.stats(), self.faults().clone());
        let state = PluginState { stats, faults };
        if *told != state {
            told.clone_from(&state);
            self.node.tell(Notice::Plugin(self.id, state));
        }
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        lock(&self.faults)
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.tell_state();
    }
}

#[cfg(test)]
mod tests {
    use tenure_plugin_abi::LogLevel;

    use super::*;
    use crate::testing::cluster;
    use crate::testing::plugins::FakePlugin;

    #[test]
    fn a_plugin_sends_a_limited_number_of_lines_between_two_ticks_and_counts_the_others() {
        let (sender, notices) = std::sync::mpsc::channel();
        let node = Node::new(Arc::new(move |notice| drop(sender.send(notice))));
        let plugin = AttachedPlugin {
            id: PluginId(1),
            layout: FakePlugin::new("t", "1.0.0").layout(),
            is_on: true,
            may_evict: true,
            state: PluginState::default(),
        };
        let plugin = Attached::all(&cluster(), vec![plugin], None, &node).remove(0);
        for _ in 0..2 {
            for _ in 0..1000 {
                let (at, level, text) = (WallTime::from_unix_millis(1), Some(LogLevel::Info), String::new());
                plugin.log(LogLine { at, level, text });
            }
            assert_eq!(notices.try_iter().count(), 100);
            plugin.tell_state();
            assert!(matches!(notices.try_recv(), Ok(Notice::LinesDropped(_, 900, _))));
        }
    }
}
