//! Measurements of a replica for metrics, and its counters: those that its tenant sees in INFO and can reset, and those for its operator.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use tenure_engine::Stats;
use tenure_ownership::{MeasuredOwner, Standing};
use tenure_types::BootTime;

use super::{Durations, ReplicaReport};
use crate::layout::ClusterLayout;

/// Maximum number of commands with statistics. Applications use some dozens. Plugins add others, and can be replaced
/// any number of times.
pub(crate) const COMMANDS_MAX: usize = 256;

/// Maximum number of error codes with a count. Plugins can return any code.
pub(crate) const CODES_MAX: usize = 128;

/// Measurements of a worker.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct MeasuredWorker {
    /// Measurements of its replicas. `None` if it has not answered in time.
    pub replicas: Option<Vec<Measured>>,
    /// Whether it has been busy with one request for long.
    pub is_stuck: bool,
}

/// Measurements of a replica.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Measured {
    /// Report for the control plane.
    pub report: ReplicaReport,
    /// Counters for INFO.
    pub counted: Counters,
    /// Counters for the operator.
    pub tallied: Tallies,
    /// Total time that the thread has worked for the shard.
    pub busy: Duration,
    /// Totals of each command.
    pub commands: BTreeMap<Box<str>, CommandTotals>,
    /// Number of error replies by their codes.
    pub errors: BTreeMap<String, u64>,
    /// Counters of the engine.
    pub stats: Stats,
    /// Number of keys with an expiry.
    pub volatile_keys: usize,
    /// Number of clients that wait for keys or for the end of a pause.
    pub blocked_clients: usize,
    /// Number of clients that had to reconnect for a planned change.
    pub clients_sent_away: u64,
    /// Upper bound for the age of the oldest write that it lacks. `None` unless it follows.
    pub staleness: Option<Duration>,
    /// Remaining time of CLIENT PAUSE.
    pub pause_left: Duration,
    /// Number of clients with a subscription.
    pub subscribers: usize,
    /// Number of channels with subscribers.
    pub channels: usize,
    /// Number of patterns with subscribers.
    pub patterns: usize,
    /// Number of replicas whose messages don't arrive.
    pub broken_links: usize,
    /// Keys that are tracked for the caches of clients.
    pub tracking: MeasuredTracking,
    /// Start of the replica, since the Unix epoch.
    pub started_at_millis: u64,
    /// Length of the leases that it requests.
    pub lease: Duration,
    /// Measurements of the owner, while the replica owns an epoch.
    pub owner: Option<MeasuredOwner>,
}

impl Measured {
    /// Limits measurements from a tenant: their report, and their names, each of which becomes a series of metrics.
    #[must_use]
    pub fn bounded(mut self, layout: &ClusterLayout) -> Self {
        fn bounded<K: Ord + AsRef<str>, V>(all: BTreeMap<K, V>, count_max: usize) -> BTreeMap<K, V> {
            const NAME_BYTES_MAX: usize = 256;
            let short = all
                .into_iter()
                .filter(|(name, _)| name.as_ref().len() <= NAME_BYTES_MAX);
            short.take(count_max).collect()
        }
        (self.commands, self.errors) = (bounded(self.commands, COMMANDS_MAX), bounded(self.errors, CODES_MAX));
        self.report = self.report.confined_to(layout);
        self
    }

    /// Whether it can serve data.
    pub fn is_up(&self) -> bool {
        match self.report.standing {
            Standing::Primary | Standing::Replica | Standing::Sealed | Standing::Asleep => true,
            Standing::Loading | Standing::Lapsed | Standing::Outdated | Standing::Broken => false,
        }
    }

    /// Whether it is the primary.
    pub fn is_primary(&self) -> bool {
        self.report.standing == Standing::Primary
    }
}

/// Counters for INFO since the last reset.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Counters {
    /// Number of connections, including refused ones.
    pub connections_received: Cell<u64>,
    /// Number of connections that were refused because of the limit.
    pub connections_refused: Cell<u64>,
    /// Number of requests.
    pub commands_processed: Cell<u64>,
    /// Bytes from clients, without the overhead of TLS.
    pub input_bytes: Cell<u64>,
    /// Bytes to clients, without the overhead of TLS.
    pub output_bytes: Cell<u64>,
    /// Number of socket reads that returned data.
    pub reads: Cell<u64>,
    /// Number of socket writes that sent data.
    pub writes: Cell<u64>,
    /// Number of clients that were closed for `maxmemory-clients`.
    pub evicted_clients: Cell<u64>,
    /// Last measurement of the rates: its time, the totals until then, and the rates.
    #[serde(skip)]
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
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Tallies {
    /// Number of replies that waited for a record.
    pub replies_held: Cell<u64>,
    /// Number of clients that were disconnected because of unread messages or lines of MONITOR.
    pub slow_subscribers: Cell<u64>,
    /// Number of requests that waited because their tenant was above a quota.
    pub throttled: Cell<u64>,
    /// Numbers of denied requests and failed logins, by [`Reason`].
    pub denials: [Cell<u64>; Reason::ALL.len()],
    /// Number of clients that were disconnected because the node that forwarded them was silent.
    pub clients_behind_silent_nodes: Cell<u64>,
    /// Number of exports that have ended.
    pub exports: Cell<u64>,
    /// Number of those exports that have failed.
    pub failed_exports: Cell<u64>,
    /// Number of times that all records without a verdict were resent.
    pub resends: Cell<u64>,
    /// Number of epochs that the replica has seen, except those begun by a wake-up.
    pub epochs: Cell<u64>,
    /// Number of snapshots that were loaded.
    pub snapshots: Cell<u64>,
    /// Number of times that data was dropped because the log had lost records for good.
    pub lost_histories: Cell<u64>,
    /// Times from first sending a record until its commit.
    pub commits: RefCell<Durations>,
    /// Durations of wake-ups, until the replica served as the primary.
    pub wakes: RefCell<Durations>,
    /// Times until replies to reads could be sent.
    pub reads: RefCell<Durations>,
    /// Times until replies to writes could be sent.
    pub writes: RefCell<Durations>,
    memory_peak: Cell<usize>,
}

impl Tallies {
    /// Records the time from first sending a record until its commit.
    pub(crate) fn committed(&self, after: Duration) {
        self.commits.borrow_mut().add(after, 1);
    }

    /// Records the timing of replies that may be sent now.
    pub(crate) fn replied(&self, took: Duration, [reads, writes]: [u32; 2]) {
        for (durations, count) in [(&self.reads, reads), (&self.writes, writes)] {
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

/// Sums of the statistics of one command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CommandTotals {
    /// Number of calls.
    pub calls: u64,
    /// Execution time of all calls.
    pub time: Duration,
    /// Calls that answered an error.
    pub failed: u64,
    /// Requests that were refused before the command ran.
    pub rejected: u64,
}

/// Sizes of the tables of tracked keys, and their counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MeasuredTracking {
    /// Number of clients that track keys.
    pub clients: usize,
    /// Number of tracked keys.
    pub keys: usize,
    /// Sum of the numbers of clients of all keys.
    pub items: usize,
    /// Number of tracked prefixes.
    pub prefixes: usize,
    /// Memory of the table of keys, in bytes.
    pub memory_bytes: usize,
    /// Counters since the start of the replica.
    pub counted: Invalidations,
}

/// Counters of invalidations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Invalidations {
    /// Keys that were named in invalidations, once for each client.
    pub invalidated_keys: u64,
    /// Invalidations of a client's whole cache.
    pub invalidated_caches: u64,
    /// Keys that were invalidated because the table was full.
    pub evicted_keys: u64,
}

/// Kind of a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A login has failed.
    Login,
    /// The user may not run a command.
    Command,
    /// The user may not access a key.
    Key,
    /// The user may not access a channel.
    Channel,
    /// A certificate is invalid, or names no user that can log in.
    Certificate,
    /// The user may not access a database.
    Database,
}

impl Reason {
    /// All kinds, in the order of INFO.
    pub const ALL: [Self; 6] = [
        Self::Login,
        Self::Command,
        Self::Key,
        Self::Channel,
        Self::Certificate,
        Self::Database,
    ];

    /// Returns its name in ACL LOG and in metrics, and its field in INFO.
    pub const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Login => ("auth", "acl_access_denied_auth"),
            Self::Command => ("command", "acl_access_denied_cmd"),
            Self::Key => ("key", "acl_access_denied_key"),
            Self::Channel => ("channel", "acl_access_denied_channel"),
            Self::Certificate => ("tls-cert", "acl_access_denied_tls_cert"),
            Self::Database => ("database", "acl_access_denied_db"),
        }
    }
}
