//! Plugins: pushing them, and attaching them to clusters.

use axum::body::Body;
use axum::http::Request;
use serde_json::{Value, json};
use tenure_control_model::{
    Change, ClusterState, NodeReport, OperationState, PLUGINS_OF_CLUSTER_MAX, Plugin, PluginId, Refusal, Write,
};
use tenure_control_store::Store;
use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_types::NodeId;

use super::platform::{PASSWORD, Reply, SHOP, TestPlatform};
use super::store::{Fate, is_audit};
use crate::operations::plugins::AttachPlugin;
use crate::service::concurrency::MODULES_PER_CALLER_MAX;
use crate::service::{CHECKS_MAX, MODULES_MAX};
use crate::testing::ALL_ROWS;

const PLUGINS: &str = "/v1/tenants/demo/plugins";
const RATELIMIT: &str = "/v1/tenants/demo/clusters/shop/plugins/ratelimit";

fn manifest(name: &str, version: &str) -> Value {
    let command = format!("{}.TAKE", name.to_uppercase());
    json!({"name": name, "version": version, "kind": "command", "description": "limits rates",
           "commands": [{"name": command, "arity": 4, "flags": ["write"], "keys": [{"begin": 1, "access": "RW"}]}]})
}

/// Returns a module that the fake check accepts.
fn module(manifest: &Value) -> Vec<u8> {
    [b"\0asm", manifest.to_string().as_bytes()].concat()
}

async fn push_as(
    platform: &TestPlatform,
    path: &str,
    content_type: &str,
    headers: &[(&str, &str)],
    body: impl Into<Body>,
) -> Reply {
    let mut request = Request::post(path)
        .header("authorization", format!("Bearer {}", platform.owner))
        .header("content-type", content_type);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    platform.raw(request.body(body.into()).unwrap()).await
}

async fn push_to(platform: &TestPlatform, path: &str, body: impl Into<Body>) -> Reply {
    push_as(platform, path, "application/wasm", &[], body).await
}

pub(super) async fn push(platform: &TestPlatform, name: &str, version: &str) -> Reply {
    push_to(platform, PLUGINS, module(&manifest(name, version))).await
}

pub(super) async fn attach(platform: &TestPlatform, name: &str, version: &str) -> Reply {
    let path = format!("{SHOP}/plugins/{name}");
    platform
        .send("PUT", &path, &platform.owner, &[], Some(&json!({"version": version})))
        .await
}

async fn kinds_of_events(platform: &TestPlatform) -> Vec<String> {
    let events = platform.get("/v1/events?tenant=demo").await;
    let items = events.body["items"].as_array().unwrap();
    let mut kinds: Vec<String> = items
        .iter()
        .map(|event| event["kind"].as_str().unwrap().to_owned())
        .collect();
    kinds.reverse();
    kinds.retain(|kind| kind.starts_with("plugin-"));
    kinds
}

#[tokio::test]
async fn a_module_is_stored_unchanged_and_the_same_bytes_are_the_same_plugin() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    let pushed = push(&platform, "ratelimit", "1.0.0").await;
    assert_eq!(pushed.status, 201, "{}", pushed.text);
    let path = format!("{PLUGINS}/ratelimit/versions/1.0.0");
    assert_eq!(pushed.header("location"), path);
    assert_eq!(pushed.body["commands"], json!(["RATELIMIT.TAKE"]));
    assert_eq!(pushed.body["clusters"], json!([]));
    assert_eq!(
        pushed.body["manifest"]["limits"]["call_millis"], 10,
        "with defaults for absent fields"
    );
    assert_eq!(
        platform.get(&path).await.body,
        pushed.body,
        "a read returns the same as the response"
    );
    let stored = platform.store.plugins(tenant, None, &ALL_ROWS).await.unwrap();
    let bytes = module(&manifest("ratelimit", "1.0.0"));
    assert_eq!(platform.store.module(stored[0].id).await.unwrap(), Some(bytes.clone()));
    assert_eq!(stored[0].bytes, bytes.len() as u64);

    let again = push(&platform, "ratelimit", "1.0.0").await;
    assert_eq!((again.status.as_u16(), &again.body), (200, &pushed.body));
    assert_eq!(again.header("location"), "");
    let mut other = manifest("ratelimit", "1.0.0");
    other["description"] = json!("limits other rates");
    let refused = push_to(&platform, PLUGINS, module(&other)).await;
    assert_eq!(
        refused.is(),
        (409, "already-exists"),
        "the bytes of a version never change"
    );
    assert_eq!(platform.store.plugins(tenant, None, &ALL_ROWS).await.unwrap().len(), 1);
    assert_eq!(kinds_of_events(&platform).await, ["plugin-pushed"]);
}

#[tokio::test]
async fn plugins_are_listed_by_age_and_by_name_without_their_manifests() {
    let platform = TestPlatform::with_demo().await;
    for (name, version) in [("ratelimit", "1.0.0"), ("counter", "1.0.0"), ("ratelimit", "1.1.0")] {
        assert_eq!(push(&platform, name, version).await.status, 201);
    }
    let of = |reply: &Reply| {
        let items = reply.body["items"].as_array().unwrap();
        let text = |item: &Value| {
            format!(
                "{}@{}",
                item["name"].as_str().unwrap(),
                item["version"].as_str().unwrap()
            )
        };
        assert!(items.iter().all(|item| item["manifest"].is_null()));
        items.iter().map(text).collect::<Vec<_>>()
    };
    let first = platform.get(&format!("{PLUGINS}?page_size=2")).await;
    assert_eq!(of(&first), ["ratelimit@1.0.0", "counter@1.0.0"]);
    let token = first.body["next_page_token"].as_str().unwrap();
    let next = platform.get(&format!("{PLUGINS}?page_size=2&page_token={token}")).await;
    assert_eq!(of(&next), ["ratelimit@1.1.0"]);
    let named = platform.get(&format!("{PLUGINS}?name=ratelimit")).await;
    assert_eq!(of(&named), ["ratelimit@1.0.0", "ratelimit@1.1.0"]);
    assert_eq!(of(&platform.get(&format!("{PLUGINS}?name=none")).await), [""; 0]);
}

#[tokio::test]
async fn an_invalid_module_is_refused_with_the_reason() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    let (mut kind, mut unknown, mut memory) = (manifest("a", "1.0.0"), manifest("a", "1.0.0"), manifest("a", "1.0.0"));
    kind["commands"] = json!([]);
    unknown["colour"] = json!("red");
    memory["limits"] = json!({"memory_bytes": 1_u64 << 40});
    let cases = [
        (
            b"no module".to_vec(),
            "the module is invalid or uses unsupported features",
        ),
        (module(&kind), "the plugin has 0 commands"),
        (module(&unknown), "unknown field `colour`"),
        (module(&memory), "limits.memory_bytes is 1099511627776"),
        (module(&manifest("A", "1.0.0")), "the plugin's name \"A\" is invalid"),
        (module(&manifest("a", "1.0")), "the version \"1.0\" is invalid"),
    ];
    for (bytes, reason) in cases {
        for path in [PLUGINS.to_owned(), format!("{PLUGINS}?dry_run=true")] {
            let refused = push_to(&platform, &path, bytes.clone()).await;
            assert_eq!(refused.is(), (422, "unfit"), "{}", refused.text);
            assert!(
                refused.body["detail"].as_str().unwrap().contains(reason),
                "{}",
                refused.text
            );
        }
    }
    let empty = push_to(&platform, PLUGINS, Body::empty()).await;
    assert_eq!(empty.is(), (400, "malformed"));
    for content_type in ["application/json", "", "application/wasmx"] {
        let bytes = module(&manifest("a", "1.0.0"));
        let refused = push_as(&platform, PLUGINS, content_type, &[], bytes).await;
        assert_eq!(refused.is(), (415, "unsupported-media-type"), "{content_type}");
    }
    let unavailable = push_to(&platform, PLUGINS, &b"\0asmnobody"[..]).await;
    assert_eq!(
        (unavailable.is(), unavailable.header("retry-after")),
        ((503, "check-unavailable"), "1")
    );
    assert_eq!(platform.store.plugins(tenant, None, &ALL_ROWS).await.unwrap(), []);
    assert!(kinds_of_events(&platform).await.is_empty());
}

#[tokio::test]
async fn modules_have_a_higher_size_limit_than_other_bodies() {
    let platform = TestPlatform::with_demo().await;
    let mut largest = module(&manifest("a", "1.0.0"));
    largest.resize(MODULE_BYTES_MAX, b' ');
    let taken = push_to(&platform, PLUGINS, largest.clone()).await;
    assert_eq!(taken.status, 201, "{}", taken.text);
    largest.push(b' ');
    let refused = push_to(&platform, PLUGINS, largest.clone()).await;
    assert_eq!(refused.is(), (413, "too-large"));
    let chunks = largest
        .chunks(65_536)
        .map(|chunk| Ok::<_, std::io::Error>(chunk.to_vec()));
    let stream = futures::stream::iter(chunks.collect::<Vec<_>>());
    let refused = push_to(&platform, PLUGINS, Body::from_stream(stream)).await;
    assert_eq!(refused.is(), (413, "too-large"));
    let refused = push_as(&platform, "/v1/tenants", "application/json", &[], vec![b' '; 70_000]).await;
    assert_eq!(refused.is(), (413, "too-large"));
}

#[tokio::test]
async fn a_dry_run_checks_a_module_and_stores_nothing() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    let path = format!("{PLUGINS}?dry_run=true");
    let dry = push_to(&platform, &path, module(&manifest("a", "1.0.0"))).await;
    assert_eq!(
        (dry.status.as_u16(), dry.body["name"].as_str()),
        (200, Some("a")),
        "{}",
        dry.text
    );
    assert_eq!(platform.store.plugins(tenant, None, &ALL_ROWS).await.unwrap(), []);
    assert!(kinds_of_events(&platform).await.is_empty());
    assert_eq!(push(&platform, "a", "1.0.0").await.status, 201);
}

#[tokio::test]
async fn concurrent_pushes_of_one_version_store_one_module() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    for (version, same, expected) in [("1.0.0", true, (200, "")), ("2.0.0", false, (409, "already-exists"))] {
        let bytes = module(&manifest("a", version));
        let first = plugin_of(&platform, tenant, version, if same { &bytes } else { b"other" });
        let mut faster = Some(Change::default().with(Write::AddPlugin(first, bytes.clone())));
        platform.store.intercept(move |change| match faster.take() {
            Some(faster) if !is_audit(change) => Fate::ApplyAfter(faster),
            other => {
                faster = other;
                Fate::Apply
            }
        });
        let reply = push_to(&platform, PLUGINS, bytes).await;
        platform.store.stop_intercepting();
        assert_eq!(reply.is(), expected, "{}", reply.text);
    }
    assert_eq!(platform.store.plugins(tenant, None, &ALL_ROWS).await.unwrap().len(), 2);
}

fn plugin_of(platform: &TestPlatform, tenant: tenure_control_model::TenantKey, version: &str, bytes: &[u8]) -> Plugin {
    use sha2::{Digest, Sha256};
    Plugin {
        id: PluginId::new(crate::view::new_id()),
        tenant,
        name: "a".to_owned(),
        version: version.parse().unwrap(),
        sha256: Sha256::digest(bytes).into(),
        bytes: bytes.len() as u64,
        evicts: false,
        manifest: manifest("a", version).to_string(),
        created_at: platform.shared.now(),
    }
}

#[tokio::test]
async fn the_limit_of_plugins_is_checked_before_the_module() {
    let platform = TestPlatform::new().await;
    let tenant = platform.tenant("demo").await;
    platform.patch("/v1/tenants/demo", &json!({"plugins_max": 3})).await;
    let writes = (1..=3).map(|number| {
        let version = format!("1.0.{number}");
        Write::AddPlugin(plugin_of(&platform, tenant, &version, version.as_bytes()), Vec::new())
    });
    let change = Change {
        writes: writes.collect(),
    };
    platform.store.apply(change).await.unwrap();
    let refused = push_to(&platform, PLUGINS, &b"no module"[..]).await;
    assert_eq!(refused.is(), (409, "quota-exceeded"));
    let reached = "the tenant has 3 plugin versions, and its quota plugins_max is 3";
    refused.assert_contains(reached);
    platform.tenant("other").await;
    let of_other = push_to(&platform, &PLUGINS.replace("demo", "other"), &b"no module"[..]).await;
    assert_eq!(of_other.is().1, "unfit", "a neighbour gets as far as the check");
    assert_eq!(
        platform.delete(&format!("{PLUGINS}/a/versions/1.0.1")).await.status,
        204
    );
    assert_eq!(push(&platform, "b", "1.0.0").await.status, 201);
}

#[tokio::test]
async fn the_number_of_modules_in_memory_and_in_checks_is_limited() {
    let platform = TestPlatform::with_demo().await;
    let permits = platform
        .rest
        .service
        .modules
        .try_acquire_many(u32::try_from(MODULES_MAX).unwrap())
        .unwrap();
    let refused = push(&platform, "a", "1.0.0").await;
    assert_eq!((refused.is(), refused.header("retry-after")), ((503, "busy"), "1"));
    drop(permits);
    let checks = platform
        .rest
        .service
        .checks
        .try_acquire_many(u32::try_from(CHECKS_MAX).unwrap())
        .unwrap();
    let refused = push(&platform, "a", "1.0.0").await;
    assert_eq!(refused.is(), (503, "busy"));
    // A single caller cannot take all permits, even with bodies that never arrive.
    const { assert!(MODULES_PER_CALLER_MAX < CHECKS_MAX) };
    let endless = || futures::stream::pending::<Result<Vec<u8>, std::io::Error>>();
    let begun = |router: axum::Router| {
        let request = Request::post(PLUGINS)
            .header("authorization", format!("Bearer {}", platform.owner))
            .header("content-type", "application/wasm")
            .body(Body::from_stream(endless()))
            .unwrap();
        tokio::spawn(tower::ServiceExt::oneshot(router, request))
    };
    let slow: Vec<_> = (0..MODULES_PER_CALLER_MAX)
        .map(|_| begun(platform.router.clone()))
        .collect();
    while platform.rest.service.modules.available_permits() > MODULES_MAX - MODULES_PER_CALLER_MAX {
        tokio::task::yield_now().await;
    }
    let refused = push(&platform, "a", "1.0.0").await;
    assert_eq!(refused.is(), (429, "too-many-requests"), "{}", refused.text);
    drop(checks);
    slow.iter().for_each(|slow| slow.abort());
}

#[tokio::test]
async fn a_plugin_is_attached_swapped_and_detached_by_operations() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    push(&platform, "ratelimit", "1.1.0").await;
    let before = platform.world().await;
    let attached = attach(&platform, "ratelimit", "1.0.0").await;
    assert_eq!(attached.status, 202, "{}", attached.text);
    let operation = &attached.body["operation"];
    assert_eq!(operation["kind"], "attach-plugin");
    assert_eq!(operation["target"], "demo/shop: ratelimit@1.0.0");
    assert_eq!(
        attached.header("location"),
        format!("/v1/operations/{}", operation["id"].as_str().unwrap())
    );
    let shown = &attached.body["cluster"]["plugins"];
    assert_eq!(
        (&shown[0]["version"], &shown[0]["state"]),
        (&json!("1.0.0"), &json!("ATTACHING"))
    );
    assert_ne!(attached.body["cluster"]["etag"], json!("\"2\""), "the etag changes");
    let read = platform.get(SHOP).await;
    assert_eq!(
        read.body, attached.body["cluster"],
        "a read returns the same as the response"
    );
    let world = platform.world().await;
    assert_eq!(world.generation, before.generation + 1);
    assert_eq!(awaited_generation(&world), world.generation);
    assert_eq!(world.attachments[0].version.to_string(), "1.0.0");

    // One operation at a time.
    let refused = attach(&platform, "ratelimit", "1.1.0").await;
    assert_eq!(refused.is(), (409, "operation-in-progress"));
    assert_eq!(refused.body["operation"], operation["id"]);
    platform.finish().await;
    platform.report_all(NodeId::new(1)).await;
    assert_eq!(platform.get(SHOP).await.body["plugins"][0]["state"], "ACTIVE");
    assert_eq!(
        platform.get(&format!("{PLUGINS}/ratelimit/versions/1.0.0")).await.body["clusters"],
        json!(["shop"])
    );

    let swapped = attach(&platform, "ratelimit", "1.1.0").await;
    assert_eq!(swapped.status, 202);
    assert_eq!(swapped.body["cluster"]["plugins"][0]["version"], "1.1.0");
    assert_eq!(
        swapped.body["cluster"]["plugins"][0]["state"], "ATTACHING",
        "the nodes still run the other version"
    );
    platform.finish().await;
    let detached = platform.delete(RATELIMIT).await;
    assert_eq!(
        (detached.status.as_u16(), &detached.body["operation"]["kind"]),
        (202, &json!("detach-plugin"))
    );
    assert_eq!(detached.body["cluster"]["plugins"], Value::Null);
    platform.finish().await;
    assert_eq!(platform.delete(RATELIMIT).await.is(), (404, "not-found"));
    let expected = [
        "plugin-pushed",
        "plugin-pushed",
        "plugin-attaching",
        "plugin-attaching",
        "plugin-detaching",
    ];
    assert_eq!(kinds_of_events(&platform).await, expected);
}

#[tokio::test]
async fn a_detach_ends_the_attachment_of_the_same_plugin_and_waits_for_that_of_another() {
    let platform = TestPlatform::with_shop().await;
    for name in ["ratelimit", "counter"] {
        push(&platform, name, "1.0.0").await;
    }
    attach(&platform, "ratelimit", "1.0.0").await;
    platform.finish().await;
    let attached = attach(&platform, "counter", "1.0.0").await;
    assert_eq!(platform.delete(RATELIMIT).await.is(), (409, "operation-in-progress"));
    assert_eq!(platform.delete(&format!("{SHOP}/plugins/counter")).await.status, 202);
    let ended = platform.get(attached.header("location")).await;
    assert_eq!(ended.body["error"]["code"], "superseded", "{}", ended.text);
}

#[tokio::test]
async fn attaching_the_same_version_again_only_waits_for_the_nodes() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    attach(&platform, "ratelimit", "1.0.0").await;
    platform.finish().await;
    let before = platform.world().await;
    let again = attach(&platform, "ratelimit", "1.0.0").await;
    assert_eq!(again.status, 202, "{}", again.text);
    let world = platform.world().await;
    assert_eq!(
        (world.generation, &world.attachments),
        (before.generation, &before.attachments)
    );
    assert_eq!(world.clusters, before.clusters);
    assert_eq!(world.operations.len(), 1);
    assert_eq!(awaited_generation(&world), before.generation);
    assert_eq!(world.operations[0].state, OperationState::Pending);
}

#[tokio::test]
async fn only_existing_versions_can_be_attached_and_only_detached_ones_deleted() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    for (name, version, missing) in [
        ("ratelimit", "9.0.0", "ratelimit@9.0.0"),
        ("none", "1.0.0", "none@1.0.0"),
    ] {
        let refused = attach(&platform, name, version).await;
        assert_eq!(refused.is(), (404, "not-found"));
        refused.assert_contains(missing);
    }
    for (body, field) in [
        (json!({"version": "1.0"}), "/version"),
        (json!({"version": 1}), "/version"),
        (json!({}), "/version"),
        (json!({"version": "1.0.0", "versoin": "1.0.0"}), "/versoin"),
    ] {
        let refused = platform.send("PUT", RATELIMIT, &platform.owner, &[], Some(&body)).await;
        assert_eq!(
            (refused.is(), &refused.body["errors"][0]["field"]),
            ((400, "invalid"), &json!(field)),
            "{body}"
        );
    }
    let elsewhere = "/v1/tenants/demo/clusters/none/plugins/ratelimit";
    let body = json!({"version": "1.0.0"});
    let refused = platform.send("PUT", elsewhere, &platform.owner, &[], Some(&body)).await;
    refused.assert_contains("there is no cluster");
    attach(&platform, "ratelimit", "1.0.0").await;
    platform.finish().await;
    let path = format!("{PLUGINS}/ratelimit/versions/1.0.0");
    let refused = platform.delete(&path).await;
    assert_eq!(refused.is(), (409, "in-use"));
    refused.assert_contains("clusters run ratelimit@1.0.0: shop");
    platform.delete(RATELIMIT).await;
    platform.finish().await;
    assert_eq!(platform.delete(&path).await.status, 204);
    assert_eq!(platform.get(&path).await.is(), (404, "not-found"));
    assert_eq!(platform.delete(&path).await.is(), (404, "not-found"));
}

#[tokio::test]
async fn a_cluster_must_be_active_and_has_a_limited_number_of_plugins() {
    let platform = TestPlatform::with_demo().await;
    push(&platform, "ratelimit", "1.0.0").await;
    platform.post_cluster("shop").await;
    assert_eq!(
        attach(&platform, "ratelimit", "1.0.0").await.is(),
        (409, "operation-in-progress")
    );
    platform.finish().await;
    assert_eq!(attach(&platform, "ratelimit", "1.0.0").await.is(), (409, "not-active"));
    platform.put_shop(|shop| shop.state = ClusterState::Active).await;
    for number in 0..PLUGINS_OF_CLUSTER_MAX {
        let name = format!("p{number}");
        push(&platform, &name, "1.0.0").await;
        assert_eq!(attach(&platform, &name, "1.0.0").await.status, 202);
        platform.finish().await;
    }
    let refused = attach(&platform, "ratelimit", "1.0.0").await;
    assert_eq!(refused.is(), (409, "too-many-plugins"));
    refused.assert_contains("16 plugins");
    push(&platform, "p0", "1.0.1").await;
    assert_eq!(
        attach(&platform, "p0", "1.0.1").await.status,
        202,
        "another version does not count twice"
    );
}

#[tokio::test]
async fn attaching_respects_if_match_and_idempotency_keys() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    let etag = platform.get(SHOP).await.header("etag").to_owned();
    let body = json!({"version": "1.0.0"});
    let put = async |headers: &[(&str, &str)]| {
        platform
            .send("PUT", RATELIMIT, &platform.owner, headers, Some(&body))
            .await
    };
    assert_eq!(put(&[("if-match", "\"999\"")]).await.is(), (412, "precondition-failed"));
    let named = [("if-match", etag.as_str()), ("idempotency-key", "one")];
    let first = put(&named).await;
    assert_eq!(first.status, 202, "{}", first.text);
    let second = put(&named).await;
    assert_eq!((second.status.as_u16(), &second.body), (202, &first.body));
    assert_eq!(second.header("idempotent-replay"), "true");
    platform.finish().await;
    assert_eq!(
        put(&[("if-match", &etag)]).await.is(),
        (412, "precondition-failed"),
        "the etag has changed"
    );
    assert_eq!(
        platform
            .send("DELETE", RATELIMIT, &platform.owner, &[("if-match", &etag)], None)
            .await
            .status,
        412
    );
    let pushed = async |key| {
        let (headers, bytes) = ([("idempotency-key", key)], module(&manifest("b", "1.0.0")));
        push_as(&platform, PLUGINS, "application/wasm", &headers, bytes).await
    };
    let (first, second) = (pushed("two").await, pushed("two").await);
    assert_eq!((first.status.as_u16(), second.status.as_u16()), (201, 201));
    assert_eq!(second.header("idempotent-replay"), "true");
    assert_eq!(first.header("location"), second.header("location"));
    // The stored response omits the manifest, which may be large.
    assert!(first.body["manifest"].is_object(), "{}", first.text);
    let mut remembered = first.body.clone();
    remembered.as_object_mut().unwrap().remove("manifest");
    assert_eq!(second.body, remembered);
}

#[tokio::test]
async fn a_cluster_shows_on_which_nodes_a_plugin_does_not_run_and_why() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    attach(&platform, "ratelimit", "1.0.0").await;
    platform.finish().await;
    platform.report_all(NodeId::new(1)).await;
    let world = platform.world().await;
    let tenant = world.tenants[0].number;
    let report = |node: u64| world.last_report(NodeId::new(node)).unwrap().clone();
    let mut quarantined: NodeReport = report(1);
    quarantined.plugins[0].quarantined = Some("it trapped".to_owned());
    platform.put(Write::PutReport(quarantined)).await;
    let mut refusing = report(2);
    refusing.plugins.clear();
    refusing.refusals.push(Refusal {
        stream: None,
        tenant,
        cluster: "shop".to_owned(),
        reason: "the module does not start".to_owned(),
        plugin: Some("ratelimit".to_owned()),
    });
    platform.put(Write::PutReport(refusing)).await;
    let plugin = platform.get(SHOP).await.body["plugins"][0].clone();
    let expected = json!([
        {"node": "data-1", "kind": "QUARANTINED", "reason": "it trapped"},
        {"node": "data-2", "kind": "REFUSED", "reason": "the module does not start"},
    ]);
    assert_eq!((&plugin["state"], &plugin["problems"]), (&json!("DEGRADED"), &expected));
    let shards = platform.get(&format!("{SHOP}/shards")).await;
    assert!(
        !shards.text.contains("problem"),
        "it is not a problem of the shard: {}",
        shards.text
    );
    platform.advance(std::time::Duration::from_secs(60), &[1]).await;
    let plugin = platform.get(SHOP).await.body["plugins"][0].clone();
    assert_eq!(plugin["problems"][1]["kind"], "LOST");
}

fn awaited_generation(world: &tenure_control_model::World) -> u64 {
    let attach: AttachPlugin = crate::workflow::of(&world.operations[0]).unwrap();
    attach.generation
}

/// Returns the plugins of the cluster in a response.
fn plugins_in(reply: &Reply) -> Vec<&str> {
    assert_eq!(reply.status, 202, "{}", reply.text);
    let plugins = reply.body["cluster"]["plugins"].as_array().into_iter().flatten();
    plugins.map(|plugin| plugin["name"].as_str().unwrap()).collect()
}

/// Returns a platform whose `shop` runs `ratelimit`, and has the eviction policy `gdsf`. `sieve` is another policy.
async fn with_two_plugins() -> TestPlatform {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "ratelimit", "1.0.0").await;
    for name in ["gdsf", "sieve"] {
        let policy =
            json!({"name": name, "version": "1.0.0", "kind": "evict", "description": "evicts", "policy": "scorer"});
        let pushed = push_to(&platform, PLUGINS, module(&policy)).await;
        assert_eq!(pushed.status, 201, "{}", pushed.text);
    }
    attach(&platform, "ratelimit", "1.0.0").await;
    platform.finish().await;
    platform
        .update(json!({"eviction_policy": "plugin:gdsf@1.0.0", "mode": "cluster"}))
        .await;
    platform
}

#[tokio::test]
async fn another_eviction_policy_replaces_the_plugin_that_is_one() {
    let platform = with_two_plugins().await;
    let sieve = json!({"eviction_policy": "plugin:sieve@1.0.0"});
    assert_eq!(plugins_in(&platform.patch(SHOP, &sieve).await), ["ratelimit", "sieve"]);
    platform.report_all(NodeId::new(1)).await;
    platform
        .change_report(NodeId::new(2), |report| report.plugins = Default::default())
        .await;
    assert_eq!(
        platform.drive().await.unwrap(),
        "apply on nodes: 1 of 2 nodes have it; waiting for data-2"
    );
    platform.finish().await;
    assert_eq!(platform.patch(SHOP, &sieve).await.status, 200);
    assert_eq!(
        plugins_in(&platform.patch(SHOP, &json!({"eviction_policy": "allkeys-lru"})).await),
        ["ratelimit"]
    );
}

#[tokio::test]
async fn a_fork_keeps_the_mode_and_the_plugins_of_its_source_unless_told_otherwise() {
    let platform = with_two_plugins().await;
    let cases: [(_, _, &[&str]); 4] = [
        (None, None, &["gdsf", "ratelimit"]),
        (Some("noeviction"), None, &["ratelimit"]),
        (Some("plugin:sieve@1.0.0"), Some(true), &["ratelimit", "sieve"]),
        (None, Some(false), &[]),
    ];
    for (number, (policy, plugins, expected)) in cases.into_iter().enumerate() {
        let body = json!({"name": format!("copy-{number}"), "password": PASSWORD, "eviction_policy": policy,
                          "restore": {"cluster": "shop", "plugins": plugins}});
        let reply = platform.post("/v1/tenants/demo/clusters", &body).await;
        assert_eq!(
            (plugins_in(&reply), &reply.body["cluster"]["spec"]["mode"]),
            (expected.to_vec(), &json!("cluster"))
        );
    }
}

#[tokio::test]
async fn a_deleted_cluster_is_not_restored_without_its_plugins_silently() {
    let platform = with_two_plugins().await;
    platform.delete_shop("").await;
    assert_eq!(
        platform
            .delete(&format!("{PLUGINS}/ratelimit/versions/1.0.0"))
            .await
            .status,
        204
    );
    let refused = platform.restore_as("shop", json!({"cluster": "shop"})).await;
    refused.assert_contains("which the deleted cluster ran: push it again");
    push(&platform, "ratelimit", "1.0.0").await;
    assert_eq!(
        plugins_in(&platform.restore_as("shop", json!({"cluster": "shop"})).await),
        ["gdsf", "ratelimit"]
    );
}

#[tokio::test]
async fn a_built_in_plugin_is_copied_to_the_tenant_when_it_is_first_attached() {
    let platform = TestPlatform::with_shop().await;
    let items = async |query: &str| platform.get(&format!("{PLUGINS}{query}")).await.body["items"].clone();
    let version = format!("{PLUGINS}/bloom/versions/1.0.0");
    assert_eq!(items("?built_in=true").await[0]["commands"], json!(["BF.TAKE"]));
    assert_eq!(platform.get(&version).await.status, 200);
    assert_eq!(
        [items("").await, items("?built_in=true&name=other").await],
        [json!([]), json!([])]
    );
    assert_eq!(attach(&platform, "bloom", "1.0.1").await.status, 404);
    let pushed = push(&platform, "bloom", "2.0.0").await;
    assert!(
        pushed.status == 422 && pushed.text.contains("name of a built-in plugin"),
        "{}",
        pushed.text
    );

    for _ in 0..2 {
        assert_eq!(attach(&platform, "bloom", "1.0.0").await.status, 202);
        platform.finish().await;
    }
    let copies = items("").await;
    assert_eq!((&copies[0]["clusters"], &copies[1]), (&json!(["shop"]), &Value::Null));
    assert_eq!(items("?built_in=true").await, copies);
    let stored = platform
        .store
        .module(copies[0]["id"].as_str().unwrap().parse().unwrap());
    assert_eq!(
        stored.await.unwrap().unwrap(),
        crate::testing::built_in_plugins()[0].module
    );
}

#[tokio::test]
async fn two_plugins_of_a_cluster_cannot_have_the_same_command() {
    let platform = TestPlatform::with_shop().await;
    push(&platform, "bf", "1.0.0").await;
    assert_eq!(attach(&platform, "bf", "1.0.0").await.status, 202);
    platform.finish().await;
    let refused = attach(&platform, "bloom", "1.0.0").await;
    assert_eq!(refused.is(), (409, "in-use"));
    refused.assert_contains("BF.TAKE from plugin bf");
}
