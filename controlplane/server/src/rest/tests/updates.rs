//! Changes of clusters, by `PATCH` and by `PUT`.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{NodeReport, Role, Snapshotter, Standing, Write};
use tenure_types::{Clock, NodeId};

use super::platform::{CLUSTERS, MIB, PASSWORD, Reply, SHOP, TestPlatform};
use crate::settings::hash;
use crate::testing::refusal;
use crate::text::time;

impl TestPlatform {
    /// Changes `shop`, and lets the operation end. Returns the cluster.
    pub(super) async fn update(&self, body: Value) -> Value {
        let reply = self.patch(SHOP, &body).await;
        assert_eq!(reply.is(), (202, ""), "{}", reply.text);
        self.report_all(NodeId::new(1)).await;
        // A lower limit takes two rounds.
        if self.drive().await.is_some() {
            self.report_all(NodeId::new(1)).await;
        }
        assert_eq!(self.drive().await, None);
        reply.body["cluster"].clone()
    }

    async fn put_cluster(&self, body: &Value) -> Reply {
        let path = format!("{CLUSTERS}/{}", body["name"].as_str().unwrap());
        self.send("PUT", &path, &self.owner, &[], Some(body)).await
    }

    async fn report_used(&self, bytes: u64) {
        self.change_report(NodeId::new(1), |report| report.replicas[0].memory_bytes = bytes)
            .await;
    }

    async fn members(&self) -> Vec<u64> {
        let world = self.world().await;
        Vec::from_iter(world.members_of(world.shards[0].id).map(|replica| replica.node.get()))
    }
}

#[tokio::test]
async fn a_change_keeps_the_url_and_the_other_settings() {
    let platform = TestPlatform::with_shop().await;
    let mut expected = platform.get(SHOP).await.body;
    let changes = json!({"memory_bytes": 2048 * MIB, "replicas": 2, "eviction_policy": "allkeys-lru", "mode": "cluster",
                         "request_bytes_max": 64 * MIB, "restore_window_seconds": 0, "archive_bytes_max": MIB});
    for (name, value) in changes.as_object().unwrap() {
        let cluster = platform.update(json!({name: value})).await;
        expected["spec"][name] = value.clone();
        assert_eq!(
            (&cluster["spec"], &cluster["url"]),
            (&expected["spec"], &expected["url"])
        );
    }
    let events = platform.get("/v1/events").await.text;
    assert!(
        events.contains("cluster demo/shop changes: replicas from 1 to 2\""),
        "{events}"
    );
    let again = platform.patch(SHOP, &changes).await;
    assert_eq!((again.is(), again.body.get("operation")), ((200, ""), None));
}

#[tokio::test]
async fn a_change_that_cannot_work_is_refused_with_its_figures_and_changes_nothing() {
    let platform = TestPlatform::with_shop().await;
    platform.report_used(100 * MIB + MIB / 2).await;
    let (shop, snapshotter) = (
        platform.world().await.clusters[0].id,
        platform.world().await.snapshotters[0].clone(),
    );
    platform.put(Write::PutSlotsCrossed(shop, platform.clock.wall())).await;
    let memory_bytes = Some(24 << 30);
    platform
        .put(Write::PutSnapshotter(Snapshotter {
            memory_bytes,
            ..snapshotter
        }))
        .await;
    let cases = [
        (
            json!({"memory_bytes": 64 * MIB}),
            "memory-in-use",
            "shard 0001 uses 100.5 MiB, which is more than 64 MiB, and noeviction",
        ),
        (
            json!({"memory_bytes": MIB, "eviction_policy": "volatile-lru"}),
            "memory-in-use",
            "only keys with an expiry",
        ),
        (
            json!({"memory_bytes": 5120 * MIB}),
            "no-capacity",
            "data-2 lacks 1 GiB for shards of 5 GiB, and shard 0001 cannot move",
        ),
        (
            json!({"memory_bytes": 17 * 1024 * MIB}),
            "no-capacity",
            "the snapshotter has room for shards of at most 16 GiB",
        ),
        (
            json!({"memory_bytes": 33 * 1024 * MIB}),
            "quota-exceeded",
            "its quota memory_bytes_max is 64 GiB",
        ),
        (
            json!({"replicas": 3}),
            "no-capacity",
            "3 replicas and the primary need 4 nodes, but the platform has 3",
        ),
        (json!({"mode": "cluster"}), "slots-crossed", "CROSSSLOT"),
        (
            json!({"request_bytes_max": 65 * MIB}),
            "invalid",
            "at most 64 MiB (67108864 bytes)",
        ),
        (
            json!({"eviction_policy": "plugin:none@1.0.0"}),
            "not-found",
            "none@1.0.0",
        ),
        (json!({"tls": false}), "invalid", "/tls: cannot be changed"),
        (
            json!({"own_port": false, "shards": 0}),
            "invalid",
            "the other value; /shards: ",
        ),
    ];
    let before = platform.world().await;
    for (mut body, code, detail) in cases {
        body["tags"] = json!({"team": "checkout"});
        for query in ["", "?dry_run=true"] {
            let reply = platform.patch(&format!("{SHOP}{query}"), &body).await;
            assert!(
                reply.code() == code && reply.text.contains(detail),
                "{body}: {}",
                reply.text
            );
        }
    }
    let planned = platform
        .patch(
            &format!("{SHOP}?dry_run=true&force=true"),
            &json!({"replicas": 2, "mode": "cluster"}),
        )
        .await;
    assert_eq!(
        (planned.is(), &planned.body["shards"][0]["replicas"][2]["node"]),
        ((200, ""), &json!("data-3"))
    );
    assert_eq!(platform.world().await, before);

    platform.advance(Duration::from_secs(7 * 24 * 3600), &[1, 2, 3]).await;
    platform.update(json!({"mode": "cluster"})).await;
}

#[tokio::test]
async fn the_operation_waits_for_evictions_then_for_nodes_then_for_replicas() {
    let platform = TestPlatform::with_shop().await;
    platform.report_used(100 * MIB).await;
    platform.advance(Duration::from_millis(1), &[]).await;
    let body = json!({"memory_bytes": 16 * MIB, "eviction_policy": "allkeys-lru", "replicas": 2});
    let reply = platform.patch(SHOP, &body).await;
    assert_eq!(
        reply.body["cluster"]["spec"]["request_bytes_max"],
        16 * MIB,
        "{}",
        reply.text
    );
    let waits = async || platform.drive().await.unwrap_or_default();
    platform.report_all(NodeId::new(1)).await;
    let evicting = |report: &mut NodeReport| {
        (report.replicas[0].memory_bytes, report.replicas[0].limit_bytes) = (20 * MIB, Some(20 * MIB));
    };
    platform.change_report(NodeId::new(1), evicting).await;
    assert_eq!(waits().await, "free memory: shard 0001 uses 20 MiB of 16 MiB on data-1");
    // As a node of 0.1.0, which confirms nothing.
    platform.report_all(NodeId::new(1)).await;
    platform.drive().await;
    assert_eq!(
        waits().await,
        "apply on nodes: 0 of 3 nodes have it; waiting for data-1"
    );
    assert_eq!(
        platform.patch(SHOP, &json!({"replicas": 1})).await.code(),
        "operation-in-progress"
    );
    assert_eq!(
        platform.patch(SHOP, &body).await.body["operation"]["id"],
        reply.body["operation"]["id"]
    );

    platform.report_all(NodeId::new(1)).await;
    platform
        .change_report(NodeId::new(2), |report| report.applied_generation -= 1)
        .await;
    assert_eq!(
        waits().await,
        "apply on nodes: 2 of 3 nodes have it; waiting for data-2"
    );
    let refusal = refusal(None, "its thread is busy");
    platform.report_all(NodeId::new(1)).await;
    platform
        .change_report(NodeId::new(2), |report| report.refusals.push(refusal))
        .await;
    assert_eq!(
        waits().await,
        "apply on nodes: 2 of 3 nodes have it; data-2 failed: its thread is busy"
    );

    platform.report_all(NodeId::new(1)).await;
    platform
        .change_report(NodeId::new(3), |report| report.replicas[0].standing = Standing::Loading)
        .await;
    assert_eq!(waits().await, "start replicas: data-3 does not follow shard 0001 yet");
    // Loading has no timeout, even if nodes are silent meanwhile.
    platform.advance(Duration::from_secs(3600), &[]).await;
    assert_eq!(
        waits().await,
        "start replicas: data-3, which should host shard 0001, is not responding"
    );
    platform.advance(Duration::ZERO, &[1, 2, 3]).await;
    platform.report_all(NodeId::new(1)).await;
    assert_eq!(waits().await, "");
    let operation = platform.get(reply.header("location")).await;
    assert_eq!(operation.body["state"], "SUCCEEDED");
}

#[tokio::test]
async fn fewer_replicas_keep_the_primary_and_those_that_follow() {
    // Primary, node that is still loading, number of replicas, remaining nodes.
    let cases: [(_, _, _, &[u64]); 4] = [
        (1, 0, 1, &[1, 2]),
        (3, 0, 1, &[1, 3]),
        (1, 2, 1, &[1, 3]),
        (3, 3, 0, &[3]),
    ];
    for (primary, loading, replicas, remaining) in cases {
        let platform = TestPlatform::with_shop().await;
        platform.advance(Duration::from_millis(1), &[]).await;
        platform.update(json!({"replicas": 2})).await;
        platform.patch(SHOP, &json!({"replicas": replicas})).await;
        // Node 1 was the primary at the request, but may be dead.
        platform.drive().await;
        assert_eq!(platform.members().await, [1, 2, 3]);
        platform.report_all(NodeId::new(primary)).await;
        if loading > 0 {
            platform
                .change_report(NodeId::new(loading), |report| {
                    report.replicas[0].standing = Standing::Loading
                })
                .await;
        }
        assert_eq!(platform.drive().await.unwrap(), "stop replicas: starting");
        assert_eq!(platform.members().await, remaining);
        assert!(remaining.contains(&platform.world().await.shards[0].preferred.get()));
    }
}

#[tokio::test]
async fn surplus_replicas_are_removed_however_the_operation_ends() {
    for is_cancelled in [true, false] {
        let platform = TestPlatform::with_shop().await;
        let reply = platform.patch(SHOP, &json!({"replicas": 0})).await;
        if is_cancelled {
            platform
                .post(&format!("{}/cancel", reply.header("location")), &json!({}))
                .await;
        }
        platform.advance(Duration::from_secs(61), &[1, 2]).await;
        assert_eq!((platform.drive().await, platform.members().await), (None, vec![1]));
    }
}

#[tokio::test]
async fn a_moment_from_before_the_memory_was_lowered_is_restored_with_the_memory_of_that_time() {
    let platform = TestPlatform::with_shop().await;
    let moment = async || {
        platform.advance(Duration::from_secs(1), &[1, 2, 3]).await;
        let at = time(platform.clock.wall());
        platform.advance(Duration::from_secs(1), &[1, 2, 3]).await;
        at
    };
    let before = moment().await;
    platform.update(json!({"memory_bytes": 128 * MIB})).await;
    platform.report_used(100 * MIB).await;
    platform
        .patch(
            SHOP,
            &json!({"memory_bytes": 2 * MIB, "eviction_policy": "allkeys-lru"}),
        )
        .await;
    let evicting = moment().await;
    platform.report_all(NodeId::new(1)).await;
    platform.drive().await;
    platform.report_all(NodeId::new(1)).await;
    assert_eq!(platform.drive().await, None);
    for (name, at, memory) in [("a", before, 256), ("b", evicting, 256), ("c", moment().await, 2)] {
        let reply = platform.restore_as(name, json!({"cluster": "shop", "at": at})).await;
        assert_eq!(
            reply.body["cluster"]["spec"]["memory_bytes"],
            memory * MIB,
            "{name}: {}",
            reply.text
        );
    }
    // Restores that have failed don't keep their source.
    assert_eq!(platform.delete(SHOP).await.code(), "in-use");
    platform.finish().await;
    let refused = platform.patch(&format!("{CLUSTERS}/a"), &json!({"replicas": 2})).await;
    refused.assert_contains("its creation has failed");
    assert_eq!(platform.delete(SHOP).await.is(), (202, ""));
}

#[tokio::test]
async fn keys_that_are_not_evicted_yet_count_for_the_node_and_for_the_quota() {
    let platform = TestPlatform::with_shop().await;
    platform.update(json!({"memory_bytes": MIB})).await;
    platform.report_used(3000 * MIB).await;
    let other = json!({"name": "other", "password": PASSWORD, "memory_bytes": 2048 * MIB, "replicas": 2});
    assert_eq!(platform.post(CLUSTERS, &other).await.why(), ("no-capacity", ""));
    platform
        .patch("/v1/tenants/demo", &json!({"memory_bytes_max": 8192 * MIB}))
        .await;
    assert_eq!(platform.post(CLUSTERS, &other).await.code(), "quota-exceeded");
    platform.report_used(MIB).await;
    assert_eq!(platform.post(CLUSTERS, &other).await.is(), (202, ""));
}

#[tokio::test]
async fn a_tenant_above_its_limits_can_shrink_but_not_grow() {
    let platform = TestPlatform::with_shop().await;
    let token = platform
        .key(Some(platform.world().await.tenants[0].id), Role::Admin)
        .await;
    let patch = async |body| {
        let reply = platform.send("PATCH", SHOP, &token, &[], Some(&body)).await;
        platform.finish().await;
        reply.status.as_u16()
    };
    // An archive that was allowed for more memory is not kept.
    assert_eq!(patch(json!({"archive_bytes_max": 25_600 * MIB})).await, 202);
    assert_eq!(patch(json!({"memory_bytes": 128 * MIB})).await, 403);
    platform.update(json!({"archive_bytes_max": 1_u64 << 40})).await;
    platform
        .patch("/v1/tenants/demo", &json!({"memory_bytes_max": MIB}))
        .await;
    assert_eq!(patch(json!({"memory_bytes": 128 * MIB})).await, 202);
    assert_eq!(patch(json!({"memory_bytes": 129 * MIB})).await, 409);
    assert_eq!(patch(json!({"archive_bytes_max": 1_u64 << 41})).await, 403);
}

#[tokio::test]
async fn tags_are_merged_select_clusters_and_need_no_operation() {
    let platform = TestPlatform::with_shop().await;
    let other = json!({"name": "other", "password": PASSWORD, "tags": {"team": "search"}});
    platform.post(CLUSTERS, &other).await;
    platform
        .patch(SHOP, &json!({"tags": {"team": "a=b", "env": "prod", "old": ""}}))
        .await;
    let reply = platform
        .patch(SHOP, &json!({"tags": {"old": null, "never": null, "env": "test"}}))
        .await;
    assert_eq!(
        (reply.is(), &reply.body["cluster"]["tags"]),
        ((200, ""), &json!({"team": "a=b", "env": "test"}))
    );
    for (tag, names) in [
        ("team", "other shop"),
        ("team=a=b", "shop"),
        ("env=prod", ""),
        ("old", ""),
    ] {
        let list = platform.get(&format!("{CLUSTERS}?tag={tag}")).await.body;
        let found = list["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|cluster| cluster["name"].as_str().unwrap());
        assert_eq!(Vec::from_iter(found).join(" "), names, "{tag}");
    }
    let many = Value::from_iter((0..49).map(|number| (number.to_string(), "")));
    for tags in [
        many,
        json!({"a b": ""}),
        json!({"": ""}),
        json!({"a": 1}),
        json!({"a": "\n"}),
        json!({"a": "x".repeat(256)}),
    ] {
        assert_eq!(
            platform.patch(SHOP, &json!({"tags": tags})).await.code(),
            "invalid",
            "{tags}"
        );
    }
}

#[tokio::test]
async fn a_put_can_be_repeated_and_converges() {
    let platform = TestPlatform::with_demo().await;
    let first = json!({"name": "shop", "password": PASSWORD, "memory_bytes": 1024 * MIB, "eviction_policy": "allkeys-lfu",
                       "mode": "cluster", "replicas": 2, "tags": {"env": "prod"}, "deletion_protection": true});
    let (one, two) = tokio::join!(platform.put_cluster(&first), platform.put_cluster(&first));
    assert_eq!((one.is(), two.is()), ((202, ""), (202, "")), "{}", two.text);
    assert_eq!(one.body["operation"]["id"], two.body["operation"]["id"]);
    platform.finish().await;
    assert_eq!(platform.put_cluster(&first).await.code(), "not-active");
    platform
        .put_shop(|shop| shop.state = tenure_control_model::ClusterState::Active)
        .await;

    // Whatever the cluster was before, it ends like a new one with the same body.
    let plain = json!({"name": "shop", "password": "another-password-16"});
    for body in [&first, &plain, &first, &plain] {
        platform.report_all(NodeId::new(1)).await;
        let reply = platform.put_cluster(body).await;
        assert!(reply.status.is_success(), "{}", reply.text);
        platform.report_all(NodeId::new(1)).await;
        platform.drive().await;
        platform.finish().await;
        let before = platform.world().await;
        assert_eq!(platform.put_cluster(body).await.is(), (200, ""));
        assert_eq!(platform.world().await, before);
        assert_eq!(
            before.clusters[0].users[0].passwords.items(),
            [hash(body["password"].as_str().unwrap())]
        );
        let mut fresh = body.clone();
        fresh["name"] = json!("fresh");
        let fresh = platform.post(&format!("{CLUSTERS}?dry_run=true"), &fresh).await.body;
        for field in ["spec", "tags", "deletion_protection"] {
            assert_eq!(reply.body["cluster"][field], fresh["cluster"][field]);
        }
        // As the reconciler does.
        for left in before
            .replicas
            .iter()
            .filter(|replica| replica.state == tenure_control_model::ReplicaState::Leaving)
        {
            platform
                .put(Write::DeleteReplica(left.shard, left.node, left.revision))
                .await;
        }
    }
}

#[tokio::test]
async fn a_put_refuses_what_cannot_be_changed_and_keeps_what_a_source_gave() {
    let platform = TestPlatform::with_shop().await;
    for (field, value) in [("tls", json!(false)), ("name", json!("other"))] {
        let mut body = json!({"name": "shop", "password": PASSWORD});
        body[field] = value;
        let reply = platform.send("PUT", SHOP, &platform.owner, &[], Some(&body)).await;
        assert_eq!(reply.body["errors"][0]["field"], format!("/{field}"), "{}", reply.text);
    }
    for (name, header) in [
        ("shop", ("if-match", "\"77\"")),
        ("absent", ("if-match", "*")),
        ("shop", ("if-none-match", "*")),
    ] {
        let (path, body) = (
            format!("{CLUSTERS}/{name}"),
            json!({"name": name, "password": PASSWORD}),
        );
        let reply = platform
            .send("PUT", &path, &platform.owner, &[header], Some(&body))
            .await;
        assert_eq!(reply.code(), "precondition-failed");
    }
    platform
        .update(json!({"memory_bytes": 512 * MIB, "eviction_policy": "allkeys-lru"}))
        .await;
    let restored = json!({"name": "shop", "password": PASSWORD, "restore": {"cluster": "long-gone"}});
    assert_eq!(platform.put_cluster(&restored).await.is(), (200, ""));
}

#[tokio::test]
async fn a_longer_restore_window_is_not_reported_as_short() {
    let platform = TestPlatform::with_shop().await;
    platform.advance(Duration::from_secs(3 * 86_400), &[1, 2, 3]).await;
    let shard = platform.world().await.shards[0].clone();
    platform.save(&shard, &[(5, 86_500), (9, 10)]).await;
    let mut saved = platform.world().await.saved[0].clone();
    saved.is_truncated = true;
    platform.put(Write::PutSaved(saved, Vec::new())).await;
    let cluster = platform.update(json!({"restore_window_seconds": 7 * 86_400})).await;
    assert!(cluster["conditions"].to_string().contains("ArchiveFits"), "{cluster}");
}
