//! Observers: code that sees each change of a key, before and after it. Exports, tracking and samples are observers.
//! Guarantees that an observer sees every change, whatever its [`Cause`]: the rest of the engine can only change keys through an
//! [`Edit`], or a whole database at once. An observer cannot change keys, and sees one change at a time. Without observers, a change costs
//! two comparisons more.
//! Leaves to the observer: the keys that existed before it, and to bound its own time and memory.

use std::any::{Any, TypeId};
use std::fmt::Debug;

use tenure_types::WallTime;

use super::{Database, DatabaseNumber, Entry, KeyPosition, Keyspace, Usage};

/// Receiver of all changes of keys.
pub trait Observer: Any + Debug + Send {
    /// Sees the data before a change.
    fn before(&mut self, _: Observed<'_>) {}

    /// Sees the data after the same change. The data may be unchanged.
    fn after(&mut self, _: Observed<'_>) {}
}

/// Change as an observer sees it. A key that is renamed or moved makes two changes: it is removed, and then added.
#[derive(Debug, Clone, Copy)]
pub struct Observed<'a> {
    /// Database that changes. Contains keys that are expired but not deleted yet.
    pub database: Database<'a>,
    /// Position and name of the key. `None`: all keys of the database are replaced at once, in constant time.
    pub key: Option<(KeyPosition, &'a [u8])>,
    /// Reason for the change.
    pub cause: Cause,
    /// Time of the turn.
    pub now: WallTime,
}

/// Reason for a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Effect of a command, or any replayed effect but a flush: the log doesn't tell expiry and eviction from other removals.
    Write,
    /// The primary deletes an expired key, or expired fields.
    Expiry,
    /// The primary evicts a key.
    Eviction,
    /// FLUSHALL or FLUSHDB. The keys of a small database are removed one by one.
    Flush,
    /// An earlier change is taken back.
    Undo,
    /// Keys come from a file, or from the parents of a new shard.
    Load,
}

/// Observers of a keyspace, at most one of each type.
#[derive(Debug, Default)]
pub struct Observers(Vec<(TypeId, Box<dyn Observer>)>);

impl Observers {
    /// Adds an observer, in place of the one of its type.
    pub fn insert<T: Observer>(&mut self, observer: Box<T>) {
        match self.index_of::<T>() {
            Some(index) => self.0[index].1 = observer,
            None => self.0.push((TypeId::of::<T>(), observer)),
        }
    }

    /// Removes and returns the observer of a type.
    #[inline]
    pub fn remove<T: Observer>(&mut self) -> Option<Box<T>> {
        let observer: Box<dyn Any> = self.0.swap_remove(self.index_of::<T>()?).1;
        observer.downcast().ok()
    }

    /// Returns the observer of a type.
    pub fn get<T: Observer>(&self) -> Option<&T> {
        let observer: &dyn Any = &*self.0[self.index_of::<T>()?].1;
        observer.downcast_ref()
    }

    /// Returns the observer of a type, mutably.
    #[inline]
    pub fn get_mut<T: Observer>(&mut self) -> Option<&mut T> {
        let index = self.index_of::<T>()?;
        let observer: &mut dyn Any = &mut *self.0[index].1;
        observer.downcast_mut()
    }

    /// Whether there are no observers. Code that runs for each command asks this first.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    fn index_of<T: Observer>(&self) -> Option<usize> {
        self.0.iter().position(|(id, _)| *id == TypeId::of::<T>())
    }
}

/// Permission to change one key. The observers have seen the key before, and see it again when this is dropped.
pub(crate) struct Edit<'a> {
    keyspace: &'a mut Keyspace,
    position: KeyPosition,
    key: &'a [u8],
}

impl Keyspace {
    /// Begins a change of a key in the selected database.
    #[inline]
    pub(crate) fn edit<'a>(&'a mut self, key: &'a [u8]) -> Edit<'a> {
        self.edit_at(self.position(key), key)
    }

    /// Begins a change of a key in the database of its position.
    #[inline]
    pub(crate) fn edit_at<'a>(&'a mut self, position: KeyPosition, key: &'a [u8]) -> Edit<'a> {
        // No client waits for loaded keys, and there may be millions of them.
        if !matches!(self.cause, Cause::Load) {
            self.written.keys.push(position);
        }
        if !self.observers.is_empty() {
            self.show(Observer::before, position.database(), Some((position, key)));
        }
        let keyspace = self;
        Edit {
            keyspace,
            position,
            key,
        }
    }

    /// Runs a function that replaces all keys of some databases at once.
    pub(super) fn replacing<R>(
        &mut self,
        is_replaced: impl Fn(&DatabaseNumber) -> bool,
        replace: impl FnOnce(&mut Self) -> R,
    ) -> R {
        let databases = || DatabaseNumber::all().filter(&is_replaced);
        self.written.all = true;
        databases().for_each(|number| self.show(Observer::before, number, None));
        let outcome = replace(self);
        databases().for_each(|number| self.show(Observer::after, number, None));
        outcome
    }

    #[inline(never)]
    fn show(
        &mut self,
        see: fn(&mut dyn Observer, Observed<'_>),
        number: DatabaseNumber,
        key: Option<(KeyPosition, &[u8])>,
    ) {
        let table = self.tables.get(number.index());
        let observed = Observed {
            database: Database { number, table },
            key,
            cause: self.cause,
            now: self.now,
        };
        for (_, observer) in &mut self.observers.0 {
            see(&mut **observer, observed);
        }
    }
}

impl<'a> Edit<'a> {
    pub(crate) fn position(&self) -> KeyPosition {
        self.position
    }

    pub(crate) fn key(&self) -> &'a [u8] {
        self.key
    }

    /// Returns the entry, even if it is expired.
    pub(crate) fn get(&self) -> Option<&Entry> {
        self.keyspace.get(self.position, self.key)
    }

    /// Changes the entry, if it exists.
    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        self.keyspace.change(self.position, self.key, None, change)
    }

    /// Does the same. If `usage` is given, records that the change uses the key.
    pub(crate) fn change_with<R>(
        &mut self,
        usage: Option<Usage<'_>>,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        self.keyspace.change(self.position, self.key, usage, change)
    }

    /// Adds the entry of the key, which must not exist.
    pub(crate) fn insert(&mut self, entry: Entry) {
        self.keyspace.insert(self.position, entry);
    }

    pub(crate) fn remove(&mut self) -> Option<Entry> {
        self.keyspace.remove(self.position, self.key)
    }

    /// Stores the entry of the key. An existing key keeps its place in the queues for eviction.
    pub(crate) fn put(&mut self, entry: Entry) {
        match self.get() {
            Some(_) => drop(self.change(|old| *old = entry)),
            None => self.insert(entry),
        }
    }
}

impl Drop for Edit<'_> {
    #[inline]
    fn drop(&mut self) {
        if !self.keyspace.observers.is_empty() {
            let key = Some((self.position, self.key));
            self.keyspace.show(Observer::after, self.position.database(), key);
        }
    }
}
