//! A log node: its data folder, log groups and port, from start to shutdown.
//! The node votes and acknowledges only under the identity of its folder, and only after recovery is durable. A clean
//! stop hands over leadership first and loses no more than a crash would.
//! The caller opens the disk, sockets and clocks, and handles a permanent disk failure.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use openraft::errors::{InitializeError, RaftError};
use prometheus::Registry;
use tenure_lobby::{Lobby, Seated};
use tenure_log_protocol::APPEND_PAYLOAD_BYTES_MAX;
use tenure_log_storage::{CUT_FILE, Disk, Identity, IdentityError, Scheduling, Wal, WalError, WalOptions, WalWriter};
use tenure_types::{Clock, GroupId, NodeId};
use tenure_wire::log_v1::{LogAnnouncement, RaftStage};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::transport::server::Router;

use crate::active_tenants::ActiveTenants;
use crate::bootstrap::{self, Bootstrap, Bootstrapping, JoinRefused};
use crate::disk_budget::{ByteCounter, DiskBudget};
use crate::full_disk::{avoid_full_disks, watch_disk};
use crate::generated::log_server::LogServer;
use crate::generated::raft_server::RaftServer;
use crate::generated::voters_server::VotersServer;
use crate::group::cut_journal::MissingEntries;
use crate::group::state::{GroupState, SharedState};
use crate::group::upgrade::begin_newer_formats;
use crate::group::{Group, GroupRaft, Parts};
use crate::hand_over::hand_over;
use crate::identity::{Caller, Proof};
use crate::joining::{self, Join};
use crate::members;
use crate::metrics::{self, CountedDisk, Syncs};
use crate::purging::{PurgeLimits, purge_all};
use crate::quota::Retained;
use crate::raft::applier::Applier;
use crate::raft::backoff::Backoff;
use crate::raft::format::{Format, Formats};
use crate::raft::group_snapshot::{GroupIdentity, Incoming, SnapshotFiles};
use crate::raft::health::Health;
use crate::raft::log_store::{ColdReads, Flushed, LogStore};
use crate::raft::network::{Cutoff, Network, RAFT_MESSAGE_BYTES_MAX};
use crate::raft::peers::Peers;
use crate::raft::replay::Replay;
use crate::raft::runtime::with_backoff;
use crate::raft::state_machine::StateMachine;
use crate::raft::timing::Profile;
use crate::raft::types::Voter;
use crate::readiness::Readiness;
use crate::server::{CatchingUp, LogService, RaftService, Verifier, VotersService};
use crate::spread::spread_leaders;
use crate::transport::{Accept, Arrival, HANDSHAKES_MAX, Transport};
use crate::zones::Announcements;

/// Maximum size of a message from a client: the largest append, plus 2 MiB for the rest of the message.
const LOG_MESSAGE_BYTES_MAX: usize = APPEND_PAYLOAD_BYTES_MAX + (2 << 20);

/// Timeout for stopping one group.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of election timeouts after which a replication request without a response is cancelled and retried. Generous,
/// because a large entry takes time on a slow link; the transport detects a dead peer earlier.
const SILENT_ELECTIONS: u32 = 5;

/// Time to wait for calls from a leader that already has this node as a voter. Such a leader sends several in this
/// time.
const CALL_WAIT: Duration = Duration::from_millis(200);

/// Marker file of a folder that takes part in its quorum. Empty.
const TAKES_PART_FILE: &str = "takes-part";

/// Marker file of a folder that was removed from its quorum. Empty.
const REMOVED_FILE: &str = "removed";

/// Options of a log node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Name of the node. Must match the identity in its folder.
    pub node: NodeId,
    /// Bootstrap of a new quorum. Required for the first start on an empty folder; later it is only checked against the
    /// folder. Since 0.1.
    pub bootstrap: Option<Bootstrap>,
    /// Existing quorum to join, if the folder is empty. Alternative to `bootstrap`. Since 0.1.
    pub join: Option<Join>,
    /// Raft timers of the groups. Default conservative. Since 0.1.
    pub profile: Profile,
    /// Limit for the journal and the group snapshots together, in bytes. The node grants credit until seven eighths are
    /// used, counting space for a copy of all untrimmed records, and keeps running beyond that. So untrimmed records
    /// can fill two fifths of the limit, and one tenant two thirds of that. Credit granted earlier and the padding of
    /// batches can exceed the limit, so leave a tenth of the disk free. Default 8 GiB. Since 0.1.
    pub disk_cap_bytes: u64,
    /// Bytes that purging the journal must free before the node writes a group snapshot, which copies the untrimmed
    /// records. Default 256 MiB, at most an eighth of the cap. A larger value makes starts slower, because a node reads
    /// its whole journal. Since 0.1.
    pub snapshot_floor_bytes: u64,
    /// Newest bytes of the journal that are never purged. A voter that was away while they were written needs no group
    /// snapshot. Default 64 MiB, at most an eighth of the cap. Since 0.1.
    pub journal_tail_bytes: u64,
    /// Maximum credit of one stream: the bytes that its owner may append before the next grant. Default 16 MiB: a shard
    /// at full speed writes about that much between two grants, a tenth of a second apart. Since 0.1.
    pub credit_window_bytes: u64,
    /// Maximum number of proposals in flight per group. Default 4: fewer leave the disk idle, more make batches
    /// smaller. Since 0.1.
    pub proposals_in_flight: usize,
    /// Runtimes for the groups, assigned round-robin. Used only with several groups. Default none: all groups run on
    /// the runtime that starts the node. Since 0.1.
    pub runtimes: Vec<Handle>,
    /// Options of the write-ahead log. The salt is set from the folder's incarnation, and a segment is at most a
    /// sixteenth of the cap.
    pub wal: WalOptions,
    /// Execution of reads that need the disk. Default outside the node's thread.
    pub cold_reads: ColdReads,
    /// Newest storage format that the node reads. It writes this format once all members of a group read it. Default
    /// the format of this version; tests of upgrades set older ones.
    pub format: Format,
    /// Registry for the node's metrics. Default a new one that nothing scrapes.
    pub registry: Registry,
    /// Availability zone of the node. Leadership of a group moves to a voter in the zone of most of its primaries.
    /// Default empty: unknown. Since 0.1.
    pub zone: String,
    /// Address of the Prometheus endpoint of this process, reported to clients that list the members. Default none.
    /// Since 0.1.
    pub metrics: Option<SocketAddr>,
}

impl NodeOptions {
    /// Returns the default options for a node with this name.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            bootstrap: None,
            join: None,
            profile: Profile::default(),
            disk_cap_bytes: 8 << 30,
            snapshot_floor_bytes: 256 << 20,
            journal_tail_bytes: 64 << 20,
            credit_window_bytes: 16 << 20,
            proposals_in_flight: 4,
            runtimes: Vec::new(),
            wal: WalOptions::default(),
            cold_reads: ColdReads::OffThread,
            format: Format::OWN,
            registry: Registry::new(),
            zone: String::new(),
            metrics: None,
        }
    }
}

/// Starts the writer of the write-ahead log: a thread on a real machine ([`drive_by_thread`]), a task in the
/// simulation. Returns a function that waits until everything is written after the log was closed.
pub type Drive = Box<dyn FnOnce(&Wal, WalWriter) -> WaitWritten + Send>;

/// Waits until a closed write-ahead log has written everything. May block.
pub type WaitWritten = Box<dyn FnOnce() + Send>;

/// Runs the writer of the write-ahead log on its own thread. Calls `on_fatal` when the disk fails. `on_fatal` must end
/// the process: after a failed sync the kernel's cache may differ from the disk, so the node can no longer trust what
/// it reads.
pub fn drive_by_thread(scheduling: Scheduling, on_fatal: Box<dyn FnOnce(WalError) + Send>) -> Drive {
    Box::new(move |_, writer| {
        let thread = writer.spawn(on_fatal, scheduling);
        Box::new(move || thread.join())
    })
}

/// Error of a node that cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The folder is empty, and the options contain neither a bootstrap nor a quorum to join.
    #[error("the data folder is empty, and there is neither a bootstrap file nor a join file")]
    NoIdentity,
    /// The bootstrap does not list this node.
    #[error("{node} is not listed in the bootstrap file")]
    NotAMember {
        /// Name in the options.
        node: NodeId,
    },
    /// The folder belongs to another node.
    #[error("the data folder belongs to {found}, not to {node}")]
    OtherNode {
        /// Name in the options.
        node: NodeId,
        /// Name in the folder.
        found: NodeId,
    },
    /// The folder belongs to another quorum than the bootstrap or join options.
    #[error("the data folder belongs to another quorum than the bootstrap or join file")]
    OtherQuorum,
    /// The node was removed from its quorum, so the folder is no longer needed.
    #[error("{node} was removed from its quorum")]
    Removed {
        /// The node.
        node: NodeId,
    },
    /// The identity file cannot be read or written.
    #[error("the identity file of the data folder cannot be read or written")]
    Identity(#[from] IdentityError),
    /// The journal cannot be recovered. The node must not vote.
    #[error("the journal cannot be recovered")]
    Wal(#[from] WalError),
    /// Recovering the journal panicked. This is a bug, not damage in the folder.
    #[error("recovering the journal panicked")]
    Panicked(#[source] io::Error),
    /// A group cannot be restored from its snapshot and journal. The node must not vote.
    #[error("{group} cannot be restored")]
    Restore {
        /// The group.
        group: GroupId,
        /// Missing or damaged part of the journal or the snapshot.
        source: io::Error,
    },
    /// The folder cannot be read or written.
    #[error("the data folder cannot be read or written")]
    Folder(#[source] io::Error),
    /// The registry already contains the metrics of a node.
    #[error("the metrics of the node cannot be registered")]
    Metrics(#[from] prometheus::Error),
    /// The operating system refused to start a thread.
    #[error("a thread of the node cannot be started")]
    Thread(#[source] io::Error),
    /// openraft refused to start.
    #[error("{group} cannot be started: {why}")]
    Group {
        /// The group.
        group: GroupId,
        /// Error message of openraft.
        why: String,
    },
}

/// Reason for which a serving node stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The node must not take part in the quorum.
    #[error("this node must not take part")]
    JoinRefused(#[from] JoinRefused),
    /// The port failed.
    #[error("serving failed")]
    Port(#[from] tonic::transport::Error),
    /// The marker file of the folder could not be written.
    #[error("the data folder cannot be written")]
    Folder(#[source] io::Error),
    /// The node was removed from its quorum.
    #[error("{node} was removed from its quorum")]
    Removed {
        /// The node.
        node: NodeId,
    },
    /// A group stopped by itself, for example after an entry that it could not read. The log contains the reason.
    #[error("a log group of this node has stopped; the log of the node says why")]
    GroupStopped,
}

/// A recovered log node that is ready to serve.
pub struct LogNode {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    identity: Identity,
    bootstrap: Option<Bootstrap>,
    bootstrapping: Bootstrapping,
    groups: Arc<Vec<Group>>,
    tasks: JoinSet<()>,
    transport: Transport,
    announcements: Announcements,
    router: Router,
    /// `None` in the simulation, whose connections do not declare their purpose.
    catching_up: Option<CatchingUp>,
    wal: Wal,
    wait_written: WaitWritten,
}

impl LogNode {
    /// Recovers the node from `disk` and starts its groups. The groups wait for their voters until the node serves.
    pub fn start(
        options: NodeOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        transport: Transport,
        drive: Drive,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // Boxed, like `serve_all`: otherwise every crate that awaits the future would compile it again.
        Box::pin(async move {
            let identity = identity_of(disk.as_ref(), &options)?;
            let wal_options = wal_options(&options, &identity);
            let syncs = Arc::new(Syncs::register(&options.registry, Arc::clone(&clock))?);
            let sync = Arc::clone(&syncs.small_syncs);
            let counted = CountedDisk {
                disk: Arc::clone(&disk),
                syncs,
            };
            let budget = budget_of(&options, &identity);
            let active_tenants = ActiveTenants::default();
            let stored = (0..identity.groups).map(GroupId::new).map(|id| {
                StoredGroup::new(
                    snapshot_files(&disk, &identity, &budget, id, options.format),
                    &identity,
                    &options,
                    &active_tenants,
                )
            });
            let stored: Vec<_> = stored.collect();
            let recovering = recover_journal(&stored, &identity, &clock, counted, wal_options, options.cold_reads);
            let (wal, writer) = recovering.await?;
            budget.open(&wal);
            let wait_written = drive(&wal, writer);
            let bootstrapping = Bootstrapping::new(stage_of(disk.as_ref())?, options.bootstrap.as_ref());
            let (here, mut tasks) = (caller(&identity), JoinSet::new());
            metrics::register_journal(&options.registry, &wal, &budget)?;
            let (watched, segment_bytes) = (Arc::clone(&disk), wal_options.segment_bytes);
            tasks.spawn(watch_disk(
                watched,
                Arc::clone(&budget),
                segment_bytes,
                options.cold_reads,
            ));
            let flushed = Flushed::default();
            let mut groups = Vec::new();
            for group in stored {
                let runtime = runtime_of(group.snapshots.identity.group, &identity, &options.runtimes);
                let starting = async {
                    let parts = start_group(group, &identity, &options, &wal, &flushed, &clock, &transport).await?;
                    Ok::<_, StartError>(Group::start(parts, Arc::clone(&sync), &mut tasks))
                };
                groups.push(Box::pin(in_runtime(runtime, starting)).await?);
            }
            tasks.extend(groups.iter().cloned().map(avoid_full_disks));
            let groups = Arc::new(groups);
            metrics::register_groups(&options.registry, &groups)?;
            let proof = if transport.credentials().is_some() {
                Proof::Certificate
            } else {
                Proof::Nothing
            };
            let announcement = LogAnnouncement {
                node: identity.node.get(),
                zone: options.zone.clone(),
                metrics: options.metrics.map_or_else(String::new, |address| address.to_string()),
            };
            let announcements = Announcements::default();
            announcements.note(announcement.clone());
            tasks.spawn(spread_leaders(
                Arc::clone(&groups),
                options.profile,
                announcements.clone(),
            ));
            tasks.spawn(purge_all(Arc::clone(&groups), purge_limits(&options), budget));
            tasks.spawn(begin_newer_formats(Arc::clone(&groups)));
            let verifier = Verifier::default();
            metrics::register_damage(&options.registry, &verifier)?;
            let service = LogService {
                groups: Arc::clone(&groups),
                verifier,
                announcements: announcements.clone(),
                credentials: transport.credentials().cloned(),
                denied: metrics::register_denials(&options.registry)?,
            };
            let catching_up = if transport.credentials().is_some() {
                let router = transport.server().add_service(log_server(service.clone()));
                Some(CatchingUp::start(router, transport.clone()).map_err(StartError::Thread)?)
            } else {
                None
            };
            let router = transport
                .server()
                .add_service(log_server(service))
                .add_service(raft_server(here, &groups, &bootstrapping, proof))
                .add_service(VotersServer::new(VotersService {
                    here,
                    lease_max: identity.lease_max,
                    groups: Arc::clone(&groups),
                    proof,
                    announcement,
                }));
            Ok(Self {
                disk,
                clock,
                identity,
                bootstrap: options.bootstrap,
                bootstrapping,
                groups,
                tasks,
                transport,
                announcements,
                router,
                catching_up,
                wal,
                wait_written,
            })
        })
    }

    /// Groups of the node, by number.
    #[cfg(test)]
    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Returns a handle that says whether the node has caught up.
    pub fn readiness(&self) -> Readiness {
        Readiness::new(self.identity.node, &self.groups)
    }

    /// Identity of the node's folder.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Serves until `stop` resolves, then shuts down cleanly. Calls `serving` once the port answers.
    pub fn serve<'a>(
        self,
        port: impl Accept,
        serving: impl FnOnce() + Send + 'a,
        stop: impl Future<Output = ()> + Send + 'a,
    ) -> BoxFuture<'a, Result<(), ServeError>> {
        self.serve_all(accepted(port).boxed(), Box::new(serving), Box::pin(stop))
    }

    fn serve_all<'a>(
        self,
        connections: BoxStream<'static, Arrival>,
        serving: Box<dyn FnOnce() + Send + 'a>,
        stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<(), ServeError>> {
        Box::pin(async move {
            let Self {
                disk,
                clock,
                identity,
                bootstrap,
                bootstrapping,
                groups,
                mut tasks,
                transport,
                announcements,
                router,
                catching_up,
                wal,
                wait_written,
            } = self;
            let connections = match catching_up {
                Some(thread) => thread.take_from(connections).boxed(),
                None => connections,
            };
            let serve = router.serve_with_incoming(transport.secure(connections));
            let filled = || remove_cut_marker(disk.as_ref());
            let removed = members::until_removed(
                caller(&identity),
                Arc::clone(&groups),
                transport.clone(),
                announcements,
                filled,
            );
            let begin = begin(
                Arc::clone(&disk),
                clock,
                identity.node,
                bootstrap,
                bootstrapping,
                Arc::clone(&groups),
                transport,
            );
            serving();
            let outcome = tokio::select! {
                outcome = serve => outcome.map_err(ServeError::from),
                refused = begin => refused,
                () = removed => mark_removed(disk.as_ref(), identity.node),
                // Tasks of a group end only when the group has stopped.
                _ = tasks.join_next() => Err(ServeError::GroupStopped),
                () = async {
                    stop.await;
                    hand_over(&groups).await;
                } => Ok(()),
            };
            // Dropped before the groups stop. Otherwise the end of a group would count as a failure.
            drop(tasks);
            groups.iter().for_each(Group::stop);
            for group in groups.iter() {
                // A group that stopped by itself has already logged the reason.
                let _ = tokio::time::timeout(STOP_TIMEOUT, group.raft().shutdown()).await;
            }
            wal.close();
            // Waiting for the disk must not block the node's thread. The wait panics only if the journal's thread
            // panicked.
            let _ = tokio::task::spawn_blocking(wait_written).await;
            outcome
        })
    }
}

/// Stored state of a group before its Raft starts.
struct StoredGroup {
    snapshots: SnapshotFiles,
    state: SharedState,
}

impl StoredGroup {
    /// Creates the state without reading anything.
    fn new(
        snapshots: SnapshotFiles,
        identity: &Identity,
        options: &NodeOptions,
        active_tenants: &ActiveTenants,
    ) -> Self {
        let budget = Arc::clone(&snapshots.budget);
        let mut state = GroupState::new(identity.lease_max, options.credit_window_bytes, budget);
        state.active_tenants = active_tenants.clone();
        Self {
            snapshots,
            state: SharedState::new(state),
        }
    }
}

/// Recovers the journal and applies the entries of the groups in the same pass, so that a start reads everything once.
/// Runs where blocking reads run: it takes as long as the disk needs, and the node may be stopped meanwhile.
async fn recover_journal(
    stored: &[StoredGroup],
    identity: &Identity,
    clock: &Arc<dyn Clock>,
    disk: CountedDisk,
    options: WalOptions,
    cold_reads: ColdReads,
) -> Result<(Wal, WalWriter), StartError> {
    let applier = |group: &StoredGroup| Applier::new(group.state.clone(), Arc::clone(clock));
    let groups = stored.iter().map(|group| (group.snapshots.clone(), applier(group)));
    let (groups, count) = (groups.collect::<Vec<_>>(), identity.groups);
    let recovering = move || -> Result<(Wal, WalWriter), StartError> {
        let mut replay = Replay::default();
        for (snapshots, applier) in groups {
            let (group, begun) = (snapshots.identity.group, replay.begin(&snapshots, applier));
            begun.map_err(|source| StartError::Restore { group, source })?;
        }
        Ok(Wal::open_with_listener(Arc::new(disk), count, options, &mut replay)?)
    };
    cold_reads.run(recovering).await.map_err(StartError::Panicked)?
}

/// Returns the limits for purging the journal.
fn purge_limits(options: &NodeOptions) -> PurgeLimits {
    let (floor_bytes, tail_bytes) = (options.snapshot_floor_bytes, options.journal_tail_bytes);
    PurgeLimits {
        floor_bytes,
        tail_bytes,
    }
    .within(options.disk_cap_bytes)
}

/// Returns the options of the write-ahead log for this folder. A small log has small segments, because spare segments
/// also use space.
pub(crate) fn wal_options(options: &NodeOptions, identity: &Identity) -> WalOptions {
    WalOptions {
        segment_bytes: options.wal.segment_bytes.min(options.disk_cap_bytes / 16),
        spare_bytes: options.wal.spare_bytes.min(options.disk_cap_bytes / 16),
        salt: identity.incarnation.get(),
        ..options.wal
    }
}

/// Creates the accounting of the disk space. It grants nothing until the journal is open.
pub(crate) fn budget_of(options: &NodeOptions, identity: &Identity) -> Arc<DiskBudget> {
    let limits = purge_limits(options);
    let retained_bytes = limits.floor_bytes + limits.tail_bytes;
    Arc::new(DiskBudget {
        wal: OnceLock::new(),
        cap_bytes: options.disk_cap_bytes,
        journal_bytes_min: retained_bytes.saturating_add(wal_options(options, identity).spare_bytes_max()),
        groups: identity.groups,
        snapshots: ByteCounter::default(),
        retained: Retained::default(),
        copying: ByteCounter::default(),
        is_disk_full: false.into(),
    })
}

/// Returns the location and settings of a group's snapshots.
pub(crate) fn snapshot_files(
    disk: &Arc<dyn Disk>,
    identity: &Identity,
    budget: &Arc<DiskBudget>,
    group: GroupId,
    format: Format,
) -> SnapshotFiles {
    SnapshotFiles {
        disk: Arc::clone(disk),
        identity: GroupIdentity {
            quorum: identity.quorum,
            group,
        },
        formats: Formats::up_to(format),
        budget: Arc::clone(budget),
        incoming: Incoming::default(),
    }
}

fn log_server(service: LogService) -> LogServer<LogService> {
    LogServer::new(service)
        .max_decoding_message_size(LOG_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(LOG_MESSAGE_BYTES_MAX)
}

fn raft_server(
    here: Caller,
    groups: &Arc<Vec<Group>>,
    bootstrapping: &Bootstrapping,
    proof: Proof,
) -> RaftServer<RaftService> {
    let service = RaftService {
        here,
        groups: Arc::clone(groups),
        bootstrapping: bootstrapping.clone(),
        proof,
    };
    RaftServer::new(service)
        .max_decoding_message_size(RAFT_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(RAFT_MESSAGE_BYTES_MAX)
}

fn caller(identity: &Identity) -> Caller {
    Caller {
        quorum: identity.quorum,
        node: identity.node,
        incarnation: identity.incarnation,
    }
}

/// Returns the identity of the folder. Creates one in an empty folder for a member of the bootstrap or a node that
/// joins.
fn identity_of(disk: &dyn Disk, options: &NodeOptions) -> Result<Identity, StartError> {
    if let Some(identity) = Identity::read(disk)? {
        check_identity(disk, options, &identity)?;
        return Ok(identity);
    }
    if let Some(join) = &options.join {
        return joining::begin(disk, options.node, join);
    }
    let bootstrap = options.bootstrap.as_ref().ok_or(StartError::NoIdentity)?;
    let member = bootstrap
        .member(options.node)
        .ok_or(StartError::NotAMember { node: options.node })?;
    let identity = Identity {
        quorum: bootstrap.quorum,
        node: member.node,
        incarnation: member.incarnation,
        groups: bootstrap.groups,
        lease_max: bootstrap.lease_max,
    };
    identity.create(disk)?;
    Ok(identity)
}

/// Checks that an existing folder matches the options and was not removed from its quorum.
pub(crate) fn check_identity(disk: &dyn Disk, options: &NodeOptions, identity: &Identity) -> Result<(), StartError> {
    let (node, found) = (options.node, identity.node);
    if found != node {
        return Err(StartError::OtherNode { node, found });
    }
    let begins = options.bootstrap.as_ref().map(|bootstrap| bootstrap.quorum);
    let joins = options.join.as_ref().map(|join| join.quorum);
    if begins.or(joins).is_some_and(|quorum| quorum != identity.quorum) {
        return Err(StartError::OtherQuorum);
    }
    if has_file(disk, REMOVED_FILE).map_err(StartError::Folder)? {
        return Err(StartError::Removed { node });
    }
    if options.join.is_some() {
        joining::check(disk)?;
    }
    Ok(())
}

/// Returns `Ready` for a folder that already takes part, and `Fresh` for any other, which must first ask the other
/// members.
fn stage_of(disk: &dyn Disk) -> Result<RaftStage, StartError> {
    let marked = is_marked(disk).map_err(StartError::Folder)?;
    Ok(if marked { RaftStage::Ready } else { RaftStage::Fresh })
}

/// Whether the folder takes part in its quorum.
pub(crate) fn is_marked(disk: &dyn Disk) -> io::Result<bool> {
    has_file(disk, TAKES_PART_FILE)
}

fn has_file(disk: &dyn Disk, name: &str) -> io::Result<bool> {
    Ok(disk.list()?.iter().any(|file| file == name))
}

/// Returns the runtime of a group, or `None` for the runtime that started the node. A single group always uses that
/// one: another thread would not help.
fn runtime_of(group: GroupId, identity: &Identity, runtimes: &[Handle]) -> Option<Handle> {
    let index = usize::try_from(group.get()).ok()?.checked_rem(runtimes.len())?;
    runtimes.get(index).filter(|_| identity.groups > 1).cloned()
}

/// Polls `starting` inside `runtime`, if there is one, so that the tasks it spawns run there.
async fn in_runtime<T>(runtime: Option<Handle>, starting: impl Future<Output = T>) -> T {
    let mut starting = pin!(starting);
    poll_fn(|cx| {
        let _guard = runtime.as_ref().map(Handle::enter);
        starting.as_mut().poll(cx)
    })
    .await
}

async fn start_group(
    group: StoredGroup,
    identity: &Identity,
    options: &NodeOptions,
    wal: &Wal,
    flushed: &Flushed,
    clock: &Arc<dyn Clock>,
    transport: &Transport,
) -> Result<Parts, StartError> {
    let StoredGroup { snapshots, state } = group;
    let id = snapshots.identity.group;
    let refused = |why: String| StartError::Group { group: id, why };
    let store = LogStore::new(wal.clone(), flushed.clone(), id, options.cold_reads).in_formats(&snapshots.formats);
    let network = Network {
        peers: Peers::new(transport.clone()),
        health: Health::default(),
        caller: caller(identity),
        group: id,
        silence_max: options.profile.election_max() * SILENT_ELECTIONS,
        backoff: Backoff::new(),
        cold_reads: options.cold_reads,
        cutoff: Cutoff::default(),
        formats: snapshots.formats.clone(),
    };
    let config = options.profile.config().map_err(|error| refused(error.to_string()))?;
    let mut state_machine = StateMachine::new(state.clone(), Arc::clone(clock), store.clone(), snapshots.clone());
    let is_cut = has_file(snapshots.disk.as_ref(), CUT_FILE).map_err(StartError::Folder)?;
    let restored = state_machine.restore().await;
    restored.map_err(|source| StartError::Restore { group: id, source })?;
    let raft = GroupRaft::new(
        identity.node.get(),
        config,
        network.clone(),
        store.clone(),
        state_machine,
    );
    let raft = with_backoff(network.backoff.clone(), raft).await;
    Ok(Parts {
        id,
        raft: raft.map_err(|error| refused(error.to_string()))?,
        state,
        store,
        snapshots,
        network,
        clock: Arc::clone(clock),
        proposals_in_flight: options.proposals_in_flight,
        missing_entries: if is_cut {
            MissingEntries::Unknown
        } else {
            MissingEntries::Nothing
        },
    })
}

/// Bootstraps a new quorum. Returns only if the node must not take part; otherwise it waits forever.
async fn begin(
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    here: NodeId,
    bootstrap: Option<Bootstrap>,
    bootstrapping: Bootstrapping,
    groups: Arc<Vec<Group>>,
    transport: Transport,
) -> Result<(), ServeError> {
    if let Some(bootstrap) = bootstrap {
        if !bootstrapping.takes_part() {
            // 1. Check that every member has a new folder and the same bootstrap. 2. Write the marker file of this
            //    folder and sync it. 3. Take part.
            // After a crash before 2 the node starts over. After 2 it does not ask again, because all folders were new
            // at that time.
            let all_are_new = async {
                bootstrap::wait_for_all(&bootstrap, here, &transport, RaftStage::Fresh).await?;
                tokio::time::sleep(CALL_WAIT).await;
                Ok::<_, ServeError>(())
            };
            tokio::select! {
                biased;
                member = bootstrapping.called() => return Err(JoinRefused::Begun { member }.into()),
                seen = all_are_new => seen?,
            }
            bootstrap.check_age(clock.wall())?;
            mark(disk.as_ref()).map_err(ServeError::Folder)?;
            bootstrapping.reach(RaftStage::Ready);
            tracing::info!(%here, "takes part in a new quorum");
        }
        let is_first = bootstrap.first().is_some_and(|first| first.node == here);
        if is_first && !groups.iter().all(|group| group.store().has_entries()) {
            bootstrap::wait_for_all(&bootstrap, here, &transport, RaftStage::Ready)
                .await
                .or_else(ignore_begun)?;
            initialize(&bootstrap, &groups).await;
        }
    }
    std::future::pending().await
}

/// Ignores that the quorum has begun: the first member may have crashed after initializing only some of the groups.
fn ignore_begun(refused: JoinRefused) -> Result<(), JoinRefused> {
    match refused {
        JoinRefused::Begun { .. } => Ok(()),
        other @ (JoinRefused::TooLate | JoinRefused::OtherIncarnation { .. }) => Err(other),
    }
}

/// Writes the marker file by which a folder takes part in its quorum.
pub(crate) fn mark(disk: &dyn Disk) -> io::Result<()> {
    disk.create(TAKES_PART_FILE)?.sync_all()?;
    disk.sync_folder()
}

/// Records on disk that the journal is complete again. If that fails, the next start asks the other voters again.
fn remove_cut_marker(disk: &dyn Disk) {
    let removed = has_file(disk, CUT_FILE).and_then(|is_cut| {
        if is_cut {
            disk.remove(CUT_FILE)?;
            disk.sync_folder()?;
        }
        Ok(())
    });
    if let Err(error) = removed {
        tracing::info!(%error, "could not remove the marker of a truncated journal; the next start asks the other voters again");
    }
}

/// Records on disk that the node was removed, so that its next start does not ask the other members. If that fails, the
/// next start asks again.
fn mark_removed(disk: &dyn Disk, node: NodeId) -> Result<(), ServeError> {
    let noted = disk.create(REMOVED_FILE).and_then(|file| file.sync_all());
    if let Err(error) = noted.and_then(|()| disk.sync_folder()) {
        tracing::info!(%error, "could not mark the data folder as removed; the next start asks the other members again");
    }
    Err(ServeError::Removed { node })
}

async fn initialize(bootstrap: &Bootstrap, groups: &[Group]) {
    let members: BTreeMap<u64, Voter> = bootstrap
        .members
        .iter()
        .map(|member| {
            let voter = Voter {
                address: member.address.clone(),
                incarnation: Some(member.incarnation),
            };
            (member.node.get(), voter)
        })
        .collect();
    for group in groups {
        match group.raft().initialize(members.clone()).await {
            // After a crash the group may already be initialized.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => tracing::error!(%error, "a group could not be initialized"),
        }
    }
}

/// Stream of accepted connections, each with a seat until it has shown a certificate. A failed accept is logged and skipped.
fn accepted(port: impl Accept) -> impl futures::Stream<Item = Arrival> {
    let lobby: Lobby = Lobby::new(HANDSHAKES_MAX);
    futures::stream::unfold((port, lobby), |(mut port, lobby)| async {
        loop {
            lobby.pace().await;
            match port.accept().await {
                Ok((io, peer)) => {
                    let (stream, seat) = (io, lobby.enter(peer));
                    return Some((Seated { stream, seat }, (port, lobby)));
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    // Some errors persist, such as a lack of file descriptors. The pause avoids a busy loop.
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        }
    })
}
