//! Port of one replica.
//!
//! Guarantees a limited number of connections and handshakes. Handshakes have a timeout. Errors of `accept` never cause
//! a busy loop. After a stop it accepts no more connections, and ends once the existing ones have ended. Data nodes, and
//! nobody else, can name the client whose connection they forward.
//!
//! Leaves to `Connection`: everything after the handshake. Leaves to the caller: the port, and how long a stop may take.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::io::{self, ErrorKind, Write};
use std::net::{self, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, error, warn};

use crate::budget::Connected;
use crate::client::{Client, ClientIds, End};
use crate::connection::{Buffers, Connection};
use crate::forwarded::{Forwarded, Forwarders};
use crate::layout::limit;
use crate::replica::Replica;
use crate::session::Table;

/// Queue of the kernel for new connections. After a failover many clients connect at once.
pub(crate) const BACKLOG: u16 = 4096;

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of a TLS handshake while there are many. Clients that send nothing must not keep others out for long, but
/// after a failover many clients connect at once and need time.
const CROWDED_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of handshakes from which the shorter timeout applies to new ones.
const HANDSHAKES_UNCROWDED: usize = HANDSHAKES_MAX / 2;

/// Maximum number of concurrent handshakes. Other clients wait in the kernel's queue. Refusing them would be useless:
/// after a failover all clients connect at once, and would only try again.
const HANDSHAKES_MAX: usize = 512;

/// Timeout of the header with the client's address on a port without TLS, after which the connection counts as that of a
/// client. A data node sends the header at once, so this is the time to repeat a lost packet.
const HEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause after an error that the next `accept` would return as well, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Time after which a silent client is probed, and interval between probes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(300))
    .with_interval(Duration::from_secs(100));

/// Reply to a connection that exceeds the limit.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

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

/// Origin of a connection.
#[derive(Debug, Clone, Copy)]
struct Origin {
    address: SocketAddr,
    /// Stable address of the cluster, if the client came by it.
    stable_address: Option<SocketAddr>,
}

/// Connection after its TLS handshake. `None`: the handshake failed.
type Handshake = Option<(TlsStream<TcpStream>, Origin, Connected)>;

/// Tasks of a listener.
#[derive(Default)]
struct Running {
    connections: JoinSet<()>,
    /// Connections from data nodes without TLS, which may begin with the address of a client.
    headers: JoinSet<Option<(TcpStream, Origin, Connected)>>,
    handshakes: JoinSet<Handshake>,
}

impl Running {
    /// Returns the number of connections that aren't served yet.
    fn beginning(&self) -> usize {
        self.headers.len() + self.handshakes.len()
    }
}

impl Listener {
    /// Serves clients until `stop` is set, and then until every connection has ended. Dropping the future ends them at once.
    pub(crate) async fn serve(self, listener: TcpListener, mut stop: watch::Receiver<bool>) {
        let (mut running, mut is_open) = (Running::default(), true);
        loop {
            let may_accept = running.beginning() < HANDSHAKES_MAX && !self.replica.clients.awaits_ended_clients();
            tokio::select! {
                biased;
                // A dropped sender counts as a stop, too.
                _ = stop.wait_for(|stop| *stop) => break,
                Some(ended) = running.connections.join_next() => log_panic(ended),
                Some(read) = running.headers.join_next() => self.header_read(read, &mut running),
                Some(done) = running.handshakes.join_next() => self.handshake_done(done, &mut running),
                accepted = listener.accept(), if is_open && may_accept => match accepted {
                    Ok((stream, address)) => self.accepted(stream, address, &mut running),
                    // The node has closed the port. Its order to stop follows.
                    Err(error) if error.kind() == ErrorKind::InvalidInput => is_open = false,
                    Err(error) => pause_after(&error).await,
                },
            }
        }
        drop(listener);
        running.headers.shutdown().await;
        running.handshakes.shutdown().await;
        self.replica.clients.end_all(End::Stopping);
        while let Some(ended) = running.connections.join_next().await {
            log_panic(ended);
        }
    }

    fn accepted(&self, stream: TcpStream, address: SocketAddr, running: &mut Running) {
        let counters = &self.replica.counters;
        counters.connections_received.update(|count| count + 1);
        let connections = self.replica.clients.len().saturating_add(running.beginning());
        self.replica.note_client();
        let connections_max = limit(self.replica.cluster().spec.connections_max);
        let Some(connected) = self.replica.clients.connect(connections, connections_max) else {
            counters.connections_refused.update(|count| count + 1);
            return refuse(stream, self.tls.now().is_some());
        };
        if let Err(error) = set_options(&stream) {
            // The client has already disconnected. The first read will report that.
            debug!(%address, %error, "cannot set the options of a socket");
        }
        let direct = Origin {
            address,
            stable_address: None,
        };
        let is_node = self.forwarders.has(address.ip());
        let replica = Rc::clone(&self.replica);
        match self.tls.now() {
            Some(config) => {
                let acceptor = TlsAcceptor::from(config);
                let deadline = if running.handshakes.len() < HANDSHAKES_UNCROWDED {
                    HANDSHAKE_TIMEOUT
                } else {
                    CROWDED_HANDSHAKE_TIMEOUT
                };
                running.handshakes.spawn_local(async move {
                    let handshake = handshake(acceptor, stream, direct, is_node, &replica, deadline);
                    let (stream, origin) = replica.metered(handshake).await?;
                    Some((stream, origin, connected))
                });
            }
            None if is_node => {
                running.headers.spawn_local(async move {
                    let mut stream = stream;
                    let identified = identify(&mut stream, direct, is_node, &replica, false);
                    let origin = timeout(HEADER_TIMEOUT, identified).await.unwrap_or(Some(direct))?;
                    Some((stream, origin, connected))
                });
            }
            // Waits for nothing, because clients may be idle. If this is a node all the same, the header ends the connection: it contains
            // the request QUIT.
            None => self.connect(stream, direct, local_address, connected, running),
        }
    }

    fn header_read(&self, read: Result<Option<(TcpStream, Origin, Connected)>, JoinError>, running: &mut Running) {
        match read {
            Ok(Some((stream, origin, connected))) => self.connect(stream, origin, local_address, connected, running),
            Ok(None) => {}
            Err(failed) => log_panic(Err(failed)),
        }
    }

    fn handshake_done(&self, done: Result<Handshake, JoinError>, running: &mut Running) {
        match done {
            Ok(Some((stream, origin, connected))) => {
                let local_address = |stream: &TlsStream<TcpStream>| local_address(stream.get_ref().0);
                self.connect(stream, origin, local_address, connected, running);
            }
            Ok(None) => {}
            Err(failed) => log_panic(Err(failed)),
        }
    }

    fn connect<S>(
        &self,
        stream: S,
        origin: Origin,
        local_address: impl FnOnce(&S) -> io::Result<SocketAddr>,
        connected: Connected,
        running: &mut Running,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + 'static,
    {
        let Origin {
            address,
            stable_address,
        } = origin;
        let local_address = match stable_address.map_or_else(|| local_address(&stream), Ok) {
            Ok(address) => address,
            Err(error) => return debug!(%address, %error, "client disconnected before it was served"),
        };
        let now = self.replica.clock().boot();
        let client = Client::new(self.ids.next(), address, local_address, now);
        client.is_forwarded.set(stable_address.is_some());
        let connection = Connection::new(
            stream,
            client,
            Rc::clone(&self.replica),
            Rc::clone(&self.table),
            Rc::clone(&self.buffers),
        );
        let replica = Rc::clone(&self.replica);
        running.connections.spawn_local(async move {
            replica.metered(connection).await;
            drop(connected);
        });
    }
}

/// Waits for the first bytes, and reads the header if a data node forwards a client. Only a known node is believed who the client is.
/// `None`: the client belongs elsewhere, because the port had another shard or the primary has changed.
async fn identify(
    stream: &mut TcpStream,
    direct: Origin,
    is_node: bool,
    replica: &Replica,
    is_tls: bool,
) -> Option<Origin> {
    // Errors are found again by whoever reads next.
    let Ok(Some((forwarded, shard))) = Forwarded::read(stream).await else {
        return Some(direct);
    };
    // The node that forwards the client tries another replica, which is possible until a TLS handshake has begun.
    if shard != replica.stream() || replica.turns_away(is_tls) {
        return None;
    }
    let (address, to) = if is_node {
        (forwarded.client, forwarded.to)
    } else {
        (direct.address, local_address(stream).ok()?)
    };
    Some(Origin {
        address,
        stable_address: Some(to),
    })
}

async fn handshake(
    acceptor: TlsAcceptor,
    mut stream: TcpStream,
    direct: Origin,
    is_node: bool,
    replica: &Replica,
    deadline: Duration,
) -> Option<(TlsStream<TcpStream>, Origin)> {
    let accepting = async {
        let Some(origin) = identify(&mut stream, direct, is_node, replica, true).await else {
            return Ok(None);
        };
        io::Result::Ok(Some((acceptor.accept(stream).await?, origin)))
    };
    let address = direct.address;
    match timeout(deadline, accepting).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(error)) => {
            debug!(%address, %error, "TLS handshake failed");
            None
        }
        Err(_) => {
            debug!(%address, ?deadline, "TLS handshake timed out");
            None
        }
    }
}

fn local_address(stream: &TcpStream) -> io::Result<SocketAddr> {
    stream.local_addr()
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

/// Refuses a connection. The client is told why, unless it expects a TLS handshake.
fn refuse(stream: TcpStream, is_tls: bool) {
    if is_tls {
        return;
    }
    // The buffer of a new socket is empty, so a write that doesn't wait is enough. Errors don't matter, because the
    // connection is closed anyway.
    if let Ok(mut stream) = stream.into_std() {
        let _ = stream.write(TOO_MANY_CLIENTS);
    }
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
