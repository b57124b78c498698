//! `tenure log invite`

use std::path::PathBuf;

use clap::Args;
use tenure_program::failure::Failure;
use tenure_wiring::log::join_file::{self, Invitation};

use super::quorum::QuorumArguments;
use crate::output::say;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    quorum: QuorumArguments,
    /// File to write.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let view = arguments.quorum.open()?.view()?;
    join_file::write(&Invitation::from(&view), &arguments.out)?;
    let next = view.newest_member.get() + 1;
    say(&format!("a new log node needs an unused node number: {next} or higher"));
    Ok(())
}
