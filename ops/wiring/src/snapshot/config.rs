//! Configuration of a snapshotter. The comments here are the manual.
//! An unknown key is an error. Relative paths start at the folder of the configuration file.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use rand::RngExt;
use serde::Deserialize;
use tenure_program::failure::Failure;
use tenure_program::settings;
use tenure_snapshots::SnapshotterOptions;
use tenure_types::{NodeId, NodeRole};

use crate::control_channels::ControlAddresses;
use crate::identity::{self, IdentityText, Member};
use crate::log_client::LogNode;
use crate::logging::LogFormat;
use crate::memory;
use crate::metrics_port::MetricsPortText;
use crate::snapshot_store::{self, SnapshotStoreText};

const EXAMPLE_HINT: &str = "tenure server snapshot --help shows an example";

const EXAMPLE: &str = r#"Example configuration (relative paths start at the folder of the file):

  # node = 1                          # default: the next free number, when the snapshotter joins
  data_dir = "data"                   # for its credentials
  after_bytes = 67108864              # size of new records after which a shard gets a new snapshot
  memory_bytes = 6442450944           # memory for the data of shards; a shard may have two thirds of it
  log_format = "text"                 # or "json"

  [control]
  addresses = ["127.0.0.1:7401"]      # all control planes

  [log]                               # number and address of each log node. Default: as they announce
  1 = "127.0.0.1:7411"
  2 = "127.0.0.1:7412"
  3 = "127.0.0.1:7413"

  [metrics]                           # port for Prometheus, with TLS. Default: no metrics
  listen = "0.0.0.0:7403"

"#;

/// Returns the examples for `--help`.
pub(super) fn example() -> String {
    format!("{EXAMPLE}{}\n{}", identity::EXAMPLE, snapshot_store::EXAMPLE)
}

/// Configuration of a snapshotter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Number of this snapshotter. If several run, the one with the lowest number works, and the others wait.
    /// Default: that of its certificate; a node that joins gets the next free one. Since 0.1.
    node: Option<NonZeroU64>,
    /// Folder for its credentials. It is created if it does not exist. No default. Since 0.1.
    pub(super) data_dir: PathBuf,
    /// Size of new records after which a shard gets a new snapshot. A shard that holds more data gets one after as much
    /// as it holds. Default 64 MiB. Since 0.1.
    after_bytes: Option<NonZeroU64>,
    /// Maximum memory for the data of shards. Up to four are loaded at a time, if they fit. The limit of a shard may be
    /// two thirds of it. Default 6 GiB. At most three quarters of the machine's memory, or
    /// of the limit of the snapshotter's cgroup. Since 0.1.
    memory_bytes: Option<NonZeroU64>,
    /// Format of the log: `text` for people, `json` for machines. Default text. Since 0.1.
    #[serde(default)]
    pub(super) log_format: LogFormat,
    /// Connection to the control plane, which sends the jobs.
    pub(super) control: ControlAddresses,
    /// Number and address of each log node, as `1 = "10.0.0.11:7411"`. Default: those that have announced an `address`. Since 0.1.
    #[serde(default)]
    pub(super) log: BTreeMap<LogNode, String>,
    /// Credentials of this snapshotter, and the token with which it joins.
    #[serde(default)]
    identity: IdentityText,
    /// Object store for the snapshots. Default: that of the control plane, if it has `for_nodes`. Since 0.1.
    pub(super) snapshots: Option<SnapshotStoreText>,
    /// Port for metrics. Default: no metrics. Since 0.1.
    pub(super) metrics: Option<MetricsPortText>,
}

impl Config {
    /// Reads and checks the file.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let mut config: Self = settings::read_with_variables(path, EXAMPLE_HINT)?;
        let wrong = |what: &str, hint: &str| Err(Failure::new(anyhow!("{}: {what}", path.display()), hint));
        if config.control.addresses.is_empty() {
            return wrong("the list of control planes is empty", "list them under [control]");
        }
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
            role: NodeRole::Snapshot,
            number: self.node,
            identity: self.identity.clone(),
            control: self.control.addresses.clone(),
            host: None,
            address: None,
            metrics: self.metrics.as_ref().map(|metrics| metrics.listen),
        }
    }

    /// Returns the options of the snapshotter.
    pub(super) fn options(&self, node: NodeId) -> SnapshotterOptions {
        let process = rand::rng().random_range(1..=u64::MAX);
        let process = NonZeroU64::new(process).unwrap_or(NonZeroU64::MIN);
        let mut options = SnapshotterOptions::new(node, process);
        options.metrics = self.metrics.as_ref().map(|metrics| metrics.listen);
        if let Some(bytes) = self.after_bytes {
            options.replay_bytes_min = bytes.get();
        }
        let memory_bytes = self.memory_bytes.map_or(options.memory_bytes_max, NonZeroU64::get);
        options.memory_bytes_max = memory_bytes.min(memory::usable_bytes() / 4 * 3);
        options
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(text: &str) -> Result<Config, Failure> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        fs::write(&path, text).unwrap();
        Config::read(&path)
    }

    fn example_text() -> String {
        let example = example();
        let (_, text) = example.split_once("\n\n").unwrap();
        text.to_owned()
    }

    #[test]
    fn the_example_is_valid_and_has_the_default_values() {
        let config = read(&example_text()).unwrap();
        let (example, defaults) = (
            config.options(NodeId::new(1)),
            SnapshotterOptions::new(NodeId::new(1), NonZeroU64::MIN),
        );
        assert_eq!(example.replay_bytes_min, defaults.replay_bytes_min);
        assert_eq!(example.memory_bytes_max, defaults.memory_bytes_max);
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_the_reason() {
        for (from, to, message) in [
            ("[\"127.0.0.1:7401\"]", "[]", "the list of control planes is empty"),
            ("after_bytes", "after_byte", "unknown field `after_byte`"),
        ] {
            let refused = read(&example_text().replace(from, to)).unwrap_err().to_string();
            assert!(refused.contains(message), "{refused}");
        }
    }
}
