//! Eviction plugin in a simulation, with the same limits as in a cluster.

use std::cell::RefCell;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::anyhow;
use tenure_engine::eviction::Guest;
use tenure_plugin_abi::{Compiler, Fault, Instance, Module};
use tenure_plugin_host::{Options, PluginHost};
use tenure_simulator::Policy;
use tenure_types::{EvictionRound, PolicyKind, TenantId};

use super::super::module::{module_in, unfit};
use crate::failure::{DEFECT, Failure, OrHint};

/// Maximum number of plugin instances. A tenant can use an eighth of them, so up to 256 simulations run at once.
const INSTANCES_MAX: NonZeroU32 = NonZeroU32::MIN.saturating_add(8 * 256 - 1);

/// Compiler of the plugins of a simulation.
pub(crate) struct Host(PluginHost);

/// Compiled eviction plugin.
pub(crate) struct Plugin {
    name: String,
    start: Box<dyn Fn() -> Guest + Sync>,
    faults: Arc<Faults>,
}

/// Number of faults in all simulations, and the first fault.
#[derive(Default)]
struct Faults(Mutex<(u64, Option<Fault>)>);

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
        let faults = self.faults.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, Some(first)) = &*faults else { return Ok(()) };
        let error = anyhow!("{} failed {count} times; the first time it {first}", self.name());
        Err(Failure::new(
            error,
            "the least recently used key was evicted each time, as in a cluster: correct the plugin",
        ))
    }
}

impl Faults {
    fn record(&self, fault: Fault) {
        let mut faults = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        faults.0 += 1;
        faults.1.get_or_insert(fault);
    }
}

/// Returns an instance for one simulation. After a fault it is replaced, as on a node.
fn start(module: Arc<dyn Module>, kind: PolicyKind, faults: Arc<Faults>) -> Guest {
    let running: RefCell<Option<Box<dyn Instance>>> = RefCell::new(None);
    Guest::new(kind, move |round| {
        let outcome = judge(&*module, &mut running.borrow_mut(), round);
        outcome.map_err(|fault| faults.record(fault)).is_ok()
    })
}

fn judge(module: &dyn Module, running: &mut Option<Box<dyn Instance>>, round: &mut EvictionRound) -> Result<(), Fault> {
    let mut instance = match running.take() {
        Some(instance) => instance,
        None => module.instantiate(TenantId::new(0))?,
    };
    instance.evict(round)?;
    *running = Some(instance);
    Ok(())
}
