//! Layout of a node: its clusters, and the stable addresses of the platform, as the control plane has assigned them. Plain data.

use std::collections::{BTreeMap, BTreeSet};

use tenure_preface::PeerKey;
pub use tenure_tenant::layout::{
    ClusterLayout, ClusterName, LayoutError, PluginLayout, PrivateKey, ReplicaLayout, Resharding, ServerCertificate,
    ShardLayout, SlotRange, Users,
};
use tenure_types::{NodeId, StreamId, TenantId};

/// Clusters of a data node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Layout {
    /// Clusters that have at least one shard on this node.
    pub clusters: Vec<ClusterLayout>,
    /// Stable addresses of all clusters of the platform.
    pub gateway: GatewayLayout,
}

impl Layout {
    /// Returns a layout with these clusters, and without stable addresses.
    pub fn of(clusters: Vec<ClusterLayout>) -> Self {
        let gateway = GatewayLayout::default();
        Self { clusters, gateway }
    }
}

/// Part of a node that a layout replaces. A cluster or a stable address that is in the scope and not in the layout is removed.
/// The default is the whole node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Scope {
    /// `None`: all clusters.
    pub(crate) clusters: Option<BTreeSet<ClusterName>>,
    /// Streams of the stable addresses. `None`: all.
    pub(crate) routes: Option<BTreeSet<StreamId>>,
}

impl Scope {
    /// Returns a scope with these clusters and stable addresses.
    pub(crate) fn of(
        clusters: impl IntoIterator<Item = ClusterName>,
        routes: impl IntoIterator<Item = StreamId>,
    ) -> Self {
        Self {
            clusters: Some(clusters.into_iter().collect()),
            routes: Some(routes.into_iter().collect()),
        }
    }

    pub(crate) fn has(&self, cluster: &ClusterName) -> bool {
        self.clusters.as_ref().is_none_or(|clusters| clusters.contains(cluster))
    }

    /// Adds another scope.
    pub(crate) fn add(&mut self, other: Self) {
        fn union<T: Ord>(one: Option<BTreeSet<T>>, other: Option<BTreeSet<T>>) -> Option<BTreeSet<T>> {
            let mut all = one?;
            all.extend(other?);
            Some(all)
        }
        self.clusters = union(self.clusters.take(), other.clusters);
        self.routes = union(self.routes.take(), other.routes);
    }
}

/// Ports at which the node accepts clients of all clusters, and forwards them to the primary.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GatewayLayout {
    /// Host of all URLs, which leads to all data nodes. `None`: clients use the IP address of a node.
    pub host: Option<String>,
    /// Port for all clusters. Clients name theirs in the TLS handshake. `None`: there is none.
    pub shared_port: Option<u16>,
    /// Stable addresses. Their ports, server names and streams are unique.
    pub routes: Vec<RouteLayout>,
    /// Key that this node shares with each data node. Whoever has one is believed when it names the client of a forwarded connection.
    pub peers: BTreeMap<NodeId, PeerKey>,
    /// Whether the node is drained: it opens no port, and sends away the clients that it forwards.
    pub is_closed: bool,
}

/// Stable address of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteLayout {
    /// Tenant for which forwarded connections count.
    pub tenant: TenantId,
    /// Port for this cluster alone. `None`: there is none.
    pub port: Option<u16>,
    /// Name that clients send in the TLS handshake on the shared port, in lower case. `None`: there is none.
    pub server_name: Option<String>,
    /// Like `port`, for the reader URL.
    pub reader_port: Option<u16>,
    /// Like `server_name`, for the reader URL.
    pub reader_name: Option<String>,
    /// Stream of the cluster's first shard.
    pub stream: StreamId,
    /// Replicas of that shard.
    pub replicas: Vec<ReplicaLayout>,
    /// Whether any of them may get the clients if the primary can't be reached. After its seal the shard has none.
    pub any_replica: bool,
    /// Whether the cluster can sleep. Its replicas then take clients while the shard has no primary.
    pub sleeps: bool,
}

impl RouteLayout {
    /// Returns the ports of both URLs.
    pub(crate) fn ports(&self) -> impl Iterator<Item = u16> {
        self.port.into_iter().chain(self.reader_port)
    }

    /// Returns the server names of both URLs.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.server_name.iter().chain(&self.reader_name)
    }
}
