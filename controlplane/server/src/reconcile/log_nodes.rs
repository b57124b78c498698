//! Adds events for log nodes that do not answer, and for log groups without a leader.
//! A problem that ends within a few seconds, such as an ordinary election, causes no event. While the log does not
//! answer at all, nothing changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{Change, Write};
use tenure_log::LogStatus;
use tenure_types::{BootTime, GroupId, NodeId};

use crate::view::View;

/// Minimum duration of a problem that causes an event.
const EVENT_AFTER: Duration = Duration::from_secs(3);

/// State between two passes: for each problem its begin, and whether its event was added.
#[derive(Debug, Default)]
pub(super) struct LogNodes(BTreeMap<Problem, (BootTime, bool)>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    Silent(NodeId),
    WithoutLeader(GroupId),
}

impl Problem {
    fn all(log: &LogStatus) -> BTreeSet<Self> {
        let silent = log.groups.iter().flat_map(|group| &group.silent);
        let led = |group: &&tenure_log::GroupStatus| group.leader.is_some();
        let without_leader = log.groups.iter().filter(|group| !led(group));
        silent
            .map(|node| Self::Silent(*node))
            .chain(without_leader.map(|group| Self::WithoutLeader(group.group)))
            .collect()
    }

    fn begin_event(self) -> (&'static str, String) {
        match self {
            Self::Silent(node) => (
                "log-node-lost",
                format!("log-{node} does not answer the other log nodes", node = node.get()),
            ),
            Self::WithoutLeader(group) => (
                "log-group-stopped",
                format!("{group} has no leader, so writes to its shards wait: check that most log nodes are running"),
            ),
        }
    }

    fn end_event(self) -> (&'static str, String) {
        match self {
            Self::Silent(node) => ("log-node-back", format!("log-{} answers again", node.get())),
            Self::WithoutLeader(group) => ("log-group-back", format!("{group} has a leader again")),
        }
    }
}

impl LogNodes {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let Some(log) = &view.observed.log else {
            return Vec::new();
        };
        let mut events = Vec::new();
        let problems = Problem::all(log);
        self.0.retain(|problem, (_, is_announced)| {
            let is_present = problems.contains(problem);
            let is_voter = |node: &NodeId| log.groups.iter().any(|group| group.voters.contains(node));
            let was_removed = matches!(problem, Problem::Silent(node) if !is_voter(node));
            if !is_present && *is_announced && !was_removed {
                events.push(problem.end_event());
            }
            is_present
        });
        for problem in problems {
            let (since, is_announced) = self.0.entry(problem).or_insert((view.boot, false));
            if !*is_announced && view.boot.elapsed_since(*since) >= EVENT_AFTER {
                *is_announced = true;
                events.push(problem.begin_event());
            }
        }
        let event = |(kind, message)| Change::from(Write::AddEvent(view.event(kind, None, message)));
        events.into_iter().map(event).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{events_in, log_status, observed, world};

    #[test]
    fn a_lasting_problem_causes_an_event_when_it_is_confirmed_and_when_it_ends() {
        let (world, mut observed, options) = (world(), observed(), Options::default());
        let mut log_nodes = LogNodes::default();
        let mut events = |seconds: u64, leader: Option<u64>, silent: &[u64]| {
            let mut log = log_status(leader.map(NodeId::new));
            log.groups[0].silent = silent.iter().copied().map(NodeId::new).collect();
            observed.log = Some(log);
            let mut view = View::of(&world, &observed, &options);
            view.boot = BootTime::from_nanos(seconds * 1_000_000_000);
            Vec::from_iter(events_in(log_nodes.plan(&view)).map(|event| event.kind))
        };
        assert!(events(10, None, &[]).is_empty(), "an election");
        assert!(events(12, Some(1), &[3]).is_empty());
        assert_eq!(events(15, Some(1), &[3]), ["log-node-lost"]);
        assert!(events(16, None, &[2, 3]).is_empty());
        assert_eq!(events(19, None, &[2, 3]), ["log-node-lost", "log-group-stopped"]);
        assert!(events(30, None, &[2, 3]).is_empty());
        assert_eq!(
            events(31, Some(1), &[]),
            ["log-node-back", "log-node-back", "log-group-back"]
        );
    }
}
