//! `tenure cluster show`

use clap::Args;
use tenure_program::failure::Failure;

use super::{address, details};
use crate::api_client::{ApiArguments, TenantArgument};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let now = details::read(&client, &tenant, &arguments.name, None)?;
    client.output.show(&now, || {
        address::text(&now.cluster, None) + &details::text(&now.cluster, &now.shards)
    })
}
