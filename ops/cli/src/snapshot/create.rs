//! `tenure snapshot create`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, TenantArgument};
use crate::operation::follow::Waiting;
use crate::operation::show_started;

#[derive(Args)]
pub struct Arguments {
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
