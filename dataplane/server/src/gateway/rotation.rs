//! Order in which the replicas of a shard are offered a client of the reader URL.
//! Guarantees that replicas take turns, that the primary comes after them, and that one which doesn't answer delays few clients.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_types::NodeId;
use tokio::time::Instant;

use crate::layout::ReplicaLayout;

/// Length of a failed attempt from which its replica counts as silent. Less than the timeouts of clients, which end attempts, too.
const SILENT_AFTER: Duration = Duration::from_millis(500);

/// Time for which a silent replica comes last.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// State of the rotation among the replicas of one shard.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    turns: AtomicUsize,
    /// Time at which each replica was found silent.
    silent: Mutex<BTreeMap<NodeId, Instant>>,
}

/// Attempt to reach a replica. It has failed if it is dropped before [`Attempt::succeed`].
pub(super) struct Attempt<'r> {
    rotation: &'r Rotation,
    node: NodeId,
    began: Option<Instant>,
}

impl Rotation {
    /// Returns the members of the shard in the order for the next client.
    pub(super) fn order(&self, members: &[ReplicaLayout], primary: NodeId) -> Vec<ReplicaLayout> {
        let mut silent = self.lock();
        silent.retain(|_, at| at.elapsed() < AVOIDED_FOR);
        let rank = |member: &ReplicaLayout| (silent.contains_key(&member.node), member.node == primary);
        let mut members = members.to_vec();
        members.sort_by_key(rank);
        if let Some(best) = members.chunk_by_mut(|a, b| rank(a) == rank(b)).next() {
            best.rotate_left(self.turns.fetch_add(1, Ordering::Relaxed) % best.len());
        }
        members
    }

    pub(super) fn attempt(&self, node: NodeId) -> Attempt<'_> {
        let (rotation, began) = (self, Some(Instant::now()));
        Attempt { rotation, node, began }
    }

    pub(super) fn note_silent(&self, node: NodeId) {
        self.lock().insert(node, Instant::now());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Instant>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Attempt<'_> {
    pub(super) fn succeed(mut self) {
        self.began = None;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if self.began.is_some_and(|began| began.elapsed() >= SILENT_AFTER) {
            self.rotation.note_silent(self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_types::Host;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn replicas_take_turns_before_the_primary_and_a_silent_one_comes_last_for_a_while() {
        let members = [1, 2, 3].map(|node| ReplicaLayout {
            node: NodeId::new(node),
            address: Host::Name("node".into()).at(1),
            shares_port: false,
        });
        let rotation = Rotation::default();
        let next = || {
            Vec::from_iter(
                rotation
                    .order(&members, NodeId::new(1))
                    .iter()
                    .map(|member| member.node.get()),
            )
        };
        assert_eq!([next(), next()], [[2, 3, 1], [3, 2, 1]]);
        let [abandoned, slow] = [2, 3].map(|node| rotation.attempt(NodeId::new(node)));
        advance(SILENT_AFTER).await;
        drop(abandoned);
        slow.succeed();
        assert_eq!([next(), next()], [[3, 1, 2], [3, 1, 2]]);
        advance(AVOIDED_FOR).await;
        assert_eq!([next(), next()], [[2, 3, 1], [3, 2, 1]]);
    }
}
