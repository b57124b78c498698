//! Portions of a parent in a resharding: the data that each of its children inherits, and a limit for each.
//! Guarantees that no effect takes a portion beyond its limit, whatever is deleted in others, and that nothing grows while the size of a
//! portion with a limit is unknown. A child can't refuse what its parent has written, so this is what keeps it below its ceiling.
//! Leaves to the caller: to count the keys that exist already, step by step.

use tenure_types::Portion;

use super::Image;
use crate::collections::split_table::Item;
use crate::slot::SLOTS;
use crate::{Cursor, DatabaseNumber, Entry, Observed, Observer, Slots, key_slot};

/// Observer that counts the keys of each portion.
#[derive(Debug)]
struct Portions {
    slots: Vec<Slots>,
    /// Index of the portion of each slot.
    of_slot: Box<[usize]>,
    /// Limit of each portion. Empty: there are none yet.
    bytes_max: Vec<u64>,
    databases: Vec<Counted>,
}

/// Keys of a database that were counted: those before a cursor.
#[derive(Debug, Clone)]
struct Counted {
    /// `None`: all.
    until: Option<Cursor>,
    /// Size of each portion. Empty until a key is counted.
    sizes: Vec<Size>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Size {
    keys: usize,
    /// Memory of the keys outside of their table.
    heap_bytes: usize,
}

impl Image {
    /// Divides the data into portions with these slots and limits. No slots: ends that. No limits: only measures.
    pub fn set_portions(&mut self, slots: Vec<Slots>, bytes_max: Vec<u64>) {
        match self.observers().get_mut::<Portions>() {
            Some(known) if known.slots == slots => known.bytes_max = bytes_max,
            _ if slots.is_empty() => drop(self.observers().remove::<Portions>()),
            _ => self.observers().insert(Box::new(Portions::new(slots, bytes_max))),
        }
    }

    /// Counts about this many keys of each database for the portions. Returns whether more are left.
    pub fn count_portions(&mut self, keys: usize) -> bool {
        let count = |portions: &mut Portions, image: &Self| {
            for database in DatabaseNumber::all() {
                if let Some(from) = portions.databases[database.index()].until {
                    let see = |entry: &Entry| portions.size_of(database, entry).add(entry);
                    let until = image.keyspace.database(database).scan(from, keys, see);
                    portions.databases[database.index()].until = until;
                }
            }
            !portions.is_counted()
        };
        self.with_observer(count) == Some(true)
    }

    /// Returns the portions, without changes that can still be undone. A limit is missing if it may not hold because of these: they have passed
    /// it, or began before the keys were counted. The size is 0 in that last case. Empty until the keys are counted.
    pub fn portions(&self) -> Vec<Portion> {
        let (Some(portions), now) = (self.keyspace.observers.get::<Portions>(), self.portion_bytes()) else {
            return Vec::new();
        };
        let settled = self.undoable().last().map_or(&now, |undo| &undo.portion_bytes);
        let portion = |(index, now): (usize, &u64)| {
            let (bytes, bytes_max) = (settled.get(index).copied(), portions.bytes_max.get(index).copied());
            Portion {
                bytes: bytes.unwrap_or(0),
                bytes_max: bytes_max.filter(|max| bytes.is_some_and(|bytes| *now <= bytes.max(*max))),
            }
        };
        now.iter().enumerate().map(portion).collect()
    }

    /// Bytes by which every portion may still grow. `None` if they have no limits.
    #[inline]
    pub fn portion_room_bytes(&self) -> Option<usize> {
        if self.keyspace.observers.is_empty() {
            return None;
        }
        self.smallest_room_bytes()
    }

    #[inline(never)]
    fn smallest_room_bytes(&self) -> Option<usize> {
        let limits = &self.keyspace.observers.get::<Portions>()?.bytes_max;
        limits.first()?;
        let rooms = (limits.iter().zip(self.portion_bytes())).map(|(max, bytes)| max.saturating_sub(bytes));
        Some(usize::try_from(rooms.min().unwrap_or(0)).unwrap_or(usize::MAX))
    }

    /// Returns the memory of each portion: its keys, their share of the tables and queues, and all metadata. Empty while that is unknown.
    pub(super) fn portion_bytes(&self) -> Vec<u64> {
        let portions = self.keyspace.observers.get::<Portions>();
        let Some(portions) = portions.filter(|portions| portions.is_counted()) else {
            return Vec::new();
        };
        let mut sizes = vec![Size::default(); portions.slots.len()];
        for counted in &portions.databases {
            for (all, size) in sizes.iter_mut().zip(&counted.sizes) {
                (all.keys, all.heap_bytes) = (all.keys + size.keys, all.heap_bytes + size.heap_bytes);
            }
        }
        let heap_bytes = sizes.iter().map(|size| size.heap_bytes).sum();
        let shared_bytes = self.keyspace.memory_bytes().saturating_sub(heap_bytes);
        let key_bytes = shared_bytes.div_ceil(self.keyspace.len().max(1));
        let bytes = |size: &Size| (size.heap_bytes + size.keys * key_bytes + self.metadata.memory_bytes()) as u64;
        sizes.iter().map(bytes).collect()
    }
}

impl Portions {
    fn new(slots: Vec<Slots>, bytes_max: Vec<u64>) -> Self {
        let mut of_slot = vec![0; SLOTS.into()].into_boxed_slice();
        for (index, slots) in slots.iter().enumerate() {
            for range in slots.ranges() {
                of_slot[range.start().get().into()..=range.end().get().into()].fill(index);
            }
        }
        Self {
            slots,
            of_slot,
            bytes_max,
            databases: vec![Counted::until(Some(Cursor::START)); DatabaseNumber::all().count()],
        }
    }

    fn is_counted(&self) -> bool {
        self.databases.iter().all(|counted| counted.until.is_none())
    }

    fn size_of(&mut self, database: DatabaseNumber, entry: &Entry) -> &mut Size {
        let sizes = &mut self.databases[database.index()].sizes;
        sizes.resize(self.slots.len(), Size::default());
        &mut sizes[self.of_slot[usize::from(key_slot(entry.key()).get())]]
    }

    /// Returns the entry of a change, if it exists and the count has passed it.
    fn counted<'a>(&self, seen: Observed<'a>) -> Option<&'a Entry> {
        let ((position, key), until) = (seen.key?, self.databases[seen.database.number().index()].until);
        let is_counted = until.is_none_or(|until| position.cursor().first_hash() < until.first_hash());
        is_counted.then(|| seen.database.get(key))?
    }
}

impl Observer for Portions {
    fn before(&mut self, seen: Observed<'_>) {
        if let Some(entry) = self.counted(seen) {
            self.size_of(seen.database.number(), entry).subtract(entry);
        }
    }

    fn after(&mut self, seen: Observed<'_>) {
        if seen.key.is_none() {
            let until = (!seen.database.is_empty()).then_some(Cursor::START);
            self.databases[seen.database.number().index()] = Counted::until(until);
        } else if let Some(entry) = self.counted(seen) {
            self.size_of(seen.database.number(), entry).add(entry);
        }
    }
}

impl Counted {
    const fn until(until: Option<Cursor>) -> Self {
        let sizes = Vec::new();
        Self { until, sizes }
    }
}

impl Size {
    fn add(&mut self, entry: &Entry) {
        (self.keys, self.heap_bytes) = (self.keys + 1, self.heap_bytes + entry.heap_bytes());
    }

    fn subtract(&mut self, entry: &Entry) {
        self.keys = self.keys.saturating_sub(1);
        self.heap_bytes = self.heap_bytes.saturating_sub(entry.heap_bytes());
    }
}
