//! Changes of the node's lease on its users, which all tenants get in time.
//! Guarantees that a lease counts from the time at which it was asked for, on the clock of this node. Leaves to `control` when it is renewed.

use std::convert::Infallible;

use tenure_tenant::UsersLease;
use tenure_tenant::messages::LeaseTerm;
use tenure_types::BootTime;
use tenure_wire::USERS_LEASE;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Tenants;

impl Tenants {
    /// Ends the lease until its first renewal.
    pub(crate) fn require_users_lease(&self) {
        self.change_term(|term| term.end = BootTime::from_nanos(0));
    }

    /// Renews the lease. The users must have every change that was answered without this node before `asked_at`.
    pub(crate) fn renew_users_lease(&self, asked_at: BootTime) {
        self.change_term(|term| term.end = term.end.max(asked_at.saturating_add(USERS_LEASE)));
    }

    /// Gives the lease up while it can't be renewed. A process that was frozen gets the whole time to renew it. Never returns.
    pub(crate) async fn watch_users_lease(&self) -> Infallible {
        let (lease, clock) = (&self.users_lease, &self.process.clock);
        loop {
            sleep(lease.left(clock.boot())).await;
            if timeout(UsersLease::PATIENCE, lease.valid(clock)).await.is_err() {
                warn!("closing all clients: neither the control plane nor the log confirms their users");
                self.change_term(|term| term.is_lost = true);
                lease.valid(clock).await;
                self.change_term(|term| term.is_lost = false);
                info!("serving clients again: their users are confirmed");
            }
        }
    }

    fn change_term(&self, change: impl FnOnce(&mut LeaseTerm)) {
        let (mut all, mut term) = (self.lock(), self.users_lease.term());
        change(&mut term);
        self.users_lease.set(term);
        // A tenant whose renewals aren't answered gets a tick after two intervals.
        let due = (self.process.clock.boot()).saturating_add(2 * self.process.tick_interval());
        (all.links().iter()).for_each(|link| link.set_users_lease(&self.users_lease, due));
    }
}
