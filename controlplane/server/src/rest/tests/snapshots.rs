//! Snapshots: listing and requesting them, and restoring new clusters from them.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{
    Beginning, Cluster, ClusterState, Expect, Moments, Origin, Role, SavedPoint, SavedStream, Shard, Snapshot,
    StepState, Write,
};
use tenure_types::{Clock, Epoch, Lsn, NodeId, WallTime};

use super::platform::{CLUSTERS, PASSWORD, SHOP, TestPlatform, owner_of};
use super::store::is_audit;
use crate::operations::create_snapshots::CreateSnapshots;
use crate::testing::create_stream;
use crate::text::time;

const SNAPSHOTS: &str = "/v1/tenants/demo/clusters/shop/snapshots";

impl TestPlatform {
    fn ago(&self, seconds: u64) -> WallTime {
        WallTime::from_unix_millis(self.clock.wall().as_unix_millis() - seconds * 1000)
    }

    /// Stores snapshots of a shard, as a snapshotter reports them: for each the last record and its age in seconds,
    /// oldest first. The time since the first can be restored.
    pub(super) async fn save(&self, shard: &Shard, begun_ago: &[(u64, u64)]) {
        let snapshot = |(lsn, ago): &(u64, u64)| Snapshot {
            lsn: Lsn::new(*lsn),
            written_at: self.ago(*ago + 1),
            begun_at: self.ago(*ago),
            keys: 7,
            bytes: 4096,
            file: format!("{}/{lsn}.rdb", shard.name),
        };
        let snapshots: Vec<Snapshot> = begun_ago.iter().map(snapshot).collect();
        let newest = snapshots.last().map(|newest| SavedPoint {
            lsn: newest.lsn,
            begun_at: newest.begun_at,
        });
        let saved = SavedStream {
            stream: shard.stream,
            newest,
            restorable: snapshots.first().map(|first| Moments {
                from: first.begun_at,
                to: self.ago(0),
            }),
            failure: None,
            stored_bytes: 4096,
            is_truncated: false,
        };
        self.put(Write::PutSaved(saved, snapshots)).await;
    }

    pub(super) async fn put_shop(&self, change: impl FnOnce(&mut Cluster)) {
        let mut cluster = self.world().await.clusters.remove(0);
        change(&mut cluster);
        self.put(Write::cluster(cluster)).await;
    }
}

/// Creates the active cluster `shop` with two shards.
async fn shop_of_two() -> TestPlatform {
    let platform = TestPlatform::with_demo().await;
    let body = json!({"name": "shop", "shards": 2, "replicas": 0, "memory_bytes": 1 << 21, "tls": false,
                      "eviction_policy": "allkeys-lru", "restore_window_seconds": 7200, "password": PASSWORD});
    assert_eq!(platform.post(CLUSTERS, &body).await.status, 202);
    platform.finish().await;
    platform.put_shop(|shop| shop.state = ClusterState::Active).await;
    platform.clock.advance(Duration::from_secs(3600));
    let nodes: Vec<_> = platform.world().await.nodes.iter().map(|node| node.id).collect();
    platform.renew(&nodes, platform.clock.wall()).await;
    platform
}

fn restore(what: Value) -> Value {
    json!({"name": "copy", "password": PASSWORD, "restore": what})
}

#[tokio::test]
async fn snapshots_are_listed_newest_first_with_the_common_restorable_range() {
    let platform = shop_of_two().await;
    let shards = platform.world().await.shards;
    assert_eq!(platform.get(SNAPSHOTS).await.body["items"], json!([]));
    platform.save(&shards[0], &[(0, 900), (40, 300)]).await;
    assert!(
        platform.get(SHOP).await.body.get("restorable").is_none(),
        "one shard has no snapshot"
    );
    platform.save(&shards[1], &[(30, 600)]).await;
    let mut rows = Vec::new();
    let mut path = format!("{SNAPSHOTS}?page_size=1");
    for _ in 0..3 {
        let page = platform.get(&path).await.body;
        rows.extend(page["items"].as_array().unwrap().clone());
        path = format!(
            "{SNAPSHOTS}?page_size=1&page_token={}",
            page["next_page_token"].as_str().unwrap_or("")
        );
    }
    let short: Vec<_> = rows
        .iter()
        .map(|row| (row["shard"].as_str().unwrap(), row["lsn"].as_u64().unwrap()))
        .collect();
    assert_eq!(short, [("0001", 40), ("0002", 30), ("0001", 0)]);
    let oldest = json!({"shard": "0001", "lsn": 0,
                        "begun_at": time(platform.ago(900)), "written_at": time(platform.ago(901)),
                        "keys": 7, "bytes": 4096, "file": "0001/0.rdb"});
    assert_eq!(rows[2], oldest);
    let restorable = json!({"from": time(platform.ago(600)), "to": time(platform.ago(0))});
    assert_eq!(platform.get(SHOP).await.body["restorable"], restorable);
}

#[tokio::test]
async fn only_one_request_for_snapshots_runs_at_a_time_and_blocks_no_other_operation() {
    let platform = TestPlatform::with_shop().await;
    let asked = platform.send("POST", SNAPSHOTS, &platform.owner, &[], None).await;
    assert_eq!(asked.status, 202, "{}", asked.text);
    let operation = &asked.body["operation"];
    assert_eq!(
        (&operation["kind"], &operation["target"]),
        (&json!("create-snapshots"), &json!("demo/shop"))
    );
    let again = platform.post(SNAPSHOTS, &json!({})).await;
    assert_eq!(
        (again.is(), &again.body["operation"]),
        ((409, "operation-in-progress"), &operation["id"])
    );
    assert_eq!(
        platform.post(SNAPSHOTS, &json!({"shard": "0001"})).await.is(),
        (400, "invalid")
    );
    let failover = platform.post(&format!("{SHOP}/shards/0001/failover"), &json!({})).await;
    assert_eq!(failover.status, 202, "{}", failover.text);
    platform.finish().await;
    assert_eq!(platform.delete(SHOP).await.status, 202);
    assert_eq!(platform.post(SNAPSHOTS, &json!({})).await.is(), (409, "not-active"));
    assert_eq!(
        platform
            .post(&format!("{CLUSTERS}/none/snapshots"), &json!({}))
            .await
            .is(),
        (404, "not-found")
    );
}

#[tokio::test]
async fn data_of_an_upgraded_node_is_restored_only_on_upgraded_nodes() {
    let platform = shop_of_two().await;
    let shard = platform.world().await.shards.remove(0);
    let (owner, expect) = (NodeId::new(3), Expect::Revision(shard.revision));
    let owned = Shard {
        owned: Some((Epoch::new(3), owner_of(owner))),
        ..shard
    };
    platform.put(Write::PutShard(owned, expect)).await;
    platform.upgrade(3).await;
    let made = platform.post(CLUSTERS, &restore(json!({"cluster": "shop"}))).await;
    assert_eq!(made.status, 202, "{}", made.text);
    let world = platform.world().await;
    let copies = world
        .shards
        .iter()
        .filter(|shard| shard.cluster == world.clusters[1].id);
    let preferred: Vec<_> = copies.map(|shard| shard.preferred).collect();
    assert_eq!(preferred, [owner, owner]);
}

#[tokio::test]
async fn a_request_cannot_make_an_event_long() {
    let platform = shop_of_two().await;
    let at = time(platform.ago(60)).replace('Z', &format!("{}Z", "0".repeat(60_000)));
    let made = platform
        .post(CLUSTERS, &restore(json!({"cluster": "shop", "at": at})))
        .await;
    assert_eq!(made.status, 202, "{}", made.text);
    let events = platform.get("/v1/events?tenant=demo&cluster=copy").await;
    assert_eq!(events.body["items"][0]["message"].as_str().unwrap().len(), 1024);
}

#[tokio::test]
async fn a_restored_cluster_has_the_state_of_its_source_at_the_request() {
    let platform = shop_of_two().await;
    let made = platform.post(CLUSTERS, &restore(json!({"cluster": "shop"}))).await;
    assert_eq!(made.status, 202, "{}", made.text);
    let world = platform.world().await;
    let (shop, copy) = (&world.clusters[0], &world.clusters[1]);
    assert_eq!((copy.name.as_str(), &copy.spec), ("copy", &shop.spec));
    let shards = |cluster: &Cluster| -> Vec<Shard> {
        let of_it = world.shards.iter().filter(|shard| shard.cluster == cluster.id);
        of_it.cloned().collect()
    };
    for (source, shard) in shards(shop).iter().zip(&shards(copy)) {
        let origin = crate::testing::moment(source.stream, platform.clock.wall(), None);
        assert_eq!(
            (&shard.slots, &shard.beginning),
            (&source.slots, &Beginning::Restoring(origin))
        );
    }
    let steps = world.operations[0]
        .steps
        .iter()
        .map(|step| (step.name.as_str(), step.state));
    let expected = [
        ("place shards", StepState::Done),
        ("restore data", StepState::Pending),
        ("start replicas", StepState::Pending),
        ("elect primaries", StepState::Pending),
    ];
    assert_eq!(steps.collect::<Vec<_>>(), expected);
    let event = &platform.get("/v1/events?tenant=demo&cluster=copy").await.body["items"][0];
    let message = "cluster demo/copy was requested: 2 shards with 0 replicas each, with the data of shop as of now";
    assert_eq!(event["message"], message);

    let refused = platform.delete(SHOP).await;
    assert_eq!(refused.is(), (409, "in-use"), "{}", refused.text);
    refused.assert_contains("copy");

    // Explicit fields override the source. A restored cluster that is not active yet can be deleted.
    let mut body = restore(json!({"cluster": "shop", "at": time(platform.ago(60))}));
    (body["name"], body["replicas"], body["shards"]) = (json!("other"), json!(1), json!(2));
    let made = platform.post(CLUSTERS, &body).await;
    assert_eq!(
        (made.status.as_u16(), &made.body["cluster"]["spec"]["replicas"]),
        (202, &json!(1))
    );
    let world = platform.world().await;
    let last = world
        .shards
        .iter()
        .rfind(|shard| shard.cluster == world.clusters[2].id)
        .unwrap();
    assert_eq!(last.beginning.moments()[0].at, platform.ago(60));
    let waits = platform.restore_as("third", json!({"cluster": "copy"})).await;
    assert_eq!(waits.is(), (409, "not-active"));
    for copy in ["copy", "other"] {
        assert_eq!(platform.delete(SHOP).await.is(), (409, "in-use"), "{copy}");
        assert_eq!(platform.delete(&format!("{CLUSTERS}/{copy}")).await.status, 202);
    }
    assert_eq!(platform.delete(SHOP).await.status, 202);
}

#[tokio::test]
async fn a_restore_to_the_current_state_includes_the_newest_record() {
    let platform = shop_of_two().await;
    let source = platform.world().await.shards;
    create_stream(&*platform.log, source[1].stream, owner_of(NodeId::new(1))).await;
    let upto = async |at: Option<String>| {
        let body = restore(json!({"cluster": "shop", "at": at}));
        let made = platform.post(CLUSTERS, &body).await;
        assert_eq!(made.status, 202, "{}", made.text);
        let upto = |shard: Shard| Some(shard.beginning.moments().first()?.upto);
        let upto: Vec<_> = platform.world().await.shards.into_iter().filter_map(upto).collect();
        assert_eq!(platform.delete(&format!("{CLUSTERS}/copy")).await.status, 202);
        let world = platform.world().await;
        let copy = world
            .clusters
            .iter()
            .find(|cluster| cluster.name.as_str() == "copy")
            .unwrap();
        platform.finish().await;
        platform.put(Write::DeleteCluster(copy.id, copy.revision)).await;
        upto
    };
    assert_eq!(upto(None).await, [None, Lsn::new(2)]);
    assert_eq!(
        upto(Some(time(platform.ago(60)))).await,
        [None, None],
        "an explicit time has no last record"
    );

    let before = platform.world().await;
    platform.log.discard_next_call();
    let refused = platform.post(CLUSTERS, &restore(json!({"cluster": "shop"}))).await;
    assert_eq!(refused.is(), (503, "log-unavailable"), "{}", refused.text);
    assert_eq!(refused.header("retry-after"), "1", "clients may repeat the request");
    assert_eq!(platform.world().await, before);
}

#[tokio::test]
async fn an_existing_snapshot_does_not_satisfy_a_request() {
    let platform = shop_of_two().await;
    let shards = platform.world().await.shards;
    let begun_from = async || {
        let asked = platform.send("POST", SNAPSHOTS, &platform.owner, &[], None).await;
        assert_eq!(asked.status, 202, "{}", asked.text);
        let CreateSnapshots { begun_from } = crate::workflow::of(&platform.world().await.operations[0]).unwrap();
        platform.finish().await;
        begun_from
    };
    platform.save(&shards[0], &[(1, 60)]).await;
    assert_eq!(begun_from().await, platform.clock.wall());
    // The snapshotter's clock is ahead of this one.
    let ahead = WallTime::from_unix_millis(platform.clock.wall().as_unix_millis() + 5000);
    let mut saved = platform.world().await.saved.remove(0);
    saved.newest.as_mut().unwrap().begun_at = ahead;
    platform.put(Write::PutSaved(saved, Vec::new())).await;
    assert_eq!(begun_from().await.as_unix_millis(), ahead.as_unix_millis() + 1);
}

#[tokio::test]
async fn an_impossible_restore_is_refused_with_the_field() {
    let platform = shop_of_two().await;
    platform.tenant("other").await;
    let shards = platform.world().await.shards;
    let file = json!("shop.rdb");
    let at = |ago| json!({"cluster": "shop", "at": time(platform.ago(ago))});
    let refused = async |what: Value| {
        let reply = platform.post(CLUSTERS, &restore(what.clone())).await;
        assert_eq!(reply.is(), (400, "invalid"), "{what}: {}", reply.text);
        let error = &reply.body["errors"][0];
        (
            error["field"].as_str().unwrap().to_owned(),
            error["rule"].as_str().unwrap().to_owned(),
        )
    };
    for (what, field) in [
        (json!({}), "/restore"),
        (json!({"cluster": "shop", "rdb_file": file}), "/restore"),
        (json!({"at": time(platform.ago(60))}), "/restore"),
        (json!({"rdb_file": file, "at": time(platform.ago(60))}), "/restore/at"),
    ] {
        assert_eq!(refused(what.clone()).await.0, field, "{what}");
    }
    let created_at = platform.world().await.clusters[0].created_at;
    let (field, rule) = refused(at(3601)).await;
    assert_eq!(field, "/restore/at");
    assert!(
        rule.contains(&time(created_at)),
        "the cluster did not exist yet: {rule}"
    );
    platform.save(&shards[0], &[(1, 900)]).await;
    platform.save(&shards[1], &[(1, 600)]).await;
    let would_be = format!("{CLUSTERS}?dry_run=true");
    let young = platform.post(&would_be, &restore(at(601))).await;
    assert_eq!(
        young.status, 200,
        "the log or the archive has every record: {}",
        young.text
    );
    platform.put_shop(|shop| shop.spec.restore_window_seconds = 600).await;
    let (_, rule) = refused(at(601)).await;
    let window = format!(
        "the cluster \"shop\" can be restored to any time from {} to {}",
        time(platform.ago(600)),
        time(platform.ago(0))
    );
    assert_eq!(rule, window);
    let later = WallTime::from_unix_millis(platform.clock.wall().as_unix_millis() + 1);
    let (_, rule) = refused(json!({"cluster": "shop", "at": time(later)})).await;
    assert!(rule.starts_with("must not be in the future"), "{rule}");

    let mut body = restore(json!({"cluster": "shop"}));
    (body["shards"], body["memory_bytes"]) = (json!(1), json!(1 << 21));
    assert_eq!(
        platform.post(CLUSTERS, &body).await.body["errors"][0]["field"],
        "/memory_bytes"
    );
    let missing = restore(json!({"cluster": "none"}));
    assert_eq!(platform.post(CLUSTERS, &missing).await.is(), (404, "not-found"));
    let foreign = platform
        .post("/v1/tenants/other/clusters", &restore(json!({"cluster": "shop"})))
        .await;
    assert_eq!(foreign.is(), (404, "not-found"), "another tenant's");
    assert_eq!(platform.world().await.clusters.len(), 1);
    assert_eq!(platform.post(CLUSTERS, &restore(at(600))).await.status, 202);
}

#[tokio::test]
async fn only_the_platform_raises_the_limit_of_an_archive_and_no_fork_inherits_it() {
    let platform = shop_of_two().await;
    let tenant = platform.world().await.tenants[0].id;
    let (of_tenant, of_platform) = (
        platform.key(Some(tenant), Role::Admin).await,
        platform.key(None, Role::Admin).await,
    );
    platform
        .put_shop(|shop| shop.spec.archive_bytes_max = Some(1 << 40))
        .await;
    let (path, default) = (format!("{CLUSTERS}?dry_run=true"), 256_u64 << 20);
    for (key, bytes, status) in [
        (&of_tenant, None, 200),
        (&of_tenant, Some(default), 200),
        (&of_tenant, Some(default + 1), 403),
        (&of_platform, Some(u64::MAX >> 1), 200),
    ] {
        let mut body = restore(json!({"cluster": "shop", "at": time(platform.ago(60))}));
        body["archive_bytes_max"] = json!(bytes);
        let reply = platform.send("POST", &path, key, &[], Some(&body)).await;
        assert_eq!(reply.status, status, "{bytes:?}: {}", reply.text);
        let granted = reply.body["cluster"]["spec"]["archive_bytes_max"].as_u64();
        assert_eq!(granted, bytes.filter(|_| status == 200));
    }
}

#[tokio::test]
async fn a_cluster_can_be_restored_to_existing_lsns() {
    let platform = shop_of_two().await;
    let refused = async |lsns: Value| {
        let what = json!({"cluster": "shop", "lsns": lsns});
        let reply = platform.post(CLUSTERS, &restore(what)).await;
        let error = &reply.body["errors"][0];
        assert_eq!(error["field"], "/restore/lsns", "{lsns}: {}", reply.text);
        error["rule"].as_str().unwrap().to_owned()
    };
    for lsns in [
        json!({"0001": 0}),
        json!({"0001": 0, "0002": 0, "0003": 0}),
        json!({"0001": 0, "shop": 0}),
    ] {
        assert_eq!(
            refused(lsns).await,
            "the LSN of each shard, and of no other: 0001, 0002"
        );
    }
    let newest = "the newest record of shard 0002 has LSN 0";
    assert_eq!(refused(json!({"0001": 0, "0002": 1})).await, newest);
    refused(json!({"0001": -1, "0002": 0})).await;
    refused(json!({})).await;
    let both = json!({"cluster": "shop", "at": time(platform.ago(60)), "lsns": {"0001": 0, "0002": 0}});
    assert_eq!(
        platform.post(CLUSTERS, &restore(both)).await.body["errors"][0]["field"],
        "/restore/lsns"
    );

    let what = json!({"cluster": "shop", "lsns": {"0001": 0, "0002": 0}});
    assert_eq!(platform.post(CLUSTERS, &restore(what)).await.status, 202);
    let world = platform.world().await;
    let copies = world.shards.iter().filter(|shard| shard.beginning != Beginning::Empty);
    for (copy, source) in copies.zip(&world.shards) {
        let origin = crate::testing::moment(source.stream, WallTime::from_unix_millis(0), None);
        assert_eq!(copy.beginning, Beginning::Restoring(origin));
    }
}

#[tokio::test]
async fn only_files_in_the_import_folder_can_be_restored() {
    let platform = TestPlatform::with_demo().await;
    for name in [
        "",
        "/a.rdb",
        "a//b.rdb",
        "../v1/a.rdb",
        "a/../../v1/a.rdb",
        ".a",
        "a b.rdb",
        "imports/a.rdb",
        &"a".repeat(256),
    ] {
        let refused = platform.post(CLUSTERS, &restore(json!({"rdb_file": name}))).await;
        assert_eq!(
            refused.body["errors"][0]["field"], "/restore/rdb_file",
            "{name}: {}",
            refused.text
        );
    }
    let mut body = restore(json!({"rdb_file": "old/shop-1.rdb"}));
    body["shards"] = json!(3);
    assert_eq!(platform.post(CLUSTERS, &body).await.status, 202);
    let shards = platform.world().await.shards;
    let beginning = Beginning::Restoring(Origin::RdbFile("imports/demo/old/shop-1.rdb".to_owned()));
    assert!(
        shards.len() == 3 && shards.iter().all(|shard| shard.beginning == beginning),
        "{shards:?}"
    );
}

#[tokio::test]
async fn a_database_failure_leaves_no_partial_request() {
    let platform = shop_of_two().await;
    let before = platform.world().await;
    platform.store.fail_if(|change| !is_audit(change));
    for (path, body) in [(CLUSTERS, restore(json!({"cluster": "shop"}))), (SNAPSHOTS, json!({}))] {
        assert_eq!(
            platform.post(path, &body).await.is(),
            (503, "database-unavailable"),
            "{path}"
        );
    }
    platform.store.stop_intercepting();
    assert_eq!(platform.world().await, before);
    let once = [("idempotency-key", "one")];
    let first = platform.send("POST", SNAPSHOTS, &platform.owner, &once, None).await;
    let again = platform.send("POST", SNAPSHOTS, &platform.owner, &once, None).await;
    assert_eq!((first.status.as_u16(), first.text), (202, again.text));
    let audit = &platform.get("/v1/audit-log").await.body["items"][0];
    assert_eq!((&audit["path"], &audit["status"]), (&json!(SNAPSHOTS), &json!(202)));
}
