//! Sign of life of a thread: shows another thread whether it is stuck.
//! Guarantees that a thread with many slow tasks answers between any two of them. An idle thread is never woken for this.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tenure_ownership::AtomicTime;
use tenure_types::BootTime;
use tokio::sync::Notify;

/// Time after which a thread that is busy with a single task counts as stuck. Longer than any command should take, because the shards of
/// the thread then get other owners and its clients lose their connections.
pub(crate) const STUCK_AFTER: Duration = Duration::from_secs(10);

/// Sign of life of one thread, requested and checked by another.
#[derive(Debug, Default)]
pub(crate) struct Pulse {
    is_awake: AtomicBool,
    /// Time of a request for a sign of life that was not answered yet.
    requested_at: AtomicTime,
    request: Notify,
    /// Tasks that wait for the answer, in the order in which they continue.
    waiting: Mutex<Vec<Waker>>,
}

impl Pulse {
    /// Sets whether the thread is running. `false` before it is waiting for work.
    pub(crate) fn set_awake(&self, is_awake: bool) {
        self.is_awake.store(is_awake, Ordering::Release);
    }

    /// Answers requests for a sign of life. Runs on the observed thread. Never returns.
    pub(crate) async fn beat<T>(&self) -> T {
        loop {
            self.request.notified().await;
            self.requested_at.set(None);
            let waiting = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
            waiting.into_iter().for_each(Waker::wake);
        }
    }

    /// Pending while a sign of life is requested. Tasks of the observed thread call this before work that may be slow. The runtime would
    /// otherwise run dozens of them before it looks at orders, sockets and timers.
    pub(crate) fn poll_answered(&self, cx: &Context<'_>) -> Poll<()> {
        if self.requested_at.get().is_none() {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.push(cx.waker().clone());
        Poll::Pending
    }

    /// Whether the thread has been busy with a single task for longer than [`STUCK_AFTER`]. Must be called more often than that.
    pub(crate) fn is_stuck(&self, now: BootTime) -> bool {
        self.request(now) > STUCK_AFTER
    }

    /// Requests a sign of life, unless the thread is waiting for work. Returns the time for which it has owed one.
    pub(crate) fn request(&self, now: BootTime) -> Duration {
        if !self.is_awake.load(Ordering::Acquire) {
            return Duration::ZERO;
        }
        match self.requested_at.get() {
            None => {
                self.requested_at.set(Some(now));
                self.request.notify_one();
                Duration::ZERO
            }
            Some(requested_at) => now.elapsed_since(requested_at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime::from_nanos(seconds * 1_000_000_000)
    }

    #[tokio::test]
    async fn a_thread_is_stuck_only_if_it_is_running_and_gives_no_sign_of_life() {
        let pulse = Pulse::default();
        assert!(
            !pulse.is_stuck(at(1)) && !pulse.is_stuck(at(100)),
            "it is waiting for work"
        );
        pulse.set_awake(true);
        assert!(!pulse.is_stuck(at(100)) && !pulse.is_stuck(at(110)));
        assert!(pulse.is_stuck(at(111)));
        // The thread reaches its next task.
        let _ = tokio::time::timeout(Duration::ZERO, pulse.beat::<()>()).await;
        assert!(!pulse.is_stuck(at(112)) && !pulse.is_stuck(at(122)));
    }
}
