//! Keyspace events, and the setting `notify-keyspace-events` that selects which of them are published.
//! Names and letters are those of Redis (<https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/>).

use std::fmt::{self, Write};

use crate::EffectError;
use crate::effect::{Decoder, Encoded};

/// Something that has happened to a key, such as `lpush` or `expired`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    /// Classes that select the event. One of them is enough.
    pub(crate) class: EventClasses,
    pub(crate) name: &'static str,
}

impl Event {
    pub(crate) const DEL: Self = Self::generic("del");
    pub(crate) const SET: Self = Self::string("set");
    pub(crate) const EXPIRED: Self = Self::new(EventClasses::EXPIRED, "expired");
    /// Redis has it in the class of hashes, Valkey mostly in that of expired keys.
    pub(crate) const FIELDS_EXPIRED: Self =
        Self::new(EventClasses(EventClasses::HASH.0 | EventClasses::EXPIRED.0), "hexpired");
    pub(crate) const EVICTED: Self = Self::new(EventClasses::EVICTED, "evicted");
    pub(crate) const NEW: Self = Self::new(EventClasses::NEW, "new");
    pub(crate) const KEY_MISS: Self = Self::new(EventClasses::KEY_MISS, "keymiss");

    const fn new(class: EventClasses, name: &'static str) -> Self {
        Self { class, name }
    }

    /// Creates an event of keys of any type.
    pub(crate) const fn generic(name: &'static str) -> Self {
        Self::new(EventClasses::GENERIC, name)
    }

    pub(crate) const fn string(name: &'static str) -> Self {
        Self::new(EventClasses::STRING, name)
    }

    pub(crate) const fn list(name: &'static str) -> Self {
        Self::new(EventClasses::LIST, name)
    }

    pub(crate) const fn set(name: &'static str) -> Self {
        Self::new(EventClasses::SET, name)
    }

    pub(crate) const fn hash(name: &'static str) -> Self {
        Self::new(EventClasses::HASH, name)
    }

    pub(crate) const fn sorted_set(name: &'static str) -> Self {
        Self::new(EventClasses::SORTED_SET, name)
    }

    pub(crate) const fn stream(name: &'static str) -> Self {
        Self::new(EventClasses::STREAM, name)
    }

    /// Whether this is a change of a value, as opposed to an event of its key.
    pub(crate) const fn changes_value(self) -> bool {
        EventClasses::VALUES.has_any(self.class)
    }
}

/// Value of `notify-keyspace-events`: classes of events, and the kinds of channels on which they are published. Shown as one letter for
/// each. By default nothing is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EventClasses(u64);

/// Letters in the order in which Redis shows them. `A` stands for those up to `d`.
const LETTERS: [(char, EventClasses); 15] = [
    ('A', EventClasses::ALL),
    ('g', EventClasses::GENERIC),
    ('$', EventClasses::STRING),
    ('l', EventClasses::LIST),
    ('s', EventClasses::SET),
    ('h', EventClasses::HASH),
    ('z', EventClasses::SORTED_SET),
    ('x', EventClasses::EXPIRED),
    ('e', EventClasses::EVICTED),
    ('t', EventClasses::STREAM),
    ('d', EventClasses::MODULE),
    ('n', EventClasses::NEW),
    ('K', EventClasses::KEYSPACE),
    ('E', EventClasses::KEYEVENT),
    ('m', EventClasses::KEY_MISS),
];

impl EventClasses {
    /// Name of the setting, in CONFIG and in snapshots.
    pub const NAME: &str = "notify-keyspace-events";

    // The bits are stored in the log, and never change their meaning.
    const STRING: Self = Self(1);
    const LIST: Self = Self(1 << 1);
    const SET: Self = Self(1 << 2);
    const HASH: Self = Self(1 << 3);
    const SORTED_SET: Self = Self(1 << 4);
    const STREAM: Self = Self(1 << 5);
    const MODULE: Self = Self(1 << 6);
    const GENERIC: Self = Self(1 << 7);
    const EXPIRED: Self = Self(1 << 8);
    const EVICTED: Self = Self(1 << 9);
    const NEW: Self = Self(1 << 10);
    const KEY_MISS: Self = Self(1 << 11);
    /// Channels `__keyspace@DB__:KEY`, whose messages are the names of events.
    pub(crate) const KEYSPACE: Self = Self(1 << 12);
    /// Channels `__keyevent@DB__:EVENT`, whose messages are keys.
    pub(crate) const KEYEVENT: Self = Self(1 << 13);

    /// Classes of all types of values.
    const VALUES: Self = Self(Self::GENERIC.0 - 1);
    /// All classes but new and missing keys.
    const ALL: Self = Self(Self::NEW.0 - 1);

    /// Parses letters in any order. `None` if one is unknown.
    pub fn parse(letters: &[u8]) -> Option<Self> {
        letters.iter().try_fold(Self::default(), |classes, wanted| {
            let (_, class) = LETTERS.iter().find(|(letter, _)| *letter == char::from(*wanted))?;
            Some(Self(classes.0 | class.0))
        })
    }

    /// Whether all of `other` are selected.
    pub(crate) const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether one of `other` is selected.
    pub(crate) const fn has_any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Whether any kind of channel is selected. Without one, no event is published.
    pub(crate) const fn has_channels(self) -> bool {
        self.has(Self::KEYSPACE) || self.has(Self::KEYEVENT)
    }

    pub(crate) const fn digest(self) -> u64 {
        self.0
    }
}

impl fmt::Display for EventClasses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left = *self;
        for (letter, class) in LETTERS {
            if left.has(class) {
                left.0 &= !class.0;
                f.write_char(letter)?;
            }
        }
        Ok(())
    }
}

impl Encoded<'_> for EventClasses {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, EffectError> {
        u64::decode(input).map(Self)
    }
}
