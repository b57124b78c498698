//! DUMP payloads: one value, or libraries of functions, in the format of Redis' snapshot files.
//! Reads payloads of every version of Redis and Valkey up to 8.12 and 9.2. Any bytes are read without a panic; the time and memory that this
//! takes are bounded by the length of the payload, the limit for compressed strings, and [`STRINGS_MAX`]. Writes the oldest format that
//! holds the value: Redis 4 reads all but streams and fields that expire.
//! Leaves to the commands: the key and its expiry, which are not in a payload.
//!
//! ```text
//!   payload = format (1 byte), value, version (2 bytes), CRC-64 of all before (8 bytes)     the last two little endian
//!   string  = length (6, 14, 32 or 64 bits) and bytes, or an integer (8, 16 or 32 bits), or compressed by LZF
//! ```
//!
//! The values themselves are described by the types, in [`crate::types::FileFormat::FORMATS`].

mod input;
mod intset;
mod layout;
mod libraries;
pub(crate) mod listpack;
mod lzf;
mod metadata;
mod output;
mod packed;
mod reader;
mod template;
mod version;
mod ziplist;
mod zipmap;

use crc::{CRC_64_REDIS, Crc, Table};

pub(crate) use input::{Input, Prefix};
pub(crate) use layout::{FieldExpiries, Layout, Packing, Scores, StreamVersion};
pub(crate) use lzf::unpack;
pub(crate) use metadata::{skip_key_metadata, skip_module_data};
pub(crate) use output::{Output, put_fact, put_length, put_number, put_plain_string, put_string};
use reader::Reader;
pub(crate) use template::{Template, Templated};
pub(crate) use version::version_of;
pub use version::{Dialect, Target};

use crate::types::{self, Head};
use crate::{Entry, ValueRef};

/// Checksum of payloads, and of whole files.
pub(crate) static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// Maximum number of strings in a payload: as many as a request may have arguments. However short they are, each takes some hundred bytes
/// while the payload is read, and about a microsecond.
const STRINGS_MAX: usize = 2 << 20;

/// Error of RESTORE for its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DumpError {
    /// The payload is cut or damaged, or its writer is newer than those we know.
    #[error("ERR DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// The checksum is right, but the value is malformed.
    #[error("ERR Bad data format")]
    BadFormat,
    /// FUNCTION RESTORE of something other than libraries.
    #[error("ERR given type is not a function")]
    NotALibrary,
    /// The value is of a type that Redis or Valkey has and we don't have.
    #[error("ERR DUMP payload holds {kind}, which cannot be restored here")]
    UnsupportedType {
        /// Description of the type.
        kind: &'static str,
    },
    /// Compressed strings, which may be up to 88 times as long as what was sent, are too long.
    #[error("ERR DUMP payload holds more than {bytes_max} bytes")]
    TooLarge {
        /// Limit of the bytes in compressed strings.
        bytes_max: usize,
    },
    /// The value has too many elements.
    #[error("ERR DUMP payload holds more than {strings_max} strings")]
    TooManyStrings {
        /// The limit.
        strings_max: usize,
    },
}

/// Writes the payload of a value.
pub(crate) fn encode(value: ValueRef<'_>) -> Vec<u8> {
    let format = value.format(Dialect::default());
    let mut payload = vec![format];
    value.write(Target::default(), &mut payload);
    sealed(payload, version_of(format))
}

/// Appends version and checksum.
fn sealed(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend_from_slice(&version.to_le_bytes());
    let checksum = CRC.checksum(&payload);
    payload.extend_from_slice(&checksum.to_le_bytes());
    payload
}

/// Reads a payload into an entry. Its compressed strings may have this many bytes together. `None` is for payloads in the log,
/// which have no limits: the primary has accepted them. `seed` is that of the keyspace.
pub(crate) fn decode(
    payload: &[u8],
    head: Head<'_>,
    seed: u64,
    unpacked_bytes_max: Option<usize>,
) -> Result<Entry, DumpError> {
    let (value, dialect) = verified(payload)?;
    let mut reader = Reader::new(value, unpacked_bytes_max);
    let mut format = reader.byte()?;
    while skip_key_metadata(format, dialect, &mut reader)? {
        format = reader.byte()?;
    }
    if let Some(kind) = dialect.unsupported(format) {
        return Err(DumpError::UnsupportedType { kind });
    }
    let entry = types::read(format, head, seed, &mut reader)?;
    entry.filter(|_| reader.is_at_end()).ok_or(DumpError::BadFormat)
}

/// Returns the bytes before version and checksum, and the dialect, if both are right.
fn verified(payload: &[u8]) -> Result<(&[u8], Dialect), DumpError> {
    let (checked, checksum) = payload.split_last_chunk().ok_or(DumpError::VersionOrChecksum)?;
    let (value, version) = checked.split_last_chunk().ok_or(DumpError::VersionOrChecksum)?;
    let dialect = Dialect::of(u16::from_le_bytes(*version));
    let dialect = dialect.filter(|_| CRC.checksum(checked) == u64::from_le_bytes(*checksum));
    Ok((value, dialect.ok_or(DumpError::VersionOrChecksum)?))
}
