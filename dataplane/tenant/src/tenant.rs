//! Tenant on a node: takes the orders of the node, and gives its replicas to its workers.
//! Guarantees that no order waits for a worker, which may be busy for long. A worker runs as long as it has a replica, including one that is
//! being removed: otherwise a tenant could get a new thread while its old one is stuck.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak};
use std::time::Duration;

use futures::future::join_all;
use tenure_types::{StreamId, TenantId};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::layout::ClusterName;
use crate::messages::{
    Cluster, Declined, Figures, Handed, MeasuredWorker, NewReplica, Notice, Notices, Offer, Order, Reply,
};
use crate::plugin::{Attached, Modules};
use crate::process::{Account, Process};
use crate::tls::{self, UnusableCertificate};
use crate::worker::{self, ClusterConfig, Hosted, ORDERS_MAX, Shared, ToHost, Worker, WorkerOrder};

/// Timeout for the measurements of a worker.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tenant on a node. Its replicas stop when this is dropped.
pub struct Tenant {
    shared: Arc<Shared>,
    modules: Arc<Modules>,
    stop: watch::Sender<bool>,
    inventory: Mutex<Inventory>,
}

/// Parts of a tenant. Its workers keep them alive, so each entry may be dead.
#[derive(Default)]
struct Inventory {
    /// Workers by their numbers.
    workers: BTreeMap<usize, Weak<Worker>>,
    replicas: BTreeMap<StreamId, Placed>,
    /// Newest configuration of each cluster.
    clusters: BTreeMap<ClusterName, Weak<ClusterConfig>>,
    /// Streams in the last [`Notice::Stuck`].
    stuck: BTreeSet<StreamId>,
}

/// Replica on a worker.
struct Placed {
    hosted: Weak<Hosted>,
    worker: usize,
    is_removed: bool,
}

/// Reason why a tenant doesn't take an order about a replica or a cluster. The node may repeat it.
#[derive(Debug, thiserror::Error)]
pub enum Undelivered {
    /// A worker is stuck.
    #[error("the tenant's thread on this node doesn't answer: it is busy with one request")]
    Stuck,
    /// The queue of a worker is full, or it has not taken an earlier order.
    #[error("the tenant's thread is busy with a command, retrying")]
    Busy,
    /// The process can't get more threads or file descriptors.
    #[error("could not start a thread")]
    Thread(#[source] io::Error),
    /// The TLS configuration can't be created.
    #[error(transparent)]
    Tls(#[from] UnusableCertificate),
}

impl Tenant {
    /// Creates a tenant without replicas, and so without threads.
    pub fn new(id: TenantId, process: Arc<Process>, notices: Notices) -> Self {
        let memory = Account::of(&process.pools.memory_bytes, id);
        Self {
            modules: Modules::new(Arc::clone(&process.plugin_host), memory),
            shared: Shared::new(id, process, notices),
            stop: watch::Sender::new(false),
            inventory: Mutex::default(),
        }
    }

    /// Delivers an order. Only `Host`, `Configure` and `Remove` can fail.
    pub fn send(&self, order: Order) -> Result<(), Undelivered> {
        let Shared { node, quotas, .. } = &*self.shared;
        let clock = &self.shared.process.clock;
        match order {
            Order::Host(new) => self.host(new)?,
            Order::Configure(cluster) => self.configure(cluster)?,
            Order::Remove(stream) => self.remove(stream)?,
            Order::Stop => _ = self.stop.send_replace(true),
            Order::Tick => {
                self.shared.leases.renew(node, clock);
                self.check_workers();
                self.modules.resume();
            }
            Order::Renewed(sent, answer) => self.shared.leases.on_answer(sent, answer, clock),
            Order::Observed(news) => self.shared.watchers.deliver(&news),
            Order::Platform(platform) => node.set_platform(platform),
            Order::UsersLease(term) => node.users_lease.set(term),
            Order::Loads(elsewhere) => quotas.set_elsewhere(elsewhere, clock.boot()),
            Order::Count(Figures::Load) => node.tell(Notice::Load(quotas.load(self.shared.id.get(), clock.boot()))),
            Order::Count(Figures::Usage) => self.shared.tell_usage(),
            Order::Count(Figures::Plugins) => {
                let clusters = Vec::from_iter(self.lock().clusters.values().filter_map(Weak::upgrade));
                let plugins = clusters.iter().flat_map(|cluster| &cluster.plugins);
                plugins.for_each(|plugin| plugin.tell_state());
            }
        }
        Ok(())
    }

    /// Offers a client to a replica. Returns the way for its socket. Waits while the replica is busy.
    pub async fn offer(&self, offer: Offer) -> Result<Reply<Handed>, Declined> {
        let hosted = self.lock().replicas.get(&offer.stream).map(|one| one.hosted.clone());
        let accepted = self.shared.entrances.offer(offer).await;
        accepted.ok_or_else(|| match hosted.is_some_and(|hosted| hosted.strong_count() > 0) {
            true => Declined::Refused,
            false => Declined::Ended,
        })
    }

    /// Measures the workers. Takes a second at most.
    pub async fn measure(&self) -> Vec<MeasuredWorker> {
        let workers = Vec::from_iter(self.lock().workers.values().filter_map(Weak::upgrade));
        let measure = async |worker: Arc<Worker>| {
            let ((reply, answer), watched) = (oneshot::channel(), &worker.watched);
            // The queue of a stuck worker must keep room for removals.
            let is_asked = !watched.is_stuck() && order(&worker, WorkerOrder::Measure(reply)).is_ok();
            let replicas = match is_asked {
                true => timeout(MEASURE_TIMEOUT, answer).await.ok().and_then(Result::ok),
                false => None,
            };
            // The tenant may have stopped meanwhile.
            (!worker.orders.is_closed()).then(|| MeasuredWorker {
                tenant_name: watched.heap.tenant_name.clone(),
                replicas,
                is_stuck: watched.is_stuck(),
                memory_bytes: watched.heap.held_bytes(),
                reloads: watched.heap.reloads(),
            })
        };
        Vec::from_iter(join_all(workers.into_iter().map(measure)).await.into_iter().flatten())
    }

    fn host(&self, new: NewReplica) -> Result<(), Undelivered> {
        let (mut inventory, settings) = (self.lock(), &self.shared.process.settings);
        let (stream, layout) = (new.stream, Arc::clone(&new.cluster.layout));
        // Removing one of two replicas of a stream would remove the other one as well.
        let shard = layout.shard(stream).filter(|_| inventory.replica(stream).is_none());
        let shard = shard.ok_or(Undelivered::Busy)?.clone();
        // The two replicas of an address share their connections.
        let partner = layout
            .partner_of(stream, settings.node)
            .and_then(|partner| inventory.worker_of(partner));
        let number = partner.unwrap_or_else(|| inventory.least_loaded(settings.workers.get()));
        let worker = match inventory.workers.get(&number).and_then(Weak::upgrade) {
            Some(worker) if worker.watched.is_stuck() => return Err(Undelivered::Stuck),
            Some(worker) => worker,
            None => {
                worker::start(&self.shared, &layout.tenant_name, self.stop.subscribe()).map_err(Undelivered::Thread)?
            }
        };
        let (name, config) = self.config_of(&inventory, new.cluster)?;
        let (hosted, newest) = (Hosted::new(Arc::clone(&worker), new.ended), Arc::downgrade(&config));
        let placed = Placed {
            hosted: Arc::downgrade(&hosted),
            worker: number,
            is_removed: false,
        };
        let replica = ToHost {
            config,
            shard,
            listener: new.listener,
            entrance: Some(self.shared.entrances.open(stream)),
            is_resting: new.is_resting,
            hosted,
        };
        order(&worker, WorkerOrder::Host(Box::new(replica)))?;
        inventory.workers.insert(number, Arc::downgrade(&worker));
        inventory.replicas.insert(stream, placed);
        inventory.clusters.insert(name, newest);
        Ok(())
    }

    fn configure(&self, cluster: Cluster) -> Result<(), Undelivered> {
        let mut inventory = self.lock();
        let (name, config) = self.config_of(&inventory, cluster)?;
        let before = inventory.clusters.get(&name).and_then(Weak::upgrade);
        let shards = before
            .iter()
            .chain([&config])
            .flat_map(|config| config.layout.all_shards());
        let numbers = BTreeSet::from_iter(shards.filter_map(|shard| inventory.worker_of(shard.stream)));
        for worker in numbers
            .iter()
            .filter_map(|number| inventory.workers.get(number)?.upgrade())
        {
            // The queue of a stuck worker must keep room for removals.
            if worker.orders.capacity() < ORDERS_MAX / 2 && worker.watched.is_stuck() {
                return Err(Undelivered::Stuck);
            }
            order(&worker, WorkerOrder::Configure(Arc::clone(&config)))?;
            // The worker takes its orders with the sign of life, and so before it runs another request, even if it is stuck now.
            worker.watched.pulse.request(self.shared.process.clock.boot());
        }
        if !numbers.is_empty() {
            inventory.clusters.insert(name, Arc::downgrade(&config));
        }
        Ok(())
    }

    /// Removes a replica, and closes its entrance at once: its worker may be busy for long.
    fn remove(&self, stream: StreamId) -> Result<(), Undelivered> {
        let Inventory { workers, replicas, .. } = &mut *self.lock();
        if let Some(placed) = replicas.get_mut(&stream).filter(|one| one.hosted.strong_count() > 0)
            && let Some(worker) = workers.get(&placed.worker).and_then(Weak::upgrade)
        {
            order(&worker, WorkerOrder::Remove(stream))?;
            placed.is_removed = true;
        }
        self.shared.entrances.close(stream);
        Ok(())
    }

    /// Returns a configuration for the workers. It keeps the plugins of the one before, and its TLS sessions if the certificates are the same.
    fn config_of(
        &self,
        inventory: &Inventory,
        Cluster { layout, plugins }: Cluster,
    ) -> Result<(ClusterName, Arc<ClusterConfig>), Undelivered> {
        let name = ClusterName::of(&layout);
        let before = inventory.clusters.get(&name).and_then(Weak::upgrade);
        let known = before.as_ref().map(|before| &before.plugins[..]);
        let plugins = Attached::all(&layout, plugins, known, &self.shared.node);
        self.modules.add(&plugins, known.unwrap_or_default());
        let tls = match &before {
            Some(before) if before.layout.has_certificates_of(&layout) => before.tls.clone(),
            Some(_) | None => tls::config_of(&layout)?,
        };
        let config = ClusterConfig { layout, tls, plugins };
        let same = before.filter(|before| before.is_same(&config));
        Ok((name, same.unwrap_or_else(|| Arc::new(config))))
    }

    /// Checks whether the workers answer, and forgets what has ended.
    fn check_workers(&self) {
        // The renewals of all tenants wait for this, and starting a thread may be slow.
        let mut inventory = match self.inventory.try_lock() {
            Ok(inventory) => inventory,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        inventory.replicas.retain(|_, placed| placed.hosted.strong_count() > 0);
        inventory.clusters.retain(|_, config| config.strong_count() > 0);
        let process = &self.shared.process;
        let is_stuck = |worker: Arc<Worker>| {
            worker
                .watched
                .check(process.clock.boot(), process.settings.demote_after)
        };
        let workers = inventory.workers.iter();
        let numbers = Vec::from_iter(workers.filter_map(|(number, one)| is_stuck(one.upgrade()?).then_some(*number)));
        let replicas = inventory.replicas.iter();
        let stuck = replicas.filter_map(|(stream, one)| numbers.contains(&one.worker).then_some(*stream));
        let stuck = BTreeSet::from_iter(stuck);
        if stuck != inventory.stuck {
            inventory.stuck.clone_from(&stuck);
            self.shared.node.tell(Notice::Stuck(stuck));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Tenant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Tenant").field(&self.shared.id).finish()
    }
}

impl Inventory {
    /// Returns the replica of a stream, unless it has ended.
    fn replica(&self, stream: StreamId) -> Option<&Placed> {
        self.replicas
            .get(&stream)
            .filter(|placed| placed.hosted.strong_count() > 0)
    }

    /// Returns the number of a replica's worker, unless the replica is being removed.
    fn worker_of(&self, stream: StreamId) -> Option<usize> {
        Some(self.replica(stream).filter(|placed| !placed.is_removed)?.worker)
    }

    /// Returns the number of the worker with the fewest replicas. It may not have been started yet.
    fn least_loaded(&self, workers_max: usize) -> usize {
        // Each replica holds its worker.
        let load = |number: &usize| self.workers.get(number).map_or(0, Weak::strong_count);
        (0..workers_max).min_by_key(load).unwrap_or(0)
    }
}

fn order(worker: &Worker, order: WorkerOrder) -> Result<(), Undelivered> {
    worker.orders.try_send(order).map_err(|_| Undelivered::Busy)
}
