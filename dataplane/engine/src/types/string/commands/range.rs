//! APPEND, SETRANGE, GETRANGE, SUBSTR: parts of strings.

use std::ops::Range;

use crate::command::{Call, Command, specs};
use crate::event::Event;
use crate::types::string::STRING_BYTES_MAX;
use crate::{CommandError, Effect, StringChange, number};

pub(super) const APPEND: Command = Command::new(
    specs::APPEND.doc(
        "Appends to a string, or creates it. Returns its length.",
        "O(1) amortized, since the memory of the string doubles as it grows",
    ),
    |call| {
        let (key, suffix) = (&call.args[1], &call.args[2]);
        let old = call.image.string(key)?.map(<[u8]>::len);
        let length = checked_length(old.unwrap_or(0) as u64, suffix)?;
        // Appending nothing to a missing key creates an empty string, which is a change.
        if old.is_none() || !suffix.is_empty() {
            call.image.write(Effect::change(key, StringChange::Append { suffix }))?;
        } else {
            call.image.notify(Event::string("append"), key);
        }
        call.reply.integer(length as i64);
        Ok(())
    },
);

pub(super) const SETRANGE: Command = Command::new(
    specs::SETRANGE.doc(
        "Overwrites part of a string, from an offset on.",
        "O(1), and O(N) to write N bytes",
    ),
    setrange,
);

fn setrange(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, bytes) = (&call.args[1], &call.args[3]);
    let offset = u64::try_from(number::integer(&call.args[2])?).map_err(|_| CommandError::OffsetOutOfRange)?;
    let old = call.image.string(key)?.map_or(0, <[u8]>::len) as u64;
    if bytes.is_empty() {
        call.reply.integer(old as i64);
        return Ok(());
    }
    let end = checked_length(offset, bytes)?;
    call.image
        .write(Effect::change(key, StringChange::SetRange { offset, bytes }))?;
    call.reply.integer(old.max(end) as i64);
    Ok(())
}

/// Returns the end of these bytes at this offset. Fails if a string must not be that long.
fn checked_length(offset: u64, bytes: &[u8]) -> Result<u64, CommandError> {
    let end = offset.checked_add(bytes.len() as u64);
    end.filter(|end| *end <= STRING_BYTES_MAX as u64)
        .ok_or(CommandError::StringTooLong)
}

pub(super) const GETRANGE: Command = Command::new(
    specs::GETRANGE.doc("Returns part of a string.", "O(N) for N bytes returned"),
    getrange,
);

pub(super) const SUBSTR: Command = Command::new(
    specs::SUBSTR.doc(
        "Returns part of a string. GETRANGE does the same.",
        "O(N) for N bytes returned",
    ),
    getrange,
);

fn getrange(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (first, last) = (number::integer(&call.args[2])?, number::integer(&call.args[3])?);
    let bytes = call.image.string(&call.args[1])?.unwrap_or_default();
    call.reply.bulk(part(bytes, first, last));
    Ok(())
}

/// Returns the bytes between two indexes.
fn part(bytes: &[u8], first: i64, last: i64) -> &[u8] {
    // `-9 -10` is in the wrong order, even if both mean the first byte of a short string.
    if first < 0 && last < 0 && first > last {
        return &[];
    }
    &bytes[indexes(bytes.len(), first, last)]
}

/// Returns the range between two indexes, both included. A negative index counts from the end. An index before the first item means the
/// first item, an end after the last item the last one. The range is empty if the indexes are in the wrong order.
pub(super) fn indexes(len: usize, first: i64, last: i64) -> Range<usize> {
    let end = place(len, last).saturating_add(1).min(len);
    place(len, first).min(end)..end
}

fn place(length: usize, place: i64) -> usize {
    let distance = usize::try_from(place.unsigned_abs()).unwrap_or(usize::MAX);
    if place < 0 {
        length.saturating_sub(distance)
    } else {
        distance
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// GETRANGE of redis 7.0.15 gives the same results.
    #[test]
    fn a_range_is_clamped_to_the_string() {
        let cases: [(i64, i64, &[u8]); 16] = [
            (0, 3, b"This"),
            (0, -1, b"This is a string"),
            (-3, -1, b"ing"),
            (5, 3, b""),
            (5, 5000, b"is a string"),
            (-5000, 10_000, b"This is a string"),
            (16, 20, b""),
            (15, 15, b"g"),
            (-16, -16, b"T"),
            (-17, -17, b"T"),
            (-20, -18, b"T"),
            (-18, -20, b""),
            (0, -100, b"T"),
            (1, -100, b""),
            (i64::MIN, i64::MAX, b"This is a string"),
            (i64::MAX, i64::MIN, b""),
        ];
        for (first, last, expected) in cases {
            assert_eq!(part(b"This is a string", first, last), expected, "{first} {last}");
            assert_eq!(part(b"", first, last), b"", "{first} {last}");
        }
    }
}
