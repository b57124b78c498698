//! Meters: what tenants are billed for, as their replicas count it.
//! Guarantees that each amount is collected once, also from a replica that has ended and from a worker that is stuck or has panicked.
//! Counting takes no lock. Leaves to the node how the amounts get to the control plane.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tenure_types::StreamId;

use crate::messages::Amounts;

/// Busy time below which a replica without clients is collected later, so that an idle tenant sends nothing.
const BUSY_NANOS_MIN: u64 = 10_000_000;

/// Counters of one replica. Clients count once they have logged in, so that strangers can't run up a bill.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// Time that the thread has spent on the replica. Includes time in which it was preempted.
    pub(crate) busy_nanos: Counter,
    /// Further time that it has spent on clients before their login.
    pub(crate) stranger_nanos: Counter,
    pub(crate) requests: Counter,
    pub(crate) input_bytes: Counter,
    pub(crate) output_bytes: Counter,
    /// Effects of requests.
    pub(crate) log_bytes: Counter,
    /// Memory limit multiplied by the time awake, if the cluster can sleep.
    pub(crate) memory_byte_hours: Counter,
}

/// Counter that one thread increases, and any thread reads.
#[derive(Debug, Default)]
pub(crate) struct Counter {
    total: AtomicU64,
    /// Part of the total that was collected.
    collected: AtomicU64,
}

impl Counter {
    /// Adds an amount, as cheaply as to a plain number.
    #[inline]
    pub(crate) fn add(&self, amount: u64) {
        self.total.store(self.get().wrapping_add(amount), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn get(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    fn uncollected(&self) -> u64 {
        self.get().wrapping_sub(self.collected.load(Ordering::Relaxed))
    }

    fn collect(&self) -> u64 {
        let total = self.get();
        total.wrapping_sub(self.collected.swap(total, Ordering::Relaxed))
    }
}

/// Meters of all replicas of a tenant.
pub(crate) struct Meters(Mutex<All>);

struct All {
    /// Processor time of the process at the last collection.
    used: Duration,
    meters: Vec<(StreamId, Arc<Meter>)>,
}

impl Meters {
    pub(crate) fn new() -> Self {
        let (used, meters) = (processor_time(), Vec::new());
        Self(Mutex::new(All { used, meters }))
    }

    /// Returns the meter for a new replica.
    pub(crate) fn add(&self, stream: StreamId) -> Arc<Meter> {
        let meter = Arc::default();
        self.lock().meters.push((stream, Arc::clone(&meter)));
        meter
    }

    /// Returns the usage since the last call.
    pub(crate) fn collect(&self) -> Vec<(StreamId, Amounts)> {
        self.lock().collect(processor_time())
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl All {
    /// `now`: the processor time of the process. What it takes while the tenant is idle is not billed.
    fn collect(&mut self, now: Duration) -> Vec<(StreamId, Amounts)> {
        let used = now.saturating_sub(std::mem::replace(&mut self.used, now));
        if self.is_idle() {
            return Vec::new();
        }
        let (mut collected, mut for_strangers) = (Vec::new(), Duration::ZERO);
        self.meters.retain_mut(|(stream, meter)| {
            // Checked first, so that nothing is counted after the last collection.
            let has_ended = Arc::get_mut(meter).is_some();
            for_strangers += Duration::from_nanos(meter.stranger_nanos.collect());
            let amounts = Amounts {
                processor: Duration::from_nanos(meter.busy_nanos.collect()),
                requests: meter.requests.collect(),
                input_bytes: meter.input_bytes.collect(),
                output_bytes: meter.output_bytes.collect(),
                log_bytes: meter.log_bytes.collect(),
                memory_byte_hours: meter.memory_byte_hours.collect(),
            };
            collected.extend((amounts != Amounts::default()).then_some((*stream, amounts)));
            !has_ended
        });
        // The busy times only divide the processor time of the process: they grow when other tenants keep the processors busy.
        let busy = for_strangers + collected.iter().map(|(_, amounts)| amounts.processor).sum::<Duration>();
        if !busy.is_zero() {
            for (_, amounts) in &mut collected {
                amounts.processor = used.mul_f64(amounts.processor.div_duration_f64(busy));
            }
        }
        collected
    }

    /// Whether there is too little to collect.
    fn is_idle(&self) -> bool {
        self.meters.iter().all(|(_, meter)| {
            let billed = [
                &meter.requests,
                &meter.input_bytes,
                &meter.output_bytes,
                &meter.memory_byte_hours,
            ];
            let has_amounts = billed.iter().any(|counter| counter.uncollected() > 0);
            !has_amounts && meter.busy_nanos.uncollected() < BUSY_NANOS_MIN && Arc::strong_count(meter) > 1
        })
    }
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// Returns the result of some work, and the processor time that this thread has spent on it.
pub(crate) fn with_processor_time<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let began = now();
    (work(), now().saturating_sub(began))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_amount_is_collected_once_also_after_the_end_of_its_replica() {
        let meters = Meters::new();
        let meter = meters.add(StreamId::from_bits(1));
        let requests = || Vec::from_iter(meters.collect().iter().map(|(_, amounts)| amounts.requests));
        meter.requests.add(5);
        assert_eq!((requests(), requests()), (vec![5], vec![]));
        meter.requests.add(3);
        drop(meter);
        assert_eq!(requests(), [3]);
        assert!(meters.lock().meters.is_empty());
    }

    #[test]
    fn replicas_share_the_processor_time_without_waits_strangers_and_idle_times() {
        let meters = Meters::new();
        let [one, other] = [1, 2].map(|stream| meters.add(StreamId::from_bits(stream)));
        assert_eq!(meters.lock().collect(Duration::from_secs(100)), []);
        let hour = 3_600_000_000_000;
        one.busy_nanos.add(hour);
        other.busy_nanos.add(3 * hour);
        other.stranger_nanos.add(4 * hour);
        let shares = meters.lock().collect(Duration::from_secs(108));
        let seconds = Vec::from_iter(shares.iter().map(|(_, amounts)| amounts.processor.as_secs()));
        assert_eq!(seconds, [1, 3]);
    }
}
