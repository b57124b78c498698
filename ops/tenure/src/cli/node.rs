//! `tenure node`: data nodes.

mod list;
mod show;

use clap::Subcommand;

use crate::failure::Failure;

#[derive(Subcommand)]
pub(crate) enum Node {
    /// List data nodes.
    List(list::Arguments),
    /// Show a data node and its replicas.
    Show(show::Arguments),
}

impl Node {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
        }
    }
}

/// Formats whether the node is connected to the control plane.
fn alive(alive: bool) -> &'static str {
    if alive { "yes" } else { "NO" }
}
