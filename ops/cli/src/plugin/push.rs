//! `tenure plugin push`

use std::path::PathBuf;

use clap::Args;
use tenure_admin::{AttachPlugin, calls};
use tenure_program::failure::Failure;

use super::module::module_in;
use super::{finish, show};
use crate::api_client::{ApiArguments, TenantArgument};
use crate::operation::follow::{Timeout, Waiting};
use crate::output::say;

#[derive(Args)]
pub struct Arguments {
    /// Folder of a project, which is built first, or a module: .wasm, or .wat in the text format.
    #[arg(value_name = "PATH", default_value = ".")]
    path: PathBuf,
    /// Only check whether the module would be accepted.
    #[arg(long)]
    dry_run: bool,
    /// Also attach the plugin to this cluster, and wait until it runs there.
    #[arg(long, value_name = "CLUSTER", conflicts_with = "dry_run")]
    attach: Option<String>,
    #[command(flatten)]
    timeout: Timeout,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let module = module_in(&arguments.path)?;
    let tenant = arguments.tenant.resolve(&client)?;
    if let Some(cluster) = &arguments.attach {
        // A version is stored for good, so a misspelled cluster must fail before that.
        client.send(calls::get_cluster(&tenant, cluster))?;
    }
    let plugin = client.send(calls::push_plugin(&tenant, module, arguments.dry_run))?;
    if arguments.dry_run {
        say("dry run: nothing was stored");
    }
    let Some(cluster) = &arguments.attach else {
        return client.output.show(&plugin, || show::text(&plugin));
    };
    say(&format!("pushed {}@{}", plugin.name, plugin.version));
    let body = AttachPlugin {
        version: plugin.version,
    };
    let change = client.send(calls::attach_plugin(&tenant, cluster, &plugin.name, &body))?;
    let (wait, timeout) = (true, arguments.timeout);
    finish(&client, change, &Waiting { wait, timeout })
}
