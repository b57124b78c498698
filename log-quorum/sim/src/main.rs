//! `tenure-log-sim`: runs seeds of the simulation, each in a process of its own, because clocks and random numbers are
//! made deterministic per process.
//! A seed that breaks a rule or doesn't finish is printed with the command that repeats it. The last line on stdout is
//! a summary as JSON; messages go to stderr. All processes end if the program that started them ends.

use std::num::NonZeroUsize;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::{Command, ExitCode, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tenure_log_sim::disk::Sabotage;
use tenure_log_sim::figures::{EXIT_TIMED_OUT, Figures};
use tenure_log_sim::plan::{Plan, World};
use tenure_log_sim::world;

/// Runs the log quorum in a simulated world.
#[derive(Parser)]
struct Options {
    /// Run only this seed, in this process.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of seeds to run.
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Run seeds for this many real minutes, instead of a number of them.
    #[arg(long, conflicts_with = "seeds")]
    minutes: Option<u64>,
    /// First seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of seeds to run in parallel. Default: the number of processors.
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// World to simulate, which selects the faults. Default: depends on the seed.
    #[arg(long, value_enum)]
    world: Option<World>,
    /// Guarantee to break on purpose. The run must then fail.
    #[arg(long, value_enum)]
    sabotage: Option<Sabotage>,
    /// Simulated time with faults, in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Time limit for a seed, in real seconds. A seed that exceeds it counts as unfinished, and the run fails.
    #[arg(long, default_value_t = 300)]
    limit: u64,
    /// Print all events.
    #[arg(long)]
    verbose: bool,
}

fn main() -> Result<ExitCode> {
    let options = Options::parse();
    end_with_parent();
    let figures = match options.seed {
        Some(seed) => run_here(seed, &options)?,
        None => run_all(&options)?,
    };
    println!("{}", serde_json::to_string(&figures)?);
    Ok(if figures.all_hold() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn run_here(seed: u64, options: &Options) -> Result<Figures> {
    if options.verbose {
        let to_people = tracing_subscriber::fmt().with_writer(std::io::stderr);
        to_people.with_max_level(tracing::Level::INFO).init();
    }
    end_after(options.limit, seed);
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    let plan = Plan {
        seed,
        world: options.world.unwrap_or_else(|| World::of(seed)),
        chaos_for: Duration::from_secs(options.seconds),
        sabotage: options.sabotage.unwrap_or_default(),
    };
    let report = world::run(&plan)?;
    eprintln!(
        "seed {seed}, {:?}: {} acknowledged of {} records, {} trimmed, {} nodes with group snapshots, {} epochs, {} renewals, {} faults, {} I/O errors, trace {:016x}",
        plan.world,
        report.acknowledged,
        report.records,
        report.trimmed,
        report.purged,
        report.epochs,
        report.renewals,
        report.faults.values().sum::<u64>(),
        report.io_errors,
        report.trace,
    );
    for violation in &report.violations {
        eprintln!("seed {seed}: {violation}");
    }
    Ok(report.figures(seed))
}

/// Ends this process when its parent process has ended. The thread uses no random numbers and no simulated clock, so it
/// doesn't affect the run.
fn end_with_parent() {
    let parent = parent_id();
    thread::spawn(move || {
        while parent_id() == parent {
            thread::sleep(Duration::from_secs(1));
        }
        std::process::exit(1);
    });
}

/// Ends this process after `limit` real seconds. Like the thread above, this doesn't affect the run.
fn end_after(limit: u64, seed: u64) {
    thread::spawn(move || {
        thread::sleep(Duration::from_secs(limit));
        eprintln!("seed {seed} has not finished within {limit} s");
        std::process::exit(EXIT_TIMED_OUT);
    });
}

/// Runs each seed in a child process, several in parallel.
fn run_all(options: &Options) -> Result<Figures> {
    let program = std::env::current_exe().context("could not determine the path of this program")?;
    let processors = || thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let jobs = options.jobs.unwrap_or_else(processors).get();
    let (next, end) = (AtomicU64::new(options.from), options.from.saturating_add(options.seeds));
    // A thread that sleeps, because clocks stand still in this program unless a simulation runs.
    let timer = |minutes| thread::spawn(move || thread::sleep(Duration::from_mins(minutes)));
    let timer = options.minutes.map(timer);
    let is_over = |seed| timer.as_ref().map_or(seed >= end, JoinHandle::is_finished);
    let all = Mutex::new(Figures::default());
    let job = || -> Result<()> {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if is_over(seed) {
                return Ok(());
            }
            let figures = run_apart(&program, seed, options)?;
            all.lock().unwrap_or_else(PoisonError::into_inner).add(figures);
        }
    };
    thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        jobs.into_iter()
            .try_for_each(|job| job.join().expect("a job does not panic"))
    })?;
    let all = all.into_inner().unwrap_or_else(PoisonError::into_inner);
    eprintln!("{all}");
    Ok(all)
}

fn run_apart(program: &Path, seed: u64, options: &Options) -> Result<Figures> {
    let mut child = Command::new(program);
    child.args(options.for_one(seed));
    let Output { status, stdout, stderr } = child.output().context("could not run a seed")?;
    let figures = Figures::of_process(seed, status, &String::from_utf8_lossy(&stdout));
    let mut messages = String::from_utf8_lossy(&stderr).into_owned();
    if !figures.all_hold() {
        let how = if figures.failed.is_empty() {
            "is unfinished"
        } else {
            "failed"
        };
        messages += &format!("seed {seed} {how}; again with: {child:?}\n");
    }
    // Printed at once, so that the output of several seeds isn't mixed.
    eprint!("{messages}");
    Ok(figures)
}

impl Options {
    /// Arguments that run one of these seeds in the same way.
    fn for_one(&self, seed: u64) -> Vec<String> {
        let mut arguments = vec![
            format!("--seed={seed}"),
            format!("--seconds={}", self.seconds),
            format!("--limit={}", self.limit),
        ];
        arguments.extend(self.world.map(|world| format!("--world={}", name(&world))));
        arguments.extend(self.sabotage.map(|sabotage| format!("--sabotage={}", name(&sabotage))));
        arguments.extend(self.verbose.then(|| "--verbose".to_owned()));
        arguments
    }
}

/// Name of a value on the command line.
fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map(|value| value.get_name().to_owned()).unwrap_or_default()
}
