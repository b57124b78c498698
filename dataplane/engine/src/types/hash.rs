//! Hashes: fields with values. Each field may have an expiry.

mod change;
mod commands;
mod encode;
mod value;

pub use change::HashChange;
pub(crate) use commands::COMMANDS;
pub use value::{Hash, HashField};
