//! Rotation and replacement of the password of a cluster.

use serde_json::json;
use tenure_types::NodeId;

use super::platform::{PASSWORD, SHOP, TestPlatform};
use crate::settings::hash;

const CHANGE: &str = "/v1/tenants/demo/clusters/shop/password";
const A: &str = PASSWORD;
const B: &str = "the-second-password";
const C: &str = "the-third-password";

#[tokio::test]
async fn each_action_leaves_the_right_passwords_and_can_be_repeated() {
    let platform = TestPlatform::with_shop().await;
    let steps: [(_, _, _, &[&str]); 14] = [
        ("finish", None, 200, &[A]),
        ("rotate", Some(A), 400, &[A]),
        ("rotate", None, 400, &[A]),
        ("rotate", Some("short"), 400, &[A]),
        ("rotate", Some(B), 202, &[A, B]),
        ("rotate", Some(B), 200, &[A, B]),
        ("rotate", Some(C), 409, &[A, B]),
        ("finish", Some(C), 400, &[A, B]),
        ("abort", None, 202, &[A]),
        ("rotate", Some(C), 202, &[A, C]),
        ("finish", None, 202, &[C]),
        ("abort", None, 200, &[C]),
        ("rotate", Some(A), 202, &[C, A]),
        ("replace", Some(B), 202, &[B]),
    ];
    for (action, password, status, accepted) in steps {
        let reply = platform
            .post(CHANGE, &json!({"action": action, "password": password}))
            .await;
        assert_eq!(reply.status, status, "{action} {password:?}: {}", reply.text);
        assert_eq!(platform.drive().await.is_some(), status == 202);
        platform.report_all(NodeId::new(1)).await;
        assert_eq!(platform.drive().await, None);
        let user = platform.world().await.clusters[0].users[0].clone();
        let hashes = user.passwords.items().to_vec();
        assert_eq!(
            hashes,
            Vec::from_iter(accepted.iter().copied().map(hash)),
            "{action} {password:?}"
        );
        assert_eq!(platform.get(SHOP).await.body["password_rotation"], accepted.len() == 2);
    }
}

#[tokio::test]
async fn a_password_can_be_replaced_during_another_operation() {
    let platform = TestPlatform::with_shop().await;
    assert_eq!(platform.patch(SHOP, &json!({"replicas": 2})).await.status, 202);
    assert_eq!(
        platform
            .post(CHANGE, &json!({"action": "replace", "password": B}))
            .await
            .status,
        202
    );
}

#[tokio::test]
async fn a_password_is_not_changed_together_with_the_shards() {
    let platform = TestPlatform::with_shop().await;
    let body = json!({"name": "shop", "password": B, "shards": 2});
    let reply = platform.send("PUT", SHOP, &platform.owner, &[], Some(&body)).await;
    assert!(
        reply.status == 400 && reply.text.contains("change the password first"),
        "{}",
        reply.text
    );
}

#[tokio::test]
async fn a_put_with_either_password_does_not_end_a_rotation() {
    let platform = TestPlatform::with_shop().await;
    platform.post(CHANGE, &json!({"action": "rotate", "password": B})).await;
    for (password, is_rotating) in [(A, true), (B, true), (C, false)] {
        let body = json!({"name": "shop", "password": password});
        let reply = platform.send("PUT", SHOP, &platform.owner, &[], Some(&body)).await;
        assert_eq!(
            reply.body["cluster"]["password_rotation"], is_rotating,
            "{}",
            reply.text
        );
    }
}
