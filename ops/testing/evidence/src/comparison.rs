//! Costs of a tenant's commits next to a neighbour, compared with those next to a CPU burner, by round and over all
//! rounds.
//! Ratios have a confidence interval. A limit counts as met or exceeded only if the whole interval does.

use std::collections::BTreeMap;
use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Quantiles of Student's t distribution for a two-sided 95 % interval, by degrees of freedom from 1 on. With more than
/// 30, the values are up to 5 % lower.
const STUDENT: [f64; 30] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131, 2.120,
    2.110, 2.101, 2.093, 2.086, 2.080, 2.074, 2.069, 2.064, 2.060, 2.056, 2.052, 2.048, 2.045, 2.042,
];

/// Minimum cost in microseconds. Lower values are below the resolution of the clocks.
const LEAST_MICROS: f64 = 0.001;

/// Neighbour of the tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Neighbour {
    /// A tenant that writes at full speed.
    Writer,
    /// Clients that request records but never read them.
    StalledReaders,
    /// A replica that was disconnected for long and reads all records that it missed.
    LateReplica,
}

/// Costs of the tenant's commits in microseconds. All values are means, except for the last two.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cost {
    /// Time from the arrival at the log node to the proposal.
    pub(crate) queued: f64,
    /// Time from the arrival at the log node until the entry is applied, which includes everything but the network.
    pub(crate) logged: f64,
    /// CPU time per commit of any tenant, in the log node's threads that are needed for commits.
    pub(crate) processor: f64,
    /// Median latency for the tenant.
    pub(crate) committed: f64,
    /// Maximum latency for the tenant. If it is hundreds of times the median, the cause is the disk and not queueing.
    pub(crate) longest: f64,
}

/// Costs next to a neighbour, and next to a CPU burner that used the same CPU time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pair {
    pub(crate) beside_neighbour: Cost,
    pub(crate) beside_burner: Cost,
    /// Number of processors used by the neighbour, including its own process.
    pub(crate) processors: f64,
    /// Commits of the neighbour per second.
    pub(crate) commits: f64,
}

/// Result of one round: all neighbours once.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// Number of log groups. With more than one, the neighbours use another group than the tenant.
    pub(crate) log_groups: u32,
    pub(crate) pairs: BTreeMap<Neighbour, Pair>,
}

/// Ratio of a cost next to a neighbour to the same cost next to a burner: the geometric mean over the rounds, with a 95
/// % confidence interval by Student's t distribution of the logarithms.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Ratio {
    pub(crate) mean: f64,
    pub(crate) from: f64,
    pub(crate) to: f64,
}

impl Ratio {
    /// Computes the ratio for the cost that `cost` selects. Returns `None` without rounds. The interval of a single
    /// round is infinite.
    pub(crate) fn of(pairs: &[Pair], cost: impl Fn(&Cost) -> f64) -> Option<Self> {
        let logarithm = |pair: &Pair| {
            let of = |costs| cost(costs).max(LEAST_MICROS);
            (of(&pair.beside_neighbour) / of(&pair.beside_burner)).ln()
        };
        let logarithms: Vec<_> = pairs.iter().map(logarithm).collect();
        let freedom = logarithms.len().checked_sub(1)?;
        let mean = logarithms.iter().sum::<f64>() / logarithms.len() as f64;
        let half = match freedom {
            0 => f64::INFINITY,
            _ => {
                let squares: f64 = logarithms.iter().map(|one| (one - mean).powi(2)).sum();
                let error = (squares / freedom as f64 / logarithms.len() as f64).sqrt();
                STUDENT[freedom.min(STUDENT.len()) - 1] * error
            }
        };
        Some(Self {
            mean: mean.exp(),
            from: (mean - half).exp(),
            to: (mean + half).exp(),
        })
    }

    /// Whether the ratio is at most `most`. Returns `None` if the interval contains the limit.
    pub(crate) fn is_at_most(&self, most: f64) -> Option<bool> {
        if self.to <= most {
            Some(true)
        } else if self.from > most {
            Some(false)
        } else {
            None
        }
    }
}

/// Formats a ratio as `1.04 (0.98 to 1.11)`.
impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2} ({:.2} to {:.2})", self.mean, self.from, self.to)
    }
}

impl fmt::Display for Neighbour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Writer => "a tenant that writes at full speed",
            Self::StalledReaders => "readers that never read their responses",
            Self::LateReplica => "a replica that was disconnected for long",
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (neighbour, pair)) in self.pairs.iter().enumerate() {
            let (beside, burner) = (pair.beside_neighbour, pair.beside_burner);
            let separator = if at == 0 { "" } else { "; " };
            write!(
                f,
                "{separator}{neighbour} ({:.1} processors, {:.0} commits/s): queued {:.0} µs (burner: {:.0}), {:.0} µs in the log \
                 node (burner: {:.0}), {:.0} µs of CPU time (burner: {:.0}), median latency {:.0} µs (burner: {:.0}), maximum \
                 latency {:.0} µs (burner: {:.0})",
                pair.processors,
                pair.commits,
                beside.queued,
                burner.queued,
                beside.logged,
                burner.logged,
                beside.processor,
                burner.processor,
                beside.committed,
                burner.committed,
                beside.longest,
                burner.longest
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod samples {
    use super::*;

    /// Returns a comparison in which all costs next to neighbours are `times` those next to a burner.
    pub(crate) fn comparison(times: f64) -> Comparison {
        let cost = |times: f64| Cost {
            queued: 20.0 * times,
            logged: 900.0 * times,
            processor: 400.0 * times,
            committed: 2000.0 * times,
            longest: 9000.0 * times,
        };
        let pair = Pair {
            beside_neighbour: cost(times),
            beside_burner: cost(1.0),
            processors: 1.2,
            commits: 5000.0,
        };
        Comparison {
            log_groups: 1,
            pairs: Neighbour::value_variants().iter().map(|one| (*one, pair)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::samples::comparison;
    use super::*;

    fn ratio(times: &[f64]) -> Option<Ratio> {
        let pairs: Vec<_> = times
            .iter()
            .map(|times| comparison(*times).pairs[&Neighbour::Writer])
            .collect();
        Ratio::of(&pairs, |cost| cost.queued)
    }

    #[test]
    fn the_interval_depends_on_the_variance_of_the_rounds() {
        assert_eq!(ratio(&[]), None);
        assert_eq!(ratio(&[1.5; 10]).unwrap().to_string(), "1.50 (1.50 to 1.50)");
        let Ratio { mean, from, to } = ratio(&[0.5, 2.0, 0.5, 2.0, 0.5, 2.0]).unwrap();
        assert!((mean - 1.0).abs() < 1e-9 && from < 0.8 && to > 1.25, "{from} to {to}");
        let narrow = ratio(&[0.9, 1.1].repeat(50)).unwrap();
        assert!(narrow.to - narrow.from < 0.1, "{narrow}");
    }

    #[test]
    fn a_limit_is_met_or_exceeded_only_by_the_whole_interval() {
        let judged = |times: &[f64]| ratio(times).unwrap().is_at_most(1.1);
        assert_eq!(judged(&[1.0, 1.02, 0.98]), Some(true));
        assert_eq!(judged(&[1.5, 1.52, 1.48]), Some(false));
        // The limit is within these intervals.
        assert_eq!((judged(&[0.9, 1.0, 1.1]), judged(&[1.0, 1.2, 1.2])), (None, None));
        assert_eq!(judged(&[1.0]), None, "one round is not enough");
    }
}
