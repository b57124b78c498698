//! Pub/sub and WAIT between the nodes of a cluster.

use tenure_tenant::testing::{encode, relay_secret as secret};
use tokio::io::{AsyncRead, AsyncWrite};

use super::*;

/// Returns a cluster with two shards. The first has replicas on both nodes, the second on this one. Channel `bar` belongs to the first.
fn sharded() -> ClusterLayout {
    let mut layout = shared();
    layout.shards[0].slots = vec![SlotRange { first: 0, last: 8_191 }];
    let mut second = named("shared", 2).shards.remove(0);
    (second.name, second.slots[0].first) = ("0002".to_owned(), 8_192);
    layout.shards.push(second);
    layout
}

fn addresses(layout: &ClusterLayout) -> Vec<SocketAddr> {
    let replicas = layout.shards.iter().flat_map(|shard| &shard.replicas);
    replicas.map(|replica| replica.address.socket().unwrap()).collect()
}

async fn start_both(world: &World, layout: &ClusterLayout) -> [DataNode; 2] {
    let nodes = world.start_all([NODE, OTHER], std::slice::from_ref(layout)).await;
    for node in &nodes {
        ready(node).await;
    }
    nodes
}

/// Waits until a replica has this many links from others.
pub(super) async fn until_linked<S: AsyncRead + AsyncWrite + Unpin>(peer: &mut Peer<S>, links: usize) {
    let linked = async {
        loop {
            peer.request("CLIENT LIST TYPE replica").await;
            peer.skip_until("\r\n").await;
            if peer.skip_until("\r\n").await.matches("flags=S").count() == links {
                return;
            }
        }
    };
    tokio::time::timeout(SOON, linked).await.unwrap();
}

#[tokio::test]
async fn a_message_reaches_the_subscribers_of_every_replica_once_and_in_order() {
    let (world, mut layout) = (World::new(), sharded());
    let (shown, trusted) = certificate();
    layout.tls = Some(shown);
    let nodes = start_both(&world, &layout).await;
    let (mut subscribers, mut publishers) = (Vec::new(), Vec::new());
    for address in addresses(&layout) {
        let mut subscriber = connect_tls(address, &trusted).await.unwrap();
        subscriber.subscribe("subscribe", "news").await;
        subscribers.push(subscriber);
        publishers.push(connect_tls(address, &trusted).await.unwrap());
    }
    for (number, publisher) in publishers.iter_mut().enumerate() {
        until_linked(publisher, 2).await;
        let texts = [format!("from-{number}"), "x".repeat(300 << 10), String::new()];
        for text in &texts {
            publisher.ask(&format!("PUBLISH news {text}"), ":1\r\n").await;
        }
        for subscriber in &mut subscribers {
            for text in &texts {
                subscriber.expect(request(&format!("message news {text}"))).await;
            }
        }
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn shard_channels_and_keyspace_events_stay_within_their_shard() {
    let (world, layout) = (World::new(), sharded());
    let nodes = start_both(&world, &layout).await;
    let [primary, replica, elsewhere] = addresses(&layout)[..] else {
        panic!("there are three replicas");
    };
    let (mut primary, mut near, mut far) = (connect(primary).await, connect(replica).await, connect(elsewhere).await);
    near.subscribe("ssubscribe", "bar").await;
    for subscriber in [&mut near, &mut far] {
        subscriber.subscribe("psubscribe", "*").await;
    }
    until_linked(&mut primary, 2).await;
    primary.ask("CONFIG SET notify-keyspace-events KA", "+OK\r\n").await;
    primary.ask("SET bar v", "+OK\r\n").await;
    primary.ask("SPUBLISH bar x", ":0\r\n").await;
    primary.ask("PUBLISH last x", ":0\r\n").await;
    for line in [
        "pmessage * __keyspace@0__:bar set",
        "smessage bar x",
        "pmessage * last x",
    ] {
        near.expect(request(line)).await;
    }
    far.expect(request("pmessage * last x")).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn the_first_subscriber_is_confirmed_after_its_links_were_tried() {
    let (world, layout) = (World::new(), shared());
    let other = tokio::net::TcpListener::bind(addresses(&layout)[1]).await.unwrap();
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let (mut subscriber, mut bystander) = (connect(address(&layout)).await, connect(address(&layout)).await);
    let requested_at = std::time::Instant::now();
    subscriber.request("SUBSCRIBE news").await;
    let mut link = Peer(other.accept().await.unwrap().0);
    link.expect("*4\r\n$6\r\nPUBSUB\r\n$5\r\nRELAY\r\n").await;
    bystander.request("PUBSUB NUMSUB news").await;
    bystander.skip_until(":").await;
    let has_subscribed = bystander.skip_until("\r\n").await == "1\r\n";
    // On a very slow machine it has stopped waiting.
    assert!(!has_subscribed || requested_at.elapsed() >= tenure_tenant::testing::SUBSCRIBE_TIMEOUT);
    link.send(request("relay")).await;
    subscriber.skip_until(":1\r\n").await;
    link.send(request("plain news x")).await;
    subscriber.expect(request("message news x")).await;
    node.stop().await;
}

#[tokio::test]
async fn a_link_reads_no_message_beyond_its_tenants_share_of_the_memory() {
    let (world, layout) = (World::new(), shared());
    let other = tokio::net::TcpListener::bind(addresses(&layout)[1]).await.unwrap();
    let options = DataNodeOptions {
        clients_memory_bytes_max: 16 << 20,
        ..DataNodeOptions::new(NODE, 1)
    };
    let node = world.start_with_options(options, vec![layout.clone()]).await;
    ready(&node).await;
    let mut subscriber = connect(address(&layout)).await;
    subscriber.request("SUBSCRIBE news").await;
    let mut link = Peer(other.accept().await.unwrap().0);
    link.skip_until("same-shard\r\n").await;
    link.send(request("relay")).await;
    link.send(format!("*3\r\n$5\r\nplain\r\n$4\r\nnews\r\n${}\r\n", 30 << 20))
        .await;
    link.expect_end().await;
    node.stop().await;
}

#[tokio::test]
async fn links_follow_restarts_and_moves_of_replicas() {
    let (world, mut layout) = (World::new(), shared());
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let mut subscriber = connect(address(&layout)).await;
    // The other node is down, which delays nobody for long.
    subscriber.subscribe("subscribe", "news").await;
    for moves in [false, false, true] {
        if moves {
            layout.shards[0].replicas[1].address = free_address().into();
            apply(&node, vec![layout.clone()]).await;
        }
        let other = world.start_ready(OTHER, vec![layout.clone()]).await;
        let mut publisher = connect(addresses(&layout)[1]).await;
        until_linked(&mut publisher, 1).await;
        publisher.ask("PUBLISH news x", ":0\r\n").await;
        subscriber.expect(request("message news x")).await;
        other.stop().await;
    }
    node.stop().await;
}

#[tokio::test]
async fn a_link_needs_the_secret_of_its_shard_and_gets_nothing_but_messages() {
    let (world, mut layout) = (World::new(), named("private", 1));
    layout.users = crate::Users::of_default(Some([7; 32]));
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let stream = layout.shards[0].stream;
    let with = |secret: [u8; 32]| encode(&[&b"PUBSUB"[..], b"RELAY", &secret, b"x"]);
    let other_seed = ClusterLayout {
        seed: 2,
        ..layout.clone()
    };
    let mut peer = connect(address(&layout)).await;
    for wrong in [
        secret(&other_seed, stream),
        secret(&named("without passwords", 1), stream),
        secret(&layout, StreamId::new(GroupId::new(1), 2)),
    ] {
        peer.send(with(wrong)).await;
        peer.expect("-WRONGPASS only replicas of this cluster can relay its messages\r\n")
            .await;
    }
    peer.send(with(secret(&layout, stream))).await;
    peer.expect(request("relay")).await;
    peer.ask("GET k", "-NOAUTH Authentication required.\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_link_is_not_opened_to_a_server_with_another_certificate() {
    let (world, mut layout) = (World::new(), shared());
    let (shown, trusted) = certificate();
    layout.tls = Some(shown);
    let impostor = tokio::net::TcpListener::bind(addresses(&layout)[1]).await.unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(tenure_tenant::testing::server_config(&certificate().0));
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let mut subscriber = connect_tls(address(&layout), &trusted).await.unwrap();
    subscriber.request("SUBSCRIBE news").await;
    assert!(acceptor.accept(impostor.accept().await.unwrap().0).await.is_err());
    subscriber.skip_until(":1\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_replica_acknowledges_only_what_it_has_applied() {
    let (world, layout) = (World::new(), shared());
    let (log, clusters) = (FaultyLog::new(world.log.clone()), || vec![layout.clone()]);
    let nodes = [
        world.start(NODE, clusters()).await,
        world.start_with(log.clone(), OTHER, clusters()).await,
    ];
    join_all(nodes.iter().map(ready)).await;
    let mut primary = connect(addresses(&layout)[0]).await;
    let mut replica = connect(addresses(&layout)[1]).await;
    replica.ask("READONLY", "+OK\r\n").await;
    primary.ask("SET k v", "+OK\r\n").await;
    until_linked(&mut replica, 0).await;
    primary.ask("WAIT 1 0", ":1\r\n").await;
    until_linked(&mut replica, 1).await;
    replica.ask("GET k", "$1\r\nv\r\n").await;

    log.refuse_readers(true);
    log.stall_readers();
    primary.ask("SET k w", "+OK\r\n").await;
    // Longer than the replica waits before it says that it is behind.
    primary.ask("WAIT 1 1200", ":0\r\n").await;
    log.refuse_readers(false);
    primary.ask("WAIT 1 0", ":1\r\n").await;
    replica.ask("GET k", "$1\r\nw\r\n").await;
    replica
        .ask("WAIT 0 0", "-ERR WAIT cannot be used with replica instances")
        .await;
    join_all(nodes.map(DataNode::stop)).await;
}
