//! Clock for tests that is advanced manually.
//! Time passes only through [`ManualClock::advance`] and steps of the wall clock. Never reads the system clock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_types::{BootTime, Clock, WallTime};

/// Clock that stands still until it is advanced. Boot time and wall time advance together; wall time can also be changed alone.
#[derive(Debug)]
pub struct ManualClock {
    boot_nanos: AtomicU64,
    wall_ahead_millis: AtomicU64,
}

/// Wall time at boot, in November 2023.
const WALL_MILLIS_AT_BOOT: u64 = 1_700_000_000_000;

impl ManualClock {
    /// Creates a clock at boot time zero.
    pub const fn new() -> Self {
        Self {
            boot_nanos: AtomicU64::new(0),
            wall_ahead_millis: AtomicU64::new(0),
        }
    }

    /// Moves the wall clock forward, like a manual correction or a machine that didn't count its time asleep.
    pub fn step_wall(&self, by: Duration) {
        let by_millis = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.wall_ahead_millis.fetch_add(by_millis, Ordering::SeqCst);
    }

    /// Moves the wall clock back.
    pub fn step_wall_back(&self, by: Duration) {
        let by_millis = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.wall_ahead_millis.fetch_sub(by_millis, Ordering::SeqCst);
    }

    /// Advances both clocks.
    pub fn advance(&self, by: Duration) {
        // Atomic, because several threads may advance the clock at the same time.
        let moved = |nanos| Some(BootTime::from_nanos(nanos).saturating_add(by).as_nanos());
        let _ = self.boot_nanos.try_update(Ordering::SeqCst, Ordering::SeqCst, moved);
    }
}

impl Default for ManualClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for ManualClock {
    fn boot(&self) -> BootTime {
        BootTime::from_nanos(self.boot_nanos.load(Ordering::SeqCst))
    }

    fn wall(&self) -> WallTime {
        let since_boot_millis = self.boot().as_nanos() / 1_000_000;
        let ahead_millis = self.wall_ahead_millis.load(Ordering::SeqCst);
        WallTime::from_unix_millis(WALL_MILLIS_AT_BOOT + since_boot_millis + ahead_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_passes_only_when_advanced() {
        let clock = ManualClock::new();
        let (boot, wall) = (clock.boot(), clock.wall());
        assert_eq!((clock.boot(), clock.wall()), (boot, wall));
        clock.advance(Duration::from_millis(1500));
        assert_eq!(clock.boot().elapsed_since(boot), Duration::from_millis(1500));
        assert_eq!(clock.wall().as_unix_millis() - wall.as_unix_millis(), 1500);
        clock.step_wall(Duration::from_millis(7));
        assert_eq!(clock.boot().elapsed_since(boot), Duration::from_millis(1500));
        assert_eq!(clock.wall().as_unix_millis() - wall.as_unix_millis(), 1507);
    }
}
