//! Cluster of real processes without a control plane: a log quorum, data nodes, and clients.

pub(crate) mod load;

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use redis::aio::MultiplexedConnection;
use redis::cluster::{ClusterClient, ClusterClientBuilder};
use redis::cluster_async::ClusterConnection;
use redis::{AsyncConnectionConfig, TlsCertificates};
use tempfile::TempDir;
use tenure_devcluster::{DataNodes, DataNodesOptions, LogNodes, LogNodesOptions};
use tenure_log::{Log, Ownership};
use tenure_log_node::QuorumLog;
use tenure_proxies::Links;
use tenure_types::{ClusterMode, Epoch, Incarnation, NodeId, StreamId};

use super::fixed_cluster::{FixedCluster, FixedShard, PASSWORD};
use super::log_client::log_client;
use super::wait::{TIMEOUT, until, until_true};
use super::{SEGMENT_BYTES, quorum};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout of clients, which outlasts a busy machine.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for one node when all nodes are tried one after the other.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Running cluster.
pub(crate) struct Shards {
    pub(crate) log: LogNodes,
    pub(crate) data: DataNodes,
    /// Proxies between the log nodes, and from the data nodes to them, if the [`Options`] ask for them.
    pub(crate) log_links: Links,
    pub(crate) data_links: Links,
    shards: Vec<FixedShard>,
    folder: TempDir,
}

/// Options of the processes and their cluster.
pub(crate) struct Options {
    pub(crate) log: LogNodesOptions,
    pub(crate) data: DataNodesOptions,
    pub(crate) cluster: FixedCluster,
    /// Whether [`Shards::log_links`] has proxies. Default false.
    pub(crate) log_links: bool,
    /// Whether [`Shards::data_links`] has proxies. Default false.
    pub(crate) data_links: bool,
}

impl Shards {
    /// Starts this many shards on one data node, without replicas.
    pub(crate) async fn start(shards: u16) -> Self {
        Self::start_with(shards, 1, 0).await
    }

    /// Starts one shard without TLS, password and replicas, for a comparison with another server.
    pub(crate) async fn start_plain(mode: ClusterMode) -> Self {
        Self::start_adjusted(1, 1, 0, |options| {
            options.cluster.spec.mode = Some(mode);
            options.cluster.is_plain = true;
        })
        .await
    }

    pub(crate) async fn start_with(shards: u16, data_nodes: u16, replicas: u8) -> Self {
        Self::start_adjusted(shards, data_nodes, replicas, |_| {}).await
    }

    /// Does the same as [`start_with`](Self::start_with), with adjusted options.
    pub(crate) async fn start_adjusted(
        shards: u16,
        data_nodes: u16,
        replicas: u8,
        adjust: impl FnOnce(&mut Options),
    ) -> Self {
        let (binary, folder) = (env!("CARGO_BIN_EXE_tenure"), tempfile::tempdir().unwrap());
        let mut options = Options {
            log: LogNodesOptions::new(binary, folder.path()),
            data: DataNodesOptions::new(binary, folder.path()),
            cluster: FixedCluster::new(shards, replicas),
            log_links: false,
            data_links: false,
        };
        options.log.segment_bytes = Some(SEGMENT_BYTES);
        options.data.count = data_nodes;
        // Without a control plane there is no URL, so clients find the primary as in Redis Cluster.
        options.cluster.spec.mode = Some(ClusterMode::Cluster);
        adjust(&mut options);
        let log = LogNodes::prepare(options.log).await.unwrap();
        let data = DataNodes::prepare(options.data, &log).await.unwrap();
        let mut this = Self {
            shards: options.cluster.install(&data, log.authority()),
            log_links: Links::default(),
            data_links: Links::default(),
            log,
            data,
            folder,
        };
        if options.log_links {
            this.log_links = Links::between(&this.log).await.unwrap();
        }
        if options.data_links {
            this.data_links = Links::to_log(&this.data, &this.log).await.unwrap();
        }
        this.log.launch_all().unwrap();
        this.log.wait_all_ready().await.unwrap();
        options.cluster.create_streams(&this.log).await;
        this.data.launch_all().unwrap();
        this.data.wait_all_ready().await.unwrap();
        this
    }

    /// Returns a client that discovers the shards by itself.
    pub(crate) async fn client(&self) -> ClusterConnection {
        self.client_with(|builder| builder).await
    }

    /// Returns a client that never sends a command twice.
    pub(crate) async fn client_without_retries(&self) -> ClusterConnection {
        self.client_with(|builder| builder.retries(0)).await
    }

    async fn client_with(&self, set: impl Fn(ClusterClientBuilder) -> ClusterClientBuilder) -> ClusterConnection {
        let addresses = self.shards.iter().flat_map(|shard| &shard.replicas);
        let urls: Vec<_> = addresses.map(|(_, address)| self.url(&address.to_string())).collect();
        let builder = ClusterClientBuilder::new(urls)
            .certs(self.certificates())
            .response_timeout(CLIENT_TIMEOUT)
            .connection_timeout(CLIENT_TIMEOUT);
        let client: ClusterClient = set(builder).build().unwrap();
        until("a client connects", async || client.get_async_connection().await.ok()).await
    }

    /// Connects to a replica of the first shard. Replica 0 is its first primary.
    pub(crate) async fn connection_to(&self, replica: usize) -> MultiplexedConnection {
        self.try_connection_to(replica).await.unwrap()
    }

    /// Does the same as [`connection_to`](Self::connection_to), but may fail.
    pub(crate) async fn try_connection_to(&self, replica: usize) -> redis::RedisResult<MultiplexedConnection> {
        self.connection_at(self.shards[0].replicas[replica].1).await
    }

    /// Connects to one address.
    pub(crate) async fn connection_at(&self, address: SocketAddr) -> redis::RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CLIENT_TIMEOUT))
            .set_response_timeout(Some(CLIENT_TIMEOUT));
        let client = self.client_of(address);
        client.get_multiplexed_async_connection_with_config(&config).await
    }

    /// Returns a client for one address.
    pub(crate) fn client_of(&self, address: SocketAddr) -> redis::Client {
        redis::Client::build_with_tls(self.url(&address.to_string()), self.certificates()).unwrap()
    }

    /// Returns the nodes of the first shard, with their addresses for clients.
    pub(crate) fn addresses(&self) -> Vec<(NodeId, SocketAddr)> {
        self.shards[0].replicas.clone()
    }

    /// Returns the address of the first shard on a node.
    pub(crate) fn address_of(&self, node: NodeId) -> SocketAddr {
        let mut replicas = self.addresses().into_iter();
        replicas.find(|(other, _)| *other == node).unwrap().1
    }

    /// Reads a key from a node, which may be a replica. Returns `None` also if the node does not respond.
    pub(crate) async fn read_at(&self, node: NodeId, key: &str) -> Option<String> {
        let mut connection = self.connection_at(self.address_of(node)).await.ok()?;
        redis::cmd("READONLY").query_async::<()>(&mut connection).await.ok()?;
        redis::cmd("GET").arg(key).query_async(&mut connection).await.ok()?
    }

    fn url(&self, address: &str) -> String {
        format!("rediss://default:{}@{address}", PASSWORD.replace(' ', "%20"))
    }

    fn certificates(&self) -> TlsCertificates {
        TlsCertificates {
            client_tls: None,
            root_cert: Some(self.log.authority().certificate_pem().as_bytes().to_vec()),
        }
    }

    /// Returns the leader of the log group.
    pub(crate) async fn log_leader(&self) -> NodeId {
        quorum::leader(&self.log_client() as &dyn Log, |_| true).await
    }

    /// Returns the stream of the first shard.
    pub(crate) fn stream(&self) -> StreamId {
        self.shards[0].stream
    }

    /// Returns the last incarnation of the first shard's image that a data node has logged.
    pub(crate) fn incarnation_of(&self, node: NodeId) -> Incarnation {
        let message = self.node_output(node);
        let (_, incarnation) = message.rsplit_once("incarnation=").unwrap();
        let incarnation = incarnation.split_whitespace().next().unwrap();
        Incarnation::new(u64::from_str_radix(incarnation, 16).unwrap()).unwrap()
    }

    /// Whether the key `k` has this value there.
    pub(crate) async fn reads(&self, connection: &mut MultiplexedConnection, value: &str) -> bool {
        let read: redis::RedisResult<String> = redis::cmd("GET").arg("k").query_async(connection).await;
        read.is_ok_and(|read| read == value)
    }

    /// Returns the epoch and the owner of the first shard.
    pub(crate) async fn owner(&self) -> (Epoch, NodeId) {
        let current = self.ownership(&self.log_client()).await;
        (current.epoch, current.owner.node)
    }

    /// Returns the ownership of the first shard, read with an existing client of the log.
    pub(crate) async fn ownership(&self, log: &dyn Log) -> Ownership {
        let stream = self.stream();
        until("the log names the owner", async || {
            let answer = log.describe(vec![stream]).next().await?;
            answer.outcome.ok()??.description.ownership
        })
        .await
    }

    /// Waits for an epoch after this one. Returns the owner of the first shard.
    pub(crate) async fn owner_after(&self, epoch: Epoch) -> NodeId {
        until("another epoch begins", async || {
            let (current, owner) = self.owner().await;
            (current > epoch).then_some(owner)
        })
        .await
    }

    /// Waits until a node is a replica, and serves reads.
    pub(crate) async fn wait_until_replica(&self, node: NodeId) {
        let address = self.address_of(node);
        until_true("the node is a replica", async || {
            let Ok(mut connection) = self.connection_at(address).await else {
                return false;
            };
            let role: redis::RedisResult<Vec<redis::Value>> = redis::cmd("ROLE").query_async(&mut connection).await;
            let name = role
                .ok()
                .and_then(|role| redis::from_redis_value::<String>(role.first()?.clone()).ok());
            name.as_deref() == Some("slave") && self.read_at(node, "k").await.is_some()
        })
        .await;
    }

    /// Waits until a write is acknowledged. Tries every node of the first shard in turn, without the pauses of normal clients.
    pub(crate) async fn until_a_write_is_acknowledged(&self) {
        let acknowledged = async {
            for replica in (0..self.shards[0].replicas.len()).cycle() {
                let write = async {
                    let mut connection = self.try_connection_to(replica).await?;
                    let set = redis::cmd("SET").arg("probe").arg("v").to_owned();
                    set.query_async::<()>(&mut connection).await
                };
                if let Ok(Ok(())) = tokio::time::timeout(PROBE_TIMEOUT, write).await {
                    return;
                }
                tokio::time::sleep(POLL_INTERVAL / 4).await;
            }
        };
        tokio::time::timeout(TIMEOUT, acknowledged)
            .await
            .expect("writes continue");
    }

    /// Returns a client of the log, in addition to those of the data nodes.
    pub(crate) fn log_client(&self) -> QuorumLog {
        log_client(self.log.authority(), self.log.addresses(), true)
    }

    /// Waits until the first shard reports that it cannot reach its log.
    pub(crate) async fn wait_until_lapsed(&self) {
        let mut connection = self.connection_to(0).await;
        until_true("the lease expires", async || {
            let get = redis::cmd("GET").arg("unused key").to_owned();
            let answer: redis::RedisResult<Option<String>> = get.query_async(&mut connection).await;
            answer.is_err_and(|error| error.code() == Some("CLUSTERDOWN"))
        })
        .await;
    }

    /// Kills all processes. Unlike a power loss, this preserves the page cache.
    pub(crate) async fn kill_everything(&self) {
        let (log, data) = tokio::join!(self.log.kill_all(), self.data.kill_all());
        log.unwrap();
        data.unwrap();
    }

    pub(crate) async fn start_everything(&mut self) {
        self.log.launch_all().unwrap();
        self.data.launch_all().unwrap();
        self.log.wait_all_ready().await.unwrap();
        self.data.wait_all_ready().await.unwrap();
    }

    /// Returns the log output of a data node's last run.
    pub(crate) fn node_output(&self, node: NodeId) -> String {
        std::fs::read_to_string(self.data.process(node).unwrap().output()).unwrap()
    }

    /// Returns the number of epochs that a data node owned in its last run.
    pub(crate) fn epochs_taken(&self, node: NodeId) -> usize {
        self.node_output(node).matches("owning an epoch").count()
    }

    /// Returns the folder of all processes.
    pub(crate) fn folder(&self) -> &std::path::Path {
        self.folder.path()
    }
}
