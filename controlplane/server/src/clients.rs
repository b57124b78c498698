//! Stable addresses of clusters: the URLs of clients, and the names that certificates need for them.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use tenure_control_model::{Cluster, Gateway, PortRange, RestingPort, SharedPort, World, Write, free_client_port};

/// Addresses at which applications connect. Every data node accepts clients of every cluster there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clients {
    /// DNS name in lower case, or IP address, that leads to all data nodes. Part of every URL. Default: the IP address of the data node with
    /// the lowest number. Only a name survives the loss of that node. Since 0.1.
    pub host: Option<String>,
    /// Ports for clusters, one for each, on every data node. Default 20000 to 29999. Since 0.1.
    pub ports: Vec<PortRange>,
    /// Port on every data node that all clusters share: clients name theirs in the TLS handshake (SNI). Only used if `host` is a name.
    /// Default none. Since 0.1.
    pub shared_port: Option<u16>,
    /// Domain in which the operator gives each cluster the name `CLUSTER.TENANT.DOMAIN`, as the Services of Kubernetes have. It is added to the
    /// certificate of the cluster. Default none. Since 0.1.
    pub domain: Option<String>,
}

impl Default for Clients {
    fn default() -> Self {
        let ports = PortRange {
            first: 20_000,
            last: 29_999,
        };
        Self {
            host: None,
            ports: vec![ports],
            shared_port: None,
            domain: None,
        }
    }
}

impl Clients {
    /// Returns the port that all clusters share.
    pub(crate) fn shared(&self) -> Option<SharedPort> {
        Some(SharedPort {
            port: self.shared_port?,
            host: self.host.clone()?,
        })
    }

    /// Returns the host of all URLs. `None` before the first data node has connected.
    pub(crate) fn host(&self, world: &World) -> Option<String> {
        let first = || world.nodes.first().map(|node| node.host.to_string());
        self.host.clone().or_else(first)
    }

    /// Returns the URL of a cluster's own port, without user and password.
    pub(crate) fn url(&self, world: &World, cluster: &Cluster) -> Option<String> {
        Some(url(cluster, &self.host(world)?, cluster.port?))
    }

    /// Returns the URL of a cluster on the port that all clusters share, without user and password.
    pub(crate) fn sni_url(&self, tenant: &str, cluster: &Cluster) -> Option<String> {
        let shared = self.shared()?;
        Some(url(cluster, &shared.server_name(tenant, cluster)?, shared.port))
    }

    /// Like [`Self::url`], for the reader URL.
    pub(crate) fn reader_url(&self, world: &World, cluster: &Cluster) -> Option<String> {
        Some(url(cluster, &self.host(world)?, cluster.spec.reader_port?))
    }

    /// Like [`Self::sni_url`], for the reader URL.
    pub(crate) fn reader_sni_url(&self, tenant: &str, cluster: &Cluster) -> Option<String> {
        let shared = self.shared()?;
        Some(url(cluster, &shared.reader_name(tenant, cluster)?, shared.port))
    }

    /// Returns a port for a new URL of a cluster. `name`: that of the cluster or of its reader URL. In this order: `preferred`, a resting
    /// port that the name had, the tenant's port that has rested longest, a free one.
    pub(crate) fn free_port(
        &self,
        world: &World,
        cluster: &Cluster,
        name: &str,
        preferred: Option<u16>,
    ) -> Option<u16> {
        let is_own = |row: &&RestingPort| row.host.is_none() && row.tenant() == Some(cluster.tenant);
        let (mut own, others): (Vec<_>, Vec<_>) = world.resting_ports.iter().partition(is_own);
        let used = world
            .clusters
            .iter()
            .flat_map(Cluster::client_ports)
            .chain(cluster.port)
            .chain(self.shared_port);
        let taken = BTreeSet::from_iter(used.chain(others.iter().map(|row| row.port)));
        // Nodes may have registered before these ports were configured.
        let is_of_node = |port| {
            world
                .nodes
                .iter()
                .flat_map(|node| &node.ports)
                .any(|range| range.contains(port))
        };
        let is_taken = |port| taken.contains(&port) || is_of_node(port);
        own.sort_by_key(|row| (row.owner.as_ref().is_none_or(|owner| owner.cluster != name), row.rank()));
        let mut old = preferred.into_iter().chain(own.iter().map(|row| row.port));
        old.find(|port| self.has(*port) && !is_taken(*port))
            .or_else(|| free_client_port(&self.ports, world.gateway.last_port, is_taken))
    }

    /// Returns the numbers of the ports for URLs that are in use, resting and free.
    pub(crate) fn count_ports(&self, world: &World) -> [usize; 3] {
        let mut free = BTreeSet::from_iter(self.ports.iter().flat_map(|range| range.first..=range.last));
        let used = world
            .clusters
            .iter()
            .flat_map(Cluster::client_ports)
            .filter(|port| free.remove(port))
            .count();
        let resting = world.resting_ports.iter().filter(|row| free.remove(&row.port)).count();
        [used, resting, free.len()]
    }

    fn has(&self, port: u16) -> bool {
        self.ports.iter().any(|range| range.contains(port))
    }

    /// Returns the first of these ports that is for clients, if any. Clusters keep their ports when the configuration changes.
    pub(crate) fn first_of(&self, ports: &[PortRange], world: &World) -> Option<u16> {
        let of_clusters = world.clusters.iter().flat_map(Cluster::client_ports);
        let single = of_clusters.chain(self.shared_port).map(|port| PortRange {
            first: port,
            last: port,
        });
        let own = self.ports.iter().copied().chain(single);
        let common = own.flat_map(|own| ports.iter().filter_map(move |other| own.first_common(other)));
        common.min()
    }

    /// Returns the tenant and the name of the cluster that got the shared port as its own before it was configured, if any. Data nodes would
    /// refuse the address of this cluster.
    pub fn cluster_on_shared_port(&self, world: &World) -> Option<String> {
        let shared = self.shared_port?;
        let cluster = world
            .clusters
            .iter()
            .find(|cluster| cluster.client_ports().any(|port| port == shared))?;
        Some(world.cluster_path(cluster))
    }
}

/// Returns the write after which the search for a free port goes on behind this one. `None` for a resting port, which no search has found.
pub(crate) fn port_taken(world: &World, last_port: u16) -> Option<Write> {
    let gateway = world.gateway.clone();
    world
        .resting_port(None, last_port)
        .is_none()
        .then_some(Write::PutGateway(Gateway { last_port, ..gateway }))
}

fn url(cluster: &Cluster, host: &str, port: u16) -> String {
    let scheme = if cluster.spec.tls { "rediss" } else { "redis" };
    if host.parse::<Ipv6Addr>().is_ok() {
        return format!("{scheme}://[{host}]:{port}/0");
    }
    format!("{scheme}://{host}:{port}/0")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SHOP, world};

    #[test]
    fn without_a_host_the_url_has_the_address_of_the_first_node() {
        let mut world = world();
        let clients = Clients::default();
        let url = |world: &World| clients.url(world, &world.clusters[SHOP]).unwrap();
        assert_eq!(url(&world), "redis://127.0.0.1:20000/0");
        world.nodes[0].host = "2001:db8::1".parse().unwrap();
        world.clusters[SHOP].spec.tls = true;
        assert_eq!(url(&world), "rediss://[2001:db8::1]:20000/0");
        world.clusters[SHOP].port = None;
        assert_eq!(clients.url(&world, &world.clusters[SHOP]), None);
    }

    #[test]
    fn only_a_cluster_with_tls_has_a_name_on_the_shared_port() {
        let mut world = world();
        let clients = Clients {
            host: Some("redis.example.com".to_owned()),
            shared_port: Some(6379),
            ..Clients::default()
        };
        let shop = &mut world.clusters[SHOP];
        assert_eq!(clients.sni_url("demo", shop), None);
        shop.spec.tls = true;
        let url = "rediss://shop.demo.redis.example.com:6379/0";
        assert_eq!(clients.sni_url("demo", shop).as_deref(), Some(url));
    }

    #[test]
    fn a_port_for_clients_is_found_in_the_ports_of_a_node() {
        let clients = Clients {
            shared_port: Some(6379),
            ..Clients::default()
        };
        let mut world = world();
        world.clusters[SHOP].port = Some(31_000);
        for (first, last, port) in [
            (7501, 19_999, None),
            (30_000, 30_001, None),
            (7501, 20_000, Some(20_000)),
            (29_990, 30_000, Some(29_990)),
            (6000, 7000, Some(6379)),
            (30_000, 32_000, Some(31_000)),
        ] {
            let ports = [PortRange { first, last }];
            assert_eq!(clients.first_of(&ports, &world), port, "{first}-{last}");
        }
    }

    #[test]
    fn the_shared_port_cannot_be_that_of_a_cluster() {
        let world = world();
        for (shared_port, cluster) in [(None, None), (Some(6379), None), (Some(20_000), Some("demo/shop"))] {
            let clients = Clients {
                shared_port,
                ..Clients::default()
            };
            assert_eq!(clients.cluster_on_shared_port(&world).as_deref(), cluster);
        }
    }
}
