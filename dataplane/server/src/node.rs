//! Data node: a process for each tenant, with its replicas, and a few threads for all tenants: one for traffic to the log, one for lease
//! renewals, one that starts processes and reads snapshots, one that watches them, some that sign their handshakes, and some that accept clients and forward them.
//! Guarantees that the node hosts its newest layout as far as possible, and that a change of the layout disturbs nothing else. When the
//! node stops or a replica is removed, executed writes are acknowledged and the epoch is released, so that the next owner doesn't have to
//! wait. Leaves to the caller the log, the clock, the programs of its children, and signals.

mod apply;
mod dormant;
mod host_error;
mod hosted;
mod port;
mod service;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroUsize;
use std::pin::pin;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{OptionFuture, join, join_all, maybe_done};
use prometheus::Registry;
use tenure_lobby::Lobby;
use tenure_log::{EngineVersion, Log};
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_tenant::forwarded::ForwarderId;
use tenure_tenant::messages::{LogLine, ReplicaReport, Settings};
use tenure_tenant::observe::observe_all;
use tenure_tenant::process::{Clocks, Seeds};
use tenure_types::{Clock, FailedCheck, LeaseLength, NodeId, StreamId};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{Instant, timeout_at};

use self::hosted::{Inventory, Surroundings};
use self::service::Service;
use crate::entrances::Entrances;
use crate::gateway::{Gateway, Origin};
use crate::local_ports::{LocalPorts, PortSettings};
use crate::metrics::{self, Measurer};
use crate::plugins::{Attached, ModuleReader, PluginReport, PluginService};
use crate::pool::Pool;
use crate::probe::{Path, Probes};
use crate::process::{Launcher, Memory, Process, ServeSnapshot};
use crate::reports::Reports;
use crate::sockets::Sockets;
use crate::task::Task;
use crate::tenants::{Services, Tenants};

/// Creates the node's client of the log. The first runtime is for data, the second for lease renewals and queries, so
/// that large writes don't delay these.
pub type LogFactory = Arc<dyn Fn(&Handle, &Handle) -> Result<Arc<dyn Log>, LogFactoryError> + Send + Sync>;

/// Error of a [`LogFactory`].
pub type LogFactoryError = Box<dyn std::error::Error + Send + Sync>;

/// Timeout for tenants when the node stops. Longer than a shard waits for its verdicts and for the answer to its release.
const STOP_TIMEOUT: Duration = Duration::from_secs(11);

/// Time that the shards without another replica get to stop, on a node that tenants share. Each is down until the slowest has stopped. Twice as
/// long as a shard waits for busy clients.
const UNREPLICATED_STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of files for connections that each tenant can always have.
const CONNECTIONS_GUARANTEED: usize = 32;

/// Memory of a connection that has not logged in, in bytes: what it may send and receive, and the buffers of TLS.
const SEAT_BYTES: usize = 128 << 10;

/// Limits of the number of seats in the lobby.
const SEATS_MIN: usize = 16;
const SEATS_MAX: usize = 8192;

/// Returns the number of seats in the lobby of one of this many similar nodes. A node can't see the login of a client that it forwards, so
/// only the lobbies of the others bound its strangers. At four files each, these must stay below two thirds of its files.
fn seats_among(nodes: usize, settings: &Settings) -> usize {
    let others = nodes.saturating_sub(1).max(1);
    (settings.connections_max / 6 / others)
        .max(SEATS_MIN)
        .min(settings.seats)
}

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
    /// [current](DataNode::set_durable_copies). Default 2. Since 0.1.
    pub durable_copies: usize,
    /// IP address on which all ports listen. May be a wildcard. Default 127.0.0.1.
    pub listen: IpAddr,
    /// Availability zone of the node. Reported by INFO, for clients that read in their own zone. Default none. Since 0.1.
    pub zone: Arc<str>,
    /// Number of files that the node has for connections. One to a replica here takes one of them, and one that is forwarded four. Default 10,000.
    pub connections_max: usize,
    /// Ports for connections to other nodes. Default: those of Linux.
    pub local_ports: PortSettings,
    /// Maximum memory for the connections of a tenant: incomplete requests, queued transactions and unread replies. Default 1 GiB.
    pub clients_memory_bytes_max: usize,
    /// Memory for the reservations of replicas. One that is asleep wakes only if it fits. Default: no limit. Since 0.1.
    pub memory_bytes: u64,
    /// Memory for the processes of tenants. Default: no limits.
    pub memory: Memory,
    /// Maximum time that a reply waits for the log before its connection is closed. Default 10 s. Since 0.1.
    pub reply_deadline: Duration,
    /// Time after which the process of a tenant that is stuck is started again. Default 60 s: far more than a command takes on the largest
    /// values, which the next process would meet in the log.
    pub end_after: Duration,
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
            durable_copies: 2,
            listen: IpAddr::V4(Ipv4Addr::LOCALHOST),
            zone: Arc::default(),
            connections_max: 10_000,
            local_ports: PortSettings::default(),
            clients_memory_bytes_max: 1 << 30,
            memory_bytes: u64::MAX,
            memory: Memory {
                allowance_bytes: u64::MAX,
                tenants_bytes_max: u64::MAX,
                spare_bytes: 0,
            },
            reply_deadline: Duration::from_secs(10),
            end_after: Duration::from_secs(60),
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
    pub(crate) tenants: Arc<Tenants>,
    hosted: Arc<Mutex<Inventory>>,
    /// Plugins of the hosted clusters, also those that don't run.
    plugins: watch::Sender<Vec<Arc<Attached>>>,
    pub(crate) plugin_service: Arc<PluginService>,
    /// Closed after a stop, when the processes of all tenants have ended.
    tenants_alive: mpsc::Receiver<Infallible>,
    /// Time from the start of a removal for which a new replica of the same stream holds up other changes.
    removal_timeout: Duration,
    gateway: Arc<Gateway>,
    probes: Probes,
    /// Dropped after the tenants, which need the log until they have ended.
    _services: [Service; 7],
}

impl fmt::Debug for DataNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataNode")
            .field("node", &self.id())
            .field("streams", &*self.reports().hosted.borrow())
            .finish_non_exhaustive()
    }
}

impl DataNode {
    /// Starts a node that hosts nothing until a layout is [applied](Self::apply). Without snapshots, shards load everything from the log.
    pub fn start(
        options: DataNodeOptions,
        clock: Arc<dyn Clock>,
        log: LogFactory,
        snapshots: Option<ServeSnapshot>,
        launcher: Arc<dyn Launcher>,
    ) -> Result<Self, StartError> {
        let (for_data, for_leases) = (Service::start("log")?, Service::start("leases")?);
        let (for_children, for_watch) = (Service::start("children")?, Service::start("watch")?);
        let for_clients = Service::start_parallel("gateway", gateway_threads())?;
        let for_signing = Service::start_parallel("signing", gateway_threads())?;
        let clients_memory_bytes_max = options.clients_memory_bytes_max;
        // The lobby needs no more than five eighths as much memory again. As many connections may linger as it has seats.
        let seats = (options.connections_max / 16).min(clients_memory_bytes_max / 8 * 5 / SEAT_BYTES);
        let seats = seats.clamp(SEATS_MIN, SEATS_MAX);
        let connections_max = options.connections_max.saturating_sub(2 * seats);
        let process = Process {
            settings: Settings {
                node: options.node,
                zone: options.zone,
                workers: options.workers,
                lease: options.lease,
                reply_deadline: options.reply_deadline,
                engine_version: options.engine_version,
                connections_max: connections_max.max(CONNECTIONS_GUARANTEED),
                seats,
                clients_memory_bytes_max,
            },
            end_after: options.end_after,
            memory: options.memory,
            clock: Clocks::new(clock),
            log: log(for_data.runtime(), for_leases.runtime()).map_err(StartError::Log)?,
            snapshots,
            launcher,
            for_log: for_data.runtime().clone(),
            for_children: for_children.runtime().clone(),
            for_watch: for_watch.runtime().clone(),
            for_signing: for_signing.runtime().clone(),
            local_ports: LocalPorts::new(options.local_ports),
            lobby: Lobby::new(seats),
            seeds: Seeds::new(options.seed),
        };
        let (runtime, (alive, tenants_alive)) = (for_clients.runtime().clone(), mpsc::channel(1));
        let sockets = Sockets::new(Pool::new(connections_max, CONNECTIONS_GUARANTEED));
        let tenants = Tenants::new(
            process,
            Services::new(runtime.clone(), options.memory_bytes, options.memory, sockets),
            alive,
        );
        tenants.change_platform(|platform| platform.durable_copies = options.durable_copies);
        let every = tenants.process.tick_interval();
        for_leases.run(&tenants, |tenants| async move { tenants.renew_all().await });
        for_leases.run(&tenants, move |tenants| {
            let (log, watchers) = (Arc::clone(&tenants.process.log), Arc::clone(&tenants.services.watchers));
            observe_all(log, watchers, move || tenants.process.clock.boot(), every)
        });
        for_watch.run(&tenants, |tenants| async move { tenants.watch().await });
        let for_sockets = Service::start("sockets")?;
        for_sockets.run(&tenants, |tenants| async move {
            tenants.services.sockets.run(&*tenants.process.launcher).await
        });
        let (entrances, id) = (Entrances::default(), ForwarderId(options.seed));
        let gateway = Arc::new(Gateway::new(
            runtime,
            Origin::new(
                options.node,
                options.listen,
                id,
                tenants.platform(),
                entrances.clone(),
                Arc::clone(&tenants.process.local_ports),
            ),
            &tenants.services.watchers,
            (&tenants.services.sockets, &tenants.process.lobby),
            tenants.users_lease.losses(),
        ));
        for_clients.run(&gateway, |gateway| gateway.observe());
        let hosted = Inventory::new(Surroundings {
            tenants: Arc::clone(&tenants),
            entrances,
            listen: options.listen,
            gateway: Arc::downgrade(&gateway),
        });
        for_clients.run(&Arc::downgrade(&hosted), |hosted| dormant::check_all(hosted).map(drop));
        Ok(Self {
            tenants,
            hosted,
            plugins: watch::Sender::default(),
            plugin_service: Arc::default(),
            tenants_alive,
            removal_timeout: apply::CONFIRM_TIMEOUT,
            gateway,
            probes: Probes::default(),
            _services: [
                for_data,
                for_leases,
                for_clients,
                for_children,
                for_watch,
                for_signing,
                for_sockets,
            ],
        })
    }

    fn id(&self) -> NodeId {
        self.tenants.process.settings.node
    }

    fn reports(&self) -> &Reports {
        &self.tenants.services.reports
    }

    /// Sets the number of disks that hold a write when it is acknowledged, after the voters of the log have changed.
    pub fn set_durable_copies(&self, copies: usize) {
        self.tenants
            .change_platform(|platform| platform.durable_copies = copies);
    }

    /// Runs a task on a thread of the node, also while the node stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = Infallible> + Send + 'static) -> Task {
        Task(self.tenants.services.runtime.spawn(task.map(drop)))
    }

    /// Probes the path of its clients. Never returns.
    pub(crate) async fn probe(&self) -> Infallible {
        let path = Path {
            gateway: Arc::clone(&self.gateway),
            log: Arc::clone(&self.tenants.process.log),
            lease: self.tenants.process.settings.lease,
            platform: self.tenants.platform(),
        };
        self.probes.run(path).await
    }

    /// Returns the probes that fail at present.
    pub(crate) fn failed_probes(&self) -> Vec<FailedCheck> {
        self.probes.failed()
    }

    /// Sets the source of the modules that tenants ask for. Only the first call counts. A [`Control`](crate::Control) does this by itself.
    pub fn set_module_reader(&self, reader: ModuleReader) {
        self.plugin_service.reader.get_or_init(|| reader);
    }

    /// Returns the reports of its replicas, by stream. Replicas are included until their removal is complete, or their worker is stuck.
    pub fn report(&self) -> Vec<ReplicaReport> {
        self.counting_room(self.reports().list())
    }

    /// Lets no replica count as asleep that holds its memory, whatever its tenant says. The control plane would give that away. Lets none
    /// serve without its memory: the control plane would move others to make room. An honest one is falling asleep then.
    fn counting_room(&self, mut reports: Vec<ReplicaReport>) -> Vec<ReplicaReport> {
        for report in &mut reports {
            if let (Standing::Asleep, true) | (Standing::Primary | Standing::Replica, false) =
                (report.standing, self.tenants.services.room.is_held(report.stream))
            {
                (report.standing, report.is_waking) = (Standing::Asleep, true);
            }
        }
        reports
    }

    /// Returns the reports that may have changed since the last call, and the streams whose replicas may be gone.
    pub(crate) fn take_news(&self) -> (Vec<ReplicaReport>, Vec<StreamId>) {
        let (reports, gone) = self.reports().take_news();
        (self.counting_room(reports), gone)
    }

    /// Registers the metrics of its shards and plugins. Shards show their last measurements, see [`Measurer::measure`].
    pub fn register_metrics(&self, registry: &Registry) -> Result<Measurer, prometheus::Error> {
        let (plugins, tenants) = (self.plugins.subscribe(), Arc::downgrade(&self.tenants));
        let report = move || Some(reported(&plugins.borrow(), &*tenants.upgrade()?));
        metrics::register_plugins(registry, move || report().unwrap_or_default())?;
        metrics::register_gateway(registry, Arc::clone(self.gateway.counters()))?;
        metrics::register_lobby(
            registry,
            (
                self.tenants.process.lobby.clone(),
                Arc::clone(&self.tenants.services.sockets),
            ),
        )?;
        metrics::register_compilers(registry, Arc::clone(&self.tenants.services))?;
        let hosted = Arc::downgrade(&self.hosted);
        let dormant = Arc::new(move || dormant::list(hosted.clone()).boxed());
        Measurer::register(Arc::downgrade(&self.tenants), dormant, registry)
    }

    /// Returns a function that tells whether the node accepts clients at the stable addresses: it knows their routes, and is neither drained nor
    /// stopping.
    pub fn accepts_clients(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let gateway = Arc::downgrade(&self.gateway);
        move || gateway.upgrade().is_some_and(|gateway| gateway.wants_clients())
    }

    /// Returns a function that tells whether the node has closed the stable addresses, and still has clients that came by them.
    pub fn is_draining(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let gateway = Arc::downgrade(&self.gateway);
        move || gateway.upgrade().is_some_and(|gateway| gateway.is_draining())
    }

    /// Returns a function that tells whether the port of a cluster leads to a primary on this node, so that its clients aren't forwarded.
    pub fn has_primary(&self) -> impl Fn(u16) -> bool + Send + Sync + use<> {
        let (gateway, services) = (Arc::downgrade(&self.gateway), Arc::downgrade(&self.tenants.services));
        move |port| {
            let stream = gateway.upgrade().and_then(|gateway| gateway.stream_at(port));
            stream
                .zip(services.upgrade())
                .is_some_and(|(stream, services)| services.reports.is_primary(stream))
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
        reported(&self.plugins.borrow(), &self.tenants)
    }

    /// Returns the plugins of the hosted clusters, also those that don't run.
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
        let mut changes = self.reports().changes();
        async move {
            if changes.changed().await.is_err() {
                pending::<()>().await;
            }
        }
    }

    /// Waits until all shards of this node are served, by this node or by another one that this node follows. Ignores replicas that are
    /// being removed, and broken ones of shards that nobody serves.
    pub async fn ready(&self) {
        let mut streams = self.reports().hosted.subscribe();
        loop {
            // Subscribe before the check, so that no change is missed.
            let changed = pin!(self.report_changed());
            streams.mark_unchanged();
            let settled = self.report().into_iter().filter(|replica| replica.has_settled);
            let settled = BTreeSet::from_iter(settled.map(|replica| replica.stream));
            if streams.borrow().keys().all(|stream| settled.contains(stream)) {
                return;
            }
            tokio::select! {
                () = changed => {}
                _ = streams.changed() => {}
            }
        }
    }

    /// Stops the node: closes its ports, sends clients away, waits until executed writes are acknowledged, and releases the epochs. Takes a
    /// limited time. Shards without another replica are down until the node is back, so they serve until all others have stopped.
    pub async fn stop(self) {
        self.stop_beside(async |_| pending().await).await;
    }

    /// Like [`Self::stop`], and runs `work` as long as shards serve. A layout that it applies changes only the configuration of clusters.
    pub(crate) async fn stop_beside(mut self, work: impl AsyncFnOnce(&Self) -> Infallible) {
        // First, so that no client that is sent away comes back to this node.
        self.gateway.close_ports().await;
        let deadline = Instant::now() + STOP_TIMEOUT;
        let removals = self.hosted.lock().await.stop_replicated();
        let mut sent_away = pin!(maybe_done(self.gateway.send_away()));
        // Clients can't reach an only node any more, so its shards have no reason to wait.
        let has_peers = self.tenants.platform().borrow().peers.len() > 1;
        let others = join(
            join_all(removals),
            OptionFuture::from(has_peers.then_some(&mut sent_away)),
        );
        tokio::select! {
            biased;
            _ = timeout_at(deadline - UNREPLICATED_STOP_TIMEOUT, others) => {}
            never = work(&self) => match never {},
        }

        self.tenants.stop();
        let mut hosted = self.hosted.lock().await;
        let deadline = match hosted.is_shared() {
            true => Instant::now() + UNREPLICATED_STOP_TIMEOUT,
            false => deadline,
        };
        hosted.close_ports();
        drop(hosted);
        // Nothing is ever sent. The channel closes when the processes of all tenants have ended.
        let tenants = timeout_at(deadline, self.tenants_alive.recv());
        let gateway = timeout_at(deadline, sent_away.then(|()| self.gateway.stop()));
        let (_, ended) = tokio::join!(gateway, tenants);
        if ended.is_err() {
            tracing::warn!("a tenant did not stop in time, its process ends with the node");
        }
    }
}

/// Returns the number of threads that forward clients. Half of the processors are left to the threads that serve tenants.
fn gateway_threads() -> usize {
    available_parallelism().map_or(1, NonZeroUsize::get).div_ceil(2)
}

fn reported(plugins: &[Arc<Attached>], tenants: &Tenants) -> Vec<PluginReport> {
    let now = tenants.process.clock.boot();
    let in_use = plugins.iter().filter(|plugin| plugin.is_in_use(plugins));
    in_use.map(|plugin| plugin.report(now)).collect()
}
