//! Prefixes of the clients in broadcasting mode.
//! Guarantees that a key is matched in a few steps, however many prefixes there are. Prefixes that are made to need more steps count
//! against the limit of [`Pending`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use super::pending::Pending;

/// Number of steps for one key that don't count as work.
const FREE_STEPS: usize = 4;

/// Prefixes of all clients of a replica.
#[derive(Debug, Default)]
pub(super) struct Prefixes {
    /// IDs of the clients by prefix. A prefix without clients is removed.
    clients: BTreeMap<Rc<[u8]>, BTreeSet<u64>>,
    /// Sum of the numbers of clients.
    items: usize,
}

impl Prefixes {
    pub(super) fn add(&mut self, prefix: &Rc<[u8]>, client: u64) {
        self.items += usize::from(self.clients.entry(Rc::clone(prefix)).or_default().insert(client));
    }

    pub(super) fn remove(&mut self, prefix: &[u8], client: u64) {
        let Some(clients) = self.clients.get_mut(prefix) else {
            return;
        };
        self.items -= usize::from(clients.remove(&client));
        if clients.is_empty() {
            self.clients.remove(prefix);
        }
    }

    /// Returns the sum of the numbers of prefixes of all clients.
    pub(super) fn items(&self) -> usize {
        self.items
    }

    pub(super) fn len(&self) -> usize {
        self.clients.len()
    }

    /// Adds an invalidation of a key for the clients of each of its prefixes, except for the silent one.
    pub(super) fn invalidate(&self, key: &[u8], silent: Option<u64>, pending: &mut Pending) {
        // All prefixes of the key that are left to find are prefixes of `rest`, so none sorts after it.
        let (mut rest, mut steps) = (Some(key), 0);
        while let Some(last) = rest.filter(|_| !pending.is_all())
            && let Some((prefix, clients)) = self.last_up_to(last)
        {
            steps += 1;
            if steps > FREE_STEPS {
                pending.count(last);
            }
            let common = prefix.iter().zip(last).take_while(|(a, b)| a == b).count();
            rest = if common == prefix.len() {
                pending.add(
                    key,
                    Some(prefix),
                    clients.iter().copied().filter(|id| Some(*id) != silent),
                );
                prefix.len().checked_sub(1).and_then(|len| key.get(..len))
            } else {
                key.get(..common)
            };
        }
    }

    fn last_up_to(&self, last: &[u8]) -> Option<(&Rc<[u8]>, &BTreeSet<u64>)> {
        let mut range = self.clients.range::<[u8], _>((Bound::Unbounded, Bound::Included(last)));
        range.next_back()
    }
}

#[cfg(test)]
mod tests {
    use tenure_engine::Random;

    use super::*;

    #[test]
    fn a_key_matches_exactly_the_prefixes_with_which_it_begins() {
        let mut random = Random::new(1);
        let mut word = || -> Vec<u8> { (0..random.next() % 6).map(|_| (random.next() % 3) as u8).collect() };
        for _ in 0..1000 {
            let (all, key): (Vec<_>, _) = ((0..20).map(|id| (id, word())).collect(), word());
            let (mut prefixes, mut pending) = (Prefixes::default(), Pending::default());
            all.iter()
                .for_each(|(id, prefix)| prefixes.add(&prefix[..].into(), *id));
            prefixes.invalidate(&key, None, &mut pending);
            let found: Vec<_> = pending.into_batches().unwrap().map(|(id, _)| id).collect();
            let expected = all.iter().filter(|(_, prefix)| key.starts_with(prefix));
            assert_eq!(
                found,
                expected.map(|(id, _)| *id).collect::<Vec<_>>(),
                "{all:?} {key:?}"
            );
        }
    }

    #[test]
    fn prefixes_that_are_made_to_be_slow_end_in_an_invalidation_of_everything() {
        let (key, mut prefixes, mut pending) = ([b'z'; 1000], Prefixes::default(), Pending::default());
        (0..key.len()).for_each(|len| prefixes.add(&[&key[..len], b"a"].concat().into(), 1));
        (0..100).for_each(|_| prefixes.invalidate(&key, None, &mut pending));
        assert!(pending.is_all());
    }
}
