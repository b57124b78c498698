//! Inventory of a data node: its clusters, replicas and workers.
//! Guarantees that a worker runs as long as it has a replica, and that a port is open as long as a replica has it. Leaves to `apply` what is
//! hosted, and to `dormant` when a replica needs a worker.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use futures::FutureExt;
use rustls::ServerConfig;
use tenure_types::{Incarnation, NodeId, StreamId, TenantId};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Notify, mpsc, oneshot, watch};
use tracing::info;

use super::StartError;
use super::dormant::{Keeper, Kept};
use super::host_error::HostError;
use super::port::{Bound, NodePort};
use crate::background::Task;
use crate::cluster_name::ClusterName;
use crate::forwarded::Entrance;
use crate::gateway::Gateway;
use crate::layout::{ClusterLayout, ShardLayout};
use crate::plugin::Attached;
use crate::replica::ReplicaReport;
use crate::tls;
use crate::worker::{self, NewReplica, Order, Removing, Shared, Stuck, Watched, WorkerHandle, WorkerId, WorkerParts};

/// Maximum number of pending orders to a worker.
const ORDERS_MAX: usize = 1024;

/// Clusters, replicas and workers of a node. Never locked during a wait, because clients of dormant replicas need it.
pub(super) struct Inventory {
    pub(super) node: Surroundings,
    this: Weak<Mutex<Self>>,
    /// Order channel of each worker with replicas, and their number. A worker ends when it is removed here, and its removals are complete.
    pub(super) workers: BTreeMap<WorkerId, (mpsc::Sender<Order>, usize)>,
    /// All workers that may still run.
    handles: BTreeMap<WorkerId, WorkerHandle>,
    pub(super) clusters: BTreeMap<ClusterName, HostedCluster>,
    pub(super) replicas: BTreeMap<StreamId, HostedReplica>,
    /// Ports of the replicas without a listener.
    ports: BTreeMap<u16, NodePort>,
    /// Replicas that are being removed.
    pub(super) removals: BTreeMap<StreamId, Removal>,
    /// Replicas that have begun dormant, and about which the log has not answered yet.
    pub(super) unchecked: BTreeSet<StreamId>,
    pub(super) unchecked_added: Arc<Notify>,
}

/// Channel that closes when the removal of a replica is complete.
type Removal = futures::future::Shared<oneshot::Receiver<Infallible>>;

/// Parts of the node that its inventory needs.
pub(super) struct Surroundings {
    pub(super) shared: Arc<Shared>,
    /// Maximum number of workers for each tenant.
    pub(super) workers_max: NonZeroUsize,
    /// Address on which all ports listen.
    pub(super) listen: IpAddr,
    /// Runtime for shared ports and dormant replicas.
    pub(super) runtime: Handle,
    pub(super) gateway: Weak<Gateway>,
    /// Runtime that restarts workers.
    pub(super) supervisor: Handle,
    pub(super) stop: watch::Receiver<bool>,
    pub(super) alive: mpsc::WeakSender<Infallible>,
    /// Receives the workers, whenever they change.
    pub(super) workers: watch::Sender<Vec<WorkerHandle>>,
    /// Receives the streams of the replicas, with their clusters.
    pub(super) streams: watch::Sender<BTreeMap<StreamId, ClusterName>>,
}

/// Cluster with its current configuration.
#[derive(Debug, Clone)]
pub(super) struct HostedCluster {
    pub(super) layout: Arc<ClusterLayout>,
    /// TLS configuration while a worker has it. With its cache of sessions it is several times as large as all else of a dormant replica.
    tls: Weak<ServerConfig>,
    /// Separate from the layout, because connections keep the layout for longer than a plugin is attached.
    pub(super) plugins: Vec<Arc<Attached>>,
}

/// Replica and its worker.
#[derive(Debug)]
pub(super) struct HostedReplica {
    /// `None` while it is dormant.
    pub(super) worker: Option<WorkerId>,
    /// `None` if it has begun at the shared port. All its clients then come through its entrance.
    listener: Option<Arc<Bound>>,
    pub(super) identity: Identity,
    /// Whether its shard is known to sleep whenever it is dormant.
    pub(super) has_rested: bool,
    /// Tells its keeper to start it.
    pub(super) needed: Arc<Notify>,
    keeper: Option<Task>,
}

/// Properties that never change during the life of a replica. If one of them differs, it is another replica. The exceptions: it can be
/// retired, and one that has begun at the shared port can get another port.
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

/// Sends an order without waiting, because the thread may be busy for long, and other tenants have orders, too.
fn order(orders: &mpsc::Sender<Order>, order: Order) -> Result<(), HostError> {
    orders.try_send(order).map_err(|_| HostError::Busy)
}

impl Inventory {
    pub(super) fn new(node: Surroundings) -> Arc<Mutex<Self>> {
        Arc::new_cyclic(|this| {
            Mutex::new(Self {
                node,
                this: this.clone(),
                workers: BTreeMap::new(),
                handles: BTreeMap::new(),
                clusters: BTreeMap::new(),
                replicas: BTreeMap::new(),
                ports: BTreeMap::new(),
                removals: BTreeMap::new(),
                unchecked: BTreeSet::new(),
                unchecked_added: Arc::default(),
            })
        })
    }

    /// Adds a cluster, or changes it. If a worker can't take the order, the cluster stays unchanged.
    pub(super) fn configure(&mut self, name: ClusterName, mut cluster: HostedCluster) -> Result<(), HostError> {
        if let Some(before) = self.clusters.get(&name) {
            if before.is_same(&cluster) {
                return Ok(());
            }
            cluster.keep_tls_of(before);
            let replicas = before
                .layout
                .all_shards()
                .filter_map(|shard| self.replicas.get(&shard.stream));
            let workers = BTreeSet::from_iter(replicas.filter_map(|replica| replica.worker));
            for (id, (orders, _)) in workers.iter().filter_map(|id| self.workers.get_key_value(id)) {
                if orders.capacity() < ORDERS_MAX / 2 {
                    self.check_answers(*id)?;
                }
                let tls = cluster.tls()?;
                order(
                    orders,
                    Order::Cluster(Arc::clone(&cluster.layout), tls, cluster.plugins.clone()),
                )?;
                // The worker takes its orders with the sign of life, and so before it runs another request, even if it is stuck now.
                if let Some(handle) = self.handles.get(id) {
                    handle.watched.pulse.request(self.node.shared.clock.boot());
                }
            }
        }
        self.clusters.insert(name, cluster);
        Ok(())
    }

    /// Hosts a replica of a known cluster, unless that is done already. One that can sleep begins dormant.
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
        let keeper = Keeper {
            inventory: self.this.clone(),
            stream,
            listener: listener.as_ref().map(|bound| Arc::clone(&bound.0)),
            needed: Arc::default(),
        };
        let replica = HostedReplica {
            worker: None,
            listener,
            identity: identity.clone(),
            has_rested: false,
            needed: Arc::clone(&keeper.needed),
            keeper: None,
        };
        self.replicas.insert(stream, replica);
        let kept = self
            .begin(stream, &identity.cluster)
            .inspect_err(|_| drop(self.replicas.remove(&stream)))?;
        let keeper = Task(self.node.runtime.spawn(keeper.run(kept).map(drop)));
        self.replicas
            .entry(stream)
            .and_modify(|replica| replica.keeper = Some(keeper));
        self.node
            .streams
            .send_modify(|streams| drop(streams.insert(stream, identity.cluster.clone())));
        info!(cluster = %identity.cluster.name, %stream, port = identity.port, "hosting a shard");
        Ok(())
    }

    /// Returns the other replica with the same address. The two share their port and their worker.
    fn partner_of(&self, stream: StreamId, identity: &Identity) -> Option<&HostedReplica> {
        let layout = &self.clusters.get(&identity.cluster)?.layout;
        self.replicas.get(&layout.partner_of(stream, self.node.shared.node)?)
    }

    fn begin(&mut self, stream: StreamId, cluster: &ClusterName) -> Result<Kept, HostError> {
        let shared = &self.node.shared;
        let entrance = shared.forwarders.entrances().open(stream);
        let sleeper = self
            .clusters
            .get(cluster)
            .filter(|cluster| cluster.layout.sleeps_after(stream).is_some());
        let incarnation = Incarnation::new(shared.next_seed.fetch_add(1, Ordering::Relaxed));
        let Some((cluster, incarnation)) = sleeper.zip(incarnation) else {
            return self.start(stream, entrance).map(Kept::Running);
        };
        let report = ReplicaReport::dormant(stream, incarnation, cluster.layout.users.digest());
        shared.reports.put_dormant(report);
        self.unchecked.insert(stream);
        self.unchecked_added.notify_one();
        Ok(Kept::Dormant(entrance))
    }

    /// Gives a dormant replica to a worker. Returns the channel by which that gives it back.
    pub(super) fn start(
        &mut self,
        stream: StreamId,
        entrance: Entrance,
    ) -> Result<oneshot::Receiver<Entrance>, HostError> {
        // The shard is missing if a worker has not taken the last change of the cluster.
        let replica = self.replicas.get(&stream).ok_or(HostError::Busy)?;
        let of_partner = self
            .partner_of(stream, &replica.identity)
            .and_then(|partner| partner.worker);
        let worker = of_partner.unwrap_or_else(|| self.least_loaded_worker(replica.identity.cluster.tenant));
        self.check_answers(worker)?;
        let cluster = self
            .clusters
            .get_mut(&replica.identity.cluster)
            .ok_or(HostError::Busy)?;
        let (unused, returned) = oneshot::channel();
        let new = NewReplica {
            listener: replica.listener.as_ref().map(|bound| Arc::clone(&bound.0)),
            entrance: Some(entrance),
            is_resting: replica.has_rested,
            unused: Some(unused),
            shard: cluster.layout.shard(stream).ok_or(HostError::Busy)?.clone(),
            tls: cluster.tls()?,
            cluster: Arc::clone(&cluster.layout),
            plugins: cluster.plugins.clone(),
        };
        let running = self.handles.get(&worker).and_then(|handle| handle.orders.upgrade());
        let orders = running.map_or_else(|| self.start_worker(worker, &new.cluster.tenant_name), Ok)?;
        order(&orders, Order::Host(Box::new(new)))?;
        self.workers.entry(worker).or_insert((orders, 0)).1 += 1;
        self.unchecked.remove(&stream);
        let started = |replica: &mut HostedReplica| (replica.worker, replica.has_rested) = (Some(worker), true);
        self.replicas.entry(stream).and_modify(started);
        Ok(returned)
    }

    /// Removes a replica, and closes its port at once: its worker may be busy for long, and another tenant may be given the port.
    pub(super) fn remove(&mut self, stream: StreamId) -> Result<(), HostError> {
        let worker = self.replicas.get(&stream).and_then(|replica| replica.worker);
        if let Some((worker, (orders, _))) = worker.and_then(|worker| Some((worker, self.workers.get(&worker)?))) {
            let ((_done, done), _orders) = (oneshot::channel(), orders.clone());
            order(orders, Order::Remove(stream, Removing { _done, _orders }))?;
            self.removals.insert(stream, done.shared());
            self.unload(worker);
        }
        self.replicas.remove(&stream);
        self.unchecked.remove(&stream);
        let Surroundings { shared, streams, .. } = &self.node;
        shared.forwarders.entrances().close(stream);
        shared.reports.remove_dormant(stream);
        shared.room.remove(stream);
        streams.send_modify(|streams| drop(streams.remove(&stream)));
        Ok(())
    }

    /// Returns the removal of a stream's earlier replica, if it may not be complete. Fails if the tenant is stuck, so that nobody waits for it.
    pub(super) fn removal_of(&self, stream: StreamId, tenant: TenantId) -> Result<Option<Removal>, Stuck> {
        let removal = self.removals.get(&stream).cloned();
        let checked = removal.map(|done| self.check_answers(self.least_loaded_worker(tenant)).map(|()| done));
        checked.transpose()
    }

    /// Notes that a worker has one replica less. It stops after the last one.
    pub(super) fn unload(&mut self, worker: WorkerId) {
        if let Some((_, replicas @ 2..)) = self.workers.get_mut(&worker) {
            *replicas -= 1;
        } else {
            self.workers.remove(&worker);
            self.publish_workers();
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

    /// Starts a worker without replicas. Returns the channel for its orders.
    fn start_worker(&mut self, id: WorkerId, tenant_name: &str) -> Result<mpsc::Sender<Order>, HostError> {
        let ((orders, received), watched) = (mpsc::channel(ORDERS_MAX), Watched::new(tenant_name));
        let parts = WorkerParts {
            id,
            shared: Arc::clone(&self.node.shared),
            watched: Arc::clone(&watched),
            supervisor: self.node.supervisor.clone(),
            stop: self.node.stop.clone(),
            orders: received,
            // Missing once the node stops.
            alive: self.node.alive.upgrade().ok_or(HostError::Busy)?,
        };
        worker::start(parts).map_err(StartError::Thread)?;
        let handle = WorkerHandle {
            orders: orders.downgrade(),
            watched,
        };
        self.handles.insert(id, handle);
        self.publish_workers();
        Ok(orders)
    }

    /// Publishes the workers that may still run.
    pub(super) fn publish_workers(&mut self) {
        self.handles.retain(|_, handle| handle.orders.strong_count() > 0);
        self.node.workers.send_replace(self.handles.values().cloned().collect());
    }

    /// Returns the worker of a tenant with the fewest replicas. It may not have been started yet.
    fn least_loaded_worker(&self, tenant: TenantId) -> WorkerId {
        let all = (0..self.node.workers_max.get()).map(|number| WorkerId { tenant, number });
        let least = all.min_by_key(|id| self.workers.get(id).map_or(0, |(_, replicas)| *replicas));
        least.unwrap_or(WorkerId { tenant, number: 0 })
    }

    /// Fails if a worker is stuck. Its queue must keep room for removals.
    fn check_answers(&self, worker: WorkerId) -> Result<(), Stuck> {
        let is_stuck = self
            .handles
            .get(&worker)
            .is_some_and(|handle| handle.watched.is_stuck());
        if is_stuck { Err(Stuck) } else { Ok(()) }
    }

    /// Returns the plugins of all clusters that have a replica here.
    pub(super) fn plugins(&self) -> Vec<Arc<Attached>> {
        let is_hosted = |cluster: &&HostedCluster| {
            let mut shards = cluster.layout.all_shards();
            !cluster.plugins.is_empty() && shards.any(|shard| self.replicas.contains_key(&shard.stream))
        };
        let all = self
            .clusters
            .values()
            .filter(is_hosted)
            .flat_map(|cluster| &cluster.plugins);
        all.filter(|attached| attached.module().is_some()).cloned().collect()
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
    /// Whether layout and plugins are the same, so that workers need no update.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let mut plugins = self.plugins.iter().zip(&other.plugins);
        let same_plugins = self.plugins.len() == other.plugins.len() && plugins.all(|(one, two)| Arc::ptr_eq(one, two));
        self.layout == other.layout && same_plugins
    }

    /// Creates a cluster from a valid layout. Fails if its certificate can't be used.
    pub(super) fn of(mut layout: ClusterLayout, before: Option<&Self>) -> Result<Self, HostError> {
        let attached = before.map(|before| before.plugins.as_slice()).unwrap_or_default();
        let plugins = Attached::all(&layout, attached);
        layout.plugins = Vec::new();
        let mut cluster = Self {
            layout: Arc::new(layout),
            tls: Weak::new(),
            plugins,
        };
        if !before.is_some_and(|before| cluster.keep_tls_of(before)) {
            cluster.tls()?;
            cluster.tls = Weak::new();
        }
        Ok(cluster)
    }

    /// Takes the TLS configuration if the certificates are the same, so that TLS sessions can be resumed. Returns whether they are.
    fn keep_tls_of(&mut self, before: &Self) -> bool {
        let (own, other) = (&self.layout, &before.layout);
        let is_same = own.tls == other.tls && own.users.authorities_pem() == other.users.authorities_pem();
        if is_same {
            self.tls = before.tls.clone();
        }
        is_same
    }

    /// Returns the TLS configuration for a worker. `None`: without TLS.
    fn tls(&mut self) -> Result<Option<Arc<ServerConfig>>, HostError> {
        let Some(shown) = &self.layout.tls else { return Ok(None) };
        let create = || tls::server_config(shown, self.layout.users.authorities_pem());
        let config = self
            .tls
            .upgrade()
            .map_or_else(create, Ok)
            .map_err(|source| HostError::Tls {
                cluster: self.layout.name.clone(),
                source,
            })?;
        self.tls = Arc::downgrade(&config);
        Ok(Some(config))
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
