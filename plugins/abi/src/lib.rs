//! Interface between plugins and the nodes that run them: the manifest of a module, and the calls between guest and
//! host.
//! This package is pure. [`Manifest::parse`] checks all rules, so its callers don't have to. `plugins/host` runs
//! WebAssembly; the data plane provides the data, serves clients and decides who may run a plugin.
//!
//! ```text
//!   wasm ──▶ Compiler::compile ──▶ Module ──▶ instantiate ──▶ Instance::call(command, Host) ──▶ Host, outcome
//!                                    │ Manifest                               │   ▲
//!                                    ▼                                        ▼   │ arguments, data, time
//!                          commands in the cluster's table                 reply, effects
//! ```

pub mod interface;
mod judgement;
mod manifest;
mod shape;

pub use interface::{Called, Compiler, Failure, Fault, Fetched, Host, Instance, LogLevel, Module, Piece, Unfit};
pub use judgement::{JUDGED_KEYS_MAX, ROUND_BYTES, read_answers, write_round};
pub use manifest::{
    CALL_MILLIS_MAX, COMMAND_NAME_BYTES_MAX, COMMANDS_MAX, CommandManifest, EVICT_MILLIS_MAX, EVICT_START_MILLIS_MAX,
    Flag, KeyAccess, KeyManifest, Kind, Limits, MANIFEST_BYTES_MAX, MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MAX, Manifest,
    ManifestError, NAME_BYTES_MAX, TEXT_BYTES_MAX,
};
pub use shape::{ReplyShape, ShapeError};

/// Interface of command plugins: name of the module that guests import, and of the function that they export for all
/// commands. A guest can export one function under the name of each command instead.
pub const COMMAND_INTERFACE: &str = "tenure_command_1_0";

/// Name of the module with the functions of version 1.1, which are those of 1.0 and more.
pub const COMMAND_INTERFACE_1_1: &str = "tenure_command_1_1";

/// Interface of eviction policies: name of the function that guests export besides `init`.
pub const EVICT_INTERFACE: &str = "tenure_evict_1_0";

/// Name of a module's custom section that holds the manifest as JSON.
pub const MANIFEST_SECTION: &str = "tenure_manifest";

/// Maximum size of a module in bytes.
pub const MODULE_BYTES_MAX: usize = 4 << 20;
