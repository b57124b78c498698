//! Renewal of the node's lease on its users: by the control plane, or else by a read of the bulletin.
//! Guarantees that the lease is valid only while every change that was answered without this node is applied. The control plane answers so
//! when the node has been silent, and the bulletin has had the change, for a whole lease. A node in a healthy session never asks the log.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tenure_tenant::{LeaseState, error_chain};
use tenure_types::BootTime;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::Received;
use super::bulletin::Reader;
use crate::tenants::Tenants;

/// Rest of the lease at which the bulletin is read.
const READ_AT: Duration = Duration::from_secs(1);

/// Minimum pause between two reads.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Parts of the node and its control that the renewal needs. It runs apart from both, because all clients wait if it is late.
pub(super) struct Renewal {
    pub(super) tenants: Arc<Tenants>,
    pub(super) received: Arc<Received>,
    /// See [`Control::configured`](super::Control::configured).
    pub(super) configured: watch::Receiver<u64>,
}

impl Renewal {
    /// Keeps the lease. `granted`: start of the newest lease from the control plane. Never returns.
    pub(super) async fn run(self, granted: watch::Receiver<BootTime>) -> Infallible {
        tokio::select! {
            never = self.by_control_plane(granted) => never,
            never = self.by_bulletin() => never,
            never = self.tenants.watch_users_lease() => never,
        }
    }

    async fn by_control_plane(&self, mut granted: watch::Receiver<BootTime>) -> Infallible {
        let (lease, clock) = (&self.tenants.users_lease, &self.tenants.process.clock);
        while granted.changed().await.is_ok() {
            let asked_at = *granted.borrow_and_update();
            // With a valid lease, the control plane itself waits for the changes that are not applied yet. No client has to.
            if lease.state(clock.boot()) != LeaseState::Valid {
                self.users_applied().await;
            }
            self.tenants.renew_users_lease(asked_at);
        }
        std::future::pending().await
    }

    async fn by_bulletin(&self) -> Infallible {
        let (lease, clock) = (&self.tenants.users_lease, &self.tenants.process.clock);
        let mut reader = Reader::default();
        loop {
            let asked_at = clock.boot();
            if lease.left(asked_at) <= READ_AT {
                match reader.read(&*self.tenants.process.log).await {
                    Ok(users) => {
                        let is_any = !users.is_empty();
                        let accept = |received: &Received| received.accept_users(users);
                        // Otherwise a slow disk would delay every renewal.
                        if is_any && let Err(error) = self.received.store(accept).await {
                            warn!(
                                error = error_chain(&error),
                                "newer users are applied, but cannot be stored"
                            );
                        }
                        // Also those from a session: the bulletin drops what a node has stored.
                        self.users_applied().await;
                        self.tenants.renew_users_lease(asked_at);
                    }
                    Err(error) => debug!(%error, "the bulletin cannot be read"),
                }
            }
            let until_due = lease.left(clock.boot()).saturating_sub(READ_AT);
            sleep(until_due.max(PAUSE_MIN)).await;
        }
    }

    /// Waits until the users that the node has received hold for all requests.
    async fn users_applied(&self) {
        let (changes, mut configured) = (
            self.received.user_changes.load(Ordering::Relaxed),
            self.configured.clone(),
        );
        if configured.wait_for(|configured| *configured >= changes).await.is_err() {
            std::future::pending().await
        }
    }
}
