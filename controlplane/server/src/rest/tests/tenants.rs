//! Tenants.

use serde_json::json;
use tenure_control_model::Role;

use super::platform::{PASSWORD, TestPlatform};

#[tokio::test]
async fn a_new_tenant_gets_the_configured_quotas() {
    let mut options = crate::Options::default();
    options.new_tenants.connections_max = 7;
    let platform = TestPlatform::with(options).await;
    let made = platform.post("/v1/tenants", &json!({"name": "demo"})).await;
    assert_eq!(made.body["spec"]["connections_max"], 7);
}

#[tokio::test]
async fn a_tenant_is_created_once() {
    let platform = TestPlatform::new().await;
    let made = platform.post("/v1/tenants", &json!({"name": "demo"})).await;
    assert_eq!(made.status, 201);
    assert_eq!(made.header("location"), "/v1/tenants/demo");
    assert_eq!(made.body["name"], "demo");
    assert_eq!(made.body["created_at"], "2023-11-14T22:13:20.000Z");
    assert_eq!(platform.get("/v1/tenants/demo").await.body, made.body);
    let again = platform.post("/v1/tenants", &json!({"name": "demo"})).await;
    assert_eq!(again.is(), (409, "already-exists"));
    assert_eq!(platform.world().await.tenants.len(), 1);
}

#[tokio::test]
async fn only_the_operator_turns_scripts_off_and_nodes_are_told_once() {
    let platform = TestPlatform::new().await;
    let of_tenant = platform.key(Some(platform.tenant("demo").await), Role::Owner).await;
    let patch = async |token: &str, headers: &[(&str, &str)], body| {
        platform
            .send("PATCH", "/v1/tenants/demo", token, headers, Some(&body))
            .await
    };
    let (owner, off) = (&platform.owner, json!({"scripts": false}));
    assert_eq!(patch(&of_tenant, &[], off.clone()).await.status, 403);
    assert_eq!(patch(owner, &[("if-match", "\"9\"")], off.clone()).await.status, 412);
    assert_eq!(patch(owner, &[], json!({"scripts": "off"})).await.status, 400);
    assert_eq!(platform.get("/v1/tenants/demo").await.body["spec"]["scripts"], true);

    let generation = platform.world().await.generation;
    for body in [off.clone(), off.clone(), json!({})] {
        let changed = patch(owner, &[], body).await;
        assert_eq!(
            (&changed.body["spec"], changed.header("etag")),
            (
                &json!(tenure_types::TenantSpec {
                    scripts: false,
                    ..Default::default()
                }),
                "\"2\""
            )
        );
        assert_eq!(platform.get("/v1/tenants/demo").await.body, changed.body);
        assert_eq!(platform.world().await.generation, generation + 1);
    }
    let events = platform.send("GET", "/v1/events", &of_tenant, &[], None).await.body;
    assert_eq!(events["items"][0]["message"], "scripts of tenant demo were turned off");
    assert!(events["items"][1].is_null());
}

#[tokio::test]
async fn a_tenant_gets_clusters_only_within_its_quotas_and_cannot_raise_them() {
    let platform = TestPlatform::new().await;
    let own = platform.key(Some(platform.tenant("demo").await), Role::Owner).await;
    platform.tenant("other").await;
    let set = async |token: &str, quotas| {
        platform
            .send("PATCH", "/v1/tenants/demo", token, &[], Some(&quotas))
            .await
    };
    let create = async |tenant: &str, name: &str, shards: u16| {
        let body = json!({"name": name, "shards": shards, "memory_bytes": 1 << 20, "password": PASSWORD});
        platform.post(&format!("/v1/tenants/{tenant}/clusters"), &body).await
    };
    assert_eq!(create("demo", "huge", 101).await.is(), (409, "quota-exceeded"));
    assert_eq!(set(&own, json!({"replicas_max": 1000})).await.status, 403);
    assert_eq!(set(&platform.owner, json!({"replicas_max": 6})).await.status, 200);
    assert_eq!(create("demo", "one", 2).await.status, 202);
    let refused = create("demo", "two", 2).await;
    let detail =
        "the tenant has 4 primaries and replicas, and its quota replicas_max is 6, but the request needs 4 more";
    refused.assert_contains(detail);
    assert_eq!(create("other", "two", 2).await.status, 202);
    // Each of these shards reserves 4 MiB.
    for (memory_mib, status) in [(23, 409), (24, 202)] {
        set(&platform.owner, json!({"memory_bytes_max": memory_mib << 20})).await;
        assert_eq!(create("demo", "two", 1).await.status, status);
    }
    let changed = set(
        &platform.owner,
        json!({"clusters_max": 1, "replicas_max": 99, "memory_bytes_max": 1 << 30}),
    )
    .await;
    assert_eq!(
        changed.body["quotas"][0],
        json!({"name": "clusters_max", "max": 1, "used": 2})
    );
    let refused = create("demo", "three", 1).await;
    refused.assert_contains("the tenant has 2 clusters, and its quota clusters_max is 1");
    assert_eq!(create("other", "three", 1).await.status, 202);
}

#[tokio::test]
async fn a_tenant_leaves_no_files_to_import_to_the_next_one_of_its_name() {
    let platform = TestPlatform::new().await;
    for (name, refusal) in [("importer", (409, "in-use")), ("unlisted", (503, "store-unavailable"))] {
        platform.tenant(name).await;
        let path = format!("/v1/tenants/{name}");
        assert_eq!(platform.delete(&path).await.is(), refusal);
        assert_eq!(platform.get(&path).await.is(), (200, ""));
    }
}

#[tokio::test]
async fn a_tenant_can_be_deleted_only_without_clusters() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    let token = platform.key(Some(demo), Role::Owner).await;
    assert_eq!(platform.post_cluster("shop").await.status, 202);
    assert_eq!(platform.delete("/v1/tenants/demo").await.is(), (409, "in-use"));
    assert_eq!(
        platform.send("GET", "/v1/whoami", &token, &[], None).await.body["key"]["tenant"],
        "demo"
    );
    platform.tenant("empty").await;
    let empty = platform.delete("/v1/tenants/empty").await;
    assert_eq!((empty.status.as_u16(), empty.text.as_str()), (204, ""));
    assert_eq!(platform.get("/v1/tenants/empty").await.is(), (404, "not-found"));
    assert_eq!(platform.delete("/v1/tenants/empty").await.is(), (404, "not-found"));
}

#[tokio::test]
async fn keys_of_a_deleted_tenant_are_refused() {
    let platform = TestPlatform::new().await;
    let demo = platform.tenant("demo").await;
    let token = platform.key(Some(demo), Role::Owner).await;
    assert_eq!(platform.send("GET", "/v1/whoami", &token, &[], None).await.status, 200);
    assert_eq!(platform.delete("/v1/tenants/demo").await.status, 204);
    assert_eq!(platform.send("GET", "/v1/whoami", &token, &[], None).await.status, 401);
}
