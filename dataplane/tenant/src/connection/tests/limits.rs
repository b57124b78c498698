//! Limits of a connection: memory, time and input.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::super::Connection;
use crate::client::{Client, OUTPUT_BYTES_AHEAD};
use crate::layout::ClusterLayout;
use crate::statistics::CommandStatistics;
use crate::testing::{Peer, cluster, cluster_with, request, serve, serve_peer, until};
use crate::worker::sweep_replica;

/// Returns a cluster whose connections may use 4 MiB of memory together, and 3 MiB of it for replies.
fn with_three_mebibytes_for_replies() -> ClusterLayout {
    cluster_with(|spec| spec.clients_memory_bytes_max = Some(4 << 20))
}

const TOO_LONG: &str = "ERR the reply is larger than the 3145728 bytes that can be buffered for this connection now; nothing was changed: request less at once";

#[tokio::test(flavor = "local")]
async fn a_long_reply_waits_for_its_reader_and_a_too_long_one_fails() {
    let served = serve(with_three_mebibytes_for_replies()).await;
    let (theirs, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let mut peer = Peer(theirs);
    peer.request("T.BIG 3000000").await;
    until(|| served.newest_client().info.borrow().output_bytes > 2_900_000).await;
    peer.expect("$3000000\r\n").await;
    peer.expect("x".repeat(3_000_000)).await;
    peer.expect("\r\n").await;
    peer.ask("T.BIG 3200000", &format!("-{TOO_LONG}\r\n")).await;
    peer.ask("T.BIG 1", "$1\r\nx\r\n").await;
}

/// A partial reply would be invalid, and a complete one would exceed the memory.
#[tokio::test(flavor = "local")]
async fn a_too_long_reply_is_replaced_by_an_error() {
    let (_served, mut peer) = serve_peer(with_three_mebibytes_for_replies()).await;
    peer.ask(&format!("SET a {}", "v".repeat(1_000_000)), "+OK\r\n").await;
    peer.ask(&format!("MGET{}", " a".repeat(1000)), &format!("-{TOO_LONG}\r\n"))
        .await;
    // Within a transaction the other replies are sent, because nothing was changed.
    peer.ask("MULTI", "+OK\r\n").await;
    for _ in 0..4 {
        peer.ask("GET a", "+QUEUED\r\n").await;
    }
    let value = format!("$1000000\r\n{}\r\n", "v".repeat(1_000_000));
    peer.ask("EXEC", &format!("*4\r\n{}-{TOO_LONG}\r\n", value.repeat(3)))
        .await;
}

/// Clients raise the first error of a transaction and drop the other replies. Elements that it had removed would be lost.
#[tokio::test(flavor = "local")]
async fn a_transaction_whose_replies_are_too_long_removes_nothing() {
    let (_served, mut peer) = serve_peer(with_three_mebibytes_for_replies()).await;
    let value = "v".repeat(1_000_000);
    peer.ask(&format!("RPUSH {{t}}l {value} {value}"), ":2\r\n").await;
    peer.ask(&format!("SET {{t}}s {value}"), "+OK\r\n").await;
    for reads in ["MGET {t}s {t}s", "GETDEL {t}s"] {
        peer.ask("MULTI", "+OK\r\n").await;
        for line in ["LPOP {t}l 2", "SET {t}done 1", reads, reads] {
            peer.ask(line, "+QUEUED\r\n").await;
        }
        let reply = match reads {
            "GETDEL {t}s" => format!(
                "*4\r\n*2\r\n{0}{0}+OK\r\n{0}$-1\r\n",
                format!("$1000000\r\n{value}\r\n")
            ),
            _ => format!("-EXECABORT Transaction discarded because of: {}\r\n", &TOO_LONG[4..]),
        };
        peer.ask("EXEC", &reply).await;
        let left = if reads == "GETDEL {t}s" { 0 } else { 2 };
        peer.ask("LLEN {t}l", &format!(":{left}\r\n")).await;
        peer.ask("EXISTS {t}done", &format!(":{}\r\n", i32::from(left == 0)))
            .await;
    }
}

/// Clients that read their replies get them, however many ask at the same time. Short replies don't wait.
#[tokio::test(flavor = "local")]
async fn a_reply_waits_for_memory_but_not_for_ever() {
    let served = serve(with_three_mebibytes_for_replies()).await;
    let (theirs, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let mut slow = Peer(theirs);
    let big = |bytes: usize| format!("${bytes}\r\n{}\r\n", "x".repeat(bytes));
    let (mut peer, mut other) = (served.connect().await, served.connect().await);
    let mut queued = served.connect().await;
    queued.ask(&format!("SET a {}", "x".repeat(2_000_000)), "+OK\r\n").await;
    queued.ask("MULTI", "+OK\r\n").await;
    queued.ask("GET a", "+QUEUED\r\n").await;
    for is_read in [true, false] {
        slow.request("T.BIG 3000000").await;
        until(|| served.replica.frontend.clients.memory_bytes() > 2_900_000).await;
        let processed = served.replica.counters.commands_processed.get();
        peer.send([request("T.BIG 2000000"), request("T.BIG 1")].concat()).await;
        other.ask("T.BIG 200000", &big(200_000)).await;
        assert_eq!(served.replica.counters.commands_processed.get(), processed + 1);
        if is_read {
            queued.request("EXEC").await;
            slow.expect(big(3_000_000)).await;
            peer.expect(big(2_000_000)).await;
            queued.expect(format!("*1\r\n{}", big(2_000_000))).await;
        } else {
            served.clock.advance(Duration::from_secs(10));
            served.renew().await;
            sweep_replica(&served.replica, Duration::from_secs(99));
            peer.expect("-ERR the reply is larger than the ").await;
            peer.skip_until("\r\n").await;
        }
        peer.expect(big(1)).await;
    }
    let totals = served.replica.statistics.commands(CommandStatistics::totals)["t.big"];
    let counts = (totals.calls, totals.failed, totals.rejected);
    assert_eq!(
        counts,
        (8, 1, 0),
        "each request counts once, however often it was retried"
    );
}

#[tokio::test(flavor = "local")]
async fn a_command_whose_reply_is_too_long_removes_nothing() {
    let (_served, mut peer) = serve_peer(with_three_mebibytes_for_replies()).await;
    for number in 1..=40 {
        let element = format!("{number:02}{}", "v".repeat(100_000));
        peer.ask(&format!("RPUSH l {element}"), &format!(":{number}\r\n")).await;
        peer.ask(&format!("SADD s {element}"), ":1\r\n").await;
        peer.ask(&format!("ZADD z {number} {element}"), ":1\r\n").await;
        peer.ask(&format!("HSET h {number} {element}"), ":1\r\n").await;
    }
    let fields: String = (1..=32).map(|field| format!(" {field}")).collect();
    for line in [
        "LPOP l 40",
        "LMPOP 1 l RIGHT COUNT 32",
        "SPOP s 40",
        "SPOP s 32",
        "ZPOPMIN z 40",
        "ZMPOP 1 z MAX COUNT 32",
        &format!("HGETDEL h FIELDS 32{fields}"),
    ] {
        peer.ask(line, &format!("-{TOO_LONG}\r\n")).await;
    }
    for line in ["LLEN l", "SCARD s", "ZCARD z", "HLEN h"] {
        peer.ask(line, ":40\r\n").await;
    }
    // Fewer elements at once can be returned.
    let last = format!("$100002\r\n40{}\r\n", "v".repeat(100_000));
    peer.ask("RPOP l 1", &format!("*1\r\n{last}")).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_may_send_all_of_a_pipeline_before_it_reads_and_the_smaller_side_is_buffered() {
    let served = serve(cluster()).await;
    let requests = 2000;
    for (request, reply) in [
        (request("T.BIG 5000"), format!("$5000\r\n{}\r\n", "x".repeat(5000))),
        (request(&format!("GET {}", "k".repeat(5000))), "$-1\r\n".to_owned()),
        (
            request(&format!("ECHO {}", "x".repeat(500))),
            format!("$500\r\n{}\r\n", "x".repeat(500)),
        ),
    ] {
        let (theirs, connection) = served.connect_in_memory();
        tokio::task::spawn_local(connection);
        let mut peer = Peer(theirs);
        peer.send(request.repeat(requests)).await;
        until(|| served.newest_client().input_bytes.get() == (requests * request.len()) as u64).await;
        let bytes_max = 2 * requests * request.len().min(reply.len()) + 2 * OUTPUT_BYTES_AHEAD;
        assert!(served.replica.frontend.clients.memory_bytes() <= bytes_max);
        peer.expect(reply.repeat(requests)).await;
    }
}

#[tokio::test(flavor = "local")]
async fn input_is_not_read_while_the_client_reads_its_replies_slowly() {
    let served = serve(cluster()).await;
    let (theirs, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let (mut reading, mut writing) = tokio::io::split(theirs);
    tokio::time::pause();
    tokio::task::spawn_local(async move { writing.write_all(&request("T.BIG 1000").repeat(30_000)).await });
    for _ in 0..20 {
        reading.read_exact(&mut [0; 1024]).await.unwrap();
        // The clock is paused, so this lets all other tasks run until they wait.
        tokio::time::sleep(super::super::STALLED_AFTER / 2).await;
    }
    let memory_bytes = served.replica.frontend.clients.memory_bytes();
    assert!(memory_bytes < 2 * OUTPUT_BYTES_AHEAD, "{memory_bytes}");
}

#[tokio::test(flavor = "local")]
async fn unread_replies_do_not_leave_a_transaction_half_done() {
    let (served, mut other) = serve_peer(with_three_mebibytes_for_replies()).await;
    other.ask("SETRANGE value 899999 x", ":900000\r\n").await;
    let (theirs, connection) = served.connect_in_memory();
    tokio::task::spawn_local(connection);
    let mut peer = Peer(theirs);
    let lines = "T.BIG 600000,MULTI,SET first 1,GET value,GET value,GET value,EXEC";
    // EXEC runs as soon as more requests are buffered than replies.
    let further = request(&format!("EXISTS {}", "k".repeat(700_000)));
    let pipeline: Vec<_> = lines.split(',').flat_map(request).chain(further).collect();
    peer.send(pipeline).await;
    until(|| served.replica.counters.commands_processed.get() > 7).await;
    other.ask("EXISTS first", ":0\r\n").await;
    peer.skip_until("-EXECABORT").await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_sends_without_end_and_never_reads_is_closed() {
    let served = serve(with_three_mebibytes_for_replies()).await;
    let (mut theirs, connection) = served.connect_in_memory_of(64 << 10);
    tokio::task::spawn_local(connection);
    let requests = request(&format!("ECHO {}", "x".repeat(500))).repeat(10_000);
    assert!(theirs.write_all(&requests).await.is_err());
}

#[tokio::test(flavor = "local")]
async fn input_is_not_read_far_ahead_of_its_execution() {
    let served = serve(cluster()).await;
    let (theirs, mut connection) = served.connect_in_memory_of(1 << 20);
    let mut peer = Peer(theirs);
    let requests = 40_000;
    peer.send(request("GET a").repeat(requests)).await;
    while served.replica.counters.commands_processed.get() < requests as u64 {
        assert!(futures::poll!(&mut connection).is_pending());
        let ahead = served.newest_client().info.borrow().input_bytes;
        assert!(ahead <= 2 * super::super::READ_BYTES_PER_POLL, "{ahead}");
        // Lets the socket deliver more.
        tokio::task::yield_now().await;
    }
    peer.expect("$-1\r\n".repeat(requests)).await;
}

/// A poll delays the tenant's other connections.
#[tokio::test(flavor = "local")]
async fn a_poll_starts_no_request_after_its_time_limit() {
    let served = serve(cluster()).await;
    let (theirs, mut connection) = served.connect_in_memory();
    let mut peer = Peer(theirs);
    let processed = || served.replica.counters.commands_processed.get();
    peer.send(request("DEL a").repeat(40)).await;
    served.advance_clock_on_read(Duration::from_millis(5));
    for requests in 1..=2 {
        assert!(futures::poll!(&mut connection).is_pending());
        assert_eq!(processed(), requests);
    }
    served.advance_clock_on_read(Duration::ZERO);
    while processed() < 40 {
        assert!(futures::poll!(&mut connection).is_pending());
    }
    peer.expect(":0\r\n".repeat(40)).await;
}

#[tokio::test(flavor = "local")]
async fn the_largest_connection_is_closed_when_all_exceed_their_memory() {
    let (served, mut small) = serve_peer(cluster_with(|spec| spec.clients_memory_bytes_max = Some(4 << 20))).await;
    small.ask("MULTI", "+OK\r\n").await;
    small.ask("SET a b", "+QUEUED\r\n").await;
    // Each way to make a connection use memory. None exceeds a limit of its own.
    let large = format!("SET a {}", "v".repeat(900 << 10));
    let half = [b"*2\r\n$4\r\nECHO\r\n$7000000\r\n".as_slice(), &[b'v'; 6_000_000]].concat();
    let watched: String = (0..20_000).map(|key| format!(" {{x}}{key}")).collect();
    for sent in [
        [&request("MULTI"), &request(&large).repeat(3), &half[..2_000_000]].concat(),
        half.clone(),
        [b"*1000000\r\n".as_slice(), &b"$1\r\nx\r\n".repeat(300_000)].concat(),
        [&request(&format!("WATCH{watched}")), &half[..2_000_000]].concat(),
    ] {
        let mut peer = served.connect().await;
        peer.send(sent).await;
        assert!(peer.rest().await.ends_with(super::super::EVICTED.as_bytes()));
        until(|| served.replica.frontend.clients.len() == 1).await;
        small.ask("EXEC", "*1\r\n+OK\r\n").await;
        small.ask("MULTI", "+OK\r\n").await;
        small.ask("SET a b", "+QUEUED\r\n").await;
    }
    small.ask("DISCARD", "+OK\r\n").await;
    let memory_bytes = served.replica.frontend.clients.memory_bytes();
    assert!(memory_bytes < 1024, "{memory_bytes}");
}

#[tokio::test(flavor = "local")]
async fn many_connections_together_do_not_pass_the_ceiling_of_their_memory() {
    const LIMIT_BYTES: usize = 4 << 20;
    let (served, mut writer) = serve_peer(with_three_mebibytes_for_replies()).await;
    writer.ask("SETRANGE k 50000 x", ":50001\r\n").await;
    let endless = [b"*2\r\n$4\r\nECHO\r\n$900000\r\n".as_slice(), &[b'v'; 200_000]].concat();
    // Requests that never end, and replies that are never read.
    for (sent, socket_bytes) in [(endless, 1 << 20), (request("GET k").repeat(10), 1 << 10)] {
        let mut all = Vec::new();
        for _ in 0..200 {
            let (socket, connection) = served.connect_in_memory_of(socket_bytes);
            let mut peer = Peer(socket);
            peer.send(&sent).await;
            all.push((peer, connection));
        }
        // All have their turn before one that was closed, as if they had been ready at the same time.
        for _ in 0..20 {
            all.retain_mut(|(_, connection)| {
                let goes_on = futures::FutureExt::now_or_never(tokio::task::unconstrained(connection)).is_none();
                let bytes = served.replica.frontend.clients.memory_bytes();
                assert!(bytes <= LIMIT_BYTES + (512 << 10), "{bytes}");
                goes_on
            });
        }
        assert!((1..200).contains(&all.len()), "{}", all.len());
    }
    writer.ask("PING", "+PONG\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn only_the_received_bytes_of_a_large_request_are_counted() {
    let served = serve(cluster_with(|spec| spec.clients_memory_bytes_max = Some(4 << 20))).await;
    let mut peers = Vec::new();
    for _ in 0..10 {
        let mut peer = served.connect().await;
        peer.send("*2\r\n$4\r\nECHO\r\n$7000000\r\nv").await;
        peers.push(peer);
    }
    let begun = || {
        let clients = served.clients();
        clients
            .iter()
            .filter(|client| client.info.borrow().input_bytes > 0)
            .count()
    };
    until(|| begun() == peers.len()).await;
    let memory_bytes = served.replica.frontend.clients.memory_bytes();
    assert!(memory_bytes < 1 << 20, "{memory_bytes}");
}

#[tokio::test(flavor = "local")]
async fn the_memory_of_a_large_request_is_freed() {
    let served = serve(cluster()).await;
    let (theirs, mut connection) = served.connect_in_memory_of(2 << 20);
    let mut peer = Peer(theirs);
    let large = request(&format!("SET a {}", "v".repeat(1 << 20)));
    // The beginning of another request keeps the connection from returning its buffer.
    peer.send([&large[..], b"*1"].concat()).await;
    while served.replica.counters.commands_processed.get() == 0 {
        assert!(futures::poll!(&mut connection).is_pending());
    }
    assert_eq!(connection.input, &b"*1"[..]);
    assert!(!connection.input.try_reclaim(1 << 20));
}

#[tokio::test(flavor = "local")]
async fn the_memory_of_a_long_pipeline_is_freed() {
    let served = serve(cluster()).await;
    let (theirs, mut connection) = served.connect_in_memory();
    let pipeline = async move {
        let (mut peer, value) = (Peer(theirs), "x".repeat(500));
        peer.send(request(&format!("ECHO {value}")).repeat(4000)).await;
        peer.send("*1").await;
        peer.expect(format!("$500\r\n{value}\r\n").repeat(4000)).await;
    };
    tokio::select! {
        () = pipeline => {}
        () = &mut connection => panic!("the connection has ended"),
    }
    assert!(!connection.input.try_reclaim(1 << 19));
}

/// A shard may have 10,000 of them.
#[test]
fn an_idle_connection_takes_less_than_a_kilobyte() {
    let bytes = size_of::<Connection<TcpStream>>() + size_of::<Client>();
    assert!(bytes <= 1024, "{bytes}");
}

#[tokio::test(flavor = "local")]
async fn idle_connections_have_no_buffers() {
    let served = serve(cluster()).await;
    let mut peers = Vec::new();
    for _ in 0..1000 {
        let mut peer = served.connect().await;
        peer.ask("GET a", "$-1\r\n").await;
        peers.push(peer);
    }
    assert_eq!(served.replica.frontend.clients.len(), 1000);
    assert_eq!(served.buffers.cached(), (1, 1));
    for peer in &mut peers {
        peer.ask("SET a b", "+OK\r\n").await;
    }
    drop(peers);
    until(|| served.replica.frontend.clients.len() == 0).await;
}

#[tokio::test(flavor = "local")]
async fn writes_wait_while_the_shards_of_their_tenant_together_are_too_far_ahead_of_the_log() {
    let (served, mut writer) = serve_peer(cluster()).await;
    let uncommitted = &served.replica.services.budget.uncommitted_bytes;
    // As if other shards had taken all but half a MiB.
    let _others = uncommitted.take_anyway(uncommitted.available() - (512 << 10));
    served.hold();
    writer.request(&format!("SET a {}", "x".repeat(900 << 10))).await;
    until(|| served.replica.is_tenant_backlogged()).await;
    let mut waiting = served.connect().await;
    waiting.request("SET b 1").await;
    until(|| served.held_clients() == 2).await;
    served.connect().await.ask("GET b", "$-1\r\n").await;
    served.release();
    writer.expect("+OK\r\n").await;
    until(|| !served.replica.is_tenant_backlogged()).await;
    sweep_replica(&served.replica, Duration::MAX);
    waiting.expect("+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_shard_that_evicts_returns_to_its_limit_without_another_write() {
    let cluster = cluster_with(|spec| {
        spec.memory_bytes = 1 << 20;
        spec.eviction_policy = tenure_types::EvictionPolicy::AllKeysLru;
    });
    let (served, mut peer) = serve_peer(cluster).await;
    for key in ["a", "b"] {
        peer.ask(&format!("SET {key} {}", "x".repeat(700 << 10)), "+OK\r\n")
            .await;
    }
    until(|| !served.replica.begin_turn().image().is_over_limit()).await;
    peer.ask("DBSIZE", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn another_limit_of_requests_applies_to_open_connections() {
    let with_limit = |bytes| cluster_with(|spec| spec.request_bytes_max = bytes);
    let (served, mut peer) = serve_peer(with_limit(100)).await;
    let large = format!("SET a {}", "v".repeat(200));
    peer.ask("PING", "+PONG\r\n").await;
    served.replica.topology().set_layout(with_limit(1000).into());
    peer.ask(&large, "+OK\r\n").await;
    served.replica.topology().set_layout(with_limit(100).into());
    peer.ask(&large, "-ERR a request of this cluster may have at most 100 bytes")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_request_that_is_too_large_fails_like_any_other_and_is_not_buffered() {
    let mut layout = with_three_mebibytes_for_replies();
    layout.spec.request_bytes_max = 100;
    let (_served, mut peer) = serve_peer(layout).await;
    let large = format!("SET a {}", "v".repeat(16 << 20));
    let error = "-ERR a request of this cluster may have at most 100 bytes of arguments: send less at once, or raise --request-max\r\n";
    let pipeline = [
        ("INCR n", ":1\r\n"),
        (&large, error),
        ("CLIENT REPLY SKIP", ""),
        (&large, ""),
        ("MULTI", "+OK\r\n"),
        (&large, error),
        ("INCR n", "+QUEUED\r\n"),
        (
            "EXEC",
            "-EXECABORT Transaction discarded because of previous errors.\r\n",
        ),
        ("INCR n", ":2\r\n"),
        ("CLIENT TRACKING ON OPTOUT", "+OK\r\n"),
        ("CLIENT CACHING NO", "+OK\r\n"),
        (&large, error),
        ("CLIENT TRACKINGINFO", "*6\r\n$5\r\nflags\r\n*2\r\n"),
    ];
    peer.send(pipeline.map(|(words, _)| request(words)).concat()).await;
    peer.expect(pipeline.map(|(_, reply)| reply).concat()).await;
}

#[tokio::test(flavor = "local")]
async fn the_error_of_an_eviction_never_stands_for_a_write_that_has_run() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("INCR n").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    served.newest_client().end(crate::client::End::KeepsMostMemory);
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_blocked_client_is_told_of_its_eviction() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.request("BLPOP queue 0").await;
    until(|| served.replica.frontend.blocked_clients() == 1).await;
    served.newest_client().end(crate::client::End::KeepsMostMemory);
    peer.expect(super::super::EVICTED).await;
}
