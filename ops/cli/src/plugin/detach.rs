//! `tenure plugin detach`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use super::finish;
use crate::api_client::{ApiArguments, TenantArgument};
use crate::operation::follow::Waiting;

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    /// Name of the plugin, such as ratelimit.
    #[arg(value_name = "NAME")]
    plugin: String,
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
    let call = calls::detach_plugin(&tenant, &arguments.cluster, &arguments.plugin);
    let change = client.send(call)?;
    finish(&client, change, &arguments.waiting)
}
