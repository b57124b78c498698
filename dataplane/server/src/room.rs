//! Memory reservations of the replicas on a node.
//! Guarantees that a replica wakes only if its reservation fits beside those of all awake replicas. It always fits unless the control plane
//! has overcommitted the node. Leaves to the control plane to move a replica that doesn't fit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tenure_types::StreamId;

/// Memory of a node for its replicas.
#[derive(Debug)]
pub(crate) struct Room {
    bytes: u64,
    reservations: Mutex<BTreeMap<StreamId, Reservation>>,
}

/// Memory that a replica needs while it is awake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reservation {
    pub(crate) bytes: u64,
    pub(crate) is_held: bool,
}

impl Room {
    pub(crate) fn new(bytes: u64) -> Self {
        let reservations = Mutex::default();
        Self { bytes, reservations }
    }

    /// Sets the reservation of a replica. An existing one keeps its `is_held`.
    pub(crate) fn set(&self, stream: StreamId, wanted: Reservation) {
        self.lock().entry(stream).or_insert(wanted).bytes = wanted.bytes;
    }

    pub(crate) fn remove(&self, stream: StreamId) {
        self.lock().remove(&stream);
    }

    /// Takes the reservation of a replica. Returns false if it doesn't fit.
    pub(crate) fn take(&self, stream: StreamId) -> bool {
        let mut all = self.lock();
        let Some(own) = all.get(&stream).filter(|own| !own.is_held) else {
            return true;
        };
        let held = all.values().filter(|other| other.is_held).map(|other| other.bytes);
        let fits = held.fold(own.bytes, u64::saturating_add) <= self.bytes;
        all.entry(stream).and_modify(|own| own.is_held = fits);
        fits
    }

    /// Returns the sum of the reservations that these replicas hold.
    pub(crate) fn held_bytes<'s>(&self, streams: impl Iterator<Item = &'s StreamId>) -> u64 {
        let all = self.lock();
        let held = streams.filter_map(|stream| all.get(stream)).filter(|own| own.is_held);
        held.map(|own| own.bytes).fold(0, u64::saturating_add)
    }

    /// Frees the reservation of a replica that has fallen asleep.
    pub(crate) fn free(&self, stream: StreamId) {
        self.lock().entry(stream).and_modify(|own| own.is_held = false);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, Reservation>> {
        self.reservations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_wakes_only_into_memory_that_nobody_holds() {
        let [fixed, small, large] = [1, 2, 3].map(StreamId::from_bits);
        let room = Room::new(100);
        let replace = |fixed_bytes| {
            let all = [(fixed, fixed_bytes, true), (small, 30, false), (large, 60, false)];
            for (stream, bytes, is_held) in all {
                room.set(stream, Reservation { bytes, is_held });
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
}
