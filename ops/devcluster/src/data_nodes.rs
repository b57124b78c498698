//! Data nodes on loopback: processes `tenure server data`, each with its own folder.
//! Folders and ports stay the same after a restart, and when an existing folder is used again with the same numbers of
//! nodes and ports. Nothing is shared with other clusters on the machine. A control plane assigns shards to the nodes,
//! or `fixed_clusters` does; `fleet` manages the processes. The caller provides the log, and creates and removes the folder.
//!
//! ```text
//! <folder>/data-1/config.toml, output.log, credentials.pem
//! <folder>/data-1/data/desired
//! ```

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_server::ClusterLayout;
use tenure_types::{NodeId, NodeRole};

use crate::fixed_clusters::{self, ClusterOptions};
use crate::fleet::{MetricsSection, config_file, controls_its_fleet, log_section};
use crate::snapshot_node::SnapshotsSection;
use crate::{Fleet, IdentitySection, LogNodes, LogRoutes, Port, Ports, Profile};

/// Options of data nodes.
#[derive(Debug, Clone)]
pub struct DataNodesOptions {
    /// Path of the binary `tenure`. Its own tests use `env!("CARGO_BIN_EXE_tenure")`.
    pub binary: PathBuf,
    /// Folder for all files. May be the folder of the log nodes.
    pub folder: PathBuf,
    /// Number of nodes. Default 3.
    pub count: u16,
    /// Ports for shards. Default: any free ports.
    pub ports: Ports,
    /// Whether each node has an address of its own, as on machines: node 2 has 127.0.0.2. Needs `control`. Default false: all share
    /// 127.0.0.1, and the kernel chooses the node that accepts a client.
    pub own_addresses: bool,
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
    /// Clusters that the nodes host if there is no `control`. Default none.
    pub clusters: Vec<ClusterOptions>,
    /// Port of the control plane that assigns replicas to the nodes. Default: a port on which nobody listens.
    pub control: Option<SocketAddr>,
    /// Number of ports that each node offers for shards. Ports are assigned to the nodes in rotation: with three
    /// nodes, the first node has the first port and every third one after it. Default 6.
    pub ports_per_node: u16,
    /// Folder for snapshots. Default `snapshots` in `folder`.
    pub snapshots: PathBuf,
    /// Log filter, in the syntax of `TENURE_LOG`. Default: that of this process.
    pub log_filter: Option<String>,
}

impl DataNodesOptions {
    /// Creates default options.
    pub fn new(binary: impl Into<PathBuf>, folder: impl Into<PathBuf>) -> Self {
        let folder = folder.into();
        Self {
            binary: binary.into(),
            count: 3,
            ports: Ports::default(),
            own_addresses: false,
            metrics: None,
            log_routes: false,
            profile: Profile::default(),
            workers: NonZeroUsize::MIN,
            reply_deadline_millis: None,
            clusters: Vec::new(),
            control: None,
            ports_per_node: 6,
            snapshots: folder.join("snapshots"),
            folder,
            log_filter: None,
        }
    }

    /// Returns the address on which a node listens.
    pub fn host_of(&self, node: NodeId) -> Result<IpAddr> {
        let last = if self.own_addresses { node.get().try_into()? } else { 1 };
        Ok(Ipv4Addr::new(127, 0, 0, last).into())
    }
}

/// Data nodes, running or not. [`Fleet`] controls their processes.
#[derive(Debug)]
pub struct DataNodes {
    fleet: Fleet,
    clusters: Vec<ClusterLayout>,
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
        let snapshots = std::path::absolute(&options.snapshots)?;
        make_folder(&snapshots)?;
        let (binary, log_filter) = (options.binary.clone(), options.log_filter.clone());
        let mut fleet = Fleet::new(binary, "data", log_filter, &options.folder, u64::from(options.count));
        let ports = options.ports.claim(port_names(&options)).await?;
        fleet.claim_metrics(options.metrics).await?;
        let (control, unused) = match options.control {
            Some(control) => (control, None),
            None => Port::claim().map(|unused| (unused.address(), Some(unused)))?,
        };
        let clusters = {
            let of_node = |node| (node, ports_of(node, options.count, &ports));
            let mut free: BTreeMap<_, _> = fleet.nodes().into_iter().map(of_node).collect();
            let next_port = |node| free.get_mut(&node)?.next().map(Port::address);
            fixed_clusters::place(&options.clusters, options.count, log.authority(), next_port)?
        };
        let log_addresses = log.addresses();
        let log_routes = if options.log_routes {
            Some(LogRoutes::start(&fleet.nodes(), &log_addresses).await?)
        } else {
            None
        };
        for node in fleet.nodes() {
            let folder = fleet.folder(node)?;
            let identity = log.authority().admit(NodeRole::Data.node(node), folder)?;
            let dial = log_routes.as_ref().map(|routes| routes.addresses_for(node));
            let dial = dial.as_ref().unwrap_or(&log_addresses);
            let data_dir = folder.join("data");
            if options.control.is_none() {
                fixed_clusters::write_desired(&clusters, &data_dir)?;
            }
            let config = Config {
                node: node.get(),
                data_dir: &data_dir,
                workers: options.workers,
                profile: options.profile,
                reply_deadline_millis: options.reply_deadline_millis,
                log: log_section(dial),
                identity,
                metrics: fleet.metrics_section(node),
                snapshots: SnapshotsSection {
                    folder: snapshots.clone(),
                },
                control: Control {
                    addresses: [control],
                    host: options.host_of(node)?,
                    zone: format!("zone-{}", node.get()),
                    ports: ports_of(node, options.count, &ports)
                        .map(|port| port.number().to_string())
                        .collect(),
                },
            };
            replace(&config_file(folder), &toml::to_string(&config)?, PRIVATE)?;
        }
        Ok(Self {
            fleet,
            clusters,
            log_routes,
            _ports: ports.into_iter().chain(unused).collect(),
        })
    }

    /// Proxies between the data nodes and the log.
    pub fn log_routes(&self) -> Result<&LogRoutes> {
        let routes = self.log_routes.as_ref();
        routes.context("the data nodes connect to the log directly\nhint: set DataNodesOptions::log_routes")
    }

    /// Returns one of [`DataNodesOptions::clusters`] by name, with the addresses of its replicas.
    pub fn cluster(&self, name: &str) -> Result<&ClusterLayout> {
        let cluster = self.clusters.iter().find(|cluster| cluster.name == name);
        cluster.with_context(|| format!("there is no cluster {name}"))
    }
}

fn port_names(options: &DataNodesOptions) -> Vec<String> {
    let rounds = (0..options.ports_per_node).flat_map(|_| 1..=options.count);
    rounds.map(|node| format!("data-{node}")).collect()
}

/// Returns every `count`-th port, starting with the node's first one.
fn ports_of(node: NodeId, count: u16, ports: &[Port]) -> impl Iterator<Item = &Port> {
    let first = usize::try_from(node.get() - 1).unwrap_or(usize::MAX);
    ports.iter().skip(first).step_by(count.max(1).into())
}

/// Configuration of `tenure server data`, limited to the settings used here. `ops/wiring` defines their meaning.
#[derive(Serialize)]
struct Config<'a> {
    node: u64,
    data_dir: &'a Path,
    workers: NonZeroUsize,
    profile: Profile,
    reply_deadline_millis: Option<u64>,
    log: BTreeMap<String, SocketAddr>,
    identity: IdentitySection,
    metrics: Option<MetricsSection>,
    snapshots: SnapshotsSection,
    control: Control,
}

#[derive(Serialize)]
struct Control {
    addresses: [SocketAddr; 1],
    host: IpAddr,
    zone: String,
    ports: Vec<String>,
}
