//! Clusters that sleep on several nodes.

use super::gateway::{apply_all, stable};
use super::*;

pub(super) fn sleepy(mut cluster: ClusterLayout) -> ClusterLayout {
    cluster.spec.sleep_after_seconds = Some(1);
    cluster
}

async fn until_all(nodes: &[DataNode], standings: &[Standing]) {
    for node in nodes {
        reported(node, |all| {
            !all.is_empty() && all.iter().all(|one| standings.contains(&one.standing))
        })
        .await;
    }
}

/// Waits until the nodes have served, and are asleep. A replica is also asleep when it has just started.
async fn until_asleep(nodes: &[DataNode]) {
    for node in nodes {
        let is_asleep = |one: &ReplicaReport| one.standing == Standing::Asleep && one.epoch > Epoch::NONE;
        reported(node, |all| !all.is_empty() && all.iter().all(is_asleep)).await;
    }
}

#[tokio::test]
async fn a_command_for_one_shard_wakes_all_replicas_and_the_primaries_stay_where_they_were() {
    let (world, mut cluster) = (World::new(), sleepy(two_shards()));
    for shard in &mut cluster.shards {
        let replica = |node| ReplicaLayout {
            node,
            address: free_address().into(),
            shares_port: false,
        };
        shard.replicas = [NODE, OTHER].map(replica).into();
    }
    let nodes = world.start_all([NODE, OTHER], std::slice::from_ref(&cluster)).await;
    until_asleep(&nodes).await;
    // A reader at a replica. The key is in the first shard.
    let mut reader = connect(cluster.shards[0].replicas[1].address.socket().unwrap()).await;
    reader.ask("READONLY", "+OK\r\n").await;
    reader.ask("GET b", "$-1\r\n").await;
    reader.subscribe("subscribe", "stay").await;
    until_all(&nodes, &[Standing::Primary, Standing::Replica]).await;
    for (node, shard) in nodes.iter().zip(0..) {
        reported(node, |all| all[shard].standing == Standing::Primary).await;
    }
    drop(reader);
    until_asleep(&nodes).await;
    join_all(nodes.map(DataNode::stop)).await;
}

#[tokio::test]
async fn a_node_that_starts_loads_nothing_for_a_cluster_that_sleeps() {
    let (world, cluster) = (World::new(), sleepy(named("c", 1)));
    let node = world.start_ready(NODE, vec![cluster.clone()]).await;
    connect(address(&cluster)).await.ask("SET k v", "+OK\r\n").await;
    until_asleep(std::slice::from_ref(&node)).await;
    node.stop().await;
    let (log, before) = (FaultyLog::new(world.log.clone()), world.ownership(&cluster).await);
    // Another seed, as each process has.
    let options = DataNodeOptions::new(NODE, 77);
    let node = world
        .start_from(options, log.clone(), compiler(), vec![cluster.clone()])
        .await;
    ready(&node).await;
    assert_eq!(
        (log.read_positions(), world.ownership(&cluster).await),
        (vec![], before)
    );
    connect(address(&cluster)).await.ask("GET k", "$1\r\nv\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn clients_of_the_url_stay_connected_and_reach_another_replica_if_the_last_primary_is_gone() {
    let (world, mut cluster) = (World::new(), sleepy(shared()));
    cluster.spec.mode = Some(tenure_types::ClusterMode::Standalone);
    let (address, gateway) = stable(&[&cluster]);
    let nodes = world.start_all([NODE, OTHER], &[]).await;
    for node in &nodes {
        apply_all(node, vec![cluster.clone()], &gateway).await;
    }
    let mut pooled = connect(address).await;
    for count in 1..=2 {
        pooled.ask("INCR k", &format!(":{count}\r\n")).await;
        until_all(&nodes[1..], &[Standing::Replica]).await;
        until_asleep(&nodes).await;
    }
    let [first, second] = nodes;
    drop(pooled);
    first.stop().await;
    let mut peer = connect(address).await;
    peer.request("ROLE").await;
    peer.skip_until("master").await;
    peer.request("INCR k").await;
    peer.skip_until(":3\r\n").await;
    second.stop().await;
}

#[tokio::test]
async fn the_map_of_slots_names_no_primary_that_was_lost_during_sleep() {
    let (world, mut cluster) = (World::new(), sleepy(shared()));
    cluster.spec.mode = Some(tenure_types::ClusterMode::Cluster);
    let nodes = world.start_all([NODE, OTHER], std::slice::from_ref(&cluster)).await;
    until_asleep(&nodes).await;
    let [first, second] = nodes;
    first.stop().await;
    let mut peer = connect(cluster.shards[0].replicas[1].address.socket().unwrap()).await;
    peer.request("CLUSTER NODES").await;
    peer.request("PING").await;
    assert!(peer.skip_until("+PONG\r\n").await.contains("myself,master"));
    assert_eq!(second.report()[0].standing, Standing::Asleep);
    peer.ask("SET k v", "+OK\r\n").await;
    second.stop().await;
}
