//! Forwarded clients before planned changes, and behind a node that stops or is silent. The tests play the forwarding node.

use tenure_ownership::Standing;
use tenure_types::{Epoch, NodeId};
use tokio::net::TcpStream;

use super::handover::{on_two_nodes, order_handover, until_read};
use crate::client::{End, LOGIN_TIMEOUT};
use crate::forwarded::{ACCEPTED, ALIVE, Forwarded, HEARTBEAT_INTERVAL, MOVING, STOPPING};
use crate::testing::{Peer, Served, header, serve, serve_peer, until};
use crate::worker::sweep_replica;

const ON: &str = "CLIENT MAINT_NOTIFICATIONS ON";
const REDIS_PY: &str = "CLIENT SETINFO LIB-NAME redis-py";
const TESTED: &str = "CLIENT SETINFO LIB-VER 8.2.1";

/// Handshake of a client that gets MOVING.
const TOLD: &[&str] = &[ON, REDIS_PY, TESTED];

/// End of MOVING: the seconds and the stable address.
const TO_URL: &str = ":5\r\n$14\r\n192.0.2.1:7600\r\n";

/// Connects like a forwarding node: for a client, or for heartbeats.
async fn open(served: &Served, has_client: bool) -> Peer<TcpStream> {
    served.trust();
    let forwarded = Forwarded {
        client: "192.0.2.7:50000".parse().unwrap(),
        to: "192.0.2.1:7600".parse().unwrap(),
        purpose: crate::forwarded::Purpose::Primary,
    };
    let mut peer = served.connect().await;
    peer.send(header(served.replica.stream(), has_client.then_some(forwarded)))
        .await;
    peer
}

/// Returns a forwarded client that has sent these requests in RESP3.
async fn client(served: &Served, requests: &[&str]) -> Peer<TcpStream> {
    let mut peer = open(served, true).await;
    peer.expect([ACCEPTED]).await;
    introduce(&mut peer, requests).await;
    peer
}

async fn introduce(peer: &mut Peer<TcpStream>, requests: &[&str]) {
    for request in ["HELLO 3"].iter().chain(requests).chain(&["ECHO done"]) {
        peer.request(request).await;
    }
    peer.skip_until("done\r\n").await;
}

/// Reads the start of a notification: its name and its number.
async fn expect_notification(peer: &mut Peer<TcpStream>, len: usize, name: &str) {
    peer.expect(format!(">{len}\r\n${}\r\n{name}\r\n:", name.len())).await;
    peer.skip_until("\r\n").await;
}

async fn expect_moving(peer: &mut Peer<TcpStream>, rest: &str) {
    expect_notification(peer, 4, "MOVING").await;
    peer.expect(rest).await;
}

async fn complete_handover(served: &Served) {
    until(|| served.replica.standing() == Standing::Replica).await;
    served.fence_for(NodeId::new(9), Epoch::new(1)).await;
}

#[tokio::test(flavor = "local")]
async fn a_client_is_served_after_moving_while_new_ones_wait() {
    let served = serve(on_two_nodes()).await;
    let (mut told, mut heartbeats) = (client(&served, TOLD).await, open(&served, false).await);
    order_handover(&served);
    expect_moving(&mut told, TO_URL).await;
    told.ask("INCR a", ":1\r\n").await;
    heartbeats.expect([MOVING]).await;
    open(&served, true).await.expect_end().await;
    complete_handover(&served).await;
    told.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_is_leaving_gets_invalidations_as_long_as_it_is_served() {
    let served = serve(on_two_nodes()).await;
    let mut peer = client(&served, &["CLIENT TRACKING ON", "GET a", "WATCH b"]).await;
    served.newest_client().end(End::Leaving);
    served.connect().await.ask("SET a 1", "+OK\r\n").await;
    peer.ask("UNWATCH", ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n+OK\r\n")
        .await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_transaction_that_outlasts_the_handover_fails_on_its_own_connection() {
    let served = serve(on_two_nodes()).await;
    let (ok, queued) = ("+OK\r\n", "+QUEUED\r\n");
    let refused =
        "-EXECABORT A planned change has ended WATCH, and this command has not run. Start again with WATCH\r\n";
    let cases: [(&[&str], &[_]); 6] = [
        (
            &["WATCH a"],
            &[
                ("PING", "+PONG\r\n"),
                ("MULTI", ok),
                ("INCR a", queued),
                ("EXEC", "_\r\n"),
            ],
        ),
        (&["WATCH a"], &[("GET a", refused)]),
        (&["WATCH a"], &[("UNWATCH", ok)]),
        (&["MULTI"], &[("INCR a", queued), ("EXEC", "")]),
        (&["MULTI"], &[("DISCARD", ok)]),
        (&["WATCH a", "MULTI"], &[]),
    ];
    let mut peers = Vec::new();
    for (before, _) in cases {
        let mut peer = client(&served, &[]).await;
        for request in before {
            peer.ask(request, ok).await;
        }
        peers.push(peer);
    }
    order_handover(&served);
    complete_handover(&served).await;
    for (peer, (_, after)) in peers.iter_mut().zip(cases) {
        for (request, reply) in after {
            peer.ask(request, reply).await;
        }
        peer.expect_end().await;
    }
    assert_eq!(served.replica.report().keys, 0);
}

#[tokio::test(flavor = "local")]
async fn a_client_that_stays_for_its_transaction_loses_its_cache() {
    let served = serve(on_two_nodes()).await;
    let mut peer = client(&served, &["CLIENT TRACKING ON", "WATCH a"]).await;
    served.stop();
    peer.expect(">2\r\n$10\r\ninvalidate\r\n_\r\n").await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("EXEC", "_\r\n").await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_client_that_is_leaving_gets_its_last_replies_together() {
    let served = serve(on_two_nodes()).await;
    let mut peer = client(&served, &["WATCH a"]).await;
    let leaving = served.newest_client();
    let sent_bytes = leaving.output_bytes.get();
    leaving.end(End::Leaving);
    served.hold();
    peer.send("UNWATCH\r\nINCR a\r\n").await;
    until(|| served.replica.pending_wake_ups() == 1).await;
    assert_eq!(leaving.output_bytes.get(), sent_bytes);
    served.release();
    peer.expect("+OK\r\n:1\r\n").await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn only_tested_libraries_get_moving() {
    let served = serve(on_two_nodes()).await;
    let without_address = "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none";
    let cases: [(&[&str], _); 11] = [
        (&[ON], None),
        (&[ON, "CLIENT SETINFO LIB-NAME node-redis", TESTED], None),
        (&[ON, "CLIENT SETINFO LIB-NAME redis-pyx", TESTED], None),
        (&[ON, REDIS_PY], None),
        (&[ON, REDIS_PY, "CLIENT SETINFO LIB-VER 8.20.0"], None),
        (&[REDIS_PY, TESTED], None),
        (&[ON, REDIS_PY, TESTED, "HELLO 2"], None),
        (TOLD, Some(TO_URL)),
        (&[ON, "CLIENT SETINFO LIB-NAME redis-py(rq_v2)", TESTED], Some(TO_URL)),
        (&[ON, REDIS_PY, TESTED, "SELECT 1", "SUBSCRIBE c"], Some(TO_URL)),
        (&[without_address, REDIS_PY, TESTED], Some(":1\r\n_\r\n")),
    ];
    let mut peers = Vec::new();
    for (requests, _) in cases {
        peers.push(client(&served, requests).await);
    }
    order_handover(&served);
    for (peer, (_, moving)) in peers.iter_mut().zip(cases) {
        match moving {
            Some(rest) => expect_moving(peer, rest).await,
            None => peer.expect_end().await,
        }
    }
}

/// redis-py sends its next request on an open connection, also after MOVING. The old primary could not answer it.
#[tokio::test(flavor = "local")]
async fn an_idle_connection_is_closed_after_moving_and_before_the_handover() {
    let served = serve(on_two_nodes()).await;
    let (mut idle, mut busy) = (client(&served, TOLD).await, client(&served, &["WATCH a"]).await);
    order_handover(&served);
    expect_moving(&mut idle, TO_URL).await;
    // Requests of the other client delay the handover.
    while served.clients()[0].must_end().is_none() {
        busy.ask("PING", "+PONG\r\n").await;
    }
    assert_eq!(served.clients()[0].must_end(), Some(End::Leaving));
    idle.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_wait_ends_with_null_only_if_it_has_a_timeout_and_its_client_got_moving() {
    let served = serve(on_two_nodes()).await;
    let (mut timed, mut endless) = (client(&served, TOLD).await, client(&served, TOLD).await);
    let mut untold = client(&served, &[]).await;
    until_read(&served, &mut timed, "BRPOP jobs 1000").await;
    until_read(&served, &mut endless, "BRPOP jobs 0").await;
    until_read(&served, &mut untold, "BRPOP jobs 1000").await;
    order_handover(&served);
    expect_moving(&mut timed, TO_URL).await;
    timed.expect("_\r\n").await;
    expect_moving(&mut endless, TO_URL).await;
    endless.expect_end().await;
    untold.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_client_at_the_own_port_stays_and_is_told_when_the_handover_begins_and_ends() {
    let (served, mut direct) = serve_peer(on_two_nodes()).await;
    introduce(&mut direct, &[ON]).await;
    order_handover(&served);
    expect_notification(&mut direct, 3, "FAILING_OVER").await;
    direct.expect(":5\r\n").await;
    complete_handover(&served).await;
    expect_notification(&mut direct, 2, "FAILED_OVER").await;
    direct.ask("GET a", "-MOVED ").await;
}

#[tokio::test(flavor = "local")]
async fn clients_behind_a_stopping_node_are_closed_between_requests_and_lose_no_reply() {
    let served = serve(on_two_nodes()).await;
    let (mut in_transaction, mut worker) = (client(&served, &["WATCH a"]).await, client(&served, &[]).await);
    let (mut idle, mut direct) = (client(&served, &[]).await, served.connect().await);
    until_read(&served, &mut worker, "BRPOP jobs 0").await;
    served.hold();
    until_read(&served, &mut direct, "RPUSH jobs 1").await;
    let mut heartbeats = open(&served, false).await;
    heartbeats.send([STOPPING]).await;
    idle.expect_end().await;
    served.release();
    in_transaction.ask("MULTI", "+OK\r\n").await;
    in_transaction.ask("INCR a", "+QUEUED\r\n").await;
    in_transaction.ask("EXEC", "*1\r\n:1\r\n").await;
    in_transaction.expect_end().await;
    worker.expect("*2\r\n$4\r\njobs\r\n$1\r\n1\r\n").await;
    worker.expect_end().await;
    // More than the buffers of the sockets take. A closed socket would answer with a reset.
    worker.send(vec![b'x'; 16 << 20]).await;
    direct.ask("PING", ":1\r\n+PONG\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn clients_stay_behind_a_node_that_is_no_longer_drained() {
    let served = serve(on_two_nodes()).await;
    let (mut before, mut heartbeats) = (client(&served, &[]).await, open(&served, false).await);
    heartbeats.send([STOPPING, ALIVE]).await;
    // The client keeps its socket open, so the replica keeps its state of the forwarding node.
    before.expect_end().await;
    client(&served, &["WATCH a"]).await;
    assert_eq!(served.replica.frontend.clients_sent_away(), 1);
}

#[tokio::test(flavor = "local")]
async fn clients_behind_a_silent_node_are_closed_and_get_no_job() {
    let served = serve(on_two_nodes()).await;
    let (mut worker, mut heartbeats) = (client(&served, &[]).await, open(&served, false).await);
    until_read(&served, &mut worker, "BRPOP jobs 0").await;
    let mut beats = tokio::time::interval(HEARTBEAT_INTERVAL);
    for _ in 0..8 {
        beats.tick().await;
        heartbeats.send([ALIVE]).await;
    }
    assert_eq!(served.replica.frontend.blocked.len(), 1, "heartbeats keep the clients");
    worker.expect_end().await;
    let mut direct = served.connect().await;
    direct.ask("RPUSH jobs 1", ":1\r\n").await;
    direct.ask("LLEN jobs", ":1\r\n").await;
    assert_eq!(served.replica.tallies.clients_behind_silent_nodes.get(), 1);
}

#[tokio::test(flavor = "local")]
async fn a_forwarded_client_that_never_begins_its_login_is_closed_without_moving() {
    let mut cluster = on_two_nodes();
    cluster.users = crate::layout::Users::of_default(Some([7; 32]));
    let served = serve(cluster).await;
    let mut silent = open(&served, true).await;
    silent.expect([ACCEPTED]).await;
    until(|| served.replica.frontend.clients.len() == 1).await;
    for _ in 0..3 {
        served.clock.advance(LOGIN_TIMEOUT / 2);
        sweep_replica(&served.replica, LOGIN_TIMEOUT);
        tokio::task::yield_now().await;
    }
    silent.expect_end().await;
}
