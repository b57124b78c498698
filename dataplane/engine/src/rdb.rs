//! RDB files: all keys of a shard, from all of its databases, and its metadata, in the format of Redis and Valkey.
//! Guarantees that written files are read back as the same data, here and by every server that has their types. Files of every server
//! since Redis 4 can be read, even if they come from an attacker: damage is an error that names its position, no memory is allocated for a length before the
//! bytes arrive, the caller limits the memory, and unsupported data is an error, never left out.
//! Leaves to the caller: the source of the bytes, and which of the keys to read.
//!
//! ```text
//!   file  = "REDIS" or "VALKEY", version, sections, 0xff, CRC-64 of all before (8 bytes, since version 5; 0: none)
//!   section = kind (1 byte), then depending on it: a fact, a hint, an expiry of the next key, …, or a key and its value
//! ```
//!
//! `dump` describes the format of values. Redis calls facts auxiliary fields.

mod error;
mod export;
mod read;
mod sink;
mod source;
#[cfg(test)]
mod tests;
mod write;

pub use crate::dump::{Dialect, Target};
pub use error::RdbError;
pub(crate) use export::Export;
pub use export::{Content, ExportError};
pub use read::{Limits, Read, Subset, read, read_within};
pub use write::{Written, write, write_for};

/// Kinds of sections other than keys.
pub(crate) mod section {
    /// Only in files of Redis.
    pub(super) const TEMPLATE: u8 = 242;
    /// Only in files of Valkey.
    pub(super) const SLOT_IMPORT: u8 = 243;
    pub(super) const SLOT_INFO: u8 = 244;
    pub(crate) const LIBRARY: u8 = 245;
    pub(super) const LIBRARY_OF_CANDIDATE: u8 = 246;
    pub(super) const MODULE_FACTS: u8 = 247;
    pub(super) const IDLE_TIME: u8 = 248;
    pub(super) const FREQUENCY: u8 = 249;
    pub(crate) const FACT: u8 = 250;
    pub(super) const SIZES: u8 = 251;
    pub(super) const EXPIRY_MILLIS: u8 = 252;
    pub(super) const EXPIRY_SECONDS: u8 = 253;
    pub(super) const DATABASE: u8 = 254;
    pub(super) const END: u8 = 255;
}
