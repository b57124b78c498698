//! Longest pause between acknowledged writes, from which all failover times are computed.

use std::time::Duration;

use crate::moment::Moment;

/// Time between two consecutive acknowledged writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pause {
    begin: Moment,
    end: Moment,
}

impl Pause {
    /// Returns the longest pause that ended after the fault. Returns `None` if no write was acknowledged before the
    /// fault, or none after it.
    pub fn longest(mut acknowledged: Vec<Moment>, fault: Moment) -> Option<Self> {
        // Clients record their writes concurrently, so the order may differ.
        acknowledged.sort_unstable();
        let pauses = acknowledged.windows(2).map(|two| Self {
            begin: two[0],
            end: two[1],
        });
        pauses
            .filter(|pause| pause.end > fault)
            .max_by_key(|pause| pause.end.since(pause.begin))
    }

    /// Returns the time between the two writes.
    pub fn length(self) -> Duration {
        self.end.since(self.begin)
    }

    /// Returns the time from the fault to the end of the pause. A reply that was in flight at the time of the fault does not end it.
    pub fn length_after(self, fault: Moment) -> Duration {
        self.end.since(fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn longest(acknowledged: &[u64], fault: u64) -> Option<(u64, u64)> {
        let acknowledged = acknowledged.iter().copied().map(Moment::from_nanos).collect();
        let fault = Moment::from_nanos(fault);
        let pause = Pause::longest(acknowledged, fault)?;
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap();
        Some((nanos(pause.length_after(fault)), nanos(pause.length())))
    }

    #[test]
    fn the_longest_pause_after_a_fault_is_found_in_any_order() {
        assert_eq!(longest(&[1, 2, 50, 51, 52], 3), Some((47, 48)));
        assert_eq!(longest(&[52, 1, 51, 50, 2], 3), Some((47, 48)));
    }

    #[test]
    fn a_reply_in_flight_at_the_time_of_the_fault_does_not_end_the_pause() {
        assert_eq!(longest(&[1, 2, 4, 50, 51], 3), Some((47, 46)));
    }

    #[test]
    fn pauses_before_the_fault_are_ignored() {
        assert_eq!(longest(&[1, 100, 101, 105], 102), Some((3, 4)));
    }

    #[test]
    fn without_writes_on_both_sides_there_is_no_pause() {
        assert_eq!(longest(&[1, 2], 3), None);
        assert_eq!(longest(&[4], 3), None);
        assert_eq!(longest(&[], 3), None);
    }
}
