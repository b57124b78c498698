//! Eviction plugin in a simulation, with the same limits as in a cluster.

use std::cell::RefCell;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::anyhow;
use tenure_engine::eviction::Guest;
use tenure_plugin_abi::{Compiler, Fault, Instance, Module};
use tenure_plugin_host::{Options, PluginHost};
use tenure_types::{EvictionRound, PolicyKind, TenantId};

use super::super::module::{module_in, unfit};
use crate::failure::{DEFECT, Failure, OrHint};

/// Maximum number of plugin instances. A tenant can use an eighth of them, so up to 256 simulations run at once.
const INSTANCES_MAX: NonZeroU32 = NonZeroU32::MIN.saturating_add(8 * 256 - 1);

pub(super) struct Plugin {
    module: Arc<dyn Module>,
    kind: PolicyKind,
    faults: Arc<Faults>,
}

/// Number of faults in all simulations, and the first fault.
#[derive(Default)]
struct Faults(Mutex<(u64, Option<Fault>)>);

impl Plugin {
    pub(super) fn load(path: &str) -> Result<Self, Failure> {
        let module = module_in(Path::new(path))?;
        let options = Options {
            instances_max: INSTANCES_MAX,
        };
        let host = PluginHost::new(options).or_hint(DEFECT)?;
        let module = host.compile(&module).map_err(unfit)?;
        let kind = module.manifest().policy.ok_or_else(|| {
            let error = anyhow!("{path} adds commands and is no eviction policy");
            Failure::usage(error, "simulate a plugin of kind evict")
        })?;
        Ok(Self {
            module,
            kind,
            faults: Arc::default(),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.module.manifest().name
    }

    /// Returns an instance for one simulation. After a fault it is replaced, as on a node.
    pub(super) fn start(&self) -> Guest {
        let (module, faults) = (Arc::clone(&self.module), Arc::clone(&self.faults));
        let running: RefCell<Option<Box<dyn Instance>>> = RefCell::new(None);
        Guest::new(self.kind, move |round| {
            let outcome = judge(&*module, &mut running.borrow_mut(), round);
            outcome.map_err(|fault| faults.record(fault)).is_ok()
        })
    }

    /// Returns an error if the plugin failed. Called after the report was shown.
    pub(super) fn check_faults(&self) -> Result<(), Failure> {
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

/// Returns a guest that evicts nothing.
pub(super) fn no_guest() -> Guest {
    Guest::new(PolicyKind::Scorer, |_| false)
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
