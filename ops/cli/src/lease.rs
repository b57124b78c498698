//! `tenure lease`: owners of the shards, as recorded in the log.

mod list;

use clap::Subcommand;
use tenure_program::failure::Failure;

#[derive(Subcommand)]
pub enum Lease {
    /// List the owner of each shard, and the time since its last contact with the log.
    List(list::Arguments),
}

impl Lease {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(arguments) => list::run(&arguments),
        }
    }
}
