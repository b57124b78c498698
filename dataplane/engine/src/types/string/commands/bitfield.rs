//! BITFIELD and BITFIELD_RO: integers of any width at any bit of a string.
//! All operations are parsed and computed before anything is changed. The effect contains the resulting bytes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::bits::parse_offset;
use crate::command::{Call, Command, specs};
use crate::number::{integer, natural};
use crate::types::string::STRING_BYTES_MAX;
use crate::{Args, CommandError, Effect, StringChange};

pub(super) const BITFIELD: Command = Command::new(
    specs::BITFIELD.doc(
        "Reads, sets and increments integers of up to 64 bits within a string.",
        "O(1) per operation",
    ),
    |call| run(call, &Operation::parse_all(call.args.from(2))?),
);

pub(super) const BITFIELD_RO: Command = Command::new(
    specs::BITFIELD_RO.doc("Reads integers of up to 64 bits within a string.", "O(1) per operation"),
    |call| {
        let operations = Operation::parse_all(call.args.from(2))?;
        if operations.iter().any(Operation::writes) {
            return Err(CommandError::invalid("BITFIELD_RO only supports the GET subcommand"));
        }
        run(call, &operations)
    },
);

fn run(call: &mut Call<'_>, operations: &[Operation]) -> Result<(), CommandError> {
    let key = &call.args[1];
    let stored = call.image.string(key)?.unwrap_or_default();
    // As in Redis, the string grows even for operations that fail.
    let written = operations.iter().filter(|operation| operation.writes());
    let ends = written.map(|Operation { field, .. }| (field.offset + field.width).div_ceil(8));
    let len = ends.fold(stored.len(), usize::max);
    if len > STRING_BYTES_MAX {
        return Err(CommandError::StringTooLong);
    }
    let more = len - stored.len();
    let mut draft = Draft {
        stored,
        words: BTreeMap::new(),
    };
    if more > 0 {
        draft.words.insert((len - 1) / 8, draft.word((len - 1) / 8));
    }
    let mut has_event = false;
    call.reply.array(operations.len());
    for operation in operations {
        let old = draft.get(operation.field);
        let Some((new, shown)) = operation.outcome(old) else {
            call.reply.null();
            continue;
        };
        if new != old {
            draft.set(operation.field, new);
        }
        has_event |= new != old || (more > 0 && operation.writes());
        call.reply.integer(shown.try_into().unwrap_or(0));
    }
    call.reply.check_length()?;
    let words = draft.words;
    if !words.is_empty() {
        let ranges = words
            .iter()
            .map(|(index, word)| (*index as u64 * 8, &word[..(len - index * 8).min(8)]));
        let ranges = ranges.collect();
        let effect = Effect::change(key, StringChange::SetRanges { ranges });
        match has_event {
            true => call.image.write(effect)?,
            false => call.image.write_quietly(&effect)?,
        };
    }
    Ok(())
}

/// GET, SET or INCRBY of a field.
struct Operation {
    field: Field,
    action: Action,
    overflow: Overflow,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Increment(i64),
}

/// Treatment of a value that doesn't fit into its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

impl Operation {
    fn parse_all(args: Args<'_>) -> Result<Vec<Self>, CommandError> {
        let (mut operations, mut overflow, mut words) = (Vec::new(), Overflow::Wrap, args.iter());
        while let Some(name) = words.next() {
            let left = words.len();
            let mut next = || words.next().unwrap_or_default();
            let (field, action) = match (name.to_ascii_uppercase().as_slice(), left) {
                (b"GET", 2..) => (Field::parse(next(), next())?, Action::Get),
                (b"SET", 3..) => (Field::parse(next(), next())?, Action::Set(integer(next())?)),
                (b"INCRBY", 3..) => (Field::parse(next(), next())?, Action::Increment(integer(next())?)),
                (b"OVERFLOW", 1..) => {
                    overflow = match next().to_ascii_uppercase().as_slice() {
                        b"WRAP" => Overflow::Wrap,
                        b"SAT" => Overflow::Saturate,
                        b"FAIL" => Overflow::Fail,
                        _ => return Err(CommandError::invalid("Invalid OVERFLOW type specified")),
                    };
                    continue;
                }
                _ => return Err(CommandError::Syntax),
            };
            operations.push(Self {
                field,
                action,
                overflow,
            });
        }
        Ok(operations)
    }

    fn writes(&self) -> bool {
        !matches!(self.action, Action::Get)
    }

    /// Returns the new value of the field and the value for the reply. `None`: the operation fails.
    fn outcome(&self, old: i128) -> Option<(i128, i128)> {
        let fit = |value: i128| {
            let range = self.field.range();
            match self.overflow {
                Overflow::Wrap => Some(self.field.wrap(value)),
                Overflow::Saturate => Some(value.clamp(*range.start(), *range.end())),
                Overflow::Fail => range.contains(&value).then_some(value),
            }
        };
        match self.action {
            Action::Get => Some((old, old)),
            Action::Set(value) if self.field.is_signed => Some((fit(value.into())?, old)),
            // As in Redis, a negative value is too large for an unsigned field, not too small.
            Action::Set(value) => Some((fit(value.cast_unsigned().into())?, old)),
            Action::Increment(by) => fit(old + i128::from(by)).map(|sum| (sum, sum)),
        }
    }
}

/// Integer within a string, highest bit first. Offset and width are in bits.
#[derive(Clone, Copy)]
struct Field {
    offset: usize,
    width: usize,
    is_signed: bool,
}

impl Field {
    /// Parses a type such as `i16`, and an offset. `#3` is the offset of the fourth field of this width.
    fn parse(kind: &[u8], offset: &[u8]) -> Result<Self, CommandError> {
        let (is_signed, width) = match kind.split_first().map(|(sign, width)| (sign, natural(width))) {
            Some((b'i', Some(width @ 1..=64))) => (true, width),
            Some((b'u', Some(width @ 1..=63))) => (false, width),
            _ => {
                return Err(CommandError::invalid(
                    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let offset = match offset {
            [b'#', index @ ..] => parse_offset(index, width)?,
            offset => parse_offset(offset, 1)?,
        };
        Ok(Self {
            offset,
            width,
            is_signed,
        })
    }

    fn range(self) -> RangeInclusive<i128> {
        let min = -i128::from(self.is_signed) << (self.width - 1);
        min..=min + self.mask()
    }

    fn mask(self) -> i128 {
        (1 << self.width) - 1
    }

    /// Returns the value that the low bits of a number have in this field.
    fn wrap(self, number: i128) -> i128 {
        let min = *self.range().start();
        (number.wrapping_sub(min) & self.mask()) + min
    }

    /// Index of the first of the two words that contain the field, and the number of their bits after it.
    fn position(self) -> (usize, usize) {
        (self.offset / 64, 128 - self.offset % 64 - self.width)
    }
}

/// String with the changes of the operations so far.
struct Draft<'a> {
    stored: &'a [u8],
    /// Changed words of eight bytes, by index.
    words: BTreeMap<usize, [u8; 8]>,
}

impl Draft<'_> {
    fn word(&self, index: usize) -> [u8; 8] {
        let stored = || std::array::from_fn(|at| self.stored.get(index * 8 + at).copied().unwrap_or(0));
        self.words.get(&index).copied().unwrap_or_else(stored)
    }

    fn two_words(&self, index: usize) -> i128 {
        let word = |index| i128::from(u64::from_be_bytes(self.word(index)));
        word(index) << 64 | word(index + 1)
    }

    fn get(&self, field: Field) -> i128 {
        let (index, after) = field.position();
        field.wrap(self.two_words(index) >> after)
    }

    fn set(&mut self, field: Field, value: i128) {
        let (index, after) = field.position();
        let bits = self.two_words(index) & !(field.mask() << after) | (value & field.mask()) << after;
        for (index, word) in (index..).zip(bits.to_be_bytes().as_chunks().0) {
            if *word != self.word(index) {
                self.words.insert(index, *word);
            }
        }
    }
}
