//! Table: rows of one kind in memory, with indexes.
//! Guarantees that an index always matches the rows: every mutable access drops the indexes, and the next lookup builds its own again.
//! Clones share rows and indexes until one of them changes.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// Rows of one kind. Behaves like a `Vec`, and is cloned in constant time.
#[derive(Clone)]
pub struct Table<R>(Arc<Rows<R>>);

#[derive(Clone)]
struct Rows<R> {
    rows: Vec<R>,
    /// Positions of the rows, sorted by the key of each [`Index`].
    indexes: [OnceLock<Vec<usize>>; 3],
}

/// Index of a table. All lookups through one index of a table have to use the same key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Index {
    First,
    Second,
    Third,
}

/// Rows in the order of an index.
#[derive(Clone)]
pub(crate) struct Range<'a, R> {
    rows: &'a [R],
    positions: std::slice::Iter<'a, usize>,
}

impl<R: Clone> Table<R> {
    /// Returns the rows whose key is `first` or greater, ordered by key. Rows with equal keys keep their order.
    pub(crate) fn range<'a, 'k, K: Ord>(&'a self, index: Index, key_of: impl Fn(&'k R) -> K, first: &K) -> Range<'a, R>
    where
        'a: 'k,
    {
        let Rows {
            rows,
            indexes: [one, two, three],
        } = &*self.0;
        let key_at = |at: &usize| rows.get(*at).map(&key_of);
        let positions = match index {
            Index::First => one,
            Index::Second => two,
            Index::Third => three,
        };
        let positions = positions.get_or_init(|| {
            let mut positions: Vec<_> = (0..rows.len()).collect();
            positions.sort_by_key(key_at);
            positions
        });
        let skipped = positions.partition_point(|at| key_at(at).as_ref() < Some(first));
        let positions = positions.get(skipped..).unwrap_or_default().iter();
        Range { rows, positions }
    }

    /// Returns the rows with this key.
    pub(crate) fn select<'a, K: Ord + Clone>(
        &'a self,
        index: Index,
        key_of: fn(&'a R) -> K,
        key: K,
    ) -> impl Iterator<Item = &'a R> + Clone {
        self.range(index, key_of, &key)
            .take_while(move |row| key_of(row) == key)
    }

    /// Returns the row with this key, without an index. The table has to be sorted by this key.
    pub(crate) fn find<K: Ord>(&self, key: K, key_of: impl Fn(&R) -> K) -> Option<&R> {
        self.get(self.binary_search_by_key(&key, key_of).ok()?)
    }

    /// Inserts a row, or replaces the one with the same key. The table has to be sorted by this key, and stays so.
    pub(crate) fn put<K: Ord>(&mut self, row: R, key_of: impl Fn(&R) -> K) {
        match self.binary_search_by_key(&key_of(&row), key_of) {
            Ok(at) => drop(self.splice(at..=at, [row])),
            Err(at) => self.insert(at, row),
        }
    }

    /// Changes the row with this key, if there is one. The table has to be sorted by this key.
    pub(crate) fn update<K: Ord>(&mut self, key: K, key_of: impl Fn(&R) -> K, change: impl FnOnce(&mut R)) {
        if let Ok(at) = self.binary_search_by_key(&key, key_of) {
            self.get_mut(at).map(change);
        }
    }

    /// Deletes rows. Copies nothing if there are none.
    pub(crate) fn delete(&mut self, is_deleted: impl Fn(&R) -> bool) {
        if self.iter().any(&is_deleted) {
            self.retain(|row| !is_deleted(row));
        }
    }
}

impl<'a, R> Iterator for Range<'a, R> {
    type Item = &'a R;

    fn next(&mut self) -> Option<&'a R> {
        self.rows.get(*self.positions.next()?)
    }
}

impl<R> Deref for Table<R> {
    type Target = Vec<R>;

    fn deref(&self) -> &Vec<R> {
        &self.0.rows
    }
}

impl<R: Clone> DerefMut for Table<R> {
    fn deref_mut(&mut self) -> &mut Vec<R> {
        let own = Arc::make_mut(&mut self.0);
        own.indexes = Default::default();
        &mut own.rows
    }
}

impl<R> From<Vec<R>> for Table<R> {
    fn from(rows: Vec<R>) -> Self {
        let indexes = Default::default();
        Self(Arc::new(Rows { rows, indexes }))
    }
}

impl<R> Default for Table<R> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<R> FromIterator<R> for Table<R> {
    fn from_iter<I: IntoIterator<Item = R>>(rows: I) -> Self {
        Vec::from_iter(rows).into()
    }
}

impl<R: Clone> IntoIterator for Table<R> {
    type Item = R;
    type IntoIter = std::vec::IntoIter<R>;

    fn into_iter(self) -> Self::IntoIter {
        Arc::unwrap_or_clone(self.0).rows.into_iter()
    }
}

impl<'a, R> IntoIterator for &'a Table<R> {
    type Item = &'a R;
    type IntoIter = std::slice::Iter<'a, R>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<R: PartialEq, Other: AsRef<[R]>> PartialEq<Other> for Table<R> {
    fn eq(&self, other: &Other) -> bool {
        self.as_slice() == other.as_ref()
    }
}

impl<R: Eq> Eq for Table<R> {}

impl<R> AsRef<[R]> for Table<R> {
    fn as_ref(&self) -> &[R] {
        self
    }
}

impl<R: fmt::Debug> fmt::Debug for Table<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.rows.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn letters_of(table: &Table<(u8, char)>, number: u8) -> String {
        table
            .select(Index::First, |row| row.0, number)
            .map(|row| row.1)
            .collect()
    }

    #[test]
    fn a_lookup_sees_every_change_of_its_own_table_and_none_of_a_clone() {
        let mut table = Table::from(vec![(2, 'a'), (1, 'b'), (2, 'c')]);
        assert_eq!([1, 2, 3].map(|number| letters_of(&table, number)), ["b", "ac", ""]);
        let before = table.clone();
        table[0].0 = 3;
        assert_eq!([2, 3].map(|number| letters_of(&table, number)), ["c", "a"]);
        table.push((1, 'd'));
        assert_eq!([letters_of(&table, 1), letters_of(&before, 1)], ["bd", "b"]);
    }

    #[test]
    fn a_lookup_reads_few_rows_also_in_a_clone() {
        let table: Table<u32> = (0..10_000).rev().collect();
        let reads = Cell::new(0);
        let key_of = |row: &u32| {
            reads.set(reads.get() + 1);
            *row
        };
        assert_eq!(table.range(Index::First, key_of, &7).next(), Some(&7));
        reads.set(0);
        assert_eq!(table.clone().range(Index::First, key_of, &9000).next(), Some(&9000));
        assert!(reads.get() < 20, "{reads:?}");
    }
}
