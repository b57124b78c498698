//! Owner changes: clients wait for the next owner instead of getting an error, as during FAILOVER in Redis.
//! Guarantees that such a request waits unexecuted at its connection, until the new owner runs it or the client is redirected. After two
//! leases without progress it fails with the reason. Leaves to [`tenure_ownership::life`] which requests wait, and for how long.
//!
//! Clients of the stable address of a standalone cluster can't follow redirects. They are disconnected instead, and reach the primary when
//! they reconnect. Before a planned change, `vacate` drains them.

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
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    /// Wakes the client when the wait for an owner ends.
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
                // Neither the end of a wait-out nor the timeout sends a notification.
                () = replica.wait_out() => {}
                () = tokio::time::sleep(left) => {}
            }
        }
        let waiting = replica.owner_change.waiting.take();
        waiting.values().for_each(|client| client.wake());
    }
}

impl Replica {
    /// Whether an owner change began recently, even if it is already complete.
    pub(crate) fn has_recent_change(&self) -> bool {
        self.life.get().waits_until(self.clock().boot()).is_some()
    }

    /// Drains the clients that must reconnect for a change. Returns when they are quiet, or at the drain timeout.
    pub(crate) async fn vacate(&self, change: Change) -> Vacated<'_> {
        let runs_script = || self.state.borrow().script.is_some();
        self.frontend.vacate(change, || self.awaits_owner(), runs_script).await
    }

    /// Whether new requests wait for an owner.
    pub(crate) fn awaits_owner(&self) -> bool {
        self.wait_left().is_some()
    }

    /// Whether a new forwarded client is accepted. If not, the forwarding node looks for the next owner.
    pub(crate) fn accept_forwarded(&self) -> bool {
        // The clients of a cluster that can sleep are offered to all replicas.
        let (status, stays_awake) = (self.status(), self.sleeps_after().is_none());
        (self.note_forwarded() || status.serves_soon() || status.redirects() && stays_awake)
            && self.frontend.accept_forwarded()
    }

    /// Returns the time until waiting requests time out, or `None` if requests don't wait.
    fn wait_left(&self) -> Option<Duration> {
        let now = self.clock().boot();
        let until = self.life.get().waits_until(now)?;
        self.status().awaits_owner().then(|| until.elapsed_since(now))
    }
}
