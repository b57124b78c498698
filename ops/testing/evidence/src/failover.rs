//! Measures failovers one after another, and checks that all acknowledged writes exist afterwards.
//! A run starts when all replicas follow, and ends when the fault is repaired and all replicas follow again. Its result
//! is saved before the next one starts. Misbehaviour of the platform after the fault is part of the result, even if it
//! does not recover. A run that could not be measured is saved as such, with the output of all processes, and repeated
//! a few times.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use redis::AsyncCommands;
use tenure_log::Ownership;
use tenure_probe::{Fault, Finding, Ledger, Moment, Pause};
use tenure_types::NodeId;
use time::OffsetDateTime;
use tokio::task::JoinSet;

use crate::attempts::until_complete;
use crate::machine;
use crate::platform::{Network, Platform, TIMEOUT, until};
use crate::responses::Responses;
use crate::results::{Entry, Run};
use crate::scenario::{Figure, Scenario, View};
use crate::{Settings, ports, print_progress, redis_rs};

/// Number of writes for which each type of client must succeed, before the fault and after the failover.
const WRITES_BEFORE: usize = 30;
const WRITES_AFTER: usize = 100;

/// Measures until there are this many runs.
pub(crate) async fn measure(settings: &Settings, scenario: Scenario, runs: u32) -> Result<()> {
    let count = || -> Result<usize> { Ok(settings.results.runs(scenario, settings.profile)?.len()) };
    let some = async |numbers| batch(settings, scenario, numbers).await;
    until_complete(settings, scenario, usize::try_from(runs)?, count, some).await
}

/// Measures several runs on the same platform.
async fn batch(settings: &Settings, scenario: Scenario, numbers: std::ops::Range<usize>) -> Result<()> {
    let mut bench = Bench::start(settings, scenario).await?;
    let of = numbers.end;
    for number in numbers {
        let name = format!("{scenario}-{}-{}", settings.profile, number + 1);
        let run = match bench.run(&name).await {
            Ok(run) => run,
            Err(error) => {
                let folder = settings.results.folder().join("mishaps").join(&name);
                bench.platform.keep_outputs(&folder)?;
                return Err(error.context(format!(
                    "{name}; the output of the processes is in {}",
                    folder.display()
                )));
            }
        };
        settings
            .results
            .append(scenario, settings.profile, &Entry::Run(run.clone()))?;
        print_progress(&format!("{scenario} {}/{of}: {run}", number + 1));
        if !run.failures.is_empty() || run.lost > 0 {
            // The next run needs a new platform. On this one, it would find the same losses again.
            return Ok(());
        }
    }
    Ok(())
}

/// Platform with all types of clients.
struct Bench<'s> {
    settings: &'s Settings,
    scenario: Scenario,
    ledgers: BTreeMap<View, Ledger>,
    responses: Responses,
    /// Running clients. They stop when this is dropped.
    _clients: JoinSet<()>,
    platform: Platform,
}

/// Killed node that has to be restarted.
enum KilledNode {
    Nothing,
    Data(NodeId),
    Log(NodeId),
}

impl<'s> Bench<'s> {
    async fn start(settings: &'s Settings, scenario: Scenario) -> Result<Self> {
        let platform = Platform::start(settings, Network::Direct).await?;
        platform.wait_until_healthy().await?;
        let (mut ledgers, responses) = (BTreeMap::<View, Ledger>::new(), Responses::default());
        let mut ledger = |view| ledgers.entry(view).or_default().clone();
        let (access, mut clients) = (&platform.access, JoinSet::new());
        ports::spawn_clients(&mut clients, access, &ledger(View::Ports), &responses)?;
        clients.spawn(redis_rs::write(
            access.clone(),
            ledger(View::RedisRs),
            responses.clone(),
        ));
        if let Some(python) = &settings.python {
            let (ca_file, ledger) = (platform.ca_file()?, ledger(View::RedisPy));
            python.spawn_client(&mut clients, access, &ca_file, &ledger, responses.clone())?;
        }
        if scenario == Scenario::WithoutControl {
            // Its database is in the same process.
            platform.control.kill(platform.control.id()).await?;
        }
        Ok(Self {
            settings,
            scenario,
            ledgers,
            responses,
            _clients: clients,
            platform,
        })
    }

    /// Measures one failover. Errors before the fault are returned; later ones are part of the result.
    async fn run(&mut self, name: &str) -> Result<Run> {
        self.responses.lock().begin();
        self.wait_for_writes(WRITES_BEFORE).await?;
        let before = self.platform.ownership().await?;
        let outputs = OutputLengths::now(&self.platform);
        let mut failures = Vec::new();

        let fault = Moment::now();
        let killed = self.inject_fault(&before).await?;
        let is_over = noted(&mut failures, self.fail_over(&killed, &before).await).is_some();
        noted(&mut failures, self.wait_for_writes(WRITES_AFTER).await);
        let figures = self.figures(fault, is_over)?;
        let after = noted(&mut failures, self.platform.ownership().await);
        let lease_kept =
            after.is_some_and(|after| after.epoch == before.epoch) && self.responses.lock().counts.lapses == 0;

        // A node that restarts may return outdated data until it follows, so check only after the repair.
        let findings = noted(&mut failures, self.repair(killed).await).unwrap_or_default();
        let (lost, others): (Vec<_>, Vec<_>) = findings.into_iter().partition(|finding| finding.fault == Fault::Lost);
        failures.extend(others.iter().map(Finding::to_string));
        let run = Run {
            figures,
            counts: self.responses.lock().counts,
            lost: lost.len(),
            lease_kept,
            redis_py: self.settings.python.as_ref().map(|python| python.version.clone()),
            load_average: machine::load_average()?,
            failures,
        };
        if run.is_wrong() || self.is_slow(&run) {
            self.save_details(name, &run, fault, &lost, &outputs)?;
        }
        Ok(run)
    }

    /// Injects the fault of the scenario.
    async fn inject_fault(&self, before: &Ownership) -> Result<KilledNode> {
        let platform = &self.platform;
        match self.scenario {
            Scenario::Unplanned | Scenario::WithoutControl => {
                let primary = before.owner.node;
                platform.data.kill(primary).await?;
                Ok(KilledNode::Data(primary))
            }
            Scenario::LogLeader => {
                let leader = platform.log_leader(None).await?;
                platform.log.kill(leader).await?;
                Ok(KilledNode::Log(leader))
            }
            Scenario::Planned
            | Scenario::Histories
            | Scenario::Neighbours
            | Scenario::Recovery
            | Scenario::Clusters
            | Scenario::Simulation => Ok(KilledNode::Nothing),
        }
    }

    /// Waits until another node has taken over.
    async fn fail_over(&self, killed: &KilledNode, before: &Ownership) -> Result<()> {
        match killed {
            KilledNode::Nothing => self.platform.fail_over().await,
            KilledNode::Data(_) => self.platform.wait_for_next_epoch(before).await,
            KilledNode::Log(leader) => self.platform.log_leader(Some(*leader)).await.map(|_| ()),
        }
    }

    /// Returns the waiting time of each type of client. A failover that did not complete counts as the whole timeout
    /// for all clients.
    fn figures(&self, fault: Moment, is_over: bool) -> Result<BTreeMap<View, Duration>> {
        let figure = self.scenario.figure().context("a failover has a figure")?;
        let waited = |(&view, ledger): (&View, &Ledger)| {
            // A pause that has not ended lasts until now.
            let acknowledged = [ledger.times(), vec![Moment::now()]].concat();
            let pause =
                Pause::longest(acknowledged, fault).with_context(|| format!("{view} has no acknowledged writes"))?;
            let waited = match figure {
                Figure::UntilAcknowledged | Figure::LongestGap if !is_over => TIMEOUT,
                Figure::UntilAcknowledged => pause.length_after(fault),
                Figure::LongestGap => pause.length(),
            };
            Ok((view, waited.min(TIMEOUT)))
        };
        self.ledgers.iter().map(waited).collect()
    }

    /// Restarts the killed node and waits until all replicas follow. Then checks all writes.
    async fn repair(&mut self, killed: KilledNode) -> Result<Vec<Finding>> {
        match killed {
            KilledNode::Nothing => {}
            KilledNode::Data(node) => self.platform.data.restart(node).await?,
            KilledNode::Log(node) => self.platform.restart_log(node).await?,
        }
        self.platform.wait_until_healthy().await?;
        self.check_writes().await
    }

    fn is_slow(&self, run: &Run) -> bool {
        let target = self.scenario.target(self.settings.profile);
        target.is_some_and(|target| run.figures.values().any(|figure| *figure > target))
    }

    /// Saves the responses to all clients and the output of all processes since the fault.
    fn save_details(
        &self,
        name: &str,
        run: &Run,
        fault: Moment,
        lost: &[Finding],
        outputs: &OutputLengths,
    ) -> Result<()> {
        let path = self.settings.results.folder().join("slow").join(format!("{name}.txt"));
        let at = OffsetDateTime::now_utc() - Moment::now().since(fault);
        let mut details = format!("{name}: {run}\nfault at {at}\nlost: {lost:?}\n\n== responses at the ports\n");
        for change in self.responses.lock().changes.iter().filter(|change| change.at > fault) {
            let after = change.at.since(fault).as_secs_f64();
            writeln!(
                details,
                "{after:.3} s after the fault  {}: {}",
                change.client, change.response
            )?;
        }
        details.push_str(&outputs.since(&self.platform)?);
        fs::create_dir_all(path.parent().context("the file has no folder")?)?;
        fs::write(&path, details)?;
        print_progress(&format!("the output of the processes is in {}", path.display()));
        Ok(())
    }

    /// Waits until each type of client has `more` additional acknowledged writes.
    async fn wait_for_writes(&self, more: usize) -> Result<()> {
        let acknowledged = || self.ledgers.values().map(Ledger::acknowledged);
        let before = Vec::from_iter(acknowledged());
        let is_enough = || acknowledged().zip(&before).all(|(now, before)| now >= before + more);
        until("all clients write", async || is_enough().then_some(())).await
    }

    /// Reads all strings that were written on this platform, and compares them with the ledgers.
    async fn check_writes(&self) -> Result<Vec<Finding>> {
        let access = &self.platform.access;
        let mut client = until("a client connects to the cluster", async || access.cluster().await.ok()).await?;
        let mut read = async |key: &str| until("a string is read", async || client.get(key).await.ok()).await;
        let mut findings = Vec::new();
        for ledger in self.ledgers.values() {
            findings.extend(ledger.check(&mut read).await?);
        }
        Ok(findings)
    }
}

/// Returns the value of a result, or adds its error to `failures`.
fn noted<T>(failures: &mut Vec<String>, result: Result<T>) -> Option<T> {
    result.map_err(|error| failures.push(format!("{error:#}"))).ok()
}

/// Length of each process's output at a point in time.
struct OutputLengths(Vec<(PathBuf, usize)>);

impl OutputLengths {
    fn now(platform: &Platform) -> Self {
        let length = |path: &PathBuf| fs::metadata(path).map_or(0, |file| usize::try_from(file.len()).unwrap_or(0));
        let outputs = platform.outputs().into_iter();
        Self(outputs.map(|(_, path)| (path.clone(), length(&path))).collect())
    }

    /// Returns the output since then.
    fn since(&self, platform: &Platform) -> Result<String> {
        let mut text = String::new();
        for ((name, path), (_, before)) in platform.outputs().iter().zip(&self.0) {
            let output = fs::read(path)?;
            let new = String::from_utf8_lossy(output.get(*before..).unwrap_or_default());
            writeln!(text, "\n== {name}\n{new}")?;
        }
        Ok(text)
    }
}
