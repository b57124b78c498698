//! Configuration of a control plane. The comments here are the manual.
//! An unknown key is an error. Relative paths start at the folder of the configuration file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::num::{NonZeroU32, NonZeroU64};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use rustls_pki_types::ServerName;
use serde::Deserialize;
use tenure_control_server::Options;
use tenure_program::failure::Failure;
use tenure_program::settings;
use tenure_types::Quota;

use super::client_trust::SuppliedFiles;
use super::clients::ClientsText;
use super::secrets;
use crate::log_client::LogNode;
use crate::logging::LogFormat;
use crate::metrics_port::MetricsPortText;
use crate::platform_settings::PlatformSettings;
use crate::process::hostname;
use crate::snapshot_store::SnapshotStoreText;

const EXAMPLE_HINT: &str = "tenure server control --help shows an example";

/// Example configuration, shown by `--help`.
pub(super) const EXAMPLE: &str = r#"Example configuration (relative paths start at the folder of the file):

  data_dir = "/var/lib/tenure/control"  # database and operator.token
  listen_api = "127.0.0.1:7400"         # REST API, with TLS
  listen_nodes = "127.0.0.1:7401"       # connections from all nodes
  hosts = ["127.0.0.1"]                 # IP addresses and DNS names in its certificate, if not those above
  log_format = "text"                   # or "json"
  # database = "postgres://tenure@db.example.com/tenure"   # for several control planes. Default: SQLite in data_dir
  # ca_file = "ca.pem"                  # is written: the CAs of the API and of the clusters. Default: in data_dir
  # recovery_key_file = "recovery.key"  # encrypts the backups. Default: created in data_dir
  # secrets_dir = "secrets"             # from tenure server secrets. Default: the first start creates its own

  [snapshots]                           # that of the snapshotters, for backups of SQLite. Default: no backups
  folder = "/var/lib/tenure/snapshots"  # or a bucket: see tenure server snapshot --help
  # for_nodes = true                    # data nodes and snapshotters get it, and need no section of their own

  # [authority]                         # your own authority for nodes, read at the first start. Default: a new one
  # certificate = "nodes-ca.pem"
  # key = "nodes-ca.key"

  [log]                                 # number and address of each log node. Default: as they announce
  1 = "127.0.0.1:7411"
  2 = "127.0.0.1:7412"
  3 = "127.0.0.1:7413"

  [clients]                             # addresses of clusters: every data node accepts clients of every cluster
  ports = ["20000-29999"]               # one for each cluster. Data nodes cannot use them for anything else
  # host = "redis.example.com"          # name that leads to all data nodes. Default: IP address of the first one
  # shared_port = 6379                  # one for all clusters: clients name theirs by SNI, as CLUSTER.TENANT.HOST
  # domain = "svc.cluster.local"        # certificates of clusters also have the name CLUSTER.TENANT.DOMAIN
  # load_balancers = ["10.0.1.0/24"]    # may name their clients by the PROXY protocol

  # [clients.certificate]               # your own certificate for all clusters
  # chain_file = "fullchain.pem"
  # key_file = "privkey.pem"
  # authority_file = "company-ca.pem"   # unless it is a public one

  # [api_certificate]                   # your own certificate for the API and the console: the same keys, other files

  [metrics]                             # port for Prometheus, with TLS. Default: no metrics
  listen = "0.0.0.0:7402"
  # token_file = "metrics.token"        # a token of your own, beside that of the platform

  [limits]
  node_lease_millis = 3000              # a node counts as lost after this time without a report
  replace_after_seconds = 300           # time until the replicas of a lost node are replaced
  rescue_after_seconds = 10             # the same for shards that have no other live replica
  spread_after_seconds = 60             # time until a node that has come back gets primaries again; 0: never
  shrink_after_seconds = 3600           # time until unused memory of a cluster with --memory-max is halved
  brake_percent = 50                    # share of lost nodes from which replicas are replaced slowly
  sleep_overcommit = 1                  # a sleeping cluster reserves its memory divided by this
  requests_per_second = 50              # for all API keys of a tenant together, or for one of the platform
  certificate_seconds = 7776000         # validity of certificates, 90 days. They are renewed after a third
  usage_days = 100                      # time for which usage is kept

  [quotas]                              # of new tenants. tenure tenant update changes those of one tenant
  clusters_max = 100
  replicas_max = 200
  memory_bytes_max = 68719476736        # 64 GiB
  connections_max = 100000
  # requests_per_second_max = 50000     # Default: no limit
  # log_bytes_per_second_max = 10485760 # Default: no limit
  stored_bytes_max = 8796093022208      # 8 TiB
  plugins_max = 100
  # ports_max = 800                     # Default: four times replicas_max
"#;

/// Configuration of a control plane.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(Debug))] // `database` may contain a password
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Folder of the database and the operator's token. It is created if it does not exist. No default. Since 0.1.
    pub data_dir: PathBuf,
    /// Address of the REST API. No default. Since 0.1.
    pub(super) listen_api: SocketAddr,
    /// Address for connections from all nodes. No default. Since 0.1.
    pub(super) listen_nodes: SocketAddr,
    /// URL of a PostgreSQL database, which several control planes can share. Default: `tenure.sqlite` in `data_dir`. Since 0.1.
    pub(super) database: Option<String>,
    /// Name in events and metrics, unique among the control planes on a database. Default `control`; with `database`, followed by the name
    /// of the machine and the port of the API. Since 0.1.
    name: Option<String>,
    /// Object store of the snapshotters, to which SQLite is backed up. Default: no backups. Since 0.1.
    pub(super) snapshots: Option<SnapshotStoreText>,
    /// File with the key that encrypts the backups. Default `recovery.key` in `data_dir`, which the first start creates. Since 0.1.
    pub(super) recovery_key_file: Option<PathBuf>,
    /// IP addresses and DNS names in its certificate, such as that of a load balancer. Default: those that it listens on. Since 0.1.
    #[serde(default)]
    hosts: BTreeSet<String>,
    /// Format of the log: `text` for people, `json` for machines. Default text. Since 0.1.
    #[serde(default)]
    pub(super) log_format: LogFormat,
    /// File to which the control plane writes the authorities for the API and for clients, whenever they change. For programs on its own
    /// machine; give others the output of `tenure ca show`. Default `ca.pem` in `data_dir`. Since 0.1.
    ca_file: Option<PathBuf>,
    /// Your own certificate for the API and the console, for the names that it has. Default: one from the authority for the API. Since 0.2.
    pub(super) api_certificate: Option<SuppliedFiles>,
    /// First authority for nodes. Copied to the database at the first start, and not read again. Default: a new one. Since 0.1.
    pub(super) authority: Option<AuthorityFiles>,
    /// Folder that `tenure server secrets` has written. It replaces `[authority]` and `recovery_key_file`, and its tokens are stored at the
    /// first start. Default none. Since 0.1.
    pub(super) secrets_dir: Option<PathBuf>,
    /// Number and address of each log node, as `1 = "10.0.0.11:7411"`. Default: those that have announced an `address`. Since 0.1.
    #[serde(default)]
    pub(super) log: BTreeMap<LogNode, String>,
    /// Addresses at which applications connect to clusters.
    #[serde(default)]
    pub(super) clients: ClientsText,
    /// Port for metrics. Default: no metrics. Since 0.1.
    pub(super) metrics: Option<MetricsPortText>,
    /// Timers and limits.
    #[serde(default)]
    limits: Limits,
    /// Quotas of new tenants by name, as `clusters_max = 10`. Default: those in the example. Since 0.1.
    #[serde(default)]
    quotas: BTreeMap<String, u64>,
}

/// Certificate and key of an authority, as PEM files.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AuthorityFiles {
    /// Certificate of the authority. Since 0.1.
    pub(super) certificate: PathBuf,
    /// Private key of the authority. Other users should not be able to read it. Since 0.1.
    pub(super) key: PathBuf,
}

/// Timers and limits. [`Options`] has the reasons for the defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Limits {
    /// Time without a report after which a data node counts as lost. Default 3000. Since 0.1.
    node_lease_millis: Option<NonZeroU64>,
    /// Time after which a replica on a lost node is replaced, if its shard has other live replicas. Default 300. Since 0.1.
    replace_after_seconds: Option<NonZeroU64>,
    /// Time after which a replica on a lost node is replaced, if its shard has no live replica. Default 10. Since 0.1.
    rescue_after_seconds: Option<NonZeroU64>,
    /// Time for which a data node has to be back before primaries are handed over to it again. 0 turns that off. Default 60. Since 0.1.
    spread_after_seconds: Option<u64>,
    /// Time for which a cluster has to use less than 30 % of its memory before a limit that changes by itself is halved. Default 3600. Since 0.1.
    shrink_after_seconds: Option<NonZeroU64>,
    /// Share of lost data nodes from which replicas are replaced only slowly, 1 to 100. Default 50. Since 0.1.
    brake_percent: Option<u8>,
    /// Number of times that memory is promised to clusters while they sleep. Above 1, a cluster may have to move before it can wake. Default 1. Since 0.1.
    sleep_overcommit: Option<std::num::NonZeroU16>,
    /// Rate of requests to the API, for all keys of a tenant together or for one key of the platform. Default 50. Since 0.1.
    requests_per_second: Option<NonZeroU32>,
    /// Validity of all certificates, from 10 s to ten years. They are renewed after a third of it. Default 90 days. Since 0.1.
    certificate_seconds: Option<NonZeroU64>,
    /// Number of days for which usage is kept. Default 100. Since 0.1.
    usage_days: Option<NonZeroU32>,
}

impl Config {
    /// Reads and checks the file.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let config: Self = settings::read_with_variables(path, EXAMPLE_HINT)?;
        config.checked(path)
    }

    fn checked(mut self, path: &Path) -> Result<Self, Failure> {
        let refused = |problem: &str, hint: &str| Failure::new(anyhow!("{}: {problem}", path.display()), hint);
        if self
            .limits
            .brake_percent
            .is_some_and(|percent| !(1..=100).contains(&percent))
        {
            return Err(refused("brake_percent is out of range", "use a number from 1 to 100"));
        }
        if self
            .limits
            .certificate_seconds
            .is_some_and(|seconds| !(10..=315_360_000).contains(&seconds.get()))
        {
            return Err(refused(
                "certificate_seconds is out of range",
                "use a number from 10 to 315360000",
            ));
        }
        for (name, value) in &self.quotas {
            let names = Quota::ALL.map(Quota::name).join(", ");
            let unknown = || refused(&format!("{name} is no quota"), &format!("use one of {names}"));
            let range = Quota::named(name).ok_or_else(unknown)?.range();
            if !range.contains(value) {
                let hint = format!("use a number from {} to {}", range.start(), range.end());
                return Err(refused(&format!("{name} is out of range"), &hint));
            }
        }
        if let Some((problem, hint)) = self.clients.problem() {
            return Err(refused(&problem, hint));
        }
        if self.hosts().is_empty() {
            let hint = "add hosts = [\"<address>\"]: clients cannot connect to 0.0.0.0";
            return Err(refused("there is no address for the certificate", hint));
        }
        if let Some(host) = self
            .hosts
            .iter()
            .find(|host| ServerName::try_from(host.as_str()).is_err())
        {
            return Err(refused(
                &format!("{host:?} in hosts is neither an IP address nor a DNS name"),
                "write it without a port",
            ));
        }
        let is_postgres = |url: &String| url.starts_with("postgres://") || url.starts_with("postgresql://");
        if !self.database.iter().all(is_postgres) {
            return Err(refused(
                "database is not a URL of PostgreSQL",
                "write postgres://USER@HOST/DATABASE, or leave it out for SQLite",
            ));
        }
        if self.name.as_ref().is_some_and(|name| !(1..=100).contains(&name.len())) {
            return Err(refused("name is empty or too long", "use 1 to 100 characters"));
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        self.recovery_key_file = self.recovery_key_file.map(|file| folder.join(file));
        self.ca_file = self.ca_file.map(|file| folder.join(file));
        for files in self.clients.certificate.iter_mut().chain(&mut self.api_certificate) {
            files.start_at(folder);
        }
        if let Some(snapshots) = &mut self.snapshots {
            snapshots.start_at(folder);
        }
        self.data_dir = folder.join(&self.data_dir);
        if let Some(metrics) = &mut self.metrics {
            metrics.start_at(folder);
        }
        if let Some(files) = &mut self.authority {
            for path in [&mut files.certificate, &mut files.key] {
                *path = folder.join(&*path);
            }
        }
        if let Some(secrets_dir) = &mut self.secrets_dir {
            *secrets_dir = folder.join(&*secrets_dir);
            let replaced = (
                self.authority.replace(secrets::authority(secrets_dir)),
                self.recovery_key_file
                    .replace(secrets_dir.join(secrets::RECOVERY_KEY_FILE)),
            );
            if replaced != (None, None) {
                let problem = "secrets_dir has the authority and the recovery key";
                return Err(refused(problem, "remove [authority] and recovery_key_file"));
            }
        }
        Ok(self)
    }

    /// Returns the file for what users have to trust.
    pub(super) fn ca_path(&self) -> PathBuf {
        self.ca_file.clone().unwrap_or_else(|| self.data_dir.join("ca.pem"))
    }

    /// Returns the file of the recovery key.
    pub(super) fn recovery_key_path(&self) -> PathBuf {
        self.recovery_key_file
            .clone()
            .unwrap_or_else(|| self.data_dir.join("recovery.key"))
    }

    /// Returns the file of the SQLite database.
    pub(super) fn sqlite_path(&self) -> PathBuf {
        self.data_dir.join("tenure.sqlite")
    }

    /// Returns the IP addresses and DNS names for the certificate.
    pub(super) fn hosts(&self) -> BTreeSet<String> {
        if !self.hosts.is_empty() {
            return self.hosts.clone();
        }
        let listens = [self.listen_api, self.listen_nodes].into_iter();
        let listens = listens.chain(self.metrics.as_ref().map(|metrics| metrics.listen));
        listens
            .map(|address| address.ip())
            .filter(|host| !host.is_unspecified())
            .map(|host| host.to_string())
            .collect()
    }

    /// Returns the settings for nodes. Reads the credentials of the bucket.
    pub fn settings(&self) -> Result<PlatformSettings, Failure> {
        let snapshots = self.snapshots.as_ref().filter(|snapshots| snapshots.for_nodes);
        Ok(PlatformSettings {
            snapshots: snapshots.map(SnapshotStoreText::location).transpose()?,
            paused_for: snapshots.and_then(|snapshots| snapshots.paused_for.clone()),
            ..self.clients.for_nodes()
        })
    }

    /// Returns the options of the control plane, without the settings for nodes.
    pub(super) fn options(&self) -> Options {
        let default = Options::default();
        let seconds = |set: Option<NonZeroU64>, default| set.map_or(default, |set| Duration::from_secs(set.get()));
        let limits = &self.limits;
        let machine = hostname();
        let shared = || {
            self.database
                .is_some()
                .then(|| format!("control-{machine}-{}", self.listen_api.port()))
        };
        let listens = Some(self.listen_nodes.ip()).filter(|ip| ip.is_ipv4() && !ip.is_unspecified());
        let mut new_tenants = default.new_tenants;
        for (quota, value) in self
            .quotas
            .iter()
            .filter_map(|(name, value)| Some((Quota::named(name)?, value)))
        {
            *new_tenants.quota_mut(quota) = *value;
        }
        Options {
            new_tenants,
            name: self.name.clone().or_else(shared).unwrap_or(default.name),
            host: listens.map_or(machine, |ip| ip.to_string()),
            node_lease: limits
                .node_lease_millis
                .map_or(default.node_lease, |set| Duration::from_millis(set.get())),
            replace_after: seconds(limits.replace_after_seconds, default.replace_after),
            rescue_after: seconds(limits.rescue_after_seconds, default.rescue_after),
            usage_retention: limits.usage_days.map_or(default.usage_retention, |days| {
                Duration::from_secs(24 * 3600) * days.get()
            }),
            sleep_overcommit: limits.sleep_overcommit.unwrap_or(default.sleep_overcommit),
            spread_after: limits.spread_after_seconds.map_or(default.spread_after, |seconds| {
                (seconds > 0).then(|| Duration::from_secs(seconds))
            }),
            shrink_after: seconds(limits.shrink_after_seconds, default.shrink_after),
            brake_percent: limits.brake_percent.unwrap_or(default.brake_percent),
            requests_per_second: limits
                .requests_per_second
                .map_or(default.requests_per_second, NonZeroU32::get),
            certificate_lifetime: seconds(limits.certificate_seconds, default.certificate_lifetime),
            clients: self.clients.settings(),
            settings: default.settings,
            metrics: self.metrics.as_ref().map(|metrics| metrics.listen),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORTEST: &str = r#"
        data_dir = "data"
        listen_api = "127.0.0.1:7400"
        listen_nodes = "127.0.0.1:7401"
        [log]
        1 = "127.0.0.1:7411"
    "#;

    fn parse(text: &str) -> Result<Config, String> {
        let path = Path::new("/etc/tenure/control.toml");
        let config = settings::parse::<Config>(text, path, EXAMPLE_HINT);
        let config = config.and_then(|config| config.checked(path));
        config.map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_example_is_valid_and_has_the_default_values() {
        let (_, example) = EXAMPLE.split_once("\n\n").unwrap();
        let (example, shortest) = (parse(example).unwrap(), parse(SHORTEST).unwrap());
        assert_eq!(shortest.options(), Options::default());
        let metrics = Some("0.0.0.0:7402".parse().unwrap());
        let with_metrics = Options {
            metrics,
            ..Options::default()
        };
        assert_eq!(example.options(), with_metrics);
        let with_quota = parse(&format!("{SHORTEST}\n[quotas]\nplugins_max = 3")).unwrap();
        assert_eq!(with_quota.options().new_tenants.plugins_max, 3);
        assert_eq!(example.hosts(), shortest.hosts());
        assert_eq!(shortest.data_dir, Path::new("/etc/tenure/data"));
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_a_hint() {
        let cases = [
            ("data_dir", "datadir", "did you mean data_dir?"),
            (
                "127.0.0.1:740",
                "0.0.0.0:740",
                "add hosts = [\"<address>\"]: clients cannot connect to 0.0.0.0",
            ),
            (
                "[log]",
                "[limits]\nbrake_percent = 0\n[log]",
                "use a number from 1 to 100",
            ),
            (
                "[log]",
                "[quotas]\nclusters_max = 0\n[log]",
                "use a number from 1 to 1000000000",
            ),
            (
                "[log]",
                "[clients]\nshared_port = 6379\n[log]",
                "set host to a DNS name: on a shared port, clients name their cluster as CLUSTER.TENANT.HOST",
            ),
        ];
        for (from, to, hint) in cases {
            let message = parse(&SHORTEST.replace(from, to)).unwrap_err();
            assert!(message.ends_with(&format!("\nhint: {hint}\n")), "{message}");
        }
    }
}
