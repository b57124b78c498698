//! Connections of nodes to the control plane, and the section `[control]` of log nodes and snapshotters.
//! They use mutual TLS, with the same credentials as for the log.
//! A control plane that does not answer is also looked for on the machines of the log nodes, at the same port: it may have been recovered there.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, select_ok};
use futures::{FutureExt, TryFutureExt};
use serde::Deserialize;
use tenure_identity::Credentials;
use tenure_log_node::transport::{Dial, Io, Timeouts, Traffic, Transport};
use tenure_program::failure::{Failure, OrHint};
use tenure_types::Address;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tonic::transport::Channel;

/// Time for which only the configured address is tried.
const HEAD_START: Duration = Duration::from_millis(250);

/// Section `[control]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ControlAddresses {
    /// Addresses of all control planes, as host:port. The node uses one at a time. No default. Since 0.1.
    pub(crate) addresses: Vec<Address>,
}

/// Creates a channel to each address. It connects when it is used.
pub(crate) fn open(
    addresses: &[Address],
    credentials: &Credentials,
    traffic: Traffic,
) -> Result<Vec<Channel>, Failure> {
    let transport = Transport::new(
        Arc::new(Search(credentials.clone())),
        Some(credentials.clone()),
        Timeouts::BETWEEN_NODES,
    );
    let channels = addresses
        .iter()
        .map(|address| transport.channel_to_control(traffic, &address.to_string()));
    channels
        .collect::<Result<_, _>>()
        .or_hint("check the addresses under [control]")
}

/// Connects to an address, or else to the same port on the machine of a log node that these credentials name.
pub(super) async fn connect(address: &Address, credentials: Option<&Credentials>) -> io::Result<TcpStream> {
    let grant = credentials.map(Credentials::grant);
    let hosts = grant
        .iter()
        .flat_map(|grant| grant.log_addresses.values())
        .map(|log| &log.host);
    let others = BTreeSet::from_iter(
        hosts
            .filter(|host| **host != address.host)
            .map(|host| host.at(address.port).to_string()),
    );
    let others = Vec::from_iter(
        others
            .into_iter()
            .map(|other| sleep(HEAD_START).then(|()| TcpStream::connect(other)).boxed()),
    );
    let configured = TcpStream::connect(address.to_string()).boxed();
    let (socket, _) = select_ok(std::iter::once(configured).chain(others)).await?;
    socket.set_nodelay(true).map(|()| socket)
}

/// Connections by [`connect`].
struct Search(Credentials);

impl Dial for Search {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (address, credentials) = (address.parse::<Address>(), self.0.clone());
        let connecting = async move { connect(&address.map_err(io::Error::other)?, Some(&credentials)).await };
        connecting.map_ok(|socket| Box::new(socket) as Box<dyn Io>).boxed()
    }
}

#[cfg(test)]
mod tests {
    use tenure_devcluster::Authority;
    use tenure_identity::Grant;
    use tenure_types::{NodeId, NodeRole};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_control_plane_is_found_on_the_machine_of_a_log_node_only_if_the_configured_one_is_gone() {
        let configured = TcpListener::bind("127.0.0.21:0").await.unwrap();
        let address = Address::from(configured.local_addr().unwrap());
        let recovered = TcpListener::bind(("127.0.0.22", address.port)).await.unwrap();
        let credentials = Authority::new()
            .unwrap()
            .issue(NodeRole::Data.node(NodeId::new(1)))
            .unwrap();
        let log_addresses = [(NodeId::new(2), "127.0.0.22:1".parse().unwrap())].into();
        credentials
            .replace(Grant {
                log_addresses,
                ..Grant::clone(&credentials.grant())
            })
            .unwrap();
        for expected in [configured, recovered] {
            let socket = connect(&address, Some(&credentials)).await.unwrap();
            assert_eq!(socket.peer_addr().unwrap(), expected.local_addr().unwrap());
        }
    }
}
