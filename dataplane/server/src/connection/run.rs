//! Execution of requests within one poll.
//! They run in one turn, which begins after everything was read. Their number and time are limited, so that the
//! tenant's other connections aren't delayed.

use std::rc::Rc;
use std::time::Duration;

use tenure_engine::Args;
use tenure_engine::command::Flags;
use tenure_ownership::Ticket;
use tenure_resp::{Parsed, RequestError, RequestParser, peek_key};
use tenure_types::BootTime;
use tracing::debug;

use super::login;
use crate::client::{Client, Endpoint};
use crate::output::{Output, Timed};
use crate::plugin::FoundPlugin;
use crate::replica::{Replica, Turn};
use crate::session::{Dispatch, Found, Next, Routes, Session, Table};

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
    /// The next request waits until this ticket is released, because the log is behind.
    Backlogged { behind: Ticket },
    /// The next request may write, and waits until the log has caught up with the tenant's shards on this node, or the memory limit has grown.
    AwaitsRoom,
    /// The next request waits for an owner of the shard.
    AwaitsShard,
    /// The next request waits for something that will wake the client: the end of another client's script, links to other replicas, or a quota.
    AwaitsWakeUp,
    /// The next request, which has this size, waits for the end of CLIENT PAUSE.
    AwaitsUnpause { request_bytes: usize },
    /// The next request waits for memory for its reply, which has at least this many bytes.
    AwaitsMemory { bytes: usize },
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
        matches!(self, Self::AwaitsUnpause { .. })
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
}

impl<'c> Run<'c> {
    /// Ends the wait of a blocked request, if it is over, and then runs the requests in the input.
    pub(super) fn turn(&mut self, parser: &mut RequestParser, input: &[u8]) -> Done {
        let mut turn = self.replica.begin_turn();
        turn.run_for(self.client);
        let now = turn.now();
        self.client.last_active.set(now);
        let (mut input_bytes, mut missing_bytes) = (0, 0);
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
                    break behind.map_or(Stop::Drained, |behind| Stop::Backlogged { behind });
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
                    if let Some(behind) = self.waits_for_log(args, &turn) {
                        break Stop::Backlogged { behind };
                    }
                    if self.waits_for_room(args, consumed, &mut turn) {
                        break Stop::AwaitsRoom;
                    }
                    let reply = self.output.bytes().len();
                    let mut dispatch = self.dispatch(&mut turn);
                    let (next, writes) = (dispatch.request(args), dispatch.has_run_write);
                    if !is_admitted
                        && self.client.has_logged_in()
                        && !login::admit(self.replica, self.client, self.output, reply)
                    {
                        break Stop::Closing;
                    }
                    match next {
                        Next::AwaitShard if turn.wake_after_script(self.client) => break Stop::AwaitsWakeUp,
                        Next::AwaitWakeUp => break Stop::AwaitsWakeUp,
                        Next::AwaitUnpause => {
                            break Stop::AwaitsUnpause {
                                request_bytes: consumed,
                            };
                        }
                        Next::AwaitShard => break Stop::AwaitsShard,
                        Next::AwaitMemory { bytes } => break Stop::AwaitsMemory { bytes },
                        Next::Continue | Next::Close | Next::Block | Next::Pause | Next::RunQueue | Next::RunScript => {
                        }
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
        }
    }

    /// Returns the ticket for which a request has to wait because the log is behind. Reads wait for less than writes.
    fn waits_for_log(&self, args: Args<'_>, turn: &Turn<'_>) -> Option<Ticket> {
        let behind = turn.backlog(true)?;
        if self.may_write(args) {
            Some(behind)
        } else {
            turn.backlog(false)
        }
    }

    /// Whether a request is a write that has to wait for the tenant's other shards, or for a higher memory limit.
    #[inline]
    fn waits_for_room(&self, args: Args<'_>, request_bytes: usize, turn: &mut Turn<'_>) -> bool {
        let is_backlogged = self.replica.is_tenant_backlogged();
        let queued = self.session.transaction.as_ref();
        let write_bytes = || request_bytes + queued.map_or(0, |transaction| transaction.memory_bytes());
        (is_backlogged || self.replica.can_grow())
            && self.may_write(args)
            && (self.replica.awaits_growth(turn, write_bytes()) || is_backlogged)
    }

    /// Whether a request may write, itself or through the queued commands that it runs.
    fn may_write(&self, args: Args<'_>) -> bool {
        let name = args.get(0).unwrap_or_default();
        match self.table.find(name, args.get(1)) {
            Found::Command(command) if command.spec().flags.has(Flags::RUNS_QUEUE) => {
                let transaction = self.session.transaction.as_ref();
                transaction.is_some_and(|transaction| transaction.may_write())
            }
            Found::Command(command) => command.spec().flags.may_write(),
            Found::UnknownSubcommand(_) => false,
            Found::Unknown => match self.replica.plugins().find(name) {
                Some(FoundPlugin::Command(command)) => command.spec().flags.may_write(),
                Some(FoundPlugin::NotReady { .. }) | None => false,
            },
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
            self.replica.tallies.replied(timed, turn.looked_at());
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
            Next::Continue
            | Next::RunQueue
            | Next::RunScript
            | Next::AwaitShard
            | Next::AwaitUnpause
            | Next::AwaitWakeUp
            | Next::AwaitMemory { .. } => None,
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
