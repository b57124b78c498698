//! Faults of a plugin, and its quarantine.
//!
//! After more than [`FAULTS_MAX`] faults within [`FAULT_WINDOW`], the plugin doesn't run for a while. This time doubles
//! with each further quarantine. The memory for faults is limited. The clock is an argument.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_plugin_abi::Fault;
use tenure_types::BootTime;

use super::plugin::bounded;

/// Number of faults within [`FAULT_WINDOW`] that cause no quarantine.
const FAULTS_MAX: usize = 10;
/// Time within which faults are counted.
const FAULT_WINDOW: Duration = Duration::from_secs(60);
/// Length of the first quarantine.
const QUARANTINE_MIN: Duration = Duration::from_secs(60);
/// Maximum length of a quarantine.
const QUARANTINE_MAX: Duration = Duration::from_secs(60 * 60);

/// Faults of a plugin, and its quarantine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Faults {
    /// Times of the latest faults, the oldest first.
    faults: VecDeque<BootTime>,
    /// Latest quarantine.
    newest: Option<Quarantine>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Quarantine {
    until: BootTime,
    length: Duration,
    /// Text of the fault that caused it.
    fault: String,
}

impl Faults {
    /// Limits the size of faults from a tenant.
    #[must_use]
    pub fn bounded(self) -> Self {
        let faults = self.faults.iter().take(FAULTS_MAX).copied().collect();
        let newest = self.newest.map(|newest| Quarantine {
            fault: bounded(&newest.fault),
            ..newest
        });
        Self { faults, newest }
    }

    /// Returns the end of the latest quarantine.
    pub(crate) fn quarantined_until(&self) -> Option<BootTime> {
        Some(self.newest.as_ref()?.until)
    }

    /// Returns the rest of the quarantine, and its cause. `None` if the plugin may run.
    pub(crate) fn quarantine(&self, now: BootTime) -> Option<(Duration, String)> {
        let newest = self.newest.as_ref().filter(|newest| now < newest.until)?;
        Some((newest.until.elapsed_since(now), newest.fault.clone()))
    }

    /// Describes the quarantine. The text doesn't change until it ends.
    pub fn description(&self, now: BootTime) -> Option<String> {
        let (_, fault) = self.quarantine(now)?;
        let length = self.newest.as_ref()?.length.as_secs();
        let (faults, within) = (FAULTS_MAX, FAULT_WINDOW.as_secs());
        Some(format!(
            "it failed more than {faults} times within {within} s and does not run for {length} s; the last fault: {fault}"
        ))
    }

    /// Records a fault. Returns the length of the quarantine if one begins.
    pub(crate) fn note(&mut self, now: BootTime, fault: &Fault) -> Option<Duration> {
        if fault.is_want_of_room() {
            return None;
        }
        self.faults.push_back(now);
        let is_old = |at: &BootTime| now.elapsed_since(*at) > FAULT_WINDOW;
        while self.faults.front().is_some_and(is_old) {
            self.faults.pop_front();
        }
        if self.faults.len() <= FAULTS_MAX {
            return None;
        }
        self.faults.clear();
        let length = self.newest.as_ref().map_or(QUARANTINE_MIN, |newest| newest.next(now));
        let until = now.saturating_add(length);
        let mut fault = fault.clone();
        if let Fault::Panic { text } = &mut fault {
            // The text of a panic can contain data, which other clients and viewers must not read.
            "tenure plugin logs shows where".clone_into(text);
        }
        let fault = fault.to_string();
        self.newest = Some(Quarantine { until, length, fault });
        Some(length)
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

    fn cause_quarantine(faults: &mut Faults, seconds: u64) -> Option<Duration> {
        let noted = (0..=FAULTS_MAX).map(|_| faults.note(at(seconds), &FAULT));
        noted.last().flatten()
    }

    #[test]
    fn a_low_rate_of_faults_causes_no_quarantine() {
        let mut faults = Faults::default();
        for number in 0..100 {
            assert_eq!(faults.note(at(number * 7), &FAULT), None);
            assert_eq!(faults.quarantine(at(number * 7)), None);
        }
        assert!(faults.faults.len() <= FAULTS_MAX);
    }

    #[test]
    fn a_high_rate_of_faults_causes_a_quarantine_that_ends() {
        let mut faults = Faults::default();
        for number in 0..10 {
            assert_eq!(faults.note(at(number), &FAULT), None);
        }
        assert_eq!(faults.note(at(10), &FAULT), Some(QUARANTINE_MIN));
        assert_eq!(
            faults.quarantine(at(30)),
            Some((Duration::from_secs(40), FAULT.to_string()))
        );
        let description = faults.description(at(69)).unwrap();
        assert!(
            description.ends_with("the last fault: used up its stack"),
            "{description}"
        );
        assert_eq!((faults.quarantine(at(70)), faults.description(at(70))), (None, None));
    }

    #[test]
    fn a_quarantine_does_not_repeat_the_text_of_a_panic() {
        let (mut faults, text) = (Faults::default(), "secret".to_owned());
        for _ in 0..=FAULTS_MAX {
            faults.note(at(1), &Fault::Panic { text: text.clone() });
        }
        assert!(!faults.description(at(2)).unwrap().contains(&text));
    }

    #[test]
    fn faults_from_a_tenant_are_limited_in_size() {
        let (until, length, fault) = (at(9), Duration::MAX, "é\n".repeat(9999));
        let (faults, newest) = (vec![at(1); 9999].into(), Some(Quarantine { until, length, fault }));
        let kept = Faults { faults, newest }.bounded();
        let text = kept.description(at(2)).unwrap();
        assert!(kept.faults.capacity() < 100 && text.len() < 2000 && !text.contains('\n'));
    }

    #[test]
    fn quarantines_double_until_the_plugin_has_run_well() {
        let mut faults = Faults::default();
        let (mut now, mut lengths) = (0, Vec::new());
        for _ in 0..9 {
            let length = cause_quarantine(&mut faults, now).unwrap().as_secs();
            lengths.push(length);
            now += length + 1;
        }
        assert_eq!(lengths, [60, 120, 240, 480, 960, 1920, 3600, 3600, 3600]);
        assert_eq!(cause_quarantine(&mut faults, now + 4000), Some(QUARANTINE_MIN));
    }

    #[test]
    fn missing_capacity_does_not_count_as_a_fault() {
        let mut faults = Faults::default();
        for _ in 0..100 {
            assert_eq!(faults.note(at(1), &Fault::NoRoom), None);
            assert_eq!(faults.note(at(1), &Fault::NoShare { instances_max: 1 }), None);
        }
        assert_eq!(faults.quarantine(at(1)), None);
    }
}
