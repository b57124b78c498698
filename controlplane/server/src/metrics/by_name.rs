//! Metrics of each tenant, cluster and data node, by name.
//! A scrape shows the state that the reconcilers read last, and queries neither the database nor the log. Deleted
//! resources have no series.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};
use tenure_admin::{ConditionStatus, HealthState};
use tenure_control_model::{Cluster, ClusterState, World, largest_shard};
use tenure_types::{ClusterSpec, QuotaUse};

use super::gauge_value;
use crate::show::conditions;
use crate::status::of_platform;
use crate::text::data_node;
use crate::view::View;

/// Metric and the function that fills its series from the state.
pub(super) struct Family {
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    fill: fn(&View, &IntGaugeVec),
}

/// `ops/docs/reference/metrics.md` describes the same metrics for operators.
pub(super) const FAMILIES: [Family; 13] = [
    Family {
        name: "tenure_tenant_info",
        help: "Name and number of a tenant. The value is always 1.",
        labels: &["tenant", "tenant_id"],
        fill: |seen, gauges| {
            for tenant in &seen.tenants {
                add(gauges, &[tenant.name.as_str(), &tenant.number.get().to_string()], 1);
            }
        },
    },
    Family {
        name: "tenure_tenant_quota",
        help: "Value of a quota of a tenant.",
        labels: &["tenant", "quota"],
        fill: |seen, gauges| quotas(seen, gauges, |quota| quota.max),
    },
    Family {
        name: "tenure_tenant_quota_used",
        help: "Amount of a quota that a tenant uses, in the unit of the quota.",
        labels: &["tenant", "quota"],
        fill: |seen, gauges| quotas(seen, gauges, |quota| quota.used),
    },
    Family {
        name: "tenure_cluster_condition",
        help: "Whether a condition of an active cluster holds: 1 or 0. There is no series while that is unknown.",
        labels: &["tenant", "cluster", "condition"],
        fill: |seen, gauges| {
            for (tenant, cluster) in clusters(seen).filter(|(_, cluster)| cluster.state == ClusterState::Active) {
                for condition in conditions(seen, cluster) {
                    let holds = match condition.status {
                        ConditionStatus::True => 1,
                        ConditionStatus::False => 0,
                        ConditionStatus::Unknown => continue,
                    };
                    let kind = format!("{:?}", condition.kind);
                    add(gauges, &[tenant, cluster.name.as_str(), &kind], holds);
                }
            }
        },
    },
    Family {
        name: "tenure_cluster_memory_limit_bytes",
        help: "Memory limit for the keys of all shards of a cluster together. Replicas do not count.",
        labels: &["tenant", "cluster"],
        fill: |seen, gauges| {
            for (tenant, cluster) in clusters(seen) {
                let bytes = u64::from(cluster.spec.shards).saturating_mul(cluster.spec.memory_bytes);
                add(gauges, &[tenant, cluster.name.as_str()], bytes);
            }
        },
    },
    Family {
        name: "tenure_cluster_stored_bytes",
        help: "Bytes of a cluster's files in the object store: snapshots and archived records.",
        labels: &["tenant", "cluster"],
        fill: stored_bytes,
    },
    Family {
        name: "tenure_cluster_snapshot_timestamp_seconds",
        help: "Time up to which all writes to a cluster are in its snapshots, since the Unix epoch.",
        labels: &["tenant", "cluster"],
        fill: |seen, gauges| {
            for (tenant, cluster) in clusters(seen) {
                let unsaved = seen
                    .shards_of(cluster.id)
                    .filter_map(|shard| seen.observed.unsaved.get(&shard.stream));
                let until = unsaved.map(|unsaved| unsaved.since).min().unwrap_or(seen.now);
                add(gauges, &[tenant, cluster.name.as_str()], until.as_unix_millis() / 1000);
            }
        },
    },
    Family {
        name: "tenure_cluster_certificate_expires_at_seconds",
        help: "Expiry of the certificate that a cluster presents to its clients, since the Unix epoch.",
        labels: &["tenant", "cluster"],
        fill: |seen, gauges| {
            for (tenant, cluster) in clusters(seen) {
                let certificate = cluster.certificate.as_ref().filter(|_| cluster.spec.tls);
                if let Some(certificate) = certificate {
                    let seconds = certificate.not_after.as_unix_millis() / 1000;
                    add(gauges, &[tenant, cluster.name.as_str()], seconds);
                }
            }
        },
    },
    Family {
        name: "tenure_control_node_memory_bytes",
        help: "Memory of a data node for shards.",
        labels: &["node"],
        fill: |seen, gauges| {
            for memory in seen.inventory().memory() {
                add(gauges, &[&data_node(memory.node)], memory.bytes);
            }
        },
    },
    Family {
        name: "tenure_control_node_promised_bytes",
        help: "Memory of a data node that is reserved for shards, including those that are leaving the node.",
        labels: &["node"],
        fill: |seen, gauges| {
            for memory in seen.inventory().memory() {
                add(gauges, &[&data_node(memory.node)], memory.promised_bytes);
            }
        },
    },
    Family {
        name: "tenure_control_problems",
        help: "Number of nodes or other subjects with a problem that `tenure status` lists. Without those of clusters and backups.",
        labels: &["part", "reason", "health"],
        fill: |seen, gauges| {
            // So that a healthy platform has the metric, too.
            add(gauges, &["probes", "LogProbeFails", "down"], 0);
            for part in of_platform(seen, None, &[]) {
                for finding in &part.findings {
                    let health = match finding.health {
                        HealthState::Healthy => continue,
                        HealthState::Degraded => "degraded",
                        HealthState::Down => "down",
                    };
                    add(gauges, &[&part.name, &finding.reason, health], finding.count as u64);
                }
            }
        },
    },
    Family {
        name: "tenure_control_ports",
        help: "Number of the ports for URLs, or of those of a data node, that are used, resting or free.",
        labels: &["pool", "state"],
        fill: |seen, gauges| {
            for (pool, counts) in seen.port_pools(&seen.inventory()) {
                for (state, count) in ["used", "resting", "free"].into_iter().zip(counts) {
                    add(gauges, &[&pool, state], count as u64);
                }
            }
        },
    },
    Family {
        name: "tenure_control_largest_new_shard_bytes",
        help: "Memory limit of the largest shard that a new cluster with one replica per shard could have now.",
        labels: &[],
        fill: |seen, gauges| {
            let bytes = largest_shard(&seen.inventory(), ClusterSpec::default().replicas);
            add(gauges, &[], bytes);
        },
    },
];

/// Collector of all [`FAMILIES`].
pub(super) struct ByName {
    seen: Arc<Mutex<Option<View>>>,
    /// Gauges in the order of [`FAMILIES`], filled at each scrape.
    gauges: Vec<IntGaugeVec>,
}

impl ByName {
    /// Adds the metrics to a registry. A scrape shows the current value of `seen`.
    pub(super) fn register(registry: &Registry, seen: &Arc<Mutex<Option<View>>>) -> Result<(), prometheus::Error> {
        let gauges = FAMILIES.map(|family| IntGaugeVec::new(Opts::new(family.name, family.help), family.labels));
        registry.register(Box::new(Self {
            seen: Arc::clone(seen),
            gauges: gauges.into_iter().collect::<Result<_, _>>()?,
        }))
    }
}

impl Collector for ByName {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // Copied, so that reconcilers never wait for a scrape.
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let collected = FAMILIES.iter().zip(&self.gauges).flat_map(|(family, gauges)| {
            gauges.reset();
            seen.iter().for_each(|seen| (family.fill)(seen, gauges));
            gauges.collect()
        });
        collected.collect()
    }
}

/// Adds to the series with these label values.
fn add(gauges: &IntGaugeVec, labels: &[&str], value: u64) {
    if let Ok(gauge) = gauges.get_metric_with_label_values(labels) {
        gauge.add(gauge_value(value));
    }
}

/// Adds a value of each quota of each tenant.
fn quotas(seen: &View, gauges: &IntGaugeVec, value: fn(QuotaUse) -> u64) {
    for tenant in &seen.tenants {
        for quota in seen.quotas_of(tenant) {
            add(gauges, &[tenant.name.as_str(), quota.quota.name()], value(quota));
        }
    }
}

/// Returns all clusters with the names of their tenants.
fn clusters(world: &World) -> impl Iterator<Item = (&str, &Cluster)> {
    let clusters = world.clusters.iter();
    clusters.filter_map(|cluster| Some((world.tenant(cluster.tenant)?.name.as_str(), cluster)))
}

/// Adds the files of each cluster. Files of deleted clusters count until they are removed.
fn stored_bytes(world: &View, gauges: &IntGaugeVec) {
    for (tenant, cluster) in clusters(world) {
        let saved = world
            .shards_of(cluster.id)
            .filter_map(|shard| world.saved_of(shard.stream));
        let bytes = saved.map(|saved| saved.stored_bytes).fold(0, u64::saturating_add);
        add(gauges, &[tenant, cluster.name.as_str()], bytes);
    }
    let tenants = world.tenants.iter().map(|tenant| (tenant.number, tenant.name.as_str()));
    let tenants: BTreeMap<_, _> = tenants.collect();
    for removal in &world.removals {
        if let Some(tenant) = tenants.get(&removal.tenant) {
            add(gauges, &[tenant, &removal.cluster], removal.stored_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{Observed, Unsaved};
    use crate::testing::{NOW, SHOP, before, observed, removal, stream, world};
    use tenure_control_model::Certificate;

    /// Returns all series of a state as Prometheus reads them.
    fn scrape(world: World, observed: Observed) -> Vec<String> {
        let seen = Some(View::of(&world, &observed, &crate::Options::default()));
        let registry = Registry::new();
        ByName::register(&registry, &Arc::new(Mutex::new(seen))).unwrap();
        // The second scrape must not add to the first.
        registry.gather();
        let text = prometheus::TextEncoder::new()
            .encode_to_string(&registry.gather())
            .unwrap();
        let series = text.lines().filter(|line| !line.starts_with('#'));
        series.map(str::to_owned).collect()
    }

    #[test]
    fn a_scrape_has_series_for_tenants_clusters_and_nodes() {
        let mut world = world();
        let mut removals = vec![removal(8), removal(9)];
        removals[1].cluster = "shop".to_owned();
        world.removals = removals.into();
        world.clusters[SHOP].spec.tls = true;
        world.clusters[SHOP].certificate = Some(Certificate {
            certificate_pem: String::new(),
            key_pem: String::new(),
            not_after: NOW,
            source: Some([9; 32]),
        });
        // Files of the deleted cluster `shop` count with those of the present one.
        let expected = r#"
tenure_cluster_certificate_expires_at_seconds{cluster="shop",tenant="demo"} 1800000000
tenure_cluster_condition{cluster="shop",condition="Available",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="ReplicasReady",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="RestoreWindowKept",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="Scheduled",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="SnapshotsFresh",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="UsersApplied",tenant="demo"} 1
tenure_cluster_condition{cluster="shop",condition="ZoneRedundant",tenant="demo"} 1
tenure_cluster_memory_limit_bytes{cluster="shop",tenant="demo"} 2097152
tenure_cluster_snapshot_timestamp_seconds{cluster="shop",tenant="demo"} 1800000000
tenure_cluster_stored_bytes{cluster="gone",tenant="demo"} 70
tenure_cluster_stored_bytes{cluster="shop",tenant="demo"} 1070
tenure_control_largest_new_shard_bytes 1065353216
tenure_control_node_memory_bytes{node="data-1"} 1073741824
tenure_control_node_memory_bytes{node="data-2"} 1073741824
tenure_control_node_memory_bytes{node="data-3"} 1073741824
tenure_control_node_promised_bytes{node="data-1"} 8388608
tenure_control_node_promised_bytes{node="data-2"} 8388608
tenure_control_node_promised_bytes{node="data-3"} 0
tenure_control_ports{pool="clients",state="free"} 9999
tenure_control_ports{pool="clients",state="resting"} 0
tenure_control_ports{pool="clients",state="used"} 1
tenure_control_ports{pool="data-1",state="free"} 14
tenure_control_ports{pool="data-1",state="resting"} 0
tenure_control_ports{pool="data-1",state="used"} 2
tenure_control_ports{pool="data-2",state="free"} 14
tenure_control_ports{pool="data-2",state="resting"} 0
tenure_control_ports{pool="data-2",state="used"} 2
tenure_control_ports{pool="data-3",state="free"} 16
tenure_control_ports{pool="data-3",state="resting"} 0
tenure_control_ports{pool="data-3",state="used"} 0
tenure_control_problems{health="degraded",part="log",reason="LogNotObserved"} 1
tenure_control_problems{health="down",part="probes",reason="LogProbeFails"} 0
tenure_tenant_info{tenant="demo",tenant_id="1"} 1
tenure_tenant_quota{quota="clusters_max",tenant="demo"} 100
tenure_tenant_quota{quota="connections_max",tenant="demo"} 100000
tenure_tenant_quota{quota="log_bytes_per_second_max",tenant="demo"} 1125899906842624
tenure_tenant_quota{quota="memory_bytes_max",tenant="demo"} 68719476736
tenure_tenant_quota{quota="plugins_max",tenant="demo"} 100
tenure_tenant_quota{quota="ports_max",tenant="demo"} 800
tenure_tenant_quota{quota="replicas_max",tenant="demo"} 200
tenure_tenant_quota{quota="requests_per_second_max",tenant="demo"} 1000000000
tenure_tenant_quota{quota="stored_bytes_max",tenant="demo"} 8796093022208
tenure_tenant_quota_used{quota="clusters_max",tenant="demo"} 1
tenure_tenant_quota_used{quota="connections_max",tenant="demo"} 0
tenure_tenant_quota_used{quota="log_bytes_per_second_max",tenant="demo"} 0
tenure_tenant_quota_used{quota="memory_bytes_max",tenant="demo"} 16777216
tenure_tenant_quota_used{quota="plugins_max",tenant="demo"} 0
tenure_tenant_quota_used{quota="ports_max",tenant="demo"} 5
tenure_tenant_quota_used{quota="replicas_max",tenant="demo"} 4
tenure_tenant_quota_used{quota="requests_per_second_max",tenant="demo"} 0
tenure_tenant_quota_used{quota="stored_bytes_max",tenant="demo"} 1140
"#;
        assert_eq!(scrape(world, observed()).join("\n"), expected.trim());
    }

    #[test]
    fn a_condition_is_1_or_0_and_has_no_series_while_it_is_unknown() {
        let available = |change: fn(&mut Observed)| {
            let mut observed = observed();
            change(&mut observed);
            let series = scrape(world(), observed);
            let line = series.iter().find(|line| line.contains("Available"))?;
            line.rsplit_once(' ').map(|(_, value)| value.to_owned())
        };
        assert_eq!(available(|_| ()).as_deref(), Some("1"));
        let released = available(|observed| observed.streams.get_mut(&stream(1)).unwrap().released = true);
        assert_eq!(released.as_deref(), Some("0"));
        assert_eq!(available(|observed| observed.streams.clear()), None);
    }

    #[test]
    fn the_snapshot_time_of_a_cluster_is_that_of_its_oldest_unsaved_record() {
        let seconds_behind = |unsaved: &[(u32, u64)]| {
            let mut observed = observed();
            for (shard, millis) in unsaved {
                let since = before(*millis);
                observed.unsaved.insert(stream(*shard), Unsaved { newest: None, since });
            }
            let series = scrape(world(), observed);
            let name = "tenure_cluster_snapshot_timestamp_seconds";
            let line = series.iter().find(|line| line.starts_with(name)).unwrap();
            let (_, at) = line.rsplit_once(' ').unwrap();
            NOW.as_unix_millis() / 1000 - at.parse::<u64>().unwrap()
        };
        assert_eq!(seconds_behind(&[]), 0, "nothing was written since");
        assert_eq!(seconds_behind(&[(1, 60_000), (2, 90_000)]), 90);
    }
}
