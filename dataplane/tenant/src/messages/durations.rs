//! Distributions of durations, in buckets that grow with the duration.

use std::time::Duration;

use base2histogram::Histogram;

/// Width of the buckets, as [`Histogram`] counts it: two in each power of two.
const WIDTH: usize = 2;

/// Largest power of two microseconds that is shown: almost 13 days.
const LONGEST_POWER: u32 = 40;

/// Distribution of durations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Durations {
    /// Durations in microseconds.
    histogram: Histogram,
    sum: Duration,
}

impl Default for Durations {
    fn default() -> Self {
        Self {
            histogram: Histogram::with_log_scale(WIDTH, 1),
            sum: Duration::ZERO,
        }
    }
}

impl Durations {
    /// Adds the same duration `count` times.
    pub fn add(&mut self, duration: Duration, count: u32) {
        self.histogram.record_n(micros(duration), u64::from(count));
        self.sum = self.sum.saturating_add(duration.saturating_mul(count));
    }

    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.histogram.total()
    }

    /// Returns the sum of all durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Returns the durations that were added since an earlier copy.
    pub fn since(&self, earlier: &Self) -> Self {
        let mut added = Self::default();
        for (now, then) in self.histogram.bucket_data().zip(earlier.histogram.bucket_data()) {
            added
                .histogram
                .record_n(now.left(), now.count().saturating_sub(then.count()));
        }
        added.sum = self.sum.saturating_sub(earlier.sum);
        added
    }

    /// Estimates a quantile, such as 0.99, to within a half. Zero without any duration.
    pub fn quantile(&self, quantile: f64) -> Duration {
        Duration::from_micros(self.histogram.percentile(quantile))
    }

    /// Returns the number of durations below each power of two microseconds, from the first power that has any to the
    /// first that has all.
    pub(crate) fn by_power(&self) -> Vec<(u64, u64)> {
        let below = (0..=LONGEST_POWER).map(|power| (1 << power, self.below(power)));
        let mut shown: Vec<_> = below.filter(|(_, count)| *count > 0).collect();
        shown.dedup_by_key(|(_, count)| *count);
        shown
    }

    /// Returns the number of durations below a power of two microseconds. Exact, because each starts a bucket.
    pub fn below(&self, power: u32) -> u64 {
        self.histogram.count_below(1 << power)
    }
}

/// Whole microseconds of a duration. Cheaper than [`Duration::as_micros`], which divides 128 bits.
fn micros(duration: Duration) -> u64 {
    let seconds = duration.as_secs().saturating_mul(1_000_000);
    seconds.saturating_add(u64::from(duration.subsec_micros()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_near_what_was_added() {
        let mut durations = Durations::default();
        assert_eq!(durations.quantile(0.99), Duration::ZERO);
        durations.add(Duration::from_micros(100), 98);
        durations.add(Duration::from_millis(3), 1);
        durations.add(Duration::from_secs(3600), 1);
        assert_eq!(durations.count(), 100);
        assert_eq!(
            durations.sum(),
            Duration::from_micros(9_800 + 3_000) + Duration::from_secs(3600)
        );
        for (quantile, micros) in [(0.5, 100), (0.985, 3_000)] {
            let estimate = durations.quantile(quantile).as_micros();
            assert!(estimate.abs_diff(micros) <= micros / 4, "{quantile}: {estimate}");
        }
        assert_eq!(durations.by_power(), [(128, 98), (4_096, 99), (1 << 32, 100)]);
    }

    #[test]
    fn a_difference_has_only_the_newer_durations() {
        let mut durations = Durations::default();
        durations.add(Duration::from_secs(1), 1000);
        let earlier = durations.clone();
        durations.add(Duration::from_micros(100), 3);
        assert_eq!(durations.since(&earlier).by_power(), [(128, 3)]);
    }
}
