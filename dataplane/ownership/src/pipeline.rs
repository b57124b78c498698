//! Pipeline: the records of one epoch, from the turn that created them to their verdict.
//! Guarantees that a record never changes after it was closed. Only `Ok` and `Fenced` are final. After any other result, all records
//! are resent from the first one without a verdict. An answer to an older attempt counts only if it is final. A turn that is larger
//! than a record is sliced into several, as credit allows, and released with its last slice.
//! Only decides, and has no side effects: `commit` sends what it returns.
//!
//! ```text
//!   turn's effects ──▶ close_turn ──▶ close_record per slice ──▶ in flight: │ sent in this attempt │ unsent │ ──▶ next_append
//!                                                                           └── Ok: released ──▶ replies leave
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::slices::{PAYLOAD_VERSION, SLICE_BYTES_MAX, Slicing};
use tenure_engine::{KeyPosition, Lookups, Mode};
use tenure_log::{
    APPEND_PAYLOAD_BYTES_MAX, APPEND_RECORDS_MAX, Append, AppendVerdict, Appended, CallError, Chain, Credit, Draft,
    EngineVersion, Fenced, Granted, IN_FLIGHT_RECORDS_MAX, NotHeld, RECORD_OVERHEAD_BYTES, Record, Renew, Renewed,
    Unsettled,
};
use tenure_types::{BootTime, Lsn, WallTime};

use super::group_commit::GroupCommit;
use super::hazards::Hazards;
use super::{Lease, LogPosition, OwnedEpoch, Standing, Ticket, Tokens, Validity};

/// Engine version of the records that this program writes, and the newest that it reads.
pub const ENGINE_VERSION: EngineVersion = EngineVersion::new(PAYLOAD_VERSION);

/// Credit reserved for ticks and for the deletion of expired keys, so that reads still work when the shard has no other credit.
const CREDIT_RESERVE_BYTES: u64 = 16 << 10;

/// Maximum size of records without a verdict. While it is exceeded, writes wait. Half of the limit of the log's client.
const BACKLOG_BYTES_MAX: usize = 32 << 20;

/// Size of a turn's effects at which further writes wait for the next turn.
pub const TURN_BYTES_MAX: usize = 1 << 20;

/// Size of a turn's effects at which reads wait, too: they also produce effects, because they delete expired keys. Only the largest
/// writes create such a turn, and reads continue once it is closed.
pub const FULL_TURN_BYTES: usize = 256 << 20;

/// Maximum time that the rest of a turn waits for credit. The log can trim the sent part only after another record follows it. Many
/// such turns could fill the log and wait for each other forever.
pub const STARVATION_TIMEOUT: Duration = Duration::from_secs(60);

/// Time without a verdict, from a log that answers renewals, after which writes are refused. Less than clients wait for a reply by default,
/// so that they get the reason when they connect again.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum payload size of an append, unless a single record is larger. Limits the impact of resends after an outage on other users of
/// the log.
pub const APPEND_BYTES_MAX: usize = SLICE_BYTES_MAX;

// Includes the header of a slice.
const _: () = assert!(SLICE_BYTES_MAX + (1 << 10) < APPEND_PAYLOAD_BYTES_MAX);

/// Records of one epoch that are not released yet, and the state of its owner.
#[derive(Debug)]
pub struct Pipeline {
    /// Engine version of the records.
    engine_version: EngineVersion,
    /// Maximum size of the effects in one record.
    slice_bytes_max: usize,
    lease: Lease,
    phase: Phase,
    /// Position of the last closed record.
    tail: Option<Lsn>,
    chain: Chain,
    appended_bytes: u64,
    credit: Credit,
    /// Maximum for `appended_bytes` at the end of a single write, from the last renewal.
    write_limit_bytes: u64,
    /// Closed turn with effects that are in no record yet.
    closed: Option<ClosedTurn>,
    /// Ticket of the newest turn that was larger than a record.
    newest_large: Option<Ticket>,
    in_flight: VecDeque<ClosedRecord>,
    in_flight_bytes: usize,
    /// Number of records in flight that were sent in this attempt.
    sent: usize,
    attempt: Attempt,
    /// Ticket of the open turn.
    ticket: Ticket,
    released: Ticket,
    /// Time at which the newest committed slice of an incomplete turn was sent.
    progressed_at: Option<BootTime>,
    /// Start of the time in which the log has answered all renewals but had no space for the rest of a turn.
    starved_since: Option<BootTime>,
    /// Start of the time in which the log has answered all renewals but no append.
    unanswered_since: Option<BootTime>,
    /// Reason why writes are refused and the time since then, as of the last renewal.
    blocked: Option<(Blocked, BootTime)>,
    hazards: Hazards,
    /// Keys that the open turn has changed.
    changed: Vec<KeyPosition>,
    group_commit: GroupCommit,
    tokens: Tokens,
    /// Times at which records were first sent that were released since the last call of [`Pipeline::take_released`].
    released_sent_at: Vec<BootTime>,
    /// Number of turns that were released since the last call of [`Pipeline::note_answered_turns`].
    answered_turns: usize,
}

/// Phase of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The image doesn't hold everything up to the fence yet. Followed by `Serving`.
    Loading,
    /// The lease determines what is executed. Followed by `Ending`.
    Serving,
    /// The owner is about to release the epoch, or has released it. Nothing is executed. Followed by `Serving` only if nothing was
    /// released.
    Ending,
}

/// Reason why an owner with a lease refuses writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocked {
    /// The log is at its cap, or the tenant at its share of that. Ends with more credit.
    NoCredit,
    /// The disks of the log are full. Ends with a renewal that no longer says so.
    DisksFull,
    /// The log commits nothing. Ends with the next verdict.
    NoVerdict,
}

/// Number of an attempt to send records. Increases when records are resent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attempt(u64);

/// Closed turn, whose effects are being sliced into records.
#[derive(Debug)]
struct ClosedTurn {
    slicing: Slicing,
    written_at: WallTime,
    pending: PendingTurn,
}

/// Turn that waits for a verdict.
#[derive(Debug)]
struct PendingTurn {
    ticket: Ticket,
    changed: Vec<KeyPosition>,
    /// Number of client turns that share the record.
    turns: usize,
}

#[derive(Debug)]
struct ClosedRecord {
    lsn: Lsn,
    record: Record,
    /// Turn that this record completes. `None` if a later slice does.
    pending: Option<PendingTurn>,
    /// Time of the first attempt. `None` if the record was never sent.
    first_sent: Option<BootTime>,
}

/// Append to be sent, with the number of its attempt.
#[derive(Debug)]
pub struct Sending {
    /// Number of the attempt, to be passed to [`Pipeline::on_answer`].
    pub attempt: Attempt,
    /// Call to the log.
    pub append: Append,
}

/// Measurements of the owner of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MeasuredOwner {
    /// Remaining time of the lease.
    pub lease_left: Duration,
    /// Bytes that can still be written.
    pub credit_bytes: u64,
    /// Number of records without a verdict.
    pub unacknowledged_records: usize,
    /// Size of the effects without a verdict.
    pub unacknowledged_bytes: usize,
}

/// Next step of the owner after an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Continue. Replies may have been released.
    Continue,
    /// Resend from the first record without a verdict, after a pause.
    Resend,
    /// The epoch was fenced by another owner.
    Fenced(Fenced),
    /// The log has had no space for the rest of a turn for too long.
    Starved,
    /// The log has another history or no longer has the stream. The shard can't continue.
    Broken(Unsettled),
}

impl Pipeline {
    /// Creates the pipeline of an epoch. `now`: the time at which the owner learned of the grant.
    pub fn begin(
        engine_version: EngineVersion,
        slice_bytes_max: usize,
        granted: &Granted,
        owned: Arc<OwnedEpoch>,
        now: BootTime,
        first: Ticket,
    ) -> Self {
        Self {
            engine_version,
            slice_bytes_max,
            lease: Lease::begin(granted, owned, now),
            phase: Phase::Loading,
            tail: granted.tail,
            chain: granted.chain,
            appended_bytes: granted.appended_bytes,
            credit: Credit::NONE,
            write_limit_bytes: u64::MAX,
            closed: None,
            newest_large: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            sent: 0,
            attempt: Attempt(0),
            ticket: first.next(),
            released: first,
            progressed_at: None,
            starved_since: None,
            unanswered_since: None,
            blocked: None,
            hazards: Hazards::default(),
            changed: Vec::new(),
            group_commit: GroupCommit::default(),
            tokens: Tokens::default(),
            released_sent_at: Vec::new(),
            answered_turns: 0,
        }
    }

    /// Returns the lease of the epoch.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Returns the fencing tokens of the epoch.
    pub fn tokens(&mut self) -> &mut Tokens {
        &mut self.tokens
    }

    /// Applies a new clock reading, with the time of the last jump. Must be called before the lease is checked.
    pub fn note_clocks(&mut self, now: BootTime, jumped_at: Option<BootTime>) {
        self.lease.note_clocks(now, jumped_at);
    }

    /// Tells the thread that renews whether the wait-out is over, and whether to wake the owner for the next answer.
    pub fn note_awaited(&self, now: BootTime) {
        self.lease.tell_wait_out();
        let is_steady = self.standing(now) == Standing::Primary && self.may_write(0) && self.is_drained();
        self.lease.owned().set_awaited(!is_steady);
    }

    /// Notes that the image holds everything up to the fence.
    pub fn loaded(&mut self) {
        self.phase = Phase::Serving;
    }

    /// Stops executing, before the epoch is released.
    pub fn end(&mut self) {
        if self.phase == Phase::Serving {
            self.phase = Phase::Ending;
        }
    }

    /// Resumes executing. Must never be called after a release was sent, whatever its result.
    pub fn resume(&mut self) {
        if self.phase == Phase::Ending {
            self.phase = Phase::Serving;
        }
    }

    /// Whether the image holds everything up to the fence.
    pub fn has_loaded(&self) -> bool {
        self.phase != Phase::Loading
    }

    /// Whether the epoch can be released: all earlier leases have expired, this one is valid, and everything is committed.
    /// `open_bytes`: the size of the open turn.
    pub fn may_release(&self, open_bytes: usize, now: BootTime) -> bool {
        let serves = self.phase != Phase::Loading && self.lease.is_visible(now) && self.lease.is_live(now);
        serves && self.is_drained() && open_bytes == 0
    }

    /// Returns the last position that is known to be committed.
    pub fn committed(&self) -> Option<Lsn> {
        match self.in_flight.front() {
            Some(first) => first.lsn.get().checked_sub(1).and_then(Lsn::new),
            None => self.tail,
        }
    }

    /// Returns the position of the last closed record.
    pub fn position(&self) -> LogPosition {
        LogPosition {
            tail: self.tail,
            chain: self.chain,
        }
    }

    /// Returns measurements for metrics. `open_bytes`: the size of the open turn.
    pub fn measure(&self, open_bytes: usize, now: BootTime) -> MeasuredOwner {
        MeasuredOwner {
            lease_left: self.lease.left(now),
            credit_bytes: self.credit_left(open_bytes),
            unacknowledged_records: self.in_flight.len(),
            unacknowledged_bytes: self.unacknowledged_bytes(),
        }
    }

    /// Returns the size of the closed turns that have no verdict yet.
    pub fn unacknowledged_bytes(&self) -> usize {
        self.in_flight_bytes + self.unsliced_bytes()
    }

    /// Returns the time of the first attempt for each record that was released since the last call.
    pub fn take_released(&mut self) -> impl Iterator<Item = BootTime> {
        self.released_sent_at.drain(..)
    }

    /// Returns the state of the owner.
    pub fn standing(&self, now: BootTime) -> Standing {
        self.validity(now).standing()
    }

    /// Returns the state of the lease.
    pub fn validity(&self, now: BootTime) -> Validity {
        if self.phase != Phase::Serving || !self.lease.is_visible(now) {
            Validity::Pending
        } else if self.lease.is_live(now) {
            Validity::Valid
        } else if self.lease.is_to_begin() {
            Validity::Unconfirmed
        } else {
            Validity::Expired
        }
    }

    /// Returns the newest released ticket. Replies up to it may leave.
    pub fn released(&self) -> Ticket {
        self.released
    }

    /// Returns the time at which the newest committed slice of an incomplete turn was sent.
    pub fn progressed_at(&self) -> Option<BootTime> {
        self.progressed_at
    }

    /// Returns the ticket of the open turn.
    pub fn open_ticket(&self) -> Ticket {
        self.ticket
    }

    /// Returns the newest ticket for which a reply can wait, or `None` if all are released. `open_bytes`: the size of the open turn.
    pub fn newest_ticket(&self, open_bytes: usize) -> Option<Ticket> {
        let newest = if open_bytes > 0 {
            self.ticket
        } else {
            self.ticket.previous()
        };
        (!newest.is_released(self.released)).then_some(newest)
    }

    /// Returns the ticket after which a reply that depends on these keys may leave, or `None` if it may leave at once.
    #[inline]
    pub fn hazard(&self, lookups: &Lookups) -> Option<Ticket> {
        self.hazards.of(lookups)
    }

    /// Notes the keys that the open turn has changed.
    #[inline]
    pub fn note_written(&mut self, written: &Lookups) {
        self.hazards.add(self.ticket, written);
        self.changed.extend_from_slice(&written.keys);
    }

    /// Notes the end of a turn in which a client has changed keys.
    pub fn note_turn(&mut self) {
        self.group_commit.note_turn();
    }

    /// Notes that released replies are sent now: their clients may soon write again.
    pub fn note_answered_turns(&mut self, now: BootTime) {
        self.group_commit
            .note_answered(std::mem::take(&mut self.answered_turns), now);
    }

    /// Whether the open turn should wait for more turns. Without credit none will come, because writers wait for a verdict.
    pub fn awaits_more_turns(&mut self, open_bytes: usize, now: BootTime) -> bool {
        open_bytes < TURN_BYTES_MAX && self.may_write(open_bytes) && self.group_commit.waits(now)
    }

    /// Whether there is credit for a write. `open_bytes`: the size of the open turn. Unsliced effects of a closed turn don't count: they
    /// wait for credit themselves.
    pub fn may_write(&self, open_bytes: usize) -> bool {
        self.credit_left(open_bytes) > CREDIT_RESERVE_BYTES
    }

    /// Returns the reason why a write is refused now, or `None` if [it may run](Self::may_write).
    pub fn refuses_writes(&self, open_bytes: usize) -> Option<Blocked> {
        let reason = self.blocked.map_or(Blocked::NoCredit, |(reason, _)| reason);
        (!self.may_write(open_bytes)).then_some(reason)
    }

    /// Returns the reason why writes are refused, and the time since when. `None` also if no renewal has shown that yet.
    pub fn blocked(&self) -> Option<(Blocked, BootTime)> {
        self.blocked
    }

    /// Whether a write would hang even within the credit.
    fn would_hang(&self) -> bool {
        matches!(self.blocked, Some((Blocked::DisksFull | Blocked::NoVerdict, _)))
    }

    /// Takes a grant. While writes would hang, gives up all credit instead, but for the rest of the reserve.
    fn update_credit(&mut self, granted: Credit) {
        self.credit = match self.would_hang() {
            true => self
                .credit
                .min(Credit::up_to(self.appended_bytes + CREDIT_RESERVE_BYTES)),
            false => self.credit.or(granted),
        };
    }

    /// Decides after a renewal whether writes are refused, and takes its credit unless they would hang.
    fn update_blocked(&mut self, renewed: &Renewed, now: BootTime) {
        let is_overdue = self
            .unanswered_since
            .is_some_and(|since| now.elapsed_since(since) >= VERDICT_TIMEOUT);
        let since = self.blocked.map_or(now, |(_, since)| since);
        self.blocked = match renewed.are_disks_full {
            true => Some((Blocked::DisksFull, since)),
            false => is_overdue.then_some((Blocked::NoVerdict, since)),
        };
        self.update_credit(renewed.credit);
        if self.is_starved() || !self.may_write(0) && !self.expects_credit() {
            self.blocked.get_or_insert((Blocked::NoCredit, since));
        }
    }

    /// Size of the largest write for which the log has space, given a size of `open_bytes` for the open turn. If both fit in one record,
    /// that may exceed the credit, and a write within the credit is always sent completely. So neither can stop half-way. `None`: the open turn
    /// itself is too large.
    #[inline]
    pub fn space_bytes(&self, open_bytes: usize) -> Option<usize> {
        let limit_bytes = self.write_limit_bytes.max(self.credit.limit_bytes());
        let free_bytes = usize::try_from(limit_bytes.saturating_sub(self.appended_bytes)).unwrap_or(usize::MAX);
        let turn_bytes = free_bytes.saturating_sub(self.unsliced_bytes());
        turn_bytes.max(self.slice_bytes_max).checked_sub(open_bytes)
    }

    /// Returns how a command handles expired keys. `writes`: whether it may write; `open_bytes`: the size of the open turn.
    /// One record may exceed the credit, as long as some is left or expected. The rest of a larger turn may have to wait for credit, which
    /// could cost the owner the shard. Writes take that risk. Reads don't, as long as the credit is smaller than a record.
    #[inline]
    pub fn mode(&self, open_bytes: usize, writes: bool) -> Mode {
        let credit_left = self.credit_left(open_bytes);
        let enough = if writes { 1 } else { SLICE_BYTES_MAX as u64 };
        if self.is_starved() {
            Mode::Starved
        } else if credit_left >= enough || open_bytes >= SLICE_BYTES_MAX {
            // A turn that is already larger than a record may have to wait anyway.
            Mode::Primary
        } else if credit_left > 0 || self.expects_credit() {
            Mode::Overdrawn
        } else {
            Mode::Starved
        }
    }

    fn credit_left(&self, open_bytes: usize) -> u64 {
        let open = open_bytes as u64 + RECORD_OVERHEAD_BYTES;
        self.credit.left(self.appended_bytes.saturating_add(open))
    }

    /// Whether verdicts may bring new credit. That is the case if there was credit before the records in flight used it up, and during
    /// a large write, which uses up all credit until its last slice.
    fn expects_credit(&self) -> bool {
        let in_flight = self.in_flight_bytes as u64 + self.in_flight.len() as u64 * RECORD_OVERHEAD_BYTES;
        let before = self.credit.left(self.appended_bytes.saturating_sub(in_flight));
        (before > CREDIT_RESERVE_BYTES || self.large_write().is_some()) && !self.would_hang()
    }

    /// Returns the ticket that a command has to wait for before it runs, or `None` if it can run. `writes`: whether it may
    /// write. Writes wait while the credit is used up and more is expected, and while too many records have no verdict. Reads
    /// wait only if the turn is full.
    #[inline]
    pub fn backlog(&self, open_bytes: usize, writes: bool) -> Option<Ticket> {
        let open_bytes_max = if writes { TURN_BYTES_MAX } else { FULL_TURN_BYTES };
        if open_bytes >= open_bytes_max {
            return Some(self.ticket);
        }
        if !writes {
            return None;
        }
        if !self.may_write(open_bytes) {
            return self.awaits_credit(open_bytes);
        }
        if self.in_flight_bytes < BACKLOG_BYTES_MAX {
            return None;
        }
        let newest = self.in_flight.back().and_then(|newest| newest.pending.as_ref());
        newest.map(|pending| pending.ticket).or(self.large_write())
    }

    /// Returns the ticket whose verdict may bring credit for a write, or `None` if no credit is expected. An empty open turn doesn't
    /// count, because it is closed only after another write.
    fn awaits_credit(&self, open_bytes: usize) -> Option<Ticket> {
        if !self.expects_credit() {
            return None;
        }
        let next = self.in_flight.iter().find_map(|entry| entry.pending.as_ref());
        self.large_write()
            .or(next.map(|pending| pending.ticket))
            .or((open_bytes > 0).then_some(self.ticket))
    }

    /// Returns the ticket of the newest turn that is larger than a record, until that turn is committed.
    fn large_write(&self) -> Option<Ticket> {
        self.newest_large.filter(|newest| !newest.is_released(self.released))
    }

    /// Whether everything is committed, and the last turn was larger than a record. `open_bytes`: the size of the open turn.
    pub fn ends_with_large_turn(&self, open_bytes: usize) -> bool {
        open_bytes == 0 && self.is_drained() && self.newest_large.map(Ticket::next) == Some(self.ticket)
    }

    fn unsliced_bytes(&self) -> usize {
        self.closed.as_ref().map_or(0, |closed| closed.slicing.bytes_left())
    }

    /// Whether the open turn can be closed: the previous one is completely sliced, and there is capacity in flight.
    pub fn may_close_turn(&self) -> bool {
        self.closed.is_none() && self.in_flight.len() < IN_FLIGHT_RECORDS_MAX
    }

    /// Whether everything is committed.
    pub fn is_drained(&self) -> bool {
        self.closed.is_none() && self.in_flight.is_empty()
    }

    /// Closes the open turn with its effects, and starts the next one.
    pub fn close_turn(&mut self, effects: Vec<u8>, written_at: WallTime) {
        self.closed = Some(ClosedTurn {
            slicing: Slicing::of(effects, self.slice_bytes_max),
            written_at,
            pending: PendingTurn {
                ticket: self.ticket,
                changed: std::mem::take(&mut self.changed),
                turns: self.group_commit.close(),
            },
        });
        self.ticket = self.ticket.next();
    }

    /// Whether the next record of the closed turn can be closed. The first always can: its turn was executed with credit, and one
    /// record may exceed that. The others wait for credit.
    fn may_close_record(&self) -> bool {
        let has_space = self.in_flight.len() < IN_FLIGHT_RECORDS_MAX && self.in_flight_bytes < BACKLOG_BYTES_MAX;
        let has_credit = self.credit_left(0) > 0;
        let closed = self.closed.as_ref();
        closed.is_some_and(|closed| closed.slicing.is_to_begin() || (has_space && has_credit))
    }

    /// Whether the rest of a turn waits for credit and no record is in flight whose verdict could bring some.
    #[inline]
    pub fn is_starved(&self) -> bool {
        self.closed.is_some() && self.in_flight.is_empty() && !self.may_close_record()
    }

    /// Closes a record with the next slice of the closed turn, if possible. Returns `None` if the stream has no positions left.
    pub fn close_record(&mut self) -> Option<()> {
        if !self.may_close_record() {
            return Some(());
        }
        let Some(mut closed) = self.closed.take() else {
            return Some(());
        };
        let Some(payload) = closed.slicing.next_payload() else {
            return Some(());
        };
        let lsn = Lsn::after(self.tail)?;
        let Renew { epoch, incarnation, .. } = *self.lease.owned().epoch();
        let draft = Draft {
            epoch,
            incarnation,
            written_at: closed.written_at,
            engine_version: self.engine_version,
            payload,
        };
        let record = draft.close(lsn, self.chain);
        (self.tail, self.chain) = (Some(lsn), record.chain);
        self.starved_since = None;
        self.appended_bytes += record.charged_bytes();
        self.in_flight_bytes += record.payload.len();
        let mut pending = None;
        if closed.slicing.bytes_left() == 0 {
            pending = Some(closed.pending);
        } else {
            self.newest_large = Some(closed.pending.ticket);
            self.closed = Some(closed);
        }
        self.in_flight.push_back(ClosedRecord {
            lsn,
            record,
            pending,
            first_sent: None,
        });
        Some(())
    }

    /// Returns the next unsent records, up to the limits of an append. They must be sent at once.
    pub fn next_append(&mut self, now: BootTime) -> Option<Sending> {
        let first = self.in_flight.get(self.sent)?.lsn;
        let mut records = Vec::new();
        let mut bytes = 0;
        for entry in self.in_flight.iter_mut().skip(self.sent).take(APPEND_RECORDS_MAX) {
            bytes += entry.record.payload.len();
            if bytes > APPEND_BYTES_MAX && !records.is_empty() {
                break;
            }
            // The lease counts from the first attempt, whichever succeeds.
            entry.first_sent.get_or_insert(now);
            records.push(entry.record.clone());
        }
        self.sent += records.len();
        let Renew {
            stream,
            epoch,
            incarnation,
            under_lease,
        } = self.renewal(now);
        let append = Append {
            stream,
            epoch,
            incarnation,
            under_lease,
            prev_lsn: first.get().checked_sub(1).and_then(Lsn::new),
            records,
        };
        Some(Sending {
            attempt: self.attempt,
            append,
        })
    }

    /// Processes the answer to an append of this or an earlier attempt.
    pub fn on_answer(&mut self, attempt: Attempt, answer: Result<Appended, CallError<Unsettled>>) -> Step {
        match answer {
            Ok(Appended {
                verdict: AppendVerdict::Ok { lsn },
                credit,
            }) => {
                self.unanswered_since = None;
                self.blocked.take_if(|(blocked, _)| *blocked == Blocked::NoVerdict);
                self.update_credit(credit);
                self.release(Some(lsn), true);
                Step::Continue
            }
            Ok(Appended {
                verdict: AppendVerdict::Fenced(fenced),
                ..
            }) => Step::Fenced(fenced),
            Err(CallError::Refused(refused)) if !refused.is_retryable() => Step::Broken(refused),
            Err(_) if attempt < self.attempt => Step::Continue,
            Err(_) => {
                self.begin_attempt();
                Step::Resend
            }
        }
    }

    /// Marks all records in flight as unsent, and ignores later answers that aren't final.
    pub fn begin_attempt(&mut self) {
        self.attempt = Attempt(self.attempt.0 + 1);
        self.sent = 0;
    }

    /// Whether the renewal belongs to this epoch and incarnation.
    pub fn is_of(&self, renew: &Renew) -> bool {
        let under_lease = renew.under_lease;
        Renew {
            under_lease,
            ..*self.lease.owned().epoch()
        } == *renew
    }

    /// Returns the renewal request of this epoch.
    pub fn renewal(&self, now: BootTime) -> Renew {
        Renew {
            under_lease: self.lease.is_live(now),
            ..*self.lease.owned().epoch()
        }
    }

    /// Processes the answer to a renewal of this epoch. `sent`: the time at which it was sent, after the owner had learned of its fence.
    pub fn on_renewed(&mut self, sent: BootTime, now: BootTime, answer: Result<Renewed, CallError<NotHeld>>) -> Step {
        match answer {
            Ok(renewed) => {
                // If the lease has expired meanwhile, the log was unreachable. That is not a lack of space.
                let log_answered = self.lease.is_live(now) && !self.lease.owned().take_lapse();
                let starved_since = self.starved_since.filter(|_| log_answered);
                let unanswered_since = self.unanswered_since.filter(|_| log_answered).unwrap_or(now);
                self.unanswered_since = self.in_flight.front().map(|_| unanswered_since);
                self.update_blocked(&renewed, now);
                self.write_limit_bytes = renewed.write_limit_bytes;
                self.lease.extend(sent);
                if let Some(clear_in) = renewed.clear_in {
                    self.lease.shorten(clear_in, now);
                }
                self.starved_since = self.is_starved().then(|| starved_since.unwrap_or(now));
                match self.starved_since {
                    Some(since) if now.elapsed_since(since) >= STARVATION_TIMEOUT => Step::Starved,
                    Some(_) | None => Step::Continue,
                }
            }
            Err(CallError::Refused(NotHeld::Fenced(fenced))) => Step::Fenced(fenced),
            Err(CallError::Refused(NotHeld::NoStream)) => Step::Broken(Unsettled::NoStream),
            Err(CallError::Refused(NotHeld::Ahead { .. }) | CallError::Unknown(_)) => Step::Continue,
        }
    }

    /// Ends the epoch, and releases its committed records. Returns the position of the image if it holds nothing else. Returns `None` if
    /// it also holds changes that will never be committed, including `open_bytes` of the open turn.
    pub fn on_fenced(&mut self, fenced: &Fenced, open_bytes: usize, now: BootTime) -> Option<LogPosition> {
        // Within the wait-out an earlier owner may still answer reads.
        if self.lease.is_visible(now) {
            self.release(fenced.fence_lsn, false);
        }
        let beyond = self.in_flight.iter().any(|entry| Some(entry.lsn) > fenced.fence_lsn);
        let is_retained = self.phase != Phase::Loading && !beyond && self.closed.is_none() && open_bytes == 0;
        is_retained.then_some(self.position())
    }

    fn release(&mut self, upto: Option<Lsn>, extend: bool) {
        while let Some(entry) = self.in_flight.pop_front_if(|entry| Some(entry.lsn) <= upto) {
            self.sent = self.sent.saturating_sub(1);
            self.in_flight_bytes -= entry.record.payload.len();
            if let Some(first_sent) = entry.first_sent.filter(|_| extend) {
                self.lease.extend(first_sent);
                self.released_sent_at.push(first_sent);
            }
            let Some(pending) = entry.pending else {
                self.progressed_at = entry.first_sent;
                continue;
            };
            self.released = pending.ticket;
            self.hazards.release(pending.ticket, &pending.changed);
            self.answered_turns += pending.turns;
        }
    }
}

#[cfg(test)]
mod tests;
