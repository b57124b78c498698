//! All clients of a run. Half of them also write. Half of the readers and half of the writers stay with their node, so
//! that an old primary keeps both kinds.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tenure_histories::{Counter, History, Key, List, Outcome, Pair, Recorder, Register};
use tenure_types::NodeId;
use tokio::task::JoinSet;

use super::actor::Actor;
use super::client::{Client, Endpoint, Endpoints, NodeChoice};
use super::witness::Witnesses;
use super::{POLL_INTERVAL, TIMEOUT};

const CLIENTS: u32 = 8;
const WRITERS: u32 = 4;
/// First number of clients that are added later.
const FIRST_ADDED_CLIENT: u32 = 100;
/// Number of the client that reads everything at the end.
const LAST_READER: u32 = 99;
/// Time without answers after which all clients are considered blocked. Normally they get answers far more often.
const STUCK_AFTER: Duration = Duration::from_millis(60);

/// All clients of a run.
pub struct Load {
    shared: Rc<Shared>,
    /// Running clients. They stop when this is dropped.
    clients: RefCell<JoinSet<()>>,
    next_number: Cell<u32>,
    seed: u64,
}

/// State shared by all clients.
pub(super) struct Shared {
    endpoints: Rc<Endpoints>,
    pub(super) registers: Recorder<Register>,
    pub(super) lists: Recorder<List>,
    pub(super) pairs: Recorder<Pair>,
    pub(super) counters: Recorder<Counter>,
    pub(super) stop: Cell<bool>,
    answered: Cell<u64>,
    writes: Cell<u64>,
    /// Time of the last fault, until a write that was sent after it is answered.
    fault: Cell<Option<Instant>>,
    gap: Cell<Option<Duration>>,
    /// Answers that no node may give.
    impossible: RefCell<Vec<String>>,
}

/// Results of a load.
#[derive(Debug)]
pub struct Histories {
    pub(super) registers: History<Register>,
    pub(super) lists: History<List>,
    pub(super) pairs: History<Pair>,
    pub(super) counters: History<Counter>,
    /// Content of each list at the end.
    pub(super) final_lists: Vec<(Key, Vec<u64>)>,
    pub(super) impossible: Vec<String>,
}

impl Load {
    /// Starts the clients, which begin with the first endpoint. Must be called inside a `LocalSet`.
    pub fn start(endpoints: Vec<Endpoint>, begun: Instant, seed: u64) -> Self {
        let shared = Rc::new(Shared {
            endpoints: Rc::new(Endpoints(endpoints)),
            registers: Recorder::starting_at(begun),
            lists: Recorder::starting_at(begun),
            pairs: Recorder::starting_at(begun),
            counters: Recorder::starting_at(begun),
            stop: Cell::default(),
            answered: Cell::default(),
            writes: Cell::default(),
            fault: Cell::default(),
            gap: Cell::default(),
            impossible: RefCell::default(),
        });
        let load = Self {
            shared,
            clients: RefCell::default(),
            next_number: Cell::new(FIRST_ADDED_CLIENT),
            seed,
        };
        for number in 0..CLIENTS {
            let choice = if number % 2 == 0 {
                NodeChoice::Sticky
            } else {
                NodeChoice::NextNode
            };
            let client = Client::new(&load.shared.endpoints, choice);
            load.spawn_client(load.actor(number, client, number < WRITERS));
        }
        load
    }

    /// Adds a client that only asks this node, whether or not it is the owner.
    pub fn insist_on(&self, node: NodeId, writes: bool) {
        let client = Client::pinned_to(&self.shared.endpoints, node).expect("a node of the shard");
        self.spawn_client(self.actor(self.next_number(), client, writes));
    }

    fn actor(&self, number: u32, client: Client, writes: bool) -> Actor {
        Actor {
            number,
            client,
            writes,
            shared: Rc::clone(&self.shared),
        }
    }

    fn next_number(&self) -> u32 {
        self.next_number.replace(self.next_number.get() + 1)
    }

    fn spawn_client(&self, actor: Actor) {
        let random = StdRng::seed_from_u64(self.seed.wrapping_add(u64::from(actor.number)));
        self.clients.borrow_mut().spawn_local(actor.work(random));
    }

    /// Waits until this many more operations have been answered, including at least one write.
    pub async fn answers(&self, more: u64) -> Result<()> {
        let enough = self.shared.answered.get() + more;
        let writes = self.shared.writes.get();
        let answered = async {
            while self.shared.answered.get() < enough || self.shared.writes.get() == writes {
                let impossible = self.shared.impossible.borrow().join("; ");
                ensure!(
                    impossible.is_empty(),
                    "a client got an answer that no node may give: {impossible}"
                );
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        let answered = tokio::time::timeout(TIMEOUT, answered).await;
        answered.with_context(|| {
            format!("the shard did not answer {more} operations, including a write, within {TIMEOUT:?}")
        })?
    }

    /// Waits until no client gets answers any more. Then switches to new keys, on which no operation is in flight.
    pub async fn until_all_are_stuck(&self) -> Result<()> {
        let stuck = async {
            let mut answered = None;
            while answered.replace(self.shared.answered.get()) != Some(self.shared.answered.get()) {
                tokio::time::sleep(STUCK_AFTER).await;
            }
        };
        let waited = tokio::time::timeout(TIMEOUT, stuck).await;
        waited.context("clients still get answers")?;
        self.shared.registers.use_next_key();
        self.shared.lists.use_next_key();
        self.shared.pairs.use_next_key();
        self.shared.counters.use_next_key();
        Ok(())
    }

    /// Records that a fault is injected now.
    pub fn note_fault(&self) {
        self.shared.gap.set(None);
        self.shared.fault.set(Some(Instant::now()));
    }

    /// Time from the fault to the first answer to a write that was sent after it. Returned once per fault.
    pub fn gap(&self) -> Option<Duration> {
        self.shared.gap.take()
    }

    /// Opens idle connections to this node, for use after another node may have become the owner.
    pub async fn witnesses_at(&self, node: NodeId) -> Result<Witnesses> {
        let mut actors = Vec::new();
        for _ in 0..Witnesses::COUNT {
            let client = Client::pinned_to(&self.shared.endpoints, node);
            let mut client = client.with_context(|| format!("{node} has no replica of the shard"))?;
            let ready = async { while !client.is_ready().await {} };
            let ready = tokio::time::timeout(TIMEOUT, ready).await;
            ready.with_context(|| format!("{node} accepted no connection"))?;
            actors.push(self.actor(self.next_number(), client, false));
        }
        Ok(Witnesses::new(actors))
    }

    /// Sets a key that is not part of the histories. Repeats the write until it succeeds, or until a node gives an
    /// answer that no node may give.
    pub async fn write(&self, key: &str, value: &str) {
        let mut client = Client::new(&self.shared.endpoints, NodeChoice::NextNode);
        let mut set = redis::pipe();
        set.cmd("SET").arg(key).arg(value);
        loop {
            if client.is_ready().await {
                let outcome = self.shared.checked(client.ask(&set).await);
                if !matches!(outcome, Some(Outcome::Refused | Outcome::Unknown)) {
                    return;
                }
            }
        }
    }

    /// Stops the clients, reads all keys once more and returns the histories. Faults of the shard are findings, not
    /// errors.
    pub async fn stop(self) -> Result<Histories> {
        self.shared.stop.set(true);
        let mut clients = self.clients.take();
        while let Some(ended) = clients.join_next().await {
            ended.context("a client failed")?;
        }
        let client = Client::new(&self.shared.endpoints, NodeChoice::NextNode);
        let mut reader = self.actor(LAST_READER, client, false);
        let mut final_lists = Vec::new();
        let read = tokio::time::timeout(TIMEOUT, reader.read_all(&mut final_lists)).await;
        self.shared
            .checked(read.with_context(|| format!("could not read all keys within {TIMEOUT:?} at the end")));
        drop(reader);
        let shared = Rc::into_inner(self.shared).context("a witness is still running")?;
        Ok(Histories {
            registers: shared.registers.finish(),
            lists: shared.lists.finish(),
            pairs: shared.pairs.finish(),
            counters: shared.counters.finish(),
            final_lists,
            impossible: shared.impossible.into_inner(),
        })
    }
}

impl Shared {
    /// Returns the result if it is valid. Records the error otherwise.
    pub(super) fn checked<T>(&self, result: Result<T>) -> Option<T> {
        result
            .map_err(|error| self.impossible.borrow_mut().push(format!("{error:#}")))
            .ok()
    }

    /// Records an answered operation and the time when it was sent.
    pub(super) fn note_answer(&self, called: Instant, is_write: bool) {
        self.answered.set(self.answered.get() + 1);
        if is_write {
            self.writes.set(self.writes.get() + 1);
            if let Some(fault) = self.fault.get().filter(|fault| called >= *fault) {
                self.gap.set(Some(fault.elapsed()));
                self.fault.set(None);
            }
        }
    }
}
