//! Repeated requests with an `Idempotency-Key`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tenure_control_model::{Change, Write};

use super::platform::{CLUSTERS, PASSWORD, TestPlatform};
use super::store::{Fate, is_audit};

const KEY: [(&str, &str); 1] = [("idempotency-key", "one")];

#[tokio::test]
async fn a_repeated_request_gets_the_same_response_and_is_not_carried_out() {
    let platform = TestPlatform::new().await;
    let demo = json!({"name": "demo"});
    let tenant = platform.post_with("/v1/tenants", &KEY, &demo).await;
    let again = platform.post_with("/v1/tenants", &KEY, &demo).await;
    assert_eq!((again.status, &again.body), (tenant.status, &tenant.body));
    assert_eq!(again.header("location"), tenant.header("location"));
    assert_eq!(
        (tenant.header("idempotent-replay"), again.header("idempotent-replay")),
        ("", "true")
    );

    let shop = json!({"name": "shop", "password": PASSWORD});
    let key = [("idempotency-key", "two")];
    let made = platform.post_with(CLUSTERS, &key, &shop).await;
    let again = platform.post_with(CLUSTERS, &key, &shop).await;
    assert_eq!((made.status.as_u16(), again.status.as_u16()), (202, 202));
    assert_eq!(
        (&again.body, again.header("location")),
        (&made.body, made.header("location"))
    );
    assert_eq!(platform.world().await.clusters.len(), 1);

    let failover = format!("{CLUSTERS}/shop/shards/0001/failover");
    let refused = platform
        .send(
            "POST",
            &failover,
            &platform.owner,
            &[("idempotency-key", "three")],
            None,
        )
        .await;
    assert_eq!(
        refused.is(),
        (409, "operation-in-progress"),
        "refused requests are not stored"
    );
}

#[tokio::test]
async fn another_request_with_the_same_key_is_refused() {
    let platform = TestPlatform::new().await;
    let send = async |path: &str, name: &str| {
        let body = json!({"name": name, "role": "viewer"});
        platform.post_with(path, &KEY, &body).await
    };
    assert_eq!(send("/v1/api-keys", "one").await.status, 201);
    assert_eq!(send("/v1/api-keys", "two").await.is(), (422, "idempotency-key-reused"));
    assert_eq!(send("/v1/tenants", "one").await.is(), (422, "idempotency-key-reused"));
    // The same text from another caller is another key.
    let other = platform.key(None, tenure_control_model::Role::Owner).await;
    let body = json!({"name": "two", "role": "viewer"});
    let made = platform.send("POST", "/v1/api-keys", &other, &KEY, Some(&body)).await;
    assert_eq!(made.status, 201, "{}", made.text);
}

#[tokio::test]
async fn an_invalid_idempotency_key_is_refused() {
    let platform = TestPlatform::new().await;
    let long = "k".repeat(256);
    for key in ["", "a b", "ä", &long] {
        let headers = [("idempotency-key", key)];
        let refused = platform
            .post_with("/v1/tenants", &headers, &json!({"name": "demo"}))
            .await;
        assert_eq!(refused.is(), (400, "invalid"), "{key}");
        assert_eq!(refused.body["errors"][0]["field"], "Idempotency-Key");
    }
    let headers = [("idempotency-key", &long[1..])];
    let made = platform
        .post_with("/v1/tenants", &headers, &json!({"name": "demo"}))
        .await;
    assert_eq!(made.status, 201);
}

#[tokio::test]
async fn the_response_is_stored_in_the_same_transaction_as_the_change() {
    let platform = TestPlatform::new().await;
    // The store accepts the change of the tenant, and fails all later changes.
    let mut is_done = false;
    platform.store.intercept(move |change: &Change| {
        if is_audit(change) {
            return Fate::Apply;
        }
        if is_done {
            return Fate::Fail;
        }
        is_done = change.writes.iter().any(|write| matches!(write, Write::PutTenant(..)));
        Fate::Apply
    });
    let body = json!({"name": "demo"});
    let made = platform.post_with("/v1/tenants", &KEY, &body).await;
    assert_eq!(made.status, 201, "{}", made.text);
    platform.store.stop_intercepting();
    let again = platform.post_with("/v1/tenants", &KEY, &body).await;
    assert_eq!(
        (again.status.as_u16(), again.header("idempotent-replay")),
        (201, "true")
    );
}

#[tokio::test]
async fn a_failed_request_is_not_stored_and_can_be_repeated() {
    let platform = TestPlatform::new().await;
    platform.store.fail_if(|change| !is_audit(change));
    let body = json!({"name": "demo"});
    let failed = platform.post_with("/v1/tenants", &KEY, &body).await;
    assert_eq!(failed.is(), (503, "database-unavailable"));
    assert_eq!(
        (failed.header("retry-after"), failed.body["retry_after"].as_u64()),
        ("1", Some(1))
    );
    platform.store.stop_intercepting();
    assert_eq!(platform.world().await.tenants.len(), 0);
    let made = platform.post_with("/v1/tenants", &KEY, &body).await;
    assert_eq!((made.status.as_u16(), made.header("idempotent-replay")), (201, ""));
}

#[tokio::test]
async fn identical_concurrent_requests_are_carried_out_once() {
    let platform = Arc::new(TestPlatform::new().await);
    platform.tenant("demo").await;
    let shop = json!({"name": "shop", "password": PASSWORD});
    let requests = (0..8).map(|_| platform.post_with(CLUSTERS, &KEY, &shop));
    let replies = futures::future::join_all(requests).await;
    for reply in &replies {
        assert_eq!(
            (reply.status.as_u16(), &reply.body),
            (202, &replies[0].body),
            "{}",
            reply.text
        );
    }
    let first = replies
        .iter()
        .filter(|reply| reply.header("idempotent-replay").is_empty());
    assert_eq!(first.count(), 1);
    let world = platform.world().await;
    assert_eq!((world.clusters.len(), world.operations.len()), (1, 1));
}

#[tokio::test]
async fn a_response_is_stored_for_a_day() {
    let platform = TestPlatform::new().await;
    let body = json!({"name": "demo"});
    assert_eq!(platform.post_with("/v1/tenants", &KEY, &body).await.status, 201);
    platform.clock.advance(Duration::from_secs(24 * 3600));
    let body = json!({"name": "other"});
    let made = platform.post_with("/v1/tenants", &KEY, &body).await;
    assert_eq!(
        (made.status.as_u16(), made.header("idempotent-replay")),
        (201, ""),
        "{}",
        made.text
    );
}
