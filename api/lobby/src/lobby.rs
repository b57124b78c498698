//! Seats by party, and the choice of the one to evict.
//! Guarantees that no more seats than the capacity are taken, and that each change takes logarithmic time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use futures::channel::oneshot;

use crate::Network;
use crate::seat::{Seat, Taken};

/// Number of evicted connections that may still be open before [`Lobby::pace`] yields.
const CLOSING_MAX: usize = 128;

/// Fixed number of seats that parties share. Clones share their state, also between threads.
#[derive(Debug, Clone)]
pub struct Lobby<P = Network>(Arc<Mutex<Seats<P>>>);

#[derive(Debug)]
struct Seats<P> {
    capacity: usize,
    taken: usize,
    /// Seats of each party, by their number. Dropping a sender evicts the connection.
    parties: BTreeMap<P, BTreeMap<u64, oneshot::Sender<Infallible>>>,
    /// Parties by their count of seats, then by the age of their oldest one. The last one loses next.
    ranks: BTreeSet<(usize, Reverse<u64>, P)>,
    next_number: u64,
    /// Number of evicted connections that are still open.
    closing: usize,
    evicted: u64,
}

impl<P: Ord + Copy + Send + 'static> Lobby<P> {
    /// Returns an empty lobby with this many seats, and at least one.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Seats {
            capacity: capacity.max(1),
            taken: 0,
            parties: BTreeMap::new(),
            ranks: BTreeSet::new(),
            next_number: 0,
            closing: 0,
            evicted: 0,
        })))
    }

    /// Seats a new connection. Evicts another one if the lobby is full.
    pub fn enter(&self, party: impl Into<P>) -> Seat {
        let seat = Seat::default();
        self.reseat(&seat, party);
        seat
    }

    /// Seats a connection anew, as the youngest of this party. Its former seat becomes free, also in another lobby.
    pub fn reseat(&self, seat: &Seat, party: impl Into<P>) {
        seat.leave();
        let (party, (sender, evicted)) = (party.into(), oneshot::channel());
        let number = self.lock().add(party, sender);
        let lobby = self.clone();
        seat.take(Taken::new(evicted.map(drop), move || {
            lobby.lock().release(party, number)
        }));
    }

    /// Lets other tasks run if many evicted connections are still open. For loops that accept connections, which could otherwise use up all
    /// files before any of those is closed.
    pub async fn pace(&self) {
        if self.lock().closing > CLOSING_MAX {
            tokio::task::yield_now().await;
        }
    }

    /// Returns the number of seats.
    pub fn capacity(&self) -> usize {
        self.lock().capacity
    }

    /// Returns the number of seats that are taken.
    pub fn taken(&self) -> usize {
        self.lock().taken
    }

    /// Returns the number of evictions so far.
    pub fn evicted(&self) -> u64 {
        self.lock().evicted
    }

    /// Locks the seats. No change of them panics halfway.
    fn lock(&self) -> MutexGuard<'_, Seats<P>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Ord + Copy> Seats<P> {
    /// Adds a seat, and returns its number.
    fn add(&mut self, party: P, sender: oneshot::Sender<Infallible>) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.change(party, |seats| seats.insert(number, sender));
        if self.taken > self.capacity
            && let Some(&(_, _, largest)) = self.ranks.last()
        {
            self.change(largest, BTreeMap::pop_first);
            self.closing += 1;
            self.evicted += 1;
        }
        number
    }

    /// Removes the seat of a connection that has logged in or ended.
    fn release(&mut self, party: P, number: u64) {
        if self.change(party, |seats| seats.remove(&number)).is_none() {
            self.closing -= 1;
        }
    }

    /// Changes the seats of a party, and keeps its rank and the total true.
    fn change<T>(&mut self, party: P, change: impl FnOnce(&mut BTreeMap<u64, oneshot::Sender<Infallible>>) -> T) -> T {
        let rank = |seats: &BTreeMap<u64, _>| Some((seats.len(), Reverse(*seats.keys().next()?), party));
        let mut seats = self.parties.remove(&party).unwrap_or_default();
        if let Some(before) = rank(&seats) {
            self.ranks.remove(&before);
        }
        self.taken -= seats.len();
        let changed = change(&mut seats);
        self.taken += seats.len();
        if let Some(now) = rank(&seats) {
            self.ranks.insert(now);
            self.parties.insert(party, seats);
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use futures::FutureExt;

    use super::*;

    /// Seats one connection for each letter, which names its party.
    fn enter_all(lobby: &Lobby<char>, parties: &str) -> Vec<Seat> {
        parties.chars().map(|party| lobby.enter(party)).collect()
    }

    /// Returns `x` for each evicted connection, and `.` for each other.
    fn evicted(seats: &[Seat]) -> String {
        let is_evicted = |seat: &Seat| seat.poll_evicted(&mut Context::from_waker(Waker::noop())).is_ready();
        seats
            .iter()
            .map(|seat| if is_evicted(seat) { 'x' } else { '.' })
            .collect()
    }

    #[test]
    fn the_party_with_the_most_seats_loses_its_oldest() {
        for (parties, expected) in [
            ("aaaa", "...."),
            ("aaaaaa", "xx...."),
            ("abbbbbbb", ".xxxx..."),
            ("aabbbbbb", "..xxxx.."),
            ("bbbbaac", "xxx...."),
            ("abcdef", "xx...."),
        ] {
            let lobby = Lobby::new(4);
            let seats = enter_all(&lobby, parties);
            assert_eq!(evicted(&seats), expected, "{parties}");
            assert_eq!((lobby.taken(), lobby.evicted()), (4, parties.len() as u64 - 4));
        }
    }

    #[test]
    fn a_connection_that_has_left_is_not_evicted() {
        let lobby = Lobby::new(2);
        let first = enter_all(&lobby, "aa");
        first[0].leave();
        let later = enter_all(&lobby, "aa");
        assert_eq!((evicted(&first), evicted(&later)), (".x".into(), "..".into()));
    }

    #[test]
    fn a_reseated_connection_counts_for_its_new_party_only() {
        let lobby = Lobby::new(3);
        let first = enter_all(&lobby, "aaa");
        lobby.reseat(&first[0], 'b');
        assert_eq!(evicted(&first), "...");
        let _flood = enter_all(&lobby, "aaaaaa");
        assert_eq!(evicted(&first), ".xx");
    }

    #[test]
    fn ended_connections_use_no_memory() {
        let lobby = Lobby::new(4);
        drop(enter_all(&lobby, "abacabad"));
        let seats = lobby.lock();
        assert!(seats.parties.is_empty() && seats.ranks.is_empty());
        assert_eq!((seats.taken, seats.closing), (0, 0));
    }

    #[test]
    fn accepting_yields_while_many_evicted_connections_are_open() {
        let lobby = Lobby::new(1);
        let mut seats = enter_all(&lobby, &"a".repeat(CLOSING_MAX + 2));
        assert_eq!(lobby.pace().now_or_never(), None);
        seats.remove(0);
        assert_eq!(lobby.pace().now_or_never(), Some(()));
    }
}
