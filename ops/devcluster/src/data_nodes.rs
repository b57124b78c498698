//! Data nodes on loopback: processes `tenure server data`, each with its own folder.
//! Folders and ports stay the same after a restart, and when an existing folder is used again with the same numbers of
//! nodes and ports. Nothing is shared with other clusters on the machine. A control plane assigns shards to the nodes,
//! and `fleet` manages the processes. The caller provides the log, and creates and removes the folder.
//!
//! ```text
//! <folder>/data-1/config.toml, output.log, credentials.pem
//! <folder>/data-1/data/desired
//! ```

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde::Serialize;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_types::{NodeId, NodeRole};

use crate::fleet::{MetricsSection, config_file, controls_its_fleet, log_section};
use crate::snapshot_node::SnapshotsSection;
use crate::{Fleet, IdentitySection, LogNodes, Port, Ports, Profile};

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
    /// Timers. Default [`Profile::Fast`], because tests wait for failovers.
    pub profile: Profile,
    /// Number of worker threads per node. Default 1.
    pub workers: NonZeroUsize,
    /// Maximum time that a reply waits for the log. Default: that of `tenure server data`.
    pub reply_deadline_millis: Option<u64>,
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
            profile: Profile::default(),
            workers: NonZeroUsize::MIN,
            reply_deadline_millis: None,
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
    /// Claims on the ports for shards, also while their nodes are down.
    ports: Vec<Port>,
    /// Claim on the port of the control plane, if there is none.
    _unused: Option<Port>,
}

controls_its_fleet!(DataNodes);

impl DataNodes {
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
        let nodes = Self {
            fleet,
            ports,
            _unused: unused,
        };
        for node in nodes.nodes() {
            let folder = nodes.folder(node)?;
            let identity = log.authority().admit(NodeRole::Data.node(node), folder)?;
            let config = Config {
                node: node.get(),
                data_dir: &nodes.data_dir(node)?,
                workers: options.workers,
                profile: options.profile,
                reply_deadline_millis: options.reply_deadline_millis,
                // All nodes connect from one address.
                local_ports: crate::port::ephemeral().len().div_ceil(2 * usize::from(options.count)),
                log: log_section(&log.addresses()),
                identity,
                metrics: nodes.metrics_section(node),
                snapshots: SnapshotsSection {
                    folder: snapshots.clone(),
                },
                control: Control {
                    addresses: [control],
                    host: options.host_of(node)?,
                    zone: format!("zone-{}", node.get()),
                    ports: nodes
                        .addresses_of(node)
                        .map(|address| address.port().to_string())
                        .collect(),
                },
            };
            replace(&config_file(folder), &toml::to_string(&config)?, PRIVATE)?;
        }
        Ok(nodes)
    }

    /// Data folder of a node.
    pub fn data_dir(&self, node: NodeId) -> Result<PathBuf> {
        Ok(self.folder(node)?.join("data"))
    }

    /// Returns the ports that a node offers for shards, on 127.0.0.1.
    pub fn addresses_of(&self, node: NodeId) -> impl Iterator<Item = SocketAddr> {
        let owners = self.nodes().into_iter().cycle();
        let own = self.ports.iter().zip(owners).filter(move |(_, owner)| *owner == node);
        own.map(|(port, _)| port.address())
    }
}

fn port_names(options: &DataNodesOptions) -> Vec<String> {
    let rounds = (0..options.ports_per_node).flat_map(|_| 1..=options.count);
    rounds.map(|node| format!("data-{node}")).collect()
}

/// Configuration of `tenure server data`, limited to the settings used here. `ops/wiring` defines their meaning.
#[derive(Serialize)]
struct Config<'a> {
    node: u64,
    data_dir: &'a Path,
    workers: NonZeroUsize,
    profile: Profile,
    reply_deadline_millis: Option<u64>,
    local_ports: usize,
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
