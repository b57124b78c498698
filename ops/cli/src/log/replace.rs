//! `tenure log replace`

use std::num::NonZeroU64;

use clap::Args;
use tenure_program::failure::Failure;
use tenure_types::NodeId;

use super::quorum::QuorumArguments;
use crate::log::bootstrap::parse_member;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    quorum: QuorumArguments,
    /// Number of the log node to replace. It need not be running, and can never be added again.
    #[arg(value_name = "NODE")]
    node: NonZeroU64,
    /// New node, which was started with a join file, and the address at which the others reach it, such as 4=10.0.0.4:7411.
    #[arg(long, value_name = "NODE=HOST:PORT", value_parser = parse_member)]
    with: (NodeId, String),
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let removed = NodeId::new(arguments.node.get());
    arguments
        .quorum
        .open()?
        .change(std::slice::from_ref(&arguments.with), &[removed])
}
