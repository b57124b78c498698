//! Queues of keys in the order of their arrival, for policies that judge keys one by one.
//! Guarantees that every operation except the choice of a key takes constant time, that the queues grow without copying, and that the
//! memory of removed keys is freed.
//! Leaves to the caller: to know which key a number stands for, and to store the number of each key's record.
//!
//! ```text
//!   oldest ◀─ older ─ record ─ newer ─▶ newest        new keys and moved keys enter here
//!                        ▲ hand: the next key to be judged; after the newest it starts again at the oldest
//! ```

use tenure_types::{EVICTION_QUEUES, Verdict, WallTime};

use super::QueuePolicy;
use super::ghosts::Ghosts;
use super::guest::Notes;
use super::halves::Halves;
use super::slab::Slab;
use crate::Random;

/// Number of keys that may be judged for one eviction, and the number that each further eviction adds. When they are used up, the next key
/// is evicted whatever the policy says, so that a write never waits for a pass through millions of keys.
const JUDGED_MAX: usize = 16_384;
const JUDGED_EACH: usize = 64;
/// Number that stands for no record.
pub(super) const NONE: u32 = u32::MAX;
/// Maximum number of hits that a record counts.
const HITS_MAX: u32 = 31;

/// Record of a key.
#[derive(Debug, Clone, Copy)]
pub struct Record {
    /// Number that the caller gave the key.
    key: Halves,
    newer: u32,
    older: u32,
    bytes: u32,
    /// Time of the last use in seconds (24 bits), queue (3 bits), hits (5 bits).
    state: u32,
}

impl Record {
    /// Number of uses since the key was judged, 31 at most.
    pub fn hits(&self) -> u8 {
        (self.state & HITS_MAX).to_le_bytes()[0]
    }

    /// Seconds since the last use, modulo 2^24 (194 days).
    pub fn idle_seconds(&self, now: WallTime) -> u32 {
        (seconds(now).wrapping_sub(self.state >> 8)) & 0x00ff_ffff
    }

    pub(super) fn key(&self) -> u64 {
        self.key.get()
    }

    pub(super) fn bytes(&self) -> u32 {
        self.bytes
    }

    fn queue(&self) -> usize {
        usize::from(self.state.to_le_bytes()[0] >> 5)
    }

    fn set_queue(&mut self, queue: usize, hits: u8) {
        let [low, ..] = queue.to_le_bytes();
        self.state = self.state & !0xff | u32::from(low & 7) << 5 | u32::from(hits).min(HITS_MAX);
    }
}

/// Queue of keys.
#[derive(Debug, Clone, Copy)]
pub(super) struct Queue {
    /// Memory of its keys.
    pub(super) bytes: u64,
    oldest: u32,
    newest: u32,
    /// Next key to be judged. [`NONE`]: the oldest.
    hand: u32,
}

impl Queue {
    const EMPTY: Self = Self {
        bytes: 0,
        oldest: NONE,
        newest: NONE,
        hand: NONE,
    };
}

/// Queues of an eviction policy.
#[derive(Debug, Clone)]
pub struct Queues {
    pub(super) policy: QueuePolicy,
    pub(super) queues: [Queue; EVICTION_QUEUES],
    pub(super) records: Slab<Record>,
    /// Data about each key for guests, by the same numbers. Empty for other policies.
    pub(super) notes: Slab<Notes>,
    /// Keys that a guest scored low but that were not evicted, the lowest first, with the numbers that their records had.
    pub(super) losers: Vec<(u64, u32)>,
    /// Keys evicted since the guest scored the losers.
    pub(super) evicted_unasked: usize,
    /// Queue that the guest wants to be shown next.
    pub(super) shown_next: usize,
    ghosts: Ghosts,
    has_evicted: bool,
    /// Number of keys that may be judged before one is evicted whatever the policy says.
    judge_max: usize,
}

/// Record that got another number because a record before it was removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moved {
    /// Number that the caller gave the record's key.
    pub key: u64,
    /// Old number of the record.
    pub from: u32,
    /// New number of the record.
    pub to: u32,
}

impl Queues {
    /// Creates queues without keys.
    pub fn new(policy: QueuePolicy) -> Self {
        Self {
            policy,
            queues: [Queue::EMPTY; EVICTION_QUEUES],
            records: Slab::default(),
            notes: Slab::default(),
            losers: Vec::new(),
            evicted_unasked: 0,
            shown_next: 0,
            ghosts: Ghosts::default(),
            has_evicted: false,
            judge_max: JUDGED_MAX,
        }
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.records.len() == 0
    }

    /// Memory that the queues take.
    pub fn memory_bytes(&self) -> usize {
        self.records.memory_bytes() + self.notes.memory_bytes() + self.ghosts.memory_bytes()
    }

    /// Memory that the queues take for each key in them.
    pub fn bytes_per_key(&self) -> usize {
        let has_notes = matches!(self.policy, QueuePolicy::Guest(_));
        size_of::<Record>() + usize::from(has_notes) * size_of::<Notes>()
    }

    /// Adds a key as the newest. Returns the number of its record, or `None` if all 2^32 numbers are in use.
    pub fn insert(&mut self, key: u64, bytes: usize, expires_at: Option<WallTime>, now: WallTime) -> Option<u32> {
        let returns = self.ghosts.take(key);
        self.insert_known(key, bytes, expires_at, now, returns)
    }

    /// Adds a key. `returns`: it was evicted recently, or existed before the policy began.
    pub(crate) fn insert_known(
        &mut self,
        key: u64,
        bytes: usize,
        expires_at: Option<WallTime>,
        now: WallTime,
        returns: bool,
    ) -> Option<u32> {
        let number = u32::try_from(self.len()).ok().filter(|number| *number != NONE)?;
        let queue = self.policy.queue_of(returns, self.has_evicted, &self.queues);
        self.records.push(Record {
            key: Halves::new(key),
            newer: NONE,
            older: NONE,
            bytes: clamp(bytes),
            state: seconds(now) << 8,
        });
        if matches!(self.policy, QueuePolicy::Guest(_)) {
            self.notes.push(Notes::new(expires_at, now));
        }
        self.enter(number, queue, 0);
        Some(number)
    }

    /// Returns a key's record.
    pub fn get(&self, number: u32) -> Option<&Record> {
        self.records.get(number)
    }

    /// Returns the number that the caller gave the key of a record.
    #[cfg(test)]
    pub(crate) fn key_of(&self, number: u32) -> Option<u64> {
        self.get(number).map(Record::key)
    }

    /// Counts a use of a key.
    pub fn used(&mut self, number: u32, now: WallTime) {
        if let Some(record) = self.records.get_mut(number) {
            let hits = (record.state & HITS_MAX).saturating_add(1).min(HITS_MAX);
            let state = seconds(now) << 8 | record.state & 0xe0 | hits;
            // Mostly unchanged: memory that is not written need not be written back to RAM.
            if state != record.state {
                record.state = state;
            }
        }
        if let Some(notes) = self.notes.get_mut(number) {
            notes.used(now);
        }
    }

    /// Updates the memory and the expiry of a key.
    pub fn change(&mut self, number: u32, bytes: usize, expires_at: Option<WallTime>) {
        let bytes = clamp(bytes);
        if let Some(notes) = self.notes.get_mut(number) {
            notes.set_expiry(expires_at);
        }
        if let Some(record) = self.records.get_mut(number)
            && record.bytes != bytes
        {
            let (queue, before) = (record.queue(), record.bytes);
            record.bytes = bytes;
            let queue = &mut self.queues[queue];
            queue.bytes = queue.bytes + u64::from(bytes) - u64::from(before);
        }
    }

    /// Removes a key. The last record gets the number of the removed one: the caller must update the number that it stores for that key.
    pub fn remove(&mut self, number: u32) -> Option<Moved> {
        self.get(number)?;
        self.leave(number);
        self.records.swap_remove(number);
        self.notes.swap_remove(number);
        if self.is_empty() {
            self.ghosts = Ghosts::default();
        }
        let from = u32::try_from(self.len()).unwrap_or(NONE);
        let moved = *self.records.get(number)?;
        let queue = moved.queue();
        match self.records.get_mut(moved.older) {
            Some(older) => older.newer = number,
            None => self.queues[queue].oldest = number,
        }
        match self.records.get_mut(moved.newer) {
            Some(newer) => newer.older = number,
            None => self.queues[queue].newest = number,
        }
        if self.queues[queue].hand == from {
            self.queues[queue].hand = number;
        }
        Some(Moved {
            key: moved.key(),
            from,
            to: number,
        })
    }

    /// Chooses the key to evict. Returns its number and that of its record, or `None` if there are no keys. The key stays until it is
    /// removed.
    pub fn choose(&mut self, random: &mut Random, now: WallTime) -> Option<(u64, u32)> {
        let policy = self.policy;
        if matches!(policy, QueuePolicy::Guest(_)) {
            return self.choose_least_recent(random, now);
        }
        self.begin_choice();
        loop {
            let queue = self.with_keys(policy.queue_to_shrink(&self.queues))?;
            // Keys of this queue are judged until one is evicted, even if the queue has become short because others moved out of it.
            while let Some((number, record)) = self.at_hand(queue) {
                let verdict = match self.may_judge() {
                    true => policy.judge(queue, &record),
                    false => Verdict::Evict { remember: false },
                };
                if let Some(chosen) = self.obey(queue, number, verdict) {
                    return Some(chosen);
                }
            }
        }
    }

    /// Begins an eviction, which allows a few more keys to be judged.
    pub(super) fn begin_choice(&mut self) {
        self.judge_max = (self.judge_max + JUDGED_EACH).min(JUDGED_MAX);
    }

    /// Counts a key that is to be judged. Returns `false` if too many were judged.
    pub(super) fn may_judge(&mut self) -> bool {
        let is_allowed = self.judge_max > 0;
        self.judge_max -= usize::from(is_allowed);
        is_allowed
    }

    /// Returns the wanted queue, or another one if it is empty, or `None` if all are empty.
    pub(super) fn with_keys(&self, wanted: usize) -> Option<usize> {
        let has_keys = |queue: &usize| self.queues.get(*queue).is_some_and(|queue| queue.oldest != NONE);
        Some(wanted)
            .filter(has_keys)
            .or_else(|| (0..EVICTION_QUEUES).find(has_keys))
    }

    /// Returns the next key of a queue to be judged.
    pub(super) fn at_hand(&self, queue: usize) -> Option<(u32, Record)> {
        let Queue { hand, oldest, .. } = self.queues[queue];
        let number = if hand == NONE { oldest } else { hand };
        self.get(number).map(|record| (number, *record))
    }

    /// Returns the key that is judged after this one.
    pub(super) fn behind(&self, record: &Record) -> Option<(u32, Record)> {
        self.get(record.newer).map(|newer| (record.newer, *newer))
    }

    /// Carries out the policy's verdict about the key at the hand. Returns the key if it is evicted.
    pub(super) fn obey(&mut self, queue: usize, number: u32, verdict: Verdict) -> Option<(u64, u32)> {
        let record = *self.get(number)?;
        match verdict {
            Verdict::None | Verdict::Evict { .. } => {
                self.has_evicted = true;
                self.queues[queue].hand = number;
                if verdict == (Verdict::Evict { remember: true }) {
                    let bytes = self.queues.iter().map(|queue| queue.bytes).sum();
                    self.ghosts.remember(record.key(), record.bytes, bytes, self.len());
                }
                return Some((record.key(), number));
            }
            Verdict::Keep { hits } => {
                if let Some(record) = self.records.get_mut(number) {
                    record.set_queue(queue, hits);
                }
                self.queues[queue].hand = record.newer;
            }
            Verdict::Move { to, hits } => {
                self.leave(number);
                self.enter(number, usize::from(to) % EVICTION_QUEUES, hits);
            }
        }
        None
    }

    /// Stores the 8 bytes of a key's state that belong to the guest.
    pub(super) fn keep_state(&mut self, number: u32, state: u64) {
        if let Some(notes) = self.notes.get_mut(number) {
            notes.set_state(state);
        }
    }

    /// Resets the hits of a key.
    pub(super) fn forget_hits(&mut self, number: u32) {
        if let Some(record) = self.records.get_mut(number) {
            record.state &= !HITS_MAX;
        }
    }

    /// Adds a record that is in no queue to a queue, as the newest.
    fn enter(&mut self, number: u32, to: usize, hits: u8) {
        let older = self.queues[to].newest;
        let Some(record) = self.records.get_mut(number) else {
            return;
        };
        record.set_queue(to, hits);
        (record.older, record.newer) = (older, NONE);
        let bytes = u64::from(record.bytes);
        match self.records.get_mut(older) {
            Some(older) => older.newer = number,
            None => self.queues[to].oldest = number,
        }
        self.queues[to].newest = number;
        self.queues[to].bytes += bytes;
    }

    /// Removes a record from its queue.
    fn leave(&mut self, number: u32) {
        let Some(&record) = self.get(number) else { return };
        match self.records.get_mut(record.older) {
            Some(older) => older.newer = record.newer,
            None => self.queues[record.queue()].oldest = record.newer,
        }
        match self.records.get_mut(record.newer) {
            Some(newer) => newer.older = record.older,
            None => self.queues[record.queue()].newest = record.older,
        }
        let queue = &mut self.queues[record.queue()];
        queue.bytes -= u64::from(record.bytes);
        if queue.hand == number {
            queue.hand = record.newer;
        }
    }
}

/// Converts a size to 32 bits. Keys of more than 4 GiB count as 4 GiB.
fn clamp(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn seconds(now: WallTime) -> u32 {
    let [a, b, c, ..] = (now.as_unix_millis() / 1_000).to_le_bytes();
    u32::from_le_bytes([a, b, c, 0])
}
