//! Change of the owner of a shard: clients wait instead of getting an error.
//! Guarantees that a request which nobody can answer now, but an owner soon will, waits unexecuted at its connection. Then the owner
//! answers it, or a node that knows the owner redirects the client. If nothing changes for two leases, the client gets an error with
//! the reason. FAILOVER of Redis pauses clients in the same way. Leaves to the connection which requests wait, and to `life`, `follow`
//! and `own` when the wait starts.
//!
//! Clients that came by the stable address of a standalone cluster know no redirections. They are disconnected instead, and reach the
//! primary when they connect again. Before a planned change, `vacate` has sent them away.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;

use tenure_ownership::Standing;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Replica;
use super::role::Role;
use crate::client::Client;
use crate::frontend::{Change, Vacated};

/// Maximum wait for one step, in leases. A wait-out is slightly longer than one.
const LEASES_MAX: u32 = 2;

/// State of an owner change, as known to a replica.
#[derive(Debug, Default)]
pub(crate) struct OwnerChange {
    /// Time until which requests wait. `None` before the first owner change.
    until: Cell<Option<Instant>>,
    /// Whether a fence of this replica is in flight.
    is_taking_over: Cell<bool>,
    /// Waiting clients by id. A client that was woken for another reason is added again.
    waiting: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Notified when a client starts to wait.
    has_waiting: Notify,
}

impl OwnerChange {
    /// Whether a change has begun within the last two leases.
    pub(crate) fn is_recent(&self) -> bool {
        self.until.get().is_some_and(|until| Instant::now() < until)
    }

    /// Whether a fence of this replica is in flight.
    pub(super) fn is_taking_over(&self) -> bool {
        self.is_taking_over.get()
    }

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
        while let Some(until) = replica.waits_until() {
            tokio::select! {
                _ = changes.changed() => {}
                _ = observations.changed() => {}
                // Neither end of a wait sends a notification.
                () = replica.wait_out() => {}
                () = tokio::time::sleep_until(until) => {}
            }
        }
        let waiting = replica.owner_change.waiting.take();
        waiting.values().for_each(|client| client.wake());
    }
}

impl Replica {
    /// Notes that the shard is about to change its owner, or was just added to this node. Requests wait from now on, for a limited time.
    pub(super) fn expect_owner_change(&self) {
        let until = Instant::now() + self.config.lease.as_duration() * LEASES_MAX;
        self.owner_change.until.set(Some(until));
    }

    /// Sets the time until which requests wait.
    pub(super) fn await_owner_until(&self, until: Instant) {
        if self.owner_change.until.replace(Some(until)) > Some(until) {
            self.signals.notify_change();
        }
    }

    /// Notes that the shard may get its first owner at any moment. Doesn't prolong the wait of requests that are waiting already.
    pub(super) fn keep_expecting_owner(&self) {
        if !self.owner_change.has_waiting() {
            self.expect_owner_change();
        }
    }

    /// Notes whether a fence of this replica is in flight. Meanwhile requests wait even if another owner is known: a node that learned of
    /// the new epoch first redirects its clients here, and they must not be sent back.
    pub(super) fn set_taking_over(&self, is_taking_over: bool) {
        self.owner_change.is_taking_over.set(is_taking_over);
        if is_taking_over {
            self.expect_owner_change();
        }
        self.signals.notify_change();
    }

    /// Whether requests wait for a new owner, given the role and state of the replica.
    pub(super) fn awaits_owner_change(&self, role: &Role, standing: Standing) -> bool {
        let is_unowned = match role {
            // The owner is loading, in its wait-out, without a lease yet, or about to release the epoch.
            Role::Owner(pipeline) => {
                standing == Standing::Loading || standing == Standing::Lapsed && pipeline.lease().is_to_begin()
            }
            Role::Loading | Role::Replica => true,
            // The first request starts the wait.
            Role::Asleep => return !self.used.is_new() || self.owner_change.is_recent(),
            Role::Stranded | Role::Outdated | Role::Sealed | Role::Broken => false,
        };
        // After a restart the log names no owner yet, or an earlier incarnation of this node.
        let owner = self.topology.owner_of(self.config.stream);
        let knows_no_other =
            self.owner_change.is_taking_over.get() || owner.is_none_or(|owner| owner == self.config.node);
        let has_data_soon = self.is_resting() || self.follows_parents.get();
        is_unowned && (knows_no_other || has_data_soon) && self.owner_change.is_recent()
    }

    /// Whether a forwarded client has to connect again to reach the primary. `standing`: state of the replica, which awaits no owner.
    pub(crate) fn sends_forwarded_away(&self, standing: Standing) -> bool {
        let is_elsewhere = || {
            self.topology
                .owner_of(self.config.stream)
                .is_some_and(|owner| owner != self.config.node)
        };
        let is_left = match standing {
            Standing::Primary | Standing::Asleep => false,
            Standing::Replica | Standing::Lapsed | Standing::Outdated | Standing::Sealed => true,
            // The error that others get says what is wrong with the primary.
            Standing::Loading | Standing::Broken => is_elsewhere(),
        };
        is_left && !self.is_resting() && self.cluster().is_standalone()
    }

    /// Sends away the clients that can't stay during a change. Returns when none of them is likely to send another request.
    pub(crate) async fn vacate(&self, change: Change) -> Vacated<'_> {
        let runs_script = || self.state.borrow().script.is_some();
        self.frontend.vacate(change, || self.awaits_owner(), runs_script).await
    }

    /// Whether new requests wait for an owner.
    pub(crate) fn awaits_owner(&self) -> bool {
        self.waits_until().is_some()
    }

    /// Whether a new client that was forwarded here may stay. If not, the node that forwards it finds the next owner.
    pub(crate) fn accept_forwarded(&self) -> bool {
        // The clients of a cluster that can sleep are offered to all replicas.
        let redirects = !self.cluster().is_standalone() && self.sleeps_after().is_none();
        (self.note_forwarded() || self.serves_soon() || redirects) && self.frontend.accept_forwarded()
    }

    /// Whether the replica owns the shard, and answers forwarded clients now or after a short wait.
    pub(super) fn serves_soon(&self) -> bool {
        let state = self.state.borrow();
        let standing = state.standing(self.clock().boot());
        state.role.pipeline().is_some()
            && (self.awaits_owner_change(&state.role, standing) || !self.sends_forwarded_away(standing))
    }

    /// Returns the time until which new requests wait, or `None` if they don't.
    fn waits_until(&self) -> Option<Instant> {
        let state = self.state.borrow();
        let standing = state.standing(self.clock().boot());
        let waits = self.awaits_owner_change(&state.role, standing);
        self.owner_change
            .until
            .get()
            .filter(|_| waits && self.owner_change.is_recent())
    }
}
