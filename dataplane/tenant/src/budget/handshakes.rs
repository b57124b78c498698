//! Turns for the steps of TLS handshakes.
//! Guarantees that a step waits only for a few steps of each other address, however many handshakes that has begun. That of an address from
//! which somebody has logged in doesn't wait for strangers at all, except for those that run.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

use tenure_lobby::Network;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of steps of one worker that run, or wait for the node's signature. Each takes a thread.
const STEPS_MAX: u8 = 4;

/// Number of addresses with a login at which all of them are forgotten.
const KNOWN_MAX: usize = 1 << 14;

/// Permits to run a step of a handshake.
#[derive(Debug)]
pub(crate) struct Handshakes {
    all: Arc<Semaphore>,
    /// Permits to wait for those, of all strangers. They leave one to the others.
    strangers: Arc<Semaphore>,
    /// Permits to wait for both, of each address that has one.
    sources: RefCell<HashMap<Network, Weak<Semaphore>>>,
    /// Addresses from which somebody has logged in.
    known: RefCell<HashSet<Network>>,
}

impl Handshakes {
    pub(super) fn new() -> Self {
        Self {
            all: Arc::new(Semaphore::new(STEPS_MAX.into())),
            strangers: Arc::new(Semaphore::new(usize::from(STEPS_MAX) - 1)),
            sources: RefCell::default(),
            known: RefCell::default(),
        }
    }

    pub(crate) fn note_login(&self, source: Network) {
        let mut known = self.known.borrow_mut();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(source);
    }

    /// Waits for the turn of a step. It ends when the result is dropped.
    pub(crate) async fn turn(&self, source: Network) -> [Option<OwnedSemaphorePermit>; 3] {
        let is_known = || self.known.borrow().contains(&source);
        // A stranger has one step at a time.
        let count = if is_known() { 1 } else { STEPS_MAX };
        let own = self.permits_of(source).acquire_many_owned(count.into()).await.ok();
        let as_stranger = match is_known() {
            true => None,
            false => Arc::clone(&self.strangers).acquire_owned().await.ok(),
        };
        [own, as_stranger, Arc::clone(&self.all).acquire_owned().await.ok()]
    }

    fn permits_of(&self, source: Network) -> Arc<Semaphore> {
        let mut sources = self.sources.borrow_mut();
        if sources.len() == sources.capacity() {
            sources.retain(|_, permits| permits.strong_count() > 0);
        }
        let known = sources.entry(source).or_default();
        let permits = known
            .upgrade()
            .unwrap_or_else(|| Arc::new(Semaphore::new(STEPS_MAX.into())));
        *known = Arc::downgrade(&permits);
        permits
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use futures::future::maybe_done;
    use futures::{FutureExt, poll};

    use super::*;

    #[tokio::test]
    async fn a_flood_of_one_address_delays_another_by_one_step() {
        let (handshakes, [flood, other]) = (
            Handshakes::new(),
            [1, 2].map(|last| IpAddr::from([10, 0, 0, last]).into()),
        );
        handshakes.note_login(flood);
        let mut running = Vec::new();
        for _ in 0..STEPS_MAX {
            running.push(handshakes.turn(flood).await);
        }
        let mut waiting = [flood, flood, other].map(|source| Box::pin(handshakes.turn(source)));
        for turn in &mut waiting {
            assert!(poll!(turn).is_pending());
        }
        running.pop();
        assert!(poll!(&mut waiting[0]).is_pending() && poll!(&mut waiting[2]).is_ready());
    }

    #[tokio::test]
    async fn an_address_with_a_login_passes_any_number_of_strangers() {
        let (handshakes, source) = (Handshakes::new(), |last: u8| IpAddr::from([10, 0, 0, last]).into());
        let mut flood = Vec::from_iter((1..=20).map(|last| Box::pin(maybe_done(handshakes.turn(source(last))))));
        for turn in &mut flood {
            let _ = poll!(turn);
        }
        assert!(handshakes.turn(source(0)).now_or_never().is_none());
        handshakes.note_login(source(0));
        assert!(handshakes.turn(source(0)).now_or_never().is_some());
    }
}
