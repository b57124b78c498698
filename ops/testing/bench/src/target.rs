//! Performance targets.
//! Each target is defined once, with its load and the server to compare with.

use clap::ValueEnum;
use serde::Serialize;

use crate::load::{Load, Verb, Work};
use crate::server::Kind;

/// Number of a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
pub(crate) enum Section {
    /// GET with 50 connections, compared with Valkey.
    S1,
    /// LRANGE of 100 elements, HSET and LPUSH with pipeline 16, and SET of 16 KiB.
    S2,
    /// SET with 50 connections, compared with Redis with `appendfsync always`.
    S3,
    /// SET with 256 connections, or with pipeline 16, compared with Redis with `appendfsync always`.
    S4,
    /// SET with three copies, compared with RedisRaft, and with Valkey with two replicas and WAITAOF.
    S5,
    /// Latency of SET with one connection.
    S6,
    /// Latency at 10 to 90 % of the peak rate: of GET, of SET, and of 80 % GET with 20 % SET.
    S7,
    /// SET with a round trip of 1 ms between the log nodes.
    S8,
    /// Memory usage per key.
    S10,
    /// EVAL of one line, LPUSH to waiting workers, and PUBLISH.
    S14,
    /// Processor time of scripts, compared with Valkey.
    S15,
    /// Time per call of the plugin `throttle`, compared with the same algorithm in Lua.
    S16,
}

/// Compared quantity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Measure {
    /// Requests per second. The ratio should be above the target.
    Throughput,
    /// Median latency. The ratio should be below the target.
    P50,
    /// Processor time per request, of the process that executes it. The ratio should be below the target.
    Cpu,
}

/// Target ratio between Tenure and another server.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Target {
    pub(crate) section: Section,
    pub(crate) load: Load,
    pub(crate) ours: Kind,
    pub(crate) against: Kind,
    pub(crate) measure: Measure,
    /// `None`: the result is only reported.
    pub(crate) ratio: Option<f64>,
}

/// Part of a target that holds for clients which reach another node than that of the primary.
const FORWARDED: f64 = 0.7;

impl Target {
    /// Whether a result is at least as good as the target.
    pub(crate) fn is_reached_by(&self, ratio: f64) -> bool {
        match self.measure {
            Measure::Throughput => self.ratio.is_none_or(|wanted| ratio >= wanted),
            Measure::P50 | Measure::Cpu => self.ratio.is_none_or(|wanted| ratio <= wanted),
        }
    }

    /// Returns the same target through another node.
    fn forwarded(self) -> Self {
        let factor = if self.measure == Measure::Throughput {
            FORWARDED
        } else {
            1.0 / FORWARDED
        };
        Self {
            ours: Kind::Forwarded,
            ratio: self.ratio.map(|ratio| ratio * factor),
            ..self
        }
    }
}

/// Returns all targets that redis-benchmark can measure. Reads are compared with `in_memory`, and writes with Redis with
/// `appendfsync always`.
pub(crate) fn targets(in_memory: Kind, redis_raft: bool) -> Vec<Target> {
    use Section::{S1, S2, S3, S4, S5, S6, S8, S14, S15};
    let throughput = |section, verb: Verb, connections, pipeline, ratio| Target {
        section,
        load: Load {
            verb,
            connections,
            pipeline,
        },
        ours: Kind::Tenure,
        against: if verb.writes() { Kind::RedisAlways } else { in_memory },
        measure: Measure::Throughput,
        ratio: Some(ratio),
    };
    let lone = Target {
        measure: Measure::P50,
        ..throughput(S6, Verb::Set, 1, 1, 2.4)
    };
    let basic = [
        throughput(S1, Verb::Get, 50, 1, 1.0),
        throughput(S1, Verb::Get, 50, 16, 1.1),
        throughput(S3, Verb::Set, 50, 1, 0.8),
        throughput(S4, Verb::Set, 256, 1, 1.0),
        throughput(S4, Verb::Set, 50, 16, 1.2),
        lone,
    ];
    let mut targets: Vec<_> = basic
        .into_iter()
        .flat_map(|target| [target, target.forwarded()])
        .collect();
    targets.extend([
        throughput(S2, Verb::Lrange, 50, 1, 1.0),
        throughput(S2, Verb::Hset, 50, 16, 1.0),
        throughput(S2, Verb::Lpush, 50, 16, 1.0),
        throughput(S2, Verb::SetLarge, 50, 1, 0.8),
        throughput(S14, Verb::EvalGet, 50, 1, 0.8),
        throughput(S14, Verb::EvalGet, 50, 16, 0.8),
        throughput(S14, Verb::EvalSet, 50, 1, 0.8),
        throughput(S14, Verb::HandOver, 50, 1, 0.8),
        throughput(S14, Verb::Publish, 50, 1, 0.8),
        throughput(S14, Verb::Publish, 50, 16, 0.8),
    ]);
    targets.extend([lone, throughput(S8, Verb::Set, 50, 1, 0.0)].map(|target| Target {
        section: S8,
        ours: Kind::Distant,
        against: Kind::Tenure,
        ratio: None,
        ..target
    }));
    targets.extend(Work::ALL.map(|work| Target {
        measure: Measure::Cpu,
        ..throughput(S15, Verb::Loop(work), 4, 1, 1.2)
    }));
    if redis_raft {
        targets.extend([(1, 2.0), (16, 5.0)].map(|(pipeline, ratio)| Target {
            against: Kind::RedisRaft,
            ..throughput(S5, Verb::Set, 50, pipeline, ratio)
        }));
    }
    targets.sort_by_key(|target| target.section);
    targets
}

/// Target ratios of S5 compared with Valkey, for SET and WAITAOF with pipeline 1 and 16.
pub(crate) const THREE_COPIES: [(u16, f64); 2] = [(1, 10.0), (16, 20.0)];

/// Target ratio of S10.
pub(crate) const BYTES_PER_KEY: f64 = 1.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_latency_and_higher_throughput_reach_a_target() {
        for target in targets(Kind::Valkey, true) {
            let Some(ratio) = target.ratio else { continue };
            let better = if target.measure == Measure::Throughput {
                1.01
            } else {
                0.99
            };
            assert!(target.is_reached_by(ratio * better), "{target:?}");
            assert!(!target.is_reached_by(ratio / better), "{target:?}");
            assert!(target.forwarded().is_reached_by(ratio / better), "{target:?}");
        }
    }
}
