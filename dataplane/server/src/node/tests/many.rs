//! Nodes with many clusters: dormant replicas, the port that replicas share, and layouts that change in parts.

use super::gateway::{apply_all, stable};
use super::relay::until_linked;
use super::sleep::sleepy;
use super::*;
use crate::layout::Scope;

/// Waits until the node runs no tenant, and its replicas have served before.
pub(super) async fn until_dormant(node: &DataNode) {
    reported(node, |all| all.iter().all(|one| one.epoch > Epoch::NONE)).await;
    until(async || node.tenants.links().is_empty()).await;
}

/// Returns two standalone clusters with TLS whose replicas share one port on each of two nodes, and the certificate to trust.
fn sharing() -> ([ClusterLayout; 2], CertificateDer<'static>) {
    let (certificate, trusted) = certificate_of(&["red.test", "blue.test", "127.0.0.1"]);
    let replicas = [NODE, OTHER].map(|node| ReplicaLayout {
        node,
        address: free_address().into(),
        shares_port: true,
    });
    let clusters = [named("red", 1), named("blue", 2)].map(|mut cluster| {
        (cluster.tls, cluster.shards[0].replicas) = (Some(certificate.clone()), replicas.to_vec());
        cluster.spec.mode = Some(tenure_types::ClusterMode::Standalone);
        cluster
    });
    (clusters, trusted)
}

#[tokio::test]
async fn a_replica_that_sleeps_without_clients_has_no_worker_until_one_connects() {
    let (world, cluster) = (World::new(), sleepy(named("c", 1)));
    let (url, gateway) = stable(&[&cluster]);
    let node = world.start(NODE, Vec::new()).await;
    apply_all(&node, vec![cluster.clone()], &gateway).await;
    for (address, count) in [address(&cluster), url, address(&cluster)].into_iter().zip(1..) {
        until_dormant(&node).await;
        assert_eq!(node.report()[0].standing, Standing::Asleep);
        connect(address).await.ask("INCR k", &format!(":{count}\r\n")).await;
    }
    node.stop().await;
}

#[tokio::test]
async fn a_dormant_replica_follows_its_layout() {
    let (world, mut cluster) = (World::new(), sleepy(named("c", 1)));
    let node = world.start(NODE, vec![cluster.clone(), sleepy(named("goes", 2))]).await;
    until_dormant(&node).await;
    let (certificate, trusted) = certificate();
    cluster.tls = Some(certificate);
    assert_eq!(apply(&node, vec![cluster.clone()]).await, []);
    assert_eq!(node.report().len(), 1);
    let mut peer = connect_tls(address(&cluster), &trusted).await.unwrap();
    peer.ask("SET k v", "+OK\r\n").await;
    drop(peer);
    until_dormant(&node).await;
    cluster.spec.sleep_after_seconds = None;
    assert_eq!(apply(&node, vec![cluster]).await, []);
    reported(&node, |all| all[0].standing == Standing::Primary && all[0].keys == 1).await;
    node.stop().await;
}

#[tokio::test]
async fn replicas_that_share_a_port_are_reached_by_name_through_a_gateway_and_by_each_other() {
    let (world, (clusters, trusted)) = (World::new(), sharing());
    let (of_red, gateway) = stable(&[&clusters[0], &clusters[1]]);
    let nodes = world.start_all([NODE, OTHER], &[]).await;
    for node in &nodes {
        apply_all(node, clusters.to_vec(), &gateway).await;
    }
    let [primary, replica] = [0, 1].map(|index| clusters[0].shards[0].replicas[index].address.socket().unwrap());
    for name in ["red.test", "blue.test"] {
        let mut peer = connect_tls_to(name, primary, &trusted).await.unwrap();
        peer.ask(&format!("SET name {name}"), "+OK\r\n").await;
        let mut subscriber = connect_tls_to(name, replica, &trusted).await.unwrap();
        subscriber.subscribe("subscribe", "news").await;
        until_linked(&mut peer, 1).await;
        peer.request(&format!("PUBLISH news {name}")).await;
        subscriber.expect(request(&format!("message news {name}"))).await;
    }
    for name in ["green.test", "127.0.0.1"] {
        let error = connect_tls_to(name, primary, &trusted).await.err().unwrap();
        assert!(error.to_string().contains("UnrecognisedName"), "{error}");
    }
    // Only the node without the primary has a gateway now.
    let no_routes = crate::layout::GatewayLayout {
        routes: Vec::new(),
        ..gateway
    };
    apply_all(&nodes[0], clusters.to_vec(), &no_routes).await;
    let mut peer = connect_tls_to("127.0.0.1", of_red, &trusted).await.unwrap();
    peer.ask("GET name", "$8\r\nred.test\r\n").await;
    apply_all(&nodes[0], Vec::new(), &no_routes).await;
    assert!(is_refused(primary).await, "the port closes with its last replica");
    join_all(nodes.map(DataNode::stop)).await;
}

async fn is_refused(address: SocketAddr) -> bool {
    TcpStream::connect(address).await.is_err()
}

#[tokio::test]
async fn a_replica_keeps_its_clients_when_it_gets_a_port_of_its_own() {
    let (world, (mut clusters, trusted)) = (World::new(), sharing());
    let (_, gateway) = stable(&[&clusters[0], &clusters[1]]);
    let node = world.start(NODE, Vec::new()).await;
    apply_all(&node, clusters.to_vec(), &gateway).await;
    let mut before = connect_tls_to("red.test", address(&clusters[0]), &trusted)
        .await
        .unwrap();
    before.ask("INCR k", ":1\r\n").await;
    let replica = &mut clusters[0].shards[0].replicas[0];
    (replica.address, replica.shares_port) = (free_address().into(), false);
    apply_all(&node, clusters.to_vec(), &gateway).await;
    let mut after = connect_tls_to("127.0.0.1", address(&clusters[0]), &trusted)
        .await
        .unwrap();
    after.ask("INCR k", ":2\r\n").await;
    before.ask("INCR k", ":3\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_part_of_a_layout_changes_nothing_outside_of_its_scope() {
    let (world, [stays, goes, comes]) = (World::new(), [named("stays", 1), named("goes", 2), named("comes", 3)]);
    let (_, mut gateway) = stable(&[&stays, &goes, &comes]);
    let urls = [0, 1, 2].map(|index| SocketAddr::from((Ipv4Addr::LOCALHOST, gateway.routes[index].port.unwrap())));
    let added = gateway.routes.split_off(2);
    let node = world.start(NODE, Vec::new()).await;
    apply_all(&node, vec![stays, goes.clone()], &gateway).await;
    let changed = [&goes, &comes];
    let scope = Scope::of(changed.map(ClusterName::of), changed.map(|one| one.shards[0].stream));
    gateway.routes = added;
    let clusters = vec![comes];
    let part = Layout { clusters, gateway };
    assert_eq!(node.apply_part(part, &scope, &BTreeSet::new(), || ()).await, []);
    for url in [urls[0], urls[2]] {
        connect(url).await.ask("INCR k", ":1\r\n").await;
    }
    assert!(is_refused(urls[1]).await && is_refused(address(&goes)).await);
    node.stop().await;
}
