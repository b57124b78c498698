//! Draining of one client before a planned change: decides when it gets MOVING, and when its connection is closed.
//! Leaves to [`quirks`](super::quirks) which libraries get MOVING. Reads no clock.
//!
//! A client that gets MOVING finishes its requests and reconnects by itself, or is closed once it is idle. Any other client is closed
//! between two requests. The format is that of Redis Enterprise (<https://redis.io/docs/latest/develop/clients/sch/>).

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Client, ClientInfo, End, Push};
use crate::forwarded::MOVE_TIMEOUT;

/// Idle time after which a client is assumed to have no request in flight. Also the time for a new client to enable notifications.
pub(crate) const QUIET: Duration = Duration::from_millis(250);

/// Maximum wait for busy clients before a change. New connections wait meanwhile.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout in a MOVING without an address. Clients reconnect after half of it, which must be within [`DRAIN_TIMEOUT`].
const MOVE_TIMEOUT_WITHOUT_ADDRESS: Duration = Duration::from_secs(1);

/// State of a client in a planned change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Departure {
    /// No change affects the client.
    #[default]
    None,
    /// The client got FAILING_OVER, and stays connected during the handover. Followed by `None` after FAILED_OVER.
    FailingOver,
    /// The client must reconnect. Followed by `Told` or `Left`.
    Leaving,
    /// The client got MOVING. Followed by `Left`.
    Told,
    /// The server has closed its side of the connection.
    Left,
}

/// Client that a planned change affects.
#[derive(Debug)]
pub(crate) struct Involved {
    pub(crate) client: Rc<Client>,
    since: Instant,
    /// Time at which it becomes quiet, unless it sends more.
    quiet_at: Instant,
    /// Sum of its byte and command counters at the last check.
    activity: u64,
}

/// Settings of CLIENT MAINT_NOTIFICATIONS ON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Notifications {
    /// Whether MOVING names an address. Otherwise the client uses the one that it was configured with.
    pub(crate) has_address: bool,
}

impl Involved {
    pub(crate) fn new(client: &Rc<Client>, now: Instant) -> Self {
        Self {
            client: Rc::clone(client),
            since: now,
            quiet_at: now + QUIET,
            activity: client.activity(),
        }
    }

    /// Returns MOVING if a draining client is due to get it. `number`: the sequence number of the notification.
    pub(crate) fn tell(&mut self, number: u64, now: Instant) -> Option<Push> {
        let (client, info) = (&self.client, self.client.info.borrow());
        let wanted = info.wanted_notifications()?;
        if !info.follows_moving() || client.got_moving() || client.must_end().is_some() {
            return None;
        }
        let address = client.via.get()?.address.as_deref().filter(|_| wanted.has_address);
        let (timeout, delay) = match address {
            Some(_) => (MOVE_TIMEOUT, Duration::ZERO),
            None => (MOVE_TIMEOUT_WITHOUT_ADDRESS, MOVE_TIMEOUT_WITHOUT_ADDRESS / 2),
        };
        client.departure.set(Departure::Told);
        self.quiet_at = now + delay + QUIET;
        Some(Push::notification(
            "MOVING",
            &[number, timeout.as_secs()],
            Some(address),
        ))
    }

    /// Updates the activity of a draining client. Returns the reason to close its connection now, if any.
    pub(crate) fn check_drain(&mut self, now: Instant) -> Option<End> {
        let client = &self.client;
        let (info, age) = (client.info.borrow(), now.duration_since(self.since));
        if self.activity != client.activity() || info.input_bytes > 0 {
            (self.activity, self.quiet_at) = (client.activity(), self.quiet_at.max(now + QUIET));
        }
        match client.got_moving() {
            _ if age >= MOVE_TIMEOUT => Some(End::SentAway),
            true => self.is_quiet(now).then_some(End::Leaving),
            false if age >= DRAIN_TIMEOUT => Some(End::Aborting),
            false => (age >= QUIET).then_some(End::Leaving),
        }
    }

    /// Whether half of the client's drain timeout has passed. The other half is reserved for the rest of its pipeline.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        self.client.departure.get() != Departure::FailingOver && now >= self.since + DRAIN_TIMEOUT / 2
    }

    /// Whether the client has been idle for long enough that the change can proceed.
    pub(crate) fn is_quiet(&self, now: Instant) -> bool {
        now >= self.quiet_at
    }
}

impl Client {
    /// Whether it got MOVING, and is still connected.
    pub(crate) fn got_moving(&self) -> bool {
        self.departure.get() == Departure::Told
    }

    fn activity(&self) -> u64 {
        self.input_bytes.get().wrapping_add(self.commands.get())
    }
}

impl ClientInfo {
    /// Returns the notification settings of the client. `None` without RESP3, because notifications are pushes.
    pub(crate) fn wanted_notifications(&self) -> Option<Notifications> {
        self.notifications.filter(|_| self.resp3)
    }
}
