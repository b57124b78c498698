//! Hyperbolic caching (Blankstein, Sen, Freedman, ATC 2017).

use tenure_sdk::evict::{Candidate, Scorer};
use tenure_sdk::policy;

#[derive(Default)]
struct Policy;

/// Evicts the key with the fewest uses for its age and size.
#[policy]
impl Scorer for Policy {
    /// Returns the score of a key. The node evicts the sampled key with the lowest score.
    fn eviction(&mut self, key: &Candidate) -> f64 {
        (f64::from(key.uses) + 1.0) / (f64::from(key.age_millis) + 1.0) / f64::from(key.bytes)
    }
}

#[cfg(test)]
mod tests {
    use tenure_sdk::testing::Shard;

    #[test]
    fn a_small_key_outlasts_large_ones() {
        let shard = Shard::with_memory(1 << 20);
        shard.run("SET small 1");
        for number in 0..100 {
            assert_eq!(shard.call(("SET", number, "x".repeat(50_000))), "OK");
        }
        assert!(shard.run("DBSIZE").to::<u64>().unwrap() < 30);
        assert_eq!(shard.run("EXISTS small"), 1);
    }
}
