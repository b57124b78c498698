//! Connection of one client: finds its cluster, reaches the primary, and forwards until one of them ends.
//! Guarantees that a client waits for a primary for a limited time, and that a connection ends soon after the primary has changed.
//! Only one of the clients that wait for a primary tries to reach it again. A client with TLS never notices a replica that isn't the
//! primary: it is forwarded to another one before it gets an answer.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tenure_preface::Hello;
use tenure_types::NodeId;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::counters::{Counters, Refusal};
use super::destinations::Destination;
use super::pipes::Pipes;
use crate::budget::Share;
use crate::forwarded::Forwarded;
use crate::listener::set_options;

/// Maximum time that a client waits for the first answer of a primary. A failover takes a few seconds.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of a connection to a replica. After a power loss nobody answers, but a lost packet is repeated after a second. News of another
/// primary end the attempt at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause before another attempt, unless the log names another primary.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Time that a connection gets for outstanding replies when it has to end. The old primary may be dead without having closed it.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// Number of file descriptors of a forwarded connection.
const FILES: usize = 2;

/// Client whose cluster is known.
#[derive(Debug)]
pub(super) struct Arrived {
    pub(super) socket: TcpStream,
    pub(super) addresses: Forwarded,
    pub(super) hello: Hello,
    pub(super) destination: Arc<Destination>,
}

/// Client that is connected with its primary.
#[derive(Debug)]
pub(super) struct Connected {
    pipes: Pipes<TcpStream>,
    node: NodeId,
    destination: Arc<Destination>,
    _files: Share,
}

impl Arrived {
    /// Connects the client with the primary. Waits while there is none or it can't be reached.
    pub(super) async fn connect(self, host: IpAddr) -> Result<Connected, Refusal> {
        let files = self.destination.connections.take(FILES).ok_or(Refusal::Limit)?;
        let reached = tokio::select! {
            reached = timeout(PRIMARY_TIMEOUT, self.reach(host)) => reached.ok().flatten(),
            () = self.left() => None,
        };
        let (node, primary) = reached.ok_or(Refusal::NoPrimary)?;
        Ok(Connected {
            pipes: Pipes::new(self.socket, primary),
            node,
            destination: self.destination,
            _files: files,
        })
    }

    /// Resolves when the client has given up. Otherwise the primary would have to do handshakes for nobody, just when it is new.
    async fn left(&self) {
        // A client without TLS may have sent all its requests, and still wait for replies.
        if !self.hello.is_tls || matches!(self.socket.peek(&mut [0]).await, Ok(1..)) {
            std::future::pending().await
        }
    }

    /// Returns the connection to the primary. `None`: the stable address was removed.
    async fn reach(&self, host: IpAddr) -> Option<(NodeId, TcpStream)> {
        let mut location = self.destination.location();
        let (mut may_guess, mut turn) = (false, None);
        loop {
            let known = location.borrow_and_update().clone();
            if !known.exists() {
                return None;
            }
            let attempt = async {
                for replica in known.candidates(may_guess) {
                    if let Ok(primary) = self.open(replica.address, host).await {
                        if turn.is_some() {
                            self.destination.reached.notify_waiters();
                        }
                        return Some((replica.node, primary));
                    }
                }
                // Another client has its turn, unless this is the only one.
                turn = None;
                self.destination.doubt();
                tokio::select! {
                    biased;
                    () = self.destination.reached.notified() => {}
                    mine = self.destination.retrying.lock() => {
                        turn = Some(mine);
                        sleep(RETRY_AFTER).await;
                    }
                }
                None
            };
            tokio::select! {
                reached = attempt => match reached {
                    Some(reached) => return Some(reached),
                    None => may_guess = true,
                },
                // The destination is in use, so its sender exists.
                _ = location.changed() => {}
            }
        }
    }

    /// Connects with a replica, and sends it the first bytes of the client. Fails if the replica isn't the primary.
    async fn open(&self, address: SocketAddr, host: IpAddr) -> io::Result<TcpStream> {
        let mut replica = timeout(CONNECT_TIMEOUT, connect(address, host)).await??;
        set_options(&replica)?;
        // In one piece, see `Forwarded::read`.
        let first = [&self.addresses.header(self.destination.stream)[..], &self.hello.bytes].concat();
        replica.write_all(&first).await?;
        // A ClientHello has no effect, so it can be repeated elsewhere. Other first bytes may be a write.
        if self.hello.is_tls {
            // If the client ends meanwhile, the replica gets a reset, and saves the work of a handshake.
            SockRef::from(&replica).set_linger(Some(Duration::ZERO))?;
            if replica.peek(&mut [0]).await? == 0 {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            SockRef::from(&replica).set_linger(None)?;
        }
        Ok(replica)
    }
}

/// Connects from the address by which other nodes know this one.
async fn connect(address: SocketAddr, host: IpAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    // An IPv4 address can't be reached from an IPv6 address, or the reverse.
    if stream.local_addr()?.ip() == host || address.is_ipv4() != host.is_ipv4() {
        return Ok(stream);
    }
    // The machine has several addresses. Binding always would limit the node to one connection for each of its ports.
    let socket = match host {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(host, 0))?;
    socket.connect(address).await
}

impl Connected {
    /// Forwards until the client or the primary ends the connection, or until the log names another primary.
    pub(super) async fn forward(mut self, counters: Arc<Counters>) {
        let _counted = counters.connect();
        let mut location = self.destination.location();
        let node = self.node;
        tokio::select! {
            () = self.pipes.forward_taken(&counters) => return,
            _ = location.wait_for(|location| !location.may_be_on(node)) => {}
        }
        self.pipes.finish(&counters, GRACE).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_node_with_an_ipv6_address_reaches_one_with_an_ipv4_address() {
        let replica = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = connect(replica.local_addr().unwrap(), "2001:db8::1".parse().unwrap()).await;
        assert!(connected.is_ok(), "{connected:?}");
    }
}
