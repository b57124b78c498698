//! Layout of a cluster as clients see it: nodes with IDs, addresses and roles.
//!
//! A node's ID is a hash of names that never change, so all nodes agree on it and it survives restarts. It has 40
//! hexadecimal digits, as clients expect. A machine that hosts two shards appears as two nodes with different ports.

use std::rc::Rc;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use tenure_ownership::Standing;
use tenure_types::{Address, Epoch, NodeId};

use crate::frontend::Acks;
use crate::layout::{ClusterLayout, ShardLayout, SlotRange};
use crate::messages::Platform;
use crate::replica::Replica;
use crate::topology::Topology;

/// Cluster as seen by one of its nodes.
#[derive(Debug)]
pub(crate) struct View {
    topology: Rc<Topology>,
    platform: Arc<Platform>,
    cluster: Arc<ClusterLayout>,
    shard: String,
    node: NodeId,
    /// Shard of this node if it was replaced, without slots and other replicas.
    retired: Option<ShardLayout>,
    /// Whether this node is to be the primary when its shard has woken.
    has_takeover_priority: bool,
}

/// Node of a cluster. Hosts one shard.
#[derive(Debug, Clone)]
pub(crate) struct Member<'v> {
    pub(crate) shard: &'v ShardLayout,
    pub(crate) node: NodeId,
    pub(crate) address: Address,
    pub(crate) is_primary: bool,
    /// Whether this is the node that answers the request.
    pub(crate) is_own: bool,
    /// Whether the control plane has lost contact with the node, so that clients should not use it. Always false for a
    /// primary, which the log determines, and for the node that answers.
    pub(crate) is_silent: bool,
}

impl View {
    pub(crate) fn of(replica: &Replica) -> Self {
        let (cluster, node) = (replica.cluster(), replica.config.node);
        let retired = cluster.retired_on(replica.stream(), node);
        let alone = |shard: &ShardLayout| ShardLayout {
            slots: Vec::new(),
            primary: node,
            replicas: Vec::from_iter(shard.replicas.iter().filter(|replica| replica.node == node).cloned()),
            ..shard.clone()
        };
        Self {
            topology: Rc::clone(replica.topology()),
            platform: replica.services.node.platform(),
            retired: retired.map(alone),
            has_takeover_priority: replica.has_takeover_priority(),
            cluster,
            shard: replica.config.shard_name.clone(),
            node: replica.config.node,
        }
    }

    pub(crate) fn cluster(&self) -> &ClusterLayout {
        &self.cluster
    }

    /// Returns the members of a shard, the primary first.
    pub(crate) fn members<'v>(&'v self, shard: &'v ShardLayout) -> Vec<Member<'v>> {
        let member = |replica: &crate::layout::ReplicaLayout| {
            let is_primary = replica.node == shard.primary;
            Member {
                shard,
                node: replica.node,
                address: replica.address.clone(),
                is_primary,
                is_own: replica.node == self.node && shard.name == self.shard,
                is_silent: !is_primary && replica.node != self.node && self.platform.is_silent(replica.node),
            }
        };
        let mut members: Vec<_> = shard.replicas.iter().map(member).collect();
        members.sort_by_key(|member| !member.is_primary);
        members
    }

    /// Returns the newest known epoch of a shard. Redis calls this the configuration epoch.
    pub(crate) fn epoch(&self, shard: &ShardLayout) -> Epoch {
        self.topology.epoch_of(shard.stream)
    }

    /// Returns the nodes of all shards. A node whose shard was replaced poses as the first one, like the URL: see `client/quirks.rs`.
    pub(crate) fn all_members(&self) -> Vec<Member<'_>> {
        let mut members = Vec::from_iter(self.cluster.shards.iter().flat_map(|shard| self.members(shard)));
        if let Some(first) = members.first_mut() {
            first.is_own |= self.retired.is_some();
        }
        members
    }

    /// Returns the nodes that fewer shards have left without slots.
    pub(crate) fn spare_members(&self) -> impl Iterator<Item = Member<'_>> {
        let spare = self.cluster.retired.iter().filter(|shard| shard.slots.is_empty());
        let members = spare.flat_map(|shard| self.members(shard));
        members.filter(|member| !self.platform.is_silent(member.node))
    }

    /// Finds a node by its ID.
    pub(crate) fn find(&self, id: &[u8]) -> Option<Member<'_>> {
        let mut members = self.all_members().into_iter();
        members.find(|member| self.id(member.shard, member.node).as_bytes() == id)
    }

    /// Returns the ID of a node.
    pub(crate) fn id(&self, shard: &ShardLayout, node: NodeId) -> String {
        self.id_of(&shard.name, Some(node))
    }

    /// Returns the ID of this node.
    pub(crate) fn own_id(&self) -> String {
        self.id_of(&self.shard, Some(self.node))
    }

    /// Returns the ID of this node's shard.
    pub(crate) fn own_shard_id(&self) -> String {
        self.id_of(&self.shard, None)
    }

    fn id_of(&self, shard: &str, node: Option<NodeId>) -> String {
        let mut hash = Sha256::new();
        // The length of each name is hashed, too, so that different nodes never have the same input.
        for name in [&self.cluster.name, shard] {
            hash.update(u64::try_from(name.len()).unwrap_or(u64::MAX).to_le_bytes());
            hash.update(name);
        }
        hash.update(self.cluster.tenant.get().to_le_bytes());
        if let Some(node) = node {
            hash.update(node.get().to_le_bytes());
        }
        hash.finalize()
            .iter()
            .take(20)
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    /// Returns this node's shard. `None` if the layout no longer has it.
    pub(crate) fn own_shard(&self) -> Option<&ShardLayout> {
        let mut shards = self.retired.iter().chain(&self.cluster.shards);
        shards.find(|shard| shard.name == self.shard)
    }

    /// Returns the address at which clients reach this node.
    pub(crate) fn own_address(&self) -> Option<Address> {
        self.own_shard()?.address_on(self.node)
    }

    /// Returns the address of the primary of this node's shard.
    pub(crate) fn own_primary(&self) -> Option<Address> {
        self.own_shard()?.primary_address()
    }

    /// Returns the addresses of the other replicas of this node's shard, without silent ones and those that WAIT can't reach: programs pass
    /// their number to WAIT.
    pub(crate) fn own_replicas(&self, acks: &Acks) -> Vec<Address> {
        let members = self.own_shard().map(|shard| self.members(shard)).unwrap_or_default();
        let others = members
            .iter()
            .filter(|member| !member.is_primary && !member.is_own)
            .filter(|member| !member.is_silent && !acks.is_offline(&member.address));
        others.map(|member| member.address.clone()).collect()
    }

    /// Whether this node is the primary of its shard. If it is neither primary nor replica now, the layout decides.
    pub(crate) fn is_primary(&self, standing: Standing) -> bool {
        match standing {
            Standing::Primary | Standing::Sealed => true,
            _ if self.has_takeover_priority => true,
            Standing::Replica => false,
            Standing::Loading | Standing::Asleep | Standing::Lapsed | Standing::Outdated | Standing::Broken => {
                self.own_shard().is_some_and(|shard| shard.primary == self.node)
            }
        }
    }
}

/// Returns the slots of a shard in order, with adjacent ranges merged.
pub(crate) fn ranges(shard: &ShardLayout) -> Vec<SlotRange> {
    let mut slots = shard.slots.clone();
    slots.sort();
    let mut merged: Vec<SlotRange> = Vec::new();
    for range in slots {
        match merged.last_mut() {
            Some(before) if before.last.checked_add(1) == Some(range.first) => before.last = range.last,
            _ => merged.push(range),
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::{Server, layout};

    #[test]
    fn adjacent_ranges_are_merged() {
        let cluster = layout();
        let shown: Vec<Vec<_>> = cluster.shards.iter().map(|shard| pairs(&ranges(shard))).collect();
        assert_eq!(shown, [vec![(0, 8191)], vec![(8192, 16383)]]);
    }

    fn pairs(ranges: &[SlotRange]) -> Vec<(u16, u16)> {
        ranges.iter().map(|range| (range.first, range.last)).collect()
    }

    /// Clients store IDs across restarts and upgrades.
    #[test]
    fn ids_never_change() {
        let server = Server::new();
        let view = View::of(&server.replica);
        assert_eq!(view.own_id(), "601b13ef4eba45a5419237fba8612ad2af10888d");
        assert_eq!(view.own_shard_id(), "585f88d93cdbd58c21e103a27645c8b6ed47d3fe");
    }

    #[test]
    fn every_node_has_a_unique_id() {
        let mut cluster = layout();
        // One machine hosts both shards.
        cluster.shards[1].replicas[1].node = NodeId::new(1);
        let server = Server::of(cluster);
        let view = View::of(&server.replica);
        let mut ids: Vec<_> = view
            .all_members()
            .iter()
            .map(|member| view.id(member.shard, member.node))
            .collect();
        for id in &ids {
            assert_eq!(id.len(), 40);
            assert!(view.find(id.as_bytes()).is_some());
        }
        ids.extend([view.own_shard_id()]);
        ids.sort();
        ids.dedup();
        assert_eq!(ids.len(), 5);
    }
}
