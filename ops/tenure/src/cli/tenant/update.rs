//! `tenure tenant update`

use clap::{ArgGroup, Args};
use tenure_admin::{UpdateTenant, calls};

use crate::cli::Switch;
use crate::cli::api_client::ApiArguments;
use crate::cli::output::size;
use crate::failure::Failure;

#[derive(Args)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
#[command(override_usage = "tenure tenant update <NAME> <SETTING>... [OPTIONS]")]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "NAME")]
    name: String,
    /// Whether the tenant's clusters run Lua scripts and functions. `off` also stops those that are running. Stored functions are kept.
    /// Either value clears the crashes that were blamed on them.
    #[arg(long, group = "settings")]
    scripts: Option<Switch>,
    /// Whether the tenant's clusters run their plugins. They stay attached. Either value clears the crashes that were blamed on them.
    #[arg(long, group = "settings")]
    plugins: Option<Switch>,
    /// Maximum number of primaries and replicas of all of the tenant's clusters together. Existing clusters stay.
    #[arg(long, group = "settings", value_name = "NUMBER")]
    replicas_max: Option<u32>,
    /// Maximum memory that nodes reserve for these primaries and replicas together, such as 128GiB.
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = size::parse)]
    memory_max: Option<u64>,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = UpdateTenant {
        scripts: arguments.scripts.map(bool::from),
        plugins: arguments.plugins.map(bool::from),
        replicas_max: arguments.replicas_max,
        memory_bytes_max: arguments.memory_max,
    };
    let tenant = client.send(calls::update_tenant(&arguments.name, &body))?;
    client
        .output
        .show(&tenant, || super::table(std::slice::from_ref(&tenant)))
}
