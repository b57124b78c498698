//! Metrics of each cluster in the last hour, for charts without Prometheus.
//! Data nodes report rates, and every two seconds those of each cluster become a point. A busy cluster takes about 25 KiB, and an idle one
//! almost nothing. Nothing is stored in SQL, so the history begins with the start of this process.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_admin::{Latency, MetricsHistory, MetricsPoint};
use tenure_control_model::{Cluster, ClusterId, World};
use tenure_types::{NodeId, StreamId, WallTime};
use tenure_wire::control_v1::{self as wire, ReplicaTraffic};

use crate::observed::is_recent;
use crate::view::View;

/// Time for which a report counts. Nodes report every two seconds, and a longer time would hide a failover.
const REPORT_AGE_MAX: Duration = Duration::from_millis(3200);

/// Time without a report after which the traffic of a live node is unknown: it doesn't have the address of this control plane.
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);

/// Range of time that is kept, at one resolution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Range {
    FiveMinutes,
    Hour,
}

/// Metrics of all clusters.
#[derive(Debug, Default)]
pub struct History(Mutex<Recorded>);

#[derive(Debug, Default)]
struct Recorded {
    traffic: Traffic,
    /// Series by [`Range`].
    clusters: BTreeMap<ClusterId, [Series; 2]>,
}

/// Newest report of each node, and the time of its arrival.
type Traffic = BTreeMap<NodeId, (WallTime, BTreeMap<StreamId, ReplicaTraffic>)>;

/// Points by the number of their step since the Unix epoch.
#[derive(Debug, Default)]
struct Series {
    /// Complete steps, oldest first. Consecutive equal ones are stored once, with the numbers of the first and the last.
    runs: VecDeque<(u64, u64, MetricsPoint)>,
    /// Current step, the number of its samples, and their mean.
    open: Option<(u64, u16, MetricsPoint)>,
    /// First of the steps in which the cluster is not sampled because it is quiet. Their points are empty.
    quiet_from: Option<u64>,
}

impl Range {
    const fn step_seconds(self) -> u64 {
        match self {
            Self::FiveMinutes => 2,
            Self::Hour => 20,
        }
    }

    /// Returns the numbers of its steps up to now.
    fn steps(self, now: WallTime) -> std::ops::RangeInclusive<u64> {
        let seconds = match self {
            Self::FiveMinutes => 300,
            Self::Hour => 3600,
        };
        let now = now.as_unix_millis() / 1000;
        now.saturating_sub(seconds) / self.step_seconds()..=now / self.step_seconds()
    }
}

impl History {
    /// Replaces the traffic of a node.
    pub(crate) fn receive(&self, now: WallTime, report: wire::Traffic) {
        let by_stream = |replica: ReplicaTraffic| (StreamId::from_bits(replica.stream), replica);
        let replicas = report.replicas.into_iter().map(by_stream).collect();
        self.lock().traffic.insert(NodeId::new(report.node), (now, replicas));
    }

    /// Returns the time until the next sample, which is taken just after the beginning of a step.
    pub(crate) fn next_sample_in(now: WallTime) -> Duration {
        let step_millis = Range::FiveMinutes.step_seconds() * 1000;
        Duration::from_millis(step_millis - now.as_unix_millis() % step_millis + 10)
    }

    /// Adds a point to every cluster in focus, and forgets deleted ones. Returns those that need a point next time, too.
    pub(crate) fn sample<'v>(&self, view: &'v View) -> Vec<&'v Cluster> {
        let Recorded { traffic, clusters } = &mut *self.lock();
        traffic.retain(|_, (at, _)| is_recent(*at, view.now, UNKNOWN_AFTER));
        view.forget_deleted(clusters);
        let is_in_use = |cluster: &&Cluster| {
            let Some(point) = point_of(view, cluster.id, traffic, view.now) else {
                return true;
            };
            let is_quiet = point == MetricsPoint::default() && view.is_quiet(cluster);
            let series = clusters.entry(cluster.id).or_default();
            for range in [Range::FiveMinutes, Range::Hour] {
                series[range as usize].add(range.steps(view.now), point, is_quiet);
            }
            !is_quiet
        };
        view.clusters_in_focus().filter(is_in_use).collect()
    }

    /// Returns the current point of a cluster.
    pub(crate) fn newest(&self, cluster: ClusterId, now: WallTime) -> Option<MetricsPoint> {
        let recorded = self.lock();
        let series = &recorded.clusters.get(&cluster)?[Range::FiveMinutes as usize];
        Range::FiveMinutes
            .steps(now)
            .rev()
            .take(3)
            .find_map(|step| series.at(step))
    }

    /// Returns the numbers of reads of a cluster that found their key, and that did not, in the last minute.
    pub(crate) fn hits_and_misses(&self, cluster: ClusterId, now: WallTime) -> (f32, f32) {
        let (recorded, range) = (self.lock(), Range::FiveMinutes);
        let steps = range.steps(now).rev().zip(0..60 / range.step_seconds());
        let points = steps.filter_map(|(step, _)| recorded.clusters.get(&cluster)?[range as usize].at(step));
        let count = |rate: fn(MetricsPoint) -> f32| points.clone().map(rate).sum::<f32>() * range.step_seconds() as f32;
        (
            count(|point| point.hits_per_second),
            count(|point| point.misses_per_second),
        )
    }

    /// Returns the points of a cluster.
    pub(crate) fn of(&self, cluster: ClusterId, range: Range, now: WallTime) -> MetricsHistory {
        let recorded = self.lock();
        let series = recorded.clusters.get(&cluster).map(|series| &series[range as usize]);
        MetricsHistory {
            from_seconds: range.steps(now).start() * range.step_seconds(),
            step_seconds: range.step_seconds(),
            points: range.steps(now).map(|step| series?.at(step)).collect(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Recorded> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Series {
    /// Adds a sample to the last of these steps, and drops what is outside of them.
    fn add(&mut self, steps: std::ops::RangeInclusive<u64>, sample: MetricsPoint, is_quiet: bool) {
        let (oldest, current) = steps.into_inner();
        let quiet_from = std::mem::replace(&mut self.quiet_from, is_quiet.then_some(current + 1));
        if let Some((step, count, mean)) = &mut self.open
            && *step == current
        {
            *count = count.saturating_add(1);
            *mean = mean_with(mean, sample, *count);
            return;
        }
        let closed = self.open.replace((current, 1, sample));
        let closed = closed.map(|(step, _, point)| (step, step, point));
        let quiet = quiet_from.filter(|from| *from < current);
        let quiet = quiet.map(|from| (from, current - 1, MetricsPoint::default()));
        for (from, to, point) in closed.into_iter().chain(quiet) {
            match self.runs.back_mut() {
                Some((_, last, equal)) if *last + 1 == from && *equal == point => *last = to,
                Some(_) | None => self.runs.push_back((from, to, point)),
            }
        }
        // Steps are in the future if the clock was set back.
        self.runs.retain(|(_, last, _)| (oldest..current).contains(last));
    }

    fn at(&self, step: u64) -> Option<MetricsPoint> {
        let run = self.runs.get(self.runs.partition_point(|(_, last, _)| *last < step));
        let complete = run.filter(|(first, ..)| *first <= step).map(|run| run.2);
        let open = self.open.filter(|open| open.0 == step).map(|open| open.2);
        let quiet = self.quiet_from.filter(|from| *from <= step);
        complete.or(open).or(quiet.map(|_| MetricsPoint::default()))
    }
}

/// Returns the current metrics of a cluster. `None` if they would lack the traffic of a live node.
fn point_of(world: &World, cluster: ClusterId, traffic: &Traffic, now: WallTime) -> Option<MetricsPoint> {
    let (mut point, is_fresh) = (MetricsPoint::default(), |at| is_recent(at, now, REPORT_AGE_MAX));
    for shard in world.shards_of(cluster) {
        let (mut memory_bytes, mut keys) = (0, 0);
        for node in world.replicas_of(shard.id).map(|replica| replica.node) {
            let report = world.last_report(node).filter(|report| is_fresh(report.at));
            // The node lives, so the world is old: the database does not answer.
            if report.is_none() && traffic.get(&node).is_some_and(|(at, _)| is_fresh(*at)) {
                return None;
            }
            let Some(seen) = report.and_then(|report| report.replica(shard.stream)) else {
                continue;
            };
            (memory_bytes, keys) = (seen.memory_bytes.max(memory_bytes), seen.keys.max(keys));
            point.clients = point.clients.saturating_add(seen.clients);
            let (at, replicas) = traffic.get(&node)?;
            if let Some(replica) = replicas.get(&shard.stream).filter(|_| is_fresh(*at)) {
                add_traffic(&mut point, replica);
            }
        }
        point.memory_bytes = point.memory_bytes.saturating_add(memory_bytes);
        point.keys = point.keys.saturating_add(keys);
    }
    Some(point)
}

fn add_traffic(point: &mut MetricsPoint, replica: &ReplicaTraffic) {
    let latency = |wire::Latency { p50_micros, p99_micros }| Latency { p50_micros, p99_micros };
    point.requests_per_second += replica.requests_per_second;
    point.errors_per_second += replica.errors_per_second;
    point.hits_per_second += replica.hits_per_second;
    point.misses_per_second += replica.misses_per_second;
    point.reads = slower(point.reads, replica.reads.map(latency));
    point.writes = slower(point.writes, replica.writes.map(latency));
}

/// Returns the mean of `count` samples, from that of all but the last. Sizes are those of the last.
fn mean_with(mean: &MetricsPoint, last: MetricsPoint, count: u16) -> MetricsPoint {
    let of = |rate: fn(&MetricsPoint) -> f32| rate(mean) + (rate(&last) - rate(mean)) / f32::from(count);
    MetricsPoint {
        requests_per_second: of(|point| point.requests_per_second),
        errors_per_second: of(|point| point.errors_per_second),
        hits_per_second: of(|point| point.hits_per_second),
        misses_per_second: of(|point| point.misses_per_second),
        reads: slower(mean.reads, last.reads),
        writes: slower(mean.writes, last.writes),
        ..last
    }
}

fn slower(one: Option<Latency>, other: Option<Latency>) -> Option<Latency> {
    one.into_iter().chain(other).reduce(|one, other| Latency {
        p50_micros: one.p50_micros.max(other.p50_micros),
        p99_micros: one.p99_micros.max(other.p99_micros),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SHOP, world};

    fn at(seconds: u64) -> WallTime {
        WallTime::from_unix_millis((7200 + seconds) * 1000)
    }

    /// Lets all nodes report their state, and optionally this rate for the shard of `SHOP`. Then takes a sample.
    fn sample(history: &History, world: &mut World, seconds: u64, rate: Option<f32>) {
        world.reports.iter_mut().for_each(|report| report.at = at(seconds));
        for (node, requests_per_second) in world.nodes.iter().filter_map(|node| Some((node.id.get(), rate?))) {
            let replicas = vec![ReplicaTraffic {
                stream: world
                    .shards_of(world.clusters[SHOP].id)
                    .next()
                    .unwrap()
                    .stream
                    .to_bits(),
                requests_per_second,
                ..ReplicaTraffic::default()
            }];
            history.receive(at(seconds), wire::Traffic { node, replicas });
        }
        sample_at(history, world, seconds);
    }

    #[test]
    fn replicas_add_up_and_what_this_process_has_missed_is_unknown() {
        let (history, mut world) = (History::default(), world());
        for (seconds, rate) in [(0, Some(50.0)), (2, None), (4, None), (8, None), (12, None)] {
            sample(&history, &mut world, seconds, rate);
        }
        let rates = |range| {
            let points = history.of(world.clusters[SHOP].id, range, at(12)).points.into_iter();
            Vec::from_iter(
                points
                    .skip_while(Option::is_none)
                    .map(|point| Some(point?.requests_per_second)),
            )
        };
        assert_eq!(
            rates(Range::FiveMinutes),
            [Some(100.0), Some(100.0), Some(0.0), None, Some(0.0), None, None]
        );
        assert!(matches!(rates(Range::Hour)[..], [Some(mean)] if (mean - 50.0).abs() < 0.01));
    }

    #[test]
    fn without_the_database_a_cluster_is_unknown_and_not_empty() {
        let (history, mut world) = (History::default(), world());
        sample(&history, &mut world, 0, Some(1.0));
        sample(&history, &mut world.clone(), 20, Some(1.0));
        sample_at(&history, &world, 22);
        let points = history.of(world.clusters[SHOP].id, Range::FiveMinutes, at(22)).points;
        assert!(matches!(points[..], [.., Some(_), None]));
    }

    #[test]
    fn memory_is_bounded_for_busy_idle_and_deleted_clusters() {
        let (history, mut world) = (History::default(), world());
        let shop = world.clusters[SHOP].id;
        let runs = || {
            history.lock().clusters[&shop]
                .each_ref()
                .map(|series| series.runs.len())
        };
        for seconds in (0..8000).step_by(2) {
            sample(&history, &mut world, seconds, Some(seconds as f32));
        }
        assert_eq!(runs(), [150, 180]);
        for seconds in (8000..12_000).step_by(2) {
            sample(&history, &mut world, seconds, Some(0.0));
        }
        assert_eq!(runs(), [1, 1]);
        sample_at(&history, &World::default(), 12_000);
        assert!(history.lock().clusters.is_empty());
    }

    fn sample_at(history: &History, world: &World, seconds: u64) {
        history.sample(&View {
            now: at(seconds),
            ..View::of(world, &crate::Observed::default(), &crate::Options::default())
        });
    }

    #[test]
    fn the_steps_in_which_a_quiet_cluster_is_not_sampled_are_empty_and_not_gaps() {
        let (mut series, empty) = (Series::default(), MetricsPoint::default());
        let busy = MetricsPoint { keys: 1, ..empty };
        series.add(0..=10, empty, true);
        assert_eq!(
            [9, 10, 15].map(|step| series.at(step)),
            [None, Some(empty), Some(empty)]
        );
        series.add(0..=20, busy, false);
        assert_eq!(
            [19, 20, 21].map(|step| series.at(step)),
            [Some(empty), Some(busy), None]
        );
    }
}
