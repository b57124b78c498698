//! Users of a cluster: their changes by requests and by clients, the wait for the nodes, and the limits.

use std::time::Duration;

use futures::FutureExt;
use serde_json::{Value, json};
use tenure_control_model::{Cluster, Shard, Write};
use tenure_types::{NodeId, access_digest};
use tenure_wire::control_v1::UserChange;

use super::platform::{PASSWORD, SHOP, TestPlatform};
use crate::service::Service;
use crate::sessions::users::change;

const USERS: &str = "/v1/tenants/demo/clusters/shop/users";
const ANN: &str = "/v1/tenants/demo/clusters/shop/users/ann";

/// Creates a cluster whose nodes confirm every change by themselves.
async fn confirming_shop(platform: &TestPlatform) -> (Cluster, Shard) {
    let made = platform.shop().await;
    let shared = platform.shared.clone();
    tokio::spawn(async move {
        while let Ok(world) = shared.store.world().await {
            for node in [1, 2] {
                let mut report = crate::testing::report(node, Vec::new());
                (report.generation, report.at) = (world.generation, shared.now());
                let _ = shared.store.apply(Write::PutReport(report).into()).await;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    made
}

#[tokio::test]
async fn rules_replace_the_permissions_and_leave_the_rest_of_a_user() {
    let platform = TestPlatform::new().await;
    confirming_shop(&platform).await;
    let created = platform
        .post(
            USERS,
            &json!({"name": "ann", "rules": "~a* +@read", "password": PASSWORD}),
        )
        .await;
    assert_eq!((created.is(), created.header("location")), ((201, ""), ANN));
    assert_eq!(
        platform.post(USERS, &json!({"name": "ann"})).await.is(),
        (409, "already-exists")
    );
    for body in [
        json!({"name": ".."}),
        json!({"name": "bob", "rules": "reset +get", "password": PASSWORD}),
    ] {
        assert_eq!(platform.post(USERS, &body).await.is(), (400, "invalid"), "{body}");
    }
    for (body, field, expected) in [
        (
            json!({"add_rules": "+set"}),
            "rules",
            json!("~a* resetchannels -@all +@read +set"),
        ),
        (
            json!({"rules": "+get (&b +set)"}),
            "rules",
            json!("resetchannels -@all +get (resetchannels &b -@all +set)"),
        ),
        (
            json!({"password": "the-second-password", "password_action": "rotate"}),
            "passwords",
            json!(2),
        ),
        (json!({"password": "the-third-password"}), "passwords", json!(1)),
        (json!({"enabled": false}), "enabled", json!(false)),
        (
            json!({"expires_at": "2100-01-01T01:00:00+01:00"}),
            "expires_at",
            json!("2100-01-01T00:00:00.000Z"),
        ),
        (json!({"expires_at": "never"}), "expires_at", Value::Null),
    ] {
        assert_eq!(platform.patch(ANN, &body).await.body[field], expected, "{body}");
    }
    let before = platform.get(ANN).await.body;
    for body in [
        json!({"enabled": true, "rules": "+nope"}),
        json!({"add_rules": "(+get"}),
        json!({"add_rules": format!("({})", "+get ".repeat(2049))}),
        json!({"expires_at": "1970-01-01T00:00:00Z"}),
    ] {
        assert_eq!(platform.patch(ANN, &body).await.is(), (400, "invalid"), "{body}");
    }
    // The password of the cluster is that of `default`, which is not the first user any more.
    let replace = json!({"action": "replace", "password": "the-fourth-password"});
    let ann = platform.world().await.clusters[0].users[0].clone();
    assert_eq!(platform.post(&format!("{SHOP}/password"), &replace).await.status, 202);
    assert_eq!(
        (
            platform.get(ANN).await.body,
            &platform.world().await.clusters[0].users[0]
        ),
        (before, &ann)
    );

    assert_eq!(
        platform.delete(&format!("{USERS}/default")).await.why(),
        ("invalid", "default-user")
    );
    assert_eq!(
        [platform.delete(ANN).await.status, platform.delete(ANN).await.status],
        [204, 404]
    );
    assert_eq!(platform.get(USERS).await.body["items"][0]["name"], "default");
}

/// Lets the replica on a node report the current users.
async fn report_users(platform: &TestPlatform, node: u64) {
    let world = platform.world().await;
    let mut report = world.last_report(NodeId::new(node)).unwrap().clone();
    (report.generation, report.replicas[0].access_digest) = (world.generation, Some(world.clusters[0].access_digest()));
    report.at = platform.shared.clock.wall();
    platform.put(Write::PutReport(report)).await;
}

#[tokio::test]
async fn a_change_is_answered_when_each_node_has_it_or_has_lost_its_lease() {
    let platform = TestPlatform::with_shop().await;
    platform.advance(Duration::from_secs(10), &[1, 2, 3]).await;
    platform.report_all(NodeId::new(1)).await;
    for node in [1, 2] {
        report_users(&platform, node).await;
    }
    let reason = async || platform.get(SHOP).await.body["conditions"][7]["reason"].clone();
    let body = json!({"name": "ann"});
    let mut creating = std::pin::pin!(platform.post(USERS, &body));
    while reason().await != "NotAppliedYet" {
        assert!(creating.as_mut().now_or_never().is_none());
        tokio::task::yield_now().await;
    }
    report_users(&platform, 1).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(200), creating.as_mut())
            .await
            .is_err()
    );
    platform.advance(Duration::from_secs(10), &[1, 3]).await;
    report_users(&platform, 1).await;
    assert!(
        tokio::time::timeout(Duration::from_millis(200), creating.as_mut())
            .await
            .is_err()
    );
    crate::bulletin::tests::write_bulletin(&platform.shared).await;
    assert_eq!(creating.await.status, 201);
    assert_eq!(reason().await, "NodeCutOff");
    report_users(&platform, 2).await;
    assert_eq!(reason().await, "AllReplicasCurrent");
}

#[tokio::test]
async fn a_node_changes_users_only_of_its_clusters_and_for_a_user_that_is_current() {
    let platform = TestPlatform::new().await;
    let ((shop, shard), service) = (confirming_shop(&platform).await, Service::new(platform.shared.clone()));
    let current = access_digest(&shop.users, None);
    for (node, caller, caller_digest, is_made) in [
        (3, "default", current, false),
        (1, "default", 1, false),
        (1, "gone", current, false),
        (1, "default", current, true),
    ] {
        let requested = UserChange {
            stream: shard.stream.to_bits(),
            caller: caller.to_owned(),
            caller_digest,
            names: vec!["ann".to_owned()],
            ..UserChange::default()
        };
        let outcome = change(&service, |caller| caller == NodeId::new(node), requested).await;
        assert_eq!(
            (outcome.is_ok(), platform.get(ANN).await.status == 200),
            (is_made, is_made),
            "{node} {caller}"
        );
    }
}

#[tokio::test]
async fn the_rules_of_the_largest_user_are_accepted_as_they_are_shown() {
    let platform = TestPlatform::new().await;
    confirming_shop(&platform).await;
    for (count, digits) in [(1998, 20), (49, 1000)] {
        let patterns =
            |range: std::ops::Range<usize>| Vec::from_iter(range.map(|at| format!("~{at:0digits$}"))).join(" ");
        let created = platform
            .post(USERS, &json!({"name": count.to_string(), "rules": patterns(0..count)}))
            .await;
        assert_eq!(created.status, 201);
        let path = format!("{USERS}/{count}");
        let again = json!({"rules": created.body["rules"].as_str().unwrap()});
        assert_eq!(platform.patch(&path, &again).await.status, 200);
        let more = json!({"add_rules": patterns(count..count + 1)});
        assert_eq!(platform.patch(&path, &more).await.is(), (409, "too-many-users"));
    }
}

#[tokio::test]
async fn the_users_of_a_tenant_have_a_limit_that_never_prevents_a_revocation() {
    let platform = TestPlatform::with(crate::Options {
        requests_per_second: 1000,
        ..crate::Options::default()
    })
    .await;
    confirming_shop(&platform).await;
    let patterns = |count: usize| Vec::from_iter((0..count).map(|at| format!("~{at:01000}"))).join(" ");
    let create = async |name: usize, count| {
        platform
            .post(USERS, &json!({"name": name.to_string(), "rules": patterns(count)}))
            .await
    };
    let mut name = 0;
    while create(name, 15).await.status == 201 {
        name += 1;
    }
    assert_eq!(create(name, 15).await.is(), (409, "too-many-users"));
    assert!((30..35).contains(&name), "{name}");
    assert_eq!(
        platform
            .patch(&format!("{USERS}/0"), &json!({"enabled": false}))
            .await
            .status,
        200
    );
    assert_eq!(platform.delete(&format!("{USERS}/0")).await.status, 204);
    assert_eq!(create(name, 15).await.status, 201);
}

#[tokio::test]
async fn a_large_user_is_stored_for_a_retry_without_its_rules() {
    let platform = TestPlatform::new().await;
    confirming_shop(&platform).await;
    let rules = Vec::from_iter((0..200).map(|number| format!("~{number:0100}"))).join(" ");
    let (user, key) = (
        json!({"name": "ann", "rules": rules, "password": PASSWORD}),
        [("idempotency-key", "one")],
    );
    for is_whole in [true, false] {
        let created = platform.post_with(USERS, &key, &user).await;
        assert_eq!((created.is(), created.body["rules"] != ""), ((201, ""), is_whole));
    }
}
