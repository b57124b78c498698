//! Counters of a plugin on a node, for all workers together.
//! The counters are atomic, so there is no lock. Readers get a copy.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_plugin_abi::Fault;

use crate::messages::PluginStats;

const REASONS: [&str; 10] = PluginStats::REASONS;

#[derive(Debug)]
pub(super) struct Tally {
    calls: AtomicU64,
    refusals: AtomicU64,
    faults: [AtomicU64; REASONS.len()],
    nanos: AtomicU64,
    memory_bytes: AtomicU64,
}

impl Tally {
    /// Goes on counting, without instances.
    pub(super) fn after(stats: &PluginStats) -> Self {
        Self {
            calls: stats.calls.into(),
            refusals: stats.refusals.into(),
            faults: stats.faults.map(AtomicU64::new),
            nanos: u64::try_from(stats.time.as_nanos()).unwrap_or(u64::MAX).into(),
            memory_bytes: 0.into(),
        }
    }

    pub(super) fn note_call(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        add(&self.calls, 1);
        add(&self.nanos, nanos);
    }

    pub(super) fn note_refusal(&self) {
        add(&self.refusals, 1);
    }

    pub(super) fn note_fault(&self, fault: &Fault) {
        let index = REASONS.iter().position(|reason| *reason == fault.reason());
        if let Some(counter) = index.and_then(|index| self.faults.get(index)) {
            add(counter, 1);
        }
    }

    /// Records the memory of an instance, in bytes. `before` is the previously recorded value.
    pub(super) fn note_memory(&self, before: usize, now: usize) {
        if before == now {
            return;
        }
        add(&self.memory_bytes, now as u64);
        self.memory_bytes.fetch_sub(before as u64, Ordering::Relaxed);
    }

    pub(super) fn stats(&self) -> PluginStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PluginStats {
            calls: read(&self.calls),
            refusals: read(&self.refusals),
            faults: self.faults.each_ref().map(read),
            time: Duration::from_nanos(read(&self.nanos)),
            memory_bytes: read(&self.memory_bytes),
        }
    }
}

fn add(counter: &AtomicU64, number: u64) {
    counter.fetch_add(number, Ordering::Relaxed);
}
