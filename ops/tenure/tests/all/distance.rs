//! A platform whose log nodes are 300 ms from each other and from all other processes, with TLS and the timers of production.
//! The leader of the log ends by `kill -9`. No packet is lost, and the data nodes are near each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redis::AsyncCommands;
use tenure_admin::Status;
use tenure_devcluster::{Fleet, Profile};
use tenure_proxies::redirect;
use tokio::task::JoinSet;

use crate::resharding::{log_leader, reshard};
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until_true;

const ROUND_TRIP: Duration = Duration::from_millis(300);

/// Number of clients. Enough to have a write in flight at all times.
const WRITERS: u32 = 8;

async fn distant_platform() -> Plane {
    let shape = Shape {
        log_nodes: 3,
        log_round_trip: Some(ROUND_TRIP),
        profile: Profile::Conservative,
        snapshot_after_bytes: Some(256 << 10),
        ..Shape::default()
    };
    let mut plane = Plane::without_data_nodes("distance", shape).await;
    plane.kill_control().await;
    for (address, delay) in plane.log.addresses().into_values().zip(&plane.delays) {
        let fleets: [&Fleet; 3] = [&plane.control, &plane.data, plane.snapshot.as_ref().unwrap()];
        for fleet in fleets {
            for node in fleet.nodes() {
                redirect(fleet, node, address, delay.address()).unwrap();
            }
        }
    }
    plane.restart_control().await;
    plane.start_nodes().await;
    plane
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_a_distant_log_survives_an_election_and_can_be_resharded_and_deleted() {
    let plane = distant_platform().await;
    until_true("the status has the round trip", async || {
        let status: Status =
            serde_json::from_str(&plane.shell.for_platform().run(&["status", "--output", "json"]).out).unwrap();
        let log = status.components.iter().find(|part| part.name == "log").unwrap();
        let millis = log
            .summary
            .split_once("1 of 1 groups have a leader; round trips up to ");
        millis.is_some_and(|(_, millis)| {
            millis.trim_end_matches(" ms").parse::<u128>().unwrap() >= ROUND_TRIP.as_millis()
        })
    })
    .await;
    let cluster = plane.shell.create("shop", &["--replicas", "1", "--memory", "32mb"]);
    let (written, mut writers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
    for writer in 0..WRITERS {
        let (mut client, written) = (cluster.client().await, Arc::clone(&written));
        writers.spawn(async move {
            loop {
                let is_written = client.incr::<_, _, u64>(writer, 1).await.is_ok();
                written.fetch_add(is_written.into(), Ordering::Relaxed);
            }
        });
    }
    let writes_go_on = async || {
        let enough = written.load(Ordering::Relaxed) + 3 * u64::from(WRITERS);
        until_true("writes go on", async || written.load(Ordering::Relaxed) >= enough).await;
    };
    writes_go_on().await;
    plane.log.kill(log_leader(&plane).await).await.unwrap();
    writes_go_on().await;
    let parent = plane.shard("shop").stream;
    reshard(&plane, 2);
    writes_go_on().await;
    writers.shutdown().await;
    until_true("the old stream is deleted", async || {
        plane.stream(&parent).await.is_none()
    })
    .await;
    plane.tenure("cluster delete shop --yes --wait");
}
