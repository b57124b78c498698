//! Guest side of `tenure_evict_1_0` for Rust, without `std` and without an allocator. Copy this file next to your
//! source.
//! A policy is a type that implements [`Scorer`] or [`Queue`], followed by `scorer!` or `queue!`. The hooks are named
//! as in libCacheSim's plugin cache. `ops/docs/use/plugins-evict.md` describes the interface.

#![allow(dead_code, reason = "a plugin uses what it needs")]

use core::cell::UnsafeCell;

/// Key that can be evicted.
#[repr(C)]
pub struct Key {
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

/// Policy that scores keys. The key with the lowest score is evicted.
pub trait Scorer {
    /// Called for a new key.
    fn miss(&mut self, _key: &mut Key) {}
    /// Called for a key that was used since it was last judged.
    fn hit(&mut self, _key: &mut Key) {}
    /// Returns the score of a key.
    fn eviction(&mut self, key: &Key) -> f64;
    /// Called for an evicted key, with its score.
    fn remove(&mut self, _key: &Key, _score: f64) {}
}

/// Policy that judges keys in the order of queues. New keys enter queue 0.
pub trait Queue {
    /// Called for a new key.
    fn miss(&mut self, _key: &mut Key) {}
    /// Called for a key that was used since it was last judged.
    fn hit(&mut self, _key: &mut Key) {}
    /// Returns the number of the queue to evict from next. `_queue_bytes` is the memory of the keys in each queue.
    fn shrink(&mut self, _queue_bytes: &[u64; 8]) -> u32 {
        0
    }
    /// Returns the verdict on the next key of a queue.
    fn eviction(&mut self, queue: u32, key: &Key) -> Verdict;
    /// Called for an evicted key.
    fn remove(&mut self, _key: &Key) {}
}

/// Verdict on a key.
pub enum Verdict {
    /// Evicts the key.
    Evict,
    /// Evicts the key. If it is created again soon, it enters queue 1 instead of queue 0.
    EvictAndRemember,
    /// Keeps the key in its place with this number of hits, and continues with the next.
    Keep { hits: u8 },
    /// Makes the key the newest of a queue, with this number of hits.
    Move { to: u8, hits: u8 },
}

/// Keys that are judged together.
#[repr(C)]
pub struct Round {
    now_millis: u64,
    queue_bytes: [u64; 8],
    queue: u32,
    count: u32,
    keys: [Key; 64],
}

/// State of a policy between calls. Access is safe because a guest has one thread, and its calls are never nested.
pub struct Only<T>(UnsafeCell<T>);

unsafe impl<T> Sync for Only<T> {}

impl<T> Only<T> {
    pub const fn new(value: T) -> Self {
        Self(UnsafeCell::new(value))
    }

    #[allow(clippy::mut_from_ref, reason = "see above")]
    pub fn get(&self) -> &mut T {
        unsafe { &mut *self.0.get() }
    }
}

impl Round {
    pub const EMPTY: Self = unsafe { core::mem::zeroed() };

    pub fn score(&mut self, policy: &mut impl Scorer) {
        let mut lowest = 0;
        let keys = self.keys.get_mut(..self.count as usize).unwrap_or_default();
        for at in 0..keys.len() {
            let key = &mut keys[at];
            match (key.is_new, key.hits) {
                (0, 0) => {}
                (0, _) => policy.hit(key),
                _ => policy.miss(key),
            }
            key.score = policy.eviction(key);
            if keys[at].score < keys[lowest].score {
                lowest = at;
            }
        }
        if let Some(key) = keys.get(lowest) {
            policy.remove(key, key.score);
        }
    }

    /// Judges the keys of a round. `shrinks` is the queue to evict from, until a key of it is evicted.
    pub fn judge(&mut self, policy: &mut impl Queue, shrinks: &mut Option<u32>) {
        let queue = match *shrinks {
            Some(queue) if queue == self.queue => queue,
            _ => policy.shrink(&self.queue_bytes),
        };
        *shrinks = Some(queue);
        if queue != self.queue && self.queue_bytes.get(queue as usize).is_some_and(|bytes| *bytes > 0) {
            self.queue = queue;
            return;
        }
        for key in self.keys.iter_mut().take(self.count as usize) {
            match (key.is_new, key.hits) {
                (0, 0) => {}
                (0, _) => policy.hit(key),
                _ => policy.miss(key),
            }
            let verdict = policy.eviction(self.queue, key);
            key.verdict = match verdict {
                Verdict::Evict => 1,
                Verdict::EvictAndRemember => 2,
                Verdict::Keep { hits } => 3 | u32::from(hits) << 8,
                Verdict::Move { to, hits } => 4 | u32::from(hits) << 8 | u32::from(to) << 16,
            };
            if key.verdict < 3 {
                policy.remove(key);
                *shrinks = None;
                return;
            }
        }
    }
}

#[macro_export]
macro_rules! policy {
    ($manifest:literal, $policy:expr, $type:ty, |$round:ident, $state:ident| $judge:expr) => {
        // `#[used]` would have the same effect, but keep a second copy in the guest's memory.
        #[allow(dead_code, reason = "the linker takes it into the module's section")]
        #[unsafe(link_section = "tenure_manifest")]
        static MANIFEST: [u8; include_bytes!($manifest).len()] = *include_bytes!($manifest);

        static ROUND: $crate::tenure_evict::Only<$crate::tenure_evict::Round> =
            $crate::tenure_evict::Only::new($crate::tenure_evict::Round::EMPTY);
        static POLICY: $crate::tenure_evict::Only<($type, Option<u32>)> =
            $crate::tenure_evict::Only::new(($policy, None));

        #[unsafe(no_mangle)]
        extern "C" fn init() -> *const $crate::tenure_evict::Round {
            ROUND.get()
        }

        #[unsafe(no_mangle)]
        extern "C" fn tenure_evict_1_0(_count: i32) -> i32 {
            let ($round, $state) = (ROUND.get(), POLICY.get());
            $judge;
            0
        }

        #[panic_handler]
        fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
            core::arch::wasm32::unreachable()
        }
    };
}

/// Defines the exports of a policy that scores keys. Takes the manifest, a file next to the source, the type of the
/// policy and its initial value.
#[macro_export]
macro_rules! scorer {
    ($manifest:literal, $type:ty, $policy:expr) => {
        $crate::policy!($manifest, $policy, $type, |round, state| round.score(&mut state.0));
    };
}

/// Defines the exports of a policy that judges keys in the order of queues. Takes the same arguments as `scorer!`.
#[macro_export]
macro_rules! queue {
    ($manifest:literal, $type:ty, $policy:expr) => {
        $crate::policy!($manifest, $policy, $type, |round, state| round.judge(&mut state.0, &mut state.1));
    };
}
