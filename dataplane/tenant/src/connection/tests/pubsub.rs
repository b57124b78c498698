//! Pub/sub on one replica: when messages leave, and what becomes of slow subscribers. `dataplane/compat` compares the replies with Redis.

use std::time::Duration;

use tenure_types::{Epoch, EvictionPolicy, NodeId};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::client::{End, UNREAD_BYTES_MAX};
use crate::layout::ClusterLayout;
use crate::testing::{Peer, Served, cluster, cluster_with, eval, request, serve_peer, serve_stuck, two_shards, until};

/// Memory for all connections of [`with_little_memory`], in bytes.
const LIMIT_BYTES: usize = 4 << 20;

fn with_little_memory() -> ClusterLayout {
    cluster_with(|spec| {
        spec.request_bytes_max = 1 << 20;
        spec.clients_memory_bytes_max = Some(LIMIT_BYTES as u64);
    })
}

/// Connects a subscriber of a channel.
async fn subscriber(served: &Served, channel: &str) -> Peer<TcpStream> {
    let mut peer = served.connect().await;
    peer.subscribe("subscribe", channel).await;
    peer
}

/// Waits until a message or reply of the newest client waits for the log.
async fn until_held(served: &Served) {
    let client = served.newest_client();
    until(|| client.held_since.get().is_some()).await;
}

#[tokio::test(flavor = "local")]
async fn a_message_that_follows_a_write_leaves_after_its_commit() {
    let (served, mut publisher) = serve_peer(cluster()).await;
    let mut subscriber = subscriber(&served, "news").await;
    let lines = |lines: &[&str]| lines.iter().flat_map(|line| request(line)).collect::<Vec<_>>();
    for requests in [
        lines(&["SET k v", "PUBLISH news x"]),
        lines(&["MULTI", "PUBLISH news x", "SET k v", "EXEC"]),
        eval("redis.call('publish', 'news', 'x') redis.call('set', 'k', 'v')"),
    ] {
        served.hold();
        publisher.send(requests).await;
        until_held(&served).await;
        served.release();
        subscriber.expect(request("message news x")).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_message_about_an_uncommitted_value_waits_and_others_do_not() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let (mut reader, mut other) = (served.connect().await, served.connect().await);
    let mut subscriber = subscriber(&served, "news").await;
    served.hold();
    writer.request("SET k v").await;
    until(|| served.sent_records() > 0).await;
    other.ask("PUBLISH news first", ":1\r\n").await;
    subscriber.expect(request("message news first")).await;
    reader
        .send(eval("redis.call('publish', 'news', redis.call('get', 'k'))"))
        .await;
    until_held(&served).await;
    other.ask("PUBLISH news last", ":1\r\n").await;
    served.release();
    subscriber.expect(request("message news v")).await;
    subscriber.expect(request("message news last")).await;
}

#[tokio::test(flavor = "local")]
async fn the_event_of_a_write_that_is_lost_is_never_sent() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("CONFIG SET notify-keyspace-events KA", "+OK\r\n").await;
    let mut subscriber = subscriber(&served, "__keyspace@0__:k").await;
    served.lose_appends();
    writer.request("SET k v").await;
    until_held(&served).await;
    served.fence_for(NodeId::new(2), Epoch::new(1)).await;
    served.renew().await;
    subscriber.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn events_of_expiry_eviction_and_blocked_clients_wait_for_the_log() {
    let mut cluster = cluster();
    (cluster.spec.memory_bytes, cluster.spec.eviction_policy) = (64 << 10, EvictionPolicy::AllKeysLru);
    let (served, mut writer) = serve_peer(cluster).await;
    let mut blocked = served.connect().await;
    writer.ask("CONFIG SET notify-keyspace-events EA", "+OK\r\n").await;
    blocked.request("BLPOP k 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    let large = format!("SET k {}", "x".repeat(100 << 10));
    for (before, cause, event) in [
        ("SELECT 0", request("RPUSH k x"), "lpop"),
        // Found by the owner's maintenance.
        ("SET k v PX 1", request("PING"), "expired"),
        // The maintenance also evicts, so the limit may be exceeded only after the subscription.
        ("SELECT 0", [&large, "SET other v"].map(request).concat(), "evicted"),
    ] {
        writer.request(before).await;
        writer.skip_until("+OK\r\n").await;
        let channel = format!("__keyevent@0__:{event}");
        let mut subscriber = subscriber(&served, &channel).await;
        served.hold();
        served.clock.advance(Duration::from_millis(1));
        writer.send(cause).await;
        until_held(&served).await;
        served.release();
        subscriber.expect(request(&format!("message {channel} k"))).await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_script_that_is_stopped_publishes_nothing() {
    let (served, mut publisher) = serve_peer(cluster()).await;
    let mut subscriber = subscriber(&served, "news").await;
    let mut other = served.connect().await;
    served.advance_clock_on_read(Duration::from_micros(10));
    publisher
        .send(eval("redis.call('publish', 'news', 'killed') while true do end"))
        .await;
    until(|| served.replica.begin_turn().paused_script().is_some()).await;
    other.ask("SCRIPT KILL", "+OK\r\n").await;
    publisher.skip_until("Nothing was changed.\r\n").await;
    served.advance_clock_on_read(Duration::ZERO);
    let endless = "local m = ('x'):rep(2^22) while true do redis.call('publish', 'news', m) end";
    publisher.send(eval(endless)).await;
    publisher
        .expect("-ERR The transaction or script writes more than")
        .await;
    other.ask("PUBLISH news next", ":1\r\n").await;
    subscriber.expect(request("message news next")).await;
}

#[tokio::test(flavor = "local")]
async fn a_message_to_its_publisher_follows_the_reply_and_precedes_the_next() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    let requests = ["HELLO 3", "SUBSCRIBE news", "PUBLISH news x", "PING"];
    peer.send(requests.map(request).concat()).await;
    peer.skip_until(">3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n").await;
    peer.expect(":1\r\n>3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nx\r\n+PONG\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_subscriber_that_does_not_read_is_closed_and_others_get_everything() {
    const MESSAGE_BYTES: usize = 1 << 20;
    let (served, mut publisher) = serve_peer(cluster()).await;
    let mut fast = subscriber(&served, "news").await;
    let _slow = subscriber(&served, "news").await;
    let slow = served.newest_client();
    let text = "x".repeat(MESSAGE_BYTES);
    let mut published = 0;
    while slow.must_end().is_none() {
        publisher.ask(&format!("PUBLISH news {text}"), ":2\r\n").await;
        fast.expect(request(&format!("message news {text}"))).await;
        published += MESSAGE_BYTES;
    }
    assert_eq!(slow.must_end(), Some(End::PushesUnread));
    // The sockets take some, too.
    assert!(
        (UNREAD_BYTES_MAX..2 * UNREAD_BYTES_MAX).contains(&published),
        "{published}"
    );
    until(|| served.replica.tallies.slow_subscribers.get() == 1).await;
    publisher.ask("PUBLISH news x", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_subscriber_that_has_fallen_behind_can_unsubscribe() {
    let (served, mut publisher) = serve_peer(with_little_memory()).await;
    let (socket, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let mut behind = Peer(socket);
    behind.subscribe("subscribe", "news").await;
    // More than replies may take.
    let text = "x".repeat(LIMIT_BYTES / 5);
    for _ in 0..4 {
        publisher.ask(&format!("PUBLISH news {text}"), ":1\r\n").await;
    }
    behind.send([request("UNSUBSCRIBE"), request("GET k")].concat()).await;
    until(|| served.replica.frontend.channels.subscribers() == 0).await;
    behind.expect(request(&format!("message news {text}")).repeat(4)).await;
    behind
        .expect("*3\r\n$11\r\nunsubscribe\r\n$4\r\nnews\r\n:0\r\n$-1\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn one_request_cannot_fill_the_memory_with_messages() {
    let (served, mut publisher) = serve_peer(with_little_memory()).await;
    let mut greedy = served.connect().await;
    for stars in 1..=20 {
        greedy.request(&format!("PSUBSCRIBE {}", "*".repeat(stars))).await;
    }
    greedy.skip_until(":20\r\n").await;
    let client = served.newest_client();
    let mut modest = subscriber(&served, "news").await;
    // Too small to be shared, so each pattern has a copy.
    let small = request(&format!("PUBLISH other {}", "x".repeat(15 << 10)));
    let last = ["PUBLISH news x", "EXEC"].map(request).concat();
    publisher
        .send([request("MULTI"), small.repeat(15), last].concat())
        .await;
    modest.expect(request("message news x")).await;
    assert_eq!(
        client.must_end(),
        Some(End::PushesUnread),
        "before it has copied anything"
    );
}

#[tokio::test(flavor = "local")]
async fn a_large_message_takes_its_memory_once_and_reaches_every_subscriber() {
    let (served, mut publisher) = serve_peer(with_little_memory()).await;
    let mut subscribers = Vec::new();
    for number in 1..=100 {
        let mut peer = Peer(served.spawn_in_memory());
        let pattern = format!("news{}", "*".repeat(number));
        peer.subscribe("psubscribe", &pattern).await;
        subscribers.push((peer, pattern));
    }
    let text = "x".repeat(LIMIT_BYTES / 8);
    publisher.ask(&format!("PUBLISH news {text}"), ":100\r\n").await;
    publisher.ask("PUBLISH news last", ":100\r\n").await;
    for (peer, pattern) in &mut subscribers {
        let bytes = served.replica.frontend.clients.memory_bytes();
        assert!((text.len()..2 * text.len()).contains(&bytes), "{bytes}");
        for message in [&text, "last"] {
            peer.expect(request(&format!("pmessage {pattern} news {message}")))
                .await;
        }
    }
    until(|| served.replica.frontend.clients.memory_bytes() < text.len()).await;
}

#[tokio::test(flavor = "local")]
async fn subscribers_that_do_not_read_stay_below_the_ceiling_and_are_closed_before_others() {
    for message_bytes in [10 << 10, 200 << 10] {
        let (served, mut publisher) = serve_peer(with_little_memory()).await;
        let (mut fast, mut slow) = (subscriber(&served, "news").await, Vec::new());
        for _ in 0..20 {
            slow.push(Peer(served.spawn_in_memory()));
            slow.last_mut().unwrap().subscribe("subscribe", "news").await;
        }
        let text = "x".repeat(message_bytes);
        while served.replica.frontend.channels.subscribers() > 1 {
            publisher.request(&format!("PUBLISH news {text}")).await;
            fast.expect(request(&format!("message news {text}"))).await;
            assert!(served.replica.frontend.clients.memory_bytes() <= LIMIT_BYTES / 8 * 9);
        }
    }
}

#[tokio::test(flavor = "local")]
async fn a_subscriber_that_keeps_up_is_not_closed_for_the_memory_of_others() {
    let (served, mut publisher) = serve_peer(with_little_memory()).await;
    let (mut fast, mut others) = (subscriber(&served, "news").await, Vec::new());
    let (unfinished, text) = (format!("*1\r\n$900000\r\n{}", "x".repeat(50_000)), "x".repeat(30_000));
    // Unfinished requests fill the memory in small steps, and then beyond its limit.
    for _ in 0..LIMIT_BYTES / 40_000 {
        others.push(served.connect().await);
        others.last_mut().unwrap().send(&unfinished).await;
        publisher.ask(&format!("PUBLISH news {text}"), ":1\r\n").await;
        fast.expect(request(&format!("message news {text}"))).await;
    }
    assert!(served.replica.frontend.clients.len() < others.len());
}

#[tokio::test(flavor = "local")]
async fn subscriptions_that_do_not_fit_are_refused() {
    let (_served, mut publisher) = serve_peer(with_little_memory()).await;
    let names: String = (0..10_000).map(|number| format!(" {number}")).collect();
    publisher
        .ask(&format!("SUBSCRIBE{names}"), "-OOM these subscriptions")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_write_over_an_expired_key_publishes_its_expiry() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("CONFIG SET notify-keyspace-events K$xn", "+OK\r\n").await;
    writer.ask("SET k v PX 1", "+OK\r\n").await;
    let mut subscriber = subscriber(&served, "__keyspace@0__:k").await;
    served.clock.advance(Duration::from_millis(1));
    writer.ask("SET k w", "+OK\r\n").await;
    for event in ["expired", "new", "set"] {
        subscriber
            .expect(request(&format!("message __keyspace@0__:k {event}")))
            .await;
    }
}

#[tokio::test(flavor = "local")]
async fn a_shard_without_its_data_serves_subscribers_but_does_not_guess_its_setting() {
    let served = serve_stuck(cluster()).await;
    let (mut subscriber, mut other) = (subscriber(&served, "news").await, served.connect().await);
    subscriber.ask("PING", "*2\r\n$4\r\npong\r\n$0\r\n\r\n").await;
    other.ask("PUBLISH news x", ":1\r\n").await;
    subscriber.expect(request("message news x")).await;
    other.ask("CONFIG GET notify-keyspace-events", "-LOADING").await;
}

#[tokio::test(flavor = "local")]
async fn subscriptions_count_as_memory_and_end_with_their_connection() {
    let (served, mut other) = serve_peer(cluster()).await;
    other.ask("PING", "+PONG\r\n").await;
    let before = served.replica.frontend.clients.memory_bytes();
    let mut peer = subscriber(&served, "news").await;
    peer.subscribe("ssubscribe", "news").await;
    assert!(served.replica.frontend.clients.memory_bytes() > before);
    other.request("CLIENT LIST TYPE pubsub").await;
    other.skip_until("flags=P capa= db=0 sub=1 psub=0 ssub=1 ").await;
    other.skip_until("\n\r\n").await;
    other.ask("CLIENT KILL TYPE pubsub", ":1\r\n").await;
    assert_eq!(peer.0.read(&mut [0]).await.unwrap(), 0);
    other.ask("PUBSUB CHANNELS", "*0\r\n").await;
    other.ask("PUBSUB SHARDCHANNELS", "*0\r\n").await;
    assert_eq!(served.replica.frontend.channels.subscribers(), 0);
}

#[tokio::test(flavor = "local")]
async fn shard_channels_are_served_by_the_shard_of_their_slot() {
    let (_served, mut peer) = serve_peer(two_shards()).await;
    peer.ask("PUBLISH foo x", ":0\r\n").await;
    for line in ["SPUBLISH foo x", "SSUBSCRIBE foo"] {
        peer.ask(line, "-MOVED 12182 127.0.0.1:7001\r\n").await;
    }
    peer.ask(
        "SSUBSCRIBE foo bar",
        "-CROSSSLOT Keys in request don't hash to the same slot\r\n",
    )
    .await;
    peer.subscribe("ssubscribe", "bar").await;
}
