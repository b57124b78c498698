//! Data nodes on loopback: processes `tenure server data`, each with its own folder, and a common layout.
//! Folders and ports stay the same after a restart, and when an existing folder is used again with the same numbers of
//! nodes and shards. Nothing is shared with other clusters on the machine. `placement` assigns shards to nodes; `fleet`
//! manages the processes. The caller provides the log, and creates and removes the folder.
//!
//! ```text
//! <folder>/layout.toml
//! <folder>/cluster-demo/authority.pem, certificate.pem, key.pem        server certificate for clients
//! <folder>/data-1/config.toml, output.log, authority.pem, certificate.pem, key.pem
//! <folder>/data-1/data/desired                                       instead of a layout, with a control plane
//! ```

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use sha2::{Digest, Sha256};
use tenure_server::{ClusterLayout, Layout};
use tenure_types::{ClusterSpec, NodeId, TenantId, TenantSpec, User};

use crate::atomic_file::{PRIVATE, make_folder, replace};
use crate::fleet::{MetricsSection, config_file, controls_its_fleet, log_section};
use crate::layout_file::certificate_folder;
use crate::snapshot_node::SnapshotsSection;
use crate::{Authority, CredentialFiles, Fleet, LogNodes, LogRoutes, Placement, Port, Ports, Profile, write_layout};

/// Options of data nodes.
#[derive(Debug, Clone)]
pub struct DataNodesOptions {
    /// Path of the binary `tenure`. Its own tests use `env!("CARGO_BIN_EXE_tenure")`.
    pub binary: PathBuf,
    /// Folder for all files. May be the folder of the log nodes.
    pub folder: PathBuf,
    /// Number of nodes. Default 3.
    pub count: u16,
    /// One port for each replica of each shard. Default: any free ports.
    pub ports: Ports,
    /// Ports for `/metrics`. Default: none.
    pub metrics: Option<Ports>,
    /// Whether connections to the log use proxies that tests can interrupt ([`LogRoutes`]). Default false.
    pub log_routes: bool,
    /// Timers. Default [`Profile::Fast`], because tests wait for failovers.
    pub profile: Profile,
    /// Number of worker threads per node. Default 1.
    pub workers: NonZeroUsize,
    /// Maximum time that a reply waits for the log. Default: that of `tenure server data`.
    pub reply_deadline_millis: Option<u64>,
    /// Clusters in the layout file. Default none.
    pub clusters: Vec<ClusterOptions>,
    /// Port of the control plane that assigns replicas to the nodes, instead of a layout file. Default none.
    pub control: Option<SocketAddr>,
    /// With a control plane, number of ports that each node offers for shards. Ports are assigned to the nodes in rotation: with three
    /// nodes, the first node has the first port and every third one after it. Default 6.
    pub ports_per_node: u16,
    /// Folder for snapshots. Default none: each replica reads its whole stream.
    pub snapshots: Option<PathBuf>,
    /// Log filter, in the syntax of `TENURE_LOG`. Default: that of this process.
    pub log_filter: Option<String>,
}

impl DataNodesOptions {
    /// Creates default options.
    pub fn new(binary: impl Into<PathBuf>, folder: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            folder: folder.into(),
            count: 3,
            ports: Ports::default(),
            metrics: None,
            log_routes: false,
            profile: Profile::default(),
            workers: NonZeroUsize::MIN,
            reply_deadline_millis: None,
            clusters: Vec::new(),
            control: None,
            ports_per_node: 6,
            snapshots: None,
            log_filter: None,
        }
    }
}

/// Options of a cluster in a layout file.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Unique name, also used in a folder's name. Default `demo`.
    pub name: String,
    /// Tenant that owns the cluster. Default 1.
    pub tenant: TenantId,
    /// Seed for hashing keys.
    pub seed: u64,
    /// Password of the only user, `default`. `None` if clients need none.
    pub password: Option<String>,
    /// Settings. Default: those of [`ClusterSpec`].
    pub spec: ClusterSpec,
    /// Whether clients use TLS. Default true.
    pub tls: bool,
    /// Number of shards. Default 1.
    pub shards: u16,
    /// Number of replicas per shard, besides the primary. Default 1.
    pub replicas: u16,
}

impl ClusterOptions {
    /// Creates default options.
    pub fn new(seed: u64, password: Option<String>) -> Self {
        Self {
            name: "demo".to_owned(),
            tenant: TenantId::new(1),
            seed,
            password,
            spec: ClusterSpec::default(),
            tls: true,
            shards: 1,
            replicas: 1,
        }
    }
}

/// Data nodes, running or not. [`Fleet`] controls their processes.
#[derive(Debug)]
pub struct DataNodes {
    fleet: Fleet,
    layout: Layout,
    /// `None` if the nodes connect to the log directly.
    log_routes: Option<LogRoutes>,
    /// Claims on the ports, also while their nodes are down.
    _ports: Vec<Port>,
}

controls_its_fleet!(DataNodes);

impl DataNodes {
    /// Prepares and starts all nodes, and waits until they are ready. The log must be running.
    pub async fn start(options: DataNodesOptions, log: &LogNodes) -> Result<Self> {
        let mut nodes = Self::prepare(options, log).await?;
        nodes.launch_all()?;
        nodes.wait_all_ready().await?;
        Ok(nodes)
    }

    /// Writes all files that the nodes need, without starting them.
    pub async fn prepare(mut options: DataNodesOptions, log: &LogNodes) -> Result<Self> {
        // Relative paths in a configuration are relative to its own folder.
        options.folder = std::path::absolute(&options.folder)?;
        let snapshots = options.snapshots.as_ref().map(std::path::absolute).transpose()?;
        if let Some(folder) = &snapshots {
            make_folder(folder)?;
        }
        let (binary, log_filter) = (options.binary.clone(), options.log_filter.clone());
        let mut fleet = Fleet::new(binary, "data", log_filter, &options.folder, u64::from(options.count));
        let ports = options.ports.claim(port_names(&options)?).await?;
        fleet.claim_metrics(options.metrics).await?;
        let layout = layout(&options, log.authority(), &ports)?;
        let layout_path = options.folder.join("layout.toml");
        if options.control.is_none() {
            write_layout(&layout, &layout_path)?;
        }
        let log_addresses = log.addresses();
        let log_routes = if options.log_routes {
            Some(LogRoutes::start(&fleet.nodes(), &log_addresses).await?)
        } else {
            None
        };
        for node in fleet.nodes() {
            let folder = fleet.folder(node)?;
            make_folder(folder)?;
            let authority = log.authority();
            let tls = CredentialFiles::keep(folder, authority, || authority.data_node(node))?;
            let dial = log_routes.as_ref().map(|routes| routes.addresses_for(node));
            let dial = dial.as_ref().unwrap_or(&log_addresses);
            let data_dir = folder.join("data");
            let config = Config {
                node: node.get(),
                layout: options.control.is_none().then_some(layout_path.as_path()),
                data_dir: options.control.is_some().then_some(data_dir.as_path()),
                workers: options.workers,
                profile: options.profile,
                reply_deadline_millis: options.reply_deadline_millis,
                log: log_section(dial),
                tls,
                metrics: fleet.metrics_section(node),
                snapshots: snapshots.clone().map(|folder| SnapshotsSection { folder }),
                control: options.control.map(|control| Control {
                    addresses: [control],
                    host: IpAddr::V4(Ipv4Addr::LOCALHOST),
                    zone: format!("zone-{}", node.get()),
                    ports: ports_of(node, options.count, &ports),
                }),
            };
            replace(&config_file(folder), &toml::to_string(&config)?, PRIVATE)?;
        }
        Ok(Self {
            fleet,
            layout,
            log_routes,
            _ports: ports,
        })
    }

    /// Clusters of the nodes, with the addresses of their replicas.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Proxies between the data nodes and the log.
    pub fn log_routes(&self) -> Result<&LogRoutes> {
        let routes = self.log_routes.as_ref();
        routes.context("the data nodes connect to the log directly\nhint: set DataNodesOptions::log_routes")
    }

    /// Returns a cluster by name.
    pub fn cluster(&self, name: &str) -> Result<&ClusterLayout> {
        let cluster = self.layout.clusters.iter().find(|cluster| cluster.name == name);
        cluster.with_context(|| format!("there is no cluster {name}"))
    }
}

impl ClusterOptions {
    fn placement(&self, data_nodes: u16) -> Placement {
        Placement {
            shards: self.shards,
            replicas: self.replicas,
            data_nodes,
        }
    }
}

fn port_names(options: &DataNodesOptions) -> Result<Vec<String>> {
    if options.control.is_some() {
        let round = 1..=options.count;
        let rounds = (0..options.ports_per_node).flat_map(|_| round.clone());
        return Ok(rounds.map(|node| format!("data-{node}")).collect());
    }
    let mut names = Vec::new();
    for cluster in &options.clusters {
        let placement = cluster.placement(options.count);
        placement.check()?;
        names.extend(placement.ports());
    }
    Ok(names)
}

/// Returns every `count`-th port, starting with the node's first one.
fn ports_of(node: NodeId, count: u16, ports: &[Port]) -> Vec<String> {
    let first = usize::try_from(node.get() - 1).unwrap_or(usize::MAX);
    let its_own = ports.iter().skip(first).step_by(count.max(1).into());
    its_own.map(|port| port.number().to_string()).collect()
}

/// Assigns ports and streams to the clusters, one after another.
fn layout(options: &DataNodesOptions, authority: &Authority, ports: &[Port]) -> Result<Layout> {
    let mut addresses = ports.iter().map(Port::address);
    let mut first_stream = 1;
    let mut clusters = Vec::new();
    for cluster in &options.clusters {
        let placement = cluster.placement(options.count);
        let addresses: Vec<_> = addresses.by_ref().take(placement.ports().len()).collect();
        clusters.push(ClusterLayout {
            name: cluster.name.clone(),
            tenant: cluster.tenant,
            tenant_name: cluster.tenant.get().to_string(),
            tenant_spec: TenantSpec::default(),
            seed: cluster.seed,
            users: vec![default_user(cluster.password.as_deref())],
            spec: cluster.spec,
            tls: if cluster.tls {
                Some(server_certificate(options, authority, cluster)?)
            } else {
                None
            },
            shards: placement.plan(first_stream, &addresses)?,
            plugins: Vec::new(),
        });
        first_stream += u32::from(cluster.shards);
    }
    let layout = Layout::of(clusters);
    layout.check()?;
    Ok(layout)
}

fn default_user(password: Option<&str>) -> User {
    User {
        name: "default".to_owned(),
        password_sha256: password.map(|password| Sha256::digest(password).into()),
    }
}

fn server_certificate(
    options: &DataNodesOptions,
    authority: &Authority,
    cluster: &ClusterOptions,
) -> Result<tenure_server::ServerCertificate> {
    let folder = certificate_folder(&options.folder, &cluster.name);
    make_folder(&folder)?;
    CredentialFiles::keep(&folder, authority, || authority.loopback_server())?.server()
}

/// Configuration of `tenure server data`, limited to the settings used here. `ops/tenure` defines their meaning.
#[derive(Serialize)]
struct Config<'a> {
    node: u64,
    layout: Option<&'a Path>,
    data_dir: Option<&'a Path>,
    workers: NonZeroUsize,
    profile: Profile,
    reply_deadline_millis: Option<u64>,
    log: BTreeMap<String, SocketAddr>,
    tls: CredentialFiles,
    metrics: Option<MetricsSection>,
    snapshots: Option<SnapshotsSection>,
    control: Option<Control>,
}

#[derive(Serialize)]
struct Control {
    addresses: [SocketAddr; 1],
    host: IpAddr,
    zone: String,
    ports: Vec<String>,
}
