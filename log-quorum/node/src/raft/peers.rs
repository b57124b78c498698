//! Connections of one group to its other members, and their round-trip times.
//! Each member has two connections, so that entries don't delay votes, heartbeats and confirmations. Both outlive terms and timeouts,
//! and followers keep them open, too: an election and the first commit after it need no handshake.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{join, join_all};
use openraft::async_runtime::watch::WatchReceiver as _;
use tenure_log_storage::QuorumId;
use tenure_types::NodeId;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

use super::network::RAFT_MESSAGE_BYTES_MAX;
use crate::bootstrap::hello;
use crate::generated::raft_client::RaftClient;
use crate::group::GroupRaft;
use crate::transport::{Traffic, Transport};

/// Interval between probes of the members: while all of them answer, and otherwise.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Connections to the other members. Clones share them.
#[derive(Clone)]
pub(crate) struct Peers {
    transport: Transport,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Clients by node and address.
    clients: BTreeMap<(u64, String), Option<Clients>>,
    round_trips: BTreeMap<NodeId, Duration>,
}

/// Clients for the two connections to one member.
#[derive(Clone)]
pub(crate) struct Clients {
    /// Client for small messages.
    pub urgent: RaftClient<Channel>,
    /// Client for entries and group snapshots.
    pub bulk: RaftClient<Channel>,
}

impl Peers {
    /// Creates the set without connections.
    pub(crate) fn new(transport: Transport) -> Self {
        let state = Arc::default();
        Self { transport, state }
    }

    /// Returns the clients for a node, or `None` if its address is invalid.
    pub(crate) fn clients(&self, node: u64, address: &str) -> Option<Clients> {
        let connect = || {
            let urgent = self.connect(Traffic::Urgent, node, address)?;
            let bulk = self.connect(Traffic::BulkWrites, node, address)?;
            Some(Clients { urgent, bulk })
        };
        let key = (node, address.to_owned());
        self.lock().clients.entry(key).or_insert_with(connect).clone()
    }

    /// Returns the round-trip time to each member that has answered its last probe.
    pub(crate) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        self.lock().round_trips.clone()
    }

    /// Keeps the connections to all members open, closes those to other nodes, and measures the round trips. Never returns.
    pub(crate) async fn probe_all(self, raft: GroupRaft, quorum: QuorumId) {
        loop {
            let members = Arc::clone(&raft.server_metrics().borrow_watched().membership_config);
            let others = members.nodes().filter(|(node, _)| *node != raft.node_id());
            let others = Vec::from_iter(others.map(|(node, voter)| (*node, voter.address.clone())));
            self.lock().clients.retain(|member, _| others.contains(member));
            let probed = join_all(others.iter().map(|(node, address)| self.probe(quorum, *node, address))).await;
            // A node that has not joined yet knows no members.
            let is_complete = !probed.is_empty() && !probed.contains(&None);
            self.lock().round_trips = probed.into_iter().flatten().collect();
            sleep(if is_complete { PROBE_INTERVAL } else { RETRY_INTERVAL }).await;
        }
    }

    /// Uses both connections to a member. Returns the shorter of two round trips, because the first may include a handshake.
    async fn probe(&self, quorum: QuorumId, node: u64, address: &str) -> Option<(NodeId, Duration)> {
        let Clients { urgent, bulk } = self.clients(node, address)?;
        let round_trip = || {
            let (sent_at, asking) = (Instant::now(), hello(quorum, urgent.clone()));
            async move { asking.await.map(|_| sent_at.elapsed()) }
        };
        let (first, _) = join(round_trip(), hello(quorum, bulk)).await;
        Some((NodeId::new(node), first?.min(round_trip().await?)))
    }

    fn connect(&self, traffic: Traffic, node: u64, address: &str) -> Option<RaftClient<Channel>> {
        let channel = self.transport.channel_for(traffic, NodeId::new(node), address);
        let channel = channel.inspect_err(|error| tracing::error!(node, %error, "the voter has an invalid address"));
        let client = RaftClient::new(channel.ok()?).max_decoding_message_size(RAFT_MESSAGE_BYTES_MAX);
        Some(client.max_encoding_message_size(RAFT_MESSAGE_BYTES_MAX))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
