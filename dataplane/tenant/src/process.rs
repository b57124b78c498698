//! Process of a tenant: its settings, its ways to the log and the object store, and its resources.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tenure_scripts::Compiler;
use tokio::runtime::{Builder, Runtime};

use crate::budget::Limits;
use crate::client::ClientIds;
pub use crate::clocks::Clocks;
use crate::leases::Pulse;
use crate::messages::Settings;
use crate::remote::LogLink;
use crate::snapshots::Snapshots;
pub use crate::snapshots::{ReadSnapshot, Reading, Snapshot, SnapshotsError, TooLarge};

/// Maximum number of threads on which a worker loads snapshots, moves keys between shards, and runs handshakes.
pub(crate) const HELPERS_MAX: usize = 32;

/// Starts the runtime of one tenant's plugins, or returns the reason why it can't. Not called before the tenant has a plugin, nor after a
/// success.
pub type PluginHostFactory = Arc<dyn Fn() -> Result<Arc<dyn tenure_plugin_abi::Compiler>, String> + Send + Sync>;

/// Services and resources of a process.
pub(crate) struct Process {
    pub(crate) settings: Settings,
    /// Clocks, which notice a jump for all threads.
    pub(crate) clock: Arc<Clocks>,
    pub(crate) workers: Vec<Arc<Prepared>>,
    /// Snapshot store. `None`: all data is read from the log.
    pub(crate) snapshots: Option<Arc<dyn Snapshots>>,
    pub(crate) compiler: Arc<dyn Compiler>,
    pub(crate) plugin_host: PluginHostFactory,
    pub(crate) limits: Limits,
    pub(crate) seeds: Seeds,
    pub(crate) client_ids: Arc<ClientIds>,
}

/// Runtime of a worker that has not started. Made ahead, because a process in its sandbox can't make file descriptors.
pub(crate) struct Prepared {
    runtime: Mutex<Option<Runtime>>,
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) log: Arc<LogLink>,
}

impl Prepared {
    pub(crate) fn new(log: Arc<LogLink>) -> io::Result<Arc<Self>> {
        let pulse = Arc::<Pulse>::default();
        let runtime = Mutex::new(Some(runtime(&pulse)?));
        Ok(Arc::new(Self { runtime, pulse, log }))
    }

    pub(crate) fn take_runtime(&self) -> Option<Runtime> {
        self.runtime.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for Prepared {
    fn drop(&mut self) {
        // An ordinary drop would panic within another runtime.
        if let Some(runtime) = self.take_runtime() {
            runtime.shutdown_background();
        }
    }
}

fn runtime(pulse: &Arc<Pulse>) -> io::Result<Runtime> {
    let (parks, wakes) = (Arc::clone(pulse), Arc::clone(pulse));
    Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(HELPERS_MAX)
        .on_thread_park(move || parks.set_awake(false))
        .on_thread_unpark(move || wakes.set_awake(true))
        .build()
}

/// Generator of seeds for replicas.
#[derive(Debug)]
pub struct Seeds(AtomicU64);

impl Seeds {
    /// Starts with a seed that differs at each start.
    pub fn new(seed: u64) -> Self {
        Self(seed.into())
    }

    /// Returns the seed for the samples and the incarnation of a replica. Never reused, not even after a restart of a worker: otherwise
    /// the log would take a new image for the old one, although it may lack the last records.
    pub fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the first of 2^32 seeds for another process. The next ones are far from these and from each other.
    pub fn split(&self) -> u64 {
        self.0.fetch_add(1 << 32, Ordering::Relaxed)
    }
}
