//! Evicts the key with the fewest uses for its age.
#![no_std]

mod tenure_evict;

use tenure_evict::{Key, Scorer};

struct Policy;

impl Scorer for Policy {
    /// The key with the lowest score is evicted.
    fn eviction(&mut self, key: &Key) -> f64 {
        (f64::from(key.uses) + 1.0) / (f64::from(key.age_millis) + 1.0)
    }
}

scorer!("hello.json", Policy, Policy);
