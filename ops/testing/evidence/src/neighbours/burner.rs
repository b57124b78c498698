//! Uses a given amount of CPU time, as far as the machine has it. Stops when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};

/// Time between two readings of the clock. Log nodes run for similarly short times.
const BURST: Duration = Duration::from_micros(100);
/// Maximum pause. Limits how long stopping takes.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Threads that use CPU time until this is dropped.
pub(super) struct Burner {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Burner {
    /// Uses the time of `processors` processors, spread over all processors of the machine.
    pub(super) fn start(processors: f64) -> Result<Self> {
        let available = thread::available_parallelism()?.get();
        let share = processors / available as f64;
        let stop = Arc::new(AtomicBool::new(false));
        let spawn = |_| {
            let stop = Arc::clone(&stop);
            thread::spawn(move || burn(share, &stop))
        };
        let threads = (0..available).map(spawn).collect();
        Ok(Self { stop, threads })
    }
}

impl Drop for Burner {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // The thread cannot panic.
            let _ = thread.join();
        }
    }
}

fn burn(share: f64, stop: &AtomicBool) {
    let started = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let (target, spent) = (started.elapsed().mul_f64(share), used());
        if spent < target {
            let burst = Instant::now();
            while burst.elapsed() < BURST {
                std::hint::spin_loop();
            }
        } else {
            // Sleep as long as possible: each wake-up keeps the processor out of deep idle states, which would speed up
            // other work there.
            let pause = (spent + BURST - target).as_secs_f64() / share.max(f64::MIN_POSITIVE);
            thread::sleep(Duration::try_from_secs_f64(pause).map_or(PAUSE_MAX, |pause| pause.min(PAUSE_MAX)));
        }
    }
}

/// Returns the CPU time of this thread.
fn used() -> Duration {
    let used = clock_gettime(ClockId::ThreadCPUTime);
    let (seconds, nanos) = (u64::try_from(used.tv_sec), u32::try_from(used.tv_nsec));
    Duration::new(seconds.unwrap_or_default(), nanos.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burner_uses_cpu_time_until_it_is_stopped() {
        let burner = Burner::start(0.0).unwrap();
        drop(burner);
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let burning = scope.spawn(|| {
                burn(1.0, &stop);
                used()
            });
            while used() < Duration::from_millis(5) {}
            stop.store(true, Ordering::Relaxed);
            assert!(burning.join().unwrap() > Duration::ZERO);
        });
    }
}
