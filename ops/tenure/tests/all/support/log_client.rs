//! Client of the log for tests, with the certificate of a control plane that does not run.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tenure_devcluster::Authority;
use tenure_identity::Credentials;
use tenure_log_node::transport::{TcpDial, Timeouts, Transport};
use tenure_log_node::{ClientOptions, NodeAddress, QuorumLog};
use tenure_types::NodeId;
use tokio::runtime::Handle;

/// Creates a client that knows these log nodes. With `learns_nodes`, it also uses other members of the quorum.
pub(crate) fn log_client(
    authority: &Authority,
    nodes: impl IntoIterator<Item = (NodeId, SocketAddr)>,
    learns_nodes: bool,
) -> QuorumLog {
    log_client_of(authority.control_plane().unwrap(), nodes, learns_nodes)
}

/// Creates such a client with other credentials.
pub(crate) fn log_client_of(
    credentials: Credentials,
    nodes: impl IntoIterator<Item = (NodeId, SocketAddr)>,
    learns_nodes: bool,
) -> QuorumLog {
    let patience = Timeouts {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(1),
    };
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials), patience);
    let options = ClientOptions {
        learns_nodes,
        ..ClientOptions::default()
    };
    QuorumLog::new(transport, node_addresses(nodes), options, &Handle::current()).unwrap()
}

/// Returns TLS connections with these credentials, which wait long for a silent node.
pub(crate) fn transport(credentials: Credentials) -> Transport {
    let patience = Timeouts {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(5),
    };
    Transport::new(Arc::new(TcpDial), Some(credentials), patience)
}

pub(crate) fn node_addresses(nodes: impl IntoIterator<Item = (NodeId, SocketAddr)>) -> Vec<NodeAddress> {
    let address = |(id, address): (NodeId, SocketAddr)| NodeAddress {
        id,
        address: address.to_string(),
    };
    nodes.into_iter().map(address).collect()
}
