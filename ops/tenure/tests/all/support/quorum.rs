//! Quorum of real processes, with a proxy between its clients and every node.

pub(crate) mod owner;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tempfile::TempDir;
use tenure_devcluster::{LogNodes, LogNodesOptions};
use tenure_log::Log;
use tenure_log_node::transport::Transport;
use tenure_log_node::{ClientOptions, QuorumLog};
use tenure_log_storage::QuorumId;
use tenure_proxies::{Direction, Flow, Proxy};
use tenure_types::{Incarnation, LeaseLength, NodeId};
use tokio::sync::Mutex as AsyncMutex;

use super::log_client::{node_addresses, transport};
use super::wait::{TIMEOUT, until};

/// Maximum lease of the quorums in tests. Some tests wait for it in real time.
pub(crate) const LEASE_MAX_MILLIS: u32 = 1000;

/// Timeout of a client's calls.
pub(crate) const CALL_DEADLINE: Duration = Duration::from_secs(3);

/// Runs a test on a runtime with one thread.
pub(crate) fn block_on<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(test)
}

/// Running quorum.
pub(crate) struct Quorum {
    pub(crate) nodes: AsyncMutex<LogNodes>,
    proxies: Arc<BTreeMap<NodeId, Proxy>>,
    /// Task that ends the current disturbance. It is aborted when the next one begins.
    disturbing: Mutex<Option<tokio::task::JoinHandle<()>>>,
    transport: Transport,
    folder: TempDir,
}

impl Quorum {
    /// Starts three nodes, and waits until they serve.
    pub(crate) async fn start(adjust: impl FnOnce(&mut LogNodesOptions)) -> Self {
        let folder = TempDir::new().unwrap();
        let mut options = LogNodesOptions::new(env!("CARGO_BIN_EXE_tenure"), folder.path());
        options.lease_max = LeaseLength::from_millis(LEASE_MAX_MILLIS);
        options.segment_bytes = Some(1 << 20);
        adjust(&mut options);
        let nodes = LogNodes::start(options).await.unwrap();
        let mut proxies = BTreeMap::new();
        for (node, address) in nodes.addresses() {
            proxies.insert(node, Proxy::start(address).await.unwrap());
        }
        let credentials = nodes.authority().control_plane().unwrap();
        Self {
            nodes: AsyncMutex::new(nodes),
            proxies: Arc::new(proxies),
            disturbing: Mutex::new(None),
            transport: transport(credentials),
            folder,
        }
    }

    /// Returns the quorum's id and the incarnation of a member, as in the bootstrap file.
    pub(crate) fn bootstrapped(&self, node: NodeId) -> (QuorumId, Incarnation) {
        let file = std::fs::read_to_string(self.folder.path().join("bootstrap.toml")).unwrap();
        let file: toml::Table = file.parse().unwrap();
        let quorum = file["quorum"].as_str().unwrap().parse().unwrap();
        let members = file["members"].as_array().unwrap();
        let named = |member: &&toml::Value| member["node"].as_integer() == Some(i64::try_from(node.get()).unwrap());
        let incarnation = members.iter().find(named).unwrap()["incarnation"].as_str().unwrap();
        let incarnation = u64::from_str_radix(incarnation, 16).unwrap();
        (quorum, Incarnation::new(incarnation).unwrap())
    }

    /// Returns a client that knows all initial nodes of the quorum.
    pub(crate) fn client(&self) -> Arc<dyn Log> {
        let nodes = self.proxies.iter().map(|(node, proxy)| (*node, proxy.address()));
        self.client_at(nodes, true)
    }

    /// Returns a client that uses only these nodes.
    pub(crate) fn client_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Arc<dyn Log> {
        let address = |id| (id, self.proxies[&id].address());
        self.client_at(nodes.into_iter().map(address), false)
    }

    /// Returns a client that initially knows these nodes.
    pub(crate) fn client_at(
        &self,
        nodes: impl IntoIterator<Item = (NodeId, SocketAddr)>,
        learns_nodes: bool,
    ) -> Arc<dyn Log> {
        let peers = node_addresses(nodes);
        let options = ClientOptions {
            call_deadline: CALL_DEADLINE,
            learns_nodes,
            ..ClientOptions::default()
        };
        let runtime = tokio::runtime::Handle::current();
        Arc::new(QuorumLog::new(self.transport.clone(), peers, options, &runtime).unwrap())
    }

    /// Applies a flow to all traffic between clients and nodes in one direction, for this duration.
    pub(crate) fn disturb(&self, direction: Direction, flow: Flow, duration: Duration) {
        self.proxies.values().for_each(|proxy| proxy.set(direction, flow));
        let proxies = Arc::clone(&self.proxies);
        let ends = tokio::spawn(async move {
            tokio::time::sleep(duration + duration / 4).await;
            proxies.values().for_each(Proxy::heal);
        });
        if let Some(earlier) = self.disturbing.lock().unwrap().replace(ends) {
            earlier.abort();
        }
    }

    /// Resets every connection of clients, including those that are being established: waits until each node has
    /// refused a connection, or until no client tries to connect.
    pub(crate) async fn reset_client_connections(&self) {
        let refusals = self.proxies.values().map(|proxy| {
            proxy.refuse();
            let before = proxy.seen().refused;
            proxy.until(move |seen| seen.refused > before)
        });
        let refusals = futures::future::join_all(refusals);
        for proxy in self.proxies.values() {
            proxy.cut().await;
        }
        let _ = tokio::time::timeout(Duration::from_secs(1), refusals).await;
        self.proxies.values().for_each(Proxy::admit);
    }

    /// Kills the leader of group 0, waits for another one, and restarts the killed node.
    pub(crate) async fn kill_leader(&self, log: &dyn Log) -> NodeId {
        let leader = leader(log, |_| true).await;
        let mut nodes = self.nodes.lock().await;
        nodes.kill(leader).await.unwrap();
        self::leader(log, |other| other != leader).await;
        nodes.restart(leader).await.unwrap();
        leader
    }
}

/// Waits until group 0 has a leader that `wanted` accepts.
pub(crate) async fn leader(log: &dyn Log, wanted: impl Fn(NodeId) -> bool) -> NodeId {
    until("group 0 has a leader", async || {
        let leader = log.status().await.ok()?.groups.first()?.leader;
        leader.filter(|leader| wanted(*leader))
    })
    .await
}

/// Returns one of the three initial nodes that does not lead group 0.
pub(crate) async fn follower(log: &dyn Log) -> NodeId {
    let leader = leader(log, |_| true).await;
    (1..=3).map(NodeId::new).find(|node| *node != leader).unwrap()
}

/// Waits until a node has failed, and checks that its output has this text.
pub(crate) async fn ends_with_message(quorum: &Quorum, node: NodeId, what: &str) {
    let nodes = quorum.nodes.lock().await;
    let process = nodes.process(node).unwrap();
    assert!(!process.wait_ended(TIMEOUT).await.unwrap().success());
    let message = std::fs::read_to_string(process.output()).unwrap();
    assert!(message.contains(what), "{message}");
}
