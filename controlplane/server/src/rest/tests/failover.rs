//! Requested failovers.

use std::time::Duration;

use serde_json::json;
use tenure_control_model::{ClusterState, Expect, NodeReport, Standing, Write};
use tenure_types::NodeId;

use super::platform::TestPlatform;
use crate::handover::Failover;
use crate::workflow;

const FAILOVER: &str = "/v1/tenants/demo/clusters/shop/shards/0001/failover";

/// Returns a platform with the cluster `shop` and its shard on all three nodes.
async fn shop_on_three() -> TestPlatform {
    let platform = TestPlatform::new().await;
    let (_, shard) = platform.shop().await;
    let on: Vec<u64> = platform
        .world()
        .await
        .replicas
        .iter()
        .map(|replica| replica.node.get())
        .collect();
    let third = (1..=3).find(|node| !on.contains(node)).unwrap();
    let mut replica = platform.world().await.replicas[0].clone();
    replica.node = NodeId::new(third);
    replica.shard = shard.id;
    platform.put(Write::PutReplica(replica, Expect::Absent)).await;
    platform.report_all(NodeId::new(1)).await;
    platform
}

#[tokio::test]
async fn the_most_advanced_replica_is_the_next_primary() {
    let platform = shop_on_three().await;
    let begun = platform.post(FAILOVER, &json!({})).await;
    assert_eq!(begun.status, 202, "{}", begun.text);
    // Node 3 has one record less than node 2.
    assert_eq!(begun.body["operation"]["target"], "demo/shop/0001 to data-2");
    let world = platform.world().await;
    let (shard, to) = (world.shards[0].id, NodeId::new(2));
    assert_eq!(workflow::of(&world.operations[0]), Some(Failover { shard, to }));
    let steps: Vec<_> = world.operations[0]
        .steps
        .iter()
        .map(|step| step.name.as_str())
        .collect();
    assert_eq!(steps, ["catch up", "hand over", "confirm"]);
    let second = platform.post(FAILOVER, &json!({})).await;
    assert_eq!(second.is(), (409, "operation-in-progress"));
    assert_eq!(second.body["operation"], begun.body["operation"]["id"]);
}

#[tokio::test]
async fn the_body_may_be_empty() {
    let platform = shop_on_three().await;
    let begun = platform.send("POST", FAILOVER, &platform.owner, &[], None).await;
    assert_eq!(begun.status, 202, "{}", begun.text);
}

#[tokio::test]
async fn only_a_live_replica_that_is_not_the_primary_takes_over() {
    let platform = shop_on_three().await;
    platform.add_node(4, "d").await;
    platform.advance(Duration::from_secs(60), &[1, 3, 4]).await;
    platform.report_all(NodeId::new(1)).await;
    for (to, status, code) in [
        ("data-1", 409, "already-primary"),
        ("data-2", 409, "not-a-replica"),
        ("data-4", 409, "not-a-replica"),
        ("data-9", 409, "not-a-replica"),
        ("node-3", 400, "invalid"),
    ] {
        let refused = platform.post(FAILOVER, &json!({"to": to})).await;
        assert_eq!(refused.is(), (status, code), "{to}: {}", refused.text);
    }
    assert_eq!(platform.world().await.operations, []);
    let begun = platform.post(FAILOVER, &json!({"to": "data-3"})).await;
    assert_eq!(
        begun.body["operation"]["target"], "demo/shop/0001 to data-3",
        "{}",
        begun.text
    );
}

#[tokio::test]
async fn a_shard_moves_to_an_upgraded_node_only_after_its_other_replicas_are_upgraded() {
    let platform = shop_on_three().await;
    platform.upgrade(2).await;
    let to_upgraded = json!({"to": "data-2"});
    let refused = platform.post(FAILOVER, &to_upgraded).await;
    assert_eq!(refused.is(), (409, "newer-engine"), "{}", refused.text);
    refused.assert_contains("upgrade data-3 first");
    // Although node 2 is more advanced than node 3.
    let begun = platform.post(FAILOVER, &json!({})).await;
    assert_eq!(
        begun.body["operation"]["target"], "demo/shop/0001 to data-3",
        "{}",
        begun.text
    );
    platform.finish().await;
    platform.upgrade(3).await;
    let begun = platform.post(FAILOVER, &to_upgraded).await;
    assert_eq!(begun.status, 202, "its owner is upgraded last: {}", begun.text);
}

#[tokio::test]
async fn an_outdated_replica_does_not_prevent_a_failover() {
    let platform = shop_on_three().await;
    for node in [1, 2] {
        platform.upgrade(node).await;
    }
    let to_upgraded = json!({"to": "data-2"});
    assert_eq!(platform.post(FAILOVER, &to_upgraded).await.is(), (409, "newer-engine"));
    let is_outdated = |report: &mut NodeReport| report.replicas[0].standing = Standing::Outdated;
    platform.change_report(NodeId::new(3), is_outdated).await;
    let begun = platform.post(FAILOVER, &to_upgraded).await;
    assert_eq!(begun.status, 202, "{}", begun.text);
}

#[tokio::test]
async fn a_cluster_that_is_made_during_an_upgrade_begins_with_the_oldest_engine() {
    let platform = TestPlatform::new().await;
    platform.upgrade(1).await;
    let (_, shard) = platform.shop().await;
    assert_eq!(shard.preferred, NodeId::new(2));
}

#[tokio::test]
async fn a_failover_needs_a_live_replica() {
    let platform = shop_on_three().await;
    platform.advance(Duration::from_secs(60), &[1]).await;
    assert_eq!(platform.post(FAILOVER, &json!({})).await.is(), (409, "not-a-replica"));
}

#[tokio::test]
async fn a_cluster_that_is_not_active_has_no_failovers() {
    let platform = shop_on_three().await;
    platform.put_shop(|shop| shop.state = ClusterState::Creating).await;
    assert_eq!(platform.post(FAILOVER, &json!({})).await.is(), (409, "not-active"));
    let missing = FAILOVER.replace("0001", "0002");
    assert_eq!(platform.post(&missing, &json!({})).await.is(), (404, "not-found"));
}
