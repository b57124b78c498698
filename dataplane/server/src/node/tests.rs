//! A running node that gets new layouts, with its threads, its ports and an in-memory log. Its clock stands still, so leases don't expire.
//! Its tenants are threads behind real sockets. The tests of the program `tenure` have processes.

mod addresses;
mod gateway;
mod hostile;
mod isolation;
mod many;
mod processes;
mod relay;
mod sleep;
mod stuck;
mod tenants;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use prometheus::Registry;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use tenure_engine::{Effect, Image, ImageOptions};
use tenure_log::{Chain, Log, ManualClock, MemoryLog, MemoryOptions, Ownership};
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_scripts::Compiler;
use tenure_tenant::messages::{Refused, ReplicaReport};
use tenure_tenant::process::{Reading, Snapshot, SnapshotsError};
use tenure_tenant::testing::plugins::{self, Known};
use tenure_tenant::testing::{FaultyLog, Peer, cluster, compiler, request, two_shards};
use tenure_types::{Clock, Epoch, GroupId, NodeId, StreamId, TenantId, WallTime};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use super::{DataNode, DataNodeOptions, LogFactory};
use crate::layout::{ClusterLayout, ClusterName, Layout, ReplicaLayout, ServerCertificate, SlotRange};
use crate::{InProcess, Launcher, Measurer, Parts};

const NODE: NodeId = NodeId::new(1);
const OTHER: NodeId = NodeId::new(2);
/// Timeout of each step.
const SOON: Duration = Duration::from_secs(20);

/// State that outlives the nodes.
struct World {
    log: MemoryLog,
    clock: Arc<ManualClock>,
}

impl World {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::new());
        let log = MemoryLog::new(Arc::clone(&clock) as Arc<dyn Clock>, MemoryOptions::default());
        Self { log, clock }
    }

    async fn start(&self, node: NodeId, clusters: Vec<ClusterLayout>) -> DataNode {
        self.start_with(self.log.clone(), node, clusters).await
    }

    /// Starts a node, and waits until it is ready.
    async fn start_ready(&self, node: NodeId, clusters: Vec<ClusterLayout>) -> DataNode {
        let node = self.start(node, clusters).await;
        ready(&node).await;
        node
    }

    async fn start_with_options(&self, options: DataNodeOptions, clusters: Vec<ClusterLayout>) -> DataNode {
        self.start_from(options, self.log.clone(), compiler(), clusters).await
    }

    /// Starts a node with its own client of the log.
    async fn start_with(
        &self,
        log: impl Log + Clone + 'static,
        node: NodeId,
        clusters: Vec<ClusterLayout>,
    ) -> DataNode {
        let options = DataNodeOptions {
            workers: 2.try_into().unwrap(),
            ..DataNodeOptions::new(node, node.get() * 1000)
        };
        self.start_from(options, log, compiler(), clusters).await
    }

    /// Starts a node, and applies its first layout.
    async fn start_from(
        &self,
        options: DataNodeOptions,
        log: impl Log + Clone + 'static,
        compiler: Arc<dyn Compiler>,
        clusters: Vec<ClusterLayout>,
    ) -> DataNode {
        self.launch(options, log, Arc::new(self.threads(compiler)), clusters)
            .await
    }

    fn threads(&self, compiler: Arc<dyn Compiler>) -> InProcess {
        InProcess(Parts {
            clock: Arc::clone(&self.clock) as _,
            read_snapshot: Some(Arc::new(read_snapshot)),
            confine: None,
            compiler: Some(compiler),
            plugin_host: plugins::host(Known::get()),
        })
    }

    async fn launch(
        &self,
        options: DataNodeOptions,
        log: impl Log + Clone + 'static,
        launcher: Arc<dyn Launcher>,
        clusters: Vec<ClusterLayout>,
    ) -> DataNode {
        let factory: LogFactory = Arc::new(move |_, _| Ok(Arc::new(log.clone()) as Arc<dyn Log>));
        let serve_snapshot = |stream: StreamId, mut socket: UnixStream| {
            async move { drop(socket.write_all(&stream.to_bits().to_le_bytes())) }.boxed()
        };
        let mut node = DataNode::start(
            options,
            Arc::clone(&self.clock) as _,
            factory,
            Some(Arc::new(serve_snapshot)),
            launcher,
        )
        .unwrap();
        assert!(
            node.removal_timeout <= Duration::from_secs(1),
            "other tenants wait as long"
        );
        node.removal_timeout = SOON;
        let known = Known::get();
        node.set_module_reader(Arc::new(move |sha256| known.read(sha256)));
        assert_eq!(apply(&node, clusters).await, []);
        node
    }

    /// Starts these nodes with the same clusters.
    async fn start_all<const N: usize>(&self, nodes: [NodeId; N], clusters: &[ClusterLayout]) -> [DataNode; N] {
        let started = join_all(nodes.map(|node| self.start(node, clusters.to_vec()))).await;
        started.try_into().unwrap()
    }

    async fn ownership(&self, cluster: &ClusterLayout) -> Ownership {
        let answer = self.log.describe(vec![cluster.shards[0].stream]).next().await.unwrap();
        answer.outcome.unwrap().unwrap().description.ownership.unwrap()
    }
}

/// Stream with initial data.
const RESTORED: u32 = 77;

/// Reads a snapshot, which is only the id of its stream. There is one with one key for the stream [`RESTORED`].
fn read_snapshot(
    mut socket: &UnixStream,
    _: &tenure_engine::rdb::Subset,
    options: ImageOptions,
    _: &dyn Fn(Reading),
) -> Result<Option<Snapshot>, SnapshotsError> {
    let mut id = [0; 8];
    socket.read_exact(&mut id)?;
    let stream = StreamId::from_bits(u64::from_le_bytes(id));
    if stream != StreamId::new(GroupId::new(1), RESTORED) {
        return Ok(None);
    }
    let mut image = Image::new(options);
    let mut effects = Vec::new();
    let set = Effect::set(b"origin", b"v");
    set.encode(&mut effects);
    let written_at = WallTime::from_unix_millis(1);
    image.replay(written_at, &effects).unwrap();
    let own = named("restored", RESTORED);
    let snapshot = Snapshot {
        tenant: own.tenant,
        cluster: own.name,
        shard: own.shards[0].name.clone(),
        engine_version: ENGINE_VERSION,
        image,
        lsn: None,
        chain: Chain::start_of(stream),
        written_at,
    };
    Ok(Some(snapshot))
}

/// Returns a cluster with one shard on this node only.
fn named(name: &str, stream: u32) -> ClusterLayout {
    let mut cluster = ClusterLayout {
        name: name.to_owned(),
        ..cluster()
    };
    cluster.shards[0].stream = StreamId::new(GroupId::new(1), stream);
    cluster.shards[0].replicas[0].address = free_address().into();
    cluster
}

/// Returns an address at which a node can listen. A socket stays bound to it, so that the kernel gives its port to no other process.
fn free_address() -> SocketAddr {
    let socket = Box::leak(Box::new(tokio::net::TcpSocket::new_v4().unwrap()));
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    socket.local_addr().unwrap()
}

fn address(cluster: &ClusterLayout) -> SocketAddr {
    cluster.shards[0].replicas[0].address.socket().unwrap()
}

async fn connect(address: SocketAddr) -> Peer<TcpStream> {
    Peer(TcpStream::connect(address).await.unwrap())
}

async fn apply(node: &DataNode, clusters: Vec<ClusterLayout>) -> Vec<Refused> {
    let applied = async { node.apply(Layout::of(clusters), &BTreeSet::new()).await };
    tokio::time::timeout(SOON, applied).await.unwrap()
}

/// Checks that exactly one thing was refused: a cluster, or one of its streams, with a reason that contains this text.
#[track_caller]
fn assert_refused(refused: &[Refused], cluster: &str, stream: Option<StreamId>, reason: &str) {
    let [refused] = refused else {
        panic!("{refused:?}");
    };
    assert_eq!((&*refused.cluster.name, refused.stream), (cluster, stream));
    assert!(refused.reason.contains(reason), "{}", refused.reason);
}

async fn ready(node: &DataNode) {
    tokio::time::timeout(SOON, node.ready()).await.unwrap();
}

/// Waits until the reports of the node meet a condition.
async fn reported(node: &DataNode, is_so: impl Fn(&[ReplicaReport]) -> bool) -> Vec<ReplicaReport> {
    let waited = tokio::time::timeout(SOON, async {
        loop {
            let changed = node.report_changed();
            let report = node.report();
            if is_so(&report) {
                return report;
            }
            changed.await;
        }
    });
    match waited.await {
        Ok(report) => report,
        Err(_) => panic!("the expected report never arrives: {:?}", node.report()),
    }
}

/// Waits for a condition that no report announces.
async fn until(is_so: impl AsyncFn() -> bool) {
    let waiting = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        while !is_so().await {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(SOON, waiting).await.unwrap();
}

/// Returns a cluster of its own tenant, whose id is the number of its stream.
fn of_tenant(name: &str, number: u32) -> ClusterLayout {
    let mut cluster = named(name, number);
    (cluster.tenant, cluster.tenant_name) = (TenantId::new(number.into()), name.to_owned());
    cluster
}

#[tokio::test]
async fn replicas_can_be_added_and_removed_while_others_serve() {
    let world = World::new();
    let (stays, goes) = (named("stays", 1), named("goes", 2));
    let node = world.start_ready(NODE, vec![stays.clone()]).await;
    let mut peer = connect(address(&stays)).await;
    peer.ask("SET k v", "+OK\r\n").await;
    let before = reported(&node, |report| report[0].keys == 1).await;

    assert_eq!(apply(&node, vec![stays.clone(), goes.clone()]).await, []);
    ready(&node).await;
    let mut other = connect(address(&goes)).await;
    other.ask("SET k w", "+OK\r\n").await;
    peer.ask("GET k", "$1\r\nv\r\n").await;

    assert_eq!(apply(&node, vec![stays.clone()]).await, []);
    other.expect_end().await;
    let after = reported(&node, |report| report.len() == 1).await;
    assert!(TcpStream::connect(address(&goes)).await.is_err(), "its port is closed");
    let released = world.ownership(&goes).await;
    assert!(released.released && released.epoch == Epoch::new(1));

    peer.ask("GET k", "$1\r\nv\r\n").await;
    assert_eq!(after, before, "incarnation, epoch and connection are still the same");
    // The replica is added again. It needs no wait-out, although the clock stands still.
    assert_eq!(apply(&node, vec![stays, goes.clone()]).await, []);
    ready(&node).await;
    connect(address(&goes)).await.ask("GET k", "$1\r\nw\r\n").await;
    assert_eq!(world.ownership(&goes).await.epoch, Epoch::new(2));
    node.stop().await;
}

#[tokio::test]
async fn shards_with_initial_data_serve_it() {
    let world = World::new();
    let mut clusters = [named("restored", RESTORED), named("new", 1)];
    clusters[0].shards[0].begins_with_snapshot = true;
    let node = world.start_ready(NODE, clusters.to_vec()).await;
    connect(address(&clusters[0]))
        .await
        .ask("GET origin", "$1\r\nv\r\n")
        .await;
    connect(address(&clusters[1])).await.ask("GET origin", "$-1\r\n").await;
    node.stop().await;
}

/// Returns the clusters that have metrics, and the number of workers that didn't answer.
async fn shown(measurer: &Measurer, registry: &Registry) -> (BTreeSet<String>, f64) {
    measurer.measure().await;
    let (mut clusters, mut silent) = (BTreeSet::new(), 0.0);
    for family in registry.gather() {
        for metric in family.get_metric() {
            let labels = metric.get_label().iter();
            clusters.extend(
                labels
                    .filter(|label| label.name() == "cluster")
                    .map(|label| label.value().to_owned()),
            );
            if family.name() == "tenure_workers_silent" {
                silent = metric.get_gauge().get_value();
            }
        }
    }
    (clusters, silent)
}

#[tokio::test]
async fn a_shard_has_metrics_while_it_is_hosted_and_its_worker_answers() {
    let world = World::new();
    let (stays, goes) = (named("stays", 1), named("goes", 2));
    let node = world.start_ready(NODE, vec![stays.clone(), goes.clone()]).await;
    let registry = Registry::new();
    let measurer = node.register_metrics(&registry).unwrap();
    assert!(
        node.register_metrics(&registry).is_err(),
        "metrics can be registered only once"
    );
    let both = BTreeSet::from(["stays".to_owned(), "goes".to_owned()]);
    assert_eq!(shown(&measurer, &registry).await, (both, 0.0));
    assert_eq!(apply(&node, vec![stays.clone()]).await, []);
    reported(&node, |report| report.len() == 1).await;
    let one = BTreeSet::from(["stays".to_owned()]);
    assert_eq!(shown(&measurer, &registry).await, (one, 0.0));
    node.stop().await;
    assert_eq!(shown(&measurer, &registry).await, (BTreeSet::new(), 0.0));
}

#[tokio::test]
async fn a_node_can_start_empty_and_distributes_new_replicas_among_its_workers() {
    let world = World::new();
    let node = world.start_ready(NODE, Vec::new()).await;
    assert_eq!(node.report(), []);
    let clusters: Vec<_> = (1..=4).map(|number| named(&format!("c{number}"), number)).collect();
    assert_eq!(apply(&node, clusters.clone()).await, []);
    ready(&node).await;
    for cluster in &clusters {
        connect(address(cluster)).await.ask("SET k v", "+OK\r\n").await;
    }
    let workers = node.tenants.measure().await.remove(0).workers.into_iter();
    assert_eq!(Vec::from_iter(workers.map(|replicas| replicas.unwrap().len())), [2, 2]);
    let incarnations: BTreeSet<_> = node.report().iter().map(|replica| replica.incarnation).collect();
    assert_eq!(incarnations.len(), 4, "each replica has its own seed");
    assert_eq!(apply(&node, clusters[1..].to_vec()).await, []);
    assert_eq!(apply(&node, clusters).await, []);
    assert!(node.hosted.lock().await.replicas.len() == 4);
    node.stop().await;
}

#[tokio::test]
async fn a_shard_whose_port_is_in_use_is_refused_and_hosted_once_the_port_is_free() {
    let world = World::new();
    let node = world.start(NODE, Vec::new()).await;
    let (good, blocked) = (named("good", 1), named("blocked", 2));
    let taken = TcpListener::bind(address(&blocked)).unwrap();
    let clusters = vec![blocked.clone(), good.clone()];
    let refused = apply(&node, clusters.clone()).await;
    let reason = address(&blocked).to_string();
    assert_refused(&refused, "blocked", Some(blocked.shards[0].stream), &reason);
    ready(&node).await;
    let mut peer = connect(address(&good)).await;
    peer.ask("SET k v", "+OK\r\n").await;
    drop(taken);
    assert_eq!(apply(&node, clusters).await, []);
    ready(&node).await;
    connect(address(&blocked)).await.ask("SET k v", "+OK\r\n").await;
    peer.ask("GET k", "$1\r\nv\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn an_invalid_cluster_is_refused_and_keeps_its_current_configuration() {
    let world = World::new();
    let (before, other) = (named("c", 1), named("other", 2));
    let node = world.start_ready(NODE, vec![before.clone()]).await;
    let mut peer = connect(address(&before)).await;
    let mut gap = before.clone();
    gap.shards[0].slots[0].first = 7;
    let mut no_certificate = before.clone();
    no_certificate.tls = Some(ServerCertificate {
        certificate_pem: "none".to_owned(),
        key: crate::layout::PrivateKey::Pem("none".to_owned()),
    });
    for (bad, reason) in [
        (gap, "slot 0 is in no shard"),
        (no_certificate, "there is no certificate in PEM form"),
    ] {
        let refused = apply(&node, vec![bad, other.clone()]).await;
        assert_refused(&refused, "c", None, reason);
        peer.ask("PING", "+PONG\r\n").await;
        assert_eq!(node.hosted.lock().await.replicas.len(), 2);
    }
    // The caller has found another error in the cluster.
    let unchanged = BTreeSet::from([ClusterName::of(&before)]);
    let clusters = vec![other];
    assert_eq!(node.apply(Layout::of(clusters), &unchanged).await, []);
    peer.ask("PING", "+PONG\r\n").await;
    assert_eq!(apply(&node, Vec::new()).await, []);
    peer.expect_end().await;
    node.stop().await;
}

#[tokio::test]
async fn a_stream_is_hosted_only_once() {
    let world = World::new();
    let node = world.start(NODE, Vec::new()).await;
    let refused = apply(&node, vec![named("a", 1), named("b", 1)]).await;
    assert_eq!((refused.len(), &*refused[0].cluster.name), (1, "b"));
    assert!(
        refused[0].reason.contains("already belongs to another shard"),
        "{}",
        refused[0].reason
    );
    let other = world.start(OTHER, vec![named("a", 1), named("b", 1)]).await;
    assert_eq!(other.report(), [], "the node hosts none of them");
    node.stop().await;
}

#[tokio::test]
async fn a_replica_with_another_address_replaces_the_old_one() {
    let world = World::new();
    let before = named("c", 1);
    let node = world.start_ready(NODE, vec![before.clone()]).await;
    let mut peer = connect(address(&before)).await;
    peer.ask("SET k v", "+OK\r\n").await;
    let mut after = before.clone();
    after.shards[0].replicas[0].address = free_address().into();
    assert_eq!(apply(&node, vec![after.clone()]).await, []);
    peer.expect_end().await;
    ready(&node).await;
    connect(address(&after)).await.ask("GET k", "$1\r\nv\r\n").await;
    assert_eq!(world.ownership(&after).await.epoch, Epoch::new(2));
    // The port can be used by another replica at once.
    let mut next = named("next", 2);
    next.shards[0].replicas[0].address = address(&after).into();
    assert_eq!(apply(&node, vec![next.clone()]).await, []);
    ready(&node).await;
    connect(address(&next)).await.ask("GET k", "$-1\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_new_layout_takes_effect_for_existing_connections() {
    let world = World::new();
    let mut layout = two_shards();
    layout.shards[0].replicas[0].address = free_address().into();
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let mut peer = connect(address(&layout)).await;
    // `a` is in slot 15495.
    peer.ask("GET a", "-MOVED 15495 127.0.0.1:7001\r\n").await;
    layout.shards[1].replicas[0].address = "127.0.0.9:7777".parse().unwrap();
    layout.spec.memory_bytes = 1;
    assert_eq!(apply(&node, vec![layout.clone()]).await, []);
    peer.ask("GET a", "-MOVED 15495 127.0.0.9:7777\r\n").await;
    peer.request("CLUSTER SLOTS").await;
    peer.skip_until("127.0.0.9\r\n:7777\r\n").await;
    peer.skip_until("\r\n*0\r\n").await;
    peer.request("SET b v").await;
    peer.expect("-OOM ").await;
    peer.skip_until("\r\n").await;
    // The connection stays open.
    layout.spec.memory_bytes = 1 << 20;
    assert_eq!(apply(&node, vec![layout]).await, []);
    peer.ask("SET b v", "+OK\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_layout_that_moves_slots_between_shards_is_refused() {
    let world = World::new();
    let mut layout = two_shards();
    layout.shards[0].replicas[0].address = free_address().into();
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let mut peer = connect(address(&layout)).await;
    let mut all_here = layout.clone();
    all_here.shards[0].slots = vec![SlotRange { first: 0, last: 16_383 }];
    all_here.shards.pop();
    all_here.spec.memory_bytes = 1;
    let refused = apply(&node, vec![all_here]).await;
    assert_refused(&refused, "c", None, "slot 8192 was in");
    peer.ask("GET a", "-MOVED 15495 127.0.0.1:7001\r\n").await;
    peer.ask("SET b v", "+OK\r\n").await;
    assert_eq!(apply(&node, vec![layout]).await, []);
    node.stop().await;
}

#[tokio::test]
async fn a_new_certificate_is_used_for_new_connections() {
    let world = World::new();
    let (first, second) = (certificate(), certificate());
    let mut layout = named("c", 1);
    layout.tls = Some(first.0.clone());
    let node = world.start_ready(NODE, vec![layout.clone()]).await;
    let mut peer = connect_tls(address(&layout), &first.1).await.unwrap();
    peer.ask("SET k v", "+OK\r\n").await;
    layout.tls = Some(second.0.clone());
    assert_eq!(apply(&node, vec![layout.clone()]).await, []);
    let mut newer = connect_tls(address(&layout), &second.1).await.unwrap();
    newer.ask("GET k", "$1\r\nv\r\n").await;
    peer.ask("GET k", "$1\r\nv\r\n").await;
    assert!(connect_tls(address(&layout), &first.1).await.is_err());
    node.stop().await;
}

fn certificate() -> (ServerCertificate, CertificateDer<'static>) {
    certificate_of(&["localhost"])
}

fn certificate_of(names: &[&str]) -> (ServerCertificate, CertificateDer<'static>) {
    let names: Vec<_> = names.iter().map(|&name| name.to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    let shown = ServerCertificate {
        certificate_pem: made.cert.pem(),
        key: crate::layout::PrivateKey::Pem(made.signing_key.serialize_pem()),
    };
    (shown, made.cert.der().clone())
}

type TlsPeer = Peer<tokio_rustls::client::TlsStream<TcpStream>>;

async fn connect_tls(address: SocketAddr, trusted: &CertificateDer<'static>) -> std::io::Result<TlsPeer> {
    connect_tls_to("localhost", address, trusted).await
}

async fn connect_tls_to(
    name: &'static str,
    address: SocketAddr,
    trusted: &CertificateDer<'static>,
) -> std::io::Result<TlsPeer> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let provider = Arc::new(tenure_tenant::testing::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from(name).unwrap();
    Ok(Peer(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

/// Returns a cluster with one shard on two nodes.
fn shared() -> ClusterLayout {
    let mut layout = named("shared", 1);
    layout.shards[0].replicas.push(ReplicaLayout {
        node: OTHER,
        address: free_address().into(),
        shares_port: false,
    });
    layout
}

#[tokio::test]
async fn a_layout_can_hand_a_shard_over_to_another_node() {
    let world = World::new();
    let mut layout = shared();
    let nodes = world.start_all([NODE, OTHER], std::slice::from_ref(&layout)).await;
    ready(&nodes[0]).await;
    ready(&nodes[1]).await;
    let mut peer = connect(layout.shards[0].replicas[0].address.socket().unwrap()).await;
    peer.ask("SET k v", "+OK\r\n").await;
    reported(&nodes[1], |report| report[0].lsn.is_some()).await;
    layout.shards[0].primary = OTHER;
    layout.shards[0].give_up = Some(Epoch::new(1));
    peer.ask("SET k w", "+OK\r\n").await;
    for node in &nodes {
        assert_eq!(apply(node, vec![layout.clone()]).await, []);
    }
    let report = reported(&nodes[1], |report| report[0].standing == Standing::Primary).await;
    assert_eq!(report[0].epoch, Epoch::new(2));
    connect(layout.shards[0].replicas[1].address.socket().unwrap())
        .await
        .ask("GET k", "$1\r\nw\r\n")
        .await;
    let report = reported(&nodes[0], |report| {
        report[0].standing == Standing::Replica && report[0].epoch == Epoch::new(2)
    });
    let report = report.await;
    assert_eq!(
        (report[0].keys, report[0].clients),
        (1, 1),
        "its client is still connected"
    );
    let to = layout.shards[0].replicas[1].address.clone();
    let moved = format!("-MOVED 7629 {to}\r\n");
    peer.ask("SET k x", &moved).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_node_is_ready_although_a_replica_is_being_removed() {
    let world = World::new();
    // The first choice never starts, so the replica never settles.
    let mut layout = shared();
    layout.shards[0].primary = OTHER;
    let node = world.start(NODE, vec![layout]).await;
    reported(&node, |report| {
        report.iter().any(|replica| replica.standing == Standing::Replica)
    })
    .await;
    assert!(!node.report()[0].has_settled);
    {
        let waits = node.ready();
        tokio::pin!(waits);
        assert!(futures::poll!(&mut waits).is_pending());
        assert_eq!(apply(&node, Vec::new()).await, []);
        tokio::time::timeout(SOON, waits).await.unwrap();
    }
    node.stop().await;
}

#[tokio::test]
async fn applying_a_layout_again_or_cancelling_that_disturbs_nothing() {
    let world = World::new();
    let (a, b) = (named("a", 1), named("b", 2));
    let node = world.start_ready(NODE, vec![a.clone()]).await;
    for polls in 0..6 {
        let clusters = if polls % 2 == 0 {
            vec![b.clone()]
        } else {
            vec![a.clone()]
        };
        let none = BTreeSet::new();
        let half = node.apply(Layout::of(clusters), &none);
        tokio::pin!(half);
        for _ in 0..polls {
            if futures::poll!(&mut half).is_ready() {
                break;
            }
            tokio::task::yield_now().await;
        }
    }
    for _ in 0..2 {
        assert_eq!(apply(&node, vec![a.clone(), b.clone()]).await, []);
    }
    ready(&node).await;
    connect(address(&b)).await.ask("SET k v", "+OK\r\n").await;
    connect(address(&a)).await.ask("SET k v", "+OK\r\n").await;
    node.stop().await;
}

/// Starts a node whose removals wait for the log until the gate opens.
async fn with_a_gate(world: &World, clusters: Vec<ClusterLayout>) -> (DataNode, FaultyLog) {
    let log = FaultyLog::new(world.log.clone());
    let mut node = world.start_with(log.clone(), NODE, clusters).await;
    node.removal_timeout = Duration::from_millis(20);
    ready(&node).await;
    (node, log)
}

#[tokio::test]
async fn a_replica_that_waits_for_a_slow_removal_is_refused_and_hosted_later() {
    let world = World::new();
    let (before, other) = (named("c", 1), named("other", 2));
    let (node, log) = with_a_gate(&world, vec![before.clone(), other.clone()]).await;
    connect(address(&before)).await.ask("SET k v", "+OK\r\n").await;
    let mut peer = connect(address(&other)).await;
    let mut after = before.clone();
    after.shards[0].replicas[0].address = free_address().into();
    let clusters = vec![after.clone(), other];
    log.close();
    for _ in 0..2 {
        let refused = apply(&node, clusters.clone()).await;
        assert_refused(&refused, "c", Some(after.shards[0].stream), "waits for the removal of");
        assert!(
            TcpStream::connect(address(&after)).await.is_err(),
            "its port is not bound yet"
        );
        assert_eq!(
            node.report().len(),
            2,
            "the old replica is reported until its removal is complete"
        );
        peer.ask("PING", "+PONG\r\n").await;
    }
    log.open();
    reported(&node, |report| report.len() == 1).await;
    assert_eq!(apply(&node, clusters).await, []);
    ready(&node).await;
    assert_eq!(node.report().len(), 2);
    connect(address(&after)).await.ask("GET k", "$1\r\nv\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn two_replicas_can_exchange_their_ports_even_if_one_removal_is_slow() {
    let world = World::new();
    let log = FaultyLog::new(world.log.clone());
    // The first replica follows another node, so its removal is fast. The second one has an epoch to release.
    let (mut first, mut second) = (shared(), named("second", 2));
    first.shards[0].primary = OTHER;
    let mut node = world
        .start_with(log.clone(), NODE, vec![first.clone(), second.clone()])
        .await;
    node.removal_timeout = Duration::from_millis(200);
    let is_primary = |replica: &ReplicaReport| replica.standing == Standing::Primary;
    reported(&node, |report| report.iter().any(is_primary)).await;
    let ports = (address(&first).into(), address(&second).into());
    (
        second.shards[0].replicas[0].address,
        first.shards[0].replicas[0].address,
    ) = ports;
    let clusters = vec![first, second.clone()];
    log.close();
    let refused = apply(&node, clusters.clone()).await;
    assert!(refused.iter().any(|refused| refused.cluster.name == "second"));
    log.open();
    node.removal_timeout = SOON;
    assert_eq!(apply(&node, clusters).await, []);
    reported(&node, |report| report.iter().any(is_primary)).await;
    connect(address(&second)).await.ask("SET k v", "+OK\r\n").await;
    node.stop().await;
}

#[tokio::test]
async fn a_new_replica_waits_for_the_removal_of_another_one_of_the_same_stream() {
    let world = World::new();
    let before = named("c", 1);
    let (mut node, log) = with_a_gate(&world, vec![before.clone()]).await;
    node.removal_timeout = SOON;
    let mut after = before.clone();
    after.shards[0].replicas[0].address = free_address().into();
    log.close();
    {
        let clusters = vec![after.clone()];
        let none = BTreeSet::new();
        let applying = node.apply(Layout::of(clusters), &none);
        tokio::pin!(applying);
        // The port is closed, but the removal still waits for the log.
        while TcpStream::connect(address(&before)).await.is_ok() {
            assert!(futures::poll!(&mut applying).is_pending());
        }
        assert!(futures::poll!(&mut applying).is_pending());
        log.open();
        assert_eq!(tokio::time::timeout(SOON, applying).await.unwrap(), []);
    }
    ready(&node).await;
    assert_eq!(world.ownership(&after).await.epoch, Epoch::new(2));
    node.stop().await;
}
