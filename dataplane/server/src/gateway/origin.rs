//! This node as the origin of connections to replicas.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use socket2::SockRef;
use tenure_tenant::forwarded::{Forwarded, ForwarderId, Header};
use tenure_tenant::messages::{Offer, Platform};
use tenure_tenant::sockets::set_options;
use tenure_types::{Host, NodeId, StreamId};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::newcomers::Newcomers;
use crate::entrances::{Accepted, Entrances};
use crate::layout::ReplicaLayout;
use crate::local_ports::LocalPorts;
use crate::resolver::Resolver;

/// Timeout of a connection to a replica. After a power loss nobody answers, but a lost packet is repeated after a second. News of another
/// primary end the attempt at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum size of the requests that wait in the socket to a replica, in bytes. Otherwise megabytes would be copied for a stranger, whom
/// the replica hardly reads.
const UNSENT_BYTES_MAX: u32 = 64 << 10;

/// Time in which replicas have to send away the clients of a node that is drained. A tenant can keep its own from doing so.
const SEND_AWAY_TIMEOUT: Duration = Duration::from_secs(15);

/// Identity and state of this node, as replicas see them.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(super) node: NodeId,
    /// Address on which all ports of the node listen.
    pub(super) listen: IpAddr,
    id: ForwarderId,
    platform: watch::Receiver<Arc<Platform>>,
    entrances: Entrances,
    resolver: Resolver,
    pub(super) local_ports: Arc<LocalPorts>,
    pub(super) newcomers: Newcomers,
    suspects: Mutex<BTreeMap<NodeId, ReplicaLayout>>,
    is_stopping: watch::Sender<bool>,
}

impl Origin {
    pub(crate) fn new(
        node: NodeId,
        listen: IpAddr,
        id: ForwarderId,
        platform: watch::Receiver<Arc<Platform>>,
        entrances: Entrances,
        local_ports: Arc<LocalPorts>,
    ) -> Self {
        Self {
            node,
            listen,
            id,
            platform,
            entrances,
            resolver: Resolver::default(),
            local_ports,
            newcomers: Newcomers::default(),
            suspects: Mutex::default(),
            is_stopping: watch::Sender::new(false),
        }
    }

    /// Connects with the replica of a stream, and sends it a header and these bytes. The socket ends with a reset, which frees its port at once,
    /// and saves the replica the handshake of a client that has left.
    pub(super) async fn connect(
        &self,
        replica: &ReplicaLayout,
        stream: StreamId,
        forwarded: Option<Forwarded>,
        first: &[u8],
    ) -> io::Result<TcpStream> {
        // The announced address of this node may be out of date, or work only from outside.
        let own = (replica.node == self.node).then(|| Host::Ip(local(self.listen)).at(replica.address.port));
        let connecting = self.resolver.connect(own.as_ref().unwrap_or(&replica.address));
        let connected = timeout(CONNECT_TIMEOUT, connecting)
            .await
            .map_err(io::Error::from)
            .flatten();
        match connected {
            Ok(_) => self.suspects().retain(|_, suspect| suspect != replica),
            Err(_) => drop(self.suspects().entry(replica.node).or_insert_with(|| replica.clone())),
        }
        let mut socket = connected?;
        set_options(&socket)?;
        SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
        let header = self.header(replica, stream, forwarded);
        // In one piece, see `read_header`.
        socket.write_all(&[&header.encode(), first].concat()).await?;
        Ok(socket)
    }

    /// Returns one replica of each node that could not be reached at the last attempt.
    pub(super) fn suspects(&self) -> MutexGuard<'_, BTreeMap<NodeId, ReplicaLayout>> {
        self.suspects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the host of all URLs, if one is configured.
    pub(super) fn host(&self) -> Option<String> {
        self.platform.borrow().host.clone()
    }

    /// Whether the replica runs on this node, and takes the sockets of clients.
    pub(super) fn hosts(&self, replica: &ReplicaLayout, stream: StreamId) -> bool {
        replica.node == self.node && self.entrances.has(stream)
    }

    /// Offers a client to a replica on this node. Returns `None` if it is not accepted.
    pub(super) async fn offer(
        &self,
        replica: &ReplicaLayout,
        stream: StreamId,
        forwarded: Forwarded,
    ) -> Option<Accepted> {
        let header = self.header(replica, stream, Some(forwarded));
        let offer = Offer {
            stream,
            header: Some(header),
            sender: self.platform.borrow().sender_of(&header),
            addresses: forwarded,
        };
        self.entrances.offer(offer).await
    }

    fn header(&self, replica: &ReplicaLayout, stream: StreamId, forwarded: Option<Forwarded>) -> Header {
        let header = Header {
            forwarded,
            stream,
            forwarder: self.id,
            node: self.node,
            proof: [0; 32],
        };
        let key = self.platform.borrow().peers.get(&replica.node).copied();
        key.map_or(header, |key| header.signed(key))
    }

    /// Sets whether the node stops forwarding. Replicas then send its clients away.
    pub(super) fn set_stopping(&self, is_stopping: bool) {
        let set = |known: &mut bool| std::mem::replace(known, is_stopping) != is_stopping;
        self.is_stopping.send_if_modified(set);
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.is_stopping.borrow()
    }

    /// Resolves when the node has been stopping for so long that its clients should be gone.
    pub(super) async fn overdue(&self) {
        let mut is_stopping = self.is_stopping.subscribe();
        while is_stopping.wait_for(|is| *is).await.is_ok()
            && timeout(SEND_AWAY_TIMEOUT, is_stopping.changed()).await.is_ok()
        {}
    }

    /// Waits for this time, or until the node stops or resumes forwarding.
    pub(super) async fn pause(&self, time: Duration) {
        let _ = timeout(time, self.is_stopping.subscribe().changed()).await;
    }
}

/// Returns the address at which this machine reaches a port that listens on `listen`.
fn local(listen: IpAddr) -> IpAddr {
    match listen {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        IpAddr::V4(_) | IpAddr::V6(_) => listen,
    }
}
