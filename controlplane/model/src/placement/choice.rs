//! Choice of a node for one member: requirements exclude nodes, then preferences are compared one by one.
//! Guarantees that the reason names the criteria that decided, with the number of nodes that each of them left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tenure_types::NodeId;

use super::inventory::{Availability, Heir, NodeResources};
use super::no_capacity::count;
use super::{Inventory, NoCapacity, Placed, PlacementRequest};

/// Preferences for choosing nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Distributes members evenly.
    Even,
    /// Fits in as many shards as possible, by using the nodes and zones with the most capacity first. Since each shard needs several
    /// different ones, this leaves no capacity that cannot be used.
    MostCapacity,
}

/// Rank of a member in its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rank {
    /// First member.
    Primary,
    /// Any other member.
    Replica,
}

/// Plan under construction: the remaining capacity, and the members of the current shard.
pub(super) struct Plan<'a> {
    inventory: &'a Inventory,
    request: &'a PlacementRequest,
    /// Nodes that accept new shards, by number.
    candidates: Vec<Candidate<'a>>,
    zones_alive: usize,
    shard: Shard<'a>,
}

/// Members of the shard that is being placed.
#[derive(Default)]
struct Shard<'a> {
    /// Number of members that the shard will have.
    members: usize,
    /// Number of members that existed before.
    existing: usize,
    /// Zones of the existing members.
    existing_zones: BTreeSet<&'a str>,
    /// Number of members in each zone.
    zones: BTreeMap<&'a str, u128>,
    /// Nodes that have an existing member or are excluded.
    excluded: BTreeSet<NodeId>,
    /// Nodes that this plan has assigned a member to.
    assigned: BTreeSet<NodeId>,
}

/// Remaining capacity of a node.
struct Candidate<'a> {
    id: NodeId,
    zone: &'a str,
    /// Ports that the request can get, at most one for each of its shards.
    ports_free: VecDeque<u16>,
    /// Number of those at the front that the tenant had before.
    ports_old: usize,
    /// Ports of the node that rest.
    ports_resting: &'a BTreeMap<u16, Option<Heir>>,
    /// Whether `ports_free` has the shared port.
    shares_port: bool,
    memory_bytes: u128,
    promised_bytes: u128,
    primaries: u128,
    cluster_members: u128,
    tenant_members: u128,
}

/// Chosen node: its index among the candidates, and the reason.
pub(super) struct Chosen {
    candidate: usize,
    /// Port that the member takes over from an older replica.
    inherited: Option<u16>,
    why: String,
}

/// Preference. The lowest value wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Criterion {
    ShardInZone,
    Primaries,
    ClusterMembers,
    TenantMembers,
    OldPort,
    AllocatedMemory,
    ZoneCapacity,
    Capacity,
    Number,
}

impl<'a> Plan<'a> {
    pub(super) fn new(inventory: &'a Inventory, request: &'a PlacementRequest) -> Self {
        let open = inventory
            .nodes
            .iter()
            .filter(|node| node.availability == Availability::Open && node.engine_version >= request.engine_min);
        Self {
            inventory,
            request,
            candidates: open.map(|node| Candidate::of(node, request)).collect(),
            zones_alive: inventory.zones_alive(),
            shard: Shard::default(),
        }
    }

    /// Starts the next shard, which will have `members` members. Some of them exist already, on the nodes `existing`. No member is placed on
    /// a node of `excluded`.
    pub(super) fn begin_shard(&mut self, members: usize, existing: &[NodeId], excluded: &[NodeId]) {
        let mut zones = BTreeMap::new();
        for zone in existing.iter().filter_map(|node| self.inventory.zone_of(*node)) {
            *zones.entry(zone).or_default() += 1;
        }
        self.shard = Shard {
            members,
            existing: existing.len(),
            existing_zones: zones.keys().copied().collect(),
            zones,
            excluded: existing.iter().chain(excluded).copied().collect(),
            assigned: BTreeSet::new(),
        };
    }

    /// Returns the best node for the next member, or `None` if no node has capacity.
    pub(super) fn choose(&self, rank: Rank, order: Order) -> Option<Chosen> {
        let allowed = |(_, candidate): &(usize, &Candidate<'_>)| self.allows(candidate);
        let mut group: Vec<_> = self.candidates.iter().enumerate().filter(allowed).collect();
        let mut reason = Reason::new(order, &group);
        let capacities = self.zone_capacities(order);
        for criterion in self.criteria(rank, order) {
            let value = |(_, candidate): &(usize, &Candidate<'_>)| self.value(*criterion, candidate, &capacities);
            let least = group.iter().map(value).min()?;
            let before = group.len();
            group.retain(|candidate| value(candidate) == least);
            if *criterion == Criterion::ShardInZone {
                reason.begin_in_zones(least, &group);
            } else if group.len() < before {
                reason.add(group.len(), *criterion, least);
            }
        }
        let (index, candidate) = *group.first()?;
        let why = reason.explain(candidate);
        Some(Chosen {
            candidate: index,
            inherited: None,
            why,
        })
    }

    /// Returns the first of these addresses that the next member can take over.
    pub(super) fn choose_among(&self, addresses: &[(NodeId, u16)]) -> Option<Chosen> {
        addresses.iter().find_map(|(node, port)| {
            let fits = |candidate: &Candidate<'_>| {
                candidate.id == *node && self.is_apart(candidate) && self.has_memory(candidate)
            };
            Some(Chosen {
                candidate: self.candidates.iter().position(fits)?,
                inherited: Some(*port),
                why: "clients know this address from an earlier shard".to_owned(),
            })
        })
    }

    /// Assigns the next member to the node. Returns `None` if the node has no free port, which `choose` rules out.
    pub(super) fn take(&mut self, chosen: Chosen) -> Option<(usize, Placed)> {
        let candidate = self.candidates.get_mut(chosen.candidate)?;
        let port = chosen.inherited.or_else(|| {
            candidate.ports_old = candidate.ports_old.saturating_sub(1);
            candidate.ports_free.pop_front()
        })?;
        candidate.promised_bytes += u128::from(self.request.memory_bytes);
        candidate.cluster_members += 1;
        candidate.tenant_members += 1;
        *self.shard.zones.entry(candidate.zone).or_default() += 1;
        self.shard.assigned.insert(candidate.id);
        let placed = Placed {
            node: candidate.id,
            port,
            shares_port: candidate.shares_port,
            inherits_port: chosen.inherited.is_some(),
            why: chosen.why,
        };
        Some((chosen.candidate, placed))
    }

    /// Completes a shard and returns its members, the primary first. If capacity has decided the order, the node with the fewest primaries
    /// gets the primary.
    pub(super) fn primary_first(&mut self, mut members: Vec<(usize, Placed)>, order: Order) -> Vec<Placed> {
        if order == Order::MostCapacity && !members.iter().any(|(_, placed)| placed.inherits_port) {
            let primaries = |candidate: usize| self.candidates.get(candidate).map(|candidate| candidate.primaries);
            members.sort_by_key(|(candidate, placed)| (primaries(*candidate), placed.node));
        }
        let primary = members.first().map(|(candidate, _)| *candidate);
        if let Some(primary) = primary.and_then(|candidate| self.candidates.get_mut(candidate)) {
            primary.primaries += 1;
        }
        members.into_iter().map(|(_, placed)| placed).collect()
    }

    /// Describes why the current shard does not fit. `number` is the number of the shard in a new cluster.
    pub(super) fn no_capacity(&self, number: Option<u16>) -> NoCapacity {
        let shard = &self.shard;
        let zones_needed = self.zones_required().saturating_sub(shard.existing_zones.len());
        // Every node is in a zone, so a single required zone is no restriction.
        let anywhere = zones_needed == 1 && shard.existing_zones.is_empty();
        let availability = |availability| {
            let nodes = self.inventory.nodes.iter();
            nodes.filter(|node| node.availability == availability).count()
        };
        let (excluded, others): (Vec<_>, Vec<_>) = self
            .candidates
            .iter()
            .partition(|candidate| shard.excluded.contains(&candidate.id));
        let (with_room, full): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|candidate| shard.assigned.contains(&candidate.id) || self.capacity(candidate) > 0);
        let zones: BTreeSet<_> = with_room.iter().map(|candidate| candidate.zone).collect();
        let without_memory = full.iter().filter(|candidate| !self.has_memory(candidate)).count();
        let without_port = full.iter().filter(|candidate| self.has_memory(candidate));
        let heirs = without_port.flat_map(|candidate| candidate.ports_resting.values().flatten());
        NoCapacity {
            shard: number.map(|number| (number, self.request.shards)),
            nodes_needed: shard.members.saturating_sub(shard.existing),
            zones_needed: if anywhere { 0 } else { zones_needed },
            memory_bytes: self.request.memory_bytes,
            nodes_with_room: with_room.len(),
            zones_with_room: zones.difference(&shard.existing_zones).count(),
            nodes: self.inventory.nodes.len(),
            dead: availability(Availability::Dead),
            cordoned: availability(Availability::Cordoned),
            outdated: availability(Availability::Open) - self.candidates.len(),
            excluded: excluded.len(),
            without_memory,
            without_port: full.len() - without_memory,
            ports_of_others: heirs.filter(|heir| heir.tenant != self.request.tenant).count(),
            fits_if_zones_are_shared: false,
        }
    }

    /// Returns the number of zones that the members have to be in.
    fn zones_required(&self) -> usize {
        if self.request.may_share_zones {
            0
        } else {
            self.shard.members.min(self.zones_alive)
        }
    }

    /// Returns whether the next member has to be in a zone without another member.
    fn needs_new_zone(&self) -> bool {
        self.shard.zones.len() < self.zones_required()
    }

    fn allows(&self, candidate: &Candidate<'_>) -> bool {
        self.is_apart(candidate) && self.capacity(candidate) > 0
    }

    /// Whether a node is far enough from the other members of the shard.
    fn is_apart(&self, candidate: &Candidate<'_>) -> bool {
        let shard = &self.shard;
        let is_elsewhere = !shard.excluded.contains(&candidate.id) && !shard.assigned.contains(&candidate.id);
        let zone_is_free = !self.needs_new_zone() || !shard.zones.contains_key(candidate.zone);
        is_elsewhere && zone_is_free
    }

    fn has_memory(&self, candidate: &Candidate<'_>) -> bool {
        candidate.memory_bytes.saturating_sub(candidate.promised_bytes) >= u128::from(self.request.memory_bytes)
    }

    /// Returns the number of additional members that fit on the node, limited by the number of shards in the request.
    fn capacity(&self, candidate: &Candidate<'_>) -> u128 {
        let memory_left = candidate.memory_bytes.saturating_sub(candidate.promised_bytes);
        let by_memory = memory_left.checked_div(u128::from(self.request.memory_bytes));
        let by_ports = candidate.ports_free.len() as u128;
        by_memory.map_or(by_ports, |by_memory| by_memory.min(by_ports))
    }

    /// Returns the capacity of each zone. Empty unless the order needs it.
    fn zone_capacities(&self, order: Order) -> BTreeMap<&str, u128> {
        let mut capacities = BTreeMap::new();
        if order == Order::MostCapacity {
            for candidate in &self.candidates {
                *capacities.entry(candidate.zone).or_default() += self.capacity(candidate);
            }
        }
        capacities
    }

    fn criteria(&self, rank: Rank, order: Order) -> &'static [Criterion] {
        use Criterion::{
            AllocatedMemory, Capacity, ClusterMembers, Number, OldPort, Primaries, ShardInZone, TenantMembers,
            ZoneCapacity,
        };
        let has_zones = self.zones_alive > 1;
        match (order, rank) {
            (Order::Even, Rank::Primary) => &[
                Primaries,
                ClusterMembers,
                TenantMembers,
                OldPort,
                AllocatedMemory,
                Number,
            ],
            (Order::Even, Rank::Replica) if has_zones => &[
                ShardInZone,
                ClusterMembers,
                TenantMembers,
                OldPort,
                AllocatedMemory,
                Number,
            ],
            (Order::Even, Rank::Replica) => &[ClusterMembers, TenantMembers, OldPort, AllocatedMemory, Number],
            (Order::MostCapacity, _) if self.needs_new_zone() && has_zones => {
                &[ShardInZone, ZoneCapacity, Capacity, Number]
            }
            (Order::MostCapacity, _) => &[Capacity, Number],
        }
    }

    fn value(&self, criterion: Criterion, candidate: &Candidate<'_>, capacities: &BTreeMap<&str, u128>) -> u128 {
        match criterion {
            Criterion::ShardInZone => self.shard.zones.get(candidate.zone).copied().unwrap_or_default(),
            Criterion::Primaries => candidate.primaries,
            Criterion::ClusterMembers => candidate.cluster_members,
            Criterion::TenantMembers => candidate.tenant_members,
            Criterion::OldPort => (candidate.ports_old == 0).into(),
            Criterion::AllocatedMemory => (candidate.promised_bytes << SHARE_BITS)
                .checked_div(candidate.memory_bytes)
                .unwrap_or_default(),
            Criterion::ZoneCapacity => u128::MAX - capacities.get(candidate.zone).copied().unwrap_or_default(),
            Criterion::Capacity => u128::MAX - self.capacity(candidate),
            Criterion::Number => candidate.id.get().into(),
        }
    }
}

/// Number of fractional bits in which shares of memory are compared.
const SHARE_BITS: u32 = 32;

impl Criterion {
    /// Describes the nodes that were preferred, as the end of a sentence that begins with "this node" or with a number of nodes.
    fn describe(self, least: u128, nodes: usize) -> String {
        let (has, is) = if nodes == 1 { ("has", "is") } else { ("have", "are") };
        let capacity = || u128::MAX - least;
        match self {
            Self::ShardInZone => format!("{has} the fewest replicas of the shard in the zone ({least})"),
            Self::Primaries => format!("{has} the fewest primaries of the cluster ({least})"),
            Self::ClusterMembers => format!("{has} the fewest replicas of the cluster ({least})"),
            Self::TenantMembers => format!("{has} the fewest replicas of the tenant ({least})"),
            Self::OldPort => format!("{has} a port that the tenant had before"),
            Self::AllocatedMemory => format!("{has} the lowest share of allocated memory ({} %)", percent(least)),
            Self::ZoneCapacity => format!("{is} in a zone with the most capacity (replicas: {})", capacity()),
            Self::Capacity => format!("{has} the most capacity (replicas: {})", capacity()),
            Self::Number => format!("{has} the lowest number"),
        }
    }
}

/// Converts a share to percent, rounded.
fn percent(share: u128) -> u128 {
    (share * 100 + (1 << (SHARE_BITS - 1))) >> SHARE_BITS
}

impl<'a> Candidate<'a> {
    fn of(node: &'a NodeResources, request: &PlacementRequest) -> Self {
        let cluster_members = || node.members.iter().filter(|member| member.cluster == request.cluster);
        let tenant_members = node.members.iter().filter(|member| member.tenant == request.tenant);
        let shared = node.port_to_share(request);
        Self {
            id: node.id,
            shares_port: shared.is_some(),
            ports_old: shared.map_or_else(|| node.old_ports(request).len(), |_| 0),
            ports_resting: &node.ports_resting,
            zone: &node.zone,
            // A node has at most one member of each shard.
            ports_free: shared.map_or_else(
                || node.ports_for(request).take(request.shards.into()).collect(),
                |port| [port].into(),
            ),
            memory_bytes: node.memory_bytes.into(),
            promised_bytes: node.promised_bytes,
            primaries: cluster_members().filter(|member| member.is_primary).count() as u128,
            cluster_members: cluster_members().count() as u128,
            tenant_members: tenant_members.count() as u128,
        }
    }
}

/// Explanation of a choice, built step by step.
struct Reason {
    order: Order,
    /// Number of the shard's members in each of the remaining zones. `None` if zones were not compared.
    in_zone: Option<u128>,
    nodes: usize,
    /// Description of the location of these nodes.
    location: &'static str,
    steps: Vec<String>,
}

impl Reason {
    fn new(order: Order, group: &[(usize, &Candidate<'_>)]) -> Self {
        Self {
            order,
            in_zone: None,
            nodes: group.len(),
            location: "with capacity",
            steps: Vec::new(),
        }
    }

    /// Limits the choice to the nodes in `group`, which are in the zones with the fewest members of the shard.
    fn begin_in_zones(&mut self, fewest: u128, group: &[(usize, &Candidate<'_>)]) {
        let zones: BTreeSet<_> = group.iter().map(|(_, candidate)| candidate.zone).collect();
        self.in_zone = Some(fewest);
        self.nodes = group.len();
        self.location = if zones.len() == 1 { "there" } else { "in such zones" };
    }

    /// Adds a criterion that has reduced the choice to this many nodes.
    fn add(&mut self, nodes: usize, criterion: Criterion, least: u128) {
        let description = criterion.describe(least, nodes);
        self.steps.push(match nodes {
            1 => format!("this node {description}"),
            _ => format!("{nodes} {description}"),
        });
    }

    /// Returns the reason for choosing this node, as a sentence.
    fn explain(&self, candidate: &Candidate<'_>) -> String {
        let scarce = match self.order {
            Order::Even => "",
            Order::MostCapacity => "capacity is scarce: ",
        };
        let zone = match self.in_zone {
            None => String::new(),
            Some(0) => format!("zone {} has no other replica of the shard; ", candidate.zone),
            Some(fewest) => format!(
                "no zone with capacity has fewer replicas of the shard than zone {} ({fewest}); ",
                candidate.zone
            ),
        };
        let nodes = match (self.nodes, self.location) {
            (1, "there") => "this is the only node with capacity there".to_owned(),
            (1, _) => "this is the only node with capacity".to_owned(),
            (nodes, location) => format!(
                "of {} {location}, {}",
                count(nodes, "node"),
                self.steps.join("; of these, ")
            ),
        };
        format!("{scarce}{zone}{nodes}")
    }
}
