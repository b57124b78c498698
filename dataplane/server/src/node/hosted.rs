//! Inventory of a data node: its clusters, replicas and ports.
//! Guarantees that a port is open as long as a replica has it. Leaves to `apply` what is hosted, and to `dormant` when a replica has to run.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use futures::FutureExt;
use tenure_tenant::check_certificate;
use tenure_tenant::messages::ReplicaReport;
use tenure_types::{Incarnation, NodeId, StreamId};
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;
use tracing::info;

use super::dormant::Keeper;
use super::host_error::HostError;
use super::port::NodePort;
use crate::entrances::{Entrance, Entrances};
use crate::gateway::Gateway;
use crate::layout::{ClusterLayout, ClusterName, ShardLayout};
use crate::plugins::{Attached, PluginService};
use crate::task::Task;
use crate::tenants::{Confirmed, Ended, Tenants, Undelivered};

/// Clusters, replicas and ports of a node. Never locked during a wait, because clients of dormant replicas need it.
pub(super) struct Inventory {
    pub(super) node: Surroundings,
    this: Weak<Mutex<Self>>,
    pub(super) clusters: BTreeMap<ClusterName, HostedCluster>,
    pub(super) replicas: BTreeMap<StreamId, HostedReplica>,
    ports: BTreeMap<u16, NodePort>,
    /// Replicas that are being removed, and since when.
    pub(super) removals: BTreeMap<StreamId, (Instant, Ended)>,
    /// Newest change of each cluster that its tenant may not have taken yet, with the time at which it was sent.
    pub(super) unconfirmed: BTreeMap<ClusterName, (Instant, Confirmed)>,
    /// Replicas that started dormant, and have no poll result yet.
    pub(super) unchecked: BTreeSet<StreamId>,
    pub(super) unchecked_added: Arc<Notify>,
    /// Whether the node stops, and so hosts no new replica.
    pub(super) is_stopping: bool,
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
    pub(super) identity: Identity,
    began_on_shared_port: bool,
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
                unconfirmed: BTreeMap::new(),
                unchecked: BTreeSet::new(),
                unchecked_added: Arc::default(),
                is_stopping: false,
            })
        })
    }

    /// Adds a cluster, or changes it.
    pub(super) fn configure(&mut self, name: ClusterName, cluster: HostedCluster) {
        if let Some(before) = self.clusters.get(&name) {
            if before.is_same(&cluster) {
                return;
            }
            let replicas = before
                .layout
                .all_shards()
                .filter_map(|shard| self.replicas.get(&shard.stream));
            let mut own = replicas.filter(|replica| replica.identity.cluster == name);
            if let Some(running) = own.find_map(|replica| replica.entrance.running()) {
                let confirmed = running.link.configure(&cluster.layout, &cluster.plugins);
                self.unconfirmed.insert(name.clone(), (Instant::now(), confirmed));
            }
        }
        self.clusters.insert(name, cluster);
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
        self.open_port(stream, identity, address).map_err(unbound)?;
        if self.replicas.contains_key(&stream) {
            self.update_dormant(stream);
            return Ok(());
        }
        let (entrance, services) = (
            (self.node.entrances).open(stream, identity.cluster.tenant, &self.node.tenants),
            Arc::clone(&self.node.tenants.services),
        );
        let keeper = Keeper {
            inventory: self.this.clone(),
            stream,
            needed: Arc::clone(&entrance.needed),
        };
        let replica = HostedReplica {
            entrance,
            identity: identity.clone(),
            began_on_shared_port: identity.shares_port,
            is_known_asleep: false,
            keeper: None,
        };
        self.replicas.insert(stream, replica);
        let ended = self.begin(stream, &identity.cluster).inspect_err(|_| {
            self.replicas.remove(&stream);
            self.close_unused_ports();
        })?;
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

    /// Makes the port of a replica lead to it. Only the two replicas of an address in a resharding share a port that isn't the shared one.
    fn open_port(&mut self, stream: StreamId, identity: &Identity, address: SocketAddr) -> std::io::Result<()> {
        let node = self.node.tenants.process.settings.node;
        let layout = self.clusters.get(&identity.cluster).map(|cluster| &cluster.layout);
        let (partner, is_successor) = layout.map_or((None, false), |layout| {
            (
                layout.partner_of(stream, node),
                layout.predecessor_of(stream, node).is_some(),
            )
        });
        let mut is_open = false;
        if let Some(port) = self.ports.get(&identity.port) {
            port.replicas.send_modify(|replicas| match replicas {
                None => is_open = identity.shares_port,
                Some(_) if identity.shares_port => {}
                Some(streams) => {
                    if streams[..] == *partner.as_slice() {
                        streams.insert(usize::from(is_successor), stream);
                    }
                    is_open = streams.contains(&stream);
                }
            });
        }
        if !is_open {
            let replicas = (!identity.shares_port).then(|| vec![stream]);
            self.ports
                .insert(identity.port, NodePort::open(address, replicas, &self.node)?);
        }
        Ok(())
    }

    /// Starts a new replica, and returns a future of its end. `None` if it starts dormant.
    fn begin(&mut self, stream: StreamId, cluster: &ClusterName) -> Result<Option<Ended>, Undelivered> {
        let tenants = &self.node.tenants;
        let sleeper = self
            .clusters
            .get(cluster)
            .filter(|cluster| cluster.layout.sleeps_after(stream).is_some());
        let incarnation = Incarnation::new(tenants.process.seeds.next());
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
        let probation = replica.entrance.take_probation();
        let running = (self.clusters.get(&replica.identity.cluster).ok_or(Undelivered::Busy)).and_then(|cluster| {
            let probation = probation.filter(|_| cluster.layout.sleeps_after(stream).is_some());
            let cluster = (&cluster.layout, &cluster.plugins[..]);
            (self.node.tenants).host(cluster, stream, replica.is_known_asleep, probation)
        });
        replica.entrance.set(running.as_ref().ok().cloned());
        let ended = running?.ended;
        replica.is_known_asleep = true;
        self.unchecked.remove(&stream);
        Ok(ended)
    }

    /// Removes a replica, and closes its entrance at once: its worker may be busy for long.
    pub(super) fn remove(&mut self, stream: StreamId) {
        // The entrance is dropped first, so that a port offers a client that is refused from now on to the successor.
        let running = (self.replicas.remove(&stream)).and_then(|replica| replica.entrance.running());
        let services = Arc::clone(&self.node.tenants.services);
        self.unchecked.remove(&stream);
        services.reports.remove(stream);
        let Some(running) = running else {
            return services.room.remove(stream);
        };
        running.link.remove(stream);
        // It counts as held, and so is reported, until its memory is free.
        services.room.end(stream);
        let ended = running.ended.after(move || services.room.remove(stream));
        tokio::spawn(ended.clone());
        self.removals.insert(stream, (Instant::now(), ended));
    }

    /// Begins the stop of the node. Stops the replicas of shards that another node can serve, and returns their ends.
    pub(super) fn stop_replicated(&mut self) -> Vec<Ended> {
        self.is_stopping = true;
        let shards = self.clusters.values().flat_map(|cluster| cluster.layout.live_shards());
        let alone = BTreeSet::from_iter(
            shards
                .filter(|shard| shard.replicas.len() == 1)
                .map(|shard| shard.stream),
        );
        let is_replicated =
            |stream: &StreamId, replica: &mut HostedReplica| replica.identity.is_retired || !alone.contains(stream);
        let stop = |(stream, replica): (StreamId, HostedReplica)| {
            let running = replica.entrance.running()?;
            running.link.remove(stream);
            Some(running.ended)
        };
        let mut ends = Vec::from_iter(self.replicas.extract_if(.., is_replicated).filter_map(stop));
        ends.extend(self.removals.values().map(|(_, ended)| ended.clone()));
        self.close_unused_ports();
        ends
    }

    /// Whether several tenants have replicas here.
    pub(super) fn is_shared(&self) -> bool {
        let mut tenants = self.replicas.values().map(|replica| replica.identity.cluster.tenant);
        tenants.next().is_some_and(|first| tenants.any(|other| other != first))
    }

    /// Returns the pending removal of a stream's previous replica, if any. Fails if its worker is stuck, so that nobody waits for it.
    pub(super) fn removal_of(&self, stream: StreamId) -> Result<Option<(Instant, Ended)>, Undelivered> {
        match self.removals.get(&stream) {
            Some(_) if self.node.tenants.services.reports.is_stuck(stream) => Err(Undelivered::Stuck),
            removal => Ok(removal.cloned()),
        }
    }

    /// Closes the ports that no replica needs any more.
    pub(super) fn close_unused_ports(&mut self) {
        let replicas = &self.replicas;
        let shared = replicas.values().filter(|replica| replica.identity.shares_port);
        let shared = BTreeSet::from_iter(shared.map(|replica| replica.identity.port));
        self.ports.retain(|port, open| {
            let is_here = |stream: &StreamId| {
                (replicas.get(stream))
                    .is_some_and(|replica| (replica.identity.port, replica.identity.shares_port) == (*port, false))
            };
            open.replicas
                .send_modify(|streams| streams.iter_mut().for_each(|streams| streams.retain(is_here)));
            (open.replicas.borrow().as_ref()).map_or(shared.contains(port), |streams| !streams.is_empty())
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
        let keeps_port = self.began_on_shared_port || (own.port, own.shares_port) == (wanted.port, wanted.shares_port);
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
