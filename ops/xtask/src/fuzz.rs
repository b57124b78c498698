//! `cargo xtask fuzz`: builds the targets of `ops/testing/fuzz` with cargo-fuzz, and runs them one at a time, on one core.
//! Writes only to `fuzz` in the target folder. The corpus stays there, so that a run continues where the last one ended.

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::command::{self, cargo, is_on_path};
use crate::repo::Repo;

/// Folder with one file for each target.
const TARGETS: &str = "ops/testing/fuzz/src/targets/";

/// Limits of one input. A shard is given up after 10 s. The decoders of compressed files take up to 200 MiB.
const LIMITS: [&str; 4] = [
    "-max_len=20000",
    "-timeout=10",
    "-malloc_limit_mb=256",
    "-rss_limit_mb=2048",
];

/// Targets, and the time for them.
#[derive(Args)]
pub(crate) struct Options {
    /// Duration in minutes for each target.
    #[arg(long, value_name = "NUMBER", default_value_t = 10)]
    minutes: u32,
    /// Name of a file in ops/testing/fuzz/src/targets, without `.rs`. Default: all targets.
    target: Option<String>,
}

/// Builds and runs the chosen targets. Fails if one of them has a finding.
pub(crate) fn run(repo: &Repo, options: &Options) -> Result<ExitCode> {
    let mut targets = targets(repo)?;
    if let Some(name) = &options.target {
        let names = targets.join(", ");
        ensure!(
            targets.contains(name),
            "there is no target {name}\nhint: choose one of {names}"
        );
        targets = vec![name.clone()];
    }
    run_each(repo, &targets, Duration::from_mins(options.minutes.into()))?;
    Ok(ExitCode::SUCCESS)
}

/// Builds and runs all targets, which share the time equally. Fails after the last one if any has a finding.
pub(crate) fn run_all(repo: &Repo, total: Duration) -> Result<()> {
    let targets = targets(repo)?;
    run_each(repo, &targets, total / u32::try_from(targets.len())?)
}

/// Builds all targets, and returns the program that contains them. Prints a message and returns `None` if a tool is missing.
pub(crate) fn build(repo: &Repo) -> Result<Option<PathBuf>> {
    for (tool, hint) in [
        ("cargo-fuzz", "cargo install cargo-fuzz --locked"),
        ("clang++", "apt-get install clang libclang-rt-dev"),
    ] {
        if !is_on_path(tool) {
            println!("fuzzing is skipped: {tool} is not on the PATH ({hint})");
            return Ok(None);
        }
    }
    let (folder, platform) = (folder(repo)?, format!("{}-unknown-linux-gnu", std::env::consts::ARCH));
    let mut build = cargo(repo, "fuzz build --fuzz-dir ops/testing/fuzz --features libfuzzer-sys");
    build.args(["--target", &platform, "--target-dir"]).arg(&folder).envs([
        // The stable toolchain contains AddressSanitizer, but not its option. libFuzzer also needs it to limit allocations.
        ("RUSTC_BOOTSTRAP", "1"),
        // Luau is C++, which cargo-fuzz doesn't instrument.
        ("CXX", "clang++"),
        ("LUAU_CXXFLAGS", "-O1 -fsanitize=address,fuzzer-no-link"),
        // Instrumented code takes long to optimize.
        ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1"),
    ]);
    command::run(build)?;
    Ok(Some(folder.join(platform).join("release/fuzzer")))
}

fn run_each(repo: &Repo, targets: &[String], duration: Duration) -> Result<()> {
    let Some(program) = build(repo)? else { return Ok(()) };
    let mut findings = Vec::new();
    for target in targets {
        let folder = folder(repo)?.join(target);
        std::fs::create_dir_all(&folder).with_context(|| format!("could not create {}", folder.display()))?;
        // Not `cargo fuzz run`, which creates folders among the sources.
        let mut fuzzer = Command::new(&program);
        fuzzer.current_dir(&folder).env("TENURE_FUZZ_TARGET", target);
        fuzzer
            .args(["corpus", "-dict=dictionary", "-print_funcs=0"])
            .args(LIMITS);
        // By default, inputs hardly grow beyond the seeds in ten minutes.
        fuzzer.arg("-len_control=5");
        // LeakSanitizer takes counters of mlua for leaks, because it points to their ends. Real leaks reach the limit of memory.
        fuzzer.env("ASAN_OPTIONS", "detect_leaks=0");
        // To libFuzzer, 0 means for ever.
        fuzzer.arg(format!("-max_total_time={}", duration.as_secs().max(1)));
        if command::run(fuzzer).is_err() {
            let (folder, program) = (folder.display(), program.display());
            findings.push(format!(
                "the fuzzer of {target} has failed, and has saved its input in {folder}\n\
                 hint: repeat it in that folder with TENURE_FUZZ_TARGET={target} {program} FILE"
            ));
        }
    }
    ensure!(findings.is_empty(), findings.join("\n"));
    Ok(())
}

fn targets(repo: &Repo) -> Result<Vec<String>> {
    let name = |path: &String| Some(path.strip_prefix(TARGETS)?.strip_suffix(".rs")?.to_owned());
    let targets: Vec<_> = repo.files()?.iter().filter_map(name).collect();
    ensure!(!targets.is_empty(), "there are no targets in {TARGETS}");
    Ok(targets)
}

fn folder(repo: &Repo) -> Result<PathBuf> {
    Ok(repo.target_folder()?.join("fuzz"))
}
