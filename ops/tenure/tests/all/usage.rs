//! Usage on a platform of real processes, counted at the URL. The tests use `kill -9` and SIGTERM.

use std::fs;

use prost::Message;
use redis::aio::MultiplexedConnection;
use tenure_admin::{List, Usage};
use tenure_types::NodeId;
use tenure_wire::control_v1::UsageReport;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::{until, until_true};

/// Size of a value. Large, so that the few bytes with which the log describes a write make no difference.
const VALUE_BYTES: usize = 2000;

/// Amounts as the client counts them, without its logins.
#[derive(Debug, Default)]
struct Counted {
    requests: u64,
    input_bytes: u64,
    output_bytes: u64,
    log_bytes: u64,
}

impl Counted {
    /// Connects, and writes and reads a key this many times.
    async fn load(&mut self, cluster: &Cluster, times: u64) {
        let connect = async || {
            let mut client: MultiplexedConnection = cluster.connection_to(cluster.url_address()).await.ok()?;
            redis::cmd("DEL").arg("key").exec_async(&mut client).await.ok()?;
            Some(client)
        };
        let mut client = until("a primary accepts the client", connect).await;
        let mut pipeline = redis::pipe();
        pipeline.set("key", "x".repeat(VALUE_BYTES)).get("key");
        for _ in 0..times {
            pipeline.exec_async(&mut client).await.unwrap();
            self.requests += 2;
            self.input_bytes += pipeline.get_packed_pipeline().len() as u64;
            self.output_bytes += (format!("+OK\r\n${VALUE_BYTES}\r\n\r\n").len() + VALUE_BYTES) as u64;
            self.log_bytes += ("key".len() + VALUE_BYTES) as u64;
        }
    }
}

/// Returns the usage of the cluster `shop`, once it has this many requests.
async fn usage_with(plane: &Plane, requests: u64) -> Usage {
    until("the requests are in the usage", async || {
        let mut list: List<Usage> = plane.shell.json(&["usage", "--from", "1h ago", "--cluster", "shop"]);
        list.items.pop().filter(|usage| usage.requests >= requests)
    })
    .await
}

/// Returns the number of requests that wait on the disk of a node.
fn saved_requests(plane: &Plane, node: NodeId) -> u64 {
    let bytes = fs::read(plane.data.folder(node).unwrap().join("data/usage")).unwrap_or_default();
    let report = UsageReport::decode(bytes.get(4..).unwrap_or_default()).unwrap();
    report.totals.iter().map(|total| total.requests).sum()
}

/// The first primary is killed right after some requests, which may be lost. The second one is killed while the control plane is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn after_two_failovers_and_a_restart_of_the_control_plane_usage_is_what_the_client_has_counted() {
    let mut plane = Plane::start("usage", Shape::default()).await;
    let (shop, mut counted) = (plane.create_standalone("shop", 2), Counted::default());
    let (first, _) = plane.primary("shop").await;
    counted.load(&shop, 700).await;
    usage_with(&plane, counted.requests).await;
    counted.load(&shop, 10).await;
    plane.data.kill(first).await.unwrap();
    let (second, _) = plane.primary_after("shop", first).await;
    plane.data.restart(first).await.unwrap();

    plane.kill_control().await;
    counted.load(&shop, 700).await;
    until_true("the usage is on the disk", async || {
        saved_requests(&plane, second) >= 1400
    })
    .await;
    plane.data.kill(second).await.unwrap();
    plane.restart_control().await;
    plane.data.restart(second).await.unwrap();
    counted.load(&shop, 700).await;

    let usage = usage_with(&plane, counted.requests - 20).await;
    for (shown, expected) in [
        (usage.requests, counted.requests),
        (usage.input_bytes, counted.input_bytes),
        (usage.output_bytes, counted.output_bytes),
        (usage.log_bytes, counted.log_bytes),
    ] {
        assert!(shown.abs_diff(expected) * 50 <= expected, "{usage:?}\n{counted:?}");
    }
    assert!(usage.processor_seconds > 0.0);
    until_true("the file is empty", async || saved_requests(&plane, second) == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stop_without_a_control_plane_and_a_deletion_lose_no_request() {
    let shape = Shape::default().with_data_nodes(1);
    let mut plane = Plane::start("usage_stop", shape).await;
    let (shop, mut counted) = (plane.create_standalone("shop", 0), Counted::default());
    let (node, _) = plane.primary("shop").await;
    plane.kill_control().await;
    counted.load(&shop, 20).await;
    assert!(plane.data.stop(node).await.unwrap().success());
    plane.restart_control().await;
    plane.data.restart(node).await.unwrap();
    until_true("memory is counted", async || {
        usage_with(&plane, 0).await.memory_byte_hours > 0
    })
    .await;
    counted.load(&shop, 20).await;
    plane.tenure("cluster delete shop --yes --wait");
    usage_with(&plane, counted.requests).await;

    let show = |flags: &[&str]| plane.shell.succeeds(&[&["usage", "--from", "1h ago"], flags].concat());
    let (table, csv) = (show(&["--per", "hour"]), show(&["-o", "csv"]));
    assert!(table.contains("/shop  ") && table.contains("iB·h"), "{table}");
    let json: serde_json::Value = serde_json::from_str(&show(&["-o", "json"])).unwrap();
    let row = json["items"][0].as_object().unwrap();
    let [head, cells] = [0, 1].map(|line| Vec::from_iter(csv.lines().nth(line).unwrap().split(',')));
    assert_eq!((head.len(), cells.len()), (row.len(), row.len()), "{csv}");
    // Times and amounts that still grow may differ between the JSON and the CSV.
    let is_final = |name: &str| !matches!(name, "processor_seconds" | "stored_byte_hours" | "from" | "to");
    for (name, cell) in head.into_iter().zip(cells).filter(|(name, _)| is_final(name)) {
        assert_eq!(row[name].to_string().trim_matches('"'), cell, "{name}");
    }
}
