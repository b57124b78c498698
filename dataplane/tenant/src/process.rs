//! Process in which tenants run: its settings, its clients of the log and of the object store, and its resources.
//! This is all that the node and its tenants share. A tenant with a process of its own would have its own of each, and need no pools.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_log::{EngineVersion, Log};
use tenure_scripts::Compiler;
use tenure_types::{LeaseLength, NodeId};
use tokio::runtime::Handle;

pub use crate::budget::{Account, Pool, Pools, Share};
use crate::client::ClientIds;
pub use crate::clocks::Clocks;
pub use crate::crash::{Crash, CrashFile};
pub use crate::heap::Heaps;
pub use crate::snapshots::{Reading, Snapshot, Snapshots, SnapshotsError, TooLarge};
pub use crate::watchdog::DEMOTE_AFTER;

/// Starts the runtime of one tenant's plugins, or returns the reason why it can't. Not called before the tenant has a plugin, nor after a
/// success.
pub type PluginHostFactory = Arc<dyn Fn() -> Result<Arc<dyn tenure_plugin_abi::Compiler>, String> + Send + Sync>;

/// Services and resources of a process.
pub struct Process {
    /// Settings of the node.
    pub settings: Settings,
    /// Clocks, which notice a jump for all threads.
    pub clock: Arc<Clocks>,
    /// Client of the log.
    pub log: Arc<dyn Log>,
    /// Snapshot store. `None`: all data is read from the log.
    pub snapshots: Option<Arc<dyn Snapshots>>,
    /// Compiler of scripts.
    pub compiler: Arc<dyn Compiler>,
    /// Source of the compiler of plugins.
    pub plugin_host: PluginHostFactory,
    /// Runtime whose threads have the normal priority. Restarts workers.
    pub supervisor: Handle,
    /// Connections and memory that no tenant may take all of.
    pub pools: Pools,
    /// Memory of all workers.
    pub heaps: Heaps,
    /// Numbers that are given out once.
    pub ids: Ids,
}

/// Settings of a node that concern its tenants. The options of the node describe them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Node id.
    pub node: NodeId,
    /// Availability zone. Empty if none is configured.
    pub zone: Arc<str>,
    /// Maximum number of worker threads for each tenant.
    pub workers: NonZeroUsize,
    /// Lease length of the epochs that replicas request.
    pub lease: LeaseLength,
    /// Maximum time that a reply waits for the log.
    pub reply_deadline: Duration,
    /// Processor time that a stuck thread may use before it gets the lowest priority.
    pub demote_after: Duration,
    /// Engine version of the records that replicas write, and the newest that they read.
    pub engine_version: EngineVersion,
}

/// Generator of seeds for replicas, and of IDs for clients.
#[derive(Debug)]
pub struct Ids {
    next_seed: AtomicU64,
    pub(crate) clients: Arc<ClientIds>,
}

impl Ids {
    /// Starts with a seed that differs at each start.
    pub fn new(seed: u64) -> Self {
        Self {
            next_seed: seed.into(),
            clients: Arc::new(ClientIds::new()),
        }
    }

    /// Returns the seed for the samples and the incarnation of a replica. Never reused, not even after a restart of a worker: otherwise
    /// the log would take a new image for the old one, although it may lack the last records.
    pub fn next_seed(&self) -> u64 {
        self.next_seed.fetch_add(1, Ordering::Relaxed)
    }
}
