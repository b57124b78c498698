//! Generates the tables of ops/docs/reference/compatibility.md, and checks that the page has them: the commands of a running shard, those of
//! redis-server that it refuses or lacks, and the results of Valkey's tests.
//!
//! `TENURE_WRITE_PAGE=1 cargo test -p tenure --test all compatibility_page` updates the page. With `TENURE_VALKEY_RESULTS`, it first reads
//! a new run of Valkey's tests: see ops/docs/design/testing.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use redis::Connection;
use serde::{Deserialize, Serialize};
use tenure_compat::Reference;

use crate::support::shard::Shards;

/// Maximum number of arguments to try. No refused command needs more.
const ARGUMENTS_MAX: usize = 8;

#[tokio::test]
async fn the_page_has_the_commands_of_a_shard_and_the_results_of_the_tests() {
    let shards = Shards::start_plain(tenure_types::ClusterMode::Cluster).await;
    let (_, address) = shards.addresses()[0];
    let commands = tokio::task::spawn_blocking(move || command_sections(address));
    let sections = commands
        .await
        .unwrap()
        .into_iter()
        .chain([("tests", ValkeyTests::read().section())]);

    let file = in_tree("ops/docs/reference/compatibility.md");
    let committed = fs::read_to_string(&file).unwrap();
    let page = sections.fold(committed.clone(), |page, (name, text)| {
        let marker = format!("<!-- generated: {name} -->\n");
        let (before, rest) = page.split_once(&marker).unwrap();
        let (_, after) = rest.split_once("<!-- end -->").unwrap();
        format!("{before}{marker}\n{text}\n<!-- end -->{after}")
    });
    if std::env::var_os("TENURE_WRITE_PAGE").is_some() {
        return fs::write(&file, page).unwrap();
    }
    assert!(
        page == committed,
        "ops/docs/reference/compatibility.md is out of date\nhint: TENURE_WRITE_PAGE=1 cargo test -p tenure --test all compatibility_page"
    );
}

/// Returns the sections about commands, with their names.
fn command_sections(address: SocketAddr) -> [(&'static str, String); 3] {
    let reference = Reference::start().unwrap();
    let (mut ours, mut theirs) = (connect(address), connect(reference.target().address));
    let there = command_list(&mut ours);
    let mut by_group: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in &there {
        by_group.entry(group(&mut ours, name)).or_default().push(name);
    }
    let others = &command_list(&mut theirs) - &there;
    let (mut refused, mut missing) = (BTreeMap::<String, Vec<&str>>::new(), Vec::new());
    for name in &others {
        match refusal(&mut ours, name) {
            Some(reason) => refused.entry(reason).or_default().push(name),
            None => missing.push(name.as_str()),
        }
    }
    let rows = |by: &BTreeMap<String, Vec<&str>>| {
        by.iter()
            .map(|(key, names)| format!("{key} | {}", quoted(names)))
            .collect()
    };
    [
        ("commands", table("group | commands", rows(&by_group))),
        ("missing", format!("Commands of Redis 7: {}.\n", quoted(&missing))),
        ("refused", table("reason | commands", rows(&refused))),
    ]
}

fn connect(address: SocketAddr) -> Connection {
    let client = redis::Client::open(format!("redis://{address}")).unwrap();
    client.get_connection().unwrap()
}

/// Returns the names of all commands, such as `CONFIG GET`.
fn command_list(connection: &mut Connection) -> BTreeSet<String> {
    let names: Vec<String> = redis::cmd("COMMAND").arg("LIST").query(connection).unwrap();
    names.iter().map(|name| name.replace('|', " ").to_uppercase()).collect()
}

/// Returns the group of a command's first word in `COMMAND DOCS`.
fn group(connection: &mut Connection, name: &str) -> String {
    let request = redis::cmd("COMMAND").arg("DOCS").arg(name.split(' ').next()).clone();
    let (_, mut docs): (String, BTreeMap<String, redis::Value>) = request.query(connection).unwrap();
    redis::from_redis_value(docs.remove("group").unwrap()).unwrap()
}

/// Returns the reason why a command is refused, or `None` if it is unknown.
fn refusal(connection: &mut Connection, name: &str) -> Option<String> {
    let mut errors = (0..=ARGUMENTS_MAX).map(|arguments| {
        let words: Vec<_> = name.split(' ').chain(std::iter::repeat_n("x", arguments)).collect();
        redis::Cmd::new().arg(words).exec(connection).unwrap_err()
    });
    errors.find_map(|error| Some(error.detail()?.split_once("is not for tenants: ")?.1.to_owned()))
}

/// Results of Valkey's own tests on Tenure.
#[derive(Debug, Serialize, Deserialize)]
struct ValkeyTests {
    /// Number of tests that Valkey passes, by unit.
    units: BTreeMap<String, usize>,
    failures: Vec<Failures>,
}

/// Tests that Valkey passes and Tenure doesn't, for one reason.
#[derive(Debug, Serialize, Deserialize)]
struct Failures {
    reason: String,
    /// Names, each after its unit and a colon.
    tests: BTreeSet<String>,
}

/// Status and details of each test, by unit, as the runner of the tests writes them.
type Run = BTreeMap<String, BTreeMap<String, (String, String)>>;

impl ValkeyTests {
    fn read() -> Self {
        let file = in_tree("ops/docs/design/evidence/valkey-tests.json");
        let mut tests: Self = serde_json::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
        if let Some(folder) = std::env::var_os("TENURE_VALKEY_RESULTS").map(PathBuf::from) {
            let run =
                |name| serde_json::from_slice(&fs::read(folder.join(name).join("results.json")).unwrap()).unwrap();
            tests.update(&run("real"), &run("tenure"));
            fs::write(&file, serde_json::to_string_pretty(&tests).unwrap() + "\n").unwrap();
        }
        let is_explained = tests.failures.iter().all(|failures| !failures.reason.is_empty());
        assert!(
            is_explained,
            "tests fail without a reason\nhint: add it in {}",
            file.display()
        );
        tests
    }

    /// Takes the results of a new run. Tests that still fail keep their reasons, and others get an empty one.
    fn update(&mut self, real: &Run, ours: &Run) {
        let mut failed = BTreeSet::new();
        self.units.clear();
        for (unit, tests) in real {
            for (name, _) in tests.iter().filter(|(_, (status, _))| status == "ok") {
                *self.units.entry(unit.clone()).or_default() += 1;
                let result = ours.get(unit).and_then(|tests| tests.get(name));
                if result.is_none_or(|(status, _)| status != "ok") {
                    failed.insert(format!("{unit}: {name}"));
                }
            }
        }
        for failures in &mut self.failures {
            failures.tests.retain(|test| failed.remove(test));
        }
        let reason = String::new();
        self.failures.push(Failures { reason, tests: failed });
        self.failures.retain(|failures| !failures.tests.is_empty());
    }

    fn section(&self) -> String {
        let unit_of = |test: &String| test.split_once(": ").unwrap().0.to_owned();
        let failed: Vec<_> = self
            .failures
            .iter()
            .flat_map(|failures| &failures.tests)
            .map(unit_of)
            .collect();
        let all: usize = self.units.values().sum();
        let (mut complete, mut partial) = (Vec::new(), Vec::new());
        for (unit, count) in &self.units {
            match failed.iter().filter(|other| *other == unit).count() {
                0 => complete.push(format!("`{unit}` ({count})")),
                failures => partial.push(format!("`{unit}` | {} of {count}", count - failures)),
            }
        }
        let reasons = self
            .failures
            .iter()
            .map(|failures| format!("{} | {}", failures.tests.len(), failures.reason));
        format!(
            "**Tenure passes {} of the {all} tests that Valkey passes.**\n\nAll tests of these units pass: {}.\n\n{}\n{}",
            all - failed.len(),
            complete.join(", "),
            table("other units | passed", partial),
            table("tests that fail | reason", reasons.collect()),
        )
    }
}

/// Returns a table of two columns.
fn table(head: &str, rows: Vec<String>) -> String {
    let rows: String = rows.into_iter().map(|row| format!("| {row} |\n")).collect();
    format!("| {head} |\n|---|---|\n{rows}")
}

fn quoted(names: &[&str]) -> String {
    format!("`{}`", names.join("`, `"))
}

fn in_tree(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}
