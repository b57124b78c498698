//! HINCRBY, HINCRBYFLOAT: fields as counters. A field keeps its expiry.
//! The effect contains the sum, so that a replica does no arithmetic.

use super::live::Live;
use crate::command::{Call, Command, Flags, specs};
use crate::event::Event;
use crate::number::{Float, integer, parse_i64, write_i64};
use crate::{CommandError, Effect, HashChange};

pub(super) const HINCRBY: Command = Command::new(
    specs::HINCRBY.doc("Adds an integer to the value of a field, which starts at 0.", "O(1)"),
    |call| {
        let by = integer(&call.args[3])?;
        let (sum, _) = update(call, "hincrby", |before| {
            let before = parse_i64(before).ok_or(CommandError::HashValueNotAnInteger)?;
            let sum = before.checked_add(by).ok_or(CommandError::Overflow)?;
            Ok((sum, write_i64(sum)))
        })?;
        call.reply.integer(sum);
        Ok(())
    },
);

pub(super) const HINCRBYFLOAT: Command = Command::new(
    specs::HINCRBYFLOAT.with(Flags::WRITES_DIGITS).doc(
        "Adds a floating-point number to the value of a field, which starts at 0.",
        "O(1)",
    ),
    |call| {
        let by = Float::parse(&call.args[3]).ok_or(CommandError::NotAFloat)?;
        if matches!(by, Float::Infinite { .. }) {
            return Err(CommandError::IncrementNotFinite);
        }
        let ((), sum) = update(call, "hincrbyfloat", |before| {
            let before = Float::parse(before).ok_or(CommandError::HashValueNotAFloat)?;
            Ok(((), before.plus(by).ok_or(CommandError::NotFinite)?.to_text()))
        })?;
        call.reply.bulk(&sum);
        Ok(())
    },
);

/// Replaces the value of the field by the result of `add`, which gets the old value. Returns the result.
fn update<T>(
    call: &mut Call<'_>,
    event: &'static str,
    add: impl FnOnce(&[u8]) -> Result<(T, Vec<u8>), CommandError>,
) -> Result<(T, Vec<u8>), CommandError> {
    let (key, name) = (&call.args[1], &call.args[2]);
    let hash = Live::of(call.image, key)?;
    let (sum, text) = add(hash.value(name).unwrap_or(b"0"))?;
    let expired = hash.expired([name].into_iter());
    call.image.remove_expired_fields(key, expired);
    let pairs = vec![(name, text.as_slice())];
    let effect = Effect::change(key, HashChange::SetKeepingExpiries { pairs });
    call.image.write_as(Event::hash(event), effect)?;
    Ok((sum, text))
}
