//! HINCRBY, HINCRBYFLOAT: fields as counters.
//! The effect contains the sum, so that a replica does no arithmetic.

use crate::command::{Call, Command, Flags, specs};
use crate::event::Event;
use crate::number::{Float, integer, parse_i64, write_i64};
use crate::{CommandError, Effect, Hash, HashChange};

pub(super) const HINCRBY: Command = Command::new(
    specs::HINCRBY.doc("Adds an integer to the value of a field, which starts at 0.", "O(1)"),
    |call| {
        let by = integer(&call.args[3])?;
        let before = match field(call)? {
            Some(value) => parse_i64(value).ok_or(CommandError::HashValueNotAnInteger)?,
            None => 0,
        };
        let sum = before.checked_add(by).ok_or(CommandError::Overflow)?;
        store(call, "hincrby", &write_i64(sum));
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
        if by == Float::Infinite {
            return Err(CommandError::IncrementNotFinite);
        }
        let before = Float::parse(field(call)?.unwrap_or(b"0")).ok_or(CommandError::HashValueNotAFloat)?;
        let sum = before.plus(by).ok_or(CommandError::NotFinite)?.to_text();
        store(call, "hincrbyfloat", &sum);
        call.reply.bulk(&sum);
        Ok(())
    },
);

fn field<'a>(call: &'a mut Call<'_>) -> Result<Option<&'a [u8]>, CommandError> {
    let hash = call.image.get::<&Hash>(&call.args[1])?;
    Ok(hash.and_then(|hash| hash.get(&call.args[2])))
}

fn store(call: &mut Call<'_>, event: &'static str, value: &[u8]) {
    let pairs = vec![(&call.args[2], value)];
    call.image.write_as(
        Event::hash(event),
        Effect::change(&call.args[1], HashChange::Set { pairs }),
    );
}
