//! Durability of shards with real processes: log nodes, data nodes, or all of them are killed with `kill -9` while a
//! real client (redis-rs, cluster mode, TLS) writes. Data that a killed process wrote is still in the page cache, so in
//! another test the disks of all log nodes lose power, and everything that was not synced. `log-quorum/sim` tries many
//! more power losses, including torn writes.

use tenure_proxies::Links;
use tenure_types::NodeId;

use crate::support::power_loss_disks::PowerLossDisks;
use crate::support::shard::Shards;
use crate::support::shard::load::Load;

#[tokio::test]
async fn acknowledged_writes_survive_kills_of_the_log_leader() {
    let mut shards = Shards::start(1).await;
    let load = Load::start(&shards).await;
    for _ in 0..3 {
        load.wait_for_writes(200).await;
        let leader = shards.log_leader().await;
        shards.log.kill(leader).await.unwrap();
        load.wait_for_writes(200).await;
        shards.log.restart(leader).await.unwrap();
    }
    load.check(&shards).await;
    // The log was never unavailable for as long as a lease, so there was no new epoch.
    assert_eq!(shards.epochs_taken(NodeId::new(1)), 1);
}

#[tokio::test]
async fn acknowledged_writes_survive_kills_of_the_only_data_node() {
    let mut shards = Shards::start(1).await;
    let load = Load::start(&shards).await;
    for _ in 0..3 {
        load.wait_for_writes(200).await;
        shards.data.kill(NodeId::new(1)).await.unwrap();
        shards.data.restart(NodeId::new(1)).await.unwrap();
    }
    load.wait_for_writes(200).await;
    load.check(&shards).await;
}

#[tokio::test]
async fn acknowledged_writes_survive_kills_of_all_processes_at_once() {
    let mut shards = Shards::start(2).await;
    let load = Load::start(&shards).await;
    for _ in 0..3 {
        load.wait_for_writes(200).await;
        shards.kill_everything().await;
        shards.start_everything().await;
    }
    load.wait_for_writes(200).await;
    load.check(&shards).await;
}

#[tokio::test]
async fn acknowledged_writes_survive_a_power_loss_of_the_whole_log() {
    let Some(mut disks) = PowerLossDisks::mount(3) else {
        return;
    };
    let mut shards = Shards::start_adjusted(1, 1, 0, |options| {
        // Small segments, so that several fit on the disks.
        options.log.segment_bytes = Some(1 << 20);
        disks.link_at((1..=3).map(|node| options.log.folder.join(format!("log-{node}/data"))));
    })
    .await;
    let load = Load::start(&shards).await;
    for _ in 0..3 {
        load.wait_for_writes(200).await;
        load.run_while(disks.cut_power()).await;
        // The data node, too, because it would still have the data that the log lost.
        shards.kill_everything().await;
        disks.restore_power();
        shards.start_everything().await;
    }
    load.wait_for_writes(200).await;
    load.check(&shards).await;
}

#[tokio::test]
async fn without_a_majority_of_the_log_no_request_succeeds_and_nothing_is_lost() {
    let mut shards = Shards::start(1).await;
    let load = Load::start(&shards).await;
    load.wait_for_writes(200).await;
    for node in [1, 2] {
        shards.log.kill(NodeId::new(node)).await.unwrap();
    }
    load.run_while(shards.wait_until_lapsed()).await;
    let acknowledged = load.ledger.acknowledged();
    for _ in 0..10 {
        load.run_while(shards.wait_until_lapsed()).await;
    }
    assert_eq!(load.ledger.acknowledged(), acknowledged, "not without a lease");
    for node in [1, 2] {
        shards.log.launch(NodeId::new(node)).unwrap();
    }
    // The shard resumes with the same epoch and the same image.
    load.wait_for_writes(200).await;
    load.check(&shards).await;
    assert_eq!(shards.epochs_taken(NodeId::new(1)), 1);
}

#[tokio::test]
async fn a_data_node_without_the_log_refuses_requests_and_resumes_with_the_same_epoch() {
    let node = NodeId::new(1);
    let shards = Shards::start_adjusted(1, 1, 0, |options| options.data_links = true).await;
    let log = &shards.data_links;
    let load = Load::start(&shards).await;
    for partition in [Links::isolate, Links::hold_sent, Links::hold_received] {
        load.wait_for_writes(200).await;
        partition(log, node).unwrap();
        shards.wait_until_lapsed().await;
        let mut client = shards.connection_to(0).await;
        let refused = redis::cmd("SET")
            .arg("key")
            .arg("value")
            .query_async::<()>(&mut client)
            .await;
        assert_eq!(refused.unwrap_err().code(), Some("CLUSTERDOWN"));
        log.heal(node).unwrap();
    }
    load.wait_for_writes(200).await;
    load.check(&shards).await;
    assert_eq!(shards.epochs_taken(node), 1);
}

#[tokio::test]
async fn the_successor_of_a_stopped_data_node_does_not_wait_for_a_lease() {
    let mut shards = Shards::start(1).await;
    let load = Load::start(&shards).await;
    load.wait_for_writes(200).await;
    let ended = shards.data.stop(NodeId::new(1)).await.unwrap();
    assert!(ended.success(), "{ended}");
    assert!(shards.node_output(NodeId::new(1)).contains("released the epoch"));
    shards.data.restart(NodeId::new(1)).await.unwrap();
    assert!(shards.node_output(NodeId::new(1)).contains("wait_out=Nothing"));
    load.wait_for_writes(200).await;
    load.check(&shards).await;
}

#[tokio::test]
async fn a_replica_has_the_writes_of_its_primary() {
    let shards = Shards::start_with(1, 2, 1).await;
    let load = Load::start(&shards).await;
    load.wait_for_writes(200).await;
    load.check_on_replica(&shards).await;
}
