//! Layouts of values in DUMP payloads and RDB files.

use super::packed::PackedEntry;
use super::{DumpError, Input, intset, listpack, ziplist, zipmap};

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
}

/// Version of Redis that introduced a layout of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamVersion {
    Redis5,
    /// Adds counters to streams and groups.
    Redis7_0,
    /// Adds a second time to consumers.
    Redis7_2,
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
            Self::Scored(_) | Self::Stream(_) => Err(input.damage("a value has more than strings")),
        }
    }

    /// Does the same for elements of two strings each.
    pub(crate) fn each_pair<I: Input>(
        self,
        input: &mut I,
        mut add: impl FnMut(&[u8], &[u8]) -> Result<usize, &'static str>,
    ) -> Result<(), I::Error> {
        let (mut first, mut has_first, mut value_bytes) = (Vec::new(), false, 0);
        self.each_string(input, |string| {
            has_first = !has_first;
            if has_first {
                first.clear();
                first.extend_from_slice(string);
            } else {
                value_bytes = add(&first, string)?;
                first.clear();
                first.shrink_to(PART_BYTES_KEPT);
            }
            Ok(value_bytes + first.capacity())
        })?;
        if has_first {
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

fn skip_stream<I: Input>(version: StreamVersion, input: &mut I) -> Result<(), I::Error> {
    let skip_numbers = |input: &mut I, count| (0..count).try_for_each(|_| input.length().map(drop));
    let (stream_numbers, group_numbers) = if version == StreamVersion::Redis5 {
        (3, 2)
    } else {
        (8, 3)
    };
    Layout::Strings(2).skip(input)?;
    skip_numbers(input, stream_numbers)?;
    for _group in 0..input.length()? {
        input.skip_string()?;
        skip_numbers(input, group_numbers)?;
        for _pending in 0..input.length()? {
            input.array::<24>()?;
            input.length()?;
        }
        for _consumer in 0..input.length()? {
            input.skip_string()?;
            input.array::<8>()?;
            if version == StreamVersion::Redis7_2 {
                input.array::<8>()?;
            }
            for _pending in 0..input.length()? {
                input.array::<16>()?;
            }
        }
    }
    Ok(())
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

/// Name of a kind of value that Redis has and we don't have.
pub(crate) fn unsupported(format: u8) -> Option<&'static str> {
    match format {
        6 | 7 => Some("value of a module"),
        22..=25 => Some("hash with expiring fields"),
        _ => None,
    }
}
