//! Readiness of a log node: whether another voter may be stopped, because this one can take its part.
//! Reads only the state of this node, so a check costs no message and never waits.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use openraft::async_runtime::watch::WatchReceiver as _;
use tenure_log::GroupStatus;
use tenure_types::NodeId;

use crate::group::Group;

/// Readiness of a node. Does not keep the node alive.
pub struct Readiness {
    node: NodeId,
    groups: Weak<Vec<Group>>,
    /// Number of committed entries of each group at the previous check.
    committed: Vec<AtomicU64>,
}

impl Readiness {
    pub(crate) fn new(node: NodeId, groups: &Arc<Vec<Group>>) -> Self {
        Self {
            node,
            groups: Arc::downgrade(groups),
            committed: groups.iter().map(|_| AtomicU64::new(u64::MAX)).collect(),
        }
    }

    /// Whether the node is a voter of all groups.
    pub fn is_voter(&self) -> bool {
        let is_in = |group: &Group| group.status().voters.contains(&self.node);
        self.groups.upgrade().is_some_and(|groups| groups.iter().all(is_in))
    }

    /// Returns the reason why the node is not ready. Under load a follower is always a little behind, so it needs only the entries that
    /// were committed at the previous call.
    pub fn problem(&self) -> Option<&'static str> {
        let Some(groups) = self.groups.upgrade() else {
            return Some("the node has stopped");
        };
        let problems = groups.iter().zip(&self.committed).map(|(group, before)| {
            let last = group.raft().metrics().borrow_watched().last_log_index;
            problem(self.node, &group.status(), last.map_or(0, |last| last + 1), before)
        });
        // Checks all groups, so that each has a new mark.
        problems.fold(None, Option::or)
    }
}

/// Checks one group, in which the node has this number of entries.
fn problem(node: NodeId, group: &GroupStatus, entries: u64, before: &AtomicU64) -> Option<&'static str> {
    if !group.voters.contains(&node) || group.leader.is_none() {
        // Without a leader, the number of committed entries is out of date.
        before.store(u64::MAX, Ordering::Relaxed);
        return Some(match group.voters.contains(&node) {
            true => "the node hears no leader",
            false => "the node is not a voter yet",
        });
    }
    let needed = before.swap(group.committed, Ordering::Relaxed).min(group.committed);
    (entries < needed).then_some("the node is catching up")
}

#[cfg(test)]
mod tests {
    use tenure_types::GroupId;

    use super::*;

    #[test]
    fn a_voter_is_ready_once_it_has_what_was_committed_at_the_previous_check() {
        let (node, before) = (NodeId::new(2), AtomicU64::new(u64::MAX));
        for (voters, leader, committed, entries, expected) in [
            (&[1][..], Some(1), 10, 10, Some("the node is not a voter yet")),
            (&[1, 2], Some(1), 10, 10, None),
            (&[1, 2], None, 10, 10, Some("the node hears no leader")),
            (&[1, 2], Some(1), 500, 20, Some("the node is catching up")),
            (&[1, 2], Some(1), 600, 499, Some("the node is catching up")),
            (&[1, 2], Some(1), 700, 600, None),
        ] {
            let group = GroupStatus {
                group: GroupId::new(0),
                leader: leader.map(NodeId::new),
                voters: voters.iter().copied().map(NodeId::new).collect(),
                committed,
                silent: Vec::new(),
                full: Vec::new(),
                behind: Vec::new(),
                round_trips: [].into(),
            };
            assert_eq!(problem(node, &group, entries, &before), expected, "{group:?}");
        }
    }
}
