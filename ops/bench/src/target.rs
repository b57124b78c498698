//! Performance targets.
//! Each target is defined once, with its load and the server to compare with.

use clap::ValueEnum;
use serde::Serialize;

use crate::channel::Channel::{self, Plain, Tls};
use crate::load::{Load, Verb};
use crate::server::Kind;

/// Number of a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
pub(crate) enum Section {
    /// GET with 50 connections, without TLS, compared with Valkey.
    S1,
    /// GET with 50 connections and TLS, compared with Valkey.
    S2,
    /// SET with 50 connections, compared with Redis with `appendfsync always`.
    S3,
    /// SET with 256 connections, or with pipeline 16, compared with Redis with `appendfsync always`.
    S4,
    /// SET with three copies, compared with RedisRaft, and with Valkey with two replicas and WAITAOF.
    S5,
    /// Latency of SET with one connection.
    S6,
    /// Memory usage per key.
    S10,
    /// EVAL of one line, LPUSH to waiting workers, and PUBLISH, compared with Redis: with `appendfsync always` for writes.
    S14,
}

/// Compared quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Measure {
    /// Requests per second. The ratio should be above the target.
    Throughput,
    /// Median latency. The ratio should be below the target.
    P50,
}

/// Target ratio between Tenure and another server.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Target {
    pub(crate) section: Section,
    pub(crate) load: Load,
    pub(crate) against: Kind,
    pub(crate) measure: Measure,
    pub(crate) ratio: f64,
}

/// Part of a target that is acceptable for now. If a result is worse, the cause has to be investigated.
pub(crate) const ENOUGH: f64 = 0.7;

impl Target {
    /// Acceptable ratio.
    pub(crate) fn enough(&self) -> f64 {
        match self.measure {
            Measure::Throughput => self.ratio * ENOUGH,
            Measure::P50 => self.ratio / ENOUGH,
        }
    }

    /// Whether `ratio` is at least as good as `wanted`.
    pub(crate) fn is_reached_by(&self, ratio: f64, wanted: f64) -> bool {
        match self.measure {
            Measure::Throughput => ratio >= wanted,
            Measure::P50 => ratio <= wanted,
        }
    }
}

/// Returns all targets that redis-benchmark can measure: all but S10, and S5 compared with Valkey. Without Valkey, the
/// targets are converted to Redis 7.0, which reaches about 0.7 of Valkey's throughput without pipelining, and 0.5 with
/// pipeline 16.
pub(crate) fn targets(valkey: bool, redis_raft: bool) -> Vec<Target> {
    let reads = |section, channel: Channel, pipeline: u16, ratio: f64| {
        let redis_reaches = if pipeline == 1 { 0.7 } else { 0.5 };
        Target {
            section,
            load: load(channel, Verb::Get, 50, pipeline),
            against: if valkey { Kind::Valkey } else { Kind::Redis },
            measure: Measure::Throughput,
            ratio: if valkey { ratio } else { ratio / redis_reaches },
        }
    };
    let writes = |section, connections: u16, pipeline: u16, against, measure, ratio: f64| Target {
        section,
        load: load(Plain, Verb::Set, connections, pipeline),
        against,
        measure,
        ratio,
    };
    let mut targets = vec![
        reads(Section::S1, Plain, 1, 1.0),
        reads(Section::S1, Plain, 16, 1.0),
        reads(Section::S2, Tls, 1, 1.1),
        reads(Section::S2, Tls, 16, 1.1),
        writes(Section::S3, 50, 1, Kind::RedisAlways, Measure::Throughput, 0.8),
        writes(Section::S4, 256, 1, Kind::RedisAlways, Measure::Throughput, 1.2),
        writes(Section::S4, 50, 16, Kind::RedisAlways, Measure::Throughput, 1.2),
        writes(Section::S6, 1, 1, Kind::RedisAlways, Measure::P50, 2.4),
    ];
    targets.extend(application_loads().map(|load| Target {
        section: Section::S14,
        load,
        against: if load.verb.writes() {
            Kind::RedisAlways
        } else {
            Kind::Redis
        },
        measure: Measure::Throughput,
        ratio: 0.8,
    }));
    if redis_raft {
        targets.extend([
            writes(Section::S5, 50, 1, Kind::RedisRaft, Measure::Throughput, 2.0),
            writes(Section::S5, 50, 16, Kind::RedisRaft, Measure::Throughput, 5.0),
        ]);
    }
    targets
}

/// Returns all loads of a complete comparison, including those of the targets.
pub(crate) fn all_loads() -> Vec<Load> {
    let mut loads = Vec::new();
    for channel in [Plain, Tls] {
        for verb in [Verb::Get, Verb::Set] {
            for (connections, pipeline) in [(1, 1), (1, 16), (50, 1), (50, 16)] {
                loads.push(load(channel, verb, connections, pipeline));
            }
        }
    }
    loads.push(load(Plain, Verb::Set, 256, 1));
    loads.extend(application_loads());
    loads
}

/// Returns the loads of S14.
fn application_loads() -> [Load; 6] {
    [
        (Verb::EvalGet, 1),
        (Verb::EvalGet, 16),
        (Verb::EvalSet, 1),
        (Verb::HandOver, 1),
        (Verb::Publish, 1),
        (Verb::Publish, 16),
    ]
    .map(|(verb, pipeline)| load(Plain, verb, 50, pipeline))
}

/// Target ratios of S5 compared with Valkey, for SET and WAITAOF with pipeline 1 and 16.
pub(crate) const THREE_COPIES: [(u16, f64); 2] = [(1, 10.0), (16, 20.0)];

/// Target ratio of S10.
pub(crate) const BYTES_PER_KEY: f64 = 1.0;

const fn load(channel: Channel, verb: Verb, connections: u16, pipeline: u16) -> Load {
    Load {
        channel,
        verb,
        connections,
        pipeline,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_latency_and_higher_throughput_reach_a_target() {
        for target in targets(true, true) {
            let better = match target.measure {
                Measure::Throughput => target.ratio * 1.01,
                Measure::P50 => target.ratio * 0.99,
            };
            assert!(target.is_reached_by(better, target.ratio), "{target:?}");
            assert!(target.is_reached_by(target.ratio, target.enough()), "{target:?}");
            assert!(!target.is_reached_by(target.enough(), target.ratio), "{target:?}");
        }
    }

    #[test]
    fn a_complete_comparison_includes_the_loads_of_all_targets() {
        for target in targets(true, true) {
            assert!(all_loads().contains(&target.load), "{}", target.load);
        }
    }
}
