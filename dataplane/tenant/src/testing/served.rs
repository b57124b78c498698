//! Replicas with a listener and a log, and stand-ins for the node.

use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::ServerConfig;
use tenure_lobby::{Lobby, Seat};
use tenure_log::{Create, Fence, Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_types::{BootTime, Clock, Epoch, Incarnation, LeaseLength, NodeId, Owner, StreamId, WallTime};
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::plugins::{Known, host};
use super::{FaultyLog, PEER_KEY, Peer, compiler, in_time, until};
use crate::budget::Limits;
use crate::client::{Client, ClientIds};
use crate::clocks::Clocks;
use crate::connection::{Buffers, Connection};
use crate::entrance::Entrances;
use crate::forwarded::{ACCEPTED, PeerKey, read_header};
use crate::layout::ClusterLayout;
use crate::leases::Leases;
use crate::listener::{Listener, TlsSettings};
use crate::messages::{
    AttachedPlugin, ChangeError, Handed, Notice, Offer, Platform, PluginId, PluginState, Settings, reply,
};
use crate::node::Node;
use crate::observe::{Watcher, Watchers, observe_all};
use crate::plugin::Attached;
use crate::process::{Process, Seeds};
use crate::remote::LogLink;
use crate::replica::{Replica, ReplicaParts, Replicas, apply_observations, renew_now, run_replica};
use crate::sockets::prepared;

/// Running listener with its replica.
pub(crate) struct Served {
    pub(crate) replica: Rc<Replica>,
    pub(crate) clock: Arc<ManualClock>,
    advancing_clock: Arc<AdvancingClock>,
    pub(crate) address: SocketAddr,
    pub(crate) buffers: Rc<Buffers>,
    /// Whether the node has memory for the replica when it wakes. Set at first.
    pub(crate) has_room: Arc<AtomicBool>,
    pub(crate) log: FaultyLog,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

/// Lease length of all epochs.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// Serves the first shard of a cluster as node 1. Waits until that is the primary, or follows it.
pub(crate) async fn serve(cluster: ClusterLayout) -> Served {
    serve_with(cluster, None).await
}

/// Like [`serve`], with a connected client.
pub(crate) async fn serve_peer(cluster: ClusterLayout) -> (Served, Peer<TcpStream>) {
    let served = serve(cluster).await;
    let peer = served.connect().await;
    (served, peer)
}

pub(crate) async fn serve_with(cluster: ClusterLayout, tls: Option<Arc<ServerConfig>>) -> Served {
    begun(serve_loading(cluster, tls).await).await
}

/// Like [`serve`], with a log that grants this much credit.
pub(crate) async fn serve_on_credit(cluster: ClusterLayout, credit_bytes: u64) -> Served {
    let options = MemoryOptions {
        credit_bytes,
        ..MemoryOptions::default()
    };
    begun(loading_from(options, cluster, None).await).await
}

/// Serves a shard that this node owned before it was killed.
pub(crate) async fn serve_again(cluster: ClusterLayout) -> Served {
    let served = serve_loading(cluster, None).await;
    served.create().await;
    served.fence_for(served.replica.config.node, Epoch::NONE).await;
    follow(&served);
    until(|| served.replica.standing() == Standing::Replica).await;
    served
}

async fn begun(served: Served) -> Served {
    // A follower waits until the primary has created the stream.
    served.create().await;
    follow(&served);
    let is_primary = served.replica.cluster().shards[0].primary == served.replica.config.node;
    let becomes = if is_primary {
        Standing::Primary
    } else {
        Standing::Replica
    };
    until(|| served.replica.standing() == becomes).await;
    served
}

/// Runs the replica.
fn follow(served: &Served) {
    tokio::task::spawn_local(run_replica(Rc::clone(&served.replica), served.log.never()));
    let log: Arc<dyn Log> = Arc::new(served.log.clone());
    let observing = observe_for_tests(
        log,
        Replicas::of(vec![Rc::clone(&served.replica)]),
        Duration::from_millis(1),
    );
    tokio::task::spawn_local(observing);
}

/// Serves a shard that never finishes loading, and whose requests have given up waiting for that.
pub(crate) async fn serve_stuck(cluster: ClusterLayout) -> Served {
    let served = serve_loading(cluster, None).await;
    served.clock.advance(LEASE * 2);
    served
}

async fn serve_loading(cluster: ClusterLayout, tls: Option<Arc<ServerConfig>>) -> Served {
    loading_from(MemoryOptions::default(), cluster, tls).await
}

async fn loading_from(options: MemoryOptions, cluster: ClusterLayout, tls: Option<Arc<ServerConfig>>) -> Served {
    let clock = Arc::new(ManualClock::new());
    let advancing_clock = Arc::new(AdvancingClock {
        clock: Arc::clone(&clock),
        step: Mutex::default(),
    });
    let log = FaultyLog::new(MemoryLog::new(Arc::clone(&clock) as _, options));
    let mut parts = ReplicaParts::for_tests(
        NodeId::new(1),
        cluster,
        Arc::clone(&advancing_clock) as _,
        Arc::new(log.clone()),
    );
    parts.config.lease = LeaseLength::from_millis(LEASE.as_millis().try_into().unwrap()).unwrap();
    let has_room = Arc::new(AtomicBool::new(true));
    parts.services.node = Node::for_tests(Arc::clone(&has_room));
    let replica = Replica::new(parts);
    let entrances = Entrances::default();
    let entrance = entrances.open(replica.stream());
    let address = open_port(entrances, replica.stream(), Arc::clone(&replica.services.node));
    let buffers = Rc::<Buffers>::default();
    let listener = Listener {
        replica: crate::replica::Incumbent::new(&replica),
        next_port: Rc::default(),
        table: Rc::new(crate::commands::testing::table()),
        buffers: Rc::clone(&buffers),
        ids: Arc::new(ClientIds::new()),
        tls: Rc::new(TlsSettings::new(tls)),
        node: Arc::clone(&replica.services.node),
        closer: Limits::for_tests().closer,
    };
    let port = crate::listener::Port {
        entrance,
        on_unused: None,
    };
    let (stop, stopped) = watch::channel(false);
    let task = tokio::task::spawn_local(listener.serve(port, stopped));
    Served {
        replica,
        clock,
        advancing_clock,
        address,
        buffers,
        has_room,
        log,
        stop,
        task,
    }
}

/// Opens a port that leads to a replica, like a node. Without peers it waits for no header, so a client can be served before it sends.
pub(crate) fn open_port(entrances: Entrances, stream: StreamId, node: Arc<Node>) -> SocketAddr {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (listener, lobby) = (TcpListener::from_std(listener).unwrap(), Lobby::new(Limits::TEST_SEATS));
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut socket, addresses)) = prepared(listener.accept().await) {
            let (entrances, platform, lobby): (_, _, Lobby) = (entrances.clone(), node.platform(), lobby.clone());
            tokio::spawn(async move {
                let header = match platform.peers.is_empty() {
                    true => None,
                    false => read_header(&mut socket).await.ok()?,
                };
                let offer = Offer {
                    stream,
                    header,
                    sender: header.and_then(|header| platform.sender_of(&header)),
                    addresses,
                };
                let ((accepted, way), (seat, has_left)) = (reply(), reply());
                entrances.offer(offer, accepted);
                let way = way.await?;
                if header.is_some_and(|header| header.forwarded.is_some()) {
                    socket.write_u8(ACCEPTED).await.ok()?;
                }
                way.send(Handed {
                    socket: socket.into_std().ok()?.into(),
                    received: Vec::new(),
                    seat,
                    is_open: None,
                    is_held: reply().0,
                });
                lobby.enter(offer.source()).unless_evicted(has_left).await
            });
        }
    });
    address
}

/// Clock for [`Served::advance_clock_on_read`].
struct AdvancingClock {
    clock: Arc<ManualClock>,
    step: Mutex<Duration>,
}

impl Clock for AdvancingClock {
    fn boot(&self) -> BootTime {
        self.clock.advance(*self.step.lock().unwrap());
        self.clock.boot()
    }

    fn wall(&self) -> WallTime {
        self.clock.wall()
    }
}

impl Served {
    /// Creates the stream of the shard.
    async fn create(&self) {
        let create = Create::new(self.replica.cluster().shards[0].stream, self.replica.cluster().tenant);
        self.log.create(create).await.unwrap();
    }

    /// Believes the sender of [`super::header`] what it says about its clients.
    pub(crate) fn trust(&self) {
        self.share(PEER_KEY);
    }

    /// Sets the key of that sender.
    pub(crate) fn share(&self, key: PeerKey) {
        let node = &self.replica.services.node;
        node.change_platform(|platform| platform.peers = [(NodeId::new(1), key)].into());
    }

    /// Renews the lease, like the worker.
    pub(crate) async fn renew(&self) {
        renew_now(&self.replica).await;
    }

    /// Limits the space of the log to one write of this size, and tells the replica.
    pub(crate) async fn leave_room(&self, bytes: u64) {
        self.log.leave_room(bytes);
        self.renew().await;
    }

    /// Advances the clock by this time whenever the replica reads it, as if its last operation had taken that long.
    pub(crate) fn advance_clock_on_read(&self, time: Duration) {
        *self.advancing_clock.step.lock().unwrap() = time;
    }

    /// Delays all verdicts of the log until [`Served::release`].
    pub(crate) fn hold(&self) {
        self.log.close();
    }

    /// Returns the number of records without a verdict.
    pub(crate) fn sent_records(&self) -> usize {
        let owner = self.replica.measure().owner;
        owner.map_or(0, |owner| owner.unacknowledged_records)
    }

    /// Loses all further appends without an answer.
    pub(crate) fn lose_appends(&self) {
        self.log.lose_appends();
    }

    /// Fences the given epoch for another node.
    pub(crate) async fn fence_for(&self, node: NodeId, epoch: Epoch) {
        let fence = Fence::by_control_plane(
            self.replica.cluster().shards[0].stream,
            epoch,
            Owner::new(node, Incarnation::new(9).unwrap()),
            LeaseLength::from_millis(LEASE.as_millis().try_into().unwrap()).unwrap(),
        );
        self.log.fence(fence).await.unwrap();
    }

    /// Sends the delayed verdicts, and stops delaying them.
    pub(crate) fn release(&self) {
        self.log.open();
    }

    /// Releases the newest epoch on behalf of its owner.
    pub(crate) async fn release_epoch(&self) {
        let stream = self.replica.stream();
        let status = futures::StreamExt::next(&mut self.log.describe(vec![stream]))
            .await
            .unwrap()
            .outcome;
        let current = status.unwrap().unwrap().description.ownership.unwrap();
        let (epoch, incarnation) = (current.epoch, current.owner.incarnation);
        self.log
            .release(tenure_log::Release {
                stream,
                epoch,
                incarnation,
            })
            .await
            .unwrap();
    }

    pub(crate) async fn connect(&self) -> Peer<TcpStream> {
        Peer(TcpStream::connect(self.address).await.unwrap())
    }

    /// Creates a connection with a small socket buffer, to be run by the test.
    pub(crate) fn connect_in_memory(&self) -> (DuplexStream, Connection<DuplexStream>) {
        self.connect_in_memory_of(1024)
    }

    /// Like [`Served::connect_in_memory`], with this buffer size in each direction.
    pub(crate) fn connect_in_memory_of(&self, socket_bytes: usize) -> (DuplexStream, Connection<DuplexStream>) {
        let now = self.replica.clock().boot();
        let id = self.clients().last().map_or(77, |newest| 77.max(newest.id + 1));
        let client = Client::new(id, self.address, self.address, now);
        let (theirs, ours) = duplex(socket_bytes);
        let (table, buffers) = (Rc::new(crate::commands::testing::table()), Rc::clone(&self.buffers));
        let connection = Connection::new(ours, Seat::default(), client, Rc::clone(&self.replica), table, buffers);
        (theirs, connection)
    }

    /// Runs a connection with a small socket buffer. Returns the client's end.
    pub(crate) fn spawn_in_memory(&self) -> DuplexStream {
        let (socket, connection) = self.connect_in_memory();
        tokio::task::spawn_local(connection);
        socket
    }

    /// Stops the listener.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits until the listener has stopped.
    pub(crate) async fn stopped(self) {
        in_time(self.task).await.unwrap();
    }

    /// Returns all connections, the oldest first.
    pub(crate) fn clients(&self) -> Vec<Rc<Client>> {
        self.replica.frontend.clients.list()
    }

    /// Returns the number of connections with a held reply.
    pub(crate) fn held_clients(&self) -> usize {
        let is_held = |client: &&Rc<Client>| client.held_since.get().is_some();
        self.clients().iter().filter(is_held).count()
    }

    /// Returns the newest connection.
    pub(crate) fn newest_client(&self) -> Rc<Client> {
        self.clients().pop().unwrap()
    }
}

/// Polls the status of the replicas' streams, like a node and its workers.
pub(crate) async fn observe_for_tests(log: Arc<dyn Log>, replicas: Rc<Replicas>, every: Duration) {
    let watchers = Arc::<Watchers>::default();
    let watcher = Watcher::new(&watchers);
    let hearing = apply_observations(watcher, Rc::clone(&replicas), every);
    let now = || {
        replicas
            .list()
            .first()
            .map_or(BootTime::from_nanos(0), |replica| replica.clock().boot())
    };
    futures::future::join(observe_all(log, watchers, now, every), hearing).await;
}

impl Node {
    /// Returns a node without a control plane, which has room for replicas while this is set.
    pub(crate) fn for_tests(has_room: Arc<AtomicBool>) -> Arc<Self> {
        let node = Self::new(Arc::new(move |notice| {
            if let Notice::TakeRoom(_, reply) = notice {
                reply.send(has_room.load(Ordering::Relaxed));
            } else if let Notice::ChangeUsers(_, reply) = notice {
                reply.send(Err(ChangeError::NoSession));
            } else if let Notice::Connect(_, address, reply) = notice {
                let linked = std::net::TcpStream::connect(address.to_string()).map(|socket| {
                    socket.set_nonblocking(true).unwrap();
                    let (socket, is_open) = (socket.into(), crate::messages::reply().0);
                    crate::messages::Linked { socket, is_open }
                });
                reply.send(linked.map_err(|error| error.to_string()));
            }
        }));
        node.change_platform(|platform| platform.durable_copies = 2);
        node
    }

    pub(crate) fn change_platform(&self, change: impl FnOnce(&mut Platform)) {
        let mut platform = self.platform();
        change(Arc::make_mut(&mut platform));
        self.set_platform(platform);
    }
}

impl Leases {
    /// Renews all epochs once, like a node.
    pub(crate) async fn renew_for_tests(&self, log: &dyn Log, clocks: &Clocks) {
        let (sender, notices) = std::sync::mpsc::channel();
        self.renew(&Node::new(Arc::new(move |notice| sender.send(notice).unwrap())), clocks);
        if let Ok(Notice::Renew(renewals)) = notices.try_recv() {
            let sent = clocks.boot();
            let mut answers = log.renew(renewals.into_iter().map(|renewal| renewal.renew).collect());
            while let Some(answer) = futures::StreamExt::next(&mut answers).await {
                self.on_answer(sent, answer, clocks);
            }
        }
    }
}

/// Returns the plugins in the layout of a cluster, like a node and a tenant together. Those in `before` are kept by their position.
pub(crate) fn attach(cluster: &ClusterLayout, before: &[Arc<Attached>]) -> Vec<Arc<Attached>> {
    let attached = |(layout, id)| AttachedPlugin {
        id: PluginId(id),
        layout,
        is_on: cluster.tenant_spec.plugins,
        may_evict: true,
        state: PluginState::default(),
    };
    let plugins = cluster.plugins.iter().cloned().zip(0..).map(attached).collect();
    let before = Some(before).filter(|before| !before.is_empty());
    let all = Attached::all(cluster, plugins, before, &Node::for_tests(Arc::default()));
    let stored = all.iter().zip(&cluster.plugins).filter(|(_, layout)| layout.is_stored);
    for (plugin, layout) in stored {
        let module = tenure_plugin_abi::Compiler::compile(&*Known::get(), &Known::get().read(layout.sha256).unwrap());
        let memory = Limits::for_tests().memory_bytes.share();
        plugin.set_code(Arc::new(Ok((module.unwrap(), Mutex::new(memory)))));
    }
    all
}

/// Returns the process of node 1, with a log of its own. Its clock stands still.
pub(crate) fn process() -> Process {
    let clock = Arc::new(ManualClock::new());
    let log = LogLink {
        log: Arc::new(MemoryLog::new(Arc::clone(&clock) as _, MemoryOptions::default())),
        answers: None.into(),
    };
    Process {
        settings: Settings {
            node: NodeId::new(1),
            zone: Arc::default(),
            workers: std::num::NonZeroUsize::MIN,
            lease: LeaseLength::from_millis(3000).unwrap(),
            reply_deadline: Duration::from_secs(60),
            connections_max: 10_000,
            seats: Limits::TEST_SEATS,
            clients_memory_bytes_max: 1 << 30,
            engine_version: ENGINE_VERSION,
        },
        workers: vec![crate::process::Prepared::new(Arc::new(log)).unwrap()],
        clock: Clocks::new(clock),
        snapshots: None,
        compiler: compiler(),
        plugin_host: host(Known::get()),
        limits: Limits::for_tests(),
        seeds: Seeds::new(1),
        client_ids: Arc::new(ClientIds::new()),
    }
}
