//! Runs all tests and reports every failure. Uses cargo-nextest if it is installed (one process per test, configured in
//! `.config/nextest.toml`) and prints the slowest tests, otherwise `cargo test`, which runs the same tests.
//! Writes nothing: `.cargo/config.toml` stops proptest from adding failing cases to the tree.

use std::fs;

use anyhow::Result;

use super::Outcome;
use crate::command::is_on_path;
use crate::packages::Packages;
use crate::repo::Repo;

/// Programs that some tests need.
const PROGRAMS: [&str; 5] = [
    "redis-server",
    "promtool",
    "prometheus-redis-exporter",
    "moto_server",
    "mkfs.ext4",
];

/// Number of slow tests that are printed.
const SLOWEST: usize = 20;

pub(super) fn run(repo: &Repo, packages: &Packages) -> Result<Outcome> {
    for program in PROGRAMS.iter().filter(|program| !is_on_path(program)) {
        println!(
            "{program} is not on the PATH: tests that need it fail or are skipped; on Debian, .ci/run installs it"
        );
    }
    let run = if is_on_path("cargo-nextest") {
        "nextest run {packages} --locked --no-tests pass"
    } else {
        "test {packages} --locked --no-fail-fast"
    };
    // Tests with processes wait for about half of their time, so run two for each core.
    let threads = (2 * std::thread::available_parallelism()?.get()).to_string();
    let environment = [("NEXTEST_TEST_THREADS", &*threads), ("RUST_TEST_THREADS", &*threads)];
    // Absent if no test has run.
    let report = repo.root().join("target/nextest/default/junit.xml");
    let _ = fs::remove_file(&report);
    packages.run(repo, run, &environment)?;
    if let Ok(report) = fs::read_to_string(report) {
        println!("the slowest tests:");
        for (seconds, program, name) in slowest(&report).into_iter().take(SLOWEST) {
            println!("{seconds:6.1} s  {program} {name}");
        }
    }
    Ok(Outcome::Passed)
}

/// Returns seconds, program and name of each test in a JUnit report, the slowest first.
fn slowest(report: &str) -> Vec<(f64, &str, &str)> {
    let tests = report.split("<testcase").skip(1).filter_map(|test| {
        let attribute = |name: &str| test.split_once(&format!(" {name}=\""))?.1.split('"').next();
        Some((
            attribute("time")?.parse().ok()?,
            attribute("classname")?,
            attribute("name")?,
        ))
    });
    let mut tests: Vec<(f64, _, _)> = tests.collect();
    tests.sort_by(|one, other| other.0.total_cmp(&one.0));
    tests
}

#[cfg(test)]
mod report_tests {
    #[test]
    fn the_slowest_test_of_a_report_is_first() {
        let report = r#"<testsuite name="p" time="19"><testcase name="a" classname="p" time="9.0"/>
            <testcase name="b" classname="p" timestamp="2027-01-04T00:00:00Z" time="10.5"></testcase></testsuite>"#;
        assert_eq!(super::slowest(report), [(10.5, "p", "b"), (9.0, "p", "a")]);
    }
}
