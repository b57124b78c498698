//! Entrances of the replicas of this node, at which the ports offer their clients.
//! Guarantees that no client is lost while its replica is dormant or becomes dormant: an offer starts the replica, and waits for it. A
//! client keeps a seat in the node's lobby until its tenant says that it has logged in or left. The node watches every socket that it
//! hands over, until that can take no more data.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::FutureExt;
use tenure_lobby::{Replayed, Seat};
use tenure_tenant::messages::{Handed, Offer, Reply, reply};
use tenure_types::{StreamId, TenantId};
use tokio::sync::{Notify, watch};

use crate::pool::Share;
use crate::sockets::Watched;
use crate::tenants::{Probation, Running, Tenants};

/// Entrances of all replicas. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Entrances(Arc<Mutex<BTreeMap<StreamId, Way>>>);

/// State of a replica, and the way to start it.
type Way = (watch::Receiver<Option<Running>>, Arc<Needed>);

/// Entrance of one replica. Closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Entrance {
    stream: StreamId,
    /// `None` while the replica is dormant, or waits for its process.
    running: watch::Sender<Option<Running>>,
    pub(crate) needed: Arc<Needed>,
    all: Entrances,
}

/// Request to start a replica.
#[derive(Debug)]
pub(crate) struct Needed {
    pub(crate) now: Notify,
    /// Permit of the client that asks, if its tenant had no process.
    probation: Mutex<Option<Probation>>,
    tenant: TenantId,
    tenants: Arc<Tenants>,
}

/// Replica that has accepted a client.
#[derive(Debug)]
pub(crate) struct Accepted {
    way: Reply<Handed>,
    needed: Arc<Needed>,
    source: IpAddr,
    stream: StreamId,
    is_heartbeat: bool,
}

impl Entrances {
    /// Opens the entrance of a dormant replica. The stream must have no other one.
    pub(crate) fn open(&self, stream: StreamId, tenant: TenantId, tenants: &Arc<Tenants>) -> Entrance {
        let needed = Arc::new(Needed {
            now: Notify::new(),
            probation: Mutex::default(),
            tenant,
            tenants: Arc::clone(tenants),
        });
        let ((running, state), all) = (watch::channel(None), self.clone());
        lock(&self.0).insert(stream, (state, Arc::clone(&needed)));
        Entrance {
            stream,
            running,
            needed,
            all,
        }
    }

    /// Whether a replica of this stream takes offers.
    pub(crate) fn has(&self, stream: StreamId) -> bool {
        lock(&self.0).contains_key(&stream)
    }

    /// Returns the tenant of a replica.
    pub(crate) fn tenant_of(&self, stream: StreamId) -> Option<TenantId> {
        lock(&self.0).get(&stream).map(|(_, needed)| needed.tenant)
    }

    /// Offers a client to a replica. Returns `None` if it is refused.
    pub(crate) async fn offer(&self, offer: Offer) -> Option<Accepted> {
        let (mut state, needed) = lock(&self.0).get(&offer.stream)?.clone();
        let (tenants, source) = (&needed.tenants, offer.source());
        loop {
            let running = state.borrow_and_update().clone();
            if let Some(running) = running {
                if let Some(way) = running.link.offer(offer).await {
                    let (needed, stream) = (Arc::clone(&needed), offer.stream);
                    return Some(Accepted {
                        way,
                        needed,
                        source,
                        stream,
                        is_heartbeat: offer
                            .sender
                            .and(offer.header)
                            .is_some_and(|header| header.forwarded.is_none()),
                    });
                }
                // A replica that has ended has told so before it dropped its offers.
                running.ended.now_or_never()?;
                state.changed().await.ok()?;
                continue;
            }
            let mut probation = None;
            if !tenants.runs(needed.tenant) {
                tokio::select! {
                    admitted = tenants.services.strangers.admit(source, needed.tenant) => probation = Some(admitted?),
                    changed = state.changed() => { changed.ok()?; continue }
                }
            }
            // Notify while the state is borrowed, so that no stale start request remains after a start.
            match &*state.borrow_and_update() {
                Some(_) => continue,
                None => {
                    let mut held = lock(&needed.probation);
                    *held = held.take().or(probation);
                    needed.now.notify_one();
                }
            }
            state.changed().await.ok()?;
            // Still dormant: its start has failed.
            state.borrow().as_ref()?;
        }
    }
}

impl Accepted {
    /// Hands the socket over. The client's seat moves to the lobby, if it isn't there. `is_open` is dropped when the connection has ended.
    /// Without a `file` it takes a spare one, and fails if the tenant has none left.
    pub(crate) fn hand(
        self,
        socket: Replayed<TcpStream>,
        file: Option<Share>,
        seat: Seat,
        is_open: Option<Reply<()>>,
    ) -> io::Result<Arc<Watched>> {
        let Needed { tenant, tenants, .. } = &*self.needed;
        let sockets = &tenants.services.sockets;
        let file =
            (file.or_else(|| sockets.take_spare(*tenant, self.is_heartbeat))).ok_or(io::ErrorKind::QuotaExceeded)?;
        let watched = Arc::new(sockets.watch(file, &[socket.stream.as_fd()])?);
        let ((held, has_left), (is_held, closed)) = (reply(), reply());
        tenants.process.lobby.reseat(&seat, self.source, self.stream.to_bits());
        self.way.send(Handed {
            socket: socket.stream.into(),
            received: socket.received,
            seat: held,
            is_open,
            is_held,
        });
        tokio::spawn(async move { seat.unless_evicted(has_left).await });
        let kept = Arc::clone(&watched);
        tokio::spawn(async move {
            // The tenant may keep its socket.
            match closed.await {
                Some(()) => kept.reset(),
                None => kept.shut_down(),
            }
        });
        Ok(watched)
    }
}

impl Entrance {
    /// Returns the replica, or `None` while it doesn't run.
    pub(crate) fn running(&self) -> Option<Running> {
        self.running.borrow().clone()
    }

    /// Takes the permit of the client for which the replica starts.
    pub(crate) fn take_probation(&self) -> Option<Probation> {
        lock(&self.needed.probation).take()
    }

    /// Notes that the replica has started, or that it has ended or could not be started.
    pub(crate) fn set(&self, running: Option<Running>) {
        let has_started = running.is_some();
        self.running.send_replace(running);
        if has_started {
            self.needed.now.notified().now_or_never();
            self.take_probation();
        }
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        lock(&self.all.0).remove(&self.stream);
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
