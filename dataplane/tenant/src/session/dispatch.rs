//! Dispatch of a request: finds its command, checks whether it may run here and now, and writes its reply.
//!
//! Guarantees that every request has exactly one reply in the output, unless the client has turned replies off, and
//! that a rejected command has changed nothing. Leaves to `checks` which requests are rejected, to `throttle` and `waits` which
//! ones wait, and to the connection when replies are sent, and how many requests a turn has.

mod abort;
mod checks;
mod throttle;
mod waits;

use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::command::{BorrowedSpec, Flags};
use tenure_engine::{Args, CommandError, KeyPosition, Protocol, Reply};
use tenure_ownership::life::Request;
use tenure_ownership::{Standing, Ticket};
use tenure_resp::Excess;

pub(super) use self::throttle::Throttle;
use super::{KeySlots, Next, Registered, Rejection, Replies, Routes, Session, SessionCall, Table, Transaction, Wait};
use crate::access::Context;
use crate::client::{Client, End, MonitorLine};
use crate::frontend::{Awaited, BlockedRequest, Outcome};
use crate::layout::limit;
use crate::output::{Chunks, Writer};
use crate::plugin::{PluginCommand, PluginError};
use crate::replica::{Refusal, Replica, Turn};
use crate::statistics::{Excerpt, Execution};
use crate::topology::Moved;

/// Maximum size of a reply that a command writes after its change, in bytes. INCRBYFLOAT returns up to 5 KB.
const SHORT_REPLY_BYTES: usize = 8 << 10;

/// Maximum size of a quick command's request and reply together, in bytes. Only reads with the flag `fast` are quick.
const QUICK_BYTES_MAX: usize = 4 << 10;

/// Time after which the remaining blocked clients are served in a later turn. One write can make thousands of them run again.
const SERVING_TIME_MAX: Duration = Duration::from_secs(1);

/// Runs the requests of one connection in one turn.
pub(crate) struct Dispatch<'a, 'r> {
    pub(crate) session: &'a mut Session,
    pub(crate) turn: &'a mut Turn<'r>,
    pub(crate) replica: &'r Rc<Replica>,
    pub(crate) client: &'a Rc<Client>,
    pub(crate) table: &'a Table,
    pub(crate) routes: &'a Routes,
    /// Output to which replies are appended.
    pub(crate) output: &'a mut Chunks,
    /// Whether a request may wait if there is too little memory for its reply.
    pub(crate) may_await_memory: bool,
    /// Whether a command has run that may change data.
    pub(crate) has_run_write: bool,
}

impl Dispatch<'_, '_> {
    /// Runs a request and appends its reply to the output.
    pub(crate) fn request(&mut self, args: Args<'_>) -> Next {
        self.reply(args, |this| {
            this.answer(args)
                .or_else(|rejection| this.retry(&rejection).ok_or(rejection))
        })
    }

    /// Answers a request that was dropped for its size, and of which only the command's names are left. Never waits.
    #[cold]
    pub(crate) fn refuse(&mut self, names: Args<'_>, excess: Excess) -> Next {
        // The limit may have been lowered while the request waited.
        self.session.deferred = None;
        let command = self.find(names.get(0).unwrap_or_default(), names).ok().flatten();
        self.client.info.borrow_mut().command = command.as_ref().map(Registered::name).unwrap_or_default();
        self.reply(names, |this| Err(this.reject(command.as_ref(), excess.into())))
    }

    /// Does what precedes and follows the answer to any request.
    #[inline]
    fn reply(&mut self, args: Args<'_>, answer: impl FnOnce(&mut Self) -> Result<Next, Rejection>) -> Next {
        if self.session.replies == Replies::SkipNext {
            self.session.replies = Replies::Skipping;
        }
        let (start, outcome) = (self.output.len(), answer(self));
        if let Err(error) = &outcome {
            self.session.note_error(self.client, args, error);
        }
        let next = self.finish(start, outcome);
        if next == Next::Wait(Wait::Owner) {
            // Whatever waits for the shard wakes it.
            self.replica.note_use();
        }
        if !next.retries() {
            self.session.throttle = Throttle::New;
            self.replica.counters.commands_processed.update(|count| count + 1);
            self.replica.services.meter.requests.add(self.client.is_billed().into());
        }
        self.serve_blocked();
        next
    }

    /// Writes the reply of the blocked request, if its wait has ended.
    pub(crate) fn blocked(&mut self) -> Next {
        let Some(request) = self.session.blocked.clone() else {
            return Next::Continue;
        };
        self.replica.frontend.blocked.resume(&request);
        self.serve_blocked();
        let Some(outcome) = request.take_outcome() else {
            // Nobody is served while a script is paused, and its client may never continue it.
            self.turn.wake_after_script(self.client);
            return Next::Block;
        };
        self.session.blocked = None;
        self.has_run_write |= request.spec.flags.may_write();
        let start = self.output.len();
        let outcome = match outcome {
            Outcome::Served { reply, hold } => {
                reply.iter().for_each(|chunk| self.output.put(chunk));
                self.turn.hold_until(hold);
                Ok(Next::Continue)
            }
            Outcome::Answered(number) => Ok(self.end_wait(&request, Some(number))),
            Outcome::TimedOut => {
                let so_far = match request.awaited {
                    Awaited::Keys(_) => None,
                    Awaited::Replicas { ticket, .. } => Some(self.replica.frontend.count_acks(ticket)),
                    Awaited::Offset(_) => Some(0),
                };
                Ok(self.end_wait(&request, so_far))
            }
            // Libraries connect again after a closed connection, but some treat this error as fatal: see `client/quirks.rs`.
            Outcome::Failed(_)
                if request.has_keys() && (self.client.must_end().is_some() || self.client.is_reader()) =>
            {
                Ok(Next::Close)
            }
            Outcome::Failed(error) => {
                self.write_error(error.as_bytes());
                Ok(Next::Continue)
            }
        };
        self.finish(start, outcome)
    }

    /// Records a blocked request that has not run again, and writes its reply: a number, or null.
    fn end_wait(&mut self, request: &BlockedRequest, number: Option<i64>) -> Next {
        self.replica.statistics.count(request.spec.name, Duration::ZERO, false);
        self.client.commands.update(|count| count + 1);
        let mut reply = Writer::new(self.output, request.protocol, usize::MAX);
        match number {
            Some(number) => reply.integer(number),
            None => reply.null_array(),
        }
        Next::Continue
    }

    /// Serves the clients that are blocked on keys which were just changed.
    pub(super) fn serve_blocked(&mut self) {
        if self.turn.paused_script().is_some() || self.turn.standing() == Standing::Loading {
            return;
        }
        let began = self.turn.looked_at();
        while let Some((position, any)) = self.replica.frontend.blocked.next_changed() {
            let mut last: Option<Rc<BlockedRequest>> = None;
            while let type_name = self.type_at(position, &any)
                && let Some(request) = self
                    .replica
                    .frontend
                    .blocked
                    .next_on(position, type_name, last.as_deref())
            {
                if request.client.must_end().is_some() {
                    // It could lose the element.
                    self.replica.frontend.blocked.remove(&request);
                } else if self.turn.looked_at().elapsed_since(began) > SERVING_TIME_MAX {
                    self.replica.frontend.blocked.postpone(&request);
                    return request.client.wake();
                } else if !self.replica.frontend.blocked.is_tried(&request) && !self.serve(&request) {
                    // Those behind it must not overtake it.
                    break;
                }
                last = Some(request);
            }
        }
    }

    /// Returns the type of the value at a position for which a request waits.
    fn type_at(&mut self, position: KeyPosition, request: &BlockedRequest) -> Option<&'static str> {
        let entry = self.turn.image().keyspace().get(position, request.key(position)?)?;
        Some(entry.value().type_name())
    }

    /// Runs a blocked request again, and keeps its reply for the connection. Returns false if it has to wait: for the log, for memory for
    /// its reply, or for the end of a pause.
    fn serve(&mut self, request: &BlockedRequest) -> bool {
        let Awaited::Keys(command) = request.awaited else {
            return true;
        };
        if self.replica.frontend.paused().is_some() && request.spec.flags.may_write() {
            return false;
        }
        // Its user may have changed since it blocked.
        let (spec, args) = (request.spec, request.args.as_args());
        if let Err(rejection) = self.authorize(&request.client, spec, args, request.database(), Context::Client) {
            self.replica.statistics.record_rejection(spec.name);
            self.replica
                .frontend
                .blocked
                .finish(request, Outcome::Failed(rejection.to_string().into()));
            return true;
        }
        self.turn.image().select(request.database());
        let (behind, all_bytes_max) = (self.turn.backlog(true), self.all_bytes_max());
        let clients = &self.replica.frontend.clients;
        let free_bytes = clients.free_output_bytes(&request.client, all_bytes_max);
        if behind.is_some() || free_bytes < request.reply_bytes_min.get() {
            self.postpone(request, behind);
            return false;
        }
        // The ticket of the client whose request runs now.
        let hold = self.turn.take_hold();
        let mut reply = Chunks::default();
        let mut writer = Writer::new(&mut reply, request.protocol, free_bytes.max(SHORT_REPLY_BYTES));
        self.turn.run_for(&request.client);
        let outcome = self.turn.run_blocked(command, args, &mut writer);
        self.turn.run_for(self.client);
        self.replica
            .frontend
            .tracking
            .note_command(&request.client, request.spec, args);
        let outcome = outcome.and_then(|wait| Ok(writer.check_length().map(|()| wait)?));
        let hold_of_reply = self.turn.take_hold();
        self.turn.hold_until(hold);
        let (took, has_failed) = (self.turn.lap(false), outcome.is_err());
        match outcome.map_err(Rejection::from) {
            Ok(Some(_)) => {
                self.replica.frontend.blocked.note_tried(request);
                return true;
            }
            Ok(None) => {}
            Err(rejection) => {
                if let Some(bytes_max) = rejection.exceeded_reply_bytes() {
                    let needed_bytes = bytes_max
                        .saturating_mul(2)
                        .min(clients.awaited_bytes_max(all_bytes_max));
                    request.reply_bytes_min.set(needed_bytes);
                    if free_bytes < needed_bytes {
                        self.postpone(request, None);
                        return false;
                    }
                }
                reply = Chunks::default();
                let text = rejection.text();
                self.replica.statistics.record_error(&text);
                reply.put_error(&text);
            }
        }
        self.record(&Execution {
            client: &request.client,
            has_failed,
            ..self.execution(request.spec, args, took, reply.len())
        });
        clients.account_reply(&request.client, reply.len());
        let hold = hold_of_reply;
        self.replica
            .frontend
            .blocked
            .finish(request, Outcome::Served { reply, hold });
        true
    }

    /// Leaves a request blocked until a ticket is released, or without one until other clients use less memory.
    fn postpone(&mut self, request: &BlockedRequest, behind: Option<Ticket>) {
        self.replica.frontend.blocked.postpone(request);
        match behind {
            Some(ticket) => self.turn.wake_when_released(ticket, &request.client),
            None => self.replica.frontend.clients.wake_when_memory_is_freed(&request.client),
        }
    }

    /// Maximum size of the client's unread replies at this moment, in bytes.
    pub(super) fn output_bytes_max(&self) -> usize {
        let clients = &self.replica.frontend.clients;
        clients.output_bytes_max(self.client, self.all_bytes_max())
    }

    /// Memory limit for all connections of the replica, in bytes.
    pub(super) fn all_bytes_max(&self) -> usize {
        limit(self.routes.cluster().spec.clients_memory_bytes())
    }

    /// Takes a request through its checks and waits, and runs or queues it. After a wait it starts again at the first step.
    fn answer(&mut self, args: Args<'_>) -> Result<Next, Rejection> {
        let Some(name) = args.get(0) else {
            return Ok(Next::Continue);
        };
        // 1. Find the command, and wait for the log, for the tenant's quotas and for plugins that are compiled.
        let found = self.find(name, args);
        let known = found.as_ref().ok().and_then(Option::as_ref);
        if let Some(wait) = self.await_log(known, args) {
            return Ok(Next::Wait(wait));
        }
        match self.awaits_quota(known, args) {
            Ok(false) if self.awaits_plugins(known, args) => return Ok(Next::Wait(Wait::WakeUp)),
            Ok(false) => {}
            Ok(true) => return Ok(Next::Wait(Wait::WakeUp)),
            Err(rejection) => return Err(self.reject(known, rejection)),
        }
        let command = match found {
            Ok(Some(command)) => command,
            Ok(None) => return Ok(Next::Close),
            Err(rejection) => return Err(self.reject(None, rejection)),
        };
        if self.session.deferred.is_some() {
            return self.run_timed(&command, args);
        }
        self.client.info.borrow_mut().command = command.name();
        if self.client.must_end() == Some(End::Aborting)
            && let Some(outcome) = self.abort_transaction(&command)
        {
            return outcome;
        }
        if let Some(transaction) = &mut self.session.transaction
            && command.spec().flags.has(Flags::RUNS_QUEUE)
        {
            transaction.update_plugins(self.replica.plugins());
        }
        // 2. Wait for the shard. Before the checks, because they would refuse what it can answer afterwards.
        let has_user = self.client.has_user();
        let slots = if has_user {
            KeySlots::of(&command.spec(), args)
        } else {
            KeySlots::None
        };
        let request = Request {
            can_wait: has_user,
            ..self.describe(&command, slots)
        };
        if has_user && request.uses_data() {
            self.replica.note_use();
        }
        let admit = self.turn.status().admit(&request);
        match self.await_shard(&command, admit) {
            Ok(None) => {}
            Ok(Some(next)) => return Ok(next),
            Err(busy) => return Err(self.reject(Some(&command), busy.into())),
        }
        // 3. Check the request.
        let slots = match self.check(&command, args, Context::Client, (slots, admit)) {
            Ok(slots) => slots,
            Err(Rejection::Moved(Moved { slot, .. })) if self.replica.awaits_successor(slot) => {
                return Ok(Next::Wait(Wait::WakeUp));
            }
            Err(moved @ Rejection::Moved(_))
                if self.replica.frontend.seals.get() > 0
                    && self.session.subscriber.is_none()
                    && command.spec().flags.has(Flags::ALLOW_SUBSCRIBED) =>
            {
                // Some subscribers ignore errors, and would wait here for messages: see `client/quirks.rs`.
                let moved = self.reject(Some(&command), moved);
                self.write_error(&moved.text());
                return Ok(Next::Close);
            }
            Err(rejection) => return Err(self.reject(Some(&command), rejection)),
        };
        // 4. Wait for the end of a pause. After the checks, so that errors don't wait, as in Redis.
        if self.awaits_unpause(&command) {
            return Ok(Next::Wait(Wait::Unpause));
        }
        // 5. Queue or run the command.
        if self.session.transaction.is_some() && !command.spec().flags.has(Flags::NOT_QUEUED) {
            return match self.queue(command.clone(), slots, args) {
                Ok(()) => Ok(Next::Continue),
                Err(rejection) => Err(self.reject(Some(&command), rejection)),
            };
        }
        self.run_timed(&command, args)
    }

    /// Records a rejected request, and aborts the transaction to which it belongs.
    fn reject(&mut self, command: Option<&Registered>, rejection: Rejection) -> Rejection {
        // Unauthenticated clients aren't counted: they could send any name.
        if let Some(command) = command.filter(|_| self.client.has_user()) {
            self.replica.statistics.record_rejection(command.name().as_str());
        }
        let is_exec = command.is_some_and(|command| command.spec().flags.has(Flags::RUNS_QUEUE));
        if !is_exec {
            if let Some(transaction) = &mut self.session.transaction {
                transaction.abort();
            }
            return rejection;
        }
        self.session.transaction = None;
        self.session.watch = None;
        if rejection.is_redirection() {
            return rejection;
        }
        let because = Box::new(rejection);
        Rejection::Exec { because }
    }

    fn queue(&mut self, command: Registered, slots: KeySlots, args: Args<'_>) -> Result<(), Rejection> {
        let bytes_max = limit(self.routes.cluster().spec.transaction_bytes_max());
        let Some(transaction) = &mut self.session.transaction else {
            return Ok(());
        };
        transaction.push(command, args, slots, bytes_max)?;
        self.client.info.borrow_mut().queued = Some(super::shown(transaction.len()));
        self.output.put(b"+QUEUED\r\n");
        Ok(())
    }

    /// Runs a command, and for EXEC the queued commands. Records it, and shows it to monitors.
    fn run_timed(&mut self, command: &Registered, args: Args<'_>) -> Result<Next, Rejection> {
        let (began, before) = (self.turn.looked_at(), self.output.len());
        let spec = command.spec();
        self.has_run_write |= spec.flags.may_write();
        let allowed = self.routes.check_mode(&spec).map_err(Rejection::from);
        let mut outcome = allowed.and_then(|()| self.run(command, args));
        let (runs_queue, runs_script) = (
            matches!(outcome, Ok(Next::RunQueue)),
            matches!(outcome, Ok(Next::RunScript)),
        );
        if runs_queue {
            outcome = self.run_queue();
        } else if runs_script {
            self.show_to_monitors(&spec, args, &self.client.address);
            outcome = self.run_script(command, args);
        } else {
            // The commands of a script count instead of its declared keys.
            self.replica.frontend.tracking.note_command(self.client, &spec, args);
        }
        let reply_bytes = self.output.len().saturating_sub(before);
        let is_quick =
            spec.flags.has(Flags::FAST.and(Flags::READONLY)) && args.bytes() + reply_bytes <= QUICK_BYTES_MAX;
        let mut took = self.turn.lap(is_quick);
        if runs_queue || runs_script {
            took = self.turn.looked_at().elapsed_since(began);
        }
        match &outcome {
            Ok(next) if next.retries() => return outcome,
            // Recorded when it ends.
            Ok(Next::Block | Next::Pause) => {}
            Ok(_) => self.record(&self.execution(&spec, args, took, reply_bytes)),
            Err(rejection) if self.retry(rejection).is_some() => return outcome,
            Err(rejection) if rejection.is_failure() => self.record(&Execution {
                has_failed: true,
                ..self.execution(&spec, args, took, reply_bytes)
            }),
            Err(_) => {
                self.replica.statistics.record_rejection(spec.name);
                return outcome;
            }
        }
        if !runs_script {
            self.show_to_monitors(&spec, args, &self.client.address);
        }
        outcome
    }

    /// Describes a command of this client that has just succeeded.
    pub(super) fn execution<'e>(
        &'e self,
        spec: &'e BorrowedSpec<'e>,
        args: Args<'e>,
        took: Duration,
        reply_bytes: usize,
    ) -> Execution<'e> {
        Execution {
            spec,
            args,
            client: self.client,
            ended_at: self.turn.looked_at(),
            took,
            reply_bytes,
            has_failed: false,
        }
    }

    pub(super) fn record(&self, execution: &Execution<'_>) {
        self.replica
            .statistics
            .record(execution, || self.replica.clock().wall());
    }

    /// Sends a line about a command to the monitors. As in Redis, administrative commands are left out.
    pub(super) fn show_to_monitors(&self, spec: &BorrowedSpec<'_>, args: Args<'_>, sender: &dyn Display) {
        if self.replica.frontend.clients.has_monitors() && !spec.flags.has(Flags::ADMIN) {
            let line = MonitorLine {
                at: self.replica.clock().wall(),
                database: self.session.database,
                sender,
                args: Excerpt::MONITORED.of(spec, args),
            };
            self.replica
                .frontend
                .clients
                .push_to_monitors(&line, self.all_bytes_max());
        }
    }

    fn write_error(&mut self, text: &[u8]) {
        self.replica.statistics.record_error(text);
        self.output.put_error(text);
    }

    fn run(&mut self, command: &Registered, args: Args<'_>) -> Result<Next, Rejection> {
        self.turn.image().select(self.session.database);
        let protocol = self.protocol_of_reply(command, args);
        let mut output_bytes_max = self.output_bytes_max();
        if !self.session.runs_queue {
            // Unread messages may have taken all space.
            output_bytes_max = output_bytes_max.max(self.output.len() + SHORT_REPLY_BYTES);
        }
        if self.output.len() + SHORT_REPLY_BYTES > output_bytes_max {
            // Happens only within EXEC. A command must not change data if there may be no space for its reply.
            let bytes_max = output_bytes_max;
            return Err(Refusal::Command(CommandError::ReplyTooLong { bytes_max }).into());
        }
        match command {
            Registered::Engine(command) => {
                if command.spec.flags.has(Flags::ALL_KEYS) {
                    self.check_cursor(&command.spec, args)?;
                }
                let mut reply = Writer::new(self.output, protocol, output_bytes_max);
                let wait = self.turn.run(command, args, &mut reply)?;
                reply.check_length().map_err(Refusal::Command)?;
                let Some(wait) = wait.filter(|_| !self.session.runs_queue) else {
                    return Ok(Next::Continue);
                };
                let keyspace = self.turn.image().keyspace();
                let position = |key: &[u8]| keyspace.position(key);
                let blocked = &self.replica.frontend.blocked;
                self.session.blocked = Some(blocked.add(self.client, command, args, protocol, wait, position));
                Ok(Next::Block)
            }
            Registered::Plugin(command) => {
                let mut reply = Writer::new(self.output, protocol, output_bytes_max);
                run_plugin(self.turn, self.replica, self.client, command, args, &mut reply)?;
                Ok(Next::Continue)
            }
            Registered::Session(command) => {
                let mut reply = Writer::new(self.output, protocol, output_bytes_max);
                let outcome = match self.session.deferred.take() {
                    Some(deferred) => deferred.poll(self.session, self.client, &mut reply),
                    None => (command.run)(&mut SessionCall {
                        args,
                        session: self.session,
                        turn: self.turn,
                        replica: self.replica,
                        client: self.client,
                        table: self.table,
                        reply: &mut reply,
                    }),
                };
                let outcome = outcome.and_then(|next| Ok(reply.check_length().map(|()| next)?));
                self.session.update_info(&mut self.client.info.borrow_mut());
                Ok(outcome?)
            }
        }
    }

    /// Returns the protocol version of the reply. HELLO replies in the version that it selects.
    fn protocol_of_reply(&self, command: &Registered, args: Args<'_>) -> Protocol {
        match args.get(1) {
            Some(b"3") if command.spec().flags.has(Flags::CHOOSES_PROTOCOL) => Protocol::Resp3,
            Some(b"2") if command.spec().flags.has(Flags::CHOOSES_PROTOCOL) => Protocol::Resp2,
            _ => self.session.protocol,
        }
    }

    /// Whether a command of a transaction may find no space for its reply, after others have written.
    fn may_outgrow_output(&mut self, transaction: &Transaction) -> bool {
        let bytes_max = self.output_bytes_max();
        let free_bytes = bytes_max.saturating_sub(self.output.len() + SHORT_REPLY_BYTES);
        transaction.may_write() && transaction.estimated_reply_bytes(self.turn.image().keyspace()) > free_bytes
    }

    /// Runs the queued commands after the header that EXEC wrote. An error means that all of them were undone.
    fn run_queue(&mut self) -> Result<Next, Rejection> {
        let Some(transaction) = self.session.transaction.take() else {
            return Ok(Next::Continue);
        };
        if !self.turn.is_undoable() && self.may_outgrow_output(&transaction) {
            self.turn.begin_undoable();
        }
        let mut outcome = Ok(Next::Continue);
        let database = self.session.database;
        self.session.runs_queue = true;
        for queued in transaction.queue() {
            if let Err(refusal) = self.turn.stop_if_overdue() {
                outcome = Err(refusal.into());
                break;
            }
            let start = self.output.len();
            let (command, args) = (&queued.command, transaction.args(queued));
            match self
                .authorize_queued(command, args)
                .and_then(|()| self.run_timed(command, args))
            {
                Ok(Next::Close) => outcome = Ok(Next::Close),
                Ok(_) => {}
                Err(error) if (error.undoes_all() || error.is_out_of_memory()) && self.turn.roll_back() => {
                    outcome = Err(error);
                    break;
                }
                Err(error) => {
                    self.session.note_error(self.client, args, &error);
                    self.output.truncate(start);
                    self.write_error(&error.text());
                }
            }
            if self.output.len() == start {
                // The header has announced a reply for each command.
                self.output.put(b"+OK\r\n");
            }
        }
        // Some commands write more than was queued.
        if outcome.is_ok()
            && self.turn.has_changes()
            && let Err(refusal) = self.turn.check_log_space(0)
            && self.turn.roll_back()
        {
            outcome = Err(refusal.into());
        }
        if outcome.is_err() {
            self.session.database = database;
        }
        self.session.runs_queue = false;
        self.turn.end_transaction();
        self.session.update_info(&mut self.client.info.borrow_mut());
        outcome.map_err(|error| Rejection::Exec {
            because: Box::new(error),
        })
    }

    /// Replaces the partial reply of a failed command by its error, and drops a reply that the client has turned off.
    pub(super) fn finish(&mut self, start: usize, outcome: Result<Next, Rejection>) -> Next {
        let next = outcome.unwrap_or_else(|rejection| {
            self.output.truncate(start);
            let cannot_follow = matches!(rejection, Rejection::Refused(Refusal::Sealed(_)))
                && self.client.info.borrow().needs_key_to_move();
            self.write_error(&if cannot_follow { Rejection::OldMap } else { rejection }.text());
            Next::Continue
        });
        let runs_again = next.retries() || matches!(next, Next::Block | Next::Pause);
        match self.session.replies {
            Replies::On | Replies::SkipNext => {}
            Replies::Off => self.output.truncate(start),
            Replies::Skipping if runs_again => {}
            Replies::Skipping => {
                self.output.truncate(start);
                self.session.replies = Replies::On;
            }
        }
        if runs_again {
            self.output.truncate(start);
        } else if self.session.transaction.is_none() {
            self.client.info.borrow_mut().end_caching();
        }
        next
    }
}

/// Runs the command of a plugin with the permissions of a client, and records a denial.
pub(super) fn run_plugin(
    turn: &mut Turn<'_>,
    replica: &Replica,
    client: &Client,
    command: &PluginCommand,
    args: Args<'_>,
    reply: &mut dyn Reply,
) -> Result<(), Rejection> {
    let restricted = client.user().filter(|_| !client.is_unrestricted());
    let outcome = turn.run_plugin(command, args, restricted, reply);
    if let Err(Refusal::Plugin(PluginError::Denied(denial))) = &outcome {
        replica.note_denial(client, Context::Plugin, denial);
    }
    Ok(outcome?)
}
