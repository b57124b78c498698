//! Adding and removing the replicas of a worker.
//! Guarantees that a removed replica takes no more clients. Before it is dropped, it acknowledges executed writes, releases its epoch and
//! closes its connections, each with a timeout. A sleeping replica without connections is dropped too, and the node is notified.
//! A successor starts after its predecessor. When the holder of an address stops, the other replica at that address restarts.
//! Leaves to the tenant which replicas run on which worker, and that a stream has at most one.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_log::Log;
use tenure_ownership::life::Event;
use tenure_types::StreamId;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{info, warn};

use super::report::Reporter;
use super::{ClusterConfig, Hosted, LAST_REPLIES_TIMEOUT, Shared, ToHost, WorkerOrder};
use crate::background::drop_in_background;
use crate::budget::Budget;
use crate::commands;
use crate::connection::Buffers;
use crate::entrance::Entrance;
use crate::forwarded::MOVE_TIMEOUT;
use crate::layout::{ClusterLayout, ClusterName};
use crate::leases::Pulse;
use crate::listener::{Listener, Port, TlsSettings};
use crate::messages::Notice;
use crate::plugin::{Natives, Plugins};
use crate::relay::relay;
use crate::replica::{Incumbent, News, Replica, ReplicaConfig, ReplicaParts, Replicas, Services, run_replica};
use crate::session::Table;
use crate::topology::Topology;

/// Timeout for a stopping replica to release its epoch. Longer than the client drain, the wait for verdicts and the release together.
const EPOCH_RELEASE_TIMEOUT: Duration = Duration::from_secs(9);

/// Pause before another attempt to start a replica.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Replicas of a worker, and the resources that they share.
pub(super) struct Hosting {
    shared: Arc<Shared>,
    pulse: Arc<Pulse>,
    log: Arc<dyn Log>,
    budget: Rc<Budget>,
    table: Rc<Table>,
    natives: Rc<Natives>,
    buffers: Rc<Buffers>,
    replicas: Rc<Replicas>,
    clusters: BTreeMap<ClusterName, Cluster>,
    running: BTreeMap<StreamId, RunningReplica>,
    tasks: JoinSet<StreamId>,
    /// Replicas waiting to start: for their predecessor, or for their previous instance to end.
    waiting: Vec<ToHost>,
    news: Rc<News>,
    reporter: Rc<Reporter>,
}

/// State that the replicas of a cluster on this worker share.
struct Cluster {
    /// Current configuration.
    config: Arc<ClusterConfig>,
    topology: Rc<Topology>,
    tls: Rc<TlsSettings>,
    plugins: Rc<Plugins>,
}

impl ClusterConfig {
    /// Returns a replica with this configuration, or `None` if the layout no longer has the shard.
    fn hosted(self: &Arc<Self>, stream: StreamId, hosted: Arc<Hosted>) -> Option<ToHost> {
        Some(ToHost {
            shard: self.layout.shard(stream)?.clone(),
            config: Arc::clone(self),
            entrance: None,
            is_resting: false,
            hosted,
        })
    }
}

struct RunningReplica {
    replica: Rc<Replica>,
    cluster: ClusterName,
    /// `None` if the replica is being removed.
    restart: Option<Arc<Hosted>>,
    /// Entrance of a replica that is becoming dormant.
    entrance: Rc<Cell<Option<Entrance>>>,
    stop: watch::Sender<bool>,
    address: Rc<AddressTasks>,
    /// Dropped last.
    hosted: Arc<Hosted>,
}

/// Listener and relay of an address. They end with its last holder.
#[derive(Default)]
struct AddressTasks {
    stop: watch::Sender<bool>,
    listening: Cell<Option<JoinHandle<()>>>,
    next_port: Rc<Cell<Option<Port>>>,
}

impl RunningReplica {
    /// Takes the parts needed to restart the replica. `None` if it is being removed.
    fn again(&mut self, clusters: &BTreeMap<ClusterName, Cluster>) -> Option<ToHost> {
        let config = &clusters.get(&self.cluster)?.config;
        config.hosted(self.replica.stream(), self.restart.take()?)
    }

    /// Stops the replica, and closes its entrance at once.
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
    pub(super) fn new(shared: Arc<Shared>, pulse: Arc<Pulse>, log: Arc<dyn Log>) -> Self {
        let replicas = Rc::<Replicas>::default();
        let reporter = Reporter::new(Rc::clone(&replicas), Arc::clone(&shared));
        Self {
            budget: Budget::of(&shared.process.limits, Arc::clone(&shared.quotas)),
            shared,
            pulse,
            log,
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

    pub(super) fn execute(&mut self, order: WorkerOrder) {
        match order {
            WorkerOrder::Host(hosted) => self.host(*hosted),
            WorkerOrder::Remove(stream) => self.remove(stream),
            WorkerOrder::Configure(config) => self.configure(config),
            WorkerOrder::Measure(done) => {
                let replicas = self.replicas.list().into_iter().filter(|replica| replica.has_slots());
                done.send(replicas.map(|replica| replica.measure()).collect());
            }
        }
    }

    /// Starts a replica, or adds it to `waiting`.
    pub(super) fn host(&mut self, hosted: ToHost) {
        let shared = &Arc::clone(&self.shared);
        let (process, node) = (&shared.process, shared.process.settings.node);
        let before = hosted.config.layout.predecessor_of(hosted.shard.stream, node);
        let serves = |before: &&RunningReplica| !*before.stop.borrow() && before.replica.holds_address();
        let (predecessor, address) = match before.map(|stream| self.running.get(&stream).filter(serves)) {
            None => (None, Rc::<AddressTasks>::default()),
            Some(Some(before)) => (Some(Rc::clone(&before.replica)), Rc::clone(&before.address)),
            Some(None) => return self.waiting.push(hosted),
        };
        let ToHost {
            config,
            shard,
            entrance,
            is_resting,
            hosted,
        } = hosted;
        let key = ClusterName::of(&config.layout);
        // The cached configuration may be outdated: a worker gets no updates for a cluster whose replicas are all stopping.
        if (self.clusters.get(&key)).is_some_and(|known| !Arc::ptr_eq(&known.config, &config)) {
            self.configure(Arc::clone(&config));
        }
        let new = || Cluster {
            topology: Topology::new(ClusterLayout::clone(&config.layout)),
            tls: Rc::new(TlsSettings::new(config.tls.clone())),
            plugins: Plugins::new(Rc::clone(&self.natives), Rc::clone(&self.budget), &config.plugins),
            config,
        };
        let cluster = self.clusters.entry(key.clone()).or_insert_with(new);
        let stream = shard.stream;
        let replica = Replica::new(ReplicaParts {
            config: ReplicaConfig {
                node,
                zone: Arc::clone(&process.settings.zone),
                shard_name: shard.name,
                stream,
                begins_with_snapshot: shard.begins_with_snapshot,
                restore_window: cluster.topology.layout().spec.restore_window_seconds > 0,
                engine_version: process.settings.engine_version,
                slice_bytes_max: SLICE_BYTES_MAX,
                lease: process.settings.lease,
            },
            services: Services {
                clock: Arc::clone(&process.clock),
                log: Arc::clone(&self.log),
                snapshots: process.snapshots.clone(),
                leases: Arc::clone(&shared.leases),
                pulse: Arc::clone(&self.pulse),
                node: Arc::clone(&shared.node),
                budget: Rc::clone(&self.budget),
                meter: shared.meters.add(stream),
            },
            topology: Rc::clone(&cluster.topology),
            plugins: Rc::clone(&cluster.plugins),
            compiler: Arc::clone(&process.compiler),
            seed: process.seeds.next(),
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
                // Report it as dormant before it stops, so that no report omits it.
                shared.node.tell(Notice::Dormant(replica.report()));
                returned.set(Some(entrance));
                stops.iter().for_each(|stop| _ = stop.send_replace(true));
            }
        };
        let port = Port {
            entrance: entrance.unwrap_or_else(|| shared.entrances.open(stream)),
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
            restart: Some(Arc::clone(&hosted)),
            entrance: returned,
            stop,
            address,
            hosted,
        };
        self.running.insert(stream, running);
        self.start_waiting(|hosted| hosted.config.layout.predecessor_of(hosted.shard.stream, node) == Some(stream));
    }

    /// Starts the tasks of an address with its first replica.
    fn listen(&self, replica: &Rc<Replica>, tls: Rc<TlsSettings>, port: Port, address: &AddressTasks) {
        let serving = Listener {
            replica: Incumbent::new(replica),
            next_port: Rc::clone(&address.next_port),
            table: Rc::clone(&self.table),
            buffers: Rc::clone(&self.buffers),
            ids: Arc::clone(&self.shared.process.client_ids),
            tls,
            node: Arc::clone(&self.shared.node),
            closer: self.shared.process.limits.closer.sibling(),
        };
        // Before the first client can subscribe.
        tokio::task::spawn_local(relay_until(Incumbent::new(replica), address.stop.subscribe()));
        let listening = tokio::task::spawn_local(serving.serve(port, address.stop.subscribe()));
        address.listening.set(Some(listening));
    }

    /// Tries to start these waiting replicas, unless they still run.
    fn start_waiting(&mut self, which: impl Fn(&ToHost) -> bool) {
        let is_due = |hosted: &mut ToHost| which(hosted) && !self.running.contains_key(&hosted.shard.stream);
        let waiting: Vec<_> = self.waiting.extract_if(.., is_due).collect();
        waiting.into_iter().for_each(|hosted| self.host(hosted));
    }

    fn restart(&mut self, which: impl Fn(&RunningReplica) -> bool) {
        for running in self.running.values_mut().filter(|running| which(running)) {
            self.waiting.extend(running.again(&self.clusters));
            running.stop();
        }
    }

    fn remove(&mut self, stream: StreamId) {
        self.waiting.retain(|hosted| hosted.shard.stream != stream);
        if let Some(running) = self.running.get_mut(&stream) {
            info!(replica = ?running.replica, "stopping a replica");
            running.stop();
            if running.replica.holds_address() {
                let address = Rc::clone(&running.address);
                self.restart(|other| Rc::ptr_eq(&other.address, &address));
            }
        }
    }

    /// Changes the configuration of a cluster.
    fn configure(&mut self, config: Arc<ClusterConfig>) {
        let name = ClusterName::of(&config.layout);
        for hosted in std::mem::take(&mut self.waiting) {
            let is_changed = ClusterName::of(&hosted.config.layout) == name;
            self.waiting.extend(if is_changed {
                config.hosted(hosted.shard.stream, hosted.hosted)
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
    pub(super) fn into_replicas(mut self) -> Vec<ToHost> {
        let running = self.running.values_mut();
        let hosted = running.filter_map(|running| running.again(&self.clusters));
        hosted.chain(self.waiting).collect()
    }

    fn drop_replica(&mut self, stream: StreamId) {
        // A replica ends without a stop only if it is a predecessor whose seal may be lost.
        if let Some(lost) = self.running.get(&stream).filter(|ended| !*ended.stop.borrow()) {
            let address = Rc::clone(&lost.address);
            self.restart(|other| Rc::ptr_eq(&other.address, &address));
        }
        let Some(left) = self.running.remove(&stream) else {
            return;
        };
        let is_needed = self.running.values().any(|running| running.cluster == left.cluster);
        // The node ends the process with its last replica, so it gets the figures first.
        if !is_needed && let Some(cluster) = self.clusters.remove(&left.cluster) {
            cluster.config.plugins.iter().for_each(|plugin| plugin.tell_state());
        }
        self.shared.tell_usage();
        drop_in_background(left.replica.take_image());
        self.reporter.publish();
        if let Some(entrance) = left.entrance.take().filter(|_| left.restart.is_some()) {
            left.hosted.unused.get_or_init(|| entrance);
        } else {
            // After the image, so that the node ends the reservation only when the memory is free.
            drop_in_background(left.hosted);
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
        // Wait until the connections are closed.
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
