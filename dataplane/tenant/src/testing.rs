//! Layouts, clients, a log with faults, and plugins. For the tests of this package and of the node.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(missing_docs, reason = "only tests use these")]

mod faulty_log;
pub mod plugins;
#[cfg(test)]
mod served;

use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
pub use tenure_identity::crypto_provider;
use tenure_types::{ClusterSpec, GroupId, NodeId, StreamId, TenantId, TenantSpec};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub use self::faulty_log::{FaultyLog, Twist};
#[cfg(test)]
pub(crate) use self::served::*;
use crate::forwarded::{Forwarded, ForwarderId, Header, PeerKey};
use crate::layout::{ClusterLayout, ReplicaLayout, ServerCertificate, ShardLayout, SlotRange};

pub const STUCK_AFTER: Duration = crate::leases::STUCK_AFTER;
pub const SUBSCRIBE_TIMEOUT: Duration = crate::relay::SUBSCRIBE_TIMEOUT;

/// Timeout of each wait.
const DEADLINE: Duration = Duration::from_secs(20);

/// Address of shards on other nodes. Never contacted.
pub const ELSEWHERE: &str = "127.0.0.1:7001";

/// Returns a compiler of scripts. Tests of the program `tenure` have the one with a process of its own.
pub fn compiler() -> Arc<dyn tenure_scripts::Compiler> {
    Arc::new(tenure_scripts::CompileInProcess)
}

/// Returns a cluster with one shard and without a password.
pub fn cluster() -> ClusterLayout {
    ClusterLayout {
        name: "c".to_owned(),
        tenant: TenantId::new(1),
        tenant_name: "demo".to_owned(),
        tenant_spec: TenantSpec::default(),
        seed: 1,
        users: crate::layout::Users::of_default(None),
        spec: ClusterSpec::default(),
        tls: None,
        shards: vec![shard("0001", 1, 0, 16_383)],
        plugins: Vec::new(),
        lower_memory_bytes: None,
        resharding: None,
        retired: Vec::new(),
    }
}

/// Like [`cluster`], with changed settings.
pub fn cluster_with(change: impl FnOnce(&mut ClusterSpec)) -> ClusterLayout {
    let mut cluster = cluster();
    change(&mut cluster.spec);
    cluster
}

/// Returns a cluster with two shards. The second one is on another node.
pub fn two_shards() -> ClusterLayout {
    let shards = vec![shard("0001", 1, 0, 8_191), shard("0002", 2, 8_192, 16_383)];
    ClusterLayout { shards, ..cluster() }
}

fn shard(name: &str, node: u64, first: u16, last: u16) -> ShardLayout {
    let stream = StreamId::new(GroupId::new(1), u32::try_from(node).unwrap());
    let node = NodeId::new(node);
    ShardLayout {
        name: name.to_owned(),
        stream,
        slots: vec![SlotRange { first, last }],
        primary: node,
        replicas: vec![ReplicaLayout {
            node,
            address: ELSEWHERE.parse().unwrap(),
            shares_port: false,
        }],
        give_up: None,
        begins_with_snapshot: false,
    }
}

/// Waits for a condition.
pub async fn until(what: impl Fn() -> bool) {
    let waiting = async {
        while !what() {
            tokio::task::yield_now().await;
        }
    };
    in_time(waiting).await;
}

/// Fails instead of hanging.
pub(crate) async fn in_time<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, wait)
        .await
        .expect("the test continues in time")
}

/// Client connection.
pub struct Peer<S>(pub S);

impl<S: AsyncRead + AsyncWrite + Unpin> Peer<S> {
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// Sends one request.
    pub async fn request(&mut self, words: &str) {
        self.send(request(words)).await;
    }

    /// Reads exactly these bytes.
    pub async fn expect(&mut self, bytes: impl AsRef<[u8]>) {
        let expected = bytes.as_ref();
        let mut read = Vec::new();
        while read.len() < expected.len() && expected.starts_with(&read) {
            let mut byte = [0; 4096];
            let room = byte.len().min(expected.len() - read.len());
            let count = in_time(self.0.read(&mut byte[..room])).await.unwrap();
            read.extend_from_slice(&byte[..count]);
            if count == 0 {
                break;
            }
        }
        let show = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(300)]).into_owned();
        assert!(read == expected, "read {:?}, not {:?}", show(&read), show(expected));
    }

    /// Reads up to the end of these bytes. Returns all that was read.
    pub async fn skip_until(&mut self, bytes: &str) -> String {
        let mut read = Vec::new();
        while !read.ends_with(bytes.as_bytes()) {
            read.push(in_time(self.0.read_u8()).await.unwrap());
        }
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Makes the first subscription of its kind in RESP2, with a command in lower case.
    pub async fn subscribe(&mut self, command: &str, name: &str) {
        let confirmation = format!(
            "*3\r\n${}\r\n{command}\r\n${}\r\n{name}\r\n:1\r\n",
            command.len(),
            name.len()
        );
        self.ask(&format!("{command} {name}"), &confirmation).await;
    }

    /// Sends one request, and expects this reply.
    pub async fn ask(&mut self, words: &str, reply: &str) {
        self.request(words).await;
        self.expect(reply).await;
    }

    /// Reads until the end of the connection.
    pub async fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        // A reset also ends the connection: the peer left something unread.
        let _ = in_time(self.0.read_to_end(&mut rest)).await;
        rest
    }

    /// Expects the end of the connection, without any data before it.
    pub async fn expect_end(&mut self) {
        let rest = self.rest().await;
        assert!(rest.is_empty(), "{:?}", String::from_utf8_lossy(&rest));
    }
}

/// Encodes words as a request.
pub fn encode<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = bytes::BytesMut::new();
    tenure_resp::encode_request(&Vec::from_iter(words.iter().map(W::as_ref)), &mut bytes);
    bytes.into()
}

/// Encodes words, separated by spaces, as a request.
pub fn request(words: &str) -> Vec<u8> {
    encode(&Vec::from_iter(words.split(' ')))
}

/// Encodes the request to run a script without keys.
pub fn eval(script: &str) -> Vec<u8> {
    encode(&["EVAL", script, "0"])
}

/// Key of all data nodes in tests.
pub const PEER_KEY: PeerKey = PeerKey([7; 32]);

/// Returns the first bytes of a forwarding node: for a client, or for its heartbeats.
pub fn header(stream: StreamId, forwarded: Option<Forwarded>) -> Vec<u8> {
    let forwarder = ForwarderId(1);
    Header {
        forwarded,
        stream,
        forwarder,
        node: NodeId::new(1),
        proof: [0; 32],
    }
    .signed(PEER_KEY)
    .encode()
}

/// Returns the secret that opens a link to a replica of this stream.
pub fn relay_secret(cluster: &ClusterLayout, stream: StreamId) -> [u8; 32] {
    cluster.relay_secret(stream).unwrap()
}

/// Returns the TLS configuration of a port with this certificate.
pub fn server_config(certificate: &ServerCertificate) -> Arc<ServerConfig> {
    crate::tls::server_config(certificate, None, &crate::node::Node::new(Arc::new(drop))).unwrap()
}
