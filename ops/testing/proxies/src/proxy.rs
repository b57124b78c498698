//! TCP proxy on loopback that simulates faults of the network or of a peer.
//! A connection that lost data is reset before any later data passes, so the receiver never sees a gap. Each direction
//! has its own rule, which applies to existing and new connections and can change at any time. The proxy does not
//! interpret the data, so it also works with TLS.
//!
//! A test sets a rule, acts, waits [`until`](Proxy::until) the proxy has seen the effect, and removes the rule.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Size of a chunk. Small, so that a new rule soon takes effect, even within a large message.
const CHUNK_BYTES: usize = 16 << 10;
/// Timeout of [`Proxy::until`].
const SEEN_WITHIN: Duration = Duration::from_secs(30);

/// Direction of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the server: requests.
    ToServer,
    /// From the server to the client: responses.
    ToClient,
}

/// Rule for the data of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Flow {
    /// The data passes.
    #[default]
    Pass,
    /// The data is held, and passes in order when the rule changes, as in a partition that heals. Writes of the sender
    /// block when the buffers are full. The end of the stream is held too.
    Hold,
    /// The data is lost. The connection stays open until the rule changes or [`Proxy::cut`] is called; then it is
    /// reset.
    Swallow,
    /// The next data is lost and the connection is reset at once, as when a request or a response is lost.
    SwallowThenCut,
}

/// Counters since the start of the proxy. Bytes are counted by direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Seen {
    /// Number of open connections.
    pub open: u64,
    /// Total number of accepted connections.
    pub accepted: u64,
    /// Total number of refused connections.
    pub refused: u64,
    passed: [u64; 2],
    held: [u64; 2],
    lost: [u64; 2],
}

impl Seen {
    /// Number of bytes that passed.
    pub fn passed_bytes(&self, direction: Direction) -> u64 {
        self.passed[direction.index()]
    }

    /// Number of bytes that are held by the proxy now. More may be in the buffers of the system.
    pub fn held_bytes(&self, direction: Direction) -> u64 {
        self.held[direction.index()]
    }

    /// Number of lost bytes.
    pub fn lost_bytes(&self, direction: Direction) -> u64 {
        self.lost[direction.index()]
    }
}

/// Proxy for one address. When it is dropped, it stops listening and resets all connections.
pub struct Proxy {
    address: SocketAddr,
    rules: Arc<watch::Sender<Rules>>,
    connections: Arc<Connections>,
    seen: Arc<watch::Sender<Seen>>,
    accepting: JoinHandle<()>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Rules {
    flows: [Flow; 2],
    refusing: bool,
}

/// Open connections. Each holds a receiver, so the sender notices when all of them have ended.
struct Connections(Mutex<watch::Sender<bool>>);

impl Proxy {
    /// Starts a proxy for `target` on a port of 127.0.0.1. The target doesn't have to be running yet. Must be called
    /// within a tokio runtime.
    pub async fn start(target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.context("could not listen for a proxy")?;
        let address = listener.local_addr()?;
        let rules = Arc::new(watch::Sender::new(Rules::default()));
        let connections = Arc::new(Connections(Mutex::new(watch::Sender::new(false))));
        let seen = Arc::new(watch::Sender::new(Seen::default()));
        let listener = Acceptor {
            listener,
            target,
            rules: rules.subscribe(),
            connections: Arc::clone(&connections),
            seen: Arc::clone(&seen),
        };
        let accepting = tokio::spawn(listener.accept_all());
        Ok(Self {
            address,
            rules,
            connections,
            seen,
            accepting,
        })
    }

    /// Address to use instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the rule of one direction.
    pub fn set(&self, direction: Direction, flow: Flow) {
        self.rules.send_modify(|rules| rules.flows[direction.index()] = flow);
    }

    /// Sets the rule of both directions.
    pub fn set_both(&self, flow: Flow) {
        self.rules.send_modify(|rules| rules.flows = [flow; 2]);
    }

    /// Resets new connections from now on. Open connections are not affected.
    pub fn refuse(&self) {
        self.rules.send_modify(|rules| rules.refusing = true);
    }

    /// Accepts new connections again.
    pub fn admit(&self) {
        self.rules.send_modify(|rules| rules.refusing = false);
    }

    /// Removes all rules and accepts new connections.
    pub fn heal(&self) {
        self.rules.send_replace(Rules::default());
    }

    /// Resets all connections and waits until they have ended. New ones may have been opened by then.
    pub async fn cut(&self) {
        let connections = std::mem::replace(&mut *self.connections.lock(), watch::Sender::new(false));
        connections.send_replace(true);
        connections.closed().await;
    }

    /// Current counters.
    pub fn seen(&self) -> Seen {
        *self.seen.borrow()
    }

    /// Waits until the counters meet a condition. Fails after 30 seconds.
    pub async fn until(&self, enough: impl Fn(&Seen) -> bool) -> Result<Seen> {
        let mut seen = self.seen.subscribe();
        let waited = timeout(SEEN_WITHIN, seen.wait_for(|seen| enough(seen))).await;
        let seen = waited.with_context(|| format!("the proxy has seen only {:?}", self.seen()))?;
        Ok(*seen.context("the proxy has ended")?)
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy")
            .field("address", &self.address)
            .field("rules", &*self.rules.borrow())
            .field("seen", &self.seen())
            .finish()
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // This task has the last senders that the connections depend on, so they are reset too.
        self.accepting.abort();
    }
}

impl Direction {
    const fn index(self) -> usize {
        match self {
            Self::ToServer => 0,
            Self::ToClient => 1,
        }
    }
}

impl Connections {
    fn lock(&self) -> MutexGuard<'_, watch::Sender<bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Listener that accepts connections.
struct Acceptor {
    listener: TcpListener,
    target: SocketAddr,
    rules: watch::Receiver<Rules>,
    connections: Arc<Connections>,
    seen: Arc<watch::Sender<Seen>>,
}

impl Acceptor {
    async fn accept_all(self) {
        loop {
            let client = match self.listener.accept().await {
                Ok((client, _)) => client,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                // The process has too many open files. The test will fail at its next connection.
                Err(_) => return,
            };
            if self.rules.borrow().refusing {
                reset(&client);
                self.seen.send_modify(|seen| seen.refused += 1);
                continue;
            }
            self.seen.send_modify(|seen| {
                seen.accepted += 1;
                seen.open += 1;
            });
            let link = Connection {
                rules: self.rules.clone(),
                seen: Arc::clone(&self.seen),
            };
            let cut = self.connections.lock().subscribe();
            tokio::spawn(link.run(client, self.target, cut));
        }
    }
}

/// Connection between a client and the target.
struct Connection {
    rules: watch::Receiver<Rules>,
    seen: Arc<watch::Sender<Seen>>,
}

/// Reason to reset a connection: a peer has disappeared, data was lost, or the proxy was dropped.
struct Broken;

impl From<io::Error> for Broken {
    fn from(_: io::Error) -> Self {
        Self
    }
}

impl From<watch::error::RecvError> for Broken {
    fn from(_: watch::error::RecvError) -> Self {
        Self
    }
}

impl Connection {
    async fn run(self, mut client: TcpStream, target: SocketAddr, mut cut: watch::Receiver<bool>) {
        let mut server = None;
        let ended = tokio::select! {
            ended = self.carry(&mut client, &mut server, target) => ended,
            _ = cut.wait_for(|cut| *cut) => Err(Broken),
        };
        if ended.is_err() {
            reset(&client);
            server.iter().for_each(reset);
        }
        drop((client, server));
        self.seen.send_modify(|seen| seen.open -= 1);
        // Drop this last: `cut` waits for it, and expects that the sockets are closed.
        drop(cut);
    }

    /// Copies data in both directions until they end. Stores the second socket in `server`, so that the caller can
    /// reset it.
    async fn carry(
        &self,
        client: &mut TcpStream,
        server: &mut Option<TcpStream>,
        target: SocketAddr,
    ) -> Result<(), Broken> {
        let server = server.insert(TcpStream::connect(target).await?);
        // Forward data without delay.
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        tokio::try_join!(
            self.pump(Direction::ToServer, from_client, to_server),
            self.pump(Direction::ToClient, from_server, to_client),
        )?;
        Ok(())
    }

    /// Copies the data of one direction until it ends.
    async fn pump(&self, direction: Direction, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> Result<(), Broken> {
        let mut rules = self.rules.clone();
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut has_lost_data = false;
        loop {
            let length = tokio::select! {
                read = from.read(&mut chunk) => read?,
                // Nothing may pass after lost data, so the connection ends as soon as the rule changes.
                changed = rules.wait_for(|rules| rules.flow(direction) != Flow::Swallow), if has_lost_data => {
                    changed?;
                    return Err(Broken);
                }
            };
            let bytes = u64::try_from(length).unwrap_or(u64::MAX);
            match self.wait_while_held(direction, &mut rules, bytes).await? {
                Flow::Pass | Flow::Hold if has_lost_data => return Err(Broken),
                Flow::Pass | Flow::Hold if length == 0 => return Ok(to.shutdown().await?),
                Flow::Pass | Flow::Hold => {
                    to.write_all(&chunk[..length]).await?;
                    self.count(direction, |seen| &mut seen.passed, bytes);
                }
                Flow::Swallow => {
                    has_lost_data = true;
                    self.count(direction, |seen| &mut seen.lost, bytes);
                    if length == 0 {
                        rules.wait_for(|rules| rules.flow(direction) != Flow::Swallow).await?;
                        return Err(Broken);
                    }
                }
                Flow::SwallowThenCut => {
                    self.count(direction, |seen| &mut seen.lost, bytes);
                    return Err(Broken);
                }
            }
        }
    }

    /// Waits while the rule is to hold data, and returns the next rule.
    async fn wait_while_held(
        &self,
        direction: Direction,
        rules: &mut watch::Receiver<Rules>,
        bytes: u64,
    ) -> Result<Flow, Broken> {
        let flow = rules.borrow_and_update().flow(direction);
        if flow != Flow::Hold {
            return Ok(flow);
        }
        let _held = Held::new(&self.seen, direction, bytes);
        let released = rules.wait_for(|rules| rules.flow(direction) != Flow::Hold).await?;
        Ok(released.flow(direction))
    }

    fn count(&self, direction: Direction, which: impl Fn(&mut Seen) -> &mut [u64; 2], bytes: u64) {
        self.seen.send_modify(|seen| which(seen)[direction.index()] += bytes);
    }
}

impl Rules {
    fn flow(&self, direction: Direction) -> Flow {
        self.flows[direction.index()]
    }
}

/// Counts bytes as held until it is dropped.
struct Held<'a> {
    seen: &'a watch::Sender<Seen>,
    direction: Direction,
    bytes: u64,
}

impl<'a> Held<'a> {
    fn new(seen: &'a watch::Sender<Seen>, direction: Direction, bytes: u64) -> Self {
        seen.send_modify(|seen| seen.held[direction.index()] += bytes);
        Self { seen, direction, bytes }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        self.seen
            .send_modify(|seen| seen.held[self.direction.index()] -= self.bytes);
    }
}

/// Makes a socket end with a reset and discard unsent data, as after the kill of a process.
fn reset(socket: &TcpStream) {
    // This fails only if the socket is closed already.
    let _ = socket.set_zero_linger();
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncRead;

    use super::*;

    /// Starts a server that sends back everything it receives.
    async fn echo() -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = socket.split();
                    tokio::io::copy(&mut from, &mut to).await
                });
            }
        });
        address
    }

    /// Starts a proxy for an echo server, and opens a connection through it that has transferred data.
    async fn connected() -> (Proxy, TcpStream) {
        let proxy = Proxy::start(echo().await).await.unwrap();
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        client.write_all(b"hello").await.unwrap();
        assert_eq!(read(&mut client, 5).await, b"hello");
        (proxy, client)
    }

    async fn read(from: &mut (impl AsyncRead + Unpin), length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let reading = timeout(SEEN_WITHIN, from.read_exact(&mut bytes));
        reading.await.unwrap().unwrap();
        bytes
    }

    /// Reads until the connection ends. Returns the data, and whether the connection was reset.
    async fn read_to_end(from: &mut (impl AsyncRead + Unpin)) -> (Vec<u8>, bool) {
        let mut bytes = Vec::new();
        let ended = timeout(SEEN_WITHIN, from.read_to_end(&mut bytes)).await.unwrap();
        (bytes, ended.is_err())
    }

    #[tokio::test]
    async fn data_passes_completely_and_both_sides_are_closed() {
        let (proxy, mut client) = connected().await;
        let sent: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_be_bytes).collect();
        let (mut from, mut to) = client.split();
        let send = async {
            to.write_all(&sent).await.unwrap();
            to.shutdown().await.unwrap();
        };
        let ((), (received, was_reset)) = tokio::join!(send, read_to_end(&mut from));
        assert!(received == sent, "{} bytes of {}", received.len(), sent.len());
        assert!(!was_reset);
        proxy.until(|seen| seen.open == 0).await.unwrap();
    }

    #[tokio::test]
    async fn held_data_arrives_in_order_after_its_release() {
        for direction in [Direction::ToServer, Direction::ToClient] {
            let (proxy, mut client) = connected().await;
            let passed = proxy.seen().passed_bytes(direction);
            proxy.set(direction, Flow::Hold);
            client.write_all(b"one").await.unwrap();
            proxy.until(|seen| seen.held_bytes(direction) == 3).await.unwrap();
            client.write_all(b"two").await.unwrap();
            assert_eq!(proxy.seen().passed_bytes(direction), passed);
            proxy.set(direction, Flow::Pass);
            assert_eq!(read(&mut client, 6).await, b"onetwo");
            assert_eq!(proxy.seen().held_bytes(direction), 0);
        }
    }

    #[tokio::test]
    async fn the_end_of_a_stream_is_held_too() {
        let (proxy, mut client) = connected().await;
        proxy.set(Direction::ToServer, Flow::Hold);
        client.write_all(b"last").await.unwrap();
        client.shutdown().await.unwrap();
        proxy
            .until(|seen| seen.held_bytes(Direction::ToServer) == 4)
            .await
            .unwrap();
        proxy.set(Direction::ToServer, Flow::Pass);
        assert_eq!(read_to_end(&mut client).await, (b"last".to_vec(), false));
    }

    #[tokio::test]
    async fn one_direction_passes_while_the_other_is_held() {
        let (proxy, mut client) = connected().await;
        proxy.set(Direction::ToClient, Flow::Hold);
        client.write_all(b"call").await.unwrap();
        // The echo server has received the request, because its response has arrived.
        let seen = proxy
            .until(|seen| seen.held_bytes(Direction::ToClient) == 4)
            .await
            .unwrap();
        assert_eq!(seen.passed_bytes(Direction::ToServer), 9);
        assert_eq!(seen.passed_bytes(Direction::ToClient), 5);
    }

    #[tokio::test]
    async fn a_lost_response_resets_the_connection_after_the_request_arrived() {
        let (proxy, mut client) = connected().await;
        proxy.set(Direction::ToClient, Flow::SwallowThenCut);
        client.write_all(b"call").await.unwrap();
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
        let seen = proxy.until(|seen| seen.open == 0).await.unwrap();
        assert_eq!(seen.passed_bytes(Direction::ToServer), 9);
        assert_eq!(seen.lost_bytes(Direction::ToClient), 4);
    }

    #[tokio::test]
    async fn a_lost_request_resets_the_connection_and_never_arrives() {
        let (proxy, mut client) = connected().await;
        proxy.set(Direction::ToServer, Flow::SwallowThenCut);
        client.write_all(b"call").await.unwrap();
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
        let seen = proxy.until(|seen| seen.open == 0).await.unwrap();
        assert_eq!(seen.passed_bytes(Direction::ToServer), 5);
        assert_eq!(seen.lost_bytes(Direction::ToServer), 4);
    }

    #[tokio::test]
    async fn a_connection_that_loses_data_stays_open_until_it_is_cut() {
        let (proxy, mut client) = connected().await;
        proxy.set(Direction::ToServer, Flow::Swallow);
        for lost in [4, 8] {
            client.write_all(b"call").await.unwrap();
            let seen = proxy.until(|seen| seen.lost_bytes(Direction::ToServer) == lost).await;
            assert_eq!(seen.unwrap().open, 1);
        }
        proxy.cut().await;
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
        assert_eq!(proxy.seen().passed_bytes(Direction::ToServer), 5);
    }

    #[tokio::test]
    async fn no_data_passes_after_lost_data() {
        for next in [Flow::Pass, Flow::Hold, Flow::SwallowThenCut] {
            let (proxy, mut client) = connected().await;
            proxy.set(Direction::ToServer, Flow::Swallow);
            client.write_all(b"lost").await.unwrap();
            proxy
                .until(|seen| seen.lost_bytes(Direction::ToServer) == 4)
                .await
                .unwrap();
            proxy.set(Direction::ToServer, next);
            // The connection may have been reset already.
            let _ = client.write_all(b"late").await;
            assert_eq!(read_to_end(&mut client).await, (vec![], true), "{next:?}");
            assert_eq!(proxy.seen().passed_bytes(Direction::ToServer), 5, "{next:?}");
        }
    }

    #[tokio::test]
    async fn a_cut_resets_both_ends_and_later_connections_pass() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let proxy = Proxy::start(listener.local_addr().unwrap()).await.unwrap();
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.write_all(b"once").await.unwrap();
        assert_eq!(read(&mut server, 4).await, b"once");
        proxy.cut().await;
        assert_eq!(proxy.seen().open, 0);
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
        assert_eq!(read_to_end(&mut server).await, (vec![], true));

        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.write_all(b"again").await.unwrap();
        assert_eq!(read(&mut server, 5).await, b"again");
    }

    #[tokio::test]
    async fn a_cut_resets_connections_with_held_data() {
        let (proxy, mut client) = connected().await;
        proxy.set_both(Flow::Hold);
        client.write_all(b"held").await.unwrap();
        proxy
            .until(|seen| seen.held_bytes(Direction::ToServer) == 4)
            .await
            .unwrap();
        proxy.cut().await;
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
        assert_eq!(proxy.seen().held_bytes(Direction::ToServer), 0);
    }

    #[tokio::test]
    async fn refusing_resets_only_new_connections() {
        let (proxy, mut client) = connected().await;
        proxy.refuse();
        let mut late = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(read_to_end(&mut late).await, (vec![], true));
        client.write_all(b"still").await.unwrap();
        assert_eq!(read(&mut client, 5).await, b"still");

        proxy.admit();
        let mut admitted = TcpStream::connect(proxy.address()).await.unwrap();
        admitted.write_all(b"in").await.unwrap();
        assert_eq!(read(&mut admitted, 2).await, b"in");
        assert_eq!(proxy.seen().refused, 1);
    }

    #[tokio::test]
    async fn a_connection_is_reset_if_the_target_does_not_listen() {
        let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let target = closed.local_addr().unwrap();
        drop(closed);
        let proxy = Proxy::start(target).await.unwrap();
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
    }

    #[tokio::test]
    async fn a_reset_by_one_side_resets_the_other() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let proxy = Proxy::start(listener.local_addr().unwrap()).await.unwrap();
        let mut client = TcpStream::connect(proxy.address()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        reset(&server);
        drop(server);
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
    }

    #[tokio::test]
    async fn dropping_a_proxy_resets_its_connections() {
        let (proxy, mut client) = connected().await;
        drop(proxy);
        assert_eq!(read_to_end(&mut client).await, (vec![], true));
    }
}
