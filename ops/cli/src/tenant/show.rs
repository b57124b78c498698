//! `tenure tenant show`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = client.send(calls::get_tenant(&arguments.name))?;
    client.output.show(&tenant, || super::details(&tenant))
}
