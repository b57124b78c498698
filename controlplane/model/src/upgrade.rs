//! Rules for rolling upgrades: replicas are upgraded first. Older engines cannot read what a newer one writes, so a primary that is
//! upgraded before its replicas has no replica left that could take over.

use tenure_types::{NodeId, StreamId};

use crate::{Shard, Standing, World};

/// Node that could no longer follow a shard if a node with a newer engine became its primary. Displayed as a sentence for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "data-{} runs a newer engine than data-{}, whose replica could not follow it any more: upgrade data-{} first",
    primary.get(), node.get(), node.get()
)]
pub struct LeftBehind {
    /// Node with the older engine.
    pub node: NodeId,
    /// Node that would become the primary.
    pub primary: NodeId,
}

impl World {
    /// Returns the first replica that could no longer follow if `primary` became the primary of the shard. Considers only nodes that could
    /// own the shard next (`may_own`), and ignores replicas that already cannot follow.
    pub fn left_behind(&self, shard: &Shard, primary: NodeId, may_own: impl Fn(NodeId) -> bool) -> Option<LeftBehind> {
        let newest = self.engine_of(primary)?;
        let mut members = self.members_of(shard.id).map(|replica| replica.node);
        let is_left = |node: &NodeId| {
            self.engine_of(*node) < Some(newest) && may_own(*node) && !self.is_stuck(shard.stream, *node)
        };
        let node = members.find(is_left)?;
        Some(LeftBehind { node, primary })
    }

    /// Returns the oldest engine version that can certainly read all data of a shard: that of its newest owner. 0 if it never had an owner.
    ///
    /// The current version of that node is used instead of a stored one. If the node was upgraded since it wrote, the result is higher than
    /// necessary until the shard has a new owner, which takes a few seconds.
    pub fn engine_needed(&self, shard: &Shard) -> u16 {
        let owner = shard.owned.and_then(|(_, owner)| self.engine_of(owner.node));
        owner.unwrap_or(0)
    }

    /// Returns the engine version of a node, or `None` if the node does not exist.
    pub fn engine_of(&self, node: NodeId) -> Option<u16> {
        self.node(node).map(|node| node.engine_version)
    }

    /// Returns whether a replica cannot follow its shard until an operator intervenes.
    fn is_stuck(&self, stream: StreamId, node: NodeId) -> bool {
        let seen = self.last_report(node).and_then(|report| report.replica(stream));
        seen.is_some_and(|seen| matches!(seen.standing, Standing::Outdated | Standing::Broken))
    }
}
