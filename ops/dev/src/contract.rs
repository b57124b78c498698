//! `dev.json`: description of the running platform for scripts and tests (ops/docs/start/dev.md).
//! The file is replaced atomically, has mode 0600, and lists exactly the running processes. Keys are never removed and
//! never change their meaning. `primaries` knows the primary of each shard.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Serialize;
use tenure_cli::cluster::address::with_password;
use tenure_devcluster::{ControlNode, Fleet};
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_server::{ClusterLayout, ReplicaLayout, ShardLayout};
use tenure_types::Address;
use tenure_types::{ClusterMode, NodeId};

use super::folder::Folder;
use super::platform::{DEMO, Platform};
use super::saved_settings::SavedSettings;

/// Replaces the file.
pub(super) fn write(folder: &Folder, saved: &SavedSettings, platform: &Platform) -> anyhow::Result<()> {
    let contract = Contract {
        api: ApiJson {
            url: format!("https://{}", platform.control.api()),
            token: platform.control.token()?,
            ca: authority(folder),
        },
        // In the order of the processes, and including stopped ones, so that a scrape shows which are down.
        metrics: [
            platform.log.metrics(),
            platform.control.metrics(),
            platform.data.metrics(),
            platform.snapshot.metrics(),
        ]
        .into_iter()
        .flatten()
        .map(|address| format!("https://{address}/metrics?token={}", platform.metrics_token))
        .collect(),
        processes: processes(platform)?,
        snapshots: SnapshotsJson {
            folder: platform.snapshots.clone(),
            pid: snapshotter(platform)?,
        },
        clusters: platform
            .layout
            .clusters
            .iter()
            .map(|cluster| ClusterJson::new(cluster, folder, saved, platform))
            .collect(),
    };
    let text = serde_json::to_string_pretty(&contract)?;
    replace(&path(folder), &(text + "\n"), PRIVATE)
}

/// Returns the path of the file.
pub(super) fn path(folder: &Folder) -> PathBuf {
    folder.path().join("dev.json")
}

/// Returns the path of the CA certificate of clusters and processes.
pub(super) fn authority(folder: &Folder) -> PathBuf {
    ControlNode::authority_in(folder.path())
}

#[derive(Serialize)]
struct Contract {
    api: ApiJson,
    metrics: Vec<String>,
    processes: Vec<ProcessJson>,
    snapshots: SnapshotsJson,
    clusters: Vec<ClusterJson>,
}

/// Separate from the other processes, because scripts expect only the known roles there.
#[derive(Serialize)]
struct SnapshotsJson {
    folder: PathBuf,
    /// `null` if it does not run.
    pid: Option<u32>,
}

#[derive(Serialize)]
struct ApiJson {
    url: String,
    token: String,
    ca: PathBuf,
}

#[derive(Serialize)]
struct ProcessJson {
    role: &'static str,
    name: String,
    pid: u32,
    ports: BTreeMap<String, u16>,
}

#[derive(Serialize)]
struct ClusterJson {
    name: String,
    tenant: &'static str,
    mode: ClusterMode,
    url: String,
    endpoints: Vec<Address>,
    user: &'static str,
    password: String,
    tls: bool,
    /// `null` without TLS.
    ca: Option<PathBuf>,
    shards: Vec<ShardJson>,
}

#[derive(Serialize)]
struct ShardJson {
    name: String,
    primary: Option<ReplicaJson>,
    replicas: Vec<ReplicaJson>,
}

#[derive(Serialize)]
struct ReplicaJson {
    node: String,
    addr: Address,
}

fn processes(platform: &Platform) -> anyhow::Result<Vec<ProcessJson>> {
    let mut processes = Vec::new();
    let fleets: [&Fleet; 3] = [&platform.log, &platform.control, &platform.data];
    for fleet in fleets {
        for node in fleet.nodes() {
            if fleet.is_running(node)? {
                processes.push(process(platform, fleet, node)?);
            }
        }
    }
    Ok(processes)
}

fn snapshotter(platform: &Platform) -> anyhow::Result<Option<u32>> {
    let (fleet, node) = (&platform.snapshot, platform.snapshot.id());
    Ok(if fleet.is_running(node)? {
        Some(fleet.process(node)?.id())
    } else {
        None
    })
}

fn process(platform: &Platform, fleet: &Fleet, node: NodeId) -> anyhow::Result<ProcessJson> {
    let ports = if fleet.role() == platform.log.role() {
        BTreeMap::from([("grpc".to_owned(), platform.log.address(node)?.port())])
    } else if fleet.role() == platform.control.role() {
        BTreeMap::from([
            ("api".to_owned(), platform.control.api().port()),
            ("grpc".to_owned(), platform.control.nodes_port().port()),
        ])
    } else {
        client_ports(&platform.layout.clusters, node)
    };
    Ok(ProcessJson {
        role: fleet.role(),
        name: fleet.name(node),
        pid: fleet.process(node)?.id(),
        ports,
    })
}

/// Returns the port of each shard that the node hosts, by the shard's name: `demo/0001`.
fn client_ports(clusters: &[ClusterLayout], node: NodeId) -> BTreeMap<String, u16> {
    let mut ports = BTreeMap::new();
    for cluster in clusters {
        for shard in &cluster.shards {
            if let Some(address) = shard.address_on(node) {
                ports.insert(format!("{}/{}", cluster.name, shard.name), address.port);
            }
        }
    }
    ports
}

impl ClusterJson {
    fn new(cluster: &ClusterLayout, folder: &Folder, saved: &SavedSettings, platform: &Platform) -> Self {
        let replicas = cluster.shards.iter().flat_map(|shard| &shard.replicas);
        let tls = cluster.tls.is_some();
        Self {
            name: cluster.name.clone(),
            tenant: DEMO,
            mode: cluster.spec.mode(),
            url: with_password(&platform.url, &saved.password),
            endpoints: replicas.map(|replica| replica.address.clone()).collect(),
            user: "default",
            password: saved.password.clone(),
            tls,
            ca: tls.then(|| authority(folder)),
            shards: cluster
                .shards
                .iter()
                .map(|shard| ShardJson::new(shard, platform.primaries.of(shard)))
                .collect(),
        }
    }
}

impl ShardJson {
    fn new(shard: &ShardLayout, primary: NodeId) -> Self {
        let (primary, others): (Vec<_>, Vec<_>) = shard.replicas.iter().partition(|replica| replica.node == primary);
        Self {
            name: shard.name.clone(),
            primary: primary.first().map(|replica| ReplicaJson::new(replica)),
            replicas: others.into_iter().map(ReplicaJson::new).collect(),
        }
    }
}

impl ReplicaJson {
    fn new(replica: &ReplicaLayout) -> Self {
        Self {
            node: format!("data-{}", replica.node.get()),
            addr: replica.address.clone(),
        }
    }
}
