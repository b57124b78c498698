//! Entrances of replicas: take the sockets of clients from the ports of the node, so that no byte has to be copied.
//! Guarantees that the socket has one owner at any moment: it is sent only after the replica has accepted the client, and in one step. So a
//! gateway that gives up on a replica can try another one, and no request is executed twice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_types::StreamId;
use tokio::sync::mpsc;

use crate::messages::{Handed, Offer, Reply, reply};

/// Maximum number of offers that wait for a replica. More than a lobby has seats, so that only a replica that is stuck refuses any.
const OFFERS_MAX: usize = 16_384;

/// Offer that waits for its answer. Dropping it refuses the client.
#[derive(Debug)]
pub(crate) struct Offered {
    pub(crate) offer: Offer,
    accepted: Reply<Reply<Handed>>,
}

/// Replicas of a tenant that take offers. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entrances(Arc<Mutex<BTreeMap<StreamId, mpsc::Sender<Box<Offered>>>>>);

/// Offers to one replica. It gets no more once this is dropped.
#[derive(Debug)]
pub(crate) struct Entrance {
    offers: mpsc::Receiver<Box<Offered>>,
    pub(crate) stream: StreamId,
    all: Entrances,
}

impl Offered {
    /// Accepts the client. Returns `None` if the node has given up.
    pub(crate) async fn accept(self) -> Option<Handed> {
        let (way, handed) = reply();
        self.accepted.send(way);
        handed.await
    }
}

impl Entrances {
    /// Opens the entrance of a replica. It replaces that of an earlier replica of the stream.
    pub(crate) fn open(&self, stream: StreamId) -> Entrance {
        let (sender, offers) = mpsc::channel(OFFERS_MAX);
        self.lock().insert(stream, sender);
        let all = self.clone();
        Entrance { offers, stream, all }
    }

    /// Offers a client to a replica. Refuses it if there is none.
    pub(crate) fn offer(&self, offer: Offer, accepted: Reply<Reply<Handed>>) {
        let offers = self.lock().get(&offer.stream).cloned();
        let _ = offers.map(|offers| offers.try_send(Box::new(Offered { offer, accepted })));
    }

    /// Closes the entrance of a replica that is being removed, whose thread may be stuck.
    pub(crate) fn close(&self, stream: StreamId) {
        self.lock().remove(&stream);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, mpsc::Sender<Box<Offered>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entrance {
    /// Waits for the next offer. Returns `None` if the entrance was closed or replaced.
    pub(crate) async fn next(&mut self) -> Option<Box<Offered>> {
        self.offers.recv().await
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        self.offers.close();
        let mut all = self.all.lock();
        if all.get(&self.stream).is_some_and(mpsc::Sender::is_closed) {
            all.remove(&self.stream);
        }
    }
}
