//! `tenure cluster failover`

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{ClusterChange, Failover, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::details;
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::operation::follow::Waiting;

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Name of the shard, such as 0001. Not needed if the cluster has one shard.
    #[arg(long, value_name = "SHARD")]
    shard: Option<String>,
    /// Node whose replica becomes the primary, such as data-2. Default: the replica with the smallest lag.
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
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
    let body = Failover { to: arguments.to };
    let shard = match arguments.shard {
        Some(shard) => shard,
        None => only_shard(&client, &tenant, &arguments.name)?,
    };
    let change = client.send(calls::failover(&tenant, &arguments.name, &shard, &body))?;
    let (after, outcome) = details::finish(&client, change, &arguments.waiting)?;
    let describe = |change: &ClusterChange| {
        let owner = change
            .shards
            .iter()
            .find(|known| known.name == shard)
            .and_then(|shard| shard.owner.as_deref());
        let (name, owner) = (&arguments.name, owner.unwrap_or("unknown"));
        let verb = if arguments.waiting.wait {
            "is"
        } else {
            "is being moved from"
        };
        printable(&format!("the primary of {tenant}/{name}/{shard} {verb} {owner}")) + "\n"
    };
    let shown = client.output.show(&after.change, || after.text(describe));
    outcome.and(shown)
}

fn only_shard(client: &ApiClient, tenant: &str, cluster: &str) -> Result<String, Failure> {
    let shards = client.all(usize::MAX, |page| calls::list_shards(tenant, cluster, page))?;
    match &shards.items[..] {
        [shard] => Ok(shard.name.clone()),
        several => {
            let error = anyhow!("the cluster {tenant}/{cluster} has {} shards", several.len());
            let first = printable(several.first().map_or("", |shard| &shard.name));
            Err(Failure::usage(
                error,
                format!("choose one with --shard, such as --shard {first}"),
            ))
        }
    }
}
