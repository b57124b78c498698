//! Meters: what tenants are billed for, as their replicas count it.
//! Guarantees that each amount is collected once, also from a replica that has ended and from a worker that is stuck or has panicked.
//! Counting takes no lock. Leaves to the node how the amounts get to the control plane.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tenure_types::StreamId;

use crate::messages::Amounts;
use crate::watchdog::Watched;

/// Busy time below which a replica without clients is collected later: the resolution of processor time.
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
#[derive(Default)]
pub(crate) struct Meters {
    workers: Mutex<Vec<WorkerMeters>>,
}

/// Meters of the replicas that share a thread.
struct WorkerMeters {
    worker: Weak<Watched>,
    /// Processor time of the thread that was collected.
    used: Option<Duration>,
    meters: Vec<(StreamId, Arc<Meter>)>,
}

impl Meters {
    /// Returns the meter for a new replica of a worker.
    pub(crate) fn add(&self, worker: &Arc<Watched>, stream: StreamId) -> Arc<Meter> {
        let (meter, weak) = (Arc::default(), Arc::downgrade(worker));
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        match workers.iter_mut().find(|known| known.worker.ptr_eq(&weak)) {
            Some(known) => known.meters.push((stream, Arc::clone(&meter))),
            None => workers.push(WorkerMeters {
                worker: weak,
                used: worker.processor_time(),
                meters: vec![(stream, Arc::clone(&meter))],
            }),
        }
        meter
    }

    /// Returns the usage since the last call.
    pub(crate) fn collect(&self) -> Vec<(StreamId, Amounts)> {
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        let collected = workers.iter_mut().flat_map(WorkerMeters::collect).collect();
        workers.retain(|worker| !worker.meters.is_empty());
        collected
    }
}

impl WorkerMeters {
    fn collect(&mut self) -> Vec<(StreamId, Amounts)> {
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
        // The busy times only divide the processor time of the thread: they grow when other tenants keep the processors busy.
        let busy = for_strangers + collected.iter().map(|(_, amounts)| amounts.processor).sum::<Duration>();
        if !busy.is_zero()
            && let Some(used) = self.collect_processor_time()
        {
            for (_, amounts) in &mut collected {
                amounts.processor = used.mul_f64(amounts.processor.div_duration_f64(busy));
            }
        }
        collected
    }

    /// Whether there is too little to collect. Spares a node with many tenants from reading the processor time of each.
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

    /// Returns the processor time of the thread since the last call. `None` if it is unknown, as after the thread has ended.
    fn collect_processor_time(&mut self) -> Option<Duration> {
        let used = self.worker.upgrade().and_then(|worker| worker.processor_time());
        let before = std::mem::replace(&mut self.used, used);
        used?.checked_sub(before?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::heap::Heaps;

    fn meters() -> (Meters, Arc<Watched>) {
        (Meters::default(), Watched::new("demo", &Heaps::default()))
    }

    #[test]
    fn each_amount_is_collected_once_also_after_the_end_of_its_replica() {
        let (meters, worker) = meters();
        let meter = meters.add(&worker, StreamId::from_bits(1));
        let requests = || Vec::from_iter(meters.collect().iter().map(|(_, amounts)| amounts.requests));
        meter.requests.add(5);
        assert_eq!((requests(), requests()), (vec![5], vec![]));
        meter.requests.add(3);
        drop((meter, worker));
        assert_eq!(requests(), [3]);
        assert!(meters.workers.lock().unwrap().is_empty());
    }

    #[test]
    fn replicas_share_the_processor_time_of_their_thread_without_its_waits_and_its_strangers() {
        let (meters, worker) = meters();
        worker.enter();
        let Some(before) = worker.processor_time() else {
            return eprintln!("skipped: /proc doesn't have this thread");
        };
        let [one, other] = [1, 2].map(|stream| meters.add(&worker, StreamId::from_bits(stream)));
        while worker.processor_time() < Some(before + Duration::from_millis(50)) {}
        let hour = 3_600_000_000_000;
        one.busy_nanos.add(hour);
        other.busy_nanos.add(3 * hour);
        other.stranger_nanos.add(4 * hour);
        let shares = Vec::from_iter(meters.collect().iter().map(|(_, amounts)| amounts.processor));
        assert!(!shares[0].is_zero() && shares[0] * 3 == shares[1], "{shares:?}");
        assert!(Some((shares[0] + shares[1]) * 2) <= worker.processor_time().map(|used| used - before));
    }
}
