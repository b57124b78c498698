//! `tenure api-key list`

use clap::Args;
use tenure_admin::calls::{self, KeyScope};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};

#[derive(Args)]
pub struct Arguments {
    /// List the keys of the whole platform, instead of those of a tenant.
    #[arg(long, conflicts_with_all = ["tenant", "all"])]
    platform: bool,
    #[command(flatten)]
    tenants: Tenants,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let list = if arguments.platform {
        client.all(usize::MAX, |page| calls::list_api_keys(KeyScope::Platform, page))?
    } else {
        arguments
            .tenants
            .list(&client, |tenant, page| {
                calls::list_api_keys(KeyScope::Tenant(tenant), page)
            })?
            .1
    };
    client.output.show(&list, || super::table(&list.items))
}
