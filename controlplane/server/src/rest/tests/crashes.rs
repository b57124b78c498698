//! Every operation ends right although its control plane dies before and after each of its writes.
//! A death here is the loss of all state in memory, and of the write in flight. `ops/tenure` has tests with `kill -9`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use serde_json::json;
use tenure_control_model::{Expect, NodePolicy, SavedPoint, SavedStream, Write};
use tenure_types::{Clock, NodeId, NodeRole};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, PASSWORD, Reply, SHOP};
use super::plugins::{attach, push};
use crate::operations::WORKFLOWS;
use crate::operations::upgrade::is_ordered;
use crate::testing::installed;

const NODES: &str = "/v1/admin/nodes";

struct Dying {
    fleet: Fleet,
    kinds: BTreeSet<String>,
}

impl Dying {
    /// Runs an operation to its success, and returns the nodes of the shards.
    async fn finish(&mut self, reply: Reply) -> String {
        let (fleet, writes) = (&mut self.fleet, Arc::new(AtomicUsize::new(0)));
        let counted = Arc::clone(&writes);
        fleet.store.fail_if(move |change| {
            let is_step = change.changes_what_nodes_host()
                || change
                    .writes
                    .iter()
                    .any(|write| matches!(write, Write::PutOperation(..)));
            is_step && counted.fetch_add(1, Relaxed).is_multiple_of(2)
        });
        while fleet.operation(&reply).await["finished_at"].is_null() {
            let before = writes.load(Relaxed);
            make_snapshots(fleet).await;
            report_processes(fleet).await;
            let _ = fleet.try_second().await;
            if writes.load(Relaxed) > before {
                fleet.restart_control();
            }
        }
        fleet.store.stop_intercepting();
        let operation = fleet.operation(&reply).await;
        assert!(
            operation["state"] == "SUCCEEDED" && writes.load(Relaxed) >= 2,
            "{operation}"
        );
        self.kinds.insert(operation["kind"].to_string());
        fleet.layout().await
    }
}

/// Lets all processes report. One that has the order to stop comes back with its installed version.
async fn report_processes(fleet: &Fleet) {
    let (world, now) = (fleet.world().await, fleet.clock.wall());
    for mut row in world.processes.iter().cloned() {
        if is_ordered(&world, &row) {
            (row.report.started_at, row.report.version) = (now, "2".to_owned());
        }
        (row.seen_at, row.report.clock, row.report.store) = (now, now, None);
        fleet.put(Write::PutProcess(row)).await;
    }
}

async fn make_snapshots(fleet: &Fleet) {
    fleet.report_snapshotter().await;
    for shard in &fleet.world().await.shards {
        let newest = Some(SavedPoint {
            lsn: None,
            begun_at: fleet.clock.wall(),
        });
        fleet
            .put(Write::PutSaved(
                SavedStream {
                    newest,
                    ..SavedStream::empty(shard.stream)
                },
                Vec::new(),
            ))
            .await;
    }
}

#[tokio::test]
async fn every_operation_ends_right_if_the_control_plane_dies_at_each_step() {
    let mut dying = Dying {
        fleet: Fleet::new().await,
        kinds: BTreeSet::new(),
    };
    macro_rules! finish {
        ($method:literal, $path:expr, $body:tt) => {{
            let body = Some(json!($body)).filter(|body| !body.is_null());
            let reply = dying
                .fleet
                .send($method, &$path, &dying.fleet.owner, &[], body.as_ref())
                .await;
            dying.finish(reply).await
        }};
    }
    let created = finish!("POST", CLUSTERS, {"name": "shop", "password": PASSWORD, "shards": 2, "replicas": 1});
    assert_eq!(created.matches(char::is_numeric).count(), 4);
    let failed_over = finish!("POST", format!("{SHOP}/shards/0001/failover"), {});
    assert_eq!((failed_over == created, dying.fleet.handovers), (false, 1));
    assert_eq!(finish!("PATCH", SHOP, {"replicas": 2}).replace('*', ""), "123 123");
    assert_eq!(
        finish!("PATCH", SHOP, {"replicas": 1, "memory_bytes": 512 << 20})
            .matches(char::is_numeric)
            .count(),
        4
    );
    finish!("POST", format!("{SHOP}/password"), {"action": "rotate", "password": "another-long-password"});
    assert_eq!(
        dying.fleet.world().await.clusters[0].users[0].passwords.items().len(),
        2
    );
    finish!("POST", format!("{SHOP}/snapshots"), null);
    finish!("POST", "/v1/admin/log-groups/verify", null);
    finish!("POST", "/v1/admin/authorities/rotate", {"purpose": "nodes", "skip_silent": true});
    assert_eq!(dying.fleet.world().await.authorities.len(), 4);

    push(&dying.fleet, "ratelimit", "1.0.0").await;
    dying.finish(attach(&dying.fleet, "ratelimit", "1.0.0").await).await;
    assert_eq!(dying.fleet.world().await.attachments.len(), 1);
    finish!("DELETE", format!("{SHOP}/plugins/ratelimit"), null);
    assert_eq!(dying.fleet.world().await.attachments.len(), 0);

    assert_eq!(
        finish!("POST", format!("{NODES}/data-1/drain"), {}).replace('*', ""),
        "23 23"
    );
    dying.fleet.delete(&format!("{NODES}/data-1/drain")).await;
    assert!(finish!("POST", "/v1/admin/rebalance", {}).contains('1'));
    let installed = installed();
    let first = installed.identity(NodeRole::Data.node(NodeId::new(1))).unwrap();
    dying.fleet.put(Write::PutIdentity(first.clone(), Expect::Absent)).await;
    for name in ["control", "data-1"] {
        dying
            .fleet
            .put(Write::PutProcess(installed.process(name).unwrap().clone()))
            .await;
    }
    report_processes(&dying.fleet).await;
    finish!("POST", "/v1/admin/upgrade", {"ignore": ["MachineIncomplete"]});
    let world = dying.fleet.world().await;
    assert!(world.processes.iter().all(|row| row.report.version == "2"));
    assert!(world.nodes.iter().all(|node| node.policy == NodePolicy::Active));
    dying.fleet.dead.insert(3);
    for _ in 0..5 {
        dying.fleet.second().await;
    }
    assert_eq!(
        finish!("DELETE", format!("{NODES}/data-3"), null).replace('*', ""),
        "12 12"
    );

    make_snapshots(&dying.fleet).await;
    finish!("PATCH", SHOP, {"shards": 3});
    assert_eq!(
        dying.fleet.get(&format!("{SHOP}/shards")).await.body["items"][2]["name"],
        "0005"
    );
    finish!("POST", CLUSTERS, {"name": "copy", "password": PASSWORD, "restore": {"cluster": "shop"}});
    finish!("DELETE", SHOP, null);
    let world = dying.fleet.world().await;
    assert_eq!((world.clusters.len(), world.nodes.len()), (1, 2));
    assert_eq!(
        world
            .deleted_clusters(world.tenants[0].number, dying.fleet.clock.wall())
            .len(),
        1
    );
    assert!(
        dying.kinds.len() >= WORKFLOWS.len(),
        "an operation is missing here: {:?}",
        dying.kinds
    );
}
