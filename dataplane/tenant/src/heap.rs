//! Memory of the workers as the allocator sees it: the last resort for memory that no limit counts, such as the gaps between keys.
//! Guarantees that nothing happens while the node has memory left. Otherwise the worker that is furthest beyond its reservation loads its
//! shards again, which frees all that it had. Never waits for a worker.
//!
//! Each worker has its own arena of jemalloc, so no page holds data of two tenants. In a program with another allocator, all arenas are empty.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tikv_jemalloc_ctl::{Access, AsName, epoch};
use tokio::sync::Notify;
use tracing::{error, warn};

/// Interval between measurements.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time that a worker has to free its memory, before the next one is chosen. About as long as a replica may take to stop.
const GRACE: Duration = Duration::from_secs(10);

/// Arenas of workers that have ended. jemalloc has at most 4,095, and can destroy only one that nothing points into.
static SPARE_ARENAS: Mutex<Vec<u32>> = Mutex::new(Vec::new());

/// Memory of a worker, with that of the threads that load its snapshots.
#[derive(Debug)]
pub(crate) struct Heap {
    pub(crate) tenant_name: String,
    /// `None` if the allocator has no arena left. The worker then counts as empty.
    arena: Option<u32>,
    held_bytes: AtomicUsize,
    reserved_bytes: AtomicUsize,
    reloads: AtomicU64,
    reload: Notify,
}

/// Heaps of all workers of a process.
#[derive(Debug, Default)]
pub struct Heaps(Mutex<Vec<Weak<Heap>>>);

impl Heaps {
    /// Keeps the memory of all workers together below `bytes_max`. Never returns.
    pub async fn limit(&self, bytes_max: usize) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.reload_largest(bytes_max) {
                tokio::time::sleep(GRACE).await;
            }
        }
    }

    /// Returns the heap for a new worker.
    pub(crate) fn add(&self, tenant_name: &str) -> Arc<Heap> {
        let spare = SPARE_ARENAS.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let created = || {
            let arena = "arenas.create\0".name().read();
            arena.map_err(|error| warn!(%error, "can't measure the memory of a further tenant"))
        };
        let heap = Arc::new(Heap {
            tenant_name: tenant_name.to_owned(),
            arena: spare.or_else(|| created().ok()),
            held_bytes: AtomicUsize::new(0),
            reserved_bytes: AtomicUsize::new(0),
            reloads: AtomicU64::new(0),
            reload: Notify::new(),
        });
        self.lock().push(Arc::downgrade(&heap));
        heap
    }

    /// Measures the workers. Returns whether one of them has to load its shards again.
    fn reload_largest(&self, bytes_max: usize) -> bool {
        // Updates the statistics. If that fails, the old ones are read.
        let _ = epoch::advance();
        self.lock().retain(|heap| heap.strong_count() > 0);
        let heaps = Vec::from_iter(self.lock().iter().filter_map(Weak::upgrade));
        let all_bytes: usize = heaps.iter().map(|heap| heap.measure()).sum();
        // A stuck worker can't react. It is chosen all the same, because the next one may be innocent.
        let largest = heaps.iter().max_by_key(|heap| heap.excess_bytes());
        let Some(largest) = largest.filter(|heap| all_bytes > bytes_max && heap.excess_bytes() > 0) else {
            return false;
        };
        let (tenant, excess_bytes) = (&largest.tenant_name, largest.excess_bytes());
        error!(
            tenant,
            excess_bytes, all_bytes, bytes_max, "the node lacks memory, loading the shards of a tenant again"
        );
        largest.reloads.fetch_add(1, Ordering::Relaxed);
        largest.reload.notify_one();
        true
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<Heap>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
    pub(crate) fn enter(&self) {
        if let Some(Err(error)) = self.arena.map(|arena| "thread.arena\0".name().write(arena)) {
            warn!(%error, "can't measure the memory of a thread");
        }
    }

    /// Sets the memory that is reserved for the worker's replicas.
    pub(crate) fn set_reserved_bytes(&self, bytes: usize) {
        self.reserved_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Resolves when the worker has to load its shards again.
    pub(crate) async fn must_reload(&self) {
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
