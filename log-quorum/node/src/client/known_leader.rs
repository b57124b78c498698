//! Last known leader of a group, shared by all tasks that call it.
//! Newer information is never replaced by older, and a guess never counts as knowledge. A node counts as the leader
//! once it has judged a call. A node that another one reports as the leader is only tried first.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::time::Instant;

/// Last known leader of one group. Nodes are identified by their index in the list.
pub(super) struct KnownLeader {
    state: Mutex<Known>,
    /// Notified when a task other than the submitter finds the leader.
    found: Notify,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    at: usize,
    /// Time of the information; `None` for a guess.
    as_of: Option<Instant>,
}

impl KnownLeader {
    /// Starts with a guess.
    pub(super) fn guess(at: usize) -> Self {
        Self {
            state: Mutex::new(Known { at, as_of: None }),
            found: Notify::new(),
        }
    }

    /// Returns the node to try first.
    pub(super) fn first(&self) -> usize {
        self.lock().at
    }

    /// Returns the node that is known to have been the leader after `instant`.
    pub(super) fn led_after(&self, instant: Instant) -> Option<usize> {
        let known = *self.lock();
        known.as_of.filter(|as_of| *as_of > instant).map(|_| known.at)
    }

    /// Returns the last time at which this node was the leader, unless there is newer information.
    pub(super) fn last_led(&self, at: usize) -> Option<Instant> {
        let known = *self.lock();
        known.as_of.filter(|_| known.at == at)
    }

    /// Records a verdict that the submitter received.
    pub(super) fn led(&self, at: usize, received_at: Instant) {
        self.learn(at, received_at);
    }

    /// Records a verdict that another task received. The node was the leader at some time after the request.
    pub(super) fn found(&self, at: usize, sent_at: Instant) {
        self.learn(at, sent_at);
        self.found.notify_one();
    }

    /// Records that the node did not judge a request. `next` is tried first from then on, unless there is newer
    /// information.
    pub(super) fn demote(&self, at: usize, sent_at: Instant, next: usize) {
        let mut known = self.lock();
        if at != next && known.at == at && known.as_of.is_none_or(|as_of| as_of < sent_at) {
            *known = Known { at: next, as_of: None };
        }
    }

    /// Waits until there may be another leader. Only for the submitter.
    pub(super) async fn changed(&self) {
        self.found.notified().await;
    }

    fn learn(&self, at: usize, instant: Instant) {
        let mut known = self.lock();
        if known.as_of.is_none_or(|as_of| as_of <= instant) {
            *known = Known {
                at,
                as_of: Some(instant),
            };
        }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::time::Duration;

    fn instants() -> [Instant; 3] {
        let start = Instant::now();
        [0, 1, 2].map(|seconds| start + Duration::from_secs(seconds))
    }

    #[test]
    fn a_guess_is_tried_first_but_is_not_a_known_leader() {
        let [start, later, _] = instants();
        let leader = KnownLeader::guess(1);
        assert_eq!((leader.first(), leader.led_after(start)), (1, None));
        leader.demote(1, later, 2);
        assert_eq!((leader.first(), leader.led_after(start)), (2, None));
    }

    #[test]
    fn older_information_changes_nothing() {
        let [start, middle, end] = instants();
        let leader = KnownLeader::guess(0);
        leader.found(1, middle);
        leader.found(2, start);
        leader.demote(1, start, 2);
        assert_eq!((leader.first(), leader.led_after(start)), (1, Some(1)));
        assert_eq!(leader.led_after(middle), None, "nothing is known about later times");
        leader.demote(2, end, 0);
        assert_eq!(leader.first(), 1, "it concerns another node");
        leader.led(2, end);
        assert_eq!((leader.first(), leader.led_after(middle)), (2, Some(2)));
    }

    #[test]
    fn a_node_that_stops_judging_is_no_longer_the_known_leader() {
        let [start, middle, end] = instants();
        let leader = KnownLeader::guess(0);
        leader.found(1, middle);
        leader.demote(1, end, 1);
        assert_eq!(leader.led_after(start), Some(1), "it is only tried again");
        leader.demote(1, end, 2);
        assert_eq!((leader.first(), leader.led_after(start)), (2, None));
    }

    #[test]
    fn the_submitter_is_notified_of_a_leader_found_by_others() {
        let leader = KnownLeader::guess(0);
        leader.led(1, Instant::now());
        assert!(leader.changed().now_or_never().is_none());
        leader.found(1, Instant::now());
        assert!(leader.changed().now_or_never().is_some());
    }
}
