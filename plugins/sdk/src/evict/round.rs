//! Rounds of `tenure_evict_1_0`: the node writes keys to the memory of the policy, calls it, and reads its answers there.

use std::cell::RefCell;

use super::{Candidate, Queue, Scorer, Verdict};
use crate::host;

/// Keys that are judged together, as the node lays them out.
#[repr(C)]
struct Round {
    now_millis: u64,
    queue_bytes: [u64; 8],
    queue: u32,
    count: u32,
    keys: [Candidate; 64],
}

thread_local! {
    /// Written by the node between two calls, when nothing borrows it. Any bytes are a valid round.
    static ROUND: RefCell<Round> = RefCell::new(Round {
        now_millis: 0,
        queue_bytes: [0; 8],
        queue: 0,
        count: 0,
        keys: [Candidate::default(); 64],
    });
}

/// Prepares an instance, and returns the address of its rounds.
pub fn address() -> usize {
    host::report_panics();
    ROUND.with(|round| round.as_ptr().expose_provenance())
}

/// Policy between two rounds.
#[derive(Debug, Default)]
pub struct Rounds<P> {
    policy: P,
    /// Queue to evict from, until a key of it is evicted.
    shrinks: Option<u32>,
}

impl<P: Scorer> Rounds<P> {
    /// Scores the keys of the current round.
    pub fn scorer(&mut self) {
        ROUND.with_borrow_mut(|round| {
            let policy = &mut self.policy;
            let mut lowest: Option<Candidate> = None;
            for key in round.keys.iter_mut().take(round.count as usize) {
                meet(policy, key, P::miss, P::hit);
                key.score = policy.eviction(key);
                lowest = lowest.filter(|lowest| lowest.score <= key.score).or(Some(*key));
            }
            if let Some(key) = lowest {
                policy.remove(&key, key.score);
            }
        });
    }
}

impl<P: Queue> Rounds<P> {
    /// Judges the keys of the current round, or requests those of another queue.
    pub fn queue(&mut self) {
        ROUND.with_borrow_mut(|round| {
            let policy = &mut self.policy;
            let shrinks = self.shrinks.filter(|queue| *queue == round.queue);
            let queue = shrinks.unwrap_or_else(|| policy.shrink(&round.queue_bytes).into());
            self.shrinks = Some(queue);
            // The node refuses a queue that does not exist.
            if queue != round.queue && round.queue_bytes.get(queue as usize) != Some(&0) {
                round.queue = queue;
                return;
            }
            for key in round.keys.iter_mut().take(round.count as usize) {
                meet(policy, key, P::miss, P::hit);
                let verdict = policy.eviction(round.queue.to_le_bytes()[0], key);
                key.verdict = match verdict {
                    Verdict::Evict => 1,
                    Verdict::EvictAndRemember => 2,
                    Verdict::Keep { hits } => 3 | hits.min(255) << 8,
                    Verdict::Move { to, hits } => 4 | hits.min(255) << 8 | u32::from(to) << 16,
                };
                if matches!(verdict, Verdict::Evict | Verdict::EvictAndRemember) {
                    policy.remove(key);
                    self.shrinks = None;
                    return;
                }
            }
        });
    }
}

/// Tells the policy what has happened to a key since it was last judged.
fn meet<P>(policy: &mut P, key: &mut Candidate, miss: fn(&mut P, &mut Candidate), hit: fn(&mut P, &mut Candidate)) {
    if key.is_new != 0 {
        miss(policy, key);
    } else if key.hits != 0 {
        hit(policy, key);
    }
}
