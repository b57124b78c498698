//! Subcommands, one file each.

mod api_key;
mod cluster;
mod completion;
mod confirm;
mod dev;
mod event;
mod lease;
mod log;
mod log_bootstrap;
mod node;
mod operation;
mod plugin;
mod plugin_check;
mod script_compiler;
mod server_control;
mod server_data;
mod server_log;
mod server_snapshot;
mod snapshot;
mod tenant;
mod top;

use clap::Subcommand;

use crate::failure::{Failure, OrHint};
use crate::fault_handler;
use crate::parent::DieWithParent;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a whole platform on this machine until SIGINT or SIGTERM: log nodes, a control plane, data nodes, a
    /// snapshotter and one cluster. Prints how to connect, then the line `ready`.
    Dev(dev::Arguments),
    /// Run one process of the platform.
    #[command(subcommand)]
    Server(Server),
    /// Manage clusters.
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Manage snapshots of clusters.
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Manage plugins: commands and eviction policies that tenants add to their clusters.
    #[command(subcommand)]
    Plugin(plugin::Plugin),
    /// Manage tenants, which own clusters.
    #[command(subcommand)]
    Tenant(tenant::Tenant),
    /// Manage API keys.
    #[command(subcommand)]
    ApiKey(api_key::ApiKey),
    /// Show long-running operations, and wait for them.
    #[command(subcommand)]
    Operation(operation::Operation),
    /// Show events.
    #[command(subcommand)]
    Event(event::Event),
    /// Show data nodes.
    #[command(subcommand)]
    Node(node::Node),
    /// Manage a log quorum.
    #[command(subcommand)]
    Log(log::Log),
    /// Show the owners of shards.
    #[command(subcommand)]
    Lease(lease::Lease),
    /// Watch the whole platform: clusters, nodes, log groups and current problems.
    Top(top::Arguments),
    /// Check the module on stdin. Run by the control plane.
    #[command(hide = true)]
    PluginCheck(plugin_check::Arguments),
    /// Compile the scripts that a data node sends. Run by data nodes.
    #[command(hide = true)]
    ScriptCompiler,
    /// Help a data node to install its handler of faults. Run by data nodes.
    #[command(hide = true)]
    FaultHelper(DieWithParent),
    /// Print the completion script for a shell.
    Completion(completion::Arguments),
}

#[derive(Subcommand)]
pub(crate) enum Server {
    /// Run a log node until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Log(server_log::Arguments),
    /// Run a data node until SIGINT or SIGTERM. Prints the line `ready` on stdout when each of its shards is served, by
    /// this or another node; logs go to stderr.
    Data(server_data::Arguments),
    /// Run a control plane until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Control(server_control::Arguments),
    /// Run a snapshotter until SIGINT or SIGTERM. Prints the line `ready` on stdout when it accepts jobs; logs go to stderr.
    Snapshot(server_snapshot::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Dev(arguments) => dev::run(&arguments),
            Self::Server(Server::Log(arguments)) => server_log::run(&arguments),
            Self::Server(Server::Data(arguments)) => server_data::run(&arguments),
            Self::Server(Server::Control(arguments)) => server_control::run(&arguments),
            Self::Server(Server::Snapshot(arguments)) => server_snapshot::run(&arguments),
            Self::Cluster(command) => command.run(),
            Self::Snapshot(command) => command.run(),
            Self::Plugin(command) => command.run(),
            Self::PluginCheck(arguments) => plugin_check::run(&arguments),
            Self::ScriptCompiler => script_compiler::run(),
            Self::FaultHelper(parent) => parent
                .apply()
                .and_then(|()| fault_handler::run_helper().or_hint("see tenure server data --help")),
            Self::Tenant(command) => command.run(),
            Self::ApiKey(command) => command.run(),
            Self::Operation(command) => command.run(),
            Self::Event(command) => command.run(),
            Self::Node(command) => command.run(),
            Self::Log(command) => command.run(),
            Self::Lease(command) => command.run(),
            Self::Top(arguments) => top::run(&arguments),
            Self::Completion(arguments) => completion::run(&arguments),
        }
    }
}
