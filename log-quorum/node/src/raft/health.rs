//! Health of the members of a group, as far as this node has heard. Safety never depends on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_types::NodeId;

/// Number of successive requests without an answer after which a member is silent. One answer may be late on a busy machine.
const SILENT_REQUESTS: u32 = 2;

/// Number of checks, a second apart, within which a member has to sync a committed entry.
const BEHIND_CHECKS: usize = 10;

/// Health of the members, including this node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Health(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    members: BTreeMap<NodeId, Member>,
    behind: Vec<NodeId>,
    /// Last committed entry at each of the last checks as the leader, oldest first.
    committed: VecDeque<Option<u64>>,
}

#[derive(Clone, Copy, Default)]
struct Member {
    missed_requests: u32,
    is_disk_full: bool,
}

/// Problem of a member. The first that applies hides the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    Silent,
    DiskFull,
    Behind,
}

impl Health {
    /// Notes an answer of a member.
    pub(crate) fn note_answer(&self, node: NodeId, is_disk_full: bool) {
        let missed_requests = 0;
        self.lock().members.insert(
            node,
            Member {
                missed_requests,
                is_disk_full,
            },
        );
    }

    /// Notes a request without an answer.
    pub(crate) fn note_silence(&self, node: NodeId) {
        self.lock().members.entry(node).or_default().missed_requests += 1;
    }

    /// Finds the members that are behind, from the last entry that each has synced. Only the leader knows these.
    pub(crate) fn check_progress(&self, committed: Option<u64>, synced: impl Iterator<Item = (NodeId, Option<u64>)>) {
        let mut state = self.lock();
        state.committed.push_back(committed);
        if state.committed.len() > BEHIND_CHECKS {
            let due = state.committed.pop_front().flatten();
            state.behind = synced.filter(|(_, last)| *last < due).map(|(node, _)| node).collect();
        }
    }

    /// Notes the members that another node, as the leader, has found to be behind.
    pub(crate) fn note_behind(&self, behind: Vec<NodeId>) {
        let mut state = self.lock();
        (state.behind, state.committed) = (behind, VecDeque::new());
    }

    pub(crate) fn problem_of(&self, node: NodeId) -> Option<Problem> {
        let state = self.lock();
        match state.members.get(&node).copied().unwrap_or_default() {
            member if member.missed_requests >= SILENT_REQUESTS => Some(Problem::Silent),
            member if member.is_disk_full => Some(Problem::DiskFull),
            _ => state.behind.contains(&node).then_some(Problem::Behind),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_behind_if_it_lacks_what_was_committed_ten_checks_ago() {
        let (health, lags) = (Health::default(), [0, 10, 11].map(NodeId::new));
        for committed in 100..120 {
            let synced = lags.into_iter().map(|lag| (lag, Some(committed - lag.get())));
            health.check_progress(Some(committed), synced);
            let behind = (committed >= 110).then_some(Problem::Behind);
            assert_eq!(lags.map(|node| health.problem_of(node)), [None, None, behind]);
        }
    }
}
