//! Transfer of a client's socket from the gateway or a shared port to a replica in the same process, so that no byte has to be copied.
//! Guarantees that the socket has one owner at any moment: it is sent only after the replica has accepted the client, and in one step. So a
//! gateway that gives up on a replica can try another one, and no request is executed twice.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_lobby::Replayed;
use tenure_types::StreamId;
use tokio::sync::{mpsc, oneshot};

use super::{Forwarded, Header};

/// Maximum number of offers that wait for a replica. More wait in the gateway.
const OFFERS_MAX: usize = 64;

/// Client that a replica may accept. Dropping the offer refuses it.
#[derive(Debug)]
pub(crate) struct Offer {
    /// Header of a forwarding node. `None` for a client that has come by itself.
    pub(crate) header: Option<Header>,
    /// Addresses of the socket.
    pub(crate) addresses: Forwarded,
    accepted: oneshot::Sender<oneshot::Sender<Handed>>,
}

/// Connection of an accepted client.
#[derive(Debug)]
pub(crate) struct Handed {
    pub(crate) socket: Replayed<net::TcpStream>,
    /// Dropped when the connection has ended.
    pub(crate) is_open: oneshot::Sender<Infallible>,
}

/// Replicas of this node that take offers. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entrances(Arc<Mutex<BTreeMap<StreamId, mpsc::Sender<Box<Offer>>>>>);

/// Offers to one replica. It gets no more once this is dropped.
#[derive(Debug)]
pub(crate) struct Entrance {
    offers: mpsc::Receiver<Box<Offer>>,
    /// Offer that [`Entrance::knocked`] has taken from the channel.
    first: Option<Box<Offer>>,
    pub(crate) stream: StreamId,
    all: Entrances,
}

impl Offer {
    /// Accepts the client. Returns `None` if the gateway has given up.
    pub(crate) async fn accept(self) -> Option<Handed> {
        let (sender, handed) = oneshot::channel();
        self.accepted.send(sender).ok()?;
        handed.await.ok()
    }
}

impl Entrances {
    /// Opens the entrance of a replica. It replaces that of an earlier replica of the stream.
    pub(crate) fn open(&self, stream: StreamId) -> Entrance {
        let (sender, offers) = mpsc::channel(OFFERS_MAX);
        self.lock().insert(stream, sender);
        let all = self.clone();
        Entrance {
            offers,
            first: None,
            stream,
            all,
        }
    }

    /// Offers a client to the replica of a stream. Returns the channel for its socket, or `None` if it is not accepted.
    pub(crate) async fn offer(
        &self,
        stream: StreamId,
        header: Option<Header>,
        addresses: Forwarded,
    ) -> Option<oneshot::Sender<Handed>> {
        let (offers, (accepted, answer)) = (self.lock().get(&stream)?.clone(), oneshot::channel());
        offers
            .send(Box::new(Offer {
                header,
                addresses,
                accepted,
            }))
            .await
            .ok()?;
        answer.await.ok()
    }

    /// Closes the entrance of a replica that is being removed, whose thread may be stuck.
    pub(crate) fn close(&self, stream: StreamId) {
        self.lock().remove(&stream);
    }

    /// Whether a replica of this stream takes offers.
    pub(crate) fn has(&self, stream: StreamId) -> bool {
        self.lock().contains_key(&stream)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, mpsc::Sender<Box<Offer>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entrance {
    /// Waits for the next offer. Returns `None` if the entrance was closed or replaced.
    pub(crate) async fn next(&mut self) -> Option<Box<Offer>> {
        match self.first.take() {
            Some(first) => Some(first),
            None => self.offers.recv().await,
        }
    }

    /// Resolves when an offer waits.
    pub(crate) async fn knocked(&mut self) {
        self.first = self.next().await;
        if self.first.is_none() {
            std::future::pending().await
        }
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
