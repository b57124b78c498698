//! Operations with their times, grouped by key.

use std::collections::BTreeMap;
use std::fmt;

use crate::Model;

/// Nanoseconds since the start of the recorder, measured with a monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(i64);

impl Instant {
    /// Return time of an operation with an unknown outcome, which may still take effect at any time. Later than all
    /// other times.
    pub const OPEN: Self = Self(i64::MAX);

    /// Creates a time from nanoseconds since the start.
    pub const fn from_nanos(nanos: i64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the start.
    pub const fn as_nanos(self) -> i64 {
        self.0
    }
}

/// Key of a model. Its name is unique among the keys of all models.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    kind: &'static str,
    number: u32,
}

impl Key {
    /// Creates the key with this number.
    pub const fn new<M: Model>(number: u32) -> Self {
        Self { kind: M::NAME, number }
    }

    /// Returns the key to use after this one.
    #[must_use]
    pub(crate) const fn next(self) -> Self {
        Self {
            number: self.number + 1,
            ..self
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.kind, self.number)
    }
}

/// Outcome of a call, as far as the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome<A> {
    /// Executed, with this answer.
    Ok(A),
    /// Not executed, and never will be.
    Refused,
    /// Unknown: the operation may have been executed, or may be executed later.
    Unknown,
}

/// Operation that was executed, or may have been.
#[derive(Debug, Clone)]
pub struct Operation<M: Model> {
    /// Number of the client.
    pub client: u32,
    /// Time of the call, before the first byte of the request was sent.
    pub called: Instant,
    /// Time of the return, after the last byte of the answer was received. [`Instant::OPEN`] if there was no answer.
    pub returned: Instant,
    /// Requested operation.
    pub input: M::Input,
    /// Answer of the server. `None` if the outcome is unknown.
    pub answer: Option<M::Answer>,
}

/// Operations on all keys of a model.
#[derive(Debug, Clone)]
pub struct History<M: Model>(BTreeMap<Key, Vec<Operation<M>>>);

impl<M: Model> History<M> {
    /// Keys with their operations, in the order of first use. A key may have no operations.
    pub fn keys(&self) -> impl Iterator<Item = (Key, &[Operation<M>])> {
        self.0.iter().map(|(key, operations)| (*key, operations.as_slice()))
    }

    /// Adds an operation.
    pub fn push(&mut self, key: Key, operation: Operation<M>) {
        self.0.entry(key).or_default().push(operation);
    }

    /// Adds a key, even if none of its operations will be recorded.
    pub(crate) fn note_key(&mut self, key: Key) {
        self.0.entry(key).or_default();
    }
}

impl<M: Model> Default for History<M> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}
