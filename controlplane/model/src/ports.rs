//! Resting ports: those that a cluster has left, and that its clients may still remember.
//! Guarantees that a port rests whichever change gives it up, because [`World::apply`] compares the ports in use before and after each one.
//! Only its tenant can take it again, until an operator frees it, or the tenant has been deleted for [`RestingPort::REST`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_types::{Host, NodeId, WallTime};

use crate::table::Index::{First, Second};
use crate::{Change, Cluster, ClusterId, Node, PortRange, READER_SUFFIX, Replica, Table, TenantKey, World, Write};

/// Port that is not in use, and is kept from other tenants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestingPort {
    /// Host of the replica that had it; `None` for the port of a URL, which all data nodes open. Not a node, because another one may
    /// take its place.
    pub host: Option<Host>,
    /// Port number.
    pub port: u16,
    /// Last user; `None` for the port that the replicas of a node have shared. That one can only be shared again.
    pub owner: Option<PortOwner>,
    /// Start of the rest; `None` until the next [`Write::AgePorts`].
    pub since: Option<WallTime>,
    /// End of the rest; `None` while the tenant exists.
    pub until: Option<WallTime>,
}

/// Last user of a port. Has names, because it outlives the cluster and the tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortOwner {
    /// Tenant.
    pub tenant: TenantKey,
    /// Name of the tenant.
    pub tenant_name: String,
    /// Name of the cluster, with [`READER_SUFFIX`] for its reader URL.
    pub cluster: String,
}

/// Port that a change would take from another tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForeignPort(pub u16);

/// Ports that some clusters use, each as it would rest.
type InUse = BTreeMap<(Option<Host>, u16), RestingPort>;

impl RestingPort {
    /// Time for which the ports of a deleted tenant rest: 30 days.
    pub const REST: Duration = Duration::from_secs(30 * 24 * 3600);

    /// Creates a port that has just been given up.
    pub const fn new(host: Option<Host>, port: u16, owner: Option<PortOwner>) -> Self {
        let (since, until) = (None, None);
        Self {
            host,
            port,
            owner,
            since,
            until,
        }
    }

    /// Returns its key, by which the world orders ports.
    pub fn key(&self) -> (Option<Host>, u16) {
        (self.host.clone(), self.port)
    }

    /// Returns the tenant that may take it.
    pub fn tenant(&self) -> Option<TenantKey> {
        self.owner.as_ref().map(|owner| owner.tenant)
    }

    /// Returns a key that sorts the longest rest first. That port has the fewest clients left.
    pub const fn rank(&self) -> (bool, Option<WallTime>) {
        (self.since.is_none(), self.since)
    }
}

impl Change {
    /// Whether the change can affect the resting ports.
    pub fn concerns_ports(&self) -> bool {
        let is_about_ports = |write: &Write| {
            matches!(
                write,
                Write::RestPort(_) | Write::FreePorts(_) | Write::AgePorts(_) | Write::PutNode(..)
            )
        };
        self.changes_what_nodes_host() || self.writes.iter().any(is_about_ports)
    }
}

impl World {
    /// Returns the resting port with this key.
    pub fn resting_port(&self, host: Option<Host>, port: u16) -> Option<&RestingPort> {
        self.resting_ports.find((host, port), RestingPort::key)
    }

    /// Returns the resting ports of a tenant.
    pub fn resting_ports_of(&self, tenant: TenantKey) -> impl Iterator<Item = &RestingPort> {
        self.resting_ports.select(Second, RestingPort::tenant, Some(tenant))
    }

    /// Returns the resting ports of a host, or of URLs, in these ranges.
    pub fn resting_ports_in<'a>(
        &'a self,
        host: Option<&'a Host>,
        ranges: &'a [PortRange],
    ) -> impl Iterator<Item = &'a RestingPort> {
        let key = |row: &'a RestingPort| (row.host.as_ref(), row.port);
        ranges.iter().flat_map(move |range| {
            let rows = self.resting_ports.range(First, key, &(host, range.first));
            rows.take_while(move |row| key(row) <= (host, range.last))
        })
    }

    /// Returns the resting ports after a change, unless it must be refused.
    pub fn resting_ports_after(&self, change: &Change) -> Result<Table<RestingPort>, ForeignPort> {
        let mut after = self.clone();
        // A recovery and the registration of a node choose no ports. They record where nodes listen already.
        let is_fact = self.recovery.is_some() || change.writes.iter().any(|write| matches!(write, Write::PutNode(..)));
        match after.write_all(change).filter(|_| !is_fact) {
            Some(foreign) => Err(foreign),
            None => Ok(after.resting_ports),
        }
    }

    /// Returns a port of a node's replicas that another tenant has or had at the node's new host. `None` if the host is not new.
    pub fn foreign_port_at(&self, node: NodeId, host: &Host) -> Option<u16> {
        self.node(node).filter(|known| known.host != *host)?;
        let ports_of = |node| self.all_replicas_on(node).filter_map(|replica| self.port_of(replica));
        let used = self.nodes_at(host).flat_map(|other| ports_of(other.id));
        let used = BTreeMap::from_iter(used.map(|row| (row.port, row)));
        let is_foreign = |own: &RestingPort| {
            let earlier = used.get(&own.port).or(self.resting_port(Some(host.clone()), own.port));
            earlier.is_some_and(|earlier| earlier.tenant() != own.tenant())
        };
        ports_of(node).find(is_foreign).map(|own| own.port)
    }

    /// Whether [`Write::AgePorts`] would change a port.
    pub fn has_ports_to_age(&self, now: WallTime) -> bool {
        let is_due = |row: &RestingPort| row.until.map_or_else(|| self.is_orphan(row), |until| until <= now);
        self.resting_ports.iter().any(|row| row.since.is_none() || is_due(row))
    }

    pub(crate) fn age_ports(&mut self, now: WallTime) {
        let end = WallTime::from_unix_millis(now.as_unix_millis().saturating_add(RestingPort::REST.as_secs() * 1000));
        let aged = self.resting_ports.iter().map(|row| RestingPort {
            since: row.since.or(Some(now)),
            until: row.until.or_else(|| self.is_orphan(row).then_some(end)),
            ..row.clone()
        });
        self.resting_ports = aged.filter(|row| row.until.is_none_or(|until| now < until)).collect();
    }

    fn is_orphan(&self, row: &RestingPort) -> bool {
        row.tenant().is_some_and(|tenant| self.tenant(tenant).is_none())
    }

    pub(crate) fn free_ports(&mut self, rows: &[RestingPort]) {
        let key = |row: &RestingPort| (row.key(), row.tenant());
        let freed = BTreeSet::from_iter(rows.iter().map(key));
        self.resting_ports.delete(|row| freed.contains(&key(row)));
    }

    /// Lets a port rest, unless it does already, or is in use.
    pub(crate) fn rest_port(&mut self, row: RestingPort) {
        let is_used = match &row.host {
            None => self
                .clusters
                .iter()
                .flat_map(Cluster::client_ports)
                .any(|port| port == row.port),
            Some(host) => self
                .nodes_at(host)
                .flat_map(|node| self.all_replicas_on(node.id))
                .any(|replica| replica.port == row.port),
        };
        if !is_used && self.resting_port(row.host.clone(), row.port).is_none() {
            self.resting_ports.put(row, RestingPort::key);
        }
    }

    /// Lets the resting ports of a node rest at its new host, too. The old one may be another name of the same machine.
    pub(crate) fn copy_resting_ports(&mut self, old: &Node, new: &Host) {
        for row in Vec::from_iter(self.resting_ports_in(Some(&old.host), &old.ports).cloned()) {
            let host = Some(new.clone());
            self.rest_port(RestingPort { host, ..row });
        }
    }

    pub(crate) fn nodes_at(&self, host: &Host) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.host == *host)
    }

    /// Lets the ports rest that were in use before a change and are no longer, and ends the rest of those that it has taken. Returns one of
    /// these that belonged to somebody else.
    pub(crate) fn settle_ports(&mut self, before: &Self) -> Option<ForeignPort> {
        let changed = self.changed_clusters(before);
        let (mut given_up, mut taken) = (before.ports_in_use(&changed), self.ports_in_use(&changed));
        let mut foreign = None;
        taken.retain(|key, new| {
            let (used, resting) = (given_up.remove(key), before.resting_port(key.0.clone(), key.1));
            if used
                .as_ref()
                .or(resting)
                .is_some_and(|old| old.tenant() != new.tenant())
            {
                foreign = Some(ForeignPort(new.port));
            }
            self.resting_port(key.0.clone(), key.1).is_some()
        });
        if !taken.is_empty() {
            self.resting_ports.delete(|row| taken.contains_key(&row.key()));
        }
        given_up.into_values().for_each(|row| self.rest_port(row));
        foreign
    }

    fn ports_in_use(&self, clusters: &BTreeSet<ClusterId>) -> InUse {
        let clusters = clusters.iter().filter_map(|id| self.cluster(*id));
        let ports = clusters.flat_map(|cluster| {
            let of_urls = cluster.client_ports().map(|port| {
                let suffix = if cluster.port == Some(port) { "" } else { READER_SUFFIX };
                RestingPort::new(None, port, Some(self.port_owner(cluster, suffix)))
            });
            let replicas = self
                .all_shards_of(cluster.id)
                .flat_map(|shard| self.all_replicas_of(shard.id));
            of_urls.chain(replicas.filter_map(|replica| self.port_of(replica)))
        });
        ports.map(|row| (row.key(), row)).collect()
    }

    /// Returns the port of a replica, as it would rest.
    pub(crate) fn port_of(&self, replica: &Replica) -> Option<RestingPort> {
        let cluster = self.cluster(self.shard(replica.shard)?.cluster)?;
        let owner = (!replica.shares_port).then(|| self.port_owner(cluster, ""));
        Some(RestingPort::new(
            Some(self.node(replica.node)?.host.clone()),
            replica.port,
            owner,
        ))
    }

    fn port_owner(&self, cluster: &Cluster, suffix: &str) -> PortOwner {
        PortOwner {
            tenant: cluster.tenant,
            tenant_name: self.tenant_name(cluster.tenant),
            cluster: format!("{}{suffix}", cluster.name),
        }
    }
}
