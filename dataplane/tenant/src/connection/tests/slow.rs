//! Requests that would keep the thread for long. The clock advances whenever the replica reads it.

use std::pin::pin;
use std::time::Duration;

use futures::{FutureExt, poll};
use tenure_ownership::Standing;
use tenure_types::{Epoch, NodeId};
use tokio::net::TcpStream;

use crate::testing::{Peer, Served, cluster, eval, request, serve, serve_peer, until};

const ABORTED: &str = "-EXECABORT Transaction discarded because of: The transaction ran for more than 5 s.";

/// Runs a transaction that begins with these commands, and whose further ones take 100 s. Expects that it is stopped.
async fn run_slow_transaction(served: &Served, peer: &mut Peer<TcpStream>, first: &[&str]) {
    peer.ask("MULTI", "+OK\r\n").await;
    for command in first.iter().chain(&["LPOS list none"; 1000]) {
        peer.ask(command, "+QUEUED\r\n").await;
    }
    served.advance_clock_on_read(Duration::from_millis(100));
    peer.ask("EXEC", ABORTED).await;
    served.advance_clock_on_read(Duration::ZERO);
    peer.skip_until("\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_slow_transaction_that_can_be_taken_back_costs_nothing_else() {
    for first in [
        &["PUBLISH news lost"][..],
        &["PUBLISH news lost", "SET k new", "KEYS *"],
    ] {
        let (served, mut peer) = serve_peer(cluster()).await;
        let (mut subscriber, incarnation) = (served.connect().await, served.replica.incarnation());
        subscriber.subscribe("subscribe", "news").await;
        peer.ask("SET k old", "+OK\r\n").await;
        run_slow_transaction(&served, &mut peer, first).await;
        served.renew().await;
        peer.ask("GET k", "$3\r\nold\r\n").await;
        peer.ask("PUBLISH news next", ":1\r\n").await;
        subscriber.expect(request("message news next")).await;
        assert_eq!(served.replica.incarnation(), incarnation);
    }
}

#[tokio::test(flavor = "local")]
async fn no_change_of_a_slow_transaction_without_undo_data_is_committed_or_seen() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut worker = served.connect().await;
    peer.ask("SET k old", "+OK\r\n").await;
    worker.request("BLPOP jobs 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    run_slow_transaction(&served, &mut peer, &["SET k new", "RPUSH jobs lost"]).await;
    worker.expect("-UNBLOCKED").await;
    served.fence_for(NodeId::new(2), Epoch::new(1)).await;
    until(|| served.replica.standing() != Standing::Loading).await;
    peer.ask("READONLY", "+OK\r\n").await;
    peer.ask("MGET k jobs", "*2\r\n$3\r\nold\r\n$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_write_before_a_slow_transaction_is_not_acknowledged_if_it_is_dropped_with_it() {
    let (served, mut peer) = serve_peer(cluster()).await;
    // With four appends in flight, the fifth write waits in the image.
    served.hold();
    for sent in 1..=5 {
        peer.request("INCR n").await;
        until(|| served.replica.counters.commands_processed.get() == sent).await;
        until(|| served.sent_records() as u64 >= sent.min(4)).await;
    }
    let mut slow = served.connect().await;
    run_slow_transaction(&served, &mut slow, &["SET k new"]).await;
    served.release();
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_script_whose_writes_would_keep_a_replica_for_long_is_taken_back() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send(eval("while true do redis.pcall('incr', 'n') redis.call('time') end"))
        .await;
    until(|| served.replica.begin_turn().paused_script().is_some()).await;
    served.advance_clock_on_read(Duration::from_millis(2));
    let renewing = async {
        loop {
            served.renew().await;
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = peer.expect("-ERR the writes of the script took more than 10 s") => {}
        () = renewing => {}
    }
    served.advance_clock_on_read(Duration::ZERO);
    served.renew().await;
    served.connect().await.ask("EXISTS n", ":0\r\n").await;
}

/// Connects a client with 1,000 patterns.
async fn with_many_patterns(served: &Served) -> Peer<TcpStream> {
    let (mut subscriber, patterns) = (served.connect().await, (0..1000).map(|number| format!(" *{number}x")));
    subscriber
        .request(&format!("PSUBSCRIBE{}", patterns.collect::<String>()))
        .await;
    subscriber.skip_until(":1000\r\n").await;
    subscriber
}

#[tokio::test(flavor = "local")]
async fn a_message_that_takes_too_long_to_match_is_refused() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut subscriber = with_many_patterns(&served).await;
    served.advance_clock_on_read(Duration::from_millis(20));
    peer.request(&format!("PUBLISH {}7x lost", "c".repeat(20_000))).await;
    let error = peer.skip_until("\r\n").await;
    assert!(error.starts_with("-ERR matching the channel"), "{error}");
    peer.ask("PUBLISH 7x next", ":1\r\n").await;
    subscriber.expect(request("pmessage *7x 7x next")).await;
}

#[tokio::test(flavor = "local")]
async fn subscribers_are_disconnected_if_the_events_of_a_request_take_too_long() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.ask("CONFIG SET notify-keyspace-events KA", "+OK\r\n").await;
    let mut subscriber = with_many_patterns(&served).await;
    served.advance_clock_on_read(Duration::from_millis(20));
    peer.ask(&format!("MSET{}", " k v".repeat(1000)), "+OK\r\n").await;
    subscriber.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn blocked_clients_that_take_long_to_serve_are_served_in_order_in_several_turns() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut workers = Vec::new();
    for count in 1..=15 {
        let mut worker = served.connect().await;
        worker.request("BLPOP jobs 0").await;
        until(|| served.replica.frontend.blocked.len() == count).await;
        workers.push(worker);
    }
    let (socket, mut connection) = served.connect_in_memory();
    let (mut pusher, jobs) = (Peer(socket), 'a'..='o');
    let line: String = jobs.clone().flat_map(|job| [' ', job]).collect();
    pusher.request(&format!("RPUSH jobs{line}")).await;
    served.advance_clock_on_read(Duration::from_millis(100));
    assert!(poll!(&mut connection).is_pending());
    served.advance_clock_on_read(Duration::ZERO);
    assert!((1..15).contains(&served.replica.frontend.blocked.len()));
    for (worker, job) in workers.iter_mut().zip(jobs) {
        worker.expect(request(&format!("jobs {job}"))).await;
    }
    peer.ask("EXISTS jobs", ":0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn no_request_begins_while_a_sign_of_life_is_requested() {
    let served = serve(cluster()).await;
    let (mut peer, pulse) = (Peer(served.spawn_in_memory()), &served.replica.services.pulse);
    pulse.set_awake(true);
    assert!(!pulse.is_stuck(served.replica.clock().boot()));
    peer.request("PING").await;
    tokio::task::yield_now().await;
    assert_eq!(served.replica.counters.commands_processed.get(), 0);
    assert!(pin!(pulse.beat::<()>()).now_or_never().is_none());
    peer.expect("+PONG\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn slow_writes_make_a_snapshot_due_and_slow_reads_do_not() {
    let script = eval("return redis.call('sunionstore', 'to', 'from')");
    for write in [request("SUNIONSTORE to from"), script] {
        let (served, mut peer) = serve_peer(cluster()).await;
        peer.ask("SADD from member", ":1\r\n").await;
        // Each command takes at least a millisecond.
        let mut run = async |request: &[u8]| {
            for _ in 0..50 {
                served.advance_clock_on_read(Duration::from_millis(1));
                peer.send(request.repeat(100)).await;
                peer.expect(":1\r\n".repeat(100)).await;
                served.advance_clock_on_read(Duration::ZERO);
                served.renew().await;
                peer.ask("CONFIG RESETSTAT", "+OK\r\n").await;
            }
            served.replica.report().snapshot_due_at
        };
        assert_eq!(run(request("SCARD from").as_ref()).await, None);
        let due_at = run(write.as_ref()).await;
        assert!(due_at.is_some());
        assert_eq!(run(request("SCARD from").as_ref()).await, due_at);
    }
}
