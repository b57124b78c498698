//! A log group on one node: its Raft, its applied state, and the handling of calls.
//! A logged call is answered with the result of the entry that contains it. Renewals and descriptions are answered only
//! after a round that began later has confirmed this node as the leader. In every other case the answer is that the
//! outcome is unknown. `server` handles the connections.

pub(crate) mod answers;
pub(crate) mod confirm;
mod credit;
pub(crate) mod cut_journal;
pub(crate) mod index;
pub(crate) mod ingress;
pub(crate) mod records;
pub(crate) mod state;
pub(crate) mod tail;
mod trim_check;
pub(crate) mod upgrade;
pub(crate) mod voters;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex as StdMutex};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::{Instant as _, Raft, RaftMetrics, RaftState};
use tenure_log::{CallError, Credit, GroupStatus, Renewed, StreamStatus, Unknown};
use tenure_log_protocol::{Answer, Create, NotHeld, Renew, Sender, Unsettled};
use tenure_types::{BootTime, Clock, GroupId, Lsn, NodeId, StreamId, TenantId};
use tokio::sync::{Mutex, Notify, Semaphore, oneshot, watch};
use tokio::task::JoinSet;

use self::answers::Responder;
use self::confirm::Confirmer;
use self::cut_journal::MissingEntries;
use self::ingress::call_stats::CallStats;
use self::ingress::window::{RecentMinimum, Window};
use self::ingress::{Arrived, Ingress, Submitted};
use self::state::{Noted, SharedState};
use self::tail::{OldReads, Reader};
use crate::convert;
use crate::metrics::MeasuredGroup;
use crate::raft::group_snapshot::{GroupSnapshot, SnapshotFiles};
use crate::raft::health::{Health, Problem};
use crate::raft::log_store::LogStore;
use crate::raft::network::Network;
use crate::raft::state_machine::StateMachine;
use crate::raft::timing::{LeaderContact, send_heartbeats};
use crate::raft::types::{LeaderId, LogId, TypeConfig};
use crate::zones::{Announcements, Primaries};

/// Raft instance of a group.
pub(crate) type GroupRaft = Raft<TypeConfig, StateMachine>;

/// Reads the state of openraft's core between two of its tasks. Replaces `with_raft_state`, which logs an error if its
/// caller has given up.
pub(crate) async fn read_state<T: Send + 'static>(
    raft: &GroupRaft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Result<T, Fatal<TypeConfig>> {
    let (sender, receiver) = oneshot::channel();
    let send = |state: &RaftState<TypeConfig>| {
        // Fails if the caller has given up.
        let _ = sender.send(read(state));
    };
    raft.external_request(send).await?;
    receiver.await.map_err(|_| Fatal::Stopped)
}

/// Number of election timeouts without a message from the leader after which the group is reported as without a leader.
const ELECTIONS_WITHOUT_LEADER: u32 = 2;

/// Maximum number of concurrent appends to streams that are not applied on this node. Such appends are rare; the limit
/// keeps a flood of them from filling the confirmation rounds.
const UNKNOWN_STREAMS_MAX: usize = 256;

/// Maximum number of concurrent reads of old records from the disk, for all readers of a group. The journal's writes
/// have precedence.
const OLD_READS_MAX: usize = 2;

/// Components of a group.
pub(crate) struct Parts {
    /// Id of the group.
    pub id: GroupId,
    /// Started Raft instance.
    pub raft: GroupRaft,
    /// State to which the Raft state machine applies entries.
    pub state: SharedState,
    /// Raft log in the journal.
    pub store: LogStore,
    /// Location of the group snapshots.
    pub snapshots: SnapshotFiles,
    /// Connections to the other voters.
    pub network: Network,
    /// Clocks of the machine.
    pub clock: Arc<dyn Clock>,
    /// Maximum number of proposals in flight.
    pub proposals_in_flight: usize,
    /// Entries that this node may have acknowledged but no longer has.
    pub missing_entries: MissingEntries,
}

/// A log group. Clones are handles to the same group.
#[derive(Clone)]
pub(crate) struct Group {
    id: GroupId,
    raft: GroupRaft,
    state: SharedState,
    store: LogStore,
    snapshots: SnapshotFiles,
    ingress: Ingress,
    confirmer: Confirmer,
    /// Connections to the other voters.
    network: Network,
    /// Held during a membership change.
    membership_change: Arc<Mutex<()>>,
    clock: Arc<dyn Clock>,
    /// Permits for appends to streams that may not exist. Each needs a confirmation round.
    unknown_streams: Arc<Semaphore>,
    /// Held while a trim is checked against the records. One at a time, because each check reads whole entries.
    trim_check: Arc<Mutex<()>>,
    old_reads: Arc<OldReads>,
    leader_changes: Arc<AtomicU64>,
    /// Time of the last message from the leader, if that is another node.
    leader_contact: LeaderContact,
    /// Whether the node is stopping.
    stopping: Arc<watch::Sender<bool>>,
    /// Zones of the owners that renewed their leases recently.
    primaries: Arc<Primaries>,
    missing_entries: Arc<StdMutex<MissingEntries>>,
}

impl Group {
    /// Starts the tasks of a group in `tasks`. `sync` is the shortest recent sync of a small batch.
    pub(crate) fn start(parts: Parts, sync: Arc<RecentMinimum>, tasks: &mut JoinSet<()>) -> Self {
        let Parts {
            id,
            raft,
            state,
            store,
            snapshots,
            network,
            clock,
            proposals_in_flight,
            missing_entries,
        } = parts;
        let round = Arc::<RecentMinimum>::default();
        let confirmer = Confirmer::new(Arc::clone(&clock), Arc::clone(&round));
        let ingress = Ingress::new(
            proposals_in_flight,
            Arc::clone(&clock),
            state.lock().active_tenants.clone(),
            Window { sync, round },
        );
        tasks.spawn(ingress.clone().propose_all(raft.clone(), state.clone(), store.clone()));
        tasks.spawn(confirmer.clone().confirm_all(raft.clone(), network.clone()));
        tasks.spawn(network.peers.clone().probe_all(raft.clone(), network.caller.quorum));
        let leader_changes = Arc::default();
        tasks.spawn(until_stopped(raft.clone(), Arc::clone(&leader_changes)));
        tasks.spawn(send_heartbeats(raft.clone(), network.backoff.clone()));
        Self {
            id,
            raft,
            state,
            store,
            snapshots,
            ingress,
            confirmer,
            network,
            membership_change: Arc::default(),
            clock,
            unknown_streams: Arc::new(Semaphore::new(UNKNOWN_STREAMS_MAX)),
            trim_check: Arc::default(),
            old_reads: Arc::new(OldReads::new(OLD_READS_MAX)),
            leader_changes,
            leader_contact: LeaderContact::default(),
            stopping: Arc::new(watch::Sender::new(false)),
            primaries: Arc::default(),
            missing_entries: Arc::new(StdMutex::new(missing_entries)),
        }
    }

    /// Returns the Raft instance, for messages of the other voters.
    pub(crate) fn raft(&self) -> &GroupRaft {
        &self.raft
    }

    /// Returns the time of the last message from the leader. The caller updates it with each accepted append.
    pub(crate) fn leader_contact(&self) -> LeaderContact {
        self.leader_contact.clone()
    }

    /// Returns the health of the members, which the caller updates.
    pub(crate) fn health(&self) -> &Health {
        &self.network.health
    }

    /// Finds the members that are behind, if this node is the leader.
    pub(crate) fn check_progress(&self) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let index = |log_id: Option<LogId>| log_id.map(|log_id| log_id.index);
        let synced = metrics.replication.iter().flatten();
        let synced = synced.map(|(node, last)| (NodeId::new(*node), index(*last)));
        self.health().check_progress(index(metrics.cluster_committed), synced);
    }

    /// Whether the disk of this node is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.snapshots.budget.is_disk_full()
    }

    /// Decides by the known disks of the voters whether the group takes writes. Returns the status with these.
    pub(crate) fn check_disks(&self) -> GroupStatus {
        self.health().note_answer(self.network.caller.node, self.is_disk_full());
        let status = self.status();
        self.state.lock().are_disks_full = status.are_disks_full();
        status
    }

    /// Marks the group as stopping, before its Raft ends. Then requests no longer reach openraft, which would log an
    /// error for each.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether [`stop`](Self::stop) was called.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Returns once [`stop`](Self::stop) is called.
    pub(crate) fn stops(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut stopping = self.stopping.subscribe();
        async move { _ = stopping.wait_for(|stopping| *stopping).await.is_ok() }
    }

    /// Returns the group's Raft log.
    pub(crate) fn store(&self) -> &LogStore {
        &self.store
    }

    /// Returns the group snapshot, if there is one.
    pub(crate) fn snapshot(&self) -> Option<Arc<GroupSnapshot>> {
        self.state.lock().snapshot.clone()
    }

    /// Returns the location of the group snapshots.
    pub(crate) fn snapshot_files(&self) -> &SnapshotFiles {
        &self.snapshots
    }

    /// Whether this node leads the group, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state.is_leader()
    }

    /// Returns the last entry that openraft can purge.
    pub(crate) fn droppable(&self) -> Option<u64> {
        let snapshot = self.raft.metrics().borrow_watched().snapshot;
        snapshot.map(|last| last.index)
    }

    /// Returns the last applied entry, and the last entry that the snapshot covers.
    pub(crate) fn applied_and_covered(&self) -> (Option<u64>, Option<u64>) {
        let state = self.state.lock();
        let covered = state.snapshot.as_ref().and_then(|snapshot| snapshot.last());
        let index = |log_id: Option<LogId>| log_id.map(|log_id| log_id.index);
        (index(state.applied), index(covered))
    }

    /// Whether the group snapshot is being sent to another voter.
    pub(crate) fn is_sending_snapshot(&self) -> bool {
        let state = self.state.lock();
        state.snapshot.as_ref().is_some_and(|snapshot| snapshot.is_being_sent())
    }

    /// Returns a notification for the end of an attempt to make a snapshot.
    pub(crate) fn snapshot_attempted(&self) -> Arc<Notify> {
        Arc::clone(&self.state.lock().attempted)
    }

    /// Sends a group snapshot to voters that lack this entry, instead of entries. `None` disables this.
    pub(crate) fn set_cutoff(&self, entry: Option<u64>) {
        if self.network.cutoff.set(entry)
            && let Some(entry) = entry
        {
            tracing::warn!(group = %self.id, entry, "a voter is too slow: sending it a group snapshot and purging the missing entries");
        }
    }

    /// Submits a well-formed logged call. `sender` is set for appends only.
    pub(crate) fn submit(&self, arrived: Arrived, stream: StreamId, sender: Option<Sender>) {
        let leadership = match self.leadership() {
            Ok(leadership) => leadership,
            Err(unknown) => return arrived.responder.unknown(unknown),
        };
        let tenant = match sender.map(|sender| self.note(leadership, stream, sender)) {
            // No verdict, so an owner that has kept to its credit would lose nothing.
            Some(Noted::Yes { tenant }) if self.snapshots.budget.is_overdrawn(tenant, self.now()) => {
                return arrived.responder.unknown(Unknown::Busy);
            }
            Some(Noted::Yes { tenant }) => Some(tenant),
            Some(Noted::NoStream) => return self.answer_without_stream(stream, arrived.responder),
            None => self.state.lock().tenant_of(stream),
        };
        self.ingress.submit(Submitted {
            arrived,
            stream,
            tenant,
            is_append: sender.is_some(),
        });
    }

    /// Answers a call that its caller has no right to. Only the leader says so: another node may not know of a new right yet.
    pub(crate) fn deny(&self, responder: Responder) {
        responder.unknown(self.leadership().err().unwrap_or(Unknown::Denied));
    }

    /// Answers a create without logging it: as a repeat if the stream exists or was deleted, and otherwise with a denial.
    pub(crate) fn repeat_create(&self, create: Create, responder: Responder) {
        let (confirmer, state) = (self.confirmer.clone(), self.state.clone());
        tokio::spawn(async move {
            let confirmed = confirmer.confirm().await;
            match confirmed.and_then(|_| state.lock().table.repeat_create(&create).ok_or(Unknown::Denied)) {
                Ok(outcome) => responder.answer(convert::answer_to_wire(&Answer::Create(outcome), Credit::NONE)),
                Err(unknown) => responder.unknown(unknown),
            }
        });
    }

    /// Answers renewals, in order. `zone` is the zone of their sender.
    pub(crate) async fn renew(&self, renews: &[Renew], zone: &str) -> Vec<Result<Renewed, CallError<NotHeld>>> {
        let leadership = match self.leadership() {
            Ok(leadership) => leadership,
            Err(unknown) => return vec![Err(unknown.into()); renews.len()],
        };
        // Before the round: a fence that the round covers must find these requests.
        let noted: Vec<_> = renews
            .iter()
            .map(|renew| self.note(leadership, renew.stream, renew.sender()))
            .collect();
        let confirmed = match self.confirmer.confirm().await {
            Ok(confirmed) => confirmed,
            Err(unknown) => return vec![Err(unknown.into()); renews.len()],
        };
        let mut state = self.state.lock();
        let now = self.clock.boot();
        let judge = |(renew, noted): (&Renew, Noted)| match noted {
            Noted::NoStream if state.table.stream(renew.stream).is_some() => Err(Unknown::Discarded.into()),
            Noted::NoStream | Noted::Yes { .. } => state.judge_renew(renew, confirmed, now),
        };
        let outcomes: Vec<_> = renews.iter().zip(noted).map(judge).collect();
        drop(state);
        let renewed = renews
            .iter()
            .zip(&outcomes)
            .filter(|(renew, outcome)| outcome.is_ok() && !renew.stream.is_internal());
        self.primaries.note(renewed.map(|(renew, _)| renew.stream), zone);
        outcomes
    }

    /// Returns the voters that should lead the group, according to the zones of the primaries that renewed since the
    /// last call. `None` if any voter may. Call it only on the leader.
    pub(crate) fn preferred_voters(&self, announcements: &Announcements) -> Option<Vec<u64>> {
        let primaries = self.primaries.take();
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
        announcements.preferred_voters(metrics.id, &voters, &primaries)
    }

    /// Describes streams, in order.
    pub(crate) async fn describe(&self, streams: &[StreamId]) -> Vec<Result<Option<StreamStatus>, Unknown>> {
        let confirmed = match self.confirmer.confirm().await {
            Ok(confirmed) => confirmed,
            Err(unknown) => return vec![Err(unknown); streams.len()],
        };
        let mut state = self.state.lock();
        let now = self.clock.boot();
        streams
            .iter()
            .map(|stream| state.describe(*stream, confirmed, now))
            .collect()
    }

    /// Reads a stream up to the last record that this node has applied.
    pub(crate) fn tail(&self, stream: StreamId, from: Lsn) -> Reader {
        let (store, state) = (self.store.clone(), self.state.clone());
        Reader::new(store, state, Arc::clone(&self.old_reads), stream, from)
    }

    /// Returns the status of the group as seen by this node.
    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        GroupStatus {
            group: self.id,
            leader: self.leader(&metrics),
            voters: metrics.membership_config.voter_ids().map(NodeId::new).collect(),
            committed: metrics.cluster_committed.map_or(0, |committed| committed.index + 1),
            silent: self.voters_with(Problem::Silent, &metrics),
            full: self.voters_with(Problem::DiskFull, &metrics),
            behind: self.voters_with(Problem::Behind, &metrics),
            round_trips: self.network.peers.round_trips(),
        }
    }

    /// Returns the leader, if this node has recently received a message from it or, if this node is the leader, a
    /// response from a majority. openraft keeps reporting the last leader until there is another one.
    fn leader(&self, metrics: &RaftMetrics<TypeConfig>) -> Option<NodeId> {
        let lately = Duration::from_millis(self.raft.config().election_timeout_max) * ELECTIONS_WITHOUT_LEADER;
        let lately = self.network.backoff.extend(lately);
        let is_current = if metrics.state.is_leader() {
            let is_alone = metrics.membership_config.voter_ids().count() == 1;
            is_alone || metrics.last_quorum_acked.is_some_and(|acked| acked.elapsed() < lately)
        } else {
            self.leader_contact.within(lately)
        };
        metrics.current_leader.filter(|_| is_current).map(NodeId::new)
    }

    fn voters_with(&self, problem: Problem, metrics: &RaftMetrics<TypeConfig>) -> Vec<NodeId> {
        let voters = metrics.membership_config.voter_ids().map(NodeId::new);
        voters
            .filter(|node| self.health().problem_of(*node) == Some(problem))
            .collect()
    }

    /// Returns the id of the group.
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the current time, for the arrival times of calls.
    pub(crate) fn now(&self) -> BootTime {
        self.clock.boot()
    }

    /// Returns the waiting times and durations of calls.
    pub(crate) fn call_stats(&self) -> CallStats {
        self.ingress.call_stats()
    }

    /// Returns the bytes that each tenant retains in this group.
    pub(crate) fn retained(&self) -> BTreeMap<TenantId, u64> {
        self.state.lock().retained_by_tenants()
    }

    /// Returns the values of the group's metrics.
    pub(crate) fn measure(&self) -> MeasuredGroup {
        let state = self.state.lock().measure(self.clock.wall());
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        MeasuredGroup {
            is_leader: metrics.state.is_leader(),
            has_leader: self.leader(&metrics).is_some(),
            silent_voters: self.voters_with(Problem::Silent, &metrics).len(),
            term: metrics.current_term,
            timeout_factor: self.network.backoff.factor(),
            round_trip: self.network.peers.round_trips().into_values().max().unwrap_or_default(),
            committed: metrics.cluster_committed.map_or(0, |committed| committed.index),
            leader_changes: self.leader_changes.load(Ordering::Relaxed),
            purged: self.store.purged().unwrap_or(0),
            window_bytes: self.ingress.window_bytes(),
            ..state
        }
    }

    /// Returns the term that this node leads as far as it knows. Requests noted for an outdated term do no harm, and
    /// openraft rejects proposals of an outdated leader.
    fn leadership(&self) -> Result<LeaderId, Unknown> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state.is_leader() {
            Ok(metrics.vote.leader_id)
        } else {
            let hint = metrics.current_leader.map(NodeId::new);
            Err(Unknown::NoLeader { hint })
        }
    }

    fn note(&self, leadership: LeaderId, stream: StreamId, sender: Sender) -> Noted {
        let mut state = self.state.lock();
        let now = self.clock.boot();
        state.note_request(leadership, stream, sender, now)
    }

    /// Answers an append to a stream that is not applied here, without logging it. By the time of its entry the stream
    /// might have been created and fenced, and the append would extend a lease that was not noted. Either there is no
    /// such stream, or the sender must retry.
    fn answer_without_stream(&self, stream: StreamId, responder: Responder) {
        let Ok(permit) = Arc::clone(&self.unknown_streams).try_acquire_owned() else {
            return responder.unknown(Unknown::Busy);
        };
        let (confirmer, state) = (self.confirmer.clone(), self.state.clone());
        tokio::spawn(async move {
            let _permit = permit;
            let exists = match confirmer.confirm().await {
                Ok(_) => state.lock().table.stream(stream).is_some(),
                Err(unknown) => return responder.unknown(unknown),
            };
            if exists {
                responder.unknown(Unknown::Discarded);
            } else {
                let none = Answer::Append(Err(Unsettled::NoStream));
                responder.answer(convert::answer_to_wire(&none, Credit::NONE));
            }
        });
    }
}

/// Returns when the group's Raft has stopped by itself, for example after an entry that it cannot read. Counts changes
/// of the leader until then.
async fn until_stopped(raft: GroupRaft, leader_changes: Arc<AtomicU64>) {
    // Not `metrics`, which change with every action of openraft.
    let mut metrics = raft.server_metrics();
    let mut leader = None;
    loop {
        let now = metrics.borrow_watched().current_leader;
        if now != std::mem::replace(&mut leader, now) {
            leader_changes.fetch_add(1, Ordering::Relaxed);
        }
        // The channel closes after openraft has ended and published the reason.
        if metrics.changed().await.is_err() {
            break;
        }
    }
    if let Err(fatal) = &raft.metrics().borrow_watched().running_state {
        tracing::error!(%fatal, "the group has stopped");
    }
}
