//! `tenure node drain`

use clap::Args;
use tenure_admin::{DrainNode, calls};
use tenure_program::failure::Failure;

use super::moves::{Moving, Parallel};
use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Name of the node, such as data-1.
    #[arg(value_name = "NAME")]
    name: String,
    /// Only hand primaries over, and leave the replicas there. For a short maintenance, or if no other node has room.
    #[arg(long)]
    keep_replicas: bool,
    /// Go on forwarding clients. They are interrupted when the node stops, if their URL leads to no other node.
    #[arg(long)]
    keep_clients: bool,
    #[command(flatten)]
    parallel: Parallel,
    #[command(flatten)]
    moving: Moving,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = DrainNode {
        keep_replicas: arguments.keep_replicas,
        keep_clients: arguments.keep_clients,
        parallel: arguments.parallel.parallel,
    };
    let moves = client.send(calls::drain_node(&arguments.name, &body, arguments.moving.dry_run))?;
    arguments.moving.finish(&client, moves, "more moves follow")
}
