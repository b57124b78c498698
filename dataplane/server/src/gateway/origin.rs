//! This node as the origin of connections to replicas.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tenure_types::StreamId;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::forwarded::{Forwarded, ForwarderId, Header};
use crate::listener::set_options;

/// Timeout of a connection to a replica. After a power loss nobody answers, but a lost packet is repeated after a second. News of another
/// primary end the attempt at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Identity and state of this node, as replicas see them.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) host: IpAddr,
    id: ForwarderId,
    is_stopping: watch::Sender<bool>,
}

impl Origin {
    pub(super) fn new(host: IpAddr, id: ForwarderId) -> Self {
        let is_stopping = watch::Sender::new(false);
        Self { host, id, is_stopping }
    }

    /// Connects with the replica of a stream, and sends it a header and these bytes.
    pub(super) async fn connect(
        &self,
        replica: SocketAddr,
        stream: StreamId,
        forwarded: Option<Forwarded>,
        first: &[u8],
    ) -> io::Result<TcpStream> {
        let mut socket = timeout(CONNECT_TIMEOUT, connect(replica, self.host)).await??;
        set_options(&socket)?;
        let header = Header {
            forwarded,
            stream,
            forwarder: self.id,
        };
        // In one piece, see `read_header`.
        socket.write_all(&[&header.encode(), first].concat()).await?;
        Ok(socket)
    }

    /// Sets whether the node stops forwarding. Replicas then send its clients away.
    pub(super) fn set_stopping(&self, is_stopping: bool) {
        let set = |known: &mut bool| std::mem::replace(known, is_stopping) != is_stopping;
        self.is_stopping.send_if_modified(set);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.is_stopping.borrow()
    }

    /// Waits for this time, or until the node stops or resumes forwarding.
    pub(super) async fn pause(&self, time: Duration) {
        let _ = timeout(time, self.is_stopping.subscribe().changed()).await;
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
