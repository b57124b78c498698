//! `tenure log remove`

use std::num::NonZeroU64;

use clap::Args;
use tenure_program::failure::Failure;
use tenure_types::NodeId;

use super::quorum::QuorumArguments;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    quorum: QuorumArguments,
    /// Number of the log node to remove. It need not be running, and can never be added again.
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<NonZeroU64>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let nodes: Vec<_> = arguments.nodes.iter().map(|node| NodeId::new(node.get())).collect();
    arguments.quorum.open()?.change(&[], &nodes)
}
