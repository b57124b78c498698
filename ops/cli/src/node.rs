//! `tenure node`: data nodes.

mod drain;
mod list;
mod moves;
mod rebalance;
mod remove;
mod show;
mod undrain;

use clap::Subcommand;
use tenure_program::failure::Failure;

#[derive(Subcommand)]
pub enum Node {
    /// List data nodes. `tenure log show` has the log nodes, and `tenure top` all processes.
    List(list::Arguments),
    /// Show a data node and its replicas.
    Show(show::Arguments),
    /// Send the clients of a data node away and move its replicas, so that it can be stopped.
    Drain(drain::Arguments),
    /// Put a drained data node back into service.
    Undrain(undrain::Arguments),
    /// Remove a data node for good, dead or alive. Its replicas move to other nodes.
    Remove(remove::Arguments),
    /// Spread replicas and primaries evenly over the data nodes.
    Rebalance(rebalance::Arguments),
}

impl Node {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Drain(arguments) => drain::run(&arguments),
            Self::Undrain(arguments) => undrain::run(&arguments),
            Self::Remove(arguments) => remove::run(&arguments),
            Self::Rebalance(arguments) => rebalance::run(&arguments),
        }
    }
}

/// Formats whether the node is connected to the control plane.
fn alive(alive: bool) -> &'static str {
    if alive { "yes" } else { "NO" }
}
