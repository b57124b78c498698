//! Plugins in the data plane: finds their commands, calls them, and undoes calls that fail.
//!
//! A call changes only keys that its request declares, through native commands, and completely or not at all: a failed
//! call leaves no trace in the data, in the log or in any watch. Effects are logged, so a plugin never runs where
//! records are replayed. The resources of a call are limited, and so is the memory for past faults.
//!
//! Leaves to [`tenure_plugin_abi::Module`]: WebAssembly and its limits. Leaves to the turn: leases, held replies, credit.
//!
//! ```text
//!   Order::Configure ───────▶ Attached (one for the tenant: faults, tally) ◀── Modules (compiles)
//!                                ▼
//!   name ──▶ Plugins (one for each worker) ──▶ PluginCommand ──▶ Turn::run_plugin ──▶ Instance::call(CallHost)
//!                                                                   ▲ image ──────────┘ native commands, reply
//! ```

mod attached;
mod call_host;
mod command;
mod evictor;
mod modules;
mod natives;
mod recorded_reply;
mod running;
mod tally;
#[cfg(test)]
mod tests;

use tenure_engine::CommandError;
use tenure_plugin_abi::Fault;

pub(crate) use attached::Attached;
pub(crate) use call_host::{CallHost, CallOptions, EFFECTS_BYTES_MAX};
pub(crate) use command::PluginCommand;
pub(crate) use evictor::Evictor;
pub(crate) use modules::Modules;
pub(crate) use natives::Natives;
pub(crate) use running::{FoundPlugin, Need, Plugins, Running};

use crate::access::Denial;

/// Error of a plugin's command, which has changed nothing. Errors with the code `PLUGIN` come from the server and not
/// from the plugin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PluginError {
    /// The plugin refused the call with this message.
    #[error("{message}")]
    Refused { message: String },
    /// The call ended with a fault of the plugin.
    #[error("PLUGIN plugin {name} {version} failed: {fault}; nothing was changed")]
    Failed {
        name: String,
        version: String,
        fault: Fault,
    },
    /// The plugin had too many faults.
    #[error("PLUGIN plugin {name} is quarantined on this node for another {seconds} s: {fault}")]
    Quarantined { name: String, seconds: u64, fault: String },
    /// The tenant may not run plugins.
    #[error("NOPERM Plugins are turned off for this tenant. Ask the operator of the platform")]
    Off,
    /// The plugin is attached, but not ready on this node.
    #[error("PLUGIN plugin {name} is not ready on this node")]
    NotReady { name: String },
    /// The plugin had this command when it was queued.
    #[error("PLUGIN plugin {name} no longer has this command")]
    Removed { name: String },
    /// The effects of the call were too large.
    #[error("ERR plugin {name}: a call can write at most {bytes_max} bytes; nothing was changed")]
    WritesTooMuch { name: String, bytes_max: usize },
    /// The undo log of the call became too large.
    #[error("ERR plugin {name}: a call can overwrite at most {bytes_max} bytes of small values; nothing was changed")]
    OverwritesTooMuch { name: String, bytes_max: usize },
    /// A native command returned more than the memory of a plugin can hold.
    #[error(
        "ERR plugin {name}: a native command can return at most {bytes_max} bytes to a plugin; nothing was changed"
    )]
    AnswersTooMuch { name: String, bytes_max: usize },
    /// The plugin has called a native command that the user of its client may not.
    #[error("NOPERM ACL failure in plugin: {}", .0.text())]
    Denied(Box<Denial>),
    /// The reply is too long for the client.
    #[error(transparent)]
    Reply(#[from] CommandError),
}

impl PluginError {
    /// Returns the fault of a plugin that exceeded a limit of the host. `None` for other errors.
    pub(crate) fn as_fault(&self) -> Option<Fault> {
        let (what, max) = match self {
            Self::WritesTooMuch { bytes_max, .. } => ("bytes to write", *bytes_max),
            Self::OverwritesTooMuch { bytes_max, .. } => ("bytes to overwrite", *bytes_max),
            Self::AnswersTooMuch { bytes_max, .. } => ("bytes of an answer", *bytes_max),
            Self::Refused { .. }
            | Self::Failed { .. }
            | Self::Quarantined { .. }
            | Self::Off
            | Self::NotReady { .. }
            | Self::Removed { .. }
            | Self::Denied(_)
            | Self::Reply(_) => return None,
        };
        Some(Fault::TooMuch { what, max })
    }
}
