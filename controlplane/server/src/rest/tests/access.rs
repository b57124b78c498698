//! Access rules.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use serde_json::json;
use tenure_control_model::{Change, Role, Write};
use tokio::sync::Notify;

use super::platform::{PASSWORD, Reply, TestPlatform};
use super::store::Fate;
use crate::Options;
use crate::rest::routes::ROUTES;
use crate::service::Scope;

#[test]
fn only_requests_with_a_safe_method_are_spared_the_audit_log() {
    for route in ROUTES {
        assert_eq!(route.request.is_change, !route.method.is_safe(), "{route:?}");
        assert!(
            !route.request.doc.is_empty() && !route.request.replies.is_empty(),
            "{route:?}"
        );
    }
}

#[test]
fn only_requests_that_name_a_tenant_have_its_scope() {
    for route in ROUTES {
        assert!(
            route.request.scope != Scope::Tenant || route.path.contains("{tenant}"),
            "{route:?}"
        );
    }
}

#[tokio::test]
async fn every_role_may_do_what_the_table_says_and_no_more() {
    let platform = TestPlatform::with_shop().await;
    let other = platform.tenant("other").await;
    let demo = platform
        .world()
        .await
        .tenants
        .iter()
        .find(|tenant| tenant.id != other)
        .unwrap()
        .id;
    for role in Role::ALL {
        let holders = [(None, "platform"), (Some(demo), "own"), (Some(other), "foreign")];
        for (tenant, holder) in holders {
            let token = platform.key(tenant, role).await;
            for rule in ROUTES {
                // The named resources do not exist, so nothing is deleted. The tenant exists and is in use.
                let path = rule
                    .path
                    .replace("{tenant}", "demo")
                    .replace("{cluster}", "none")
                    .replace("{shard}", "0001")
                    .replace("{id}", "none")
                    .replace("{name}", "none")
                    .replace("{version}", "1.0.0");
                let reply = platform.send(rule.method.as_str(), &path, &token, &[], None).await;
                let asked = format!("{role:?} of {holder}: {} {path}: {}", rule.method, reply.text);
                let names_tenant = rule.path.contains("{tenant}");
                if holder == "foreign" && names_tenant {
                    assert_eq!(reply.is(), (404, "not-found"), "{asked}");
                    assert!(reply.text.contains("there is no tenant"), "{asked}");
                } else if role > rule.request.least || (rule.request.scope == Scope::Platform && tenant.is_some()) {
                    assert_eq!(reply.is(), (403, "forbidden"), "{asked}");
                } else {
                    assert!(![401, 403].contains(&reply.status.as_u16()), "{asked}");
                    assert!(!reply.text.contains("there is no tenant"), "{asked}");
                    assert_ne!(reply.status, StatusCode::INTERNAL_SERVER_ERROR, "{asked}");
                    platform.finish().await;
                }
            }
        }
    }
}

#[tokio::test]
async fn resources_of_another_tenant_look_like_missing_ones() {
    let platform = TestPlatform::with_shop().await;
    let other = platform.tenant("other").await;
    let token = platform.key(Some(other), Role::Owner).await;
    let operation = platform.get("/v1/operations").await.body["items"][0]["id"].clone();
    let operation = operation.as_str().unwrap();
    let missing_operation = operation
        .replace("op_", "op_f")
        .get(..operation.len())
        .unwrap()
        .to_owned();
    let pairs = [
        ("/v1/tenants/demo", "/v1/tenants/nobody"),
        ("/v1/tenants/demo/clusters", "/v1/tenants/nobody/clusters"),
        ("/v1/tenants/demo/clusters/shop", "/v1/tenants/nobody/clusters/shop"),
        (
            "/v1/tenants/demo/clusters/shop/shards",
            "/v1/tenants/nobody/clusters/shop/shards",
        ),
        (
            "/v1/tenants/demo/clusters/shop/snapshots",
            "/v1/tenants/nobody/clusters/shop/snapshots",
        ),
        ("/v1/tenants/demo/plugins", "/v1/tenants/nobody/plugins"),
        (
            "/v1/tenants/demo/plugins/ratelimit/versions/1.0.0",
            "/v1/tenants/nobody/plugins/ratelimit/versions/1.0.0",
        ),
        ("/v1/tenants/demo/api-keys", "/v1/tenants/nobody/api-keys"),
        ("/v1/operations?tenant=demo", "/v1/operations?tenant=nobody"),
        ("/v1/events?tenant=demo", "/v1/events?tenant=nobody"),
        (
            "/v1/events?tenant=demo&cluster=shop",
            "/v1/events?tenant=nobody&cluster=shop",
        ),
        ("/v1/audit-log?tenant=demo", "/v1/audit-log?tenant=nobody"),
        (
            &format!("/v1/operations/{operation}"),
            &format!("/v1/operations/{missing_operation}"),
        ),
    ];
    for (foreign, missing) in pairs {
        let of_foreign = platform.send("GET", foreign, &token, &[], None).await;
        let of_missing = platform.send("GET", missing, &token, &[], None).await;
        assert_eq!(of_foreign.is(), (404, "not-found"), "{foreign}");
        let text = |mut reply: Reply, named: &str, instead: &str| {
            reply.body["instance"] = json!("");
            reply.body.to_string().replace(named, instead)
        };
        let (foreign, missing) = (text(of_foreign, "demo", "…"), text(of_missing, "nobody", "…"));
        assert_eq!(
            foreign.replace(operation, "…"),
            missing.replace(&missing_operation, "…")
        );
    }
    for path in ["/v1/operations", "/v1/events", "/v1/audit-log"] {
        let own = platform.send("GET", path, &token, &[], None).await;
        assert_eq!(
            (own.status, own.body["items"].to_string()),
            (StatusCode::OK, "[]".to_owned()),
            "{path}"
        );
    }
    let body = json!({"name": "theirs", "password": PASSWORD});
    let made = platform
        .send("POST", "/v1/tenants/demo/clusters", &token, &[], Some(&body))
        .await;
    assert_eq!(made.is(), (404, "not-found"));
    assert_eq!(platform.world().await.clusters.len(), 1);
}

#[tokio::test]
async fn all_invalid_keys_get_the_same_error() {
    let platform = TestPlatform::new().await;
    let (id, secret) = platform.owner.split_at(37);
    let revoked = platform.key(None, Role::Owner).await;
    let revoked_id = revoked.parse::<crate::Token>().unwrap().id();
    platform
        .put(Write::RevokeApiKey(revoked_id, platform.shared.now()))
        .await;
    let wrong_secret = format!("{id}{}", secret.replace('7', "8"));
    let unknown_key = platform.owner.replace("tnr_0", "tnr_f");
    let mut answers = Vec::new();
    for token in ["", "x", &wrong_secret, &unknown_key, &revoked] {
        let reply = platform.send("GET", "/v1/tenants", token, &[], None).await;
        assert_eq!(reply.is(), (401, "unauthenticated"), "{token}");
        assert_eq!(reply.header("www-authenticate"), "Bearer realm=\"tenure\"");
        answers.push(reply.body["detail"].clone());
    }
    answers.dedup();
    assert_eq!(answers.len(), 1);
    let twice = [("authorization", platform.owner.as_str())];
    assert_eq!(
        platform
            .send("GET", "/v1/tenants", &platform.owner, &twice, None)
            .await
            .status,
        401
    );
}

#[tokio::test]
async fn an_expired_key_is_refused() {
    let platform = TestPlatform::new().await;
    let body = json!({"name": "short", "role": "viewer", "expires_in_days": 1});
    let made = platform.post("/v1/api-keys", &body).await;
    let token = made.body["token"].as_str().unwrap();
    assert_eq!(platform.send("GET", "/v1/whoami", token, &[], None).await.status, 200);
    platform.clock.advance(Duration::from_secs(24 * 3600));
    assert_eq!(platform.send("GET", "/v1/whoami", token, &[], None).await.status, 401);
}

#[tokio::test]
async fn failed_logins_and_busy_keys_are_limited() {
    let platform = TestPlatform::with(Options {
        requests_per_second: 2,
        ..Options::default()
    })
    .await;
    let statuses = [200, 200, 429];
    for status in statuses {
        assert_eq!(platform.get("/v1/whoami").await.status, status);
    }
    let refused = platform.get("/v1/whoami").await;
    assert_eq!(
        (refused.code(), refused.header("retry-after")),
        ("too-many-requests", "1")
    );
    assert_eq!(refused.body["retry_after"], 1);
    let mut last = 0;
    for _ in 0..11 {
        last = platform.send("GET", "/v1/whoami", "x", &[], None).await.status.as_u16();
    }
    assert_eq!(last, 429);
    // A valid key is accepted from the same address.
    platform.clock.advance(Duration::from_secs(1));
    assert_eq!(platform.get("/v1/whoami").await.status, 200);
}

#[tokio::test]
async fn a_change_continues_after_its_caller_disconnects() {
    let platform = TestPlatform::new().await;
    let started = Arc::new(Notify::new());
    let notify = Arc::clone(&started);
    platform.store.intercept(move |_: &Change| {
        notify.notify_one();
        Fate::Apply
    });
    let body = json!({"name": "demo"});
    // The caller disconnects when the audit row is being written.
    tokio::select! {
        biased;
        () = started.notified() => {}
        reply = platform.post("/v1/tenants", &body) => panic!("{}", reply.text),
    }
    let bound = tokio::time::Instant::now() + Duration::from_secs(10);
    while platform.world().await.tenants.is_empty()
        || platform.get("/v1/audit-log").await.body["items"][0]["status"] != 201
    {
        assert!(
            tokio::time::Instant::now() < bound,
            "the change was cancelled with its caller"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
