//! WATCH: flags that are set when a watched key changes.
//! Guarantees that every change of a watched key sets the flag. Keys with the same position share their changes, so a transaction may be
//! aborted without need, but never runs after a change.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use tenure_engine::{KeyPosition, Lookups};

use super::Frontend;

/// Watches of a shard.
#[derive(Debug, Default)]
pub(super) struct Watches {
    /// Flags by key, and by their addresses.
    keys: BTreeMap<(KeyPosition, usize), Rc<Cell<bool>>>,
}

impl Watches {
    /// Sets the flags of all watches.
    pub(super) fn touch_all(&self) {
        self.keys.values().for_each(|flag| flag.set(true));
    }

    /// Sets the flags of the watches of these keys.
    pub(super) fn touch(&self, written: &Lookups) {
        if self.keys.is_empty() {
            return;
        }
        if written.all {
            return self.touch_all();
        }
        let flags_of = |key: &KeyPosition| self.keys.range((*key, 0)..=(*key, usize::MAX));
        // One command can write a key a million times, and thousands of clients can watch it.
        let watched: BTreeSet<_> = written
            .keys
            .iter()
            .filter(|key| flags_of(key).next().is_some())
            .collect();
        watched
            .into_iter()
            .flat_map(flags_of)
            .for_each(|(_, flag)| flag.set(true));
    }
}

impl Frontend {
    /// Returns the number of watched keys. One counts for each client that watches it.
    pub(crate) fn watched_keys(&self) -> usize {
        self.watches.borrow().keys.len()
    }
}

/// Keys that one session watches, until this is dropped.
#[derive(Debug)]
pub(crate) struct Watch {
    table: Rc<RefCell<Watches>>,
    keys: Lookups,
    touched: Rc<Cell<bool>>,
}

impl Watch {
    /// Creates a watch without keys.
    pub(crate) fn on(frontend: &Frontend) -> Self {
        Self {
            table: Rc::clone(&frontend.watches),
            keys: Lookups::default(),
            touched: Rc::default(),
        }
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.keys.keys.len()
    }

    /// Whether a watched key has changed.
    pub(crate) fn is_touched(&self) -> bool {
        self.touched.get()
    }

    /// Returns the keys.
    pub(crate) fn keys(&self) -> &Lookups {
        &self.keys
    }

    /// Adds a key.
    pub(crate) fn add(&mut self, key: KeyPosition) {
        let flags = &mut self.table.borrow_mut().keys;
        if flags.insert(self.entry(key), Rc::clone(&self.touched)).is_none() {
            self.keys.keys.push(key);
        }
    }

    fn entry(&self, key: KeyPosition) -> (KeyPosition, usize) {
        (key, Rc::as_ptr(&self.touched).addr())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut table = self.table.borrow_mut();
        for key in &self.keys.keys {
            table.keys.remove(&self.entry(*key));
        }
    }
}
