//! Metrics of object stores and snapshots: names, units and help texts in one place.
//! No series has a label, so their number does not depend on the number of streams. The control plane provides metrics for each cluster.
//! The caller provides the registry and controls access to it.

use prometheus::core::{Atomic, Collector, GenericCounter};
use prometheus::{Counter, Gauge, IntCounter, Registry};

/// Metrics of one process.
#[derive(Debug)]
pub(crate) struct Counts {
    pub(crate) damaged: IntCounter,
    pub(crate) store_failures: IntCounter,
    pub(crate) store_read_bytes: IntCounter,
    pub(crate) store_written_bytes: IntCounter,
    pub(crate) works: Gauge,
    pub(crate) streams: Gauge,
    pub(crate) streams_failing: Gauge,
    pub(crate) stalest_at_seconds: Gauge,
    pub(crate) made: IntCounter,
    pub(crate) made_seconds: Counter,
    pub(crate) made_bytes: IntCounter,
    pub(crate) archived_bytes: IntCounter,
    pub(crate) failures: IntCounter,
    pub(crate) last_failure_at_seconds: Gauge,
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            damaged: counter(
                "tenure_snapshot_damaged_total",
                "Snapshots that were found damaged or missing, counted at each attempt to read them.",
            ),
            store_failures: counter(
                "tenure_snapshot_store_failures_total",
                "Requests to the object store that failed or timed out, including those whose retry succeeded.",
            ),
            store_read_bytes: counter(
                "tenure_snapshot_store_read_bytes_total",
                "Bytes read from the object store.",
            ),
            store_written_bytes: counter(
                "tenure_snapshot_store_written_bytes_total",
                "Bytes written to the object store.",
            ),
            works: gauge("tenure_snapshot_works", "Whether this snapshotter is the active one."),
            streams: gauge("tenure_snapshot_streams", "Streams that need snapshots."),
            streams_failing: gauge(
                "tenure_snapshot_streams_failing",
                "Streams whose last attempt at a snapshot failed.",
            ),
            stalest_at_seconds: gauge(
                "tenure_snapshot_stalest_timestamp_seconds",
                "Start time of the newest snapshot of the stream that has waited longest for the next one, since the Unix epoch.",
            ),
            made: counter(
                "tenure_snapshot_made_total",
                "Snapshots that were created and verified.",
            ),
            made_seconds: counter(
                "tenure_snapshot_made_seconds_total",
                "Total time spent on creating snapshots.",
            ),
            made_bytes: counter(
                "tenure_snapshot_made_bytes_total",
                "Total size of the RDB files of all created snapshots.",
            ),
            archived_bytes: counter("tenure_snapshot_archived_bytes_total", "Bytes written to the archive."),
            failures: counter("tenure_snapshot_failures_total", "Failed attempts to work on a stream."),
            last_failure_at_seconds: gauge(
                "tenure_snapshot_last_failure_timestamp_seconds",
                "Time of the last failure, since the Unix epoch; 0 if there was none.",
            ),
        }
    }
}

impl Counts {
    /// Registers the metrics of every process that reads an object store.
    pub(crate) fn register_store(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let metrics: [Box<dyn Collector>; _] = [
            Box::new(self.damaged.clone()),
            Box::new(self.store_failures.clone()),
            Box::new(self.store_read_bytes.clone()),
            Box::new(self.store_written_bytes.clone()),
        ];
        metrics.into_iter().try_for_each(|metric| registry.register(metric))
    }

    /// Registers the further metrics of snapshotters.
    pub(crate) fn register_snapshotter(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        let metrics: [Box<dyn Collector>; _] = [
            Box::new(self.works.clone()),
            Box::new(self.streams.clone()),
            Box::new(self.streams_failing.clone()),
            Box::new(self.stalest_at_seconds.clone()),
            Box::new(self.made.clone()),
            Box::new(self.made_seconds.clone()),
            Box::new(self.made_bytes.clone()),
            Box::new(self.archived_bytes.clone()),
            Box::new(self.failures.clone()),
            Box::new(self.last_failure_at_seconds.clone()),
        ];
        metrics.into_iter().try_for_each(|metric| registry.register(metric))
    }
}

fn counter<P: Atomic>(name: &str, help: &str) -> GenericCounter<P> {
    GenericCounter::new(name, help).expect("the name and the help text are valid constants")
}

fn gauge(name: &str, help: &str) -> Gauge {
    Gauge::new(name, help).expect("the name and the help text are valid constants")
}
