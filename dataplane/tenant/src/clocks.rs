//! Clocks of a node: the time since boot, and a time of day that doesn't follow a jump at once.
//! Guarantees that every reader learns of a jump. In a jump the two clocks disagree about the elapsed time, so one of them was set or has
//! stopped. Leases from before the jump don't count. Data keeps the earlier time of day until the new one has lasted for [`HOLD`], so a
//! temporary error of the clock affects no expiry and no record time.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_ownership::AtomicTime;
use tenure_types::{BootTime, Clock, WallTime};
use tracing::warn;

use crate::messages::Jumps;

/// Maximum difference between two readings that doesn't count as a jump.
const JUMP_MAX_MILLIS: u64 = 100;

/// Minimum difference that is stored as the new offset, so that slow drift never adds up to a jump.
const DRIFT_MILLIS: u64 = 10;

/// Time until data follows a new time of day. A time server corrects a wrong step within minutes.
const HOLD: Duration = Duration::from_secs(600);

/// Clocks of a process, shared by its threads.
pub struct Clocks {
    clock: Arc<dyn Clock>,
    /// Time of day minus time since boot at the last reading, in milliseconds.
    offset_millis: AtomicI64,
    /// Correction that is added to the time of day after a jump, in milliseconds.
    correction_millis: AtomicI64,
    /// Time of the last jump.
    jumped_at: AtomicTime,
    /// Held while a jump is processed, so that only one thread does that.
    jumping: Mutex<()>,
}

/// Reading of both clocks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    /// Time since boot, for leases and ages.
    pub boot: BootTime,
    /// Time of day, for data.
    pub wall: WallTime,
    /// Time of the last jump, or `None` before the first one.
    pub(crate) jumped_at: Option<BootTime>,
}

impl Clocks {
    /// Creates the clocks, and reads them for the first time.
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let (_, _, offset_millis) = read_both(&*clock);
        Arc::new(Self {
            clock,
            offset_millis: AtomicI64::new(offset_millis),
            correction_millis: AtomicI64::new(0),
            jumped_at: AtomicTime::default(),
            jumping: Mutex::new(()),
        })
    }

    /// Creates the clocks of a process that a node has started.
    pub(crate) fn after(jumps: Jumps, clock: Arc<dyn Clock>) -> Arc<Self> {
        let clocks = Self::new(clock);
        clocks.offset_millis.store(jumps.offset_millis, Ordering::Release);
        (clocks.correction_millis).store(jumps.correction_millis, Ordering::Release);
        clocks.jumped_at.set(jumps.jumped_at);
        clocks
    }

    /// Returns the jumps so far.
    pub fn jumps(&self) -> Jumps {
        self.read();
        let _unchanged = self.jumping.lock().unwrap_or_else(PoisonError::into_inner);
        Jumps {
            offset_millis: self.offset_millis.load(Ordering::Acquire),
            correction_millis: self.correction_millis.load(Ordering::Acquire),
            jumped_at: self.jumped_at.get(),
        }
    }

    /// Returns the time since boot. Notices no jump, so this is not enough to check a lease.
    pub fn boot(&self) -> BootTime {
        self.clock.boot()
    }

    /// Returns the time of day, for data.
    pub fn wall(&self) -> WallTime {
        self.read().wall
    }

    /// Reads both clocks, and checks whether they have jumped.
    pub(crate) fn read(&self) -> Reading {
        let (mut boot, mut wall, mut offset_millis) = read_both(&*self.clock);
        if self.differs_by(offset_millis) > JUMP_MAX_MILLIS {
            // The thread may have been suspended between the two readings.
            (boot, wall, offset_millis) = read_both(&*self.clock);
        }
        let before_millis = self.offset_millis.load(Ordering::Acquire);
        match before_millis.abs_diff(offset_millis) {
            0..DRIFT_MILLIS => {}
            DRIFT_MILLIS..=JUMP_MAX_MILLIS => {
                // Another thread may have processed a jump meanwhile.
                let (drifts, order) = (&self.offset_millis, Ordering::AcqRel);
                let _ = drifts.compare_exchange(before_millis, offset_millis, order, Ordering::Relaxed);
            }
            _ => (boot, wall) = self.note_jump(),
        }
        // Read the correction before the time of the jump, because they are stored in the opposite order.
        let mut correction_millis = self.correction_millis.load(Ordering::Acquire);
        let jumped_at = self.jumped_at.get();
        if correction_millis != 0 && jumped_at.is_none_or(|jumped_at| boot.elapsed_since(jumped_at) >= HOLD) {
            warn!(
                by_millis = -correction_millis,
                "the new time of day has lasted, data follows it from now on"
            );
            self.correction_millis.store(0, Ordering::Release);
            correction_millis = 0;
        }
        let wall = wall.as_unix_millis().saturating_add_signed(correction_millis);
        Reading {
            boot,
            wall: WallTime::from_unix_millis(wall),
            jumped_at,
        }
    }

    fn differs_by(&self, offset_millis: i64) -> u64 {
        self.offset_millis.load(Ordering::Acquire).abs_diff(offset_millis)
    }

    /// Processes a jump, unless another thread has done that. Returns a new reading.
    fn note_jump(&self) -> (BootTime, WallTime) {
        let _noting = self.jumping.lock().unwrap_or_else(PoisonError::into_inner);
        let (boot, wall, offset_millis) = read_both(&*self.clock);
        let before_millis = self.offset_millis.load(Ordering::Acquire);
        if before_millis.abs_diff(offset_millis) <= JUMP_MAX_MILLIS {
            return (boot, wall);
        }
        let by_millis = offset_millis.saturating_sub(before_millis);
        warn!(
            by_millis,
            "the time of day has jumped: leases start again, and data keeps the earlier time for now"
        );
        let mut correction_millis = self.correction_millis.load(Ordering::Acquire).saturating_sub(by_millis);
        if correction_millis.unsigned_abs() <= JUMP_MAX_MILLIS {
            // The jump was reverted.
            correction_millis = 0;
        }
        // Store the offset last: a thread that finds no difference must already see the time of the jump.
        self.jumped_at.raise(boot);
        self.correction_millis.store(correction_millis, Ordering::Release);
        self.offset_millis.store(offset_millis, Ordering::Release);
        (boot, wall)
    }
}

fn read_both(clock: &dyn Clock) -> (BootTime, WallTime, i64) {
    let (boot, wall) = (clock.boot(), clock.wall());
    let boot_millis = i64::try_from(boot.as_nanos() / 1_000_000).unwrap_or(i64::MAX);
    let wall_millis = i64::try_from(wall.as_unix_millis()).unwrap_or(i64::MAX);
    (boot, wall, wall_millis.saturating_sub(boot_millis))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    /// Clocks that are set by a test.
    #[derive(Default)]
    struct TestClock {
        boot_millis: AtomicU64,
        wall_millis: AtomicU64,
    }

    impl TestClock {
        fn pass(&self, boot_millis: u64, wall_millis: u64) {
            self.boot_millis.fetch_add(boot_millis, Ordering::Relaxed);
            self.wall_millis.fetch_add(wall_millis, Ordering::Relaxed);
        }

        fn step_back(&self, millis: u64) {
            self.wall_millis.fetch_sub(millis, Ordering::Relaxed);
        }
    }

    impl Clock for TestClock {
        fn boot(&self) -> BootTime {
            BootTime::from_nanos(self.boot_millis.load(Ordering::Relaxed) * 1_000_000)
        }

        fn wall(&self) -> WallTime {
            WallTime::from_unix_millis(self.wall_millis.load(Ordering::Relaxed))
        }
    }

    const DAY_MILLIS: u64 = 86_400_000;

    fn clocks() -> (Arc<TestClock>, Arc<Clocks>) {
        let set = Arc::new(TestClock::default());
        set.pass(1000, 100 * DAY_MILLIS);
        (Arc::clone(&set), Clocks::new(set))
    }

    #[test]
    fn all_readings_after_a_jump_show_it_and_data_keeps_the_earlier_time() {
        for (boot_millis, wall_millis) in [(10, DAY_MILLIS), (1000, 10), (10, 111)] {
            let (set, clocks) = clocks();
            let before = clocks.read();
            assert_eq!(before.jumped_at, None);
            set.pass(boot_millis, wall_millis);
            let jumped = clocks.read();
            assert_eq!(jumped.jumped_at, Some(jumped.boot));
            let passed = jumped.wall.as_unix_millis() - before.wall.as_unix_millis();
            assert_eq!(passed, boot_millis, "the time of day follows the clock since boot");
            set.pass(50, 50);
            assert_eq!(clocks.read().jumped_at, Some(jumped.boot), "there was only one jump");
        }
    }

    #[test]
    fn a_reverted_jump_counts_as_another_one_and_restores_the_time_of_day() {
        let (set, clocks) = clocks();
        set.pass(10, DAY_MILLIS);
        let first = clocks.read();
        set.pass(1000, 1000);
        set.step_back(DAY_MILLIS);
        let second = clocks.read();
        assert!(second.jumped_at > first.jumped_at);
        assert_eq!(second.wall, set.wall());
    }

    #[test]
    fn data_follows_a_new_time_of_day_that_lasts() {
        let (set, clocks) = clocks();
        set.pass(10, DAY_MILLIS);
        assert!(clocks.read().wall < set.wall());
        let hold_millis = u64::try_from(HOLD.as_millis()).unwrap();
        set.pass(hold_millis, hold_millis);
        assert_eq!(clocks.read().wall, set.wall());
    }

    #[test]
    fn slow_drift_is_not_a_jump() {
        let (set, clocks) = clocks();
        for _ in 0..1000 {
            // Ten percent too fast, far more than real clocks.
            set.pass(500, 550);
            let reading = clocks.read();
            assert_eq!((reading.jumped_at, reading.wall), (None, set.wall()));
        }
    }
}
