//! WebAssembly runtime. A tenant has one, which all its modules and instances share.
//! Disables the WebAssembly features that plugins don't need: threads, several memories, 64-bit memories, and
//! instructions whose results depend on the machine. Instances come from a pool of fixed size.

use std::io;
use std::num::NonZeroU32;
use std::sync::Arc;

use tenure_plugin_abi::{Compiler, MEMORY_BYTES_MAX, Manifest, Module, Unfit};
use wasmtime::{Config, Engine, InstanceAllocationStrategy, Linker, PoolingAllocationConfig, Strategy};

use crate::compiled::Compiled;
use crate::imports;
use crate::inspect::{self, TABLE_ELEMENTS_MAX};
use crate::ticker::Ticker;

/// Maximum native stack of a guest, in bytes. The calling thread needs this much, plus the stack of the host functions.
/// Rust's default of 2 MiB per thread is enough.
const STACK_BYTES_MAX: usize = 512 << 10;

/// Size of the unmapped address range after each memory, in bytes.
const GUARD_BYTES: u64 = 2 << 20;

/// Options of the plugin host.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Maximum number of instances at a time, of all plugins of this host. Default 125: the limit of a tenant on a
    /// node. Beyond it, new instances are refused. Each instance reserves 18 MiB of
    /// address space and uses the memory that it has touched. Since 0.1.
    pub instances_max: NonZeroU32,
}

impl Default for Options {
    fn default() -> Self {
        const INSTANCES_MAX: NonZeroU32 = NonZeroU32::MIN.saturating_add(124);
        Self {
            instances_max: INSTANCES_MAX,
        }
    }
}

/// Error while starting the plugin host.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The runtime cannot start: not enough address space for the pool, or an unsupported machine.
    #[error("cannot start the runtime of plugins")]
    Engine(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The thread that checks time limits cannot start.
    #[error("cannot start the thread that checks the time limits of plugins")]
    Ticker(#[source] io::Error),
}

/// Compiles and runs plugins. Each tenant needs one. Modules and instances keep it alive.
#[derive(Clone)]
pub struct PluginHost {
    linker: Arc<Linker<crate::guest::Guest>>,
    ticker: Arc<Ticker>,
    instances_max: u32,
}

impl PluginHost {
    /// Reserves the pool of instances and starts the thread that checks time limits.
    pub fn new(options: Options) -> Result<Self, HostError> {
        let engine = Engine::new(&config(options)).map_err(engine_error)?;
        let mut linker = Linker::new(&engine);
        imports::link(&mut linker).map_err(engine_error)?;
        let ticker = Ticker::start(engine).map_err(HostError::Ticker)?;
        Ok(Self {
            linker: Arc::new(linker),
            ticker: Arc::new(ticker),
            instances_max: options.instances_max.get(),
        })
    }

    /// Checks that a module can run: compiles it and starts one instance. Call it in a separate process with resource
    /// limits, because a tenant can push a module that is expensive on purpose.
    pub fn check(&self, wasm: &[u8]) -> Result<Manifest, Unfit> {
        let compiled = self.compile_module(wasm)?;
        match compiled.instantiate() {
            Ok(_) => Ok(compiled.manifest().clone()),
            Err(fault) => Err(Unfit::DoesNotStart { fault }),
        }
    }

    fn compile_module(&self, wasm: &[u8]) -> Result<Compiled, Unfit> {
        let manifest = inspect::inspect(wasm)?;
        let ticker = Arc::clone(&self.ticker);
        Compiled::new(&self.linker, ticker, self.instances_max, wasm, manifest)
    }
}

impl Compiler for PluginHost {
    fn compile(&self, wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit> {
        Ok(Arc::new(self.compile_module(wasm)?))
    }
}

impl std::fmt::Debug for PluginHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PluginHost").finish_non_exhaustive()
    }
}

fn engine_error(error: wasmtime::Error) -> HostError {
    HostError::Engine(error.into_boxed_dyn_error())
}

fn config(options: Options) -> Config {
    let mut config = Config::new();
    config
        .strategy(Strategy::Cranelift)
        .epoch_interruption(true)
        .max_wasm_stack(STACK_BYTES_MAX)
        .memory_reservation(MEMORY_BYTES_MAX)
        .memory_guard_size(GUARD_BYTES)
        .memory_may_move(false)
        // An image of the initial memory would take up to 32 MiB for two bytes of data. A copy counts as memory of the instance.
        .memory_init_cow(false)
        .wasm_multi_memory(false)
        .wasm_memory64(false)
        .wasm_relaxed_simd(false)
        // Nodes of 0.1.0 could not run such a module.
        .wasm_wide_arithmetic(false)
        .allocation_strategy(InstanceAllocationStrategy::Pooling(pool(options)));
    config
}

/// Returns the configuration of the pool. Each slot for an instance reserves address space of the maximum size, which
/// is cheap, and keeps no memory of its previous instance.
fn pool(options: Options) -> PoolingAllocationConfig {
    let instances_max = options.instances_max.get();
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(instances_max)
        .total_memories(instances_max)
        .total_tables(instances_max)
        .max_memories_per_module(1)
        .max_tables_per_module(1)
        .max_memory_size(usize::try_from(MEMORY_BYTES_MAX).unwrap_or(usize::MAX))
        .table_elements(usize::try_from(TABLE_ELEMENTS_MAX).unwrap_or(usize::MAX));
    pool
}
