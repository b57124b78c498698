//! Eviction plugin in a simulation, with the same limits as in a cluster.

use std::cell::RefCell;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::anyhow;
use tenure_engine::eviction::Guest;
use tenure_plugin_abi::{Compiler, Fault, Instance, Module};
use tenure_plugin_host::{Options, PluginHost};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_simulator::Policy;
use tenure_types::{EvictionRound, PolicyKind};

use super::super::module::{module_in, unfit};

/// Maximum number of plugin instances, and so of simulations that run at once.
const INSTANCES_MAX: NonZeroU32 = NonZeroU32::MIN.saturating_add(255);

/// Number of faults after which a plugin isn't called any more. One that loops would take its whole time limit for each eviction.
const FAULTS_MAX: u64 = 100;

/// Compiler of the plugins of a simulation.
pub(crate) struct Host(PluginHost);

/// Compiled eviction plugin.
pub(crate) struct Plugin {
    name: String,
    start: Box<dyn Fn() -> Guest + Sync>,
    faults: Arc<Faults>,
}

/// Faults of a plugin in all simulations.
#[derive(Default)]
struct Faults {
    count: AtomicU64,
    first: OnceLock<Fault>,
}

impl Host {
    pub(crate) fn new() -> Result<Self, Failure> {
        let options = Options {
            instances_max: INSTANCES_MAX,
        };
        PluginHost::new(options).map(Self).or_hint(DEFECT)
    }

    /// Compiles the plugin in a project or a file.
    pub(crate) fn load(&self, path: &Path) -> Result<Plugin, Failure> {
        self.compile(&module_in(path)?)
    }

    pub(crate) fn compile(&self, module: &[u8]) -> Result<Plugin, Failure> {
        let module = self.0.compile(module).map_err(unfit)?;
        let name = module.manifest().name.clone();
        let kind = module.manifest().policy.ok_or_else(|| {
            let error = anyhow!("{name} adds commands and is no eviction policy");
            Failure::usage(error, "simulate a plugin of kind evict")
        })?;
        let faults = Arc::<Faults>::default();
        let of_guests = Arc::clone(&faults);
        let start = Box::new(move || start(Arc::clone(&module), kind, Arc::clone(&of_guests)));
        Ok(Plugin { name, start, faults })
    }
}

impl Plugin {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the plugin as a policy of this name. `is_volatile`: whether it is shown only keys with an expiry.
    pub(crate) fn policy<'a>(&'a self, name: &'a str, is_volatile: bool) -> Policy<'a> {
        Policy::guest(name, &self.start, is_volatile)
    }

    /// Returns an error if the plugin has failed in a simulation.
    pub(crate) fn check_faults(&self) -> Result<(), Failure> {
        let Some(first) = self.faults.first.get() else {
            return Ok(());
        };
        let times = match self.faults.count.load(Ordering::Relaxed) {
            FAULTS_MAX.. => format!("{FAULTS_MAX} times, and was not called again"),
            count => format!("{count} times"),
        };
        let error = anyhow!("{} failed {times}; the first time it {first}", self.name());
        Err(Failure::new(
            error,
            "the least recently used key was evicted each time, as in a cluster: correct the plugin",
        ))
    }
}

impl Faults {
    fn record(&self, fault: Fault) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.first.get_or_init(|| fault);
    }
}

/// Returns an instance for one simulation. After a fault it is replaced, as on a node.
fn start(module: Arc<dyn Module>, kind: PolicyKind, faults: Arc<Faults>) -> Guest {
    let running: RefCell<Option<Box<dyn Instance>>> = RefCell::new(None);
    Guest::new(kind, move |round| {
        if faults.count.load(Ordering::Relaxed) >= FAULTS_MAX {
            return false;
        }
        let outcome = judge(&*module, &mut running.borrow_mut(), round);
        outcome.map_err(|fault| faults.record(fault)).is_ok()
    })
}

fn judge(module: &dyn Module, running: &mut Option<Box<dyn Instance>>, round: &mut EvictionRound) -> Result<(), Fault> {
    let mut instance = match running.take() {
        Some(instance) => instance,
        None => module.instantiate()?,
    };
    instance.evict(round)?;
    *running = Some(instance);
    Ok(())
}
