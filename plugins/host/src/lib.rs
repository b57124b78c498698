//! Runtime of plugins: implements the traits of `plugins/abi` with wasmtime.
//! Any bytes are accepted as a module or refused with an explanation. Any call ends with a reply, a refusal or a fault.
//! Memory, stack, time, host calls and output of a guest are limited.
//! The data plane provides the data, undoes the writes of failed calls and quarantines plugins. The control plane
//! checks each module in a separate process before its tenant compiles it. Machine code is never loaded: each process
//! compiles for itself.
//!
//! ```text
//!   bytes ──▶ inspect ──▶ compile ──▶ Compiled ──▶ Running::call ──▶ guest ──▶ imports ──▶ Host
//!                                                       ▲
//!                              Ticker: once a millisecond, running calls check their clocks
//! ```

mod clock;
mod compiled;
mod guest;
mod guest_memory;
mod imports;
mod inspect;
mod memory_limit;
mod plugin_host;
mod refusal;
mod rewrite;
mod running;
mod ticker;

pub use guest::{CALL_BYTES_MAX, HOST_CALLS_MAX, LOG_LINE_BYTES_MAX, LOG_LINES_MAX};
pub use inspect::{FUNCTION_BYTES_MAX, FUNCTIONS_MAX, LOCALS_MAX, TABLE_ELEMENTS_MAX, inspect};
pub use plugin_host::{HostError, Options, PluginHost};
pub use refusal::MESSAGE_BYTES_MAX;
pub use rewrite::{with_joined_data, with_manifest};
pub use running::START_MILLIS_MAX;
