//! A snapshotter on loopback: the process `tenure server snapshot`, with its own folder.
//! The folder stays the same after a restart, and can be used again. `fleet` manages the process. The caller provides
//! the log, the control plane and the folder for snapshots.
//!
//! ```text
//! <folder>/snapshot-1/config.toml, output.log, credentials.pem
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use serde::Serialize;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_types::{NodeId, NodeRole};

use crate::fleet::{MetricsSection, config_file, controls_its_fleet, log_section};
use crate::{Fleet, IdentitySection, LogNodes, Ports};

/// Number of the only snapshotter.
const NODE: NodeId = NodeId::new(1);

/// Options of a snapshotter.
#[derive(Debug, Clone)]
pub struct SnapshotNodeOptions {
    /// Path of the binary `tenure`. Its own tests use `env!("CARGO_BIN_EXE_tenure")`.
    pub binary: PathBuf,
    /// Folder for all files. May be the folder of the log nodes.
    pub folder: PathBuf,
    /// Folder for snapshots, from which data nodes read them
    /// ([`DataNodesOptions::snapshots`](crate::DataNodesOptions::snapshots)).
    pub snapshots: PathBuf,
    /// Port for `/metrics`. Default: none.
    pub metrics: Option<Ports>,
    /// Number of written bytes after which a new snapshot is made. Default: that of `tenure server snapshot`.
    pub after_bytes: Option<u64>,
    /// Log filter, in the syntax of `TENURE_LOG`. Default: that of this process.
    pub log_filter: Option<String>,
}

impl SnapshotNodeOptions {
    /// Creates default options.
    pub fn new(binary: impl Into<PathBuf>, folder: impl Into<PathBuf>, snapshots: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            folder: folder.into(),
            snapshots: snapshots.into(),
            metrics: None,
            after_bytes: None,
            log_filter: None,
        }
    }
}

/// A snapshotter, running or not. [`Fleet`] controls its process, using [`SnapshotNode::id`].
#[derive(Debug)]
pub struct SnapshotNode {
    fleet: Fleet,
}

controls_its_fleet!(SnapshotNode);

impl SnapshotNode {
    /// Writes all files that the snapshotter needs, without starting it. `control` is the port of the control plane for nodes.
    pub async fn prepare(mut options: SnapshotNodeOptions, log: &LogNodes, control: SocketAddr) -> Result<Self> {
        // Relative paths in a configuration are relative to its own folder.
        for path in [&mut options.folder, &mut options.snapshots] {
            *path = std::path::absolute(&*path)?;
        }
        let (binary, filter) = (options.binary.clone(), options.log_filter.clone());
        let mut fleet = Fleet::new(binary, "snapshot", filter, &options.folder, 1);
        fleet.claim_metrics(options.metrics).await?;
        let folder = fleet.folder(NODE)?;
        make_folder(&options.snapshots)?;
        let identity = log.authority().admit(NodeRole::Snapshot.node(NODE), folder)?;
        let config = Config {
            node: NODE.get(),
            data_dir: folder.to_owned(),
            after_bytes: options.after_bytes,
            // Only the machine limits the size of shards.
            memory_bytes: 1 << 40,
            log: log_section(&log.addresses()),
            identity,
            control: Control { addresses: [control] },
            snapshots: SnapshotsSection {
                folder: options.snapshots.clone(),
            },
            metrics: fleet.metrics_section(NODE),
        };
        replace(&config_file(folder), &toml::to_string(&config)?, PRIVATE)?;
        Ok(Self { fleet })
    }

    /// Number of the node in its [`Fleet`].
    pub fn id(&self) -> NodeId {
        NODE
    }
}

/// Section `[snapshots]` of a node's configuration, limited to the settings used here. `ops/wiring` defines their
/// meaning.
#[derive(Serialize)]
pub(crate) struct SnapshotsSection {
    pub(crate) folder: PathBuf,
}

/// Configuration of `tenure server snapshot`, limited to the settings used here. `ops/wiring` defines their meaning.
#[derive(Serialize)]
struct Config {
    node: u64,
    data_dir: PathBuf,
    after_bytes: Option<u64>,
    memory_bytes: u64,
    log: BTreeMap<String, SocketAddr>,
    identity: IdentitySection,
    control: Control,
    snapshots: SnapshotsSection,
    metrics: Option<MetricsSection>,
}

#[derive(Serialize)]
struct Control {
    addresses: [SocketAddr; 1],
}
