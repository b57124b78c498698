//! Measurements of a replica for metrics, and its counters: those that its tenant sees in INFO and can reset, and those for its operator.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::Stats;
use tenure_ownership::{MeasuredOwner, Standing};
use tenure_types::BootTime;

use super::ReplicaReport;
use crate::access::Reason;
use crate::layout::ClusterLayout;
use crate::output::Timed;
use crate::statistics::{CommandTotals, Durations};
use crate::tracking::MeasuredTracking;

/// Measurements of a replica.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) cluster: Arc<ClusterLayout>,
    /// Name of its shard.
    pub(crate) shard: String,
    pub(crate) report: ReplicaReport,
    pub(crate) counted: Counters,
    pub(crate) tallied: Tallies,
    /// Total time that the thread has worked for the shard.
    pub(crate) busy: Duration,
    pub(crate) commands: BTreeMap<Box<str>, CommandTotals>,
    /// Number of error replies by their codes.
    pub(crate) errors: BTreeMap<String, u64>,
    pub(crate) stats: Stats,
    pub(crate) volatile_keys: usize,
    pub(crate) blocked_clients: usize,
    /// Number of clients that had to connect again for a planned change.
    pub(crate) clients_sent_away: u64,
    /// Upper bound for the age of the oldest write that it lacks. `None` unless it follows.
    pub(crate) staleness: Option<Duration>,
    /// Remaining time of CLIENT PAUSE.
    pub(crate) pause_left: Duration,
    /// Number of clients with a subscription.
    pub(crate) subscribers: usize,
    /// Number of channels with subscribers.
    pub(crate) channels: usize,
    /// Number of patterns with subscribers.
    pub(crate) patterns: usize,
    /// Number of replicas whose messages don't arrive.
    pub(crate) broken_links: usize,
    pub(crate) tracking: MeasuredTracking,
    pub(crate) started_at_millis: u64,
    /// Length of the leases that it requests.
    pub(crate) lease: Duration,
    /// Measurements of the owner, while the replica owns an epoch.
    pub(crate) owner: Option<MeasuredOwner>,
}

impl Measured {
    pub(crate) fn is_up(&self) -> bool {
        match self.report.standing {
            Standing::Primary | Standing::Replica | Standing::Sealed | Standing::Asleep => true,
            Standing::Loading | Standing::Lapsed | Standing::Outdated | Standing::Broken => false,
        }
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.report.standing == Standing::Primary
    }
}

/// Counters for INFO since the last reset.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counters {
    pub(crate) connections_received: Cell<u64>,
    pub(crate) connections_refused: Cell<u64>,
    pub(crate) commands_processed: Cell<u64>,
    pub(crate) input_bytes: Cell<u64>,
    pub(crate) output_bytes: Cell<u64>,
    /// Number of socket reads that returned data.
    pub(crate) reads: Cell<u64>,
    /// Number of socket writes that sent data.
    pub(crate) writes: Cell<u64>,
    /// Number of clients that were closed for `maxmemory-clients`.
    pub(crate) evicted_clients: Cell<u64>,
    /// Last measurement of the rates: its time, the totals until then, and the rates.
    rate: Cell<Option<(BootTime, Traffic, Traffic)>>,
}

/// Numbers of commands, input bytes, output bytes and socket reads.
type Traffic = [u64; 4];

impl Counters {
    /// Resets all counters to zero.
    pub(crate) fn reset(&self, now: BootTime) {
        let Self {
            connections_received,
            connections_refused,
            commands_processed,
            input_bytes,
            output_bytes,
            reads,
            writes,
            evicted_clients,
            rate,
        } = self;
        rate.set(Some((now, [0; 4], [0; 4])));
        for counter in [
            connections_received,
            connections_refused,
            commands_processed,
            input_bytes,
            output_bytes,
            reads,
            writes,
            evicted_clients,
        ] {
            counter.set(0);
        }
    }

    /// Returns the traffic per second since the last measurement. Measures at most once per second. `since` is the start of the first
    /// measurement.
    pub(crate) fn per_second(&self, since: BootTime, now: BootTime) -> Traffic {
        let (taken_at, before, rates) = self.rate.get().unwrap_or((since, [0; 4], [0; 4]));
        let elapsed = now.elapsed_since(taken_at);
        if elapsed < Duration::from_secs(1) {
            return rates;
        }
        let totals = [
            &self.commands_processed,
            &self.input_bytes,
            &self.output_bytes,
            &self.reads,
        ]
        .map(Cell::get);
        let rate = |at: usize| u128::from(totals[at].saturating_sub(before[at])) * 1000 / elapsed.as_millis();
        let rates = std::array::from_fn(|at| rate(at).try_into().unwrap_or(u64::MAX));
        self.rate.set(Some((now, totals, rates)));
        rates
    }
}

/// Counters of a replica for its operator. A tenant's CONFIG RESETSTAT doesn't reset them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tallies {
    /// Number of replies that waited for a record.
    pub(crate) replies_held: Cell<u64>,
    /// Number of clients that were disconnected because of unread messages or lines of MONITOR.
    pub(crate) slow_subscribers: Cell<u64>,
    /// Number of requests that waited because their tenant was above a quota.
    pub(crate) throttled: Cell<u64>,
    /// Numbers of denied requests and failed logins, by [`Reason`].
    pub(crate) denials: [Cell<u64>; Reason::ALL.len()],
    /// Number of clients that were disconnected because the node that forwarded them was silent.
    pub(crate) clients_behind_silent_nodes: Cell<u64>,
    /// Number of exports that have ended, and of those that have failed.
    pub(crate) exports: Cell<u64>,
    pub(crate) failed_exports: Cell<u64>,
    /// Number of times that all records without a verdict were resent.
    pub(crate) resends: Cell<u64>,
    /// Number of epochs that the replica has seen, without those that ended sleep.
    pub(crate) epochs: Cell<u64>,
    /// Number of snapshots that were loaded.
    pub(crate) snapshots: Cell<u64>,
    /// Number of times that data was dropped because the log had lost records for good.
    pub(crate) lost_histories: Cell<u64>,
    pub(crate) commits: RefCell<Durations>,
    /// Times from the end of sleep until the replica served as the primary.
    pub(crate) wakes: RefCell<Durations>,
    /// Times until replies to reads could be sent.
    pub(crate) reads: RefCell<Durations>,
    /// Times until replies to writes could be sent.
    pub(crate) writes: RefCell<Durations>,
    memory_peak: Cell<usize>,
}

impl Tallies {
    /// Records the time from first sending a record until its commit.
    pub(crate) fn committed(&self, after: Duration) {
        self.commits.borrow_mut().add(after, 1);
    }

    /// Records the timing of replies that may be sent now.
    pub(crate) fn replied(&self, timed: Timed, now: BootTime) {
        let took = now.elapsed_since(timed.since);
        for (durations, count) in [(&self.reads, timed.reads), (&self.writes, timed.writes)] {
            if count > 0 {
                durations.borrow_mut().add(took, count);
            }
        }
    }

    /// Records the memory of the keys, in bytes. Returns the maximum so far.
    pub(crate) fn memory_peak(&self, bytes: usize) -> usize {
        self.memory_peak.set(self.memory_peak.get().max(bytes));
        self.memory_peak.get()
    }
}
