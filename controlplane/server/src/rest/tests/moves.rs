//! Moves of replicas: drains, removals, more memory and rebalances. `Fleet` checks the invariants after each pass.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tenure_control_model::{Expect, Node, NodeReport, Standing, Write};
use tenure_types::{Check, NodeId};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, MIB, PASSWORD, Reply, SHOP};
use crate::desired::desired;

const NODES: &str = "/v1/admin/nodes";
const REBALANCE: &str = "/v1/admin/rebalance";

impl Fleet {
    async fn with_shop(shards: u16, replicas: u8) -> Self {
        let mut fleet = Self::new().await;
        fleet.create("shop", shards, replicas, 256).await;
        fleet
    }

    async fn drain(&self, node: u64, body: Value) -> Reply {
        self.post(&format!("{NODES}/data-{node}/drain"), &body).await
    }

    async fn undrain(&self, node: u64) -> Reply {
        self.delete(&format!("{NODES}/data-{node}/drain")).await
    }

    async fn policy(&self, node: u64) -> Value {
        self.get(&format!("{NODES}/data-{node}")).await.body["policy"].clone()
    }

    async fn is_closed(&self, node: u64) -> bool {
        desired(&self.world().await, NodeId::new(node))
            .gateway
            .unwrap()
            .is_closed
    }

    async fn moving(&self) -> usize {
        let replicas = self.world().await.replicas;
        replicas.iter().filter(|replica| replica.replaces.is_some()).count()
    }

    async fn succeeds(&mut self, reply: Reply) {
        let operation = self.finish(&reply).await;
        assert_eq!(operation["state"], "SUCCEEDED", "{operation}");
    }

    /// Returns the memory limit that a node is told for `shop`, in MiB.
    async fn limit_on(&self, node: u64) -> u64 {
        let clusters = desired(&self.world().await, NodeId::new(node)).clusters;
        let spec = &clusters.iter().find(|cluster| cluster.name == "shop").unwrap().spec;
        serde_json::from_str::<Value>(spec).unwrap()["memory_bytes"]
            .as_u64()
            .unwrap()
            / MIB
    }
}

/// Returns the planned moves, such as `REPLICA 1>3`.
fn moves(reply: &Reply) -> Vec<String> {
    let text = |next: &Value| {
        format!("{} {}>{}", next["kind"], next["from"], next["to"])
            .replace('"', "")
            .replace("data-", "")
    };
    reply.body["moves"]
        .as_array()
        .expect(&reply.text)
        .iter()
        .map(text)
        .collect()
}

#[tokio::test]
async fn a_drain_sends_clients_away_and_removes_a_replica_only_when_its_successor_serves() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    let dry = fleet
        .post(&format!("{NODES}/data-1/drain?dry_run=true"), &json!({}))
        .await;
    assert_eq!((dry.is(), moves(&dry)), ((200, ""), vec!["REPLICA 1>3".to_owned()]));
    assert!(dry.body["operation"].is_null() && !fleet.is_closed(1).await);

    fleet.clients.insert(1, 3);
    fleet.slow.insert(3);
    let drain = fleet.drain(1, json!({})).await;
    assert_eq!(fleet.drain(1, json!({})).await.code(), "operation-in-progress");
    assert_eq!(fleet.detail_after(2, &drain).await, "data-1 still forwards clients");
    assert!(fleet.is_closed(1).await && !fleet.is_closed(2).await);
    let waiting = "0 of 1 done; demo/shop/0001: data-3 does not follow shard 0001 yet";
    assert_eq!(fleet.detail_after(10, &drain).await, waiting);
    assert_eq!(
        (&*fleet.layout().await, fleet.policy(1).await),
        ("1*23", json!("DRAINING"))
    );
    let conditions = fleet.get(SHOP).await.body["conditions"].clone();
    assert_eq!(conditions[2]["reason"], "AllReplicasFollow");

    fleet.slow.clear();
    fleet.succeeds(drain).await;
    assert_eq!(
        (&*fleet.layout().await, fleet.policy(1).await),
        ("23*", json!("DRAINED"))
    );
    assert_eq!(fleet.world().await.shards[0].give_up, None);
    let large = json!({"name": "large", "password": PASSWORD, "replicas": 2});
    fleet
        .post(CLUSTERS, &large)
        .await
        .assert_contains("1 is draining or drained");
    assert_eq!(fleet.undrain(1).await.body["policy"], "ACTIVE");
    assert!(!fleet.is_closed(1).await);
    assert_eq!(fleet.undrain(1).await.is(), (200, ""));
}

#[tokio::test]
async fn a_drain_has_a_few_moves_in_progress_and_survives_a_restart_after_each_pass() {
    let mut fleet = Fleet::with_shop(9, 1).await;
    let drain = fleet.drain(2, json!({"parallel": 2})).await;
    let mut most = 0;
    while fleet.detail_after(1, &drain).await != "ended" {
        most = most.max(fleet.moving().await);
        fleet.restart_control();
    }
    assert_eq!((most, moves(&drain).len(), fleet.handovers), (2, 6, 3));
    assert!(!fleet.layout().await.contains('2'));
}

#[tokio::test]
async fn a_drain_without_room_is_refused_unless_it_keeps_the_replicas() {
    let mut fleet = Fleet::with_shop(1, 2).await;
    let refused = fleet.drain(1, json!({})).await;
    assert_eq!(refused.is(), (507, "no-room-to-move"));
    assert!(refused.text.contains("demo/shop/0001 cannot leave data-1") && !fleet.is_closed(1).await);
    for (node, layout) in [(1, "12*3"), (2, "123*")] {
        fleet
            .succeeds(fleet.drain(node, json!({"keep_replicas": true})).await)
            .await;
        assert_eq!(fleet.layout().await, layout);
    }
    let back = fleet.post(&format!("{SHOP}/shards/0001/failover"), &json!({})).await;
    back.assert_contains("data-1 is drained, so it gets no primary");
    let last = fleet
        .drain(3, json!({"keep_replicas": true, "keep_clients": true}))
        .await;
    assert_eq!(last.why(), ("no-room-to-move", "last-replica"));
}

#[tokio::test]
async fn the_only_replica_of_a_shard_moves_even_if_replicas_are_kept() {
    let mut fleet = Fleet::with_shop(1, 0).await;
    fleet
        .succeeds(fleet.drain(1, json!({"keep_replicas": true})).await)
        .await;
    assert_eq!((&*fleet.layout().await, fleet.handovers), ("2*", 1));
}

#[tokio::test]
async fn the_node_whose_address_is_in_all_urls_is_drained_only_if_it_keeps_its_clients() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    let first = fleet.world().await.nodes[0].clone();
    let (host, expect) = ("10.0.0.1".parse().unwrap(), Expect::Revision(first.revision));
    fleet.put(Write::PutNode(Node { host, ..first }, expect)).await;
    assert_eq!(
        fleet.drain(1, json!({})).await.why(),
        ("last-forwarder", "host-of-urls")
    );
    fleet.clients.insert(1, 5);
    fleet
        .succeeds(fleet.drain(1, json!({"keep_clients": true})).await)
        .await;
    assert_eq!(
        (fleet.policy(1).await, fleet.is_closed(1).await),
        (json!("CORDONED"), false)
    );
}

#[tokio::test]
async fn an_undrain_takes_back_the_moves_that_have_not_handed_over() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.slow.insert(3);
    let drain = fleet.drain(1, json!({})).await;
    fleet.detail_after(3, &drain).await;
    assert_eq!(fleet.undrain(1).await.body["policy"], "ACTIVE");
    assert_eq!(fleet.operation(&drain).await["error"]["code"], "cancelled");
    assert_eq!(fleet.layout().await, "1*2");

    fleet.slow.clear();
    fleet.detail_after(2, &drain).await;
    let drain = fleet.drain(1, json!({})).await;
    while fleet.world().await.shards[0].give_up.is_none() {
        assert_ne!(fleet.detail_after(1, &drain).await, "ended");
    }
    fleet.cancel(&drain).await;
    fleet.detail_after(4, &drain).await;
    assert_eq!(
        (&*fleet.layout().await, fleet.policy(1).await),
        ("23*", json!("ACTIVE"))
    );
}

#[tokio::test]
async fn a_move_whose_target_is_lost_begins_again_elsewhere() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.slow.insert(3);
    let drain = fleet.drain(1, json!({})).await;
    fleet.detail_after(3, &drain).await;
    fleet.dead.insert(3);
    assert!(fleet.detail_after(15, &drain).await.contains("no node qualifies"));
    fleet.add_node(4, "c").await;
    fleet.succeeds(drain).await;
    assert_eq!(fleet.layout().await, "24*");
}

#[tokio::test]
async fn a_handover_waits_until_the_nodes_that_forward_clients_know_the_new_replica() {
    let mut fleet = Fleet::with_shop(1, 0).await;
    fleet.cut_off.insert(3);
    let drain = fleet.drain(1, json!({})).await;
    assert!(
        fleet
            .detail_after(6, &drain)
            .await
            .ends_with("data-3 does not know the new replica yet")
    );
    fleet.succeeds(drain).await;
}

#[tokio::test]
async fn a_broken_replica_does_not_hold_up_a_drain() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.slow.insert(3);
    fleet.detail_after(3, &fleet.drain(2, json!({})).await).await;
    let plan = async || crate::moves::plan(&fleet.rest.service.view().await.unwrap());
    assert_eq!(plan().await, []);
    fleet
        .change_report(NodeId::new(2), |report| report.replicas[0].standing = Standing::Broken)
        .await;
    assert_eq!(plan().await.len(), 1);
}

#[tokio::test]
async fn the_last_owner_does_not_hold_up_a_move_if_its_data_does_not_fit() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.slow.insert(3);
    fleet.detail_after(3, &fleet.drain(1, json!({})).await).await;
    let plan = async || crate::moves::plan(&fleet.rest.service.view().await.unwrap());
    assert_eq!(plan().await, []);
    let is_unfit = |report: &mut NodeReport| {
        report.replicas[0].standing = Standing::Broken;
        report.failed_checks = vec![Check::Memory(report.replicas[0].stream).failed("too large".to_owned())].into();
    };
    fleet.change_report(NodeId::new(1), is_unfit).await;
    assert_eq!(plan().await.len(), 1);
}

#[tokio::test]
async fn a_move_to_a_newer_engine_leaves_no_replica_behind() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.upgrade(3).await;
    fleet.succeeds(fleet.drain(1, json!({})).await).await;
    assert_eq!(fleet.layout().await, "2*3");
}

#[tokio::test]
async fn a_tenant_can_change_and_delete_a_cluster_that_moves() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.slow.insert(3);
    let drain = fleet.drain(2, json!({})).await;
    fleet.detail_after(3, &drain).await;
    fleet.succeeds(fleet.patch(SHOP, &json!({"replicas": 0})).await).await;
    assert_eq!(fleet.layout().await, "1*");
    fleet.succeeds(drain).await;

    let drain = fleet.drain(1, json!({})).await;
    fleet.detail_after(3, &drain).await;
    assert_eq!(fleet.delete(SHOP).await.is(), (202, ""));
    fleet.succeeds(drain).await;
}

#[tokio::test]
async fn a_tenant_cannot_hold_up_a_drain_by_failovers() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    let drain = fleet.drain(1, json!({})).await;
    while fleet.detail_after(1, &drain).await != "ended" {
        fleet.post(&format!("{SHOP}/shards/0001/failover"), &json!({})).await;
    }
}

#[tokio::test]
async fn shards_that_fit_nowhere_keep_no_other_tenant_on_a_drained_node() {
    let mut fleet = Fleet::new().await;
    fleet.succeeds(fleet.drain(3, json!({})).await).await;
    fleet.create("large", 33, 1, 2).await;
    fleet.tenant("blue").await;
    let small = json!({"name": "small", "password": PASSWORD, "shards": 2, "replicas": 0, "memory_bytes": MIB});
    fleet
        .succeeds(fleet.post("/v1/tenants/blue/clusters", &small).await)
        .await;
    fleet.undrain(3).await;
    let drain = fleet.drain(1, json!({})).await;
    fleet.drain(3, json!({})).await;
    let detail = fleet.detail_after(30, &drain).await;
    assert!(detail.starts_with("1 of 34 done; demo/large/"), "{detail}");
}

#[tokio::test]
async fn one_tenant_does_not_get_all_slots_of_a_drain() {
    let mut fleet = Fleet::with_shop(9, 1).await;
    fleet.tenant("blue").await;
    let small = json!({"name": "small", "password": PASSWORD, "replicas": 1, "shards": 3, "memory_bytes": MIB});
    fleet
        .succeeds(fleet.post("/v1/tenants/blue/clusters", &small).await)
        .await;
    fleet.slow.extend([2, 3]);
    fleet.detail_after(5, &fleet.drain(1, json!({})).await).await;
    let world = fleet.world().await;
    let moving = world.replicas.iter().filter(|replica| replica.replaces.is_some());
    let paths = Vec::from_iter(moving.map(|replica| world.path_of(world.shard(replica.shard).unwrap())));
    let of_blue = paths.iter().filter(|path| path.starts_with("blue/"));
    assert_eq!((paths.len(), of_blue.count()), (4, 1), "{paths:?}");
}

#[tokio::test]
async fn a_rebalance_does_not_wait_for_ever_for_a_handover() {
    let mut fleet = Fleet::with_shop(6, 2).await;
    fleet
        .succeeds(fleet.drain(1, json!({"keep_replicas": true})).await)
        .await;
    fleet.undrain(1).await;
    fleet.keeps_epochs = true;
    let rebalance = fleet.post(REBALANCE, &json!({"parallel": 1})).await;
    assert_ne!(fleet.detail_after(50, &rebalance).await, "ended");
    let later = fleet.detail_after(20, &rebalance).await;
    assert_eq!(later, "ended", "the tenant's second handover is not tried");
    let detail = fleet.finish(&rebalance).await["steps"][0]["detail"].to_string();
    assert!(detail.contains("0 of 2 done"), "{detail}");
}

#[tokio::test]
async fn a_dead_node_is_removed_with_all_its_rows() {
    let mut fleet = Fleet::with_shop(3, 1).await;
    // Its deletion never ends, because no snapshotter makes the final snapshot.
    fleet.create("old", 3, 0, 256).await;
    fleet.dead.insert(1);
    fleet.delete(&format!("{CLUSTERS}/old?final_snapshot=true")).await;
    fleet.succeeds(fleet.delete(&format!("{NODES}/data-1")).await).await;
    assert_eq!(fleet.get(&format!("{NODES}/data-1")).await.is(), (404, "not-found"));
    assert_eq!(fleet.layout().await.replace('*', "").trim(), "23 23 23");
}

#[tokio::test]
async fn a_dead_node_is_removed_even_if_a_new_replica_never_loads() {
    // The node has a replica, or the only copy.
    for (replicas, node) in [(1, 2), (0, 1)] {
        let mut fleet = Fleet::with_shop(1, replicas).await;
        fleet.slow.extend([2, 3].into_iter().filter(|other| *other != node));
        let removal = fleet.delete(&format!("{NODES}/data-{node}")).await;
        assert_ne!(fleet.detail_after(20, &removal).await, "ended");
        fleet.dead.insert(node);
        fleet.succeeds(removal).await;
    }
}

#[tokio::test]
async fn a_node_is_not_removed_while_it_runs_or_may_serve() {
    let mut fleet = Fleet::with_shop(1, 1).await;
    let removal = fleet.delete(&format!("{NODES}/data-2")).await;
    assert_eq!(fleet.detail_after(20, &removal).await, "data-2 is drained: stop it now");
    fleet.cancel(&removal).await;

    fleet.cut_off.insert(1);
    let removal = fleet.delete(&format!("{NODES}/data-1")).await;
    assert!(
        fleet
            .detail_after(30, &removal)
            .await
            .ends_with("data-1 is not responding, but is still the primary")
    );
    fleet.dead = std::mem::take(&mut fleet.cut_off);
    fleet.succeeds(removal).await;
}

/// Returns `shop` on the nodes 1 and 2, of which 1 has 768 MiB free.
async fn crowded() -> Fleet {
    let mut fleet = Fleet::with_shop(1, 1).await;
    fleet.create("other", 1, 0, 3072).await;
    fleet.succeeds(fleet.drain(3, json!({})).await).await;
    fleet.undrain(3).await;
    assert_eq!(fleet.layout().await, "1*2 1*");
    fleet
}

#[tokio::test]
async fn memory_that_does_not_fit_applies_when_the_replica_has_moved() {
    let mut fleet = crowded().await;
    let more = json!({"memory_bytes": 2048 * MIB});
    let dry = fleet.patch(&format!("{SHOP}?dry_run=true"), &more).await;
    assert_eq!(dry.body["shards"][0]["replicas"][2]["replaces"], "data-1");
    fleet.slow.insert(3);
    let update = fleet.patch(SHOP, &more).await;
    fleet.detail_after(5, &update).await;
    assert_eq!((fleet.limit_on(1).await, fleet.limit_on(2).await), (256, 256));
    assert_eq!(
        fleet.patch(SHOP, &more).await.body["operation"]["id"],
        update.body["operation"]["id"]
    );
    let rival = json!({"name": "rival", "password": PASSWORD, "replicas": 0, "memory_bytes": 3072 * MIB});
    assert_eq!(fleet.post(CLUSTERS, &rival).await.code(), "no-capacity");
    fleet.slow.clear();
    fleet.succeeds(update).await;
    assert_eq!((&*fleet.layout().await, fleet.limit_on(3).await), ("23* 1*", 2048));
}

#[tokio::test]
async fn a_change_that_is_cancelled_while_replicas_move_keeps_the_old_memory() {
    let mut fleet = crowded().await;
    fleet.slow.insert(3);
    let update = fleet.patch(SHOP, &json!({"memory_bytes": 2048 * MIB})).await;
    fleet.detail_after(3, &update).await;
    fleet.cancel(&update).await;
    assert_eq!(fleet.get(SHOP).await.body["spec"]["memory_bytes"], 256 * MIB);
    assert_eq!(fleet.layout().await, "1*2 1*");
}

#[tokio::test]
async fn more_memory_never_costs_a_shard_a_zone() {
    let mut fleet = crowded().await;
    fleet.succeeds(fleet.drain(3, json!({})).await).await;
    fleet.add_node(4, "b").await;
    assert_eq!(
        fleet.patch(SHOP, &json!({"memory_bytes": 2048 * MIB})).await.code(),
        "no-capacity"
    );
}

#[tokio::test]
async fn a_rebalance_gives_an_empty_node_its_share_and_then_has_nothing_to_do() {
    let mut fleet = Fleet::with_shop(6, 1).await;
    assert_eq!(fleet.post(REBALANCE, &json!({})).await.is(), (200, ""));
    fleet.succeeds(fleet.drain(1, json!({})).await).await;
    assert!(
        moves(&fleet.post(REBALANCE, &json!({})).await)
            .iter()
            .all(|next| next.starts_with("PRIMARY"))
    );
    fleet.detail_after(10, &fleet.drain(1, json!({})).await).await;
    fleet.undrain(1).await;
    fleet.handovers = 0;
    let dry = fleet.post(&format!("{REBALANCE}?dry_run=true"), &json!({})).await;
    let rebalance = fleet.post(REBALANCE, &json!({"parallel": 2})).await;
    assert_eq!(moves(&dry), moves(&rebalance));
    assert_eq!(fleet.post(REBALANCE, &json!({})).await.code(), "operation-in-progress");
    while fleet.detail_after(1, &rebalance).await != "ended" {
        assert!(fleet.moving().await <= 2);
        fleet.restart_control();
    }
    assert_eq!(fleet.operation(&rebalance).await["steps"][0]["detail"], "6 of 6 done");
    let layout = fleet.layout().await;
    for node in ["1", "2", "3"] {
        let counts = [node, &format!("{node}*")].map(|text| layout.matches(text).count());
        assert_eq!((counts, fleet.handovers), ([4, 2], 2), "{layout}");
    }
    assert_eq!(moves(&fleet.post(REBALANCE, &json!({})).await), [""; 0]);
}

#[tokio::test]
async fn a_rebalance_restores_zones_and_never_gives_one_up() {
    let mut fleet = Fleet::with_shop(4, 2).await;
    fleet.add_node(4, "a").await;
    fleet.succeeds(fleet.drain(3, json!({})).await).await;
    assert_eq!(fleet.get(SHOP).await.body["conditions"][3]["reason"], "ZoneShared");
    fleet.undrain(3).await;
    fleet.succeeds(fleet.post(REBALANCE, &json!({})).await).await;
    assert_eq!(fleet.get(SHOP).await.body["conditions"][3]["reason"], "ZonesDiffer");
}

#[tokio::test]
async fn a_rebalance_leaves_out_what_no_longer_fits_and_can_be_cancelled() {
    let mut fleet = Fleet::with_shop(6, 1).await;
    fleet.add_node(4, "d").await;
    fleet.slow.insert(4);
    let (before, rebalance) = (fleet.layout().await, fleet.post(REBALANCE, &json!({})).await);
    fleet.detail_after(6, &rebalance).await;
    fleet.cancel(&rebalance).await;
    assert_eq!(fleet.layout().await, before);
    fleet.detail_after(2, &rebalance).await;

    let rebalance = fleet.post(REBALANCE, &json!({})).await;
    fleet.detail_after(1, &rebalance).await;
    fleet.drain(4, json!({})).await;
    let detail = fleet.finish(&rebalance).await["steps"][0]["detail"].to_string();
    assert!(
        detail.contains("0 of") && detail.contains("rebalance again"),
        "{detail}"
    );
}

/// The seed is printed, and `TENURE_SEED` repeats a run.
#[tokio::test]
async fn any_mix_of_requests_and_faults_ends_with_whole_shards_and_balanced_nodes() {
    let seed = std::env::var("TENURE_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("TENURE_SEED={seed}");
    let (mut random, mut fleet) = (StdRng::seed_from_u64(seed), Fleet::new().await);
    for (node, zone) in [(4, "a"), (5, "b")] {
        fleet.add_node(node, zone).await;
    }
    for (name, shards) in [("c0", 1), ("c1", 2), ("c2", 3)] {
        fleet.create(name, shards, 1, 512).await;
    }
    for _ in 0..300 {
        let (node, cluster) = (
            random.random_range(1..=5),
            format!("{CLUSTERS}/c{}", random.random_range(0..3)),
        );
        match random.random_range(0..20) {
            0 | 1 => drop(
                fleet
                    .drain(node, json!({"keep_replicas": random.random_bool(0.3)}))
                    .await,
            ),
            2..=5 => drop(fleet.undrain(node).await),
            6 => drop(fleet.post(REBALANCE, &json!({})).await),
            7 | 8 => drop(
                fleet
                    .patch(
                        &cluster,
                        &json!({"memory_bytes": random.random_range(1..8) * 256 * MIB}),
                    )
                    .await,
            ),
            9 => drop(
                fleet
                    .patch(&cluster, &json!({"replicas": random.random_range(0..3)}))
                    .await,
            ),
            10 => drop(fleet.post(&format!("{cluster}/shards/0001/failover"), &json!({})).await),
            11 => fleet.dead = random.random::<bool>().then_some(node).into_iter().collect(),
            12 => fleet.slow = random.random::<bool>().then_some(node).into_iter().collect(),
            13 => fleet.restart_control(),
            14 => cancel_all(&fleet).await,
            _ => {}
        }
        fleet.second().await;
    }
    (fleet.dead, fleet.slow) = Default::default();
    cancel_all(&fleet).await;
    for node in (1..=5).cycle().take(15) {
        fleet.undrain(node).await;
        fleet.second().await;
    }
    let world = fleet.world().await;
    for shard in &world.shards {
        let members = usize::from(world.cluster(shard.cluster).unwrap().spec.replicas) + 1;
        assert_eq!((world.replicas_of(shard.id).count(), shard.give_up), (members, None));
    }
    // One plan moves no replica twice, so there may be another one.
    for round in 0.. {
        let rebalance = fleet.post(REBALANCE, &json!({})).await;
        if moves(&rebalance).is_empty() {
            break;
        }
        assert!(round < 5, "{}", rebalance.text);
        fleet.succeeds(rebalance).await;
    }
}

async fn cancel_all(fleet: &Fleet) {
    for operation in fleet.world().await.operations {
        let cancelled = fleet
            .post(&format!("/v1/operations/{}/cancel", operation.id), &json!({}))
            .await;
        assert_eq!(cancelled.is(), (200, ""), "{}", cancelled.text);
    }
}
