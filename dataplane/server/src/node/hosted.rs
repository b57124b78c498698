//! Inventory of a data node: its clusters, replicas and ports.
//! Guarantees that a port is open as long as a replica has it. Leaves to `apply` what is hosted, and to `dormant` when a replica has to run.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use futures::FutureExt;
use tenure_tenant::messages::{Order, ReplicaReport};
use tenure_tenant::{Undelivered, check_certificate};
use tenure_types::{Incarnation, NodeId, StreamId};
use tokio::sync::{Mutex, Notify};
use tracing::info;

use super::dormant::Keeper;
use super::host_error::HostError;
use super::port::{Bound, NodePort};
use crate::entrances::{Entrance, Entrances};
use crate::gateway::Gateway;
use crate::layout::{ClusterLayout, ClusterName, ShardLayout};
use crate::plugins::{Attached, PluginService};
use crate::task::Task;
use crate::tenants::{Ended, Tenants};

/// Clusters, replicas and ports of a node. Never locked during a wait, because clients of dormant replicas need it.
pub(super) struct Inventory {
    pub(super) node: Surroundings,
    this: Weak<Mutex<Self>>,
    pub(super) clusters: BTreeMap<ClusterName, HostedCluster>,
    pub(super) replicas: BTreeMap<StreamId, HostedReplica>,
    /// Ports of the replicas without a listener.
    ports: BTreeMap<u16, NodePort>,
    /// Replicas that are being removed.
    pub(super) removals: BTreeMap<StreamId, Ended>,
    /// Replicas that started dormant, and have no poll result yet.
    pub(super) unchecked: BTreeSet<StreamId>,
    pub(super) unchecked_added: Arc<Notify>,
}

/// Parts of the node that its inventory needs.
pub(super) struct Surroundings {
    pub(super) tenants: Arc<Tenants>,
    pub(super) entrances: Entrances,
    /// Address on which all ports listen.
    pub(super) listen: IpAddr,
    pub(super) gateway: Weak<Gateway>,
}

/// Cluster with its current configuration.
#[derive(Debug, Clone)]
pub(super) struct HostedCluster {
    pub(super) layout: Arc<ClusterLayout>,
    /// Separate from the layout, because connections keep the layout for longer than a plugin is attached.
    pub(super) plugins: Vec<Arc<Attached>>,
    /// For each plugin, whether its module was on the node.
    stored: Vec<bool>,
}

/// Replica that runs, or is dormant.
#[derive(Debug)]
pub(super) struct HostedReplica {
    pub(super) entrance: Entrance,
    /// `None` if the replica started on the shared port. All of its clients then come through its entrance.
    listener: Option<Arc<Bound>>,
    pub(super) identity: Identity,
    /// Whether being dormant implies that its shard is asleep. False until the replica has run, or the log has confirmed that.
    pub(super) is_known_asleep: bool,
    keeper: Option<Task>,
}

/// Immutable properties of a replica. If one of them differs, it is another replica. Two exceptions: a replica can be retired, and one that
/// started on the shared port can get another port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) cluster: ClusterName,
    pub(super) shard: String,
    pub(super) port: u16,
    shares_port: bool,
    pub(super) is_retired: bool,
    /// Hash seed of its image.
    seed: u64,
}

impl Inventory {
    pub(super) fn new(node: Surroundings) -> Arc<Mutex<Self>> {
        Arc::new_cyclic(|this| {
            Mutex::new(Self {
                node,
                this: this.clone(),
                clusters: BTreeMap::new(),
                replicas: BTreeMap::new(),
                ports: BTreeMap::new(),
                removals: BTreeMap::new(),
                unchecked: BTreeSet::new(),
                unchecked_added: Arc::default(),
            })
        })
    }

    /// Adds a cluster, or changes it. If its tenant can't take the order, the cluster stays unchanged.
    pub(super) fn configure(&mut self, name: ClusterName, cluster: HostedCluster) -> Result<(), HostError> {
        if let Some(before) = self.clusters.get(&name) {
            if before.is_same(&cluster) {
                return Ok(());
            }
            let replicas = before
                .layout
                .all_shards()
                .filter_map(|shard| self.replicas.get(&shard.stream));
            let mut own = replicas.filter(|replica| replica.identity.cluster == name);
            if let Some(running) = own.find_map(|replica| replica.entrance.running()) {
                running.link.configure(&cluster.layout, &cluster.plugins)?;
            }
        }
        self.clusters.insert(name, cluster);
        Ok(())
    }

    /// Hosts a replica of a known cluster. Idempotent. A replica that can sleep starts dormant.
    pub(super) fn host(&mut self, stream: StreamId, identity: &Identity) -> Result<(), HostError> {
        let (cluster, shard) = (identity.cluster.name.clone(), identity.shard.clone());
        let known = self.replicas.get(&stream);
        if known.is_some_and(|known| !known.can_become(identity)) {
            return Err(HostError::StreamTaken { cluster, shard, stream });
        }
        let address = SocketAddr::new(self.node.listen, identity.port);
        let unbound = |source| HostError::Port {
            cluster,
            shard,
            address,
            source,
        };
        let mut listener = None;
        if known.map_or(identity.shares_port, |known| known.listener.is_none()) {
            let only = (!identity.shares_port).then_some(stream);
            if self.ports.get(&identity.port).is_none_or(|port| port.only != only) {
                let port = NodePort::open(address, only, &self.node).map_err(unbound)?;
                self.ports.insert(identity.port, port);
            }
        } else if known.is_none() {
            let of_node = || Some(Arc::clone(&self.ports.get(&identity.port)?.bound));
            let open = self
                .partner_of(stream, identity)
                .and_then(|partner| partner.listener.clone().or_else(of_node));
            listener = Some(open.map_or_else(|| Bound::open(address), Ok).map_err(unbound)?);
        }
        if self.replicas.contains_key(&stream) {
            self.update_dormant(stream);
            return Ok(());
        }
        let (entrance, services) = (
            self.node.entrances.open(stream),
            Arc::clone(&self.node.tenants.services),
        );
        let keeper = Keeper {
            inventory: self.this.clone(),
            stream,
            listener: listener.as_ref().map(|bound| Arc::clone(&bound.0)),
            needed: Arc::clone(&entrance.needed),
        };
        let replica = HostedReplica {
            entrance,
            listener,
            identity: identity.clone(),
            is_known_asleep: false,
            keeper: None,
        };
        self.replicas.insert(stream, replica);
        let ended = self
            .begin(stream, &identity.cluster)
            .inspect_err(|_| drop(self.replicas.remove(&stream)))?;
        let keeper = Task(services.runtime.spawn(keeper.run(ended).map(drop)));
        self.replicas
            .entry(stream)
            .and_modify(|replica| replica.keeper = Some(keeper));
        services
            .reports
            .hosted
            .send_modify(|streams| drop(streams.insert(stream, identity.cluster.clone())));
        info!(cluster = %identity.cluster.name, %stream, port = identity.port, "hosting a shard");
        Ok(())
    }

    /// Returns the other replica with the same address. The two share their port and their worker.
    fn partner_of(&self, stream: StreamId, identity: &Identity) -> Option<&HostedReplica> {
        let layout = &self.clusters.get(&identity.cluster)?.layout;
        self.replicas
            .get(&layout.partner_of(stream, self.node.tenants.process.settings.node)?)
    }

    /// Starts a new replica, and returns a future of its end. `None` if it starts dormant.
    fn begin(&mut self, stream: StreamId, cluster: &ClusterName) -> Result<Option<Ended>, Undelivered> {
        let tenants = &self.node.tenants;
        let sleeper = self
            .clusters
            .get(cluster)
            .filter(|cluster| cluster.layout.sleeps_after(stream).is_some());
        let incarnation = Incarnation::new(tenants.process.ids.next_seed());
        let Some((cluster, incarnation)) = sleeper.zip(incarnation) else {
            return self.start(stream).map(Some);
        };
        let report = ReplicaReport::dormant(stream, incarnation, cluster.layout.users.digest());
        tenants.services.reports.put_dormant(report);
        self.unchecked.insert(stream);
        self.unchecked_added.notify_one();
        Ok(None)
    }

    /// Starts a dormant replica in its tenant, and returns a future of its end.
    pub(super) fn start(&mut self, stream: StreamId) -> Result<Ended, Undelivered> {
        let replica = self.replicas.get_mut(&stream).ok_or(Undelivered::Busy)?;
        let listener = replica.listener.as_ref().map(|bound| Arc::clone(&bound.0));
        let running = (self.clusters.get(&replica.identity.cluster).ok_or(Undelivered::Busy)).and_then(|cluster| {
            let cluster = (&cluster.layout, &cluster.plugins[..]);
            self.node
                .tenants
                .host(cluster, stream, listener, replica.is_known_asleep)
        });
        replica.entrance.set(running.as_ref().ok().cloned());
        let ended = running?.ended;
        replica.is_known_asleep = true;
        self.unchecked.remove(&stream);
        Ok(ended)
    }

    /// Removes a replica, and closes its port at once: its worker may be busy for long, and another tenant may be given the port.
    pub(super) fn remove(&mut self, stream: StreamId) -> Result<(), Undelivered> {
        if let Some(running) = self
            .replicas
            .get(&stream)
            .and_then(|replica| replica.entrance.running())
        {
            running.link.tenant.send(Order::Remove(stream))?;
            self.removals.insert(stream, running.ended);
        }
        self.replicas.remove(&stream);
        self.unchecked.remove(&stream);
        let services = &self.node.tenants.services;
        services.reports.remove(stream);
        services.room.remove(stream);
        Ok(())
    }

    /// Returns the pending removal of a stream's previous replica, if any. Fails if its worker is stuck, so that nobody waits for it.
    pub(super) fn removal_of(&self, stream: StreamId) -> Result<Option<Ended>, Undelivered> {
        match self.removals.get(&stream) {
            Some(_) if self.node.tenants.services.reports.is_stuck(stream) => Err(Undelivered::Stuck),
            removal => Ok(removal.cloned()),
        }
    }

    /// Closes the ports that no replica needs any more.
    pub(super) fn close_unused_ports(&mut self) {
        let replicas = &self.replicas;
        self.ports.retain(|port, open| {
            let mut all = replicas.iter().filter(|(_, replica)| replica.listener.is_none());
            all.any(|(stream, HostedReplica { identity, .. })| {
                identity.port == *port && open.only == (!identity.shares_port).then_some(*stream)
            })
        });
    }

    /// Closes all ports, and starts no replica any more.
    pub(super) fn close_ports(&mut self) {
        self.replicas.clear();
        self.ports.clear();
    }

    /// Returns the plugins of all clusters that have a replica here, and notes which of these are dormant.
    pub(super) fn plugins(&self) -> Vec<Arc<Attached>> {
        let mut all = Vec::new();
        for cluster in self.clusters.values().filter(|cluster| !cluster.plugins.is_empty()) {
            let replicas = || {
                cluster
                    .layout
                    .all_shards()
                    .filter_map(|shard| self.replicas.get(&shard.stream))
            };
            if replicas().next().is_some() {
                let is_dormant = replicas().all(|replica| replica.entrance.running().is_none());
                cluster.plugins.iter().for_each(|plugin| plugin.set_dormant(is_dormant));
                all.extend_from_slice(&cluster.plugins);
            }
        }
        all
    }
}

impl HostedReplica {
    /// Whether the replica can go on with this identity.
    pub(super) fn can_become(&self, wanted: &Identity) -> bool {
        let own = &self.identity;
        let is_same_shard = (&own.cluster, &own.shard, own.seed) == (&wanted.cluster, &wanted.shard, wanted.seed);
        let keeps_port = self.listener.is_none() || (own.port, own.shares_port) == (wanted.port, wanted.shares_port);
        is_same_shard && keeps_port && (wanted.is_retired || !own.is_retired)
    }
}

impl HostedCluster {
    /// Whether layout and plugins are the same, so that the tenant needs no update.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let mut plugins = self.plugins.iter().zip(&other.plugins);
        let same_plugins = self.plugins.len() == other.plugins.len() && plugins.all(|(one, two)| Arc::ptr_eq(one, two));
        self.layout == other.layout && same_plugins && self.stored == other.stored
    }

    /// Creates a cluster from a valid layout. Fails if its certificate can't be used.
    pub(super) fn of(
        mut layout: ClusterLayout,
        before: Option<&Self>,
        service: &Arc<PluginService>,
    ) -> Result<Self, HostError> {
        if !before.is_some_and(|before| before.layout.has_certificates_of(&layout)) {
            check_certificate(&layout)?;
        }
        let attached = before.map(|before| before.plugins.as_slice()).unwrap_or_default();
        let plugins = Attached::all(&layout, attached, service);
        layout.plugins = Vec::new();
        let layout = Arc::new(layout);
        let stored = plugins.iter().map(|plugin| plugin.is_stored()).collect();
        Ok(Self {
            layout,
            plugins,
            stored,
        })
    }
}

impl Identity {
    /// Returns the identity of the replica on this node, or `None` if the node doesn't host the shard.
    pub(super) fn of(cluster: &ClusterLayout, shard: &ShardLayout, node: NodeId) -> Option<Self> {
        let replica = shard.replica_on(node)?;
        Some(Self {
            cluster: ClusterName::of(cluster),
            shard: shard.name.clone(),
            port: replica.address.port,
            shares_port: replica.shares_port,
            is_retired: cluster.retired_on(shard.stream, node).is_some(),
            seed: cluster.seed,
        })
    }
}
