//! Limits on concurrent work.
//! Waiting for a permit takes a bounded time. Without one, the response says when to try again. No caller can hold all permits.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::rate::Caller;
use super::{ApiError, Code};

/// Maximum number of requests of one caller that wait for the end of an operation, or for data nodes.
pub(crate) const WAITING_PER_CALLER_MAX: usize = 16;

/// Maximum number of requests of one tenant that run at the same time. Fewer than the connections to the database.
pub(crate) const RUNNING_PER_TENANT_MAX: usize = 3;

/// Maximum number of plugin modules of one caller in memory. Lower than the number of concurrent checks, so that a
/// caller who pushes many modules leaves a permit for others.
pub(crate) const MODULES_PER_CALLER_MAX: usize = 1;

/// Acquires a permit within `wait_max`, in the order of requests. It is returned when it is dropped.
pub(crate) async fn acquire(semaphore: &Semaphore, wait_max: Duration) -> Result<SemaphorePermit<'_>, ApiError> {
    let detail = format!("the server is busy, and this request could not start within {wait_max:?}: send it again");
    let busy = |_| ApiError::new(Code::Busy, detail);
    let permit = timeout(wait_max, semaphore.acquire()).await.map_err(busy)?;
    // The semaphore is never closed.
    permit.map_err(|_| ApiError::internal())
}

/// Permits for which only one request of each address or caller waits at a time.
#[derive(Debug)]
pub(crate) struct InTurns<K> {
    permits: Semaphore,
    turns: Mutex<HashMap<K, Weak<Semaphore>>>,
}

impl<K: Hash + Eq> InTurns<K> {
    pub(super) fn new(permits: usize) -> Self {
        let (permits, turns) = (Semaphore::new(permits), Mutex::default());
        Self { permits, turns }
    }

    /// Like [`acquire`]. The turn and the permit may each take `wait_max`.
    pub(crate) async fn acquire(&self, from: K, wait_max: Duration) -> Result<SemaphorePermit<'_>, ApiError> {
        let turn = {
            let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
            turns.retain(|_, turn| turn.strong_count() > 0);
            let known = turns.entry(from).or_default();
            let turn = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            *known = Arc::downgrade(&turn);
            turn
        };
        let _turn = acquire(&turn, wait_max).await?;
        acquire(&self.permits, wait_max).await
    }
}

/// Number of permits per caller, for example for requests that wait for the end of an operation.
#[derive(Debug, Default)]
pub(crate) struct CallerPermits {
    counts: Mutex<HashMap<Caller, usize>>,
    released: Notify,
}

impl CallerPermits {
    /// Acquires a permit, unless the caller already has the maximum number.
    pub(crate) fn acquire(&self, caller: Caller, permits_max: usize) -> Option<CallerPermit<'_>> {
        let mut counts = self.counts();
        let count = counts.entry(caller).or_default();
        if *count >= permits_max {
            return None;
        }
        *count += 1;
        drop(counts);
        Some(CallerPermit { permits: self, caller })
    }

    /// Waits until the caller has fewer than the maximum number, and acquires a permit.
    pub(crate) async fn wait(&self, caller: Caller, permits_max: usize) -> CallerPermit<'_> {
        loop {
            let released = self.released.notified();
            if let Some(permit) = self.acquire(caller, permits_max) {
                return permit;
            }
            released.await;
        }
    }

    fn release(&self, caller: Caller) {
        let mut counts = self.counts();
        if let Some(count) = counts.get_mut(&caller) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&caller);
            }
        }
        self.released.notify_waiters();
    }

    /// Returns the counts. They are consistent even after a panic, because each change is complete.
    fn counts(&self) -> MutexGuard<'_, HashMap<Caller, usize>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Permit of a caller, returned when it is dropped.
#[derive(Debug)]
pub(crate) struct CallerPermit<'a> {
    permits: &'a CallerPermits,
    caller: Caller,
}

impl Drop for CallerPermit<'_> {
    fn drop(&mut self) {
        self.permits.release(self.caller);
    }
}

#[cfg(test)]
mod tests {
    use tenure_control_model::{ApiKeyId, TenantKey};

    use super::*;

    #[test]
    fn the_permits_of_a_caller_are_limited_and_returned() {
        let permits = CallerPermits::default();
        let (one, other) = (Caller::Tenant(TenantKey::new(1)), Caller::Platform(ApiKeyId::new(1)));
        let mut held: Vec<_> = (0..WAITING_PER_CALLER_MAX)
            .map(|_| permits.acquire(one, WAITING_PER_CALLER_MAX).unwrap())
            .collect();
        assert!(permits.acquire(one, WAITING_PER_CALLER_MAX).is_none());
        held.push(permits.acquire(other, WAITING_PER_CALLER_MAX).unwrap());
        held.swap_remove(0);
        held.push(permits.acquire(one, WAITING_PER_CALLER_MAX).unwrap());
        assert!(permits.acquire(one, WAITING_PER_CALLER_MAX).is_none());
        drop(held);
        assert!(permits.counts().is_empty(), "returned permits use no memory");
    }

    #[tokio::test]
    async fn many_requests_of_one_address_are_one_for_those_of_another() {
        let all = InTurns::new(1);
        let ask = |host| Box::pin(all.acquire(host, Duration::MAX));
        let held = ask(1).await;
        let mut waiting = [1, 1, 1, 2].map(ask);
        for request in &mut waiting {
            assert!(futures::poll!(request).is_pending());
        }
        let [first, mut second, _, other] = waiting;
        drop(held);
        let held = first.await;
        assert!(futures::poll!(&mut second).is_pending());
        drop(held);
        assert!(futures::poll!(other).is_ready());
    }
}
