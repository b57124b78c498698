//! Settings of a cluster on the command line: their flags, which are the same for a new cluster and for a change, and how they are shown.
//! The control plane has the defaults and checks the limits.

use std::collections::BTreeMap;

use clap::Args;
use tenure_admin::{Cluster, ClusterSettings, ClusterSpec};
use tenure_program::failure::Failure;
use tenure_types::ClusterMode;

use crate::api_client::ApiClient;
use crate::output::size;
use crate::plugin::attach;
use crate::{Switch, times};

#[derive(Args)]
#[group(id = "settings")]
pub(super) struct Settings {
    /// Number of shards, 1 to 500. Default 1. For a change, new shards replace all old ones while the cluster serves, and get the
    /// other settings. That needs cluster mode, and room for the old and the new shards together.
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u16>,
    /// Kind of Redis server that clients see. standalone: one without cluster support, where any keys can be used together.
    /// cluster: Redis Cluster, which needs a cluster client. Default standalone with one shard and cluster with several.
    #[arg(long, value_name = "MODE")]
    mode: Option<ClusterMode>,
    /// Replicas of each shard in addition to its primary, 0 to 5. Default 1; 0 if the platform has only one data node.
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u8>,
    /// Memory for the keys of one shard. Default 256MiB. Lowering it below a shard's use needs an allkeys- policy, which evicts
    /// the rest.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    memory: Option<u64>,
    /// Size to which the memory of one shard can grow by itself. It shrinks again as far as --memory. Default off: it is fixed
    /// at --memory, or at its current size.
    #[arg(long, value_name = "SIZE|off", value_parser = memory_max)]
    memory_max: Option<u64>,
    /// Maximum size of a request, up to 512MiB. Default 32MiB, an eighth of the memory if that is more, and less below 128MiB
    /// of memory. A change to less memory lowers it as far as necessary.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    request_max: Option<u64>,
    /// Eviction policy for when the memory is full: noeviction; allkeys- or volatile- with lru, lfu, random, s3fifo,
    /// sieve or gdsf; volatile-ttl; or a plugin, such as plugin:gdsf. Default noeviction.
    #[arg(long, visible_alias = "eviction", value_name = "POLICY")]
    eviction_policy: Option<String>,
    /// Whether a standalone cluster has a second URL, for reading from replicas. Default off. Turning it off closes its clients
    /// and gives up its port.
    #[arg(long, value_name = "on|off")]
    reader: Option<Switch>,
    /// Restore window: how far back the cluster can be restored to any moment, such as 7d. 0s to 35d. Default 24h. Shortening
    /// it removes the older moments for good.
    #[arg(long, value_name = "TIME", value_parser = times::seconds)]
    restore_window: Option<u64>,
    /// Maximum size of the archive of one shard, which serves the restore window. At the limit, the window gets shorter.
    /// Default 100 times the memory, and at least 256MiB. More needs an API key of the platform.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    archive_max: Option<u64>,
    /// Time without a data command after which the cluster sleeps, such as 10m. It then takes no memory, and wakes for
    /// the next one. Default never.
    #[arg(long, value_name = "TIME|never", value_parser = sleep_after)]
    sleep_after: Option<u64>,
    /// Label to set, such as team=checkout. Can be repeated.
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag)]
    tags: Vec<(String, String)>,
    /// Whether requests to delete the cluster are refused. Default off.
    #[arg(long, value_name = "on|off")]
    deletion_protection: Option<Switch>,
}

impl Settings {
    /// Returns the settings for a request. It also removes the tags in `untag`, unless a flag sets them.
    pub(super) fn requested(
        self,
        client: &ApiClient,
        tenant: &str,
        untag: Vec<String>,
    ) -> Result<ClusterSettings, Failure> {
        let policy = self.eviction_policy.map(|policy| named(client, tenant, policy));
        let set = self.tags.into_iter().map(|(key, value)| (key, Some(value)));
        let tags = BTreeMap::from_iter(untag.into_iter().map(|key| (key, None)).chain(set));
        Ok(ClusterSettings {
            shards: self.shards,
            mode: self.mode,
            replicas: self.replicas,
            memory_bytes: self.memory,
            memory_bytes_max: self.memory_max,
            request_bytes_max: self.request_max,
            eviction_policy: policy.transpose()?,
            reader: self.reader.map(bool::from),
            restore_window_seconds: self.restore_window,
            archive_bytes_max: self.archive_max,
            sleep_after_seconds: self.sleep_after,
            tags: Some(tags).filter(|tags| !tags.is_empty()),
            deletion_protection: self.deletion_protection.map(bool::from),
        })
    }
}

/// Returns the settings of a cluster with their names, always in the same order.
pub(super) fn rows(cluster: &Cluster) -> Vec<(&'static str, String)> {
    let spec = &cluster.spec;
    let mut eviction = spec.eviction_policy.to_string();
    if let Some(plugin) = cluster.plugins.iter().find(|plugin| plugin.evicts) {
        eviction = format!(
            "plugin:{}@{}; {eviction} while the plugin does not run",
            plugin.name, plugin.version
        );
    }
    let tags = Vec::from_iter(cluster.tags.iter().map(|(key, value)| format!("{key}={value}"))).join(" ");
    let time = |all: u64| {
        let mut units = [(24 * 3600, 'd'), (3600, 'h'), (60, 'm')].into_iter();
        let (seconds, unit) = units
            .find(|(seconds, _)| all > 0 && all.is_multiple_of(*seconds))
            .unwrap_or((1, 's'));
        format!("{}{unit}", all / seconds)
    };
    let sleep = spec
        .sleep_after_seconds
        .map(|after| format!("after {} without a data command", time(after)));
    vec![
        ("mode", spec.mode().to_string()),
        ("shards", spec.shards.to_string()),
        ("replicas", format!("{} per shard", spec.replicas)),
        (
            "memory",
            format!("{} per shard{}", size::text(spec.memory_bytes), bounds(spec)),
        ),
        ("eviction", eviction),
        ("requests", format!("up to {}", size::text(spec.request_bytes_max))),
        ("tls", if spec.tls { "yes" } else { "NO" }.to_owned()),
        ("restore", format!("the last {}", time(spec.restore_window_seconds))),
        (
            "archive",
            format!("up to {} per shard", size::text(spec.archive_bytes())),
        ),
        ("sleep", sleep.unwrap_or_else(|| "never".to_owned())),
        (
            "deletion",
            if cluster.deletion_protection {
                "protected"
            } else {
                "not protected"
            }
            .to_owned(),
        ),
        ("tags", if tags.is_empty() { "-".to_owned() } else { tags }),
    ]
}

/// Formats the bounds of a memory limit that changes by itself. Empty if it is fixed.
pub(super) fn bounds(spec: &ClusterSpec) -> String {
    let text = |max| format!(" ({} to {})", size::text(spec.memory_bytes_lowest()), size::text(max));
    spec.memory_bytes_max.map(text).unwrap_or_default()
}

/// Adds the newest version to the name of a plugin that has none. Other policies stay as they are.
fn named(client: &ApiClient, tenant: &str, policy: String) -> Result<String, Failure> {
    match policy.strip_prefix("plugin:") {
        Some(name) if !name.contains('@') => Ok(format!("{policy}@{}", attach::newest(client, tenant, name)?)),
        Some(_) | None => Ok(policy),
    }
}

/// Parses the size to which the memory can grow, in bytes. 0 stands for off.
fn memory_max(text: &str) -> Result<u64, String> {
    match text {
        "off" => Ok(0),
        size => size::parse(size).map_err(|error| format!("{error}, or off")),
    }
}

/// Parses the time after which a cluster sleeps, in seconds. 0 stands for never.
fn sleep_after(text: &str) -> Result<u64, String> {
    match text {
        "never" => Ok(0),
        time => times::seconds(time).map_err(|error| format!("{error}, or never")),
    }
}

/// Parses a tag.
fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or("expected KEY=VALUE, such as team=checkout")?;
    Ok((key.to_owned(), value.to_owned()))
}
