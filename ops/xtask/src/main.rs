//! `cargo xtask`: development tasks of this repository. Runs on any machine with a Rust toolchain.
//! `verify`, `mutate`, `fuzz`, `book` and `dist` write only to the target folder, and `soak` also writes a report to `ops/docs/design/evidence`.
//! `fix` makes only automatic corrections. `gen`, `pictures` and `release` write only generated files.
//! The map, the allowed edges and the rules of pure packages are read from `ARCHITECTURE.md`.

mod architecture;
mod book;
mod changed;
mod checks;
mod command;
mod dist;
mod finding;
mod fix;
mod fuzz;
mod generate;
mod markdown;
mod mutate;
mod packages;
mod pictures;
mod release;
mod repo;
mod soak;
mod tokens;
mod tree;
mod verify;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(
    name = "cargo xtask",
    bin_name = "cargo xtask",
    about = "Development tasks of this repository.",
    disable_help_subcommand = true
)]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run all checks. Writes only to the target folder. The exit code is 1 if a check fails.
    Verify(verify::Options),
    /// Apply automatic corrections: formatting and machine-applicable clippy suggestions.
    Fix,
    /// Remove safety rules from a copy of the code, one at a time, and check that a test fails. Takes minutes per rule.
    Mutate(mutate::Options),
    /// Run long tests: all scopes of the model, thousands of simulated seeds, and an hour of fault injection on real
    /// processes.
    Soak(soak::Options),
    /// Run coverage-guided fuzzers on everything that reads a stranger's bytes. Needs cargo-fuzz and clang.
    Fuzz(fuzz::Options),
    /// Generate Rust code from the `.proto` files, and the references of the configuration and the REST API. Commit the result.
    Gen,
    /// Build the book as HTML, in target/book. Needs mdBook.
    Book,
    /// Make the pictures of the console and of the dashboards again, from a release build under load. Takes 7 minutes after the build.
    Pictures,
    /// Make the Debian package, the tarball, the image and the chart, with checksums, in target/dist.
    Dist(dist::Options),
    /// Install on machines, with compose and in Kubernetes, and break them under load. Needs root, and takes 40 minutes after the builds.
    DeployTest(dist::TestOptions),
    /// Keep the interfaces and the files of this version as test data. Needs PostgreSQL. Commit the result.
    Release,
}

fn main() -> anyhow::Result<ExitCode> {
    let repo = repo::Repo::open()?;
    match Cli::parse().task {
        Task::Verify(options) => verify::run(&repo, &options),
        Task::Fix => fix::run(&repo).map(|()| ExitCode::SUCCESS),
        Task::Mutate(options) => mutate::run(&repo, &options),
        Task::Soak(options) => soak::run(&repo, &options),
        Task::Fuzz(options) => fuzz::run(&repo, &options),
        Task::Dist(options) => dist::run(&repo, &options).map(|_| ExitCode::SUCCESS),
        Task::DeployTest(options) => dist::test(&repo, &options).map(|()| ExitCode::SUCCESS),
        Task::Release => release::run(&repo).map(|()| ExitCode::SUCCESS),
        Task::Book => {
            println!("{}", book::build(&repo)?.display());
            Ok(ExitCode::SUCCESS)
        }
        Task::Pictures => pictures::run(&repo).map(|()| ExitCode::SUCCESS),
        Task::Gen => generate::run(&repo).map(|()| ExitCode::SUCCESS),
    }
}
