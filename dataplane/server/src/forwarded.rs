//! Protocol between a forwarding data node and a replica, and the nodes that may speak it.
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
//! A replica in the same process gets the header as an [`Offer`], and then the socket of the client itself.

mod offer;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

pub(crate) use tenure_preface::{Forwarded, ForwarderId, Header, PeerKey, Purpose};
use tenure_types::NodeId;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

pub(crate) use self::offer::{Entrance, Entrances, Handed, Offer};
use crate::layout::GatewayLayout;

/// Answer of a replica that serves a forwarded client. No reply in RESP or TLS begins with it.
pub(crate) const ACCEPTED: u8 = 0x06;

/// Heartbeat of a node that goes on forwarding.
pub(crate) const ALIVE: u8 = b'A';

/// The same, with the request for [`ALIVE`] as an answer. Nothing else shows that a replica which sleeps or follows is frozen.
pub(crate) const ASKING: u8 = b'Q';

/// Heartbeat of a node that stops or is drained. The replica sends the clients behind it away.
pub(crate) const STOPPING: u8 = b'S';

/// Notice of a replica that sends its clients away. The node leaves closing them to the replica.
pub(crate) const MOVING: u8 = b'M';

/// Interval between heartbeats.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// Reads the header, if the connection begins with one. Waits for the first bytes. They contain all of a header, because the sender
/// writes it at once on a new connection.
pub(crate) async fn read_header(stream: &mut TcpStream) -> io::Result<Option<Header>> {
    let mut header = [0; Header::BYTES];
    let is_complete = stream.peek(&mut header).await? == header.len();
    let parsed = Header::parse(&header).filter(|_| is_complete);
    if parsed.is_some() {
        stream.read_exact(&mut header).await?;
    }
    Ok(parsed)
}

/// Data nodes, which may forward clients, with the key that this node shares with each. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Forwarders(Arc<RwLock<Known>>, Entrances);

#[derive(Debug, Default)]
struct Known {
    peers: BTreeMap<NodeId, PeerKey>,
    host: Option<String>,
}

impl Forwarders {
    pub(crate) fn set(&self, layout: &GatewayLayout) {
        let (peers, host) = (layout.peers.clone(), layout.host.clone());
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Known { peers, host };
    }

    /// Returns the replicas to which this node can hand its clients.
    pub(crate) fn entrances(&self) -> &Entrances {
        &self.1
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).peers.is_empty()
    }

    pub(crate) fn host(&self) -> Option<String> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).host.clone()
    }

    pub(crate) fn key_of(&self, node: NodeId) -> Option<PeerKey> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        known.peers.get(&node).copied()
    }

    /// Returns the sender of a header, if it has proven to be a data node.
    pub(crate) fn sender_of(&self, header: &Header) -> Option<NodeId> {
        header.is_signed_by(self.key_of(header.node)?).then_some(header.node)
    }

    /// Returns `host:port` as a client has it in its URL, from the address to which it connected and the name in its TLS handshake. `None`
    /// for an IPv6 address, for which MOVING has no agreed syntax.
    pub(crate) fn stable_address(&self, to: SocketAddr, server_name: Option<&str>) -> Option<Box<str>> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let host = server_name.or(known.host.as_deref());
        let host = host.map_or_else(|| to.ip().to_string(), str::to_owned);
        (!host.contains(':')).then(|| format!("{host}:{}", to.port()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange them.
    #[test]
    fn the_bytes_of_the_protocol_never_change() {
        assert_eq!([ACCEPTED, ALIVE, ASKING, STOPPING, MOVING], *b"\x06AQSM");
    }

    #[test]
    fn a_client_is_sent_to_the_name_that_it_has_used_and_never_pinned_to_one_node() {
        let cases = [
            (
                "10.0.0.1:20000",
                Some("shop.test"),
                Some("all.test"),
                Some("shop.test:20000"),
            ),
            ("10.0.0.1:20000", None, Some("all.test"), Some("all.test:20000")),
            ("10.0.0.1:20000", None, None, Some("10.0.0.1:20000")),
            ("[::1]:20000", None, Some("all.test"), Some("all.test:20000")),
            ("[::1]:20000", None, None, None),
        ];
        for (to, server_name, host, expected) in cases {
            let forwarders = Forwarders::default();
            forwarders.set(&GatewayLayout {
                host: host.map(str::to_owned),
                ..GatewayLayout::default()
            });
            let address = forwarders.stable_address(to.parse().unwrap(), server_name);
            assert_eq!(address.as_deref(), expected);
        }
    }
}
