//! Tests of listeners.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::ServerName;
use tenure_types::{GroupId, StreamId};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::HANDSHAKE_TIMEOUT;
use crate::budget::{Limits, STRANGER_TURNS_MAX};
use crate::client::{End, LOGIN_BYTES_MAX, LOGIN_REPLY_BYTES_MAX, LOGIN_TIMEOUT};
use crate::forwarded::{ACCEPTED, Forwarded, PeerKey};
use crate::layout::{ClusterLayout, PrivateKey, ServerCertificate, limit};
use crate::messages::Notice;
use crate::node::Node;
use crate::testing::{Peer, Served, cluster, cluster_with, header, request, serve, serve_peer, serve_with, until};
use crate::tls::{ClusterKey, config_of, without_key};
use crate::worker::sweep_replica;

const NO_AUTH: &str = "-NOAUTH Authentication required.\r\n";

/// Returns a cluster whose clients must log in.
fn with_password(connections_max: u64) -> ClusterLayout {
    let mut cluster = cluster();
    cluster.users = crate::layout::Users::of_default(Some([7; 32]));
    cluster.spec.connections_max = connections_max;
    cluster
}

/// Serves a port with TLS. Returns a connector that trusts its certificate.
async fn with_tls() -> (Served, TlsConnector) {
    with_tls_for(cluster()).await
}

async fn with_tls_for(cluster: ClusterLayout) -> (Served, TlsConnector) {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let shown = ServerCertificate {
        certificate_pem: made.cert.pem(),
        key: PrivateKey::Pem(made.signing_key.serialize_pem()),
    };
    let config = crate::testing::server_config(&shown);
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let provider = Arc::new(tenure_identity::crypto_provider());
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let served = serve_with(cluster, Some(config)).await;
    (served, TlsConnector::from(Arc::new(client)))
}

async fn connect(served: &Served, connector: &TlsConnector) -> Peer<Box<TlsStream<TcpStream>>> {
    handshake(served.connect().await, connector).await
}

async fn handshake(peer: Peer<TcpStream>, connector: &TlsConnector) -> Peer<Box<TlsStream<TcpStream>>> {
    let name = ServerName::try_from("localhost").unwrap();
    Peer(Box::new(Box::pin(connector.connect(name, peer.0)).await.unwrap()))
}

#[tokio::test(flavor = "local")]
async fn a_client_with_tls_is_served_and_notified_of_the_end() {
    let (served, connector) = with_tls().await;
    let mut peer = connect(&served, &connector).await;
    let value = "v".repeat(1 << 20);
    peer.ask(&format!("SET a {value}"), "+OK\r\n").await;
    peer.ask("GET a", &format!("${}\r\n{value}\r\n", value.len())).await;
    served.hold();
    peer.send([request("SET a b"), request("GET a"), request("QUIT")].concat())
        .await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.release();
    peer.expect("+OK\r\n$1\r\nb\r\n+OK\r\n").await;
    // Without `close_notify`, this read would return an error.
    let mut rest = Vec::new();
    tokio::io::AsyncReadExt::read_to_end(&mut peer.0, &mut rest)
        .await
        .unwrap();
    assert!(rest.is_empty());
}

/// Clients treat an end without `close_notify` as an attack, and report an error.
#[tokio::test(flavor = "local")]
async fn every_tls_connection_ends_with_close_notify() {
    let (served, connector) = with_tls().await;
    for reason in [
        End::SentAway,
        End::Killed,
        End::KeepsMostMemory,
        End::RepliesOverdue,
        End::ShardBroke,
    ] {
        let mut peer = connect(&served, &connector).await;
        peer.ask("GET a", "$-1\r\n").await;
        served.newest_client().end(reason);
        let read = tokio::io::AsyncReadExt::read_to_end(&mut peer.0, &mut Vec::new()).await;
        assert_eq!(read.unwrap() > 0, reason == End::KeepsMostMemory, "{reason:?}");
    }
}

#[tokio::test(flavor = "local")]
async fn requests_are_answered_if_the_client_closed_its_side_without_close_notify() {
    let (served, connector) = with_tls().await;
    let mut peer = connect(&served, &connector).await;
    peer.send(request("GET a").repeat(3)).await;
    peer.0.get_mut().0.shutdown().await.unwrap();
    peer.expect("$-1\r\n".repeat(3)).await;
}

#[tokio::test(flavor = "local")]
async fn tls_sessions_are_resumed() {
    let (served, connector) = with_tls().await;
    for expected in [rustls::HandshakeKind::Full, rustls::HandshakeKind::Resumed] {
        let mut peer = connect(&served, &connector).await;
        // The ticket for the resumption follows the handshake.
        peer.ask("GET a", "$-1\r\n").await;
        assert_eq!(peer.0.get_ref().1.handshake_kind(), Some(expected));
    }
}

#[tokio::test(flavor = "local")]
async fn a_handshake_that_waits_for_the_node_delays_no_request_even_after_a_second_hello() {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    let (certificate_pem, key) = (made.cert.pem(), PrivateKey::Pem(made.signing_key.serialize_pem()));
    let mut layout = cluster();
    let key = ClusterKey::of(layout.tls.insert(ServerCertificate { certificate_pem, key })).unwrap();
    let (sender, mut notices) = tokio::sync::mpsc::unbounded_channel();
    let node = Node::new(Arc::new(move |notice| drop(sender.send(notice))));
    let config = config_of(&without_key(&Arc::new(layout), Some(&key)), &node).unwrap();
    let served = serve_with(cluster(), config).await;

    let (mut provider, mut roots) = (tenure_identity::crypto_provider(), RootCertStore::empty());
    provider.kx_groups.insert(0, rustls::crypto::ring::kx_group::SECP384R1);
    roots.add(made.cert.der().clone()).unwrap();
    let client = ClientConfig::builder_with_provider(Arc::new(provider)).with_safe_default_protocol_versions();
    let connector = Arc::new(client.unwrap().with_root_certificates(roots).with_no_client_auth()).into();
    let signing = async {
        let Some(Notice::Sign(handshake, reply)) = notices.recv().await else {
            panic!("no signature is requested");
        };
        Peer(served.spawn_in_memory()).ask("PING", "+PONG\r\n").await;
        reply.send(key.sign(&handshake).unwrap());
    };
    let (peer, ()) = tokio::join!(connect(&served, &connector), signing);
    let kind = peer.0.get_ref().1.handshake_kind();
    assert_eq!(kind, Some(rustls::HandshakeKind::FullWithHelloRetryRequest));
}

#[tokio::test(flavor = "local")]
async fn a_client_without_tls_on_a_tls_port_is_disconnected() {
    let (served, connector) = with_tls().await;
    let mut plain = served.connect().await;
    plain.send(request("GET a")).await;
    // An alert of TLS, followed by the end.
    let alert = plain.rest().await;
    assert!(alert.len() < 16, "{alert:?}");
    assert_eq!(served.replica.frontend.clients.len(), 0);
    connect(&served, &connector).await.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_stalled_handshake_delays_neither_other_clients_nor_a_stop() {
    let (served, connector) = with_tls().await;
    let mut stalled = served.connect().await;
    stalled.0.write_all(b"\x16\x03").await.unwrap();
    let mut peer = connect(&served, &connector).await;
    served.hold();
    peer.request("SET a b").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.stop();
    // The handshake ends with the stop, and not with its timeout.
    timeout(HANDSHAKE_TIMEOUT / 2, stalled.expect_end()).await.unwrap();
    served.release();
    peer.expect("+OK\r\n").await;
    served.stopped().await;
}

#[tokio::test(flavor = "local")]
async fn unfinished_handshakes_yield_to_a_client_at_the_same_address() {
    let (served, connector) = with_tls_for(with_password(2)).await;
    let mut logged_in = connect(&served, &connector).await;
    logged_in.ask("T.LOGIN", "+OK\r\n").await;
    let mut stalled = Vec::new();
    for _ in 0..6 * Limits::TEST_SEATS {
        let mut peer = served.connect().await;
        peer.send(b"\x16\x03").await;
        stalled.push(peer);
    }
    let mut client = connect(&served, &connector).await;
    client.ask("T.LOGIN", "+OK\r\n").await;
    logged_in.ask("GET a", "$-1\r\n").await;
    for peer in &mut stalled[..5 * Limits::TEST_SEATS] {
        timeout(HANDSHAKE_TIMEOUT / 2, peer.expect_end()).await.unwrap();
    }
}

#[tokio::test(flavor = "local")]
async fn a_flood_never_displaces_another_address_that_comes_through_the_same_node() {
    let served = serve(with_password(1)).await;
    served.trust();
    let arrive = async |client: &str| {
        let (client, to) = (client.parse().unwrap(), served.address);
        let header = header(served.replica.stream(), Some(Forwarded::new(client, to)));
        let mut peer = served.connect().await;
        peer.send([&header[..], &request("PING")].concat()).await;
        peer.expect([ACCEPTED]).await;
        peer.expect(NO_AUTH).await;
        peer
    };
    let mut slow = arrive("192.0.2.7:1").await;
    let mut flood = Vec::new();
    for number in 0..2 * Limits::TEST_SEATS {
        flood.push(arrive(&format!("[2001:db8::{number:x}]:1")).await);
    }
    flood[0].expect_end().await;
    slow.ask("T.LOGIN", "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn only_clients_that_have_logged_in_count_against_the_limit_of_connections() {
    let served = serve(with_password(1)).await;
    let (mut first, mut second) = (served.connect().await, served.connect().await);
    first.ask("PING", NO_AUTH).await;
    second.ask("T.LOGIN", "+OK\r\n").await;
    first.ask("T.LOGIN", "-ERR max number of clients reached\r\n").await;
    first.expect_end().await;
    // A client doesn't give its connection back by logging out.
    second.ask("RESET", "+RESET\r\n").await;
    assert!(!served.replica.frontend.clients.has_room(1));
    second.ask("T.LOGIN", "+OK\r\n").await;
    drop(second);
    until(|| served.replica.frontend.clients.len() == 0).await;
    served.connect().await.ask("T.LOGIN", "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_has_limits_of_time_and_bytes_until_it_logs_in() {
    let served = serve(with_password(1)).await;
    let (mut idle, mut busy, mut logged_in) = (served.connect().await, served.connect().await, served.connect().await);
    idle.send("*2\r\n$4\r\nAUTH\r\n$1000\r\n").await;
    for _ in 0..=limit(LOGIN_REPLY_BYTES_MAX) / NO_AUTH.len() {
        busy.ask("PING", NO_AUTH).await;
    }
    busy.expect_end().await;
    assert_eq!(
        served.replica.frontend.clients.memory_bytes(),
        0,
        "the tenant pays for none of them"
    );
    let value = "v".repeat(2 * limit(LOGIN_BYTES_MAX));
    logged_in
        .send([request("T.LOGIN"), request(&format!("SET a {value}"))].concat())
        .await;
    logged_in.expect("+OK\r\n+OK\r\n").await;
    served.clock.advance(LOGIN_TIMEOUT);
    assert!(sweep_replica(&served.replica, LOGIN_TIMEOUT));
    assert!(served.clients().iter().all(|client| client.must_end().is_none()));
    served.clock.advance(LOGIN_TIMEOUT / 100);
    sweep_replica(&served.replica, LOGIN_TIMEOUT);
    idle.expect_end().await;
    assert_eq!(served.replica.frontend.clients.len(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_client_that_has_not_logged_in_gets_only_short_turns() {
    let served = serve(with_password(1)).await;
    let (mut socket, connection) = served.connect_in_memory_of(1 << 20);
    socket.write_all("PING\n".repeat(10_000).as_bytes()).await.unwrap();
    let mut connection = std::pin::pin!(connection);
    assert_eq!(futures::FutureExt::now_or_never(&mut connection), None);
    assert!((1..=128).contains(&served.newest_client().input_bytes.get()));
}

#[tokio::test(flavor = "local")]
async fn strangers_take_turns_and_delay_a_client_like_a_few_connections() {
    let served = serve(with_password(2)).await;
    let mut logged_in = Peer(served.spawn_in_memory());
    logged_in.ask("T.LOGIN", "+OK\r\n").await;
    let mut strangers = Vec::new();
    for _ in 0..20 * STRANGER_TURNS_MAX {
        let mut stranger = Peer(served.spawn_in_memory());
        tokio::task::unconstrained(stranger.send("PING\n")).await;
        strangers.push(stranger);
    }
    let reads_before = served.replica.counters.reads.get();
    logged_in.ask("PING", "+PONG\r\n").await;
    let reads = limit(served.replica.counters.reads.get() - reads_before);
    assert!(reads < strangers.len() / 2, "{reads} strangers came first");
    for stranger in &mut strangers {
        stranger.expect(NO_AUTH).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_stranger_that_is_ended_does_not_wait_for_its_turn() {
    let served = serve(with_password(1)).await;
    let turns = &served.replica.services.budget.stranger_turns;
    let _all = turns.try_acquire_many(STRANGER_TURNS_MAX.try_into().unwrap()).unwrap();
    let mut stranger = Peer(served.spawn_in_memory());
    stranger.send("PING\n").await;
    tokio::task::yield_now().await;
    served.newest_client().end(End::NoLogin);
    stranger.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_connection_that_exceeds_the_limit_is_refused_with_an_error() {
    let served = serve(cluster_with(|spec| spec.connections_max = 2)).await;
    let (mut first, mut second) = (served.connect().await, served.connect().await);
    first.ask("GET a", "$-1\r\n").await;
    second.ask("GET a", "$-1\r\n").await;
    let mut third = served.connect().await;
    third.expect("-ERR max number of clients reached\r\n").await;
    third.expect_end().await;
    let counters = &served.replica.counters;
    assert_eq!(
        (counters.connections_received.get(), counters.connections_refused.get()),
        (3, 1)
    );
    drop(first);
    until(|| served.replica.frontend.clients.len() == 1).await;
    served.connect().await.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_refusal_reaches_a_client_that_sends_much_more_before_it_reads() {
    for (connections_max, start, error) in [
        (0, "T.LOGIN\r\n", "-ERR max number of clients reached"),
        (
            1,
            "*1\r\n$20000000\r\n",
            "-ERR Protocol error: unauthenticated bulk length",
        ),
        (1, "PING\r\n", NO_AUTH),
        (
            1,
            "T.LOGIN\r\n*1\r\n$600000000\r\n",
            "+OK\r\n-ERR Protocol error: invalid bulk length",
        ),
    ] {
        let (served, connector) = with_tls_for(with_password(connections_max)).await;
        let mut peer = connect(&served, &connector).await;
        // More than the buffers of the sockets take.
        peer.send([start, &"PING\r\n".repeat(3 << 20)].concat()).await;
        peer.expect(error).await;
        assert_eq!(
            served.replica.frontend.clients.len(),
            0,
            "the tenant pays nothing meanwhile"
        );
    }
}

#[tokio::test(flavor = "local")]
async fn a_stopped_listener_accepts_no_connections() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("GET a", "$-1\r\n").await;
    let address = served.address;
    served.stop();
    peer.expect_end().await;
    served.stopped().await;
    Peer(TcpStream::connect(address).await.unwrap()).expect_end().await;
}

/// Returns a client behind a data node, and the bytes that the node sends first to this shard, before those of the client.
fn forwarded_to(shard: u32, first: &[u8]) -> (Forwarded, Vec<u8>) {
    let forwarded = Forwarded {
        client: "192.0.2.7:50000".parse().unwrap(),
        to: "192.0.2.1:7600".parse().unwrap(),
        purpose: crate::forwarded::Purpose::Primary,
    };
    let header = header(StreamId::new(GroupId::new(1), shard), Some(forwarded));
    (forwarded, [&header[..], first].concat())
}

#[tokio::test(flavor = "local")]
async fn a_data_node_names_the_client_whose_connection_it_forwards() {
    let served = serve(cluster()).await;
    served.trust();
    let (forwarded, first) = forwarded_to(1, &request("PING"));
    let mut peer = served.connect().await;
    peer.send(first).await;
    peer.expect([ACCEPTED]).await;
    peer.expect("+PONG\r\n").await;
    let client = served.newest_client();
    assert_eq!((client.address, client.local_address), (forwarded.client, forwarded.to));
    // A client on the same host as a data node sends no header.
    let mut direct = served.connect().await;
    direct.ask("PING", "+PONG\r\n").await;
    assert_eq!(served.newest_client().address, direct.0.local_addr().unwrap());
}

/// The node that forwards it may not know yet that the port belongs to another cluster now.
#[tokio::test(flavor = "local")]
async fn a_client_that_is_forwarded_for_another_shard_is_not_served() {
    let served = serve(cluster()).await;
    served.trust();
    let mut peer = served.connect().await;
    peer.send(forwarded_to(2, &request("PING")).1).await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn nobody_else_can_pretend_to_be_another_client() {
    let served = serve(cluster()).await;
    served.share(PeerKey([8; 32]));
    let mut peer = served.connect().await;
    peer.send(forwarded_to(1, &request("PING")).1).await;
    peer.expect([ACCEPTED]).await;
    peer.expect("+PONG\r\n").await;
    assert_eq!(served.newest_client().address, peer.0.local_addr().unwrap());
}

/// A new node may forward clients before all others have heard of it.
#[tokio::test(flavor = "local")]
async fn a_client_with_tls_is_served_even_if_the_node_that_forwards_it_is_unknown() {
    let (served, connector) = with_tls().await;
    let (forwarded, header) = forwarded_to(1, b"");
    served.share(PeerKey([8; 32]));
    for is_known in [false, true] {
        let mut peer = served.connect().await;
        let node = peer.0.local_addr().unwrap();
        peer.send(&header).await;
        peer.expect([ACCEPTED]).await;
        handshake(peer, &connector).await.ask("PING", "+PONG\r\n").await;
        let (client, expected) = (served.newest_client(), if is_known { forwarded.client } else { node });
        assert_eq!((client.address, client.is_forwarded()), (expected, true));
        served.trust();
    }
}

#[tokio::test(flavor = "local")]
async fn connection_ids_are_never_reused() {
    let served = serve(cluster()).await;
    let mut last = 0;
    for _ in 0..5 {
        let mut peer = served.connect().await;
        peer.ask("GET a", "$-1\r\n").await;
        let id = served.newest_client().id;
        assert!(id > last, "{id} after {last}");
        last = id;
        drop(peer);
        until(|| served.replica.frontend.clients.len() == 0).await;
    }
}
