//! Memory limits that change by themselves.

use serde_json::{Value, json};
use tenure_control_model::quota_use;
use tenure_types::{Clock, Quota};
use tenure_wire::control_v1::{ReplicaTraffic, Traffic};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, MIB, PASSWORD, Reply, SHOP};
use crate::text::time;

/// Returns the description of `shop`, with 256 MiB to 3 GiB unless `settings` has others.
fn shop(settings: &Value) -> Value {
    let mut body = json!({"name": "shop", "password": PASSWORD, "tls": false, "mode": "cluster", "replicas": 0,
                          "memory_bytes": 256 * MIB, "memory_bytes_max": 3072 * MIB});
    body.as_object_mut()
        .unwrap()
        .extend(settings.as_object().cloned().unwrap());
    body
}

impl Fleet {
    async fn growing(settings: Value) -> Self {
        let mut fleet = Self::new().await;
        let reply = fleet.put_shop(&settings).await;
        assert_eq!(fleet.finish(&reply).await["state"], "SUCCEEDED");
        fleet
    }

    async fn put_shop(&self, settings: &Value) -> Reply {
        self.send("PUT", SHOP, &self.owner, &[], Some(&shop(settings))).await
    }

    /// Lets the first shard use this much for this long. Returns the limit on the nodes afterwards, in MiB.
    async fn limit_after(&mut self, seconds: usize, used_mib: u64) -> u64 {
        self.used.insert("0001".to_owned(), used_mib * MIB);
        for _ in 0..seconds {
            self.second().await;
        }
        let world = self.world().await;
        let shop = world.clusters.iter().find(|cluster| cluster.name.as_str() == "shop");
        shop.unwrap().spec_of_nodes().memory_bytes / MIB
    }

    /// Returns the messages of the events of a kind, oldest first, without their common beginning.
    async fn messages(&self, kind: &str) -> Vec<String> {
        let events = self.get("/v1/events").await.body;
        let events = events["items"].as_array().unwrap().iter().rev();
        let message = |event: &Value| {
            event["message"]
                .as_str()
                .unwrap()
                .replace("the memory of cluster demo/shop ", "")
        };
        events.filter(|event| event["kind"] == kind).map(message).collect()
    }

    /// Changes `shop`. Returns its lower bound, its limit and its upper bound, in MiB.
    async fn range_after(&mut self, body: Value) -> [Option<u64>; 3] {
        let reply = self.patch(SHOP, &body).await;
        assert_eq!(self.finish(&reply).await["state"], "SUCCEEDED");
        range(&self.get(SHOP).await.body)
    }
}

fn range(cluster: &Value) -> [Option<u64>; 3] {
    ["memory_bytes_min", "memory_bytes", "memory_bytes_max"].map(|name| Some(cluster["spec"][name].as_u64()? / MIB))
}

#[tokio::test]
async fn the_limit_doubles_at_three_quarters_up_to_its_maximum_and_each_step_is_an_event() {
    for policy in ["noeviction", "volatile-lru"] {
        let mut fleet =
            Fleet::growing(json!({"memory_bytes_max": 800 * MIB, "shards": 2, "eviction_policy": policy})).await;
        assert_eq!(fleet.limit_after(3, 191).await, 256);
        assert_eq!(fleet.limit_after(1, 192).await, 512);
        assert!(fleet.world().await.operations.is_empty(), "the tenant can change it");
        assert_eq!(fleet.limit_after(25, 790).await, 800);
        assert_eq!(
            fleet.messages("memory-growing").await,
            [
                "grows from 256 MiB to 512 MiB: shard 0001 needs 192 MiB (75 %)",
                "grows from 512 MiB to 800 MiB: shard 0001 needs 790 MiB (154 %)"
            ]
        );
        let [stuck] = fleet.messages("memory-stuck").await.try_into().unwrap();
        assert!(
            stuck.contains("beyond 800 MiB") && stuck.contains("--memory-max"),
            "{stuck}"
        );
        fleet.patch(SHOP, &json!({"memory_bytes_max": 900 * MIB})).await;
        assert_eq!(fleet.limit_after(1, 790).await, 900);
    }
}

#[tokio::test]
async fn clusters_that_grow_together_stay_within_the_quota() {
    let mut fleet = Fleet::growing(json!({"replicas": 1})).await;
    let other = fleet
        .post(CLUSTERS, &shop(&json!({"name": "other", "replicas": 1})))
        .await;
    fleet.finish(&other).await;
    let quota = async |fleet: &Fleet, mib| {
        fleet
            .patch("/v1/tenants/demo", &json!({"memory_bytes_max": mib * MIB}))
            .await
    };
    quota(&fleet, 1700).await;
    fleet.limit_after(25, 250).await;
    let limits = async |fleet: &Fleet| {
        let mut all = Vec::from_iter(
            fleet
                .world()
                .await
                .clusters
                .iter()
                .map(|cluster| cluster.spec.memory_bytes / MIB),
        );
        all.sort_unstable();
        all
    };
    assert_eq!(limits(&fleet).await, [320, 512]);
    let [stuck] = fleet.messages("memory-stuck").await.try_into().unwrap();
    assert!(stuck.contains("tenure tenant update --memory-max"), "{stuck}");
    quota(&fleet, 4000).await;
    fleet.limit_after(2, 250).await;
    assert_eq!(limits(&fleet).await, [512, 640]);
}

#[tokio::test]
async fn a_shard_takes_the_room_of_its_node_first_and_then_moves() {
    let mut fleet = Fleet::new().await;
    for (name, mib) in [("a", 3000), ("b", 3000), ("c", 3000)] {
        fleet.create(name, 1, 0, mib).await;
    }
    let reply = fleet.put_shop(&json!({"memory_bytes": 700 * MIB})).await;
    fleet.finish(&reply).await;
    fleet.add_node(4, "a").await;
    assert_eq!(fleet.limit_after(3, 600).await, 1050);
    fleet.slow.insert(4);
    assert_eq!(fleet.limit_after(5, 800).await, 1050);

    let cancel = format!("/v1/operations/{}/cancel", fleet.world().await.operations[0].id);
    assert_eq!(fleet.post(&cancel, &json!({})).await.is(), (200, ""));
    assert_eq!(fleet.limit_after(5, 800).await, 1050);
    assert!(
        fleet.world().await.operations.is_empty(),
        "the tenant has time for a change"
    );
    fleet.limit_after(7, 800).await;
    fleet.restart_control();
    fleet.slow.clear();
    assert_eq!(fleet.limit_after(15, 800).await, 2100);
    assert!(fleet.layout().await.ends_with("4*") && fleet.world().await.operations.is_empty());
    assert_eq!(fleet.messages("memory-stuck").await, [""; 0]);
}

#[tokio::test]
async fn the_limit_is_halved_only_after_a_whole_period_of_little_use_and_earlier_moments_keep_theirs() {
    let mut fleet = Fleet::growing(json!({"memory_bytes": 300 * MIB})).await;
    assert_eq!(fleet.limit_after(2, 500).await, 1200);
    let full = time(fleet.clock.wall());
    assert_eq!(fleet.limit_after(35, 360).await, 1200);
    assert_eq!(fleet.limit_after(25, 1).await, 1200);
    assert_eq!(fleet.limit_after(1, 360).await, 1200);
    assert_eq!(fleet.limit_after(25, 1).await, 1200);
    assert_eq!(fleet.limit_after(25, 1).await, 600);
    // Without a primary the size is unknown.
    fleet.slow.extend([1, 2, 3]);
    fleet.dead.extend([1, 2, 3]);
    assert_eq!(fleet.limit_after(3, 1).await, 600);
    fleet.dead.clear();
    assert_eq!(fleet.limit_after(35, 1).await, 600);
    fleet.slow.clear();
    assert_eq!(fleet.limit_after(70, 1).await, 300);
    assert_eq!(fleet.messages("memory-shrinking").await.len(), 2);
    let restored = fleet.restore_as("before", json!({"cluster": "shop", "at": full})).await;
    assert_eq!(
        range(&restored.body["cluster"]),
        [300, 1200, 3072].map(Some),
        "{}",
        restored.text
    );
}

#[tokio::test]
async fn a_cache_grows_only_if_it_is_full_and_misses_a_tenth_of_its_reads() {
    // Used MiB, hits and misses per second, and the limit afterwards.
    for (used, hits, misses, limit) in [
        (256, 910.0, 90.0, 256),
        (256, 0.0, 5.0, 256),
        (230, 0.0, 1000.0, 256),
        (256, 890.0, 110.0, 512),
    ] {
        let mut fleet = Fleet::growing(json!({"eviction_policy": "allkeys-lru"})).await;
        for _ in 0..6 {
            let view = fleet.shared.view(std::time::Duration::ZERO).await.unwrap();
            let replicas = vec![ReplicaTraffic {
                stream: view.shards[0].stream.to_bits(),
                hits_per_second: hits,
                misses_per_second: misses,
                ..ReplicaTraffic::default()
            }];
            let node = view.replicas[0].node.get();
            fleet.shared.history.receive(view.now, Traffic { node, replicas });
            fleet.shared.history.sample(&view);
            fleet.limit_after(1, used).await;
        }
        assert_eq!(fleet.limit_after(0, used).await, limit, "{used} MiB, {misses} misses");
    }
}

#[tokio::test]
async fn requests_set_the_bounds_and_keep_the_limit_that_has_grown() {
    let mut fleet = Fleet::growing(json!({})).await;
    assert_eq!(fleet.limit_after(2, 400).await, 1024);
    let etag = fleet.get(SHOP).await.body["etag"].clone();
    let again = fleet.put_shop(&json!({})).await;
    assert_eq!((again.is(), &again.body["cluster"]["etag"]), ((200, ""), &etag));
    for (body, code) in [
        (json!({"memory_bytes": 4096 * MIB}), "invalid"),
        (json!({"memory_bytes_max": 255 * MIB}), "invalid"),
        (json!({"memory_bytes_max": 300 * MIB}), "memory-in-use"),
        (json!({"request_bytes_max": 65 * MIB}), "invalid"),
    ] {
        assert_eq!(fleet.patch(SHOP, &body).await.code(), code, "{body}");
    }
    for (body, expected) in [
        (json!({"memory_bytes": 128 * MIB}), [128, 1024, 3072]),
        (json!({"memory_bytes_max": 900 * MIB}), [128, 900, 900]),
        (
            json!({"memory_bytes": 950 * MIB, "memory_bytes_max": 2000 * MIB}),
            [950, 950, 2000],
        ),
        (json!({"memory_bytes": 128 * MIB}), [128, 950, 2000]),
    ] {
        assert_eq!(fleet.range_after(body).await, expected.map(Some));
    }
    fleet.report_snapshotter().await;
    let planned = async |method, path: &str, body| {
        let path = format!("{path}?dry_run=true");
        fleet.send(method, &path, &fleet.owner, &[], Some(&body)).await
    };
    let split = planned("PATCH", SHOP, json!({"shards": 2})).await;
    assert_eq!(range(&split.body["cluster"]["resharding"]), [128, 475, 2000].map(Some));
    let fork = |max: u64| shop(&json!({"name": "fork", "restore": {"cluster": "shop"}, "memory_bytes_max": max * MIB}));
    let forked = planned("POST", CLUSTERS, fork(1000)).await;
    assert_eq!(
        range(&forked.body["cluster"]),
        [256, 950, 1000].map(Some),
        "{}",
        forked.text
    );
    for max in [0, 900] {
        let refused = planned("POST", CLUSTERS, fork(max)).await.text;
        assert!(refused.contains("at least 950 MiB"), "{refused}");
    }
    assert_eq!(
        fleet.range_after(json!({"memory_bytes_max": 0})).await,
        [None, Some(950), None]
    );
    assert_eq!(fleet.limit_after(3, 950).await, 950);
}

#[tokio::test]
async fn the_limit_grows_in_every_phase_of_a_resharding() {
    let mut fleet = Fleet::growing(json!({})).await;
    let reply = fleet.begin_resharding(2).await;
    assert_eq!(fleet.limit_after(1, 200).await, 512);
    fleet.until_saving().await;
    assert_eq!(fleet.limit_after(1, 0).await, 256);
    fleet.used.insert("0003".to_owned(), 200 * MIB);
    assert_eq!(fleet.limit_after(3, 0).await, 512);
    assert_eq!(
        fleet.operation(&reply).await["state"],
        "RUNNING",
        "it waits for snapshots"
    );
}

impl Fleet {
    async fn quota_used_mib(&self) -> u64 {
        let world = self.world().await;
        quota_use(&world, &[], &world.tenants[0], Quota::Memory).used / MIB
    }
}

#[tokio::test]
async fn the_old_limit_counts_until_every_replica_has_confirmed_the_lower_one() {
    for busy in [1, 2] {
        let mut fleet = Fleet::new().await;
        fleet.create("shop", 1, 2, 1024).await;
        fleet.busy.insert(busy);
        let reply = fleet.patch(SHOP, &json!({"memory_bytes": 256 * MIB})).await;
        let waiting = format!("shard 0001 uses 500 bytes of 256 MiB on data-{busy}");
        assert_eq!(fleet.detail_after(5, &reply).await, waiting);
        assert_eq!(fleet.quota_used_mib().await, 3 * 1024);
        fleet.busy.clear();
        assert_eq!(fleet.finish(&reply).await["state"], "SUCCEEDED");
        assert_eq!(fleet.quota_used_mib().await, 3 * 256);
    }
}

#[tokio::test]
async fn keys_that_are_written_while_the_limit_is_lowered_keep_the_old_one() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, 0, 1024).await;
    let before = fleet.get(SHOP).await.body;
    let reply = fleet.patch(SHOP, &json!({"memory_bytes": MIB})).await;
    assert_eq!(fleet.limit_after(3, 900).await, 1024);
    assert_eq!(fleet.finish(&reply).await["error"]["code"], "memory-in-use");
    assert_eq!(fleet.get(SHOP).await.body["spec"], before["spec"]);
}

#[tokio::test]
async fn replicas_that_come_with_a_lower_limit_need_the_quota_for_the_old_one() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, 0, 1024).await;
    let quota = json!({"memory_bytes_max": 1024 * MIB});
    fleet.patch("/v1/tenants/demo", &quota).await;
    let both = json!({"memory_bytes": 256 * MIB, "replicas": 2});
    assert_eq!(fleet.patch(SHOP, &both).await.code(), "quota-exceeded");
}

#[tokio::test]
async fn surplus_replicas_count_for_the_quota_until_they_are_removed() {
    let mut fleet = Fleet::new().await;
    fleet.create("shop", 1, 2, 1024).await;
    let quota = json!({"memory_bytes_max": 3 * 1024 * MIB});
    fleet.patch("/v1/tenants/demo", &quota).await;
    let alone = |mib| json!({"memory_bytes": mib * MIB, "replicas": 0});
    assert_eq!(fleet.patch(SHOP, &alone(2048)).await.code(), "quota-exceeded");
    fleet.busy.insert(1);
    let reply = fleet.patch(SHOP, &alone(256)).await;
    fleet.detail_after(5, &reply).await;
    assert_eq!(fleet.quota_used_mib().await, 3 * 1024);
    fleet.busy.clear();
    assert_eq!(fleet.finish(&reply).await["state"], "SUCCEEDED");
    assert_eq!(fleet.quota_used_mib().await, 256);
}

#[tokio::test]
async fn leaving_replicas_count_for_the_quota_until_they_are_removed() {
    let mut fleet = Fleet::growing(json!({"mode": "standalone", "replicas": 2})).await;
    let quota = json!({"memory_bytes_max": 3 * 256 * MIB});
    fleet.patch("/v1/tenants/demo", &quota).await;
    fleet.busy.extend([1, 2, 3]);
    let reply = fleet.patch(SHOP, &json!({"replicas": 0})).await;
    fleet.cancel(&reply).await;
    fleet.second().await;
    assert_eq!(fleet.quota_used_mib().await, 3 * 256);
    let larger = json!({"memory_bytes": 512 * MIB});
    assert_eq!(fleet.patch(SHOP, &larger).await.code(), "quota-exceeded");
    fleet.busy.clear();
    fleet.limit_after(3, 1).await;
    assert_eq!(fleet.quota_used_mib().await, 256);
}

#[tokio::test]
async fn a_step_down_is_taken_back_if_the_shard_fills_meanwhile_and_refuses_no_change() {
    for is_changed in [false, true] {
        let mut fleet = Fleet::growing(json!({})).await;
        assert_eq!(fleet.limit_after(3, 500).await, 1024);
        fleet.limit_after(1, 1).await;
        fleet.busy.extend([1, 2, 3]);
        while !fleet.world().await.clusters[0].awaits_lowering() {
            fleet.second().await;
        }
        assert_eq!(
            (fleet.limit_after(3, 1).await, fleet.quota_used_mib().await),
            (1024, 1024)
        );
        let change = json!({"restore_window_seconds": 0});
        let reply = is_changed.then(|| fleet.patch(SHOP, &change));
        let reply = futures::future::OptionFuture::from(reply).await;
        fleet.busy.clear();
        assert_eq!(
            fleet.limit_after(3, if is_changed { 1 } else { 700 }).await,
            if is_changed { 512 } else { 1024 }
        );
        assert!(!fleet.world().await.clusters[0].awaits_lowering());
        if let Some(reply) = reply {
            assert_eq!(fleet.finish(&reply).await["state"], "SUCCEEDED");
        }
    }
}
