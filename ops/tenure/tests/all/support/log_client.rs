//! Client of the log for tests, with the certificate of a data node that does not run.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tenure_devcluster::Authority;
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
    let patience = Timeouts {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(1),
    };
    let credentials = authority.data_node(NodeId::new(99)).unwrap();
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials), patience);
    let nodes = nodes.into_iter().map(|(id, address)| NodeAddress {
        id,
        address: address.to_string(),
    });
    let options = ClientOptions {
        learns_nodes,
        ..ClientOptions::default()
    };
    QuorumLog::new(transport, nodes.collect(), options, &Handle::current()).unwrap()
}
