//! Isolation between tenants of the log: measures how much a busy neighbour slows down the commits of a quiet tenant.
//! Any load of the machine slows them down. So each neighbour is compared with a CPU burner that uses as much CPU time.
//! The difference between the two is caused by queueing in the log.
//! Uses real log nodes with metrics, mutual TLS and syncs. Each round measures all neighbours and their burners. Which
//! of the two comes first alternates from round to round. Before each measurement, the disks must have finished the
//! work of the previous one. Each round is saved before the next one starts. `comparison` computes the statistics.

mod burner;
mod loads;
mod metrics;
mod unread;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use tempfile::TempDir;
use tenure_devcluster::{LogNodes, LogNodesOptions, Ports};
use tenure_log::{GroupStatus, Log};
use tenure_types::{GroupId, NodeId, StreamId, TenantId};
use tokio::time::{Instant, sleep, timeout};

use self::burner::Burner;
use self::loads::NeighbourLoads;
use self::metrics::Metrics;
use crate::attempts::until_complete;
use crate::comparison::{Comparison, Cost, Neighbour, Pair};
use crate::owner::Owner;
use crate::platform::{log_client, until};
use crate::results::Entry;
use crate::scenario::Scenario;
use crate::{Settings, print_progress};

/// The measured tenant and the group of its stream. Neighbours use the next group, if there is one.
const QUIET: TenantId = TenantId::new(1);
const QUIET_GROUP: GroupId = GroupId::new(0);
/// Size of the quiet tenant's records, and maximum pause between two of its commits. The resulting load is far below
/// the log's capacity.
const QUIET_RECORD_BYTES: usize = 100;
const QUIET_PAUSE_MAX: Duration = Duration::from_millis(6);
/// Warm-up and duration of each measurement.
const WARM_UP: Duration = Duration::from_millis(500);
const DURATION: Duration = Duration::from_secs(3);
/// Maximum number of write phases until all log nodes have purged entries. Normally a few are enough.
const WRITE_PHASES_MAX: u32 = 60;
/// Storage cap of the log nodes: more than all rounds write before it is purged.
const CAP_BYTES: u64 = 16 << 30;
/// Time without disk activity after which the disks count as idle. Log nodes check four times in this time whether
/// entries can be purged.
const IDLE_FOR: Duration = Duration::from_secs(1);
/// Timeout of the wait for idle disks. Writing the largest possible group snapshot takes less.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Measures until there are `rounds` rounds with this number of log groups.
pub(crate) async fn compare(settings: &Settings, rounds: u32, log_groups: u32) -> Result<()> {
    let count = || -> Result<usize> {
        let comparisons = settings.results.comparisons(settings.profile)?;
        let matching = comparisons
            .iter()
            .filter(|comparison| comparison.log_groups == log_groups);
        Ok(matching.count())
    };
    let some = async |numbers| compare_some(settings, log_groups, numbers).await;
    until_complete(settings, Scenario::Neighbours, usize::try_from(rounds)?, count, some).await
}

/// Measures several rounds on the same log nodes.
async fn compare_some(settings: &Settings, log_groups: u32, numbers: std::ops::Range<usize>) -> Result<()> {
    let mut bench = Bench::start(settings, log_groups).await?;
    let total = numbers.end;
    for number in numbers {
        let comparison = bench.round().await?;
        print_progress(&format!(
            "{} {}/{total}: {comparison}",
            Scenario::Neighbours,
            number + 1
        ));
        let entry = Entry::Comparison(comparison);
        settings
            .results
            .append(Scenario::Neighbours, settings.profile, &entry)?;
    }
    Ok(())
}

/// Log nodes with a quiet tenant and its neighbours. Fields are dropped in order: the folder is removed after the
/// processes have ended.
struct Bench {
    log_groups: u32,
    quiet: Owner,
    loads: NeighbourLoads,
    metrics: Metrics,
    /// Number of processors that each neighbour used, if its burner is measured first in the next round.
    used_processors: BTreeMap<Neighbour, f64>,
    _log: LogNodes,
    _folder: TempDir,
}

/// Result of one measurement.
struct Measured {
    /// Costs of the quiet tenant's commits.
    cost: Cost,
    /// Number of processors used by the whole machine.
    processors: f64,
    /// Commits of other tenants per second.
    others_commits: f64,
}

impl Bench {
    async fn start(settings: &Settings, log_groups: u32) -> Result<Self> {
        let folder = tempfile::TempDir::with_prefix_in("neighbours-", settings.results.folder())?;
        let mut options = LogNodesOptions::new(&settings.binary, folder.path());
        options.metrics = Some(Ports::Claimed);
        options.profile = settings.profile.into();
        options.cap_bytes = CAP_BYTES;
        options.groups = log_groups;
        let log = LogNodes::start(options).await?;
        let (nodes, client) = (log.nodes(), log_client(&log, &log.nodes())?);
        let leader = until("the leaders of the log groups are spread over the nodes", async || {
            settled_leader(&client.status().await.ok()?.groups, &nodes)
        })
        .await?;
        let stream = StreamId::new(QUIET_GROUP, 1);
        let others = GroupId::new(u32::from(log_groups > 1));
        let mut bench = Self {
            log_groups,
            quiet: Owner::begin(&client, QUIET, stream, QUIET_RECORD_BYTES).await?,
            loads: NeighbourLoads::prepare(&log, others, leader).await?,
            metrics: Metrics::new(&log, QUIET)?,
            used_processors: BTreeMap::new(),
            _log: log,
            _folder: folder,
        };
        bench.write_until_purged().await?;
        Ok(bench)
    }

    /// Writes until each node has purged entries once. From then on, journals reuse their segment files, as they do
    /// after the first minutes of every log. Before that, they create new files, which doubles the work of the disk.
    async fn write_until_purged(&mut self) -> Result<()> {
        for _ in 0..WRITE_PHASES_MAX {
            if self.metrics.have_all_purged().await? {
                return self.wait_for_idle_disks().await;
            }
            let running = self.loads.begin(Neighbour::Writer);
            sleep(DURATION).await;
            self.loads.end(running).await?;
        }
        bail!("the log nodes purged no entries, although a tenant wrote {WRITE_PHASES_MAX} times for {DURATION:?}")
    }

    /// Waits until the disks are idle. Log nodes copy records and purge entries after the writes have ended, which
    /// would distort the next measurement.
    async fn wait_for_idle_disks(&self) -> Result<()> {
        let waiting = async {
            let mut before = self.metrics.stored().await?;
            loop {
                sleep(IDLE_FOR).await;
                let now = self.metrics.stored().await?;
                if now.is_unchanged_since(&before) {
                    return anyhow::Ok(());
                }
                before = now;
            }
        };
        let idle = timeout(IDLE_TIMEOUT, waiting).await;
        idle.with_context(|| format!("the log nodes were still writing after {IDLE_TIMEOUT:?}"))?
    }

    async fn round(&mut self) -> Result<Comparison> {
        let alone = self.measure().await?;
        let mut pairs = BTreeMap::new();
        for neighbour in Neighbour::value_variants() {
            let first = match self.used_processors.remove(neighbour) {
                // The burner comes first in every other round.
                Some(processors) => Some(self.beside_burner(processors).await?),
                None => None,
            };
            let running = self.loads.begin(*neighbour);
            let beside = self.measure().await?;
            self.loads.end(running).await?;
            self.wait_for_idle_disks().await?;
            let processors = (beside.processors - alone.processors).max(0.0);
            let beside_burner = match first {
                Some(cost) => cost,
                None => {
                    self.used_processors.insert(*neighbour, processors);
                    self.beside_burner(processors).await?
                }
            };
            let pair = Pair {
                beside_neighbour: beside.cost,
                beside_burner,
                processors,
                commits: beside.others_commits,
            };
            pairs.insert(*neighbour, pair);
        }
        Ok(Comparison {
            log_groups: self.log_groups,
            pairs,
        })
    }

    async fn beside_burner(&mut self, processors: f64) -> Result<Cost> {
        let burner = Burner::start(processors)?;
        let measured = self.measure().await?;
        drop(burner);
        Ok(measured.cost)
    }

    /// Measures the quiet tenant's commits and the load of the machine.
    async fn measure(&mut self) -> Result<Measured> {
        self.commit_for(WARM_UP).await?;
        let before = self.metrics.sample().await?;
        let mut committed = self.commit_for(DURATION).await?;
        let used = self.metrics.sample().await?.since(&before);
        committed.sort_unstable();
        let micros = |latency: Option<&Duration>| latency.map_or(0.0, |latency| latency.as_secs_f64() * 1e6);
        ensure!(used.calls > 0.0, "the quiet tenant had no commits in {DURATION:?}");
        let cost = Cost {
            queued: used.queued_seconds / used.calls * 1e6,
            logged: used.logged_seconds / used.calls * 1e6,
            processor: used.processor_seconds / used.commits.max(1.0) * 1e6,
            committed: micros(committed.get(committed.len() / 2)),
            longest: micros(committed.last()),
        };
        Ok(Measured {
            cost,
            processors: used.busy_seconds / used.seconds,
            others_commits: (used.commits - used.calls).max(0.0) / used.seconds,
        })
    }

    /// Commits records for this time. Returns the latency of each commit.
    async fn commit_for(&mut self, time: Duration) -> Result<Vec<Duration>> {
        let until = Instant::now() + time;
        let mut committed = Vec::new();
        while Instant::now() < until {
            let started = Instant::now();
            self.quiet.commit().await?;
            committed.push(started.elapsed());
            // A random pause: with a constant one, commits would run in step with those of the neighbours, and meet
            // them always or never.
            sleep(QUIET_PAUSE_MAX.mul_f64(rand::random())).await;
        }
        Ok(committed)
    }
}

/// Returns the leader of the quiet tenant's group when the leaders are spread evenly over the nodes. Until then, nodes
/// transfer leadership, and the effect would be attributed to a neighbour.
fn settled_leader(groups: &[GroupStatus], nodes: &[NodeId]) -> Option<NodeId> {
    let leaders: Vec<_> = groups.iter().map(|group| group.leader).collect::<Option<_>>()?;
    let led_by = |node: &NodeId| leaders.iter().filter(|leader| *leader == node).count();
    let (least, most) = (nodes.iter().map(led_by).min()?, nodes.iter().map(led_by).max()?);
    let quiet = groups.iter().find(|group| group.group == QUIET_GROUP)?;
    quiet.leader.filter(|_| most - least <= 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurements_start_when_leaders_are_spread_evenly() {
        let nodes = [1, 2, 3].map(NodeId::new);
        let leader = |leaders: &[Option<u64>]| {
            let group = |(number, leader): (u32, &Option<u64>)| GroupStatus {
                group: GroupId::new(number),
                leader: leader.map(NodeId::new),
                voters: nodes.to_vec(),
                committed: 1,
                silent: Vec::new(),
                full: Vec::new(),
                behind: Vec::new(),
                round_trips: [].into(),
            };
            let groups: Vec<_> = (0..).zip(leaders).map(group).collect();
            settled_leader(&groups, &nodes).map(NodeId::get)
        };
        assert_eq!(leader(&[Some(2)]), Some(2));
        assert_eq!(leader(&[Some(2), Some(2)]), None, "one group will be transferred");
        assert_eq!(leader(&[Some(2), Some(1)]), Some(2));
        assert_eq!(leader(&[Some(2), None]), None);
    }
}
