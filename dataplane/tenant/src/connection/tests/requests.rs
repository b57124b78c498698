//! Requests and their replies.

use tenure_engine::Random;

use crate::layout::ClusterLayout;
use crate::testing::{cluster, request, serve, serve_peer, serve_stuck, until};

#[tokio::test(flavor = "local")]
async fn replies_have_the_order_of_their_requests_however_the_input_is_split() {
    let served = serve(cluster()).await;
    let mut sent = Vec::new();
    let mut expected = Vec::new();
    for number in 0..50 {
        sent.extend(request(&format!("SET key-{number} value-{number}")));
        sent.extend(request(&format!("GET key-{number}")));
        let value = format!("value-{number}");
        expected.extend(format!("+OK\r\n${}\r\n{value}\r\n", value.len()).bytes());
    }
    for seed in 0..20 {
        let mut random = Random::new(seed);
        let mut peer = served.connect().await;
        let mut rest = &sent[..];
        while !rest.is_empty() {
            let (piece, behind) = rest.split_at(1 + random.below(rest.len().min(200)));
            peer.send(piece).await;
            tokio::task::yield_now().await;
            rest = behind;
        }
        eprintln!("seed {seed}");
        peer.expect(&expected).await;
    }
}

#[tokio::test(flavor = "local")]
async fn all_requests_are_answered_if_they_exceed_the_limit_of_a_poll() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    let count = super::super::run::REQUESTS_PER_POLL * 3 + 1;
    peer.send(request("GET a").repeat(count)).await;
    peer.expect(b"$-1\r\n".repeat(count)).await;
}

#[tokio::test(flavor = "local")]
async fn a_value_can_be_larger_than_the_buffers() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let value = "v".repeat(3 << 20);
    peer.ask(&format!("SET big {value}"), "+OK\r\n").await;
    peer.ask("GET big", &format!("${}\r\n{value}\r\n", value.len())).await;
    until(|| served.newest_client().info.borrow().output_bytes == 0).await;
}

/// Expected replies are those of redis 7.0.15.
#[tokio::test(flavor = "local")]
async fn invalid_commands_are_answered_as_in_redis() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    let cases = [
        (
            "FOO a",
            "-ERR unknown command 'FOO', with args beginning with: 'a' \r\n",
        ),
        ("GeT a b", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("OBJECT", "-ERR wrong number of arguments for 'object' command\r\n"),
        ("OBJECT FOO x", "-ERR unknown subcommand 'FOO'. Try OBJECT HELP.\r\n"),
    ];
    for (words, reply) in cases {
        peer.ask(words, reply).await;
    }
    peer.send("\r\n").await;
    peer.send("set a b\r\nget a\n").await;
    peer.expect("+OK\r\n$1\r\nb\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn the_partial_reply_of_a_failed_command_is_not_sent() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    peer.ask("T.HALF", "-ERR syntax error\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_protocol_error_ends_the_connection() {
    let served = serve(cluster()).await;
    for (bytes, error) in [
        ("*abc\r\n", "invalid multibulk length"),
        ("*1\r\n$abc\r\n", "invalid bulk length"),
        ("*1\r\nabc\r\n", "expected '$', got 'a'"),
    ] {
        let mut peer = served.connect().await;
        peer.send([&request("GET a"), bytes.as_bytes(), &request("GET a")].concat())
            .await;
        peer.expect(format!("$-1\r\n-ERR Protocol error: {error}\r\n")).await;
        peer.expect_end().await;
    }
}

#[tokio::test(flavor = "local")]
async fn http_requests_end_the_connection() {
    let (served, mut peer) = serve_peer(cluster()).await;
    peer.send("POST / HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n").await;
    peer.expect_end().await;
    let mut peer = served.connect().await;
    peer.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    peer.expect("-ERR wrong number of arguments for 'get' command\r\n")
        .await;
    peer.expect_end().await;
}

#[tokio::test(flavor = "local")]
async fn a_tls_handshake_on_a_plain_port_ends_the_connection() {
    let (_served, mut peer) = serve_peer(cluster()).await;
    peer.send(b"\x16\x03\x01\x00\xa5\x01\x00\x00\xa1\x03\x03abc").await;
    peer.expect_end().await;
}

fn with_password() -> ClusterLayout {
    let users = crate::layout::Users::of_default(Some([1; 32]));
    ClusterLayout { users, ..cluster() }
}

/// Expected replies are those of redis 7.0.15. Some errors are reported before the authentication is checked.
#[tokio::test(flavor = "local")]
async fn commands_require_authentication() {
    let (served, mut peer) = serve_peer(with_password()).await;
    peer.ask("GET a", "-NOAUTH Authentication required.\r\n").await;
    peer.ask("GET", "-ERR wrong number of arguments for 'get' command\r\n")
        .await;
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of: NOAUTH Authentication required.\r\n",
    )
    .await;
    let statistics = &served.replica.statistics;
    assert!(
        statistics.commands(|_| ()).is_empty(),
        "unauthenticated clients aren't counted"
    );
    peer.ask("T.LOGIN", "+OK\r\n").await;
    peer.ask("GET a", "$-1\r\n").await;
    peer.ask("RESET", "+RESET\r\n").await;
    peer.ask("GET a", "-NOAUTH Authentication required.\r\n").await;
}

#[tokio::test(flavor = "local")]
async fn a_loading_shard_refuses_commands_on_data() {
    let served = serve_stuck(cluster()).await;
    let mut peer = served.connect().await;
    let loading = "-LOADING Tenure is loading the dataset from the log\r\n";
    peer.ask("GET a", loading).await;
    peer.ask("T.BIG 1", loading).await;
    peer.ask("MULTI", "+OK\r\n").await;
    peer.ask("GET a", loading).await;
    peer.ask(
        "EXEC",
        "-EXECABORT Transaction discarded because of previous errors.\r\n",
    )
    .await;
}

/// Expected replies are those of redis 7.0.15.
#[tokio::test(flavor = "local")]
async fn replies_that_are_turned_off_are_not_sent() {
    let served = serve(cluster()).await;
    for (words, replies) in [
        ("CLIENT REPLY off;GET a;FOO;CLIENT REPLY on;GET a", "+OK\r\n$-1\r\n"),
        ("CLIENT REPLY skip;GET a;T.BIG 1", "$1\r\nx\r\n"),
        ("CLIENT REPLY skip;CLIENT REPLY skip;GET a;T.BIG 1", "$1\r\nx\r\n"),
        ("CLIENT REPLY skip;CLIENT REPLY on;T.BIG 1", "+OK\r\n$1\r\nx\r\n"),
        ("CLIENT REPLY skip;FOO;T.BIG 1", "$1\r\nx\r\n"),
    ] {
        let mut peer = served.connect().await;
        let requests: Vec<u8> = words.split(';').flat_map(request).collect();
        peer.send(requests).await;
        peer.request("QUIT").await;
        assert_eq!(
            String::from_utf8(peer.rest().await).unwrap(),
            format!("{replies}+OK\r\n"),
            "{words}"
        );
    }
}
