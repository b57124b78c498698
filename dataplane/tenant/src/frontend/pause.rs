//! Pause of the clients of one replica, by CLIENT PAUSE.
//! Guarantees that the clients are woken when a pause ends: at its deadline, by CLIENT UNPAUSE, or when the replica stops being the primary.
//! Leaves to the session which requests wait. Leases, commits, failovers and the expiry of keys continue.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::Lookups;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Frontend;
use crate::client::Client;

/// Longest pause. Longer ones are cut to this, so that their end can be represented.
const DURATION_MAX: Duration = Duration::from_hours(365 * 24);

/// Requests that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Paused {
    /// Requests that may write or publish.
    Writes,
    /// All requests, except those that are needed to end the pause.
    All,
}

/// State of the pause of a replica.
#[derive(Debug, Default)]
pub(super) struct Pause {
    /// Requests that wait, and the end of the pause. `None`: there is no pause.
    current: Cell<Option<(Paused, Instant)>>,
    /// Clients whose next request waits, by ID.
    waiting: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Notified when a pause begins.
    begun: Notify,
}

impl Pause {
    /// Number of clients whose next request waits.
    pub(super) fn waiting_clients(&self) -> usize {
        self.waiting.borrow().len()
    }

    fn running(&self) -> Option<(Paused, Instant)> {
        self.current.get().filter(|(_, until)| Instant::now() < *until)
    }
}

impl Frontend {
    /// Begins a pause. During another one, the wider scope and the later end apply, as in Redis.
    pub(crate) fn pause(&self, paused: Paused, duration: Duration) {
        let until = Instant::now() + duration.min(DURATION_MAX);
        let (paused_before, until_before) = self.pause.running().unwrap_or_else(|| {
            // Clients may still wait for one that has just ended.
            self.unpause();
            (paused, until)
        });
        let both = (paused.max(paused_before), until.max(until_before));
        self.pause.current.set(Some(both));
        self.pause.begun.notify_one();
    }

    /// Ends the pause, if there is one.
    pub(crate) fn unpause(&self) {
        if self.pause.current.take().is_some() {
            // Clients that are blocked on keys have waited longer.
            self.blocked.note_written(&Lookups {
                keys: Vec::new(),
                all: true,
            });
            self.blocked.wake_if_changed();
            self.pause.waiting.take().values().for_each(|client| client.wake());
        }
    }

    /// Notes whether the next request of a client waits for the end of the pause.
    pub(crate) fn set_awaits_unpause(&self, client: &Rc<Client>, waits: bool) {
        let mut waiting = self.pause.waiting.borrow_mut();
        match waits {
            true => waiting.insert(client.id, Rc::clone(client)),
            false => waiting.remove(&client.id),
        };
    }

    /// Returns the requests that wait, or `None` if there is no pause.
    #[inline]
    pub(crate) fn paused(&self) -> Option<Paused> {
        self.pause.running().map(|(paused, _)| paused)
    }

    /// Remaining time of the pause. Zero if there is none.
    pub(crate) fn pause_left(&self) -> Duration {
        let left = |(_, until): (_, Instant)| until.saturating_duration_since(Instant::now());
        self.pause.current.get().map_or(Duration::ZERO, left)
    }

    /// Ends pauses at their deadlines. Never returns.
    pub(crate) async fn end_pauses(&self) -> Infallible {
        loop {
            match self.pause.running() {
                Some((_, until)) => tokio::select! {
                    () = self.pause.begun.notified() => {}
                    () = tokio::time::sleep_until(until) => {}
                },
                None => {
                    self.unpause();
                    self.pause.begun.notified().await;
                }
            }
        }
    }
}
