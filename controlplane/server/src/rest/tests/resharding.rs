//! Resharding: its refusals, its phases, what is left of the old shards, and restores across it.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{Expect, Phase, Shard, SlotRange, Write};
use tenure_types::{Clock, StreamId, WallTime};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, MIB, PASSWORD, Reply, SHOP};
use crate::desired::desired;
use crate::text::time;

impl Fleet {
    /// Starts with the cluster `shop`, which has two shards of 256 MiB with a replica each.
    pub(super) async fn with_two_shards() -> Self {
        let mut fleet = Self::new().await;
        fleet.create("shop", 2, 1, 256).await;
        fleet.report_snapshotter().await;
        fleet
    }

    pub(super) async fn phase(&self) -> Option<Phase> {
        Some(self.world().await.clusters[0].resharding?.phase)
    }

    /// Lets a second pass, in which the snapshotter saves the shards that have an owner, if it `saves`.
    pub(super) async fn step(&mut self, saves: bool) {
        self.report_snapshotter().await;
        let world = self.world().await;
        let served = world
            .shards
            .iter()
            .filter(|shard| shard.owned.is_some() && !shard.is_retired());
        let is_preparing = matches!(self.phase().await, Some(Phase::Preparing { .. }));
        for shard in served.filter(|_| saves || is_preparing) {
            let from = world
                .saved_of(shard.stream)
                .and_then(|saved| saved.restorable)
                .map(|moments| moments.from);
            let age = from.map_or(0, |from| crate::observed::since(from, self.clock.wall()).as_secs());
            self.save(shard, &[(0, age), (5, 0)]).await;
        }
        self.second().await;
    }

    pub(super) async fn begin_resharding(&self, shards: u16) -> Reply {
        self.report_snapshotter().await;
        let reply = self.patch(SHOP, &json!({"shards": shards})).await;
        assert_eq!(reply.is(), (202, ""), "{}", reply.text);
        reply
    }

    pub(super) async fn reshard(&mut self, shards: u16) {
        let reply = self.begin_resharding(shards).await;
        while self.phase().await.is_some() {
            self.step(true).await;
        }
        assert_eq!(self.operation(&reply).await["state"], "SUCCEEDED");
    }

    pub(super) async fn until_saving(&mut self) {
        while !matches!(self.phase().await, Some(Phase::Saving { .. })) {
            self.step(false).await;
        }
    }

    /// Returns the names of all shards. Those that are retired have the number of their replicas.
    async fn names(&self) -> String {
        let world = self.world().await;
        let name = |shard: &Shard| match shard.is_retired() {
            true => format!("{}:{}", shard.name, world.retired_of(shard.id).count()),
            false => shard.name.clone(),
        };
        Vec::from_iter(world.shards.iter().map(name)).join(" ")
    }

    /// Returns the ports of each current shard, that of the primary first.
    async fn ports(&self) -> Vec<Vec<u16>> {
        let world = self.world().await;
        let ports = |shard: &Shard| {
            let mut members = Vec::from_iter(world.members_of(shard.id));
            members.sort_by_key(|replica| replica.node != shard.owned.unwrap().1.node);
            members.iter().map(|replica| replica.port).collect()
        };
        world.shards_of(world.clusters[0].id).map(ports).collect()
    }

    async fn pass(&mut self, time: Duration) {
        self.advance(time, &[1, 2, 3]).await;
        for _ in 0..5 {
            self.step(false).await;
        }
    }

    /// Returns the sources of each shard of a cluster that is restored from `shop`: their names, and slots if they are only a part.
    async fn sources(&self, name: &str, mut body: Value) -> Vec<String> {
        (body["name"], body["password"], body["replicas"]) = (name.into(), PASSWORD.into(), 0.into());
        let reply = self.post(CLUSTERS, &body).await;
        assert_eq!(reply.is(), (202, ""), "{}", reply.text);
        let world = self.world().await;
        let name_of = |stream: StreamId| match world.removal_of(stream) {
            Some(removal) => removal.shard.clone(),
            None => world.shard_of(stream).unwrap().name.clone(),
        };
        let part = |range: &SlotRange| format!("[{}-{}]", range.first, range.last);
        let sources = |shard: &Shard| {
            let moments = shard.beginning.moments().iter();
            let moments =
                moments.map(|moment| name_of(moment.stream) + &String::from_iter(moment.slots.iter().map(part)));
            Vec::from_iter(moments).join("+")
        };
        world
            .shards_of(reply.body["cluster"]["id"].as_str().unwrap().parse().unwrap())
            .map(sources)
            .collect()
    }
}

#[tokio::test]
async fn a_resharding_that_cannot_work_is_refused_with_what_to_do() {
    let mut fleet = Fleet::with_two_shards().await;
    fleet.create("plain", 1, 0, 256).await;
    fleet.used = [("0001".to_owned(), 200 * MIB), ("0002".to_owned(), 100 * MIB)].into();
    fleet.step(false).await;
    let (plain, before) = (format!("{CLUSTERS}/plain"), fleet.names().await);
    let refused = async |path: &str, body: Value, code: &str, part: &str| {
        let reply = fleet.patch(path, &body).await;
        assert!(
            reply.code() == code && reply.text.contains(part),
            "{body}: {}",
            reply.text
        );
    };
    refused(
        &plain,
        json!({"shards": 2}),
        "needs-cluster-mode",
        "--mode cluster`) and give the application",
    )
    .await;
    refused(
        &plain,
        json!({"shards": 2, "mode": "cluster"}),
        "needs-cluster-mode",
        "has not used keys",
    )
    .await;
    let id = fleet.world().await.clusters[1].id;
    fleet.put(Write::PutSlotsCrossed(id, fleet.clock.wall())).await;
    refused(
        &plain,
        json!({"shards": 2}),
        "needs-cluster-mode",
        "together, last at 20",
    )
    .await;
    refused(
        SHOP,
        json!({"shards": 1, "mode": "standalone"}),
        "needs-cluster-mode",
        "keep that mode now",
    )
    .await;
    refused(
        SHOP,
        json!({"shards": 1}),
        "memory-in-use",
        "300 MiB for each new shard, but a shard would have 256 MiB",
    )
    .await;
    let figures = "need 11 GiB while the old ones still run, and the nodes have 10.7 GiB free";
    refused(SHOP, json!({"shards": 22}), "no-capacity", figures).await;
    refused(SHOP, json!({"shards": 200}), "quota-exceeded", "").await;
    fleet.advance(Duration::from_secs(60), &[1, 2, 3]).await;
    refused(SHOP, json!({"shards": 3}), "no-capacity", "no snapshotter is active").await;
    assert_eq!(fleet.names().await, before);
}

#[tokio::test]
async fn a_resharding_waits_for_a_snapshotter_that_has_just_started() {
    let mut fleet = Fleet::with_two_shards().await;
    let mut starting = fleet.world().await.snapshotters[0].clone();
    starting.store = None;
    fleet.put(Write::PutSnapshotter(starting)).await;
    let reply = fleet.patch(SHOP, &json!({"shards": 3})).await;
    assert_eq!(reply.is(), (202, ""), "{}", reply.text);
    while fleet.phase().await.is_some() {
        fleet.step(true).await;
    }
    assert_eq!(fleet.operation(&reply).await["state"], "SUCCEEDED");
}

#[tokio::test]
async fn the_switch_waits_for_every_node_and_the_new_shards_get_the_new_settings() {
    let mut fleet = Fleet::with_two_shards().await;
    let body = json!({"shards": 3, "memory_bytes": 128 * MIB, "replicas": 0});
    fleet.slow.insert(2);
    let reply = fleet.patch(SHOP, &body).await;
    let cluster = &reply.body["cluster"];
    assert_eq!(
        (&cluster["spec"]["shards"], &cluster["resharding"]["spec"]["shards"]),
        (&json!(2), &json!(3))
    );
    let again = fleet.patch(SHOP, &body).await;
    assert_eq!(
        again.body["operation"]["id"], reply.body["operation"]["id"],
        "{}",
        again.text
    );
    assert_eq!(fleet.detail_after(1, &reply).await, "snapshots left to make: 2");
    assert_eq!(
        desired(&fleet.world().await, tenure_types::NodeId::new(1)).clusters[0].resharding,
        None
    );
    fleet.step(true).await;
    let detail = fleet.detail_after(5, &reply).await;
    assert!(
        detail.starts_with("2 of 3 replicas have caught up; data-2 is loading"),
        "{detail}"
    );

    // A node without a replica may have to forward clients to a sealed shard.
    fleet.add_node(4, "d").await;
    fleet.cut_off.insert(4);
    fleet.slow.clear();
    assert_eq!(
        fleet.detail_after(3, &reply).await,
        "data-4 does not know the new shards yet"
    );
    fleet.cut_off.clear();
    fleet.until_saving().await;
    let spec = fleet.get(SHOP).await.body["spec"].clone();
    assert!(
        body.as_object()
            .unwrap()
            .iter()
            .all(|(name, value)| spec[name] == *value),
        "{spec}"
    );
}

#[tokio::test]
async fn a_switch_waits_for_the_plugins_of_new_replicas_and_a_move_does_for_a_while() {
    let mut fleet = Fleet::with_two_shards().await;
    super::plugins::push(&fleet, "ratelimit", "1.0.0").await;
    let attachment = super::plugins::attach(&fleet, "ratelimit", "1.0.0").await;
    fleet.finish(&attachment).await;
    fleet.lacks_plugins = true;
    let drain = fleet.post("/v1/admin/nodes/data-1/drain", &json!({})).await;
    assert!(
        fleet
            .detail_after(10, &drain)
            .await
            .ends_with("is loading plugin ratelimit")
    );
    fleet.pass(crate::waits::ROLLOUT_TIMEOUT).await;
    assert_eq!(fleet.finish(&drain).await["state"], "SUCCEEDED");

    let reply = fleet.begin_resharding(3).await;
    fleet.pass(Duration::ZERO).await;
    assert!(
        fleet
            .detail_after(3, &reply)
            .await
            .ends_with("is loading plugin ratelimit")
    );
}

#[tokio::test]
async fn parents_are_retired_only_when_every_child_has_a_snapshot() {
    let mut fleet = Fleet::with_two_shards().await;
    let old = fleet.world().await.shards[0].clone();
    fleet.begin_resharding(4).await;
    fleet.until_saving().await;
    assert!(fleet.has_stream(old.stream).await);
    fleet.restart_control();
    fleet.step(false).await;
    let world = fleet.world().await;
    for shard in world.shards.iter().take(5) {
        fleet.save(shard, &[(0, 0)]).await;
    }
    fleet.pass(Duration::ZERO).await;
    assert_eq!(fleet.names().await, "0001 0002 0003 0004 0005 0006");
    let orders = crate::snapshotters::orders(&world, fleet.clock.wall());
    assert_eq!(
        Vec::from_iter(orders.iter().map(|order| order.origin.is_some())),
        [false, false, true, true, true, true]
    );
    let fork = json!({"name": "twin", "password": PASSWORD, "restore": {"cluster": "shop"}});
    assert_eq!(fleet.post(CLUSTERS, &fork).await.code(), "operation-in-progress");

    fleet.step(true).await;
    fleet.pass(Duration::ZERO).await;
    assert_eq!(fleet.names().await, "0003 0004 0005 0006");
    assert!(!fleet.has_stream(old.stream).await);
    let hosted = desired(&fleet.world().await, old.preferred).clusters.remove(0);
    assert_eq!(
        (hosted.shards.len(), hosted.retired.len(), hosted.resharding),
        (4, 0, None)
    );
}

#[tokio::test]
async fn a_resharding_can_be_cancelled_until_the_order_to_seal() {
    let mut fleet = Fleet::with_two_shards().await;
    let before = fleet.get(SHOP).await.body["spec"].clone();
    let reply = fleet.begin_resharding(3).await;
    while fleet.phase().await != Some(Phase::Loading) {
        fleet.step(false).await;
    }
    fleet.cancel(&reply).await;
    fleet.pass(Duration::ZERO).await;
    assert_eq!(
        (fleet.names().await, &fleet.get(SHOP).await.body["spec"]),
        ("0001 0002".to_owned(), &before)
    );

    let reply = fleet.begin_resharding(3).await;
    while fleet.phase().await != Some(Phase::Sealing) {
        fleet.step(false).await;
    }
    let cancel = format!(
        "/v1/operations/{}/cancel",
        reply.body["operation"]["id"].as_str().unwrap()
    );
    assert_eq!(fleet.post(&cancel, &json!({})).await.code(), "not-cancellable");
}

#[tokio::test]
async fn a_child_whose_keys_do_not_fit_ends_the_resharding() {
    let mut fleet = Fleet::with_two_shards().await;
    let reply = fleet.begin_resharding(3).await;
    fleet.step(true).await;
    fleet.used.insert("0004".to_owned(), 300 * MIB);
    let error = fleet.finish(&reply).await["error"].to_string();
    assert!(
        error.contains("shard 0004 would use at least 300 MiB, but has 256 MiB"),
        "{error}"
    );
    fleet.pass(Duration::ZERO).await;
    assert_eq!(fleet.names().await, "0001 0002");
}

#[tokio::test]
async fn the_nth_shard_always_has_the_same_addresses() {
    let mut fleet = Fleet::with_two_shards().await;
    let two = fleet.ports().await;
    fleet.reshard(4).await;
    let four = fleet.ports().await;
    assert_eq!(four[..2], two);
    for shards in [1, 3, 4] {
        fleet.reshard(shards).await;
        assert_eq!(fleet.ports().await, four[..shards.into()]);
    }
    let world = fleet.world().await;
    assert_eq!((world.replicas.len(), world.resting_ports.len()), (8, 0));
}

#[tokio::test]
async fn an_address_on_a_node_without_room_redirects_and_the_tenant_is_told() {
    let mut fleet = Fleet::with_two_shards().await;
    let mut node = fleet.world().await.nodes[0].clone();
    node.memory_bytes = 512 * MIB;
    fleet
        .put(Write::PutNode(node.clone(), Expect::Revision(node.revision)))
        .await;
    fleet.reshard(3).await;
    let old = desired(&fleet.world().await, node.id)
        .clusters
        .remove(0)
        .retired
        .remove(0);
    assert_eq!((old.position, old.replicas[0].node), (Some(0), 1));
    fleet
        .get("/v1/events")
        .await
        .assert_contains("data-1 can take no new shard beside demo/shop/0001");
}

#[tokio::test]
async fn a_replica_that_leaves_its_shard_answers_until_the_shard_comes_back_to_its_address() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 2, 2, 256).await;
    let before = fleet.ports().await;
    for (replicas, retired) in [(0, 2), (2, 0)] {
        let change = fleet.patch(SHOP, &json!({"replicas": replicas})).await;
        fleet.finish(&change).await;
        let hosted = desired(&fleet.world().await, tenure_types::NodeId::new(3))
            .clusters
            .remove(0);
        assert_eq!(hosted.shards[0].retired_replicas.len(), retired);
    }
    assert_eq!(fleet.ports().await, before);
}

#[tokio::test]
async fn spare_addresses_answer_for_a_week_without_a_client() {
    let mut fleet = Fleet::with_two_shards().await;
    fleet.reshard(1).await;
    fleet.pass(Duration::from_secs(7 * 24 * 3600 - 60)).await;
    assert_eq!(fleet.names().await, "0002:2 0003");
    fleet.pass(Duration::from_secs(60)).await;
    assert_eq!(fleet.names().await, "0003");

    for shards in [3, 1] {
        fleet.reshard(shards).await;
    }
    let drain = fleet.post("/v1/admin/nodes/data-1/drain", &json!({})).await;
    assert_eq!(fleet.finish(&drain).await["state"], "SUCCEEDED");
    let deletion = fleet.delete(&format!("{SHOP}?final_snapshot=false")).await;
    assert_eq!(fleet.finish(&deletion).await["state"], "SUCCEEDED");
}

#[tokio::test]
async fn a_tenant_keeps_no_more_old_replicas_than_its_quota_except_the_latest() {
    let mut fleet = Fleet::with_two_shards().await;
    for shards in [3, 2, 1] {
        fleet.reshard(shards).await;
    }
    for (replicas_max, expected) in [(4, "0005:2 0007:2 0008"), (2, "0007:2 0008"), (1, "0007:2 0008")] {
        let reply = fleet
            .patch("/v1/tenants/demo", &json!({"replicas_max": replicas_max}))
            .await;
        assert_eq!(reply.is(), (200, ""), "{}", reply.text);
        fleet.pass(Duration::from_secs(60)).await;
        assert_eq!(fleet.names().await, expected, "{replicas_max} replicas");
    }
}

#[tokio::test]
async fn a_moment_is_restored_from_the_shards_that_had_its_slots() {
    let mut fleet = Fleet::with_two_shards().await;
    let mut moments: Vec<WallTime> = Vec::new();
    for shards in [3, 1] {
        moments.push(fleet.clock.wall());
        fleet.reshard(shards).await;
        fleet.pass(Duration::from_secs(60)).await;
    }
    let at = |at: WallTime| json!({"restore": {"cluster": "shop", "at": time(at)}});
    assert_eq!(fleet.sources("a", at(moments[0])).await, ["0001+0002"]);
    assert_eq!(fleet.sources("b", at(moments[1])).await, ["0003+0004+0005"]);
    assert_eq!(fleet.sources("c", at(fleet.clock.wall())).await, ["0006"]);
    let halves = json!({"shards": 2, "restore": {"cluster": "shop", "at": time(moments[1])}});
    assert_eq!(fleet.sources("d", halves).await, ["0003+0004", "0004+0005"]);
    let cluster = fleet.get(SHOP).await.body;
    assert_eq!(cluster["restorable"]["from"], cluster["created_at"]);
    assert_eq!(
        fleet.get(&format!("{CLUSTERS}/b")).await.body["spec"]["memory_bytes"],
        768 * MIB
    );
    assert_eq!(
        fleet.get("/v1/tenants/demo/deleted-clusters").await.body["items"],
        json!([])
    );

    fleet.pass(Duration::from_secs(25 * 3600)).await;
    let late = json!({"name": "e", "password": PASSWORD, "restore": {"cluster": "shop", "at": time(moments[1])}});
    fleet
        .post(CLUSTERS, &late)
        .await
        .assert_contains("can be restored to any time from");
}

#[tokio::test]
async fn between_the_seals_a_moment_is_restored_from_old_and_new_shards() {
    let mut fleet = Fleet::with_two_shards().await;
    fleet.begin_resharding(3).await;
    fleet.until_saving().await;
    fleet.step(false).await;
    for (shard, age) in fleet.world().await.shards.iter().zip([0, 0, 3, 1, 1]) {
        fleet.save(shard, &[(0, age)]).await;
    }
    let at = WallTime::from_unix_millis(fleet.clock.wall().as_unix_millis() - 2000);
    fleet.step(false).await;
    let body = json!({"shards": 1, "restore": {"cluster": "shop", "at": time(at)}});
    assert_eq!(fleet.sources("a", body).await, ["0003+0001[5461-8191]+0002"]);
}

impl Fleet {
    /// Returns the limits of the portions of all shards after some seconds, in MiB.
    async fn portion_limits(&mut self) -> Vec<u64> {
        for _ in 0..8 {
            self.step(true).await;
        }
        let world = self.world().await;
        let limits = world.shards.iter().flat_map(|shard| &shard.portion_bytes_max);
        limits.map(|bytes| bytes / MIB).collect()
    }
}

#[tokio::test]
async fn the_seal_waits_until_all_parents_share_the_ceiling_of_their_child() {
    let mut fleet = Fleet::with_two_shards().await;
    let sizes = |first, second| {
        [
            ("0001".to_owned(), vec![first * MIB]),
            ("0002".to_owned(), vec![second * MIB]),
        ]
    };
    fleet.portions = sizes(200, 8).into();
    let reply = fleet.begin_resharding(1).await;
    while fleet.world().await.shards[0].portion_bytes_max.is_empty() {
        fleet.step(true).await;
    }
    let world = fleet.world().await;
    let follower = (world.members_of(world.shards[1].id)).find(|replica| replica.node != world.shards[1].preferred);
    fleet.busy.insert(follower.unwrap().node.get());
    // The child has 256 MiB, and a margin of 16.
    assert_eq!(fleet.portion_limits().await, [232, 40]);
    assert_eq!(fleet.phase().await, Some(Phase::Loading));
    fleet.portions = sizes(200, 36).into();
    assert_eq!(fleet.portion_limits().await, [218, 54]);
    fleet.busy.clear();
    assert_eq!(fleet.portion_limits().await, [0; 0]);
    assert_eq!(fleet.finish(&reply).await["state"], "SUCCEEDED");
}

#[tokio::test]
async fn what_is_written_before_the_limits_arrive_ends_the_resharding_if_it_is_too_much() {
    let mut fleet = Fleet::with_two_shards().await;
    let reply = fleet.begin_resharding(4).await;
    while fleet.world().await.shards[0].portion_bytes_max.is_empty() {
        fleet.step(true).await;
    }
    // The children have not seen it yet.
    fleet.portions.insert("0002".to_owned(), vec![1, 260 * MIB]);
    assert_eq!(fleet.portion_limits().await, [0; 0]);
    let error = &fleet.finish(&reply).await["error"];
    assert!(
        error["detail"]
            .as_str()
            .unwrap()
            .contains("0006 would use at least 260 MiB"),
        "{error}"
    );
}
