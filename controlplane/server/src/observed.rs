//! Newest known state of the log, and the age of states.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_control_model::{SavedPoint, StreamSeen};
use tenure_log::{LogMember, LogStatus};
use tenure_types::{NodeId, StreamId, WallTime};

/// Newest known state of the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed {
    /// Streams whose leader answered within the last 5 seconds.
    pub streams: BTreeMap<StreamId, StreamSeen>,
    /// State of the log groups. `None` while the log does not answer.
    pub log: Option<LogStatus>,
    /// Newest known list of log nodes. Retained while the log does not answer.
    pub log_members: Vec<LogMember>,
    /// Highest number that a log node has had as a member. Retained, too.
    pub newest_log_member: Option<NodeId>,
    /// Streams with records that their newest snapshots lack.
    pub unsaved: BTreeMap<StreamId, Unsaved>,
}

/// State of a stream with records that are in no snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unsaved {
    /// Newest snapshot. `None` if there is none.
    pub newest: Option<SavedPoint>,
    /// Time at which this process first saw records without a snapshot.
    pub since: WallTime,
}

/// Returns the time since `at`, or zero if that is in the future.
pub(crate) fn since(at: WallTime, now: WallTime) -> Duration {
    Duration::from_millis(now.as_unix_millis().saturating_sub(at.as_unix_millis()))
}

/// Whether `at` is at most `within` ago. More than a second in the future is not: the clock was set back since then.
pub(crate) fn is_recent(at: WallTime, now: WallTime, within: Duration) -> bool {
    const CLOCK_STEP: Duration = Duration::from_secs(1);
    since(at, now) <= within && since(now, at) <= CLOCK_STEP
}

/// Returns the time that is `duration` after `at`.
pub(crate) fn after(at: WallTime, duration: Duration) -> WallTime {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    WallTime::from_unix_millis(at.as_unix_millis().saturating_add(millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_long_ago_or_in_the_future_is_not_recent() {
        let at = |millis: u64| WallTime::from_unix_millis(1_000_000 + millis);
        let within = Duration::from_secs(3);
        let cases = [
            (0, 0, true),
            (0, 3000, true),
            (0, 3001, false),
            (1000, 0, true),
            (1001, 0, false),
        ];
        for (seen, now, holds) in cases {
            assert_eq!(is_recent(at(seen), at(now), within), holds, "seen at {seen}, now {now}");
        }
    }
}
