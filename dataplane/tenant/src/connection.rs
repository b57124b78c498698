//! Connection of a client: a future that reads requests, runs them, and sends their replies.
//!
//! Requests run in turns. A turn begins after the last read, so the lease is checked after everything that the turn
//! executes has arrived, and it ends within the same poll. A poll does a limited amount of work, so that other
//! connections aren't delayed. Without the node's lease on its users it does none: nothing runs, and nothing is sent.
//!
//! The memory of a connection is limited, and an idle connection uses almost none. There are no deadlines here: other
//! parts of the server end a connection through its [`Client`]. Leaves to `session` what a request does, and to
//! `output` which replies may be sent.

mod buffers;
mod ended;
mod login;
mod run;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use tenure_engine::key_slot;
use tenure_lobby::Seat;
use tenure_ownership::Ticket;
use tenure_resp::RequestParser;
use tenure_types::BootTime;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::{Sleep, sleep};
use tracing::debug;

pub(crate) use buffers::Buffers;
use ended::Ended;
use login::Stranger;
pub(crate) use login::TOO_MANY_CLIENTS;
use run::{Run, Stop};

use crate::client::{Client, Departure, End, Push, Tracker};
use crate::layout::limit;
use crate::node::LeaseState;
use crate::output::Output;
use crate::pubsub::Topic;
use crate::replica::Replica;
use crate::session::{Routes, Session, SyncState, Table, Wait};

/// Maximum number of bytes that a poll reads.
const READ_BYTES_PER_POLL: usize = 64 << 10;

/// The same before the login, which fits into it.
const STRANGER_BYTES_PER_POLL: usize = 128;

/// Timeout of a request that waits for memory for its reply. Afterwards it fails.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);

/// Replies that rustls buffers for a client that doesn't read, in bytes.
const UNFLUSHED_BYTES_MAX: usize = 64 << 10;

/// Maximum number of bytes that are read after a request that waits.
const PARKED_BYTES_AHEAD: usize = 64 << 10;

/// Time without progress of its replies after which more requests of a client are read. Many clients send all of a pipeline before they
/// read a reply, so each side would wait for the other for ever. A client that only reads slowly is slowed down instead.
const STALLED_AFTER: Duration = Duration::from_millis(500);

/// Last reply to a client that is closed for its memory.
const EVICTED: &str = "-ERR connections exceed 'maxmemory-clients', and this one is among the largest, so it is closed: send less at once\r\n";

/// Last reply to a client of a node that has lost the lease on its users.
const UNCONFIRMED: &str =
    "-CLUSTERDOWN This node reaches neither the log nor the control plane. Nothing was executed: connect again\r\n";

/// Connection of a client. The future ends when the client disconnects, or when the server closes the connection.
#[derive(Debug)]
pub(crate) struct Connection<S> {
    socket: S,
    replica: Rc<Replica>,
    table: Rc<Table>,
    buffers: Rc<Buffers>,
    client: Rc<Client>,
    /// `None` after the login.
    stranger: Option<Box<Stranger>>,
    session: Session,
    routes: Routes,
    parser: RequestParser,
    input: BytesMut,
    /// Size of the requests that were dropped from a large input, and whose memory is still allocated, in bytes.
    dropped_bytes: usize,
    output: Output,
    /// Elapses when the socket has taken nothing of a full output for [`STALLED_AFTER`].
    stall: Option<Pin<Box<Sleep>>>,
    /// Whether it waits for a renewal of the lease on the users.
    awaits_users: bool,
    phase: Phase,
    /// Reason to end the connection that was handled last.
    handled_end: Option<End>,
    /// Whether the socket may still buffer bytes that were written to it, as TLS does.
    unflushed: bool,
    /// Latest ticket for which a wake-up was requested because a reply waits for it.
    wake_up_for_reply: Ticket,
    /// Newest ticket for which a wake-up was requested because the log is behind.
    wake_up_for_backlog: Ticket,
    /// Reason why the latest turn ended.
    stop: Stop,
    /// Time since which the first request in the input waits for that reason. `None` if none waits.
    waits_since: Option<BootTime>,
    /// Size of that request in bytes, if it is complete.
    waiting_bytes: usize,
}

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Requests are read, executed and answered.
    Serving,
    /// The client has closed its side. Its requests are executed and answered, then the connection ends.
    HalfClosed,
    /// Requests are neither read nor executed. Pending replies are sent, then the connection ends.
    Closing,
}

/// Result of reading the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Read {
    /// The socket has no more data, and wakes the connection when some arrives.
    Waits,
    /// The socket may have more data, and doesn't wake the connection for it.
    MayHaveMore,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Creates the connection of a client. The client is registered with the replica until the connection is dropped.
    pub(crate) fn new(
        socket: S,
        seat: Seat,
        client: Rc<Client>,
        replica: Rc<Replica>,
        table: Rc<Table>,
        buffers: Rc<Buffers>,
    ) -> Self {
        let routes = Routes::of(&replica);
        let session = Session::new();
        if !client.has_user() {
            client.set_user(
                routes
                    .cluster()
                    .users
                    .initial(client.has_certificate.get(), replica.clock().wall()),
            );
        }
        client.written.set(replica.released());
        replica.frontend.clients.add(&client);
        let (mut output, mut phase) = (Output::default(), Phase::Serving);
        if client.has_logged_in()
            && !(login::has_room(&replica, &mut output) && login::admit(&replica, &client, &mut output, 0))
        {
            phase = Phase::Closing;
        }
        session.update_info(&mut client.info.borrow_mut());
        Self {
            socket,
            parser: RequestParser::new(limit(routes.cluster().spec.request_bytes_max)),
            stranger: (!client.is_admitted()).then(|| Box::new(Stranger::new(seat, &replica))),
            replica,
            table,
            buffers,
            client,
            session,
            routes,
            input: BytesMut::new(),
            dropped_bytes: 0,
            output,
            stall: None,
            awaits_users: false,
            phase,
            handled_end: None,
            unflushed: false,
            wake_up_for_reply: Ticket::default(),
            wake_up_for_backlog: Ticket::default(),
            stop: Stop::Drained,
            waits_since: None,
            waiting_bytes: 0,
        }
    }

    /// Does a limited part of the pending work. Returns whether there is more.
    fn step(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        self.follow_succession();
        self.end_moved_subscriptions();
        self.handle_end()?;
        // Otherwise the input would grow during the wait.
        if self.awaits_users && self.poll_users(cx)?.is_pending() {
            return Ok(false);
        }
        self.take_pushes();
        if self.has_lost_replies() {
            // Replies about committed records are still sent.
            if self.users_lease() == LeaseState::Valid {
                self.release();
                self.send(cx)?;
            }
            return Err(Ended::RepliesLost);
        }
        if self.replica.frontend.clients.is_shedding() {
            self.replica.frontend.clients.wake_when_memory_is_freed(&self.client);
            return Ok(false);
        }
        // 1. Read. 2. Check the lease on the users. 3. Begin the turn, which checks that of the shard. 4. Execute. In another order,
        // a request could run under a lease that was checked before the request arrived.
        let read = self.read(cx)?;
        if self.poll_users(cx)?.is_pending() {
            return Ok(false);
        }
        let mut stop = self.execute();
        if (stop == Stop::Blocked || stop.is_paused()) && self.phase == Phase::HalfClosed {
            self.close();
            stop = Stop::Closing;
        }
        if stop == Stop::Exporting {
            stop = self.export(cx)?;
        }
        if stop.is_paused() || self.stop.is_paused() {
            self.replica.frontend.set_awaits_unpause(&self.client, stop.is_paused());
        }
        self.stop = stop;
        self.release();
        if !self.delays_replies() {
            self.send(cx)?;
        }
        if matches!(self.handled_end, Some(End::Leaving | End::Aborting)) && self.is_between_requests() {
            // In the same poll as the last reply, so that a pool finds the connection closed before it is used again.
            self.close();
        }
        if self.is_done(stop) {
            return Err(Ended::Done);
        }
        self.release_buffers();
        Ok(self.has_more(read, stop))
    }

    fn users_lease(&self) -> LeaseState {
        self.replica
            .services
            .node
            .users_lease
            .state(self.replica.clock().boot())
    }

    /// Pending until the user of the client is known to be current. Fails if that takes too long.
    fn poll_users(&mut self, cx: &Context<'_>) -> Poll<Result<(), Ended>> {
        self.awaits_users = false;
        match self.users_lease() {
            // A renewal may have come with new users since this poll began. The worker takes them before it answers.
            LeaseState::Valid => self.replica.services.pulse.poll_answered(cx).map(Ok),
            LeaseState::Lapsed if self.handled_end < Some(End::SentAway) => {
                self.awaits_users = true;
                self.replica.frontend.awaits_users.notify_one();
                Poll::Pending
            }
            LeaseState::Lapsed | LeaseState::Lost => Poll::Ready(Err(Ended::UsersUnconfirmed)),
        }
    }

    /// Switches to the successor at this address. A running script or export first fails on the old replica.
    fn follow_succession(&mut self) {
        while let Some(next) = self.replica.successor()
            && self.session.script.is_none()
            && !self.session.is_exporting()
        {
            self.replica.end_sample(&self.client);
            self.routes = Routes::of(&next);
            self.replica = next;
        }
    }

    /// Ends the subscriptions of shard channels whose slots have left the address, as Redis does after the migration of a slot.
    fn end_moved_subscriptions(&mut self) {
        let (frontend, session) = (&self.replica.frontend, &mut self.session);
        let Some(subscriber) = session
            .subscriber
            .as_mut()
            .filter(|own| own.seals != frontend.seals.get())
        else {
            return;
        };
        if self.replica.successor().is_some() {
            // A script or an export has to end first.
            return;
        }
        subscriber.seals = frontend.seals.get();
        self.routes.refresh(&self.replica);
        let names = subscriber.names(Topic::ShardChannel);
        // The seal may have come before the layout with the new shards.
        let stays = |name: &[u8]| !self.replica.is_sealed() && self.routes.has(key_slot(name));
        for name in names.iter().filter(|name| !stays(name)) {
            if self.client.info.borrow().overlooks_sunsubscribe() {
                return self.client.end(End::SentAway);
            }
            subscriber.remove(Topic::ShardChannel, name);
            let left = i64::try_from(subscriber.len(Topic::ShardChannel)).unwrap_or(i64::MAX);
            let push = Push::confirmation("sunsubscribe", Some(name), left, session.protocol);
            frontend.push([&self.client].into_iter(), &push);
        }
        session.subscriber.take_if(|subscriber| subscriber.is_empty());
        session.update_info(&mut self.client.info.borrow_mut());
    }

    /// Handles each reason to end the connection once.
    fn handle_end(&mut self) -> Result<(), Ended> {
        let end = self.client.must_end();
        if end == self.handled_end {
            return Ok(());
        }
        if end == Some(End::Revoked) && self.session.deferred.is_some() {
            // The client may have changed its own user, and gets the reply to that.
            self.unsubscribe();
            return Ok(());
        }
        self.handled_end = end;
        match end {
            None | Some(End::Leaving) => Ok(()),
            Some(End::Aborting) if self.is_in_transaction() && !self.has_begun_request() => {
                // The connection stays open while the next primary changes keys.
                let frontend = &self.replica.frontend;
                frontend.tracking.invalidate_cache_of(&self.client, &frontend.clients);
                Ok(())
            }
            Some(End::Aborting) => {
                self.client.end(End::SentAway);
                self.handle_end()
            }
            Some(End::SentAway) => {
                if self.session.watch.is_some()
                    && let Some(warning) = self.replica.frontend.lost_watch_warning(&self.client)
                {
                    self.output
                        .push(&warning, self.session.protocol, self.replica.clock().boot());
                }
                // The reply to a blocked request may be ready.
                self.input = BytesMut::new();
                if self.phase == Phase::Serving {
                    self.phase = Phase::HalfClosed;
                }
                Ok(())
            }
            Some(reason @ (End::PushesUnread | End::DeliveryTooSlow | End::KeepsMostMemory)) => {
                if self.session.subscriber.is_some() || self.client.info.borrow().is_monitor {
                    self.replica.tallies.slow_subscribers.update(|count| count + 1);
                }
                Err(Ended::ByServer { reason })
            }
            Some(
                reason @ (End::ForwarderSilent
                | End::Revoked
                | End::Killed
                | End::ExportUnread
                | End::NoLogin
                | End::RepliesOverdue
                | End::ShardBroke),
            ) => Err(Ended::ByServer { reason }),
        }
    }

    fn take_pushes(&mut self) {
        let pushes = self.session.take_pushes(&self.client);
        if pushes.is_empty() {
            return;
        }
        self.buffers.lend_output(self.output.bytes().buffer());
        let now = self.replica.clock().boot();
        for push in pushes {
            self.output.push(&push, self.session.protocol, now);
        }
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<Read, Ended> {
        let before = self.input.len();
        let bytes_max = match self.client.is_admitted() {
            true => READ_BYTES_PER_POLL,
            false => STRANGER_BYTES_PER_POLL,
        };
        while self.may_read() && self.input.len().saturating_sub(before) < bytes_max {
            self.buffers.lend_input(&mut self.input);
            if self.input.capacity() == self.input.len() {
                self.input.reserve(buffers::INPUT_BYTES);
            }
            // The buffer may have capacity for all of a large request.
            let mut buffer = (&mut self.input).limit(bytes_max);
            let read = pin!(self.socket.read_buf(&mut buffer)).poll(cx);
            // Some TLS clients close their side without `close_notify`. Complete requests that arrived before are answered
            // all the same.
            let is_end = |error: &std::io::Error| error.kind() == ErrorKind::UnexpectedEof;
            let read = read.map(|read| read.or_else(|error| if is_end(&error) { Ok(0) } else { Err(error) }));
            match read {
                Poll::Pending => return Ok(Read::Waits),
                Poll::Ready(Ok(0)) if self.is_parked() => self.close(),
                Poll::Ready(Ok(0)) => self.phase = Phase::HalfClosed,
                Poll::Ready(Ok(bytes)) => {
                    add(&self.replica.counters.input_bytes, bytes);
                    add(&self.client.input_bytes, bytes);
                    add(&self.replica.counters.reads, 1);
                    if self.stranger.is_some() {
                        // TLS can put costly records between any two bytes.
                        break;
                    }
                }
                Poll::Ready(Err(source)) => return Err(Ended::Socket { source }),
            }
        }
        Ok(Read::MayHaveMore)
    }

    fn may_read(&self) -> bool {
        let waits = self.is_parked() || matches!(self.stop, Stop::Scripting | Stop::Waits(Wait::WakeUp));
        // Requests that the latest turn left over run first. The input would grow without limit otherwise.
        let has_leftovers =
            self.stop.is_backlogged() || matches!(self.stop, Stop::LimitReached | Stop::OutputFull | Stop::Exporting);
        // A blocked connection reads on, for as long as it may be blocked, so that the end of the client is noticed.
        let parked_bytes = if self.stop.is_paused() { self.waiting_bytes } else { 0 };
        let has_read_enough = waits && self.input.len() >= parked_bytes + PARKED_BYTES_AHEAD;
        let has_space = if self.output.is_full(self.input.len()) {
            self.stall.as_ref().is_some_and(|stall| stall.is_elapsed()) && self.stop != Stop::Exporting
        } else {
            !has_leftovers
        };
        self.phase == Phase::Serving && has_space && !has_read_enough
    }

    /// Whether the next request waits for the shard. It is dropped if the client disconnects.
    fn is_parked(&self) -> bool {
        matches!(
            self.stop,
            Stop::Waits(Wait::Owner | Wait::Unpause | Wait::Memory { .. })
        )
    }

    /// Runs requests in one turn.
    fn execute(&mut self) -> Stop {
        let waits_since = self.waits_since.take();
        if self.phase == Phase::Closing {
            return Stop::Closing;
        }
        if self.session.is_exporting() {
            return Stop::Exporting;
        }
        if self.input.is_empty() && self.session.blocked().is_none() && self.session.script.is_none() {
            return Stop::Drained;
        }
        self.buffers.lend_output(self.output.bytes().buffer());
        self.routes.refresh(&self.replica);
        let request_bytes_max = limit(self.routes.cluster().spec.request_bytes_max);
        self.parser.set_request_bytes_max(request_bytes_max);
        let may_await_memory = match (self.stop, waits_since) {
            (Stop::Waits(Wait::Memory { bytes }), Some(since)) => {
                let may_wait = self.replica.clock().boot().elapsed_since(since) < MEMORY_TIMEOUT;
                if may_wait && self.output_bytes_max() < bytes {
                    self.replica.frontend.clients.wake_when_memory_is_freed(&self.client);
                    self.waits_since = waits_since;
                    return self.stop;
                }
                may_wait
            }
            _ => true,
        };
        let done = Run {
            replica: &self.replica,
            client: &self.client,
            table: &self.table,
            routes: &self.routes,
            session: &mut self.session,
            output: &mut self.output,
            may_await_memory,
            waits_since,
        }
        .turn(&mut self.parser, &self.input);
        self.drop_input(done.input_bytes);
        self.waiting_bytes = done.waiting_bytes;
        if done.missing_bytes > READ_BYTES_PER_POLL {
            // Reserves everything at once, with space for the next requests. Otherwise the buffer would be copied
            // repeatedly and become twice as large.
            self.input.reserve(done.missing_bytes + READ_BYTES_PER_POLL);
        }
        match done.stop {
            Stop::Waits(Wait::Log { behind }) => self.request_backlog_wake_up(behind),
            Stop::Waits(Wait::Owner) => self.replica.owner_change.wake_when_ready(&self.client),
            Stop::Waits(Wait::Memory { .. } | Wait::Room) => {
                self.replica.frontend.clients.wake_when_memory_is_freed(&self.client)
            }
            Stop::Closing => self.close(),
            Stop::Drained
            | Stop::LimitReached
            | Stop::OutputFull
            | Stop::Blocked
            | Stop::Scripting
            | Stop::Exporting
            | Stop::Waits(Wait::Unpause | Wait::WakeUp) => {}
        }
        // Time spent blocked, in CLIENT PAUSE or above a quota is not counted as latency.
        if !self.session.is_throttled()
            && !matches!(
                done.stop,
                Stop::Drained | Stop::Blocked | Stop::Waits(Wait::Unpause) | Stop::Scripting | Stop::Closing
            )
        {
            // The wait restarts with another request or another reason.
            let goes_on = done.input_bytes == 0 && done.stop.is_like(self.stop);
            let since = waits_since.filter(|_| goes_on);
            self.waits_since = since.or_else(|| Some(self.replica.clock().boot()));
        }
        done.stop
    }

    /// Drops requests that have run. The memory of a large request or of a long pipeline would remain allocated as long as there is input
    /// after it, so that is moved once it is the smaller part.
    fn drop_input(&mut self, bytes: usize) {
        if self.input.len() > 2 * READ_BYTES_PER_POLL || self.dropped_bytes > 0 {
            self.dropped_bytes += bytes;
        }
        self.input.advance(bytes.min(self.input.len()));
        if self.dropped_bytes > self.input.len() {
            (self.input, self.dropped_bytes) = (BytesMut::from(&self.input[..]), 0);
        }
    }

    /// Sends parts of the export, as fast as the client reads them.
    fn export(&mut self, cx: &mut Context<'_>) -> Result<Stop, Ended> {
        let (began, slice) = (self.replica.clock().boot(), self.replica.export_slice());
        let mut now = began;
        while !self.output.is_full(0) && now.elapsed_since(began) < slice {
            let Some(part) = self.replica.export_part()? else {
                self.close();
                return Ok(Stop::Closing);
            };
            self.output.continue_reply(&part, now);
            self.send(cx)?;
            now = self.replica.clock().boot();
        }
        Ok(Stop::Exporting)
    }

    /// Maximum size of the connection's unread replies at this moment, in bytes.
    fn output_bytes_max(&self) -> usize {
        let all_bytes_max = limit(self.routes.cluster().spec.clients_memory_bytes());
        self.replica
            .frontend
            .clients
            .output_bytes_max(&self.client, all_bytes_max)
    }

    /// Whether a held reply can never be sent, because the replica's role ended before its ticket was released.
    fn has_lost_replies(&self) -> bool {
        self.output
            .newest_ticket()
            .is_some_and(|ticket| self.replica.is_lost(ticket))
    }

    /// Frees replies whose tickets are released, and requests a wake-up for the next ones.
    fn release(&mut self) {
        if self.output.newest_ticket().is_some() {
            let (now, tallies) = (self.replica.clock().boot(), &self.replica.tallies);
            for upto in [self.replica.released_before(), self.replica.released()] {
                self.output.release(upto, |timed| timed.record(tallies, now));
            }
        }
        let backlogged_since = self.waits_since.filter(|_| self.stop.is_backlogged());
        let since = [self.output.held_since(), backlogged_since].into_iter().flatten().min();
        if self.client.held_since.get() != since {
            self.client.held_since.set(since);
        }
        if let Some(ticket) = self
            .output
            .first_ticket()
            .filter(|ticket| *ticket != self.wake_up_for_reply)
        {
            self.replica.wake_when_released(ticket, &self.client);
            self.wake_up_for_reply = ticket;
        }
    }

    fn request_backlog_wake_up(&mut self, newest: Ticket) {
        // A wake-up for an older ticket comes at another time, and one from an earlier role never.
        if self.wake_up_for_backlog < newest {
            self.replica.wake_when_released(newest, &self.client);
            self.wake_up_for_backlog = newest;
        }
    }

    /// Sends replies that may leave, as far as the socket accepts them.
    fn send(&mut self, cx: &mut Context<'_>) -> Result<(), Ended> {
        while !self.output.sendable().is_empty() {
            match Pin::new(&mut self.socket).poll_write(cx, self.output.sendable()) {
                Poll::Pending => {
                    if self.output.is_full(0) {
                        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(STALLED_AFTER)));
                        let _ = stall.as_mut().poll(cx);
                    }
                    break;
                }
                Poll::Ready(Ok(0)) => return Err(Ended::ByClient),
                Poll::Ready(Ok(bytes)) => {
                    self.output.advance(bytes);
                    (self.unflushed, self.stall) = (true, None);
                    add(&self.replica.counters.output_bytes, bytes);
                    add(&self.client.output_bytes, bytes);
                    add(&self.replica.counters.writes, 1);
                }
                Poll::Ready(Err(source)) => return Err(Ended::Socket { source }),
            }
        }
        if self.unflushed {
            match Pin::new(&mut self.socket).poll_flush(cx) {
                Poll::Pending => {}
                Poll::Ready(Ok(())) => self.unflushed = false,
                Poll::Ready(Err(source)) => return Err(Ended::Socket { source }),
            }
        }
        Ok(())
    }

    /// Whether the replies to a draining client are held until all of its requests are answered. Each reply makes a busy client send more,
    /// so it would never be between two requests, and closing it would cut a pipeline.
    fn delays_replies(&self) -> bool {
        let has_requests = || {
            let is_unfinished = self.has_input() || self.output.first_ticket().is_some();
            matches!(self.stop, Stop::LimitReached | Stop::Waits(Wait::Log { .. }))
                || self.stop == Stop::Drained && is_unfinished
                || self.session.blocked().is_some_and(|request| !request.has_keys())
        };
        self.handled_end == Some(End::Leaving)
            && self.phase == Phase::Serving
            && has_requests()
            && !self.output.is_full(0)
    }

    /// Whether a part of a request has arrived that has not run.
    fn has_input(&self) -> bool {
        !self.input.is_empty() || self.parser.is_dropping()
    }

    fn is_in_transaction(&self) -> bool {
        self.session.transaction.is_some() || self.session.watch.is_some()
    }

    /// Whether a request has begun to run, and would go on in a later turn.
    fn has_begun_request(&self) -> bool {
        let session = &self.session;
        session.blocked().is_some() || session.script.is_some() || session.deferred.is_some()
    }

    /// Whether closing the connection now would cut no request. A request that is blocked on keys has had no effect yet.
    fn is_between_requests(&self) -> bool {
        let is_idle = self.stop == Stop::Drained && !self.has_input();
        let awaits_keys = self.session.blocked().is_some_and(|request| request.has_keys());
        (is_idle || awaits_keys) && self.output.is_empty() && !self.is_in_transaction()
    }

    fn is_done(&self, stop: Stop) -> bool {
        let is_all_sent = self.output.is_empty() && !self.unflushed;
        match self.phase {
            Phase::Serving => false,
            Phase::HalfClosed => stop == Stop::Drained && is_all_sent,
            Phase::Closing => is_all_sent,
        }
    }

    /// Stops reading and executing requests. Replies are still sent.
    fn close(&mut self) {
        self.phase = Phase::Closing;
        self.input = BytesMut::new();
        self.session.unblock(&self.replica.frontend.blocked);
        self.unsubscribe();
    }

    /// Ends all pushes to the client.
    fn unsubscribe(&mut self) {
        self.session.subscriber = None;
        self.replica.frontend.clients.remove_monitor(&self.client);
        self.replica.frontend.tracking.disable(&self.client);
    }

    /// Tells a client why it is closed. Only if no reply is missing: it takes the error for that of its next request.
    #[cold]
    fn send_last_error(&mut self, cx: &mut Context<'_>, error: &str) {
        let may_have_run = self
            .session
            .blocked()
            .map_or(self.has_begun_request(), |request| request.is_served());
        if self.output.is_empty() && !may_have_run && !self.session.is_exporting() {
            let _ = Pin::new(&mut self.socket).poll_write(cx, error.as_bytes());
        }
    }

    /// Shuts the socket down, which sends `close_notify` over TLS. Tried only once: a client that doesn't read could
    /// keep the connection open for ever.
    fn shut_down(&mut self, cx: &mut Context<'_>) {
        let _ = Pin::new(&mut self.socket).poll_shutdown(cx);
    }

    /// Returns buffers that are only needed while there is work, and reports the memory that remains in use.
    fn release_buffers(&mut self) {
        let (input_bytes, output_bytes) = (self.input.len(), self.output.len());
        let mut info = self.client.info.borrow_mut();
        (info.input_bytes, info.output_bytes) = (input_bytes, output_bytes);
        info.is_blocked = self.session.blocked().is_some() || self.stop.is_paused();
        drop(info);
        if self.input.is_empty() {
            self.buffers.take_input(&mut self.input);
            self.parser.rest();
        }
        if self.output.is_empty() {
            self.buffers.take_output(self.output.bytes().buffer());
        }
        if self.client.is_admitted() {
            self.account();
        }
    }

    /// Reports the memory that the connection uses.
    fn account(&self) {
        let bytes = [
            // Capacity that was reserved for a large request uses no memory before its bytes arrive.
            self.input.capacity().min(self.input.len() + buffers::INPUT_BYTES),
            self.dropped_bytes,
            self.output.memory_bytes(),
            self.parser.memory_bytes(),
            self.session.memory_bytes(),
            self.client.inbox_bytes(),
            self.client
                .info
                .borrow()
                .tracker
                .as_deref()
                .map_or(0, Tracker::memory_bytes),
            if self.unflushed { UNFLUSHED_BYTES_MAX } else { 0 },
            self.replica.sample_bytes(&self.client),
            if self.session.is_exporting() {
                self.replica.exports.reserved_bytes()
            } else {
                0
            },
        ]
        .into_iter()
        .fold(0, usize::saturating_add);
        let bytes_max = limit(self.routes.cluster().spec.clients_memory_bytes());
        self.replica.frontend.clients.account(&self.client, bytes, bytes_max);
    }

    /// Whether there is work left for which nothing would wake the connection.
    fn has_more(&self, read: Read, stop: Stop) -> bool {
        let may_read = || read == Read::MayHaveMore && self.may_read();
        match stop {
            Stop::LimitReached | Stop::OutputFull => !self.output.is_full(self.input.len()) || may_read(),
            Stop::Exporting => !self.output.is_full(0),
            Stop::Scripting => true,
            Stop::Waits(Wait::Log { .. } | Wait::Room) | Stop::Closing => false,
            Stop::Drained | Stop::Blocked | Stop::Waits(_) => may_read(),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Future for Connection<S> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.client.set_waker(cx.waker());
        ready!(self.replica.services.pulse.poll_answered(cx));
        ready!(self.poll_stranger_turn(cx));
        let before = self.client.billed_bytes();
        let stepped = self.step(cx);
        self.meter_bytes(before);
        match stepped {
            Ok(has_more) => {
                self.watch_login(cx);
                if has_more {
                    // Runs again after the runtime has looked at the sockets. Otherwise it would first run busy connections 60 times.
                    let _ = pin!(tokio::task::yield_now()).poll(cx);
                }
                Poll::Pending
            }
            Err(ended) => {
                if let Ended::ByServer {
                    reason: End::KeepsMostMemory,
                } = ended
                {
                    add(&self.replica.counters.evicted_clients, 1);
                    self.send_last_error(cx, EVICTED);
                } else if matches!(ended, Ended::UsersUnconfirmed) && self.handled_end.is_none() {
                    // A draining client gets no error, so that it reconnects by itself.
                    self.send_last_error(cx, UNCONFIRMED);
                }
                self.shut_down(cx);
                self.end_export(&ended);
                debug!(client = self.client.id, reason = %ended, "connection ended");
                Poll::Ready(())
            }
        }
    }
}

impl<S> Connection<S> {
    /// Adds the traffic since `before` to the usage. The first time, that includes the traffic of the login.
    fn meter_bytes(&self, before: (u64, u64)) {
        let ((input, output), meter) = (self.client.billed_bytes(), &self.replica.services.meter);
        meter.input_bytes.add(input.saturating_sub(before.0));
        meter.output_bytes.add(output.saturating_sub(before.1));
    }

    fn end_export(&mut self, ended: &Ended) {
        if self.session.is_exporting() {
            self.session.sync = SyncState::Refused;
            let failure = (!matches!(ended, Ended::Done)).then(|| ended.to_string());
            self.replica.end_export(failure);
        }
    }
}

impl<S> Drop for Connection<S> {
    fn drop(&mut self) {
        self.end_export(&Ended::ByServer { reason: End::SentAway });
        self.replica.end_sample(&self.client);
        self.session.unblock(&self.replica.frontend.blocked);
        if self.session.script.is_some() {
            self.replica.begin_turn().stop_script_of(&self.client);
        }
        self.replica.frontend.set_awaits_unpause(&self.client, false);
        self.client.held_since.set(None);
        self.client.departure.set(Departure::Left);
        self.replica.frontend.tracking.disable(&self.client);
        self.replica.frontend.clients.remove(self.client.id);
        self.replica.forget_scripts_if_unused();
    }
}

fn add(counter: &Cell<u64>, number: usize) {
    let number = u64::try_from(number).unwrap_or(u64::MAX);
    counter.set(counter.get().saturating_add(number));
}
