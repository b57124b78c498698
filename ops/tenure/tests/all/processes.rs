//! Log nodes as real processes that are killed with `kill -9`, stopped or wiped. This is no power loss, because the
//! data of a killed process is still in the page cache. `log-quorum/sim` tests power losses, with disks that lose
//! everything that was not synced.

use tenure_types::NodeId;

use crate::support::quorum::owner::{Owner, stream};
use crate::support::quorum::{Quorum, ends_with_message, follower, leader};

async fn write_some(owner: &mut Owner, count: usize) {
    for number in 0..count {
        owner.write(format!("record {number}").into_bytes()).await;
    }
}

#[tokio::test]
async fn a_restarted_node_catches_up() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    write_some(&mut owner, 10).await;
    let follower = follower(log.as_ref()).await;
    quorum.nodes.lock().await.kill(follower).await.unwrap();
    // The other two continue, and write more than a segment, so that not all missing records are in memory.
    for _ in 0..24 {
        owner.write(vec![7; 64 << 10]).await;
    }
    quorum.nodes.lock().await.restart(follower).await.unwrap();
    let itself = quorum.client_of([follower]);
    owner.check_read_through(itself.as_ref()).await;
}

#[tokio::test]
async fn acknowledged_records_survive_a_kill_of_the_leader() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    for _ in 0..3 {
        write_some(&mut owner, 20).await;
        quorum.kill_leader(log.as_ref()).await;
    }
    write_some(&mut owner, 20).await;
    owner.check_read_through(log.as_ref()).await;
}

#[tokio::test]
async fn acknowledged_records_survive_a_kill_of_all_nodes_at_once() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    for _ in 0..3 {
        write_some(&mut owner, 50).await;
        let mut nodes = quorum.nodes.lock().await;
        nodes.kill_all().await.unwrap();
        nodes.launch_all().unwrap();
        nodes.wait_all_ready().await.unwrap();
    }
    write_some(&mut owner, 1).await;
    for node in 1..=3 {
        let itself = quorum.client_of([NodeId::new(node)]);
        owner.check_read_through(itself.as_ref()).await;
    }
}

#[tokio::test]
async fn a_node_stops_cleanly_and_can_be_restarted() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    write_some(&mut owner, 10).await;
    let leader = leader(log.as_ref(), |_| true).await;
    let ended = quorum.nodes.lock().await.stop(leader).await.unwrap();
    assert!(ended.success(), "{ended}");
    write_some(&mut owner, 10).await;
    quorum.nodes.lock().await.restart(leader).await.unwrap();
    let itself = quorum.client_of([leader]);
    owner.check_read_through(itself.as_ref()).await;
}

#[tokio::test]
async fn a_wiped_node_does_not_vote_again() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    write_some(&mut owner, 10).await;
    let follower = follower(log.as_ref()).await;
    let mut nodes = quorum.nodes.lock().await;
    nodes.kill(follower).await.unwrap();
    nodes.wipe(follower).unwrap();
    nodes.launch(follower).unwrap();
    drop(nodes);
    // The node finds that the quorum was started before, reports that, and ends.
    ends_with_message(&quorum, follower, "the data folder of this node is new").await;
    write_some(&mut owner, 10).await;
    owner.check_read_through(log.as_ref()).await;
}

#[tokio::test]
async fn a_node_has_several_groups_with_separate_streams() {
    let quorum = Quorum::start(|options| options.groups = 4).await;
    let log = quorum.client();
    for group in 0..4 {
        let stream = tenure_types::StreamId::new(tenure_types::GroupId::new(group), 1);
        let mut owner = Owner::fencing(&log, stream, 1).await;
        write_some(&mut owner, 5).await;
        owner.check_read_through(log.as_ref()).await;
    }
    let status = log.status().await.unwrap();
    assert_eq!(status.groups.len(), 4);
}
