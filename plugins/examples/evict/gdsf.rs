//! GDSF (Cherkasova 1998): evicts the key with the fewest uses per byte. Priorities are relative to the highest
//! priority of an evicted key, so keys that were popular long ago are evicted eventually.

use tenure_sdk::evict::{Candidate, Scorer};
use tenure_sdk::policy;

#[derive(Default)]
struct Gdsf {
    /// Highest priority of an evicted key.
    age: f64,
}

impl Gdsf {
    fn prioritize(&self, key: &mut Candidate) {
        let priority = self.age + (f64::from(key.uses) + 1.0) / f64::from(key.bytes);
        key.state = priority.to_bits();
    }
}

/// Evicts the key with the fewest uses for each byte.
#[policy]
impl Scorer for Gdsf {
    fn miss(&mut self, key: &mut Candidate) {
        self.prioritize(key);
    }

    fn hit(&mut self, key: &mut Candidate) {
        self.prioritize(key);
    }

    fn eviction(&mut self, key: &Candidate) -> f64 {
        f64::from_bits(key.state)
    }

    fn remove(&mut self, _key: &Candidate, priority: f64) {
        self.age = self.age.max(priority);
    }
}
