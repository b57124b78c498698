//! Usage that connections count.

use sha2::{Digest, Sha256};

use crate::layout::ClusterLayout;
use crate::testing::{Served, cluster, eval, request, serve_peer, until};

/// Returns the numbers of requests, of bytes in and of bytes out.
fn metered(served: &Served) -> [u64; 3] {
    let meter = &served.replica.services.meter;
    [meter.requests.get(), meter.input_bytes.get(), meter.output_bytes.get()]
}

#[tokio::test(flavor = "local")]
async fn a_client_counts_from_its_login_on_and_cannot_reset_that() {
    let users = crate::layout::Users::of_default(Some(Sha256::digest("secret").into()));
    let (served, mut stranger) = serve_peer(ClusterLayout { users, ..cluster() }).await;
    stranger.ask("GET a", "-NOAUTH Authentication required.\r\n").await;
    assert_eq!(metered(&served), [0; 3]);
    let (mut peer, requests) = (served.connect().await, ["AUTH secret", "SET a 1", "CONFIG RESETSTAT"]);
    for words in requests {
        peer.ask(words, "+OK\r\n").await;
    }
    assert_eq!(metered(&served), [3, requests.map(request).concat().len() as u64, 15]);
}

#[tokio::test(flavor = "local")]
async fn a_reset_does_not_make_a_client_a_stranger() {
    let users = crate::layout::Users::of_default(Some(Sha256::digest("secret").into()));
    let (served, mut peer) = serve_peer(ClusterLayout { users, ..cluster() }).await;
    let pipeline = ["AUTH secret", "SET a 1", "RESET"].map(request).concat();
    let replies = "+OK\r\n+OK\r\n+RESET\r\n";
    peer.send(&pipeline).await;
    peer.expect(replies).await;
    assert_eq!(metered(&served), [3, pipeline.len() as u64, replies.len() as u64]);
}

#[tokio::test(flavor = "local")]
async fn a_request_counts_once_whatever_it_runs_and_however_long_it_waits() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let mut blocked = served.connect().await;
    blocked.request("BLPOP list 0").await;
    until(|| served.replica.frontend.blocked_clients() == 1).await;
    peer.send(eval("redis.call('PING') return redis.call('RPUSH', 'list', 'x')"))
        .await;
    peer.expect(":1\r\n").await;
    blocked.skip_until("x\r\n").await;
    assert_eq!(metered(&served)[0], 2);
}

#[tokio::test(flavor = "local")]
async fn log_bytes_are_those_of_the_changes() {
    let (served, mut peer) = serve_peer(cluster()).await;
    let set = format!("SET a {} NX", "x".repeat(10_000));
    peer.ask(&set, "+OK\r\n").await;
    peer.ask(&set, "$-1\r\n").await;
    let bytes = served.replica.services.meter.log_bytes.get();
    assert!((10_000..10_050).contains(&bytes), "{bytes}");
}
