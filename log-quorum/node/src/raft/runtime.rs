//! openraft's runtime: tokio, with every timeout and lease multiplied by the [`Backoff`] of the group.
//! openraft cannot change its configuration while it runs, but it computes all times with these types. Instants are
//! real. Durations are in the units of the profile in the tasks of a group, and real in all other tasks. Pauses keep
//! their length.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;

use super::backoff::Backoff;

tokio::task_local! {
    static BACKOFF: Backoff;
}

/// Runs `start` so that all tasks that openraft spawns from it, directly or not, use `backoff`.
pub(crate) async fn with_backoff<T>(backoff: Backoff, start: impl Future<Output = T>) -> T {
    BACKOFF.scope(backoff, start).await
}

/// Returns a stream of openraft that uses `backoff` in any task. A connection polls the requests to a voter in a task of its own, where
/// the leader's lease would seem to have expired, and nothing would be sent.
pub(crate) fn stream_with_backoff<S: Stream + Unpin>(
    backoff: Backoff,
    mut stream: S,
) -> impl Stream<Item = S::Item> + Unpin {
    futures::stream::poll_fn(move |context| BACKOFF.sync_scope(backoff.clone(), || stream.poll_next_unpin(context)))
}

fn factor() -> u32 {
    BACKOFF.try_with(Backoff::factor).unwrap_or(1)
}

/// Point in time for openraft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(tokio::time::Instant);

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self(tokio::time::Instant::now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration.checked_mul(factor())?).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration.checked_mul(factor())?).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration * factor())
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration * factor())
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        (self.0 - earlier.0) / factor()
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// Runtime for openraft.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = Instant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let backoff = BACKOFF.try_with(Backoff::clone).unwrap_or_else(|_| Backoff::new());
        tokio::spawn(BACKOFF.scope(backoff, future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(duration)
    }

    fn sleep_until(deadline: Instant) -> Self::Sleep {
        tokio::time::sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        tokio::time::timeout(duration.saturating_mul(factor()), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Instant, future: F) -> Self::Timeout<R, F> {
        tokio::time::timeout_at(deadline.0, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn deadlines_in_the_tasks_of_a_group_grow_after_a_late_answer() {
        let backoff = Backoff::new();
        let late = async {
            tokio::time::sleep(2 * TIMEOUT).await;
            Ok::<(), ()>(())
        };
        backoff.measure(TIMEOUT, late).await;
        let length = || async { (Instant::now() + TIMEOUT).0 - tokio::time::Instant::now() };
        let of_group = with_backoff(backoff, async { Runtime::spawn(length()).await }).await;
        assert_eq!((of_group.unwrap(), length().await), (2 * TIMEOUT, TIMEOUT));
    }
}
