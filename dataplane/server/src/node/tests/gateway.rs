//! Clients at stable addresses, with several nodes on the same host.

use tokio::io::{AsyncRead, AsyncWrite, Interest};

use tenure_tenant::forwarded::{ACCEPTED, Forwarded};
use tenure_types::Check;

use super::*;
use crate::layout::{GatewayLayout, RouteLayout, Users};

/// Node without any replica.
pub(super) const EMPTY: NodeId = NodeId::new(3);

/// Returns the port of the first route, and the stable addresses of these clusters. Each has a port, and its name on the shared port.
pub(super) fn stable(clusters: &[&ClusterLayout]) -> (SocketAddr, GatewayLayout) {
    let route = |cluster: &&ClusterLayout| RouteLayout {
        tenant: cluster.tenant,
        port: Some(free_address().port()),
        server_name: Some(format!("{}.test", cluster.name)),
        stream: cluster.shards[0].stream,
        replicas: cluster.shards[0].replicas.clone(),
        any_replica: false,
        reader_port: None,
        reader_name: Some(format!("{}-ro.test", cluster.name)),
        sleeps: cluster.spec.sleep_after().is_some(),
    };
    let gateway = GatewayLayout {
        host: None,
        shared_port: Some(free_address().port()),
        routes: clusters.iter().map(route).collect(),
        peers: (1..=3)
            .map(|node| (NodeId::new(node), tenure_tenant::testing::PEER_KEY))
            .collect(),
        is_closed: false,
    };
    let port = gateway.routes[0].port.unwrap();
    ((Ipv4Addr::LOCALHOST, port).into(), gateway)
}

/// Returns the configuration of a node that only receives forwarded clients.
fn without_routes(gateway: &GatewayLayout) -> GatewayLayout {
    GatewayLayout {
        peers: gateway.peers.clone(),
        ..GatewayLayout::default()
    }
}

pub(super) async fn apply_all(node: &DataNode, clusters: Vec<ClusterLayout>, gateway: &GatewayLayout) {
    let gateway = gateway.clone();
    let unchanged = BTreeSet::new();
    let applied = node.apply(Layout { clusters, gateway }, &unchanged);
    assert_eq!(tokio::time::timeout(SOON, applied).await.unwrap(), []);
}

/// Returns the value of a field of CLIENT LIST.
async fn listed<S: AsyncRead + AsyncWrite + Unpin>(peer: &mut Peer<S>, field: &str) -> String {
    peer.request("CLIENT LIST").await;
    peer.skip_until(&format!(" {field}=")).await;
    let mut value = Vec::new();
    while value.last() != Some(&b' ') {
        value.push(tokio::io::AsyncReadExt::read_u8(&mut peer.0).await.unwrap());
    }
    peer.skip_until("\r\n").await;
    String::from_utf8(value).unwrap().trim().to_owned()
}

#[tokio::test]
async fn the_strangers_in_the_lobbies_of_all_other_nodes_fit_into_the_files_of_a_tenant() {
    let world = World::new();
    let [node] = world.start_all([NODE], &[]).await;
    let process = &node.tenants.process;
    for nodes in [30, 6, 3] {
        let peers = (1..=nodes).map(|node| (NodeId::new(node), tenure_tenant::testing::PEER_KEY));
        let gateway = GatewayLayout {
            peers: peers.collect(),
            ..GatewayLayout::default()
        };
        apply_all(&node, Vec::new(), &gateway).await;
        let files = 4 * (gateway.peers.len() - 1) * process.lobby.capacity();
        assert!(files < process.settings.connections_max / 5 * 4, "{nodes} nodes");
    }
    assert_eq!(process.lobby.capacity(), process.settings.seats);
    node.stop().await;
}

#[tokio::test]
async fn a_client_reaches_the_primary_through_a_node_without_a_replica() {
    let world = World::new();
    let cluster = named("c", 1);
    let (address, gateway) = stable(&[&cluster]);
    let [node, empty] = world.start_all([NODE, EMPTY], &[]).await;
    apply_all(&node, vec![cluster.clone()], &without_routes(&gateway)).await;
    apply_all(&empty, Vec::new(), &gateway).await;
    let mut peer = connect(address).await;
    peer.ask("SET k v", "+OK\r\n").await;
    assert_eq!(
        listed(&mut peer, "addr").await,
        peer.0.local_addr().unwrap().to_string()
    );
    assert_eq!(listed(&mut peer, "laddr").await, address.to_string());
    let value = "v".repeat(4 << 20);
    peer.ask(&format!("SET k {value}"), "+OK\r\n").await;
    peer.ask("GET k", &format!("${}\r\n{value}\r\n", value.len())).await;
    // A direct client of the same host has no header before its requests.
    connect(super::address(&cluster)).await.ask("SET k v", "+OK\r\n").await;
    // Changes of other routes disturb no connection. The end of its own route does.
    let (_, other) = stable(&[&cluster, &named("other", 2)]);
    apply_all(&empty, Vec::new(), &other).await;
    peer.ask("GET k", "$1\r\nv\r\n").await;
    assert!(TcpStream::connect(address).await.is_err(), "the old port is closed");
    apply_all(&empty, Vec::new(), &GatewayLayout::default()).await;
    peer.expect_end().await;
    empty.stop().await;
    node.stop().await;
}

#[tokio::test]
async fn a_client_at_the_node_of_its_primary_is_served_without_a_copy() {
    let (world, cluster) = (World::new(), named("c", 1));
    let (address, gateway) = stable(&[&cluster]);
    let node = world.start(NODE, Vec::new()).await;
    assert!(!node.has_primary()(address.port()));
    apply_all(&node, vec![cluster.clone()], &gateway).await;
    ready(&node).await;
    assert!(node.has_primary()(address.port()));
    let mut peer = connect(address).await;
    // The gateway reads the first request, which must run exactly once.
    peer.ask("INCR k", ":1\r\n").await;
    peer.ask("INCR k", ":2\r\n").await;
    assert_eq!(
        listed(&mut peer, "addr").await,
        peer.0.local_addr().unwrap().to_string()
    );
    assert_eq!(listed(&mut peer, "laddr").await, address.to_string());
    assert_eq!((node.forwarded_clients(), node.gateway.counters().bytes()), (1, 0));
    peer.ask("QUIT", "+OK\r\n").await;
    peer.expect_end().await;
    while node.forwarded_clients() > 0 {
        tokio::task::yield_now().await;
    }
    node.stop().await;
}

#[tokio::test]
async fn a_refusal_reaches_a_client_of_the_url_that_is_still_sending() {
    for is_forwarded in [false, true] {
        let (world, cluster) = (World::new(), named("c", 1));
        let (address, gateway) = stable(&[&cluster]);
        let [node, empty] = world.start_all([NODE, EMPTY], &[]).await;
        let mut layouts = [&gateway, &without_routes(&gateway)];
        layouts.rotate_left(is_forwarded.into());
        apply_all(&node, vec![cluster.clone()], layouts[0]).await;
        apply_all(&empty, Vec::new(), layouts[1]).await;
        let expect_refusal = async |error: &str| {
            let mut peer = connect(address).await;
            // More than the buffers of the sockets take.
            peer.send(["*1\r\n$600000000\r\n", &"x".repeat(32 << 20)].concat())
                .await;
            peer.expect(error).await;
        };
        expect_refusal("-ERR Protocol error: invalid bulk length").await;
        let entry = if is_forwarded { &empty } else { &node };
        let _all = Vec::from_iter(std::iter::from_fn(|| {
            entry.tenants.services.sockets.files.take(cluster.tenant, 1)
        }));
        expect_refusal("-ERR max number of clients reached: the tenant has used its share of this node").await;
        empty.stop().await;
        node.stop().await;
    }
}

#[tokio::test]
async fn forwarded_strangers_make_room_for_a_client_at_the_port_of_a_replica() {
    let (world, far, mut near) = (World::new(), named("far", 1), named("near", 2));
    (near.shards[0].primary, near.shards[0].replicas[0].node) = (EMPTY, EMPTY);
    let (url, gateway) = stable(&[&far]);
    let [node, entry] = world.start_all([NODE, EMPTY], &[]).await;
    apply_all(&node, vec![far.clone()], &without_routes(&gateway)).await;
    apply_all(&entry, vec![near.clone()], &gateway).await;
    let mut flood = Vec::new();
    for _ in 0..20 {
        let mut stranger = connect(url).await;
        stranger.ask("PING", "+PONG\r\n").await;
        flood.push(stranger);
    }
    let files = &entry.tenants.services.sockets.files;
    let _rest = Vec::from_iter(std::iter::from_fn(|| files.take(far.tenant, 1)));
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let mut client = Peer(socket.connect(address(&near)).await.unwrap());
    client.ask("PING", "+PONG\r\n").await;
    flood[0].expect_end().await;
    drop(flood);
    entry.stop().await;
    node.stop().await;
}

#[tokio::test]
async fn clients_are_told_apart_by_server_name_or_by_port() {
    let world = World::new();
    let (certificate, trusted) = certificate_of(&["red.test", "red-ro.test", "blue.test", "green.test", "127.0.0.1"]);
    let clusters = [named("red", 1), named("blue", 2)].map(|cluster| ClusterLayout {
        tls: Some(certificate.clone()),
        ..cluster
    });
    let (of_red, gateway) = stable(&[&clusters[0], &clusters[1]]);
    let shared = SocketAddr::new(of_red.ip(), gateway.shared_port.unwrap());
    let node = world.start(NODE, Vec::new()).await;
    apply_all(&node, clusters.to_vec(), &gateway).await;
    for name in ["red.test", "blue.test"] {
        let mut peer = connect_tls_to(name, shared, &trusted).await.unwrap();
        peer.ask(&format!("SET name {name}"), "+OK\r\n").await;
    }
    // A client that connects to an IP address sends no server name.
    let mut peer = connect_tls_to("127.0.0.1", of_red, &trusted).await.unwrap();
    peer.ask("GET name", "$8\r\nred.test\r\n").await;
    let mut reader = connect_tls_to("red-ro.test", shared, &trusted).await.unwrap();
    reader.ask("GET name", "$8\r\nred.test\r\n").await;
    reader.ask("DEL name", "-READONLY").await;
    for name in ["green.test", "127.0.0.1"] {
        let error = connect_tls_to(name, shared, &trusted).await.err().unwrap();
        assert!(error.to_string().contains("UnrecognisedName"), "{error}");
    }
    connect(shared).await.ask("GET name", "").await;
    node.stop().await;
}

#[tokio::test]
async fn clients_follow_the_primary_of_a_shard_and_see_only_closed_connections() {
    let world = World::new();
    let (certificate, trusted) = certificate_of(&["127.0.0.1"]);
    let mut cluster = ClusterLayout {
        tls: Some(certificate),
        ..shared()
    };
    let (address, gateway) = stable(&[&cluster]);
    let nodes = world.start_all([NODE, OTHER, EMPTY], &[]).await;
    let no_routes = without_routes(&gateway);
    for node in &nodes[..2] {
        apply_all(node, vec![cluster.clone()], &no_routes).await;
    }
    apply_all(&nodes[2], Vec::new(), &gateway).await;
    let connect = async || connect_tls_to("127.0.0.1", address, &trusted).await.unwrap();
    let (mut idle, mut blocked) = (connect().await, connect().await);
    idle.ask("SET k v", "+OK\r\n").await;
    blocked.request("BLPOP none 0").await;
    reported(&nodes[0], |report| report[0].clients == 2).await;
    reported(&nodes[1], |report| report[0].lsn.is_some()).await;

    cluster.shards[0].primary = OTHER;
    cluster.shards[0].give_up = Some(Epoch::new(1));
    for node in &nodes[..2] {
        apply_all(node, vec![cluster.clone()], &no_routes).await;
    }
    idle.expect_end().await;
    blocked.expect_end().await;
    let mut peer = connect().await;
    peer.ask("GET k", "$1\r\nv\r\n").await;
    peer.ask("SET k w", "+OK\r\n").await;
    assert_eq!(world.ownership(&cluster).await.owner.node, OTHER);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn several_nodes_of_a_host_share_a_port_and_one_that_is_taken_is_reported() {
    let world = World::new();
    let cluster = named("c", 1);
    let (address, gateway) = stable(&[&cluster]);
    let nodes = world.start_all([NODE, OTHER], &[]).await;
    let taken = TcpListener::bind(address).unwrap();
    let layout = || Layout {
        clusters: vec![cluster.clone()],
        gateway: gateway.clone(),
    };
    let refused = nodes[0].apply(layout(), &BTreeSet::new()).await;
    assert!(refused[0].reason.contains(&address.to_string()), "{refused:?}");
    assert_eq!(refused.len(), 1);
    drop(taken);
    for node in &nodes {
        assert_eq!(node.apply(layout(), &BTreeSet::new()).await, []);
    }
    ready(&nodes[0]).await;
    for _ in 0..10 {
        connect(address).await.ask("SET k v", "+OK\r\n").await;
    }
    let [first, second] = nodes;
    second.stop().await;
    for _ in 0..10 {
        connect(address).await.ask("SET k v", "+OK\r\n").await;
    }
    first.stop().await;
    assert!(TcpStream::connect(address).await.is_err());
}

#[tokio::test]
async fn a_node_finds_that_it_cannot_forward_without_any_client_and_no_tenant_notices() {
    let world = World::new();
    let (open, mut closed) = (named("open", 1), named("closed", 2));
    closed.shards[0].replicas[0].node = OTHER;
    let (_, mut gateway) = stable(&[&open, &closed]);
    gateway.host = Some("localhost".to_owned());
    let [node, empty] = world.start_all([NODE, EMPTY], &[]).await;
    apply_all(&node, vec![open.clone()], &without_routes(&gateway)).await;
    apply_all(&empty, Vec::new(), &gateway).await;
    let found = async {
        while empty.failed_probes().is_empty() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        never = empty.probe() => match never {},
        found = tokio::time::timeout(SOON, found) => found.unwrap(),
    }
    let [failed] = empty.failed_probes().try_into().unwrap();
    assert!(
        failed.check == Check::Forwarding(OTHER) && failed.reason.contains("refused"),
        "{failed:?}"
    );
    assert_eq!(empty.gateway.counters().refused(crate::gateway::Refusal::NoHello), 0);
    let mut peer = connect(address(&open)).await;
    peer.request("INFO stats").await;
    peer.skip_until("total_connections_received:").await;
    peer.expect("1\r\n").await;
}

#[tokio::test]
async fn the_connection_of_a_forwarded_stranger_ends_with_a_reset_because_unread_replies_would_hold_up_any_other_end() {
    let (world, mut cluster) = (World::new(), named("c", 1));
    cluster.users = Users::of_default(Some(<sha2::Sha256 as sha2::Digest>::digest("secret").into()));
    let (url, gateway) = stable(&[&cluster]);
    let node = world.start(NODE, Vec::new()).await;
    apply_all(&node, vec![cluster.clone()], &without_routes(&gateway)).await;
    ready(&node).await;
    let mut forwarder = connect(address(&cluster)).await;
    let header = tenure_tenant::testing::header(cluster.shards[0].stream, Some(Forwarded::new(url, url)));
    forwarder.send(&header).await;
    forwarder.expect([ACCEPTED]).await;
    forwarder.ask("QUIT", "+OK\r\n").await;
    let reset = forwarder.0.ready(Interest::ERROR);
    tokio::time::timeout(SOON, reset).await.unwrap().unwrap();

    // Also if the stranger leaves first. The forwarder's port would stay in TIME-WAIT.
    let mut forwarder = connect(address(&cluster)).await;
    forwarder.send(&header).await;
    forwarder.expect([ACCEPTED]).await;
    tokio::io::AsyncWriteExt::shutdown(&mut forwarder.0).await.unwrap();
    let end = tokio::io::AsyncReadExt::read_u8(&mut forwarder.0).await.unwrap_err();
    assert_eq!(end.kind(), std::io::ErrorKind::ConnectionReset);
    node.stop().await;
}
