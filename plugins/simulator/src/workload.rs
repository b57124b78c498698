//! Workload of one shard: the requests that its application would send to a cache of any size and policy.
//! A sample shows only what the application sent to the real cache, where it wrote a key back after each miss. In a workload this refill is
//! part of the read, even if it took several commands, and happens whenever the read misses in the simulation.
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

/// Time after a write of a refill within which the next one belongs to it too, in milliseconds.
const REFILL_PAUSE_MILLIS_MAX: u64 = 1_000;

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
    /// Number of these misses that were of sampled keys.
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
    /// Reads the object. After a miss, the value is written and used. `None`: the application had no value.
    Read(Option<Value>, Uses),
    Write(Value),
    Remove,
    /// Does nothing: the step has become part of a refill.
    Nothing,
}

#[derive(Debug, Clone, Copy)]
struct Value {
    bytes: u32,
    time_to_live_millis: Option<u64>,
}

/// Number of further writes of a refill, such as an EXPIRE after HSET. Policies see them as uses.
#[derive(Debug, Clone, Copy, Default)]
struct Uses {
    /// Number of writes after the one that creates the key.
    after_creation: u8,
    /// Number of writes after the one that sets its expiry. Volatile policies see only these.
    after_expiry: u8,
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
            match action {
                Action::Read(..) if cache.read(object) => {}
                Action::Read(refill, uses) => {
                    misses += u64::from(number >= self.warm_up_steps);
                    let Some(value) = refill else { continue };
                    cache.write(object, value.bytes, value.expires_at(at));
                    for _ in 0..if policy.is_volatile {
                        uses.after_expiry
                    } else {
                        uses.after_creation
                    } {
                        cache.read(object);
                    }
                }
                Action::Write(value) => cache.write(object, value.bytes, value.expires_at(at)),
                Action::Remove => cache.remove(object),
                Action::Nothing => {}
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
    /// Refills that may get further writes, by their objects.
    refills: HashMap<u32, Refill>,
    /// Uses of the latest refill that has ended. They stand for those of keys that were never seen to miss.
    usual_uses: Uses,
    /// Objects of each database that were accessed since its last flush. They may repeat.
    unflushed: [Vec<u32>; DatabaseNumber::COUNT as usize],
}

#[derive(Debug, Clone, Copy)]
struct Key {
    object: u32,
    /// Time to live that the last write has set.
    time_to_live_millis: Option<u64>,
    /// Uses of its latest refill.
    uses: Option<Uses>,
}

/// Misses of a key, and the writes that follow them.
#[derive(Debug, Clone, Copy)]
struct Refill {
    /// Step of the first miss.
    step: usize,
    /// Step of a deletion after it. Some refills begin with one.
    removal: Option<usize>,
    /// Time after which no write belongs to it, in Unix milliseconds.
    until_millis: u64,
    /// Number of misses. Several clients can miss a key before the first one writes it, and then all of them do.
    misses: u8,
    writes: u8,
    writes_with_expiry: u8,
}

impl Builder {
    fn add(&mut self, access: &SampledAccess) {
        let (at, mut value) = (access.at, Value::of(access));
        let unflushed = &mut self.unflushed[usize::from(access.database().get())];
        let steps = &mut self.workload.steps;
        if access.kind == AccessKind::Flush {
            let action = Action::Remove;
            return steps.extend(unflushed.drain(..).map(|object| Step { at, object, action }));
        }
        let next = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        let key = self.keys.entry(access.key).or_insert(Key {
            object: next,
            time_to_live_millis: value.time_to_live_millis,
            uses: None,
        });
        let (object, is_new) = (key.object, key.object == next);
        unflushed.push(object);
        let mut refill = self.refills.remove(&object);
        if let Some(ended) = refill.take_if(|refill| refill.ends_at(access))
            && ended.writes > 0
        {
            self.usual_uses = ended.uses();
            key.uses = Some(ended.uses());
        }
        let step = |action| Step { at, object, action };
        match access.kind {
            AccessKind::Stored if is_new => self.workload.stored.push((at, object, value)),
            AccessKind::Stored | AccessKind::Flush => {}
            AccessKind::Hit => {
                // The scan has not found this key yet.
                steps.extend(is_new.then_some(step(Action::Write(value))));
                // A refill gets the whole time to live, not the rest.
                if let Some(left) = &mut value.time_to_live_millis {
                    *left = key.time_to_live_millis.unwrap_or(0).max(*left);
                }
                steps.push(step(Action::Read(Some(value), key.uses.unwrap_or(self.usual_uses))));
            }
            AccessKind::Miss => {
                let refill = refill.get_or_insert(Refill::new(steps.len(), at));
                refill.misses = refill.misses.saturating_add(1);
                steps.push(step(Action::Read(None, Uses::default())));
            }
            AccessKind::Write | AccessKind::Refused => {
                key.time_to_live_millis = value.time_to_live_millis;
                match &mut refill {
                    Some(refill) => refill.add_write(steps, at, value),
                    None => steps.push(step(Action::Write(value))),
                }
            }
            AccessKind::Remove => {
                if let Some(refill) = &mut refill {
                    refill.removal = Some(steps.len());
                }
                steps.push(step(Action::Remove));
            }
        }
        self.refills.extend(refill.map(|refill| (object, refill)));
    }
}

impl Refill {
    fn new(step: usize, at: WallTime) -> Self {
        Self {
            step,
            removal: None,
            until_millis: at.as_unix_millis().saturating_add(REFILL_MILLIS_MAX),
            misses: 0,
            writes: 0,
            writes_with_expiry: 0,
        }
    }

    /// Whether an access to its key is no part of it any more.
    fn ends_at(&self, access: &SampledAccess) -> bool {
        let is_other = match access.kind {
            AccessKind::Hit => true,
            AccessKind::Miss | AccessKind::Remove => self.writes > 0,
            AccessKind::Write | AccessKind::Refused | AccessKind::Stored | AccessKind::Flush => false,
        };
        is_other || self.writes == u8::MAX || access.at.as_unix_millis() > self.until_millis
    }

    fn add_write(&mut self, steps: &mut [Step], at: WallTime, value: Value) {
        self.writes += 1;
        self.writes_with_expiry += u8::from(value.time_to_live_millis.is_some());
        self.until_millis = at.as_unix_millis().saturating_add(REFILL_PAUSE_MILLIS_MAX);
        steps[self.step].action = Action::Read(Some(value), self.uses());
        if let Some(removal) = self.removal {
            steps[removal].action = Action::Nothing;
        }
    }

    /// Returns the uses of one client's refill.
    fn uses(&self) -> Uses {
        let further = |writes: u8| (writes / self.misses.max(1)).saturating_sub(1);
        Uses {
            after_creation: further(self.writes),
            after_expiry: further(self.writes_with_expiry),
        }
    }
}
