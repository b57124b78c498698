//! Saved results, in files next to the measured binary. An interrupted measurement continues from them, and one report
//! covers the results of several commands.
//! Entries that were only partly written are ignored. Each build of the binary has its own folder.
//!
//! ```text
//! <folder of the binary>/evidence/<when it was built>/unplanned-fast.jsonl, …, commands.txt
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::clusters::Clusters;
use crate::comparison::Comparison;
use crate::origin::Origin;
use crate::responses::Counts;
use crate::scenario::{Profile, Scenario, View};

/// Folder of the published reports.
const REPORTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/design/evidence");

/// Folder with the results of one binary.
#[derive(Debug)]
pub(crate) struct Results {
    folder: PathBuf,
    /// Command line arguments of this program.
    command: String,
    /// Whether the folder belongs to this run alone.
    is_apart: bool,
}

/// Line of a results file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Entry {
    Run(Run),
    Round(Round),
    Comparison(Comparison),
    Recovery(Recovery),
    Clusters(Clusters),
    Seeds(Seeds),
    /// A measurement failed. Contains the reason.
    Mishap(String),
}

/// Entries of a results file, by kind.
#[derive(Default)]
struct Entries {
    runs: Vec<Run>,
    rounds: Vec<Round>,
    comparisons: Vec<Comparison>,
    recoveries: Vec<Recovery>,
    clusters: Vec<Clusters>,
    seeds: Vec<Seeds>,
    mishaps: Vec<String>,
}

/// Result of one failover, including the checks after the repair.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// Waiting time by type of client, at most the timeout. A failover with that value may not have completed.
    pub(crate) figures: BTreeMap<View, Duration>,
    pub(crate) counts: Counts,
    /// Number of acknowledged writes that were missing afterwards.
    pub(crate) lost: usize,
    /// Whether the shard kept its epoch, and its owner always served it.
    pub(crate) lease_kept: bool,
    /// Version of redis-py, if it was used.
    pub(crate) redis_py: Option<String>,
    /// Load average of the last minute.
    pub(crate) load_average: f64,
    /// Failures of the platform after the fault.
    pub(crate) failures: Vec<String>,
}

/// Result of one minute of histories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Round {
    /// Seed of the faults.
    pub(crate) seed: u64,
    /// Number of injections of each fault.
    pub(crate) faults: BTreeMap<String, u64>,
    pub(crate) operations: usize,
    /// Operations with an unknown outcome.
    pub(crate) unknown: usize,
    /// Number of keys. Each has its own history.
    pub(crate) histories: usize,
    /// Histories that are not linearizable.
    pub(crate) illegal: Vec<String>,
    /// Acknowledged elements that don't occur exactly once in the final list.
    pub(crate) lost: Vec<String>,
    /// Histories whose check timed out, so they prove nothing.
    pub(crate) undecided: Vec<String>,
    /// Replies that no node may give, and failures of the platform after a fault.
    pub(crate) failures: Vec<String>,
}

/// Result of one restart of a killed log node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recovery {
    /// Size of the log, in GB.
    pub(crate) gigabytes: u32,
    /// Total size of the files that the node had to read.
    pub(crate) bytes: u64,
    /// Bytes that the node read from the disk until it served. The rest was in the page cache.
    pub(crate) disk_bytes: u64,
    /// Time in which a program reads the same files without processing them.
    pub(crate) disk: Duration,
    /// Time from the start of the node until its port answered.
    pub(crate) serves: Duration,
    /// Time until there was a leader that needed the node's vote.
    pub(crate) votes: Duration,
    /// Time until the node had a record that was written after that.
    pub(crate) follows: Duration,
}

/// Results of several seeds of the log simulation, as printed by `tenure-log-sim`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seeds {
    /// Number of seeds.
    pub(crate) seeds: u64,
    /// Seeds with violations.
    pub(crate) failed: Vec<u64>,
    /// Seeds that timed out or were killed.
    pub(crate) unfinished: Vec<u64>,
    /// Number of violations.
    pub(crate) violations: u64,
    /// Acknowledged records.
    pub(crate) acknowledged: u64,
    /// Acknowledged records that were looked up on every voter at the end.
    pub(crate) looked_for: u64,
    /// Acknowledged records that were trimmed by then, and compared with what a reader got earlier.
    pub(crate) read_before: u64,
    /// Number of injections of each fault.
    pub(crate) harms: BTreeMap<String, u64>,
}

impl Results {
    /// Opens the results of this binary. `command` contains the command line arguments of this program.
    /// With a name in `apart`, they are separate from all other results.
    pub(crate) fn kept_beside(binary: &Path, origin: &Origin, apart: Option<&str>, command: String) -> Result<Self> {
        let name = apart.map_or_else(|| origin.built_at.to_string(), str::to_owned);
        let folder = binary.with_file_name("evidence").join(name);
        fs::create_dir_all(&folder).with_context(|| format!("could not create {}", folder.display()))?;
        Ok(Self {
            folder,
            command,
            is_apart: apart.is_some(),
        })
    }

    /// Returns the folder for the report: that of the documentation, unless the results are kept apart.
    pub(crate) fn report_folder(&self) -> &Path {
        if self.is_apart {
            &self.folder
        } else {
            Path::new(REPORTS)
        }
    }

    /// Returns the folder of the results, which also contains temporary files.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the measured failovers.
    pub(crate) fn runs(&self, scenario: Scenario, profile: Profile) -> Result<Vec<Run>> {
        Ok(self.entries(scenario, profile)?.runs)
    }

    /// Returns the recorded minutes of histories.
    pub(crate) fn rounds(&self, profile: Profile) -> Result<Vec<Round>> {
        Ok(self.entries(Scenario::Histories, profile)?.rounds)
    }

    /// Returns the measured rounds with neighbours.
    pub(crate) fn comparisons(&self, profile: Profile) -> Result<Vec<Comparison>> {
        Ok(self.entries(Scenario::Neighbours, profile)?.comparisons)
    }

    /// Returns the measured restarts of log nodes.
    pub(crate) fn recoveries(&self, profile: Profile) -> Result<Vec<Recovery>> {
        Ok(self.entries(Scenario::Recovery, profile)?.recoveries)
    }

    /// Returns the measured platforms with many clusters.
    pub(crate) fn clusters(&self, profile: Profile) -> Result<Vec<Clusters>> {
        Ok(self.entries(Scenario::Clusters, profile)?.clusters)
    }

    /// Returns the results of the log simulation.
    pub(crate) fn seeds(&self, profile: Profile) -> Result<Vec<Seeds>> {
        Ok(self.entries(Scenario::Simulation, profile)?.seeds)
    }

    /// Returns the reasons of failed measurements.
    pub(crate) fn mishaps(&self, scenario: Scenario, profile: Profile) -> Result<Vec<String>> {
        Ok(self.entries(scenario, profile)?.mishaps)
    }

    /// Saves a result, and the command that produced it.
    pub(crate) fn append(&self, scenario: Scenario, profile: Profile, entry: &Entry) -> Result<()> {
        if !matches!(entry, Entry::Mishap(_)) && !self.commands()?.contains(&self.command) {
            append_line(&self.commands_file(), &self.command)?;
        }
        append_line(&self.file(scenario, profile), &serde_json::to_string(entry)?)
    }

    /// Returns all commands that produced results.
    pub(crate) fn commands(&self) -> Result<BTreeSet<String>> {
        Ok(lines(&self.commands_file())?.into_iter().collect())
    }

    fn commands_file(&self) -> PathBuf {
        self.folder.join("commands.txt")
    }

    fn entries(&self, scenario: Scenario, profile: Profile) -> Result<Entries> {
        let lines = lines(&self.file(scenario, profile))?;
        let mut entries = Entries::default();
        // The last line is incomplete if this program was killed while it wrote.
        for entry in lines.iter().filter_map(|line| serde_json::from_str(line).ok()) {
            match entry {
                Entry::Run(run) => entries.runs.push(run),
                Entry::Round(round) => entries.rounds.push(round),
                Entry::Comparison(comparison) => entries.comparisons.push(comparison),
                Entry::Recovery(recovery) => entries.recoveries.push(recovery),
                Entry::Clusters(clusters) => entries.clusters.push(clusters),
                Entry::Seeds(seeds) => entries.seeds.push(seeds),
                Entry::Mishap(why) => entries.mishaps.push(why),
            }
        }
        Ok(entries)
    }

    fn file(&self, scenario: Scenario, profile: Profile) -> PathBuf {
        self.folder.join(format!("{scenario}-{profile}.jsonl"))
    }
}

impl Run {
    /// Whether writes were lost, reads were stale, replies were impossible, or the platform did not recover.
    pub(crate) fn is_wrong(&self) -> bool {
        self.lost > 0 || self.counts.stale > 0 || self.counts.impossible > 0 || !self.failures.is_empty()
    }
}

impl Round {
    /// Whether histories were not linearizable, writes were lost, replies were impossible, or the platform did not
    /// recover.
    pub(crate) fn is_wrong(&self) -> bool {
        !self.illegal.is_empty() || !self.lost.is_empty() || !self.failures.is_empty()
    }
}

impl Recovery {
    /// Returns the ratio of the time until the node served to that of reading the files only.
    pub(crate) fn times_disk(&self) -> f64 {
        self.serves.as_secs_f64() / self.disk.as_secs_f64()
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (view, figure) in &self.figures {
            write!(f, "{view} {:.3} s, ", figure.as_secs_f64())?;
        }
        let Counts {
            acknowledged, stale, ..
        } = self.counts;
        write!(f, "{} of {acknowledged} writes lost, {stale} reads stale", self.lost)?;
        self.failures.iter().try_for_each(|failure| write!(f, "; {failure}"))
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "serves after {:.1} s, votes after {:.1} s, follows after {:.1} s; the disk alone needs {:.1} s for the {:.1} GB",
            self.serves.as_secs_f64(),
            self.votes.as_secs_f64(),
            self.follows.as_secs_f64(),
            self.disk.as_secs_f64(),
            self.bytes as f64 / 1e9
        )
    }
}

/// Appends a line. The line break comes first, because the file may end with an incomplete line.
fn append_line(path: &Path, line: &str) -> Result<()> {
    let append = || {
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        file.write_all(format!("\n{line}").as_bytes())
    };
    append().with_context(|| format!("could not write {}", path.display()))
}

/// Returns the lines of a file, or none if it does not exist.
fn lines(path: &Path) -> Result<Vec<String>> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(path).with_context(|| format!("could not read {}", path.display()))?;
    Ok(text
        .lines()
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
pub(crate) mod samples {
    use super::*;

    /// Returns a failover that took this long for all clients.
    pub(crate) fn run(millis: u64) -> Run {
        let figure = Duration::from_millis(millis);
        Run {
            figures: [(View::Ports, figure), (View::RedisRs, figure)].into(),
            counts: Counts {
                acknowledged: 100,
                reads: 50,
                stale: 0,
                lapses: 0,
                impossible: 0,
            },
            lost: 0,
            lease_kept: true,
            redis_py: Some("8.2.1".to_owned()),
            load_average: 1.5,
            failures: Vec::new(),
        }
    }

    /// Returns a recovery that serves after `seconds`. The disk alone needs ten seconds.
    pub(crate) fn recovery(seconds: u64) -> Recovery {
        let serves = Duration::from_secs(seconds);
        Recovery {
            gigabytes: 10,
            bytes: 10_600_000_000,
            disk_bytes: 10_500_000_000,
            disk: Duration::from_secs(10),
            serves,
            votes: serves + Duration::from_millis(300),
            follows: serves + Duration::from_millis(500),
        }
    }

    /// Returns an empty folder of results.
    pub(crate) fn results(folder: &tempfile::TempDir) -> Results {
        Results {
            folder: folder.path().to_owned(),
            command: "planned --runs 50".to_owned(),
            is_apart: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::samples::{results, run};
    use super::*;

    #[test]
    fn results_are_read_back_without_incomplete_lines() {
        let folder = tempfile::tempdir().unwrap();
        let results = results(&folder);
        let (scenario, profile) = (Scenario::Unplanned, Profile::Fast);
        assert!(results.runs(scenario, profile).unwrap().is_empty());
        results.append(scenario, profile, &Entry::Run(run(1700))).unwrap();
        append_line(&results.file(scenario, profile), r#"{"run":{"figu"#).unwrap();
        results
            .append(scenario, profile, &Entry::Mishap("no disk".to_owned()))
            .unwrap();
        results.append(scenario, profile, &Entry::Run(run(1800))).unwrap();
        assert_eq!(results.runs(scenario, profile).unwrap(), [run(1700), run(1800)]);
        assert_eq!(results.mishaps(scenario, profile).unwrap(), ["no disk"]);
        assert!(results.runs(scenario, Profile::Conservative).unwrap().is_empty());
    }

    #[test]
    fn a_command_is_saved_once_and_only_with_results() {
        let folder = tempfile::tempdir().unwrap();
        let results = results(&folder);
        let append = |entry: Entry| results.append(Scenario::Planned, Profile::Fast, &entry).unwrap();
        append(Entry::Mishap("no disk".to_owned()));
        assert!(results.commands().unwrap().is_empty());
        append(Entry::Run(run(100)));
        append(Entry::Run(run(110)));
        let saved = lines(&results.commands_file()).unwrap();
        assert_eq!(saved, ["planned --runs 50"]);
    }
}
