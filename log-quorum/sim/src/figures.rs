//! Results of seeds as numbers that can be added up.
//! `ops/testing/evidence` reads them as JSON, so their names must match. A seed that broke a rule is distinguished from one
//! that didn't finish because this machine was too slow or ran out of memory.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use serde::{Deserialize, Serialize};

use crate::chaos::Fault;

/// Exit code of a process that exceeded its time limit.
pub const EXIT_TIMED_OUT: i32 = 3;

/// Signal that ends a process when the machine is out of memory.
const SIGNAL_KILLED: i32 = 9;

/// Results of one seed or of many.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// Number of seeds.
    pub seeds: u64,
    /// Seeds that broke a rule.
    pub failed: Vec<u64>,
    /// Seeds that timed out or were killed, so their result is unknown.
    pub unfinished: Vec<u64>,
    /// Number of violations of a rule.
    pub violations: u64,
    /// Number of acknowledged records.
    pub acknowledged: u64,
    /// Acknowledged records that were checked on every voter at the end. The others were trimmed.
    pub looked_for: u64,
    /// Trimmed records that were compared with what a reader had received.
    pub read_before: u64,
    /// Number of granted epochs.
    pub epochs: u64,
    /// Number of renewals answered with `Ok`.
    pub renewals: u64,
    /// Number of simulated disk errors.
    pub io_errors: u64,
    /// Number of injected faults by kind.
    #[serde(rename = "harms")]
    pub faults: BTreeMap<Fault, u64>,
}

impl Figures {
    /// Creates the results of a seed that ran in a process of its own, from its exit status and its output.
    pub fn of_process(seed: u64, ended: ExitStatus, said: &str) -> Self {
        let nothing = Self {
            seeds: 1,
            ..Self::default()
        };
        if ended.code() == Some(EXIT_TIMED_OUT) || ended.signal() == Some(SIGNAL_KILLED) {
            return Self {
                unfinished: vec![seed],
                ..nothing
            };
        }
        let last = said.lines().next_back();
        let figures: Option<Self> = last.and_then(|line| serde_json::from_str(line).ok());
        // The process may have crashed after it had reported success.
        let is_sound = ended.success() && figures.is_some();
        let mut figures = figures.unwrap_or(nothing);
        if !is_sound {
            figures.failed = vec![seed];
        }
        figures
    }

    /// Whether all seeds finished without breaking a rule.
    pub fn all_hold(&self) -> bool {
        self.failed.is_empty() && self.unfinished.is_empty()
    }

    /// Adds the results of other seeds.
    pub fn add(&mut self, other: Self) {
        let Self {
            seeds,
            failed,
            unfinished,
            violations,
            acknowledged,
            looked_for,
            read_before,
            epochs,
            renewals,
            io_errors,
            faults,
        } = other;
        self.seeds += seeds;
        self.failed.extend(failed);
        self.failed.sort_unstable();
        self.unfinished.extend(unfinished);
        self.unfinished.sort_unstable();
        self.violations += violations;
        self.acknowledged += acknowledged;
        self.looked_for += looked_for;
        self.read_before += read_before;
        self.epochs += epochs;
        self.renewals += renewals;
        self.io_errors += io_errors;
        for (fault, times) in faults {
            *self.faults.entry(fault).or_default() += times;
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} seeds, {} failed {:?}, {} unfinished {:?}; {} acknowledged records, {} checked on every voter, \
             {} compared with earlier reads; {} violations; {} faults {:?}",
            self.seeds,
            self.failed.len(),
            self.failed,
            self.unfinished.len(),
            self.unfinished,
            self.acknowledged,
            self.looked_for,
            self.read_before,
            self.violations,
            self.faults.values().sum::<u64>(),
            self.faults
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crashed_seed_has_failed_and_a_timed_out_one_is_unfinished_whatever_it_printed() {
        let fine = Figures {
            seeds: 1,
            acknowledged: 9,
            ..Figures::default()
        };
        let fine = format!("{}\n", serde_json::to_string(&fine).unwrap());
        let (holds, failed, unfinished) = ((vec![], vec![]), (vec![7], vec![]), (vec![], vec![7]));
        // Raw wait status: the exit code is in the second byte, a signal in the first.
        for (ended, said, expected, acknowledged) in [
            (0, fine.as_str(), &holds, 9),
            (0, "", &failed, 0),
            (1 << 8, "", &failed, 0),
            (101 << 8, fine.as_str(), &failed, 9),
            (6, fine.as_str(), &failed, 9),
            (SIGNAL_KILLED, "", &unfinished, 0),
            (EXIT_TIMED_OUT << 8, fine.as_str(), &unfinished, 0),
        ] {
            let figures = Figures::of_process(7, ExitStatus::from_raw(ended), said);
            assert_eq!((figures.seeds, figures.acknowledged), (1, acknowledged), "{ended}");
            assert_eq!(&(figures.failed, figures.unfinished), expected, "{ended}");
        }
    }
}
