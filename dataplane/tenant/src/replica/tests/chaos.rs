//! Random test of one shard on three nodes with many faults at once, in an order drawn from a seed: late, lost and delayed calls and
//! answers; slow, killed, stopped and suspended nodes; fences of live owners; clocks with different rates; leader changes of the log;
//! trims; and an unavailable snapshot store. In half of the runs the cluster sleeps whenever its clients pause, and in half of them a
//! resharding seals the shard and replaces it by a child. The replies of clients must be possible with a single copy of the data, and no two
//! replicas may hold a lease at the same time. The log is in memory but uses the real state machine; the replicas are real. Two of the nodes
//! write each turn in slices of a few bytes. Not covered: several parents or children, the succession of addresses, several keys in one
//! turn, writes that depend on existing data, expiry.
//!
//! `TENURE_SEED=7 cargo nextest run -p tenure-tenant chaos` repeats the choices of that seed, but not the order in which `select!`
//! polls. `TENURE_SEEDS=100` sets the number of runs with this seed, or the number of seeds without `TENURE_SEED`.

mod history;
mod network;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{DatabaseNumber, OwnedArgs, Random};
use tenure_log::{Fence, Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::{Standing, Ticket};
use tenure_types::{Clock, Epoch, GroupId, NodeId, StreamId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::history::{History, NONE, Step};
use self::network::{Fate, Network};
use super::store::Store;
use super::world::{LEASE_LENGTH, STREAM, Text, cluster, poll_log, run};
use crate::layout::{ClusterLayout, Resharding, ShardLayout};
use crate::replica::renew::renew_now;
use crate::replica::{Replica, ReplicaParts, run_replica};
use crate::session::{Found, Registered, Table};

const SEEDS: u64 = 150;
const STEPS: usize = 1000;
const REGISTERS: usize = 6;
const NODES: usize = 3;
const CHILD: StreamId = StreamId::new(GroupId::new(0), 2);
/// Number of steps for which the clients pause. Enough for the cluster to fall asleep, unless a fault prevents that.
const PAUSE_STEPS: usize = 60;
/// Slice size of the nodes with odd ids.
const SMALL_SLICE_BYTES: usize = 4;
/// Maximum deviation of clocks from true time.
const DRIFT_PERMILLE: u64 = 4;
/// Minimum time for which a machine is suspended. More than the jump that clocks tolerate.
const SLEEP_MILLIS_MIN: u64 = 110;
/// Maximum number of rounds until an undisturbed shard must serve again.
const ROUNDS_TO_RECOVER: usize = 200;

#[test]
fn replies_are_always_possible_with_a_single_copy_of_the_data() {
    let (only, runs) = (number("TENURE_SEED"), number("TENURE_SEEDS"));
    let runs = runs.unwrap_or(if only.is_some() { 1 } else { SEEDS });
    let mut totals = Totals::default();
    for run_number in 1..=runs {
        let seed = only.unwrap_or(run_number);
        run(async { totals.add(&Chaos::new(seed).run().await) });
    }
    println!("{totals:?}");
    if only.is_none() && runs >= SEEDS {
        totals.assert_all_was_tried(runs);
    }
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is not a number")))
}

/// Number of operations by kind.
#[derive(Debug, Default)]
struct Totals {
    reads: usize,
    replica_reads: usize,
    writes: usize,
    unknown: usize,
    refused: usize,
    epochs: u64,
    trims: usize,
    snapshots_loaded: usize,
    /// Writes that were acknowledged by a process that had slept.
    writes_after_sleep: usize,
    writes_after_seal: usize,
}

impl Totals {
    fn add(&mut self, other: &Self) {
        self.reads += other.reads;
        self.replica_reads += other.replica_reads;
        self.writes += other.writes;
        self.unknown += other.unknown;
        self.refused += other.refused;
        self.epochs += other.epochs;
        self.trims += other.trims;
        self.snapshots_loaded += other.snapshots_loaded;
        self.writes_after_sleep += other.writes_after_sleep;
        self.writes_after_seal += other.writes_after_seal;
    }

    /// A run without replies proves nothing. Normal runs have many times these numbers.
    fn assert_all_was_tried(&self, runs: u64) {
        let operations = [
            self.reads,
            self.replica_reads,
            self.writes,
            self.unknown,
            self.refused,
            self.trims,
            self.snapshots_loaded,
            self.writes_after_sleep,
            self.writes_after_seal,
        ];
        assert!(
            operations.iter().all(|tried| *tried as u64 >= runs) && self.epochs >= 2 * runs,
            "too few operations in {runs} runs: {self:?}"
        );
    }
}

struct Chaos {
    seed: u64,
    random: Random,
    log: MemoryLog,
    log_clock: Arc<ManualClock>,
    store: Store,
    /// Newest layout. Running nodes may have missed it.
    layout: ClusterLayout,
    /// The replicas of the first shard, followed by those of its child.
    nodes: Vec<Node>,
    /// Number of steps until the clients go on.
    pause_left: usize,
    table: Table,
    step: Step,
    newest_value: u64,
    histories: [History; REGISTERS],
    totals: Totals,
}

/// Replica of a shard with its current process.
struct Node {
    id: NodeId,
    clock: Arc<ManualClock>,
    /// Milliseconds that pass on its clock during one second.
    rate: u64,
    network: Network,
    /// Whether few of its calls and answers are delivered.
    is_slow: bool,
    replica: Rc<Replica>,
    life: JoinHandle<()>,
    stop: watch::Sender<bool>,
    /// Replies that wait for a ticket.
    held: Vec<Held>,
    /// Newest values that clients have read from this process as a replica.
    shown: [u64; REGISTERS],
    has_served: bool,
    /// Whether the replica has fallen asleep after it had served.
    has_slept: bool,
}

struct Held {
    hold: Ticket,
    register: usize,
    value: u64,
    is_write: bool,
    begun: Step,
}

impl Chaos {
    fn new(seed: u64) -> Self {
        let log_clock = Arc::new(ManualClock::new());
        let options = MemoryOptions {
            lease_max: LEASE_LENGTH,
            ..MemoryOptions::default()
        };
        let log = MemoryLog::new(Arc::clone(&log_clock) as Arc<dyn Clock>, options);
        let mut layout = cluster();
        layout.spec.sleep_after_seconds = (seed % 2 == 1).then_some(1);
        Self {
            seed,
            random: Random::new(seed),
            log,
            log_clock,
            store: Store::default(),
            layout,
            nodes: Vec::new(),
            pause_left: 0,
            table: crate::commands::table(),
            step: 0,
            newest_value: NONE,
            histories: Default::default(),
            totals: Totals::default(),
        }
    }

    async fn run(mut self) -> Totals {
        self.start_shard(STREAM);
        let plan_at = (self.seed % 4 >= 2).then(|| self.random.below(STEPS / 2));
        let seal_at = plan_at.map(|at| at + 1 + self.random.below(STEPS / 4));
        for step in 0..STEPS {
            if Some(step) == plan_at {
                self.plan_resharding();
            } else if Some(step) == seal_at {
                self.layout.resharding.as_mut().unwrap().is_sealing = true;
                self.send_layout();
            }
            self.disturb().await;
            self.settle();
            self.assert_one_holds_the_lease();
        }
        self.recover().await;
        for register in 0..REGISTERS {
            let history = &self.histories[register];
            if let Err(illegal) = history.check() {
                panic!("seed {}, register {register}: {illegal}\n{history:?}", self.seed);
            }
        }
        self.totals.epochs = self.epoch(STREAM).await + self.epoch(CHILD).await;
        self.totals.snapshots_loaded = self.store.given();
        self.nodes.iter().for_each(|node| node.life.abort());
        self.totals
    }

    /// Applies a random event or operation, and lets some of its consequences happen.
    async fn disturb(&mut self) {
        let at = self.random.below(self.nodes.len());
        let on_machine = self.nodes.iter().skip(at % NODES).step_by(NODES);
        self.pause_left = self.pause_left.saturating_sub(1);
        match self.random.below(1000) {
            0..500 if self.pause_left > 0 => {
                self.nodes.iter().for_each(Node::poll);
                // The clock of tokio is paused, so this only skips time towards `sleep_after`.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            0..4 if self.layout.sleeps_after(STREAM).is_some() => {
                // An order to hand over keeps a shard awake.
                self.layout.shards[0].give_up = None;
                self.send_layout();
                self.pause_left = PAUSE_STEPS;
            }
            // The messages between the replicas are lost, but for these.
            0..20 => self.nodes[at].replica.note_remote_activity(),
            20..450 => self.operate(at),
            450..500 => self.read_replica(at),
            500..650 => on_machine.for_each(Node::renew),
            650..800 => on_machine.for_each(Node::poll),
            800..810 => self.order_handover(at).await,
            810..820 => self.snapshot(),
            820..825 => {
                let fails = self.random.below(2) == 0;
                self.store.fail(fails);
            }
            825..950 => {
                let millis = self.random.below(100);
                self.pass_time(millis as u64);
            }
            950..955 => {
                let millis = self.random.below(2000);
                self.pass_time(millis as u64);
            }
            955..960 => self.elect(at).await,
            960..965 => self.restart(at),
            // The node is restarted after its process has ended.
            965..970 => drop(self.nodes[at].stop.send_replace(true)),
            970..980 => {
                let reads = self.random.below(3) > 0;
                self.nodes[at].network.read(reads);
            }
            980..990 => self.nodes[at].is_slow = self.random.below(2) == 0,
            990..995 => self.log.change_leader(),
            _ => self.suspend(at),
        }
        if self.nodes[at].life.is_finished() {
            self.restart(at);
        }
        self.carry();
        // May be too short for all consequences.
        let millis = [0, 0, 1, 1, 5, 50][self.random.below(6)];
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }

    fn start_shard(&mut self, stream: StreamId) {
        for id in (1..).take(NODES) {
            let node = self.start(NodeId::new(id), stream, Arc::default());
            self.nodes.push(node);
        }
    }

    /// Starts a child with all slots. Every node gets the plan, because the control plane waits for that.
    fn plan_resharding(&mut self) {
        let child = ShardLayout {
            name: "0002".to_owned(),
            stream: CHILD,
            begins_with_snapshot: true,
            ..cluster().shards.remove(0)
        };
        self.layout.resharding = Some(Resharding {
            children: vec![child],
            spec: self.layout.spec,
            is_sealing: false,
            portion_bytes_max: [].into(),
        });
        self.send_layout_to_all();
        self.start_shard(CHILD);
    }

    /// Sends the layout to the nodes. Some of them miss it.
    fn send_layout(&mut self) {
        for node in &self.nodes {
            if self.random.below(3) > 0 {
                node.replica.topology().set_layout(Arc::new(self.layout.clone()));
            }
        }
    }

    fn send_layout_to_all(&self) {
        for node in &self.nodes {
            node.replica.topology().set_layout(Arc::new(self.layout.clone()));
        }
    }

    /// Takes a snapshot, and trims the log to the one before it.
    fn snapshot(&mut self) {
        self.store.snapshot(&self.log);
        self.totals.trims += usize::from(self.store.trim(&self.log));
    }

    /// Delivers or loses some of the calls and answers in flight.
    fn carry(&mut self) {
        for at in 0..self.nodes.len() {
            let pieces = if self.nodes[at].is_slow {
                self.random.below(2)
            } else {
                4
            };
            for _ in 0..pieces {
                let (call, answer) = (self.fate(), self.fate());
                self.nodes[at].network.call(call);
                self.nodes[at].network.answer(answer, &mut self.random);
            }
        }
    }

    fn fate(&mut self) -> Fate {
        match self.random.below(40) {
            0 => Fate::Lost,
            1 => Fate::Delayed,
            _ => Fate::Delivered,
        }
    }

    /// Reads with a READONLY client. Later writes have higher values, so the value must never decrease.
    fn read_replica(&mut self, at: usize) {
        let register = self.random.below(REGISTERS);
        let node = &mut self.nodes[at];
        let read = node.command(&self.table, Standing::Replica, &format!("GET r{register}"));
        if let Some((reply, hold)) = read {
            assert_eq!(hold, None, "a replica shows only committed data");
            let value = reply.trim_matches('"').parse().unwrap_or(NONE);
            let before = std::mem::replace(&mut node.shown[register], value);
            assert!(before <= value, "seed {}: {before}, and then {value}", self.seed);
            self.totals.replica_reads += 1;
        }
    }

    /// Reads or writes, usually on the node that seems to be the primary.
    fn operate(&mut self, at: usize) {
        let serves = |node: &Node| node.replica.standing() == Standing::Primary;
        let known = self.nodes.iter().position(serves);
        let at = known.filter(|_| self.random.below(3) > 0).unwrap_or(at);
        let begun = self.next_step();
        let register = self.random.below(REGISTERS);
        let is_write = self.random.below(2) == 0;
        let value = self.newest_value + 1;
        let line = if is_write {
            format!("SET r{register} {value}")
        } else {
            format!("GET r{register}")
        };
        let Some((reply, hold)) = self.nodes[at].command(&self.table, Standing::Primary, &line) else {
            self.totals.refused += 1;
            return;
        };
        let value = if is_write {
            self.newest_value = value;
            value
        } else {
            reply.trim_matches('"').parse().unwrap_or(NONE)
        };
        let held = Held {
            hold: hold.unwrap_or_default(),
            register,
            value,
            is_write,
            begun,
        };
        match hold {
            Some(_) => self.nodes[at].held.push(held),
            None => self.ends(at, &held),
        }
    }

    /// Sends the replies whose tickets are released.
    fn settle(&mut self) {
        for at in 0..self.nodes.len() {
            let report = self.nodes[at].replica.report();
            assert_ne!(
                report.standing,
                Standing::Broken,
                "seed {}: {:?}",
                self.seed,
                report.trouble
            );
            let node = &mut self.nodes[at];
            node.has_served |= matches!(report.standing, Standing::Primary | Standing::Replica);
            node.has_slept |= node.has_served && report.standing == Standing::Asleep;
            let newest = self.nodes[at].replica.released();
            let before = self.nodes[at].replica.released_before();
            let held = std::mem::take(&mut self.nodes[at].held);
            for held in held {
                if held.hold.is_released(newest) || held.hold.is_released(before) {
                    self.ends(at, &held);
                } else if held.hold.is_same_role(newest) {
                    self.nodes[at].held.push(held);
                } else {
                    self.is_unknown(&held);
                }
            }
        }
    }

    /// Checks that at most one node holds the lease after reading its clocks, as each turn does first. Nodes without a valid lease are
    /// skipped, because they wouldn't read their clocks now.
    fn assert_one_holds_the_lease(&self) {
        let believe = |node: &&Node| node.replica.standing() == Standing::Primary;
        let believing: Vec<_> = self.nodes.iter().filter(believe).collect();
        if believing.len() > 1 {
            let holds = |node: &&&Node| node.replica.begin_turn().standing() == Standing::Primary;
            let holding = believing.iter().filter(holds).count();
            assert!(holding <= 1, "seed {}: {holding} nodes hold the lease", self.seed);
        }
    }

    fn ends(&mut self, at: usize, held: &Held) {
        // The client stays connected, and may read from this node as a replica later.
        let shown = &mut self.nodes[at].shown[held.register];
        *shown = held.value.max(*shown);
        let ended = self.next_step();
        let history = &mut self.histories[held.register];
        if held.is_write {
            self.totals.writes += 1;
            self.totals.writes_after_sleep += usize::from(self.nodes[at].has_slept);
            self.totals.writes_after_seal += usize::from(at >= NODES);
            history.write(held.value, held.begun, Some(ended));
        } else {
            self.totals.reads += 1;
            history.read(held.value, held.begun, ended);
        }
    }

    fn is_unknown(&mut self, held: &Held) {
        self.totals.unknown += 1;
        if held.is_write {
            self.histories[held.register].write(held.value, held.begun, None);
        }
    }

    fn next_step(&mut self) -> Step {
        self.step += 1;
        self.step
    }

    fn pass_time(&self, millis: u64) {
        self.log_clock.advance(Duration::from_millis(millis));
        for node in &self.nodes {
            node.clock.advance(Duration::from_micros(millis * node.rate));
        }
    }

    /// Suspends a machine, which stops its clock since boot. The time of day is correct when it wakes up. The time is longer than the
    /// tolerated difference between clocks, because shorter suspensions aren't detected, and nothing is guaranteed for them.
    fn suspend(&mut self, at: usize) {
        let slept_millis = SLEEP_MILLIS_MIN + self.random.below(3000) as u64;
        // No real machine is suspended at the exact time of its last call to the log.
        self.pass_time(1);
        self.log_clock.advance(Duration::from_millis(slept_millis));
        for (other, node) in self.nodes.iter().enumerate() {
            if other == at {
                node.clock.step_wall(Duration::from_millis(slept_millis));
            } else {
                node.clock.advance(Duration::from_micros(slept_millis * node.rate));
            }
        }
    }

    /// Fences on behalf of a node, whether necessary or not.
    async fn elect(&mut self, at: usize) {
        let replica = &self.nodes[at].replica;
        let epoch = Epoch::new(self.epoch(replica.stream()).await);
        let fence = Fence::by_control_plane(replica.stream(), epoch, replica.owner(), LEASE_LENGTH);
        // The stream may not exist yet.
        let _ = self.log.fence(fence).await;
    }

    /// Orders a handover to this node, even if it lags, or cancels the order.
    async fn order_handover(&mut self, at: usize) {
        let epoch = self.epoch(self.nodes[at].replica.stream()).await;
        let shard = match &mut self.layout.resharding {
            Some(resharding) if at >= NODES => &mut resharding.children[0],
            Some(_) | None => &mut self.layout.shards[0],
        };
        shard.primary = self.nodes[at].id;
        shard.give_up = Some(epoch).filter(|epoch| *epoch > 0).map(Epoch::new);
        self.send_layout();
    }

    async fn epoch(&self, stream: StreamId) -> u64 {
        use futures::StreamExt;
        let answer = self.log.describe(vec![stream]).next().await.unwrap();
        let ownership = answer.outcome.unwrap().and_then(|status| status.description.ownership);
        ownership.map_or(0, |current| current.epoch.get())
    }

    /// Kills the process of a node and starts another one.
    fn restart(&mut self, at: usize) {
        let held = std::mem::take(&mut self.nodes[at].held);
        held.iter().for_each(|held| self.is_unknown(held));
        let node = &self.nodes[at];
        node.life.abort();
        self.nodes[at] = self.start(node.id, node.replica.stream(), Arc::clone(&node.clock));
    }

    /// Stops all faults. The shard must serve again, with all acknowledged writes.
    async fn recover(&mut self) {
        self.store.fail(false);
        for at in 0..self.nodes.len() {
            if *self.nodes[at].stop.borrow() {
                self.restart(at);
            }
            self.nodes[at].network.read(true);
        }
        self.send_layout_to_all();
        let last = self.layout.resharding.as_ref().map_or(STREAM, |_| CHILD);
        for _ in 0..ROUNDS_TO_RECOVER {
            for node in &self.nodes {
                node.replica.note_use();
                node.renew();
                node.poll();
            }
            self.let_logs_answer().await;
            let serves = |node: &Node| (node.replica.stream(), node.replica.standing()) == (last, Standing::Primary);
            if let Some(at) = self.nodes.iter().position(serves) {
                return self.read_all(at).await;
            }
            self.pass_time(u64::from(LEASE_LENGTH.as_millis()) / 6);
        }
        let standings: Vec<_> = self.nodes.iter().map(|node| node.replica.standing()).collect();
        panic!("seed {}: nobody serves the shard: {standings:?}", self.seed);
    }

    async fn let_logs_answer(&mut self) {
        for _ in 0..5 {
            self.nodes.iter().for_each(|node| node.network.deliver());
            tokio::time::sleep(Duration::from_millis(50)).await;
            self.settle();
        }
    }

    async fn read_all(&mut self, at: usize) {
        for register in 0..REGISTERS {
            let begun = self.next_step();
            let reply = self.read(at, register).await;
            let ended = self.next_step();
            let value = reply.trim_matches('"').parse().unwrap_or(NONE);
            self.histories[register].read(value, begun, ended);
        }
    }

    /// Reads a register once its value is committed. A sliced write may still be in flight.
    async fn read(&mut self, at: usize, register: usize) -> String {
        for _ in 0..ROUNDS_TO_RECOVER {
            let get = format!("GET r{register}");
            let (reply, hold) = self.nodes[at].command(&self.table, Standing::Primary, &get).unwrap();
            if hold.is_none() {
                return reply;
            }
            self.let_logs_answer().await;
        }
        panic!("seed {}: register {register} is never committed", self.seed);
    }

    fn start(&mut self, id: NodeId, stream: StreamId, clock: Arc<ManualClock>) -> Node {
        let (network, random) = (Network::new(self.log.clone()), &mut self.random);
        let (layout, log) = (self.layout.clone(), Arc::new(network.clone()));
        let mut parts = ReplicaParts::for_tests(id, layout, Arc::clone(&clock) as _, log);
        parts.config.set_shard(self.layout.shard(stream).unwrap());
        parts.services.snapshots = Some(Arc::new(self.store.clone()));
        parts.config.slice_bytes_max = if id.get() % 2 == 1 {
            SMALL_SLICE_BYTES
        } else {
            SLICE_BYTES_MAX
        };
        parts.config.lease = LEASE_LENGTH;
        parts.seed = random.next();
        let replica = Replica::new(parts);
        let (stop, stopped) = watch::channel(false);
        let life = tokio::task::spawn_local(run_replica(Rc::clone(&replica), stopped));
        let rate = 1000 - DRIFT_PERMILLE + DRIFT_PERMILLE * random.below(3) as u64;
        Node {
            id,
            clock,
            rate,
            network,
            is_slow: false,
            replica,
            life,
            stop,
            held: Vec::new(),
            shown: [NONE; REGISTERS],
            has_served: false,
            has_slept: false,
        }
    }
}

impl Node {
    /// Starts one renewal without waiting for the previous one, like the worker.
    fn renew(&self) {
        let replica = Rc::clone(&self.replica);
        tokio::task::spawn_local(async move { renew_now(&replica).await });
    }

    fn poll(&self) {
        let (log, replica) = (self.network.clone(), Rc::clone(&self.replica));
        tokio::task::spawn_local(async move { poll_log(&log, &replica).await });
    }

    /// Runs a command if the node is in this state. Returns the reply and the ticket that it waits for.
    fn command(&self, table: &Table, standing: Standing, line: &str) -> Option<(String, Option<Ticket>)> {
        let mut turn = self.replica.begin_turn();
        self.replica.note_use();
        if turn.standing() != standing {
            return None;
        }
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args: OwnedArgs = words.iter().collect();
        let Found::Command(Registered::Engine(command)) = table.find(words[0], None) else {
            panic!("not a data command: {line}");
        };
        // The registers are in several databases.
        let database = words[1].last().map_or(0, |digit| u64::from(digit % 3));
        turn.image().select(DatabaseNumber::new(database).unwrap());
        let mut reply = Text::default();
        turn.run(command, args.as_args(), &mut reply).ok()?;
        Some((reply.text().to_owned(), turn.take_hold()))
    }
}
