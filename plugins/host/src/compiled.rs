//! A compiled module that passed all checks. Instances of it need no further checks.

use std::fmt;
use std::sync::Arc;

use tenure_plugin_abi::{COMMAND_INTERFACE, EVICT_INTERFACE, Fault, Instance, Kind, Manifest, Module, Unfit};
use wasmtime::{ExternType, FuncType, InstancePre, Linker, ValType};

use crate::guest::Guest;
use crate::inspect::at_most;
use crate::running::Running;
use crate::ticker::Ticker;

/// Maximum size of a compiled module, as a multiple of the size of its WebAssembly.
const GROWTH_MAX: usize = 16;

/// Further bytes that each compiled module may have.
const SPARE_BYTES: usize = 1 << 20;

pub(crate) struct Compiled {
    manifest: Manifest,
    name: Arc<str>,
    instance: InstancePre<Guest>,
    ticker: Arc<Ticker>,
    instances_max: u32,
}

impl Compiled {
    pub(crate) fn new(
        linker: &Linker<Guest>,
        ticker: Arc<Ticker>,
        instances_max: u32,
        wasm: &[u8],
        manifest: Manifest,
    ) -> Result<Self, Unfit> {
        let module = wasmtime::Module::from_binary(linker.engine(), wasm).map_err(|error| invalid(&error))?;
        check_size(&module, wasm.len())?;
        check_exports(&module, &manifest)?;
        let instance = linker.instantiate_pre(&module).map_err(|error| invalid(&error))?;
        Ok(Self {
            name: Arc::from(manifest.name.as_str()),
            manifest,
            instance,
            ticker,
            instances_max,
        })
    }
}

impl Module for Compiled {
    fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    fn memory_bytes(&self) -> usize {
        image_bytes(self.instance.module())
    }

    fn instantiate(&self) -> Result<Box<dyn Instance>, Fault> {
        let (ticker, instances_max) = (Arc::clone(&self.ticker), self.instances_max);
        match Running::start(&self.instance, ticker, &self.name, &self.manifest) {
            Ok(running) => Ok(Box::new(running)),
            // The whole pool belongs to one tenant.
            Err(Fault::NoRoom) => Err(Fault::NoShare { instances_max }),
            Err(fault) => Err(fault),
        }
    }
}

impl fmt::Debug for Compiled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Compiled");
        debug.field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

fn image_bytes(module: &wasmtime::Module) -> usize {
    let image = module.image_range();
    image.end.addr() - image.start.addr()
}

fn check_size(module: &wasmtime::Module, wasm_bytes: usize) -> Result<(), Unfit> {
    let (bytes, bytes_max) = (image_bytes(module), GROWTH_MAX * wasm_bytes + SPARE_BYTES);
    at_most("bytes when it is compiled", bytes as u64, bytes_max as u64)
}

fn check_exports(module: &wasmtime::Module, manifest: &Manifest) -> Result<(), Unfit> {
    let lacks = |name: &str, expected: &str| Unfit::Export {
        name: name.to_owned(),
        expected: expected.to_owned(),
    };
    match module.get_export("memory") {
        Some(ExternType::Memory(_)) => {}
        _ => return Err(lacks("memory", "a memory")),
    }
    let takes = |ty: &FuncType, parameters: usize| {
        ty.params().all(is_i32)
            && ty.params().len() == parameters
            && ty.results().all(is_i32)
            && ty.results().len() == 1
    };
    let (of_none, of_one) = (
        "a function without parameters that returns an i32",
        "a function of one i32 that returns an i32",
    );
    let names = manifest.commands.iter().map(|command| command.name.as_str());
    let exports = |name| module.get_export(name).is_some();
    let functions = match manifest.kind {
        Kind::Evict => vec![("init", 0, of_none), (EVICT_INTERFACE, 1, of_one)],
        Kind::Command if exports(COMMAND_INTERFACE) || !names.clone().any(exports) => {
            vec![(COMMAND_INTERFACE, 1, of_one)]
        }
        Kind::Command => names.map(|name| (name, 1, of_one)).collect(),
    };
    for (name, parameters, expected) in functions {
        match module.get_export(name) {
            Some(ExternType::Func(ty)) if takes(&ty, parameters) => {}
            _ => return Err(lacks(name, expected)),
        }
    }
    match module.get_export("_initialize") {
        None => Ok(()),
        Some(ExternType::Func(ty)) if ty.params().len() == 0 && ty.results().len() == 0 => Ok(()),
        Some(_) => Err(lacks(
            "_initialize",
            "a function without parameters and results, or not export it",
        )),
    }
}

#[allow(clippy::needless_pass_by_value, reason = "for all()")]
fn is_i32(ty: ValType) -> bool {
    matches!(ty, ValType::I32)
}

fn invalid(error: &wasmtime::Error) -> Unfit {
    let chain: Vec<String> = error.chain().map(ToString::to_string).collect();
    Unfit::Invalid {
        reason: chain.join(": "),
    }
}
