//! Ports of a node that lead to replicas: one for each replica, or one that those of standalone clusters share.
//! Guarantees that a port can be opened again as soon as it is dropped. A connection to the shared port has a seat in the lobby until its
//! replica has taken the socket, and is never decrypted on the way.

use std::io;
use std::net::{self, SocketAddr};
use std::sync::{Arc, Weak};

use socket2::SockRef;
use tenure_lobby::Replayed;
use tenure_tenant::forwarded::{ACCEPTED, Forwarded, read_header};
use tenure_tenant::messages::{Handed, Offer};
use tenure_tenant::sockets::{BACKLOG, HANDSHAKE_TIMEOUT, HEADER_TIMEOUT, pause_after, prepared};
use tenure_types::StreamId;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::hosted::Surroundings;
use crate::entrances::Entrances;
use crate::gateway::{Gateway, hello};
use crate::task::Task;

/// Port that is closed when this is dropped, whoever else has its socket.
#[derive(Debug)]
pub(super) struct Bound(pub(super) Arc<net::TcpListener>);

/// Port whose connections the node passes to the entrances of replicas.
#[derive(Debug)]
pub(super) struct NodePort {
    /// Stream of a replica that has got a port of its own while it was running. `None` for the shared port.
    pub(super) only: Option<StreamId>,
    _accepting: Task,
    pub(super) bound: Arc<Bound>,
}

/// State that the connections of a port share.
struct Router {
    only: Option<StreamId>,
    entrances: Entrances,
    gateway: Weak<Gateway>,
}

impl Bound {
    pub(super) fn open(address: SocketAddr) -> io::Result<Arc<Self>> {
        let listener = net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        // The standard library chooses a short queue. Another call changes that.
        SockRef::from(&listener).listen(BACKLOG.into())?;
        Ok(Arc::new(Self(Arc::new(listener))))
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        // Linux then lets another socket listen there. Fails only if it is closed already.
        let _ = SockRef::from(&*self.0).shutdown(net::Shutdown::Both);
    }
}

impl NodePort {
    pub(super) fn open(address: SocketAddr, only: Option<StreamId>, node: &Surroundings) -> io::Result<Self> {
        let runtime = &node.tenants.services.runtime;
        let (bound, _entered) = (Bound::open(address)?, runtime.enter());
        let (listener, lobby) = (
            TcpListener::from_std(bound.0.try_clone()?)?,
            node.tenants.process.pools.lobby.clone(),
        );
        let router = Arc::new(Router {
            only,
            entrances: node.entrances.clone(),
            gateway: node.gateway.clone(),
        });
        let accepting = async move {
            loop {
                match prepared(listener.accept().await) {
                    Ok((socket, addresses)) => {
                        let (router, seat) = (Arc::clone(&router), lobby.enter(addresses.client.ip()));
                        tokio::spawn(async move {
                            let passed = timeout(HANDSHAKE_TIMEOUT, router.pass_on(socket, addresses));
                            seat.unless_evicted(passed).await;
                        });
                    }
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
                    Err(error) => pause_after(&error).await,
                }
                lobby.pace().await;
            }
        };
        Ok(Self {
            only,
            _accepting: Task(runtime.spawn(accepting)),
            bound,
        })
    }
}

impl Router {
    /// Hands a socket to the replica that its first bytes name. Returns `None` if there is none, or if it has refused.
    async fn pass_on(&self, mut socket: TcpStream, addresses: Forwarded) -> Option<()> {
        let header = timeout(HEADER_TIMEOUT, read_header(&mut socket)).await;
        let header = header.unwrap_or(Ok(None)).ok()?;
        let (stream, received) = match header.map(|header| header.stream).or(self.only) {
            Some(stream) => (stream, Vec::new()),
            None => {
                let hello = hello::read(&socket).await.ok()?;
                let name = hello.server_name.as_deref();
                let Some(stream) = name.and_then(|name| self.gateway.upgrade()?.stream_named(name)) else {
                    hello::refuse_name(&mut socket, &hello).await;
                    return None;
                };
                (stream, hello.bytes)
            }
        };
        let replica = self
            .entrances
            .offer(Offer {
                stream,
                header,
                addresses,
            })
            .await?;
        if header.is_some_and(|header| header.forwarded.is_some()) {
            socket.write_u8(ACCEPTED).await.ok()?;
        }
        let (stream, (is_open, _)) = (socket.into_std().ok()?, oneshot::channel());
        let socket = Replayed { received, stream };
        replica.send(Handed { socket, is_open }).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_can_connect_at_once() {
        let listener = Bound::open("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.0.local_addr().unwrap();
        let connect = |_| std::net::TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT / 2).unwrap();
        let clients: Vec<_> = (0..500).map(connect).collect();
        assert_eq!(clients.len(), 500);
    }
}
