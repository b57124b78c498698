//! `tenure log add`

use clap::Args;
use tenure_program::failure::Failure;
use tenure_types::NodeId;

use super::quorum::QuorumArguments;
use crate::log::bootstrap::parse_member;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    quorum: QuorumArguments,
    /// Node that was started with a join file, and the address at which the others reach it, such as 4=10.0.0.4:7411.
    #[arg(value_name = "NODE=HOST:PORT", required = true, value_parser = parse_member)]
    nodes: Vec<(NodeId, String)>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments.quorum.open()?.change(&arguments.nodes, &[])
}
