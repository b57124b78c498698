//! Simulated machine with a log node: the real node on a disk that survives restarts.
//! Runs the code of a real node. Only the disk, the clock, the sockets and the journal thread are simulated, and TLS is disabled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tenure_log_node::transport::{Timeouts, Transport};
use tenure_log_node::{Bootstrap, ColdReads, Drive, Join, LogNode, NodeOptions, Profile, ServeError, StartError};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{Disk, IdentityError, Sequence, Wal, WalOptions, WalWriter, Wrote, check};
use tenure_types::{Incarnation, NodeId};
use tokio::sync::Notify;

use crate::clock::SimClock;
use crate::disk::{Sabotage, SabotagedDisk};
use crate::net::{SimDial, SimPort};
use crate::plan::{Plan, World};

/// Port of all log nodes.
pub(crate) const PORT: u16 = 7411;

/// Maximum number of random bits that are tried to find one whose damage is detectable.
const FLIP_ATTEMPTS: usize = 50;

/// Block size of the journal. Batches begin at multiples of it.
const BLOCK_BYTES: usize = 4096;
/// Offset in a batch that lies in its first record.
const FIRST_RECORD_OFFSET: usize = 60;

/// Files that identify a data folder as a certain voter.
const IDENTITY_FILES: [&str; 2] = ["identity", "takes-part"];

/// Machine with a log node, as seen from outside the simulation.
pub struct Host {
    /// Host name.
    pub name: String,
    /// Node id.
    pub node: NodeId,
    disk: SimDisk,
    shared: Arc<SharedState>,
    sabotage: Sabotage,
}

/// State shared between the processes of a machine and the code outside the simulation.
#[derive(Default)]
struct SharedState {
    /// Whether the process has ended because its disk failed.
    failed: AtomicBool,
    /// Whether the disk currently writes nothing.
    stalled: AtomicBool,
    /// Whether the journal has damage that must be detected.
    damaged: AtomicBool,
}

impl Host {
    /// Adds a machine with an empty disk to the simulation and starts it.
    pub(crate) fn start(
        sim: &mut turmoil::Sim<'_>,
        node: NodeId,
        bootstrap: &Bootstrap,
        clock: SimClock,
        plan: &Plan,
    ) -> Self {
        let (seed, world, sabotage) = (plan.seed, plan.world, plan.sabotage);
        let name = format!("log-{}", node.get());
        let disk = SimDisk::new();
        let shared = Arc::<SharedState>::default();
        let (of_host, of_processes) = (disk.clone(), Arc::clone(&shared));
        let bootstrap = bootstrap.clone();
        let starts = AtomicU64::new(0);
        sim.host(name.as_str(), move || {
            let starts = starts.fetch_add(1, Ordering::SeqCst);
            of_processes.failed.store(false, Ordering::SeqCst);
            let process = Process {
                node,
                bootstrap: bootstrap.clone(),
                disk: of_host.reopen(),
                shared: Arc::clone(&of_processes),
                clock,
                seed: seed ^ (node.get() << 32) ^ starts,
                world,
                sabotage,
            };
            process.run()
        });
        Self {
            name,
            node,
            disk,
            shared,
            sabotage,
        }
    }

    /// Returns the disk.
    pub fn disk(&self) -> SimDisk {
        self.disk.clone()
    }

    /// Whether the node has dropped entries and keeps a group snapshot instead.
    pub fn has_group_snapshot(&self) -> bool {
        self.disk.names().iter().any(|name| name == "group-0.snapshot")
    }

    /// Whether the process has ended because of its disk since the last start.
    pub fn has_failed(&self) -> bool {
        self.shared.failed.load(Ordering::SeqCst)
    }

    /// Kills the process, like `kill -9`. Its writes stay in the page cache.
    pub fn kill(&self, sim: &mut turmoil::Sim<'_>) {
        sim.crash(self.name.as_str());
        self.disk().freeze();
    }

    /// Cuts the power. Unsynced data is lost, torn or kept at random.
    pub fn cut_power(&self, sim: &mut turmoil::Sim<'_>, rng: &mut SmallRng) {
        sim.crash(self.name.as_str());
        self.disk().crash(rng);
    }

    /// Freezes the disk, or resumes it.
    pub fn stall(&self, is_stalled: bool) {
        self.shared.stalled.store(is_stalled, Ordering::SeqCst);
    }

    /// Replaces the disk by an empty one.
    pub fn lose_disk(&self, sim: &mut turmoil::Sim<'_>) {
        if sim.is_host_running(self.name.as_str()) {
            self.kill(sim);
        }
        let new = self.disk.reopen();
        let removed = new
            .names()
            .iter()
            .filter(|name| !self.is_copied_to_new_disk(name))
            .try_for_each(|name| new.remove(name));
        removed.and_then(|()| new.sync_folder()).expect("an empty disk");
    }

    /// Whether this file of the lost disk is copied to the new one. This must never be done, because the node would
    /// then vote under its old identity.
    fn is_copied_to_new_disk(&self, file: &str) -> bool {
        self.sabotage == Sabotage::RebuildInPlace && IDENTITY_FILES.contains(&file)
    }

    /// Flips a random bit of the journal whose damage `tenure log verify` detects, while no process runs. Returns
    /// `false` if none was found.
    pub fn flip_bit(&self, sim: &mut turmoil::Sim<'_>, rng: &mut SmallRng) -> bool {
        if sim.is_host_running(self.name.as_str()) {
            self.kill(sim);
        }
        let disk = self.disk.reopen();
        let names = disk.names();
        let oldest = names.iter().filter_map(|name| Sequence::from_file_name(name)).min();
        let Some(segment) = oldest.map(Sequence::file_name) else {
            return false;
        };
        let bytes = disk.content(&segment).map_or(0, |content| content.len() as u64);
        let is_damaged = (0..FLIP_ATTEMPTS).any(|_| {
            let offset = rng.random_range(0..bytes.max(1));
            disk.flip_bit(&segment, offset);
            let found = check(&disk).is_ok_and(|checked| !checked.damage.is_empty());
            if !found {
                // The damage isn't detectable: the block was never written, or may not have been synced.
                disk.flip_bit(&segment, offset);
            }
            found
        });
        self.shared.damaged.store(is_damaged, Ordering::SeqCst);
        is_damaged
    }

    /// Flips a bit in the last batch of the journal, while no process runs. Returns `false`, and restores the bit, if
    /// the journal shows that this batch was synced.
    pub fn damage_end(&self, sim: &mut turmoil::Sim<'_>) -> bool {
        if sim.is_host_running(self.name.as_str()) {
            self.kill(sim);
        }
        let disk = self.disk.reopen();
        let names = disk.names();
        let newest = names.iter().filter_map(|name| Sequence::from_file_name(name)).max();
        let newest = newest.expect("a journal");
        let content = disk.content(&newest.file_name()).unwrap_or_default();
        let is_batch = |block: &[u8]| block.starts_with(b"TNBT") && block[8..16] == newest.get().to_le_bytes();
        let Some(last) = content.chunks(BLOCK_BYTES).rposition(is_batch) else {
            return false;
        };
        let flip = || disk.flip_bit(&newest.file_name(), (last * BLOCK_BYTES + FIRST_RECORD_OFFSET) as u64);
        flip();
        let is_cut = check(&disk).is_ok_and(|checked| checked.damage.is_empty());
        if !is_cut {
            flip();
        }
        is_cut
    }

    /// Restarts the process on the same disk.
    pub fn restart(&self, sim: &mut turmoil::Sim<'_>) {
        sim.bounce(self.name.as_str());
    }
}

/// Process of a node, from start to end.
struct Process {
    node: NodeId,
    bootstrap: Bootstrap,
    disk: SimDisk,
    shared: Arc<SharedState>,
    clock: SimClock,
    seed: u64,
    world: World,
    sabotage: Sabotage,
}

impl Process {
    /// Returns the join parameters for a node that is not one of the initial voters.
    fn join(&self) -> Option<Join> {
        let joins = self.bootstrap.member(self.node).is_none();
        joins.then(|| Join {
            quorum: self.bootstrap.quorum,
            groups: self.bootstrap.groups,
            lease_max: self.bootstrap.lease_max,
            incarnation: Incarnation::new(self.seed | 1).expect("not 0"),
        })
    }

    async fn run(self) -> turmoil::Result {
        let mut options = NodeOptions::new(self.node);
        options.join = self.join();
        options.bootstrap = options.join.is_none().then_some(self.bootstrap);
        if !self.world.is_production() {
            options.profile = Profile::Fast;
        }
        options.cold_reads = ColdReads::Inline;
        // Small sizes, so that segments are rotated, files are created and removed, and reads access the disk.
        options.wal = WalOptions {
            segment_bytes: 256 << 10,
            spare_bytes: 0,
            cache_bytes: 16 << 10,
            ..WalOptions::default()
        };
        // So small that entries are dropped many times per run. A node that is absent briefly then needs a group snapshot.
        options.snapshot_floor_bytes = 256 << 10;
        options.journal_tail_bytes = 0;
        let of_process = self.disk.clone();
        let failures = of_process.counts().failures;
        let disk = SabotagedDisk::new(self.disk, self.sabotage);
        let drive = drive(self.seed, Arc::clone(&self.shared));
        let transport = transport(self.world);
        // The process died during a write, or a disk operation failed.
        let disk_failed = || of_process.list().is_err() || of_process.counts().failures > failures;
        let is_damaged = self.shared.damaged.load(Ordering::SeqCst);
        let node = match LogNode::start(options, Arc::new(disk), Arc::new(self.clock), transport, drive).await {
            Ok(_) if is_damaged => return Err("a node takes part although its journal is damaged".into()),
            Err(StartError::Wal(error)) if is_damaged && error.is_damage() => {
                tracing::info!(%error, "the journal is damaged: the process ends");
                return std::future::pending().await;
            }
            Ok(node) => node,
            Err(error) if is_disk_error(&error, disk_failed()) => {
                tracing::info!(%error, "the disk failed at the start: the process ends");
                self.shared.failed.store(true, Ordering::SeqCst);
                return std::future::pending().await;
            }
            Err(StartError::Removed { node }) => {
                tracing::info!(%node, "was removed: the process ends");
                return std::future::pending().await;
            }
            Err(error) => return Err(error.into()),
        };
        let port = turmoil::net::TcpListener::bind(("0.0.0.0", PORT)).await?;
        match node.serve(SimPort(port), || {}, std::future::pending()).await {
            // A group can't continue without its journal. It must not stop for any other reason.
            Err(ServeError::GroupStopped) if self.shared.failed.load(Ordering::SeqCst) => std::future::pending().await,
            // The disk error was not detected by the writer of the journal, but by a read of entries for another voter,
            // by a group snapshot, or by the file that marks the node as a participant.
            Err(ServeError::GroupStopped | ServeError::Folder(_)) if disk_failed() => {
                self.shared.failed.store(true, Ordering::SeqCst);
                std::future::pending().await
            }
            // The voter has been replaced, so it isn't restarted.
            Err(error @ (ServeError::JoinRefused(_) | ServeError::Removed { .. })) => {
                tracing::info!(%error, "the process ends");
                std::future::pending().await
            }
            ended => Ok(ended?),
        }
    }
}

/// Whether the start failed because of a disk error, which ends the process. Damage is no disk error: it would be a bug.
fn is_disk_error(error: &StartError, disk_failed: bool) -> bool {
    let refused_journal = matches!(error, StartError::Wal(error) if !error.is_damage());
    let refused_other = matches!(
        error,
        StartError::Identity(IdentityError::Io { .. })
            | StartError::Folder(_)
            | StartError::Restore { .. }
            | StartError::Group { .. }
    );
    refused_journal || disk_failed && refused_other
}

/// Connections without TLS.
pub(crate) fn transport(world: World) -> Transport {
    let short = Timeouts {
        connect: Duration::from_millis(300),
        silence: Duration::from_millis(500),
    };
    let timeouts = if world.is_production() {
        Timeouts::BETWEEN_NODES
    } else {
        short
    };
    Transport::new(Arc::new(SimDial), None, timeouts)
}

/// Runs the writer of the journal in a task instead of a thread. Each batch takes some time, like a sync.
fn drive(seed: u64, shared: Arc<SharedState>) -> Drive {
    Box::new(move |wal: &Wal, writer: WalWriter| {
        let wake = Arc::new(Notify::new());
        let woken = Arc::clone(&wake);
        wal.set_wake(Box::new(move || woken.notify_one()));
        tokio::spawn(write_all(writer, wake, SmallRng::seed_from_u64(seed), shared));
        Box::new(|| {})
    })
}

async fn write_all(mut writer: WalWriter, wake: Arc<Notify>, mut rng: SmallRng, shared: Arc<SharedState>) {
    loop {
        // Usually fast, sometimes as slow as a busy disk.
        let micros = if rng.random_ratio(1, 100) {
            50_000
        } else {
            rng.random_range(100..2_000)
        };
        tokio::time::sleep(Duration::from_micros(micros)).await;
        if shared.stalled.load(Ordering::SeqCst) {
            continue;
        }
        match writer.write_queued() {
            Ok(Wrote::Nothing) => wake.notified().await,
            Ok(Wrote::Batch { .. } | Wrote::Stalled) => {}
            Err(error) => {
                tracing::info!(%error, "the journal failed: the process ends");
                shared.failed.store(true, Ordering::SeqCst);
                return;
            }
        }
    }
}
