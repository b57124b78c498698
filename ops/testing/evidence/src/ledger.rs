//! Acknowledged writes of all clients. Each client appends numbered elements to its own strings.
//! Acknowledged elements must exist afterwards. Strings only grow, so a read is stale if it returns fewer bytes than
//! were acknowledged before it was sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use tenure_probe::Moment;

use crate::scenario::View;

/// Number of elements per string, which limits the length of a string.
pub(crate) const ELEMENTS_PER_KEY: u64 = 1000;

/// Acknowledged writes of all clients. Shared by all client tasks.
#[derive(Debug, Default)]
pub(crate) struct Ledger(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    writers: Vec<Writer>,
    /// Times at which writes were acknowledged in the current run.
    acknowledged: BTreeMap<View, Vec<Moment>>,
    counts: Counts,
    /// String with the most recent acknowledged write, and its length after that write.
    newest: Option<(String, usize)>,
    /// Changes of the responses to writers, in the current run.
    changes: Vec<Change>,
}

/// Change of the responses to a writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) at: Moment,
    pub(crate) writer: String,
    pub(crate) response: String,
}

#[derive(Debug)]
struct Writer {
    name: String,
    view: View,
    /// Acknowledged elements of each string.
    acknowledged: Vec<BTreeSet<u64>>,
    response: String,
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

/// Handle with which a client records its writes.
#[derive(Debug, Clone)]
pub(crate) struct WriterHandle {
    ledger: Arc<Ledger>,
    writer: usize,
    name: String,
}

/// A string and its acknowledged elements.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) key: String,
    pub(crate) elements: BTreeSet<u64>,
    writer: usize,
    part: usize,
}

impl Ledger {
    /// Adds a writer. Names must be unique.
    pub(crate) fn add_writer(self: &Arc<Self>, view: View, name: &str) -> WriterHandle {
        let mut state = self.state();
        state.writers.push(Writer {
            name: name.to_owned(),
            view,
            acknowledged: Vec::new(),
            response: String::new(),
        });
        state.acknowledged.entry(view).or_default();
        WriterHandle {
            ledger: Arc::clone(self),
            writer: state.writers.len() - 1,
            name: name.to_owned(),
        }
    }

    /// Starts a new run: resets the counters, but keeps the acknowledged elements.
    pub(crate) fn begin(&self) {
        let mut state = self.state();
        state.acknowledged.values_mut().for_each(Vec::clear);
        state.counts = Counts::default();
        state.changes.clear();
    }

    /// Returns the changes of the responses in this run.
    pub(crate) fn changes(&self) -> Vec<Change> {
        self.state().changes.clone()
    }

    /// Returns the times at which writes were acknowledged in this run, by type of client.
    pub(crate) fn acknowledged(&self) -> BTreeMap<View, Vec<Moment>> {
        self.state().acknowledged.clone()
    }

    /// Returns the counters of this run.
    pub(crate) fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Returns the string with the most recent acknowledged write, and its length. Reads that are sent from now on must
    /// return at least this length.
    pub(crate) fn newest(&self) -> Option<(String, usize)> {
        self.state().newest.clone()
    }

    /// Counts an answered read. It is stale if `length` is less than `at_least`, which was known before the read was
    /// sent.
    pub(crate) fn note_read(&self, length: usize, at_least: usize) {
        let mut state = self.state();
        state.counts.reads += 1;
        state.counts.stale += u64::from(length < at_least);
    }

    /// Counts a response which says that the lease is lost.
    pub(crate) fn note_lapse(&self) {
        self.state().counts.lapses += 1;
    }

    /// Counts a response that no node may give.
    pub(crate) fn note_impossible(&self) {
        self.state().counts.impossible += 1;
    }

    /// Returns all strings with the elements that were acknowledged until now.
    pub(crate) fn written(&self) -> Vec<Written> {
        let state = self.state();
        let writers = state.writers.iter().enumerate();
        let parts = writers.flat_map(|(index, writer)| {
            let parts = writer.acknowledged.iter().enumerate();
            parts.map(move |(part, elements)| Written {
                key: format!("{} {part}", writer.name),
                elements: elements.clone(),
                writer: index,
                part,
            })
        });
        parts.filter(|written| !written.elements.is_empty()).collect()
    }

    /// Compares the content of a string with its acknowledged elements. Returns the missing ones, and reports each only
    /// once.
    pub(crate) fn missing(&self, written: &Written, found: &str) -> Vec<u64> {
        let found: BTreeSet<u64> = found
            .split_terminator(',')
            .filter_map(|element| element.parse().ok())
            .collect();
        let missing: Vec<u64> = written.elements.difference(&found).copied().collect();
        let mut state = self.state();
        let expected = &mut state.writers[written.writer].acknowledged[written.part];
        missing.iter().for_each(|lost| _ = expected.remove(lost));
        missing
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Changes are complete even after a panic in another task.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WriterHandle {
    /// Returns the key to which the element is appended.
    pub(crate) fn key(&self, element: u64) -> String {
        format!("{} {}", self.name, element / ELEMENTS_PER_KEY)
    }

    /// Returns the text to append for the element.
    pub(crate) fn text(element: u64) -> String {
        format!("{element:08},")
    }

    /// Records that the append of this element was acknowledged, with the length of the string after it.
    pub(crate) fn acknowledge(&self, element: u64, length: usize, at: Moment) {
        let mut state = self.ledger.state();
        let part = usize::try_from(element / ELEMENTS_PER_KEY).unwrap_or(usize::MAX);
        let writer = &mut state.writers[self.writer];
        if writer.acknowledged.len() <= part {
            writer.acknowledged.resize_with(part + 1, BTreeSet::new);
        }
        writer.acknowledged[part].insert(element);
        let view = writer.view;
        state.acknowledged.entry(view).or_default().push(at);
        state.counts.acknowledged += 1;
        state.newest = Some((self.key(element), length));
    }

    /// Records the current response to the writer, or the error that it got instead of one.
    pub(crate) fn note_response(&self, response: &str) {
        let mut state = self.ledger.state();
        let writer = &mut state.writers[self.writer];
        if writer.response != response {
            response.clone_into(&mut writer.response);
            state.changes.push(Change {
                at: Moment::now(),
                writer: self.name.clone(),
                response: response.to_owned(),
            });
        }
    }

    /// Returns the writer's name, which is the prefix of its keys.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the ledger of this writer.
    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Moment {
        Moment::from_nanos(nanos)
    }

    #[test]
    fn a_missing_acknowledged_element_is_reported_once() {
        let ledger = Arc::new(Ledger::default());
        let writer = ledger.add_writer(View::Ports, "one");
        ledger.add_writer(View::RedisRs, "idle");
        for element in [1, 2, 999, 1000] {
            writer.acknowledge(element, 9, at(element));
        }
        let written = ledger.written();
        let keys: Vec<_> = written.iter().map(|one| one.key.as_str()).collect();
        assert_eq!(keys, ["one 0", "one 1"]);
        assert_eq!(writer.key(999), keys[0]);
        assert_eq!(writer.key(1000), keys[1]);
        let found = [WriterHandle::text(1), WriterHandle::text(5), WriterHandle::text(999)].concat();
        assert_eq!(ledger.missing(&written[0], &found), [2]);
        assert_eq!(ledger.missing(&written[1], &WriterHandle::text(1000)), [0_u64; 0]);
        assert_eq!(ledger.missing(&ledger.written()[0], &found), [0_u64; 0]);
    }

    #[test]
    fn a_read_is_stale_if_it_returns_less_than_was_acknowledged_before() {
        let ledger = Arc::new(Ledger::default());
        let writer = ledger.add_writer(View::Ports, "one");
        assert_eq!(ledger.newest(), None);
        writer.acknowledge(1, 9, at(1));
        writer.acknowledge(2, 18, at(2));
        let (key, at_least) = ledger.newest().unwrap();
        assert_eq!((key.as_str(), at_least), ("one 0", 18));
        for length in [18, 27, 9] {
            ledger.note_read(length, at_least);
        }
        let counts = ledger.counts();
        assert_eq!((counts.acknowledged, counts.reads, counts.stale), (2, 3, 1));
    }

    #[test]
    fn a_response_is_recorded_when_it_differs_from_the_last_one() {
        let ledger = Arc::new(Ledger::default());
        let writers = ["one", "two"].map(|name| ledger.add_writer(View::Ports, name));
        for response in ["OK", "OK", "MOVED", "OK"] {
            writers.iter().for_each(|writer| writer.note_response(response));
        }
        let changes = ledger.changes();
        let changes: Vec<_> = changes
            .iter()
            .map(|change| (change.writer.as_str(), change.response.as_str()))
            .collect();
        let expected = ["OK", "MOVED", "OK"].map(|response| [("one", response), ("two", response)]);
        assert_eq!(changes, expected.concat());
    }

    #[test]
    fn a_new_run_keeps_only_the_acknowledged_elements() {
        let ledger = Arc::new(Ledger::default());
        let writer = ledger.add_writer(View::RedisPy, "one");
        writer.acknowledge(1, 9, at(1));
        ledger.begin();
        assert_eq!(ledger.acknowledged()[&View::RedisPy], []);
        assert_eq!(ledger.counts(), Counts::default());
        assert_eq!(ledger.written().len(), 1);
    }
}
