//! Nodes that get their object store from the control plane, and their health port. `cargo xtask deploy-test` has whole machines.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use tenure_admin::{List, Process};
use tenure_devcluster::Fleet;

use crate::support::control_plane::{Plane, Shape, edit_config};
use crate::support::wait::until_true;

/// Restarts the control plane with this section `[snapshots]`.
async fn name_store(plane: &mut Plane, folder: &Path, more: &str) {
    let section: toml::Table = format!("folder = {folder:?}\nfor_nodes = true\n{more}")
        .parse()
        .unwrap();
    plane.configure_control("snapshots", section).await;
}

async fn wait_for_pause(plane: &Plane, id: Option<&str>) {
    until_true("the snapshotter reports the pause, or its end", async || {
        let list: List<Process> = plane.shell.json(&["machine", "list"]);
        list.items
            .iter()
            .any(|process| process.name == "snapshot-1" && process.paused_for.as_deref() == id)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn running_nodes_follow_the_object_store_of_the_control_plane() {
    let shape = Shape::default()
        .with_snapshots_after(1 << 20)
        .with_data_nodes(1)
        .with_log_nodes(1);
    let mut plane = Plane::without_data_nodes("settings", shape).await;
    let (old, new) = (plane.snapshots(), plane.snapshots().with_file_name("moved"));
    name_store(&mut plane, &old, "").await;
    let health = TcpListener::bind("127.0.0.31:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string();
    let fleets: [&Fleet; 2] = [&plane.data, plane.snapshot.as_ref().unwrap()];
    for fleet in fleets {
        edit_config(fleet, fleet.nodes()[0], |config| _ = config.remove("snapshots"));
    }
    plane.edit_config(plane.data.nodes()[0], |config| {
        _ = config.insert("listen_health".to_owned(), health.as_str().into())
    });
    plane.start_nodes().await;
    let shop = plane.shell.create("shop", &[]);
    assert_eq!(shop.redis_cli("127.0.0.1", &["SET", "a", "1"], &old), "OK");
    assert_eq!(shop.redis_cli("127.0.0.1", &["WAITAOF", "0", "1", "0"], &old), "1\n0");
    plane.tenure("snapshot create shop --wait");

    name_store(&mut plane, &old, "paused_for = 'a'").await;
    wait_for_pause(&plane, Some("a")).await;
    fs::rename(&old, &new).unwrap();
    name_store(&mut plane, &new, "").await;
    wait_for_pause(&plane, None).await;
    // The data of a fork is only in the object store: the snapshotter writes it, and the data node reads it.
    assert_eq!(
        plane
            .shell
            .fork("shop", "copy")
            .redis_cli("127.0.0.1", &["GET", "a"], &new),
        "1"
    );
    assert!(!old.exists());

    let is_healthy = || plane.shell.run(&["health-check", &health]).code == Some(0);
    until_true("the node should get clients", async || is_healthy()).await;
    for cluster in ["shop", "copy"] {
        plane.tenure(&format!("cluster delete {cluster} --yes --no-final-snapshot --wait"));
    }
    plane.tenure("node drain data-1 --wait");
    until_true("a drained node should get none", async || !is_healthy()).await;
}
