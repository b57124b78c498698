//! Resources of nodes, and their allocation.
//! Guarantees that the resources of a replica count as allocated until its row is deleted, even while it is being removed.

use std::collections::{BTreeMap, BTreeSet};

use tenure_types::NodeId;

use crate::{ClusterId, Node, NodePolicy, Placed, PlacementRequest, PortRange, ReplicaState, Shard, TenantKey, World};

/// Resources of all nodes, as input for placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inventory {
    /// Nodes, ordered by number.
    pub(super) nodes: Vec<NodeResources>,
}

/// Memory of a node and its allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeMemory {
    /// Node.
    pub node: NodeId,
    /// Memory that can be allocated to shards, in bytes.
    pub bytes: u64,
    /// Memory that is allocated to shards, in bytes, including replicas that are being removed. Can exceed `bytes` if the node's memory was
    /// reduced.
    pub promised_bytes: u64,
}

/// Resources of a node and their allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeResources {
    pub(super) id: NodeId,
    pub(super) zone: String,
    pub(super) ports: Vec<PortRange>,
    pub(super) memory_bytes: u64,
    pub(super) engine_version: u16,
    pub(super) availability: Availability,
    /// Allocated memory. Can exceed the node's memory if that was reduced.
    pub(super) promised_bytes: u128,
    pub(super) ports_taken: BTreeSet<u16>,
    /// Members that the node has to host. Replicas that are being removed only count for memory and ports.
    pub(super) members: Vec<Member>,
}

/// Whether a node accepts new shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Availability {
    /// Accepts new shards.
    Open,
    /// Accepts no new shards because an operator has cordoned or drained it.
    Cordoned,
    /// Is not alive. Its zone does not count.
    Dead,
}

/// Member of a shard that a node has to host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) cluster: ClusterId,
    pub(super) tenant: TenantKey,
    pub(super) is_primary: bool,
}

impl Inventory {
    /// Creates the inventory of a world. `alive` tells which nodes are alive.
    pub fn of(world: &World, alive: impl Fn(&Node) -> bool) -> Self {
        Self::counting(world, alive, |shard| world.reserved_bytes(shard))
    }

    /// Like [`Inventory::of`], with the memory that is allocated to each replica of a shard.
    pub fn counting(world: &World, alive: impl Fn(&Node) -> bool, bytes_of: impl Fn(&Shard) -> u64) -> Self {
        let mut nodes: BTreeMap<NodeId, NodeResources> = world
            .nodes
            .iter()
            .map(|node| (node.id, NodeResources::empty(node, alive(node))))
            .collect();
        for replica in &world.replicas {
            let Some(node) = nodes.get_mut(&replica.node) else {
                continue;
            };
            node.ports_taken.insert(replica.port);
            let shard = world.shard(replica.shard);
            let Some((shard, cluster)) = shard.and_then(|shard| Some((shard, world.cluster(shard.cluster)?))) else {
                continue;
            };
            node.promised_bytes += u128::from(bytes_of(shard));
            node.promised_bytes += u128::from(world.excess_bytes(shard, node.id));
            // Shards that are being replaced don't make a node less fit for their children.
            let is_replaced = world
                .stages_of(cluster.id)
                .is_some_and(|(parents, _)| parents == shard.lineage.stage);
            if replica.state == ReplicaState::Wanted && !is_replaced && !shard.is_retired() {
                node.members.push(Member {
                    cluster: cluster.id,
                    tenant: cluster.tenant,
                    is_primary: shard.preferred == node.id,
                });
            }
        }
        Self {
            nodes: nodes.into_values().collect(),
        }
    }

    /// Allocates the resources of a member that was placed for this request.
    pub fn reserve(&mut self, request: &PlacementRequest, placed: &Placed) {
        for node in self.nodes.iter_mut().filter(|node| node.id == placed.node) {
            node.promised_bytes += u128::from(request.memory_bytes);
            node.ports_taken.insert(placed.port);
            node.members.push(Member {
                cluster: request.cluster,
                tenant: request.tenant,
                is_primary: false,
            });
        }
    }

    /// Returns the memory of every node, ordered by number, including nodes that do not accept new shards.
    pub fn memory(&self) -> impl Iterator<Item = NodeMemory> {
        self.nodes.iter().map(|node| NodeMemory {
            node: node.id,
            bytes: node.memory_bytes,
            promised_bytes: u64::try_from(node.promised_bytes).unwrap_or(u64::MAX),
        })
    }

    /// Returns the zone of a node, even if the node is not alive.
    pub(super) fn zone_of(&self, node: NodeId) -> Option<&str> {
        let at = self.nodes.binary_search_by_key(&node, |node| node.id).ok()?;
        self.nodes.get(at).map(|node| node.zone.as_str())
    }

    /// Returns the number of zones with a live node.
    pub(super) fn zones_alive(&self) -> usize {
        let alive = self.nodes.iter().filter(|node| node.availability != Availability::Dead);
        alive.map(|node| node.zone.as_str()).collect::<BTreeSet<_>>().len()
    }
}

impl NodeResources {
    fn empty(node: &Node, alive: bool) -> Self {
        let availability = match (alive, node.policy) {
            (false, _) => Availability::Dead,
            (true, NodePolicy::Cordoned | NodePolicy::Drained) => Availability::Cordoned,
            (true, NodePolicy::Active) => Availability::Open,
        };
        Self {
            id: node.id,
            zone: node.zone.clone(),
            ports: node.ports.clone(),
            memory_bytes: node.memory_bytes,
            engine_version: node.engine_version,
            availability,
            promised_bytes: 0,
            ports_taken: BTreeSet::new(),
            members: Vec::new(),
        }
    }

    /// Returns free ports in the node's order, at most `ports_max`.
    pub(super) fn ports_free(&self, ports_max: u16) -> Vec<u16> {
        let mut seen = self.ports_taken.clone();
        let all = self.ports.iter().flat_map(|range| range.first..=range.last);
        // Port ranges may overlap.
        all.filter(|port| seen.insert(*port))
            .take(usize::from(ports_max))
            .collect()
    }
}
