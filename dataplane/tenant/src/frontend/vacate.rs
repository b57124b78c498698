//! Draining of clients before a planned change: a handover, or a stop of the replica or of the node that forwards them.
//! Guarantees that clients are served until they are quiet or gone, up to a timeout. New clients wait at their forwarding node meanwhile.
//! Leaves to [`Involved`] the decisions about each client, and to its connection to close between two requests.
//!
//! ```text
//!   hold new connections ──▶ MOVING ──▶ close between requests ──▶ all quiet ──▶ close the rest ──▶ hand over or stop
//! ```

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::{Frontend, Outcome};
use crate::client::{Client, DRAIN_TIMEOUT, Departure, End, Involved, Push, QUIET};
use crate::forwarded::MOVE_TIMEOUT;

/// Error for a WAIT without a timeout that a planned change interrupts.
pub(crate) const WAIT_ENDED: &str =
    "UNBLOCKED A planned change has ended WAIT. Don't repeat the writes before it: send only WAIT again";

/// Interval between checks of draining clients.
const INTERVAL: Duration = Duration::from_millis(25);

/// Planned change of a replica. A stop includes a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    /// Forwarded clients must reconnect. The others are redirected afterwards.
    Handover,
    /// All clients must reconnect.
    Stop,
}

impl Change {
    fn sends_away(self, client: &Client) -> bool {
        self == Self::Stop || client.is_forwarded()
    }
}

/// Drain state of a frontend.
#[derive(Debug, Default)]
pub(super) struct Vacating {
    change: watch::Sender<Option<Change>>,
    /// Time at which the last forwarded client was accepted. It may still be in its handshake.
    accepted_at: Cell<Option<Instant>>,
    /// Clients affected by a change, by id.
    involved: RefCell<BTreeMap<u64, Involved>>,
    /// Notified when a client is added to `involved`.
    has_involved: Notify,
    sent_away: Cell<u64>,
}

/// Guard that keeps new forwarded clients out. Dropping it lets them in again after a handover, but not after a stop.
#[must_use]
pub(crate) struct Vacated<'f>(&'f Frontend);

impl Drop for Vacated<'_> {
    fn drop(&mut self) {
        let is_handover = |change: &mut Change| *change == Change::Handover;
        let change = &self.0.vacating.change;
        change.send_if_modified(|change| change.take_if(is_handover).is_some());
    }
}

impl Frontend {
    /// Drains the clients that must reconnect for a change. Returns when they are quiet, or after [`DRAIN_TIMEOUT`].
    /// `awaits_owner`: whether requests wait for a new owner. `runs_script`: whether a script is paused.
    pub(crate) async fn vacate(
        &self,
        change: Change,
        awaits_owner: impl Fn() -> bool,
        runs_script: impl Fn() -> bool,
    ) -> Vacated<'_> {
        let (vacated, deadline) = (Vacated(self), Instant::now() + DRAIN_TIMEOUT);
        self.vacating.change.send_modify(|now| *now = Some(change).max(*now));
        self.clients.list().iter().for_each(|client| self.involve(client));
        let is_arriving = || self.vacating.accepted_at.get().is_some_and(|at| at.elapsed() < QUIET);
        while (self.advance_departures(&awaits_owner) || is_arriving() || runs_script()) && Instant::now() < deadline {
            sleep(INTERVAL).await;
        }
        self.end_clients(|client| change.sends_away(client));
        vacated
    }

    /// Notifies and closes the clients that a change affects. Never returns.
    pub(crate) async fn drain_clients(&self, awaits_owner: impl Fn() -> bool) -> Infallible {
        loop {
            self.vacating.has_involved.notified().await;
            while !self.vacating.involved.borrow().is_empty() {
                self.advance_departures(&awaits_owner);
                sleep(INTERVAL).await;
            }
        }
    }

    /// Returns a receiver of the planned change in progress.
    pub(crate) fn planned_changes(&self) -> watch::Receiver<Option<Change>> {
        self.vacating.change.subscribe()
    }

    /// Accepts a new forwarded client, unless a planned change is in progress. Returns whether it was accepted.
    pub(crate) fn accept_forwarded(&self) -> bool {
        let accepts = self.vacating.change.borrow().is_none();
        if accepts {
            self.vacating.accepted_at.set(Some(Instant::now()));
        }
        accepts
    }

    /// Number of clients that had to reconnect for a planned change.
    pub(crate) fn clients_sent_away(&self) -> u64 {
        self.vacating.sent_away.get()
    }

    /// Applies the planned change in progress, if any, to a client: drains it, or sends it FAILING_OVER.
    pub(crate) fn involve(&self, client: &Rc<Client>) {
        let Some(change) = *self.vacating.change.borrow() else {
            return;
        };
        let info = client.info.borrow();
        let (is_link, wants_notifications) = (info.is_link, info.wanted_notifications().is_some());
        drop(info);
        if change.sends_away(client) {
            // Links stay open, so that other replicas get the messages that the last requests publish.
            if !is_link {
                self.send_away(client);
            }
        } else if wants_notifications && client.departure.get() == Departure::None {
            self.push([client].into_iter(), &self.failing_over(client));
            self.begin_departure(client, Departure::FailingOver);
        }
    }

    /// Starts to drain a client, so that it reconnects.
    pub(crate) fn send_away(&self, client: &Rc<Client>) {
        if let Departure::None | Departure::FailingOver = client.departure.get() {
            self.begin_departure(client, Departure::Leaving);
            self.vacating.sent_away.update(|count| count + 1);
        }
    }

    /// Returns the warning for a client that is closed while it watches keys, if its library needs one.
    pub(crate) fn lost_watch_warning(&self, client: &Client) -> Option<Push> {
        let info = client.info.borrow();
        (info.wanted_notifications().is_some() && info.overlooks_lost_watch()).then(|| self.failing_over(client))
    }

    fn failing_over(&self, client: &Client) -> Push {
        let numbers = [self.notification_number(client), MOVE_TIMEOUT.as_secs()];
        Push::notification("FAILING_OVER", &numbers, None)
    }

    fn begin_departure(&self, client: &Rc<Client>, departure: Departure) {
        client.departure.set(departure);
        let involved = Involved::new(client, Instant::now());
        self.vacating.involved.borrow_mut().insert(client.id, involved);
        self.vacating.has_involved.notify_one();
    }

    /// Disconnects the clients that can't follow redirects, because this replica is no longer the primary.
    pub(super) fn end_forwarded(&self) {
        self.end_clients(|client| client.is_forwarded_to_primary() && self.topology.layout().is_standalone());
    }

    /// Closes these clients without running further requests. Draining clients have a deadline, so an open transaction may fail first.
    pub(super) fn end_clients(&self, which: impl Fn(&Client) -> bool) {
        for client in self.clients.list().iter().filter(|client| which(client)) {
            client.end(match client.departure.get() {
                Departure::Leaving | Departure::Told => End::Aborting,
                Departure::None | Departure::FailingOver | Departure::Left => End::SentAway,
            });
        }
        self.unblock_draining();
    }

    /// Advances each client that a change affects. Returns whether a draining client may still send requests.
    fn advance_departures(&self, awaits_owner: impl Fn() -> bool) -> bool {
        let (now, mut is_busy) = (Instant::now(), false);
        let has_failed_over = self.vacating.change.borrow().is_none() && !awaits_owner();
        self.vacating.involved.borrow_mut().retain(|_, involved| {
            let client = Rc::clone(&involved.client);
            let (number, push) = (self.notification_number(&client), |push| {
                self.push([&client].into_iter(), &push)
            });
            match client.departure.get() {
                Departure::Leaving | Departure::Told if client.must_end() < Some(End::SentAway) => {
                    if let Some(moving) = involved.tell(number, now) {
                        push(moving);
                    }
                    if let Some(end) = involved.check_drain(now) {
                        client.end(end);
                    }
                    is_busy |= !involved.is_quiet(now);
                    true
                }
                Departure::FailingOver if has_failed_over => {
                    push(Push::notification("FAILED_OVER", &[number], None));
                    client.departure.set(Departure::None);
                    false
                }
                Departure::FailingOver => true,
                Departure::None | Departure::Leaving | Departure::Told | Departure::Left => false,
            }
        });
        self.unblock_draining();
        is_busy
    }

    /// Unblocks the requests of draining clients.
    fn unblock_draining(&self) {
        self.blocked
            .end_early(|request| match (request.has_keys(), request.has_timeout()) {
                // After MOVING, the library waits for this reply before it reconnects.
                (true, true) => request.client.got_moving().then_some(Outcome::TimedOut),
                // Null is not a valid reply without a timeout, so the client is closed instead.
                (true, false) => None,
                (false, _) if self.may_await_replicas(&request.client) => None,
                (false, true) => Some(Outcome::TimedOut),
                (false, false) => Some(Outcome::Failed(WAIT_ENDED.into())),
            });
    }

    /// Whether a planned change leaves a client time to block in WAIT. If its pipeline were cut, a library might repeat the writes in it.
    pub(crate) fn may_await_replicas(&self, client: &Client) -> bool {
        let is_late = |involved: &Involved| involved.is_late(Instant::now());
        client.must_end() < Some(End::Aborting) && !self.vacating.involved.borrow().get(&client.id).is_some_and(is_late)
    }

    /// Returns the sequence number of a notification. It must be unique across connections and nodes: see `client/quirks.rs`.
    fn notification_number(&self, client: &Client) -> u64 {
        self.clock.wall().as_unix_millis().saturating_add(client.id)
    }
}
