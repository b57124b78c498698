//! Succession: a child in a resharding takes over the address of an older replica on its worker, with all connections.
//! Guarantees that only one of the two serves their shared frontend at a time, and that the successor neither follows nor owns its shard
//! until it has the address. Clients see a role change, and keep their login, subscriptions, tracking and scripts. Leaves to the control
//! plane which replicas share an address, and to `worker/hosting` their start order.
//!
//! ```text
//!   predecessor   serves ──────────▶ sealed ─┐ passed on
//!   successor     loads, without clients ────┴──────────▶ requests wait for an owner ──▶ serves
//! ```

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use tenure_engine::Slot;
use tenure_ownership::life::{Event, Obstacle, Phase, Why};
use tenure_types::StreamId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tracing::info;

use super::Replica;
use crate::frontend::Offset;
use crate::layout::ShardLayout;

/// Timeout of requests that wait for the successor, counted from the start of the switch.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of earlier shards that an address remembers.
const FORMER_MAX: usize = 16;

/// State of a replica in the succession at its address.
#[derive(Default)]
pub(super) struct Succession {
    state: RefCell<State>,
    changed: Notify,
    /// Time at which a child learned that its parents are being sealed.
    switch_began_at: Cell<Option<Instant>>,
    /// Streams previously served at the address, newest first.
    former: RefCell<Vec<StreamId>>,
}

#[derive(Default)]
enum State {
    /// The predecessor has the address. Followed by `Holds` or `Withdrawn`.
    Waits(Weak<Replica>),
    /// The replica serves the address. Followed by `Expects`.
    #[default]
    Holds,
    /// The replica serves the address, and this successor waits for it. Followed by `PassedOn`, or by `Holds` if the successor withdraws.
    Expects(Rc<Replica>),
    /// This successor has the address. Final.
    PassedOn(Rc<Replica>),
    /// The replica has stopped before it got the address. Final.
    Withdrawn,
}

/// Handle to the replica that currently serves an address. For tasks that outlive a succession.
#[derive(Clone)]
pub(crate) struct Incumbent(RefCell<Rc<Replica>>);

impl Incumbent {
    pub(crate) fn new(first: &Rc<Replica>) -> Self {
        Self(RefCell::new(Rc::clone(first)))
    }

    /// Returns the current replica. Holding on to it keeps all of its successors alive.
    pub(crate) fn get(&self) -> Rc<Replica> {
        let mut known = self.0.borrow_mut();
        while let Some(next) = known.successor() {
            *known = next;
        }
        Rc::clone(&known)
    }

    /// Like [`Replica::metered`], but the tenant isn't billed while the client `is_stranger`: before its login.
    pub(crate) async fn metered<F: Future>(&self, is_stranger: impl Fn() -> bool, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|cx| self.get().meter(&is_stranger, || future.as_mut().poll(cx))).await
    }
}

/// Notes when the parent shards begin to seal, and wakes waiting requests after [`SWITCH_TIMEOUT`]. Never returns.
pub(super) async fn watch_switch(replica: &Replica) -> Infallible {
    let mut layouts = replica.topology.layout_changes();
    while !replica.holds_address() {
        let layout = replica.topology.layout();
        if layout.resharding.as_ref().is_some_and(|plan| plan.is_sealing) {
            replica.note_switch();
        }
        if let Some(began_at) = replica.succession.switch_began_at.get() {
            sleep_until(began_at + SWITCH_TIMEOUT).await;
            replica.frontend.clients.wake_all();
            break;
        }
        tokio::select! {
            _ = layouts.changed() => {}
            () = replica.succession.changed.notified() => {}
        }
    }
    pending().await
}

/// Resolves when a loaded replica holds its address. Takes it by force if the predecessor has stopped, or is stranded before its seal.
pub(super) async fn claim_address(replica: &Replica) {
    while let Some(before) = replica.predecessor() {
        // A loaded child proves only that its own parents are sealed. Any other stranded predecessor may still be needed to seal its shard.
        let slots = |of: &Replica| of.topology.desired_shard(of.stream(), ShardLayout::slot_set);
        let has_seal = slots(replica)
            .zip(slots(&before))
            .is_some_and(|(new, old)| !new.and(&old).is_empty());
        let mut changes = before.signals.changes();
        let has_stopped = matches!(before.phase(), Phase::Stopped(why) if why != Why::Outdated);
        if has_stopped || has_seal && before.phase().obstacle() == Some(Obstacle::Stranded) {
            before.redirect_clients();
        }
        tokio::select! {
            () = replica.got_address() => {}
            _ = changes.changed() => {}
        }
    }
    replica.got_address().await;
}

impl Replica {
    /// Whether the replica serves the frontend. Only the holder may touch the frontend.
    pub(crate) fn holds_address(&self) -> bool {
        matches!(*self.succession.state.borrow(), State::Holds | State::Expects(_))
    }

    /// Whether this replica accepts clients that were forwarded to this stream. The forwarding node may be ahead of this one in a switch,
    /// or may have missed whole reshardings.
    pub(crate) fn answers_for(&self, stream: StreamId) -> bool {
        stream == self.stream()
            || self.succession.former.borrow().contains(&stream)
            || self.topology.layout().partner_of(self.stream(), self.config.node) == Some(stream)
    }

    /// Returns the replica that has taken over the address.
    #[inline]
    pub(crate) fn successor(&self) -> Option<Rc<Self>> {
        match &*self.succession.state.borrow() {
            State::PassedOn(next) => Some(Rc::clone(next)),
            State::Waits(_) | State::Holds | State::Expects(_) | State::Withdrawn => None,
        }
    }

    /// Returns the replica that waits for the address.
    pub(super) fn expected_successor(&self) -> Option<Rc<Self>> {
        match &*self.succession.state.borrow() {
            State::Expects(next) => Some(Rc::clone(next)),
            State::Waits(_) | State::Holds | State::PassedOn(_) | State::Withdrawn => None,
        }
    }

    fn predecessor(&self) -> Option<Rc<Self>> {
        match &*self.succession.state.borrow() {
            State::Waits(before) => before.upgrade(),
            State::Holds | State::Expects(_) | State::PassedOn(_) | State::Withdrawn => None,
        }
    }

    /// Resolves when the replica [holds its address](Self::holds_address).
    pub(super) async fn got_address(&self) {
        while !self.holds_address() {
            self.succession.changed.notified().await;
        }
    }

    /// Resolves when the replica has a [successor](Self::successor).
    pub(crate) async fn passed_on(&self) {
        while self.successor().is_none() {
            self.succession.changed.notified().await;
        }
    }

    /// Resolves if the log loses records after a parent has passed its address on. The seal may be lost too, so the parent must restart.
    pub(crate) async fn lost_seal(&self) {
        self.passed_on().await;
        match self.is_retired() {
            true => pending().await,
            false => self.signals.further_loss(self.losses()).await,
        }
    }

    /// Makes a new replica the successor of the one that holds its address.
    pub(super) fn become_successor_of(self: &Rc<Self>, before: &Rc<Self>) {
        self.succession.set(State::Waits(Rc::downgrade(before)));
        before.succession.set(State::Expects(Rc::clone(self)));
        before.pass_on_if_due();
    }

    /// Cancels a pending succession, so that the predecessor keeps the address. Returns whether one was pending.
    pub(crate) fn withdraw(&self) -> bool {
        let Some(before) = self.predecessor() else {
            return false;
        };
        before.succession.set(State::Holds);
        self.succession.set(State::Withdrawn);
        self.frontend.clients.wake_all();
        true
    }

    /// Records that the parents of this child are being sealed.
    pub(super) fn note_switch(&self) {
        let began_at = &self.succession.switch_began_at;
        began_at.update(|known| known.or_else(|| Some(Instant::now())));
        self.succession.changed.notify_waiters();
        self.predecessor().inspect(|before| before.pass_on_if_due());
    }

    /// Whether a request for this slot waits for the successor. Clients redirected here by nodes that have switched must not be sent back.
    pub(crate) fn awaits_successor(&self, slot: Slot) -> bool {
        self.expected_successor().is_some_and(|next| {
            let began_at = next.succession.switch_began_at.get();
            began_at.is_some_and(|at| at.elapsed() < SWITCH_TIMEOUT) && next.has_slot(slot)
        })
    }

    /// Whether the shard has a slot, now or after the switch.
    fn has_slot(&self, slot: Slot) -> bool {
        self.topology
            .desired_shard(self.stream(), |shard| shard.has(slot.get()))
            == Some(true)
    }

    /// Passes the address on if the replica is sealed. A retired replica waits for the switch, because the resharding may be cancelled.
    pub(super) fn pass_on_if_due(&self) {
        let has_switched = |next: &Rc<Self>| !self.is_retired() || next.succession.switch_began_at.get().is_some();
        let next = self.expected_successor();
        let Some(next) = next.filter(|next| self.is_sealed() && has_switched(next)) else {
            return;
        };
        info!(replica = ?next, "taking over the address of an old shard");
        {
            // Connections still hold replies with the tickets of the predecessor.
            let (old, new) = (self.state.borrow(), &mut *next.state.borrow_mut());
            new.role_start = old.role_start.max(new.role_start).next_role();
            new.released_before = old.released_before;
        }
        let former = [self.stream()].into_iter().chain(self.succession.former.take());
        next.succession.former.replace(former.take(FORMER_MAX).collect());
        self.frontend.acks.promised.set(Offset::default());
        self.scripts.forget_functions();
        self.scripts.suspend();
        next.advance(Event::ChangeExpected);
        next.succession.set(State::Holds);
        self.succession.set(State::PassedOn(next));
        self.topology.notify_change();
        self.frontend.clients.wake_all();
    }
}

impl Succession {
    fn set(&self, state: State) {
        self.state.replace(state);
        self.changed.notify_waiters();
    }
}
