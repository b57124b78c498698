//! List of the log nodes, and the connections to them.
//! A connection is opened on first use, and again after the transport has found it broken. Nodes that joined after the configuration was
//! written are learned from the others and from the credentials, and removed nodes are tried last. The callers select a node; `learn` asks
//! for the current members.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use tenure_types::NodeId;
use tenure_wire::log_v1 as wire;
use tokio::sync::Notify;
use tonic::transport::Channel;

use crate::generated::log_client::LogClient;
use crate::transport::{Traffic, Transport, TransportError};

/// Maximum size of a message from a node: the largest record, or the answers to many calls.
pub(super) const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Maximum number of nodes that a client remembers. Enough for hundreds of replacements of the whole quorum during one
/// process.
const NODES_MAX: usize = 1024;

/// Address of a log node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    /// Name of the node, as in its certificate.
    pub id: NodeId,
    /// Address as `host:port`.
    pub address: String,
}

/// All known log nodes: first the configured ones in their order, then the learned ones. The index of a node never
/// changes.
#[derive(Debug)]
pub(super) struct Nodes {
    transport: Transport,
    /// Whether learned nodes are added to the configured ones.
    learns: bool,
    known: RwLock<Vec<KnownNode>>,
    /// Notified when there may be unknown nodes.
    change_suspected: Notify,
}

#[derive(Debug, Clone)]
struct KnownNode {
    node: NodeAddress,
    /// Whether the node was removed from the quorum. This is permanent.
    is_removed: bool,
}

/// Node in the list, as seen by a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeEntry {
    /// Name of the node.
    pub(crate) id: NodeId,
    /// Whether the node was removed. Removed nodes are tried last.
    pub(crate) is_removed: bool,
}

impl Nodes {
    pub(super) fn new(transport: Transport, nodes: Vec<NodeAddress>, learns: bool) -> Self {
        let known = nodes.into_iter().map(|node| KnownNode {
            node,
            is_removed: false,
        });
        let nodes = Self {
            transport,
            learns,
            known: RwLock::new(known.collect()),
            change_suspected: Notify::new(),
        };
        nodes.learn_announced();
        nodes
    }

    /// Whether nodes may be learned although none answers.
    pub(super) fn learns_announced(&self) -> bool {
        self.learns && self.transport.credentials().is_some()
    }

    /// Adds the nodes that have announced an address.
    pub(super) fn learn_announced(&self) {
        if self.learns_announced() {
            self.add(self.transport.announced_nodes());
        }
    }

    fn add(&self, nodes: impl IntoIterator<Item = (NodeId, String)>) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        for (id, address) in nodes {
            let is_new = known.iter().all(|known| known.node.id != id);
            if is_new && known.len() < NODES_MAX && id.get() > 0 {
                tracing::info!(node = %id, address, "found a log node that is not in the configuration");
                known.push(KnownNode {
                    node: NodeAddress { id, address },
                    is_removed: false,
                });
            }
        }
    }

    /// Returns all nodes, by index.
    pub(super) fn entries(&self) -> Vec<NodeEntry> {
        let entry = |known: &KnownNode| NodeEntry {
            id: known.node.id,
            is_removed: known.is_removed,
        };
        self.read(|known| known.iter().map(entry).collect())
    }

    /// Returns the indexes in the order in which to try the nodes: members first, starting with `first` and rotating,
    /// then removed nodes.
    pub(super) fn in_rotation(&self, first: usize) -> Vec<usize> {
        let entries = self.entries();
        let count = entries.len();
        let rotation = (0..count).map(|step| first.wrapping_add(step) % count);
        let (removed, members): (Vec<_>, Vec<_>) = rotation.partition(|index| entries[*index].is_removed);
        [members, removed].concat()
    }

    /// Returns the name of a node, or `None` if the index does not exist.
    pub(super) fn id(&self, index: usize) -> Option<NodeId> {
        self.read(|known| known.get(index).map(|known| known.node.id))
    }

    /// Opens a separate connection to a node. Must be called on a runtime.
    pub(super) fn connect(&self, index: usize, traffic: Traffic) -> Result<Channel, ConnectError> {
        let node = self.read(|known| known.get(index).map(|known| known.node.clone()));
        let node = node.ok_or(ConnectError::NoNode)?;
        Ok(self.transport.channel_for(traffic, node.id, &node.address)?)
    }

    /// Updates the list from a response about the members. A node that lags behind does no harm: newer members have
    /// higher ids than it knows, and are not taken for removed ones.
    pub(super) fn learn(&self, response: &wire::StatusResponse) {
        if !self.learns {
            return;
        }
        let members = response.members.iter();
        self.add(members.map(|member| (NodeId::new(member.node), member.address.clone())));
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        for known in known.iter_mut().filter(|known| !known.is_removed) {
            let number = known.node.id.get();
            let is_member = response.members.iter().any(|member| member.node == number);
            known.is_removed = !is_member && number <= response.newest_member;
        }
    }

    /// Records a sign of unknown nodes: a failed call, or an unknown leader.
    pub(super) fn suspect_change(&self, leader: Option<NodeId>) {
        let is_known = |leader| self.read(|known| known.iter().any(|known| known.node.id == leader));
        if !leader.is_some_and(is_known) {
            self.change_suspected.notify_one();
        }
    }

    /// Waits for a sign of unknown nodes.
    pub(super) async fn change_suspected(&self) {
        self.change_suspected.notified().await;
    }

    fn read<T>(&self, look: impl FnOnce(&[KnownNode]) -> T) -> T {
        look(&self.known.read().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns a client for a connection.
pub(super) fn client(channel: Channel) -> LogClient<Channel> {
    LogClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Error of a connection attempt.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    /// The index does not exist in the list.
    #[error("the log node is not in the list")]
    NoNode,
    /// The address or the credentials are invalid.
    #[error("the address or the credentials are invalid")]
    Transport(#[from] TransportError),
}

/// Connections for one class of calls, one to each node.
pub(super) struct Connections {
    nodes: Arc<Nodes>,
    channels: Mutex<Vec<Option<Channel>>>,
    traffic: Traffic,
}

impl Connections {
    pub(super) fn new(nodes: Arc<Nodes>, traffic: Traffic) -> Self {
        Self {
            nodes,
            channels: Mutex::default(),
            traffic,
        }
    }

    /// Returns a client for a node. Must be called on a runtime.
    pub(super) fn client(&self, index: usize) -> Result<LogClient<Channel>, ConnectError> {
        self.channel(index).map(client)
    }

    /// Returns the connection to a node. Must be called on a runtime.
    pub(super) fn channel(&self, index: usize) -> Result<Channel, ConnectError> {
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Some(channel)) = channels.get(index) {
            return Ok(channel.clone());
        }
        let channel = self.nodes.connect(index, self.traffic)?;
        if channels.len() <= index {
            channels.resize(index + 1, None);
        }
        channels[index] = Some(channel.clone());
        Ok(channel)
    }

    pub(super) fn nodes(&self) -> &Nodes {
        &self.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::fake::transport;
    use super::*;

    fn response(members: &[u64], newest_member: u64) -> wire::StatusResponse {
        let member = |node: &u64| wire::LogMember {
            node: *node,
            address: format!("log-{node}:1"),
        };
        wire::StatusResponse {
            members: members.iter().map(member).collect(),
            newest_member,
            ..wire::StatusResponse::default()
        }
    }

    fn nodes(learns: bool) -> Nodes {
        let address = |number| NodeAddress {
            id: NodeId::new(number),
            address: format!("way-in-{number}:1"),
        };
        Nodes::new(transport(), (1..=3).map(address).collect(), learns)
    }

    /// Returns the id of each node, and whether it was removed.
    fn entries(nodes: &Nodes) -> Vec<(u64, bool)> {
        let entries = nodes.entries();
        entries.iter().map(|entry| (entry.id.get(), entry.is_removed)).collect()
    }

    #[test]
    fn new_nodes_are_added_and_removed_ones_keep_their_index() {
        let nodes = nodes(true);
        nodes.learn(&response(&[2, 3, 4], 4));
        assert_eq!(entries(&nodes), [(1, true), (2, false), (3, false), (4, false)]);
        assert_eq!(nodes.in_rotation(4), [1, 2, 3, 0], "the removed node is last");
    }

    #[test]
    fn a_response_from_a_lagging_node_changes_nothing() {
        let nodes = nodes(true);
        nodes.learn(&response(&[2, 3, 4], 4));
        nodes.learn(&response(&[1, 2, 3], 3));
        nodes.learn(&response(&[], 0));
        assert_eq!(entries(&nodes), [(1, true), (2, false), (3, false), (4, false)]);
    }

    #[test]
    fn a_client_with_fixed_nodes_learns_no_others() {
        let nodes = nodes(false);
        nodes.learn(&response(&[2, 3, 4], 4));
        assert_eq!(entries(&nodes), [(1, false), (2, false), (3, false)]);
    }
}
