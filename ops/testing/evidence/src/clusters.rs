//! Many clusters on one machine: the speed of their creation, their cost while they sleep, and some of them under load.
//! Takes the path of users: the REST API, and the URL with TLS. Each cluster has a replica and a key. Every key that is read is checked.

mod api;
mod load;

use std::fmt;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use tenure_devcluster::{Fleet, Platform, PlatformOptions};
use tenure_probe::Dial;
use tenure_types::NodeId;
use tokio::time::sleep;

use self::api::{Api, CLUSTERS_OF_TENANT};
use self::load::Load;
use crate::results::Entry;
use crate::scenario::Scenario;
use crate::spread::Spread;
use crate::{Settings, print_progress};

/// Number of creations in flight.
const PARALLEL: usize = 16;
/// Number of clusters that are created one by one, at the beginning and at the end.
const ALONE: u32 = 20;
/// Divisor of the number of clusters: so many count as the first ones, and as the last ones.
const PART: usize = 20;
/// Time in which nothing is measured after all clusters sleep: their replicas become dormant, and report the last of their usage a minute later.
const SETTLE: Duration = Duration::from_secs(80);
/// Time for which the idle platform is measured. Includes the looks at all clusters, which happen once a minute.
const IDLE: Duration = Duration::from_secs(60);
const BUSY: Duration = Duration::from_secs(10);
/// Node that is killed.
const VICTIM: NodeId = NodeId::new(1);

/// Targets: the ratio of the last to the first speed of creation, idle processor cores, and KiB for a cluster on a data node.
const SPEED_MIN: f64 = 0.5;
const CORES_MAX: f64 = 0.1;
const KIB_MAX: f64 = 20.0;

/// Result of one platform.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Clusters {
    pub(crate) count: u32,
    /// Number of clusters that lacked an acknowledged write.
    pub(crate) lost: usize,
    /// Subject, value and target of each figure.
    figures: Vec<[String; 3]>,
}

/// Measures one platform, unless that is done already.
pub(crate) async fn measure(settings: &Settings, count: u32) -> Result<()> {
    if settings
        .results
        .clusters(settings.profile)?
        .iter()
        .any(|known| known.count == count)
    {
        return Ok(());
    }
    let folder = tempfile::TempDir::with_prefix_in("clusters-", settings.results.folder())?;
    let mut options = PlatformOptions::new(&settings.binary, folder.path());
    options.log.profile = settings.profile.into();
    options.data.profile = options.log.profile;
    options.control.limits = [
        ("requests_per_second", 100_000),
        ("sleep_overcommit", 20),
        ("spread_after_seconds", 5),
    ]
    .into();
    let mut platform = Platform::prepare(options).await?;
    platform.start_control().await?;
    platform.data.launch_all()?;
    platform.snapshot.launch_all()?;
    platform.data.wait_all_ready().await?;
    let api = Api::of(&platform.control)?;
    api.create_tenants(count.div_ceil(CLUSTERS_OF_TENANT)).await?;
    let mut clusters = Clusters {
        count,
        lost: 0,
        figures: Vec::new(),
    };
    let empty_kib = resident_kib(&platform.data)?;
    let dials = clusters.create(&api).await?;
    clusters.sleep(&platform, &api, &empty_kib).await?;
    clusters.work(&mut platform, &api, dials).await?;
    (settings.results).append(Scenario::Clusters, settings.profile, &Entry::Clusters(clusters))
}

impl Clusters {
    /// Creates all clusters. Returns the way to each.
    async fn create(&mut self, api: &Api) -> Result<Vec<Dial>> {
        let (count, mut dials, mut alone) = (self.count, Vec::new(), Vec::new());
        let mut one_by_one = async |numbers: std::ops::Range<u32>, dials: &mut Vec<Dial>| {
            let mut times = Vec::new();
            for number in numbers {
                let began = Instant::now();
                dials.push(api.create_cluster(number).await?);
                times.push(began.elapsed());
            }
            alone.push(Spread::of(times).context("nothing was created")?.median);
            anyhow::Ok(())
        };
        one_by_one(0..ALONE, &mut dials).await?;
        let mut created = stream::iter(ALONE..count - ALONE)
            .map(|number| api.create_cluster(number))
            .buffered(PARALLEL);
        let mut times = vec![Instant::now()];
        while let Some(dial) = created.try_next().await? {
            dials.push(dial);
            times.push(Instant::now());
            if dials.len().is_multiple_of(500) {
                print_progress(&format!("{} clusters after {:.0?}", dials.len(), times[0].elapsed()));
            }
        }
        one_by_one(count - ALONE..count, &mut dials).await?;
        let part = dials.len() / PART;
        let rate = |from: usize| part as f64 / (times[from + part] - times[from]).as_secs_f64();
        let (first, last) = (rate(0), rate(times.len() - 1 - part));
        let at_least = |ratio: f64| target(format!("≥ {SPEED_MIN}"), ratio >= SPEED_MIN);
        self.add("creating all", format!("{:.0} s", times[0].elapsed().as_secs_f64()), "");
        let text = format!("{first:.1} and {last:.1} per second: {:.2} times as fast", last / first);
        self.add(
            &format!("the first and the last {part}, {PARALLEL} at a time"),
            text,
            &at_least(last / first),
        );
        let ratio = alone[0].div_duration_f64(alone[1]);
        let text = format!(
            "{} and {} ms: {ratio:.2} times as fast",
            alone[0].as_millis(),
            alone[1].as_millis()
        );
        self.add(
            &format!("the first and the last {ALONE}, one by one (median)"),
            text,
            &at_least(ratio),
        );
        Ok(dials)
    }

    /// Measures the platform while all clusters sleep. `empty_kib`: the memory of each data node without clusters.
    async fn sleep(&mut self, platform: &Platform, api: &Api, empty_kib: &[f64]) -> Result<()> {
        api.until_all_asleep().await?;
        sleep(SETTLE).await;
        let cores = cores(platform, IDLE).await?;
        let all: f64 = cores.iter().map(|(_, cores)| cores).sum();
        let text = format!("{all:.3} cores: {}", by_role(&cores));
        self.add(
            "all asleep: processor time",
            text,
            &target(format!("< {CORES_MAX}"), all < CORES_MAX),
        );
        let full_kib = resident_kib(&platform.data)?;
        let grown: f64 = full_kib.iter().zip(empty_kib).map(|(full, empty)| full - empty).sum();
        // Each cluster has two replicas. The routes on the third node count, too.
        let kib = grown / f64::from(self.count * 2);
        let text = format!("{kib:.1} KiB; the nodes have {}", mebibytes(&full_kib));
        self.add(
            "all asleep: memory of a data node for each replica",
            text,
            &target(format!("< {KIB_MAX}"), kib < KIB_MAX),
        );
        for fleet in [&*platform.control, &platform.log, &platform.snapshot] {
            self.add(
                &format!("all asleep: memory of the {} nodes", fleet.role()),
                mebibytes(&resident_kib(fleet)?),
                "",
            );
        }
        Ok(())
    }

    /// Wakes a hundredth of the clusters, keeps them busy, and kills a data node meanwhile.
    async fn work(&mut self, platform: &mut Platform, api: &Api, dials: Vec<Dial>) -> Result<()> {
        // Not the same cluster of each tenant: placement goes round, so those might share their nodes.
        let busy = dials
            .chunks(100)
            .zip(0..)
            .filter_map(|(dials, number)| dials.get(number % dials.len()).cloned());
        let (load, wakes) = Load::start(busy.collect()).await?;
        let clients = wakes.len();
        self.add(&format!("first GET of {clients} sleeping clusters"), spread(wakes), "");
        load.take_waits();
        let cores = cores(platform, BUSY).await?;
        let waits = load.take_waits();
        let rate = waits.len() as f64 / BUSY.as_secs_f64();
        self.add(
            &format!("{clients} busy, a client each: writes"),
            format!("{rate:.0} per second; {}", spread(waits)),
            "",
        );
        self.add(&format!("{clients} busy: processor cores"), by_role(&cores), "");
        platform.data.kill(VICTIM).await?;
        load.until_all_write().await?;
        let longest = load.take_waits().into_iter().max().unwrap_or_default();
        self.add(
            "kill -9 of a data node: longest wait of a client",
            format!("{} ms", longest.as_millis()),
            "",
        );
        let began = Instant::now();
        platform.data.restart(VICTIM).await?;
        self.add(
            "its restart, until it is ready",
            format!("{} ms", began.elapsed().as_millis()),
            "",
        );
        let primaries = api.until_spread().await?;
        self.add("primaries of the data nodes afterwards", format!("{primaries:?}"), "");
        self.lost = load.stop().await?;
        self.add(
            "clusters that lost a write",
            self.lost.to_string(),
            &target("0".to_owned(), self.lost == 0),
        );
        self.add(
            "live data nodes that were taken for lost",
            (api.count_events("node-lost").await?.saturating_sub(1)).to_string(),
            "",
        );
        Ok(())
    }

    fn add(&mut self, subject: &str, value: String, target: &str) {
        print_progress(&format!("{subject}: {value} {target}"));
        self.figures.push([subject.to_owned(), value, target.to_owned()]);
    }
}

impl fmt::Display for Clusters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| figure | measured | target |\n|---|---|---|")?;
        (self.figures.iter()).try_for_each(|figure| writeln!(f, "| {} |", figure.join(" | ")))
    }
}

fn target(limit: String, is_met: bool) -> String {
    limit + if is_met { ": met" } else { ": **missed**" }
}

fn spread(times: Vec<Duration>) -> String {
    let text =
        |Spread { median, p90, max }| format!("median {median:.1?}, 90th percentile {p90:.1?}, maximum {max:.1?}");
    Spread::of(times).map(text).unwrap_or_default()
}

fn by_role(cores: &[(&str, f64)]) -> String {
    Vec::from_iter(cores.iter().map(|(role, cores)| format!("{role} {cores:.3}"))).join(", ")
}

fn mebibytes(kib: &[f64]) -> String {
    Vec::from_iter(kib.iter().map(|kib| format!("{:.0}", kib / 1024.0))).join(", ") + " MiB"
}

/// Returns the processor cores that the processes of each role use in the next time.
async fn cores(platform: &Platform, time: Duration) -> Result<Vec<(&'static str, f64)>> {
    let fleets = [&*platform.control, &platform.data, &platform.log, &platform.snapshot];
    let before = fleets.map(processor_seconds);
    sleep(time).await;
    let used = |(fleet, before): (&Fleet, Result<f64>)| {
        Ok((fleet.role(), (processor_seconds(fleet)? - before?) / time.as_secs_f64()))
    };
    fleets.into_iter().zip(before).map(used).collect()
}

/// Returns the sum of `utime` and `stime` of proc_pid_stat(5), which count hundredths of a second.
fn processor_seconds(fleet: &Fleet) -> Result<f64> {
    let ticks = of_processes(fleet, "stat", |stat| {
        let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        fields.map(|ticks| ticks.parse::<f64>().ok()).sum()
    });
    Ok(ticks?.iter().sum::<f64>() / 100.0)
}

fn resident_kib(fleet: &Fleet) -> Result<Vec<f64>> {
    of_processes(fleet, "status", |status| {
        // Without the pages of the program, which the processes share.
        status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()
    })
}

/// Reads a number from a file in `/proc` for each process, and adds those of its children.
fn of_processes(fleet: &Fleet, file: &str, read: impl Fn(&str) -> Option<f64>) -> Result<Vec<f64>> {
    let of = |id: u32| {
        let path = format!("/proc/{id}/{file}");
        read(&fs::read_to_string(&path)?).with_context(|| format!("{path} has an unknown format"))
    };
    let of_node = |node| {
        let id = fleet.process(node)?.id();
        let children = tenure_devcluster::children(id).into_iter();
        Ok(of(id)? + children.filter_map(|(child, _)| of(child).ok()).sum::<f64>())
    };
    fleet.nodes().into_iter().map(of_node).collect()
}
