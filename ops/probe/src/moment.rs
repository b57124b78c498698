//! Timestamps of CLOCK_MONOTONIC, which is the same for all processes of this machine.
//! `std::time::Instant` uses the same clock but does not expose its value. Python does, in the client with redis-py.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Timestamp in nanoseconds since the machine was booted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

impl Moment {
    /// Reads the clock.
    pub fn now() -> Self {
        let now = clock_gettime(ClockId::Monotonic);
        // CLOCK_MONOTONIC is never negative.
        let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
        let nanos = u64::try_from(now.tv_nsec).unwrap_or_default();
        Self(seconds * 1_000_000_000 + nanos)
    }

    /// Takes a reading of another process.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_monotonic() {
        let before = Moment::now();
        let later = Moment::from_nanos(before.0 + 5);
        assert!(Moment::now() >= before);
        assert_eq!(later.since(before), Duration::from_nanos(5));
        assert_eq!(before.since(later), Duration::ZERO);
    }
}
