//! Configuration of a log node. The comments here are the manual.
//! An unknown key is an error. Relative paths start at the folder of the configuration file, not at the working
//! directory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use serde::Deserialize;
use tenure_log_node::{Format, ZONE_BYTES_MAX};
use tenure_program::failure::Failure;
use tenure_program::settings;
use tenure_types::{Address, NodeRole};

use crate::control_channels::ControlAddresses;
use crate::identity::{self, IdentityText, Member};
use crate::logging::LogFormat;
use crate::metrics_port::MetricsPortText;

const EXAMPLE_HINT: &str = "tenure server log --help shows an example";

const EXAMPLE: &str = r#"Example configuration (relative paths start at the folder of the file):

  node = 1                            # as in the bootstrap file
  listen = "127.0.0.1:7411"
  # address = "log-1.example.com:7411"  # at which others reach it now. Default: as in the bootstrap file
  data_dir = "/var/lib/tenure/log"    # must exist
  bootstrap_file = "bootstrap.toml"   # for the first start; see tenure log bootstrap
  # join_file = "join.toml"           # instead, for a node that joins later; see tenure log invite
  # auto_join = true                  # instead of both: finds its quorum, and becomes a voter. For containers
  # peers = ["log-2:7411"]            # with auto_join: it begins no quorum while one of these runs
  profile = "conservative"            # or "fast": quicker elections, for disks that never stall
  log_format = "text"                 # or "json"
  zone = "a"                          # same names as for data nodes: log groups are led where their primaries are

  [control]
  addresses = ["127.0.0.1:7401"]      # all control planes, which renew the certificates

  [disk]
  cap_bytes = 8589934592              # writes are refused when records that are not trimmed take two fifths of it
  segment_bytes = 67108864
  snapshot_floor_bytes = 268435456    # trimmed records are dropped when this much space can be freed
  journal_tail_bytes = 67108864       # newest entries, retained for nodes that were briefly unreachable

  [metrics]                           # port for Prometheus, with TLS. Default: no metrics
  listen = "0.0.0.0:7421"
  # token_file = "metrics.token"      # a token of your own, beside that of the platform

  [dial]                              # rarely needed: replacements for addresses in the bootstrap file
  "10.0.0.2:7411" = "192.0.2.2:7411"
"#;

/// Returns the example for `--help`.
pub(super) fn example() -> String {
    format!("{EXAMPLE}\n{}", identity::EXAMPLE)
}

/// Configuration of a log node.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Number of this log node in its quorum. Default: that of its certificate; a node that joins gets the next free one. Since 0.1.
    node: Option<NonZeroU64>,
    /// Address and port on which the node listens. No default. Since 0.1.
    pub listen: SocketAddr,
    /// Address at which others reach the node, with an IP address or a DNS name. It may be another one at each start: the control plane
    /// tells all other processes. Default: the one with which the node became a member of the quorum. Since 0.1.
    pub(super) address: Option<Address>,
    /// Folder of the log. It must exist: a missing folder may be a disk that is not mounted, and a voter that starts
    /// with an empty folder has lost its vote. No default. Since 0.1.
    pub data_dir: PathBuf,
    /// File that `tenure log bootstrap` wrote for this quorum. Required only for the first start with an empty folder.
    /// It can be removed later; as long as it exists, it is compared with the folder. Default none. Since 0.1.
    pub bootstrap_file: Option<PathBuf>,
    /// File that `tenure log invite` wrote for this quorum. It replaces the bootstrap file for a node that joins a
    /// running quorum. Required only for the first start with an empty folder. Default none. Since 0.1.
    pub(crate) join_file: Option<PathBuf>,
    /// Whether the node needs neither file: the first one that ever joins the control plane begins the quorum. Each later one makes itself a
    /// voter, in place of one that had its `address`. An empty or missing folder is a new node. Needs `address`, and excludes `node`.
    /// Default false. Since 0.1.
    #[serde(default)]
    pub(super) auto_join: bool,
    /// Addresses at which other nodes with `auto_join` may run. The node begins no quorum while one of them does: then the control plane has lost
    /// its database, and has given a number twice. Default none. Since 0.1.
    #[serde(default)]
    pub(super) peers: Vec<Address>,
    /// Timers of the log groups. `fast` elects a new leader in half a second and needs disks that never stall;
    /// `conservative` survives a stall of half a second without an election. Default conservative. Since 0.1.
    #[serde(default)]
    pub(crate) profile: Profile,
    /// Format of the log: `text` for people, `json` for machines. Default text. Since 0.1.
    #[serde(default)]
    pub(crate) log_format: LogFormat,
    /// Zone of the node, with the same names as in `[control]` of data nodes. The leader of a log group moves to a node
    /// in the zone where two thirds of its shards have had their primaries for a minute, and stays there as long as
    /// half of them do. Default: unknown. Since 0.1.
    #[serde(default)]
    pub(crate) zone: String,
    /// Credentials of this node, and the token with which it joins.
    #[serde(default)]
    pub identity: IdentityText,
    /// Control planes, which issue and renew its certificates. The log itself never needs them. Default none. Since 0.1.
    #[serde(default)]
    control: ControlAddresses,
    /// Limits on disk usage.
    #[serde(default)]
    pub disk: Disk,
    /// Port for metrics. Default: no metrics. Since 0.1.
    pub(crate) metrics: Option<MetricsPortText>,
    /// Replacements for addresses of the quorum, for nodes behind address translation and for tests with a proxy
    /// between two nodes, as `"10.0.0.2:7411" = "192.0.2.2:7411"`. The server there must have
    /// the certificate of the intended node. Default none. Since 0.1.
    #[serde(default)]
    pub dial: BTreeMap<String, String>,
    /// Whether the node pretends to support the next format, for tests of upgrades. The key exists only in debug builds.
    #[cfg(debug_assertions)]
    #[serde(default)]
    pretended_format: bool,
}

/// Limits on disk usage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// Maximum disk usage of the log. The node stops granting credit at seven eighths of it. That includes space for a
    /// copy of all records that are not trimmed, because they are copied before entries are dropped. So credit ends
    /// when such records take two fifths of the limit, a quarter if the limit is 1 GiB, and a fifth if it is smaller;
    /// one tenant alone can use two thirds of that. Leave another tenth of the disk free. Default 8 GiB. Since 0.1.
    pub cap_bytes: Option<NonZeroU64>,
    /// Size of a segment file. Default 64 MiB: a rotation costs three syncs, and a segment is freed as a whole. It can
    /// be changed at any start. At most a sixteenth of `cap_bytes`, because at least three files are held ready as
    /// future segments. Since 0.1.
    pub segment_bytes: Option<NonZeroU64>,
    /// Space that must be reclaimable before the node makes a group snapshot, which holds the records that are not
    /// trimmed, and drops the entries before it. If more than half of that space would have to be copied, the node
    /// waits for more as long as there is free space. Default 256 MiB: a node reads its whole journal when it starts,
    /// and a smaller value means more frequent snapshots. At most an eighth of `cap_bytes`. Since 0.1.
    pub(crate) snapshot_floor_bytes: Option<NonZeroU64>,
    /// Size of the newest entries that are retained after a group snapshot. A node that was unreachable while less than
    /// this was written receives the entries that it lacks; otherwise it receives a whole group snapshot. Default 64
    /// MiB, at most an eighth of `cap_bytes`. Since 0.1.
    pub(crate) journal_tail_bytes: Option<NonZeroU64>,
}

/// Timers of the log groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Profile {
    /// Short timers.
    Fast,
    /// Long timers.
    #[default]
    Conservative,
}

impl Config {
    /// Reads and checks the file.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let config: Self = settings::read_with_variables(path, EXAMPLE_HINT)?;
        if config.bootstrap_file.is_some() && config.join_file.is_some() {
            let error = anyhow!("{} has both a bootstrap_file and a join_file", path.display());
            let hint = "a node either starts a new quorum or joins a running one: remove one of the two lines";
            return Err(Failure::new(error, hint));
        }
        let is_manual = config.node.is_some() || config.bootstrap_file.is_some() || config.join_file.is_some();
        if config.auto_join && (is_manual || config.address.is_none()) {
            let error = anyhow!("{} has auto_join, which does not fit its other keys", path.display());
            return Err(Failure::new(
                error,
                "set address, and none of node, bootstrap_file and join_file",
            ));
        }
        if config.address.is_some() && config.control.addresses.is_empty() {
            let error = anyhow!(
                "{} has an address, but no control plane that could announce it",
                path.display()
            );
            return Err(Failure::new(error, "add addresses under [control]"));
        }
        if config.zone.len() > ZONE_BYTES_MAX {
            let error = anyhow!("{} has a zone with more than {ZONE_BYTES_MAX} bytes", path.display());
            let hint = "choose a shorter name, for data nodes, too";
            return Err(Failure::new(error, hint));
        }
        Ok(config.relative_to(path.parent().unwrap_or(Path::new(""))))
    }

    /// Returns what the node needs to get its credentials.
    pub(crate) fn member(&self) -> Member {
        Member {
            role: NodeRole::Log,
            number: self.node,
            identity: self.identity.clone(),
            control: self.control.addresses.clone(),
            host: self.address.clone().map(|address| address.host),
            address: self.address.clone(),
            metrics: self.metrics.as_ref().map(|metrics| metrics.listen),
        }
    }

    /// Returns the newest format that the node reads.
    pub fn format(&self) -> Format {
        #[cfg(debug_assertions)]
        if self.pretended_format {
            return Format::PRETENDED;
        }
        Format::OWN
    }

    fn relative_to(mut self, folder: &Path) -> Self {
        let files = self.bootstrap_file.iter_mut().chain(&mut self.join_file);
        for path in [&mut self.data_dir].into_iter().chain(files) {
            *path = folder.join(&*path);
        }
        self.identity.start_at(folder, &self.data_dir);
        if let Some(metrics) = &mut self.metrics {
            metrics.start_at(folder);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORTEST: &str = r#"
        node = 1
        listen = "127.0.0.1:7411"
        data_dir = "data"
        [identity]
        token_file = "/etc/join.token"
    "#;

    fn parse(text: &str) -> Result<Config, String> {
        settings::parse(text, Path::new("config.toml"), EXAMPLE_HINT).map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_example_is_valid_and_has_every_key() {
        let example = example();
        let (_, example) = example.split_once("\n\n").unwrap();
        let config = parse(example).unwrap();
        assert_eq!(config.disk.cap_bytes, NonZeroU64::new(8 << 30));
        assert_eq!(config.disk.segment_bytes, NonZeroU64::new(64 << 20));
        assert_eq!(config.disk.snapshot_floor_bytes, NonZeroU64::new(256 << 20));
        assert_eq!(config.disk.journal_tail_bytes, NonZeroU64::new(64 << 20));
        assert!(config.bootstrap_file.is_some() && !config.dial.is_empty());
        assert_eq!(config.zone, "a");
    }

    #[test]
    fn omitted_keys_have_default_values() {
        let config = parse(SHORTEST).unwrap();
        assert_eq!(config.profile, Profile::Conservative);
        assert_eq!(config.log_format, LogFormat::Text);
        assert_eq!(config.disk, Disk::default());
        assert_eq!(config.bootstrap_file, None);
        assert_eq!(config.zone, "");
    }

    #[test]
    fn an_unknown_key_is_refused_with_a_suggestion() {
        let cases = [
            ("listen", "listn", "did you mean listen?"),
            ("data_dir", "data-dir", "did you mean data_dir?"),
            ("token_file", "tokenfile", "did you mean token_file?"),
            ("[identity]", "[Identity]", "did you mean identity?"),
        ];
        for (from, to, hint) in cases {
            let message = parse(&SHORTEST.replace(from, to)).unwrap_err();
            assert!(message.contains("unknown field"), "{message}");
            assert!(message.ends_with(&format!("\nhint: {hint}\n")), "{message}");
        }
    }

    #[test]
    fn node_zero_is_refused() {
        let message = parse(&SHORTEST.replace("node = 1", "node = 0")).unwrap_err();
        assert!(message.contains("expected a nonzero u64"), "{message}");
    }

    #[test]
    fn relative_paths_start_at_the_folder_of_the_configuration() {
        let config = parse(SHORTEST).unwrap().relative_to(Path::new("/srv/log-1"));
        assert_eq!(config.data_dir, Path::new("/srv/log-1/data"));
        assert_eq!(config.identity.file, Path::new("/srv/log-1/data/credentials.pem"));
        assert_eq!(config.identity.token_file.unwrap(), Path::new("/etc/join.token"));
    }
}
