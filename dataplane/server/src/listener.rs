//! Port of one replica.
//!
//! Guarantees that every new connection is accepted, and has a seat in the node's lobby until its login. Handshakes have a timeout. Errors
//! of `accept` never cause a busy loop. After a stop it accepts no more connections, and ends once the existing ones have ended. Data nodes,
//! and nobody else, can name the client whose connection they forward.
//!
//! Leaves to `Connection`: everything after the handshake. Leaves to the caller: the port, and how long a stop may take.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::{self, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use socket2::{SockRef, TcpKeepalive};
use tenure_lobby::{Lobby, Seat};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, error, warn};

use crate::client::{Client, ClientIds, End};
use crate::connection::{Buffers, Connection};
use crate::forwarded::{Forwarders, read_header};
use crate::replica::Replica;
use crate::session::Table;

/// Queue of the kernel for new connections. After a failover many clients connect at once.
pub(crate) const BACKLOG: u16 = 4096;

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of the header with the client's address on a port without TLS, after which the connection counts as that of a
/// client. A data node sends the header at once, so this is the time to repeat a lost packet.
const HEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause after an error that the next `accept` would return as well, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Time after which a silent client is probed, and interval between probes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(300))
    .with_interval(Duration::from_secs(100));

/// Port that serves a replica to clients. Runs in a [`tokio::task::LocalSet`].
pub(crate) struct Listener {
    pub(crate) replica: Rc<Replica>,
    pub(crate) table: Rc<Table>,
    /// Shared by all replicas of a worker.
    pub(crate) buffers: Rc<Buffers>,
    /// Shared by all workers of a process.
    pub(crate) ids: Arc<ClientIds>,
    /// Shared by all replicas of a cluster on a worker.
    pub(crate) tls: Rc<TlsSettings>,
    /// Shared by all workers of a process.
    pub(crate) forwarders: Forwarders,
    /// Shared by all ports of a process.
    pub(crate) lobby: Lobby,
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
    /// Whether that is the stable address of the cluster.
    is_forwarded: bool,
    seat: Seat,
}

/// Tasks of a listener. `None` as a result: the connection has ended.
#[derive(Default)]
struct Running {
    connections: JoinSet<()>,
    /// Connections from data nodes without TLS, which may begin with the address of a client.
    headers: JoinSet<Option<(TcpStream, Arrival)>>,
    handshakes: JoinSet<Option<(TlsStream<TcpStream>, Arrival)>>,
}

impl Listener {
    /// Serves clients until `stop` is set, and then until every connection has ended. Dropping the future ends them at once.
    pub(crate) async fn serve(self, listener: TcpListener, mut stop: watch::Receiver<bool>) {
        let (this, mut running, mut is_open) = (Rc::new(self), Running::default(), true);
        loop {
            tokio::select! {
                biased;
                // A dropped sender counts as a stop, too.
                _ = stop.wait_for(|stop| *stop) => break,
                Some(ended) = running.connections.join_next() => log_panic(ended),
                Some(read) = running.headers.join_next() => this.arrived(read, &mut running),
                Some(done) = running.handshakes.join_next() => this.arrived(done, &mut running),
                accepted = listener.accept(), if is_open => match accepted {
                    Ok((stream, address)) => {
                        this.accepted(stream, address, &mut running);
                        this.lobby.pace().await;
                    }
                    // The node has closed the port. Its order to stop follows.
                    Err(error) if error.kind() == ErrorKind::InvalidInput => is_open = false,
                    Err(error) => pause_after(&error).await,
                },
            }
        }
        drop(listener);
        running.headers.shutdown().await;
        running.handshakes.shutdown().await;
        this.replica.clients.end_all(End::Stopping);
        while let Some(ended) = running.connections.join_next().await {
            log_panic(ended);
        }
    }

    fn accepted(self: &Rc<Self>, mut stream: TcpStream, address: SocketAddr, running: &mut Running) {
        self.replica.counters.connections_received.update(|count| count + 1);
        // Has no peer if it was reset while it waited in the kernel's queue.
        let connected = stream.peer_addr().and_then(|_| set_options(&stream));
        let local_address = match connected.and_then(|()| stream.local_addr()) {
            Ok(local_address) => local_address,
            Err(error) => return debug!(%address, %error, "client disconnected before it was served"),
        };
        let seat = self.lobby.enter(address.ip());
        let mut arrival = Arrival {
            address,
            local_address,
            is_forwarded: false,
            seat: seat.clone(),
        };
        let is_node = self.forwarders.has(address.ip());
        let this = Rc::clone(self);
        match self.tls.now() {
            Some(config) => {
                running.handshakes.spawn_local(async move {
                    let handshake = this.handshake(config.into(), stream, &mut arrival, is_node);
                    let stream = this.replica.metered(seat.unless_evicted(handshake)).await??;
                    Some((stream, arrival))
                });
            }
            None if is_node => {
                running.headers.spawn_local(async move {
                    let identified = timeout(HEADER_TIMEOUT, this.identify(&mut stream, &mut arrival, is_node, false));
                    let belongs_here = seat.unless_evicted(identified).await?.unwrap_or(true);
                    belongs_here.then_some((stream, arrival))
                });
            }
            // Waits for nothing, because clients may be idle. If this is a node all the same, the header ends the connection: it contains
            // the request QUIT.
            None => self.arrived(Ok(Some((stream, arrival))), running),
        }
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
        let now = self.replica.clock().boot();
        let client = Client::new(self.ids.next(), arrival.address, arrival.local_address, now);
        client.is_forwarded.set(arrival.is_forwarded);
        let connection = Connection::new(
            stream,
            arrival.seat,
            client,
            Rc::clone(&self.replica),
            Rc::clone(&self.table),
            Rc::clone(&self.buffers),
        );
        self.replica.note_client();
        let replica = Rc::clone(&self.replica);
        running
            .connections
            .spawn_local(async move { replica.metered(connection).await });
    }

    /// Waits for the first bytes, and reads the header if a data node forwards a client. Only a known node is believed who the client is.
    /// Returns `false` if the client belongs elsewhere, because the port had another shard or the primary has changed.
    async fn identify(&self, stream: &mut TcpStream, arrival: &mut Arrival, is_node: bool, is_tls: bool) -> bool {
        // Errors are found again by whoever reads next.
        let Ok(Some((forwarded, shard))) = read_header(stream).await else {
            return true;
        };
        arrival.is_forwarded = true;
        if is_node {
            (arrival.address, arrival.local_address) = (forwarded.client, forwarded.to);
            self.lobby.reseat(&arrival.seat, forwarded.client.ip());
        }
        // The node that forwards the client tries another replica, which is possible until a TLS handshake has begun.
        shard == self.replica.stream() && !self.replica.turns_away(is_tls)
    }

    async fn handshake(
        &self,
        acceptor: TlsAcceptor,
        mut stream: TcpStream,
        arrival: &mut Arrival,
        is_node: bool,
    ) -> Option<TlsStream<TcpStream>> {
        let address = arrival.address;
        let accepting = async {
            match self.identify(&mut stream, arrival, is_node, true).await {
                true => acceptor.accept(stream).await.map(Some),
                false => Ok(None),
            }
        };
        match timeout(HANDSHAKE_TIMEOUT, accepting).await {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                debug!(%address, %error, "TLS handshake failed");
                None
            }
            Err(_) => {
                debug!(%address, "TLS handshake timed out");
                None
            }
        }
    }
}

/// Opens the port of a replica.
pub(crate) fn open(address: SocketAddr) -> io::Result<net::TcpListener> {
    let listener = net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    // The standard library chooses a short queue. Another call changes that.
    SockRef::from(&listener).listen(BACKLOG.into())?;
    Ok(listener)
}

/// Closes the port of a replica, although its worker still has handles of it. Linux then lets another socket listen there.
pub(crate) fn close(listener: &net::TcpListener) {
    // Fails only if it is closed already.
    let _ = SockRef::from(listener).shutdown(net::Shutdown::Both);
}

/// Sets the options of a client's socket.
pub(crate) fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

/// Logs an error of `accept`, and waits if the next call would return it as well.
pub(crate) async fn pause_after(error: &io::Error) {
    let of_one_client = matches!(
        error.kind(),
        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::Interrupted
    );
    if of_one_client {
        return debug!(%error, "client disconnected before it was accepted");
    }
    warn!(%error, "cannot accept connections");
    sleep(ACCEPT_PAUSE).await;
}

/// A panic only ends its own connection, but it is a defect.
fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        error!(%error, "connection panicked");
    }
}
