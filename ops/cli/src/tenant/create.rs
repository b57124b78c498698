//! `tenure tenant create`

use clap::Args;
use tenure_admin::{CreateTenant, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Name of the tenant: 1 to 63 lowercase letters, digits and dashes. It starts with a letter and does not end with
    /// a dash. It cannot be changed later.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = CreateTenant { name: arguments.name };
    let tenant = client.send(calls::create_tenant(&body))?;
    client
        .output
        .show(&tenant, || super::table(std::slice::from_ref(&tenant)))
}
