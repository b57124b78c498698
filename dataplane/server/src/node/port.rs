//! Ports of a node that lead to replicas: one for each address, or one that the replicas of standalone clusters share.
//! Guarantees that a port can be opened again as soon as it is dropped. A connection has a seat in the lobby from its start, and is never
//! decrypted on the way. No tenant gets a port, or a key with which nodes sign headers.

use std::io;
use std::net::{self, IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use socket2::SockRef;
use tenure_lobby::{Lobby, Replayed, Seat};
use tenure_tenant::forwarded::{ACCEPTED, Forwarded, Header, Purpose, read_header};
use tenure_tenant::messages::{Offer, Platform};
use tenure_tenant::sockets::{BACKLOG, HANDSHAKE_TIMEOUT, HEADER_TIMEOUT, pause_after, prepared};
use tenure_types::{StreamId, TenantId};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::hosted::Surroundings;
use crate::entrances::{Accepted, Entrances};
use crate::gateway::{ATTEMPTS_MAX, Gateway, hello};
use crate::pool::Share;
use crate::sockets::Sockets;
use crate::task::Task;

/// Port whose connections the node passes to the entrances of replicas. Closed when this is dropped.
#[derive(Debug)]
pub(super) struct NodePort {
    /// Replicas at its address: one, or a predecessor and then its successor. `None` for the shared port.
    pub(super) replicas: watch::Sender<Option<Vec<StreamId>>>,
    _accepting: Task,
    listener: Arc<TcpListener>,
}

/// State that the connections of a port share.
struct Router {
    replicas: watch::Receiver<Option<Vec<StreamId>>>,
    entrances: Entrances,
    lobby: Lobby,
    sockets: Arc<Sockets>,
    platform: watch::Receiver<Arc<Platform>>,
    gateway: Weak<Gateway>,
}

impl Drop for NodePort {
    fn drop(&mut self) {
        // Linux then lets another socket listen there, although the task ends only later.
        let _ = SockRef::from(&*self.listener).shutdown(net::Shutdown::Both);
    }
}

impl NodePort {
    pub(super) fn open(address: SocketAddr, replicas: Option<Vec<StreamId>>, node: &Surroundings) -> io::Result<Self> {
        let (runtime, lobby) = (&node.tenants.services.runtime, node.tenants.process.lobby.clone());
        let (_entered, replicas) = (runtime.enter(), watch::Sender::new(replicas));
        let listener = Arc::new(TcpListener::from_std(listen(address)?)?);
        let router = Arc::new(Router {
            replicas: replicas.subscribe(),
            entrances: node.entrances.clone(),
            lobby: lobby.clone(),
            sockets: Arc::clone(&node.tenants.services.sockets),
            platform: node.tenants.platform(),
            gateway: node.gateway.clone(),
        });
        let port = Arc::clone(&listener);
        let accepting = async move {
            loop {
                match prepared(port.accept().await) {
                    Ok((socket, addresses)) => {
                        let seat = lobby.enter_for(addresses.client.ip(), address.port().into());
                        tokio::spawn(Arc::clone(&router).pass_on(socket, addresses, seat));
                    }
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
                    Err(error) => pause_after(&error).await,
                }
                lobby.pace().await;
            }
        };
        Ok(Self {
            replicas,
            _accepting: Task(runtime.spawn(accepting)),
            listener,
        })
    }
}

fn listen(address: SocketAddr) -> io::Result<net::TcpListener> {
    let listener = net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    // The standard library chooses a short queue. Another call changes that.
    SockRef::from(&listener).listen(BACKLOG.into())?;
    Ok(listener)
}

impl Router {
    /// Hands a socket to its replica. Returns `None` if there is none, or if it has refused.
    async fn pass_on(self: Arc<Self>, mut socket: TcpStream, addresses: Forwarded, seat: Seat) -> Option<()> {
        let finding = timeout(HANDSHAKE_TIMEOUT, self.find(&mut socket, addresses, &seat));
        let (replica, received, file) = seat.unless_evicted(finding).await?.ok()??;
        let stream = socket.into_std().ok()?;
        replica
            .hand(Replayed { received, stream }, file, seat, None)
            .ok()
            .map(drop)
    }

    /// Returns the replica that the port or the first bytes name, once it has accepted the client, the bytes that it has to read again,
    /// and a file of its tenant. Heartbeats get none here, and a client without one gets only an error.
    async fn find(
        &self,
        socket: &mut TcpStream,
        addresses: Forwarded,
        seat: &Seat,
    ) -> Option<(Accepted, Vec<u8>, Option<Share>)> {
        let header = timeout(HEADER_TIMEOUT, read_header(socket)).await;
        let header = header.unwrap_or(Ok(None)).ok()?;
        let (own, mut received) = (self.replicas.borrow().clone(), Vec::new());
        let streams = match own.or_else(|| Some(vec![header?.stream])) {
            Some(streams) => streams,
            None => {
                let hello = hello::read(socket).await.ok()?;
                let name = hello.server_name.as_deref();
                let Some(stream) = name.and_then(|name| self.gateway.upgrade()?.stream_named(name)) else {
                    hello::refuse_name(socket, &hello).await;
                    return None;
                };
                received = hello.bytes;
                vec![stream]
            }
        };
        let sender = header.and_then(|header| self.platform.borrow().sender_of(&header));
        for stream in streams {
            let is_client =
                header.is_none_or(|header| header.forwarded.is_some() || header == Header::naming(header.stream));
            let tenant = self.entrances.tenant_of(stream).filter(|_| is_client);
            let mut offer = Offer {
                stream,
                header,
                sender,
                addresses,
            };
            let file = async { self.take_file(tenant?, offer.source()).await }.await;
            if is_client && file.is_none() {
                offer.addresses.purpose = Purpose::OverLimit;
            }
            self.lobby.reseat(seat, offer.source(), stream.to_bits());
            match self.entrances.offer(offer).await {
                Some(replica) => {
                    if header.is_some_and(|header| header.forwarded.is_some()) {
                        socket.write_u8(ACCEPTED).await.ok()?;
                    }
                    return Some((replica, received, file));
                }
                // A predecessor takes the clients of its successor, too, until it is removed.
                None if self.entrances.has(stream) => break,
                None => {}
            }
        }
        None
    }

    /// Takes a file for a client. The strangers that this node forwards may have to make room for it.
    async fn take_file(&self, tenant: TenantId, source: IpAddr) -> Option<Share> {
        for _ in 1..ATTEMPTS_MAX {
            if let Some(file) = self.sockets.files.take(tenant, 1) {
                return Some(file);
            }
            let making_room = self.gateway.upgrade()?.make_room(tenant, source);
            making_room.await.then_some(())?;
        }
        self.sockets.files.take(tenant, 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_can_connect_at_once() {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let connect = |_| std::net::TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT / 2).unwrap();
        let clients: Vec<_> = (0..500).map(connect).collect();
        assert_eq!(clients.len(), 500);
    }
}
