//! `tenure cluster update`

use clap::Args;
use tenure_admin::{Cluster, ClusterChange, ReplicaRole, calls};
use tenure_program::failure::Failure;

use super::details;
use super::settings::{Settings, rows};
use crate::api_client::{ApiArguments, TenantArgument};
use crate::operation::follow::Waiting;
use crate::output::{self, Output, Table, say, size};

#[derive(Args)]
#[command(mut_group("settings", |group| group.required(true)))]
#[command(override_usage = "tenure cluster update <NAME> <SETTING>... [OPTIONS]")]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Label to remove. Can be repeated.
    #[arg(long, group = "settings", value_name = "KEY")]
    untag: Vec<String>,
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
    let body = arguments.settings.requested(&client, &tenant, arguments.untag)?;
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
    for ((name, old), (_, new)) in rows(before).into_iter().zip(rows(cluster)) {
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
