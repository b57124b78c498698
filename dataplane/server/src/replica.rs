//! Replica: one shard on this node, with its data (the image), its role, the pipeline of its records, and its clients.
//! Guarantees that a command is executed only while the lease allows it, and that each reply names the ticket after which it may
//! leave. Methods refuse whatever the current role must not do.
//!
//! ```text
//!   follow ──▶ take over (fence) ──▶ own (load, wait-out, serve) ──▶ Fenced ──▶ follow …    one task per replica: `life`
//!     ▲ ▲ nominate ◀── observe             │ turns ──▶ commit ──▶ Log
//!     └ initial_data ◀── Snapshots
//! ```

mod blocked;
mod commit;
mod export;
mod follow;
mod initial_data;
mod invalidate;
mod life;
mod loading;
mod loss;
mod maintain;
mod measured;
mod observe;
mod own;
mod owner_change;
mod pause;
mod renew;
mod replicas;
mod report;
mod role;
#[cfg(test)]
mod serving;
mod take_over;
#[cfg(test)]
mod tests;
mod turn;
mod vacate;
mod watch;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use tenure_engine::{CommandError, Image, ImageOptions, Message, Mode, Random};
use tenure_log::{EngineVersion, Log, StreamStatus};
use tenure_ownership::{LogPosition, Pipeline, Standing, Ticket};
use tenure_scripts::{Compiler, UNPAUSED_MAX};
use tenure_types::{BootTime, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, WallTime};
use tokio::sync::{Notify, watch as channel};

use self::commit::EpochEnd;
use self::export::Exports;
use self::loading::Progress;
use self::measured::{Counters, Tallies};
use self::owner_change::OwnerChange;
use self::pause::Pause;
use self::role::Role;
use self::vacate::Vacating;
use self::watch::Watches;
use crate::budget::{Budget, Share};
use crate::client::{Client, Clients, Push};
use crate::clocks::{Clocks, Reading};
use crate::cluster_name::ClusterName;
use crate::engines::Engines;
use crate::layout::{ClusterLayout, ShardLayout, limit};
use crate::leases::{Leases, Pulse};
use crate::plugin::{Evictor, PluginError, Plugins};
use crate::pubsub::{Channels, Deadline, Links, Origin, Topic};
use crate::scripts::Scripts;
use crate::snapshots::Snapshots;
use crate::statistics::{CommandStatistics, Statistics};
use crate::topology::Topology;
use crate::tracking::Tracking;

pub(crate) use self::blocked::{Blocked, BlockedRequest, Outcome};
#[cfg(test)]
pub(crate) use self::export::EXPORT_TIMEOUT;
pub(crate) use self::life::run_replica;
pub use self::loading::Loading;
pub(crate) use self::measured::Measured;
pub(crate) use self::observe::apply_observations;
pub(crate) use self::pause::Paused;
#[cfg(test)]
pub(crate) use self::renew::renew_now;
pub(crate) use self::replicas::Replicas;
pub(crate) use self::report::{News, error_chain};
pub use self::report::{Refused, ReplicaReport};
use self::turn::PausedScript;
pub(crate) use self::turn::{MemoryNeed, ReplyTo, ScriptEnd, ScriptInfo, Turn};
pub(crate) use self::vacate::{Change, see_off};
pub(crate) use self::watch::Watch;

/// Reason for refusing a command on data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("LOADING Tenure is loading the dataset from the log")]
    Loading,
    #[error("CLUSTERDOWN The shard cannot reach its log, nothing was executed")]
    Lapsed,
    #[error("CLUSTERDOWN A newer version of Tenure writes the shard's data; upgrade this node")]
    Outdated,
    #[error("CLUSTERDOWN The shard stopped because its data doesn't match its log; an operator has to intervene")]
    Broken,
    #[error("READONLY You can't write against a read only replica.")]
    ReadOnly,
    #[error("TRYAGAIN The log grants this shard no credit to write, nothing was executed")]
    NoCredit,
    #[error("ERR The transaction or script writes more than {max} bytes")]
    TurnFull { max: usize },
    #[error(
        "ERR the node has too little memory for the {bytes} bytes of changes of this transaction or script, so nothing was changed: write less at once, or try again"
    )]
    NoMemoryForChanges { bytes: usize },
    #[error("ERR The transaction ran for more than {} s. Split it, or use faster commands", UNPAUSED_MAX.as_secs())]
    TooSlow,
    #[error("ERR A key may have at most {max} bytes, nothing was executed")]
    KeyTooLong { max: usize },
    #[error("BUSY The shard is running a script. Wait for it, or stop it with {kill} KILL")]
    Busy { kill: &'static str },
    #[error("NOTBUSY No scripts in execution right now.")]
    NotBusy,
    #[error("ERR The shard is being exported to the client with ID {client}. Try again when that has ended")]
    Exporting { client: u64 },
    #[error(transparent)]
    Command(#[from] CommandError),
    /// Error of a plugin's command, which changed nothing.
    #[error(transparent)]
    Plugin(#[from] PluginError),
}

/// Arguments of [`Replica::new`].
pub(crate) struct ReplicaParts {
    pub(crate) node: NodeId,
    pub(crate) topology: Rc<Topology>,
    pub(crate) plugins: Rc<Plugins>,
    pub(crate) shard: ShardLayout,
    pub(crate) clock: Arc<Clocks>,
    /// Leases of the node, which renew its epochs.
    pub(crate) leases: Arc<Leases>,
    /// Sign of life of the replica's thread.
    pub(crate) pulse: Arc<Pulse>,
    /// Resource budget of the tenant.
    pub(crate) budget: Rc<Budget>,
    /// Compiler of scripts.
    pub(crate) compiler: Arc<dyn Compiler>,
    pub(crate) log: Arc<dyn Log>,
    /// Snapshot store. `None`: all data is read from the log.
    pub(crate) snapshots: Option<Arc<dyn Snapshots>>,
    /// Engine version of the records that the replica writes, and the newest that it reads.
    pub(crate) engine_version: EngineVersion,
    /// Maximum size of the effects in one record. Larger turns are split into slices.
    pub(crate) slice_bytes_max: usize,
    /// Engine versions of the other nodes.
    pub(crate) engines: Engines,
    pub(crate) lease: LeaseLength,
    pub(crate) durable_copies: usize,
    pub(crate) zone: Arc<str>,
    /// Seed for samples and incarnations. Must differ at each start.
    pub(crate) seed: u64,
    /// Notified when there is something to report.
    pub(crate) news: Rc<News>,
}

/// Error for blocked clients when the shard changes its owner, as in Redis.
const UNBLOCKED: &str = "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// Replica of a shard on this node. Lives on the thread of one worker, together with its connections.
pub(crate) struct Replica {
    node: NodeId,
    /// Layout of the cluster, with the known primaries.
    topology: Rc<Topology>,
    /// Plugins that are attached to the cluster.
    plugins: Rc<Plugins>,
    /// Name of the shard in its cluster.
    name: String,
    stream: StreamId,
    /// Whether the initial data must come from a snapshot, even if the log has all records.
    begins_with_snapshot: bool,
    /// Whether the stream, if this replica creates it, keeps records until they are archived.
    restore_window: bool,
    clock: Arc<Clocks>,
    leases: Arc<Leases>,
    pub(crate) pulse: Arc<Pulse>,
    log: Arc<dyn Log>,
    snapshots: Option<Arc<dyn Snapshots>>,
    engine_version: EngineVersion,
    slice_bytes_max: usize,
    engines: Engines,
    /// Lease length of the epochs that the replica requests.
    lease: LeaseLength,
    started_at: BootTime,
    durable_copies: usize,
    zone: Arc<str>,
    budget: Rc<Budget>,
    /// Effects without a verdict, as part of the tenant's budget.
    uncommitted_bytes: Share,
    /// Memory of the changes of the running transaction or script, as a part of that of the tenant's connections.
    undoable_bytes: Share,
    pub(crate) clients: Clients,
    pub(crate) counters: Counters,
    pub(crate) tallies: Tallies,
    pub(crate) statistics: Statistics,
    watches: Rc<RefCell<Watches>>,
    pub(crate) blocked: Blocked,
    pub(crate) channels: Rc<Channels>,
    pub(crate) links: Links,
    pub(crate) tracking: Tracking,
    pub(crate) scripts: Scripts,
    /// Last reply of TIME, in microseconds since 1970.
    pub(crate) told_micros: Cell<u64>,
    exports: RefCell<Exports>,
    owner_change: OwnerChange,
    vacating: Vacating,
    pause: Pause,
    state: RefCell<State>,
    /// Notified when a turn has left effects to commit.
    new_effects: Notify,
    /// Notified when a record was released, a lease renewed or the role changed.
    changed: channel::Sender<()>,
    /// End of the current epoch, found by a renewal.
    epoch_end: Cell<Option<EpochEnd>>,
    /// Notified when there is an answer to a renewal.
    renewed: Arc<Notify>,
    /// Newest status of the stream, as reported by the leader of its log group.
    observed: channel::Sender<Option<StreamStatus>>,
    news: Rc<News>,
    /// See [`ReplicaReport::slots_crossed_at`].
    slots_crossed_at: Cell<Option<WallTime>>,
    has_settled: Cell<bool>,
    /// Problem that keeps the replica from serving, described for an operator.
    trouble: RefCell<Option<String>>,
}

/// Record time of an image without records.
const BEFORE_ALL_RECORDS: WallTime = WallTime::from_unix_millis(0);

/// First engine version.
const FIRST_ENGINE: EngineVersion = EngineVersion::new(1);

struct State {
    image: Image,
    /// Script that continues in a later turn.
    script: Option<PausedScript>,
    /// Attached eviction policy.
    evictor: Option<Evictor>,
    /// Whether the image holds the stream up to `position`. Otherwise it is empty, and `initial_data` loads it.
    has_initial_data: bool,
    /// Position up to which the image holds the stream, even if that is within a sliced turn. For an owner: the position at the start
    /// of its epoch.
    position: LogPosition,
    /// Progress of loading. `None` if the image is visible, or if there is nothing to load yet.
    loading: Option<Progress>,
    /// Highest position that any earlier image held. Reset when the log has permanently lost records.
    highest_position: Option<Lsn>,
    /// Number of record losses of the log at the time when the image was started or last compared with the log.
    losses: u64,
    /// Time of the newest record that was applied to the image or created from it.
    written_at: WallTime,
    /// Newest engine version that may have written to the stream, up to the highest position that an image here ever held. Older
    /// engines can't follow.
    written_by: EngineVersion,
    /// Incarnation of the image.
    incarnation: Incarnation,
    random: Random,
    role: Role,
    /// Ticket before the first one of the current role.
    role_start: Ticket,
    /// Newest released ticket of the last epoch that this replica owned and that has ended.
    released_before: Ticket,
    waiting: BTreeMap<Ticket, Vec<Rc<Client>>>,
}

impl State {
    fn standing(&self, now: BootTime) -> Standing {
        self.role.standing(now)
    }

    /// Returns the last position that is known to be committed and that the image holds.
    fn committed_position(&self) -> Option<Lsn> {
        match self.role.pipeline() {
            Some(pipeline) if pipeline.has_loaded() => pipeline.committed(),
            Some(_) | None => self.position.tail,
        }
    }

    /// Reads the clocks. Must be called before the lease is checked.
    fn read_clocks(&mut self, clocks: &Clocks) -> Reading {
        let reading = clocks.read();
        if let Some(pipeline) = self.role.pipeline_mut() {
            pipeline.note_clocks(reading.boot, reading.jumped_at);
        }
        reading
    }

    /// Returns how a command handles expired keys. `writes`: whether the command may write.
    fn mode(&self, writes: bool) -> Mode {
        let open_bytes = self.image.effects_bytes();
        let pipeline = self.role.pipeline();
        pipeline.map_or(Mode::Replica, |pipeline| pipeline.mode(open_bytes, writes))
    }

    fn may_write(&self) -> bool {
        let open_bytes = self.image.effects_bytes();
        self.role
            .pipeline()
            .is_some_and(|pipeline| pipeline.may_write(open_bytes))
    }

    fn released(&self) -> Ticket {
        self.role
            .pipeline()
            .map_or(self.role_start, |pipeline| pipeline.released())
    }

    /// Wakes a client once a ticket is released.
    fn wake_when_released(&mut self, ticket: Ticket, client: &Rc<Client>) {
        if ticket.is_released(self.released()) {
            client.wake();
        } else {
            self.waiting.entry(ticket).or_default().push(Rc::clone(client));
        }
    }

    /// Wakes the clients whose replies may leave, or whose requests waited for that.
    fn wake_released(&mut self) {
        let released = self.released();
        let mut clients = Vec::new();
        while let Some(first) = self
            .waiting
            .first_entry()
            .filter(|first| first.key().is_released(released))
        {
            clients.append(&mut first.remove());
        }
        wake_longest_waiting_first(&mut clients);
    }
}

/// Wakes the client that has waited longest first. Clients run in this order, and one large write may use up all new credit. In any
/// other order a busy client could always be first, and the writes of others would wait until they time out.
fn wake_longest_waiting_first(clients: &mut [Rc<Client>]) {
    clients.sort_by_key(|client| client.held_since.get());
    clients.iter().for_each(|client| client.wake());
}

impl Replica {
    /// Creates a replica that follows and has read nothing yet. [`run_replica`] runs it.
    pub(crate) fn new(parts: ReplicaParts) -> Rc<Self> {
        let cluster = parts.topology.layout();
        let image = empty_image(&cluster);
        let mut random = Random::new(parts.seed);
        let replica = Rc::new(Self {
            node: parts.node,
            topology: parts.topology,
            plugins: parts.plugins,
            stream: parts.shard.stream,
            begins_with_snapshot: parts.shard.begins_with_snapshot,
            restore_window: cluster.spec.restore_window_seconds > 0,
            name: parts.shard.name,
            started_at: parts.clock.boot(),
            clock: parts.clock,
            leases: parts.leases,
            pulse: parts.pulse,
            log: parts.log,
            snapshots: parts.snapshots,
            engine_version: parts.engine_version,
            slice_bytes_max: parts.slice_bytes_max,
            engines: parts.engines,
            lease: parts.lease,
            durable_copies: parts.durable_copies,
            zone: parts.zone,
            scripts: Scripts::new(Arc::clone(&parts.compiler), &parts.budget),
            clients: Clients::new(Rc::clone(&parts.budget)),
            uncommitted_bytes: parts.budget.uncommitted_bytes.take_anyway(0),
            undoable_bytes: parts.budget.memory_bytes.take_anyway(0),
            tracking: Tracking::new(parts.budget.memory_bytes.take_anyway(0), drop_in_background),
            budget: parts.budget,
            counters: Counters::default(),
            tallies: Tallies::default(),
            statistics: Statistics::default(),
            watches: Rc::default(),
            blocked: Blocked::default(),
            channels: Rc::default(),
            links: Links::default(),
            exports: RefCell::default(),
            told_micros: Cell::new(0),
            owner_change: OwnerChange::default(),
            vacating: Vacating::default(),
            pause: Pause::default(),
            state: RefCell::new(State {
                image,
                script: None,
                evictor: None,
                has_initial_data: false,
                position: LogPosition::start_of(parts.shard.stream),
                loading: None,
                highest_position: None,
                losses: 0,
                written_at: BEFORE_ALL_RECORDS,
                written_by: FIRST_ENGINE,
                incarnation: random_incarnation(&mut random),
                random,
                role: Role::Loading,
                role_start: Ticket::default(),
                released_before: Ticket::default(),
                waiting: BTreeMap::new(),
            }),
            new_effects: Notify::new(),
            changed: channel::Sender::new(()),
            epoch_end: Cell::new(None),
            renewed: Arc::default(),
            observed: channel::Sender::new(None),
            news: parts.news,
            slots_crossed_at: Cell::new(None),
            has_settled: Cell::new(false),
            trouble: RefCell::default(),
        });
        replica.apply_limits();
        replica
    }

    /// Returns the node id.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the number of clients that wait for a ticket.
    #[cfg(test)]
    pub(crate) fn pending_wake_ups(&self) -> usize {
        self.state.borrow().waiting.values().map(Vec::len).sum()
    }

    /// Notes a new client.
    pub(crate) fn note_client(&self) {
        self.news.note_activity();
    }

    /// Notes that keys of different slots meet in a command or transaction.
    pub(crate) fn note_crossed_slots(&self) {
        self.slots_crossed_at.set(Some(self.clock.wall()));
    }

    /// Sends messages to their subscribers.
    pub(crate) fn deliver<'m>(&self, messages: impl IntoIterator<Item = Message<'m>>, origin: Origin) {
        let all_bytes_max = limit(self.cluster().spec.clients_memory_bytes());
        let (channels, mut deadline) = (&self.channels, Deadline::new(&self.clock));
        let deliver = |message| channels.deliver(message, origin, &self.clients, all_bytes_max, &mut deadline);
        if messages.into_iter().try_for_each(deliver).is_err() {
            // A subscriber must not miss a message without noticing.
            channels.end_subscribers();
        }
    }

    /// Queues a push for clients.
    pub(crate) fn push<'c>(&self, to: impl Iterator<Item = &'c Rc<Client>>, push: &Push) {
        self.clients
            .push(to, push, limit(self.cluster().spec.clients_memory_bytes()));
    }

    /// Runs a future of this replica, and measures the time that its thread spends on it.
    pub(crate) async fn metered<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|cx| {
            let began = self.clock.boot();
            let polled = future.as_mut().poll(cx);
            self.tallies.worked(self.clock.boot().elapsed_since(began));
            polled
        })
        .await
    }

    /// Lets the thread give a sign of life, if one is requested. For loops whose steps may be slow.
    pub(crate) async fn give_way(&self) {
        poll_fn(|cx| self.pulse.poll_answered(cx)).await;
    }

    /// Returns the clocks of the node.
    pub(crate) fn clock(&self) -> &Arc<Clocks> {
        &self.clock
    }

    /// Reads the clocks. Must be called before the lease is checked.
    fn read_clocks(&self) -> Reading {
        self.state.borrow_mut().read_clocks(&self.clock)
    }

    /// Returns the time at which the replica was created.
    pub(crate) fn started_at(&self) -> BootTime {
        self.started_at
    }

    /// Returns the current layout of the cluster.
    pub(crate) fn cluster(&self) -> Arc<ClusterLayout> {
        self.topology.layout()
    }

    /// Returns the layout of the cluster, with the known primaries.
    pub(crate) fn topology(&self) -> &Rc<Topology> {
        &self.topology
    }

    /// Returns the known state of the other nodes: engine versions, and which are silent.
    pub(crate) fn engines(&self) -> &Engines {
        &self.engines
    }

    /// Returns the plugins that are attached to the cluster.
    pub(crate) fn plugins(&self) -> &Rc<Plugins> {
        &self.plugins
    }

    /// Returns the name of the shard in its cluster.
    pub(crate) fn shard_name(&self) -> &str {
        &self.name
    }

    /// Returns the availability zone of the node. Empty if none is configured.
    pub(crate) fn zone(&self) -> &str {
        &self.zone
    }

    /// Returns the number of disks that hold a write when it is acknowledged.
    pub(crate) fn durable_copies(&self) -> usize {
        self.durable_copies
    }

    /// Returns the current state.
    pub(crate) fn standing(&self) -> Standing {
        self.state.borrow().standing(self.clock.boot())
    }

    /// Starts a turn: reads the clocks, and determines which commands may be executed. Must be called after the requests of the turn
    /// were read from the socket.
    pub(crate) fn begin_turn(&self) -> Turn<'_> {
        Turn::begin(self)
    }

    /// Returns the newest released ticket. Replies up to it may leave.
    pub(crate) fn released(&self) -> Ticket {
        self.state.borrow().released()
    }

    /// Returns the time at which the log last accepted a slice of a turn that isn't complete yet.
    pub(crate) fn progressed_at(&self) -> Option<BootTime> {
        self.state.borrow().role.pipeline()?.progressed_at()
    }

    /// Whether the log holds a part of a turn and has no space for the rest.
    pub(crate) fn is_starved(&self) -> bool {
        let state = self.state.borrow();
        state.role.pipeline().is_some_and(Pipeline::is_starved)
    }

    /// Returns the newest released ticket of the previous epoch. Replies up to it may leave even though that epoch has ended.
    pub(crate) fn released_before(&self) -> Ticket {
        self.state.borrow().released_before
    }

    /// Whether a reply that waits for this ticket can never leave, because the role that would have released it has ended.
    pub(crate) fn is_lost(&self, ticket: Ticket) -> bool {
        let state = self.state.borrow();
        !ticket.is_same_role(state.released()) && !ticket.is_released(state.released_before)
    }

    /// Wakes the client once the ticket is released.
    pub(crate) fn wake_when_released(&self, ticket: Ticket, client: &Rc<Client>) {
        self.state.borrow_mut().wake_when_released(ticket, client);
    }

    /// Returns a receiver that is notified of released records, renewed leases and role changes.
    pub(crate) fn changes(&self) -> channel::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the incarnation of the image.
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.state.borrow().incarnation
    }

    /// Returns the identity under which the replica owns the stream.
    fn owner(&self) -> Owner {
        Owner::new(self.node, self.incarnation())
    }

    /// Returns a receiver for the status of the stream, as reported by the leader of its log group.
    pub(crate) fn observations(&self) -> channel::Receiver<Option<StreamStatus>> {
        self.observed.subscribe()
    }

    /// Notes that the replica serves, or has seen another one serve.
    pub(crate) fn note_settled(&self) {
        self.has_settled.set(true);
        self.news.report_now();
    }

    /// Sets or clears the problem that keeps the replica from serving. Returns whether it changed.
    fn note_trouble(&self, trouble: Option<String>) -> bool {
        let is_news = *self.trouble.borrow() != trouble;
        if is_news {
            self.trouble.replace(trouble);
            self.news.report_now();
        }
        is_news
    }

    /// Returns the report of the replica.
    pub(crate) fn report(&self) -> ReplicaReport {
        let state = self.state.borrow();
        let memory_bytes = state.image.memory_bytes();
        self.tallies.memory_peak(memory_bytes);
        let trouble = self.trouble.borrow().clone().map(|reason| Refused {
            cluster: ClusterName::of(&self.cluster()),
            stream: Some(self.stream),
            plugin: None,
            reason,
        });
        ReplicaReport {
            stream: self.stream,
            standing: state.standing(self.clock.boot()),
            incarnation: state.incarnation,
            epoch: self.topology.epoch_of(self.stream),
            lsn: state.committed_position(),
            loading: state.loading.as_ref().and_then(Progress::loading),
            keys: state.image.keyspace().len() as u64,
            memory_bytes: memory_bytes as u64,
            clients: self.clients.len() as u64,
            slots_crossed_at: self.slots_crossed_at.get(),
            snapshot_due_at: self.statistics.snapshot_due_at(memory_bytes as u64, self.clock.wall()),
            has_settled: self.has_settled.get(),
            trouble,
        }
    }

    /// Returns the measurements for metrics.
    pub(crate) fn measure(&self) -> Measured {
        let (report, cluster, now) = (self.report(), self.cluster(), self.clock.boot());
        let up_millis = u64::try_from(now.elapsed_since(self.started_at).as_millis()).unwrap_or(u64::MAX);
        let state = self.state.borrow();
        let open_bytes = state.image.effects_bytes();
        Measured {
            blocked_clients: self.blocked_clients(),
            pause_left: self.pause_left(),
            subscribers: self.channels.subscribers(),
            channels: self.channels.len(Topic::Channel),
            patterns: self.channels.len(Topic::Pattern),
            broken_links: self.links.broken.get(),
            tracking: self.tracking.measure(),
            volatile_keys: state.image.keyspace().volatile(),
            stats: state.image.stats(),
            owner: state.role.pipeline().map(|pipeline| pipeline.measure(open_bytes, now)),
            started_at_millis: self.clock.wall().as_unix_millis().saturating_sub(up_millis),
            shard: self.name.clone(),
            lease: self.lease.as_duration(),
            counted: self.counters.clone(),
            tallied: self.tallies.clone(),
            commands: self.statistics.commands(CommandStatistics::totals),
            errors: self.statistics.errors(),
            report,
            cluster,
        }
    }

    /// Applies the current limits of the cluster and its eviction policy.
    pub(crate) fn apply_limits(&self) {
        let spec = self.cluster().spec;
        let State { image, evictor, .. } = &mut *self.state.borrow_mut();
        image.set_limits(Some(limit(spec.memory_bytes)), spec.eviction_policy);
        image.set_request_bytes_max(limit(spec.request_bytes_max));
        self.tracking.set_all_bytes_max(limit(spec.clients_memory_bytes()));
        let policy = self.plugins.eviction_policy();
        let is_same = match (&*evictor, &policy) {
            (Some(evictor), Some(policy)) => evictor.asks(policy),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !is_same {
            *evictor = policy.and_then(|policy| Evictor::new(&policy, &self.clock));
        }
        let kind = evictor.as_ref().map(Evictor::kind);
        if !is_same || image.guest() != kind {
            image.set_guest(kind);
        }
    }

    /// Returns the name of the eviction policy. Attached policies have the prefix `plugin:`.
    pub(crate) fn eviction_policy(&self) -> String {
        match self.plugins.eviction_policy() {
            Some(policy) => format!("plugin:{}", policy.name()),
            None => self.cluster().spec.eviction_policy.to_string(),
        }
    }

    /// Returns the rest of the wait-out, or `None` if there is none.
    pub(crate) fn wait_out_left(&self) -> Option<Duration> {
        let state = self.state.borrow();
        let now = self.clock.boot();
        let until = state.role.pipeline().map(|pipeline| pipeline.lease().visible_from());
        until.filter(|until| *until > now).map(|until| until.elapsed_since(now))
    }

    /// Resolves at the end of the wait-out, which sends no notification. Never resolves without a wait-out.
    pub(crate) async fn wait_out(&self) {
        match self.wait_out_left() {
            Some(left) => tokio::time::sleep(left).await,
            None => std::future::pending().await,
        }
    }

    /// Returns the stream of the shard.
    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    /// Changes the role. Clients stay connected, as in Redis, unless they came by a stable address that now leads to another node. Other
    /// connections end only if they have replies that can never leave. Data that was visible stays visible unless the log has permanently
    /// lost it: a new image is shown only once it has caught up with the old one. Transactions that watch a key are aborted, and caches
    /// of clients are invalidated.
    fn change_role(&self, role: Role) {
        self.abandon_script();
        let owns = role.pipeline().is_some();
        let owned = {
            let mut state = self.state.borrow_mut();
            // An image that was changed half-way can't be repaired, not even by a new epoch.
            if let Role::Broken = state.role {
                return;
            }
            let owned = state.role.pipeline().is_some();
            if owned {
                state.released_before = state.released();
            }
            state.role_start = state.role_start.next_role();
            if !matches!(role, Role::Loading) {
                state.loading = None;
            }
            state.role = role;
            state.waiting.clear();
            owned
        };
        if owned && !owns {
            self.end_forwarded();
            // CLIENT UNPAUSE now reaches another node. The pause would return if this one became the primary again.
            self.unpause();
        }
        self.epoch_end.set(None);
        self.watches.borrow().touch_all();
        self.send_invalidations(&self.state.borrow());
        self.invalidate_caches_of_last_role();
        self.blocked.fail_all(UNBLOCKED);
        // Evaluate the last status again: the replica may already be the owner, or may be able to take over the shard now.
        self.observed.send_modify(|_| {});
        self.clients.list().iter().for_each(|client| client.wake());
        self.news.report_now();
        self.notify_change();
    }

    /// Replaces the image by an empty one with a new incarnation.
    fn discard_image(&self) {
        drop_in_background(self.take_image());
        // The snapshot of the next image may be newer than a SCRIPT FLUSH.
        self.scripts.flush();
        let mut state = self.state.borrow_mut();
        state.highest_position = state.highest_position.max(state.committed_position());
        state.has_initial_data = false;
        state.loading = None;
        state.position = LogPosition::start_of(self.stream());
        state.written_at = BEFORE_ALL_RECORDS;
        state.incarnation = random_incarnation(&mut state.random);
        drop(state);
        self.apply_limits();
    }

    /// Takes the image and leaves an empty one. To be freed with [`drop_in_background`].
    pub(crate) fn take_image(&self) -> Image {
        let nothing = empty_image(&self.cluster());
        std::mem::replace(&mut self.state.borrow_mut().image, nothing)
    }

    /// Draws a new incarnation, so that the log never grants this replica one of its earlier epochs again.
    fn change_incarnation(&self) {
        let mut state = self.state.borrow_mut();
        state.incarnation = random_incarnation(&mut state.random);
    }

    fn notify_change(&self) {
        self.changed.send_replace(());
    }
}

/// Frees a value on another thread. With millions of elements this takes seconds, and clients wait for this thread. Each thread has one such
/// helper, and frees the value itself while that is behind.
pub(crate) fn drop_in_background<T: Send + 'static>(large: T) {
    const BACKLOG_MAX: usize = 256;
    thread_local! {
        static HELPER: SyncSender<Box<dyn Send>> = {
            let (sender, values) = sync_channel(BACKLOG_MAX);
            let thread = std::thread::Builder::new().name("forget".to_owned());
            let _ = thread.spawn(move || values.into_iter().for_each(drop));
            sender
        };
    }
    // Each of the errors contains the value.
    let _ = HELPER.try_with(|helper| helper.try_send(Box::new(large)));
}

fn random_incarnation(random: &mut Random) -> Incarnation {
    loop {
        if let Some(incarnation) = Incarnation::new(random.next()) {
            return incarnation;
        }
    }
}

fn empty_image(cluster: &ClusterLayout) -> Image {
    let mut image = Image::new(image_options(cluster));
    image.discard_by(drop_in_background);
    image
}

fn image_options(cluster: &ClusterLayout) -> ImageOptions {
    ImageOptions {
        seed: cluster.seed,
        memory_bytes_max: Some(limit(cluster.spec.memory_bytes)),
        policy: cluster.spec.eviction_policy,
        request_bytes_max: limit(cluster.spec.request_bytes_max),
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{} on {}", self.cluster().name, self.name, self.node)
    }
}
