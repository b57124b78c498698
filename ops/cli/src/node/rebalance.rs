//! `tenure node rebalance`

use clap::Args;
use tenure_admin::{Rebalance, calls};
use tenure_program::failure::Failure;

use super::moves::{Moving, Parallel};
use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    parallel: Parallel,
    #[command(flatten)]
    moving: Moving,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let parallel = arguments.parallel.parallel;
    let moves = client.send(calls::rebalance_nodes(
        &Rebalance { parallel },
        arguments.moving.dry_run,
    ))?;
    arguments
        .moving
        .finish(&client, moves, "more moves may be needed: rebalance again afterwards")
}
