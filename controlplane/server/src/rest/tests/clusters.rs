//! Creation and deletion of clusters.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use sha2::{Digest, Sha256};
use tenure_control_model::{
    Change, ClusterId, ClusterState, Expect, OperationState, PortRange, ReplicaState, StepState, World, Write,
};
use tenure_control_store::{Counter, Store};
use tenure_types::{GroupId, StreamId, TenantId};

use super::platform::{CLUSTERS, PASSWORD, SHOP, TestPlatform};
use super::store::{Fate, is_audit};
use crate::testing::ALL_ROWS;
use crate::{Clients, Options};

#[tokio::test]
async fn a_cluster_is_placed_at_once_and_started_by_an_operation() {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "shop", "shards": 3, "replicas": 2, "memory_bytes": 1_048_576,
                      "eviction_policy": "allkeys-lru", "tls": true, "password": PASSWORD});
    let created = platform.post(CLUSTERS, &body).await;
    assert_eq!(created.status, 202, "{}", created.text);
    let operation = created.body["operation"]["id"].as_str().unwrap();
    assert_eq!(created.header("location"), format!("/v1/operations/{operation}"));
    assert_eq!(created.body["cluster"]["operation"], operation);
    assert_eq!(created.body["operation"]["target"], "demo/shop");
    assert_eq!(created.body["operation"]["progress_percent"], 33);
    assert_eq!(created.body["cluster"]["state"], "CREATING");
    assert_eq!(
        created.body["cluster"]["ca_pem"],
        crate::ca_pem(
            &platform.world().await,
            &Default::default(),
            &[tenure_control_model::Purpose::Clients]
        )
    );
    assert_eq!(created.body["cluster"]["endpoints"].as_array().unwrap().len(), 9);
    assert!(!created.text.contains(PASSWORD));

    let world = platform.world().await;
    let cluster = &world.clusters[0];
    assert_eq!(
        (cluster.state, cluster.certificate.is_none()),
        (ClusterState::Creating, true)
    );
    let hash: [u8; 32] = Sha256::digest(PASSWORD).into();
    assert_eq!(
        (cluster.users[0].name.as_str(), cluster.users[0].passwords.items()),
        ("default", [hash].as_slice())
    );
    assert_eq!((world.shards.len(), world.replicas.len()), (3, 9));
    let streams: BTreeSet<_> = world.shards.iter().map(|shard| shard.stream.number()).collect();
    assert_eq!(streams, BTreeSet::from([1, 2, 3]));
    let preferred: BTreeSet<_> = world.shards.iter().map(|shard| shard.preferred).collect();
    assert_eq!(preferred.len(), 3, "each node is to be primary of one");
    let steps = &world.operations[0].steps;
    let states: Vec<_> = steps.iter().map(|step| (step.name.as_str(), step.state)).collect();
    let expected = [
        ("place shards", StepState::Done),
        ("start replicas", StepState::Pending),
        ("elect primaries", StepState::Pending),
    ];
    assert_eq!(states, expected);

    // The response has the same content as a later read.
    let read = platform.get(SHOP).await;
    assert_eq!(read.body, created.body["cluster"]);
    assert_eq!(read.header("etag"), "\"1\"");
    let shards = platform.get(&format!("{SHOP}/shards")).await;
    assert_eq!(shards.body["items"], created.body["shards"]);
    let events = platform.get("/v1/events?tenant=demo&cluster=shop").await;
    assert_eq!(events.body["items"][0]["kind"], "cluster-created");
}

#[tokio::test]
async fn several_shards_need_cluster_mode_and_one_may_have_it() {
    let platform = TestPlatform::with_demo().await;
    let path = format!("{CLUSTERS}?dry_run=true");
    for (shards, mode, expected) in [
        (2, None, Some("cluster")),
        (1, Some("cluster"), Some("cluster")),
        (2, Some("standalone"), None),
        (1, Some("sentinel"), None),
    ] {
        let body = json!({"name": "shop", "password": PASSWORD, "shards": shards, "mode": mode});
        let reply = platform.post(&path, &body).await;
        assert_eq!(
            reply.body["cluster"]["spec"]["mode"].as_str(),
            expected,
            "{}",
            reply.text
        );
        assert_eq!(reply.text.contains("/mode"), expected.is_none(), "{}", reply.text);
    }
}

#[tokio::test]
async fn absent_fields_have_defaults() {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "shop", "password": PASSWORD, "shards": null});
    let created = platform.post(CLUSTERS, &body).await;
    let spec = json!({"shards": 1, "mode": "standalone", "replicas": 1, "memory_bytes": 268_435_456, "request_bytes_max": 33_554_432,
               "eviction_policy": "noeviction", "tls": true, "restore_window_seconds": 86_400, "connections_max": 10_000});
    assert_eq!(created.body["cluster"]["spec"], spec);
    // A quarter of a small shard and an eighth of a large one, within the limits.
    for (memory_bytes, request_bytes_max) in [
        (1 << 20, 1 << 20),
        (1 << 24, 1 << 23),
        (1 << 26, 1 << 24),
        (1 << 28, 1 << 25),
        (1 << 30, 1 << 27),
    ] {
        let body = json!({"name": "other", "password": PASSWORD, "memory_bytes": memory_bytes, "replicas": 0});
        let created = platform.post(&format!("{CLUSTERS}?dry_run=true"), &body).await;
        assert_eq!(
            created.body["cluster"]["spec"]["request_bytes_max"], request_bytes_max,
            "{}",
            created.text
        );
    }
    let body = json!({"name": "plain", "password": PASSWORD, "tls": false});
    assert!(
        platform.post(CLUSTERS, &body).await.body["cluster"]
            .get("ca_pem")
            .is_none()
    );
}

#[tokio::test]
async fn a_dry_run_shows_the_placement_and_changes_nothing() {
    let platform = TestPlatform::with_demo().await;
    let before = platform.world().await;
    let body = json!({"name": "shop", "shards": 2, "password": PASSWORD});
    let headers = [("idempotency-key", "one")];
    for _ in 0..2 {
        let path = format!("{CLUSTERS}?dry_run=true");
        let would_be = platform.post_with(&path, &headers, &body).await;
        assert_eq!(
            (would_be.status.as_u16(), would_be.header("location")),
            (200, ""),
            "{}",
            would_be.text
        );
        assert!(would_be.body.get("operation").is_none());
        let why = &would_be.body["shards"][1]["replicas"][0]["why"];
        assert!(why.as_str().unwrap().len() > 10, "{why}");
        assert_eq!(would_be.header("idempotent-replay"), "");
    }
    assert_eq!(platform.world().await, before);
    let created = platform.post(CLUSTERS, &body).await;
    assert_eq!(
        created.body["shards"][0]["stream"], "stream-0-1",
        "a dry run uses no stream numbers"
    );
}

#[tokio::test]
async fn a_name_is_taken_until_its_cluster_is_deleted() {
    let platform = TestPlatform::with_demo().await;
    platform.tenant("other").await;
    let body = json!({"name": "shop", "password": PASSWORD});
    assert_eq!(platform.post(CLUSTERS, &body).await.status, 202);
    assert_eq!(platform.post(CLUSTERS, &body).await.is(), (409, "already-exists"));
    assert_eq!(platform.post("/v1/tenants/other/clusters", &body).await.status, 202);
    assert_eq!(platform.delete(SHOP).await.status, 202);
    let refused = platform.post(CLUSTERS, &body).await;
    assert_eq!(refused.why(), ("already-exists", "being-deleted"));
    refused.assert_contains("still being deleted");
}

#[tokio::test]
async fn a_new_cluster_gets_only_streams_that_the_log_does_not_know() {
    let platform = TestPlatform::with_demo().await;
    // As if the database were an older copy, from before another cluster.
    for number in 1..=3 {
        let create = tenure_log::Create {
            stream: StreamId::new(GroupId::new(0), number),
            tenant: TenantId::new(1),
            restore_window: false,
        };
        platform.shared.log.create(create).await.unwrap();
    }
    let body = json!({"name": "shop", "shards": 2, "password": PASSWORD});
    assert_eq!(platform.post(CLUSTERS, &body).await.status, 202);
    let streams: Vec<u32> = platform
        .world()
        .await
        .shards
        .iter()
        .map(|shard| shard.stream.number())
        .collect();
    assert_eq!(streams, [5, 6]);
}

#[tokio::test]
async fn without_capacity_no_cluster_is_created() {
    let platform = TestPlatform::with_demo().await;
    let before = platform.world().await;
    let too_many = json!({"name": "shop", "replicas": 3, "password": PASSWORD});
    let refused = platform.post(CLUSTERS, &too_many).await;
    assert_eq!(refused.is(), (507, "no-capacity"));
    assert!(
        refused.body["detail"].as_str().unwrap().contains('4'),
        "{}",
        refused.text
    );
    // Silent nodes have no capacity.
    platform.advance(Duration::from_secs(60), &[1]).await;
    assert_eq!(platform.post_cluster("shop").await.is(), (507, "no-capacity"));
    let after = platform.world().await;
    assert_eq!((after.clusters, after.operations), Default::default());
    assert_eq!(after.generation, before.generation);
}

/// Creates a control plane with two ports for clients.
async fn with_two_ports(shared_port: Option<u16>) -> TestPlatform {
    let ports = PortRange {
        first: 20_000,
        last: 20_001,
    };
    let platform = TestPlatform::with(Options {
        requests_per_second: 1_000_000,
        clients: Clients {
            host: Some("redis.example.com".to_owned()),
            ports: vec![ports],
            shared_port,
            domain: None,
        },
        ..Options::default()
    })
    .await;
    platform.tenant("demo").await;
    platform
}

#[tokio::test]
async fn a_cluster_has_a_port_of_its_own_until_it_is_deleted() {
    let platform = with_two_ports(None).await;
    for (name, url) in [
        ("one", "rediss://redis.example.com:20000/0"),
        ("two", "rediss://redis.example.com:20001/0"),
    ] {
        let cluster = &platform.post_cluster(name).await.body["cluster"];
        assert_eq!((&cluster["url"], cluster.get("sni_url")), (&json!(url), None));
    }
    let refused = platform.post_cluster("three").await;
    assert_eq!(refused.why(), ("no-capacity", "no-port"));
    let detail = refused.body["detail"].as_str().unwrap();
    assert!(detail.contains("[clients] ports"), "{detail}");

    let one = &platform.world().await.clusters[0];
    platform.put(Write::DeleteCluster(one.id, one.revision)).await;
    let three = platform.post_cluster("three").await;
    assert_eq!(three.body["cluster"]["url"], "rediss://redis.example.com:20000/0");
}

#[tokio::test]
async fn a_reader_url_keeps_a_port_and_a_name_that_no_other_cluster_gets() {
    let platform = with_two_ports(Some(6379)).await;
    let create = async |mut body: serde_json::Value| {
        body["password"] = PASSWORD.into();
        platform.post(CLUSTERS, &body).await
    };
    let shop = &create(json!({"name": "shop", "reader": true})).await.body["cluster"];
    assert_eq!(shop["reader_url"], "rediss://redis.example.com:20001/0");
    assert_eq!(shop["reader_sni_url"], "rediss://shop-ro.demo.redis.example.com:6379/0");
    let named = &create(json!({"name": "old-ro", "reader": true})).await.body["cluster"];
    assert_eq!(named["reader_url"], "rediss://old-ro-ro.demo.redis.example.com:6379/0");
    for (body, why) in [
        (json!({"name": "shop-ro"}), "belongs to the reader URL of shop"),
        (json!({"name": "old", "reader": true}), "the reader URL needs that name"),
        (json!({"name": "a".repeat(61), "reader": true}), "too long"),
        (
            json!({"name": "wide", "shards": 2, "reader": true}),
            "off in cluster mode",
        ),
        (json!({"name": "late", "own_port": true}), "[clients] ports"),
    ] {
        let refused = create(body).await.body.to_string();
        assert!(refused.contains(why), "{refused}");
    }
    let again = platform
        .patch(&format!("{CLUSTERS}/shop"), &json!({"reader": true}))
        .await;
    assert_eq!(again.body["cluster"]["reader_url"], shop["reader_url"]);
}

#[tokio::test]
async fn a_port_that_was_freed_is_not_used_while_others_are_free() {
    let platform = with_two_ports(None).await;
    for port in [20_000, 20_001, 20_000] {
        let created = platform.post_cluster("shop").await;
        let url = format!("rediss://redis.example.com:{port}/0");
        assert_eq!(created.body["cluster"]["url"], url);
        let cluster = &platform.world().await.clusters[0];
        platform.put(Write::DeleteCluster(cluster.id, cluster.revision)).await;
        platform
            .post("/v1/admin/resting-ports/free", &json!({"port": port}))
            .await;
    }
}

#[tokio::test]
async fn a_cluster_never_gets_a_port_that_a_node_has_for_its_replicas() {
    let platform = with_two_ports(None).await;
    // The node registered before the ports for clients were configured.
    let mut node = platform.world().await.nodes.remove(0);
    node.ports[0].last = 20_000;
    let known = Expect::Revision(node.revision);
    platform.put(Write::PutNode(node, known)).await;
    let created = platform.post_cluster("one").await;
    assert_eq!(created.body["cluster"]["url"], "rediss://redis.example.com:20001/0");
}

#[tokio::test]
async fn a_cluster_without_a_port_has_its_name_on_the_shared_one() {
    let platform = with_two_ports(Some(6379)).await;
    let create = async |name: &str, tls: bool| {
        let body = json!({"name": name, "tls": tls, "password": PASSWORD});
        platform.post(CLUSTERS, &body).await
    };
    let one = &create("one", true).await.body["cluster"];
    assert_eq!(one["url"], "rediss://redis.example.com:20000/0");
    assert_eq!(one["sni_url"], "rediss://one.demo.redis.example.com:6379/0");
    let plain = &create("plain", false).await.body["cluster"];
    assert_eq!(plain["url"], "redis://redis.example.com:20001/0");
    assert!(plain.get("sni_url").is_none(), "without TLS there is no handshake");
    let three = &create("three", true).await.body["cluster"];
    assert_eq!(three["url"], "rediss://three.demo.redis.example.com:6379/0");
    assert_eq!(three["url"], three["sni_url"]);
    assert_eq!(create("four", false).await.is(), (507, "no-capacity"));
}

#[tokio::test]
async fn a_cluster_that_asks_for_no_port_shares_those_of_its_nodes() {
    let platform = with_two_ports(Some(6379)).await;
    let body =
        |name: &str, own_port: bool| json!({"name": name, "own_port": own_port, "replicas": 2, "password": PASSWORD});
    for name in ["one", "two"] {
        let cluster = &platform.post(CLUSTERS, &body(name, false)).await.body["cluster"];
        assert_eq!(cluster["url"], cluster["sni_url"]);
    }
    let ports = async || {
        std::collections::BTreeSet::from_iter(platform.world().await.replicas.iter().map(|one| (one.node, one.port)))
    };
    assert_eq!(ports().await.len(), 3);
    for (name, status) in [("three", 202), ("four", 202), ("five", 507)] {
        assert_eq!(platform.post(CLUSTERS, &body(name, true)).await.is().0, status);
    }
    let without = with_two_ports(None).await.post(CLUSTERS, &body("one", false)).await;
    assert!(without.body["detail"].as_str().unwrap().contains("shared_port"));
}

#[tokio::test]
async fn a_cluster_without_capacity_uses_no_stream_numbers() {
    let platform = TestPlatform::with_demo().await;
    let too_many = json!({"name": "shop", "shards": 100, "password": PASSWORD});
    for _ in 0..3 {
        assert_eq!(platform.post(CLUSTERS, &too_many).await.is(), (507, "no-capacity"));
    }
    assert_eq!(platform.store.allocate(Counter::Stream, 1).await.unwrap(), 1);
}

/// Returns the change that adds a copy of the first cluster, with an id, a name and a port of its own.
fn another_cluster(world: &World, number: u16) -> Change {
    let mut cluster = world.clusters[0].clone();
    cluster.id = ClusterId::new(number.into());
    cluster.name = format!("other-{number}").parse().unwrap();
    cluster.port = Some(number);
    Write::PutCluster(cluster, Expect::Absent).into()
}

#[tokio::test]
async fn concurrent_changes_are_planned_around_and_no_port_is_used_twice() {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "shop", "replicas": 2, "password": PASSWORD});
    assert_eq!(platform.post(CLUSTERS, &body).await.status, 202);
    let world = platform.world().await;
    // Another cluster is created during each of the next attempts, up to the seventh.
    let mut number = 0;
    platform.store.intercept(move |change: &Change| {
        let is_placing = change.writes.iter().any(|write| matches!(write, Write::PutCluster(..)));
        if is_audit(change) || !is_placing || number == 7 {
            return Fate::Apply;
        }
        number += 1;
        Fate::ApplyAfter(another_cluster(&world, number))
    });
    let body = json!({"name": "late", "replicas": 2, "password": PASSWORD});
    let created = platform.post(CLUSTERS, &body).await;
    assert_eq!(created.status, 202, "{}", created.text);
    let replicas = platform.world().await.replicas;
    let addresses: BTreeSet<_> = replicas.iter().map(|replica| (replica.node, replica.port)).collect();
    assert_eq!(addresses.len(), 6);
}

#[tokio::test]
async fn many_concurrent_requests_all_succeed() {
    let platform = TestPlatform::with_demo().await;
    let bodies =
        (0..20).map(|number| json!({"name": format!("shop-{number}"), "memory_bytes": 1 << 20, "password": PASSWORD}));
    let bodies: Vec<_> = bodies.collect();
    let created = futures::future::join_all(bodies.iter().map(|body| platform.post(CLUSTERS, body))).await;
    for reply in created {
        assert_eq!(reply.status, 202, "{}", reply.text);
    }
    let replicas = platform.world().await.replicas;
    let addresses: BTreeSet<_> = replicas.iter().map(|replica| (replica.node, replica.port)).collect();
    assert_eq!((addresses.len(), replicas.len()), (40, 40));
}

#[tokio::test]
async fn a_change_fails_after_too_many_concurrent_ones() {
    let platform = TestPlatform::with_shop().await;
    let world = platform.world().await;
    let mut number = 0;
    platform.store.intercept(move |change: &Change| {
        if is_audit(change) {
            return Fate::Apply;
        }
        number += 1;
        Fate::ApplyAfter(another_cluster(&world, number))
    });
    assert_eq!(platform.post_cluster("late").await.is(), (409, "conflict"));
    assert_eq!(platform.get("/v1/tenants/demo/clusters/late").await.status, 404);
}

#[tokio::test]
async fn a_cluster_that_is_deleted_leaves_every_node() {
    let platform = TestPlatform::new().await;
    let (cluster, _) = platform.shop().await;
    let deleted = platform.delete(SHOP).await;
    assert_eq!(deleted.status, 202, "{}", deleted.text);
    assert_eq!(deleted.body["cluster"]["state"], "DELETING");
    assert_eq!(deleted.body["operation"]["kind"], "delete-cluster");
    assert_eq!(deleted.body["cluster"]["endpoints"], json!([]));
    let world = platform.world().await;
    assert_eq!(world.clusters[0].revision, cluster.revision.next());
    assert!(
        world
            .replicas
            .iter()
            .all(|replica| replica.state == ReplicaState::Leaving)
    );
    // A repetition returns the same operation and changes nothing.
    let again = platform.delete(SHOP).await;
    assert_eq!((again.status.as_u16(), &again.body), (202, &deleted.body));
    assert_eq!(platform.world().await, world);
}

#[tokio::test]
async fn deletion_cancels_a_creation_and_is_refused_during_other_operations() {
    let platform = TestPlatform::with_demo().await;
    let created = platform.post_cluster("shop").await;
    let creation = created.body["operation"]["id"].as_str().unwrap();
    let deleted = platform.delete(SHOP).await;
    assert_eq!(deleted.status, 202, "{}", deleted.text);
    let creation = platform.get(&format!("/v1/operations/{creation}")).await.body;
    assert_eq!(
        (&creation["state"], &creation["error"]["code"]),
        (&json!("FAILED"), &json!("superseded"))
    );
    assert_eq!(creation["steps"][0]["state"], "DONE");
    assert_eq!(creation["steps"][1]["state"], "FAILED");

    let platform = TestPlatform::new().await;
    let (cluster, _) = platform.shop().await;
    let mut operation = platform.store.operations(None, &ALL_ROWS).await.unwrap()[0].clone();
    operation.id = tenure_control_model::OperationId::new(5);
    operation.kind = "failover".to_owned();
    operation.state = OperationState::Running;
    operation.finished_at = None;
    platform
        .put(Write::PutOperation(operation.clone(), Expect::Absent))
        .await;
    let refused = platform.delete(SHOP).await;
    assert_eq!(refused.is(), (409, "operation-in-progress"));
    assert_eq!(refused.body["operation"], operation.id.to_string());
    assert_eq!(platform.world().await.clusters[0].revision, cluster.revision);
}

#[tokio::test]
async fn deletion_with_an_old_etag_is_refused() {
    let platform = TestPlatform::new().await;
    let (cluster, _) = platform.shop().await;
    let current = platform.get(SHOP).await.header("etag").to_owned();
    assert_eq!(current, format!("\"{}\"", cluster.revision.get()));
    let old = [("if-match", "\"1\"")];
    let refused = platform.send("DELETE", SHOP, &platform.owner, &old, None).await;
    assert_eq!(refused.is(), (412, "precondition-failed"));
    assert_eq!(platform.world().await.clusters[0].state, ClusterState::Active);
    let now = [("if-match", current.as_str())];
    assert_eq!(
        platform.send("DELETE", SHOP, &platform.owner, &now, None).await.status,
        202
    );
}

#[tokio::test]
async fn an_older_copy_of_the_database_does_not_change_the_desired_state() {
    let platform = TestPlatform::with_shop().await;
    let world = platform.world().await;
    let mut report = world.reports[0].clone();
    report.generation = world.generation + 1;
    platform.put(Write::PutReport(report)).await;
    let refused = platform.delete(SHOP).await;
    assert_eq!(refused.is(), (503, "database-behind"), "{}", refused.text);
    assert_eq!(platform.world().await.clusters, world.clusters);
    let tenant = platform.post("/v1/tenants", &json!({"name": "other"})).await;
    assert_eq!(tenant.status, 503, "its number may be in use");
}
