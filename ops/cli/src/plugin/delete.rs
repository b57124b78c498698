//! `tenure plugin delete`. Needs no confirmation: only a version that no cluster runs can be deleted, and it can be pushed again.

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use super::version::VersionedName;
use crate::api_client::{ApiArguments, TenantArgument};
use crate::output::say;

#[derive(Args)]
pub struct Arguments {
    /// Name and version of the plugin, such as ratelimit@1.0.2.
    #[arg(value_name = "NAME@VERSION")]
    plugin: VersionedName,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let VersionedName { name, version } = &arguments.plugin;
    client.send(calls::delete_plugin(&tenant, name, &version.to_string()))?;
    say(&format!("plugin {tenant}/{name}@{version} is deleted"));
    Ok(())
}
