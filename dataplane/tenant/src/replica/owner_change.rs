//! Change of the owner of a shard: clients wait instead of getting an error.
//! Guarantees that a request which nobody can answer now, but an owner soon will, waits unexecuted at its connection. Then the owner
//! answers it, or a node that knows the owner redirects the client. If nothing changes for two leases, the client gets an error with
//! the reason. FAILOVER of Redis pauses clients in the same way. Leaves to [`tenure_ownership::life`] which requests wait, and
//! for how long.
//!
//! Clients that came by the stable address of a standalone cluster know no redirections. They are disconnected instead, and reach the
//! primary when they connect again. Before a planned change, `vacate` has sent them away.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Notify;

use super::Replica;
use crate::client::Client;
use crate::frontend::{Change, Vacated};

/// Clients that wait for an owner.
#[derive(Debug, Default)]
pub(crate) struct OwnerChange {
    /// Waiting clients by id. A client that was woken for another reason is added again.
    waiting: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Notified when a client starts to wait.
    has_waiting: Notify,
}

impl OwnerChange {
    /// Whether a request waits.
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    /// Wakes the client once its request doesn't have to wait any more.
    pub(crate) fn wake_when_ready(&self, client: &Rc<Client>) {
        self.waiting.borrow_mut().insert(client.id, Rc::clone(client));
        self.has_waiting.notify_one();
    }
}

/// Wakes waiting clients as soon as they can continue. Never returns.
pub(super) async fn wake_waiting(replica: &Replica) -> Infallible {
    let (mut changes, mut observations) = (replica.signals.changes(), replica.signals.observations());
    loop {
        replica.owner_change.has_waiting.notified().await;
        while let Some(left) = replica.wait_left() {
            tokio::select! {
                _ = changes.changed() => {}
                _ = observations.changed() => {}
                // Neither end of a wait sends a notification.
                () = replica.wait_out() => {}
                () = tokio::time::sleep(left) => {}
            }
        }
        let waiting = replica.owner_change.waiting.take();
        waiting.values().for_each(|client| client.wake());
    }
}

impl Replica {
    /// Whether a change of the owner has begun a moment ago, even if it is complete.
    pub(crate) fn has_recent_change(&self) -> bool {
        self.life.get().waits_until(self.clock().boot()).is_some()
    }

    /// Sends away the clients that can't stay during a change. Returns when none of them is likely to send another request.
    pub(crate) async fn vacate(&self, change: Change) -> Vacated<'_> {
        let runs_script = || self.state.borrow().script.is_some();
        self.frontend.vacate(change, || self.awaits_owner(), runs_script).await
    }

    /// Whether new requests wait for an owner.
    pub(crate) fn awaits_owner(&self) -> bool {
        self.wait_left().is_some()
    }

    /// Whether a new client that was forwarded here may stay. If not, the node that forwards it finds the next owner.
    pub(crate) fn accept_forwarded(&self) -> bool {
        // The clients of a cluster that can sleep are offered to all replicas.
        let (status, stays_awake) = (self.status(), self.sleeps_after().is_none());
        (self.note_forwarded() || status.serves_soon() || status.redirects() && stays_awake)
            && self.frontend.accept_forwarded()
    }

    /// Returns the time for which new requests wait at most, or `None` if they don't.
    fn wait_left(&self) -> Option<Duration> {
        let now = self.clock().boot();
        let until = self.life.get().waits_until(now)?;
        self.status().awaits_owner().then(|| until.elapsed_since(now))
    }
}
