//! Bound on the processes that clients start before they have logged in. Only the process of a sleeping tenant can check a password.
//! Guarantees that at most [`PROCESSES_MAX`] of them exist, and that source addresses take turns for them. So a flood delays a client from
//! another address by [`GRACE`] at most. Leaves to the lobby the number of clients that wait.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tenure_lobby::Network;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::inbox::lock;

/// Maximum number of processes in which nobody has logged in and nothing is awake.
pub(crate) const PROCESSES_MAX: usize = 32;

/// Time in which such a process is not evicted. A login takes milliseconds.
const GRACE: Duration = Duration::from_secs(2);

/// Permits for the processes of strangers.
#[derive(Debug)]
pub(crate) struct Strangers {
    permits: Arc<Semaphore>,
    /// Turn of each source address. Only its holder waits for a permit.
    turns: Mutex<BTreeMap<Network, Weak<tokio::sync::Mutex<()>>>>,
    /// Gets a notification for each client that finds no permit.
    wanted: Notify,
}

/// Permit for one process, until somebody has logged in.
#[derive(Debug)]
pub(crate) struct Probation {
    _permit: OwnedSemaphorePermit,
    since: Instant,
}

impl Default for Strangers {
    fn default() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(PROCESSES_MAX)),
            turns: Mutex::default(),
            wanted: Notify::new(),
        }
    }
}

impl Strangers {
    /// Waits until a client at this address may start a process.
    pub(crate) async fn admit(&self, source: IpAddr) -> Option<Probation> {
        let turn = {
            let mut turns = lock(&self.turns);
            turns.retain(|_, turn| turn.strong_count() > 0);
            let known = turns.entry(source.into()).or_default();
            let turn = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&turn);
            turn
        };
        let _turn = turn.lock().await;
        let mut permit = std::pin::pin!(Arc::clone(&self.permits).acquire_owned());
        loop {
            if self.permits.available_permits() == 0 {
                self.wanted.notify_one();
            }
            // Asks again, because the process that was evicted may have made room for another client.
            if let Ok(permit) = tokio::time::timeout(GRACE / 20, &mut permit).await {
                let (_permit, since) = (permit.ok()?, Instant::now());
                return Some(Probation { _permit, since });
            }
        }
    }

    /// Resolves when a process has to make room.
    pub(super) async fn overdue(&self, probation: &Probation) {
        sleep_until(probation.since + GRACE).await;
        loop {
            self.wanted.notified().await;
            // The notification may be an old one.
            if self.permits.available_permits() == 0 {
                return;
            }
        }
    }
}
