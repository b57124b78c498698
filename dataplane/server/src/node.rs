//! Data node: one or more threads for each tenant, with its replicas, and a few threads for all tenants: one for traffic to the log, one
//! for lease renewals, and some that forward clients to other nodes.
//! Guarantees that the node hosts its newest layout as far as possible, and that a change of the layout disturbs nothing else. When the
//! node stops or a replica is removed, executed writes are acknowledged and the epoch is released, so that the next owner doesn't have to
//! wait. Leaves to the caller the log, the clock, the compiler of scripts and signals.

mod apply;
mod dormant;
mod host_error;
mod hosted;
mod port;
mod service;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::thread::available_parallelism;
use std::time::Duration;

use futures::FutureExt;
use prometheus::Registry;
use tenure_log::{EngineVersion, Log};
use tenure_ownership::ENGINE_VERSION;
use tenure_scripts::Compiler;
use tenure_types::{Clock, FailedCheck, LeaseLength, NodeId, StreamId, TenantId, TenantLoad};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc, watch};

use self::hosted::{Inventory, Surroundings};
use self::service::Service;
use crate::access::{UserChanges, UsersLease};
use crate::background::Task;
use crate::budget::{Account, Pools};
use crate::client::ClientIds;
use crate::clocks::Clocks;
use crate::cluster_name::ClusterName;
use crate::engines::Engines;
use crate::forwarded::{ForwarderId, Forwarders};
use crate::gateway::{Gateway, Origin};
use crate::leases::{observe_all, renew_all};
use crate::meter::Meters;
use crate::metrics::{self, Measurer};
use crate::plugin::{Attached, LogLine, PluginReport};
use crate::probe::{Path, Probes};
use crate::replica::{Measured, ReplicaReport};
use crate::room::Room;
use crate::snapshots::Snapshots;
use crate::worker::{DEMOTE_AFTER, Reports, Shared, WorkerHandle, limit_heaps, watch_all};

/// Creates the node's client of the log. The first runtime is for data, the second for lease renewals and queries, so
/// that large writes don't delay these.
pub type LogFactory = Arc<dyn Fn(&Handle, &Handle) -> Result<Arc<dyn Log>, LogFactoryError> + Send + Sync>;

/// Error of a [`LogFactory`].
pub type LogFactoryError = Box<dyn std::error::Error + Send + Sync>;

/// Timeout for workers when the node stops. Longer than a shard waits for its verdicts and for the answer to its release.
const STOP_TIMEOUT: Duration = Duration::from_secs(11);

/// Timeout for the removal of a replica whose stream is needed by another one. Longer than a removal may take.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(11);

/// Options of a data node.
#[derive(Debug, Clone)]
pub struct DataNodeOptions {
    /// Node id.
    pub node: NodeId,
    /// Maximum number of worker threads for each tenant, and so of its shards that run in parallel. Default 1. Since 0.1.
    pub workers: NonZeroUsize,
    /// Lease length (L) of the epochs that the node requests. Default 3 s; 1.2 s in the fast profile. Since 0.1.
    pub lease: LeaseLength,
    /// Number of disks that hold a write when it is acknowledged: the majority of the log's voters. Reported by WAITAOF. The caller keeps it
    /// current. Default 2. Since 0.1.
    pub durable_copies: Arc<AtomicUsize>,
    /// IP address on which all ports listen. May be a wildcard. Default 127.0.0.1.
    pub listen: IpAddr,
    /// Availability zone of the node. Reported by INFO, for clients that read in their own zone. Default none. Since 0.1.
    pub zone: Arc<str>,
    /// Maximum number of connections of all tenants. Each needs a file descriptor. Default 10,000. Since 0.1.
    pub connections_max: usize,
    /// Maximum memory for the connections of all tenants: incomplete requests, queued transactions and unread replies. Default 1 GiB.
    /// Since 0.1.
    pub clients_memory_bytes_max: usize,
    /// Memory for the reservations of replicas. One that is asleep wakes only if it fits. Default: no limit. Since 0.1.
    pub memory_bytes: u64,
    /// Maximum memory of all tenants together, as jemalloc counts it. Above it, the tenant that is furthest beyond its reservation loads
    /// its shards again. Default: no limit. Since 0.1.
    pub tenants_memory_bytes_max: usize,
    /// Maximum time that a reply waits for the log before its connection is closed. Default 10 s. Since 0.1.
    pub reply_deadline: Duration,
    /// Processor time that a stuck thread may use before it gets the lowest priority. Default 60 s. Since 0.1.
    pub demote_after: Duration,
    /// Engine version of the records that the node writes, and the newest that it reads. Default: the newest one. Other values are only for
    /// tests of upgrades. Since 0.1.
    pub engine_version: EngineVersion,
    /// Random seed for incarnations and samples. Must differ at each start.
    pub seed: u64,
}

impl DataNodeOptions {
    /// Returns options with default values.
    pub fn new(node: NodeId, seed: u64) -> Self {
        const LEASE: LeaseLength = LeaseLength::from_millis(3000).unwrap();
        Self {
            node,
            workers: NonZeroUsize::MIN,
            lease: LEASE,
            durable_copies: Arc::new(AtomicUsize::new(2)),
            listen: IpAddr::V4(Ipv4Addr::LOCALHOST),
            zone: Arc::default(),
            connections_max: 10_000,
            clients_memory_bytes_max: 1 << 30,
            memory_bytes: u64::MAX,
            tenants_memory_bytes_max: usize::MAX,
            reply_deadline: Duration::from_secs(10),
            demote_after: DEMOTE_AFTER,
            engine_version: ENGINE_VERSION,
            seed,
        }
    }
}

/// Error when a node starts.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The process can't get more threads or file descriptors.
    #[error("could not start a thread")]
    Thread(#[source] io::Error),
    /// The client of the log can't be created.
    #[error("could not create the client of the log")]
    Log(#[source] LogFactoryError),
}

/// Running data node. Stops without waiting when it is dropped.
pub struct DataNode {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    hosted: Arc<Mutex<Inventory>>,
    workers: watch::Sender<Vec<WorkerHandle>>,
    /// Streams of its replicas, also of dormant ones, without those that are being removed.
    streams: watch::Sender<BTreeMap<StreamId, ClusterName>>,
    /// Plugins that run on the node.
    plugins: watch::Sender<Vec<Arc<Attached>>>,
    /// Closed when all workers have ended, since each has a sender.
    workers_alive: (mpsc::Sender<Infallible>, mpsc::Receiver<Infallible>),
    removal_timeout: Duration,
    gateway: Arc<Gateway>,
    probes: Probes,
    /// Runtime with several threads, which no tenant's request or large state delays for long.
    runtime: Handle,
    /// Dropped after the workers, which need the log until they have ended.
    _services: [Service; 3],
}

impl fmt::Debug for DataNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataNode")
            .field("node", &self.shared.node)
            .field("streams", &*self.streams.borrow())
            .finish_non_exhaustive()
    }
}

impl DataNode {
    /// Starts a node that hosts nothing until a layout is [applied](Self::apply). Without snapshots, shards load everything from the log.
    pub fn start(
        options: DataNodeOptions,
        clock: Arc<dyn Clock>,
        log: LogFactory,
        snapshots: Option<Arc<dyn Snapshots>>,
        compiler: Arc<dyn Compiler>,
    ) -> Result<Self, StartError> {
        let (for_data, for_leases) = (Service::start("log")?, Service::start("leases")?);
        let for_clients = Service::start_parallel("gateway", gateway_threads())?;
        let clock = Clocks::new(clock);
        let shared = Arc::new(Shared {
            node: options.node,
            lease: options.lease,
            durable_copies: options.durable_copies,
            zone: options.zone,
            reply_deadline: options.reply_deadline,
            engine_version: options.engine_version,
            engines: Engines::default(),
            user_changes: UserChanges::default(),
            users_lease: Arc::default(),
            forwarders: Forwarders::default(),
            meters: Meters::new(Arc::clone(&clock)),
            clock,
            leases: Arc::default(),
            watchers: Arc::default(),
            log: log(for_data.runtime(), for_leases.runtime()).map_err(StartError::Log)?,
            snapshots,
            compiler,
            client_ids: Arc::new(ClientIds::new()),
            next_seed: AtomicU64::new(options.seed),
            pools: Pools::new(options.connections_max, options.clients_memory_bytes_max),
            room: Arc::new(Room::new(options.memory_bytes)),
            reports: Reports::default(),
        });
        let every = options.lease.as_duration() / 6;
        let renewing = Arc::clone(&shared);
        for_leases.run(move || {
            let (log, leases) = (Arc::clone(&renewing.log), Arc::clone(&renewing.leases));
            renew_all(log, leases, Arc::clone(&renewing.clock), every)
        });
        let (observed, watchers, clock) = (
            Arc::clone(&shared.log),
            Arc::clone(&shared.watchers),
            Arc::clone(&shared.clock),
        );
        let now = move || clock.boot();
        for_leases.run(move || observe_all(Arc::clone(&observed), Arc::clone(&watchers), now.clone(), every));
        let (workers, watched) = watch::channel(Vec::new());
        let (watching, measured) = (Arc::clone(&shared), watched.clone());
        for_data.run(move || limit_heaps(measured.clone(), options.tenants_memory_bytes_max));
        for_leases.run(move || watch_all(watched.clone(), Arc::clone(&watching), every, options.demote_after));
        let (runtime, id) = (for_clients.runtime().clone(), ForwarderId(options.seed));
        let origin = Origin::new(options.node, options.listen, id, shared.forwarders.clone());
        let is_cut_off = shared.users_lease.losses();
        let gateway = Arc::new(Gateway::new(
            runtime.clone(),
            origin,
            &shared.watchers,
            &shared.pools,
            is_cut_off,
        ));
        let observing = Arc::clone(&gateway);
        for_clients.run(move || observing.observe());
        let (stop, streams, workers_alive) = (watch::Sender::new(false), watch::Sender::default(), mpsc::channel(1));
        let hosted = Inventory::new(Surroundings {
            shared: Arc::clone(&shared),
            workers_max: options.workers,
            listen: options.listen,
            runtime,
            gateway: Arc::downgrade(&gateway),
            supervisor: for_leases.runtime().clone(),
            stop: stop.subscribe(),
            alive: workers_alive.0.downgrade(),
            workers: workers.clone(),
            streams: streams.clone(),
        });
        let checked = Arc::downgrade(&hosted);
        for_clients.run(move || dormant::check_all(checked.clone()).map(drop));
        Ok(Self {
            shared,
            stop,
            workers,
            streams,
            plugins: watch::Sender::default(),
            hosted,
            workers_alive,
            removal_timeout: REMOVAL_TIMEOUT,
            gateway,
            probes: Probes::default(),
            runtime: for_clients.runtime().clone(),
            _services: [for_data, for_leases, for_clients],
        })
    }

    /// Returns the engine version of the records that the node writes, and the newest that it reads.
    pub(crate) fn engine_version(&self) -> EngineVersion {
        self.shared.engine_version
    }

    pub(crate) fn log(&self) -> &Arc<dyn Log> {
        &self.shared.log
    }

    pub(crate) fn clock(&self) -> &Arc<Clocks> {
        &self.shared.clock
    }

    pub(crate) fn users_lease(&self) -> &Arc<UsersLease> {
        &self.shared.users_lease
    }

    /// Runs a task on a thread of the node, also while the node stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = Infallible> + Send + 'static) -> Task {
        Task(self.runtime.spawn(task.map(drop)))
    }

    /// Probes the path of its clients. Never returns.
    pub(crate) async fn probe(&self) -> Infallible {
        let path = Path {
            gateway: Arc::clone(&self.gateway),
            log: Arc::clone(&self.shared.log),
            lease: self.shared.lease,
            engines: self.engines().clone(),
        };
        self.probes.run(path).await
    }

    /// Returns the probes that fail at present.
    pub(crate) fn failed_probes(&self) -> Vec<FailedCheck> {
        self.probes.failed()
    }

    /// Returns the known state of the other nodes.
    pub(crate) fn engines(&self) -> &Engines {
        &self.shared.engines
    }

    /// Returns the load of each tenant on this node.
    pub(crate) fn loads(&self) -> Vec<TenantLoad> {
        self.shared.pools.quotas.loads(self.shared.clock.boot())
    }

    /// Replaces the loads of its tenants on the other nodes.
    pub(crate) fn set_loads_elsewhere(&self, loads: impl IntoIterator<Item = TenantLoad>) {
        self.shared.pools.quotas.set_elsewhere(loads, self.shared.clock.boot());
    }

    /// Returns the measurements of its replicas, except of those whose workers don't answer in time.
    pub(crate) async fn measure(&self) -> impl Iterator<Item = Measured> {
        let workers = self.workers.borrow().clone();
        let answers = futures::future::join_all(workers.iter().map(metrics::ask)).await;
        answers.into_iter().flatten().flatten()
    }

    /// Returns the account of a tenant in the pool of memory for connections, scripts and plugins.
    pub(crate) fn memory_of(&self, tenant: TenantId) -> Account {
        Account::of(&self.shared.pools.memory_bytes, tenant)
    }

    /// Returns the meters of its replicas.
    pub(crate) fn meters(&self) -> &Arc<Meters> {
        &self.shared.meters
    }

    /// Returns the way by which clients change users.
    pub(crate) fn user_changes(&self) -> &UserChanges {
        &self.shared.user_changes
    }

    /// Returns the reports of its replicas, by stream. Replicas are included until their removal is complete, or their worker is stuck.
    pub fn report(&self) -> Vec<ReplicaReport> {
        self.shared.reports.list(&self.streams.borrow())
    }

    /// Returns the reports that may have changed since the last call, and the streams whose replicas may be gone.
    pub(crate) fn take_news(&self) -> (Vec<ReplicaReport>, Vec<StreamId>) {
        self.shared.reports.take_news(&self.streams.borrow())
    }

    /// Registers the metrics of its shards and plugins. Shards show their last measurements, see [`Measurer::measure`].
    pub fn register_metrics(&self, registry: &Registry) -> Result<Measurer, prometheus::Error> {
        let (plugins, clock) = (self.plugins.subscribe(), Arc::clone(&self.shared.clock));
        metrics::register_plugins(registry, move || reported(&plugins.borrow(), &clock))?;
        metrics::register_gateway(registry, Arc::clone(self.gateway.counters()))?;
        metrics::register_lobby(registry, self.shared.pools.lobby.clone())?;
        let hosted = Arc::downgrade(&self.hosted);
        let dormant = Arc::new(move || dormant::list(hosted.clone()).boxed());
        Measurer::register(self.workers.subscribe(), dormant, registry)
    }

    /// Returns a function that tells whether the node accepts clients at the stable addresses: it knows their routes, and is neither drained nor
    /// stopping.
    pub fn accepts_clients(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let gateway = Arc::downgrade(&self.gateway);
        move || gateway.upgrade().is_some_and(|gateway| gateway.wants_clients())
    }

    /// Returns a function that tells whether the port of a cluster leads to a primary on this node, so that its clients aren't forwarded.
    pub fn has_primary(&self) -> impl Fn(u16) -> bool + Send + Sync + use<> {
        let (gateway, shared) = (Arc::downgrade(&self.gateway), Arc::downgrade(&self.shared));
        move |port| {
            let stream = gateway.upgrade().and_then(|gateway| gateway.stream_at(port));
            stream
                .zip(shared.upgrade())
                .is_some_and(|(stream, shared)| shared.reports.is_primary(stream))
        }
    }

    /// Sets the networks from which a connection to a stable address may begin with a PROXY header. Default none.
    pub fn set_load_balancers(&self, networks: Vec<ipnet::IpNet>) {
        self.gateway.set_load_balancers(networks);
    }

    /// Notes the start or the end of a session with the control plane.
    pub(crate) fn set_in_session(&self, is_in_session: bool) {
        self.gateway.set_in_session(is_in_session);
    }

    /// Returns the number of client connections that the node forwards.
    pub(crate) fn forwarded_clients(&self) -> u64 {
        self.gateway.counters().connections()
    }

    /// Returns the plugins that run on the node, one for each cluster.
    pub fn plugins(&self) -> Vec<PluginReport> {
        reported(&self.plugins.borrow(), &self.shared.clock)
    }

    /// Returns the same plugins, with their state.
    pub(crate) fn attached_plugins(&self) -> Vec<Arc<Attached>> {
        self.plugins.borrow().clone()
    }

    /// Removes and returns the log lines of all plugins. For a node without a [`Control`](crate::Control), which would collect them.
    pub fn collect_plugin_logs(&self) -> Vec<LogLine> {
        let plugins = self.attached_plugins();
        plugins
            .iter()
            .flat_map(|plugin| plugin.log.collect(usize::MAX))
            .collect()
    }

    /// Resolves when a report has changed since this call: at once for a standing, an incarnation or an epoch, within a second for other
    /// numbers.
    pub fn report_changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut changes = self.shared.reports.changes();
        async move {
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until all shards of this node are served, by this node or by another one that this node follows. Ignores replicas that are
    /// being removed, and broken ones of shards that nobody serves.
    pub async fn ready(&self) {
        let mut streams = self.streams.subscribe();
        loop {
            // Subscribe before the check, so that no change is missed.
            let changed = std::pin::pin!(self.report_changed());
            streams.mark_unchanged();
            let settled = self.report().into_iter().filter(|replica| replica.has_settled);
            let settled = BTreeSet::from_iter(settled.map(|replica| replica.stream));
            if self.streams.borrow().keys().all(|stream| settled.contains(stream)) {
                return;
            }
            tokio::select! {
                () = changed => {}
                _ = streams.changed() => {}
            }
        }
    }

    /// Stops the node: closes its ports, sends clients away, waits until executed writes are acknowledged, and releases the epochs. Takes a
    /// limited time.
    pub async fn stop(self) {
        drop(self.probes);
        // First, so that no client that is sent away comes back to this node.
        self.gateway.close_ports().await;
        self.stop.send_replace(true);
        self.hosted.lock().await.close_ports();
        let (own, mut workers_alive) = self.workers_alive;
        drop(own);
        // Nothing is ever sent. The channel closes when all workers have ended.
        let workers = tokio::time::timeout(STOP_TIMEOUT, workers_alive.recv());
        let ((), ended) = tokio::join!(self.gateway.stop(), workers);
        if ended.is_err() {
            tracing::warn!("a worker did not stop in time, exiting without it");
        }
    }
}

/// Returns the number of threads that forward clients. Half of the processors are left to the threads that serve tenants.
fn gateway_threads() -> usize {
    available_parallelism().map_or(1, NonZeroUsize::get).div_ceil(2)
}

fn reported(plugins: &[Arc<Attached>], clock: &Clocks) -> Vec<PluginReport> {
    let now = clock.boot();
    let report = |attached: &Arc<Attached>| PluginReport {
        cluster: attached.cluster.clone(),
        tenant_name: attached.tenant_name.clone(),
        name: attached.layout.name.clone(),
        version: attached.layout.version.clone(),
        sha256: attached.layout.sha256,
        quarantined: attached.quarantined(now),
        stats: attached.stats(),
    };
    plugins.iter().map(report).collect()
}
