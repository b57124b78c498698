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

/// A destination counts as flooded by a party if it has more than the party's seats divided by this.
const FLOODED_DIVISOR: usize = 8;

/// Fixed number of seats that parties share. Clones share their state, also between threads.
#[derive(Debug, Clone)]
pub struct Lobby<P = Network>(Arc<Mutex<Seats<P>>>);

#[derive(Debug)]
struct Seats<P> {
    capacity: usize,
    /// Party and destination of each seat, by its number. Dropping a sender evicts the connection.
    taken: BTreeMap<u64, (P, u64, oneshot::Sender<Infallible>)>,
    parties: Ranking<(), P>,
    /// Destinations within each party.
    destinations: Ranking<P, u64>,
    next_number: u64,
    /// Number of evicted connections that are still open.
    closing: usize,
    evicted: u64,
}

/// Groups of seats, which compete with the other groups of their scope.
#[derive(Debug)]
struct Ranking<Scope, Group> {
    numbers: BTreeMap<(Scope, Group), BTreeSet<u64>>,
    /// Groups by their count of seats, then by the age of their oldest one. The last one of a scope loses next.
    ranks: BTreeMap<(Scope, usize, Reverse<u64>), Group>,
}

impl<P: Ord + Copy + Send + 'static> Lobby<P> {
    /// Returns an empty lobby with this many seats, and at least one.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Seats {
            capacity: capacity.max(1),
            taken: BTreeMap::new(),
            parties: Ranking::new(),
            destinations: Ranking::new(),
            next_number: 0,
            closing: 0,
            evicted: 0,
        })))
    }

    /// Seats a new connection. Evicts another one if the lobby is full.
    pub fn enter(&self, party: impl Into<P>) -> Seat {
        self.enter_for(party, 0)
    }

    /// Seats a new connection to one of several destinations, such as ports.
    pub fn enter_for(&self, party: impl Into<P>, destination: u64) -> Seat {
        let seat = Seat::default();
        self.reseat(&seat, party, destination);
        seat
    }

    /// Seats a connection anew, as the youngest of this party. Its former seat becomes free, also in another lobby.
    pub fn reseat(&self, seat: &Seat, party: impl Into<P>, destination: u64) {
        seat.leave();
        let (sender, evicted) = oneshot::channel();
        let number = self.lock().add(party.into(), destination, sender);
        let lobby = self.clone();
        seat.take(Taken::new(evicted.map(drop), move || lobby.lock().release(number)));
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

    /// Changes the number of seats. The next connection evicts all that are too many.
    pub fn resize(&self, capacity: usize) {
        self.lock().capacity = capacity.max(1);
    }

    /// Returns the number of seats that are taken.
    pub fn taken(&self) -> usize {
        self.lock().taken.len()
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
    fn add(&mut self, party: P, destination: u64, sender: oneshot::Sender<Infallible>) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.taken.insert(number, (party, destination, sender));
        self.parties.change((), party, |all| all.insert(number));
        self.destinations.change(party, destination, |all| all.insert(number));
        while self.taken.len() > self.capacity
            && let Some(loser) = self.loser()
        {
            self.remove(loser);
            self.closing += 1;
            self.evicted += 1;
        }
        number
    }

    /// Returns the number of the seat to evict.
    fn loser(&self) -> Option<u64> {
        let (party, seats, oldest) = self.parties.largest(())?;
        let (_, same_seats, same_oldest) = self.destinations.largest(party)?;
        // Otherwise a flood to many destinations would displace at once whoever opens a few connections to one.
        let stands_out = same_seats > 1 && same_seats * FLOODED_DIVISOR > seats;
        Some(if stands_out { same_oldest } else { oldest })
    }

    /// Removes the seat of a connection that has logged in or ended.
    fn release(&mut self, number: u64) {
        if self.remove(number).is_none() {
            self.closing -= 1;
        }
    }

    fn remove(&mut self, number: u64) -> Option<()> {
        let (party, destination, _) = self.taken.remove(&number)?;
        self.parties.change((), party, |all| all.remove(&number));
        self.destinations.change(party, destination, |all| all.remove(&number));
        Some(())
    }
}

impl<Scope: Ord + Copy, Group: Ord + Copy> Ranking<Scope, Group> {
    const fn new() -> Self {
        Self {
            numbers: BTreeMap::new(),
            ranks: BTreeMap::new(),
        }
    }

    /// Returns the group with the most seats, their count, and the number of the oldest one.
    fn largest(&self, scope: Scope) -> Option<(Group, usize, u64)> {
        let mut ranks = self
            .ranks
            .range((scope, 0, Reverse(0))..(scope, usize::MAX, Reverse(0)));
        let (&(_, seats, Reverse(oldest)), &group) = ranks.next_back()?;
        Some((group, seats, oldest))
    }

    /// Changes the seats of a group, and keeps its rank true.
    fn change(&mut self, scope: Scope, group: Group, change: impl FnOnce(&mut BTreeSet<u64>) -> bool) {
        let rank = |numbers: &BTreeSet<u64>| Some((scope, numbers.len(), Reverse(*numbers.first()?)));
        let mut numbers = self.numbers.remove(&(scope, group)).unwrap_or_default();
        if let Some(before) = rank(&numbers) {
            self.ranks.remove(&before);
        }
        change(&mut numbers);
        if let Some(now) = rank(&numbers) {
            self.ranks.insert(now, group);
            self.numbers.insert((scope, group), numbers);
        }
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
    fn a_lobby_that_was_made_smaller_shrinks_with_the_next_connection() {
        let lobby = Lobby::new(4);
        let mut seats = enter_all(&lobby, "aaaa");
        lobby.resize(2);
        seats.push(lobby.enter('b'));
        assert_eq!(evicted(&seats), "xxx..");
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
    fn a_flood_to_one_destination_displaces_nobody_at_its_address_who_wants_another() {
        let lobby = Lobby::<char>::new(8);
        let others = [lobby.enter_for('a', 1), lobby.enter_for('a', 1)];
        let _flood = Vec::from_iter((0..100).map(|_| lobby.enter_for('a', 2)));
        assert_eq!(evicted(&others), "..");
    }

    #[test]
    fn a_flood_to_many_destinations_displaces_the_oldest() {
        let lobby = Lobby::<char>::new(32);
        let flood = Vec::from_iter((1..=32).map(|destination| lobby.enter_for('a', destination)));
        let others = enter_all(&lobby, "aaa");
        assert_eq!((evicted(&flood[..4]), evicted(&others)), ("xxx.".into(), "...".into()));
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
        lobby.reseat(&first[0], 'b', 0);
        assert_eq!(evicted(&first), "...");
        let _flood = enter_all(&lobby, "aaaaaa");
        assert_eq!(evicted(&first), ".xx");
    }

    #[test]
    fn ended_connections_use_no_memory() {
        let lobby = Lobby::new(4);
        drop(enter_all(&lobby, "abacabad"));
        let seats = lobby.lock();
        assert!(seats.parties.numbers.is_empty() && seats.parties.ranks.is_empty());
        assert!(seats.destinations.numbers.is_empty() && seats.destinations.ranks.is_empty());
        assert_eq!((seats.taken.len(), seats.closing), (0, 0));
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
