//! Types of values. Each type has a folder with all of its code:
//!
//! | file | content |
//! |---|---|
//! | `value.rs` | the data structure |
//! | `change.rs` | the changes that the log carries, their keyspace events, how they are applied and undone |
//! | `commands.rs` | the commands |
//! | `encode.rs` | the value in DUMP payloads and RDB files |
//!
//! A new type is such a folder, a `mod` line, and a line in the table `with_value_types`. Strings aren't in the table: a short one is
//! stored next to its key, so they are part of [`Entry`].

pub(crate) mod hash;
pub(crate) mod list;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod string;

use std::fmt::Debug;

use tenure_types::WallTime;

use crate::collections::memory::class_bytes;
use crate::command::Command;
use crate::dump::{Dialect, Input, Layout, Output, Target, put_string};
use crate::effect::{Decoder, Encoded};
use crate::event::Event;
use crate::eviction::Access;
use crate::keyspace::{Entry, Stored};
use crate::{Applied, EffectError, Image};

pub use self::hash::HashField;
pub use self::list::ListEnd;
pub use self::sorted_set::{Aggregate, Combination, Operation, Score};
pub use self::stream::{References, StreamEntryId, StreamError};
pub use self::string::{BitOperation, Register, StringChange};

/// Passes the table of types to a macro: for each its module, its name, the name of its changes, and their tag in the log.
macro_rules! with_value_types {
    ($then:ident $({ $($arguments:tt)* })?) => {
        $then! {
            $({ $($arguments)* })?
            hash Hash HashChange 2,
            list List ListChange 3,
            set Set SetChange 4,
            sorted_set SortedSet SortedSetChange 5,
            stream Stream StreamChange 6,
        }
    };
}
pub(crate) use with_value_types;

/// Data structure of a type, as the keyspace needs it.
pub(crate) trait Value: Stored + Clone + Debug + Default + 'static {
    /// Name of the type, as TYPE shows it.
    const NAME: &'static str;

    /// Whether the value holds nothing. Its key is removed then.
    fn is_empty(&self) -> bool;

    /// Whether the value is one allocation of a few kilobytes, so that copying it is cheap.
    fn is_small(&self) -> bool;

    /// Name of the encoding, as OBJECT ENCODING shows it.
    fn encoding(&self) -> &'static str;

    /// Bytes of memory that the value takes beside its 24 bytes in the entry.
    fn memory_bytes(&self) -> usize;

    /// Hash of the content. Doesn't depend on how the value is stored, nor on an order that means nothing.
    fn digest(&self) -> u64;
}

/// Changes of part of a value, as the log carries them.
pub(crate) trait ApplyChange: Value {
    /// A change.
    type Change<'a>;

    /// Data that undoes a change.
    type Undo: Default + Debug + Send;

    /// Applies a change, and notes in `undo` what it replaces. A value that is created by the change is empty before. `seed` is that of the
    /// keyspace, for hash tables.
    fn apply(&mut self, change: &Self::Change<'_>, seed: u64, undo: Option<&mut Self::Undo>) -> Applied;

    /// Returns the maximum number of elements that a change adds or makes larger. `None`: it only removes, so it is never refused for memory.
    fn elements_added(change: &Self::Change<'_>) -> Option<usize>;

    /// Returns the length of each element that a change adds to the tables of a large value. None if the type has no tables, which would
    /// stay larger after an undo.
    fn new_in_tables(&self, _: &Self::Change<'_>) -> Vec<usize> {
        Vec::new()
    }

    /// Returns the keyspace event of a change. A command that has another one names it.
    fn event(change: &Self::Change<'_>) -> Event;

    /// Restores what a change replaced.
    fn undo(&mut self, undo: Self::Undo, seed: u64);

    /// Bytes of memory that `undo` takes.
    fn undo_bytes(undo: &Self::Undo) -> usize;
}

/// Format of a type in DUMP payloads and RDB files.
pub(crate) trait FileFormat: Value {
    /// Bytes by which files announce such a value, with the layouts that they stand for.
    const FORMATS: &'static [(u8, Layout)];

    /// Format in which the value is written. By default the first one.
    fn format(&self, _: Dialect) -> u8 {
        first(Self::FORMATS)
    }

    /// Writes the value in its format for the target's dialect.
    fn write(&self, target: Target, out: &mut impl Output);

    /// Reads a value in any of the layouts. It may turn out to be empty.
    fn read<I: Input>(layout: Layout, seed: u64, input: &mut I) -> Result<Self, I::Error>;
}

macro_rules! define {
    ($($module:ident $Type:ident $Change:ident $tag:literal),* $(,)?) => {
        $(pub use self::$module::{$Type, $Change};)*

        // The memory of a key is counted with values of this size.
        $(const _: () = assert!(size_of::<$Type>() == 24, "a value has 24 bytes: box what is larger, pad what is smaller");)*

        /// Commands of all types.
        pub(crate) const COMMANDS: &[&[Command]] = &[string::COMMANDS, $($module::COMMANDS),*];

        /// Value of a key.
        #[derive(Debug, Clone, Copy)]
        #[allow(missing_docs, reason = "the variants are the types")]
        pub enum ValueRef<'a> {
            String(&'a [u8]),
            $($Type(&'a $Type)),*
        }

        impl ValueRef<'_> {
            /// Name of the type, as TYPE shows it.
            pub fn type_name(self) -> &'static str {
                match self {
                    Self::String(_) => string::NAME,
                    $(Self::$Type(_) => $Type::NAME),*
                }
            }

            /// Name of the encoding, as OBJECT ENCODING shows it.
            pub fn encoding(self) -> &'static str {
                match self {
                    Self::String(bytes) => string::encoding(bytes),
                    $(Self::$Type(value) => Value::encoding(value)),*
                }
            }

            pub(crate) fn digest(self) -> u64 {
                match self {
                    Self::String(bytes) => string::digest(bytes),
                    $(Self::$Type(value) => value.digest()),*
                }
            }

            /// Byte by which files announce the value.
            pub(crate) fn format(self, dialect: Dialect) -> u8 {
                match self {
                    Self::String(_) => first(string::FORMATS),
                    $(Self::$Type(value) => value.format(dialect)),*
                }
            }

            /// Writes the value as files have it, without the byte that announces it.
            pub(crate) fn write(self, target: Target, out: &mut impl Output) {
                match self {
                    Self::String(bytes) => put_string(out, bytes),
                    $(Self::$Type(value) => value.write(target, out)),*
                }
            }
        }

        /// Change of part of a value.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the variants are the types")]
        pub enum Change<'a> {
            String(StringChange<'a>),
            $($Type($Change<'a>)),*
        }

        impl Change<'_> {
            pub(crate) fn apply(&self, image: &mut Image, key: &[u8]) -> Applied {
                match self {
                    Self::String(change) => image.change_string(key, change),
                    $(Self::$Type(change) => image.change_value::<$Type>(key, change)),*
                }
            }

            /// See [`ApplyChange::elements_added`]. A string may grow by any amount.
            pub(crate) fn elements_added(&self) -> Option<usize> {
                match self {
                    Self::String(_) => Some(usize::MAX),
                    $(Self::$Type(change) => $Type::elements_added(change)),*
                }
            }

            /// See [`ApplyChange::new_in_tables`].
            pub(crate) fn new_in_tables(&self, value: ValueRef<'_>) -> Vec<usize> {
                match (self, value) {
                    $((Self::$Type(change), ValueRef::$Type(value)) if !value.is_small() => value.new_in_tables(change),)*
                    _ => Vec::new(),
                }
            }

            pub(crate) fn event(&self) -> Event {
                match self {
                    Self::String(change) => change.event(),
                    $(Self::$Type(change) => $Type::event(change)),*
                }
            }
        }

        impl<'a> Encoded<'a> for Change<'a> {
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    Self::String(change) => {
                        out.push(string::TAG);
                        change.encode(out);
                    }
                    $(Self::$Type(change) => {
                        out.push($tag);
                        change.encode(out);
                    })*
                }
            }

            fn decode(input: &mut Decoder<'a>) -> Result<Self, EffectError> {
                let at = input.position();
                match input.byte()? {
                    string::TAG => StringChange::decode(input).map(Self::String),
                    $($tag => $Change::decode(input).map(Self::$Type),)*
                    tag => Err(EffectError::UnknownTag { tag, at }),
                }
            }
        }

        $(impl<'a> From<$Change<'a>> for Change<'a> {
            fn from(change: $Change<'a>) -> Self {
                Self::$Type(change)
            }
        }

        impl<'a> TryFrom<ValueRef<'a>> for &'a $Type {
            type Error = OtherType;

            fn try_from(value: ValueRef<'a>) -> Result<Self, OtherType> {
                if let ValueRef::$Type(value) = value { Ok(value) } else { Err(OtherType) }
            }
        })*

        /// Layout of the values that files announce by this byte. `None`: there is no such type here.
        pub(crate) fn layout(format: u8) -> Option<Layout> {
            let formats = string::FORMATS.iter()$(.chain($Type::FORMATS))*;
            find(formats, format)
        }

        /// Reads a value that is announced by this byte into an entry. `None`: it has no elements.
        pub(crate) fn read<I: Input>(format: u8, head: Head<'_>, seed: u64, input: &mut I) -> Result<Option<Entry>, I::Error> {
            let Head { key, expires_at, access } = head;
            if find(string::FORMATS.iter(), format).is_some() {
                return Ok(Some(Entry::string_of(key, input.string()?, expires_at, access)));
            }
            $(if let Some(layout) = find($Type::FORMATS.iter(), format) {
                let value = $Type::read(layout, seed, input)?;
                return Ok((!value.is_empty()).then(|| Entry::new(key, value, expires_at, access)));
            })*
            Err(input.damage("the type of a value is unknown"))
        }
    };
}
with_value_types!(define);

impl<'a> From<StringChange<'a>> for Change<'a> {
    fn from(change: StringChange<'a>) -> Self {
        Self::String(change)
    }
}

impl<'a> TryFrom<ValueRef<'a>> for &'a [u8] {
    type Error = OtherType;

    fn try_from(value: ValueRef<'a>) -> Result<Self, OtherType> {
        if let ValueRef::String(bytes) = value {
            Ok(bytes)
        } else {
            Err(OtherType)
        }
    }
}

/// Error of a conversion: the value is of another type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OtherType;

/// Key, expiry and access data of an entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) expires_at: Option<WallTime>,
    pub(crate) access: Access,
}

/// Fields or members as they were before a change, which undoes it.
#[derive(Debug)]
pub(crate) struct OldElements<T> {
    /// Names with what belonged to them. `None`: there was no such element.
    elements: Vec<(Box<[u8]>, Option<T>)>,
    bytes: usize,
}

impl<T> Default for OldElements<T> {
    fn default() -> Self {
        Self {
            elements: Vec::new(),
            bytes: 0,
        }
    }
}

impl<T> OldElements<T> {
    /// Notes an element. `old_bytes` is the length of `old` in an allocation of its own.
    pub(crate) fn note(&mut self, name: &[u8], old: Option<T>, old_bytes: usize) {
        self.bytes += size_of::<(Box<[u8]>, Option<T>)>() + class_bytes(name.len()) + class_bytes(old_bytes);
        self.elements.push((name.into(), old));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn newest_first(self) -> impl Iterator<Item = (Box<[u8]>, Option<T>)> {
        self.elements.into_iter().rev()
    }
}

/// Hash of elements whose order means nothing.
pub(crate) fn digest_of_all(digests: impl Iterator<Item = u64>) -> u64 {
    digests.fold(0, u64::wrapping_add)
}

fn first(formats: &[(u8, Layout)]) -> u8 {
    formats.first().map_or(0, |(format, _)| *format)
}

fn find<'a>(mut formats: impl Iterator<Item = &'a (u8, Layout)>, format: u8) -> Option<Layout> {
    formats.find(|(byte, _)| *byte == format).map(|(_, layout)| *layout)
}
