//! Sends the rates and latencies of replicas to all control planes, for the charts of the console.
//! Idle replicas are left out. Nothing is queued: a report that a control plane misses is a gap in its charts.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tenure_tenant::messages::{Durations, Measured};
use tenure_types::StreamId;
use tenure_wire::control_v1::{Latency, ReplicaTraffic, Traffic};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::transport::Channel;

use super::Control;
use crate::generated::nodes_client::NodesClient;
use crate::node::DataNode;

/// Interval between reports.
const INTERVAL: Duration = Duration::from_secs(2);

/// Timeout of a call. A control plane that doesn't answer must not delay the next report to the others.
const CALL_TIMEOUT: Duration = Duration::from_millis(900);

impl Control {
    /// Sends the reports. Never returns.
    pub(super) async fn report_traffic(&self, node: &DataNode, channels: Vec<Channel>) -> Infallible {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut known: BTreeMap<StreamId, Totals> = BTreeMap::new();
        loop {
            ticks.tick().await;
            let (at, mut replicas) = (Instant::now(), Vec::new());
            // The totals of a busy worker that misses a round stay, so that the next one has its traffic.
            known.retain(|_, totals| at.duration_since(totals.at) < 10 * INTERVAL);
            let workers = node
                .tenants
                .measure()
                .await
                .into_iter()
                .flat_map(|tenant| tenant.workers);
            for measured in workers.flatten().flatten() {
                let (stream, totals) = (measured.report.stream, Totals::of(&measured, at));
                replicas.extend(known.get(&stream).and_then(|before| totals.since(before, stream)));
                known.insert(stream, totals);
            }
            let node = self.introduction.node.get();
            let traffic = Traffic { node, replicas };
            let send = async |channel: &Channel| {
                let mut client = NodesClient::new(channel.clone());
                let _ = timeout(CALL_TIMEOUT, client.report_traffic(traffic.clone())).await;
            };
            join_all(channels.iter().map(send)).await;
        }
    }
}

/// Counters of a replica at one moment.
struct Totals {
    at: Instant,
    /// Requests, errors, hits and misses.
    counts: [u64; 4],
    reads: Durations,
    writes: Durations,
}

impl Totals {
    fn of(measured: &Measured, at: Instant) -> Self {
        let (requests, errors) = (
            measured.counted.commands_processed.get(),
            measured.errors.values().copied().fold(0, u64::saturating_add),
        );
        Self {
            at,
            counts: [requests, errors, measured.stats.hits, measured.stats.misses],
            reads: measured.tallied.reads.take(),
            writes: measured.tallied.writes.take(),
        }
    }

    /// Returns the traffic between two moments. `None` without requests, and after CONFIG RESETSTAT.
    fn since(&self, before: &Self, stream: StreamId) -> Option<ReplicaTraffic> {
        let seconds = self.at.duration_since(before.at).as_secs_f32();
        let rate = |at: usize| self.counts[at].saturating_sub(before.counts[at]) as f32 / seconds;
        (self.counts[0] > before.counts[0]).then(|| ReplicaTraffic {
            stream: stream.to_bits(),
            requests_per_second: rate(0),
            errors_per_second: rate(1),
            hits_per_second: rate(2),
            misses_per_second: rate(3),
            reads: latency(&self.reads, &before.reads),
            writes: latency(&self.writes, &before.writes),
        })
    }
}

fn latency(now: &Durations, before: &Durations) -> Option<Latency> {
    let added = now.since(before);
    let micros = |quantile| u32::try_from(added.quantile(quantile).as_micros()).unwrap_or(u32::MAX);
    (added.count() > 0).then(|| Latency {
        p50_micros: micros(0.5),
        p99_micros: micros(0.99),
    })
}
