//! Operations, and requests that wait for them.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::json;

use tenure_control_model::{Role, Write};
use tenure_control_store::Store;

use super::platform::{Reply, SHOP, TestPlatform};
use crate::testing::drive;

const VERIFY: &str = "/v1/admin/log-groups/verify";

#[tokio::test]
async fn the_log_is_verified_once_at_a_time() {
    let platform = TestPlatform::new().await;
    let begun = platform.send("POST", VERIFY, &platform.owner, &[], None).await;
    assert_eq!(
        (begun.status.as_u16(), begun.body["kind"].as_str()),
        (202, Some("verify-log")),
        "{}",
        begun.text
    );
    let id = begun.body["id"].as_str().unwrap();
    assert_eq!(begun.header("location"), format!("/v1/operations/{id}"));
    let second = platform.post(VERIFY, &json!({})).await;
    assert_eq!(
        (second.is(), second.body["operation"].as_str()),
        ((409, "operation-in-progress"), Some(id))
    );
    platform.finish().await;
    assert_eq!(platform.post(VERIFY, &json!({})).await.status, 202);
}

#[tokio::test]
async fn a_waiting_request_is_answered_at_the_end_of_the_operation() {
    let platform = Arc::new(TestPlatform::new().await);
    let begun = platform.post(VERIFY, &json!({})).await;
    let path = format!("/v1/operations/{}?wait=60s", begun.body["id"].as_str().unwrap());
    let waiting = tokio::spawn({
        let platform = Arc::clone(&platform);
        async move { platform.get(&path).await }
    });
    while platform.waiting() == 0 {
        assert!(!waiting.is_finished(), "it did not wait");
        tokio::task::yield_now().await;
    }
    platform.finish().await;
    let answered = tokio::time::timeout(Duration::from_secs(30), waiting)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        (
            answered.body["state"].as_str(),
            answered.body["progress_percent"].as_u64()
        ),
        (Some("SUCCEEDED"), Some(100))
    );
}

#[tokio::test]
async fn a_waiting_request_is_answered_after_its_timeout() {
    let platform = TestPlatform::new().await;
    let begun = platform.post(VERIFY, &json!({})).await;
    let path = format!("/v1/operations/{}?wait=1s", begun.body["id"].as_str().unwrap());
    let answered = platform.get(&path).await;
    assert_eq!(
        (answered.status.as_u16(), answered.body["state"].as_str()),
        (200, Some("PENDING"))
    );
}

#[tokio::test]
async fn a_waiting_request_does_not_take_the_wake_up_of_the_reconcilers() {
    let platform = TestPlatform::new().await;
    let begun = platform.post(VERIFY, &json!({})).await;
    let path = format!("/v1/operations/{}?wait=1s", begun.body["id"].as_str().unwrap());
    platform.get(&path).await;
    tokio::time::timeout(Duration::from_secs(5), platform.shared.wake.notified())
        .await
        .unwrap();
}

async fn cancel(platform: &TestPlatform, token: &str, operation: &serde_json::Value) -> Reply {
    let path = format!("/v1/operations/{}/cancel", operation["id"].as_str().unwrap());
    platform.send("POST", &path, token, &[], None).await
}

#[tokio::test]
async fn a_cancelled_operation_has_ended_and_blocks_no_other() {
    let platform = TestPlatform::with_shop().await;
    for path in [
        VERIFY,
        &format!("{SHOP}/snapshots"),
        &format!("{SHOP}/shards/0001/failover"),
    ] {
        let begun = platform.post(path, &json!({})).await.body;
        let operation = begun.get("operation").unwrap_or(&begun);
        assert_eq!(
            platform.post(path, &json!({})).await.is(),
            (409, "operation-in-progress")
        );
        let cancelled = cancel(&platform, &platform.owner, operation).await;
        assert_eq!(cancelled.status, 200, "{}", cancelled.text);
        let ended = (&cancelled.body["state"], &cancelled.body["error"]["code"]);
        assert_eq!(ended, (&json!("FAILED"), &json!("cancelled")));
        assert_eq!(cancel(&platform, &platform.owner, operation).await.body, cancelled.body);
        assert_eq!(platform.post(path, &json!({})).await.status, 202, "{path}");
    }
}

#[tokio::test]
async fn a_cancelled_failover_withdraws_its_order() {
    let platform = TestPlatform::new().await;
    let (_, before) = platform.shop().await;
    let begun = platform.post(&format!("{SHOP}/shards/0001/failover"), &json!({})).await;
    let order = drive(&platform.rest.service.view().await.unwrap()).remove(0);
    platform.store.apply(order).await.unwrap();
    assert!(platform.world().await.shards[0].give_up.is_some());
    cancel(&platform, &platform.owner, &begun.body["operation"]).await;
    let after = &platform.world().await.shards[0];
    assert_eq!((after.give_up, after.preferred), (None, before.preferred));
}

#[tokio::test]
async fn a_step_that_was_planned_before_a_cancellation_is_refused() {
    let platform = TestPlatform::with_shop().await;
    let begun = platform.post(&format!("{SHOP}/snapshots"), &json!({})).await;
    let step = drive(&platform.rest.service.view().await.unwrap()).remove(0);
    cancel(&platform, &platform.owner, &begun.body["operation"]).await;
    platform.store.apply(step).await.unwrap_err();
}

#[tokio::test]
async fn an_operation_that_cannot_be_cancelled_says_what_to_do_instead() {
    let platform = TestPlatform::with_demo().await;
    let begun = platform.post_cluster("shop").await.body;
    let refused = cancel(&platform, &platform.owner, &begun["operation"]).await;
    assert_eq!(refused.is(), (409, "not-cancellable"));
    let detail = "create-cluster of demo/shop cannot be cancelled: delete the cluster instead";
    assert_eq!(refused.body["detail"], detail);
    assert_eq!(platform.world().await.operations.len(), 1);
}

#[tokio::test]
async fn a_tenant_cancels_only_its_own_operations() {
    let platform = TestPlatform::new().await;
    let (shop, _) = platform.shop().await;
    let own = platform.key(Some(shop.tenant), Role::Operator).await;
    let other = platform.key(Some(platform.tenant("other").await), Role::Owner).await;
    let snapshots = &platform.post(&format!("{SHOP}/snapshots"), &json!({})).await.body["operation"];
    let verification = &platform.post(VERIFY, &json!({})).await.body;
    assert_eq!(cancel(&platform, &other, snapshots).await.is(), (404, "not-found"));
    assert_eq!(cancel(&platform, &own, verification).await.is(), (404, "not-found"));
    assert_eq!(platform.world().await.operations.len(), 2);
    assert_eq!(cancel(&platform, &own, snapshots).await.status, 200);
}

#[tokio::test]
async fn an_operation_of_a_newer_control_plane_is_left_as_it_is() {
    let platform = TestPlatform::new().await;
    let begun = platform.post(VERIFY, &json!({})).await;
    let mut operation = platform.world().await.operations.remove(0);
    operation.kind = "of-tomorrow".to_owned();
    platform.put(Write::operation(operation)).await;
    assert_eq!(drive(&platform.rest.service.view().await.unwrap()), []);
    assert_eq!(
        cancel(&platform, &platform.owner, &begun.body).await.is(),
        (409, "not-cancellable")
    );
}

#[tokio::test]
async fn a_tenant_sees_that_the_platform_has_cancelled_its_operation() {
    let platform = TestPlatform::with_shop().await;
    let begun = platform.post(&format!("{SHOP}/snapshots"), &json!({})).await;
    cancel(&platform, &platform.owner, &begun.body["operation"]).await;
    let audited = platform.get("/v1/audit-log?tenant=demo").await.body;
    assert!(audited["items"][0]["path"].as_str().unwrap().ends_with("/cancel"));
    let events = platform.get("/v1/events?tenant=demo").await.body;
    assert_eq!(
        events["items"][0]["message"],
        "create-snapshots of demo/shop was cancelled"
    );
}

#[tokio::test]
async fn a_deletion_that_has_ended_without_its_result_is_started_again() {
    let platform = TestPlatform::with_shop().await;
    for _ in 0..2 {
        assert_eq!(platform.delete(SHOP).await.status, 202);
        assert_eq!(platform.world().await.operations.len(), 1);
        platform.finish().await;
    }
}

/// A table that nobody else holds is changed in place, so its address stays.
#[tokio::test]
async fn requests_that_wait_keep_no_old_copy_of_the_world() {
    let platform = TestPlatform::new().await;
    let (shop, _) = platform.shop().await;
    let begun = platform.post(VERIFY, &json!({})).await;
    let path = format!("/v1/operations/{}?wait=60s", begun.body["id"].as_str().unwrap());
    let (asked, is_asked) = tokio::sync::oneshot::channel();
    let body = futures::stream::once(async {
        asked.send(()).unwrap();
        std::future::pending::<std::io::Result<Vec<u8>>>().await
    });
    let slow = Request::post("/v1/tenants").header("authorization", format!("Bearer {}", platform.owner));
    let slow = slow.body(Body::from_stream(body)).unwrap();
    let addresses = async {
        is_asked.await.unwrap();
        while platform.waiting() == 0 {
            tokio::task::yield_now().await;
        }
        let before = platform.world().await.clusters.as_ptr();
        platform.put(Write::PutSlotsCrossed(shop.id, shop.created_at)).await;
        (before, platform.world().await.clusters.as_ptr())
    };
    tokio::select! {
        reply = platform.get(&path) => panic!("{}", reply.text),
        reply = platform.raw(slow) => panic!("{}", reply.text),
        (before, after) = addresses => assert_eq!(before, after),
    }
}
