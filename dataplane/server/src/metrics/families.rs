//! Metrics of several items of one kind, such as the shards of a node. Each metric has series for every item.
//! The first labels of a series identify its item. Leaves to the caller: the names of the metrics, and the items at
//! each scrape.

use std::collections::HashMap;

use std::time::Duration;

use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};
use tenure_tenant::messages::Durations;

/// Metrics that every `T` has.
pub(super) struct Families<T: 'static> {
    /// Labels that identify a `T`.
    pub(super) labels: &'static [Label<T>],
    pub(super) names: &'static [Family<T>],
}

/// Name of a label, and function that returns its value.
pub(super) type Label<T> = (&'static str, fn(&T) -> String);

/// Metric that every `T` has.
pub(super) struct Family<T> {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) kind: MetricType,
    /// Function that adds the series of a `T`.
    read: fn(&T, &mut Series<'_>),
}

pub(super) const fn counter<T>(name: &'static str, help: &'static str, read: fn(&T, &mut Series<'_>)) -> Family<T> {
    let kind = MetricType::COUNTER;
    Family { name, help, kind, read }
}

pub(super) const fn gauge<T>(name: &'static str, help: &'static str, read: fn(&T, &mut Series<'_>)) -> Family<T> {
    let kind = MetricType::GAUGE;
    Family { name, help, kind, read }
}

pub(super) const fn histogram<T>(name: &'static str, help: &'static str, read: fn(&T, &mut Series<'_>)) -> Family<T> {
    let kind = MetricType::HISTOGRAM;
    Family { name, help, kind, read }
}

impl<T: 'static> Families<T> {
    /// Registers the metrics. At each scrape, `show` passes the items to [`Families::show`]. It may hold a lock meanwhile.
    pub(super) fn register<S>(self, registry: &Registry, show: S) -> Result<(), prometheus::Error>
    where
        S: Fn(&Self) -> Vec<MetricFamily> + Send + Sync + 'static,
    {
        let labels: Vec<String> = self.labels.iter().map(|(name, _)| (*name).to_owned()).collect();
        let describe = |family: &Family<T>| {
            let (name, help) = (family.name.to_owned(), family.help.to_owned());
            Desc::new(name, help, labels.clone(), HashMap::new())
        };
        let descriptions = self.names.iter().map(describe).collect::<Result<_, _>>()?;
        registry.register(Box::new(FamiliesCollector {
            families: self,
            descriptions,
            show,
        }))
    }

    /// Returns the metrics of these items.
    pub(super) fn show(&self, all: &[T]) -> Vec<MetricFamily> {
        let labels: Vec<_> = all.iter().map(|one| self.labels_of(one)).collect();
        let shown = |family: &Family<T>| {
            let mut metrics = Vec::new();
            for (one, labels) in all.iter().zip(&labels) {
                let mut series = Series {
                    labels,
                    kind: family.kind,
                    metrics,
                };
                (family.read)(one, &mut series);
                metrics = series.metrics;
            }
            let mut shown = MetricFamily::default();
            shown.set_name(family.name.to_owned());
            shown.set_help(family.help.to_owned());
            shown.set_field_type(family.kind);
            shown.set_metric(metrics);
            shown
        };
        self.names.iter().map(shown).collect()
    }

    fn labels_of(&self, one: &T) -> Vec<LabelPair> {
        self.labels
            .iter()
            .map(|(name, value)| pair(name, &value(one)))
            .collect()
    }
}

/// Collector that reads the items at each scrape.
struct FamiliesCollector<T: 'static, S> {
    families: Families<T>,
    descriptions: Vec<Desc>,
    show: S,
}

impl<T: 'static, S> Collector for FamiliesCollector<T, S>
where
    S: Fn(&Families<T>) -> Vec<MetricFamily> + Send + Sync,
{
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        (self.show)(&self.families)
    }
}

/// Series of one metric, to which each item adds its own.
pub(super) struct Series<'a> {
    labels: &'a [LabelPair],
    kind: MetricType,
    metrics: Vec<proto::Metric>,
}

impl Series<'_> {
    pub(super) fn add(&mut self, value: f64) {
        self.add_with(&[], value);
    }

    pub(super) fn add_with(&mut self, labels: &[(&str, &str)], value: f64) {
        let mut metric = self.metric(labels);
        if self.kind == MetricType::COUNTER {
            let mut counter = proto::Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
        self.metrics.push(metric);
    }

    pub(super) fn add_histogram(&mut self, labels: &[(&str, &str)], durations: &Durations) {
        let mut metric = self.metric(labels);
        metric.set_histogram(histogram_of(durations));
        self.metrics.push(metric);
    }

    fn metric(&self, labels: &[(&str, &str)]) -> proto::Metric {
        let own = labels.iter().map(|(name, value)| pair(name, value));
        proto::Metric::from_label(self.labels.iter().cloned().chain(own).collect())
    }
}

fn pair(name: &str, value: &str) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

/// Buckets for Prometheus, as powers of two microseconds: 128 µs to 4.2 s.
const SHOWN_POWERS: std::ops::RangeInclusive<u32> = 7..=22;

fn histogram_of(durations: &Durations) -> proto::Histogram {
    let bucket = |power| {
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(Duration::from_micros(1_u64 << power).as_secs_f64());
        bucket.set_cumulative_count(durations.below(power));
        bucket
    };
    let mut shown = proto::Histogram::default();
    shown.set_bucket(SHOWN_POWERS.map(bucket).collect());
    shown.set_sample_count(durations.count());
    shown.set_sample_sum(durations.sum().as_secs_f64());
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prometheus_reads_cumulative_buckets() {
        let mut durations = Durations::default();
        for micros in [1, 127, 128, 5_000_000] {
            durations.add(Duration::from_micros(micros), 1);
        }
        let shown = histogram_of(&durations);
        let buckets: Vec<_> = shown
            .get_bucket()
            .iter()
            .map(|bucket| bucket.cumulative_count())
            .collect();
        assert_eq!((buckets[0], buckets[1], buckets[15]), (2, 3, 3));
        assert_eq!(shown.get_sample_count(), 4);
    }
}
