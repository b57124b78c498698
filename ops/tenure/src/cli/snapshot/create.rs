//! `tenure snapshot create`

use clap::Args;
use tenure_admin::calls;

use crate::cli::api_client::{ApiArguments, TenantArgument};
use crate::cli::operation::follow::Waiting;
use crate::cli::operation::show_started;
use crate::failure::Failure;

#[derive(Args)]
pub(crate) struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let change = client.send(calls::create_snapshots(&tenant, &arguments.cluster))?;
    match change.operation {
        Some(operation) => show_started(&client, operation, &arguments.waiting),
        None => Ok(()),
    }
}
