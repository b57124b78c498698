//! Top level of the command line. Its commands are run by `tenure_dev`, `tenure_cli` or `tenure_wiring`.

use clap::{CommandFactory, Parser, Subcommand};
use tenure_program::failure::Failure;
use tenure_program::version::VERSION;
use tenure_program::wrap::WIDTH;
use tenure_wiring::{Child, Server};

use crate::completion;

const EXAMPLES: &str = "\
To begin:
  tenure dev                           # a whole platform on this machine
  tenure demo                          # a minute of kill -9, with every write counted
  tenure init                          # or install one, as root with the package
  tenure status                        # healthy or not, and why
  tenure console                       # the same and more, in a browser
  tenure cluster create shop --wait    # prints the URL for your application
  tenure cluster connect shop          # a prompt for Redis commands
  tenure help cluster create           # the flags of a command

The book is in /usr/share/doc/tenure, and in ops/docs of the source.";

/// A self-hosted, multi-tenant, durable platform that speaks the Redis protocol.
#[derive(Parser)]
#[command(name = "tenure", version = VERSION, max_term_width = WIDTH, after_help = EXAMPLES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a whole platform on this machine until SIGINT or SIGTERM: log nodes, a control plane, data nodes, a
    /// snapshotter and one cluster. Prints how to connect, then the line `ready`.
    Dev(tenure_dev::Arguments),
    /// Show in a minute that no acknowledged write is lost: write to a temporary platform while its processes are killed. Does the same
    /// to Redis if it is installed. The exit code is 1 if Tenure loses a write.
    Demo(tenure_dev::demo::Arguments),
    #[command(flatten)]
    Client(tenure_cli::Command),
    /// Run one process of the platform.
    #[command(subcommand)]
    Server(Server),
    #[command(flatten)]
    Child(Child),
    /// Print the completion script for a shell.
    Completion(completion::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Dev(arguments) => tenure_dev::run(&arguments),
            Self::Demo(arguments) => tenure_dev::demo::run(&arguments),
            Self::Client(command) => command.run(),
            Self::Server(server) => server.run(),
            Self::Child(child) => child.run(),
            Self::Completion(arguments) => completion::run(&arguments, Cli::command()),
        }
    }
}
