//! Token bucket that several threads share, and that measures its own use.
//! The cost of a write is known only after it has run, so the bucket can go into debt, and later callers wait until that is paid. Guarantees that
//! a caller below the rate takes no lock. Reads no clock.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tenure_types::BootTime;

use super::lock;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Token bucket. Holds the tokens of one second, and is refilled only when it is empty, measured or changed.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    /// Tokens in the bucket. Negative in debt.
    balance: AtomicI64,
    supply: Mutex<Supply>,
}

#[derive(Debug, Default)]
struct Supply {
    per_second: i64,
    /// Time of the last refill. `None` before the first.
    at: Option<BootTime>,
    /// Part of a token that was earned until then, in billionths.
    fraction: i128,
    /// Tokens that were ever added.
    added: i128,
    /// Start of the current measurement, and the tokens that were used until then.
    measuring: Option<(BootTime, i128)>,
    /// Result of the last one, in tokens per second.
    measured: u64,
}

impl Rate {
    /// Changes the rate, and fills a new bucket.
    pub(super) fn set(&self, per_second: u64, now: BootTime) {
        let mut supply = lock(&self.supply);
        supply.per_second = i64::try_from(per_second).unwrap_or(i64::MAX).max(1);
        self.refill(&mut supply, 0, now);
    }

    /// Returns the time until the bucket has a token, or `None` if it has one now.
    #[inline]
    pub(crate) fn wait(&self, now: BootTime) -> Option<Duration> {
        if self.balance.load(Ordering::Relaxed) > 0 {
            return None;
        }
        let mut supply = lock(&self.supply);
        let missing = 1 - i128::from(self.refill(&mut supply, 0, now));
        let nanos = (missing * NANOS_PER_SECOND - supply.fraction) / i128::from(supply.per_second.max(1));
        (missing > 0).then(|| Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX)))
    }

    /// Takes tokens, even if the bucket has too few.
    #[inline]
    pub(crate) fn take(&self, tokens: u32, now: BootTime) {
        if self.balance.fetch_sub(tokens.into(), Ordering::Relaxed) < tokens.into() {
            // Otherwise all the time since the last refill would pay for the debt.
            self.refill(&mut lock(&self.supply), tokens.into(), now);
        }
    }

    /// Returns tokens that were taken as a reservation.
    pub(crate) fn give_back(&self, tokens: u32) {
        self.balance.fetch_add(tokens.into(), Ordering::Relaxed);
    }

    /// Returns the tokens per second that were used lately. A debt counts as it is paid.
    pub(super) fn measure(&self, now: BootTime) -> u64 {
        let mut supply = lock(&self.supply);
        self.refill(&mut supply, 0, now);
        supply.measured
    }

    /// Adds the tokens that were earned until now, before the last `taken` ones were taken. Returns the balance.
    fn refill(&self, supply: &mut Supply, taken: i64, now: BootTime) -> i64 {
        let nanos = |since| i128::try_from(now.elapsed_since(since).as_nanos()).unwrap_or(0);
        let earned = supply.at.map_or(NANOS_PER_SECOND, nanos) * i128::from(supply.per_second) + supply.fraction;
        // Negative if the rate was lowered.
        let space = supply
            .per_second
            .saturating_sub(self.balance.load(Ordering::Relaxed).saturating_add(taken));
        let added = i64::try_from(earned / NANOS_PER_SECOND).unwrap_or(i64::MAX).min(space);
        let balance = self.balance.fetch_add(added, Ordering::Relaxed).saturating_add(added);
        // Another thread may have read the clock later.
        (supply.at, supply.fraction) = (supply.at.max(Some(now)), earned % NANOS_PER_SECOND);
        supply.added += i128::from(added);
        let used = supply.added - i128::from(balance.max(0));
        let (since, before) = *supply.measuring.get_or_insert((now, used));
        if nanos(since) >= NANOS_PER_SECOND {
            let rounded = ((used - before) * NANOS_PER_SECOND + nanos(since) / 2) / nanos(since);
            (supply.measured, supply.measuring) = (rounded.try_into().unwrap_or(0), Some((now, used)));
        }
        balance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> BootTime {
        BootTime::from_nanos(millis * 1_000_000)
    }

    fn rate(per_second: u64) -> Rate {
        let rate = Rate::default();
        rate.set(per_second, at(0));
        rate
    }

    /// Takes all tokens that there are in each of these milliseconds. Returns their number.
    fn take_all(rate: &Rate, millis: std::ops::RangeInclusive<u64>) -> usize {
        let take = |now| std::iter::from_fn(move || rate.wait(now).is_none().then(|| rate.take(1, now)));
        millis.map(at).flat_map(take).count()
    }

    #[test]
    fn a_caller_gets_the_tokens_of_one_second_at_once_and_then_the_rate() {
        for per_second in [1, 7, 5000] {
            let rate = rate(per_second);
            assert_eq!(take_all(&rate, 0..=0) as u64, per_second);
            assert_eq!(take_all(&rate, 1..=10_000) as u64, 10 * per_second);
            assert_eq!(rate.measure(at(10_000)), per_second);
            rate.measure(at(11_000));
            assert_eq!(rate.measure(at(12_000)), 0);
        }
    }

    #[test]
    fn a_debt_is_paid_at_the_rate_and_not_by_an_idle_time_before_it() {
        let rate = rate(1000);
        rate.take(4999, at(60_000));
        assert_eq!(rate.wait(at(60_000)), Some(Duration::from_secs(4)));
        assert_eq!(rate.wait(at(63_000)), Some(Duration::from_secs(1)));
        assert_eq!(rate.measure(at(63_000)), 1000);
        assert_eq!(rate.wait(at(64_000)), None);
    }

    #[test]
    fn a_lower_rate_holds_at_once_and_the_tokens_that_it_removes_are_no_use() {
        let rate = rate(1 << 50);
        rate.set(10, at(500));
        assert_eq!(rate.measure(at(1000)), 0);
        assert_eq!(take_all(&rate, 1000..=1000), 10);
    }
}
