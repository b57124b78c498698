//! Held replies, and requests that wait for the log.

use std::rc::Rc;

use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_ownership::{Standing, Ticket};

use crate::client::{Client, End};
use crate::layout::ClusterLayout;
use crate::testing::plugins::FakePlugin;
use crate::testing::{LEASE, Peer, Served, cluster, request, serve, serve_on_credit, serve_peer, until};
use crate::worker::sweep_replica;

/// Waits until a client has a held reply.
async fn until_held(served: &Served) {
    until(|| served.held_clients() > 0).await;
}

#[tokio::test(flavor = "local")]
async fn a_write_is_answered_after_its_commit() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("SET a b").await;
    until_held(&served).await;
    assert_eq!(served.replica.counters.output_bytes.get(), 0);
    assert_eq!(served.newest_client().info.borrow().output_bytes, 5);
    served.release();
    peer.expect("+OK\r\n").await;
    until(|| served.newest_client().held_since.get().is_none()).await;
}

#[tokio::test(flavor = "local")]
async fn an_independent_reply_waits_for_held_replies_before_it() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.send([request("GET x"), request("SET a b"), request("GET x"), request("FOO")].concat())
        .await;
    peer.expect("$-1\r\n").await;
    until_held(&served).await;
    assert_eq!(served.replica.counters.output_bytes.get(), 5);
    served.release();
    peer.expect("+OK\r\n$-1\r\n-ERR unknown command 'FOO', with args beginning with: \r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_read_of_an_uncommitted_write_is_held() {
    let served = serve(cluster()).await;
    let (mut writer, mut reader) = (served.connect().await, served.connect().await);
    served.hold();
    writer.request("SET a b").await;
    until_held(&served).await;
    reader.ask("GET x", "$-1\r\n").await;
    reader.request("GET a").await;
    until(|| served.newest_client().held_since.get().is_some()).await;
    assert_eq!(served.replica.counters.output_bytes.get(), 5);
    served.release();
    writer.expect("+OK\r\n").await;
    reader.expect("$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn one_wake_up_is_requested_for_each_ticket() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    for round in 1..=5 {
        peer.request("SET a b").await;
        until(|| served.replica.counters.commands_processed.get() == round).await;
        until_held(&served).await;
    }
    assert_eq!(served.replica.pending_wake_ups(), 1);
    served.release();
    peer.expect("+OK\r\n".repeat(5)).await;
}

#[tokio::test(flavor = "local")]
async fn held_replies_of_a_closed_connection_are_never_sent() {
    let served = serve(cluster()).await;
    for reason in [End::RepliesOverdue, End::ShardBroke, End::Killed] {
        let mut peer = served.connect().await;
        served.hold();
        peer.request("SET a b").await;
        until_held(&served).await;
        served.newest_client().end(reason);
        peer.expect_end().await;
        served.release();
        until(|| served.replica.frontend.clients.len() == 0).await;
    }
}

/// Stops the verdicts of the log, and writes until no further write is executed.
async fn fall_behind(served: &Served) {
    // Each value fits into one record.
    let value = vec![b'v'; SLICE_BYTES_MAX - 100];
    let write = || {
        let mut turn = served.replica.begin_turn();
        turn.image()
            .write(tenure_engine::Effect::Set {
                key: b"k",
                value: &value,
                expires_at: None,
            })
            .unwrap();
        turn.open_ticket()
    };
    fill_appends(served, write).await;
    while served.replica.begin_turn().backlog(true).is_none() {
        write();
    }
}

/// Stops the verdicts of the log, and fills it with appends, so that later writes stay in the turn. `write` leaves
/// effects in a turn.
async fn fill_appends(served: &Served, write: impl Fn() -> Ticket) {
    served.hold();
    for _ in 0..4 {
        let ticket = write();
        until(|| served.replica.begin_turn().open_ticket() > ticket).await;
    }
}

#[tokio::test(flavor = "local")]
async fn requests_that_wait_for_the_log_fail_at_the_end_of_the_lease() {
    let (served, mut peer) = serve_peer(cluster()).await;
    fall_behind(&served).await;
    peer.request("SET a b").await;
    until_held(&served).await;
    sweep_replica(&served.replica, LEASE * 2);
    served.clock.advance(LEASE);
    sweep_replica(&served.replica, LEASE * 2);
    peer.expect("-CLUSTERDOWN The shard cannot reach its log, nothing was executed\r\n")
        .await;
    // The connection continues when the log does.
    served.release();
    served.renew().await;
    peer.ask("GET a", "$-1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn requests_wait_for_the_log_no_longer_than_held_replies() {
    let (served, mut peer) = serve_peer(cluster()).await;
    fall_behind(&served).await;
    peer.request("SET a b").await;
    until_held(&served).await;
    served.clock.advance(LEASE / 2);
    sweep_replica(&served.replica, LEASE / 2);
    assert_eq!(served.newest_client().must_end(), None);
    served.clock.advance(LEASE / 4);
    sweep_replica(&served.replica, LEASE / 2);
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn reads_continue_while_writes_wait_for_the_log() {
    let served = serve(cluster()).await;
    let (mut writer, mut reader) = (served.connect().await, served.connect().await);
    fall_behind(&served).await;
    writer.request("SET a b").await;
    until_held(&served).await;
    reader.ask("GET a", "$-1\r\n").await;
    reader.ask("PING", "+PONG\r\n").await;
    served.release();
    writer.expect("+OK\r\n").await;
}

/// Leaves a small effect in a turn.
fn tick(served: &Served) -> Ticket {
    let mut turn = served.replica.begin_turn();
    turn.image().write(tenure_engine::Effect::Tick).unwrap();
    turn.open_ticket()
}

/// Waits until this number of clients waits for the log.
async fn until_waiting(served: &Served, clients: usize) {
    let waits = |client: &&Rc<Client>| client.held_since.get().is_some();
    until(|| served.clients().iter().filter(waits).count() == clients).await;
}

#[tokio::test(flavor = "local")]
async fn without_credit_writes_wait_for_a_verdict_and_reads_continue() {
    let plugins = vec![FakePlugin::new("t2", "1.0.0").layout()];
    let served = serve_on_credit(ClusterLayout { plugins, ..cluster() }, 64 << 10).await;
    let (mut first, mut second, mut third, mut reader) = (
        served.connect().await,
        served.connect().await,
        served.connect().await,
        served.connect().await,
    );
    served.hold();
    let takes_all = request(&format!("SET a {}", "v".repeat(60 << 10)));
    first.send([takes_all, request("SET c v")].concat()).await;
    until_waiting(&served, 1).await;
    second.request("SET b v").await;
    until_waiting(&served, 2).await;
    assert_eq!(served.replica.counters.commands_processed.get(), 1);
    // The command only reads, but other keys may have to be evicted for it.
    third.request("T2.NEED").await;
    until_waiting(&served, 3).await;
    reader.ask("GET b", "$-1\r\n").await;
    reader.ask("T2.READ b", "$-1\r\n").await;
    served.release();
    first.expect("+OK\r\n+OK\r\n").await;
    second.expect("+OK\r\n").await;
    third.expect("+1.0.0\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn while_writes_wait_for_credit_only_a_part_of_a_large_request_is_read() {
    let served = serve_on_credit(cluster(), 64 << 10).await;
    let (mut first, mut second) = (served.connect().await, served.connect().await);
    served.hold();
    first.request(&format!("SET a {}", "v".repeat(60 << 10))).await;
    until_waiting(&served, 1).await;
    let sending = tokio::task::spawn_local(async move {
        second.request(&format!("SET b {}", "v".repeat(6 << 20))).await;
        second
    });
    until_waiting(&served, 2).await;
    let read = served.newest_client().info.borrow().input_bytes;
    assert!(read < 2 << 20, "the rest isn't read yet: {read}");
    served.release();
    first.expect("+OK\r\n").await;
    sending.await.unwrap().expect("+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn reads_continue_while_a_large_write_waits_to_be_sent() {
    let plugins = vec![FakePlugin::new("t2", "1.0.0").layout()];
    let served = serve(ClusterLayout { plugins, ..cluster() }).await;
    let (mut writer, mut reader) = (served.connect().await, served.connect().await);
    fill_appends(&served, || tick(&served)).await;
    writer.request(&format!("SET a {}", "v".repeat(12 << 20))).await;
    until_waiting(&served, 1).await;
    reader.ask("GET b", "$-1\r\n").await;
    reader.ask("PING", "+PONG\r\n").await;
    reader.ask("T2.READ b", "$-1\r\n").await;
    reader.ask("MULTI", "+OK\r\n").await;
    reader.ask("GET b", "+QUEUED\r\n").await;
    reader.ask("T2.READ b", "+QUEUED\r\n").await;
    reader.ask("EXEC", "*2\r\n$-1\r\n$-1\r\n").await;
    served.release();
    writer.expect("+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn writes_continue_once_a_full_turn_is_closed() {
    let served = serve(cluster()).await;
    let (mut first, mut second) = (served.connect().await, served.connect().await);
    fill_appends(&served, || tick(&served)).await;
    first.request(&format!("SET a {}", "v".repeat(2 << 20))).await;
    until_waiting(&served, 1).await;
    second.request("SET b v").await;
    until_waiting(&served, 2).await;
    let processed = served.replica.counters.commands_processed.get();
    // The ticks get their verdicts, later appends never do.
    served.lose_appends();
    served.release();
    until(|| served.replica.counters.commands_processed.get() > processed).await;
}

#[tokio::test(flavor = "local")]
async fn a_wake_up_is_requested_for_each_full_turn() {
    let served = serve(cluster()).await;
    let (theirs, mut connection) = served.connect_in_memory();
    let mut peer = Peer(theirs);
    peer.request("SET a b").await;
    let value = vec![b'v'; 1 << 20];
    served.hold();
    for asked in 1..=2 {
        // The previous turn is closed and has no verdict.
        until(|| served.replica.begin_turn().image().effects_bytes() == 0).await;
        served
            .replica
            .begin_turn()
            .image()
            .write(tenure_engine::Effect::Set {
                key: b"k",
                value: &value,
                expires_at: None,
            })
            .unwrap();
        assert!(futures::poll!(&mut connection).is_pending());
        assert_eq!(served.replica.pending_wake_ups(), asked);
    }
}

#[tokio::test(flavor = "local")]
async fn behind_a_large_write_other_writes_run_until_the_turn_is_full() {
    let served = serve(cluster()).await;
    let (mut first, mut second, mut third, mut small) = (
        served.connect().await,
        served.connect().await,
        served.connect().await,
        served.connect().await,
    );
    served.hold();
    // More slices than appends can be in flight.
    let set = |key: &str| format!("SET {key} {}", "v".repeat(6 << 20));
    let begun = served.replica.begin_turn().open_ticket();
    first.request(&set("a")).await;
    until(|| served.replica.begin_turn().open_ticket() > begun).await;
    // This write fills the turn.
    second.request(&set("b")).await;
    until_waiting(&served, 2).await;
    let large = set("c");
    let sending = tokio::task::spawn_local(async move {
        third.request(&large).await;
        third
    });
    until_waiting(&served, 3).await;
    let clients = served.clients();
    let read = clients.iter().map(|client| client.info.borrow().input_bytes).max();
    assert!(read < Some(2 << 20), "the rest isn't read yet: {read:?}");
    small.ask("EXISTS c", ":0\r\n").await;
    small.ask("PING", "+PONG\r\n").await;
    small.request("SET d v").await;
    until_waiting(&served, 4).await;
    served.release();
    let mut third = sending.await.unwrap();
    for peer in [&mut first, &mut second, &mut third, &mut small] {
        peer.expect("+OK\r\n").await;
    }
    for (key, length) in [("a", 6_291_456), ("b", 6_291_456), ("c", 6_291_456), ("d", 1)] {
        small.ask(&format!("STRLEN {key}"), &format!(":{length}\r\n")).await;
    }
}

#[tokio::test(flavor = "local")]
async fn held_since_is_the_time_of_the_first_held_reply() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    let asked_at = served.replica.clock().boot();
    peer.request("SET a b").await;
    until_held(&served).await;
    served.clock.advance(LEASE / 2);
    peer.request("SET a c").await;
    until(|| served.replica.counters.commands_processed.get() == 2).await;
    assert_eq!(served.newest_client().held_since.get(), Some(asked_at));
}

#[tokio::test(flavor = "local")]
async fn after_the_lease_nothing_is_executed_and_earlier_writes_are_answered() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("SET a b").await;
    until_held(&served).await;
    served.clock.advance(LEASE);
    assert_eq!(served.replica.standing(), Standing::Lapsed);
    peer.request("GET a").await;
    until(|| served.replica.counters.commands_processed.get() == 2).await;
    served.release();
    peer.expect("+OK\r\n-CLUSTERDOWN The shard cannot reach its log, nothing was executed\r\n")
        .await;
}

#[tokio::test(flavor = "local")]
async fn a_limited_number_of_requests_is_read_behind_a_held_reply() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    peer.request("SET a b").await;
    until_held(&served).await;
    let requests = 400;
    let big = request("T.BIG 1024").repeat(requests);
    peer.send(big).await;
    let client = served.newest_client();
    until(|| client.info.borrow().output_bytes >= crate::client::OUTPUT_BYTES_AHEAD).await;
    let processed = served.replica.counters.commands_processed.get();
    client.wake();
    tokio::task::yield_now().await;
    assert_eq!(served.replica.counters.commands_processed.get(), processed);
    served.release();
    let reply = format!("$1024\r\n{}\r\n", "x".repeat(1024));
    peer.expect(format!("+OK\r\n{}", reply.repeat(requests))).await;
}

#[tokio::test(flavor = "local")]
async fn writers_wait_until_the_log_has_caught_up() {
    let (served, mut peer) = serve_peer(cluster()).await;
    served.hold();
    let value = "v".repeat(100 << 10);
    let requests = 30;
    let sets: Vec<u8> = request(&format!("SET a {value}")).repeat(requests);
    let sending = tokio::task::spawn_local(async move {
        peer.send(sets).await;
        peer
    });
    // Some requests have to wait: four appends can be in flight, and the size of the open turn is limited.
    until(|| served.replica.pending_wake_ups() >= 2).await;
    assert!(served.replica.counters.commands_processed.get() < 30);
    served.release();
    let mut peer = sending.await.unwrap();
    peer.expect("+OK\r\n".repeat(requests)).await;
}
