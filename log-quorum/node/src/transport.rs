//! Connections between nodes: gRPC over mutual TLS, or over the simulated network of a test.
//! Both ends authenticate with their credentials, and a log node is found by its number. A call notices a silent peer within the configured
//! time, even if its machine vanished without closing the connection. Bulk writes notice a frozen process only much later. A call that
//! times out leaves the connection, or its handshake, to the next call. `server` and `client` define the messages. The caller provides
//! the certificates.

mod handshakes;

use std::any::Any;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{BoxStream, Stream, StreamExt};
use hyper_util::rt::TokioIo;
use tenure_identity::{Credentials, Incoming, Name};
use tenure_lobby::{Seated, on_helpers};
use tenure_types::{NodeId, NodeRole};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Server};

use self::handshakes::Handshakes;

/// HTTP/2 flow-control window of a stream. The default of 64 KiB limits bulk transfer.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// HTTP/2 flow-control window of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Interval and timeout of a server's pings to an idle client, as a multiple of [`Timeouts::silence`]. Long, because no call waits
/// for a client that vanished.
const SERVER_SILENCES: u32 = 10;

/// Timeout of a ping on a connection for bulk writes, in the same unit. The ping waits behind the data, and a new connection would have
/// to send the same data again.
const BULK_SILENCES: u32 = 60;

/// Time for which the kernel repeats a packet before it closes the connection. Notices a vanished machine also during bulk writes.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(2);

/// Timeout of a small request, including a handshake. Only for a peer that answers nothing but pings: one that is down is noticed earlier.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of a handshake, at both ends. Far above what a busy machine needs: it only closes connections that never authenticate.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of threads that handshakes use at once. A flood can keep them busy.
const HANDSHAKE_THREADS: usize = 1;

/// Maximum number of incoming connections that have not authenticated. Strangers must not use up the files that the log needs.
pub(crate) const HANDSHAKES_MAX: usize = 1024;

/// ALPN protocol that a client offers, beside HTTP/2, on a connection for catching up. The server never selects it, but
/// serves such a connection on a separate thread.
pub(crate) const CATCHING_UP: &[u8] = b"tenure-catching-up";

/// Byte stream to another node. `Any`, because a socket is deregistered from one runtime before another one takes it.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + Any {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + Any> Io for T {}

/// Opens byte streams: [`TcpDial`] on a real machine, or the network of the simulation.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `host:port`.
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>>;

    /// Whether data delays the data behind it. Only in the simulation it doesn't.
    fn limits_bandwidth(&self) -> bool {
        true
    }
}

/// TCP connections of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            // After the handshake, which has a timeout of its own.
            socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    }
}

/// Use of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Small requests, or a peer that sends heartbeats.
    Urgent,
    /// Large requests. The caller has to notice a frozen peer by itself.
    BulkWrites,
    /// Reads of old records, which the node serves on a separate thread.
    CatchingUp,
}

/// Timeouts of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// Time for which a call waits for a new TCP connection, and then again for TLS. The handshake goes on after that.
    pub connect: Duration,
    /// Time without data after which a client with a call in flight sends a ping. The response must arrive within the
    /// same time.
    pub silence: Duration,
}

impl Timeouts {
    /// Timeouts of all servers. A killed process is noticed at once, and an unreachable machine within two seconds. A peer that is more
    /// than a second away counts as unreachable.
    pub const BETWEEN_NODES: Self = Self {
        connect: Duration::from_secs(1),
        silence: Duration::from_secs(1),
    };
}

/// Creates connections and servers with the same credentials and timeouts.
#[derive(Clone)]
pub struct Transport {
    dial: Arc<dyn Dial>,
    credentials: Option<Credentials>,
    timeouts: Timeouts,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport")
            .field("timeouts", &self.timeouts)
            .finish_non_exhaustive()
    }
}

/// Address that does not have the form `host:port`.
#[derive(Debug, thiserror::Error)]
#[error("{address:?} is not an address of the form host:port")]
pub struct TransportError {
    /// Address as given.
    pub address: String,
}

impl Transport {
    /// Creates a transport. Without `credentials` connections are neither encrypted nor authenticated: for simulations
    /// only.
    pub fn new(dial: Arc<dyn Dial>, credentials: Option<Credentials>, timeouts: Timeouts) -> Self {
        Self {
            dial,
            credentials,
            timeouts,
        }
    }

    /// Returns the credentials of this process. `None` if peers are not authenticated.
    pub(crate) const fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// Returns a separate connection to the log node `node`. It connects on first use, and reconnects after a failure: to the address that
    /// the node has announced last and to this one in turn, because either may be outdated.
    pub fn channel(&self, node: NodeId, address: &str) -> Result<Channel, TransportError> {
        self.channel_for(Traffic::Urgent, node, address)
    }

    /// Returns a connection like [`channel`](Self::channel), for any use.
    pub(crate) fn channel_for(&self, traffic: Traffic, node: NodeId, address: &str) -> Result<Channel, TransportError> {
        self.open(NodeRole::Log.node(node).into(), address, traffic)
    }

    /// Returns a connection to a control plane.
    pub fn channel_to_control(&self, traffic: Traffic, address: &str) -> Result<Channel, TransportError> {
        self.open(Name::Control, address, traffic)
    }

    fn open(&self, name: Name, address: &str, traffic: Traffic) -> Result<Channel, TransportError> {
        let address = address.to_owned();
        // TLS runs below tonic, which sees a plain connection: the certificates of its own TLS could not be replaced.
        let Ok(endpoint) = Endpoint::from_shared(format!("http://{address}")) else {
            return Err(TransportError { address });
        };
        let pings_wait = traffic == Traffic::BulkWrites && self.dial.limits_bandwidth();
        let endpoint = endpoint
            .http2_keep_alive_interval(self.timeouts.silence)
            .keep_alive_timeout(self.timeouts.silence * if pings_wait { BULK_SILENCES } else { 1 })
            .keep_alive_while_idle(name == Name::Control)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let purpose = (traffic == Traffic::CatchingUp).then_some(CATCHING_UP);
        let handshakes = Handshakes::new(self.clone(), name, address, purpose);
        let handshakes = Arc::new(tokio::sync::Mutex::new(handshakes));
        let connector = tower::service_fn(move |_| {
            let handshakes = Arc::clone(&handshakes);
            async move { handshakes.lock().await.connect().await.map(TokioIo::new) }
        });
        Ok(endpoint.connect_with_connector_lazy(connector))
    }

    /// Returns the log nodes that have announced an address, as the control plane has told this process.
    pub(crate) fn announced_nodes(&self) -> Vec<(NodeId, String)> {
        let grant = self.credentials.as_ref().map(Credentials::grant);
        let announced = grant.iter().flat_map(|grant| &grant.log_addresses);
        announced.map(|(node, address)| (*node, address.to_string())).collect()
    }

    fn announced(&self, name: Name) -> Option<String> {
        let Name::Node(log_node) = name else { return None };
        Some(
            self.credentials
                .as_ref()?
                .grant()
                .log_addresses
                .get(&log_node.id)?
                .to_string(),
        )
    }

    /// Returns a server with the same timeouts, for connections from [`secure`](Self::secure).
    pub(crate) fn server(&self) -> Server {
        Server::builder()
            .tcp_nodelay(true)
            .http2_keepalive_interval(Some(SERVER_SILENCES * self.timeouts.silence))
            .http2_keepalive_timeout(Some(SERVER_SILENCES * self.timeouts.silence))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // Callers are nodes, which close a reader when its tenant does. After 20 of those at once, the default ends the connection of all.
            .http2_max_pending_accept_reset_streams(Some(usize::MAX))
    }

    /// Returns those of the incoming connections whose callers have authenticated. They leave the lobby.
    pub(crate) fn secure(
        &self,
        arrivals: impl Stream<Item = Arrival> + Send + 'static,
    ) -> BoxStream<'static, io::Result<Accepted>> {
        let Some(credentials) = self.credentials.clone() else {
            return arrivals.map(|arrival| Ok(Accepted(arrival.stream, None))).boxed();
        };
        let handshake = async |credentials: Credentials, turns: Arc<Semaphore>, Seated { stream, seat }: Arrival| {
            let turn = || {
                let permit = Arc::clone(&turns).acquire_owned();
                permit.map(|permit| move |step: &mut dyn FnMut()| (step(), drop(permit)))
            };
            // On the thread of Raft, a flood of handshakes would delay heartbeats and cause an election.
            let accepting = on_helpers(Box::pin(async move { credentials.accept(stream).await }), turn, drop);
            let accepting = tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting);
            match seat.unless_evicted(accepting).await?.ok()?.ok()? {
                Ok(Incoming::Secured(stream)) => Some((stream.peer(), stream)),
                Ok(Incoming::Enrolling(_)) => None,
                Err(error) => {
                    tracing::debug!(%error, "a caller did not authenticate");
                    None
                }
            }
        };
        // The lobby limits their number.
        let turns = Arc::new(Semaphore::new(HANDSHAKE_THREADS));
        let handshakes =
            arrivals.map(move |arrival| tokio::spawn(handshake(credentials.clone(), Arc::clone(&turns), arrival)));
        let secured = handshakes
            .buffer_unordered(usize::MAX)
            .filter_map(|done| std::future::ready(done.ok().flatten()));
        secured
            .map(|(name, stream)| Ok(Accepted(Box::new(stream), Some(name))))
            .boxed()
    }
}

/// Incoming connection before its handshake.
pub(crate) type Arrival = Seated<Box<dyn Io>>;

/// Incoming connection with the name of its caller. Only a simulation has callers without one.
pub(crate) struct Accepted(Box<dyn Io>, Option<Name>);

impl Connected for Accepted {
    type ConnectInfo = Option<Name>;

    fn connect_info(&self) -> Option<Name> {
        self.1
    }
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        // One record of TLS for many frames. The network of the simulation is left as it is.
        self.1.is_some()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Accepts byte streams: a [`tokio::net::TcpListener`] on a real machine, or a port of the simulation.
pub trait Accept: Send + 'static {
    /// Waits for the next connection. Returns it with the address of the peer.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Box<dyn Io>, IpAddr)>> + Send;
}

impl Accept for tokio::net::TcpListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Io>, IpAddr)> {
        let (stream, peer) = tokio::net::TcpListener::accept(self).await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream) as Box<dyn Io>, peer.ip()))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::{LazyLock, Mutex};

    use tenure_identity::{Authority, Grant, Validity};
    use tenure_lobby::Lobby;
    use tenure_types::WallTime;
    use tokio::io::AsyncReadExt;
    use tokio::time::timeout;

    use super::*;
    use crate::generated::log_client::LogClient;

    const NODE: NodeId = NodeId::new(1);

    /// Returns credentials of log node 1, which are valid from 1970 to 2170.
    pub(crate) fn credentials() -> Credentials {
        credentials_of(NodeRole::Log.node(NODE).into())
    }

    /// Returns credentials of any process, from the same authority.
    pub(crate) fn credentials_of(name: Name) -> Credentials {
        static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::generate("tests").unwrap());
        let validity = Validity {
            now: WallTime::from_unix_millis(0),
            lifetime: Duration::from_secs(200 * 365 * 24 * 3600),
        };
        AUTHORITY.credentials(name, validity).unwrap()
    }

    fn transport(dial: Arc<dyn Dial>, credentials: Credentials) -> Transport {
        Transport::new(dial, Some(credentials), Timeouts::BETWEEN_NODES)
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_keeps_its_seat_until_it_authenticates_and_is_closed_if_it_never_does() {
        let (lobby, (incoming, arrivals)) = (Lobby::<u8>::new(1), futures::channel::mpsc::unbounded());
        let accepted = tokio::spawn(
            transport(Arc::new(TcpDial), credentials())
                .secure(arrivals)
                .collect::<Vec<_>>(),
        );
        let connect = || {
            let (ours, theirs) = tokio::io::duplex(1 << 16);
            let (stream, seat) = (Box::new(theirs) as Box<dyn Io>, lobby.enter(0));
            incoming.unbounded_send(Seated { stream, seat }).unwrap();
            ours
        };
        let mut silent = connect();
        assert!(timeout(HANDSHAKE_TIMEOUT / 4, silent.read_u8()).await.is_err());
        let mut node = credentials()
            .connect(NodeRole::Log.node(NODE).into(), None, connect())
            .await
            .unwrap();
        assert!(
            timeout(HANDSHAKE_TIMEOUT / 4, silent.read_u8()).await.unwrap().is_err(),
            "evicted"
        );
        assert!(
            timeout(2 * HANDSHAKE_TIMEOUT, node.read_u8()).await.is_err(),
            "still open"
        );
        assert_eq!(lobby.taken(), 0);
        assert!(
            timeout(2 * HANDSHAKE_TIMEOUT, connect().read_u8())
                .await
                .unwrap()
                .is_err()
        );
        drop(incoming);
        assert_eq!(accepted.await.unwrap().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn all_calls_that_wait_for_an_unreachable_peer_fail_after_one_timeout() {
        struct Unreachable;
        impl Dial for Unreachable {
            fn dial(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
                Box::pin(std::future::pending())
            }
        }
        let client = LogClient::new(
            transport(Arc::new(Unreachable), credentials())
                .channel(NODE, "log:1")
                .unwrap(),
        );
        let call = async |_| {
            client
                .clone()
                .status(tenure_wire::log_v1::StatusRequest {})
                .await
                .unwrap_err()
        };
        let calls = futures::future::join_all((0..9).map(call));
        timeout(2 * Timeouts::BETWEEN_NODES.connect, calls).await.unwrap();
    }

    #[tokio::test]
    async fn a_channel_tries_the_announced_and_the_configured_address_in_turn() {
        struct Refusing(Mutex<String>);
        impl Dial for Refusing {
            fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
                address.clone_into(&mut self.0.lock().unwrap());
                Box::pin(std::future::ready(Err(io::ErrorKind::ConnectionRefused.into())))
            }
        }
        let (dial, credentials) = (Arc::new(Refusing(Mutex::default())), credentials());
        let mut client = LogClient::new(
            transport(dial.clone(), credentials.clone())
                .channel(NODE, "old:1")
                .unwrap(),
        );
        for (announcing, expected) in [(2, "old:1"), (1, "new:2"), (1, "old:1"), (1, "new:2")] {
            let mut grant = Grant::clone(&credentials.grant());
            grant
                .log_addresses
                .insert(NodeId::new(announcing), "new:2".parse().unwrap());
            credentials.replace(grant).unwrap();
            assert!(
                client
                    .status(tenure_wire::log_v1::StatusRequest::default())
                    .await
                    .is_err()
            );
            assert_eq!(*dial.0.lock().unwrap(), expected);
        }
    }
}
