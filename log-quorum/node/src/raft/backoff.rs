//! Backoff of a group's timeouts on one node, so that a quorum on overloaded machines is slow and not without a leader.
//! All timeouts are multiplied by one factor. It doubles when an answer of another voter arrives too late, and halves
//! when answers have been fast for a while, like the retransmission timer of TCP (RFC 6298, section 5). A voter that
//! does not answer at all changes nothing: waiting longer would not help, and would delay the election after its return.
//! No guarantee depends on these timeouts. `runtime` applies the factor to openraft.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Maximum factor. With it, a round trip may take longer than a lease lasts, so more would help no shard.
const FACTOR_MAX: u32 = 16;

/// Time without a slow answer after which the factor halves.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// Factor of a group's timeouts. Clones share it.
#[derive(Clone)]
pub(crate) struct Backoff(Arc<Shared>);

struct Shared {
    factor: AtomicU32,
    /// Time of the last slow answer, or of the last halving. Locked while the factor changes.
    needed_at: Mutex<Instant>,
}

impl Backoff {
    /// Creates a backoff with the factor 1.
    pub(crate) fn new() -> Self {
        Self(Arc::new(Shared {
            factor: AtomicU32::new(1),
            needed_at: Mutex::new(Instant::now()),
        }))
    }

    /// Returns the factor: a power of two, from 1 to 16.
    pub(crate) fn factor(&self) -> u32 {
        self.0.factor.load(Ordering::Relaxed)
    }

    /// Returns the current length of a timeout of the profile.
    pub(crate) fn extend(&self, timeout: Duration) -> Duration {
        timeout.saturating_mul(self.factor())
    }

    /// Runs a call to another voter, and adapts the factor to the time of its answer. `timeout` is that of the profile.
    /// Returns `None` only after twice the longest timeout: a call that nobody waits for anymore shows that it was late.
    pub(crate) async fn measure<T, E>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, E>>,
    ) -> Option<Result<T, E>> {
        let (factor, sent_at) = (self.factor(), Instant::now());
        let outcome = tokio::time::timeout(timeout * 2 * FACTOR_MAX, call).await.ok()?;
        let (took, allowed) = (sent_at.elapsed(), timeout * factor);
        // A faster answer would also fit twice into the next shorter timeout.
        if outcome.is_ok() && took > allowed / 4 {
            // Not the current factor: calls that were late together double it only once.
            self.require(if took > allowed { 2 * factor } else { 1 });
        }
        Some(outcome)
    }

    /// Keeps the factor for another recovery time, and raises it to at least `factor`.
    fn require(&self, factor: u32) {
        let mut needed_at = self.0.needed_at.lock().unwrap_or_else(PoisonError::into_inner);
        *needed_at = Instant::now();
        self.0.factor.fetch_max(factor.min(FACTOR_MAX), Ordering::Relaxed);
    }

    /// Halves the factor if it was not needed for the recovery time. Call it regularly.
    pub(crate) fn recover(&self) {
        let mut needed_at = self.0.needed_at.lock().unwrap_or_else(PoisonError::into_inner);
        if needed_at.elapsed() >= RECOVERY_TIME {
            *needed_at = Instant::now();
            self.0.factor.store(self.factor().div_ceil(2), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join_all, pending};
    use tokio::time::{advance, sleep};

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(100);

    async fn call(backoff: &Backoff, millis: u64, outcome: Result<(), ()>) {
        let call = async {
            sleep(Duration::from_millis(millis)).await;
            outcome
        };
        assert_eq!(backoff.measure(TIMEOUT, call).await, Some(outcome));
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_double_until_answers_are_in_time() {
        let backoff = Backoff::new();
        for factor in [2, 4, 8, 8] {
            join_all((0..3).map(|_| call(&backoff, 500, Ok(())))).await;
            assert_eq!(backoff.factor(), factor);
        }
        for _ in 0..3 {
            call(&backoff, 3000, Ok(())).await;
            assert_eq!(backoff.factor(), FACTOR_MAX);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_voter_that_is_down_extends_no_timeout() {
        let backoff = Backoff::new();
        call(&backoff, 1000, Err(())).await;
        assert_eq!(backoff.measure(TIMEOUT, pending::<Result<(), ()>>()).await, None);
        assert_eq!(backoff.factor(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_shrink_only_while_answers_would_fit_into_shorter_ones() {
        let backoff = Backoff::new();
        backoff.require(8);
        for (millis, factor) in [(300, 8), (150, 4), (150, 4), (1, 2), (1, 1), (1, 1)] {
            advance(RECOVERY_TIME).await;
            call(&backoff, millis, Ok(())).await;
            backoff.recover();
            backoff.recover();
            assert_eq!(backoff.factor(), factor, "{millis} ms");
        }
    }
}
