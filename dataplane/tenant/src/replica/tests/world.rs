//! One shard in its own process, with a log that outlives it.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{Effect, OwnedArgs, Protocol, Reply, SLOTS};
use tenure_log::{
    Append, Draft, EngineVersion, Fence, Granted, Log, ManualClock, MemoryLog, MemoryOptions, StreamStatus,
};
use tenure_ownership::{ENGINE_VERSION, Standing, Ticket};
use tenure_types::{Clock, ClusterSpec, Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId};
use tokio::sync::watch;
use tokio::task::{JoinHandle, LocalSet};

use super::store::Store;
use crate::layout::{ClusterLayout, ReplicaLayout, ShardLayout, SlotRange};
use crate::messages::Observed;
use crate::replica::observe::StreamObservers;
use crate::replica::renew::renew_now;
use crate::replica::{Replica, ReplicaParts, Replicas, Turn, run_replica};
use crate::session::{Found, Registered, Table};
use crate::snapshots::Snapshots;
use crate::testing::{FaultyLog, observe_for_tests};

pub(super) const LEASE_LENGTH: LeaseLength = LeaseLength::from_millis(1200).unwrap();
pub(super) const LEASE: Duration = LEASE_LENGTH.as_duration();

pub(super) const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
const PRIMARY: NodeId = NodeId::new(1);
const FOLLOWER: NodeId = NodeId::new(2);
const THIRD: NodeId = NodeId::new(3);

/// Maximum number of checks for an expected state.
const ATTEMPTS_MAX: usize = 20_000;

pub(super) fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, test);
}

/// Requests the status of the replica's streams once, and applies it.
pub(super) async fn poll_log(log: &impl Log, replica: &Rc<Replica>) {
    let observers = StreamObservers::new(std::slice::from_ref(replica));
    let mut answers = log.describe(observers.streams().into_keys().collect());
    while let Some(answer) = answers.next().await {
        if let Ok(Some(status)) = answer.outcome {
            observers.apply(&Observed {
                stream: answer.stream,
                asked_at: replica.clock().boot(),
                status,
            });
        }
    }
}

pub(super) struct World {
    pub(super) log: MemoryLog,
    pub(super) clock: Arc<ManualClock>,
    pub(super) replica: Rc<Replica>,
    /// Connection of the process to the log, whose faults a test controls.
    pub(super) link: FaultyLog,
    setup: Setup,
    table: Table,
    stop: watch::Sender<bool>,
    life: RefCell<Option<JoinHandle<()>>>,
    other: RefCell<Option<(Incarnation, Granted)>>,
}

/// Options of a process.
#[derive(Clone)]
pub(super) struct Setup {
    pub(super) snapshots: Option<Store>,
    pub(super) engine_version: EngineVersion,
    pub(super) slice_bytes_max: usize,
    pub(super) begins_with_snapshot: bool,
    pub(super) restore_window: bool,
    pub(super) engines: Option<std::collections::BTreeMap<NodeId, EngineVersion>>,
    pub(super) spec: ClusterSpec,
    /// Another layout than that of [`cluster`], and the stream of the replica in it.
    pub(super) shard: Option<(ClusterLayout, StreamId)>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            snapshots: None,
            engine_version: ENGINE_VERSION,
            slice_bytes_max: SLICE_BYTES_MAX,
            begins_with_snapshot: false,
            restore_window: false,
            engines: None,
            spec: ClusterSpec::default(),
            shard: None,
        }
    }
}

impl World {
    /// Starts a primary, and waits until it holds the lease.
    pub(super) async fn serving() -> Self {
        Self::with_credit(MemoryOptions::default().credit_bytes).await
    }

    pub(super) async fn with_credit(credit_bytes: u64) -> Self {
        Self::serving_on(credit_bytes, Setup::default()).await
    }

    /// Starts a primary with this credit and setup, and waits until it holds the lease.
    pub(super) async fn serving_on(credit_bytes: u64, setup: Setup) -> Self {
        let world = Self::new(setup, credit_bytes);
        world.until_serving().await;
        world
    }

    /// Starts a primary with this setup, and waits until it holds the lease.
    pub(super) async fn serving_with(setup: Setup) -> Self {
        Self::serving_on(MemoryOptions::default().credit_bytes, setup).await
    }

    /// Starts a primary with these settings of the cluster, and waits until it holds the lease.
    pub(super) async fn serving_with_spec(spec: ClusterSpec) -> Self {
        let setup = Setup {
            spec,
            ..Setup::default()
        };
        Self::serving_with(setup).await
    }

    /// Starts the first choice of a new shard.
    pub(super) fn beginning_with(setup: Setup) -> Self {
        Self::new(setup, MemoryOptions::default().credit_bytes)
    }

    fn new(setup: Setup, credit_bytes: u64) -> Self {
        let clock = Arc::new(ManualClock::new());
        let options = MemoryOptions {
            credit_bytes,
            lease_max: LEASE_LENGTH,
        };
        let log = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, options);
        Self::begin(log, clock, PRIMARY, 1, setup)
    }

    /// Waits until the replica owns the shard and holds the lease.
    pub(super) async fn until_serving(&self) {
        self.until_owner().await;
        self.renew().await;
        self.until_standing(Standing::Primary).await;
    }

    /// Starts a follower whose first choice never comes.
    pub(super) async fn without_first_choice() -> Self {
        let clock = Arc::new(ManualClock::new());
        let options = MemoryOptions {
            lease_max: LEASE_LENGTH,
            ..MemoryOptions::default()
        };
        let log = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, options);
        let world = Self::begin(log, clock, FOLLOWER, 1, Setup::default());
        world.until_standing(Standing::Replica).await;
        world
    }

    /// Restarts the process after a crash, and waits until it follows.
    pub(super) async fn restarted(&self) -> Self {
        let world = self.restarted_with(self.setup.clone());
        world.until_standing(Standing::Replica).await;
        world
    }

    /// Restarts the process after a crash, with this setup.
    pub(super) fn restarted_with(&self, setup: Setup) -> Self {
        if let Some(life) = self.life.take() {
            life.abort();
        }
        // The seed must differ at each start, because the incarnation depends on it.
        let seed = self.replica.state.borrow_mut().random.next();
        Self::begin(self.log.clone(), Arc::clone(&self.clock), self.node(), seed, setup)
    }

    /// Restarts the process after a crash, and waits until it is the primary again.
    pub(super) async fn restarted_as_primary(&self) -> Self {
        let world = self.restarted_in_wait_out().await;
        world.clock.advance(LEASE * 2);
        world.renew().await;
        world.until_standing(Standing::Primary).await;
        world
    }

    /// Restarts the process after a crash, and fences for it at once, so that it has to wait for the earlier lease.
    pub(super) async fn restarted_in_wait_out(&self) -> Self {
        let world = self.restarted().await;
        // Otherwise it would wait until the earlier owner has been silent for long enough.
        world.elect().await;
        world.until_owner().await;
        world
    }

    /// Starts a follower on the second node.
    pub(super) async fn follower(&self) -> Self {
        self.following(FOLLOWER, 3).await
    }

    /// Starts a replica on the second node that knows the status of the stream but can't read it yet.
    pub(super) async fn follower_that_cannot_read(&self) -> Self {
        self.following_blindly(FOLLOWER, 3).await
    }

    /// Like [`World::follower_that_cannot_read`], on the third node.
    pub(super) async fn third_node_that_cannot_read(&self) -> Self {
        self.following_blindly(THIRD, 4).await
    }

    async fn following_blindly(&self, node: NodeId, seed: u64) -> Self {
        let world = self.other(node, seed, self.setup.clone());
        world.link.refuse_readers(true);
        world.until(|| !world.link.read_positions().is_empty()).await;
        world
    }

    /// Starts a replica on the second node for which the log reports a wrong history.
    pub(super) fn follower_of_another_history(&self) -> Self {
        let world = self.other(FOLLOWER, 3, self.setup.clone());
        world.link.report_other_history();
        world
    }

    /// Starts a follower on the third node.
    pub(super) async fn second_follower(&self) -> Self {
        self.following(THIRD, 4).await
    }

    async fn following(&self, node: NodeId, seed: u64) -> Self {
        let world = self.other(node, seed, self.setup.clone());
        world.until_standing(Standing::Replica).await;
        world
    }

    /// Starts a replica on the second node, with this setup.
    pub(super) fn follower_with(&self, setup: Setup) -> Self {
        self.other(FOLLOWER, 3, setup)
    }

    /// Starts a replica on the third node, with this setup.
    pub(super) fn third_node_with(&self, setup: Setup) -> Self {
        self.other(THIRD, 4, setup)
    }

    pub(super) fn other(&self, node: NodeId, seed: u64, setup: Setup) -> Self {
        Self::begin(self.log.clone(), Arc::clone(&self.clock), node, seed, setup)
    }

    fn begin(log: MemoryLog, clock: Arc<ManualClock>, node: NodeId, seed: u64, setup: Setup) -> Self {
        let (mut cluster, stream) = setup.shard.clone().unwrap_or((cluster(), STREAM));
        cluster.shards[0].begins_with_snapshot = setup.begins_with_snapshot;
        let shard = cluster.shard(stream).unwrap().clone();
        cluster.spec = setup.spec;
        cluster.spec.restore_window_seconds = setup.restore_window.into();
        let link = FaultyLog::new(log.clone());
        let mut parts = ReplicaParts::for_tests(node, cluster, Arc::clone(&clock) as _, Arc::new(link.clone()));
        parts.services.snapshots = setup
            .snapshots
            .clone()
            .map(|store| Arc::new(store) as Arc<dyn Snapshots>);
        parts.config.engine_version = setup.engine_version;
        parts.config.slice_bytes_max = setup.slice_bytes_max;
        (parts.services.node).change_platform(|platform| platform.engines.clone_from(&setup.engines));
        parts.config.lease = LEASE_LENGTH;
        parts.config.set_shard(&shard);
        parts.seed = seed;
        let replica = Replica::new(parts);
        let (stop, stopped) = watch::channel(false);
        let life = tokio::task::spawn_local(run_replica(Rc::clone(&replica), stopped));
        Self {
            log,
            clock,
            replica,
            setup,
            link,
            table: crate::commands::table(),
            stop,
            life: RefCell::new(Some(life)),
            other: RefCell::new(None),
        }
    }

    /// Runs a command in its own turn. Returns the reply, or the first word of an error, and the ticket that it waits for.
    pub(super) fn command(&self, line: &str) -> (String, Option<Ticket>) {
        let (mut replies, hold) = self.commands(&[line.to_owned()]);
        (replies.remove(0), hold)
    }

    /// Runs commands in one turn.
    pub(super) fn commands(&self, lines: &[String]) -> (Vec<String>, Option<Ticket>) {
        self.commands_in(self.replica.begin_turn(), lines)
    }

    /// Runs commands as a transaction.
    pub(super) fn transaction(&self, lines: &[String]) -> (Vec<String>, Option<Ticket>) {
        let mut turn = self.replica.begin_turn();
        turn.begin_transaction(crate::replica::MemoryNeed::Certain, true, 0)
            .unwrap();
        self.commands_in(turn, lines)
    }

    /// Runs commands in this turn.
    pub(super) fn commands_in(&self, mut turn: Turn<'_>, lines: &[String]) -> (Vec<String>, Option<Ticket>) {
        let mut replies = Vec::new();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let args: OwnedArgs = words.iter().collect();
            let Found::Command(Registered::Engine(command)) = self.table.find(words[0], words.get(1).copied()) else {
                panic!("not a data command: {line}");
            };
            let mut reply = Text(String::new());
            if let Err(error) = turn.run(command, args.as_args(), &mut reply) {
                let said = error.to_string();
                reply = Text(format!("(error) {}", said.split(' ').next().unwrap()));
            }
            replies.push(reply.0);
        }
        (replies, turn.take_hold())
    }

    /// Runs a command, and waits until its reply may leave.
    pub(super) async fn write(&self, line: &str) {
        let (reply, hold) = self.command(line);
        assert!(!reply.starts_with("(error)"), "{line}: {reply}");
        self.until_released(hold).await;
    }

    pub(super) async fn until(&self, state: impl Fn() -> bool) {
        for _ in 0..ATTEMPTS_MAX {
            if state() {
                return;
            }
            // Sleep instead of yielding, so that tokio's paused clock advances.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!(
            "the expected state is never reached; the replica is {:?}",
            self.replica.standing()
        );
    }

    pub(super) fn replica_released(&self, hold: Option<Ticket>) -> bool {
        hold.unwrap().is_released(self.replica.released())
    }

    pub(super) async fn until_released(&self, hold: Option<Ticket>) {
        let hold = hold.expect("the reply must wait");
        self.until(|| hold.is_released(self.replica.released())).await;
    }

    pub(super) async fn until_standing(&self, standing: Standing) {
        self.until(|| self.replica.standing() == standing).await;
    }

    /// Waits until the open turn was closed.
    pub(super) async fn until_sent(&self) {
        self.until(|| self.replica.state.borrow().image.effects_bytes() == 0)
            .await;
    }

    /// Waits until the replica owns the shard and has loaded it.
    pub(super) async fn until_owner(&self) {
        let loaded = || {
            let state = self.replica.state.borrow();
            state.pipeline.as_deref().is_some_and(|pipeline| pipeline.has_loaded())
        };
        for _ in 0..ATTEMPTS_MAX {
            self.poll_and_wait().await;
            tokio::time::sleep(Duration::from_millis(1)).await;
            if loaded() {
                return;
            }
        }
        panic!("the replica never owns the shard; it is {:?}", self.replica.standing());
    }

    /// Requests the status of the streams once, like a worker, and leaves time for the consequences.
    pub(super) async fn poll_and_wait(&self) {
        self.poll().await;
        for _ in 0..10 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Requests the status of the streams once.
    pub(super) async fn poll(&self) {
        poll_log(&self.link, &self.replica).await;
    }

    /// Renews the lease once, like the worker.
    pub(super) async fn renew(&self) {
        renew_now(&self.replica).await;
    }

    /// Sets whether the log holds back its verdicts.
    pub(super) fn hold_verdicts(&self, holds: bool) {
        if holds { self.link.close() } else { self.link.open() }
    }

    /// Disconnects the process from the log.
    pub(super) fn cut(&self) {
        self.link.cut();
    }

    /// Connects the process to the log again.
    pub(super) fn heal(&self) {
        self.link.heal();
    }

    /// Freezes the reported status of the stream, or shows the current one again.
    pub(super) async fn show_past_status(&self, is_past: bool) {
        let past = if is_past { Some(self.status().await) } else { None };
        self.link.report_past_status(past);
    }

    /// Returns the reported problem that keeps the replica from serving.
    pub(super) fn trouble(&self) -> String {
        let trouble = self.replica.report().trouble;
        trouble.map(|trouble| trouble.reason).unwrap_or_default()
    }

    /// Polls the status of the streams for this time, like a worker.
    pub(super) async fn observe_for(&self, time: Duration) {
        let log: Arc<dyn Log> = Arc::new(self.link.clone());
        let observing = observe_for_tests(log, Replicas::of(vec![Rc::clone(&self.replica)]), LEASE / 6);
        let _ = tokio::time::timeout(time, observing).await;
    }

    /// Orders the owner of this epoch to hand the shard over to this node.
    pub(super) fn order_handover(&self, to: NodeId, epoch: Epoch) {
        let mut layout = cluster();
        layout.shards[0].primary = to;
        layout.shards[0].give_up = Some(epoch);
        self.replica.topology().set_layout(Arc::new(layout));
    }

    /// Returns the primary that clients are redirected to.
    pub(super) fn known_primary(&self) -> NodeId {
        self.replica.cluster().shards[0].primary
    }

    /// Returns the node id.
    pub(super) fn node(&self) -> NodeId {
        self.replica.config.node
    }

    /// Returns the current epoch and its owner.
    pub(super) async fn owner(&self) -> (Epoch, NodeId) {
        let current = self.status().await.description.ownership.unwrap();
        (current.epoch, current.owner.node)
    }

    /// Fences on behalf of this replica at once.
    pub(super) async fn elect(&self) {
        let fence = Fence::by_control_plane(
            STREAM,
            self.owner().await.0,
            Owner::new(self.node(), self.replica.incarnation()),
            LEASE_LENGTH,
        );
        self.log.fence(fence).await.unwrap();
    }

    /// Stops the process, and waits for its end.
    pub(super) async fn stop(&self) {
        self.stop.send_replace(true);
        let life = self.life.take().unwrap();
        life.await.unwrap();
    }

    /// Fences the stream for another owner.
    pub(super) async fn fence_by_another(&self) {
        let owner = Owner::new(NodeId::new(9), Incarnation::new(99).unwrap());
        let fence = Fence::by_control_plane(
            STREAM,
            self.status().await.description.ownership.unwrap().epoch,
            owner,
            LEASE_LENGTH,
        );
        let granted = self.log.fence(fence).await.unwrap();
        self.other.replace(Some((owner.incarnation, granted)));
    }

    /// Appends a record as the owner of [`World::fence_by_another`].
    pub(super) fn append_as_other_owner(&self, effect: &Effect<'_>) {
        self.append_of_version(ENGINE_VERSION, effect);
    }

    /// Appends a record as the other owner, with this engine version.
    pub(super) fn append_of_version(&self, engine_version: EngineVersion, effect: &Effect<'_>) {
        let (incarnation, granted) = self.other.borrow().unwrap();
        let mut payload = Vec::new();
        effect.encode(&mut payload);
        let draft = Draft {
            epoch: granted.epoch,
            incarnation,
            written_at: self.clock.wall(),
            engine_version,
            payload: Bytes::from(payload),
        };
        let record = draft.close(Lsn::after(granted.tail).unwrap(), granted.chain);
        let append = Append {
            stream: STREAM,
            epoch: granted.epoch,
            incarnation,
            under_lease: false,
            prev_lsn: granted.tail,
            records: vec![record],
        };
        // The in-memory log has processed the append when the method returns.
        drop(self.log.append(append));
    }

    /// Whether the current epoch was released.
    pub(super) async fn is_released(&self) -> bool {
        self.status().await.description.ownership.unwrap().released
    }

    /// Returns the number of records in the stream.
    pub(super) async fn records(&self) -> u64 {
        Lsn::count(self.status().await.description.tail)
    }

    pub(super) async fn status(&self) -> StreamStatus {
        let answer = self.log.describe(vec![self.replica.stream()]).next().await.unwrap();
        answer.outcome.unwrap().unwrap()
    }
}

pub(super) fn cluster() -> ClusterLayout {
    let replica = |node: NodeId, port| ReplicaLayout {
        node,
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into(),
        shares_port: false,
    };
    ClusterLayout {
        name: "test".to_owned(),
        seed: 7,
        shards: vec![ShardLayout {
            name: "0001".to_owned(),
            stream: STREAM,
            slots: vec![SlotRange {
                first: 0,
                last: SLOTS - 1,
            }],
            primary: PRIMARY,
            replicas: vec![replica(PRIMARY, 1), replica(FOLLOWER, 2), replica(THIRD, 3)],
            give_up: None,
            begins_with_snapshot: false,
        }],
        ..crate::testing::cluster()
    }
}

/// Reply with a single value, as text.
#[derive(Default)]
pub(super) struct Text(String);

impl Text {
    pub(super) fn text(&self) -> &str {
        &self.0
    }
}

impl Reply for Text {
    fn protocol(&self) -> Protocol {
        Protocol::Resp2
    }
    fn simple(&mut self, text: &[u8]) {
        self.0 = String::from_utf8_lossy(text).into_owned();
    }
    fn error(&mut self, text: &[u8]) {
        self.0 = String::from_utf8_lossy(text).into_owned();
    }
    fn integer(&mut self, number: i64) {
        self.0 = format!("(integer) {number}");
    }
    fn bulk(&mut self, bytes: &[u8]) {
        self.0 = format!("\"{}\"", bytes.escape_ascii());
    }
    fn null(&mut self) {
        self.0 = "(nil)".to_owned();
    }
    fn null_array(&mut self) {
        self.null();
    }
    fn array(&mut self, _replies: usize) {}
    fn map(&mut self, _pairs: usize) {}
    fn set(&mut self, _replies: usize) {}
    fn double(&mut self, _number: f64) {}
    fn boolean(&mut self, _yes: bool) {}
    fn verbatim(&mut self, _format: &str, _text: &[u8]) {}
}
