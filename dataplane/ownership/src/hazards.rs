//! Hazards: keys with changes that are not committed yet. Replies that depend on them must wait.
//! Guarantees that a reply waits for the newest uncommitted change of each key that it depends on, even if the key was deleted. A
//! reply that depends on all keys waits for the newest change. Keys are identified by their position. Keys with the same position wait
//! for each other, which costs time but is correct.

use tenure_engine::{KeyPosition, KeyPositionMap, Lookups};

use super::Ticket;

/// Uncommitted changes of a shard.
#[derive(Debug, Default)]
pub(super) struct Hazards {
    keys: KeyPositionMap<Ticket>,
    /// Newest uncommitted turn that changed all keys.
    all: Option<Ticket>,
    /// Newest uncommitted turn.
    newest: Option<Ticket>,
}

impl Hazards {
    /// Returns the ticket after which a reply that depends on these keys may leave, or `None` if it may leave at once.
    pub(super) fn of(&self, lookups: &Lookups) -> Option<Ticket> {
        self.newest?;
        if lookups.all {
            return self.newest;
        }
        let keys = lookups.keys.iter().filter_map(|key| self.keys.get(key)).max().copied();
        // A reply that looked up no key depends on none.
        if lookups.keys.is_empty() {
            None
        } else {
            keys.max(self.all)
        }
    }

    /// Adds the keys that a turn has changed. Its ticket must be the newest.
    pub(super) fn add(&mut self, ticket: Ticket, written: &Lookups) {
        for key in &written.keys {
            self.keys.insert(*key, ticket);
        }
        if written.all {
            self.all = Some(ticket);
        }
        self.newest = Some(ticket);
    }

    /// Removes the changes of a turn after it was committed, together with all turns before it.
    pub(super) fn release(&mut self, ticket: Ticket, keys: &[KeyPosition]) {
        for key in keys {
            // A later turn may have changed the key again.
            if self.keys.get(key).is_some_and(|newest| *newest <= ticket) {
                self.keys.remove(key);
            }
        }
        self.all = self.all.filter(|newest| *newest > ticket);
        self.newest = self.newest.filter(|newest| *newest > ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(numbers: &[u64]) -> Lookups {
        Lookups {
            keys: numbers.iter().map(|number| KeyPosition::new(*number)).collect(),
            all: false,
        }
    }

    fn all() -> Lookups {
        Lookups {
            keys: Vec::new(),
            all: true,
        }
    }

    #[test]
    fn a_reply_waits_for_the_newest_change_of_its_keys() {
        let mut hazards = Hazards::default();
        assert_eq!(hazards.of(&keys(&[1])), None);
        hazards.add(Ticket::of(1), &keys(&[1, 2]));
        hazards.add(Ticket::of(2), &keys(&[2]));
        assert_eq!(hazards.of(&keys(&[1])), Some(Ticket::of(1)));
        assert_eq!(hazards.of(&keys(&[1, 2])), Some(Ticket::of(2)));
        assert_eq!(hazards.of(&keys(&[3])), None);
        assert_eq!(hazards.of(&keys(&[])), None);
    }

    #[test]
    fn a_reply_about_all_keys_waits_for_the_newest_change() {
        let mut hazards = Hazards::default();
        hazards.add(Ticket::of(1), &keys(&[1]));
        hazards.add(Ticket::of(2), &keys(&[2]));
        assert_eq!(hazards.of(&all()), Some(Ticket::of(2)));
    }

    #[test]
    fn after_a_change_of_all_keys_every_reply_waits() {
        let mut hazards = Hazards::default();
        hazards.add(Ticket::of(1), &all());
        assert_eq!(hazards.of(&keys(&[9])), Some(Ticket::of(1)));
        hazards.add(Ticket::of(2), &keys(&[8]));
        assert_eq!(hazards.of(&keys(&[9])), Some(Ticket::of(1)));
        assert_eq!(hazards.of(&keys(&[8])), Some(Ticket::of(2)));
        hazards.release(Ticket::of(1), &[]);
        assert_eq!(hazards.of(&keys(&[9])), None);
    }

    #[test]
    fn a_committed_change_no_longer_delays_replies_but_a_later_one_does() {
        let mut hazards = Hazards::default();
        hazards.add(Ticket::of(1), &keys(&[1, 2]));
        hazards.add(Ticket::of(2), &keys(&[2]));
        hazards.release(Ticket::of(1), &keys(&[1, 2]).keys);
        assert_eq!(hazards.of(&keys(&[1])), None);
        assert_eq!(hazards.of(&keys(&[2])), Some(Ticket::of(2)));
        assert_eq!(hazards.of(&all()), Some(Ticket::of(2)));
        hazards.release(Ticket::of(2), &keys(&[2]).keys);
        assert_eq!(hazards.of(&all()), None);
        assert!(hazards.keys.is_empty(), "committed changes are removed");
    }
}
