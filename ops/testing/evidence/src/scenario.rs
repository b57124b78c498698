//! Scenarios, timer profiles and targets.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Scenario to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Scenario {
    /// Kill the shard's primary with `kill -9`.
    Unplanned,
    /// Fail over with the API.
    Planned,
    /// Kill the log's leader with `kill -9`.
    LogLeader,
    /// As `Unplanned`, but without a control plane and its database.
    WithoutControl,
    /// Check the histories of clients for linearizability, under random faults.
    Histories,
    /// Measure a quiet tenant of the log next to busy ones.
    Neighbours,
    /// Kill a log node with a large log with `kill -9`, and restart it.
    Recovery,
    /// Create thousands of clusters, let them sleep, and keep some of them busy.
    Clusters,
    /// Run the simulation of the log with many seeds.
    Simulation,
}

/// Time that is measured for a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Figure {
    /// Time from the fault to the first acknowledged write that was sent after it.
    UntilAcknowledged,
    /// Longest time without an acknowledged write.
    LongestGap,
}

/// Timers of log nodes and data nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Profile {
    /// Timers of `tenure dev`. The targets apply to them.
    Fast,
    /// Timers of production.
    Conservative,
}

/// Selected scenarios.
#[derive(Debug, Clone)]
pub(crate) struct Selection(Vec<Scenario>);

impl Selection {
    /// Parses the name of a scenario or `all`. `all` excludes `recovery` and `clusters`, which need much disk space and memory.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text == "all" {
            let all = Scenario::value_variants().iter().copied();
            return Ok(Self(
                all.filter(|scenario| !matches!(scenario, Scenario::Recovery | Scenario::Clusters))
                    .collect(),
            ));
        }
        Scenario::from_str(text, false).map(|scenario| Self(vec![scenario]))
    }

    /// Returns the scenarios in the order in which they run.
    pub(crate) fn scenarios(&self) -> &[Scenario] {
        &self.0
    }
}

impl Scenario {
    /// Returns the time that is measured, or `None` if the scenario is no failover.
    pub(crate) fn figure(self) -> Option<Figure> {
        match self {
            Self::Unplanned | Self::WithoutControl => Some(Figure::UntilAcknowledged),
            Self::Planned | Self::LogLeader => Some(Figure::LongestGap),
            Self::Histories | Self::Neighbours | Self::Recovery | Self::Clusters | Self::Simulation => None,
        }
    }

    /// Returns the maximum time. Targets only exist for the fast profile.
    pub(crate) fn target(self, profile: Profile) -> Option<Duration> {
        let millis = match (self, profile) {
            (Self::Unplanned, Profile::Fast) => 2000,
            (Self::Planned, Profile::Fast) => 200,
            (Self::LogLeader, Profile::Fast) => 1000,
            (Self::WithoutControl, Profile::Fast) => 5000,
            (Self::Histories | Self::Neighbours | Self::Recovery | Self::Clusters | Self::Simulation, _)
            | (_, Profile::Conservative) => {
                return None;
            }
        };
        Some(Duration::from_millis(millis))
    }
}

impl From<Profile> for tenure_devcluster::Profile {
    fn from(profile: Profile) -> Self {
        match profile {
            Profile::Fast => Self::Fast,
            Profile::Conservative => Self::Conservative,
        }
    }
}

/// Type of client that measured a figure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum View {
    /// Clients connected to each replica, which send requests every few milliseconds. Shows the behaviour of the
    /// servers.
    Ports,
    /// Cluster client with redis-rs.
    RedisRs,
    /// Cluster client with redis-py.
    RedisPy,
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name(self))
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name(self))
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ports => "server side",
            Self::RedisRs => "redis-rs",
            Self::RedisPy => "redis-py",
        })
    }
}

/// Returns the value's name on the command line.
fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map(|value| value.get_name().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_selects_every_scenario_except_recovery() {
        let all = Selection::parse("all").unwrap();
        let names: Vec<_> = all.scenarios().iter().map(ToString::to_string).collect();
        assert_eq!(
            names,
            [
                "unplanned",
                "planned",
                "log-leader",
                "without-control",
                "histories",
                "neighbours",
                "simulation"
            ]
        );
        for (name, scenario) in names.iter().zip(all.scenarios()) {
            assert_eq!(Selection::parse(name).unwrap().scenarios(), [*scenario]);
        }
        assert_eq!(Selection::parse("recovery").unwrap().scenarios(), [Scenario::Recovery]);
        assert!(Selection::parse("nothing").is_err());
    }
}
