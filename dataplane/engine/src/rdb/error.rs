//! Errors of reading RDB files.

use std::io::Error;

use crate::LibraryError;

/// Error of reading an RDB file. Positions are in bytes from its start.
#[derive(Debug, thiserror::Error)]
pub enum RdbError {
    /// The source of the bytes failed.
    #[error("cannot read the RDB file from byte {at} on")]
    Io {
        /// Position up to which the file was read.
        at: u64,
        /// Error of the source.
        source: Error,
    },
    /// The file ends too early.
    #[error("the RDB file is cut off after {at} bytes")]
    Cut {
        /// Length of the file.
        at: u64,
    },
    /// The file is something else.
    #[error("this is not an RDB file: it begins with \"{start}\"")]
    NoRdbFile {
        /// First bytes of the file.
        start: String,
    },
    /// The version is not supported, probably because the writer is newer.
    #[error("the RDB file has version {version}; versions 1 to 17 of Redis and 80 to 81 of Valkey can be read")]
    UnknownVersion {
        /// Version as written in the file.
        version: String,
    },
    /// The content is malformed.
    #[error("the RDB file is damaged before byte {at}: {what}")]
    Damaged {
        /// Position up to which the file was read.
        at: u64,
        /// Description of the damage.
        what: &'static str,
    },
    /// A value is malformed.
    #[error("the key \"{key}\" of the RDB file is damaged before byte {at}: {what}")]
    DamagedValue {
        /// Key, or its first bytes.
        key: String,
        /// Position up to which the file was read.
        at: u64,
        /// Description of the damage.
        what: &'static str,
    },
    /// The content is well-formed, but its checksum is wrong.
    #[error("the RDB file is damaged: the stored checksum is {written:016x}, the computed one {computed:016x}")]
    Checksum {
        /// Checksum in the file.
        written: u64,
        /// Checksum of the file's bytes.
        computed: u64,
    },
    /// The data takes more memory than the caller allows.
    #[error("the data before byte {at} of the RDB file takes more than {memory_bytes_max} bytes of memory")]
    TooLarge {
        /// Position up to which the file was read.
        at: u64,
        /// The limit.
        memory_bytes_max: usize,
    },
    /// The file and its compressed strings have more bytes than the caller allows.
    #[error("the RDB file unpacks to more than {bytes_max} bytes: decompress it first")]
    TooLong {
        /// The limit.
        bytes_max: u64,
    },
    /// A key is longer than data nodes can write to the log.
    #[error("the key \"{key}\" at byte {at} of the RDB file has {bytes} bytes; the limit is {bytes_max}")]
    KeyTooLong {
        /// First bytes of the key.
        key: String,
        /// Position of the key.
        at: u64,
        /// Length of the key.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A key has a type that is not supported.
    #[error("the key \"{key}\" at byte {at} of the RDB file holds {kind}, which is not supported")]
    UnsupportedType {
        /// Key, or its first bytes.
        key: String,
        /// Position of the key.
        at: u64,
        /// Description of the type.
        kind: &'static str,
    },
    /// A key has a type that is defined by a module.
    #[error(
        "the key \"{key}\" at byte {at} of the RDB file holds a value of the module \"{module}\", which is not supported"
    )]
    ModuleValue {
        /// Key, or its first bytes.
        key: String,
        /// Position of the key.
        at: u64,
        /// Name that the module gives the type.
        module: String,
    },
    /// A key is in a database that clusters don't have.
    #[error(
        "the key \"{key}\" at byte {at} of the RDB file is in database {database}; a cluster has databases 0 to 15"
    )]
    NoSuchDatabase {
        /// Key, or its first bytes.
        key: String,
        /// Position of the key.
        at: u64,
        /// Number of the database.
        database: u64,
    },
    /// A library of functions cannot be loaded.
    #[error("the library of functions before byte {at} of the RDB file cannot be loaded")]
    Library {
        /// Position up to which the file was read.
        at: u64,
        /// Reason.
        source: LibraryError,
    },
    /// A key is in the file twice, or was in the image before.
    #[error("the key \"{key}\" at byte {at} of the RDB file exists already")]
    KeyExists {
        /// Key, or its first bytes.
        key: String,
        /// Position of the key.
        at: u64,
    },
}
