//! Recovery of a killed log node with a large log: measures the time until it is back, and the time in which the disk
//! alone delivers the same files.
//! Uses three real log nodes with mutual TLS and syncs. The restarted node reads everything that was written: nothing
//! is trimmed or purged, and none of the files are in the page cache, if the file system supports eviction. Each run is
//! saved before the next one starts. `disk` measures the disk.

mod disk;

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use tempfile::TempDir;
use tenure_devcluster::{LogNodes, LogNodesOptions};
use tenure_log::Log;
use tenure_log_node::QuorumLog;
use tenure_types::{GroupId, NodeId, StreamId, TenantId};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use crate::attempts::until_complete;
use crate::owner::Owner;
use crate::platform::{log_client, until};
use crate::results::{Entry, Recovery};
use crate::scenario::Scenario;
use crate::{Settings, print_progress};

/// Number of runs: one for each log node.
const RUNS: usize = 3;
/// Tenant and streams that fill the log. Each stream has one record in flight at any time.
const TENANT: TenantId = TenantId::new(1);
const STREAMS: u32 = 16;
const RECORD_BYTES: u32 = 1 << 20;
/// Storage cap that is never reached, so that nodes never purge entries and all records stay in their journals.
const CAP_BYTES: u64 = 1 << 40;
/// Maximum space that a node's journal needs in addition to the written records: padding, and preallocated segments.
const OVERHEAD_BYTES: u64 = 1 << 30;
/// Timeout for writing the log, and for reading it. Enough for disks with 20 MB/s.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// Measures until each log node was killed once with a log of this size.
pub(crate) async fn measure(settings: &Settings, gigabytes: u32) -> Result<()> {
    let count = || -> Result<usize> {
        let recoveries = settings.results.recoveries(settings.profile)?;
        let of_size = recoveries.iter().filter(|recovery| recovery.gigabytes == gigabytes);
        Ok(of_size.count())
    };
    if count()? < RUNS {
        // Checked here because retries would not help.
        check_space(settings.results.folder(), gigabytes)?;
    }
    let some = async |numbers| measure_some(settings, gigabytes, numbers).await;
    until_complete(settings, Scenario::Recovery, RUNS, count, some).await
}

/// Measures several runs on the same log nodes.
async fn measure_some(settings: &Settings, gigabytes: u32, numbers: Range<usize>) -> Result<()> {
    let mut bench = Bench::start(settings, gigabytes).await?;
    for number in numbers {
        let recovery = bench.recover(number).await?;
        print_progress(&format!("{} {}/{RUNS}: {recovery}", Scenario::Recovery, number + 1));
        let entry = Entry::Recovery(recovery);
        settings.results.append(Scenario::Recovery, settings.profile, &entry)?;
    }
    Ok(())
}

/// Log nodes with a large log. Fields are dropped in order: the folder is removed after the processes have ended.
struct Bench {
    gigabytes: u32,
    /// Owner of one of the streams.
    owner: Owner,
    log: LogNodes,
    _folder: TempDir,
}

impl Bench {
    async fn start(settings: &Settings, gigabytes: u32) -> Result<Self> {
        let folder = tempfile::TempDir::with_prefix_in("recovery-", settings.results.folder())?;
        let mut options = LogNodesOptions::new(&settings.binary, folder.path());
        options.profile = settings.profile.into();
        options.cap_bytes = CAP_BYTES;
        let log = LogNodes::start(options).await?;
        print_progress(&format!(
            "{}: writing {gigabytes} GB to each log node",
            Scenario::Recovery
        ));
        let client = log_client(&log, &log.nodes())?;
        let written = timeout(TIMEOUT, write(&client, bytes(gigabytes))).await;
        let owner = written.with_context(|| format!("writing {gigabytes} GB took longer than {TIMEOUT:?}"))??;
        Ok(Self {
            gigabytes,
            owner,
            log,
            _folder: folder,
        })
    }

    async fn recover(&mut self, number: usize) -> Result<Recovery> {
        let mut others = self.log.nodes();
        let node = others.remove(number % others.len());
        self.log.kill(node).await?;
        // Also kill one of the other nodes. The last one then needs the vote of the measured node, which shows when
        // that node votes.
        let leader = self.leader_seen_by(&others).await?;
        self.log.kill(leader).await?;
        others.retain(|other| *other != leader);

        // This evicts the files from the page cache, so the node starts under the same conditions as this measurement.
        let before = self.read_alone(node).await?;
        let started = Instant::now();
        self.restart(node).await?;
        let serves = started.elapsed();
        let disk_bytes = disk::bytes_read_by(self.log.process(node)?.id())?;
        self.leader_seen_by(&others).await?;
        let votes = started.elapsed();
        self.owner.commit().await?;
        self.wait_until_following(node).await?;
        let follows = started.elapsed();
        // Measure the disk again and use the shorter time: a disk that was slow only once must not make the node look
        // better.
        let after = self.read_alone(node).await?;

        self.restart(leader).await?;
        self.wait_until_following(leader).await?;
        Ok(Recovery {
            gigabytes: self.gigabytes,
            bytes: before.bytes,
            disk_bytes,
            disk: before.took.min(after.took),
            serves,
            votes,
            follows,
        })
    }

    /// Restarts a node and waits until its port answers.
    async fn restart(&mut self, node: NodeId) -> Result<()> {
        self.log.launch(node)?;
        self.log.process(node)?.wait_ready(TIMEOUT).await
    }

    /// Returns the leader that these nodes report. Ignores leaders that were killed.
    async fn leader_seen_by(&self, nodes: &[NodeId]) -> Result<NodeId> {
        let client = log_client(&self.log, nodes)?;
        until("the log has a leader", async || {
            let leader = client.status().await.ok()?.groups.first()?.leader?;
            self.log.is_running(leader).ok()?.then_some(leader)
        })
        .await
    }

    /// Waits until a node has the newest record, and checks that its history is the same.
    async fn wait_until_following(&self, node: NodeId) -> Result<()> {
        let newest = self.owner.newest().context("no record was written")?;
        let client = log_client(&self.log, &[node])?;
        let name = self.log.name(node);
        let batch = until(&format!("{name} follows"), async || {
            client.tail(self.owner.stream(), newest.lsn).next().await?.ok()
        })
        .await?;
        let chain = batch.records.first().map(|record| record.chain);
        ensure!(chain == Some(newest.chain), "{name} has a different history");
        Ok(())
    }

    /// Reads the files that the node reads when it starts.
    async fn read_alone(&self, node: NodeId) -> Result<disk::Reading> {
        let folder = self.log.data_dir(node)?;
        spawn_blocking(move || disk::read_log(&folder)).await?
    }
}

/// Converts decimal gigabytes, as used for disks.
fn bytes(gigabytes: u32) -> u64 {
    u64::from(gigabytes) * 1_000_000_000
}

fn check_space(folder: &Path, gigabytes: u32) -> Result<()> {
    let needed_bytes = RUNS as u64 * (bytes(gigabytes) + OVERHEAD_BYTES);
    let disk = rustix::fs::statvfs(folder)?;
    let free_bytes = disk.f_bavail * disk.f_frsize;
    ensure!(
        free_bytes >= needed_bytes,
        "the log nodes need {} GB, but the disk of {} has only {} GB free\nhint: choose a smaller number with --gigabytes",
        needed_bytes / 1_000_000_000,
        folder.display(),
        free_bytes / 1_000_000_000
    );
    Ok(())
}

/// Writes `bytes` bytes, spread over all streams. Returns the owner of one of them.
async fn write(log: &QuorumLog, bytes: u64) -> Result<Owner> {
    let records = bytes / u64::from(STREAMS) / u64::from(RECORD_BYTES);
    let mut writers = JoinSet::new();
    for number in 1..=STREAMS {
        let stream = StreamId::new(GroupId::new(0), number);
        let mut owner = Owner::begin(log, TENANT, stream, RECORD_BYTES as usize).await?;
        writers.spawn(async move {
            for _ in 0..records {
                owner.commit().await?;
            }
            anyhow::Ok(owner)
        });
    }
    let mut written = None;
    while let Some(owner) = writers.join_next().await {
        written = Some(owner??);
    }
    written.context("there are no streams")
}
