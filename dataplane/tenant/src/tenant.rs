//! Tenant on a node: executes the orders of the node, and gives its replicas to its workers.
//! Guarantees that no order waits for a worker, which may be busy for long. A worker starts with its first replica, and runs as long as the
//! tenant. Leaves to the node what becomes of a tenant whose worker is stuck.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::future::join_all;
use tenure_types::{StreamId, TenantId, TenantLoad};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info, warn};

use crate::error_chain;
use crate::layout::ClusterName;
use crate::messages::{Cluster, MeasuredWorker, NewReplica, Notice, Order, Tick, reply};
use crate::node::Node;
use crate::plugin::{Attached, Modules};
use crate::process::Process;
use crate::tls::{self, UnusableCertificate};
use crate::worker::{self, ClusterConfig, Hosted, Shared, ToHost, Worker, WorkerOrder};

/// Timeout for the measurements of a worker.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);

/// Tenant on a node. Its replicas stop when this is dropped.
pub(crate) struct Tenant {
    shared: Arc<Shared>,
    modules: Arc<Modules>,
    stop: watch::Sender<bool>,
    inventory: Mutex<Inventory>,
}

/// Parts of a tenant. Its workers keep replicas and clusters alive, so each of those may be dead.
#[derive(Default)]
struct Inventory {
    /// Workers by their numbers.
    workers: BTreeMap<usize, Arc<Worker>>,
    replicas: BTreeMap<StreamId, Placed>,
    /// Newest configuration of each cluster.
    clusters: BTreeMap<ClusterName, Weak<ClusterConfig>>,
    /// Streams in the last [`Notice::Stuck`].
    stuck: BTreeSet<StreamId>,
    /// Load in the last [`Notice::Load`].
    load: Option<TenantLoad>,
}

/// Replica on a worker.
struct Placed {
    hosted: Weak<Hosted>,
    worker: usize,
    is_removed: bool,
}

/// Reason why a tenant can't execute an order. It drops the order's reply, and the node repeats the order.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error("the replica is not in its layout, or runs already")]
    Invalid,
    #[error("could not start a thread")]
    Thread(#[source] io::Error),
    #[error(transparent)]
    Tls(#[from] UnusableCertificate),
}

impl Tenant {
    /// Creates a tenant without replicas, and so without workers.
    pub(crate) fn new(id: TenantId, process: Process, node: Arc<Node>) -> Self {
        let memory = Arc::clone(&process.limits.memory_bytes);
        Self {
            modules: Modules::new(Arc::clone(&process.plugin_host), memory),
            shared: Shared::new(id, process, node),
            stop: watch::Sender::new(false),
            inventory: Mutex::default(),
        }
    }

    /// Executes an order. Must be called within a runtime.
    pub(crate) fn execute(&self, order: Order) {
        if let Err(error) = self.try_execute(order) {
            error!(tenant = %self.shared.id, error = error_chain(&error), "could not execute an order of the node");
        }
    }

    fn try_execute(&self, order: Order) -> Result<(), Failed> {
        let shared = &*self.shared;
        match order {
            Order::Start(_) => {}
            Order::Host(new) => self.host(new)?,
            Order::Configure(cluster, done) => done.send(self.configure(cluster)?),
            Order::Remove(stream) => self.remove(stream),
            Order::Stop => _ = self.stop.send_replace(true),
            Order::Offer(offer, accepted) => shared.entrances.offer(offer, accepted),
            Order::Tick(tick) => self.tick(tick),
            Order::Observed(news) => shared.watchers.deliver(&news),
            Order::Platform(platform) => shared.node.set_platform(platform),
            Order::Loads(elsewhere) => shared.quotas.set_elsewhere(elsewhere, shared.process.clock.boot()),
            Order::Measure(measured) => {
                self.tell_figures();
                tokio::spawn(measured.send_when(self.measure()));
            }
        }
        Ok(())
    }

    fn tick(&self, tick: Tick) {
        let Shared {
            node, leases, process, ..
        } = &*self.shared;
        node.users_lease.set(tick.users_lease);
        for (sent, answer) in tick.renewed {
            leases.on_answer(sent, answer, &process.clock);
        }
        leases.renew(node, &process.clock);
        self.check_workers();
        self.tell_figures();
        self.modules.resume();
        process.compiler.tidy();
    }

    /// Sends the figures that have changed.
    fn tell_figures(&self) {
        let (shared, mut inventory) = (&*self.shared, self.lock());
        let load = shared.quotas.load(shared.id.get(), shared.process.clock.boot());
        if inventory.load.replace(load) != Some(load) {
            shared.node.tell(Notice::Load(load));
        }
        shared.tell_usage();
        for cluster in inventory.clusters.values().filter_map(Weak::upgrade) {
            cluster.plugins.iter().for_each(|plugin| plugin.tell_state());
        }
    }

    /// Measures the workers. Takes a second at most.
    fn measure(&self) -> impl Future<Output = Vec<MeasuredWorker>> + use<> {
        let now = self.shared.process.clock.boot();
        let measure = |worker: Arc<Worker>| {
            let ((reply, answer), is_stuck) = (reply(), worker.pulse.is_stuck(now));
            if !is_stuck {
                worker.order(WorkerOrder::Measure(reply));
            }
            async move {
                let replicas = timeout(MEASURE_TIMEOUT, answer).await.ok().flatten();
                // The tenant may have stopped meanwhile.
                (!worker.orders.is_closed()).then_some(MeasuredWorker { replicas, is_stuck })
            }
        };
        let measured = join_all(self.lock().workers.values().cloned().map(measure));
        async { measured.await.into_iter().flatten().collect() }
    }

    fn host(&self, new: NewReplica) -> Result<(), Failed> {
        let (mut inventory, settings) = (self.lock(), &self.shared.process.settings);
        let (stream, layout) = (new.stream, Arc::clone(&new.cluster.layout));
        // Removing one of two replicas of a stream would remove the other one as well.
        let shard = layout.shard(stream).filter(|_| inventory.replica(stream).is_none());
        let shard = shard.ok_or(Failed::Invalid)?.clone();
        // The two replicas of an address share their connections.
        let partner = layout
            .partner_of(stream, settings.node)
            .and_then(|partner| inventory.worker_of(partner));
        let number = partner.unwrap_or_else(|| inventory.least_loaded(settings.workers.get()));
        let worker = match inventory.workers.get(&number) {
            Some(worker) => Arc::clone(worker),
            None => worker::start(&self.shared, number, self.stop.subscribe()).map_err(Failed::Thread)?,
        };
        inventory.workers.insert(number, Arc::clone(&worker));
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
            entrance: Some(self.shared.entrances.open(stream)),
            is_resting: new.is_resting,
            hosted,
        };
        worker.order(WorkerOrder::Host(Box::new(replica)));
        inventory.replicas.insert(stream, placed);
        inventory.clusters.insert(name, newest);
        Ok(())
    }

    fn configure(&self, cluster: Cluster) -> Result<(), Failed> {
        let mut inventory = self.lock();
        let (name, config) = self.config_of(&inventory, cluster)?;
        let before = inventory.clusters.get(&name).and_then(Weak::upgrade);
        let shards = before
            .iter()
            .chain([&config])
            .flat_map(|config| config.layout.all_shards());
        let numbers = BTreeSet::from_iter(shards.filter_map(|shard| inventory.worker_of(shard.stream)));
        for worker in numbers.iter().filter_map(|number| inventory.workers.get(number)) {
            worker.order(WorkerOrder::Configure(Arc::clone(&config)));
            // The worker takes its orders with the sign of life, and so before it runs another request, even if it is stuck now.
            worker.pulse.request(self.shared.process.clock.boot());
        }
        if !numbers.is_empty() {
            inventory.clusters.insert(name, Arc::downgrade(&config));
        }
        Ok(())
    }

    /// Removes a replica, and closes its entrance at once: its worker may be busy for long.
    fn remove(&self, stream: StreamId) {
        let Inventory { workers, replicas, .. } = &mut *self.lock();
        if let Some(placed) = replicas.get_mut(&stream).filter(|one| one.hosted.strong_count() > 0)
            && let Some(worker) = workers.get(&placed.worker)
        {
            worker.order(WorkerOrder::Remove(stream));
            placed.is_removed = true;
        }
        self.shared.entrances.close(stream);
    }

    /// Returns a configuration for the workers. It keeps the plugins of the one before, and its TLS sessions if the certificates are the same.
    fn config_of(
        &self,
        inventory: &Inventory,
        Cluster { layout, plugins }: Cluster,
    ) -> Result<(ClusterName, Arc<ClusterConfig>), Failed> {
        let name = ClusterName::of(&layout);
        let before = inventory.clusters.get(&name).and_then(Weak::upgrade);
        let known = before.as_ref().map(|before| &before.plugins[..]);
        let plugins = Attached::all(&layout, plugins, known, &self.shared.node);
        self.modules.add(&plugins, known.unwrap_or_default());
        let tls = match &before {
            Some(before) if before.layout.has_certificates_of(&layout) => before.tls.clone(),
            Some(_) | None => tls::config_of(&layout, &self.shared.node)?,
        };
        let config = ClusterConfig { layout, tls, plugins };
        let same = before.filter(|before| before.is_same(&config));
        Ok((name, same.unwrap_or_else(|| Arc::new(config))))
    }

    /// Checks whether the workers answer, and forgets what has ended.
    fn check_workers(&self) {
        let mut inventory = self.lock();
        inventory.replicas.retain(|_, placed| placed.hosted.strong_count() > 0);
        inventory.clusters.retain(|_, config| config.strong_count() > 0);
        let now = self.shared.process.clock.boot();
        let workers = inventory.workers.iter();
        let numbers = Vec::from_iter(workers.filter_map(|(number, one)| one.pulse.is_stuck(now).then_some(*number)));
        let replicas = inventory.replicas.iter();
        let stuck = replicas.filter_map(|(stream, one)| numbers.contains(&one.worker).then_some(*stream));
        let stuck = BTreeSet::from_iter(stuck);
        if stuck != inventory.stuck {
            match (self.shared.id, stuck.is_empty()) {
                (tenant, false) => warn!(%tenant, "a thread of a tenant doesn't answer, its shards may fail over"),
                (tenant, true) => info!(%tenant, "a thread of a tenant answers again"),
            }
            inventory.stuck.clone_from(&stuck);
            self.shared.node.tell(Notice::Stuck(stuck));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock().unwrap_or_else(PoisonError::into_inner)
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
        let load = |number: &usize| self.workers.get(number).map_or(1, Arc::strong_count);
        (0..workers_max).min_by_key(load).unwrap_or(0)
    }
}
