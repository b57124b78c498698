//! Execution of requests within one poll.
//! They run in one turn, which begins after everything was read. Their number and time are limited, so that the
//! tenant's other connections aren't delayed.

use std::mem::discriminant;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::Args;
use tenure_resp::{Parsed, RequestError, RequestParser, peek_key};
use tenure_types::BootTime;
use tracing::debug;

use super::login;
use crate::client::{Client, Endpoint};
use crate::output::{Output, Timed};
use crate::replica::{Replica, Turn};
use crate::session::{Dispatch, Next, Routes, Session, Table, Wait};

/// Maximum number of requests that a poll runs.
pub(super) const REQUESTS_PER_POLL: usize = 512;

/// Time after which a poll begins no further request.
const RUN_TIME_MAX: Duration = Duration::from_millis(5);

/// Maximum number of bytes that are read of a request while writes wait. Otherwise, many large requests would use any
/// amount of memory.
const WAITING_REQUEST_BYTES: usize = 1 << 20;

/// Context of a turn.
pub(super) struct Run<'c> {
    pub(super) replica: &'c Rc<Replica>,
    pub(super) client: &'c Rc<Client>,
    pub(super) table: &'c Table,
    pub(super) routes: &'c Routes,
    pub(super) session: &'c mut Session,
    pub(super) output: &'c mut Output,
    /// Whether a request may wait if there is too little memory for its reply.
    pub(super) may_await_memory: bool,
    /// Time since which the first request waits. `None` if it has just arrived.
    pub(super) waits_since: Option<BootTime>,
}

/// Reason why a turn ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    /// The input has no complete request.
    Drained,
    /// The poll has reached its limit of requests or time.
    LimitReached,
    /// Replies must be sent first.
    OutputFull,
    /// The next request waits.
    Waits(Wait),
    /// A request waits for keys or for replication.
    Blocked,
    /// A script is paused, so that other connections can be served.
    Scripting,
    /// The client gets an RDB file.
    Exporting,
    /// The connection ends.
    Closing,
}

impl Stop {
    pub(super) fn is_paused(self) -> bool {
        self == Self::Waits(Wait::Unpause)
    }

    /// Whether the next request waits for the log, or for room to write.
    pub(super) fn is_backlogged(self) -> bool {
        matches!(self, Self::Waits(Wait::Log { .. } | Wait::Room))
    }

    /// Whether both have the same reason, whatever its details.
    pub(super) fn is_like(self, other: Self) -> bool {
        match (self, other) {
            (Self::Waits(one), Self::Waits(other)) => discriminant(&one) == discriminant(&other),
            _ => self == other,
        }
    }
}

/// Result of a turn.
#[derive(Debug, Clone, Copy)]
pub(super) struct Done {
    pub(super) stop: Stop,
    /// Size of the requests that were run.
    pub(super) input_bytes: usize,
    /// Number of bytes that the next request still lacks, as far as known.
    pub(super) missing_bytes: usize,
    /// Size of the next request, if it is complete and waits.
    pub(super) waiting_bytes: usize,
}

impl<'c> Run<'c> {
    /// Ends the wait of a blocked request, if it is over, and then runs the requests in the input.
    pub(super) fn turn(&mut self, parser: &mut RequestParser, input: &[u8]) -> Done {
        let mut turn = self.replica.begin_turn();
        turn.run_for(self.client);
        let now = turn.now();
        self.client.last_active.set(now);
        let (mut input_bytes, mut missing_bytes, mut waiting_bytes) = (0, 0, 0);
        let mut stop = None;
        if self.session.blocked().is_some() {
            let mut dispatch = self.dispatch(&mut turn);
            let (next, writes) = (dispatch.blocked(), dispatch.has_run_write);
            // Null means that the keys were empty, and the write that emptied them may still wait for the log.
            turn.hold_until(self.output.newest_ticket());
            stop = self.finish(next, writes, &mut turn);
        }
        if self.session.script.is_some() {
            let mut dispatch = self.dispatch(&mut turn);
            let (next, writes) = (dispatch.resume_script(), dispatch.has_run_write);
            // Clients that have waited for the script go before the next request of this one.
            stop = self.finish(next, writes, &mut turn).or(Some(Stop::LimitReached));
        }
        let (mut requests, mut prefetched_bytes) = (0, 1);
        let stop = loop {
            if let Some(stop) = stop {
                break stop;
            }
            if self.session.is_exporting() {
                break Stop::Exporting;
            }
            let rest = input.get(input_bytes..).unwrap_or_default();
            if self.output.is_full(rest.len()) {
                break Stop::OutputFull;
            }
            if requests == REQUESTS_PER_POLL || (requests > 0 && turn.looked_at().elapsed_since(now) >= RUN_TIME_MAX) {
                break Stop::LimitReached;
            }
            requests += 1;
            // Not before the first request, which is usually the only one.
            if input_bytes >= prefetched_bytes && !rest.is_empty() {
                let mut unseen = rest;
                let keys = std::iter::from_fn(|| peek_key(&mut unseen));
                turn.image().keyspace().prefetch(self.session.database, keys);
                prefetched_bytes = input.len() - unseen.len();
            }
            parser.set_authenticated(self.client.has_user() || self.session.deferred.is_some());
            match parser.parse(rest) {
                Ok(Parsed::Incomplete { missing }) => {
                    missing_bytes = missing;
                    let behind = turn.backlog(true).filter(|_| rest.len() > WAITING_REQUEST_BYTES);
                    break behind.map_or(Stop::Drained, |behind| Stop::Waits(Wait::Log { behind }));
                }
                Ok(Parsed::Empty { consumed }) => input_bytes += consumed,
                Ok(Parsed::TooLarge { consumed, excess }) => {
                    input_bytes += consumed;
                    let names = Args::new(parser.source(rest), parser.parts());
                    let next = self.dispatch(&mut turn).refuse(names, excess);
                    stop = self.finish(next, false, &mut turn);
                }
                Ok(Parsed::Request { consumed }) => {
                    // Any request of such a client may be its login.
                    let is_admitted = self.client.is_admitted();
                    if !is_admitted && !login::has_room(self.replica, self.output) {
                        break Stop::Closing;
                    }
                    let args = Args::new(parser.source(rest), parser.parts());
                    let reply = self.output.bytes().len();
                    let mut dispatch = self.dispatch(&mut turn);
                    let (next, writes) = (dispatch.request(args), dispatch.has_run_write);
                    if !is_admitted
                        && self.client.has_logged_in()
                        && !login::admit(self.replica, self.client, self.output, reply)
                    {
                        break Stop::Closing;
                    }
                    if let Next::Wait(wait) = next {
                        waiting_bytes = consumed;
                        break Stop::Waits(wait);
                    }
                    input_bytes += consumed;
                    self.session.end_request(consumed < rest.len());
                    stop = self.finish(next, writes, &mut turn);
                }
                // A web page may have sent this through a browser. It gets no reply, so that it learns nothing.
                Err(error @ (RequestError::Http | RequestError::Tls)) => {
                    debug!(client = self.client.id, %error, "closing a client that does not speak the Redis protocol");
                    break Stop::Closing;
                }
                Err(error) => {
                    self.output.bytes().put_error(error.to_string().as_bytes());
                    self.output.end_reply(None, now, Timed::one(now, false));
                    break Stop::Closing;
                }
            }
        };
        Done {
            stop,
            input_bytes,
            missing_bytes,
            waiting_bytes,
        }
    }

    /// Ends a reply, records its timing, and delivers the messages of its request. Returns the reason to end the turn, if there is one.
    fn finish(&mut self, next: Next, writes: bool, turn: &mut Turn<'c>) -> Option<Stop> {
        turn.charge_effects();
        let hold = turn.take_hold();
        if let Some(ticket) = hold {
            self.client.written.update(|before| before.max(ticket));
            if writes && self.client.endpoint.get() == Endpoint::Replica {
                self.client.endpoint.set(Endpoint::Primary);
            }
            self.replica.tallies.replies_held.update(|count| count + 1);
        }
        let timed = Timed::one(self.waits_since.unwrap_or(turn.now()), writes);
        let may_leave = self.output.end_reply(hold, turn.now(), timed);
        if may_leave && !matches!(next, Next::Block | Next::Pause) {
            timed.record(&self.replica.tallies, turn.looked_at());
        }
        // A message may depend on any earlier request of this client.
        turn.deliver_messages(|| self.output.newest_ticket());
        if self.client.info.borrow().tracker.is_some() || self.replica.frontend.tracking.has_many_pending() {
            turn.send_invalidations();
        }
        // Messages to this client precede its next reply.
        for push in self.session.take_pushes(self.client) {
            self.output.push(&push, self.session.protocol, turn.now());
        }
        match next {
            Next::Block => Some(Stop::Blocked),
            Next::Pause => Some(Stop::Scripting),
            Next::Close => Some(Stop::Closing),
            Next::Continue | Next::RunQueue | Next::RunScript | Next::Wait(_) => None,
        }
    }

    fn dispatch<'d>(&'d mut self, turn: &'d mut Turn<'c>) -> Dispatch<'d, 'c> {
        Dispatch {
            session: self.session,
            turn,
            replica: self.replica,
            client: self.client,
            table: self.table,
            routes: self.routes,
            output: self.output.bytes(),
            may_await_memory: self.may_await_memory,
            has_run_write: false,
        }
    }
}
