//! Clients that wait for keys, as in BLPOP.

use std::time::Duration;

use tenure_engine::Lookups;
use tenure_types::{Epoch, NodeId};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::statistics::CommandStatistics;
use crate::testing::{Peer, Served, cluster, cluster_with, request, serve, serve_peer, until};

/// Connects a client and blocks it with this request.
async fn blocked(served: &Served, line: &str) -> Peer<TcpStream> {
    let (mut peer, before) = (served.connect().await, served.replica.frontend.blocked.len());
    peer.request(line).await;
    until(|| served.replica.frontend.blocked.len() > before).await;
    peer
}

#[tokio::test(flavor = "local")]
async fn blocked_clients_are_served_in_the_order_of_their_arrival_before_any_other_command() {
    let served = serve(cluster()).await;
    let mut first = blocked(&served, "BLPOP {list}2 list 0").await;
    let mut second = blocked(&served, "BRPOP list 0").await;
    let mut third = blocked(&served, "BLMPOP 0 1 list LEFT COUNT 5").await;
    let mut pusher = served.connect().await;
    pusher
        .send([request("RPUSH list a b c d"), request("LLEN list")].concat())
        .await;
    pusher.expect(":4\r\n:0\r\n").await;
    first.expect("*2\r\n$4\r\nlist\r\n$1\r\na\r\n").await;
    second.expect("*2\r\n$4\r\nlist\r\n$1\r\nd\r\n").await;
    third.expect("*2\r\n$4\r\nlist\r\n*2\r\n$1\r\nb\r\n$1\r\nc\r\n").await;
    assert_eq!(served.replica.frontend.blocked.len(), 0);
}

#[tokio::test(flavor = "local")]
async fn an_element_passes_through_several_blocked_clients() {
    let served = serve(cluster()).await;
    let mut last = blocked(&served, "BLPOP {k}c 0").await;
    let mut second = blocked(&served, "BRPOPLPUSH {k}b {k}c 0").await;
    let mut first = blocked(&served, "BLMOVE {k}a {k}b LEFT RIGHT 0").await;
    served.connect().await.ask("LPUSH {k}a x", ":1\r\n").await;
    first.expect("$1\r\nx\r\n").await;
    second.expect("$1\r\nx\r\n").await;
    last.expect("*2\r\n$4\r\n{k}c\r\n$1\r\nx\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_waits_until_a_list_has_its_whole_batch() {
    let served = serve(cluster()).await;
    let mut batch = blocked(&served, "BLMOVEM {k}a {k}b LEFT LEFT 0 EXACTLY 2 BULK").await;
    let mut pusher = served.connect().await;
    pusher.ask("RPUSH {k}a x", ":1\r\n").await;
    pusher.ask("RPUSH {k}a y z", ":3\r\n").await;
    batch.expect("*2\r\n$1\r\nx\r\n$1\r\ny\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_waits_for_the_type_of_its_command() {
    let served = serve(cluster()).await;
    let (mut list, mut sorted) = (
        blocked(&served, "BLPOP k 0").await,
        blocked(&served, "BZPOPMIN k 0").await,
    );
    let mut writer = served.connect().await;
    writer.ask("ZADD k 2 b 1 a", ":2\r\n").await;
    sorted.expect("*3\r\n$1\r\nk\r\n$1\r\na\r\n$1\r\n1\r\n").await;
    writer.ask("DEL k", ":1\r\n").await;
    writer.ask("MULTI", "+OK\r\n").await;
    writer.ask("RPUSH k x", "+QUEUED\r\n").await;
    writer.ask("RPUSH k y", "+QUEUED\r\n").await;
    writer.ask("EXEC", "*2\r\n:1\r\n:2\r\n").await;
    list.expect("*2\r\n$1\r\nk\r\n$1\r\nx\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_waits_for_a_key_of_its_database() {
    let served = serve(cluster()).await;
    let (mut first, mut second) = (served.connect().await, served.connect().await);
    first.ask("SELECT 1", "+OK\r\n").await;
    second.ask("SELECT 2", "+OK\r\n").await;
    for (number, peer) in [(1, &mut first), (2, &mut second)] {
        peer.request("BLMOVE k {k}to LEFT LEFT 0").await;
        until(|| served.replica.frontend.blocked.len() == number).await;
    }
    let mut pusher = served.connect().await;
    pusher.ask("RPUSH k a", ":1\r\n").await;
    pusher.ask("LLEN k", ":1\r\n").await;
    // The command that is served runs in its own database, and the next one in that of its client.
    pusher.ask("MOVE k 2", ":1\r\n").await;
    second.expect("$1\r\na\r\n").await;
    second.ask("EXISTS {k}to", ":1\r\n").await;
    pusher.ask("RPUSH k b", ":1\r\n").await;
    assert_eq!(served.replica.frontend.blocked.len(), 1);
    pusher.ask("SWAPDB 0 1", "+OK\r\n").await;
    first.expect("$1\r\nb\r\n").await;
    pusher.ask("DBSIZE", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn requests_behind_a_blocked_one_wait_and_it_is_counted_once() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send([request("BLPOP k 0"), request("SET a b"), request("GET a")].concat())
        .await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    served.newest_client().wake();
    tokio::task::yield_now().await;
    assert_eq!(served.replica.counters.commands_processed.get(), 1);
    assert!(!served.replica.statistics.commands(|_| ()).contains_key("blpop"));
    served.connect().await.ask("RPUSH k v", ":1\r\n").await;
    peer.expect("*2\r\n$1\r\nk\r\n$1\r\nv\r\n+OK\r\n$1\r\nb\r\n").await;
    assert_eq!(
        served.replica.statistics.commands(CommandStatistics::totals)["blpop"].calls,
        1
    );
}

#[tokio::test(flavor = "local")]
async fn a_reply_to_a_blocked_client_waits_for_the_log() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLPOP k 0").await;
    let mut pusher = served.connect().await;
    served.hold();
    pusher.request("RPUSH k v").await;
    until(|| served.replica.pending_wake_ups() == 2).await;
    assert_eq!(served.replica.counters.output_bytes.get(), 0);
    served.release();
    peer.expect("*2\r\n$1\r\nk\r\n$1\r\nv\r\n").await;
    pusher.expect(":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_wait_ends_by_its_timeout_or_by_another_client() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("BLPOP k 0.01", "*-1\r\n").await;
    let mut other = served.connect().await;
    peer.request("BLPOP k 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    let id = served.clients()[0].id;
    other.ask(&format!("CLIENT UNBLOCK {id}"), ":1\r\n").await;
    peer.expect("*-1\r\n").await;
    other.ask(&format!("CLIENT UNBLOCK {id}"), ":0\r\n").await;
    peer.request("BLMOVE k k LEFT LEFT 100").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    other.ask(&format!("CLIENT UNBLOCK {id} ERROR"), ":1\r\n").await;
    peer.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_timeout_is_answered_after_long_replies_that_are_not_sent_yet() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let value = "x".repeat(10_000);
    served.hold();
    peer.send(
        [&format!("SET a {value}"), "GET a", "BLPOP k 0.001", "PING"]
            .map(request)
            .concat(),
    )
    .await;
    until(|| served.replica.counters.commands_processed.get() == 4).await;
    served.release();
    peer.expect(format!("+OK\r\n$10000\r\n{value}\r\n*-1\r\n+PONG\r\n"))
        .await;
}

#[tokio::test(flavor = "local")]
async fn no_client_is_blocked_within_a_transaction() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("BLPOP k 0", "+QUEUED\r\n").await;
    peer.ask("BZMPOP 0 1 k MIN", "+QUEUED\r\n").await;
    peer.ask("EXEC", "*2\r\n*-1\r\n*-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_disconnects_takes_no_element() {
    let served = serve(cluster()).await;
    drop(blocked(&served, "BLPOP k 0").await);
    until(|| served.replica.frontend.blocked.len() == 0).await;
    let mut pusher = served.connect().await;
    pusher.ask("RPUSH k v", ":1\r\n").await;
    pusher.ask("LLEN k", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn blocked_clients_get_an_error_when_the_shard_changes_its_owner() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLPOP k 0").await;
    served.fence_for(NodeId::new(2), Epoch::new(1)).await;
    served.renew().await;
    let error = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n";
    peer.expect(error).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_is_being_closed_takes_no_element() {
    let served = serve(cluster()).await;
    let _killed = blocked(&served, "BLPOP k 0").await;
    let id = served.clients()[0].id;
    let mut other = served.connect().await;
    let kill = request(&format!("CLIENT KILL ID {id}"));
    other
        .send([kill, request("RPUSH k v"), request("LLEN k")].concat())
        .await;
    other.expect(":1\r\n:1\r\n:1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_disconnects_behind_a_long_pipeline_takes_no_element() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLPOP k 0").await;
    peer.send(request("PING").repeat(20_000)).await;
    drop(peer);
    until(|| served.replica.frontend.blocked.len() == 0).await;
}

#[tokio::test(flavor = "local")]
async fn a_wait_that_has_ended_takes_no_element() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLMOVE k {k}other LEFT LEFT 0").await;
    let id = served.clients()[0].id;
    let mut other = served.connect().await;
    let unblock = request(&format!("CLIENT UNBLOCK {id}"));
    other
        .send([unblock, request("RPUSH k v"), request("LLEN k")].concat())
        .await;
    other.expect(":1\r\n:1\r\n:1\r\n").await;
    peer.expect("*-1\r\n").await;
    peer.ask("BLPOP {k}other 0.0000000000001", "*-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn replies_before_a_blocked_request_are_sent_to_a_client_that_sends_no_more() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.send([request("SET k v"), request("BLPOP list 0")].concat()).await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    peer.0.shutdown().await.unwrap();
    until(|| served.replica.frontend.blocked.len() == 0).await;
    served.release();
    peer.expect("+OK\r\n").await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn blocked_clients_are_served_only_while_there_is_memory_for_their_replies() {
    let (served, mut writer) = serve_peer(cluster_with(|spec| spec.clients_memory_bytes_max = Some(8 << 20))).await;
    let value = |count: usize| format!("{count:02}{}", "v".repeat(1 << 20));
    let mut peers = Vec::new();
    for count in 1..=20 {
        let push = format!("RPUSH {{k}}all {}", value(count));
        writer.ask(&push, &format!(":{count}\r\n")).await;
        peers.push(blocked(&served, "BLPOP k 0").await);
    }
    served.hold();
    writer.request("RENAME {k}all k").await;
    until(|| served.replica.frontend.blocked.len() < 20).await;
    let postponed = served.replica.frontend.blocked.len();
    assert!(postponed > 10);
    // The next client gets what the one before it would have got.
    drop(peers.remove(20 - postponed));
    until(|| served.replica.frontend.blocked.len() == postponed - 1).await;
    served.release();
    for (mut peer, value) in peers.into_iter().zip((1..=20).map(value)) {
        let reply = format!("*2\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
        peer.expect(&reply).await;
    }
    assert_eq!(served.replica.frontend.blocked.len(), 0);
}

#[tokio::test(flavor = "local")]
async fn a_client_that_waits_for_a_large_write_is_served_after_it() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLPOP k 0").await;
    let value = "v".repeat(2 << 20);
    let mut writer = served.connect().await;
    writer.ask(&format!("RPUSH k {value}"), ":1\r\n").await;
    peer.expect(format!("*2\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len()))
        .await;
}

#[tokio::test(flavor = "local")]
async fn null_waits_for_the_write_that_emptied_the_key() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("RPUSH k v", ":1\r\n").await;
    served.hold();
    writer.request("LPOP k").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    let (mut peer, sent_bytes) = (served.connect().await, served.replica.counters.output_bytes.get());
    peer.request("BLPOP k 0.001").await;
    until(|| served.replica.pending_wake_ups() == 2).await;
    assert_eq!(served.replica.counters.output_bytes.get(), sent_bytes);
    served.release();
    writer.expect("$1\r\nv\r\n").await;
    peer.expect("*-1\r\n").await;
}

/// A transaction can change all keys thousands of times before anyone is served.
#[tokio::test(flavor = "local")]
async fn a_change_of_all_keys_takes_no_memory_for_each_awaited_key() {
    let served = serve(cluster()).await;
    let mut peer = blocked(&served, "BLPOP a b c 0").await;
    let all = Lookups {
        all: true,
        ..Lookups::default()
    };
    (0..1000).for_each(|_| served.replica.frontend.blocked.note_written(&all));
    assert_eq!(served.replica.frontend.blocked.noted(), 0);
    served.connect().await.ask("LPUSH c x", ":1\r\n").await;
    peer.expect("*2\r\n$1\r\nc\r\n$1\r\nx\r\n").await;
}

/// Reply of XREAD with one entry of the stream `s`, which has the field `f` with the value `v`.
fn entry_of_s(id: &str) -> String {
    format!("*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n{id}\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n")
}

#[tokio::test(flavor = "local")]
async fn a_new_entry_goes_to_every_reader_and_to_one_consumer_of_a_group() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("XADD s 1-1 f v", "$3\r\n1-1\r\n").await;
    writer.ask("XGROUP CREATE s g $", "+OK\r\n").await;
    let mut first = blocked(&served, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >").await;
    let mut reader = blocked(&served, "XREAD BLOCK 0 STREAMS s $").await;
    let mut second = blocked(&served, "XREADGROUP GROUP g d BLOCK 0 STREAMS s >").await;
    let mut later = blocked(&served, "XREAD BLOCK 0 STREAMS s 2-1").await;
    writer.ask("XADD s 2-1 f v", "$3\r\n2-1\r\n").await;
    first.expect(&entry_of_s("2-1")).await;
    reader.expect(&entry_of_s("2-1")).await;
    writer.ask("XADD s 3-1 f v", "$3\r\n3-1\r\n").await;
    second.expect(&entry_of_s("3-1")).await;
    later.expect(&entry_of_s("3-1")).await;
}

#[tokio::test(flavor = "local")]
async fn a_consumer_is_unblocked_when_its_group_is_gone_but_a_reader_is_not() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let mut reader = blocked(&served, "XREAD BLOCK 0 STREAMS s $").await;
    let no_group = "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n";
    for (removal, reply) in [
        ("XGROUP DESTROY s g", ":1\r\n"),
        ("DEL s", ":1\r\n"),
        ("FLUSHALL", "+OK\r\n"),
        ("PEXPIRE s 1", ":1\r\n"),
    ] {
        writer.ask("XGROUP CREATE s g $ MKSTREAM", "+OK\r\n").await;
        let mut consumer = blocked(&served, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >").await;
        writer.ask(removal, reply).await;
        served.clock.advance(Duration::from_millis(1));
        consumer.expect(no_group).await;
    }
    writer.ask("XADD s 1-1 f v", "$3\r\n1-1\r\n").await;
    reader.expect(&entry_of_s("1-1")).await;
}

#[tokio::test(flavor = "local")]
async fn a_blocked_consumer_that_finds_nothing_writes_nothing() {
    let (served, mut writer) = serve_peer(cluster()).await;
    writer.ask("XGROUP CREATE s g $ MKSTREAM", "+OK\r\n").await;
    let _consumer = blocked(&served, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >").await;
    writer.ask("XGROUP DELCONSUMER s g c", ":0\r\n").await;
    writer.ask("XINFO CONSUMERS s g", "*0\r\n").await;
    assert_eq!(served.replica.frontend.blocked.len(), 1);
}
