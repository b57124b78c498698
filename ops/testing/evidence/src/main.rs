//! `tenure-evidence`: starts the real platform, injects faults repeatedly, measures how long clients wait, and checks
//! for lost writes and stale reads.
//! All processes listen on loopback, end with this one and leave no files except the results. Each result is saved at
//! once, so the same command continues where it was interrupted. The exit code is 1 if an acknowledged write was lost,
//! a read was stale, a reply was impossible or the platform did not recover within a minute, 2 if anything could not be
//! measured, and 0 otherwise, even if targets were missed. `tenure` must be built before.
//!
//! ```text
//!   scenario ──▶ failover ──▶ platform     kill, fail over, restart          ┌── ports      clients of each replica
//!       │            └──────▶ ledgers, responses  ◀── writes and reads ──────┼── redis_rs   cluster client
//!       │                                                                    └── redis_py   cluster client in Python
//!       ├──────▶ histories ──▶ platform, clients of lib.rs
//!       ├──────▶ neighbours ──▶ log nodes only: a quiet tenant next to busy ones ──▶ comparison   statistics over all rounds
//!       ├──────▶ recovery ──▶ log nodes only: restart with a large log
//!       ├──────▶ clusters ──▶ a platform of its own: creation, sleep, load, and a restart of a data node
//!       ├──────▶ simulation ──▶ tenure-log-sim
//!       └──────▶ results, saved one by one ──▶ report ──▶ ops/docs/design/evidence/<date>.md
//! ```

mod attempts;
mod cluster_access;
mod clusters;
mod comparison;
mod failover;
mod histories;
mod machine;
mod neighbours;
mod origin;
mod owner;
mod platform;
mod ports;
mod recovery;
mod redis_py;
mod redis_rs;
mod report;
mod responses;
mod results;
mod scenario;
mod shell;
mod simulation;
mod spread;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

use crate::machine::Machine;
use crate::origin::Origin;
use crate::redis_py::Python;
use crate::report::{Head, Report};
use crate::results::Results;
use crate::scenario::{Profile, Scenario, Selection};

/// Measures failovers, recovery and isolation on real processes, and checks for lost writes and stale reads.
#[derive(Debug, Parser)]
#[command(name = "tenure-evidence")]
struct Arguments {
    /// unplanned, planned, log-leader, without-control, histories, neighbours, simulation, or all of these. Or
    /// recovery: see --gigabytes. Or clusters: see --clusters.
    #[arg(value_name = "SCENARIO", value_parser = Selection::parse)]
    what: Selection,
    /// Number of runs of each failover scenario and of neighbours. Existing results of the same binary count.
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    runs: u32,
    /// Minutes of recorded histories. Existing results of the same binary count.
    #[arg(long, value_name = "NUMBER", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    minutes: u32,
    /// Size of the log in GB from which each of three log nodes recovers once. Each of them needs this much space on
    /// the disk.
    #[arg(long, value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    gigabytes: u32,
    /// Number of clusters for the scenario clusters. A hundredth of them are busy.
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    clusters: u32,
    /// Number of seeds of the log simulation. Existing results of the same binary count.
    #[arg(long, value_name = "NUMBER", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    seeds: u64,
    /// Number of log groups for neighbours, at most 16. With more than one, the quiet tenant uses another group than
    /// its neighbours: they share disks and processors, but not the order of entries.
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=16))]
    log_groups: u32,
    /// Timers of log nodes and data nodes.
    #[arg(long, value_enum, default_value_t = Profile::Fast)]
    profile: Profile,
    /// Python interpreter with redis-py 5 or newer. Without redis-py, this client is left out and the report says so.
    #[arg(long, value_name = "FILE", default_value = "python3")]
    python: PathBuf,
    /// Keeps results and report in a folder of this name next to the binary. Other results don't count, and the documentation
    /// stays as it is.
    #[arg(long, value_name = "NAME")]
    apart: Option<String>,
}

/// Settings of all scenarios.
struct Settings {
    /// The binary of `tenure`.
    binary: PathBuf,
    profile: Profile,
    /// `None` if redis-py is not installed.
    python: Option<Python>,
    results: Results,
}

fn main() -> ExitCode {
    run(&Arguments::parse()).unwrap_or_else(|error| {
        print_progress(&format!("error: {error:#}"));
        ExitCode::from(2)
    })
}

fn run(arguments: &Arguments) -> Result<ExitCode> {
    let binary = find_binary()?;
    let origin = Origin::of(&binary)?;
    let command: Vec<_> = std::env::args().skip(1).collect();
    let results = Results::kept_beside(&binary, &origin, arguments.apart.as_deref(), command.join(" "))?;
    let machine = Machine::look(results.folder())?;
    let python = Python::find(&arguments.python);
    if python.is_none() {
        print_progress(&format!(
            "{} has no redis-py: this client is left out",
            arguments.python.display()
        ));
    }
    let head = Head { machine, origin };
    let settings = Settings {
        binary,
        profile: arguments.profile,
        python,
        results,
    };
    // The clients of histories run on this thread. Proxies and all other clients use two threads, so that a busy task
    // does not block them.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let measured = arguments.what.scenarios().iter().try_for_each(|scenario| {
        let measured = runtime.block_on(LocalSet::new().run_until(measure(&settings, *scenario, arguments)));
        // After an error, the report contains what was measured before.
        Report::gather(&settings.results, &head)?.write(settings.results.report_folder())?;
        measured
    });
    conclude(&settings.results, &head, measured)
}

/// Measures a scenario. On SIGINT and SIGTERM, all processes end and temporary files are removed.
async fn measure(settings: &Settings, scenario: Scenario, arguments: &Arguments) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let measuring = async {
        match scenario {
            Scenario::Histories => histories::record(settings, arguments.minutes).await,
            Scenario::Neighbours => neighbours::compare(settings, arguments.runs, arguments.log_groups).await,
            Scenario::Recovery => recovery::measure(settings, arguments.gigabytes).await,
            Scenario::Clusters => clusters::measure(settings, arguments.clusters).await,
            Scenario::Simulation => simulation::run(settings, arguments.seeds).await,
            Scenario::Unplanned | Scenario::Planned | Scenario::LogLeader | Scenario::WithoutControl => {
                failover::measure(settings, scenario, arguments.runs).await
            }
        }
    };
    tokio::select! {
        measured = measuring => return measured,
        pressed = tokio::signal::ctrl_c() => pressed?,
        _ = terminate.recv() => {}
    }
    bail!("interrupted")
}

/// Returns the exit code. Misbehaviour of the platform takes precedence over failed measurements.
fn conclude(results: &Results, head: &Head, measured: Result<()>) -> Result<ExitCode> {
    let report = Report::gather(results, head)?;
    let path = report.write(results.report_folder())?;
    let path = path.display();
    print_progress(&format!("the report is in {path}"));
    if !report.nothing_wrong() {
        if let Err(error) = measured {
            print_progress(&format!("some measurements failed: {error:#}"));
        }
        print_progress(&format!(
            "error: writes were lost, reads were stale, replies were impossible, or the platform did not recover: see {path}"
        ));
        return Ok(ExitCode::from(1));
    }
    measured.with_context(|| {
        format!("some measurements failed; the others are in {path}, and the same command continues from there")
    })?;
    let mishaps = report.mishaps();
    ensure!(
        mishaps == 0,
        "{mishaps} runs could not be measured: see {path}\nhint: to start over, remove {}",
        results.folder().display()
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the cargo command `verb` for the profile with which this program was built.
fn cargo(verb: &str) -> String {
    let own = std::env::current_exe().unwrap_or_default();
    match own.parent() {
        Some(folder) if folder.ends_with("packaged") => format!("cargo {verb} --profile packaged"),
        _ if cfg!(debug_assertions) => format!("cargo {verb}"),
        _ => format!("cargo {verb} --release"),
    }
}

/// Returns the binary to measure, which is in the same folder as this program.
fn find_binary() -> Result<PathBuf> {
    let own = std::env::current_exe().context("could not find this program's own file")?;
    let binary = own.with_file_name("tenure");
    ensure!(
        binary.is_file(),
        "{} does not exist\nhint: {} -p tenure",
        binary.display(),
        cargo("build")
    );
    Ok(binary)
}

/// Prints progress to stderr.
fn print_progress(text: &str) {
    // If stderr is closed, the text is dropped.
    let _ = writeln!(io::stderr(), "{text}");
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_valid() {
        Arguments::command().debug_assert();
    }
}
