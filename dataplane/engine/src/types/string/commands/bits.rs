//! SETBIT, GETBIT, BITCOUNT, BITPOS, BITOP: strings as bitmaps.

use std::ops::Range;

use super::range::indexes;
use crate::command::{Command, specs};
use crate::commands::{Steps, check_keys};
use crate::event::Event;
use crate::number::{integer, natural};
use crate::types::string::{STRING_BYTES_MAX, bitmap};
use crate::{Args, BitOperation, CommandError, Effect, StringChange};

/// Bytes that BITOP reads in one step. So it may read 4 GiB.
const BYTES_PER_STEP: usize = 512;

pub(super) const SETBIT: Command = Command::new(
    specs::SETBIT.doc("Sets or clears a bit of a string. Returns its old value.", "O(1)"),
    |call| {
        let (key, bit) = (&call.args[1], parse_offset(&call.args[2], 1)?);
        let value = match &call.args[3] {
            b"0" => 0,
            b"1" => bitmap::mask(bit),
            _ => return Err(CommandError::invalid("bit is not an integer or out of range")),
        };
        let string = call.image.string(key)?.unwrap_or_default();
        let (old, was_set) = (string.get(bit / 8).copied(), bitmap::get(string, bit));
        let new = old.unwrap_or(0) & !bitmap::mask(bit) | value;
        if old != Some(new) {
            let (offset, bytes) = (bit as u64 / 8, &[new]);
            let effect = Effect::change(key, StringChange::SetRange { offset, bytes });
            call.image.write_as(Event::string("setbit"), effect)?;
        }
        call.reply.integer(was_set.into());
        Ok(())
    },
);

pub(super) const GETBIT: Command = Command::new(specs::GETBIT.doc("Returns a bit of a string.", "O(1)"), |call| {
    let bit = parse_offset(&call.args[2], 1)?;
    let string = call.image.string(&call.args[1])?.unwrap_or_default();
    call.reply.integer(bitmap::get(string, bit).into());
    Ok(())
});

/// Parses the offset of a bit, given in units of this many bits.
pub(super) fn parse_offset(text: &[u8], unit: usize) -> Result<usize, CommandError> {
    let bit = natural(text).and_then(|offset| offset.checked_mul(unit));
    bit.filter(|bit| bit / 8 < STRING_BYTES_MAX)
        .ok_or(CommandError::invalid("bit offset is not an integer or out of range"))
}

pub(super) const BITCOUNT: Command = Command::new(
    specs::BITCOUNT.doc("Counts the set bits of a string.", "O(N) for N bytes"),
    |call| {
        let span = Span::parse(call.args.from(2))?;
        let string = call.image.string(&call.args[1])?.unwrap_or_default();
        // `-9 -10` is in the wrong order, even if both mean the first byte of a short string.
        let is_reversed = span.last.is_some_and(|last| last < span.first && span.first < 0);
        let bits = if is_reversed { 0..0 } else { span.bits(string) };
        call.reply.integer(bitmap::count(string, bits) as i64);
        Ok(())
    },
);

pub(super) const BITPOS: Command = Command::new(
    specs::BITPOS.doc("Returns the first set or clear bit of a string.", "O(N) for N bytes"),
    |call| {
        let value = match integer(&call.args[2])? {
            0 => false,
            1 => true,
            _ => return Err(CommandError::invalid("The bit argument must be 1 or 0.")),
        };
        let span = Span::parse(call.args.from(3))?;
        let found = match call.image.string(&call.args[1])? {
            None => (!value).then_some(0),
            Some(string) => {
                let bits = span.bits(string);
                // Without a last index, the zeros after the string count too.
                let after = (!value && span.last.is_none() && !bits.is_empty()).then_some(bits.end);
                bitmap::find(string, bits, value).or(after)
            }
        };
        call.reply.integer(found.map_or(-1, |bit| bit as i64));
        Ok(())
    },
);

/// Arguments `[FIRST [LAST [BYTE|BIT]]]`.
struct Span {
    first: i64,
    last: Option<i64>,
    /// Bits that an index counts.
    unit: usize,
}

impl Span {
    fn parse(args: Args<'_>) -> Result<Self, CommandError> {
        if args.len() > 3 {
            return Err(CommandError::Syntax);
        }
        Ok(Self {
            first: args.get(0).map_or(Ok(0), integer)?,
            unit: match args.get(2).map(<[u8]>::to_ascii_uppercase).as_deref() {
                None | Some(b"BYTE") => 8,
                Some(b"BIT") => 1,
                Some(_) => return Err(CommandError::Syntax),
            },
            last: args.get(1).map(integer).transpose()?,
        })
    }

    fn bits(&self, string: &[u8]) -> Range<usize> {
        let units = indexes(string.len() * 8 / self.unit, self.first, self.last.unwrap_or(-1));
        units.start * self.unit..units.end * self.unit
    }
}

pub(super) const BITOP: Command = Command::new(
    specs::BITOP.doc(
        "Combines strings bit by bit, and stores the result.",
        "O(N) for N bytes in all strings",
    ),
    |call| {
        let (to, keys) = (&call.args[2], call.args.from(3));
        let operation = parse_operation(&call.args[1], keys.len())?;
        check_keys(keys.len())?;
        let sources = call.image.get_all::<&[u8]>(keys.iter())?;
        let lens = sources.iter().flatten().map(|source| source.len());
        Steps::new().spend(lens.clone().sum::<usize>() / BYTES_PER_STEP)?;
        let len = lens.max().unwrap_or(0);
        let exists = call.image.peek(to)?.is_some();
        if len > 0 {
            let sources = keys.iter().collect();
            call.image.write(Effect::StoreBits { to, operation, sources })?;
        } else if exists {
            call.image.write(Effect::Remove { key: to })?;
        }
        call.reply.integer(len as i64);
        Ok(())
    },
);

/// Parses the name of an operation, and checks the number of its sources.
fn parse_operation(name: &[u8], sources: usize) -> Result<BitOperation, CommandError> {
    let name = String::from_utf8_lossy(name).to_ascii_uppercase();
    let (one, several) = (
        (sources == 1, "a single source key"),
        (sources > 1, "at least two source keys"),
    );
    let (operation, (fits, needed)) = match name.as_str() {
        "AND" => return Ok(BitOperation::And),
        "OR" => return Ok(BitOperation::Or),
        "XOR" => return Ok(BitOperation::Xor),
        "ONE" => return Ok(BitOperation::One),
        "NOT" => (BitOperation::Not, one),
        "DIFF" => (BitOperation::Diff, several),
        "DIFF1" => (BitOperation::Diff1, several),
        "ANDOR" => (BitOperation::AndOr, several),
        _ => return Err(CommandError::Syntax),
    };
    fits.then_some(operation)
        .ok_or_else(|| CommandError::invalid(format!("BITOP {name} must be called with {needed}.")))
}
