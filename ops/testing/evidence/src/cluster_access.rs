//! Access of clients to the cluster under test: addresses of its replicas, password and CA certificate.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClientBuilder;
use redis::cluster_async::ClusterConnection;
use redis::{AsyncConnectionConfig, RedisResult, TlsCertificates};
use tenure_evidence::clients::Endpoint;
use tenure_probe::RESPONSE_TIMEOUT;
use tenure_types::NodeId;

/// Timeout of connection attempts. Only a paused process takes longer on loopback.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Pauses before retries of redis-rs. Its default starts at 1.3 s, which is longer than a failover.
const RETRY_AFTER_MILLIS_MIN: u64 = 10;
const RETRY_AFTER_MILLIS_MAX: u64 = 100;
const RETRIES: u32 = 100;

/// Access of clients to the cluster under test.
#[derive(Clone)]
pub(crate) struct ClusterAccess {
    pub(crate) replicas: Vec<(NodeId, SocketAddr)>,
    pub(crate) password: String,
    pub(crate) ca_pem: String,
}

impl ClusterAccess {
    /// Connects to a replica, whatever its role.
    async fn connect(&self, address: SocketAddr) -> RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(Some(RESPONSE_TIMEOUT));
        let client = self.client_of(address)?;
        client.get_multiplexed_async_connection_with_config(&config).await
    }

    /// Creates a cluster client, which follows redirections and retries failed commands.
    pub(crate) async fn cluster(&self) -> RedisResult<ClusterConnection> {
        let urls: Vec<_> = self.replicas.iter().map(|(_, address)| self.url(*address)).collect();
        let builder = ClusterClientBuilder::new(urls)
            .certs(self.certificates())
            .connection_timeout(CONNECT_TIMEOUT)
            .response_timeout(RESPONSE_TIMEOUT)
            .retries(RETRIES)
            .min_retry_wait(RETRY_AFTER_MILLIS_MIN)
            // Constant range for all retries: with exponential growth, redis-rs 1.8 overflows after about sixty.
            .retry_wait_formula(RETRY_AFTER_MILLIS_MAX, 1);
        builder.build()?.get_async_connection().await
    }

    /// Returns all replicas, in the form that the clients of histories need.
    pub(crate) fn endpoints(&self) -> Result<Vec<Endpoint>> {
        let endpoint = |(node, address): &(NodeId, SocketAddr)| {
            Ok(Endpoint {
                node: *node,
                address: *address,
                client: self.client_of(*address)?,
            })
        };
        self.replicas.iter().map(endpoint).collect()
    }

    /// Reads a string from a replica, whatever its role. Returns `None` also if the read fails.
    pub(crate) async fn read_at(&self, address: SocketAddr, key: &str) -> Option<String> {
        let mut connection = self.connect(address).await.ok()?;
        redis::cmd("READONLY").query_async::<()>(&mut connection).await.ok()?;
        redis::cmd("GET").arg(key).query_async(&mut connection).await.ok()?
    }

    fn client_of(&self, address: SocketAddr) -> RedisResult<redis::Client> {
        redis::Client::build_with_tls(self.url(address), self.certificates())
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

impl fmt::Debug for ClusterAccess {
    /// Leaves out the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door")
            .field("replicas", &self.replicas)
            .finish_non_exhaustive()
    }
}
