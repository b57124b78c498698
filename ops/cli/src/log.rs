//! `tenure log`: the log quorum.
//! Most of these commands must work without a control plane. So they use the configuration, the files and the port of a
//! log node instead of the REST API.

mod add;
pub(super) mod bootstrap;
mod invite;
pub(super) mod quorum;
mod recover;
mod remove;
mod replace;
mod show;
mod verify;
mod verify_folder;

use clap::Subcommand;
use tenure_program::failure::Failure;

#[derive(Subcommand)]
pub enum Log {
    /// Write the bootstrap file of a new log quorum. Every member needs the same file.
    Bootstrap(bootstrap::Arguments),
    /// Write the join file for new log nodes of a running quorum.
    Invite(invite::Arguments),
    /// Replace a voter by another log node, in all groups and without downtime. Run it again to continue after an interruption.
    Replace(replace::Arguments),
    /// Add log nodes as voters, in all groups and without downtime. Run it again to continue after an interruption.
    Add(add::Arguments),
    /// Remove log nodes from the voters, in all groups and without downtime. Run it again to continue after an interruption.
    Remove(remove::Arguments),
    /// Show the data of a stopped log node. With --unsafe, let it continue alone after a majority of the log nodes is lost for good.
    Recover(recover::Arguments),
    /// Show the log groups: leader, voters and committed entries.
    Show(show::Arguments),
    /// Verify the disk of every log node, and every stream, and report corrupt data; or verify the data folder of a stopped log node.
    Verify(verify::Arguments),
}

impl Log {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Bootstrap(arguments) => bootstrap::run(arguments),
            Self::Invite(arguments) => invite::run(&arguments),
            Self::Replace(arguments) => replace::run(&arguments),
            Self::Add(arguments) => add::run(&arguments),
            Self::Remove(arguments) => remove::run(&arguments),
            Self::Recover(arguments) => recover::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Verify(arguments) => verify::run(&arguments),
        }
    }
}
