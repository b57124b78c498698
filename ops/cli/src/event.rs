//! `tenure event`: events of the platform.

mod list;

use clap::Subcommand;
use tenure_program::failure::Failure;

#[derive(Subcommand)]
pub enum Event {
    /// List events.
    List(list::Arguments),
}

impl Event {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(arguments) => list::run(&arguments),
        }
    }
}
