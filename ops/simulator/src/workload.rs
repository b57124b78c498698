//! Workload of one shard: the requests that its application would send to a cache of any size and policy.
//! A sample shows only what the application sent to the real cache, where it wrote a key back after each miss. In a workload that write is
//! part of the read, and happens whenever the read misses in the simulation.
//!
//! ```text
//!   sample:    Miss a, Write a,     Hit b,            Miss c,   Write d,   Remove e
//!   workload:  Read a, refill a     Read b, refill b  Read c    Write d    Remove e
//! ```
//!
//! The simulated cache is as much smaller as the sample is: Waldspurger et al., "Cache Modeling and Optimization using Miniature
//! Simulations", USENIX ATC 2017.

use std::collections::HashMap;

use tenure_engine::{AccessKind, DatabaseNumber, SampledAccess};
use tenure_types::WallTime;

use crate::cache::{Cache, Totals};
use crate::{Policy, Sample};

/// Time after a miss within which a write to its key is a refill, in milliseconds. Longer than most queries to a database.
const REFILL_MILLIS_MAX: u64 = 10_000;

/// Part of the reads that only warm up the simulation, unless the shard was nearly empty: one in this many. Policies begin without
/// knowing the past of the stored keys.
const WARM_UP_PART: u64 = 2;

/// Part of the memory below which a shard is nearly empty: one in this many.
const EMPTY_PART: u64 = 10;

/// Requests for the sampled keys of a shard.
#[derive(Debug, Default)]
pub(crate) struct Workload {
    /// Keys that were stored at the start, the least recently used first.
    stored: Vec<Stored>,
    steps: Vec<Step>,
    /// Number of steps whose misses don't count.
    warm_up_steps: usize,
    /// Number of sampled keys.
    pub(crate) keys: usize,
    /// Number of keys that each sampled key stands for.
    pub(crate) weight: u64,
    /// Number of reads of all keys after the warm-up.
    pub(crate) reads: u64,
    /// Number of these reads that missed in the real cache.
    pub(crate) misses: u64,
    /// The same for the sampled keys.
    sampled_misses: u64,
}

/// Key at the start of a sample: the time of its last use, its object and its value.
type Stored = (WallTime, u32, Value);

/// Result of a simulation, scaled to the whole shard.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Outcome {
    pub(crate) misses: u64,
    pub(crate) totals: Totals,
}

#[derive(Debug, Clone, Copy)]
struct Step {
    at: WallTime,
    object: u32,
    action: Action,
}

#[derive(Debug, Clone, Copy)]
enum Action {
    /// Reads the object. After a miss, `refill` is written. `None`: the application had no value.
    Read {
        refill: Option<Value>,
    },
    Write(Value),
    Remove,
}

#[derive(Debug, Clone, Copy)]
struct Value {
    bytes: u32,
    time_to_live_millis: Option<u64>,
}

impl Workload {
    /// Derives the workload from the sample of a shard with this memory.
    pub(crate) fn of(sample: &Sample, memory_bytes: u64) -> Self {
        let weight = sample.rate().weight();
        let accesses = sample.batches.iter().flat_map(|batch| &batch.accesses);
        let stored = accesses.filter(|access| access.kind == AccessKind::Stored);
        let stored_bytes: u64 = stored.map(|access| u64::from(access.bytes)).sum();
        let mut warm_up_reads = match stored_bytes.saturating_mul(weight) > memory_bytes / EMPTY_PART {
            true => sample.reads() / WARM_UP_PART,
            false => 0,
        };
        let mut builder = Builder::default();
        for batch in &sample.batches {
            batch.accesses.iter().for_each(|access| builder.add(access));
            let workload = &mut builder.workload;
            if workload.reads == 0 && warm_up_reads > 0 && batch.reads <= warm_up_reads {
                warm_up_reads -= batch.reads;
                workload.warm_up_steps = workload.steps.len();
            } else {
                let misses = batch.accesses.iter().filter(|access| access.kind == AccessKind::Miss);
                workload.sampled_misses += misses.count() as u64;
                workload.reads += batch.reads;
                workload.misses += batch.misses;
            }
        }
        builder.workload.stored.sort_by_key(|(at, ..)| *at);
        Self {
            keys: builder.keys.len(),
            weight,
            ..builder.workload
        }
    }

    /// Simulates the shard with a policy and this memory.
    pub(crate) fn simulate(&self, policy: &Policy<'_>, memory_bytes: u64) -> Outcome {
        let capacity_bytes = memory_bytes / self.weight;
        let mut cache = Cache::new(policy, capacity_bytes, self.keys, true);
        self.fill(&mut cache, capacity_bytes);
        let mut misses: u64 = 0;
        for (number, Step { at, object, action }) in self.steps.iter().copied().enumerate() {
            cache.pass_time(at);
            let written = match action {
                Action::Read { .. } if cache.read(object) => None,
                Action::Read { refill } => {
                    misses += u64::from(number >= self.warm_up_steps);
                    refill
                }
                Action::Write(value) => Some(value),
                Action::Remove => {
                    cache.remove(object);
                    None
                }
            };
            if let Some(value) = written {
                cache.write(object, value.bytes, value.expires_at(at));
            }
        }
        // Only the difference to the real cache is estimated, because its misses are known exactly (a control variate). So it doesn't
        // matter whether the sample happens to contain a key that is read very often and never exists.
        let scaled = |count: u64| count.saturating_mul(self.weight);
        let misses = self.misses.saturating_add(scaled(misses));
        Outcome {
            misses: misses.saturating_sub(scaled(self.sampled_misses)).min(self.reads),
            totals: Totals {
                evicted_bytes: scaled(cache.totals.evicted_bytes),
                peak_bytes: scaled(cache.totals.peak_bytes),
                pinned_peak_bytes: scaled(cache.totals.pinned_peak_bytes),
            },
        }
    }

    /// Writes the stored keys that can't be evicted, and as many of the others as fit: those that were used last. The policy can't choose
    /// them, because it has seen no uses yet.
    fn fill(&self, cache: &mut Cache, capacity_bytes: u64) {
        let (pinned, mut others): (Vec<&Stored>, Vec<_>) =
            (self.stored.iter()).partition(|(at, _, value)| cache.pins(value.expires_at(*at)));
        let mut bytes: u64 = pinned.iter().map(|(.., value)| u64::from(value.bytes)).sum();
        let too_many = others.iter().rposition(|(.., value)| {
            bytes += u64::from(value.bytes) + cache.overhead_bytes();
            bytes > capacity_bytes
        });
        others.drain(..too_many.map_or(0, |last| last + 1));
        for (at, object, value) in others.into_iter().chain(pinned) {
            cache.pass_time(*at);
            cache.write(*object, value.bytes, value.expires_at(*at));
        }
        cache.totals.evicted_bytes = 0;
    }
}

impl Value {
    fn of(access: &SampledAccess) -> Self {
        let left = |at: WallTime| at.as_unix_millis().saturating_sub(access.at.as_unix_millis());
        Self {
            bytes: access.bytes,
            time_to_live_millis: access.expires_at.map(left),
        }
    }

    fn expires_at(self, written_at: WallTime) -> Option<WallTime> {
        let millis = written_at.as_unix_millis().saturating_add(self.time_to_live_millis?);
        Some(WallTime::from_unix_millis(millis))
    }
}

#[derive(Debug, Default)]
struct Builder {
    workload: Workload,
    keys: HashMap<u64, Key>,
    /// Objects of each database that were accessed since its last flush. They may repeat.
    unflushed: [Vec<u32>; DatabaseNumber::COUNT as usize],
}

#[derive(Debug, Clone, Copy)]
struct Key {
    object: u32,
    /// Time to live that the last write has set.
    time_to_live_millis: Option<u64>,
    /// Step of the first of the misses that await their refills.
    missed_step: usize,
    /// Number of these misses. Several clients can miss a key before the first one writes it.
    open_misses: u32,
}

impl Builder {
    fn add(&mut self, access: &SampledAccess) {
        let (steps, at) = (&mut self.workload.steps, access.at);
        let unflushed = &mut self.unflushed[usize::from(access.database().get())];
        if access.kind == AccessKind::Flush {
            let action = Action::Remove;
            return steps.extend(unflushed.drain(..).map(|object| Step { at, object, action }));
        }
        let (next, mut value) = (u32::try_from(self.keys.len()).unwrap_or(u32::MAX), Value::of(access));
        let key = self.keys.entry(access.key).or_insert(Key {
            object: next,
            time_to_live_millis: value.time_to_live_millis,
            missed_step: 0,
            open_misses: 0,
        });
        let (object, is_new) = (key.object, key.object == next);
        unflushed.push(object);
        let is_late =
            |missed: &Step| at.as_unix_millis().saturating_sub(missed.at.as_unix_millis()) > REFILL_MILLIS_MAX;
        if steps.get(key.missed_step).is_some_and(is_late) {
            key.open_misses = 0;
        }
        let step = |action| Step { at, object, action };
        match access.kind {
            AccessKind::Stored if is_new => self.workload.stored.push((at, object, value)),
            AccessKind::Stored | AccessKind::Flush => {}
            AccessKind::Hit => {
                // The scan has not found this key yet.
                steps.extend(is_new.then_some(step(Action::Write(value))));
                // A refill gets the whole time to live, not the rest.
                value.time_to_live_millis = value
                    .time_to_live_millis
                    .and(value.time_to_live_millis.max(key.time_to_live_millis));
                steps.push(step(Action::Read { refill: Some(value) }));
            }
            AccessKind::Miss => {
                if key.open_misses == 0 {
                    key.missed_step = steps.len();
                }
                key.open_misses += 1;
                steps.push(step(Action::Read { refill: None }));
            }
            AccessKind::Write => {
                key.time_to_live_millis = value.time_to_live_millis;
                match key.open_misses.checked_sub(1) {
                    Some(left) => {
                        key.open_misses = left;
                        steps[key.missed_step].action = Action::Read { refill: Some(value) };
                    }
                    None => steps.push(step(Action::Write(value))),
                }
            }
            AccessKind::Remove => steps.push(step(Action::Remove)),
        }
    }
}
