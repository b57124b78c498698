//! Simulates several policies and cache sizes, and reports the misses.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use tenure_types::WallTime;

use crate::cache::Cache;
use crate::{Policy, Trace, optimum_misses};

/// Misses of several policies in caches of several sizes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Number of requests.
    pub requests: u64,
    /// Sizes of the caches in bytes.
    pub cache_bytes: Vec<u64>,
    /// One row for each policy.
    pub rows: Vec<Row>,
}

/// Misses of one policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Name of the policy, as in `maxmemory-policy`, or `fifo` or `optimum`, which clusters don't offer.
    pub policy: String,
    /// Number of misses for each cache size.
    pub misses: Vec<u64>,
}

impl Report {
    /// Misses of a row as a percentage of all requests, for each cache size.
    #[allow(clippy::cast_precision_loss, reason = "traces have far fewer than 2^53 requests")]
    pub fn miss_percents(&self, row: &Row) -> Vec<f64> {
        let percent = |misses: &u64| *misses as f64 * 100.0 / self.requests.max(1) as f64;
        row.misses.iter().map(percent).collect()
    }
}

/// Simulates the optimum, FIFO, every built-in policy that evicts any key and `guest`, on all processors. Calls
/// `progress` after each simulation, with the number of finished simulations and their total number.
pub fn simulate(
    trace: &Trace,
    cache_bytes: &[u64],
    guest: Option<Policy<'_>>,
    progress: impl Fn(usize, usize) + Sync,
) -> Report {
    let policies = [Policy::FIFO]
        .into_iter()
        .chain(Policy::all_built_in(false))
        .chain(guest);
    // `None` is the optimum.
    let policies = Vec::from_iter([None].into_iter().chain(policies.map(Some)));
    let misses = simulate_all(&policies, cache_bytes, progress, |policy, bytes| match policy {
        Some(policy) => misses_of(policy, bytes, trace),
        None => optimum_misses(trace, bytes),
    });
    let row = |(policy, misses): (&Option<Policy<'_>>, _)| Row {
        policy: policy.map_or("optimum", |policy| policy.name).to_owned(),
        misses,
    };
    Report {
        requests: trace.requests.len() as u64,
        cache_bytes: cache_bytes.to_vec(),
        rows: policies.iter().zip(misses).map(row).collect(),
    }
}

/// Runs a simulation for each policy and size, on all processors. Returns a row of results for each policy.
pub(crate) fn simulate_all<P: Sync, R: Send + Sync>(
    policies: &[P],
    cache_bytes: &[u64],
    progress: impl Fn(usize, usize) + Sync,
    simulate: impl Fn(&P, u64) -> R + Sync,
) -> Vec<Vec<R>> {
    let columns = cache_bytes.len();
    let results = Vec::from_iter((0..policies.len() * columns).map(|_| OnceLock::new()));
    let (next, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let Some(result) = results.get(number) else { return };
        result.get_or_init(|| simulate(&policies[number / columns], cache_bytes[number % columns]));
        progress(done.fetch_add(1, Ordering::Relaxed) + 1, results.len());
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..threads.min(results.len())).for_each(|_| drop(scope.spawn(work))));
    let mut results = results.into_iter().filter_map(OnceLock::into_inner);
    Vec::from_iter(policies.iter().map(|_| results.by_ref().take(columns).collect()))
}

/// Counts the misses of a policy. Each miss inserts its object.
fn misses_of(policy: &Policy<'_>, capacity_bytes: u64, trace: &Trace) -> u64 {
    let mut cache = Cache::new(policy, capacity_bytes, trace.sizes.len(), trace.is_stored);
    let mut misses = 0;
    for (request, number) in trace.requests.iter().zip(1..) {
        cache.pass_time(WallTime::from_unix_millis(number * trace.micros_per_request / 1_000));
        if !cache.read(request.object) {
            misses += 1;
            cache.write(request.object, request.bytes, None);
        }
    }
    misses
}
