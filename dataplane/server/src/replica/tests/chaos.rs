//! Random test of one shard on three nodes with many faults at once, in an order drawn from a seed: late, lost and delayed calls and
//! answers; slow, killed, stopped and suspended nodes; fences of live owners; clocks with different rates; leader changes of the log;
//! trims; and an unavailable snapshot store. The replies of clients must be possible with a single copy of the data, and no two nodes
//! may hold the lease at the same time. The log is in memory but uses the real state machine; the replicas are real. Two of the nodes
//! write each turn in slices of a few bytes. Not covered: several shards, several keys in one turn, writes that depend on existing
//! data, expiry.
//!
//! `TENURE_SEED=7 cargo nextest run -p tenure-server chaos` repeats the choices of that seed, but not the order in which `select!`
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
use tenure_types::{Clock, NodeId};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::history::{History, NONE, Step};
use self::network::{Fate, Network};
use super::store::Store;
use super::world::{LEASE_LENGTH, STREAM, Text, cluster, poll_log, run};
use crate::replica::renew::renew_now;
use crate::replica::{Replica, ReplicaParts, run_replica};
use crate::session::{Found, Registered, Table};

const SEEDS: u64 = 150;
const STEPS: usize = 1000;
const REGISTERS: usize = 6;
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
    nodes: Vec<Node>,
    table: Table,
    step: Step,
    newest_value: u64,
    histories: [History; REGISTERS],
    totals: Totals,
}

/// Node with its current process.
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
        let mut random = Random::new(seed);
        let log_clock = Arc::new(ManualClock::new());
        let options = MemoryOptions {
            lease_max: LEASE_LENGTH,
            ..MemoryOptions::default()
        };
        let log = MemoryLog::new(Arc::clone(&log_clock) as Arc<dyn Clock>, options);
        let store = Store::default();
        let nodes = (1..=3).map(|id| Node::start(NodeId::new(id), Arc::default(), &log, &store, &mut random));
        let nodes = nodes.collect();
        Self {
            seed,
            random,
            log,
            log_clock,
            store,
            nodes,
            table: crate::commands::table(),
            step: 0,
            newest_value: NONE,
            histories: Default::default(),
            totals: Totals::default(),
        }
    }

    async fn run(mut self) -> Totals {
        for _ in 0..STEPS {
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
        self.totals.epochs = self.epoch().await;
        self.totals.snapshots_loaded = self.store.given();
        self.nodes.iter().for_each(|node| node.life.abort());
        self.totals
    }

    /// Applies a random event or operation, and lets some of its consequences happen.
    async fn disturb(&mut self) {
        let at = self.random.below(self.nodes.len());
        match self.random.below(1000) {
            0..450 => self.operate(at),
            450..500 => self.read_replica(at),
            500..650 => self.nodes[at].renew(),
            650..800 => self.nodes[at].poll(),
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
        let fence = Fence::by_control_plane(
            STREAM,
            tenure_types::Epoch::new(self.epoch().await),
            self.nodes[at].replica.owner(),
            LEASE_LENGTH,
        );
        // The stream may not exist yet.
        let _ = self.log.fence(fence).await;
    }

    /// Orders a handover to this node, even if it lags, or cancels the order.
    async fn order_handover(&mut self, at: usize) {
        let epoch = self.epoch().await;
        let mut layout = cluster();
        layout.shards[0].primary = self.nodes[at].id;
        layout.shards[0].give_up = Some(epoch).filter(|epoch| *epoch > 0).map(tenure_types::Epoch::new);
        let layout = Arc::new(layout);
        for node in &self.nodes {
            // Some nodes miss the order.
            if self.random.below(3) > 0 {
                node.replica.topology().set_layout(Arc::clone(&layout));
            }
        }
    }

    async fn epoch(&self) -> u64 {
        use futures::StreamExt;
        let answer = self.log.describe(vec![STREAM]).next().await.unwrap();
        let ownership = answer.outcome.unwrap().and_then(|status| status.description.ownership);
        ownership.map_or(0, |current| current.epoch.get())
    }

    /// Kills the process of a node and starts another one.
    fn restart(&mut self, at: usize) {
        let held = std::mem::take(&mut self.nodes[at].held);
        held.iter().for_each(|held| self.is_unknown(held));
        let node = &self.nodes[at];
        node.life.abort();
        let (id, clock) = (node.id, Arc::clone(&node.clock));
        self.nodes[at] = Node::start(id, clock, &self.log, &self.store, &mut self.random);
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
        for _ in 0..ROUNDS_TO_RECOVER {
            for node in &self.nodes {
                node.renew();
                node.poll();
            }
            self.let_logs_answer().await;
            let serves = |node: &Node| node.replica.standing() == Standing::Primary;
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
}

impl Node {
    fn start(id: NodeId, clock: Arc<ManualClock>, log: &MemoryLog, store: &Store, random: &mut Random) -> Self {
        let cluster = cluster();
        let network = Network::new(log.clone());
        let mut parts = ReplicaParts::for_tests(id, cluster, Arc::clone(&clock) as _, Arc::new(network.clone()));
        parts.services.snapshots = Some(Arc::new(store.clone()));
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
        Self {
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
        }
    }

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
