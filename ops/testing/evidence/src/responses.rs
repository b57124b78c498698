//! Responses to the clients of failovers. Strings only grow, so a read is stale if it returns fewer bytes than were
//! acknowledged before it was sent. Lost writes are left to the ledger of `tenure_probe`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use tenure_probe::{Moment, Write};

/// Responses to all clients. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Responses(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) counts: Counts,
    /// String with the most recent acknowledged write, and its length after that write. Reads that are sent from now on
    /// must return at least this length.
    pub(crate) newest: Option<(String, usize)>,
    /// Changes of the responses in the current run.
    pub(crate) changes: Vec<Change>,
    /// Last response to each client.
    last: BTreeMap<String, String>,
}

/// Change of the responses to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) at: Moment,
    pub(crate) client: String,
    pub(crate) response: String,
}

/// Counters of one run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    /// Acknowledged writes.
    pub(crate) acknowledged: u64,
    /// Answered reads.
    pub(crate) reads: u64,
    /// Stale reads.
    pub(crate) stale: u64,
    /// Responses which say that the shard has lost its lease (`CLUSTERDOWN`).
    pub(crate) lapses: u64,
    /// Responses that no node may give.
    pub(crate) impossible: u64,
}

impl Responses {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        // Changes are complete even after a panic in another task.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Starts a new run: resets the counters and the changes.
    pub(crate) fn begin(&mut self) {
        self.counts = Counts::default();
        self.changes.clear();
    }

    /// Records that an append was acknowledged, with the length of the string after it.
    pub(crate) fn acknowledge(&mut self, write: Write<'_>, length: usize, at: Moment) {
        self.counts.acknowledged += 1;
        self.newest = Some((write.request[1].clone(), length));
        write.acknowledge(at);
    }

    /// Counts an answered read. It is stale if `length` is less than `at_least`, which was known before the read was
    /// sent.
    pub(crate) fn note_read(&mut self, length: usize, at_least: usize) {
        self.counts.reads += 1;
        self.counts.stale += u64::from(length < at_least);
    }

    /// Records the current response to a client, or the error that it got instead of one.
    pub(crate) fn note(&mut self, client: &str, response: &str) {
        if self.last.insert(client.to_owned(), response.to_owned()).as_deref() != Some(response) {
            let (at, client, response) = (Moment::now(), client.to_owned(), response.to_owned());
            self.changes.push(Change { at, client, response });
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_probe::{Ledger, Mode};

    use super::*;

    /// Returns the state after two acknowledged appends.
    fn written(ledger: &Ledger) -> State {
        let (mut state, writer, now) = (State::default(), ledger.writer("one", Mode::Append), Moment::now());
        state.acknowledge(writer.begin(now), 9, now);
        state.acknowledge(writer.begin(now), 18, now);
        state
    }

    #[test]
    fn a_read_is_stale_if_it_returns_less_than_was_acknowledged_before() {
        let mut state = written(&Ledger::default());
        assert_eq!(state.newest, Some(("one 0".to_owned(), 18)));
        for length in [18, 27, 9] {
            state.note_read(length, 18);
        }
        let counts = state.counts;
        assert_eq!((counts.acknowledged, counts.reads, counts.stale), (2, 3, 1));
    }

    #[test]
    fn a_response_is_recorded_when_it_differs_from_the_last_one() {
        let mut state = State::default();
        for response in ["OK", "OK", "MOVED", "OK"] {
            state.note("one", response);
            state.note("two", response);
        }
        let changes = Vec::from_iter(state.changes.iter().map(|change| (&*change.client, &*change.response)));
        let expected = ["OK", "MOVED", "OK"].map(|response| [("one", response), ("two", response)]);
        assert_eq!(changes, expected.concat());
    }

    #[test]
    fn a_new_run_keeps_only_the_acknowledged_writes() {
        let ledger = Ledger::default();
        let mut state = written(&ledger);
        state.begin();
        assert_eq!((state.counts, ledger.acknowledged()), (Counts::default(), 2));
    }
}
