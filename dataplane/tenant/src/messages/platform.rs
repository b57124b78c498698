//! Facts about the rest of the platform, as a node knows them.
//! Reports of the control plane are valid only during the session in which they were received. Without them, each node is assumed to have
//! the engine version that last wrote to a shard, and no node counts as silent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use tenure_log::EngineVersion;
use tenure_types::NodeId;

use crate::forwarded::{Header, PeerKey};

/// Facts about the other nodes and the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Platform {
    /// Engine versions of the data nodes, without those that have been lost for long. A shard goes to nodes that aren't upgraded yet
    /// first. `None` without a session.
    pub engines: Option<BTreeMap<NodeId, EngineVersion>>,
    /// Data nodes from which the control plane gets no reports. Clients aren't redirected there.
    pub silent: BTreeSet<NodeId>,
    /// Key that this node shares with each data node. Whoever has one is believed when it names the client of a forwarded connection.
    pub peers: BTreeMap<NodeId, PeerKey>,
    /// Host of all URLs. `None`: clients use the IP address of a node.
    pub host: Option<String>,
    /// Number of disks that hold a write when it is acknowledged.
    pub durable_copies: usize,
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
    pub(crate) fn sender_of(&self, header: &Header) -> Option<NodeId> {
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
