//! Image: the data of one shard, and its clock.
//! Every change is an [`Effect`], which is encoded for the log as it is applied; replicas apply it with the same code. Only
//! [`crate::rdb::read`] adds data without effects. Every key that is looked up or changed is recorded, whether it exists or not: the server
//! holds a reply back until earlier writes to these keys are committed.
//! Leaves to the server: when a turn begins and ends, when there is time to delete expired keys, and which writes are not committed yet.

mod apply;
mod changed;
mod compute;
mod evict;
mod expire;
mod export;
mod inherit;
mod load;
mod notify;
mod portions;
mod sample;
mod undo;
mod write;

use std::cell::Cell;
use std::time::Duration;

use tenure_types::{Epoch, EvictionPolicy, PolicyKind, WallTime};

pub use self::changed::{ChangedKey, ChangedKeys};
pub(crate) use self::expire::Clock;
pub use self::inherit::{InheritError, Parent};
use self::undo::Undo;
pub(crate) use self::write::Events;
use crate::event::Event;
use crate::eviction::{Access, Method, QueuePolicy, Sampler, Tracking};
use crate::keyspace::{Entry, KeyPosition, Keyspace, PREFETCHED_MAX, Usage};
use crate::rdb::Export;
use crate::slices::{self, OpenTurn};
use crate::{
    Cause, CommandError, DatabaseNumber, Effect, EffectError, Effects, Lookups, Messages, Metadata, Observer,
    Observers, Random, ValueRef,
};

/// Maximum bytes before the key in an encoded [`Effect::Remove`], with an [`Effect::Select`] before it.
const REMOVE_HEAD_BYTES: usize = 13;

/// Largest expected difference between the clocks of two owners. Within it, a new owner continues from the later time, so that an expired
/// key does not come back. A time further ahead was wrong, and must not make keys expire.
const SKEW_MAX_MILLIS: u64 = 10_000;

/// Number of keys by which the average time to live is estimated.
const EXPIRIES_SAMPLED: usize = 64;

/// Options of an image.
#[derive(Debug, Clone, Copy)]
pub struct ImageOptions {
    /// Seed of the cluster for hashes of keys. The same on all of its nodes, and secret.
    pub seed: u64,
    /// Bytes of memory that keys and metadata may take before the policy evicts some keys. `None`: no limit.
    pub memory_bytes_max: Option<usize>,
    /// Eviction policy.
    pub policy: EvictionPolicy,
    /// Maximum bytes of a request. A smaller request may unpack to as many bytes.
    pub request_bytes_max: usize,
}

impl ImageOptions {
    /// Returns the options of an image without a memory limit, which evicts nothing.
    pub const fn unlimited(seed: u64, request_bytes_max: usize) -> Self {
        Self {
            seed,
            memory_bytes_max: None,
            policy: EvictionPolicy::NoEviction,
            request_bytes_max,
        }
    }
}

/// Treatment of expired keys by a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Primary: deletes the key with an effect.
    Primary,
    /// Primary with less credit than a record may take, or without credit until the appends in flight are acknowledged: deletes the key,
    /// but refuses the command if the deletion would make the effects larger than a record. A single record may exceed the credit, and
    /// larger effects wait for more credit anyway.
    Overdrawn,
    /// Primary without credit: refuses the command, because the deletion could not be logged.
    Starved,
    /// Replica: hides the key. The primary deletes it.
    Replica,
}

/// Counters since the image was created, or since [`Image::forget_stats`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Stats {
    /// Lookups of reads that found their key.
    pub hits: u64,
    /// Lookups of reads that did not find their key.
    pub misses: u64,
    /// Keys deleted because they had expired.
    pub expired: u64,
    /// Fields of hashes deleted because they had expired.
    pub expired_fields: u64,
    /// Keys deleted because memory was full.
    pub evicted: u64,
}

/// Data of one shard.
#[derive(Debug)]
pub struct Image {
    keyspace: Keyspace,
    metadata: Metadata,
    /// Memory of the metadata of the [`Parent`]s that have not been joined yet.
    parents_bytes: usize,
    messages: Messages,
    options: ImageOptions,
    mode: Mode,
    /// Time of this turn, or of the newest record that was replayed since. Moves back only by more than [`SKEW_MAX_MILLIS`].
    now: WallTime,
    lookups: Lookups,
    /// Whether this command has treated a stored field or key as missing because it is expired.
    has_hidden: Cell<bool>,
    /// Last key whose use this command has counted: a write to it is not counted as a second use.
    used: Option<KeyPosition>,
    /// See [`Image::count_hits_of`].
    counts_hits: bool,
    /// See [`Image::count_uses`].
    counts_uses: bool,
    effects: Vec<u8>,
    /// Database that the effects have selected. They begin in the first one.
    effects_database: DatabaseNumber,
    stats: Stats,
    /// Position at which the search for expired keys continues.
    expire_from: KeyPosition,
    /// Chooses keys to evict, for the policies that sample them.
    sampler: Sampler,
    /// Kind of the guest that chooses the keys to evict instead of the policy.
    guest: Option<PolicyKind>,
    /// Decides which accesses count for a frequency, and which expired fields are deleted first. Replicas needn't agree on it.
    random: Random,
    /// Notes that undo the changes since [`Image::begin_undoable`]. Boxed, because mostly there are none.
    undo: Option<Box<Undo>>,
    /// Slices that were replayed of a turn whose last slice has not arrived. The data doesn't contain them yet.
    open: Option<OpenTurn>,
    /// See [`Image::unpacked_bytes`].
    unpacked_bytes: usize,
    /// Memory that effects have left behind which were tried and undone above the ceiling, in bytes.
    leaked_bytes: usize,
    /// See [`Image::discard_by`].
    discard: fn(Discarded),
}

/// Smallest value that is passed to [`Image::discard_by`]: freeing it takes longer than starting a thread.
const LARGE_BYTES: usize = 1 << 20;

/// Removed values that take long to free.
#[derive(Debug)]
pub struct Discarded(#[expect(dead_code, reason = "it is only to be dropped")] Removed);

#[derive(Debug)]
#[expect(dead_code, reason = "they are only to be dropped")]
enum Removed {
    Value(Entry),
    All(Keyspace),
    Notes(Box<Undo>),
    Export(Box<Export>),
}

impl Image {
    /// Creates an empty image.
    pub fn new(options: ImageOptions) -> Self {
        let mut keyspace = Keyspace::new(options.seed);
        let now = WallTime::from_unix_millis(0);
        keyspace.set_queues(queues(Method::of(options.policy), options.policy), now);
        Self {
            keyspace,
            metadata: Metadata::default(),
            parents_bytes: 0,
            messages: Messages::default(),
            options,
            mode: Mode::Replica,
            now,
            lookups: Lookups::default(),
            has_hidden: Cell::new(false),
            used: None,
            counts_hits: true,
            counts_uses: true,
            effects: Vec::new(),
            effects_database: DatabaseNumber::FIRST,
            stats: Stats::default(),
            expire_from: KeyPosition::FIRST,
            sampler: Sampler::default(),
            guest: None,
            random: Random::new(options.seed),
            undo: None,
            open: None,
            unpacked_bytes: 0,
            leaked_bytes: 0,
            discard: drop,
        }
    }

    /// Sets the function that frees large removed values, since freeing millions of elements takes seconds. Without it they are freed at
    /// once.
    pub fn discard_by(&mut self, discard: fn(Discarded)) {
        self.discard = discard;
    }

    fn discard(&self, entry: Entry) {
        if entry.memory_bytes() >= LARGE_BYTES {
            (self.discard)(Discarded(Removed::Value(entry)));
        }
    }

    fn discard_keys(&self, keys: Keyspace) {
        if keys.memory_bytes() >= LARGE_BYTES {
            (self.discard)(Discarded(Removed::All(keys)));
        }
    }

    /// Begins a turn. `now` is the time of all commands until the next turn.
    pub fn begin_turn(&mut self, now: WallTime, mode: Mode) {
        self.pass_time(now);
        self.mode = mode;
    }

    fn pass_time(&mut self, now: WallTime) {
        let was_wrong = now.as_unix_millis().saturating_add(SKEW_MAX_MILLIS) < self.now.as_unix_millis();
        self.now = if was_wrong { now } else { self.now.max(now) };
        self.keyspace.pass_time(self.now);
    }

    /// Changes the treatment of expired keys.
    pub fn set_mode(&mut self, mode: Mode) {
        self.mode = mode;
    }

    /// Selects the database for the commands and effects that follow.
    pub fn select(&mut self, database: DatabaseNumber) {
        self.keyspace.select(database);
    }

    /// Returns the selected database.
    pub fn selected(&self) -> DatabaseNumber {
        self.keyspace.selected().number()
    }

    /// Runs a function in another database.
    pub(crate) fn within<R>(&mut self, database: DatabaseNumber, run: impl FnOnce(&mut Self) -> R) -> R {
        let selected = self.selected();
        self.select(database);
        let outcome = run(self);
        self.select(selected);
        outcome
    }

    /// Runs a function whose changes of keys have this cause.
    fn because<R>(&mut self, cause: Cause, run: impl FnOnce(&mut Self) -> R) -> R {
        let outer = std::mem::replace(&mut self.keyspace.cause, cause);
        let outcome = run(self);
        self.keyspace.cause = outer;
        outcome
    }

    /// Time of this turn.
    pub fn now(&self) -> WallTime {
        self.now
    }

    /// Keys of all databases, for counting and scanning. A command whose reply depends on them must call [`Image::look_at_all`] too.
    pub fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Data besides keys. A command whose reply depends on it must call [`Image::look_at_metadata`] too.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// Observers of the keys.
    #[inline]
    pub fn observers(&mut self) -> &mut Observers {
        &mut self.keyspace.observers
    }

    /// Runs a function on the observer of a type, if there is one, while it can read the image.
    #[inline]
    pub fn with_observer<T: Observer, R>(&mut self, run: impl FnOnce(&mut T, &Self) -> R) -> Option<R> {
        if self.keyspace.observers.is_empty() {
            return None;
        }
        self.lend_observer(run)
    }

    #[inline(never)]
    fn lend_observer<T: Observer, R>(&mut self, run: impl FnOnce(&mut T, &Self) -> R) -> Option<R> {
        let mut observer = self.observers().remove()?;
        let outcome = run(&mut observer, self);
        self.observers().insert(observer);
        Some(outcome)
    }

    /// Digest of all data, without access data: keys with their databases, values and expiries, and the metadata.
    pub fn digest(&self) -> u64 {
        self.keyspace.digest().wrapping_add(self.metadata.digest())
    }

    /// Options of the image.
    pub fn options(&self) -> &ImageOptions {
        &self.options
    }

    /// Returns a key's entry, of any type, and records the access for eviction.
    pub fn entry(&mut self, key: &[u8]) -> Result<Option<&Entry>, CommandError> {
        Ok(self.entry_with_clock(key)?.0)
    }

    /// Does the same, and also returns the clock by which fields expire.
    #[inline]
    pub(crate) fn entry_with_clock(&mut self, key: &[u8]) -> Result<(Option<&Entry>, Clock<'_>), CommandError> {
        self.used = self.look_up(key)?;
        self.sample_use(key);
        let usage = Usage {
            tracking: self.tracking(),
            now: self.now,
            random: &mut self.random,
        };
        let found = self.used.and_then(|position| match self.counts_uses {
            true => self.keyspace.used(position, key, usage),
            false => self.keyspace.get(position, key),
        });
        match found {
            Some(_) => self.stats.hits += u64::from(self.counts_hits),
            None => self.stats.misses += u64::from(self.counts_hits),
        }
        Ok((found, Clock::new(self.now, &self.has_hidden)))
    }

    /// Sets whether accesses to existing keys count for eviction and for their idle time. They do by default.
    pub fn count_uses(&mut self, counts: bool) {
        self.counts_uses = counts;
    }

    /// Stores the access data of a restored key, if the policy uses it. Access data is not replicated.
    pub(crate) fn set_access(&mut self, key: &[u8], idle: Option<Duration>, frequency: Option<u8>) {
        if let Some(access) = Access::known(self.tracking(), self.now, idle, frequency) {
            self.keyspace.set_access(key, access);
        }
    }

    /// Returns a key's entry, of any type, without recording the access.
    pub fn peek(&mut self, key: &[u8]) -> Result<Option<&Entry>, CommandError> {
        let position = self.look_up(key)?;
        Ok(position.and_then(|position| self.keyspace.get(position, key)))
    }

    /// Does the same for a command that reports on the key, such as TTL. That counts as a hit or a miss.
    pub(crate) fn inspect(&mut self, key: &[u8]) -> Result<Option<&Entry>, CommandError> {
        let found = self.look_up(key)?.and_then(|position| self.keyspace.get(position, key));
        self.stats.hits += u64::from(self.counts_hits && found.is_some());
        self.stats.misses += u64::from(self.counts_hits && found.is_none());
        Ok(found)
    }

    /// Returns the value of a key as a type, such as `&Hash` or `&[u8]`. Fails if the key holds another type.
    pub fn get<'a, T: TryFrom<ValueRef<'a>>>(&'a mut self, key: &[u8]) -> Result<Option<T>, CommandError> {
        let value = self.entry(key)?.map(Entry::value);
        value.map(T::try_from).transpose().map_err(|_| CommandError::WrongType)
    }

    /// Returns the values of several keys, as [`Image::get`] does.
    pub fn get_all<'a, 'k, T: TryFrom<ValueRef<'a>>>(
        &'a mut self,
        keys: impl Iterator<Item = &'k [u8]> + Clone,
    ) -> Result<Vec<Option<T>>, CommandError> {
        let mut exist = Vec::new();
        for key in keys.clone() {
            exist.push(self.entry(key)?.is_some());
        }
        let value = |(key, exists): (&[u8], bool)| {
            let value = self.peek_stored(key).filter(|_| exists);
            value.map(T::try_from).transpose().map_err(|_| CommandError::WrongType)
        };
        keys.zip(exist).map(value).collect()
    }

    /// Returns the string at a key.
    pub fn string(&mut self, key: &[u8]) -> Result<Option<&[u8]>, CommandError> {
        self.get(key)
    }

    /// Returns the value of a key, even if it is expired. Records no lookup.
    fn peek_stored(&self, key: &[u8]) -> Option<ValueRef<'_>> {
        let entry = self.keyspace.get(self.keyspace.position(key), key);
        entry.map(Entry::value)
    }

    /// Returns the value of a key as a type, even if it is expired. Records no lookup.
    fn stored<'a, T: TryFrom<ValueRef<'a>>>(&'a self, key: &[u8]) -> Option<T> {
        self.peek_stored(key)?.try_into().ok()
    }

    /// Returns the value of a key that the command has looked up before, or `None` if it is expired or of another type.
    pub(crate) fn live<'a, T: TryFrom<ValueRef<'a>>>(&'a self, key: &[u8]) -> Option<T> {
        let entry = self.keyspace.get(self.keyspace.position(key), key)?;
        entry.value().try_into().ok().filter(|_| !self.is_expired(entry))
    }

    /// Returns the value of a key as a type, or `None` if it is expired or of another type. Deletes nothing and records no access, so a
    /// command can read millions of keys. It must call [`Image::look_at_all`] too.
    pub(crate) fn unexpired<'a, T: TryFrom<ValueRef<'a>>>(&'a self, key: &[u8]) -> Option<T> {
        let entry = self.keyspace.selected().get(key)?;
        entry.value().try_into().ok().filter(|_| !self.clock().hides_key(entry))
    }

    /// Returns the clock by which a command hides what is expired.
    pub(crate) fn clock(&self) -> Clock<'_> {
        Clock::new(self.now, &self.has_hidden)
    }

    /// Records the lookup of a key. Returns its position, or `None` if the key is expired.
    fn look_up(&mut self, key: &[u8]) -> Result<Option<KeyPosition>, CommandError> {
        let position = self.keyspace.position(key);
        self.lookups.keys.push(position);
        if !self.keyspace.is_expired(position, key, self.now) {
            return Ok(Some(position));
        }
        let before = self.effects.len();
        let after = before + REMOVE_HEAD_BYTES + key.len();
        let outgrows_record = before < slices::SLICE_BYTES_MAX && after >= slices::SLICE_BYTES_MAX;
        match self.mode {
            Mode::Overdrawn if outgrows_record => return Err(CommandError::NoCreditToExpire),
            Mode::Primary | Mode::Overdrawn => {
                self.write_removal(Cause::Expiry, Event::EXPIRED, Effect::Remove { key });
                self.stats.expired += 1;
            }
            Mode::Starved => return Err(CommandError::NoCreditToExpire),
            Mode::Replica => {}
        }
        Ok(None)
    }

    /// Whether an entry is expired.
    pub fn is_expired(&self, entry: &Entry) -> bool {
        entry.is_expired(self.now)
    }

    /// Whether a key at this position is expired but not deleted yet.
    pub fn is_any_expired(&self, position: KeyPosition) -> bool {
        self.keyspace.is_any_expired(position, self.now)
    }

    /// Records that the reply depends on all keys of the shard.
    pub fn look_at_all(&mut self) {
        self.lookups.all = true;
    }

    /// Records that the reply depends on the metadata.
    pub fn look_at_metadata(&mut self) {
        self.lookups.keys.push(KeyPosition::METADATA);
    }

    /// Replays a record that was written under this epoch at this time. Returns whether the data is now that after a complete turn; a slice
    /// that is followed by others changes nothing yet.
    pub fn replay_record(&mut self, epoch: Epoch, written_at: WallTime, payload: &[u8]) -> Result<bool, EffectError> {
        let Some(effects) = slices::read(&mut self.open, epoch, payload)? else {
            return Ok(false);
        };
        self.replay(written_at, &effects)?;
        Ok(true)
    }

    /// Bytes that were replayed of a turn whose last slice has not arrived.
    pub fn open_turn_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, OpenTurn::read_bytes)
    }

    /// Drops the slices of a turn whose last slice has not arrived, because a fence has cut it off or the replay ends here. Returns whether
    /// there were any.
    pub fn drop_open_turn(&mut self) -> bool {
        self.open.take().is_some()
    }

    /// Applies the effects of one or several turns that were written at this time. [`Image::written`] returns their keys.
    pub fn replay(&mut self, written_at: WallTime, effects: &[u8]) -> Result<(), EffectError> {
        self.pass_time(written_at);
        self.forget_lookups();
        self.within(DatabaseNumber::FIRST, |image| {
            let mut effects = Effects::of(effects);
            loop {
                let batch: Vec<_> = effects.by_ref().take(PREFETCHED_MAX).collect();
                if batch.is_empty() {
                    return Ok(());
                }
                let keys = batch.iter().filter_map(|effect| effect.as_ref().ok()?.usual_key());
                image.keyspace.prefetch(image.selected(), keys);
                batch
                    .into_iter()
                    .try_for_each(|effect| image.apply(&effect?).map(drop))?;
            }
        })
    }

    /// Returns the encoded effects since the last call, without those that can still be undone. Empty if nothing was changed.
    pub fn take_effects(&mut self) -> Vec<u8> {
        let Some(undo) = &mut self.undo else {
            self.effects_database = DatabaseNumber::FIRST;
            return std::mem::take(&mut self.effects);
        };
        let (settled_bytes, database) = std::mem::replace(&mut undo.effects, (0, DatabaseNumber::FIRST));
        let undoable = self.effects.split_off(settled_bytes);
        let settled = std::mem::take(&mut self.effects);
        if database != DatabaseNumber::FIRST && !undoable.is_empty() {
            // The next record begins in the first database again.
            Effect::Select { database }.encode(&mut self.effects);
        }
        self.effects.extend_from_slice(&undoable);
        if undoable.is_empty() {
            self.effects_database = DatabaseNumber::FIRST;
        }
        settled
    }

    /// Bytes that [`Image::take_effects`] would return.
    pub fn settled_bytes(&self) -> usize {
        self.undo.as_ref().map_or(self.effects.len(), |undo| undo.effects.0)
    }

    /// Bytes of effects that were not taken yet.
    pub fn effects_bytes(&self) -> usize {
        self.effects.len()
    }

    /// Keys looked up since [`Image::forget_lookups`].
    pub fn lookups(&self) -> &Lookups {
        &self.lookups
    }

    /// Keys changed since [`Image::forget_lookups`].
    pub fn written(&self) -> &Lookups {
        &self.keyspace.written
    }

    /// Resets the recorded lookups and changes. Called before each command.
    pub fn forget_lookups(&mut self) {
        self.used = None;
        self.has_hidden.set(false);
        self.forget_sampled_uses();
        for notes in [&mut self.lookups, &mut self.keyspace.written] {
            notes.keys.clear();
            notes.all = false;
        }
    }

    /// Average time to live of the keys of a database that have an expiry, estimated from some of them. Zero if there are none.
    pub fn average_time_to_live(&mut self, database: DatabaseNumber) -> Duration {
        let (mut sum, mut count) = (Duration::ZERO, 0);
        let times = |entry: &Entry| {
            let left = entry
                .expires_at()
                .map(|at| at.as_unix_millis().saturating_sub(self.now.as_unix_millis()));
            sum += Duration::from_millis(left.unwrap_or_default());
            count += 1;
        };
        let database = self.keyspace.database(database);
        database.random_volatile(EXPIRIES_SAMPLED, &mut self.random, times);
        sum.checked_div(count).unwrap_or_default()
    }

    /// Returns the counters.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Resets the counters.
    pub fn forget_stats(&mut self) {
        self.stats = Stats::default();
    }

    /// Time since a key was last read or written. Meaningless unless the policy tracks it.
    pub fn idle(&self, key: &[u8]) -> Duration {
        let position = self.keyspace.position(key);
        let entry = self.keyspace.get(position, key);
        entry.map_or(Duration::ZERO, |entry| self.keyspace.idle(position, entry, self.now))
    }

    /// Frequency at which a key is read or written, on the logarithmic scale of Redis. Meaningless unless the policy tracks it.
    pub fn frequency(&self, key: &[u8]) -> u8 {
        let entry = self.keyspace.get(self.keyspace.position(key), key);
        entry.map_or(0, |entry| entry.access().frequency(self.now))
    }

    /// Kind of data that is recorded of the use of keys.
    pub fn tracking(&self) -> Tracking {
        self.eviction_method().tracking(self.sampler.age())
    }

    /// Method by which the next key to evict is chosen.
    fn eviction_method(&self) -> Method {
        match self.guest {
            Some(kind) => Method::Queues(QueuePolicy::Guest(kind)),
            None => Method::of(self.options.policy),
        }
    }

    /// Access data of a key that is created now.
    pub(crate) fn first_access(&self) -> Access {
        Access::first(self.tracking(), self.now)
    }
}

/// Returns the queues that a method needs, and whether they contain only keys with an expiry.
fn queues(method: Method, policy: EvictionPolicy) -> Option<(QueuePolicy, bool)> {
    match method {
        Method::Queues(queues) => Some((queues, policy.is_volatile())),
        Method::Never | Method::Samples(_) => None,
    }
}
