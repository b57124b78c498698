//! Metrics of a data node: names, units and labels, in one place.
//!
//! Metrics that also exist in redis_exporter have the same names. A shard has series as long as it is on this node, but only three
//! while it is dormant.
//! Without scrapes, metrics only cost the counting: a number in the memory of the worker. A worker reports its numbers
//! on request, between two turns.
//! Leaves to the caller: who may scrape, and when.

mod families;
mod gateway;
mod lobby;
mod names;
mod plugins;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use futures::future::BoxFuture;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Opts, PullingGauge, Registry};
use tenure_ownership::{MeasuredOwner, Standing};
use tenure_tenant::REDIS_VERSION;
use tenure_tenant::messages::{CommandTotals, Reason};
use tenure_types::StreamId;
use tokio::time::Instant;

use self::families::{Families, Family, Label, Series, counter, gauge, histogram};
pub(crate) use self::gateway::register_gateway;
pub(crate) use self::lobby::register_lobby;
use self::names::Names;
pub(crate) use self::plugins::register_plugins;
use crate::layout::ClusterLayout;
use crate::tenants::{Failure, MeasuredShard as Measured, Services, Tenants};

/// Labels of every series of a shard.
const SHARD_LABELS: &[Label<Measured>] = &[
    ("tenant", |shard| shard.cluster.tenant_name.clone()),
    ("cluster", |shard| shard.cluster.name.clone()),
    ("shard", |shard| shard.shard.clone()),
];

/// Metrics of each shard on the node. `ops/docs/reference/metrics.md` describes them.
const SHARD_FAMILIES: &[Family<Measured>] = &[
    gauge(
        "redis_up",
        "Whether the shard can serve data on this node, as primary or replica.",
        |shard, to| to.add(f64::from(u8::from(shard.is_up()))),
    ),
    gauge(
        "redis_instance_info",
        "Properties of the shard, as in INFO. The value is always 1.",
        |shard, to| to.add_info(&shard.cluster, shard.is_primary()),
    ),
    gauge(
        "redis_start_time_seconds",
        "Time at which the replica was started on this node, since the Unix epoch.",
        |shard, to| to.add(shard.started_at_millis as f64 / 1000.0),
    ),
    gauge("redis_connected_clients", "Client connections.", |shard, to| {
        to.add(shard.report.clients as f64)
    }),
    gauge(
        "redis_blocked_clients",
        "Clients that wait for keys, as in BLPOP, or for the end of CLIENT PAUSE.",
        |shard, to| to.add(shard.blocked_clients as f64),
    ),
    gauge(
        "tenure_client_pause_seconds",
        "Remaining time of CLIENT PAUSE.",
        |shard, to| to.add(shard.pause_left.as_secs_f64()),
    ),
    gauge("redis_pubsub_clients", "Clients with a subscription.", |shard, to| {
        to.add(shard.subscribers as f64)
    }),
    gauge("redis_pubsub_channels", "Channels with subscribers.", |shard, to| {
        to.add(shard.channels as f64)
    }),
    gauge("redis_pubsub_patterns", "Patterns with subscribers.", |shard, to| {
        to.add(shard.patterns as f64)
    }),
    gauge(
        "redis_tracking_clients",
        "Clients that track keys for their caches.",
        |shard, to| to.add(shard.tracking.clients as f64),
    ),
    gauge(
        "redis_tracking_total_keys",
        "Keys that are tracked for the caches of clients.",
        |shard, to| to.add(shard.tracking.keys as f64),
    ),
    gauge(
        "redis_config_maxclients",
        "Maximum number of client connections.",
        |shard, to| to.add(shard.cluster.spec.connections_max as f64),
    ),
    counter(
        "redis_connections_received_total",
        "Connections that clients made, including rejected ones.",
        |shard, to| to.add(shard.counted.connections_received.get() as f64),
    ),
    counter(
        "redis_rejected_connections_total",
        "Connections that were rejected because of the limit.",
        |shard, to| to.add(shard.counted.connections_refused.get() as f64),
    ),
    counter(
        "redis_commands_processed_total",
        "Requests of clients, including those that were answered with an error.",
        |shard, to| to.add(shard.counted.commands_processed.get() as f64),
    ),
    counter(
        "redis_commands_total",
        "Calls of a command, including those within transactions.",
        |shard, to| to.add_by_command(shard, |command| command.calls as f64),
    ),
    counter(
        "redis_commands_duration_seconds_total",
        "Time spent executing a command, without waits for the log.",
        |shard, to| to.add_by_command(shard, |command| command.time.as_secs_f64()),
    ),
    counter(
        "redis_commands_failed_calls_total",
        "Calls of a command that returned an error.",
        |shard, to| to.add_by_command(shard, |command| command.failed as f64),
    ),
    counter(
        "redis_commands_rejected_calls_total",
        "Requests that were refused before their command ran, including redirections to other shards.",
        |shard, to| to.add_by_command(shard, |command| command.rejected as f64),
    ),
    counter(
        "redis_errors_total",
        "Error replies, by the first word of the error.",
        |shard, to| {
            for (code, count) in &shard.errors {
                to.add_with(&[("err", code)], *count as f64);
            }
        },
    ),
    histogram(
        "tenure_reply_seconds",
        "Time from reading a request until its reply could be sent. Writes wait for the log.",
        |shard, to| {
            for (access, durations) in [("read", &shard.tallied.reads), ("write", &shard.tallied.writes)] {
                to.add_histogram(&[("access", access)], &durations.borrow());
            }
        },
    ),
    counter(
        "redis_cpu_user_seconds_total",
        "Time that threads have worked for the shard.",
        |shard, to| to.add(shard.busy.as_secs_f64()),
    ),
    counter(
        "redis_net_input_bytes_total",
        "Bytes received from clients, without the overhead of TLS.",
        |shard, to| to.add(shard.counted.input_bytes.get() as f64),
    ),
    counter(
        "redis_net_output_bytes_total",
        "Bytes sent to clients, without the overhead of TLS.",
        |shard, to| to.add(shard.counted.output_bytes.get() as f64),
    ),
    counter(
        "redis_keyspace_hits_total",
        "Lookups of reads that found their key.",
        |shard, to| to.add(shard.stats.hits as f64),
    ),
    counter(
        "redis_keyspace_misses_total",
        "Lookups of reads that found no key.",
        |shard, to| to.add(shard.stats.misses as f64),
    ),
    counter(
        "redis_expired_keys_total",
        "Keys that were deleted because they had expired.",
        |shard, to| to.add(shard.stats.expired as f64),
    ),
    counter(
        "redis_expired_subkeys_total",
        "Fields of hashes that were deleted because they had expired.",
        |shard, to| to.add(shard.stats.expired_fields as f64),
    ),
    counter(
        "redis_evicted_keys_total",
        "Keys that were evicted because the memory of the shard was full.",
        |shard, to| to.add(shard.stats.evicted as f64),
    ),
    gauge(
        "redis_memory_used_bytes",
        "Memory used by the keys of the shard.",
        |shard, to| to.add(shard.report.memory_bytes as f64),
    ),
    gauge(
        "redis_memory_max_bytes",
        "Maximum memory for the keys of the shard.",
        |shard, to| to.add(shard.cluster.spec.memory_bytes as f64),
    ),
    gauge("redis_db_keys", "Number of keys.", |shard, to| {
        to.add_with(&[("db", "db0")], shard.report.keys as f64);
    }),
    gauge(
        "redis_db_keys_expiring",
        "Number of keys with an expiry.",
        |shard, to| {
            to.add_with(&[("db", "db0")], shard.volatile_keys as f64);
        },
    ),
    gauge(
        "tenure_standing",
        "State of the replica: 1 for the current one, 0 for the others.",
        |shard, to| {
            for (standing, word) in STANDINGS {
                let is_it = standing == shard.report.standing;
                to.add_with(&[("standing", word)], f64::from(u8::from(is_it)));
            }
        },
    ),
    gauge(
        "tenure_epoch",
        "Newest epoch of the shard that this node knows. Each epoch has another owner.",
        |shard, to| to.add(shard.report.epoch.get() as f64),
    ),
    counter(
        "tenure_epoch_changes_total",
        "Epochs of the shard that this replica has seen, including the one in which it started, but not those that ended sleep.",
        |shard, to| to.add(shard.tallied.epochs.get() as f64),
    ),
    gauge(
        "tenure_replica_lsn",
        "Position up to which the replica has the committed records of the stream; 0 is before the first record.",
        |shard, to| to.add(shard.report.lsn.map_or(0, tenure_types::Lsn::get) as f64),
    ),
    gauge(
        "tenure_loading_left_bytes",
        "Bytes that a loading replica still has to read of its snapshot, and of the log as it was at the start; 0 while that is unknown.",
        |shard, to| {
            let loading = shard.report.loading.unwrap_or_default();
            to.add(loading.total_bytes.saturating_sub(loading.loaded_bytes) as f64);
        },
    ),
    counter(
        "tenure_snapshots_loaded_total",
        "Times that the replica loaded its data from a snapshot, and not from the first record of the log on.",
        |shard, to| to.add(shard.tallied.snapshots.get() as f64),
    ),
    histogram(
        "tenure_wake_seconds",
        "Time from the end of sleep until the replica served as the primary. The first request waits for it.",
        |shard, to| to.add_histogram(&[], &shard.tallied.wakes.borrow()),
    ),
    counter(
        "tenure_lost_histories_total",
        "Times that the replica dropped its data because the log had lost some of its records for good.",
        |shard, to| to.add(shard.tallied.lost_histories.get() as f64),
    ),
    histogram(
        "tenure_commit_seconds",
        "Time from first sending a record to the log until its commit. Replies wait for it.",
        |shard, to| to.add_histogram(&[], &shard.tallied.commits.borrow()),
    ),
    counter(
        "tenure_hazard_waits_total",
        "Replies that were held because they depend on an uncommitted write.",
        |shard, to| to.add(shard.tallied.replies_held.get() as f64),
    ),
    counter(
        "tenure_slow_subscribers_total",
        "Subscribers that were disconnected because they had too many unread messages.",
        |shard, to| to.add(shard.tallied.slow_subscribers.get() as f64),
    ),
    counter(
        "tenure_throttled_requests_total",
        "Requests that waited because their tenant was above its quota of requests or of writes to the log.",
        |shard, to| to.add(shard.tallied.throttled.get() as f64),
    ),
    counter(
        "tenure_access_denied_total",
        "Failed logins, and requests that the permissions of their user denied.",
        |shard, to| {
            // Most shards never have the others.
            let counts = Reason::ALL.into_iter().zip(&shard.tallied.denials);
            for (reason, count) in counts.filter(|(reason, count)| *reason == Reason::Login || count.get() > 0) {
                to.add_with(&[("reason", reason.names().0)], count.get() as f64);
            }
        },
    ),
    counter(
        "tenure_clients_sent_away_total",
        "Clients that had to connect again, by reason.",
        |shard, to| {
            to.add_with(&[("reason", "planned")], shard.clients_sent_away as f64);
            to.add_with(
                &[("reason", "silent-node")],
                shard.tallied.clients_behind_silent_nodes.get() as f64,
            );
        },
    ),
    gauge(
        "tenure_replica_staleness_seconds",
        "Time since a replica was last known to have all writes. Up to 3 s is normal. From 10 s on it refuses reads.",
        |shard, to| shard.staleness.into_iter().for_each(|time| to.add(time.as_secs_f64())),
    ),
    counter(
        "tenure_exports_total",
        "RDB files that clients have requested by SYNC. Counted when the transfer ends.",
        |shard, to| to.add(shard.tallied.exports.get() as f64),
    ),
    counter(
        "tenure_failed_exports_total",
        "RDB files that clients have requested by SYNC, and did not get completely.",
        |shard, to| to.add(shard.tallied.failed_exports.get() as f64),
    ),
    gauge(
        "tenure_pubsub_broken_links",
        "Other replicas of the cluster whose messages do not reach the subscribers of this one.",
        |shard, to| to.add(shard.broken_links as f64),
    ),
    gauge(
        "tenure_tracking_memory_bytes",
        "Memory of the keys that are tracked for the caches of clients.",
        |shard, to| to.add(shard.tracking.memory_bytes as f64),
    ),
    counter(
        "tenure_tracking_evicted_keys_total",
        "Tracked keys that were invalidated because their table was full.",
        |shard, to| to.add(shard.tracking.counted.evicted_keys as f64),
    ),
    counter(
        "tenure_invalidations_total",
        "Keys and whole caches that were invalidated, once for each client.",
        |shard, to| {
            to.add_with(&[("scope", "key")], shard.tracking.counted.invalidated_keys as f64);
            to.add_with(&[("scope", "cache")], shard.tracking.counted.invalidated_caches as f64);
        },
    ),
    counter(
        "tenure_append_resends_total",
        "Times that all records without a verdict were sent to the log again.",
        |shard, to| to.add(shard.tallied.resends.get() as f64),
    ),
    gauge(
        "tenure_lease_length_seconds",
        "Length of the leases that this node requests.",
        |shard, to| to.add(shard.lease.as_secs_f64()),
    ),
    gauge(
        "tenure_lease_remaining_seconds",
        "Remaining time of the lease, if this node is the shard's owner.",
        |shard, to| to.add_of_owner(shard, |owner| owner.lease_left.as_secs_f64()),
    ),
    gauge(
        "tenure_log_credit_bytes",
        "Bytes that the shard can still write, if this node is its owner. The log grants more as long as it has space.",
        |shard, to| to.add_of_owner(shard, |owner| owner.credit_bytes as f64),
    ),
    gauge(
        "tenure_unacknowledged_records",
        "Records without a verdict of the log, if this node is the shard's owner.",
        |shard, to| to.add_of_owner(shard, |owner| owner.unacknowledged_records as f64),
    ),
    gauge(
        "tenure_unacknowledged_bytes",
        "Size of the records without a verdict of the log, if this node is the shard's owner.",
        |shard, to| to.add_of_owner(shard, |owner| owner.unacknowledged_bytes as f64),
    ),
];

/// Replica without a worker.
#[derive(Debug)]
pub(crate) struct Dormant {
    pub(crate) stream: StreamId,
    /// Whether it sleeps. Otherwise it waits for the next process of its tenant.
    pub(crate) is_up: bool,
    pub(crate) cluster: Arc<ClusterLayout>,
    pub(crate) shard: String,
}

/// Series that a dormant replica adds to the families of the same names. Alerts and dashboards need them to know that it exists.
const DORMANT: Families<Dormant> = Families {
    labels: &[
        ("tenant", |shard| shard.cluster.tenant_name.clone()),
        ("cluster", |shard| shard.cluster.name.clone()),
        ("shard", |shard| shard.shard.clone()),
    ],
    names: &[
        gauge("redis_up", "", |shard, to| to.add(u8::from(shard.is_up).into())),
        gauge("redis_instance_info", "", |shard, to| {
            to.add_info(&shard.cluster, false)
        }),
        gauge("tenure_standing", "", |shard, to| {
            to.add_with(&[("standing", if shard.is_up { "asleep" } else { "loading" })], 1.0)
        }),
    ],
};

/// Name, help, and function that returns the value.
type ControlFamily = (&'static str, &'static str, fn(&MeasuredControl) -> f64);

/// Metrics of a node with a control plane.
const CONTROL_FAMILIES: [ControlFamily; 5] = [
    (
        "tenure_usage_backlog",
        "Totals of usage, one for each replica and hour, that wait on the node's disk for the control plane.",
        |control| control.usage_backlog as f64,
    ),
    (
        "tenure_control_session_up",
        "Whether the node has a session with the control plane. Without one it continues to serve, but learns of no changes.",
        |control| f64::from(u8::from(control.is_in_session)),
    ),
    (
        "tenure_desired_generation",
        "Generation of the desired state on the node's disk; 0 before the first one.",
        |control| control.desired_generation as f64,
    ),
    (
        "tenure_applied_generation",
        "Generation of the desired state that the node has applied.",
        |control| control.applied_generation as f64,
    ),
    (
        "tenure_refusals",
        "Parts of the desired state that the node could not apply.",
        |control| control.refusals as f64,
    ),
];

const STANDINGS: [(Standing, &str); 7] = [
    (Standing::Loading, "loading"),
    (Standing::Primary, "primary"),
    (Standing::Replica, "replica"),
    (Standing::Asleep, "asleep"),
    (Standing::Lapsed, "lapsed"),
    (Standing::Outdated, "outdated"),
    (Standing::Broken, "broken"),
];

/// State of a node's session with the control plane.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MeasuredControl {
    pub(crate) is_in_session: bool,
    pub(crate) desired_generation: u64,
    pub(crate) applied_generation: u64,
    pub(crate) refusals: usize,
    pub(crate) usage_backlog: usize,
}

impl Series<'_> {
    fn add_info(&mut self, cluster: &ClusterLayout, is_primary: bool) {
        let labels = [
            ("role", if is_primary { "master" } else { "slave" }),
            ("redis_version", REDIS_VERSION),
            ("redis_mode", cluster.mode().name()),
            ("maxmemory_policy", cluster.spec.eviction_policy.name()),
        ];
        self.add_with(&labels, 1.0);
    }

    /// Adds a series for each command whose value isn't zero.
    fn add_by_command(&mut self, shard: &Measured, read: fn(&CommandTotals) -> f64) {
        for (name, command) in &shard.commands {
            let value = read(command);
            if value > 0.0 {
                self.add_with(&[("cmd", name)], value);
            }
        }
    }

    fn add_of_owner(&mut self, shard: &Measured, read: fn(&MeasuredOwner) -> f64) {
        if let Some(owner) = &shard.owner {
            self.add(read(owner));
        }
    }
}

/// Measures the shards of a node for its metrics, by asking its workers.
#[derive(Clone)]
pub struct Measurer {
    tenants: Weak<Tenants>,
    dormant: ListDormant,
    newest: Newest,
    names: Arc<Mutex<Names>>,
    count: IntGauge,
    silent: IntGauge,
    stuck: IntGaugeVec,
    memory_bytes: IntGaugeVec,
    restarts: IntCounterVec,
}

/// Latest measurements.
type Newest = Arc<Mutex<(Vec<Measured>, Vec<Dormant>)>>;

/// Function that returns the dormant replicas of the node.
type ListDormant = Arc<dyn Fn() -> BoxFuture<'static, Vec<Dormant>> + Send + Sync>;

impl Measurer {
    /// Registers the metrics of these tenants. There are no measurements yet.
    pub(crate) fn register(
        tenants: Weak<Tenants>,
        dormant: ListDormant,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let count = IntGauge::new(
            "tenure_workers",
            "Threads that serve tenants. Each tenant has at least one.",
        )?;
        let silent = IntGauge::new(
            "tenure_workers_silent",
            "Threads that were busy with one command for a second, so that the metrics of their shards are missing.",
        )?;
        let help = "Threads of a tenant that have been busy with one request for more than 10 s.";
        let stuck = IntGaugeVec::new(Opts::new("tenure_workers_stuck", help), &["tenant"])?;
        let help = "Memory that the process of a tenant holds, including the gaps between its keys.";
        let memory_bytes = IntGaugeVec::new(Opts::new("tenure_workers_memory_bytes", help), &["tenant"])?;
        let help = "Times that the process of a tenant has failed and was started again, by reason.";
        let restarts = IntCounterVec::new(Opts::new("tenure_tenant_restarts_total", help), &["tenant", "reason"])?;
        registry.register(Box::new(memory_bytes.clone()))?;
        registry.register(Box::new(restarts.clone()))?;
        registry.register(Box::new(stuck.clone()))?;
        registry.register(Box::new(count.clone()))?;
        registry.register(Box::new(silent.clone()))?;
        let newest = Newest::default();
        let shown = Arc::clone(&newest);
        let shards = Families {
            labels: SHARD_LABELS,
            names: SHARD_FAMILIES,
        };
        shards.register(registry, move |shards| {
            let (measured, dormant) = &*shown.lock().unwrap_or_else(PoisonError::into_inner);
            let mut families = shards.show(measured);
            for mut more in DORMANT.show(dormant) {
                if let Some(family) = families.iter_mut().find(|family| family.name() == more.name()) {
                    family.mut_metric().extend(more.take_metric());
                }
            }
            families
        })?;
        Ok(Self {
            tenants,
            dormant,
            newest,
            names: Arc::default(),
            count,
            silent,
            stuck,
            memory_bytes,
            restarts,
        })
    }

    /// Measures all shards. Omits the shards of workers that don't answer within a second.
    pub async fn measure(&self) {
        // Listed before and after, because a replica may pass between its worker and the node meanwhile.
        let mut dormant = (self.dormant)().await;
        let (tenants, restarts) = match self.tenants.upgrade() {
            Some(tenants) => (tenants.measure().await, tenants.restarts()),
            None => Default::default(),
        };
        dormant.extend((self.dormant)().await);
        let gauge = |value: usize| i64::try_from(value).unwrap_or(i64::MAX);
        let workers = || tenants.iter().flat_map(|tenant| &tenant.workers);
        self.count.set(gauge(workers().count()));
        self.silent
            .set(gauge(workers().filter(|replicas| replicas.is_none()).count()));
        self.stuck.reset();
        self.memory_bytes.reset();
        self.restarts.reset();
        let none = tenants.iter().map(|tenant| (&tenant.name, [0; 3]));
        for (tenant, counts) in none.chain(restarts.iter().map(|tenant| (&tenant.tenant_name, tenant.counts))) {
            for (reason, count) in Failure::KINDS.into_iter().zip(counts) {
                self.restarts.with_label_values(&[tenant, reason]).inc_by(count);
            }
        }
        for tenant in &tenants {
            let bytes = i64::try_from(tenant.memory_bytes).unwrap_or(i64::MAX);
            self.stuck
                .with_label_values(&[&tenant.name])
                .add(gauge(tenant.stuck_workers));
            self.memory_bytes.with_label_values(&[&tenant.name]).add(bytes);
        }
        let workers = tenants.into_iter().flat_map(|tenant| tenant.workers);
        let mut measured = Vec::from_iter(workers.flatten().flatten());
        let mut streams = BTreeSet::new();
        measured.retain(|shard| streams.insert(shard.report.stream));
        let (mut names, now) = (
            self.names.lock().unwrap_or_else(PoisonError::into_inner),
            Instant::now(),
        );
        for shard in &mut measured {
            let (tenant, stream) = (shard.cluster.tenant, shard.report.stream);
            (shard.measured.commands).retain(|name, _| names.admit(tenant, stream, name, now));
            (shard.measured.errors).retain(|code, _| names.admit(tenant, stream, code, now));
        }
        dormant.retain(|shard| streams.insert(shard.stream));
        // A panic can't leave a part of the measurements behind, because they are replaced as a whole.
        *self.newest.lock().unwrap_or_else(PoisonError::into_inner) = (measured, dormant);
    }
}

impl fmt::Debug for Measurer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Measurer").finish_non_exhaustive()
    }
}

/// Registers the metrics of the compilers of scripts.
pub(crate) fn register_compilers(registry: &Registry, services: Arc<Services>) -> Result<(), prometheus::Error> {
    const COMPILERS: Families<Arc<Services>> = Families {
        labels: &[],
        names: &[
            counter(
                "tenure_script_compilations_total",
                "Scripts, libraries and strings of loadstring that were given to a compiler, by result.",
                |node, to| {
                    let results = ["compiled", "invalid", "too-complex", "timeout", "unavailable"];
                    for (result, count) in results.into_iter().zip(&node.compilers.results) {
                        to.add_with(&[("result", result)], count.load(Ordering::Relaxed) as f64);
                    }
                },
            ),
            counter(
                "tenure_script_compiler_starts_total",
                "Processes that were started to compile scripts.",
                |node, to| to.add(node.compilers.starts.load(Ordering::Relaxed) as f64),
            ),
        ],
    };
    COMPILERS.register(registry, move |families| families.show(std::slice::from_ref(&services)))
}

/// Registers the metrics of a node with a control plane.
pub(crate) fn register_control<M>(registry: &Registry, measure: M) -> Result<(), prometheus::Error>
where
    M: Fn() -> MeasuredControl + Clone + Send + Sync + 'static,
{
    for (name, help, read) in CONTROL_FAMILIES {
        let measure = measure.clone();
        let gauge = PullingGauge::new(name, help, Box::new(move || read(&measure())))?;
        registry.register(Box::new(gauge))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
