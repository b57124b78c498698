//! Stable addresses of clusters: every data node accepts the clients of all clusters, and forwards them to the primary, or those of
//! a reader URL to a replica.
//! Guarantees that TLS stays end to end, that an idle connection holds no buffers, and that a client can always connect again after a
//! failover, a lost node or a replaced replica. Leaves to the replica to close the connections when it is no longer the primary, and
//! when this node stops or is drained.
//!
//! ```text
//!   client ──▶ port ──▶ Hello ──▶ Destination ──▶ Arrived ──▶ Connected: Route ──▶ the primary, here or at its port
//!                       server name   ▲ primary     waits for the primary
//!                                     └── Watcher ◀── Log
//! ```

mod client;
mod counters;
mod destinations;
mod heartbeat;
pub(crate) mod hello;
mod lanes;
mod newcomers;
mod origin;
mod pipes;
mod rotation;
mod route;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ipnet::IpNet;
use tenure_lobby::{Closer, Lobby, Seat};
use tenure_tenant::forwarded::{Forwarded, MOVE_TIMEOUT, Purpose};
use tenure_tenant::observe::Watchers;
use tenure_tenant::sockets::{BACKLOG, canonical, pause_after, set_options};
use tenure_types::{GroupId, StreamId, TenantId};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

pub(crate) use self::client::ATTEMPTS_MAX;
pub(crate) use self::counters::{Counters, Refusal};

use self::client::{Arrived, GRACE};
use self::destinations::Destinations;
use self::lanes::Lanes;
pub(crate) use self::origin::Origin;
use crate::layout::{GatewayLayout, ReplicaLayout};
use crate::sockets::Sockets;
use crate::task::Task;

/// Timeout of the first bytes of a client.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks whether all connections have ended.
const STOP_INTERVAL: Duration = Duration::from_millis(5);

/// Ports of all stable addresses on this node.
#[derive(Debug)]
pub(crate) struct Gateway {
    runtime: Handle,
    forwarding: Arc<Forwarding>,
    /// Ports by number. `None`: the port could not be opened.
    ports: Mutex<BTreeMap<u16, Option<Task>>>,
    /// Whether it knows the stable addresses, and is neither drained nor stopping.
    is_open: AtomicBool,
}

/// State that all ports share.
#[derive(Debug)]
struct Forwarding {
    origin: Arc<Origin>,
    /// Held by each client that isn't connected with a primary yet.
    arriving: Arc<()>,
    destinations: Destinations,
    sockets: Arc<Sockets>,
    /// Seats clients until a primary has taken them. That replica seats them again, until their login.
    lobby: Lobby,
    closer: Closer,
    /// Networks whose PROXY headers are believed.
    load_balancers: watch::Sender<Vec<IpNet>>,
    counters: Arc<Counters>,
    lanes: Arc<Lanes>,
}

/// Ports that can't be opened. Usually all have the same cause.
#[derive(Debug, thiserror::Error)]
#[error("could not open {count} of the ports for clients of all clusters, such as {first}")]
pub(crate) struct ClosedPorts {
    count: usize,
    first: SocketAddr,
    source: io::Error,
}

impl Gateway {
    /// Starts without any port. Connections run on this runtime. `is_cut_off`: whether the node reaches neither log nor control plane.
    pub(crate) fn new(
        runtime: Handle,
        origin: Origin,
        watchers: &Arc<Watchers>,
        (sockets, lobby): (&Arc<Sockets>, &Lobby),
        is_cut_off: watch::Receiver<bool>,
    ) -> Self {
        let forwarding = Forwarding {
            origin: Arc::new(origin),
            arriving: Arc::default(),
            destinations: Destinations::new(watchers, is_cut_off),
            sockets: Arc::clone(sockets),
            lobby: lobby.clone(),
            closer: Closer::new(lobby.capacity()),
            load_balancers: watch::Sender::default(),
            counters: Arc::default(),
            lanes: Arc::default(),
        };
        Self {
            runtime,
            forwarding: Arc::new(forwarding),
            ports: Mutex::default(),
            is_open: AtomicBool::new(false),
        }
    }

    fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Whether it should get clients: it is open, and none has shown that its routes are old.
    pub(crate) fn wants_clients(&self) -> bool {
        self.is_open() && !self.forwarding.destinations.are_outdated()
    }

    /// Whether it is closed, and still has clients.
    pub(crate) fn is_draining(&self) -> bool {
        !self.is_open() && (self.counters().connections() > 0 || self.has_arriving())
    }

    fn has_arriving(&self) -> bool {
        Arc::strong_count(&self.forwarding.arriving) > 1
    }

    /// Notes the start or the end of a session with the control plane, from which routes come.
    pub(crate) fn set_in_session(&self, is_in_session: bool) {
        self.forwarding.destinations.set_in_session(is_in_session);
    }

    /// Returns the stream to which the port of a cluster leads.
    pub(crate) fn stream_at(&self, port: u16) -> Option<StreamId> {
        self.forwarding.destinations.stream_at(port)
    }

    /// Returns the stream to which the name of a cluster leads.
    pub(crate) fn stream_named(&self, server_name: &str) -> Option<StreamId> {
        self.forwarding.destinations.stream_named(server_name)
    }

    /// Ends a forwarded connection of a tenant that may be a stranger's, for a client from `source`. Resolves to whether it did.
    pub(crate) fn make_room(&self, tenant: TenantId, source: IpAddr) -> impl Future<Output = bool> + use<> {
        let origin = Arc::clone(&self.forwarding.origin);
        async move { origin.newcomers.make_room(tenant, source.into()).await }
    }

    /// Returns the host of the URLs, with one of their ports.
    pub(crate) fn sample_url(&self) -> Option<(String, u16)> {
        self.forwarding
            .origin
            .host()
            .zip(self.forwarding.destinations.sample_port())
    }

    /// Returns one replica of each other node to which clients are forwarded. Prefers one that they have not reached.
    pub(crate) fn sample_replicas(&self) -> impl Iterator<Item = ReplicaLayout> {
        let Forwarding {
            origin, destinations, ..
        } = &*self.forwarding;
        let (mut samples, mut suspects) = (destinations.sample_replicas(), origin.suspects());
        suspects.retain(|_, suspect| destinations.leads_to(suspect));
        samples.extend(suspects.clone());
        samples
            .into_values()
            .filter(|replica| self.is_open() && replica.node != origin.node)
    }

    /// Connects with the port of a replica as for a client. Names a stream that no replica has, so none takes it for a client.
    pub(crate) async fn knock(&self, replica: &ReplicaLayout) -> io::Result<()> {
        let (origin, stream) = (&self.forwarding.origin, StreamId::probe(GroupId::new(0)));
        let here = SocketAddr::new(origin.listen, 0);
        origin
            .connect(replica, stream, Some(Forwarded::new(here, here)), &[])
            .await
            .map(drop)
    }

    pub(crate) fn set_load_balancers(&self, networks: Vec<IpNet>) {
        self.forwarding.load_balancers.send_replace(networks);
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.forwarding.counters
    }

    /// Returns a future that learns from the log where the primaries are. It must run as long as the gateway, and never returns.
    pub(crate) fn observe(&self) -> impl Future<Output = ()> + Send + use<> {
        let forwarding = Arc::clone(&self.forwarding);
        async move { forwarding.destinations.observe().await }
    }

    /// Replaces the stable addresses of some streams, or of all. Disturbs only connections whose address is gone, unless the gateway is
    /// closed. Returns when the ports of those addresses are closed. A call for all tries again to open the ports that could not be opened.
    pub(crate) async fn apply(
        &self,
        layout: GatewayLayout,
        streams: Option<&BTreeSet<StreamId>>,
    ) -> Result<(), ClosedPorts> {
        let (is_closed, destinations) = (layout.is_closed, &self.forwarding.destinations);
        if !destinations.replace(layout, streams) && self.is_open() && !is_closed {
            return Ok(());
        }
        let wanted = if is_closed {
            BTreeSet::new()
        } else {
            destinations.ports()
        };
        // Waits last, so that a cancelled call has done everything else.
        let closing = self.close_ports_except(&wanted);
        let opened = self.open_ports(wanted, is_closed);
        closing.await;
        opened
    }

    fn open_ports(&self, wanted: BTreeSet<u16>, is_closed: bool) -> Result<(), ClosedPorts> {
        let mut ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
        self.forwarding.origin.set_stopping(is_closed);
        let (mut closed, mut is_news) = (Vec::new(), false);
        for port in wanted {
            let known = ports.get(&port).map(Option::is_some);
            if known == Some(true) {
                continue;
            }
            let address = SocketAddr::new(self.forwarding.origin.listen, port);
            let opened = self.open(address).map_err(|error| closed.push((address, error)));
            is_news |= opened.is_err() && known.is_none();
            ports.insert(port, opened.ok());
        }
        self.is_open.store(!is_closed, Ordering::Relaxed);
        let count = closed.len();
        let Some((first, source)) = closed.into_iter().next() else {
            return Ok(());
        };
        let error = ClosedPorts { count, first, source };
        if is_news {
            warn!(%error, cause = %error.source, "some stable addresses of clusters do not work on this node, retrying");
        }
        Err(error)
    }

    fn open(&self, address: SocketAddr) -> io::Result<Task> {
        let _entered = self.runtime.enter();
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        // The nodes of `tenure dev` share an address, and each of them has all ports.
        socket.set_reuseport(true)?;
        socket.bind(address)?;
        let listener = socket.listen(BACKLOG.into())?;
        let accepting = Arc::clone(&self.forwarding).accept_all(listener);
        Ok(Task(self.runtime.spawn(accepting)))
    }

    /// Closes all ports. New clients reach other nodes from now on.
    pub(crate) async fn close_ports(&self) {
        self.is_open.store(false, Ordering::Relaxed);
        self.close_ports_except(&BTreeSet::new()).await;
    }

    /// Begins to close ports. Until the future resolves, a node on this host that shares a port can lose new connections to this one.
    fn close_ports_except(&self, wanted: &BTreeSet<u16>) -> impl Future<Output = ()> + use<> {
        let mut ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
        let unwanted = ports.extract_if(.., |port, _| !wanted.contains(port));
        let closing = Vec::from_iter(unwanted.filter_map(|(_, task)| task).inspect(|task| task.0.abort()));
        async move {
            for mut task in closing {
                let _ = (&mut task.0).await;
            }
        }
    }

    /// Has the replicas send all forwarded clients away, and waits for that.
    pub(crate) async fn send_away(&self) {
        self.forwarding.origin.set_stopping(true);
        wait_while(|| self.has_arriving(), GRACE * 2).await;
        wait_while(|| self.counters().connections() > 0, MOVE_TIMEOUT + GRACE).await;
    }

    /// Ends the connections that are left after [`Self::send_away`], and forgets all addresses.
    pub(crate) async fn stop(&self) {
        self.forwarding.destinations.replace(GatewayLayout::default(), None);
        wait_while(|| self.counters().connections() > 0, GRACE * 2).await;
        self.forwarding.closer.finish().await;
    }
}

async fn wait_while(condition: impl Fn() -> bool, at_most: Duration) {
    let deadline = Instant::now() + at_most;
    while condition() && Instant::now() < deadline {
        sleep(STOP_INTERVAL).await;
    }
}

impl Forwarding {
    async fn accept_all(self: Arc<Self>, listener: TcpListener) {
        loop {
            // Takes less memory than `accept`.
            match poll_fn(|cx| listener.poll_accept(cx)).await {
                Ok((socket, client)) => self.accepted(socket, canonical(client)),
                // Boxed, so that the task of each port stays small.
                Err(error) => Box::pin(pause_after(&error)).await,
            }
            self.lobby.pace().await;
        }
    }

    fn accepted(self: &Arc<Self>, socket: TcpStream, client: SocketAddr) {
        let Ok(to) = socket.local_addr().map(canonical) else {
            return;
        };
        let addresses = Forwarded::new(client, to);
        let seat = self.lobby.enter_for(addresses.client.ip(), to.port().into());
        tokio::spawn(Arc::clone(self).serve(socket, seat, addresses));
    }

    async fn serve(self: Arc<Self>, socket: TcpStream, seat: Seat, addresses: Forwarded) {
        let _arriving = Arc::clone(&self.arriving);
        let arrived = Box::pin(self.arrive(socket, &seat, addresses)).await;
        let connected = match arrived {
            Ok(None) => return,
            Ok(Some(arrived)) => {
                let (source, stream) = (
                    arrived.addresses.client.ip(),
                    arrived.destination.location().borrow().stream,
                );
                self.lobby.reseat(&seat, source, stream.to_bits());
                let connected = Box::pin(seat.unless_evicted(arrived.connect(
                    &self.origin,
                    &self.sockets,
                    &self.destinations,
                    &self.counters,
                )))
                .await;
                connected.unwrap_or(Err(Refusal::NoPrimary))
            }
            Err(refusal) => Err(refusal),
        };
        match connected {
            // The task of the connection doesn't keep the memory that was needed to get here.
            Ok(connected) => (self.lanes).spawn(connected.tenant(), connected.forward(Arc::clone(&self.counters))),
            Err(refusal) => {
                debug!(client = %addresses.client, to = %addresses.to, ?refusal, "closing a client");
                self.counters.refuse(refusal);
            }
        }
    }

    /// Finds out where a client wants to go. `None`: it has only checked the port, as probes and load balancers do.
    async fn arrive(
        &self,
        mut socket: TcpStream,
        seat: &Seat,
        mut addresses: Forwarded,
    ) -> Result<Option<Arrived>, Refusal> {
        if let Err(error) = set_options(&socket) {
            // The client has already disconnected. The first read will report that.
            debug!(client = %addresses.client, %error, "cannot set the options of a socket");
        }
        let is_balanced = self
            .load_balancers
            .borrow()
            .iter()
            .any(|network| network.contains(&addresses.client.ip()));
        let reading = async {
            if is_balanced && let Some(client) = hello::read_balanced(&mut socket).await? {
                addresses.client = canonical(client);
                self.lobby.reseat(seat, client.ip(), addresses.to.port().into());
            }
            hello::read(&socket).await
        };
        let hello = match seat.unless_evicted(timeout(HELLO_TIMEOUT, reading)).await {
            Some(Ok(Ok(hello))) => hello,
            Some(Ok(Err(error))) if error.kind() == io::ErrorKind::NotConnected => return Ok(None),
            Some(_) | None => return Err(Refusal::NoHello),
        };
        match self
            .destinations
            .find(addresses.to.port(), hello.server_name.as_deref())
        {
            Ok((destination, is_reader)) => Ok(Some(Arrived {
                socket,
                addresses: Forwarded {
                    purpose: if is_reader { Purpose::Reader } else { Purpose::Primary },
                    ..addresses
                },
                hello,
                destination,
                closer: self.closer.clone(),
            })),
            Err(refusal) => {
                hello::refuse_name(&mut socket, &hello).await;
                Err(refusal)
            }
        }
    }
}
