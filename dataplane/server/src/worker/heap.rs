//! Memory of the workers as the allocator sees it: the last resort for memory that no limit counts, such as the gaps between keys.
//! Guarantees that nothing happens while the node has memory left. Otherwise the worker that is furthest beyond its reservation loads its
//! shards again, which frees all that it had. Never waits for a worker.
//!
//! Each worker has its own arena of jemalloc, so no page holds data of two tenants. In a program with another allocator, all arenas are empty.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tikv_jemalloc_ctl::{Access, AsName, epoch};
use tokio::sync::{Notify, watch};
use tracing::{error, warn};

use super::WorkerHandle;

/// Interval between measurements.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time that a worker has to free its memory, before the next one is chosen. About as long as a replica may take to stop.
const GRACE: Duration = Duration::from_secs(10);

/// Arenas of workers that have ended. jemalloc has at most 4,095, and can destroy only one that nothing points into.
static SPARE_ARENAS: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// Memory of a worker, with that of the threads that load its snapshots.
#[derive(Debug)]
pub(crate) struct Heap {
    /// `None` if the allocator has no arena left. The worker then counts as empty.
    arena: Option<u32>,
    held_bytes: AtomicUsize,
    reserved_bytes: AtomicUsize,
    reloads: AtomicU64,
    reload: Notify,
}

/// Keeps the memory of all workers together below `bytes_max`. Never returns.
pub(crate) async fn limit_heaps(workers: watch::Receiver<Vec<WorkerHandle>>, bytes_max: usize) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let is_reloading = reload_largest(&workers.borrow().clone(), bytes_max);
        if is_reloading {
            tokio::time::sleep(GRACE).await;
        }
    }
}

/// Measures the workers. Returns whether one of them has to load its shards again.
fn reload_largest(workers: &[WorkerHandle], bytes_max: usize) -> bool {
    // Updates the statistics. If that fails, the old ones are read.
    let _ = epoch::advance();
    let watched = || workers.iter().map(|worker| &worker.watched);
    let all_bytes: usize = watched().map(|one| one.heap.measure()).sum();
    // A stuck worker can't react. It is chosen all the same, because the next one may be innocent.
    let largest = watched().max_by_key(|one| one.heap.excess_bytes());
    let Some(largest) = largest.filter(|one| all_bytes > bytes_max && one.heap.excess_bytes() > 0) else {
        return false;
    };
    let (tenant, excess_bytes) = (&largest.tenant_name, largest.heap.excess_bytes());
    error!(
        tenant,
        excess_bytes, all_bytes, bytes_max, "the node lacks memory, loading the shards of a tenant again"
    );
    largest.heap.reloads.fetch_add(1, Ordering::Relaxed);
    largest.heap.reload.notify_one();
    true
}

impl Default for Heap {
    fn default() -> Self {
        let spare = SPARE_ARENAS.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let created = || {
            let arena = "arenas.create\0".name().read();
            arena.map_err(|error| warn!(%error, "can't measure the memory of a further tenant"))
        };
        Self {
            arena: spare.or_else(|| created().ok()),
            held_bytes: AtomicUsize::new(0),
            reserved_bytes: AtomicUsize::new(0),
            reloads: AtomicU64::new(0),
            reload: Notify::new(),
        }
    }
}

impl Drop for Heap {
    fn drop(&mut self) {
        let mut spare = SPARE_ARENAS.lock().unwrap_or_else(PoisonError::into_inner);
        spare.extend(self.arena);
    }
}

impl Heap {
    /// Makes the calling thread allocate from this heap.
    pub(super) fn enter(&self) {
        if let Some(Err(error)) = self.arena.map(|arena| "thread.arena\0".name().write(arena)) {
            warn!(%error, "can't measure the memory of a thread");
        }
    }

    /// Sets the memory that is reserved for the worker's replicas.
    pub(super) fn set_reserved_bytes(&self, bytes: usize) {
        self.reserved_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Resolves when the worker has to load its shards again.
    pub(super) async fn must_reload(&self) {
        self.reload.notified().await;
    }

    /// Bytes of all pages that held any allocation at the last measurement.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Number of times that the worker was told to load its shards again.
    pub(crate) fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Relaxed)
    }

    fn excess_bytes(&self) -> usize {
        let reserved_bytes = self.reserved_bytes.load(Ordering::Relaxed);
        self.held_bytes().saturating_sub(reserved_bytes)
    }

    /// Updates and returns [`Self::held_bytes`].
    fn measure(&self) -> usize {
        let read = |name: &str| name.name().read().unwrap_or(0_usize);
        let pages = |arena| read(&format!("stats.arenas.{arena}.pactive\0"));
        let bytes = self.arena.map_or(0, pages) * read("arenas.page\0");
        self.held_bytes.store(bytes, Ordering::Relaxed);
        bytes
    }
}
