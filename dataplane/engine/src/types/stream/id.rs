//! IDs of stream entries, and their syntax in commands.

use std::fmt;
use std::ops::RangeInclusive;

use super::StreamError;
use crate::effect::{Decoder, Encoded};
use crate::{EffectError, Reply};

/// Maximum length of an ID in a command, in bytes.
const TEXT_BYTES_MAX: usize = 127;

/// ID of an entry in a stream, written as `MILLIS-SEQUENCE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct StreamEntryId {
    /// Usually the time at which the entry was added, in milliseconds since 1970.
    pub millis: u64,
    /// Number among the entries with the same milliseconds.
    pub sequence: u64,
}

pub(super) type Id = StreamEntryId;

impl Id {
    pub(super) const MIN: Self = Self::new(0, 0);
    pub(super) const MAX: Self = Self::new(u64::MAX, u64::MAX);
    pub(super) const ALL: RangeInclusive<Self> = Self::MIN..=Self::MAX;

    pub(super) const fn new(millis: u64, sequence: u64) -> Self {
        Self { millis, sequence }
    }

    pub(super) fn next(self) -> Option<Self> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => Some(Self::new(self.millis.checked_add(1)?, 0)),
        }
    }

    pub(super) fn previous(self) -> Option<Self> {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => Some(Self::new(self.millis.checked_sub(1)?, u64::MAX)),
        }
    }

    /// Parses an ID. A missing sequence number is 0.
    pub(super) fn parse(text: &[u8]) -> Result<Self, StreamError> {
        Self::parse_or(text, 0)
    }

    /// Parses an ID, or `-` or `+` for the smallest and the largest one.
    pub(super) fn parse_bound(text: &[u8], missing_sequence: u64) -> Result<Self, StreamError> {
        match text {
            b"-" => Ok(Self::MIN),
            b"+" => Ok(Self::MAX),
            _ => Self::parse_or(text, missing_sequence),
        }
    }

    /// Parses the first ID of a range. After `(` the range begins behind it.
    pub(super) fn parse_start(text: &[u8]) -> Result<Self, StreamError> {
        match text {
            [b'(', id @ ..] => Self::parse(id)?.next().ok_or(StreamError::InvalidStart),
            _ => Self::parse_bound(text, 0),
        }
    }

    /// Parses a range. An end without a sequence number includes all of its millisecond.
    pub(super) fn parse_range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Self>, StreamError> {
        let start = Self::parse_start(start)?;
        let end = match end {
            [b'(', id @ ..] => Self::parse_or(id, u64::MAX)?.previous().ok_or(StreamError::InvalidEnd),
            _ => Self::parse_bound(end, u64::MAX),
        };
        Ok(start..=end?)
    }

    fn parse_or(text: &[u8], missing_sequence: u64) -> Result<Self, StreamError> {
        let number = |digits: &str| digits.trim_ascii_start().parse().ok();
        let text = str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES_MAX);
        let id = text.and_then(|text| match text.split_once('-') {
            Some((millis, sequence)) => Some(Self::new(number(millis)?, number(sequence)?)),
            None => Some(Self::new(number(text)?, missing_sequence)),
        });
        id.ok_or(StreamError::InvalidId)
    }

    /// Returns the 16 bytes by which files store the ID, big endian.
    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.millis) << 64 | u128::from(self.sequence)).to_be_bytes()
    }

    pub(super) fn from_bytes(bytes: [u8; 16]) -> Self {
        let [a, b, c, d, e, f, g, h, sequence @ ..] = bytes;
        let millis = [a, b, c, d, e, f, g, h];
        Self::new(u64::from_be_bytes(millis), u64::from_be_bytes(sequence))
    }

    pub(super) fn reply(self, reply: &mut dyn Reply) {
        reply.bulk(self.to_string().as_bytes());
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.millis, self.sequence)
    }
}

impl Encoded<'_> for Id {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.millis, self.sequence).encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        Ok(Self::new(u64::decode(input)?, u64::decode(input)?))
    }
}
