//! Values that an effect computes from other keys: unions, intersections, differences and ranges.
//! Guarantees that computing a value changes nothing, so that a primary can measure it before it writes the effect.

use std::borrow::Cow;

use super::Image;
use crate::effect::in_memory;
use crate::types::{ApplyChange, Value};
use crate::{Applied, CommandError, Effect, Entry, Score, Set, SortedSet};

/// Lower bound of the memory that a member of a large sorted set takes besides its name, in bytes.
const MEMBER_BYTES_MIN: usize = 16;

/// New value of a key.
#[derive(Debug)]
pub(super) struct Computed<'k> {
    pub(super) key: &'k [u8],
    pub(super) entry: Entry,
    /// Number of its elements. Without any, the key is removed.
    pub(super) len: usize,
}

impl Image {
    /// Returns the value that an effect stores, or `None` if the effect computes none. Gives up at a size of about `bytes_max`.
    #[inline]
    pub(super) fn compute<'k>(
        &self,
        effect: &Effect<'k>,
        bytes_max: impl FnOnce() -> usize,
    ) -> Result<Option<Computed<'k>>, CommandError> {
        let computed = if let Effect::StoreSets { to, operation, sources } = effect {
            let sources: Vec<_> = sources.iter().map(|key| self.stored(key)).collect();
            self.compute_set(to, Set::combined(*operation, &sources), bytes_max())
        } else if let Effect::StoreSortedSets {
            to,
            combination,
            sources,
        } = effect
        {
            let sources = sources.iter().map(|(weight, key)| (self.stored(key), *weight));
            let elements = combination.of(&sources.collect::<Vec<_>>());
            let elements = elements.iter().map(|(score, member)| (*score, &**member));
            self.compute_sorted_set(to, elements, bytes_max())
        } else if let Effect::StoreSortedSetRange { from, to, ranks } = effect {
            let ranks = in_memory(ranks.start)..in_memory(ranks.end);
            let set: Option<&SortedSet> = self.stored(from);
            let elements = set.into_iter().flat_map(|set| set.range(ranks.clone()));
            self.compute_sorted_set(to, elements, bytes_max())
        } else {
            return Ok(None);
        };
        computed.map(Some).ok_or(CommandError::OutOfMemory)
    }

    /// Replaces what a key held.
    pub(super) fn store(&mut self, Computed { key, entry, len }: Computed<'_>) -> Applied {
        if len == 0 {
            return self.remove(key);
        }
        Applied {
            added: len,
            ..self.replace(key, entry)
        }
    }

    fn compute_set<'k, 'm>(
        &self,
        key: &'k [u8],
        members: impl Iterator<Item = Cow<'m, [u8]>>,
        bytes_max: usize,
    ) -> Option<Computed<'k>> {
        let mut set = Set::default();
        for member in members {
            set.add(&member);
            if set.memory_bytes() > bytes_max {
                return None;
            }
        }
        Some(self.computed(key, set.len(), set))
    }

    fn compute_sorted_set<'k, 'm>(
        &self,
        key: &'k [u8],
        elements: impl Iterator<Item = (Score, &'m [u8])>,
        mut bytes_left: usize,
    ) -> Option<Computed<'k>> {
        let counted = elements.map(|(score, member)| {
            bytes_left = bytes_left.checked_sub(member.len() + MEMBER_BYTES_MIN)?;
            Some((score, member))
        });
        let set = SortedSet::of(&counted.collect::<Option<Vec<_>>>()?, self.keyspace.seed());
        Some(self.computed(key, set.len(), set))
    }

    fn computed<'k>(&self, key: &'k [u8], len: usize, value: impl ApplyChange) -> Computed<'k> {
        let entry = Entry::new(key, value, None, self.first_access());
        Computed { key, entry, len }
    }
}
