//! Messages between a parser and the process that has the store. Both are the same program, so the format is not stable.
//! The sides take turns, so neither writes while the other one does.
//!
//! ```text
//!   frame = length of the message (u32), length of the body (u32), message in JSON, body
//! ```

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_types::WallTime;

use super::ParserError;

/// Length of the start of a frame.
pub(super) const LENGTHS_BYTES: usize = 8;

/// Maximum length of an [`Answer`], without its body. A [`Reason`] fits even if all of its characters take four bytes.
pub(super) const ANSWER_BYTES_MAX: usize = 4096;

/// Maximum length of a [`Reason`].
const REASON_CHARS_MAX: usize = 1000;

/// Message to a parser.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Load the snapshot whose manifest is the body. The parser asks for its file with [`Answer::More`].
    Load,
    /// The body is the next piece of the file.
    Piece,
    /// The file ends. If it is not intact, the parser must discard what it has read.
    End { is_intact: bool },
    /// The stream has no further snapshot, after this many damaged ones. Gets no answer.
    NoSnapshot { stream: u64, damaged: usize },
    /// The object store failed. Gets no answer.
    StoreFailed(String),
    /// Load a file of a user, which is asked for like that of a snapshot.
    Import(Import),
    /// Apply the records of the body, and stop after the first one that ends later than `time`. The body of the answer has a byte for each applied
    /// record, which is 1 if it ends a turn.
    Replay { time: Duration, memory_bytes_max: u64 },
    /// See [`Parser::end_replay`](super::Parser::end_replay).
    EndReplay,
    /// See [`Parser::join`](super::Parser::join).
    Join([Vec<RangeInclusive<u16>>; 2]),
    /// See [`Parser::write`](super::Parser::write).
    Write(Vec<(String, String)>),
}

/// Import of the keys in these slots that have not expired, and of the libraries of functions, which every shard needs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Import {
    pub(crate) slots: Vec<RangeInclusive<u16>>,
    pub(crate) now: WallTime,
    /// Maximum size of the decompressed file.
    pub(crate) unpacked_bytes_max: u64,
    /// Memory that reading may take.
    pub(crate) memory_bytes_max: u64,
    /// Memory limit of the shard's keys.
    pub(crate) shard_bytes_max: Option<u64>,
}

/// Message from a parser, which may have been taken over.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The parser needs the next piece of the file.
    More,
    /// The request was carried out.
    Done,
    /// The data needs more memory than it may have.
    TooLarge,
    /// The data cannot be read.
    Unreadable(Reason),
    /// The imported keys don't fit into their shard.
    ShardFull,
    /// The request was carried out, with this result.
    Summary(Summary),
    /// The body is the next piece of the file that is being written. Another answer follows.
    Piece,
    /// The file is complete.
    Written(Written),
}

/// State of the data in a parser.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) memory_bytes: u64,
    pub(crate) is_sealed: bool,
    /// Whether the records ended within a turn, of which nothing is in the data.
    pub(crate) is_within_turn: bool,
}

/// Description of the data in a written file, as in its manifest.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Written {
    pub(crate) keys: u64,
    pub(crate) digest: u64,
    pub(crate) memory_bytes: u64,
}

impl Answer {
    /// Fails unless the request was carried out.
    pub(crate) fn done(&self) -> Result<(), ParserError> {
        matches!(self, Self::Done).then_some(()).ok_or(ParserError::Invalid)
    }

    pub(super) fn summary(&self) -> Result<Summary, ParserError> {
        let Self::Summary(summary) = self else {
            return Err(ParserError::Invalid);
        };
        Ok(*summary)
    }
}

/// Text of a parser: one line of bounded length, whatever was sent.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(from = "String")]
#[error("{0}")]
pub(crate) struct Reason(String);

impl From<String> for Reason {
    fn from(text: String) -> Self {
        let printable = text.chars().filter(|char| !char.is_control());
        Self(printable.take(REASON_CHARS_MAX).collect())
    }
}

/// Returns a frame without its body.
pub(super) fn head(message: &impl Serialize, body: &[u8]) -> std::io::Result<Vec<u8>> {
    let message = serde_json::to_vec(message)?;
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(std::io::Error::other);
    Ok([
        &length(&message)?.to_le_bytes()[..],
        &length(body)?.to_le_bytes(),
        &message,
    ]
    .concat())
}

/// Returns the lengths of the message and of the body.
pub(super) fn lengths([a, b, c, d, body @ ..]: [u8; LENGTHS_BYTES]) -> (usize, usize) {
    (
        u32::from_le_bytes([a, b, c, d]) as usize,
        u32::from_le_bytes(body) as usize,
    )
}
