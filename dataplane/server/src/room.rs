//! Memory reservations of the replicas on a node.
//! Guarantees that a replica wakes only if its reservation fits beside those of all awake and awaited replicas. It always fits unless the
//! control plane has overcommitted the node. Leaves to the control plane to move a replica that doesn't fit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_types::StreamId;

/// Memory of a node for its replicas.
#[derive(Debug)]
pub(crate) struct Room {
    bytes: u64,
    /// The bytes of each, and while it is held, the number of its claim. That is 0 if it was held from the start, and rises with each wake.
    reservations: Mutex<Reservations>,
    /// The bytes of each replica that is placed here, but comes later. They count until it has a reservation.
    awaited: Mutex<Vec<(StreamId, u64)>>,
}

type Reservations = BTreeMap<StreamId, (u64, Option<u64>)>;

/// Memory that a replica needs while it is awake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reservation {
    pub(crate) bytes: u64,
    pub(crate) may_sleep: bool,
}

impl Room {
    pub(crate) fn new(bytes: u64) -> Self {
        Self {
            bytes,
            reservations: Mutex::default(),
            awaited: Mutex::default(),
        }
    }

    /// Replaces the replicas that come later, each with its bytes.
    pub(crate) fn set_awaited(&self, awaited: Vec<(StreamId, u64)>) {
        *self.awaited.lock().unwrap_or_else(PoisonError::into_inner) = awaited;
    }

    /// Sets the reservation of a replica. A new one that can't sleep is held at once, and an existing one stays held or free.
    pub(crate) fn set(&self, stream: StreamId, wanted: Reservation) {
        let claim = (!wanted.may_sleep).then_some(0);
        self.lock().entry(stream).or_insert((0, claim)).0 = wanted.bytes;
    }

    /// Ends the reservation of a removed replica. The control plane may have given it away already, so what the replica still holds is
    /// beyond the reservation of its tenant, and takes nothing from others.
    pub(crate) fn end(&self, stream: StreamId) {
        self.lock().entry(stream).and_modify(|(bytes, _)| *bytes = 0);
    }

    pub(crate) fn remove(&self, stream: StreamId) {
        self.lock().remove(&stream);
    }

    /// Takes the reservation of a replica. Returns false if it doesn't fit.
    pub(crate) fn take(&self, stream: StreamId) -> bool {
        let mut all = self.lock();
        let Some(&(own, None)) = all.get(&stream) else {
            return true;
        };
        let used_bytes = held_bytes(all.values()).saturating_add(self.awaited_bytes(&all));
        let fits = used_bytes.saturating_add(own) <= self.bytes;
        let claim = fits.then(|| next_claim(&all));
        all.insert(stream, (own, claim));
        fits
    }

    pub(crate) fn is_held(&self, stream: StreamId) -> bool {
        self.lock().get(&stream).is_some_and(|(_, claim)| claim.is_some())
    }

    /// Returns the sum of the reservations that these replicas hold.
    pub(crate) fn held_bytes<'s>(&self, streams: impl Iterator<Item = &'s StreamId>) -> u64 {
        let all = self.lock();
        held_bytes(streams.filter_map(|stream| all.get(stream)))
    }

    /// Returns the reservations that are held although they don't fit, in bytes. That happens if the control plane gives memory away while a
    /// replica wakes into it. Those that have woken last count last.
    pub(crate) fn uncovered(&self) -> BTreeMap<StreamId, u64> {
        let held = |(stream, (bytes, claim)): (&StreamId, &(u64, Option<u64>))| Some(((*claim)?, *stream, *bytes));
        let mut held = Vec::from_iter(self.lock().iter().filter_map(held));
        held.sort_unstable();
        let (mut free_bytes, mut uncovered) = (self.bytes, BTreeMap::new());
        for (_, stream, bytes) in held {
            match free_bytes.checked_sub(bytes) {
                Some(rest) => free_bytes = rest,
                None => drop(uncovered.insert(stream, bytes)),
            }
        }
        uncovered
    }

    /// Frees the reservation of a replica that has fallen asleep.
    pub(crate) fn free(&self, stream: StreamId) {
        self.lock().entry(stream).and_modify(|(_, claim)| *claim = None);
    }

    fn awaited_bytes(&self, all: &Reservations) -> u64 {
        let awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner);
        let absent = awaited.iter().filter(|(stream, _)| !all.contains_key(stream));
        absent.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    fn lock(&self) -> MutexGuard<'_, Reservations> {
        self.reservations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn held_bytes<'r>(all: impl Iterator<Item = &'r (u64, Option<u64>)>) -> u64 {
    let held = all.filter(|(_, claim)| claim.is_some());
    held.map(|(bytes, _)| *bytes).fold(0, u64::saturating_add)
}

fn next_claim(all: &Reservations) -> u64 {
    all.values().filter_map(|(_, claim)| *claim).max().unwrap_or(0) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_wakes_only_into_memory_that_nobody_holds() {
        let [fixed, small, large] = [1, 2, 3].map(StreamId::from_bits);
        let room = Room::new(100);
        let replace = |fixed_bytes| {
            let all = [(fixed, fixed_bytes, false), (small, 30, true), (large, 60, true)];
            for (stream, bytes, may_sleep) in all {
                room.set(stream, Reservation { bytes, may_sleep });
            }
        };
        replace(40);
        assert!(room.take(small) && room.take(small) && !room.take(large));
        replace(11);
        assert!(!room.take(large), "a new layout frees nothing");
        room.free(small);
        assert!(room.take(large) && !room.take(small));
        replace(1000);
        assert!(room.take(fixed) && room.take(large), "what is held stays held");
    }

    #[test]
    fn a_replica_that_woke_into_memory_which_was_given_away_is_uncovered_also_if_it_sleeps_no_more() {
        let [racer, small, placed] = [1, 2, 3].map(StreamId::from_bits);
        let room = Room::new(100);
        let set = |stream, bytes, may_sleep| room.set(stream, Reservation { bytes, may_sleep });
        set(racer, 60, true);
        set(small, 30, true);
        assert!(room.take(small) && room.take(racer) && room.uncovered().is_empty());
        set(placed, 40, false);
        assert_eq!(room.uncovered(), [(racer, 60)].into());
        set(racer, 60, false);
        assert_eq!(room.uncovered(), [(racer, 60)].into());
    }

    #[test]
    fn no_replica_wakes_into_the_memory_of_one_that_comes_later() {
        let [fork, small, large] = [1, 2, 3].map(StreamId::from_bits);
        let room = Room::new(100);
        let set = |stream, bytes, may_sleep| room.set(stream, Reservation { bytes, may_sleep });
        set(small, 30, true);
        set(large, 60, true);
        room.set_awaited(vec![(fork, 70)]);
        assert!(!room.take(large));
        set(fork, 70, false);
        assert!(room.take(small) && room.uncovered().is_empty(), "it counts once");
    }
}
