//! Measures the durations of consecutive commands.
//!
//! Reading the clock takes a considerable part of a quick command's time. So it is read only after every eighth of
//! several quick commands in a row. The others count as long as those before them, and the next reading corrects the
//! sum.

use std::time::Duration;

use tenure_types::BootTime;

/// Maximum number of consecutive quick commands without reading the clock.
const UNTIMED_MAX: u32 = 7;

/// Stopwatch of one turn.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    read_at: BootTime,
    /// Commands since the clock was last read.
    commands: u32,
    /// Duration that was counted for them.
    counted: Duration,
    /// Shortest mean duration of quick commands so far. `None` before the first.
    mean: Option<Duration>,
}

impl Stopwatch {
    pub(crate) fn start(now: BootTime) -> Self {
        Self {
            read_at: now,
            commands: 0,
            counted: Duration::ZERO,
            mean: None,
        }
    }

    /// Time when the clock was last read.
    pub(crate) fn read_at(&self) -> BootTime {
        self.read_at
    }

    /// Ends a command and starts the next one. Returns the duration of the first. `read` returns the time.
    pub(crate) fn lap(&mut self, is_quick: bool, read: impl FnOnce() -> BootTime) -> Duration {
        self.commands += 1;
        if let Some(mean) = self.mean.filter(|_| is_quick && self.commands <= UNTIMED_MAX) {
            self.counted += mean;
            return mean;
        }
        let now = read();
        let elapsed = now.elapsed_since(self.read_at);
        let took = elapsed.saturating_sub(self.counted);
        let mean = is_quick.then(|| elapsed / self.commands);
        *self = Self {
            mean: [self.mean, mean].into_iter().flatten().min(),
            ..Self::start(now)
        };
        took
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_commands_add_up_and_a_slow_one_is_measured_alone() {
        let (mut now_nanos, mut readings) = (0, 0);
        let mut watch = Stopwatch::start(BootTime::from_nanos(0));
        let mut lap = |nanos, is_quick| {
            now_nanos += nanos;
            let read = || {
                readings += 1;
                BootTime::from_nanos(now_nanos)
            };
            watch.lap(is_quick, read)
        };
        let quick: Duration = (0..80).map(|_| lap(500, true)).sum();
        assert_eq!(quick, Duration::from_nanos(80 * 500));
        assert_eq!(lap(1_000_000, false), Duration::from_nanos(1_000_000));
        assert_eq!(lap(500, true), Duration::from_nanos(500));
        assert!(readings <= 12, "{readings}");
    }
}
