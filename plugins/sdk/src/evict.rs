//! Eviction policies: a type with [`Default`], and an implementation of [`Scorer`] or [`Queue`] that has the attribute [`macro@crate::policy`].
//! The hooks are named as in the plugin cache of libCacheSim. The value of the policy lasts until it fails or is replaced.

pub(crate) mod round;

/// Key that can be evicted. A policy sees neither its name nor its value.
#[derive(Debug, Clone, Copy, Default)]
#[repr(C)]
pub struct Candidate {
    /// Free for use by the policy, stored with the key. 0 for a new key.
    pub state: u64,
    score: f64,
    /// Memory used by the key, in bytes.
    pub bytes: u32,
    /// Reads and writes since the key was created, or the policy was attached.
    pub uses: u32,
    /// Reads and writes since the key was last judged, at most 31.
    pub hits: u32,
    /// Milliseconds since the last use.
    pub idle_millis: u32,
    /// Milliseconds since the key was created, or the policy was attached.
    pub age_millis: u32,
    /// Milliseconds until the key expires. [`u32::MAX`] if never, or later than that.
    pub ttl_millis: u32,
    verdict: u32,
    is_new: u32,
}

/// Policy that scores a sample of keys. The key with the lowest score is evicted.
pub trait Scorer: Default {
    /// Called for a new key.
    fn miss(&mut self, _key: &mut Candidate) {}
    /// Called for a key that was used since it was last judged.
    fn hit(&mut self, _key: &mut Candidate) {}
    /// Returns the score of a key, which must be finite.
    fn eviction(&mut self, key: &Candidate) -> f64;
    /// Called for an evicted key, with its score.
    fn remove(&mut self, _key: &Candidate, _score: f64) {}
}

/// Policy that judges keys in the order of up to 8 queues. New keys enter queue 0.
pub trait Queue: Default {
    /// Called for a new key.
    fn miss(&mut self, _key: &mut Candidate) {}
    /// Called for a key that was used since it was last judged.
    fn hit(&mut self, _key: &mut Candidate) {}
    /// Returns the queue to evict from next. `_queue_bytes` is the memory of the keys in each queue.
    fn shrink(&mut self, _queue_bytes: &[u64; 8]) -> u8 {
        0
    }
    /// Returns the verdict on the next key of a queue.
    fn eviction(&mut self, queue: u8, key: &Candidate) -> Verdict;
    /// Called for an evicted key.
    fn remove(&mut self, _key: &Candidate) {}
}

/// Verdict on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Evicts the key.
    Evict,
    /// Evicts the key. If it is created again soon, it enters queue 1 instead of queue 0.
    EvictAndRemember,
    /// Keeps the key in its place, and continues with the next.
    Keep {
        /// New value of [`Candidate::hits`].
        hits: u32,
    },
    /// Makes the key the newest of a queue.
    Move {
        /// Number of the queue.
        to: u8,
        /// New value of [`Candidate::hits`].
        hits: u32,
    },
}
