//! Ledger: the usage that this node has counted, by process, stream and hour, and which of it the control plane has.
//! Holds totals and never differences, so a total can be sent any number of times and in any order, and counts once: each process is a
//! replica of a grow-only counter (Shapiro et al., "A comprehensive study of convergent and commutative replicated data types", 2011).
//! Reads no clock, file or network.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_tenant::messages::Amounts;
use tenure_types::{StreamId, WallTime};
use tenure_wire::control_v1::UsageTotal;
use tracing::error;

/// Time for which a stream without clients keeps its processor time to itself, in milliseconds. All streams use a little.
const IDLE_MILLIS: u64 = 60_000;

/// Number of past hours whose totals are kept after they were stored: more than a backup of the control plane lacks.
const HOURS_KEPT: u32 = 2;

/// Maximum number of totals: a week without the control plane for 600 replicas. The oldest are dropped.
const TOTALS_MAX: usize = 100_000;

/// Totals of this process, and those that earlier ones have left.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Entries by hour, stream and process.
    entries: BTreeMap<Key, Entry>,
    /// Entries that may differ from what the control plane has. A round looks at no others.
    unconfirmed: BTreeSet<Key>,
    /// Time of the last collection, in milliseconds since the Unix epoch.
    now_millis: u64,
}

type Key = (u32, u64, u64);

#[derive(Debug, Default)]
struct Entry {
    total: UsageTotal,
    /// Newest total that the control plane has confirmed.
    stored: UsageTotal,
    /// Time of that confirmation, or at which the entry began.
    stored_at_millis: u64,
}

impl Ledger {
    /// Creates a ledger with totals that the control plane may not have.
    pub(super) fn of(totals: Vec<UsageTotal>) -> Self {
        let mut ledger = Self::default();
        for total in totals {
            ledger.entries.entry(key(&total)).or_default().total = total;
        }
        ledger.unconfirm();
        ledger
    }

    /// Adds what a process has counted up to this time.
    pub(super) fn add(&mut self, process: u64, now: WallTime, collected: &[(StreamId, Amounts)]) {
        self.now_millis = now.as_unix_millis();
        let hour = u32::try_from(self.now_millis / 3_600_000).unwrap_or(u32::MAX);
        for (stream, amounts) in collected {
            let entry = self.entries.entry((hour, stream.to_bits(), process));
            let Entry { total, .. } = entry.or_insert_with(|| Entry {
                stored_at_millis: self.now_millis,
                ..Entry::default()
            });
            *total = UsageTotal {
                process,
                stream: stream.to_bits(),
                hour,
                processor_micros: total.processor_micros.saturating_add(micros(amounts.processor)),
                requests: total.requests.saturating_add(amounts.requests),
                input_bytes: total.input_bytes.saturating_add(amounts.input_bytes),
                output_bytes: total.output_bytes.saturating_add(amounts.output_bytes),
                log_bytes: total.log_bytes.saturating_add(amounts.log_bytes),
                memory_byte_hours: total.memory_byte_hours.saturating_add(amounts.memory_byte_hours),
            };
            self.unconfirmed.insert(key(total));
        }
        let oldest = hour.saturating_sub(HOURS_KEPT);
        let is_stored = |_: &Key, entry: &mut Entry| entry.total == entry.stored;
        self.entries.extract_if(..(oldest, 0, 0), is_stored).for_each(drop);
        let differs = |key: &Key| self.entries.get(key).is_some_and(|entry| entry.total != entry.stored);
        self.unconfirmed.retain(differs);
        while self.entries.len() > TOTALS_MAX {
            let dropped = self.entries.pop_first().map(|(_, entry)| entry.total);
            error!(
                ?dropped,
                "dropping usage that the control plane has not stored for too long"
            );
        }
    }

    /// Returns the totals to send, those that have waited longest first. `is_last`: whether none may wait any longer.
    pub(super) fn due(&self, is_last: bool) -> Vec<UsageTotal> {
        let is_due = |entry: &&Entry| {
            let Entry { total, stored, .. } = entry;
            let traffic = |total: &UsageTotal| (total.requests, total.input_bytes, total.output_bytes);
            let is_urgent = traffic(total) != traffic(stored)
                || total.processor_micros - stored.processor_micros >= micros(Duration::from_secs(1));
            total != stored && (is_last || is_urgent || self.now_millis.abs_diff(entry.stored_at_millis) >= IDLE_MILLIS)
        };
        let entries = self.unconfirmed.iter().filter_map(|key| self.entries.get(key));
        let mut due = Vec::from_iter(entries.filter(is_due));
        due.sort_by_key(|entry| entry.stored_at_millis);
        due.into_iter().map(|entry| entry.total).collect()
    }

    /// Notes that the control plane has stored these totals.
    pub(super) fn confirm(&mut self, totals: &[UsageTotal]) {
        for total in totals {
            if let Some(entry) = self.entries.get_mut(&key(total)) {
                (entry.stored, entry.stored_at_millis) = (*total, self.now_millis);
            }
        }
    }

    /// Makes all totals due again, for a control plane that may have been recovered from a backup.
    pub(super) fn unconfirm(&mut self) {
        for entry in self.entries.values_mut() {
            entry.stored = UsageTotal::default();
        }
        self.unconfirmed = self.entries.keys().copied().collect();
    }
}

fn key(total: &UsageTotal) -> Key {
    (total.hour, total.stream, total.process)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    fn add(ledger: &mut Ledger, second: u64, stream: u64, requests: u64) {
        let amounts = Amounts {
            processor: Duration::from_millis(1),
            requests,
            ..Amounts::default()
        };
        let now = WallTime::from_unix_millis(second * 1000);
        ledger.add(7, now, &[(StreamId::from_bits(stream), amounts)]);
    }

    /// Returns the hour, the stream and the requests of each total that is due.
    fn due(ledger: &Ledger) -> Vec<(u32, u64, u64)> {
        let totals = ledger.due(false).into_iter();
        totals.map(|total| (total.hour, total.stream, total.requests)).collect()
    }

    #[test]
    fn a_total_is_due_until_it_is_confirmed_and_each_hour_has_its_own() {
        let mut ledger = Ledger::default();
        add(&mut ledger, 1, 1, 5);
        let sent = ledger.due(false);
        add(&mut ledger, 2, 1, 3);
        ledger.confirm(&sent);
        add(&mut ledger, HOUR, 1, 4);
        assert_eq!(due(&ledger), [(0, 1, 8), (1, 1, 4)]);
        ledger.confirm(&ledger.due(false));
        assert_eq!(due(&ledger), []);
    }

    #[test]
    fn a_stream_without_clients_is_due_once_a_minute_and_at_the_end() {
        let mut ledger = Ledger::default();
        add(&mut ledger, 1, 1, 0);
        add(&mut ledger, 60, 1, 0);
        assert_eq!((due(&ledger).len(), ledger.due(true).len()), (0, 1));
        add(&mut ledger, 61, 1, 0);
        assert_eq!(due(&ledger), [(0, 1, 0)]);
    }

    #[test]
    fn the_total_that_has_waited_longest_comes_first() {
        let mut ledger = Ledger::default();
        add(&mut ledger, 1, 1, 1);
        add(&mut ledger, 2, 2, 1);
        add(&mut ledger, 3, 1, 1);
        ledger.confirm(&ledger.due(false)[..1]);
        add(&mut ledger, 4, 1, 1);
        assert_eq!(due(&ledger), [(0, 2, 1), (0, 1, 3)]);
    }

    #[test]
    fn confirmed_totals_can_be_sent_again_for_two_hours_and_others_are_kept() {
        let mut ledger = Ledger::default();
        add(&mut ledger, 0, 1, 1);
        add(&mut ledger, HOUR, 1, 2);
        ledger.confirm(&ledger.due(false));
        add(&mut ledger, 0, 2, 3);
        add(&mut ledger, 3 * HOUR, 1, 4);
        ledger.unconfirm();
        assert_eq!(due(&ledger), [(0, 2, 3), (1, 1, 2), (3, 1, 4)]);
    }

    #[test]
    fn totals_of_an_earlier_process_are_sent_as_they_were() {
        let left = UsageTotal {
            process: 6,
            stream: 1,
            requests: 9,
            ..UsageTotal::default()
        };
        let mut ledger = Ledger::of(vec![left]);
        add(&mut ledger, 1, 1, 1);
        let totals = ledger.due(false);
        assert_eq!((totals[0], totals[1].process, totals[1].requests), (left, 7, 1));
    }
}
