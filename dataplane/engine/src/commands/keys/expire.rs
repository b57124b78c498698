//! EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT: set the expiry of a key.
//! The log contains the absolute time of the expiry. A time that has passed removes the key at once.

use crate::command::{Call, Command, specs};
use crate::commands::{Condition, Measure};
use crate::number::integer;
use crate::{CommandError, Effect};

pub(super) const EXPIRE: Command = Command::new(
    specs::EXPIRE.doc("Sets the time to live of a key in seconds.", "O(1)"),
    |call| expire(call, "expire", Measure::SecondsFromNow),
);

pub(super) const PEXPIRE: Command = Command::new(
    specs::PEXPIRE.doc("Sets the time to live of a key in milliseconds.", "O(1)"),
    |call| expire(call, "pexpire", Measure::MillisFromNow),
);

pub(super) const EXPIREAT: Command = Command::new(
    specs::EXPIREAT.doc("Sets the expiry of a key as a Unix time in seconds.", "O(1)"),
    |call| expire(call, "expireat", Measure::UnixSeconds),
);

pub(super) const PEXPIREAT: Command = Command::new(
    specs::PEXPIREAT.doc("Sets the expiry of a key as a Unix time in milliseconds.", "O(1)"),
    |call| expire(call, "pexpireat", Measure::UnixMillis),
);

fn expire(call: &mut Call<'_>, command: &'static str, measure: Measure) -> Result<(), CommandError> {
    let (args, now) = (call.args, call.image.now());
    let condition = Condition::parse(args.from(3))?;
    let at = measure.resolve(integer(&args[2])?, now, command)?;
    let key = &args[1];
    let Some(entry) = call.image.entry(key)? else {
        call.reply.integer(0);
        return Ok(());
    };
    if !condition.allows(entry.expires_at(), at) {
        call.reply.integer(0);
        return Ok(());
    }
    call.image.write(if at > now {
        Effect::ExpireAt { key, at }
    } else {
        Effect::Remove { key }
    })?;
    call.reply.integer(1);
    Ok(())
}
