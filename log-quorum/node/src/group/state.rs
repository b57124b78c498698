//! State of one group on one node: its streams, the index of their records and, on the leader, leases and credit.
//! Streams change only when entries are applied, in order. The leader's data belongs to one term and is never used in
//! another. Everything is behind one lock that is never held across a wait.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_log::{CallError, Credit, Renewed, StreamStatus};
use tenure_log_protocol::{Answer, Append, Call, Clearance, NotHeld, Record, Renew, Sender, Stream, StreamTable};
use tenure_types::{BootTime, LeaseLength, Lsn, StreamId, TenantId, WallTime};
use tokio::sync::Notify;

use super::credit::{Ledger, Written};
use super::index::{BlockRun, RecordIndex, StoredRun};
use crate::active_tenants::ActiveTenants;
use crate::disk_budget::DiskBudget;
use crate::metrics::MeasuredGroup;
use crate::raft::group_snapshot::{CapturedState, Contents, GroupSnapshot, Meta};
use crate::raft::types::{LeaderId, LogId, StoredMembership};

/// State of a group, shared by the tasks of its node.
#[derive(Clone)]
pub(crate) struct SharedState(Arc<Mutex<GroupState>>);

impl SharedState {
    /// Wraps `state`.
    pub(crate) fn new(state: GroupState) -> Self {
        Self(Arc::new(Mutex::new(state)))
    }

    /// Takes the lock, even if a task panicked while holding it: applying never panics half-way, so the state is
    /// consistent.
    pub(crate) fn lock(&self) -> MutexGuard<'_, GroupState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the lock is taken.
    #[cfg(test)]
    pub(crate) fn is_locked(&self) -> bool {
        self.0.try_lock().is_err()
    }
}

/// Applied state of a group, with the leader's data.
pub(crate) struct GroupState {
    pub table: StreamTable,
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    /// Highest id that a member ever had. New members get higher ones.
    pub newest_member: u64,
    /// Current group snapshot, which replaces purged entries. The index refers to its blocks.
    pub snapshot: Option<Arc<GroupSnapshot>>,
    /// Notified when an attempt to make a snapshot has ended, successfully or not.
    pub attempted: Arc<Notify>,
    /// Whether full disks leave the group without a majority that can write.
    pub are_disks_full: bool,
    index: RecordIndex,
    leading: Option<Leading>,
    credit_window_bytes: u64,
    budget: Arc<DiskBudget>,
    /// Tenants that write, in all groups of the node.
    pub active_tenants: ActiveTenants,
    /// Notifications for readers that wait for a stream to change. An entry is removed when its stream changes while no
    /// reader waits.
    changed: BTreeMap<StreamId, Arc<Notify>>,
    /// Number of appends applied since the start.
    appends: u64,
    /// Number of entries with calls applied since the start.
    entries: u64,
    readers: Arc<Readers>,
}

/// Statistics of the group's readers. Each reader holds a reference, so that they can be counted.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// Payload bytes sent to readers.
    read_bytes: AtomicU64,
    /// Number of reads that failed because of damaged data on this disk.
    damaged_reads: AtomicU64,
}

impl Readers {
    /// Records a batch sent to a reader.
    pub(crate) fn note(&self, payload_bytes: usize) {
        self.read_bytes.fetch_add(payload_bytes as u64, Ordering::Relaxed);
    }

    /// Records a read of a damaged record.
    pub(crate) fn note_damage(&self) {
        self.damaged_reads.fetch_add(1, Ordering::Relaxed);
    }
}

/// In-memory data of the leader for one term.
struct Leading {
    leadership: LeaderId,
    clearance: Clearance<LeaderId>,
    ledger: Ledger,
}

/// Result of recording a request before it is judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Noted {
    /// The request was recorded as a sign of life, and as a lease.
    Yes {
        /// Tenant of the stream.
        tenant: TenantId,
    },
    /// The stream is not applied here, so the request cannot be recorded. If the stream turns out to exist, the request
    /// must be answered as unknown: its lease would not be waited for.
    NoStream,
}

impl GroupState {
    /// Creates an empty state.
    pub(crate) fn new(lease_max: LeaseLength, credit_window_bytes: u64, budget: Arc<DiskBudget>) -> Self {
        Self {
            table: StreamTable::new(lease_max),
            applied: None,
            membership: StoredMembership::default(),
            newest_member: 0,
            snapshot: None,
            attempted: Arc::default(),
            are_disks_full: false,
            index: RecordIndex::default(),
            leading: None,
            credit_window_bytes,
            budget,
            active_tenants: ActiveTenants::default(),
            changed: BTreeMap::new(),
            appends: 0,
            entries: 0,
            readers: Arc::default(),
        }
    }

    /// Records an Append or Renew that the leader of term `leadership` is about to judge. `now` must be read under the
    /// lock.
    pub(crate) fn note_request(
        &mut self,
        leadership: LeaderId,
        stream: StreamId,
        sender: Sender,
        now: BootTime,
    ) -> Noted {
        self.lead(leadership, now);
        match (self.table.stream(stream), &mut self.leading) {
            (Some(stream), Some(leading)) => {
                leading.clearance.on_request(stream, sender, now);
                Noted::Yes {
                    tenant: stream.tenant(),
                }
            }
            _ => Noted::NoStream,
        }
    }

    /// Judges a renewal. `confirmed` is the term that was confirmed by a round begun after the request arrived.
    pub(crate) fn judge_renew(
        &mut self,
        renew: &Renew,
        confirmed: LeaderId,
        now: BootTime,
    ) -> Result<Renewed, CallError<NotHeld>> {
        self.table.check_renew(renew).map_err(CallError::Refused)?;
        self.lead(confirmed, now);
        let clear_in = self.table.stream(renew.stream).and_then(|stream| {
            let leading = self.leading.as_ref()?;
            leading.clearance.clear_in(stream, &confirmed, now)
        });
        Ok(Renewed {
            clear_in,
            credit: self.grant(renew.stream),
            write_limit_bytes: self.write_limit_bytes(renew.stream),
            are_disks_full: self.are_disks_full,
        })
    }

    /// Describes a stream. `confirmed` as for [`judge_renew`](Self::judge_renew). An error means that a fence is being
    /// recorded, and that the caller must retry.
    pub(crate) fn describe(
        &mut self,
        stream: StreamId,
        confirmed: LeaderId,
        now: BootTime,
    ) -> Result<Option<StreamStatus>, tenure_log::Unknown> {
        self.lead(confirmed, now);
        let Some(applied) = self.table.stream(stream) else {
            return Ok(None);
        };
        let age = self
            .leading
            .as_ref()
            .and_then(|leading| leading.clearance.last_request_age(applied, &confirmed, now));
        let last_request_age = age.ok_or(tenure_log::Unknown::Discarded)?;
        Ok(Some(StreamStatus {
            description: applied.describe(),
            last_request_age,
            retained_bytes: self.index.retained_bytes(stream),
            short_of_room: self.are_disks_full || self.budget.is_short_of_space(applied.tenant()),
        }))
    }

    /// Grants credit, if this node is the leader.
    pub(crate) fn grant(&mut self, stream: StreamId) -> Credit {
        let free_bytes = if self.are_disks_full {
            0
        } else {
            self.budget.free_bytes()
        };
        match (&mut self.leading, self.table.stream(stream)) {
            (Some(leading), Some(stream)) => leading.ledger.grant(&Written::by(stream, &self.budget), free_bytes),
            _ => Credit::NONE,
        }
    }

    /// Returns the position, in written bytes, up to which a single write to a stream may go.
    fn write_limit_bytes(&self, stream: StreamId) -> u64 {
        let limit = |stream: &Stream| {
            let left = self.budget.write_bytes_max(stream.tenant());
            stream.appended_bytes().saturating_add(left)
        };
        self.table.stream(stream).map_or(u64::MAX, limit)
    }

    /// Returns the tenant of a stream, or `None` if the stream is not applied here.
    pub(crate) fn tenant_of(&self, stream: StreamId) -> Option<TenantId> {
        self.table.stream(stream).map(Stream::tenant)
    }

    /// Applies one call from the entry `entry`, at the offset `frame`.
    pub(crate) fn apply(&mut self, call: &Call, entry: u64, frame: u32, now: BootTime) -> Answer {
        // Read first: after a delete the tenant of the stream is unknown.
        let (tenant, before) = (self.tenant_of(call.stream()), self.index.charged_bytes());
        let answer = self.answer(call, entry, frame, now);
        if let Some(tenant) = tenant {
            self.budget.retained.change(tenant, before, self.index.charged_bytes());
            // Otherwise a tenant that is alone would be slowed down for the sake of the probe.
            if !call.stream().is_internal() {
                self.active_tenants.note(tenant, now);
            }
        }
        answer
    }

    fn answer(&mut self, call: &Call, entry: u64, frame: u32, now: BootTime) -> Answer {
        match call {
            Call::Append(append) => self.apply_append(append, entry, frame, now),
            Call::Fence(fence) => {
                let before = self.table.stream(fence.stream).map(Stream::epoch);
                let outcome = self.table.fence(fence);
                self.note_fence(fence.stream, before, now);
                Answer::Fence(outcome)
            }
            Call::Trim(trim) => {
                let outcome = self.table.trim(trim);
                if let Ok(trimmed) = outcome {
                    self.index.trim(trim.stream, trimmed.trim);
                    self.wake(trim.stream);
                }
                Answer::Trim(outcome)
            }
            Call::Delete(delete) => {
                self.table.delete(delete);
                self.forget(delete.stream);
                Answer::Delete
            }
            Call::Release(release) => {
                let outcome = self.table.release(release);
                if outcome.is_ok()
                    && let (Some(stream), Some(leading)) = (self.table.stream(release.stream), &mut self.leading)
                {
                    leading.clearance.on_release_applied(stream, now);
                }
                Answer::Release(outcome)
            }
            Call::Create(_) => self.table.apply(call),
        }
    }

    /// Returns the locations of a stream's records from `lsn` on, for at most `runs_max` appends.
    pub(crate) fn runs_from(&self, stream: StreamId, lsn: Lsn, runs_max: usize) -> Vec<StoredRun> {
        self.index.runs_from(stream, lsn, runs_max)
    }

    /// Returns the notification for changes of a stream, or `None` if there is no such stream. Call it before reading
    /// the stream, so that no change is missed.
    pub(crate) fn changes_of(&mut self, stream: StreamId) -> Option<Arc<Notify>> {
        self.table.stream(stream)?;
        Some(Arc::clone(self.changed.entry(stream).or_default()))
    }

    /// Sets the members of the group.
    pub(crate) fn change_members(&mut self, membership: StoredMembership) {
        let newest = membership.nodes().map(|(node, _)| *node).max();
        self.newest_member = self.newest_member.max(newest.unwrap_or(0));
        self.membership = membership;
    }

    /// Counts an applied entry with calls.
    pub(crate) fn note_entry(&mut self) {
        self.entries += 1;
    }

    /// Returns the bytes that each tenant with streams in this group retains here.
    pub(crate) fn retained_by_tenants(&self) -> BTreeMap<TenantId, u64> {
        let mut tenants: BTreeMap<_, u64> = BTreeMap::new();
        for stream in self.table.streams() {
            *tenants.entry(stream.tenant()).or_default() += self.index.charged_bytes_of(stream.id());
        }
        tenants
    }

    /// Returns the reference that each reader of the group holds.
    pub(crate) fn reader(&self) -> Arc<Readers> {
        Arc::clone(&self.readers)
    }

    /// Returns the metrics that come from this state. The caller adds the others.
    pub(crate) fn measure(&self, now: WallTime) -> MeasuredGroup {
        let snapshot = self.snapshot.as_ref();
        let made_at = snapshot.map_or(now, |snapshot| snapshot.made_at());
        let age_millis = now.as_unix_millis().saturating_sub(made_at.as_unix_millis());
        MeasuredGroup {
            retained_bytes: self.index.charged_bytes(),
            snapshot_bytes: snapshot.map_or(0, |snapshot| snapshot.bytes()),
            snapshot_age: Duration::from_millis(age_millis),
            applied: self.applied.map_or(0, |applied| applied.index),
            streams: self.table.streams().filter(|stream| !stream.id().is_internal()).count(),
            tail_readers: Arc::strong_count(&self.readers).saturating_sub(1),
            read_bytes: self.readers.read_bytes.load(Ordering::Relaxed),
            damaged_reads: self.readers.damaged_reads.load(Ordering::Relaxed),
            appends: self.appends,
            entries: self.entries,
            ..MeasuredGroup::default()
        }
    }

    /// Copies the state for a snapshot: the table and the index, 36 bytes for each append. The rest of the work needs
    /// no lock.
    pub(crate) fn capture(&self) -> CapturedState {
        CapturedState {
            meta: Meta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            newest_member: self.newest_member,
            table: self.table.clone(),
            index: self.index.clone(),
            before: self.snapshot.clone(),
        }
    }

    /// Installs a group snapshot that was made on this node. It replaces the entries that it covers.
    pub(crate) fn replace_snapshot(&mut self, snapshot: Arc<GroupSnapshot>, runs: Vec<(StreamId, BlockRun)>) {
        if let Some(last) = snapshot.last() {
            let before = self.retained_by_tenants();
            let table = &self.table;
            let trim_of = |stream| table.stream(stream).and_then(Stream::trim_point);
            self.index.move_into_blocks(last.index, runs, trim_of);
            self.budget.retained.change_all(&before, &self.retained_by_tenants());
            self.put(snapshot);
        }
    }

    fn put(&mut self, snapshot: Arc<GroupSnapshot>) {
        if let Some(before) = self.snapshot.replace(snapshot) {
            before.replace();
        }
    }

    /// Replaces the whole state by a snapshot.
    pub(crate) fn install(&mut self, contents: Contents, snapshot: Arc<GroupSnapshot>) {
        let before = self.retained_by_tenants();
        self.newest_member = contents.newest_member();
        self.table = contents.table;
        self.applied = snapshot.last();
        self.membership = snapshot.meta().last_membership.clone();
        self.index = RecordIndex::of_blocks(contents.runs);
        self.budget.retained.change_all(&before, &self.retained_by_tenants());
        self.put(snapshot);
        self.leading = None;
        // Any stream may have changed.
        self.changed.values().for_each(|changed| changed.notify_waiters());
    }

    /// Initializes the leader's data for a new term, also if this node was the leader before.
    ///
    /// `now` is later than the election, because the caller has seen its result. Requests that arrived earlier were
    /// answered in other terms, and the clearance starts with the longest possible wait.
    fn lead(&mut self, leadership: LeaderId, now: BootTime) {
        if self
            .leading
            .as_ref()
            .is_some_and(|leading| leading.leadership >= leadership)
        {
            return;
        }
        let owned: Vec<_> = self
            .table
            .streams()
            .filter(|stream| stream.ownership().is_some_and(|own| !own.released))
            .map(|stream| Written::by(stream, &self.budget))
            .collect();
        self.leading = Some(Leading {
            leadership,
            clearance: Clearance::on_leadership(leadership, self.table.lease_max(), now),
            ledger: Ledger::on_leadership(self.credit_window_bytes, self.budget.credit_bytes_max(), &owned),
        });
    }

    fn apply_append(&mut self, append: &Append, entry: u64, frame: u32, now: BootTime) -> Answer {
        self.appends += 1;
        let before = self.table.stream(append.stream).and_then(Stream::tail);
        let outcome = self.table.append(append);
        let after = self.table.stream(append.stream).and_then(Stream::tail);
        // A refused or fenced append does not move the tail.
        if after > before {
            self.index.add(append, before, entry, frame);
            self.wake(append.stream);
        }
        // Not before this node has led: after a start it applies the entries of a long time at once.
        if self.leading.is_some() {
            self.note_waste(append, Lsn::count(after) - Lsn::count(before), now);
        }
        Answer::Append(outcome)
    }

    /// Counts the records of an append that were refused or repeated: all but the last `added` ones.
    fn note_waste(&self, append: &Append, added: u64, now: BootTime) {
        let wasted = (append.records.iter().rev()).skip(usize::try_from(added).unwrap_or(usize::MAX));
        let bytes = wasted.map(Record::charged_bytes).sum();
        if bytes > 0
            && let Some(tenant) = self.tenant_of(append.stream)
        {
            self.budget.retained.note_waste(tenant, bytes, now);
        }
    }

    fn note_fence(&mut self, stream: StreamId, epoch_before: Option<tenure_types::Epoch>, now: BootTime) {
        let Some(applied) = self.table.stream(stream) else {
            return;
        };
        let Some(leading) = &mut self.leading else { return };
        leading.clearance.on_fence_applied(applied, now);
        if epoch_before != Some(applied.epoch()) {
            leading.ledger.on_fence_applied(&Written::by(applied, &self.budget));
        }
    }

    fn forget(&mut self, stream: StreamId) {
        self.index.remove(stream);
        self.wake(stream);
        self.changed.remove(&stream);
        if let Some(leading) = &mut self.leading {
            leading.clearance.on_delete_applied(stream);
            leading.ledger.forget(stream);
        }
    }

    fn wake(&mut self, stream: StreamId) {
        let Some(changed) = self.changed.get(&stream) else {
            return;
        };
        changed.notify_waiters();
        if Arc::strong_count(changed) == 1 {
            self.changed.remove(&stream);
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_log_protocol::{Chain, Create, Draft, EngineVersion, Fence};
    use tenure_types::{Epoch, GroupId, Incarnation, NodeId, Owner};

    use super::*;

    #[test]
    fn a_tenant_whose_appends_are_repeated_or_refused_is_overdrawn_for_a_while() {
        let (stream, tenant) = (StreamId::new(GroupId::new(0), 1), TenantId::new(1));
        let (lease, incarnation) = (LeaseLength::from_millis(1000).unwrap(), Incarnation::new(9).unwrap());
        let (now, later) = (BootTime::from_nanos(0), BootTime::from_nanos(1_000_000_000));
        let append = |epoch| {
            let draft = Draft {
                epoch: Epoch::new(epoch),
                incarnation,
                written_at: WallTime::from_unix_millis(1),
                engine_version: EngineVersion::new(1),
                payload: vec![0; 100_000].into(),
            };
            Call::Append(Append {
                stream,
                epoch: draft.epoch,
                incarnation,
                under_lease: true,
                prev_lsn: None,
                records: vec![draft.close(Lsn::FIRST, Chain::start_of(stream))],
            })
        };
        for wasted in [append(1), append(2)] {
            // The overdraft is 1 MiB.
            let budget = Arc::new(DiskBudget {
                cap_bytes: 4 << 20,
                ..Arc::into_inner(DiskBudget::for_snapshots()).unwrap()
            });
            let mut state = GroupState::new(lease, 0, Arc::clone(&budget));
            state.lead(LeaderId { term: 1, node_id: 1 }, now);
            let fence = Fence::by_control_plane(stream, Epoch::NONE, Owner::new(NodeId::new(9), incarnation), lease);
            for call in [Call::Create(Create::new(stream, tenant)), Call::Fence(fence), append(1)] {
                state.apply(&call, 0, 0, now);
            }
            for _ in 0..11 {
                assert!(!budget.is_overdrawn(tenant, now));
                state.apply(&wasted, 0, 0, now);
            }
            assert!(budget.is_overdrawn(tenant, now));
            assert!(!budget.is_overdrawn(tenant, later) && !budget.is_overdrawn(TenantId::new(2), now));
        }
    }
}
