//! `tenure tenant delete`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::confirm::Confirm;
use crate::output::say;

#[derive(Args)]
pub struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let name = &arguments.name;
    arguments.confirm.ask(
        &format!("delete tenant {name}, its API keys and the way to restore its deleted clusters"),
        name,
    )?;
    client.send(calls::delete_tenant(name))?;
    say(&format!("tenant {name} is deleted"));
    Ok(())
}
