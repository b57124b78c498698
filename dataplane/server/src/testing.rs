//! Replicas with a listener and a log, and clients for them. For the tests of connections and listeners.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub(crate) mod faulty_log;

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::ServerConfig;
use tenure_lobby::Seat;
use tenure_log::{Create, Fence, Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_ownership::Standing;
use tenure_types::{
    BootTime, Clock, ClusterSpec, Epoch, GroupId, Incarnation, LeaseLength, NodeId, Owner, StreamId, TenantId,
    TenantSpec, WallTime,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::budget::Pools;
use crate::client::{Client, ClientIds};
use crate::connection::{Buffers, Connection};
use crate::forwarded::{Forwarded, ForwarderId, Forwarders, Header, PeerKey};
use crate::layout::{ClusterLayout, GatewayLayout, ReplicaLayout, ShardLayout, SlotRange};
use crate::leases::{Watcher, Watchers, observe_all};
use crate::listener::{Listener, TlsSettings};
use crate::replica::{Replica, ReplicaParts, Replicas, apply_observations, renew_now, run_replica};
pub(crate) use faulty_log::FaultyLog;

/// Timeout of each wait.
const DEADLINE: Duration = Duration::from_secs(20);

/// Address of shards on other nodes. Never contacted.
pub(crate) const ELSEWHERE: &str = "127.0.0.1:7001";

/// Running listener with its replica.
pub(crate) struct Served {
    pub(crate) replica: Rc<Replica>,
    pub(crate) clock: Arc<ManualClock>,
    advancing_clock: Arc<AdvancingClock>,
    pub(crate) address: SocketAddr,
    pub(crate) buffers: Rc<Buffers>,
    /// Addresses of data nodes. Empty at first.
    forwarders: Forwarders,
    pub(crate) log: FaultyLog,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

/// Lease length of all epochs.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// Returns a compiler of scripts. Tests of the program `tenure` have the one with a process of its own.
pub(crate) fn compiler() -> Arc<dyn tenure_scripts::Compiler> {
    Arc::new(tenure_scripts::CompileInProcess)
}

/// Returns a cluster with one shard and without a password.
pub(crate) fn cluster() -> ClusterLayout {
    ClusterLayout {
        name: "c".to_owned(),
        tenant: TenantId::new(1),
        tenant_name: "demo".to_owned(),
        tenant_spec: TenantSpec::default(),
        seed: 1,
        users: crate::Users::of_default(None),
        spec: ClusterSpec::default(),
        tls: None,
        shards: vec![shard("0001", 1, 0, 16_383)],
        plugins: Vec::new(),
        resharding: None,
        retired: Vec::new(),
    }
}

/// Returns a cluster with two shards. The second one is on another node.
pub(crate) fn two_shards() -> ClusterLayout {
    let shards = vec![shard("0001", 1, 0, 8_191), shard("0002", 2, 8_192, 16_383)];
    ClusterLayout { shards, ..cluster() }
}

fn shard(name: &str, node: u64, first: u16, last: u16) -> ShardLayout {
    let stream = StreamId::new(GroupId::new(1), u32::try_from(node).unwrap());
    let node = NodeId::new(node);
    ShardLayout {
        name: name.to_owned(),
        stream,
        slots: vec![SlotRange { first, last }],
        primary: node,
        replicas: vec![ReplicaLayout {
            node,
            address: ELSEWHERE.parse().unwrap(),
            shares_port: false,
        }],
        give_up: None,
        begins_with_snapshot: false,
    }
}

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
    let replica = Replica::new(parts);
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = socket.local_addr().unwrap();
    let (buffers, forwarders) = (Rc::<Buffers>::default(), Forwarders::default());
    let listener = Listener {
        replica: crate::replica::Incumbent::new(&replica),
        next_port: Rc::default(),
        table: Rc::new(crate::commands::testing::table()),
        buffers: Rc::clone(&buffers),
        ids: Arc::new(ClientIds::new()),
        tls: Rc::new(TlsSettings::new(tls)),
        forwarders: forwarders.clone(),
        lobby: Pools::for_tests().lobby,
        closer: Pools::for_tests().closer,
    };
    let port = crate::listener::Port {
        listener: Some(socket),
        entrance: forwarders.entrances().open(replica.stream()),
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
        forwarders,
        log,
        stop,
        task,
    }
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

    /// Believes the sender of [`header`] what it says about its clients.
    pub(crate) fn trust(&self) {
        self.share(PEER_KEY);
    }

    /// Sets the key of that sender.
    pub(crate) fn share(&self, key: PeerKey) {
        self.forwarders.set(&GatewayLayout {
            peers: [(NodeId::new(1), key)].into(),
            ..GatewayLayout::default()
        });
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
        let client = Client::new(
            self.replica
                .frontend
                .clients
                .list()
                .last()
                .map_or(77, |newest| 77.max(newest.id + 1)),
            self.address,
            self.address,
            now,
        );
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

    /// Returns the newest connection.
    pub(crate) fn newest_client(&self) -> Rc<Client> {
        self.replica.frontend.clients.list().pop().unwrap()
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

/// Waits for a condition.
pub(crate) async fn until(what: impl Fn() -> bool) {
    let waiting = async {
        while !what() {
            tokio::task::yield_now().await;
        }
    };
    in_time(waiting).await;
}

/// Fails instead of hanging.
async fn in_time<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, wait)
        .await
        .expect("the test continues in time")
}

/// Client connection.
pub(crate) struct Peer<S>(pub(crate) S);

impl<S: AsyncRead + AsyncWrite + Unpin> Peer<S> {
    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// Sends one request.
    pub(crate) async fn request(&mut self, words: &str) {
        self.send(request(words)).await;
    }

    /// Reads exactly these bytes.
    pub(crate) async fn expect(&mut self, bytes: impl AsRef<[u8]>) {
        let expected = bytes.as_ref();
        let mut read = Vec::new();
        while read.len() < expected.len() && expected.starts_with(&read) {
            let mut byte = [0; 4096];
            let room = byte.len().min(expected.len() - read.len());
            let count = in_time(self.0.read(&mut byte[..room])).await.unwrap();
            read.extend_from_slice(&byte[..count]);
            if count == 0 {
                break;
            }
        }
        let show = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(300)]).into_owned();
        assert!(read == expected, "read {:?}, not {:?}", show(&read), show(expected));
    }

    /// Reads up to the end of these bytes. Returns all that was read.
    pub(crate) async fn skip_until(&mut self, bytes: &str) -> String {
        let mut read = Vec::new();
        while !read.ends_with(bytes.as_bytes()) {
            read.push(in_time(self.0.read_u8()).await.unwrap());
        }
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Makes the first subscription of its kind in RESP2, with a command in lower case.
    pub(crate) async fn subscribe(&mut self, command: &str, name: &str) {
        let confirmation = format!(
            "*3\r\n${}\r\n{command}\r\n${}\r\n{name}\r\n:1\r\n",
            command.len(),
            name.len()
        );
        self.ask(&format!("{command} {name}"), &confirmation).await;
    }

    /// Sends one request, and expects this reply.
    pub(crate) async fn ask(&mut self, words: &str, reply: &str) {
        self.request(words).await;
        self.expect(reply).await;
    }

    /// Reads until the end of the connection.
    pub(crate) async fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        // A reset also ends the connection: the peer left something unread.
        let _ = in_time(self.0.read_to_end(&mut rest)).await;
        rest
    }

    /// Expects the end of the connection, without any data before it.
    pub(crate) async fn expect_end(&mut self) {
        let rest = self.rest().await;
        assert!(rest.is_empty(), "{:?}", String::from_utf8_lossy(&rest));
    }
}

/// Encodes words, separated by spaces, as a request.
pub(crate) fn request(words: &str) -> Vec<u8> {
    let words: Vec<&str> = words.split(' ').collect();
    let mut bytes = format!("*{}\r\n", words.len());
    for word in words {
        bytes.push_str(&format!("${}\r\n{word}\r\n", word.len()));
    }
    bytes.into_bytes()
}

/// Encodes the request to run a script without keys.
pub(crate) fn eval(script: &str) -> Vec<u8> {
    format!("*3\r\n$4\r\nEVAL\r\n${}\r\n{script}\r\n$1\r\n0\r\n", script.len()).into_bytes()
}

/// Key of all data nodes in tests.
pub(crate) const PEER_KEY: PeerKey = PeerKey([7; 32]);

/// Returns the first bytes of a forwarding node: for a client, or for its heartbeats.
pub(crate) fn header(stream: StreamId, forwarded: Option<Forwarded>) -> Vec<u8> {
    let forwarder = ForwarderId(1);
    Header {
        forwarded,
        stream,
        forwarder,
        node: NodeId::new(1),
        proof: [0; 32],
    }
    .signed(PEER_KEY)
    .encode()
}
