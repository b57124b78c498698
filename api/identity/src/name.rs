//! Names by which the processes of a platform know each other. They never depend on an address.

use std::fmt;
use std::net::Ipv4Addr;

use tenure_types::{NodeName, NodeRole};

/// End of all these names. No public authority signs names under `internal`.
const DOMAIN: &str = ".tenure.internal";

/// Name in the certificates of all ports for metrics. A node gets none for a host, with which it could pass as the API or as a cluster.
pub const METRICS_NAME: &str = "metrics.tenure.internal";

/// Loopback address in the same certificates. A port that listens there can be scraped without a server name, as those of `tenure dev` are.
pub const METRICS_LOOPBACK: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// Identity of a process. Displayed as the DNS name in its certificate: `control.tenure.internal`, or `node-2.data.tenure.internal`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Name {
    /// Any control plane.
    Control,
    /// One node.
    Node(NodeName),
}

impl Name {
    /// Returns the identity that a DNS name stands for.
    pub(crate) fn of(dns_name: &str) -> Option<Self> {
        let lower = dns_name.trim_end_matches('.').to_ascii_lowercase();
        match lower.strip_suffix(DOMAIN)? {
            "control" => Some(Self::Control),
            node => {
                let (id, role) = node.split_once('.')?;
                Some(role.parse::<NodeRole>().ok()?.node(id.parse().ok()?).into())
            }
        }
    }
}

impl From<NodeName> for Name {
    fn from(node: NodeName) -> Self {
        Self::Node(node)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Control => write!(f, "control{DOMAIN}"),
            Self::Node(NodeName { role, id }) => write!(f, "{id}.{}{DOMAIN}", role.name()),
        }
    }
}
