//! Table of the commands that work on data. The commands of a value type are in the folder of that type. Here are the others, and code that
//! several types share.

mod expiry;
mod help;
mod keys;
mod multi_pop;
mod picks;
mod ranks;
mod scan;
mod shape;
pub(crate) mod store;
mod timeout;
mod work;

pub(crate) use expiry::{Asked, Condition, ExpiryOption, Measure};
pub(crate) use help::{reply_help, shown, unknown_subcommand};
pub use keys::scan_slots;
pub(crate) use multi_pop::MultiPop;
pub(crate) use picks::{FRAME_BYTES, REPEATED_BYTES_MAX, parse_count, parse_options};
pub(crate) use ranks::Ranks;
pub(crate) use scan::{ScanOptions, nothing_to_scan, parse_cursor, reply_cursor};
pub(crate) use shape::Shape;
pub(crate) use timeout::parse_timeout;
pub use timeout::parse_timeout_millis;
pub(crate) use work::{Steps, check_keys, check_steps, select};

use crate::command::Command;
use crate::types;

/// Returns all commands. Subcommands are in their container.
pub fn all() -> impl Iterator<Item = &'static Command> {
    let types = types::COMMANDS.iter().copied();
    types.chain([keys::COMMANDS]).flatten()
}
