//! SIEVE (Zhang et al., NSDI 2024): a hand moves through the keys by age and evicts the first one that was not used
//! since its last visit.

use tenure_sdk::evict::{Candidate, Queue, Verdict};
use tenure_sdk::policy;

#[derive(Default)]
struct Sieve;

/// Evicts the oldest key that was not used since it was last looked at.
#[policy]
impl Queue for Sieve {
    fn eviction(&mut self, _queue: u8, key: &Candidate) -> Verdict {
        match key.hits {
            0 => Verdict::Evict,
            _ => Verdict::Keep { hits: 0 },
        }
    }
}
