//! `tenure cluster update`

use clap::{ArgGroup, Args};
use tenure_admin::{Cluster, ClusterChange, ReplicaRole, UpdateCluster, calls};
use tenure_program::failure::Failure;
use tenure_types::ClusterMode;

use super::{create, details};
use crate::api_client::{ApiArguments, TenantArgument};
use crate::operation::follow::Waiting;
use crate::output::{self, Output, Table, say, size};
use crate::{Switch, times};

#[derive(Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
#[command(override_usage = "tenure cluster update <NAME> <SETTING>... [OPTIONS]")]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Number of shards, 1 to 500. New shards replace all old ones while the cluster serves, and get the other settings.
    /// Needs cluster mode, and room for the old and the new shards together.
    #[arg(long, group = "settings", value_name = "NUMBER")]
    shards: Option<u16>,
    /// Memory for the keys of one shard. Less than a shard uses needs an allkeys- policy, which evicts the rest. For a
    /// cluster with --memory-max, it is the lower bound.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = size::parse)]
    memory: Option<u64>,
    /// Size to which the memory of one shard can grow by itself. With off, it is fixed at --memory, or at its current size.
    #[arg(long, group = "settings", value_name = "SIZE|off", value_parser = create::memory_max)]
    memory_max: Option<u64>,
    /// Replicas of each shard in addition to its primary, 0 to 5.
    #[arg(long, group = "settings", value_name = "NUMBER")]
    replicas: Option<u8>,
    /// Eviction policy for when the memory is full: noeviction; allkeys- or volatile- with lru, lfu, random, s3fifo,
    /// sieve or gdsf; volatile-ttl; or a plugin, such as plugin:gdsf.
    #[arg(long, group = "settings", visible_alias = "eviction", value_name = "POLICY")]
    eviction_policy: Option<String>,
    /// Maximum size of a request, up to 512MiB. Less memory lowers it as far as necessary.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = size::parse)]
    request_max: Option<u64>,
    /// Kind of Redis server that clients see: standalone or cluster. Cluster clients don't work with standalone, and
    /// keys of different slots can't be used together with cluster.
    #[arg(long, group = "settings", value_name = "MODE")]
    mode: Option<ClusterMode>,
    /// Restore window, such as 7d. 0s to 35d. A shorter one removes the older moments for good.
    #[arg(long, group = "settings", value_name = "TIME", value_parser = times::seconds)]
    restore_window: Option<u64>,
    /// Maximum size of the archive of one shard. More than 100 times the memory needs an API key of the platform.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = size::parse)]
    archive_max: Option<u64>,
    /// Time without a data command after which the cluster sleeps, such as 10m. With never, it wakes and stays awake.
    #[arg(long, group = "settings", value_name = "TIME|never", value_parser = create::sleep_after)]
    sleep_after: Option<u64>,
    /// Whether a standalone cluster has a second URL, for reading from replicas. With off, its clients are closed and its
    /// port is given up.
    #[arg(long, group = "settings", value_name = "on|off")]
    reader: Option<Switch>,
    /// Label to set, such as team=checkout. Can be repeated.
    #[arg(long = "tag", group = "settings", value_name = "KEY=VALUE", value_parser = create::tag)]
    tags: Vec<(String, String)>,
    /// Label to remove. Can be repeated.
    #[arg(long = "untag", group = "settings", value_name = "KEY")]
    removed_tags: Vec<String>,
    /// Whether requests to delete the cluster are refused.
    #[arg(long, group = "settings", value_name = "on|off")]
    deletion_protection: Option<Switch>,
    /// Switch to cluster mode although the application has used keys of different slots together within a week.
    #[arg(long, requires = "mode")]
    force: bool,
    /// Check the change and show it, but change nothing.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let policy = arguments
        .eviction_policy
        .map(|policy| create::named(&client, &tenant, policy));
    let removed = arguments.removed_tags.into_iter().map(|key| (key, None));
    let tags = removed.chain(arguments.tags.into_iter().map(|(key, value)| (key, Some(value))));
    let body = UpdateCluster {
        shards: arguments.shards,
        mode: arguments.mode,
        replicas: arguments.replicas,
        memory_bytes: arguments.memory,
        memory_bytes_max: arguments.memory_max,
        request_bytes_max: arguments.request_max,
        eviction_policy: policy.transpose()?,
        restore_window_seconds: arguments.restore_window,
        archive_bytes_max: arguments.archive_max,
        sleep_after_seconds: arguments.sleep_after,
        reader: arguments.reader.map(bool::from),
        tags: Some(tags.collect()),
        deletion_protection: arguments.deletion_protection.map(bool::from),
    };
    let (dry_run, force) = (arguments.dry_run, arguments.force);
    let before = client.send(calls::get_cluster(&tenant, &arguments.name))?;
    let options = calls::Update { dry_run, force };
    let change = client.send(calls::update_cluster(&tenant, &arguments.name, &body, options))?;
    if client.output == Output::Table {
        output::print(&differences(&before, &change))?;
    }
    if dry_run {
        say("dry run: nothing was changed");
    }
    let (after, outcome) = details::finish(&client, change, &arguments.waiting)?;
    outcome.and(client.output.show(&after.change, String::new))
}

/// Formats the settings that differ, and their consequences for the shards.
fn differences(before: &Cluster, ClusterChange { cluster, shards, .. }: &ClusterChange) -> String {
    let (mut settings, mut consequences) = (Table::bare(), Table::bare());
    // A cluster that is resharded has its new settings only from the switch on.
    let requested = |cluster: &Cluster| Cluster {
        spec: cluster.resharding.map_or(cluster.spec, |resharding| resharding.spec),
        ..cluster.clone()
    };
    let (before, cluster) = (&requested(before), &requested(cluster));
    for ((name, old), (_, new)) in details::settings(before).into_iter().zip(details::settings(cluster)) {
        if old != new {
            settings.push(&[name, &old, "->", &new]);
        }
    }
    if before.spec.reader != cluster.spec.reader {
        let [old, new] = [before, cluster].map(|cluster| match cluster.spec.reader {
            true => cluster.reader_url.as_deref().unwrap_or("on"),
            false => "off",
        });
        settings.push(&["reader url", old, "->", new]);
    }
    let limit = cluster.spec.memory_bytes;
    for shard in shards.iter().filter(|_| cluster.resharding.is_none()) {
        let mut note = |text| consequences.push(&[format!("shard {} {text}", shard.name)]);
        for replica in &shard.replicas {
            let (node, excess) = (&replica.node, replica.memory_bytes.saturating_sub(limit));
            let is_new = !before.endpoints.contains(&replica.address) && replica.role != ReplicaRole::Leaving;
            if let Some(old) = replica.replaces.as_ref().filter(|_| is_new) {
                note(format!("moves from {old} to {node}, which has room"));
            } else if is_new && before.spec.replicas >= cluster.spec.replicas {
                note(format!("gets a port of its own on {node}"));
            } else if is_new {
                note(format!("gets a replica on {node}"));
            } else if replica.role == ReplicaRole::Primary && limit < before.spec.memory_bytes && excess > 0 {
                note(format!("evicts about {} of keys", size::text(excess)));
            }
        }
    }
    if (before.spec, &before.tags) == (cluster.spec, &cluster.tags) && settings.to_string().is_empty() {
        return "the cluster has these settings already\n".to_owned();
    }
    format!("{settings}{consequences}")
}
