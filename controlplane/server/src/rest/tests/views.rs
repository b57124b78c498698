//! Responses about clusters, nodes and leases in healthy and unhealthy states.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{Expect, Loading, Node, NodeReport, ReplicaState, Standing, Write};
use tenure_types::{Clock, LeaseLength, NodeId, WallTime};

use super::platform::{SHOP, TestPlatform};
use crate::observed::Observed;
use crate::testing::{log_status, refusal};

async fn conditions(platform: &TestPlatform) -> Value {
    let cluster = platform.get(SHOP).await.body;
    let list = cluster["conditions"].as_array().unwrap().clone();
    let short = |condition: &Value| {
        assert!(condition["message"].as_str().unwrap().len() > 10);
        let text = format!(
            "{} {}",
            condition["status"].as_str().unwrap(),
            condition["reason"].as_str().unwrap()
        );
        (condition["type"].as_str().unwrap().to_owned(), json!(text))
    };
    Value::Object(list.iter().map(short).collect())
}

fn healthy() -> Value {
    json!({"Available": "True AllShardsAnswer", "Durable": "True LogHasLeaders", "ReplicasReady": "True AllReplicasFollow",
           "ZoneRedundant": "True ZonesDiffer", "Scheduled": "True AllReplicasPlaced",
           "SnapshotsFresh": "True SnapshotsMade", "RestoreWindowKept": "True ArchiveFits",
           "UsersApplied": "True AllReplicasCurrent"})
}

/// Checks that the conditions of `shop` are those of a healthy cluster, except for these.
async fn assert_healthy_except(platform: &TestPlatform, changes: Value) {
    let mut all = healthy();
    for (name, value) in changes.as_object().unwrap() {
        all[name] = value.clone();
    }
    assert_eq!(conditions(platform).await, all);
}

/// Creates the cluster `shop` with healthy replicas, and returns the nodes that host it.
async fn shop() -> (TestPlatform, Vec<NodeId>) {
    let platform = TestPlatform::with_shop().await;
    let replicas = platform.world().await.replicas;
    let mut nodes: Vec<NodeId> = replicas.iter().map(|replica| replica.node).collect();
    nodes.sort();
    platform.report_all(nodes[0]).await;
    (platform, nodes)
}

impl TestPlatform {
    /// Changes the reported state of the log.
    async fn change_log_state(&self, change: impl FnOnce(&mut Observed)) {
        let mut observed = Observed::clone(&self.observed.borrow());
        change(&mut observed);
        self.observed.send_replace(Arc::new(observed));
    }

    /// Marks the replica on a node as leaving.
    async fn let_replica_leave(&self, node: NodeId) {
        let mut replica = self.world().await.replicas_on(node).next().unwrap().clone();
        replica.state = ReplicaState::Leaving;
        self.put(Write::replica(replica)).await;
    }

    /// Changes the report of a node.
    pub(super) async fn change_report(&self, node: NodeId, change: impl FnOnce(&mut NodeReport)) {
        let reports = self.world().await.reports;
        let mut report = reports.into_iter().find(|report| report.node == node).unwrap();
        change(&mut report);
        self.put(Write::PutReport(report)).await;
    }
}

#[tokio::test]
async fn all_conditions_hold_when_everything_is_healthy() {
    let (platform, _) = shop().await;
    assert_eq!(conditions(&platform).await, healthy());
}

#[tokio::test]
async fn a_cluster_is_available_only_while_every_shard_has_a_responding_owner() {
    let (platform, nodes) = shop().await;
    let stream = platform.world().await.shards[0].stream;
    platform
        .change_log_state(|observed| observed.streams.get_mut(&stream).unwrap().released = true)
        .await;
    assert_healthy_except(&platform, json!({"Available": "False NoPrimary"})).await;
    platform.report_all(nodes[0]).await;
    platform
        .change_log_state(|observed| observed.streams.get_mut(&stream).unwrap().owned = None)
        .await;
    assert_healthy_except(&platform, json!({"Available": "False NoPrimary"})).await;
    platform.report_all(nodes[0]).await;
    platform
        .change_log_state(|observed| {
            observed.streams.get_mut(&stream).unwrap().silent = LeaseLength::from_millis(1200).unwrap().as_duration();
        })
        .await;
    assert_healthy_except(&platform, json!({"Available": "False PrimarySilent"})).await;
    platform.report_all(nodes[0]).await;
    platform
        .change_log_state(|observed| {
            observed.streams.clear();
        })
        .await;
    assert_healthy_except(&platform, json!({"Available": "Unknown NotObserved"})).await;
    platform.report_all(nodes[0]).await;
    platform
        .change_report(nodes[0], |report| report.replicas[0].standing = Standing::Replica)
        .await;
    assert_healthy_except(&platform, json!({"Available": "False PrimaryNotReady"})).await;
}

#[tokio::test]
async fn silence_grows_between_answers_of_the_log() {
    let (platform, nodes) = shop().await;
    let all: Vec<u64> = nodes.iter().map(|node| node.get()).collect();
    platform.advance(Duration::from_millis(1189), &all).await;
    assert_eq!(conditions(&platform).await, healthy());
    let shards = platform.get(&format!("{SHOP}/shards")).await;
    assert_eq!(shards.body["items"][0]["silent_millis"], 1199);
    platform.advance(Duration::from_millis(1), &all).await;
    assert_healthy_except(&platform, json!({"Available": "False PrimarySilent"})).await;
}

#[tokio::test]
async fn the_status_has_the_longest_round_trip_of_the_log_and_warns_of_an_unsupported_one() {
    let (platform, _) = shop().await;
    for (millis, reason) in [(305, json!(null)), (600, json!("LogNodesFarApart"))] {
        let mut log = log_status(Some(NodeId::new(1)));
        let round_trip = |(node, millis)| (NodeId::new(node), std::time::Duration::from_millis(millis));
        log.groups[0].round_trips = [(2, 1), (3, millis)].map(round_trip).into();
        platform.change_log_state(|observed| observed.log = Some(log)).await;
        let log = &platform.get("/v1/status").await.body["components"][1];
        assert!(
            log["summary"]
                .as_str()
                .unwrap()
                .ends_with(&format!("round trips up to {millis} ms"))
        );
        assert_eq!(log["findings"][0]["reason"], reason);
    }
}

#[tokio::test]
async fn a_cluster_is_durable_while_its_log_group_has_a_leader() {
    let (platform, _) = shop().await;
    platform
        .change_log_state(|observed| observed.log = Some(log_status(None)))
        .await;
    assert_healthy_except(&platform, json!({"Durable": "False LogWithoutLeader"})).await;
    let mut one_is_dead = log_status(Some(NodeId::new(1)));
    one_is_dead.groups[0].silent = vec![NodeId::new(3)];
    platform
        .change_log_state(|observed| observed.log = Some(one_is_dead))
        .await;
    assert_healthy_except(&platform, json!({"Durable": "True LogNodeSilent"})).await;
    let groups = platform.get("/v1/admin/log-groups").await;
    assert_eq!(groups.body["groups"][0]["silent"], json!(["log-3"]));
    platform.change_log_state(|observed| observed.log = None).await;
    assert_healthy_except(&platform, json!({"Durable": "Unknown LogNotObserved"})).await;
    assert_eq!(
        platform.get("/v1/admin/log-groups").await.is(),
        (503, "log-unavailable")
    );
}

#[tokio::test]
async fn replicas_that_do_not_follow_are_reported() {
    let (platform, nodes) = shop().await;
    for (standing, reason) in [
        (Standing::Loading, "False ReplicaNotReady"),
        (Standing::Lapsed, "False ReplicaNotReady"),
        (Standing::Broken, "False ReplicaBroken"),
        (Standing::Outdated, "False ReplicaOutdated"),
    ] {
        platform
            .change_report(nodes[1], |report| report.replicas[0].standing = standing)
            .await;
        assert_healthy_except(&platform, json!({"ReplicasReady": reason})).await;
    }
    platform.change_report(nodes[1], |report| report.replicas.clear()).await;
    assert_healthy_except(&platform, json!({"ReplicasReady": "False ReplicaNotReady"})).await;
    platform.report_all(nodes[0]).await;
    platform.advance(Duration::from_millis(3001), &[nodes[0].get()]).await;
    let text = conditions(&platform).await;
    assert_eq!(text["ReplicasReady"], "False ReplicaLost");
}

#[tokio::test]
async fn a_leaving_replica_counts_as_missing() {
    let (platform, nodes) = shop().await;
    platform.let_replica_leave(nodes[1]).await;
    let expected = json!({"ReplicasReady": "False ReplicaMissing", "ZoneRedundant": "False ReplicaMissing",
                          "Scheduled": "False ReplicaMissing"});
    assert_healthy_except(&platform, expected).await;
    let cluster = platform.get(SHOP).await.body;
    assert_eq!(cluster["endpoints"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn two_replicas_in_one_zone_are_not_redundant() {
    let (platform, nodes) = shop().await;
    let world = platform.world().await;
    let (one, two) = (
        world.nodes.iter().find(|node| node.id == nodes[0]).unwrap(),
        world.nodes.iter().find(|node| node.id == nodes[1]).unwrap(),
    );
    let moved = Node {
        zone: one.zone.clone(),
        ..two.clone()
    };
    platform
        .put(Write::PutNode(moved, Expect::Revision(two.revision)))
        .await;
    assert_healthy_except(&platform, json!({"ZoneRedundant": "False ZoneShared"})).await;
}

#[tokio::test]
async fn a_replica_has_the_role_that_its_node_reports_unless_it_is_leaving_or_lost() {
    let (platform, nodes) = shop().await;
    let replicas = async || {
        let shard = &platform.get(&format!("{SHOP}/shards")).await.body["items"][0];
        let mut roles: Vec<(String, String)> = shard["replicas"]
            .as_array()
            .unwrap()
            .iter()
            .map(|replica| {
                (
                    replica["node"].as_str().unwrap().to_owned(),
                    replica["role"].as_str().unwrap().to_owned(),
                )
            })
            .collect();
        roles.sort();
        roles.into_iter().map(|(_, role)| role).collect::<Vec<_>>()
    };
    assert_eq!(replicas().await, ["PRIMARY", "REPLICA"]);
    for (standing, role) in [
        (Standing::Loading, "LOADING"),
        (Standing::Lapsed, "LAPSED"),
        (Standing::Broken, "BROKEN"),
        (Standing::Outdated, "OUTDATED"),
    ] {
        platform
            .change_report(nodes[0], |report| report.replicas[0].standing = standing)
            .await;
        assert_eq!(replicas().await[0], role);
    }
    // A node may not know yet that another one owns the shard.
    platform
        .change_report(nodes[1], |report| report.replicas[0].standing = Standing::Primary)
        .await;
    assert_eq!(replicas().await[1], "LAPSED");
    platform
        .change_report(nodes[1], |report| report.replicas[0].standing = Standing::Replica)
        .await;
    platform.change_report(nodes[0], |report| report.replicas.clear()).await;
    assert_eq!(replicas().await[0], "PENDING");
    platform.let_replica_leave(nodes[0]).await;
    assert_eq!(replicas().await[0], "LEAVING");
    platform.advance(Duration::from_secs(10), &[nodes[1].get()]).await;
    assert_eq!(replicas().await, ["LOST", "REPLICA"]);
}

#[tokio::test]
async fn a_node_with_a_contact_in_the_future_is_not_alive() {
    let (platform, nodes) = shop().await;
    let path = format!("/v1/admin/nodes/data-{}", nodes[0].get());
    assert_eq!(platform.get(&path).await.body["alive"], true);
    let ahead = WallTime::from_unix_millis(platform.clock.wall().as_unix_millis() + 600_000);
    platform.renew(&nodes[..1], ahead).await;
    assert_eq!(platform.get(&path).await.body["alive"], false);
}

#[tokio::test]
async fn a_shard_shows_its_owner_and_the_lag_and_problems_of_its_replicas() {
    let (platform, nodes) = shop().await;
    let stream = platform.world().await.shards[0].stream;
    let refusal = refusal(Some(stream), "port 7501 is taken");
    platform
        .change_report(nodes[1], |report| report.refusals.push(refusal))
        .await;
    let shard = &platform.get(&format!("{SHOP}/shards")).await.body["items"][0];
    let (first, second) = (nodes[0].get(), nodes[1].get());
    assert_eq!(shard["owner"], format!("data-{first}"));
    assert_eq!(
        (&shard["epoch"], &shard["tail"], &shard["silent_millis"]),
        (&json!(3), &json!(100), &json!(10))
    );
    assert_eq!(shard["slots"], json!(["0-16383"]));
    let name = format!("data-{second}");
    let replica = shard["replicas"]
        .as_array()
        .unwrap()
        .iter()
        .find(|replica| replica["node"] == name.as_str())
        .unwrap();
    assert_eq!(
        (&replica["lsn"], &replica["lag_records"]),
        (&json!(100 - second), &json!(second))
    );
    assert_eq!(
        (&replica["keys"], &replica["memory_bytes"], &replica["clients"]),
        (&json!(5), &json!(1000), &json!(1))
    );
    assert_eq!(replica["problem"], "port 7501 is taken");
}

#[tokio::test]
async fn a_loading_replica_shows_its_progress() {
    let (platform, nodes) = shop().await;
    platform
        .change_report(nodes[1], |report| {
            report.replicas[0].standing = Standing::Loading;
            report.replicas[0].loading = Some(Loading {
                loaded_bytes: 400,
                total_bytes: 1000,
            });
        })
        .await;
    let shard = &platform.get(&format!("{SHOP}/shards")).await.body["items"][0];
    let replicas = shard["replicas"].as_array().unwrap();
    let loading: Vec<&Value> = replicas.iter().filter_map(|replica| replica.get("loading")).collect();
    assert_eq!(loading, [&json!({"loaded_bytes": 400, "total_bytes": 1000})]);
}

#[tokio::test]
async fn nodes_log_groups_and_leases_are_listed() {
    let (platform, nodes) = shop().await;
    let name = format!("data-{}", nodes[0].get());
    let node = platform.get(&format!("/v1/admin/nodes/{name}")).await.body;
    assert_eq!(
        (&node["name"], &node["alive"], &node["policy"]),
        (&json!(name), &json!(true), &json!("ACTIVE"))
    );
    assert_eq!(
        (&node["promised_bytes"], &node["ports"]),
        (&json!(256 << 20), &json!(["7501-7600"]))
    );
    assert_eq!(
        (&node["replicas"][0]["cluster"], &node["replicas"][0]["role"]),
        (&json!("shop"), &json!("PRIMARY"))
    );
    let list = platform.get("/v1/admin/nodes").await.body;
    assert!(list["items"].as_array().unwrap().contains(&node));
    let groups = json!({"groups": [{"id": 0, "leader": "log-2", "voters": ["log-1", "log-2", "log-3"], "committed": 42, "shards": 1}]});
    assert_eq!(platform.get("/v1/admin/log-groups").await.body, groups);
    let lease = &platform.get("/v1/admin/leases").await.body["items"][0];
    let incarnation = format!("{:016x}", nodes[0].get() + 0xa0);
    let expected = json!({"tenant": "demo", "cluster": "shop", "shard": "0001", "stream": "stream-0-1", "epoch": 3,
                          "owner": name, "incarnation": incarnation, "lease_millis": 1200, "silent_millis": 10,
                          "released": false, "tail": 100, "retained_bytes": 4096});
    assert_eq!(lease, &expected);
}
