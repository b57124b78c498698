//! `tenure operation`: long-running operations of the control plane.

mod cancel;
pub(crate) mod follow;
mod list;
mod show;
mod wait;

use clap::Subcommand;
use tenure_admin::Operation as Body;
use tenure_program::failure::Failure;

use self::follow::Waiting;
use crate::api_client::ApiClient;
use crate::output::say;

#[derive(Subcommand)]
pub enum Operation {
    /// List operations.
    List(list::Arguments),
    /// Show an operation and its steps.
    Show(show::Arguments),
    /// Wait until an operation has ended. The exit code is 1 if it fails, and 6 if the timeout is over before.
    Wait(wait::Arguments),
    /// Cancel a failover, snapshots, a verification or a resharding. Only a resharding is undone.
    Cancel(cancel::Arguments),
}

impl Operation {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Wait(arguments) => wait::run(&arguments),
            Self::Cancel(arguments) => cancel::run(&arguments),
        }
    }
}

/// Shows an operation that a command has started: at once, or with `--wait` when it has ended.
pub(crate) fn show_started(client: &ApiClient, operation: Body, waiting: &Waiting) -> Result<(), Failure> {
    if !waiting.wait {
        say_how_to_wait(&operation);
        return client.output.show(&operation, || show::text(&operation));
    }
    let operation = follow::wait_for_end(client, operation, waiting.timeout.timeout)?;
    let shown = client.output.show(&operation, || show::text(&operation));
    follow::outcome(&operation).and(shown)
}

/// Prints the command that waits for the operation.
pub(crate) fn say_how_to_wait(operation: &Body) {
    say(&format!(
        "the operation continues; to wait for it: tenure operation wait {}",
        operation.id
    ));
}
