//! A log quorum on loopback: processes `tenure server log`, each with its own folder, connected by mutual TLS.
//! Addresses and folders stay the same after a restart, and when an existing folder is used again, also for nodes that
//! joined later. Nothing is shared with other clusters on the machine. `fleet` manages the processes. The caller
//! creates and removes the folder.
//!
//! ```text
//! <folder>/bootstrap.toml, join.toml
//! <folder>/log-1/config.toml, output.log, credentials.pem, data/
//! ```

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_types::{LeaseLength, NodeId, NodeRole};

use crate::fleet::{MetricsSection, config_file, controls_its_fleet};
use crate::{Authority, Fleet, IdentitySection, Port, Ports};

/// Options of a log quorum.
#[derive(Debug, Clone)]
pub struct LogNodesOptions {
    /// Path of the binary `tenure`. Its own tests use `env!("CARGO_BIN_EXE_tenure")`.
    pub binary: PathBuf,
    /// Folder for all files: an empty one, or that of an earlier quorum with the same nodes, which then continues.
    pub folder: PathBuf,
    /// Number of nodes. Default 3.
    pub count: u64,
    /// Ports of the nodes. An existing quorum must keep its ports. Default: the ports of the existing quorum, or any
    /// free ones.
    pub ports: Ports,
    /// Ports for `/metrics`. Default: none.
    pub metrics: Option<Ports>,
    /// CA that issues the certificates. Default: a new one.
    pub authority: Option<Arc<Authority>>,
    /// Port of the control plane that renews the certificates. Default none.
    pub control: Option<SocketAddr>,
    /// Number of log groups. Default 1.
    pub groups: u32,
    /// Maximum length of a lease that a fence can request. Default: the length that data nodes of this profile use. A
    /// new leader that does not know the actual lease makes the next owner of a shard wait for this time.
    pub lease_max: Option<LeaseLength>,
    /// Timers. Default [`Profile::Fast`], because tests wait for elections.
    pub profile: Profile,
    /// Size of a log segment in bytes. Default: that of `tenure server log`.
    pub segment_bytes: Option<u64>,
    /// Size limit of the log on each node, in bytes. Beyond it, no credit is granted. Default 1 GiB.
    pub cap_bytes: u64,
    /// Log filter, in the syntax of `TENURE_LOG`. Default: that of this process.
    pub log_filter: Option<String>,
    /// Additional environment variables of the nodes, for example for a layer that injects disk faults. Default none.
    pub environment: BTreeMap<String, OsString>,
}

/// Timers of the log groups, named as in the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Profile {
    /// Short timers.
    #[default]
    Fast,
    /// Long timers.
    Conservative,
}

impl Profile {
    /// Length of the leases that data nodes request.
    fn lease(self) -> LeaseLength {
        const FAST: LeaseLength = LeaseLength::from_millis(1200).unwrap();
        const CONSERVATIVE: LeaseLength = LeaseLength::from_millis(3000).unwrap();
        match self {
            Self::Fast => FAST,
            Self::Conservative => CONSERVATIVE,
        }
    }
}

impl LogNodesOptions {
    /// Creates default options.
    pub fn new(binary: impl Into<PathBuf>, folder: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            folder: folder.into(),
            count: 3,
            ports: Ports::default(),
            metrics: None,
            authority: None,
            control: None,
            groups: 1,
            lease_max: None,
            profile: Profile::default(),
            segment_bytes: None,
            cap_bytes: 1 << 30,
            log_filter: None,
            environment: BTreeMap::new(),
        }
    }
}

/// A log quorum whose nodes may be running or not. [`Fleet`] controls their processes.
#[derive(Debug)]
pub struct LogNodes {
    options: LogNodesOptions,
    fleet: Fleet,
    authority: Arc<Authority>,
    ports: BTreeMap<NodeId, Port>,
}

controls_its_fleet!(LogNodes);

impl LogNodes {
    /// Prepares and starts all nodes, and waits until they are ready.
    pub async fn start(options: LogNodesOptions) -> Result<Self> {
        let mut quorum = Self::prepare(options).await?;
        // Start all at once, because a new quorum needs all of its nodes.
        quorum.launch_all()?;
        quorum.wait_all_ready().await?;
        Ok(quorum)
    }

    /// Writes all files that the nodes need, without starting them.
    pub async fn prepare(mut options: LogNodesOptions) -> Result<Self> {
        // Relative paths in a configuration are relative to its own folder.
        options.folder = std::path::absolute(&options.folder)?;
        let authority = options
            .authority
            .clone()
            .map_or_else(|| Authority::new().map(Arc::new), Ok)?;
        let (binary, log_filter) = (options.binary.clone(), options.log_filter.clone());
        let mut fleet = Fleet::new(binary, "log", log_filter, &options.folder, options.count);
        fleet.set_environment(options.environment.clone());
        let bootstrap_file = options.folder.join("bootstrap.toml");
        let mut ports = claim(&options, &fleet, &bootstrap_file).await?;
        let founders: Vec<_> = fleet.nodes();
        apply_membership_changes(&options.folder, &mut fleet, &mut ports).await?;
        fleet.claim_metrics(options.metrics).await?;
        let addresses: BTreeMap<_, _> = ports.iter().map(|(node, port)| (*node, port.address())).collect();
        if !bootstrap_file.exists() {
            bootstrap(&options, &addresses, &bootstrap_file)?;
        }
        for (node, address) in &addresses {
            let folder = fleet.folder(*node)?;
            make_folder(folder)?;
            make_folder(&data_dir(folder))?;
            let is_founder = founders.contains(node);
            let config = Node {
                number: *node,
                listen: *address,
                bootstrap_file: is_founder.then_some(&bootstrap_file),
                join_file: (!is_founder).then(|| join_file(&options.folder)),
                metrics: fleet.metrics_section(*node),
            };
            config.write(folder, &options, &authority)?;
        }
        Ok(Self {
            options,
            fleet,
            authority,
            ports,
        })
    }

    /// Sets [`LogNodesOptions::control`] before the first start. A control plane can be prepared only after its log.
    pub(crate) fn set_control(&mut self, control: SocketAddr) -> Result<()> {
        self.options.control = Some(control);
        self.nodes().into_iter().try_for_each(|node| {
            let file = self.config_file(node)?;
            replace(
                &file,
                &(fs::read_to_string(&file)? + &control_section(control)),
                PRIVATE,
            )
        })
    }

    /// Prepares a node that will join, except for its join file, without starting it.
    pub async fn prepare_newcomer(&mut self, node: NodeId) -> Result<()> {
        let name = self.name(node);
        ensure!(!self.ports.contains_key(&node), "{name} already exists");
        let port = match self.options.ports {
            Ports::Claimed => Port::claim()?,
            Ports::From(first) => Port::claim_exactly(port_of(first, node)?, &name).await?,
        };
        self.write_newcomer(node, port.address())?;
        self.fleet.add(node, &self.options.folder);
        self.ports.insert(node, port);
        Ok(())
    }

    /// Prepares the folder of the next node, for users who want to replace a node by hand. Does nothing unless the
    /// ports were specified by number.
    pub fn prepare_spare(&self) -> Result<()> {
        let Ports::From(first) = self.options.ports else {
            return Ok(());
        };
        let used = folders(&self.options.folder)?.into_iter();
        let used = used.filter(|(_, folder)| data_dir(folder).join("identity").exists());
        let newest = used.map(|(node, _)| node).chain(self.ports.keys().copied()).max();
        let spare = NodeId::new(newest.map_or(0, NodeId::get) + 1);
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, port_of(first, spare)?));
        self.write_newcomer(spare, listen)
    }

    fn write_newcomer(&self, node: NodeId, listen: SocketAddr) -> Result<()> {
        let config = Node {
            number: node,
            listen,
            bootstrap_file: None,
            join_file: Some(self.join_file()),
            metrics: None,
        };
        let folder = self.options.folder.join(self.name(node));
        make_folder(&folder)?;
        make_folder(&data_dir(&folder))?;
        config.write(&folder, &self.options, &self.authority)
    }

    /// Path of the join file for new nodes, which `tenure log invite` writes.
    pub fn join_file(&self) -> PathBuf {
        join_file(&self.options.folder)
    }

    /// Address of a node.
    pub fn address(&self, node: NodeId) -> Result<SocketAddr> {
        let port = self.ports.get(&node);
        Ok(port
            .with_context(|| format!("there is no {}", self.name(node)))?
            .address())
    }

    /// Addresses of all nodes.
    pub fn addresses(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.ports.iter().map(|(node, port)| (*node, port.address())).collect()
    }

    /// CA of the quorum, which also issues certificates for clients.
    pub fn authority(&self) -> &Arc<Authority> {
        &self.authority
    }

    /// Data folder of a node.
    pub fn data_dir(&self, node: NodeId) -> Result<PathBuf> {
        Ok(data_dir(self.folder(node)?))
    }

    /// Deletes the data of a node that is not running, as if its disk was lost.
    pub fn wipe(&self, node: NodeId) -> Result<()> {
        ensure!(!self.is_running(node)?, "{} is still running", self.name(node));
        let data_dir = self.data_dir(node)?;
        fs::remove_dir_all(&data_dir).with_context(|| format!("could not remove {}", data_dir.display()))?;
        make_folder(&data_dir)
    }
}

fn control_section(control: SocketAddr) -> String {
    format!("\n[control]\naddresses = [\"{control}\"]\n")
}

fn data_dir(folder: &Path) -> PathBuf {
    folder.join("data")
}

fn join_file(folder: &Path) -> PathBuf {
    folder.join("join.toml")
}

fn port_of(first: u16, node: NodeId) -> Result<u16> {
    let number = (u64::from(first) + node.get()).checked_sub(1);
    let number = number.and_then(|number| u16::try_from(number).ok());
    number.with_context(|| format!("no port is left for {node}"))
}

/// Updates the nodes of an existing folder after membership changes: adds nodes that joined later, and leaves out nodes
/// that were removed. Also leaves out nodes that lost their disk if at least as many joined, because they could not
/// start.
async fn apply_membership_changes(folder: &Path, fleet: &mut Fleet, ports: &mut BTreeMap<NodeId, Port>) -> Result<()> {
    let (folders, mut joined) = (folders(folder)?, 0);
    let takes_part = |node: &NodeId| {
        let folder = folders.get(node);
        folder.is_some_and(|folder| data_dir(folder).join("takes-part").exists())
    };
    let lost: Vec<_> = ports.keys().copied().filter(|node| !takes_part(node)).collect();
    for (node, path) in &folders {
        let (node, path) = (*node, path.as_path());
        let data = data_dir(path);
        if data.join("removed").exists() {
            fleet.forget(node);
            ports.remove(&node);
        } else if !ports.contains_key(&node) && data.join("identity").exists() {
            let config = fs::read_to_string(config_file(path));
            let config: ListenAddress =
                toml::from_str(&config.with_context(|| format!("{node} has no configuration"))?)?;
            ports.insert(
                node,
                Port::claim_exactly(config.listen.port(), &fleet.name(node)).await?,
            );
            fleet.add(node, folder);
            joined += 1;
        }
    }
    if lost.len() <= joined {
        for node in lost {
            fleet.forget(node);
            ports.remove(&node);
        }
    }
    Ok(())
}

/// Returns the folders of all log nodes, including former members.
fn folders(folder: &Path) -> Result<BTreeMap<NodeId, PathBuf>> {
    let mut folders = BTreeMap::new();
    if !folder.exists() {
        return Ok(folders);
    }
    let entries = fs::read_dir(folder).with_context(|| format!("could not list {}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(number) = name.and_then(|name| name.strip_prefix("log-")?.parse().ok()) {
            folders.insert(NodeId::new(number), path);
        }
    }
    Ok(folders)
}

/// Required fields of a node's configuration.
#[derive(Deserialize)]
struct ListenAddress {
    listen: SocketAddr,
}

/// Settings that differ between nodes.
struct Node<'a> {
    number: NodeId,
    listen: SocketAddr,
    bootstrap_file: Option<&'a PathBuf>,
    join_file: Option<PathBuf>,
    metrics: Option<MetricsSection>,
}

impl Node<'_> {
    /// Writes the configuration and the credentials.
    fn write(self, folder: &Path, options: &LogNodesOptions, authority: &Authority) -> Result<()> {
        let identity = authority.admit(NodeRole::Log.node(self.number), folder)?;
        let config = Config {
            node: self.number.get(),
            listen: self.listen,
            data_dir: &data_dir(folder),
            bootstrap_file: self.bootstrap_file,
            join_file: self.join_file,
            profile: options.profile,
            identity,
            disk: Disk {
                cap_bytes: options.cap_bytes,
                segment_bytes: options.segment_bytes,
            },
            metrics: self.metrics,
        };
        let control = options.control.map(control_section).unwrap_or_default();
        replace(&config_file(folder), &(toml::to_string(&config)? + &control), PRIVATE)
    }
}

/// Claims a port for each node. An existing quorum keeps its ports.
async fn claim(options: &LogNodesOptions, fleet: &Fleet, bootstrap_file: &Path) -> Result<BTreeMap<NodeId, Port>> {
    let nodes = fleet.nodes();
    let names = nodes.iter().map(|node| fleet.name(*node));
    let Some(bootstrap) = Bootstrap::read(bootstrap_file)? else {
        return Ok(nodes.iter().copied().zip(options.ports.claim(names).await?).collect());
    };
    let members: BTreeMap<NodeId, SocketAddr> = bootstrap.members.iter().map(Member::pair).collect();
    let as_before = |(node, first): (&NodeId, u16)| {
        let address = members.get(node).map(SocketAddr::port);
        address.is_some_and(|port| u64::from(port) + 1 == u64::from(first) + node.get())
    };
    let same_ports = match options.ports {
        Ports::Claimed => true,
        Ports::From(first) => members.keys().map(|node| (node, first)).all(as_before),
    };
    ensure!(
        same_ports && nodes.iter().eq(members.keys()),
        "{} has other nodes or ports than the options",
        bootstrap_file.display()
    );
    let mut ports = BTreeMap::new();
    for (node, address) in members {
        ports.insert(node, Port::claim_exactly(address.port(), &fleet.name(node)).await?);
    }
    Ok(ports)
}

/// Required fields of a quorum's bootstrap file. `ops/wiring` defines it.
#[derive(Deserialize)]
struct Bootstrap {
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    node: u64,
    address: SocketAddr,
}

impl Bootstrap {
    fn read(path: &Path) -> Result<Option<Self>> {
        if !path.exists() {
            return Ok(None);
        }
        let read = || -> Result<Self> { Ok(toml::from_str(&fs::read_to_string(path)?)?) };
        read()
            .map(Some)
            .with_context(|| format!("could not read {}", path.display()))
    }
}

impl Member {
    fn pair(&self) -> (NodeId, SocketAddr) {
        (NodeId::new(self.node), self.address)
    }
}

/// Configuration of `tenure server log`, limited to the settings used here. `ops/wiring` defines their meaning.
#[derive(Serialize)]
struct Config<'a> {
    node: u64,
    listen: SocketAddr,
    data_dir: &'a Path,
    bootstrap_file: Option<&'a PathBuf>,
    join_file: Option<PathBuf>,
    profile: Profile,
    identity: IdentitySection,
    disk: Disk,
    metrics: Option<MetricsSection>,
}

#[derive(Serialize)]
struct Disk {
    cap_bytes: u64,
    segment_bytes: Option<u64>,
}

/// Runs `tenure log bootstrap`. Writes to a temporary file first, because an incomplete bootstrap file would never be
/// replaced.
fn bootstrap(options: &LogNodesOptions, addresses: &BTreeMap<NodeId, SocketAddr>, path: &Path) -> Result<()> {
    let new = path.with_extension("toml.new");
    if new.exists() {
        fs::remove_file(&new).with_context(|| format!("could not remove {}", new.display()))?;
    }
    let mut command = Command::new(&options.binary);
    command.args(["log", "bootstrap", "--groups", &options.groups.to_string(), "--out"]);
    command.arg(&new);
    let lease_max = options.lease_max.unwrap_or_else(|| options.profile.lease());
    command.args(["--lease-max-millis", &lease_max.as_millis().to_string()]);
    for (node, address) in addresses {
        command.args(["--node", &format!("{}={address}", node.get())]);
    }
    let ran = command.output();
    let ran = ran.with_context(|| format!("could not run {}", options.binary.display()))?;
    let stderr = String::from_utf8_lossy(&ran.stderr);
    ensure!(
        ran.status.success(),
        "tenure log bootstrap failed: {}\n{stderr}",
        ran.status
    );
    fs::rename(&new, path).with_context(|| format!("could not write {}", path.display()))
}
