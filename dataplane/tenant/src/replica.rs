//! Replica: one shard on this node, with its data (the image), its phase, the pipeline of its records, and its clients (the frontend).
//! Guarantees that a command is executed only while the lease allows it, and that each reply names the ticket after which it may
//! leave. [`tenure_ownership::life`] decides on its phase, and on what may run in that. These modules report events to it:
//!
//! ```text
//!   follow ──▶ take over (fence) ──▶ own (load, wait-out, serve) ──▶ Fenced ──▶ follow …    one task per replica: `life`
//!     ▲ ▲ nominate ◀── observe             │ turns ──▶ commit ──▶ Log
//!     └ initial_data ◀── Snapshots         ├ seal ──▶ sealed ──▶ succession
//!         └ inherit ◀── parents            └ idle ──▶ sleep ──▶ follow …
//! ```

mod commit;
mod config;
mod denials;
mod export;
mod fit;
mod follow;
mod freshness;
mod growth;
mod halted;
mod health;
mod idle;
mod inherit;
mod initial_data;
mod invalidate;
mod life;
mod loading;
mod loss;
mod maintain;
mod memory_limit;
mod observe;
mod own;
mod owner_change;
mod portions;
mod readers;
mod renew;
mod replicas;
mod reporting;
mod sample;
mod seal;
#[cfg(test)]
mod serving;
mod signals;
mod sleep;
mod state;
mod succession;
mod take_over;
#[cfg(test)]
mod tests;
mod turn;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::{CommandError, Image};
use tenure_ownership::life::{Event, Life, Unavailable};
use tenure_ownership::{Pipeline, Ticket};
use tenure_scripts::{Compiler, UNPAUSED_MAX};
use tenure_types::{BootTime, Incarnation, Owner, StreamId};

use self::export::Exports;
use self::fit::Fit;
use self::growth::Growth;
use self::health::Health;
use self::idle::Use;
use self::loading::Progress;
use self::owner_change::OwnerChange;
use self::reporting::Reporting;
use self::signals::Signals;
use self::sleep::Sleep;
use self::state::{State, empty_image};
use self::succession::Succession;
use crate::access::AccessLog;
use crate::background::drop_in_background;
use crate::budget::Share;
use crate::client::Client;
use crate::clocks::{Clocks, Reading};
use crate::frontend::{Frontend, Offset};
use crate::layout::{ClusterLayout, ClusterName, limit};
use crate::messages::{Counters, Measured, Refused, ReplicaReport, Tallies};
use crate::plugin::{Evictor, PluginError, Plugins};
use crate::pubsub::Topic;
use crate::scripts::Scripts;
use crate::statistics::{CommandStatistics, Statistics};
use crate::topology::Topology;

pub(crate) use self::config::{ReplicaConfig, Services};
#[cfg(test)]
pub(crate) use self::export::EXPORT_TIMEOUT;
pub(crate) use self::life::run_replica;
pub(crate) use self::observe::apply_observations;
#[cfg(test)]
pub(crate) use self::renew::renew_now;
pub(crate) use self::replicas::Replicas;
pub(crate) use self::reporting::News;
pub(crate) use self::succession::Incumbent;
pub(crate) use self::turn::{MemoryNeed, ScriptEnd, ScriptInfo, Turn};

/// Reason for refusing a command on data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// Redirection of a command without keys, by a replica without data.
    #[error("{0}")]
    Sealed(Box<str>),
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
    #[error("SAMPLING client {client} is sampling this shard already")]
    Sampling { client: u64 },
    #[error(transparent)]
    Command(#[from] CommandError),
    /// Error of a plugin's command, which changed nothing.
    #[error(transparent)]
    Plugin(#[from] PluginError),
}

/// Arguments of [`Replica::new`].
pub(crate) struct ReplicaParts {
    pub(crate) config: ReplicaConfig,
    pub(crate) services: Services,
    pub(crate) topology: Rc<Topology>,
    pub(crate) plugins: Rc<Plugins>,
    /// Compiler of scripts.
    pub(crate) compiler: Arc<dyn Compiler>,
    /// Seed for samples and incarnations. Must differ at each start.
    pub(crate) seed: u64,
    /// Notified when there is something to report.
    pub(crate) news: Rc<News>,
    /// Replica that holds the same address until the switch of a resharding.
    pub(crate) predecessor: Option<Rc<Replica>>,
}

/// Replica of a shard on this node. Lives on the thread of one worker, together with its connections.
///
/// Its own methods combine several parts. A method that needs only one belongs to that part.
pub(crate) struct Replica {
    pub(crate) config: ReplicaConfig,
    pub(crate) services: Services,
    started_at: BootTime,
    /// Layout of the cluster, with the known primaries.
    topology: Rc<Topology>,
    /// Plugins that are attached to the cluster.
    plugins: Rc<Plugins>,
    /// Their revision at the last turn.
    plugins_revision: Cell<u64>,
    state: RefCell<State>,
    /// State machine, changed by [`Replica::advance`]. Not a part of `state`, because a turn reads it while it borrows `state`.
    life: Cell<Life>,
    used: Use,
    health: Health,
    fit: Fit,
    growth: Growth,
    limited: portions::Limited,
    sleep: Sleep,
    /// Effects without a verdict, as part of the tenant's budget.
    uncommitted_bytes: Share,
    succession: Succession,
    /// Shared by the replicas of one address, like `scripts`.
    pub(crate) frontend: Rc<Frontend>,
    pub(crate) scripts: Rc<Scripts>,
    pub(crate) exports: Exports,
    /// ID of the client for which accesses are sampled.
    pub(crate) sampling_client: Cell<Option<u64>>,
    pub(crate) owner_change: OwnerChange,
    pub(crate) signals: Signals,
    pub(crate) reporting: Reporting,
    pub(crate) counters: Counters,
    pub(crate) tallies: Tallies,
    pub(crate) statistics: Statistics,
    pub(crate) access_log: RefCell<AccessLog>,
}

impl Replica {
    /// Creates a replica that has read nothing yet. [`run_replica`] runs it.
    pub(crate) fn new(parts: ReplicaParts) -> Rc<Self> {
        let Services { clock, budget, .. } = &parts.services;
        let stream = parts.config.stream;
        let layout = parts.topology.layout_for(stream, false);
        let state = State::new(stream, &layout, budget, parts.seed);
        let can_sleep = layout.sleeps_after(stream).is_some();
        let (frontend, scripts) = match &parts.predecessor {
            Some(before) => (Rc::clone(&before.frontend), Rc::clone(&before.scripts)),
            None => (
                Rc::new(Frontend::new(Rc::clone(&parts.topology), Arc::clone(clock), budget)),
                Rc::new(Scripts::new(parts.compiler, budget)),
            ),
        };
        let replica = Rc::new(Self {
            started_at: clock.boot(),
            state: RefCell::new(state),
            life: Cell::new(Life::new(can_sleep, parts.config.lease, clock.boot())),
            used: Use::default(),
            health: Health::default(),
            fit: Fit::new(budget),
            growth: Growth::default(),
            limited: portions::Limited::default(),
            sleep: Sleep::default(),
            uncommitted_bytes: budget.uncommitted_bytes.take_anyway(0),
            succession: Succession::default(),
            frontend,
            scripts,
            config: parts.config,
            services: parts.services,
            topology: parts.topology,
            plugins: parts.plugins,
            plugins_revision: Cell::new(0),
            exports: Exports::default(),
            sampling_client: Cell::new(None),
            owner_change: OwnerChange::default(),
            signals: Signals::default(),
            reporting: Reporting::new(parts.news),
            counters: Counters::default(),
            tallies: Tallies::default(),
            statistics: Statistics::default(),
            access_log: RefCell::default(),
        });
        replica.apply_limits();
        parts.predecessor.inspect(|before| replica.become_successor_of(before));
        replica
    }

    /// Returns the number of clients that wait for a ticket.
    #[cfg(test)]
    pub(crate) fn pending_wake_ups(&self) -> usize {
        self.state.borrow().waiting.values().map(Vec::len).sum()
    }

    /// Notes that keys of different slots meet in a command or transaction.
    pub(crate) fn note_crossed_slots(&self) {
        self.reporting.slots_crossed_at.set(Some(self.clock().wall()));
    }

    /// Runs a future of this replica, and measures the time that its thread spends on it.
    pub(crate) async fn metered<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|cx| self.meter(|| false, || future.as_mut().poll(cx))).await
    }

    /// Measures the time of some work. The tenant isn't billed for it if its client `is_stranger` afterwards.
    fn meter<T>(&self, is_stranger: impl Fn() -> bool, work: impl FnOnce() -> T) -> T {
        let began = self.clock().boot();
        let result = work();
        let nanos = self.clock().boot().as_nanos().saturating_sub(began.as_nanos());
        let meter = &self.services.meter;
        let counter = if is_stranger() {
            &meter.stranger_nanos
        } else {
            &meter.busy_nanos
        };
        counter.add(nanos);
        result
    }

    /// Returns the total time that the thread has worked for the shard.
    pub(crate) fn busy(&self) -> Duration {
        let meter = &self.services.meter;
        Duration::from_nanos(meter.busy_nanos.get().saturating_add(meter.stranger_nanos.get()))
    }

    /// Lets the thread give a sign of life, if one is requested. For loops whose steps may be slow.
    pub(crate) async fn give_way(&self) {
        poll_fn(|cx| self.services.pulse.poll_answered(cx)).await;
    }

    /// Returns the clocks of the node.
    pub(crate) fn clock(&self) -> &Arc<Clocks> {
        &self.services.clock
    }

    /// Reads the clocks. Must be called before the lease is checked.
    fn read_clocks(&self) -> Reading {
        self.state.borrow_mut().read_clocks(self.clock())
    }

    /// Returns the time at which the replica was created.
    pub(crate) fn started_at(&self) -> BootTime {
        self.started_at
    }

    /// Returns the current layout of the cluster, as the clients of this replica see it.
    pub(crate) fn cluster(&self) -> Arc<ClusterLayout> {
        let has_seal = self.is_sealed() && !self.is_retired();
        self.topology.layout_for(self.config.stream, has_seal)
    }

    /// Maximum size of a client's unread replies at this moment, in bytes.
    pub(crate) fn output_bytes_max(&self, client: &Client) -> usize {
        let all_bytes_max = limit(self.cluster().spec.clients_memory_bytes());
        self.frontend.clients.output_bytes_max(client, all_bytes_max)
    }

    /// Returns the layout of the cluster, with the known primaries.
    pub(crate) fn topology(&self) -> &Rc<Topology> {
        &self.topology
    }

    /// Returns the plugins that are attached to the cluster.
    pub(crate) fn plugins(&self) -> &Rc<Plugins> {
        &self.plugins
    }

    /// Starts a turn: reads the clocks, and determines which commands may be executed. Must be called after the requests of the turn
    /// were read from the socket.
    pub(crate) fn begin_turn(&self) -> Turn<'_> {
        let revision = self.plugins.refresh();
        if self.plugins_revision.replace(revision) != revision {
            self.apply_policy(&mut self.state.borrow_mut());
        }
        Turn::begin(self)
    }

    /// Returns the newest released ticket. Replies up to it may leave.
    pub(crate) fn released(&self) -> Ticket {
        self.state.borrow().released()
    }

    /// Returns the offset of the committed data that the image holds.
    pub(crate) fn offset(&self) -> Offset {
        self.state.borrow().offset()
    }

    /// Returns the time at which the log last accepted a slice of a turn that isn't complete yet.
    pub(crate) fn progressed_at(&self) -> Option<BootTime> {
        self.state.borrow().pipeline.as_deref()?.progressed_at()
    }

    /// Whether the log holds a part of a turn and has no space for the rest.
    pub(crate) fn is_starved(&self) -> bool {
        let state = self.state.borrow();
        state.pipeline.as_deref().is_some_and(Pipeline::is_starved)
    }

    /// Whether the owner refuses writes.
    pub(crate) fn is_blocked(&self) -> bool {
        let state = self.state.borrow();
        self.is_starved() || state.pipeline.as_deref().and_then(Pipeline::blocked).is_some()
    }

    /// Whether writes have to wait, because the tenant's shards on this node together have too many effects without a verdict.
    pub(crate) fn is_tenant_backlogged(&self) -> bool {
        self.uncommitted_bytes.is_over()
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

    /// Returns the incarnation of the image.
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.state.borrow().incarnation
    }

    /// Returns the identity under which the replica owns the stream.
    fn owner(&self) -> Owner {
        Owner::new(self.config.node, self.incarnation())
    }

    /// Returns the report of the replica.
    pub(crate) fn report(&self) -> ReplicaReport {
        let state = self.state.borrow();
        let memory_bytes = if self.phase().is_asleep() {
            0
        } else {
            state.image.lasting_bytes()
        };
        self.tallies.memory_peak(memory_bytes);
        // Data that is served stays, however large it is.
        let _ = self.count_excess();
        let trouble = self.reporting.trouble.borrow().clone().map(|reason| Refused {
            cluster: ClusterName::of(&self.cluster()),
            stream: Some(self.config.stream),
            plugin: None,
            reason,
        });
        let clients = self.holds_address().then(|| self.frontend.clients.len());
        let status = self.status();
        let requested = self.growth.requested(self.clock().boot()).map(|(_, bytes)| bytes);
        ReplicaReport {
            stream: self.config.stream,
            standing: status.reported(),
            is_waking: status.is_waking(),
            incarnation: state.incarnation,
            epoch: self.topology.epoch_of(self.config.stream),
            lsn: state.committed_position(),
            loading: state.loading.as_ref().and_then(Progress::loading),
            keys: state.image.keyspace().len() as u64,
            memory_bytes: memory_bytes.max(self.reporting.needed_bytes.get()) as u64,
            requested_bytes: self.unevictable_bytes(&state).or(requested).unwrap_or(0),
            limit_bytes: Some(self.reported_limit(&state)),
            portions: state.image.portions(),
            clients: clients.unwrap_or(0) as u64,
            slots_crossed_at: self.reporting.slots_crossed_at.get(),
            access_digest: self.frontend.access_digest.get(),
            snapshot_due_at: self
                .statistics
                .snapshot_due_at(memory_bytes as u64, self.clock().wall()),
            has_settled: self.reporting.has_settled.get(),
            trouble,
            failed_check: self.failed_check(),
        }
    }

    /// Returns the measurements for metrics.
    pub(crate) fn measure(&self) -> Measured {
        let (report, now) = (self.report(), self.clock().boot());
        let up_millis = u64::try_from(now.elapsed_since(self.started_at).as_millis()).unwrap_or(u64::MAX);
        let state = self.state.borrow();
        let open_bytes = state.image.effects_bytes();
        Measured {
            blocked_clients: self.frontend.blocked_clients(),
            clients_sent_away: self.frontend.clients_sent_away(),
            staleness: self.staleness(),
            pause_left: self.frontend.pause_left(),
            subscribers: self.frontend.channels.subscribers(),
            channels: self.frontend.channels.len(Topic::Channel),
            patterns: self.frontend.channels.len(Topic::Pattern),
            broken_links: self.frontend.links.broken.get(),
            tracking: self.frontend.tracking.measure(),
            volatile_keys: state.image.keyspace().volatile(),
            stats: state.image.stats(),
            owner: state
                .pipeline
                .as_deref()
                .map(|pipeline| pipeline.measure(open_bytes, now)),
            started_at_millis: self.clock().wall().as_unix_millis().saturating_sub(up_millis),
            lease: self.config.lease.as_duration(),
            counted: self.counters.clone(),
            tallied: self.tallies.clone(),
            busy: self.busy(),
            commands: self.statistics.commands(CommandStatistics::totals),
            errors: self.statistics.errors(),
            report,
        }
    }

    /// Applies the current limits of the cluster and its eviction policy.
    pub(crate) fn apply_limits(&self) {
        let spec = self.cluster().spec;
        let quotas = &self.services.budget.quotas;
        quotas.set(self.cluster().tenant_spec, self.clock().boot());
        let state = &mut *self.state.borrow_mut();
        self.apply_memory_limit(state);
        self.apply_portions(&mut state.image);
        state.image.set_request_bytes_max(limit(spec.request_bytes_max));
        self.frontend.apply_limits();
        self.frontend.clients.wake_awaiting_memory();
        self.apply_policy(state);
    }

    /// Applies the attached eviction policy.
    fn apply_policy(&self, State { image, evictor, .. }: &mut State) {
        let policy = self.plugins.eviction_policy().filter(|_| !self.phase().is_asleep());
        let is_same = match (&*evictor, &policy) {
            (Some(evictor), Some(policy)) => evictor.asks(policy),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !is_same {
            *evictor = policy.and_then(|policy| Evictor::new(&policy, self.clock()));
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
        let now = self.clock().boot();
        let until = state
            .pipeline
            .as_deref()
            .map(|pipeline| pipeline.lease().visible_from());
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
        self.config.stream
    }

    /// Replaces the image by an empty one with a new incarnation.
    fn discard_image(&self) {
        if self.holds_address() {
            // The snapshot of the next image may be newer than a SCRIPT FLUSH.
            self.scripts.flush();
        }
        self.discard_data();
    }

    /// Like [`Self::discard_image`], but keeps the compiled scripts.
    fn discard_data(&self) {
        drop_in_background(self.take_image());
        self.state.borrow_mut().rewind(self.stream());
        self.advance(Event::Discarded);
        self.apply_limits();
    }

    /// Takes the image and leaves an empty one. To be freed with [`drop_in_background`].
    pub(crate) fn take_image(&self) -> Image {
        let nothing = empty_image(&self.cluster());
        std::mem::replace(&mut self.state.borrow_mut().image, nothing)
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}/{} on {}",
            self.cluster().name,
            self.config.shard_name,
            self.config.node
        )
    }
}
