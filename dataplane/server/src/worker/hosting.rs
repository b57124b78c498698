//! Adding and removing the replicas of a worker.
//! Guarantees that a removed replica closes its port at once, acknowledges executed writes, releases its epoch and closes its connections,
//! each within a limited time, before it is dropped. There is at most one replica of a stream. One that sleeps and has no connection
//! is dropped, too, and leaves its entrance to the node.
//! A successor starts after the replica that holds its address. When the holder stops, the other one starts again.
//! Leaves to the node which replicas run on which worker.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use rustls::ServerConfig;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_ownership::life::Event;
use tenure_types::{StreamId, TenantId};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{error, info, warn};

use super::report::Reporter;
use super::{LAST_REPLIES_TIMEOUT, NewReplica, Order, Removing, Shared, Watched};
use crate::background::drop_in_background;
use crate::budget::Budget;
use crate::client::MOVE_TIMEOUT;
use crate::cluster_name::ClusterName;
use crate::commands;
use crate::connection::Buffers;
use crate::forwarded::Entrance;
use crate::layout::ClusterLayout;
use crate::listener::{Listener, Port, TlsSettings};
use crate::plugin::{Attached, Natives, Plugins};
use crate::relay::relay;
use crate::replica::{Incumbent, News, Replica, ReplicaConfig, ReplicaParts, Replicas, Services, run_replica};
use crate::session::Table;
use crate::topology::Topology;

/// Timeout for the release of an epoch when a replica stops. Longer than the waits for its clients, its verdicts and the answer to the
/// release.
const EPOCH_RELEASE_TIMEOUT: Duration = Duration::from_secs(9);

/// Pause before another attempt to start a replica.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Replicas of a worker, and the resources that they share.
pub(super) struct Hosting {
    shared: Arc<Shared>,
    watched: Arc<Watched>,
    budget: Rc<Budget>,
    table: Rc<Table>,
    natives: Rc<Natives>,
    buffers: Rc<Buffers>,
    replicas: Rc<Replicas>,
    clusters: BTreeMap<ClusterName, Cluster>,
    running: BTreeMap<StreamId, RunningReplica>,
    tasks: JoinSet<StreamId>,
    /// Replicas that lack their predecessor or file descriptors, or that start again once they have ended.
    waiting: Vec<NewReplica>,
    news: Rc<News>,
    reporter: Rc<Reporter>,
}

/// State that the replicas of a cluster on this worker share.
struct Cluster {
    /// Current configuration.
    config: ClusterConfig,
    topology: Rc<Topology>,
    tls: Rc<TlsSettings>,
    plugins: Rc<Plugins>,
}

struct ClusterConfig {
    layout: Arc<ClusterLayout>,
    tls: Option<Arc<ServerConfig>>,
    plugins: Vec<Arc<Attached>>,
}

impl ClusterConfig {
    /// Returns a replica with the current configuration, or `None` if the layout no longer has the shard.
    fn hosted(&self, stream: StreamId, restart: Restart) -> Option<NewReplica> {
        Some(NewReplica {
            listener: restart.listener,
            unused: restart.unused,
            entrance: None,
            is_resting: false,
            shard: self.layout.shard(stream)?.clone(),
            cluster: Arc::clone(&self.layout),
            tls: self.tls.clone(),
            plugins: self.plugins.clone(),
        })
    }
}

struct RunningReplica {
    replica: Rc<Replica>,
    cluster: ClusterName,
    /// `None` if the replica is being removed.
    restart: Option<Restart>,
    /// Entrance of a replica that stops because it is unused.
    entrance: Rc<Cell<Option<Entrance>>>,
    stop: watch::Sender<bool>,
    address: Rc<AddressTasks>,
    removing: Vec<Removing>,
}

/// Listener and relay of an address. They end with the replica that holds it last.
#[derive(Default)]
struct AddressTasks {
    stop: watch::Sender<bool>,
    listening: Cell<Option<JoinHandle<()>>>,
    next_port: Rc<Cell<Option<Port>>>,
}

/// Parts of a [`NewReplica`] that outlast its restarts.
struct Restart {
    listener: Option<Arc<std::net::TcpListener>>,
    unused: Option<oneshot::Sender<Entrance>>,
}

impl RunningReplica {
    /// Takes what is needed to start the replica again. `None` if it is being removed.
    fn again(&mut self, clusters: &BTreeMap<ClusterName, Cluster>) -> Option<NewReplica> {
        let config = &clusters.get(&self.cluster)?.config;
        config.hosted(self.replica.stream(), self.restart.take()?)
    }

    /// Stops the replica, and closes its port at once.
    fn stop(&mut self) {
        self.restart = None;
        self.stop.send_replace(true);
        if self.replica.withdraw() {
            self.address.next_port.take();
        } else if self.replica.holds_address() {
            self.address.stop.send_replace(true);
        }
    }
}

impl Hosting {
    pub(super) fn new(shared: Arc<Shared>, tenant: TenantId, watched: Arc<Watched>) -> Self {
        let replicas = Rc::<Replicas>::default();
        let reporter = Reporter::new(Rc::clone(&replicas), Arc::clone(&shared), Arc::clone(&watched));
        Self {
            budget: Budget::of(&shared.pools, tenant),
            shared,
            watched,
            table: Rc::new(commands::table()),
            natives: Rc::new(Natives::new()),
            buffers: Rc::default(),
            reporter: Rc::new(reporter),
            replicas,
            clusters: BTreeMap::new(),
            running: BTreeMap::new(),
            tasks: JoinSet::new(),
            waiting: Vec::new(),
            news: Rc::default(),
        }
    }

    /// Returns the list of replicas.
    pub(super) fn replicas(&self) -> &Rc<Replicas> {
        &self.replicas
    }

    /// Publishes reports of the replicas. Never returns.
    pub(super) fn reporting(&self) -> impl Future<Output = ()> + use<> {
        Rc::clone(&self.reporter).run(Rc::clone(&self.news))
    }

    pub(super) fn execute(&mut self, order: Order) {
        match order {
            Order::Host(hosted) => self.host(*hosted),
            Order::Remove(stream, removing) => self.remove(stream, removing),
            Order::Cluster(layout, tls, plugins) => self.configure(ClusterConfig { layout, tls, plugins }),
            Order::Measure(done) => {
                let replicas = self.replicas.list().into_iter().filter(|replica| replica.has_slots());
                let measured = replicas.map(|replica| replica.measure()).collect();
                // The caller may have given up.
                let _ = done.send(measured);
            }
        }
    }

    /// Starts a replica, unless there is one of the same stream.
    pub(super) fn host(&mut self, hosted: NewReplica) {
        let shard = &hosted.shard.name;
        if self.running.contains_key(&hosted.shard.stream) {
            // Removing one of them would remove the other one as well.
            return error!(shard, "the thread already has a replica of this shard");
        }
        let before = hosted.cluster.predecessor_of(hosted.shard.stream, self.shared.node);
        let serves = |before: &&RunningReplica| !*before.stop.borrow() && before.replica.holds_address();
        let (predecessor, address) = match before.map(|stream| self.running.get(&stream).filter(serves)) {
            None => (None, Rc::<AddressTasks>::default()),
            Some(Some(before)) => (Some(Rc::clone(&before.replica)), Rc::clone(&before.address)),
            Some(None) => return self.waiting.push(hosted),
        };
        let socket =
            |listener: &std::net::TcpListener| listener.try_clone().and_then(tokio::net::TcpListener::from_std);
        let socket = match hosted.listener.as_deref().map(socket).transpose() {
            Ok(socket) => socket,
            Err(error) => {
                warn!(shard, %error, "could not listen on a port, retrying");
                return self.waiting.push(hosted);
            }
        };
        let NewReplica {
            cluster: layout,
            shard,
            tls,
            plugins,
            listener,
            entrance,
            is_resting,
            unused,
        } = hosted;
        let key = ClusterName::of(&layout);
        // The node sends no changes of a cluster whose replicas here are all on their way out.
        if self
            .clusters
            .get(&key)
            .is_some_and(|known| !Arc::ptr_eq(&known.config.layout, &layout))
        {
            let (layout, tls, plugins) = (Arc::clone(&layout), tls.clone(), plugins.clone());
            self.configure(ClusterConfig { layout, tls, plugins });
        }
        let new = || Cluster {
            topology: Topology::new(ClusterLayout::clone(&layout)),
            tls: Rc::new(TlsSettings::new(tls.clone())),
            plugins: Plugins::new(Rc::clone(&self.natives), Rc::clone(&self.budget), &plugins),
            config: ClusterConfig { layout, tls, plugins },
        };
        let cluster = self.clusters.entry(key.clone()).or_insert_with(new);
        let stream = shard.stream;
        let shared = &self.shared;
        let replica = Replica::new(ReplicaParts {
            config: ReplicaConfig {
                node: shared.node,
                zone: Arc::clone(&shared.zone),
                shard_name: shard.name,
                stream,
                begins_with_snapshot: shard.begins_with_snapshot,
                restore_window: cluster.topology.layout().spec.restore_window_seconds > 0,
                engine_version: shared.engine_version,
                slice_bytes_max: SLICE_BYTES_MAX,
                lease: shared.lease,
                durable_copies: Arc::clone(&shared.durable_copies),
            },
            services: Services {
                clock: Arc::clone(&shared.clock),
                log: Arc::clone(&shared.log),
                snapshots: shared.snapshots.clone(),
                leases: Arc::clone(&shared.leases),
                pulse: Arc::clone(&self.watched.pulse),
                engines: shared.engines.clone(),
                user_changes: shared.user_changes.clone(),
                users_lease: Arc::clone(&shared.users_lease),
                room: Arc::clone(&shared.room),
                budget: Rc::clone(&self.budget),
                meter: shared.meters.add(&self.watched, stream),
            },
            topology: Rc::clone(&cluster.topology),
            plugins: Rc::clone(&cluster.plugins),
            compiler: Arc::clone(&shared.compiler),
            seed: shared.next_seed.fetch_add(1, Ordering::Relaxed),
            news: Rc::clone(&self.news),
            predecessor,
        });
        if is_resting {
            // Clients can log in before the log has answered.
            replica.advance(Event::Resumed);
        }
        let ((stop, stopped), returned) = (watch::channel(false), Rc::<Cell<_>>::default());
        let on_unused = {
            let (shared, replica, stops, returned) = (
                Arc::clone(shared),
                Rc::clone(&replica),
                [stop.clone(), address.stop.clone()],
                Rc::clone(&returned),
            );
            move |entrance| {
                // First, so that no report lacks the replica.
                shared.reports.put_dormant(replica.report());
                returned.set(Some(entrance));
                stops.iter().for_each(|stop| _ = stop.send_replace(true));
            }
        };
        let port = Port {
            listener: socket,
            entrance: entrance.unwrap_or_else(|| shared.forwarders.entrances().open(stream)),
            on_unused: Some(Box::new(on_unused)),
        };
        if before.is_some() {
            address.next_port.set(Some(port));
        } else {
            let tls = Rc::clone(&cluster.tls);
            self.listen(&replica, tls, port, &address);
        }
        tokio::task::spawn_local(settle(Rc::clone(&replica), stopped.clone()));
        let life = run_to_end(
            Rc::clone(&replica),
            Rc::clone(&self.replicas),
            Rc::clone(&address),
            stopped,
        );
        self.tasks.spawn_local(life);
        self.replicas.add(&replica);
        let running = RunningReplica {
            replica,
            cluster: key,
            restart: Some(Restart { listener, unused }),
            entrance: returned,
            stop,
            address,
            removing: Vec::new(),
        };
        self.running.insert(stream, running);
        let node = self.shared.node;
        self.start_waiting(|hosted| hosted.cluster.predecessor_of(hosted.shard.stream, node) == Some(stream));
    }

    /// Starts the tasks of an address with its first replica.
    fn listen(&self, replica: &Rc<Replica>, tls: Rc<TlsSettings>, port: Port, address: &AddressTasks) {
        let serving = Listener {
            replica: Incumbent::new(replica),
            next_port: Rc::clone(&address.next_port),
            table: Rc::clone(&self.table),
            buffers: Rc::clone(&self.buffers),
            ids: Arc::clone(&self.shared.client_ids),
            tls,
            forwarders: self.shared.forwarders.clone(),
            lobby: self.shared.pools.lobby.clone(),
            closer: self.shared.pools.closer.sibling(),
        };
        // Before the first client can subscribe.
        tokio::task::spawn_local(relay_until(Incumbent::new(replica), address.stop.subscribe()));
        let listening = tokio::task::spawn_local(serving.serve(port, address.stop.subscribe()));
        address.listening.set(Some(listening));
    }

    /// Tries to start these waiting replicas, unless they still run.
    fn start_waiting(&mut self, which: impl Fn(&NewReplica) -> bool) {
        let is_due = |hosted: &mut NewReplica| which(hosted) && !self.running.contains_key(&hosted.shard.stream);
        let waiting: Vec<_> = self.waiting.extract_if(.., is_due).collect();
        waiting.into_iter().for_each(|hosted| self.host(hosted));
    }

    /// Stops all replicas, and starts them again from their snapshots. Their ports stay open.
    pub(super) fn reload(&mut self) {
        self.restart(|_| true);
    }

    fn restart(&mut self, which: impl Fn(&RunningReplica) -> bool) {
        for running in self.running.values_mut().filter(|running| which(running)) {
            self.waiting.extend(running.again(&self.clusters));
            running.stop();
        }
    }

    fn remove(&mut self, stream: StreamId, removing: Removing) {
        self.waiting.retain(|hosted| hosted.shard.stream != stream);
        // The node doesn't know yet if the replica has just become dormant.
        self.shared.reports.remove_dormant(stream);
        if let Some(running) = self.running.get_mut(&stream) {
            info!(replica = ?running.replica, "removing a shard");
            running.removing.push(removing);
            running.stop();
            if running.replica.holds_address() {
                let address = Rc::clone(&running.address);
                self.restart(|other| Rc::ptr_eq(&other.address, &address));
            }
        }
    }

    /// Changes the configuration of a cluster.
    fn configure(&mut self, config: ClusterConfig) {
        let name = ClusterName::of(&config.layout);
        for hosted in std::mem::take(&mut self.waiting) {
            let is_changed = ClusterName::of(&hosted.cluster) == name;
            self.waiting.extend(if is_changed {
                let (listener, unused) = (hosted.listener, hosted.unused);
                config.hosted(hosted.shard.stream, Restart { listener, unused })
            } else {
                Some(hosted)
            });
        }
        let Some(cluster) = self.clusters.get_mut(&name) else {
            return;
        };
        cluster.tls.replace(config.tls.clone());
        cluster.plugins.replace(&config.plugins);
        cluster.topology.set_layout(Arc::clone(&config.layout));
        cluster.config = config;
        for running in self.running.values().filter(|running| running.cluster == name) {
            running.replica.apply_limits();
        }
        self.reporter.publish();
        self.replicas.notify_change();
    }

    /// Resolves when a replica has ended, or after another attempt to start one. Never resolves if there is neither. Fails if a replica
    /// panicked.
    pub(super) async fn next_ended(&mut self) -> Result<(), JoinError> {
        let waits = !self.waiting.is_empty();
        tokio::select! {
            Some(ended) = self.tasks.join_next() => ended.map(|stream| self.drop_replica(stream)),
            () = tokio::time::sleep(RETRY_INTERVAL), if waits => {
                self.start_waiting(|_| true);
                Ok(())
            }
            else => std::future::pending().await,
        }
    }

    /// Returns the replicas to start again after a panic, without those that are being removed.
    pub(super) fn into_replicas(mut self) -> Vec<NewReplica> {
        let running = self.running.values_mut();
        let hosted = running.filter_map(|running| running.again(&self.clusters));
        hosted.chain(self.waiting).collect()
    }

    fn drop_replica(&mut self, stream: StreamId) {
        // Only a predecessor whose seal may be lost ends by itself.
        if let Some(lost) = self.running.get(&stream).filter(|ended| !*ended.stop.borrow()) {
            let address = Rc::clone(&lost.address);
            self.restart(|other| Rc::ptr_eq(&other.address, &address));
        }
        let Some(left) = self.running.remove(&stream) else {
            return;
        };
        let is_needed = self.running.values().any(|running| running.cluster == left.cluster);
        if !is_needed {
            self.clusters.remove(&left.cluster);
        }
        drop_in_background(left.replica.take_image());
        self.reporter.publish();
        drop(left.removing);
        if let Some((unused, entrance)) = left
            .restart
            .and_then(|restart| restart.unused)
            .zip(left.entrance.take())
        {
            // Fails if the node has removed the replica.
            let _ = unused.send(entrance);
        }
    }

    /// Stops all replicas, and waits until they have ended.
    pub(super) async fn stop(&mut self) {
        self.waiting.clear();
        self.running.values_mut().for_each(RunningReplica::stop);
        while !self.tasks.is_empty() && self.next_ended().await.is_ok() {}
    }
}

/// Runs a replica until it is stopped and its connections are closed.
async fn run_to_end(
    replica: Rc<Replica>,
    replicas: Rc<Replicas>,
    address: Rc<AddressTasks>,
    stop: watch::Receiver<bool>,
) -> StreamId {
    let stream = replica.stream();
    let mut stopping = stop.clone();
    let stopped_at = async {
        let _ = stopping.wait_for(|stop| *stop).await;
        Instant::now()
    }
    .shared();
    let overdue = stopped_at.clone().then(|at| sleep_until(at + EPOCH_RELEASE_TIMEOUT));
    tokio::select! {
        () = replica.metered(run_replica(Rc::clone(&replica), stop)) => {}
        () = overdue => warn!(?replica, "could not release the epoch in time, the next owner has to wait"),
    }
    // A broken replica stays until it is stopped, so that its clients get an error with the reason.
    let moved_at = tokio::select! {
        stopped_at = stopped_at => stopped_at + MOVE_TIMEOUT,
        () = replica.lost_seal() => Instant::now(),
    };
    replicas.remove(&replica);
    let Some(mut listening) = replica.holds_address().then(|| address.listening.take()).flatten() else {
        return stream;
    };
    let deadline = moved_at.max(Instant::now()) + LAST_REPLIES_TIMEOUT;
    if timeout_at(deadline, &mut listening).await.is_err() {
        listening.abort();
        // Wait until the port and the connections are closed.
        let _ = listening.await;
    }
    stream
}

/// Gets the messages of other replicas for the subscribers of this one, until it is stopped.
async fn relay_until(replica: Incumbent, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        never = replica.metered(|| false, relay(&replica)) => match never {},
        _ = stop.wait_for(|stop| *stop) => replica.get().frontend.links.open(),
    }
}

/// Notes when the replica has [settled](Replica::is_settled).
async fn settle(replica: Rc<Replica>, mut stop: watch::Receiver<bool>) {
    let (mut changes, mut observations) = (replica.signals.changes(), replica.signals.observations());
    while !replica.is_settled() {
        // The end of a wait-out sends no notification.
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            observed = observations.changed() => if observed.is_err() { return },
            () = replica.wait_out() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
    replica.reporting.note_settled();
}
