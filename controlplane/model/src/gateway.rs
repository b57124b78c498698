//! Stable addresses of clusters: ports on which every data node accepts clients of any cluster.

use std::fmt;

use serde::{Deserialize, Serialize};
use tenure_types::{Host, NodeId};

use crate::{Cluster, PortRange};

/// End of the name of a reader URL, after that of its cluster. In the same DNS label, so that a wildcard certificate covers both.
pub const READER_SUFFIX: &str = "-ro";

/// Part of every node's desired state that does not follow from the clusters. Stored, so that a change of the configuration or of a node's
/// address begins a new generation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Gateway {
    /// Host of all URLs, in lower case; `None` if none is configured.
    pub host: Option<String>,
    /// Port that all clusters share; `None` if there is none.
    pub shared_port: Option<u16>,
    /// All data nodes, ordered by number.
    pub nodes: Vec<GatewayNode>,
    /// Port that was given to a cluster last, or 0 before the first. Nodes are not told.
    pub last_port: u16,
}

/// Data node, as the other ones know it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayNode {
    /// Number of the node.
    pub id: NodeId,
    /// Host of all its replicas.
    pub host: Host,
    /// SHA-256 of the key that the node had when it got the secret.
    pub identity: Option<[u8; 32]>,
    /// Random bytes that no node learns. The key that two nodes share is derived from theirs.
    pub secret: [u8; 32],
}

impl fmt::Debug for GatewayNode {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.id, self.host)
    }
}

impl Gateway {
    /// Returns the data node with this number.
    pub fn node(&self, id: NodeId) -> Option<&GatewayNode> {
        self.nodes
            .get(self.nodes.binary_search_by_key(&id, |node| node.id).ok()?)
    }

    /// Returns the shared port with its host, if there is one.
    pub fn shared(&self) -> Option<SharedPort> {
        Some(SharedPort {
            port: self.shared_port?,
            host: self.host.clone()?,
        })
    }
}

/// Port that all clusters share. Clients name theirs in the TLS handshake (SNI).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedPort {
    /// Port number.
    pub port: u16,
    /// DNS name that leads to all data nodes, in lower case. The names of clusters end with it.
    pub host: String,
}

impl SharedPort {
    /// Returns the name of a cluster for the TLS handshake, such as `shop.acme.redis.example.com`. `None` without TLS.
    pub fn server_name(&self, tenant: &str, cluster: &Cluster) -> Option<String> {
        let name = || format!("{}.{tenant}.{}", cluster.name, self.host);
        cluster.spec.tls.then(name)
    }

    /// Returns the same for its reader URL, such as `shop-ro.acme.redis.example.com`. `None` if it has none.
    pub fn reader_name(&self, tenant: &str, cluster: &Cluster) -> Option<String> {
        let name = || format!("{}{READER_SUFFIX}.{tenant}.{}", cluster.name, self.host);
        (cluster.spec.tls && cluster.spec.reader).then(name)
    }
}

/// Returns the next port of these ranges after `last` that is not taken, or else the lowest one. So a port stays unused for as long as
/// possible after its rest.
pub fn free_client_port(ranges: &[PortRange], last: u16, is_taken: impl Fn(u16) -> bool) -> Option<u16> {
    let free = ranges.iter().flat_map(|range| range.first..=range.last);
    free.filter(|port| !is_taken(*port))
        .min_by_key(|port| (*port <= last, *port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_used_again_after_all_others() {
        let ranges = [(7, 8), (3, 4), (4, 4)].map(|(first, last)| PortRange { first, last });
        let cases: [(_, &[u16], _); 7] = [
            (0, &[], Some(3)),
            (3, &[], Some(4)),
            (4, &[], Some(7)),
            (8, &[], Some(3)),
            (3, &[4, 5], Some(7)),
            (7, &[8, 3], Some(4)),
            (4, &[3, 4, 7, 8], None),
        ];
        for (last, taken, port) in cases {
            let free = free_client_port(&ranges, last, |port| taken.contains(&port));
            assert_eq!(free, port, "{last} {taken:?}");
        }
    }
}
