//! Cache of a given size under one eviction policy.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use tenure_engine::Random;
use tenure_engine::eviction::{Access, Candidate, Guest, Keys, Method, QueuePolicy, Queues, Sampler, Tracking};
use tenure_types::WallTime;

use crate::policy::{Choice, Policy};

/// Objects in a cache, and the policy that chooses which one to evict.
#[derive(Debug)]
pub(crate) struct Cache {
    method: Method,
    is_volatile: bool,
    capacity_bytes: u64,
    objects_bytes: u64,
    /// Size of the objects that the policy may not evict.
    pinned_bytes: u64,
    objects: Objects,
    sampler: Sampler,
    queues: Option<Queues>,
    guest: Option<Guest>,
    random: Random,
    now: WallTime,
    /// Expiries that objects have or had, the earliest first.
    expiries: BinaryHeap<Reverse<(WallTime, u32)>>,
    /// Whether the memory of the queues is part of the capacity, as in a cluster.
    counts_queues: bool,
    pub(crate) totals: Totals,
}

/// Figures of a cache's use so far, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Totals {
    pub(crate) evicted_bytes: u64,
    /// Largest size that all objects have had together.
    pub(crate) peak_bytes: u64,
    /// The same for the objects that the policy may not evict.
    pub(crate) pinned_peak_bytes: u64,
}

/// Object in the cache, with its number.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cached(u32, Object);

#[derive(Debug)]
struct Objects {
    /// All objects, by their numbers.
    all: Vec<Object>,
    /// Numbers of the objects that can be evicted, in no particular order.
    evictable: Vec<u32>,
}

#[derive(Debug, Clone, Copy)]
struct Object {
    access: Access,
    bytes: u32,
    /// Number of its record in the queues.
    record: u32,
    /// Index in [`Objects::evictable`], or [`PINNED`] or [`NOT_CACHED`].
    index: u32,
    expires_at: Option<WallTime>,
}

const NOT_CACHED: u32 = u32::MAX;
const PINNED: u32 = u32::MAX - 1;

impl Cache {
    /// Creates an empty cache for objects with numbers below `objects`. `counts_queues`: whether the policy's own memory is part of the
    /// capacity.
    pub(crate) fn new(policy: &Policy<'_>, capacity_bytes: u64, objects: usize, counts_queues: bool) -> Self {
        let (method, guest) = match policy.choice {
            Choice::BuiltIn(method) => (method, None),
            Choice::Guest(start) => {
                let guest = start();
                (Method::Queues(QueuePolicy::Guest(guest.kind)), Some(guest))
            }
        };
        let now = WallTime::from_unix_millis(0);
        let absent = Object {
            access: Access::first(Tracking::Recency, now),
            bytes: 0,
            record: 0,
            index: NOT_CACHED,
            expires_at: None,
        };
        Self {
            method,
            is_volatile: policy.is_volatile,
            capacity_bytes,
            objects_bytes: 0,
            pinned_bytes: 0,
            objects: Objects {
                all: vec![absent; objects],
                evictable: Vec::new(),
            },
            sampler: Sampler::default(),
            queues: match method {
                Method::Queues(policy) => Some(Queues::new(policy)),
                Method::Never | Method::Samples(_) => None,
            },
            guest,
            random: Random::new(1),
            now,
            expiries: BinaryHeap::new(),
            counts_queues,
            totals: Totals::default(),
        }
    }

    /// Advances the time, and removes the objects that have expired.
    pub(crate) fn pass_time(&mut self, now: WallTime) {
        self.now = self.now.max(now);
        while let Some(Reverse((at, number))) = self.expiries.peek().copied()
            && at <= self.now
        {
            self.expiries.pop();
            if self.objects.all[to_usize(number)].expires_at == Some(at) {
                self.remove(number);
            }
        }
    }

    /// Uses an object. Returns whether it is in the cache.
    pub(crate) fn read(&mut self, number: u32) -> bool {
        let tracking = self.method.tracking(self.sampler.age());
        let object = &mut self.objects.all[to_usize(number)];
        match (object.index, &mut self.queues) {
            (NOT_CACHED, _) => return false,
            (PINNED, _) => {}
            (_, Some(queues)) => queues.used(object.record, self.now),
            (_, None) => object.access = object.access.used(tracking, self.now, &mut self.random),
        }
        true
    }

    /// Inserts or changes an object, and evicts others for it. A new object is refused if no room can be made.
    pub(crate) fn write(&mut self, number: u32, bytes: u32, expires_at: Option<WallTime>) {
        let (old, is_pinned) = (self.objects.all[to_usize(number)], self.pins(expires_at));
        if old.index < PINNED && !is_pinned {
            self.read(number);
            let object = &mut self.objects.all[to_usize(number)];
            (object.bytes, object.expires_at) = (bytes, expires_at);
            if let Some(queues) = &mut self.queues {
                queues.change(old.record, to_usize(bytes), expires_at);
            }
            self.objects_bytes = self.objects_bytes - u64::from(old.bytes) + u64::from(bytes);
            self.make_room(0);
        } else {
            self.remove(number);
            if !self.make_room(bytes.into()) {
                return;
            }
            self.insert(number, bytes, expires_at, is_pinned);
        }
        if let Some(at) = expires_at.filter(|_| expires_at != old.expires_at) {
            self.expiries.push(Reverse((at, number)));
        }
        self.totals.peak_bytes = self.totals.peak_bytes.max(self.objects_bytes);
        self.totals.pinned_peak_bytes = self.totals.pinned_peak_bytes.max(self.pinned_bytes);
    }

    /// Removes an object, if it is in the cache.
    pub(crate) fn remove(&mut self, number: u32) {
        let Object {
            bytes, record, index, ..
        } = self.objects.all[to_usize(number)];
        match index {
            NOT_CACHED => return,
            PINNED => self.pinned_bytes -= u64::from(bytes),
            _ => {
                if let Some(moved) = self.queues.as_mut().and_then(|queues| queues.remove(record)) {
                    let moved_key = usize::try_from(moved.key).unwrap_or(usize::MAX);
                    self.objects.all[moved_key].record = moved.to;
                }
                self.objects.evictable.swap_remove(to_usize(index));
                if let Some(moved) = self.objects.evictable.get(to_usize(index)) {
                    self.objects.all[to_usize(*moved)].index = index;
                }
            }
        }
        let object = &mut self.objects.all[to_usize(number)];
        (object.index, object.expires_at) = (NOT_CACHED, None);
        self.objects_bytes -= u64::from(bytes);
    }

    /// Whether the policy may not evict an object with this expiry.
    pub(crate) fn pins(&self, expires_at: Option<WallTime>) -> bool {
        self.is_volatile && expires_at.is_none()
    }

    /// Memory that the policy takes for each object that it may evict, in bytes.
    pub(crate) fn overhead_bytes(&self) -> u64 {
        let queues = self.queues.as_ref().filter(|_| self.counts_queues);
        queues.map_or(0, Queues::bytes_per_key) as u64
    }

    /// Evicts objects until one of this size fits. Returns whether it does.
    fn make_room(&mut self, bytes: u64) -> bool {
        let fits = |cache: &Self| {
            let queues = cache.queues.as_ref().filter(|_| cache.counts_queues);
            cache.objects_bytes + queues.map_or(0, Queues::memory_bytes) as u64 + bytes <= cache.capacity_bytes
        };
        while !fits(self) {
            if self.pinned_bytes + bytes > self.capacity_bytes {
                return false;
            }
            let Some(number) = self.choose() else { return false };
            self.totals.evicted_bytes += u64::from(self.objects.all[to_usize(number)].bytes);
            self.remove(number);
        }
        true
    }

    fn insert(&mut self, number: u32, bytes: u32, expires_at: Option<WallTime>, is_pinned: bool) {
        let mut object = Object {
            access: Access::first(self.method.tracking(self.sampler.age()), self.now),
            bytes,
            record: 0,
            index: PINNED,
            expires_at,
        };
        if is_pinned {
            self.pinned_bytes += u64::from(bytes);
        } else {
            let queues = self.queues.as_mut();
            let record = queues.and_then(|queues| queues.insert(number.into(), to_usize(bytes), expires_at, self.now));
            object.record = record.unwrap_or(0);
            object.index = u32::try_from(self.objects.evictable.len()).unwrap_or(PINNED);
            self.objects.evictable.push(number);
        }
        self.objects.all[to_usize(number)] = object;
        self.objects_bytes += u64::from(bytes);
    }

    /// Returns the object that the policy evicts next, or `None` if there is none.
    fn choose(&mut self) -> Option<u32> {
        let chosen = match (self.method, &mut self.queues, &mut self.guest) {
            (Method::Samples(by), ..) => self.sampler.choose(by, &self.objects, self.now, &mut self.random)?,
            (_, Some(queues), Some(guest)) => guest.choose(queues, self.now, &mut self.random)?.0,
            (_, Some(queues), None) => queues.choose(&mut self.random, self.now)?.0,
            (_, None, _) => return None,
        };
        u32::try_from(chosen).ok()
    }
}

impl Keys for Objects {
    type Key<'a> = Cached;

    fn sample(&self, count: usize, random: &mut Random, mut see: impl FnMut(Cached)) {
        for _ in 0..count.min(self.evictable.len()) {
            let number = self.evictable[random.below(self.evictable.len())];
            see(Cached(number, self.all[to_usize(number)]));
        }
    }

    fn find(&self, id: u64) -> Option<Cached> {
        let number = u32::try_from(id).ok()?;
        let object = self.all[to_usize(number)];
        (object.index < PINNED).then_some(Cached(number, object))
    }
}

impl Candidate for Cached {
    fn id(&self) -> u64 {
        self.0.into()
    }

    fn access(&self) -> Access {
        self.1.access
    }

    fn bytes(&self) -> usize {
        to_usize(self.1.bytes)
    }

    fn expires_at(&self) -> Option<WallTime> {
        self.1.expires_at
    }
}

fn to_usize(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
