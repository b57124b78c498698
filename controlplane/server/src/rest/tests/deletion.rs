//! Protection against deletion, final snapshots, and restores of deleted clusters.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::Beginning;
use tenure_types::{Clock, Lsn, NodeId};

use super::platform::{CLUSTERS, PASSWORD, Reply, SHOP, TestPlatform};
use crate::operations::WORKFLOWS;
use crate::snapshotters::orders;
use crate::workflow::Driver;

const DELETED: &str = "/v1/tenants/demo/deleted-clusters";

impl TestPlatform {
    /// Deletes `shop`, whose last record is 9.
    pub(super) async fn delete_shop(&self, query: &str) {
        let shard = self.world().await.shards[0].clone();
        assert_eq!(self.delete(&format!("{SHOP}{query}")).await.status, 202);
        self.report_all(NodeId::new(1)).await;
        self.drive().await;
        self.save(&shard, &[(9, 0)]).await;
        let mut driver = Driver::new(WORKFLOWS, self.log.clone(), Default::default());
        while !self.world().await.operations.is_empty() {
            for change in driver.plan(&self.rest.service.view().await.unwrap()) {
                self.shared.store.apply(change).await.unwrap();
            }
            tokio::task::yield_now().await;
        }
    }

    pub(super) async fn restore_as(&self, name: &str, restore: Value) -> Reply {
        self.post(
            CLUSTERS,
            &json!({"name": name, "password": PASSWORD, "restore": restore}),
        )
        .await
    }
}

#[tokio::test]
async fn a_protected_cluster_is_not_deleted_even_while_it_is_being_created() {
    let platform = TestPlatform::with_demo().await;
    platform
        .post(
            CLUSTERS,
            &json!({"name": "shop", "password": PASSWORD, "deletion_protection": true}),
        )
        .await;
    assert_eq!(platform.delete(SHOP).await.is(), (409, "deletion-protected"));
    platform.patch(SHOP, &json!({"deletion_protection": false})).await;
    assert_eq!(platform.delete(SHOP).await.is(), (202, ""));
    assert_eq!(
        platform.patch(SHOP, &json!({"deletion_protection": true})).await.code(),
        "not-active"
    );
}

#[tokio::test]
async fn streams_are_deleted_only_after_a_snapshot_that_began_when_all_replicas_had_stopped() {
    let platform = TestPlatform::new().await;
    let (_, shard) = platform.shop().await;
    platform.delete(SHOP).await;
    let waits = async || platform.drive().await.unwrap();
    let ordered = async || {
        Vec::from_iter(
            orders(&platform.world().await, platform.clock.wall())
                .iter()
                .map(|order| order.begun_from_millis),
        )
    };
    assert_eq!(waits().await, "stop replicas: data-1 still hosts a replica");
    platform.advance(Duration::from_secs(1), &[1, 2, 3]).await;
    platform.save(&shard, &[(8, 0)]).await;
    platform.advance(Duration::from_secs(1), &[1, 2, 3]).await;
    platform.report_all(NodeId::new(1)).await;
    assert_eq!(
        waits().await,
        "make final snapshot: shard 0001 has no final snapshot yet"
    );
    let stopped_at = platform.clock.wall().as_unix_millis();
    platform.advance(Duration::from_secs(60), &[]).await;
    assert!(
        waits()
            .await
            .starts_with("make final snapshot: no snapshotter is responding; wait, or")
    );
    assert_eq!(ordered().await, [stopped_at]);
    platform.save(&shard, &[(8, 61), (9, 1)]).await;
    assert_eq!(waits().await, "delete streams: starting");
    assert_eq!(ordered().await, [0; 0]);
}

#[tokio::test]
async fn a_deletion_without_a_snapshot_replaces_one_that_waits_and_cannot_be_undone() {
    let platform = TestPlatform::with_shop().await;
    for query in [
        "retain_seconds=1",
        "retain_seconds=x",
        "retain_seconds=3600&final_snapshot=false",
    ] {
        assert_eq!(
            platform.delete(&format!("{SHOP}?{query}")).await.code(),
            "invalid",
            "{query}"
        );
    }
    let first = platform.delete(SHOP).await;
    assert_eq!(platform.delete(SHOP).await.header("location"), first.header("location"));
    platform.delete_shop("?final_snapshot=false").await;
    assert_eq!(
        platform.get(first.header("location")).await.body["error"]["code"],
        "superseded"
    );
    assert_eq!(platform.get(DELETED).await.body["items"], json!([]));
    assert_eq!(
        platform.restore_as("shop", json!({"cluster": "shop"})).await.code(),
        "not-found"
    );
}

#[tokio::test]
async fn a_deleted_cluster_is_restored_by_its_tenant_until_it_expires() {
    let platform = TestPlatform::new().await;
    let (shop, shard) = platform.shop().await;
    let before = platform.update(json!({"memory_bytes": 1 << 29})).await;
    platform
        .put(tenure_control_model::Write::shard(tenure_control_model::Shard {
            beginning: Beginning::Restored,
            ..shard.clone()
        }))
        .await;
    // The last request decides.
    platform.delete(SHOP).await;
    platform.delete_shop("?retain_seconds=3600").await;
    let (deleted_at, id) = (platform.clock.wall(), shop.id.to_string());
    assert_eq!(platform.get(DELETED).await.body["items"][0]["id"], id);
    platform.tenant("other").await;
    let stolen = json!({"name": "shop", "password": PASSWORD, "restore": {"cluster": id}});
    assert_eq!(
        platform.post("/v1/tenants/other/clusters", &stolen).await.code(),
        "not-found"
    );

    platform.advance(Duration::from_secs(3599), &[1, 2, 3]).await;
    let again = platform.restore_as("shop", json!({"cluster": "shop"})).await;
    assert_eq!(
        (&again.body["cluster"]["url"], &again.body["cluster"]["spec"]),
        (&before["url"], &before["spec"])
    );
    let origin = crate::testing::moment(shard.stream, deleted_at, Lsn::new(9));
    assert_eq!(platform.world().await.shards[0].beginning, Beginning::Restoring(origin));
    // The name now stands for the new cluster.
    assert_eq!(
        platform.restore_as("copy", json!({"cluster": "shop"})).await.code(),
        "not-active"
    );
    let copy = platform.restore_as("copy", json!({"cluster": id})).await;
    assert_ne!(copy.body["cluster"]["url"].as_str().unwrap(), before["url"]);
    let stolen = json!({"name": "shop", "password": PASSWORD, "restore": {"cluster": copy.body["cluster"]["id"]}});
    assert_eq!(
        platform.post("/v1/tenants/other/clusters", &stolen).await.code(),
        "not-found"
    );

    platform.advance(Duration::from_secs(1), &[1, 2, 3]).await;
    assert_eq!(
        platform.restore_as("late", json!({"cluster": id})).await.code(),
        "not-found"
    );
    let orders = orders(&platform.world().await, platform.clock.wall());
    assert!(
        orders.iter().all(|order| !order.remove),
        "restores still need the files"
    );
    assert!(format!("{:?}", orders[0].origin).contains("begins_with_snapshot: true"));
}
