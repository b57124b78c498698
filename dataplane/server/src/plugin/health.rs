//! Faults of a plugin, and its quarantine.
//!
//! After more than [`FAULTS_MAX`] faults within [`FAULT_WINDOW`], the plugin doesn't run for a while. This time doubles
//! with each further quarantine. The memory for faults is limited. The clock is an argument.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_plugin_abi::Fault;
use tenure_types::BootTime;

/// Number of faults within [`FAULT_WINDOW`] that cause no quarantine.
const FAULTS_MAX: usize = 10;
/// Time within which faults are counted.
const FAULT_WINDOW: Duration = Duration::from_secs(60);
/// Length of the first quarantine.
const QUARANTINE_MIN: Duration = Duration::from_secs(60);
/// Maximum length of a quarantine.
const QUARANTINE_MAX: Duration = Duration::from_secs(60 * 60);

/// Faults of a plugin, and its quarantine.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// End of the quarantine, in nanoseconds since boot. Read without a lock by each call.
    until_nanos: AtomicU64,
    record: Mutex<Record>,
}

#[derive(Debug, Default)]
struct Record {
    /// Times of the latest faults, the oldest first.
    faults: VecDeque<BootTime>,
    /// Latest quarantine.
    newest: Option<Quarantine>,
}

#[derive(Debug, Clone)]
struct Quarantine {
    until: BootTime,
    length: Duration,
    /// Fault that caused it.
    fault: Fault,
}

impl Health {
    /// Returns the rest of the quarantine, and its cause. `None` if the plugin may run.
    #[inline]
    pub(super) fn quarantine(&self, now: BootTime) -> Option<(Duration, Fault)> {
        if now.as_nanos() >= self.until_nanos.load(Ordering::Relaxed) {
            return None;
        }
        let record = self.record();
        let newest = record.newest.as_ref()?;
        Some((newest.until.elapsed_since(now), newest.fault.clone()))
    }

    /// Describes the quarantine. The text doesn't change until it ends.
    pub(super) fn description(&self, now: BootTime) -> Option<String> {
        let (_, fault) = self.quarantine(now)?;
        let length = self.record().newest.as_ref()?.length.as_secs();
        let (faults, within) = (FAULTS_MAX, FAULT_WINDOW.as_secs());
        Some(format!(
            "it failed more than {faults} times within {within} s and does not run for {length} s; the last fault: {fault}"
        ))
    }

    /// Records a fault. Returns the length of the quarantine if one begins.
    pub(super) fn note(&self, now: BootTime, fault: &Fault) -> Option<Duration> {
        if fault.is_want_of_room() {
            return None;
        }
        let mut record = self.record();
        record.faults.push_back(now);
        let is_old = |at: &BootTime| now.elapsed_since(*at) > FAULT_WINDOW;
        while record.faults.front().is_some_and(is_old) {
            record.faults.pop_front();
        }
        if record.faults.len() <= FAULTS_MAX {
            return None;
        }
        record.faults.clear();
        let length = record.newest.as_ref().map_or(QUARANTINE_MIN, |newest| newest.next(now));
        let until = now.saturating_add(length);
        let mut fault = fault.clone();
        if let Fault::Panic { text } = &mut fault {
            // The text of a panic can contain data, which other clients and viewers must not read.
            "tenure plugin logs shows where".clone_into(text);
        }
        record.newest = Some(Quarantine { until, length, fault });
        self.until_nanos.store(until.as_nanos(), Ordering::Relaxed);
        Some(length)
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        // No change of the record can panic half-way.
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Quarantine {
    /// Returns the length of the next quarantine: twice as long, unless the plugin ran well for longer than it was
    /// quarantined.
    fn next(&self, now: BootTime) -> Duration {
        if now.elapsed_since(self.until) > self.length.max(FAULT_WINDOW) {
            QUARANTINE_MIN
        } else {
            (self.length * 2).min(QUARANTINE_MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULT: Fault = Fault::StackOverflow;

    fn at(seconds: u64) -> BootTime {
        BootTime::from_nanos(seconds * 1_000_000_000)
    }

    fn cause_quarantine(health: &Health, seconds: u64) -> Option<Duration> {
        let noted = (0..=FAULTS_MAX).map(|_| health.note(at(seconds), &FAULT));
        noted.last().flatten()
    }

    #[test]
    fn a_low_rate_of_faults_causes_no_quarantine() {
        let health = Health::default();
        for number in 0..100 {
            assert_eq!(health.note(at(number * 7), &FAULT), None);
            assert_eq!(health.quarantine(at(number * 7)), None);
        }
        assert!(health.record().faults.len() <= FAULTS_MAX);
    }

    #[test]
    fn a_high_rate_of_faults_causes_a_quarantine_that_ends() {
        let health = Health::default();
        for number in 0..10 {
            assert_eq!(health.note(at(number), &FAULT), None);
        }
        assert_eq!(health.note(at(10), &FAULT), Some(QUARANTINE_MIN));
        assert_eq!(health.quarantine(at(30)), Some((Duration::from_secs(40), FAULT)));
        let description = health.description(at(69)).unwrap();
        assert!(
            description.ends_with("the last fault: used up its stack"),
            "{description}"
        );
        assert_eq!((health.quarantine(at(70)), health.description(at(70))), (None, None));
    }

    #[test]
    fn a_quarantine_does_not_repeat_the_text_of_a_panic() {
        let (health, text) = (Health::default(), "secret".to_owned());
        for _ in 0..=FAULTS_MAX {
            health.note(at(1), &Fault::Panic { text: text.clone() });
        }
        assert!(!health.description(at(2)).unwrap().contains(&text));
    }

    #[test]
    fn quarantines_double_until_the_plugin_has_run_well() {
        let health = Health::default();
        let (mut now, mut lengths) = (0, Vec::new());
        for _ in 0..9 {
            let length = cause_quarantine(&health, now).unwrap().as_secs();
            lengths.push(length);
            now += length + 1;
        }
        assert_eq!(lengths, [60, 120, 240, 480, 960, 1920, 3600, 3600, 3600]);
        assert_eq!(cause_quarantine(&health, now + 4000), Some(QUARANTINE_MIN));
    }

    #[test]
    fn missing_capacity_does_not_count_as_a_fault() {
        let health = Health::default();
        for _ in 0..100 {
            assert_eq!(health.note(at(1), &Fault::NoRoom), None);
            assert_eq!(health.note(at(1), &Fault::NoShare { instances_max: 1 }), None);
        }
        assert_eq!(health.quarantine(at(1)), None);
    }
}
