//! Facts about a node and the rest of the platform, as the node knows them.
//! Reports of the control plane are valid only during the session in which they were received. Without them, each node is assumed to have
//! the engine version that last wrote to a shard, and no node counts as silent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_log::EngineVersion;
use tenure_types::{BootTime, LeaseLength, NodeId};

use crate::forwarded::{Header, PeerKey};

/// Facts about the other nodes and the log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Platform {
    /// Engine versions of the data nodes, without those that have been lost for long. A shard goes to nodes that aren't upgraded yet
    /// first. `None` without a session.
    pub engines: Option<BTreeMap<NodeId, EngineVersion>>,
    /// Data nodes from which the control plane gets no reports. Clients aren't redirected there.
    pub silent: BTreeSet<NodeId>,
    /// Key that this node shares with each data node. Whoever has one is believed when it names the client of a forwarded connection.
    /// Tenants don't get these.
    #[serde(skip)]
    pub peers: BTreeMap<NodeId, PeerKey>,
    /// Host of all URLs. `None`: clients use the IP address of a node.
    pub host: Option<String>,
    /// Number of disks that hold a write when it is acknowledged.
    pub durable_copies: usize,
}

/// Settings of a node that concern its tenants. The options of the node describe them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Node id.
    pub node: NodeId,
    /// Availability zone. Empty if none is configured.
    pub zone: Arc<str>,
    /// Maximum number of worker threads for each tenant.
    pub workers: NonZeroUsize,
    /// Lease length of the epochs that replicas request.
    pub lease: LeaseLength,
    /// Maximum time that a reply waits for the log.
    pub reply_deadline: Duration,
    /// Engine version of the records that replicas write, and the newest that they read.
    pub engine_version: EngineVersion,
    /// Maximum number of connections of a process.
    pub connections_max: usize,
    /// Number of seats in the lobby of the node. As many connections of a process may linger.
    pub seats: usize,
    /// Maximum memory for the connections, scripts and plugins of a process.
    pub clients_memory_bytes_max: usize,
}

/// State of a node's clocks, with which a new process keeps the same time for data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jumps {
    pub(crate) offset_millis: i64,
    pub(crate) correction_millis: i64,
    pub(crate) jumped_at: Option<BootTime>,
}

impl Platform {
    /// Returns the engine version of a node, or `None` if the node is lost. Without reports this is `written_by`, the version
    /// that last wrote to the shard.
    pub fn version_of(&self, node: NodeId, written_by: EngineVersion) -> Option<EngineVersion> {
        match &self.engines {
            Some(reported) => reported.get(&node).copied(),
            None => Some(written_by),
        }
    }

    /// Whether the control plane gets no reports from a node.
    pub fn is_silent(&self, node: NodeId) -> bool {
        let is_lost = |engines: &BTreeMap<_, _>| !engines.contains_key(&node);
        self.silent.contains(&node) || self.engines.as_ref().is_some_and(is_lost)
    }

    /// Returns the sender of a header, if it has proven to be a data node.
    pub fn sender_of(&self, header: &Header) -> Option<NodeId> {
        let key = self.peers.get(&header.node)?;
        header.is_signed_by(*key).then_some(header.node)
    }

    /// Returns `host:port` as a client has it in its URL, from the address to which it connected and the name in its TLS handshake. `None`
    /// for an IPv6 address, for which MOVING has no agreed syntax.
    pub(crate) fn stable_address(&self, to: SocketAddr, server_name: Option<&str>) -> Option<Box<str>> {
        let host = server_name.or(self.host.as_deref());
        let host = host.map_or_else(|| to.ip().to_string(), str::to_owned);
        (!host.contains(':')).then(|| format!("{host}:{}", to.port()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_sent_to_the_name_that_it_has_used_and_never_pinned_to_one_node() {
        let cases = [
            (
                "10.0.0.1:20000",
                Some("shop.test"),
                Some("all.test"),
                Some("shop.test:20000"),
            ),
            ("10.0.0.1:20000", None, Some("all.test"), Some("all.test:20000")),
            ("10.0.0.1:20000", None, None, Some("10.0.0.1:20000")),
            ("[::1]:20000", None, Some("all.test"), Some("all.test:20000")),
            ("[::1]:20000", None, None, None),
        ];
        for (to, server_name, host, expected) in cases {
            let platform = Platform {
                host: host.map(str::to_owned),
                ..Platform::default()
            };
            let address = platform.stable_address(to.parse().unwrap(), server_name);
            assert_eq!(address.as_deref(), expected);
        }
    }
}
