//! Ways into the replica that serves an address: its port if it has one, and its entrance.
//!
//! Guarantees that every new connection is accepted, and has a seat in the node's lobby until its login. Handshakes have a timeout. Errors
//! of `accept` never cause a busy loop. After a stop it accepts no more connections, sends its clients away, and ends once they have left.
//! Data nodes, and nobody else, can name the client whose connection they forward. Every socket of a client lingers after its end.
//!
//! Leaves to `Connection`: everything after the handshake. Leaves to the caller: the port, and how long a stop may take.

mod certificate;
mod heartbeats;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use tenure_lobby::{Closer, Lingering, Lobby, Replayed, Seat};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, error};

use self::certificate::log_in_by_certificate;
use self::heartbeats::{Forwarder, Heartbeats};
use crate::access::Context;
use crate::client::{Client, ClientIds, Endpoint, Via};
use crate::connection::{Buffers, Connection, TOO_MANY_CLIENTS};
use crate::entrance::{Entrance, Offered};
use crate::forwarded::{ACCEPTED, Forwarded, ForwarderId, Header, Purpose, read_header};
use crate::frontend::Change;
use crate::messages::Reason;
use crate::node::Node;
use crate::replica::Incumbent;
use crate::session::Table;
use crate::sockets::{HANDSHAKE_TIMEOUT, HEADER_TIMEOUT, pause_after, prepared};

/// Timeout of sending the error to a client that is refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Port that serves a replica to clients. Runs in a [`tokio::task::LocalSet`].
pub(crate) struct Listener {
    pub(crate) replica: Incumbent,
    /// Port of the successor, served once that takes over the address.
    pub(crate) next_port: Rc<Cell<Option<Port>>>,
    pub(crate) table: Rc<Table>,
    /// Shared by all replicas of a worker.
    pub(crate) buffers: Rc<Buffers>,
    /// Shared by all workers of a process.
    pub(crate) ids: Arc<ClientIds>,
    /// Shared by all replicas of a cluster on a worker.
    pub(crate) tls: Rc<TlsSettings>,
    pub(crate) node: Arc<Node>,
    /// Shared by all ports of a process.
    pub(crate) lobby: Lobby,
    pub(crate) closer: Closer,
}

/// TLS configuration for new connections to the ports of a cluster. `None`: without TLS.
pub(crate) struct TlsSettings(RefCell<Option<Arc<ServerConfig>>>);

impl TlsSettings {
    pub(crate) const fn new(tls: Option<Arc<ServerConfig>>) -> Self {
        Self(RefCell::new(tls))
    }

    pub(crate) fn replace(&self, tls: Option<Arc<ServerConfig>>) {
        self.0.replace(tls);
    }

    fn now(&self) -> Option<Arc<ServerConfig>> {
        self.0.borrow().clone()
    }
}

/// Connection that isn't served yet.
#[derive(Debug)]
struct Arrival {
    address: SocketAddr,
    /// Address to which the client has connected.
    local_address: SocketAddr,
    /// Endpoint that serves it, or the error that it gets instead.
    endpoint: Result<Endpoint, String>,
    /// Process that says that it forwards the client.
    forwarder_id: Option<ForwarderId>,
    /// The same, if it is a known data node.
    forwarder: Option<Rc<Forwarder>>,
    /// Name in the TLS handshake.
    server_name: Option<String>,
    /// Verified certificate of the client.
    certificate: Option<CertificateDer<'static>>,
    seat: Seat,
    /// Held for the gateway of this node, if it has handed the socket over.
    is_open: Option<oneshot::Sender<Infallible>>,
}

/// Ways by which clients come.
pub(crate) struct Port {
    pub(crate) listener: Option<TcpListener>,
    pub(crate) entrance: Entrance,
    /// Gets the entrance when the replica has slept for a while without a connection. The listener has closed its port then.
    pub(crate) on_unused: Option<Box<dyn Fn(Entrance)>>,
}

/// New connection.
enum Source {
    Accepted(TcpStream),
    Offered(Box<Offered>),
}

type Socket = Replayed<Lingering>;

impl Port {
    /// Waits for a connection. Returns it with its two addresses. `earlier`: the entrance of the predecessor.
    async fn next(&mut self, earlier: Option<&mut Entrance>) -> io::Result<(Source, Forwarded)> {
        let offered = |offered: Box<Offered>| {
            let addresses = offered.offer.addresses;
            Ok((Source::Offered(offered), addresses))
        };
        tokio::select! {
            Some(offer) = self.entrance.next() => offered(offer),
            Some(offer) = async { earlier?.next().await } => offered(offer),
            Some(accepted) = async { Some(self.listener.as_ref()?.accept().await) } => {
                let (stream, addresses) = prepared(accepted)?;
                Ok((Source::Accepted(stream), addresses))
            }
            else => Err(ErrorKind::InvalidInput.into()),
        }
    }
}

/// Sends an error, and closes the connection without reading a request.
async fn refuse(mut stream: impl AsyncWrite + Unpin, arrival: Arrival, error: String) {
    let sending = async {
        stream.write_all(error.as_bytes()).await?;
        stream.shutdown().await
    };
    arrival.seat.unless_evicted(timeout(REFUSAL_TIMEOUT, sending)).await;
}

/// Tasks of a listener. `None` as a result: the connection has ended.
#[derive(Default)]
struct Running {
    connections: JoinSet<()>,
    /// Connections without TLS, which may begin with the address of a client.
    headers: JoinSet<Option<(Socket, Arrival)>>,
    handshakes: JoinSet<Option<(TlsStream<Socket>, Arrival)>>,
    heartbeats: Rc<Heartbeats>,
}

impl Listener {
    /// Serves clients until `stop` is set, and then until every connection has ended. Dropping the future ends them at once.
    pub(crate) async fn serve(self, port: Port, stop: watch::Receiver<bool>) {
        let (frontend, this) = (Rc::clone(&self.replica.get().frontend), Rc::new(self));
        tokio::select! {
            () = this.serve_until(port, stop) => {}
            never = frontend.drain_clients(|| this.replica.get().awaits_owner()) => match never {},
            never = frontend.expire_users() => match never {},
            never = frontend.follow_lease(&this.node.users_lease) => match never {},
        }
    }

    async fn serve_until(self: &Rc<Self>, port: Port, mut stop: watch::Receiver<bool>) {
        let (mut port, mut running, mut stopping) = (Some(port), Running::default(), stop.clone());
        let mut vacated = pin!(async {
            // A dropped sender counts as a stop, too.
            let _ = stopping.wait_for(|stop| *stop).await;
            // The frontend stays closed after a stop.
            drop(self.replica.get().vacate(Change::Stop).await);
        });
        let mut earlier = None;
        loop {
            let replica = self.replica.get();
            if let Some(old) = port.take_if(|port| port.entrance.stream != replica.stream()) {
                (port, earlier) = (self.next_port.take(), Some(old.entrance));
            }
            let is_empty =
                running.connections.is_empty() && running.headers.is_empty() && running.handshakes.is_empty();
            let is_unused = is_empty && port.as_ref().is_some_and(|port| port.on_unused.is_some());
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop), if port.is_some() => (port, earlier) = (None, None),
                () = &mut vacated => break,
                () = replica.passed_on() => {}
                Some(ended) = running.connections.join_next() => log_panic(ended),
                Some(read) = running.headers.join_next() => self.arrived(read, &mut running),
                Some(done) = running.handshakes.join_next() => self.arrived(done, &mut running),
                Some(accepted) = async { Some(port.as_mut()?.next(earlier.as_mut()).await) } => match accepted {
                    Ok((source, addresses)) => {
                        self.accepted(source, addresses, &mut running);
                        self.lobby.pace().await;
                    }
                    // The node has closed the port. Its order to stop follows.
                    Err(error) if error.kind() == ErrorKind::InvalidInput => port = None,
                    Err(error) => pause_after(&error).await,
                },
                () = replica.slept(), if is_unused => {
                    if let Some(Port { entrance, on_unused: Some(on_unused), .. }) = port.take() {
                        on_unused(entrance);
                    }
                }
            }
        }
        running.headers.shutdown().await;
        running.handshakes.shutdown().await;
        while let Some(ended) = running.connections.join_next().await {
            log_panic(ended);
        }
        self.closer.finish().await;
    }

    fn accepted(self: &Rc<Self>, source: Source, addresses: Forwarded, running: &mut Running) {
        let seat = self.lobby.enter(addresses.client.ip());
        let mut arrival = Arrival {
            address: addresses.client,
            local_address: addresses.to,
            endpoint: Ok(self.replica.get().endpoint()),
            forwarder_id: None,
            forwarder: None,
            server_name: None,
            certificate: None,
            seat: seat.clone(),
            is_open: None,
        };
        let (this, heartbeats) = (Rc::clone(self), Rc::clone(&running.heartbeats));
        match (self.tls.now(), source) {
            (Some(config), source) => {
                running.handshakes.spawn_local(async move {
                    let handshake = this.handshake(config.into(), source, &mut arrival, &heartbeats);
                    let stream = this.replica.metered(|| true, seat.unless_evicted(handshake)).await??;
                    Some((stream, arrival))
                });
            }
            // Nobody forwards clients here. A header would end the connection: it contains the request QUIT.
            (None, Source::Accepted(stream)) if self.node.platform().peers.is_empty() => {
                self.arrived(Ok(Some((self.socket(stream), arrival))), running);
            }
            (None, source) => {
                running.headers.spawn_local(async move {
                    let identified = async {
                        match source {
                            Source::Accepted(stream)
                                if timeout(HEADER_TIMEOUT, stream.peek(&mut [0])).await.is_err() =>
                            {
                                Some(this.socket(stream))
                            }
                            source @ (Source::Accepted(_) | Source::Offered(_)) => {
                                this.identify(source, &mut arrival, &heartbeats).await
                            }
                        }
                    };
                    let stream = seat.unless_evicted(identified).await??;
                    Some((stream, arrival))
                });
            }
        }
    }

    fn socket(&self, stream: TcpStream) -> Socket {
        self.closer.guard(stream).into()
    }

    /// Serves a connection after its header and its handshake.
    fn arrived<S>(&self, arrived: Result<Option<(S, Arrival)>, JoinError>, running: &mut Running)
    where
        S: AsyncRead + AsyncWrite + Unpin + 'static,
    {
        let (stream, arrival) = match arrived {
            Ok(Some(arrived)) => arrived,
            Ok(None) => return,
            Err(failed) => return log_panic(Err(failed)),
        };
        let replica = self.replica.get();
        replica.counters.connections_received.update(|count| count + 1);
        let endpoint = match &arrival.endpoint {
            Ok(endpoint) => *endpoint,
            Err(error) => {
                let error = format!("-{error}\r\n");
                running.connections.spawn_local(refuse(stream, arrival, error));
                return;
            }
        };
        let now = replica.clock().boot();
        let client = Client::new(self.ids.next(), arrival.address, arrival.local_address, now);
        client.endpoint.set(match endpoint {
            // The replica may have been promoted during the handshake.
            Endpoint::Replica => replica.endpoint(),
            known @ (Endpoint::Primary | Endpoint::Reader) => known,
        });
        if let Some(forwarder) = arrival.forwarder_id {
            let stable_address = |_| {
                self.node
                    .platform()
                    .stable_address(arrival.local_address, arrival.server_name.as_deref())
            };
            let address = arrival.forwarder.as_ref().and_then(stable_address);
            client.via.get_or_init(|| Box::new(Via { forwarder, address }));
        }
        if let Some(certificate) = &arrival.certificate {
            log_in_by_certificate(&replica, &client, certificate);
        }
        let mut connection = Connection::new(
            stream,
            arrival.seat,
            Rc::clone(&client),
            Rc::clone(&replica),
            Rc::clone(&self.table),
            Rc::clone(&self.buffers),
        );
        replica.reporting.news.note_activity();
        if arrival.forwarder.as_ref().is_some_and(|node| node.is_stopping()) {
            replica.frontend.send_away(&client);
        }
        replica.frontend.involve(&client);
        let (replica, forwarder) = (self.replica.clone(), (arrival.forwarder, arrival.is_open));
        running.connections.spawn_local(async move {
            replica.metered(|| !client.is_admitted(), &mut connection).await;
            drop(forwarder);
        });
    }

    /// Returns the socket of a client, after the header if a data node forwards it. Returns `None` if the connection carries heartbeats, or
    /// if the client is not admitted.
    async fn identify(&self, source: Source, arrival: &mut Arrival, heartbeats: &Heartbeats) -> Option<Socket> {
        let mut stream = match source {
            Source::Accepted(stream) => stream,
            Source::Offered(offered) => {
                let header = offered.offer.header;
                if let Some(header) = header.filter(|header| header.forwarded.is_some()) {
                    self.admit(&header, arrival, heartbeats)?;
                }
                let handed = offered.accept().await?;
                arrival.is_open = Some(handed.is_open);
                let (received, stream) = (handed.socket.received, TcpStream::from_std(handed.socket.stream).ok()?);
                return match header.filter(|header| header.forwarded.is_none()) {
                    Some(header) => self.hear(&header, stream, heartbeats),
                    None => Some(Replayed {
                        received,
                        stream: self.closer.guard(stream),
                    }),
                };
            }
        };
        // Errors are found again by whoever reads next.
        let Ok(Some(header)) = read_header(&mut stream).await else {
            return Some(self.socket(stream));
        };
        if header.forwarded.is_none() {
            return self.hear(&header, stream, heartbeats);
        }
        self.admit(&header, arrival, heartbeats)?;
        stream.write_u8(ACCEPTED).await.ok()?;
        Some(self.socket(stream))
    }

    /// Takes a connection whose header names no client. Returns it unless it carries the heartbeats of a node.
    fn hear(&self, header: &Header, stream: TcpStream, heartbeats: &Heartbeats) -> Option<Socket> {
        if *header == Header::naming(self.replica.get().stream()) {
            return Some(self.socket(stream));
        }
        self.node.platform().sender_of(header)?;
        heartbeats.connect(header.forwarder, stream);
        None
    }

    /// Notes who a forwarded client is. Only a known node is believed. Returns `None` if the client belongs elsewhere: the port had another
    /// shard, or the primary changes.
    fn admit(&self, header: &Header, arrival: &mut Arrival, heartbeats: &Heartbeats) -> Option<()> {
        let forwarded = header.forwarded?;
        let replica = self.replica.get();
        arrival.endpoint = match forwarded.purpose {
            _ if !replica.answers_for(header.stream) => return None,
            Purpose::Reader => Ok(replica.accept_reader().then_some(Endpoint::Reader)?),
            Purpose::Primary => Ok(replica.accept_forwarded().then_some(Endpoint::Primary)?),
            Purpose::Refusal => Err(replica.status().not_served().to_string()),
            Purpose::OverLimit => Err(format!(
                "{TOO_MANY_CLIENTS}: the tenant has used its share of this node"
            )),
        };
        arrival.forwarder_id = Some(header.forwarder);
        let node = self.node.platform().sender_of(header);
        if let Some(node) = node {
            arrival.forwarder = Some(heartbeats.watch(&replica, header.forwarder, node));
            (arrival.address, arrival.local_address) = (forwarded.client, forwarded.to);
            self.lobby.reseat(&arrival.seat, forwarded.client.ip());
        }
        Some(())
    }

    async fn handshake(
        &self,
        acceptor: TlsAcceptor,
        source: Source,
        arrival: &mut Arrival,
        heartbeats: &Heartbeats,
    ) -> Option<TlsStream<Socket>> {
        let (address, local_address) = (arrival.address, arrival.local_address);
        let accepting = async {
            let Some(stream) = self.identify(source, arrival, heartbeats).await else {
                return Ok(None);
            };
            let stream = acceptor.accept(stream).await?;
            let session = stream.get_ref().1;
            arrival.server_name = session.server_name().map(str::to_owned);
            arrival.certificate = session.peer_certificates().and_then(<[_]>::first).cloned();
            // The authority of the certificate may have been removed meanwhile.
            if arrival.certificate.is_some() && !self.tls.now().is_some_and(|now| Arc::ptr_eq(&now, acceptor.config()))
            {
                return Ok(None);
            }
            io::Result::Ok(Some(stream))
        };
        match timeout(HANDSHAKE_TIMEOUT, accepting).await {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                debug!(%address, %error, "TLS handshake failed");
                // The client gets only an alert without a reason.
                if let Some(rustls::Error::InvalidCertificate(fault)) =
                    error.get_ref().and_then(|error| error.downcast_ref())
                {
                    let client = Client::new(
                        self.ids.next(),
                        arrival.address,
                        local_address,
                        self.replica.get().clock().boot(),
                    );
                    self.replica.get().note_denied(
                        &client,
                        Reason::Certificate,
                        Context::Client,
                        b"",
                        fault.to_string().as_bytes(),
                    );
                }
                None
            }
            Err(_) => {
                debug!(%address, "TLS handshake timed out");
                None
            }
        }
    }
}

/// A panic only ends its own connection, but it is a defect.
fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        error!(%error, "connection panicked");
    }
}
