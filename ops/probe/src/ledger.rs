//! Ledger of a load: numbers the writes, and keeps their times and outcomes for the [check](Ledger::check).
//! No number is issued twice, so a later write never repairs a loss. Sends nothing: callers use any client, at any pace.

mod check;

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use self::check::{Fault, Finding};
use crate::moment::Moment;

/// Number of appends to one key, which limits the length of its string.
pub const APPENDS_PER_KEY: usize = 100;

/// Writes of all writers. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Ledger(Arc<Mutex<State>>);

/// Source of numbered writes to keys of its own.
#[derive(Debug)]
pub struct Writer {
    ledger: Ledger,
    index: usize,
}

/// Command of a writer, and the number of times that its client may send it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// `SET` of a new key. The client may retry it.
    Set,
    /// `APPEND` to a string. The client sends it at most once, so the check also finds a write that took effect twice.
    Append,
    /// `APPEND` by a client that retries, or that reports its writes afterwards. The check finds only losses.
    RetriedAppend,
}

/// Write in flight. Its outcome stays unknown if it is dropped.
#[derive(Debug)]
pub struct Write<'w> {
    /// Command, key and value.
    pub request: [String; 3],
    writer: &'w Writer,
    number: usize,
}

#[derive(Debug, Default)]
struct State {
    writers: Vec<Series>,
    /// In the order of the acknowledgements.
    acknowledged: Vec<Acknowledged>,
}

/// Writes of one writer, by number.
#[derive(Debug)]
struct Series {
    name: String,
    mode: Mode,
    /// Time at which each was sent, and its outcome.
    writes: Vec<(Moment, Outcome)>,
}

#[derive(Debug, Clone, Copy)]
enum Outcome {
    Acknowledged(Moment),
    /// Not executed, and never will be.
    Refused,
    /// In flight, or without a reply. May take effect at any time.
    Unknown,
}

#[derive(Debug)]
struct Acknowledged {
    writer: usize,
    number: usize,
    sent: Moment,
    at: Moment,
}

impl Ledger {
    /// Adds a writer. Its name is the prefix of its keys, and must be unique.
    pub fn writer(&self, name: &str, mode: Mode) -> Writer {
        let (name, writes, mut state) = (name.to_owned(), Vec::new(), self.state());
        state.writers.push(Series { name, mode, writes });
        let (ledger, index) = (self.clone(), state.writers.len() - 1);
        Writer { ledger, index }
    }

    /// Returns the number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.state().acknowledged.len()
    }

    /// Returns the keys of some acknowledged writes, which are counted in the order of their acknowledgements.
    pub fn keys(&self, range: Range<usize>) -> Vec<String> {
        let state = self.state();
        let writes = state.acknowledged[range].iter();
        Vec::from_iter(writes.map(|write| state.writers[write.writer].key(write.number)))
    }

    /// Returns the times of all acknowledgements, in the order in which they were recorded.
    pub fn times(&self) -> Vec<Moment> {
        self.times_if_sent_since(Moment::from_nanos(0))
    }

    /// Returns the times of the acknowledgements of those writes that were sent at this moment or later.
    pub fn times_if_sent_since(&self, moment: Moment) -> Vec<Moment> {
        let state = self.state();
        let writes = state.acknowledged.iter().filter(|write| write.sent >= moment);
        writes.map(|write| write.at).collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Changes are complete even after a panic in another task.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Records the next write, before it is sent.
    pub fn begin(&self, now: Moment) -> Write<'_> {
        let series = &mut self.ledger.state().writers[self.index];
        let number = series.writes.len();
        series.writes.push((now, Outcome::Unknown));
        let command = if series.mode == Mode::Set { "SET" } else { "APPEND" };
        Write {
            request: [command.to_owned(), series.key(number), value(number)],
            writer: self,
            number,
        }
    }
}

impl Write<'_> {
    /// Records that the write was acknowledged.
    pub fn acknowledge(self, at: Moment) {
        let (writer, number, mut state) = (self.writer.index, self.number, self.writer.ledger.state());
        let (sent, outcome) = &mut state.writers[writer].writes[number];
        *outcome = Outcome::Acknowledged(at);
        let sent = *sent;
        state.acknowledged.push(Acknowledged {
            writer,
            number,
            sent,
            at,
        });
    }

    /// Records that the write was not sent, or that the server has refused it.
    pub fn refuse(self) {
        self.writer.ledger.state().writers[self.writer.index].writes[self.number].1 = Outcome::Refused;
    }
}

impl Series {
    fn writes_per_key(&self) -> usize {
        if self.mode == Mode::Set { 1 } else { APPENDS_PER_KEY }
    }

    fn key(&self, number: usize) -> String {
        format!("{} {}", self.name, number / self.writes_per_key())
    }
}

fn value(number: usize) -> String {
    format!("{number:08},")
}
