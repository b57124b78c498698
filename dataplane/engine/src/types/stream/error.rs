//! Errors of stream commands. If Redis has the same error, the text is that of Redis.

use super::value::NAME_BYTES_MAX;

/// Error of a command on streams. Names in it are cut after 128 bytes, and invalid UTF-8 is replaced.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the texts describe the variants")]
pub enum StreamError {
    #[error("ERR Invalid stream ID specified as stream command argument")]
    InvalidId,
    #[error("ERR invalid start ID for the interval")]
    InvalidStart,
    #[error("ERR invalid end ID for the interval")]
    InvalidEnd,

    #[error("ERR The ID specified in XADD must be greater than 0-0")]
    ZeroId,
    #[error("ERR The ID specified in XADD is equal or smaller than the target stream top item")]
    IdNotIncreasing,
    #[error("ERR The stream has exhausted the last possible ID, unable to add more items")]
    IdsExhausted,
    #[error("ERR Elements are too large to be stored")]
    EntryTooLarge,

    #[error("ERR The {option} argument must be >= 0.")]
    Negative { option: &'static str },
    #[error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")]
    TwoThresholds,
    #[error("ERR syntax error, XTRIM must be called with a trimming strategy")]
    NoThreshold,
    #[error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")]
    LimitWithoutThreshold,
    #[error("ERR syntax error, LIMIT cannot be used without the special ~ option")]
    LimitOfExactTrim,

    #[error("ERR The ID specified in XSETID is smaller than {than}")]
    LastIdTooSmall { than: &'static str },
    #[error("ERR entries_added must be positive")]
    EntriesAddedNegative,
    #[error("ERR The entries_added specified in XSETID is smaller than the target stream length")]
    EntriesAddedTooSmall,

    #[error("ERR Unbalanced '{command}' list of streams: for each stream key an ID or '{symbol}' must be specified.")]
    Unbalanced { command: &'static str, symbol: char },
    #[error("ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.")]
    OptionNeedsGroup { option: &'static str },
    #[error("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")]
    IdNeedsGroup,
    #[error("ERR the command may read at most {streams_max} streams: divide them among several commands")]
    TooManyStreams { streams_max: usize },
    #[error("ERR Missing GROUP option for XREADGROUP")]
    GroupOptionMissing,
    #[error(
        "ERR The {symbol} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
         specifying a proper ID, or use the > ID to get new messages. The {symbol} ID would just return an empty result set."
    )]
    IdNotForGroups { symbol: char },

    #[error(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option \
         to create an empty stream automatically."
    )]
    NoStream,
    #[error("NOGROUP No such consumer group '{group}' for key name '{key}'")]
    NoGroup { key: String, group: String },
    #[error("NOGROUP No such key '{key}' or consumer group '{group}'{context}")]
    NoStreamOrGroup {
        key: String,
        group: String,
        context: &'static str,
    },
    #[error("BUSYGROUP Consumer Group name already exists")]
    GroupExists,
    #[error("ERR value for ENTRIESREAD must be positive or -1")]
    EntriesReadNegative,
    #[error("ERR the name of a group or consumer has {bytes} bytes, the limit is {NAME_BYTES_MAX}")]
    NameTooLong { bytes: usize },
    #[error("ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {command} HELP.")]
    SubcommandSyntax { command: &'static str, subcommand: String },

    #[error("ERR Invalid {argument} argument for {command}")]
    InvalidArgument {
        argument: &'static str,
        command: &'static str,
    },
    #[error("ERR Unrecognized XCLAIM option '{option}'")]
    UnknownClaimOption { option: String },
    #[error("ERR COUNT must be > 0")]
    CountOutOfRange,
}
