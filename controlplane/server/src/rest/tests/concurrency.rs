//! Limits on concurrent requests.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::json;
use tenure_control_model::Role;

use super::platform::{PASSWORD, TestPlatform};
use crate::service::CHANGES_MAX;
use crate::service::concurrency::{RUNNING_PER_TENANT_MAX, WAITING_PER_CALLER_MAX};
use crate::service::rate::{Account, Caller};

#[tokio::test]
async fn a_change_without_a_permit_is_refused() {
    let platform = TestPlatform::new().await;
    let body = json!({"name": "demo"});
    let all = u32::try_from(CHANGES_MAX).unwrap();
    let permits = platform.rest.service.changes.acquire_many(all).await.unwrap();
    let refused = platform.post("/v1/tenants", &body).await;
    assert_eq!((refused.is(), refused.header("retry-after")), ((503, "busy"), "1"));
    assert_eq!(platform.get("/v1/audit-log").await.body["items"], json!([]));
    assert_eq!(platform.world().await.tenants, [], "reads need no permit");
    drop(permits);
    assert_eq!(platform.post("/v1/tenants", &body).await.status, 201);
}

#[tokio::test]
async fn parallel_creations_never_conflict_with_each_other_or_with_another_writer() {
    let platform = Arc::new(TestPlatform::new().await);
    platform.shop().await;
    let other = Arc::clone(&platform);
    let writer = tokio::spawn(async move {
        loop {
            let shop = other.world().await.clusters[0].clone();
            other.put(tenure_control_model::Write::cluster(shop)).await;
        }
    });
    let create = async |number| {
        let body = json!({"name": format!("c{number}"), "password": PASSWORD, "memory_bytes": 1 << 20});
        platform.post("/v1/tenants/demo/clusters", &body).await.status
    };
    assert_eq!(futures::future::join_all((0..12).map(create)).await, [202; 12]);
    writer.abort();
    let ports = platform.world().await.clusters.into_iter().map(|cluster| cluster.port);
    assert_eq!(std::collections::BTreeSet::from_iter(ports).len(), 13);
}

#[tokio::test]
async fn a_caller_cannot_hold_all_permits_to_wait() {
    let platform = Arc::new(TestPlatform::new().await);
    let begun = platform.post("/v1/admin/log-groups/verify", &json!({})).await;
    let path = format!("/v1/operations/{}?wait=60s", begun.body["id"].as_str().unwrap());
    let other = platform.key(None, Role::Viewer).await;
    let wait = |token: &str| {
        let (platform, path, token) = (Arc::clone(&platform), path.clone(), token.to_owned());
        tokio::spawn(async move { platform.send("GET", &path, &token, &[], None).await })
    };
    let mut waiting: Vec<_> = (0..WAITING_PER_CALLER_MAX).map(|_| wait(&platform.owner)).collect();
    until_waiting(&platform, WAITING_PER_CALLER_MAX).await;
    let refused = platform.get(&path).await;
    assert_eq!(
        (refused.is(), refused.header("retry-after")),
        ((429, "too-many-requests"), "1")
    );
    waiting.push(wait(&other));
    until_waiting(&platform, WAITING_PER_CALLER_MAX + 1).await;
    platform.finish().await;
    for reply in waiting {
        assert_eq!(reply.await.unwrap().status, 200);
    }
    assert_eq!(platform.get(&path).await.status, 200);
}

#[tokio::test]
async fn the_requests_of_a_tenant_wait_for_its_own_and_delay_no_others() {
    let platform = TestPlatform::new().await;
    let (busy, other) = (platform.tenant("busy").await, platform.tenant("other").await);
    let (token, of_other) = (
        platform.key(Some(busy), Role::Owner).await,
        platform.key(Some(other), Role::Owner).await,
    );
    let permit = || {
        platform
            .rest
            .service
            .running_callers
            .acquire(Caller::Tenant(busy), RUNNING_PER_TENANT_MAX)
    };
    let running: Vec<_> = std::iter::from_fn(permit).collect();
    let send = |method, path, token| platform.send(method, path, token, &[], None);
    let (read, change) = tokio::join!(
        send("GET", "/v1/whoami", &token),
        send("DELETE", "/v1/tenants/busy/clusters/a", &token)
    );
    assert_eq!([read.is(), change.is()], [(429, "too-many-requests"); 2]);
    let meanwhile = async {
        assert_eq!(send("GET", "/v1/whoami", &of_other).await.status, 200);
        drop(running);
    };
    assert_eq!(tokio::join!(send("GET", "/v1/whoami", &token), meanwhile).0.status, 200);
}

#[tokio::test]
async fn a_tenant_whose_requests_have_used_up_its_time_on_the_thread_waits_and_delays_no_others() {
    let platform = TestPlatform::new().await;
    let (busy, other) = (platform.tenant("busy").await, platform.tenant("other").await);
    let (token, of_other) = (
        platform.key(Some(busy), Role::Owner).await,
        platform.key(Some(other), Role::Owner).await,
    );
    let service = &platform.rest.service;
    let key = service.authenticate(token.parse().ok(), None).await.unwrap();
    let account = Account::of(&key, &crate::requests::users::CHANGE);
    service.thread_time.charge(account, Duration::from_secs(100));
    let status = async |token| {
        platform
            .send("GET", "/v1/whoami", token, &[], None)
            .await
            .status
            .as_u16()
    };
    assert_eq!(tokio::join!(status(&token), status(&of_other)), (429, 200));
}

#[tokio::test]
async fn no_key_of_a_tenant_can_keep_its_admin_from_revoking_it() {
    let options = crate::Options {
        requests_per_second: 2,
        ..crate::Options::default()
    };
    let platform = TestPlatform::with(options).await;
    let demo = platform.tenant("demo").await;
    let (admin, operator) = (
        platform.key(Some(demo), Role::Admin).await,
        platform.key(Some(demo), Role::Operator).await,
    );
    let status = async |method, path: &str, token| platform.send(method, path, token, &[], None).await.status.as_u16();
    let exhaust = async |method, path, answer| {
        for _ in 0..30 {
            platform.clock.advance(Duration::from_millis(500));
            assert!([answer, 429].contains(&status(method, path, &operator).await));
        }
        while status(method, path, &operator).await != 429 {}
    };
    exhaust("DELETE", "/v1/tenants/demo/clusters/a", 403).await;
    assert_eq!(
        status("GET", "/v1/whoami", &operator).await,
        200,
        "forbidden requests count apart"
    );
    exhaust("POST", "/v1/tenants/demo/clusters/a/snapshots", 404).await;
    while status("GET", "/v1/whoami", &operator).await != 429 {}
    platform.clock.advance(Duration::from_millis(500));
    let permits = &platform.rest.service.running_callers;
    let running = [(); RUNNING_PER_TENANT_MAX - 1].map(|()| permits.acquire(Caller::Tenant(demo), usize::MAX));
    assert_eq!(
        status("GET", "/v1/whoami", &operator).await,
        429,
        "the last permit is for admins"
    );

    let path = format!(
        "/v1/tenants/demo/api-keys/{}",
        operator.parse::<crate::Token>().unwrap().id()
    );
    assert!(status("DELETE", &path, &admin).await < 300);
    drop(running);
    assert_eq!(status("GET", "/v1/whoami", &operator).await, 401);
}

#[tokio::test]
async fn a_tenant_adds_audit_rows_far_more_slowly_than_it_may_read() {
    let options = crate::Options {
        requests_per_second: 5,
        ..crate::Options::default()
    };
    let platform = TestPlatform::with(options).await;
    let token = platform.key(Some(platform.tenant("demo").await), Role::Metrics).await;
    let mut audited = 0;
    for _ in 0..100 {
        platform.clock.advance(Duration::from_millis(200));
        let refused = platform.send("DELETE", "/v1/tenants/demo", &token, &[], None).await;
        audited += usize::from(refused.status == 403);
    }
    // A burst of 50, and one each second.
    assert_eq!(audited, 69);
    let rows = platform.get("/v1/audit-log?page_size=100").await.body;
    assert_eq!(rows["items"].as_array().unwrap().len(), audited + 1);
}

#[tokio::test]
async fn a_large_response_is_stored_without_its_shards_and_users() {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "shop", "shards": 50, "memory_bytes": 1 << 20, "password": PASSWORD});
    let (path, key) = ("/v1/tenants/demo/clusters", [("idempotency-key", "a")]);
    let mut first = platform.post_with(path, &key, &body).await.body;
    let again = platform.post_with(path, &key, &body).await.body;
    assert_eq!(
        (first["shards"].as_array().unwrap().len(), &again["shards"]),
        (50, &json!([]))
    );
    first["cluster"]["users"] = json!([]);
    assert_eq!(
        (&again["cluster"], &again["operation"]),
        (&first["cluster"], &first["operation"])
    );
}

async fn until_waiting(platform: &TestPlatform, count: usize) {
    let reached = async {
        while platform.waiting() != count {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), reached).await.unwrap();
}

#[tokio::test]
async fn only_requests_without_a_valid_key_wait_for_their_turn() {
    let platform = TestPlatform::new().await;
    let turn = platform.rest.strangers.acquire().await.unwrap();
    assert_eq!(platform.get("/v1/tenants").await.status, 200);
    let paths = ["/openapi.json", "/healthz", "/no-such-path", "/v1/tenants"];
    let stranger = |path| Box::pin(platform.raw(Request::get(path).body(Body::empty()).unwrap()));
    let mut waiting = paths.map(stranger);
    for _ in 0..10 {
        for request in &mut waiting {
            assert!(futures::poll!(request).is_pending());
        }
    }
    drop(turn);
    let replies = futures::future::join_all(waiting).await;
    let statuses: Vec<_> = replies.iter().map(|reply| reply.status).collect();
    assert_eq!(statuses, [200, 200, 404, 401]);
}
