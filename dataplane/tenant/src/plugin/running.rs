//! Plugins of a cluster on one worker: their commands by name, and the instances that run them.
//!
//! A detached plugin is dropped at once, with its instance. Only shards that evict by it keep it, until
//! [`Replica::apply_limits`](crate::replica::Replica::apply_limits). An unchanged plugin keeps its instance.
//!
//! Each plugin has one instance, since the calls of a worker run one after the other. It is created at the first call:
//! a tenant has a limited number of instances, and most plugins are called on few workers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use tenure_plugin_abi::{Failure, Fault, Instance};
use tenure_types::{BootTime, EvictionRound, PolicyKind};
use tracing::{debug, error, warn};

use super::{Attached, CallHost, Natives, PluginCommand, PluginError};
use crate::budget::{Budget, Share};
use crate::clocks::Clocks;
use crate::messages::LogLine;

/// Maximum length of a command's name, in bytes.
const NAME_BYTES_MAX: usize = tenure_plugin_abi::COMMAND_NAME_BYTES_MAX;

/// Plugins of a cluster on one worker. Shared by its replicas there.
#[derive(Debug)]
pub(crate) struct Plugins {
    natives: Rc<Natives>,
    budget: Rc<Budget>,
    current: RefCell<Current>,
    /// Number of changes of `current`.
    revision: Cell<u64>,
}

#[derive(Debug, Default)]
struct Current {
    attached: Vec<Arc<Attached>>,
    commands: BTreeMap<Rc<str>, Rc<PluginCommand>>,
    running: Vec<Rc<Running>>,
    /// Attached plugins that aren't ready on this node.
    not_ready: Vec<Arc<Attached>>,
}

/// Result of a search for a name that no native command has.
#[derive(Debug)]
pub(crate) enum FoundPlugin {
    Command(Rc<PluginCommand>),
    NotReady { name: String },
}

/// Plugins that a request may need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Any plugin, because its command is unknown.
    Any,
    /// The plugins that the cluster had at its start. Requests don't wait for one that is attached later.
    Promised,
    /// The eviction policy that the cluster had at its start.
    Policy,
}

impl Plugins {
    pub(crate) fn new(natives: Rc<Natives>, budget: Rc<Budget>, attached: &[Arc<Attached>]) -> Rc<Self> {
        let plugins = Self {
            natives,
            budget,
            current: RefCell::default(),
            revision: Cell::new(0),
        };
        plugins.replace(attached);
        Rc::new(plugins)
    }

    /// Replaces the attached plugins.
    pub(crate) fn replace(&self, attached: &[Arc<Attached>]) {
        let mut next = Current::default();
        next.attached.extend_from_slice(attached);
        for (index, attached) in attached.iter().enumerate() {
            let replaces =
                |later: &Arc<Attached>| later.layout.name == attached.layout.name && later.module().is_some();
            if next.attached[index + 1..].iter().any(replaces) {
                continue;
            }
            if attached.module().is_none() {
                next.not_ready.push(Arc::clone(attached));
                continue;
            }
            let before = self.current.borrow();
            let same = before
                .running
                .iter()
                .find(|running| Arc::ptr_eq(&running.attached, attached));
            let running = same.cloned().unwrap_or_else(|| Running::new(attached, self));
            next.running.push(running);
        }
        for running in &next.running {
            let Some(module) = running.attached.module() else {
                continue;
            };
            let commands = PluginCommand::all(module.manifest(), running);
            next.commands
                .extend(commands.map(|command| (Rc::clone(command.name()), Rc::new(command))));
        }
        // Dropping instances may take long, so nothing may be borrowed meanwhile.
        drop(self.current.replace(next));
        self.revision.update(|revision| revision + 1);
    }

    /// Adds the plugins that have been compiled meanwhile. Returns a number that differs after each change. Must not be called within a turn.
    #[inline]
    pub(crate) fn refresh(&self) -> u64 {
        if self.current.borrow().not_ready.iter().any(|one| one.module().is_some()) {
            let attached = self.current.borrow().attached.clone();
            self.replace(&attached);
        }
        self.revision.get()
    }

    /// Finds a command by name, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<FoundPlugin> {
        let current = self.current.borrow();
        if current.commands.is_empty() && current.not_ready.is_empty() {
            return None;
        }
        let mut buffer = [0; NAME_BYTES_MAX];
        let lower = buffer.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        let lower = std::str::from_utf8(lower).ok()?;
        if let Some(command) = current.commands.get(lower) {
            return Some(FoundPlugin::Command(Rc::clone(command)));
        }
        // Only a module knows its commands, so each plugin that isn't ready may have this one. Most use their name as the prefix.
        let (prefix, _) = lower.split_once('.')?;
        let names = current.not_ready.iter().map(|attached| &attached.layout.name);
        let names = names.filter(|name| !current.running.iter().any(|one| one.attached.layout.name == **name));
        let name = names.min_by_key(|name| *name != prefix)?.clone();
        Some(FoundPlugin::NotReady { name })
    }

    /// Whether all plugins are ready.
    #[inline]
    pub(crate) fn are_ready(&self) -> bool {
        self.current.borrow().not_ready.is_empty()
    }

    /// Whether a needed plugin is still fetched or compiled, and its timeout has not passed.
    pub(crate) fn awaits(&self, need: Need) -> bool {
        let is_needed = |plugin: &Attached| match need {
            Need::Any => true,
            Need::Promised => plugin.is_from_start,
            Need::Policy => plugin.is_from_start && plugin.may_evict && self.eviction_policy().is_none(),
        };
        let current = self.current.borrow();
        current.not_ready.iter().any(|one| is_needed(one) && one.is_awaited())
    }

    /// Returns all commands, ordered by name.
    pub(crate) fn commands(&self) -> Vec<Rc<PluginCommand>> {
        self.current.borrow().commands.values().cloned().collect()
    }

    /// Returns the eviction policy, if one is attached and ready. If there are several, the last one counts.
    pub(crate) fn eviction_policy(&self) -> Option<Rc<Running>> {
        let current = self.current.borrow();
        let mut newest_first = current.running.iter().rev();
        newest_first.find(|running| running.policy_kind().is_some()).cloned()
    }

    /// Returns the name and version of each plugin that is ready.
    pub(crate) fn list(&self) -> Vec<(String, String)> {
        let current = self.current.borrow();
        let layouts = current.running.iter().map(|running| &running.attached.layout);
        layouts
            .map(|layout| (layout.name.clone(), layout.version.clone()))
            .collect()
    }
}

/// Plugin on this worker.
pub(crate) struct Running {
    pub(super) attached: Arc<Attached>,
    natives: Rc<Natives>,
    /// Instance for the next call. `None` before the first call, during a call, and after a fault.
    instance: Cell<Option<Box<dyn Instance>>>,
    /// Memory of the instance when it was last recorded, in bytes.
    memory_bytes: Cell<usize>,
    /// The same memory, as part of the tenant's budget.
    memory: Share,
    /// Host for the next call. `None` before the first call and during a call.
    host: Cell<Option<Box<CallHost>>>,
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Running")
            .field("attached", &self.attached)
            .finish_non_exhaustive()
    }
}

impl Running {
    fn new(attached: &Arc<Attached>, plugins: &Plugins) -> Rc<Self> {
        Rc::new(Self {
            attached: Arc::clone(attached),
            natives: Rc::clone(&plugins.natives),
            memory: plugins.budget.memory_bytes.take_anyway(0),
            instance: Cell::new(None),
            memory_bytes: Cell::new(0),
            host: Cell::new(None),
        })
    }

    /// Checks that the plugin is neither turned off nor quarantined.
    pub(crate) fn check(&self, now: BootTime) -> Result<(), PluginError> {
        if !self.attached.is_on() {
            return Err(PluginError::Off);
        }
        match self.attached.quarantine(now) {
            None => Ok(()),
            Some((left, fault)) => Err(PluginError::Quarantined {
                name: self.name(),
                seconds: left.as_secs().max(1),
                fault,
            }),
        }
    }

    /// Returns the host for a call.
    pub(crate) fn take_host(self: &Rc<Self>) -> Box<CallHost> {
        self.host
            .take()
            .unwrap_or_else(|| Box::new(CallHost::new(self, &self.natives)))
    }

    /// Takes the host back after a call.
    pub(crate) fn give_back(&self, host: Box<CallHost>) {
        self.host.set(Some(host));
    }

    /// Runs a command, and records its duration. If no host is returned, the data on which the call worked is lost.
    pub(crate) fn call(
        &self,
        command: &PluginCommand,
        host: Box<CallHost>,
        clock: &Clocks,
    ) -> (Option<Box<CallHost>>, Result<(), PluginError>) {
        let mut instance = match self.attached.instance(self.instance.take()) {
            Ok(instance) => instance,
            Err(fault) => return (Some(host), Err(self.note_fault(clock, command.name(), fault, false))),
        };
        let begun_at = clock.boot();
        let (host, outcome) = instance.call(command.number(), host);
        self.note_call(clock, begun_at, &mut *instance);
        let host = host.into_any().downcast::<CallHost>().ok();
        let outcome = match outcome {
            Err(Failure::Fault(fault)) => {
                self.note_memory(0);
                let is_excused = host.as_ref().is_some_and(|host| host.has_large_input());
                return (host, Err(self.note_fault(clock, command.name(), fault, is_excused)));
            }
            Err(Failure::Refused { message }) => {
                self.attached.tally.note_refusal();
                Err(PluginError::Refused { message })
            }
            Ok(()) => Ok(()),
        };
        self.keep(instance);
        (host, outcome)
    }

    /// Returns the kind of the eviction policy. `None` if the plugin isn't one.
    pub(super) fn policy_kind(&self) -> Option<PolicyKind> {
        self.attached.module().and_then(|module| module.manifest().policy)
    }

    /// Lets the eviction policy judge the keys of a round, and records the duration. Returns false if it failed or must
    /// not run now.
    pub(super) fn evict(&self, round: &mut EvictionRound, until: BootTime, clock: &Clocks) -> bool {
        let begun_at = clock.boot();
        if begun_at >= until || self.check(begun_at).is_err() {
            return false;
        }
        let instance = self.attached.instance(self.instance.take());
        let judged = instance.and_then(|mut instance| {
            let judged = instance.evict(round);
            self.note_call(clock, begun_at, &mut *instance);
            judged.map(|()| instance)
        });
        match judged {
            Ok(instance) => self.keep(instance),
            Err(fault) => {
                self.note_memory(0);
                self.note_fault(clock, "eviction", fault, false);
                return false;
            }
        }
        true
    }

    /// Records the duration of a call that has just ended, and what it has printed.
    fn note_call(&self, clock: &Clocks, begun_at: BootTime, instance: &mut dyn Instance) {
        self.attached.tally.note_call(clock.boot().elapsed_since(begun_at));
        for (level, text) in instance.take_log() {
            let (at, level) = (clock.wall(), Some(level));
            self.attached.log(LogLine { at, level, text });
        }
    }

    pub(crate) fn name(&self) -> String {
        self.attached.layout.name.clone()
    }

    /// Keeps the instance for the next call, if the tenant has memory for it. Otherwise that call starts a new one.
    fn keep(&self, instance: Box<dyn Instance>) {
        self.note_memory(instance.memory_bytes());
        if self.memory.is_over() {
            return self.note_memory(0);
        }
        self.instance.set(Some(instance));
    }

    fn note_memory(&self, bytes: usize) {
        self.attached.tally.note_memory(self.memory_bytes.replace(bytes), bytes);
        self.memory.set(bytes);
    }

    /// Records a fault. `during`: name of the command, for the tenant's log. `is_excused`: whether a client may have caused it by the size of
    /// its data. Such a fault leads to no quarantine, which would hit all other clients.
    pub(crate) fn note_fault(&self, clock: &Clocks, during: &str, fault: Fault, is_excused: bool) -> PluginError {
        let log = |text| {
            let at = clock.wall();
            self.attached.log(LogLine { at, level: None, text });
        };
        log(format!("{during}: {fault}"));
        let Attached { cluster, layout, .. } = &*self.attached;
        let (tenant, cluster, plugin, version) = (cluster.tenant.get(), &cluster.name, &layout.name, &layout.version);
        self.attached.tally.note_fault(&fault);
        // The text of a panic can have data of the tenant, so the operator's log gets only the reason.
        let reason = fault.reason();
        if fault.is_want_of_room() {
            // Not a warning: every call fails as long as this lasts, and no quarantine limits the messages.
            debug!(tenant, cluster, plugin, version, "no capacity for a plugin instance");
        } else if is_excused {
            debug!(
                tenant,
                cluster, plugin, version, reason, "call of a plugin with large input failed"
            );
        } else {
            warn!(tenant, cluster, plugin, version, reason, "call of a plugin failed");
        }
        if !is_excused && let Some(length) = self.attached.note_fault(clock.boot(), &fault) {
            let seconds = length.as_secs();
            log(format!("quarantined for {seconds} s after too many faults"));
            error!(
                tenant,
                cluster, plugin, version, seconds, reason, "plugin quarantined after too many faults"
            );
        }
        PluginError::Failed {
            name: layout.name.clone(),
            version: layout.version.clone(),
            fault,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.note_memory(0);
    }
}
