//! Way into the replica that serves an address: takes the clients that the node offers.
//!
//! Guarantees that a connection keeps its seat in the node's lobby until its login, and that handshakes have a timeout. After a stop it
//! accepts no more connections, sends its clients away, and ends once they have left. Data nodes, and nobody else, can name the client whose
//! connection they forward. Every socket of a client lingers after its end.
//!
//! Leaves to `Connection`: everything after the handshake. Leaves to the node: the ports. Leaves to the caller: how long a stop may take.

mod certificate;
mod heartbeats;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use tenure_lobby::{Closer, Lingering, Network, Replayed, Seat};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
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
use crate::forwarded::{ForwarderId, Header, Purpose};
use crate::frontend::Change;
use crate::messages::{Offer, Reason, Reply};
use crate::meter::with_processor_time;
use crate::node::Node;
use crate::replica::Incumbent;
use crate::session::Table;
use crate::sockets::HANDSHAKE_TIMEOUT;

/// Timeout of sending the error to a client that is refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Server of the clients at one address. Runs in a [`tokio::task::LocalSet`].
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
    /// Held for the node until the connection has ended.
    is_open: Option<Reply<()>>,
    /// Whether the connection is to end with a reset: another node has forwarded it, and its client isn't known to have logged in.
    resets: Arc<AtomicBool>,
}

/// Tells the node how to end a socket, once this process has closed it. After an orderly end, a stranger would leave the forwarding node
/// a port in TIME-WAIT. And that end would wait behind the replies that a stranger doesn't take.
struct Holding {
    is_held: Option<Reply<()>>,
    resets: Arc<AtomicBool>,
}

impl Drop for Holding {
    fn drop(&mut self) {
        if let Some(is_held) = self.is_held.take_if(|_| self.resets.load(Ordering::Relaxed)) {
            is_held.send(());
        }
    }
}

/// Way by which the clients of one replica come.
pub(crate) struct Port {
    pub(crate) entrance: Entrance,
    /// Gets the entrance when the replica has slept for a while without a connection.
    pub(crate) on_unused: Option<Box<dyn Fn(Entrance)>>,
}

type Socket = Replayed<Lingering>;

impl Port {
    /// Waits for an offer. `earlier`: the entrance of the predecessor. `None`: the node has closed both.
    async fn next(&mut self, earlier: Option<&mut Entrance>) -> Option<Box<Offered>> {
        tokio::select! {
            Some(offered) = self.entrance.next() => Some(offered),
            Some(offered) = async { earlier?.next().await } => Some(offered),
            else => None,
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
    /// Clients without TLS whose sockets are on their way.
    handovers: JoinSet<Option<(Socket, Arrival)>>,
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
                running.connections.is_empty() && running.handovers.is_empty() && running.handshakes.is_empty();
            let is_unused = is_empty && port.as_ref().is_some_and(|port| port.on_unused.is_some());
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop), if port.is_some() => (port, earlier) = (None, None),
                () = &mut vacated => break,
                () = replica.passed_on() => {}
                Some(ended) = running.connections.join_next() => log_panic(ended),
                Some(read) = running.handovers.join_next() => self.arrived(read, &mut running),
                Some(done) = running.handshakes.join_next() => self.arrived(done, &mut running),
                Some(offered) = async { Some(port.as_mut()?.next(earlier.as_mut()).await) } => match offered {
                    Some(offered) => self.offered(offered, &mut running),
                    // The order to stop follows.
                    None => port = None,
                },
                () = replica.slept(), if is_unused => {
                    if let Some(Port { entrance, on_unused: Some(on_unused), .. }) = port.take() {
                        on_unused(entrance);
                    }
                }
            }
        }
        running.handovers.shutdown().await;
        running.handshakes.shutdown().await;
        while let Some(ended) = running.connections.join_next().await {
            log_panic(ended);
        }
        self.closer.finish().await;
    }

    fn offered(self: &Rc<Self>, offered: Box<Offered>, running: &mut Running) {
        let (this, heartbeats) = (Rc::clone(self), Rc::clone(&running.heartbeats));
        let Some(config) = self.tls.now() else {
            running
                .handovers
                .spawn_local(async move { this.accept(offered, &heartbeats).await });
            return;
        };
        running.handshakes.spawn_local(async move {
            let arriving = async {
                let (socket, mut arrival) = this.accept(offered, &heartbeats).await?;
                let seat = arrival.seat.clone();
                let stream = (seat.unless_evicted(this.handshake(config, socket, &mut arrival))).await??;
                Some((stream, arrival))
            };
            this.replica.metered(|| true, arriving).await
        });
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
        let (replica, forwarder, is_open) = (self.replica.clone(), arrival.forwarder, arrival.is_open);
        let resets = arrival.resets;
        running.connections.spawn_local(async move {
            // After each step, because a replica that stops may drop this task.
            let serving = poll_fn(|cx| {
                let polled = connection.poll_unpin(cx);
                if client.is_admitted() {
                    resets.store(false, Ordering::Relaxed);
                }
                polled
            });
            replica.metered(|| !client.is_admitted(), serving).await;
            drop((is_open, forwarder));
        });
    }

    /// Accepts an offer, and waits for its socket. Returns `None` if the client is not admitted, or if the connection carries heartbeats.
    async fn accept(&self, offered: Box<Offered>, heartbeats: &Heartbeats) -> Option<(Socket, Arrival)> {
        let offer = offered.offer;
        let mut arrival = Arrival {
            address: offer.addresses.client,
            local_address: offer.addresses.to,
            endpoint: Ok(self.replica.get().endpoint()),
            forwarder_id: None,
            forwarder: None,
            server_name: None,
            certificate: None,
            seat: Seat::default(),
            is_open: None,
            resets: Arc::default(),
        };
        self.admit(&offer, &mut arrival, heartbeats)?;
        if offer.addresses.purpose == Purpose::OverLimit {
            arrival.endpoint = Err(over_limit());
        }
        let handed = offered.accept().await?;
        let (stream, mut seat) = (TcpStream::from_std(handed.socket.take()?).ok()?, handed.seat);
        let of_node =
            |header: &Header| header.forwarded.is_none() && *header != Header::naming(self.replica.get().stream());
        if let Some(header) = offer.header.filter(of_node) {
            heartbeats.connect(offer.sender.map(|_| header.forwarder)?, (stream, handed.is_held));
            return None;
        }
        (arrival.seat, arrival.is_open) = (Seat::elsewhere(async move { seat.closed().await }), handed.is_open);
        let (is_held, resets) = (Some(handed.is_held), Arc::clone(&arrival.resets));
        let (received, mut stream) = (
            handed.received,
            self.closer.guard(stream).holding(Holding { is_held, resets }),
        );
        if offer.header.is_some_and(|header| header.forwarded.is_some()) && arrival.is_open.is_none() {
            arrival.resets.store(true, Ordering::Relaxed);
            stream = stream.abrupt_if(Arc::clone(&arrival.resets));
        }
        Some((Replayed { received, stream }, arrival))
    }

    /// Notes who a forwarded client is. Only a known node is believed. Returns `None` if the client belongs elsewhere: the port had another
    /// shard, or the primary changes.
    fn admit(&self, offer: &Offer, arrival: &mut Arrival, heartbeats: &Heartbeats) -> Option<()> {
        let Some((header, forwarded)) = offer.header.and_then(|header| Some((header, header.forwarded?))) else {
            return Some(());
        };
        let replica = self.replica.get();
        arrival.endpoint = match forwarded.purpose {
            _ if !replica.answers_for(header.stream) => return None,
            Purpose::Reader => Ok(replica.accept_reader().then_some(Endpoint::Reader)?),
            Purpose::Primary => Ok(replica.accept_forwarded().then_some(Endpoint::Primary)?),
            Purpose::Refusal => Err(replica.status().not_served().to_string()),
            Purpose::OverLimit => Err(over_limit()),
        };
        arrival.forwarder_id = Some(header.forwarder);
        if let Some(node) = offer.sender {
            arrival.forwarder = Some(heartbeats.watch(&replica, header.forwarder, node));
            (arrival.address, arrival.local_address) = (forwarded.client, forwarded.to);
        }
        Some(())
    }

    /// Runs a handshake on helper threads, because it blocks until the node has signed.
    async fn on_helpers<T: Send + 'static>(
        &self,
        source: Network,
        handshake: BoxFuture<'static, T>,
    ) -> Result<T, JoinError> {
        let permits = &*Rc::clone(&self.replica.get().services.budget.handshakes);
        let turn = || async move {
            let permit = permits.turn(source).await;
            move |step: &mut dyn FnMut()| {
                let _permit = permit;
                with_processor_time(step).1
            }
        };
        let note = |took: Duration| {
            let nanos = u64::try_from(took.as_nanos()).unwrap_or(0);
            self.replica.get().services.meter.stranger_nanos.add(nanos);
        };
        tenure_lobby::on_helpers(handshake, turn, note).await
    }

    async fn handshake(
        &self,
        config: Arc<ServerConfig>,
        socket: Socket,
        arrival: &mut Arrival,
    ) -> Option<TlsStream<Socket>> {
        let (address, local_address) = (arrival.address, arrival.local_address);
        let handshake = TlsAcceptor::from(Arc::clone(&config)).accept(socket).boxed();
        let accepting = async {
            let stream = self.on_helpers(address.ip().into(), handshake).await??;
            let session = stream.get_ref().1;
            arrival.server_name = session.server_name().map(str::to_owned);
            arrival.certificate = session.peer_certificates().and_then(<[_]>::first).cloned();
            // The authority of the certificate may have been removed meanwhile.
            if arrival.certificate.is_some() && !self.tls.now().is_some_and(|now| Arc::ptr_eq(&now, &config)) {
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

fn over_limit() -> String {
    format!("{TOO_MANY_CLIENTS}: the tenant has used its share of this node")
}

/// A panic only ends its own connection, but it is a defect.
fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        error!(%error, "connection panicked");
    }
}
