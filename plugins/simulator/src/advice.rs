//! Advice for a cluster: simulates the samples of its shards with other policies and sizes, and chooses among them.

use crate::report::simulate_all;
use crate::workload::{Outcome, Workload};
use crate::{Policy, Report, Row, Sample};

/// Default sizes of the memory, in percent of the present one.
const PERCENTS: [u64; 8] = [10, 25, 50, 75, 100, 150, 200, 400];

/// Step in which less memory is tried, in percent of the present one.
const STEP_PERCENT: u64 = 5;

/// Part of the misses that another policy must avoid to be advised, in percent, and the same as a number of sampled misses. Smaller
/// differences are within the error of a simulation.
const GAIN_PERCENT_MIN: u64 = 3;
const GAIN_SAMPLED_MIN: u64 = 50;

/// Number of sampled keys that a size must hold to be simulated by default. With 100, results were off by two points.
const MINIATURE_KEYS_MIN: u64 = 200;

/// Additional misses with which less memory still does as well, in percent.
const LOSS_PERCENT_MAX: u64 = 1;

/// Settings of a cluster, and the alternatives to simulate.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    /// Memory of each shard, in bytes.
    pub memory_bytes: u64,
    /// Present policy.
    pub policy: Policy<'a>,
    /// Policies to compare it with.
    pub other_policies: &'a [Policy<'a>],
    /// Sizes of the memory to compare it with, in bytes. Empty: from a tenth to four times as much, as far as the keys need it.
    pub other_memory_bytes: &'a [u64],
    /// Tells after the simulations whether a policy, by name, has worked and may be advised.
    pub has_worked: &'a dyn Fn(&str) -> bool,
}

/// Result of the simulations for a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// Estimated misses of all shards together, by the memory of each shard. The first row is the present policy. Its requests are the
    /// reads of all keys after the warm-up.
    pub report: Report,
    /// Number of these reads that really missed.
    pub measured_misses: u64,
    /// Number of sampled keys.
    pub keys: usize,
    /// Number of keys that each sampled key stands for, in the shard with the lowest rate.
    pub weight: u64,
    /// Column of the report with the present memory.
    pub column: usize,
    /// Row of the report with the advised policy: the one with the fewest misses, unless the present one is about as good.
    pub row: usize,
    /// Whether that policy has clearly fewer misses than the present one.
    pub is_gain: bool,
    /// Whether the keys of a shard need all of its memory, or more.
    pub is_full: bool,
    /// Least memory of a shard with which that policy does as well as the present settings, in bytes. `None`: no less would do.
    pub enough_memory_bytes: Option<u64>,
    /// Size of the keys that the present settings evict during the sample, in bytes for each shard.
    pub evicted_bytes: u64,
}

impl Advice {
    /// Simulates a cluster by the samples of its shards, on all processors. Calls `progress` as [`crate::simulate`] does.
    pub fn of(samples: &[Sample], question: &Question<'_>, progress: impl Fn(usize, usize) + Sync) -> Self {
        let Question { memory_bytes, .. } = *question;
        let shards = Vec::from_iter(samples.iter().map(|sample| Workload::of(sample, memory_bytes)));
        let simulate = |policy: &Policy<'_>, bytes| simulate_shards(&shards, policy, bytes);
        let unlimited = simulate(&question.policy, u64::MAX).totals;
        // Sizes are parts of this one, so that they differ even if most of the memory is empty.
        let useful_bytes = unlimited.peak_bytes.saturating_mul(2).checked_next_power_of_two();
        let whole_bytes = useful_bytes.map_or(memory_bytes, |bytes| bytes.min(memory_bytes));
        let weight = shards.iter().map(|shard| shard.weight).max().unwrap_or(1);
        let keys = shards.iter().map(|shard| shard.keys).sum::<usize>();
        let sampled_key_bytes = unlimited.peak_bytes / (keys / shards.len().max(1)).max(1) as u64;
        let exact_bytes_min = if weight > 1 {
            sampled_key_bytes * MINIATURE_KEYS_MIN
        } else {
            0
        };
        // Keys that can't be evicted must leave some room, or writes would be refused.
        let bytes_min = exact_bytes_min.max(unlimited.pinned_peak_bytes / 10 * 11);
        let is_possible = |bytes: &u64| *bytes > bytes_min;

        let is_full = unlimited.peak_bytes > memory_bytes / 10 * 9;
        let mut sizes = question.other_memory_bytes.to_vec();
        if sizes.is_empty() {
            let is_useful = |bytes: &u64| *bytes <= whole_bytes || is_full;
            let all = PERCENTS.map(|percent| round_part(whole_bytes, percent));
            sizes.extend(all.into_iter().filter(is_possible).filter(is_useful));
        }
        sizes.push(memory_bytes);
        sizes.sort_unstable();
        sizes.dedup();
        let column = sizes.partition_point(|bytes| *bytes < memory_bytes);

        let others = question.other_policies.iter().copied();
        let others = others.filter(|policy| policy.name != question.policy.name);
        let policies = Vec::from_iter([question.policy].into_iter().chain(others));
        let outcomes = simulate_all(&policies, &sizes, progress, simulate);
        let present = outcomes[0][column];

        let gain_min = (present.misses * GAIN_PERCENT_MIN / 100).max(GAIN_SAMPLED_MIN * weight);
        let candidates = (1..policies.len()).filter(|row| (question.has_worked)(policies[*row].name));
        // Among equals, the one that is best with less memory.
        let best =
            candidates.min_by_key(|row| Vec::from_iter(outcomes[*row][..=column].iter().rev().map(|with| with.misses)));
        let is_gain = best.is_some_and(|row| outcomes[row][column].misses + gain_min <= present.misses);
        let row = best.filter(|_| is_gain).unwrap_or(0);

        // From large to small, because a smaller cache can have fewer misses by chance.
        let smaller = (1..=100 / STEP_PERCENT).rev();
        let mut smaller = Vec::from_iter(smaller.map(|step| round_part(whole_bytes, step * STEP_PERCENT)));
        smaller.dedup();
        // Keys of a cluster that evicts nothing may be its only copy.
        smaller.retain(|bytes| *bytes < memory_bytes && question.policy.evicts());
        let misses_max = present.misses + present.misses * LOSS_PERCENT_MAX / 100;
        let does_as_well = |bytes: &u64| is_possible(bytes) && simulate(&policies[row], *bytes).misses <= misses_max;
        let enough_memory_bytes = smaller.into_iter().take_while(does_as_well).last();

        let rows = policies.iter().zip(&outcomes).map(|(policy, outcomes)| Row {
            policy: policy.name.to_owned(),
            misses: outcomes.iter().map(|outcome| outcome.misses).collect(),
        });
        Self {
            report: Report {
                requests: shards.iter().map(|shard| shard.reads).sum(),
                rows: rows.collect(),
                cache_bytes: sizes,
            },
            measured_misses: shards.iter().map(|shard| shard.misses).sum(),
            keys,
            weight,
            column,
            row,
            is_gain,
            is_full,
            enough_memory_bytes,
            evicted_bytes: present.totals.evicted_bytes,
        }
    }

    /// Estimated misses of a row with the present memory.
    pub fn misses(&self, row: usize) -> u64 {
        self.report.rows[row].misses[self.column]
    }
}

/// Returns a part of a size, rounded up to a size that a cluster can be given: whole MiB, or whole GiB from 16 GiB on.
fn round_part(bytes: u64, percent: u64) -> u64 {
    let part = (bytes.saturating_mul(percent) / 100).max(1);
    let unit = if part < 16 << 30 { 1 << 20 } else { 1 << 30 };
    part.next_multiple_of(unit)
}

/// Simulates each shard by itself. Returns the sum of their misses, and the largest of their totals.
fn simulate_shards(shards: &[Workload], policy: &Policy<'_>, memory_bytes: u64) -> Outcome {
    let mut all = Outcome::default();
    for Outcome { misses, totals } in shards.iter().map(|shard| shard.simulate(policy, memory_bytes)) {
        all.misses += misses;
        all.totals.evicted_bytes = all.totals.evicted_bytes.max(totals.evicted_bytes);
        all.totals.peak_bytes = all.totals.peak_bytes.max(totals.peak_bytes);
        all.totals.pinned_peak_bytes = all.totals.pinned_peak_bytes.max(totals.pinned_peak_bytes);
    }
    all
}
