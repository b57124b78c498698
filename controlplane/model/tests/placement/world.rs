//! Helpers that build a world row by row.

use tenure_control_model::{
    Beginning, Cluster, ClusterId, ClusterState, Inventory, Name, Node, NodePolicy, PlacementRequest, PortNeed,
    PortRange, Replica, ReplicaState, Revision, Shard, ShardId, TenantKey, World,
};
use tenure_types::{ClusterSpec, GroupId, NodeId, StreamId, WallTime};

pub(crate) const MIB: u64 = 1 << 20;
const AT: WallTime = WallTime::from_unix_millis(0);

/// Creates a node with this many MiB, and with `ports` ports from 7000 on.
pub(crate) fn node(number: u64, zone: &str, memory_mib: u64, ports: u16) -> Node {
    let range = PortRange {
        first: 7000,
        last: 7000 + ports.saturating_sub(1),
    };
    Node {
        id: NodeId::new(number),
        zone: zone.to_owned(),
        host: format!("data-{number}").parse().unwrap(),
        ports: if ports == 0 { Vec::new() } else { vec![range] },
        memory_bytes: memory_mib * MIB,
        policy: NodePolicy::Active,
        process: 1,
        version: String::new(),
        engine_version: 1,
        metrics: None,
        registered_at: AT,
        seen_at: AT,
        revision: Revision::FIRST,
    }
}

/// Creates a world with one node for each zone, each with 1000 MiB and 100 ports.
pub(crate) fn world(zones: &[&str]) -> World {
    World {
        nodes: zones
            .iter()
            .zip(1..)
            .map(|(zone, number)| node(number, zone, 1000, 100))
            .collect(),
        ..World::default()
    }
}

/// Adds a cluster with one shard on these nodes and ports. The first member is the preferred primary.
pub(crate) fn put(
    world: &mut World,
    cluster: u128,
    tenant: u128,
    memory_mib: u64,
    members: &[(u64, u16, ReplicaState)],
) {
    let number = world.shards.len() as u128 + 1;
    if world.clusters.iter().all(|row| row.id != ClusterId::new(cluster)) {
        world.clusters.push(cluster_row(cluster, tenant, memory_mib));
    }
    let shard = ShardId::new(number);
    world.shards.push(Shard {
        id: shard,
        cluster: ClusterId::new(cluster),
        name: format!("{number:04}"),
        slots: Vec::new(),
        stream: StreamId::new(GroupId::new(0), u32::try_from(number).unwrap()),
        preferred: NodeId::new(members[0].0),
        give_up: None,
        owned: None,
        beginning: Beginning::Empty,
        revision: Revision::FIRST,
        lineage: tenure_control_model::Lineage::default(),
        portion_bytes_max: Vec::new(),
    });
    for (node, port, state) in members {
        world.replicas.push(Replica {
            shard,
            node: NodeId::new(*node),
            port: *port,
            state: *state,
            why: String::new(),
            since: AT,
            revision: Revision::FIRST,
            replaces: None,
            shares_port: false,
            inherits_port: false,
        });
    }
}

fn cluster_row(id: u128, tenant: u128, memory_mib: u64) -> Cluster {
    Cluster {
        id: ClusterId::new(id),
        tenant: TenantKey::new(tenant),
        name: format!("cluster-{id}").parse::<Name>().unwrap(),
        state: ClusterState::Active,
        spec: ClusterSpec {
            memory_bytes: memory_mib * MIB,
            ..ClusterSpec::default()
        },
        seed: 0,
        users: Vec::new(),
        certificate: None,
        port: None,
        slots_crossed_at: None,
        created_at: AT,
        revision: Revision::FIRST,
        is_protected: false,
        tags: Default::default(),
        window_from: None,
        lowered: None,
        held_memory_bytes: None,
        client_certificates: None,
        resharding: None,
    }
}

/// Creates a request for cluster 100 of tenant 100, which has no members in a new world.
pub(crate) fn request(shards: u16, replicas: u8, memory_mib: u64) -> PlacementRequest {
    PlacementRequest {
        cluster: ClusterId::new(100),
        tenant: TenantKey::new(100),
        shards,
        replicas,
        memory_bytes: memory_mib * MIB,
        may_share_zones: false,
        engine_min: 0,
        port: PortNeed::Own,
    }
}

/// Creates the inventory of a world in which all nodes are alive.
pub(crate) fn inventory(world: &World) -> Inventory {
    Inventory::of(world, |_| true)
}
