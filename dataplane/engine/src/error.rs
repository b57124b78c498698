//! Errors of commands, as clients read them.
//! If Redis has the same error, the text is that of Redis. The first word is the error code.

use std::borrow::Cow;

use crate::{DumpError, LibraryError, StreamError};

/// Error of a command. The command has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Error that only one command has, with the text that stands beside that command.
    #[error("ERR {0}")]
    Invalid(Cow<'static, str>),
    /// The timeout of a command that waits is no number.
    #[error("ERR timeout is not a float or out of range")]
    TimeoutNotAFloat,
    /// The timeout of a command that waits is no number of milliseconds.
    #[error("ERR timeout is not an integer or out of range")]
    TimeoutNotAnInteger,
    /// The timeout is negative.
    #[error("ERR timeout is negative")]
    TimeoutNegative,
    /// The timeout is longer than Redis allows.
    #[error("ERR timeout is out of range")]
    TimeoutOutOfRange,
    /// The key holds a value of another type.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// Unknown option, or options that exclude each other.
    #[error("ERR syntax error")]
    Syntax,
    /// Argument that is not a 64-bit integer.
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    /// Argument that is not a number.
    #[error("ERR value is not a valid float")]
    NotAFloat,
    /// Sum that is not a 64-bit integer.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// Decrement that has no negative in 64 bits.
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    /// Sum that is not a finite number.
    #[error("ERR increment would produce NaN or Infinity")]
    NotFinite,
    /// Argument that must not be negative.
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    /// Expiry that is zero, negative, or out of range.
    #[error("ERR invalid expire time in '{command}' command")]
    InvalidExpireTime {
        /// Name of the command in lower case.
        command: &'static str,
    },
    /// String that would exceed the maximum length.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    StringTooLong,
    /// Offset that the command doesn't accept.
    #[error("ERR offset is out of range")]
    OffsetOutOfRange,
    /// The key doesn't exist, and the command needs it.
    #[error("ERR no such key")]
    NoSuchKey,
    /// Argument that is not a cursor.
    #[error("ERR invalid cursor")]
    InvalidCursor,
    /// The number of arguments is wrong.
    #[error("ERR wrong number of arguments for '{command}' command")]
    WrongArity {
        /// Name of the command in lower case; a subcommand as `config|get`.
        command: String,
    },
    /// The cluster's memory is full, and its policy found nothing to evict.
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    /// A read has to delete an expired key, but the log grants no credit for the deletion.
    #[error("TRYAGAIN the log grants no credit to delete an expired key")]
    NoCreditToExpire,
    /// The log has no space for the effects of the command.
    #[error("TRYAGAIN The log has no space for a write of this size now, nothing was executed")]
    NoLogSpace,
    /// Result that would be written to the log, and is larger than a request may be.
    #[error("ERR the result is too large to store: it may take {bytes_max} bytes, like a request")]
    ResultTooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// String without the header or the length of a HyperLogLog.
    #[error("WRONGTYPE Key is not a valid HyperLogLog string value.")]
    NotHyperLogLog,
    /// Sparse HyperLogLog with too many or too few registers.
    #[error("INVALIDOBJ Corrupted HLL object detected")]
    DamagedHyperLogLog,
    /// Pattern longer than the limit.
    #[error("ERR the pattern has {bytes} bytes, the limit is {bytes_max}")]
    PatternTooLong {
        /// Length of the pattern.
        bytes: usize,
        /// Maximum length.
        bytes_max: usize,
    },
    /// Pattern that takes too long to match.
    #[error("ERR the pattern takes too long to match; use fewer stars, shorter classes, or a smaller COUNT")]
    PatternTooSlow,
    /// Changes of so much data that keeping its former state, to undo them, would take too much memory.
    #[error(
        "ERR the transaction or script changes too much: to undo it, more than {bytes_max} bytes would have to be kept"
    )]
    UndoTooLarge {
        /// Maximum memory of the former state, in bytes.
        bytes_max: usize,
    },
    /// LCS of a key whose value is not a string.
    #[error("ERR The specified keys must contain string values")]
    LcsNeedsStrings,
    /// LCS with both LEN and IDX.
    #[error("ERR If you want both the length and indexes, please just use IDX.")]
    LcsLengthAndIndexes,
    /// LCS of strings that are too long to compare.
    #[error("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")]
    LcsTooLong,
    /// Options of EXPIRE and similar commands that exclude each other.
    #[error("ERR NX and XX, GT or LT options at the same time are not compatible")]
    ExpireNxWithOthers,
    /// Options of EXPIRE and similar commands that exclude each other.
    #[error("ERR GT and LT options at the same time are not compatible")]
    ExpireGtWithLt,
    /// Unknown option, where Redis names it in the error.
    #[error("ERR Unsupported option {option}")]
    UnsupportedOption {
        /// Option as sent. Invalid UTF-8 is replaced.
        option: String,
    },
    /// COPY or MOVE of a key to itself.
    #[error("ERR source and destination objects are the same")]
    SameKey,
    /// Number of a database that doesn't exist.
    #[error("ERR DB index is out of range")]
    NoSuchDatabase,
    /// SWAPDB of something that is not the number of a database.
    #[error("ERR invalid {place} DB index")]
    InvalidDatabase {
        /// `first` or `second`.
        place: &'static str,
    },
    /// The field of the hash is not an integer.
    #[error("ERR hash value is not an integer")]
    HashValueNotAnInteger,
    /// The field of the hash is not a number.
    #[error("ERR hash value is not a float")]
    HashValueNotAFloat,
    /// Increment that is not finite.
    #[error("ERR value is NaN or Infinity")]
    IncrementNotFinite,
    /// Count that is out of range.
    #[error("ERR value is out of range")]
    OutOfRange,
    /// Reply larger than the capacity that unread replies to all clients leave.
    #[error(
        "ERR the reply is larger than the {bytes_max} bytes that can be buffered for this connection now; nothing was changed: request less at once"
    )]
    ReplyTooLong {
        /// Longest reply that the connection may have now, in bytes.
        bytes_max: usize,
    },
    /// Number outside a range. The text, with its grammar, is that of Redis.
    #[error("ERR value is out of range, value must between {min} and {max}")]
    OutsideRange {
        /// Minimum.
        min: i64,
        /// Maximum.
        max: i64,
    },
    /// Unknown subcommand.
    #[error("ERR unknown subcommand '{subcommand}'. Try {command} HELP.")]
    UnknownSubcommand {
        /// Name of the command in upper case.
        command: &'static str,
        /// Subcommand as sent, cut after 128 bytes. Invalid UTF-8 is replaced.
        subcommand: String,
    },
    /// Sum of scores that is infinity minus infinity.
    #[error("ERR resulting score is not a number (NaN)")]
    ScoreNotANumber,
    /// Options of ZADD that exclude each other.
    #[error("ERR XX and NX options at the same time are not compatible")]
    AddXxWithNx,
    /// Options of ZADD that exclude each other.
    #[error("ERR GT, LT, and/or NX options at the same time are not compatible")]
    AddGtLtNx,
    /// ZADD INCR of several members.
    #[error("ERR INCR option supports a single increment-element pair")]
    AddIncrementOfMany,
    /// End of a range of scores that is not a number.
    #[error("ERR min or max is not a float")]
    BoundNotAFloat,
    /// End of a range of members that doesn't begin with `(`, `[`, `-` or `+`.
    #[error("ERR min or max not valid string range item")]
    BoundNotAMember,
    /// LIMIT for a range of ranks.
    #[error("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")]
    LimitOfRanks,
    /// WITHSCORES for a range of members.
    #[error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")]
    ScoresOfMembers,
    /// Weight that is not a number.
    #[error("ERR weight value is not a float")]
    WeightNotAFloat,
    /// Number of keys that is larger than the number of arguments.
    #[error("ERR Number of keys can't be greater than number of args")]
    MoreKeysThanArguments,
    /// Number of input keys that is not positive.
    #[error("ERR at least 1 input key is needed for '{command}' command")]
    InputKeyMissing {
        /// Name of the command in lower case.
        command: &'static str,
    },
    /// Limit that is negative or not a number.
    #[error("ERR LIMIT can't be negative")]
    LimitNegative,
    /// Number of keys that is not positive.
    #[error("ERR numkeys should be greater than 0")]
    KeyCountNotPositive,
    /// Count that is not positive.
    #[error("ERR count should be greater than 0")]
    CountNotPositive,
    /// Command that would delay all other clients of the node.
    #[error(
        "ERR the values are too large for one command, which may read {steps_max} elements and {keys_max} keys at most"
    )]
    TooMuchWork {
        /// Maximum number of elements. An element counts as often as it is read, and a long one once for each 256 bytes.
        steps_max: usize,
        /// Maximum number of keys. A key counts as often as it is named.
        keys_max: usize,
    },
    /// RESTORE of an existing key without REPLACE.
    #[error("BUSYKEY Target key name already exists.")]
    BusyKey,
    /// RESTORE with a negative time to live.
    #[error("ERR Invalid TTL value, must be >= 0")]
    NegativeTimeToLive,
    /// RESTORE with a negative idle time.
    #[error("ERR Invalid IDLETIME value, must be >= 0")]
    NegativeIdleTime,
    /// RESTORE with a frequency that does not fit into a byte.
    #[error("ERR Invalid FREQ value, must be >= 0 and <= 255")]
    FrequencyOutOfRange,
    /// Access frequency of a key under an eviction policy that doesn't track it.
    #[error(
        "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
         between policies at runtime LRU and LFU data will take some time to adjust."
    )]
    FrequencyNotTracked,
    /// Idle time of a key under an eviction policy that doesn't track it.
    #[error(
        "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between \
         policies at runtime LRU and LFU data will take some time to adjust."
    )]
    IdleTimeNotTracked,
    /// RESTORE of an invalid payload.
    #[error(transparent)]
    Dump(#[from] DumpError),
    /// Error of a command on streams. Boxed, because every command returns this enum.
    #[error(transparent)]
    Stream(Box<StreamError>),
    /// Library of functions that can't be stored.
    #[error("ERR {0}")]
    Library(#[from] LibraryError),
    /// Number of fields that is missing, or differs from the number of arguments.
    #[error("ERR numfields should be greater than 0 and match the provided number of fields")]
    FieldCountMismatch,
    /// Field that is to expire, with a name longer than the limit.
    #[error("ERR a field that expires may have a name of at most {bytes_max} bytes")]
    FieldTooLongToExpire {
        /// The limit.
        bytes_max: usize,
    },
    /// LSET of an element that doesn't exist.
    #[error("ERR index out of range")]
    IndexOutOfRange,
    /// LPOS with RANK 0.
    #[error(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start \
         from the end of the list"
    )]
    RankZero,
    /// Option of LPOS that is negative or not a number.
    #[error("ERR {option} can't be negative")]
    OptionNegative {
        /// Name of the option in upper case.
        option: &'static str,
    },
}

impl CommandError {
    /// Creates an error with the code `ERR` and this text.
    pub fn invalid(text: impl Into<Cow<'static, str>>) -> Self {
        Self::Invalid(text.into())
    }
}

impl From<StreamError> for CommandError {
    fn from(error: StreamError) -> Self {
        Self::Stream(Box::new(error))
    }
}
