//! Entrances of the replicas of this node, at which the gateway and the shared port offer their clients.
//! Guarantees that no client is lost while its replica is dormant or becomes dormant: an offer starts the replica, and waits for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use tenure_tenant::messages::{Declined, Handed, Offer, Reply};
use tenure_types::StreamId;
use tokio::sync::{Notify, watch};

use crate::tenants::Running;

/// Entrances of all replicas. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entrances(Arc<Mutex<BTreeMap<StreamId, Way>>>);

/// State of a replica, and the request to start it.
type Way = (watch::Receiver<Option<Running>>, Arc<Notify>);

/// Entrance of one replica. Closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Entrance {
    stream: StreamId,
    /// `None` while the replica is dormant.
    running: watch::Sender<Option<Running>>,
    /// Notified when the replica has to start.
    pub(crate) needed: Arc<Notify>,
    all: Entrances,
}

impl Entrances {
    /// Opens the entrance of a dormant replica. The stream must have no other one.
    pub(crate) fn open(&self, stream: StreamId) -> Entrance {
        let ((running, state), needed) = (watch::channel(None), Arc::default());
        self.lock().insert(stream, (state, Arc::clone(&needed)));
        let all = self.clone();
        Entrance {
            stream,
            running,
            needed,
            all,
        }
    }

    /// Whether a replica of this stream takes offers.
    pub(crate) fn has(&self, stream: StreamId) -> bool {
        self.lock().contains_key(&stream)
    }

    /// Offers a client to a replica. Returns the channel for its socket, or `None` if it is refused.
    pub(crate) async fn offer(&self, offer: Offer) -> Option<Reply<Handed>> {
        let (mut state, needed) = self.lock().get(&offer.stream)?.clone();
        loop {
            // Notify while the state is borrowed, so that no stale start request remains after a start.
            let running = state.borrow_and_update().clone().ok_or_else(|| needed.notify_one());
            match running {
                Ok(running) => match running.link.tenant.offer(offer).await {
                    Ok(way) => return Some(way),
                    Err(Declined::Refused) => return None,
                    Err(Declined::Ended) => state.changed().await.ok()?,
                },
                Err(()) => {
                    state.changed().await.ok()?;
                    // Still dormant: its start has failed.
                    state.borrow().as_ref()?;
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, Way>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entrance {
    /// Returns the replica, or `None` while it is dormant.
    pub(crate) fn running(&self) -> Option<Running> {
        self.running.borrow().clone()
    }

    /// Notes that the replica has started, or that it has ended or could not be started.
    pub(crate) fn set(&self, running: Option<Running>) {
        let has_started = running.is_some();
        self.running.send_replace(running);
        if has_started {
            self.needed.notified().now_or_never();
        }
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        self.all.lock().remove(&self.stream);
    }
}
