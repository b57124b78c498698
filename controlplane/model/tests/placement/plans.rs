//! Plans and their reasons, case by case.

use tenure_control_model::ReplicaState::{Leaving, Wanted};
use tenure_control_model::{
    Inventory, NodePolicy, Placed, PlacementRequest, PortNeed, PortRange, TenantKey, World, largest_shard, place,
    replacement,
};
use tenure_types::NodeId;

use crate::world::*;

fn nodes(shards: &[Vec<Placed>]) -> Vec<Vec<u64>> {
    let numbers = |shard: &Vec<Placed>| shard.iter().map(|placed| placed.node.get()).collect();
    shards.iter().map(numbers).collect()
}

fn placed(world: &World, request: &PlacementRequest) -> Vec<Vec<u64>> {
    nodes(&place(&inventory(world), request).unwrap())
}

/// Returns the members of the only shard, with the reasons for their nodes.
fn reasons(world: &World, request: &PlacementRequest) -> Vec<(u64, String)> {
    let shards = place(&inventory(world), request).unwrap();
    let reason = |placed: &Placed| (placed.node.get(), placed.why.clone());
    shards.concat().iter().map(reason).collect()
}

fn no_capacity(world: &World, request: &PlacementRequest) -> String {
    place(&inventory(world), request).unwrap_err().to_string()
}

#[test]
fn primaries_and_members_are_distributed_evenly() {
    let plan = placed(&world(&["a", "b", "c"]), &request(6, 1, 10));
    for node in 1..=3 {
        let primaries = plan.iter().filter(|shard| shard[0] == node).count();
        let members = plan.concat().iter().filter(|member| **member == node).count();
        assert_eq!((primaries, members), (2, 4), "node {node} of {plan:?}");
    }
    assert_eq!(
        placed(&world(&["a", "b", "c"]), &request(3, 1, 10)),
        [[1, 2], [3, 1], [2, 3]]
    );
}

#[test]
fn replicas_share_a_port_once_three_quarters_are_taken_and_leave_the_rest_to_those_that_cannot() {
    let mut world = World::default();
    world.nodes.push(node(1, "a", 1000, 8));
    let mut inventory = inventory(&world);
    let mut next = |port| {
        let request = PlacementRequest {
            port,
            ..request(1, 0, 1)
        };
        let placed = place(&inventory, &request).ok()?.concat().remove(0);
        inventory.reserve(&request, &placed);
        Some((placed.port - world.nodes[0].ports[0].first, placed.shares_port))
    };
    for own in 0..6 {
        assert_eq!(next(PortNeed::OwnWhileFree), Some((own, false)));
    }
    assert_eq!(next(PortNeed::OwnWhileFree), Some((6, true)));
    assert_eq!([PortNeed::Own; 2].map(&mut next), [Some((7, false)), None]);
    assert_eq!(
        [PortNeed::OwnWhileFree, PortNeed::Shared].map(next),
        [Some((6, true)); 2]
    );
}

/// Test case: description, world and request; then the expected node of each member, with the reason.
type Case<'a> = (
    &'static str,
    &'a World,
    PlacementRequest,
    &'static [(u64, &'static str)],
);

#[test]
fn the_reason_names_the_deciding_criteria() {
    let two_zones = ["a", "a", "b", "b"];
    let mut busy = world(&two_zones);
    put(&mut busy, 1, 1, 200, &[(1, 7000, Wanted), (3, 7000, Wanted)]);
    put(&mut busy, 2, 1, 120, &[(4, 7000, Wanted), (2, 7000, Wanted)]);
    let mut of_tenant = world(&["a", "a"]);
    put(&mut of_tenant, 1, 100, 1, &[(1, 7000, Wanted)]);
    put(&mut of_tenant, 2, 1, 500, &[(2, 7000, Wanted)]);
    let mut of_cluster = world(&["a", "a", "a"]);
    put(&mut of_cluster, 100, 100, 1, &[(1, 7000, Wanted), (2, 7000, Wanted)]);
    let mut small = world(&["a", "b"]);
    small.nodes[0].memory_bytes = 5 * MIB;
    let cases: [Case<'_>; 6] = [
        (
            "memory, and zones",
            &busy,
            request(1, 1, 10),
            &[
                (
                    2,
                    "of 4 nodes with capacity, 2 have the lowest share of allocated memory (14 %); of these, this \
                     node has the lowest number",
                ),
                (
                    4,
                    "zone b has no other replica of the shard; of 2 nodes there, this node has the lowest share of \
                     allocated memory (14 %)",
                ),
            ],
        ),
        (
            "the tenant before memory",
            &of_tenant,
            request(1, 0, 10),
            &[(
                2,
                "of 2 nodes with capacity, this node has the fewest replicas of the tenant (0)",
            )],
        ),
        (
            "primaries before members, and replicas without regard to primaries",
            &of_cluster,
            request(1, 1, 10),
            &[
                (
                    3,
                    "of 3 nodes with capacity, 2 have the fewest primaries of the cluster (0); of these, this node \
                     has the fewest replicas of the cluster (0)",
                ),
                (1, "of 2 nodes with capacity, this node has the lowest number"),
            ],
        ),
        (
            "more zones than members",
            &world(&["a", "b", "c"]),
            request(1, 1, 10),
            &[
                (1, "of 3 nodes with capacity, this node has the lowest number"),
                (
                    2,
                    "zone b has no other replica of the shard; of 2 nodes in such zones, this node has the lowest \
                     number",
                ),
            ],
        ),
        (
            "more members than zones",
            &world(&["a", "a", "b"]),
            request(1, 2, 10),
            &[
                (1, "of 3 nodes with capacity, this node has the lowest number"),
                (
                    3,
                    "zone b has no other replica of the shard; this is the only node with capacity there",
                ),
                (
                    2,
                    "no zone with capacity has fewer replicas of the shard than zone a (1); this is the only node \
                     with capacity there",
                ),
            ],
        ),
        (
            "one node has room",
            &small,
            request(1, 0, 10),
            &[(2, "this is the only node with capacity")],
        ),
    ];
    for (case, world, request, expected) in cases {
        let expected: Vec<_> = expected.iter().map(|(node, why)| (*node, (*why).to_owned())).collect();
        assert_eq!(reasons(world, &request), expected, "{case}");
    }
}

#[test]
fn ports_are_given_in_the_nodes_order_and_only_when_they_are_free() {
    let mut world = world(&["a"]);
    world.nodes[0].ports = vec![
        PortRange {
            first: 9000,
            last: 9001,
        },
        PortRange {
            first: 8000,
            last: 8002,
        },
        // Overlaps the range before: 8001 and 8002 are still one port each.
        PortRange {
            first: 8001,
            last: 8003,
        },
    ];
    put(&mut world, 1, 1, 1, &[(1, 9000, Leaving)]);
    put(&mut world, 1, 1, 1, &[(1, 8001, Wanted)]);
    let ports = |shards| {
        let plan = place(&inventory(&world), &request(shards, 0, 1));
        plan.map(|plan| plan.concat().iter().map(|placed| placed.port).collect::<Vec<_>>())
    };
    assert_eq!(ports(4).unwrap(), [9001, 8000, 8002, 8003]);
    assert_eq!(
        ports(5).unwrap_err().to_string(),
        "shard 5 of 5 needs 1 node with 1 MiB of free memory and a free port; no node qualifies; of 1 node, 1 has no \
         free port"
    );
}

#[test]
fn a_replica_that_is_leaving_still_holds_its_memory() {
    let mut world = world(&["a"]);
    put(&mut world, 1, 1, 600, &[(1, 7000, Leaving)]);
    assert_eq!(placed(&world, &request(1, 0, 400)), [[1]]);
    assert_eq!(
        no_capacity(&world, &request(1, 0, 401)),
        "shard 1 of 1 needs 1 node with 401 MiB of free memory and a free port; no node qualifies; of 1 node, 1 has \
         too little free memory"
    );
}

#[test]
fn cordoned_and_dead_nodes_get_no_members() {
    let mut world = world(&["a", "b", "c", "a"]);
    world.nodes[0].policy = NodePolicy::Cordoned;
    let alive = |world: &World, dead: u64| Inventory::of(world, move |node| node.id.get() != dead);
    assert_eq!(nodes(&place(&alive(&world, 2), &request(1, 1, 10)).unwrap()), [[3, 4]]);
    // The zone of a dead node does not count; that of a cordoned one does.
    assert!(place(&alive(&world, 2), &request(1, 2, 10)).is_err());
    world.nodes[0].policy = NodePolicy::Active;
    assert_eq!(
        nodes(&place(&alive(&world, 2), &request(1, 2, 10)).unwrap()),
        [[1, 3, 4]]
    );
    world.nodes[2].policy = NodePolicy::Cordoned;
    assert_eq!(
        place(&alive(&world, 2), &request(1, 1, 10)).unwrap_err().to_string(),
        "shard 1 of 1 needs 2 nodes with 10 MiB of free memory and a free port in 2 zones; 2 nodes in 1 zone qualify; \
         of 4 nodes, 1 is not alive, 1 is draining or drained; it would fit if replicas of a shard could share a zone"
    );
}

#[test]
fn different_zones_are_required_unless_they_may_be_shared() {
    let mut world = world(&["a", "a", "b"]);
    put(&mut world, 1, 1, 1000, &[(3, 7000, Wanted)]);
    let hard = request(2, 1, 10);
    assert_eq!(
        no_capacity(&world, &hard),
        "shard 1 of 2 needs 2 nodes with 10 MiB of free memory and a free port in 2 zones; 2 nodes in 1 zone qualify; \
         of 3 nodes, 1 has too little free memory; it would fit if replicas of a shard could share a zone"
    );
    let soft = PlacementRequest {
        may_share_zones: true,
        ..hard
    };
    assert_eq!(placed(&world, &soft), [[1, 2], [2, 1]]);
    let why = &place(&inventory(&world), &soft).unwrap()[0][1].why;
    assert_eq!(
        why,
        "no zone with capacity has fewer replicas of the shard than zone a (1); this is the only node with capacity \
         there"
    );
    // Different zones are still preferred.
    world.nodes[2].memory_bytes *= 2;
    assert_eq!(placed(&world, &soft), [[1, 3], [2, 3]]);
}

#[test]
fn members_of_a_shard_are_never_on_one_node() {
    let sharing = PlacementRequest {
        may_share_zones: true,
        ..request(1, 2, 1)
    };
    assert_eq!(
        no_capacity(&world(&["a", "b"]), &sharing),
        "shard 1 of 1 needs 3 nodes with 1 MiB of free memory and a free port; 2 nodes qualify"
    );
}

/// Zones a and b have capacity for one member each, c for two. An even distribution would start with a and b.
#[test]
fn a_cluster_is_placed_even_if_an_even_distribution_does_not_fit() {
    let mut world = world(&["a", "b", "c"]);
    for (node, memory_mib) in world.nodes.iter_mut().zip([10, 10, 20]) {
        node.memory_bytes = memory_mib * MIB;
    }
    assert_eq!(placed(&world, &request(2, 1, 10)), [[1, 3], [2, 3]]);
    let shards = place(&inventory(&world), &request(2, 1, 10)).unwrap();
    let whys: Vec<_> = shards.concat().into_iter().map(|placed| placed.why).collect();
    let expected = [
        "capacity is scarce: zone a has no other replica of the shard; of 2 nodes in such zones, this node has the \
         lowest number",
        "capacity is scarce: zone c has no other replica of the shard; of 3 nodes in such zones, this node is in a \
         zone with the most capacity (replicas: 2)",
        "capacity is scarce: zone b has no other replica of the shard; of 2 nodes in such zones, this node has the \
         lowest number",
        "capacity is scarce: zone c has no other replica of the shard; this is the only node with capacity there",
    ];
    assert_eq!(whys, expected);
}

#[test]
fn a_lost_member_is_replaced_in_a_zone_without_other_members() {
    let mut world = world(&["a", "b", "c", "c", "b"]);
    put(&mut world, 100, 100, 10, &[(1, 7000, Wanted), (2, 7000, Leaving)]);
    put(&mut world, 100, 100, 10, &[(3, 7000, Wanted)]);
    let request = request(7, 1, 10);
    let stay = [NodeId::new(1)];
    let barred = [NodeId::new(2)];
    let placed = replacement(&inventory(&world), &request, &stay, &barred).unwrap();
    assert_eq!((placed.node.get(), placed.port), (4, 7000));
    assert_eq!(
        placed.why,
        "zone c has no other replica of the shard; of 3 nodes in such zones, 2 have the fewest replicas of the \
         cluster (0); of these, this node has the lowest number"
    );
    for node in [3, 4, 5] {
        world.nodes[node - 1].policy = NodePolicy::Cordoned;
    }
    let refused = replacement(&inventory(&world), &request, &stay, &barred).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "one more replica of a shard needs 1 node with 10 MiB of free memory and a free port in 1 zone without a \
         replica; no node qualifies; of 5 nodes, 3 are draining or drained, 2 have the shard already"
    );
    // When the other zones are lost, any node will do.
    world.nodes.truncate(1);
    world.nodes.push(node(6, "a", 1000, 1));
    let placed = replacement(&inventory(&world), &request, &stay, &barred).unwrap();
    assert_eq!(
        (placed.node.get(), placed.why.as_str()),
        (6, "this is the only node with capacity")
    );
}

#[test]
fn the_largest_shard_depends_on_free_memory_ports_and_zones() {
    let mut world = world(&["a", "b", "b"]);
    put(&mut world, 1, 1, 300, &[(1, 7000, Wanted)]);
    put(&mut world, 1, 1, 300, &[(2, 7000, Leaving)]);
    put(&mut world, 2, 1, 600, &[(3, 7000, Wanted)]);
    let largest = |world: &World, replicas| largest_shard(&inventory(world), replicas) / MIB;
    let with_replicas = |world: &World| [0, 1, 2, 3].map(|replicas| largest(world, replicas));
    assert_eq!(with_replicas(&world), [700, 700, 400, 0]);
    world.nodes[1].policy = NodePolicy::Cordoned;
    assert_eq!(with_replicas(&world), [700, 400, 0, 0]);
    world.nodes[0].ports.clear();
    assert_eq!(with_replicas(&world), [400, 0, 0, 0]);
    assert_eq!(largest(&World::default(), 0), 0);
}

#[test]
fn data_is_not_placed_on_a_node_whose_engine_is_too_old() {
    let mut world = world(&["a", "b", "c"]);
    world.nodes[2].engine_version = 2;
    let written = |engine_min| PlacementRequest {
        engine_min,
        ..request(1, 0, 10)
    };
    assert_eq!(placed(&world, &written(2)), [[3]]);
    assert_eq!(
        no_capacity(&world, &written(3)),
        "shard 1 of 1 needs 1 node with 10 MiB of free memory and a free port; no node qualifies; of 3 nodes, 3 have \
         an engine that is too old for the data"
    );
}

#[test]
fn empty_requests_and_empty_worlds_are_handled() {
    let empty = World::default();
    assert_eq!(placed(&empty, &request(0, 1, 10)), Vec::<Vec<u64>>::new());
    assert_eq!(
        no_capacity(&empty, &request(2, 1, 0)),
        "shard 1 of 2 needs 2 nodes with 0 bytes of free memory and a free port; no node qualifies"
    );
    // A member without memory still needs a port.
    assert_eq!(placed(&world(&["a"]), &request(1, 0, 0)), [[1]]);
    let other = PlacementRequest {
        tenant: TenantKey::new(7),
        ..request(1, 0, 0)
    };
    assert_eq!(placed(&world(&["a"]), &other), [[1]]);
}
