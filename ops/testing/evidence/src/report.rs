//! Report in Markdown with all results of one binary.
//! Every figure has its number of runs, the number of failed measurements and its target. Scenarios that were not run
//! are left out. A missing client is mentioned.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use time::OffsetDateTime;

use crate::cargo;
use crate::clusters::Clusters;
use crate::comparison::{Comparison, Cost, Neighbour, Ratio};
use crate::machine::Machine;
use crate::origin::Origin;
use crate::platform::TIMEOUT;
use crate::results::{Recovery, Results, Round, Run, Seeds};
use crate::scenario::{Figure, Profile, Scenario, View};
use crate::spread::Spread;

/// Maximum ratio of a commit's cost next to a neighbour to that next to a burner.
const RATIO_MAX: f64 = 1.1;

/// Part of [`Cost`] that is compared.
struct Compared {
    name: &'static str,
    of: fn(&Cost) -> f64,
    /// Whether the target applies next to this neighbour.
    is_judged: fn(Neighbour) -> bool,
}

/// Compared costs of a commit.
const COSTS: [Compared; 5] = [
    Compared {
        name: "queued in the log node",
        of: |cost| cost.queued,
        // Included in the next cost.
        is_judged: |_| false,
    },
    Compared {
        name: "latency in the log node",
        of: |cost| cost.logged,
        is_judged: |_| true,
    },
    Compared {
        name: "CPU time of the log nodes",
        of: |cost| cost.processor,
        // Next to the writer, nearly all commits are the writer's. They share entries, so a commit costs less than one
        // of a single tenant, whatever the effect on other tenants.
        is_judged: |neighbour| neighbour != Neighbour::Writer,
    },
    Compared {
        name: "median latency for the tenant",
        of: |cost| cost.committed,
        is_judged: |_| true,
    },
    Compared {
        name: "maximum latency for the tenant",
        of: |cost| cost.longest,
        // A single commit out of hundreds. Only shows where to look for problems.
        is_judged: |_| false,
    },
];

/// Data for the head of the report.
#[derive(Debug)]
pub(crate) struct Head {
    pub(crate) machine: Machine,
    pub(crate) origin: Origin,
}

/// Report in Markdown with all results of one binary.
#[derive(Debug)]
pub(crate) struct Report {
    /// Date of the report.
    day: String,
    head: String,
    failovers: Vec<(Scenario, Profile, Vec<Run>)>,
    histories: Vec<(Profile, Vec<Round>)>,
    neighbours: Vec<(Profile, Vec<Comparison>)>,
    recoveries: Vec<(Profile, Vec<Recovery>)>,
    clusters: Vec<(Profile, Clusters)>,
    simulation: Vec<Seeds>,
    /// Reasons of failed measurements.
    mishaps: BTreeMap<(Scenario, Profile), Vec<String>>,
}

impl Report {
    /// Collects all saved results.
    pub(crate) fn gather(results: &Results, head: &Head) -> Result<Self> {
        let mut report = Self {
            day: OffsetDateTime::now_utc().date().to_string(),
            head: head.text(results)?,
            failovers: Vec::new(),
            histories: Vec::new(),
            neighbours: Vec::new(),
            recoveries: Vec::new(),
            clusters: Vec::new(),
            simulation: Vec::new(),
            mishaps: BTreeMap::new(),
        };
        for scenario in Scenario::value_variants() {
            for profile in Profile::value_variants() {
                report.add(results, *scenario, *profile)?;
            }
        }
        Ok(report)
    }

    /// Adds the results of a scenario, even if all its measurements failed.
    fn add(&mut self, results: &Results, scenario: Scenario, profile: Profile) -> Result<()> {
        let mut mishaps = results.mishaps(scenario, profile)?;
        let is_tried = !mishaps.is_empty();
        match scenario {
            Scenario::Histories => {
                let rounds = results.rounds(profile)?;
                if is_tried || !rounds.is_empty() {
                    self.histories.push((profile, rounds));
                }
            }
            Scenario::Neighbours => {
                let comparisons = results.comparisons(profile)?;
                if is_tried || !comparisons.is_empty() {
                    self.neighbours.push((profile, comparisons));
                }
            }
            Scenario::Simulation => {
                let batches = results.seeds(profile)?;
                let unfinished = batches.iter().flat_map(|seeds| &seeds.unfinished);
                let why = |seed: &u64| format!("seed {seed} timed out or was killed: `{}`", rerun_command(*seed));
                mishaps.extend(unfinished.map(why));
                self.simulation.extend(batches);
            }
            Scenario::Clusters => {
                let all = results.clusters(profile)?.into_iter();
                self.clusters.extend(all.map(|clusters| (profile, clusters)));
            }
            Scenario::Recovery => {
                let recoveries = results.recoveries(profile)?;
                if is_tried || !recoveries.is_empty() {
                    self.recoveries.push((profile, recoveries));
                }
            }
            Scenario::Unplanned | Scenario::Planned | Scenario::LogLeader | Scenario::WithoutControl => {
                let runs = results.runs(scenario, profile)?;
                if is_tried || !runs.is_empty() {
                    self.failovers.push((scenario, profile, runs));
                }
            }
        }
        self.mishaps.insert((scenario, profile), mishaps);
        Ok(())
    }

    /// Returns the title, which lists the contents.
    fn title(&self) -> String {
        let parts = [
            ("failovers", self.failovers.is_empty()),
            ("histories", self.histories.is_empty()),
            ("neighbours", self.neighbours.is_empty()),
            ("recovery", self.recoveries.is_empty()),
            ("many clusters", self.clusters.is_empty()),
            ("simulation", self.simulation.is_empty()),
        ];
        let present = parts.iter().filter(|(_, is_empty)| !is_empty);
        let names: Vec<_> = present.map(|(name, _)| *name).collect();
        format!("{}: {}", self.day, names.join(", "))
    }

    /// Lists the versions of client libraries in all results.
    fn clients(&self) -> String {
        let runs = self.failovers.iter().flat_map(|(.., runs)| runs);
        let versions: BTreeSet<_> = runs.filter_map(|run| run.redis_py.as_deref()).collect();
        if versions.is_empty() {
            return "redis-rs as in Cargo.lock, no redis-py".to_owned();
        }
        let versions: Vec<_> = versions.into_iter().collect();
        format!("redis-rs as in Cargo.lock, redis-py {}", versions.join(", "))
    }

    /// Returns the number of failed measurements.
    pub(crate) fn mishaps(&self) -> usize {
        self.mishaps.values().map(Vec::len).sum()
    }

    fn mishaps_of(&self, scenario: Scenario, profile: Profile) -> usize {
        self.mishaps.get(&(scenario, profile)).map_or(0, Vec::len)
    }

    /// Whether nothing was lost, stale or impossible and the platform always recovered, in all results.
    pub(crate) fn nothing_wrong(&self) -> bool {
        let runs = self.failovers.iter().flat_map(|(.., runs)| runs);
        let rounds = self.histories.iter().flat_map(|(_, rounds)| rounds);
        let no_seed_failed = self.simulation.iter().all(|seeds| seeds.failed.is_empty());
        !runs.into_iter().any(Run::is_wrong)
            && !rounds.into_iter().any(Round::is_wrong)
            && no_seed_failed
            && self.clusters.iter().all(|(_, clusters)| clusters.lost == 0)
    }

    /// Writes the report to a folder. Replaces an earlier report of the same day.
    pub(crate) fn write(&self, folder: &Path) -> Result<PathBuf> {
        fs::create_dir_all(folder)?;
        let path = folder.canonicalize()?.join(format!("{}.md", self.day));
        fs::write(&path, self.to_string()).with_context(|| format!("could not write {}", path.display()))?;
        Ok(path)
    }

    fn write_waiting_times(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Waiting times of clients\n")?;
        writeln!(
            f,
            "In milliseconds. Targets apply to the maximum with the fast profile. A failover that took longer than {} s counts as that long.\n",
            TIMEOUT.as_secs()
        )?;
        writeln!(
            f,
            "| scenario | profile | client | runs | not measured | median | 90th percentile | maximum | target | |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|---|---|")?;
        for (scenario, profile, runs) in &self.failovers {
            let mishaps = self.mishaps_of(*scenario, *profile);
            for view in [View::Ports, View::RedisRs, View::RedisPy] {
                let figures: Vec<_> = runs.iter().filter_map(|run| run.figures.get(&view).copied()).collect();
                let target = scenario.target(*profile);
                let Some(spread) = Spread::of(figures.clone()) else {
                    let none = if runs.is_empty() { "0" } else { "skipped: no redis-py" };
                    writeln!(
                        f,
                        "| {} | {profile} | {view} | {none} | {mishaps} | | | | | |",
                        measured_time(*scenario)
                    )?;
                    continue;
                };
                let wanted = target.map_or_else(String::new, |target| format!("≤ {}", target.as_millis()));
                writeln!(
                    f,
                    "| {} | {profile} | {view} | {} | {mishaps} | {spread} | {wanted} | {} |",
                    measured_time(*scenario),
                    figures.len(),
                    verdict(&figures, target)
                )?;
            }
        }
        writeln!(f)
    }

    fn write_losses(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Lost writes and stale reads\n")?;
        writeln!(
            f,
            "All acknowledged writes were looked up after each run, when the nodes were repaired and all replicas \
             followed. A read is stale if it does not show a write that was acknowledged before the read was sent. A \
             reply is impossible if it does not match the request.\n"
        )?;
        writeln!(
            f,
            "| scenario | profile | acknowledged writes | lost | reads | stale | impossible replies | leases lost | load average |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|---|")?;
        for (scenario, profile, runs) in self.failovers.iter().filter(|(.., runs)| !runs.is_empty()) {
            let sum = |count: fn(&Run) -> u64| runs.iter().map(count).sum::<u64>();
            let loads = || runs.iter().map(|run| run.load_average);
            let leases = match scenario {
                Scenario::LogLeader => runs.iter().filter(|run| !run.lease_kept).count().to_string(),
                Scenario::Unplanned
                | Scenario::Planned
                | Scenario::WithoutControl
                | Scenario::Histories
                | Scenario::Neighbours
                | Scenario::Recovery
                | Scenario::Clusters
                | Scenario::Simulation => String::new(),
            };
            writeln!(
                f,
                "| {scenario} | {profile} | {} | {} | {} | {} | {} | {leases} | {:.1} to {:.1} |",
                sum(|run| run.counts.acknowledged),
                runs.iter().map(|run| run.lost).sum::<usize>(),
                sum(|run| run.counts.reads),
                sum(|run| run.counts.stale),
                sum(|run| run.counts.impossible),
                loads().fold(f64::INFINITY, f64::min),
                loads().fold(0.0, f64::max)
            )?;
        }
        for (scenario, profile, runs) in &self.failovers {
            for failure in runs.iter().flat_map(|run| &run.failures) {
                writeln!(f, "\n- {scenario}, {profile}: **{}**", first_line(failure))?;
            }
        }
        writeln!(f)
    }

    fn write_histories(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Histories\n")?;
        writeln!(
            f,
            "Clients overwrite registers, swap them (with one command, or with WATCH and MULTI), append to lists, \
             write pairs with MULTI, increment counters, and read. The history of each key was checked for \
             linearizability.\n"
        )?;
        writeln!(
            f,
            "| profile | minutes | not recorded | operations | unknown outcome | histories | not linearizable | writes lost | failures | undecided | \
             faults |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|---|---|---|")?;
        for (profile, rounds) in &self.histories {
            let sum = |count: fn(&Round) -> usize| rounds.iter().map(count).sum::<usize>();
            writeln!(
                f,
                "| {profile} | {} | {} | {} | {} | {} | {} | {} | {} | {} | {} |",
                rounds.len(),
                self.mishaps_of(Scenario::Histories, *profile),
                sum(|round| round.operations),
                sum(|round| round.unknown),
                sum(|round| round.histories),
                sum(|round| round.illegal.len()),
                sum(|round| round.lost.len()),
                sum(|round| round.failures.len()),
                sum(|round| round.undecided.len()),
                faults(rounds).values().sum::<u64>()
            )?;
        }
        writeln!(f, "\n| fault | profile | count |\n|---|---|---|")?;
        for (profile, rounds) in &self.histories {
            for (fault, times) in faults(rounds) {
                writeln!(f, "| {fault} | {profile} | {times} |")?;
            }
        }
        let rounds = self.histories.iter().flat_map(|(_, rounds)| rounds);
        for Round {
            illegal,
            lost,
            failures,
            undecided,
            ..
        } in rounds
        {
            for wrong in [illegal, lost, failures, undecided].into_iter().flatten() {
                writeln!(f, "\n- {}", first_line(wrong))?;
            }
        }
        writeln!(f)
    }
}

impl Report {
    fn write_neighbours(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Isolation between tenants of the log\n")?;
        writeln!(
            f,
            "Microseconds per commit of a quiet tenant, next to a neighbour and next to a burner that uses as much \
             CPU time as the neighbour: medians over the rounds. The ratio of the two is the geometric mean over the \
             rounds, with its 95 % confidence interval by Student's t distribution of the logarithms. The target is \
             a ratio of at most {RATIO_MAX}: it is met if the whole interval is below that, and undecided if only a \
             part is. CPU time is per commit of any tenant, so next to the writer it says nothing about the quiet \
             tenant. With several log groups, the neighbour uses another one than the tenant: they share disks and \
             processors, but not entries.\n"
        )?;
        writeln!(
            f,
            "| neighbour | log groups | profile | rounds | not measured | processors | commits/s | cost | next to burner | next to neighbour | ratio | |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|---|---|---|---|")?;
        for (profile, comparisons) in &self.neighbours {
            let mishaps = self.mishaps_of(Scenario::Neighbours, *profile);
            let logs: BTreeSet<_> = comparisons.iter().map(|comparison| comparison.log_groups).collect();
            let rows = |log_groups| Neighbour::value_variants().iter().map(move |one| (log_groups, one));
            for (log_groups, neighbour) in logs.into_iter().flat_map(rows) {
                let in_log = comparisons.iter().filter(|one| one.log_groups == log_groups);
                let pairs: Vec<_> = in_log.filter_map(|one| one.pairs.get(neighbour)).copied().collect();
                for Compared { name, of, is_judged } in COSTS {
                    let Some(ratio) = Ratio::of(&pairs, of) else { break };
                    let verdict = match ratio.is_at_most(RATIO_MAX) {
                        _ if !is_judged(*neighbour) => "",
                        Some(true) => "met",
                        Some(false) => "**above**",
                        None => "undecided",
                    };
                    writeln!(
                        f,
                        "| {neighbour} | {log_groups} | {profile} | {} | {mishaps} | {:.1} | {:.0} | {name} | {:.0} | {:.0} | {ratio} \
                         | {verdict} |",
                        pairs.len(),
                        median(pairs.iter().map(|pair| pair.processors)),
                        median(pairs.iter().map(|pair| pair.commits)),
                        median(pairs.iter().map(|pair| of(&pair.beside_burner))),
                        median(pairs.iter().map(|pair| of(&pair.beside_neighbour))),
                    )?;
                }
            }
        }
        writeln!(f)
    }
}

impl Report {
    fn write_recoveries(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Recovery of a log node\n")?;
        writeln!(
            f,
            "Times in seconds, medians over the runs, from the restart of a killed log node until it serves (its \
             port answers), votes (a leader is elected that needs its vote) and follows (it has the newest record). \
             \"Disk alone\" is the time in which a program reads the same files without processing them, several at \
             once. The ratio compares the time until the node serves to that. Both should start with none of the \
             files in memory; \"GB from the disk\" is what the node read from the disk until it served.\n"
        )?;
        writeln!(
            f,
            "| log size | profile | runs | not measured | GB of files | GB from the disk | disk alone | serves | votes | follows | ratio |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|---|---|---|")?;
        for (profile, recoveries) in &self.recoveries {
            let mishaps = self.mishaps_of(Scenario::Recovery, *profile);
            let sizes: BTreeSet<_> = recoveries.iter().map(|recovery| recovery.gigabytes).collect();
            for size in sizes {
                let of_size = || recoveries.iter().filter(move |recovery| recovery.gigabytes == size);
                let seconds = |of: fn(&Recovery) -> Duration| median(of_size().map(|one| of(one).as_secs_f64()));
                writeln!(
                    f,
                    "| {size} GB | {profile} | {} | {mishaps} | {:.1} | {:.1} | {:.1} | {:.1} | {:.1} | {:.1} | {:.2} |",
                    of_size().count(),
                    median(of_size().map(|recovery| recovery.bytes as f64 / 1e9)),
                    median(of_size().map(|recovery| recovery.disk_bytes as f64 / 1e9)),
                    seconds(|recovery| recovery.disk),
                    seconds(|recovery| recovery.serves),
                    seconds(|recovery| recovery.votes),
                    seconds(|recovery| recovery.follows),
                    median(of_size().map(Recovery::times_disk)),
                )?;
            }
        }
        writeln!(f)
    }

    fn write_simulation(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "## Simulation of the log\n")?;
        writeln!(
            f,
            "The code of real log nodes with simulated disks, clocks and networks, which a seed controls. After the \
             repair of all faults, acknowledged records were looked up on every voter. For records that were trimmed \
             by then, earlier reads were compared; trimmed records that were never read are not checked. For all \
             other checks, see the [README](../../../log-quorum/sim/README.md).\n"
        )?;
        writeln!(
            f,
            "| seeds | failed | unfinished | violations | acknowledged records | looked up | trimmed and compared | faults |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|---|")?;
        let sum = |count: fn(&Seeds) -> u64| self.simulation.iter().map(count).sum::<u64>();
        let failed: Vec<_> = self.simulation.iter().flat_map(|seeds| &seeds.failed).collect();
        let mut harms = BTreeMap::<&str, u64>::new();
        for (harm, times) in self.simulation.iter().flat_map(|seeds| &seeds.harms) {
            *harms.entry(harm).or_default() += times;
        }
        writeln!(
            f,
            "| {} | {} | {} | {} | {} | {} | {} | {} |",
            sum(|seeds| seeds.seeds),
            failed.len(),
            sum(|seeds| seeds.unfinished.len() as u64),
            sum(|seeds| seeds.violations),
            sum(|seeds| seeds.acknowledged),
            sum(|seeds| seeds.looked_for),
            sum(|seeds| seeds.read_before),
            harms.values().sum::<u64>()
        )?;
        writeln!(f, "\n| fault | count |\n|---|---|")?;
        for (harm, times) in harms {
            writeln!(f, "| {harm} | {times} |")?;
        }
        for seed in failed {
            writeln!(f, "\n- **seed {seed} failed**: `{}`", rerun_command(*seed))?;
        }
        writeln!(f)
    }
}

/// Returns the command that runs a seed of the simulation.
fn rerun_command(seed: u64) -> String {
    format!("{} -p tenure-log-sim -- --seed {seed}", cargo("run"))
}

fn median(figures: impl Iterator<Item = f64>) -> f64 {
    let mut figures: Vec<_> = figures.collect();
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or_default()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# {}\n\n{} Clients: {}.\n\nHow it was measured: [README](README.md).\n",
            self.title(),
            self.head,
            self.clients()
        )?;
        if !self.failovers.is_empty() {
            self.write_waiting_times(f)?;
            self.write_losses(f)?;
        }
        if !self.histories.is_empty() {
            self.write_histories(f)?;
        }
        if !self.neighbours.is_empty() {
            self.write_neighbours(f)?;
        }
        if !self.recoveries.is_empty() {
            self.write_recoveries(f)?;
        }
        for (profile, clusters) in &self.clusters {
            writeln!(f, "## {} clusters, {profile} profile\n\n{clusters}", clusters.count)?;
        }
        if !self.simulation.is_empty() {
            self.write_simulation(f)?;
        }
        if self.mishaps() > 0 {
            writeln!(f, "## Failed measurements\n")?;
        }
        for ((scenario, profile), mishaps) in &self.mishaps {
            for why in mishaps {
                writeln!(f, "- {scenario}, {profile}: {}", first_line(why))?;
            }
        }
        Ok(())
    }
}

impl Head {
    fn text(&self, results: &Results) -> Result<String> {
        let Self { machine, origin } = self;
        let changed = if origin.is_changed {
            ", with uncommitted changes"
        } else {
            ""
        };
        let built = OffsetDateTime::from_unix_timestamp(i64::try_from(origin.built_at)?)?;
        let older = if origin.is_older {
            ", **before this commit**"
        } else {
            ""
        };
        let mut text = format!(
            "Commit {}{changed}. The binary was built on {} at {}{older}.\n\n```sh\n",
            origin.commit,
            built.date(),
            built.time()
        );
        for command in results.commands()? {
            writeln!(text, "{} -p tenure-evidence -- {command}", cargo("run"))?;
        }
        write!(text, "```\n\n{machine}")?;
        Ok(text)
    }
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

/// Returns the name of a scenario with the time that it measures.
fn measured_time(scenario: Scenario) -> String {
    let figure = match scenario.figure() {
        Some(Figure::UntilAcknowledged) => "until a write was acknowledged",
        Some(Figure::LongestGap) => "longest gap between writes",
        None => "",
    };
    format!("{scenario}: {figure}")
}

fn verdict(figures: &[Duration], target: Option<Duration>) -> String {
    let Some(target) = target else {
        return String::new();
    };
    match figures.iter().filter(|figure| **figure > target).count() {
        0 => "met".to_owned(),
        above => format!("**{above} above**"),
    }
}

fn faults(rounds: &[Round]) -> BTreeMap<&str, u64> {
    let mut all = BTreeMap::new();
    for (fault, times) in rounds.iter().flat_map(|round| &round.faults) {
        *all.entry(fault.as_str()).or_default() += times;
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::comparison::samples::comparison;
    use crate::results::Entry;
    use crate::results::samples::{recovery, results, run};

    /// Returns results in the format of `tenure-log-sim`.
    fn seeds() -> Seeds {
        let line = r#"{"seeds":100,"failed":[],"unfinished":[],"violations":0,"acknowledged":9000,"looked_for":300,"read_before":8600,"epochs":700,"renewals":800,"harms":{"kill":30,"quorum-power-cut":4}}"#;
        serde_json::from_str(line).unwrap()
    }

    fn report() -> Report {
        let round = Round {
            seed: 7,
            faults: [("primary: kill -9".to_owned(), 3)].into(),
            operations: 1000,
            unknown: 5,
            histories: 40,
            illegal: Vec::new(),
            lost: Vec::new(),
            undecided: Vec::new(),
            failures: Vec::new(),
        };
        let with_two_groups = Comparison {
            log_groups: 2,
            ..comparison(1.0)
        };
        Report {
            day: "2026-12-18".to_owned(),
            head: "Commit 1.".to_owned(),
            failovers: vec![
                (
                    Scenario::Unplanned,
                    Profile::Fast,
                    vec![run(1700), run(2100), run(1600)],
                ),
                (Scenario::LogLeader, Profile::Conservative, vec![run(900)]),
            ],
            histories: vec![(Profile::Fast, vec![round.clone(), round])],
            neighbours: vec![(
                Profile::Fast,
                vec![comparison(1.0), comparison(1.2), comparison(1.2), with_two_groups],
            )],
            recoveries: vec![(Profile::Fast, vec![recovery(11), recovery(14), recovery(12)])],
            clusters: Vec::new(),
            simulation: vec![seeds(), seeds()],
            mishaps: [(
                (Scenario::Unplanned, Profile::Fast),
                vec!["no disk\nand more".to_owned()],
            )]
            .into(),
        }
    }

    #[test]
    fn all_figures_have_targets_and_slow_ones_are_marked() {
        let page = report().to_string();
        for row in [
            "| unplanned: until a write was acknowledged | fast | redis-rs | 3 | 1 | 1700 | 2100 | 2100 | ≤ 2000 | **1 above** |",
            "| log-leader: longest gap between writes | conservative | server side | 1 | 0 | 900 | 900 | 900 |  |  |",
            "| log-leader: longest gap between writes | conservative | redis-py | skipped: no redis-py | 0 | | | | | |",
            "| unplanned | fast | 300 | 0 | 150 | 0 | 0 |  | 1.5 to 1.5 |",
            "| fast | 2 | 0 | 2000 | 10 | 80 | 0 | 0 | 0 | 0 | 6 |",
            "| primary: kill -9 | fast | 6 |",
            "| readers that never read their responses | 1 | fast | 3 | 0 | 1.2 | 5000 | queued in the log node | 20 | 24 | 1.13 (0.87 to 1.47) |  |",
            "| readers that never read their responses | 1 | fast | 3 | 0 | 1.2 | 5000 | latency in the log node | 900 | 1080 | 1.13 (0.87 to 1.47) | undecided |",
            "| a tenant that writes at full speed | 1 | fast | 3 | 0 | 1.2 | 5000 | CPU time of the log nodes | 400 | 480 | 1.13 (0.87 to 1.47) |  |",
            "| a replica that was disconnected for long | 1 | fast | 3 | 0 | 1.2 | 5000 | maximum latency for the tenant | 9000 | 10800 | 1.13 (0.87 to 1.47) |  |",
            "| a tenant that writes at full speed | 2 | fast | 1 | 0 | 1.2 | 5000 | median latency for the tenant | 2000 | 2000 | 1.00 (0.00 to inf) | undecided |",
            "| 200 | 0 | 0 | 0 | 18000 | 600 | 17200 | 68 |",
            "| 10 GB | fast | 3 | 0 | 10.6 | 10.5 | 10.0 | 12.0 | 12.3 | 12.5 | 1.20 |",
            "| quorum-power-cut | 8 |",
            "- unplanned, fast: no disk",
        ] {
            assert!(page.lines().any(|line| line == row), "{row} is not in\n{page}");
        }
    }

    #[test]
    fn the_head_lists_the_contents_of_all_results() {
        let mut report = report();
        report.simulation.clear();
        // A run with a Python that has no redis-py.
        report.failovers[1].2[0].redis_py = None;
        let page = report.to_string();
        let head = "# 2026-12-18: failovers, histories, neighbours, recovery\n\n\
                    Commit 1. Clients: redis-rs as in Cargo.lock, redis-py 8.2.1.\n\n";
        assert!(page.starts_with(head), "{page}");
        report.failovers.clear();
        let page = report.to_string();
        assert!(page.contains(", no redis-py."), "{page}");
    }

    #[test]
    fn an_incomplete_failover_misses_its_target_and_is_a_failure() {
        let mut report = report();
        let run = &mut report.failovers[0].2[0];
        run.figures.insert(View::RedisRs, TIMEOUT);
        run.failures.push("nobody took over\nand more".to_owned());
        let page = report.to_string();
        for end in [
            "| redis-rs | 3 | 1 | 2100 | > 60 s | > 60 s | ≤ 2000 | **2 above** |",
            "- unplanned, fast: **nobody took over**",
        ] {
            assert!(page.lines().any(|line| line.ends_with(end)), "{end} is not in\n{page}");
        }
        assert!(!report.nothing_wrong());
    }

    #[test]
    fn scenarios_whose_measurements_all_failed_are_in_the_report() {
        let folder = tempfile::tempdir().unwrap();
        let results = results(&folder);
        let mut report = report();
        report.failovers.clear();
        let mishap = Entry::Mishap("no disk".to_owned());
        results.append(Scenario::Planned, Profile::Fast, &mishap).unwrap();
        report.add(&results, Scenario::Planned, Profile::Fast).unwrap();
        let row = "| planned: longest gap between writes | fast | server side | 0 | 1 | | | | | |";
        let page = report.to_string();
        assert!(page.lines().any(|line| line == row), "{row} is not in\n{page}");
        assert_eq!(report.mishaps(), 2);
    }

    #[test]
    fn a_seed_that_timed_out_is_not_measured_and_no_failure() {
        let folder = tempfile::tempdir().unwrap();
        let results = results(&folder);
        let batch = Seeds {
            unfinished: vec![17],
            ..seeds()
        };
        let (scenario, profile) = (Scenario::Simulation, Profile::Fast);
        results.append(scenario, profile, &Entry::Seeds(batch)).unwrap();
        let mut report = report();
        report.add(&results, scenario, profile).unwrap();
        assert!(report.nothing_wrong());
        assert_eq!(report.mishaps(), 2);
        let page = report.to_string();
        assert!(page.contains("- simulation, fast: seed 17 timed out"), "{page}");
    }

    #[test]
    fn only_lost_stale_or_impossible_results_are_failures() {
        let mut slow = report();
        assert!(slow.nothing_wrong());
        slow.histories[0].1[1].undecided.push("too long".to_owned());
        assert!(slow.nothing_wrong());
        let mut lost = report();
        lost.failovers[0].2[1].lost = 1;
        let mut stale = report();
        stale.failovers[1].2[0].counts.stale = 1;
        let mut illegal = report();
        illegal.histories[0].1[0].illegal.push("register-1".to_owned());
        let mut impossible = report();
        impossible.histories[0].1[0].failures.push("a torn list".to_owned());
        let mut simulated = report();
        simulated.simulation[1].failed.push(17);
        for report in [lost, stale, illegal, impossible, simulated] {
            assert!(!report.nothing_wrong());
        }
    }
}
