//! INCR, DECR, INCRBYFLOAT and similar commands: numbers in strings.
//! A counter keeps its expiry. The effect contains the sum, so that a replica does no arithmetic.

use tenure_types::WallTime;

use crate::command::{Call, Command, Flags, specs};
use crate::event::Event;
use crate::{CommandError, Effect, Image, number};

pub(super) const INCR: Command = Command::new(
    specs::INCR.doc("Increments an integer by one. A missing key counts as 0.", "O(1)"),
    |call| add(call, 1),
);

pub(super) const DECR: Command = Command::new(
    specs::DECR.doc("Decrements an integer by one. A missing key counts as 0.", "O(1)"),
    |call| add(call, -1),
);

pub(super) const INCRBY: Command = Command::new(
    specs::INCRBY.doc("Increments an integer. A missing key counts as 0.", "O(1)"),
    |call| add(call, number::integer(&call.args[2])?),
);

pub(super) const DECRBY: Command = Command::new(
    specs::DECRBY.doc("Decrements an integer. A missing key counts as 0.", "O(1)"),
    |call| {
        let decrement = number::integer(&call.args[2])?;
        add(call, decrement.checked_neg().ok_or(CommandError::DecrementOverflow)?)
    },
);

fn add(call: &mut Call<'_>, increment: i64) -> Result<(), CommandError> {
    let key = &call.args[1];
    let (old, expires_at) = stored(call.image, key)?;
    let sum = number::integer(old)?.checked_add(increment);
    let sum = sum.ok_or(CommandError::Overflow)?;
    call.image.write_as(
        Event::string("incrby"),
        Effect::Set {
            key,
            value: &number::write_i64(sum),
            expires_at,
        },
    )?;
    call.reply.integer(sum);
    Ok(())
}

pub(super) const INCRBYFLOAT: Command = Command::new(
    specs::INCRBYFLOAT
        .with(Flags::WRITES_DIGITS)
        .doc("Increments a floating-point number. A missing key counts as 0.", "O(1)"),
    incrbyfloat,
);

fn incrbyfloat(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, increment) = (&call.args[1], &call.args[2]);
    let (old, expires_at) = stored(call.image, key)?;
    let sum = number::float(old)?.plus(number::float(increment)?);
    let sum = sum.ok_or(CommandError::NotFinite)?.to_text();
    call.image.write_as(
        Event::string("incrbyfloat"),
        Effect::Set {
            key,
            value: &sum,
            expires_at,
        },
    )?;
    call.reply.bulk(&sum);
    Ok(())
}

/// Returns the string at a key, or `0` if there is none, with the expiry of the key.
pub(super) fn stored<'a>(image: &'a mut Image, key: &[u8]) -> Result<(&'a [u8], Option<WallTime>), CommandError> {
    let Some(entry) = image.entry(key)? else {
        return Ok((b"0", None));
    };
    let string = entry.as_string().ok_or(CommandError::WrongType)?;
    Ok((string, entry.expires_at()))
}
