//! Lease of a node on its users. The control plane answers a change of users when each node has applied it or has lost this lease.
//! The node has the original, and each tenant a copy. Guarantees that clients wait for it only briefly, also if the node is frozen.
//! Leaves its renewal to the node, and to `connection` that no client is served without it.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_types::BootTime;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::clocks::Clocks;
use crate::messages::LeaseTerm;

/// Lease on the users of all clusters of a node. Never ends by default: without a control plane no user changes.
#[derive(Debug)]
pub struct UsersLease {
    /// End, in nanoseconds of the boot clock.
    end: AtomicU64,
    is_lost: watch::Sender<bool>,
    renewed: Notify,
}

/// State of the lease at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseState {
    /// Clients are served.
    Valid,
    /// Clients wait.
    Lapsed,
    /// Clients are closed.
    Lost,
}

impl Default for UsersLease {
    fn default() -> Self {
        Self {
            end: AtomicU64::new(u64::MAX),
            is_lost: watch::Sender::default(),
            renewed: Notify::new(),
        }
    }
}

impl UsersLease {
    /// Time for which clients wait for a renewal. Enough for an election in the log, and less than libraries wait for a reply by default.
    pub const PATIENCE: Duration = Duration::from_secs(4);

    /// Returns the current term.
    pub fn term(&self) -> LeaseTerm {
        LeaseTerm {
            end: BootTime::from_nanos(self.end.load(Ordering::Acquire)),
            is_lost: *self.is_lost.borrow(),
        }
    }

    /// Replaces the term.
    pub fn set(&self, term: LeaseTerm) {
        if term == self.term() {
            return;
        }
        self.end.store(term.end.as_nanos(), Ordering::Release);
        let set = |is_lost: &mut bool| std::mem::replace(is_lost, term.is_lost) != term.is_lost;
        self.is_lost.send_if_modified(set);
        self.renewed.notify_waiters();
    }

    /// Returns the state at this time.
    #[inline]
    pub fn state(&self, now: BootTime) -> LeaseState {
        if !self.left(now).is_zero() {
            LeaseState::Valid
        } else if *self.is_lost.borrow() {
            LeaseState::Lost
        } else {
            LeaseState::Lapsed
        }
    }

    /// Returns the time until its end.
    #[inline]
    pub fn left(&self, now: BootTime) -> Duration {
        Duration::from_nanos(self.end.load(Ordering::Acquire).saturating_sub(now.as_nanos()))
    }

    /// Returns whether it is lost, as that changes.
    pub fn losses(&self) -> watch::Receiver<bool> {
        self.is_lost.subscribe()
    }

    /// Waits until the lease is valid.
    pub async fn valid(&self, clock: &Clocks) {
        loop {
            let renewed = self.renewed.notified();
            if self.state(clock.boot()) == LeaseState::Valid {
                return;
            }
            renewed.await;
        }
    }

    /// Gives a copy up when it has lapsed and the node says nothing. The next term takes that back. Never returns.
    pub(crate) async fn watch_copy(&self, clock: &Clocks) -> Infallible {
        loop {
            // Two waits, so that a process that was frozen itself gets the whole time to read the next term.
            if timeout(self.left(clock.boot()), self.renewed.notified()).await.is_err()
                && timeout(Self::PATIENCE, self.renewed.notified()).await.is_err()
                && self.state(clock.boot()) == LeaseState::Lapsed
            {
                self.is_lost.send_replace(true);
            }
        }
    }
}
