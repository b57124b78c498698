//! Starts and ends of the processes of tenants.

use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::process::ExitStatus;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::io::AsyncReadExt;

use super::gateway::{EMPTY, apply_all, stable};
use super::many::until_dormant;
use super::sleep::sleepy;
use super::*;
use crate::layout::Users;
use crate::{Bounds, Child, Memory, Program, SocketMemory, Usage};

/// Launcher that lets a test see, end and inflate the tenants.
struct Watching {
    threads: InProcess,
    is_broken: AtomicBool,
    children: Mutex<Vec<Arc<Seen>>>,
    running_max: AtomicU64,
    available_bytes: AtomicU64,
    sockets_are_full: AtomicBool,
}

struct Seen {
    child: Arc<dyn Child>,
    usage: Mutex<Usage>,
    measurements: AtomicU64,
    bounds: Mutex<Option<Bounds>>,
    has_ended: AtomicBool,
}

impl Launcher for Watching {
    fn launch(&self, program: Program, tenant: TenantId, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        if self.is_broken.load(Ordering::SeqCst) {
            return Err(io::Error::other("no processes left"));
        }
        let seen = Arc::new(Seen {
            child: self.threads.launch(program, tenant, socket)?,
            usage: Mutex::default(),
            measurements: AtomicU64::new(0),
            bounds: Mutex::default(),
            has_ended: AtomicBool::new(false),
        });
        let mut children = self.children.lock().unwrap();
        children.push(Arc::clone(&seen));
        let running = children.iter().filter(|child| !child.has_ended.load(Ordering::SeqCst));
        self.running_max.fetch_max(running.count() as u64, Ordering::SeqCst);
        Ok(seen)
    }

    fn available_bytes(&self) -> u64 {
        self.available_bytes.load(Ordering::SeqCst)
    }

    fn socket_memory(&self) -> SocketMemory {
        SocketMemory {
            used_bytes: u64::from(self.sockets_are_full.load(Ordering::SeqCst)) << 30,
            pressure_bytes: 1 << 20,
        }
    }

    fn queued_bytes(&self) -> HashMap<u64, u64> {
        let files = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        let files = files.flat_map(|file| std::fs::metadata(file.path()));
        // Far less than the excess, so that all are reset, also those for heartbeats.
        let bytes = self.socket_memory().used_bytes / 1024;
        files.map(|file| (file.ino(), bytes)).collect()
    }
}

impl Seen {
    fn hold(&self, mib: u64) {
        self.usage.lock().unwrap().memory_bytes = mib << 20;
    }

    /// Waits until the node has measured it, and acted on that.
    async fn until_judged(&self) {
        let before = self.measurements.load(Ordering::SeqCst);
        until(async || self.measurements.load(Ordering::SeqCst) > before + 1).await;
    }

    fn limit_mib(&self) -> u64 {
        self.bounds.lock().unwrap().unwrap().memory_bytes_max >> 20
    }
}

impl Child for Seen {
    fn usage(&self) -> Usage {
        self.measurements.fetch_add(1, Ordering::SeqCst);
        *self.usage.lock().unwrap()
    }

    fn bound(&self, bounds: Bounds) -> io::Result<()> {
        *self.bounds.lock().unwrap() = Some(bounds);
        Ok(())
    }

    fn end(&self) -> io::Result<Option<ExitStatus>> {
        self.has_ended.store(true, Ordering::SeqCst);
        self.child.end()
    }
}

impl Watching {
    async fn start(world: &World, options: DataNodeOptions, clusters: &[ClusterLayout]) -> (DataNode, Arc<Self>) {
        let watching = Arc::new(Self {
            threads: world.threads(compiler()),
            is_broken: AtomicBool::default(),
            children: Mutex::default(),
            running_max: AtomicU64::default(),
            available_bytes: AtomicU64::new(u64::MAX),
            sockets_are_full: AtomicBool::default(),
        });
        let node = (world.launch(
            options,
            world.log.clone(),
            Arc::clone(&watching) as _,
            clusters.to_vec(),
        ))
        .await;
        ready(&node).await;
        (node, watching)
    }

    fn child(&self, number: usize) -> Arc<Seen> {
        Arc::clone(&self.children.lock().unwrap()[number])
    }
}

/// Lets the lease of an owner that has ended expire, and waits until its shard has the next one.
async fn next_owner(world: &World, node: &DataNode, cluster: &ClusterLayout) {
    let stream = cluster.shards[0].stream;
    let serves =
        |one: &ReplicaReport| (one.stream, one.standing, one.epoch) == (stream, Standing::Primary, Epoch::new(2));
    until(async || {
        world.clock.advance(Duration::from_millis(10));
        node.report().iter().any(serves)
    })
    .await;
}

#[tokio::test]
async fn a_tenant_has_one_process_which_starts_again_after_a_crash_and_disturbs_no_other() {
    let (world, red, blue) = (World::new(), of_tenant("red", 1), of_tenant("blue", 2));
    let clusters = [red.clone(), blue.clone(), named("also-red", 3)];
    let (node, launcher) = Watching::start(&world, DataNodeOptions::new(NODE, 1), &clusters).await;
    assert_eq!(launcher.children.lock().unwrap().len(), 2);
    let (mut victim, mut neighbour) = (connect(address(&red)).await, connect(address(&blue)).await);
    victim.ask("SET k red", "+OK\r\n").await;
    neighbour.ask("SET k blue", "+OK\r\n").await;

    launcher.is_broken.store(true, Ordering::SeqCst);
    launcher.child(0).end().unwrap();
    victim.expect_end().await;
    let says_why = |report: &ReplicaReport| {
        let reason = report.trouble.as_ref().map(|trouble| &trouble.reason);
        report.standing == Standing::Loading && reason.is_some_and(|reason| reason.contains("no processes left"))
    };
    let reports = reported(&node, |all| all.iter().filter(|one| says_why(one)).count() == 2).await;
    assert_eq!(reports[1].standing, Standing::Primary);

    launcher.is_broken.store(false, Ordering::SeqCst);
    next_owner(&world, &node, &red).await;
    connect(address(&red)).await.ask("GET k", "$3\r\nred\r\n").await;
    neighbour.ask("GET k", "$4\r\nblue\r\n").await;
    assert_eq!(world.ownership(&blue).await.epoch, Epoch::new(1));
    node.stop().await;
    let children = launcher.children.lock().unwrap();
    assert!(children.len() == 3 && children.iter().all(|child| child.has_ended.load(Ordering::SeqCst)));
}

#[tokio::test]
async fn a_node_that_lacks_memory_ends_only_the_tenant_that_is_furthest_beyond_its_reservation() {
    let (world, mut clusters) = (
        World::new(),
        [of_tenant("red", 1), of_tenant("blue", 2), of_tenant("green", 3)],
    );
    for (cluster, memory_bytes) in clusters.iter_mut().zip([8 << 20, 1 << 30, 8 << 20]) {
        cluster.spec.memory_bytes = memory_bytes;
    }
    let mut options = DataNodeOptions::new(NODE, 1);
    options.memory.tenants_bytes_max = 600 << 20;
    let (node, launcher) = Watching::start(&world, options, &clusters).await;
    let mut wasteful = connect(address(&clusters[0])).await;
    wasteful.ask("SET last v", "+OK\r\n").await;
    for (number, mib) in [(0, 100), (2, 50), (1, 500)] {
        launcher.child(number).hold(mib);
    }
    wasteful.expect_end().await;
    next_owner(&world, &node, &clusters[0]).await;
    connect(address(&clusters[0]))
        .await
        .ask("GET last", "$1\r\nv\r\n")
        .await;
    assert_eq!(failures(&node), "red [0, 0, 1]");
    node.stop().await;
}

/// Returns the tenants that have failed, and how often they have crashed, were stuck, and lacked memory.
fn failures(node: &DataNode) -> String {
    let all = node.tenants.restarts().into_iter();
    Vec::from_iter(all.map(|one| format!("{} {:?}", one.tenant_name, one.counts))).join(", ")
}

/// Starts red and blue with 1 GiB each, an allowance of 100 MiB, and 200 MiB that the machine has to keep free.
async fn bounded(world: &World) -> (DataNode, Arc<Watching>, [ClusterLayout; 2]) {
    bounded_to(world, u64::MAX).await
}

async fn bounded_to(world: &World, tenants_bytes_max: u64) -> (DataNode, Arc<Watching>, [ClusterLayout; 2]) {
    let mut clusters = [of_tenant("red", 1), of_tenant("blue", 2)];
    (clusters.iter_mut()).for_each(|cluster| cluster.spec.memory_bytes = 1 << 30);
    let memory = Memory {
        allowance_bytes: 100 << 20,
        tenants_bytes_max,
        spare_bytes: 200 << 20,
    };
    let options = DataNodeOptions {
        memory,
        ..DataNodeOptions::new(NODE, 1)
    };
    let (node, launcher) = Watching::start(world, options, &clusters).await;
    // A process may start before its replicas are known. Its limit then rises with the next look of the watch.
    until(async || [0, 1].map(|number| launcher.child(number).limit_mib()) == [2148; 2]).await;
    (node, launcher, clusters)
}

#[tokio::test]
async fn a_tenant_beyond_its_memory_or_its_threads_is_ended_although_the_node_has_room() {
    let (node, launcher, _) = bounded(&World::new()).await;
    let (red, blue) = (launcher.child(0), launcher.child(1));
    red.hold(2148);
    blue.usage.lock().unwrap().threads = 80;
    blue.until_judged().await;
    assert_eq!(failures(&node), "");
    red.hold(2149);
    blue.usage.lock().unwrap().threads = 81;
    until(async || failures(&node) == "red [0, 0, 1], blue [1, 0, 0]").await;
    node.stop().await;
}

#[tokio::test]
async fn a_limit_rises_with_the_reservation_and_falls_only_when_the_memory_is_free() {
    let (node, launcher, mut clusters) = bounded(&World::new()).await;
    let red = launcher.child(0);
    clusters[0].spec.memory_bytes = 4 << 30;
    assert_eq!(apply(&node, clusters.to_vec()).await, []);
    until(async || red.limit_mib() == 8292).await;
    red.hold(4000);
    clusters[0].spec.memory_bytes = 512 << 20;
    assert_eq!(apply(&node, clusters.to_vec()).await, []);
    red.until_judged().await;
    assert_eq!((red.limit_mib(), &*failures(&node)), (8292, ""));
    // Otherwise the kernel would rather end a neighbour that has got the rest.
    assert_eq!(red.bounds.lock().unwrap().unwrap().reserved_bytes, 512 << 20);
    red.hold(512);
    until(async || red.limit_mib() == 1124).await;
    node.stop().await;
}

#[tokio::test]
async fn a_machine_that_lacks_memory_ends_a_tenant_only_if_that_helps() {
    let (node, launcher, _) = bounded(&World::new()).await;
    let (red, blue) = (launcher.child(0), launcher.child(1));
    red.hold(1024 + 150);
    blue.hold(1024 + 199);
    launcher.available_bytes.store(100 << 20, Ordering::SeqCst);
    blue.until_judged().await;
    assert_eq!(failures(&node), "");
    blue.hold(1024 + 200);
    until(async || failures(&node) == "blue [0, 0, 1]").await;
    node.stop().await;
}

#[tokio::test]
async fn a_tenant_that_keeps_the_memory_of_an_ended_reservation_is_spared_only_for_one_that_is_far_beyond() {
    for (blue_mib, expected) in [(199, "red [0, 0, 1]"), (200, "blue [0, 0, 1]")] {
        let (node, launcher, mut clusters) = bounded_to(&World::new(), 2048 << 20).await;
        let (red, blue) = (launcher.child(0), launcher.child(1));
        red.hold(1000);
        red.until_judged().await;
        clusters[0].spec.memory_bytes = 8 << 20;
        assert_eq!(apply(&node, clusters.to_vec()).await, []);
        blue.hold(1024 + blue_mib);
        until(async || !failures(&node).is_empty()).await;
        assert_eq!(failures(&node), expected);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_reservation_for_which_the_node_has_no_room_protects_nobody() {
    let mut clusters = [of_tenant("blue", 1), of_tenant("red", 2)];
    (clusters.iter_mut()).for_each(|cluster| cluster.spec.memory_bytes = 1 << 30);
    let mut options = DataNodeOptions::new(NODE, 1);
    (options.memory_bytes, options.memory.tenants_bytes_max) = (1536 << 20, 2000 << 20);
    let (node, launcher) = Watching::start(&World::new(), options, &clusters).await;
    launcher.child(0).hold(1024 + 10);
    launcher.child(1).hold(1000);
    until(async || !failures(&node).is_empty()).await;
    assert_eq!(failures(&node), "red [0, 0, 1]");
    node.stop().await;
}

#[tokio::test]
async fn a_machine_that_lacks_memory_for_sockets_resets_clients_however_they_have_come() {
    let (world, cluster) = (World::new(), named("c", 1));
    let [(url, gateway), (forwarded, of_other)] = [(); 2].map(|()| stable(&[&cluster]));
    let (node, launcher) = Watching::start(&world, DataNodeOptions::new(NODE, 1), &[]).await;
    let (entry, of_entry) = Watching::start(&world, DataNodeOptions::new(EMPTY, 1), &[]).await;
    apply_all(&node, vec![cluster.clone()], &gateway).await;
    ready(&node).await;
    apply_all(&entry, Vec::new(), &of_other).await;
    for (address, machine) in [(forwarded, &of_entry), (url, &launcher), (address(&cluster), &launcher)] {
        machine.sockets_are_full.store(false, Ordering::SeqCst);
        let mut client = connect(address).await;
        client.ask("SET k v", "+OK\r\n").await;
        machine.sockets_are_full.store(true, Ordering::SeqCst);
        let read = tokio::time::timeout(SOON, client.0.read_u8()).await.unwrap();
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
    entry.stop().await;
    node.stop().await;
}

#[tokio::test]
async fn strangers_start_a_bounded_number_of_processes_and_keep_no_client_from_another_address_out() {
    const STRANGERS_MAX: usize = 34;
    let (world, count) = (World::new(), u32::try_from(STRANGERS_MAX).unwrap() + 8);
    let locked = |number| ClusterLayout {
        users: Users::of_default(Some(<sha2::Sha256 as sha2::Digest>::digest("secret").into())),
        ..sleepy(of_tenant(&format!("t{number}"), number))
    };
    let clusters = Vec::from_iter((1..=count).map(locked));
    let mut options = DataNodeOptions::new(NODE, 1);
    options.memory.tenants_bytes_max = STRANGERS_MAX as u64 * (64 << 20);
    let (node, launcher) = Watching::start(&world, options, &clusters).await;
    until_dormant(&node).await;
    until(async || (launcher.children.lock().unwrap().iter()).all(|child| child.has_ended.load(Ordering::SeqCst)))
        .await;
    launcher.running_max.store(0, Ordering::SeqCst);

    let mut strangers = Vec::new();
    for cluster in &clusters[1..] {
        let mut stranger = connect(address(cluster)).await;
        stranger.request("PING").await;
        if strangers.len() < STRANGERS_MAX {
            stranger.expect("-NOAUTH").await;
        }
        strangers.push(stranger);
    }
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let mut client = Peer(socket.connect(address(&clusters[0])).await.unwrap());
    client.ask("AUTH secret", "+OK\r\n").await;
    strangers.last_mut().unwrap().expect("-NOAUTH").await;
    client.ask("SET k v", "+OK\r\n").await;
    assert!(launcher.running_max.load(Ordering::SeqCst) <= STRANGERS_MAX as u64 + 1);
    assert!(node.tenants.restarts().is_empty(), "an eviction is no failure");
    drop((strangers, client));
    until_dormant(&node).await;
    node.stop().await;
}
