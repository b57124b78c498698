//! Wiring of the servers: `log`, `data`, `control` and `snapshot`, each with its configuration and its child processes.
//! Each reads its files, opens its ports, and passes them to the package that does the work. The other files here are
//! used by several servers. Nothing here uses `cli` or `dev`.

mod confine;
mod control;
mod control_channels;
mod data;
mod identity;
pub(crate) mod log;
mod log_client;
mod logging;
mod memory;
mod metrics_port;
mod open_files;
mod ports;
mod private_folder;
mod snapshot;
mod snapshot_store;

use clap::Subcommand;

use self::control::plugin_check;
pub(crate) use self::data::LEASE_FAST;
use self::data::{fault_handler, script_compiler};
pub(crate) use self::log_client::TIMEOUTS;
use crate::failure::{Failure, OrHint};
use crate::parent::DieWithParent;

#[derive(Subcommand)]
pub(crate) enum Server {
    /// Run a log node until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Log(log::Arguments),
    /// Run a data node until SIGINT or SIGTERM. Prints the line `ready` on stdout when each of its shards is served, by
    /// this or another node; logs go to stderr.
    Data(data::Arguments),
    /// Run a control plane until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Control(control::Arguments),
    /// Run a snapshotter until SIGINT or SIGTERM. Prints the line `ready` on stdout when it accepts jobs; logs go to stderr.
    Snapshot(snapshot::Arguments),
    /// Bring a lost control plane back on this machine, from its newest backup. Earlier control planes can change nothing afterwards.
    Recover(control::recover::Arguments),
}

impl Server {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Log(arguments) => log::run(&arguments),
            Self::Data(arguments) => data::run(&arguments),
            Self::Control(arguments) => control::run(&arguments),
            Self::Snapshot(arguments) => snapshot::run(&arguments),
            Self::Recover(arguments) => control::recover::run(&arguments),
        }
    }
}

// Child processes of servers. Not a doc comment, because clap would show it in the help.
#[derive(Subcommand)]
pub(crate) enum Child {
    /// Check the module on stdin. Run by the control plane.
    #[command(hide = true)]
    PluginCheck(plugin_check::Arguments),
    /// Compile the scripts that a data node sends. Run by data nodes.
    #[command(hide = true)]
    ScriptCompiler,
    /// Help a data node to install its handler of faults. Run by data nodes.
    #[command(hide = true)]
    FaultHelper(DieWithParent),
}

impl Child {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::PluginCheck(arguments) => plugin_check::run(&arguments),
            Self::ScriptCompiler => script_compiler::run(),
            Self::FaultHelper(parent) => parent
                .apply()
                .and_then(|()| fault_handler::run_helper().or_hint("see tenure server data --help")),
        }
    }
}
