//! Process of a tenant: its settings, its ways to the log and the object store, and its resources.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tenure_scripts::Compiler;

pub use crate::budget::{Account, Pool, Pools, Share};
use crate::client::ClientIds;
pub use crate::clocks::Clocks;
use crate::messages::Settings;
use crate::snapshots::Snapshots;
pub use crate::snapshots::{ReadSnapshot, Reading, Snapshot, SnapshotsError, TooLarge};
use crate::worker::Prepared;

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
    pub(crate) pools: Pools,
    pub(crate) seeds: Seeds,
    pub(crate) client_ids: Arc<ClientIds>,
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
