//! Command line for operators and tenants: one file for each command, and one folder for each kind of resource.
//! The commands are clients of the REST API (`api_client`) and print its answers (`output`). Only `log` and `machine` use
//! `tenure_wiring`, for the configurations and the files of servers.

pub mod api_client;
mod api_key;
mod audit_log;
mod ca;
mod certificate;
pub mod cluster;
mod command;
mod confirm;
pub mod console;
mod event;
mod join_token;
mod lease;
mod log;
mod machine;
mod node;
mod operation;
pub mod output;
mod plugin;
mod port;
mod snapshot;
mod status;
mod tenant;
mod times;
mod top;
mod upgrade;
mod usage;
mod user;
mod whoami;

pub use self::command::Command;

/// Value of an option that turns something on or off.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

impl From<Switch> for bool {
    fn from(switch: Switch) -> Self {
        matches!(switch, Switch::On)
    }
}
