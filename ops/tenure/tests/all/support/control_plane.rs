//! Platform of real processes with a control plane, which is used through the real command line.

pub(crate) mod cluster;
pub(crate) mod command_line;
pub(crate) mod load;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::StreamExt;
use tempfile::TempDir;
use tenure_admin::{ClusterChange, Event, List, LogGroups, Node, Replica, ReplicaRole, Shard};
use tenure_devcluster::{
    ControlNode, DataNodes, Fleet, LogNodes, Platform, PlatformOptions, Ports, Profile, SnapshotNode,
};
use tenure_log::{Log, StreamStatus};
use tenure_log_node::QuorumLog;
use tenure_proxies::{Delay, Direction, Flow, Proxy, Seen, redirect};
use tenure_types::{NodeId, StreamId};

use self::cluster::Cluster;
use self::command_line::CommandLine;
use super::log_client::log_client;
use super::small_disk::SmallDisk;
use super::wait::{until, until_true};
use super::{SEGMENT_BYTES, save_outputs};

/// Tenant of every cluster.
pub(crate) const TENANT: &str = "demo";

/// Number of ports that a platform with a [`Shape::first_port`] may use.
pub(crate) const FIXED_PORTS: u16 = 100;

/// Size and settings of a platform.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) log_nodes: u64,
    pub(crate) log_groups: u32,
    /// Time that is added to each round trip between two log nodes.
    pub(crate) log_round_trip: Option<Duration>,
    /// Limit on the log's disk usage. Credit ends below it.
    pub(crate) log_cap_bytes: u64,
    pub(crate) data_nodes: u16,
    pub(crate) ports_per_node: u16,
    /// First of [`FIXED_PORTS`] ports. `None`: any free ones.
    pub(crate) first_port: Option<u16>,
    pub(crate) rescue_after_seconds: Option<u64>,
    pub(crate) replace_after_seconds: Option<u64>,
    pub(crate) certificate_seconds: Option<u64>,
    pub(crate) profile: Profile,
    /// Size of new records after which the snapshotter makes a snapshot. `None`: there is no snapshotter.
    pub(crate) snapshot_after_bytes: Option<u64>,
}

impl Default for Shape {
    fn default() -> Self {
        Self {
            log_nodes: 1,
            log_groups: 1,
            log_round_trip: None,
            log_cap_bytes: 1 << 30,
            data_nodes: 3,
            ports_per_node: 6,
            first_port: None,
            rescue_after_seconds: None,
            replace_after_seconds: None,
            certificate_seconds: None,
            profile: Profile::Fast,
            snapshot_after_bytes: None,
        }
    }
}

impl Shape {
    pub(crate) fn with_log_nodes(self, log_nodes: u64) -> Self {
        Self { log_nodes, ..self }
    }

    pub(crate) fn with_data_nodes(self, data_nodes: u16) -> Self {
        Self { data_nodes, ..self }
    }

    pub(crate) fn with_snapshots_after(mut self, bytes: u64) -> Self {
        self.snapshot_after_bytes = Some(bytes);
        self
    }

    /// Chooses the timers of production, so that no lease expires and no shard fails over because this machine is busy.
    pub(crate) fn with_long_leases(mut self) -> Self {
        self.profile = Profile::Conservative;
        self
    }
}

/// Owner and replicas of a shard.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    epoch: u64,
    owner: Option<String>,
    preferred: String,
    replicas: Vec<(String, String)>,
}

/// Running platform.
pub(crate) struct Plane {
    pub(crate) snapshot: Option<SnapshotNode>,
    pub(crate) data: DataNodes,
    pub(crate) control: ControlNode,
    pub(crate) log: LogNodes,
    pub(crate) shell: CommandLine,
    /// Relays in front of the log nodes, in their order, if there is a [`Shape::log_round_trip`].
    pub(crate) delays: Vec<Delay>,
    name: &'static str,
    folder: TempDir,
}

impl Plane {
    /// Starts a platform with a tenant and without clusters.
    pub(crate) async fn start(name: &'static str, shape: Shape) -> Self {
        let mut plane = Self::without_data_nodes(name, shape).await;
        plane.start_nodes().await;
        plane
    }

    /// Starts a platform whose data nodes and snapshotter do not run yet.
    pub(crate) async fn without_data_nodes(name: &'static str, shape: Shape) -> Self {
        Self::with_log_on(&[], name, shape).await
    }

    /// Like [`Self::without_data_nodes`]. The first log nodes have these disks.
    pub(crate) async fn with_log_on(disks: &[SmallDisk], name: &'static str, shape: Shape) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut options = PlatformOptions::new(Path::new(env!("CARGO_BIN_EXE_tenure")), folder.path());
        (options.log.count, options.log.groups) = (shape.log_nodes, shape.log_groups);
        (options.log.cap_bytes, options.log.profile) = (shape.log_cap_bytes, shape.profile);
        options.log.segment_bytes = Some(SEGMENT_BYTES);
        options.control.rescue_after_seconds = shape.rescue_after_seconds;
        options.control.replace_after_seconds = shape.replace_after_seconds;
        options.control.certificate_seconds = shape.certificate_seconds;
        (options.data.count, options.data.profile) = (shape.data_nodes, shape.profile);
        options.data.ports_per_node = shape.ports_per_node;
        options.snapshot.after_bytes = shape.snapshot_after_bytes;
        if let Some(first) = shape.first_port {
            (options.control.ports, options.log.ports) = (Ports::From(first), Ports::From(first + 2));
            (options.control.client_ports, options.data.ports) = (Ports::From(first + 10), Ports::From(first + 40));
        }
        for (disk, node) in disks.iter().zip(1..) {
            disk.link_at(&options.log.folder.join(format!("log-{node}/data")));
        }
        let mut platform = Platform::prepare(options).await.unwrap();
        let delays = shape
            .log_round_trip
            .map(|round_trip| Delay::between(&platform.log, round_trip).unwrap());
        platform.start_control().await.unwrap();
        let Platform {
            snapshot,
            data,
            control,
            log,
        } = platform;
        let url = format!("https://{}", control.api());
        let shell = CommandLine::new(url, control.token().unwrap(), control.authority(), folder.path());
        shell.succeeds(&["tenant", "create", TENANT]);
        Self {
            // Without a size for snapshots there are none.
            snapshot: shape.snapshot_after_bytes.map(|_| snapshot),
            data,
            control,
            log,
            shell,
            delays: delays.unwrap_or_default(),
            name,
            folder,
        }
    }

    /// Starts the data nodes, and the snapshotter if there is one.
    pub(crate) async fn start_nodes(&mut self) {
        if let Some(snapshotter) = &mut self.snapshot {
            snapshotter.launch_all().unwrap();
            snapshotter.wait_all_ready().await.unwrap();
        }
        self.start_data().await;
    }

    /// Starts the data nodes.
    pub(crate) async fn start_data(&mut self) {
        self.data.launch_all().unwrap();
        self.data.wait_all_ready().await.unwrap();
    }

    /// Kills all data nodes with `kill -9`, and starts them again.
    pub(crate) async fn crash_data(&mut self) {
        self.data.kill_all().await.unwrap();
        self.start_data().await;
    }

    /// Changes the configuration of a data node that does not run. Returns the previous one.
    pub(crate) fn edit_config(&self, node: NodeId, edit: impl FnOnce(&mut toml::Table)) -> toml::Table {
        edit_config(&self.data, node, edit)
    }

    /// Makes the data nodes and the snapshotter use an S3 bucket from their next start on. Returns the proxy in front of the server.
    pub(crate) async fn store_snapshots_in(&mut self, bucket: &str, server: SocketAddr) -> Proxy {
        // The control plane would refuse another store than its own, and its backups would disturb the counts of the proxy.
        edit_config(&self.control, self.control.id(), |config| {
            drop(config.remove("snapshots"))
        });
        self.crash_control().await;
        let proxy = Proxy::start(server).await.unwrap();
        let credentials = self.snapshots().join("credentials.toml");
        fs::write(
            &credentials,
            "access_key_id = \"key\"\nsecret_access_key = \"secret\"\n",
        )
        .unwrap();
        let store: toml::Table = [
            format!("bucket = {bucket:?}"),
            "prefix = \"tenure\"".to_owned(),
            "region = \"eu-central-1\"".to_owned(),
            format!("endpoint = \"http://{}\"", proxy.address()),
            format!("credentials_file = {credentials:?}"),
        ]
        .join("\n")
        .parse()
        .unwrap();
        let fleets: [&Fleet; 2] = [&self.data, self.snapshot.as_ref().unwrap()];
        for fleet in fleets {
            for node in fleet.nodes() {
                let store = toml::Value::Table(store.clone());
                edit_config(fleet, node, |config| _ = config.insert("snapshots".to_owned(), store));
            }
        }
        proxy
    }

    /// Kills the snapshotter with `kill -9` when it has sent this many bytes to its store, whose responses no longer
    /// reach it then. Starts another one.
    pub(crate) async fn kill_snapshotter_at(&mut self, sent_bytes: u64, store: &Proxy) {
        let snapshotter = self.snapshot.as_mut().unwrap();
        let has_sent = |seen: &Seen| seen.passed_bytes(Direction::ToServer) > sent_bytes;
        // The proxy reports at once, but its timeout is shorter than the time that a snapshotter on a busy machine may need.
        until_true("the snapshotter is at work", async || {
            store.until(has_sent).await.is_ok()
        })
        .await;
        store.set_both(Flow::Hold);
        let id = snapshotter.id();
        snapshotter.kill(id).await.unwrap();
        store.heal();
        snapshotter.restart(id).await.unwrap();
    }

    /// Puts a proxy between each data node and the control plane, from the next start of the node on.
    pub(crate) async fn proxies(&self) -> BTreeMap<NodeId, Proxy> {
        let mut proxies = BTreeMap::new();
        for node in self.data.nodes() {
            proxies.insert(node, proxy(&self.data, node, self.control.nodes_port()).await);
        }
        proxies
    }

    /// Returns the folder of the object store.
    pub(crate) fn snapshots(&self) -> PathBuf {
        self.folder.path().join("snapshots")
    }

    /// Kills the control plane with `kill -9`.
    pub(crate) async fn kill_control(&self) {
        self.control.kill(self.control.id()).await.unwrap();
    }

    /// Starts another process in the folder of the control plane.
    pub(crate) async fn restart_control(&mut self) {
        let id = self.control.id();
        self.control.restart(id).await.unwrap();
    }

    /// Kills the control plane with `kill -9`, and starts it again.
    pub(crate) async fn crash_control(&mut self) {
        self.kill_control().await;
        self.restart_control().await;
    }

    /// Restarts the control plane with this section in its configuration.
    pub(crate) async fn configure_control(&mut self, name: &str, section: toml::Table) {
        let insert = |config: &mut toml::Table| _ = config.insert(name.to_owned(), section.into());
        edit_config(&self.control, self.control.id(), insert);
        self.crash_control().await;
    }

    /// Runs a command that must succeed, and returns its output. Spaces separate its arguments.
    pub(crate) fn tenure(&self, line: &str) -> String {
        self.shell.succeeds(&Vec::from_iter(line.split(' ')))
    }

    /// Creates a standalone cluster, and waits until it serves.
    pub(crate) fn create_standalone(&self, name: &str, replicas: u8) -> Cluster {
        let flags = ["--mode", "standalone", "--replicas", &replicas.to_string()];
        self.shell.create(name, &flags)
    }

    /// Creates a cluster with one shard in cluster mode, and waits until it serves.
    pub(crate) fn create(&self, name: &str, replicas: u8) -> Cluster {
        let replicas = replicas.to_string();
        self.shell.create(name, &["--replicas", &replicas])
    }

    /// Returns a cluster as the command line shows it.
    pub(crate) fn show(&self, cluster: &str) -> ClusterChange {
        self.shell.json(&["cluster", "show", cluster])
    }

    /// Returns the shard of a cluster with one shard.
    pub(crate) fn shard(&self, cluster: &str) -> Shard {
        let [shard] = self.show(cluster).shards.try_into().expect("one shard");
        shard
    }

    /// Waits until the owner of the shard's newest epoch serves. Returns its node and its replica.
    pub(crate) async fn primary(&self, cluster: &str) -> (NodeId, Replica) {
        until("the owner of the shard answers", async || {
            let shard = self.shard(cluster);
            let owner = shard.owner?;
            let mut replicas = shard.replicas.into_iter();
            let primary = replicas.find(|replica| replica.node == owner && replica.role == ReplicaRole::Primary)?;
            Some((node_of(&owner), primary))
        })
        .await
    }

    /// Waits until another node than `before` is the primary. The control plane learns of a new owner later than clients do.
    pub(crate) async fn primary_after(&self, cluster: &str, before: NodeId) -> (NodeId, Replica) {
        until("the shard has another primary", async || {
            let next = self.primary(cluster).await;
            (next.0 != before).then_some(next)
        })
        .await
    }

    /// Requests a failover of a cluster with one shard, and waits for the next primary.
    pub(crate) async fn fail_over(&self, cluster: &str) -> (NodeId, Replica) {
        let (before, _) = self.primary(cluster).await;
        self.tenure(&format!("cluster failover {cluster} --shard 0001"));
        self.primary_after(cluster, before).await
    }

    /// Waits until a cluster with one shard has such a replica, and returns it.
    pub(crate) async fn until_replica(&self, cluster: &str, what: &str, wanted: impl Fn(&Replica) -> bool) -> Replica {
        until(what, async || self.shard(cluster).replicas.into_iter().find(&wanted)).await
    }

    /// Waits until a condition holds for all replicas of a cluster with one shard.
    pub(crate) async fn until_all_replicas(&self, cluster: &str, what: &str, holds: impl Fn(&Replica) -> bool) {
        until_true(what, async || self.shard(cluster).replicas.iter().all(&holds)).await;
    }

    /// Waits until the first log group has a leader. Returns another log node.
    pub(crate) async fn log_follower(&self) -> NodeId {
        let leader = until("the log has a leader", async || {
            let log: LogGroups = self.shell.json(&["log", "show"]);
            log.groups.into_iter().next()?.leader
        })
        .await;
        let mut nodes = self.log.nodes().into_iter();
        nodes.find(|node| self.log.name(*node) != leader).unwrap()
    }

    /// Returns the events of the whole platform, not only those of the tenant.
    pub(crate) fn platform_events(&self) -> Vec<Event> {
        let list: List<Event> = self.shell.for_platform().json(&["event", "list"]);
        list.items
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        let list: List<Event> = self.shell.json(&["event", "list"]);
        list.items
    }

    pub(crate) fn nodes(&self) -> Vec<Node> {
        let list: List<Node> = self.shell.json(&["node", "list"]);
        list.items
    }

    /// Whether a node has a session with the control plane.
    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        let nodes = self.nodes();
        let node = nodes.iter().find(|shown| node_of(&shown.name) == node);
        node.is_some_and(|node| node.alive)
    }

    /// Returns epoch, owner and replicas of a cluster with one shard.
    pub(crate) fn placed(&self, cluster: &str) -> Placed {
        let shard = self.shard(cluster);
        let replicas = shard.replicas.into_iter();
        Placed {
            epoch: shard.epoch,
            owner: shard.owner,
            preferred: shard.preferred,
            replicas: replicas.map(|replica| (replica.node, replica.address)).collect(),
        }
    }

    /// Whether an event reports a replica that was moved, or a failover by the control plane.
    pub(crate) fn has_moved_replicas(&self) -> bool {
        let events = self.events();
        let mut moves = events
            .iter()
            .filter(|event| matches!(event.kind.as_str(), "replica-moved" | "failover"));
        moves.next().inspect(|event| println!("{event:?}")).is_some()
    }

    /// Returns the log output of all runs of the control plane.
    pub(crate) fn control_output(&self) -> String {
        fs::read_to_string(self.control.folder(self.control.id()).unwrap().join("output.log")).unwrap()
    }

    /// Returns the status of a stream in the log, or `None` if it does not exist.
    pub(crate) async fn stream(&self, stream: &str) -> Option<StreamStatus> {
        let stream: StreamId = stream.parse().unwrap();
        let log = self.log_client();
        until("the log answers", async || {
            let answer = log.describe(vec![stream]).next().await?;
            answer.outcome.ok()
        })
        .await
    }

    /// Waits until a log node has all current records of a stream. Returns their number.
    pub(crate) async fn has_all(&self, log_node: NodeId, stream: &str) -> u64 {
        let tail = self.stream(stream).await.unwrap().description.tail.unwrap();
        let stream: StreamId = stream.parse().unwrap();
        let address = self.log.address(log_node).unwrap();
        let log = log_client(self.log.authority(), [(log_node, address)], false);
        until("the log node has everything", async || {
            log.tail(stream, tail).next().await?.ok()
        })
        .await;
        tail.get()
    }

    pub(crate) fn log_client(&self) -> QuorumLog {
        log_client(self.log.authority(), self.log.addresses(), true)
    }
}

impl Drop for Plane {
    /// Saves the output of the processes if the test has failed. Otherwise it is removed with their folder.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join("control").join(self.name);
            save_outputs(self.folder.path(), &saved);
        }
    }
}

/// Puts a proxy between a process and an address that it connects to, from the next start of the process on.
pub(crate) async fn proxy(caller: &Fleet, node: NodeId, called: SocketAddr) -> Proxy {
    let proxy = Proxy::start(called).await.unwrap();
    redirect(caller, node, called, proxy.address()).unwrap();
    proxy
}

pub(crate) fn edit_config(fleet: &Fleet, node: NodeId, edit: impl FnOnce(&mut toml::Table)) -> toml::Table {
    tenure_proxies::edit_config(fleet, node, edit).unwrap()
}

/// Returns the node with this name.
pub(crate) fn node_of(name: &str) -> NodeId {
    NodeId::new(name.strip_prefix("data-").unwrap().parse().unwrap())
}

/// Returns the address of a shard's first replica with this role.
pub(crate) fn address_with_role(shard: &Shard, role: ReplicaRole) -> SocketAddr {
    let replica = shard.replicas.iter().find(|replica| replica.role == role);
    replica.unwrap().address.parse().unwrap()
}
