//! Table: rows of one kind in memory, with indexes.
//! Guarantees that an index always matches the rows: a change takes its rows out of the indexes, and the next lookup sorts them in again.
//! Clones share their rows. So a change copies pointers, and the difference between two clones is found without reading the other rows.

use std::fmt;
use std::ops::{Deref, DerefMut, IndexMut};
use std::sync::{Arc, OnceLock};

/// Number of changes between two lookups from which an index is sorted anew. Each change reads all of it.
const REPAIRS_MAX: usize = 16;

/// Rows of one kind. Behaves like a `Vec`, and is cloned in constant time.
#[derive(Clone)]
pub struct Table<R>(Arc<Rows<R>>);

#[derive(Clone)]
struct Rows<R> {
    rows: Vec<Arc<R>>,
    indexes: [Positions; 3],
}

/// Positions of rows, sorted by the key of one [`Index`].
#[derive(Clone, Default)]
struct Positions {
    all: OnceLock<Vec<usize>>,
    /// Rows that have not changed since `all` was known.
    unchanged: Vec<usize>,
    repairs: usize,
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
    rows: &'a [Arc<R>],
    positions: std::slice::Iter<'a, usize>,
}

/// Rows in the order of their table.
type Iter<'a, R> = std::iter::Map<std::slice::Iter<'a, Arc<R>>, fn(&Arc<R>) -> &R>;

impl<R> Table<R> {
    /// Returns all rows.
    pub fn iter(&self) -> Iter<'_, R> {
        self.0.rows.iter().map(Arc::deref)
    }

    /// Returns the first row.
    pub fn first(&self) -> Option<&R> {
        self.iter().next()
    }

    /// Returns the rows of both tables that the other one lacks or has in another form. Both have to be sorted by this key.
    pub fn differences<'a, K: Ord>(&'a self, other: &'a Self, key_of: impl Fn(&'a R) -> K) -> Vec<&'a R>
    where
        R: PartialEq,
    {
        let (mut own, mut others, mut found) = (&self.0.rows[..], &other.0.rows[..], Vec::new());
        if Arc::ptr_eq(&self.0, &other.0) {
            return found;
        }
        while let ([one, after_one @ ..], [two, after_two @ ..]) = (own, others) {
            if Arc::ptr_eq(one, two) || one == two {
                (own, others) = (after_one, after_two);
            } else if key_of(one) < key_of(two) {
                found.push(&**one);
                own = after_one;
            } else {
                found.push(&**two);
                others = after_two;
            }
        }
        found.extend(own.iter().chain(others).map(Arc::deref));
        found
    }
}

impl<R: Clone> Table<R> {
    /// Returns all rows, to change them.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut R> {
        self.deref_mut().iter_mut().map(Arc::make_mut)
    }

    /// Appends a row.
    pub fn push(&mut self, row: R) {
        self.deref_mut().push(Arc::new(row));
    }

    /// Removes a row, and returns it.
    pub fn remove(&mut self, at: usize) -> R {
        Arc::unwrap_or_clone(self.deref_mut().remove(at))
    }

    /// Returns the rows whose key is `first` or greater, ordered by key. Rows with equal keys keep their order.
    pub(crate) fn range<'a, 'k, K: Ord>(&'a self, index: Index, key_of: impl Fn(&'k R) -> K, first: &K) -> Range<'a, R>
    where
        'a: 'k,
    {
        let Rows {
            rows,
            indexes: [one, two, three],
        } = &*self.0;
        let key_at = |at: &usize| rows.get(*at).map(|row| key_of(row));
        let positions = match index {
            Index::First => one,
            Index::Second => two,
            Index::Third => three,
        };
        let positions = positions.all.get_or_init(|| positions.completed(rows.len(), key_at));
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
        let at = self.binary_search_by_key(&key, |row| key_of(row)).ok()?;
        self.get(at).map(Arc::deref)
    }

    /// Inserts a row, or replaces the one with the same key. The table has to be sorted by this key, and stays so.
    pub(crate) fn put<K: Ord>(&mut self, row: R, key_of: impl Fn(&R) -> K) {
        match self.binary_search_by_key(&key_of(&row), |row| key_of(row)) {
            Ok(at) => {
                let rows = self.change(|old| (old != at).then_some(old));
                rows.splice(at..=at, [Arc::new(row)]);
            }
            Err(at) => {
                let rows = self.change(|old| Some(old + usize::from(old >= at)));
                rows.insert(at, Arc::new(row));
            }
        }
    }

    /// Changes the row with this key, if there is one. The table has to be sorted by this key.
    pub(crate) fn update<K: Ord>(&mut self, key: K, key_of: impl Fn(&R) -> K, change: impl FnOnce(&mut R)) {
        if let Some(mut row) = self.find(key, &key_of).cloned() {
            change(&mut row);
            self.put(row, key_of);
        }
    }

    /// Deletes rows. Copies nothing if there are none.
    pub(crate) fn delete(&mut self, is_deleted: impl Fn(&R) -> bool) {
        let deleted = Vec::from_iter(
            (0..)
                .zip(self.iter())
                .filter_map(|(at, row)| is_deleted(row).then_some(at)),
        );
        if !deleted.is_empty() {
            let rows = self.change(|old| Some(old - deleted.binary_search(&old).err()?));
            rows.retain(|row| !is_deleted(row));
        }
    }

    /// Returns the rows for a change. `moved` returns the position of a row afterwards, or `None` if it changes or is deleted.
    fn change(&mut self, moved: impl Fn(usize) -> Option<usize>) -> &mut Vec<Arc<R>> {
        let Rows { rows, indexes } = Arc::make_mut(&mut self.0);
        for index in indexes {
            if let Some(all) = index.all.take() {
                (index.unchanged, index.repairs) = (all, 0);
            }
            index.repairs += 1;
            if index.repairs > REPAIRS_MAX {
                index.unchanged.clear();
            }
            index
                .unchanged
                .retain_mut(|at| moved(*at).map(|new| *at = new).is_some());
        }
        rows
    }
}

impl Positions {
    /// Returns the positions of all rows.
    fn completed<K: Ord>(&self, rows: usize, key_at: impl Fn(&usize) -> K) -> Vec<usize> {
        if self.unchanged.is_empty() {
            let mut all = Vec::from_iter(0..rows);
            all.sort_by_key(key_at);
            return all;
        }
        let (mut all, mut is_missing) = (self.unchanged.clone(), vec![true; rows]);
        for at in &all {
            is_missing.get_mut(*at).map(std::mem::take);
        }
        for (new, _) in (0..).zip(is_missing).filter(|(_, is_missing)| *is_missing) {
            let place = all.partition_point(|at| (key_at(at), *at) < (key_at(&new), new));
            all.insert(place, new);
        }
        all
    }
}

impl<'a, R> Iterator for Range<'a, R> {
    type Item = &'a R;

    fn next(&mut self) -> Option<&'a R> {
        self.rows.get(*self.positions.next()?).map(Arc::deref)
    }
}

impl<R> Deref for Table<R> {
    type Target = Vec<Arc<R>>;

    fn deref(&self) -> &Vec<Arc<R>> {
        &self.0.rows
    }
}

impl<R: Clone> DerefMut for Table<R> {
    fn deref_mut(&mut self) -> &mut Vec<Arc<R>> {
        self.change(|_| None)
    }
}

#[expect(clippy::indexing_slicing, reason = "the lint applies to the callers")]
impl<R> std::ops::Index<usize> for Table<R> {
    type Output = R;

    fn index(&self, at: usize) -> &R {
        &self.0.rows[at]
    }
}

#[expect(clippy::indexing_slicing, reason = "the lint applies to the callers")]
impl<R: Clone> IndexMut<usize> for Table<R> {
    fn index_mut(&mut self, at: usize) -> &mut R {
        Arc::make_mut(&mut self.deref_mut()[at])
    }
}

impl<R> From<Vec<R>> for Table<R> {
    fn from(rows: Vec<R>) -> Self {
        Self::from_iter(rows)
    }
}

impl<R> Default for Table<R> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<R> FromIterator<R> for Table<R> {
    fn from_iter<I: IntoIterator<Item = R>>(rows: I) -> Self {
        let (rows, indexes) = (rows.into_iter().map(Arc::new).collect(), Default::default());
        Self(Arc::new(Rows { rows, indexes }))
    }
}

impl<R: Clone> IntoIterator for Table<R> {
    type Item = R;
    type IntoIter = std::vec::IntoIter<R>;

    fn into_iter(self) -> Self::IntoIter {
        Vec::from_iter(self.iter().cloned()).into_iter()
    }
}

impl<'a, R> IntoIterator for &'a Table<R> {
    type Item = &'a R;
    type IntoIter = Iter<'a, R>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<R: PartialEq> PartialEq for Table<R> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.iter().eq(other)
    }
}

impl<R: PartialEq, const N: usize> PartialEq<[R; N]> for Table<R> {
    fn eq(&self, other: &[R; N]) -> bool {
        self.iter().eq(other)
    }
}

impl<R: PartialEq> PartialEq<&[R]> for Table<R> {
    fn eq(&self, other: &&[R]) -> bool {
        self.iter().eq(*other)
    }
}

impl<R: Eq> Eq for Table<R> {}

impl<R: fmt::Debug> fmt::Debug for Table<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.rows.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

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

    #[test]
    fn indexes_and_differences_are_right_after_any_changes() {
        let (mut table, mut random) = (Table::<(u8, u8)>::default(), 7_u64);
        let mut next = |below: u8| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            u8::try_from((random >> 33) % u64::from(below)).unwrap()
        };
        for _ in 0..500 {
            let before = table.clone();
            for _ in 0..next(20) {
                let row = (next(40), next(8));
                match next(6) {
                    0 => table.delete(|other| other.0 % 16 == row.0),
                    _ => table.put(row, |row| row.0),
                }
            }
            let mut sorted = Vec::from_iter(&table);
            sorted.sort_by_key(|row| row.1);
            assert_eq!(Vec::from_iter(table.range(Index::Second, |row| row.1, &0)), sorted);
            let (old, new) = (BTreeSet::from_iter(&before), BTreeSet::from_iter(&table));
            let found = BTreeSet::from_iter(table.differences(&before, |row| row.0));
            assert_eq!(found, &old ^ &new);
        }
    }

    #[test]
    fn a_change_reads_few_rows_and_copies_none() {
        let before: Table<u32> = (0..10_000).map(|row| row * 2).collect();
        let reads = Cell::new(0);
        let key_of = |row: &u32| {
            reads.set(reads.get() + 1);
            *row
        };
        assert_eq!(before.range(Index::First, key_of, &7).next(), Some(&8));
        reads.set(0);
        let mut after = before.clone();
        after.put(7, key_of);
        assert_eq!(after.range(Index::First, key_of, &7).next(), Some(&7));
        assert_eq!(after.differences(&before, key_of), [&7]);
        assert!(reads.get() < 100, "{reads:?}");
        assert!(std::ptr::eq(&raw const before[9999], &raw const after[10_000]));
    }
}
