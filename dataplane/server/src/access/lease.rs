//! Lease of a node on its users. The control plane answers a change of users when each node has applied it or has lost this lease.
//! Guarantees that a lease counts from the time at which it was asked for, on the clock of this node. Leaves its renewal to `control`, and
//! to `connection` that no client is served without it.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_types::BootTime;
use tenure_wire::USERS_LEASE;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::clocks::Clocks;

/// Time for which clients wait for a renewal. Enough for an election in the log, and less than libraries wait for a reply by default.
const PATIENCE: Duration = Duration::from_secs(4);

/// Lease on the users of all clusters of a node. Never ends before it is [required](Self::require): without a control plane no user changes.
#[derive(Debug)]
pub(crate) struct UsersLease {
    /// End, in nanoseconds of the boot clock.
    end: AtomicU64,
    /// Whether it was not renewed within [`PATIENCE`] of its end.
    is_lost: watch::Sender<bool>,
    renewed: Notify,
}

/// State of the lease at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseState {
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
    /// Ends the lease until its first renewal.
    pub(crate) fn require(&self) {
        self.end.store(0, Ordering::Release);
    }

    #[inline]
    pub(crate) fn state(&self, now: BootTime) -> LeaseState {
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
    pub(crate) fn left(&self, now: BootTime) -> Duration {
        Duration::from_nanos(self.end.load(Ordering::Acquire).saturating_sub(now.as_nanos()))
    }

    /// Renews the lease. The users must have every change that was answered without this node before `asked_at`.
    pub(crate) fn renew(&self, asked_at: BootTime) {
        let end = asked_at.saturating_add(USERS_LEASE);
        self.end.fetch_max(end.as_nanos(), Ordering::AcqRel);
        self.renewed.notify_waiters();
    }

    /// Returns whether it is lost, as that changes.
    pub(crate) fn losses(&self) -> watch::Receiver<bool> {
        self.is_lost.subscribe()
    }

    /// Gives the lease up while it can't be renewed. A process that was frozen gets the whole time to renew it. Never returns.
    pub(crate) async fn watch(&self, clock: &Clocks) -> Infallible {
        loop {
            sleep(self.left(clock.boot())).await;
            if timeout(PATIENCE, self.valid(clock)).await.is_err() {
                warn!("closing all clients: neither the control plane nor the log confirms their users");
                self.is_lost.send_replace(true);
                self.valid(clock).await;
                self.is_lost.send_replace(false);
                info!("serving clients again: their users are confirmed");
            }
        }
    }

    /// Waits until the lease is valid.
    pub(crate) async fn valid(&self, clock: &Clocks) {
        loop {
            let renewed = self.renewed.notified();
            if self.state(clock.boot()) == LeaseState::Valid {
                return;
            }
            renewed.await;
        }
    }
}
