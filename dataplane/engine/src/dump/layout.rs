//! Layouts of values in DUMP payloads and RDB files.

use super::packed::PackedEntry;
use super::{DumpError, Input, Templated, intset, listpack, ziplist, zipmap};

/// Capacity that is retained for the next field or member. Longer ones are rare.
const PART_BYTES_KEPT: usize = 128 << 10;

/// Layout of the elements of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// A single string.
    String,
    /// The number of elements, then this many strings for each.
    Strings(u64),
    /// The number of elements, then a string and a score for each.
    Scored(Scores),
    /// A string that contains the strings of all elements.
    Packed(Packing),
    /// The number of nodes, then a ziplist for each.
    Ziplists,
    /// The number of nodes, then for each 1 and an element, or 2 and a listpack.
    Listpacks,
    /// Nodes, counters and groups of a stream, see [`crate::Stream`].
    Stream(StreamVersion),
    /// Fields of a hash with their expiries. Times are in milliseconds; those of 8 bytes are little endian.
    ExpiringFields(FieldExpiries),
    /// Values of a hash whose names are in a template.
    Templated(Templated),
}

/// Layout of a hash whose fields have expiries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldExpiries {
    /// Valkey 9: the number of fields, then for each its name, its value, and its expiry in 8 bytes (-1: none).
    Absolute,
    /// Redis 7.4: the earliest expiry in 8 bytes and the number of fields. Then for each 1 plus the time from the earliest expiry to its own
    /// (0: none), its name, and its value.
    Relative,
    /// Redis 7.4: the earliest expiry in 8 bytes, then a listpack with the name, value and expiry (0: none) of each field.
    Packed,
}

/// Version of Redis that introduced a layout of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamVersion {
    Redis5,
    /// Adds counters to streams and groups.
    Redis7_0,
    /// Adds a second time to consumers.
    Redis7_2,
    /// Adds the IDs by which XADD recognizes repeated messages.
    Redis8_6,
    /// Adds pending entries that XNACK has taken from their consumers.
    Redis8_8,
}

impl StreamVersion {
    /// Skips the end of a stream: the IDs of recent messages, with their settings and counters. XADD has no option IDMP here.
    pub(crate) fn skip_message_ids<I: Input>(self, input: &mut I) -> Result<(), I::Error> {
        if self < Self::Redis8_6 {
            return Ok(());
        }
        input.skip_lengths(2)?;
        for _producer in 0..input.length()? {
            input.skip_string()?;
            for _message in 0..input.length()? {
                input.skip_string()?;
                input.skip_lengths(2)?;
            }
        }
        input.skip_lengths(2)
    }
}

/// Format of scores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scores {
    /// The bits of a floating-point number.
    Bits,
    /// Decimal digits.
    Text,
}

/// Format of a string that contains strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Packing {
    /// Hashes before Redis 2.6.
    Zipmap,
    /// Small hashes, lists and sorted sets before Redis 7.
    Ziplist,
    /// Small values since Redis 7.
    Listpack,
    /// Sets of integers.
    Intset,
}

impl Layout {
    /// Passes the strings of all elements to `add`, which returns the bytes that the value takes by then, or what is wrong with the string.
    pub(crate) fn each_string<I: Input>(
        self,
        input: &mut I,
        mut add: impl FnMut(&[u8]) -> Result<usize, &'static str>,
    ) -> Result<(), I::Error> {
        match self {
            Self::String => add_next(input, &mut add),
            Self::Strings(strings) => {
                for _ in 0..input.length()?.saturating_mul(strings) {
                    add_next(input, &mut add)?;
                }
                Ok(())
            }
            Self::Packed(packing) => add_packed(input, packing, &mut add),
            Self::Ziplists => {
                for _ in 0..input.length()? {
                    add_packed(input, Packing::Ziplist, &mut add)?;
                }
                Ok(())
            }
            Self::Listpacks => {
                for _ in 0..input.length()? {
                    match input.length()? {
                        1 => add_next(input, &mut add)?,
                        2 => add_packed(input, Packing::Listpack, &mut add)?,
                        _ => return Err(input.damage("a node of a list is of an unknown kind")),
                    }
                }
                Ok(())
            }
            Self::Scored(_) | Self::Stream(_) | Self::ExpiringFields(_) | Self::Templated(_) => {
                Err(input.damage("a value has more than strings"))
            }
        }
    }

    /// Does the same for elements of `N` strings each.
    pub(crate) fn each_tuple<I: Input, const N: usize>(
        self,
        input: &mut I,
        mut add: impl FnMut([&[u8]; N]) -> Result<usize, &'static str>,
    ) -> Result<(), I::Error> {
        let (mut parts, mut at, mut value_bytes) = ([const { Vec::new() }; N], 0, 0);
        self.each_string(input, |string| {
            if at + 1 < N {
                parts[at].extend_from_slice(string);
                at += 1;
            } else {
                let mut element = parts.each_ref().map(Vec::as_slice);
                element[at] = string;
                value_bytes = add(element)?;
                at = 0;
                for part in &mut parts {
                    part.clear();
                    part.shrink_to(PART_BYTES_KEPT);
                }
            }
            Ok(value_bytes + parts.iter().map(Vec::capacity).sum::<usize>())
        })?;
        if at > 0 {
            return Err(input.damage("a field has no value"));
        }
        Ok(())
    }

    /// Reads over a value.
    pub(crate) fn skip<I: Input>(self, input: &mut I) -> Result<(), I::Error> {
        let (elements, strings) = match self {
            Self::String | Self::Packed(_) => (1, 1),
            Self::Strings(strings) => (input.length()?, strings),
            Self::Scored(_) | Self::Ziplists | Self::Listpacks => (input.length()?, 1),
            Self::Stream(version) => return skip_stream(version, input),
            Self::ExpiringFields(layout) => return skip_expiring_fields(layout, input),
            Self::Templated(layout) => return layout.each_field(input, |_| Ok(0)),
        };
        for _ in 0..elements {
            if self == Self::Listpacks {
                input.length()?;
            }
            for _ in 0..strings {
                input.skip_string()?;
            }
            if let Self::Scored(scores) = self {
                input.score(scores)?;
            }
        }
        Ok(())
    }
}

fn skip_expiring_fields<I: Input>(layout: FieldExpiries, input: &mut I) -> Result<(), I::Error> {
    if layout != FieldExpiries::Absolute {
        input.array::<8>()?;
    }
    if layout == FieldExpiries::Packed {
        return input.skip_string();
    }
    for _field in 0..input.length()? {
        if layout == FieldExpiries::Relative {
            input.length()?;
        }
        input.skip_string()?;
        input.skip_string()?;
        if layout == FieldExpiries::Absolute {
            input.array::<8>()?;
        }
    }
    Ok(())
}

fn skip_stream<I: Input>(version: StreamVersion, input: &mut I) -> Result<(), I::Error> {
    let (stream_numbers, group_numbers) = if version == StreamVersion::Redis5 {
        (3, 2)
    } else {
        (8, 3)
    };
    Layout::Strings(2).skip(input)?;
    input.skip_lengths(stream_numbers)?;
    for _group in 0..input.length()? {
        input.skip_string()?;
        input.skip_lengths(group_numbers)?;
        for _pending in 0..input.length()? {
            input.array::<24>()?;
            input.length()?;
        }
        for _consumer in 0..input.length()? {
            input.skip_string()?;
            input.array::<8>()?;
            if version >= StreamVersion::Redis7_2 {
                input.array::<8>()?;
            }
            for _pending in 0..input.length()? {
                input.array::<16>()?;
            }
        }
        if version >= StreamVersion::Redis8_8 {
            for _released in 0..input.length()? {
                input.array::<16>()?;
            }
        }
    }
    version.skip_message_ids(input)
}

fn add_next<I: Input>(
    input: &mut I,
    add: &mut impl FnMut(&[u8]) -> Result<usize, &'static str>,
) -> Result<(), I::Error> {
    let added = add(&input.string()?);
    let value_bytes = added.map_err(|what| input.damage(what))?;
    input.grow(value_bytes)
}

fn add_packed<I: Input>(
    input: &mut I,
    packing: Packing,
    add: &mut impl FnMut(&[u8]) -> Result<usize, &'static str>,
) -> Result<(), I::Error> {
    let packed = input.string()?.into_owned();
    let malformed = |_| "a packed value is malformed";
    for string in packing
        .strings(&packed)
        .map_err(|error| input.damage(malformed(error)))?
    {
        let added = string.map_err(malformed).and_then(|string| add(&string));
        let value_bytes = added.map_err(|what| input.damage(what))?;
        input.grow(packed.capacity().saturating_add(value_bytes))?;
    }
    Ok(())
}

impl Packing {
    /// The strings within, integers as their digits.
    fn strings(self, packed: &[u8]) -> Result<Strings<'_>, DumpError> {
        Ok(match self {
            Self::Zipmap => Box::new(zipmap::entries(packed)?),
            Self::Ziplist => Box::new(ziplist::entries(packed)?),
            Self::Listpack => Box::new(listpack::entries(packed)?),
            Self::Intset => Box::new(intset::entries(packed)?),
        })
    }
}

type Strings<'a> = Box<dyn Iterator<Item = PackedEntry<'a>> + 'a>;
