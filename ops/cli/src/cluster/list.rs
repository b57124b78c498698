//! `tenure cluster list`

use clap::Args;
use tenure_admin::{Cluster, ConditionStatus, DeletedCluster, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Table, size, time, word};

#[derive(Args)]
pub struct Arguments {
    /// Only clusters with this tag.
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Option<String>,
    /// List the deleted clusters that can still be restored instead.
    #[arg(long, conflicts_with = "tag")]
    deleted: bool,
    #[command(flatten)]
    tenants: Tenants,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenants = &arguments.tenants;
    if arguments.deleted {
        let (owners, list) = tenants.list(&client, calls::list_deleted_clusters)?;
        return client
            .output
            .show(&list, || tenants.label(deleted_table(&list.items), owners));
    }
    let (owners, list) = tenants.list(&client, |tenant, page| {
        calls::list_clusters(tenant, arguments.tag.as_deref(), page)
    })?;
    client.output.show(&list, || tenants.label(table(&list.items), owners))
}

fn deleted_table(clusters: &[DeletedCluster]) -> Table {
    let mut table = Table::new(&["NAME", "ID", "STORED", "DELETED", "EXPIRES"]);
    for cluster in clusters {
        let stored = size::text(cluster.stored_bytes);
        table.push(&[
            &cluster.name,
            &cluster.id,
            &stored,
            &time(&cluster.restorable.to),
            &time(&cluster.expires_at),
        ]);
    }
    table
}

fn table(clusters: &[Cluster]) -> Table {
    let mut table = Table::new(&[
        "NAME", "STATE", "PROBLEMS", "SHARDS", "REPLICAS", "MEMORY", "TLS", "CREATED",
    ]);
    for cluster in clusters {
        let shards = match &cluster.resharding {
            Some(next) if next.spec.shards != cluster.spec.shards => {
                format!("{} -> {}", cluster.spec.shards, next.spec.shards)
            }
            Some(_) | None => cluster.spec.shards.to_string(),
        };
        table.push(&[
            cluster.name.as_str(),
            &super::details::state(cluster),
            &problems(cluster),
            &shards,
            &cluster.spec.replicas.to_string(),
            &size::text(cluster.spec.memory_bytes),
            if cluster.spec.tls { "yes" } else { "NO" },
            &time(&cluster.created_at),
        ]);
    }
    table
}

/// Lists the conditions that are false or unknown.
fn problems(cluster: &Cluster) -> String {
    let names: Vec<String> = cluster
        .conditions
        .iter()
        .filter(|condition| condition.status != ConditionStatus::True)
        .map(|condition| word(&condition.kind))
        .collect();
    if names.is_empty() {
        "-".to_owned()
    } else {
        names.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::super::details::samples;
    use super::*;

    #[test]
    fn a_cluster_is_a_row_with_its_problems() {
        let mut healthy = samples::cluster();
        healthy.name = "games".to_owned();
        healthy.conditions.truncate(1);
        healthy.spec.tls = false;
        assert_eq!(
            table(&[samples::cluster(), healthy]).to_string(),
            "\
NAME   STATE   PROBLEMS       SHARDS  REPLICAS  MEMORY  TLS  CREATED
shop   ACTIVE  ZoneRedundant  1       1         256MiB  yes  2026-11-28T21:00:00Z
games  ACTIVE  -              1       1         256MiB  NO   2026-11-28T21:00:00Z
"
        );
    }
}
