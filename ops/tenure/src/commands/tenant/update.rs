//! `tenure tenant update`

use clap::{Args, ValueEnum};
use tenure_admin::{UpdateTenant, calls};

use crate::api_client::ApiArguments;
use crate::failure::Failure;

#[derive(Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "NAME")]
    name: String,
    /// Whether the tenant's clusters run Lua scripts and functions. `off` also stops those that are running. Stored functions are kept.
    #[arg(long)]
    scripts: Switch,
    #[command(flatten)]
    api: ApiArguments,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = UpdateTenant {
        scripts: Some(arguments.scripts == Switch::On),
    };
    let tenant = client.send(calls::update_tenant(&arguments.name, &body))?;
    client
        .output
        .show(&tenant, || super::table(std::slice::from_ref(&tenant)))
}
