//! Prometheus metrics of a log node: names, units, help texts and labels.
//! A scrape reads current values under short locks and waits for neither the disk nor another node. Nothing runs
//! between scrapes. The caller provides the registry and controls access to it.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};
use prometheus::{Histogram, HistogramOpts, IntCounter, PullingGauge, Registry};
use tenure_log_storage::{Disk, DiskFile, Usage, Wal};
use tenure_types::{BootTime, Clock, GroupId, TenantId};

use crate::disk_budget::DiskBudget;
use crate::group::Group;
use crate::group::ingress::call_stats::{CallStats, TenantStats, WAIT_BUCKETS_SECONDS};
use crate::group::ingress::window::RecentMinimum;
use crate::server::Verifier;

/// Upper bounds in seconds, from a disk with a battery-backed cache to one that stalls long enough for an election.
const FSYNC_SECONDS: [f64; 12] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2.0,
];

/// Upper bounds in bytes, from one block to the largest batch.
const BATCH_BYTES: [f64; 11] = [
    4096.0,
    8192.0,
    16384.0,
    32768.0,
    65536.0,
    131_072.0,
    262_144.0,
    524_288.0,
    1_048_576.0,
    2_097_152.0,
    4_194_304.0,
];

/// Maximum size of a small batch. Its sync takes hardly longer than that of a single block.
const SMALL_SYNC_BYTES: u64 = 16 << 10;

const FSYNC_FAMILY: (&str, &str) = (
    "tenure_log_fsync_seconds",
    "Duration of the syncs of the journal's batches. Writes are acknowledged only after a sync.",
);
const BATCH_FAMILY: (&str, &str) = (
    "tenure_log_batch_bytes",
    "Size of the journal's batches, including padding. Each batch is synced once.",
);

/// Metric with one value per log group.
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    read: fn(&MeasuredGroup) -> f64,
}

const fn counter(name: &'static str, help: &'static str, read: fn(&MeasuredGroup) -> f64) -> Family {
    let kind = MetricType::COUNTER;
    Family { name, help, kind, read }
}

const fn gauge(name: &'static str, help: &'static str, read: fn(&MeasuredGroup) -> f64) -> Family {
    let kind = MetricType::GAUGE;
    Family { name, help, kind, read }
}

/// Metrics of each group, with its number in the label `group`. Documented in `ops/docs/reference/metrics.md`.
const GROUP_FAMILIES: &[Family] = &[
    gauge(
        "tenure_raft_is_leader",
        "Whether this node leads the log group.",
        |group| f64::from(u8::from(group.is_leader)),
    ),
    gauge(
        "tenure_raft_has_leader",
        "Whether this node receives messages from the leader of the log group or, if it is the leader, responses from a majority.",
        |group| f64::from(u8::from(group.has_leader)),
    ),
    gauge(
        "tenure_raft_silent_voters",
        "Number of voters of the log group that have recently not responded to this node.",
        |group| group.silent_voters as f64,
    ),
    gauge("tenure_raft_term", "Highest term that this node has seen.", |group| {
        group.term as f64
    }),
    gauge(
        "tenure_raft_committed_index",
        "Index of the last entry that this node knows to be committed; 0 if there is none.",
        |group| group.committed as f64,
    ),
    gauge(
        "tenure_raft_applied_index",
        "Index of the last entry that this node has applied; 0 if there is none.",
        |group| group.applied as f64,
    ),
    gauge(
        "tenure_raft_purged_index",
        "Index of the last entry that this node has purged from its journal; 0 if there is none.",
        |group| group.purged as f64,
    ),
    gauge(
        "tenure_log_retained_bytes",
        "Bytes of the log group's untrimmed records, as charged to their owners.",
        |group| group.retained_bytes as f64,
    ),
    gauge(
        "tenure_log_snapshot_bytes",
        "Size of the group snapshot, which contains the streams and untrimmed records of purged entries; 0 if there is none.",
        |group| group.snapshot_bytes as f64,
    ),
    gauge(
        "tenure_log_snapshot_age_seconds",
        "Age of the group snapshot; 0 if there is none.",
        |group| group.snapshot_age.as_secs_f64(),
    ),
    counter(
        "tenure_raft_leader_changes_total",
        "Number of times that this node saw a new leader or lost the leader.",
        |group| group.leader_changes as f64,
    ),
    gauge(
        "tenure_raft_timeout_factor",
        "Factor by which this node has extended its timeouts, because other voters answered late.",
        |group| f64::from(group.timeout_factor),
    ),
    gauge(
        "tenure_raft_round_trip_seconds",
        "Round-trip time from this node to the farthest member that answers.",
        |group| group.round_trip.as_secs_f64(),
    ),
    gauge("tenure_log_streams", "Number of streams in the log group.", |group| {
        group.streams as f64
    }),
    gauge(
        "tenure_log_tail_readers",
        "Number of stream readers connected to this node: replicas, and owners that load their data.",
        |group| group.tail_readers as f64,
    ),
    counter(
        "tenure_log_tail_read_bytes_total",
        "Payload bytes sent to stream readers by this node.",
        |group| group.read_bytes as f64,
    ),
    counter(
        "tenure_log_damaged_reads_total",
        "Number of stream reads that failed because of damaged data on this node's disk.",
        |group| group.damaged_reads as f64,
    ),
    counter(
        "tenure_log_appends_total",
        "Number of appends that this node has applied, including refused ones. A start applies those since the last group snapshot again.",
        |group| group.appends as f64,
    ),
    counter(
        "tenure_log_entries_total",
        "Number of entries with calls that this node has applied. Under load, one entry should carry many appends.",
        |group| group.entries as f64,
    ),
    gauge(
        "tenure_log_window_bytes",
        "Bytes that tenants with bulk writes may have in flight together while several tenants write. Only the leader's value is used.",
        |group| group.window_bytes as f64,
    ),
];

const DAMAGED_FAMILY: (&str, &str) = (
    "tenure_log_damaged_places",
    "Number of damaged locations on this node's disk found by the last `tenure log verify`.",
);

const WAIT_FAMILY: (&str, &str) = (
    "tenure_log_propose_wait_seconds",
    "Time that calls waited in this node from their arrival until they were proposed.",
);

/// Name, help text, and value for the calls of one tenant.
type TenantFamily = (&'static str, &'static str, fn(&TenantStats) -> f64);

/// Metrics of each tenant that had calls in a log group since this node started, with its id in the label `tenant_id`.
const TENANT_FAMILIES: [TenantFamily; 3] = [
    (
        "tenure_log_tenant_calls_total",
        "Number of calls of a tenant that this node has proposed.",
        |tenant| tenant.calls as f64,
    ),
    (
        "tenure_log_tenant_propose_wait_seconds_total",
        "Total time that a tenant's calls waited in this node until they were proposed.",
        |tenant| tenant.proposed_after.as_secs_f64(),
    ),
    (
        "tenure_log_tenant_commit_seconds_total",
        "Total time of a tenant's calls in this node from their arrival until they were applied.",
        |tenant| tenant.settled_after.as_secs_f64(),
    ),
];

/// Metric of each tenant that has streams in a log group.
const RETAINED_FAMILY: (&str, &str) = (
    "tenure_log_tenant_retained_bytes",
    "Bytes of a tenant's untrimmed records, as charged to their owners.",
);

const RETAINED_LIMIT_FAMILY: (&str, &str) = (
    "tenure_log_tenant_retained_limit_bytes",
    "Quota of each tenant for untrimmed records in all log groups together: twice the free space. At the quota it gets no more credit.",
);

/// Name, help text, and value from the journal's disk usage and the budget.
type JournalFamily = (&'static str, &'static str, fn(&Usage, &DiskBudget) -> f64);

/// Metrics of the journal, which all groups of a node share.
const JOURNAL_FAMILIES: [JournalFamily; 5] = [
    (
        "tenure_log_disk_used_bytes",
        "Disk space used by the journal's files, including spare ones, and by the group snapshots.",
        |usage, budget| (usage.allocated_bytes + budget.snapshots.bytes()) as f64,
    ),
    (
        "tenure_log_live_bytes",
        "Bytes of the journal's entries that are not purged.",
        |usage, _| usage.live_bytes as f64,
    ),
    (
        "tenure_log_queued_bytes",
        "Bytes waiting to be written to the journal and synced.",
        |usage, _| usage.queued_bytes as f64,
    ),
    (
        "tenure_log_disk_full",
        "Whether the disk has no space for another segment of the journal. Without a majority of other disks, writes are refused.",
        |_, budget| f64::from(u8::from(budget.is_disk_full())),
    ),
    (
        "tenure_log_stalled",
        "Whether the journal waits for disk space. Meanwhile this node acknowledges nothing.",
        |usage, _| f64::from(u8::from(usage.stalled)),
    ),
];

/// Values of a group at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MeasuredGroup {
    pub(crate) is_leader: bool,
    pub(crate) has_leader: bool,
    pub(crate) silent_voters: usize,
    pub(crate) term: u64,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    pub(crate) purged: u64,
    pub(crate) retained_bytes: u64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) snapshot_age: Duration,
    pub(crate) leader_changes: u64,
    pub(crate) timeout_factor: u32,
    pub(crate) round_trip: Duration,
    pub(crate) streams: usize,
    pub(crate) tail_readers: usize,
    pub(crate) read_bytes: u64,
    pub(crate) damaged_reads: u64,
    pub(crate) appends: u64,
    pub(crate) entries: u64,
    pub(crate) window_bytes: usize,
}

/// Metrics of the journal's syncs.
pub(crate) struct Syncs {
    seconds: Histogram,
    batch_bytes: Histogram,
    /// Shortest recent sync of a small batch. Not a metric: the groups use it for their in-flight window.
    pub(crate) small_syncs: Arc<RecentMinimum>,
    clock: Arc<dyn Clock>,
}

impl Syncs {
    pub(crate) fn register(registry: &Registry, clock: Arc<dyn Clock>) -> Result<Self, prometheus::Error> {
        let histogram = |(name, help): (&str, &str), bounds: &[f64]| {
            let histogram = Histogram::with_opts(HistogramOpts::new(name, help).buckets(bounds.to_vec()))?;
            registry.register(Box::new(histogram.clone()))?;
            Ok::<_, prometheus::Error>(histogram)
        };
        Ok(Self {
            seconds: histogram(FSYNC_FAMILY, &FSYNC_SECONDS)?,
            batch_bytes: histogram(BATCH_FAMILY, &BATCH_BYTES)?,
            small_syncs: Arc::default(),
            clock,
        })
    }

    fn synced(&self, since: BootTime, bytes: u64) {
        let now = self.clock.boot();
        self.seconds.observe(now.elapsed_since(since).as_secs_f64());
        self.batch_bytes.observe(bytes as f64);
        if bytes <= SMALL_SYNC_BYTES {
            self.small_syncs.note(since, now);
        }
    }
}

/// Registers the metrics of the journal and of its disk budget.
pub(crate) fn register_journal(
    registry: &Registry,
    wal: &Wal,
    budget: &Arc<DiskBudget>,
) -> Result<(), prometheus::Error> {
    for (name, help, read) in JOURNAL_FAMILIES {
        let (wal, budget) = (wal.clone(), Arc::clone(budget));
        let gauge = PullingGauge::new(name, help, Box::new(move || read(&wal.usage(), &budget)))?;
        registry.register(Box::new(gauge))?;
    }
    let help = "Disk cap of the log. Credit ends at seven eighths of it, including the space reserved for copying untrimmed records.";
    let limit_bytes = budget.cap_bytes;
    let limit = PullingGauge::new(
        "tenure_log_disk_limit_bytes",
        help,
        Box::new(move || limit_bytes as f64),
    )?;
    registry.register(Box::new(limit))?;
    let ((name, help), budget) = (RETAINED_LIMIT_FAMILY, Arc::clone(budget));
    let limit = PullingGauge::new(name, help, Box::new(move || budget.tenant_bytes_max() as f64))?;
    registry.register(Box::new(limit))
}

/// Registers the metric of damaged data on the disk.
pub(crate) fn register_damage(registry: &Registry, verifier: &Verifier) -> Result<(), prometheus::Error> {
    let ((name, help), verifier) = (DAMAGED_FAMILY, verifier.clone());
    let damaged = PullingGauge::new(name, help, Box::new(move || verifier.damaged() as f64))?;
    registry.register(Box::new(damaged))
}

/// Registers the counter of denied calls, and returns it.
pub(crate) fn register_denials(registry: &Registry) -> Result<IntCounter, prometheus::Error> {
    let help = "Calls that the role of their caller does not allow.";
    let denied = IntCounter::new("tenure_log_denied_calls_total", help)?;
    registry.register(Box::new(denied.clone())).map(|()| denied)
}

/// Registers the metrics of the groups.
pub(crate) fn register_groups(registry: &Registry, groups: &Arc<Vec<Group>>) -> Result<(), prometheus::Error> {
    let described = |(name, help): (&str, &str), labels: &[&str]| {
        let labels = labels.iter().map(|label| (*label).to_owned()).collect();
        Desc::new(name.to_owned(), help.to_owned(), labels, HashMap::new())
    };
    let of_group = GROUP_FAMILIES.iter().map(|family| (family.name, family.help));
    let of_tenants = TENANT_FAMILIES.iter().map(|(name, help, _)| (*name, *help));
    let descriptions = of_group
        .chain([WAIT_FAMILY])
        .map(|family| described(family, &["group"]))
        .chain(
            of_tenants
                .chain([RETAINED_FAMILY])
                .map(|family| described(family, &["group", "tenant_id"])),
        );
    registry.register(Box::new(Groups {
        groups: Arc::clone(groups),
        descriptions: descriptions.collect::<Result<_, _>>()?,
    }))
}

struct Groups {
    groups: Arc<Vec<Group>>,
    descriptions: Vec<Desc>,
}

impl Collector for Groups {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let measured = self.groups.iter().map(|group| (group.id(), group.measure()));
        let waited = self.groups.iter().map(|group| (group.id(), group.call_stats()));
        let retained = self.groups.iter().map(|group| (group.id(), group.retained()));
        let (measured, waited) = (measured.collect::<Vec<_>>(), waited.collect::<Vec<_>>());
        let retained = show_retained(&retained.collect::<Vec<_>>());
        [show(&measured), show_call_stats(&waited), vec![retained]].concat()
    }
}

fn show(groups: &[(GroupId, MeasuredGroup)]) -> Vec<MetricFamily> {
    let of_groups = |family: &Family| {
        let metric = |(id, group): &(GroupId, MeasuredGroup)| number(family.kind, vec![of(*id)], (family.read)(group));
        let metrics = groups.iter().map(metric).collect();
        metric_family((family.name, family.help), family.kind, metrics)
    };
    GROUP_FAMILIES.iter().map(of_groups).collect()
}

fn show_call_stats(groups: &[(GroupId, CallStats)]) -> Vec<MetricFamily> {
    let all = groups.iter().map(|(id, waited)| {
        let mut metric = proto::Metric::from_label(vec![of(*id)]);
        metric.set_histogram(histogram(waited));
        metric
    });
    let all = metric_family(WAIT_FAMILY, MetricType::HISTOGRAM, all.collect());
    let of_tenants = |(name, help, read): &TenantFamily| {
        let mut metrics = Vec::new();
        for (id, waited) in groups {
            metrics.extend(waited.tenants.iter().map(|(tenant, counted)| {
                let labels = vec![of(*id), of_tenant(*tenant)];
                number(MetricType::COUNTER, labels, read(counted))
            }));
        }
        metric_family((*name, *help), MetricType::COUNTER, metrics)
    };
    std::iter::once(all)
        .chain(TENANT_FAMILIES.iter().map(of_tenants))
        .collect()
}

fn show_retained(groups: &[(GroupId, BTreeMap<TenantId, u64>)]) -> MetricFamily {
    let mut metrics = Vec::new();
    for (id, tenants) in groups {
        metrics.extend(tenants.iter().map(|(tenant, bytes)| {
            let labels = vec![of(*id), of_tenant(*tenant)];
            number(MetricType::GAUGE, labels, *bytes as f64)
        }));
    }
    metric_family(RETAINED_FAMILY, MetricType::GAUGE, metrics)
}

fn metric_family((name, help): (&str, &str), kind: MetricType, metrics: Vec<proto::Metric>) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(help.to_owned());
    family.set_field_type(kind);
    family.set_metric(metrics);
    family
}

fn label(name: &str, value: String) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value);
    label
}

fn of(group: GroupId) -> LabelPair {
    label("group", group.get().to_string())
}

fn of_tenant(tenant: TenantId) -> LabelPair {
    label("tenant_id", tenant.get().to_string())
}

fn number(kind: MetricType, labels: Vec<LabelPair>, value: f64) -> proto::Metric {
    let mut metric = proto::Metric::from_label(labels);
    if kind == MetricType::COUNTER {
        let mut counter = proto::Counter::default();
        counter.set_value(value);
        metric.set_counter(counter);
    } else {
        let mut gauge = proto::Gauge::default();
        gauge.set_value(value);
        metric.set_gauge(gauge);
    }
    metric
}

fn histogram(waited: &CallStats) -> proto::Histogram {
    let mut calls = 0;
    let buckets = WAIT_BUCKETS_SECONDS.iter().zip(waited.calls).map(|(bound, up_to_it)| {
        calls += up_to_it;
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(*bound);
        bucket.set_cumulative_count(calls);
        bucket
    });
    let mut histogram = proto::Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(waited.calls.iter().sum());
    histogram.set_sample_sum(waited.total_wait.as_secs_f64());
    histogram
}

/// Disk of a journal that measures its syncs. Ignores `sync_all`, which is used for new files, not for batches.
pub(crate) struct CountedDisk {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) syncs: Arc<Syncs>,
}

struct CountedFile {
    file: Arc<dyn DiskFile>,
    syncs: Arc<Syncs>,
    /// Bytes written since the last sync.
    unsynced_bytes: AtomicU64,
}

impl CountedDisk {
    fn counted(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(CountedFile {
            file,
            syncs: Arc::clone(&self.syncs),
            unsynced_bytes: AtomicU64::new(0),
        })
    }
}

impl Disk for CountedDisk {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.counted(self.disk.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.counted(self.disk.create(name)?))
    }

    fn available_bytes(&self) -> Option<u64> {
        self.disk.available_bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn sync_folder(&self) -> io::Result<()> {
        self.disk.sync_folder()
    }
}

impl DiskFile for CountedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, buffer)
    }

    fn read_ahead(&self, offset: u64, bytes: u64) {
        self.file.read_ahead(offset, bytes);
    }

    fn forget(&self) {
        self.file.forget();
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, bytes)?;
        self.unsynced_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let begun = self.syncs.clock.boot();
        self.file.sync()?;
        self.syncs.synced(begun, self.unsynced_bytes.swap(0, Ordering::Relaxed));
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()?;
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
