//! Tracking of the keys whose commands take the most time or traffic, for HOTKEYS.
//! Guarantees that its memory is bounded, that no name is counted more than its commands have cost, and that no name is lost which has
//! more than a 512th of the whole cost.
//!
//! The algorithm is weighted Space-Saving, with the lighter half of the table dropped at once: Anderson et al., "A High-Performance
//! Algorithm for Identifying Frequent Items in Data Streams", 2017.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tenure_engine::{Random, key_slot};
use tenure_types::{BootTime, WallTime};

use super::{Execution, request_bytes};

/// Maximum number of keys in the table of one metric.
const KEYS_MAX: usize = 1024;

/// Maximum length of a name, in bytes. Longer keys count as their beginning.
const KEY_BYTES_MAX: usize = 512;

/// Options of HOTKEYS START.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HotKeysOptions {
    /// Whether keys are ranked by the execution time of their commands.
    pub(crate) by_time: bool,
    /// Whether keys are ranked by the size of their requests and replies.
    pub(crate) by_bytes: bool,
    /// Number of keys in a ranking.
    pub(crate) count: usize,
    /// Time after which the tracking stops by itself. `None`: it doesn't.
    pub(crate) duration: Option<Duration>,
    /// One of this many commands is counted for its keys, chosen at random.
    pub(crate) sample_ratio: usize,
    /// Slots whose keys are counted. Empty: all.
    pub(crate) slots: BTreeSet<u16>,
}

/// Tracking that is running or has stopped.
#[derive(Debug)]
pub(crate) struct HotKeys {
    pub(crate) options: HotKeysOptions,
    pub(crate) started_at: WallTime,
    since: BootTime,
    until: Option<BootTime>,
    random: Random,
    /// Cost of all commands.
    pub(crate) all: Cost,
    /// Cost of the commands with a key in the selected slots.
    pub(crate) selected: Cost,
    /// Cost of those among them that were sampled.
    pub(crate) sampled: Cost,
    by_nanos: Heaviest,
    by_bytes: Heaviest,
}

/// Cost of commands.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cost {
    /// Execution time, in nanoseconds.
    pub(crate) nanos: u64,
    /// Size of requests and replies, in bytes.
    pub(crate) bytes: u64,
}

impl HotKeys {
    pub(crate) fn start(options: HotKeysOptions, now: BootTime, wall: WallTime) -> Self {
        Self {
            started_at: wall,
            since: now,
            until: options.duration.map(|duration| now.saturating_add(duration)),
            options,
            random: Random::new(wall.as_unix_millis()),
            all: Cost::default(),
            selected: Cost::default(),
            sampled: Cost::default(),
            by_nanos: Heaviest::default(),
            by_bytes: Heaviest::default(),
        }
    }

    pub(crate) fn is_active(&self, now: BootTime) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    /// Stops the tracking. Returns whether it was running.
    pub(crate) fn stop(&mut self, now: BootTime) -> bool {
        let was_active = self.is_active(now);
        if was_active {
            self.until = Some(now);
        }
        was_active
    }

    /// Time for which commands were tracked.
    pub(crate) fn elapsed(&self, now: BootTime) -> Duration {
        self.until.map_or(now, |until| until.min(now)).elapsed_since(self.since)
    }

    /// Returns the keys with the most execution time, in microseconds.
    pub(crate) fn by_micros(&self) -> Vec<(&[u8], u64)> {
        let top = self.by_nanos.top(self.options.count).into_iter();
        top.map(|(key, nanos)| (key, nanos / 1000)).collect()
    }

    /// Returns the keys with the most traffic, in bytes.
    pub(crate) fn by_bytes(&self) -> Vec<(&[u8], u64)> {
        self.by_bytes.top(self.options.count)
    }

    /// Counts a command. Its keys get equal shares of its cost, as in Redis.
    pub(super) fn record(&mut self, execution: &Execution<'_>) {
        let cost = Cost {
            nanos: u64::try_from(execution.took.as_nanos()).unwrap_or(u64::MAX),
            bytes: (request_bytes(execution.args) + execution.reply_bytes) as u64,
        };
        self.all.add(cost);
        let mut keys = Vec::new();
        execution.spec.visit_keys(execution.args, |at, key_spec| {
            keys.extend(execution.args.get(at).filter(|_| !key_spec.flags.contains(&"not_key")));
        });
        let shares = keys.len() as u64;
        let slots = &self.options.slots;
        keys.retain(|key| slots.is_empty() || slots.contains(&key_slot(key).get()));
        if keys.is_empty() {
            return;
        }
        self.selected.add(cost);
        if self.random.below(self.options.sample_ratio) > 0 {
            return;
        }
        self.sampled.add(cost);
        for key in keys {
            let key = key.get(..KEY_BYTES_MAX).unwrap_or(key);
            if self.options.by_time {
                self.by_nanos.add(key, cost.nanos / shares);
            }
            if self.options.by_bytes {
                self.by_bytes.add(key, cost.bytes / shares);
            }
        }
    }
}

impl Cost {
    fn add(&mut self, other: Self) {
        self.nanos = self.nanos.saturating_add(other.nanos);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// Table of the keys with the largest sums of weights.
#[derive(Debug, Default)]
struct Heaviest {
    /// With the random hasher of the standard library, because clients choose the keys.
    keys: HashMap<Box<[u8]>, Weight>,
    /// Largest weight that a key outside of the table may have.
    dropped_max: u64,
}

#[derive(Debug, Clone, Copy)]
struct Weight {
    /// Sum since the key has entered the table.
    counted: u64,
    /// Largest sum that it may have had before.
    missed_max: u64,
}

impl Heaviest {
    fn add(&mut self, key: &[u8], counted: u64) {
        if let Some(weight) = self.keys.get_mut(key) {
            weight.counted = weight.counted.saturating_add(counted);
            return;
        }
        if self.keys.len() == KEYS_MAX {
            let upper_bound = |weight: &Weight| weight.counted.saturating_add(weight.missed_max);
            let mut bounds: Vec<_> = self.keys.values().map(upper_bound).collect();
            let median = *bounds.select_nth_unstable(KEYS_MAX / 2).1;
            self.keys.retain(|_, weight| upper_bound(weight) > median);
            self.dropped_max = median;
        }
        let missed_max = self.dropped_max;
        self.keys.insert(key.into(), Weight { counted, missed_max });
    }

    /// Returns the heaviest keys, in descending order.
    fn top(&self, count: usize) -> Vec<(&[u8], u64)> {
        let mut all: Vec<_> = self.keys.iter().map(|(key, weight)| (&**key, weight.counted)).collect();
        all.sort_unstable_by_key(|(key, counted)| (Reverse(*counted), *key));
        all.truncate(count);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hot_key_is_found_among_any_number_of_others_even_if_it_comes_late() {
        let mut heaviest = Heaviest::default();
        for number in 0..200_000_u32 {
            // The first keys take half of the table. They and some later ones are heavier than many accesses of the hot one.
            let weight = match number {
                ..511 => 100,
                _ if number % 400 == 0 => 50,
                _ => 1,
            };
            heaviest.add(&number.to_le_bytes(), weight);
            if number >= 100_000 && number % 50 == 0 {
                heaviest.add(b"hot", 1);
            }
            assert!(heaviest.keys.len() <= KEYS_MAX);
        }
        let [(key, counted)] = heaviest.top(1)[..] else {
            panic!("the table is empty");
        };
        assert_eq!(key, b"hot");
        assert!((1400..=2000).contains(&counted), "{counted}");
    }
}
