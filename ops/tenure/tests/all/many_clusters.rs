//! Means for many clusters, with real processes and TLS: shared ports, a control plane without processor time, and primaries that spread
//! out again. `tenure-evidence clusters` measures ten thousand.

use std::time::Duration;

use tenure_probe::Dial;
use tenure_resp::Value;

use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::{TIMEOUT, until, until_true};

fn has_event(plane: &Plane, kind: &str) -> bool {
    plane.platform_events().iter().any(|event| event.kind == kind)
}

/// Increments a counter at the URL of a cluster, and returns its new value.
async fn increment(cluster: &Cluster, name: &str) -> i64 {
    let dial = Dial::tls(cluster.url_address(), &cluster.ca_pem, &cluster.password).unwrap();
    let dial = dial.named(&format!("{name}.demo.localhost")).unwrap();
    until("the cluster takes a write", async || {
        let reply = dial.connect(TIMEOUT).await.ok()?.ask(&["INCR", "k"]).await.ok()?;
        let Value::Integer(count) = reply else { return None };
        Some(count)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn more_clusters_than_ports_serve_by_name_also_after_kill_9_and_their_primaries_spread_out_again() {
    let shape = Shape {
        ports_per_node: 2,
        ..Shape::default()
    };
    let mut plane = Plane::without_data_nodes("names", shape).await;
    let limits = toml::toml!(spread_after_seconds = 1);
    plane.configure_control("limits", limits).await;
    plane.start_nodes().await;
    let (names, flags) = (
        ["a", "b", "c", "d", "e", "f"],
        ["--mode", "standalone", "--shared-port"],
    );
    let clusters = std::thread::scope(|scope| {
        let (shell, flags) = (&plane.shell, &flags);
        let creating = names.map(|name| scope.spawn(move || shell.create(name, flags)));
        creating.map(|thread| thread.join().unwrap())
    });
    let increment_all = async |expected| {
        for (cluster, name) in clusters.iter().zip(names) {
            assert_eq!(increment(cluster, name).await, expected, "{name}");
        }
    };
    increment_all(1).await;
    let primaries = |plane: &Plane| Vec::from_iter(plane.nodes().iter().map(|node| node.primary_count));
    until_true("the primaries are known", async || primaries(&plane) == [2; 3]).await;
    let (victim, _) = plane.primary("a").await;
    plane.data.kill(victim).await.unwrap();
    increment_all(2).await;
    plane.data.restart(victim).await.unwrap();
    until_true("the primaries are spread", async || {
        has_event(&plane, "nodes-rebalanced") && primaries(&plane) == [2; 3]
    })
    .await;
    increment_all(3).await;

    plane.tenure("cluster update a --mode cluster --wait");
    let own = Cluster::new(&plane.show("a"), clusters[0].password.clone());
    let count: i64 = redis::AsyncCommands::get(&mut own.client().await, "k").await.unwrap();
    assert_eq!((count, increment(&own, "a").await), (3, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_control_plane_that_was_frozen_or_killed_takes_no_node_for_lost() {
    let mut plane = Plane::start("frozen-control", Shape::default()).await;
    plane.create("shop", 1);
    plane.control.pause(plane.control.id()).unwrap();
    // The fault itself: longer than the lease of a node.
    tokio::time::sleep(Duration::from_secs(5)).await;
    plane.control.resume(plane.control.id()).unwrap();
    plane.create("after-freeze", 2);
    plane.kill_control().await;
    tokio::time::sleep(Duration::from_secs(4)).await;
    plane.restart_control().await;
    plane.create("after-kill", 2);
    assert!(!has_event(&plane, "node-lost") && !has_event(&plane, "node-back"));
}
