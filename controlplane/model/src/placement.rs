//! Placement: assigns the members of shards to nodes and gives a reason for each choice. The members of a shard are its primary and its
//! replicas.
//! Guarantees:
//! - The same inventory and the same request always give the same plan, whatever the order of the rows.
//! - No node is allocated more memory than it has, no port but the shared one is assigned twice, and no node gets data that its engine cannot read.
//! - A resting port goes only to its tenant, and before any free port of that node. That of a retired replica goes only to its tenant,
//!   and only if the node or the quota has no other one.
//! - Members of a shard are on different nodes and, if there are enough, in different zones.
//! - If a plan with these properties exists, one is found, provided that there are at least as many zones as members.
//!
//! The caller decides which nodes are alive, and stores the plan before anybody acts on it.
//!
//! The requirements above exclude nodes; preferences order the remaining ones. The first member of a shard is its primary. It goes to the
//! node with the fewest primaries of the cluster, then the fewest members of the cluster, then of the tenant, then a resting port of the
//! tenant, then the lowest share of allocated memory, then the lowest number. The other members prefer zones with the fewest members of the
//! shard. They ignore the number of primaries, since otherwise a node without any would get all replicas.
//!
//! An even distribution may leave the last shards without enough zones. In that case, everything is placed again with a preference for
//! nodes and zones with the most capacity, which finds a plan if there is one.

mod choice;
mod groups;
mod inventory;
mod no_capacity;
mod slots;

use tenure_types::{ClusterMode, NodeId, WallTime};

use crate::{Cluster, ClusterId, Expect, Replica, ReplicaState, Revision, ShardId, TenantKey, Write};

use choice::{Order, Plan, Rank};
pub use groups::spread;
pub use inventory::{Allocation, Inventory, NodeMemory};
pub use no_capacity::NoCapacity;
pub use slots::slots_of;

/// Request to place a cluster or a member of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementRequest {
    /// Cluster to place.
    pub cluster: ClusterId,
    /// Tenant of the cluster.
    pub tenant: TenantKey,
    /// Number of shards.
    pub shards: u16,
    /// Number of replicas of each shard in addition to its primary.
    pub replicas: u8,
    /// Memory to allocate for each member.
    pub memory_bytes: u64,
    /// Whether members of a shard may share a zone although there are others. Different zones are preferred then, but not required.
    pub may_share_zones: bool,
    /// Oldest engine version that reads the existing data. 0 if there is none.
    pub engine_min: u16,
    /// Kind of port for each member.
    pub port: PortNeed,
}

/// Kind of port that a member needs on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortNeed {
    /// A port of its own, because clients in cluster mode are redirected to it.
    Own,
    /// A port of its own, for clients that read from replicas and send no name. The last quarter of a node's ports is left to members that
    /// can't share one.
    OwnWhileFree,
    /// The port that replicas of the node share.
    Shared,
}

impl PlacementRequest {
    /// Creates the request for a new, empty cluster.
    pub fn of(cluster: &Cluster) -> Self {
        let is_standalone = cluster.spec.mode() == ClusterMode::Standalone && cluster.resharding.is_none();
        Self {
            port: match (is_standalone, cluster.port) {
                (false, _) => PortNeed::Own,
                (true, Some(_)) => PortNeed::OwnWhileFree,
                (true, None) => PortNeed::Shared,
            },
            cluster: cluster.id,
            tenant: cluster.tenant,
            shards: cluster.spec.shards,
            replicas: cluster.spec.replicas,
            memory_bytes: cluster.reserving_spec().reserved_bytes(),
            may_share_zones: false,
            engine_min: 0,
        }
    }

    fn members(&self) -> usize {
        usize::from(self.replicas) + 1
    }
}

/// Member of a shard, placed on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    /// Node of the member.
    pub node: NodeId,
    /// Port on the node.
    pub port: u16,
    /// Whether that is the port that replicas of the node share.
    pub shares_port: bool,
    /// Whether it is that of an older replica of the cluster.
    pub inherits_port: bool,
    /// Reason for choosing the node, as a sentence, such as `zone b has no other replica of the shard; of 2 nodes there, this node has the
    /// lowest share of allocated memory (12 %)`.
    pub why: String,
}

impl Placed {
    /// Returns the write that adds this member to a shard.
    pub fn added(self, shard: ShardId, now: WallTime) -> Write {
        Write::PutReplica(self.replica(shard, now), Expect::Absent)
    }

    /// Returns the row of this member.
    pub fn replica(self, shard: ShardId, now: WallTime) -> Replica {
        Replica {
            shard,
            node: self.node,
            port: self.port,
            shares_port: self.shares_port,
            inherits_port: self.inherits_port,
            state: ReplicaState::Wanted,
            why: self.why,
            since: now,
            replaces: None,
            revision: Revision::FIRST,
        }
    }
}

/// Places a new cluster. Returns the members of each shard, the primary first.
pub fn place(inventory: &Inventory, request: &PlacementRequest) -> Result<Vec<Vec<Placed>>, NoCapacity> {
    place_by(inventory, request, &[], Order::Even)
        .or_else(|_| place_by(inventory, request, &[], Order::MostCapacity))
        .map_err(|no_capacity| with_shared_zones_checked(no_capacity, inventory, request))
}

/// Places the children of a resharding. The n-th child takes the addresses of the n-th list, in order, where the nodes have room.
/// If that plan fails or displaces a primary, only the first address of each list is kept. As a last resort, none is.
pub fn place_at(
    inventory: &Inventory,
    request: &PlacementRequest,
    addresses: &[Vec<(NodeId, u16)>],
) -> Result<Vec<Vec<Placed>>, NoCapacity> {
    let keeping = |count| {
        let addresses = Vec::from_iter(addresses.iter().map(|all| all.get(..count).unwrap_or(all)));
        let mut inventory = inventory.clone();
        addresses
            .concat()
            .into_iter()
            .for_each(|(node, port)| inventory.reserve_port(node, port));
        let place = |order| place_by(&inventory, request, &addresses, order).ok();
        place(Order::Even).or_else(|| place(Order::MostCapacity))
    };
    let kept_first = |plan: &Vec<Vec<Placed>>| {
        let primaries = plan.iter().filter_map(|members| members.first()).zip(addresses);
        primaries
            .filter(|(primary, known)| known.first() == Some(&(primary.node, primary.port)))
            .count()
    };
    // Replicas may take the room that a later primary needs. Of equal plans the last one wins.
    let best = [1, usize::MAX].into_iter().filter_map(keeping).max_by_key(kept_first);
    best.map_or_else(|| place(inventory, request), Ok)
}

/// Nodes on which an existing shard can get no further member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// Nodes that have a member.
    pub existing: Vec<NodeId>,
    /// Nodes that the shard is leaving.
    pub excluded: Vec<NodeId>,
}

/// Places the members that the shards of an existing cluster lack. Returns the new members of each shard.
pub fn complete(
    inventory: &Inventory,
    request: &PlacementRequest,
    shards: &[Members],
) -> Result<Vec<Vec<Placed>>, NoCapacity> {
    let complete_by = |order| {
        let mut plan = Plan::new(inventory, request);
        let shard = |(number, Members { existing, excluded }): (u16, &Members)| {
            plan.begin_shard(request.members(), existing, excluded);
            let member = |_| {
                let taken = plan.choose(Rank::Replica, order).and_then(|chosen| plan.take(chosen));
                Ok(taken.ok_or_else(|| plan.no_capacity(Some(number)))?.1)
            };
            (existing.len()..request.members()).map(member).collect()
        };
        (1..).zip(shards).map(shard).collect::<Result<_, NoCapacity>>()
    };
    complete_by(Order::Even).or_else(|_| complete_by(Order::MostCapacity))
}

/// Places one more member of a shard that has members on the nodes `existing`. Never chooses a node of `excluded`: the one that was lost,
/// and those that the shard is leaving.
pub fn replacement(
    inventory: &Inventory,
    request: &PlacementRequest,
    existing: &[NodeId],
    excluded: &[NodeId],
) -> Result<Placed, NoCapacity> {
    let request = PlacementRequest {
        shards: 1,
        ..request.clone()
    };
    let mut plan = Plan::new(inventory, &request);
    plan.begin_shard(existing.len() + 1, existing, excluded);
    let chosen = plan.choose(Rank::Replica, Order::Even);
    let (_, placed) = chosen
        .and_then(|chosen| plan.take(chosen))
        .ok_or_else(|| plan.no_capacity(None))?;
    Ok(placed)
}

/// Returns the memory of the largest shard that a new cluster with this many replicas could have now, in bytes. 0 if no shard fits.
pub fn largest_shard(inventory: &Inventory, replicas: u8) -> u64 {
    let fits = |memory_bytes: &u64| {
        let request = PlacementRequest {
            cluster: ClusterId::new(0),
            tenant: TenantKey::new(0),
            shards: 1,
            replicas,
            memory_bytes: *memory_bytes,
            may_share_zones: false,
            engine_min: 0,
            port: PortNeed::Shared,
        };
        place(inventory, &request).is_ok()
    };
    // The largest shard that fits uses all free memory of one of its nodes.
    let free_bytes = |memory: NodeMemory| memory.bytes.saturating_sub(memory.promised_bytes);
    let mut sizes: Vec<u64> = inventory.memory().map(free_bytes).collect();
    sizes.sort_unstable();
    let fitting = sizes.partition_point(fits);
    sizes.into_iter().take(fitting).next_back().unwrap_or(0)
}

fn place_by(
    inventory: &Inventory,
    request: &PlacementRequest,
    addresses: &[&[(NodeId, u16)]],
    order: Order,
) -> Result<Vec<Vec<Placed>>, NoCapacity> {
    let (mut plan, mut addresses) = (Plan::new(inventory, request), addresses.iter().copied());
    let mut shard = |number| {
        let known = addresses.next().unwrap_or_default();
        plan.begin_shard(request.members(), &[], &[]);
        let mut members = Vec::new();
        for _ in 0..request.members() {
            let rank = if members.is_empty() {
                Rank::Primary
            } else {
                Rank::Replica
            };
            let chosen = plan.choose_among(known).or_else(|| plan.choose(rank, order));
            let taken = chosen.and_then(|chosen| plan.take(chosen));
            members.push(taken.ok_or_else(|| plan.no_capacity(Some(number)))?);
        }
        Ok(plan.primary_first(members, order))
    };
    (1..=request.shards).map(&mut shard).collect()
}

/// Adds whether the cluster would fit if members of a shard could share a zone, which an operator may prefer to no cluster.
fn with_shared_zones_checked(no_capacity: NoCapacity, inventory: &Inventory, request: &PlacementRequest) -> NoCapacity {
    let sharing = PlacementRequest {
        may_share_zones: true,
        ..request.clone()
    };
    let fits = !request.may_share_zones && place_by(inventory, &sharing, &[], Order::MostCapacity).is_ok();
    NoCapacity {
        fits_if_zones_are_shared: fits,
        ..no_capacity
    }
}
