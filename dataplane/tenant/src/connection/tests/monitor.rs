//! MONITOR: which commands it shows, and its limits.

use tokio::net::TcpStream;

use crate::client::{End, MONITORS_MAX};
use crate::testing::{Peer, Served, cluster, eval, request, serve_peer, until};

async fn monitor(served: &Served) -> Peer<TcpStream> {
    let mut peer = served.connect().await;
    peer.ask("MONITOR", "+OK\r\n").await;
    peer
}

/// Reads a line. Returns it from the number of its database, with `client` for an address.
async fn line(monitor: &mut Peer<TcpStream>) -> String {
    let line = monitor.skip_until("\r\n").await;
    assert!(line.starts_with('+'), "{line}");
    let (database, rest) = line.split_once(" [").unwrap().1.split_once(' ').unwrap();
    let (sender, args) = rest.split_once("] ").unwrap();
    let sender = if sender.starts_with("127.") { "client" } else { sender };
    format!("{database} {sender} {}", args.trim_end())
}

#[tokio::test(flavor = "local")]
async fn a_monitor_sees_each_command_that_runs_once_in_the_order_of_redis_and_no_password() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut monitor = monitor(&served).await;
    let mut popper = served.connect().await;
    popper.request("BLPOP list 0").await;
    until(|| served.replica.frontend.blocked.len() == 1).await;
    let lines = [
        "RPUSH list a",
        "NOPE",
        "GET",
        "AUTH secret",
        "CONFIG SET requirepass secret",
        "SELECT 2",
        "MULTI",
        "INCR a",
        "EXEC",
    ];
    peer.send(lines.map(request).concat()).await;
    peer.send(eval("redis.call('get', 'a')")).await;
    peer.request("ECHO end").await;
    for expected in [
        r#"0 client "BLPOP" "list" "0""#,
        r#"0 client "RPUSH" "list" "a""#,
        r#"0 client "AUTH" "(redacted)""#,
        r#"2 client "SELECT" "2""#,
        r#"2 client "MULTI""#,
        r#"2 client "INCR" "a""#,
        r#"2 client "EXEC""#,
        r#"2 client "EVAL" "redis.call('get', 'a')" "0""#,
        r#"2 lua "get" "a""#,
        r#"2 client "ECHO" "end""#,
    ] {
        assert_eq!(line(&mut monitor).await, expected);
    }
}

#[tokio::test(flavor = "local")]
async fn the_number_of_monitors_is_limited_and_reset_or_a_disconnect_frees_a_place() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut monitors = Vec::new();
    for _ in 0..MONITORS_MAX {
        monitors.push(monitor(&served).await);
    }
    let refusal = "-ERR at most 8 clients can run MONITOR. Close one, or all by CLIENT KILL FLAGS O\r\n";
    peer.ask("MONITOR", refusal).await;
    monitors[0].ask("RESET", "+RESET\r\n").await;
    peer.ask("MONITOR", "+OK\r\n").await;
    peer.ask(
        "SYNC",
        "-ERR SYNC is not allowed with subscriptions or after MONITOR\r\n",
    )
    .await;
    monitors[0].ask("CLIENT KILL FLAGS O", ":8\r\n").await;
    until(|| !served.replica.frontend.clients.has_monitors()).await;
}

#[tokio::test(flavor = "local")]
async fn a_monitor_that_does_not_read_is_closed_and_others_go_on() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let _monitor = monitor(&served).await;
    let client = served.newest_client();
    let keys = format!(" {}", "k".repeat(1000)).repeat(60);
    let mut requests = 0;
    while client.must_end().is_none() {
        peer.ask(&format!("EXISTS{keys}"), ":0\r\n").await;
        requests += 1;
        assert!(requests < 400, "a monitor has more than 24 MB of lines");
    }
    assert_eq!(client.must_end(), Some(End::PushesUnread));
    until(|| served.replica.tallies.slow_subscribers.get() == 1).await;
}
