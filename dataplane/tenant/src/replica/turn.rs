//! Turn of a shard: a batch of commands that were read together and are executed one after the other.
//! Guarantees that the lease is checked once, when the turn starts, after the last read of its requests, and that all commands of a turn
//! see the same time of day. Its changes are committed atomically, possibly together with those of other turns (see `group_commit` in `dataplane/ownership`).

mod overdue;
mod plugin_call;
mod script;

use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::command::{BorrowedSpec, Call, Command, Flags, Wait};
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{Args, CommandError, Image, Lookups, Message, Mode, Reply, rdb, slices};
use tenure_ownership::life::{Admit, Event, Kind, Life, Request, Status, Why};
use tenure_ownership::{FULL_TURN_BYTES, Pipeline, STALENESS_MAX, Standing, TURN_BYTES_MAX, Ticket};
use tenure_types::{BootTime, ClusterSpec, WallTime};
use tracing::error;

use self::overdue::Spoiled;
pub(crate) use self::script::{PausedScript, ScriptEnd, ScriptInfo};
use super::invalidate::send_invalidations;
use super::{Refusal, Replica, State};
use crate::client::{Client, End};
use crate::clocks::Reading;
use crate::frontend::{Offset, Watch};
use crate::layout::limit;
use crate::messages::Loading;
use crate::pubsub::Origin;
use crate::statistics::Stopwatch;

/// Maximum number of keys that are evicted for one command just above the limit. The next command continues.
const EVICTED_KEYS_MAX: usize = 256;

/// Memory above the limit for which a command evicts one more key, in bytes. Large values that replace small ones would otherwise arrive
/// faster than these leave, until the ceiling refuses them.
const EXCESS_BYTES_PER_KEY: usize = 1 << 10;

/// Maximum length of a key that is written to. Snapshots with longer keys couldn't be read.
const KEY_BYTES_MAX: usize = rdb::Read::KEY_BYTES_MAX;

/// Number of expired keys that are deleted before the size of the effects is checked, because names may be long. Deleting them one by
/// one would repeat the search each time.
const EXPIRED_AT_ONCE: usize = 8;

/// Maximum size that the encoding adds to the arguments of a command: a few bytes for each of two million scores, members or fields.
const ENCODING_BYTES_MAX: u64 = 128 << 20;

/// Unit in which the changes of a transaction or script are counted, in bytes, so that small ones never touch the counters that all threads
/// share.
const COUNTED_BYTES: usize = 256 << 10;

/// Maximum size of the effects that writes create in one turn. Before a transaction others may have written, and keys may have been
/// evicted. Its last command writes its arguments and the names of expired keys again, or the raw and the decompressed parts of a RESTORE
/// payload.
const WRITTEN_BYTES_MAX: u64 = 4 * TURN_BYTES_MAX as u64
    + 2 * ClusterSpec::TRANSACTION_BYTES_MAX
    + 2 * ClusterSpec::REQUEST_BYTES_MAX
    + ENCODING_BYTES_MAX;

const _: () = assert!(FULL_TURN_BYTES as u64 + WRITTEN_BYTES_MAX <= slices::TURN_BYTES_MAX);

/// Turn of a shard. Must be dropped before an await.
pub(crate) struct Turn<'r> {
    replica: &'r Replica,
    state: RefMut<'r, State>,
    /// ID of the client whose commands run. `None`: the owner works on its own behalf.
    client: Option<u64>,
    /// Whether that client has sent CLIENT NO-TOUCH ON.
    pub(crate) no_touch: bool,
    /// Whether that client came by the reader URL.
    is_reader: bool,
    /// Status at the start. One turn may exceed the credit, so that a transaction is executed completely or not at all.
    status: Status,
    now: BootTime,
    /// Time of day at the start. A script that continues in this turn keeps that of its own start.
    wall: WallTime,
    /// Handling of expired keys by commands that write.
    mode: Mode,
    /// Handling of expired keys by commands that only read.
    mode_of_reads: Mode,
    /// Transaction or script that is running.
    transaction: Option<OpenTransaction>,
    /// Whether the image is being changed. If this is still set at the end of the turn, a command has panicked.
    is_changing: bool,
    hold: Option<Ticket>,
    /// Whether a client has changed data.
    has_written: bool,
    /// Size of the effects when they were last charged to the tenant's quota.
    charged_effects: usize,
    stopwatch: Stopwatch,
    /// Set if the image holds a part of a transaction. Dropped after `state`, which it needs.
    spoiled: Option<Spoiled<'r>>,
}

/// Transaction or script that is running. Keys were evicted for it at its start.
#[derive(Debug, Clone, Copy)]
struct OpenTransaction {
    /// Whether one of its commands may write.
    writes: bool,
    /// Whether the memory was full at its start. No command that needs memory may then be the first one to write.
    is_full: bool,
    /// Write limit for its own effects, in bytes. Its undo data may exceed the data by as much.
    bytes_max: usize,
    /// Size of the effects at its start.
    effects_before: usize,
    /// Size of the data that RESTORE had unpacked at its start.
    unpacked_before: usize,
    /// Whether its changes can be rolled back.
    is_undoable: bool,
}

/// Need of a transaction or script for memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemoryNeed {
    /// No command needs memory.
    None,
    /// A script may call commands that need memory. It runs even if the memory is full.
    Possible,
    /// A command needs memory. Nothing runs if the memory is full.
    Certain,
}

impl<'r> Turn<'r> {
    pub(super) fn begin(replica: &'r Replica) -> Self {
        let mut state = replica.state.borrow_mut();
        replica.take_renewal(&mut state);
        let Reading { boot: now, wall, .. } = state.read_clocks(replica.clock());
        let status = replica.status_with(&state, state.lease(now), now);
        let (mode, mode_of_reads) = (state.mode(true), state.mode(false));
        if state.script.is_none() {
            state.image.begin_turn(wall, mode);
        }
        if status.shows_data() {
            replica.frontend.tracking.note_served();
        }
        Self {
            replica,
            charged_effects: state.image.effects_bytes(),
            state,
            client: None,
            no_touch: false,
            is_reader: false,
            status,
            now,
            wall,
            mode,
            mode_of_reads,
            transaction: None,
            is_changing: false,
            hold: None,
            has_written: false,
            stopwatch: Stopwatch::start(now),
            spoiled: None,
        }
    }

    /// Returns the status of the replica, as checked at the start of the turn.
    pub(crate) fn status(&self) -> &Status {
        &self.status
    }

    #[inline]
    pub(crate) fn standing(&self) -> Standing {
        self.status.standing()
    }

    /// Sets the client whose commands run.
    #[inline]
    pub(crate) fn run_for(&mut self, client: &Client) {
        (self.client, self.is_reader) = (Some(client.id), client.is_reader());
        self.no_touch = client.info.borrow().no_touch;
    }

    /// Whether that client is served as by a replica. A reader is, also at the primary.
    pub(crate) fn acts_as_replica(&self) -> bool {
        self.is_reader || matches!(self.standing(), Standing::Replica | Standing::Sealed)
    }

    /// Returns the staleness of a replica that follows and shows its data. `None` for all others.
    pub(crate) fn following(&self) -> Option<Duration> {
        let staleness = self.state.freshness.staleness(self.now);
        (self.standing() == Standing::Replica && staleness < STALENESS_MAX).then_some(staleness)
    }

    /// Charges the effects since the last call to the tenant's quota and usage.
    #[inline]
    pub(crate) fn charge_effects(&mut self) {
        let effects = self.state.image.effects_bytes();
        let bytes = effects.saturating_sub(std::mem::replace(&mut self.charged_effects, effects));
        if bytes > 0 {
            self.replica.services.meter.log_bytes.add(bytes as u64);
            let rate = &self.replica.services.budget.quotas.log_bytes;
            rate.take(bytes.try_into().unwrap_or(u32::MAX), self.looked_at());
        }
    }

    /// Returns the progress of a loading replica.
    pub(crate) fn loading(&self) -> Option<Loading> {
        self.state.loading.as_ref()?.loading()
    }

    /// Returns the start time.
    pub(crate) fn now(&self) -> BootTime {
        self.now
    }

    /// Returns the ticket that a command has to wait for before it runs, with [`Replica::wake_when_released`], or `None` if it can run.
    /// `writes`: whether it may write. A write without credit is refused if no credit is expected.
    pub(crate) fn backlog(&self, writes: bool) -> Option<Ticket> {
        let open_bytes = self.state.image.effects_bytes();
        self.writing()?.backlog(open_bytes, writes)
    }

    /// Returns the pipeline for writes. `None` if they don't wait for the log: without a valid lease, while the log has no space for the rest
    /// of a turn, and while a script is paused.
    fn writing(&self) -> Option<&Pipeline> {
        let pipeline = self.state.pipeline.as_deref()?;
        (self.standing() == Standing::Primary && !pipeline.is_starved() && self.state.script.is_none())
            .then_some(pipeline)
    }

    /// Returns the ticket of this turn's changes.
    #[cfg(test)]
    pub(crate) fn open_ticket(&self) -> Ticket {
        self.state
            .pipeline
            .as_deref()
            .map_or(self.state.role_start, Pipeline::open_ticket)
    }

    /// Returns the ticket of the current role that covers a turn, and the changes of the running request.
    pub(crate) fn covering(&self, ticket: Ticket) -> Ticket {
        ticket.max(self.hold.unwrap_or(self.state.role_start))
    }

    /// Returns the offset of the committed data that the image holds.
    pub(crate) fn offset(&self) -> Offset {
        self.state.offset()
    }

    /// Whether a transaction or script is running.
    pub(crate) fn is_atomic(&self) -> bool {
        self.transaction.is_some()
    }

    /// Whether a data command with these flags may run in this turn.
    pub(crate) fn can_run(&self, flags: Flags) -> Result<(), Refusal> {
        self.require(self.admit(Kind::Data, flags))
    }

    /// Whether a session command with these flags may answer in this turn. Without flags: whether any information about data may be
    /// returned.
    pub(crate) fn can_answer(&self, flags: Flags) -> Result<(), Refusal> {
        self.require(self.admit(Kind::Session, flags))
    }

    #[inline]
    fn admit(&self, kind: Kind, flags: Flags) -> Admit {
        self.status.admit(&Request {
            is_reader: self.is_reader,
            ..Request::routed(kind, flags)
        })
    }

    /// Returns the error for a command that has begun, unless it may run.
    #[inline]
    fn require(&self, admit: Admit) -> Result<(), Refusal> {
        match admit {
            Admit::Run => Ok(()),
            Admit::Refuse(reason) => Err(reason.into()),
            Admit::Redirect | Admit::Skip => Err(self.replica.redirection()),
            Admit::AwaitOwner | Admit::AwaitProbe | Admit::Close => Err(self.status.not_served().into()),
        }
    }

    /// Starts a transaction. Evicts keys for all of it now, so that its commands don't fail for lack of memory later, unless they need far
    /// more than announced. `writes`: whether one of its commands writes. `queued_bytes`: the memory of its commands.
    pub(crate) fn begin_transaction(
        &mut self,
        need: MemoryNeed,
        writes: bool,
        queued_bytes: usize,
    ) -> Result<(), Refusal> {
        let is_full = match need {
            MemoryNeed::None => false,
            MemoryNeed::Possible => self.can_run(Flags::WRITE).is_ok() && self.make_room().is_err(),
            MemoryNeed::Certain => self.make_room().map(|()| false)?,
        };
        self.transaction = Some(OpenTransaction {
            writes,
            is_full,
            bytes_max: self.written_bytes_max(queued_bytes),
            effects_before: self.state.image.effects_bytes(),
            unpacked_before: self.state.image.unpacked_bytes(),
            is_undoable: false,
        });
        Ok(())
    }

    /// Returns the write limit of a transaction or script, in bytes of effects. Queued arguments, and the names of their keys
    /// again if these had expired, stay below it. Only commands that write more than they were sent can reach it.
    fn written_bytes_max(&self, queued_bytes: usize) -> usize {
        let of_cluster = limit(self.replica.cluster().spec.transaction_bytes_max());
        2 * TURN_BYTES_MAX + queued_bytes + of_cluster.max(queued_bytes)
    }

    /// Whether the running transaction or script can be rolled back.
    pub(crate) fn is_undoable(&self) -> bool {
        self.transaction.is_some_and(|transaction| transaction.is_undoable)
    }

    /// Whether the running transaction or script has changed data.
    pub(crate) fn has_changes(&self) -> bool {
        let has_changes = |transaction: OpenTransaction| self.state.image.effects_bytes() > transaction.effects_before;
        self.transaction.is_some_and(has_changes)
    }

    /// Evicts keys for a transaction. Fails if there are none to evict, or if the memory is still at its ceiling: far beyond the limit, this
    /// takes several attempts.
    fn make_room(&mut self) -> Result<(), Refusal> {
        self.begin_change(Flags::WRITE);
        let made = match self.evict() {
            Ok(()) if self.state.image.room_bytes() == 0 => Err(CommandError::OutOfMemory),
            made => made,
        };
        self.note();
        // A script may outlast this turn and even the epoch.
        self.deliver_messages(|| None);
        Ok(made?)
    }

    /// Starts to record undo data for [`Turn::roll_back`].
    pub(crate) fn begin_undoable(&mut self) {
        if let Some(transaction) = self.transaction.as_mut().filter(|transaction| !transaction.is_undoable) {
            transaction.is_undoable = true;
            self.state.image.begin_undoable(transaction.bytes_max);
        }
    }

    /// Rolls back the changes of the transaction. Returns false if it has no undo data.
    pub(crate) fn roll_back(&mut self) -> bool {
        if !self.is_undoable() {
            return false;
        }
        self.state.image.roll_back();
        if self.state.pipeline.as_deref().is_some() {
            // The hazards of its keys are released only with a record.
            self.tick();
        }
        true
    }

    /// Ends the transaction after its last command.
    pub(crate) fn end_transaction(&mut self) {
        if self
            .transaction
            .take()
            .is_some_and(|transaction| transaction.is_undoable)
        {
            self.state.image.settle();
            self.state.undoable_bytes.set(0);
        }
    }

    /// Executes a command on data. The reply may leave after [`Turn::take_hold`], even if it is an error. Returns the keys that the command would
    /// rather wait for.
    pub(crate) fn run(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        reply: &mut dyn Reply,
    ) -> Result<Option<Wait>, Refusal> {
        self.attempt(command, args, reply, false)
    }

    #[inline]
    fn attempt(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        reply: &mut dyn Reply,
        is_retry: bool,
    ) -> Result<Option<Wait>, Refusal> {
        let admit = self.admit(Kind::Data, command.spec.flags);
        // The writes without keys only remove all keys, and there are none.
        if admit == Admit::Skip && command.spec.keys.is_empty() {
            reply.ok();
            return Ok(None);
        }
        self.require(admit)?;
        check_keys(&command.spec, args)?;
        self.check_space(command.spec.flags, args)?;
        self.begin_change(command.spec.flags);
        let (mut outcome, mut wait) = (self.admit_memory(command.spec.flags), None);
        let amplifies = command.spec.flags.has(Flags::AMPLIFIES);
        let log_space_bytes = amplifies.then(|| self.log_space_bytes()).flatten().unwrap_or(0);
        let State { image, random, .. } = &mut *self.state;
        if outcome.is_ok() {
            image.count_hits_of(&command.spec, args);
            let mut call = Call {
                args,
                image,
                random,
                reply,
                wait: None,
                is_retry,
                log_space_bytes,
            };
            outcome = (command.run)(&mut call);
            wait = call.wait;
            if outcome.is_ok() {
                image.notify_misses(&command.spec, args);
                image.sample_command(&command.spec, args);
            }
        }
        if matches!(outcome, Err(CommandError::OutOfMemory)) {
            image.sample_refused(&command.spec, args);
            self.replica.note_out_of_memory(image.memory_bytes(), self.now);
        }
        self.note();
        outcome?;
        Ok(wait)
    }

    /// Evicts keys for a command that needs memory, or refuses it.
    #[inline]
    fn admit_memory(&mut self, flags: Flags) -> Result<(), CommandError> {
        match self.transaction {
            _ if !flags.has(Flags::DENYOOM) => Ok(()),
            Some(transaction) if transaction.is_full && !self.has_changes() => Err(CommandError::OutOfMemory),
            // Keys were evicted for it at its start.
            Some(_) => Ok(()),
            None => self.evict(),
        }
    }

    /// Executes a command that was blocked on a key, after the key has changed. No keys are evicted for it, because it only moves,
    /// removes or delivers data.
    pub(crate) fn run_blocked(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
        reply: &mut dyn Reply,
    ) -> Result<Option<Wait>, Refusal> {
        self.check_log_space(args.bytes())?;
        self.begin_transaction(MemoryNeed::None, false, args.bytes())?;
        let outcome = self.attempt(command, args, reply, true);
        self.end_transaction();
        outcome
    }

    /// Changes libraries of functions, scripts or settings, for a command with arguments of this size. The reply depends on them even if nothing changes.
    pub(crate) fn change_metadata(
        &mut self,
        args_bytes: usize,
        change: impl FnOnce(&mut Image) -> Result<(), CommandError>,
    ) -> Result<(), Refusal> {
        let admit = self.admit(Kind::Data, Flags::WRITE);
        if admit == Admit::Skip {
            return Ok(());
        }
        self.require(admit)?;
        if self.transaction.is_none() {
            self.check_log_space(args_bytes)?;
        }
        self.begin_change(Flags::WRITE);
        self.state.image.look_at_metadata();
        let outcome = change(&mut self.state.image);
        self.note();
        Ok(outcome?)
    }

    /// Reads data for a session command. Expired keys that it finds are deleted.
    pub(crate) fn read<R>(&mut self, read: impl FnOnce(&mut Image) -> Result<R, CommandError>) -> Result<R, Refusal> {
        self.can_run(Flags::READONLY)?;
        self.check_space(Flags::READONLY, Args::new(&[], &[]))?;
        self.begin_change(Flags::READONLY);
        let outcome = read(&mut self.state.image);
        self.note();
        Ok(outcome?)
    }

    /// Notes that the reply depends on libraries of functions, scripts or settings.
    pub(crate) fn look_at_metadata(&mut self) {
        self.state.image.forget_lookups();
        self.state.image.look_at_metadata();
        let lookups = self.state.image.lookups().clone();
        self.hold_for(&lookups);
    }

    /// Publishes a message. It is delivered at the end of the request, unless that is rolled back.
    pub(crate) fn publish(&mut self, message: Message<'_>) -> Result<(), Refusal> {
        if let Some(transaction) = &self.transaction {
            self.check_turn_space(transaction)?;
        }
        self.state.image.publish(message);
        Ok(())
    }

    /// Delivers the messages that were published, unless they can still be rolled back. They leave after the changes of this turn are
    /// committed, and after the ticket that `hold` returns.
    #[inline]
    pub(crate) fn deliver_messages(&mut self, hold: impl FnOnce() -> Option<Ticket>) {
        let Some(messages) = self.state.image.take_messages() else {
            return;
        };
        let written = self.state.pipeline.as_deref().filter(|_| self.has_written);
        let origin = Origin::Here(hold().max(written.map(Pipeline::open_ticket)));
        self.replica.frontend.deliver(messages.iter(), origin);
    }

    /// Sends the invalidations for the changes so far. Otherwise they are sent at the end of the turn.
    pub(crate) fn send_invalidations(&self) {
        send_invalidations(&self.replica.frontend, &self.state);
    }

    /// Wakes a client once a ticket is released, as [`Replica::wake_when_released`] does outside of a turn.
    pub(crate) fn wake_when_released(&mut self, ticket: Ticket, client: &Rc<Client>) {
        self.state.wake_when_released(ticket, client);
    }

    /// Checks the space for the effects of a command: in the turn if it belongs to a transaction, otherwise in the log.
    fn check_space(&self, flags: Flags, args: Args<'_>) -> Result<(), Refusal> {
        if let Some(transaction) = &self.transaction {
            // This includes reads, because they delete expired keys.
            self.check_turn_space(transaction)
        } else if flags.has(Flags::WRITE) {
            self.check_log_space(args.bytes())
        } else {
            Ok(())
        }
    }

    /// Checks that the log has space for a command, or a whole transaction, of this size. Few commands write more than they were sent. Must
    /// be called before any of it runs, because it can't be rolled back afterwards.
    pub(crate) fn check_log_space(&self, bytes: usize) -> Result<(), Refusal> {
        let has_space = self.log_space_bytes().is_some_and(|space| bytes <= space);
        has_space.then_some(()).ok_or(CommandError::NoLogSpace.into())
    }

    /// Size of the largest write for which the log has space. `None`: it has none for the changes so far.
    fn log_space_bytes(&self) -> Option<usize> {
        let (pipeline, open_bytes) = (self.state.pipeline.as_deref(), self.state.image.effects_bytes());
        pipeline.map_or(Some(usize::MAX), |pipeline| pipeline.space_bytes(open_bytes))
    }

    /// Checks that the running transaction may write more. Other commands wait before they run, see [`Turn::backlog`].
    fn check_turn_space(&self, transaction: &OpenTransaction) -> Result<(), Refusal> {
        let image = &self.state.image;
        let written_bytes = image.effects_bytes().saturating_sub(transaction.effects_before);
        // Messages and the data that RESTORE unpacks weren't counted when the transaction was queued, and the effects of very many short
        // elements understate their size in memory. This limit must not leave a transaction half done, so it applies only if all of it can be
        // rolled back.
        let other_bytes = if transaction.is_undoable {
            let unpacked_bytes = image.unpacked_bytes().saturating_sub(transaction.unpacked_before);
            unpacked_bytes.max(image.messages_bytes())
        } else {
            0
        };
        let max = transaction.bytes_max;
        if written_bytes.max(other_bytes) >= max {
            return Err(Refusal::TurnFull { max });
        }
        image.check_undo()?;
        self.count_changes()
    }

    /// Takes the memory of undoable changes from that of the tenant's connections. Fails if the node has too little.
    pub(crate) fn count_changes(&self) -> Result<(), Refusal> {
        let bytes = self.state.image.undoable_bytes();
        self.state.undoable_bytes.set(bytes - bytes % COUNTED_BYTES);
        if bytes >= COUNTED_BYTES && self.state.undoable_bytes.is_over() {
            return Err(Refusal::NoMemoryForChanges { bytes });
        }
        Ok(())
    }

    /// Evicts keys while the memory limit is exceeded. The effects take about one record at most.
    pub(super) fn evict(&mut self) -> Result<(), CommandError> {
        let State {
            image, random, evictor, ..
        } = &mut *self.state;
        if !image.is_over_limit() {
            return Ok(());
        }
        let mut guest = evictor
            .as_mut()
            .map(|evictor| evictor.begin(self.replica.clock().boot()));
        let (mut evicted, bytes_max) = (0, image.effects_bytes() + SLICE_BYTES_MAX);
        // A guest has a fixed time for each command.
        let more_keys = guest
            .as_ref()
            .map_or(image.excess_bytes() / EXCESS_BYTES_PER_KEY, |_| 0);
        while image.is_over_limit() && evicted < EVICTED_KEYS_MAX + more_keys && image.effects_bytes() < bytes_max {
            // Check the size after each key, because names may be long.
            image.make_room(random, 1, guest.as_deref_mut())?;
            evicted += 1;
        }
        Ok(())
    }

    /// Evicts some of the keys above the memory limit, without a command. Returns whether more can be evicted.
    pub(super) fn evict_excess(&mut self) -> bool {
        if self.replica.plugins.awaits(crate::plugin::Need::Policy) {
            return false;
        }
        self.begin_change(Flags::WRITE);
        let has_keys = self.evict().is_ok();
        self.note();
        self.deliver_messages(|| None);
        // No client gets a reply for this.
        self.has_written = false;
        has_keys && self.state.image.is_over_limit()
    }

    /// Whether there is credit to delete expired keys.
    pub(super) fn can_expire(&self) -> bool {
        self.mode == Mode::Primary && self.state.script.is_none()
    }

    /// Deletes some of the expired keys and fields. Returns the work, in the unit of [`Image::expire_some`].
    pub(super) fn expire(&mut self, work_max: usize) -> usize {
        self.begin_change(Flags::WRITE);
        // With little credit the deletions must fit in one record, like those of reads.
        let bytes_max = if self.mode_of_reads == self.mode {
            TURN_BYTES_MAX
        } else {
            SLICE_BYTES_MAX / 2
        };
        let mut work = 0;
        while work < work_max && self.state.image.effects_bytes() < bytes_max {
            match self.state.image.expire_some(EXPIRED_AT_ONCE.min(work_max - work)) {
                0 => break,
                some => work += some,
            }
        }
        self.note();
        self.deliver_messages(|| None);
        // No client gets a reply for this.
        self.has_written = false;
        work
    }

    /// Writes a tick: a record without changes.
    pub(super) fn tick(&mut self) {
        self.state.image.tick();
    }

    /// Returns the image, for commands that report on it. They must also call [`Turn::look_at_all`].
    pub(crate) fn image(&mut self) -> &mut Image {
        &mut self.state.image
    }

    /// Notes that the reply depends on all keys.
    pub(crate) fn look_at_all(&mut self) {
        self.state.image.look_at_all();
        let all = Lookups {
            keys: Vec::new(),
            all: true,
        };
        self.hold_for(&all);
    }

    /// Returns the ticket after which the replies since the last call may leave, or `None` if they may leave at once.
    pub(crate) fn take_hold(&mut self) -> Option<Ticket> {
        self.hold.take()
    }

    /// Makes the reply depend on this ticket, too.
    pub(crate) fn hold_until(&mut self, ticket: Option<Ticket>) {
        self.hold = self.hold.max(ticket);
    }

    /// Returns the time of the last clock reading. Quick commands may have run since.
    pub(crate) fn looked_at(&self) -> BootTime {
        self.stopwatch.read_at()
    }

    /// Ends a command. Returns its duration.
    pub(crate) fn lap(&mut self, is_quick: bool) -> Duration {
        let clock = self.replica.clock();
        self.stopwatch.lap(is_quick, || clock.boot())
    }

    /// Starts to watch a key. The reply depends on the key.
    pub(crate) fn watch(&mut self, key: &[u8], watch: &mut Watch) -> Result<(), Refusal> {
        self.can_answer(Flags::NONE)?;
        self.begin_change(Flags::NONE);
        // Delete an expired key now, so that only later changes by clients count.
        let looked = self.state.image.peek(key).map(|_| ());
        self.note();
        looked?;
        watch.add(self.state.image.keyspace().position(key));
        Ok(())
    }

    /// Whether a watched key has changed or expired. The reply depends on the watched keys.
    pub(crate) fn is_changed(&mut self, watch: &Watch) -> bool {
        self.hold_for(watch.keys());
        let mut keys = watch.keys().keys.iter();
        watch.is_touched() || keys.any(|key| self.state.image.is_any_expired(*key))
    }

    /// Prepares the image for a command with these flags. Must be followed by [`Turn::note`].
    fn begin_change(&mut self, flags: Flags) {
        self.is_changing = true;
        // No read may fail in the middle of a transaction that writes.
        let writes = self.transaction.is_some_and(|transaction| transaction.writes) || flags.may_write();
        let mode = if writes { self.mode } else { self.mode_of_reads };
        self.state.image.set_mode(mode);
        self.state.image.count_uses(!self.no_touch);
        self.state.image.forget_lookups();
        if self.replica.frontend.tracking.is_used() {
            self.state.image.record_changed_keys();
        }
    }

    /// Notes the keys that were looked up and changed.
    fn note(&mut self) {
        self.is_changing = false;
        let State { image, pipeline, .. } = &mut *self.state;
        image.count_uses(true);
        if let Some(changed) = image.take_changed_keys() {
            self.replica.frontend.tracking.note_changes(&changed, self.client);
        }
        let Some(pipeline) = pipeline else {
            return;
        };
        if image.log_time() {
            self.hold = self.hold.max(Some(pipeline.open_ticket()));
        }
        let written = image.written();
        if !written.keys.is_empty() || written.all {
            pipeline.note_written(written);
            self.replica.frontend.note_written(written);
            self.hold = self.hold.max(Some(pipeline.open_ticket()));
            self.has_written = true;
        }
        self.hold = self.hold.max(pipeline.hazard(image.lookups()));
    }

    fn hold_for(&mut self, lookups: &Lookups) {
        let hazard = self
            .state
            .pipeline
            .as_deref()
            .and_then(|pipeline| pipeline.hazard(lookups));
        self.hold = self.hold.max(hazard);
    }
}

/// Checks the length of the keys of a command that writes.
fn check_keys(spec: &BorrowedSpec<'_>, args: Args<'_>) -> Result<(), Refusal> {
    // Keys are arguments, so nearly all requests are too small for a long key.
    if args.bytes() <= KEY_BYTES_MAX || !spec.flags.has(Flags::WRITE) {
        return Ok(());
    }
    let indexes = spec.key_positions(args).unwrap_or_default();
    let mut keys = indexes.iter().filter_map(|index| args.get(*index));
    if keys.any(|key| key.len() > KEY_BYTES_MAX) {
        return Err(Refusal::KeyTooLong { max: KEY_BYTES_MAX });
    }
    Ok(())
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.is_changing {
            // Effects may have been encoded but not applied, so the image may differ from the log.
            error!(replica = ?self.replica, "a command panicked while it changed data, the shard can't continue");
            // Its clients are closed, so they need none of the actions.
            let stop = |life: Life| life.next(Event::Stopped(Why::Damaged), self.now).0;
            self.replica.life.update(stop);
            self.state.pipeline = None;
            self.state.image.take_effects();
            self.state.image.take_messages();
            self.replica.frontend.clients.end_all(End::ShardBroke);
            return self.replica.signals.notify_change();
        }
        if self.transaction.is_some() {
            // A panic outside of the data has left it open. Its undo data would grow with each later change.
            self.roll_back();
            self.end_script();
        }
        self.deliver_messages(|| None);
        self.send_invalidations();
        if self.has_written
            && let Some(pipeline) = self.state.pipeline.as_deref_mut()
        {
            pipeline.note_turn();
        }
        if self.state.image.effects_bytes() > 0 {
            self.replica.uncommitted_bytes.set(self.state.charged_bytes());
            self.replica.signals.new_effects.notify_one();
        }
        self.replica.reporting.news.note_activity();
    }
}
