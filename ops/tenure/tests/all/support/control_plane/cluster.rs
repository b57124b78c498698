//! Cluster as its clients know it: addresses, password and authority.

use std::fs;
use std::io::Read;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use futures::stream::{self, StreamExt, TryStreamExt};
use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::cluster::ClusterClientBuilder;
use redis::cluster_async::ClusterConnection;
use redis::{AsyncConnectionConfig, RedisResult, TlsCertificates, cmd, pipe};
use serde::{Deserialize, Serialize};
use tenure_admin::ClusterChange;
use tenure_identity::{Certificate, client_config};

use crate::support::wait::{TIMEOUT, until};

/// Timeout of attempts that are repeated: those to connect, and the requests of a cluster client.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of requests in a batch. Several batches are in flight at a time.
pub(crate) const BATCH: usize = 100;
const BATCHES: usize = 8;

/// Addresses and credentials of a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Cluster {
    pub(crate) addresses: Vec<SocketAddr>,
    /// URL for clients that know nothing of clusters.
    pub(crate) stable_url: String,
    pub(crate) password: String,
    /// CA certificates that its clients trust, in PEM format.
    pub(crate) ca_pem: String,
}

impl Cluster {
    pub(crate) fn new(made: &ClusterChange, password: String) -> Self {
        let replicas = made.shards.iter().flat_map(|shard| &shard.replicas);
        Self {
            addresses: replicas.map(|replica| replica.address.parse().unwrap()).collect(),
            stable_url: {
                let url = made.cluster.url.as_deref().unwrap();
                url.replace("://", &format!("://default:{password}@"))
            },
            password,
            ca_pem: made.cluster.ca_pem.clone().unwrap(),
        }
    }

    /// Returns a client that discovers the shards by itself, starting from the known addresses.
    pub(crate) async fn client(&self) -> ClusterConnection {
        let urls: Vec<_> = self.addresses.iter().map(|address| self.url(*address)).collect();
        let builder = ClusterClientBuilder::new(urls)
            .certs(self.certificates())
            .response_timeout(ATTEMPT_TIMEOUT)
            .connection_timeout(ATTEMPT_TIMEOUT);
        let client = builder.build().unwrap();
        until("a client finds the cluster", async || {
            client.get_async_connection().await.ok()
        })
        .await
    }

    /// Saves the data to a file, by `redis-cli --rdb` at the stable address.
    pub(crate) fn export(&self, file: &Path) {
        let output = self
            .command(&self.stable_url, &file.with_extension("pem"))
            .arg("--rdb")
            .arg(file)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Runs redis-cli at the stable port of a host, with its files in `folder`. Returns its output.
    pub(crate) fn redis_cli(&self, host: &str, arguments: &[&str], folder: &Path) -> String {
        let url = self.stable_url.replace("@localhost", &format!("@{host}"));
        let output = self
            .command(&url, &folder.join("ca.pem"))
            .args(arguments)
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn command(&self, url: &str, ca: &Path) -> Command {
        fs::write(ca, &self.ca_pem).unwrap();
        let mut command = Command::new("redis-cli");
        command.args(["-u", url, "--cacert"]).arg(ca);
        command
    }

    /// Returns the address in its URL.
    pub(crate) fn url_address(&self) -> SocketAddr {
        address_of(&self.stable_url)
    }

    /// Waits until its URL accepts a connection.
    pub(crate) async fn at_url(&self) -> MultiplexedConnection {
        let connect = async || self.connection_to(self.url_address()).await.ok();
        until("the URL answers", connect).await
    }

    /// Connects to the URL, and returns all that arrives until the connection is closed.
    pub(crate) fn refusal_at_url(&self) -> String {
        let config = client_config(&Certificate::all_in(&self.ca_pem).unwrap()).unwrap();
        let tls = rustls::ClientConnection::new(config, self.url_address().ip().into()).unwrap();
        let (socket, mut said) = (TcpStream::connect(self.url_address()).unwrap(), String::new());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        rustls::StreamOwned::new(tls, socket).read_to_string(&mut said).unwrap();
        said
    }

    /// Connects to one node.
    pub(crate) async fn connection_to(&self, address: SocketAddr) -> RedisResult<MultiplexedConnection> {
        self.connection_as("default", &self.password, address).await
    }

    /// Connects to one node as any user.
    pub(crate) async fn connection_as(
        &self,
        user: &str,
        password: &str,
        address: SocketAddr,
    ) -> RedisResult<MultiplexedConnection> {
        let client =
            redis::Client::build_with_tls(format!("rediss://{user}:{password}@{address}"), self.certificates())?;
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(ATTEMPT_TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        client.get_multiplexed_async_connection_with_config(&config).await
    }

    /// Whether all its addresses refuse connections.
    pub(crate) async fn is_closed(&self) -> bool {
        let tries = self.addresses.iter().map(|address| is_closed(*address));
        futures::future::join_all(tries)
            .await
            .into_iter()
            .all(|is_closed| is_closed)
    }

    fn url(&self, address: SocketAddr) -> String {
        format!("rediss://default:{}@{address}", self.password)
    }

    fn certificates(&self) -> TlsCertificates {
        TlsCertificates {
            client_tls: None,
            root_cert: Some(self.ca_pem.clone().into_bytes()),
        }
    }
}

/// Returns the address on loopback with the port of a cluster's URL.
pub(crate) fn address_of(url: &str) -> SocketAddr {
    let (_, port) = url.trim_end_matches("/0").rsplit_once(':').unwrap();
    SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()))
}

/// Whether an address refuses connections.
pub(crate) async fn is_closed(address: SocketAddr) -> bool {
    tokio::net::TcpStream::connect(address).await.is_err()
}

/// Writes batches of keys. The value of a key depends on its name, and each batch is in one slot.
pub(crate) async fn write_keys(client: &ClusterConnection, batches: std::ops::Range<usize>) {
    let write = |batch: usize| {
        let mut client = client.clone();
        async move {
            let mut request = pipe();
            for number in 0..BATCH {
                request.set(key(batch, number), value(batch, number)).ignore();
            }
            request.query_async::<()>(&mut client).await
        }
    };
    let writes = stream::iter(batches).map(write).buffer_unordered(BATCHES);
    let written = tokio::time::timeout(TIMEOUT, writes.try_collect::<Vec<()>>()).await;
    written.expect("writes end").unwrap();
}

/// Checks that keys have the values that were written.
pub(crate) async fn check_keys<C>(client: &C, batches: impl IntoIterator<Item = usize>)
where
    C: ConnectionLike + Clone,
{
    let read = |batch: usize| {
        let mut client = client.clone();
        async move {
            let mut request = pipe();
            (0..BATCH).for_each(|number| _ = request.get(key(batch, number)));
            let found: Vec<Option<String>> = request.query_async(&mut client).await?;
            let written = (0..BATCH).map(|number| Some(value(batch, number)));
            assert!(written.eq(found), "batch {batch} is not what was written");
            RedisResult::Ok(())
        }
    };
    let reads = stream::iter(batches).map(read).buffer_unordered(BATCHES);
    let read = tokio::time::timeout(TIMEOUT, reads.try_collect::<Vec<()>>()).await;
    read.expect("reads end").unwrap();
}

/// Whether the server responds and has none of these keys.
pub(crate) async fn lacks_keys<C>(client: &C, batches: impl IntoIterator<Item = usize>) -> bool
where
    C: ConnectionLike + Clone,
{
    for batch in batches {
        let mut request = pipe();
        (0..BATCH).for_each(|number| _ = request.get(key(batch, number)));
        let found: RedisResult<Vec<Option<String>>> = request.query_async(&mut client.clone()).await;
        if !found.is_ok_and(|found| found.iter().all(Option::is_none)) {
            return false;
        }
    }
    true
}

/// Connects to a replica for reads.
pub(crate) async fn read_only(cluster: &Cluster, address: SocketAddr) -> MultiplexedConnection {
    until("a replica accepts READONLY", async || {
        let mut connection = cluster.connection_to(address).await.ok()?;
        cmd("READONLY").query_async::<()>(&mut connection).await.ok()?;
        Some(connection)
    })
    .await
}

/// Returns the slot of a batch.
pub(crate) fn slot(batch: usize) -> u16 {
    tenure_engine::key_slot(key(batch, 0).as_bytes()).get()
}

fn key(batch: usize, number: usize) -> String {
    format!("{{batch {batch}}} {number}")
}

fn value(batch: usize, number: usize) -> String {
    format!("value {number} of {batch}")
}
