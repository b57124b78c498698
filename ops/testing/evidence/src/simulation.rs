//! Simulation of the log: runs seeds with `tenure-log-sim` and saves the results.
//! Seeds are numbered from 1 for each build of `tenure`, and saved in batches. A simulation that is older than the last
//! commit is refused. It is a separate program because it replaces the clocks and random numbers of its process.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::origin::Origin;
use crate::results::{Entry, Seeds};
use crate::scenario::{Profile, Scenario};
use crate::{Settings, cargo, print_progress};

/// Number of seeds per batch. After an interruption, the current batch starts again.
const BATCH: u64 = 100;

/// Profile under which the results are saved. The simulation always uses these timers.
const PROFILE: Profile = Profile::Fast;

/// Runs seeds until there are `seeds` results.
pub(crate) async fn run(settings: &Settings, seeds: u64) -> Result<()> {
    let (scenario, results) = (Scenario::Simulation, &settings.results);
    loop {
        let done: u64 = results.seeds(PROFILE)?.iter().map(|batch| batch.seeds).sum();
        if done >= seeds {
            return Ok(());
        }
        print_progress(&format!("{scenario}: {done} of {seeds} seeds are complete"));
        let batch = run_batch(settings, done + 1, BATCH.min(seeds - done)).await?;
        results.append(scenario, PROFILE, &Entry::Seeds(batch))?;
    }
}

async fn run_batch(settings: &Settings, from: u64, seeds: u64) -> Result<Seeds> {
    let program = settings.binary.with_file_name("tenure-log-sim");
    let name = program.display();
    ensure!(
        program.is_file(),
        "{name} does not exist\nhint: {} -p tenure-log-sim",
        cargo("build")
    );
    // `touch` is needed in the hint, because a build without changes does not update the file.
    ensure!(
        !Origin::of(&program)?.is_older,
        "{name} was built before this commit\nhint: touch log-quorum/sim/src/main.rs && {} -p tenure-log-sim",
        cargo("build")
    );
    let mut command = Command::new(&program);
    command
        .args([format!("--from={from}"), format!("--seeds={seeds}")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let child = command.spawn().with_context(|| format!("could not run {name}"))?;
    let output = child.wait_with_output().await?;
    // The results are also printed if seeds failed.
    let stdout = String::from_utf8_lossy(&output.stdout);
    let last = stdout.lines().next_back().unwrap_or_default();
    serde_json::from_str(last).with_context(|| format!("{name} ended with {} and printed no results", output.status))
}
