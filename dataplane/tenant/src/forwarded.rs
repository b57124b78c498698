//! Protocol between a forwarding data node and a replica.
//!
//! Each client has a connection of its own. The replica answers its header with [`ACCEPTED`], or closes it, and then the node can try
//! another replica. While a node has clients at a replica, one more connection carries its heartbeats.
//!
//! ```text
//!   client's connection   Header ──▶  ◀── ACCEPTED   then the bytes of client and replica
//!   heartbeats            Header ──▶  ALIVE or STOPPING, twice a second ──▶  ◀── MOVING, before a planned change
//!                                     ASKING, with sleep or readers     ──▶  ◀── ALIVE
//! ```
//!
//! The replica's node reads the header. The replica gets it as an [`Offer`](crate::messages::Offer), and then the socket. A replica
//! on the forwarding node gets the socket of the client itself.

use std::io;
use std::time::Duration;

pub use tenure_preface::{Forwarded, ForwarderId, Header, PeerKey, Purpose};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// Answer of a replica that serves a forwarded client. No reply in RESP or TLS begins with it.
pub const ACCEPTED: u8 = 0x06;

/// Heartbeat of a node that goes on forwarding.
pub const ALIVE: u8 = b'A';

/// Heartbeat that requests [`ALIVE`] as a reply. The only way to detect that a sleeping or following replica is frozen.
pub const ASKING: u8 = b'Q';

/// Heartbeat of a node that stops or is drained. The replica sends the clients behind it away.
pub const STOPPING: u8 = b'S';

/// Notice of a replica that sends its clients away. The node leaves closing them to the replica.
pub const MOVING: u8 = b'M';

/// Interval between heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout after which a draining client is closed, even within a transaction. Sent in MOVING.
pub const MOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the header, if the connection begins with one. Waits for the first bytes. They contain all of a header, because the sender
/// writes it at once on a new connection.
pub async fn read_header(stream: &mut TcpStream) -> io::Result<Option<Header>> {
    let mut header = [0; Header::BYTES];
    let is_complete = stream.peek(&mut header).await? == header.len();
    let parsed = Header::parse(&header).filter(|_| is_complete);
    if parsed.is_some() {
        stream.read_exact(&mut header).await?;
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange them.
    #[test]
    fn the_bytes_of_the_protocol_never_change() {
        assert_eq!([ACCEPTED, ALIVE, ASKING, STOPPING, MOVING], *b"\x06AQSM");
    }
}
