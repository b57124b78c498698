//! Wiring of the servers: `log`, `data`, `control` and `snapshot`, each with its configuration and its child processes.
//! Each reads its files, opens its ports, and passes them to the package that does the work. The other files here are
//! used by several servers.

mod cgroups;
mod children;
mod confine;
mod control;
mod control_channels;
mod data;
pub mod identity;
pub mod log;
mod log_client;
mod logging;
mod memory;
mod metrics_port;
mod open_files;
pub mod platform_settings;
mod ports;
mod private_folder;
pub mod process;
mod sandbox;
mod snapshot;
pub mod snapshot_store;

use std::net::SocketAddr;
use std::path::Path;

use clap::Subcommand;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::parent::DieWithParent;
use tenure_types::NodeRole;

pub use self::control::clients::NetworkText;
pub use self::control::config::Config as ControlConfig;
use self::control::plugin_check;
pub use self::data::LEASE_FAST;
pub use self::data::health::check as check_health;
use self::data::{script_compiler, tenant_process};
use self::identity::Member;

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Subcommand)]
pub enum Server {
    /// Run a log node until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Log(log::Arguments),
    /// Run a data node until SIGINT or SIGTERM. Prints the line `ready` on stdout when each of its shards is served, by
    /// this or another node, or after ten minutes those of half of its tenants; logs go to stderr.
    Data(data::Arguments),
    /// Run a control plane until SIGINT or SIGTERM. Prints the line `ready` on stdout when it serves; logs go to stderr.
    Control(control::Arguments),
    /// Run a snapshotter until SIGINT or SIGTERM. Prints the line `ready` on stdout when it accepts jobs; logs go to stderr.
    Snapshot(snapshot::Arguments),
    /// Bring a lost control plane back on this machine, from its newest backup. Earlier control planes can change nothing afterwards.
    Recover(control::recover::Arguments),
    /// Create the secrets of a new platform in a folder: its authority for nodes, a join token, API keys and the recovery key. For containers.
    Secrets(control::secrets::Arguments),
}

impl Server {
    /// Runs the command to its end.
    pub fn run(self) -> Result<(), Failure> {
        match self {
            Self::Log(arguments) => log::run(&arguments),
            Self::Data(arguments) => data::run(&arguments),
            Self::Control(arguments) => control::run(&arguments),
            Self::Snapshot(arguments) => snapshot::run(&arguments),
            Self::Recover(arguments) => control::recover::run(&arguments),
            Self::Secrets(arguments) => control::secrets::run(&arguments),
        }
    }
}

/// Reads the configuration of a node, and returns what it needs to get its credentials.
pub fn member(role: NodeRole, config: &Path) -> Result<Member, Failure> {
    Ok(match role {
        NodeRole::Log => log::config::Config::read(config)?.member(),
        NodeRole::Data => data::config::Config::read(config)?.member(),
        NodeRole::Snapshot => snapshot::config::Config::read(config)?.member(),
    })
}

// Child processes of servers.
#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Subcommand)]
pub enum Child {
    /// Check the module on stdin. Run by the control plane.
    #[command(hide = true)]
    PluginCheck(plugin_check::Arguments),
    /// Compile the scripts that a data node sends. Run by data nodes.
    #[command(hide = true)]
    ScriptCompiler {
        /// Maximum memory of the process, without its program and its stack.
        memory_bytes: u64,
        #[command(flatten)]
        parent: DieWithParent,
    },
    /// Parse the data of one job. Run by snapshotters.
    #[command(hide = true)]
    SnapshotParser {
        /// Maximum memory of the process, without its program and its stack.
        memory_bytes: u64,
        #[command(flatten)]
        parent: DieWithParent,
    },
    /// Run the replicas of one tenant. Run by data nodes.
    #[command(hide = true)]
    TenantProcess(tenant_process::Arguments),
    /// Succeed if the data node with this health port should get clients. Run by keepalived.
    #[command(hide = true)]
    HealthCheck { address: SocketAddr },
}

impl Child {
    /// Runs the command to its end.
    pub fn run(self) -> Result<(), Failure> {
        children::close_inherited();
        match self {
            Self::PluginCheck(arguments) => plugin_check::run(&arguments),
            Self::HealthCheck { address } => check_health(address).or_hint("tenure doctor says why"),
            Self::ScriptCompiler { memory_bytes, parent } => {
                parent.apply().and_then(|()| script_compiler::run(memory_bytes))
            }
            Self::SnapshotParser { memory_bytes, parent } => {
                parent.apply().and_then(|()| snapshot::parser::run(memory_bytes))
            }
            Self::TenantProcess(arguments) => tenant_process::run(&arguments),
        }
    }
}
