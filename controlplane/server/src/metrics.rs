//! Metrics of a control plane: names, units and label values in one place.
//! Guarantees that label values do not depend on callers: routes are templates, never paths. Metrics of tenants, clusters and nodes show
//! the state that the reconcilers read last. The caller provides the registry and controls access to it.

mod by_name;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use prometheus::core::Collector;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};
use tenure_control_model::{ClusterState, FailoverOutcome, OperationState, World};
use tenure_control_store::StoreError;
use tenure_types::Clock;

use self::by_name::ByName;
use crate::snapshots::responding;
use crate::view::View;

/// Bucket bounds in seconds for REST requests: from a read in memory to a request that waits for an operation.
const REQUEST_SECONDS: [f64; 10] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2.5, 30.0];

/// Bucket bounds in seconds for a part of a reconciler pass: from nothing to do to a log that does not answer.
const RECONCILE_SECONDS: [f64; 9] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.1, 0.5, 2.5];

/// Value of the label `route` for requests to unknown paths.
const NO_ROUTE: &str = "none";

/// Part of a reconciler pass that is measured separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reconciler {
    /// Reads the world.
    Read,
    /// Runs the operations and the reconcilers that only plan, and applies their changes.
    Plan,
    Failover,
    Forget,
}

impl Reconciler {
    const ALL: [Self; 4] = [Self::Read, Self::Plan, Self::Failover, Self::Forget];

    const fn label(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Plan => "plan",
            Self::Failover => "failover",
            Self::Forget => "forget",
        }
    }
}

const CLUSTER_STATES: [(ClusterState, &str); 3] = [
    (ClusterState::Creating, "creating"),
    (ClusterState::Active, "active"),
    (ClusterState::Deleting, "deleting"),
];

/// Finished operations are not in [`World`].
const OPERATION_STATES: [(OperationState, &str); 2] = [
    (OperationState::Pending, "pending"),
    (OperationState::Running, "running"),
];

const NODE_STATES: [&str; 2] = ["alive", "silent"];

const OUTCOMES: [&str; 3] = ["won", "lost", "unknown"];

const fn outcome_label(outcome: FailoverOutcome) -> &'static str {
    match outcome {
        FailoverOutcome::Won(_) => "won",
        FailoverOutcome::Lost(_) => "lost",
        FailoverOutcome::Unknown => "unknown",
    }
}

/// Metrics of a control plane. Clones refer to the same metrics.
#[derive(Debug, Clone)]
pub struct Metrics {
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    sessions: IntGauge,
    reconcile_seconds: HistogramVec,
    reconcile_failures: IntCounterVec,
    failovers: IntCounterVec,
    generation: IntGauge,
    clusters: IntGaugeVec,
    nodes: IntGaugeVec,
    operations: IntGaugeVec,
    snapshotters: IntGauge,
    snapshots_failing: IntGauge,
    moves: IntGauge,
    leads: IntGauge,
    behind: IntGauge,
    seen: Arc<Mutex<Option<View>>>,
}

impl Metrics {
    /// Creates the metrics and adds them to a registry.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counters = |name: &str, help: &str, labels: &[&str]| {
            registered(registry, IntCounterVec::new(Opts::new(name, help), labels)?)
        };
        let gauge = |name: &str, help: &str| registered(registry, IntGauge::new(name, help)?);
        let by_state =
            |name: &str, help: &str| registered(registry, IntGaugeVec::new(Opts::new(name, help), &["state"])?);
        let histograms = |name: &str, help: &str, buckets: &[f64], labels: &[&str]| {
            let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
            registered(registry, HistogramVec::new(options, labels)?)
        };
        // `ops/docs/reference/metrics.md` describes the same metrics for operators.
        let metrics = Self {
            requests: counters(
                "tenure_control_http_requests_total",
                "Answered requests to the REST API.",
                &["route", "method", "status"],
            )?,
            request_seconds: histograms(
                "tenure_control_http_request_seconds",
                "Duration of requests to the REST API. Some are asked to wait for the end of an operation.",
                &REQUEST_SECONDS,
                &["route"],
            )?,
            sessions: gauge("tenure_control_sessions", "Open sessions of data nodes.")?,
            reconcile_seconds: histograms(
                "tenure_control_reconcile_seconds",
                "Duration of the parts of a reconciler pass.",
                &RECONCILE_SECONDS,
                &["reconciler"],
            )?,
            reconcile_failures: counters(
                "tenure_control_reconcile_failures_total",
                "Reconciler passes that failed in this part because the database did not answer.",
                &["reconciler"],
            )?,
            failovers: counters(
                "tenure_control_failovers_total",
                "Failover attempts of the control plane. Unknown outcomes are counted again once known.",
                &["outcome"],
            )?,
            generation: gauge(
                "tenure_control_generation",
                "Generation of the desired state of data nodes. It grows with every change.",
            )?,
            clusters: by_state("tenure_control_clusters", "Clusters by state.")?,
            nodes: by_state(
                "tenure_control_nodes",
                "Registered data nodes: alive if they reported within their lease, otherwise silent.",
            )?,
            operations: by_state("tenure_control_operations", "Unfinished operations.")?,
            snapshotters: gauge(
                "tenure_control_snapshotters",
                "Snapshotters that reported within the last 10 seconds. One of them is active.",
            )?,
            snapshots_failing: gauge(
                "tenure_control_snapshots_failing",
                "Shards for which the snapshotter reports a failure.",
            )?,
            moves: gauge("tenure_control_moves", "Replicas that are moving to another node.")?,
            leads: gauge(
                "tenure_control_leads",
                "Whether this control plane holds the lease to reconcile.",
            )?,
            behind: gauge(
                "tenure_control_database_behind",
                "Whether the database is an older copy, or is being recovered.",
            )?,
            seen: Arc::default(),
        };
        metrics.create_series();
        ByName::register(registry, &metrics.seen)?;
        Ok(metrics)
    }

    /// Creates all series with the value 0: a rate misses the first event of a series that appears with it.
    fn create_series(&self) {
        for label in Reconciler::ALL.map(Reconciler::label) {
            let _ = self.reconcile_seconds.get_metric_with_label_values(&[label]);
            let _ = self.reconcile_failures.get_metric_with_label_values(&[label]);
        }
        for label in OUTCOMES {
            let _ = self.failovers.get_metric_with_label_values(&[label]);
        }
        self.set_gauges(&World::default(), 0, 0);
    }

    /// Counts an answered request. `route` is a template, and `None` for an unknown path.
    pub(crate) fn record_request(&self, route: Option<&str>, method: &Method, status: StatusCode, took: Duration) {
        let route = route.unwrap_or(NO_ROUTE);
        if let Ok(requests) =
            self.requests
                .get_metric_with_label_values(&[route, method_label(method), status.as_str()])
        {
            requests.inc();
        }
        if let Ok(seconds) = self.request_seconds.get_metric_with_label_values(&[route]) {
            seconds.observe(took.as_secs_f64());
        }
    }

    /// Counts a session of a data node until the returned guard is dropped.
    pub(crate) fn track_session(&self) -> SessionGuard {
        self.sessions.inc();
        SessionGuard(self.sessions.clone())
    }

    /// Measures the duration and the failures of a part of a pass.
    pub(crate) async fn time_reconciler<T>(
        &self,
        reconciler: Reconciler,
        clock: &Arc<dyn Clock>,
        part: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let started = clock.boot();
        let outcome = part.await;
        let label = reconciler.label();
        if let Ok(seconds) = self.reconcile_seconds.get_metric_with_label_values(&[label]) {
            seconds.observe(clock.boot().elapsed_since(started).as_secs_f64());
        }
        if outcome.is_err()
            && let Ok(failures) = self.reconcile_failures.get_metric_with_label_values(&[label])
        {
            failures.inc();
        }
        outcome
    }

    /// Counts a failover attempt with this outcome.
    pub(crate) fn record_failover(&self, outcome: FailoverOutcome) {
        if let Ok(failovers) = self.failovers.get_metric_with_label_values(&[outcome_label(outcome)]) {
            failovers.inc();
        }
    }

    /// Updates the gauges after the world was read.
    pub(crate) fn update_state(&self, view: &View, leads: bool) {
        self.leads.set(leads.into());
        self.behind.set(view.is_behind().into());
        let alive = view.nodes.iter().filter(|node| view.is_alive(node.id));
        self.set_gauges(view, alive.count(), responding(view, view.now).count());
        *self.seen.lock().unwrap_or_else(PoisonError::into_inner) = Some(view.clone());
    }

    /// Sets the gauges from a world, with its numbers of live nodes and responding snapshotters.
    fn set_gauges(&self, world: &World, alive: usize, snapshotters: usize) {
        self.generation.set(gauge_value(world.generation));
        self.snapshotters.set(gauge_value(snapshotters as u64));
        let failing = world.saved.iter().filter(|saved| saved.failure.is_some());
        self.snapshots_failing.set(gauge_value(failing.count() as u64));
        let moves = world.replicas.iter().filter(|replica| replica.replaces.is_some());
        self.moves.set(gauge_value(moves.count() as u64));
        let set = |gauges: &IntGaugeVec, label: &str, count: usize| {
            if let Ok(gauge) = gauges.get_metric_with_label_values(&[label]) {
                gauge.set(gauge_value(count as u64));
            }
        };
        for (state, label) in CLUSTER_STATES {
            let clusters = world.clusters.iter().filter(|cluster| cluster.state == state);
            set(&self.clusters, label, clusters.count());
        }
        for (state, label) in OPERATION_STATES {
            let operations = world.operations.iter().filter(|operation| operation.state == state);
            set(&self.operations, label, operations.count());
        }
        let counts = [alive, world.nodes.len().saturating_sub(alive)];
        for (label, count) in NODE_STATES.into_iter().zip(counts) {
            set(&self.nodes, label, count);
        }
    }
}

/// Guard that counts a session until it is dropped.
#[derive(Debug)]
pub(crate) struct SessionGuard(IntGauge);

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Adds a metric to a registry, and returns it.
fn registered<M: Collector + Clone + 'static>(registry: &Registry, metric: M) -> Result<M, prometheus::Error> {
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}

fn gauge_value(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Returns the label value of a method. Methods that callers make up share one value.
fn method_label(method: &Method) -> &'static str {
    const KNOWN: [(Method, &str); 7] = [
        (Method::GET, "GET"),
        (Method::HEAD, "HEAD"),
        (Method::POST, "POST"),
        (Method::PUT, "PUT"),
        (Method::PATCH, "PATCH"),
        (Method::DELETE, "DELETE"),
        (Method::OPTIONS, "OPTIONS"),
    ];
    let known = KNOWN.into_iter().find(|(known, _)| known == method);
    known.map_or("other", |(_, label)| label)
}

#[cfg(test)]
mod tests {
    use prometheus::proto::MetricType;

    use super::*;

    #[test]
    fn names_have_a_known_prefix_and_helps_are_sentences() {
        let registry = Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        metrics.record_request(None, &Method::GET, StatusCode::OK, Duration::ZERO);
        let (world, observed) = (crate::testing::world(), crate::testing::observed());
        metrics.update_state(&View::of(&world, &observed, &crate::Options::default()), true);
        let families = registry.gather();
        // The number of metrics that are fields of `Metrics`.
        let own = 15;
        assert_eq!(
            families.len(),
            own + by_name::FAMILIES.len() - 1,
            "a family without series is left out: the cluster has no TLS, and so no certificate"
        );
        for family in families {
            let (name, help) = (family.name(), family.help());
            let prefixes = ["tenure_control_", "tenure_cluster_", "tenure_tenant_"];
            assert!(prefixes.iter().any(|prefix| name.starts_with(prefix)), "{name}");
            let is_counter = family.get_field_type() == MetricType::COUNTER;
            assert_eq!(name.ends_with("_total"), is_counter, "{name}");
            assert!(
                help.ends_with('.') && help.starts_with(char::is_uppercase),
                "{name}: {help}"
            );
        }
    }

    #[test]
    fn label_values_do_not_depend_on_callers() {
        let registry = Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        for method in ["BREW", "POKE", "get"] {
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            metrics.record_request(None, &method, StatusCode::NOT_FOUND, Duration::ZERO);
        }
        let family = registry.gather().into_iter();
        let family = family
            .into_iter()
            .find(|family| family.name().ends_with("requests_total"));
        let family = family.unwrap();
        let [one] = family.get_metric() else {
            unreachable!("{family:?}")
        };
        let values: Vec<_> = one.get_label().iter().map(|label| label.value()).collect();
        assert_eq!(values, ["other", "none", "404"]);
    }

    #[test]
    fn a_session_counts_until_it_is_dropped() {
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let (one, other) = (metrics.track_session(), metrics.track_session());
        assert_eq!(metrics.sessions.get(), 2);
        drop((one, other));
        assert_eq!(metrics.sessions.get(), 0);
    }
}
