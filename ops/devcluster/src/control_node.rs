//! A control plane on loopback: the process `tenure server control`, with its own folder.
//! Folder and ports stay the same after a restart, and when an existing folder is used again. `fleet` manages the
//! process. The caller provides the log, the files of the CA, and the clients.
//!
//! ```text
//! <folder>/nodes-ca.pem, nodes-ca.key    first authority for nodes, created by the caller
//! <folder>/ca.pem                        what clients have to trust, written by the control plane
//! <folder>/control-1/config.toml, output.log, data/tenure.sqlite, data/operator.token, data/recovery.key
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_types::NodeId;

use crate::fleet::{MetricsSection, config_file, controls_its_fleet, log_section};
use crate::snapshot_node::SnapshotsSection;
use crate::{Authority, Fleet, LogNodes, Port, Ports};

/// Number of ports for clients of clusters.
pub const CLIENT_PORTS: u16 = 30;
/// Number of the only control plane.
const NODE: NodeId = NodeId::new(1);

/// Options of a control plane.
#[derive(Debug, Clone)]
pub struct ControlNodeOptions {
    /// Path of the binary `tenure`. Its own tests use `env!("CARGO_BIN_EXE_tenure")`.
    pub binary: PathBuf,
    /// Folder for all files. Must contain the files of the CA: see [`Authority::kept_in`].
    pub folder: PathBuf,
    /// Two ports: for the API and for connections of nodes. Default: any free ports.
    pub ports: Ports,
    /// [`CLIENT_PORTS`] ports on which all data nodes accept clients of any cluster. The first one is shared by all clusters, the others are
    /// for one cluster each. Default: any free ports.
    pub client_ports: Ports,
    /// Folder of the snapshots, to which the database is backed up. Default: no backups.
    pub snapshots: Option<PathBuf>,
    /// Port for `/metrics`. Default: none.
    pub metrics: Option<Ports>,
    /// Time in seconds after which a shard without a working replica gets a new one. Default: that of the control
    /// plane.
    pub rescue_after_seconds: Option<u64>,
    /// Time in seconds after which a lost replica is replaced if the shard has others that work.
    pub replace_after_seconds: Option<u64>,
    /// Validity of certificates in seconds. Default: that of the control plane.
    pub certificate_seconds: Option<u64>,
    /// Further keys of the section `[limits]`, such as `sleep_overcommit`. Default none.
    pub limits: BTreeMap<&'static str, u64>,
    /// Log filter, in the syntax of `TENURE_LOG`. Default: that of this process.
    pub log_filter: Option<String>,
}

impl ControlNodeOptions {
    /// Creates default options.
    pub fn new(binary: impl Into<PathBuf>, folder: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            folder: folder.into(),
            ports: Ports::default(),
            client_ports: Ports::default(),
            snapshots: None,
            metrics: None,
            rescue_after_seconds: None,
            replace_after_seconds: None,
            certificate_seconds: None,
            limits: BTreeMap::new(),
            log_filter: None,
        }
    }
}

/// A control plane, running or not. [`Fleet`] controls its process, using [`ControlNode::id`].
#[derive(Debug)]
pub struct ControlNode {
    fleet: Fleet,
    api: Port,
    nodes: Port,
    /// Claims on the ports for clients, also while the data nodes are down.
    _clients: Vec<Port>,
    authority: PathBuf,
    folder: PathBuf,
}

controls_its_fleet!(ControlNode);

impl ControlNode {
    /// Writes all files that the control plane needs, without starting it.
    pub async fn prepare(mut options: ControlNodeOptions, log: &LogNodes) -> Result<Self> {
        // Relative paths in a configuration are relative to its own folder.
        options.folder = std::path::absolute(&options.folder)?;
        let mut fleet = Fleet::new(
            options.binary.clone(),
            "control",
            options.log_filter.clone(),
            &options.folder,
            1,
        );
        let names = ["control-1 (API)", "control-1 (nodes)"].map(str::to_owned);
        let [api, nodes]: [Port; 2] = options
            .ports
            .claim(names)
            .await?
            .try_into()
            .map_err(|_| anyhow::anyhow!("a control plane has two ports"))?;
        let clients = (0..CLIENT_PORTS).map(|_| "the data nodes (clients)".to_owned());
        let clients = options.client_ports.claim(clients).await?;
        fleet.claim_metrics(options.metrics).await?;
        let folder = fleet.folder(NODE)?;
        make_folder(folder)?;
        let (authority, (certificate, key)) = (
            Self::authority_in(&options.folder),
            Authority::files_in(&options.folder),
        );
        let folder = folder.to_owned();
        let config = Config {
            data_dir: &folder.join("data"),
            listen_api: api.address(),
            listen_nodes: nodes.address(),
            ca_file: &authority,
            authority: AuthorityFiles {
                certificate: &certificate,
                key: &key,
            },
            log: log_section(&log.addresses()),
            clients: Clients {
                host: "localhost",
                shared_port: clients.first().map(Port::number),
                ports: clients.iter().skip(1).map(|port| port.number().to_string()).collect(),
            },
            snapshots: options
                .snapshots
                .map(std::path::absolute)
                .transpose()?
                .map(|folder| SnapshotsSection { folder }),
            metrics: fleet.metrics_section(NODE),
            limits: Limits {
                rescue_after_seconds: options.rescue_after_seconds,
                replace_after_seconds: options.replace_after_seconds,
                certificate_seconds: options.certificate_seconds,
                others: options.limits,
            },
        };
        replace(&config_file(&folder), &toml::to_string(&config)?, PRIVATE)?;
        Ok(Self {
            fleet,
            api,
            nodes,
            _clients: clients,
            authority,
            folder,
        })
    }

    /// Number of the node in its [`Fleet`].
    pub fn id(&self) -> NodeId {
        NODE
    }

    /// Address of the API.
    pub fn api(&self) -> SocketAddr {
        self.api.address()
    }

    /// Address for connections of nodes.
    pub fn nodes_port(&self) -> SocketAddr {
        self.nodes.address()
    }

    /// Returns the file that clients of the platform in this folder have to trust.
    pub fn authority_in(folder: &Path) -> PathBuf {
        folder.join("ca.pem")
    }

    /// File that clients of the API and of clusters, and Prometheus, have to trust. Exists after the first start.
    pub fn authority(&self) -> &Path {
        &self.authority
    }

    /// File with the operator's token. Exists after the first start.
    pub fn token_file(&self) -> PathBuf {
        self.folder.join("data").join("operator.token")
    }

    /// Reads the operator's token, which the first start creates.
    pub fn token(&self) -> Result<String> {
        let path = self.token_file();
        let text = fs::read_to_string(&path).with_context(|| format!("could not read {}", path.display()))?;
        Ok(text.trim_end().to_owned())
    }
}

/// Configuration of `tenure server control`, limited to the settings used here. `ops/wiring` defines their meaning.
#[derive(Serialize)]
struct Config<'a> {
    data_dir: &'a Path,
    listen_api: SocketAddr,
    listen_nodes: SocketAddr,
    ca_file: &'a Path,
    authority: AuthorityFiles<'a>,
    log: BTreeMap<String, SocketAddr>,
    clients: Clients,
    snapshots: Option<SnapshotsSection>,
    metrics: Option<MetricsSection>,
    limits: Limits,
}

#[derive(Serialize)]
struct AuthorityFiles<'a> {
    certificate: &'a Path,
    key: &'a Path,
}

#[derive(Serialize)]
struct Clients {
    host: &'static str,
    shared_port: Option<u16>,
    ports: Vec<String>,
}

#[derive(Serialize)]
struct Limits {
    rescue_after_seconds: Option<u64>,
    replace_after_seconds: Option<u64>,
    certificate_seconds: Option<u64>,
    #[serde(flatten)]
    others: BTreeMap<&'static str, u64>,
}
