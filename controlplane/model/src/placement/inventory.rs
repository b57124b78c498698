//! Resources of nodes, and their allocation.
//! Guarantees that the resources of a replica count as allocated until its row is deleted, even while it is being removed.

use std::collections::{BTreeMap, BTreeSet};

use tenure_types::{NodeId, Quota, WallTime};

use crate::{
    Cluster, ClusterId, Node, NodePolicy, Placed, PlacementRequest, PortNeed, PortRange, ReplicaState, RestingPort,
    Shard, ShardId, TenantKey, World, quota_use,
};

/// Number of a node's ports that a tenant may keep for old addresses even if the node has few. Enough for a resharding of a large cluster.
const PORT_SHARE_MIN: u64 = 64;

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
    /// Ports that rest, each with the tenant that may take it, if any. None of them is taken.
    pub(super) ports_resting: BTreeMap<u16, Option<Heir>>,
    /// Taken ports that only a retired replica has.
    ports_retired: BTreeMap<u16, RetiredPort>,
    /// Number of taken ports that each tenant has for itself.
    ports_owned: BTreeMap<TenantKey, u64>,
    /// Port that replicas share, or have shared.
    shared_port: Option<u16>,
    /// Members that the node has to host. Replicas that are being removed only count for memory and ports.
    pub(super) members: Vec<Member>,
}

/// Tenant that may take a resting port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Heir {
    pub(super) tenant: TenantKey,
    /// Cluster that had the port, if it exists.
    cluster: Option<ClusterId>,
    /// See [`RestingPort::rank`].
    rank: (bool, Option<WallTime>),
}

/// Port of a retired replica. Its tenant reuses it only as a last resort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RetiredPort {
    tenant: TenantKey,
    shard: ShardId,
    since: WallTime,
    /// Number of further ports that the quota of the tenant allows.
    quota_left: u64,
    /// Quota of the tenant for ports.
    quota: u64,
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

/// Resources that one replica holds on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allocation {
    node: NodeId,
    port: u16,
    shares_port: bool,
    /// `None` if only the port is kept.
    tenant: Option<TenantKey>,
    bytes: u64,
    /// `None` if the replica is being removed or replaced.
    member: Option<Member>,
    retired: Option<RetiredPort>,
}

impl Allocation {
    /// Returns the allocations of a cluster, given the memory that is allocated to each replica of a shard.
    pub fn of(world: &World, cluster: &Cluster, bytes_of: impl Fn(&Shard, NodeId) -> u64) -> Vec<Self> {
        // Parents count for memory and ports, but not as members, when their children are placed.
        let replaced = world.stages_of(cluster.id).map(|(parents, _)| parents);
        let mut all = Vec::new();
        for shard in world.all_shards_of(cluster.id) {
            let stays = replaced != Some(shard.lineage.stage) && !shard.is_retired();
            all.extend(world.replicas_of(shard.id).map(|replica| Self {
                node: replica.node,
                port: replica.port,
                shares_port: replica.shares_port,
                tenant: Some(cluster.tenant),
                bytes: bytes_of(shard, replica.node).saturating_add(world.excess_bytes(shard, replica.node)),
                member: (stays && replica.state == ReplicaState::Wanted).then_some(Member {
                    cluster: cluster.id,
                    tenant: cluster.tenant,
                    is_primary: shard.preferred == replica.node,
                }),
                retired: None,
            }));
            all.extend(world.retired_of(shard.id).map(|replica| Self {
                retired: Some(RetiredPort {
                    tenant: cluster.tenant,
                    shard: shard.id,
                    since: replica.since,
                    quota_left: 0,
                    quota: 0,
                }),
                tenant: Some(cluster.tenant),
                bytes: world.excess_bytes(shard, replica.node),
                ..Self::port(replica.node, replica.port)
            }));
        }
        all
    }

    const fn port(node: NodeId, port: u16) -> Self {
        Self {
            node,
            port,
            shares_port: false,
            tenant: None,
            bytes: 0,
            member: None,
            retired: None,
        }
    }
}

impl Inventory {
    /// Creates the inventory of a world. `alive` tells which nodes are alive.
    pub fn of(world: &World, alive: impl Fn(&Node) -> bool) -> Self {
        Self::counting(world, alive, |shard, _| world.reserved_bytes(shard))
    }

    /// Like [`Inventory::of`], with the memory that is allocated to each replica of a shard.
    pub fn counting(world: &World, alive: impl Fn(&Node) -> bool, bytes_of: impl Fn(&Shard, NodeId) -> u64) -> Self {
        let clusters = world.clusters.iter();
        Self::with(
            world,
            alive,
            clusters.flat_map(|cluster| Allocation::of(world, cluster, &bytes_of)),
        )
    }

    /// Creates the inventory of the nodes of a world, with these allocations.
    pub fn with(world: &World, alive: impl Fn(&Node) -> bool, allocations: impl Iterator<Item = Allocation>) -> Self {
        let mut nodes = Vec::from_iter(world.nodes.iter().map(|node| NodeResources::empty(node, alive(node))));
        nodes.sort_by_key(|node| node.id);
        let mut inventory = Self { nodes };
        allocations.for_each(|allocation| inventory.allocate(allocation));
        let mut quotas = BTreeMap::new();
        for retired in inventory
            .nodes
            .iter_mut()
            .flat_map(|node| node.ports_retired.values_mut())
        {
            (retired.quota_left, retired.quota) = *quotas.entry(retired.tenant).or_insert_with(|| {
                let ports = world
                    .tenant(retired.tenant)
                    .map(|tenant| quota_use(world, &[], tenant, Quota::Ports));
                ports.map_or((0, 0), |ports| (ports.max.saturating_sub(ports.used), ports.max))
            });
        }
        let dead = Vec::from_iter(world.nodes.iter().filter(|node| !alive(node)));
        inventory
            .nodes
            .iter_mut()
            .for_each(|node| node.add_resting_ports(world, &dead));
        inventory
    }

    /// Allocates the resources of a member that was placed for this request.
    pub fn reserve(&mut self, request: &PlacementRequest, placed: &Placed) {
        self.allocate(Allocation {
            node: placed.node,
            port: placed.port,
            shares_port: placed.shares_port,
            tenant: Some(request.tenant),
            bytes: request.memory_bytes,
            member: Some(Member {
                cluster: request.cluster,
                tenant: request.tenant,
                is_primary: false,
            }),
            retired: None,
        });
    }

    /// Keeps a port from all further members.
    pub(super) fn reserve_port(&mut self, node: NodeId, port: u16) {
        self.allocate(Allocation::port(node, port));
    }

    /// Gives a member of a shard the address that the shard had on its node, if that still answers and is not reserved.
    pub fn with_old_address(&self, shard: ShardId, placed: Placed) -> Placed {
        let node = self
            .nodes
            .iter()
            .filter(|node| node.id == placed.node && !placed.shares_port);
        let old = node
            .flat_map(|node| &node.ports_retired)
            .find(|(_, retired)| retired.shard == shard);
        let port = old.map_or(placed.port, |(port, _)| *port);
        Placed { port, ..placed }
    }

    /// Returns the port of its own that a member of this request would get on a node.
    pub fn free_port(&self, node: NodeId, request: &PlacementRequest) -> Option<u16> {
        self.nodes
            .iter()
            .find(|known| known.id == node)?
            .ports_for(request)
            .next()
    }

    /// Returns every node with the numbers of its ports that are in use, resting and free.
    pub fn ports(&self) -> impl Iterator<Item = (NodeId, [usize; 3])> {
        let counts = |node: &NodeResources| {
            [
                node.ports_taken.len(),
                node.ports_resting.len(),
                node.ports_free().count(),
            ]
        };
        self.nodes.iter().map(move |node| (node.id, counts(node)))
    }

    fn allocate(&mut self, allocation: Allocation) {
        let at = self.nodes.binary_search_by_key(&allocation.node, |node| node.id);
        if let Some(node) = at.ok().and_then(|at| self.nodes.get_mut(at)) {
            node.promised_bytes += u128::from(allocation.bytes);
            node.members.extend(allocation.member);
            if node.shared_port != Some(allocation.port) {
                let is_new = node.ports_taken.insert(allocation.port);
                if let Some(tenant) = allocation.tenant.filter(|_| is_new && !allocation.shares_port) {
                    *node.ports_owned.entry(tenant).or_default() += 1;
                }
                match (is_new, allocation.retired) {
                    (true, Some(retired)) => node.ports_retired.insert(allocation.port, retired),
                    (false, _) | (_, None) => node.ports_retired.remove(&allocation.port),
                };
                node.ports_resting.remove(&allocation.port);
                node.shared_port = node.shared_port.or(allocation.shares_port.then_some(allocation.port));
            }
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
            ports_resting: BTreeMap::new(),
            ports_retired: BTreeMap::new(),
            ports_owned: BTreeMap::new(),
            shared_port: None,
            members: Vec::new(),
        }
    }

    /// Adds the ports that clients may remember at the node's host. Among them are those of a dead node whose place it has taken.
    fn add_resting_ports(&mut self, world: &World, dead: &[&Node]) {
        let Some(node) = world.node(self.id) else { return };
        let replaced = dead
            .iter()
            .filter(|other| other.host == node.host && other.id != node.id);
        let lost = replaced.flat_map(|other| world.all_replicas_on(other.id));
        let lost = lost.filter(|replica| node.ports.iter().any(|range| range.contains(replica.port)));
        let lost = Vec::from_iter(lost.filter_map(|replica| world.port_of(replica)));
        let resting = [Some(&node.host), None].map(|host| world.resting_ports_in(host, &node.ports));
        for row in lost
            .iter()
            .chain(resting.into_iter().flatten())
            .filter(|row| !self.ports_taken.contains(&row.port))
        {
            self.ports_resting.insert(row.port, Heir::of(world, row));
            self.shared_port = self.shared_port.or(row.owner.is_none().then_some(row.port));
        }
    }

    /// Returns the resting ports that a request may take: those of the same cluster, and then those that have rested longest. Near its
    /// quota or its share of the node, those of the tenant's retired replicas follow.
    pub(super) fn old_ports(&self, request: &PlacementRequest) -> Vec<u16> {
        let resting = self
            .ports_resting
            .iter()
            .filter_map(|(port, heir)| Some((*port, (*heir)?)));
        let mut own = Vec::from_iter(resting.filter(|(_, heir)| heir.tenant == request.tenant));
        own.sort_by_key(|(_, heir)| (heir.cluster != Some(request.cluster), heir.rank));
        let resting = own.into_iter().map(|(port, _)| port);
        resting.chain(self.retired_ports(request, true)).collect()
    }

    /// Returns the ports of the tenant's retired replicas, oldest first, if `would_exceed` matches whether new ports exceed its quota or its
    /// share of the node: a quarter of its ports, and at most half of the quota.
    fn retired_ports(&self, request: &PlacementRequest, would_exceed: bool) -> Vec<u16> {
        // With two for the URLs.
        let needed = u64::from(request.shards) * request.members() as u64 + 2;
        // Resting ports are taken first, so they add nothing. A node has at most one member of each shard.
        let owned = self.ports_owned.get(&request.tenant).copied().unwrap_or(0) + u64::from(request.shards);
        let share = (self.port_count() as u64 / 4).max(PORT_SHARE_MIN);
        let exceeds = |retired: &RetiredPort| retired.quota_left < needed || share.min(retired.quota / 2) < owned;
        let fits = |retired: &RetiredPort| retired.tenant == request.tenant && exceeds(retired) == would_exceed;
        let mut own = Vec::from_iter(self.ports_retired.iter().filter(|(_, retired)| fits(retired)));
        own.sort_by_key(|(_, retired)| retired.since);
        own.into_iter().map(|(port, _)| *port).collect()
    }

    /// Returns the ports that members of a request can have for themselves, in the order in which they get them.
    pub(super) fn ports_for(&self, request: &PlacementRequest) -> impl Iterator<Item = u16> {
        let unused = self.old_ports(request).into_iter().chain(self.ports_free());
        unused.chain(self.retired_ports(request, false))
    }

    fn port_count(&self) -> usize {
        self.ports.iter().map(|range| (range.first..=range.last).len()).sum()
    }

    /// Returns the ports that any tenant can get, in the node's order.
    fn ports_free(&self) -> impl Iterator<Item = u16> {
        let mut seen = BTreeSet::new();
        let all = self.ports.iter().flat_map(|range| range.first..=range.last);
        // Port ranges may overlap.
        all.filter(move |port| {
            !self.ports_taken.contains(port) && !self.ports_resting.contains_key(port) && seen.insert(*port)
        })
    }

    /// Returns the shared port if a member of this request gets it. The first such member makes a free port the shared one.
    pub(super) fn port_to_share(&self, request: &PlacementRequest) -> Option<u16> {
        let all = self.port_count();
        let free = all.saturating_sub(self.ports_taken.len() + self.ports_resting.len());
        let shares = match request.port {
            PortNeed::Own => false,
            PortNeed::OwnWhileFree => free <= (all / 4).max(1) && self.old_ports(request).is_empty(),
            PortNeed::Shared => true,
        };
        shares.then(|| self.shared_port.or_else(|| self.ports_free().next()))?
    }
}

impl Heir {
    /// Returns `None` for a port that no replica can have for itself: a shared one, or that of a URL from an earlier configuration.
    fn of(world: &World, row: &RestingPort) -> Option<Self> {
        let owner = row.owner.as_ref().filter(|_| row.host.is_some())?;
        Some(Self {
            tenant: owner.tenant,
            cluster: world
                .cluster_named(owner.tenant, &owner.cluster)
                .map(|cluster| cluster.id),
            rank: row.rank(),
        })
    }
}
