//! Clients that never get to a primary, and primaries that vanish. The clock of the runtime is paused: it advances when everything waits.

use std::net::{IpAddr, Ipv4Addr};

use futures::FutureExt;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tenure_log::{Create, Fence, Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_tenant::forwarded::{ACCEPTED, ALIVE, ForwarderId, MOVING, STOPPING, read_header};
use tenure_tenant::observe::observe_all;
use tenure_tenant::testing::{Peer, until};
use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, NodeId, Owner, StreamId, TenantId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::pipes::STALLED_MAX;
use super::*;
use crate::layout::{ReplicaLayout, RouteLayout};
use crate::local_ports::{LocalPorts, PortSettings};

const STREAM: StreamId = StreamId::new(GroupId::new(1), 1);

/// Number of seats in the lobby.
const SEATS: usize = 100;

/// Gateway with one stable address. The test plays the replicas.
struct World {
    gateway: Gateway,
    log: MemoryLog,
    address: SocketAddr,
    replicas: Vec<TcpListener>,
    route: RouteLayout,
    is_cut_off: watch::Sender<bool>,
}

impl World {
    async fn new() -> Self {
        Self::with_url(false).await
    }

    async fn with_url(is_reader: bool) -> Self {
        Self::with(is_reader, PortSettings::default()).await
    }

    async fn with(is_reader: bool, ports: PortSettings) -> Self {
        let log = MemoryLog::new(Arc::new(ManualClock::new()), MemoryOptions::default());
        log.create(Create::new(STREAM, TenantId::new(1))).await.unwrap();
        let watchers = Arc::<Watchers>::default();
        let host = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let is_cut_off = watch::Sender::default();
        let gateway = Gateway::new(
            Handle::current(),
            Origin::new(
                NodeId::new(9),
                host,
                ForwarderId(1),
                watch::channel(Arc::default()).1,
                crate::entrances::Entrances::default(),
                LocalPorts::new(ports),
            ),
            &watchers,
            (
                &Sockets::new(crate::pool::Pool::new(usize::MAX / 8, 0)),
                &Lobby::new(SEATS),
            ),
            is_cut_off.subscribe(),
        );
        tokio::spawn(gateway.observe());
        tokio::spawn(observe_all(
            Arc::new(log.clone()),
            watchers,
            || tenure_types::BootTime::from_nanos(0),
            Duration::from_millis(100),
        ));
        let mut replicas = Vec::new();
        for _ in 0..2 {
            replicas.push(TcpListener::bind((host, 0)).await.unwrap());
        }
        let port = std::net::TcpListener::bind((host, 0)).unwrap().local_addr().unwrap();
        let replica = |(socket, node): (&TcpListener, u64)| ReplicaLayout {
            node: NodeId::new(node),
            address: socket.local_addr().unwrap().into(),
            shares_port: false,
        };
        let route = RouteLayout {
            tenant: TenantId::new(1),
            port: (!is_reader).then_some(port.port()),
            server_name: None,
            stream: STREAM,
            replicas: replicas.iter().zip(1..).map(replica).collect(),
            any_replica: false,
            reader_port: is_reader.then_some(port.port()),
            reader_name: None,
            sleeps: false,
        };
        let world = Self {
            gateway,
            is_cut_off,
            log,
            address: port,
            replicas,
            route,
        };
        world.apply().await;
        world
    }

    async fn apply(&self) {
        let layout = GatewayLayout {
            routes: vec![self.route.clone()],
            ..GatewayLayout::default()
        };
        self.gateway.apply(layout, None).await.unwrap();
    }

    /// Makes a node the primary.
    async fn fence_for(&self, node: u64, epoch: u64) {
        let owner = Owner::new(NodeId::new(node), Incarnation::new(node).unwrap());
        let lease = LeaseLength::from_millis(1200).unwrap();
        let fence = Fence::by_control_plane(STREAM, Epoch::new(epoch), owner, lease);
        self.log.fence(fence).await.unwrap();
    }

    async fn connect(&self) -> Peer<TcpStream> {
        Peer(TcpStream::connect(self.address).await.unwrap())
    }

    /// Returns the next connection to this node, after its header: that of a client, or else that of heartbeats.
    async fn next(&self, node: usize, has_client: bool) -> Peer<TcpStream> {
        loop {
            let accepted = timeout(Duration::from_secs(20), self.replicas[node - 1].accept());
            let (mut socket, _) = accepted.await.unwrap().unwrap();
            let header = read_header(&mut socket).await.unwrap();
            let header =
                header.filter(|header| header.forwarded.is_none_or(|client| client.purpose != Purpose::Refusal));
            if let Some(header) = header.filter(|header| header.forwarded.is_some() == has_client) {
                assert_eq!(header.stream, STREAM);
                return Peer(socket);
            }
        }
    }

    /// Accepts a forwarded client as this node, and reads its first bytes.
    async fn accept(&self, node: usize, first: &[u8]) -> Peer<TcpStream> {
        let mut primary = self.next(node, true).await;
        primary.send([ACCEPTED]).await;
        primary.expect(first).await;
        primary
    }

    /// Returns a client at node 1, its connection there, and that of the heartbeats.
    async fn connect_with_heartbeats(&self) -> [Peer<TcpStream>; 3] {
        self.fence_for(1, 0).await;
        let mut client = self.connect().await;
        client.send("PING").await;
        let (mut primary, mut heartbeats) = (self.accept(1, b"PING").await, self.next(1, false).await);
        heartbeats.expect([ALIVE]).await;
        primary.send("+PONG\r\n").await;
        client.expect("+PONG\r\n").await;
        [client, primary, heartbeats]
    }

    fn refused(&self, reason: Refusal) -> u64 {
        self.gateway.counters().refused(reason)
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_half_a_client_hello_is_closed_at_the_deadline() {
    let world = World::new().await;
    let mut client = world.connect().await;
    client.send(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03").await;
    let began = Instant::now();
    client.expect_end().await;
    assert!(began.elapsed() >= HELLO_TIMEOUT && world.refused(Refusal::NoHello) == 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_move_refuses_at_once_and_wants_no_clients_until_its_next_session() {
    // Node 3 is new, and the route has lost node 2.
    for (is_in_session, primary, has_missed) in [(false, 3, true), (true, 3, false), (false, 2, false)] {
        let mut world = World::new().await;
        world.route.replicas.pop();
        world.replicas.clear();
        world.apply().await;
        world.gateway.set_in_session(is_in_session);
        world.fence_for(primary, 0).await;
        let (mut client, began) = (world.connect().await, Instant::now());
        client.send("PING").await;
        client.expect_end().await;
        assert_eq!(began.elapsed() < Duration::from_secs(10), has_missed);
        assert_eq!(world.gateway.wants_clients(), !has_missed);
        world.gateway.set_in_session(true);
        assert!(world.gateway.wants_clients());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_from_everything_lets_no_client_wait_for_a_primary() {
    let mut world = World::new().await;
    world.replicas.clear();
    world.is_cut_off.send_replace(true);
    let (mut client, began) = (world.connect().await, Instant::now());
    client.send("PING").await;
    client.expect_end().await;
    assert!(began.elapsed() < Duration::from_secs(10));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_nothing_reaches_the_primary_after_a_while() {
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let mut client = world.connect().await;
    world.accept(1, b"").await.send("hello").await;
    client.expect("hello").await;
}

#[tokio::test]
async fn clients_that_send_nothing_do_not_keep_others_out() {
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let mut silent = Vec::new();
    for _ in 0..=SEATS {
        silent.push(world.connect().await);
    }
    timeout(HELLO_TIMEOUT / 2, silent[0].expect_end()).await.unwrap();
    let mut client = world.connect().await;
    client.send("PING").await;
    world.accept(1, b"PING").await;
}

#[tokio::test]
async fn a_flood_that_waits_for_a_slow_primary_displaces_only_itself() {
    let (world, hello) = (World::new().await, client_hello());
    world.fence_for(1, 0).await;
    let arrive = async |from: [u8; 4]| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let mut client = Peer(socket.connect(world.address).await.unwrap());
        client.send(&hello).await;
        let mut primary = world.next(1, true).await;
        primary.expect(&hello).await;
        (client, primary)
    };
    let (mut client, mut primary) = arrive([127, 0, 0, 2]).await;
    let mut flood = Vec::new();
    for _ in 0..SEATS {
        flood.push(arrive([127, 0, 0, 1]).await);
    }
    let ended = flood[0].1.0.read_u8().await.unwrap_err();
    assert_eq!(ended.kind(), io::ErrorKind::ConnectionReset);
    assert_eq!(world.refused(Refusal::NoPrimary), 1);
    primary.send([ACCEPTED]).await;
    primary.send("ServerHello").await;
    client.expect("ServerHello").await;
}

#[tokio::test]
async fn a_tenant_leaves_local_ports_for_others_also_by_the_connections_that_it_has_closed() {
    let mut world = World::with(false, PortSettings { count: 32, reuse: 0 }).await;
    world.fence_for(1, 0).await;
    let connect = async |world: &World| {
        let mut client = world.connect().await;
        client.send("PING").await;
        let (socket, purpose) = loop {
            let mut socket = world.replicas[0].accept().await.unwrap().0;
            if let Some(client) = read_header(&mut socket).await.unwrap().unwrap().forwarded {
                break (socket, client.purpose);
            }
        };
        let mut primary = Peer(socket);
        primary.send([ACCEPTED]).await;
        primary.expect("PING").await;
        (client, primary, purpose)
    };
    let closed = async |world: &World, open| until(|| world.gateway.counters().connections() == open).await;
    for _ in 0..40 {
        let (mut client, primary, purpose) = connect(&world).await;
        assert_eq!(
            purpose,
            Purpose::Primary,
            "a port is free at once if the primary closes first"
        );
        drop(primary);
        client.expect_end().await;
        closed(&world, 0).await;
    }
    for _ in 0..40 {
        let (client, mut primary, purpose) = connect(&world).await;
        assert_eq!(purpose, Purpose::Primary, "and if it answers the end with a reset");
        drop(client);
        primary.expect_end().await;
        primary.0.set_zero_linger().unwrap();
        drop(primary);
        closed(&world, 0).await;
    }
    let mut open = Vec::new();
    for _ in 0..9 {
        let (client, mut primary, _) = connect(&world).await;
        drop(client);
        primary.expect_end().await;
    }
    closed(&world, 0).await;
    // The tenant has 24 ports, and the last one is for other sources.
    for _ in 9..23 {
        open.push(connect(&world).await);
    }
    assert!(open.iter().all(|(.., purpose)| *purpose == Purpose::Primary));
    assert_eq!(connect(&world).await.2, Purpose::OverLimit);

    world.address = std::net::TcpListener::bind((world.address.ip(), 0))
        .unwrap()
        .local_addr()
        .unwrap();
    let other = RouteLayout {
        tenant: TenantId::new(2),
        stream: StreamId::new(GroupId::new(1), 2),
        port: Some(world.address.port()),
        ..world.route.clone()
    };
    let layout = GatewayLayout {
        routes: vec![world.route.clone(), other],
        ..GatewayLayout::default()
    };
    world.gateway.apply(layout, None).await.unwrap();
    assert_eq!(connect(&world).await.2, Purpose::Primary);
}

#[tokio::test]
async fn new_connections_of_one_address_keep_no_other_address_from_a_tenant_at_its_limit() {
    let world = World::with(false, PortSettings { count: 32, reuse: 0 }).await;
    world.fence_for(1, 0).await;
    let mut flood = Vec::new();
    for _ in 0..24 {
        let mut client = world.connect().await;
        client.send("PING").await;
        flood.push((client, world.accept(1, b"PING").await));
    }
    until(|| world.gateway.counters().connections() == 24).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let mut client = Peer(socket.connect(world.address).await.unwrap());
    client.send("PING").await;
    let _primary = world.accept(1, b"PING").await;
    flood[0].0.expect_end().await;
    assert_eq!(world.refused(Refusal::Limit), 0);
}

#[tokio::test]
async fn the_clients_of_a_drained_node_are_overdue_unless_the_drain_is_cancelled_in_time() {
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let origin = &world.gateway.forwarding.origin;
    tokio::time::pause();
    let mut overdue = Box::pin(origin.overdue());
    for is_stopping in [false, true, false, true] {
        origin.set_stopping(is_stopping);
        assert!(timeout(Duration::from_secs(10), &mut overdue).await.is_err());
    }
    timeout(Duration::from_secs(10), overdue).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_client_waits_for_a_primary_but_not_for_ever() {
    let world = World::new().await;
    let mut client = world.connect().await;
    client.send("PING").await;
    let began = Instant::now();
    client.expect_end().await;
    assert!(began.elapsed() >= Duration::from_secs(5) && world.refused(Refusal::NoPrimary) == 1);
    // One that gives up is not forwarded later.
    let client = world.connect().await;
    { client }.send(client_hello()).await;
    until(|| world.refused(Refusal::NoPrimary) == 2).await;
    let mut client = world.connect().await;
    client.send("PING").await;
    world.fence_for(2, 0).await;
    world.accept(2, b"PING").await.send("+PONG\r\n").await;
    client.expect("+PONG\r\n").await;
}

#[tokio::test]
async fn a_gateway_is_draining_from_the_closing_of_its_ports_until_its_last_client_has_left() {
    let world = World::new().await;
    let connections = world.connect_with_heartbeats().await;
    assert!(!world.gateway.is_draining());
    world.gateway.close_ports().await;
    assert!(world.gateway.is_draining());
    drop(connections);
    until(|| !world.gateway.is_draining()).await;
}

/// After a power loss nobody closes the connections of the old primary.
#[tokio::test]
async fn a_connection_to_a_primary_that_vanished_is_closed_once_there_is_another_one() {
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let mut client = world.connect().await;
    client.send("PING").await;
    let mut vanished = world.accept(1, b"PING").await;
    vanished.send("+PONG\r\n").await;
    client.expect("+PONG\r\n").await;
    client.send("lost").await;
    assert_eq!(world.gateway.counters().connections(), 1);
    world.fence_for(2, 1).await;
    client.expect_end().await;
    until(|| world.gateway.counters().connections() == 0).await;
    let mut client = world.connect().await;
    client.send("PING").await;
    world.accept(2, b"PING").await;
}

/// The replica closes such a client after a while, for example because it has not logged in.
#[tokio::test(start_paused = true)]
async fn a_client_that_takes_no_replies_is_closed_after_the_primary_has_ended() {
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let mut client = world.connect().await;
    client.send("PING PING").await;
    let mut primary = world.accept(1, b"PING").await;
    let reply = vec![b'x'; 1 << 20];
    while timeout(STALLED_MAX * 2, primary.send(&reply)).await.is_ok() {}
    assert_eq!(world.gateway.counters().connections(), 1);
    // With an unread request this is a reset, which arrives although the buffers are full.
    drop(primary);
    sleep(STALLED_MAX * 3).await;
    assert_eq!(world.gateway.counters().connections(), 0);
}

#[tokio::test(start_paused = true)]
async fn clients_that_are_behind_when_the_primary_has_ended_have_a_bounded_number_of_seats() {
    let (world, reply, mut ends) = (World::new().await, vec![b'x'; 1 << 20], Vec::new());
    world.fence_for(1, 0).await;
    let seats = SEATS / 8;
    for _ in 0..seats + 2 {
        let mut client = world.connect().await;
        client.send("PING PING").await;
        let mut primary = world.accept(1, b"PING").await;
        while timeout(STALLED_MAX * 2, primary.send(&reply)).await.is_ok() {}
        ends.push((client, primary));
    }
    let (_clients, primaries): (Vec<_>, Vec<_>) = ends.into_iter().unzip();
    drop(primaries);
    sleep(STALLED_MAX / 2).await;
    assert_eq!(world.gateway.counters().connections(), seats as u64);
}

#[tokio::test]
async fn an_idle_stable_address_is_not_watched_and_an_idle_connection_is_small() {
    let world = World::new().await;
    assert_eq!(world.gateway.forwarding.destinations.watched(), []);
    world.fence_for(1, 0).await;
    let mut client = world.connect().await;
    client.send("PING").await;
    let _primary = world.accept(1, b"PING").await;
    assert_eq!(world.gateway.forwarding.destinations.watched(), [STREAM]);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = Arc::clone(&world.gateway.forwarding).accept_all(listener);
    let bytes = [future_bytes(client::Connected::forward), size_of_val(&port)];
    assert!(bytes[0] < 1024 && bytes[1] < 384, "{bytes:?}");
}

#[tokio::test]
async fn a_client_is_forwarded_again_if_a_replica_turns_it_away() {
    for first in [client_hello(), b"INCR a".to_vec()] {
        let world = World::new().await;
        world.fence_for(1, 0).await;
        let mut client = world.connect().await;
        client.send(&first).await;
        for _ in 0..2 {
            let mut replica = world.next(1, true).await;
            replica.0.shutdown().await.unwrap();
            let mut sent = Vec::new();
            replica.0.read_to_end(&mut sent).await.unwrap_err();
            assert!(!sent.starts_with(b"INCR"), "a write is never sent twice");
        }
        world.fence_for(2, 1).await;
        world.accept(2, &first).await.send("answer").await;
        client.expect("answer").await;
    }
}

#[tokio::test]
async fn heartbeats_are_sent_again_after_their_connection_broke_and_end_with_the_last_client() {
    let world = World::new().await;
    let [_client, primary, heartbeats] = world.connect_with_heartbeats().await;
    drop(heartbeats);
    let mut heartbeats = world.next(1, false).await;
    heartbeats.expect([ALIVE, ALIVE]).await;
    drop(primary);
    heartbeats.rest().await;
}

#[tokio::test]
async fn a_primary_that_has_announced_a_handover_closes_its_clients_itself() {
    let world = World::new().await;
    let [mut client, mut primary, mut heartbeats] = world.connect_with_heartbeats().await;
    heartbeats.send([MOVING]).await;
    heartbeats.expect([ALIVE]).await;
    world.fence_for(2, 1).await;
    let mut next = world.connect().await;
    next.send("PING").await;
    let _next_primary = world.accept(2, b"PING").await;
    heartbeats.expect([ALIVE; 3]).await;
    primary.send("late").await;
    client.expect("late").await;
}

#[tokio::test]
async fn a_stopping_node_forwards_until_the_primary_closes_and_then_resets_no_client() {
    let world = World::new().await;
    let [mut client, mut primary, mut heartbeats] = world.connect_with_heartbeats().await;
    let serving = async {
        heartbeats.skip_until(&char::from(STOPPING).to_string()).await;
        heartbeats.expect([STOPPING]).await;
        primary.send("job").await;
        drop(primary);
        client.expect("job").await;
        client.expect_end().await;
        // More than the buffers of the sockets take.
        client.send(vec![b'x'; 16 << 20]).await;
        drop(client);
    };
    tokio::join!(world.gateway.send_away().then(|()| world.gateway.stop()), serving);
}

#[tokio::test(start_paused = true)]
async fn clients_that_wait_for_a_primary_take_turns_until_one_reaches_it() {
    const CLIENTS: usize = 50;
    let world = World::new().await;
    world.fence_for(1, 0).await;
    let hello = client_hello();
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let mut client = world.connect().await;
        client.send(&hello).await;
        clients.push(client);
    }
    let (began, mut attempts) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(4) {
        drop(world.next(1, true).await);
        attempts += 1;
    }
    assert!(attempts < 2 * CLIENTS, "{attempts}");
    let began = Instant::now();
    for _ in 0..CLIENTS {
        let mut primary = world.accept(1, &hello).await;
        primary.send("ServerHello").await;
        tokio::spawn(async move { primary.rest().await });
    }
    assert!(began.elapsed() < Duration::from_secs(1));
    for client in &mut clients {
        client.expect("ServerHello").await;
    }
}

fn client_hello() -> Vec<u8> {
    let config = ClientConfig::builder_with_provider(Arc::new(tenure_tenant::testing::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = "c.test".try_into().unwrap();
    let mut hello = Vec::new();
    let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
    client.write_tls(&mut hello).unwrap();
    hello
}

/// Returns the size of a connection's task.
fn future_bytes<F>(_: fn(client::Connected, Arc<Counters>) -> F) -> usize {
    size_of::<F>()
}

#[tokio::test]
async fn only_a_configured_load_balancer_may_name_the_client() {
    const HEADER: &str = "PROXY TCP4 192.0.2.7 10.0.0.1 50000 6379\r\n";
    let world = World::new().await;
    world.fence_for(1, 0).await;
    for (network, header, client, first) in [
        ("127.0.0.0/8", HEADER, "192.0.2.7", "PING"),
        ("127.0.0.0/8", "", "127.0.0.1", "PING"),
        ("10.0.0.0/8", HEADER, "127.0.0.1", HEADER),
    ] {
        world.gateway.set_load_balancers(vec![network.parse().unwrap()]);
        let mut balancer = world.connect().await;
        balancer.send(format!("{header}PING")).await;
        let (mut primary, forwarded) = loop {
            let (mut socket, _) = world.replicas[0].accept().await.unwrap();
            if let Some(forwarded) = read_header(&mut socket)
                .await
                .unwrap()
                .and_then(|header| header.forwarded)
            {
                break (Peer(socket), forwarded);
            }
        };
        assert_eq!(
            (forwarded.client.ip().to_string().as_str(), forwarded.to),
            (client, world.address)
        );
        primary.send([ACCEPTED]).await;
        primary.expect(first).await;
    }
}

#[tokio::test]
async fn a_reader_leaves_a_frozen_replica_and_reaches_the_primary() {
    let world = World::with_url(true).await;
    world.fence_for(1, 0).await;
    let mut client = world.connect().await;
    client.send("PING").await;
    let _replica = world.accept(2, b"PING").await;
    let mut heartbeats = world.next(2, false).await;
    heartbeats.expect([tenure_tenant::forwarded::ASKING]).await;
    let mut next = world.connect().await;
    next.send("ECHO").await;
    world.accept(1, b"ECHO").await;
    tokio::time::pause();
    client.expect_end().await;
}
