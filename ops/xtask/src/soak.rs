//! `cargo xtask soak`: long test runs, for example at night. `verify` runs short versions of the same tests.
//! Each run uses new seeds. A failure does not stop the following tests, and is printed with the command that repeats
//! it. The programs define the tests and write the reports.

use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::Args;

use crate::command::{self, cargo};
use crate::repo::Repo;

/// Amount of work. The defaults take about four hours on two cores.
#[derive(Args)]
pub(crate) struct Options {
    /// Number of seeds of the log simulation.
    #[arg(long, value_name = "NUMBER", default_value_t = 5000)]
    seeds: u64,
    /// Duration in minutes for which histories of clients are recorded while faults are injected into real processes.
    #[arg(long, value_name = "NUMBER", default_value_t = 60)]
    minutes: u32,
    /// Duration in minutes for which random commands are compared with redis-server.
    #[arg(long, value_name = "NUMBER", default_value_t = 60)]
    fuzz_minutes: u32,
    /// Number of random sequences that are replayed on a replica and from a snapshot.
    #[arg(long, value_name = "NUMBER", default_value_t = 100_000)]
    replays: u64,
}

/// Runs the programs one after another. The exit code is 1 if one of them fails.
pub(crate) fn run(repo: &Repo, options: &Options) -> Result<ExitCode> {
    let Options {
        seeds,
        minutes,
        fuzz_minutes,
        replays,
    } = options;
    // Use the time in seconds as the first seed. Runs on different nights then use different seeds.
    let from = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    command::run(cargo(
        repo,
        "build --release --locked -p tenure -p tenure-log-model -p tenure-log-sim -p tenure-evidence",
    ))?;
    let runs = [
        "-p tenure-log-model".to_owned(),
        format!("-p tenure-log-sim -- --from {from} --seeds {seeds}"),
        format!("-p tenure-evidence -- histories --minutes {minutes}"),
    ];
    let run = |arguments: &String| command::run(cargo(repo, &format!("run --release --locked {arguments}")));
    let tests = [
        (
            "-p tenure --test all random_commands",
            "TENURE_MINUTES",
            fuzz_minutes.to_string(),
        ),
        ("-p tenure --test all random_code", "TENURE_SEEDS", "2000".to_owned()),
        ("-p tenure-server --lib replay::", "TENURE_SEEDS", replays.to_string()),
        ("-p tenure-server --lib ceiling::", "TENURE_SEEDS", replays.to_string()),
    ];
    let test = |(arguments, variable, length): &(&str, &str, String)| {
        let mut test = cargo(repo, &format!("test --release --locked {arguments} -- --nocapture"));
        test.env("TENURE_SEED", from.to_string()).env(variable, length);
        command::run(test)
    };
    let outcomes: Vec<_> = runs.iter().map(run).chain(tests.iter().map(test)).collect();
    let failed: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).collect();
    for error in &failed {
        println!("failed: {error:#}");
    }
    println!(
        "soak: {} passed, {} failed",
        outcomes.len() - failed.len(),
        failed.len()
    );
    Ok(if failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
