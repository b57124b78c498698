//! Configuration of a data node. The comments here are the manual.
//! An unknown key is an error. Relative paths start at the folder of the file. `control` defines the section `[control]`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::{NonZeroU16, NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use tenure_log::EngineVersion;
use tenure_program::failure::Failure;
use tenure_program::settings;
use tenure_types::NodeRole;

use super::control::ControlPlane;
use crate::identity::{self, IdentityText, Member};
use crate::log_client::LogNode;
use crate::logging::LogFormat;
use crate::metrics_port::MetricsPortText;
use crate::snapshot_store::{self, SnapshotStoreText};

const EXAMPLE_HINT: &str = "tenure server data --help shows an example";

const EXAMPLE: &str = r#"Example configuration (relative paths start at the folder of the file):

  # node = 1                          # default: the next free number, when the node joins
  data_dir = "data"                   # for its credentials, and what the control plane assigned to it
  workers = 1                         # maximum number of threads per tenant; each shard runs on one
  profile = "conservative"            # or "fast": quicker failover, for machines that never stall
  reply_deadline_millis = 10000       # a reply that waits longer for the log closes its connection
  log_format = "text"                 # or "json"
  # cgroup = true                     # the node's cgroup is its own, and it makes one for each tenant there
  # listen_health = "0.0.0.0:7430"    # HTTP for load balancers: 200 while the node should get clients, else 503

  [control]
  addresses = ["127.0.0.1:7401"]      # all control planes
  zone = "default"                    # replicas of one shard are placed in different zones
  host = "127.0.0.1"                  # IP address or DNS name at which others reach this node
  # listen = "0.0.0.0"                # default: host if that is an IP address, otherwise 0.0.0.0
  ports = ["7501-7516", "7520"]       # ports for shards
  # memory_bytes = 1073741824         # for all shards together; default: three quarters of the machine or cgroup

  [log]                               # number and address of each log node. Default: as they announce
  1 = "127.0.0.1:7411"
  2 = "127.0.0.1:7412"
  3 = "127.0.0.1:7413"

  [metrics]                           # port for Prometheus, with TLS. Default: no metrics
  listen = "0.0.0.0:7431"
  # token_file = "metrics.token"      # a token of your own, beside that of the platform
"#;

/// Returns the example for `--help`.
pub(super) fn example() -> String {
    format!("{EXAMPLE}\n{}\n{}", identity::EXAMPLE, snapshot_store::EXAMPLE)
}

/// Configuration of a data node.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Number of this data node. Default: that of its certificate; a node that joins gets the next free one. Since 0.1.
    node: Option<NonZeroU64>,
    /// Folder in which the node stores what the control plane assigned to it. It is created if it does not exist. No default. Since 0.1.
    pub(super) data_dir: PathBuf,
    /// Connection to the control plane, which assigns shards to this node. No default. Since 0.1.
    pub(super) control: ControlPlane,
    /// Maximum number of threads per tenant. Each shard runs on one. Default 1. Since 0.1.
    #[serde(default = "one_worker")]
    pub(super) workers: NonZeroUsize,
    /// Length of the leases, and the timers that depend on it. `fast` (1.2 s) lets a replica take over within two
    /// seconds and needs machines that never stall; `conservative` (3 s) survives longer stalls. The log quorum's
    /// `lease_max_millis` must allow it. Default conservative. Since 0.1.
    #[serde(default)]
    pub(super) profile: Profile,
    /// Maximum time that a reply waits for the log. After that its connection is closed, and the outcome of the write
    /// is unknown to the client. Default 10,000. Since 0.1.
    #[serde(default = "ten_seconds")]
    pub(super) reply_deadline_millis: NonZeroU64,
    /// Format of the log: `text` for people, `json` for machines. Default text. Since 0.1.
    #[serde(default)]
    pub(super) log_format: LogFormat,
    /// Number and address of each log node, as `1 = "10.0.0.11:7411"`. Default: those that have announced an `address`. Since 0.1.
    #[serde(default)]
    pub(super) log: BTreeMap<LogNode, String>,
    /// Credentials of this node, and the token with which it joins.
    #[serde(default)]
    identity: IdentityText,
    /// Port for metrics. Default: no metrics. Since 0.1.
    pub(super) metrics: Option<MetricsPortText>,
    /// Object store with the snapshots. Default: that of the control plane, if it has `for_nodes`. The node does not start without either,
    /// because it could load no shard whose first records the log has dropped. Since 0.1.
    pub(super) snapshots: Option<SnapshotStoreText>,
    /// Address of the health port for load balancers, which speaks HTTP without TLS. Default none. Since 0.1.
    pub(super) listen_health: Option<SocketAddr>,
    /// Whether the node's cgroup is delegated to it, with the controllers memory, cpu and pids. Then each tenant gets a cgroup below it. Our
    /// unit of systemd sets this. Default false. Since 0.2.
    #[serde(default)]
    pub(super) cgroup: bool,
    /// Number of local ports that the node may use to forward clients to one port of another node. Set it if several nodes share an IP
    /// address. Default and maximum: half of `net.ipv4.ip_local_port_range`. Since 0.2.
    pub(super) local_ports: Option<NonZeroU16>,
    /// Test that takes the processes of tenants over. The key exists only in debug builds.
    #[cfg(debug_assertions)]
    mischief: Option<Mischief>,
    /// Engine version that the node pretends to have, for tests of upgrades. The key exists only in debug builds.
    #[cfg(debug_assertions)]
    pretended_engine: Option<u16>,
}

/// Socket of a test, and a small allowance that a tenant soon exceeds.
#[derive(Debug, Deserialize)]
pub(super) struct Mischief {
    pub(super) socket: String,
    pub(super) allowance_bytes: u64,
}

/// Profile of the timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Profile {
    /// Short timers.
    Fast,
    /// Long timers.
    #[default]
    Conservative,
}

fn one_worker() -> NonZeroUsize {
    NonZeroUsize::MIN
}

fn ten_seconds() -> NonZeroU64 {
    const TEN_SECONDS: NonZeroU64 = NonZeroU64::new(10_000).unwrap();
    TEN_SECONDS
}

impl Config {
    /// Reads and checks the file.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let mut config: Self = settings::read_with_variables(path, EXAMPLE_HINT)?;
        let folder = path.parent().unwrap_or(Path::new(""));
        config.data_dir = folder.join(&config.data_dir);
        config.identity.start_at(folder, &config.data_dir);
        if let Some(snapshots) = &mut config.snapshots {
            snapshots.start_at(folder);
        }
        if let Some(metrics) = &mut config.metrics {
            metrics.start_at(folder);
        }
        Ok(config)
    }

    /// Returns what the node needs to get its credentials.
    pub(crate) fn member(&self) -> Member {
        Member {
            role: NodeRole::Data,
            number: self.node,
            identity: self.identity.clone(),
            control: self.control.addresses.clone(),
            host: Some(self.control.host.clone()),
            address: None,
            metrics: self.metrics.as_ref().map(|metrics| metrics.listen),
        }
    }

    /// Returns the test that takes the processes of tenants over.
    pub(super) fn mischief(&self) -> Option<&Mischief> {
        #[cfg(debug_assertions)]
        if let Some(mischief) = &self.mischief {
            return Some(mischief);
        }
        None
    }

    /// Returns the pretended engine version, or `None` for the node's own.
    pub(super) fn pretended_engine(&self) -> Option<EngineVersion> {
        #[cfg(debug_assertions)]
        if let Some(version) = self.pretended_engine {
            return Some(EngineVersion::new(version));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const SHORTEST: &str = r#"
        node = 1
        data_dir = "data"
        control = { addresses = ["127.0.0.1:7401"], host = "127.0.0.1", ports = ["7501-7516"] }
        snapshots = { folder = "snapshots" }
        [log]
        1 = "127.0.0.1:7411"
        [identity]
        token_file = "/etc/join.token"
    "#;

    fn read_in(folder: &Path, text: &str) -> Result<Config, String> {
        let path = folder.join("config.toml");
        fs::write(&path, text).unwrap();
        Config::read(&path).map_err(|failure| failure.to_string())
    }

    fn parse(text: &str) -> Result<Config, String> {
        read_in(tempfile::tempdir().unwrap().path(), text)
    }

    #[test]
    fn the_example_is_valid_and_has_the_default_values() {
        let example = example();
        let (_, example) = example.split_once("\n\n").unwrap();
        let (config, shortest) = (parse(example).unwrap(), parse(SHORTEST).unwrap());
        assert_eq!(config.log.len(), 3);
        assert_eq!(config.workers, shortest.workers);
        assert_eq!(config.profile, shortest.profile);
        assert_eq!(config.reply_deadline_millis, shortest.reply_deadline_millis);
        assert_eq!(config.log_format, shortest.log_format);
        assert_eq!(config.control.zone, shortest.control.zone);
        assert_eq!(config.control.memory_bytes, shortest.control.memory_bytes);
        assert!(shortest.control.memory_bytes > 64 << 20, "{shortest:?}");
    }

    #[test]
    fn an_unknown_key_is_refused_with_a_suggestion() {
        let cases = [
            ("data_dir", "datadir", "did you mean data_dir?"),
            ("[log]", "profil = 'fast'\n[log]", "did you mean profile?"),
            ("token_file", "tokenfile", "did you mean token_file?"),
            ("[log]", "profile = 'quick'\n[log]", "use one of: fast, conservative"),
        ];
        for (from, to, hint) in cases {
            let message = parse(&SHORTEST.replace(from, to)).unwrap_err();
            assert!(message.ends_with(&format!("\nhint: {hint}\n")), "{message}");
        }
    }

    #[test]
    fn the_number_of_a_log_node_has_only_one_spelling() {
        for key in ["0", "01", "node-1", "-1", "18446744073709551616"] {
            let message = parse(&SHORTEST.replace("1 = \"127", &format!("{key} = \"127"))).unwrap_err();
            assert!(
                message.contains(&format!("\"{key}\" is not the number of a log node")),
                "{message}"
            );
        }
    }

    #[test]
    fn a_node_needs_a_control_plane_and_a_folder() {
        for key in ["control", "data_dir"] {
            let message = parse(&SHORTEST.replace(&format!("{key} ="), "#")).unwrap_err();
            assert!(message.ends_with(&format!("\nhint: add {key}\n")), "{message}");
        }
    }

    #[test]
    fn relative_paths_start_at_the_folder_of_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let config = read_in(folder.path(), SHORTEST).unwrap();
        assert_eq!(config.data_dir, folder.path().join("data"));
        assert_eq!(config.identity.file, folder.path().join("data/credentials.pem"));
    }
}
