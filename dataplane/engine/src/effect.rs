//! Effects: the deterministic changes that a record carries from the primary to its replicas.
//! An effect says what becomes of a key, not which command was sent: times are absolute, and random choices are made.
//! The tags are stored in the log under the engine's version: a new effect gets a new tag, and none ever changes its meaning. Those below
//! 64 were used before the first release.

mod encoding;

use std::ops::Range;

use tenure_types::WallTime;

pub(crate) use encoding::{Decoder, Encoded, encoded, encoded_choice, encoded_struct};

use crate::types::Change;
use crate::{BitOperation, Combination, DatabaseNumber, DumpError, ListEnd, MetadataChange, Operation, Score};

encoded! {
    /// Change of the data.
    pub enum Effect<'a> {
        /// Replaces the value of a key by a string.
        Set {
            /// The key.
            key: &'a [u8],
            /// The string.
            value: &'a [u8],
            /// Expiry of the key; `None`: it doesn't expire.
            expires_at: Option<WallTime>,
        } = 64,
        /// Changes part of the value of a key, and creates the value if there is none of this type. Removes a key whose value has become
        /// empty.
        Change {
            /// The key.
            key: &'a [u8],
            /// The change.
            change: Change<'a>,
        } = 65,
        /// Removes a key.
        Remove {
            /// The key.
            key: &'a [u8],
        } = 66,
        /// Sets the expiry of a key.
        ExpireAt {
            /// The key.
            key: &'a [u8],
            /// The time.
            at: WallTime,
        } = 67,
        /// Removes the expiry of a key.
        Persist {
            /// The key.
            key: &'a [u8],
        } = 68,
        /// Moves the value and expiry of one key to another, and replaces what that held.
        Rename {
            /// The old key.
            from: &'a [u8],
            /// The new key.
            to: &'a [u8],
        } = 69,
        /// Copies the value and expiry of one key to another, and replaces what that held.
        Copy {
            /// The key that is read.
            from: &'a [u8],
            /// The key that is written.
            to: &'a [u8],
        } = 70,
        /// Replaces the value of a key by that of a DUMP payload.
        Restore {
            /// The key.
            key: &'a [u8],
            /// The payload.
            payload: &'a [u8],
            /// Expiry of the key; `None`: it doesn't expire.
            expires_at: Option<WallTime>,
        } = 71,
        /// Moves an element from one end of a list to one end of a list.
        MoveElement {
            /// Key of the list that loses it.
            from: &'a [u8],
            /// Key of the list that gets it; may be the same.
            to: &'a [u8],
            /// End from which it is taken.
            taken: ListEnd,
            /// End at which it is put.
            put: ListEnd,
        } = 72,
        /// Moves a member from one set to another. Does nothing if the first doesn't have it.
        MoveMember {
            /// Key of the set that loses it.
            from: &'a [u8],
            /// Key of the set that gets it.
            to: &'a [u8],
            /// The member.
            member: &'a [u8],
        } = 73,
        /// Replaces the value of a key by the union, intersection or difference of sets.
        StoreSets {
            /// The key that is written; may be one of the sources.
            to: &'a [u8],
            /// Operation that combines the sets.
            operation: Operation,
            /// Keys of the sets.
            sources: Vec<&'a [u8]>,
        } = 74,
        /// Replaces the value of a key by the union, intersection or difference of sorted sets.
        StoreSortedSets {
            /// The key that is written; may be one of the sources.
            to: &'a [u8],
            /// Operations that combine members and scores.
            combination: Combination,
            /// Weights and keys of the sorted sets.
            sources: Vec<(Score, &'a [u8])>,
        } = 75,
        /// Replaces the value of a key by part of a sorted set.
        StoreSortedSetRange {
            /// Key of the sorted set.
            from: &'a [u8],
            /// The key that is written; may be the same.
            to: &'a [u8],
            /// Ranks of the elements, from 0.
            ranks: Range<u64>,
        } = 76,
        /// Removes all keys of all databases.
        Clear = 77,
        /// Changes nothing. Carries the time of its record.
        Tick = 78,
        /// Selects the database that the next effects change. The effects of a turn begin in database 0.
        Select {
            /// Number of the database.
            database: DatabaseNumber,
        } = 79,
        /// Moves a key to another database, and replaces what it held there.
        Move {
            /// The key.
            key: &'a [u8],
            /// Number of the other database.
            database: DatabaseNumber,
        } = 80,
        /// Copies the value and expiry of one key to a key of another database, and replaces what that held.
        CopyTo {
            /// The key that is read.
            from: &'a [u8],
            /// The key that is written.
            to: &'a [u8],
            /// Number of the other database.
            database: DatabaseNumber,
        } = 81,
        /// Removes all keys of the selected database.
        ClearDatabase = 82,
        /// Swaps all keys of two databases.
        SwapDatabases {
            /// Number of one database.
            one: DatabaseNumber,
            /// Number of the other one.
            other: DatabaseNumber,
        } = 83,
        /// Replaces the value of a key by a bitwise combination of strings. Removes the key if all of them are empty.
        StoreBits {
            /// The key that is written; may be one of the sources.
            to: &'a [u8],
            /// Operation that combines the strings.
            operation: BitOperation,
            /// Keys of the strings.
            sources: Vec<&'a [u8]>,
        } = 87,
        /// Removes a key, and creates it by a change.
        Replace {
            /// The key.
            key: &'a [u8],
            /// The change.
            change: Change<'a>,
        } = 88,
        /// Moves elements from one end of a list to one end of a list.
        MoveElements {
            /// Key of the list that loses them.
            from: &'a [u8],
            /// Key of the list that gets them; may be the same.
            to: &'a [u8],
            /// End from which they are taken.
            taken: ListEnd,
            /// End at which they are put.
            put: ListEnd,
            /// Number of elements, or all if the list has fewer.
            count: u64,
            /// Whether their order is reversed.
            is_reversed: bool,
        } = 89,
        _ =>
        /// Changes the metadata.
        Metadata(MetadataChange<'a>),
    }
}

impl<'a> Effect<'a> {
    /// Returns the key of the most frequent effects, as a hint.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a missing hint is harmless")]
    pub(crate) const fn usual_key(&self) -> Option<&'a [u8]> {
        match self {
            Self::Set { key, .. } | Self::Change { key, .. } | Self::Remove { key } | Self::ExpireAt { key, .. } => {
                Some(key)
            }
            _ => None,
        }
    }

    /// Sets a string that doesn't expire.
    pub const fn set(key: &'a [u8], value: &'a [u8]) -> Self {
        Self::Set {
            key,
            value,
            expires_at: None,
        }
    }

    /// Change of part of the value of a key.
    pub fn change(key: &'a [u8], change: impl Into<Change<'a>>) -> Self {
        let change = change.into();
        Self::Change { key, change }
    }

    /// Appends the encoded effect.
    pub fn encode(&self, out: &mut Vec<u8>) {
        Encoded::encode(self, out);
    }
}

/// Converts a length or position in an effect to this machine's integers. Beyond the address space it is past the end of every value
/// anyway.
pub(crate) fn in_memory(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Number of things that an effect added and removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Applied {
    /// New fields of a hash, members of a set or sorted set, elements of a list, entries of a stream; or 1 for a new key with a string.
    pub added: usize,
    /// Removed fields of a hash, members of a set or sorted set, elements of a list, entries of a stream or group; or removed keys, libraries or scripts.
    pub removed: usize,
}

impl Applied {
    pub(crate) const fn added(added: usize) -> Self {
        Self { added, removed: 0 }
    }

    pub(crate) const fn removed(removed: usize) -> Self {
        Self { added: 0, removed }
    }
}

/// Error in bytes that should be effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EffectError {
    /// The bytes end within an effect.
    #[error("the effects are cut off at byte {at}")]
    Truncated {
        /// Offset at which more bytes were expected.
        at: usize,
    },
    /// The effect comes from a newer engine, or is damaged.
    #[error("tag {tag} at byte {at} is unknown to this engine")]
    UnknownTag {
        /// The tag.
        tag: u8,
        /// Offset of the tag.
        at: usize,
    },
    /// A number has more than 64 bits.
    #[error("the number at byte {at} is too long")]
    NumberTooLong {
        /// Offset of the number.
        at: usize,
    },
    /// A score is NaN, or isn't encoded as one.
    #[error("the score at byte {at} is invalid")]
    InvalidScore {
        /// Offset of the score.
        at: usize,
    },
    /// The value of a restored key cannot be read.
    #[error("a restored value cannot be read: {0}")]
    Restore(#[from] DumpError),
    /// A slice of effects arrived without the first slices of its turn.
    #[error("a slice of a turn arrived without the slices before it")]
    SliceWithoutTurn,
    /// A turn began before the last slice of the one before it, under the same epoch.
    #[error("a turn begins before the last slice of the previous one")]
    TurnNotWhole,
    /// A turn is longer than any that can be written.
    #[error("a turn of {bytes} bytes is larger than the limit")]
    TurnTooLarge {
        /// Length of all its slices, as the first one says.
        bytes: u64,
    },
}

/// Iterator over encoded effects. Ends after the first error.
#[derive(Debug, Clone)]
pub struct Effects<'a>(Decoder<'a>);

impl<'a> Effects<'a> {
    /// Reads effects from the first on.
    pub const fn of(encoded: &'a [u8]) -> Self {
        Self(Decoder::new(encoded))
    }
}

impl<'a> Iterator for Effects<'a> {
    type Item = Result<Effect<'a>, EffectError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.rest().is_empty() {
            return None;
        }
        let effect = Effect::decode(&mut self.0);
        if effect.is_err() {
            self.0.finish();
        }
        Some(effect)
    }
}
