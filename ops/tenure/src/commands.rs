//! List of all subcommands. Each is run by `dev`, `server` or `cli`.

use clap::{CommandFactory, Parser, Subcommand};

use crate::cli::{api_key, cluster, completion, event, lease, log, node, operation, plugin, snapshot, tenant, top};
use crate::dev;
use crate::failure::Failure;
use crate::server::{Child, Server};

/// A self-hosted, multi-tenant, durable platform that speaks the Redis protocol.
#[derive(Parser)]
#[command(name = "tenure", version, disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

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
    Cluster(Box<cluster::Cluster>),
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
    #[command(flatten)]
    Child(Child),
    /// Print the completion script for a shell.
    Completion(completion::Arguments),
}

impl Command {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Dev(arguments) => dev::run(&arguments),
            Self::Server(server) => server.run(),
            Self::Cluster(command) => command.run(),
            Self::Snapshot(command) => command.run(),
            Self::Plugin(command) => command.run(),
            Self::Tenant(command) => command.run(),
            Self::ApiKey(command) => command.run(),
            Self::Operation(command) => command.run(),
            Self::Event(command) => command.run(),
            Self::Node(command) => command.run(),
            Self::Log(command) => command.run(),
            Self::Lease(command) => command.run(),
            Self::Top(arguments) => top::run(&arguments),
            Self::Child(child) => child.run(),
            Self::Completion(arguments) => completion::run(&arguments, Cli::command()),
        }
    }
}
