//! Stream ids, which contain the id of the log group.
//! Guarantees that a stream's log group is known from its id alone, so no write needs a lookup.
//! The control plane chooses the group and never reuses a number within it.

use std::fmt;
use std::str::FromStr;

use crate::GroupId;

/// Id of a stream: the ordered records of one shard. A stream never moves to another group, and its id is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct StreamId {
    group: GroupId,
    number: u32,
}

impl StreamId {
    /// Stream in which the control plane notes its generation, and the users for nodes that it can't reach.
    pub const BULLETIN: Self = Self::new(GroupId::new(0), 4_000_000_001);

    /// Creates the id of stream `number` in `group`.
    pub const fn new(group: GroupId, number: u32) -> Self {
        Self { group, number }
    }

    /// Returns the stream of a group that data nodes write and read to check the log. It belongs to no shard. Its number is far from those
    /// of shards and of timelines.
    pub const fn probe(group: GroupId) -> Self {
        Self::new(group, 4_000_000_000)
    }

    /// Whether this is a [probe](Self::probe) or the [bulletin](Self::BULLETIN), which have no data of a tenant.
    pub fn is_internal(self) -> bool {
        self == Self::probe(self.group) || self == Self::BULLETIN
    }

    /// Returns the log group that stores the stream.
    pub const fn group(self) -> GroupId {
        self.group
    }

    /// Returns the number of the stream within its group.
    pub const fn number(self) -> u32 {
        self.number
    }

    /// Returns the id as one integer for encodings, with the group in the upper half.
    pub const fn to_bits(self) -> u64 {
        (self.group.get() as u64) << 32 | self.number as u64
    }

    /// Creates the id from the result of [`to_bits`](Self::to_bits).
    #[allow(clippy::cast_possible_truncation, reason = "each half is taken on purpose")]
    pub const fn from_bits(bits: u64) -> Self {
        Self::new(GroupId::new((bits >> 32) as u32), bits as u32)
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stream-{}-{}", self.group.get(), self.number)
    }
}

/// Error for text that is not a stream id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a stream id: expected stream-<group>-<number>, such as stream-0-17")]
pub struct ParseStreamIdError {
    /// Text that was parsed.
    pub text: String,
}

impl FromStr for StreamId {
    type Err = ParseStreamIdError;

    /// Accepts only the canonical form that [`Display`](fmt::Display) writes, since two text forms of one id would compare as different.
    fn from_str(text: &str) -> Result<Self, ParseStreamIdError> {
        let halves = text.strip_prefix("stream-").and_then(|rest| rest.split_once('-'));
        let read = halves.and_then(|(group, number)| {
            let group = GroupId::new(group.parse().ok()?);
            Some(Self::new(group, number.parse().ok()?))
        });
        read.filter(|id| id.to_string() == text)
            .ok_or_else(|| ParseStreamIdError { text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CASES: [(u32, u32, &str, u64); 3] = [
        (0, 17, "stream-0-17", 17),
        (7, 0, "stream-7-0", 7 << 32),
        (u32::MAX, u32::MAX, "stream-4294967295-4294967295", u64::MAX),
    ];

    #[test]
    fn a_stream_id_is_parsed_back_from_its_text() {
        for (group, number, text, bits) in CASES {
            let id = StreamId::new(GroupId::new(group), number);
            assert_eq!((id.to_string().as_str(), id.to_bits()), (text, bits));
            assert_eq!(text.parse(), Ok(id));
            assert_eq!(StreamId::from_bits(bits), id);
            assert_eq!((id.group().get(), id.number()), (group, number));
        }
    }

    #[test]
    fn other_text_and_other_spellings_are_refused() {
        let refused = [
            "",
            "17",
            "stream-17",
            "stream-0-",
            "stream-0-017",
            "stream-+0-17",
            "stream-0-17 ",
            "node-0-17",
        ];
        for text in refused.into_iter().chain(["stream-0-4294967296"]) {
            let error = text.parse::<StreamId>().unwrap_err();
            assert_eq!(
                error.to_string(),
                format!("{text:?} is not a stream id: expected stream-<group>-<number>, such as stream-0-17")
            );
        }
    }
}
