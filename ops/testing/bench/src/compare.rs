//! A complete comparison: assigns loads to servers, runs them and collects the results.
//! All servers run each load in every round, in an order that alternates, so that other processes on the machine affect
//! all of them alike. Ratios compare results of the same round.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::channel::Channel;
use crate::fill::{benchmark_keys, fill};
use crate::latency::{self, Curve, Mix};
use crate::load::{KEYS, Load, Seen, VALUE_BYTES};
use crate::machine::{Machine, Others, load_average};
use crate::memory::{self, BytesPerKey};
use crate::peer::{Peers, Shape};
use crate::platform;
use crate::redis_raft::RedisRaft;
use crate::server::{Kind, Member, Server};
use crate::target::{Section, Target, targets};
use crate::three_copies::{self, ThreeCopies};
use crate::throttle::{self, Throttled};
use crate::usage::{Cpu, scheduling};

/// Approximate duration of one measurement.
const FIGURE: Duration = Duration::from_secs(2);
const FIGURE_QUICK: Duration = Duration::from_millis(500);

/// Duration of the measurement of idle servers.
const IDLE: Duration = Duration::from_secs(2);

/// Options of a comparison.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) rounds: u32,
    /// Targets to measure. Empty: all of them.
    pub(crate) only: Vec<Section>,
    pub(crate) quick: bool,
    pub(crate) channel: Channel,
    pub(crate) tenure: Option<PathBuf>,
    pub(crate) valkey: Option<PathBuf>,
    pub(crate) redis_raft: Option<RedisRaft>,
    pub(crate) data_dir: Option<PathBuf>,
}

/// Results of a comparison.
#[derive(Debug, Serialize)]
pub(crate) struct Compared {
    pub(crate) machine: Machine,
    pub(crate) command: String,
    pub(crate) load_average_after: String,
    /// Other processes that used the most CPU time, with their CPU seconds. Excludes processes that ended before the
    /// end of the comparison.
    pub(crate) others: Vec<(String, f64)>,
    pub(crate) versions: Vec<String>,
    pub(crate) rounds: u32,
    pub(crate) figure_seconds: f64,
    pub(crate) idle: Vec<Idle>,
    pub(crate) targets: Vec<Target>,
    pub(crate) samples: Vec<Sample>,
    pub(crate) curves: Vec<Curve>,
    pub(crate) three_copies: Vec<ThreeCopies>,
    pub(crate) throttled: Vec<Throttled>,
    pub(crate) bytes_per_key: Vec<BytesPerKey>,
}

/// Resource usage of an idle server, which slows down the others.
#[derive(Debug, Serialize)]
pub(crate) struct Idle {
    pub(crate) kind: Kind,
    /// CPU seconds per second, summed over all processes of the server.
    pub(crate) cpu: f64,
    /// Scheduling classes of the threads, by process.
    pub(crate) scheduling: Vec<(String, String)>,
}

/// Result of one load on one server in one round.
#[derive(Debug, Serialize)]
pub(crate) struct Sample {
    pub(crate) kind: Kind,
    pub(crate) load: Load,
    pub(crate) round: u32,
    pub(crate) seen: Seen,
    /// CPU time of each process of the server.
    pub(crate) server_cpu: Vec<(String, Cpu)>,
    /// CPU time of redis-benchmark.
    pub(crate) load_cpu: Cpu,
}

impl Sample {
    /// Processor time per request in microseconds, of the server's processes that `of` selects by their index and name.
    pub(crate) fn server_micros(&self, of: impl Fn(usize, &str) -> bool) -> f64 {
        let of = self
            .server_cpu
            .iter()
            .enumerate()
            .filter(|(index, (name, _))| of(*index, name));
        self.micros(of.fold(0.0, |sum, (_, (_, cpu))| sum + cpu.seconds()))
    }

    pub(crate) fn load_micros(&self) -> f64 {
        self.micros(self.load_cpu.seconds())
    }

    #[allow(clippy::cast_precision_loss, reason = "requests of a run are far below 2^52")]
    fn micros(&self, seconds: f64) -> f64 {
        seconds * 1e6 / self.seen.requests as f64
    }
}

/// Runs a comparison.
pub(crate) async fn compare(options: Options) -> Result<Compared> {
    let peers = Peers::find(options.valkey.clone(), options.redis_raft.clone())?;
    let binary = platform::find(options.tenure.clone())?;
    let within = options.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    std::fs::create_dir_all(&within).with_context(|| format!("could not create {}", within.display()))?;
    let machine = Machine::read()?;
    let before = Others::read()?;
    let figure = if options.quick { FIGURE_QUICK } else { FIGURE };
    let wanted = |section: Section| options.only.is_empty() || options.only.contains(&section);
    let mut targets = targets(peers.in_memory(), peers.redis_raft.is_some());
    targets.retain(|target| wanted(target.section));
    let mut run = Run {
        peers: &peers,
        binary: &binary,
        within: &within,
        rounds: options.rounds,
        figure,
        channel: options.channel,
        ours: vec![std::process::id()],
        servers: BTreeMap::new(),
        idle: Vec::new(),
        samples: Vec::new(),
    };
    run.loads(&targets).await?;
    run.servers.remove(&Kind::Distant);
    let mut curves = Vec::new();
    if wanted(Section::S7) {
        curves = run.curves().await?;
    }
    run.servers.clear();
    let mut three_copies = Vec::new();
    if wanted(Section::S5) && peers.valkey.is_some() {
        three_copies = run.three_copies().await?;
    }
    let mut throttled = Vec::new();
    if wanted(Section::S16) {
        throttled = run.throttled(if options.quick { 10_000 } else { 200_000 }).await?;
    }
    let mut bytes_per_key = Vec::new();
    if wanted(Section::S10) {
        bytes_per_key = memory::compare(&peers, &binary, &within, options.quick).await?;
    }
    let Run {
        ours, idle, samples, ..
    } = run;
    Ok(Compared {
        machine,
        command: std::env::args().collect::<Vec<_>>().join(" "),
        load_average_after: load_average()?,
        others: Others::read()?.busiest_since(&before, &ours),
        versions: peers.versions()?,
        rounds: options.rounds,
        figure_seconds: figure.as_secs_f64(),
        idle,
        targets,
        samples,
        curves,
        three_copies,
        throttled,
        bytes_per_key,
    })
}

struct Run<'a> {
    peers: &'a Peers,
    binary: &'a Path,
    within: &'a Path,
    rounds: u32,
    figure: Duration,
    channel: Channel,
    /// Ids of processes that belong to the benchmark.
    ours: Vec<u32>,
    /// Running servers, with all keys.
    servers: BTreeMap<Kind, Server>,
    idle: Vec<Idle>,
    samples: Vec<Sample>,
}

impl Run<'_> {
    /// Runs the load of each target on all servers that targets compare for it.
    async fn loads(&mut self, targets: &[Target]) -> Result<()> {
        let mut schedule = BTreeMap::<Load, BTreeSet<Kind>>::new();
        for target in targets {
            schedule
                .entry(target.load)
                .or_default()
                .extend([target.ours, target.against]);
        }
        for (load, kinds) in schedule {
            if !kinds.contains(&Kind::Distant) {
                // Even an idle platform disturbs the others.
                self.servers.remove(&Kind::Distant);
            }
            for kind in &kinds {
                self.need(*kind).await?;
            }
            let servers: Vec<_> = kinds.iter().filter_map(|kind| self.servers.get(kind)).collect();
            self.samples.extend(rounds(load, &servers, self.rounds, self.figure)?);
        }
        Ok(())
    }

    async fn curves(&mut self) -> Result<Vec<Curve>> {
        let mut curves = Vec::new();
        for mix in Mix::ALL {
            print_progress(&format!("latency of {mix}"));
            let peer = if mix == Mix::Get {
                self.peers.in_memory()
            } else {
                Kind::RedisAlways
            };
            for kind in [Kind::Tenure, Kind::Forwarded, peer] {
                self.need(kind).await?;
                let curve = latency::curve(&self.servers[&kind], mix, self.figure * self.rounds);
                curves.push(curve.with_context(|| format!("{mix} on {kind}"))?);
            }
        }
        Ok(curves)
    }

    /// Starts and fills a server, unless it runs.
    async fn need(&mut self, kind: Kind) -> Result<()> {
        if self.servers.contains_key(&kind) {
            return Ok(());
        }
        let kind = if kind == Kind::Forwarded { Kind::Tenure } else { kind };
        print_progress(&format!("starting {kind}"));
        let (server, forwarded) = self.start(kind, self.channel).await?;
        fill(&server.endpoint, benchmark_keys(KEYS, VALUE_BYTES)).with_context(|| format!("filling {kind}"))?;
        if self.idle.iter().all(|idle| idle.kind != kind) {
            self.watch_idle(&server)?;
        }
        let servers = forwarded.into_iter().filter(|_| kind == Kind::Tenure).chain([server]);
        self.servers.extend(servers.map(|server| (server.kind, server)));
        Ok(())
    }

    /// Starts a server. Returns Tenure also at another node.
    async fn start(&mut self, kind: Kind, channel: Channel) -> Result<(Server, Option<Server>)> {
        let (server, forwarded) = if matches!(kind, Kind::Tenure | Kind::Distant) {
            let [server, forwarded] = platform::start(self.binary, kind, channel, self.within, false).await?;
            (server, Some(forwarded))
        } else {
            let shape = Shape {
                kind,
                channel,
                in_cluster_mode: false,
            };
            (self.peers.start(shape, self.within).await?, None)
        };
        self.ours.extend(server.processes.iter().map(|member| member.pid));
        Ok((server, forwarded))
    }

    fn watch_idle(&mut self, server: &Server) -> Result<()> {
        let before = cpu_of(&server.processes)?;
        std::thread::sleep(IDLE);
        let used = used_since(&before, &server.processes)?;
        let scheduling = server
            .processes
            .iter()
            .map(|member| Ok((member.name.clone(), scheduling(member.pid)?)));
        self.idle.push(Idle {
            kind: server.kind,
            cpu: used.iter().map(|(_, cpu)| cpu.seconds()).sum::<f64>() / IDLE.as_secs_f64(),
            scheduling: scheduling.collect::<Result<_>>()?,
        });
        Ok(())
    }

    async fn throttled(&mut self, calls: u64) -> Result<Vec<Throttled>> {
        print_progress("CL.THROTTLE, and the same in Lua");
        let [tenure, _] = platform::start(self.binary, Kind::Tenure, self.channel, self.within, true).await?;
        self.ours.extend(tenure.processes.iter().map(|member| member.pid));
        let (other, _) = self.start(self.peers.in_memory(), self.channel).await?;
        throttle::compare(&tenure, &other, self.rounds, calls)
    }

    async fn three_copies(&mut self) -> Result<Vec<ThreeCopies>> {
        print_progress("SET and WAITAOF on three copies");
        let (tenure, _) = self.start(Kind::Tenure, Channel::Plain).await?;
        let (valkey, _) = self.start(Kind::ValkeyThreeCopies, Channel::Plain).await?;
        three_copies::compare(&tenure, &valkey, self.rounds, self.figure)
    }
}

fn rounds(load: Load, servers: &[&Server], rounds: u32, figure: Duration) -> Result<Vec<Sample>> {
    print_progress(&format!("{load}"));
    let (mut sized, mut samples) = (Vec::new(), Vec::new());
    for server in servers {
        let requests = load.requests_for(&server.endpoint, figure);
        sized.push((*server, requests.with_context(|| format!("{load} on {}", server.kind))?));
    }
    for round in 0..rounds {
        for (server, requests) in &sized {
            let sample = measure(server, load, round, *requests);
            samples.push(sample.with_context(|| format!("{load} on {}", server.kind))?);
        }
        sized.reverse();
    }
    Ok(samples)
}

/// Runs a load on a server and measures both.
pub(crate) fn measure(server: &Server, load: Load, round: u32, requests: u64) -> Result<Sample> {
    let (before, load_before) = (cpu_of(&server.processes)?, Cpu::of_ended_children()?);
    let seen = load.run(&server.endpoint, requests)?;
    Ok(Sample {
        kind: server.kind,
        load,
        round,
        seen,
        server_cpu: used_since(&before, &server.processes)?,
        load_cpu: Cpu::of_ended_children()?.since(load_before),
    })
}

fn cpu_of(processes: &[Member]) -> Result<Vec<Cpu>> {
    processes.iter().map(|member| Cpu::with_children(member.pid)).collect()
}

fn used_since(before: &[Cpu], processes: &[Member]) -> Result<Vec<(String, Cpu)>> {
    let used =
        |(member, before): (&Member, &Cpu)| Ok((member.name.clone(), Cpu::with_children(member.pid)?.since(*before)));
    processes.iter().zip(before).map(used).collect()
}

/// Prints progress to stderr. Ignores errors, because stderr may be closed. stdout is reserved for the results.
pub(crate) fn print_progress(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}
