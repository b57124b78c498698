//! Options and timeouts of the sockets of clients, at the ports of replicas and at those of the node.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tracing::{debug, warn};

use tenure_preface::Forwarded;

/// Queue of the kernel for new connections. After a failover many clients connect at once.
pub const BACKLOG: u16 = 4096;

/// Timeout of a TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of the header with the client's address on a port without TLS, after which the connection counts as that of a
/// client. A data node sends the header at once, so this is the time to repeat a lost packet.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause after an error that the next `accept` would return as well, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Time after which a silent client is probed, and interval between probes.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(300))
    .with_interval(Duration::from_secs(100));

/// Sets the options of a socket that was accepted. Returns it with its addresses.
pub fn prepared(accepted: io::Result<(TcpStream, SocketAddr)>) -> io::Result<(TcpStream, Forwarded)> {
    let (stream, client) = accepted?;
    // Has no peer if it was reset while it waited in the kernel's queue.
    let connected = stream.peer_addr().and_then(|_| set_options(&stream));
    let to = connected
        .and_then(|()| stream.local_addr())
        .map_err(|_| ErrorKind::ConnectionAborted)?;
    let (client, to) = (canonical(client), canonical(to));
    Ok((stream, Forwarded::new(client, to)))
}

/// Returns an address as its peer knows it. A socket that listens on `::` has IPv4 addresses in the form of IPv6.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Sets the options of a client's socket.
pub fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

/// Logs an error of `accept`, and waits if the next call would return it as well.
pub async fn pause_after(error: &io::Error) {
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
