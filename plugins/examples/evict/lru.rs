//! LRU, from a sample of keys.

use tenure_sdk::evict::{Candidate, Scorer};
use tenure_sdk::policy;

#[derive(Default)]
struct Lru;

/// Evicts the key that was not used for the longest time.
#[policy]
impl Scorer for Lru {
    fn eviction(&mut self, key: &Candidate) -> f64 {
        -f64::from(key.idle_millis)
    }
}
