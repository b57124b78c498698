//! S3-FIFO (Yang et al., SOSP 2023): new keys enter a small queue with a tenth of the memory. Keys that are used twice
//! there move to the main queue, where each use delays the eviction once.

use tenure_sdk::evict::{Candidate, Queue, Verdict};
use tenure_sdk::policy;

const NEW: u8 = 0;
const MAIN: u8 = 1;

#[derive(Default)]
struct S3Fifo {
    /// Set by the first eviction. Until then, all new keys move to the main queue.
    has_evicted: bool,
}

/// Evicts new keys early unless they are used again soon.
#[policy]
impl Queue for S3Fifo {
    fn shrink(&mut self, queue_bytes: &[u64; 8]) -> u8 {
        let [new, main, ..] = queue_bytes;
        if new * 10 >= new + main { NEW } else { MAIN }
    }

    fn eviction(&mut self, queue: u8, key: &Candidate) -> Verdict {
        let hits = key.hits.min(3);
        match (queue, hits) {
            (MAIN, 0) => Verdict::Evict,
            (MAIN, _) => Verdict::Move {
                to: MAIN,
                hits: hits - 1,
            },
            _ if !self.has_evicted => Verdict::Move { to: MAIN, hits },
            (_, 0 | 1) => Verdict::EvictAndRemember,
            _ => Verdict::Move { to: MAIN, hits: 0 },
        }
    }

    fn remove(&mut self, _key: &Candidate) {
        self.has_evicted = true;
    }
}
