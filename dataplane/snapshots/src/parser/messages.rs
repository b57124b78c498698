//! Messages between a parser and the process that has the store. Both are the same program, so the format is not stable.
//! Each request gets one answer, so neither side writes while the other one does.
//!
//! ```text
//!   frame = length of the message (u32), length of the body (u32), message in JSON, body
//! ```

use serde::{Deserialize, Serialize};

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
}

impl Answer {
    /// Fails unless the request was carried out.
    pub(crate) fn done(&self) -> Result<(), ParserError> {
        matches!(self, Self::Done).then_some(()).ok_or(ParserError::Invalid)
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
