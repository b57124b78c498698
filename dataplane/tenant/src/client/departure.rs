//! Departure of one client before a planned change: decides when it gets MOVING, and when its connection ends.
//! Leaves to [`quirks`](super::quirks) which libraries get MOVING. Reads no clock.
//!
//! A client that gets MOVING completes its requests and connects again by itself, or is closed when it is idle. Any other one is closed
//! between two requests. The format is that of Redis Enterprise (<https://redis.io/docs/latest/develop/clients/sch/>).

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Client, ClientInfo, End, Push};
use crate::forwarded::MOVE_TIMEOUT;

/// Time without requests after which a client is taken to have none in flight. Also the time that a new one has to ask for notifications.
pub(crate) const QUIET: Duration = Duration::from_millis(250);

/// Maximum time that a change waits for busy clients. New connections wait meanwhile.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Time in MOVING without an address. Clients then connect again after half of it, which must be within [`DRAIN_TIMEOUT`].
const MOVE_TIMEOUT_WITHOUT_ADDRESS: Duration = Duration::from_secs(1);

/// Part of a client in a planned change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Departure {
    /// No change concerns the client.
    #[default]
    None,
    /// The client stays during a handover, and got FAILING_OVER. Followed by `None` when it has got FAILED_OVER.
    FailingOver,
    /// The client must connect again. Followed by `Told` or `Left`.
    Leaving,
    /// The client got MOVING. Followed by `Left`.
    Told,
    /// The server has closed its side of the connection.
    Left,
}

/// Client that has a part in a planned change.
#[derive(Debug)]
pub(crate) struct Involved {
    pub(crate) client: Rc<Client>,
    since: Instant,
    /// Time from which on it counts as quiet, unless it sends more.
    quiet_at: Instant,
    /// Sum of its bytes and commands when it was last looked at.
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

    /// Returns MOVING if a client that is leaving must get it now. `number` tells it from other notifications.
    pub(crate) fn tell(&mut self, number: u64, now: Instant) -> Option<Push> {
        let (client, info) = (&self.client, self.client.info.borrow());
        let wanted = info.wanted_notifications()?;
        if !info.follows_moving() || client.is_told() || client.must_end().is_some() {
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

    /// Notes whether a client that is leaving has sent more. Returns the reason to end its connection now, if there is one.
    pub(crate) fn look_at(&mut self, now: Instant) -> Option<End> {
        let client = &self.client;
        let (info, age) = (client.info.borrow(), now.duration_since(self.since));
        if self.activity != client.activity() || info.input_bytes > 0 {
            (self.activity, self.quiet_at) = (client.activity(), self.quiet_at.max(now + QUIET));
        }
        match client.is_told() {
            _ if age >= MOVE_TIMEOUT => Some(End::SentAway),
            true => self.is_quiet(now).then_some(End::Leaving),
            false if age >= DRAIN_TIMEOUT => Some(End::Aborting),
            false => (age >= QUIET).then_some(End::Leaving),
        }
    }

    /// Whether a client that is leaving has used up half of its time. The other half is for the rest of its pipeline.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        self.client.departure.get() != Departure::FailingOver && now >= self.since + DRAIN_TIMEOUT / 2
    }

    /// Whether a change needn't wait for the client.
    pub(crate) fn is_quiet(&self, now: Instant) -> bool {
        now >= self.quiet_at
    }
}

impl Client {
    /// Whether it got MOVING, and is still connected.
    pub(crate) fn is_told(&self) -> bool {
        self.departure.get() == Departure::Told
    }

    fn activity(&self) -> u64 {
        self.input_bytes.get().wrapping_add(self.commands.get())
    }
}

impl ClientInfo {
    /// Returns the notifications that the client has asked for, if its protocol has pushes.
    pub(crate) fn wanted_notifications(&self) -> Option<Notifications> {
        self.notifications.filter(|_| self.resp3)
    }
}
