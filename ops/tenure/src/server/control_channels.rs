//! Connections of nodes to the control plane, and the section `[control]` of log nodes and snapshotters.
//! They use mutual TLS, with the same credentials as for the log. A dead connection is detected within two seconds.

use std::sync::Arc;

use serde::Deserialize;
use tenure_identity::Credentials;
use tenure_log_node::transport::{TcpDial, Transport};
use tenure_types::Address;
use tonic::transport::Channel;

use crate::failure::{Failure, OrHint};
use crate::server::TIMEOUTS;

/// Section `[control]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ControlAddresses {
    /// Addresses of all control planes, as host:port. The node uses one at a time. No default. Since 0.1.
    pub(crate) addresses: Vec<Address>,
}

/// Creates a channel to each address. It connects when it is used.
pub(crate) fn open(addresses: &[Address], credentials: &Credentials) -> Result<Vec<Channel>, Failure> {
    let transport = Transport::new(Arc::new(TcpDial), Some(credentials.clone()), TIMEOUTS);
    let channels = addresses
        .iter()
        .map(|address| transport.channel_to_control(&address.to_string()));
    channels
        .collect::<Result<_, _>>()
        .or_hint("check the addresses under [control]")
}
