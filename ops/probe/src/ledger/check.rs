//! Check of a ledger against the data of a cluster. Writers may go on meanwhile.

use std::fmt;
use std::ops::Range;

use anyhow::Result;

use super::{Ledger, Mode, Outcome, Series, value};
use crate::moment::Moment;

/// Difference between the ledger and the data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Kind of the difference.
    pub fault: Fault,
    key: String,
    value: String,
}

/// Broken promise about a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Acknowledged, and missing.
    Lost,
    /// Sent once, and there more than once.
    Repeated,
    /// Refused, and there.
    Refused,
    /// There, but not sent to this key until the time of the data.
    Unsent,
}

impl Ledger {
    /// Reads every key that was written, and compares it with the outcomes of its writes. Fails only if `read` does.
    pub async fn check(&self, read: impl AsyncFnMut(&str) -> Result<Option<String>>) -> Result<Vec<Finding>> {
        self.check_at(Moment::now()..Moment::from_nanos(u64::MAX), read).await
    }

    /// Checks data from some time within a range: they must have all writes that were acknowledged until its start, and none that
    /// was sent from its end on.
    pub async fn check_at(
        &self,
        time: Range<Moment>,
        mut read: impl AsyncFnMut(&str) -> Result<Option<String>>,
    ) -> Result<Vec<Finding>> {
        let firsts = |series: &Series| (0..series.writes.len()).step_by(series.writes_per_key());
        let firsts = Vec::from_iter(self.state().writers.iter().map(firsts));
        let mut findings = Vec::new();
        for (writer, firsts) in firsts.into_iter().enumerate() {
            for first in firsts {
                let key = self.state().writers[writer].key(first);
                let found = read(&key).await?.unwrap_or_default();
                findings.extend(self.state().writers[writer].compare(first, &found, &time));
            }
        }
        Ok(findings)
    }
}

impl Series {
    /// Compares the string of a key with its writes, which start at the number `first`.
    fn compare(&self, first: usize, found: &str, time: &Range<Moment>) -> Vec<Finding> {
        let mut unexplained = Vec::from_iter(found.split_inclusive(','));
        let mut faults = Vec::new();
        for (number, (sent, outcome)) in (first..).zip(&self.writes[first..]).take(self.writes_per_key()) {
            let (value, before) = (value(number), unexplained.len());
            unexplained.retain(|found| *found != value);
            let fault = match (before - unexplained.len(), outcome) {
                (0, Outcome::Acknowledged(at)) if *at <= time.start => Fault::Lost,
                (1.., Outcome::Refused) => Fault::Refused,
                (1.., _) if *sent >= time.end => Fault::Unsent,
                (2.., _) => Fault::Repeated,
                _ => continue,
            };
            faults.push((fault, value));
        }
        faults.extend(unexplained.into_iter().map(|value| (Fault::Unsent, value.to_owned())));
        faults.retain(|(fault, _)| self.mode != Mode::RetriedAppend || *fault == Fault::Lost);
        let finding = |(fault, value)| {
            let key = self.key(first);
            Finding { fault, key, value }
        };
        faults.into_iter().map(finding).collect()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {:?} in {:?}", self.fault, self.value, self.key)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn at(nanos: u64) -> Moment {
        Moment::from_nanos(nanos)
    }

    /// Checks a string with these numbers against three writes. 0 was sent at 10 and acknowledged at 20, 1 was refused, and 2 has no reply.
    async fn faults(mode: Mode, numbers: &[usize], time: Range<u64>) -> Vec<Fault> {
        let ledger = Ledger::default();
        let writer = ledger.writer("one", mode);
        writer.begin(at(10)).acknowledge(at(20));
        writer.begin(at(30)).refuse();
        writer.begin(at(40));
        let found = String::from_iter(numbers.iter().copied().map(value));
        let findings = ledger.check_at(at(time.start)..at(time.end), async |_| Ok(Some(found.clone())));
        findings.await.unwrap().iter().map(|finding| finding.fault).collect()
    }

    #[tokio::test]
    async fn each_kind_of_fault_is_found_and_an_unknown_write_may_be_there_or_not() {
        let cases: [(&[usize], &[Fault]); 7] = [
            (&[0], &[]),
            (&[0, 2], &[]),
            (&[2], &[Fault::Lost]),
            (&[0, 0], &[Fault::Repeated]),
            (&[0, 2, 2], &[Fault::Repeated]),
            (&[0, 1], &[Fault::Refused]),
            (&[0, 3], &[Fault::Unsent]),
        ];
        for (numbers, expected) in cases {
            assert_eq!(faults(Mode::Append, numbers, 50..50).await, expected, "{numbers:?}");
        }
    }

    #[tokio::test]
    async fn a_client_that_retries_may_repeat_a_write_but_not_lose_it() {
        assert_eq!(faults(Mode::RetriedAppend, &[2, 2, 3], 50..50).await, [Fault::Lost]);
    }

    #[tokio::test]
    async fn earlier_data_have_the_writes_acknowledged_before_and_none_sent_after() {
        assert_eq!(faults(Mode::Append, &[], 20..21).await, [Fault::Lost]);
        assert_eq!(faults(Mode::Append, &[], 19..21).await, []);
        assert_eq!(faults(Mode::Append, &[0], 9..11).await, []);
        assert_eq!(faults(Mode::Append, &[0], 9..10).await, [Fault::Unsent]);
    }

    #[tokio::test]
    async fn a_missing_acknowledged_write_is_reported_once_in_any_key_of_any_writer() {
        let (ledger, mut data) = (Ledger::default(), BTreeMap::<String, String>::new());
        for (name, mode) in [("set", Mode::Set), ("append", Mode::Append)] {
            let writer = ledger.writer(name, mode);
            for number in 0..=100 {
                let write = writer.begin(at(1));
                if ![2, 100].contains(&number) {
                    *data.entry(write.request[1].clone()).or_default() += &write.request[2];
                }
                write.acknowledge(at(2));
            }
        }
        ledger.writer("idle", Mode::Append);
        let findings = ledger.check(async |key| Ok(data.get(key).cloned())).await.unwrap();
        let expected = [
            r#"Lost: "00000002," in "set 2""#,
            r#"Lost: "00000100," in "set 100""#,
            r#"Lost: "00000002," in "append 0""#,
            r#"Lost: "00000100," in "append 1""#,
        ];
        assert_eq!(Vec::from_iter(findings.iter().map(Finding::to_string)), expected);
    }
}
