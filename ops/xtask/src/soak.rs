//! `cargo xtask soak`: long test runs within a budget of time, for example at night. `verify` runs short versions of the same tests.
//! Each run uses new seeds. A failure does not stop the following tests, and is printed with the command that repeats
//! it. The programs define the tests and write the reports.

use std::process::{Command, ExitCode};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use clap::Args;

use crate::command::{self, cargo};
use crate::fuzz;
use crate::repo::Repo;

/// Amount of work.
#[derive(Args)]
pub(crate) struct Options {
    /// Time for all tests together, after they are built. Those of fixed length take about 16 minutes on two cores.
    #[arg(long, value_name = "NUMBER", default_value_t = 240, value_parser = clap::value_parser!(u64).range(15..=10_000))]
    minutes: u64,
}

/// Packages with the programs and the tests. Each build names all: with fewer it would choose other features, and compile for minutes.
const PACKAGES: &str = "-p tenure -p tenure-log-model -p tenure-log-sim -p tenure-evidence";

/// Options of the test harness. Each test takes all the time of its part, so all must run at once.
const HARNESS: &str = "--include-ignored --nocapture --test-threads 16";

/// Part of a soak.
#[derive(Clone, Copy)]
enum Part {
    /// Exhaustive search of the protocol.
    Model,
    /// Simulation of the log.
    Simulation,
    /// Histories of clients, while faults are injected into real processes.
    Histories,
    /// Coverage-guided fuzzers.
    Fuzzers,
    /// Tests that match a filter, ignored ones included. Of [`PACKAGES`], unless the arguments begin with another package.
    Test(&'static str),
}

/// All parts, with their shares of the time. A part without a share takes as long as it needs.
const PARTS: [(Part, u32); 18] = [
    (Part::Model, 0),
    (Part::Test("--test all beside_busy_processes"), 0),
    (Part::Test("--test all planned_changes_stay"), 0),
    (Part::Test("--test all follow_twenty_failovers"), 0),
    (Part::Test("--test all a_million_commands"), 0),
    (Part::Test("--test all schemathesis"), 0),
    (Part::Test("--test all five_times_the_cap"), 0),
    (Part::Test("--test all certificates_of_a_minute"), 0),
    (Part::Test("--test all misses_as_many"), 0),
    (Part::Test("--test searches is_needed"), 0),
    (Part::Histories, 5),
    (Part::Simulation, 4),
    (Part::Fuzzers, 4),
    (Part::Test("--test all random_commands"), 4),
    (Part::Test("--test all random_code"), 1),
    (Part::Test("--test all generated_programs"), 1),
    (Part::Test("-p tenure-tenant --lib replay::"), 2),
    (Part::Test("-p tenure-tenant --lib ceiling::"), 1),
];

/// Runs the parts one after another. The exit code is 1 if one of them fails.
pub(crate) fn run(repo: &Repo, options: &Options) -> Result<ExitCode> {
    // Use the time in seconds as the first seed. Runs on different nights then use different seeds.
    let from = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    command::run(cargo(
        repo,
        &format!("build --release --locked {PACKAGES} --bins --test all"),
    ))?;
    for (part, _) in PARTS {
        if let Part::Test(arguments) = part {
            command::run(cargo(repo, &format!("{} --no-run", test_line(arguments))))?;
        }
    }
    fuzz::build(repo)?;
    let end = Instant::now() + Duration::from_mins(options.minutes);
    let mut failed = Vec::new();
    for (index, (part, _)) in PARTS.into_iter().enumerate() {
        let minutes = minutes_of(index, end.saturating_duration_since(Instant::now()));
        failed.extend(part.run(repo, from, minutes).err());
    }
    for error in &failed {
        println!("failed: {error:#}");
    }
    println!("soak: {} passed, {} failed", PARTS.len() - failed.len(), failed.len());
    Ok(if failed.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn test_line(arguments: &str) -> String {
    let packages = if arguments.starts_with("-p ") { "" } else { PACKAGES };
    format!("test --release --locked {packages} {arguments}")
}

/// Returns the share of a part in the time that is left, so that later parts make up for one that was late.
/// Each part gets at least a minute.
fn minutes_of(index: usize, left: Duration) -> u64 {
    let shares = || PARTS.iter().skip(index).map(|(_, share)| *share);
    let time = left * shares().next().unwrap_or(0) / shares().sum::<u32>().max(1);
    let later_parts = shares().skip(1).map(|_| 1).sum();
    let spare = (left.as_secs() / 60).saturating_sub(later_parts);
    (time.as_secs() / 60).min(spare).max(1)
}

impl Part {
    fn run(self, repo: &Repo, from: u64, minutes: u64) -> Result<()> {
        // Not `cargo run`: with a single package it would choose other features, and compile for minutes.
        let run = |line: &str| {
            let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
            let mut program = Command::new(repo.target_folder()?.join("release").join(program));
            program.current_dir(repo.root()).args(arguments.split_whitespace());
            command::run(program)
        };
        match self {
            Self::Model => run("tenure-log-model"),
            Self::Simulation => run(&format!("tenure-log-sim --from {from} --minutes {minutes}")),
            Self::Histories => run(&format!(
                "tenure-evidence histories --minutes {minutes} --apart soak-{from}"
            )),
            Self::Fuzzers => fuzz::run_all(repo, Duration::from_mins(minutes)),
            Self::Test(arguments) => {
                let arguments = format!("{} -- {HARNESS}", test_line(arguments));
                let mut test = cargo(repo, &arguments);
                test.env("TENURE_SEED", from.to_string());
                test.env("TENURE_MINUTES", minutes.to_string());
                command::run(test)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_together_take_the_whole_budget() {
        for budget in [10, 25, 235] {
            let take = |left: u64, index| left - minutes_of(index, Duration::from_mins(left));
            assert_eq!((9..PARTS.len()).fold(budget, take), 0, "{budget} minutes");
        }
    }
}
