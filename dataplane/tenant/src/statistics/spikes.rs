//! Latency spikes, as LATENCY shows them: events that took at least as long as a threshold.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tenure_types::WallTime;

/// Maximum number of samples of an event, as in Redis. There is at most one per second.
const SAMPLES_MAX: usize = 160;

/// Latest latency spikes of each event.
#[derive(Debug)]
pub(crate) struct Spikes {
    /// Minimum duration of a spike. `None`: none are recorded.
    pub(crate) threshold: Option<Duration>,
    events: BTreeMap<&'static str, VecDeque<Spike>>,
}

/// Longest duration of an event within one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Spike {
    pub(crate) at_seconds: u64,
    pub(crate) took: Duration,
}

impl Default for Spikes {
    fn default() -> Self {
        Self {
            threshold: Some(Duration::from_millis(100)),
            events: BTreeMap::new(),
        }
    }
}

impl Spikes {
    /// Records an event that ends now, if it is a spike. Only then is `now` called.
    pub(crate) fn note(&mut self, event: &'static str, took: Duration, now: impl FnOnce() -> WallTime) {
        if self.threshold.is_none_or(|threshold| took < threshold) {
            return;
        }
        let at_seconds = now().as_unix_millis() / 1000;
        let samples = self.events.entry(event).or_default();
        match samples.back_mut() {
            Some(newest) if newest.at_seconds == at_seconds => newest.took = newest.took.max(took),
            _ => samples.push_back(Spike { at_seconds, took }),
        }
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
    }

    /// Returns the spikes of each event, the oldest first.
    pub(crate) fn events(&self) -> &BTreeMap<&'static str, VecDeque<Spike>> {
        &self.events
    }

    /// Removes the spikes of an event. Returns whether there were any.
    pub(crate) fn forget(&mut self, event: &str) -> bool {
        self.events.remove(event).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_has_its_longest_spike() {
        let mut spikes = Spikes::default();
        let mut note = |second: u64, millis| {
            let now = || WallTime::from_unix_millis(second * 1000 + 7);
            spikes.note("command", Duration::from_millis(millis), now);
        };
        for (second, millis) in [(1, 99), (2, 100), (2, 300), (2, 200), (3, 150)] {
            note(second, millis);
        }
        let expected = [(2, 300), (3, 150)].map(|(at_seconds, millis)| Spike {
            at_seconds,
            took: Duration::from_millis(millis),
        });
        assert_eq!(spikes.events()["command"], expected);
        for second in 10..1000 {
            let now = || WallTime::from_unix_millis(second * 1000);
            spikes.note("command", Duration::from_secs(1), now);
        }
        assert_eq!(spikes.events()["command"].len(), SAMPLES_MAX);
        assert!(spikes.forget("command") && !spikes.forget("command"));
    }
}
