//! `tenure node remove`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use super::moves::Moving;
use crate::api_client::ApiArguments;
use crate::confirm::Confirm;

#[derive(Args)]
pub struct Arguments {
    /// Name of the node, such as data-1.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    moving: Moving,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let (name, dry_run) = (&arguments.name, arguments.moving.dry_run);
    if !dry_run {
        arguments
            .confirm
            .ask(&format!("move all replicas away from {name}, and remove it"), name)?;
    }
    let moves = client.send(calls::remove_node(name, dry_run))?;
    arguments.moving.finish(&client, moves, "more moves follow")
}
