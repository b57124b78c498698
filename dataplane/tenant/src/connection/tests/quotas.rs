//! Quotas of connections and rates. The clock of the buckets moves only when a test advances it, and waits take real time.

use std::time::Duration;

use futures::future::join_all;
use tenure_engine::command::Flags;
use tenure_types::{Quota, TenantLoad};
use tokio::net::TcpStream;

use crate::layout::ClusterLayout;
use crate::session::Registered;
use crate::testing::{Peer, Served, cluster, encode, eval, request, serve, serve_peer, until};

fn with(quota: Quota, max: u64) -> ClusterLayout {
    let mut cluster = cluster();
    *cluster.tenant_spec.quota_mut(quota) = max;
    cluster
}

fn throttled(served: &Served) -> u64 {
    served.replica.tallies.throttled.get()
}

/// Serves a tenant whose requests would have to wait for a minute.
async fn far_above() -> Served {
    let served = serve(with(Quota::Requests, 10)).await;
    let now = served.replica.clock().boot();
    served.replica.services.budget.quotas.requests.take(610, now);
    served
}

async fn line(peer: &mut Peer<TcpStream>) -> String {
    peer.skip_until("\r\n").await
}

#[tokio::test(flavor = "local")]
async fn requests_above_the_rate_wait_and_get_their_replies_in_order() {
    let (served, mut peer) = serve_peer(with(Quota::Requests, 100)).await;
    peer.send(request("INCR a").repeat(105)).await;
    peer.expect(String::from_iter((1..=105).map(|count| format!(":{count}\r\n"))))
        .await;
    assert_eq!(throttled(&served), 5);
    served.clock.advance(Duration::from_secs(1));
    peer.ask("GET a", "$3\r\n105\r\n").await;
    assert_eq!(throttled(&served), 5);
}

#[tokio::test(flavor = "local")]
async fn a_request_whose_turn_is_too_far_away_is_refused_with_the_quota_and_its_use() {
    let served = far_above().await;
    let mut peer = served.connect().await;
    served.clock.advance(Duration::from_secs(1));
    let refused = "-THROTTLED the tenant has 20 requests per second, and its quota requests_per_second_max is 10: the request would have waited for 59.1 s, nothing was executed\r\n";
    peer.ask("SET a 1", refused).await;
    assert_eq!(served.replica.report().keys, 0);
}

/// Otherwise the commands after a refused MULTI would run one by one, and those after a refused SELECT in another database.
#[tokio::test(flavor = "local")]
async fn every_command_waits_and_only_those_on_data_are_refused() {
    let served = far_above().await;
    let commands = crate::commands::table().all();
    let answer = async |command: &Registered| {
        let mut peer = served.connect().await;
        peer.request(command.name().as_str()).await;
        (command.name().to_string(), line(&mut peer).await.contains("THROTTLED"))
    };
    // Without arguments most fail. These would not answer with a line.
    let commands = Vec::from_iter(commands.iter().filter(|command| command.name().as_str() != "sync"));
    let answers = join_all(commands.iter().map(|command| answer(command))).await;
    assert_eq!(throttled(&served), commands.len() as u64);
    for (command, (name, is_refused)) in commands.iter().zip(answers) {
        let flags = command.spec().flags;
        if flags.may_write() || flags.has(Flags::RUNS_QUEUE) || matches!(command, Registered::Engine(_)) {
            assert!(is_refused, "{name}");
        }
        let changes_session = [
            "multi", "discard", "watch", "select", "auth", "hello", "client", "reset", "readonly",
        ];
        assert!(!(is_refused && changes_session.contains(&&*name)), "{name}");
    }
}

#[tokio::test(flavor = "local")]
async fn a_refused_command_aborts_its_transaction() {
    let (served, mut peer) = serve_peer(with(Quota::Requests, 10)).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("SET a 1", "+QUEUED\r\n").await;
    let quotas = &served.replica.services.budget.quotas;
    quotas.requests.take(600, served.replica.clock().boot());
    peer.request("SET b 1").await;
    assert!(line(&mut peer).await.starts_with("-THROTTLED"));
    quotas.set(cluster().tenant_spec, served.replica.clock().boot());
    served.clock.advance(Duration::from_millis(1));
    peer.request("EXEC").await;
    assert!(line(&mut peer).await.starts_with("-EXECABORT"));
    assert_eq!(served.replica.report().keys, 0);
}

#[tokio::test(flavor = "local")]
async fn writes_count_with_what_they_write_to_the_log_and_reads_go_on() {
    let (served, mut peer) = serve_peer(with(Quota::LogBytes, 10 << 10)).await;
    let write = |bytes| eval(&format!("redis.call('set', 'a', string.rep('x', {bytes}))"));
    peer.send([write(11 << 10), write(50 << 10)].concat()).await;
    peer.expect("$-1\r\n$-1\r\n").await;
    assert_eq!(throttled(&served), 1);
    peer.ask("STRLEN a", ":51200\r\n").await;
    peer.send(["MULTI", "DEL a"].map(request).concat()).await;
    peer.expect("+OK\r\n+QUEUED\r\n").await;
    assert_eq!(throttled(&served), 1);
    peer.request("EXEC").await;
    let refused = line(&mut peer).await;
    assert!(
        refused.contains("and its quota log_bytes_per_second_max is 10 KiB"),
        "{refused}"
    );
    peer.ask("EXISTS a", ":1\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn writes_that_wait_get_their_turns_one_after_the_other() {
    let served = serve(with(Quota::LogBytes, 10_000)).await;
    let write = async |_| {
        let mut peer = served.connect().await;
        peer.request(&format!("SET a {}", "x".repeat(4000))).await;
        line(&mut peer).await == "+OK\r\n"
    };
    // Three have the bytes of this second, and two those of the next.
    let written = join_all((0..20).map(write)).await;
    assert_eq!(written.into_iter().filter(|is_written| *is_written).count(), 5);
}

#[tokio::test(flavor = "local")]
async fn a_client_that_has_to_leave_completes_its_pipeline_without_waits() {
    let (served, mut peer) = serve_peer(with(Quota::Requests, 10_000)).await;
    peer.ask("PING", "+PONG\r\n").await;
    let now = served.replica.clock().boot();
    served.replica.services.budget.quotas.requests.take(15_000, now);
    served.newest_client().departure.set(crate::client::Departure::Leaving);
    // Each would wait for half a second.
    peer.send(request("EXISTS a").repeat(1000)).await;
    let replies = tokio::time::timeout(Duration::from_secs(60), peer.expect(":0\r\n".repeat(1000)));
    replies.await.unwrap();
}

#[tokio::test(flavor = "local")]
async fn strangers_neither_use_a_quota_nor_learn_it_and_links_of_replicas_do_not_count() {
    let mut cluster = with(Quota::Connections, 1);
    cluster.tenant_spec.requests_per_second_max = 2;
    cluster.users = crate::layout::Users::of_default(Some([7; 32]));
    let (served, mut first) = serve_peer(cluster.clone()).await;
    first.ask("T.LOGIN", "+OK\r\n").await;
    let mut second = served.connect().await;
    for _ in 0..5 {
        second.ask("PING", "-NOAUTH Authentication required.\r\n").await;
    }
    let refused =
        "-ERR max number of clients reached: the tenant has 1 connection, and its quota connections_max is 1\r\n";
    second.ask("T.LOGIN", refused).await;
    second.expect_end().await;
    first.ask("PING", "+PONG\r\n").await;
    assert_eq!(throttled(&served), 0);

    let mut link = served.connect().await;
    let secret = crate::testing::relay_secret(&cluster, served.replica.stream());
    link.send(encode(&[&b"PUBSUB"[..], b"RELAY", &secret, b"x"])).await;
    link.expect("*1\r\n$5\r\nrelay\r\n").await;
    drop(first);
    until(|| served.replica.frontend.clients.len() == 1).await;
    served.connect().await.ask("T.LOGIN", "+OK\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_new_primary_accepts_the_clients_that_the_old_one_has_reported_last() {
    let served = serve(with(Quota::Connections, 1)).await;
    let of_old = TenantLoad {
        tenant: 1,
        connections: 1,
        requests_per_second: 0,
        log_bytes_per_second: 0,
    };
    let quotas = &served.replica.services.budget.quotas;
    quotas.set_elsewhere(vec![of_old], served.replica.clock().boot());
    served.connect().await.ask("PING", "+PONG\r\n").await;
}

#[test]
fn loads_on_other_nodes_count_except_for_clients_that_follow_a_primary() {
    let now = tenure_types::BootTime::from_nanos(0);
    let [own, neighbour] = [(); 2].map(|()| std::sync::Arc::<crate::quota::TenantQuotas>::default());
    let mut spec = with(Quota::Connections, 3).tenant_spec;
    spec.requests_per_second_max = 100;
    own.set(spec, now);
    neighbour.set(spec, now);
    let load = |connections, requests_per_second| TenantLoad {
        tenant: 1,
        connections,
        requests_per_second,
        log_bytes_per_second: 0,
    };
    own.set_elsewhere(vec![load(1, 100), load(1, 20)], now);
    let counts = [&own, &neighbour].map(|quotas| {
        let requests = std::iter::from_fn(|| {
            quotas
                .requests
                .wait(now)
                .is_none()
                .then(|| quotas.requests.take(1, now))
        });
        let connections = |follows| Vec::from_iter(std::iter::from_fn(|| quotas.connect(follows).ok())).len();
        (requests.count(), connections(false), connections(true))
    });
    assert_eq!(counts, [(40, 1, 3), (100, 3, 3)]);
}
