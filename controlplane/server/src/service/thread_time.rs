//! Processor time that the requests of tenants take on the thread which serves all of them.
//! Guarantees that an account gets an eighth of it, after a burst, however expensive its requests are. Memory grows only with the number of
//! accounts that have sent a request in the last seconds.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::{Instant, sleep_until};

use super::rate::Account;

/// Ratio of the time in which work is paid for to its processor time.
const SHARE_DIVISOR: u32 = 8;

/// Debt up to which the requests of an account don't wait.
const BURST: Duration = Duration::from_secs(4);

/// Time at which each account has paid for its work so far.
#[derive(Debug, Default)]
pub(crate) struct ThreadTime(Mutex<HashMap<Account, Instant>>);

impl ThreadTime {
    /// Waits until the account may begin another request.
    pub(super) async fn until_paid(&self, account: Account) {
        let due = || self.lock().get(&account)?.checked_sub(BURST);
        while let Some(due) = due().filter(|due| *due > Instant::now()) {
            sleep_until(due).await;
        }
    }

    /// Runs work, and charges the account for each of its steps. So it also pays for a request that it abandons.
    pub(super) async fn charged<T>(&self, account: Account, work: impl Future<Output = T>) -> T {
        let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        let mut work = pin!(work);
        poll_fn(|cx| {
            let before = used();
            let polled = work.as_mut().poll(cx);
            self.charge(account, used().saturating_sub(before));
            polled
        })
        .await
    }

    pub(crate) fn charge(&self, account: Account, used: Duration) {
        let (mut all, now) = (self.lock(), Instant::now());
        if all.len() == all.capacity() {
            all.retain(|_, paid_at| *paid_at > now);
        }
        let paid_at = all.entry(account).or_insert(now);
        *paid_at = now.max(*paid_at) + used * SHARE_DIVISOR;
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Account, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
