//! Settings of a `tenure dev` folder, in `dev.toml`: written by the first start, and read by every later one.
//! A flag that contradicts the file is refused, and an omitted flag has the value of the file. The password is random,
//! and only the owner of the file can read it.

use std::fmt::Display;
use std::num::NonZeroU64;
use std::path::Path;

use anyhow::{anyhow, ensure};
use clap::Args;
use rand::RngExt;
use serde::Deserialize;
use tenure_cli::output::size;
use tenure_devcluster::CLIENT_PORTS;
use tenure_engine::SLOTS;
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::settings;
use tenure_types::ClusterMode;

use super::folder::Folder;

/// Format of the folder. It grows when older folders cannot be used any more.
const FORMAT: u32 = 5;
/// Maximum number of replicas of a shard, as in the control plane.
const REPLICAS_MAX: u16 = 5;
/// Ports of each data node in addition to those that the first cluster needs.
const SPARE_PORTS: u16 = 16;
const FILE: &str = "dev.toml";
/// First ports of the log nodes and data nodes, as offsets from the base port. The control plane uses the base port.
const LOG_PORTS: u16 = 11;
const DATA_PORTS: u16 = 101;
/// Offsets of the metrics ports: one for the control plane, one for the snapshotter, one for each log node and each data node.
const CONTROL_METRICS_PORT: u16 = 2;
const SNAPSHOT_METRICS_PORT: u16 = 3;
/// Offset of the port of Prometheus. Grafana uses the next port.
const OBSERVE_PORTS: u16 = 4;
const LOG_METRICS_PORTS: u16 = 21;
const DATA_METRICS_PORTS: u16 = 31;
/// Offset of the ports on which every data node accepts clients of any cluster. The first one is shared by all clusters.
const CLIENTS_PORTS: u16 = DATA_PORTS - CLIENT_PORTS;
/// Maximum number of data nodes. Their metrics ports are below the ports for clients.
const DATA_NODES_MAX: u16 = CLIENTS_PORTS - DATA_METRICS_PORTS;
/// Maximum number of log nodes. Their ports are below the first metrics port, and no quorum needs more.
const LOG_NODES_MAX: u16 = 9;
/// Maximum number of log groups. Each costs some work on every log node, even without writes.
const LOG_GROUPS_MAX: u16 = 64;
const DEFAULTS: Shape = Shape {
    base_port: 7400,
    log_nodes: 3,
    log_groups: 1,
    data_nodes: 3,
    shards: 1,
    mode: ClusterMode::Standalone,
    replicas: 1,
    memory_bytes: NonZeroU64::new(256 << 20).unwrap(),
    tls: true,
};

/// Settings that can be chosen for a new folder. For an existing folder, each flag must be omitted or have the same value.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Flags {
    /// First port. The control plane uses it, log nodes start 11 ports above it, and data nodes 101 ports above it. Default 7400.
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// Number of log nodes. Default 3.
    #[arg(long, value_name = "NUMBER")]
    log_nodes: Option<u16>,
    /// Number of log groups. The shards are distributed among them. Default 1.
    #[arg(long, value_name = "NUMBER")]
    log_groups: Option<u16>,
    /// Number of data nodes. Default 3.
    #[arg(long, value_name = "NUMBER")]
    data_nodes: Option<u16>,
    /// Number of shards of the cluster. Default 1.
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u16>,
    /// Kind of Redis server that clients see: standalone or cluster. Default standalone with one shard, and cluster with several.
    #[arg(long, value_name = "MODE")]
    mode: Option<ClusterMode>,
    /// Replicas of each shard, in addition to its primary. Default 1.
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u16>,
    /// Memory for the keys of the cluster, such as 512mb. Its shards share it evenly. Default 256mb.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    memory: Option<u64>,
    /// Serve clients without TLS. For development only.
    #[arg(long)]
    no_tls: bool,
}

/// Settings of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SavedSettings {
    pub(super) shape: Shape,
    /// Password of the user `default`.
    pub(super) password: String,
}

/// Settings that flags can choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) base_port: u16,
    pub(super) log_nodes: u16,
    pub(super) log_groups: u16,
    pub(super) data_nodes: u16,
    pub(super) shards: u16,
    pub(super) mode: ClusterMode,
    pub(super) replicas: u16,
    pub(super) memory_bytes: NonZeroU64,
    pub(super) tls: bool,
}

impl SavedSettings {
    /// Reads the settings of a folder, or returns `None` if it is new. The flags must agree with them.
    pub(super) fn load(folder: &Folder, flags: &Flags) -> Result<Option<Self>, Failure> {
        let path = folder.path().join(FILE);
        if !path.exists() {
            return Ok(None);
        }
        let saved = Self::read(&path)?;
        let agreed = flags.agree_with(&saved.shape);
        agreed
            .map_err(|error| error.context(format!("{} has other settings", folder.path().display())))
            .or_hint("omit the flag, or choose another folder with --data-dir FOLDER")?;
        Ok(Some(saved))
    }

    /// Creates settings for a new folder. Writes nothing yet.
    pub(super) fn new(flags: &Flags) -> Result<Self, Failure> {
        let shape = flags.over(&DEFAULTS);
        let checked = shape.check();
        checked.map_err(|error| Failure::usage(error, "see --help"))?;
        Ok(Self::generate(shape, &mut rand::rng()))
    }

    /// Writes the settings to the folder.
    pub(super) fn write(&self, folder: &Folder) -> Result<(), Failure> {
        let written = replace(&folder.path().join(FILE), &self.text(), PRIVATE);
        written.or_hint("choose a writable folder with --data-dir FOLDER")
    }

    fn generate(shape: Shape, rng: &mut impl RngExt) -> Self {
        Self {
            shape,
            password: format!("{:032x}", rng.random::<u128>()),
        }
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        let hint = "tenure dev writes this file, do not edit it; choose another folder with --data-dir FOLDER";
        let text: Text = settings::read(path, hint)?;
        let format = text.format;
        let wrong = |what: String| Failure::new(anyhow!("{}: {what}", path.display()), hint);
        if format != FORMAT {
            return Err(wrong(format!(
                "it has format {format}, but this release reads only format {FORMAT}"
            )));
        }
        let saved = Self {
            shape: Shape {
                base_port: text.base_port,
                log_nodes: text.log_nodes,
                log_groups: text.log_groups,
                data_nodes: text.data_nodes,
                shards: text.shards,
                mode: text.mode.unwrap_or(ClusterMode::default_for(text.shards.into())),
                replicas: text.replicas,
                memory_bytes: text.memory_bytes,
                tls: text.tls,
            },
            password: text.password,
        };
        saved.shape.check().map_err(|error| wrong(error.to_string()))?;
        Ok(saved)
    }

    /// Formats the file. Written by hand, so that it has a comment; the password is hexadecimal and needs no quoting.
    fn text(&self) -> String {
        let Self { shape, password } = self;
        let Shape {
            base_port,
            log_nodes,
            log_groups,
            data_nodes,
            shards,
            mode,
            replicas,
            memory_bytes,
            tls,
        } = shape;
        format!(
            "# Settings of this folder, written by tenure dev. Do not edit them: the log in this folder refers to the same\n\
             # nodes and ports.\n\
             format = {FORMAT}\n\
             base_port = {base_port}\n\
             log_nodes = {log_nodes}\n\
             log_groups = {log_groups}\n\
             data_nodes = {data_nodes}\n\
             shards = {shards}\n\
             mode = \"{mode}\"\n\
             replicas = {replicas}\n\
             memory_bytes = {memory_bytes}\n\
             tls = {tls}\n\
             password = \"{password}\"\n"
        )
    }
}

impl Shape {
    /// Returns the first port of the log nodes.
    pub(super) fn log_port(&self) -> u16 {
        self.base_port.saturating_add(LOG_PORTS)
    }

    /// Returns the first port of the data nodes.
    pub(super) fn data_port(&self) -> u16 {
        self.base_port.saturating_add(DATA_PORTS)
    }

    /// Returns the port that all clusters share. The ports of single clusters follow.
    pub(super) fn clients_port(&self) -> u16 {
        self.base_port.saturating_add(CLIENTS_PORTS)
    }

    /// Returns the first metrics ports of the control plane, the snapshotter, the log nodes and the data nodes.
    pub(super) fn metrics_ports(&self) -> [u16; 4] {
        [
            CONTROL_METRICS_PORT,
            SNAPSHOT_METRICS_PORT,
            LOG_METRICS_PORTS,
            DATA_METRICS_PORTS,
        ]
        .map(|port| self.base_port.saturating_add(port))
    }

    /// Returns the port of Prometheus. Grafana uses the next one.
    pub(super) fn observe_port(&self) -> u16 {
        self.base_port.saturating_add(OBSERVE_PORTS)
    }

    /// Returns the number of ports of each data node.
    pub(super) fn ports_per_node(&self) -> u16 {
        let replicas = self.shards.saturating_mul(self.replicas.saturating_add(1));
        replicas.div_ceil(self.data_nodes.max(1)).saturating_add(SPARE_PORTS)
    }

    /// Returns the memory for the keys of one shard.
    pub(super) fn shard_memory_bytes(&self) -> usize {
        let bytes = self.memory_bytes.get() / u64::from(self.shards.max(1));
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    fn check(&self) -> anyhow::Result<()> {
        let (log_nodes, base_port) = (self.log_nodes, self.base_port);
        ensure!(
            (1..=LOG_NODES_MAX).contains(&log_nodes),
            "a dev platform has 1 to {LOG_NODES_MAX} log nodes, not {log_nodes}"
        );
        let log_groups = self.log_groups;
        ensure!(
            (1..=LOG_GROUPS_MAX).contains(&log_groups),
            "a dev platform has 1 to {LOG_GROUPS_MAX} log groups, not {log_groups}"
        );
        let data_nodes = self.data_nodes;
        ensure!(
            (1..=DATA_NODES_MAX).contains(&data_nodes),
            "a dev platform has 1 to {DATA_NODES_MAX} data nodes, not {data_nodes}"
        );
        let (shards, replicas) = (self.shards, self.replicas);
        ensure!(
            (1..=SLOTS).contains(&shards),
            "{SLOTS} slots cannot be divided among {shards} shards"
        );
        ensure!(
            replicas <= REPLICAS_MAX,
            "a shard has at most {REPLICAS_MAX} replicas, not {replicas}"
        );
        ensure!(
            replicas < data_nodes,
            "a primary and {replicas} replicas need {} data nodes, but there are {data_nodes}",
            replicas + 1
        );
        ensure!(
            self.mode.allows(shards.into()),
            "a standalone cluster has one shard, not {shards}"
        );
        let data_ports = usize::from(self.shards) * (usize::from(self.replicas) + 1);
        let last = usize::from(base_port) + usize::from(DATA_PORTS) + data_ports - 1;
        ensure!(
            base_port > 0 && last <= usize::from(u16::MAX),
            "there are not enough ports from {base_port} on: the last would be {last}"
        );
        ensure!(self.shard_memory_bytes() > 0, "each shard needs memory");
        Ok(())
    }
}

impl Flags {
    fn over(&self, shape: &Shape) -> Shape {
        let shards = self.shards.unwrap_or(shape.shards);
        Shape {
            base_port: self.base_port.unwrap_or(shape.base_port),
            log_nodes: self.log_nodes.unwrap_or(shape.log_nodes),
            log_groups: self.log_groups.unwrap_or(shape.log_groups),
            data_nodes: self.data_nodes.unwrap_or(shape.data_nodes),
            shards,
            mode: self.mode.unwrap_or(ClusterMode::default_for(shards.into())),
            replicas: self.replicas.unwrap_or(shape.replicas),
            memory_bytes: self.memory.and_then(NonZeroU64::new).unwrap_or(shape.memory_bytes),
            tls: shape.tls && !self.no_tls,
        }
    }

    fn agree_with(&self, saved: &Shape) -> anyhow::Result<()> {
        fn agree<T: Display>(flag: &str, asked: Option<T>, saved: T) -> anyhow::Result<()> {
            let (asked, saved) = (asked.map(|asked| asked.to_string()), saved.to_string());
            match asked.filter(|asked| *asked != saved) {
                Some(asked) => Err(anyhow!("it was created with {flag} {saved}, not {asked}")),
                None => Ok(()),
            }
        }
        agree("--base-port", self.base_port, saved.base_port)?;
        agree("--log-nodes", self.log_nodes, saved.log_nodes)?;
        agree("--log-groups", self.log_groups, saved.log_groups)?;
        agree("--data-nodes", self.data_nodes, saved.data_nodes)?;
        agree("--shards", self.shards, saved.shards)?;
        agree("--mode", self.mode, saved.mode)?;
        agree("--replicas", self.replicas, saved.replicas)?;
        let exact = |bytes| Some(size::text(bytes)).filter(|text| size::parse(text) == Ok(bytes));
        let size = |bytes: u64| exact(bytes).unwrap_or_else(|| bytes.to_string());
        agree("--memory", self.memory.map(size), size(saved.memory_bytes.get()))?;
        ensure!(!(self.no_tls && saved.tls), "it was created with TLS, not --no-tls");
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: u32,
    base_port: u16,
    log_nodes: u16,
    /// Absent in files of earlier builds.
    #[serde(default = "one")]
    log_groups: u16,
    data_nodes: u16,
    shards: u16,
    /// Absent in files of earlier builds.
    mode: Option<ClusterMode>,
    replicas: u16,
    memory_bytes: NonZeroU64,
    tls: bool,
    password: String,
}

const fn one() -> u16 {
    1
}

#[cfg(test)]
mod tests;
