//! Command line for operators and tenants: one file for each command, and one folder for each kind of resource.
//! The commands are clients of the REST API (`api_client`) and print its answers (`output`). Only `log` and `machine` use
//! `server`, for the configurations and the files of servers. Nothing here uses `dev`.

pub(crate) mod api_client;
pub(crate) mod api_key;
pub(crate) mod audit_log;
pub(crate) mod ca;
pub(crate) mod certificate;
pub(crate) mod cluster;
pub(crate) mod completion;
mod confirm;
pub(crate) mod console;
pub(crate) mod event;
pub(crate) mod join_token;
pub(crate) mod lease;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod node;
pub(crate) mod operation;
pub(crate) mod output;
pub(crate) mod plugin;
pub(crate) mod port;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod tenant;
mod times;
pub(crate) mod top;
pub(crate) mod upgrade;
pub(crate) mod usage;
pub(crate) mod user;
pub(crate) mod whoami;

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
