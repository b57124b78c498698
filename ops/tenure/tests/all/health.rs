//! What clients at the URL and `tenure status` say about faults that end no process: full disks, an object store that is away, a slow link.

use std::fs;

use redis::AsyncCommands;
use tenure_admin::Status;
use tenure_proxies::{Direction, Flow};
use tenure_types::{GroupId, StreamId};

use crate::support::control_plane::{Plane, Shape};
use crate::support::small_disk::SmallDisk;
use crate::support::wait::{until, until_true};

fn shape() -> Shape {
    Shape::default()
        .with_data_nodes(2)
        .with_long_leases()
        .with_snapshots_after(64 << 20)
}

/// Waits until the status has all of these findings, or none of them.
async fn until_found(plane: &Plane, reasons: &[&str], is_found: bool) {
    until_true(&format!("{reasons:?} are found: {is_found}"), async || {
        let status: Status = serde_json::from_str(&plane.shell.run(&["status", "--output", "json"]).out).unwrap();
        let findings = || status.components.iter().flat_map(|component| &component.findings);
        reasons
            .iter()
            .all(|reason| findings().any(|one| one.reason == *reason) == is_found)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disks_of_the_log_are_found_without_a_client_and_the_first_write_gets_an_error() {
    let Some(disks) = Option::<Vec<_>>::from_iter((0..3).map(|_| SmallDisk::mount(64 << 20))) else {
        return;
    };
    let mut plane = Plane::with_log_on(&disks, "full-disks", shape().with_log_nodes(3)).await;
    plane.start_nodes().await;
    let shop = plane.create_standalone("shop", 1);
    let mut client = shop.connection_to(shop.url_address()).await.unwrap();
    let () = client.set("n", 1).await.unwrap();

    disks.iter().for_each(SmallDisk::fill);
    let reasons = ["LogDiskFull", "LogProbeFails", "WritesRefused"];
    until_found(&plane, &reasons, true).await;
    let refusal = client.incr::<_, _, u8>("n", 1).await.unwrap_err();
    assert!(
        refusal.to_string().contains("The disks of the log are full"),
        "{refusal}"
    );
    assert_eq!(client.get::<_, u8>("n").await.unwrap(), 1);

    disks.iter().for_each(SmallDisk::free_space);
    until_found(&plane, &reasons, false).await;
    assert_eq!(client.incr::<_, _, u8>("n", 1).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_object_store_a_cluster_stays_awake_and_one_that_sleeps_says_why_it_cannot_wake() {
    let plane = Plane::start("store-away", shape()).await;
    let shop = plane.create_standalone("shop", 1);
    let (stream, connect) = (plane.shard("shop").stream, || shop.connection_to(shop.url_address()));
    let described = async |stream: &str| Some(plane.stream(stream).await?.description);
    let mut client = connect().await.unwrap();
    until_true("the log is trimmed", async || {
        let () = client.set("k", 1).await.unwrap();
        plane.tenure("snapshot create shop --wait");
        described(&stream).await.is_some_and(|one| one.trim.is_some())
    })
    .await;
    // An empty folder takes its place, as when a volume is not mounted. Nobody may write to it.
    let snapshotter = plane.snapshot.as_ref().unwrap();
    snapshotter.kill(snapshotter.id()).await.unwrap();
    let (files, away) = (plane.snapshots(), plane.snapshots().with_extension("away"));
    let unmount = || fs::rename(&files, &away).and_then(|()| fs::create_dir(&files)).unwrap();
    let mount = || {
        fs::remove_dir_all(&files)
            .and_then(|()| fs::rename(&away, &files))
            .unwrap()
    };
    unmount();
    plane.tenure("cluster update shop --sleep-after 1s --wait");
    until_found(&plane, &["CannotSleep"], true).await;
    assert_eq!(client.get::<_, u8>("k").await.unwrap(), 1);

    mount();
    until_true("the cluster is asleep", async || plane.show("shop").cluster.asleep).await;
    let (asleep, probe) = (
        described(&stream).await.unwrap(),
        StreamId::probe(GroupId::new(0)).to_string(),
    );
    let probed = described(&probe).await.unwrap().tail;
    unmount();
    until_found(&plane, &["StoreDiffers", "CannotWake"], true).await;
    until_true("a probe has written", async || {
        described(&probe).await.is_some_and(|now| now.tail > probed)
    })
    .await;
    assert_eq!(described(&stream).await, Some(asleep), "no probe has woken it");
    let refusal = client.get::<_, u8>("k").await.unwrap_err();
    assert!(
        refusal.to_string().contains("the object store lacks its snapshot"),
        "{refusal}"
    );

    mount();
    let value: u8 = until("the cluster wakes", async || connect().await.ok()?.get("k").await.ok()).await;
    assert_eq!(value, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_of_the_url_is_told_why_no_replica_takes_it() {
    let plane = Plane::start("no-log", shape()).await;
    let shop = plane.create_standalone("shop", 1);
    plane.log.kill(plane.log.nodes()[0]).await.unwrap();
    until_found(&plane, &["LogProbeFails"], true).await;
    let said = shop.refusal_at_url();
    assert!(
        said.starts_with("-CLUSTERDOWN The shard cannot reach its log"),
        "{said}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_with_the_control_plane_outlasts_a_report_that_takes_seconds() {
    let mut plane = Plane::without_data_nodes("slow-report", Shape::default().with_data_nodes(1)).await;
    let (node, link) = plane.proxies().await.pop_first().unwrap();
    plane.start_data().await;
    let sessions = || plane.control_output().matches("a session began").count();
    until_true("the node reports", async || plane.is_connected(node)).await;
    let before = sessions();
    link.set(Direction::ToServer, Flow::Hold);
    until_true("its lease has ended", async || !plane.is_connected(node)).await;
    link.heal();
    until_true("the report has arrived", async || plane.is_connected(node)).await;
    assert_eq!(sessions(), before);
}
