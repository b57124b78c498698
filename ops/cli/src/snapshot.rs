//! `tenure snapshot`: snapshots of clusters.

mod convert;
mod create;
mod list;

use clap::Subcommand;
use tenure_program::failure::Failure;

use crate::machine::move_store;

#[derive(Subcommand)]
pub enum Snapshot {
    /// Create a snapshot of every shard of a cluster now. Snapshots are also created automatically.
    Create(create::Arguments),
    /// List the snapshots of a cluster, newest first, and the times to which it can be restored.
    List(list::Arguments),
    /// Rewrite an RDB file so that Redis or Valkey loads it. Their formats differ for some hashes and streams.
    Convert(convert::Arguments),
    /// Move all snapshots to a bucket while clusters serve. Run it where tenure init has run. Can be repeated.
    Move(move_store::Arguments),
}

impl Snapshot {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(arguments) => create::run(&arguments),
            Self::List(arguments) => list::run(&arguments),
            Self::Move(arguments) => move_store::run(&arguments),
            Self::Convert(arguments) => convert::run(&arguments),
        }
    }
}
