//! Clients that are blocked: on keys, as by BLPOP, or on replication, as by WAIT.
//! Guarantees first come, first served: once a command has changed a key, the clients that are blocked on it are served before the next
//! command runs, as in Redis. Until then a blocked client costs memory and nothing else. All of them get an error when the shard changes
//! its owner. Leaves to the session: running the commands, and the replies.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::command::{Command, Spec, Wait};
use tenure_engine::{Args, DatabaseNumber, KeyPosition, Lookups, OwnedArgs, Protocol};
use tenure_ownership::Ticket;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Offset;
use crate::client::Client;
use crate::output::Chunks;

/// Approximate memory that a key takes besides its name, in bytes: in the request, and in the queue.
const KEY_BYTES: usize = 160;

/// Placeholder type name for requests that are run again after any change of a key.
const ANY_CHANGE: &str = "";

/// Request that is blocked.
#[derive(Debug)]
pub(crate) struct BlockedRequest {
    /// Number in the order of arrival.
    number: u64,
    pub(crate) client: Rc<Client>,
    pub(crate) spec: &'static Spec,
    pub(crate) awaited: Awaited,
    pub(crate) args: OwnedArgs,
    pub(crate) protocol: Protocol,
    /// Name of the type that the command needs, or [`ANY_CHANGE`].
    type_name: &'static str,
    /// Keys with their places among the arguments.
    keys: BTreeMap<KeyPosition, usize>,
    deadline: Option<Instant>,
    /// Whether its turn had come, but there was too little space for its change or its reply.
    is_postponed: Cell<bool>,
    /// Value of [`Queues::writes`] when the request last ran and found nothing.
    tried_at: Cell<u64>,
    /// Space that its reply needs at least, in bytes, as far as known.
    pub(crate) reply_bytes_min: Cell<usize>,
    outcome: RefCell<Option<Outcome>>,
}

/// Event that ends a wait.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Awaited {
    /// One of the keys holds a value of the right type. Then the command runs again.
    Keys(&'static Command),
    /// Enough replicas have applied the turns up to the ticket.
    Replicas { ticket: Ticket, needed: i64 },
    /// This replica has applied the log up to the offset. Its primary asks that.
    Offset(Offset),
}

/// End of a wait.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The command found what it needs. Its reply may leave after the ticket.
    Served { reply: Chunks, hold: Option<Ticket> },
    /// A request without keys has its answer.
    Answered(i64),
    /// The client gets null, or without keys the number so far.
    TimedOut,
    /// The client gets an error.
    Failed(Cow<'static, str>),
}

/// Blocked requests of a replica.
#[derive(Debug, Default)]
pub(crate) struct Blocked {
    queues: RefCell<Queues>,
    /// Notified when there is an earlier deadline.
    earlier_deadline: Notify,
}

#[derive(Debug, Default)]
struct Queues {
    requests: BTreeMap<u64, Rc<BlockedRequest>>,
    /// Numbers of the requests by key and by the type that they need.
    by_key: BTreeSet<(KeyPosition, &'static str, u64)>,
    by_deadline: BTreeSet<(Instant, u64)>,
    /// Requests without keys, by number.
    keyless: BTreeMap<u64, Rc<BlockedRequest>>,
    /// Changed keys whose clients were not served yet.
    changed: ChangedKeys,
    /// Whether any of the keys may have changed. Its own flag, since a transaction can change all keys thousands of times.
    all_changed: bool,
    /// Number of commands and records that have written while requests were blocked.
    writes: u64,
    last_number: u64,
}

impl Queues {
    /// Wakes one client, whose connection serves all changed keys. The shard may get no other request for a long time.
    fn wake_if_changed(&self) {
        if (self.all_changed || !self.changed.is_empty())
            && let Some(any) = self.requests.values().next()
        {
            any.client.wake();
        }
    }
}

/// Queue in which each key is at most once. Serving a consumer of a stream changes its key again, and each queued key costs a pass over all
/// clients that are blocked on the key.
#[derive(Debug, Default)]
struct ChangedKeys {
    order: VecDeque<KeyPosition>,
    keys: BTreeSet<KeyPosition>,
}

impl ChangedKeys {
    fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    fn extend<'a>(&mut self, keys: impl Iterator<Item = &'a KeyPosition>) {
        self.order.extend(keys.filter(|key| self.keys.insert(**key)));
    }

    fn pop_front(&mut self) -> Option<KeyPosition> {
        let key = self.order.pop_front()?;
        self.keys.take(&key)
    }
}

impl BlockedRequest {
    /// Whether it waits for keys, and not for replication.
    pub(crate) fn has_keys(&self) -> bool {
        matches!(self.awaited, Awaited::Keys(_))
    }

    pub(super) fn has_timeout(&self) -> bool {
        self.deadline.is_some()
    }

    /// Whether it has run, and its connection has not taken the reply yet.
    pub(crate) fn is_served(&self) -> bool {
        matches!(*self.outcome.borrow(), Some(Outcome::Served { .. }))
    }

    /// Returns the outcome, once.
    pub(crate) fn take_outcome(&self) -> Option<Outcome> {
        self.outcome.take()
    }

    /// Bytes of memory that the request keeps.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.args
            .as_args()
            .bytes()
            .saturating_add(self.keys.len().saturating_mul(KEY_BYTES))
    }

    /// Database of the keys.
    pub(crate) fn database(&self) -> DatabaseNumber {
        let first = self.keys.keys().next();
        first.map_or(DatabaseNumber::FIRST, |key| key.database())
    }

    /// Returns the key with this position.
    pub(crate) fn key(&self, position: KeyPosition) -> Option<&[u8]> {
        self.args.as_args().get(*self.keys.get(&position)?)
    }
}

impl Blocked {
    pub(crate) fn len(&self) -> usize {
        self.queues.borrow().requests.len()
    }

    /// Returns the number of keys on which clients are blocked, and the number of those whose removal unblocks a client.
    pub(crate) fn keys(&self) -> (usize, usize) {
        let (mut previous, mut keys, mut keys_on_removal) = (None, 0, 0);
        for (key, type_name, _) in &self.queues.borrow().by_key {
            if previous.replace(*key) != Some(*key) {
                keys += 1;
                // `ANY_CHANGE` sorts before all type names, so it is first if the key has it.
                keys_on_removal += usize::from(*type_name == ANY_CHANGE);
            }
        }
        (keys, keys_on_removal)
    }

    /// Blocks a client on keys. `position` returns the position of a key.
    pub(crate) fn add(
        &self,
        client: &Rc<Client>,
        command: &'static Command,
        args: Args<'_>,
        protocol: Protocol,
        wait: Wait,
        position: impl Fn(&[u8]) -> KeyPosition,
    ) -> Rc<BlockedRequest> {
        let keys = wait.keys.filter_map(|place| Some((position(args.get(place)?), place)));
        self.insert(BlockedRequest {
            args: wait.args.unwrap_or_else(|| args.to_owned()),
            protocol,
            type_name: wait.type_name.unwrap_or(ANY_CHANGE),
            keys: keys.collect(),
            ..self.next_request(client, &command.spec, Awaited::Keys(command), wait.timeout)
        })
    }

    /// Blocks a client until [`Blocked::answer_keyless`] has its answer.
    pub(crate) fn add_keyless(
        &self,
        client: &Rc<Client>,
        spec: &'static Spec,
        awaited: Awaited,
        timeout: Option<Duration>,
    ) -> Rc<BlockedRequest> {
        self.insert(self.next_request(client, spec, awaited, timeout))
    }

    /// Ends the waits without keys for which `answer` returns a number.
    pub(super) fn answer_keyless(&self, answer: impl Fn(Awaited) -> Option<i64>) {
        let answered = |request: &Rc<BlockedRequest>| Some((answer(request.awaited)?, Rc::clone(request)));
        let requests = Vec::from_iter(self.queues.borrow().keyless.values().filter_map(answered));
        for (number, request) in requests {
            self.finish(&request, Outcome::Answered(number));
        }
    }

    /// Returns a request with the next number, and without arguments.
    fn next_request(
        &self,
        client: &Rc<Client>,
        spec: &'static Spec,
        awaited: Awaited,
        timeout: Option<Duration>,
    ) -> BlockedRequest {
        let mut queues = self.queues.borrow_mut();
        queues.last_number += 1;
        BlockedRequest {
            number: queues.last_number,
            client: Rc::clone(client),
            spec,
            awaited,
            args: OwnedArgs::default(),
            protocol: Protocol::default(),
            type_name: ANY_CHANGE,
            keys: BTreeMap::new(),
            deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
            is_postponed: Cell::default(),
            tried_at: Cell::new(queues.writes),
            reply_bytes_min: Cell::default(),
            outcome: RefCell::default(),
        }
    }

    fn insert(&self, request: BlockedRequest) -> Rc<BlockedRequest> {
        let (mut queues, number, request) = (self.queues.borrow_mut(), request.number, Rc::new(request));
        if !request.has_keys() {
            queues.keyless.insert(number, Rc::clone(&request));
        }
        let entries = request.keys.keys().map(|key| (*key, request.type_name, number));
        queues.by_key.extend(entries);
        if let Some(deadline) = request.deadline {
            queues.by_deadline.insert((deadline, number));
            if queues.by_deadline.first() == Some(&(deadline, number)) {
                self.earlier_deadline.notify_one();
            }
        }
        queues.requests.insert(number, Rc::clone(&request));
        request
    }

    /// Forgets a request, for example because its client has disconnected.
    pub(crate) fn remove(&self, request: &BlockedRequest) {
        let queues = &mut *self.queues.borrow_mut();
        queues.requests.remove(&request.number);
        queues.keyless.remove(&request.number);
        for position in request.keys.keys() {
            queues.by_key.remove(&(*position, request.type_name, request.number));
        }
        if request.is_postponed.take() {
            // Others may have been waiting behind it.
            queues.changed.extend(request.keys.keys());
        }
        if let Some(deadline) = request.deadline {
            queues.by_deadline.remove(&(deadline, request.number));
        }
        queues.wake_if_changed();
    }

    /// Wakes a client to serve the changed keys. Needed after changes that no request has made.
    pub(crate) fn wake_if_changed(&self) {
        self.queues.borrow().wake_if_changed();
    }

    /// Ends the wait of a request.
    pub(crate) fn finish(&self, request: &BlockedRequest, outcome: Outcome) {
        self.remove(request);
        request.outcome.replace(Some(outcome));
        request.client.wake();
    }

    /// Ends the wait of a client, if it is blocked. Returns whether it is.
    pub(crate) fn finish_client(&self, client: u64, outcome: Outcome) -> bool {
        let queues = self.queues.borrow();
        let request = queues
            .requests
            .values()
            .find(|request| request.client.id == client)
            .cloned();
        drop(queues);
        if let Some(request) = &request {
            self.finish(request, outcome);
        }
        request.is_some()
    }

    /// Ends all waits with an error. `error` gets a key of the request, if it has one.
    pub(super) fn fail_all(&self, error: impl Fn(Option<&[u8]>) -> Cow<'static, str>) {
        let queues = self.queues.take();
        self.queues.borrow_mut().last_number = queues.last_number;
        for request in queues.requests.into_values() {
            let key = request.keys.values().find_map(|at| request.args.as_args().get(*at));
            request.outcome.replace(Some(Outcome::Failed(error(key))));
            request.client.wake();
        }
    }

    /// Notes changed keys, to serve the clients that are blocked on them.
    pub(crate) fn note_written(&self, written: &Lookups) {
        let mut queues = self.queues.borrow_mut();
        if queues.by_key.is_empty() {
            return;
        }
        queues.writes += 1;
        // SWAPDB may have brought values to any of the keys.
        queues.all_changed |= written.all;
        let Queues { by_key, changed, .. } = &mut *queues;
        let is_awaited = |key: KeyPosition| by_key.range((key, "", 0)..).next().is_some_and(|next| next.0 == key);
        changed.extend(written.keys.iter().filter(|key| is_awaited(**key)));
    }

    /// Number of noted keys.
    #[cfg(test)]
    pub(crate) fn noted(&self) -> usize {
        self.queues.borrow().changed.order.len()
    }

    /// Notes that a request has run again and found nothing.
    pub(crate) fn note_tried(&self, request: &BlockedRequest) {
        request.tried_at.set(self.queues.borrow().writes);
    }

    /// Whether nothing was written since a request last found nothing. So it runs once, however many of its keys have changed.
    pub(crate) fn is_tried(&self, request: &BlockedRequest) -> bool {
        request.tried_at.get() == self.queues.borrow().writes
    }

    /// Postpones a request that can't be served now. Whoever calls this wakes its client later.
    pub(crate) fn postpone(&self, request: &BlockedRequest) {
        request.is_postponed.set(true);
    }

    /// Serves a postponed request with the next changed keys.
    pub(crate) fn resume(&self, request: &BlockedRequest) {
        if request.is_postponed.take() {
            self.queues.borrow_mut().changed.extend(request.keys.keys());
        }
    }

    /// Returns the next changed key, with a request that is blocked on it.
    pub(crate) fn next_changed(&self) -> Option<(KeyPosition, Rc<BlockedRequest>)> {
        let mut queues = self.queues.borrow_mut();
        loop {
            if queues.changed.is_empty() && std::mem::take(&mut queues.all_changed) {
                let Queues { by_key, changed, .. } = &mut *queues;
                changed.extend(by_key.iter().map(|(key, ..)| key));
            }
            let key = queues.changed.pop_front()?;
            let first = queues.by_key.range((key, "", 0)..).next().filter(|next| next.0 == key);
            if let Some(request) = first.and_then(|(_, _, number)| queues.requests.get(number)) {
                return Some((key, Rc::clone(request)));
            }
        }
    }

    /// Returns the first request after another one that can be served by a value of this type at a key, or by its absence.
    pub(crate) fn next_on(
        &self,
        key: KeyPosition,
        type_name: Option<&'static str>,
        after: Option<&BlockedRequest>,
    ) -> Option<Rc<BlockedRequest>> {
        let queues = self.queues.borrow();
        let first = after.map_or(0, |request| request.number + 1);
        let first_for = |name| queues.by_key.range((key, name, first)..=(key, name, u64::MAX)).next();
        let candidates = type_name.into_iter().chain([ANY_CHANGE]).filter_map(first_for);
        let number = candidates.map(|(_, _, number)| number).min()?;
        queues.requests.get(number).cloned()
    }

    /// Ends the waits for which `outcome` returns one.
    pub(super) fn end_early(&self, outcome: impl Fn(&BlockedRequest) -> Option<Outcome>) {
        let ended = |request: &Rc<BlockedRequest>| Some((outcome(request)?, Rc::clone(request)));
        let requests = Vec::from_iter(self.queues.borrow().requests.values().filter_map(ended));
        for (outcome, request) in requests {
            self.finish(&request, outcome);
        }
    }

    /// Ends waits at their deadlines. Never returns.
    pub(crate) async fn time_out_at_deadlines(&self) -> Infallible {
        loop {
            match self.next_deadline() {
                None => self.earlier_deadline.notified().await,
                Some(deadline) => tokio::select! {
                    () = self.earlier_deadline.notified() => {}
                    () = tokio::time::sleep_until(deadline) => self.time_out(Instant::now()),
                },
            }
        }
    }

    /// Number of requests that have a timeout.
    pub(crate) fn with_deadline(&self) -> usize {
        self.queues.borrow().by_deadline.len()
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.queues.borrow().by_deadline.first().map(|(deadline, _)| *deadline)
    }

    fn time_out(&self, now: Instant) {
        while let Some(request) = self.overdue(now) {
            self.finish(&request, Outcome::TimedOut);
        }
    }

    fn overdue(&self, now: Instant) -> Option<Rc<BlockedRequest>> {
        let queues = self.queues.borrow();
        let (_, number) = queues.by_deadline.first().filter(|(deadline, _)| *deadline <= now)?;
        queues.requests.get(number).cloned()
    }
}
