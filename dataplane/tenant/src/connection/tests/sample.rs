//! MEMORY SAMPLE, as `tenure cluster advise` uses it.

use tenure_engine::{AccessKind, Image, SampleBatch, SampleRate};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::testing::{Peer, cluster, eval, serve_peer, until};

async fn take(peer: &mut Peer<TcpStream>) -> Vec<u8> {
    peer.ask("MEMORY SAMPLE 1", "$").await;
    let mut bytes = vec![0; peer.skip_until("\r\n").await.trim_end().parse().unwrap()];
    peer.0.read_exact(&mut bytes).await.unwrap();
    peer.expect("\r\n").await;
    bytes
}

#[tokio::test(flavor = "local")]
async fn a_sample_has_the_commands_of_clients_and_scripts_but_no_name_or_value() {
    let (served, mut application) = serve_peer(cluster()).await;
    let mut sampler = served.connect().await;
    take(&mut sampler).await;
    application.ask("SET secret secret", "+OK\r\n").await;
    application.send(eval("return redis.call('GET', 'secret')")).await;
    application.expect("$6\r\nsecret\r\n").await;
    let bytes = take(&mut sampler).await;
    assert!(!bytes.windows(4).any(|part| part == b"secr"));
    let [write, hit] = SampleBatch::decode(&bytes).unwrap().accesses[..] else {
        panic!("an access is missing");
    };
    assert_eq!(
        (write.kind, hit.kind, write.key),
        (AccessKind::Write, AccessKind::Hit, hit.key)
    );
}

#[tokio::test(flavor = "local")]
async fn a_sample_belongs_to_one_connection_and_ends_with_it() {
    let (served, mut other) = serve_peer(cluster()).await;
    other
        .ask("MEMORY SAMPLE 3", "-ERR the rate must be a power of two\r\n")
        .await;
    let mut sampler = served.connect().await;
    take(&mut sampler).await;
    until(|| served.replica.frontend.clients.memory_bytes() > Image::SAMPLE_BYTES_MAX).await;
    other.ask("MEMORY SAMPLE 1", "-SAMPLING client ").await;
    other.skip_until("is sampling this shard already\r\n").await;
    other.ask("GET a", "$-1\r\n").await;
    drop(sampler);
    until(|| served.replica.sampling_client.get().is_none()).await;
    other.ask("GET a", "$-1\r\n").await;
    let left = served.replica.begin_turn().image().take_sample(SampleRate::ALL, false);
    assert_eq!(left, SampleBatch::default());
}
