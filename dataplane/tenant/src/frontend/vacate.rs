//! Planned changes: a replica sends clients away before it hands its shard over or stops, and before a node that forwards them stops.
//! Guarantees that the clients are served until they are quiet or gone, for a limited time, and that new ones wait at their forwarding
//! node meanwhile. Leaves to [`Involved`] the decisions about each client, and to its connection the moment between two requests.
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

/// Error of a WAIT without a timeout that a planned change has ended.
pub(crate) const WAIT_ENDED: &str =
    "UNBLOCKED A planned change has ended WAIT. Don't repeat the writes before it: send only WAIT again";

/// Interval between two looks at the clients that are leaving.
const INTERVAL: Duration = Duration::from_millis(25);

/// Planned change of a replica. A stop includes a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    /// Forwarded clients leave. Others get redirections afterwards.
    Handover,
    /// All clients leave.
    Stop,
}

impl Change {
    fn sends_away(self, client: &Client) -> bool {
        self == Self::Stop || client.is_forwarded()
    }
}

/// State of the planned changes of a replica.
#[derive(Debug, Default)]
pub(super) struct Vacating {
    change: watch::Sender<Option<Change>>,
    /// Time at which the last forwarded client was accepted. It may still be in its handshake.
    accepted_at: Cell<Option<Instant>>,
    /// Clients that have a part in a change, by id.
    involved: RefCell<BTreeMap<u64, Involved>>,
    /// Notified when there is another one.
    has_involved: Notify,
    sent_away: Cell<u64>,
}

/// Frontend that takes no forwarded clients. After a handover it does again when this is dropped.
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
    /// Sends away the clients that can't stay during a change. Returns when none of them is likely to send another request.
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

    /// Notifies and closes the clients that have a part in a change. Never returns.
    pub(crate) async fn see_off(&self, awaits_owner: impl Fn() -> bool) -> Infallible {
        loop {
            self.vacating.has_involved.notified().await;
            while !self.vacating.involved.borrow().is_empty() {
                self.advance_departures(&awaits_owner);
                sleep(INTERVAL).await;
            }
        }
    }

    /// Returns a receiver of the change for which the replica sends clients away.
    pub(crate) fn planned_changes(&self) -> watch::Receiver<Option<Change>> {
        self.vacating.change.subscribe()
    }

    /// Accepts a new client that was forwarded here, unless a change is planned. Returns whether it may stay.
    pub(crate) fn accept_forwarded(&self) -> bool {
        let accepts = self.vacating.change.borrow().is_none();
        if accepts {
            self.vacating.accepted_at.set(Some(Instant::now()));
        }
        accepts
    }

    /// Number of clients that had to connect again for a planned change.
    pub(crate) fn clients_sent_away(&self) -> u64 {
        self.vacating.sent_away.get()
    }

    /// Gives a client its part in the current change, if there is one.
    pub(crate) fn involve(&self, client: &Rc<Client>) {
        let Some(change) = *self.vacating.change.borrow() else {
            return;
        };
        let info = client.info.borrow();
        let (is_link, wants_notifications) = (info.is_link, info.wanted_notifications().is_some());
        drop(info);
        if change.sends_away(client) {
            // Other replicas get the messages of the last requests, too.
            if !is_link {
                self.send_away(client);
            }
        } else if wants_notifications && client.departure.get() == Departure::None {
            self.push([client].into_iter(), &self.failing_over(client));
            self.begin_departure(client, Departure::FailingOver);
        }
    }

    /// Makes a client connect again.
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

    /// Disconnects the clients that don't understand redirections, because this replica is no longer the primary.
    pub(super) fn end_forwarded(&self) {
        self.end_clients(|client| client.is_forwarded_to_primary() && self.topology.layout().is_standalone());
    }

    /// Runs no further request of these clients. Those that are leaving have a deadline, and so may first end their transaction.
    pub(super) fn end_clients(&self, which: impl Fn(&Client) -> bool) {
        for client in self.clients.list().iter().filter(|client| which(client)) {
            client.end(match client.departure.get() {
                Departure::Leaving | Departure::Told => End::Aborting,
                Departure::None | Departure::FailingOver | Departure::Left => End::SentAway,
            });
        }
        self.end_waits();
    }

    /// Takes the next step of each client that has a part in a change. Returns whether one that is leaving may send more requests.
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
                    if let Some(end) = involved.look_at(now) {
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
        self.end_waits();
        is_busy
    }

    /// Ends the blocked requests of clients that leave.
    fn end_waits(&self) {
        self.blocked
            .end_early(|request| match (request.has_keys(), request.has_timeout()) {
                // Its library waits for the reply before it moves.
                (true, true) => request.client.is_told().then_some(Outcome::TimedOut),
                // Null is no valid reply without a timeout, so the client is closed.
                (true, false) => None,
                (false, _) if self.may_await_replicas(&request.client) => None,
                (false, true) => Some(Outcome::TimedOut),
                (false, false) => Some(Outcome::Failed(WAIT_ENDED.into())),
            });
    }

    /// Whether a planned change leaves a client time for WAIT. If it cut the pipeline, a library might repeat the writes in it.
    pub(crate) fn may_await_replicas(&self, client: &Client) -> bool {
        let is_late = |involved: &Involved| involved.is_late(Instant::now());
        client.must_end() < Some(End::Aborting) && !self.vacating.involved.borrow().get(&client.id).is_some_and(is_late)
    }

    /// Returns the number of a notification. It must differ between connections and nodes: see `client/quirks.rs`.
    fn notification_number(&self, client: &Client) -> u64 {
        self.clock.wall().as_unix_millis().saturating_add(client.id)
    }
}
