//! Keys of one shard.
//! Guarantees that no operation stalls, however many keys there are and however unevenly they are distributed over the slots; that their
//! memory is known to the byte, including what the allocator adds; that an idle keyspace takes less than a kilobyte; and that its
//! [`Observer`]s see every change.
//! Leaves to [`crate::Image`]: which changes are allowed, and to log them.
//!
//! Each of the 16 databases has a table of its own, so an entry needn't know its database, and removing or swapping databases takes the same
//! time however many keys they have. The queues for eviction are shared, because the memory is.

mod block;
mod database;
mod digest;
mod entry;
mod object;
mod observer;
mod position;
mod queued;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub(crate) use block::Stored;
pub use database::{Database, DatabaseNumber};
pub use entry::Entry;
pub(crate) use observer::Edit;
pub use observer::{Cause, Observed, Observer, Observers};
use position::hash_of;
pub use position::{KeyPosition, KeyPositionMap, Lookups};
use queued::Queued;
use tenure_types::WallTime;

use crate::collections::memory::class_bytes;
use crate::collections::split_table::SplitTable;
use crate::eviction::{Access, Candidate, Guest, Keys, Moved, QueuePolicy, Tracking};
use crate::{Cursor, Hash, HashField, Random, Slots};

/// Number of keys whose names are copied at once when slots are removed.
const DRAINED_AT_ONCE: usize = 4096;

/// Number of keys that are compared for an eviction while the queues of a new policy fill. As `maxmemory-samples` of Redis.
const SAMPLES_BEFORE_QUEUES: usize = 5;

/// Maximum number of keys that are prefetched at once. A processor waits for 10 to 16 reads at the same time.
pub(crate) const PREFETCHED_MAX: usize = 16;

/// Keys of one shard, with their values.
#[derive(Debug)]
pub struct Keyspace {
    seed: u64,
    /// Keys of each database, up to the last one that has any. The first table always exists.
    tables: Vec<SplitTable<Entry>>,
    /// See [`Keyspace::select`].
    selected: DatabaseNumber,
    /// Queues of the keys, for the policies that need them.
    queued: Option<Box<Queued>>,
    /// See [`Keyspace::pass_time`].
    now: WallTime,
    /// Reason for the changes that are made now.
    pub(crate) cause: Cause,
    /// Keys that were changed since the image last cleared this, for hazards and watches.
    pub(crate) written: Lookups,
    pub(crate) observers: Observers,
}

/// Data that the use of a key is recorded with.
#[derive(Debug)]
pub(crate) struct Usage<'a> {
    pub(crate) tracking: Tracking,
    pub(crate) now: WallTime,
    pub(crate) random: &'a mut Random,
}

impl Usage<'_> {
    fn record(self, entry: &mut Entry) {
        let used = entry.access().used(self.tracking, self.now, self.random);
        // Mostly unchanged: memory that is not written need not be written back to RAM.
        if used != entry.access() {
            entry.set_access(used);
        }
    }
}

impl Keyspace {
    /// Creates a keyspace without keys. All nodes of a cluster use the same seed, so that cursors of SCAN are valid on each of them.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            tables: vec![SplitTable::new(seed)],
            selected: DatabaseNumber::FIRST,
            queued: None,
            now: WallTime::from_unix_millis(0),
            cause: Cause::Write,
            written: Lookups::default(),
            observers: Observers::default(),
        }
    }

    /// Selects the database of the next positions.
    pub(crate) fn select(&mut self, database: DatabaseNumber) {
        self.selected = database;
    }

    /// Returns the selected database.
    pub fn selected(&self) -> Database<'_> {
        self.database(self.selected)
    }

    /// Returns a database.
    pub fn database(&self, number: DatabaseNumber) -> Database<'_> {
        let table = self.tables.get(number.index());
        Database { number, table }
    }

    /// Returns the databases that have keys.
    pub fn databases(&self) -> impl Iterator<Item = Database<'_>> {
        let databases = DatabaseNumber::all().take(self.tables.len());
        let databases = databases.map(|number| self.database(number));
        databases.filter(|database| !database.is_empty())
    }

    /// Returns the position of a key in the selected database, whether it exists or not.
    pub fn position(&self, key: &[u8]) -> KeyPosition {
        KeyPosition::of(hash_of(key, self.seed), self.selected)
    }

    /// Number of keys in all databases, including expired keys that are not deleted yet.
    pub fn len(&self) -> usize {
        self.tables.iter().map(SplitTable::len).sum()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of memory that all keys, their tables and queues take.
    pub(crate) fn memory_bytes(&self) -> usize {
        let tables: usize = self.tables.iter().map(SplitTable::memory_bytes).sum();
        let queues = self.queued.as_ref().map_or(0, |queued| queued.memory_bytes());
        tables + class_bytes(self.tables.capacity() * size_of::<SplitTable<Entry>>()) + queues
    }

    /// Number of keys with an expiry.
    pub fn volatile(&self) -> usize {
        self.tables.iter().map(SplitTable::volatile).sum()
    }

    /// Lower bound of the expiries of all keys and fields. `None` if there are none.
    pub fn earliest_expiry(&self) -> Option<WallTime> {
        self.tables.iter().filter_map(SplitTable::earliest).min()
    }

    /// Returns a key's entry.
    pub fn get(&self, position: KeyPosition, key: &[u8]) -> Option<&Entry> {
        self.table(position)?.find(position.hash(), |entry| entry.key() == key)
    }

    /// Gets the first 16 of these keys into the processor's cache. Its waits for memory then overlap, as they don't when one
    /// command runs after the other. Safe Rust has no instruction for prefetching, so this reads them.
    pub fn prefetch<'k>(&self, database: DatabaseNumber, keys: impl Iterator<Item = &'k [u8]>) {
        let Some(table) = self.tables.get(database.index()) else {
            return;
        };
        // Three short loops, so that the processor sees many reads at once.
        let mut hashes = [None; PREFETCHED_MAX];
        hashes
            .iter_mut()
            .zip(keys)
            .for_each(|(hash, key)| *hash = Some(hash_of(key, self.seed)));
        let entries = hashes.map(|hash| table.find(hash?, |_| true));
        std::hint::black_box(entries.into_iter().flatten().fold(0, |sum, entry| sum ^ entry.touch()));
    }

    fn table(&self, position: KeyPosition) -> Option<&SplitTable<Entry>> {
        self.tables.get(position.database().index())
    }

    fn table_mut(&mut self, position: KeyPosition) -> Option<&mut SplitTable<Entry>> {
        self.tables.get_mut(position.database().index())
    }

    /// Creates the tables up to that of this database.
    fn create_tables(&mut self, database: DatabaseNumber) {
        let missing = (database.index() + 1).saturating_sub(self.tables.len());
        if missing > 0 {
            self.tables.reserve_exact(missing);
            self.tables.extend((0..missing).map(|_| SplitTable::new(self.seed)));
        }
    }

    /// Drops the tables behind the last one that has keys.
    fn drop_empty_tables(&mut self) {
        while let [_, .., last] = self.tables.as_slice()
            && last.len() == 0
        {
            self.tables.pop();
        }
        self.tables.shrink_to_fit();
    }

    /// Whether a key exists and is expired. Takes a lookup only if a key near it may be expired.
    pub(crate) fn is_expired(&self, position: KeyPosition, key: &[u8], now: WallTime) -> bool {
        let table = self.table(position);
        let found = table.and_then(|table| table.find_due(position.hash(), now, |entry| entry.key() == key));
        found.is_some_and(|entry| entry.is_expired(now))
    }

    /// Whether any key at this position exists and is expired.
    pub(crate) fn is_any_expired(&self, position: KeyPosition, now: WallTime) -> bool {
        let table = self.table(position);
        let is_expired = |entry: &Entry| entry.is_expired(now);
        table.is_some_and(|table| table.find_due(position.hash(), now, is_expired).is_some())
    }

    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns a key's entry, and records its use.
    pub(crate) fn used(&mut self, position: KeyPosition, key: &[u8], usage: Usage<'_>) -> Option<&Entry> {
        // Not `table_mut`, which would borrow the queues, too.
        let table = self.tables.get_mut(position.database().index())?;
        let entry = table.find_mut(position.hash(), |entry| entry.key() == key)?;
        match &mut self.queued {
            Some(queued) => queued.used(position, entry),
            None => usage.record(entry),
        }
        Some(entry)
    }

    /// Sets the record of a key's use. Queue policies have no such record.
    pub(crate) fn set_access(&mut self, key: &[u8], access: Access) {
        let position = self.position(key);
        if self.queued.is_none()
            && let Some(table) = self.table_mut(position)
            && let Some(entry) = table.find_mut(position.hash(), |entry| entry.key() == key)
        {
            entry.set_access(access);
        }
    }

    /// Time since a key was last used. Meaningless unless the policy tracks it.
    pub(crate) fn idle(&self, position: KeyPosition, entry: &Entry, now: WallTime) -> Duration {
        match &self.queued {
            Some(queued) => queued.idle(position, entry, now),
            None => entry.access().idle(now),
        }
    }

    /// Changes a key's entry, if it exists. If `usage` is given, records that the change uses the key.
    fn change<R>(
        &mut self,
        position: KeyPosition,
        key: &[u8],
        usage: Option<Usage<'_>>,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let queued = &mut self.queued;
        let mut moved = None;
        let changed = self.tables.get_mut(position.database().index())?.change(
            position.hash(),
            |entry| entry.key() == key,
            |entry| {
                let access = entry.access();
                let outcome = change(entry);
                match (queued, usage) {
                    (Some(queued), usage) => {
                        // The entry may have been replaced by another. Its record stays the same.
                        entry.set_access(access);
                        if usage.is_some() {
                            queued.used(position, entry);
                        }
                        moved = queued.changed(position, entry);
                    }
                    (None, Some(usage)) => usage.record(entry),
                    (None, None) => {}
                }
                outcome
            },
        );
        self.renumber(moved);
        changed
    }

    /// Adds a key that doesn't exist yet.
    fn insert(&mut self, position: KeyPosition, mut entry: Entry) {
        if let Some(queued) = &mut self.queued {
            queued.insert(position, &mut entry);
        }
        self.create_tables(position.database());
        if let Some(table) = self.table_mut(position) {
            table.insert(position.hash(), entry);
        }
    }

    fn remove(&mut self, position: KeyPosition, key: &[u8]) -> Option<Entry> {
        let table = self.table_mut(position)?;
        let entry = table.remove(position.hash(), |entry| entry.key() == key)?;
        if table.len() == 0 {
            self.drop_empty_tables();
        }
        let moved = self.queued.as_mut().and_then(|queued| queued.remove(position, &entry));
        self.renumber(moved);
        Some(entry)
    }

    /// Updates the number of a record that has moved in the entry of its key.
    fn renumber(&mut self, moved: Option<Moved>) {
        let Some(moved) = moved else { return };
        let (position, seed) = (KeyPosition::new(moved.key), self.seed);
        let has_record = |entry: &Entry| Self::has_record(entry, position, moved.from, seed);
        if let Some(table) = self.table_mut(position)
            && let Some(entry) = table.find_mut(position.hash(), has_record)
        {
            entry.set_access(Access::in_queue(moved.to));
        }
    }

    /// Whether an entry is at this position and has this record. Others may have the same number from an earlier policy.
    fn has_record(entry: &Entry, position: KeyPosition, record: u32, seed: u64) -> bool {
        entry.access() == Access::in_queue(record) && hash_of(entry.key(), seed) == position.hash()
    }

    /// Whether a database has a key in these slots.
    pub(crate) fn has_any(&self, database: DatabaseNumber, slots: &Slots) -> bool {
        slots.ranges().any(|range| {
            let (mut from, mut is_found) = (Some(Cursor::START), false);
            while let Some(cursor) = from.filter(|_| !is_found) {
                from = (self.database(database)).scan_slots(range.clone(), cursor, 1, |_| is_found = true);
            }
            is_found
        })
    }

    /// Removes the keys of these slots from a database, and passes their entries to `take`.
    pub(crate) fn drain(
        &mut self,
        database: DatabaseNumber,
        slots: &Slots,
        mut take: impl FnMut(KeyPosition, &[u8], Entry),
    ) {
        for range in slots.ranges() {
            let mut from = Some(Cursor::START);
            while let Some(cursor) = from {
                let mut keys: Vec<Box<[u8]>> = Vec::new();
                let see = |entry: &Entry| keys.push(entry.key().into());
                from = (self.database(database)).scan_slots(range.clone(), cursor, DRAINED_AT_ONCE, see);
                for key in keys {
                    let position = KeyPosition::of(hash_of(&key, self.seed), database);
                    if let Some(entry) = self.edit_at(position, &key).remove() {
                        take(position, &key, entry);
                    }
                }
            }
        }
    }

    /// Removes and returns all keys.
    pub(crate) fn take(&mut self) -> Self {
        let mut keys = Self::new(self.seed);
        keys.queued = self.queued.as_ref().map(|queued| Box::new(queued.anew(true)));
        self.replace(keys)
    }

    /// Replaces all keys and their queues by those of another keyspace. Returns the old ones.
    pub(crate) fn replace(&mut self, mut keys: Self) -> Self {
        self.replacing(
            |_| true,
            |own| {
                std::mem::swap(&mut own.tables, &mut keys.tables);
                std::mem::swap(&mut own.queued, &mut keys.queued);
            },
        );
        keys
    }

    /// Does the same for the keys of the selected database. The old queues are returned with them.
    pub(crate) fn replace_selected(&mut self, mut keys: Self) -> Self {
        let database = self.selected;
        keys.create_tables(database);
        keys.queued = self.replacing(
            |number| *number == database,
            |own| {
                own.create_tables(database);
                std::mem::swap(&mut own.tables[database.index()], &mut keys.tables[database.index()]);
                own.restart_queues()
            },
        );
        keys
    }

    /// Swaps the keys of two databases. Returns the old queues, since freeing them may take long.
    pub(crate) fn swap(&mut self, one: DatabaseNumber, other: DatabaseNumber) -> Self {
        let mut old = Self::new(self.seed);
        old.queued = self.replacing(
            |number| [one, other].contains(number),
            |own| {
                own.create_tables(one.max(other));
                own.tables.swap(one.index(), other.index());
                own.restart_queues()
            },
        );
        old
    }

    /// Replaces the queues after many keys have changed their positions at once. All keys enter the new ones as time passes.
    fn restart_queues(&mut self) -> Option<Box<Queued>> {
        self.drop_empty_tables();
        let is_empty = self.is_empty();
        let anew = self.queued.as_ref().map(|queued| Box::new(queued.anew(is_empty)));
        std::mem::replace(&mut self.queued, anew)
    }

    /// Starts or stops keeping the keys in queues. Existing keys enter them as time passes.
    pub(crate) fn set_queues(&mut self, queues: Option<(QueuePolicy, bool)>, now: WallTime) {
        let queued = queues.map(|(policy, only_volatile)| Queued::new(policy, only_volatile, self.is_empty(), now));
        self.queued = queued.map(Box::new);
    }

    /// Sets the time. Some more of the keys that are older than the queues enter them.
    pub(crate) fn pass_time(&mut self, now: WallTime) {
        self.now = now;
        if let Some(queued) = &mut self.queued {
            queued.pass_time(&mut self.tables, now);
        }
    }

    /// Returns the key that the queue policy or the guest evicts next, with its position, or `None` if there is none.
    pub(crate) fn next_of_queues(
        &mut self,
        mut guest: Option<&mut Guest>,
        random: &mut Random,
    ) -> Option<(KeyPosition, Box<[u8]>)> {
        let seed = self.seed;
        while let Some((key, record)) = self.queued.as_mut()?.choose(guest.as_deref_mut(), random) {
            let position = KeyPosition::new(key);
            let has_record = |entry: &Entry| Self::has_record(entry, position, record, seed);
            let table = self.table(position);
            if let Some(entry) = table.and_then(|table| table.find(position.hash(), has_record)) {
                return Some((position, entry.key().into()));
            }
            // No key has this record. It is removed, or it would be chosen again and again.
            let moved = self.queued.as_mut().and_then(|queued| queued.drop_record(record));
            self.renumber(moved);
        }
        // Until all keys are in the queues, the least recently used of a few is evicted.
        let (queued, mut ids) = (self.queued.as_ref()?, Vec::new());
        self.candidates(queued.only_volatile())
            .sample(SAMPLES_BEFORE_QUEUES, random, |key| ids.push(key.id()));
        let idle = |id: &u64| {
            let position = KeyPosition::new(*id);
            Some(queued.idle(position, self.entry_at(position)?, queued.now()))
        };
        self.key_at(ids.into_iter().max_by_key(idle)?)
    }

    /// Returns the key that a sampler chose, with its position.
    pub(crate) fn key_at(&self, id: u64) -> Option<(KeyPosition, Box<[u8]>)> {
        let position = KeyPosition::new(id);
        Some((position, self.entry_at(position)?.key().into()))
    }

    /// Returns the entry at a position, or one of them.
    pub(crate) fn entry_at(&self, position: KeyPosition) -> Option<&Entry> {
        let is_there = |entry: &Entry| hash_of(entry.key(), self.seed) == position.hash();
        self.table(position)?.find(position.hash(), is_there)
    }

    /// Passes some keys of one database to `take` that are expired or may have expired fields, from this position on. Returns the position
    /// at which to continue, in the same database, or `None` if there are none. See [`SplitTable::visit_due`].
    pub(crate) fn visit_due(
        &mut self,
        from: KeyPosition,
        now: WallTime,
        take: &mut dyn FnMut(&Entry) -> bool,
    ) -> Option<KeyPosition> {
        let mut first = from.hash();
        for database in DatabaseNumber::all().skip(from.database().index()) {
            let table = self.tables.get_mut(database.index())?;
            if let Some(next) = table.visit_due(first, now, take) {
                return Some(KeyPosition::of(next, database));
            }
            first = 0;
        }
        None
    }

    /// Passes some expired fields of a hash to `take`, and removes none. Returns the number of leaves read. See [`Hash::take_expired`].
    pub(crate) fn visit_due_fields(
        &mut self,
        key: &[u8],
        random: &mut Random,
        take: impl FnMut(HashField<'_>) -> bool,
    ) -> usize {
        let now = self.now;
        let search = |entry: &mut Entry| Some(entry.get_mut::<Hash>()?.take_expired(now, random, take));
        self.change(self.position(key), key, None, search)
            .flatten()
            .unwrap_or(0)
    }

    /// Returns the keys for a sampler: all keys, or only those with an expiry.
    pub(crate) fn candidates(&self, only_volatile: bool) -> impl Keys {
        Candidates {
            keyspace: self,
            only_volatile,
        }
    }

    #[cfg(test)]
    pub(crate) fn recount(&self) -> usize {
        let queues = self.queued.as_ref().map_or(0, |queued| queued.recount(&self.tables));
        let tables: usize = self.tables.iter().map(SplitTable::recount).sum();
        tables + class_bytes(self.tables.len() * size_of::<SplitTable<Entry>>()) + queues
    }
}

/// Keys that can be evicted. Their ids are their positions.
#[derive(Debug)]
struct Candidates<'a> {
    keyspace: &'a Keyspace,
    only_volatile: bool,
}

impl Candidates<'_> {
    /// Number of keys in a table that can be evicted.
    fn count_in(&self, table: &SplitTable<Entry>) -> usize {
        match self.only_volatile {
            true => table.volatile(),
            false => table.len(),
        }
    }
}

/// Entry in a database.
struct Found<'a> {
    entry: &'a Entry,
    database: DatabaseNumber,
    seed: u64,
}

impl Keys for Candidates<'_> {
    type Key<'a>
        = Found<'a>
    where
        Self: 'a;

    /// All keys come from one database. The more keys it has, the more likely it is chosen.
    fn sample(&self, count: usize, random: &mut Random, mut see: impl FnMut(Found<'_>)) {
        let (tables, seed) = (&self.keyspace.tables, self.keyspace.seed);
        let all = tables.iter().map(|table| self.count_in(table)).sum();
        if all == 0 {
            return;
        }
        let mut number = random.below(all);
        for (table, database) in tables.iter().zip(DatabaseNumber::all()) {
            let here = self.count_in(table);
            if number >= here {
                number -= here;
                continue;
            }
            let see = |entry| see(Found { entry, database, seed });
            return match self.only_volatile {
                true => table.random_volatile(count, random, see),
                false => table.random_some(count, random, see),
            };
        }
    }

    fn find(&self, id: u64) -> Option<Found<'_>> {
        let position = KeyPosition::new(id);
        let entry = self.keyspace.entry_at(position)?;
        let is_candidate = !self.only_volatile || entry.expires_at().is_some();
        is_candidate.then_some(Found {
            entry,
            database: position.database(),
            seed: self.keyspace.seed,
        })
    }
}

impl Candidate for Found<'_> {
    fn id(&self) -> u64 {
        KeyPosition::of(hash_of(self.entry.key(), self.seed), self.database).get()
    }

    fn access(&self) -> Access {
        self.entry.access()
    }

    fn bytes(&self) -> usize {
        self.entry.memory_bytes()
    }

    fn expires_at(&self) -> Option<WallTime> {
        self.entry.expires_at()
    }
}
