//! Distributions of durations, in buckets that grow with the duration: two in each power of two microseconds.
//! Not by `base2histogram`, whose tables would cost each tenant's process 26 MiB.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Largest power of two microseconds that is shown: almost 13 days.
const LONGEST_POWER: u32 = 40;

/// Distribution of durations.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Buckets", into = "Buckets")]
pub struct Durations {
    /// Number of durations in each bucket, up to the last one that has any.
    counts: Vec<u64>,
    sum: Duration,
}

/// Encoding of [`Durations`]: the start and the count of each bucket that isn't empty, and the sum.
#[derive(Serialize, Deserialize)]
struct Buckets(Vec<(u64, u64)>, Duration);

impl From<Durations> for Buckets {
    fn from(durations: Durations) -> Self {
        let buckets = durations.buckets().map(|(bucket, count)| (start_of(bucket), count));
        Self(buckets.collect(), durations.sum)
    }
}

impl From<Buckets> for Durations {
    fn from(Buckets(counts, sum): Buckets) -> Self {
        let (mut durations, mut left) = (Self { sum, ..Self::default() }, u64::MAX);
        for (start, count) in counts {
            // The total must not overflow, whatever was sent.
            durations.count_in(bucket_of(start), count.min(left));
            left = left.saturating_sub(count);
        }
        durations
    }
}

impl Durations {
    /// Adds the same duration `count` times.
    pub fn add(&mut self, duration: Duration, count: u32) {
        self.count_in(bucket_of(micros(duration)), u64::from(count));
        self.sum = self.sum.saturating_add(duration.saturating_mul(count));
    }

    fn count_in(&mut self, bucket: usize, count: u64) {
        if count > 0 {
            self.counts.resize(self.counts.len().max(bucket + 1), 0);
            self.counts[bucket] += count;
        }
    }

    /// Returns the buckets that aren't empty, with their counts.
    fn buckets(&self) -> impl Iterator<Item = (usize, u64)> {
        self.counts.iter().copied().enumerate().filter(|(_, count)| *count > 0)
    }

    /// Returns the number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Returns the durations that were added since an earlier copy.
    pub fn since(&self, earlier: &Self) -> Self {
        let mut added = Self::default();
        for (bucket, count) in self.buckets() {
            added.count_in(bucket, count.saturating_sub(*earlier.counts.get(bucket).unwrap_or(&0)));
        }
        added.sum = self.sum.saturating_sub(earlier.sum);
        added
    }

    /// Estimates a quantile, such as 0.99, to within a half. Zero without any duration.
    pub fn quantile(&self, quantile: f64) -> Duration {
        let mut rank = quantile * self.count() as f64;
        for (bucket, count) in self.buckets() {
            if rank <= count as f64 {
                let [start, end] = [bucket, bucket + 1].map(start_of).map(Duration::from_micros);
                return start + end.saturating_sub(start).mul_f64(rank / count as f64);
            }
            rank -= count as f64;
        }
        Duration::ZERO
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
        self.counts.iter().take(bucket_of(1 << power)).sum()
    }
}

/// Returns the bucket of a number of microseconds, by its two highest bits. It is below 128.
fn bucket_of(micros: u64) -> usize {
    let shift = (micros | 2).ilog2() - 1;
    2 * shift as usize + ((micros >> shift) & 3) as usize
}

/// Returns the lowest number of microseconds in a bucket, or the highest of all after the last bucket.
fn start_of(bucket: usize) -> u64 {
    let shift = (bucket / 2).saturating_sub(1);
    ((bucket - 2 * shift) as u64).saturating_mul(1 << shift)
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
    fn each_bucket_ends_where_the_next_one_starts() {
        assert_eq!(Vec::from_iter((0..8).map(start_of)), [0, 1, 2, 3, 4, 6, 8, 12]);
        for bucket in 0..128 {
            let ends = [start_of(bucket), start_of(bucket + 1) - 1];
            assert_eq!(ends.map(bucket_of), [bucket; 2]);
        }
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
