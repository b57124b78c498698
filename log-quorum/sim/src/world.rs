//! Run of one seed: log nodes, writers that compete for streams in several groups, readers, faults, and the final check.
//! The same seed gives the same run. The report contains all violations of the oracle's rules. A run that doesn't end
//! after all faults are repaired fails. A run that loses an acknowledged record ends immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use futures::StreamExt;
use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tenure_log::{Create, Log, Record, TailError};
use tenure_log_node::{Bootstrap, ClientOptions, Member, QuorumLog};
use tenure_log_storage::QuorumId;
use tenure_types::{GroupId, Incarnation, LeaseLength, Lsn, NodeId, StreamId, TenantId, WallTime};
use turmoil::Sim;

use crate::chaos::{Chaos, Fault};
use crate::clock::SimClock;
use crate::figures::Figures;
use crate::host::{Host, PORT, transport};
use crate::operator::{self, VoterChanges, address};
use crate::oracle::Oracle;
use crate::phase::Phase;
use crate::plan::{Plan, World};
use crate::writer::{Writer, settled};

/// Streams with writers. Their groups share the journal of each node.
const STREAMS: [StreamId; 2] = [StreamId::new(GroupId::new(0), 1), StreamId::new(GroupId::new(1), 1)];
/// Number of groups, one more than the streams need: an idle group must not keep the shared journal from being purged.
const GROUPS: u32 = 3;
const NODES: u64 = 3;

/// Result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Violations of the rules.
    pub violations: Vec<String>,
    /// Number of acknowledged records.
    pub acknowledged: usize,
    /// Acknowledged records that were checked on every voter.
    pub looked_for: usize,
    /// Trimmed records that were compared with what a reader had received.
    pub read_before: usize,
    /// Number of records in the streams at the end, including trimmed ones.
    pub records: u64,
    /// Number of granted epochs.
    pub epochs: usize,
    /// Number of successful renewals.
    pub renewals: usize,
    /// Number of trimmed records, on the voter where it is highest.
    pub trimmed: u64,
    /// Number of nodes that have replaced entries by a group snapshot.
    pub purged: usize,
    /// Number of simulated disk errors.
    pub io_errors: u64,
    /// Number of injected faults by kind.
    pub faults: BTreeMap<Fault, u64>,
    /// Hash of everything that the writers received, in order.
    pub trace: u64,
}

impl Report {
    /// Converts the report to the results of this seed.
    pub fn figures(&self, seed: u64) -> Figures {
        let is_wrong = !self.violations.is_empty();
        Figures {
            seeds: 1,
            failed: is_wrong.then_some(seed).into_iter().collect(),
            unfinished: Vec::new(),
            violations: self.violations.len() as u64,
            acknowledged: self.acknowledged as u64,
            looked_for: self.looked_for as u64,
            read_before: self.read_before as u64,
            epochs: self.epochs as u64,
            renewals: self.renewals as u64,
            io_errors: self.io_errors,
            faults: self.faults.clone(),
        }
    }
}

/// Runs a seed to its end.
pub fn run(plan: &Plan) -> Result<Report> {
    let mut rng = SmallRng::seed_from_u64(plan.seed);
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .simulation_duration(plan.repaired_at() + Duration::from_secs(120))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(Duration::from_micros(100))
        .max_message_latency(Duration::from_millis(3))
        .tcp_capacity(4096)
        .build();
    let bootstrap = bootstrap(&mut rng);
    let (newcomers, clock_error) = (plan.world.newcomers(), plan.clock_error());
    let hosts: Vec<_> = (1..=NODES + newcomers)
        .map(NodeId::new)
        .map(|node| {
            let clock = SimClock::off_by(rng.random_range(-clock_error..=clock_error));
            Host::start(&mut sim, node, &bootstrap, clock, plan)
        })
        .collect();
    let (oracles, phase) = (STREAMS.map(Oracle::of), Phase::default());
    let mut callers: Vec<String> = Vec::new();
    for number in 1..=plan.world.writers() {
        let name = format!("writer-{number}");
        let records_per_epoch = rng.random_range(5..200);
        // Alternates between the extremes: owners with a slow clock, whose leases last too long, and owners with a fast
        // one, whose wait-outs are too short.
        let is_fast = number.is_multiple_of(2);
        let clock = SimClock::off_by(if is_fast { clock_error } else { -clock_error });
        let writing = write(
            plan.world,
            number,
            clock,
            records_per_epoch,
            oracles.clone(),
            phase.clone(),
        );
        sim.client(name.as_str(), writing);
        callers.push(name);
    }
    sim.client("reader", read_all(plan.world, oracles.clone(), phase.clone()));
    callers.push("reader".to_owned());
    let voter_changes = VoterChanges::default();
    if newcomers > 0 {
        let changing = operator::change_voters(plan.world, voter_changes.clone(), NODES, phase.clone());
        sim.client("operator", changing);
        callers.push("operator".to_owned());
    }
    let total = Arc::new(Mutex::new(None));
    let checking = check(
        plan.world,
        oracles.clone(),
        phase.clone(),
        voter_changes.clone(),
        Arc::clone(&total),
    );
    sim.client("judge", checking);
    set_latencies(&sim, plan.world, &hosts, &callers);

    let mut chaos = Chaos::new(SmallRng::seed_from_u64(rng.random()), plan.world, voter_changes);
    step_through(&mut sim, plan, &hosts, &callers, &mut chaos, &phase, &oracles)
        .with_context(|| format!("seed {} did not come to an end", plan.seed))?;
    let total = total.lock().unwrap_or_else(PoisonError::into_inner).take();
    let total = match total {
        Some(total) => total,
        // The run ended at the loss, so further checks would be meaningless.
        None if oracles.iter().any(Oracle::has_lost) => Total::default(),
        None => bail!("seed {} was not judged", plan.seed),
    };
    let sum = |count: fn(&Oracle) -> usize| oracles.iter().map(count).sum::<usize>();
    Ok(Report {
        violations: oracles
            .iter()
            .flat_map(Oracle::violations)
            .chain(total.violations)
            .collect(),
        acknowledged: sum(Oracle::acknowledged_count),
        looked_for: total.looked_for,
        read_before: total.read_before,
        records: total.records,
        epochs: sum(Oracle::epochs_count),
        renewals: sum(Oracle::renewals_count),
        trimmed: total.trimmed,
        purged: hosts.iter().filter(|host| host.has_group_snapshot()).count(),
        io_errors: hosts.iter().map(|host| host.disk().counts().failures).sum(),
        faults: chaos.counts,
        trace: oracles.iter().fold(0, |trace, oracle| trace ^ oracle.trace()),
    })
}

fn set_latencies(sim: &Sim<'_>, world: World, hosts: &[Host], callers: &[String]) {
    let Some(latency) = world.node_latency() else { return };
    let mut distant = Vec::new();
    if world == World::DistantClients {
        distant.extend(callers.iter().map(String::as_str).chain(["judge"]));
    }
    for host in hosts {
        for other in &distant {
            sim.set_link_latency(host.name.as_str(), *other, latency);
        }
        distant.push(&host.name);
    }
}

fn step_through(
    sim: &mut Sim<'_>,
    plan: &Plan,
    hosts: &[Host],
    callers: &[String],
    chaos: &mut Chaos,
    phase: &Phase,
    oracles: &[Oracle],
) -> Result<()> {
    loop {
        let is_over = sim.step().map_err(|error| anyhow!("{error}"))?;
        // After a loss, a node that still has the record can't continue with the others. Further results would be meaningless.
        if is_over || oracles.iter().any(Oracle::has_lost) {
            return Ok(());
        }
        if sim.elapsed() < plan.repaired_at() {
            chaos.step(sim, hosts, callers);
        } else {
            chaos.end(sim, hosts);
            phase.end();
        }
    }
}

fn bootstrap(rng: &mut SmallRng) -> Bootstrap {
    let member = |number: u64, rng: &mut SmallRng| Member {
        node: NodeId::new(number),
        address: format!("log-{number}:{PORT}"),
        incarnation: Incarnation::new(rng.random_range(1..u64::MAX)).expect("not 0"),
    };
    Bootstrap {
        quorum: QuorumId::new(rng.random()),
        groups: GROUPS,
        lease_max: LeaseLength::from_millis(3000).expect("not 0"),
        good_until: WallTime::from_unix_millis(u64::MAX),
        members: (1..=NODES).map(|number| member(number, rng)).collect(),
    }
}

/// Creates a client that initially knows these nodes.
fn client(world: World, nodes: impl Iterator<Item = u64>) -> Arc<dyn Log> {
    client_with(world, nodes, true)
}

fn client_with(world: World, nodes: impl Iterator<Item = u64>, learns_nodes: bool) -> Arc<dyn Log> {
    let nodes = nodes.map(address).collect();
    let runtime = tokio::runtime::Handle::current();
    // Otherwise short, so that clients leave a former leader before the fault ends.
    let call_deadline = if world.is_production() {
        ClientOptions::default().call_deadline
    } else {
        Duration::from_secs(1)
    };
    let options = ClientOptions {
        call_deadline,
        learns_nodes,
        ..ClientOptions::default()
    };
    let client = QuorumLog::new(transport(world), nodes, options, &runtime);
    Arc::new(client.expect("a client"))
}

async fn write(
    world: World,
    number: u64,
    clock: SimClock,
    records_per_epoch: u64,
    oracles: [Oracle; 2],
    phase: Phase,
) -> turmoil::Result {
    let log = client(world, 1..=NODES);
    for oracle in &oracles {
        let create = Create::new(oracle.stream(), TenantId::new(1));
        settled(|| log.create(create)).await?;
    }
    let writer = Writer {
        log,
        renewing: client(world, 1..=NODES),
        oracle: oracles[0].clone(),
        node: NodeId::new(100 + number),
        clock,
        records_per_epoch,
        phase,
        incarnations: 0,
        has_faults: world == World::FailingTenants,
    };
    writer.run(&oracles).await;
    Ok(())
}

/// Reads the streams continuously, from any node.
async fn read_all(world: World, oracles: [Oracle; 2], phase: Phase) -> turmoil::Result {
    let log = client(world, 1..=NODES);
    join_all(oracles.iter().map(|oracle| read(log.as_ref(), oracle, &phase))).await;
    Ok(())
}

async fn read(log: &dyn Log, oracle: &Oracle, phase: &Phase) {
    let mut next = Lsn::FIRST;
    while !phase.is_over() {
        let mut tailing = log.tail(oracle.stream(), next);
        while let Ok(Some(read)) = tokio::time::timeout(Duration::from_secs(1), tailing.next()).await {
            match read {
                Ok(batch) => {
                    for (lsn, record) in batch.numbered() {
                        oracle.read(lsn, record.clone());
                        next = lsn.next().expect("no simulation lasts that long");
                    }
                }
                Err(TailError::Trimmed { trim }) => {
                    next = next.max(trim.next().expect("no simulation lasts that long"))
                }
                Err(_) => {}
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Total of the checks of all streams.
#[derive(Default)]
struct Total {
    violations: Vec<String>,
    looked_for: usize,
    read_before: usize,
    records: u64,
    trimmed: u64,
}

/// Waits for the end of the faults, then checks each stream.
async fn check(
    world: World,
    oracles: [Oracle; 2],
    phase: Phase,
    voter_changes: VoterChanges,
    total: Arc<Mutex<Option<Total>>>,
) -> turmoil::Result {
    while !phase.is_over() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let (mut all, voters) = (Total::default(), voter_changes.voters(NODES));
    for oracle in &oracles {
        all.check(world, oracle, &voters).await;
    }
    *total.lock().unwrap_or_else(PoisonError::into_inner) = Some(all);
    Ok(())
}

impl Total {
    /// Reads a stream to its end from each of these nodes, and checks it.
    async fn check(&mut self, world: World, oracle: &Oracle, voters: &BTreeSet<NodeId>) {
        // This fence and append complete everything pending, and prove that the stream still accepts writes.
        let last = Writer {
            log: client(world, 1..=NODES),
            renewing: client(world, 1..=NODES),
            oracle: oracle.clone(),
            node: NodeId::new(200),
            clock: SimClock::off_by(0),
            records_per_epoch: 1,
            phase: Phase::default(),
            incarnations: 0,
            has_faults: false,
        };
        let tail = last.write_once().await;
        let (mut looked_for, mut compared, mut records, mut trimmed) = (usize::MAX, usize::MAX, 0, 0);
        // New voters must have everything too.
        for number in voters.iter().copied().map(NodeId::get) {
            let (trim, retained) = read_whole(world, number, oracle.stream(), tail).await;
            records = records.max(Lsn::count(trim) + retained.len() as u64);
            trimmed = trimmed.max(Lsn::count(trim));
            let result = oracle.check_node(&format!("log-{number}"), trim, &retained);
            looked_for = looked_for.min(result.looked_for);
            compared = compared.min(result.looked_for + result.read_before);
            self.violations.extend(result.violations);
        }
        self.looked_for += looked_for;
        self.read_before += compared - looked_for;
        self.records += records;
        self.trimmed += trimmed;
    }
}

/// Reads the stream up to `tail` from one node. Returns the last trimmed position and the records after it.
async fn read_whole(world: World, number: u64, stream: StreamId, tail: Lsn) -> (Option<Lsn>, Vec<Record>) {
    let log = client_with(world, std::iter::once(number), false);
    let mut trimmed = None;
    let mut records: Vec<Record> = Vec::new();
    loop {
        let read_to = Lsn::count(trimmed) + records.len() as u64;
        if read_to >= tail.get() {
            return (trimmed, records);
        }
        let next = Lsn::new(read_to + 1).expect("not 0");
        if let Some(read) = log.tail(stream, next).next().await {
            match read {
                Ok(batch) => records.extend(batch.records),
                // Continues after the trimmed part, even if the trim happened during the read.
                Err(TailError::Trimmed { trim }) => {
                    trimmed = Some(trim);
                    records.clear();
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
