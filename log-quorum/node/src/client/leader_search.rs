//! Search for the leader of a group, after a node was unreachable or is not the leader.
//! A node reported as the leader is tried at once. Each node is tried at most once before a pause, so two nodes that
//! report each other cost no more than one round. Reads no clock, but returns the duration of pauses.

use std::time::Duration;

use tenure_types::NodeId;

use super::nodes::NodeEntry;

/// Pause after every node was tried without success. Doubles each further time.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Maximum pause, about the duration of an election.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Search for the leader of one group.
#[derive(Debug)]
pub(crate) struct LeaderSearch {
    nodes: Vec<NodeEntry>,
    /// Index of the node to try now.
    at: usize,
    /// Whether each node was tried in this round.
    tried: Vec<bool>,
    next_pause: Duration,
}

impl LeaderSearch {
    /// Starts with the node at `first`.
    pub(crate) fn new(nodes: Vec<NodeEntry>, first: usize) -> Self {
        let tried = vec![false; nodes.len()];
        Self {
            at: first.checked_rem(nodes.len()).unwrap_or(0),
            nodes,
            tried,
            next_pause: PAUSE_MIN,
        }
    }

    /// Replaces the list of known nodes. Nodes keep their index.
    pub(crate) fn update_nodes(&mut self, nodes: Vec<NodeEntry>) {
        self.tried.resize(nodes.len(), false);
        self.nodes = nodes;
    }

    /// Returns the index of the node to try.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Starts a new round with a leader that another task has found.
    pub(super) fn restart_at(&mut self, found: usize) {
        if found < self.nodes.len() {
            self.at = found;
            self.tried.fill(false);
        }
    }

    /// Records a verdict, which only a leader gives.
    pub(crate) fn found(&mut self) {
        self.tried.fill(false);
        self.next_pause = PAUSE_MIN;
    }

    /// Records that the node is not the leader, with the leader that it reported. Returns the pause before the next
    /// attempt.
    pub(crate) fn refused(&mut self, hint: Option<NodeId>) -> Duration {
        let hinted = hint.and_then(|hint| self.nodes.iter().position(|node| node.id == hint));
        self.next_node(hinted)
    }

    /// Records that the node was unreachable. Returns the pause before the next attempt.
    pub(crate) fn failed(&mut self) -> Duration {
        self.next_node(None)
    }

    /// Records that the node could not judge a call but may be the leader. Returns the pause before it is tried again.
    pub(super) fn stay(&mut self) -> Duration {
        self.longer_pause()
    }

    fn next_node(&mut self, hinted: Option<usize>) -> Duration {
        if let Some(tried) = self.tried.get_mut(self.at) {
            *tried = true;
        }
        let is_member = |index: &usize| self.nodes.get(*index).is_some_and(|node| !node.is_removed);
        let is_fresh = |index: &usize| self.tried.get(*index) == Some(&false) && is_member(index);
        let fresh = hinted.filter(is_fresh).or_else(|| self.others().find(is_fresh));
        if let Some(fresh) = fresh {
            self.at = fresh;
            return Duration::ZERO;
        }
        let next = self.others().find(is_member).or_else(|| self.others().next());
        self.at = hinted.or(next).unwrap_or(self.at);
        self.tried.fill(false);
        self.longer_pause()
    }

    /// Returns the current pause, and doubles the next one up to the maximum.
    fn longer_pause(&mut self) -> Duration {
        let pause = self.next_pause;
        self.next_pause = pause.saturating_mul(2).min(PAUSE_MAX);
        pause
    }

    /// Returns the other nodes, starting after the current one.
    fn others(&self) -> impl Iterator<Item = usize> {
        (self.at + 1..self.nodes.len()).chain(0..self.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(nodes: u64) -> Vec<NodeEntry> {
        let entry = |number| NodeEntry {
            id: NodeId::new(number),
            is_removed: false,
        };
        (1..=nodes).map(entry).collect()
    }

    fn search(nodes: u64, first: usize) -> LeaderSearch {
        LeaderSearch::new(entries(nodes), first)
    }

    fn node(number: u64) -> Option<NodeId> {
        Some(NodeId::new(number))
    }

    fn millis(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    #[test]
    fn a_reported_leader_is_tried_at_once() {
        let mut search = search(3, 0);
        assert_eq!((search.refused(node(3)), search.at()), (Duration::ZERO, 2));
        search.found();
        assert_eq!((search.refused(node(1)), search.at()), (Duration::ZERO, 0));
    }

    #[test]
    fn without_a_hint_each_node_is_tried_once_before_a_pause() {
        let mut search = search(3, 1);
        assert_eq!((search.refused(None), search.at()), (Duration::ZERO, 2));
        assert_eq!((search.failed(), search.at()), (Duration::ZERO, 0));
        assert_eq!((search.failed(), search.at()), (millis(20), 1));
    }

    #[test]
    fn two_nodes_that_report_each_other_cost_one_round() {
        let mut search = search(3, 0);
        assert_eq!((search.refused(node(2)), search.at()), (Duration::ZERO, 1));
        assert_eq!(
            (search.refused(node(1)), search.at()),
            (Duration::ZERO, 2),
            "not the first node again"
        );
        assert_eq!(
            (search.refused(node(1)), search.at()),
            (millis(20), 0),
            "after a pause, the reported node"
        );
    }

    #[test]
    fn pauses_grow_to_their_limit_and_are_reset_when_a_leader_is_found() {
        let mut search = search(1, 0);
        let pauses: Vec<_> = (0..6).map(|_| search.refused(None)).collect();
        assert_eq!(pauses, [20, 40, 80, 160, 200, 200].map(millis));
        search.found();
        assert_eq!((search.failed(), search.at()), (millis(20), 0));
    }

    #[test]
    fn a_node_that_reports_itself_or_an_unknown_node_is_no_hint() {
        for hint in [1, 9] {
            let mut search = search(2, 0);
            assert_eq!((search.refused(node(hint)), search.at()), (Duration::ZERO, 1), "{hint}");
        }
    }

    #[test]
    fn a_leader_found_by_another_task_is_tried_even_if_it_failed_before() {
        let mut search = search(3, 0);
        assert_eq!((search.failed(), search.at()), (Duration::ZERO, 1));
        search.restart_at(0);
        assert_eq!(search.at(), 0);
        assert_eq!((search.failed(), search.at()), (Duration::ZERO, 1));
        search.restart_at(9);
        assert_eq!(search.at(), 1, "the node does not exist");
    }

    #[test]
    fn a_node_that_could_not_judge_is_tried_again_after_growing_pauses() {
        let mut search = search(3, 1);
        let stays: Vec<_> = (0..3).map(|_| (search.stay(), search.at())).collect();
        assert_eq!(stays, [(millis(20), 1), (millis(40), 1), (millis(80), 1)]);
    }

    #[test]
    fn new_nodes_are_tried_and_removed_ones_are_skipped() {
        let mut search = search(3, 1);
        assert_eq!(
            (search.refused(node(4)), search.at()),
            (Duration::ZERO, 2),
            "the node is unknown"
        );
        let mut nodes = entries(4);
        nodes[0].is_removed = true;
        search.update_nodes(nodes);
        assert_eq!((search.refused(node(4)), search.at()), (Duration::ZERO, 3));
        assert_eq!(
            (search.failed(), search.at()),
            (millis(20), 1),
            "skips the removed node"
        );
    }

    #[test]
    fn an_empty_list_does_not_panic() {
        let mut search = search(0, 3);
        assert_eq!((search.refused(node(1)), search.at()), (millis(20), 0));
        assert_eq!((search.failed(), search.at()), (millis(40), 0));
    }
}
