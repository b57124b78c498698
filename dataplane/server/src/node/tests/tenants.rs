//! Messages between the node and its tenants, and what the node keeps for a tenant that doesn't run.

use std::pin::pin;

use tenure_tenant::forwarded::Forwarded;
use tenure_tenant::messages::Offer;
use tenure_tenant::testing::plugins::FakePlugin;
use tenure_tenant::testing::until;
use tenure_types::TenantLoad;

use super::many::until_dormant;
use super::sleep::sleepy;
use super::*;

#[tokio::test]
async fn a_plugin_keeps_its_quarantine_and_its_counters_and_a_tenant_its_usage() {
    let (world, mut cluster) = (World::new(), sleepy(named("c", 1)));
    cluster.plugins = vec![FakePlugin::new("t", "1.0.0").layout()];
    let node = world.start(NODE, vec![cluster.clone()]).await;
    for (calls, reply) in [(11, "nothing was changed\r\n"), (1, "trapped: unreachable\r\n")] {
        let mut peer = connect(address(&cluster)).await;
        for _ in 0..calls {
            peer.request("T.TRAP k v").await;
            let error = peer.skip_until("\r\n").await;
            assert!(error.ends_with(reply), "{error}");
        }
        drop(peer);
        until_dormant(&node).await;
    }
    let plugin = node.plugins().remove(0);
    assert_eq!((plugin.stats.calls, plugin.quarantined.is_some()), (11, true));
    assert_eq!(node.collect_plugin_logs().len(), 12);
    let tenants = Arc::clone(&node.tenants);
    node.stop().await;
    let requests = || Vec::from_iter(tenants.collect_usage().iter().map(|(_, amounts)| amounts.requests));
    assert_eq!((requests(), requests()), (vec![12], vec![]));
}

#[tokio::test]
async fn the_plugin_of_a_dormant_cluster_is_ready_without_a_tenant_and_runs_at_the_first_request() {
    let (world, mut cluster) = (World::new(), sleepy(named("c", 1)));
    let node = world.start(NODE, vec![cluster.clone()]).await;
    connect(address(&cluster)).await.ask("SET k v", "+OK\r\n").await;
    until_dormant(&node).await;
    cluster.plugins = vec![FakePlugin::new("t", "1.0.0").layout()];
    for is_stored in [false, true] {
        cluster.plugins[0].is_stored = is_stored;
        assert_eq!(apply(&node, vec![cluster.clone()]).await, []);
        assert_eq!(
            (node.plugins().len(), node.tenants.links().len()),
            (is_stored.into(), 0)
        );
    }
    connect(address(&cluster)).await.ask("T.READ k", "$1\r\nv\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn an_eviction_policy_stays_until_its_replacement_is_compiled() {
    let (world, mut cluster) = (World::new(), named("c", 1));
    cluster.plugins = vec![FakePlugin::evictor("old").layout()];
    let node = world.start_ready(NODE, vec![cluster.clone()]).await;
    let mut peer = connect(address(&cluster)).await;
    let runs = |name: &str| node.plugins().iter().any(|plugin| plugin.name == name);
    until(|| runs("old")).await;
    cluster.plugins = vec![FakePlugin::evictor("new").layout()];
    for (is_stored, name) in [(false, "old"), (true, "new")] {
        cluster.plugins[0].is_stored = is_stored;
        assert_eq!(apply(&node, vec![cluster.clone()]).await, []);
        until(|| runs(name)).await;
        let reply = format!("*2\r\n$16\r\nmaxmemory-policy\r\n$10\r\nplugin:{name}\r\n");
        peer.ask("CONFIG GET maxmemory-policy", &reply).await;
    }
    assert_eq!((apply(&node, vec![cluster]).await, runs("old")), (Vec::new(), false));
    node.stop().await;
}

#[tokio::test]
async fn a_replica_wakes_only_when_another_tenant_has_left_its_room() {
    let (world, mut clusters) = (World::new(), [sleepy(named("red", 1)), sleepy(named("blue", 2))]);
    clusters[1].tenant = TenantId::new(2);
    let options = DataNodeOptions {
        memory_bytes: clusters[0].spec.reserved_bytes(),
        ..DataNodeOptions::new(NODE, 1)
    };
    let node = world.start_with_options(options, clusters[..1].to_vec()).await;
    let mut user = connect(address(&clusters[0])).await;
    user.subscribe("subscribe", "stay").await;
    reported(&node, |all| all[0].standing == Standing::Primary).await;
    assert_eq!(apply(&node, clusters.to_vec()).await, []);
    let waits = |report: &ReplicaReport| {
        report
            .trouble
            .as_ref()
            .is_some_and(|why| why.reason.contains("for memory"))
    };
    reported(&node, |all| all.iter().any(waits)).await;
    drop(user);
    until_dormant(&node).await;
    node.stop().await;
}

#[tokio::test]
async fn an_offer_to_a_replica_that_has_just_become_dormant_starts_it_again() {
    let (world, cluster) = (World::new(), sleepy(named("c", 1)));
    let node = world.start(NODE, vec![cluster.clone()]).await;
    let mut peer = connect(address(&cluster)).await;
    peer.ask("SET k v", "+OK\r\n").await;
    // Its keeper can't note its end meanwhile.
    let (stream, inventory) = (cluster.shards[0].stream, node.hosted.lock().await);
    let (entrances, running) = (
        inventory.node.entrances.clone(),
        inventory.replicas[&stream].entrance.running(),
    );
    drop(peer);
    let ending = tokio::time::timeout(SOON, running.unwrap().ended).await;
    assert_eq!(ending, Ok(crate::tenants::Ending::Unused));
    let (header, addresses) = (None, Forwarded::new(address(&cluster), address(&cluster)));
    let mut offer = pin!(entrances.offer(Offer {
        stream,
        header,
        sender: None,
        addresses
    }));
    assert!(futures::poll!(&mut offer).is_pending());
    drop(inventory);
    assert!(tokio::time::timeout(SOON, offer).await.unwrap().is_some());
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_has_the_facts_of_the_node_from_its_start_and_only_its_own_loads() {
    let (world, mut clusters) = (World::new(), [named("red", 1), named("blue", 2)]);
    clusters[1].tenant = TenantId::new(2);
    clusters
        .iter_mut()
        .for_each(|cluster| cluster.tenant_spec.connections_max = 5);
    let node = world.start(NODE, clusters[..1].to_vec()).await;
    node.set_durable_copies(3);
    assert_eq!(apply(&node, clusters.to_vec()).await, []);
    ready(&node).await;
    let mut peers = join_all(clusters.iter().map(address).map(connect)).await;
    for peer in &mut peers {
        peer.ask("WAITAOF 0 0 0", "*2\r\n:1\r\n:2\r\n").await;
    }
    node.tenants.measure().await;
    let loads = node.tenants.loads();
    assert_eq!(
        Vec::from_iter(loads.iter().map(|load| (load.tenant, load.connections))),
        [(1, 1), (2, 1)]
    );
    // Soon after a change of the owner, clients may have been counted elsewhere already.
    world.clock.advance(Duration::from_secs(8));
    node.tenants.set_loads_elsewhere([TenantLoad {
        connections: 4,
        ..loads[0]
    }]);
    connect(address(&clusters[0]))
        .await
        .ask("SELECT 0", "-ERR max number of clients")
        .await;
    connect(address(&clusters[1])).await.ask("SELECT 0", "+OK\r\n").await;
    node.stop().await;
}
