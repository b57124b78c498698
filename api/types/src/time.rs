//! Timestamps, and the trait that provides them.
//! Guarantees that boot time, which orders events on one machine, and wall time, which labels data, cannot be mixed up.
//! Never reads a clock itself: callers pass a [`Clock`].

use std::fmt;
use std::time::Duration;

/// Reading of a machine's `CLOCK_BOOTTIME`, in nanoseconds since boot.
///
/// Leases rely on this clock because it keeps running while the machine is suspended; `std::time::Instant` stops. Readings of two machines
/// cannot be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct BootTime(u64);

impl BootTime {
    /// Creates a reading from nanoseconds since boot.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since boot.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time `wait` later, or the maximum (584 years after boot).
    pub fn saturating_add(self, wait: Duration) -> Self {
        let wait = u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(wait))
    }

    /// Returns the time that has passed since `earlier`, or zero if `earlier` is in the future.
    pub fn elapsed_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Wall-clock time of one machine, in milliseconds since the Unix epoch.
///
/// Records carry it so that keys expire at the same time on every replica. It may jump, so it never measures a duration. An owner gives up
/// its lease when this clock and the boot clock disagree about the time that has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct WallTime(u64);

impl WallTime {
    /// Creates a time from milliseconds since the Unix epoch.
    pub const fn from_unix_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn as_unix_millis(self) -> u64 {
        self.0
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms since 1970", self.0)
    }
}

/// Source of the current time. The binary passes the machine's clocks, a test its own.
pub trait Clock: Send + Sync {
    /// Returns the boot time, for leases and ages. Never goes back.
    fn boot(&self) -> BootTime;

    /// Returns the wall time, for labelling data. May jump in either direction.
    fn wall(&self) -> WallTime;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_to_a_boot_time_saturates() {
        let cases = [
            (0, 5, 5),
            (7, 0, 7),
            (u64::MAX - 1, 5, u64::MAX),
            (u64::MAX, 1, u64::MAX),
        ];
        for (start, wait, end) in cases {
            let sum = BootTime::from_nanos(start).saturating_add(Duration::from_nanos(wait));
            assert_eq!(sum, BootTime::from_nanos(end), "{start} + {wait}");
        }
        assert_eq!(
            BootTime::from_nanos(1).saturating_add(Duration::MAX),
            BootTime::from_nanos(u64::MAX)
        );
    }

    #[test]
    fn no_time_has_passed_since_a_time_in_the_future() {
        let (early, late) = (BootTime::from_nanos(10), BootTime::from_nanos(25));
        assert_eq!(late.elapsed_since(early), Duration::from_nanos(15));
        assert_eq!(early.elapsed_since(late), Duration::ZERO);
    }
}
