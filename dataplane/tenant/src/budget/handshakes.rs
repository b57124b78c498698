//! Turns for the steps of TLS handshakes.
//! Guarantees that a step waits only for a few steps of each other address, however many handshakes that has begun.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use tenure_lobby::Network;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of steps of one worker that run, or wait for the node's signature. Each takes a thread.
const STEPS_MAX: usize = 4;

/// Permits to run a step of a handshake.
#[derive(Debug)]
pub(crate) struct Handshakes {
    all: Arc<Semaphore>,
    /// Permits to wait for those, of each address that has one.
    sources: RefCell<HashMap<Network, Weak<Semaphore>>>,
}

impl Handshakes {
    pub(super) fn new() -> Self {
        Self {
            all: Arc::new(Semaphore::new(STEPS_MAX)),
            sources: RefCell::default(),
        }
    }

    /// Waits for the turn of a step. It ends when the result is dropped.
    pub(crate) async fn turn(&self, source: Network) -> [Option<OwnedSemaphorePermit>; 2] {
        let own = self.permits_of(source).acquire_owned().await.ok();
        [own, Arc::clone(&self.all).acquire_owned().await.ok()]
    }

    fn permits_of(&self, source: Network) -> Arc<Semaphore> {
        let mut sources = self.sources.borrow_mut();
        if sources.len() == sources.capacity() {
            sources.retain(|_, permits| permits.strong_count() > 0);
        }
        let known = sources.entry(source).or_default();
        let permits = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(STEPS_MAX)));
        *known = Arc::downgrade(&permits);
        permits
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_flood_of_one_address_delays_another_by_one_step() {
        let (handshakes, [flood, other]) = (
            Handshakes::new(),
            [1, 2].map(|last| IpAddr::from([10, 0, 0, last]).into()),
        );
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
}
